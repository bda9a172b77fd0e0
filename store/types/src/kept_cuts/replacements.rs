//! Finds the deleted files of a service that an update has replaced.
//!
//! Pure. An update unpacks the new version somewhere, deletes the old one or moves it away, moves or copies the new one
//! into its place, and deletes what is left over. A cut can fall anywhere in between, so no single cut shows that.
//!
//! A wiped and reinitialised database also gets new files in the place of the old ones. The difference is that its
//! directory had no successor in the meantime. So a file replaces another one only if its content was in the service by
//! the cut at which the other one left.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::breaker::WINDOW_MS;
use crate::content_id::ContentId;
use crate::name::{Name, RelPath};
use crate::record::{Body, FileId};

/// The most changes that are remembered. An update of more files counts as a mass deletion.
const CHANGES_MAX: usize = 100_000;
/// The most files of a place that one arrival is compared with.
const COMPARED_MAX: usize = 64;

/// What is known of the content of a file or symlink.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileContent {
    /// Its length.
    pub size: u64,
    /// Its hash. Larger files are hashed only while their cut is sent.
    pub id: Option<ContentId>,
}

impl FileContent {
    /// That of a record; `None` for a directory.
    #[must_use]
    pub fn of(body: &Body) -> Option<Self> {
        match body {
            Body::File { size, content } => Some(Self { size: *size, id: Some(*content) }),
            Body::Symlink { target } => Some(Self { size: 0, id: Some(ContentId::of(target)) }),
            Body::Directory => None,
        }
    }
}

/// How a file has come to its path.
#[derive(Clone, Debug)]
pub enum ArrivalSource {
    /// It was written there.
    Written(FileContent),
    /// It was renamed.
    Moved {
        /// Its id.
        file: FileId,
        /// Its path before the cut.
        from: RelPath,
    },
}

/// A file or symlink that a cut writes or renames.
#[derive(Clone, Debug)]
pub struct Arrival {
    /// Its path in the cut.
    pub path: RelPath,
    /// How it came there.
    pub source: ArrivalSource,
    /// Whether it overwrites a file.
    pub overwrites: bool,
}

/// What one cut has done to the names of a service.
#[derive(Clone, Debug, Default)]
pub(super) struct CutRecord {
    pub(super) at_ms: u64,
    pub(super) deleted: Vec<(FileId, RelPath)>,
    pub(super) arrived: Vec<Arrival>,
    /// The directories that were deleted, renamed, or exchanged for others.
    pub(super) left_directories: Vec<RelPath>,
    /// The files that arrivals have made up for already, by the positions of those.
    pub(super) offsets: BTreeMap<usize, FileId>,
}

impl CutRecord {
    fn len(&self) -> usize {
        self.deleted.len() + self.arrived.len() + self.left_directories.len()
    }
}

/// Which files count as replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// Those whose successors have arrived.
    Proven,
    /// Also those whose successors may be waiting elsewhere, or are not hashed yet.
    Possible,
}

/// The cuts within the breaker's window, the oldest first. A clone shares them.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentCuts {
    cuts: VecDeque<Arc<CutRecord>>,
    changes: usize,
}

impl RecentCuts {
    /// Adds a cut, and forgets those that are too old or too many.
    pub(super) fn push(&mut self, cut: CutRecord) {
        let now_ms = cut.at_ms;
        if cut.len() > 0 {
            self.changes += cut.len();
            self.cuts.push_back(Arc::new(cut));
        }
        while let Some(oldest) =
            self.cuts.pop_front_if(|it| it.at_ms + WINDOW_MS < now_ms || self.changes > CHANGES_MAX)
        {
            self.changes -= oldest.len();
        }
    }

