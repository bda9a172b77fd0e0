//! Withholds the files that may have been pinned, on a host that cannot vouch for its pins.
//!
//! A *pin* keeps a file ignored on this host after it has lost its rule, as by a rename of its directory. Such a file
//! may be a secret, and nothing tells it from one that was never sent once its pin is lost. So when the log is applied,
//! the folder is searched, and each old entry that the log never had gets a pin without a rule. The rule `unignore`
//! decides about it as about any other. The search is a [gap](super::gaps) until it is complete: each entry that the
//! watcher reports meanwhile is judged on the spot.
//!
//! An *adoption* is the comparison of an existing folder with the log, when a host joins with files.
//!
//! `certainly_by` counts only real lines, while `by` also matches everything below an ignore file that is still being
//! fetched.

use std::sync::Arc;

use pickbox_fs::{Dir, Found};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::ignored::work_files::rpm_digits;
use pickbox_types::ignored::{IGNORE_FILE, Ignored, Rules, is_ignore_file, is_own};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::ChangeNote;
use pickbox_types::record::Body;
use pickbox_types::rules::Unignoring;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use pickbox_types::writers::Reach;
use serde::{Deserialize, Serialize};

use super::departed::FormerPath;
use super::departures::{MovedBy, Pinning};
use super::gaps::Unsearched;
use super::pins::DirectoryKey;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::was_there;
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// The row of the engine's table with the [`PinLoss`]. It exists until the search is complete and its pins are stored.
const LOSS_ROW: &str = "pins_lost";
/// Former versions of a path that are compared, the newest first.
const VERSIONS_MAX: usize = 64;

/// What is left of the knowledge about ignored files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum Lost {
    /// The pins are gone. Any file may have had one.
    Pins,
    /// The pins are there, but not the rows. The pins may be outdated, and no move since the last run is known. So only
    /// files that a known rule may have covered are withheld, and an ordinary rejoin needs no decision.
    Rows,
    /// The state directory is new, and the folder has the mark of the member with this number. If that is another host,
    /// the folder is a copy, and this host never had pins.
    StateOf(u64),
}

/// A loss whose search is not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PinLoss {
    lost: Lost,
    /// When it was noticed, by the clock that stamps files.
    since: Time,
}

impl PinLoss {
    /// Whether an entry may be from before the loss.
    fn may_predate(self, stat: &Stat, now: Time) -> bool {
        // Without a birth time, a write makes an old file look new.
        let has_no_age = stat.btime == Time::default();
        // The clock was set back. The margin tolerates a correction of up to a second, which would otherwise withhold a
        // file that was just made.
        let is_from_the_future = stat.btime.secs > now.secs.saturating_add(1);
        // `was_there` compares its birth time with the loss. In the two other cases that proves nothing, and an old
        // secret would pass as a new file and be sent.
        was_there(stat, self.since) || has_no_age || is_from_the_future
    }
}

/// What the search does with an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Suspicion {
    /// It is replicated as usual. The entries of a directory are judged one by one.
    None,
    /// A rule ignores it, or it is no part of the folder.
    Ignored,
    /// It may have had a pin, and gets one until the admin decides.
    Withheld,
}

/// Why an entry that the rules leave in doubt cannot be a secret that a lost pin kept back.
#[derive(Clone, Copy, Debug)]
enum NeedsNoPin {
    /// Nothing of another file system is replicated.
    MountPoint,
    /// It was made after the pins were lost, so it had none.
    MadeAfterLoss,
    /// SQLite's journals and write-ahead logs are never sent by themselves. Their database is judged instead.
    SideFile,
    /// It is, or holds, a replicated file that a user has moved.
    MovedHere,
    /// The log has or had this version at this path, so the cluster knows it already.
    VersionOfLog,
}

impl Engine {
    /// Notes a loss at a start; durable with its checkpoint.
    pub(in crate::engine) fn note_pin_loss(&mut self, lost: Lost) -> Result<(), Fatal> {
        let note = PinLoss { lost, since: wall_time(&self.disk.folder) };
        self.set_meta(LOSS_ROW, &postcard::to_vec(&note).map_err(|_| Fatal::Encode)?)
    }

