//! Keeps files ignored when their directory gets another path, or loses its ignore file.
//!
//! A line such as `/site/.env` stops matching after `mv site www`, and the secret would be sent to all hosts. So such a
//! file gets a *pin*, which ignores one name in one directory on this host. Ignored files have no rows, so the
//! directory is searched. That happens when its row changes: before the watcher's sightings below the new path are
//! taken in, and whoever moved it.
//!
//! A part that cannot be listed is a *gap*, and is searched again later. The search also notes the former path as the
//! *home* of the ignored entries: a directory that takes that path may get them.
//!
//! `certainly_by` counts only real lines, while `by` also matches everything below an ignore file that is still being
//! fetched.

use std::sync::Arc;

use pickbox_fs::{Dir, FolderError, Found, ListedEntry};
use pickbox_types::ignored::{Ignored, RuleRef, is_ignore_file};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::rules::{IgnoredFiles, Unignoring};
use pickbox_types::stat::Kind;
use pickbox_types::time::Time;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::gaps::Unsearched;
use super::lost_pins::{Lost, Suspicion};
use super::undecodable::is_new_file;
use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::departed::FormerPath;
use crate::engine::sightings::ignoring::pins::{DirectoryKey, Home, Pin};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// Who gave a directory its new path. The rule `follow` says which ignored entries a directory gets that takes the
/// former path: none, copies of regular files, or all. With `follow=all`, they are copied after a move by a user of
/// this host, who may go back to the old directory. After a move by the log they are moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum MovedBy {
    /// A user of this host.
    User,
    /// This node, following the log.
    Log,
}

/// Which of the files that lose their line stay ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Pinning {
    /// All but those with `unignore=always`: nobody decided to replicate them.
    All,
    /// Only those with `unignore=never`: the line was removed by an edit, which releases the others.
    ByRule,
    /// As [`Self::All`], except at paths that the log has. The line is from an outdated ignore file on this disk, and
    /// the cluster has begun to replicate those paths since.
    Unlogged,
    /// Those that may have had a pin which is [lost](super::lost_pins). This search covers the whole folder, has no
    /// former rules, and follows no move. It is never stored with the other gaps.
    Unvouched,
}

impl Pinning {
    /// Whether a file with this value of the rule `unignore` stays ignored.
    fn covers(self, unignore: Unignoring) -> bool {
        match unignore {
            Unignoring::Never => true,
            Unignoring::Edit => self != Self::ByRule,
            Unignoring::Always => false,
        }
    }
}

/// A directory that is still to be searched.
#[derive(Debug)]
struct Subdirectory {
    parent: Arc<Dir>,
    parent_row: Option<LocalId>,
    name: Name,
    /// Its path below the directory that moved.
    below: RelPath,
}

/// A directory whose entries are being judged.
#[derive(Debug)]
pub(super) struct Searched {
    key: DirectoryKey,
    row: Option<LocalId>,
    /// Its path below the directory that moved.
    below: RelPath,
}

/// The search of a directory that moved.
#[derive(Debug)]
pub(super) struct Search {
    /// What the search is about, and the gaps that it has met.
    rest: Unsearched,
    /// The new path of the directory; `None` while it is in quarantine.
    to: Option<RelPath>,
    stack: Vec<Subdirectory>,
    /// The ignored entries, by their paths below the directory.
    found: Vec<(RelPath, Kind)>,
}

impl Search {
    pub(super) fn new(rest: Unsearched, to: Option<RelPath>) -> Self {
        Self { rest, to, stack: Vec::new(), found: Vec::new() }
    }

    /// The directory that moved, which has this row.
    pub(super) fn top(&self, row: LocalId) -> Searched {
        Searched { key: self.rest.top, row: Some(row), below: RelPath::root() }
    }

    /// What a look at the directory `below` has found. If that is unknown, the directory is a gap.
    fn or_gap<T>(&mut self, below: &RelPath, result: Result<T, FolderError>) -> Option<T> {
        match result.into() {
            Found::Present(value) => return Some(value),
            // Nothing beyond a mount point or the longest path is replicated.
            Found::Absent
            | Found::Unknown(FolderError::Blocked {
                errno: Errno::XDEV | Errno::NAMETOOLONG,
                ..
            }) => {}
            Found::Unknown(_) => self.rest.gaps.push(below.clone()),
        }
        None
    }
}

