//! Makes systemd refuse a unit and its sockets, except while this host is the writer.
//!
//! The refusal is a condition, so a start is skipped and a package's `systemctl restart` does not fail. The rule is
//! "this host is the writer, or the unit has no supervisor". It cannot be written with `|`, because systemd would merge
//! that with the unit's own triggering conditions (systemd.unit(5)). So there are two drop-in files:
//!
//! - The one in `/etc` refuses while `pickbox-own@` is enabled. It covers a boot, until the supervisor runs.
//! - The one in `/run` replaces it, and refuses while a symlink in the directory `standby` leads somewhere. One leads to
//!   the enabled `pickbox-own@`, and one to the living supervisor. The writer renames that directory, so a takeover
//!   needs no `daemon-reload`.
//!
//! A supervisor of 0.4.0 cannot open the gate. So while the cluster can go back to that version, only the living
//! supervisor closes it.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

use pickbox_host::exit::CliError;
use pickbox_host::files::{self, Directory, PUBLIC_DIRECTORY};
use pickbox_host::systemd::{STANDBY_DROP_IN, systemctl};
use pickbox_host::text::output::say;
use pickbox_raft::terminal::shell_path;

use super::sockets::Sockets;

/// It has a directory for each unit. With a dash, it would be that of a daemon named `own`.
const GATES: &str = "/run/pickbox.own";
/// The name of the directory with the symlinks while the gate is closed.
const CLOSED: &str = "standby";
/// Its name while the gate is open.
const OPEN: &str = "writer";
/// The names of the symlinks.
const LINKS: [&str; 2] = ["enabled", ALIVE];
const ALIVE: &str = "supervisor";
/// The script that `pickbox-own@` runs if the supervisor dies during a turn.
const KILL_SCRIPT: &str = "kill";
/// This file exists if systemd has read the drop-in files.
const LOADED: &str = "loaded";

/// For how long systemd refuses a unit on a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GateSpan {
    /// While this process runs.
    Process,
    /// Also while `pickbox-own@` is enabled.
    Lasting,
}

/// The gate of one unit. Dropping it removes the drop-in files, unless `pickbox-own@` is enabled.
#[derive(Debug)]
pub(super) struct Gate {
    unit: String,
    /// The locked directory.
    handle: File,
    covers_boot: bool,
    /// The units that have a drop-in file.
    covered: BTreeSet<String>,
}

impl Gate {
    /// Takes the gate of a unit, and closes it. `None` if this process may not.
    pub(super) fn take(unit: &str, covers_boot: bool) -> Result<Option<Self>, CliError> {
        let directory = directory_of(unit);
        let failure = || CliError::local(format!("Cannot prepare {}", directory.display()));
        // Anybody who can open the directory could lock it.
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        let handle = match made.and_then(|()| File::open(&directory)) {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
                ) =>
            {
                say(format_args!(
                    "pickbox: systemd will not refuse {unit} on a standby, because {GATES} cannot be written. The \
                     unit is only stopped soon after a start. To prevent the start, run this command as root."
                ));
                return Ok(None);
            }
            other => other.map_err(failure())?,
        };
        handle.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => failure()(error),
            TryLockError::WouldBlock => CliError::Cluster(format!(
                "Another `pickbox own` supervises {unit} on this host. Stop that one first."
            )),
        })?;
        let gate = Self { unit: unit.to_owned(), handle, covers_boot, covered: BTreeSet::new() };
        gate.make_links().map_err(failure())?;
        Ok(Some(gate))
    }

    fn make_links(&self) -> io::Result<()> {
        close(&self.unit);
        fs::create_dir_all(self.at(CLOSED))?;
        // Unlike `/proc/PID`, this path does not return when another process gets the number.
        let alive = format!("/proc/{}/fd/{}/{CLOSED}", std::process::id(), self.handle.as_raw_fd());
        for (name, target) in LINKS.into_iter().zip([enablement_of(&self.unit), alive.into()]) {
            let new = self.at("link");
            let _ = fs::remove_file(&new);
            symlink(target, &new)?;
            fs::rename(new, self.at(CLOSED).join(name))?;
        }
        Ok(())
    }

    /// Gives the unit and its sockets their conditions.
    pub(super) fn install(&mut self, sockets: &Sockets, span: GateSpan) -> Result<(), CliError> {
        let links = if span == GateSpan::Lasting { &LINKS[..] } else { &[ALIVE] };
        let obstacles: Vec<_> = links.iter().map(|name| self.at(CLOSED).join(name)).collect();
        let text = drop_in_text(&self.unit, &obstacles);
        self.covered.extend(sockets.all.iter().chain([&self.unit]).cloned());
        for path in self.covered.iter().map(|it| live_drop_in(it)).filter(|it| !has_text(it, &text))
        {
            let _ = fs::remove_file(self.at(LOADED));
            write(&path, &text, 0o644)
                .map_err(CliError::local(format!("Cannot write {}", path.display())))?;
        }
        if span == GateSpan::Process {
            // Version 0.5.0 wrote them at any level.
            self.covered.iter().for_each(|it| remove_drop_in(&boot_drop_in(it)));
        } else if self.covers_boot
            && let Err(error) = cover_boot(&self.unit, &sockets.used)
        {
            self.covers_boot = false;
            say(format_args!(
                "pickbox: cannot write a drop-in file in /etc/systemd/system: {error}. Keep {} and its sockets \
                 disabled, or they run for a moment at each boot.",
                self.unit
            ));
        }
        if !self.at(LOADED).exists() {
            systemctl(&["daemon-reload"])?;
            File::create(self.at(LOADED))
                .map_err(CliError::local(format!("Cannot write in {GATES}")))?;
        }
        Ok(())
    }

    /// Lets the units start.
    pub(super) fn open(&self, kill_script: &str) -> io::Result<()> {
        write(&self.at(KILL_SCRIPT), kill_script, 0o600)?;
        fs::rename(self.at(CLOSED), self.at(OPEN))
    }

    /// The unit has ended, so it is not killed when this process exits.
    pub(super) fn forget_kill_script(&self) {
        let _ = fs::remove_file(self.at(KILL_SCRIPT));
        let _ = fs::remove_file(thaw_script(&self.unit));
    }

    fn at(&self, name: &str) -> PathBuf {
        directory_of(&self.unit).join(name)
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        close(&self.unit);
        if enablement_of(&self.unit).exists() || self.covered.is_empty() {
            return;
        }
        // This only tidies up. The conditions hold as soon as this process is gone.
        for path in self.covered.iter().flat_map(|it| [boot_drop_in(it), live_drop_in(it)]) {
            remove_drop_in(&path);
        }
        let _ = systemctl(&["daemon-reload"]);
    }
}

