//! Changes the entries of a directory. Each call is one system call that either happened or not.

use rustix::io::Errno;

use super::access_list::set_rights;
use super::kernel::Rename;
use super::properties::set_owner_if_allowed;
use super::{Dir, File, FolderError, Kind, OpenMode, Result, Stat};
use pickbox_types::access_list::Lists;
use pickbox_types::name::Name;
use pickbox_types::owner::Ids;
use pickbox_types::time::Time;
use pickbox_types::xattr::Xattrs;

/// The name of a file while it is written. Users' files never have this name in our own
/// directories, so what a crash leaves behind can be deleted.
pub const UNFINISHED_FILE: &str = "w.half";

/// A new file for staging.
#[derive(Clone, Debug)]
pub struct NewFile<'a> {
    /// Its whole content.
    pub bytes: &'a [u8],
    /// Its other properties.
    pub properties: Properties,
    /// Its extended attributes of users.
    pub xattrs: &'a Xattrs,
}

/// The properties of a file besides its content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    /// Permission bits; set-id and sticky bits are masked on files.
    pub mode: u16,
    /// Time of last modification; not set on directories.
    pub mtime: Time,
    /// The owner; `None`: unchanged, or the daemon's user for a new file.
    pub owner: Option<Ids>,
    /// The access lists; `None`: the log does not manage them, and existing ones stay.
    pub lists: Option<Lists<u32>>,
}

impl Properties {
    /// For the daemon's own files, which only the daemon may read.
    pub const OURS: Self =
        Self { mode: 0o600, mtime: Time { secs: 0, nanos: 0 }, owner: None, lists: None };
}

impl Dir {
    /// Creates a new file with mode 0600, open for reading and writing.
    ///
    /// # Errors
    /// `Exists`, `NoSpace`, `Blocked`.
    pub fn create_new(&self, name: &Name) -> Result<File> {
        let opened = self.handle.open_beneath(self.entry(name)?, OpenMode::Create);
        opened.map(File::new).map_err(|errno| self.error(name, errno))
    }

    /// As [`Self::create_new`] for a name of the daemon's own: a file that a crash left there is deleted.
    ///
    /// # Errors
    /// `NoSpace`, `Blocked`.
    pub fn create_anew(&self, name: &Name) -> Result<File> {
        match self.create_new(name) {
            Err(FolderError::Exists(_)) => self.unlink(name).and_then(|()| self.create_new(name)),
            other => other,
        }
    }

    /// Opens a file for reading and writing: one of the daemon's own, or an SQLite database.
    ///
    /// # Errors
    /// `Absent`, `Blocked`.
    pub fn open_ours(&self, name: &Name) -> Result<File> {
        let opened = self.handle.open_beneath(self.entry(name)?, OpenMode::Update);
        opened.map(File::new).map_err(|errno| self.error(name, errno))
    }

    /// Creates a whole new file: content, owner, extended attributes, rights and time, in this
    /// order, so that nobody can ever read what the finished file would not let them. Not synced.
    /// The file appears under its name when it is complete; until then it is called [`UNFINISHED_FILE`],
    /// which is deleted on an error and stays after a crash. Only one thread may do this in a
    /// directory. Returns its metadata from before it got its name, which changes the ctime.
    ///
    /// # Errors
    /// `Exists`, `NoSpace`, `Blocked`.
    pub fn write_new(&self, name: &Name, new: NewFile<'_>) -> Result<Stat> {
        let (half, stat) =
            self.write_unnamed(new).map_err(|error| self.error(name, error.errno()))?;
        self.rename_no_replace(&half, self, name).inspect_err(|_| drop(self.unlink(&half)))?;
        Ok(stat)
    }

    /// As [`Self::write_new`], but the file keeps the name [`UNFINISHED_FILE`], which is returned. The
    /// caller moves it away before the next file is written.
    ///
    /// # Errors
    /// `NoSpace`, `Blocked`.
    pub fn write_unnamed(&self, new: NewFile<'_>) -> Result<(Name, Stat)> {
        let half = Name::made(UNFINISHED_FILE.to_owned());
        let file = self.create_anew(&half)?;
        let stat = file
            .write_all_at(new.bytes, 0)
            .map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
            .and_then(|()| finish(&file, new.properties, new.xattrs))
            .map_err(|errno| self.error(&half, errno))
            .inspect_err(|_| drop(self.unlink(&half)))?;
        Ok((half, stat))
    }

    /// Takes the owner, the mode and the attributes of users from a staged file that was finished before, so that it can
    /// be finished like a new one. It may use the name [`UNFINISHED_FILE`].
    ///
    /// # Errors
    /// `NoSpace`, and errors of the disk.
    pub fn reset_file(&self, name: &Name, file: &File) -> Result<()> {
        let failed = |errno| self.error(name, errno);
        let stat = file.stat().map_err(failed)?;
        if stat.ids() != self.stat_self()?.ids() {
            // The directory may be the one that has changed its owner.
            let half = Name::made(UNFINISHED_FILE.to_owned());
            let new = self.create_anew(&half)?.stat();
            self.unlink(&half)?;
            new.and_then(|new| set_owner_if_allowed(&file.handle, stat.ids(), new.ids()))
                .map_err(failed)?;
        }
        // Only root can change attributes without write permission.
        if stat.mode != Properties::OURS.mode {
            file.handle.set_mode(Properties::OURS.mode).map_err(failed)?;
        }
        super::xattrs::clear(&file.handle).map_err(failed)
    }

