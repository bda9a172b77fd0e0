//! What was written into a kept directory. After a restart, this tells its own former files from local
//! changes, and saves reading the unchanged ones.
//!
//! The file is a series of records that is only appended to, and rewritten when most of them are outdated. Losing
//! records is safe: files are then read again, and at worst moved aside instead of deleted.

use std::collections::BTreeMap;
use std::io;

use pickbox_fs::{Dir, File, FolderError};
use pickbox_raft_core::ids::{ClusterId, Index};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::Depth;
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;
use serde::{Deserialize, Serialize};

use crate::attributes::{HostRights, RightsMark};
use crate::failure::CopyFailure;
use crate::tree::{WantedEntry, below, take_moved};

const FILE: &str = "mirror.files";
/// The first bytes of the file. One that begins otherwise counts as empty.
const HEADER: &[u8] = b"pickbox mirror files 1\n";
/// Outdated records that never cause a rewrite.
const SLACK_RECORDS: usize = 4096;

/// Names one tree of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreePosition {
    /// The cluster.
    pub cluster: ClusterId,
    /// The number of its forced recoveries. Indices of different epochs cannot be compared.
    pub epoch: u32,
    /// The last entry that the tree includes.
    pub index: Index,
}

impl TreePosition {
    /// Whether this is an older tree of the same cluster.
    #[must_use]
    pub fn is_before(self, other: Self) -> bool {
        self.cluster == other.cluster && (self.epoch, self.index) < (other.epoch, other.index)
    }
}

/// An entry as it was left.
#[derive(Clone, Debug)]
pub(crate) struct WrittenEntry {
    pub(crate) body: Body,
    pub(crate) stat: Stat,
    /// The attributes that it was given, if they are known.
    pub(crate) mark: Option<RightsMark>,
    /// Whether the next run may rely on that.
    is_mark_lasting: bool,
}

#[derive(Serialize, Deserialize)]
enum LedgerRecord {
    /// This content is about to be renamed to the path.
    Intended(RelPath, Body),
    Written(RelPath, Body, Stat),
    Gone(RelPath),
    /// This tree is about to be written.
    Position(TreePosition),
    /// The entry before this record got these attributes.
    Marked(RightsMark),
    /// All that was at and below each of these paths is at the other one now.
    Exchanged(RelPath, RelPath),
}

#[derive(Debug)]
pub(crate) struct WrittenFiles {
    state: Dir,
    entries: BTreeMap<RelPath, WrittenEntry>,
    intended: BTreeMap<RelPath, Body>,
    position: Option<TreePosition>,
    unsaved: Vec<u8>,
    /// The records in the file and in `unsaved`.
    record_count: usize,
    /// The file and its length; `None` if it may end in half a record.
    file: Option<(File, u64)>,
}

impl WrittenFiles {
    pub(crate) fn load(state: &Dir) -> Result<Self, CopyFailure> {
        let file = match state.open_ours(&Name::made(FILE.to_owned())) {
            Err(FolderError::Absent(_)) => None,
            opened => Some(opened?),
        };
        let size = file.as_ref().map_or(Ok(0), |file| file.stat().map(|stat| stat.size));
        let size = size.map_err(io::Error::from)?;
        let mut bytes = vec![0; usize::try_from(size).unwrap_or(0)];
        file.iter().try_for_each(|file| file.read_exact_at(&mut bytes, 0))?;
        let mut ledger = Self {
            state: state.reopen()?,
            entries: BTreeMap::new(),
            intended: BTreeMap::new(),
            position: None,
            unsaved: Vec::new(),
            record_count: 0,
            file: None,
        };
        let Some(mut rest) = bytes.strip_prefix(HEADER) else { return Ok(ledger) };
        let mut latest = None;
        while let Ok((record, after)) = postcard::take_from_bytes(rest) {
            match &record {
                LedgerRecord::Written(path, ..) => latest = Some(path.clone()),
                LedgerRecord::Marked(mark) => {
                    if let Some(entry) = latest.take().and_then(|it| ledger.entries.get_mut(&it)) {
                        (entry.mark, entry.is_mark_lasting) = (Some(*mark), true);
                    }
                }
                _ => {}
            }
            ledger.record_count += usize::from(!matches!(record, LedgerRecord::Marked(_)));
            ledger.apply(record);
            rest = after;
        }
        ledger.file = file.filter(|_| rest.is_empty()).map(|file| (file, size));
        Ok(ledger)
    }

    pub(crate) fn entries(&self) -> &BTreeMap<RelPath, WrittenEntry> {
        &self.entries
    }

    pub(crate) fn position(&self) -> Option<TreePosition> {
        self.position
    }

    pub(crate) fn advance(&mut self, position: TreePosition) {
        self.add(LedgerRecord::Position(position));
    }

