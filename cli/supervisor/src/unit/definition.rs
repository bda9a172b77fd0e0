//! What the files of a unit say: what it needs from its host, and how long it may take to stop.

use std::ffi::OsStr;
use std::time::Duration;

use nix::unistd::{Group, User};
use pickbox_host::exit::CliError;
use pickbox_host::systemd::UnitProperties;
use pickbox_host::text::duration;
use pickbox_store::services::HostTrouble;

use crate::service::{STOP_TIMEOUT, is_installed};

const PROPERTIES: &str = "Id,LoadState,Wants,Requires,BindsTo,TriggeredBy,ExecStart,ExecStop,ExecStopPost,\
                          TimeoutStopUSec,User,Group,DynamicUser,Slice,ConsistsOf";
/// With one of these, the unit finds its program where this process cannot look.
const OWN_VIEW: &str = "RootDirectory,RootImage,BindPaths,BindReadOnlyPaths,MountImages,ExtensionImages,\
                        ExtensionDirectories,ExecSearchPath";
/// Where systemd looks for a program without a path (systemd.service(5)).
const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The stop timeout of a unit that has none. A shutdown is forced after 30 minutes, and the last flush must fit in.
const INSTEAD_OF_INFINITY: Duration = Duration::from_mins(20);

/// The settings of a unit.
#[derive(Debug)]
pub(super) struct Definition(UnitProperties);

impl Definition {
    pub(super) fn read(unit: &str) -> Result<Self, CliError> {
        UnitProperties::read(unit, &format!("{PROPERTIES},{OWN_VIEW}")).map(Self)
    }

    /// The name by which other units refer to it, even if it was read by an alias.
    pub(super) fn id(&self) -> &str {
        self.0.get("Id")
    }

    /// The slice that contains it. It is empty for a kind of unit that has no processes.
    pub(super) fn slice(&self) -> &str {
        self.0.get("Slice")
    }

    /// The units that name it in `PartOf=`, and so stop with it.
    pub(super) fn parts(&self) -> Vec<String> {
        self.0.list("ConsistsOf")
    }

    /// The loaded units that can start it.
    pub(super) fn triggers(&self) -> Vec<String> {
        self.0.list("TriggeredBy")
    }

    /// Whether its start also starts that unit.
    pub(super) fn pulls_in(&self, unit: &str) -> bool {
        ["Wants", "Requires", "BindsTo"].iter().flat_map(|it| self.0.list(it)).any(|it| it == unit)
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
        if self.0.get("LoadState") != "loaded" {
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

#[cfg(test)]
mod tests {
    use super::*;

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
