//! The file from which `pickbox-own@NAME` takes its directory and its flags. An admin may have written it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_host::Host;
use pickbox_host::exit::CliError;
use pickbox_store::name::RelPath;

use super::node::LocalNode;

pub(super) const DIRECTORY: &str = "/etc/pickbox/own";

/// The flags that `service add` passes on to `pickbox own`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnFlags {
    pub(crate) ttl: Option<u64>,
    pub(crate) no_cuts: bool,
    pub(crate) max_pause: Option<Duration>,
}

pub(crate) fn path_of(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name)
}

fn read(name: &str) -> String {
    String::from_utf8_lossy(&fs::read(path_of(name)).unwrap_or_default()).into_owned()
}

/// The directory that the settings name, and its node.
pub(super) fn directory(name: &str) -> Option<(LocalNode, RelPath)> {
    let text = read(name);
    let word = value(&text, "DIRECTORY")?;
    let mut nodes = LocalNode::all();
    let options = value(&text, "OPTIONS").unwrap_or_default();
    if let Some(folder) = options.split([' ', '=']).skip_while(|it| *it != "--folder").nth(1) {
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
pub(crate) fn text(name: &str, place: &Path, flags: OwnFlags) -> String {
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

fn changed(text: &str, place: &Path, flags: OwnFlags) -> String {
    let text = with_value(text, "DIRECTORY", &place.to_string_lossy());
    let mut options = value(&text, "OPTIONS").unwrap_or_default();
    if let Some(ttl) = flags.ttl {
        options = with_option(&options, "--ttl", &format!("{ttl}s"));
    }
    if let Some(pause) = flags.max_pause {
        options = with_option(&options, "--max-pause", &format!("{}ms", pause.as_millis()));
    }
    for switch in flags.no_cuts.then_some("--no-cuts").into_iter().chain(["--no-readers"]) {
        if !options.split_whitespace().any(|it| it == switch) {
            options = format!("{options} {switch}");
        }
    }
    with_value(&text, "OPTIONS", options.trim())
}

fn with_option(options: &str, flag: &str, new: &str) -> String {
    let (before, rest) = options.split_once(flag).unwrap_or((options, ""));
    let after = rest.trim_start().split_once(' ').map_or("", |(_, after)| after);
    format!("{} {flag} {new} {after}", before.trim()).trim().to_owned()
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
    use super::*;

    #[test]
    fn a_repeated_command_adds_no_flag_twice() {
        let flags =
            |ms| OwnFlags { ttl: None, no_cuts: true, max_pause: Some(Duration::from_millis(ms)) };
        let first = changed("", Path::new("/a"), flags(2_000));
        assert_eq!(
            changed(&first, Path::new("/a"), flags(250)),
            "DIRECTORY=/a\nOPTIONS=--max-pause 250ms --no-cuts --no-readers\n"
        );
    }

    #[test]
    fn the_admins_other_settings_stay() {
        let place = Path::new("/srv/a b");
        let flags = OwnFlags { ttl: Some(5), ..OwnFlags::default() };
        assert_eq!(
            changed("", place, flags),
            "DIRECTORY=/srv/a b\nOPTIONS=--ttl 5s --no-readers\n"
        );
        for ttl in ["--ttl 3s", "--ttl=3s"] {
            let text = format!(
                "# mine\nDIRECTORY = '/srv/a b'\nOPTIONS=\"{ttl} --no-readers --kill 'a  b'\"\n"
            );
            assert_eq!(changed(&text, place, OwnFlags::default()), text);
            assert_eq!(
                changed(&text, place, flags),
                "# mine\nDIRECTORY = '/srv/a b'\nOPTIONS=--ttl 5s --no-readers --kill 'a  b'\n"
            );
        }
    }
}
