//! Holds deletions until a person decides, and lists them. Their states are in
//! [`crate::engine::deletions::held_deletions`].

use std::collections::BTreeSet;

use crate::breaker::Verdict;
use crate::engine::deletions::held_deletions::chosen;
use crate::engine::disk::state_dir::files_called;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::ports::{Answer, HoldChoice, HoldLine};
use crate::engine::state::Engine;
use crate::folder::{FolderError, Kind, NewFile, Properties, Stat};
use crate::name::Name;
use crate::node_status::HeldOverwrites;
use crate::placed::{Hold, HoldNote, LocalId, Placed, Seen};
use crate::record::Body;
use crate::time::Time;
use crate::xattr::Xattrs;

/// Inodes of deleted files that are kept. A moved file beyond that counts as deleted and created.
const GONE_MAX: usize = 262_144;
/// The beginning of the file name that stores the number of the last hold.
const NUMBER_FILE: &str = "holds.";
/// Paths that are listed of a hold.
const PATHS_MAX: usize = 5;

impl Engine {
    /// The comparison says that a file was deleted here: adds its row to the deletions, or to the outbox.
    pub(in crate::engine) fn vanished_for_good(&mut self, id: LocalId, row: &Placed) {
        match row.hold {
            Some(Hold::Approved | Hold::OverwriteApproved) => self.pending.approve_deletion(id),
            Some(Hold::Held(note) | Hold::Overwrite(note)) => {
                self.deletions.held.note_hold(note);
                self.pending.hold(id, note.number);
            }
            None => {
                let is_first = self.pending.weighing_count() == 0;
                self.pending.check_deletion(id);
                if is_first && self.pending.is_weighing(id) {
                    self.deletions.held.begin_fresh(self.clock.now_ms);
                }
            }
        }
    }

    /// Stores the inode of a deleted file, because it may turn up elsewhere.
    pub(in crate::engine) fn remember_gone(&mut self, id: LocalId, row: &Placed) {
        let Some(Seen { stat, body, .. }) = &row.seen else { return };
        if stat.btime != Time::default() && self.deletions.held.gone.len() < GONE_MAX {
            let is_as_base = body.as_ref() == row.base.as_ref().map(|base| &base.view.body)
                && self.certain_content(id, row).is_some()
                && self.scrubs.doubts.risk(id).is_none();
            let ctime = is_as_base.then_some(stat.ctime);
            self.deletions.held.gone.insert(stat.ino, (id, stat.btime, ctime));
        }
    }

    /// The row of a deleted file with this inode: the file was moved.
    pub(in crate::engine) fn gone_as(
        &self,
        stat: &Stat,
    ) -> Result<Option<(LocalId, Placed)>, Fatal> {
        let Some((id, btime, _)) = self.deletions.held.gone.get(&stat.ino).copied() else {
            return Ok(None);
        };
        if btime != stat.btime || !self.pending.is_weighing(id) {
            return Ok(None);
        }
        Ok(self
            .row(id)?
            .filter(|row| row.seen.is_none() && is_kind(row, stat))
            .map(|row| (id, row)))
    }

    /// Reads the number of the last hold, which is in the name of a file in the state directory. Rows do not have it
    /// any more when the hold is decided.
    pub(in crate::engine) fn load_hold_number(&mut self) -> Result<(), Fatal> {
        let names = files_called(&self.disk.state.dir()?, NUMBER_FILE)?;
        let numbers = names.iter().filter_map(|name| {
            str::from_utf8(name.as_bytes()).ok()?.strip_prefix(NUMBER_FILE)?.parse().ok()
        });
        self.deletions.held.last = numbers.max().unwrap_or(0);
        Ok(())
    }

    fn remember_number(&self, number: u32) -> Result<(), Fatal> {
        let root = self.disk.state.dir()?;
        let former = files_called(&root, NUMBER_FILE)?;
        let name = Name::made(format!("{NUMBER_FILE}{number}"));
        let file = NewFile { bytes: &[], properties: Properties::OURS, xattrs: Xattrs::NONE };
        match root.write_new(&name, file) {
            Err(FolderError::NoSpace(_)) => return Ok(()),
            made => made?,
        };
        former.iter().try_for_each(|name| root.unlink(name))?;
        Ok(())
    }

