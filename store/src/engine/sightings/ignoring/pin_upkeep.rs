//! Stores the pins, finds them by path, and ends those that are released or no longer needed.
//!
//! A *pin* keeps one name in one directory ignored on this host after it has lost its rule, as by a rename above it.
//! The file may be a secret, so in doubt a pin stays. Pins are stored by the inode of their directory. A *home* is the
//! former path of a moved directory, a *trail* says what became of one of its ignored entries, and a *gap* is a part of
//! it that could not be searched yet.
//!
//! `certainly_by` counts only real lines, while `by` also matches everything below an ignore file that is still being
//! fetched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pickbox_fs::Found;
use pickbox_support::terminal::shell_word;
use pickbox_types::ignored::line_for;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::rules::{Assignment, Unignoring};

use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::departures::Pinning;
use crate::engine::sightings::ignoring::pins::{
    DirectoryKey, HOME_MS, Pin, PinPaths, PinnedPaths, Pins, RuleEdit,
};
use crate::engine::sightings::ignoring::{Lost, RuleChange};
use crate::engine::state::Engine;
use crate::placed::LocalId;
use crate::state_file::{self, Survives};

/// The file in the state directory. The index would not do: a kill loses its latest changes, while the rows have a
/// journal. A moved directory would then have its row, but not its pins.
const PINS_FILE: &str = "ignored";
/// The files with the paths of their directories, and with what became of the entries of replaced directories.
const PATHS_FILE: &str = "ignored-paths";
const TRAILS_FILE: &str = "ignored-trails";
/// The row of the engine's table that says that [`PINS_FILE`] was written, so that its absence is a loss.
const STORED_ROW: &str = "pins_stored";
/// The time between two checks, and how long a pinned name may be free: editors save by renaming the old file.
const CHECK_MS: u64 = 2_000;
/// Pins that `status` names.
const NAMED_MAX: usize = 10;

impl Engine {
    /// Reads the pins. If they cannot be read, or are missing although they were stored, it notes their loss.
    pub(super) fn load_pins(&mut self) -> Result<(), Fatal> {
        let state = self.disk.state.dir()?;
        // A loss of the paths ends no pin. They are only needed for directories without a row, and `refresh_pins` finds
        // the others again.
        let paths: PinPaths =
            state_file::load(&state, PATHS_FILE).ok().flatten().unwrap_or_default();
        let pins = match state_file::read(&state, PINS_FILE) {
            Found::Present(Some(pins)) => {
                self.set_meta(STORED_ROW, &[])?;
                Some(pins)
            }
            // Neither the other file nor the index knows of any pins, so this host never had one. Each alone could miss
            // a loss, and pinned secrets would be sent: `paths` may be lost together with the pins, and `STORED_ROW` is
            // durable only from the next checkpoint on.
            Found::Absent if paths.is_empty() && self.meta(STORED_ROW)?.is_none() => {
                Some(Pins::default())
            }
            Found::Present(None) | Found::Absent | Found::Unknown(_) => None,
        };
        if pins.is_none() {
            log::error!("event=pins_damaged file={PINS_FILE}");
            self.note_pin_loss(Lost::Pins)?;
        }
        let ignoring = &mut self.sightings.ignoring;
        ignoring.pins = pins.unwrap_or_default();
        ignoring.pins.note_paths(paths);
        ignoring.pins.mark_saved();
        // Damaged trails count as none. That is safe, since an original without a trail is never deleted.
        ignoring.trails = state_file::load(&state, TRAILS_FILE)?.unwrap_or_default();
        self.load_gaps()?;
        self.load_pin_loss()?;
        self.check_pins_soon();
        Ok(())
    }

    /// Writes the trails if they changed; false if that fails.
    pub(super) fn save_trails(&mut self) -> bool {
        let trails = &mut self.sightings.ignoring.trails;
        let state = self.disk.state.dir();
        trails.save_with(|trails| {
            state.is_ok_and(|dir| {
                state_file::save(&dir, TRAILS_FILE, trails, Survives::Outage).is_ok()
            })
        })
    }

