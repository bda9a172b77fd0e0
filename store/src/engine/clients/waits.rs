//! A wait: everything up to an entry stands in the folder, here or on all members (trap T28).
//!
//! This node knows its own folder ([`super::shown`]) and asks the others ([`crate::engine::cluster::peer_requests`]). A node
//! that cannot confirm yet remembers the question and answers once more when it can, so no node polls in a
//! loop. The question is repeated now and then to learn whether the node still lives. A wait that cannot
//! succeed by itself is answered at once: when a person has to help, or a node cannot be reached.
//!
//! A wait for one path asks the same of fewer files ([`super::awaited_files`]).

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
        if self.clients.barriers.waits.of_clients.len() >= WAITS_MAX {
            (request.reply)(Answer::Busy);
            return Ok(());
        }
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

    /// Whether a client or another node waits for entries to stand in this folder.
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
            let state = if wait.here { Shown::Yes } else { self.shows(&mut wait.goal, progress)? };
            wait.here = matches!(state, Shown::Yes);
            match state {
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

    /// Another node asks whether everything up to `index` that concerns a path stands in this folder.
    pub(in crate::engine) fn placed_for(
        &mut self,
        from: NodeId,
        number: u64,
        index: Index,
        below: &RelPath,
    ) -> Result<PeerResponse, Fatal> {
        self.refresh_accounts();
        self.hurry_directory_times()?;
        let asked = WaitGoal::new(index, below.clone());
        let mut goal =
            self.clients.barriers.waits.take_repeated(from, number, &asked).unwrap_or(asked);
        let progress = self.folder_progress()?;
        let state = self.shows(&mut goal, progress)?;
        let response = self.placed_response(&state, &goal)?;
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

    /// Messages cannot be sent to a node.
    pub fn peer_unreachable(&mut self, peer: NodeId) {
        let name = self.member_name(peer);
        for number in self.clients.barriers.waits.numbers_for(peer) {
            self.clients.barriers.waits.end(number, Answer::Unreachable(name.clone()));
        }
        self.outbound.pace.heard(peer, None);
        self.clients.barriers.path_reports.skip_peer(peer);
        self.path_reports_pass();
        self.clients.barriers.decisions.give_up(|sent| sent.holder == peer);
        self.cluster.peer_statuses.skip_peer(peer);
        self.follow_until(Some(peer));
    }

    /// Repeats questions to other nodes, and ends waits whose time is over.
    pub(in crate::engine) fn waits_tick(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        self.clients.barriers.waits.forget_owed(now_ms);
        let members = self.peers();
        for number in self.clients.barriers.waits.numbers() {
            let Some(wait) = self.clients.barriers.waits.of_clients.get_mut(&number) else {
                continue;
            };
            wait.keep_members(&members);
            let question = wait.goal.question();
            let is_late = wait.is_late(now_ms);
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
