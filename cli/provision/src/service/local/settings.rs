//! The file from which `pickbox-own@NAME` takes its directory and its flags. An admin may have written it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_supervisor::addresses::ServiceAddress;
use pickbox_types::name::RelPath;

use super::environment_file::{decoded, encoded, value, with_continued_comments, with_value};
use super::node::LocalNode;
use super::own_options::OwnOptions;
use super::script_word::script_word;

pub(super) const DIRECTORY: &str = "/etc/pickbox/own";
/// From this version of systemd on, a comment ends with its line even after a backslash.
const PLAIN_COMMENTS_SINCE: u32 = 254;

/// The flags that `service add` passes on to `pickbox own`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnFlags {
    pub(crate) reach: Reach,
    pub(crate) ttl: Option<u64>,
    pub(crate) no_cuts: bool,
    pub(crate) max_pause: Option<Duration>,
}

/// The flags that say where the service answers, and whether it does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reach {
    pub(crate) addresses: Vec<ServiceAddress>,
    pub(crate) check: Option<String>,
}

impl Reach {
    /// Those of the text of a file.
    pub(crate) fn of(text: &str) -> Self {
        let addresses =
            option_values(text, "--address").into_iter().filter_map(|it| it.parse().ok());
        Self { addresses: addresses.collect(), check: option_values(text, "--check").pop() }
    }

    /// As words of a command line, each after a space.
    pub(crate) fn flags(&self) -> String {
        let addresses = self.addresses.iter().map(|it| format!(" --address {it}"));
        addresses
            .chain(self.check.iter().map(|it| format!(" --check {}", script_word(it))))
            .collect()
    }
}

pub(crate) fn path_of(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name)
}

/// The text of the settings. A line that this host's systemd takes for the rest of a comment is marked as one.
pub(crate) fn read(name: &str) -> String {
    let text = String::from_utf8_lossy(&fs::read(path_of(name)).unwrap_or_default()).into_owned();
    let marked = with_continued_comments(&text);
    if marked != text && continues_comments(&Host::real()) { marked } else { text }
}

fn continues_comments(host: &Host<'_>) -> bool {
    // It begins with "systemd 252 (252.39-1)".
    let output = host.systemctl(&["--version"]).unwrap_or_default();
    let version = output.split_whitespace().nth(1).and_then(|it| it.parse::<u32>().ok());
    version.is_some_and(|it| it < PLAIN_COMMENTS_SINCE)
}

/// The directory that the settings name, and its node.
pub(super) fn directory(name: &str) -> Option<(LocalNode, RelPath)> {
    let text = read(name);
    let word = value(&text, "DIRECTORY")?;
    let mut nodes = LocalNode::all();
    if let Some(folder) = option_values(&text, "--folder").first() {
        nodes.retain(|it| it.installed.is_called(folder));
    }
    let at = |node: &LocalNode, top: &Path| {
        Some((node.clone(), node.directory_at(&top.join(word.trim_start_matches('/')))?))
    };
    // `pickbox own` also counts a path from the top of the folder.
    let from_top = || nodes.first().and_then(|node| at(node, &node.folder));
    nodes.iter().find_map(|node| at(node, Path::new("/"))).or_else(from_top)
}

/// The settings with this directory, these flags and `--no-readers`. Everything else stays.
pub(crate) fn text(name: &str, place: &Path, flags: &OwnFlags) -> String {
    changed(&read(name), place, flags)
}

/// The flags of `pickbox own` that the settings have, as they would follow `OPTIONS=` on one line.
pub(crate) fn options(name: &str) -> String {
    saved_options(&read(name))
}

fn saved_options(text: &str) -> String {
    encoded(&options_in(text).to_string())
}

/// Whether a text can follow `OPTIONS=`. Only a quoted one can have several lines.
pub(crate) fn are_options(text: &str) -> bool {
    let is_hidden = |it: char| it.is_control() && !matches!(it, '\t' | '\n');
    decoded(text).is_some() && !text.contains(is_hidden)
}

/// The settings with this directory and exactly these flags, which are in the form of [`options`].
pub(crate) fn text_with(name: &str, place: &Path, options: &str) -> String {
    replaced(&read(name), place, &OwnOptions::split(&decoded(options).unwrap_or_default()))
}

pub(crate) fn delete(name: &str) -> Result<(), CliError> {
    Host::real().remove_file(&path_of(name))
}

fn changed(text: &str, place: &Path, flags: &OwnFlags) -> String {
    let mut options = options_in(text);
    let Reach { addresses, check } = &flags.reach;
    for (flag, values) in [
        ("--ttl", Vec::from_iter(flags.ttl.map(|it| format!("{it}s")))),
        ("--max-pause", Vec::from_iter(flags.max_pause.map(|it| format!("{}ms", it.as_millis())))),
        ("--address", addresses.iter().map(ToString::to_string).collect()),
        ("--check", Vec::from_iter(check.clone())),
    ] {
        if !values.is_empty() {
            options.set(flag, &values);
        }
    }
    if flags.no_cuts {
        options.switch_on("--no-cuts");
    }
    options.switch_on("--no-readers");
    replaced(text, place, &options)
}

