//! The client of the file API, with the errors of this program.

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::files::client::{ChangeWalk, Client, FileError, NoPast};
use pickbox_admin::node::Freshness;
use pickbox_store::name::RelPath;
use pickbox_store::past::ChangeQuery;

use crate::client::reading::Access;
use crate::exit::CliError;

/// A client of a node that has answered.
pub(crate) struct NodeClient {
    pub(crate) client: Client,
    pub(crate) target: Target,
}

impl NodeClient {
    /// Connects. If the node is not there, the user learns it at once.
    pub(crate) fn connect(target: &Target) -> Result<Self, CliError> {
        let client = Client::new(vec![target.clone()]);
        let mut node = Self { client, target: target.clone() };
        node.ask(Client::connect)?;
        Ok(node)
    }

    pub(crate) fn ask<T>(
        &mut self,
        work: impl FnOnce(&mut Client) -> Result<T, FileError>,
    ) -> Result<T, CliError> {
        work(&mut self.client).map_err(|error| failed(&self.target, error))
    }

    /// The kind of the entry at a path, if there is one, and the index at which that is so.
    pub(crate) fn kind_at(
        &mut self,
        path: &RelPath,
        freshness: Freshness,
    ) -> Result<(u64, Option<String>), CliError> {
        if path.is_root() {
            // The folder has no entry of its own: STAT refuses it.
            let listing = self.ask(|client| client.list(path, None, freshness))?;
            return Ok((listing.index, Some("directory".to_owned())));
        }
        let found = self.ask(|client| client.stat(path, freshness))?;
        Ok((found.index, found.entry.map(|entry| entry.kind)))
    }

    /// Whether the part of the exact past that a command reads has a path. It may have left no other trace, since a
    /// rename displaces no version.
    pub(crate) fn knew(&mut self, path: &RelPath, access: Access) -> Result<bool, CliError> {
        let freshness = match access {
            Access::ReadAt(index, _) => {
                return Ok(self.ask(|it| it.entry_at(path, index))?.is_some());
            }
            Access::ReadChanges(_) | Access::Revert => access.freshness(),
            _ => return Ok(false),
        };
        let query = ChangeQuery { path: path.clone(), ..ChangeQuery::default() };
        let mut walk = ChangeWalk::new(query, freshness);
        while let Some(page) = found(self.ask(|client| walk.next_page(client)))?.flatten() {
            let mut paths = page.changes.iter().flat_map(|it| it.from.iter().chain([&it.path]));
            if paths.any(|it| it.is_within(path)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a path is in the folder or in its history.
    pub(crate) fn knows(&mut self, path: &RelPath, freshness: Freshness) -> Result<bool, CliError> {
        if path.is_root() || found(self.kind_at(path, freshness))?.is_some_and(|it| it.1.is_some())
        {
            return Ok(true);
        }
        if found(self.ask(|client| client.versions(path, freshness)))?
            .is_some_and(|versions| !versions.is_empty())
        {
            return Ok(true);
        }
        // A directory that was deleted before level 7 is known only by the files below it.
        let mut next = None::<String>;
        while let Some(page) =
            found(self.ask(|client| client.history(path, next.as_deref(), freshness)))?
        {
            if !page.versions.is_empty() || page.next.is_none() {
                return Ok(!page.versions.is_empty());
            }
            next = page.next;
        }
        Ok(false)
    }
}

/// `None` if the node has nothing there, or is too old to keep that kind of record.
fn found<T>(answer: Result<T, CliError>) -> Result<Option<T>, CliError> {
    match answer {
        Err(CliError::Refused { code: Code::NotFound | Code::NotADirectory, .. }) => Ok(None),
        Err(error) if NoPast::of(error.code()).is_some() => Ok(None),
        other => other.map(Some),
    }
}

/// Converts an error of the file client into one of this program.
pub(crate) fn failed(target: &Target, error: FileError) -> CliError {
    match error {
        FileError::Unreachable(source) => {
            CliError::Unreachable { address: target.address.to_string(), source }
        }
        FileError::Refused { code, text } => match Code::from_word(&code) {
            Some(code) => CliError::Refused { code, text },
            None => CliError::Cluster(format!("{text} ({code}).")),
        },
        FileError::Unknown(_) => CliError::Refused { code: Code::Unknown, text: error.to_string() },
        FileError::Answer(text) => CliError::Answer(text),
        FileError::Damaged(text) => CliError::Damaged(text),
        FileError::Local(source) => {
            CliError::Local { doing: "Cannot read or write the local file".to_owned(), source }
        }
    }
}
