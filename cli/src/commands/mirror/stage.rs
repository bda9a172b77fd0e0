//! Prepares every new entry of a plan in the staging directory, complete and on the disk.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use pickbox_admin::mirror::{FeedRefusal, FilePart, READ_BYTES_MAX, READ_PARTS_MAX};
use pickbox_store::content_id::ContentId;
use pickbox_store::contents::chunks::CHUNK_BYTES_MIN;
use pickbox_store::folder::{Dir, File, Folder, Properties, Stat};
use pickbox_store::name::{Name, RelPath};
use pickbox_store::record::Body;

use super::attributes::HostAccounts;
use super::failure::MirrorFailure;
use super::fetch::{GrowingFile, Supplier, assemble, copy, download};
use super::ledger::WrittenFiles;
use super::plan::MirrorPlan;
use super::similar::{SimilarFiles, is_large};
use super::tree::{WantedEntry, WantedTree};
use super::work_area::{OWNER_WRITES, names, remove_tree};

/// Up to so many files are synced one by one. For more, one sync of the file system is cheaper.
const SINGLE_SYNCS_MAX: usize = 16;
/// Most bytes of small files that are in memory at once.
const BATCH_BYTES_MAX: u64 = 4 << 20;

/// An entry that waits to be renamed into place.
#[derive(Clone, Debug)]
pub(super) struct ReadyEntry {
    pub(super) name: Name,
    pub(super) stat: Stat,
    pub(super) entry: WantedEntry,
}

/// The entries in the staging directory. They outlast a failed pass, so a large step need not start again.
#[derive(Debug, Default)]
pub(super) struct ReadyEntries {
    pub(super) by_path: BTreeMap<RelPath, ReadyEntry>,
    names_used: u64,
    needs_sync: bool,
}

/// A file to prepare.
#[derive(Clone, Copy)]
struct NeededFile<'a> {
    path: &'a RelPath,
    entry: &'a WantedEntry,
    size: u64,
    content: ContentId,
}

/// Where a content is on this host.
enum LocalSource {
    Staged(Name),
    InPlace(RelPath),
}

pub(super) struct Stager<'a> {
    pub(super) folder: &'a Folder,
    pub(super) staging: &'a Dir,
    pub(super) ready: &'a mut ReadyEntries,
    pub(super) accounts: &'a mut HostAccounts,
    pub(super) supplier: &'a mut dyn Supplier,
    /// The paths that the cluster has changed since the last complete tree. All others are repairs.
    pub(super) arriving: &'a BTreeSet<RelPath>,
    /// The first file whose content no node has. After it, only repairs are prepared.
    pub(super) lacking: Option<RelPath>,
}

