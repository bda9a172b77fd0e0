//! Examines the suspect paths on the disk.

use pickbox_fs::{Dir, File, Folder, FolderError};
use pickbox_store::sqlite::SideFile;
use pickbox_store::sqlite::files::{has_side_content, may_be_database};
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::Hasher;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::Depth;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};

use crate::attributes::HostRights;
use crate::ledger::WrittenFiles;
use crate::plan::{FoundEntries, FoundEntry};
use crate::relocate::Relocations;
use crate::tree::{Suspects, WantedEntry, WantedTree, below};
use crate::work_area::{INSIDE, OWNER_READS};

/// Files are read in pieces of this size.
pub(crate) const PIECE_BYTES: usize = 1 << 20;

/// The attribute that gives a program rights of root (capabilities(7)).
const CAPABILITY: &[u8] = b"security.capability";

/// Compares the disk with the wanted tree.
pub(crate) struct Surveyor<'a> {
    pub(crate) folder: &'a Folder,
    pub(crate) wanted: &'a WantedTree,
    pub(crate) ledger: &'a mut WrittenFiles,
    pub(crate) rights: &'a HostRights,
    /// Whether the work area is within the directory.
    pub(crate) is_apart: bool,
}

impl Surveyor<'_> {
    /// Examines the suspects, and everything below a directory that is new or must go. It leaves out what is relocated.
    pub(crate) fn survey(
        &mut self,
        mut suspects: Suspects,
        relocations: &Relocations,
    ) -> Result<FoundEntries, FolderError> {
        let (folder, wanted) = (self.folder, self.wanted);
        let mut findings = FoundEntries::new();
        let mut current = folder.root().reopen()?;
        // A commit may have changed only the log of its database.
        for database in suspects.paths().filter_map(database_of).collect::<Vec<_>>() {
            suspects.mark_alone(database, Depth::Zero);
        }
        while let Some((path, mut depth)) = suspects.pop() {
            let wanted_body = wanted.get(&path).map(|entry| &entry.body);
            if self.is_reserved(&path) || relocations.covers(&path) {
                continue;
            }
            let found = match path.split() {
                None => Some(self.directory(&path, folder.root().stat_self()?)),
                Some((parent, name)) => match findings.get(&parent) {
                    Some(Some(FoundEntry { body: Some(Body::Directory), .. })) => {
                        if *current.path() != parent {
                            current = folder.dir(&parent)?;
                        }
                        if wanted_body.is_none() && is_side_file(&current, &name, self.ledger) {
                            continue;
                        }
                        self.examine(&current, &name)?
                    }
                    // Whatever is in a local directory is moved aside with it.
                    _ => None,
                },
            };
            let ledger = &mut *self.ledger;
            let is_directory = found.as_ref().is_some_and(|it| it.body == Some(Body::Directory));
            let known = ledger.entries().get(&path).zip(found.as_ref());
            let is_known = known.is_some_and(|(known, found)| known.stat.same_inode(&found.stat));
            if !(is_directory
                && is_known
                && (path.is_root() || wanted_body == Some(&Body::Directory)))
            {
                depth = Depth::All;
            }
            let next = if depth == Depth::All { Depth::All } else { Depth::Zero };
            let level = if depth == Depth::Zero { Depth::Zero } else { Depth::One };
            for child in below(wanted, &path, level).chain(below(ledger.entries(), &path, level)) {
                suspects.mark_alone(child.clone(), next);
            }
            if is_directory && depth != Depth::Zero {
                for entry in folder.dir(&path)?.list()? {
                    suspects.mark_alone(path.join(&entry?.name), next);
                }
            }
            match &found {
                // The top is recorded only once it is taken over.
                _ if path.is_root() => {}
                Some(FoundEntry { body: Some(body), stat, .. }) => ledger.note(&path, body, *stat),
                _ => ledger.forget(&path),
            }
            findings.insert(path, found);
        }
        Ok(findings)
    }

    /// Whether a path belongs to the file system or to the work area. The name alone does not decide that, or any
    /// user who may write at the top could keep files there.
    fn is_reserved(&self, path: &RelPath) -> bool {
        let top = path.as_bytes().split(|byte| *byte == b'/').next().unwrap_or_default();
        let is_inside = top == INSIDE.as_bytes();
        let Some(top) =
            path.names().next().filter(|_| is_inside || path.as_bytes() == b"lost+found")
        else {
            return false;
        };
        let own = RelPath::root().join(&top);
        if self.wanted.contains_key(&own) || self.ledger.entries().contains_key(&own) {
            return is_inside && self.is_apart;
        }
        let is_genuine = |stat: Stat| {
            stat.kind == Kind::Directory && [0, self.rights.user().0.uid].contains(&stat.uid)
        };
        self.folder.root().stat(&top).is_ok_and(is_genuine)
    }

    fn directory(&self, path: &RelPath, stat: Stat) -> FoundEntry {
        let wanted = self.wanted.get(path).map(|entry| &entry.body);
        let is_ours = path.is_root()
            || self.ledger.bodies(path).chain(wanted).any(|it| *it == Body::Directory);
        FoundEntry {
            stat,
            body: is_ours.then_some(Body::Directory),
            is_settled: self.is_settled(path, &stat),
        }
    }

    /// Whether an entry got the attributes that are wanted now, and was not touched since.
    fn is_settled(&self, path: &RelPath, stat: &Stat) -> bool {
        let known = self.ledger.entries().get(path).filter(|known| is_untouched(&known.stat, stat));
        let mark = |entry: &WantedEntry| self.rights.mark(entry);
        known.is_some_and(|known| {
            known.mark.is_some() && known.mark == self.wanted.get(path).map(mark)
        })
    }

    fn examine(&self, dir: &Dir, name: &Name) -> Result<Option<FoundEntry>, FolderError> {
        let (path, ledger) = (dir.path().join(name), &*self.ledger);
        let wanted = self.wanted.get(&path).map(|entry| &entry.body);
        let stat = match dir.stat(name) {
            Err(FolderError::Absent(_)) => return Ok(None),
            stat => stat?,
        };
        if stat.kind == Kind::Directory {
            let stat = self.rights.user().grant(dir, name, stat, OWNER_READS)?;
            return Ok(Some(self.directory(&path, stat)));
        }
        // A cluster of an earlier release has side files too.
        let is_from_cluster = |kind: SideFile| {
            kind.name_beside(name)
                .is_some_and(|side| ledger.bodies(&dir.path().join(&side)).next().is_some())
        };
        if may_be_database(&stat)
            && has_side_content(dir, name)
            && !SideFile::NAMED.into_iter().any(is_from_cluster)
        {
            return Ok(Some(FoundEntry { stat, body: None, is_settled: false }));
        }
        if let Some(known) = ledger.entries().get(&path).filter(|it| is_untouched(&it.stat, &stat))
        {
            let (body, is_settled) = (Some(known.body.clone()), self.is_settled(&path, &stat));
            return Ok(Some(FoundEntry { stat, body, is_settled }));
        }
        if dir.dropped_attributes(name).is_ok_and(|names| names.iter().any(|it| it == CAPABILITY)) {
            return Ok(Some(FoundEntry { stat, body: None, is_settled: false }));
        }
        let candidates = || ledger.bodies(&path).chain(wanted);
        let of_its_size = |body: &Body| match *body {
            Body::File { size, content } if size == stat.size => Some(content),
            _ => None,
        };
        let body = match stat.kind {
            Kind::Symlink => dir.read_link(name).ok().map(|(_, target)| Body::Symlink { target }),
            Kind::File => {
                let mut kinds: Vec<_> = candidates().filter_map(of_its_size).collect();
                kinds.sort_by_key(|it| it.is_tree());
                kinds.dedup_by_key(|it| it.is_tree());
                let read = |like| hash(&dir.open_read(name).ok()?, stat.size, like);
                let found = kinds
                    .into_iter()
                    .filter_map(read)
                    .find(|it| candidates().filter_map(of_its_size).any(|other| other == *it));
                found.map(|content| Body::File { size: stat.size, content })
            }
            _ => None,
        };
        let body = body.filter(|body| candidates().any(|candidate| candidate == body));
        Ok(Some(FoundEntry { stat, body, is_settled: false }))
    }
}

