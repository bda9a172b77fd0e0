//! A folder that is set up on this host, as a member or as a mirror.

use std::path::{Path, PathBuf};

use pickbox_admin::client::{Address, Target};
use pickbox_base::exit::CliError;
use pickbox_base::installed::host_files::HostFiles;
use pickbox_base::installed::mirrors::InstalledMirror;
use pickbox_base::installed::nodes::{InstalledNode, has_unreadable};
use pickbox_base::installed::{installed_mirrors, installed_nodes};
use pickbox_base::settings::config::SETTINGS_DIR;
use pickbox_client::physical;
use pickbox_setup::for_hosts::FolderSettings;

#[derive(Debug)]
pub(crate) enum InstalledFolder {
    Member(InstalledNode),
    Mirror(InstalledMirror),
}

impl InstalledFolder {
    fn all() -> impl Iterator<Item = Self> {
        let mirrors = installed_mirrors().into_iter().map(Self::Mirror);
        installed_nodes().into_iter().map(Self::Member).chain(mirrors)
    }

    /// The folders that `pickbox setup --undo` has not stopped. It fails if there is none, or if one may be missing.
    pub(crate) fn in_use() -> Result<Vec<Self>, CliError> {
        let all = Self::in_use_or_none()?;
        if all.is_empty() {
            return Err(CliError::Cluster("No folder is set up on this host. Run this command on a host that has the folders.".to_owned()));
        }
        Ok(all)
    }

    /// The same for a host that needs no folder, such as a witness.
    pub(crate) fn in_use_or_none() -> Result<Vec<Self>, CliError> {
        if has_unreadable(&HostFiles::real()) {
            return Err(CliError::Cluster(format!(
                "A folder would be left out, because a .toml file in {SETTINGS_DIR} is unreadable or has no valid settings. \
                 Correct it, or move it away."
            )));
        }
        Ok(Self::all().filter(|it| !it.is_undone()).collect())
    }

    pub(crate) fn at(top: &Path) -> Option<Self> {
        Self::all().find(|it| it.top() == physical(top))
    }

    fn is_undone(&self) -> bool {
        match self {
            Self::Member(node) => node.is_undone(),
            Self::Mirror(mirror) => mirror.is_undone(),
        }
    }

    pub(crate) fn is_mirror(&self) -> bool {
        matches!(self, Self::Mirror(_))
    }

    /// Its path, without symlinks.
    pub(crate) fn top(&self) -> PathBuf {
        match self {
            Self::Member(node) => physical(&node.folder),
            Self::Mirror(mirror) => mirror.folder.clone(),
        }
    }

    pub(crate) fn name(&self) -> Option<String> {
        match self {
            Self::Member(node) => node.name.clone(),
            Self::Mirror(mirror) => Some(mirror.name.clone()),
        }
    }

    pub(crate) fn target(&self) -> Target {
        match self {
            Self::Member(node) => node.admin.into(),
            Self::Mirror(mirror) => Target { address: Address::Unix(mirror.socket()), token: None },
        }
    }

    pub(crate) fn settings(&self) -> Result<FolderSettings, CliError> {
        match self {
            Self::Member(node) => FolderSettings::of_node(node),
            Self::Mirror(mirror) => Ok(FolderSettings::of_mirror(mirror)),
        }
    }
}
