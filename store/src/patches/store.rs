//! The patches of this host: one file for each version, named `VERSION.FORMER.SERIAL`, in a directory of the history.
//!
//! A *patch* has the blocks in which a version of a large file differs from its *former* one. So a version can be read
//! only through its whole *chain* of patches, back to one from nothing. It is *sound* if all of those are here and none
//! is known to be damaged, and *broken* otherwise. The names alone describe all chains, so a start reads no patch.
//!
//! Several threads call the store. The lock is never held while a patch is read or written. So a patch that is replaced
//! or removed is only *retired*, and its file stays until its last reader is done.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use pickbox_fs::{Dir, File, FolderError, Found, Holes};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::thinning::HistorySize;

use super::format::Header;
use super::{PatchError, Tree};
use crate::contents::live_file::copy;

const DIRECTORY: &str = "patches";
/// In a name, the former version of a patch from nothing.
const NOTHING: &str = "-";

/// The versions that this host has as patches.
#[derive(Debug)]
pub struct PatchStore {
    pub(super) history: Dir,
    /// The directory of the patches. It is made only for the first one, since former releases do not know it.
    dir: OnceLock<Arc<Dir>>,
    /// Makes names unique, and tells the later of two patches for one version.
    serial: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) versions: BTreeMap<ContentId, Stored>,
    /// The versions whose chain has a damaged patch, or lacks one.
    pub(super) broken: BTreeSet<ContentId>,
    /// The trees (the hashes of all blocks) of the newest versions of each file, so that no chain has to be read for
    /// them.
    pub(super) trees: BTreeMap<ContentId, Arc<Tree>>,
    /// One entry for each of the next looks that miss a version.
    #[cfg(test)]
    hidden: Vec<ContentId>,
}

/// One version.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) patch: Arc<PatchFile>,
    pub(super) former: Option<ContentId>,
    /// When it came, since 1970.
    pub(super) added: Duration,
    /// When it was last known to be needed, since 1970.
    pub(super) needed: Duration,
    /// Each [`OpenVersion`] has a clone of this.
    openers: Arc<()>,
    /// Whether its own patch has failed a check.
    pub(super) is_damaged: bool,
    /// Whether a person has asked to forget it. Its bytes have to go, as far as no other version has them.
    pub(super) is_forgotten: bool,
}

impl Stored {
    fn new(patch: PatchFile, former: Option<ContentId>, added: Duration) -> Self {
        let patch = Arc::new(patch);
        let openers = Arc::default();
        Self {
            patch,
            former,
            added,
            needed: added,
            openers,
            is_damaged: false,
            is_forgotten: false,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        Arc::strong_count(&self.openers) > 1
    }
}

/// Keeps a version in the store until it is dropped.
#[derive(Clone, Debug)]
pub struct OpenVersion {
    /// The version.
    pub version: ContentId,
    _count: Arc<()>,
}

/// The file of a patch. Once it is retired, the last reader removes it.
#[derive(Debug)]
pub(super) struct PatchFile {
    dir: Arc<Dir>,
    name: Name,
    pub(super) bytes: u64,
    is_retired: AtomicBool,
}

impl PatchFile {
    pub(super) fn open(&self) -> Result<File, PatchError> {
        self.dir.open_read(&self.name).map_err(PatchError::of_patch)
    }

    pub(super) fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
    }
}

impl Drop for PatchFile {
    fn drop(&mut self) {
        // If the unlink fails, a later run finds that nothing needs the file.
        if *self.is_retired.get_mut() {
            _ = self.dir.unlink(&self.name);
        }
    }
}

/// A file that is removed when this is dropped, or else by the next start.
#[derive(Debug)]
pub(crate) struct Scratch {
    pub(crate) dir: Arc<Dir>,
    pub(crate) name: Name,
}

impl Scratch {
    pub(crate) fn create(&self) -> Result<File, PatchError> {
        Ok(self.dir.create_anew(&self.name)?)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        _ = self.dir.unlink(&self.name);
    }
}

/// The patches of a version, the newest first, each with the version that it leads to.
pub(super) type Chain = Vec<(ContentId, Arc<PatchFile>)>;

