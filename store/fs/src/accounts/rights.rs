//! Translates the access rights of the log to the numbers of this host. Members, mirrors, hooks' copies and exports all
//! use this, so that the same users can read a file wherever it is.

use pickbox_types::access_list::{Lists, Principal, RIGHTS};
use pickbox_types::owner::{AccountKind, Owner};
use pickbox_types::record::Attributes;
use pickbox_types::xattr::Xattrs;

use super::{AccountUnknown, Accounts};
use crate::Properties;

impl Accounts {
    /// What an entry with these attributes gets on this host, with `owner` as its owner.
    ///
    /// # Errors
    /// When a look-up has no answer. The entry must then wait: without one of its accounts it could be open to a user
    /// whom it denies.
    pub fn properties(
        &mut self,
        attributes: &Attributes,
        owner: Option<&Owner>,
    ) -> Result<Properties, AccountUnknown> {
        let Attributes { mode, mtime, xattrs, .. } = attributes;
        let owner = owner.map(|owner| self.resolve(owner)).transpose();
        let lists = Some(self.lists(xattrs)?);
        Ok(Properties { mode: self.mode(*mode, xattrs), mtime: *mtime, owner: owner?, lists })
    }

    /// Access lists with the numbers of this host, without the accounts that it does not have.
    ///
    /// # Errors
    /// When a look-up has no answer.
    pub fn lists(&mut self, xattrs: &Xattrs) -> Result<Lists<u32>, AccountUnknown> {
        translated(&xattrs.lists(), |kind, who| self.id_of(kind, who))
    }

    /// Succeeds if the log's word for each account of these lists is known.
    ///
    /// # Errors
    /// When a look-up has no answer.
    pub fn require_names(&mut self, lists: &Lists<u32>) -> Result<(), AccountUnknown> {
        translated(lists, |kind, id| self.principal(kind, *id).map(Some)).map(drop)
    }

    /// The mode without the rights that others would gain here because this host does not know a group that a list
    /// restricts, or the list itself.
    pub fn mode(&mut self, mode: u16, xattrs: &Xattrs) -> u16 {
        let Some(list) = xattrs.lists().access.filter(|_| !xattrs.has_long_lists()) else {
            return xattrs.safe_mode(mode);
        };
        let is_unknown = |kind, who: &Principal| {
            kind == AccountKind::Group && !matches!(self.id_of(kind, who), Ok(Some(_)))
        };
        mode & !RIGHTS | list.bounds(mode & RIGHTS, is_unknown)
    }
}

/// Asks for all accounts, also after one without an answer, so that their look-ups run side by side.
fn translated<P: Ord, Q: Ord>(
    lists: &Lists<P>,
    mut translate: impl FnMut(AccountKind, &P) -> Result<Option<Q>, AccountUnknown>,
) -> Result<Lists<Q>, AccountUnknown> {
    let mut first_unknown = None;
    let lists = lists.called(|kind, who| {
        translate(kind, who).unwrap_or_else(|unknown| {
            first_unknown.get_or_insert(unknown);
            None
        })
    });
    first_unknown.map_or(Ok(lists), Err)
}
