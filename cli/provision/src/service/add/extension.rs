//! Gives a service further parts, on its writer, and takes them back if that fails.

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_base::files::PRIVATE_DIRECTORY;
use pickbox_base::installed::service_layout::{DataMount, ServiceLayout};
use pickbox_base::steps::Transcript;
use pickbox_client::barrier::Barrier;
use pickbox_types::services::{ServiceAction, ServiceOrder, ServiceParts};

use super::{Addition, Role};
use crate::service::control::after;
use crate::service::local::note::{Former, Note, Stage};
use crate::service::local::survey::is_mount_point;
use crate::service::local::{cannot, data, mounts};

/// How long a standby may take to see that it lacks a part.
const STANDING_DOWN: Duration = Duration::from_secs(70);

impl Addition {
    /// Whether the service can go on running meanwhile.
    pub(super) fn adds_only_settings(&self) -> bool {
        let without_settings = |note: &Note| {
            let mut layout = note.layout.clone();
            layout.parts.settings.clear();
            layout
        };
        let is_same = |it: &Note| without_settings(it) == without_settings(&self.note);
        self.role == Role::Extending
            && self.note.former.is_none()
            && self.known.as_ref().is_some_and(is_same)
    }

    /// The new place of the one directory that was the whole service, if it has to make room for others.
    pub(super) fn undivided_mount(&self) -> Option<DataMount> {
        let former = self.note.former.as_ref().map(|it| &it.layout);
        let point = former.or(self.known.as_ref().map(|it| &it.layout))?.mount.as_ref()?;
        let is_divided = self.role == Role::Extending && self.note.layout.mount.is_none();
        self.note.mounts().into_iter().find(|it| it.point == *point && is_divided)
    }

    /// Stops the service on this host, and keeps the other hosts from starting it without the new parts.
    pub(super) fn halt(&mut self) -> Result<(), CliError> {
        let (me, service) = (self.status.node_id.clone(), self.node.service(&self.note.directory)?);
        let name = self.note.units.name.clone();
        let stopped = service.stop(self.timeout)?;
        if let Some(turn) = stopped.turns.last().filter(|it| it.node != me) {
            return Err(CliError::Cluster(format!("{name} has moved to {} meanwhile.", turn.node)));
        }
        if let Some(Note { layout, units, .. }) = self.known.take() {
            let is_stopped = service.record.order == ServiceOrder::Stop;
            self.note.former.get_or_insert(Former { layout, units, is_stopped });
        }
        self.note.reach(Stage::Shared)?;
        let is_defined = self.node.parts(&self.note.directory)? == self.note.layout.parts;
        self.define()?;
        let mut standby = None;
        self.record = Some(service.watch(after(STANDING_DOWN), |_| {
            standby = service.standbys()?.into_iter().find(|it| *it != me);
            Ok(standby.is_none() || is_defined)
        })?);
        match standby.filter(|_| !is_defined) {
            None => Ok(()),
            Some(standby) => Err(CliError::Cluster(format!(
                "The supervisor on {standby} is of an earlier version, and would start {name} without the new parts. Run \
                 `systemctl restart {}` there.",
                self.note.units.supervisor()
            ))),
        }
    }

    /// Renames the entries of the service's directory into one of their own. Nothing is copied or sent again.
    pub(super) fn divide(&mut self, mount: &DataMount) -> Result<(), CliError> {
        let (place, name) = (self.note.place(), mount.place.file_name().unwrap_or_default());
        let top = data::open_directory(&place)?;
        let moved = || -> io::Result<()> {
            let (own, _) = top.make(name, PRIVATE_DIRECTORY)?;
            let entries: Vec<OsString> = top.names()?.into_iter().filter(|it| it != name).collect();
            // Once the entries are gone, the top may have lost the attributes of the data.
            if !entries.is_empty() || own.names()?.is_empty() {
                top.copy_attributes_to(&own)?;
            }
            entries.iter().try_for_each(|entry| top.rename_to_free(entry, &own, entry))?;
            own.sync()?;
            top.remove_access_lists()?;
            top.set_owner(self.daemon_uid(), None)?;
            top.set_mode(PRIVATE_DIRECTORY)?;
            top.sync()
        };
        moved().map_err(cannot("divide", &place))?;
        if let Some(Former { layout, .. }) = &mut self.note.former {
            layout
                .parts
                .data
                .extend(layout.mount.take().map(|it| it.to_string_lossy().into_owned()));
        }
        self.note.reach(Stage::Shared)
    }

