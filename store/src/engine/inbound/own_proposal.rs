//! Finds out what became of a proposal of this node whose entry it has not applied.
//!
//! A node that was away for long takes over a *whole state* from another one instead of the entries. That has the
//! effects of entries, but not their outcomes. Without one, a row keeps its former base, and its next edit conflicts
//! with the version that this node sent itself. So each operation is looked for in what the log has made since the
//! proposal: in the tree, the exact past and the list of old versions. An operation that is found is *linked*: it gives
//! its row the base that its outcome would have given. Any other one is proposed again.
//!
//! This needs no knowledge of whether the proposal was committed, which a state does not have for a former run.

use std::collections::BTreeSet;

use pickbox_fs::Found;
use pickbox_raft::api::Command;
use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::{HistoryFilter, HistoryRow, Reason};
use pickbox_types::op::Outcome;
use pickbox_types::past::FileState;
use pickbox_types::reconcile::{Base, View, merged_attributes};
use pickbox_types::record::{Attributes, Body, FileId, VersionVector};

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::VERSIONS_MAX;
use crate::engine::outbound::in_flight::Flight;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::journal::{DiskFacts, OperationKind, ProposalNote, ProposedRow};
use crate::placed::{LocalId, Placed};

/// One operation that is looked for.
#[derive(Debug)]
struct Sought<'a> {
    id: LocalId,
    row: Placed,
    facts: &'a DiskFacts,
    /// The last entry that was applied when it was proposed. Anything up to there cannot be its effect.
    after: Index,
}

/// What became of an operation.
#[derive(Debug)]
enum Fate {
    /// It can be linked as if its entry had just been applied.
    Outcome(Outcome),
    /// It made this version of a file, which has been replaced or deleted since.
    Displaced { file: FileId, version: VersionVector },
}

/// Whether the log has all that a disk had changed in the attributes of its base. Other hosts may have changed the
/// rest, so equality with `sent` would ask too much.
fn has_attributes(logged: &Attributes, base: &Attributes, sent: &Attributes) -> bool {
    let merged = merged_attributes(logged, base, sent.clone());
    // A merged owner of `None` means that the disk did not change it.
    *logged == Attributes { owner: merged.owner.or_else(|| logged.owner.clone()), ..merged }
}

impl Engine {
    /// Ends the proposal of this run if a state that was just installed includes it. Otherwise the log goes on sending it.
    pub(in crate::engine) fn land_in_state(&mut self) -> Result<(), Fatal> {
        let Some(serial) = self.index.sessions().get(self.me).map(|session| session.last) else {
            return Ok(());
        };
        // The state has no proposal of this node beyond those that were applied here. So the one in flight may still be
        // committed, and giving its operations back would send them twice.
        if serial <= self.outbound.last_serial {
            return Ok(());
        }
        self.outbound.last_serial = serial;
        // Otherwise the log would send the proposal again for ever.
        self.out.push_back(Outgoing::Log(Command::Settled(serial)));
        self.link_refused()?;
        if let Some(mut in_flight) = self.outbound.in_flight.take() {
            let missed = self.link_unseen(&in_flight.note())?;
            // The writes of clients are done and must not be repeated. Their outcomes are unknown, and the clients are
            // told so.
            in_flight.forget_clients();
            // A row that is gone is not in `missed`. Nothing is left to propose for it, so its flight just ends.
            let is_found =
                |flight: &mut Flight| flight.row().is_some_and(|row| !missed.contains(&row.id));
            for flight in in_flight.flights.extract_if(.., is_found) {
                self.land(&flight);
            }
            // The operations that were not found go back into the outbox.
            self.give_back(in_flight)?;
            self.settle_landed()?;
        }
        // The peers kept large contents in case a form of this proposal was committed. That is decided now.
        self.settle_undecided_offers();
        // The state does not say which parts of a cut the log has taken, so the next cut compares everything again.
        self.give_up_sent_cuts();
        Ok(())
    }

