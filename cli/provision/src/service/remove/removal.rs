//! Carries out the removal of a service that this host has.

use std::path::Path;
use std::time::Duration;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::DataMount;
use pickbox_base::steps::{Procedure, Transcript};
use pickbox_client::barrier::Barrier;
use pickbox_types::name::RelPath;
use pickbox_types::services::{ServiceAction, ServiceOrder, ServiceRecord};

use super::course::{Contact, Course, Intent, Sight};
use super::words;
use crate::service::local::data::{self, Staging};
use crate::service::local::node::LocalNode;
use crate::service::local::note::{Note, Stage, sync_units};
use crate::service::local::survey::Survey;
use crate::service::local::{mounts, settings};
use crate::service::lookup::FoundService;

impl Sight {
    pub(super) fn of(node: &LocalNode, directory: &RelPath) -> Self {
        let confirmed = node.records();
        let Ok(status) = node.status() else { return Self::default() };
        let contact = match confirmed {
            _ if status.is_excluded() => Contact::Excluded,
            Ok(_) => Contact::Majority,
            Err(_) => Contact::Alone,
        };
        let records = confirmed.unwrap_or_else(|_| node.known_records());
        let members = status.servers().map(|it| it.node_id.clone()).collect();
        let rule = status.writers.into_iter().find(|it| it.directory == directory.to_string());
        Self {
            contact,
            me: status.node_id,
            members,
            writer: rule.map(|it| it.writer),
            record: records.into_iter().find(|it| it.directory == *directory),
        }
    }
}

/// The removal of one service from this host.
pub(crate) struct Removal {
    host: Host<'static>,
    note: Note,
    node: Option<LocalNode>,
    sight: Sight,
    timeout: Duration,
}

impl Removal {
    pub(crate) fn new(note: Note, timeout: Duration) -> Self {
        let mut removal =
            Self { host: Host::real(), node: note.node(), note, sight: Sight::default(), timeout };
        removal.look();
        removal
    }

    fn look(&mut self) {
        self.sight = self.node.as_ref().map_or_default(|it| Sight::of(it, &self.note.directory));
    }

    pub(crate) fn run(
        mut self,
        intent: Intent,
        transcript: &mut Transcript,
    ) -> Result<(), CliError> {
        let course = self.sight.course(self.note.stage, intent);
        if course == Course::Refuse {
            return Err(words::refusal(&self.note, &self.sight));
        }
        if matches!(course, Course::TakeBack | Course::Seize | Course::Park) {
            self.check_whole()?;
            self.check_room()?;
        }
        let name = self.note.units.name.clone();
        if self.note.former.is_some() {
            return Err(CliError::Cluster(format!(
                "Extending {name} is not finished on this host. First run `{}`.",
                self.note.command()
            )));
        }
        self.note.remember_units(&self.host)?;
        let service_units = self.note.service_units(&self.host)?;
        transcript.plan(
            &format!("Plan to remove {name}"),
            words::plan(&self.note, &service_units, course),
        );
        let dismantle = (course != Course::Forget).then_some(Step::Dismantle);
        let steps: Vec<_> = [Step::Release(course, intent)].into_iter().chain(dismantle).collect();
        transcript.carry_out(&mut self, &[steps, vec![Step::Finish(intent)]].concat())
    }

    fn finish(&mut self, intent: Intent, transcript: &mut Transcript) -> Result<(), CliError> {
        let is_returning = self.note.stage == Stage::Returning;
        let started = if is_returning { self.note.start(&self.host) } else { Ok(()) };
        self.note.units.start_dependents(&self.host).into_iter().for_each(|it| transcript.warn(it));
        let is_told = self.sign_off();
        self.note.delete()?;
        let name = &self.note.units.name;
        started.map_err(|error| {
            CliError::Cluster(format!(
                "{name} is a plain service again and has its data, but: {error}"
            ))
        })?;
        for line in words::results(&self.note, &self.sight, &self.note.start_command(&self.host)) {
            transcript.result(line);
        }
        if !is_told && matches!(intent, Intent::Remove | Intent::Force) {
            transcript.warn(
                "the cluster could not be told. If it works again, repeat this command.".to_owned(),
            );
        }
        Ok(())
    }

    /// Whether the data has to be copied out of the folder.
    fn needs_copy(&self) -> bool {
        matches!(self.note.stage, Stage::Shared | Stage::Copied)
    }

    fn check_whole(&self) -> Result<(), CliError> {
        let Some(ServiceOrder::Restoring { .. }) = self.sight.order() else { return Ok(()) };
        Err(CliError::Cluster(format!(
            "A restore of {} has not finished, so its data may be incomplete. `pickbox status` shows how to finish it.",
            self.note.units.name
        )))
    }

    fn check_room(&self) -> Result<(), CliError> {
        for DataMount { place, point } in self.note.mounts().iter().filter(|_| self.needs_copy()) {
            data::open_directory(place)?;
            let bytes = |top: &Path| Survey::of(top, &self.note.folder, place).map(|it| it.bytes);
            let needed = bytes(place)?.saturating_sub(bytes(&Staging::beside(point).0)?);
            data::require_room(point.parent().unwrap_or(point), needed)?;
        }
        Ok(())
    }

    fn leave(&mut self, intent: Intent) -> Result<(), CliError> {
        if self.note.stage != Stage::Leaving && self.sight.contact == Contact::Majority {
            self.note.reach(self.note.stage)?;
            self.note.stop_supervisor(&self.host)?;
            // It may have taken over until its last moment.
            self.look();
            if self.sight.is_writer() && self.sight.course(self.note.stage, intent) != Course::Leave
            {
                self.note.start_supervisor(&self.host)?;
                return Err(self.changed_meanwhile());
            }
        }
        self.note.stop_supervisor(&self.host)?;
        self.note.stop(&self.host)?;
        self.note.reach(Stage::Leaving)
    }

