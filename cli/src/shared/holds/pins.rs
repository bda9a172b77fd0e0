//! The pinned cuts of services. They are listed and decided like holds, but the cluster has them as snapshots.

use pickbox_admin::advice::path_word;
use pickbox_admin::holds::{HoldReport, ReportedPath};
use pickbox_admin::node::Freshness;
use pickbox_admin::service_words::mass_change_words;
use pickbox_base::exit::CliError;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Session, SharedFlags, find_service};
use pickbox_restore::Plan;
use pickbox_restore::restore::LaterItems;
use pickbox_restore::whole::WholeDirectory;
use pickbox_support::terminal::shell_word;
use pickbox_types::kept_cuts::PinnedCut;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::snapshots::{SnapshotChange, SnapshotKind};

use crate::shared::revert::job::JobRun;
use crate::shared::revert::services::LaterWrites;

/// One of them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServicePin {
    pub(crate) directory: RelPath,
    pub(crate) cut: PinnedCut,
    /// The present writer, which counts as the node that holds it.
    writer: String,
    /// Whether that is the node that is asked.
    pub(crate) is_own: bool,
}

impl ServicePin {
    pub(crate) fn all(session: &Session) -> Result<Vec<Self>, CliError> {
        // The status asks all nodes, so it is fetched only if there is a pin. An old daemon has no snapshots.
        let list =
            session.client().and_then(|mut node| node.ask(|it| it.snapshots(Freshness::Local)));
        if !list.is_ok_and(|list| list.snapshots.iter().any(|it| it.kind == SnapshotKind::Held)) {
            return Ok(Vec::new());
        }
        let (status, mut all) = (session.status()?, Vec::new());
        for it in &status.writers {
            let Some(record) = &it.service else { continue };
            all.extend(it.pinned_cuts.iter().map(|cut| Self {
                directory: record.directory.clone(),
                cut: cut.clone(),
                writer: it.writer.clone(),
                is_own: it.writer == status.node_id,
            }));
        }
        Ok(all)
    }

    /// The one with an id, or for `all` those of the node that is asked.
    pub(crate) fn chosen(session: &Session, choice: &str) -> Result<Vec<Self>, CliError> {
        let mut all = Self::all(session)?;
        all.retain(|it| it.has_id(choice) || it.is_own && choice.eq_ignore_ascii_case("all"));
        Ok(all)
    }

    /// The pin of the service that a word means, with the node of its folder. `None` if the word is no service with a pin.
    pub(super) fn of_service(
        shared: &SharedFlags,
        word: &str,
    ) -> Result<Option<(Session, Self)>, CliError> {
        let Ok(service) = find_service(shared, word, Freshness::Local) else { return Ok(None) };
        let mut pins = Self::all(&service.session)?;
        pins.retain(|it| it.directory == service.record.directory);
        if pins.len() > 1 {
            let ids: Vec<_> = pins.iter().map(|it| it.cut.id.to_string()).collect();
            return Err(CliError::Usage(format!(
                "The service {} has several pinned cuts, so nothing was changed. Pass one of them: {}.",
                shell_word(service.record.label()),
                ids.join(", ")
            )));
        }
        Ok(pins.pop().map(|pin| (service.session, pin)))
    }

    pub(crate) fn has_id(&self, id: &str) -> bool {
        self.cut.id.to_string() == id
    }

    pub(crate) fn report(&self) -> HoldReport {
        let PinnedCut { index, since_ms, files, lacks_room, .. } = self.cut;
        HoldReport {
            hold_id: self.cut.id.to_string(),
            node_id: self.writer.clone(),
            since: since_ms / 1_000,
            files,
            directories: 0,
            paths: vec![ReportedPath(self.directory.clone())],
            overwritten: if lacks_room { files } else { 0 },
            undo_since: Some(index.get()),
        }
    }

    /// What happened, and the commands that decide it.
    pub(super) fn advice(&self, flags: &str) -> String {
        let (id, change) = (&self.cut.id, mass_change_words(&self.cut));
        format!(
            "\n{id}: the service in ./{} has {change}. That is replicated, and the cut before it is pinned as the \
             snapshot @{id}.\nTo list the files that differ from it:\n  pickbox held --files {id}{flags}\n\
             To accept the changes:\n  pickbox approve {id}{flags}\n\
             To return the whole directory to that cut, which also discards everything else that the service has written \
             since:\n  pickbox reject {id}{flags}\n\
             To see all that this would take back:\n  pickbox diff {} --at @{id}{flags}\n\
             If such changes are routine there:\n  pickbox rule set PATTERN hold=never{flags}\n",
            self.directory,
            path_word(&self.directory)
        )
    }

    /// Says which later writes are discarded by the `plan` that returns the directory to the cut.
    pub(crate) fn loss_words(&self, job: &JobRun<'_>, session: &Session, plan: &Plan) -> String {
        let id = &self.cut.id;
        let whole = WholeDirectory { path: &self.directory, now: job.now };
        let Some(lost) = LaterWrites::of(session, whole, plan) else {
            return format!(
                "pickbox: no file was added or changed after the cut {id}, so a return to it discards no later writes."
            );
        };
        let mut lines = vec![format!(
            "pickbox: a return to the cut {id} discards everything that the service has written since. That \
             concerns {lost}"
        )];
        let directory = session.word(&self.directory);
        lines.push(format!(
            "`{}` shows all changes. To get back only some files instead, copy them from `{}`.",
            job.suggestion(&format!("diff {directory} --at @{id}")),
            job.suggestion(&format!("export {directory} --at @{id} --to DIR"))
        ));
        lines.join("\n")
    }

    /// The files that were deleted or overwritten since the cut.
    pub(crate) fn files(&self, session: &Session) -> Result<Vec<ReportedPath>, CliError> {
        let mut node = session.client()?;
        let now = AtArgument::NOW.resolve(&mut node, Freshness::Local)?.index;
        let directory = WholeDirectory { path: &self.directory, now };
        let plan = directory.plan(&mut node.watched_past(), self.cut.index, LaterItems::Remove)?;
        let mut files = directory.changes(&plan);
        files.retain(|it| it.written().is_some_and(|body| *body != Body::Directory));
        files.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(files.into_iter().map(|it| ReportedPath(it.path.clone())).collect())
    }

    /// Ends the pin, and returns the sentence for that.
    pub(crate) fn release(&self, session: &Session) -> Result<String, CliError> {
        let change = SnapshotChange::Delete(self.cut.id.clone());
        session.client()?.ask(|client| client.change_snapshots(change))?;
        Ok(format!("The cut {} is no longer pinned.", self.cut.id))
    }
}
