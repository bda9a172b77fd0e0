//! Writes a tree into an empty directory.
//!
//! Each file and directory is created private, and gets its owner and permissions when it is complete. The top is
//! the last, so other users see nothing until the whole tree is there. No symlink below the top is followed.

use std::io;

use pickbox_fs::{AccountUnknown, Accounts, Dir, File, Folder, FolderError, Holes, Properties};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::owner::Ids;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::stat::Stat;

use crate::attributes::has_all_xattrs;
use crate::work_area::HostUser;

/// Why a tree is not written.
#[derive(Debug)]
pub enum WriteError {
    /// The directory has entries.
    NotEmpty,
    /// The entry at this path cannot be written.
    Disk(RelPath, io::Error),
    /// The name service does not say whether an account exists.
    Account(AccountUnknown),
}

impl From<FolderError> for WriteError {
    fn from(error: FolderError) -> Self {
        Self::Disk(error.path().clone(), error.errno().into())
    }
}

/// The mode of a directory until all its entries are written.
const PRIVATE: u16 = 0o700;

/// A directory that is being filled. The entry with the empty path, if there is one, stands for the directory
/// itself.
#[derive(Debug)]
pub struct TreeWriter {
    top: Folder,
    /// The mode that the top gets back if the tree has no entry for it.
    former_mode: Option<u16>,
    /// The directories that may get more entries, from the top down.
    unfinished: Vec<(RelPath, Attributes)>,
    /// The directory of the latest entry. Only one is kept open, however deep the tree is.
    current: Dir,
    file: Option<UnfinishedFile>,
    accounts: Accounts,
    /// Whether this process may give files to other users.
    is_root: bool,
    shortfalls: Shortfalls,
}

/// The attributes that could not be set.
#[derive(Debug, Default)]
pub struct Shortfalls {
    /// The entries that have another owner, because only root can give files away.
    pub foreign_count: u64,
    /// The entries that lack an owner, an access list or an extended attribute for another reason.
    pub incomplete_count: u64,
    /// The first of those.
    pub first: Option<RelPath>,
}

#[derive(Debug)]
struct UnfinishedFile {
    name: Name,
    file: File,
    attributes: Attributes,
    size: u64,
    offset: u64,
}

impl TreeWriter {
    /// Takes an empty directory.
    ///
    /// # Errors
    /// If it is not empty, or cannot be made private.
    pub fn new(top: Folder, accounts: Accounts, user: HostUser) -> Result<Self, WriteError> {
        if top.root().list()?.next().is_some() {
            return Err(WriteError::NotEmpty);
        }
        let former_mode = Some(top.identity().mode);
        top.root().set_own_mode(PRIVATE)?;
        Ok(Self {
            current: top.root().reopen()?,
            top,
            former_mode,
            unfinished: Vec::new(),
            file: None,
            accounts,
            is_root: user.is_root(),
            shortfalls: Shortfalls::default(),
        })
    }

    /// The attributes that could not be set so far.
    #[must_use]
    pub fn shortfalls(&self) -> &Shortfalls {
        &self.shortfalls
    }

    /// Opens a directory for new entries.
    fn enter(&mut self, path: &RelPath) -> Result<(), WriteError> {
        if self.current.path() != path {
            self.current = self.top.dir(path)?;
        }
        Ok(())
    }

    /// Finishes the directories that do not contain `next`, or all.
    fn leave(&mut self, next: Option<&RelPath>) -> Result<(), WriteError> {
        let is_done = |(path, _): &mut (RelPath, _)| next.is_none_or(|next| !next.is_within(path));
        while let Some((path, attributes)) = self.unfinished.pop_if(is_done) {
            self.enter(&path)?;
            let (properties, dir) = (self.properties(&attributes)?, &self.current);
            let ids = properties.owner;
            let set = dir
                .set_own_user_attributes(&attributes.xattrs)
                .and_then(|()| dir.set_own_mtime(attributes.mtime))
                .and_then(|()| dir.set_own_properties(properties));
            let stat = set?;
            match path.split() {
                Some((parent, name)) => {
                    self.enter(&parent)?;
                    self.check(&name, &stat, &attributes, ids);
                }
                None => self.note(&path, self.check_owner(&stat, &attributes, ids)),
            }
        }
        Ok(())
    }

