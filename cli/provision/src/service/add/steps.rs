//! The steps that add a service to this host. Each is safe to repeat.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::DataMount;
use pickbox_base::steps::{Procedure, Transcript};
use pickbox_client::barrier::Barrier;
use pickbox_setup::for_services::supervisor_unit;
use pickbox_types::services::{ServiceAction, ServiceOrder};

use super::surroundings::stopped_parts;
use super::{Addition, PATIENCE, Role};
use crate::service::control::after;
use crate::service::local::note::{Stage, sync_units};
use crate::service::local::survey::is_mount_point;
use crate::service::local::unit_files::UNITS;
use crate::service::local::{data, mounts, settings, units};

#[derive(Clone, Debug)]
pub(super) enum Step {
    Register,
    /// All of an extension that adds only settings.
    Define,
    Halt,
    Receive,
    Stop,
    Divide(DataMount),
    Copy(DataMount),
    Label(DataMount, Vec<u8>),
    SetAside(DataMount),
    Mount(DataMount),
    Send,
    Supervise,
    /// The same for a supervisor that runs with other addresses or another check.
    Renew,
    Resume,
    Finish,
}

impl Addition {
    /// The steps that are left.
    pub(super) fn steps(&self) -> Vec<Step> {
        if self.adds_only_settings() {
            let renew = self.changes_reach().then_some(Step::Renew);
            return [Step::Define].into_iter().chain(renew).chain([Step::Finish]).collect();
        }
        let extends = self.role == Role::Extending;
        let is_plain =
            matches!(self.note.stage, Stage::Planned | Stage::Stopped) || self.known.is_some();
        let copies = extends || is_plain && self.role == Role::First && !self.is_restored;
        let mut steps = Vec::new();
        steps.extend(extends.then_some(Step::Halt));
        steps.extend((is_plain && self.role == Role::Further).then_some(Step::Receive));
        steps.extend((is_plain || extends).then_some(Step::Stop));
        steps.extend(self.undivided_mount().map(Step::Divide));
        steps.extend(self.new_mounts().into_iter().filter(|_| copies).map(Step::Copy));
        for mount in self.note.mounts() {
            if !is_mount_point(&mount.point) {
                let label =
                    mounts::local_label(&self.host, &mount.point).filter(|_| is_plain && !copies);
                steps.extend(label.map(|it| Step::Label(mount.clone(), it)));
                steps.push(Step::SetAside(mount.clone()));
            }
            steps.push(Step::Mount(mount));
        }
        steps.extend((self.role != Role::Further).then_some(Step::Send));
        let renews = !is_plain && !extends && self.changes_reach();
        steps.push(if renews { Step::Renew } else { Step::Supervise });
        steps.extend(extends.then_some(Step::Resume));
        steps.push(Step::Finish);
        steps
    }

    /// Its line in the plan, if the admin needs one.
    pub(super) fn describe(&self, step: &Step) -> Option<String> {
        let (units, name) = (&self.note.units, &self.note.units.name);
        Some(match step {
            Step::Register | Step::Resume | Step::Finish => return None,
            Step::Define => "tell the cluster of the settings".to_owned(),
            Step::Halt => format!("stop {name}, and let no host stand by that lacks the new parts"),
            Step::Receive => format!("wait until {} is up to date", self.note.place().display()),
            Step::Stop => {
                format!("disable and stop {}", stopped_parts(&self.note, &self.service_units))
            }
            Step::Divide(it) => {
                format!("rename the files of {} into {}", it.point.display(), it.place.display())
            }
            Step::Copy(it) => format!("copy {} to {}", it.point.display(), it.place.display()),
            Step::Label(it, _) => {
                format!("give {} the SELinux label of {}", it.place.display(), it.point.display())
            }
            Step::SetAside(DataMount { point, .. }) if data::has_entries(point) => {
                format!("keep {} aside as {}", point.display(), data::next_aside(point).display())
            }
            Step::SetAside(it) => {
                format!("prepare {}, which has no files, as a mount point", it.point.display())
            }
            Step::Mount(it) => format!(
                "mount {} at {}, and let {name} start only with that mount",
                it.place.display(),
                it.point.display()
            ),
            Step::Send => "wait until a majority of the hosts has the data".to_owned(),
            Step::Renew => format!(
                "write {}, and restart {}, with {name} if that runs here",
                settings::path_of(name).display(),
                units.supervisor()
            ),
            Step::Supervise => format!(
                "write {}, and enable and start {}",
                settings::path_of(name).display(),
                units.supervisor()
            ),
        })
    }

