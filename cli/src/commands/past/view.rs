//! A path at a moment, and the entries below it.

use pickbox_admin::Code;
use pickbox_admin::files::client::TreeWalk;
use pickbox_admin::node::Freshness;
use pickbox_store::name::RelPath;
use pickbox_store::past::{Depth, Moment, PastEntry};
use pickbox_store::record::Body;

use crate::client::moment::AtArgument;
use crate::client::{Access, NodeClient, Session};
use crate::exit::CliError;

/// What a path of the command line named at a moment.
#[derive(Debug)]
pub(crate) struct PastView {
    pub(super) path: RelPath,
    pub(super) moment: Moment,
    /// `None` if nothing was there, and for the folder itself.
    pub(super) entry: Option<PastEntry>,
}

impl PastView {
    /// Looks up a word of the command line at a moment.
    pub(super) fn of_word(
        session: &Session,
        node: &mut NodeClient,
        word: &str,
        at: &AtArgument,
        freshness: Freshness,
    ) -> Result<Self, CliError> {
        let moment = at.resolve(node, freshness)?;
        let path = session.path(word, Access::ReadAt(moment.index, freshness))?;
        Self::of_path(node, path, moment)
    }

    /// Looks up a path at a moment.
    pub(crate) fn of_path(
        node: &mut NodeClient,
        path: RelPath,
        moment: Moment,
    ) -> Result<Self, CliError> {
        let entry = node.ask(|client| client.entry_at(&path, moment.index))?;
        Ok(Self { path, moment, entry })
    }

    /// The kind and content of the entry, if there is one.
    pub(crate) fn body(&self) -> Option<&Body> {
        self.entry.as_ref().map(|entry| &entry.body)
    }

    pub(super) fn is_there(&self) -> bool {
        self.entry.is_some() || self.path.is_root()
    }

    /// The error for a path at which nothing was.
    pub(super) fn not_found(&self, session: &Session) -> CliError {
        let (name, index) = (session.name(&self.path), self.moment.index);
        let text = format!("{name} does not exist at index {index}");
        CliError::Refused { code: Code::NotFound, text }
    }

    /// Whether the path is a directory or the folder itself.
    pub(super) fn is_directory(&self) -> bool {
        self.entry.as_ref().map_or(self.path.is_root(), |entry| entry.body == Body::Directory)
    }

    /// The entry at the path and all below it.
    pub(super) fn walk(&self) -> PastWalk {
        PastWalk {
            top: self.entry.clone().map(|entry| (self.path.clone(), entry)),
            below: self
                .is_directory()
                .then(|| TreeWalk::new(&self.path, self.moment.index, Depth::All)),
        }
    }
}

/// A walk that begins with its top.
pub(super) struct PastWalk {
    top: Option<(RelPath, PastEntry)>,
    below: Option<TreeWalk>,
}

impl PastWalk {
    /// The next entries, which may be none; `None` at the end.
    pub(super) fn next_page(
        &mut self,
        node: &mut NodeClient,
    ) -> Result<Option<Vec<(RelPath, PastEntry)>>, CliError> {
        match (self.top.take(), &mut self.below) {
            (Some(top), _) => Ok(Some(vec![top])),
            (None, Some(walk)) => node.ask(|client| walk.next_page(client)),
            (None, None) => Ok(None),
        }
    }
}
