//! The systemd unit of a node: the shipped text, and a drop-in file with the directories that the
//! daemon may write.

use std::path::{Component, Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::{Instance, STATE_DIR};
use pickbox_base::settings::options::DaemonOptions;
use pickbox_base::settings::system_paths::SystemPaths;
use pickbox_base::systemd::UnitProperties;
use pickbox_support::terminal::shell_path;

use crate::host::Host;
use crate::steps::{ServiceUser, SetupStep};

/// The unit file, for hosts where it is not installed.
const SHIPPED: &str = include_str!("../../../packaging/pickboxd.service");
/// The unit file for further nodes.
const SHIPPED_FURTHER: &str = include_str!("../../../packaging/pickboxd@.service");
/// The drop-in file for a daemon that runs as root, for files of many owners.
pub(super) const AS_ROOT: &str = include_str!("../../../packaging/pickboxd-root.conf");
/// The name of the drop-in file with the directories that the daemon may write.
pub(super) const ACCESS: &str = "setup.conf";
/// The path of the daemon in the shipped unit.
const PROGRAM_SHIPPED: &str = "/usr/bin/pickboxd";
/// Directories that `ProtectHome=` hides from the daemon.
const HOMES: [&str; 3] = ["/home", "/root", "/run/user"];
/// Directories that are not on a disk of this host, or that a service sees differently.
const ELSEWHERE: [&str; 6] = ["/dev", "/proc", "/run", "/sys", "/tmp", "/var/tmp"];

/// Directories of installed units, which systemd may not have read yet.
pub(super) const PLACES: [&str; 3] =
    ["/usr/lib/systemd/system", "/usr/local/lib/systemd/system", "/lib/systemd/system"];

/// The state of a unit, from `systemctl show`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is one of its properties")]
pub(super) struct Unit {
    pub(super) is_there: bool,
    pub(super) is_enabled: bool,
    /// It runs or starts.
    pub(super) is_active: bool,
    /// It ended by itself. systemd restarts it soon, or never.
    pub(super) has_failed: bool,
    pub(super) is_root: bool,
    /// Its `ReadWritePaths=`.
    pub(super) writable: Vec<PathBuf>,
}

impl Unit {
    pub(super) fn read(host: &Host<'_>, name: &str) -> Result<Self, CliError> {
        let names = "LoadState,UnitFileState,ActiveState,SubState,User,ReadWritePaths";
        Ok(Self::of(&host.unit(name, names)?))
    }

    fn of(found: &UnitProperties) -> Self {
        let state = found.get("ActiveState");
        let has_failed = state == "failed" || found.get("SubState") == "auto-restart";
        let writable = shlex::split(found.get("ReadWritePaths")).unwrap_or_default();
        Self {
            writable: writable
                .iter()
                .map(|path| path.trim_start_matches(['-', '+']).into())
                .collect(),
            is_there: found.get("LoadState") == "loaded",
            is_enabled: found.get("UnitFileState") == "enabled",
            is_active: matches!(state, "active" | "activating"),
            has_failed,
            is_root: found.get("User") == "root",
        }
    }
}

/// The text of the unit, for a daemon at this path.
pub(super) fn shipped(program: &Path, instance: &Instance) -> String {
    let text = if instance.is_first() { SHIPPED } else { SHIPPED_FURTHER };
    text.replace(PROGRAM_SHIPPED, &program.display().to_string())
}

/// The step that installs the unit file with this name, unless the host has one.
pub(super) fn missing_template(host: &Host<'_>, name: &str, text: &str) -> Option<SetupStep> {
    let path = Path::new("/etc/systemd/system").join(name);
    let is_installed = |place: &&str| host.has(&Path::new(place).join(name));
    let is_missing = !host.has(&path) && !PLACES.iter().any(is_installed);
    is_missing.then(|| SetupStep::Write { path, text: text.to_owned() })
}

/// The end of what the latest process of a unit has logged.
pub(super) fn last_lines(host: &Host<'_>, unit: &str) -> String {
    let id = host.systemctl(&["show", "--value", "--property", "InvocationID", unit]);
    let run = format!("_SYSTEMD_INVOCATION_ID={}", id.unwrap_or_default().trim());
    let _ = host.run("journalctl", &["--sync"]);
    let log = host.run("journalctl", &["--output=cat", "--lines=3", &run]);
    log.unwrap_or_default().trim_end().to_owned()
}

/// Refuses a folder that a service cannot access, or that is not permanent.
pub(super) fn check_folder(folder: &Path) -> Result<(), CliError> {
    check_directory(folder, ("folder", "/srv/shared"))
}

/// The same for any directory of the service, given what it is and an example.
pub(super) fn check_directory(
    folder: &Path,
    (what, example): (&str, &str),
) -> Result<(), CliError> {
    let shown = folder.display();
    let why = if folder.parent().is_none() || HOMES.iter().any(|home| folder == Path::new(home)) {
        "it would include the whole system or all home directories"
    } else if ELSEWHERE.iter().any(|top| folder.starts_with(top)) {
        "files there are temporary, or hidden from services"
    } else if folder.components().any(|part| part == Component::ParentDir) {
        "it leads through a directory that does not exist"
    } else if folder.to_str().is_none_or(|text| text.contains(char::is_control)) {
        "systemd does not accept this name"
    } else {
        return Ok(());
    };
    Err(CliError::Usage(format!(
        "The {what} cannot be {}: {why}. Choose a dedicated directory, such as {example}.",
        shown.to_string().escape_debug()
    )))
}

/// The directory that holds both the folder and the state beside it. `None` if it has files of the
/// system, and in home directories, which only their users may enter.
pub(super) fn common<'a>(system: &SystemPaths, folder: &'a Path) -> Option<&'a Path> {
    let is_hidden = HOMES.iter().any(|home| folder.starts_with(home));
    folder.parent().filter(|parent| !system.is_system(parent) && !is_hidden)
}

