//! What this host remembers about ignored files whose directories were moved or deleted.
//!
//! A *pin* keeps a name in a directory ignored although no rule matches it any more. A *home* is the former path of a
//! directory that was moved: if another directory gets that path, the ignored files go back there.
//!
//! An ignored file may be a secret, which cannot be recalled once it is sent. So a rename or the loss of an ignore file
//! releases nothing. Only a deliberate edit that takes back the file's own line does, or the rule `unignore=always`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pickbox_raft_core::ids::Index;
use pickbox_types::ignored::{Ignored, RuleRef, Rules, is_ignore_file};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use crate::placed::{LocalId, Placed};

/// How long after a move another directory counts as the replacement of the moved one. Afterwards the ignored files
/// just stay in the moved directory, with their pins.
pub(super) const HOME_MS: u64 = 10 * 60 * 1_000;
/// The most homes. The oldest is forgotten, as if its time were over.
const HOMES_MAX: usize = 4_096;

/// A directory of this disk, by inode and birth time. Unlike its row, this outlasts the loss of the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct DirectoryKey {
    pub(super) ino: u64,
    pub(super) btime: Time,
}

impl DirectoryKey {
    /// The top of the folder, on any disk.
    pub(super) const ROOT: Self = Self { ino: 0, btime: Time { secs: 0, nanos: 0 } };

    /// `None` for anything but a directory.
    pub(super) fn of(stat: &Stat) -> Option<Self> {
        (stat.kind == Kind::Directory).then_some(Self { ino: stat.ino, btime: stat.btime })
    }

    pub(super) fn of_row(row: &Placed) -> Option<Self> {
        Self::of(&row.seen.as_ref()?.stat)
    }
}

/// Why a name is pinned: the rule that ignored it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pin {
    /// The path at which the rule ignored it.
    #[serde(deserialize_with = "super::long_paths::one")]
    origin: RelPath,
    pub(super) is_directory: bool,
    /// The ignore file that had the rule, by its path of that time.
    #[serde(deserialize_with = "super::long_paths::one")]
    file: RelPath,
    line: u32,
    pattern: String,
    /// The last log entry that was applied then. A start applies entries again, and these do not release it.
    since: Index,
    /// Since when the file or its directory has not been found.
    #[serde(skip)]
    pub(super) absent_since_ms: Option<u64>,
}

/// A deliberate change of one ignore file.
#[derive(Debug)]
pub(super) struct RuleEdit {
    /// The directory of the file.
    directory: RelPath,
    /// Its rules before and after, for paths relative to that directory.
    old: Ignored,
    new: Ignored,
    /// The rules of `old` and `new` by themselves.
    versions: [Arc<Rules>; 2],
    /// The log entry that made the change.
    at: Index,
}

impl RuleEdit {
    pub(super) fn new(directory: RelPath, versions: [Arc<Rules>; 2], at: Index) -> Self {
        let [old, new] =
            versions.clone().map(|rules| Ignored::new([(RelPath::root(), rules)].into()));
        Self { directory, old, new, versions, at }
    }

    /// The rules of an earlier time, with this edit. They stay as they are unless they have the version that was
    /// edited: another one may have lines that were lost, and that nobody has taken back.
    pub(super) fn applied_to(&self, former: &Arc<Ignored>) -> Arc<Ignored> {
        let [old, new] = &self.versions;
        // If its directory has moved since, the file is known by its parsed rules, which all sets of rules share.
        // But a start parses the stored former rules anew, so equal rules in the same directory count too. Otherwise
        // they would go on keeping back what the edit releases. Equal rules elsewhere may be those of another file.
        let edited = former.files().find(|(directory, rules)| {
            std::ptr::eq(*rules, Arc::as_ptr(old))
                || (**directory == self.directory && **rules == **old)
        });
        match edited {
            Some((directory, _)) => Arc::new(former.with_file(directory.clone(), new.clone())),
            None => former.clone(),
        }
    }

