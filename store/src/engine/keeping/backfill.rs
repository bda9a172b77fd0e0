//! Gives a node the bytes of the past that it did not see come.
//!
//! A node keeps the versions that it displaces, and the small contents that come through the log. So a new node lacks
//! all older versions, and they would be lost when the last old host is replaced. It fetches them, the newest first, as
//! far as its history has room. A node that was away does the same for the versions that came and went meanwhile.
//!
//! A small file that came with a state, or before there were packs, has no second copy, which a snapshot needs if the
//! file is overwritten on all hosts. It is copied from the folder into the *packs*, in which the history
//! keeps small contents.

use pickbox_raft_core::ids::Index;
use pickbox_types::alarm::Alarm;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::history_rows::{HistoryKey, HistoryRow};
use pickbox_types::op::Change;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::reconcile::Base;
use pickbox_types::record::{Body, FileId, Record};

use super::wanted::{Lack, WantedContent, WantedContents};
use crate::agreed::Touched;
use crate::contents::FetchFailure;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::set_meta_of;
use crate::engine::ports::FolderCondition;
use crate::engine::state::Engine;
use crate::index::IndexDb;

/// The row of the engine's table that exists until the old versions are fetched, with [`Backfill::missed_after`].
const VERSIONS_ROW: &str = "lacks_versions";
/// The row that exists once the small files are packed.
const PACKED_ROW: &str = "packed";
/// Rows or files in one tick, some 20 us each.
const PER_TICK: usize = 512;
/// The search for versions waits while so many are queued.
const QUEUED_MAX: usize = 4_096;
/// A node that applies a change so long after it was made was away. One that is less late skips versions to keep up.
const AWAY_MS: u64 = 30_000;

/// How far a pass over a table is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pass<Key> {
    /// It goes on after this key.
    After(Option<Key>),
    /// It has seen all rows.
    Through,
    /// Its work is done, and the engine's table says so.
    #[default]
    Done,
}

/// What is left to do.
#[derive(Debug, Default)]
pub(super) struct Backfill {
    /// The search of the list of old versions, from the newest to the oldest.
    versions: Pass<HistoryKey>,
    /// Only versions displaced after this entry can have been missed. Zero on a new node, which has missed all.
    missed_after: Index,
    /// The versions that were found missing.
    wanted: WantedContents,
    /// The packing of the small files of the folder.
    small_files: Pass<FileId>,
    /// The folder must show this entry before its files are read.
    from: Index,
}

impl Backfill {
    pub(super) fn has_packed(&self) -> bool {
        self.small_files == Pass::Done
    }

    pub(super) fn is_done(&self) -> bool {
        self.versions == Pass::Done && self.has_packed()
    }
}

/// Stores that this node has not seen the past of its cluster; durable with the next checkpoint.
pub(in crate::engine) fn note(index: &IndexDb) -> Result<(), Fatal> {
    set_meta_of(index, VERSIONS_ROW, &[])
}

impl Engine {
    pub(in crate::engine) fn load_backfill(&mut self) -> Result<(), Fatal> {
        let row = self.meta(VERSIONS_ROW)?;
        let versions = if row.is_some() { Pass::After(None) } else { Pass::Done };
        let missed_after =
            row.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default();
        let small_files =
            if self.meta(PACKED_ROW)?.is_none() { Pass::After(None) } else { Pass::Done };
        let from = self.index.position().index;
        // This drops the queue. The search begins again at the newest row, and finds what was missed after
        // `missed_after`.
        self.keeping.backfill =
            Backfill { versions, missed_after, small_files, from, ..Backfill::default() };
        // From now on the status tells whether versions are missing. Else it could be OK for a tick before it does.
        self.find_lacking_versions()
    }

    /// Begins both searches, because this node has got the entries after `after` as a whole state, or has lost its
    /// history.
    pub(in crate::engine) fn begin_backfill(&mut self, after: Index) -> Result<(), Fatal> {
        self.search_versions_after(after)?;
        self.drop_meta(PACKED_ROW)?;
        self.load_backfill()
    }

    /// Begins a search if an entry displaces a large version that this node never had, because it was away for all its
    /// life. Small ones are in the log.
    pub(super) fn note_missed(
        &mut self,
        change: &Change,
        touched: &[Touched],
    ) -> Result<(), Fatal> {
        for touch in touched {
            // The version is displaced, the entry is applied late, and the file on this disk has never reached that
            // version. Each test saves a needless search and fetch: a small version came in the log; a rename or
            // `chmod` keeps the body; a busy node skips versions on purpose, and would fall further behind by fetching
            // them; and a version that the base `covers` was on this disk, and enters the history from there.
            if let Some(before @ Record { body: Body::File { size, .. }, .. }) = &touch.before
                && *size > INLINE_BYTES_MAX
                && touch.after.as_ref().is_none_or(|after| after.body != before.body)
                && self.wall_now_ms().saturating_sub(change.wall_ms) > AWAY_MS
                && self.base_of(touch.id)?.is_none_or(|base| !base.version.covers(&before.version))
            {
                return self.search_versions_after(self.index.position().index.previous());
            }
        }
        Ok(())
    }

