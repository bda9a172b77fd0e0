//! All that is compared of one path of `--settings`: names, kinds, contents, targets, modes, and owners by name.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::unistd::{Gid, Group, Uid, User};
use pickbox_base::files::{self, Directory, Inode};
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;

use super::Exceptions;

/// The most entries of one tree.
pub const ENTRIES_MAX: usize = 20_000;
/// The most bytes of one tree.
pub const BYTES_MAX: u64 = 256 << 20;
/// The deepest tree. Each level holds a descriptor.
const DEPTH_MAX: usize = 100;
const MODE_BITS: u32 = 0o7777;
const OTHERS_READ: u32 = 0o004;
const OTHERS_ENTER: u32 = 0o001;
/// A file that was changed so recently may change again without getting another time.
const RACY_SECONDS: u64 = 3;

/// The kind of an entry, and what it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// A directory.
    Directory,
    /// A regular file with this content.
    File(ContentId),
    /// A symlink with this target. It is not followed.
    Link(PathBuf),
}

/// A file, directory or symlink. Its times, ACLs and extended attributes are not compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// What it is.
    pub body: Body,
    /// Its permissions. Those of a symlink are 0.
    pub mode: u32,
    /// The name of its user, or the number if there is none.
    pub owner: String,
    /// The same for its group.
    pub group: String,
}

impl Entry {
    /// One with the permissions that are in `mode`.
    #[must_use]
    pub fn new(body: Body, mode: u32, owner: String, group: String) -> Self {
        let mode = if matches!(body, Body::Link(_)) { 0 } else { mode & MODE_BITS };
        Self { body, mode, owner, group }
    }

    /// Bytes that no other entry or path has, apart from the content of a file unless `has_content`.
    fn encoded(&self, path: &Path, has_content: bool) -> Vec<u8> {
        let (kind, body): (&[u8], &[u8]) = match &self.body {
            Body::Directory => (b"d", b""),
            Body::File(ContentId(id)) => (b"f", if has_content { id } else { b"" }),
            Body::Link(target) => (b"l", target.as_os_str().as_encoded_bytes()),
        };
        let rights = format!("{:o}:{}:{}", self.mode, self.owner, self.group);
        let path = path.as_os_str().as_encoded_bytes();
        [path, rights.as_bytes(), kind, body, b""].join(&0)
    }
}

/// The entries by their paths, which begin with the path of `--settings`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tree(pub BTreeMap<PathBuf, Entry>);

impl Tree {
    /// Drops the exceptions. A directory that may be there only to hold one goes too.
    pub fn leave_out(&mut self, exceptions: &Exceptions) {
        self.0.retain(|path, _| !exceptions.covers(path));
        let holds_any = |(path, it): &(&PathBuf, &Entry)| {
            it.body == Body::Directory && exceptions.is_any_in(path)
        };
        let holders: Vec<_> = self.0.iter().filter(holds_any).map(|it| it.0.clone()).collect();
        for holder in holders.iter().rev() {
            if self.0.keys().all(|it| it == holder || !it.starts_with(holder)) {
                self.0.remove(holder);
            }
        }
    }

    /// Whether the modes in the tree let every account read an entry.
    #[must_use]
    pub fn is_public(&self, path: &Path) -> bool {
        let mut above = path.ancestors().skip(1).filter_map(|it| self.0.get(it));
        self.0.get(path).is_some_and(|it| it.mode & OTHERS_READ != 0)
            && above.all(|it| it.mode & OTHERS_ENTER != 0)
    }

    /// A hash of all of it. It is quick to compute, so it must not leave this host.
    pub(super) fn digest(&self) -> ContentId {
        let all: Vec<_> = self.0.iter().flat_map(|(path, it)| it.encoded(path, true)).collect();
        ContentId::of(&all)
    }

    /// A short hash of each entry. It tells nothing of a private content. `is_open` is whether all can reach the top.
    pub(super) fn tags(&self, is_open: bool) -> impl Iterator<Item = (&PathBuf, u16)> {
        self.0.iter().map(move |(path, entry)| {
            let bytes = entry.encoded(path, is_open && self.is_public(path));
            let ContentId([first, second, ..]) = ContentId::of(&bytes);
            (path, u16::from_le_bytes([first, second]))
        })
    }
}

/// Whether every account can enter the directories above a path.
#[must_use]
pub fn is_reachable_by_all(path: &Path) -> bool {
    let is_open = |it: &Path| it.metadata().is_ok_and(|it| it.mode() & OTHERS_ENTER != 0);
    files::resolve(path).is_ok_and(|it| it.ancestors().skip(1).all(is_open))
}

/// What tells that a file has not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Stamp {
    device: u64,
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
}

/// Reads a tree. When it does so again, it reads only the files that have changed.
#[derive(Debug, Default)]
pub struct TreeReader {
    contents: BTreeMap<Stamp, ContentId>,
}

impl TreeReader {
    /// The tree at `top`, which is empty if that is missing. A symlink is followed only there.
    ///
    /// # Errors
    /// If it cannot be read, or is too large.
    pub fn read(&mut self, top: &Path, exceptions: &Exceptions) -> io::Result<Tree> {
        let place = files::resolve(top)?;
        let exceptions = &exceptions.seen_from(top, &place);
        let mut walk = Walk::new(&self.contents, exceptions);
        let found = Directory::around(&place).and_then(|(parent, name)| parent.inode(name));
        walk.visit(found, top, 0)?;
        let Walk { mut tree, contents, .. } = walk;
        self.contents = contents;
        tree.leave_out(exceptions);
        Ok(tree)
    }

