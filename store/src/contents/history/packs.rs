//! Copies of the contents that went through the log, many to a file: `packs/NUMBER` in the history.
//!
//! A program that overwrites or deletes a file destroys the old bytes on its own node, and the log that carried them is
//! compacted. So every node appends them to a pack when it applies their entry. That costs a copy in memory: the pack is
//! written in large pieces, and synced at checkpoints. After a crash the log is applied again, which adds what is
//! missing.
//!
//! A full pack gets a table, `NUMBER.table`, so that a start need not read it. Memory has eight bytes for each content.

use std::collections::BTreeSet;
use std::io;

use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::op::PUT_BYTES_MAX;

use super::pack_format::{self, HEADER_BYTES, OFFSET_MAX, Slot};

/// The directory of the packs in the history.
const DIRECTORY: &str = "packs";
/// Bytes that wait in memory before they are written.
const BUFFER_BYTES: usize = 256 * 1024;
/// A pack is full with this many contents,
const SLOTS_MAX: usize = 8_192;
/// or with this part of the bytes that all packs may take, within bounds.
const PACK_DIVISOR: u64 = 16;
const PACK_BYTES_MIN: u64 = 256 * 1024;
/// Most packs. This bounds the memory and the time of a search on any disk.
pub(super) const PACKS_MAX: usize = 256;

/// One pack.
#[derive(Clone, Debug, Default)]
pub(super) struct Pack {
    pub(super) number: u64,
    /// Its length, with what is not written yet.
    pub(super) len: u64,
    pub(super) slots: Vec<Slot>,
}

impl Pack {
    /// The slots that may be those of a content.
    fn slots_of(&self, content: ContentId) -> impl Iterator<Item = Slot> {
        let first = Slot::new(content, 0);
        let rest = self.slots.get(self.slots.partition_point(|slot| *slot < first)..);
        let slots = rest.unwrap_or_default().iter().copied();
        slots.take_while(move |slot| slot.prefix() == first.prefix())
    }
}

/// All packs of a node.
#[derive(Debug, Default)]
pub(super) struct Packs {
    /// The full packs, oldest first.
    full: Vec<Pack>,
    /// The pack that is appended to, and its last bytes.
    last: Pack,
    buffer: Vec<u8>,
    /// The number of the first pack with a content that the committed index may not know yet.
    unsettled: Option<u64>,
    unsynced: BTreeSet<u64>,
    /// Counts the writes and syncs that the disk refused.
    pub(super) failures: u64,
}

/// The directory of the packs. It is created if necessary.
pub(super) fn directory(history: &Dir) -> Result<Dir, FolderError> {
    subdirectory(history, &Name::made(DIRECTORY.to_owned()))
}

/// Opens a directory of the history, and creates it if necessary.
pub(super) fn subdirectory(history: &Dir, name: &Name) -> Result<Dir, FolderError> {
    match history.open_dir(name) {
        Err(FolderError::Absent(_)) => match history.mkdir(name, 0o700) {
            Err(FolderError::Exists(_)) => history.open_dir(name),
            other => other,
        },
        other => other,
    }
}

pub(super) fn pack_name(number: u64) -> Name {
    Name::made(number.to_string())
}

fn table_name(number: u64) -> Name {
    Name::made(format!("{number}.table"))
}

