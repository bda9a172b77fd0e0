//! Finds the directories that replace others, and carries out `follow=all`. The other values are in `following`.
//!
//! After `mv site site.old; mv site.new site` on another host, this host's `site/cache` has moved to `site.old` with its
//! directory. It goes back as soon as the log has another directory at `site`. No ignored file is overwritten by that.
//!
//! On the host that made the swap, it is copied instead. Its user may keep `site.old` as a backup, and delete the new
//! directory to go back to it, or run a script that copies from it.
//!
//! A *home* is the former path of a moved directory, with its ignored entries. The *source* is that directory, and the
//! *target* is the one that has the path now. A *pin* keeps a name ignored where no rule matches it. An entry may be a
//! secret, so its pin in the target is stored before the entry gets there. A *kept* directory is one that the log has
//! deleted, and that stays on this disk for its ignored files.
//!
//! `certainly_by` counts only real lines, while `by` also matches everything below an ignore file that is still being
//! fetched.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Body, Record};
use pickbox_types::stat::Kind;

use crate::engine::databases::side_files::side_files_of;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::wait_reason::{Placing, WaitReason, or_waits};
use crate::engine::lifecycle::adoption::deleted_id;
use crate::engine::sightings::ignoring::copies::{self, Readers};
use crate::engine::sightings::ignoring::departures::joined;
use crate::engine::sightings::ignoring::pins::{DirectoryKey, Home, Pin};
use crate::engine::sightings::ignoring::trails::Trail;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// More rows than any directory has below it.
const ROWS_MAX: usize = 1 << 30;

/// How long a script has to move an ignored directory into the new one by itself. `mv` would not replace a copy.
const SCRIPT_MS: u64 = 500;

/// An ignored file or directory on its way back.
#[derive(Clone, Debug)]
pub(super) struct Homecoming {
    /// Its path below the source.
    entry: RelPath,
    pub(super) name: Name,
    /// The directory that holds it: the source, or one below that.
    pub(super) from: LocalId,
    /// The counterpart of that directory in the target.
    pub(super) to: LocalId,
    /// Whether the file that has the name goes the opposite way, because the two directories were exchanged.
    is_exchange: bool,
}

impl Homecoming {
    /// The way of the entry that goes from the target to the source in an exchange.
    fn reversed(&self) -> Self {
        Self { from: self.to, to: self.from, ..self.clone() }
    }
}

/// What can be done about one entry of a home.
#[derive(Debug)]
pub(super) enum Prospect {
    /// It exists, is still ignored, and its directory in the target exists.
    Ready(Homecoming),
    /// It is gone, or no longer ignored.
    Void,
    /// The new directory has a file of this host at that name.
    Taken,
}

impl Engine {
    /// Brings ignored files back to the homes at which the log has new directories.
    pub(in crate::engine) fn bring_ignored_home(&mut self) -> Result<(), Fatal> {
        // This changes the folder, so whatever halts placing halts it too.
        if self.sightings.ignoring.pins.homes().is_empty() || !self.may(Activity::Place) {
            return Ok(());
        }
        // A file that leaves may free the name for another one. Each further round has fewer entries.
        // `has_new_directory` is set when the row of a directory is written, and by each `pins_tick` while there are
        // homes. That retries the entries which had to wait.
        while std::mem::take(&mut self.sightings.ignoring.has_new_directory) {
            let mut has_moved = false;
            // The newest home comes first: after several deployments, the files of the latest one get the names.
            for at in (0..self.sightings.ignoring.pins.homes().len()).rev() {
                if let Some((source, target)) = self.replacement(at)?
                    && let Some(mut home) = self.sightings.ignoring.pins.homes().get(at).cloned()
                {
                    // This deals with the entries that lack the rule `follow=all`, and leaves those that have it.
                    home.entries = self.follow_by_default(&home, source, target)?;
                    if home.is_own {
                        self.copy_home(&home, source, target)?;
                    } else {
                        has_moved |= self.bring_home(&home, source, target)?;
                    }
                }
            }
            self.sightings.ignoring.has_new_directory = has_moved;
        }
        Ok(())
    }