    /// The contents that may have been left at a path.
    pub(crate) fn bodies(&self, path: &RelPath) -> impl Iterator<Item = &Body> + use<'_> {
        self.entries.get(path).map(|entry| &entry.body).into_iter().chain(self.intended.get(path))
    }

    pub(crate) fn intend(&mut self, path: &RelPath, body: &Body) {
        self.add(LedgerRecord::Intended(path.clone(), body.clone()));
    }

    /// Records an entry whose content came from the cluster.
    pub(crate) fn note(&mut self, path: &RelPath, body: &Body, stat: Stat) {
        let known = self.entries.get(path);
        if !known.is_some_and(|known| known.body == *body && known.stat.same_to_ctime(&stat)) {
            self.add(LedgerRecord::Written(path.clone(), body.clone(), stat));
        }
    }

    /// Records an entry that is exactly as wanted.
    pub(crate) fn settle(
        &mut self,
        path: &RelPath,
        wanted: &WantedEntry,
        stat: Stat,
        rights: &HostRights,
    ) {
        let (mark, is_mark_lasting) = (rights.mark(wanted), rights.are_marks_lasting());
        let is_stored = self.entries.get(path).is_some_and(|known| {
            known.body == wanted.body
                && known.stat.same_to_ctime(&stat)
                && known.mark.filter(|_| known.is_mark_lasting) == is_mark_lasting.then_some(mark)
        });
        if !is_stored {
            self.add(LedgerRecord::Written(path.clone(), wanted.body.clone(), stat));
            if is_mark_lasting {
                encode(&LedgerRecord::Marked(mark), &mut self.unsaved);
            }
        }
        if let Some(entry) = self.entries.get_mut(path) {
            (entry.stat, entry.mark, entry.is_mark_lasting) = (stat, Some(mark), is_mark_lasting);
        }
    }

    /// Notes that a further link has changed the metadata of a file that is about to go.
    pub(crate) fn note_linked(&mut self, path: &RelPath, stat: Stat) {
        if let Some(entry) = self.entries.get_mut(path) {
            entry.stat = stat;
        }
    }

    pub(crate) fn exchange(&mut self, one: &RelPath, other: &RelPath) {
        self.add(LedgerRecord::Exchanged(one.clone(), other.clone()));
    }

    /// Forgets all that is below a path.
    pub(crate) fn forget_below(&mut self, top: &RelPath) {
        let paths: Vec<RelPath> = below(&self.entries, top, Depth::All).cloned().collect();
        for path in &paths {
            self.forget(path);
        }
    }

    pub(crate) fn forget(&mut self, path: &RelPath) {
        if self.bodies(path).next().is_some() {
            self.add(LedgerRecord::Gone(path.clone()));
        }
    }

    /// Writes the new records, without waiting for the disk.
    pub(crate) fn save(&mut self) -> Result<(), CopyFailure> {
        let needed = self.entries.len() + self.intended.len();
        let unsaved = std::mem::take(&mut self.unsaved);
        if let Some((file, size)) =
            self.file.take().filter(|_| self.record_count <= 3 * needed + SLACK_RECORDS)
        {
            file.write_all_at(&unsaved, size)?;
            self.file = Some((file, size + length(&unsaved)));
            return Ok(());
        }
        let mut bytes = HEADER.to_vec();
        if let Some(position) = self.position {
            encode(&LedgerRecord::Position(position), &mut bytes);
        }
        for (path, entry) in &self.entries {
            encode(
                &LedgerRecord::Written(path.clone(), entry.body.clone(), entry.stat),
                &mut bytes,
            );
            if let Some(mark) = entry.mark.filter(|_| entry.is_mark_lasting) {
                encode(&LedgerRecord::Marked(mark), &mut bytes);
            }
        }
        for (path, body) in &self.intended {
            encode(&LedgerRecord::Intended(path.clone(), body.clone()), &mut bytes);
        }
        (self.file, self.record_count) = (Some((self.replace(&bytes)?, length(&bytes))), needed);
        Ok(())
    }

    /// Replaces the file durably.
    fn replace(&self, bytes: &[u8]) -> Result<File, CopyFailure> {
        let [name, unfinished] = [FILE.to_owned(), format!("{FILE}.tmp")].map(Name::made);
        let file = self.state.create_anew(&unfinished)?;
        file.write_all_at(bytes, 0)?;
        file.sync_all()?;
        match self.state.exchange(&unfinished, &self.state, &name) {
            Err(FolderError::Absent(_)) => {
                self.state.rename_no_replace(&unfinished, &self.state, &name)?;
            }
            exchanged => exchanged.and_then(|()| self.state.unlink(&unfinished))?,
        }
        self.state.sync()?;
        Ok(file)
    }

    /// Writes the new records, and waits for the disk.
    pub(crate) fn sync(&mut self) -> Result<(), CopyFailure> {
        self.save()?;
        Ok(self.file.as_ref().map_or(Ok(()), |(file, _)| file.sync_data())?)
    }

    fn add(&mut self, record: LedgerRecord) {
        encode(&record, &mut self.unsaved);
        self.record_count += 1;
        self.apply(record);
    }

    fn apply(&mut self, record: LedgerRecord) {
        match record {
            LedgerRecord::Intended(path, body) => drop(self.intended.insert(path, body)),
            LedgerRecord::Written(path, body, stat) => {
                self.intended.remove(&path);
                self.entries
                    .insert(path, WrittenEntry { body, stat, mark: None, is_mark_lasting: false });
            }
            LedgerRecord::Position(position) => self.position = Some(position),
            LedgerRecord::Marked(_) => {}
            LedgerRecord::Exchanged(one, other) => {
                // One may lie within the other, which is the top then.
                let (inner, outer) = if one.is_root() { (other, one) } else { (one, other) };
                let moved = [(&inner, &outer), (&outer, &inner)]
                    .map(|(from, to)| take_moved(&mut self.entries, from, to));
                self.entries.extend(moved.into_iter().flatten());
            }
            LedgerRecord::Gone(path) => {
                self.intended.remove(&path);
                self.entries.remove(&path);
            }
        }
    }
}

fn encode(record: &LedgerRecord, bytes: &mut Vec<u8>) {
    bytes.extend(postcard::to_vec(record).unwrap_or_default());
}

fn length(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}
