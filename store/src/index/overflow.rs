//! Keeps the pages of the index in memory while the disk is full. redb cannot be used any more after a failed write.
//!
//! Meanwhile the file stays as a kill would have left it, so the engine makes no checkpoint.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redb::{BackendError, StorageBackend};

const BLOCK_BYTES: u64 = 4_096;
/// With so many blocks in memory, the engine has to stop.
const BLOCKS_MAX: usize = 8_192;

/// The writes that a file lacks. The index and its backend share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Overflow(Arc<Mutex<Blocks>>);

#[derive(Debug, Default)]
struct Blocks {
    is_on: bool,
    by_number: BTreeMap<u64, Vec<u8>>,
}

impl Overflow {
    /// Once it is off again, the next write brings the file up to date.
    pub(super) fn set(&self, is_on: bool) {
        self.blocks().is_on = is_on;
    }

    pub(super) fn is_full(&self) -> bool {
        self.blocks().by_number.len() >= BLOCKS_MAX
    }

    pub(super) fn around<B>(&self, file: B) -> OverflowBackend<B> {
        OverflowBackend { file, overflow: self.clone() }
    }

    fn blocks(&self) -> MutexGuard<'_, Blocks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A file with its overflow.
#[derive(Debug)]
pub(super) struct OverflowBackend<B> {
    file: B,
    overflow: Overflow,
}

/// The blocks of `len` bytes at `offset`: each number, the range in that block, and the range in those bytes.
fn pieces(offset: u64, len: usize) -> impl Iterator<Item = (u64, Range<usize>, Range<usize>)> {
    let end = offset + u64::try_from(len).unwrap_or(0);
    (offset / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES)).map(move |number| {
        let start = number * BLOCK_BYTES;
        let (from, to) = (start.max(offset), end.min(start + BLOCK_BYTES));
        let after = |base: u64| {
            usize::try_from(from - base).unwrap_or(0)..usize::try_from(to - base).unwrap_or(0)
        };
        (number, after(start), after(offset))
    })
}

fn copy(from: Option<&[u8]>, to: Option<&mut [u8]>) -> io::Result<()> {
    let (from, to) = from.zip(to).ok_or(io::ErrorKind::UnexpectedEof)?;
    to.copy_from_slice(from);
    Ok(())
}

impl<B: StorageBackend> OverflowBackend<B> {
    /// The blocks if they take the writes. Otherwise the file has them all afterwards.
    fn diverted(&self) -> io::Result<Option<MutexGuard<'_, Blocks>>> {
        let mut blocks = self.overflow.blocks();
        if blocks.is_on {
            return Ok(Some(blocks));
        }
        while let Some(block) = blocks.by_number.last_entry() {
            // The header is the first block, and must not name pages that the disk lacks.
            if *block.key() == 0 {
                self.file.sync_data()?;
            }
            self.file.write(block.key() * BLOCK_BYTES, block.get())?;
            block.remove();
        }
        Ok(None)
    }
}

impl<B: StorageBackend> StorageBackend for OverflowBackend<B> {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let blocks = self.overflow.blocks();
        if blocks.by_number.is_empty() {
            drop(blocks);
            return self.file.read(offset, out);
        }
        self.file.read(offset, out)?;
        for (number, inner, outer) in pieces(offset, out.len()) {
            if let Some(block) = blocks.by_number.get(&number) {
                copy(block.get(inner), out.get_mut(outer))?;
            }
        }
        Ok(())
    }

    /// A hole takes no space.
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        if let Some(mut blocks) = self.diverted()? {
            blocks.by_number.split_off(&len.div_ceil(BLOCK_BYTES));
        }
        self.file.set_len(len)
    }

    /// Outside checkpoints, redb syncs only a new length.
    fn sync_data(&self) -> Result<(), BackendError> {
        drop(self.diverted()?);
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let Some(mut blocks) = self.diverted()? else { return self.file.write(offset, data) };
        for (number, inner, outer) in pieces(offset, data.len()) {
            let mut block = blocks.by_number.remove(&number).unwrap_or_default();
            if block.is_empty() {
                block.resize(usize::try_from(BLOCK_BYTES).unwrap_or(0), 0);
                self.file.read(number * BLOCK_BYTES, &mut block)?;
            }
            copy(data.get(outer), block.get_mut(inner))?;
            blocks.by_number.insert(number, block);
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use redb::backends::InMemoryBackend;

    use super::*;

    const BYTES: usize = 5 * 4_096;

    fn whole(backend: &impl StorageBackend) -> Vec<u8> {
        let mut bytes = vec![0; BYTES];
        backend.read(0, &mut bytes).unwrap();
        bytes
    }

    proptest! {
        #[test]
        fn reads_see_all_writes_and_the_file_gets_none_while_it_is_on(
            writes in vec((any::<bool>(), 0..BYTES / 2, 0..BYTES / 2, any::<u8>()), 1..20),
        ) {
            let backend = Overflow::default().around(InMemoryBackend::new());
            backend.set_len(BYTES.try_into().unwrap()).unwrap();
            let (mut all, mut written) = (vec![0; BYTES], vec![0; BYTES]);
            for (is_on, offset, len, byte) in writes {
                backend.overflow.set(is_on);
                backend.write(offset.try_into().unwrap(), &vec![byte; len]).unwrap();
                all[offset..offset + len].fill(byte);
                if !is_on {
                    written.clone_from(&all);
                }
                prop_assert!(whole(&backend) == all && whole(&backend.file) == written);
            }
        }
    }
}
