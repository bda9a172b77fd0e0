//! Removes objects that are too old or too many. [`pickbox_types::thinning`] has the order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use pickbox_fs::FolderError;
use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::kept_cuts::{CutContents, contents_to_keep, room_for_cuts};
use pickbox_types::record::FileId;
use pickbox_types::thinning::{self, Directories, Lineage, OldVersion};
use pickbox_types::time::Time;

use super::{Evicted, HistorySize, HistoryStore, ListedObject, lock};
use crate::index::{Claims, IndexError, Reader};
use crate::patches::Need;

/// A version that was displaced less than this before the last change may still be on its way to the history.
const ARRIVAL_MS: u64 = 60_000;

/// Why the history could not be trimmed.
#[derive(Debug)]
pub enum TrimError {
    /// The disk refuses.
    Disk(FolderError),
    /// The index cannot be read, so any object may be pinned.
    Index(IndexError),
}

impl fmt::Display for TrimError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk(error) => error.fmt(f),
            Self::Index(error) => error.fmt(f),
        }
    }
}

impl From<FolderError> for TrimError {
    fn from(error: FolderError) -> Self {
        Self::Disk(error)
    }
}

impl From<IndexError> for TrimError {
    fn from(error: IndexError) -> Self {
        Self::Index(error)
    }
}

/// An object that may be removed.
#[derive(Debug)]
struct Unpinned {
    /// When it was displaced: by the log if that knows, else by its ctime.
    order: (Option<HistoryKey>, Time),
    content: ContentId,
    version: OldVersion,
    /// Its file, if the list names one that is of no service.
    other_file: Option<FileId>,
}

impl HistoryStore {
    /// Compares the history with its share of the disk, and removes what exceeds it. Objects that became history
    /// from `young` on may borrow space.
    ///
    /// # Errors
    /// When the disk or the index fails.
    pub fn trim(&self, index: &Reader, young: Time) -> Result<Evicted, TrimError> {
        self.delete_unused();
        let wanted = std::mem::take(&mut self.usage().wanted);
        let needs_recount = std::mem::take(&mut self.usage().needs_recount);
        if needs_recount {
            self.survey(index, |_, _| Ok(()))?;
            self.usage().reserved = HistorySize::default();
            self.usage().spared = None;
        }
        let reviewed = self.review_quota();
        let limit = self.allowance_for(wanted)?;
        self.usage().limit = limit;
        // The objects are trimmed even if the packs cannot be, as on a full disk.
        let recycled = self.shrink_packs(index, limit.packed_bytes);
        let patched = self.thin_patches(index, limit.versions)?;
        let limits = (limit.versions.minus(patched), limit.ceiling.minus(patched));
        let evicted = self.thin(index, limits, young)?;
        reviewed?;
        recycled.map(|()| evicted)
    }

    /// Removes the patched versions that are not needed, or exceed half of the `share`. Returns what the old ones take.
    fn thin_patches(&self, index: &Reader, share: HistorySize) -> Result<HistorySize, IndexError> {
        if self.patches.versions().is_empty() || !self.usage().is_caught_up {
            return Ok(HistorySize::default());
        }
        let (claims, mut of_cuts) = (self.claims(index)?, BTreeSet::new());
        claims.each_of_cuts(|claim| {
            of_cuts.insert(claim.content);
            Ok(())
        })?;
        let whole_cuts = self.usage().whole_cuts.clone();
        let need_of = |version| {
            Ok::<_, IndexError>(
                if whole_cuts.contains(&version)
                    || claims.is_current_in_service(version)?
                    || claims.is_pinned(version)?
                {
                    Need::Required
                } else if of_cuts.contains(&version) {
                    Need::Cut
                } else {
                    Need::None
                },
            )
        };
        let room = HistorySize { objects: share.objects / 2, bytes: share.bytes / 2 };
        let patched = self.patches.thin(room, need_of)?;
        self.usage().patched = patched;
        Ok(patched)
    }

    /// Removes unpinned objects until no more than `limit` is left of them.
    ///
    /// # Errors
    /// As [`Self::trim`].
    pub fn evict(&self, index: &Reader, limit: HistorySize) -> Result<Evicted, TrimError> {
        self.thin(index, (limit, limit), Time::default())
    }

