//! What the files of a unit say: what it needs from its host, and how long it may take to stop.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::Duration;

use nix::unistd::{Group, User};
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::systemd::{STANDBY_DROP_IN, UnitProperties};
use pickbox_base::text::duration;
use pickbox_types::services::HostTrouble;

use crate::engines;
use crate::service::{STOP_TIMEOUT, is_installed};

const PROPERTIES: &str = "LoadState,Wants,Requires,BindsTo,Requisite,After,TriggeredBy,Triggers,ConsistsOf,RequiredBy,\
                          BoundBy,RequisiteOf,WantedBy,UpheldBy,ExecStart,ExecStop,ExecStopPost,TimeoutStopUSec,User,Group,DynamicUser,\
                          Slice,Type,RemainAfterExit,UnitFileState,ActiveState,FragmentPath,DropInPaths";
/// The properties in which a unit can name a path that it uses.
const PATHS: &str = "ExecStart,ExecStartPre,WorkingDirectory,Environment,ReadWritePaths,ReadOnlyPaths,BindPaths,\
                     BindReadOnlyPaths,RequiresMountsFor";
/// The properties with the units that start a unit.
const STARTED_BY: [&str; 5] = ["WantedBy", "RequiredBy", "BoundBy", "UpheldBy", "TriggeredBy"];
/// The properties with the units that the start of a unit starts too.
pub(super) const PULLS_IN: [&str; 3] = ["Wants", "Requires", "BindsTo"];
/// With one of these, the unit finds its program where this process cannot look.
const OWN_VIEW: &str = "RootDirectory,RootImage,BindPaths,BindReadOnlyPaths,MountImages,ExtensionImages,\
                        ExtensionDirectories,ExecSearchPath";
/// Where systemd looks for a program without a path (systemd.service(5)).
const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The stop timeout of a unit that has none. A shutdown is forced after 30 minutes, and the last flush must fit in.
const INSTEAD_OF_INFINITY: Duration = Duration::from_mins(20);

/// What it means when a unit, or its last process, ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    /// It runs until it is stopped.
    Daemon,
    /// It has one main process, which may be a helper that finishes.
    Foreground,
    /// A socket starts it again when it is needed.
    OnDemand,
    /// It does its work and ends.
    Step,
    /// It stays active when its daemon has died.
    InitScript,
    /// It stays active, and need not have a process.
    Lingering,
}

/// The settings of a unit.
#[derive(Clone, Debug)]
pub(super) struct Definition(UnitProperties);

impl Definition {
    pub(super) fn read_all(host: &Host<'_>, units: &[String]) -> Result<Vec<Self>, CliError> {
        let properties = format!("{PROPERTIES},{OWN_VIEW},{PATHS}");
        Ok(host.units(units, &properties)?.into_iter().map(Self).collect())
    }

    /// The name by which other units refer to it, even if it was read by an alias.
    pub(super) fn id(&self) -> &str {
        self.0.get("Id")
    }

    /// The slice that contains it. It is empty for a kind of unit that has no processes.
    pub(super) fn slice(&self) -> &str {
        self.0.get("Slice")
    }

    /// Its name without its kind.
    pub(super) fn stem(&self) -> &str {
        self.id().rsplit_once('.').map_or("", |(stem, _)| stem)
    }

    /// Its kind, such as `service`.
    pub(super) fn kind(&self) -> &str {
        self.id().rsplit_once('.').map_or("", |(_, kind)| kind)
    }

    /// The units or files that a property names.
    pub(super) fn list(&self, property: &str) -> Vec<String> {
        self.0.list(property)
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.0.get("LoadState") == "loaded"
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.0.get("UnitFileState") == "enabled"
    }

    pub(super) fn is_active(&self) -> bool {
        self.0.get("ActiveState") == "active"
    }

    fn has_trigger(&self, kind: &str) -> bool {
        self.list("TriggeredBy").iter().any(|it| it.rsplit('.').next() == Some(kind))
    }

    pub(super) fn has_timer(&self) -> bool {
        self.has_trigger("timer")
    }

    /// Whether a timer or a path starts it.
    pub(super) fn is_timed(&self) -> bool {
        self.has_timer() || self.has_trigger("path")
    }

    /// How it runs.
    pub(super) fn manner(&self) -> Manner {
        match (self.0.get("Type"), self.0.get("RemainAfterExit") == "yes") {
            ("oneshot", false) => Manner::Step,
            ("forking", true) => Manner::InitScript,
            (_, true) => Manner::Lingering,
            _ if self.has_trigger("socket") => Manner::OnDemand,
            ("simple" | "exec", _) => Manner::Foreground,
            _ => Manner::Daemon,
        }
    }

    /// Whether it is meant to end when its work is done.
    pub(super) fn ends_by_itself(&self) -> bool {
        self.manner() == Manner::Step || self.manner() == Manner::Foreground && !self.is_enabled()
    }

    /// Whether it runs the client of a container engine, or depends on an engine.
    pub(super) fn runs_engine(&self) -> bool {
        let names = ["ExecStart", "Requires", "Wants", "BindsTo"];
        names.iter().flat_map(|it| self.0.all(it)).any(engines::is_named_in)
    }

    /// The text of its files.
    pub(super) fn text(&self, host: &Host<'_>) -> String {
        let files = [self.list("FragmentPath"), self.list("DropInPaths")].concat();
        let own = files.iter().filter(|it| !it.ends_with(STANDBY_DROP_IN));
        own.map(|it| host.text(it) + "\n").collect()
    }

