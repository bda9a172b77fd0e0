//! The mirrors that `pickbox setup` has made on this host, found by their drop-in files.

use std::path::{Path, PathBuf};

use super::host_files::HostFiles;

const UNITS: &str = "/etc/systemd/system";

/// A mirror that has a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledMirror {
    /// The instance of its unit, which `--folder` accepts.
    pub name: String,
    /// Its directory, without symlinks.
    pub folder: PathBuf,
    /// Its state directory.
    pub state_dir: PathBuf,
    /// The directory for unfinished files and local changes, if that is another one.
    pub work_dir: Option<PathBuf>,
}

impl InstalledMirror {
    /// All mirrors of a host.
    #[must_use]
    pub fn all(host: &HostFiles) -> Vec<Self> {
        let read = |entry: String| {
            let name = entry.strip_prefix("pickbox-mirror@")?.strip_suffix(".service.d")?;
            Self::parse(name, &host.text(&format!("{UNITS}/{entry}/setup.conf")))
        };
        host.names(UNITS).into_iter().filter_map(read).collect()
    }

    /// The mirror that keeps this directory.
    #[must_use]
    pub fn of_folder(host: &HostFiles, folder: &Path) -> Option<Self> {
        Self::all(host).into_iter().find(|mirror| mirror.folder == folder)
    }

    fn parse(name: &str, drop_in: &str) -> Option<Self> {
        let value = |key: &str| {
            let quoted = drop_in.lines().find_map(|line| line.strip_prefix(key))?;
            serde_json::from_str::<PathBuf>(quoted).ok()
        };
        let (folder, state_dir) = (value("Folder=")?, value("State=")?);
        Some(Self { name: name.to_owned(), folder, state_dir, work_dir: value("Work=") })
    }

    /// The part of the drop-in file that names the directories. systemd ignores a section that begins with `X-`.
    #[must_use]
    pub fn section(&self) -> String {
        let quoted = |path: &Path| serde_json::Value::from(path.to_string_lossy());
        let work = self.work_dir.as_ref().map_or_default(|it| format!("Work={}\n", quoted(it)));
        format!(
            "[X-Pickbox]\nFolder={}\nState={}\n{work}",
            quoted(&self.folder),
            quoted(&self.state_dir)
        )
    }

    /// The name of its service.
    #[must_use]
    pub fn unit(&self) -> String {
        format!("pickbox-mirror@{}.service", self.name)
    }

    /// Its admin socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.state_dir.join("admin.sock")
    }

    /// The drop-in file with its settings.
    #[must_use]
    pub fn drop_in(&self) -> PathBuf {
        Path::new(UNITS).join(format!("{}.d/setup.conf", self.unit()))
    }

    /// Where the token is until the mirror has enrolled.
    #[must_use]
    pub fn token(&self) -> PathBuf {
        self.state_dir.join("token")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drop_in_file_gives_back_any_path() {
        let (folder, state_dir) = ("/srv/a \"b\" %i\\".into(), "/srv/.a $b.pickbox".into());
        let mirror = InstalledMirror {
            name: "a".to_owned(),
            folder,
            state_dir,
            work_dir: Some("/w".into()),
        };
        assert_eq!(InstalledMirror::parse("a", &mirror.section()), Some(mirror));
        assert_eq!(InstalledMirror::parse("a", "[Service]\nNice=5\n"), None);
    }
}
