//! The deletions and overwrites that do not count towards a hold: paths with `hold=never`, versions that a snapshot
//! keeps, and files that git has packed.
//!
//! These functions need no engine, because the guard for the cuts of a service asks the same questions.

use pickbox_fs::{Folder, Found};
use pickbox_types::brake::DisplacedVersion;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::rules::Holding;

use crate::index::IndexDb;

/// Names in a directory of packs that are checked for a pack.
pub(super) const PACKS_MAX: usize = 64;

/// Whether the rule `hold=never` covers a path.
pub(in crate::engine) fn is_never_held(
    index: &IndexDb,
    path: &RelPath,
    is_directory: bool,
) -> bool {
    index.rules().policy(path.as_bytes(), is_directory).hold == Holding::Never
}

/// Whether a snapshot keeps a version that is being displaced. The version was current until now, so every snapshot
/// since it was made has it.
///
/// Such a version can be restored however full the history is, so holding its overwrite would save nothing. An earlier
/// snapshot does not have it. The caller checks whether the other nodes have space to pin it.
pub(in crate::engine) fn is_in_snapshot(index: &IndexDb, version: DisplacedVersion) -> bool {
    index.snapshots().all().iter().any(|snapshot| snapshot.index >= version.made)
}

/// Whether a deleted path was an object or a ref of a repository that still has a file with packed ones.
///
/// `git gc` deletes such files by the thousand after packing them, and loses nothing. If the whole repository is
/// deleted, the packs go too, and the deletions count. This asks the disk, since the rows of a service only show its
/// last cut.
pub(in crate::engine) fn is_packed_on_disk(folder: &Folder, path: &RelPath) -> bool {
    let Some((parent, name)) = path.split() else { return false };
    let Some((objects, fan_out)) = parent.split() else { return false };
    // `git gc` deletes both single objects and the old packs that it has merged into a new one. A pack must be left,
    // or `rm -rf .git/objects/??` would pass as packing. The same goes for `packed-refs` below. Neither is read, so a
    // deletion by hand passes too if the repository has packed something else.
    if is_loose_object(&fan_out, &name) || is_part_of_pack(&fan_out, &name) {
        return has_pack(folder, &objects);
    }
    // A failed look is a no, or it would let the deletion of the only copy of a ref pass the guard.
    repository_of_refs(&parent).is_some_and(|repository| {
        folder.look(&repository.join(&Name::made("packed-refs".to_owned()))).surely_exists()
    })
}

/// Whether a directory of objects certainly has a pack. Only a `.pack` has objects; the files beside it are indexes of
/// it, and `objects/pack` itself exists in every repository. A failed listing is a no, or it would let the deletion of
/// the only copies pass the guard.
fn has_pack(folder: &Folder, objects: &RelPath) -> bool {
    let packs = Found::from(folder.dir(&objects.join(&Name::made("pack".to_owned()))));
    let names = packs.and_then(|packs| packs.first_names(PACKS_MAX));
    names.is_surely(|names| names.iter().any(|name| name.as_bytes().ends_with(b".pack")))
}

/// The repository whose `refs` contain a directory.
pub(super) fn repository_of_refs(directory: &RelPath) -> Option<RelPath> {
    let mut at = directory.clone();
    while let Some((parent, name)) = at.split() {
        if name.as_bytes() == b"refs" {
            return Some(parent);
        }
        at = parent;
    }
    None
}

/// Whether the names are those of a git object and its directory: `ab/cdef...`, by SHA-1 or SHA-256
/// (gitrepository-layout(5)).
pub(super) fn is_loose_object(directory: &Name, name: &Name) -> bool {
    let is_hex = |name: &Name| name.as_bytes().iter().all(u8::is_ascii_hexdigit);
    // The hash has 40 or 64 digits, of which the directory takes two. A looser test would let ordinary files pass for
    // objects, and be deleted without the guard. The names further up are not checked, so another store with this
    // layout and a `.pack` file in its `pack` passes as git's.
    directory.as_bytes().len() == 2
        && matches!(name.as_bytes().len(), 38 | 62)
        && is_hex(directory)
        && is_hex(name)
}

/// Whether the names are those of a pack, or of a file that belongs to one, and of their directory: `pack/pack-ID.*`.
pub(super) fn is_part_of_pack(directory: &Name, name: &Name) -> bool {
    let id = name.as_bytes().strip_prefix(b"pack-").unwrap_or_default();
    let digits = id.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
    directory.as_bytes() == b"pack" && matches!(digits, 40 | 64)
}

/// Whether one of git's files may be in a directory. A look that fails does not count as absence.
///
/// - `index.lock` shows that a git command is running. A wrong no would end the wait for it, and the deletions of a
///   long checkout would be held. A wrong yes only prolongs a wait that has a time limit.
/// - `HEAD` picks the repository of a work tree among several paths. A wrong no would go on to the next path, which
///   may be another repository, whose index could excuse deletions. After a wrong yes, `is_sound` still has to find
///   the files of a repository there.
pub(super) fn has_of_git(folder: &Folder, directory: &RelPath, name: &str) -> bool {
    folder.look(&directory.join(&Name::made(name.to_owned()))).may_exist()
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use pickbox_fs::simulated::FileSystem;
    use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

    use super::*;
    use crate::agreed::world::rel;

    /// `git init` makes `objects/pack`, so every repository has that directory.
    #[test]
    fn a_deleted_object_is_packed_only_if_a_pack_is_left() {
        let disk = FileSystem::new();
        for path in ["folder", "folder/objects", "folder/objects/pack"] {
            disk.make_dir(path).unwrap();
        }
        let folder = disk.folder("folder").unwrap();
        let deleted =
            [format!("objects/ab/{:038x}", 1), format!("objects/pack/pack-{:040x}.pack", 1)];
        let packed = || deleted.each_ref().map(|path| is_packed_on_disk(&folder, &rel(path)));
        assert_eq!(packed(), [false; 2]);
        for (ending, has_objects) in [("idx", false), ("pack", true)] {
            disk.write(&format!("folder/objects/pack/pack-{:040x}.{ending}", 2), b"x").unwrap();
            assert_eq!(packed(), [has_objects; 2], "{ending}");
        }
    }

    #[test]
    fn a_deleted_ref_is_not_packed_if_the_look_for_packed_refs_fails() {
        let top = tempfile::tempdir().unwrap();
        let repository = top.path().join("git");
        fs::create_dir(&repository).unwrap();
        let folder = Folder::open(top.path()).unwrap();
        let is_packed = || is_packed_on_disk(&folder, &rel("git/refs/heads/main"));
        let own = capabilities(None).unwrap();
        fs::set_permissions(&repository, Permissions::from_mode(0o000)).unwrap();
        // Capabilities belong to the thread. Without them, permissions bind root too.
        set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..own })
            .unwrap();
        let while_closed = is_packed();
        set_capabilities(None, own).unwrap();
        fs::set_permissions(&repository, Permissions::from_mode(0o700)).unwrap();
        assert_eq!([while_closed, is_packed()], [false; 2]);
        fs::write(repository.join("packed-refs"), "").unwrap();
        assert!(is_packed());
    }
}
