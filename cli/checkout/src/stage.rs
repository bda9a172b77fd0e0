//! Prepares every new entry of a plan in the staging directory, complete and on the disk.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use pickbox_admin::mirror::{FeedRefusal, READ_PARTS_MAX};
use pickbox_fs::{Dir, File, Folder, FolderError, Properties};
use pickbox_store::sqlite::files::has_side_content;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Attributes, Body};
use pickbox_types::stat::{Kind, Stat};

use crate::attributes::HostRights;
use crate::failure::CopyFailure;
use crate::fetch::{GrowingFile, Supplier, WantedFile, copy};
use crate::ledger::WrittenFiles;
use crate::relocate::Relocations;
use crate::reuse::{LocalFiles, LocalSource, parts_of, staged_name};
use crate::similar::{SimilarFiles, is_large};
use crate::spares::Spares;
use crate::survey::{hash, is_untouched};
use crate::tree::{WantedEntry, WantedTree};
use crate::work_area::{OWNER_WRITES, names};

/// Up to so many files are synced one by one. For more, one sync of the file system is cheaper.
const SINGLE_SYNCS_MAX: usize = 16;
/// Most bytes of small files that are in memory at once.
const BATCH_BYTES_MAX: u64 = 4 << 20;

/// An entry that waits to be renamed into place.
#[derive(Clone, Debug)]
pub(crate) struct ReadyEntry {
    pub(crate) name: Name,
    pub(crate) stat: Stat,
    pub(crate) entry: WantedEntry,
    /// Whether it is a further name of a file that this pass removes.
    pub(crate) is_linked: bool,
}

/// The entries in the staging directory. They outlast a failed pass, so a large step need not start again.
#[derive(Debug, Default)]
pub(crate) struct ReadyEntries {
    pub(crate) by_path: BTreeMap<RelPath, ReadyEntry>,
    /// Files of an interrupted pass that are not verified, by the text of their contents.
    begun: HashMap<String, Name>,
    names_used: u64,
    needs_sync: bool,
}

/// A file to prepare.
type NeededFile<'a> = (WantedFile<'a>, &'a WantedEntry);

pub(crate) struct Stager<'a> {
    pub(crate) folder: &'a Folder,
    pub(crate) staging: &'a Dir,
    pub(crate) ready: &'a mut ReadyEntries,
    pub(crate) rights: &'a mut HostRights,
    pub(crate) supplier: &'a mut dyn Supplier,
    pub(crate) spares: &'a mut Spares,
    /// The paths that the cluster has changed since the last complete tree. All others are repairs.
    pub(crate) arriving: &'a BTreeSet<RelPath>,
    /// The first file whose content no node has. After it, only repairs are prepared.
    pub(crate) lacking: Option<RelPath>,
}

