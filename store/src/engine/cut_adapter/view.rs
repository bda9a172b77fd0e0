//! Answers what the state machine of cuts reads of the engine. That machine does not know the engine, so that it can be
//! tested alone.
//!
//! It is taken out of the engine while it reads, so nothing here may use `self.cuts`.

use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_fs::{Dir, Folder, Found};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::ignored::Ignored;
use pickbox_types::kept_cuts::GuardTerms;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;

use crate::contents::Quorum;
use crate::engine::cuts::{Condition, CutView};
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::rows::RowReader;
use crate::engine::sightings::attributes::AttributesUnknown;
use crate::engine::sightings::left_out::AllLeftOut;
use crate::engine::state::Engine;
use crate::index::IndexDb;
use crate::patches::PatchStore;
use crate::placed::{LocalId, Seen};
use crate::securing::Obstacle;

impl CutView for Engine {
    fn me(&self) -> NodeId {
        self.me
    }

    fn now_ms(&self) -> u64 {
        self.clock.now_ms
    }

    fn wall_ms(&self) -> u64 {
        self.wall_now_ms()
    }

    fn meets(&self, condition: Condition<'_>) -> bool {
        match condition {
            // During the replay, the turns in the log may be long over, so none is taken up.
            Condition::Live => self.is_live(),
            Condition::MaySend => {
                // Before the first scan, changes from the time without a daemon are unknown.
                //
                // A halt that stops flushes means that the folder or the agreed tree is the wrong one, or that no entry
                // is applied. A cut would be false or never land.
                //
                // While the text of an ignore file is missing, everything below it counts as ignored. A cut would lack
                // the changes there, and so could be a state that the service never had.
                self.has_scanned() && self.may(Activity::Flush) && !self.misses_rules()
            }
            // Cuts are not turned on meanwhile. The first would send the files that the folder had before it joined,
            // although they are not judged yet.
            Condition::Adopting => self.lifecycle.adoption.is_some(),
            // The outage may have damaged unsynced files, so the first cut asks the history to keep the one before it.
            Condition::AfterOutage => self.lifecycle.outage.is_some(),
            // Copies then go to memory and no patches are made, or a full writer could not send its last changes.
            Condition::ShortOfSpace => self.waits_for_space(),
            // Files can then be cloned instead of copied, which shortens the pause.
            Condition::HasReflinks => self.disk.history.has_reflinks(),
            // A single host makes no patches, since it has nobody to send them to.
            Condition::HasPeers => !self.peers().is_empty(),
            // The proposal may still complete a cut. If that were called failed now, the next attempt could start from
            // the wrong tree.
            Condition::Proposing => self.outbound.in_flight.is_some(),
            // The log refuses the cuts of any host but the writer.
            Condition::Writes(directory) => self.writers.is_own(directory),
            Condition::HasAllOf(directory) => {
                // A cut makes the log equal to the disk. So no file may be missing, or be suspected of damage by a
                // power outage: the first cut would spread that to all hosts. Before the first scan has ended, neither
                // is known.
                self.has_scanned()
                    && self.lifecycle.suspects.is_empty()
                    && self.lags.has_all_files_of(directory)
            }
            // A scrub takes the file for corrupt. Rereading it would send the corruption to all hosts as an edit.
            Condition::Distrusts(id) => self.scrubs.distrusts(id),
            // If the offer stalls while a peer has no room for the file, the cut hangs, and the status has to name that
            // lack of room.
            Condition::OfferStalls(ticket) => self.contents.transfers.is_offer_stalled(ticket),
        }
    }

    fn checkpoints(&self) -> u64 {
        self.lifecycle.checkpoint.count
    }

    fn quorum(&self) -> Quorum {
        Self::quorum(self)
    }

    fn guard_terms(&self) -> GuardTerms {
        Self::guard_terms(self)
    }

    fn index(&self) -> &IndexDb {
        &self.index
    }

    fn rows(&self) -> RowReader<'_> {
        Self::rows(self)
    }

    fn unsent_rows(&self) -> Vec<LocalId> {
        // A row whose snapshot (a copy of a busy file) is no longer on offer may have no pending work, and yet be
        // unsent. Without it, the first cut could miss that change, and a fallback to single files could overlook an
        // overwrite.
        self.pending.ids().chain(self.contents.snapshots.ended()).collect()
    }

    fn left_out(&self) -> &AllLeftOut {
        &self.sightings.left_out
    }

    fn open_for_writing(&self) -> &BTreeSet<RelPath> {
        &self.sightings.open_for_writing
    }

    fn folder(&self) -> &Folder {
        &self.disk.folder
    }

    fn staging(&self) -> &Dir {
        &self.disk.staging
    }

    fn patches(&self) -> &Arc<PatchStore> {
        self.disk.history.patches()
    }

    fn look(&mut self, parent: LocalId, name: &Name) -> Found {
        Self::look(self, parent, name)
    }

    fn may_be_database(&mut self, id: LocalId) -> Result<bool, Fatal> {
        self.is_database(Some(id))
    }

    fn read_entry(
        &mut self,
        dir: &Dir,
        name: &Name,
        stat: &Stat,
        body: Option<Body>,
        known: Option<&Seen>,
    ) -> Result<Result<Seen, Obstacle>, Fatal> {
        let read = match self.read_attributes_in(dir, name, stat, known) {
            Ok(read) => read,
            Err(AttributesUnknown::Changed) => return Ok(Err(Obstacle::Changed)),
            Err(AttributesUnknown::Failed(_)) => return Ok(Err(Obstacle::Unreadable)),
        };
        let mut seen = self.seen(*stat, body, known).with(Some(read.attached));
        // Where this host lacks an account, a number stands in for its name. A new entry takes that meaning over from
        // its directory. Otherwise it would be sent with the bare number, and not as a file of that account.
        if known.is_none() {
            self.inherit_at(dir.path(), &mut seen)?;
        }
        // A cut cannot leave an entry for later. Rather than send it with an account whose name is not known yet
        // (`lacks_names`), or with outdated attributes because the daemon may not read them (`is_denied`), the attempt
        // fails.
        Ok(if seen.lacks_names() || read.is_denied { Err(Obstacle::Unreadable) } else { Ok(seen) })
    }

    fn is_ignored(&mut self, path: &RelPath, is_dir: bool) -> Result<bool, Fatal> {
        Ok(self.ignored_here(path, is_dir)?.is_some())
    }

    fn rules_to_come(&self) -> Result<Ignored, Fatal> {
        // These are the ignore rules that were edited here and are not in the log yet. A cut obeys them already, or it
        // would publish what a user has just excluded.
        Self::rules_to_come(self)
    }

    fn has_undecodable_rules(&mut self, path: &RelPath, further: &Ignored) -> Result<bool, Fatal> {
        // `further` has the rules of the cut's new directories, which are not in force yet.
        Self::has_undecodable_rules(self, path, further)
    }
}
