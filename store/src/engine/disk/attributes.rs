//! Translates the attributes of files between the log, which names accounts, and this disk, which has numbers.

use pickbox_fs::{AccountUnknown, KeptNumbers, Properties};
use pickbox_types::owner::OwnerRule;
use pickbox_types::record::{Attributes, Body, FileId, Record};
use pickbox_types::stat::Stat;

use crate::engine::state::Engine;
use crate::placed::Seen;

impl Engine {
    /// What a row stores about a file that was examined. The owner keeps its names from `before` while its numbers are
    /// the same, so a change of this host's accounts is no edit.
    pub(in crate::engine) fn seen(
        &mut self,
        stat: Stat,
        body: Option<Body>,
        before: Option<&Seen>,
    ) -> Seen {
        self.disk.owners.seen(stat, body, before)
    }

    /// The properties to set on this disk for a file of the log. It fails while a look-up has no answer. Once it has
    /// succeeded, it does so for the rest of the pass, since the answers are cached.
    pub(in crate::engine) fn properties_of(
        &mut self,
        id: FileId,
        record: &Record,
    ) -> Result<Properties, AccountUnknown> {
        // A renamed account keeps its access to the next version of its file. The numbers hold only for this file, so
        // they are cleared again even after an error.
        let kept = self.kept_numbers(id, record)?;
        self.disk.owners.accounts.keep(kept);
        let properties = self.properties(&record.attributes);
        self.disk.owners.accounts.keep(KeptNumbers::new());
        properties
    }

    /// The properties to set on this disk for these attributes, without regard to a former version of the entry.
    pub(in crate::engine) fn properties(
        &mut self,
        attributes: &Attributes,
    ) -> Result<Properties, AccountUnknown> {
        let Attributes { mode, mtime, owner, xattrs } = attributes;
        let lists = self.lists_here(xattrs)?;
        // If a list restricts a group that this host lacks, its members would get the rights of others, so those are
        // reduced. Lists that stay as they are need no such care.
        let mode =
            if lists.is_some() { self.disk.owners.accounts.mode(*mode, xattrs) } else { *mode };
        let (mode, owner) = match owner {
            // This daemon sets no owners, so the rights of the log's group must not go to the daemon's group.
            Some(owner) if self.disk.owners.rule == OwnerRule::Own => {
                (self.mode_without_owner(mode, owner)?, None)
            }
            Some(owner) => (mode, Some(self.lend_ids(owner)?)),
            None => (mode, None),
        };
        Ok(Properties { mode, mtime: *mtime, owner, lists })
    }
}
