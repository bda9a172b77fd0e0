//! The file from which `pickbox-own@NAME` takes its directory and its flags. An admin may have written it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_host::Host;
use pickbox_host::exit::CliError;
use pickbox_raft::terminal::shell_word;
use pickbox_store::name::RelPath;
use pickbox_supervisor::addresses::ServiceAddress;

use super::node::LocalNode;

pub(super) const DIRECTORY: &str = "/etc/pickbox/own";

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
            .chain(self.check.iter().map(|it| format!(" --check {}", shell_word(it))))
            .collect()
    }
}

pub(crate) fn path_of(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name)
}

pub(crate) fn read(name: &str) -> String {
    String::from_utf8_lossy(&fs::read(path_of(name)).unwrap_or_default()).into_owned()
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

/// The flags of `pickbox own` that the settings have.
pub(crate) fn options(name: &str) -> String {
    value(&read(name), "OPTIONS").unwrap_or_default()
}

/// The settings with this directory and exactly these flags.
pub(crate) fn text_with(name: &str, place: &Path, options: &str) -> String {
    with_value(&with_value(&read(name), "DIRECTORY", &place.to_string_lossy()), "OPTIONS", options)
}

pub(crate) fn delete(name: &str) -> Result<(), CliError> {
    Host::real().remove_file(&path_of(name))
}

fn changed(text: &str, place: &Path, flags: &OwnFlags) -> String {
    let text = with_value(text, "DIRECTORY", &place.to_string_lossy());
    let mut options = value(&text, "OPTIONS").unwrap_or_default();
    let Reach { addresses, check } = &flags.reach;
    for (flag, values) in [
        ("--ttl", Vec::from_iter(flags.ttl.map(|it| format!("{it}s")))),
        ("--max-pause", Vec::from_iter(flags.max_pause.map(|it| format!("{}ms", it.as_millis())))),
        ("--address", addresses.iter().map(ToString::to_string).collect()),
        ("--check", Vec::from_iter(check.as_deref().map(quoted))),
    ] {
        if !values.is_empty() {
            options = with_option(&options, flag, &values);
        }
    }
    for switch in flags.no_cuts.then_some("--no-cuts").into_iter().chain(["--no-readers"]) {
        if !words(&options).contains(&switch) {
            options = format!("{options} {switch}");
        }
    }
    with_value(&text, "OPTIONS", options.trim())
}

/// One word of `OPTIONS`. systemd removes backslashes twice: when it reads the file, and when it splits the words.
fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\\', r"\\\\").replace('\'', r#"'"'"'"#))
}

fn unquoted(word: &str) -> String {
    let (mut quote, mut plain) = (None, String::new());
    for char in word.chars() {
        if !toggles(&mut quote, char) {
            plain.push(char);
        }
    }
    plain.replace(r"\\\\", "\\")
}

/// Whether a character opens or closes a quote.
fn toggles(quote: &mut Option<char>, char: char) -> bool {
    let toggles = quote.map_or(matches!(char, '\'' | '"'), |open| open == char);
    if toggles {
        *quote = quote.xor(Some(char));
    }
    toggles
}

/// The words of `OPTIONS`, with their quotes.
fn words(options: &str) -> Vec<&str> {
    let mut quote = None;
    let ends_word =
        |char: char| !toggles(&mut quote, char) && quote.is_none() && char.is_ascii_whitespace();
    options.split(ends_word).filter(|it| !it.is_empty()).collect()
}

/// The words of `OPTIONS` before a flag, its values, and the other words after it.
fn around<'a>(options: &'a str, flag: &str) -> [Vec<&'a str>; 3] {
    let ([mut before, mut values, mut after], mut rest) =
        (<[Vec<_>; 3]>::default(), words(options).into_iter());
    while let Some(word) = rest.next() {
        match word.strip_prefix(flag).map(|end| (end, end.strip_prefix('='))) {
            Some(("", _)) => values.extend(rest.next()),
            Some((_, Some(value))) => values.push(value),
            _ if values.is_empty() => before.push(word),
            _ => after.push(word),
        }
    }
    [before, values, after]
}

/// The values that a flag has in the text of a file.
pub(crate) fn option_values(text: &str, flag: &str) -> Vec<String> {
    let options = value(text, "OPTIONS").unwrap_or_default();
    let [_, values, _] = around(&options, flag);
    values.into_iter().map(unquoted).collect()
}

fn with_option(options: &str, flag: &str, new: &[String]) -> String {
    let [before, _, after] = around(options, flag);
    [before, new.iter().flat_map(|it| [flag, it]).collect(), after].concat().join(" ")
}

fn assigned<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    Some(line.trim().strip_prefix(key)?.trim_start().strip_prefix('=')?.trim_start())
}

/// The last line counts, and quotes count only at the start of a value (systemd.exec(5)).
fn value(text: &str, key: &str) -> Option<String> {
    let raw = text.lines().rev().find_map(|line| assigned(line, key))?;
    Some(if raw.starts_with(['"', '\'']) { shlex::split(raw)?.join(" ") } else { raw.to_owned() })
}

fn with_value(text: &str, key: &str, new: &str) -> String {
    if value(text, key).as_deref() == Some(new) {
        return text.to_owned();
    }
    let others = text.lines().filter(|line| assigned(line, key).is_none());
    others.flat_map(|line| [line, "\n"]).chain([key, "=", new, "\n"]).collect()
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
            prop_assert!(second.ends_with(" --ttl 5s --no-cuts\n") || second.contains(" --ttl 5s --no-cuts\nDIR"), "{}", second);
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
