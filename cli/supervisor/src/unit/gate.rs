//! Makes systemd refuse the units of a service, except while this host is the writer.
//!
//! The refusal is a condition, so a start is skipped and a package's `systemctl restart` does not fail. The rule is
//! "this host is the writer, or the unit has no supervisor". It cannot always be written with `|`, because systemd merges
//! that with the unit's own triggering conditions (systemd.unit(5)). So there are two drop-in files:
//!
//! - The one in `/etc` refuses while `pickbox-own@` is enabled. It covers a boot, until the supervisor runs.
//! - The one in `/run` replaces it, and refuses while a symlink in the directory `standby` leads somewhere. One leads to
//!   the enabled `pickbox-own@`, and one to the living supervisor. The writer renames that directory, so a takeover
//!   needs no `daemon-reload`.
//!
//! A supervisor of 0.5.0 writes the second file for fewer units. So the first one of the other units lets the writer
//! pass too, where that is possible.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::files::{self, PRIVATE_FILE};
use pickbox_base::systemd::{OFF_SWITCH, STANDBY_DROP_IN};
use pickbox_base::text::output::say;
use pickbox_support::terminal::shell_path;

use super::definition::Definition;
use super::service_units::{Role, ServiceUnit, ServiceUnits};

/// It has a directory for each unit. With a dash, it would be that of a daemon named `own`.
const GATES: &str = "/run/pickbox.own";
/// The directory for the drop-in files that last.
const LASTING: &str = "/etc/systemd/system";
/// Unlike `/run/systemd/system`, this directory takes precedence over that one.
const LIVE: &str = "/run/systemd/system.control";
/// The start of each drop-in file. The name of its supervisor follows.
const HEAD: &str = "# Written by `pickbox own`: only the writer runs this unit. To end that: systemctl disable --now ";
/// The name of the directory with the symlinks while the gate is closed.
const CLOSED: &str = "standby";
/// Its name while the gate is open.
const OPEN: &str = "writer";
/// The names of the symlinks.
const LINKS: [&str; 2] = ["enabled", "supervisor"];
/// The script that `pickbox-own@` runs if the supervisor dies during a turn.
const KILL_SCRIPT: &str = "kill";
/// This file exists if systemd has read the drop-in files.
const LOADED: &str = "loaded";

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

    /// Gives the service units their conditions.
    pub(super) fn install(&mut self, service_units: &ServiceUnits) -> Result<(), CliError> {
        let host = Host::real();
        let obstacles = LINKS.iter().map(|name| self.at(CLOSED).join(name));
        let conditions: Vec<_> = obstacles.map(|it| format!("!{}", it.display())).collect();
        let text = drop_in_text(&self.unit, &conditions);
        let gated: BTreeSet<_> =
            service_units.units(ServiceUnit::is_gated).into_iter().map(Into::into).collect();
        for unit in gated.difference(&self.covered) {
            self.remove_off_switches(&host, unit);
        }
        let former: Vec<_> = covered_by(&host, &self.unit).difference(&gated).cloned().collect();
        self.covered = gated;
        for (unit, found) in former.iter().zip(host.units(&former, "PartOf,Triggers")?) {
            // systemd forgets a part that is neither enabled nor active, but the admin could still start it.
            if found.get("PartOf").is_empty() && found.get("Triggers").is_empty() {
                let _ = fs::remove_file(self.at(LOADED));
                remove_drop_in(&boot_drop_in(unit));
                remove_drop_in(&live_drop_in(unit));
            } else {
                self.covered.insert(unit.clone());
            }
        }
        for path in self.covered.iter().map(|it| live_drop_in(it)) {
            if !has_text(&host, &path, &text) {
                let _ = fs::remove_file(self.at(LOADED));
                host.write_file(&path, &text)?;
            }
        }
        if self.covers_boot
            && let Err(error) = cover_boot(&host, &self.unit, service_units)
        {
            self.covers_boot = false;
            say(format_args!(
                "pickbox: {error}. Keep the units of {} disabled, or they run for a moment at each boot.",
                self.unit
            ));
        }
        if !self.at(LOADED).exists() {
            host.systemctl(&["daemon-reload"])?;
            File::create(self.at(LOADED))
                .map_err(CliError::local(format!("Cannot write in {GATES}")))?;
        }
        Ok(())
    }

    /// The unit may have been a part of a service that was removed from this host.
    fn remove_off_switches(&self, host: &Host<'_>, unit: &str) {
        let directory = boot_drop_in(unit).with_file_name("");
        for name in
            host.names(&directory.to_string_lossy()).iter().filter(|it| it.starts_with(OFF_SWITCH))
        {
            let _ = fs::remove_file(self.at(LOADED));
            remove_drop_in(&directory.join(name));
        }
    }

    /// Lets the units start.
    pub(super) fn open(&self, kill_script: &str) -> io::Result<()> {
        files::replace(&self.at(KILL_SCRIPT), kill_script.as_bytes(), PRIVATE_FILE)?;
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
        let _ = Host::real().systemctl(&["daemon-reload"]);
    }
}

