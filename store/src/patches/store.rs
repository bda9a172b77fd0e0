//! The patches of this host: one file for each version, named `VERSION.FORMER.SERIAL`, in a directory of the history.
//!
//! Several threads call it. The lock is never held while a patch is read or written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use pickbox_fs::{Dir, File, FolderError, Found};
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
    /// It is made for the first patch, since former releases do not know it.
    dir: OnceLock<Arc<Dir>>,
    serial: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) versions: BTreeMap<ContentId, Stored>,
    /// The versions whose chain has a damaged patch, or lacks one.
    pub(super) broken: BTreeSet<ContentId>,
    /// The newest trees of each file.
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
    /// When it came, and when it was last known to be needed, since 1970.
    pub(super) added: Duration,
    pub(super) needed: Duration,
    openers: Arc<()>,
    pub(super) is_damaged: bool,
    /// Its bytes have to go, as far as no other version has them.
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
        // If it stays, a later run finds that nothing needs it.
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

    pub(super) fn find_broken(&mut self) {
        let mut successors = self.successors();
        let mut next = vec![None];
        self.broken = self.versions.keys().copied().collect();
        while let Some(former) = next.pop() {
            for version in successors.remove(&former).unwrap_or_default() {
                if self.versions.get(&version).is_some_and(|it| !it.is_damaged) {
                    self.broken.remove(&version);
                    next.push(Some(version));
                }
            }
        }
    }

    fn former_of(&self, version: ContentId) -> Option<ContentId> {
        self.versions.get(&version)?.former
    }

    /// A standby still needs the tree of the version in its folder, which may be two behind.
    pub(super) fn cache(&mut self, version: ContentId, tree: Arc<Tree>) {
        let outdated = std::iter::successors(Some(version), |it| self.former_of(*it)).nth(3);
        outdated.and_then(|it| self.trees.remove(&it));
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
            // The later of two patches was made to replace the other.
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

    /// Keeps a version, if this host [has](Self::has) it.
    #[must_use]
    pub fn open_version(&self, version: ContentId) -> Option<OpenVersion> {
        #[cfg(test)]
        if self.state().hidden.pop_if(|hidden| *hidden == version).is_some() {
            return None;
        }
        let state = self.state();
        let stored = state.versions.get(&version).filter(|it| !it.is_forgotten)?;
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
        let sizes = state.versions.values().map(|it| HistorySize::one(it.patch.bytes));
        sizes.fold(HistorySize::default(), HistorySize::plus)
    }

    /// Has the bytes that only this version has removed by the next trim. Returns whether there is such a version.
    pub(crate) fn forget(&self, version: ContentId) -> bool {
        self.state().versions.get_mut(&version).map(|it| it.is_forgotten = true).is_some()
    }

    /// Whether a forgotten version still has its patch.
    pub(crate) fn has_forgotten(&self) -> bool {
        self.state().versions.values().any(|it| it.is_forgotten)
    }

    /// The versions whose own patch is damaged, with their former ones if those can be read.
    pub(crate) fn damaged(&self) -> Vec<(ContentId, Option<ContentId>)> {
        let state = self.state();
        let first_of_chain = |version: &ContentId| {
            let stored = state.versions.get(version).filter(|it| !it.is_forgotten)?;
            let is_first = stored.former.is_none_or(|it| !state.broken.contains(&it));
            is_first.then_some((*version, stored.former.filter(|it| state.is_sound(*it))))
        };
        state.broken.iter().filter_map(first_of_chain).collect()
    }

    pub(super) fn chain(&self, version: ContentId) -> Result<Chain, PatchError> {
        let state = self.state();
        if !state.is_sound(version) {
            return Err(PatchError::Lacking);
        }
        let versions = std::iter::successors(Some(version), |it| state.former_of(*it));
        Ok(versions.filter_map(|it| Some((it, state.versions.get(&it)?.patch.clone()))).collect())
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

    pub(super) fn note_damage(&self, version: ContentId, patch: &Arc<PatchFile>) {
        let mut state = self.state();
        if let Some(stored) =
            state.versions.get_mut(&version).filter(|it| Arc::ptr_eq(&it.patch, patch))
        {
            log::warn!("event=damaged_patch version={version}");
            stored.is_damaged = true;
            state.find_broken();
        }
    }

    /// Gives a verified patch a durable name in the store.
    pub(super) fn store_file(
        &self,
        (from, name): (&Dir, &Name),
        header: Header,
    ) -> Result<PatchFile, PatchError> {
        let dir = self.dir()?;
        let file = from.open_read(name)?;
        let former = header.former.map_or(NOTHING.to_owned(), |it| it.to_string());
        let own = Name::made(format!("{}.{former}.{}", header.version, self.next_serial()));
        let bytes = file.stat()?.size;
        file.sync_data()?;
        if from.link(name, &dir, &own).is_err() {
            // The history is on another mount, or has no hard links.
            let scratch = self.scratch(&dir);
            let target = scratch.create()?;
            copy(&file, &target, bytes)?;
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
        at: (&Dir, &Name),
        header: Header,
        tree: Tree,
    ) -> Result<OpenVersion, PatchError> {
        let version = header.version;
        if let Some(opened) = self.renew(version) {
            self.state().cache(version, Arc::new(tree));
            return Ok(opened);
        }
        let mut stored =
            Stored::new(self.store_file(at, header)?, header.former, self.history.wall());
        let mut state = self.state();
        let is_in_vain =
            state.is_sound(version) || header.former.is_some_and(|it| !state.is_sound(it));
        if is_in_vain {
            stored.patch.retire();
        } else {
            if let Some(broken) = state.versions.remove(&version) {
                broken.patch.retire();
                stored.openers = broken.openers.clone();
                stored.added = broken.added;
            }
            state.versions.insert(version, stored);
            if !state.broken.is_empty() {
                state.find_broken();
            }
        }
        state.cache(version, Arc::new(tree));
        drop(state);
        self.renew(version).ok_or(PatchError::Lacking)
    }

    /// Keeps a version that has come again.
    pub(super) fn renew(&self, version: ContentId) -> Option<OpenVersion> {
        let mut state = self.state();
        let is_sound = state.is_sound(version);
        let stored = state.versions.get_mut(&version).filter(|_| is_sound)?;
        stored.needed = self.history.wall();
        stored.is_forgotten = false;
        Some(OpenVersion { version, _count: stored.openers.clone() })
    }
}
