//! Receives the *state*, the whole agreed tree, from another node and installs it. A node needs that when the others
//! have dropped log entries that it lacks.
//!
//! The state comes a page at a time, and replaces the index's own only when it is complete. It is of use only if it
//! *connects* to the leader's log: the leader must still have the entries after its position.

use pickbox_raft::api::Command;
use pickbox_raft_core::ids::{Index, LogPosition, NodeId};

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::catchup::receiver::StateReceiver;
use crate::engine::lifecycle::open_index::note_installed;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::index::{Cursor, ImportError, Received};
use crate::placed::LocalId;

impl Engine {
    /// The log cannot bring this node up to date: `from` leads, and its log begins behind `at_least`.
    pub(in crate::engine) fn need_state(
        &mut self,
        from: NodeId,
        at_least: LogPosition,
    ) -> Result<(), Fatal> {
        if at_least.index <= self.index.position().index {
            // The log said so before it knew of the state that is installed now.
            log::debug!("event=state_not_needed at_least={}", at_least.index);
            return Ok(());
        }
        if let Some(receiver) = &mut self.lifecycle.catchup.receiver {
            receiver.update_leader(from, at_least);
            if receiver.is_useful() {
                // The state that is coming still connects to the leader's log, so the transfer continues with its
                // sender. If that falls silent, the receiver turns to the leader.
                return Ok(());
            }
        }
        log::info!("event=state_transfer from={from} at_least={}", at_least.index);
        let importer = self.index.import_start()?;
        let receiver = StateReceiver::new(from, at_least, importer, self.clock.now_ms);
        self.lifecycle.catchup.receiver = Some(receiver);
        self.request_page()
    }

    /// Drops the received pages and begins again; `reason` says why the state was refused, if it was. The next request
    /// goes out with a later tick.
    fn restart_transfer(&mut self, reason: Option<String>) -> Result<(), Fatal> {
        let importer = self.index.import_start()?;
        if let Some(receiver) = &mut self.lifecycle.catchup.receiver {
            receiver.restart(importer, reason, self.clock.now_ms);
        }
        Ok(())
    }

    fn request_page(&mut self) -> Result<(), Fatal> {
        let Some(receiver) = &mut self.lifecycle.catchup.receiver else { return Ok(()) };
        let (to, request) = receiver.next_request(self.clock.now_ms);
        self.send_to_peer(to, &request)
    }

    pub(in crate::engine) fn receiver_tick(&mut self) -> Result<(), Fatal> {
        let Some(receiver) = &mut self.lifecycle.catchup.receiver else { return Ok(()) };
        if receiver.is_due(self.clock.now_ms) { self.request_page() } else { Ok(()) }
    }

    /// The sender no longer has the state that was partly received.
    pub(in crate::engine) fn state_gone(
        &mut self,
        from: NodeId,
        position: LogPosition,
    ) -> Result<(), Fatal> {
        let Some(receiver) = &self.lifecycle.catchup.receiver else { return Ok(()) };
        // A message from a node that is no longer asked, or about another position, is a late one about an earlier
        // transfer. A restart would drop good pages.
        if receiver.from != from || receiver.importer.position() != Some(position) {
            return Ok(());
        }
        log::info!("event=state_gone from={from} index={}", position.index);
        self.restart_transfer(None)?;
        self.request_page()
    }

    pub(in crate::engine) fn receive_page(
        &mut self,
        from: NodeId,
        next: Option<Cursor>,
        bytes: &[u8],
    ) -> Result<(), Fatal> {
        let receiver = self.lifecycle.catchup.receiver.as_mut();
        // A page from another node is a late one of an earlier transfer. As the first page after a restart, it would
        // tie the import to a state that the present sender may not have.
        let Some(receiver) = receiver.filter(|receiver| receiver.from == from) else {
            return Ok(());
        };
        match self.index.import_page(&mut receiver.importer, bytes) {
            Ok(Received::More) => {
                receiver.page_received(next);
                // The leader may have dropped more of its log meanwhile.
                if receiver.is_useful() { self.request_page() } else { self.restart_transfer(None) }
            }
            Ok(Received::All) => self.install_state(),
            // The page is late, repeated, of another state, or damaged, and was ignored. The missing page is requested
            // again after a while.
            Err(ImportError::OutOfOrder | ImportError::Garbled(_)) => {
                log::debug!("event=state_page_dropped from={from}");
                Ok(())
            }
            Err(ImportError::Index(error)) => Err(error.into()),
            // The state is invalid, does not fit this node's, or has a format or level that this program does not know.
            // The transfer begins again with the leader, which may send another one. The status shows why.
            Err(error) => self.refuse_state(&error),
        }
    }

    fn refuse_state(&mut self, error: &ImportError) -> Result<(), Fatal> {
        let receiver = self.lifecycle.catchup.receiver.as_ref();
        let from = receiver.map_or_default(|receiver| receiver.from);
        log::error!("event=state_refused from={from} error=\"{error}\"");
        self.restart_transfer(Some(format!("the state sent by host {from} was rejected: {error}")))
    }

