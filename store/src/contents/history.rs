//! The bytes of displaced versions, in files named by hash: `HH/SHA256`, where `HH` are the first two digits.
//!
//! The *list* of versions is a part of the agreed picture. This directory is each node's own store of their bytes. A
//! displaced file becomes an object by one rename, unless it is on another mount (`copying`). It keeps its mtime.
//! Small contents are also in `packs`, because a program may overwrite the file. Versions that have travelled as
//! [patches](crate::patches) are kept as those.
//!
//! A program may still reach a displaced file through a mount. An object that it has written to is never deleted: it goes
//! back to the folder (`origin`, `former_files`). Nor is a file deleted while it may be mounted (`leaving`).
//!
//! Contents that a snapshot pins stay. The rest is bounded (`room`, `quota`), and shrinks before anything else is refused for
//! lack of bytes or inodes (`trimming` for objects, `recycling` for packs). Most versions of a busy file stay only until
//! their file is needed for a later one (`spares`).
//!
//! Trimming runs on another thread, and sees only the committed index. So an object is *recent*, and is left alone,
//! until the engine has committed the entry that displaced it (`HistoryStore::settle`).

mod copying;
mod durability;
mod exempt;
mod former_files;
mod leaving;
mod origin;
mod pack_format;
mod packs;
mod quota;
mod recycling;
mod room;
mod spares;
mod trimming;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_fs::{Dir, File, FolderError, Found, Properties, Space};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::Name;
use pickbox_types::owner::Ids;
use pickbox_types::snapshots::NamedSnapshot;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use rustix::io::Errno;

use self::durability::Syncs;
use self::former_files::FormerFiles;
use self::origin::{Origin, Suspicion, ends_with_write};
use self::packs::{PACKS_MAX, Packs};
use self::room::Removable;
use super::file_hash::check_file;
use crate::index::{Claims, IndexError, Reader};
use crate::patches::PatchStore;

pub(crate) use self::durability::SyncRequest;
pub use self::former_files::FormerFile;
pub(crate) use self::origin::Displaced;
pub use self::pack_format::reread_pack;
pub use self::room::Allowance;
pub(crate) use self::room::KEPT_FREE;
pub use self::trimming::TrimError;
pub use pickbox_types::thinning::HistorySize;

/// The block size of most file systems: a file takes at least one block, and grows by blocks.
const BLOCK_BYTES: u64 = 4096;
/// The name of a file in the directory of the packs while it is written.
const SCRATCH: &str = "scratch";

/// The directory of history objects. Several threads may call it.
#[derive(Debug)]
pub struct HistoryStore {
    dir: Dir,
    /// A directory on the folder's mount, if `dir` is on another one and gets only copies.
    near: Option<Dir>,
    /// The owner of the directory, who gets the objects.
    owner: Ids,
    /// Held while a content is added or removed, or the scratch file exists. It is taken before the other locks.
    moves: Mutex<()>,
    usage: Mutex<Usage>,
    packs: Mutex<Packs>,
    former: Mutex<FormerFiles>,
    patches: Arc<PatchStore>,
    has_reflinks: AtomicBool,
    /// Signals that the history is too large: the listener must call [`HistoryStore::trim`].
    trim_requests: (Sender<()>, Receiver<()>),
}

/// The current size, and the limits computed when the disk was last checked.
#[derive(Debug)]
struct Usage {
    held: HistorySize,
    /// The part of it that snapshots pin.
    pinned: HistorySize,
    /// Whether that has to be counted anew.
    needs_recount: bool,
    /// The recent objects, with what each added to `held`.
    recent: HashMap<ContentId, HistorySize>,
    exempt: exempt::ExemptObjects,
    /// The newest large objects, with their sizes.
    candidates: VecDeque<(ContentId, u64)>,
    /// While objects are chosen for removal: those that are too new for the index by which they are chosen.
    spared: Option<HashSet<ContentId>>,
    /// The contents of the cuts to which services may have to return.
    whole_cuts: HashSet<ContentId>,
    /// Whether the committed index has all entries that the former run applied.
    is_caught_up: bool,
    limit: Allowance,
    /// The snapshots that are being deleted, and pin nothing any more.
    ending: Vec<NamedSnapshot>,
    /// The bytes that the admin allows unpinned versions.
    size: Option<u64>,
    /// The space that young versions were last found to take beside the share.
    borrowed: HistorySize,
    /// The same for reserved cuts, beside the ceiling too.
    reserved: HistorySize,
    /// What the patches of old versions were last found to take.
    patched: HistorySize,
    /// Free bytes needed by a file that was refused.
    wanted: u64,
    /// The same if the reason may have been a quota.
    refused: u64,
    /// What a quota leaves to unpinned versions and packs.
    quota: HistorySize,
    syncs: Syncs,
    /// Counts the additions and removals of objects.
    changes: u64,
    /// Counts the removals, of packs too.
    removals: u64,
    /// The disk that a test pretends to have.
    #[cfg(test)]
    space: Option<Space>,
}