impl Engine {
    /// Notes the path and rules that a directory is about to leave, while its row still has them. Call it before any
    /// row is written. If it returns who gave a directory a new path, [`Self::directory_has_path`] must follow the
    /// write.
    pub(in crate::engine) fn before_row_changes(
        &mut self,
        id: LocalId,
        new: Option<&Placed>,
    ) -> Result<Option<MovedBy>, Fatal> {
        // Without any ignore file, pin or gap, nothing is ignored that a move could release.
        if self.sightings.ignoring.is_empty() {
            return Ok(None);
        }
        let old = self.tables()?.shared(id)?;
        let place = |row: &Placed| Some((DirectoryKey::of_row(row)?, row.parent, row.name.clone()));
        let was = old.as_deref().and_then(place);
        let is = new.and_then(place);
        let has_changed = was != is;
        // Without a birth time, a new directory with the same inode number would be taken for one that has vanished. So
        // its departure is noted only if the row keeps the directory, which is a plain move.
        let is_distinct = |key: &DirectoryKey| key.btime != Time::default();
        if has_changed
            && let Some((key, ..)) = &was
            && (is_distinct(key) || is.as_ref().is_some_and(|(new, ..)| new == key))
        {
            self.note_departure(id, *key, None)?;
        } else if !has_changed
            && let Some((key, ..)) = &was
            && self.tables()?.is_nameless(id)?
            && let Some(path) = self.path_of_row(id)?
        {
            // Another directory had taken its name (the row was *nameless*), and now it is back. The noted departure
            // must go, or its old rules would judge the directory at its next move.
            self.sightings.ignoring.departures.returned(*key, &path);
        }
        // It may lie in a gap of an earlier search, which will not find it there any more.
        if let (Some((key, ..)), Some(old)) = (&was, &old)
            && has_changed
        {
            self.carry_gaps(old, *key)?;
        }
        let deprived = self.tables()?.displaced_by(id, new)?;
        // This row takes the name of another directory, which will be found elsewhere. By then the ignore files at this
        // path will be those of its successor, so its own rules are noted now. Without a birth time that is not done,
        // for the same reason as above.
        if let Some(other) = deprived
            && let Some(key) = self.key_of(other)?.filter(is_distinct)
        {
            // Moves are numbered. From this one on, those at that path are the successor's. Judged by them, this
            // directory would get pins for files that no rule ever matched.
            let next_move = self.sightings.ignoring.departures.next_move();
            self.note_departure(other, key, Some(next_move))?;
        }
        let ignoring = &mut self.sightings.ignoring;
        // The paths of the pins must be worked out anew if a directory with pins, or one above it, changes or comes
        // back.
        ignoring.stale |= ignoring.pinned.rows.contains(&id)
            || deprived.is_some_and(|other| ignoring.pinned.rows.contains(&other))
            || is.as_ref().is_some_and(|(key, ..)| ignoring.pins.has_names_in(*key));
        // Any directory may be the one that a home waits for.
        ignoring.has_new_directory |= is.is_some();
        let Some(new) = new else { return Ok(None) };
        if is.is_none() || !has_changed {
            return Ok(None);
        }
        let agreed_place = |row: &Placed| row.base.as_ref().map(|base| base.view.place.clone());
        // Only the engine moves into quarantine. And only a move for the log changes the base along with the name.
        let follows_log = new.parent == LocalId::QUARANTINE
            || old.is_some_and(|old| agreed_place(&old) != agreed_place(new));
        Ok(Some(if follows_log { MovedBy::Log } else { MovedBy::User }))
    }

    /// Notes the path that a directory leaves, with the rules in force. If a directory above it has lost its name, the
    /// rules of that time count: the current ones at that path belong to the successor.
    fn note_departure(
        &mut self,
        id: LocalId,
        key: DirectoryKey,
        mut succeeded_at: Option<u64>,
    ) -> Result<(), Fatal> {
        let Some(path) = self.path_of_row(id)? else { return Ok(()) };
        self.refresh_rules()?;
        let mut rules = self.sightings.ignoring.here.clone();
        let mut below = self.row(id)?;
        for _ in path.names() {
            let Some(parent) = below.map(|row| row.parent) else { break };
            let departures = &self.sightings.ignoring.departures;
            if let Some(former) = self.key_of(parent)?.and_then(|key| departures.left_by(key))
                && self.tables()?.is_nameless(parent)?
            {
                rules = former.rules.clone();
                succeeded_at = former.succeeded_at;
            }
            below = self.row(parent)?;
        }
        self.sightings.ignoring.departures.depart(key, FormerPath { path, rules, succeeded_at });
        Ok(())
    }

