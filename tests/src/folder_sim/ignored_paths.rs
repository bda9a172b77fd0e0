//! The paths that an ignore rule has covered. Only these may differ between a folder and the log.
//!
//! They are found in each tree of the log, and in each state of a folder that its daemon can have seen. An ignored file
//! stays ignored when its rule is lost or its directory moves (`docs/reference/ignoring.md`). So a rule counts from the moment it
//! is written to the end of the run, and a directory is matched under each path that it has had.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use pickbox_fs::simulated::FileSystem;
use pickbox_types::content_id::ContentId;
use pickbox_types::ignored::{IGNORE_FILE, Ignored, Rules};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId};
use pickbox_types::stat::Kind;
use pickbox_types::time::Time;

use super::disk::hash;
use super::judge::is_within;
use super::people::Area;
use super::replicated_log::{Tree, content_of};

/// What a directory keeps when it moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DirectoryId {
    Logged(FileId),
    OnDisk { host: usize, ino: u64, btime: Time },
}

/// The paths of a folder or of a tree of the log. Only directories have a value.
type Listing = BTreeMap<String, Option<DirectoryId>>;

/// What the rules of a run have covered so far.
#[derive(Debug, Default)]
pub(super) struct IgnoredPaths {
    /// Each ignore file by itself, by its directory and content.
    rules: BTreeMap<(String, ContentId), Ignored>,
    /// The paths that each directory has had.
    directories: BTreeMap<DirectoryId, BTreeSet<String>>,
    /// The paths at which a rule matched an existing entry.
    matched: BTreeSet<String>,
    /// The paths of the entries that were covered under a former path of their directory.
    moved_out: BTreeSet<String>,
    /// A cache of the paths that no rule matches, each with whether it is a directory.
    unmatched: HashSet<(String, bool)>,
    /// The contents of covered files, each with the paths under which its file was known.
    contents: BTreeMap<ContentId, BTreeSet<String>>,
}

fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

fn join(directory: &str, name: &str) -> String {
    if directory.is_empty() { name.to_owned() } else { format!("{directory}/{name}") }
}

/// The directories above a path from the top down, and then the path itself.
pub(super) fn down_to(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end]).chain([path])
}

/// Users write no rule that matches in the private directory or in that of a lone writer.
fn may_be_covered(path: &str) -> bool {
    matches!(Area::of(&format!("folder/{path}")), Some(Area::Common | Area::Secrets))
}

impl IgnoredPaths {
    /// Whether a rule has matched a path or a directory above it.
    pub(super) fn covers(&self, path: &str) -> bool {
        down_to(path).any(|it| self.matched.contains(it))
    }

    /// Whether a path is covered, or is a directory that may stay on a host for a covered path below it.
    pub(super) fn covers_or_keeps(&self, path: &str) -> bool {
        self.covers(path) || self.matched.iter().any(|it| is_within(it, path))
    }

    /// Whether a path is not covered, but was before a directory above it moved.
    pub(super) fn has_left_cover(&self, path: &str) -> bool {
        self.moved_out.contains(path) && !self.covers(path)
    }

    /// The paths of the covered files that had a content.
    pub(super) fn paths_of(&self, content: ContentId) -> Option<&BTreeSet<String>> {
        self.contents.get(&content)
    }

    /// Grows with each new rule or match, either of which may cover more of an unchanged folder.
    pub(super) fn version(&self) -> usize {
        self.rules.len() + self.matched.len()
    }

    /// Takes in a tree of the log.
    pub(super) fn note_tree(&mut self, tree: &Tree, bytes: &HashMap<ContentId, Vec<u8>>) {
        let mut listing = Listing::new();
        for (path, (id, body)) in tree.iter().filter(|(path, _)| may_be_covered(path)) {
            let directory = (*body == Body::Directory).then_some(DirectoryId::Logged(*id));
            listing.insert(path.clone(), directory);
        }
        self.note(&listing, |path| bytes.get(&content_of(&tree[path].1)?).cloned());
    }

    /// Takes in the folder of a host, which is at `top` on its disk.
    pub(super) fn note_folder(&mut self, host: usize, fs: &FileSystem, top: &str) {
        let (mut listing, mut unlisted) = (Listing::new(), vec![top.to_owned()]);
        while let Some(directory) = unlisted.pop() {
            for name in fs.names(&directory).unwrap_or_default() {
                let full = join(&directory, &name);
                let path = full[top.len() + 1..].to_owned();
                let Ok(stat) = fs.stat(&full) else { continue };
                if !may_be_covered(&path) {
                    continue;
                }
                let mut id = None;
                if stat.kind == Kind::Directory {
                    id = Some(DirectoryId::OnDisk { host, ino: stat.ino, btime: stat.btime });
                    unlisted.push(full);
                }
                listing.insert(path, id);
            }
        }
        self.note(&listing, |path| fs.read(&join(top, path)).ok());
    }

    fn note(&mut self, listing: &Listing, read: impl Fn(&str) -> Option<Vec<u8>>) {
        for path in listing.keys() {
            if let (directory, IGNORE_FILE) = split(path)
                && let Some(text) = read(path)
            {
                self.add_rules(directory, &text);
            }
        }
        // A directory sorts before its entries.
        let mut known_as = BTreeMap::from([("", BTreeSet::from([String::new()]))]);
        for (path, directory) in listing {
            let (parent, name) = split(path);
            let mut paths: BTreeSet<_> = known_as[parent].iter().map(|it| join(it, name)).collect();
            if paths.iter().any(|it| self.is_match(it, directory.is_some())) {
                self.matched.insert(path.clone());
            } else if paths.iter().any(|it| it != path && self.covers(it)) {
                self.moved_out.insert(path.clone());
            }
            if let Some(id) = directory {
                let own = self.directories.entry(*id).or_default();
                own.insert(path.clone());
                paths.extend(own.iter().cloned());
                known_as.insert(path, paths);
            } else if self.covers(path)
                && let Some(bytes) = read(path)
            {
                self.contents.entry(hash(&bytes)).or_default().extend(paths);
            }
        }
    }

    fn add_rules(&mut self, directory: &str, text: &[u8]) {
        self.rules.entry((directory.to_owned(), hash(text))).or_insert_with(|| {
            self.unmatched.clear();
            let directory = RelPath::new(directory).unwrap_or_default();
            Ignored::new(BTreeMap::from([(directory, Arc::new(Rules::parse(text)))]))
        });
    }

    /// Whether a rule matches the last name of a path. Moving an ignored directory releases its entries, so a match
    /// further up does not count.
    fn is_match(&mut self, path: &str, is_directory: bool) -> bool {
        if self.matched.contains(path) {
            return true;
        }
        let key = (path.to_owned(), is_directory);
        if self.unmatched.contains(&key) {
            return false;
        }
        let [parent, path] = [split(path).0, path].map(|it| RelPath::new(it).unwrap_or_default());
        let is_match = self.rules.values().any(|rules| {
            rules.by(&path, is_directory).is_some() && rules.by(&parent, true).is_none()
        });
        if !is_match {
            self.unmatched.insert(key);
        }
        is_match
    }
}
