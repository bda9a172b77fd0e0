//! Judges a file against the version that this node sent just before a power outage. `own_verdict` has the decision.
//!
//! The journal is not synced, so the row of such a file may have an older base, or none. A program that went on writing
//! has made a later version of the same file. Without its true base, that would be a conflict with this node's own
//! version, and the older one would keep the name.
//!
//! The file is not synced either, so its row may have that version as its base while the disk has less. As an edit, that
//! would take a confirmed version back on all hosts.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::op::{Change, Op, Outcome};
use pickbox_types::reconcile::{Agreed, Base};
use pickbox_types::record::{Body, FileId};

use super::outage_matching::OutageSpan;
use super::own_verdict::{OwnFile, OwnVerdict};
use crate::agreed::Touched;
use crate::contents::file_hash::begins_with;
use crate::engine::databases::side_files::side_files_of;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// The longest version that a file is tested to begin with. The engine reads that much itself.
const BEGINNING_BYTES_MAX: u64 = 1 << 30;

/// What is known of the files that this node sent just before an outage.
#[derive(Debug, Default)]
pub(in crate::engine) struct OwnWrites {
    /// The last entry in which this node has sent each file, where the outage has made its row forget that.
    forgotten: BTreeMap<FileId, Index>,
    /// The contents that the former run had seen in files after their bases. `None` if that run had itself begun after
    /// an outage that is still open: what it saw may be the damage.
    unsent: Option<BTreeMap<FileId, ContentId>>,
    /// The rows whose last comparison found them [doubtful](OwnVerdict::Doubtful), with their files in the log.
    doubtful: BTreeMap<LocalId, FileId>,
    /// The files that have their verdict. Their next changes are ordinary edits.
    judged: BTreeSet<FileId>,
}

impl OwnWrites {
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// The rows are as they were before the outage.
    pub(super) fn trust_former_rows(&mut self) {
        self.unsent = Some(BTreeMap::new());
    }

    /// Notes the edit that a row of the former run has, before the row forgets its content.
    pub(super) fn note_unsent(&mut self, row: &Placed) {
        if let (Some(unsent), Some(base), Some(content)) =
            (&mut self.unsent, &row.base, row.content())
            && !matches!(base.view.body, Body::File { content: sent, .. } if sent == content)
        {
            unsent.insert(base.id, content);
        }
    }

    /// Whether the file of a row has to be set aside, because it may be older than the log's version.
    pub(in crate::engine) fn is_doubtful(&self, id: LocalId) -> bool {
        self.doubtful.contains_key(&id)
    }
}

/// The version that this node sent last, if it is still the log's.
struct OwnVersion {
    file: FileId,
    agreed: Agreed,
    /// Its entry.
    made: Index,
    content: ContentId,
    size: u64,
    /// Whether the row has it as its base.
    is_base: bool,
}

impl Engine {
    /// Notes the files that an entry of this node has written. It is called if no row expects that entry.
    pub(in crate::engine) fn note_own_writes(
        &mut self,
        index: Index,
        change: &Change,
        outcomes: &[Outcome],
        touched: &[Touched],
    ) {
        // Only an outage loses the journal's note of a proposal. After a kill that note gives the rows their bases.
        if self.lifecycle.outage.is_none() {
            return;
        }
        for (op, outcome) in change.ops.iter().zip(outcomes) {
            // These two send bytes from this disk. A client's transaction never was on it, and a move has no bytes. A
            // version that lost a conflict did not become the file's, so it must not be its base.
            if let (Op::Create { .. } | Op::Replace { .. }, Outcome::Done(file)) = (op, outcome) {
                self.lifecycle.own_writes.forgotten.insert(*file, index);
            }
        }
        // A cut of a service writes many files in one operation, so its outcome does not name them.
        for touch in touched {
            let is_written = touch.after.as_ref().is_some_and(|after| after.made() == index);
            if is_written && matches!(change.ops.get(touch.op), Some(Op::Cut(_))) {
                self.lifecycle.own_writes.forgotten.insert(touch.id, index);
            }
        }
    }

    /// Notes the files that this node has written in the entries after `before`, when those came as a whole state and
    /// were not applied one by one.
    pub(super) fn note_own_writes_of_state(&mut self, before: Index) -> Result<(), Fatal> {
        if self.lifecycle.outage.is_some() {
            // A state does not tell whether a version came from this disk or from a client of this node, so both count.
            // One from up to `before` was applied as an entry. Noting it here could add a client's version that
            // `note_own_writes` has left out.
            let own = self.own_versions_after(before)?;
            self.lifecycle.own_writes.forgotten.extend(own);
        }
        Ok(())
    }

