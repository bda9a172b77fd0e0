//! The files of the journal of rows: `journal.N`. Each checkpoint begins a new one.
//!
//! The index is durable only at checkpoints. So each change of a row is also appended here as a *note*, and the next
//! run replays the notes after a kill. The journal is never synced: after an outage, the node scans its folder instead.

use std::io::ErrorKind;

use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::name::Name;
use pickbox_types::time::Time;
use rustix::io::Errno;

/// The longest journal that is read. This is only a defensive bound on memory: a checkpoint comes long before a journal
/// is so long. Notes beyond it would be dropped without an error.
const JOURNAL_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// The space that the writer of a service keeps for further notes, so that it can send its last changes from a full
/// disk. Other nodes keep none.
const RESERVE_BYTES: u64 = 8 << 20;

/// The open journal.
#[derive(Debug)]
pub(in crate::engine) struct JournalFile {
    file: File,
    /// Bytes written.
    len: u64,
    /// Blocks were requested up to this offset.
    reserved: u64,
    number: u64,
    /// When the last former journal was written.
    former_written: Option<Time>,
    /// Bytes that the disk takes in a test.
    #[cfg(test)]
    pub(in crate::engine) room: Option<usize>,
}

fn name_of(number: u64) -> Option<Name> {
    Name::new(format!("journal.{number}")).ok()
}

fn number_of(name: &Name) -> Option<u64> {
    std::str::from_utf8(name.as_bytes()).ok()?.strip_prefix("journal.")?.parse().ok()
}

/// Whether a file of the state directory is a journal.
pub(in crate::engine) fn is_journal(name: &Name) -> bool {
    number_of(name).is_some()
}

impl JournalFile {
    /// Reads the former journals, oldest first, and begins a new one.
    pub(in crate::engine) fn open(state: &Dir) -> Result<(Self, Vec<Vec<u8>>), FolderError> {
        let mut numbers = Self::numbers(state)?;
        // A later note of a row replaces an earlier one, so the order of the replay matters.
        numbers.sort_unstable();
        let mut contents = Vec::new();
        let mut former_written = None;
        for number in &numbers {
            let Some(name) = name_of(*number) else { continue };
            let file = state.open_read(&name)?;
            // A journal that cannot be read stops the start. Without its rows, the versions that the last run placed
            // would be taken for edits.
            let failed = |errno| FolderError::from_errno(state.path().join(&name), errno);
            let stat = file.stat().map_err(failed)?;
            former_written = Some(stat.mtime);
            let bytes =
                file.read_up_to(usize::try_from(stat.size.min(JOURNAL_BYTES_MAX)).unwrap_or(0));
            contents.push(
                bytes.map_err(|error| failed(Errno::from_io_error(&error).unwrap_or(Errno::IO)))?,
            );
        }
        // An old journal may end in half a note, so it is never continued.
        let number = numbers.last().map_or(1, |last| last + 1);
        Ok((Self { former_written, ..Self::create(state, number)? }, contents))
    }

    /// When the last former journal was written, by the clock that stamps files. It stands for the end of the last run:
    /// the first scan reads files again that changed around then, and after a power outage it helps to tell damage from
    /// later edits.
    pub(in crate::engine) fn former_written(&self) -> Option<Time> {
        self.former_written
    }

    fn numbers(state: &Dir) -> Result<Vec<u64>, FolderError> {
        let mut numbers = Vec::new();
        for entry in state.list()? {
            numbers.extend(number_of(&entry?.name));
        }
        Ok(numbers)
    }

    fn create(state: &Dir, number: u64) -> Result<Self, FolderError> {
        let absent = || FolderError::Absent(state.path().clone());
        let name = name_of(number).ok_or_else(absent)?;
        Ok(Self {
            file: state.create_new(&name)?,
            len: 0,
            reserved: 0,
            number,
            former_written: None,
            #[cfg(test)]
            room: None,
        })
    }

    /// Writes `bytes` without a sync and removes the written part. If the disk is full, the next call continues there,
    /// so that a partly written note becomes complete.
    pub(in crate::engine) fn append(&mut self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        let mut written = 0;
        let outcome = loop {
            match bytes.get(written..) {
                None | Some([]) => break Ok(()),
                Some(rest) => match self.write(rest) {
                    // A write that takes nothing would be repeated for ever. One that a signal interrupts is just
                    // repeated.
                    Ok(0) => break Err(ErrorKind::WriteZero.into()),
                    Ok(count) => written += count,
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) => break Err(error),
                },
            }
        };
        // Also after an error, or the next call would write that part twice and garble the notes behind it.
        bytes.drain(..written);
        outcome
    }

    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        #[cfg(test)]
        if let Some(room) = &mut self.room {
            let count = bytes.len().min(*room);
            *room -= count;
            let full = || std::io::Error::from(ErrorKind::StorageFull);
            let part = bytes.get(..count).filter(|part| !part.is_empty()).ok_or_else(full)?;
            return self.append_some(part);
        }
        self.append_some(bytes)
    }

    fn append_some(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let count = self.file.write_at(bytes, self.len)?;
        self.len += u64::try_from(count).unwrap_or(0);
        Ok(count)
    }

    /// Takes space for later notes, so that another program cannot. Without it, a full disk only stops the node sooner.
    pub(in crate::engine) fn keep_reserve(&mut self) {
        if self.reserved < self.len + RESERVE_BYTES {
            // The extra eighth saves a system call for each note.
            self.reserved = self.len + RESERVE_BYTES + RESERVE_BYTES / 8;
            let _ = self.file.reserve_ahead(self.len, self.reserved - self.len);
        }
    }

    /// Begins the next journal.
    pub(in crate::engine) fn rotate(&mut self, state: &Dir) -> Result<(), FolderError> {
        *self = Self::create(state, self.number + 1)?;
        Ok(())
    }

    /// Removes all journals before this one, because the index has their rows durably.
    pub(in crate::engine) fn remove_older(&self, state: &Dir) -> Result<(), FolderError> {
        for number in Self::numbers(state)? {
            // The open journal has the notes since the checkpoint, which the index does not have durably.
            if number < self.number
                && let Some(name) = name_of(number)
            {
                state.unlink(&name)?;
            }
        }
        Ok(())
    }
}
