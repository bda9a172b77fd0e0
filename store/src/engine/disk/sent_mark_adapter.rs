//! Keeps the [sent mark](super::sent_mark) up to date, and compares this node's entries with it.
//!
//! A cut that the mark does not cover shows that the disk went back. The run ends, and the next one adopts the folder,
//! so that the cluster's state wins. For any other entry it only shows that the disk may lack its files, which
//! `lifecycle/own_writes.rs` then judges one by one.

use pickbox_raft_core::ids::Index;
use pickbox_raft_core::log::{Content, Entry};
use pickbox_types::cuts::CutMode;
use pickbox_types::op::{Change, Op};
use pickbox_types::record::FileId;
use pickbox_types::services::{ServiceAction, TurnReport};
use pickbox_types::sqlite::DatabaseHeader;

use super::sent_mark::{ProposalId, SentMark};
use super::stamp;
use crate::engine::disk::folder_identity::Standing;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::in_flight::{Flight, InFlight};
use crate::engine::state::Engine;
use crate::placed::journal::OperationKind;
use crate::state_file::Survives;

/// Whether a change says that the log's directory of a service equals this disk's: by the last part of a cut, or by
/// turning cuts on. The next cut would take back all that the disk lacks of it.
fn relies_on_whole_disk(change: &Change) -> bool {
    change.ops.iter().any(|op| match op {
        Op::Cut(part) => part.is_last,
        Op::Service(service) => {
            matches!(service.action, ServiceAction::Report(_, TurnReport::Cuts(CutMode::On)))
        }
        _ => false,
    })
}

impl Engine {
    /// Takes up the mark of the last run, before this start advances the stamp.
    pub(in crate::engine) fn load_sent_mark(&mut self, standing: Standing) -> Result<(), Fatal> {
        let dir = self.disk.state.work_dir()?;
        // An adopted folder is compared with the log file by file. And a release that keeps no mark has left an old one
        // behind, by which its last cuts would seem to be lost.
        if standing == Standing::Known && stamp::is_with_sent_mark(&self.index)? {
            self.disk.sent = SentMark::load(&dir)?;
            return Ok(());
        }
        Ok(SentMark::remove(&dir)?)
    }

    /// The log is replayed, and had no cut that the disk lacks. The first mark is written now, so that an image from
    /// before the first cut has one.
    pub(in crate::engine) fn begin_sent_mark(&mut self) {
        if self.disk.sent.is_none() {
            self.disk.sent = Some(SentMark::at(self.index.position().index));
            self.store_sent_mark(Survives::Outage);
        }
    }

    /// Marks a proposal that is about to leave, if the disk will be relied on for what it sends.
    pub(in crate::engine) fn mark_as_sent(
        &mut self,
        change: &Change,
        in_flight: &InFlight,
    ) -> Result<(), Fatal> {
        if !relies_on_whole_disk(change)
            && !self.sends_file_of_writer(change, &in_flight.flights)?
        {
            return Ok(());
        }
        let proposal = &in_flight.proposal;
        let id = ProposalId { run: proposal.incarnation, serial: proposal.serial };
        let mark = self.disk.sent.get_or_insert_with(|| SentMark::at(in_flight.after));
        mark.send(id, in_flight.after);
        if self.lifecycle.outage.is_none() {
            mark.forget_unknown();
        }
        self.store_sent_mark(Survives::Outage);
        Ok(())
    }

