//! Adopts existing files of a folder without rows: at a join, after `--accept-folder`, when the folder's disk went back
//! in time, and when a node is admitted anew. Without rows, an outdated file looks like an edit, and would be sent to
//! all nodes.
//!
//! An existing file that equals the agreed version is adopted in place, without a proposal or a transfer; only its mode
//! and time may change.
//!
//! A *former* folder is one that was this node's own before. There, a file that equals an old version, or one that was
//! renamed since, was placed by the log. It is no edit: the agreed version replaces it, and its bytes go to the
//! history. In a folder from elsewhere old versions count as edits, since an admin may have restored them on purpose.
//!
//! All other files are edits: they are proposed as new files, or as conflict copies if their name is taken. At a join,
//! or if the folder may be older than the history, an operator decides first ([`super::existing_files`]). Missing files
//! do not count as deleted.
//!
//! A large file that may be a known version is read on this node before it is offered to others.

use pickbox_types::history_rows::{HistoryFilter, HistoryRow};
use pickbox_types::name::RelPath;
use pickbox_types::reconcile::{Base, Place, View};
use pickbox_types::record::{Body, FileId};
use pickbox_types::stat::Stat;

use crate::contents::{Quorum, Reading, Ticket};
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::{Adoption, VERSIONS_MAX, deleted_id};
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

impl Engine {
    /// Whether all existing files of the folder have been compared with the log.
    pub(in crate::engine) fn has_adopted(&self) -> bool {
        // Large files are still being hashed. Other parts have files hashed too, which counts only during an adoption.
        let reading = self.lifecycle.adoption.is_some() && !self.lifecycle.reading.is_empty();
        // `delays_adoption` marks the looks at files from before the adoption. Newer files are edits, and one that is
        // written all the time would never let the adoption end.
        let is_looked_at =
            self.has_scanned() && self.pending.looks().all(|(_, look)| !look.delays_adoption);
        // Files are passed over while an ignore file is being fetched, and are found by a walk afterwards.
        // If the adoption ended before any of this, an outdated file that is compared later would be sent as an edit.
        is_looked_at && !reading && !self.misses_rules() && !self.sightings.ignoring.is_walk_owed()
    }

    /// Whether the checkpoint that begins now ends the adoption. That of a former folder goes on for the paths of the
    /// cluster that could not be read or that a mount hides, since they may be outdated too.
    pub(super) fn conclude_adoption(&mut self) -> Result<bool, Fatal> {
        if self.lifecycle.adoption.is_none()
            || !self.has_adopted()
            // Files wait for an operator to merge or discard them. Without the adoption they would be sent unasked.
            || self.awaits_adoption_decision()
        {
            return Ok(false);
        }
        // In any other folder a file that turns up later is an edit anyway.
        if !self.adopts_former() {
            return Ok(true);
        }
        let unread = self.unread_paths()?;
        // A walk may be on its way through a directory that has just become readable. If the adoption ended there
        // now, the outdated files that the walk finds next would be sent as edits. `narrow_to` returns whether the
        // adoption goes on for any path.
        Ok(!self.deletions.held.is_walking()
            && self.lifecycle.adoption.as_mut().is_some_and(|adoption| !adoption.narrow_to(unread)))
    }

    /// The paths of the cluster at which a former folder may have outdated files that no walk has reached.
    pub(super) fn unread_paths(&mut self) -> Result<Vec<RelPath>, Fatal> {
        let mut unread = Vec::new();
        let mut mounts = Vec::new();
        for (path, why) in self.sightings.left_out.iter() {
            match why {
                // At a path that the log never had, there can be no outdated file.
                LeftOut::Unreadable(_) | LeftOut::Attributes(_) | LeftOut::Unlisted(_)
                    if !self.index.ever_at(path)?.is_empty() =>
                {
                    unread.push(path.clone());
                }
                // Both mean that another file system or subvolume begins at this path.
                LeftOut::Beyond | LeftOut::Mounted => mounts.push(path.clone()),
                // The other reasons are of entries that the walk has seen and that cannot be sent, such as a socket or
                // a path that is too long.
                _ => {}
            }
        }
        for point in mounts {
            // Only a mount that hides replicated files counts. Any other may stay for good, and would keep services
            // from being sent: no cuts are made during an adoption.
            if self.would_hide_files(&point)? {
                unread.push(point);
            }
        }
        Ok(unread)
    }

    /// Whether the adoption is over for the path of a row, and goes on only for others.
    pub(super) fn is_past_adoption(&self, row: &Placed) -> Result<bool, Fatal> {
        let Some(adoption) =
            self.lifecycle.adoption.as_ref().filter(|adoption| adoption.is_narrowed())
        else {
            return Ok(false);
        };
        // A row without a path is below a directory in quarantine, and so at none of the paths that are left.
        Ok(self.own_path(row)?.is_none_or(|path| !adoption.covers(&path)))
    }

    /// Whether the adopted folder was this node's own before.
    pub(in crate::engine) fn adopts_former(&self) -> bool {
        self.lifecycle.adoption.as_ref().is_some_and(Adoption::is_former)
    }

