//! Gives files the numbers that their accounts have now. A correction is made in place and changes no words of a row, so
//! it is independent of the log, of unsent edits and of cuts.

use pickbox_fs::{Dir, FolderError};
use pickbox_types::access_list::{AccessList, Lists, Principal, RIGHTS};
use pickbox_types::name::Name;
use pickbox_types::owner::{AccountKind, Ids};
use pickbox_types::record::Attributes;
use pickbox_types::stat::{Kind, Stat};

use super::Owners;
use super::backlog::Delay;
use super::census::AccountUse;
use super::verdicts::Verdict;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::row_view::is_unchanged;
use crate::engine::sightings::attributes::AttributesUnknown;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};
use crate::sqlite::files::may_be_database;

/// Rows that one pass searches.
const SEARCHED_PER_PASS: usize = 1_024;
/// Files that one pass corrects.
const CORRECTED_PER_PASS: usize = 128;

impl From<AttributesUnknown> for Delay {
    fn from(unknown: AttributesUnknown) -> Self {
        match unknown {
            AttributesUnknown::Changed => Self::Busy,
            AttributesUnknown::Failed(errno) => Self::Failed(errno),
        }
    }
}

impl From<FolderError> for Delay {
    fn from(error: FolderError) -> Self {
        AttributesUnknown::from(error).into()
    }
}

impl Owners {
    /// The uses of a row for which its file may have wrong numbers.
    fn doubtful_uses(&self, row: &Placed) -> Vec<AccountUse> {
        let mut uses = self.uses(row);
        uses.retain(|used| {
            self.verdicts.get(used).is_some_and(|it| it.is_wrong)
                || self.stand_ins.is_renumbered(used)
        });
        uses
    }
}

impl Engine {
    /// Follows the accounts of this host.
    pub(in crate::engine) fn owners_pass(&mut self) -> Result<(), Fatal> {
        self.review_accounts();
        self.save_stand_ins();
        if self.disk.owners.backlog.is_empty() || !self.may_correct() {
            return Ok(());
        }
        self.search_wrong_rows()?;
        for _ in 0..CORRECTED_PER_PASS {
            let Some(id) = self.disk.owners.backlog.next(self.clock.now_ms) else { break };
            let delay = self.correct_row(id)?;
            self.disk.owners.backlog.tried(id, delay);
        }
        self.review_accounts();
        if self.disk.owners.backlog.is_empty() { self.end_corrections() } else { Ok(()) }
    }

    fn may_correct(&self) -> bool {
        // Before the end of the first walk, a user's changes may be unknown.
        self.has_scanned() && self.may(Activity::Place) && self.disk.owners.stand_ins.is_saved()
    }

    pub(in crate::engine) fn has_owners_to_correct(&self) -> bool {
        self.disk.owners.backlog.has_work() && self.may_correct()
    }

    pub(in crate::engine) fn owners_deadline(&self) -> Option<u64> {
        let Owners { verdicts, backlog, stand_ins, .. } = &self.disk.owners;
        let all = [
            self.next_tick(stand_ins.has_to_save()),
            verdicts.deadline(self.clock.now_ms),
            backlog.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    pub(super) fn save_stand_ins(&mut self) {
        if self.disk.owners.stand_ins.has_to_save()
            && let Ok(state) = self.disk.state.dir()
        {
            self.disk.owners.stand_ins.save(&state);
        }
    }

    fn search_wrong_rows(&mut self) -> Result<(), Fatal> {
        let after = self.disk.owners.backlog.searched();
        if after.is_none() || self.disk.owners.backlog.has_due() {
            return Ok(());
        }
        let page = self.tables()?.page(after, SEARCHED_PER_PASS)?;
        let owners = &mut self.disk.owners;
        owners.backlog.search_after(page.get(SEARCHED_PER_PASS - 1).map(|(id, _)| *id));
        for (id, row) in page {
            if !owners.doubtful_uses(&row).is_empty() {
                owners.backlog.insert(id);
            }
        }
        Ok(())
    }

    fn end_corrections(&mut self) -> Result<(), Fatal> {
        let Owners { verdicts, stand_ins, .. } = &mut self.disk.owners;
        let wrong = verdicts
            .all()
            .filter(|(used, it)| it.is_wrong && matches!(used, AccountUse::Listed { .. }));
        for (used, local) in wrong.map(|(used, it)| (used.clone(), it.local)).collect::<Vec<_>>() {
            stand_ins.end_listed(used.account(), local.id);
            verdicts.close(used, Verdict::right(local));
        }
        log::info!("event=owners_corrected");
        self.flush_journal()?;
        let is_written = self.is_journal_written();
        let disks = [self.disk.staging.reopen().ok(), self.disk.state.dir().ok()];
        let sync = self.in_background(move || {
            is_written
                && disks.into_iter().all(|dir| dir.is_some_and(|it| it.sync_file_system().is_ok()))
        });
        self.disk.owners.stand_ins.end(sync);
        self.save_stand_ins();
        Ok(())
    }

    /// Corrects the file of a row, and then the row.
    fn correct_row(&mut self, id: LocalId) -> Result<Option<Delay>, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(None) };
        let uses = self.disk.owners.doubtful_uses(&row);
        let Some(seen) = &row.seen else { return Ok(None) };
        if uses.is_empty() || self.is_ignored_row(id, &row)? {
            return Ok(None);
        }
        let [before, after] = match self.correct_file(&row, seen, &uses) {
            Ok(stats) => stats,
            Err(delay) => return Ok(Some(delay)),
        };
        if before == after && after.ids() == seen.stat.ids() {
            // After two corrections that cancel out, a sighting from between them may still be on its way.
            let since = self.disk.owners.backlog.unseen_since(id);
            return Ok(since
                .filter(|since| seen.stat.ctime < after.ctime.min(*since))
                .map(Delay::Unseen));
        }
        let has_content = after.kind == Kind::Directory
            || is_unchanged(seen, &before) && after.same_content_hint(&before);
        if !has_content || !self.is_settled(id) || row.parent == LocalId::QUARANTINE {
            // Work for the row is under way, which takes this in like any change of the file.
            self.ask_examine(row.parent, &row.name)?;
            return Ok(Some(Delay::Unseen(after.ctime)));
        }
        let now = self.seen_again((row.parent, &row.name), after, seen.body.clone(), seen)?;
        let is_edited = now.attributes() != seen.attributes();
        let is_seen = now.stat == after;
        self.set_row(id, Some(&Placed { seen: Some(now), ..row }))?;
        if is_edited {
            self.settle(id)?;
        }
        Ok((!is_seen).then_some(Delay::Unseen(after.ctime)))
    }