    fn install_state(&mut self) -> Result<(), Fatal> {
        let Some(receiver) = &mut self.lifecycle.catchup.receiver else { return Ok(()) };
        let importer = std::mem::take(&mut receiver.importer);
        let position = importer.position();
        // The leader has dropped the entries after this state meanwhile, so the node could not go on from it.
        if !receiver.is_enough(position) {
            return self.restart_transfer(None);
        }
        // The next start has to know why this node's log ends before its index. The note is committed with the state.
        // If the state is refused, the note does no harm: it counts only while the index is at exactly that position.
        if let Some(position) = position {
            note_installed(&self.index, position)?;
        }
        // The state is durable as soon as it is installed. After a kill, the stored ignore rules of the former one must
        // not be used with it. After a refusal, this only makes the next start search for the rules.
        self.drop_stored_rules()?;
        let before = self.index.position().index;
        match self.index.import_install(importer) {
            Ok(()) => {}
            Err(ImportError::Index(error)) => return Err(error.into()),
            Err(error) => return self.refuse_state(&error),
        }
        self.lifecycle.catchup.receiver = None;
        self.installed(before)
    }

    /// Takes up a state that has replaced the one of entry `before`. The entries between were never applied here, so
    /// each part that follows entries has to catch up.
    fn installed(&mut self, before: Index) -> Result<(), Fatal> {
        let had_rules = !self.sightings.ignoring.is_empty();
        self.find_rules()?;
        self.rules_changed()?;
        // This needs the writers that the new rules name.
        self.follow_sent_mark_in_state(before)?;
        // The new state may have other snapshots, whose contents this node would otherwise not look for.
        self.keeping.start_over();
        // Any count above zero asks for a checkpoint. If no entry follows, nothing else might, and the files that are
        // placed for this state would stay unsynced.
        self.lifecycle.bytes_since_checkpoint += 1;
        // The old versions of the skipped entries have to be fetched.
        self.begin_backfill(before)?;
        self.snapshots_changed();
        self.mirrors_changed();
        let at = self.index.position();
        let members = self.index.members().clone();
        // Files of the new state may be of any entry, so no wait for an entry ends before they are placed.
        self.inbound.unplaced.begin(Index::ZERO);
        self.lifecycle.second_copy.lacks_through(at.index);
        // Files that wait for something may not need it any more.
        let stuck: Vec<_> = self.inbound.stuck.iter().map(|(id, _)| id).collect();
        for id in stuck {
            self.inbound.unplaced.insert(id);
        }
        log::info!("event=state_installed index={}", at.index);
        // By the newest run of each member, the connections tell it from a clone of its host. The log has missed the
        // entries that name those runs.
        let runs = self.index.sessions().runs().collect();
        // The digests, and a verdict that this node differs from the majority, are about the former state.
        self.forget_digests()?;
        self.out.push_back(Outgoing::Log(Command::StateInstalled { at, members, runs }));
        // A client that follows the list of changes must be told of the gap, or it would miss the skipped ones.
        self.forget_changes()?;
        // After a power outage, the rows may not know versions that this node has sent. A later edit of such a file
        // would conflict with the node's own version.
        self.note_own_writes_of_state(before)?;
        // `is_live`: the start is past the entry that opens this run, so disk and log are being compared. Otherwise
        // that entry, or `open_run` below, begins the comparison.
        if self.is_live() {
            // The state may include this node's proposal in flight. Its entry is never applied here, so the flight
            // would not end, and no further change would be sent.
            self.land_in_state()?;
            // The state may have other members. Offers would otherwise wait for a majority of the former ones.
            self.regroup_offers();
            // The watcher reported no changes where an ignore rule applied, and the new state may lack that rule.
            if had_rules {
                // Only a walk finds those files.
                self.ask_rescan(LocalId::ROOT)?;
            }
            return self.compare_all();
        }
        // The state may include the raise that this node has proposed.
        if self.has_opened() {
            self.land_in_state()?;
            return self.go_live_if_allowed();
        }
        // The state may contain the entry that opens this run: then no other one follows.
        let open = self.index.sessions().get(self.me).map(|session| session.incarnation);
        // If it does not, the node goes on replaying: a proposal of the former run may still be committed.
        if open != Some(self.incarnation) {
            return Ok(());
        }
        // That entry would also have marked the end of a power outage in the log. Without an end, files that later
        // entries change would count as possibly damaged, and a user's change of them could be undone.
        if self.lifecycle.outage.is_some() {
            self.end_outage_here()?;
            // After a kill, no entry would tell it again.
            self.index.checkpoint()?;
        }
        self.open_run();
        self.go_live_if_allowed()
    }

    /// The line of STATUS when the state of another node is refused.
    pub(in crate::engine) fn state_trouble(&self) -> Option<String> {
        self.lifecycle.catchup.receiver.as_ref()?.refused_reason.clone()
    }
}
