//! What a witness of this host is doing. It has no admin port, so systemd is asked, which any user may do.

use std::path::PathBuf;

use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::undone;
use pickbox_base::systemd::UnitProperties;
use pickbox_support::terminal::escaped;
use serde::Serialize;

use super::installed::InstalledWitness;
use crate::host::Host;

const PROPERTIES: &str = "UnitFileState,ActiveState,SubState,Job,StatusText";
/// The beginnings of the lines with which `pickbox witness` reports its state.
const VOTES: &str = "votes for";
const CATCHING_UP: &str = "catching up";
const NO_LEADER: &str = "no leader";
const OUT: [&str; 2] = ["is out", "cannot join"];
/// The words with which the line of a witness that votes goes on if its disk is slow or full.
const BAD_DISK: &str = ". But its disk is ";

/// Whether a witness votes, or why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Condition {
    Votes,
    /// Its process starts, or asks to be admitted.
    Starting,
    CatchingUp,
    NoLeader,
    /// The cluster does not take it. Its text says why, and what to do.
    Out,
    /// Its process has ended with an error.
    Failed,
    Stopped,
    /// `pickbox setup --undo` has stopped it.
    Undone,
}

impl Condition {
    /// Whether it votes, or may come to vote without the admin.
    pub(crate) fn is_running(self) -> bool {
        matches!(self, Self::Votes | Self::Starting | Self::CatchingUp | Self::NoLeader)
    }

    /// The exit code of `pickbox status`; `None` if nobody misses the witness.
    fn exit(self) -> Option<Exit> {
        match self {
            Self::Votes => Some(Exit::Ok),
            Self::Starting | Self::CatchingUp | Self::Out => Some(Exit::Failed),
            Self::NoLeader => Some(Exit::NoQuorum),
            Self::Failed | Self::Stopped => Some(Exit::Unreachable),
            Self::Undone => None,
        }
    }
}

/// The state of a witness's service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WitnessState {
    pub(crate) condition: Condition,
    /// The same for people, without a full stop.
    pub(crate) text: String,
    pub(crate) is_enabled: bool,
}

impl WitnessState {
    pub(crate) fn read(host: &Host<'_>, witness: &InstalledWitness) -> Result<Self, CliError> {
        let unit = witness.unit();
        let state = Self::of(&host.unit(&unit, PROPERTIES)?, host.has(&undone::mark(&unit)));
        let names_cluster = matches!(state.condition, Condition::Votes | Condition::NoLeader);
        // A purge keeps the state, and its name may be given again. That must not pass for a vote in this cluster.
        if names_cluster && !state.text.contains(&witness.cluster) {
            let text = format!(
                "has the state of another cluster than {}. If that one no longer needs it, run `{} --undo`, delete {}, \
                 and set it up with a new token",
                witness.cluster,
                witness.setup_command(),
                witness.state_dir().display()
            );
            return Ok(Self { condition: Condition::Out, text, ..state });
        }
        Ok(state)
    }

    pub(super) fn of(found: &UnitProperties, is_marked_undone: bool) -> Self {
        let said = found.get("StatusText").trim_end_matches('.');
        let is_enabled = found.get("UnitFileState") == "enabled";
        let is_out = OUT.iter().any(|start| said.starts_with(start));
        let (condition, text) = match (found.get("ActiveState"), found.get("SubState")) {
            (_, "auto-restart") => (Condition::Failed, "its process has failed"),
            ("activating", _) if !said.is_empty() => (Condition::Starting, said),
            ("activating", _) => (Condition::Starting, "starting"),
            // Until a restart that is queued has begun, the text is that of the former process.
            _ if !found.get("Job").is_empty() => (Condition::Starting, "starting"),
            ("active", _) if said.starts_with(VOTES) => (Condition::Votes, said),
            ("active", _) if said.starts_with(CATCHING_UP) => (Condition::CatchingUp, said),
            ("active", _) if said.starts_with(NO_LEADER) => (Condition::NoLeader, said),
            ("active", _) if is_out => (Condition::Out, said),
            ("active", _) => (Condition::Starting, said),
            // `systemctl enable` does not remove the mark.
            _ if is_marked_undone && !is_enabled => {
                (Condition::Undone, "stopped: its setup was undone")
            }
            ("failed", _) if is_out => (Condition::Out, said),
            ("failed", _) => (Condition::Failed, "its process has failed"),
            _ => (Condition::Stopped, "stopped"),
        };
        Self { condition, text: text.to_owned(), is_enabled }
    }