    /// Whether a proposal has new bytes of a database, or of a file in a directory that only this node writes.
    fn sends_file_of_writer(&mut self, change: &Change, flights: &[Flight]) -> Result<bool, Fatal> {
        for (op, flight) in change.ops.iter().zip(flights) {
            let Some(row) = flight.row().filter(|row| row.what == OperationKind::Content) else {
                continue;
            };
            // The bytes of a small file are at hand, which saves a read of each file in a burst.
            let is_database = match op.brings().find_map(|(_, new)| new.inline.as_deref()) {
                Some(bytes) => DatabaseHeader::parse(bytes).is_some(),
                None => self.is_database(Some(row.id))?,
            };
            if is_database || self.own_directory(row.id)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A failure must not hold up a service's last changes. But with an old mark, the next start would take their cut
    /// for a lost one, and set the newer writes aside. So the mark goes, until the next one can be written.
    fn store_sent_mark(&mut self, survives: Survives) {
        let Some(mark) = &self.disk.sent else { return };
        let dir = self.disk.state.work_dir();
        let stored = match &dir {
            Ok(dir) => mark.store(dir, survives).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(error) = stored {
            let is_removed =
                self.disk.state.work_dir().and_then(|dir| SentMark::remove(&dir)).is_ok();
            if self.may_log() {
                log::warn!("event=sent_mark_failed error=\"{error}\" removed={is_removed}");
            }
        }
    }

    /// Compares an entry of this node with the mark.
    pub(in crate::engine) fn follow_sent_mark(
        &mut self,
        entry: &Entry,
        change: &Change,
    ) -> Result<(), Fatal> {
        let is_live = self.is_live();
        let (Content::Proposal(proposal), Some(mark)) = (&entry.content, &mut self.disk.sent)
        else {
            return Ok(());
        };
        let before = mark.clone();
        let id = ProposalId { run: proposal.incarnation, serial: proposal.serial };
        if mark.follow(entry.index, id) {
            // The entry is stored in place of the proposal, since a whole state can be compared only with an entry.
            if is_live && *mark != before {
                self.store_sent_mark(Survives::Kill);
            }
        } else if relies_on_whole_disk(change) {
            return self.end_on_old_disk();
        } else if !is_live {
            mark.note_unknown(entry.index);
        }
        Ok(())
    }

    /// Does the same for the entries after `before`, which came as a whole state.
    pub(in crate::engine) fn follow_sent_mark_in_state(
        &mut self,
        before: Index,
    ) -> Result<(), Fatal> {
        // A run that is live has made all its proposals on the disk that it still has.
        if self.is_live() || self.disk.sent.is_none() {
            return Ok(());
        }
        let own = self.own_versions_after(before)?;
        let Some(mark) = &mut self.disk.sent else { return Ok(()) };
        let covered = mark.covered_among(own.iter().map(|(_, made)| *made));
        let mut lacks_cut = false;
        for (file, made) in own.into_iter().filter(|(_, made)| *made > covered) {
            mark.note_unknown(made);
            // Where another host has taken over, this disk decides nothing any more.
            lacks_cut |= self.index.path_of(file)?.is_some_and(|path| {
                self.index.services().has_cuts_above(&path) && self.writers.is_in_own(&path)
            });
        }
        if lacks_cut {
            return self.end_on_old_disk();
        }
        // No replay would tell a later run of these entries.
        self.store_sent_mark(Survives::Outage);
        Ok(())
    }

    /// The files whose present version this node has made after an entry, each with the entry of that version.
    pub(in crate::engine) fn own_versions_after(
        &self,
        before: Index,
    ) -> Result<Vec<(FileId, Index)>, Fatal> {
        let mut own = Vec::new();
        let mut after = None;
        loop {
            let page = self.index.records(after, 1024)?;
            let Some((last, _)) = page.last() else { return Ok(own) };
            after = Some(*last);
            let later = page.iter().filter(|(_, it)| it.author == self.me && it.made() > before);
            own.extend(later.map(|(file, record)| (*file, record.made())));
        }
    }

    /// Ends this run, and leaves word for the next one to adopt the folder.
    fn end_on_old_disk(&mut self) -> Result<(), Fatal> {
        // No other host could bring the folder up to date, so it counts as it is.
        if self.index.members().servers().count() == 1 {
            return Ok(());
        }
        let Some(mark) = &mut self.disk.sent else { return Ok(()) };
        mark.note_gone_back();
        mark.store(&self.disk.state.work_dir()?, Survives::Outage).map_err(Fatal::Journal)?;
        Err(Fatal::FolderWentBack)
    }

    /// Whether the disk that came back is no older than the proposal of an entry of this node. Without a mark, nothing
    /// says that it is older.
    pub(in crate::engine) fn has_disk_sent(&self, index: Index) -> bool {
        self.disk.sent.as_ref().is_none_or(|mark| !mark.is_unknown(index))
    }
}
