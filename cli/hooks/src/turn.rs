//! `--one-at-a-time`: the hosts take turns, and a command that fails on one of them stops the others.
//!
//! The turn is a lock with the name of the hook. A host keeps it as long as its command fails. If that host goes down,
//! the lock expires, but its last report still stops the others until the path changes again.

use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_base::exit::CliError;
use pickbox_client::ask::fetch_status;
use pickbox_raft_core::ids::Index;
use pickbox_supervisor::{HeldLock, LockName};
use pickbox_types::hook_status::HookStep;

use crate::hook::Hook;

/// How long the others wait for a host that went down during its turn.
const TTL: Duration = Duration::from_secs(30);

/// The result of asking for the turn.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TurnAnswer {
    Granted,
    /// Another host has it.
    Taken,
    /// The command has failed on another host, as this text says.
    Stopped(String),
}

/// This host's hold on the turn.
pub(super) struct HookTurn<'a> {
    hook: &'a Hook,
    held: Option<HeldLock>,
    /// The token of a turn that an earlier runner had, and that may not have expired.
    inherited: Option<u64>,
}

impl<'a> HookTurn<'a> {
    pub(super) fn new(hook: &'a Hook, inherited: Option<u64>) -> Self {
        Self { hook, held: None, inherited }
    }

    pub(super) fn held(&self) -> Option<&HeldLock> {
        self.held.as_ref()
    }

    /// The token to remember for the next runner.
    pub(super) fn token(&self) -> Option<u64> {
        self.held.as_ref().map(|held| held.token().get()).or(self.inherited)
    }

    fn name(&self) -> LockName {
        LockName::Named(format!("hook/{}", self.hook.name))
    }

    /// Takes up the turn of an earlier runner, or confirms the own one, which may have expired meanwhile.
    pub(super) fn confirm(&mut self) -> Result<(), CliError> {
        let fresh_until = pickbox_support::clock::now() + TTL / 3;
        if let Some(stale) = self.held.take_if(|held| held.safe_until() < fresh_until) {
            self.inherited = Some(stale.token().get());
            stale.keep();
        }
        if let Some(token) = self.inherited {
            self.held = HeldLock::resume(&self.hook.target, &self.name(), TTL, Index::new(token))?;
            self.inherited = None;
        }
        Ok(())
    }

    /// Asks for the turn. With `last_change`, a failure on another host counts if its run included that change.
    pub(super) fn ask(&mut self, last_change: Option<u64>) -> Result<TurnAnswer, CliError> {
        self.confirm()?;
        if self.held.is_some() {
            return Ok(TurnAnswer::Granted);
        }
        if let Some(last_change) = last_change
            && let Some(text) =
                failure_elsewhere(&fetch_status(&self.hook.target)?, &self.hook.name, last_change)
        {
            return Ok(TurnAnswer::Stopped(text));
        }
        self.held = HeldLock::try_take(&self.hook.target, &self.name(), TTL)?;
        Ok(if self.held.is_some() { TurnAnswer::Granted } else { TurnAnswer::Taken })
    }

    /// Lets the next host have the turn.
    pub(super) fn release(&mut self) {
        // A turn that cannot be released expires.
        let _ = self.confirm();
        (self.held, self.inherited) = (None, None);
    }

    /// Leaves the turn to the next runner of this host.
    pub(super) fn bequeath(self) {
        if let Some(held) = self.held {
            held.keep();
        }
    }
}

fn failure_elsewhere(report: &StatusReport, name: &str, last_change: u64) -> Option<String> {
    let mut others = report.nodes.iter().filter(|node| node.node_id != report.node_id);
    others.find_map(|node| {
        let hook = node.vitals.as_ref()?.hooks.iter().find(|hook| hook.name == name)?;
        let failure = hook.failure.as_ref()?;
        (failure.step == HookStep::Command && failure.index >= last_change).then(|| {
            format!("not run here because it failed on {}: {}", node.node_id, failure.text)
        })
    })
}