    /// Writes the pins and gaps if there are new ones; false if a restart would still lose some. Pins and homes that
    /// have ended do not count: they release no file, and must not stop the writer of a service on a full disk.
    pub(in crate::engine) fn save_new_pins(&mut self) -> bool {
        let has_new = |engine: &Self| {
            let ignoring = &engine.sightings.ignoring;
            ignoring.pins.has_unsaved_names() || ignoring.gaps.has_unsaved()
        };
        if has_new(self) {
            self.save_pins();
        }
        !has_new(self)
    }

    /// Writes the pins if they changed. After a failure, the next check tries again.
    pub(in crate::engine) fn save_pins(&mut self) {
        let pins = &self.sightings.ignoring.pins;
        if !pins.is_unsaved() {
            return self.save_gaps();
        }
        let save = |dir| {
            state_file::save(&dir, PATHS_FILE, pins.paths(), Survives::Outage)?;
            state_file::save(&dir, PINS_FILE, pins, Survives::Outage)
        };
        match self.disk.state.dir().map_err(Into::into).and_then(save) {
            Ok(()) => {
                self.sightings.ignoring.pins.mark_saved();
                // An index that fails ends the daemon at its next checkpoint.
                drop(self.set_meta(STORED_ROW, &[]));
                // A gap may end only when the pins that were found in it are stored.
                self.save_gaps();
            }
            Err(error) => {
                self.check_pins_soon();
                if self.may_log() {
                    log::error!("event=pins_not_saved error=\"{error}\"");
                }
            }
        }
    }

    /// The row of a directory that is on the disk.
    pub(super) fn row_of_directory(&self, key: DirectoryKey) -> Result<Option<LocalId>, Fatal> {
        if key == DirectoryKey::ROOT {
            return Ok(Some(LocalId::ROOT));
        }
        let Some(id) = self.tables()?.of_inode(key.ino)? else { return Ok(None) };
        Ok((self.key_of(id)? == Some(key)).then_some(id))
    }

    pub(super) fn key_of(&self, id: LocalId) -> Result<Option<DirectoryKey>, Fatal> {
        if id == LocalId::ROOT {
            return Ok(Some(DirectoryKey::ROOT));
        }
        Ok(self.seen_stat(id)?.as_ref().and_then(DirectoryKey::of))
    }

    /// Gives a directory the pins of one that had its path and is nowhere any more, as after the folder was copied to
    /// another disk. Only names that it has are pinned, since a later file needs a line. Names that the log has are
    /// not: a pin would stop their replication.
    pub(super) fn inherit_pins(&mut self, id: LocalId) -> Result<(), Fatal> {
        if !self.sightings.ignoring.pins.has_names() {
            return Ok(());
        }
        let Some((key, path)) = self.key_of(id)?.zip(self.path_of_row(id)?) else { return Ok(()) };
        let pins = &self.sightings.ignoring.pins;
        let mut inherited = Vec::new();
        for (former, _) in pins.paths().iter().filter(|(_, last)| **last == path) {
            // A directory that still has a row has only moved, and took its ignored files along. Its pins would keep
            // back unrelated files of the same names here.
            if self.row_of_directory(*former)?.is_none() {
                inherited
                    .extend(pins.names_in(*former).map(|(name, pin)| (name.clone(), pin.clone())));
            }
        }
        for (name, pin) in inherited {
            // After a failed look the file may be there, and without the pin it would be sent.
            let is_there = self.look(id, &name).may_exist();
            if is_there && self.index.resolve(&path.join(&name))?.is_none() {
                self.sightings.ignoring.pins.insert(key, name, pin);
                self.sightings.ignoring.stale = true;
            }
        }
        Ok(())
    }

    /// Whether a name is pinned. Unlike a path, this is known while its directory is missing.
    pub(in crate::engine) fn is_pinned(&self, parent: LocalId, name: &Name) -> Result<bool, Fatal> {
        let pins = &self.sightings.ignoring.pins;
        Ok(pins.has_names()
            && self.key_of(parent)?.is_some_and(|key| pins.get(key, name).is_some()))
    }