    /// Completes the last cut with the contents that `hashed` finds at its paths.
    pub(super) fn complete(&mut self, hashed: impl Fn(&RelPath) -> Option<FileContent>) {
        let is_unhashed = |it: &Arrival| {
            matches!(it.source, ArrivalSource::Written(FileContent { id: None, .. }))
        };
        let Some(last) = self.cuts.back_mut().filter(|it| it.arrived.iter().any(is_unhashed))
        else {
            return;
        };
        for arrival in Arc::make_mut(last).arrived.iter_mut().filter(|it| is_unhashed(it)) {
            if let Some(content) = hashed(&arrival.path) {
                arrival.source = ArrivalSource::Written(content);
            }
        }
    }

    /// The files whose deletion is no loss: those that were replaced, and the unpacked ones whose copies replace them.
    /// This reads all cuts, so it is for the moment at which the deletions have become too many.
    pub(super) fn replaced(&self, evidence: Evidence) -> BTreeSet<FileId> {
        let mut replay = Replay {
            evidence,
            left_directories: self.cuts.iter().flat_map(|it| &it.left_directories).collect(),
            new_files: Vec::new(),
            by_path: BTreeMap::new(),
            by_content: BTreeMap::new(),
            vacancies: BTreeMap::new(),
            deleted: Vec::new(),
            replaced: BTreeSet::new(),
        };
        for (number, cut) in (1..).zip(&self.cuts) {
            replay.follow(number, cut);
        }
        replay.finish()
    }
}

/// The position of a cut among the recent ones, from 1. Files from before them have 0.
type CutNumber = usize;

/// A file that was created in one of the recent cuts, with one name and content.
#[derive(Clone, Copy, Debug)]
struct NewFile {
    created: CutNumber,
    /// The cut that gave it this content.
    written: CutNumber,
    content: FileContent,
    /// Whether a copy of it has taken the place of another file.
    is_copied: bool,
    /// Whether it has followed a deleted file in a directory that stays, as the segments of a log do.
    is_recycled: bool,
    /// The position of an equal file that its own cut has put in place. One of the two is the copy.
    twin: Option<usize>,
}

/// A file that has left its place.
#[derive(Clone, Copy, Debug)]
struct Departure {
    file: FileId,
    created: CutNumber,
    left: CutNumber,
    /// Its position among the new files, if it is one.
    new_file: Option<usize>,
}

impl Departure {
    /// Whether a file that was created in this cut can be its successor.
    fn accepts(&self, created: CutNumber) -> bool {
        self.created < created && created <= self.left
    }
}

/// Goes through the recent cuts in their order.
struct Replay<'a> {
    evidence: Evidence,
    left_directories: BTreeSet<&'a RelPath>,
    new_files: Vec<NewFile>,
    /// The positions of the new files that exist.
    by_path: BTreeMap<&'a RelPath, usize>,
    /// The positions of the new files that are not copied yet. A copy has the name of its original.
    by_content: BTreeMap<(Name, FileContent), Vec<usize>>,
    /// The files without a successor, by their places.
    vacancies: BTreeMap<RelPath, Vec<Departure>>,
    deleted: Vec<Departure>,
    replaced: BTreeSet<FileId>,
}

impl<'a> Replay<'a> {
    fn follow(&mut self, number: CutNumber, cut: &'a CutRecord) {
        self.replaced.extend(cut.offsets.values());
        for (file, path) in &cut.deleted {
            let departure = self.depart(*file, path, number);
            self.vacancies.entry(self.place_of(path)).or_default().push(departure);
            self.deleted.push(departure);
        }
        // All files leave before any arrives, since one may take the name of another.
        let mut moved = BTreeMap::new();
        for arrival in &cut.arrived {
            let ArrivalSource::Moved { file, from } = &arrival.source else { continue };
            let departure = self.depart(*file, from, number);
            moved.insert(*file, departure.new_file);
            // The next file of a spool or a directory of uploads does not replace one that has moved on.
            if let Some(place) = self.left_directory_above(from) {
                self.vacancies.entry(place).or_default().push(departure);
            }
        }
        let mut in_place = Vec::new();
        for (position, arrival) in cut.arrived.iter().enumerate() {
            match &arrival.source {
                ArrivalSource::Written(content) => {
                    let has_offset = cut.offsets.contains_key(&position);
                    if self.follow_write(number, arrival, *content, has_offset) {
                        in_place.push((&arrival.path, *content));
                    }
                }
                ArrivalSource::Moved { file, .. } => {
                    self.follow_move(arrival, moved.get(file).copied().flatten());
                }
            }
        }
        for (path, content) in in_place {
            self.find_twin(path, content, number);
        }
    }