    /// The version of the log that an existing file is a copy of, as a base for its row; `None` if the file is an edit.
    /// A *superseded* base stands for no particular version: whatever the log has replaces the file, or removes it.
    pub(in crate::engine) fn recognise(
        &self,
        id: LocalId,
        row: &Placed,
    ) -> Result<Option<Base>, Fatal> {
        let (None, Some(seen)) = (&row.base, &row.seen) else { return Ok(None) };
        let Some(body) = seen.body.clone() else { return Ok(None) };
        // A file that was written after the adoption began is an edit, or one just restored by hand would be removed again.
        if !self.is_old(seen) {
            return Ok(None);
        }
        // A file in quarantine has no place to compare. Where the adoption is over, an old file was moved in by a user.
        if row.parent == LocalId::QUARANTINE || self.is_past_adoption(row)? {
            return Ok(None);
        }
        let place = Place { parent: self.file_of(row.parent)?, name: row.name.clone() };
        let view = View { body, attributes: seen.attributes(), place };
        if let Some(there) = self.unclaimed_at(&view.place)? {
            let agreed = self.index.record(there)?;
            let Some(record) = agreed else { return Ok(None) };
            if record.body == view.body {
                return Ok(Some(Base { id: there, view, version: record.version }));
            }
            // A directory cannot be an older version of a file, nor the reverse.
            let are_files = record.body != Body::Directory && view.body != Body::Directory;
            if are_files && self.adopts_former() {
                let versions = self.versions_known(row, Some(there))?;
                let known = versions.into_iter().find(|known| known.body == view.body);
                return Ok(match known {
                    // The file gets the base that it had, as if its row had survived. Without a known version, only a
                    // superseded base keeps it from being sent.
                    Some(known) => Some(Base { id: there, view, version: known.version }),
                    None => self.is_outdated(row, &view)?.then(|| Base::superseded(there, view)),
                });
            }
        }
        // The log has deleted or moved what was at this path, so the entry is removed like a deleted file. `deleted_id`
        // is a made-up id that the log never has.
        if self.adopts_former()
            && (self.was_at_path(row, &view.body)? || self.is_outdated(row, &view)?)
        {
            return Ok(Some(Base::superseded(deleted_id(id), view)));
        }
        Ok(None)
    }

    /// Whether the log has moved on from a file in a way that leaves no row in the history, such as a rename.
    fn is_outdated(&self, row: &Placed, view: &View) -> Result<bool, Fatal> {
        // A row below a directory in quarantine has no path to look up, so only the guess by content is left.
        let Some(path) = self.own_path(row)? else { return self.was_renamed(view) };
        let Some(seen) = &row.seen else { return Ok(false) };
        // The *exact past* is the index's record of each recent change, with the former names of files. For older
        // renames, `was_renamed` guesses by content and time. Both take the file for a user's copy if the folder has
        // the renamed one too. By `stat`, the first sees whether an earlier adoption left both names.
        Ok(self.was_in_exact_past(&path, &view.body, &seen.stat)? || self.was_renamed(view)?)
    }

    /// Whether a large file may be a known version, so that it must be read before it is offered to other nodes.
    pub(in crate::engine) fn may_be_known(&self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let (None, Some(seen)) = (&row.base, &row.seen) else { return Ok(false) };
        // A newer file is an edit, and one that was found to be unknown has been read already.
        if !self.is_old(seen)
            || self.lifecycle.adoption.as_ref().is_some_and(|adoption| adoption.is_unknown(id))
        {
            return Ok(false);
        }
        if self.adopts_former() {
            // It may be any old version, of any path.
            return Ok(true);
        }
        // In a folder from elsewhere only the agreed version at this place counts.
        let place = Place { parent: self.file_of(row.parent)?, name: row.name.clone() };
        let Some(there) = self.unclaimed_at(&place)? else { return Ok(false) };
        let body = self.index.record(there)?.map(|record| record.body);
        // With another size it cannot be that version, and hashing it first would only read it twice.
        Ok(matches!(body, Some(Body::File { size, .. }) if size == seen.stat.size))
    }

