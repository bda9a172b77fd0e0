//! Checks the cluster and the data before anything is changed.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_admin::node_report::Reached;
use pickbox_admin::status::MemberRole;
use pickbox_admin::table::bytes_words;
use pickbox_base::exit::CliError;
use pickbox_base::files;
use pickbox_base::installed::service_layout::{DataMount, ServiceLayout};
use pickbox_client::physical;
use pickbox_setup::for_services::check_data_directory;
use pickbox_supervisor::ServiceUnit;
use pickbox_supervisor::addresses::link_warnings;
use pickbox_supervisor::engines::Container;
use pickbox_support::terminal::shell_path;
use pickbox_types::ignored::is_own;
use pickbox_types::node_status::DiskSpace;
use pickbox_types::services::{
    ATTRIBUTE_NAMES_MAX, ServiceOrder, ServiceRecord, accepting_command,
};

use super::placement::usual_directory;
use super::surroundings::separate_services;
use super::{Addition, Role};
use crate::service::local::data::{has_entries, next_aside, open_directory, require_room};
use crate::service::local::node::LocalNode;
use crate::service::local::note::Stage;
use crate::service::local::survey::{Survey, is_mount_point};
use crate::service::local::unit_files::check_path;
use crate::service::local::units;

fn refuse<T>(text: String) -> Result<T, CliError> {
    Err(CliError::Cluster(text))
}

impl Addition {
    /// Refuses what would not work. Returns warnings.
    pub(super) fn check(&mut self) -> Result<Vec<String>, CliError> {
        self.check_directory()?;
        self.check_cluster()?;
        self.check_role()?;
        self.check_named_things()?;
        self.reach_plan = self.check_reach()?;
        let mut warnings = separate_services(&self.note.units.name, &self.service_units);
        warnings.extend(link_warnings(&self.reach().addresses));
        if self.note.stage != Stage::Planned && self.known.is_none() {
            return Ok(warnings);
        }
        self.check_owners()?;
        let (place, mounts) = (self.note.place(), self.new_mounts());
        let own =
            self.note.mounts().is_empty().then(|| DataMount { place: place.clone(), point: place });
        let brings_data = self.role != Role::Further && !self.is_restored;
        let mut bytes = 0;
        for mount in mounts.iter().chain(own.iter().filter(|_| self.known.is_none())) {
            let survey = Survey::of(&mount.point, &self.note.folder, &mount.place)?;
            if mount.point != mount.place {
                self.check_mount_point(mount, &survey)?;
            }
            if brings_data {
                warnings.extend(self.check_data(mount, &survey)?);
            } else if self.role == Role::Further {
                warnings.extend(self.owner_warning(mount));
            }
            bytes += survey.bytes;
        }
        if !brings_data {
            warnings.extend(self.unused_data_warnings());
        } else if !mounts.is_empty() {
            if self.role == Role::First {
                warnings.extend(self.check_privacy()?);
            }
            warnings.extend(self.check_room(bytes)?);
        }
        match self.status.members.iter().filter(|it| it.role == MemberRole::Voter).count() {
            _ if self.role != Role::First => {}
            1 => warnings.push("the cluster has one voting host. A takeover needs three.".to_owned()),
            2 if self.status.witness().is_some() => return refuse(
                "The cluster has a witness, but only two of its members vote, so the service would stop when either \
                 fails. It needs two servers and the witness: `pickbox member list` shows which one is missing or does \
                 not vote yet.".to_owned(),
            ),
            2 => return refuse(
                "The cluster has two voting hosts. Both are needed for a majority, so the service would stop when either \
                 host fails. Add a third host, which need not run the service, or a witness, which stores no files: \
                 `pickbox token create --witness`.".to_owned(),
            ),
            _ => {}
        }
        Ok(warnings)
    }

    /// Refuses a line that differs from the cluster's service, unless this host can extend that.
    fn check_role(&self) -> Result<(), CliError> {
        let (name, me) = (&self.note.units.name, &self.status.node_id);
        if let Some(known) = &self.known
            && (self.role == Role::First || known.former.is_some())
        {
            return refuse(format!(
                "Adding {name} is not finished on this host. First run `{}`.",
                known.command()
            ));
        }
        let Some(record) = &self.record else { return Ok(()) };
        let recorded = self.node.parts(&self.note.directory)?;
        match (self.role, record.turns.last()) {
            _ if matches!(record.order, ServiceOrder::Adding(_)) => Ok(()),
            (Role::Extending, Some(turn)) if turn.node == *me => {
                let taken =
                    |it: &&DataMount| self.known.is_some() && it.place.symlink_metadata().is_ok();
                let places = [self.new_mounts(), Vec::from_iter(self.undivided_mount())].concat();
                match (places.iter().find(taken), recorded.first_beyond(&self.note.layout.parts)) {
                    (Some(mount), _) => {
                        refuse(format!("{} exists already. Move it away.", mount.place.display()))
                    }
                    (None, Some(_)) => self.check_parts(record),
                    (None, None) => Ok(()),
                }
            }
            _ if self.note.former.is_some() => Ok(()),
            _ => self.check_parts(record),
        }
    }

