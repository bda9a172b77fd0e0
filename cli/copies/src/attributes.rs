//! Gives entries the owner, permissions, time and extended attributes that the cluster has for them.

use std::collections::BTreeSet;
use std::time::Duration;

use pickbox_store::access_list::Principal;
use pickbox_store::content_id::ContentId;
use pickbox_store::folder::{Accounts, Dir, Kind, Properties, Stat};
use pickbox_store::name::{Name, RelPath};
use pickbox_store::owner::{AccountKind, AccountMapping, Ids};
use pickbox_store::record::Body;
use pickbox_store::xattr::Xattrs;
use serde::{Deserialize, Serialize};

use crate::failure::CopyFailure;
use crate::tree::WantedEntry;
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
    missing: BTreeSet<String>,
    /// The first entry whose attributes the file system could not store.
    unstored: Option<RelPath>,
}

impl HostRights {
    /// Without `keeps_owners`, all entries belong to the user.
    #[must_use]
    pub fn new(accounts: Accounts, user: HostUser, keeps_owners: bool) -> Self {
        Self { accounts, user, keeps_owners, missing: BTreeSet::new(), unstored: None }
    }

    /// How the accounts are mapped.
    #[must_use]
    pub fn mapping(&self) -> AccountMapping {
        self.accounts.mapping()
    }

    /// A sentence about the rights and attributes that entries lack on this host, if there are any.
    #[must_use]
    pub fn gaps(&self) -> Option<String> {
        let names: Vec<&str> = self.missing.iter().map(String::as_str).collect();
        let accounts = (!names.is_empty()).then(|| {
            format!(
                "this host has no {}: root owns the files of such an account, and ACL entries for it are left out",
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
            && self.missing.is_empty()
            && !has_all_xattrs(at, stat, &entry.attributes.xattrs)
        {
            log::warn!("event=attributes_not_stored path=\"{path}\"");
            self.unstored = Some(path.clone());
        }
    }

    pub(crate) fn user(&self) -> HostUser {
        self.user
    }

    pub(crate) fn set_time(&mut self, wall: Duration) {
        self.accounts.set_time(u64::try_from(wall.as_millis()).unwrap_or(0));
    }

    pub(crate) fn mark(&self, entry: &WantedEntry) -> RightsMark {
        let way = (self.mapping() == AccountMapping::ByNumber, self.keeps_owners, self.user.0.uid);
        let bytes = postcard::to_allocvec(&(way, &entry.attributes)).unwrap_or_default();
        RightsMark(ContentId::of(&bytes).0.first_chunk().copied().unwrap_or_default())
    }

    /// Whether the next run may rely on the marks. It may not if something was missing, which may be possible by then.
    pub(crate) fn are_marks_lasting(&self) -> bool {
        self.missing.is_empty() && self.unstored.is_none()
    }

    /// What an entry gets on this host. Files never get set-ID bits: [`Properties`] drops them.
    pub(crate) fn properties(&mut self, entry: &WantedEntry) -> Result<Properties, CopyFailure> {
        let owner = entry.attributes.owner.as_ref().filter(|_| self.keeps_owners);
        let mut properties = self.accounts.properties(&entry.attributes, owner)?;
        if let Some((owner, Ids { uid, gid })) =
            owner.zip(properties.owner).filter(|_| self.user.is_root())
        {
            for (kind, account, id) in
                [(AccountKind::User, &owner.user, uid), (AccountKind::Group, &owner.group, gid)]
            {
                if id == 0 && account.id() != 0 {
                    let name = Some(account.name()).filter(|name| !name.is_empty());
                    self.note_missing(
                        kind,
                        &name.map_or(Principal::Number(account.id()), |it| {
                            Principal::Name(it.to_owned())
                        }),
                    );
                }
            }
        }
        let _ = entry.attributes.xattrs.lists().called(|kind, who| {
            if !who.is_placeholder() && self.accounts.id_of(kind, who) == Ok(None) {
                self.note_missing(kind, who);
            }
            None::<u32>
        });
        if self.user.is_root() {
            properties.owner.get_or_insert(self.user.0);
        } else if entry.body == Body::Directory {
            // Otherwise the directory could not be compared.
            properties.mode |= OWNER_READS;
        }
        Ok(properties)
    }

    fn note_missing(&mut self, kind: AccountKind, who: &Principal) {
        let kind = if kind == AccountKind::User { "user" } else { "group" };
        let text = match who {
            Principal::Name(name) => format!("{kind} {}", name.escape_debug()),
            Principal::Number(id) => format!("free {kind} number {id}"),
        };
        if self.missing.len() < MISSING_MAX && self.missing.insert(text.clone()) {
            log::warn!(
                "event=account_missing account=\"{text}\" effect=\"root owns its files, and ACL entries for it are left out\""
            );
        }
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
