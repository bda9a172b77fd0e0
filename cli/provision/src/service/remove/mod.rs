//! `pickbox service remove`: takes a service off this host, or makes it a plain service again.

mod course;
mod forget;
mod removal;
mod words;

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::text::{duration, subject};
use pickbox_client::{SharedFlags, find_service};
use pickbox_types::requests::Freshness;
use pickbox_types::services::{ServiceAction, ServiceOrder, ServiceRecord};

pub(super) use self::course::Intent;
use self::course::Sight;
pub(super) use self::removal::Removal;
use super::control::TIMEOUT;
use super::local::node::LocalNode;
use super::local::note::Note;
use super::local::{self, units};
use super::own_job;
use pickbox_base::steps::Transcript;
use pickbox_supervisor::CallingJob;

/// Reverse `pickbox service add`. Run it on each host, in any order. The host that runs the service gets the current data
/// back, and runs it as a plain service. On the other hosts the unit stays disabled. The command is safe to repeat.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "remove")]
pub(super) struct RemoveService {
    /// the name, a data directory or the directory of the service
    #[argh(positional)]
    name: String,

    /// make it a plain service with this host's copy, even without a daemon or a majority. First make sure that no other
    /// host runs it or stands by
    #[argh(switch)]
    force: bool,

    /// do not remove anything, but stop expecting the service on the host with this name, which neither runs it nor
    /// stands by; works from any host
    #[argh(option, arg_name = "name")]
    node: Option<String>,

    /// how long to wait for the service to stop (default 10m)
    #[argh(option, default = "TIMEOUT", arg_name = "duration", from_str_fn(duration::parse))]
    timeout: Duration,

    /// print the plan, without changing anything
    #[argh(switch)]
    dry_run: bool,
}

impl RemoveService {
    pub(super) fn run(&self, shared: &SharedFlags) -> Result<(), CliError> {
        if let Some(node) = &self.node {
            return self.forget_host(node, shared);
        }
        let name = &self.unit_name(shared)?;
        local::require_systemd()?;
        let nodes = LocalNode::chosen(shared)?;
        let _lock = local::lock(name)?;
        let mut transcript =
            Transcript { is_json: shared.json, dry_run: self.dry_run, ..Transcript::default() };
        match Note::find(name)?.map_or_else(|| Note::of_settings(name), |it| Ok(Some(it)))? {
            Some(note)
                if shared.chooses_node() && nodes.iter().all(|it| it.folder != note.folder) =>
            {
                return Err(CliError::Usage(format!(
                    "{name} is in the folder {}. Leave --folder out.",
                    note.folder.display()
                )));
            }
            Some(note) => {
                subject::set_folder(&note.folder);
                let job = CallingJob::find(&note.directory, || Some(note.folder.clone()));
                if job.is_some() && !self.dry_run {
                    return Err(own_job::refusal(name));
                }
                let intent = if self.force { Intent::Force } else { Intent::Remove };
                Removal::new(note, self.timeout).run(intent, &mut transcript)?;
            }
            None => self.clear_records(name, &nodes, &mut transcript)?,
        }
        transcript.finish()
    }

    /// The name of the service that is meant.
    fn unit_name(&self, shared: &SharedFlags) -> Result<String, CliError> {
        let as_name = local::service_name(&self.name);
        // A service of this host can be removed by its name even if no daemon runs.
        if let Ok(name) = as_name
            && Note::names().contains(name)
        {
            return Ok(name.to_owned());
        }
        match find_service(shared, &self.name, Freshness::Local).map(|it| it.record.name) {
            Ok(Some(name)) => local::service_name(&name).map(str::to_owned),
            Err(error) if self.name.starts_with('/') => Err(error),
            // It may be the name of a unit that has been removed already.
            _ => as_name.map(str::to_owned),
        }
    }

    /// This host does not have the service. The cluster may not know that, after a removal without a majority.
    fn clear_records(
        &self,
        name: &str,
        nodes: &[LocalNode],
        transcript: &mut Transcript,
    ) -> Result<(), CliError> {
        for node in nodes {
            for record in node.known_records().iter().filter(|it| it.name.as_deref() == Some(name))
            {
                self.clear_record(node, &node.service(&record.directory)?.record, transcript)?;
            }
        }
        if !transcript.results.is_empty() || !transcript.steps.is_empty() {
            return Ok(());
        }
        if !units::exists(&Host::real(), &format!("{name}.service"))? {
            return Err(CliError::Cluster(format!(
                "There is no service {name}. `pickbox service list` shows the names."
            )));
        }
        transcript.result(format!("Nothing to do: Pickbox does not run {name} on this host."));
        Ok(())
    }

    fn clear_record(
        &self,
        node: &LocalNode,
        record: &ServiceRecord,
        transcript: &mut Transcript,
    ) -> Result<(), CliError> {
        let (name, sight) = (record.label(), Sight::of(node, &record.directory));
        if sight.is_writer() && record.running().is_some() {
            return Err(CliError::Cluster(format!(
                "{name} runs here under a `pickbox own` that is not pickbox-own@{name}. Stop that on each host, the standbys first."
            )));
        }
        let is_listed = record.hosts.contains_key(&sight.me);
        let is_over = record.running().is_none() && (self.force || sight.is_writer() && is_listed);
        if is_over || is_listed {
            let whom = if is_over { "the service" } else { "this host" };
            transcript.plan(
                &format!("Plan to remove {name}"),
                vec![format!("take {whom} out of the cluster's list")],
            );
            if self.dry_run {
                return Ok(());
            }
            let stop = (is_over && record.order.bar().is_none()).then_some(ServiceAction::Stop);
            let remove =
                (is_over && record.order != ServiceOrder::Removed).then_some(ServiceAction::Remove);
            for action in [stop, remove, is_listed.then_some(ServiceAction::Leave)].iter().flatten()
            {
                node.order(&record.directory, action)?;
            }
        }
        let elsewhere = Sight::of(node, &record.directory).whereabouts(&name);
        transcript.result(format!("Pickbox does not run {name} on this host. {elsewhere}"));
        Ok(())
    }
}