/// The serial number, the version and the former version in the name of a patch.
fn parse(name: &Name) -> Option<(u64, ContentId, Option<ContentId>)> {
    let [version, former, serial] =
        *str::from_utf8(name.as_bytes()).ok()?.split('.').collect::<Vec<_>>()
    else {
        return None;
    };
    let former = if former == NOTHING { None } else { Some(ContentId::parse_hex(former)?) };
    Some((serial.parse().ok()?, ContentId::parse_hex(version)?, former))
}

impl State {
    pub(super) fn is_sound(&self, version: ContentId) -> bool {
        self.versions.contains_key(&version) && !self.broken.contains(&version)
    }

    /// For each version, those whose patches lead from it.
    pub(super) fn successors(&self) -> BTreeMap<Option<ContentId>, Vec<ContentId>> {
        let mut successors = BTreeMap::<_, Vec<_>>::new();
        for (version, stored) in &self.versions {
            successors.entry(stored.former).or_default().push(*version);
        }
        successors
    }

    /// Finds the broken versions anew: all that cannot be reached from nothing through undamaged patches.
    pub(super) fn find_broken(&mut self) {
        let mut successors = self.successors();
        let mut next = vec![None];
        self.broken = self.versions.keys().copied().collect();
        while let Some(former) = next.pop() {
            for version in successors.remove(&former).unwrap_or_default() {
                if self.versions.get(&version).is_some_and(|stored| !stored.is_damaged) {
                    self.broken.remove(&version);
                    next.push(Some(version));
                }
            }
        }
    }

    fn former_of(&self, version: ContentId) -> Option<ContentId> {
        self.versions.get(&version)?.former
    }

    /// Keeps the tree of a version in memory, and drops that of the version three before it, since trees are large. A
    /// standby still needs the tree of the version in its folder, which may be two behind.
    pub(super) fn cache(&mut self, version: ContentId, tree: Arc<Tree>) {
        let outdated = std::iter::successors(Some(version), |later| self.former_of(*later)).nth(3);
        outdated.and_then(|old| self.trees.remove(&old));
        self.trees.insert(version, tree);
    }
}

impl PatchStore {
    /// Lists the patches in a history, and removes the files that an earlier run has left unfinished.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn open(history: Dir) -> Result<Self, FolderError> {
        let found = Found::from(history.open_dir(&Name::made(DIRECTORY.to_owned()))).known()?;
        let store = Self {
            history,
            dir: OnceLock::new(),
            serial: AtomicU64::new(1),
            state: Mutex::default(),
        };
        let Some(dir) = found.map(Arc::new) else { return Ok(store) };
        let mut files = Vec::new();
        for name in dir.names().known()?.unwrap_or_default() {
            match parse(&name) {
                Some(parts) => files.push((parts, name)),
                // A scratch file that was never finished. Any other unknown name is not ours to remove.
                None if name.as_bytes().starts_with(b"t.") => dir.unlink(&name)?,
                None => {}
            }
        }
        files.sort_unstable();
        let mut state = store.state();
        for ((serial, version, former), name) in files {
            let stat = dir.stat(&name)?;
            let added = Duration::from_secs(stat.mtime.secs.try_into().unwrap_or(0));
            let patch =
                PatchFile { dir: dir.clone(), name, bytes: stat.size, is_retired: false.into() };
            // The files are sorted by serial. The later of two patches for a version was made to replace the other, by a
            // merge or a repair, and the run ended before that one was removed.
            if let Some(replaced) =
                state.versions.insert(version, Stored::new(patch, former, added))
            {
                replaced.patch.retire();
            }
            store.serial.store(serial.saturating_add(1), Ordering::Relaxed);
        }
        state.find_broken();
        drop(state);
        store.dir.get_or_init(|| dir);
        Ok(store)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        // A panic elsewhere ends the process.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The directory of the patches, which is made durably at the first call.
    pub(super) fn dir(&self) -> Result<Arc<Dir>, PatchError> {
        if let Some(dir) = self.dir.get() {
            return Ok(dir.clone());
        }
        let name = Name::made(DIRECTORY.to_owned());
        let dir = match self.history.mkdir(&name, 0o700) {
            Err(FolderError::Exists(_)) => self.history.open_dir(&name)?,
            made => made?,
        };
        self.history.sync()?;
        Ok(self.dir.get_or_init(|| Arc::new(dir)).clone())
    }

