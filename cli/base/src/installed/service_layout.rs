//! The units and mounts that `pickbox service add` has given a service on this host. Its supervisor reads them too.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::services::ServiceParts;
use serde::{Deserialize, Serialize};

use crate::Host;
use crate::exit::CliError;

/// The directory with a note for each service. No daemon can write here.
pub const NOTES: &str = "/etc/pickbox/services";

/// The note of a service.
#[must_use]
pub fn note_path(name: &str) -> PathBuf {
    Path::new(NOTES).join(format!("{name}.json"))
}

/// The fields of the note that say what the service consists of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceLayout {
    /// Where its whole directory is mounted. `None` if the parts have mounts, or the service uses the folder itself.
    pub mount: Option<PathBuf>,
    /// What else the admin has named.
    #[serde(default, skip_serializing_if = "ServiceParts::is_empty")]
    pub parts: ServiceParts,
}

/// The fields of the note that say where the service is.
#[derive(Clone, Debug, Deserialize)]
pub struct LocalService {
    /// The top of its folder.
    pub folder: PathBuf,
    /// See [`ServiceLayout::mount`].
    pub mount: Option<PathBuf>,
}

impl LocalService {
    /// That of the service with this name, if `pickbox service add` has given it to this host.
    #[must_use]
    pub fn read(host: &Host<'_>, name: &str) -> Option<Self> {
        serde_json::from_str(&host.text(&note_path(name).to_string_lossy())).ok()
    }
}

/// The fields of the note that say where the data is.
#[derive(Deserialize)]
struct DataNote {
    folder: PathBuf,
    directory: PathBuf,
    #[serde(flatten)]
    layout: ServiceLayout,
}

/// All [paths of the data](ServiceLayout::paths) of the service with this name. One that was set up by hand has none.
#[must_use]
pub fn data_paths(host: &Host<'_>, name: &str) -> Vec<PathBuf> {
    let note = serde_json::from_str::<DataNote>(&host.text(&note_path(name).to_string_lossy()));
    note.map_or_default(|it| it.layout.paths(&it.folder.join(&it.directory)))
}

/// A directory of the folder, and where the service expects it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataMount {
    /// The directory.
    pub place: PathBuf,
    /// The mount point.
    pub point: PathBuf,
}

impl ServiceLayout {
    /// That of the service with this name. It is empty for one that was set up by hand.
    #[must_use]
    pub fn read(host: &Host<'_>, name: &str) -> Self {
        serde_json::from_str(&host.text(&note_path(name).to_string_lossy())).unwrap_or_default()
    }

    /// The units that the admin has named, if `own` is the unit with the name of the service.
    #[must_use]
    pub fn units(&self, own: &str) -> Vec<String> {
        if self.parts.units.is_empty() && self.parts.containers.is_empty() {
            return vec![own.to_owned()];
        }
        self.parts.units.iter().cloned().collect()
    }

    /// Its mounts, if its directory is at `top`.
    #[must_use]
    pub fn mounts(&self, top: &Path) -> Vec<DataMount> {
        let whole = self.mount.iter().map(|it| DataMount { place: top.into(), point: it.clone() });
        let part = |point: &String| DataMount {
            place: top.join(point.trim_start_matches('/').replace('/', "-")),
            point: point.into(),
        };
        whole.chain(self.parts.data.iter().map(part)).collect()
    }

    /// All paths that lead to its data: the mount points, and its directory at `top`.
    #[must_use]
    pub fn paths(&self, top: &Path) -> Vec<PathBuf> {
        self.mounts(top).into_iter().map(|it| it.point).chain([top.to_owned()]).collect()
    }

    /// The command that adds it to a host.
    #[must_use]
    pub fn command(&self, name: &str, top: &Path) -> String {
        let flags = self.parts.flags().map(|(flag, it)| format!(" {flag} {}", shell_word(it)));
        let whole = self.parts.data.is_empty().then(|| self.mount.as_deref().unwrap_or(top));
        let flags = whole.map(|it| format!(" --data {}", shell_path(it))).into_iter().chain(flags);
        format!("pickbox service add {}{}", shell_word(name), flags.collect::<String>())
    }

    /// The first of its settings that this host lacks. A directory without entries counts as missing.
    #[must_use]
    pub fn missing_setting(&self, host: &Host<'_>) -> Option<&String> {
        self.parts.settings.iter().find(|it| {
            let path = host.at(Path::new(it));
            !path.exists() || path.is_dir() && host.names(it).is_empty()
        })
    }
}

impl DataMount {
    /// Whether the mount point shows the directory. It goes on showing one that was replaced.
    #[must_use]
    pub fn is_in_place(&self) -> bool {
        is_same_directory(&self.place, &self.point)
    }

    /// The name that its unit must have.
    ///
    /// # Errors
    /// If `systemd-escape` fails.
    pub fn unit(&self, host: &Host<'_>) -> Result<String, CliError> {
        let words = ["--path", "--suffix=mount", &self.point.to_string_lossy()];
        Ok(host.run("systemd-escape", &words)?.trim().to_owned())
    }
}

/// Whether two paths lead to the same inode.
#[must_use]
pub fn is_same_directory(one: &Path, other: &Path) -> bool {
    let id = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    id(one).is_some_and(|it| Some(it) == id(other))
}