/// The drop-in file of a node; see [`access`].
pub(super) fn access_of_node(
    system: &SystemPaths,
    node: &DaemonOptions,
    owner: ServiceUser,
) -> String {
    let mut text = access(system, &node.data_dir, &node.state_dir, node.work_dir.as_deref());
    if node.state_dir.starts_with(STATE_DIR) {
        // If the state is deleted, the unit must still start: only the daemon can say what to do.
        let make =
            format!(r#"test -e "$$0" || {{ mkdir -m 700 "$$0" && chown -h {owner}: "$$0"; }}"#);
        text.extend([
            "ExecStartPre=-+/bin/sh -c '",
            &make,
            "' ",
            &command_word(&node.state_dir),
            "\n",
        ]);
    }
    let Some(work) = node.work_dir.as_deref().map(command_word) else { return text };
    // The daemon's user cannot create it. With -h, a symlink in its place is not followed.
    format!(
        "{text}ExecStartPre=-+/bin/mkdir -p -m 700 {work}\nExecStartPre=-+/bin/chown -h {owner}: {work}\n"
    )
}

/// A path as a word of a command line, in which `$` begins a variable (systemd.service(5)).
#[must_use]
pub fn command_word(path: &Path) -> String {
    quoted(path).replace('$', "$$")
}

/// The drop-in file that gives the daemon write access to its folder and its state. The directory that holds the folder
/// and the work directory, or else the state, is one mount, so that files can be renamed between them.
pub(super) fn access(
    system: &SystemPaths,
    folder: &Path,
    state: &Path,
    work: Option<&Path>,
) -> String {
    let above =
        work.and_then(Path::parent).filter(|it| folder.starts_with(it) && !system.is_system(it));
    let shared = above.or(common(system, folder).filter(|common| state.parent() == Some(common)));
    let own = [folder, state].into_iter().chain(work);
    let apart = own.filter(|place| shared.is_none_or(|shared| !place.starts_with(shared)));
    let places: Vec<&Path> = shared.into_iter().chain(apart).collect();
    let words =
        |places: &[&Path]| places.iter().map(|one| quoted(one)).collect::<Vec<_>>().join(" ");
    let is_hidden = |place: &&Path| HOMES.iter().any(|home| place.starts_with(home));
    let hidden: Vec<&Path> = places.iter().copied().filter(is_hidden).collect();
    let mut text = format!(
        "# Written by `pickbox setup`: the mounts that the daemon needs, and the directories it may write to.\n[Unit]\nRequiresMountsFor={}\n\
         [Service]\nReadWritePaths={}\n",
        words(&[folder, state]),
        words(&places)
    );
    if !places.contains(&Path::new(STATE_DIR)) {
        // The shipped unit allows all of it, with the states of other nodes. For the same path the stricter
        // setting wins, and a path below it has its own (systemd.exec(5)).
        text.extend(["ReadOnlyPaths=-", STATE_DIR, "\n"]);
    }
    if !hidden.is_empty() {
        // Hides all home directories except this one.
        text.extend(["ProtectHome=tmpfs\nBindPaths=", &words(&hidden), "\n"]);
    }
    text
}

/// A path as a word of a unit: `systemd.syntax(7)`, and `%` begins a specifier.
#[must_use]
pub fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let text = text.replace('\\', "\\\\").replace('"', "\\\"").replace('%', "%%");
    let is_plain = |char: char| char.is_alphanumeric() || "-_./%@+,=".contains(char);
    if text.chars().all(is_plain) { text } else { format!("\"{text}\"") }
}