impl Usage {
    fn unpinned(&self) -> HistorySize {
        self.held.minus(self.pinned).minus(self.exempt.total())
    }

    fn fits(&self, (share, ceiling): (HistorySize, HistorySize)) -> bool {
        self.unpinned().is_within(share.plus(self.borrowed).at_most(ceiling).plus(self.reserved))
    }

    fn spares(&self, content: ContentId) -> bool {
        self.exempt.contains(content)
            || self.whole_cuts.contains(&content)
            || self.spared.as_ref().is_some_and(|spared| spared.contains(&content))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic elsewhere ends the process.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A file that is about to be moved into the history.
#[derive(Debug)]
pub(crate) struct OpenEntry {
    pub(crate) file: File,
    /// Its metadata, which the caller has just read.
    pub(crate) stat: Stat,
}

impl OpenEntry {
    /// `None` if the entry cannot be read.
    pub(crate) fn of(dir: &Dir, name: &Name) -> Option<Self> {
        let file = dir.open_read(name).ok()?;
        let stat = file.stat().ok()?;
        Some(Self { file, stat })
    }
}

/// What happened to a file that was moved into the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    /// It is a new object.
    New,
    /// An object with the same bytes existed. One of the two files is left.
    Known,
}

/// Why an object did not match its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// The disk has changed its bytes. It was deleted.
    Corruption,
    /// A program has written to it. It was set aside for [`HistoryStore::take_written`].
    Write,
}

/// The objects that were removed to make room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evicted {
    /// Their number.
    pub count: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl std::ops::AddAssign for Evicted {
    fn add_assign(&mut self, more: Self) {
        self.count += more.count;
        self.bytes += more.bytes;
    }
}

/// The result of reading an object.
#[derive(Debug)]
pub enum HistoryObject {
    /// The open file; its bytes hash to its name.
    Intact(File),
    /// The bytes did not match the name. The object was removed.
    Corrupt,
    /// There is no such object.
    Absent,
}

