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
        // `kept` has the numbers that the file has on this disk for accounts that have lost their names here. They
        // override the look-up, or a renamed account would lose its access with the next version. They hold only for
        // this file, so they are cleared again even after an error.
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
        // reduced. `lists` is `None` if the disk keeps its own: the log has no lists at this level, or the version has
        // none and this disk's are not read yet. The log then has no list that could restrict anybody.
        let mode =
            if lists.is_some() { self.disk.owners.accounts.mode(*mode, xattrs) } else { *mode };
        let (mode, owner) = match owner {
            // This daemon sets no owners, so the file may get another group than the log's. That group's rights are
            // then cut down to those of others, or they would go to different people.
            Some(owner) if self.disk.owners.rule == OwnerRule::Own => {
                (self.mode_without_owner(mode, owner)?, None)
            }
            // If this host lacks the account, the file may get its number from the log. `lend_ids` notes that as a
            // loan, so that an account which takes the number later does not gain the file.
            Some(owner) => (mode, Some(self.lend_ids(owner)?)),
            // The log names no group to compare with. A node that sends no owners has cut down the rights of a foreign
            // group before sending (`group_rights`).
            None => (mode, None),
        };
        Ok(Properties { mode, mtime: *mtime, owner, lists })
    }
}
