//! Follows the symlinks on the way to a path of the command line, as they are now or as they were at a moment.

use std::io::ErrorKind;
use std::os::unix::ffi::OsStringExt;

use pickbox_admin::files::client::NoPast;
use pickbox_admin::{Code, path_text};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_types::links::{Followed, follow};
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;

use crate::node_client::found;
use crate::path_word::as_path;
use crate::{Access, NodeClient, Session};

/// A path in the folder as it was written, with any links on its way.
#[derive(Clone, Debug)]
pub struct WrittenPath {
    /// The path in the folder.
    pub path: RelPath,
    /// Whether it ends with a slash, so that it means what a link at its end leads to.
    pub(super) has_slash: bool,
}

impl Session {
    /// Where a written path leads for a command.
    ///
    /// # Errors
    /// If a link cannot be followed, or the node cannot be asked.
    pub fn follow(&self, written: &WrittenPath, access: Access) -> Result<Followed, CliError> {
        if access == Access::Name {
            return Ok(Followed { path: written.path.clone(), link: None });
        }
        // As for the kernel, `rm link/` does not mean the directory.
        let follows_last =
            written.has_slash && !matches!(access, Access::Change | Access::MoveFromHere);
        let folder = || self.folder().map(|folder| folder.into_os_string().into_vec());
        let mut node = None;
        follow(
            (&written.path, follows_last),
            |path| self.target_at(&mut node, path, access),
            folder,
        )
    }

    /// Where a path leads if a link at its end is followed too.
    ///
    /// # Errors
    /// If a link cannot be followed, or the node cannot be asked.
    pub fn follow_all(&self, path: &RelPath, access: Access) -> Result<Followed, CliError> {
        self.follow(&WrittenPath { path: path.clone(), has_slash: true }, access)
    }

    /// The target of the link at a path, if one is there. It connects only if it must.
    fn target_at(
        &self,
        node: &mut Option<NodeClient>,
        path: &RelPath,
        access: Access,
    ) -> Result<Option<Vec<u8>>, CliError> {
        // The disk also has the links that are not replicated yet.
        let on_disk = self.folder_here().map(|folder| folder.join(as_path(path)).read_link());
        match (access, on_disk) {
            (Access::ReadAt(..), _) => {}
            (_, Some(Ok(target))) => return Ok(Some(target.into_os_string().into_vec())),
            (_, Some(Err(error))) if error.kind() != ErrorKind::PermissionDenied => {
                return Ok(None);
            }
            (Access::Await, _) => return Ok(None),
            _ => {}
        }
        let node = match node {
            Some(node) => node,
            None => node.insert(self.client()?),
        };
        if let Access::ReadAt(index, _) = access {
            match node.ask(|client| client.entry_at(path, index)) {
                // The present links must do before the exact past, and for an index that does not exist.
                Err(error)
                    if NoPast::of(error.code()).is_some()
                        || error.code() == Some(Code::NotFound) => {}
                entry => {
                    let body = entry?.map(|entry| entry.body);
                    return Ok(if let Some(Body::Symlink { target }) = body {
                        Some(target)
                    } else {
                        None
                    });
                }
            }
        }
        let stat = found(node.read(access.freshness(), |client, how| client.stat(path, how)))?;
        let target = stat.and_then(|stat| stat.entry?.target);
        Ok(target.and_then(|target| path_text::bytes_from_json(&target).ok()))
    }

    /// Says so if a command works on a link alone, and not on what that leads to in the folder.
    pub fn mention_link(&self, path: &RelPath, access: Access) {
        if let Ok(Followed { path: target, link: Some(_) }) = self.follow_all(path, access) {
            let (link, target) = (self.name(path), self.name(&target));
            say(format_args!(
                "pickbox: {link} is a symlink, and this concerns only the link. For {target}, end the path with a slash."
            ));
        }
    }
}
