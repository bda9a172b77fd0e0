//! Keeps a number that only stands in for an account from being sent when it turns up on another file.
//!
//! If this host lacks an account of the log, its files have a *stand-in*: a number without a name, root's number, or
//! the number of a renamed account. Their rows remember the real account. But the number also gets onto files whose
//! rows do not know that, by a rename, a hard link or a new file in such a directory. Sent as it reads, it would take
//! the file from its account on the other hosts. So these rows inherit the account from a row that knows it.

use pickbox_types::name::RelPath;
use pickbox_types::owner::{AccountKind, OwnerRule};

use crate::engine::disk::foreign_group::SET_GROUP_ID;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// Gives `seen` the user or group of `other`, if both files have the same number for it on this disk.
fn inherit(kind: AccountKind, seen: &mut Seen, other: &Seen) {
    let Some((owner, theirs)) = seen.owner.as_mut().zip(other.owner.as_ref()) else { return };
    let account = theirs.get(kind);
    let has_same_number = other.stat.ids().get(kind) == seen.stat.ids().get(kind);
    // Root is never missing. Taken from a set-group-ID directory, it would replace the account that `seen` has just
    // inherited from its other hard link. A placeholder for a name that is not known yet (`is_unnamed`) is no account,
    // and would keep the file from being sent.
    let may_be_missing = account.id() != 0 && !account.is_unnamed();
    // `other` says nothing about any other number, and a user's `chown` to one has to be sent. An equal account needs
    // no change. `principal` is the name, or the number of an account without one. It leaves out the number that a
    // named account has in the log, which differs between hosts for the same account.
    if has_same_number && may_be_missing && account.principal() != owner.get(kind).principal() {
        owner.set(kind, account.clone());
    }
}

impl Engine {
    /// Whether any row can have a stand-in. It cannot if owners are not replicated, or if no row uses an account that
    /// could be missing, as in a folder of root's files. The `census` counts the rows by such accounts. There is none
    /// where numbers cannot stand in (`--owners numeric`), nor before the start has counted the rows.
    fn has_stand_ins(&self) -> bool {
        let owners = &self.disk.owners;
        owners.rule == OwnerRule::Keep
            && owners.census.as_ref().is_some_and(|census| census.all().next().is_some())
    }

    /// Takes over what the numbers stood for under another name of the same file, as its row `other` says.
    pub(in crate::engine) fn inherit_from_inode(&mut self, seen: &mut Seen, other: &Seen) {
        // Where the numbers of accounts cannot change, as with `--owners numeric`, there are no stand-ins.
        if self.disk.owners.accounts.may_change() {
            // This keeps the accounts of `other` only for numbers that no user has changed since.
            let other = self.seen(seen.stat, None, Some(other));
            for kind in AccountKind::ALL {
                inherit(kind, seen, &other);
            }
        }
    }

    /// Gives a new entry the accounts of its other hard link, or of its directory.
    pub(in crate::engine) fn inherit_in(
        &mut self,
        directory: LocalId,
        seen: &mut Seen,
    ) -> Result<(), Fatal> {
        if !self.has_stand_ins() {
            return Ok(());
        }
        // A renamed file has one name, and inherits from its former row: the caller uses `inherit_from_inode` for it.
        if seen.stat.nlink > 1
            && let Some(other) = self.seen_elsewhere(&seen.stat)
        {
            self.inherit_from_inode(seen, &other);
        }
        let Some(above) = self.row(directory)?.and_then(|row| row.seen) else { return Ok(()) };
        for kind in AccountKind::ALL {
            let Some(own) = seen.owner.as_ref().map(|owner| owner.get(kind)) else { break };
            let is_passed_on = kind == AccountKind::Group && above.stat.mode & SET_GROUP_ID != 0;
            // A container writes with a number that has no name on this host. Any other number, root's above all, means
            // the account that made the file, unless the kernel has copied it from a set-group-ID directory.
            let is_bare_number = own.id() != 0 && own.name().is_empty();
            if is_passed_on || is_bare_number {
                inherit(kind, seen, &above);
            }
        }
        Ok(())
    }

    /// Gives a new entry of a cut the accounts of its other hard link, or of the nearest directory above it that has a
    /// row. The new directories of a cut have no rows yet.
    pub(in crate::engine) fn inherit_at(
        &mut self,
        path: &RelPath,
        seen: &mut Seen,
    ) -> Result<(), Fatal> {
        if !self.has_stand_ins() {
            return Ok(());
        }
        let mut directory = LocalId::ROOT;
        for name in path.names() {
            let Some(id) = self.tables()?.at(directory, &name)? else { break };
            directory = id;
        }
        self.inherit_in(directory, seen)
    }

    /// Gives a row the owner of its base if the numbers are those that it would be placed with. A row forgets the
    /// account behind a stand-in when its file is away for a while.
    pub(in crate::engine) fn adopt_stand_ins(
        &mut self,
        id: LocalId,
        row: &mut Placed,
    ) -> Result<(), Fatal> {
        let Some(seen @ Seen { owner: Some(owner), .. }) = &row.seen else { return Ok(()) };
        let Some(agreed) = row.base.as_ref().and_then(|base| base.view.attributes.owner.as_ref())
        else {
            return Ok(());
        };
        // Where the numbers of accounts cannot change there are no stand-ins, so any difference is a user's `chown`.
        if owner == agreed || !self.disk.owners.accounts.may_change() {
            return Ok(());
        }
        let mut meant = owner.clone();
        for kind in AccountKind::ALL {
            let own = owner.get(kind);
            let account = agreed.get(kind);
            let held = seen.stat.ids().get(kind);
            // The row reads its number literally, as root or as a number without a name, and placing would choose just
            // that number for the log's account. So it is a stand-in and no `chown`. A number with a name here is a
            // real account's, and one that placing would not choose was set by a user. Adopting either would keep that
            // `chown` from being sent. If `own.id()` is not `held`, the row already knows an account behind the number,
            // which must not be replaced.
            if own.id() == held
                && (held == 0 || own.name().is_empty())
                && self.disk.owners.accounts.owner_id(kind, account) == Ok(held)
            {
                meant.set(kind, account.clone());
                // This notes that the file has the number only because its account is missing. If a new account takes
                // the number, the file then goes to root instead of to that stranger.
                self.disk.owners.lend_if_new(kind, account, held);
            }
        }
        if meant == *owner {
            return Ok(());
        }
        row.seen = Some(Seen { owner: Some(meant), ..seen.clone() });
        self.set_row(id, Some(row))
    }
}