    /// Pins the files that were ignored at the former path of a directory, and are not at its new one.
    pub(in crate::engine) fn directory_has_path(
        &mut self,
        id: LocalId,
        by: MovedBy,
    ) -> Result<(), Fatal> {
        self.pin_below(id, by, Pinning::All)
    }

    /// Searches a directory by the former path that was noted for it, if there is one.
    fn pin_below(&mut self, id: LocalId, by: MovedBy, pinning: Pinning) -> Result<(), Fatal> {
        // After the folder was copied to another disk, a directory has a new inode, and its pins are under the old one.
        self.inherit_pins(id)?;
        let Some(key) = self.key_of(id)? else { return Ok(()) };
        let departures = &self.sightings.ignoring.departures;
        let Some(former) = departures.left_by(key).cloned() else { return Ok(()) };
        // If it was moved again, it is searched when it is found. After a failed look it may still be here, and no
        // further move would bring a search. So that begins now, and leaves the whole directory as a gap.
        if !Found::from(self.dir(id)).may_exist() {
            return Ok(());
        }
        self.sightings.ignoring.departures.found(key);
        self.sightings.ignoring.stale = true;
        self.refresh_rules()?;
        let to = self.path_of_row(id)?;
        let now_ms = self.clock.now_ms;
        let has_scanned = self.has_scanned();
        let is_as_before =
            to.as_ref() == Some(&former.path) && former.rules == self.sightings.ignoring.here;
        // With the same path and rules, no file has lost its line. And a directory that was ignored as a whole is new
        // to the cluster when it is moved out of its rule, with all that it holds, as after `mv build site`. Its line
        // covered every entry, so pins would leave it empty on the other hosts. `by` also holds below rules that are
        // still being fetched, which have no line to pin by.
        if is_as_before || former.rules.by(&former.path, true).is_some() {
            return Ok(());
        }
        let departures = &mut self.sightings.ignoring.departures;
        // Recent moves are remembered for a few seconds, for subdirectories that left before the search. The first scan
        // may take any time to find those, so none is forgotten until it ends.
        if has_scanned {
            departures.expire(now_ms);
        }
        // Its last path, and those that it had before recent moves of the directories above it.
        let mut from = departures.paths_before(key, former.clone());
        // The same holds for an earlier path at which it was ignored as a whole: by that, every entry would get a pin.
        from.retain(|former| former.rules.by(&former.path, true).is_none());
        // Subdirectories that have left already will be searched by these rules, and then all their ignored files are
        // pinned. That would be wrong for the narrower kinds of pinning.
        if pinning == Pinning::All
            && let Some(to) = &to
        {
            departures.moved(key, former.clone(), to.clone(), now_ms);
        }
        let whole = Unsearched {
            top: key,
            from,
            by,
            pinning,
            gaps: vec![RelPath::root()],
            seen_ms: now_ms,
        };
        let rest = self.search(id, whole)?;
        self.sightings.ignoring.gaps.keep(rest);
        // The check searches the gaps again, hands entries over to a directory at the home, and ends needless pins.
        self.check_pins_soon();
        Ok(())
    }