    fn base_of(&self, file: FileId) -> Result<Option<Base>, Fatal> {
        let Some(id) = self.row_of(file)? else { return Ok(None) };
        Ok(self.row(id)?.and_then(|row| row.base))
    }

    /// Starts the search for versions displaced after an entry, and stores that it is owed.
    fn search_versions_after(&mut self, after: Index) -> Result<(), Fatal> {
        let backfill = &mut self.keeping.backfill;
        // After a finished search (`Done`) the former bound is obsolete, and would have old rows searched again. A
        // search that is under way may only be widened, or the versions that it has yet to reach would never be
        // fetched.
        if backfill.versions == Pass::Done || after < backfill.missed_after {
            backfill.missed_after = after;
        }
        backfill.versions = Pass::After(None);
        backfill.from = self.index.position().index;
        let row = postcard::to_vec(&backfill.missed_after).map_err(|_| Fatal::Encode)?;
        self.set_meta(VERSIONS_ROW, &row)
    }

    pub(super) fn backfill_tick(&mut self) -> Result<(), Fatal> {
        if self.keeping.backfill.is_done() {
            return Ok(());
        }
        self.find_lacking_versions()?;
        // The files of the folder come first: old versions must not delay their transfers, and small files can be
        // packed only once they are placed. The packing passes each file only once, and one that it cannot read then
        // stays without a copy. So it waits until the rows show the disk (`has_scanned`), the folder is present and has
        // been filled for the first time (`Filled`), and all entries up to `from` are placed (`placed_index`).
        if self.has_scanned()
            && self.folder_condition() == FolderCondition::Filled
            && self.placed_index() >= self.keeping.backfill.from
        {
            self.fetch_versions()?;
            self.pack_small_files()?;
        }
        Ok(())
    }

    /// Searches the next rows of the list of old versions, and queues those that this node should have and lacks.
    fn find_lacking_versions(&mut self) -> Result<(), Fatal> {
        let Backfill { versions: Pass::After(before), wanted, .. } = &self.keeping.backfill else {
            return Ok(());
        };
        // Without a pause, a new node would hold the whole list of old versions in memory.
        if wanted.queued() >= QUEUED_MAX {
            return Ok(());
        }
        let missed_after = self.keeping.backfill.missed_after;
        let mut rows = self.index.history_before(*before, PER_TICK)?;
        rows.retain(|row| row.key.index > missed_after);
        self.keeping.backfill.versions =
            rows.get(PER_TICK - 1).map_or(Pass::Through, |last| Pass::After(Some(last.key)));
        // A new node has missed every version. A returning one fetches only those that it had no chance to keep.
        for row in rows {
            if let Body::File { content, size: size @ 1.. } = row.body
                && self.lacks_old(content, size)?
                && (missed_after == Index::ZERO || self.has_missed(&row)?)
            {
                self.fetch_version_later(content, size);
            }
        }
        Ok(())
    }

    /// Queues an old content, which is fetched when other nodes can be reached.
    pub(in crate::engine) fn fetch_version_later(&mut self, content: ContentId, size: u64) {
        let backfill = &mut self.keeping.backfill;
        let wanted = WantedContent { size, lack: Lack::Missing, spans: Vec::new(), failed: None };
        backfill.wanted.note(content, wanted);
        // The repair of a corrupt version can ask at any time. That needs the fetching, but no search of the past.
        if backfill.versions == Pass::Done {
            backfill.versions = Pass::Through;
            // A search that begins during this fetch can only lower the bound. With the former bound it would search
            // old rows again, and at zero the node would count as new.
            backfill.missed_after = self.index.position().index;
        }
    }

    /// Whether a returning node has missed a version by being away.
    fn has_missed(&self, old: &HistoryRow) -> Result<bool, Fatal> {
        // A version that is still in the folder goes to the history from there, so a fetch would be wasted.
        let is_here = self.base_of(old.file)?.is_some_and(|base| base.view.body == old.body);
        // A large version that a program here overwrote or deleted is kept only by the other nodes, also if this one
        // was never away. Its absence is no gap in this history. Fetching it would only cost a transfer, and raise the
        // alarm meanwhile.
        Ok(old.displaced_by != self.me && !is_here)
    }

    /// Whether an old content is worth fetching. It is not if:
    ///
    /// - there is no other node to ask;
    /// - it is a patched version of a service's file (named by a tree), which would come as a whole file for each cut;
    /// - it would push another version out of the history, or the history has it;
    /// - a current file has it, so that it comes with the folder;
    /// - it was removed with `pickbox forget`.
    fn lacks_old(&self, content: ContentId, size: u64) -> Result<bool, Fatal> {
        let history = &self.disk.history;
        Ok(!self.peers().is_empty()
            && !content.is_tree()
            && history.has_room_for_version(size)
            && !history.has_version(content)
            && self.index.holders_of_content(content, 1)?.is_empty()
            && !self.index.is_forgotten(content)?)
    }

