//! Writes a tree into an empty directory.
//!
//! Each file and directory is created private, and gets its owner and permissions when it is complete. The top is
//! the last, so other users see nothing until the whole tree is there. No symlink below the top is followed.

use std::fs::DirBuilder;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use pickbox_raft::terminal::shell_path;
use pickbox_store::access_list::{Principal, RIGHTS};
use pickbox_store::folder::{Accounts, Dir, File, Folder, FolderError, Properties, Stat};
use pickbox_store::name::{Name, RelPath};
use pickbox_store::owner::{AccountKind, Ids};
use pickbox_store::record::{Attributes, Body};
use pickbox_trees::holes::DataParts;
use pickbox_trees::rights::safe_mode;

use super::sink::TreeSink;
use crate::exit::CliError;

/// The mode of a directory until all its entries are written.
const PRIVATE: u16 = 0o700;

/// A directory that is being filled. The entry with the empty path, if there is one, stands for the directory
/// itself.
#[derive(Debug)]
pub(crate) struct DirectoryWriter {
    path: PathBuf,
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
pub(crate) struct Shortfalls {
    /// The entries that have another owner, because only root can give files away.
    pub(crate) foreign_count: u64,
    /// The entries that lack an owner, an access list or an extended attribute for another reason.
    pub(crate) incomplete_count: u64,
    /// The first of those.
    pub(crate) first: Option<RelPath>,
}

#[derive(Debug)]
struct UnfinishedFile {
    name: Name,
    file: File,
    attributes: Attributes,
    size: u64,
    offset: u64,
}

impl DirectoryWriter {
    /// Creates the directory, or takes it if it is empty.
    pub(crate) fn create(path: &Path) -> Result<Self, CliError> {
        let failed =
            |error: FolderError| cannot_write(path, &RelPath::root(), error.errno().into());
        match DirBuilder::new().mode(PRIVATE.into()).create(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            made => made.map_err(|error| cannot_write(path, &RelPath::root(), error))?,
        }
        let top = Folder::open(path).map_err(failed)?;
        if top.root().list().map_err(failed)?.next().is_some() {
            return Err(CliError::Cluster(format!(
                "{} is not empty, so nothing was exported. Pass an empty or a new directory to --to.",
                shell_path(path)
            )));
        }
        let former_mode = Some(top.identity().mode);
        top.root().set_own_mode(PRIVATE).map_err(failed)?;
        Ok(Self {
            path: path.to_owned(),
            current: top.root().reopen().map_err(failed)?,
            top,
            former_mode,
            unfinished: Vec::new(),
            file: None,
            accounts: Accounts::default(),
            is_root: rustix::process::geteuid().is_root(),
            shortfalls: Shortfalls::default(),
        })
    }

    /// The attributes that could not be set so far.
    pub(crate) fn shortfalls(&self) -> &Shortfalls {
        &self.shortfalls
    }

    fn failed(&self, error: &FolderError) -> CliError {
        cannot_write(&self.path, error.path(), error.errno().into())
    }

    /// Opens a directory for new entries.
    fn enter(&mut self, path: &RelPath) -> Result<(), CliError> {
        if self.current.path() != path {
            self.current = self.top.dir(path).map_err(|error| self.failed(&error))?;
        }
        Ok(())
    }

