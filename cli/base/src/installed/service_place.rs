//! The directory of a folder that has the data of services, and whether other accounts can get at that.
//!
//! A service reaches its data through a mount, so nobody but the daemon needs to enter that directory. Owners and modes
//! decide: a folder that belongs to an account is that account's to rearrange, and is what `chown -R` is run on.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::host_files::HostFiles;

/// The directory at the top of a folder into which `pickbox service add` copies data.
pub const SERVICES: &str = "services";

/// The permissions with which a group or others enter a directory. With an ACL, the group's are those of its mask.
const OTHERS_ENTER: u32 = 0o011;

/// Root, the daemon's user, and the user `pickbox`. That one has full rights through the admin port anyway, and still owns
/// a folder that was set up before its daemon became root.
#[must_use]
pub fn trusted_users(daemon: u32) -> Vec<u32> {
    let table = HostFiles::real().text("/etc/passwd");
    let own = table
        .lines()
        .find_map(|line| line.strip_prefix("pickbox:")?.split(':').nth(1)?.parse().ok());
    [0, daemon].into_iter().chain(own).collect()
}

/// How another account can get at the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// It owns the top of the folder.
    FolderOwner(u32),
    /// It owns the directory of the services.
    DirectoryOwner(u32),
    /// It can enter that directory.
    Open,
}

impl Exposure {
    /// Looks at a folder and at `holder`, its directory of services, which need not exist.
    #[must_use]
    pub fn find(folder: &Path, holder: &Path, trusted: &[u32]) -> Option<Self> {
        let holder = holder.symlink_metadata().ok().map(|it| (it.uid(), it.mode()));
        Self::judge(folder.metadata().ok()?.uid(), holder, trusted)
    }

    fn judge(folder_owner: u32, holder: Option<(u32, u32)>, trusted: &[u32]) -> Option<Self> {
        let is_other = |uid| !trusted.contains(&uid);
        match holder {
            _ if is_other(folder_owner) => Some(Self::FolderOwner(folder_owner)),
            Some((owner, _)) if is_other(owner) => Some(Self::DirectoryOwner(owner)),
            Some((_, mode)) if mode & OTHERS_ENTER != 0 => Some(Self::Open),
            _ => None,
        }
    }

    /// What is wrong, as a clause.
    #[must_use]
    pub fn cause(self) -> String {
        match self {
            Self::FolderOwner(uid) => format!(
                "the folder belongs to user {uid}, and a `chown -R` on it would give that user the data"
            ),
            Self::DirectoryOwner(uid) => {
                format!("the folder's directory {SERVICES} belongs to user {uid}")
            }
            Self::Open => format!("other users can enter the folder's directory {SERVICES}"),
        }
    }

    /// What makes the data private where it is, as an imperative.
    #[must_use]
    pub fn repair(self) -> &'static str {
        match self {
            Self::FolderOwner(_) => "give the top of the folder to root on each host",
            Self::DirectoryOwner(_) => "give that directory to root, and check the owners in it",
            Self::Open => "set the mode of that directory to 0700",
        }
    }

    /// The problem of a service that is there already.
    #[must_use]
    pub fn problem(self, name: &str) -> String {
        format!(
            "the data of the service {name} is not private: {}. To move it, run `pickbox service remove {name}` on each \
             host, add it again with another --folder, and delete the former copy. If the folder is not a site, you can \
             instead {}",
            self.cause(),
            self.repair()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_is_private_only_if_no_other_account_owns_or_enters_what_is_above_it() {
        const DAEMON: u32 = 900;
        const WEB: u32 = 33;
        for (folder, holder, wanted) in [
            (0, None, None),
            (0, Some((0, 0o2700)), None),
            (DAEMON, Some((DAEMON, 0o700)), None),
            (WEB, None, Some(Exposure::FolderOwner(WEB))),
            (WEB, Some((0, 0o700)), Some(Exposure::FolderOwner(WEB))),
            (0, Some((WEB, 0o700)), Some(Exposure::DirectoryOwner(WEB))),
            (0, Some((0, 0o750)), Some(Exposure::Open)),
            (0, Some((0, 0o701)), Some(Exposure::Open)),
        ] {
            assert_eq!(
                Exposure::judge(folder, holder, &[0, DAEMON]),
                wanted,
                "{folder} {holder:?}"
            );
        }
    }
}