    fn receive(&self) -> Result<(), CliError> {
        let (service, name) = (self.node.service(&self.note.directory)?, &self.note.units.name);
        let until = after(PATIENCE.min(self.timeout));
        let record = service.watch(until, |it| Ok(!matches!(it.order, ServiceOrder::Adding(_))))?;
        match &record.order {
            ServiceOrder::Adding(first) => Err(CliError::Cluster(format!(
                "{first} has not brought all data of {name} yet. Let `pickbox service add` finish there, or repeat it. \
                 If {first} is lost, run `pickbox service remove {name} --force`."
            ))),
            ServiceOrder::Removed => {
                Err(CliError::Cluster(format!("{name} was removed meanwhile.")))
            }
            _ => {
                self.check_parts(&record)?;
                self.node.pass(Barrier::Wait(None), &self.note.directory, self.timeout)?;
                let places = self.note.mounts().into_iter().map(|it| it.place);
                places
                    .chain([self.note.place()])
                    .try_for_each(|it| data::open_directory(&it).map(drop))
            }
        }
    }

    fn stop(&mut self) -> Result<(), CliError> {
        self.note.remember_units(&self.host)?;
        self.note.reach(if self.role == Role::Extending {
            Stage::Shared
        } else {
            Stage::Stopped
        })?;
        self.note.stop_supervisor(&self.host)?;
        self.note.stop(&self.host)?;
        // After a power cut, the plain service must not go on with data that was copied already.
        sync_units()
    }

    fn copy(&self, DataMount { place, point }: &DataMount) -> Result<(), CliError> {
        let staging = self.node.staging(&self.note.units.name).ok_or_else(|| {
            CliError::Cluster(
                "The host has no work directory on the disk of its folder. See `pickbox doctor`."
                    .to_owned(),
            )
        })?;
        if place.exists() {
            return staging.discard();
        }
        data::require_unused(point)?;
        if point.exists() { staging.fill(point) } else { staging.fill_empty().map(drop) }?;
        // The service comes in through its mount. Others must not: the folder may even be a web root.
        let top = self.note.place();
        let mut holder = data::private_directory(top.parent().unwrap_or(&top), self.daemon_uid())?;
        self.require_private(&holder.held().join("."))?;
        if *place != top {
            holder = data::private_directory(&top, self.daemon_uid())?;
        }
        staging.publish_in(&holder, place.file_name().unwrap_or_default())
    }

    fn clear_mount_point(&self, DataMount { place, point }: &DataMount) -> Result<(), CliError> {
        data::set_aside(point)?;
        let parent = point.parent().unwrap_or(point);
        if self.checked.creates(point) || parent.exists() {
            self.host.make_directories(parent)?;
        } else {
            // On the first host, this directory may be what keeps the data private.
            self.host.make_directories(parent.parent().unwrap_or(parent))?;
            let owner = match *self.checked.uids {
                [uid] => uid,
                _ => place.metadata().map_or(0, |it| it.uid()),
            };
            data::private_directory(parent, owner)?;
        }
        data::private_directory(point, 0).map(drop)
    }

    pub(super) fn supervise(&self) -> Result<(), CliError> {
        let (host, units) = (&self.host, &self.note.units);
        let template = Path::new(UNITS).join("pickbox-own@.service");
        if !units::exists(host, &units.supervisor())? && !template.exists() {
            host.write_file(&template, &supervisor_unit()?)?;
        }
        host.write_file(&settings::path_of(&units.name), &self.settings)?;
        self.note.write_drop_ins(host)?;
        self.note.start_supervisor(host)?;
        sync_units()
    }
}

impl Procedure for Addition {
    type Step = Step;

    fn perform(&mut self, step: &Step, transcript: &mut Transcript) -> Result<(), CliError> {
        let uses_folder =
            matches!(step, Step::SetAside(_) | Step::Mount(_) | Step::Send | Step::Supervise);
        if self.note.stage == Stage::Stopped && uses_folder {
            self.note.reach(Stage::Shared)?;
        }
        match step {
            Step::Register => self.register(transcript),
            Step::Define => self.define().and_then(|()| self.note.reach(Stage::Shared)),
            Step::Halt => self.halt(),
            Step::Receive => self.receive(),
            Step::Stop => self.stop(),
            Step::Divide(mount) => self.divide(mount),
            Step::Copy(mount) => self.copy(mount),
            Step::Label(mount, label) => mounts::relabel(&mount.place, label),
            Step::SetAside(mount) => self.clear_mount_point(mount),
            Step::Mount(mount) => {
                data::open_directory(&mount.place)?;
                self.note.mount(&self.host, mount)
            }
            Step::Send => {
                self.node.pass(Barrier::Flush, &self.note.directory, self.timeout)?;
                self.node.order(&self.note.directory, &ServiceAction::Added)
            }
            Step::Supervise => self.supervise(),
            Step::Renew => self.renew(),
            Step::Resume => self.resume(),
            Step::Finish => self.finish(transcript),
        }
    }

    fn recover(&mut self, _: &Step, error: CliError, transcript: &mut Transcript) -> CliError {
        self.give_up(&error, transcript)
    }
}