    /// Judges a row whose file differs from the version that this node sent last, and gives it the base that follows.
    pub(in crate::engine) fn judge_own_write(
        &mut self,
        id: LocalId,
        row: &mut Placed,
    ) -> Result<(), Fatal> {
        self.lifecycle.own_writes.doubtful.remove(&id);
        let (Some(span), Some(seen)) = (self.lifecycle.outage_span, row.seen.clone()) else {
            return Ok(());
        };
        let Some(version) = self.differing_own_version(id, row, span)? else { return Ok(()) };
        let file = version.file;
        // The only node has nothing better than what its disk has.
        let verdict = if self.is_only_copy_lost(file)? {
            OwnVerdict::Successor
        } else {
            self.own_file(id, row, &seen, &version, span)?.verdict()
        };
        log::debug!("event=own_file_judged file={file} verdict={verdict:?}");
        match verdict {
            // It stays a suspect, and is repaired like any other.
            OwnVerdict::Damage => return Ok(()),
            // It stays one until it is set aside, which can fail or wait.
            OwnVerdict::Doubtful => {
                self.lifecycle.own_writes.doubtful.insert(id, file);
                return Ok(());
            }
            // Without a base it is a new file at a name that is taken, which the log makes a conflict copy.
            OwnVerdict::Rival if version.is_base => row.base = None,
            // An older base has the same effect.
            OwnVerdict::Rival => {}
            OwnVerdict::Successor => {
                // Only content and time are known to have come from this disk. With the log's place or mode in the
                // base, a disk that still has the former ones would seem to have changed them back, and that would be
                // sent.
                let Agreed { view: sent, version } = version.agreed;
                let mut view = row.base.take().map_or_else(|| sent.clone(), |base| base.view);
                view.body = sent.body;
                view.attributes.mtime = sent.attributes.mtime;
                row.base = Some(Base { id: file, view, version });
            }
        }
        self.end_own_write(file);
        self.set_row(id, Some(row))
    }

    /// A doubtful file is set aside, and the log's version may replace it.
    pub(in crate::engine) fn end_doubt(&mut self, id: LocalId) {
        if let Some(file) = self.lifecycle.own_writes.doubtful.remove(&id) {
            self.end_own_write(file);
        }
    }

    fn end_own_write(&mut self, file: FileId) {
        self.lifecycle.own_writes.judged.insert(file);
        // As a suspect it could still be taken for damage, and be replaced by the log's version.
        self.lifecycle.suspects.remove(&file);
    }

    /// The version that this node sent just before the outage, if the file of a row has other bytes than that and than
    /// its base.
    fn differing_own_version(
        &self,
        id: LocalId,
        row: &Placed,
        span: OutageSpan,
    ) -> Result<Option<OwnVersion>, Fatal> {
        // An unread file comes here again once it is read. A symlink is replaced whole, so no program goes on writing
        // to it.
        let Some(seen @ Seen { body: Some(body @ Body::File { .. }), .. }) = &row.seen else {
            return Ok(None);
        };
        let file = match &row.base {
            // The file has not changed since its base, so it is older than that version, which is placed as usual.
            Some(base) if base.view.body == *body => None,
            Some(base) => Some(base.id),
            // The adoption of a former folder judges the files that it began with.
            None if self.adopts_former() && self.is_old(seen) => None,
            None => self.rowless_file_at(id)?,
        };
        let own_writes = &self.lifecycle.own_writes;
        let Some(file) = file.filter(|file| !own_writes.judged.contains(file)) else {
            return Ok(None);
        };
        let Some(agreed) = self.agreed(file)? else { return Ok(None) };
        let Body::File { content, size } = agreed.view.body else { return Ok(None) };
        // If another node has changed the file since, the conflict is real. With the newest base, this file would
        // overwrite that change without a conflict copy.
        let last_change = agreed.version.counters().max_by_key(|(_, made)| *made);
        let Some((_, made)) = last_change.filter(|(node, _)| *node == self.me) else {
            return Ok(None);
        };
        let is_base = row.base.as_ref().is_some_and(|base| base.version == agreed.version);
        let is_open = if is_base {
            // A version up to the floor is synced. And a file that is no suspect any more was found whole.
            made > span.since && self.lifecycle.suspects.contains(&file)
        } else {
            // Any other version is a client's, which this disk may never have had.
            own_writes.forgotten.get(&file) == Some(&made)
        };
        // The outage has done nothing to a version that came after it.
        let differs = is_open && made <= span.over && agreed.view.body != *body;
        Ok(differs.then_some(OwnVersion { file, agreed, made, content, size, is_base }))
    }