impl Stager<'_> {
    pub(super) fn prepare(
        &mut self,
        plan: &MirrorPlan,
        wanted: &WantedTree,
        ledger: &WrittenFiles,
    ) -> Result<(), MirrorFailure> {
        self.keep_useful(plan, wanted)?;
        let mut files = Vec::new();
        for (path, entry) in plan.created().filter_map(|path| wanted.get_key_value(path)) {
            match &entry.body {
                _ if self.ready.by_path.contains_key(path) => {}
                &Body::File { size, content } => {
                    files.push(NeededFile { path, entry, size, content });
                }
                Body::Directory | Body::Symlink { .. } => self.make(path, entry)?,
            }
        }
        self.ready.needs_sync |= files.len() > SINGLE_SYNCS_MAX;
        let mut sources = self.sources(&files, ledger);
        let similar = similar_files(&files, ledger);
        // A content that several files have is fetched in the first round and copied in the second.
        let mut seen = HashSet::new();
        let (first, repeated): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|it| seen.insert(it.content));
        for round in [first, repeated] {
            self.fill(&round, &sources, &similar)?;
            for file in round {
                let ready = self.ready.by_path.get(file.path);
                sources
                    .extend(ready.map(|it| (file.content, LocalSource::Staged(it.name.clone()))));
            }
        }
        if self.ready.needs_sync {
            self.staging.sync_file_system()?;
            self.ready.needs_sync = false;
        }
        Ok(())
    }

    /// Empties the staging directory, except for what this plan can use.
    fn keep_useful(&mut self, plan: &MirrorPlan, wanted: &WantedTree) -> Result<(), MirrorFailure> {
        let mut former = std::mem::take(&mut self.ready.by_path);
        for (path, ready) in plan.created().filter_map(|path| former.remove_entry(path)) {
            let is_there =
                self.staging.stat(&ready.name).is_ok_and(|now| now.same_to_ctime(&ready.stat));
            if is_there && wanted.get(&path) == Some(&ready.entry) {
                self.ready.by_path.insert(path, ready);
            }
        }
        let kept: HashSet<&Name> = self.ready.by_path.values().map(|ready| &ready.name).collect();
        for name in names(self.staging)?.iter().filter(|name| !kept.contains(name)) {
            remove_tree(self.staging, name)?;
        }
        Ok(())
    }

    fn sources(
        &self,
        files: &[NeededFile<'_>],
        ledger: &WrittenFiles,
    ) -> HashMap<ContentId, LocalSource> {
        let needed: HashSet<ContentId> = files.iter().map(|file| file.content).collect();
        if needed.is_empty() {
            return HashMap::new();
        }
        let useful = |body: &Body| match body {
            Body::File { content, .. } => needed.get(content).copied(),
            _ => None,
        };
        let in_place = ledger.entries().iter();
        let in_place = in_place
            .filter_map(|(path, it)| Some((useful(&it.body)?, LocalSource::InPlace(path.clone()))));
        let staged = self.ready.by_path.values();
        let staged = staged
            .filter_map(|it| Some((useful(&it.entry.body)?, LocalSource::Staged(it.name.clone()))));
        in_place.chain(staged).collect()
    }

    fn new_name(&mut self) -> Name {
        self.ready.names_used += 1;
        Name::made(self.ready.names_used.to_string())
    }

    /// Prepares a directory or a link.
    fn make(&mut self, path: &RelPath, entry: &WantedEntry) -> Result<(), MirrorFailure> {
        let (name, mut properties) = (self.new_name(), self.accounts.properties(entry)?);
        if let Body::Symlink { target } = &entry.body {
            self.staging.symlink(&name, target)?;
        } else {
            self.staging.mkdir(&name, OWNER_WRITES)?;
            properties = Properties { mode: properties.mode | OWNER_WRITES, ..properties };
        }
        let stat = self.staging.set_properties_ours(&name, properties)?;
        self.ready.by_path.insert(path.clone(), ReadyEntry { name, stat, entry: entry.clone() });
        Ok(())
    }

    fn fill(
        &mut self,
        files: &[NeededFile<'_>],
        sources: &HashMap<ContentId, LocalSource>,
        similar: &SimilarFiles<'_>,
    ) -> Result<(), MirrorFailure> {
        let (mut batch, mut batch_bytes) = (Vec::new(), 0);
        for &needed in files {
            let NeededFile { path, size, content, .. } = needed;
            if self.must_wait(path) {
                continue;
            }
            let source = sources.get(&content).and_then(|source| match source {
                LocalSource::Staged(name) => self.staging.open_read(name).ok(),
                LocalSource::InPlace(path) => self.open(path),
            });
            let has_chunks = usize::try_from(size).map_or(true, |size| size > CHUNK_BYTES_MIN);
            let former = if has_chunks { self.open(path) } else { None };
            let former = former.or_else(|| self.open(similar.nearest(path, size)?));
            if source.is_none() && former.is_none() && size > 0 && !is_large(size) {
                batch.push(needed);
                batch_bytes += size;
                if batch.len() >= READ_PARTS_MAX || batch_bytes >= BATCH_BYTES_MAX {
                    self.fill_small(&std::mem::take(&mut batch))?;
                    batch_bytes = 0;
                }
                continue;
            }
            // Local bytes may change at any time, so each way falls back on the next one.
            self.write(needed, |supplier, file| {
                Ok(source.is_some_and(|from| copy(&from, file, (size, content)).unwrap_or(false))
                    || has_chunks
                        && assemble(supplier, (path, size, content), former.as_ref(), file)?
                    || download(supplier, (path, size, content), file)?)
            })?;
        }
        self.fill_small(&batch)
    }

    fn fill_small(&mut self, batch: &[NeededFile<'_>]) -> Result<(), MirrorFailure> {
        if batch.is_empty() {
            return Ok(());
        }
        let whole = |file: &NeededFile<'_>| FilePart {
            path: file.path.clone(),
            offset: 0,
            len: u32::try_from(file.size).unwrap_or(READ_BYTES_MAX),
        };
        let parts: Vec<FilePart> = batch.iter().map(whole).collect();
        let contents = match self.supplier.read(&parts) {
            // The refusal does not say which of them it is.
            Err(MirrorFailure::Refused(FeedRefusal::Unavailable)) => {
                return self.fill_singly(batch);
            }
            contents => contents?,
        };
        for (&needed, bytes) in batch.iter().zip(contents) {
            self.write(needed, |_, file| {
                let mut growing = GrowingFile::new(file)?;
                growing.push(&bytes)?;
                Ok(growing.is(needed.content)?)
            })?;
        }
        Ok(())
    }

    fn fill_singly(&mut self, batch: &[NeededFile<'_>]) -> Result<(), MirrorFailure> {
        for &needed in batch {
            let NeededFile { path, size, content, .. } = needed;
            if !self.must_wait(path) {
                self.write(needed, |supplier, file| {
                    download(supplier, (path, size, content), file)
                })?;
            }
        }
        Ok(())
    }

    /// Whether a path belongs to a step that cannot be completed now.
    pub(super) fn must_wait(&self, path: &RelPath) -> bool {
        self.lacking.is_some() && self.arriving.contains(path)
    }

    /// Creates a file, which `fill` writes and verifies.
    fn write(
        &mut self,
        NeededFile { path, entry, .. }: NeededFile<'_>,
        write: impl FnOnce(&mut dyn Supplier, &File) -> Result<bool, MirrorFailure>,
    ) -> Result<(), MirrorFailure> {
        let name = self.new_name();
        let file = self.staging.create_new(&name)?;
        match write(self.supplier, &file) {
            Ok(true) => {}
            failed => {
                // Half a file must not keep a full disk full.
                let _ = self.staging.unlink(&name);
                if matches!(failed, Err(MirrorFailure::Refused(FeedRefusal::Unavailable))) {
                    self.lacking.get_or_insert_with(|| path.clone());
                    return Ok(());
                }
                failed?;
                return Err(MirrorFailure::Node(format!("the node sent wrong bytes for '{path}'")));
            }
        }
        let properties = self.accounts.properties(entry)?;
        let stat = self.staging.finish_file(&name, &file, properties, &entry.attributes.xattrs)?;
        if !self.ready.needs_sync {
            file.sync_all()?;
        }
        self.ready.by_path.insert(path.clone(), ReadyEntry { name, stat, entry: entry.clone() });
        Ok(())
    }

    fn open(&self, path: &RelPath) -> Option<File> {
        let (parent, name) = path.split()?;
        self.folder.dir(&parent).and_then(|dir| dir.open_read(&name)).ok()
    }
}

/// The files in place that may share chunks with these.
fn similar_files<'a>(files: &[NeededFile<'_>], ledger: &'a WrittenFiles) -> SimilarFiles<'a> {
    if !files.iter().any(|file| is_large(file.size)) {
        return SimilarFiles::default();
    }
    let in_place = ledger.entries().iter().filter(|(_, it)| matches!(it.body, Body::File { .. }));
    SimilarFiles::among(in_place.map(|(path, it)| (path, it.stat.size)))
}