    /// Whether a path was ignored by the old rules and is not by the new ones, if the file is in `directory`.
    fn takes_back(&self, directory: &RelPath, path: &RelPath, is_directory: bool) -> bool {
        path.rebased(directory, &RelPath::root()).is_some_and(|below| {
            // Rules whose bytes are unknown release nothing: old ones do not count as a match, and new ones do.
            self.old.certainly_by(&below, is_directory).is_some()
                && self.new.by(&below, is_directory).is_none()
        })
    }
}

impl Pin {
    pub(super) fn new(origin: RelPath, is_directory: bool, rule: RuleRef, since: Index) -> Self {
        let RuleRef { file, line, pattern } = rule;
        Self { origin, is_directory, file, line, pattern, since, absent_since_ms: None }
    }

    pub(super) fn origin(&self) -> &RelPath {
        &self.origin
    }

    pub(super) fn rule(&self) -> RuleRef {
        RuleRef { file: self.file.clone(), line: self.line, pattern: self.pattern.clone() }
    }

    /// Whether the pin existed when this entry was applied. A start applies old entries again, and the rules as of
    /// those must not release a later pin. The entry that made the pin counts, since its rules are still the present
    /// ones.
    pub(super) fn is_as_old_as(&self, entry: Index) -> bool {
        self.since <= entry
    }

    /// Whether an edit takes back the rule for the former path of the file, or one for its current `path`.
    pub(super) fn is_released_by(&self, edit: &RuleEdit, path: &RelPath) -> bool {
        // A start applies old entries again. An edit from before the pin was no decision about it. That includes the
        // entry `since`, which was applied already when the pin was made, or made it.
        if edit.at <= self.since {
            return false;
        }
        let former = self.file.split().map_or_default(|(directory, _)| directory);
        // The ignore file may have been renamed with a directory above both, so one that is above the pinned file now
        // may be the same. That cannot be so at the top of the folder, which is never renamed. A pin does not know the
        // identity of its ignore file, so another one above passes too. But its edit releases the file only if it
        // removes a line that matches the former path.
        let may_have_moved_along =
            path.is_within(&edit.directory) && !edit.directory.is_root() && !former.is_root();
        let is_its_file = former == edit.directory || may_have_moved_along;
        let takes_back_own_line =
            is_its_file && edit.takes_back(&former, &self.origin, self.is_directory);
        // A user may also add a line for the current path, and then remove it.
        takes_back_own_line || edit.takes_back(&edit.directory, path, self.is_directory)
    }
}

/// The former path of a directory that was moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Home {
    pub(super) directory: DirectoryKey,
    #[serde(deserialize_with = "super::long_paths::one")]
    pub(super) path: RelPath,
    /// The ignored files and directories that moved with it, relative to it.
    #[serde(deserialize_with = "super::long_paths::list")]
    pub(super) entries: Vec<RelPath>,
    /// Whether a user of this host moved it. The entries are then copied and not moved, since that user may go back to
    /// it.
    pub(super) is_own: bool,
    /// Since when another directory has the path. Ignored directories are copied only a moment after that: the user's
    /// script may be about to run `mv old/cache site/`, which a copy at that name would break.
    #[serde(skip)]
    pub(super) replaced_ms: Option<u64>,
    /// When it moved. After a start, the time begins again.
    #[serde(skip)]
    pub(super) since_ms: u64,
}

/// The rules together with the pins, by path. They are made anew together with the rules by path.
#[derive(Debug, Default)]
pub(super) struct PinnedPaths {
    /// By the paths of this disk.
    pub(super) here: Arc<Ignored>,
    /// By the paths of the log, which differ while a rename is under way.
    pub(super) agreed: Ignored,
    /// The directories that have pins, and all above them.
    pub(super) rows: BTreeSet<LocalId>,
}