    /// Collects the facts for the verdict.
    fn own_file(
        &mut self,
        id: LocalId,
        row: &Placed,
        seen: &Seen,
        version: &OwnVersion,
        span: OutageSpan,
    ) -> Result<OwnFile, Fatal> {
        let times = span.times;
        // A save since the start hides what the disk came back with.
        let first = self.path_of_row(id)?.and_then(|path| self.lifecycle.first_look.at(&path));
        let first_content = first.map(|first| first.content).or(row.content());
        let first_stat = first.map_or(seen.stat, |first| first.stat);
        let unsent = self
            .lifecycle
            .own_writes
            .unsent
            .as_ref()
            .and_then(|all| all.get(&version.file).copied());
        let has_come_back = first_content == Some(version.content)
            || (version.is_base && unsent.is_some() && first_content == unsent);

        let is_on_this_disk = self.has_disk_sent(version.made);
        let database = self.open_database(row);
        // One that a program was copying in has no file beside it from which SQLite could complete it. A file that
        // cannot be examined counts as whole, or a database would lose its name to its own older version.
        let is_synced_database = is_on_this_disk
            && database.may_be(|(dir, database)| {
                database.header.is_complete(seen.stat.size)
                    || !side_files_of(dir, &row.name).is_empty()
            });

        let has_former_bytes = self.has_former_bytes(seen, version.file)?;
        let has_new_time = self.is_edit_despite_outage(row, version.file)?;
        // A file system that is mounted again without a reboot has usually lost nothing: systemd does that after a
        // crash of the daemon. A change after its last sign is then one after the outage.
        let is_after_crash = |changed| !times.has_rebooted() && changed > times.last_write;
        let is_later_in_own_directory = is_on_this_disk
            && self.own_directory(id)?.is_some()
            && seen.stat.ctime > version.agreed.view.attributes.mtime;
        // Commits in a write-ahead log leave the time of their database alone, and `fdatasync` that of any file that
        // keeps its size. Both may have bytes of their own under an old time.
        let may_hide_write = database.may_exist() || seen.stat.size == version.size;
        Ok(OwnFile {
            has_had_version: has_come_back
                // A lost truncation uncovers a former version that begins with the last one.
                || (!is_synced_database && !has_former_bytes && self.has_grown_from(row, version)),
            is_synced_database,
            is_written_later: has_new_time
                && (is_later_in_own_directory
                    || (version.is_base && is_after_crash(first_stat.ctime))),
            // A file that was made after the former run had ended is not the one that the version came from.
            is_shortened: !is_after_crash(first_stat.btime)
                && self.may_be_beginning_of(version, first_stat.size, first_content),
            is_saved_since: times.is_written_since(&seen.stat)
                || (has_new_time && is_after_crash(seen.stat.ctime)),
            is_mere_damage: !has_new_time && (has_former_bytes || !may_hide_write),
        })
    }

    /// Whether the file of a row begins with a whole version, as a log does that a program has appended to.
    fn has_grown_from(&mut self, row: &Placed, version: &OwnVersion) -> bool {
        let is_longer = row.seen.as_ref().is_some_and(|seen| seen.stat.size > version.size);
        is_longer
            && version.size <= BEGINNING_BYTES_MAX
            && self.dir(row.parent).and_then(|dir| dir.open_read(&row.name)).is_ok_and(|file| {
                begins_with(&file, version.content, version.size).unwrap_or(false)
            })
    }

    /// Whether a content of this size may be the beginning of a version. The bytes of a large one are not at hand.
    fn may_be_beginning_of(
        &self,
        version: &OwnVersion,
        size: u64,
        content: Option<ContentId>,
    ) -> bool {
        if size >= version.size || version.size > INLINE_BYTES_MAX {
            return size < version.size;
        }
        let bytes = self.inbound.incoming.get(version.file, version.content);
        let beginning = bytes.as_ref().and_then(|bytes| bytes.get(..usize::try_from(size).ok()?));
        beginning.zip(content).is_some_and(|(beginning, content)| content.names(beginning))
    }

    /// The file that the log has at the path of a row, unless another row has it. The directories may lack their bases too.
    fn rowless_file_at(&self, id: LocalId) -> Result<Option<FileId>, Fatal> {
        let Some(path) = self.path_of_row(id)? else { return Ok(None) };
        let Some(file) = self.index.resolve(&path)? else { return Ok(None) };
        Ok(self.row_of(file)?.is_none().then_some(file))
    }
}