    /// Whether no rule matches a path that is ignored on this disk, for `pickbox why`.
    pub(in crate::engine) fn is_only_pinned(&self, path: &RelPath, is_directory: bool) -> bool {
        self.sightings.ignoring.here.by(path, is_directory).is_none()
    }

    /// Adds the pins to the rules by path, and sends both to the watcher if they changed.
    pub(super) fn refresh_pins(&mut self) -> Result<(), Fatal> {
        let ignoring = &self.sightings.ignoring;
        let mut here = BTreeMap::new();
        let mut agreed = BTreeMap::new();
        let mut rows = BTreeSet::new();
        let mut paths = BTreeMap::new();
        for key in ignoring.pins.directories() {
            let Some(id) = self.row_of_directory(key)? else { continue };
            // A change of this row, or of any above it, changes the paths of the pins.
            let mut at = id;
            while rows.insert(at) {
                let Some(row) = self.tables()?.shared(at)? else { break };
                at = row.parent;
            }
            // A directory that has lost its name must not put its pins on the one that has the path now.
            let on_disk = if self.is_standing(id)? { self.path_of_row(id)? } else { None };
            let in_log = self.file_of(id)?.map_or(Ok(None), |file| self.index.path_of(file))?;
            if let Some(dir) = &on_disk {
                paths.insert(key, dir.clone());
            }
            for (name, pin) in ignoring.pins.names_in(key) {
                if let Some(dir) = &on_disk {
                    here.insert(dir.join(name), pin.rule());
                }
                // The pin counts for the log's path too, so that no file is placed over the pinned one.
                if let Some(dir) = &in_log {
                    agreed.insert(dir.join(name), pin.rule());
                }
            }
        }
        let here = Arc::new(ignoring.here.with_pins(here));
        let new =
            PinnedPaths { here: here.clone(), agreed: ignoring.agreed.with_pins(agreed), rows };
        let old = std::mem::replace(&mut self.sightings.ignoring.pinned, new).here;
        self.sightings.ignoring.pins.note_paths(paths);
        if old != here {
            self.send_rules_to_watcher();
        }
        // Another directory may have the former path of a pin by now, and the watcher has passed over that name. So it
        // is walked again, unless the path is still ignored. The pins by path do not say which are directories, and
        // the new entry may be of either kind. So it must be ignored as both: a line such as `name/` matches no file.
        let is_free =
            |path: &RelPath| here.by(path, true).is_none() || here.by(path, false).is_none();
        let freed = old.pins().keys().filter(|path| is_free(path));
        for directory in freed.filter_map(|path| Some(path.split()?.0)).collect::<BTreeSet<_>>() {
            if let Some(id) = self.resolve_local(&directory)? {
                self.ask_rescan(id)?;
            }
        }
        Ok(())
    }

    /// The value of `unignore` for a path.
    pub(super) fn unignoring(&self, path: &RelPath, is_directory: bool) -> Unignoring {
        self.index.rules().policy(path.as_bytes(), is_directory).unignore
    }

    /// Ends the pins whose rule an edit takes back, except those with `unignore=never`.
    pub(super) fn release_pins(&mut self, edit: &RuleEdit) -> Result<(), Fatal> {
        // A directory that is not found again yet is searched by its former rules, which would pin the released files.
        // But only those rules know the files that `unignore=never` keeps. With that rule they stay, and the other
        // files are pinned too, until the admin decides.
        if !self.index.rules().has(&Assignment::Unignore(Unignoring::Never)) {
            self.sightings.ignoring.departures.take_edit(edit);
        }
        self.unpin(|pin, path, unignore| {
            // The edit must remove the line that ignored the file at its former path, or one for its present path.
            unignore != Unignoring::Never && pin.is_released_by(edit, path)
        })
    }

