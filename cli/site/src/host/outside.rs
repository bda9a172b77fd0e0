//! The files outside the folders that commands name, and an archive of them.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use pickbox_client::physical;
use pickbox_host::exit::CliError;
use pickbox_host::files::{self, Directory, PRIVATE_FILE};
use pickbox_raft::terminal::shell_path;
use tar::{Builder, Header};

use super::directories::account_field;

/// A new host makes its own files in these directories (file-hierarchy(7)).
const VOLATILE: [&str; 6] = ["/dev", "/proc", "/run", "/sys", "/var/cache", "/var/log"];
/// Packages install the files in these, except below `/usr/local`.
const PACKAGED: [&str; 4] = ["/usr", "/bin", "/sbin", "/lib"];
/// These describe one machine. Unpacked on another, they would keep it from booting, or make it a clone.
const OF_MACHINE: [&str; 13] = [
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
];
/// How many shells within shells are looked into.
const DEPTH_MAX: usize = 3;
/// The limits for each path of `service add --settings`. The archive is built in memory.
const SETTINGS_MAX: usize = 20_000;
const SETTINGS_BYTES_MAX: u64 = 256 << 20;
const OTHERS_ENTER: u32 = 0o001;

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
        if found.len() > SETTINGS_MAX || bytes > SETTINGS_BYTES_MAX {
            return Err(CliError::Cluster(format!(
                "{} has more than {SETTINGS_MAX} entries or 256 MiB, which is too much for settings. Move the rest away.",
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

/// Writes a tar archive that only root can read.
pub(super) fn archive(files: &[&Path], to: &Path) -> Result<(), CliError> {
    let mut entries = BTreeSet::new();
    for &file in files {
        // A secret may be private only through a directory above it.
        let is_private = |it: &&Path| it.metadata().is_ok_and(|it| it.mode() & OTHERS_ENTER == 0);
        entries.extend(
            file.ancestors().filter(|it| it.file_name().is_some()).filter(is_private).chain([file]),
        );
    }
    let mut archive = Builder::new(Vec::new());
    for path in entries {
        pack(&mut archive, path)
            .map_err(CliError::local(format!("Cannot pack {}", shell_path(path))))?;
    }
    archive
        .into_inner()
        .and_then(|bytes| files::replace(to, &bytes, PRIVATE_FILE))
        .map_err(CliError::local(format!("Cannot write {}", shell_path(to))))
}

/// Adds a file, a symlink, or a directory without its contents.
fn pack(archive: &mut Builder<Vec<u8>>, path: &Path) -> io::Result<()> {
    let (parent, name) = Directory::around(path)?;
    let inode = parent.inode(name)?;
    let (found, mut header) = (inode.metadata()?, Header::new_gnu());
    header.set_metadata(&found);
    // The accounts may have other numbers on a new host. A name that is too long for the format is left out.
    let account = |database, number: u32| account_field(database, &number.to_string(), 0);
    let _ = header.set_username(&account("passwd", found.uid()).unwrap_or_default());
    let _ = header.set_groupname(&account("group", found.gid()).unwrap_or_default());
    let goes_up = path.components().any(|it| it == Component::ParentDir);
    let path = if goes_up { inode.path() } else { path };
    let path = path.strip_prefix("/").unwrap_or(path);
    if found.is_symlink() {
        return archive.append_link(&mut header, path, inode.target()?);
    }
    let bytes = if found.is_dir() { Vec::new() } else { inode.read()? };
    header.set_size(bytes.len().try_into().map_err(io::Error::other)?);
    archive.append_data(&mut header, path, bytes.as_slice())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_has_links_as_links_and_the_directory_that_keeps_a_file_private() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().canonicalize().unwrap();
        let [file, link, to] = ["file", "link", "files.tar"].map(|name| top.join(name));
        Directory::open(&top).unwrap().set_mode(0o700).unwrap();
        std::fs::write(&file, "text").unwrap();
        std::os::unix::fs::symlink("file", &link).unwrap();
        archive(&[&file, &link], &to).unwrap();
        let mut packed = tar::Archive::new(std::fs::File::open(to).unwrap());
        let found = packed.entries().unwrap().map(|entry| {
            let entry = entry.unwrap();
            let target = entry.link_name().unwrap().map(PathBuf::from);
            (Path::new("/").join(entry.path().unwrap()), entry.size(), target)
        });
        let found: Vec<_> = found.filter(|it| it.0.starts_with(&top)).collect();
        assert_eq!(found, [(top, 0, None), (file, 4, None), (link, 0, Some("file".into()))]);
    }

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
