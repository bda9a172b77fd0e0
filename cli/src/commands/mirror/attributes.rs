//! Gives entries the owner, permissions, time and extended attributes that the cluster has for them.

use pickbox_raft::clock;
use pickbox_store::access_list::{Principal, RIGHTS};
use pickbox_store::folder::{Accounts, Dir, Kind, Properties, Stat};
use pickbox_store::name::Name;
use pickbox_store::owner::{AccountKind, Ids};
use pickbox_store::record::{Attributes, Body};

use super::failure::MirrorFailure;
use super::tree::WantedEntry;
use super::work_area::OWNER_READS;
use pickbox_trees::rights::safe_mode;

/// Translates users and groups to the numbers of this host.
#[derive(Debug, Default)]
pub(super) struct HostAccounts(Accounts);

impl HostAccounts {
    /// What an entry gets on this host. Files never get set-ID bits: [`Properties`] drops them.
    pub(super) fn properties(&mut self, entry: &WantedEntry) -> Result<Properties, MirrorFailure> {
        let Attributes { owner, xattrs, mtime, .. } = &entry.attributes;
        self.0.set_time(u64::try_from(clock::wall().as_millis()).unwrap_or(0));
        let is_root = rustix::process::geteuid().is_root();
        let owner = match owner {
            _ if !is_root => None,
            Some(owner) => Some(self.0.resolve(owner).map_err(|unknown| {
                MirrorFailure::Host(format!("cannot look up {} on this host", unknown.query))
            })?),
            None => Some(Ids { uid: 0, gid: rustix::process::getegid().as_raw() }),
        };
        let mut id_of = |kind, who: &Principal| self.0.id_of(kind, who).ok().flatten();
        let (lists, mut mode) = (xattrs.lists(), safe_mode(&entry.attributes));
        if let Some(list) = &lists.access {
            // The members of a group that this host lacks must not gain the rights of others.
            let is_unknown =
                |kind, who: &Principal| kind == AccountKind::Group && id_of(kind, who).is_none();
            mode = mode & !RIGHTS | list.bounds(mode & RIGHTS, is_unknown);
        }
        if entry.body == Body::Directory && !is_root {
            // Otherwise the mirror could not compare the directory.
            mode |= OWNER_READS;
        }
        Ok(Properties { mode, mtime: *mtime, owner, lists: Some(lists.called(id_of)) })
    }

    /// Corrects the attributes of a file or link that is still `found`.
    pub(super) fn adjust(
        &mut self,
        (dir, name): (&Dir, &Name),
        found: &Stat,
        entry: &WantedEntry,
    ) -> Result<Stat, MirrorFailure> {
        let (mut stat, wanted) = (*found, &entry.attributes.xattrs);
        if stat.kind == Kind::File {
            let present = dir.user_attributes(name, &stat)?.0.kept.xattrs;
            if !present.of_users().eq(wanted.of_users()) {
                // Only root can change the attributes of a file that it may not write.
                let private = Properties { mtime: stat.mtime, ..Properties::OURS };
                if !rustix::process::geteuid().is_root() && stat.mode & private.mode != private.mode
                {
                    stat = dir.set_properties(name, &stat, private)?;
                }
                dir.change_user_attributes(name, &stat, &present, wanted)?;
            }
        }
        Ok(dir.set_properties(name, &stat, self.properties(entry)?)?)
    }
}