    /// The rows of the directory that left a home and of the one that replaces it, once disk and log agree on that.
    fn replacement(&self, at: usize) -> Result<Option<(LocalId, LocalId)>, Fatal> {
        let Some(home) = self.sightings.ignoring.pins.homes().get(at) else { return Ok(None) };
        let both = self.row_of_directory(home.directory)?.zip(self.resolve_local(&home.path)?);
        let Some((source, target)) = both else { return Ok(None) };
        let file = self.index.resolve(&home.path)?;
        // A source that is back at its own path has nothing to hand over.
        let is_ready = source != target
            // The log must have the target at that path: a directory that is only on this disk may still lose the name.
            // Without `is_some`, a target that the log lacks would pass, as `None` equals `None`.
            && file.is_some()
            && self.file_of(target)? == file
            // A source in quarantine counts as standing, but has no path. Its entries would be matched against the
            // ignore rules under a wrong one, and could be given up as no longer ignored.
            && self.path_of_row(source)?.is_some()
            // Each path must still lead to its directory, or files would be moved in another one that has it now.
            && self.is_standing(source)?
            && self.is_standing(target)?;
        Ok(is_ready.then_some((source, target)))
    }

    /// Moves the entries of one home, and returns whether any is done.
    fn bring_home(&mut self, home: &Home, source: LocalId, target: LocalId) -> Result<bool, Fatal> {
        let target_key = self.key_of(target)?;
        let source_path = self.path_of_row(source)?;
        // If the two directories were exchanged, the target has a home at the source's path. Entries in both homes swap.
        let is_opposite = |other: &&Home| {
            Some(other.directory) == target_key && Some(&other.path) == source_path.as_ref()
        };
        let opposite = self.sightings.ignoring.pins.homes().iter().filter(is_opposite);
        let opposite: BTreeSet<_> =
            opposite.flat_map(|other| other.entries.iter().cloned()).collect();
        let is_deleted = self.is_deleted_in_log(source)?;
        let mut done = BTreeSet::new();
        let mut stay_in_target = BTreeSet::new();
        let mut transfers = Vec::new();
        for entry in &home.entries {
            match or_waits(self.prepare_transfer(source, target, entry, &opposite))? {
                Ok(Prospect::Ready(transfer)) => transfers.push(transfer),
                Ok(Prospect::Void) => drop(done.insert(entry.clone())),
                // The replacement is complete, and this host has given the new directory a file of its own. The log has
                // deleted the source, so no exchange or rollback is left to wait for.
                Ok(Prospect::Taken) if is_deleted => {
                    done.insert(entry.clone());
                    stay_in_target.insert(entry.clone());
                }
                // The name may still become free, so the entry stays in its home and is tried again.
                Ok(Prospect::Taken) | Err(_) => {}
            }
        }
        let mut pins = Vec::new();
        for Homecoming { name, from, to, is_exchange, .. } in &transfers {
            pins.extend(self.pin_for_target(name, *from, *to)?);
            if *is_exchange {
                pins.extend(self.pin_for_target(name, *to, *from)?);
            }
        }
        for (directory, name, pin) in pins {
            self.sightings.ignoring.pins.insert(directory, name, pin);
            self.sightings.ignoring.stale = true;
        }
        self.save_pins();
        // After a crash, a file that was moved without a stored pin would be sent.
        if self.sightings.ignoring.pins.is_unsaved() {
            return Ok(false);
        }
        let mut left: BTreeMap<LocalId, BTreeSet<Name>> = BTreeMap::new();
        for transfer in transfers {
            if or_waits(self.close_if_exposed(&transfer, source))?.is_err() {
                continue;
            }
            // In an exchange the target's entry moves too, and may lose the protection of its directories as well.
            let back = transfer.reversed();
            if transfer.is_exchange && or_waits(self.close_if_exposed(&back, target))?.is_err() {
                continue;
            }
            if or_waits(self.transfer(&transfer))?.is_err() {
                continue;
            }
            done.insert(transfer.entry.clone());
            if transfer.is_exchange {
                stay_in_target.insert(transfer.entry);
            } else {
                left.entry(transfer.from).or_default().insert(transfer.name);
            }
        }
        // What is done leaves all homes of the source, because none of them can hand it over any more: it has moved, is
        // gone or no longer ignored, or stays behind in a deleted source. `copy_home` ends it in one home only.
        // What has arrived or stays in the target leaves the target's own homes, or the next round would move it away.
        self.sightings.ignoring.pins.retain_homes(|stored| {
            if stored.directory == home.directory {
                stored.entries.retain(|entry| !done.contains(entry));
            } else if Some(stored.directory) == target_key {
                stored.entries.retain(|entry| !stay_in_target.contains(entry));
            }
            true
        });
        left.into_iter().try_for_each(|(directory, names)| self.ignored_left(directory, &names))?;
        Ok(!done.is_empty())
    }

