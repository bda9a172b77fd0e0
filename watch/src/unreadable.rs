//! Files that could not be read and directories that could not be listed. Usually an event reports
//! when this changes. There is none after an error of the disk or of memory, when permissions come
//! from elsewhere (a mount, a security module), or for the folder itself. So these paths are tried
//! again regularly.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::tree::{Key, Tree};

/// Pause between two tries.
pub(crate) const RETRY_EVERY: Duration = Duration::from_secs(30);
/// Most paths that are tried again; others wait for the full scan.
const UNREADABLE_MAX: usize = 4_096;

/// What failed. A new listing includes a look.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tried {
    Look,
    Listing,
}

/// The paths that failed; `None` is the folder itself. The directories of the others are held.
#[derive(Debug, Default)]
pub(crate) struct Unreadable {
    things: BTreeMap<Option<Key>, Tried>,
    next: Option<Instant>,
}

impl Unreadable {
    /// When they are tried again.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.next
    }

    /// Records a path that could not be read or listed, and holds its directory in `tree`.
    pub(crate) fn add(&mut self, tree: &mut Tree, at: Option<Key>, tried: Tried, now: Instant) {
        self.next.get_or_insert(now + RETRY_EVERY);
        if let Some(known) = self.things.get_mut(&at) {
            *known = tried.max(*known);
        } else if self.things.len() < UNREADABLE_MAX {
            if let Some(key) = &at {
                tree.hold(key.dir);
            }
            self.things.insert(at, tried);
        }
    }

    /// The directories below the top that could not be listed.
    pub(crate) fn unlisted(&self) -> impl Iterator<Item = &Key> {
        self.things
            .iter()
            .filter(|(_, tried)| **tried == Tried::Listing)
            .filter_map(|(at, _)| at.as_ref())
    }

    /// Removes a path that is tried before its time, and releases its directory in `tree`.
    pub(crate) fn remove(&mut self, tree: &mut Tree, key: Key) {
        let dir = key.dir;
        if self.things.remove(&Some(key)).is_some() {
            tree.release(dir);
        }
    }

    /// Takes all of them when it is time to try again. The caller must release their directories.
    pub(crate) fn take_due(&mut self, now: Instant) -> BTreeMap<Option<Key>, Tried> {
        if self.next.is_none_or(|next| now < next) {
            return BTreeMap::new();
        }
        std::mem::take(self).things
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use pickbox_fs::simulated::FileSystem;
    use pickbox_types::name::RelPath;
    use pickbox_types::observation::{OwnService, Question, Seen, Sighting, WatchRequest};
    use rustix::io::Errno;

    use super::*;
    use crate::simulated::Steps;

    /// Runs turns until nothing is left to do.
    const TURNS: usize = 50;

    struct World {
        fs: FileSystem,
        steps: Steps,
        now: Instant,
    }

    impl World {
        /// A folder with `d/f`, and calls that fail: the first word is the call, the second the
        /// path.
        fn refusing(refused: &'static [&'static str]) -> Self {
            let fs = FileSystem::new();
            fs.make_dir("folder").unwrap();
            fs.make_dir("folder/d").unwrap();
            fs.write("folder/d/f", b"text").unwrap();
            let now = pickbox_support::clock::now();
            let steps = Steps::new(fs.folder("folder").unwrap(), Vec::new(), now).unwrap();
            let mut world = Self { fs, steps, now };
            world.refuse(refused);
            world
        }

        fn refuse(&mut self, refused: &'static [&'static str]) {
            self.fs.set_hook(Some(Box::new(move |call| {
                let called = format!("{} {}", call.what, call.path);
                if refused.contains(&&*called) { Err(Errno::IO) } else { Ok(()) }
            })));
        }

        fn all_succeeds(&mut self) {
            self.fs.set_hook(None);
        }

        fn after(&mut self, pause: Duration) -> Vec<Sighting> {
            self.now += pause;
            let mut seen = Vec::new();
            for _ in 0..TURNS {
                self.steps.turn(self.now, false).unwrap();
                seen.extend(std::iter::from_fn(|| self.steps.take()));
            }
            seen
        }
    }

    fn has_listed(seen: &[Sighting], path: &str) -> bool {
        seen.iter().any(
            |sighting| matches!(sighting, Sighting::Listed { dir, .. } if dir.to_string() == path),
        )
    }

    /// Source: fault 50: the disk had an error once, and no event reports that it is over.
    #[test]
    fn a_file_that_could_not_be_read_is_looked_at_again() {
        let mut world = World::refusing(&[]);
        world.after(Duration::ZERO);
        world.fs.write("folder/d/f", b"newer").unwrap();
        world.refuse(&["openat2 folder/d/f"]);
        let content = |seen: Vec<Sighting>| {
            seen.into_iter().flat_map(Sighting::into_looks).find_map(|look| match look.seen {
                Seen::Small { data, .. } => Some(data),
                _ => None,
            })
        };
        assert_eq!(content(world.after(Duration::from_secs(1))), None);
        assert_eq!(content(world.after(RETRY_EVERY)), None, "it fails once more");
        world.all_succeeds();
        assert_eq!(content(world.after(RETRY_EVERY / 2)), None, "not yet");
        assert_eq!(content(world.after(RETRY_EVERY / 2)).as_deref(), Some(&b"newer"[..]));
        assert_eq!(content(world.after(RETRY_EVERY)), None, "and never again");
    }

    #[test]
    fn a_cut_has_the_files_of_a_directory_that_once_could_not_be_opened() {
        let mut world = World::refusing(&["openat2 folder/d/new"]);
        let directory = RelPath::new("d").unwrap();
        let service = OwnService { directory: directory.clone(), began_ms: 0, has_cuts: true };
        world.after(Duration::ZERO);
        world.steps.ask(WatchRequest::Services(vec![service]), world.now);
        world.fs.make_dir("folder/d/new").unwrap();
        assert!(!has_listed(&world.after(Duration::ZERO), "d/new"));
        world.all_succeeds();
        world.fs.write("folder/d/new/f", b"text").unwrap();
        for (flush, is_listed) in [(1, true), (2, false)] {
            world.steps.ask(
                WatchRequest::FlushService(Question::Cut(flush), directory.clone()),
                world.now,
            );
            assert_eq!(has_listed(&world.after(Duration::ZERO), "d/new"), is_listed);
        }
    }

    #[test]
    fn a_failed_look_does_not_cancel_a_new_listing() {
        let (mut tree, mut unreadable) = (Tree::default(), Unreadable::default());
        let now = pickbox_support::clock::now();
        unreadable.add(&mut tree, None, Tried::Listing, now);
        unreadable.add(&mut tree, None, Tried::Look, now);
        assert_eq!(unreadable.take_due(now + RETRY_EVERY).get(&None), Some(&Tried::Listing));
    }

    /// Source: fault 50.
    #[test]
    fn a_directory_that_could_not_be_listed_is_listed_again() {
        let mut world = World::refusing(&["openat2 folder/d", "getdents64 folder/d/"]);
        let seen = world.after(Duration::ZERO);
        assert!(has_listed(&seen, "") && !has_listed(&seen, "d"), "{seen:?}");
        world.all_succeeds();
        assert!(has_listed(&world.after(RETRY_EVERY), "d"));
        assert!(!has_listed(&world.after(RETRY_EVERY), "d"), "once");
    }

    #[test]
    fn a_directory_that_could_not_be_listed_is_listed_when_it_is_renamed() {
        let mut world = World::refusing(&["getdents64 folder/d/"]);
        assert!(!has_listed(&world.after(Duration::ZERO), "d"));
        world.all_succeeds();
        world.fs.rename("folder/d", "folder/e").unwrap();
        assert!(has_listed(&world.after(Duration::ZERO), "e"));
    }

    /// A directory is removed while it is listed, and another one gets its name: no file is missed.
    #[test]
    fn a_directory_that_is_replaced_while_it_is_listed_is_not_unreadable() {
        let mut world = World::refusing(&[]);
        let (fs, has_acted) = (world.fs.clone(), AtomicBool::new(false));
        world.fs.set_hook(Some(Box::new(move |call| {
            if call.what == "getdents64"
                && call.path == "folder/d/"
                && !has_acted.swap(true, Ordering::Relaxed)
            {
                fs.unlink("folder/d/f")?;
                fs.remove_dir("folder/d")?;
                fs.make_dir("folder/d")?;
            }
            Ok(())
        })));
        let seen = world.after(Duration::ZERO);
        let is_left_out = |sighting: &Sighting| matches!(sighting, Sighting::Unlisted { .. });
        assert!(has_listed(&seen, "d") && !seen.iter().any(is_left_out), "{seen:?}");
    }

    /// Source: fault 50: no directory above reports changes of the folder itself.
    #[test]
    fn a_folder_that_could_not_be_listed_is_listed_again() {
        let mut world = World::refusing(&["getdents64 folder/", "openat2 folder/."]);
        let seen = world.after(Duration::ZERO);
        assert!(!has_listed(&seen, ""), "{seen:?}");
        world.all_succeeds();
        let seen = world.after(RETRY_EVERY);
        assert!(has_listed(&seen, "") && has_listed(&seen, "d"), "{seen:?}");
    }
}
