//! Copies ignored regular files into a directory that was renamed into the place of theirs.
//!
//! After `mv site old; mv new site`, the new site needs this host's settings, such as `.env`, which have moved to
//! `old`. They are copied and not moved, because the old directory may stay in use or come back in a rollback.
//! Everything else stays with its directory, as on any disk, unless it has the rule `follow=all` (`homecoming`): most
//! ignored directories are caches of the old release.
//!
//! A *home* is the former path of a moved directory, with its ignored entries. The *source* is that directory, and the
//! *target* is the one that has the path now. Each entry leaves a [`Trail`], which `status` shows. The trail `Copied`
//! also allows the original to be deleted with its directory.
//!
//! The cluster's *level* says which features all of its nodes have. Until it is raised, a node must act like the older
//! versions, or hosts would treat the same change differently. `untracks` holds from the level at which ignored files
//! leave the log's tree. That level also brings the rule `follow`.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_fs::{Dir, Found};
use pickbox_types::hasher::Digest;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::{Change, Note, Op};
use pickbox_types::record::Body;
use pickbox_types::rules::Following;
use pickbox_types::sqlite::SideFile;
use pickbox_types::stat::{Kind, Stat};

use crate::agreed::Touched;
use crate::contents::file_hash::hash_file;
use crate::engine::databases::side_files::side_files_of;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason, or_waits};
use crate::engine::sightings::ignoring::copies::{self, BYTES_MAX, Readers};
use crate::engine::sightings::ignoring::departures::joined;
use crate::engine::sightings::ignoring::homecoming::{Homecoming, Prospect};
use crate::engine::sightings::ignoring::pins::Home;
use crate::engine::sightings::ignoring::trails::{EntryKey, Stamp, Trail};
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Entries that `status` names, of those that were copied and of those that were left.
const NAMED_MAX: usize = 10;

/// Why an ignored entry does not follow into the new directory.
#[derive(Clone, Copy, Debug)]
enum StaysBehind {
    /// The admin has turned copies off with `follow=none`.
    ByRule,
    /// It is a directory or symlink. Most ignored directories are caches of the old release.
    NoRegularFile,
    /// The new directory was made by `mkdir`, so it is a fresh start and no deployment.
    NotRenamed,
    /// It is a side file of SQLite, or a database that lacks commits without its side files.
    OpenDatabase,
}

impl StaysBehind {
    /// The words for `status`.
    fn text(self) -> &'static str {
        match self {
            Self::ByRule => "it has the rule follow=none",
            Self::NoRegularFile => "it is not a regular file",
            Self::NotRenamed => "that directory was made anew",
            Self::OpenDatabase => "SQLite is using it",
        }
    }
}

/// An ignored entry of a directory that was replaced.
#[derive(Debug)]
struct Stray {
    key: EntryKey,
    directory: LocalId,
    stat: Stat,
    /// Its former path, which is in the new directory now.
    path: RelPath,
}