    fn thin(
        &self,
        index: &Reader,
        limits: (HistorySize, HistorySize),
        young: Time,
    ) -> Result<Evicted, TrimError> {
        let reserved = self.reserved_cuts(index, young)?;
        let (fits, is_caught_up) = {
            let mut usage = self.usage();
            if reserved.is_empty() {
                usage.reserved = HistorySize::default();
            }
            (usage.fits(limits), usage.is_caught_up)
        };
        // After a crash the index lacks the last pins until the log is applied again, which a full disk would prevent.
        if fits || !is_caught_up && !self.is_disk_short() {
            return Ok(Evicted::default());
        }
        let (mut objects, mut directories) = (Vec::new(), Directories::default());
        self.survey(index, |claims, object| {
            let is_current = claims.is_current(&object.content.0)?;
            let mut described = describe(claims, object, limits.0, is_current, &mut directories)?;
            described.version.is_young = object.since >= young;
            let is_displaced = described.order.0.is_some() && !is_current;
            if is_caught_up || is_displaced || claims.predates_snapshots() {
                objects.push(described);
            }
            Ok(())
        })?;
        objects.sort_unstable_by_key(|object| (object.order, object.content));
        let claims = self.claims(index)?;
        let of_reserved = contents_at(&claims, &reserved)?;
        self.usage().reserved = take_out(&mut objects, &of_reserved);
        let of_cuts = self.contents_of_cuts(&claims, &objects, limits.0, limits.1)?;
        drop(claims);
        let taken = take_out(&mut objects, &of_cuts);
        let limits = (limits.0.minus(taken), limits.1.minus(taken));
        let versions: Vec<_> = objects.iter().map(|object| object.version).collect();
        let (removed, borrowed) =
            thinning::to_remove_borrowing(&versions, &directories, limits.0, limits.1);
        self.usage().borrowed = borrowed;
        self.remove_all(index, removed.iter().filter_map(|at| Some(objects.get(*at)?.content)))
    }

    /// The cuts that are reserved now, which is a day after `young`. There are none if the disk is short.
    fn reserved_cuts(&self, index: &Reader, young: Time) -> Result<Vec<Index>, IndexError> {
        let is_short = {
            let usage = self.usage();
            !usage.unpinned().is_within(usage.limit.pinnable.at_most(usage.quota))
        };
        let claims = self.claims(index)?;
        let (Some(cuts), false) = (claims.kept_cuts(), is_short) else { return Ok(Vec::new()) };
        let young_ms = u64::try_from(young.secs).unwrap_or(0).saturating_mul(1_000);
        Ok(cuts
            .reserved_at(young_ms.saturating_add(thinning::YOUNG_MS))
            .map(|it| it.index)
            .collect())
    }

    /// The objects of the [kept cuts](pickbox_types::kept_cuts) that this node has room for.
    fn contents_of_cuts(
        &self,
        claims: &Claims,
        objects: &[Unpinned],
        share: HistorySize,
        ceiling: HistorySize,
    ) -> Result<BTreeSet<ContentId>, IndexError> {
        let Some(cuts) = claims.kept_cuts() else { return Ok(BTreeSet::new()) };
        let sizes: BTreeMap<_, _> =
            objects.iter().map(|it| (it.content, it.version.bytes)).collect();
        let mut services = BTreeMap::<_, CutContents>::new();
        claims.each_of_cuts(|claim| {
            let (service, content) = (services.entry(claim.service).or_default(), claim.content);
            if let Some(bytes) = sizes.get(&content) {
                service.add(cuts, claim.life, content, *bytes);
            } else if claim.age_ms > ARRIVAL_MS
                && !self.has_version(content)
                && !claims.is_current(&content.0)?
            {
                service.add_lacking(cuts, claim.life);
            }
            Ok(())
        })?;
        let (others, mut files) =
            (objects.iter().filter(|it| it.other_file.is_some()), BTreeSet::new());
        let promised =
            total(others.clone().filter(|it| it.version.is_young && files.insert(it.other_file)));
        let room = room_for_cuts(share, total(others), ceiling.minus(promised));
        Ok(contents_to_keep(cuts, &services.into_values().collect::<Vec<_>>(), room))
    }

    fn is_disk_short(&self) -> bool {
        let unpinned = self.usage().unpinned();
        !unpinned.is_within(self.allowance().pinnable)
    }

    /// Removes the unpinned objects that became history before `before`. None while the index may lack pins.
    ///
    /// # Errors
    /// As [`Self::trim`].
    pub fn evict_older(&self, index: &Reader, before: Time) -> Result<Option<Evicted>, TrimError> {
        if !self.usage().is_caught_up {
            return Ok(None);
        }
        // The next trim finds out which versions are still young.
        self.usage().borrowed = HistorySize::default();
        let mut old = Vec::new();
        self.survey(index, |_, object| {
            old.extend((object.since < before).then_some(object.content));
            Ok(())
        })?;
        self.remove_all(index, old.into_iter()).map(Some)
    }