    /// Ends the pins that `unignore=always` covers.
    pub(in crate::engine) fn release_pins_by_rule(&mut self) -> Result<(), Fatal> {
        // This only saves going through all pins.
        if !self.index.rules().has(&Assignment::Unignore(Unignoring::Always)) {
            return Ok(());
        }
        let at = self.index.position().index;
        // A start applies old entries again. A rule of that time may be gone, and must not release a later pin.
        self.unpin(|pin, _, unignore| unignore == Unignoring::Always && pin.is_as_old_as(at))
    }

    /// Ends the pins for which `ends` holds. It gets the pin, its current path, and the value of `unignore` there.
    fn unpin(&mut self, ends: impl Fn(&Pin, &RelPath, Unignoring) -> bool) -> Result<(), Fatal> {
        for key in self.sightings.ignoring.pins.directories() {
            let row = self.row_of_directory(key)?;
            let path = row.map_or(Ok(None), |id| self.path_of_row(id))?;
            let pins = &mut self.sightings.ignoring.pins;
            // A directory that is ignored itself has no row, so its last known path counts. Without even that, its
            // names are judged as if they were at the top of the folder.
            let path = path.or_else(|| pins.paths().get(&key).cloned()).unwrap_or_default();
            let rules = self.index.rules();
            let stays = |name: &Name, pin: &mut Pin| {
                let path = path.join(name);
                !ends(pin, &path, rules.policy(path.as_bytes(), pin.is_directory).unignore)
            };
            if pins.retain_in(key, stays) {
                self.unpinned_in(row)?;
            }
        }
        Ok(())
    }

    /// Compares a directory with the log after it lost pins. Changes at those names were neither sent nor placed.
    pub(super) fn unpinned_in(&mut self, directory: Option<LocalId>) -> Result<(), Fatal> {
        let before = self.sightings.ignoring.former();
        self.sightings.ignoring.stale = true;
        self.refresh_rules()?;
        match directory.map_or(Ok(None), |id| self.file_of(id))? {
            // As after a move, any entry may have been ignored.
            Some(file) => self.review(file, RuleChange::Moves, &before),
            None => directory.map_or(Ok(()), |id| self.ask_rescan(id)),
        }
    }

    /// Schedules a check of the pins and homes, if there are any.
    pub(in crate::engine) fn check_pins_soon(&mut self) {
        let ignoring = &mut self.sightings.ignoring;
        let pins = &ignoring.pins;
        // A check ends pins and homes, repeats a failed write of the pins, and searches the gaps again. With none of
        // these, the timer would only wake an idle engine.
        if pins.has_names()
            || pins.is_unsaved()
            || !pins.homes().is_empty()
            || !ignoring.gaps.is_empty()
        {
            ignoring.check_ms.get_or_insert(self.clock.now_ms + CHECK_MS);
        }
    }

    /// Ends the pins whose files are gone or are ignored by a rule again, and the homes whose time is over.
    pub(super) fn pins_tick(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        if self.sightings.ignoring.check_ms.take_if(|due_ms| *due_ms <= now_ms).is_none() {
            return Ok(());
        }
        // Until the first scan ends, the rows may not show where a directory is, and its pins would seem needless.
        let mut is_undecided = !self.has_scanned();
        if self.has_scanned() {
            // The search after a loss of the pins (`Unvouched`) has to wait for all rules, so it has its own call.
            self.search_gaps_of(|rest| rest.pinning != Pinning::Unvouched)?;
            self.search_after_pin_loss()?;
            // A gap that is left needs a further check, which searches it again.
            is_undecided |= !self.sightings.ignoring.gaps.is_empty();
            // A pin may have come to a path with `unignore=always` by a move of its directory.
            self.release_pins_by_rule()?;
            for key in self.sightings.ignoring.pins.directories() {
                is_undecided |= self.check_pins_in(key)?;
            }
            self.sightings.ignoring.pins.retain_homes(|home| now_ms < home.since_ms + HOME_MS);
        }
        // This makes the next pass try the homes again, for the entries that had to wait.
        self.sightings.ignoring.has_new_directory = true;
        if is_undecided || !self.sightings.ignoring.pins.homes().is_empty() {
            self.check_pins_soon();
        }
        Ok(())
    }

