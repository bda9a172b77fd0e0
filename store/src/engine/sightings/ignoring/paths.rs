//! Says which rule ignores a path, in the log and on this disk.
//!
//! The rules belong to directories, and are turned into rules by path when they are needed. There are two such sets,
//! `agreed` for the log and `here` for this disk, because a directory has two paths while its rename is under way.
//! `pinned` has both together with the *pins*, the names that stay ignored on this host although they have lost their
//! rule.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pickbox_types::ignored::{BadLine, IGNORE_FILE, IGNORE_FILES_MAX, Ignored, RuleRef};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::FileId;

use crate::engine::fatal::Fatal;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// The line that ignores a path of the log, if one does. STATUS, WHY and refusals name it.
    pub(in crate::engine) fn ignored_in_log(
        &mut self,
        path: &RelPath,
        is_dir: bool,
    ) -> Result<Option<RuleRef>, Fatal> {
        if self.sightings.ignoring.is_empty() {
            return Ok(None);
        }
        self.refresh_rules()?;
        Ok(self.sightings.ignoring.pinned.agreed.by(path, is_dir))
    }

    /// The line that ignores a path of this disk, if one does.
    pub(in crate::engine) fn ignored_here(
        &mut self,
        path: &RelPath,
        is_dir: bool,
    ) -> Result<Option<RuleRef>, Fatal> {
        let mut rule = None;
        if !self.sightings.ignoring.is_empty() {
            self.refresh_rules()?;
            rule = self.sightings.ignoring.pinned.here.by(path, is_dir);
        }
        // A line or a pin goes first, so that no wait begins for a name of rpm that is ignored anyway.
        if rule.is_none()
            && let Some(work_file) = self.work_file_at_or_above(path, is_dir)?
        {
            // The files that dpkg and rpm make while they unpack are ignored without a line, or hosts that upgrade at
            // once would rename and delete each other's. Those that the log has stay replicated, so `ignored_in_log`
            // has no such case. A user's file may have a name like rpm's, so that is ignored only for a while, which
            // begins here. The watcher, a walk and the cut of a service all ask here, so no such file is missed.
            self.note_work_file(work_file)?;
            rule = Some(RuleRef::of_work_files());
        }
        Ok(rule)
    }

    /// Tells the watcher the rules and pins of this disk, so that it passes over ignored paths.
    pub(super) fn send_rules_to_watcher(&mut self) {
        let here = self.sightings.ignoring.pinned.here.clone();
        self.out.push_back(Outgoing::Watch(WatchRequest::Ignore(here)));
    }

    /// Notes that a directory of this disk has another path, or stands for another one of the log.
    pub(in crate::engine) fn rules_moved(&mut self, row: &Placed) {
        if self.sightings.ignoring.is_empty() {
            return;
        }
        // Only the move of a directory with an ignore file in or below it changes the paths of rules. `dirs` goes by
        // the log, so it lacks a new directory into which such a one was moved. The search for pins after its move
        // makes the rules stale then (`pin_below`).
        let has_rules_below =
            row.base.as_ref().is_some_and(|base| self.sightings.ignoring.dirs.contains(&base.id));
        self.sightings.ignoring.stale |= has_rules_below;
    }

    /// Makes the rules by path anew if they are stale, and sends them to the watcher if they changed.
    pub(super) fn refresh_rules(&mut self) -> Result<(), Fatal> {
        if !std::mem::take(&mut self.sightings.ignoring.stale) {
            return Ok(());
        }
        let mut agreed = BTreeMap::new();
        let mut here = BTreeMap::new();
        let mut dirs = BTreeSet::new();
        // If there are too many ignore files, the oldest count: `files` is sorted by the ids of the log, so they are
        // the same on all hosts. The others ignore nothing, and `status` says so.
        let files: Vec<_> = self
            .sightings
            .ignoring
            .files
            .values()
            .take(IGNORE_FILES_MAX)
            .map(|file| (file.dir, file.rules.clone()))
            .collect();
        for (dir, rules) in files {
            // `row_of` gives the same for the top of the folder, so that test only saves a call.
            let local = if dir == FileId::ROOT { Some(LocalId::ROOT) } else { self.row_of(dir)? };
            if let Some(path) = self.index.path_of(dir)? {
                if local.is_none() {
                    // The log's directory has no row yet. A directory of this disk at that path is about to become that
                    // one, so its files must not be sent meanwhile. Rules of a directory that is here go first.
                    here.entry(path.clone()).or_insert_with(|| rules.clone());
                }
                agreed.insert(path, rules.clone());
            }
            if let Some(local) = local
                && let Some(path) = self.path_of_row(local)?
                // A directory that lost its name still has the same path. Its rules apply there while the path has no
                // others, so that what they cover stays ignored. They replace others only if the path still leads to
                // this directory (`is_standing`), or the files of the one that is there would lose their protection.
                && (!here.contains_key(&path) || self.is_standing(local)?)
            {
                here.insert(path, rules);
            }
            // A move of this directory, or of any above it, makes the rules stale again.
            let mut at = dir;
            while dirs.insert(at) {
                let Some(record) = self.index.record(at)? else { break };
                at = record.parent;
            }
        }
        self.sightings.ignoring.agreed = Arc::new(Ignored::new(agreed));
        self.sightings.ignoring.here = Arc::new(Ignored::new(here));
        self.sightings.ignoring.dirs = dirs;
        self.refresh_pins()
    }

    /// The lines of STATUS about ignore files that are not fully in force, and about directories that are kept for
    /// ignored files.
    pub(in crate::engine) fn ignore_lines(&mut self) -> Result<Vec<String>, Fatal> {
        let mut lines = Vec::new();
        self.refresh_rules()?;
        let agreed = self.sightings.ignoring.agreed.clone();
        for (dir, rules) in agreed.files() {
            let file = dir.join(&Name::made(IGNORE_FILE.to_owned()));
            if rules.text().is_none() {
                lines.push(format!(
                    "{file}: is still being fetched; changes in its directory wait until it \
                     arrives"
                ));
            }
            if rules.is_undecodable() {
                lines.push(format!(
                    "{file}: cannot be decoded, because it is binary, damaged, or a mix of UTF-8 and UTF-16. New \
                     files below its directory are not replicated until you save it as UTF-8"
                ));
            }
            for BadLine { line, why } in rules.bad() {
                lines.push(match line {
                    0 => format!("{file}: its rules are not applied: {why}"),
                    line => format!("{file}:{line}: invalid rule: {why}"),
                });
            }
        }
        let files = self.sightings.ignoring.files.len();
        if files > IGNORE_FILES_MAX {
            lines.push(format!(
                "there are {files} {IGNORE_FILE} files, but only {IGNORE_FILES_MAX} are \
                 applied: merge or remove some"
            ));
        }
        for id in self.sightings.ignoring.kept.clone() {
            let Some(row) = self.row(id)? else { continue };
            // A directory that the log has again is no longer kept just for its ignored files.
            let is_back = match &row.base {
                Some(base) => self.index.record(base.id)?.is_some(),
                // Without a base it is being sent as a new directory.
                None => true,
            };
            if is_back {
                self.sightings.ignoring.kept.remove(&id);
            } else if let Some(path) = self.path_of_row(id)? {
                lines.push(format!(
                    "{path}: was deleted on another host, but is kept here because it \
                     contains ignored files"
                ));
            }
        }
        // *Spared* files are ignored but stay in the log, because old versions misread their rule and would send them
        // again.
        lines.extend(self.spared_line()?);
        lines.extend(self.pin_lines());
        lines.extend(self.trail_lines()?);
        Ok(lines)
    }
}
