//! The client of the file API, with the errors of this program.

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::files::client::{Client, FileError, NoPast};
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_restore::{ChangeReader, NotedChange};
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeQuery, ChangeScope};

use crate::ask::fetch_status;
use crate::reading::Access;

/// A client of a node that has answered.
#[derive(Debug)]
pub struct NodeClient {
    /// The connection.
    pub client: Client,
    /// The node that it leads to.
    pub target: Target,
    /// Whether the node has answered from its own state, because its disk is full.
    pub(crate) is_full: bool,
}

impl NodeClient {
    /// Connects. If the node is not there, the user learns it at once.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn connect(target: &Target) -> Result<Self, CliError> {
        let client = Client::new(vec![target.clone()]).taking_trees();
        let mut node = Self { client, target: target.clone(), is_full: false };
        node.ask(Client::connect)?;
        Ok(node)
    }

    /// Makes requests.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn ask<T>(
        &mut self,
        work: impl FnOnce(&mut Client) -> Result<T, FileError>,
    ) -> Result<T, CliError> {
        work(&mut self.client).map_err(|error| failed(&self.target, error))
    }

    /// Asks about the past. A node whose disk is full cannot confirm that it is up to date, so it is asked for what it
    /// knows.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn read<T>(
        &mut self,
        freshness: Freshness,
        mut work: impl FnMut(&mut Client, Freshness) -> Result<T, FileError>,
    ) -> Result<T, CliError> {
        self.ask(|client| work(client, freshness)).or_else(|error| {
            if error.code() != Some(Code::NoSpace) {
                return Err(error);
            }
            self.is_full = true;
            self.ask(|client| work(client, Freshness::Local))
        })
    }

    /// Whether the node has answered from its own state, and that lacks committed entries.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn is_behind(&self) -> Result<bool, CliError> {
        let status = self.is_full.then(|| fetch_status(&self.target)).transpose()?;
        Ok(status.is_some_and(|status| status.applied_index < status.commit_index))
    }

    /// The kind of the entry at a path, if there is one, and the index at which that is so.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn kind_at(
        &mut self,
        path: &RelPath,
        freshness: Freshness,
    ) -> Result<(u64, Option<String>), CliError> {
        if path.is_root() {
            // The folder has no entry of its own: STAT refuses it.
            let listing = self.read(freshness, |client, how| client.list(path, None, how))?;
            return Ok((listing.index, Some("directory".to_owned())));
        }
        let found = self.read(freshness, |client, how| client.stat(path, how))?;
        Ok((found.index, found.entry.map(|entry| entry.kind)))
    }

    /// Whether the part of the exact past that a command reads has a path. It may have left no other trace, since a
    /// rename displaces no version.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn knew(&mut self, path: &RelPath, access: Access) -> Result<bool, CliError> {
        let freshness = match access {
            Access::ReadAt(index, _) => {
                return Ok(self.ask(|it| it.entry_at(path, index))?.is_some());
            }
            Access::ReadChanges(_) | Access::Revert => access.freshness(),
            _ => return Ok(false),
        };
        let query = ChangeQuery { path: path.clone(), ..ChangeQuery::default() };
        let (mut changes, mut past) =
            (ChangeReader::new(query, ChangeScope::Files), self.past(freshness));
        while let Some(NotedChange { change, .. }) = found(changes.read(&mut past))?.flatten() {
            if change.from.iter().chain([&change.path]).any(|it| it.is_within(path)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a path has a present or an older version.
    pub(crate) fn has_version(
        &mut self,
        path: &RelPath,
        freshness: Freshness,
    ) -> Result<bool, CliError> {
        if found(self.kind_at(path, freshness))?.is_some_and(|it| it.1.is_some()) {
            return Ok(true);
        }
        let versions = found(self.read(freshness, |client, how| client.versions(path, how)))?;
        Ok(versions.is_some_and(|versions| !versions.is_empty()))
    }

    /// Whether a path is in the folder or in its history.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn knows(&mut self, path: &RelPath, freshness: Freshness) -> Result<bool, CliError> {
        if path.is_root() || self.has_version(path, freshness)? {
            return Ok(true);
        }
        // A directory that was deleted before level 7 is known only by the files below it.
        let mut next = None::<String>;
        while let Some(page) =
            found(self.read(freshness, |client, how| client.history(path, next.as_deref(), how)))?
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
pub(super) fn found<T>(answer: Result<T, CliError>) -> Result<Option<T>, CliError> {
    match answer {
        Err(CliError::Refused { code: Code::NotFound | Code::NotADirectory, .. }) => Ok(None),
        Err(error) if NoPast::of(error.code()).is_some() => Ok(None),
        other => other.map(Some),
    }
}

/// Converts an error of the file client into one of this program.
#[must_use]
pub fn failed(target: &Target, error: FileError) -> CliError {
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
