//! What the mirror has written into its directory. After a restart, this tells its own former files from local
//! changes, and saves reading the unchanged ones.
//!
//! The file is a series of records that is only appended to, and rewritten when most of them are outdated. Losing
//! records is safe: files are then read again, and at worst moved aside instead of deleted.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use pickbox_raft::core::ids::{ClusterId, Index};
use pickbox_store::folder::Stat;
use pickbox_store::name::RelPath;
use pickbox_store::record::Body;
use serde::{Deserialize, Serialize};

use super::state::replace_file;

const FILE: &str = "mirror.files";
/// The first bytes of the file. One that begins otherwise counts as empty.
const HEADER: &[u8] = b"pickbox mirror files 1\n";
/// Outdated records that never cause a rewrite.
const SLACK_RECORDS: usize = 4096;

/// Names one tree of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TreePosition {
    pub(super) cluster: ClusterId,
    pub(super) epoch: u32,
    pub(super) index: Index,
}

impl TreePosition {
    /// Whether this is an older tree of the same cluster.
    pub(super) fn is_before(self, other: Self) -> bool {
        self.cluster == other.cluster && (self.epoch, self.index) < (other.epoch, other.index)
    }
}

/// An entry as the mirror left it.
#[derive(Clone, Debug)]
pub(super) struct WrittenEntry {
    pub(super) body: Body,
    pub(super) stat: Stat,
    /// Whether this process gave it the attributes that are wanted now.
    pub(super) has_attributes: bool,
}

#[derive(Serialize, Deserialize)]
enum LedgerRecord {
    /// This content is about to be renamed to the path.
    Intended(RelPath, Body),
    Written(RelPath, Body, Stat),
    Gone(RelPath),
    /// This tree is about to be written.
    Position(TreePosition),
}

#[derive(Debug)]
pub(super) struct WrittenFiles {
    path: PathBuf,
    entries: BTreeMap<RelPath, WrittenEntry>,
    intended: BTreeMap<RelPath, Body>,
    position: Option<TreePosition>,
    unsaved: Vec<u8>,
    /// The records in the file and in `unsaved`.
    record_count: usize,
    /// `None` if the file may end in half a record.
    file: Option<File>,
}

impl WrittenFiles {
    pub(super) fn load(state: &Path) -> io::Result<Self> {
        let path = state.join(FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        let (entries, intended) = (BTreeMap::new(), BTreeMap::new());
        let mut ledger = Self {
            path,
            entries,
            intended,
            position: None,
            unsaved: Vec::new(),
            record_count: 0,
            file: None,
        };
        let mut rest = bytes.strip_prefix(HEADER).unwrap_or_default();
        while let Ok((record, after)) = postcard::take_from_bytes(rest) {
            ledger.apply(record);
            rest = after;
        }
        Ok(ledger)
    }

    pub(super) fn entries(&self) -> &BTreeMap<RelPath, WrittenEntry> {
        &self.entries
    }

    pub(super) fn position(&self) -> Option<TreePosition> {
        self.position
    }

    pub(super) fn advance(&mut self, position: TreePosition) {
        self.add(LedgerRecord::Position(position));
    }

    /// The contents that the mirror may have left at a path.
    pub(super) fn bodies(&self, path: &RelPath) -> impl Iterator<Item = &Body> + use<'_> {
        self.entries.get(path).map(|entry| &entry.body).into_iter().chain(self.intended.get(path))
    }

    pub(super) fn intend(&mut self, path: &RelPath, body: &Body) {
        self.add(LedgerRecord::Intended(path.clone(), body.clone()));
    }

    /// Records an entry whose content came from the cluster.
    pub(super) fn note(&mut self, path: &RelPath, body: &Body, stat: Stat) {
        let known = self.entries.get(path);
        if !known.is_some_and(|known| known.body == *body && known.stat.same_to_ctime(&stat)) {
            self.add(LedgerRecord::Written(path.clone(), body.clone(), stat));
        }
    }

    /// Records an entry that is exactly as wanted.
    pub(super) fn settle(&mut self, path: &RelPath, body: &Body, stat: Stat) {
        self.note(path, body, stat);
        if let Some(entry) = self.entries.get_mut(path) {
            (entry.stat, entry.has_attributes) = (stat, true);
        }
    }

    /// Records that other attributes may be wanted now.
    pub(super) fn unsettle(&mut self, path: &RelPath) {
        if let Some(entry) = self.entries.get_mut(path) {
            entry.has_attributes = false;
        }
    }

    pub(super) fn forget(&mut self, path: &RelPath) {
        if self.bodies(path).next().is_some() {
            self.add(LedgerRecord::Gone(path.clone()));
        }
    }

    /// Writes the new records, without waiting for the disk.
    pub(super) fn save(&mut self) -> io::Result<()> {
        let needed = self.entries.len() + self.intended.len();
        let unsaved = std::mem::take(&mut self.unsaved);
        if let Some(mut file) =
            self.file.take().filter(|_| self.record_count <= 3 * needed + SLACK_RECORDS)
        {
            file.write_all(&unsaved)?;
            self.file = Some(file);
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
        }
        for (path, body) in &self.intended {
            encode(&LedgerRecord::Intended(path.clone(), body.clone()), &mut bytes);
        }
        (self.file, self.record_count) = (Some(replace_file(&self.path, &bytes)?), needed);
        Ok(())
    }

    /// Writes the new records, and waits for the disk.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.save()?;
        self.file.as_ref().map_or(Ok(()), File::sync_data)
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
                self.entries.insert(path, WrittenEntry { body, stat, has_attributes: false });
            }
            LedgerRecord::Position(position) => self.position = Some(position),
            LedgerRecord::Gone(path) => {
                self.intended.remove(&path);
                self.entries.remove(&path);
            }
        }
    }
}

fn encode(record: &LedgerRecord, bytes: &mut Vec<u8>) {
    bytes.extend(postcard::to_allocvec(record).unwrap_or_default());
}
