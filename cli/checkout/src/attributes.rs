//! Gives entries the owner, permissions, time and extended attributes that the cluster has for them.

use std::collections::BTreeSet;

use pickbox_fs::{Accounts, Dir, Properties};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::owner::AccountMapping;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::xattr::Xattrs;
use serde::{Deserialize, Serialize};

use crate::accounts::{AccountNumbers, TreeAccounts};
use crate::failure::CopyFailure;
use crate::ledger::WrittenFiles;
use crate::tree::{WantedEntry, WantedTree};
use crate::work_area::{HostUser, OWNER_READS};

/// Most missing accounts that are named.
const MISSING_MAX: usize = 16;

/// Stands for the attributes of an entry, and the way in which they are translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct RightsMark([u8; 8]);

/// The accounts of this host, and the user who writes.
#[derive(Debug)]
pub struct HostRights {
    accounts: Accounts,
    user: HostUser,
    /// Whether entries get the cluster's owners, as far as the user may give them away.
    keeps_owners: bool,
    in_use: TreeAccounts,
    missing: BTreeSet<String>,
    /// The first entry whose attributes the file system could not store.
    unstored: Option<RelPath>,
}

impl HostRights {
    /// Without `keeps_owners`, all entries belong to the user.
    #[must_use]
    pub fn new(accounts: Accounts, user: HostUser, keeps_owners: bool) -> Self {
        let in_use = TreeAccounts::new(keeps_owners && user.is_root());
        Self { accounts, user, keeps_owners, in_use, missing: BTreeSet::new(), unstored: None }
    }

    /// How the accounts are mapped.
    #[must_use]
    pub fn mapping(&self) -> AccountMapping {
        self.accounts.mapping()
    }

    /// A sentence about the rights and attributes that entries lack on this host, if there are any.
    #[must_use]
    pub fn gaps(&self) -> Option<String> {
        let names: Vec<&str> = self.missing.iter().take(MISSING_MAX).map(String::as_str).collect();
        let accounts = (!names.is_empty()).then(|| {
            format!(
                "this host has no {}: until such an account is created, its files keep their number or belong to \
                 root, and ACL entries for it may be left out. If it was renamed, run `pickbox rename-account OLD NEW` \
                 on a host of the cluster",
                names.join(", no ")
            )
        });
        accounts.or_else(|| {
            let path = self.unstored.as_ref()?;
            Some(format!(
                "the file system cannot store the ACLs or extended attributes of some files, such as '{path}'"
            ))
        })
    }

    /// Notes if an entry lacks some of the attributes that it was just given. It is or will be at `path`.
    pub(crate) fn read_back(
        &mut self,
        at: (&Dir, &Name),
        stat: &Stat,
        (path, entry): (&RelPath, &WantedEntry),
    ) {
        // The entries of a missing account are left out on purpose.
        if self.unstored.is_none()
            && !self.in_use.numbers_of(entry).contains(&None)
            && !has_all_xattrs(at, stat, &entry.attributes.xattrs)
        {
            log::warn!("event=attributes_not_stored path=\"{path}\"");
            self.unstored = Some(path.clone());
        }
    }

    pub(crate) fn user(&self) -> HostUser {
        self.user
    }

    /// The numbers that the accounts of the tree had in the latest pass, unless they cannot change.
    #[must_use]
    pub fn numbers(&self) -> AccountNumbers {
        if self.accounts.may_change() { self.in_use.numbers() } else { AccountNumbers::default() }
    }