    /// Starts the service again, unless the admin had stopped it.
    pub(super) fn resume(&self) -> Result<(), CliError> {
        let was_stopped = self.record.as_ref().is_some_and(|it| it.order == ServiceOrder::Stop);
        if self.note.former.as_ref().map_or(was_stopped, |it| it.is_stopped) {
            return Ok(());
        }
        self.node.order(&self.note.directory, &ServiceAction::Start)
    }

    /// Makes the new parts plain ones again, with their current data, and runs the service as it was.
    pub(super) fn shrink(&mut self, transcript: &mut Transcript) -> Result<(), CliError> {
        if self.note.former.is_none() {
            return self.resume();
        }
        let service = self.node.service(&self.note.directory)?;
        // What stays unsent is in this host's copy.
        if service.stop(self.timeout).is_err() && service.read()?.running().is_some() {
            return Err(CliError::Cluster("The service does not stop.".to_owned()));
        }
        self.note.stop_supervisor(&self.host)?;
        if let Some(mount) = self.undivided_mount().filter(|it| it.place.exists()) {
            self.divide(&mount)?;
        }
        for mount in self.new_mounts().iter().filter(|it| it.place.exists()) {
            if is_mount_point(&mount.point) || !data::has_entries(&mount.point) {
                mounts::copy_out(mount)?;
            }
            mounts::dismantle(&self.host, mount, true)?;
            transcript.result(retire(mount)?);
        }
        let Some(former) = self.note.former.clone() else { return Ok(()) };
        let (added, mut dependents) = (self.added_parts(&former), self.note.units.clone());
        self.note.delete_drop_ins(&self.host)?;
        self.note = Note {
            layout: former.layout.clone(),
            units: former.units.clone(),
            comparison: self.note.comparison.within(&former.layout.parts.settings),
            ..self.note.clone()
        };
        self.note.mounts().iter().try_for_each(|it| self.note.mount(&self.host, it))?;
        self.node.pass(Barrier::Flush, &self.note.directory, self.timeout)?;
        self.define()?;
        self.note.reach(Stage::Shared)?;
        self.supervise()?;
        self.resume()?;
        self.note.former = None;
        self.note.reach(Stage::Shared)?;
        self.record = Some(service.read()?);
        let mut errors = Vec::from_iter(added.and_then(|it| it.start(&self.host).err()));
        errors.extend(self.await_supervisor().err());
        for error in errors {
            transcript.warn(error.to_string());
        }
        dependents.start_dependents(&self.host).into_iter().for_each(|it| transcript.warn(it));
        if former.layout.parts.data.len() == 1 {
            transcript.result(format!(
                "If a host no longer stands by, run this there: {}",
                self.note.command()
            ));
        }
        Ok(())
    }

    /// The new units and containers as a plain service, if there are any.
    fn added_parts(&self, former: &Former) -> Option<Note> {
        let (own, now) = (self.note.units.service(), &self.note.layout);
        let before = former.layout.units(&own);
        let parts = ServiceParts {
            units: now.units(&own).into_iter().filter(|it| !before.contains(it)).collect(),
            containers: &now.parts.containers - &former.layout.parts.containers,
            ..ServiceParts::default()
        };
        let (layout, units) =
            (ServiceLayout { mount: None, parts }, self.note.units.beyond(&former.units));
        (!layout.parts.is_empty()).then(|| Note { layout, units, ..self.note.clone() })
    }
}

/// Renames a directory that is no longer used, so that a later attempt copies the data again. Deleting it would be held.
fn retire(DataMount { place, .. }: &DataMount) -> Result<String, CliError> {
    let mut names =
        (1..u32::MAX).map(|number| place.with_added_extension(format!("unused-{number}")));
    let to = names.find(|it| it.symlink_metadata().is_err()).unwrap_or_default();
    let top = data::open_directory(place.parent().unwrap_or(place))?;
    let [name, new_name] = [place, &to].map(|it| it.file_name().unwrap_or_default());
    top.rename_to_free(name, &top, new_name).map_err(cannot("rename", place))?;
    Ok(format!("The copy in {} is no longer used. You can delete it.", to.display()))
}
