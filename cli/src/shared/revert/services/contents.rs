//! Finds out whether the old versions of a plan can be read. No list can tell that: each node keeps what it can.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;

use pickbox_admin::Code;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::Progress;
use pickbox_client::NodeClient;
use pickbox_restore::{PathChange, Verb};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;

/// A file whose wanted content cannot be read.
pub(super) struct LostContent {
    pub(super) path: RelPath,
    /// The node's words.
    pub(super) why: String,
}

/// The contents that were tried, each with the reason if it is lost.
#[derive(Default)]
pub(super) struct ContentProbe(BTreeMap<ContentId, Option<String>>);

impl ContentProbe {
    /// Reads the contents that the changes write, up to the first that is lost.
    pub(super) fn first_lost(
        &mut self,
        node: &mut NodeClient,
        mut changes: Vec<&PathChange>,
    ) -> Result<Option<LostContent>, CliError> {
        // Large files that were overwritten are the first that the history gives up.
        changes.sort_by_key(|it| (it.verb != Verb::Replace, Reverse(it.size())));
        let mut progress = Progress::new("checking".to_owned());
        for (done, change) in changes.iter().enumerate() {
            progress.tell_text(&format!("{done} of {} changes", changes.len()));
            if let Some(Body::File { size, content }) = change.written()
                && let Some(why) = self.why_lost(node, *size, *content)?
            {
                return Ok(Some(LostContent { path: change.path.clone(), why }));
            }
        }
        Ok(None)
    }

    fn why_lost(
        &mut self,
        node: &mut NodeClient,
        size: u64,
        content: ContentId,
    ) -> Result<Option<String>, CliError> {
        if let Some(known) = self.0.get(&content) {
            return Ok(known.clone());
        }
        let why = match node.ask(|client| client.content(size, content, &mut io::sink())) {
            Ok(()) => None,
            Err(CliError::Refused { code: Code::Gone, text } | CliError::Damaged(text)) => {
                Some(text)
            }
            Err(error) => return Err(error),
        };
        self.0.insert(content, why.clone());
        Ok(why)
    }
}