    /// Whether it says that its disk is too slow or full.
    pub(crate) fn has_bad_disk(&self) -> bool {
        self.text.contains(BAD_DISK)
    }

    /// What the admin can do about it, as sentences.
    pub(crate) fn advice(&self, witness: &InstalledWitness) -> String {
        let (setup, unit) = (witness.setup_command(), witness.unit());
        match self.condition {
            Condition::Votes | Condition::Out | Condition::Undone => String::new(),
            Condition::Starting => format!(
                "Check that this host can reach the servers, and that the token is unused and has not expired. See \
                 `journalctl -u {unit}`."
            ),
            Condition::CatchingUp | Condition::NoLeader => format!(
                "If the servers run, check that both can reach {} over TCP: \
                 open that port in the firewall. If they reach this host at another address, run `{setup} --host \
                 ADDRESS`.",
                witness.address()
            ),
            Condition::Failed => format!("`journalctl -u {unit}` shows why."),
            Condition::Stopped => format!("To start it, run `{setup}`."),
        }
    }
}

/// A witness and its state, for programs.
#[derive(Debug, Serialize)]
pub(crate) struct WitnessReport {
    name: String,
    node: String,
    cluster: String,
    address: String,
    state_dir: PathBuf,
    unit: String,
    votes: bool,
    condition: Condition,
    text: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    advice: String,
}

impl WitnessReport {
    pub(super) fn read(host: &Host<'_>, witness: &InstalledWitness) -> Result<Self, CliError> {
        let state = WitnessState::read(host, witness)?;
        Ok(Self {
            name: witness.name.clone(),
            node: witness.node_id.clone(),
            cluster: witness.cluster.clone(),
            address: witness.address(),
            state_dir: witness.state_dir(),
            unit: witness.unit(),
            votes: state.condition == Condition::Votes,
            condition: state.condition,
            advice: state.advice(witness),
            text: state.text,
        })
    }
}

/// The witnesses of this host, for `pickbox status`.
#[derive(Debug, Serialize)]
pub struct HostWitnesses {
    witnesses: Vec<WitnessReport>,
}

impl HostWitnesses {
    /// `None` on a host without a witness.
    ///
    /// # Errors
    /// If systemd does not answer.
    pub fn read() -> Result<Option<Self>, CliError> {
        Self::of_host(&Host::real())
    }

    pub(super) fn of_host(host: &Host<'_>) -> Result<Option<Self>, CliError> {
        let all = InstalledWitness::all(host);
        let witnesses: Vec<_> =
            all.iter().map(|it| WitnessReport::read(host, it)).collect::<Result<_, _>>()?;
        Ok((!witnesses.is_empty()).then_some(Self { witnesses }))
    }

    /// A paragraph for each.
    #[must_use]
    pub fn text(&self) -> String {
        let paragraph = |it: &WitnessReport| {
            let WitnessReport { node, address, unit, text, advice, .. } = it;
            let end = if advice.is_empty() { "" } else { "\n" };
            format!("witness {node} at {address} ({unit})\n{}\n{advice}{end}", escaped(text))
        };
        self.witnesses.iter().map(paragraph).collect::<Vec<_>>().join("\n")
    }

    /// The worst exit code; `None` if all were stopped on purpose.
    #[must_use]
    pub fn exit(&self) -> Option<Exit> {
        self.witnesses.iter().filter_map(|it| it.condition.exit()).max_by_key(|it| it.number())
    }
}