    /// The entry at a path, without what is in it. A symlink is not followed.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read_entry(&self, path: &Path) -> io::Result<Option<Entry>> {
        match Directory::around(path).and_then(|(parent, name)| parent.inode(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            found => Walk::new(&self.contents, &Exceptions::default()).entry(&found?),
        }
    }
}

/// One reading of a tree.
struct Walk<'a> {
    known: &'a BTreeMap<Stamp, ContentId>,
    exceptions: &'a Exceptions,
    tree: Tree,
    contents: BTreeMap<Stamp, ContentId>,
    bytes: u64,
    users: BTreeMap<u32, String>,
    groups: BTreeMap<u32, String>,
}

fn too_large() -> io::Error {
    io::Error::other(format!(
        "it has more than {ENTRIES_MAX} entries, {DEPTH_MAX} levels or {} MiB, which is too much for settings",
        BYTES_MAX >> 20
    ))
}

impl<'a> Walk<'a> {
    fn new(known: &'a BTreeMap<Stamp, ContentId>, exceptions: &'a Exceptions) -> Self {
        Self {
            known,
            exceptions,
            tree: Tree::default(),
            contents: BTreeMap::new(),
            bytes: 0,
            users: BTreeMap::new(),
            groups: BTreeMap::new(),
        }
    }

    fn visit(&mut self, found: io::Result<Inode>, path: &Path, depth: usize) -> io::Result<()> {
        let inode = match found {
            _ if self.exceptions.covers(path) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            found => found?,
        };
        if self.tree.0.len() >= ENTRIES_MAX || depth > DEPTH_MAX {
            return Err(too_large());
        }
        let Some(entry) = self.entry(&inode)? else { return Ok(()) };
        if entry.body == Body::Directory {
            let directory = Directory::try_from(inode)?;
            let names = match directory.names() {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
                names => names?,
            };
            for name in names {
                self.visit(directory.inode(&name), &path.join(name), depth + 1)?;
            }
        }
        self.tree.0.insert(path.to_owned(), entry);
        Ok(())
    }

    /// Sockets, pipes and devices are no settings.
    fn entry(&mut self, inode: &Inode) -> io::Result<Option<Entry>> {
        let found = inode.metadata()?;
        let body = if found.is_dir() {
            Body::Directory
        } else if found.is_symlink() {
            Body::Link(inode.target()?)
        } else if found.is_file() {
            Body::File(self.content(inode, &found)?)
        } else {
            return Ok(None);
        };
        let (uid, gid) = (found.uid(), found.gid());
        let owner = self.users.entry(uid).or_insert_with(|| {
            let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
            user.map_or_else(|| uid.to_string(), |it| it.name)
        });
        let group = self.groups.entry(gid).or_insert_with(|| {
            let group = Group::from_gid(Gid::from_raw(gid)).ok().flatten();
            group.map_or_else(|| gid.to_string(), |it| it.name)
        });
        Ok(Some(Entry::new(body, found.mode(), owner.clone(), group.clone())))
    }

    fn content(&mut self, inode: &Inode, found: &Metadata) -> io::Result<ContentId> {
        self.bytes = self.bytes.saturating_add(found.len());
        if self.bytes > BYTES_MAX {
            return Err(too_large());
        }
        let stamp = Stamp {
            device: found.dev(),
            inode: found.ino(),
            bytes: found.len(),
            changed: (found.ctime(), found.ctime_nsec()),
        };
        let is_settled =
            clock::wall().as_secs().abs_diff(found.ctime().unsigned_abs()) >= RACY_SECONDS;
        let content = match self.known.get(&stamp) {
            Some(known) => *known,
            None => ContentId::of(&inode.read()?),
        };
        if is_settled {
            self.contents.insert(stamp, content);
        }
        Ok(content)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn each_change_shows_unless_it_is_excepted_and_no_tag_tells_of_a_private_content() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().canonicalize().unwrap();
        let [file, link, own] = ["file", "link", "own/name"].map(|it| top.join(it));
        let exceptions =
            Exceptions { named: vec![own.clone()], replicated: vec![top.join("data")] };
        let mut reader = TreeReader::default();
        let mut known = (ContentId::of(b""), Vec::new());
        // Whether the digest and the tags have changed.
        let mut changes = || {
            let tree = reader.read(&top, &exceptions).unwrap();
            let now = (tree.digest(), tree.tags(true).map(|it| it.1).collect::<Vec<_>>());
            let former = std::mem::replace(&mut known, now);
            [former.0 != known.0, former.1 != known.1]
        };
        fs::set_permissions(&top, Permissions::from_mode(0o755)).unwrap();
        files::replace(&file, b"2M", 0o644).unwrap();
        changes();
        fs::write(&file, "8M").unwrap();
        assert!(changes()[0]);
        fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
        assert!(changes()[0]);
        fs::write(&file, "a password").unwrap();
        assert_eq!(changes(), [true, false]);
        symlink("missing", &link).unwrap();
        assert_eq!(changes(), [true, true]);
        for path in [own, top.join("data/rows"), top.join("data.before-pickbox/data")] {
            fs::create_dir_all(path).unwrap();
            assert_eq!(changes(), [false, false]);
        }
        fs::create_dir(top.join("own/further")).unwrap();
        assert_eq!(changes(), [true, true]);
    }
}
