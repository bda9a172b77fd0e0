//! One choice of versions to remove, by the rules of [`super`].

use std::cmp::Reverse;
use std::collections::HashMap;

use super::shares::{Directories, DirectoryNumber, FileVersions, Shares};
use super::{HistorySize, Lineage, OldVersion};

/// Versions of a file that were displaced within this time of its newest belong to one burst.
const BURST_MS: u64 = crate::brake::PAUSE_MS;

/// What a version is to its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// The one that it keeps longest.
    Best,
    /// The same, but larger than half of the limit, or than a tenth if the file is busy.
    Bulky,
    Further,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Open,
    Protected,
    Removed,
}

#[derive(Debug)]
struct Candidate<'a> {
    version: &'a OldVersion,
    role: Role,
    fate: Fate,
}

/// A version that the list names.
#[derive(Clone, Copy, Debug)]
struct Listed {
    at: usize,
    /// Where its file ended.
    path: u64,
    directory: DirectoryNumber,
    ended_ms: u64,
    bytes: u64,
}

pub(super) struct Selection<'a> {
    versions: &'a [OldVersion],
    candidates: Vec<Candidate<'a>>,
    limit: HistorySize,
    held: HistorySize,
    removed: Vec<usize>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(versions: &'a [OldVersion], limit: HistorySize) -> Self {
        let open = |version| Candidate { version, role: Role::Further, fate: Fate::Open };
        let held = versions.iter().fold(HistorySize::default(), |sum, it| sum.plus(it.size()));
        let candidates = versions.iter().map(open).collect();
        Self { versions, candidates, limit, held, removed: Vec::new() }
    }

    /// The positions of the versions to remove.
    pub(super) fn choose(mut self, directories: &Directories) -> Vec<usize> {
        let (limit, goal) = (self.limit, self.limit.with_slack());
        for at in self.open(|it| !it.version.size().is_within(limit)) {
            self.remove(at);
        }
        if self.held.is_within(limit) {
            return self.removed;
        }
        for at in self.open(|it| it.version.lineage == Lineage::Unlisted) {
            self.remove(at);
        }
        let files = self.rank_files();
        self.protect_recent();
        self.share(directories, &files, |size| size.bytes);
        self.share(directories, &files, |size| size.objects);
        // A large version may have made room for those that went before it.
        let mut removed = Vec::new();
        while let Some(at) = self.removed.pop() {
            match self.held.plus(self.size_of(&[at])) {
                with_it if with_it.is_within(goal) => self.held = with_it,
                _ => removed.push(at),
            }
        }
        removed
    }

    /// The undecided versions of a kind, the oldest first.
    fn open(&self, is_meant: impl Fn(&Candidate<'_>) -> bool) -> Vec<usize> {
        let numbered = self.candidates.iter().enumerate();
        numbered.filter(|(_, it)| it.fate == Fate::Open && is_meant(it)).map(|(at, _)| at).collect()
    }

    fn size_of(&self, positions: &[usize]) -> HistorySize {
        let versions = positions.iter().filter_map(|at| self.versions.get(*at));
        versions.fold(HistorySize::default(), |sum, it| sum.plus(it.size()))
    }

    fn decide(&mut self, at: usize, fate: Fate) -> bool {
        let open = self.candidates.get_mut(at).filter(|it| it.fate == Fate::Open);
        open.map(|candidate| candidate.fate = fate).is_some()
    }

    fn remove(&mut self, at: usize) {
        if self.decide(at, Fate::Removed) {
            self.held = self.held.minus(self.size_of(&[at]));
            self.removed.push(at);
        }
    }

    /// Groups the versions by file, and gives them their roles. All spare copies count as one file.
    fn rank_files(&mut self) -> Vec<FileVersions> {
        let (mut listed, mut spares, mut last_places) = (Vec::new(), Vec::new(), HashMap::new());
        for at in self.open(|_| true).into_iter().rev() {
            let Some(&OldVersion { lineage, bytes, .. }) = self.versions.get(at) else { continue };
            if let Lineage::Version(it) = lineage {
                let (path, directory) =
                    *last_places.entry(it.file).or_insert((it.path, it.directory));
                listed.push(Listed { at, path, directory, ended_ms: it.wall_ms, bytes });
            } else {
                spares.push(at);
            }
        }
        listed.sort_by_key(|it| it.path);
        let files = listed.chunk_by(|one, other| one.path == other.path);
        let spares = FileVersions { directory: DirectoryNumber::default(), ranked: spares };
        files.filter_map(|file| self.rank(file)).chain([spares]).collect()
    }

    /// Ranks the versions of one file. They come newest first.
    fn rank(&mut self, file: &[Listed]) -> Option<FileVersions> {
        let Listed { ended_ms: now_ms, directory, .. } = *file.first()?;
        let began = file.iter().skip(1).map(|it| Some(it.ended_ms)).chain([None]);
        let mut further: Vec<_> = file.iter().zip(began).collect();
        let before_burst = file.iter().rposition(|it| {
            it.ended_ms.abs_diff(now_ms) < BURST_MS && it.bytes <= self.limit.bytes / 10
        });
        let (best, _) = further.remove(before_burst.unwrap_or_default());
        let candidate = self.candidates.get_mut(best.at)?;
        let is_busy = candidate.version.is_busy || !further.is_empty();
        let is_bulky = best.bytes > self.limit.bytes / if is_busy { 10 } else { 2 };
        candidate.role = if is_bulky { Role::Bulky } else { Role::Best };
        // The newest version comes next, if it is not the best.
        if let Some(rest) = further.get_mut(usize::from(before_burst > Some(0))..) {
            rest.sort_by_key(|(it, began)| Reverse(worth(*began, it.ended_ms, now_ms)));
        }
        let ranked = [best.at].into_iter().chain(further.iter().map(|(it, _)| it.at)).collect();
        Some(FileVersions { directory, ranked })
    }

    /// Protects the young versions that a mistake may have displaced.
    fn protect_recent(&mut self) {
        let mut taken = self.size_of(&self.open(|it| it.role == Role::Best));
        let mut protected = self.largest_mass();
        if !self.size_of(&protected).is_within(self.limit) {
            protected.clear();
        }
        for at in self.open(|it| it.role == Role::Bulky && it.version.is_young).into_iter().rev() {
            let with_it = taken.plus(self.size_of(&[at]));
            if with_it.is_within(self.limit) {
                taken = with_it;
                protected.push(at);
            }
        }
        for at in protected {
            self.decide(at, Fate::Protected);
        }
    }

    /// The heaviest set of young best versions that were all in the folder at one moment. The victims of a mass deletion
    /// were; of files that come and go, only a few.
    fn largest_mass(&self) -> Vec<usize> {
        // A small version weighs as much as its inode.
        let least = self.limit.bytes.checked_div(self.limit.objects).unwrap_or_default().max(1);
        let life = |it: &Candidate<'_>| match it.version.lineage {
            Lineage::Version(row) if it.role == Role::Best && it.version.is_young => {
                Some(row.made.min(row.displaced)..row.displaced)
            }
            _ => None,
        };
        let mut steps = Vec::new();
        for (life, it) in self.candidates.iter().filter_map(|it| Some((life(it)?, it))) {
            let weight = i128::from(it.version.bytes.max(least));
            steps.extend([(life.start, weight), (life.end, -weight)]);
        }
        steps.sort_unstable();
        let sums = steps.into_iter().scan(0, |sum, (index, step)| {
            *sum += step;
            Some((*sum, index))
        });
        let (_, moment) = sums.max().unwrap_or_default();
        self.open(|it| life(it).is_some_and(|life| life.contains(&moment)))
    }

    /// Removes versions until one figure has some slack.
    fn share(
        &mut self,
        directories: &Directories,
        files: &[FileVersions],
        figure: fn(HistorySize) -> u64,
    ) {
        let (limit, goal) = (figure(self.limit), figure(self.limit.with_slack()));
        if figure(self.held) <= goal {
            return;
        }
        let best = self.candidates.iter().filter(|it| it.role == Role::Best);
        let best = best.fold(HistorySize::default(), |sum, it| sum.plus(it.version.size()));
        // The last version of a file never goes only to leave some slack.
        let room_for_last = if best.is_within(self.limit) { limit } else { goal };
        let mut spares = self.open(|it| it.version.lineage == Lineage::Spare).into_iter();
        let versions = self.versions;
        let fate = |at: usize| self.candidates.get(at).map(|it| it.fate);
        let mut losers = Shares::new(
            directories,
            files,
            move |at| versions.get(at).map_or(0, |it| figure(it.size())),
            |at| fate(at) != Some(Fate::Removed),
            |at| fate(at) == Some(Fate::Open),
        );
        while figure(self.held) > goal
            && let Some(at) = losers.next()
        {
            if self.candidates.get(at).is_some_and(|it| it.role != Role::Further) {
                // Nor does it go for the copy of a current file.
                while figure(self.held) > goal
                    && let Some(spare) = spares.next()
                {
                    self.remove(spare);
                }
                if figure(self.held) <= room_for_last {
                    return;
                }
            }
            self.remove(at);
        }
    }
}

/// The time for which a version stands, relative to its age. A version inherits the time of those that were removed
/// before it, so the gaps between the remaining ones grow with their age.
fn worth(began_ms: Option<u64>, ended_ms: u64, now_ms: u64) -> u64 {
    let age_secs = now_ms.saturating_sub(ended_ms) / 1_000 + 1;
    began_ms
        .map_or(u64::MAX, |began| ended_ms.saturating_sub(began).saturating_mul(1_000) / age_secs)
}
