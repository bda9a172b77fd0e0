//! Reads the paths that git writes into the files `.git` and `commondir` (gitrepository-layout(5)).
//!
//! A submodule or linked work tree finds its index and objects through them. The mass-deletion check follows them to
//! learn whether git still has the files that were deleted from a work tree.

use pickbox_types::name::{Name, PATH_BYTES_MAX, RelPath};

/// The path in a file `.git`.
pub(super) fn of_link(link: &[u8]) -> Option<&[u8]> {
    link.strip_prefix(b"gitdir: ")
}

/// The last name of a path. For a link, that is the name of the directory with the work tree's index. When an index
/// changes, this name finds the work trees that it may belong to.
pub(super) fn last_name(written: &[u8]) -> Option<Name> {
    Name::new(parts(written).next_back()?).ok()
}

/// The places in the folder that a path in the directory `from` may mean, the most likely first.
///
/// An absolute path begins with the place of the folder, as the host that wrote it sees that. So any ending of it may
/// be the path in the folder. The longest ending comes first, since a short one matches by chance more easily. The
/// caller takes the first that has a `HEAD`.
pub(super) fn candidates(from: &RelPath, written: &[u8]) -> Vec<RelPath> {
    // No real path is so long, and the work below grows with the square of the length.
    if written.len() > PATH_BYTES_MAX {
        return Vec::new();
    }
    // A relative path means the same on every host, so it has only one reading.
    if !written.starts_with(b"/") {
        return follow(from, parts(written)).into_iter().collect();
    }
    let ending = |skipped| follow(&RelPath::root(), parts(written).skip(skipped));
    (0..parts(written).count()).filter_map(ending).collect()
}

fn parts(written: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    let parts = written.trim_ascii_end().split(|byte| *byte == b'/');
    parts.filter(|part| !matches!(*part, b"" | b"."))
}

/// The path that `parts` lead to from a directory; `None` if they leave the folder or are no valid names.
fn follow<'p>(from: &RelPath, mut parts: impl Iterator<Item = &'p [u8]>) -> Option<RelPath> {
    parts.try_fold(from.clone(), |path, part| match part {
        b".." => path.split().map(|(above, _)| above),
        name => Some(path.join(&Name::new(name).ok()?)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agreed::world::rel;

    #[test]
    fn a_path_of_git_leads_into_the_folder_or_nowhere() {
        let found = |link: &str| candidates(&rel("r/lib"), of_link(link.as_bytes()).unwrap());
        assert_eq!(found("gitdir: ../.git/modules/lib\n"), [rel("r/.git/modules/lib")]);
        assert_eq!(found("gitdir: ../../../outside\n"), []);
        assert_eq!(found("gitdir: /srv/r.git/w\n"), ["srv/r.git/w", "r.git/w", "w"].map(rel));
        assert_eq!(found("gitdir: /../a\n"), [rel("a")]);
    }
}