    /// Sets owner, extended attributes, mode and time of a staged file, and returns its metadata.
    ///
    /// # Errors
    /// `Blocked` when the file is not the daemon's.
    pub fn finish_file(
        &self,
        name: &Name,
        file: &File,
        properties: Properties,
        xattrs: &Xattrs,
    ) -> Result<Stat> {
        finish(file, properties, xattrs).map_err(|errno| self.error(name, errno))
    }

    /// Creates and opens a directory with exactly this mode, whatever the umask is. Only for our
    /// own directories: where others may write, they could put another one at the name in between.
    ///
    /// # Errors
    /// `Exists`, `Absent` (this directory was removed), `NoSpace`, `Blocked`.
    pub fn mkdir(&self, name: &Name, mode: u16) -> Result<Self> {
        self.handle.make_dir_at(self.entry(name)?).map_err(|errno| self.error(name, errno))?;
        let dir = self.open_dir(name)?;
        dir.handle
            .set_mode(Kind::Directory.mask_mode(mode))
            .map_err(|errno| self.error(name, errno))?;
        Ok(dir)
    }

    /// Gives a file a further name. A symlink is not followed.
    ///
    /// # Errors
    /// `Exists`, `Absent`, `NoSpace`, `Blocked` (also without hard links).
    pub fn link(&self, from: &Name, to_dir: &Self, to: &Name) -> Result<()> {
        let linked = self.handle.link_at(self.entry(from)?, &to_dir.handle, to_dir.entry(to)?);
        linked.map_err(|errno| self.error(from, errno))
    }

    /// Creates a symlink with this target, taken as it is.
    ///
    /// # Errors
    /// `Exists`, `NoSpace`, `Blocked`.
    pub fn symlink(&self, name: &Name, target: &[u8]) -> Result<()> {
        let made = self.handle.symlink_at(target, self.entry(name)?);
        made.map_err(|errno| self.error(name, errno))
    }

    /// Renames an entry to a free name.
    ///
    /// # Errors
    /// `Exists` when the name is taken (a user was faster); `Absent` when the entry or a directory
    /// is gone; `Blocked` over a mount.
    pub fn rename_no_replace(&self, from: &Name, to_dir: &Self, to: &Name) -> Result<()> {
        let (from, to_bytes) = (self.entry(from)?, to_dir.entry(to)?);
        let renamed = self.handle.rename_at(from, &to_dir.handle, to_bytes, Rename::NoReplace);
        // The path of the target, since that is what users see.
        renamed.map_err(|errno| to_dir.error(to, errno))
    }

    /// Swaps two entries of any kind in one step: neither name is ever missing. Both inodes keep
    /// their number and mtime; their ctime changes.
    ///
    /// # Errors
    /// `Absent` when either is gone; `Blocked` over a mount.
    pub fn exchange(&self, from: &Name, to_dir: &Self, to: &Name) -> Result<()> {
        let (from, to_bytes) = (self.entry(from)?, to_dir.entry(to)?);
        // inotify(7) first reports what leaves the first name, and last what arrives there. So for
        // programs that watch the target, the last event says that the file is there, as with a
        // local `mv`.
        let renamed = to_dir.handle.rename_at(to_bytes, &self.handle, from, Rename::Exchange);
        renamed.map_err(|errno| to_dir.error(to, errno))
    }

    /// Deletes an entry that is not a directory.
    ///
    /// # Errors
    /// `WrongKind` for a directory, `Absent`, `Blocked`.
    pub fn unlink(&self, name: &Name) -> Result<()> {
        self.handle.unlink_at(self.entry(name)?).map_err(|errno| self.error(name, errno))
    }

    /// Deletes an empty directory.
    ///
    /// # Errors
    /// `NotEmpty`, `NotDirectory`, `Absent`, `Blocked`.
    pub fn rmdir(&self, name: &Name) -> Result<()> {
        self.handle.remove_dir_at(self.entry(name)?).map_err(|errno| self.error(name, errno))
    }

    /// Makes the entries of this directory durable.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn sync(&self) -> Result<()> {
        self.handle.sync().map_err(|errno| FolderError::from_errno(self.path.clone(), errno))
    }

    /// Makes everything durable on the file system of this directory.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn sync_file_system(&self) -> Result<()> {
        let synced = self.handle.sync_file_system();
        synced.map_err(|errno| FolderError::from_errno(self.path.clone(), errno))
    }
}

/// chown(2) clears set-id bits, so the owner goes first.
fn finish(
    file: &File,
    properties: Properties,
    xattrs: &Xattrs,
) -> std::result::Result<Stat, Errno> {
    let Properties { mode, mtime, owner, lists } = properties;
    if let Some(ids) = owner {
        set_owner_if_allowed(&file.handle, file.stat()?.ids(), ids)?;
    }
    // Before the mode: only root can set attributes of a file without write permission.
    super::xattrs::change(&file.handle, Xattrs::NONE, xattrs)?;
    // A new file has no access list of its own. If it has one, it inherited it from the directory
    // where it was created.
    let (mode, lists) = (Kind::File.mask_mode(mode), lists.unwrap_or_default());
    set_rights(&file.handle, Kind::File, mode, &lists)?;
    file.handle.set_mtime(mtime)?;
    file.stat()
}