/// All pins and homes.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pins {
    /// The last log entry that took rules away without an edit.
    swept: Index,
    names: BTreeMap<DirectoryKey, BTreeMap<Name, Pin>>,
    /// The oldest come first.
    homes: Vec<Home>,
    /// The last path of each directory with pins. It has a file of its own, which 0.3.0 does not know.
    #[serde(skip)]
    paths: PinPaths,
    #[serde(skip)]
    is_unsaved: bool,
    /// Whether a name was pinned since the last write.
    #[serde(skip)]
    has_unsaved_names: bool,
}

/// The paths of the directories that have pins.
pub(super) type PinPaths = BTreeMap<DirectoryKey, RelPath>;

impl Pins {
    pub(super) fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    pub(super) fn has_unsaved_names(&self) -> bool {
        self.has_unsaved_names
    }

    pub(super) fn mark_saved(&mut self) {
        self.is_unsaved = false;
        self.has_unsaved_names = false;
    }

    pub(super) fn mark_unsaved(&mut self) {
        self.is_unsaved = true;
    }

    pub(super) fn paths(&self) -> &PinPaths {
        &self.paths
    }

    /// Takes in where directories are. Those that are not found keep their last paths: after the folder was copied to
    /// another disk, the directory at that path inherits their pins.
    pub(super) fn note_paths(&mut self, found: PinPaths) {
        self.paths.retain(|key, _| self.names.contains_key(key));
        for (key, path) in found {
            self.is_unsaved |= self.paths.insert(key, path.clone()) != Some(path);
        }
    }

    pub(super) fn has_names(&self) -> bool {
        !self.names.is_empty()
    }

    pub(super) fn has_names_in(&self, directory: DirectoryKey) -> bool {
        self.names.contains_key(&directory)
    }

    pub(super) fn directories(&self) -> Vec<DirectoryKey> {
        self.names.keys().copied().collect()
    }

    pub(super) fn names_in(&self, directory: DirectoryKey) -> impl Iterator<Item = (&Name, &Pin)> {
        self.names.get(&directory).into_iter().flatten()
    }

    /// The pin of a name. One that 0.3.0 stored for an ignore file does not count, since all hosts need the same rules.
    pub(super) fn get(&self, directory: DirectoryKey, name: &Name) -> Option<&Pin> {
        let pin = self.names.get(&directory)?.get(name)?;
        if is_ignore_file(name) { None } else { Some(pin) }
    }

    /// Pins a name. As with rules, an ignore file is ignored only together with its directory.
    pub(super) fn insert(&mut self, directory: DirectoryKey, name: Name, pin: Pin) {
        if !is_ignore_file(&name) {
            self.names.entry(directory).or_default().insert(name, pin);
            self.is_unsaved = true;
            self.has_unsaved_names = true;
        }
    }

    /// Removes the pins of a directory for which `stays` is false, and returns whether there were any.
    pub(super) fn retain_in(
        &mut self,
        directory: DirectoryKey,
        stays: impl FnMut(&Name, &mut Pin) -> bool,
    ) -> bool {
        let Some(names) = self.names.get_mut(&directory) else { return false };
        let count = names.len();
        names.retain(stays);
        let has_removed = names.len() < count;
        if names.is_empty() {
            self.names.remove(&directory);
        }
        self.is_unsaved |= has_removed;
        has_removed
    }

    /// Notes that an entry took rules away, so that the files which they ignored are searched for and pinned. False if
    /// a former run has applied that entry: a second search would pin files that were made or released since.
    pub(super) fn sweep(&mut self, at: Index) -> bool {
        let is_new = at > self.swept;
        if is_new {
            self.swept = at;
            self.is_unsaved = true;
        }
        is_new
    }

    pub(super) fn homes(&self) -> &[Home] {
        &self.homes
    }

