//! The nodes and mirrors that `pickbox setup --undo` has stopped. Their settings stay, but nobody should miss them.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use pickbox_raft::credentials;

use super::host_files::HostFiles;
use super::mirrors::InstalledMirror;
use super::nodes::InstalledNode;
use super::{installed_mirrors, installed_nodes};
use crate::settings::config::SETTINGS_DIR;

const SUFFIX: &str = ".undone";
const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants";

/// The file which says that this unit was stopped on purpose. That a unit is disabled does not say so: it may be
/// started by hand, after its disk is unlocked.
#[must_use]
pub fn mark(unit: &str) -> PathBuf {
    Path::new(SETTINGS_DIR).join(format!("{unit}{SUFFIX}"))
}

/// `pickbox setup` removes the mark, but `systemctl enable` does not.
fn is_marked(unit: &str) -> bool {
    mark(unit).exists() && !Path::new(ENABLED).join(unit).is_symlink()
}

impl InstalledNode {
    /// Whether `pickbox setup --undo` has stopped it, and it is neither enabled nor running again.
    #[must_use]
    pub fn is_undone(&self) -> bool {
        is_marked(&self.unit) && credentials::listener_at(self.admin).is_none()
    }
}

impl InstalledMirror {
    /// Whether `pickbox setup --undo` has stopped it, and it is neither enabled nor running again.
    #[must_use]
    pub fn is_undone(&self) -> bool {
        is_marked(&self.unit()) && UnixStream::connect(self.socket()).is_err()
    }
}

/// The folders of all such nodes and mirrors, without symlinks. It reads no settings on a host that has none of them.
#[must_use]
pub fn undone_folders() -> Vec<PathBuf> {
    let host = HostFiles::real();
    if !host.names(SETTINGS_DIR).iter().any(|name| name.ends_with(SUFFIX)) {
        return Vec::new();
    }
    let nodes = installed_nodes().into_iter().filter(InstalledNode::is_undone);
    let mirrors = installed_mirrors().into_iter().filter(InstalledMirror::is_undone);
    nodes.map(|it| host.without_links(&it.folder)).chain(mirrors.map(|it| it.folder)).collect()
}