    /// Links the refused forms of the proposal whose serial is used now. A leader refuses a proposal whose large
    /// contents are not on a majority of the present members, for example. It is then made anew under the same serial.
    /// But it is sent again to each new leader, so a former leader may have appended the copy that it got. Any of the
    /// forms may therefore be the one in the log.
    pub(super) fn link_refused(&mut self) -> Result<(), Fatal> {
        for note in std::mem::take(&mut self.outbound.refused) {
            // A new file that was deleted since has lost its row, but its deletion may have to be sent now. The row is
            // made again, provided that its directory is in the log and that its name is free in the rows and on the
            // disk.
            for ProposedRow { id, facts, .. } in note.rows.iter().flatten() {
                let parent = facts.parent;
                let name = facts.name.clone();
                // A row that still exists must keep its base and what was seen.
                if self.row(*id)?.is_none()
                    // The operation is looked for in the log under this directory.
                    && self.file_of(parent)?.is_some()
                    // The new row has no file, so it could not take the name from another row.
                    && self.row_at(parent, &name)?.is_none()
                    // The new row says that the file is gone. If it may be there, a false deletion would be sent.
                    && self.look(parent, &name) == Found::Absent
                {
                    let gone = Placed { parent, name, seen: None, base: None, hold: None };
                    self.set_row(*id, Some(&gone))?;
                }
            }
            self.link_unseen(&note)?;
            for row in note.rows.iter().flatten() {
                self.settle(row.id)?;
            }
        }
        Ok(())
    }

    /// Links the rows of a proposal that is either committed or never will be. Returns the rows of the operations
    /// that the log shows no sign of.
    pub(in crate::engine) fn link_unseen(
        &mut self,
        note: &ProposalNote,
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        let mut missed = BTreeSet::new();
        for ProposedRow { id, what, facts } in note.rows.iter().flatten() {
            // A note from an older release has no `after`, so its effects cannot be told from earlier ones. Its rows
            // are missing from the result, which does no harm: only `land_in_state` reads that, for a note of this run.
            let (Some(row), Some(after)) = (self.row(*id)?, note.after) else { continue };
            let sought = Sought { id: *id, row, facts, after };
            match self.fate_of(&sought, *what)? {
                Some(Fate::Outcome(outcome)) => self.link(*id, *what, facts, &outcome)?,
                Some(Fate::Displaced { file, version }) => {
                    self.link_displaced(sought, file, version)?;
                }
                None => {
                    missed.insert(*id);
                }
            }
        }
        Ok(missed)
    }

    /// What became of an operation; `None` if the log shows no sign of it.
    fn fate_of(&self, sought: &Sought<'_>, what: OperationKind) -> Result<Option<Fate>, Fatal> {
        let (is_done, file) = match (what, &sought.row.base) {
            (OperationKind::Content, _) => return self.fate_of_content(sought),
            // The other kinds change a file of the log, which only the base can name.
            (_, None) => return Ok(None),
            // A deletion that lost to an edit is proposed again. It names the former version, so it loses again.
            (OperationKind::Delete, Some(base)) => (self.index.record(base.id)?.is_none(), base.id),
            // The file may have moved on since, so it is enough that it has been at the place.
            (OperationKind::Move, Some(base)) => {
                (self.occupants(sought)?.iter().any(|(file, _)| *file == base.id), base.id)
            }
            (OperationKind::Attributes, Some(base)) => {
                let mut states = self.occupants(sought)?;
                states.extend(self.index.record(base.id)?.map(|record| (base.id, record.into())));
                let known = &base.view.attributes;
                let sent = &sought.facts.attributes;
                states.retain(|(file, _)| *file == base.id);
                (
                    states.iter().any(|(_, state)| has_attributes(&state.attributes, known, sent)),
                    base.id,
                )
            }
        };
        Ok(is_done.then_some(Fate::Outcome(Outcome::Done(file))))
    }

    /// The files that have been at the place of an operation since it was proposed, the present one first.
    fn occupants(&self, sought: &Sought<'_>) -> Result<Vec<(FileId, FileState)>, Fatal> {
        let DiskFacts { parent, name, .. } = sought.facts;
        let Some(directory) = self.file_of(*parent)? else { return Ok(Vec::new()) };
        let mut states = Vec::new();
        if let Some(file) = self.index.lookup(directory, name)? {
            states.extend(self.index.record(file)?.map(|record| (file, record.into())));
        }
        states.extend(self.index.ended_under(directory, name, sought.after, VERSIONS_MAX)?);
        Ok(states)
    }

