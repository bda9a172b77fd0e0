//! Keeps the number that stands for a missing account from being sent when it turns up in another row.

use pickbox_types::name::RelPath;
use pickbox_types::owner::{AccountKind, OwnerRule};

use crate::engine::disk::foreign_group::SET_GROUP_ID;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// Takes over the account for which `other` has the same number.
fn inherit(kind: AccountKind, seen: &mut Seen, other: &Seen) {
    let Some((owner, theirs)) = seen.owner.as_mut().zip(other.owner.as_ref()) else { return };
    let account = theirs.get(kind);
    if other.stat.ids().get(kind) == seen.stat.ids().get(kind)
        && account.id() != 0
        && !account.is_unnamed()
        && account.principal() != owner.get(kind).principal()
    {
        owner.set(kind, account.clone());
    }
}

impl Engine {
    fn has_stand_ins(&self) -> bool {
        let owners = &self.disk.owners;
        owners.rule == OwnerRule::Keep
            && owners.census.as_ref().is_some_and(|it| it.all().next().is_some())
    }

    /// Takes over what the numbers stood for under another name of the same file.
    pub(in crate::engine) fn inherit_from_inode(&mut self, seen: &mut Seen, other: &Seen) {
        if self.disk.owners.accounts.may_change() {
            let other = self.seen(seen.stat, None, Some(other));
            for kind in AccountKind::ALL {
                inherit(kind, seen, &other);
            }
        }
    }

    /// A new entry means the same account as its directory by a number without a name, as when a container writes there,
    /// and by the group that the directory has passed on.
    pub(in crate::engine) fn inherit_in(
        &mut self,
        directory: LocalId,
        seen: &mut Seen,
    ) -> Result<(), Fatal> {
        if !self.has_stand_ins() {
            return Ok(());
        }
        if seen.stat.nlink > 1
            && let Some(other) = self.seen_elsewhere(&seen.stat)
        {
            self.inherit_from_inode(seen, &other);
        }
        let Some(above) = self.row(directory)?.and_then(|row| row.seen) else { return Ok(()) };
        for kind in AccountKind::ALL {
            let Some(own) = seen.owner.as_ref().map(|it| it.get(kind)) else { break };
            let is_passed_on = kind == AccountKind::Group && above.stat.mode & SET_GROUP_ID != 0;
            if is_passed_on || own.id() != 0 && own.name().is_empty() {
                inherit(kind, seen, &above);
            }
        }
        Ok(())
    }

    /// The same for an entry of a cut, whose new directories have no rows yet.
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

    /// Gives a row the owner of its base if the numbers are those that it would be placed with. A row loses its words when
    /// its file is away for a while.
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
        if owner == agreed || !self.disk.owners.accounts.may_change() {
            return Ok(());
        }
        let mut meant = owner.clone();
        for kind in AccountKind::ALL {
            let own = owner.get(kind);
            let account = agreed.get(kind);
            let held = seen.stat.ids().get(kind);
            if own.id() == held
                && (held == 0 || own.name().is_empty())
                && self.disk.owners.accounts.owner_id(kind, account) == Ok(held)
            {
                meant.set(kind, account.clone());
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
