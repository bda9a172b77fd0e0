//! A service in the saved setup of a host, and how another host adds it from there.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_client::{SharedFlags, physical};
use pickbox_host::exit::CliError;
use pickbox_host::systemd::{STANDBY_DROP_IN, UnitProperties};
use pickbox_raft::terminal::shell_path;
use pickbox_store::name::RelPath;
use serde::{Deserialize, Serialize};

use super::placement::{Placement, named};
use super::unit_check::CheckedUnit;
use super::{Addition, Role, checks};
use crate::commands::service::local::data::{has_entries, open_directory};
use crate::commands::service::local::node::LocalNode;
use crate::commands::service::local::note::{Note, Stage};
use crate::commands::service::local::unit_files::DROP_IN;
use crate::commands::service::local::units::Units;
use crate::commands::service::local::{self, settings};
use crate::commands::service::transcript::Transcript;

/// A service that a host runs or stands by for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct SavedService {
    pub(crate) name: String,
    pub(crate) folder: PathBuf,
    /// Its directory, from the top of the folder.
    directory: String,
    /// Where that is mounted, unless the service uses its path in the folder.
    pub(crate) data: Option<PathBuf>,
    /// Whether its directory belongs to the user of its unit. Then it must do so on a new host too.
    #[serde(default)]
    owns_data: bool,
    /// The flags of `pickbox own`.
    #[serde(default)]
    pub(crate) options: String,
    /// The files outside the folders that its units consist of or name.
    #[serde(default)]
    pub(crate) needs: Vec<PathBuf>,
}

/// What the directory of a saved service is if the cluster does not have that service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SavedData {
    /// The remains of a service that was removed.
    Stale,
    /// A backup, in a cluster that this host is creating.
    Restored,
    /// A backup by the admin's word, in a cluster that runs already.
    Claimed,
}

fn owner_of(note: &Note) -> Option<u32> {
    Some(note.place().metadata().ok()?.uid())
}

impl SavedService {
    /// The services of this host, without their `needs`.
    pub(crate) fn all() -> Result<Vec<Self>, CliError> {
        let mut all = Vec::new();
        for name in Note::names() {
            let Some(note) = Note::find(&name)? else { continue };
            if note.stage != Stage::Shared {
                return Err(CliError::Cluster(format!(
                    "Adding or removing the service {name} is not finished on this host. Repeat that command first."
                )));
            }
            let unit = CheckedUnit::of(
                &note.units.service(),
                &note.mount.clone().unwrap_or_else(|| note.place()),
                &[],
            );
            all.push(Self {
                owns_data: unit.is_ok_and(|it| owner_of(&note) == Some(it.uid)),
                directory: String::from_utf8_lossy(note.directory.as_bytes()).into_owned(),
                options: settings::options(&name),
                name,
                folder: note.folder,
                data: note.mount,
                needs: Vec::new(),
            });
        }
        Ok(all)
    }

    /// The files of its units, except those that Pickbox writes, and the words of their commands.
    pub(crate) fn unit_words(&self) -> Result<Vec<String>, CliError> {
        let names =
            "FragmentPath,SourcePath,DropInPaths,EnvironmentFiles,ExecStartPre,ExecStart,ExecStop";
        let mut words = Vec::new();
        for unit in Note::find(&self.name)?.iter().flat_map(|it| it.units.all()) {
            words.extend(
                UnitProperties::read(&unit, names)?.0.split_whitespace().map(str::to_owned),
            );
        }
        words.retain(|word| !word.ends_with(DROP_IN) && !word.ends_with(STANDBY_DROP_IN));
        Ok(words)
    }

    pub(crate) fn validate(&self) -> Result<(), CliError> {
        if local::service_name(&self.name)? != self.name || self.options.contains(char::is_control)
        {
            return Err(CliError::Usage(
                "Write its name without .service, and its options on one line.".to_owned(),
            ));
        }
        self.directory().map(drop)
    }

    fn directory(&self) -> Result<RelPath, CliError> {
        RelPath::new(self.directory.as_str())
            .map_err(|why| CliError::Usage(format!("Its directory is not valid: {why}.")))
    }

