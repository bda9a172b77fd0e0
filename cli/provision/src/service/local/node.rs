//! A node of this host, and what it knows of a service.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::client::Target;
use pickbox_base::exit::CliError;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::installed::{chosen_node, installed_nodes};
use pickbox_client::ask::fetch_status;
use pickbox_client::barrier::Barrier;
use pickbox_client::progress::with_progress;
use pickbox_client::services::{change_service, fetch_listed, fetch_services};
use pickbox_client::{Session, SharedFlags, physical};
use pickbox_fs::bind_sources;
use pickbox_setup::NodeService;
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use pickbox_types::requests::Freshness;
use pickbox_types::services::{ServiceAction, ServiceParts, ServiceRecord};

use super::data::Staging;
use crate::service::control::after;
use crate::service::lookup::FoundService;

/// How long a request is repeated during an election or a restart of the daemon, and the pause before that.
const PATIENCE: Duration = Duration::from_secs(6);
const PAUSE: Duration = Duration::from_millis(200);

/// A node that `pickbox setup` has installed. It may not run.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    pub(crate) installed: InstalledNode,
    /// Its folder, without symlinks.
    pub(crate) folder: PathBuf,
    pub(crate) target: Target,
}

impl From<InstalledNode> for LocalNode {
    fn from(installed: InstalledNode) -> Self {
        Self { folder: physical(&installed.folder), target: installed.admin.into(), installed }
    }
}

impl LocalNode {
    pub(crate) fn all() -> Vec<Self> {
        installed_nodes().into_iter().map(Self::from).collect()
    }

    /// The node that `--folder` names, or else all.
    pub(crate) fn chosen(shared: &SharedFlags) -> Result<Vec<Self>, CliError> {
        match &shared.folder {
            _ if shared.addr.is_some() => Err(CliError::Usage(
                "This command changes the host on which it runs, so it takes no --addr. Pass --folder to choose a folder.".to_owned(),
            )),
            Some(word) => Ok(chosen_node(Some(word))?.into_iter().map(Self::from).collect()),
            None => Ok(Self::all()),
        }
    }

    /// Where a directory of the folder is on this host.
    pub(crate) fn place_of(&self, directory: &RelPath) -> PathBuf {
        self.folder.join(OsStr::from_bytes(directory.as_bytes()))
    }

    /// The directory of the folder that an absolute path leads to, also through a symlink or a bind mount.
    pub(crate) fn directory_at(&self, path: &Path) -> Option<RelPath> {
        let path = physical(path);
        let places = [vec![path.clone()], bind_sources(&path)].concat();
        let rest = places.iter().find_map(|it| it.strip_prefix(&self.folder).ok())?;
        Some(RelPath::new(rest.as_os_str().as_bytes()).unwrap_or_default())
    }

    /// Where a service's data is copied before it enters the folder in one step.
    pub(crate) fn staging(&self, name: &str) -> Option<Staging> {
        let work = NodeService::of(&self.installed)?.work_directory()?;
        Some(Staging(work.join(format!("service-{name}"))))
    }

    pub(crate) fn status(&self) -> Result<StatusReport, CliError> {
        fetch_status(&self.target)
    }

    /// The current records. This needs a majority.
    pub(crate) fn records(&self) -> Result<Vec<ServiceRecord>, CliError> {
        patiently(|| fetch_services(&self.target, Freshness::Fresh))
    }

    /// The parts of the service that has this directory, as of the last look at the records or later.
    pub(crate) fn parts(&self, directory: &RelPath) -> Result<ServiceParts, CliError> {
        let all = patiently(|| fetch_listed(&self.target, Freshness::Local))?;
        let own = all.into_iter().find(|it| it.record.directory == *directory);
        Ok(own.map_or_default(|it| it.details.parts))
    }

    /// The records as far as this node has the log.
    pub(crate) fn known_records(&self) -> Vec<ServiceRecord> {
        fetch_services(&self.target, Freshness::Local).unwrap_or_default()
    }

    pub(crate) fn order(
        &self,
        directory: &RelPath,
        action: &ServiceAction,
    ) -> Result<(), CliError> {
        patiently(|| change_service(&self.target, directory, action.clone()))
    }

    /// The service that has this directory.
    pub(crate) fn service(&self, directory: &RelPath) -> Result<FoundService, CliError> {
        let record = self.records()?.into_iter().find(|it| it.directory == *directory);
        let record = record.ok_or_else(|| {
            CliError::Cluster(format!("The cluster has no record of a service in {directory}."))
        })?;
        Ok(FoundService { session: Session::at(self.target.clone()), record })
    }

    pub(crate) fn pass(
        &self,
        barrier: Barrier,
        directory: &RelPath,
        timeout: Duration,
    ) -> Result<(), CliError> {
        with_progress(&self.target, || barrier.pass(&self.target, directory, after(timeout)))
    }
}

fn patiently<T>(request: impl Fn() -> Result<T, CliError>) -> Result<T, CliError> {
    let until = after(PATIENCE);
    loop {
        match request() {
            Err(error) if error.is_transient() && clock::now() < until => std::thread::sleep(PAUSE),
            answer => return answer,
        }
    }
}