    /// Notes that a directory was moved from `home` to `to`. A directory that is back at an earlier home ends that one
    /// and gets no new one: its files are where they belong. A home without entries would have nothing to give.
    pub(super) fn moved(&mut self, home: Home, to: Option<&RelPath>) {
        let is_back = |old: &Home| old.directory == home.directory && Some(&old.path) == to;
        if self.homes.iter().any(is_back) {
            self.retain_homes(|old| !is_back(old));
        } else if !home.entries.is_empty() {
            if self.homes.len() >= HOMES_MAX {
                self.homes.remove(0);
            }
            self.homes.push(home);
            self.is_unsaved = true;
        }
    }

    /// Changes the homes, and removes those for which `stays` is false or that have no entries left.
    pub(super) fn retain_homes(&mut self, mut stays: impl FnMut(&mut Home) -> bool) {
        let count = |homes: &[Home]| homes.iter().map(|home| home.entries.len()).sum::<usize>();
        let before = count(&self.homes);
        self.homes.retain_mut(|home| stays(home) && !home.entries.is_empty());
        self.is_unsaved |= count(&self.homes) != before;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_file::{decode, encode};

    fn rel(path: &str) -> RelPath {
        RelPath::new(path.as_bytes()).unwrap()
    }

    fn pin(origin: &str, file: &str) -> Pin {
        let rule = RuleRef { file: rel(file), line: 1, pattern: String::new() };
        Pin::new(rel(origin), false, rule, Index::new(5))
    }

    fn edit(directory: &str, texts: [&str; 2], at: u64) -> RuleEdit {
        let rules = texts.map(|text| Arc::new(Rules::parse(text.as_bytes())));
        RuleEdit::new(rel(directory), rules, Index::new(at))
    }

    #[test]
    fn only_a_later_edit_that_takes_back_its_rule_releases_a_pin() {
        let top = (pin("site/key", ".pickboxignore"), rel("www/key"));
        let nested = (pin("a/site/key", "a/.pickboxignore"), rel("b/www/key"));
        for ((pin, path), directory, texts, at, releases) in [
            (&top, "", ["/site/key", ""], 6, true),
            (&top, "", ["/site/key", "/site/key\n!key"], 6, true),
            (&top, "", ["/site/key\n/www/key", "/site/key"], 6, true),
            (&top, "", ["/site/key", ""], 5, false),
            (&top, "", ["/site/key\n*.o", "/site/key"], 6, false),
            (&top, "other", ["key", ""], 6, false),
            (&nested, "b", ["/site/key", ""], 6, true),
            (&nested, "c", ["/site/key", ""], 6, false),
            (&nested, "", ["/site/key", ""], 6, false),
        ] {
            let edit = edit(directory, texts, at);
            assert_eq!(pin.is_released_by(&edit, path), releases, "{directory} {texts:?} {at}");
        }
    }

    #[test]
    fn pins_and_rules_agree_that_an_ignore_file_is_replicated() {
        let (mut pins, name) = (Pins::default(), Name::new(".pickboxignore").unwrap());
        pins.insert(DirectoryKey::ROOT, name.clone(), pin("a/.pickboxignore", ".pickboxignore"));
        assert!(pins.get(DirectoryKey::ROOT, &name).is_none() && !pins.has_names());
    }

    #[test]
    fn a_damaged_file_is_not_taken_for_pins() {
        let (mut pins, directory) =
            (Pins::default(), DirectoryKey { ino: 7, btime: Time::default() });
        pins.insert(directory, Name::new("key").unwrap(), pin("site/key", ".pickboxignore"));
        pins.moved(
            Home {
                directory,
                path: rel("site"),
                entries: vec![rel("key")],
                is_own: true,
                replaced_ms: None,
                since_ms: 0,
            },
            None,
        );
        pins.mark_saved();
        let bytes = encode(&pins).unwrap();
        assert_eq!(decode(&bytes), Some(pins));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!((decode::<Pins>(&damaged), decode::<Pins>(&bytes[..at])), (None, None));
        }
    }
}