impl Stager<'_> {
    /// Prepares the entries of these paths. Files are written in this order.
    pub(crate) fn prepare(
        &mut self,
        paths: &[&RelPath],
        (wanted, ledger): (&WantedTree, &mut WrittenFiles),
        relocations: &Relocations,
    ) -> Result<(), CopyFailure> {
        self.keep_useful(paths, wanted)?;
        let (mut files, mut others) = (Vec::new(), Vec::new());
        for (path, entry) in paths.iter().filter_map(|path| wanted.get_key_value(path)) {
            match entry.body {
                _ if self.ready.by_path.contains_key(path) => {}
                Body::File { size, content } => {
                    files.push((WantedFile { path, size, content }, entry));
                }
                Body::Directory | Body::Symlink { .. } => others.push((path, entry)),
            }
        }
        let needed: HashSet<ContentId> = files.iter().map(|(file, _)| file.content).collect();
        let mut local = LocalFiles::with(&needed, (wanted, ledger), relocations);
        files.retain(|file| self.link(*file, &mut local, ledger).is_none());
        others.into_iter().try_for_each(|(path, entry)| self.make(path, entry))?;
        self.ready.needs_sync |= files.len() > SINGLE_SYNCS_MAX;
        let similar = similar_files(&files, ledger);
        // A content that several files have is fetched in the first round and copied in the second.
        let mut seen = HashSet::new();
        let (first, repeated): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|(file, _)| seen.insert(file.content));
        for round in [first, repeated].iter().filter(|round| !round.is_empty()) {
            for ready in self.ready.by_path.values() {
                if let Body::File { content, .. } = ready.entry.body
                    && needed.contains(&content)
                {
                    local.copies.insert(content, LocalSource::Staged(ready.name.clone()));
                }
            }
            self.fill(round, &local.copies, &similar)?;
        }
        Ok(self.sync()?)
    }

    /// Waits until all that is staged is on the disk.
    pub(crate) fn sync(&mut self) -> Result<(), FolderError> {
        if self.ready.needs_sync {
            self.staging.sync_file_system()?;
            self.ready.needs_sync = false;
        }
        Ok(())
    }

    /// Empties the staging directory, except for what these paths can use.
    fn keep_useful(&mut self, paths: &[&RelPath], wanted: &WantedTree) -> Result<(), CopyFailure> {
        let mut former = std::mem::take(&mut self.ready.by_path);
        for (path, ready) in paths.iter().filter_map(|path| former.remove_entry(path)) {
            let is_there =
                self.staging.stat(&ready.name).is_ok_and(|now| now.same_to_ctime(&ready.stat));
            if is_there && wanted.get(&path) == Some(&ready.entry) {
                self.ready.by_path.insert(path, ready);
            }
        }
        let kept: HashSet<&Name> = self.ready.by_path.values().map(|ready| &ready.name).collect();
        let mut others = names(self.staging)?;
        others.retain(|name| !kept.contains(name));
        let lacking = paths
            .iter()
            .take_while(|_| !others.is_empty())
            .filter(|path| !self.ready.by_path.contains_key(path));
        let text = |path: &&RelPath| match wanted.get(path)?.body {
            Body::File { content, .. } => Some(content.to_string()),
            _ => None,
        };
        let mut needed: HashSet<String> = lacking.filter_map(text).collect();
        self.ready.begun.clear();
        for name in others {
            let (number, content) = parts_of(&name).unwrap_or_default();
            let is_plain = |stat: Stat| stat.kind == Kind::File && stat.nlink == 1;
            if let Some(content) = needed.take(content)
                && self.staging.stat(&name).is_ok_and(is_plain)
            {
                self.ready.names_used = self.ready.names_used.max(number);
                self.ready.begun.insert(content, name);
            } else {
                self.rights.user().remove_tree(self.staging, &name)?;
            }
        }
        Ok(())
    }

    fn new_name(&mut self, content: Option<ContentId>) -> Name {
        self.ready.names_used = self.ready.names_used.wrapping_add(1);
        staged_name(self.ready.names_used, content)
    }

    /// Makes a file that is about to go a new entry. `None` if there is no such file, or it was touched.
    fn link(
        &mut self,
        (file, entry): NeededFile<'_>,
        local: &mut LocalFiles,
        ledger: &mut WrittenFiles,
    ) -> Option<()> {
        let source = local.take_leaving(file.content, self.rights.mark(entry))?;
        let ((parent, from), known) = (source.split()?, ledger.entries().get(&source)?.stat);
        let (dir, name) = (self.folder.dir(&parent).ok()?, self.new_name(None));
        if !is_untouched(&known, &dir.stat(&from).ok()?) || has_side_content(&dir, &from) {
            return None;
        }
        dir.link(&from, self.staging, &name).ok()?;
        let is_it = |stat: &Stat| is_untouched(&Stat { ctime: stat.ctime, ..known }, stat);
        let Some(stat) = self.staging.stat(&name).ok().filter(is_it) else {
            // The next pass removes it otherwise.
            let _ = self.staging.unlink(&name);
            return None;
        };
        ledger.note_linked(&source, stat);
        let ready = ReadyEntry { name, stat, entry: entry.clone(), is_linked: true };
        self.ready.by_path.insert(file.path.clone(), ready);
        Some(())
    }

    /// Prepares a directory or a link.
    fn make(&mut self, path: &RelPath, entry: &WantedEntry) -> Result<(), CopyFailure> {
        let (name, mut properties) = (self.new_name(None), self.rights.properties(entry)?);
        if let Body::Symlink { target } = &entry.body {
            self.staging.symlink(&name, target)?;
        } else {
            self.staging.mkdir(&name, OWNER_WRITES)?;
            properties = Properties { mode: properties.mode | OWNER_WRITES, ..properties };
        }
        let stat = self.staging.set_properties_ours(&name, properties)?;
        self.ready.by_path.insert(
            path.clone(),
            ReadyEntry { name, stat, entry: entry.clone(), is_linked: false },
        );
        Ok(())
    }

    fn fill(
        &mut self,
        files: &[NeededFile<'_>],
        sources: &HashMap<ContentId, LocalSource>,
        similar: &SimilarFiles<'_>,
    ) -> Result<(), CopyFailure> {
        let (mut batch, mut batch_bytes) = (Vec::new(), 0);
        for &needed in files {
            let file @ WantedFile { path, size, content } = needed.0;
            if self.must_wait(path) {
                continue;
            }
            let source = sources.get(&content).and_then(|source| match source {
                LocalSource::Staged(name) => self.staging.open_read(name).ok(),
                LocalSource::InPlace(path) => self.open(path),
            });
            let former = if file.has_chunks() { self.open(path) } else { None };
            let former = former.or_else(|| self.open(similar.nearest(path, size)?));
            let is_begun =
                !self.ready.begun.is_empty() && self.ready.begun.contains_key(&content.to_string());
            if source.is_none() && former.is_none() && !is_begun && size > 0 && !is_large(size) {
                batch.push(needed);
                batch_bytes += size;
                if batch.len() >= READ_PARTS_MAX || batch_bytes >= BATCH_BYTES_MAX {
                    self.fill_small(&std::mem::take(&mut batch))?;
                    batch_bytes = 0;
                }
                continue;
            }
            self.write(needed, |supplier, to| {
                Ok(source.as_ref().is_some_and(|from| copy(from, to, file))
                    || supplier.write(file, former.as_ref(), to)?)
            })?;
        }
        self.fill_small(&batch)
    }

    fn fill_small(&mut self, batch: &[NeededFile<'_>]) -> Result<(), CopyFailure> {
        if batch.is_empty() {
            return Ok(());
        }
        let files: Vec<WantedFile<'_>> = batch.iter().map(|(file, _)| *file).collect();
        let contents = match self.supplier.read_small(&files) {
            // The refusal does not say which of them it is.
            Err(CopyFailure::Refused(FeedRefusal::Unavailable)) => {
                return self.fill_singly(batch);
            }
            contents => contents?,
        };
        for (&needed, bytes) in batch.iter().zip(contents) {
            self.write(needed, |_, file| {
                let mut growing = GrowingFile::after(file, 0, needed.0.content)?;
                growing.push(&bytes)?;
                Ok(growing.is(needed.0.content)?)
            })?;
        }
        Ok(())
    }

    fn fill_singly(&mut self, batch: &[NeededFile<'_>]) -> Result<(), CopyFailure> {
        for &needed in batch {
            if !self.must_wait(needed.0.path) {
                self.write(needed, |supplier, file| supplier.write(needed.0, None, file))?;
            }
        }
        Ok(())
    }

    /// Whether a path belongs to a step that cannot be completed now.
    pub(crate) fn must_wait(&self, path: &RelPath) -> bool {
        self.lacking.is_some() && self.arriving.contains(path)
    }

    /// Opens the file that an interrupted pass began for a content, private and without attributes as a new one.
    fn take_begun(&mut self, content: ContentId) -> Option<(Name, File)> {
        let name = self.ready.begun.remove(&content.to_string())?;
        let plain = WantedEntry {
            body: Body::Directory,
            attributes: Attributes { mode: Properties::OURS.mode, ..Attributes::default() },
        };
        self.rights.adjust((self.staging, &name), &self.staging.stat(&name).ok()?, &plain).ok()?;
        self.staging.open_ours(&name).ok().map(|file| (name, file))
    }

    /// Makes a file from the spare of its path. `None` if there is none that can become this version.
    fn reuse_spare(
        &mut self,
        (wanted, entry): NeededFile<'_>,
        write: impl Fn(&mut dyn Supplier, &File) -> Result<bool, CopyFailure>,
    ) -> Result<Option<(Name, File)>, CopyFailure> {
        // Without a content in its name, no later pass goes on with it as if it were a new file.
        let name = self.new_name(None);
        let spare = self.spares.take(self.folder, wanted, &entry.attributes, (self.staging, &name));
        let Some(file) = spare else { return Ok(None) };
        match write(self.supplier, &file) {
            Ok(true) => Ok(Some((name, file))),
            Err(broken @ CopyFailure::Node(_)) => Err(broken),
            _ => Ok(self.staging.unlink(&name).map(|()| None)?),
        }
    }

    /// Stages a file, which `write` fills and verifies.
    fn write(
        &mut self,
        (wanted @ WantedFile { path, size, content }, entry): NeededFile<'_>,
        write: impl Fn(&mut dyn Supplier, &File) -> Result<bool, CopyFailure>,
    ) -> Result<(), CopyFailure> {
        let (name, file, is_whole) = if let Some((name, file)) = self.take_begun(content) {
            let is_whole = file.stat().is_ok_and(|it| it.size == size)
                && hash(&file, size, content) == Some(content);
            (name, file, is_whole)
        } else if let Some((name, file)) = self.reuse_spare((wanted, entry), &write)? {
            (name, file, true)
        } else {
            let name = self.new_name(Some(content));
            let file = self.staging.create_new(&name)?;
            (name, file, false)
        };
        match if is_whole { Ok(true) } else { write(self.supplier, &file) } {
            Ok(true) => {}
            failed => {
                // Half a file must not keep a full disk full. After a broken connection, it is the next pass's beginning.
                if !matches!(failed, Err(CopyFailure::Node(_) | CopyFailure::Refused(_))) {
                    let _ = self.staging.unlink(&name);
                }
                if matches!(failed, Err(CopyFailure::Refused(FeedRefusal::Unavailable))) {
                    self.lacking.get_or_insert_with(|| path.clone());
                    return Ok(());
                }
                failed?;
                return Err(CopyFailure::Node(format!("the daemon sent wrong bytes for '{path}'")));
            }
        }
        let properties = self.rights.properties(entry)?;
        let stat = self.staging.finish_file(&name, &file, properties, &entry.attributes.xattrs)?;
        self.rights.read_back((self.staging, &name), &stat, (path, entry));
        if !self.ready.needs_sync {
            file.sync_all()?;
        }
        self.ready.by_path.insert(
            path.clone(),
            ReadyEntry { name, stat, entry: entry.clone(), is_linked: false },
        );
        Ok(())
    }

    fn open(&self, path: &RelPath) -> Option<File> {
        let (parent, name) = path.split()?;
        self.folder.dir(&parent).and_then(|dir| dir.open_read(&name)).ok()
    }
}

/// The files in place that may share chunks with these.
fn similar_files<'a>(files: &[NeededFile<'_>], ledger: &'a WrittenFiles) -> SimilarFiles<'a> {
    if !files.iter().any(|(file, _)| is_large(file.size)) {
        return SimilarFiles::default();
    }
    let in_place = ledger.entries().iter().filter(|(_, it)| matches!(it.body, Body::File { .. }));
    SimilarFiles::among(in_place.map(|(path, it)| (path, it.stat.size)))
}