    fn properties(&mut self, attributes: &Attributes) -> Result<Properties, WriteError> {
        self.accounts.properties(attributes, attributes.owner.as_ref()).map_err(WriteError::Account)
    }

    /// Reads back an entry of the current directory.
    fn check(&mut self, name: &Name, stat: &Stat, wanted: &Attributes, ids: Option<Ids>) {
        let mut outcome = self.check_owner(stat, wanted, ids);
        if !has_all_xattrs((&self.current, name), stat, &wanted.xattrs) {
            outcome = Fidelity::Incomplete;
        }
        if outcome != Fidelity::Exact {
            self.note(&self.current.path().join(name), outcome);
        }
    }

    fn check_owner(&self, stat: &Stat, wanted: &Attributes, ids: Option<Ids>) -> Fidelity {
        let Some((owner, ids)) = wanted.owner.as_ref().zip(ids) else { return Fidelity::Exact };
        // An account that this host lacks becomes root if its number belongs to another one.
        let is_replaced =
            ids.uid == 0 && owner.user.id() != 0 || ids.gid == 0 && owner.group.id() != 0;
        match (stat.ids() == ids && !is_replaced, self.is_root) {
            (true, _) => Fidelity::Exact,
            (false, true) => Fidelity::Incomplete,
            (false, false) => Fidelity::Foreign,
        }
    }

    fn note(&mut self, path: &RelPath, outcome: Fidelity) {
        match outcome {
            Fidelity::Exact => {}
            Fidelity::Foreign => self.shortfalls.foreign_count += 1,
            Fidelity::Incomplete => {
                self.shortfalls.incomplete_count += 1;
                self.shortfalls.first.get_or_insert_with(|| path.clone());
            }
        }
    }
}

/// How well a copy has the attributes of its original; see [`Shortfalls`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fidelity {
    Exact,
    Foreign,
    Incomplete,
}

impl TreeWriter {
    /// Begins an entry. Each directory comes directly before its contents.
    ///
    /// # Errors
    /// If the disk or the name service fails. The writer is of no use then.
    pub fn begin(
        &mut self,
        path: &RelPath,
        body: &Body,
        attributes: &Attributes,
    ) -> Result<(), WriteError> {
        let Some((parent, name)) = path.split() else {
            self.former_mode = None;
            self.unfinished.push((path.clone(), attributes.clone()));
            return Ok(());
        };
        self.leave(Some(path))?;
        self.enter(&parent)?;
        match body {
            Body::File { size, .. } => {
                let file = self.current.create_new(&name)?;
                let (attributes, size) = (attributes.clone(), *size);
                self.file = Some(UnfinishedFile { name, file, attributes, size, offset: 0 });
            }
            Body::Directory => {
                let made = self.current.mkdir(&name, PRIVATE);
                self.current = made?;
                self.unfinished.push((path.clone(), attributes.clone()));
            }
            Body::Symlink { target } => {
                let (properties, dir) = (self.properties(attributes)?, &self.current);
                let ids = properties.owner;
                let made = dir
                    .symlink(&name, target)
                    .and_then(|()| dir.set_properties_ours(&name, properties));
                let stat = made?;
                self.check(&name, &stat, attributes, ids);
            }
        }
        Ok(())
    }