    /// Has the cluster stop the service and give it up. If its data cannot be copied, it runs as before.
    fn take_back(&mut self) -> Result<(), CliError> {
        let node = self.node.clone().ok_or_else(|| self.changed_meanwhile())?;
        let service = node.service(&self.note.directory)?;
        // The record keeps supervisors idle only for as long as it lists a host.
        service.order(ServiceAction::Stand {
            name: Some(self.note.units.name.clone()),
            trouble: None,
        })?;
        if let Err(error) = self.stop_and_copy(&node, &service) {
            if service.record.order.bar().is_none() {
                // The first error says more.
                let _ = service.order(ServiceAction::Start);
            }
            return Err(error);
        }
        self.note.reach(Stage::Copied)?;
        node.order(&self.note.directory, &ServiceAction::Remove)?;
        self.note.reach(Stage::Returning)
    }

    fn stop_and_copy(&mut self, node: &LocalNode, service: &FoundService) -> Result<(), CliError> {
        let is_at_rest = |it: &ServiceRecord| {
            it.running().is_none()
                && matches!(it.order, ServiceOrder::Stop | ServiceOrder::Adding(_))
        };
        // Changes that stay unsent do no harm: they are in this host's copy.
        if !is_at_rest(&service.record)
            && let Err(error) = service.stop(self.timeout)
            && !is_at_rest(&service.read()?)
        {
            return Err(error);
        }
        let writer = self.sight.writer.clone();
        self.look();
        let stopped = service.read()?;
        if self.sight.writer != writer {
            return Err(self.changed_meanwhile());
        }
        if !self.sight.is_writer() || stopped.unsent().is_none() && !stopped.turns.is_empty() {
            node.pass(Barrier::Wait(None), &self.note.directory, self.timeout)?;
        }
        self.copy_out()?;
        let now = service.read()?;
        let token = |record: &ServiceRecord| record.turns.last().map(|it| it.token);
        if is_at_rest(&now) && token(&now) == token(&stopped) {
            Ok(())
        } else {
            Err(self.changed_meanwhile())
        }
    }

    fn copy_alone(&mut self, next: Stage) -> Result<(), CliError> {
        if self.needs_copy() {
            self.note.reach(Stage::Shared)?;
            self.note.stop_supervisor(&self.host)?;
            self.copy_out()?;
        }
        self.note.reach(next)
    }

    fn copy_out(&mut self) -> Result<(), CliError> {
        if self.note.stage == Stage::Copied {
            self.note.reach(Stage::Shared)?;
        }
        self.note.stop(&self.host)?;
        self.note.mounts().iter().try_for_each(mounts::copy_out)
    }

    /// Takes away all that `add` has installed, and puts the copy, if there is one, in the place of the mount.
    fn dismantle(&self) -> Result<(), CliError> {
        let name = &self.note.units.name;
        self.note.stop_supervisor(&self.host)?;
        for mount in self.note.mounts() {
            mounts::dismantle(&self.host, &mount, self.note.stage != Stage::Leaving)?;
        }
        self.node.iter().filter_map(|it| it.staging(name)).try_for_each(|it| it.discard())?;
        settings::delete(name)?;
        self.note.delete_drop_ins(&self.host)?;
        if self.note.stage == Stage::Returning {
            self.note.delete_off_switches(&self.host)?;
        }
        sync_units()
    }

    /// Takes this host out of the record. Returns whether the cluster knows all that it needs to.
    fn sign_off(&self) -> bool {
        let (Some(node), Contact::Majority) = (&self.node, self.sight.contact) else {
            return self.sight.contact == Contact::Excluded;
        };
        let Some(record) = &self.sight.record else { return true };
        let is_unfinished = record.order == ServiceOrder::Adding(self.sight.me.clone());
        let actions = [is_unfinished.then_some(ServiceAction::Remove), Some(ServiceAction::Leave)];
        actions.iter().flatten().all(|action| node.order(&self.note.directory, action).is_ok())
    }

    fn changed_meanwhile(&self) -> CliError {
        CliError::Cluster(format!(
            "{} has moved or was started meanwhile, so it was not removed. Run this command again.",
            self.note.units.name
        ))
    }
}

/// One step of a removal. Each is safe to repeat.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Settles with the cluster which host gets the data.
    Release(Course, Intent),
    Dismantle,
    Finish(Intent),
}

impl Procedure for Removal {
    type Step = Step;

    fn perform(&mut self, step: &Step, transcript: &mut Transcript) -> Result<(), CliError> {
        match *step {
            Step::Release(Course::Forget | Course::Refuse, _) => Ok(()),
            Step::Release(Course::Resume | Course::Finish, _) => self.note.reach(Stage::Returning),
            Step::Release(Course::Leave, intent) => self.leave(intent),
            Step::Release(Course::TakeBack, _) => self.take_back(),
            Step::Release(Course::Seize, _) => self.copy_alone(Stage::Returning),
            Step::Release(Course::Park, _) => self.copy_alone(Stage::Parking),
            Step::Dismantle => self.dismantle(),
            Step::Finish(intent) => self.finish(intent, transcript),
        }
    }

    /// The note says how far it has come, so the same command goes on from there.
    fn recover(&mut self, _: &Step, error: CliError, _: &mut Transcript) -> CliError {
        error
    }
}