/// Flags that mean the same stay as the admin has written and wrapped them.
fn replaced(text: &str, place: &Path, options: &OwnOptions) -> String {
    let text = with_value(text, "DIRECTORY", &place.to_string_lossy());
    if options_in(&text) == *options {
        text
    } else {
        with_value(&text, "OPTIONS", &options.to_string())
    }
}

fn options_in(text: &str) -> OwnOptions {
    OwnOptions::split(&value(text, "OPTIONS").unwrap_or_default())
}

/// The values that a flag has in the text of a file.
pub(crate) fn option_values(text: &str, flag: &str) -> Vec<String> {
    options_in(text).values(flag)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_check_reads_as_it_was_passed_and_disturbs_no_other_flag(check in r#"([ '"\\$=aü]|--ttl|--no-cuts){1,12}"#) {
            let addresses = ["10.0.0.9/24", "fd00::9/64"].map(|it| it.parse().unwrap()).to_vec();
            let reach = Reach { addresses, check: Some(format!("x{check}")) };
            let flags = OwnFlags { reach: reach.clone(), ..OwnFlags::default() };
            let first = changed("OPTIONS=--address 10.0.0.8 --check 'a b'", Path::new("/a"), &flags);
            let later = OwnFlags { ttl: Some(5), no_cuts: true, ..OwnFlags::default() };
            let second = changed(&first, Path::new("/a"), &later);
            prop_assert_eq!(Reach::of(&second), reach);
            prop_assert!(second.contains(" --ttl 5s --no-cuts\nDIR"), "{}", second);
        }
    }

    #[test]
    fn wrapped_options_are_read_saved_and_changed_as_a_whole() {
        let place = Path::new("/a");
        let line = r"--no-readers --address 10.0.0.9/24 --check 'grep a\\\\.b c'";
        for wrapped in
            [line.replace(" --", " \\\n  --"), format!("\"{}\n\"", line.replace(" --", "\n\t--"))]
        {
            let text = format!("DIRECTORY=/a\nOPTIONS={wrapped}\n# mine\n");
            assert_eq!(Reach::of(&text).addresses.len(), 1);
            assert_eq!(Reach::of(&text).check.unwrap(), r"grep a\.b c");
            assert_eq!(saved_options(&text), line);
            assert_eq!(changed(&text, place, &OwnFlags::default()), text);
            assert_eq!(
                changed(&text, place, &OwnFlags { ttl: Some(5), ..OwnFlags::default() }),
                format!("DIRECTORY=/a\nOPTIONS={line} --ttl 5s\n# mine\n")
            );
        }
    }

    #[test]
    fn saved_options_are_one_value() {
        assert!(are_options(&saved_options("OPTIONS=\"--kill 'a\nb'\"")));
        assert!(!are_options("--no-readers\nDIRECTORY=/etc"));
        assert!(!are_options("--kill \x1b"));
    }

    #[test]
    fn the_version_of_systemd_decides_whether_a_comment_goes_on() {
        for (output, expected) in
            [("systemd 252 (252.39-1)\n+PAM", true), ("systemd 254 (254)", false)]
        {
            let programs = |_: &str, _: &[&str]| Ok(output.to_owned());
            assert_eq!(
                continues_comments(&Host::in_directory(Path::new("/"), &programs)),
                expected
            );
        }
    }

    #[test]
    fn a_repeated_command_adds_no_flag_twice() {
        let flags = |ms| OwnFlags {
            no_cuts: true,
            max_pause: Some(Duration::from_millis(ms)),
            ..OwnFlags::default()
        };
        let first = changed("", Path::new("/a"), &flags(2_000));
        assert_eq!(
            changed(&first, Path::new("/a"), &flags(250)),
            "DIRECTORY=/a\nOPTIONS=--max-pause 250ms --no-cuts --no-readers\n"
        );
    }

    #[test]
    fn the_admins_other_settings_stay() {
        let place = Path::new("/srv/a b");
        let flags = &OwnFlags { ttl: Some(5), ..OwnFlags::default() };
        assert_eq!(
            changed("", place, flags),
            "DIRECTORY=/srv/a b\nOPTIONS=--ttl 5s --no-readers\n"
        );
        for ttl in ["--ttl 3s", "--ttl=3s"] {
            let text = format!(
                "# mine\nDIRECTORY = '/srv/a b'\nOPTIONS=\"{ttl} --no-readers --kill 'a  b'\"\n"
            );
            assert_eq!(changed(&text, place, &OwnFlags::default()), text);
            assert_eq!(
                changed(&text, place, flags),
                "# mine\nDIRECTORY = '/srv/a b'\nOPTIONS=--ttl 5s --no-readers --kill 'a  b'\n"
            );
        }
    }
}