fn remove_drop_in(path: &Path) {
    let _ = fs::remove_file(path);
    let _ = path.parent().map(fs::remove_dir);
}

/// The units that have a drop-in file of the service with the unit `own`.
fn covered_by(host: &Host<'_>, own: &str) -> BTreeSet<String> {
    let head = drop_in_text(own, &[]);
    let is_own = |path: PathBuf| host.text(&path.to_string_lossy()).starts_with(&head);
    let mut units = covered_units(host);
    units.retain(|it| is_own(boot_drop_in(it)) || is_own(live_drop_in(it)));
    units
}

/// The units that have a drop-in file of any service.
pub(super) fn covered_units(host: &Host<'_>) -> BTreeSet<String> {
    let names = [LASTING, LIVE].into_iter().flat_map(|it| host.names(it));
    let units = names.filter_map(|it| it.strip_suffix(".d").map(str::to_owned));
    units.filter(|it| host.has(&boot_drop_in(it)) || host.has(&live_drop_in(it))).collect()
}

/// Deletes all drop-in files of the service with the unit `own`. Its supervisor must not run.
///
/// # Errors
/// If one cannot be deleted.
pub fn uncover(host: &Host<'_>, own: &str) -> Result<(), CliError> {
    for path in covered_by(host, own).iter().flat_map(|it| [boot_drop_in(it), live_drop_in(it)]) {
        host.remove_file(&path)?;
        // It stays if it has other files.
        let _ = files::remove_directory(&host.at(path.parent().unwrap_or(&path)));
    }
    Ok(())
}

/// Writes the drop-in files that last, for the service with the unit `own`.
///
/// # Errors
/// If one cannot be written.
pub fn cover_boot(
    host: &Host<'_>,
    own: &str,
    service_units: &ServiceUnits,
) -> Result<(), CliError> {
    let unsupervised = format!("!{}", enablement_of(own).display());
    let open = directory_of(own).join(OPEN);
    for service_unit in service_units.all.iter().filter(|it| it.is_gated()) {
        let conditions = match service_unit.role {
            Role::Trigger if !service_unit.is_used => continue,
            _ if service_unit.unit == own
                || has_alternatives(&service_unit.definition.text(host)) =>
            {
                vec![unsupervised.clone()]
            }
            _ => vec![format!("|{unsupervised}"), format!("|{}", open.display())],
        };
        let (path, text) = (boot_drop_in(&service_unit.unit), drop_in_text(own, &conditions));
        if !has_text(host, &path, &text) {
            host.write_file(&path, &text)?;
        }
    }
    Ok(())
}

/// Whether the files of a unit have triggering conditions.
fn has_alternatives(text: &str) -> bool {
    let mut settings = text.lines().filter_map(|line| line.trim_start().split_once('='));
    settings.any(|(key, value)| key.starts_with("Condition") && value.trim_start().starts_with('|'))
}

pub(super) fn drop_in_text(unit: &str, conditions: &[String]) -> String {
    let head = format!("{HEAD}{}\n[Unit]\n", supervisor_of(unit));
    let conditions = conditions.iter().map(|it| format!("ConditionPathExists={it}\n"));
    [head].into_iter().chain(conditions).collect()
}

