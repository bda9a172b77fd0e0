//! Simulates a power cut on a journaling file system with delayed allocation, such as ext4 or xfs.
//!
//! Names, modes and times return to a state between the last sync of any file and the cut; changes
//! are kept in order. The bytes of a file are those of its last sync or, page by page, newer ones.
//! A file that was never synced is complete or empty (measured on ext4: a rename without a sync
//! leaves size 0).
//!
//! A write that `fdatasync` has stored keeps its bytes, even if it shows in neither size nor times. That outcome is left
//! out for other writes: it counts as corruption (`docs/reference/guarantees.md`), and no content rots here.

use std::collections::BTreeMap;

use super::volume::{Data, Id, InodeContent, Inodes, Volume};

/// Most states to which a power cut may return.
pub(super) const SNAPSHOTS_MAX: usize = 48;
/// The unit in which bytes are written to the disk.
const PAGE_BYTES: usize = 4096;

impl Volume {
    /// Simulates a power cut. `dice(n)` returns a number below n.
    pub(super) fn cut_power(&mut self, dice: &mut dyn FnMut(u64) -> u64) {
        let mut moment = |snapshots: &[Inodes]| {
            let moments = u64::try_from(snapshots.len()).unwrap_or(1);
            snapshots.get(usize::try_from(dice(moments.max(1))).unwrap_or(0)).cloned()
        };
        if let Some(mut inodes) = moment(&self.snapshots) {
            if let Some(disk) = self.system_disk
                && let Some(other) = moment(&self.snapshots)
            {
                disk.copy(&other, &mut inodes);
            }
            self.inodes = inodes;
        }
        let mut data = std::mem::take(&mut self.data);
        self.keep_reachable();
        for (id, inode) in &self.inodes {
            if matches!(inode.content, InodeContent::File) {
                let mut found = data.remove(id).unwrap_or_default();
                if found.edited.is_some_and(|edited| inode.ctime < edited)
                    && let Some(old) =
                        found.synced.as_ref().filter(|it| it.len() == found.now.len())
                {
                    found.now.clone_from(old);
                }
                if self.leaves_short_files {
                    shorten(&mut found, dice);
                }
                let now = left_of(found, dice);
                let synced = Some(now.clone());
                self.data.insert(*id, Data { now, synced, edited: None });
            }
        }
        self.links.clear();
        for (id, inode) in &self.inodes {
            if let InodeContent::Directory { entries, .. } = &inode.content {
                let of = |(name, entry): (&Vec<u8>, &super::volume::DirEntry)| {
                    (entry.link, (*id, name.clone()))
                };
                self.links.extend(entries.iter().map(of));
            }
        }
        self.opens.clear();
        self.queues.clear();
        self.booted_ns = self.booted_ns.map(|_| self.clock_ns);
        self.boot += 1;
        self.life += 1;
        self.commit();
    }

    /// Deletes inodes without a name, since nothing is open any more.
    fn keep_reachable(&mut self) {
        let (mut kept, mut counts) = (Inodes::new(), BTreeMap::<Id, u32>::new());
        let mut waiting = vec![Self::ROOT];
        while let Some(id) = waiting.pop() {
            let Some(inode) = self.inodes.get(&id) else { continue };
            *counts.entry(id).or_default() += 1;
            if kept.insert(id, inode.clone()).is_some() {
                continue;
            }
            if let InodeContent::Directory { entries, .. } = &inode.content {
                waiting.extend(entries.values().map(|entry| entry.id));
            }
        }
        self.inodes = kept;
    }
}

/// Often drops a part of what was appended since the last sync.
fn shorten(data: &mut Data, dice: &mut dyn FnMut(u64) -> u64) {
    let appended = data.now.strip_prefix(data.synced.as_deref().unwrap_or_default());
    let appended = u64::try_from(appended.map_or(0, <[u8]>::len)).unwrap_or(0);
    if appended > 0 && dice(2) == 0 {
        data.now.truncate(data.now.len() - usize::try_from(dice(appended)).unwrap_or(0));
    }
}

fn left_of(data: Data, dice: &mut dyn FnMut(u64) -> u64) -> Vec<u8> {
    let Data { now, synced, .. } = data;
    let Some(mut bytes) = synced else {
        return if dice(2) == 0 { now } else { Vec::new() };
    };
    if bytes == now {
        return now;
    }
    if now.len() <= PAGE_BYTES || bytes.len() != now.len() {
        return if dice(2) == 0 { now } else { bytes };
    }
    for (old, new) in bytes.chunks_mut(PAGE_BYTES).zip(now.chunks(PAGE_BYTES)) {
        if old.len() == new.len() && dice(2) == 0 {
            old.copy_from_slice(new);
        }
    }
    bytes
}
