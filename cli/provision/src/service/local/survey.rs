//! Looks through a service's data: its size, and what would not reach the standbys as it is.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pickbox_base::exit::CliError;
use pickbox_base::files::Directory;
use pickbox_client::physical;
use pickbox_fs::Folder;
use pickbox_types::ignored::{IGNORE_BYTES_MAX, IGNORE_FILE, Ignored, RuleRef, Rules};
use pickbox_types::name::{Name, RelPath};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use super::cannot;

/// The unit of `st_blocks` (stat(2)).
const BLOCK_BYTES: u64 = 512;
const SET_ID_BITS: u32 = 0o6000;

/// What a directory has.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Its size on the disk.
    pub(crate) bytes: u64,
    /// A mount point in it.
    pub(crate) mount: Option<PathBuf>,
    /// An entry that a rule from outside the directory would ignore.
    pub(crate) ignored: Option<(PathBuf, RuleRef)>,
    /// Each way in which a standby's copy would differ, with an example.
    pub(crate) differences: BTreeMap<&'static str, PathBuf>,
    /// The extended attributes that a standby's copy would lack, each with an example.
    pub(crate) attributes: BTreeMap<Vec<u8>, PathBuf>,
}

impl Survey {
    /// Looks at `top` as if it were at `place` in the folder. The service may be changing it.
    pub(crate) fn of(top: &Path, folder: &Path, place: &Path) -> Result<Self, CliError> {
        let within = place.strip_prefix(folder).unwrap_or(place);
        let directory = RelPath::new(within.as_os_str().as_bytes()).unwrap_or_default();
        let (mut survey, mut rules) = (Self::default(), Ignored::default());
        let above = std::iter::successors(Some(directory.clone()), |it| Some(it.split()?.0));
        for (path, place) in above.zip(place.ancestors()).skip(1) {
            add_rules(&mut rules, &path, place);
        }
        // It does not exist if the unit creates it.
        let data = Folder::open(top).ok();
        let mut waiting = vec![(top.to_owned(), directory.clone())];
        while let Some((place, path)) = waiting.pop() {
            let Some(found) = unless_gone(place.symlink_metadata(), &place)? else { continue };
            survey.bytes += found.blocks() * BLOCK_BYTES;
            match rules.by(&path, found.is_dir()) {
                Some(rule) if rule.file.is_within(&directory) => {}
                Some(rule) => _ = survey.ignored.get_or_insert((place.clone(), rule)),
                None => {
                    let difference = difference(&found, &place, top);
                    survey.differences.extend(difference.map(|it| (it, place.clone())));
                    let within = path.rebased(&directory, &RelPath::root());
                    for name in unreplicated_attributes(data.as_ref(), within.as_ref()) {
                        survey.attributes.entry(name).or_insert_with(|| place.clone());
                    }
                }
            }
            if place != top && is_mount_point(&place) {
                survey.mount = Some(place);
            } else if found.is_dir() {
                add_rules(&mut rules, &path, &place);
                for entry in unless_gone(fs::read_dir(&place), &place)?.into_iter().flatten() {
                    let entry = entry.map_err(cannot("read", &place))?;
                    let name = Name::new(entry.file_name().as_bytes());
                    waiting.extend(name.ok().map(|name| (entry.path(), path.join(&name))));
                }
            }
        }
        Ok(survey)
    }
}

/// The names of an entry's attributes that other hosts would lack. One that cannot be read fails the copy later.
fn unreplicated_attributes(data: Option<&Folder>, path: Option<&RelPath>) -> Vec<Vec<u8>> {
    let read = data.zip(path).and_then(|(data, path)| data.attributes_at(path).ok());
    read.map_or_default(|(found, _)| found.unreplicated())
}

pub(crate) fn is_mount_point(path: &Path) -> bool {
    statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty())
        .is_ok_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

fn unless_gone<T>(result: io::Result<T>, place: &Path) -> Result<Option<T>, CliError> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(cannot("read", place)),
    }
}

fn add_rules(rules: &mut Ignored, directory: &RelPath, place: &Path) {
    if let Ok(file) = Directory::open_exact(place).and_then(|it| it.inode(IGNORE_FILE))
        && file.metadata().is_ok_and(|it| it.len() <= IGNORE_BYTES_MAX)
        && let Ok(text) = file.read()
    {
        *rules = rules.with_file(directory.clone(), Arc::new(Rules::parse(&text)));
    }
}

fn difference(found: &Metadata, place: &Path, top: &Path) -> Option<&'static str> {
    if found.is_dir() {
        None
    } else if found.is_symlink() {
        (!physical(place).starts_with(top))
            .then_some("the targets of symlinks that lead out of the directory are not replicated")
    } else if !found.is_file() {
        Some("pipes, sockets and devices are not replicated")
    } else if found.mode() & SET_ID_BITS != 0 {
        Some("files lose their set-user-ID and set-group-ID bits on the other hosts")
    } else {
        (found.nlink() > 1).then_some("hard links become separate files on the other hosts")
    }
}

#[cfg(test)]
mod tests {
    use rustix::fs::{XattrFlags, lsetxattr};

    use super::*;

    #[test]
    fn attributes_that_a_move_would_drop_are_found_unless_they_are_labels_or_ignored() {
        let root = tempfile::tempdir().unwrap();
        let top = root.path().join("data");
        fs::create_dir_all(top.join("share")).unwrap();
        fs::write(top.join(IGNORE_FILE), "local\n").unwrap();
        for file in ["share/payroll", "local"] {
            fs::write(top.join(file), "").unwrap();
        }
        let attributes = [
            ("", "trusted.top"),
            ("share/payroll", "security.NTACL"),
            ("share/payroll", "user.DOSATTRIB"),
            ("share", "security.SMACK64EXEC"),
            ("local", "security.ignored"),
        ];
        for (path, name) in attributes {
            if lsetxattr(top.join(path), name, b"x", XattrFlags::empty()).is_err() {
                println!("skipped: only root may set security.* attributes");
                return;
            }
        }
        let folder = root.path().join("folder");
        let survey = Survey::of(&top, &folder, &folder.join("services/smbd")).unwrap();
        let expected = [
            (b"security.NTACL".to_vec(), top.join("share/payroll")),
            (b"trusted.top".to_vec(), top),
        ];
        assert_eq!(survey.attributes, expected.into());
    }
}
