//! The steps that add a service to this host. Each is safe to repeat.

use std::path::Path;

use pickbox_client::barrier::Barrier;
use pickbox_host::exit::CliError;
use pickbox_setup::for_services::{make_directories, supervisor_unit, write_file};
use pickbox_store::services::{ServiceAction, ServiceOrder};

use super::{Addition, PATIENCE, Role};
use crate::commands::service::control::after;
use crate::commands::service::local::note::{Stage, sync_units};
use crate::commands::service::local::survey::is_mount_point;
use crate::commands::service::local::unit_files::UNITS;
use crate::commands::service::local::{data, settings, units};

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Receive,
    Stop,
    Copy,
    SetAside,
    Mount,
    Send,
    Supervise,
}

impl Addition {
    /// The steps that are left.
    pub(super) fn steps(&self) -> Vec<Step> {
        let (is_first, mounts) = (self.role == Role::First, self.note.mount.is_some());
        let is_plain = matches!(self.note.stage, Stage::Planned | Stage::Stopped);
        let steps = [
            (is_plain && !is_first).then_some(Step::Receive),
            is_plain.then_some(Step::Stop),
            (is_plain && is_first && mounts && !self.is_restored).then_some(Step::Copy),
            (mounts && !is_mount_point(&self.data)).then_some(Step::SetAside),
            mounts.then_some(Step::Mount),
            is_first.then_some(Step::Send),
            Some(Step::Supervise),
        ];
        steps.into_iter().flatten().collect()
    }

    pub(super) fn describe(&self, step: Step) -> String {
        let (place, units) = (self.note.place(), &self.note.units);
        let (place, data) = (place.display(), self.data.display());
        match step {
            Step::Receive => format!("wait until {place} is up to date"),
            Step::Stop => format!("disable and stop {}", units.all().join(" and ")),
            Step::Copy => format!("copy {data} to {place}"),
            Step::SetAside if data::has_entries(&self.data) => {
                format!("keep {data} aside as {}", data::next_aside(&self.data).display())
            }
            Step::SetAside => format!("prepare {data}, which has no files, as a mount point"),
            Step::Mount => format!(
                "mount {place} at {data}, and let {} start only with that mount",
                units.service()
            ),
            Step::Send => "wait until a majority of the nodes has the data".to_owned(),
            Step::Supervise => format!(
                "write {}, and enable and start {}",
                settings::path_of(&units.name).display(),
                units.supervisor()
            ),
        }
    }

    pub(super) fn perform(&mut self, step: Step) -> Result<(), CliError> {
        if self.note.stage == Stage::Stopped
            && !matches!(step, Step::Receive | Step::Stop | Step::Copy)
        {
            self.note.reach(Stage::Shared)?;
        }
        match step {
            Step::Receive => self.receive(),
            Step::Stop => {
                self.note.reach(Stage::Stopped)?;
                self.note.write_drop_in()?;
                self.note.units.stop()?;
                // After a power cut, the plain service must not go on with data that was copied already.
                sync_units()
            }
            Step::Copy => self.copy(),
            Step::SetAside => self.clear_mount_point(),
            Step::Mount => {
                data::open_directory(&self.note.place())?;
                self.note.mount_at(&self.data)
            }
            Step::Send => {
                self.node.pass(Barrier::Flush, &self.note.directory, self.timeout)?;
                self.node.order(&self.note.directory, &ServiceAction::Added)
            }
            Step::Supervise => self.supervise(),
        }
    }

    fn receive(&self) -> Result<(), CliError> {
        let (service, name) = (self.node.service(&self.note.directory)?, &self.note.units.name);
        let until = after(PATIENCE.min(self.timeout));
        match service.watch(until, |it| Ok(!matches!(it.order, ServiceOrder::Adding(_))))?.order {
            ServiceOrder::Adding(first) => Err(CliError::Cluster(format!(
                "{first} has not brought all data of {name} yet. Let `pickbox service add` finish there, or repeat it. \
                 If {first} is lost, run `pickbox service remove {name} --force`."
            ))),
            ServiceOrder::Removed => {
                Err(CliError::Cluster(format!("{name} was removed meanwhile.")))
            }
            _ => {
                self.node.pass(Barrier::Wait(None), &self.note.directory, self.timeout)?;
                data::open_directory(&self.note.place()).map(drop)
            }
        }
    }

    fn copy(&self) -> Result<(), CliError> {
        let place = self.note.place();
        let staging = self.node.staging(&self.note.units.name).ok_or_else(|| {
            CliError::Cluster(
                "The node has no work directory on the disk of its folder. See `pickbox doctor`."
                    .to_owned(),
            )
        })?;
        if place.exists() {
            return staging.discard();
        }
        data::require_unused(&self.data)?;
        if self.data.exists() { staging.fill(&self.data) } else { staging.fill_empty().map(drop) }?;
        // The service comes in through its mount. Others must not: the folder may even be a web root.
        let holder = data::private_directory(place.parent().unwrap_or(&place), self.daemon_uid())?;
        self.require_private(&holder.held().join("."))?;
        staging.publish_in(&holder, place.file_name().unwrap_or_default())
    }

    fn clear_mount_point(&self) -> Result<(), CliError> {
        data::set_aside(&self.data)?;
        let parent = self.data.parent().unwrap_or(&self.data);
        if self.unit.creates_data || parent.exists() {
            make_directories(parent)?;
        } else {
            // On the first host, this directory may be what keeps the data private.
            make_directories(parent.parent().unwrap_or(parent))?;
            data::private_directory(parent, self.unit.uid)?;
        }
        data::private_directory(&self.data, 0).map(drop)
    }

    fn supervise(&self) -> Result<(), CliError> {
        let units = &self.note.units;
        let template = Path::new(UNITS).join("pickbox-own@.service");
        if !units::exists(&units.supervisor())? && !template.exists() {
            write_file(&template, &supervisor_unit()?)?;
        }
        write_file(&settings::path_of(&units.name), &self.settings)?;
        self.note.write_drop_in()?;
        units.disable()?;
        units.start_supervisor()?;
        sync_units()
    }
}