impl HistoryStore {
    /// Opens the directory and adds up its objects.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn open(dir: Dir) -> Result<Self, FolderError> {
        Self::open_with(dir, None)
    }

    /// Opens a directory that may be on another mount than the folder. In that case `near` is a directory on the
    /// folder's mount, in which the originals of the copies wait until no program uses them.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(crate) fn open_with(dir: Dir, near: Option<Dir>) -> Result<Self, FolderError> {
        let usage = Usage {
            held: HistorySize::default(),
            pinned: HistorySize::default(),
            needs_recount: false,
            recent: HashMap::new(),
            exempt: exempt::ExemptObjects::default(),
            candidates: VecDeque::new(),
            spared: None,
            whole_cuts: HashSet::new(),
            is_caught_up: false,
            limit: Allowance::ALL,
            ending: Vec::new(),
            size: None,
            borrowed: HistorySize::default(),
            reserved: HistorySize::default(),
            patched: HistorySize::default(),
            wanted: 0,
            refused: 0,
            quota: HistorySize::ALL,
            syncs: Syncs::default(),
            changes: 0,
            removals: 0,
            #[cfg(test)]
            space: None,
        };
        let store = Self {
            owner: dir.stat_self()?.ids(),
            packs: Mutex::new(Packs::open(&dir)?),
            former: Mutex::default(),
            patches: Arc::new(PatchStore::open(dir.reopen()?)?),
            dir,
            near,
            moves: Mutex::new(()),
            usage: Mutex::new(usage),
            has_reflinks: AtomicBool::new(false),
            trim_requests: bounded(1),
        };
        // Writes are watched before the objects are listed, so that none falls between the two.
        store.open_former_files()?;
        let mut held = HistorySize::default();
        let mut suspects = Vec::new();
        store.each_object(|object| {
            held = held.plus(HistorySize::one(object.bytes));
            suspects.extend(object.ends_with_write.then_some(object.content));
            Ok::<_, FolderError>(())
        })?;
        store.usage().held = held;
        store.check_suspects(suspects);
        let limit = store.allowance_for(0)?;
        store.usage().limit = limit;
        Ok(store)
    }

    /// Limits the unpinned versions to so many bytes, in place of a share of the disk. Nothing is borrowed then.
    #[must_use]
    pub fn limited_to(self, bytes: Option<u64>) -> Self {
        self.usage().size = bytes;
        let limit = self.allowance();
        self.usage().limit = limit;
        self
    }

    /// Whether the versions take more than their share, so that they must give way as soon as the disk fills.
    #[must_use]
    pub fn is_borrowing(&self) -> bool {
        let usage = self.usage();
        !usage.unpinned().is_within(usage.limit.versions)
            && usage.fits((usage.limit.versions, usage.limit.ceiling))
    }

    /// The space that all objects and patches take.
    #[must_use]
    pub fn held(&self) -> HistorySize {
        let patches = self.patches.held();
        self.usage().held.plus(patches)
    }

    /// The versions that are kept as patches.
    #[must_use]
    pub fn patches(&self) -> &Arc<PatchStore> {
        &self.patches
    }

    /// The space of the objects that snapshots pin.
    #[must_use]
    pub fn pinned(&self) -> HistorySize {
        self.usage().pinned
    }

    /// The space that the packs take.
    #[must_use]
    pub fn packed_bytes(&self) -> u64 {
        self.packs().bytes()
    }

    /// The limits on the disk as it is now.
    #[must_use]
    pub fn allowance(&self) -> Allowance {
        self.allowance_for(0).unwrap_or_else(|_| self.usage().limit)
    }

    /// The space that unpinned versions may take now.
    #[must_use]
    pub fn room(&self) -> HistorySize {
        self.allowance().ceiling
    }

    fn allowance_for(&self, wanted: u64) -> Result<Allowance, FolderError> {
        let space = Space::of(&self.dir)?;
        #[cfg(test)]
        let space = self.usage().space.unwrap_or(space);
        let packed_bytes = self.packed_bytes();
        let patched = self.usage().patched;
        let removable = Removable { versions: self.usage().unpinned().plus(patched), packed_bytes };
        let size = self.usage().size;
        Ok(Allowance::of(&space, removable, wanted, size).under(self.usage().quota, packed_bytes))
    }

    /// A number that changes whenever contents are removed.
    pub(crate) fn removals(&self) -> u64 {
        self.usage().removals
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        lock(&self.usage)
    }

    fn packs(&self) -> MutexGuard<'_, Packs> {
        lock(&self.packs)
    }

    fn former(&self) -> MutexGuard<'_, FormerFiles> {
        lock(&self.former)
    }

    /// Signals that [`HistoryStore::trim`] should be called.
    #[must_use]
    pub fn trim_requests(&self) -> &Receiver<()> {
        &self.trim_requests.1
    }

    /// Requests a call of [`HistoryStore::trim`].
    pub fn request_trim(&self) {
        // A request that is waiting already suffices.
        let _ = self.trim_requests.0.try_send(());
    }

    /// Makes room for a file that was refused and needs so many free bytes: old versions are removed.
    pub fn make_room(&self, bytes: u64) {
        let mut usage = self.usage();
        usage.wanted = usage.wanted.max(bytes);
        drop(usage);
        self.request_trim();
    }

    /// Has the pinned objects counted anew, because the snapshots have changed.
    pub(crate) fn request_recount(&self) {
        self.usage().needs_recount = true;
        self.request_trim();
    }

    /// Lets go of what only these snapshots pin, before their deletion is applied. An empty list ends that.
    pub(crate) fn disregard(&self, ending: Vec<NamedSnapshot>) {
        self.usage().ending = ending;
        self.request_recount();
    }

    /// What the committed index needs of the history.
    pub(crate) fn claims(&self, index: &Reader) -> Result<Claims, IndexError> {
        let ending = self.usage().ending.clone();
        Ok(index.claims()?.without(&ending))
    }

    /// Keeps these contents, in place of those of the last call. They complete the only cuts on which some services could
    /// still start.
    pub(crate) fn keep_whole_cuts(&self, contents: HashSet<ContentId>) {
        self.usage().whole_cuts = contents;
    }

    /// Whether objects wait for [`Self::settle`].
    pub(crate) fn has_recent(&self) -> bool {
        !self.usage().recent.is_empty()
    }

    /// The index is committed with all entries that displaced a file so far, in this run or the former one. So the
    /// recent objects can be judged.
    pub(crate) fn settle<E>(
        &self,
        mut is_pinned: impl FnMut(ContentId) -> Result<bool, E>,
    ) -> Result<(), E> {
        let mut usage = self.usage();
        for (content, size) in std::mem::take(&mut usage.recent) {
            if is_pinned(content)? {
                usage.pinned = usage.pinned.plus(size);
            }
        }
        let is_first = !std::mem::replace(&mut usage.is_caught_up, true);
        let limit = usage.limit;
        let has_room = usage.fits((limit.versions, limit.ceiling));
        drop(usage);
        let mut packs = self.packs();
        packs.settle();
        let fits = has_room && packs.is_within(limit.packed_bytes, PACKS_MAX);
        if is_first || !fits {
            self.request_trim();
        }
        Ok(())
    }

    /// Moves the entry `name` of `from` into the history. The caller knows that its content is `content`.
    ///
    /// # Errors
    /// When the entry is gone, or the disk refuses.
    pub fn keep(&self, from: &Dir, name: &Name, content: ContentId) -> Result<Stored, FolderError> {
        self.keep_open(from, name, OpenEntry::of(from, name).as_ref(), content, None)
    }

    /// Moves the entry `name` of `from` into the history as the object of `content`. `open` is that entry, if it may be
    /// read. `displaced` describes it if it comes from the folder.
    pub(crate) fn keep_open(
        &self,
        from: &Dir,
        name: &Name,
        open: Option<&OpenEntry>,
        content: ContentId,
        displaced: Option<Displaced>,
    ) -> Result<Stored, FolderError> {
        if self.patches.has(content) {
            return from.unlink(name).map(|()| Stored::Known);
        }
        let file = open.map(|it| &it.file);
        let stat = open.map_or_else(|| from.stat(name), |it| Ok(it.stat))?;
        self.take_ownership((from, name), file, &stat);
        // The mark would show on another hard link too, which is not ours.
        if let Some(file) = file.filter(|_| stat.nlink == 1) {
            Origin::new(displaced, &stat).write(file);
        }
        let _moves = lock(&self.moves);
        let copied =
            copying::needs_own_inode(&stat).then(|| self.copy_in((from, name), content).ok());
        let (stored, added) = match copied
            .flatten()
            .map_or_else(|| self.move_in((from, name), &stat, content), Ok)
        {
            Err(error) if error.errno() == Errno::XDEV => self.copy_in((from, name), content)?,
            moved => moved?,
        };
        let mut usage = self.usage();
        let recent = usage.recent.entry(content).or_default();
        *recent = recent.plus(added);
        usage.note_candidate(content, stat.size);
        if let Some(spared) = &mut usage.spared {
            spared.insert(content);
        }
        drop(usage);
        // A write between the caller's look and the rename has raised no event in the history.
        let now = file.and_then(|file| file.stat().ok());
        if displaced.zip(now).is_some_and(|(displaced, now)| displaced.mtime != now.mtime) {
            self.review(content, Suspicion::None);
        }
        Ok(stored)
    }

    /// Renames a file to its object, and returns what that adds to the history. The caller holds `moves`.
    fn move_in(
        &self,
        (from, name): (&Dir, &Name),
        stat: &Stat,
        content: ContentId,
    ) -> Result<(Stored, HistorySize), FolderError> {
        let size = HistorySize::one(bytes_on_disk(from, name, stat));
        let absent = || FolderError::Absent(self.dir.path().clone());
        let (group, object) = names(content).ok_or_else(absent)?;
        let dir = packs::subdirectory(&self.dir, &group)?;
        self.watch(&group, &dir);
        let (stored, replaced) = match from.rename_no_replace(name, &dir, &object) {
            Ok(()) => (Stored::New, HistorySize::default()),
            Err(FolderError::Exists(_)) => {
                self.renew(from, name, stat, content)?;
                let old = HistorySize::one(bytes_on_disk(from, name, &from.stat(name)?));
                self.let_go(from, name, content)?;
                if self.former().leaving.has_whole_batch() {
                    self.request_trim();
                }
                (Stored::Known, old)
            }
            Err(error) => return Err(error),
        };
        let mut usage = self.usage();
        usage.held = usage.held.plus(size).minus(replaced);
        usage.changes += 1;
        Ok((stored, size.minus(replaced)))
    }

    /// Makes the daemon the owner of a user's file that goes into the history, and closes it to all other users. So it
    /// counts in no user's quota, and stays closed if the directory is copied. A file with a second hard link is left
    /// as it is, since that link is not ours. If the daemon may not change the file, that is no error: the directory is
    /// closed as well.
    fn take_ownership(&self, (from, name): (&Dir, &Name), file: Option<&File>, stat: &Stat) {
        if stat.kind != Kind::File || stat.nlink > 1 {
            return;
        }
        let owner = Some(self.owner);
        let wanted = Properties { mtime: stat.mtime, owner, ..Properties::OURS };
        if (stat.mode, Some(stat.ids())) == (wanted.mode, owner) {
            return;
        }
        // By name it takes a detour over /proc, but needs no right to read.
        let set = match file {
            Some(file) => file.set_properties(*stat, wanted),
            None => {
                from.set_properties(name, stat, wanted).map(drop).map_err(|error| error.errno())
            }
        };
        if let Err(error) = set {
            log::debug!("event=history_not_closed error=\"{error}\"");
        }
    }

    /// Whether a spare copy of this size fits. It must not push out old versions, so it gets half of the share.
    pub(crate) fn has_room_for_spare(&self, size: u64) -> bool {
        let usage = self.usage();
        let HistorySize { objects, bytes } = usage.limit.versions;
        let with_it = usage.unpinned().plus(HistorySize::one(whole_blocks(size)));
        with_it.is_within(HistorySize { objects: objects / 2, bytes: bytes / 2 })
    }

    /// Whether a version of this size fits without pushing out another one.
    pub(crate) fn has_room_for_version(&self, size: u64) -> bool {
        let usage = self.usage();
        usage.unpinned().plus(HistorySize::one(whole_blocks(size))).is_within(usage.limit.versions)
    }

    /// The same for a copy in the packs.
    pub(crate) fn has_room_in_packs(&self, size: u64) -> bool {
        let limit = self.usage().limit.packed_bytes;
        self.packed_bytes().saturating_add(size) <= limit
    }

    /// Makes a test independent of how full its disk is.
    #[cfg(test)]
    pub(crate) fn unlimited(self) -> Self {
        self.pretend(Space { total: 0, free: 0, total_files: 0, free_files: 0 });
        self
    }

    /// Makes a test run as if on this disk.
    #[cfg(test)]
    pub(crate) fn pretend(&self, space: Space) {
        self.usage().space = Some(space);
        let limit = self.allowance();
        self.usage().limit = limit;
    }

    /// Keeps a copy of a content that came in a log entry, unless the disk is nearly full.
    pub(crate) fn pack(&self, content: ContentId, data: &[u8]) {
        let limit = self.usage().limit.packed_bytes;
        if limit > 0 && !data.is_empty() {
            self.packs().add(&self.dir, content, data, limit);
        }
    }

    /// Makes the packs durable, so that the log may drop their contents. A failure only costs these copies.
    pub fn sync_packs(&self) {
        let unsynced = self.packs().take_unsynced(&self.dir);
        if unsynced.is_empty() {
            return;
        }
        let synced = packs::directory(&self.dir).and_then(|dir| {
            let sync = |pack| match Found::from(dir.open_ours(&packs::pack_name(pack))).known()? {
                Some(file) => file.sync_data().map_err(|error| self.failure(&error)),
                None => Ok(()),
            };
            unsynced.into_iter().map(sync).fold(Ok(()), Result::and).and_then(|()| dir.sync())
        });
        if let Err(error) = synced {
            log::warn!("event=history_failed error=\"{error}\"");
            self.packs().failures += 1;
        }
    }

    /// Finds out whether copies on this disk can share their blocks.
    pub fn probe_reflinks(&self) {
        let _moves = lock(&self.moves);
        let files = self.unnamed_file(&[1]).zip(self.unnamed_file(&[]));
        let can = files.is_some_and(|(original, copy)| copy.clone_from(&original));
        self.has_reflinks.store(can, Ordering::Relaxed);
    }

    /// The result of [`Self::probe_reflinks`].
    pub(crate) fn has_reflinks(&self) -> bool {
        self.has_reflinks.load(Ordering::Relaxed)
    }

    /// A file without a name that has these bytes. The caller holds `moves`.
    fn unnamed_file(&self, data: &[u8]) -> Option<File> {
        let (dir, name) = (packs::directory(&self.dir).ok()?, Name::made(SCRATCH.to_owned()));
        let file = dir.create_anew(&name).ok()?;
        dir.unlink(&name).ok()?;
        file.write_all_at(data, 0).ok().map(|()| file)
    }

    /// The entries of the group for hashes that begin with this byte: objects, or names that are none.
    pub(crate) fn group(&self, byte: u8) -> Result<Vec<Result<ContentId, Name>>, FolderError> {
        let dir = match self.dir.open_dir(&Name::made(format!("{byte:02x}"))) {
            Err(FolderError::Absent(_)) => return Ok(Vec::new()),
            other => other?,
        };
        let object = |name: Name| {
            let content = std::str::from_utf8(name.as_bytes()).ok().and_then(ContentId::parse_hex);
            content.filter(|content| content.0.first() == Some(&byte)).ok_or(name)
        };
        dir.list()?.map(|entry| Ok(object(entry?.name))).collect()
    }

    /// Whether there is an object of this content. Does not read it.
    #[must_use]
    pub fn has(&self, content: ContentId) -> bool {
        let Some((group, object)) = names(content) else { return false };
        Found::from(self.dir.open_dir(&group)).and_then(|dir| dir.look(&object)).surely_exists()
    }

    /// Opens an object without reading it. The reader must verify it.
    #[must_use]
    pub fn open_object(&self, content: ContentId) -> Option<File> {
        let (group, object) = names(content)?;
        self.dir.open_dir(&group).ok()?.open_read(&object).ok()
    }

    /// Whether an object, a pack or patches have this content. Does not read it.
    #[must_use]
    pub fn has_version(&self, content: ContentId) -> bool {
        let is_packed = self.packs().lists(content);
        is_packed || self.has(content) || self.patches.has(content)
    }

    /// Whether a pinned content is here. If the committed index has the pin, it stays from now on.
    pub(crate) fn secures(&self, content: ContentId, size: u64) -> bool {
        let _moves = lock(&self.moves);
        let stat = self.open_object(content).and_then(|file| file.stat().ok());
        // A power outage may have left an object short.
        stat.is_some_and(|stat| stat.size == size)
            || self.read_packed(content).is_some()
            || self.patches.has(content)
    }

    /// The verified bytes of a content, if a pack has them.
    #[must_use]
    pub fn read_packed(&self, content: ContentId) -> Option<Vec<u8>> {
        self.packs().read(&self.dir, content)
    }

    /// The same as a temporary file.
    #[must_use]
    pub fn open_packed(&self, content: ContentId) -> Option<File> {
        let data = self.read_packed(content)?;
        let _moves = lock(&self.moves);
        self.unnamed_file(&data)
    }

    /// Reads a whole object and opens it. An object that does not match its name is removed.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn open_verified(&self, content: ContentId) -> Result<HistoryObject, FolderError> {
        let Some(file) = self.open_object(content) else { return Ok(HistoryObject::Absent) };
        let checked = check_file(&file, content).map_err(|error| self.failure(&error))?;
        if checked.mismatch.is_none() {
            return Ok(HistoryObject::Intact(file));
        }
        if self.drop_damaged(content)? == Damage::Corruption {
            log::warn!("a corrupt old version was removed from the history: content={content}");
        }
        Ok(HistoryObject::Corrupt)
    }

    /// Removes a content from every place in the history: its object, and its copies in packs, which are overwritten.
    /// Its patch goes with the next trim. Snapshots do not protect it.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn drop_object(&self, content: ContentId) -> Result<Evicted, FolderError> {
        let _moves = lock(&self.moves);
        self.packs().erase(&self.dir, content).map_err(|error| self.failure(&error))?;
        self.usage().removals += 1;
        if self.patches.forget(content) {
            self.request_trim();
        }
        self.set_aside_if_written(content, Suspicion::None)?;
        self.drop_leaving(content)?;
        self.remove_object(content, unlink)
    }

    /// Removes an object that does not match its name. A copy in a pack stays.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn drop_damaged(&self, content: ContentId) -> Result<Damage, FolderError> {
        let _moves = lock(&self.moves);
        if self.set_aside_if_written(content, Suspicion::Changed)? {
            return Ok(Damage::Write);
        }
        self.remove_object(content, unlink)?;
        self.request_recount();
        Ok(Damage::Corruption)
    }

    /// Takes an object out of the history to make room. [`Self::delete_unused`] must follow. The caller holds `moves`.
    fn evict_object(&self, content: ContentId) -> Result<Evicted, FolderError> {
        self.set_aside_if_written(content, Suspicion::None)?;
        self.remove_object(content, |dir, object| self.let_go(dir, object, content).map(|()| true))
    }

    /// Takes an object out of the history by `remove`, which returns whether it did. The caller holds `moves`.
    fn remove_object(
        &self,
        content: ContentId,
        remove: impl FnOnce(&Dir, &Name) -> Result<bool, FolderError>,
    ) -> Result<Evicted, FolderError> {
        let Some((group, object)) = names(content) else { return Ok(Evicted::default()) };
        let dir = match self.dir.open_dir(&group) {
            Err(FolderError::Absent(_)) => return Ok(Evicted::default()),
            other => other?,
        };
        let bytes = match dir.stat(&object) {
            Err(FolderError::Absent(_)) => return Ok(Evicted::default()),
            other => bytes_on_disk(&dir, &object, &other?),
        };
        if !remove(&dir, &object)? {
            return Ok(Evicted::default());
        }
        let mut usage = self.usage();
        usage.candidates.retain(|(it, _)| *it != content);
        usage.held = usage.held.minus(HistorySize::one(bytes));
        usage.recent.remove(&content);
        usage.exempt.remove(content);
        (usage.changes, usage.removals) = (usage.changes + 1, usage.removals + 1);
        Ok(Evicted { count: 1, bytes })
    }

    fn failure(&self, error: &std::io::Error) -> FolderError {
        let errno = Errno::from_io_error(error).unwrap_or(Errno::IO);
        FolderError::from_errno(self.dir.path().clone(), errno)
    }

    /// Visits all objects. Files without the name of an object are skipped.
    fn each_object<E: From<FolderError>>(
        &self,
        mut visit: impl FnMut(ListedObject) -> Result<(), E>,
    ) -> Result<(), E> {
        for group in self.dir.list()? {
            let dir = match self.dir.open_dir(&group?.name) {
                Err(FolderError::NotDirectory(_) | FolderError::Absent(_)) => continue,
                other => other?,
            };
            for object in dir.list()? {
                let name = object?.name;
                let text = std::str::from_utf8(name.as_bytes()).ok();
                let Some(content) = text.and_then(ContentId::parse_hex) else { continue };
                let stat = match dir.stat(&name) {
                    // Another thread found it damaged, or a newer file is replacing it.
                    Err(FolderError::Absent(_)) => continue,
                    other => other?,
                };
                let bytes = bytes_on_disk(&dir, &name, &stat);
                let ends_with_write = ends_with_write(&stat);
                visit(ListedObject { content, bytes, since: stat.ctime, ends_with_write })?;
            }
        }
        Ok(())
    }
}