    /// Searches the parts of the directory `id` that are not searched yet, and returns what is left.
    pub(super) fn search(
        &mut self,
        id: LocalId,
        mut rest: Unsearched,
    ) -> Result<Unsearched, Fatal> {
        let key = rest.top;
        let by = rest.by;
        let now_ms = self.clock.now_ms;
        rest.seen_ms = now_ms;
        // If the directory cannot be opened, the gaps remain, and each entry that the watcher reports in them is judged
        // then. Every search has a former path, so that test is only defensive.
        let (Ok(top), Some(former)) = (self.dir(id), rest.from.first().cloned()) else {
            return Ok(rest);
        };
        let gaps = std::mem::take(&mut rest.gaps);
        let mut search = Search::new(rest, self.path_of_row(id)?);
        for below in gaps {
            let opened =
                below.names().try_fold(top.clone(), |dir, name| dir.open_dir(&name).map(Arc::new));
            if below.is_root() {
                let at = search.top(id);
                self.search_directory(&mut search, &top, &at)?;
            } else if let Some(dir) = search.or_gap(&below, opened)
                && let Some(at) = self.identify(&mut search, &dir, below)?
            {
                self.search_directory(&mut search, &dir, &at)?;
            }
            while let Some(next) = search.stack.pop() {
                self.search_subdirectory(&mut search, next)?;
            }
        }
        // The caller compares the gaps with the former ones, to see if they must be stored.
        search.rest.gaps.sort_unstable();
        // Only a move makes a home. A directory that has just lost its ignore file is still at its path. That loss is
        // always passed as `MovedBy::User`, so `Log` means a real move, even if the directory is back at its path by
        // now. Its home gives nothing away while it is there. The search after a loss of the pins makes no home, since
        // it only suspects that its entries were ignored.
        let has_moved = by == MovedBy::Log || search.to.as_ref() != Some(&former.path);
        if has_moved && search.rest.pinning != Pinning::Unvouched {
            // Entries with the rule `ignored=disposable` follow into no new directory.
            let is_kept = |(below, kind): &(RelPath, Kind)| {
                let path = joined(&former.path, below);
                let policy = self.index.rules().policy(path.as_bytes(), *kind == Kind::Directory);
                policy.ignored == IgnoredFiles::Keep
            };
            let entries =
                search.found.into_iter().filter(is_kept).map(|(below, _)| below).collect();
            let path = former.path;
            let is_own = by == MovedBy::User;
            let home =
                Home { directory: key, path, entries, is_own, replaced_ms: None, since_ms: now_ms };
            self.sightings.ignoring.pins.moved(home, search.to.as_ref());
        }
        self.refresh_rules()?;
        Ok(search.rest)
    }

    /// Finds the row of an open directory.
    fn identify(
        &self,
        search: &mut Search,
        dir: &Dir,
        below: RelPath,
    ) -> Result<Option<Searched>, Fatal> {
        let stat = search.or_gap(&below, dir.stat_self());
        // A failed `stat` has just made it a gap. Only something that is no directory has no key.
        let Some(key) = stat.as_ref().and_then(DirectoryKey::of) else { return Ok(None) };
        Ok(Some(Searched { key, row: self.row_of_directory(key)?, below }))
    }

    fn search_subdirectory(&mut self, search: &mut Search, at: Subdirectory) -> Result<(), Fatal> {
        let Some(dir) = search.or_gap(&at.below, at.parent.open_dir(&at.name)) else {
            return Ok(());
        };
        let Some(searched) = self.identify(search, &dir, at.below)? else { return Ok(()) };
        let row = searched.row.map_or(Ok(None), |id| self.row(id))?;
        let has_moved =
            row.is_some_and(|row| (Some(row.parent), &row.name) != (at.parent_row, &at.name));
        // The search after a loss of the pins enters all the same, since it depends on no former path.
        if has_moved && search.rest.pinning != Pinning::Unvouched {
            // It came here from another path, and is searched when the watcher reports that.
            return Ok(());
        }
        self.search_directory(search, &Arc::new(dir), &searched)
    }

    fn search_directory(
        &mut self,
        search: &mut Search,
        dir: &Arc<Dir>,
        at: &Searched,
    ) -> Result<(), Fatal> {
        for (name, kind) in search.or_gap(&at.below, kinds_in(dir)).unwrap_or_default() {
            let below = at.below.join(&name);
            if self.pin_entry(search, at, &name, kind)? {
                search.found.push((below, kind));
            } else if kind == Kind::Directory {
                // An ignored directory is pinned as a whole, so only the others are entered.
                search.stack.push(Subdirectory {
                    parent: dir.clone(),
                    parent_row: at.row,
                    name,
                    below,
                });
            }
        }
        Ok(())
    }