    /// Notes the accounts of the entries at these paths.
    pub(crate) fn note_accounts<'a>(
        &mut self,
        tree: &WantedTree,
        paths: impl Iterator<Item = &'a RelPath>,
    ) {
        self.in_use.add(tree, paths);
    }

    /// Looks up the accounts of the tree. Returns whether entries that are in place need other numbers.
    pub(crate) fn review(&mut self, tree: &WantedTree, state: &Dir, ledger: &WrittenFiles) -> bool {
        self.accounts.set_time(u64::try_from(state.wall().as_millis()).unwrap_or(0));
        if self.accounts.version().is_none() {
            return false;
        }
        let written = |path: &RelPath| ledger.entries().get(path).map(|it| it.stat.ids());
        self.in_use.recall(state, written, &mut self.accounts);
        let has_changed = self.in_use.review(tree, &mut self.accounts);
        self.in_use.save(state);
        let former = std::mem::replace(&mut self.missing, self.in_use.missing());
        for text in self.missing.difference(&former).take(MISSING_MAX) {
            log::warn!(
                "event=account_missing account=\"{text}\" effect=\"its files are corrected when it is created\""
            );
        }
        has_changed
    }

    /// Fails if the latest review could not tell whether the entries in place have the right numbers.
    pub(crate) fn require_answers(&self) -> Result<(), CopyFailure> {
        match self.in_use.doubt() {
            Some(unknown) => Err(CopyFailure::Host(format!(
                "the owners and ACLs of the files cannot be checked, because {unknown}"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn mark(&self, entry: &WantedEntry) -> RightsMark {
        let way = (self.mapping() == AccountMapping::ByNumber, self.keeps_owners, self.user.0.uid);
        let mut bytes = postcard::to_vec(&(way, &entry.attributes)).unwrap_or_default();
        bytes.extend(
            self.in_use
                .numbers_of(entry)
                .into_iter()
                .flat_map(|id| id.unwrap_or(u32::MAX).to_le_bytes()),
        );
        RightsMark(ContentId::of(&bytes).0.first_chunk().copied().unwrap_or_default())
    }

    /// Whether the next run may rely on the marks. It may not if something was not stored, which may be possible by then.
    pub(crate) fn are_marks_lasting(&self) -> bool {
        self.unstored.is_none()
    }

    /// What an entry gets on this host. Files never get set-ID bits: [`Properties`] drops them.
    pub(crate) fn properties(&mut self, entry: &WantedEntry) -> Result<Properties, CopyFailure> {
        let owner = entry.attributes.owner.as_ref().filter(|_| self.keeps_owners);
        let mut properties = self.accounts.properties(&entry.attributes, owner)?;
        if self.user.is_root() {
            properties.owner.get_or_insert(self.user.0);
        } else if entry.body == Body::Directory {
            // Otherwise the directory could not be compared.
            properties.mode |= OWNER_READS;
        }
        Ok(properties)
    }

    /// Corrects the attributes of a file or link that is still `found`.
    pub(crate) fn adjust(
        &mut self,
        (dir, name): (&Dir, &Name),
        found: &Stat,
        entry: &WantedEntry,
    ) -> Result<Stat, CopyFailure> {
        let (mut stat, wanted) = (*found, &entry.attributes.xattrs);
        if stat.kind == Kind::File {
            let present = dir.user_attributes(name, &stat)?.0.kept.xattrs;
            if !present.of_users().eq(wanted.of_users()) {
                // Only root can change the attributes of a file that it may not write.
                let private = Properties { mtime: stat.mtime, ..Properties::OURS };
                if !self.user.is_root() && stat.mode & private.mode != private.mode {
                    stat = dir.set_properties(name, &stat, private)?;
                }
                dir.change_user_attributes(name, &stat, &present, wanted)?;
            }
        }
        Ok(dir.set_properties(name, &stat, self.properties(entry)?)?)
    }
}

/// Whether an entry has the ACLs and extended attributes that it was given. The calls that set them pass over those that the
/// file system cannot hold.
pub(crate) fn has_all_xattrs((dir, name): (&Dir, &Name), stat: &Stat, wanted: &Xattrs) -> bool {
    if wanted.is_empty() {
        return true;
    }
    let Ok((found, _)) = dir.user_attributes(name, stat) else { return true };
    let lists = wanted.lists();
    let pairs = [(&lists.access, &found.lists.access), (&lists.default, &found.lists.default)];
    let has_lists = pairs.iter().all(|(wanted, found)| {
        wanted.as_ref().map(|list| (list.users.len(), list.groups.len()))
            == found.as_ref().map(|list| (list.users.len(), list.groups.len()))
    });
    has_lists && (found.is_denied || wanted.of_users().eq(found.kept.xattrs.of_users()))
}
