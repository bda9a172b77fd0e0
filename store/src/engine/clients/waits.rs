//! Answers `wait`, which promises that the folder shows all entries up to an index, here or on all members.
//!
//! This node knows its own folder ([`super::shown`]) and asks the others. A node that cannot confirm yet remembers the
//! question, *owes* its answer, and sends it as soon as it can, so no node polls in a loop. The question is repeated
//! now and then to learn whether the node still lives. A wait that cannot succeed by itself fails at once: when a
//! person has to help, or a node cannot be reached.
//!
//! A wait for one path counts only the files that concern that path.

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Query, Request, Scope};

use crate::engine::clients::placement_waits::{PlacementWait, WAITS_MAX};
use crate::engine::clients::shown::{FolderProgress, Shown, WaitGoal};
use crate::engine::cluster::peer_requests::PeerResponse;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Accepts a wait for a known entry.
    pub(in crate::engine) fn wait_for(
        &mut self,
        request: Request,
        index: Index,
    ) -> Result<(), Fatal> {
        let Query::Wait { scope, below, timeout_ms, .. } = request.query.clone() else {
            return Ok(());
        };
        // Each pass checks every wait, so without a limit clients could slow the engine down.
        if self.clients.barriers.waits.of_clients.len() >= WAITS_MAX {
            (request.reply)(Answer::Busy);
            return Ok(());
        }
        // The client is about to use the files, so their owners must fit the host's accounts as they are now. The times
        // of directories are set by `directory_times_pass`, which runs before any wait is answered.
        self.refresh_accounts();
        let number = self.clients.barriers.waits.next_number();
        let until_ms = self.clock.now_ms.saturating_add(timeout_ms);
        let mut wait = PlacementWait::new(request, WaitGoal::new(index, below), until_ms);
        if scope == Scope::All {
            for id in self.peers() {
                wait.await_peer(id, self.clock.now_ms);
                self.ask_peer(id, number, wait.goal.question())?;
            }
        }
        self.clients.barriers.waits.of_clients.insert(number, wait);
        Ok(())
    }

    /// Whether a client or another node waits for this folder to show an entry.
    pub(in crate::engine) fn is_folder_awaited(&self) -> bool {
        self.clients.barriers.waits.len() > 0
    }

    /// Answers the waits that are over.
    pub(in crate::engine) fn waits_pass(&mut self) -> Result<(), Fatal> {
        if !self.is_folder_awaited() {
            return Ok(());
        }
        let progress = self.folder_progress()?;
        self.answer_owed(progress)?;
        for number in self.clients.barriers.waits.numbers() {
            let Some(mut wait) = self.clients.barriers.waits.of_clients.remove(&number) else {
                continue;
            };
            // Once this folder has shown the entry, its part is done, and only the other nodes are waited for. A second
            // look could say no again, as after a rejected deletion, whose files have to be placed again, and undo what
            // was already achieved.
            let state = if wait.here { Shown::Yes } else { self.shows(&mut wait.goal, progress)? };
            wait.here = matches!(state, Shown::Yes);
            match state {
                // `is_elsewhere`: every other node that was asked has confirmed. Otherwise a client that waits for all
                // hosts would go on while one of them has stale files.
                Shown::Yes if wait.is_elsewhere() => {
                    let index = wait.goal.index;
                    wait.answer(Answer::Placed(index));
                }
                Shown::Blocked(impediment) => {
                    wait.answer(Answer::Blocked(self.blocked_words(&impediment)?));
                }
                Shown::Yes | Shown::NotYet => {
                    self.clients.barriers.waits.of_clients.insert(number, wait);
                }
            }
        }
        Ok(())
    }

    /// Answers another node that asks whether this folder shows all entries up to `index` below a path.
    pub(in crate::engine) fn placed_for(
        &mut self,
        from: NodeId,
        number: u64,
        index: Index,
        below: &RelPath,
    ) -> Result<PeerResponse, Fatal> {
        // A client is about to use the files, so their owners and the times of their directories must be right. This
        // answer is given at once, so it cannot leave the times to the pass.
        self.refresh_accounts();
        self.hurry_directory_times()?;
        let asked = WaitGoal::new(index, below.clone());
        // A repeated question keeps the files that were found for it, which saves the search.
        let mut goal =
            self.clients.barriers.waits.take_repeated(from, number, &asked).unwrap_or(asked);
        let progress = self.folder_progress()?;
        let state = self.shows(&mut goal, progress)?;
        let response = self.placed_response(&state, &goal)?;
        // After `NotYet`, the asker gets a second answer as soon as there is one, instead of at its next repetition.
        // The other two answers are final.
        if matches!(state, Shown::NotYet) {
            self.clients.barriers.waits.owe(from, number, goal, self.clock.now_ms);
        }
        Ok(response)
    }

    fn placed_response(&self, state: &Shown, goal: &WaitGoal) -> Result<PeerResponse, Fatal> {
        Ok(match state {
            Shown::Yes => PeerResponse::Placed { index: goal.index },
            Shown::NotYet => PeerResponse::Waits { why: self.not_yet_words(goal)? },
            Shown::Blocked(impediment) => {
                PeerResponse::Blocked { why: self.blocked_words(impediment)? }
            }
        })
    }

    /// Answers the remembered questions of other nodes whose answers have changed.
    fn answer_owed(&mut self, progress: FolderProgress) -> Result<(), Fatal> {
        for ((to, number), mut owed) in std::mem::take(&mut self.clients.barriers.waits.owed) {
            let state = self.shows(&mut owed.goal, progress)?;
            if matches!(state, Shown::NotYet) {
                self.clients.barriers.waits.owed.insert((to, number), owed);
            } else {
                let response = self.placed_response(&state, &owed.goal)?;
                self.respond_to_peer(to, number, response)?;
            }
        }
        Ok(())
    }

    /// Ends all waiting for a node to which messages cannot be sent, so that no client runs into its timeout.
    pub fn peer_unreachable(&mut self, peer: NodeId) {
        let name = self.member_name(peer);
        for number in self.clients.barriers.waits.numbers_for(peer) {
            self.clients.barriers.waits.end(number, Answer::Unreachable(name.clone()));
        }
        // The pace of proposals does not wait for that node either.
        self.outbound.pace.heard(peer, None);
        self.clients.barriers.path_reports.skip_peer(peer);
        self.path_reports_pass();
        // Requests about that node's holds end too. The client of a decision is told that it may or may not have taken
        // effect.
        self.clients.barriers.decisions.give_up(|sent| sent.holder == peer);
        self.cluster.peer_statuses.skip_peer(peer);
        // Ends the node's part in measuring how long an edit takes to spread.
        self.follow_until(Some(peer));
    }

    /// Repeats questions to other nodes, and ends waits whose time is over.
    pub(in crate::engine) fn waits_tick(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        // No message says that the wait on another node has ended. Its question just stops being repeated.
        self.clients.barriers.waits.forget_owed(now_ms);
        let members = self.peers();
        for number in self.clients.barriers.waits.numbers() {
            let Some(wait) = self.clients.barriers.waits.of_clients.get_mut(&number) else {
                continue;
            };
            // A node that was removed from the cluster would never answer.
            wait.keep_members(&members);
            let question = wait.goal.question();
            let is_late = wait.is_late(now_ms);
            // A living node answers each repetition, even if only with its reason to wait. This is tested before the
            // timeout, because it says more.
            if let Some(id) = wait.silent_peer(now_ms) {
                let why = format!("{} does not answer", self.member_name(id));
                self.clients.barriers.waits.end(number, Answer::Unreachable(why));
            } else if is_late {
                let why = self.missing_words(number)?;
                self.clients.barriers.waits.end(number, Answer::TimedOut(why));
            } else {
                for id in wait.ask_again(now_ms) {
                    self.ask_peer(id, number, question.clone())?;
                }
            }
        }
        Ok(())
    }

    /// The folders that lack the entry of a wait, with the reasons.
    fn missing_words(&self, number: u64) -> Result<String, Fatal> {
        let Some(wait) = self.clients.barriers.waits.of_clients.get(&number) else {
            return Ok(String::new());
        };
        let index = wait.goal.index;
        let here = wait.here;
        let mut parts: Vec<String> = Vec::new();
        for (id, why) in wait.missing() {
            let name = self.member_name(id);
            parts.push(why.map_or_else(|| format!("{name} has not caught up yet"), str::to_owned));
        }
        if !here {
            parts.insert(0, self.not_yet_words(&wait.goal)?);
        }
        Ok(format!(
            "the changes up to index {index} are not in every folder yet: {}",
            parts.join("; ")
        ))
    }
}