    /// Adds bytes to the file that was begun.
    ///
    /// # Errors
    /// If the disk or the name service fails. The writer is of no use then.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), WriteError> {
        let Some(open) = &mut self.file else { return Ok(()) };
        let written = open.file.write_sparse_at(bytes, open.offset, Holes::Pages);
        open.offset += u64::try_from(bytes.len()).unwrap_or(0);
        // A hole at the end does not extend the file.
        let is_hollow = open.offset == open.size && bytes.last() == Some(&0);
        written
            .and_then(|()| if is_hollow { Ok(open.file.resize(open.size)?) } else { Ok(()) })
            .map_err(|error| WriteError::Disk(self.current.path().join(&open.name), error))
    }

    /// Ends the entry. The bytes of a file were complete, and have been verified.
    ///
    /// # Errors
    /// If the disk or the name service fails. The writer is of no use then.
    pub fn end(&mut self) -> Result<(), WriteError> {
        let Some(UnfinishedFile { name, file, attributes, .. }) = self.file.take() else {
            return Ok(());
        };
        let properties = self.properties(&attributes)?;
        let ids = properties.owner;
        let finished = self.current.finish_file(&name, &file, properties, &attributes.xattrs);
        let stat = finished?;
        self.check(&name, &stat, &attributes, ids);
        Ok(())
    }

    /// Ends the tree.
    ///
    /// # Errors
    /// If the disk or the name service fails. The writer is of no use then.
    pub fn finish(&mut self) -> Result<(), WriteError> {
        self.leave(None)?;
        let restored = self.former_mode.map(|mode| self.top.root().set_own_mode(mode));
        Ok(restored.transpose().map(drop)?)
    }
}

impl Drop for TreeWriter {
    /// Removes a file whose bytes are incomplete or were not verified.
    fn drop(&mut self) {
        if let Some(open) = &self.file {
            let _ = self.current.unlink(&open.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::path::Path;

    use pickbox_types::content_id::ContentId;
    use pickbox_types::owner::AccountMapping;

    use super::*;

    fn begin(
        writer: &mut TreeWriter,
        path: &str,
        body: &Body,
        mode: u16,
    ) -> Result<(), WriteError> {
        let attributes = Attributes { mode, ..Attributes::default() };
        writer.begin(&RelPath::new(path).unwrap(), body, &attributes)
    }

    fn create(path: &Path) -> Result<TreeWriter, WriteError> {
        fs::create_dir_all(path).unwrap();
        let accounts = Accounts::of_host(AccountMapping::ByName);
        TreeWriter::new(Folder::open(path).unwrap(), accounts, HostUser::of_process())
    }

    fn file(bytes: &[u8]) -> Body {
        Body::File { size: u64::try_from(bytes.len()).unwrap(), content: ContentId::of(bytes) }
    }

    #[test]
    fn everything_is_private_until_it_is_complete() {
        let root = tempfile::tempdir().unwrap();
        let top = root.path().join("top");
        let modes =
            || ["", "d", "d/f"].map(|path| top.join(path).metadata().unwrap().mode() & 0o7777);
        let mut writer = create(&top).unwrap();
        let bytes = [vec![1; 10], vec![0; 20_470]].concat();
        begin(&mut writer, "", &Body::Directory, 0o755).unwrap();
        begin(&mut writer, "d", &Body::Directory, 0o555).unwrap();
        begin(&mut writer, "d/f", &file(&bytes), 0o444).unwrap();
        writer.write(&bytes).unwrap();
        assert_eq!(modes(), [0o700, 0o700, 0o600]);
        writer.end().unwrap();
        writer.finish().unwrap();
        assert_eq!(modes(), [0o755, 0o555, 0o444]);
        assert_eq!(fs::read(top.join("d/f")).unwrap(), bytes);
        assert!(matches!(create(&top), Err(WriteError::NotEmpty)));
        assert_eq!(modes(), [0o755, 0o555, 0o444]);
        Folder::open(&top.join("d")).unwrap().root().set_own_mode(PRIVATE).unwrap();
    }

    #[test]
    fn nothing_is_written_through_a_symlink() {
        let (top, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let target = outside.path().to_str().unwrap().into();
        let mut writer = create(top.path()).unwrap();
        begin(&mut writer, "link", &Body::Symlink { target }, 0o777).unwrap();
        assert!(begin(&mut writer, "link/f", &file(b""), 0o644).is_err());
        assert!(begin(&mut writer, "link", &file(b""), 0o644).is_err());
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_file_that_was_not_verified_is_removed() {
        let top = tempfile::tempdir().unwrap();
        let mut writer = create(top.path()).unwrap();
        begin(&mut writer, "f", &file(b"whole"), 0o644).unwrap();
        writer.write(b"wrong").unwrap();
        drop(writer);
        assert_eq!(fs::read_dir(top.path()).unwrap().count(), 0);
    }
}
