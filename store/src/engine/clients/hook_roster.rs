//! Keeps this host's part of the [roster](pickbox_types::hook_roster) up to date, and finds the hooks that the host
//! lacks.
//!
//! Hooks are defined in local files, which are lost with the host. The roster is the agreed list of their names, by
//! host name, from which a replacement learns what it lacks.
//!
//! Runners of hooks never wait for the log. The daemon compares their reports with the roster, and proposes the
//! difference when it can. So an upgrade, a new name and a lost entry need no steps of their own, and equal reports
//! cause no entries. A hook leaves the roster only by an explicit removal, since silence cannot be told from a lost
//! disk.

use std::collections::BTreeSet;

use crossbeam_channel::{Receiver, TryRecvError, bounded};
use pickbox_types::hook_roster::{HostHook, RosterChange};
use pickbox_types::hook_status::HookStatus;
use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Freshness, Query, Request};

use crate::engine::gates::Activity;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

/// The pause after a report that failed.
const AGAIN_MS: u64 = 1_000;

/// This node's next or present report to the log.
#[derive(Debug)]
pub(super) enum RosterReport {
    /// A report may be proposed from this time on.
    Allowed(u64),
    /// A report awaits its answer. Only its own removals may then be confirmed, not those that came later.
    Proposed { removed: BTreeSet<String>, answer: Receiver<Answer> },
}

impl Engine {
    /// The name under which the roster has this host: the one in the log's list of members. The daemon's own name only
    /// stands in while that list lacks this node.
    pub(super) fn listed_name(&self) -> &str {
        self.index.members().get(self.me).map_or(&self.name, |member| &member.name)
    }

    /// Proposes what the roster lacks of this host.
    pub(super) fn update_roster(&mut self) {
        self.take_roster_answer();
        // One report is out at a time, or each call would propose the same news again. `at_ms` keeps a refused one from
        // being repeated without a pause.
        if let RosterReport::Allowed(at_ms) = self.clients.roster_report
            && at_ms <= self.clock.now_ms
            && let Some(change) = self.roster_news()
        {
            // The report goes the way of a client's write, with the engine as its client. The query is only a
            // placeholder.
            let (sender, answer) = bounded(1);
            let reply = Box::new(move |answer| drop(sender.try_send(answer)));
            let request = Request { query: Query::Status, freshness: Freshness::Local, reply };
            self.take_write(ApiWrite::new(request, Op::Hooks(change)));
            let removed = self.clients.hooks.removed().clone();
            self.clients.roster_report = RosterReport::Proposed { removed, answer };
        }
    }

    /// When [`Self::update_roster`] has to be called.
    pub(super) fn roster_deadline(&self) -> Option<u64> {
        match self.clients.roster_report {
            RosterReport::Allowed(at_ms) => {
                self.roster_news().is_some().then_some(at_ms.max(self.clock.now_ms))
            }
            // The answer comes on a channel that does not wake the engine, so it is polled. `true` says that something
            // waits, and gives a deadline one tick from now.
            RosterReport::Proposed { .. } => self.next_tick(true),
        }
    }

    /// Takes the answer to the proposed report, if it has come. After a failure the removals stay, to be sent again.
    fn take_roster_answer(&mut self) {
        let RosterReport::Proposed { removed, answer } = &mut self.clients.roster_report else {
            return;
        };
        let pause_ms = match answer.try_recv() {
            Err(TryRecvError::Empty) => return,
            Ok(Answer::Committed(_)) => {
                let removed = std::mem::take(removed);
                self.confirm_removals(&removed);
                0
            }
            _ => AGAIN_MS,
        };
        self.clients.roster_report = RosterReport::Allowed(self.clock.now_ms + pause_ms);
    }

    fn confirm_removals(&mut self, names: &BTreeSet<String>) {
        if !names.is_empty() {
            self.clients.hooks.confirm_removals(names);
            self.save_hooks();
        }
    }

    /// The report that this node has to make, if it can make one now.
    fn roster_news(&self) -> Option<RosterChange> {
        let members = self.index.members();
        // The log ignores the reports of a node that is no member any more, so the node would repeat them without end.
        // An empty list says nothing: a founder runs before the log has named any member.
        let has_left = !members.members.is_empty() && members.get(self.me).is_none();
        if has_left {
            return None;
        }
        // While the log is replayed, the roster is out of date.
        if !self.is_live() {
            return None;
        }
        let removed = self.clients.hooks.removed().clone();
        let present =
            self.index.hook_roster().news(self.listed_name(), self.clients.hooks.reports());
        let has_news = !removed.is_empty() || !present.is_empty();
        // Without a leader or under a halt, the report would only be refused, and its retries would keep the engine
        // awake.
        (has_news && self.knows_leader() && self.may(Activity::Write))
            .then_some(RosterChange::Report { removed, present })
    }

    /// Proposes to take a hook of any host off the roster. This node has applied what the cluster had committed, so
    /// `NotFound` is not a stale answer.
    pub(super) fn forget_hook(&mut self, hook: HostHook, request: Request) {
        if self.index.hook_roster().has(&hook.node, &hook.name) {
            self.take_write(ApiWrite::new(request, Op::Hooks(RosterChange::Forget(hook))));
        } else {
            (request.reply)(Answer::NotFound);
        }
    }

    /// Adds the hooks that the roster lists and this host lacks to `shown`, which is sorted by name. They appear as
    /// stopped, which clients of all versions understand. Returns their names, and those of the hooks that are back on
    /// a replaced host but have not run yet, since their work is still undone there.
    pub(super) fn add_missing_hooks(&self, shown: &mut Vec<HookStatus>) -> Vec<String> {
        let roster = self.index.hook_roster();
        let node = self.listed_name();
        let mut missing = Vec::new();
        // `unreported` gives all listed hooks of the host, each as it is shown if nothing reports it.
        for listed in roster.unreported(node) {
            match shown.binary_search_by(|hook| hook.name.cmp(&listed.name)) {
                Ok(at) => {
                    // `awaits_run`: the roster has the hook from the host that this one replaces, and it has not run
                    // here yet. A hook that fails is left out, since its failure is reported and says more.
                    if shown
                        .get(at)
                        .is_some_and(|hook| roster.awaits_run(node, hook) && !hook.is_failing())
                    {
                        missing.push(listed.name);
                    }
                }
                // The hook was removed on purpose, and the roster has just not caught up.
                Err(_) if self.clients.hooks.removed().contains(&listed.name) => {}
                Err(at) => {
                    missing.push(listed.name.clone());
                    shown.insert(at, listed);
                }
            }
        }
        missing
    }

    /// Names a hook of this host for which the roster has no room.
    pub(super) fn roster_notice(&self) -> Option<String> {
        let roster = self.index.hook_roster();
        let node = self.listed_name();
        // A transient hook, such as that of a `pickbox run` in the foreground, never enters the roster. One that is
        // listed has its room already. And one that the roster `admits` only waits for the next report, so a notice
        // about it would be false.
        let mut unlisted = self
            .clients
            .hooks
            .reports()
            .filter(|hook| !hook.is_transient && !roster.has(node, &hook.name));
        let hook = unlisted.find(|hook| !roster.admits(node, &hook.name, hook.path.as_ref()))?;
        Some(format!(
            "the cluster has no room to remember the hook {}, so it would not be missed if this host were replaced: \
             remove other hooks",
            hook.name
        ))
    }
}
