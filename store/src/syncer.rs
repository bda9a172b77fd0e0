//! The `syncer` thread makes placed files durable before a checkpoint, so that edits do not wait for that. It does one
//! job at a time. Between the jobs it trims the history, which takes as long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, select};
use pickbox_fs::{Dir, Folder, FolderError, Found};
use pickbox_support::clock;
use pickbox_types::history_rows::HISTORY_KEPT_MS;
use pickbox_types::name::RelPath;
use pickbox_types::thinning::YOUNG_MS;
use pickbox_types::time::Time;

use crate::contents::history::{Evicted, HistoryStore, TrimError};
use crate::index::Reader;

/// Above this many files one `syncfs(2)` is cheaper than a sync each.
pub const FILES_MAX: usize = 1_000;

/// How often the size of the history is compared with its share of the disk.
pub const TRIM_EVERY: Duration = Duration::from_mins(1);
/// The same while it has borrowed space.
const TRIM_BORROWED_EVERY: Duration = Duration::from_secs(1);
/// How often the history is searched for objects that are too old.
pub const TRIM_AGE_EVERY: Duration = Duration::from_hours(1);
/// How often the packs are searched for contents that have left the list of versions. The first time is after an hour.
const EXPIRE_PACKS_EVERY: Duration = Duration::from_hours(24);
/// The longest rest after a trim. A history that stays at its limit is not searched all the time.
const REST_MAX: Duration = Duration::from_secs(10);

/// What to make durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncJob {
    /// These files and directories, and the directories that hold them.
    Files {
        /// Their paths when the job was made.
        paths: Vec<RelPath>,
        /// The inodes that the holding directories had then, if those may be renamed before the job is done.
        holders: BTreeMap<RelPath, u64>,
    },
    /// The whole file system.
    All,
}

/// The result of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncDone {
    /// The first path that could not be synced, if any: then nothing counts as durable.
    pub failed: Option<String>,
}

/// Runs until its channel closes.
pub fn run(
    folder: &Folder,
    (history, index): (&HistoryStore, &Reader),
    jobs: &Receiver<SyncJob>,
    done: &Sender<SyncDone>,
) {
    let (mut trimmer, mut rest_ends) = (Trimmer::default(), clock::now());
    history.probe_reflinks();
    loop {
        let rest = rest_ends.saturating_duration_since(clock::now());
        let sleep = if trimmer.share.is_none() { rest } else { trim_every(history) };
        select! {
            recv(jobs) -> job => {
                let Ok(job) = job else { return };
                history.sync_packs();
                let failed = sync(folder, &job).err();
                if done.send(SyncDone { failed }).is_err() {
                    return;
                }
            }
            recv(history.trim_requests()) -> _ => trimmer.share = None,
            default(sleep) => {}
        }
        history.sync_if_requested();
        let begun = clock::now();
        if begun >= rest_ends {
            trimmer.run_due((history, index), begun, clock::wall());
            let ended = clock::now();
            rest_ends = ended + (2 * ended.saturating_duration_since(begun)).min(REST_MAX);
        }
    }
}

/// When the history was last trimmed, by size and by age.
#[derive(Debug, Default)]
struct Trimmer {
    share: Option<Instant>,
    age: Option<Instant>,
    packs: Option<Instant>,
}

impl Trimmer {
    fn run_due(
        &mut self,
        (history, index): (&HistoryStore, &Reader),
        now: Instant,
        wall: Duration,
    ) {
        let oldest = earlier(wall, Duration::from_millis(HISTORY_KEPT_MS));
        let is_due = |last: Option<Instant>, every: Duration| {
            last.is_none_or(|last| now.saturating_duration_since(last) >= every)
        };
        if is_due(self.age, TRIM_AGE_EVERY)
            && let Some(evicted) = history.evict_older(index, oldest).transpose()
        {
            log_evicted("age", evicted);
            if self.age.replace(now).is_some() && is_due(self.packs, EXPIRE_PACKS_EVERY) {
                self.packs = Some(now);
                log_evicted("age", history.expire_packs(index).map(|()| Evicted::default()));
            }
        }
        if is_due(self.share, trim_every(history)) {
            self.share = Some(now);
            log_evicted(
                "share",
                history.trim(index, earlier(wall, Duration::from_millis(YOUNG_MS))),
            );
        }
    }
}

fn trim_every(history: &HistoryStore) -> Duration {
    if history.is_borrowing() { TRIM_BORROWED_EVERY } else { TRIM_EVERY }
}

/// The time that lies `age` before the time of day `wall`.
fn earlier(wall: Duration, age: Duration) -> Time {
    let then = wall.saturating_sub(age);
    Time { secs: i64::try_from(then.as_secs()).unwrap_or(i64::MAX), nanos: then.subsec_nanos() }
}

fn log_evicted(why: &str, evicted: Result<Evicted, TrimError>) {
    match evicted {
        Ok(Evicted { count: 0, .. }) => {}
        Ok(Evicted { count, bytes }) => {
            log::info!("event=history_evicted why={why} count={count} bytes={bytes}");
        }
        Err(error) => log::warn!("event=history_evict_failed error=\"{error}\""),
    }
}

