//! `pickbox service remove --node`: gives up a host that has lost a service, or no longer runs its supervisor.

use pickbox_base::exit::CliError;
use pickbox_base::steps::Transcript;
use pickbox_client::SharedFlags;
use pickbox_support::terminal::shell_word;
use pickbox_types::services::{HostTrouble, ServiceAction, ServiceOrder};

use super::RemoveService;
use crate::service::lookup::find;

impl RemoveService {
    pub(super) fn forget_host(&self, node: &str, shared: &SharedFlags) -> Result<(), CliError> {
        if self.force {
            return Err(CliError::Usage(
                "--force changes this host, and --node only the cluster's list. Pass one of them."
                    .to_owned(),
            ));
        }
        let service = find(shared, &self.name)?;
        let (record, name, shown) =
            (&service.record, shell_word(service.record.label()), shell_word(node));
        let is_running = record.running().is_some_and(|turn| turn.node == node)
            && record.trouble_on(node) != Some(HostTrouble::Replaced);
        if is_running || service.standbys()?.iter().any(|it| it == node) {
            return Err(CliError::Cluster(format!(
                "{shown} runs {name} or stands by for it. Run `pickbox service remove {name}` on {shown}, or stop its \
                 supervisor there first."
            )));
        }
        // The record is all that keeps the supervisor of that host from starting a second service.
        if record.order == ServiceOrder::Removed
            && record.trouble_on(node) != Some(HostTrouble::Replaced)
        {
            return Err(CliError::Cluster(format!(
                "{name} is a plain service again, and {shown} may still have its supervisor. Run `pickbox service \
                 remove {name}` on {shown}."
            )));
        }
        let mut transcript =
            Transcript { is_json: shared.json, dry_run: self.dry_run, ..Transcript::default() };
        if record.hosts.contains_key(node) || record.lost_hosts.contains(node) {
            transcript.plan(
                &format!("Plan for {name}"),
                vec![format!("take {shown} out of the cluster's list")],
            );
            if !self.dry_run {
                service.order(ServiceAction::Forget(node.to_owned()))?;
                transcript.result(format!("{name} is no longer expected on {shown}."));
            }
        } else if service.session.status()?.members.iter().any(|it| it.node_id == node) {
            transcript.result(format!("Nothing to do: {name} is not expected on {shown}."));
        } else {
            return Err(CliError::Cluster(format!(
                "There is no host {shown}. `pickbox member list` shows the names."
            )));
        }
        transcript.finish()
    }
}