    /// Refuses a line that has other parts than the cluster's service.
    pub(super) fn check_parts(&self, record: &ServiceRecord) -> Result<(), CliError> {
        let (name, layout) = (&self.note.units.name, &self.note.layout);
        let recorded = self.node.parts(&self.note.directory)?;
        if let Some(part) = recorded.first_beyond(&layout.parts) {
            let wanted = ServiceLayout { parts: recorded.clone(), ..layout.clone() };
            return refuse(format!(
                "{name} has {part} too, and each host needs all of its parts. Run `{}`.",
                wanted.command(name, &self.note.place())
            ));
        }
        layout.parts.first_beyond(&recorded).map_or(Ok(()), |part| {
            let writer = record.turns.last().map_or("the host that runs it", |it| &it.node);
            refuse(format!(
                "{name} does not have {part}. To extend it, run this command first on {writer}."
            ))
        })
    }

    fn check_named_things(&self) -> Result<(), CliError> {
        let (host, layout) = (&self.host, &self.note.layout);
        if let Some(path) = layout.missing_setting(host) {
            return refuse(format!(
                "{path} is missing or empty. Copy the settings of the service to this host first."
            ));
        }
        for name in &layout.parts.containers {
            match Container::named(host, name).map(|it| it.restart_remedy(host)) {
                Some(Some(remedy)) => {
                    return refuse(format!(
                        "The container {name} would start at each boot, also on a standby. {remedy}"
                    ));
                }
                // A unit may create it.
                None if !self.service_units.all.iter().any(ServiceUnit::runs_engine) => {
                    return refuse(format!(
                        "Neither Podman nor Docker has a container {name}. Create it on this host first."
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn unused_data_warnings(&self) -> Vec<String> {
        let warning = |DataMount { point, .. }| {
            has_entries(&point).then(|| format!(
                "{} is not empty, and its files will NOT be used or merged: {} already has data in the cluster. They are kept in {}.",
                point.display(), self.note.units.name, next_aside(&point).display()
            ))
        };
        self.new_mounts().into_iter().filter_map(warning).collect()
    }

    /// The unit may name another user here, or owners may go by number. For `StateDirectory=`, systemd corrects that.
    fn owner_warning(&self, DataMount { place, point }: &DataMount) -> Option<String> {
        (!self.checked.can_use(point, place.metadata().ok()?.uid())).then(|| format!(
            "{} does not belong to the service's user on this host. Does the unit have the same user on each host? \
             Compare its owners with those on the first host: the service may be unable to write here.",
            place.display()
        ))
    }

    fn check_directory(&self) -> Result<(), CliError> {
        let (directory, place) = (&self.note.directory, self.note.place());
        if directory.is_root() || directory.checked().is_err() || is_own(directory) {
            return refuse(format!(
                "A service cannot have {}. Give it a directory of its own.",
                place.display()
            ));
        }
        check_path(&place)?;
        open_directory(
            place.ancestors().find(|it| it.symlink_metadata().is_ok()).unwrap_or(&place),
        )?;
        for other in &self.status.writers {
            let theirs = self.note.folder.join(&other.directory);
            let name = other.service.as_ref().and_then(|it| it.name.as_ref());
            let is_ours = theirs == place
                && name.is_none_or(|it| *it == self.note.units.name)
                && (other.is_service || other.writer == self.status.node_id);
            if !is_ours && (theirs.starts_with(&place) || place.starts_with(&theirs)) {
                return refuse(format!(
                    "{} overlaps with {}, which only {} may change. Each service needs a directory of its own; see `pickbox status`.",
                    place.display(),
                    theirs.display(),
                    name.unwrap_or(&other.writer)
                ));
            }
        }
        Ok(())
    }

    fn check_cluster(&self) -> Result<(), CliError> {
        let me = &self.status.node_id;
        let problem = self.status.reasons.iter().find(|it| it.bars_takeover_by(me));
        problem.map_or(Ok(()), |it| {
            refuse(format!("This host cannot run a service now: {}.", it.text))
        })
    }

    fn check_owners(&self) -> Result<(), CliError> {
        if self.daemon.keeps_owners() || self.checked.uids.iter().all(|it| *it == self.daemon_uid())
        {
            return Ok(());
        }
        let flag = self.node.installed.name.as_ref().map_or_default(|it| format!(" --name {it}"));
        refuse(format!(
            "The folder does not replicate owners, so its daemon and {} could not use each other's files. Run this on \
             each host first: pickbox setup {}{flag} --keep-owners",
            self.note.units.name,
            shell_path(&self.node.installed.folder)
        ))
    }

    fn check_mount_point(&self, mount: &DataMount, survey: &Survey) -> Result<(), CliError> {
        let data = &mount.point;
        if self.node.directory_at(data).is_some() {
            return refuse(format!(
                "{} is in the folder already, so it can only be the one directory of a service. Pass it alone.",
                data.display()
            ));
        }
        let own = LocalNode::all()
            .into_iter()
            .flat_map(|it| [it.folder, physical(&it.installed.state_dir)]);
        if let Some(path) = own
            .chain(self.daemon.work_directory())
            .find(|it| it.starts_with(data) || data.starts_with(it))
        {
            return refuse(format!(
                "{} overlaps with {}, which Pickbox uses. Pass the directory that only this service uses.",
                data.display(),
                path.display()
            ));
        }
        let is_mounted =
            is_mount_point(data) || units::exists(&self.host, &mount.unit(&self.host)?)?;
        match if is_mounted { Some(data) } else { survey.mount.as_ref() } {
            None => Ok(()),
            Some(point) => refuse(format!(
                "{} is a mount point, which cannot be moved or replicated. Put the service's data into a plain \
                 directory, such as one below it, and pass that.",
                point.display()
            )),
        }
    }

    fn check_data(&self, mount: &DataMount, survey: &Survey) -> Result<Vec<String>, CliError> {
        let DataMount { place, point } = mount;
        let (data, name, is_copied) = (point.display(), &self.note.units.name, place != point);
        let mut warnings: Vec<_> = survey
            .differences
            .iter()
            .map(|(what, example)| format!("{what} (such as {}).", example.display()))
            .collect();
        warnings.extend(self.attribute_warning(survey));
        let former = self.node.place_of(&usual_directory(name));
        let has_former = is_copied && self.role == Role::First && has_entries(&former);
        let is_usable = point.exists() || is_copied && self.checked.creates(point);
        match (has_entries(point), has_former) {
            _ if !is_usable && self.role == Role::Extending => {
                return refuse(format!("{data} does not exist. Check the path."));
            }
            _ if !is_usable => return refuse(format!(
                "{data} does not exist, and the cluster has no service {name} yet. Check the path, and run this command first on the host that has the data."
            )),
            (false, true) => return refuse(format!(
                "{data} is empty, but {} has earlier data. Run this command first on the host that has the current data, \
                 or copy the data that you want to {data}.",
                former.display()
            )),
            (false, false) => warnings.push(format!("{data} is empty, so {name} starts with nothing in it. Data on hosts that you add later is not used.")),
            (true, true) => warnings.push(format!("{} has earlier data, which is not used. Delete it when you no longer need it.", former.display())),
            (true, false) => {}
        }
        if let Some((path, rule)) = &survey.ignored {
            return refuse(format!(
                "{} would not be replicated, because {} has the line `{}`. Change that line. To leave such files out \
                 on purpose, list them in {data}/.pickboxignore too.",
                path.display(),
                self.node.place_of(&rule.file).display(),
                rule.pattern
            ));
        }
        Ok(warnings)
    }

    fn attribute_warning(&self, survey: &Survey) -> Option<String> {
        let named = survey.attributes.iter().take(ATTRIBUTE_NAMES_MAX).map(|(name, example)| {
            format!("{} (such as on {})", name.escape_ascii(), shell_path(example))
        });
        let mut list = named.reduce(|list, next| format!("{list}, {next}"))?;
        if survey.attributes.len() > ATTRIBUTE_NAMES_MAX {
            list += ", and others";
        }
        let command = accepting_command(&self.note.directory);
        let folder = shell_path(&self.note.folder);
        Some(format!(
            "these extended attributes are not replicated, so a move or takeover drops them: {list}. Remove them and \
             keep the service from setting them, or accept their loss with `{command} --folder {folder}`."
        ))
    }

    /// Every member stores the data, whether it runs the service or not.
    fn check_room(&self, bytes: u64) -> Result<Vec<String>, CliError> {
        let mut warnings = Vec::new();
        for node in &self.status.nodes {
            let name = &node.node_id;
            match node.vitals.as_ref().and_then(|it| it.disk) {
                Some(disk) if node.reached != Reached::No => {
                    let left =
                        DiskSpace { free_bytes: disk.free_bytes.saturating_sub(bytes), ..disk };
                    if left.is_low() {
                        return refuse(format!(
                            "{name} has no room for the data: {} would fill its disk, which has {} free. Free some space there.",
                            bytes_words(bytes),
                            bytes_words(disk.free_bytes)
                        ));
                    }
                }
                _ => warnings
                    .push(format!("{name} does not answer, so its free space was not checked.")),
            }
        }
        require_room(&self.note.folder, bytes)?;
        Ok(warnings)
    }
}

/// The directory that `--data` leads to. The service's account may own the directory above it, and plant a link there.
pub(super) fn data_directory(given: &Path) -> Result<PathBuf, CliError> {
    let absolute = std::path::absolute(given)
        .map_err(|_| CliError::Usage("--data needs the path of a directory.".to_owned()))?;
    let data = files::resolve(&absolute)
        .map_err(CliError::local(format!("Cannot use {}", absolute.display())))?;
    check_path(&data)?;
    check_data_directory(&data)?;
    match data.ancestors().find(|it| it.symlink_metadata().is_ok()) {
        Some(path) if !path.is_dir() => Err(CliError::Usage(format!(
            "{} is not a directory, and does not lead to one. Pass the directory that has all data of the service.",
            path.display()
        ))),
        _ => Ok(data),
    }
}