    /// A file has taken a place. The same cut may have created its original.
    fn find_twin(&mut self, path: &RelPath, content: FileContent, number: CutNumber) {
        let Some(name) = path.names().next_back() else { return };
        // An overwritten file that was not new has no position, and is never deleted as the copy of its twin.
        let own = self.by_path.get(path).copied().unwrap_or(usize::MAX);
        let alike = self.by_content.get(&(name, content)).into_iter().flatten();
        let is_free = |position: &usize| {
            let file = self.new_files.get(*position);
            *position != own && file.is_some_and(|it| it.created == number && it.twin.is_none())
        };
        let found = alike.rev().take(COMPARED_MAX).copied().find(is_free);
        if let Some(file) = found.and_then(|it| self.new_files.get_mut(it)) {
            file.twin = Some(own);
        }
    }

    fn depart(&mut self, file: FileId, path: &RelPath, left: CutNumber) -> Departure {
        let new_file = self.by_path.remove(path);
        Departure { file, created: self.created(new_file), left, new_file }
    }

    fn follow_move(&mut self, arrival: &'a Arrival, new_file: Option<usize>) {
        self.by_path.remove(&arrival.path);
        let Some(file) = new_file.and_then(|it| self.new_files.get(it)).copied() else { return };
        if !arrival.overwrites {
            self.fill_vacancy(&arrival.path, file.created);
        }
        self.add(&arrival.path, NewFile { twin: None, ..file });
    }

    /// Returns whether the file has taken a place.
    fn follow_write(
        &mut self,
        number: CutNumber,
        arrival: &'a Arrival,
        content: FileContent,
        has_offset: bool,
    ) -> bool {
        let former = self.by_path.remove(&arrival.path);
        let original = self.original_of(&arrival.path, content, self.created(former), number);
        let is_successor = arrival.overwrites
            || has_offset
            || original.is_some_and(|it| self.fill_vacancy(&arrival.path, self.created(Some(it))))
            || self.fill_vacancy(&arrival.path, number);
        // The files that only the new version has replace nothing, but they are a part of it.
        let is_in_new_directory = self.left_directory_above(&arrival.path).is_some();
        let takes_place = is_successor || is_in_new_directory;
        let is_recycled = is_successor && !arrival.overwrites && !is_in_new_directory;
        let is_placed_copy = takes_place && original.is_some();
        if let Some(original) = original.filter(|_| is_placed_copy) {
            self.note_copied(&arrival.path, original);
        }
        let created = match former {
            _ if is_placed_copy => Some(number),
            // A cut can have the first half of a file that is being unpacked.
            Some(_) => Some(self.created(former)),
            // An edit does not make an old file new.
            None => (!arrival.overwrites).then_some(number),
        };
        if let Some(created) = created {
            let file = NewFile {
                created,
                written: number,
                content,
                is_copied: false,
                is_recycled,
                twin: None,
            };
            self.add(&arrival.path, file);
        }
        takes_place
    }

    fn add(&mut self, path: &'a RelPath, file: NewFile) {
        let position = self.new_files.len();
        self.new_files.push(file);
        self.by_path.insert(path, position);
        if let Some(name) = path.names().next_back() {
            self.by_content.entry((name, file.content)).or_default().push(position);
        }
    }

    fn created(&self, new_file: Option<usize>) -> CutNumber {
        new_file.and_then(|it| self.new_files.get(it)).map_or(0, |it| it.created)
    }