    /// The hold that takes further changes.
    pub(super) fn open_hold(&mut self) -> Result<HoldNote, Fatal> {
        let former = self.deletions.held.last;
        let note = self.deletions.held.hold_for(
            &self.pending,
            self.clock.now_ms,
            wall_ms(&self.disk.folder),
        );
        if note.number > former {
            self.remember_number(note.number)?;
        }
        self.deletions.held.note_hold(note);
        Ok(note)
    }

    /// Those of these deletions that are overwrites in effect, if they are most of them.
    fn replaced_among(&self, rows: &BTreeSet<LocalId>) -> Result<BTreeSet<LocalId>, Fatal> {
        let mut replaced = BTreeSet::new();
        for id in rows.iter().filter(|_| self.has_brake()) {
            if let Some(row) = self.row(*id)?
                && let Some(base) = &row.base
                && self.has_made_way(base.id, &row)?
            {
                replaced.insert(*id);
            }
        }
        Ok(if replaced.len() * 2 > rows.len() { replaced } else { BTreeSet::new() })
    }

    /// Holds deletions, and those that passed before but are not proposed yet.
    pub(in crate::engine) fn hold(&mut self, mut rows: BTreeSet<LocalId>) -> Result<(), Fatal> {
        // If a proposal in flight fails, its deletions are weighed again.
        rows.extend(self.pending.recall_passed());
        let (note, replaced) = (self.open_hold()?, self.replaced_among(&rows)?);
        if !replaced.is_empty() {
            self.deletions.held.note_overwrites(note);
        }
        for id in rows {
            self.pending.hold(id, note.number);
            let Some(mut row) = self.row(id)? else { continue };
            row.hold =
                Some(if replaced.contains(&id) { Hold::Overwrite(note) } else { Hold::Held(note) });
            self.set_row(id, Some(&row))?;
        }
        if let Some(held) = self.deletions.held.holds.get_mut(&note.number) {
            held.escaped.append(&mut self.deletions.held.escaped);
        }
        let rows = self.pending.held_in(note.number).count();
        self.metrics.counters.holds += 1;
        log::error!("event=deletions_held hold={} count={rows}", self.hold_name(note.number));
        Ok(())
    }

    /// The name of a hold for people. It is unique in the cluster and begins with the node that has the hold.
    pub(in crate::engine) fn hold_name(&self, number: u32) -> String {
        format!("{}-{number}", self.name)
    }

    /// All holds, the oldest first.
    pub(in crate::engine) fn holds(&self) -> Result<Vec<HoldLine>, Fatal> {
        let mut lines = Vec::new();
        for number in self.pending.holds() {
            let Some(held) = self.deletions.held.holds.get(&number) else { continue };
            let since_ms = held.since_ms;
            let (mut files, mut directories, mut paths) = (0, 0, Vec::new());
            let mut overwritten = 0;
            for id in self.pending.held_in(number) {
                let Some(row) = self.row(id)? else { continue };
                overwritten += u64::from(is_overwritten(&row));
                if row.base.as_ref().is_some_and(|base| base.view.body == Body::Directory) {
                    directories += 1;
                    continue;
                }
                files += 1;
                if paths.len() < PATHS_MAX {
                    paths.extend(self.path_of_row(id)?);
                }
            }
            let id = self.hold_name(number);
            let node = self.name.clone();
            let overwrites = (overwritten > 0).then(|| HeldOverwrites {
                id: id.clone(),
                files: overwritten,
                undo_since: self.deletions.overwrites.count.brake.worst().map(|(at, _)| at.get()),
            });
            lines.push(HoldLine { id, node, since_ms, files, directories, paths, overwrites });
        }
        Ok(lines)
    }

