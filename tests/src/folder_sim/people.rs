//! Users of one simulated folder, and what may be expected of what they wrote.

mod areas;
mod contests;
mod deeds;
mod deployments;
mod ignoring;
mod observing;
mod open;
mod other_user;
mod saves;
mod together;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pickbox_fs::simulated::FileSystem;
use pickbox_fs::simulated::user::Open;
use pickbox_types::content_id::ContentId;
use pickbox_types::stat::{Kind, Stat};

use super::disk::hash;
use super::features::Features;
use super::ignored_paths::IgnoredPaths;
use super::lone::Lone;
use super::tally::Tally;
use crate::raft_sim::Random;

pub(super) use areas::{Area, Presence};
pub(super) use deeds::KINDS;
pub(super) use ignoring::SECRET;
pub(super) use together::KINDS_FOR_ALL;

/// Small enough a world that everything collides.
pub(super) const NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// Descriptors that programs keep open.
const OPEN_MAX: usize = 3;
/// Of a thousand paths, so many are taken from what is there.
const TAKEN: u64 = 500;
/// Of a thousand deeds, so many are of the one who works alone.
const ALONE: u64 = 500;
/// Paths among which one is drawn.
const ALL_MAX: usize = 64;
/// What is left of a text is unique if it is so long.
const UNIQUE_BYTES: usize = 8;
/// A file that is open for longer may be taken as it is (`max_defer`, 30 s).
const HOT_US: u64 = 20_000_000;

/// A file that a program has open.
#[derive(Debug)]
struct Holding {
    file: Open,
    area: Area,
    since_us: u64,
    wrote: bool,
}

/// What a program still has to do of something that takes it several calls: the daemon works in between.
#[derive(Debug)]
enum Step {
    Rename {
        from: String,
        to: String,
    },
    /// The same; what cannot be renamed is removed.
    RenameOrRemove {
        from: String,
        to: String,
    },
    Save(String),
    /// Opens a file again and appends to it.
    Append(String),
    Unlink(String),
    /// Removes a directory and all in it.
    Remove(String),
    Link {
        target: String,
        at: String,
    },
}

/// What is known of all contents, on whatever host.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// What programs finished: only such a thing may be committed.
    pub(super) finished: BTreeSet<ContentId>,
    /// What they passed through on the way, and since when they had the file open.
    pub(super) passed: BTreeMap<ContentId, u64>,
    /// What must not be lost: on which host it was written, and how it begins.
    pub(super) kept: BTreeMap<ContentId, (usize, String)>,
    /// What users of a host overwrote or deleted there.
    pub(super) ended: BTreeSet<(usize, ContentId)>,
    /// What was written in [`Area::Private`].
    pub(super) private: BTreeSet<ContentId>,
    /// What was written to ignored files, and on which host.
    pub(super) secrets: BTreeMap<ContentId, usize>,
    /// What ignore rules have covered.
    pub(super) ignored: IgnoredPaths,
    /// What daemons removed from their histories.
    pub(super) purged: BTreeSet<ContentId>,
    /// What power cuts left on the disks. The repair may take it for damage.
    pub(super) at_power_cut: BTreeSet<ContentId>,
    count: u64,
}

impl Written {
    /// A text that no other one is equal to.
    pub(super) fn unique_text(&mut self, host: usize, is_large: bool) -> Vec<u8> {
        self.count += 1;
        // No two large ones of one length: that size and time of one stay is an exception to P2.
        let length = 40_000 + usize::try_from(self.count).unwrap_or(0);
        let rest = if is_large { "x".repeat(length) } else { String::new() };
        format!("{} of host {host} {rest}", self.count).into_bytes()
    }

    /// A user has a content before him, and overwrites or deletes it.
    fn end(&mut self, host: usize, bytes: &[u8]) {
        let content = ContentId::of(bytes);
        self.kept.remove(&content);
        self.ended.insert((host, content));
    }

    /// Whether a content may be committed at this moment.
    pub(super) fn may_commit(&self, content: ContentId, now_us: u64) -> bool {
        let is_hot = |since_us: &u64| now_us > since_us + HOT_US;
        self.finished.contains(&content) || self.passed.get(&content).is_some_and(is_hot)
    }
}

