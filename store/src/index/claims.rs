//! What the committed index says about contents: whether a file, the list of versions or a snapshot needs them.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::{HistoryFilter, HistoryKey, HistoryRow, Reason};
use pickbox_types::interim::{self, InterimVersion};
use pickbox_types::kept_cuts::KeptCuts;
use pickbox_types::name::RelPath;
use pickbox_types::past::PinnedContent;
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::services::{ServiceRecord, Services};
use pickbox_types::snapshots::{NamedSnapshot, SnapshotSet};
use redb::{ReadOnlyTable, ReadableTable, TableError};

use super::change_rows::{self, BY_PIN, row_key};
use super::error::IndexError;
use super::past_pins::{PinRange, pins};
use super::state::State;
use super::tables::{self, LIVE, STATE};
use super::{Reader, STATE_ROW};

/// Current files, pins and rows that are looked at for one content.
const HOLDERS_MAX: usize = 256;
const PINS_MAX: usize = 1_024;
const ROWS_MAX: usize = 8;
/// A path with so many old versions is busy.
const BUSY_ROWS: usize = 3;

type CommittedRows = ReadOnlyTable<&'static [u8], &'static [u8]>;
type CommittedKeys = ReadOnlyTable<&'static [u8], ()>;

/// The index as of one commit. It is empty before the first.
pub(crate) struct Claims(Option<ClaimTables>);

struct ClaimTables {
    records: ReadOnlyTable<u128, &'static [u8]>,
    names: ReadOnlyTable<tables::PlaceKey, u128>,
    contents: ReadOnlyTable<(&'static [u8; 32], u128), ()>,
    history: CommittedRows,
    history_keys: CommittedKeys,
    changes: CommittedRows,
    change_keys: CommittedKeys,
    snapshots: Arc<SnapshotSet>,
    services: Services,
    /// The time of the last change.
    newest_ms: u64,
    /// The newest snapshot that was made with `--copy`.
    copied: Option<Index>,
}

/// An old content that a kept cut has.
#[derive(Debug)]
pub(crate) struct CutClaim {
    /// The position of its service.
    pub(crate) service: usize,
    pub(crate) content: ContentId,
    /// The entries at which it was current.
    pub(crate) life: Range<Index>,
    /// The time from its end to the last change of the folder.
    pub(crate) age_ms: u64,
}

impl fmt::Debug for Claims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Claims")
    }
}

impl Reader {
    /// The claims as of the last commit.
    pub(crate) fn claims(&self) -> Result<Claims, IndexError> {
        let txn = self.begin()?;
        // An index of a former version has no pins until this version has committed to it.
        let change_keys = match txn.open_table(LIVE.change_keys) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(Claims(None)),
            other => other?,
        };
        let state = txn.open_table(STATE)?.get(STATE_ROW)?.map(|row| State::from_row(row.value()));
        let State { snapshots, services, past, .. } = state.transpose()?.unwrap_or_default();
        Ok(Claims(Some(ClaimTables {
            records: txn.open_table(LIVE.records)?,
            names: txn.open_table(LIVE.names)?,
            contents: txn.open_table(LIVE.contents)?,
            history: txn.open_table(LIVE.history)?,
            history_keys: txn.open_table(LIVE.history_keys)?,
            changes: txn.open_table(LIVE.changes)?,
            change_keys,
            copied: snapshots.newest_copied(),
            snapshots,
            services,
            newest_ms: past.newest_ms,
        })))
    }
}

impl Claims {
    /// The same claims as if these snapshots were deleted.
    pub(crate) fn without(mut self, ending: &[NamedSnapshot]) -> Self {
        if let Some(tables) = self.0.as_mut().filter(|_| !ending.is_empty()) {
            tables.snapshots = Arc::new(tables.snapshots.without(|it| ending.contains(it)));
            tables.copied = tables.snapshots.newest_copied();
        }
        self
    }

    /// Whether no version that knows snapshots has committed to the index yet.
    pub(crate) fn predates_snapshots(&self) -> bool {
        self.0.is_none()
    }

    /// Whether a current file has a content whose hash begins with these bytes.
    pub(crate) fn is_current(&self, prefix: &[u8]) -> Result<bool, IndexError> {
        let Some(tables) = &self.0 else { return Ok(false) };
        let mut least = [0; 32];
        least.iter_mut().zip(prefix).for_each(|(byte, given)| *byte = *given);
        let first = tables.contents.range((&least, 0)..)?.next().transpose()?;
        Ok(first.is_some_and(|(key, _)| key.value().0.starts_with(prefix)))
    }

