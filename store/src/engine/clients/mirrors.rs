//! Requests about the agreed list of mirrors, and the reports of the mirrors that this node serves.
//!
//! The time since which each mirror is away is stored, so that a restart does not hide a dead one. A mirror that runs
//! only now and then *signs off*, so that its absence raises no alarm.

use std::sync::Arc;

use pickbox_types::mirror_status::MirrorStatus;
use pickbox_types::mirrors::{MirrorChange, MirrorQuery, MirrorRefusal};
use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Query, Request};

use crate::engine::clients::mirror_board::MirrorBoard;
use crate::engine::cluster::peer_requests::PeerRequest;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;
use crate::state_file::{self, Survives};

/// The file of the state directory that says since when each mirror is away. Without it, each absence counts from this
/// daemon's start.
const CONTACTS_FILE: &str = "mirror-contacts";
/// The file with the mirrors that have signed off. It is separate, because version 0.4.0 reads the contacts without
/// them.
const SIGN_OFFS_FILE: &str = "mirror-sign-offs";

impl Engine {
    /// Reads the contacts of the former run.
    pub(in crate::engine) fn load_mirror_contacts(&mut self) -> Result<(), Fatal> {
        let stored = state_file::load(&self.disk.state.dir()?, CONTACTS_FILE)?;
        let sign_offs =
            state_file::load(&self.disk.state.dir()?, SIGN_OFFS_FILE)?.unwrap_or_default();
        self.clients.mirrors =
            MirrorBoard::of(stored.unwrap_or_default(), sign_offs, self.wall_now_ms());
        self.mirrors_changed();
        Ok(())
    }

    /// Stores the contacts if that is due.
    pub(super) fn mirrors_tick(&mut self) {
        if self.clients.mirrors.due_ms().is_none_or(|due_ms| self.clock.now_ms < due_ms) {
            return;
        }
        let wall_ms = self.wall_now_ms();
        let contacts = self.clients.mirrors.take_unsaved(self.clock.now_ms, wall_ms);
        let save = |dir| {
            state_file::save(&dir, CONTACTS_FILE, &contacts, Survives::Kill)?;
            state_file::save(&dir, SIGN_OFFS_FILE, self.clients.mirrors.sign_offs(), Survives::Kill)
        };
        if let Err(error) = self.disk.state.dir().map_err(Into::into).and_then(save)
            && self.may_log()
        {
            log::warn!("event=mirror_contacts_not_saved error=\"{error}\"");
        }
    }

    /// Accepts a request about mirrors.
    pub(super) fn mirror_request(
        &mut self,
        request: Request,
        query: MirrorQuery,
    ) -> Result<(), Fatal> {
        match query {
            // Both need the latest list, which another node may just have changed.
            MirrorQuery::List | MirrorQuery::Change(_) => return self.read(request),
            // The caller has the current list, so its answer waits for the next change; an answer at once would make it
            // ask in a loop. Only the newest such request is kept, since the one caller is this daemon's server for
            // mirrors.
            MirrorQuery::Follow(known) if known == *self.index.mirrors() => {
                self.clients.mirror_follower = Some(request);
            }
            MirrorQuery::Follow(_) => (request.reply)(self.mirror_list()),
            MirrorQuery::SignOff(name) => {
                self.mirror_signs_off(&name);
                // The other nodes are told too, so that the absence stays excused if this node goes down. No response
                // comes, so the request needs no number (0). It is not repeated: a node that is down misses it.
                for peer in self.peers() {
                    self.ask_peer(peer, 0, PeerRequest::MirrorSignsOff { name: name.clone() })?;
                }
                (request.reply)(self.mirror_list());
            }
            MirrorQuery::Report(key, report, run) => {
                // The report of a mirror that was removed is dropped. The list in the answer shows the removal.
                if let Some(mirror) = self.index.mirrors().with_key(key) {
                    // The report comes from another host, so its size is limited before it is kept. `None` says that
                    // the connection has ended.
                    let report = report.map(|report| report.bounded());
                    // Each process of a mirror draws such a number. Two that report side by side reveal two hosts with
                    // one key.
                    if let Some(run) = run {
                        self.clients.mirrors.note_run(mirror, run, self.clock.now_ms);
                    }
                    self.clients.mirrors.note(mirror, report, self.clock.now_ms);
                    self.mirrors_tick();
                }
                (request.reply)(self.mirror_list());
            }
        }
        Ok(())
    }

    /// Notes that a mirror has ended a run with `--once`, so its absence is intended.
    pub(in crate::engine) fn mirror_signs_off(&mut self, name: &str) {
        if let Some(mirror) = self.index.mirrors().named(name) {
            self.clients.mirrors.sign_off(mirror, self.clock.now_ms);
            self.mirrors_tick();
        }
    }

    /// Lists the mirrors or proposes a change, once this node has applied what the cluster had committed.
    pub(super) fn answer_mirror_read(&mut self, request: Request) {
        let Query::Mirrors(MirrorQuery::Change(change)) = request.query.clone() else {
            return (request.reply)(self.mirror_list());
        };
        match self.check_mirror_change(&change) {
            Ok(()) => self.take_write(ApiWrite::new(request, Op::Mirror(change))),
            Err(refusal) => (request.reply)(Answer::MirrorRefused(refusal)),
        }
    }

    /// Keeps hopeless changes out of the log: a host with a token could repeat them at will.
    fn check_mirror_change(&self, change: &MirrorChange) -> Result<(), MirrorRefusal> {
        let now = (self.index.position().index.next(), self.wall_now_ms());
        self.index.mirrors().changed(change, now).map(drop)
    }

    fn mirror_list(&self) -> Answer {
        Answer::Mirrors(self.index.position().index, Arc::clone(self.index.mirrors()))
    }

    /// Follows a change of the list, by an entry or by a state from another node, and answers the request that waits
    /// for one.
    pub(in crate::engine) fn mirrors_changed(&mut self) {
        let applied = self.index.position().index;
        self.clients.mirrors.keep(self.index.mirrors(), applied, self.clock.now_ms);
        if let Some(follower) = self.clients.mirror_follower.take() {
            (follower.reply)(self.mirror_list());
        }
    }

    pub(super) fn mirror_statuses(&self) -> Vec<MirrorStatus> {
        let applied = self.index.position().index;
        let changes = &self.clients.changes;
        self.clients.mirrors.statuses(
            self.index.mirrors(),
            changes,
            applied,
            &self.name,
            self.clock.now_ms,
        )
    }
}
