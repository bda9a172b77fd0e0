//! Gives files the numbers that their accounts have now, after an account was added, removed or renumbered on this
//! host.
//!
//! A *correction* is a `chown` or a change of an ACL in place. It changes no name of an account in a row, so nothing is
//! sent, and it need not wait for the log, for unsent edits or for cuts. Three parts of [`Owners`] take part:
//!
//! - `verdicts` says which *uses* are wrong. A use is an account as the owner with a certain number, or in ACLs.
//! - `backlog` has the rows to correct, and the ones to try again.
//! - `stand_ins` has durable notes of the corrections under way. With them, a file whose numbers differ from its row's
//!   by a correction is no edit, also after a crash.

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
use crate::engine::databases::side_files::side_files_of;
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
    /// The uses of a row for which its file may have wrong numbers. While an account's correction is noted, that
    /// includes rows that look right: the file may be ahead of its row, or behind it after a power outage.
    fn doubtful_uses(&self, row: &Placed) -> Vec<AccountUse> {
        let mut uses = self.uses(row);
        uses.retain(|used| {
            self.verdicts.get(used).is_some_and(|verdict| verdict.is_wrong)
                || self.stand_ins.is_renumbered(used)
        });
        uses
    }
}

impl Engine {
    /// Looks up the accounts that are due, and corrects a bounded number of files.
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
        // The corrected rows have new uses. These are judged first, since they may call for another search.
        self.review_accounts();
        if self.disk.owners.backlog.is_empty() { self.end_corrections() } else { Ok(()) }
    }

    fn may_correct(&self) -> bool {
        // `has_scanned` is a precaution: no file is changed until the first walk has compared it with its row.
        // `Place`: a halt that forbids writes to the folder forbids these too. That includes the walk after a power
        // outage (`Halt::Recovering`), which judges the damage by change times.
        // `is_saved`: after a crash, a correction without its note would be sent as a user's `chown`.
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

    /// Adds the doubtful rows of the next page to the backlog, if a search is under way.
    fn search_wrong_rows(&mut self) -> Result<(), Fatal> {
        let after = self.disk.owners.backlog.searched();
        // The next page waits until the last one is worked off, which keeps the backlog small.
        if after.is_none() || self.disk.owners.backlog.has_due() {
            return Ok(());
        }
        let page = self.tables()?.page(after, SEARCHED_PER_PASS)?;
        let owners = &mut self.disk.owners;
        // A page that is not full ends the search.
        owners.backlog.search_after(page.get(SEARCHED_PER_PASS - 1).map(|(id, _)| *id));
        for (id, row) in page {
            if !owners.doubtful_uses(&row).is_empty() {
                owners.backlog.insert(id);
            }
        }
        Ok(())
    }

    /// Ends the corrections once the backlog is empty. Their notes stay on the disk until files and rows are synced,
    /// because a power outage could still undo either.
    fn end_corrections(&mut self) -> Result<(), Fatal> {
        let Owners { verdicts, stand_ins, .. } = &mut self.disk.owners;
        // A corrected owner gives its row another use, so the wrong use ends by itself. Rows have no numbers for their
        // ACLs, so those verdicts are put right here.
        let wrong = verdicts.all().filter(|(used, verdict)| {
            verdict.is_wrong && matches!(used, AccountUse::Listed { .. })
        });
        for (used, local) in
            wrong.map(|(used, verdict)| (used.clone(), verdict.local)).collect::<Vec<_>>()
        {
            // This forgets the former numbers of the account's entries. With them, the next look-up would find the use
            // wrong again, and an entry that a user removes would be put back as one that awaits its correction.
            stand_ins.end_listed(used.account(), local.id);
            verdicts.record(used, Verdict::right(local));
        }
        log::info!("event=owners_corrected");
        self.flush_journal()?;
        let is_written = self.is_journal_written();
        // Staging is on the file system of the folder, and the journal of the rows is in the state directory.
        let disks = [self.disk.staging.reopen().ok(), self.disk.state.dir().ok()];
        // If the journal lacks the corrected rows or a sync fails, the notes stay. Without them, the next run would
        // send the difference between file and row as a user's `chown`.
        let sync = self.in_background(move || {
            is_written
                && disks
                    .into_iter()
                    .all(|dir| dir.is_some_and(|dir| dir.sync_file_system().is_ok()))
        });
        self.disk.owners.stand_ins.end(sync);
        self.save_stand_ins();
        Ok(())
    }

    /// Corrects the file of a row, and then the row. Returns why the row has to be tried again, if it has to.
    fn correct_row(&mut self, id: LocalId) -> Result<Option<Delay>, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(None) };
        let uses = self.disk.owners.doubtful_uses(&row);
        let Some(seen) = &row.seen else { return Ok(None) };
        // The row may have changed since it was found. Ignored files are this host's own affair.
        if uses.is_empty() || self.is_ignored_row(id, &row)? {
            return Ok(None);
        }
        let [before, after] = match self.correct_file(&row, seen, &uses) {
            Ok(stats) => stats,
            Err(delay) => return Ok(Some(delay)),
        };
        // If only the first test holds, the file was right already but its row has the former numbers, as after a
        // crash. That row is updated below, or the difference would be sent as a `chown` once the notes are dropped.
        if before == after && after.ids() == seen.stat.ids() {
            // File and row are right. But after two corrections that cancel out, a sighting from between them may still
            // be on its way. It would count as an edit without the notes, so the row stays in the backlog until it has
            // the change time of the correction (`since`). The file's own time would keep a busy file's row here for
            // ever. It counts only if it is the earlier one, since the row cannot get ahead of it.
            let since = self.disk.owners.backlog.unseen_since(id);
            return Ok(since
                .filter(|since| seen.stat.ctime < after.ctime.min(*since))
                .map(Delay::Unseen));
        }
        // Giving the row the new change time vouches for its content, so no edit may have come before or during the
        // correction. Later looks would find the file unchanged, and never send that edit. A directory has no content.
        let is_content_known = after.kind == Kind::Directory
            || (is_unchanged(seen, &before) && after.same_content_hint(&before));
        // `is_settled` is false while the row may have a change that the log lacks, such as an awaited look, or damage
        // from a power outage. It does not count the quarantine, whose sweep tells a late edit by comparing file and
        // row.
        if !is_content_known || !self.is_settled(id) || row.parent == LocalId::QUARANTINE {
            // The file was edited, or other work for its row is pending (as for every file in quarantine). The row is
            // left to that work, which takes the correction in like any change of the file.
            self.ask_examine(row.parent, &row.name)?;
            return Ok(Some(Delay::Unseen(after.ctime)));
        }
        let now = self.seen_again(row.parent, &row.name, after, seen.body.clone(), seen)?;
        // A user may have changed attributes meanwhile. No later look would notice that, so it is compared now.
        let is_edited = now.attributes() != seen.attributes();
        // If the attributes could not be read, the row keeps its former metadata.
        let is_seen = now.stat == after;
        self.set_row(id, Some(&Placed { seen: Some(now), ..row }))?;
        if is_edited {
            self.settle(id)?;
        }
        Ok((!is_seen).then_some(Delay::Unseen(after.ctime)))
    }

    /// Sets the right numbers on the file of a row. Returns the metadata of the file before and after.
    fn correct_file(
        &mut self,
        row: &Placed,
        seen: &Seen,
        uses: &[AccountUse],
    ) -> Result<[Stat; 2], Delay> {
        let dir = self.dir(row.parent)?;
        let before = dir.stat(&row.name)?;
        // Another file has taken the name, and the row says nothing about its owner. Or a thread of the daemon is
        // writing a version into this one, and the row is out of date until that ends.
        if !before.same_inode(&seen.stat) || self.inbound.writes_to(&before) {
            return Err(Delay::Busy);
        }
        // This keeps the row's account if the number is unchanged, or differs by a noted correction. After a user's
        // `chown` it is another account.
        let owner = self.seen(before, None, Some(seen)).owner;
        let mut ids = before.ids();
        let mut stat = before;
        for used in uses {
            // A user's `chown` stays, even if it is not reported yet.
            if let AccountUse::Owner { kind, account, .. } = used
                && owner.as_ref().is_some_and(|owner| owner.get(*kind) == account)
            {
                let wanted =
                    self.disk.owners.verdicts.get(used).and_then(|verdict| verdict.local.id);
                // Each verdict on an owner has a number, even for a missing account. So only a use that still awaits
                // its look-up waits here.
                ids.set(*kind, wanted.ok_or(Delay::Busy)?);
            }
        }
        if uses.iter().any(|used| matches!(used, AccountUse::Listed { .. })) {
            stat = self.correct_lists(&dir, &row.name, stat, seen)?;
        }
        if ids != before.ids() {
            // The side files come first: once the database has its new owner, a repeated attempt would skip them.
            correct_side_files(&dir, &row.name, &before, ids)?;
            stat = dir.change_owner(&row.name, &stat, ids)?;
        }
        Ok([before, stat])
    }

    /// Gives the ACL entries of a file the present numbers of their accounts. Returns the file's new metadata.
    fn correct_lists(
        &mut self,
        dir: &Dir,
        name: &Name,
        stat: Stat,
        seen: &Seen,
    ) -> Result<Stat, Delay> {
        // The lists come from the disk and not from the row, so a user's unreported `setfacl` stays.
        let read = self.read_attributes_in(dir, name, &stat, Some(seen))?;
        let Attributes { mode, xattrs, .. } =
            self.seen(stat, None, Some(seen)).with(Some(read.attached)).attributes();
        let present = dir.user_attributes(name, &stat)?.0.lists;
        // The entries of renamed or deleted accounts keep their numbers. The two cases look alike, and a renamed
        // account must not lose its rights. If another account has the number, an alarm asks a person to decide.
        let kept =
            self.disk.owners.kept_entries(&xattrs.lists(), &present).map_err(|_| Delay::Busy)?;
        let accounts = &mut self.disk.owners.accounts;
        // A look-up has no answer. Without that account's entry, the file could be open to a user whom it denies.
        // `lacks_names` is for a number on the disk whose name is unknown, `lists` for a name whose number is.
        if xattrs.lacks_names() || accounts.lists(&xattrs).is_err() {
            return Err(Delay::Busy);
        }
        // Lists that are too long for the log are read as a placeholder, which must not replace them.
        if xattrs.has_long_lists() {
            return Ok(stat);
        }
        let Lists { mut access, default } = xattrs.lists();
        // The first test finds that the disk has other rights for others than the log. The second finds the cause.
        if stat.mode & RIGHTS != mode & RIGHTS && accounts.mode(mode, &xattrs) != mode {
            // The rights of others were reduced because a group that the list restricts is missing here, and it still
            // is. Setting the access list would give those rights back, so it is left as it is.
            access = None;
        }
        // Entries without a number are left out. `change_lists` leaves a list that is `None` alone, and removes none,
        // even if it names nobody any more: a removal would take several calls, and look like a user's.
        let mut here = |list: AccessList<Principal>| {
            list.called(|kind, who| {
                kept.get(&(kind, who.clone())).copied().or(accounts.id_of(kind, who).ok().flatten())
            })
        };
        let lists = Lists { access: access.map(&mut here), default: default.map(here) };
        Ok(dir.change_lists(name, &stat, mode, &lists)?)
    }
}

/// Gives the side files of a SQLite database (`-wal`, `-shm`, `-journal`) its new owner. SQLite cannot write
/// without them, and they have no rows through which they would be corrected.
fn correct_side_files(
    dir: &Dir,
    name: &Name,
    database: &Stat,
    wanted: Ids,
) -> Result<(), FolderError> {
    if !may_be_database(database) {
        return Ok(());
    }
    for name in side_files_of(dir, name) {
        let stat = dir.stat(&name)?;
        let mut ids = stat.ids();
        for kind in AccountKind::ALL {
            // Only a number that the side file shares with the database stands for the same account.
            if ids.get(kind) == database.ids().get(kind) {
                ids.set(kind, wanted.get(kind));
            }
        }
        // A user could put a link at this name that leads to any file of root, and must not be given that file.
        // The kind excludes a symlink, and `nlink` a hard link.
        if ids != stat.ids() && stat.kind == Kind::File && stat.nlink == 1 {
            dir.change_owner(&name, &stat, ids)?;
        }
    }
    Ok(())
}