/// The daemon beside this program.
///
/// # Errors
/// If no service can execute it there. The error names the command that installs it.
pub(super) fn program(own: &Path, is_there: impl Fn(&Path) -> bool) -> Result<PathBuf, CliError> {
    let beside = own.with_file_name("pickboxd");
    if !is_there(&beside) {
        return Err(CliError::Usage(format!(
            "pickboxd was not found next to {}. Install both programs in the same directory.",
            own.display()
        )));
    }
    let is_hidden = |top: &&str| beside.starts_with(top);
    if HOMES.iter().chain(&ELSEWHERE).any(is_hidden) {
        return Err(CliError::Usage(format!(
            "A service cannot run {}, because that directory is hidden from services. Install the programs \
             system-wide first: install {} {} /usr/local/bin",
            beside.display(),
            shell_path(own),
            shell_path(&beside)
        )));
    }
    Ok(beside)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access_of(folder: &str, state: &str) -> String {
        let system = SystemPaths::new(Path::to_owned, None);
        let text = access(&system, Path::new(folder), Path::new(state), None);
        let lines: Vec<&str> = text.lines().skip_while(|line| !line.starts_with("Read")).collect();
        lines.join("\n").replace("\nReadOnlyPaths=-/var/lib/pickbox", " ONLY")
    }

    #[test]
    fn the_daemon_may_write_where_its_files_are_and_nowhere_else() {
        for (folder, state, writable) in [
            ("/srv/a", "/srv/.a.pickbox", "/srv ONLY"),
            ("/a b%", "/var/lib/pickbox/state", "\"/a b%%\" /var/lib/pickbox/state ONLY"),
            ("/opt/a", "/opt/.a.pickbox", "/opt/a /opt/.a.pickbox ONLY"),
            ("/var/lib/pickbox/a", "/var/lib/pickbox/.a.pickbox", "/var/lib/pickbox"),
        ] {
            assert_eq!(access_of(folder, state), format!("ReadWritePaths={writable}"));
        }
        let home = Path::new("/home").join("ann/x").display().to_string();
        let text = access_of(&home, "/var/lib/pickbox/state");
        let must =
            "ReadWritePaths=HOME /var/lib/pickbox/state ONLY\nProtectHome=tmpfs\nBindPaths=HOME";
        assert_eq!(text, must.replace("HOME", &home));
        let system = SystemPaths::new(Path::to_owned, None);
        assert_eq!(common(&system, Path::new("/a")), None);
        assert_eq!(common(&system, &Path::new("/home").join("a")), None);
    }

    #[test]
    fn a_folder_that_no_service_can_serve_is_refused() {
        for folder in ["/", "/home", "/tmp/a", "/run/a", "/srv/a\nb", "/srv/new/../../etc"] {
            assert!(check_folder(Path::new(folder)).is_err(), "{folder}");
        }
        for folder in ["/srv", "/srv/a", "/tmpfiles", "/etc/nginx"] {
            assert!(check_folder(Path::new(folder)).is_ok(), "{folder}");
        }
    }

    #[test]
    fn the_unit_starts_the_program_that_is_there() {
        let [first, www] = [None, Some("www")].map(|name| {
            shipped(Path::new("/usr/local/bin/pickboxd"), &Instance::parse(name).unwrap())
        });
        assert!(first.contains("\nExecStart=/usr/local/bin/pickboxd $PICKBOX_FLAGS\n"));
        let start =
            "ExecStart=/usr/local/bin/pickboxd --config /etc/pickbox/%i.toml $PICKBOX_FLAGS";
        assert!(www.lines().any(|line| line == start), "{www}");
        let found = program(Path::new("/opt/bin/pickbox"), |_| true).unwrap();
        assert_eq!(found, Path::new("/opt/bin/pickboxd"));
        assert!(program(Path::new("/opt/bin/pickbox"), |_| false).is_err());
        let hidden = program(&Path::new("/root").join("bin/pickbox"), |_| true).unwrap_err();
        assert!(hidden.to_string().ends_with("/usr/local/bin"), "{hidden}");
    }

    #[test]
    fn what_systemd_says_is_understood() {
        let text = "LoadState=loaded\nUnitFileState=enabled\nActiveState=activating\n\
                    SubState=auto-restart\nUser=pickbox\n";
        let parse = |text: &str| Unit::of(&UnitProperties(text.to_owned()));
        let unit = parse(text);
        assert!(unit.is_there && unit.is_enabled && unit.is_active && unit.has_failed);
        assert!(!unit.is_root && !parse("LoadState=not-found\n").is_there);
    }
}