    /// Asks the content worker for the hash of a large file, by an offer whose majority is this node alone. A real
    /// offer would make all other nodes copy a file that they probably have. Rows with a base come here too: files that
    /// are read again after a start, and changes in the directory of another writer.
    pub(in crate::engine) fn hash_locally(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<(), Fatal> {
        let alone = Quorum::of(vec![vec![self.me]]);
        let logged = self.path_of_row(id)?.map_or(Ok(None), |path| self.index.record_at(&path))?;
        let expected = row
            .base
            .as_ref()
            .map(|base| base.view.body.clone())
            .or(logged.map(|record| record.body));
        // A patched version is named by a tree of block hashes. The file has to be hashed alike to compare equal.
        let reading = match expected {
            Some(Body::File { content, .. }) if content.is_tree() => Reading::Like(content),
            _ => Reading::InPlace,
        };
        let ticket = self.offer_to(id, row, reading, Vec::new(), alone)?;
        self.lifecycle.reading.extend(ticket);
        Ok(())
    }

    /// Whether the body that [`Self::hash_locally`] has found is a user's, so that the file has to be offered after
    /// all.
    pub(in crate::engine) fn has_found_edit(
        &self,
        id: LocalId,
        row: &Placed,
        body: &Body,
    ) -> Result<bool, Fatal> {
        if let Some(base) = &row.base {
            return Ok(base.view.body != *body);
        }
        // After true, the caller drops the hash, and the file is read again for a real offer. After false, the row
        // keeps the hash and is compared as usual, so an edit is still sent.
        let seen = row.seen.clone().map(|seen| Seen { body: Some(body.clone()), ..seen });
        // `may_be_known` is false if the reason for hashing has ended meanwhile: the adoption, or another host's turn
        // as the writer of the directory. The test prevents no harm: it only lets such a file keep its hash.
        Ok(self.may_be_known(id, row)?
            // If the content is known, other nodes probably have it. An offer without the hash would make them copy it.
            && !self.is_content_known(body)?
            // An outdated file is replaced or removed, so other nodes need not copy it either.
            && self.recognise(id, &Placed { seen, ..row.clone() })?.is_none())
    }

    /// Notes that an existing file is no version of the log, so that it is offered next, and not only hashed again.
    pub(in crate::engine) fn note_unknown_file(&mut self, id: LocalId) {
        if let Some(adoption) = &mut self.lifecycle.adoption {
            adoption.note_unknown(id);
        }
    }

    /// Whether a file is read on this node only, not offered.
    pub(in crate::engine) fn is_hashed_locally(&self, ticket: Ticket) -> bool {
        self.lifecycle.reading.contains(&ticket)
    }

    /// The reading of a file ended or failed. False if the file was not being read.
    pub(in crate::engine) fn end_reading(&mut self, ticket: Ticket) -> bool {
        self.lifecycle.reading.remove(&ticket)
    }

    /// The file that the log has at a place, if no row stands for it yet.
    fn unclaimed_at(&self, place: &Place) -> Result<Option<FileId>, Fatal> {
        let Some(parent) = place.parent else { return Ok(None) };
        let Some(there) = self.index.lookup(parent, &place.name)? else { return Ok(None) };
        // Only one row can stand for a file. If another does, the file has been moved on this disk, and what has its
        // name is another one.
        Ok(self.row_of(there)?.is_none().then_some(there))
    }

    /// Whether a file was in the folder before its adoption began.
    pub(in crate::engine) fn is_old(&self, seen: &Seen) -> bool {
        self.precedes_adoption(&seen.stat)
    }

    /// Whether a file with this `stat` shows no write since the adoption began. False if there is no adoption.
    pub(in crate::engine) fn precedes_adoption(&self, stat: &Stat) -> bool {
        self.lifecycle.adoption.as_ref().is_some_and(|adoption| adoption.is_old(stat))
    }

    fn own_path(&self, row: &Placed) -> Result<Option<RelPath>, Fatal> {
        let above = self.path_of_row(row.parent)?;
        Ok(above.map(|above| above.join(&row.name)))
    }

    /// The versions in the history of the path of a row, and of the file that the log has there.
    fn versions_known(&self, row: &Placed, file: Option<FileId>) -> Result<Vec<HistoryRow>, Fatal> {
        let mut known = Vec::new();
        let path = self.own_path(row)?;
        if let Some(path) = &path {
            known = self.index.newest_history(&HistoryFilter::Path(path), VERSIONS_MAX)?;
        }
        if let Some(content) = row.content()
            && known.len() == VERSIONS_MAX
        {
            // A busy file may have had many more versions since.
            let equal =
                self.index.newest_history(&HistoryFilter::Content(content), VERSIONS_MAX)?;
            known.extend(equal.into_iter().filter(|old| Some(&old.path) == path.as_ref()));
        }
        if let Some(file) = file {
            known.extend(self.index.newest_history(&HistoryFilter::File(file), VERSIONS_MAX)?);
        }
        Ok(known)
    }

    /// Whether the log once had this body at the path of a row. Under the first version of the log's rules
    /// (`Level::FIRST`), the history got no directories. So a directory counts if it has files from below it.
    fn was_at_path(&self, row: &Placed, body: &Body) -> Result<bool, Fatal> {
        if self.versions_known(row, None)?.iter().any(|known| known.body == *body) {
            return Ok(true);
        }
        let path = if *body == Body::Directory { self.own_path(row)? } else { None };
        Ok(path.map_or(Ok(false), |path| self.index.has_history_below(&path))?)
    }

    /// Whether the log or its history has this content at any path. Callers ask it to tell a version of the log from
    /// bytes that exist only on this disk.
    pub(in crate::engine) fn is_content_known(&self, body: &Body) -> Result<bool, Fatal> {
        let Body::File { size, content } = body else { return Ok(false) };
        // An empty file has no bytes that only this disk could have, so it counts as known even if the log never had
        // one. Otherwise the sweep of the quarantine would return an empty file without a base to the folder, as if it
        // held a user's work.
        Ok(*size == 0
            || !self.index.holders_of_content(*content, 1)?.is_empty()
            || !self.index.newest_history(&HistoryFilter::Content(*content), 1)?.is_empty())
    }
}