    /// Its directory on this host.
    pub(crate) fn place(&self) -> PathBuf {
        physical(&self.folder).join(&self.directory)
    }

    fn data_directory(&self) -> Result<PathBuf, CliError> {
        checks::data_directory(&self.data.clone().unwrap_or_else(|| self.place()))
    }

    /// Whether this host runs it or stands by.
    pub(crate) fn is_added(&self) -> bool {
        let is_there =
            |note: Note| note.stage == Stage::Shared && note.units.is_supervisor_active();
        Note::find(&self.name).ok().flatten().is_some_and(is_there)
    }

    /// Refuses a host that lacks its unit, its program or its account. The `folders` need not have arrived.
    pub(crate) fn check(&self, folders: &[PathBuf]) -> Result<(), CliError> {
        local::require_systemd()?;
        CheckedUnit::of(&format!("{}.service", self.name), &self.data_directory()?, folders)
            .map(drop)
    }

    /// Adds it to this host. It never brings this host's own data into the cluster.
    pub(crate) fn add(
        &self,
        kind: SavedData,
        timeout: Duration,
        transcript: &mut Transcript,
    ) -> Result<(), CliError> {
        let (_lock, data) = (local::lock(&self.name)?, self.data_directory()?);
        let placement = self.placement(kind, &data)?;
        let settings = settings::text_with(&self.name, &placement.note.place(), &self.options);
        let mut addition = Addition::new(placement, data, settings, timeout)?;
        if addition.role == Role::First {
            open_directory(&addition.note.place())?;
            addition.is_restored = true;
        }
        self.check_owner(&addition)?;
        addition.check()?.into_iter().for_each(|it| transcript.warn(it));
        addition.carry_out(transcript)
    }

    /// A service that cannot write its data may well start, and look healthy.
    fn check_owner(&self, addition: &Addition) -> Result<(), CliError> {
        let CheckedUnit { uid, creates_data } = addition.unit;
        match owner_of(&addition.note) {
            Some(owner) if self.owns_data && !creates_data && ![0, owner].contains(&uid) => {
                Err(CliError::Cluster(format!(
                    "{} runs as user {uid} here, but {} belongs to user {owner}. If the backup was unpacked before that account \
                 existed, give it the files. If the folder has numeric owners, give the account that number. If it is meant so, delete \
                 `owns-data` in the file.",
                    self.name,
                    shell_path(addition.note.place())
                )))
            }
            _ => Ok(()),
        }
    }

    fn placement(&self, kind: SavedData, data: &Path) -> Result<Placement, CliError> {
        let (name, folder) = (&self.name, physical(&self.folder));
        let node = LocalNode::all().into_iter().find(|it| it.folder == folder);
        let node = node.ok_or_else(|| CliError::NotServed(folder.display().to_string()))?;
        let (known, mount) = (Note::find(name)?, self.data.is_some().then(|| data.to_owned()));
        let refusal = match kind {
            _ if named(&node.records()?, name).is_some() => {
                return Placement::find(name, data, &SharedFlags::default());
            }
            SavedData::Stale => format!(
                "The cluster has no service {name}. If it was removed, delete its section from the file. If the folder was \
                 restored from a backup on a host without this service, pass --bootstrap to start it with that data."
            ),
            SavedData::Claimed if known.is_none() && mount.is_some() && has_entries(data) => {
                format!(
                    "{} may be newer than the data of {name} in {}. To use the folder's data, move that directory away.",
                    data.display(),
                    self.place().display()
                )
            }
            SavedData::Restored | SavedData::Claimed => {
                // A host that was in the lost cluster still has its note, and perhaps its mount.
                let (stage, units) = match known {
                    Some(old) if old.stage == Stage::Shared => (Stage::Stopped, old.units),
                    _ => (Stage::Planned, Units::find(name)?),
                };
                let mut planned =
                    Note { stage, folder, directory: self.directory()?, mount, units };
                planned.units.expect_use();
                return Ok(Placement { node, note: planned, record: None });
            }
        };
        Err(CliError::Cluster(refusal))
    }
}