    /// Visits the objects that are neither pinned nor recent, and corrects the figures.
    fn survey(
        &self,
        index: &Reader,
        mut visit: impl FnMut(&Claims, &ListedObject) -> Result<(), IndexError>,
    ) -> Result<(), TrimError> {
        // In this order: what is not recent now is in the index that is read next.
        let (recent, changes, pinned_before) = {
            let mut usage = self.usage();
            usage.spared = Some(usage.recent.keys().copied().collect());
            (usage.recent.clone(), usage.changes, usage.pinned)
        };
        let claims = self.claims(index)?;
        let (mut held, mut pinned) = (HistorySize::default(), HistorySize::default());
        self.each_object(|object| {
            let size = HistorySize::one(object.bytes);
            held = held.plus(size);
            if claims.is_pinned(object.content)? {
                // A recent object is counted when it is settled.
                let unsettled = recent.get(&object.content).copied().unwrap_or_default();
                pinned = pinned.plus(size.minus(unsettled));
            } else if !self.usage().spares(object.content) {
                visit(&claims, &object)?;
            }
            Ok::<_, TrimError>(())
        })?;
        let mut usage = self.usage();
        usage.pinned = pinned.plus(usage.pinned.minus(pinned_before));
        if usage.changes == changes {
            // A file system may allocate or compress the blocks of a file long after it was written.
            usage.held = held;
        }
        Ok(())
    }

    /// Removes objects, unless they were displaced again or pinned since they were listed.
    fn remove_all(
        &self,
        index: &Reader,
        contents: impl Iterator<Item = ContentId>,
    ) -> Result<Evicted, TrimError> {
        let mut evicted = Evicted::default();
        for content in contents {
            // Freeing the blocks of a large file takes long. This way it happens after the lock is released.
            let open = self.open_object(content);
            let moves = lock(&self.moves);
            let is_spared = self.usage().spares(content);
            if !is_spared && !self.claims(index)?.is_pinned(content)? {
                evicted += self.evict_object(content)?;
            }
            drop(moves);
            drop(open);
            if self.former().leaving.has_whole_batch() {
                self.delete_unused();
            }
        }
        self.delete_unused();
        self.usage().spared = None;
        Ok(evicted)
    }
}

/// The old contents of these kept cuts.
fn contents_at(claims: &Claims, cuts: &[Index]) -> Result<BTreeSet<ContentId>, IndexError> {
    let mut contents = BTreeSet::new();
    if !cuts.is_empty() {
        claims.each_of_cuts(|claim| {
            if cuts.iter().any(|it| claim.life.contains(it)) {
                contents.insert(claim.content);
            }
            Ok(())
        })?;
    }
    Ok(contents)
}

/// Takes these contents off the list, and returns their size.
fn take_out(objects: &mut Vec<Unpinned>, contents: &BTreeSet<ContentId>) -> HistorySize {
    let size = total(objects.iter().filter(|it| contents.contains(&it.content)));
    objects.retain(|it| !contents.contains(&it.content));
    size
}

fn total<'a>(objects: impl Iterator<Item = &'a Unpinned>) -> HistorySize {
    objects.fold(HistorySize::default(), |sum, it| sum.plus(HistorySize::one(it.version.bytes)))
}

fn describe(
    claims: &Claims,
    object: &ListedObject,
    limit: HistorySize,
    is_current: bool,
    directories: &mut Directories,
) -> Result<Unpinned, IndexError> {
    let ListedObject { content, bytes, since, .. } = *object;
    let row = claims.row_of(content)?;
    let (lineage, is_busy) = match &row {
        // Otherwise a restore of many files could push out the versions that it has yet to bring back.
        Some(row) if claims.was_reverted_to_smaller(row)? => (Lineage::Spare, false),
        // It matters only for large versions.
        Some(row) => {
            let directory = directories.above(&row.path, |it| claims.has_path(it).unwrap_or(true));
            (Lineage::of(row, directory), bytes > limit.bytes / 10 && claims.is_busy(&row.path)?)
        }
        None if is_current => (Lineage::Spare, false),
        None => (Lineage::Unlisted, false),
    };
    let version = OldVersion { lineage, bytes, is_busy, is_young: false };
    let other_file =
        row.as_ref().filter(|row| !claims.is_of_service(&row.path)).map(|row| row.file);
    Ok(Unpinned { order: (row.map(|row| row.key), since), content, version, other_file })
}