    /// Takes up the search that this start or a former one has noted.
    pub(super) fn load_pin_loss(&mut self) -> Result<(), Fatal> {
        self.sightings.ignoring.loss =
            self.meta(LOSS_ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        if self.sightings.ignoring.loss.is_some() {
            // The whole folder is one gap. `search` needs some former path, but its rules are not asked. `by` is only
            // for homes, which this search does not make, and `seen_ms` only for a top that can lose its row.
            self.sightings.ignoring.gaps.keep(Unsearched {
                top: DirectoryKey::ROOT,
                from: vec![FormerPath::new(RelPath::root(), Arc::default())],
                by: MovedBy::User,
                pinning: Pinning::Unvouched,
                gaps: vec![RelPath::root()],
                seen_ms: 0,
            });
        }
        Ok(())
    }

    /// Goes on with the search, and ends the loss once the pins are stored that replace the lost ones.
    pub(in crate::engine) fn search_after_pin_loss(&mut self) -> Result<(), Fatal> {
        // Until the log is applied, files that the cluster has would look as if it never had them.
        if self.sightings.ignoring.loss.is_none() || !self.is_live() {
            return Ok(());
        }
        self.refresh_rules()?;
        // The search needs the rules, or it would pin files that a line ignores. It can wait: nothing below an ignore
        // file is sent while that is being fetched.
        let has_rules = !self.misses_rules();
        self.search_gaps_of(|rest| has_rules && rest.pinning == Pinning::Unvouched)?;
        // The check calls this again, for the directories that could not be listed.
        self.check_pins_soon();
        if self.sightings.ignoring.gaps.has_unvouched() {
            return Ok(());
        }
        // The file of the pins is written even if nothing is pinned. If it stayed damaged, each start would note a new
        // loss.
        self.sightings.ignoring.pins.mark_unsaved();
        self.save_pins();
        if !self.sightings.ignoring.pins.is_unsaved() {
            self.sightings.ignoring.loss = None;
            // This only makes the next tick commit the index. The removal of the row is durable with the next
            // checkpoint, and a start before that repeats the search.
            self.lifecycle.index_changed = true;
            self.drop_meta(LOSS_ROW)?;
        }
        Ok(())
    }

    /// Judges an entry of the directory with the row `parent`. In doubt it is withheld.
    pub(super) fn suspicion_of(
        &self,
        parent: Option<LocalId>,
        path: &RelPath,
        kind: Kind,
    ) -> Result<Suspicion, Fatal> {
        let (Some(loss), Some((above, name))) = (self.sightings.ignoring.loss, path.split()) else {
            return Ok(Suspicion::None);
        };
        let is_directory = kind == Kind::Directory;
        // These need no pin: the path is Pickbox's own, or it is ignored anyway. `Ignored` only keeps the search from
        // entering them.
        if is_own(path)
            // The work files of package managers are ignored without a line. But a name of rpm is ignored only for a
            // while, so it may have needed a pin.
            || (rpm_digits(name.as_bytes()).is_none() && self.is_work_file(path, is_directory)?)
            // Only a real line counts. An entry that merely awaits an ignore file would get no pin, and be sent later.
            || self.sightings.ignoring.here.certainly_by(path, is_directory).is_some()
            // In a directory of another writer, this host's changes are set aside, which takes them out of the folder,
            // and are never sent. `Reach::Entry` leaves out the directories above it, whose other entries have to be
            // judged.
            || self.writers.fence_at(path, Reach::Entry).is_some()
        {
            return Ok(Suspicion::Ignored);
        }
        let is_logged = self.index.resolve(path)?.is_some();
        let may_have_had_pin = match self.unignoring(path, is_directory) {
            // With `unignore=always`, the admin has released such files already.
            Unignoring::Always => false,
            // This is the default: only an edit of the ignore file releases a file. A path that the log has is
            // replicated, so another content there is taken for an edit, and becomes a conflict copy. A pin would keep
            // that edit from the cluster until the admin decides. The price is that a secret at such a path is sent.
            Unignoring::Edit => !is_logged,
            // With `unignore=never`, the admin has declared it a secret. That must not spread as a conflict copy
            // either. But a directory of the log is judged entry by entry.
            Unignoring::Never => !(is_logged && is_directory),
        };
        let has_row = parent.map_or(Ok(None), |id| self.row_at(id, &name))?.is_some();
        // An entry with a row was not ignored. A special file is never sent, and an ignore file always is.
        if !may_have_had_pin || has_row || kind == Kind::Special || is_ignore_file(&name) {
            return Ok(Suspicion::None);
        }
        // If the pins themselves are there, only a file that a rule may have covered is in doubt. Withholding all
        // others would make each ordinary rejoin wait for the admin.
        if !self.has_lost_all_pins(loss.lost) && !self.may_have_had_rule(path, is_directory)? {
            return Ok(Suspicion::None);
        }
        let found = Found::from(self.disk.folder.dir(&above))
            .and_then(|dir| dir.look(&name).map(|stat| (dir, stat)));
        let is_withheld = match found {
            Found::Present((dir, stat)) => {
                self.why_needs_no_pin(loss, &dir, &name, path, &stat)?.is_none()
            }
            // It may have moved on, and be found again.
            Found::Absent | Found::Unknown(_) => true,
        };
        Ok(if is_withheld { Suspicion::Withheld } else { Suspicion::None })
    }

    /// Why an entry that the rules leave in doubt is not withheld after all. `None` if it is.
    fn why_needs_no_pin(
        &self,
        loss: PinLoss,
        dir: &Dir,
        name: &Name,
        path: &RelPath,
        stat: &Stat,
    ) -> Result<Option<NeedsNoPin>, Fatal> {
        Ok(if stat.dev != self.disk.folder.identity().dev {
            Some(NeedsNoPin::MountPoint)
        } else if !loss.may_predate(stat, wall_time(&self.disk.folder)) {
            Some(NeedsNoPin::MadeAfterLoss)
        } else if dir.database_beside(name).surely_exists() {
            Some(NeedsNoPin::SideFile)
        } else if self.is_or_has_known_inode(dir, name, stat)? {
            Some(NeedsNoPin::MovedHere)
        } else if self.is_version_of_log(dir, name, path, stat)? {
            Some(NeedsNoPin::VersionOfLog)
        } else {
            None
        })
    }

    /// Whether any file may have had a pin. Otherwise only those count that a known rule may have covered.
    fn has_lost_all_pins(&self, lost: Lost) -> bool {
        match lost {
            Lost::Pins => true,
            Lost::Rows => false,
            // A folder with the mark of another host is a copy, for which this host never had pins. That is certain
            // only if the number is that of a member with another id and another name: a host that joins again may get
            // a new id while its former one is still listed. A number that no member has may have been this host's too.
            Lost::StateOf(number) => !self.index.members().members.iter().any(|member| {
                member.id.get() == number && member.id != self.me && member.name != self.name
            }),
        }
    }

    /// Whether a rule may have covered a path: at a former place of its directory, or in a former ignore file.
    fn may_have_had_rule(&self, path: &RelPath, is_directory: bool) -> Result<bool, Fatal> {
        let Some((parent, name)) = path.split() else { return Ok(false) };
        let mut files = self.sightings.ignoring.files.values();
        // A line such as `/site/.env` spells out a directory, and stops matching when that moves. Former paths are not
        // known, so it is enough that such a line has this name, and that a directory above may have moved.
        let mut may_have_left_rule =
            files.any(|file| file.rules.names_in_subdirectory(&name, is_directory));
        let mut has_moved = false;
        for above in std::iter::successors(Some(parent), |below| Some(below.split()?.0)) {
            let id = self.index.resolve(&above)?;
            let record = id.map_or(Ok(None), |id| self.index.record(id))?;
            // A directory may have moved if the log lacks it, or if it got its name after its creation. The root never
            // moves.
            has_moved |= !above.is_root()
                && id.zip(record).is_none_or(|(id, record)| record.named > id.index);
            for rules in self.former_rules_in(&above)? {
                may_have_left_rule |= rules.names_in_subdirectory(&name, is_directory);
                let alone = Ignored::new([(above.clone(), Arc::new(rules))].into());
                if alone.by(path, is_directory).is_some() {
                    return Ok(true);
                }
            }
        }
        Ok(has_moved && may_have_left_rule)
    }

    /// The former ignore files of a directory, as far as this host has them.
    fn former_rules_in(&self, directory: &RelPath) -> Result<Vec<Rules>, Fatal> {
        let file = directory.join(&Name::made(IGNORE_FILE.to_owned()));
        let rows = self.index.newest_history(&HistoryFilter::Path(&file), VERSIONS_MAX)?;
        let texts = rows.iter().filter_map(|row| match row.body {
            Body::File { content, .. } => self.kept_rule_bytes(content),
            Body::Directory | Body::Symlink { .. } => None,
        });
        Ok(texts.map(|text| Rules::parse(&text)).collect())
    }

    /// Whether an entry, or one below it, has a row. It was moved there, and a pin would make that a deletion on the
    /// other hosts. What cannot be listed may hold such an entry, so it counts too. That releases nothing in it: the
    /// search then enters the directory, and what it cannot list stays a gap until it can be judged.
    fn is_or_has_known_inode(&self, parent: &Dir, name: &Name, stat: &Stat) -> Result<bool, Fatal> {
        let row = self.tables()?.of_inode(stat.ino)?;
        // Inode numbers are used again. Without `same_inode`, a secret could pass for a replicated file and be sent.
        if row.map_or(Ok(None), |id| self.seen_stat(id))?.is_some_and(|seen| seen.same_inode(stat))
        {
            return Ok(true);
        }
        // An adoption begins without rows, so a pin turns no move into a deletion, and the look inside is skipped.
        if stat.kind != Kind::Directory || self.lifecycle.adoption.is_some() {
            return Ok(false);
        }
        let listed = Found::from(parent.open_dir(name))
            .and_then(|dir| dir.names().map(|names| (dir, names)));
        let Found::Present((dir, names)) = listed else { return Ok(listed.may_exist()) };
        for name in names {
            let is_known = match dir.look(&name) {
                Found::Present(stat) => self.is_or_has_known_inode(&dir, &name, &stat)?,
                found => found.may_exist(),
            };
            if is_known {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether an entry of a folder that is being adopted is one that the log has or had at this path. The adoption
    /// brings it up to date.
    fn is_version_of_log(
        &self,
        dir: &Dir,
        name: &Name,
        path: &RelPath,
        stat: &Stat,
    ) -> Result<bool, Fatal> {
        // Only a host that joins again with its former folder has the log's files without rows. Elsewhere they have
        // rows, and are never judged here.
        if !self.adopts_former() {
            return Ok(false);
        }
        let current = self.index.resolve(path)?.map_or(Ok(None), |id| self.index.record(id))?;
        let ended = self.index.ended_at(path)?;
        // It left the cluster by a rule, and each host has kept its own file. If its old version counted, that file
        // would get no pin, and the adoption would treat a private file as a replicated one.
        let was_untracked =
            ended.first().is_some_and(|change| change.more.note == Some(ChangeNote::Untracked));
        // If the log has a file at that path again, the path is replicated, and the versions count.
        if was_untracked && current.is_none() {
            return Ok(false);
        }
        // `ended` has the states that the tree had at this path, as far back as the exact past reaches. The history is
        // pruned separately, and also has the versions that lost a conflict. A file of the former folder may be in
        // either.
        let kept = self.index.newest_history(&HistoryFilter::Path(path), VERSIONS_MAX)?;
        let former = ended.into_iter().filter_map(|change| change.before);
        let mut versions = current
            .into_iter()
            .map(|record| (record.body, record.attributes.mtime))
            .chain(former.map(|state| (state.body, state.attributes.mtime)))
            .chain(kept.into_iter().map(|row| (row.body, row.attributes.mtime)));
        let read = match stat.kind {
            // The log has had files below it. It is not pinned as a whole, which would keep those from being brought up
            // to date, and its entries are judged one by one.
            Kind::Directory if self.index.has_history_below(path)? => return Ok(true),
            Kind::Directory => Found::Present(Body::Directory),
            Kind::Symlink => {
                Found::from(dir.read_link(name)).map(|(_, target)| Body::Symlink { target })
            }
            // Reading a large file would hold up the engine, so its size and time have to do.
            _ if stat.size > INLINE_BYTES_MAX => {
                let has_size = |body| matches!(body, Body::File { size, .. } if size == stat.size);
                return Ok(versions.any(|(body, mtime)| has_size(body) && mtime == stat.mtime));
            }
            _ => Found::from(dir.read_small(name, INLINE_BYTES_MAX)).map(|(stat, bytes)| {
                Body::File { size: stat.size, content: ContentId::of(&bytes.unwrap_or_default()) }
            }),
        };
        Ok(read.is_surely(|own| versions.any(|(body, _)| body == *own)))
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::Folder;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_birth_between_the_loss_and_now_makes_an_entry_new(
            [born, written, since, now] in prop::array::uniform4(0..12_i64),
        ) {
            let home = tempfile::tempdir().unwrap();
            let time = |secs| Time { secs, nanos: 0 };
            let stat = *Folder::open(home.path()).unwrap().identity();
            let stat = Stat { btime: time(born), ctime: time(written), ..stat };
            let loss = PinLoss { lost: Lost::Pins, since: time(since) };
            let is_new = (since.max(1)..=now + 1).contains(&born);
            prop_assert_eq!(loss.may_predate(&stat, time(now)), !is_new);
        }
    }
}
