//! A service in the saved setup of a host, and how another host adds it from there.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::ServiceLayout;
use pickbox_base::steps::Transcript;
use pickbox_base::systemd::{OFF_SWITCH, STANDBY_DROP_IN};
use pickbox_client::{SharedFlags, physical};
use pickbox_supervisor::settings::Comparison;
use pickbox_support::terminal::shell_path;
use pickbox_types::name::RelPath;
use pickbox_types::services::ServiceParts;
use serde::{Deserialize, Serialize};

use super::placement::{Placement, named};
use super::request::Request;
use super::unit_check::CheckedUnits;
use super::{Addition, Role};
use crate::service::local::data::{has_entries, open_directory};
use crate::service::local::node::LocalNode;
use crate::service::local::note::{Note, Stage};
use crate::service::local::unit_files::DROP_IN;
use crate::service::local::{self, settings};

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
    /// What it has beyond one unit and one directory.
    #[serde(default, skip_serializing_if = "ServiceParts::is_empty")]
    pub(crate) parts: ServiceParts,
    /// How its settings are compared.
    #[serde(default, skip_serializing_if = "Comparison::is_default")]
    pub(crate) comparison: Comparison,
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
            if note.stage != Stage::Shared || note.former.is_some() {
                return Err(CliError::Cluster(format!(
                    "Adding or removing the service {name} is not finished on this host. Repeat that command first."
                )));
            }
            let own = (&*note.units.service(), &note.layout);
            let checked = CheckedUnits::of(&Host::real(), own, &note.data()).unwrap_or_default();
            all.push(Self {
                owns_data: note.layout.parts.data.is_empty()
                    && owner_of(&note).is_some_and(|it| checked.uids.contains(&it)),
                directory: String::from_utf8_lossy(note.directory.as_bytes()).into_owned(),
                options: settings::options(&name),
                name,
                folder: note.folder,
                data: note.layout.mount,
                parts: note.layout.parts,
                comparison: note.comparison,
                needs: Vec::new(),
            });
        }
        Ok(all)
    }

    /// The files of its units, except those that Pickbox writes, and the words of their commands and of its check.
    pub(crate) fn unit_words(&self) -> Result<Vec<String>, CliError> {
        let names =
            "FragmentPath,SourcePath,DropInPaths,EnvironmentFiles,ExecStartPre,ExecStart,ExecStop";
        let mut words = Vec::new();
        for unit in Host::real().units(&self.units()?, names)? {
            words.extend(unit.0.split_whitespace().map(str::to_owned));
        }
        let check = settings::Reach::of(&settings::read(&self.name)).check;
        words.extend(check.and_then(|it| shlex::split(&it)).unwrap_or_default());
        words.retain(|word| {
            ![DROP_IN, STANDBY_DROP_IN, OFF_SWITCH].iter().any(|it| word.contains(it))
        });
        Ok(words)
    }

    /// Its units on this host, without those that are only there.
    pub(crate) fn units(&self) -> Result<Vec<String>, CliError> {
        let Some(note) = Note::find(&self.name)? else { return Ok(Vec::new()) };
        let members = note.service_units(&Host::real())?;
        let units = members.units(|it| it.is_used || it.role == pickbox_supervisor::Role::Job);
        Ok(units.into_iter().map(str::to_owned).collect())
    }

    /// Where its directories are mounted.
    pub(crate) fn mount_points(&self) -> Vec<PathBuf> {
        self.data.iter().cloned().chain(self.parts.data.iter().map(PathBuf::from)).collect()
    }

    pub(crate) fn validate(&self) -> Result<(), CliError> {
        if local::service_name(&self.name)? != self.name || !settings::are_options(&self.options) {
            return Err(CliError::Usage(
                "Write its name without .service, and its options on one line.".to_owned(),
            ));
        }
        if self.data.is_some() && !self.parts.data.is_empty() {
            return Err(CliError::Usage("Write either `data` or `parts.data`.".to_owned()));
        }
        super::comparison::checked(&self.comparison, &self.parts.settings)?;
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

    /// The same as a command line, and the layout that it has.
    fn request(&self) -> Result<(Request, ServiceLayout), CliError> {
        let (mut parts, points) = (self.parts.clone(), self.mount_points());
        let is_in_folder = points.is_empty();
        let data = if is_in_folder { vec![self.place()] } else { points };
        parts.data = data.iter().map(|it| it.to_string_lossy().into_owned()).collect();
        let request = Request::of(&Host::real(), &self.name, &parts)?;
        let layout = request.layout(
            &format!("{}.service", self.name),
            None,
            Some(&self.parts),
            is_in_folder,
        );
        Ok((request, layout.unwrap_or_default()))
    }

    /// Whether this host runs it or stands by.
    pub(crate) fn is_added(&self) -> bool {
        let is_there = |note: Note| {
            note.stage == Stage::Shared
                && self.parts.first_beyond(&note.layout.parts).is_none()
                && note.comparison.with(&self.comparison) == note.comparison
                && note.units.is_supervisor_active(&Host::real())
        };
        Note::find(&self.name).ok().flatten().is_some_and(is_there)
    }

    /// Refuses a host that lacks its unit, its program or its account. The `folders` need not have arrived.
    pub(crate) fn check(&self, folders: &[PathBuf]) -> Result<(), CliError> {
        local::require_systemd()?;
        let (own, awaited) =
            (format!("{}.service", self.name), [folders, &self.mount_points()].concat());
        CheckedUnits::of(&Host::real(), (&own, &self.request()?.1), &awaited).map(drop)
    }

    /// Adds it to this host. It never brings this host's own data into the cluster.
    pub(crate) fn add(
        &self,
        kind: SavedData,
        timeout: Duration,
        transcript: &mut Transcript,
    ) -> Result<(), CliError> {
        let _lock = local::lock(&self.name)?;
        let placement = self.placement(kind)?;
        let settings = settings::text_with(&self.name, &placement.note.place(), &self.options);
        let mut addition = Addition::new(placement, settings, timeout)?;
        addition.compare_with(&self.comparison)?;
        if addition.role == Role::Extending {
            return Err(CliError::Cluster(format!(
                "The cluster's {} has fewer parts than the file. To extend it, run `{}` on the host that runs it.",
                self.name,
                addition.note.command()
            )));
        }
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
        let (checked, data) = (&addition.checked, addition.note.data());
        let uid = checked.uids.first().unwrap_or(&0);
        match owner_of(&addition.note) {
            Some(owner) if self.owns_data && !data.iter().any(|it| checked.can_use(it, owner)) => {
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

    fn placement(&self, kind: SavedData) -> Result<Placement, CliError> {
        let (name, folder) = (&self.name, physical(&self.folder));
        let node = LocalNode::all().into_iter().find(|it| it.folder == folder);
        let node = node.ok_or_else(|| CliError::NotServed(folder.display().to_string()))?;
        let (host, known, (request, layout)) = (Host::real(), Note::find(name)?, self.request()?);
        let filled = self.mount_points().into_iter().find(|it| has_entries(it));
        let refusal = match kind {
            _ if named(&node.records()?, name).is_some() => {
                return Placement::find(name, &request, &SharedFlags::default());
            }
            SavedData::Stale => format!(
                "The cluster has no service {name}. If it was removed, delete its section from the file. If the folder was \
                 restored from a backup on a host without this service, pass --bootstrap to start it with that data."
            ),
            SavedData::Claimed
                if known.is_none()
                    && let Some(data) = filled =>
            {
                format!(
                    "{} may be newer than the data of {name} in {}. To use the folder's data, move that directory away.",
                    data.display(),
                    self.place().display()
                )
            }
            SavedData::Restored | SavedData::Claimed => {
                // A host that was in the lost cluster still has its note, and perhaps its mount.
                let mut planned = Note::new(&host, name, (folder, self.directory()?), layout)?;
                if let Some(old) = known.filter(|it| it.stage == Stage::Shared) {
                    (planned.stage, planned.units) = (Stage::Stopped, old.units);
                }
                planned.expect_use(&host)?;
                return Ok(Placement { node, note: planned, known: None, record: None });
            }
        };
        Err(CliError::Cluster(refusal))
    }
}