/// What they share.
pub(super) type Shared<T> = Arc<Mutex<T>>;

pub(super) fn lock<T>(shared: &Shared<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The users of one host.
#[derive(Debug)]
pub(super) struct People {
    host: usize,
    fs: FileSystem,
    random: Random,
    written: Shared<Written>,
    pub(super) features: Features,
    pub(super) presence: Presence,
    /// Whether nobody works in the shared areas on this host.
    pub(super) is_reader: bool,
    /// The numbers of the groups that they give files to, and of the users whom their lists name.
    pub(super) accounts: [u32; 2],
    /// Where the present deed takes place.
    area: Area,
    /// What they finished since the last power cut.
    pub(super) saved: BTreeSet<ContentId>,
    /// How often they moved the folder.
    pub(super) folder_moves: u64,
    /// `None` if the folder may have changed without a deed.
    searched: Option<observing::Searched>,
    holding: Vec<Holding>,
    /// The files that were closed a moment ago, and when they were open.
    closed: Vec<(Stat, Range<u64>)>,
    steps: VecDeque<Step>,
    /// One of them, who has a directory for himself.
    pub(super) lone: Lone,
    pub(super) tally: Tally,
    pub(super) now_us: u64,
    /// When the watcher of their host last had nothing to report.
    pub(super) quiet_us: u64,
    pub(super) deeds: u64,
    pub(super) story: Vec<String>,
}

impl People {
    pub(super) fn new(host: usize, fs: FileSystem, seed: u64, written: Shared<Written>) -> Self {
        let lone = Lone::new(host, fs.clone(), seed ^ 0xa10e, written.clone());
        Self {
            host,
            fs,
            lone,
            random: Random::new(seed),
            written,
            features: Features::default(),
            presence: Presence::AtWork,
            is_reader: false,
            accounts: crate::attributes::USERS.map(|(_, id)| id),
            area: Area::Common,
            saved: BTreeSet::new(),
            folder_moves: 0,
            searched: None,
            holding: Vec::new(),
            closed: Vec::new(),
            steps: VecDeque::new(),
            tally: Tally::default(),
            now_us: 0,
            quiet_us: 0,
            deeds: 0,
            story: Vec::new(),
        }
    }

    fn path(&mut self) -> String {
        let depth = 1 + self.random.below(3);
        let names: Vec<_> = (0..depth).filter_map(|_| self.random.pick(&NAMES)).collect();
        format!("{}/{}", self.area.top(), names.join("/"))
    }

    /// A path at which something stands, more often than not.
    fn taken(&mut self) -> String {
        let mut all = Vec::new();
        if self.random.per_mille(TAKEN) {
            self.all(self.area.top(), &mut all);
        }
        match self.random.below(all.len().max(1)) {
            at if at < all.len() => all.swap_remove(at),
            _ => self.path(),
        }
    }

    /// A path at which a thing of this kind stands, if there is one.
    fn taken_by(&mut self, kind: Kind) -> Option<String> {
        let mut all = Vec::new();
        self.all(self.area.top(), &mut all);
        all.retain(|path| self.kind(path) == Some(kind));
        let at = self.random.below(all.len().max(1));
        (at < all.len()).then(|| all.swap_remove(at))
    }

    /// All paths below a directory but passing names.
    fn all(&self, dir: &str, found: &mut Vec<String>) {
        for name in self.fs.names(dir).unwrap_or_default() {
            let path = format!("{dir}/{name}");
            let is_elsewhere = Area::of(&path) != Some(self.area);
            if found.len() >= ALL_MAX || name.starts_with('.') || is_elsewhere {
                continue;
            }
            if self.kind(&path) == Some(Kind::Directory) {
                self.all(&path, found);
            }
            found.push(path);
        }
    }

    fn text(&mut self) -> Vec<u8> {
        let is_large = self.random.per_mille(60);
        lock(&self.written).unique_text(self.host, is_large)
    }

    /// A text that does not fit into the log.
    fn large_text(&mut self) -> Vec<u8> {
        let mut text = self.text();
        let count = usize::try_from(lock(&self.written).count).unwrap_or(0);
        text.resize(text.len().max(34_000 + count), b'x');
        text
    }

    /// A program finished a content at a path; it must not be lost.
    fn finished(&mut self, path: &str, bytes: &[u8]) {
        let content = ContentId::of(bytes);
        self.story.push(format!("  finished: {content}"));
        self.saved.insert(content);
        let mut written = lock(&self.written);
        written.finished.insert(content);
        if Area::of(path) == Some(Area::Private) && bytes.len() >= UNIQUE_BYTES {
            written.private.insert(content);
        }
        let begin: String = String::from_utf8_lossy(bytes).chars().take(60).collect();
        written.kept.insert(content, (self.host, begin));
    }

    /// A user is about to end what he has before him.
    fn end(&self, path: &str) {
        let Ok(stat) = self.fs.stat(path) else { return };
        match stat.kind {
            Kind::Directory => {
                for name in self.fs.names(path).unwrap_or_default() {
                    self.end(&format!("{path}/{name}"));
                }
            }
            Kind::File => {
                if let Ok(bytes) = self.fs.read(path) {
                    lock(&self.written).end(self.host, &bytes);
                }
            }
            _ => {}
        }
    }

    fn kind(&self, path: &str) -> Option<Kind> {
        self.fs.stat(path).ok().map(|stat| stat.kind)
    }

    /// One thing that a user does; failing is part of life.
    pub(super) fn act(&mut self) {
        if self.presence != Presence::AtWork {
            return;
        }
        self.deeds += 1;
        if self.is_reader || self.random.per_mille(ALONE) {
            return self.story.push(self.lone.act());
        }
        self.enter_area();
        let done = if !self.steps.is_empty() && self.random.per_mille(300) {
            self.next_step().then_some(deeds::NEXT_STEP)
        } else {
            let (one, two) = (self.taken(), self.taken());
            let done = self.draw(&one, &two);
            if let Some(kind) = done {
                self.story.push(format!("host {} user: {kind} {one} {two}", self.host));
            }
            done
        };
        if let Some(kind) = done {
            self.tally.note(kind);
        }
    }

    /// All programs end, and what nobody can place anything over goes.
    pub(super) fn close_all(&mut self) {
        self.deeds += 1;
        self.bring_folder_back();
        self.finish_steps();
        self.story.extend(self.lone.finish());
        self.end_programs();
        self.remove_pipes("folder");
    }

    /// The disk went back in time, and all programs have ended. Returns its contents, which count as finished.
    pub(super) fn after_rollback(&mut self) -> Vec<ContentId> {
        self.holding.clear();
        self.steps.clear();
        self.saved.clear();
        self.searched = None;
        self.lone.begin_elsewhere();
        let mut found = Vec::new();
        contents(&self.fs, "", &mut found);
        lock(&self.written).finished.extend(found.iter().copied());
        found
    }

    /// The power was cut: what is on the disk now is what there is.
    pub(super) fn after_cut(&mut self, committed: impl Fn(ContentId) -> bool) {
        let found = self.after_rollback();
        let mut written = lock(&self.written);
        // An empty file is what a cut leaves of many.
        written.finished.insert(ContentId::of(b""));
        written.at_power_cut.extend(found.iter().copied());
        // The cut has undone the renames that gave such a file a name in the folder.
        let nameless = self.fs.read("state/staging/w.half").ok().map(|bytes| hash(&bytes));
        let found: BTreeSet<_> = found.into_iter().filter(|it| Some(*it) != nameless).collect();
        let host = self.host;
        written.kept.retain(|content, (by, _)| {
            *by != host || committed(*content) || found.contains(content)
        });
    }
}

/// What all files below a directory hold.
pub(super) fn contents(fs: &FileSystem, dir: &str, found: &mut Vec<ContentId>) {
    for name in fs.names(dir).unwrap_or_default() {
        let path = if dir.is_empty() { name } else { format!("{dir}/{name}") };
        match fs.stat(&path).map(|stat| stat.kind) {
            Ok(Kind::Directory) => contents(fs, &path, found),
            Ok(Kind::File) if !path.ends_with("index.redb") => {
                found.extend(fs.read(&path).ok().map(|bytes| hash(&bytes)));
            }
            _ => {}
        }
    }
}