fn wide(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

/// All bytes of a pack or table.
pub(super) fn read_whole(dir: &Dir, name: &Name) -> io::Result<Vec<u8>> {
    let file = dir.open_read(name).map_err(|error| error.errno())?;
    let len = file.stat()?.size.min(OFFSET_MAX + 2 * PUT_BYTES_MAX);
    file.read_up_to(usize::try_from(len).unwrap_or_default())
}

impl Packs {
    /// Reads the tables, and the packs that have none. Other files are left by a crash, and are removed.
    pub(super) fn open(history: &Dir) -> Result<Self, FolderError> {
        let dir = match history.open_dir(&Name::made(DIRECTORY.to_owned())) {
            Err(FolderError::Absent(_)) => return Ok(Self::default()),
            other => other?,
        };
        let mut names = BTreeSet::new();
        for entry in dir.list()? {
            names.insert(entry?.name);
        }
        let number = |name: &Name| str::from_utf8(name.as_bytes()).ok()?.parse::<u32>().ok();
        let numbers: BTreeSet<u64> = names.iter().filter_map(number).map(u64::from).collect();
        let mut packs = Self::default();
        for &number in &numbers {
            names.remove(&pack_name(number));
            names.remove(&table_name(number));
            let table = read_whole(&dir, &table_name(number)).ok();
            if let Some(slots) = table.as_deref().and_then(pack_format::read_table) {
                packs.full.push(Pack { number, len: dir.stat(&pack_name(number))?.size, slots });
                packs.last = Pack { number: number + 1, ..Pack::default() };
                continue;
            }
            let Ok(bytes) = read_whole(&dir, &pack_name(number)) else {
                // It is left as it is, so that the next start can try again.
                log::warn!("event=history_failed error=\"pack {number} cannot be read\"");
                packs.last = Pack { number: number + 1, ..Pack::default() };
                continue;
            };
            let (slots, len) = pack_format::scan(&bytes);
            packs.last = Pack { number, len, slots };
            if len < wide(bytes.len()) {
                // No slot would lead to the part of a secret in a torn record.
                let _ = dir.open_ours(&pack_name(number)).map(|file| file.resize(len));
            }
            if numbers.last() != Some(&number) || len >= OFFSET_MAX {
                packs.close_last(&dir);
            }
        }
        for name in names {
            let _ = dir.unlink(&name);
        }
        Ok(packs)
    }

    /// The bytes of all packs.
    pub(super) fn bytes(&self) -> u64 {
        self.all().map(|pack| pack.len).sum()
    }

    /// Whether they take no more than this.
    pub(super) fn is_within(&self, bytes: u64, count: usize) -> bool {
        self.full.len() <= count && self.bytes() <= bytes
    }

    /// All packs, the newest first.
    fn all(&self) -> impl Iterator<Item = &Pack> {
        [&self.last].into_iter().chain(self.full.iter().rev())
    }

    /// Adds a content of an entry that was just applied. `limit` is what all packs may take.
    pub(super) fn add(&mut self, history: &Dir, content: ContentId, data: &[u8], limit: u64) {
        self.unsettled.get_or_insert(self.last.number);
        self.append(history, content, data, limit);
    }

    /// Adds a content that the committed index knows.
    pub(super) fn append(&mut self, history: &Dir, content: ContentId, data: &[u8], limit: u64) {
        if self.last.slots_of(content).next().is_some() {
            return;
        }
        let slot = Slot::new(content, self.last.len);
        self.last.slots.insert(self.last.slots.partition_point(|other| *other < slot), slot);
        self.last.len += wide(HEADER_BYTES + data.len());
        self.buffer.extend(pack_format::header(content, data.len()));
        self.buffer.extend_from_slice(data);
        let is_full = self.last.len >= (limit / PACK_DIVISOR).clamp(PACK_BYTES_MIN, OFFSET_MAX);
        if is_full || self.last.slots.len() >= SLOTS_MAX {
            self.begin_next(history);
        } else if self.buffer.len() >= BUFFER_BYTES {
            self.flush(history);
        }
    }

    /// Ends the pack that is appended to.
    fn begin_next(&mut self, history: &Dir) {
        self.flush(history);
        if self.last.len > 0
            && let Ok(dir) = directory(history)
        {
            self.close_last(&dir);
        }
    }

    fn close_last(&mut self, dir: &Dir) {
        let next = Pack { number: self.last.number + 1, ..Pack::default() };
        let mut pack = std::mem::replace(&mut self.last, next);
        pack.slots.shrink_to_fit();
        // Without its table the pack is read at the next start.
        if let Ok(file) = dir.create_anew(&table_name(pack.number)) {
            let _ = file.write_all_at(&pack_format::table(&pack.slots), 0);
        }
        self.full.push(pack);
    }

    /// The length of the last pack on the disk.
    fn written(&self) -> u64 {
        self.last.len - wide(self.buffer.len())
    }

    /// Writes the buffer. If the disk refuses, its contents are given up: replication matters more.
    fn flush(&mut self, history: &Dir) {
        if self.buffer.is_empty() {
            return;
        }
        let (written, name) = (self.written(), pack_name(self.last.number));
        let file = directory(history).and_then(|dir| match dir.open_ours(&name) {
            Err(FolderError::Absent(_)) => dir.create_new(&name),
            other => other,
        });
        let done = file.map_err(io::Error::other).and_then(|file| {
            file.write_all_at(&self.buffer, written).inspect_err(|_| _ = file.resize(written))
        });
        self.buffer.clear();
        self.unsynced.insert(self.last.number);
        if let Err(error) = done {
            log::warn!("event=history_failed error=\"{error}\"");
            self.last.slots.retain(|slot| slot.offset() < written);
            self.last.len = written;
            self.failures += 1;
        }
    }

    /// Writes the buffer, and returns the packs that have to be synced.
    pub(super) fn take_unsynced(&mut self, history: &Dir) -> BTreeSet<u64> {
        self.flush(history);
        std::mem::take(&mut self.unsynced)
    }

    /// Whether a pack has a content with the same beginning of its hash. Reads nothing.
    pub(super) fn lists(&self, content: ContentId) -> bool {
        self.all().any(|pack| pack.slots_of(content).next().is_some())
    }

    fn places(&self, content: ContentId) -> impl Iterator<Item = (u64, Slot)> {
        self.all().flat_map(move |pack| pack.slots_of(content).map(|slot| (pack.number, slot)))
    }

    /// The bytes of a content, if a pack has them intact.
    pub(super) fn read(&self, history: &Dir, content: ContentId) -> Option<Vec<u8>> {
        self.places(content).find_map(|(number, slot)| {
            let in_buffer = slot.offset().checked_sub(self.written());
            if let Some(offset) = in_buffer.filter(|_| number == self.last.number) {
                let (found, data) = pack_format::record_at(&self.buffer, offset)?;
                return (found == content).then(|| data.to_vec());
            }
            let file = directory(history).ok()?.open_read(&pack_name(number)).ok()?;
            let mut data = vec![0; length_at(&file, slot, content)?];
            file.read_exact_at(&mut data, slot.offset() + wide(HEADER_BYTES)).ok()?;
            (ContentId::of(&data) == content).then_some(data)
        })
    }

    /// Overwrites all copies of a content with zeros, on the disk too.
    pub(super) fn erase(&mut self, history: &Dir, content: ContentId) -> io::Result<()> {
        if self.lists(content) {
            self.flush(history);
        }
        for (number, slot) in self.places(content).collect::<Vec<_>>() {
            let dir = directory(history).map_err(|error| error.errno())?;
            let file = match dir.open_ours(&pack_name(number)) {
                Err(FolderError::Absent(_)) => continue,
                other => other.map_err(|error| error.errno())?,
            };
            let Some(len) = length_at(&file, slot, content) else { continue };
            let _ = dir.unlink(&table_name(number));
            // The hash last: it leads a second attempt here.
            file.write_all_at(&vec![0; len], slot.offset() + wide(HEADER_BYTES))?;
            file.write_all_at(&[0; size_of::<ContentId>()], slot.offset())?;
            file.sync_data()?;
            let packs = self.full.iter_mut().chain([&mut self.last]);
            for pack in packs.filter(|pack| pack.number == number) {
                pack.slots.retain(|other| *other != slot);
            }
        }
        Ok(())
    }

    /// The index has been committed with the entries of all contents so far.
    pub(super) fn settle(&mut self) {
        self.unsettled = None;
    }

    /// The numbers of the packs, oldest first.
    pub(super) fn numbers(&self) -> Vec<u64> {
        self.full.iter().chain([&self.last]).map(|pack| pack.number).collect()
    }

    /// A pack, with what is not written yet.
    pub(super) fn get(&self, number: u64) -> Option<&Pack> {
        self.all().find(|pack| pack.number == number)
    }

    /// Ends appending to a pack, so that it can be recycled. False while the committed index may not know its contents.
    pub(super) fn freeze(&mut self, history: &Dir, number: u64) -> bool {
        let is_settled = self.unsettled.is_none_or(|first| number < first);
        if is_settled && number == self.last.number {
            self.begin_next(history);
        }
        is_settled && number != self.last.number
    }

    /// Deletes a full pack.
    pub(super) fn remove(&mut self, dir: &Dir, number: u64) -> Result<(), FolderError> {
        for name in [table_name(number), pack_name(number)] {
            match dir.unlink(&name) {
                Ok(()) | Err(FolderError::Absent(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.full.retain(|pack| pack.number != number);
        Ok(())
    }
}

/// The length of the record in a slot, if it is of this content.
fn length_at(file: &File, slot: Slot, content: ContentId) -> Option<usize> {
    let mut header = [0; HEADER_BYTES];
    file.read_exact_at(&mut header, slot.offset()).ok()?;
    let (found, len) = pack_format::read_header(&header)?;
    (found == content && wide(len) <= PUT_BYTES_MAX).then_some(len)
}

#[cfg(test)]
mod tests {
    use pickbox_fs::Folder;

    use super::*;

    fn data(number: usize) -> Vec<u8> {
        format!("content {number:04} ").repeat(800).into_bytes()
    }

    #[test]
    fn contents_survive_a_restart_and_erased_ones_leave_no_trace() {
        let home = tempfile::tempdir().unwrap();
        let folder = Folder::open(home.path()).unwrap();
        let (dir, mut packs) = (folder.root(), Packs::default());
        for number in (0..100).chain([7]) {
            packs.add(dir, ContentId::of(&data(number)), &data(number), 0);
        }
        assert!(packs.full.len() > 1 && !packs.buffer.is_empty());
        let erased = [7, 30, 99];
        let assert_kept = |packs: &Packs, erased: &[usize]| {
            for number in 0..100 {
                let read = packs.read(dir, ContentId::of(&data(number)));
                assert_eq!(read, (!erased.contains(&number)).then(|| data(number)), "{number}");
            }
        };
        assert_kept(&packs, &[]);
        for number in erased {
            packs.erase(dir, ContentId::of(&data(number))).unwrap();
        }
        assert_kept(&packs, &erased);
        let mut packs = Packs::open(dir).unwrap();
        assert_kept(&packs, &erased);
        for file in std::fs::read_dir(home.path().join(DIRECTORY)).unwrap() {
            let bytes = std::fs::read(file.unwrap().path()).unwrap();
            let text = String::from_utf8_lossy(&bytes);
            assert!(erased.iter().all(|number| !text.contains(&format!("content {number:04}"))));
        }
        packs.add(dir, ContentId::of(&data(99)), &data(99), 0);
        packs.take_unsynced(dir);
        assert_kept(&Packs::open(dir).unwrap(), &[7, 30]);
    }
}
