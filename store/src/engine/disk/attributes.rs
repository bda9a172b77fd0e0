//! Attributes of files, between the words of the log and the numbers of this host.

use pickbox_fs::{AccountUnknown, KeptNumbers, Properties};
use pickbox_types::owner::OwnerRule;
use pickbox_types::record::{Attributes, Body, FileId, Record};
use pickbox_types::stat::Stat;

use crate::engine::state::Engine;
use crate::placed::Seen;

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

    /// The properties to set on this disk for a file of the log. Once it has succeeded, it does so for the rest of the
    /// turn.
    pub(in crate::engine) fn properties_of(
        &mut self,
        id: FileId,
        record: &Record,
    ) -> Result<Properties, AccountUnknown> {
        let kept = self.kept_numbers(id, record)?;
        self.disk.owners.accounts.keep(kept);
        let properties = self.properties(&record.attributes);
        self.disk.owners.accounts.keep(KeptNumbers::new());
        properties
    }

    /// The same for an entry that has no former version.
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
            Some(owner) => (mode, Some(self.lend_ids(owner)?)),
            None => (mode, None),
        };
        Ok(Properties { mode, mtime: *mtime, owner, lists })
    }
}