/// Does one job. If a file or directory cannot be opened, or a directory has left its path, the whole file system is
/// synced.
///
/// # Errors
/// The first path that could not be synced. A file that is gone is no error.
pub fn sync(folder: &Folder, job: &SyncJob) -> Result<(), String> {
    let SyncJob::Files { paths, holders } = job else { return sync_all(folder.root()) };
    let mut directories = BTreeSet::new();
    for path in paths {
        let Some((parent, name)) = path.split() else {
            directories.insert(path.clone());
            continue;
        };
        match folder.dir(&parent).and_then(|dir| dir.open_read(&name)).into() {
            // Mode and time too: the log entries that hold them are about to be dropped.
            Found::Present(file) => file.sync_all().map_err(|error| format!("{path}: {error}"))?,
            Found::Absent => {}
            Found::Unknown(FolderError::WrongKind(_)) => {
                directories.insert(path.clone());
            }
            Found::Unknown(_) => return sync_all(folder.root()),
        }
        directories.insert(parent);
    }
    for directory in directories {
        let expected = holders.get(&directory);
        let is_same =
            |dir: &Dir| expected.is_none_or(|ino| dir.stat_self().is_ok_and(|it| it.ino == *ino));
        match folder.dir(&directory).into() {
            Found::Present(dir) if is_same(&dir) => {
                dir.sync().map_err(|error| error.to_string())?;
            }
            Found::Absent if expected.is_none() => {}
            // The files of a renamed directory were missed above, and no later job would list them.
            Found::Present(_) | Found::Absent | Found::Unknown(_) => {
                return sync_all(folder.root());
            }
        }
    }
    Ok(())
}

fn sync_all(dir: &Dir) -> Result<(), String> {
    dir.sync_file_system().map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use pickbox_types::content_id::ContentId;
    use pickbox_types::name::Name;

    use super::*;
    use crate::agreed::world::rel;

    #[test]
    fn a_file_that_cannot_be_opened_is_not_taken_for_synced() {
        let fs = pickbox_fs::simulated::FileSystem::new();
        fs.make_dir("folder").unwrap();
        fs.write("folder/file", b"placed").unwrap();
        let folder = fs.folder("folder").unwrap();
        fs.set_hook(Some(Box::new(|_| Err(rustix::io::Errno::IO))));
        let job = SyncJob::Files { paths: vec![rel("file")], holders: BTreeMap::new() };
        assert!(sync(&folder, &job).is_err());
    }

    #[test]
    fn a_file_is_synced_although_its_directory_was_renamed_meanwhile() {
        for is_replaced in [false, true] {
            let fs = pickbox_fs::simulated::FileSystem::new();
            fs.make_dir("folder").unwrap();
            fs.make_dir("folder/next").unwrap();
            fs.write_back();
            fs.write("folder/next/page", b"placed").unwrap();
            let holders = [(rel("next"), fs.stat("folder/next").unwrap().ino)].into();
            let job = SyncJob::Files { paths: vec![rel("next/page")], holders };
            fs.rename("folder/next", "folder/live").unwrap();
            if is_replaced {
                fs.make_dir("folder/next").unwrap();
            }
            sync(&fs.folder("folder").unwrap(), &job).unwrap();
            fs.cut_power(&mut |_| 0);
            assert_eq!(fs.read("folder/live/page").unwrap(), b"placed", "{is_replaced}");
        }
    }

    /// The age of the objects is checked once an hour, however many there are.
    #[test]
    fn old_history_goes_within_the_hour() {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join("history")).unwrap();
        let open = |path: &std::path::Path| Folder::open(path).unwrap().dir(&RelPath::root());
        let history = HistoryStore::open(open(&home.path().join("history")).unwrap()).unwrap();
        let history = history.unlimited();
        let content = ContentId::of(b"old");
        let displace = || {
            std::fs::write(home.path().join("f"), b"old").unwrap();
            let from = open(home.path()).unwrap();
            history.keep(&from, &Name::new("f").unwrap(), content).unwrap();
        };
        let (start, mut trimmer) = (clock::now(), Trimmer::default());
        let (all, none) = (Duration::MAX, Duration::ZERO);
        let index = crate::index::IndexDb::in_memory().unwrap().reader();
        displace();
        trimmer.run_due((&history, &index), start, all);
        assert!(history.has(content), "the index may not have its pin yet");
        history.settle(|_| Ok::<_, ()>(false)).unwrap();
        trimmer.run_due((&history, &index), start, none);
        assert!(history.has(content), "within its time and its share");
        trimmer.run_due((&history, &index), start + TRIM_AGE_EVERY / 2, all);
        assert!(history.has(content), "looked through a moment ago");
        trimmer.run_due((&history, &index), start + TRIM_AGE_EVERY, all);
        assert!(!history.has(content));
    }

    #[test]
    fn thirty_days_are_kept() {
        let day = Duration::from_hours(24);
        let oldest_kept = |wall| earlier(wall, Duration::from_millis(HISTORY_KEPT_MS));
        assert_eq!(oldest_kept(31 * day), Time { secs: 86_400, nanos: 0 });
        assert_eq!(oldest_kept(day), Time::default());
    }
}