    /// Returns whether an entry was ignored and stays so. It is pinned unless a line ignores it at its new path.
    pub(super) fn pin_entry(
        &mut self,
        search: &Search,
        at: &Searched,
        name: &Name,
        kind: Kind,
    ) -> Result<bool, Fatal> {
        if self.sightings.ignoring.pins.get(at.key, name).is_some() {
            return Ok(true);
        }
        let below = at.below.join(name);
        let is_directory = kind == Kind::Directory;
        let path = search.to.as_ref().map(|to| joined(to, &below));
        if search.rest.pinning == Pinning::Unvouched {
            return path.map_or(Ok(false), |path| self.pin_unvouched(at, name, path, kind));
        }
        let own_row = at.row.map_or(Ok(None), |row| self.row_at(row, name))?.map(|(_, row)| row);
        // Whether an ignore file that cannot be decoded would withhold it. That is so only for files that the log never
        // had. Directories may hold replicated files, and an ignore file may be the repair, so neither is withheld.
        let is_new = own_row.as_ref().map_or(!is_directory && !is_ignore_file(name), is_new_file);
        // By how many of the directory's former paths the entry is judged, the last one first.
        let path_count = match own_row {
            // A line matched it, but its record has not left the tree yet. So it is simply replicated again, with any
            // edit made meanwhile. With a pin it would stay there as a record that this host never changes.
            Some(row) if self.is_logged(&row)? => 0,
            // A file with a row may have been created since an earlier move. The rules for those earlier paths never
            // applied to it, and would keep back an ordinary file.
            Some(_) => 1,
            None => search.rest.from.len(),
        };
        // The rule that ignored the entry, and the path at which it did.
        let ignored = search.rest.from.iter().take(path_count).find_map(|former| {
            // A path that is too long for the log needs its pin too: the new one may be short enough to be sent.
            let origin = joined(&former.path, &below);
            // An undecodable ignore file may have been meant to ignore it, so the loss of that file releases nothing.
            let undecodable = || {
                let rule = former.rules.undecodable_above(&origin)?;
                // A file that the log has was never withheld, and one whose ignore file was repaired or has moved along
                // is judged by that file.
                let needs_pin = is_new && !self.has_succeeding_rules(&rule, &origin, path.as_ref());
                needs_pin.then_some(rule)
            };
            Some((former.rules.certainly_by(&origin, is_directory).or_else(undecodable)?, origin))
        });
        let unignore = path.as_ref().map(|path| self.unignoring(path, is_directory));
        // In quarantine it has no path for the rule `unignore` to match. The default, `Edit`, pins it after a move. If
        // its later path has `unignore=always`, the next check of the pins releases it.
        let mut is_covered = search.rest.pinning.covers(unignore.unwrap_or_default());
        // A pin at a path that the log has would cut this host off from a replicated file.
        if let (Pinning::Unlogged, Some(path), Some(_)) = (search.rest.pinning, &path, &ignored) {
            is_covered &= self.index.resolve(path)?.is_none();
        }
        let has_line = ignored.is_some()
            && path.is_some_and(|path| {
                self.sightings.ignoring.here.certainly_by(&path, is_directory).is_some()
            });
        let Some((rule, origin)) = ignored else { return Ok(false) };
        // Without `is_covered`, the rule `unignore` or an edit has released it. With a line, it needs no pin. Rules
        // that are still being fetched count as no line: they may turn out not to match, and the file would be sent.
        if is_covered && !has_line {
            let pin = Pin::new(origin, is_directory, rule, self.index.position().index);
            self.sightings.ignoring.pins.insert(at.key, name.clone(), pin);
            self.sightings.ignoring.stale = true;
        }
        // If both are false, the entry is released. The search then enters it if it is a directory, because
        // `unignore=never` may still keep single entries in it.
        Ok(is_covered || has_line)
    }

    /// Whether an ignore file goes on deciding about an entry that lay below an undecodable one at `origin`: that file
    /// was replaced, or has moved with it.
    fn has_succeeding_rules(
        &self,
        rule: &RuleRef,
        origin: &RelPath,
        path: Option<&RelPath>,
    ) -> bool {
        let (here, Some(path)) = (&self.sightings.ignoring.here, path) else { return false };
        let has_file = |directory: RelPath| here.files().any(|(other, _)| *other == directory);
        // Either an undecodable file still withholds it, or it has not moved and the same directory has a readable
        // ignore file now. That is the repair, which must release the files that its lines do not name.
        here.undecodable_above(path).is_some()
            || (path == origin
                && rule.file.split().is_some_and(|(directory, _)| has_file(directory)))
    }

