//! A node as the source of [`pickbox_restore`].

use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::Progress;
use pickbox_restore::PastSource;
use pickbox_types::past::{ChangeQuery, ChangeScope, NotedPage, TreePage, TreeQuery};

use crate::NodeClient;

/// Asks a node about the past.
#[derive(Debug)]
pub struct PastReader<'a> {
    node: &'a mut NodeClient,
    freshness: Freshness,
    /// The line that a terminal shows meanwhile, and the number of files and changes so far.
    progress: Option<(Progress, usize)>,
}

impl NodeClient {
    /// This node as a source that shows nothing.
    pub fn past(&mut self, freshness: Freshness) -> PastReader<'_> {
        PastReader { node: self, freshness, progress: None }
    }

    /// This node as a source whose progress a terminal shows.
    pub fn watched_past(&mut self) -> PastReader<'_> {
        let progress = Some((Progress::new("comparing".to_owned()), 0));
        PastReader { progress, ..self.past(Freshness::Fresh) }
    }
}

impl PastReader<'_> {
    fn count(&mut self, more: usize) {
        if let Some((progress, count)) = self.progress.as_mut().filter(|(it, _)| it.is_seen()) {
            *count += more;
            progress.tell_text(&format!("{count} files and changes"));
        }
    }
}

impl PastSource for PastReader<'_> {
    type Error = CliError;

    fn tree(&mut self, query: &TreeQuery) -> Result<TreePage, CliError> {
        self.node.ask(|client| client.tree(query)).inspect(|page| self.count(page.entries.len()))
    }

    fn changes(&mut self, query: &ChangeQuery, scope: ChangeScope) -> Result<NotedPage, CliError> {
        let page = self
            .node
            .read(self.freshness, |client, how| client.noted_changes(query, scope, how))?;
        self.count(page.notes.len());
        Ok(page)
    }
}