/// One object, as listed.
#[derive(Debug)]
struct ListedObject {
    content: ContentId,
    bytes: u64,
    /// When it became history: the rename set the ctime, and nothing has changed it since.
    since: Time,
    /// Whether its times suggest that a program has written to it.
    ends_with_write: bool,
}

fn unlink(dir: &Dir, object: &Name) -> Result<bool, FolderError> {
    dir.unlink(object).map(|()| true)
}

fn whole_blocks(bytes: u64) -> u64 {
    bytes.checked_next_multiple_of(BLOCK_BYTES).unwrap_or(bytes)
}

/// The blocks that a file takes. A small file is not worth the call, and blocks beyond its length are left out, since
/// they come and go while the file system writes it.
fn bytes_on_disk(dir: &Dir, name: &Name, stat: &Stat) -> u64 {
    let allocated = (stat.size > INLINE_BYTES_MAX).then(|| dir.allocated_bytes(name).ok());
    whole_blocks(allocated.flatten().map_or(stat.size, |bytes| bytes.min(stat.size)))
}

/// The group and the name of an object.
fn names(content: ContentId) -> Option<(Name, Name)> {
    let hex = content.to_string();
    Some((Name::new(hex.get(..2)?.as_bytes()).ok()?, Name::new(hex).ok()?))
}