    /// Looks for a proposed content among the current versions, then among the old ones, and last in the version vector
    /// of the row's file.
    fn fate_of_content(&self, sought: &Sought<'_>) -> Result<Option<Fate>, Fatal> {
        let files = self.candidates(sought)?;
        for file in files.iter().copied() {
            let Some(record) = self.index.record(file)? else { continue };
            // A version of this node up to `after` is of an earlier edit, even if it has the same bytes.
            let is_own = record.author == self.me && record.made() > sought.after;
            // If another host sent the same bytes, the log has merged the two and kept that author. This leaves only
            // the modification time as a sign. A directory's time changes with its entries, and proves nothing.
            let is_merged = record.body != Body::Directory
                && record.attributes.mtime == sought.facts.attributes.mtime;
            // Equal bytes without one of these signs do not show that the operation arrived. Linking it would mark its
            // mode and time as sent, and the log's would be placed over them.
            if Some(&record.body) == sought.facts.body.as_ref()
                && (is_own || is_merged)
                && self.is_free_for(sought, file)?
            {
                return Ok(Some(Fate::Outcome(Outcome::Done(file))));
            }
        }
        if let Some(HistoryRow { file, version, reason, .. }) = self.old_version(sought, &files)? {
            return Ok(Some(match reason {
                // It lost a conflict in which no copy is made: in a git repository, or with too many copies.
                Reason::Lost => Fate::Outcome(Outcome::History { winner: file }),
                Reason::Replaced | Reason::Deleted => Fate::Displaced { file, version },
            }));
        }
        // The version may have been pruned from the history. But if another host has built on it, the file's version
        // vector still has this node's entry.
        let Some(base) = &sought.row.base else { return Ok(None) };
        // If this node is the author of the current version, that entry is of a write which did not match above, such
        // as a client's. An entry up to `after` is of an earlier edit. Either would pass an unsent edit off as sent,
        // and the log's version would be placed over it.
        let later = self.index.record(base.id)?.filter(|record| record.author != self.me);
        let made =
            later.map(|record| record.version.get(self.me)).filter(|made| *made > sought.after);
        Ok(made.map(|made| Fate::Displaced {
            file: base.id,
            version: base.version.bumped(self.me, made),
        }))
    }

    /// The files that may have got a content: that of the row, those at its place, and their conflict copies.
    fn candidates(&self, sought: &Sought<'_>) -> Result<Vec<FileId>, Fatal> {
        let mut files: Vec<_> = sought.row.base.iter().map(|base| base.id).collect();
        files.extend(self.occupants(sought)?.into_iter().map(|(file, _)| file));
        files.dedup();
        for file in files.clone() {
            let lines = self.index.record(file)?.map_or_default(|record| record.losing);
            files.extend(lines.into_iter().map(|line| line.copy));
        }
        Ok(files)
    }

    /// The old version that an operation has made. It is searched by file, by path, and last by content, since a
    /// resolved conflict copy has no tie to the place any more.
    fn old_version(
        &self,
        sought: &Sought<'_>,
        files: &[FileId],
    ) -> Result<Option<HistoryRow>, Fatal> {
        let DiskFacts { body, parent, name, .. } = sought.facts;
        let path = self.path_of_row(*parent)?.map(|above| above.join(name));
        let mut filters: Vec<_> = files.iter().copied().map(HistoryFilter::File).collect();
        filters.extend(path.as_ref().map(HistoryFilter::Path));
        // All empty files share one content, which would match unrelated ones.
        if let Some(Body::File { content, size: 1.. }) = body {
            filters.push(HistoryFilter::Content(*content));
        }
        for filter in filters {
            for old in self.index.newest_history(&filter, VERSIONS_MAX)? {
                // This node made it after the proposal, with these bytes. A version that lost takes no file from
                // another row. A match that is too loose would mark an unsent edit as sent, and the log's version or
                // deletion would be placed over it.
                if old.author == self.me
                    && old.made > sought.after
                    && Some(&old.body) == body.as_ref()
                    && (old.reason == Reason::Lost || self.is_free_for(sought, old.file)?)
                {
                    return Ok(Some(old));
                }
            }
        }
        Ok(None)
    }

    /// Whether a row can be based on a file without taking it from another row. A displaced row, a former version in
    /// quarantine, stands for no file and so takes none. A row whose file is taken loses its base, and would be sent
    /// again as a new file.
    fn is_free_for(&self, sought: &Sought<'_>, file: FileId) -> Result<bool, Fatal> {
        Ok(sought.row.is_displaced() || self.row_of(file)?.is_none_or(|id| id == sought.id))
    }

    /// Bases a row on the version that its operation made, although the log has moved on. The newer version or the
    /// deletion is then placed over it, and a further local edit is judged against the right version.
    fn link_displaced(
        &mut self,
        sought: Sought<'_>,
        file: FileId,
        version: VersionVector,
    ) -> Result<(), Fatal> {
        let Sought { id, mut row, facts, .. } = sought;
        let Some(body) = facts.body.clone() else { return Ok(()) };
        let place = match &row.base {
            // The base of a row in quarantine has to go on saying where it came from.
            Some(base) if row.is_displaced() => base.view.place.clone(),
            _ => self.place_of_facts(facts)?,
        };
        let view = View { body, attributes: facts.attributes.clone(), place };
        row.base = Some(Base { id: file, view, version });
        self.set_row(id, Some(&row))
    }
}
