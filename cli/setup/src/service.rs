//! Stops and starts the service of an installed node, for commands that work on its state.

use std::path::PathBuf;

use pickbox_admin::StatusReport;
use pickbox_admin::mirror::ClusterOwners;
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_types::ignored::OWN;

use crate::host::Host;
use crate::host_state::{self, ExistingNode};
use crate::report;
use crate::serving::{self, StartOutcome};
use crate::steps::ServiceUser;
use crate::unit::Unit;

/// The service of a node.
#[derive(Debug)]
pub struct NodeService {
    node: ExistingNode,
    /// Its state when it was found.
    unit: Unit,
}

impl NodeService {
    /// `None` unless systemd knows the service and this user may control it.
    #[must_use]
    pub fn of(installed: &InstalledNode) -> Option<Self> {
        let host = Host::real();
        host_state::check(&host).ok().filter(|()| rustix::process::geteuid().is_root())?;
        let instance = Instance::parse(installed.name.as_deref()).ok()?;
        let unit = host_state::unit(&host, &instance).ok().filter(|unit| unit.is_there)?;
        Some(Self { node: host_state::known(&host, instance).ok()?, unit })
    }

    /// Whether it can read all files, and replicates their owners.
    #[must_use]
    pub fn keeps_owners(&self) -> bool {
        self.unit.is_root && self.node.options.owners() != ClusterOwners::Own
    }

    /// A directory of the node that is not replicated, and from which files can be renamed into the folder.
    #[must_use]
    pub fn work_directory(&self) -> Option<PathBuf> {
        let (host, node) = (Host::real(), &self.node.options);
        let mount = host.mount_of(&host.without_links(&node.data_dir));
        let own =
            node.work_dir.iter().cloned().chain([node.state_dir.clone(), node.data_dir.join(OWN)]);
        own.filter_map(|it| host.resolve(&it).ok())
            .find(|it| host.has(it) && host.mount_of(it) == mount)
    }

    /// Stops it, and waits for that.
    ///
    /// # Errors
    /// If `systemctl` fails.
    pub fn stop(&self) -> Result<(), CliError> {
        Host::real().systemctl(&["stop", &self.node.instance.unit()]).map(drop)
    }

    /// Starts it again if it ran when it was found.
    ///
    /// # Errors
    /// If `systemctl` fails.
    pub fn resume(&self) -> Result<(), CliError> {
        if self.unit.is_active { self.launch() } else { Ok(()) }
    }

    fn launch(&self) -> Result<(), CliError> {
        let unit = self.node.instance.unit();
        Host::real().systemctl(&["start", "--no-block", &unit]).map(drop)
    }

    /// Starts it, and waits until the node has a leader.
    ///
    /// # Errors
    /// If the service fails, or is not ready in time.
    pub fn start(&self) -> Result<Box<StatusReport>, CliError> {
        self.launch()?;
        let instance = &self.node.instance;
        match serving::wait(&Host::real(), instance, &self.node.options)? {
            StartOutcome::Serves(report) => Ok(report),
            StartOutcome::Waits(why) | StartOutcome::Excluded(why) => Err(CliError::Cluster(
                format!("The daemon is not ready yet: {why}. See `journalctl -u {instance}`."),
            )),
        }
    }

    /// The command that adds another host, with a new join token.
    #[must_use]
    pub fn command_for_next_host(&self, status: &StatusReport) -> Option<String> {
        let owner = if self.unit.is_root { ServiceUser::Root } else { ServiceUser::Pickbox };
        report::next(&self.node.options, owner, status, &self.node.instance)
    }
}
