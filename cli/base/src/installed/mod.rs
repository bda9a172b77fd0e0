//! The nodes and mirrors that `pickbox setup` has installed on this host.

pub mod host_files;
pub mod instance;
pub mod mark;
pub mod mirrors;
pub mod nodes;
pub mod service_layout;
pub mod service_place;
pub mod undone;

use self::host_files::HostFiles;
use self::mirrors::InstalledMirror;
use self::nodes::InstalledNode;
use crate::exit::CliError;

/// The nodes that have settings on this host, as far as this user can read them.
#[must_use]
pub fn installed_nodes() -> Vec<InstalledNode> {
    nodes::find(&HostFiles::real())
}

/// The mirrors that have a service on this host.
#[must_use]
pub fn installed_mirrors() -> Vec<InstalledMirror> {
    InstalledMirror::all(&HostFiles::real())
}

/// The installed node that `--folder` names, or else the one whose folder contains the working directory, or
/// else the only one.
///
/// # Errors
/// If `--folder` names no node, or several.
pub fn chosen_node(folder: Option<&str>) -> Result<Option<InstalledNode>, CliError> {
    nodes::choose(&HostFiles::real(), folder, &std::env::current_dir().unwrap_or_default())
}