    /// Whether a current file of a service has a content.
    pub(crate) fn is_current_in_service(&self, content: ContentId) -> Result<bool, IndexError> {
        let Some(tables) = &self.0 else { return Ok(false) };
        for row in
            tables.contents.range((&content.0, 0)..=(&content.0, u128::MAX))?.take(HOLDERS_MAX)
        {
            let (mut file, mut names) = (FileId::from_number(row?.0.value().1), Vec::new());
            while file != FileId::ROOT
                && let Some(record) = tables::record(&tables.records, file)?
            {
                names.push(record.name);
                file = record.parent;
            }
            if self.is_of_service(&RelPath::root().join_all(names.iter().rev())) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the list of versions has a content whose hash begins with these bytes.
    pub(crate) fn is_listed(&self, prefix: &[u8]) -> Result<bool, IndexError> {
        let Some(tables) = &self.0 else { return Ok(false) };
        let prefix = [b"c", prefix].concat();
        let first = tables.history_keys.range(prefix.as_slice()..)?.next().transpose()?;
        Ok(first.is_some_and(|(key, _)| key.value().starts_with(&prefix)))
    }

    /// Whether a snapshot needs a content in the history: a file has lost it, or the snapshot was made with `--copy`.
    pub(crate) fn is_pinned(&self, content: ContentId) -> Result<bool, IndexError> {
        let Some(tables) = &self.0 else { return Ok(false) };
        if !tables.pins(content, 1)?.is_empty() {
            return Ok(true);
        }
        let Some(copied) = tables.copied else { return Ok(false) };
        Ok(tables.current_since(content)?.is_some_and(|since| since <= copied))
    }

    /// The indices at which a snapshot has this content.
    pub(crate) fn spans_of(&self, content: ContentId) -> Result<Vec<Range<Index>>, IndexError> {
        let Some(tables) = &self.0 else { return Ok(Vec::new()) };
        let ended = tables.pins(content, PINS_MAX)?.into_iter().map(|pin| pin.began..pin.until);
        let current = tables.current_since(content)?.map(|since| since..Index::new(u64::MAX));
        Ok(ended.chain(current).collect())
    }

    /// The row that gives a content its best claim: the newest that is the last of its path, or else the newest.
    pub(crate) fn row_of(&self, content: ContentId) -> Result<Option<HistoryRow>, IndexError> {
        let Some(tables) = &self.0 else { return Ok(None) };
        let keys = tables.newest_keys(&HistoryFilter::Content(content), ROWS_MAX)?;
        let mut newest = None;
        for key in &keys {
            let Some(row) = tables::history_row(&tables.history, *key)? else { continue };
            if keys.len() == 1 || tables.newest_keys(&HistoryFilter::Path(&row.path), 1)? == [*key]
            {
                return Ok(Some(row));
            }
            newest.get_or_insert(row);
        }
        Ok(newest)
    }

    /// Whether a version was displaced by an earlier and smaller one of its file, which is still current.
    pub(crate) fn was_reverted_to_smaller(&self, row: &HistoryRow) -> Result<bool, IndexError> {
        let (Some(tables), Body::File { size: displaced, .. }) = (&self.0, &row.body) else {
            return Ok(false);
        };
        let record =
            tables::record(&tables.records, row.file)?.filter(|it| it.made() == row.key.index);
        match record.map(|record| record.body) {
            Some(Body::File { size: size @ 1.., content }) if size < *displaced => {
                Ok(self.row_of(content)?.is_some_and(|earlier| earlier.file == row.file))
            }
            _ => Ok(false),
        }
    }

    /// Whether the tree has an entry at this path.
    pub(crate) fn has_path(&self, path: &RelPath) -> Result<bool, IndexError> {
        let Some(tables) = &self.0 else { return Ok(false) };
        Ok(tables::resolve(&tables.names, path)?.is_some())
    }

    /// The kept cuts, if there are any.
    pub(crate) fn kept_cuts(&self) -> Option<&KeptCuts> {
        Some(self.0.as_ref()?.snapshots.cuts()).filter(|it| !it.all().is_empty())
    }

    /// Whether a path is in the directory of a service.
    pub(crate) fn is_of_service(&self, path: &RelPath) -> bool {
        self.0.as_ref().is_some_and(|tables| tables.services.position_above(path).is_some())
    }

    /// Visits the contents that the kept cuts have in states that have ended.
    pub(crate) fn each_of_cuts(
        &self,
        mut visit: impl FnMut(CutClaim) -> Result<(), IndexError>,
    ) -> Result<(), IndexError> {
        let Some(tables) = &self.0 else { return Ok(()) };
        for key in tables.change_keys.range(BY_PIN..)? {
            let (key, _) = key?;
            if !key.value().starts_with(BY_PIN) {
                break;
            }
            let row = change_rows::referenced(&tables.changes, row_key(key.value())?)?;
            let (head, Some(before)) = (row.head, row.before) else { continue };
            let life = before.changed..head.key.index;
            if let Body::File { size: 1.., content } = before.body
                && tables.snapshots.cuts().first_in(life.clone()).is_some()
                && let Some(service) =
                    tables.services.position_above(&head.from.unwrap_or(head.path))
            {
                visit(CutClaim {
                    service,
                    content,
                    life,
                    age_ms: tables.newest_ms.saturating_sub(head.wall_ms),
                })?;
            }
        }
        Ok(())
    }

    /// The interim version with this content, if it is one.
    pub(crate) fn interim(&self, content: ContentId) -> Result<Option<InterimVersion>, IndexError> {
        let Some(tables) = &self.0 else { return Ok(None) };
        let [key] = tables.newest_keys(&HistoryFilter::Content(content), 2)?[..] else {
            return Ok(None);
        };
        let Some(HistoryRow { path, file, attributes, body: Body::File { size, .. }, .. }) =
            tables::history_row(&tables.history, key)?
                .filter(|row| !row.is_in_cut(tables.snapshots.cuts(), &tables.services))
        else {
            return Ok(None);
        };
        let keys = tables.newest_keys(&HistoryFilter::Path(&path), 2 * interim::TIMES_MAX)?;
        let mut replaced_ms = Vec::new();
        for key in keys.into_iter().skip_while(|it| *it != key).take(interim::TIMES_MAX) {
            match tables::history_row(&tables.history, key)? {
                Some(row) if row.reason == Reason::Replaced => replaced_ms.push(row.wall_ms),
                _ => break,
            }
        }
        let has_cuts =
            |it: &ServiceRecord| path.is_within(&it.directory) && it.was_cut_at(key.index);
        let is_interim = if tables.services.all().iter().any(has_cuts) {
            interim::is_interim_under_cuts
        } else {
            interim::is_interim
        };
        let is_free = is_interim(size, &replaced_ms)
            && !self.is_current(&content.0)?
            && !self.is_pinned(content)?;
        Ok(match tables::record(&tables.records, file)? {
            Some(Record { body: Body::File { content: current, .. }, attributes: now, .. })
                if is_free && now.has_rights_of(&attributes) && tables.is_at(file, &path)? =>
            {
                Some(InterimVersion { path, current })
            }
            _ => None,
        })
    }

    /// Whether a path has several old versions in the list.
    pub(crate) fn is_busy(&self, path: &RelPath) -> Result<bool, IndexError> {
        let Some(tables) = &self.0 else { return Ok(false) };
        Ok(tables.newest_keys(&HistoryFilter::Path(path), BUSY_ROWS)?.len() == BUSY_ROWS)
    }
}

impl ClaimTables {
    fn is_at(&self, mut file: FileId, path: &RelPath) -> Result<bool, IndexError> {
        for name in path.as_bytes().rsplit(|byte| *byte == b'/') {
            match tables::record(&self.records, file)? {
                Some(record) if record.name.as_bytes() == name => file = record.parent,
                _ => return Ok(false),
            }
        }
        Ok(file == FileId::ROOT)
    }

    fn pins(&self, content: ContentId, limit: usize) -> Result<Vec<PinnedContent>, IndexError> {
        pins((&self.changes, &self.change_keys), &self.snapshots, PinRange::Of(content), limit)
    }

    /// The first entry since which one of the current files has had this content.
    fn current_since(&self, content: ContentId) -> Result<Option<Index>, IndexError> {
        let mut made = Vec::new();
        for row in self.contents.range((&content.0, 0)..=(&content.0, u128::MAX))?.take(HOLDERS_MAX)
        {
            let id = FileId::from_number(row?.0.value().1);
            made.extend(tables::record(&self.records, id)?.map(|record| record.made()));
        }
        Ok(made.into_iter().min())
    }

    fn newest_keys(
        &self,
        of: &HistoryFilter<'_>,
        limit: usize,
    ) -> Result<Vec<HistoryKey>, IndexError> {
        let first = of.prefix();
        let last = [first.as_slice(), &[u8::MAX; 12]].concat();
        let keys = self.history_keys.range(first.as_slice()..=last.as_slice())?;
        let read = keys.rev().take(limit).map(|row| {
            let key =
                row?.0.value().strip_prefix(first.as_slice()).and_then(HistoryKey::from_bytes);
            key.ok_or(IndexError::Corrupt("a history key"))
        });
        read.collect()
    }
}
