//! The settings file of a new node. It is short, since the defaults are good for the rest.

use std::fmt::Write;

use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::settings::config::Configuration;
use pickbox_base::settings::options::DaemonOptions;
use pickbox_types::owner::AccountMapping;
use toml::Value;

/// The first words of a settings file that this command wrote, in every version.
const HEAD: &str = "# Written by `pickbox setup`";

/// A line of the file: a key and its value.
pub(super) type Pair<'a> = (&'a str, Value);

/// The settings, parsed as the daemon does.
///
/// # Errors
/// With [`CliError::Usage`], with the words of the command line.
pub(super) fn check(pairs: &[Pair<'_>]) -> Result<DaemonOptions, CliError> {
    let mut words = Vec::new();
    for (key, values) in pairs {
        for value in values.as_array().map_or(std::slice::from_ref(values), Vec::as_slice) {
            words.push(format!("--{key}"));
            match value {
                Value::Boolean(_) => {}
                Value::String(text) => words.push(text.clone()),
                other => words.push(other.to_string()),
            }
        }
    }
    Configuration::read(&words, Some("none"))?.check(&["pickbox", "setup"])
}

/// The text of the file. `entry` is how the node becomes a member.
pub(super) fn text(options: &DaemonOptions, entry: Pair<'_>, instance: &Instance) -> String {
    let path = |path: &std::path::Path| Value::String(path.display().to_string());
    let pairs = [
        ("node-id", Value::String(options.node_id.as_str().to_owned())),
        ("host", Value::String(options.host())),
        ("port", Value::Integer(options.listen_address.port().into())),
        ("data-dir", path(&options.data_dir)),
        ("state-dir", path(&options.state_dir)),
    ];
    let work = options.work_dir.as_deref().map(|work| ("work-dir", path(work)));
    let dashboard = options.dashboard.map_or(0, |port| port.number);
    let pairs =
        pairs.into_iter().chain(work).chain([("dashboard-port", i64::from(dashboard).into())]);
    let mut text = format!(
        "{HEAD}. `man pickbox.toml` describes all settings.\n# After a change, run: systemctl restart \
         {instance}\n"
    );
    // Writing to a String cannot fail.
    for (key, value) in pairs {
        let _ = writeln!(text, "{key} = {value}");
    }
    if options.account_mapping == AccountMapping::ByNumber {
        text += "owners = \"numeric\"\n";
    }
    let (key, value) = entry;
    let _ = writeln!(text, "# Used only for the first start:\n{key} = {value}");
    text
}

/// The same file for a node with another name.
pub(super) fn renamed(text: &str, name: &str) -> String {
    with_value(text, "node-id", name)
}

/// The same file with another value for one key.
pub(super) fn with_value(text: &str, key: &str, value: impl Into<Value>) -> String {
    let is_name = |line: &&str| line.split_once('=').is_some_and(|(name, _)| name.trim() == key);
    let new = format!("{key} = {}", value.into());
    // If the key had its default, the new line comes after the first comments, which may mark the file as ours.
    let first = text.lines().find(is_name).map_or(Some(new.as_str()), |_| None);
    let head = text.lines().take_while(|line| line.starts_with('#'));
    let rest = text.lines().map(|line| if is_name(&line) { new.as_str() } else { line });
    let rest = rest.skip(head.clone().count());
    head.chain(first).chain(rest).flat_map(|line| [line, "\n"]).collect()
}

/// Whether this command wrote the file.
pub(super) fn is_own(text: &str) -> bool {
    text.starts_with(HEAD)
}

#[cfg(test)]
mod tests {
    use pickbox_base::settings::config;

    use super::*;

    #[test]
    fn a_node_gets_another_name_and_keeps_all_else() {
        let text = "port = 1\n node-id=\"a\" # us\n#node-id = \"x\"\n";
        assert_eq!(renamed(text, "b"), "port = 1\nnode-id = \"b\"\n#node-id = \"x\"\n");
        assert_eq!(renamed("port = 1\n", "b"), "node-id = \"b\"\nport = 1\n");
    }

    /// The file says the same as what was checked, also when a name has quotes.
    #[test]
    fn the_file_is_one_that_a_daemon_reads() {
        let pairs: [Pair; 4] = [
            ("port", 1.into()),
            ("host", "10.0.0.1".into()),
            ("node-id", "web1".into()),
            ("data-dir", "/srv/our \"files\"\\".into()),
        ];
        let options = check(&pairs).unwrap();
        let text = text(&options, ("bootstrap", true.into()), &Instance::default());
        assert!(is_own(&text), "{text}");
        assert!(
            is_own("# Written by `pickbox setup`. pickbox.toml(5) has every setting.\n"),
            "0.2.0"
        );
        let report = config::probe(&text).unwrap();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            assert!(report.lines().any(|told| told.starts_with(line)), "{line}\n{report}");
        }
    }
}