    /// Ends the fetches that have failed, begins further ones, and notes when all is done.
    fn fetch_versions(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        for content in self.keeping.backfill.wanted.fetching() {
            let failure = self.contents.transfers.failure_of(content);
            // A fetch that is gone without a failure was ended by another part of the engine. It would otherwise keep
            // its place among the few fetches for ever.
            if failure.is_some() || !self.contents.transfers.fetching.contains(&content) {
                let wanted = &mut self.keeping.backfill.wanted;
                wanted.end_fetch(content);
                match failure {
                    // None of these says that the content is lost: its holder may be offline or busy for now.
                    None | Some(FetchFailure::NobodyReachable | FetchFailure::Busy) => {
                        wanted.rest(content, failure, now_ms);
                    }
                    // Old versions are kept only as far as possible. Retrying one that no host has, or that the disk
                    // refuses, would keep the alarm on for ever.
                    Some(_) => wanted.remove(content),
                }
                self.release_unwanted(Some(content));
            }
        }
        self.keeping.backfill.wanted.wake(now_ms);
        self.begin_version_fetches()?;
        let backfill = &mut self.keeping.backfill;
        // The search has seen all rows, and nothing is queued, being fetched or waiting for a retry (`due_ms`). Ending
        // earlier would abandon the missing versions: the search stops, the ticks that fetch them end, and the row by
        // which a restart resumes is dropped.
        if backfill.versions == Pass::Through && backfill.wanted.due_ms().is_none() {
            backfill.versions = Pass::Done;
            // The fetched versions may have filled the gap that the status shows.
            self.keeping.completeness = super::Completeness::default();
            self.drop_meta(VERSIONS_ROW)?;
        }
        Ok(())
    }

    fn begin_version_fetches(&mut self) -> Result<(), Fatal> {
        while let Some((content, size)) = self.keeping.backfill.wanted.next() {
            // Checked again, since the history may have filled while the content was queued.
            if self.lacks_old(content, size)? {
                self.keeping.backfill.wanted.begin_fetch(content, size);
                self.fetch_from(content, size, Vec::new());
            } else {
                self.keeping.backfill.wanted.remove(content);
            }
        }
        Ok(())
    }

    /// Moves a content that has arrived in staging into the history, if it was fetched as an old version.
    pub(in crate::engine) fn old_version_came(&mut self, content: ContentId) -> Result<(), Fatal> {
        // It was fetched for a file or a client, which expect it in staging.
        if !self.keeping.backfill.wanted.end_fetch(content) {
            return Ok(());
        }
        self.keeping.backfill.wanted.remove(content);
        // It was forgotten during the transfer, and must not come back.
        if self.index.is_forgotten(content)? {
            self.release_fetched(content);
        } else {
            self.keep_fetched(content)?;
        }
        self.begin_version_fetches()
    }

    /// Copies the next small files of the folder into the packs, as far as these have room.
    fn pack_small_files(&mut self) -> Result<(), Fatal> {
        let Pass::After(after) = self.keeping.backfill.small_files else { return Ok(()) };
        let records = self.index.records(after, PER_TICK)?;
        for (_, record) in &records {
            // An empty file has no bytes, and packs are only for small contents.
            if let Body::File { content, size: size @ 1..=INLINE_BYTES_MAX } = record.body
                // Full packs would make room by dropping old versions.
                && self.disk.history.has_room_in_packs(size)
                // A second copy in the history would only waste room.
                && !self.disk.history.has_version(content)
                // This checks the hash of the bytes, so a file that was edited meanwhile is skipped.
                && let Some(data) = self.whole_piece(content, size)?
            {
                self.disk.history.pack(content, &data);
                // This brings the next checkpoint nearer, as if the bytes had come in the log.
                self.lifecycle.bytes_since_checkpoint += size;
            }
        }
        if let Some((last, _)) = records.get(PER_TICK - 1) {
            self.keeping.backfill.small_files = Pass::After(Some(*last));
            return Ok(());
        }
        // The copies must be durable before the index says that they are made.
        self.disk.history.sync_packs();
        self.keeping.backfill.small_files = Pass::Done;
        self.set_meta(PACKED_ROW, &[])
    }

    /// The alarm that old versions are being fetched. Until it is gone, the next host must not be replaced, since it
    /// may have the last copies.
    pub(super) fn backfill_alarm(&self) -> Option<Alarm> {
        let Backfill { versions, missed_after, wanted, .. } = &self.keeping.backfill;
        let is_new = *missed_after == Index::ZERO;
        // A new node may lack any version that its search has yet to reach. A returning one usually lacks none, and has
        // the alarm only if it finds some. `load_backfill` takes the first step at once, so its search does not stay at
        // `After(None)`.
        let is_searching = is_new && matches!(versions, Pass::After(Some(_)));
        let is_at_work = is_searching || wanted.due_ms().is_some();
        is_at_work.then(|| {
            let text = format!(
                "{} is fetching the old versions of files from the other hosts: wait for that before you \
                 replace or remove another host",
                self.name
            );
            Alarm::new(ProblemKind::HistoryFilling, text)
        })
    }
}
