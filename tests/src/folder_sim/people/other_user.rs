//! Files of another user than the daemon's. It may rename and delete them, but cannot change their attributes or see
//! whether a program writes to them.

use pickbox_types::stat::Kind;

use super::People;
use crate::folder_sim::features::Feature;

const OTHER_USER: u32 = 1_000;

impl People {
    /// Saves a new file as the other user.
    pub(super) fn save_as_other_user(&mut self, path: &str) -> bool {
        // The daemons could not give it that owner.
        !self.features.has(Feature::Owners)
            && self.kind(path).is_none()
            && self.save(path)
            && self.fs.set_owner(path, OTHER_USER).is_ok()
    }

    /// The daemons are not root, so the group is the part of the owner that they can set.
    pub(super) fn change_group(&mut self, path: &str) -> Option<&'static str> {
        if !self.features.has(Feature::Owners) {
            return None;
        }
        let gid = self.random.pick(&self.accounts)?;
        self.fs.set_group(path, gid).ok().map(|()| "change the group")
    }

    /// Programs do not keep such files open: the daemon would take unfinished contents, which P2 allows.
    pub(super) fn is_of_other_user(&self, path: &str) -> bool {
        self.fs.stat(path).is_ok_and(|stat| stat.uid == OTHER_USER)
    }

    /// Gives all such files below a directory to the daemon's user.
    pub(in super::super) fn hand_over(&self, dir: &str) {
        for name in self.fs.names(dir).unwrap_or_default() {
            let path = format!("{dir}/{name}");
            if self.kind(&path) == Some(Kind::Directory) {
                self.hand_over(&path);
            } else if self.is_of_other_user(&path) {
                // It is there.
                let _ = self.fs.set_owner(&path, 0);
            }
        }
    }
}
