//! A path at a moment.

use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, NodeClient, Session, WrittenPath};
use pickbox_types::name::RelPath;
use pickbox_types::past::{Moment, PastEntry};
use pickbox_types::record::Body;

/// What a path of the command line named at a moment.
#[derive(Debug)]
pub(crate) struct PastView {
    /// The path with the links on its way.
    pub(crate) written: RelPath,
    /// Where they led.
    pub(crate) path: RelPath,
    pub(crate) moment: Moment,
    /// `None` if nothing was there, and for the folder itself.
    pub(crate) entry: Option<PastEntry>,
}

impl PastView {
    /// Looks up a word of the command line at a moment.
    pub(crate) fn of_word(
        session: &Session,
        node: &mut NodeClient,
        word: &str,
        at: &AtArgument,
        freshness: Freshness,
    ) -> Result<Self, CliError> {
        let moment = at.resolve(node, freshness)?;
        let written = session.written(word, Access::ReadAt(moment.index, freshness))?;
        Self::of_written(session, node, &written, moment)
    }

    /// Looks up a path at a moment, through the links of that moment.
    pub(crate) fn of_written(
        session: &Session,
        node: &mut NodeClient,
        written: &WrittenPath,
        moment: Moment,
    ) -> Result<Self, CliError> {
        let path = session.follow(written, Access::ReadAt(moment.index, Freshness::Local))?.path;
        Ok(Self { written: written.path.clone(), ..Self::of_path(node, path, moment)? })
    }

    /// Says so if the path is a link, whose target a command leaves out.
    pub(crate) fn mention_link(&self, session: &Session) {
        if let Some(Body::Symlink { .. }) = self.body() {
            session.mention_link(&self.path, Access::ReadAt(self.moment.index, Freshness::Local));
        }
    }

    /// Looks up a path at a moment.
    pub(crate) fn of_path(
        node: &mut NodeClient,
        path: RelPath,
        moment: Moment,
    ) -> Result<Self, CliError> {
        let entry = node.ask(|client| client.entry_at(&path, moment.index))?;
        Ok(Self { written: path.clone(), path, moment, entry })
    }

    /// The kind and content of the entry, if there is one.
    pub(crate) fn body(&self) -> Option<&Body> {
        self.entry.as_ref().map(|entry| &entry.body)
    }

    pub(crate) fn is_there(&self) -> bool {
        self.entry.is_some() || self.path.is_root()
    }

    /// The error for a path at which nothing was.
    pub(crate) fn not_found(&self, session: &Session) -> CliError {
        let (name, index) = (session.name(&self.path), self.moment.index);
        let text = format!("{name} does not exist at index {index}");
        CliError::Refused { code: Code::NotFound, text }
    }

    /// Whether the path is a directory or the folder itself.
    pub(crate) fn is_directory(&self) -> bool {
        self.entry.as_ref().map_or(self.path.is_root(), |entry| entry.body == Body::Directory)
    }
}