    pub(super) fn next_serial(&self) -> u64 {
        self.serial.fetch_add(1, Ordering::Relaxed)
    }

    /// A free name in staging, or in the directory of the patches.
    pub(crate) fn scratch(&self, dir: &Arc<Dir>) -> Scratch {
        Scratch {
            dir: dir.clone(),
            name: Name::made(format!("t.draft.patch.{}", self.next_serial())),
        }
    }

    /// Whether all patches of a version are here, as far as is known without reading them.
    #[must_use]
    pub fn has(&self, version: ContentId) -> bool {
        version.is_tree() && self.open_version(version).is_some()
    }

    /// Keeps a version from being removed, if it is sound. A forgotten one counts as absent, so that nothing new builds
    /// on it.
    #[must_use]
    pub fn open_version(&self, version: ContentId) -> Option<OpenVersion> {
        #[cfg(test)]
        if self.state().hidden.pop_if(|hidden| *hidden == version).is_some() {
            return None;
        }
        let state = self.state();
        let stored = state.versions.get(&version).filter(|stored| !stored.is_forgotten)?;
        state.is_sound(version).then(|| OpenVersion { version, _count: stored.openers.clone() })
    }

    /// Lets so many looks miss a version, as if it arrived only after them.
    #[cfg(test)]
    pub(crate) fn hide_for(&self, looks: usize, version: ContentId) {
        self.state().hidden = vec![version; looks];
    }

    /// All versions with a patch, also those that cannot be read.
    #[must_use]
    pub fn versions(&self) -> Vec<ContentId> {
        self.state().versions.keys().copied().collect()
    }

    /// The versions that have followed from one.
    pub(crate) fn descendants(&self, version: ContentId) -> Vec<ContentId> {
        let mut successors = self.state().successors();
        let mut all = vec![version];
        let mut at = 0;
        while let Some(next) = all.get(at).copied() {
            all.extend(successors.remove(&Some(next)).unwrap_or_default());
            at += 1;
        }
        all.split_off(1)
    }

    /// The space that all patches take.
    #[must_use]
    pub fn held(&self) -> HistorySize {
        let state = self.state();
        let sizes = state.versions.values().map(|stored| HistorySize::one(stored.patch.bytes));
        sizes.fold(HistorySize::default(), HistorySize::plus)
    }

    /// Marks a version as forgotten, so that the next thinning removes the bytes that only it has. Returns whether it
    /// is here.
    pub(crate) fn forget(&self, version: ContentId) -> bool {
        self.state().versions.get_mut(&version).map(|stored| stored.is_forgotten = true).is_some()
    }

    /// Whether a forgotten version still has its patch.
    #[must_use]
    pub fn has_forgotten(&self) -> bool {
        self.state().versions.values().any(|stored| stored.is_forgotten)
    }

    /// The versions to ask a peer for, each with its former one if that can be read. Only the first broken version of a
    /// chain is listed, since its repair may make all later ones sound. Forgotten ones are not fetched again.
    pub(crate) fn damaged(&self) -> Vec<(ContentId, Option<ContentId>)> {
        let state = self.state();
        let first_of_chain = |version: &ContentId| {
            let stored = state.versions.get(version).filter(|stored| !stored.is_forgotten)?;
            let is_first = stored.former.is_none_or(|former| !state.broken.contains(&former));
            is_first.then_some((*version, stored.former.filter(|former| state.is_sound(*former))))
        };
        state.broken.iter().filter_map(first_of_chain).collect()
    }

    /// The patches of a sound version. Their files stay while the caller has the chain, even if a merge replaces them.
    pub(super) fn chain(&self, version: ContentId) -> Result<Chain, PatchError> {
        let state = self.state();
        if !state.is_sound(version) {
            return Err(PatchError::Lacking);
        }
        let versions = std::iter::successors(Some(version), |later| state.former_of(*later));
        Ok(versions
            .filter_map(|version| Some((version, state.versions.get(&version)?.patch.clone())))
            .collect())
    }