    /// Makes an entry private if only its old directories, up to `top`, kept other users out. After a failure it must
    /// not move.
    fn close_if_exposed(&mut self, way: &Homecoming, top: LocalId) -> Placing<()> {
        if self.readers_of_copy(way, top)? == Readers::Owner {
            let dir = self.dir_step(way.from)?;
            copies::close(&dir, &way.name).map_err(WaitReason::Blocked)?;
            // Side files move with their database, and hold its latest commits.
            for side_file in self.side_files_to_follow(way.from, &dir, &way.name)? {
                copies::close(&dir, &side_file).map_err(WaitReason::Blocked)?;
            }
        }
        Ok(())
    }

    /// Copies the entries of a home that a user of this host left, unless the user has given the new directory others.
    fn copy_home(&mut self, home: &Home, source: LocalId, target: LocalId) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        let replaced_ms = home.replaced_ms.unwrap_or(now_ms);
        let mut done = BTreeSet::new();
        for entry in &home.entries {
            let Ok(found) = or_waits(self.find_entry(source, target, entry))? else { continue };
            if let Prospect::Ready(transfer) = found {
                let stat = self.look(transfer.from, &transfer.name);
                let due_ms = replaced_ms + SCRIPT_MS;
                // The user's script may be about to run `mv old/cache site/`, which a copy at that name would break. A
                // file need not wait, since `mv` simply replaces its copy.
                if now_ms < due_ms && stat.may_be(|stat| stat.kind == Kind::Directory) {
                    let check_ms = &mut self.sightings.ignoring.check_ms;
                    *check_ms = Some(check_ms.map_or(due_ms, |at_ms| at_ms.min(due_ms)));
                    continue;
                }
                let readers = self.readers_of_copy(&transfer, source)?;
                if or_waits(self.copy_back(&transfer, readers))?.is_err() {
                    continue;
                }
            }
            done.insert(entry);
        }
        self.sightings.ignoring.pins.retain_homes(|stored| {
            if (stored.directory, &stored.path) == (home.directory, &home.path) {
                stored.replaced_ms = Some(replaced_ms);
                stored.entries.retain(|entry| !done.contains(entry));
            }
            true
        });
        Ok(())
    }

    /// Copies one entry into the target, and notes what became of it (its `Trail`) for `status`.
    fn copy_back(&mut self, way: &Homecoming, readers: Readers) -> Placing<()> {
        let Homecoming { name, from, to, .. } = way;
        let source = self.dir_step(*from)?;
        let target = self.dir_step(*to)?;
        let path = self.path_of_row(*to)?.unwrap_or_default().join(name);
        let keys = self.key_of(*from)?.zip(self.key_of(*to)?);
        let Some((entry, there)) =
            keys.map(|(from, to)| ((from, name.clone()), (to, name.clone())))
        else {
            return Err(WaitReason::Retry.into());
        };
        // A name with a row is taken even while it is free on the disk: it belongs to another file, whose deletion or
        // rename is not settled yet. A copy at that name would keep `gone_at` from taking that file as deleted.
        if target.look(name).known().map_err(WaitReason::Blocked)?.is_some()
            || self.row_at(*to, name)?.is_some()
        {
            // The target's own entry stays. If that is the original of this one, the user has rolled a deployment back.
            // The original then loses the trail that would let it be deleted.
            self.sightings.ignoring.trails.roll_back(&there, entry, path);
            self.save_trails();
            return Ok(());
        }
        self.pin_in_target(name, *from, *to)?;
        let mut names = vec![name.clone()];
        // A database without its write-ahead log lacks commits.
        names.extend(self.side_files_to_follow(*from, &source, name)?);
        // A side file that is ignored itself has its own turn. Unless it has arrived by now, it goes with the database,
        // which would otherwise stay there alone if that turn fails.
        for side_file in side_files_of(&source, name) {
            let has_arrived = target.look(&side_file).surely_exists();
            if !names.contains(&side_file) && !has_arrived {
                self.pin_in_target(&side_file, *from, *to)?;
                names.push(side_file);
            }
        }
        let trail = match copies::copy(names, &source, &target, &self.disk.staging, readers) {
            Ok(()) => {
                if self.may_log() {
                    log::info!("event=ignored_copied_back path=\"{path}\"");
                }
                Trail::CopiedByRule(path)
            }
            // The copy is not tried again. The original stays in the source, and `status` names it with the reason.
            Err(why) => {
                log::warn!("event=ignored_not_copied_back path=\"{path}\" reason=\"{why}\"");
                Trail::Left(path, why.to_string())
            }
        };
        self.sightings.ignoring.trails.insert(entry, trail);
        self.save_trails();
        Ok(())
    }

    /// Finds an entry, makes its directory in the target, and frees its name there.
    fn prepare_transfer(
        &mut self,
        source: LocalId,
        target: LocalId,
        entry: &RelPath,
        opposite: &BTreeSet<RelPath>,
    ) -> Placing<Prospect> {
        let Prospect::Ready(found) = self.find_entry(source, target, entry)? else {
            return Ok(Prospect::Void);
        };
        let is_taken = self
            .dir_step(found.to)?
            .look(&found.name)
            .known()
            .map_err(WaitReason::Blocked)?
            .is_some();
        // If both entries wait for each other's name, neither name would ever become free, so they swap. An exchange
        // needs an entry on both sides, hence `is_taken`.
        let is_exchange = is_taken && opposite.contains(entry);
        // After `cp -a site new`, the target has a replicated copy of another host's file. This host's own file
        // replaces that, but never one that was made or edited here.
        if is_taken && !is_exchange && !self.remove_replica(found.to, &found.name)? {
            return Ok(Prospect::Taken);
        }
        Ok(Prospect::Ready(Homecoming { is_exchange, ..found }))
    }

    /// Finds an entry, and makes its directory in the target.
    pub(super) fn find_entry(
        &mut self,
        source: LocalId,
        target: LocalId,
        entry: &RelPath,
    ) -> Placing<Prospect> {
        let Some((between, name)) = entry.split() else { return Ok(Prospect::Void) };
        let mut from = source;
        let mut models = Vec::new();
        for name in between.names() {
            let Some((id, row)) = self.row_at(from, &name)? else { return Ok(Prospect::Void) };
            from = id;
            models.push(row);
        }
        let Some(stat) = self.dir_step(from)?.look(&name).known().map_err(WaitReason::Blocked)?
        else {
            return Ok(Prospect::Void);
        };
        let path = joined(&self.path_of_row(source)?.unwrap_or_default(), entry);
        // It is replicated by now, so moving it would be a change for all hosts.
        if self.ignored_here(&path, stat.kind == Kind::Directory)?.is_none() {
            return Ok(Prospect::Void);
        }
        let mut to = target;
        for model in &models {
            to = self.directory_like(to, model)?;
        }
        Ok(Prospect::Ready(Homecoming { entry: entry.clone(), name, from, to, is_exchange: false }))
    }

    /// The directory with the name of `model` in `parent`. If the log has none, it is made with the same permissions,
    /// and is kept like a deleted one: on this host only, and as long as it holds ignored files.
    fn directory_like(&mut self, parent: LocalId, model: &Placed) -> Placing<LocalId> {
        if let Some((id, _)) = self.row_at(parent, &model.name)? {
            // A row that is no directory, or is gone, has to be settled first.
            return if self.key_of(id)?.is_some() {
                Ok(id)
            } else {
                Err(WaitReason::Row(id).into())
            };
        }
        let (Some(above), Some(seen)) = (self.file_of(parent)?, &model.seen) else {
            return Err(WaitReason::Row(parent).into());
        };
        // The log has an entry at that name, which is yet to be placed.
        if self.index.lookup(above, &model.name)?.is_some() {
            return Err(WaitReason::Retry.into());
        }
        let record = Record {
            parent: above,
            name: model.name.clone(),
            body: Body::Directory,
            attributes: seen.attributes(),
            version: pickbox_types::record::VersionVector::default(),
            author: self.me,
            changed: self.index.position().index,
            named: self.index.position().index,
            losing: Vec::new(),
            conflict_of: None,
        };
        let local = self.rows.new_id();
        let dir = self.dir_step(parent)?;
        // With an id that the log never assigns, it looks like a directory that the log has deleted, and is not sent.
        self.expose_new(local, parent, &dir, deleted_id(local), &record)?;
        self.keep_for_ignored(local);
        Ok(local)
    }

    /// Frees a name if all that is there came from the log and is unchanged. Its files go to the history.
    fn remove_replica(&mut self, parent: LocalId, name: &Name) -> Placing<bool> {
        let Some((top, _)) = self.row_at(parent, name)? else {
            // An entry without a row exists only on this host. Only an empty directory can go without loss.
            return Ok(self.dir_step(parent)?.rmdir(name).is_ok());
        };
        let mut ids = vec![top];
        ids.extend(self.rows().below(top, ROWS_MAX)?.unwrap_or_default());
        let mut rows = Vec::new();
        for id in ids {
            let Some(row) = self.row(id)? else { return Ok(false) };
            // All rows are checked before any goes, so that one local change keeps the whole tree. `is_ahead` covers
            // the unsent changes that `is_replica` does not see, such as a rename or a new mode.
            if self.pending.is_ahead(id) || !self.is_replica(id, &row)? {
                return Ok(false);
            }
            rows.push((id, row));
        }
        // Entries go before their directories. `take_away` drops each row with its file, so no deletion is sent.
        for (id, _) in rows.into_iter().rev() {
            self.take_away(id)?;
        }
        Ok(self.dir_step(parent)?.look(name).known().map_err(WaitReason::Blocked)?.is_none())
    }

    /// Whether a file is as the log had it, or a directory has no entries without rows.
    fn is_replica(&mut self, id: LocalId, row: &Placed) -> Placing<bool> {
        // A file without a base, or with another body than its base, has bytes that only this host has.
        let (Some(seen), Some(base)) = (&row.seen, &row.base) else { return Ok(false) };
        if seen.body.as_ref() != Some(&base.view.body) {
            return Ok(false);
        }
        if seen.stat.kind != Kind::Directory {
            let found =
                self.dir_step(row.parent)?.look(&row.name).known().map_err(WaitReason::Blocked)?;
            // The disk is asked too, because the watcher may not have reported an edit yet.
            return Ok(found.is_some_and(|found| found.same_content_hint(&seen.stat)));
        }
        let dir = self.dir_step(id)?;
        for name in dir.names().known().map_err(WaitReason::Blocked)?.unwrap_or_default() {
            // An entry without a row is ignored or not reported yet, so it exists only here.
            if self.row_at(id, &name)?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Makes sure that a file will be ignored in its new directory, also after a power outage.
    pub(super) fn pin_in_target(&mut self, name: &Name, from: LocalId, to: LocalId) -> Placing<()> {
        if let Some((directory, name, pin)) = self.pin_for_target(name, from, to)? {
            self.sightings.ignoring.pins.insert(directory, name, pin);
            self.sightings.ignoring.stale = true;
            self.save_pins();
            if self.sightings.ignoring.pins.is_unsaved() {
                return Err(WaitReason::Retry.into());
            }
        }
        Ok(())
    }

    /// The pin that a file needs in its new directory, unless a rule ignores it there.
    fn pin_for_target(
        &mut self,
        name: &Name,
        from: LocalId,
        to: LocalId,
    ) -> Result<Option<(DirectoryKey, Name, Pin)>, Fatal> {
        let found = self.look(from, name);
        let is_directory = found.may_be(|stat| stat.kind == Kind::Directory);
        let old = self.path_of_row(from)?.unwrap_or_default().join(name);
        let new = self.path_of_row(to)?.unwrap_or_default().join(name);
        // `key_of` fails only for what is no directory, and `find_entry` has made sure that `to` is one.
        let (Some(rule), Some(key)) = (self.ignored_here(&old, is_directory)?, self.key_of(to)?)
        else {
            return Ok(None);
        };
        // A rule may match only files or only directories, so it counts only if the kind of the entry is known. Rules
        // that are still being fetched do not count either. In both cases the file could end up with neither a rule nor
        // a pin, and be sent.
        if found.surely_exists()
            && self.sightings.ignoring.here.certainly_by(&new, is_directory).is_some()
        {
            return Ok(None);
        }
        // An existing pin goes along, because it names the line whose removal releases the file.
        let pin = self
            .key_of(from)?
            .and_then(|from| self.sightings.ignoring.pins.get(from, name).cloned());
        let pin =
            pin.unwrap_or_else(|| Pin::new(old, is_directory, rule, self.index.position().index));
        Ok(Some((key, name.clone(), pin)))
    }

    /// Moves an entry into the target, or exchanges it with the one there, together with SQLite's side files.
    pub(super) fn transfer(&mut self, transfer: &Homecoming) -> Placing<()> {
        let Homecoming { name, from, to, is_exchange, .. } = transfer;
        let source = self.dir_step(*from)?;
        let target = self.dir_step(*to)?;
        let going = self.side_files_to_follow(*from, &source, name)?;
        let coming =
            if *is_exchange { self.side_files_to_follow(*to, &target, name)? } else { Vec::new() };
        let moved = if *is_exchange {
            source.exchange(name, &target, name)
        } else {
            source.rename_no_replace(name, &target, name)
        };
        let path = self.path_of_row(*to)?.unwrap_or_default().join(name);
        if let Err(error) = moved {
            if self.may_log() {
                log::warn!("event=ignored_not_moved_back path=\"{path}\" error=\"{error}\"");
            }
            return Err(WaitReason::Blocked(error).into());
        }
        // A database without its write-ahead log lacks commits. Side files need no pins, since they are never sent as
        // files. One that cannot be moved stays in its old directory, and that is only logged.
        for side in going.iter().chain(coming.iter().filter(|side| !going.contains(side))) {
            let moved = match (going.contains(side), coming.contains(side)) {
                (true, true) => source.exchange(side, &target, side),
                (true, false) => source.rename_no_replace(side, &target, side),
                (false, _) => target.rename_no_replace(side, &source, side),
            };
            if let Err(error) = moved {
                log::warn!("event=journal_not_moved error=\"{error}\"");
            }
        }
        if self.may_log() {
            log::info!("event=ignored_moved_back path=\"{path}\"");
        }
        // If the log had the file before a rule ignored it, that record stays in the former directory. So the rows at
        // both names are dropped: they are not about the files that are there now.
        for directory in [*from, *to] {
            self.lifecycle.unsynced.insert(directory);
            self.row_at(directory, name)?.map_or(Ok(()), |(top, _)| self.drop_rows_from(top))?;
        }
        Ok(())
    }

    /// Ends the pins of files that left a directory, and tries again to remove the directories that were kept for them.
    pub(super) fn ignored_left(
        &mut self,
        directory: LocalId,
        names: &BTreeSet<Name>,
    ) -> Result<(), Fatal> {
        if let Some(key) = self.key_of(directory)?
            && self.sightings.ignoring.pins.retain_in(key, |name, _| !names.contains(name))
        {
            self.unpinned_in(Some(directory))?;
        }
        let mut at = directory;
        while let Some(row) = self.row(at)? {
            self.try_kept(at)?;
            at = row.parent;
        }
        Ok(())
    }

    pub(super) fn is_deleted_in_log(&self, id: LocalId) -> Result<bool, Fatal> {
        let Some(file) = self.file_of(id)? else { return Ok(false) };
        Ok(self.index.record(file)?.is_none())
    }

    /// The directory at a name, if the log has deleted it and it is only kept for its ignored files.
    pub(super) fn kept_at(
        &self,
        parent: LocalId,
        name: &Name,
    ) -> Result<Option<(LocalId, Placed)>, Fatal> {
        let kept = &self.sightings.ignoring.kept;
        if kept.is_empty() {
            return Ok(None);
        }
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(None) };
        // `kept` may be outdated: the log may have the directory again, and then it must not be moved aside.
        Ok((kept.contains(&id) && self.is_deleted_in_log(id)?).then_some((id, row)))
    }

    /// Renames a kept directory to `NAME.kept-N`, because another directory of the log needs its name. That name is
    /// then its home, so its ignored files can follow into the new directory.
    pub(in crate::engine) fn move_kept_aside(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Placing<()> {
        let Some((id, mut row)) = self.kept_at(parent, name)? else { return Ok(()) };
        let ending = format!(".kept-{}", id.get());
        let aside = Name::new([name.as_bytes(), ending.as_bytes()].concat());
        // The name may be too long with the ending.
        row.name = aside.unwrap_or_else(|_| Name::made(ending));
        // The base gets the name too, or the rename would count as a user's change.
        if let Some(base) = &mut row.base {
            base.view.place.name = row.name.clone();
        }
        let dir = self.dir_step(parent)?;
        // Without the intent in the journal, a start after a kill would take the rename for a user's.
        self.note_intent(id, &row)?;
        dir.rename_no_replace(name, &dir, &row.name).map_err(WaitReason::Blocked)?;
        self.lifecycle.unsynced.insert(id);
        Ok(self.set_row(id, Some(&row))?)
    }
}
