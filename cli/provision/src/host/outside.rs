//! The files outside the folders that commands name.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::files::{self, Directory};
use pickbox_client::physical;
use pickbox_supervisor::settings::{BYTES_MAX, ENTRIES_MAX};
use pickbox_support::terminal::shell_path;

/// A new host makes its own files in these directories (file-hierarchy(7)).
const VOLATILE: [&str; 6] = ["/dev", "/proc", "/run", "/sys", "/var/cache", "/var/log"];
/// Packages install the files in these, except below `/usr/local`.
const PACKAGED: [&str; 4] = ["/usr", "/bin", "/sbin", "/lib"];
/// These describe one machine. Unpacked on another, they would keep it from booting, or make it a clone.
pub(super) const OF_MACHINE: [&str; 14] = [
    "/etc/crypttab",
    "/etc/fstab",
    "/etc/group",
    "/etc/gshadow",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/machine-id",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/etc/shadow",
    "/etc/ssh",
    "/var/lib/pickbox",
    "/var/lib/pickbox-mirrors",
    "/var/lib/pickbox-witnesses",
];
/// How many shells within shells are looked into.
const DEPTH_MAX: usize = 3;

/// The absolute paths in a word of a command. The word may be a line for a shell, or a flag with its value. Files that a
/// shell writes to are left out.
fn paths_in(word: &str, depth: usize) -> Vec<PathBuf> {
    let value = word.split_once('=').map_or(word, |(_, value)| value);
    let spellings = [word, value.trim_matches([';', '&', '|', '<', '(', ')', '@'])];
    let mut paths: Vec<_> =
        spellings.into_iter().filter(|it| it.starts_with('/')).map(PathBuf::from).collect();
    if depth < DEPTH_MAX {
        let mut is_output = false;
        for inner in shlex::split(word).unwrap_or_default() {
            if !is_output && inner != word {
                paths.extend(paths_in(&inner, depth + 1));
            }
            is_output = inner.ends_with('>');
        }
    }
    paths
}

/// The existing files that these words name, except those below the directories that Pickbox `brings` to a host.
pub(super) fn named_files(words: &[String], brings: &[PathBuf]) -> Vec<PathBuf> {
    let mut files = BTreeSet::new();
    for path in words.iter().flat_map(|word| paths_in(word, 0)).filter(|it| it.is_file()) {
        let is_within =
            |top: &Path| path.starts_with(top) || physical(&path).starts_with(physical(top));
        if !VOLATILE.iter().map(Path::new).chain(brings.iter().map(PathBuf::as_path)).any(is_within)
        {
            let has_target = path.is_symlink() && !is_packaged(&path);
            files.extend(files::resolve(&path).ok().filter(|_| has_target));
            files.insert(path);
        }
    }
    files.into_iter().collect()
}

/// The files, symlinks and directories of a service's settings.
pub(super) fn settings_in(top: &Path) -> Result<Vec<PathBuf>, CliError> {
    let failed =
        |path: &Path| CliError::local(format!("Cannot read the settings {}", shell_path(path)));
    let target = files::resolve(top).map_err(failed(top))?;
    let (mut found, mut waiting, mut bytes) = (BTreeSet::from([top.to_owned()]), vec![target], 0);
    while let Some(path) = waiting.pop() {
        let entry = path.symlink_metadata().map_err(failed(&path))?;
        if entry.is_dir() {
            let names =
                Directory::open_exact(&path).and_then(|it| it.names()).map_err(failed(&path))?;
            waiting.extend(names.iter().map(|name| path.join(name)));
        }
        bytes += entry.len();
        found.extend((entry.is_dir() || entry.is_file() || entry.is_symlink()).then_some(path));
        if found.len() > ENTRIES_MAX || bytes > BYTES_MAX {
            return Err(CliError::Cluster(format!(
                "{} has more than {ENTRIES_MAX} entries or 256 MiB, which is too much for settings. Move the rest away.",
                shell_path(top)
            )));
        }
    }
    Ok(found.into_iter().collect())
}

/// Whether a new host should get this file from a package rather than as a copy.
pub(super) fn is_packaged(path: &Path) -> bool {
    PACKAGED.iter().any(|it| path.starts_with(it)) && !path.starts_with("/usr/local")
}

/// Whether a copy of this file can replace that of a new host.
pub(super) fn can_be_copied(path: &Path) -> bool {
    !is_packaged(path) && !OF_MACHINE.iter().any(|it| path.starts_with(it))
}

/// Whether a file can be copied, and is not behind a symlink that root does not follow.
pub(super) fn can_be_packed(path: &Path) -> bool {
    can_be_copied(path) && files::resolve(path.parent().unwrap_or(path)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_are_found_through_shells_and_flags_but_outputs_are_not() {
        let paths = paths_in(
            "sh -c '/bin/check --config=/etc/a </etc/b; cat \"/etc/c d\" >> /out 2>/err'",
            0,
        );
        let found = ["/bin/check", "/etc/a", "/etc/b", "/etc/c d", "/out", "/err"]
            .map(|it| paths.contains(&it.into()));
        assert_eq!(found, [true, true, true, true, false, false]);
    }
}