    /// Reads one patch of a chain, and notes if it is damaged.
    pub(super) fn read_patch<T>(
        &self,
        (version, patch): &(ContentId, Arc<PatchFile>),
        read: impl FnOnce(&File) -> Result<T, PatchError>,
    ) -> Result<T, PatchError> {
        let result = patch.open().and_then(|file| read(&file));
        if let Err(PatchError::Damaged) = result {
            self.note_damage(*version, patch);
        }
        result
    }

    /// Marks a version as damaged, unless the patch that has failed was replaced while it was being read.
    pub(super) fn note_damage(&self, version: ContentId, patch: &Arc<PatchFile>) {
        let mut state = self.state();
        if let Some(stored) =
            state.versions.get_mut(&version).filter(|stored| Arc::ptr_eq(&stored.patch, patch))
        {
            log::warn!("event=damaged_patch version={version}");
            stored.is_damaged = true;
            state.find_broken();
        }
    }

    /// Gives the verified patch `name` in `from` a durable name in the store. The caller keeps its own name for the
    /// file.
    ///
    /// The bytes are synced before the name is made, because a start trusts the names. And the name is synced before
    /// this returns, because the host then counts as holding the version.
    pub(super) fn store_file(
        &self,
        from: &Dir,
        name: &Name,
        header: Header,
    ) -> Result<PatchFile, PatchError> {
        let dir = self.dir()?;
        let file = from.open_read(name)?;
        let former = header.former.map_or(NOTHING.to_owned(), |former| former.to_string());
        let own = Name::made(format!("{}.{former}.{}", header.version, self.next_serial()));
        let bytes = file.stat()?.size;
        file.sync_data()?;
        if from.link(name, &dir, &own).is_err() {
            // The history is on another mount, or has no hard links.
            let scratch = self.scratch(&dir);
            let target = scratch.create()?;
            copy(&file, &target, bytes, Holes::Pages)?;
            target.sync_data()?;
            dir.rename_no_replace(&scratch.name, &dir, &own)?;
        }
        let patch = PatchFile { dir, name: own, bytes, is_retired: false.into() };
        patch.dir.sync().inspect_err(|_| patch.retire())?;
        Ok(patch)
    }

    /// Adds the version of a verified patch, whose former version the caller has open.
    pub(super) fn insert(
        &self,
        dir: &Dir,
        name: &Name,
        header: Header,
        tree: Tree,
    ) -> Result<OpenVersion, PatchError> {
        let version = header.version;
        // A file can return to earlier bytes. The version then keeps its patch: a second one could make its chain a
        // cycle.
        if let Some(opened) = self.renew(version) {
            self.state().cache(version, Arc::new(tree));
            return Ok(opened);
        }
        let mut stored =
            Stored::new(self.store_file(dir, name, header)?, header.former, self.history.wall());
        let mut state = self.state();
        // The lock was not held during the sync. Another thread may have added the version, or found the former one
        // damaged.
        let is_in_vain =
            state.is_sound(version) || header.former.is_some_and(|former| !state.is_sound(former));
        if is_in_vain {
            stored.patch.retire();
        } else {
            // This is a repair. Whoever has the version open still keeps it, and its age stays the same.
            if let Some(broken) = state.versions.remove(&version) {
                broken.patch.retire();
                stored.openers = broken.openers.clone();
                stored.added = broken.added;
            }
            state.versions.insert(version, stored);
            // Its successors may be sound now.
            if !state.broken.is_empty() {
                state.find_broken();
            }
        }
        state.cache(version, Arc::new(tree));
        drop(state);
        self.renew(version).ok_or(PatchError::Lacking)
    }

    /// Opens a sound version that has come again. It is needed anew, so it is neither old nor forgotten any more.
    pub(super) fn renew(&self, version: ContentId) -> Option<OpenVersion> {
        let mut state = self.state();
        if !state.is_sound(version) {
            return None;
        }
        let stored = state.versions.get_mut(&version)?;
        stored.needed = self.history.wall();
        stored.is_forgotten = false;
        Some(OpenVersion { version, _count: stored.openers.clone() })
    }
}
