//! Small contents that came inside log entries or from peers, and are not placed yet.
//!
//! A file is placed some time after its entry is applied, and needs its bytes then. They wait in memory, in the *spool*
//! (a few unsynced scratch files), or in staging (a synced file for each, which costs as much as placing it).
//! `stage.rs` chooses among these.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};

use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::record::FileId;

use crate::engine::inbound::spool::Spool;

/// Most bytes kept in memory.
const INCOMING_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Small contents in memory until their files are placed, up to a bound. The rest is written to the spool during a
/// start, and to staging otherwise. Those of a large cut of a service all go to the spool. In both cases they are very
/// many, and a file for each would be slow.
///
/// Contents that staging refuses stay here beyond the bound, and the disk counts as full until they are written: the
/// log is the only other place that has them, and a checkpoint is about to truncate it.
#[derive(Debug, Default)]
pub(in crate::engine) struct Incoming {
    /// At most one content for each file: only its newest version is placed.
    bytes: BTreeMap<FileId, (ContentId, Vec<u8>)>,
    /// The number of bytes in memory.
    pub(in crate::engine) total: usize,
    pub(super) spool: Spool,
    /// Contents that went to staging after a power outage, in case the disk has lost their files. If a file proves
    /// sound, its content is removed from staging again.
    in_doubt: HashSet<ContentId>,
}

impl Incoming {
    pub(super) fn has_room_for(&self, data: &[u8]) -> bool {
        self.total + data.len() <= INCOMING_BYTES_MAX
    }

    /// Whether a small content of the greatest size would fit. Only then is a fetch allowed to bring its bytes into
    /// memory. Otherwise they could arrive without room, and would have to be fetched again.
    pub(super) fn has_room_for_any(&self) -> bool {
        u64::try_from(INCOMING_BYTES_MAX.saturating_sub(self.total))
            .is_ok_and(|room| room >= INLINE_BYTES_MAX)
    }

    /// Keeps the content of a file in memory, in place of any former one. The caller checks the bound.
    pub(super) fn insert(&mut self, id: FileId, content: ContentId, data: Vec<u8>) {
        self.remove(id);
        self.total += data.len();
        self.bytes.insert(id, (content, data));
    }

    pub(super) fn remove(&mut self, id: FileId) {
        if let Some((_, data)) = self.bytes.remove(&id) {
            self.total -= data.len();
        }
        self.spool.remove(id);
    }

    pub(in crate::engine) fn has(&self, id: FileId, content: ContentId) -> bool {
        self.in_memory(id, content).is_some() || self.spool.has(id, content)
    }

    /// The bytes for a file, if they are this content and not those of another version.
    pub(in crate::engine) fn get(&self, id: FileId, content: ContentId) -> Option<Cow<'_, [u8]>> {
        let spooled = || self.spool.read(id, content).map(Cow::Owned);
        self.in_memory(id, content).map(Cow::Borrowed).or_else(spooled)
    }

    fn in_memory(&self, id: FileId, content: ContentId) -> Option<&[u8]> {
        let (found, data) = self.bytes.get(&id)?;
        (*found == content).then_some(data.as_slice())
    }

    /// Takes out the bytes of a version that will not be placed, if they are this content, so that the caller can put
    /// them into the history. Bytes that the spool cannot read are dropped too, and `None` is returned.
    /// If they stayed, a checkpoint would fail to move them to staging, and could not truncate the log.
    pub(in crate::engine) fn take(&mut self, id: FileId, content: ContentId) -> Option<Vec<u8>> {
        if self.spool.has(id, content) {
            let data = self.spool.read(id, content);
            self.spool.remove(id);
            return data;
        }
        self.in_memory(id, content)?;
        let (_, data) = self.bytes.remove(&id)?;
        self.total -= data.len();
        Some(data)
    }

    /// Notes a content that went to staging and may turn out not to be needed.
    pub(super) fn insert_in_doubt(&mut self, content: ContentId) {
        self.in_doubt.insert(content);
    }

    /// Forgets that a content in staging may not be needed. Returns whether it was noted so.
    pub(super) fn remove_in_doubt(&mut self, content: ContentId) -> bool {
        self.in_doubt.remove(&content)
    }

    /// Whether staging has contents that may turn out not to be needed.
    pub(in crate::engine) fn has_doubts(&self) -> bool {
        !self.in_doubt.is_empty()
    }

    /// The files whose contents are here.
    pub(in crate::engine) fn files(&self) -> impl Iterator<Item = FileId> {
        self.bytes.keys().copied().chain(self.spool.iter().map(|(id, _)| id))
    }

    /// The first content in memory, or else in the spool. A checkpoint moves them all to staging before it truncates
    /// the log, since neither place outlasts the process.
    pub(in crate::engine) fn first(&self) -> Option<(FileId, ContentId)> {
        let in_memory = self.bytes.iter().map(|(id, (content, _))| (*id, *content));
        in_memory.chain(self.spool.iter()).next()
    }
}
