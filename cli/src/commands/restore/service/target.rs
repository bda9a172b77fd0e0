//! The service that a restore is about, and which of its data directories return.

use std::path::Path;

use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_client::service_parts::ServicePart;
use pickbox_client::{LocatedService, Session};
use pickbox_provision::service::RestoreService;
use pickbox_raft_core::ids::Index;
use pickbox_restore::Plan;
use pickbox_restore::whole::WholeDirectory;
use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::name::RelPath;
use pickbox_types::services::ServiceOrder;

use crate::shared::revert::services::{DataDirectory, ServiceScope};
use crate::shared::revert::summary::counted;

pub(super) struct RestoreTarget {
    pub(super) directory: RelPath,
    /// The order that the service had when the command began.
    pub(super) order: ServiceOrder,
    pub(super) scope: ServiceScope,
}

impl RestoreTarget {
    pub(super) fn new(
        found: &LocatedService,
        arguments: &RestoreService,
    ) -> Result<Self, CliError> {
        let LocatedService { session, record, .. } = found;
        let name = record.name.as_ref().map_or_else(|| session.word(&record.directory), shell_word);
        // Such a word looks as if only that directory were restored.
        if found.part() == ServicePart::OneOfSeveral {
            return Err(CliError::Usage(format!(
                "{} is only one of the directories of {name}. Pass the name of the service, and --except for each \
                 directory that is to stay as it is.",
                shell_word(&arguments.name)
            )));
        }
        if let Some(why) = unfit_words(&record.order) {
            return Err(CliError::Cluster(format!("Nothing was changed, because {name} {why}.")));
        }
        let services = session.services(Freshness::Fresh)?;
        let known = services.at(&record.directory);
        let mounts: Vec<_> = known.iter().flat_map(|it| it.service.data_mounts()).collect();
        let mut scope = ServiceScope { name, restored: Vec::new(), except: Vec::new() };
        for (point, path) in &mounts {
            let is_left = arguments.except.iter().any(|it| Path::new(it) == point);
            let list = if is_left { &mut scope.except } else { &mut scope.restored };
            list.push(DataDirectory { word: shell_path(point), path: path.clone() });
        }
        let is_data = |word: &&String| mounts.iter().any(|(point, _)| Path::new(word) == point);
        if let Some(word) = arguments.except.iter().find(|it| !is_data(it)) {
            let all: Vec<_> = mounts.iter().map(|(point, _)| shell_path(point)).collect();
            let choice = match all.len() {
                0 | 1 => "It has only one directory, so nothing can be left out".to_owned(),
                _ => format!("Pass one of these: {}", all.join(", ")),
            };
            return Err(CliError::Usage(format!(
                "--except {} is no --data of {}. {choice}.",
                shell_word(word),
                scope.name
            )));
        }
        if scope.restored.is_empty() && !scope.except.is_empty() {
            let text = format!("--except leaves out all data of {}.", scope.name);
            return Err(CliError::Usage(text));
        }
        Ok(Self { directory: record.directory.clone(), order: record.order.clone(), scope })
    }

    /// A line for each data directory, with what a plan does to it.
    pub(super) fn directory_lines(
        &self,
        session: &Session,
        plan: &Plan,
        now: Index,
    ) -> Vec<String> {
        let line = |word: &str, path: &RelPath| {
            let count = WholeDirectory { path, now }.changes(plan).len();
            format!("  {word} ({})", counted(count, "change", "changes"))
        };
        if self.scope.restored.is_empty() {
            return vec![line(&session.name(&self.directory), &self.directory)];
        }
        let restored = self.scope.restored.iter().map(|it| line(&it.word, &it.path));
        let left = self.scope.except.iter().map(|it| format!("  {} (stays as it is)", it.word));
        restored.chain(left).collect()
    }
}

/// Why a service with this order cannot be restored.
fn unfit_words(order: &ServiceOrder) -> Option<&'static str> {
    match order {
        ServiceOrder::Adding(_) => Some("is still being added"),
        ServiceOrder::Removed => Some("was removed from the cluster"),
        _ => None,
    }
}
