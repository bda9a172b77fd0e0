//! Where the path of a hook leads, through the symlinks on its way.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use pickbox_admin::files::client::{Client, FileError};
use pickbox_admin::node::Freshness;
use pickbox_admin::{Code, path_text};
use pickbox_client::keeping_links;
use pickbox_types::links::{StrayLink, follow};
use pickbox_types::name::RelPath;

/// One way. It holds until something at one of its [`Self::places`] or above them changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    written: RelPath,
    links: Vec<RelPath>,
    /// `None` if a link leads out of the folder, or in a circle.
    target: Option<RelPath>,
}

enum Stop<E> {
    Stray,
    Failed(E),
}

impl<E> From<StrayLink> for Stop<E> {
    fn from(_: StrayLink) -> Self {
        Self::Stray
    }
}

impl Route {
    /// The way of a path without links.
    pub(super) fn direct(path: &RelPath) -> Self {
        Self { written: path.clone(), links: Vec::new(), target: Some(path.clone()) }
    }

    /// Follows a path. `target_at` reads the link at a path, if one is there.
    pub(super) fn of<E>(
        (written, folder): (&RelPath, Option<&Path>),
        mut target_at: impl FnMut(&RelPath) -> Result<Option<Vec<u8>>, E>,
    ) -> Result<Self, E> {
        let mut links = Vec::new();
        let read = |path: &RelPath| {
            let target = target_at(path).map_err(Stop::Failed)?;
            links.extend(target.as_ref().map(|_| path.clone()));
            Ok(target.map(|target| without_alias(&target, folder).unwrap_or(target)))
        };
        let target = match follow((written, true), read, || {
            folder.map(|it| it.as_os_str().as_bytes().to_vec())
        }) {
            Ok(followed) => Some(followed.path),
            Err(Stop::Stray) => None,
            Err(Stop::Failed(error)) => return Err(error),
        };
        Ok(Self { written: written.clone(), links, target })
    }

    /// Follows a path in the tree that a node has now.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn present(
        client: &mut Client,
        written: &RelPath,
        folder: Option<&Path>,
    ) -> Result<Self, FileError> {
        Self::of((written, folder), |path| {
            let entry = match client.stat(path, Freshness::Local) {
                Err(error) if error.has(Code::NotFound) || error.has(Code::NotADirectory) => None,
                found => found?.entry,
            };
            Ok(entry.and_then(|it| path_text::bytes_from_json(&it.target?).ok()))
        })
    }

    /// Where the path ends. `None` if a link leads out of the folder, or in a circle.
    #[must_use]
    pub fn target(&self) -> Option<&RelPath> {
        self.target.as_ref()
    }

    /// The links, and the path that they lead to.
    pub fn places(&self) -> impl Iterator<Item = &RelPath> {
        self.links.iter().chain(&self.target)
    }

    /// The directory whose changes must be seen. Any name on the way can become a link, and a link can lead anywhere.
    pub(super) fn scope(&self) -> RelPath {
        RelPath::root().join_all(self.written.names().take(usize::from(self.links.is_empty())))
    }

    /// Whether a change at this path may have changed the way.
    pub(super) fn passes(&self, changed: &RelPath) -> bool {
        self.places().any(|place| place.is_within(changed))
    }

    /// A changed path as the hook knows it, if it concerns the hook. A directory on the way does so only if it has come or
    /// gone with its entries.
    pub(super) fn as_written(&self, changed: &RelPath, is_same_directory: bool) -> Option<RelPath> {
        let inside = self.target.as_ref().and_then(|target| changed.rebased(target, &self.written));
        inside
            .or_else(|| (self.passes(changed) && !is_same_directory).then(|| self.written.clone()))
    }
}

/// The target of a link with the folder's own path, if it names the folder through a symlink of this host. Deployment
/// tools write absolute links with whatever path they were given.
fn without_alias(target: &[u8], folder: Option<&Path>) -> Option<Vec<u8>> {
    let (target, folder) = (Path::new(OsStr::from_bytes(target)), folder?);
    if target.is_relative() || target.starts_with(folder) {
        return None;
    }
    let inside = keeping_links(folder, target)?;
    Some([folder.as_os_str().as_bytes(), inside.as_bytes()].join(&b'/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> RelPath {
        RelPath::new(text).unwrap()
    }

    #[test]
    fn a_switch_of_the_link_and_an_edit_behind_it_concern_the_hook() {
        let target_at = |at: &RelPath| {
            Ok::<_, ()>((*at == path("app/current")).then(|| b"../releases/1".to_vec()))
        };
        let route = Route::of((&path("app/current/conf"), None), target_at).unwrap();
        assert_eq!(
            (route.scope(), Route::direct(&path("app/conf")).scope()),
            (RelPath::root(), path("app"))
        );
        for (changed, is_same_directory, wanted) in [
            ("releases/1/conf/a", false, Some("app/current/conf/a")),
            ("releases/1", false, Some("app/current/conf")),
            ("app/current", false, Some("app/current/conf")),
            ("releases", true, None),
            ("releases/2/conf", false, None),
            ("app/next", false, None),
        ] {
            assert_eq!(
                route.as_written(&path(changed), is_same_directory),
                wanted.map(path),
                "{changed}"
            );
        }
    }
}
