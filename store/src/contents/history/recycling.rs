//! Makes room in the packs. A pack is *recycled*: what is still needed moves to the newest pack or becomes an object,
//! and the file is deleted.
//!
//! The packs with the most displaced contents go first, so a busy file does not push out the copies of quiet ones. Only
//! if that is not enough, the copies of current files are given up, the oldest first.

use std::cmp::Reverse;

use pickbox_fs::{Dir, FolderError, Properties, Space};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;

use super::pack_format::{Slot, record_at};
use super::packs::{self, PACKS_MAX, Pack};
use super::trimming::TrimError;
use super::{HistoryStore, KEPT_FREE, SCRATCH, lock};
use crate::contents::staging::LEFT_BYTES;
use crate::index::{Claims, IndexError, Reader};

/// Which contents of a recycled pack stay in the packs. Of the others, old versions and pinned contents become objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Carry {
    Nothing,
    Current,
    CurrentAndListed,
}

/// What happens to one content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recycled {
    Carried,
    Unpacked,
    Pinned,
    Dropped,
}

impl Carry {
    fn decide(self, claims: &Claims, content: ContentId) -> Result<Recycled, IndexError> {
        let is_current = claims.is_current(&content.0)?;
        Ok(if is_current && self >= Self::Current {
            Recycled::Carried
        } else if claims.is_pinned(content)? {
            Recycled::Pinned
        } else if !claims.is_listed(&content.0)? {
            Recycled::Dropped
        } else if self == Self::CurrentAndListed {
            Recycled::Carried
        } else {
            Recycled::Unpacked
        })
    }
}

impl HistoryStore {
    /// Recycles packs if they take more than `limit`, and leaves some slack.
    pub(super) fn shrink_packs(&self, index: &Reader, limit: u64) -> Result<(), TrimError> {
        if self.packs().is_within(limit, PACKS_MAX) {
            return Ok(());
        }
        let (claims, numbers) = (self.claims(index)?, self.packs().numbers());
        let mut wasteful = Vec::new();
        for &number in &numbers {
            let Some(pack) = self.packs().get(number).cloned() else { continue };
            let displaced = displaced_bytes(&claims, &pack)?;
            wasteful.extend((displaced >= pack.len / 4).then_some((Reverse(displaced), number)));
        }
        wasteful.sort_unstable();
        let mut result = Ok(());
        let first = wasteful.into_iter().map(|(_, number)| (number, Carry::Current));
        for (number, carry) in first.chain(numbers.into_iter().map(|it| (it, Carry::Nothing))) {
            let (bytes, count) = match carry {
                Carry::Nothing => (limit - limit / 10, PACKS_MAX - PACKS_MAX / 10),
                _ => (limit - limit / 4, PACKS_MAX - PACKS_MAX / 4),
            };
            if !self.packs().is_within(bytes, count) {
                // One pack that cannot be recycled must not keep the others.
                result = result.and(self.recycle(index, number, carry));
            }
        }
        result
    }

    /// Recycles the packs with contents that are neither current nor in the list of versions any more.
    ///
    /// # Errors
    /// When the disk or the index fails.
    pub fn expire_packs(&self, index: &Reader) -> Result<(), TrimError> {
        let (claims, numbers) = (self.claims(index)?, self.packs().numbers());
        for number in numbers {
            let slots = self.packs().get(number).map(|pack| pack.slots.clone());
            for prefix in slots.into_iter().flatten().map(Slot::prefix) {
                if !claims.is_current(&prefix)? && !claims.is_listed(&prefix)? {
                    self.recycle(index, number, Carry::CurrentAndListed)?;
                    break;
                }
            }
        }
        Ok(())
    }

    fn recycle(&self, index: &Reader, number: u64, carry: Carry) -> Result<(), TrimError> {
        if !self.packs().freeze(&self.dir, number) {
            return Ok(());
        }
        let Some(pack) = self.packs().get(number).cloned() else { return Ok(()) };
        let (claims, dir) = (self.claims(index)?, packs::directory(&self.dir)?);
        let bytes = match packs::read_whole(&dir, &packs::pack_name(number)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|error| self.failure(&error))?,
        };
        let failures = self.packs().failures;
        let (mut dropped, mut has_pinned) = (Vec::new(), false);
        for slot in pack.slots {
            let Some((content, data)) = record_at(&bytes, slot.offset()) else { continue };
            let fate = carry.decide(&claims, content)?;
            let _moves = lock(&self.moves);
            let has_slot = |pack: &Pack| pack.slots.binary_search(&slot).is_ok();
            if !self.packs().get(number).is_some_and(has_slot) {
                // It was erased meanwhile.
                continue;
            }
            match fate {
                Recycled::Carried => {
                    let limit = self.usage().limit.packed_bytes;
                    self.packs().append(&self.dir, content, data, limit);
                }
                Recycled::Unpacked if self.unpack(&dir, content, data).is_ok() => {}
                Recycled::Unpacked | Recycled::Dropped => dropped.push(content),
                Recycled::Pinned => {
                    self.unpack(&dir, content, data)?;
                    has_pinned = true;
                }
            }
        }
        self.sync_packs();
        if carry != Carry::Nothing && self.packs().failures != failures {
            // The carried contents may not have been written.
            return Err(FolderError::NoSpace(dir.path().clone()).into());
        }
        if has_pinned {
            self.dir.sync_file_system()?;
            self.request_recount();
        }
        let _moves = lock(&self.moves);
        let claims = self.claims(index)?;
        for content in dropped {
            if claims.is_pinned(content)? {
                // A snapshot came meanwhile. The next round keeps the content.
                return Ok(());
            }
        }
        self.usage().removals += 1;
        Ok(self.packs().remove(&dir, number)?)
    }

    /// Makes an object of a content, unless there is one. The caller holds `moves`.
    fn unpack(&self, dir: &Dir, content: ContentId, data: &[u8]) -> Result<(), FolderError> {
        if self.has(content) {
            return Ok(());
        }
        let space = Space::of(dir)?;
        // An object takes a block and an inode, which is more than the pack gives back.
        if space.bytes_left() < LEFT_BYTES || space.files_left() < KEPT_FREE.objects {
            return Err(FolderError::NoSpace(dir.path().clone()));
        }
        let name = Name::made(SCRATCH.to_owned());
        let written = dir.create_anew(&name)?.write_all_at(data, 0);
        // With the time of this write, corruption in it could pass for a program's write.
        let dated = |()| dir.set_properties_ours(&name, Properties::OURS);
        let stat = written.map_err(|error| self.failure(&error)).and_then(dated);
        let moved = stat.and_then(|stat| self.move_in((dir, &name), &stat, content));
        moved.map(drop).inspect_err(|_| drop(dir.unlink(&name)))
    }
}

/// The bytes of a pack that are not contents of current files.
fn displaced_bytes(claims: &Claims, pack: &Pack) -> Result<u64, IndexError> {
    let mut slots = pack.slots.clone();
    slots.sort_unstable_by_key(|slot| slot.offset());
    let ends = slots.iter().skip(1).map(|slot| slot.offset()).chain([pack.len]);
    let mut current = 0;
    for (slot, end) in slots.iter().zip(ends) {
        if claims.is_current(&slot.prefix())? {
            current += end.saturating_sub(slot.offset());
        }
    }
    Ok(pack.len.saturating_sub(current))
}
