//! Checks the cluster and the data before anything is changed.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_admin::node_report::Reached;
use pickbox_admin::status::MemberRole;
use pickbox_admin::table::bytes_words;
use pickbox_client::physical;
use pickbox_host::exit::CliError;
use pickbox_host::files;
use pickbox_raft::terminal::shell_path;
use pickbox_setup::for_services::check_data_directory;
use pickbox_store::agreed::level::Level;
use pickbox_store::ignored::is_own;
use pickbox_store::node_status::DiskSpace;

use super::placement::usual_directory;
use super::{Addition, Role};
use crate::commands::service::local::data::{
    has_entries, next_aside, open_directory, require_room,
};
use crate::commands::service::local::node::LocalNode;
use crate::commands::service::local::note::Stage;
use crate::commands::service::local::survey::{Survey, is_mount_point};
use crate::commands::service::local::unit_files::{check_path, mount_unit};
use crate::commands::service::local::units;

fn refuse<T>(text: String) -> Result<T, CliError> {
    Err(CliError::Cluster(text))
}

impl Addition {
    /// Refuses what would not work. Returns warnings.
    pub(super) fn check(&self) -> Result<Vec<String>, CliError> {
        self.check_directory()?;
        self.check_cluster()?;
        if self.note.stage != Stage::Planned {
            return Ok(Vec::new());
        }
        self.check_owners()?;
        let survey = Survey::of(&self.data, &self.note)?;
        if self.note.mount.is_some() {
            self.check_mount_point(&survey)?;
        }
        if self.role == Role::Further {
            return Ok(self
                .unused_data_warning()
                .into_iter()
                .chain(self.owner_warning())
                .collect());
        }
        let mut warnings = if self.is_restored {
            Vec::from_iter(self.unused_data_warning())
        } else {
            self.check_data(&survey)?
        };
        if self.note.mount.is_some() && !self.is_restored {
            warnings.extend(self.check_privacy()?);
            warnings.extend(self.check_room(survey.bytes)?);
        }
        match self.status.members.iter().filter(|it| it.role == MemberRole::Voter).count() {
            1 => warnings.push("the cluster has one voter. A takeover needs three.".to_owned()),
            2 => return refuse(
                "The cluster has two voters. Both are needed for a majority, so the service would stop when either \
                 host fails. Add a third node, which need not run the service.".to_owned(),
            ),
            _ => {}
        }
        Ok(warnings)
    }

    pub(super) fn unused_data_warning(&self) -> Option<String> {
        (self.note.mount.is_some() && has_entries(&self.data)).then(|| format!(
            "{} is not empty, and its files will NOT be used or merged: {} already has data in the cluster. They are kept in {}.",
            self.data.display(), self.note.units.name, next_aside(&self.data).display()
        ))
    }

    /// The unit may name another user here, or owners may go by number. For `StateDirectory=`, systemd corrects that.
    fn owner_warning(&self) -> Option<String> {
        let place = self.note.place();
        let owner = place.metadata().ok()?.uid();
        (![0, owner].contains(&self.unit.uid) && !self.unit.creates_data).then(|| format!(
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
        let own =
            self.status.nodes.iter().find(|it| it.node_id == *me).and_then(|it| it.vitals.as_ref());
        if own.is_some_and(|it| it.rules.level < Level::SERVICES) {
            return refuse("The cluster cannot add services until its upgrade is finished. Upgrade all nodes, then run `pickbox finish-upgrade`.".to_owned());
        }
        let problem = self.status.reasons.iter().find(|it| it.bars_takeover_by(me));
        problem.map_or(Ok(()), |it| {
            refuse(format!("This host cannot run a service now: {}.", it.text))
        })
    }

    fn check_owners(&self) -> Result<(), CliError> {
        if self.daemon.keeps_owners() || self.unit.uid == self.daemon_uid() {
            return Ok(());
        }
        let flag =
            self.node.installed.name.as_ref().map(|it| format!(" --name {it}")).unwrap_or_default();
        refuse(format!(
            "The folder does not replicate owners, so its daemon and {} could not use each other's files. Run this on \
             each host first: pickbox setup {}{flag} --keep-owners",
            self.note.units.name,
            shell_path(&self.node.installed.folder)
        ))
    }

    fn check_mount_point(&self, survey: &Survey) -> Result<(), CliError> {
        let data = &self.data;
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
        let is_mounted = is_mount_point(data) || units::exists(&mount_unit(data)?)?;
        match if is_mounted { Some(data) } else { survey.mount.as_ref() } {
            None => Ok(()),
            Some(point) => refuse(format!(
                "{} is a mount point, which cannot be moved or replicated. Put the service's data into a plain \
                 directory, such as one below it, and pass that.",
                point.display()
            )),
        }
    }

    fn check_data(&self, survey: &Survey) -> Result<Vec<String>, CliError> {
        let (data, name, is_copied) =
            (self.data.display(), &self.note.units.name, self.note.mount.is_some());
        let mut warnings: Vec<_> = survey
            .differences
            .iter()
            .map(|(what, example)| format!("{what} (such as {}).", example.display()))
            .collect();
        let former = self.node.place_of(&usual_directory(name));
        let has_former = is_copied && has_entries(&former);
        let is_usable = self.data.exists() || is_copied && self.unit.creates_data;
        match (has_entries(&self.data), has_former) {
            _ if !is_usable => return refuse(format!(
                "{data} does not exist, and the cluster has no service {name} yet. Check the path, and run this command first on the host that has the data."
            )),
            (false, true) => return refuse(format!(
                "{data} is empty, but {} has earlier data. Run this command first on the host that has the current data, \
                 or copy the data that you want to {data}.",
                former.display()
            )),
            (false, false) => warnings.push(format!("{data} is empty, so {name} starts without data. Data on hosts that you add later is not used.")),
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