    /// Checks the pins of one directory, and returns whether one of them needs another check.
    fn check_pins_in(&mut self, key: DirectoryKey) -> Result<bool, Fatal> {
        self.refresh_rules()?;
        let row = self.row_of_directory(key)?;
        let now_ms = self.clock.now_ms;
        let path = row.map_or(Ok(None), |id| self.path_of_row(id))?;
        let dir = row.and_then(|id| self.dir(id).ok());
        let is_standing = row.map_or(Ok(false), |id| self.is_standing(id))?;
        let rules = self.sightings.ignoring.here.clone();
        let mut is_undecided = false;
        let mut has_lost_file = false;
        let has_removed = self.sightings.ignoring.pins.retain_in(key, |name, pin| {
            // A file is gone only if its directory can be opened and surely lacks it. A failed look must not end a pin.
            let is_gone = dir.as_ref().is_some_and(|dir| dir.look(name) == Found::Absent);
            if row.is_some() && !is_gone {
                pin.absent_since_ms = None;
                // A line that ignores the file again makes the pin needless. But a directory that has moved away and is
                // not found yet is not *standing*: its row still has the old path, which says nothing about its files.
                return match &path {
                    Some(path) if is_standing => {
                        // Rules that are still being fetched do not count: they may turn out not to match, and the file
                        // would be sent.
                        rules.certainly_by(&path.join(name), pin.is_directory).is_none()
                    }
                    _ => true,
                };
            }
            // A missing file gets a moment, since editors save by renaming the old one away. A missing directory gets
            // longer: it may be outside the folder for a while, or in a part that a walk has not reached. A directory
            // that is ignored as a whole has no row either, so its pins end too. Its own line or pin keeps those files
            // back from then on.
            let grace_ms = if is_gone { CHECK_MS } else { HOME_MS };
            let stays = now_ms < *pin.absent_since_ms.get_or_insert(now_ms) + grace_ms;
            is_undecided |= stays;
            has_lost_file |= !stays;
            stays
        });
        self.sightings.ignoring.stale |= has_removed;
        // The log may have a file for the name that is free now. A pin that a line has replaced changes nothing.
        if has_lost_file {
            self.unpinned_in(row)?;
        }
        Ok(is_undecided)
    }

    /// The lines of STATUS about files that only a pin keeps ignored.
    pub(super) fn pin_lines(&self) -> Vec<String> {
        let ignoring = &self.sightings.ignoring;
        // A line such as `name/` matches only a directory, and the pins by path do not say which are directories.
        let mut directories = BTreeSet::new();
        for (key, above) in ignoring.pins.paths() {
            let pins = ignoring.pins.names_in(*key).filter(|(_, pin)| pin.is_directory);
            directories.extend(pins.map(|(name, _)| above.join(name)));
        }
        let only_pinned = ignoring
            .pinned
            .here
            .pins()
            .iter()
            .filter(|(path, _)| ignoring.here.by(path, directories.contains(*path)).is_none());
        let mut lines: Vec<_> = only_pinned
            .clone()
            .take(NAMED_MAX)
            .map(|(path, rule)| {
                // No line can express some names.
                let release = match line_for(path) {
                    Some(line) => format!("run `pickbox rule set {} unignore=always`", shell_word(line)),
                    None => "turn that line into a comment afterwards".to_owned(),
                };
                let why = if rule.is_presumed() {
                    format!("it may have been ignored by {rule}")
                } else {
                    format!("{rule} ignored it until that rule was lost or a directory above it was moved")
                };
                format!(
                    "{path}: stays on this host, because {why}. Add a line for this path to the ignore file. To \
                     replicate it, {release}"
                )
            })
            .collect();
        if let more @ 1.. = only_pinned.count() - lines.len() {
            lines
                .push(format!("{more} more files stay on this host although no line matches them"));
        }
        lines
    }
}