    fn chosen_rows(&self, choice: &HoldChoice) -> Result<BTreeSet<LocalId>, String> {
        // The holds of the former run are found again when the log has been replayed.
        if !self.is_live() {
            return Err(format!(
                "{} has just started, and lists its held deletions only after it has caught up with the cluster. \
                 Nothing was changed. Try again when `pickbox held` shows them",
                self.name
            ));
        }
        let holds = chosen(&self.pending, choice, &self.name)?;
        Ok(holds.into_iter().flat_map(|number| self.pending.held_in(number)).collect())
    }

    /// Whether a held row is an overwrite.
    pub(in crate::engine) fn is_held_overwrite(&self, id: LocalId) -> bool {
        // If the index fails, the next step of the engine fails too.
        self.row(id).is_ok_and(|row| row.as_ref().is_some_and(is_overwritten))
    }

    /// The answer to a decision about these rows.
    fn decided_answer(&self, rows: &BTreeSet<LocalId>) -> Answer {
        let count = rows.len();
        if rows.iter().any(|id| self.is_held_overwrite(*id)) {
            Answer::OverwritesDecided { count }
        } else {
            Answer::Decided { count }
        }
    }

    /// Proposes held changes, as a person decided.
    pub(in crate::engine) fn approve(&mut self, choice: &HoldChoice) -> Result<Answer, Fatal> {
        let rows = match self.chosen_rows(choice) {
            Ok(rows) => rows,
            Err(why) => return Ok(Answer::NoHold(why)),
        };
        let (count, answer) = (rows.len(), self.decided_answer(&rows));
        for id in rows {
            self.pending.forget_deletion(id);
            let Some(mut row) = self.row(id)? else { continue };
            row.hold =
                Some(if is_overwritten(&row) { Hold::OverwriteApproved } else { Hold::Approved });
            self.set_row(id, Some(&row))?;
            self.settle(id)?;
        }
        self.deletions.held.breaker.forget();
        if matches!(answer, Answer::OverwritesDecided { .. }) {
            self.overwrites_decided(Verdict::Pass);
            log::warn!("event=overwrites_approved count={count}");
        } else {
            log::warn!("event=deletions_approved count={count}");
        }
        Ok(answer)
    }

    /// Places the cluster's versions of held files again, as a person decided.
    pub(in crate::engine) fn reject(&mut self, choice: &HoldChoice) -> Result<Answer, Fatal> {
        let rows = match self.chosen_rows(choice) {
            Ok(rows) => rows,
            Err(why) => return Ok(Answer::NoHold(why)),
        };
        let (count, answer) = (rows.len(), self.decided_answer(&rows));
        let mut deepest_first = Vec::with_capacity(count);
        for id in rows {
            self.pending.forget_deletion(id);
            match self.row(id)? {
                Some(row) if row.seen.is_some() => self.reject_overwrite(id, row)?,
                Some(row) => deepest_first.push((std::cmp::Reverse(self.depth(&row)?), id)),
                None => {}
            }
        }
        deepest_first.sort_unstable();
        for (_, id) in deepest_first {
            // A file of the log without a row is placed.
            self.set_row(id, None)?;
        }
        self.deletions.held.breaker.forget();
        if matches!(answer, Answer::OverwritesDecided { .. }) {
            self.overwrites_decided(Verdict::Hold);
            log::warn!("event=overwrites_rejected count={count}");
        } else {
            log::warn!("event=deletions_rejected count={count}");
        }
        Ok(answer)
    }
}

fn is_overwritten(row: &Placed) -> bool {
    matches!(row.hold, Some(Hold::Overwrite(_)))
}

/// Whether a row and an inode are both files, directories or symlinks.
fn is_kind(row: &Placed, stat: &Stat) -> bool {
    let Some(base) = &row.base else { return false };
    match base.view.body {
        Body::Directory => stat.kind == Kind::Directory,
        Body::File { .. } => stat.kind == Kind::File,
        Body::Symlink { .. } => stat.kind == Kind::Symlink,
    }
}
