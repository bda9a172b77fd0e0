//! A service as a restore sees it, and the commands that its admin needs.

use pickbox_admin::advice::Place;
use pickbox_admin::node::Freshness;
use pickbox_admin::node_report::Reached;
use pickbox_admin::{StatusReport, path_text};
use pickbox_base::exit::CliError;
use pickbox_client::Session;
use pickbox_client::service_parts::{FolderServices, ServicePart};
use pickbox_raft_core::ids::Index;
use pickbox_restore::whole::WholeDirectory;
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;
use pickbox_types::pattern::Pattern;
use pickbox_types::services::{ServiceOrder, ServiceRecord};
use pickbox_types::writers::WriterStatus;

use crate::shared::revert::job::JobRun;

/// Where the only node is that may change the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriterPlace {
    Here,
    Elsewhere,
    Offline,
}

/// One service of the folder.
pub(crate) struct SubjectService {
    pub(super) directory: RelPath,
    /// There is none below level 10.
    pub(super) record: Option<ServiceRecord>,
    /// The directories in its own that it has mounted, one for each `--data`.
    pub(super) data: Vec<RelPath>,
    /// What the path of the command is to it; `None` if that is not in its directory.
    pub(super) part: Option<ServicePart>,
    pub(super) writer: String,
    pub(super) place: WriterPlace,
    /// Whether it runs, or a standby is about to start it.
    pub(super) is_active: bool,
}

impl SubjectService {
    /// `top` is the path of the command.
    pub(super) fn all(
        session: &Session,
        status: &StatusReport,
        top: &RelPath,
    ) -> Result<Vec<Self>, CliError> {
        let services = status.writers.iter().filter(|it| it.is_service);
        // The status can be older than a `pickbox service stop` that has just returned.
        let has_records = services.clone().any(|it| it.service.is_some());
        let known = if has_records {
            session.services(Freshness::Fresh)?
        } else {
            FolderServices::default()
        };
        services.map(|it| Self::new(it, &known, top, status)).collect()
    }

    fn new(
        rule: &WriterStatus,
        services: &FolderServices,
        top: &RelPath,
        status: &StatusReport,
    ) -> Result<Self, CliError> {
        let directory = match rule.directory.as_str() {
            "." => RelPath::root(),
            text => path_text::from_line(text.as_bytes())
                .map_err(|error| CliError::Answer(error.to_string()))?,
        };
        let known =
            services.at(&directory).filter(|it| it.part == ServicePart::Whole).map(|it| it.service);
        let record = known.map(|it| it.record.clone());
        let data = known.iter().flat_map(|it| it.data_directories()).cloned().collect();
        let part = known.and_then(|it| it.part(top));
        let is_active = record.as_ref().map_or(status.as_recorded(rule).is_running, |it| {
            it.running().is_some() || it.order.bar().is_none() && !rule.standbys.is_empty()
        });
        let place = match status.nodes.iter().find(|it| it.node_id == rule.writer) {
            _ if rule.writer == status.node_id => WriterPlace::Here,
            Some(node) if node.reached != Reached::No => WriterPlace::Elsewhere,
            _ => WriterPlace::Offline,
        };
        Ok(Self { directory, record, data, part, writer: rule.writer.clone(), place, is_active })
    }

    pub(super) fn whole(&self, now: Index) -> WholeDirectory<'_> {
        WholeDirectory { path: &self.directory, now }
    }

    pub(super) fn uses_cuts(&self) -> bool {
        self.record.as_ref().is_some_and(ServiceRecord::uses_cuts)
    }

    pub(super) fn order(&self) -> Option<&ServiceOrder> {
        self.record.as_ref().map(|it| &it.order)
    }

    /// The last index at which the directory was whole, if a restore has not finished.
    pub(in crate::shared::revert) fn torn_after(&self) -> Option<Index> {
        match self.order()? {
            ServiceOrder::Restoring { whole_at, .. } => Some(*whole_at),
            _ => None,
        }
    }

    fn name(&self) -> Option<&String> {
        self.record.as_ref()?.name.as_ref()
    }

    /// The directory in words.
    pub(super) fn title(&self, job: &JobRun<'_>) -> String {
        let path = job.session.name(&self.directory);
        match self.name() {
            Some(name) => format!("the directory of the service {name} ({path})"),
            None => format!("the service's directory {path}"),
        }
    }

    /// A command line for the writer's host, where this host's address and paths would be wrong.
    pub(super) fn command(&self, job: &JobRun<'_>, words: &str) -> String {
        if self.place == WriterPlace::Elsewhere {
            return job
                .session
                .adviser(job.shared)
                .command(&format!("pickbox {words}"), Place::On(&self.writer));
        }
        job.suggestion(words)
    }

    /// The command that returns all of the directory to a moment, which is an index or a snapshot.
    pub(super) fn restore_command(
        &self,
        job: &JobRun<'_>,
        moment: impl std::fmt::Display,
    ) -> String {
        self.command(
            job,
            &format!("restore {} --at @{moment} --exact", job.session.word(&self.directory)),
        )
    }

    /// A command of `pickbox service`.
    pub(super) fn order_command(&self, job: &JobRun<'_>, verb: &str) -> String {
        // The directory of another service would win over the name.
        let is_shadowed = |name: &&String| {
            let writers = job.session.status().map_or_default(|it| it.writers.as_slice());
            writers.iter().any(|it| it.is_service && it.directory == **name)
                && self.directory.as_bytes() != name.as_bytes()
        };
        let name = self.name().filter(|it| !is_shadowed(it));
        let name = name.map_or_else(|| job.session.word(&self.directory), shell_word);
        self.command(job, &format!("service {verb} {name}"))
    }

    /// Says where to run a command, with all steps before and after it. `own` is the node that was asked.
    pub(super) fn steps(&self, job: &JobRun<'_>, own: &str, command: String) -> String {
        let (mut host, mut lines) = (self.writer.as_str(), vec![command]);
        // A standby that is about to take over will be the writer.
        if self.place == WriterPlace::Offline
            && !self.is_active
            && let Some(pattern) = Pattern::of_path(&self.directory)
        {
            let rule = format!("rule set {} writer={own}", shell_word(pattern.as_str()));
            lines.insert(0, self.command(job, &rule));
            host = own;
        }
        // Only a stopped service keeps its record when it gets another writer.
        let heading = match (self.is_active || host != self.writer, &self.record) {
            (true, Some(_)) => {
                lines.insert(0, self.order_command(job, "stop"));
                lines.push(self.order_command(job, "start"));
                format!("Run these commands on {host}")
            }
            (true, None) => format!(
                "Stop `pickbox own` or its unit pickbox-own@ on all hosts, the standbys first. Start them again after \
                 you have run this on {host}"
            ),
            (false, _) => format!("Run this on {host}"),
        };
        format!("{heading}:\n  {}", lines.join("\n  "))
    }
}
