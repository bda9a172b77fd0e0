//! Recognises git repositories by their entries (gitrepository-layout(5)), since a bare one may have any name.

use pickbox_types::name::Name;

/// Whether a directory is a repository. `is_directory` says whether an entry is a directory; `None` if there is no such
/// entry.
pub(crate) fn is_repository<E>(
    mut is_directory: impl FnMut(&Name) -> Result<Option<bool>, E>,
) -> Result<bool, E> {
    for (name, expected) in [("HEAD", false), ("objects", true), ("refs", true)] {
        if is_directory(&Name::made(name.to_owned()))? != Some(expected) {
            return Ok(false);
        }
    }
    Ok(true)
}
