//! Reads files in the folder, which may change at any moment.

use rustix::io::Errno;

use super::{Dir, File, FolderError, Kind, OpenMode, Result, Stat};
use pickbox_types::name::Name;

/// Attempts to read a file that changes meanwhile, before it is reported as unstable.
pub const READ_TRIES_MAX: u32 = 3;

impl Dir {
    /// Opens a regular file for reading.
    ///
    /// # Errors
    /// `Absent`; `WrongKind` for anything but a regular file; `Blocked` without the right.
    pub fn open_read(&self, name: &Name) -> Result<File> {
        // RACE: a device put here between the caller's look and this open is opened once for
        // reading; only root can make one, and it is closed unread.
        let handle = self.open_entry(name, OpenMode::Read).map_err(|errno| match errno {
            // A symlink, a socket or a device without a driver: it exists, but is not a file.
            Errno::LOOP | Errno::NXIO | Errno::NODEV => {
                FolderError::WrongKind(self.path.join(name))
            }
            other => self.error(name, other),
        })?;
        let stat = handle.stat().map_err(|errno| self.error(name, errno))?;
        match stat.kind {
            Kind::File => Ok(File::new(handle)),
            _ => Err(FolderError::WrongKind(self.path.join(name))),
        }
    }

    /// Reads a whole regular file of at most `bytes_max`. Metadata and bytes belong together: the
    /// metadata is the same before and after reading (fault 42). A larger file gives no bytes.
    ///
    /// # Errors
    /// As [`Self::open_read`]; `Unstable` when it changed during every try.
    pub fn read_small(&self, name: &Name, bytes_max: u64) -> Result<(Stat, Option<Vec<u8>>)> {
        let file = self.open_read(name)?;
        self.read_small_from(name, &file, bytes_max)
    }

    /// As [`Self::read_small`], from a file that [`Self::open_read`] opened.
    ///
    /// # Errors
    /// As [`Self::read_small`].
    pub fn read_small_from(
        &self,
        name: &Name,
        file: &File,
        bytes_max: u64,
    ) -> Result<(Stat, Option<Vec<u8>>)> {
        let failed = |errno| self.error(name, errno);
        for _ in 0..READ_TRIES_MAX {
            let before = file.stat().map_err(failed)?;
            if before.size > bytes_max {
                return Ok((before, None));
            }
            let bytes = read_from_start(file, before.size).map_err(failed)?;
            let after = file.stat().map_err(failed)?;
            let whole = u64::try_from(bytes.len()).is_ok_and(|read| read == before.size);
            if whole && after.same_to_ctime(&before) {
                return Ok((after, Some(bytes)));
            }
        }
        Err(FolderError::Unstable(self.path.join(name)))
    }

    /// Reads the target of a symlink, with the metadata of the same link.
    ///
    /// # Errors
    /// `WrongKind` for anything else; `Unstable` when it is replaced again and again.
    pub fn read_link(&self, name: &Name) -> Result<(Stat, Vec<u8>)> {
        for _ in 0..READ_TRIES_MAX {
            let before = self.stat(name)?;
            if before.kind != Kind::Symlink {
                break;
            }
            let target = match self.handle.read_link_at(self.entry(name)?) {
                Ok(target) => target,
                Err(Errno::INVAL) => break,
                Err(errno) => return Err(self.error(name, errno)),
            };
            if self.stat(name)?.same_to_ctime(&before) {
                return Ok((before, target));
            }
        }
        match self.stat(name)?.kind {
            Kind::Symlink => Err(FolderError::Unstable(self.path.join(name))),
            _ => Err(FolderError::WrongKind(self.path.join(name))),
        }
    }
}

/// Reads from offset 0, one byte more than expected, so that growth is noticed.
fn read_from_start(file: &File, expected: u64) -> std::result::Result<Vec<u8>, Errno> {
    let failed = |error| Errno::from_io_error(&error).unwrap_or(Errno::IO);
    let expected = usize::try_from(expected).map_err(|_| Errno::FBIG)?;
    let mut bytes = vec![0; expected.saturating_add(1)];
    // A read that ends where the file should end needs no second one to confirm that.
    if file.read_at(&mut bytes, 0).map_err(failed)? != expected {
        return file.read_up_to(bytes.len()).map_err(failed);
    }
    bytes.truncate(expected);
    Ok(bytes)
}