fn remove_drop_in(path: &Path) {
    let _ = fs::remove_file(path);
    let _ = path.parent().map(fs::remove_dir);
}

/// Writes the drop-in files that last.
pub(super) fn cover_boot(unit: &str, sockets: &BTreeSet<String>) -> io::Result<()> {
    let text = drop_in_text(unit, &[enablement_of(unit)]);
    let paths = sockets.iter().map(String::as_str).chain([unit]).map(boot_drop_in);
    paths.filter(|it| !has_text(it, &text)).try_for_each(|it| write(&it, &text, 0o644))
}

fn drop_in_text(unit: &str, obstacles: &[PathBuf]) -> String {
    let head = format!(
        "# Written by `pickbox own`: only the writer runs this unit. To end that: systemctl disable --now {}\n[Unit]\n",
        supervisor_of(unit)
    );
    let conditions = obstacles.iter().map(|it| format!("ConditionPathExists=!{}\n", it.display()));
    [head].into_iter().chain(conditions).collect()
}

/// Closes the gate of a unit, if it has one that is open.
pub(super) fn close(unit: &str) {
    let _ = fs::rename(directory_of(unit).join(OPEN), directory_of(unit).join(CLOSED));
}

/// The same as a shell command.
pub(super) fn close_script(unit: &str) -> String {
    let [open, closed] = [OPEN, CLOSED].map(|name| shell_path(directory_of(unit).join(name)));
    format!("mv -T {open} {closed} 2>/dev/null")
}

/// The script that ends a pause of the unit. Its `ExecStop=` could not run in a frozen cgroup.
pub(super) fn thaw_script(unit: &str) -> PathBuf {
    directory_of(unit).join("thaw")
}

/// The instance of `pickbox-own@` for a unit.
pub(super) fn supervisor_of(unit: &str) -> String {
    format!("pickbox-own@{unit}")
}

/// The drop-in file that lasts. A socket has one only if it is in use.
pub(super) fn boot_drop_in(unit: &str) -> PathBuf {
    format!("/etc/systemd/system/{unit}.d/{STANDBY_DROP_IN}").into()
}

/// Unlike `/run/systemd/system`, this directory takes precedence over `/etc/systemd/system`.
fn live_drop_in(unit: &str) -> PathBuf {
    format!("/run/systemd/system.control/{unit}.d/{STANDBY_DROP_IN}").into()
}

/// The symlink that `systemctl enable` makes. It leads nowhere once Pickbox is removed.
fn enablement_of(unit: &str) -> PathBuf {
    Path::new("/etc/systemd/system/multi-user.target.wants").join(supervisor_of(unit))
}

fn directory_of(unit: &str) -> PathBuf {
    Path::new(GATES).join(unit)
}

fn has_text(path: &Path, text: &str) -> bool {
    fs::read_to_string(path).is_ok_and(|it| it == text)
}

/// Writes a file in one step, and durably.
fn write(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    Directory::create_all(&path.with_file_name(""), PUBLIC_DIRECTORY)?;
    files::replace(path, text.as_bytes(), mode)
}