impl Engine {
    /// Notes that a user renamed the directory at a name into its place. That is needed only if the log does not have
    /// the directory yet: it will see a creation, and the other hosts could not tell that from `mkdir`. Before the
    /// level at which ignored files are untracked, the log has no note for it.
    pub(in crate::engine) fn note_moved_here(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Result<(), Fatal> {
        if let Some((id, row)) = self.row_at(parent, name)?
            && row.base.is_none()
        {
            self.sightings.ignoring.arrivals.note_row(id);
        }
        Ok(())
    }

    /// The note to send with the creation of a row, if it is a directory that was renamed into its place.
    pub(in crate::engine) fn moved_in_note(&self, id: LocalId) -> Option<Note> {
        self.sightings.ignoring.arrivals.has_row(id).then_some(Note::MovedIn)
    }

    /// Remembers the directories that a change creates with `Note::MovedIn`, which precedes the operation that it is
    /// for.
    pub(super) fn note_moved_in(&mut self, change: &Change, touched: &[Touched]) {
        for touch in touched {
            let before = touch.op.checked_sub(1).and_then(|at| change.ops.get(at));
            if before == Some(&Op::Note(Note::MovedIn))
                && touch.after.as_ref().is_some_and(|after| after.body == Body::Directory)
            {
                self.sightings.ignoring.arrivals.note_file(touch.id);
                // If this host has sent the note, its row needs it no more.
                if let Ok(Some(id)) = self.row_of(touch.id) {
                    self.sightings.ignoring.arrivals.forget(id);
                }
            }
        }
    }

    /// Whether the log's directory got its name by a rename: a later entry than its first gave it the name, or it was
    /// created with the note. Notes are kept only in memory. If a restart loses one before the files have followed,
    /// they stay behind, and `status` names them.
    fn came_by_rename(&self, directory: LocalId) -> Result<bool, Fatal> {
        let Some(file) = self.file_of(directory)? else { return Ok(false) };
        let is_renamed = self.index.record(file)?.is_some_and(|record| record.named != file.index);
        Ok(is_renamed || self.sightings.ignoring.arrivals.has_file(file))
    }

    /// Copies the entries of a home that follow by default, and notes why others stay. Returns those with `follow=all`,
    /// which the caller moves or copies.
    pub(super) fn follow_by_default(
        &mut self,
        home: &Home,
        source: LocalId,
        target: LocalId,
    ) -> Result<Vec<RelPath>, Fatal> {
        let is_renamed = self.came_by_rename(target)?;
        let mut all = Vec::new();
        let mut done = BTreeSet::new();
        for entry in &home.entries {
            // An entry that cannot be looked at now stays in the home, and is tried again. One that is gone is done.
            let Ok(stray) = or_waits(self.find_stray(home, source, entry))? else { continue };
            let Some(stray) = stray else {
                done.insert(entry);
                continue;
            };
            let policy = self
                .index
                .rules()
                .policy(stray.path.as_bytes(), stray.stat.kind == Kind::Directory);
            let why = match policy.follow {
                Following::All => {
                    // A trail from before the rule was set would still be shown in `status`.
                    self.sightings.ignoring.trails.remove(&stray.key);
                    all.push(entry.clone());
                    continue;
                }
                Following::None => StaysBehind::ByRule,
                Following::Files if stray.stat.kind != Kind::File => StaysBehind::NoRegularFile,
                Following::Files if !is_renamed => StaysBehind::NotRenamed,
                Following::Files if self.belongs_to_open_database(&stray) => {
                    StaysBehind::OpenDatabase
                }
                Following::Files => {
                    if or_waits(self.follow(&stray, source, target, entry))?.is_ok() {
                        done.insert(entry);
                    }
                    continue;
                }
            };
            // It stays in the home, so it can still follow if the rule changes or SQLite closes it before the home
            // ends, ten minutes after the move.
            let trail = Trail::Left(stray.path, why.text().to_owned());
            self.sightings.ignoring.trails.insert(stray.key, trail);
        }
        self.save_trails();
        self.sightings.ignoring.pins.retain_homes(|stored| {
            if (stored.directory, &stored.path) == (home.directory, &home.path) {
                stored.entries.retain(|entry| !done.contains(entry));
            }
            true
        });
        Ok(all)
    }

    /// Finds an entry of a home in the source; `None` if it is gone.
    fn find_stray(
        &mut self,
        home: &Home,
        source: LocalId,
        entry: &RelPath,
    ) -> Placing<Option<Stray>> {
        let Some((between, name)) = entry.split() else { return Ok(None) };
        let mut directory = source;
        for name in between.names() {
            let Some((id, _)) = self.row_at(directory, &name)? else { return Ok(None) };
            directory = id;
        }
        let stat = self.look(directory, &name).known().map_err(WaitReason::Blocked)?;
        let path = joined(&home.path, entry);
        // A row has no key if its directory is gone or was replaced by a file, and the entry went with it.
        Ok(self.key_of(directory)?.zip(stat).map(|(key, stat)| Stray {
            key: (key, name),
            directory,
            stat,
            path,
        }))
    }

    /// Whether an entry is a side file, or a database that lacks commits without its side files. A copied side file
    /// could corrupt a different database that has the same name in the new directory.
    fn belongs_to_open_database(&mut self, stray: &Stray) -> bool {
        let Stray { key: (_, name), directory, .. } = stray;
        // An empty side file holds no commits, so the database is whole without it. One that cannot be examined counts
        // as full (`may_be`), or the copy might silently lack commits.
        SideFile::parse_name(name).is_some()
            || Found::from(self.dir(*directory)).may_be(|dir| {
                let has_bytes = |side: &Name| dir.look(side).may_be(|stat| stat.size > 0);
                side_files_of(dir, name).iter().any(has_bytes)
            })
    }

    /// Gives the new directory a regular file, unless it has that name already.
    fn follow(
        &mut self,
        stray: &Stray,
        source_row: LocalId,
        target_row: LocalId,
        entry: &RelPath,
    ) -> Placing<()> {
        // Otherwise the entry is gone or no longer ignored, so there is nothing to copy. A subdirectory that the target
        // lacks is made, and one that is yet to be placed gives a wait.
        let Prospect::Ready(way) = self.find_entry(source_row, target_row, entry)? else {
            return Ok(());
        };
        let Homecoming { name, from, to, .. } = &way;
        let source = self.dir_step(*from)?;
        let target = self.dir_step(*to)?;
        let copied = Trail::Copied(stray.path.clone(), Stamp::of(&stray.stat));
        // The new directory has its own file of that name, or is about to get one from the log. That file wins. An
        // ignored copy at its name would keep the log's file from being placed.
        if target.look(name).known().map_err(WaitReason::Blocked)?.is_some()
            || self.is_coming(*to, name)?
        {
            // After a rollback the original is in use again, and its copy is the spare one. `roll_back` does nothing
            // unless the target's file was once copied.
            if let Some(key) = self.key_of(*to)? {
                let original = (key, name.clone());
                let copy = stray.key.clone();
                self.sightings.ignoring.trails.roll_back(&original, copy, stray.path.clone());
            }
            // An original that is in use again must lose its trail `Copied` for good, or it could be deleted later.
            if !self.save_trails() {
                return Err(WaitReason::Retry.into());
            }
            // A file with equal bytes is as good as a copy, so this one need not keep its directory from being deleted.
            if hash_of(&source, name).is_some_and(|hash| Some(hash) == hash_of(&target, name)) {
                self.sightings.ignoring.trails.insert(stray.key.clone(), copied);
            }
            // No name has left, so no pin ends. This only tries again to remove a source that the log has deleted, and
            // that stays for its ignored files.
            return Ok(self.ignored_left(*from, &BTreeSet::new())?);
        }
        // The new directory may have no rule for the file. It must be ignored there before it exists, or it would be sent.
        self.pin_in_target(name, *from, *to)?;
        let readers = self.readers_of_copy(&way, source_row)?;
        if readers == Readers::Same && self.is_deleted_in_log(source_row)? {
            // The original would go with its directory anyway, so it is moved. If its permissions have to be narrowed,
            // it is copied all the same: a copy is closed before it appears.
            self.transfer(&way)?;
            return Ok(self.ignored_left(*from, &[name.clone()].into())?);
        }
        let is_durable = || {
            target.open_read(name).is_ok_and(|file| file.sync_data().is_ok())
                && target.sync().is_ok()
        };
        let trail =
            match copies::copy(vec![name.clone()], &source, &target, &self.disk.staging, readers) {
                Ok(()) if is_durable() => copied,
                // The copy exists, but a power outage could still take it. Without a trail, the original is never deleted.
                Ok(()) => return Ok(()),
                // It is not tried again. The original stays, and `status` tells the user why.
                Err(why) => Trail::Left(stray.path.clone(), why.to_string()),
            };
        if matches!(trail, Trail::Copied(..)) && self.may_log() {
            log::info!("event=ignored_copied_back path=\"{}\"", stray.path);
        }
        self.sightings.ignoring.trails.insert(stray.key.clone(), trail);
        Ok(self.ignored_left(*from, &BTreeSet::new())?)
    }

    /// Whether the log has a file for this name that is not placed yet.
    fn is_coming(&self, directory: LocalId, name: &Name) -> Result<bool, Fatal> {
        let Some(file) = self.file_of(directory)? else { return Ok(false) };
        Ok(self.index.lookup(file, name)?.is_some())
    }

    /// Who may read an entry in its new directory. A secret may have been protected only by a directory above it. So
    /// each of those, up to `source`, is compared with its counterpart. If one of the new ones shows more, or that is
    /// unknown, only the owner may read the entry.
    pub(super) fn readers_of_copy(
        &self,
        way: &Homecoming,
        source: LocalId,
    ) -> Result<Readers, Fatal> {
        let mut from = way.from;
        let mut to = way.to;
        while let Some((old, new)) = self.row(from)?.zip(self.row(to)?) {
            let both = old.seen.as_ref().zip(new.seen.as_ref());
            if !both
                .is_some_and(|(old, new)| new.attributes().shows_no_more_than(&old.attributes()))
            {
                break;
            }
            if from == source {
                return Ok(Readers::Same);
            }
            from = old.parent;
            to = new.parent;
        }
        Ok(Readers::Owner)
    }

    /// Whether an ignored file of a deleted directory was copied into its successor, and has not changed since. Only
    /// then may it be deleted: a later write would be lost, since no history has an ignored file. `CopiedByRule`, the
    /// trail of `follow=all`, does not count: it may be of a directory or a database, whose changes one stamp cannot
    /// show.
    pub(super) fn is_superseded(&self, dir: &Dir, key: &EntryKey, stat: &Stat) -> bool {
        let Some(Trail::Copied(path, stamp)) = self.sightings.ignoring.trails.get(key) else {
            return false;
        };
        // A `chmod` or a new link changes the stamp too. The bytes tell those from a write.
        *stamp == Stamp::of(stat)
            || self.hash_of_copy(path, stat).is_some_and(|hash| Some(hash) == hash_of(dir, &key.1))
    }

    /// The hash of the file at `path`, if that may be a copy of `original`.
    fn hash_of_copy(&self, path: &RelPath, original: &Stat) -> Option<Digest> {
        let (parent, name) = path.split()?;
        let dir = Found::from(self.disk.folder.dir(&parent)).present()?;
        // After a rollback, the original itself is at that path. Without the test of the inode it would pass for its
        // own copy, and be deleted with its later writes. Another size only saves reading both files.
        let may_be_copy = |copy: &Stat| copy.ino != original.ino && copy.size == original.size;
        if dir.look(&name).is_surely(may_be_copy) { hash_of(&dir, &name) } else { None }
    }

    /// The lines of STATUS about the trails. Drops those whose entries are gone.
    pub(super) fn trail_lines(&mut self) -> Result<Vec<String>, Fatal> {
        let mut copied = BTreeMap::new();
        let mut left = Vec::new();
        let mut trails = self.sightings.ignoring.trails.all();
        // After several deployments, the copy at a path comes from the youngest directory.
        trails.sort_by_key(|((directory, _), _)| directory.btime);
        for (key, trail) in trails {
            let row = self.row_of_directory(key.0)?;
            let row = row.filter(|id| self.look(*id, &key.1).may_exist());
            let Some(directory) = row.map_or(Ok(None), |id| self.path_of_row(id))? else {
                // Until the first scan ends, the directory may just not have been found yet. Without its trail, a
                // copied original would keep that directory from being deleted.
                if self.has_scanned() {
                    self.sightings.ignoring.trails.remove(&key);
                }
                continue;
            };
            let path = directory.join(&key.1);
            let exists = |path: &RelPath| self.disk.folder.look(path).surely_exists();
            // An entry that is back at its path needs no line, nor one that was left if that path has a file by now.
            match trail {
                Trail::Copied(to, _) | Trail::CopiedByRule(to) if to != path => {
                    let line = format!(
                        "{to}: is this host's copy of the ignored file {path}, whose directory was replaced. The rule \
                         follow=none turns such copies off"
                    );
                    copied.insert(to, line);
                }
                Trail::RolledBack(to) if to != path => left.push(format!(
                    "{path}: is ignored and was left behind by a rollback. {to} is the original from before the \
                     deployment, and lacks the changes that were made to this copy"
                )),
                Trail::Left(to, why) if !exists(&to) => left.push(format!(
                    "{path}: is ignored and was left behind when its directory was replaced, because {why}. The \
                     rule follow=all would bring it to {to}"
                )),
                _ => {}
            }
        }
        let mut copied: Vec<_> = copied.into_values().collect();
        for (lines, what) in
            [(&mut copied, "files were copied"), (&mut left, "entries were left behind")]
        {
            if let more @ 1.. = lines.len().saturating_sub(NAMED_MAX) {
                lines.truncate(NAMED_MAX);
                lines.push(format!("{more} more ignored {what} in the same way"));
            }
        }
        Ok([left, copied].concat())
    }
}

/// The hash of a regular file that is small enough to have been copied.
fn hash_of(dir: &Dir, name: &Name) -> Option<Digest> {
    if !dir.look(name).is_surely(|stat| stat.kind == Kind::File && stat.size <= BYTES_MAX) {
        return None;
    }
    Some(hash_file(&dir.open_read(name).ok()?).ok()?.0)
}