    /// Whether its start also starts that unit.
    pub(super) fn pulls_in(&self, unit: &str) -> bool {
        PULLS_IN.iter().flat_map(|it| self.0.list(it)).any(|it| it == unit)
    }

    /// The loaded units that start it. An enabled unit has a target among them.
    pub(super) fn starters(&self) -> Vec<String> {
        STARTED_BY.iter().flat_map(|it| self.list(it)).collect()
    }

    /// Whether its settings name one of these directories, or a path below one.
    pub(super) fn names_any(&self, directories: &[PathBuf]) -> bool {
        names_any(&self.0, directories)
    }

    /// A time by which systemd has ended the unit itself. Its timeout applies to each command and to the signal, and
    /// the units that depend on it stop first.
    pub(super) fn stop_timeout(&self) -> Duration {
        let each = match self.0.get("TimeoutStopUSec") {
            "" => Ok(STOP_TIMEOUT),
            text => duration::parse(text),
        };
        let Ok(each) = each else { return INSTEAD_OF_INFINITY };
        let commands = self.0.all("ExecStop").chain(self.0.all("ExecStopPost"));
        commands.map(|_| each).chain([each]).fold(STOP_TIMEOUT, Duration::saturating_add)
    }

    /// What the host lacks now.
    pub(super) fn lack(&self) -> Option<HostTrouble> {
        if !self.is_loaded() {
            Some(HostTrouble::NoUnit)
        } else if self.lacks_program() {
            Some(HostTrouble::NoProgram)
        } else {
            self.lacks_account().then_some(HostTrouble::NoAccount)
        }
    }

    fn lacks_program(&self) -> bool {
        let commands = self.0.all("ExecStart").filter(|it| !it.contains("; ignore_errors=yes ;"));
        let mut programs =
            commands.filter_map(|it| it.strip_prefix("{ path=")?.split(" ; ").next());
        OWN_VIEW.split(',').all(|name| self.0.get(name).is_empty())
            && programs.any(|it| !is_installed(OsStr::new(it), OsStr::new(SEARCH_PATH)))
    }

    fn lacks_account(&self) -> bool {
        let name =
            |key| Some(self.0.get(key)).filter(|it| !it.bytes().all(|it| it.is_ascii_digit()));
        self.0.get("DynamicUser") != "yes"
            && (name("User").is_some_and(|it| matches!(User::from_name(it), Ok(None)))
                || name("Group").is_some_and(|it| matches!(Group::from_name(it), Ok(None))))
    }
}

/// Those of these units whose settings name one of the directories, or a path below one. A pattern such as `*.service`
/// stands for the loaded units that match it.
///
/// # Errors
/// If systemd does not answer.
pub fn units_naming(
    host: &Host<'_>,
    units: &[&str],
    directories: &[PathBuf],
) -> Result<Vec<String>, CliError> {
    let naming = host.units(units, PATHS)?.into_iter().filter(|it| names_any(it, directories));
    Ok(naming.map(|it| it.get("Id").to_owned()).collect())
}

fn names_any(unit: &UnitProperties, directories: &[PathBuf]) -> bool {
    let mut values = PATHS.split(',').flat_map(|it| unit.all(it));
    values.any(|value| directories.iter().any(|it| names_path(value, &it.to_string_lossy())))
}

/// Whether a text has this path, or one below it.
fn names_path(text: &str, path: &str) -> bool {
    let continues = |it: char| it.is_alphanumeric() || "-_.".contains(it);
    text.match_indices(path).any(|(at, _)| {
        let (before, after) =
            (text.get(..at).unwrap_or_default(), text.get(at + path.len()..).unwrap_or_default());
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(continues)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_named_only_as_a_whole() {
        let names = |text| names_path(text, "/var/lib/db");
        assert!(names("argv[]=tar c /var/lib/db/a ;") && names("BindPaths=-/var/lib/db:/mnt"));
        assert!(!names("/var/lib/dbus /opt/var/lib/db /var/lib/db.old"));
    }

    fn unit(lines: &str) -> Definition {
        Definition(UnitProperties(format!("{lines}\nLoadState=loaded")))
    }

    #[test]
    fn the_stop_timeout_is_finite_and_outlasts_that_of_systemd() {
        for (lines, seconds) in [
            ("", 180),
            ("TimeoutStopUSec=1h 1min 1.500000s", 3_751),
            ("TimeoutStopUSec=10s\nExecStop={ a }\nExecStopPost={ b }", 120),
            ("TimeoutStopUSec=infinity", 1_200),
        ] {
            assert_eq!(unit(lines).stop_timeout().as_secs(), seconds, "{lines}");
        }
    }

    #[test]
    fn only_what_would_fail_a_start_is_lacking() {
        for (lines, lack) in [
            ("LoadState=masked", Some(HostTrouble::NoUnit)),
            ("ExecStart={ path=/no/such ; argv[]=a }", Some(HostTrouble::NoProgram)),
            ("ExecStart={ path=/no/such ; argv[]=a }\nRootDirectory=/a", None),
            ("ExecStart={ path=sh ; argv[]=sh }\nUser=root\nGroup=54321", None),
            ("User=no-such-user", Some(HostTrouble::NoAccount)),
            ("User=no-such-user\nDynamicUser=yes", None),
        ] {
            assert_eq!(unit(lines).lack(), lack, "{lines}");
        }
    }
}