/// The path of the database whose side file could have this one.
fn database_of(path: &RelPath) -> Option<RelPath> {
    let (parent, name) = path.split()?;
    Some(parent.join(&SideFile::parse_name(&name)?.1))
}

/// Whether a name is that of a side file which this host made for a database. It stays as long as that does.
fn is_side_file(dir: &Dir, name: &Name, ledger: &WrittenFiles) -> bool {
    dir.database_beside(name).may_be(|database| dir.look(database).may_exist())
        && ledger.bodies(&dir.path().join(name)).next().is_none()
}

/// The clock of `ctime` is coarse, so mode and owner are compared too.
pub(crate) fn is_untouched(known: &Stat, now: &Stat) -> bool {
    known.same_to_ctime(now) && (known.mode, known.ids()) == (now.mode, now.ids())
}

/// The id of a file, of the same kind as `like`.
pub(crate) fn hash(file: &File, size: u64, like: ContentId) -> Option<ContentId> {
    let mut hasher = Hasher::like(like);
    let read = read_pieces(file, size, |piece| {
        hasher.update(piece);
        Ok(())
    });
    read.ok().map(|()| hasher.finish().into_id())
}

/// Reads the first `size` bytes of a file, piece by piece.
pub(crate) fn read_pieces(
    file: &File,
    size: u64,
    mut take: impl FnMut(&[u8]) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let mut buffer = Vec::new();
    for offset in (0..size).step_by(PIECE_BYTES) {
        buffer.resize(usize::try_from(size - offset).unwrap_or(PIECE_BYTES).min(PIECE_BYTES), 0);
        file.read_exact_at(&mut buffer, offset)?;
        take(&buffer)?;
    }
    Ok(())
}