    /// Finishes the directories that do not contain `next`, or all.
    fn leave(&mut self, next: Option<&RelPath>) -> Result<(), CliError> {
        let is_done = |(path, _): &mut (RelPath, _)| next.is_none_or(|next| !next.is_within(path));
        while let Some((path, attributes)) = self.unfinished.pop_if(is_done) {
            self.enter(&path)?;
            let (properties, dir) = (self.properties(&attributes)?, &self.current);
            let ids = properties.owner;
            let set = dir
                .set_own_user_attributes(&attributes.xattrs)
                .and_then(|()| dir.set_own_mtime(attributes.mtime))
                .and_then(|()| dir.set_own_properties(properties));
            let stat = set.map_err(|error| self.failed(&error))?;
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

    /// Translates users and groups to the numbers of this host, as a daemon does it by default.
    fn properties(&mut self, attributes: &Attributes) -> Result<Properties, CliError> {
        let owner = attributes.owner.as_ref().map(|owner| self.accounts.resolve(owner));
        let owner = owner.transpose().map_err(|unknown| {
            CliError::Cluster(format!(
                "Cannot look up {} on this host. Check the name service, and export again.",
                unknown.query
            ))
        })?;
        let mut id_of = |kind, who: &Principal| self.accounts.id_of(kind, who).ok().flatten();
        let (lists, mut mode) = (attributes.xattrs.lists(), safe_mode(attributes));
        if let Some(list) = &lists.access {
            // The members of a group that this host lacks must not gain the rights of others.
            let is_unknown =
                |kind, who: &Principal| kind == AccountKind::Group && id_of(kind, who).is_none();
            mode = mode & !RIGHTS | list.bounds(mode & RIGHTS, is_unknown);
        }
        Ok(Properties { mode, mtime: attributes.mtime, owner, lists: Some(lists.called(id_of)) })
    }

    /// Reads back an entry of the current directory: the calls that set attributes pass over those that the file
    /// system cannot hold.
    fn check(&mut self, name: &Name, stat: &Stat, wanted: &Attributes, ids: Option<Ids>) {
        let mut outcome = self.check_owner(stat, wanted, ids);
        if !wanted.xattrs.is_empty()
            && let Ok((found, _)) = self.current.user_attributes(name, stat)
        {
            let lists = wanted.xattrs.lists();
            let has_lists =
                [(&lists.access, &found.lists.access), (&lists.default, &found.lists.default)].map(
                    |(wanted, found)| {
                        wanted.as_ref().map(|list| (list.users.len(), list.groups.len()))
                            == found.as_ref().map(|list| (list.users.len(), list.groups.len()))
                    },
                );
            let has_xattrs =
                found.is_denied || wanted.xattrs.of_users().eq(found.kept.xattrs.of_users());
            if has_lists != [true; 2] || !has_xattrs {
                outcome = Fidelity::Incomplete;
            }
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

impl TreeSink for DirectoryWriter {
    fn begin(
        &mut self,
        path: &RelPath,
        body: &Body,
        attributes: &Attributes,
        _: Option<&DataParts>,
    ) -> Result<(), CliError> {
        let Some((parent, name)) = path.split() else {
            self.former_mode = None;
            self.unfinished.push((path.clone(), attributes.clone()));
            return Ok(());
        };
        self.leave(Some(path))?;
        self.enter(&parent)?;
        match body {
            Body::File { size, .. } => {
                let file = self.current.create_new(&name).map_err(|error| self.failed(&error))?;
                let (attributes, size) = (attributes.clone(), *size);
                self.file = Some(UnfinishedFile { name, file, attributes, size, offset: 0 });
            }
            Body::Directory => {
                let made = self.current.mkdir(&name, PRIVATE);
                self.current = made.map_err(|error| self.failed(&error))?;
                self.unfinished.push((path.clone(), attributes.clone()));
            }
            Body::Symlink { target } => {
                let (properties, dir) = (self.properties(attributes)?, &self.current);
                let ids = properties.owner;
                let made = dir
                    .symlink(&name, target)
                    .and_then(|()| dir.set_properties_ours(&name, properties));
                let stat = made.map_err(|error| self.failed(&error))?;
                self.check(&name, &stat, attributes, ids);
            }
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        let Some(open) = &mut self.file else { return Ok(()) };
        let written = open.file.write_sparse_at(bytes, open.offset);
        open.offset += u64::try_from(bytes.len()).unwrap_or(0);
        // A hole at the end does not extend the file.
        let is_hollow = open.offset == open.size && bytes.last() == Some(&0);
        written
            .and_then(|()| if is_hollow { Ok(open.file.resize(open.size)?) } else { Ok(()) })
            .map_err(|error| cannot_write(&self.path, &self.current.path().join(&open.name), error))
    }

    fn end(&mut self) -> Result<(), CliError> {
        let Some(UnfinishedFile { name, file, attributes, .. }) = self.file.take() else {
            return Ok(());
        };
        let properties = self.properties(&attributes)?;
        let ids = properties.owner;
        let finished = self.current.finish_file(&name, &file, properties, &attributes.xattrs);
        let stat = finished.map_err(|error| self.failed(&error))?;
        self.check(&name, &stat, &attributes, ids);
        Ok(())
    }

    fn finish(&mut self) -> Result<(), CliError> {
        self.leave(None)?;
        let restored = self.former_mode.map(|mode| self.top.root().set_own_mode(mode));
        restored.transpose().map(drop).map_err(|error| self.failed(&error))
    }
}

impl Drop for DirectoryWriter {
    /// Removes a file whose bytes are incomplete or were not verified.
    fn drop(&mut self) {
        if let Some(open) = &self.file {
            let _ = self.current.unlink(&open.name);
        }
    }
}

fn cannot_write(top: &Path, path: &RelPath, error: io::Error) -> CliError {
    let slash = if path.is_root() { "" } else { "/" };
    CliError::local(format!("Cannot write {}{slash}{path}", top.display()))(error)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use pickbox_store::content_id::ContentId;

    use super::*;

    fn begin(
        writer: &mut DirectoryWriter,
        path: &str,
        body: &Body,
        mode: u16,
    ) -> Result<(), CliError> {
        let attributes = Attributes { mode, ..Attributes::default() };
        writer.begin(&RelPath::new(path).unwrap(), body, &attributes, None)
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
        let mut writer = DirectoryWriter::create(&top).unwrap();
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
        assert!(DirectoryWriter::create(&top).unwrap_err().to_string().contains("is not empty"));
        assert_eq!(modes(), [0o755, 0o555, 0o444]);
        Folder::open(&top.join("d")).unwrap().root().set_own_mode(PRIVATE).unwrap();
    }

    #[test]
    fn nothing_is_written_through_a_symlink() {
        let (top, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let target = outside.path().to_str().unwrap().into();
        let mut writer = DirectoryWriter::create(top.path()).unwrap();
        begin(&mut writer, "link", &Body::Symlink { target }, 0o777).unwrap();
        assert!(begin(&mut writer, "link/f", &file(b""), 0o644).is_err());
        assert!(begin(&mut writer, "link", &file(b""), 0o644).is_err());
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_file_that_was_not_verified_is_removed() {
        let top = tempfile::tempdir().unwrap();
        let mut writer = DirectoryWriter::create(top.path()).unwrap();
        begin(&mut writer, "f", &file(b"whole"), 0o644).unwrap();
        writer.write(b"wrong").unwrap();
        drop(writer);
        assert_eq!(fs::read_dir(top.path()).unwrap().count(), 0);
    }
}
