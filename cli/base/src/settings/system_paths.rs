//! The directories of the host that a daemon must not be able to change.

use std::path::{Path, PathBuf};

/// Directories whose files decide which commands the hook runner starts as root: the settings with the hooks, the
/// runner's state, its unit and its program.
const GUARDED: [&str; 11] = [
    "/etc/pickbox",
    "/etc/pickbox/hooks",
    "/var/lib/pickbox-hooks",
    "/etc/systemd/system",
    "/etc/systemd/system.attached",
    "/etc/systemd/system.control",
    "/etc/systemd/system-generators",
    "/usr/lib/systemd",
    "/usr/local/lib/systemd",
    "/lib/systemd",
    "/usr/bin",
];
/// Directories with the programs, settings and state of the system and of its services (hier(7)).
const SYSTEM: [&str; 15] = [
    "/bin", "/boot", "/efi", "/etc", "/gnu", "/lib", "/lib32", "/lib64", "/libx32", "/nix", "/opt",
    "/sbin", "/snap", "/usr", "/var",
];
/// Directories that are meant for folders, even if they are below one of [`SYSTEM`].
const DATA: [&str; 3] = ["/srv", "/var/www", "/var/lib/pickbox"];

/// These directories on one host, each under its name and where that leads.
#[derive(Clone, Debug)]
pub struct SystemPaths {
    guarded: Vec<PathBuf>,
    system: Vec<PathBuf>,
    data: Vec<PathBuf>,
}

impl SystemPaths {
    /// `resolve` follows the symlinks in a path. `program` is guarded too.
    pub fn new(resolve: impl Fn(&Path) -> PathBuf, program: Option<PathBuf>) -> Self {
        let both = |paths: &[&str]| -> Vec<PathBuf> {
            paths.iter().flat_map(|path| [PathBuf::from(path), resolve(Path::new(path))]).collect()
        };
        let mut guarded = both(&GUARDED);
        guarded.extend(program);
        Self { guarded, system: both(&SYSTEM), data: both(&DATA) }
    }

    /// A guarded path that a directory contains or lies in.
    pub fn guarded(&self, directory: &Path) -> Option<&Path> {
        let overlaps = |path: &&Path| path.starts_with(directory) || directory.starts_with(path);
        self.guarded.iter().map(PathBuf::as_path).find(overlaps)
    }

    /// Whether a directory has files of the system, so that a daemon may get a folder in it but never all of it.
    #[must_use]
    pub fn is_system(&self, directory: &Path) -> bool {
        let is_below = |tops: &[PathBuf]| tops.iter().any(|top| directory.starts_with(top));
        self.guarded(directory).is_some()
            || self.system.iter().any(|top| top.starts_with(directory))
            || is_below(&self.system) && !is_below(&self.data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_for_data_may_be_given_to_a_daemon() {
        let paths = SystemPaths::new(Path::to_owned, Some("/data/tools/bin/pickbox".into()));
        for system in
            "/ /etc /etc/ssl /usr/local /var /var/lib /var/lib/app /opt/app /boot /data".split(' ')
        {
            assert!(paths.is_system(Path::new(system)), "{system}");
        }
        for data in "/srv /srv/a /var/www /var/lib/pickbox /mnt /etcetera /data/a".split(' ') {
            assert!(!paths.is_system(Path::new(data)), "{data}");
        }
        for guarded in "/etc /etc/pickbox/a /etc/systemd /var/lib /usr/local /data/tools".split(' ')
        {
            assert!(paths.guarded(Path::new(guarded)).is_some(), "{guarded}");
        }
        for free in "/etc/nginx /etc/pickbox2 /etc/systemd/network /var/lib/pickbox".split(' ') {
            assert_eq!(paths.guarded(Path::new(free)), None, "{free}");
        }
    }

    #[test]
    fn a_directory_counts_where_its_symlink_leads() {
        let resolve = |path: &Path| match path.to_str().unwrap() {
            "/opt" => "/data/opt".into(),
            "/srv" => "/var/srv".into(),
            "/etc/pickbox" => "/mnt/config/pickbox".into(),
            _ => path.to_owned(),
        };
        let paths = SystemPaths::new(resolve, None);
        for system in ["/data", "/data/opt/app", "/mnt"] {
            assert!(paths.is_system(Path::new(system)), "{system}");
        }
        assert!(!paths.is_system(Path::new("/var/srv")));
        assert_eq!(paths.guarded(Path::new("/mnt/config")), Some(Path::new("/mnt/config/pickbox")));
    }
}