    /// The newest file of which the one at `path` is a copy. It was created after the cut `after`, and written before
    /// `before`.
    fn original_of(
        &self,
        path: &RelPath,
        content: FileContent,
        after: CutNumber,
        before: CutNumber,
    ) -> Option<usize> {
        let name = path.names().next_back()?;
        let is_alike = |other: &FileContent| match content.id {
            Some(_) => *other == content,
            None => self.evidence == Evidence::Possible && other.size == content.size,
        };
        let from_here = self.by_content.range((name.clone(), content)..);
        let alike = from_here.take_while(|((other, it), _)| *other == name && is_alike(it));
        let candidates = alike.flat_map(|(_, all)| all.iter().rev()).take(COMPARED_MAX);
        // The old version may be new as well, and have the same file.
        let files = candidates.filter_map(|it| Some((self.new_files.get(*it)?, *it)));
        let earlier = files.filter(|(file, _)| file.created > after && file.written < before);
        earlier.map(|(file, it)| (file.created, it)).max().map(|(_, it)| it)
    }

    fn note_copied(&mut self, copy: &RelPath, original: usize) {
        let Some(file) = self.new_files.get_mut(original) else { return };
        file.is_copied = true;
        if let Some(name) = copy.names().next_back()
            && let Some(all) = self.by_content.get_mut(&(name, file.content))
            && let Some(position) = all.iter().rposition(|it| *it == original)
        {
            all.remove(position);
        }
    }

    /// The topmost directory above a path that was deleted, renamed or exchanged.
    fn left_directory_above(&self, path: &RelPath) -> Option<RelPath> {
        let upwards = std::iter::successors(path.split(), |(above, _)| above.split());
        upwards.map(|(above, _)| above).filter(|it| self.left_directories.contains(it)).last()
    }

    /// Where the successor of a file can be: in its directory, or anywhere below one that has left with it.
    fn place_of(&self, path: &RelPath) -> RelPath {
        self.left_directory_above(path).or_else(|| Some(path.split()?.0)).unwrap_or_default()
    }

    /// Lets a file that was created in this cut replace one that has left its place. Returns whether there is one.
    fn fill_vacancy(&mut self, path: &RelPath, created: CutNumber) -> bool {
        let place = self.place_of(path);
        let Some(all) = self.vacancies.get_mut(&place) else { return false };
        while all.pop_if(|it| self.replaced.contains(&it.file)).is_some() {}
        let mut latest = all.iter().enumerate().rev().take(COMPARED_MAX);
        let found = latest.find(|(_, it)| it.accepts(created) && !self.replaced.contains(&it.file));
        let Some((position, _)) = found else { return false };
        self.replaced.insert(all.remove(position).file)
    }

    fn finish(mut self) -> BTreeSet<FileId> {
        let mut gone = BTreeSet::new();
        for departure in &self.deleted {
            let Some(file) = departure.new_file.and_then(|it| self.new_files.get(it)) else {
                continue;
            };
            // Of two twins, the one that is deleted first was the unpacked one.
            if file.is_copied || file.twin.is_some_and(|it| !gone.contains(&it)) {
                self.replaced.insert(departure.file);
            }
            gone.extend(departure.new_file);
        }
        if self.evidence == Evidence::Possible {
            self.assign_waiting_files();
        }
        self.replaced
    }

    /// Lets each new file that has no use yet stand for a deleted one, wherever it is.
    fn assign_waiting_files(&mut self) {
        let existing = self.by_path.values().filter_map(|it| Some((self.new_files.get(*it)?, *it)));
        let waiting = existing.filter(|(file, _)| !file.is_copied && !file.is_recycled);
        let mut waiting: BTreeSet<_> = waiting.map(|(file, it)| (file.created, it)).collect();
        for departure in &self.deleted {
            let newest = waiting.range(..(departure.left + 1, 0)).next_back().copied();
            if let Some(newest @ (created, _)) = newest
                && departure.accepts(created)
                && self.replaced.insert(departure.file)
            {
                waiting.remove(&newest);
            }
        }
    }
}
