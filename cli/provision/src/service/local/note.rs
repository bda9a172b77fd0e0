//! The note of a service on this host. With it, `add` and `remove` go on after an interruption (docs/internals/format.md).

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::installed::host_files::HostFiles;
use pickbox_base::installed::service_layout::{DataMount, NOTES, ServiceLayout, note_path};
use pickbox_base::{Host, files};
use pickbox_supervisor::settings::Comparison;
use pickbox_types::name::RelPath;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::node::LocalNode;
use super::unit_files::UNITS;
use super::units::Units;
use super::{cannot, service_name, settings};

/// One service of this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Note {
    pub(crate) stage: Stage,
    pub(crate) folder: PathBuf,
    #[serde(serialize_with = "write_path", deserialize_with = "read_path")]
    pub(crate) directory: RelPath,
    #[serde(flatten)]
    pub(crate) layout: ServiceLayout,
    #[serde(flatten)]
    pub(crate) units: Units,
    /// How its settings are compared. A change of this stops nothing: the supervisor reads it at each look.
    #[serde(default, skip_serializing_if = "Comparison::is_default")]
    pub(crate) comparison: Comparison,
    /// What it was, while this host extends it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) former: Option<Former>,
}

/// A service before an extension.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Former {
    pub(crate) layout: ServiceLayout,
    pub(crate) units: Units,
    /// Whether the admin had stopped it.
    pub(crate) is_stopped: bool,
}

/// How far a service has come on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Stage {
    /// The cluster may know of this host, but the plain service is untouched.
    Planned,
    /// The plain service may be stopped. Its data is untouched.
    Stopped,
    /// The data that counts is in the folder.
    Shared,
    /// The data is copied out of the folder, and the cluster may have removed the service.
    Copied,
    /// The plain service is to run here.
    Returning,
    /// The plain service gets its data, but the admin decides whether it runs.
    Parking,
    /// The service goes on without this host.
    Leaving,
}

impl Note {
    /// The names of the services that have a note or settings.
    pub(crate) fn names() -> BTreeSet<String> {
        let [notes, all] = [NOTES, settings::DIRECTORY].map(|it| HostFiles::real().names(it));
        let added = notes.iter().filter_map(|it| it.strip_suffix(".json").map(str::to_owned));
        added.chain(all).filter(|it| service_name(it).is_ok()).collect()
    }

    /// The note of a service. One is made up for a `pickbox-own@` that was set up by hand and is in use.
    pub(crate) fn find(name: &str) -> Result<Option<Self>, CliError> {
        let path = note_path(name);
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(cannot("read", &path)),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let note = Self::of_settings(name)?;
                Ok(note.filter(|it| it.units.is_supervised(&Host::real())))
            }
            Err(error) => Err(cannot("read", &path)(error)),
        }
    }

    /// The note that the settings of `pickbox-own@` amount to.
    pub(crate) fn of_settings(name: &str) -> Result<Option<Self>, CliError> {
        let Some((local, directory)) = settings::directory(name) else { return Ok(None) };
        let host = Host::real();
        let mut note = Self::new(&host, name, (local.folder, directory), ServiceLayout::default())?;
        note.expect_use(&host)?;
        Ok(Some(Self { stage: Stage::Shared, ..note }))
    }

    /// That of a plain service, with its units as they are now.
    pub(crate) fn new(
        host: &Host<'_>,
        name: &str,
        (folder, directory): (PathBuf, RelPath),
        layout: ServiceLayout,
    ) -> Result<Self, CliError> {
        let units = Units::named(name);
        let mut note = Self {
            stage: Stage::Planned,
            folder,
            directory,
            layout,
            units,
            comparison: Comparison::default(),
            former: None,
        };
        note.remember_units(host)?;
        Ok(note)
    }

    pub(crate) fn mounts(&self) -> Vec<DataMount> {
        self.layout.mounts(&self.place())
    }

    /// The paths at which the service finds its data.
    pub(crate) fn data(&self) -> Vec<PathBuf> {
        let points: Vec<_> = self.mounts().into_iter().map(|it| it.point).collect();
        if points.is_empty() { vec![self.place()] } else { points }
    }

    /// The line that adds it to a host.
    pub(crate) fn command(&self) -> String {
        self.layout.command(&self.units.name, &self.place()) + &self.comparison.flags()
    }

    /// Its node, unless the settings of that are gone.
    pub(crate) fn node(&self) -> Option<LocalNode> {
        LocalNode::all().into_iter().find(|it| it.folder == self.folder)
    }

    /// Its directory on this host.
    pub(crate) fn place(&self) -> PathBuf {
        self.folder.join(OsStr::from_bytes(self.directory.as_bytes()))
    }

    /// Records a stage durably, after all earlier changes of units.
    pub(crate) fn reach(&mut self, stage: Stage) -> Result<(), CliError> {
        self.stage = stage;
        let path = note_path(&self.units.name);
        let text = serde_json::to_string_pretty(self).map_err(cannot("write", &path))?;
        sync_units()?;
        Host::real().write_file(&path, &(text + "\n"))
    }

    pub(crate) fn delete(&self) -> Result<(), CliError> {
        sync_units()?;
        Host::real().remove_file(&note_path(&self.units.name))?;
        // It stays while it has other notes.
        let _ = files::remove_directory(Path::new(NOTES));
        sync_units()
    }
}

/// Makes the changes of units durable. `systemctl` does not sync the links that enable them.
pub(crate) fn sync_units() -> Result<(), CliError> {
    let units = Path::new(UNITS);
    rustix::fs::syncfs(File::open(units).map_err(cannot("open", units))?)
        .map_err(cannot("sync", units))
}

/// The directory of a service has a name in UTF-8.
fn write_path<S: Serializer>(path: &RelPath, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(&String::from_utf8_lossy(path.as_bytes()))
}

fn read_path<'de, D: Deserializer<'de>>(from: D) -> Result<RelPath, D::Error> {
    RelPath::new(String::deserialize(from)?).map_err(serde::de::Error::custom)
}