    /// Judges an entry in the search after a loss of the pins, and pins it if it may have had one. Returns whether it
    /// stays on this host, so that the search need not enter it.
    fn pin_unvouched(
        &mut self,
        at: &Searched,
        name: &Name,
        path: RelPath,
        kind: Kind,
    ) -> Result<bool, Fatal> {
        let suspicion = self.suspicion_of(at.row, &path, kind)?;
        // `Withheld` is an entry from before the loss that no line ignores and that the cluster does not know.
        // `Ignored` needs no pin, as when a line covers it.
        if suspicion == Suspicion::Withheld {
            let since = self.index.position().index;
            let pin = Pin::new(path, kind == Kind::Directory, RuleRef::lost(), since);
            self.sightings.ignoring.pins.insert(at.key, name.clone(), pin);
            self.sightings.ignoring.stale = true;
        }
        Ok(suspicion != Suspicion::None)
    }

    /// Pins the files of a directory that has lost its `rules`. That is treated as a move to the same path.
    pub(super) fn rules_lost_in(
        &mut self,
        id: LocalId,
        rules: &Arc<Ignored>,
        pinning: Pinning,
    ) -> Result<(), Fatal> {
        let (Some(key), Some(path)) = (self.key_of(id)?, self.path_of_row(id)?) else {
            return Ok(());
        };
        self.sightings.ignoring.departures.depart(key, FormerPath::new(path, rules.clone()));
        self.pin_below(id, MovedBy::User, pinning)
    }

    /// Notes the former path of a directory that the last run moved just before it was killed, so that it is searched
    /// after all. Call it at a start, before the last intent of the journal replaces the row.
    pub(in crate::engine) fn note_interrupted_move(
        &mut self,
        id: LocalId,
        new: &Placed,
    ) -> Result<(), Fatal> {
        let key = DirectoryKey::of_row(new);
        // Only if the row keeps its directory is the intent a move. Otherwise the old path belongs to another
        // directory.
        if self.key_of(id)? == key {
            self.sightings.ignoring.departures.interrupted = key.zip(self.path_of_row(id)?);
        }
        Ok(())
    }

    /// Searches the directory that the former run moved just before it was killed. Otherwise its ignored files would
    /// have no pins, and be sent. A start calls it twice: with the rules of the last checkpoint, and again when it has
    /// replayed the log, which may have added lines since.
    pub(in crate::engine) fn finish_interrupted_move(&mut self) -> Result<(), Fatal> {
        let Some((key, path)) = self.sightings.ignoring.departures.interrupted.clone() else {
            return Ok(());
        };
        let Some(id) = self.row_of_directory(key)? else { return Ok(()) };
        self.refresh_rules()?;
        // The rules of that time are not stored, but the present ones do. The ignore files above the former path are
        // still there. Those inside the directory have moved with it, so their files have lost no line.
        let rules = self.sightings.ignoring.here.clone();
        self.sightings.ignoring.departures.depart(key, FormerPath::new(path, rules));
        // The journal has intents only for the engine's own moves.
        self.directory_has_path(id, MovedBy::Log)?;
        // This writes any change, also a new home. `save_new_pins` below writes only if there are new pins or gaps, so
        // there it is a second attempt, and tells whether they are stored.
        self.save_pins();
        // Pins that could not be saved count as lost: this start removes the journal with the intent, so a further one
        // could not repeat the search. A loss that is noted already has its own search, and may be the greater one.
        if !self.save_new_pins() && self.sightings.ignoring.loss.is_none() {
            self.note_pin_loss(Lost::Rows)?;
            self.load_pin_loss()?;
        }
        Ok(())
    }
}

/// A path below a directory.
pub(super) fn joined(directory: &RelPath, below: &RelPath) -> RelPath {
    directory.clone().join_all(below.names())
}

/// The entries of a directory with their kinds, which some file systems do not list.
fn kinds_in(dir: &Dir) -> Result<Vec<(Name, Kind)>, FolderError> {
    let mut all = Vec::new();
    for entry in dir.list()? {
        let ListedEntry { name, kind, .. } = entry?;
        let kind = match kind {
            None => dir.look(&name).known()?.map(|stat| stat.kind),
            listed => listed,
        };
        all.extend(kind.map(|kind| (name, kind)));
    }
    Ok(all)
}