/// The unit after which the service is named whose gate covers this unit.
pub(super) fn keeper_of(host: &Host<'_>, unit: &Definition) -> Option<String> {
    let path = unit.list("DropInPaths").into_iter().find(|it| it.ends_with(STANDBY_DROP_IN))?;
    let text = host.text(&path);
    let keeper = text.lines().next()?.strip_prefix(HEAD)?.strip_prefix("pickbox-own@")?;
    (path.starts_with("/run") || host.has(&enablement_of(keeper))).then(|| keeper.to_owned())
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

/// The file with the [roster](super::Roster) of a turn.
pub(super) fn roster_of(unit: &str) -> PathBuf {
    directory_of(unit).join("roster")
}

/// The file that says how the check fails, while it does.
pub(super) fn check_report_of(unit: &str) -> PathBuf {
    directory_of(unit).join("check")
}

/// The instance of `pickbox-own@` for a unit.
pub(super) fn supervisor_of(unit: &str) -> String {
    format!("pickbox-own@{unit}")
}

/// The drop-in file that lasts. A socket or a path has one only if it is in use.
pub(super) fn boot_drop_in(unit: &str) -> PathBuf {
    format!("{LASTING}/{unit}.d/{STANDBY_DROP_IN}").into()
}

fn live_drop_in(unit: &str) -> PathBuf {
    format!("{LIVE}/{unit}.d/{STANDBY_DROP_IN}").into()
}

/// The symlink that `systemctl enable` makes. It leads nowhere once Pickbox is removed.
fn enablement_of(unit: &str) -> PathBuf {
    Path::new("/etc/systemd/system/multi-user.target.wants").join(supervisor_of(unit))
}

fn directory_of(unit: &str) -> PathBuf {
    Path::new(GATES).join(unit)
}

fn has_text(host: &Host<'_>, path: &Path, text: &str) -> bool {
    host.text(&path.to_string_lossy()) == text
}

#[cfg(test)]
mod tests {
    use pickbox_base::systemd::UnitProperties;

    use super::*;

    const OWN: &str = "db.service";

    /// Whether systemd would start a unit with these settings: all plain conditions must hold, and one of those with
    /// `|` if there are any (systemd.unit(5)).
    fn would_start(host: &Host<'_>, settings: String) -> bool {
        let holds = |condition: &str| match condition.strip_prefix('!') {
            Some(path) => !host.has(Path::new(path)),
            None => host.has(Path::new(condition)),
        };
        let settings = UnitProperties(settings);
        let conditions: Vec<_> = settings.all("ConditionPathExists").collect();
        let alternatives: Vec<_> =
            conditions.iter().filter_map(|it| it.strip_prefix('|')).collect();
        let mut required = conditions.iter().filter(|it| !it.starts_with('|'));
        required.all(|it| holds(it))
            && (alternatives.is_empty() || alternatives.into_iter().any(holds))
    }

    #[test]
    fn a_standby_starts_no_unit_at_a_boot_whatever_conditions_the_unit_has() {
        let programs = |_: &str, words: &[&str]| {
            let units = words.iter().skip_while(|it| **it != "--").skip(1);
            let show = |unit| format!("Id={unit}\nLoadState=loaded\nFragmentPath=/units/{unit}\n");
            Ok(units.map(show).collect::<Vec<_>>().join("\n"))
        };
        let named = [OWN, "worker.service"].map(str::to_owned);
        for text in ["", "ConditionPathExists=/units\n", "ConditionPathExists=|/units\n"] {
            let root = tempfile::tempdir().unwrap();
            let host = Host::in_directory(root.path(), &programs);
            for unit in &named {
                host.write_file(&Path::new("/units").join(unit), text).unwrap();
            }
            let service_units = ServiceUnits::find(&host, OWN, &named, &[]).unwrap();
            cover_boot(&host, OWN, &service_units).unwrap();
            let starts = |unit: &String| {
                let drop_in = host.text(&boot_drop_in(unit).to_string_lossy());
                would_start(&host, format!("{text}{drop_in}"))
            };
            assert!(named.iter().all(starts), "without a supervisor: {text}");
            host.write_file(&enablement_of(OWN), "").unwrap();
            assert!(!named.iter().any(starts), "on a standby: {text}");
        }
    }
}
