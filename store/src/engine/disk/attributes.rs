//! Attributes of files, between the words of the log and the numbers of this host.

use crate::engine::state::Engine;
use crate::folder::{AccountUnknown, Properties, Stat};
use crate::owner::OwnerRule;
use crate::placed::Seen;
use crate::record::{Attributes, Body};

impl Engine {
    /// See [`Owners::seen`](crate::engine::disk::owners::Owners::seen).
    pub(in crate::engine) fn seen(
        &mut self,
        stat: Stat,
        body: Option<Body>,
        before: Option<&Seen>,
    ) -> Seen {
        self.disk.owners.seen(stat, body, before)
    }

    /// The properties to set on this disk for attributes of the log. Once it has succeeded, it does so for the rest of
    /// the turn.
    pub(in crate::engine) fn properties(
        &mut self,
        attributes: &Attributes,
    ) -> Result<Properties, AccountUnknown> {
        let Attributes { mode, mtime, owner, xattrs } = attributes;
        let lists = self.lists_here(xattrs)?;
        let mode =
            if lists.is_some() { self.disk.owners.accounts.mode(*mode, xattrs) } else { *mode };
        let (mode, owner) = match owner {
            Some(owner) if self.disk.owners.rule == OwnerRule::Own => {
                (self.mode_without_owner(mode, owner)?, None)
            }
            Some(owner) => (mode, Some(self.disk.owners.accounts.resolve(owner)?)),
            None => (mode, None),
        };
        Ok(Properties { mode, mtime: *mtime, owner, lists })
    }
}
