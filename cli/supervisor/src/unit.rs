//! A systemd unit as the service of `pickbox own`.

mod cgroups;
mod course;
mod definition;
mod gate;
mod runner;
mod sockets;
mod state;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use pickbox_host::exit::CliError;
use pickbox_host::text::output::say;
use pickbox_raft::clock;
use pickbox_raft::terminal::{shell_path, shell_word};
use pickbox_store::services::HostTrouble;

use self::definition::Definition;
use self::gate::Gate;
use self::runner::ProgressFeed;
use self::sockets::Sockets;
use self::state::{UnitState, stop_within};
use crate::machine::Progress;
use crate::pausing::Extent;
use crate::processes::KILLED_MAX;
use crate::stop_order::units_around;

pub(crate) use self::gate::GateSpan;
pub use self::runner::UnitRunner;
pub use self::sockets::{keep_sockets_in_use, sockets_in_use};

/// The kinds of units that can be started. `systemctl` takes any other name for a service.
const KINDS: [&str; 9] =
    ["service", "socket", "target", "timer", "path", "mount", "automount", "swap", "slice"];
/// The first changes at each `daemon-reload`, and the second when the admin adds a unit.
const WATCHED: [&str; 2] = ["/run/systemd", "/etc/systemd/system"];
/// A standby reads the unit this often, even if [`WATCHED`] shows no change.
const READ_EVERY: Duration = Duration::from_secs(30);

/// A unit and its sockets.
#[derive(Debug)]
pub(crate) struct Unit {
    name: String,
    /// The shell command of `--kill`.
    kill: Option<String>,
    definition: Definition,
    sockets: Sockets,
    /// The cgroups that its processes get.
    cgroups: Vec<PathBuf>,
    /// `None` if this process may not configure systemd.
    gate: Option<Gate>,
    span: GateSpan,
    feed: Option<ProgressFeed>,
    read_at: Instant,
    /// The times of [`WATCHED`] when the sockets were found.
    stamps: Option<[Option<SystemTime>; 2]>,
}

impl Unit {
    /// Reads a unit, which need not exist yet. It changes nothing.
    pub(crate) fn read(name: &str, kill: Option<String>) -> Result<Self, CliError> {
        let name = full_name(name)?;
        Ok(Self {
            definition: Definition::read(&name)?,
            name,
            kill,
            sockets: Sockets::default(),
            cgroups: Vec::new(),
            gate: None,
            span: GateSpan::Lasting,
            feed: None,
            read_at: clock::now(),
            stamps: None,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn stop_timeout(&self) -> Duration {
        self.definition.stop_timeout()
    }

    /// The next inspection puts another span into effect.
    pub(crate) fn set_span(&mut self, span: GateSpan) {
        if std::mem::replace(&mut self.span, span) != span {
            self.stamps = None;
        }
    }

    /// Whether this process is the `pickbox-own@` of the unit.
    pub(crate) fn has_packaged_supervisor(&self) -> bool {
        units_around("self").contains(&gate::supervisor_of(&self.name))
    }

    /// Makes systemd refuse the unit and its sockets, and stops them if they run.
    pub(crate) fn keep_stopped(&mut self) -> Result<(), CliError> {
        self.gate = Gate::take(&self.name, self.has_packaged_supervisor())?;
        self.refresh()
    }

    pub(crate) fn inspect(&mut self) -> Option<HostTrouble> {
        let is_due = self.stamps != Some(stamps()) || clock::now() >= self.read_at + READ_EVERY;
        if (is_due || self.gate.is_none())
            && let Err(error) = self.refresh()
        {
            say(format_args!("pickbox: {error}"));
        }
        self.definition.lack()
    }

    fn refresh(&mut self) -> Result<(), CliError> {
        let stamps = Some(stamps());
        self.read_at = clock::now();
        self.definition = Definition::read(&self.name)?;
        self.cgroups = cgroups::of_unit(&self.definition)?;
        if stamps != self.stamps {
            self.sockets.find(&self.name, &self.definition)?;
            if let Some(gate) = &mut self.gate {
                gate.install(&self.sockets, self.span)?;
            }
            self.stamps = stamps;
        }
        for unit in self.with(&self.sockets.all) {
            if !UnitState::read(unit)?.is_down() {
                say(format_args!(
                    "pickbox: stopping {unit}, which may only run while this host is the writer."
                ));
                stop_within(&[unit], self.stop_timeout())?;
            }
        }
        Ok(())
    }

    /// Lets the unit start, and returns the command that runs it. The guard must be there to undo that.
    pub(crate) fn prepare_start(&mut self) -> io::Result<Command> {
        let sockets = self.sockets.used.iter().map(String::as_str).collect();
        let (command, feed) = UnitRunner { unit: &self.name, sockets }.command()?;
        self.feed = Some(feed);
        self.gate.iter().try_for_each(|gate| gate.open(&self.kill_script()))?;
        Ok(command)
    }

    /// Where its processes are while it runs.
    pub(crate) fn extent(&self) -> Extent {
        Extent {
            cgroups: self.cgroups.clone(),
            has_containers: self.kill.is_some(),
            thaw_script: self.gate.is_some().then(|| gate::thaw_script(&self.name)),
            ..Extent::default()
        }
    }

    pub(crate) fn progress(&mut self) -> Progress {
        self.feed.as_mut().map(ProgressFeed::latest).unwrap_or_default()
    }

    /// The shell command that ends it at once. The stop comes before the signal, or the unit would restart.
    pub(crate) fn kill_script(&self) -> String {
        let all: Vec<_> = self.with(&self.sockets.all).into_iter().map(shell_word).collect();
        format!(
            "{}\nsh {} 2>/dev/null\nsystemctl stop --no-block -- {}\nsystemctl kill --signal KILL -- {}\n{}\n",
            gate::close_script(&self.name),
            shell_path(gate::thaw_script(&self.name)),
            all.join(" "),
            shell_word(&self.name),
            self.kill.as_deref().unwrap_or_default()
        )
    }

    /// Waits for the effect of the kill script.
    pub(crate) fn confirm_end(&self) -> Result<(), CliError> {
        stop_within(&[&self.name], KILLED_MAX)?;
        self.gate.iter().for_each(Gate::forget_kill_script);
        Ok(())
    }

    /// These sockets, and then the unit.
    fn with<'a>(&'a self, sockets: &'a BTreeSet<String>) -> Vec<&'a str> {
        sockets.iter().chain([&self.name]).map(String::as_str).collect()
    }
}

fn stamps() -> [Option<SystemTime>; 2] {
    WATCHED.map(|path| std::fs::metadata(path).and_then(|it| it.modified()).ok())
}

/// The name with its kind, if it has only the characters that systemd.unit(5) allows.
fn full_name(name: &str) -> Result<String, CliError> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || ":-_.\\@".contains(it);
    if name.is_empty() || !name.chars().all(is_allowed) {
        return Err(CliError::Usage(format!(
            "'{}' is not the name of a unit. Pass a name such as wiki.service.",
            name.escape_debug()
        )));
    }
    let has_kind = name.rsplit_once('.').is_some_and(|(_, kind)| KINDS.contains(&kind));
    Ok(if has_kind { name.to_owned() } else { format!("{name}.service") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_as_systemctl_reads_it() {
        assert_eq!(full_name("php8.2-fpm").unwrap(), "php8.2-fpm.service");
        assert_eq!(full_name("app@a.target").unwrap(), "app@a.target");
        for name in ["", "../wiki", "wiki*", "a b", "a%i", "a\nb"] {
            assert!(full_name(name).is_err(), "{name}");
        }
    }
}