    /// Returns the metadata of the file before and after.
    fn correct_file(
        &mut self,
        row: &Placed,
        seen: &Seen,
        uses: &[AccountUse],
    ) -> Result<[Stat; 2], Delay> {
        let dir = self.dir(row.parent)?;
        let before = dir.stat(&row.name)?;
        if !before.same_inode(&seen.stat) || self.inbound.writes_to(&before) {
            return Err(Delay::Busy);
        }
        let owner = self.seen(before, None, Some(seen)).owner;
        let mut ids = before.ids();
        let mut stat = before;
        for used in uses {
            // A user's `chown` stays, even if it is not reported yet.
            if let AccountUse::Owner { kind, account, .. } = used
                && owner.as_ref().is_some_and(|it| it.get(*kind) == account)
            {
                let wanted = self.disk.owners.verdicts.get(used).and_then(|it| it.local.id);
                ids.set(*kind, wanted.ok_or(Delay::Busy)?);
            }
        }
        if uses.iter().any(|used| matches!(used, AccountUse::Listed { .. })) {
            stat = self.correct_lists(&dir, &row.name, stat, seen)?;
        }
        if ids != before.ids() {
            self.correct_side_files(&dir, &row.name, &before, ids)?;
            stat = dir.change_owner(&row.name, &stat, ids)?;
        }
        Ok([before, stat])
    }

    /// SQLite gives its side files the owner of their database, and cannot write without them. They have no rows.
    fn correct_side_files(
        &self,
        dir: &Dir,
        name: &Name,
        database: &Stat,
        wanted: Ids,
    ) -> Result<(), FolderError> {
        if !may_be_database(database) {
            return Ok(());
        }
        for name in self.side_files_of(dir, name) {
            let stat = dir.stat(&name)?;
            let mut ids = stat.ids();
            for kind in AccountKind::ALL {
                if ids.get(kind) == database.ids().get(kind) {
                    ids.set(kind, wanted.get(kind));
                }
            }
            // A hard link could lead to any file of root.
            if ids != stat.ids() && stat.kind == Kind::File && stat.nlink == 1 {
                dir.change_owner(&name, &stat, ids)?;
            }
        }
        Ok(())
    }

    fn correct_lists(
        &mut self,
        dir: &Dir,
        name: &Name,
        stat: Stat,
        seen: &Seen,
    ) -> Result<Stat, Delay> {
        let read = self.read_attributes_in(dir, name, &stat, Some(seen))?;
        let Attributes { mode, xattrs, .. } =
            self.seen(stat, None, Some(seen)).with(Some(read.attached)).attributes();
        let present = dir.user_attributes(name, &stat)?.0.lists;
        let kept =
            self.disk.owners.kept_entries(&xattrs.lists(), &present).map_err(|_| Delay::Busy)?;
        let accounts = &mut self.disk.owners.accounts;
        if xattrs.lacks_names() || accounts.lists(&xattrs).is_err() {
            return Err(Delay::Busy);
        }
        if xattrs.has_long_lists() {
            return Ok(stat);
        }
        let Lists { mut access, default } = xattrs.lists();
        if stat.mode & RIGHTS != mode & RIGHTS && accounts.mode(mode, &xattrs) != mode {
            // The mode stays closed for a group that is still missing.
            access = None;
        }
        // A list that names nobody any more stays too: its removal would take several calls, and look like a user's.
        let mut here = |list: AccessList<Principal>| {
            list.called(|kind, who| {
                kept.get(&(kind, who.clone())).copied().or(accounts.id_of(kind, who).ok().flatten())
            })
        };
        let lists = Lists { access: access.map(&mut here), default: default.map(here) };
        Ok(dir.change_lists(name, &stat, mode, &lists)?)
    }
}
