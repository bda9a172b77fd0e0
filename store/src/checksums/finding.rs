//! Finds the versions with a SHA-256 among those that the log names by their trees.
//!
//! The index knows no SHA-256 for them. So a search reads the current patched files of the services, unless their sums are
//! known. It finds an older version only if some request has computed its sum.

use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileQuery};
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, Depth, PastAnswer, PastQuery, TreeQuery};
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Availability, Query, VersionLine};

use super::Checksums;

impl Checksums {
    /// Adds the patched versions with the SHA-256 `sum` to the `lines` that the index has for it.
    pub(super) fn find(
        &self,
        sum: ContentId,
        mut lines: Vec<VersionLine>,
    ) -> Result<Vec<VersionLine>, Box<Answer>> {
        for (content, size) in self.current_trees()? {
            if self.known().sums.0.contains_key(&content) {
                continue;
            }
            match self.read(content, size) {
                // A cut has replaced that version meanwhile, and no host has it any more.
                Err(refusal) if matches!(*refusal, Answer::Unavailable(_) | Answer::NotFound) => {}
                other => other?,
            }
        }
        let mut tree = sum;
        if !self.known().trees.translate(&mut tree) {
            return Ok(lines);
        }
        let patched = match self.ask(Query::Find(tree)) {
            Answer::Versions(patched) => patched,
            Answer::NotFound => Vec::new(),
            other => return Err(Box::new(other)),
        };
        lines.extend(patched.into_iter().map(|line| VersionLine { content: Some(sum), ..line }));
        // As in any list of the index, the current versions come first, and only the last line tells of older ones.
        lines.sort_by_key(|line| line.bytes != Availability::Current);
        let has_older = lines.iter().any(|line| line.has_older);
        if let Some((last, others)) = lines.split_last_mut() {
            last.has_older = has_older;
            for line in others {
                line.has_older = false;
            }
        }
        Ok(lines)
    }

    /// The current contents in the directories of the services that are trees, with their sizes.
    fn current_trees(&self) -> Result<Vec<(ContentId, u64)>, Box<Answer>> {
        // A cluster whose level has no services refuses this.
        let Answer::Services(services) = self.ask(Query::Services) else { return Ok(Vec::new()) };
        let mut trees = Vec::new();
        for service in services {
            self.add_trees(&service.record.directory, &mut trees)?;
        }
        Ok(trees)
    }

    fn add_trees(
        &self,
        directory: &RelPath,
        trees: &mut Vec<(ContentId, u64)>,
    ) -> Result<(), Box<Answer>> {
        let index = match self.ask_past(PastQuery::Moment(At::Now)) {
            Answer::File(FileAnswer::Past(PastAnswer::Moment(now))) => now.index,
            other => return Err(Box::new(other)),
        };
        let mut after = None;
        loop {
            let query = TreeQuery { path: directory.clone(), index, depth: Depth::All, after };
            let page = match self.ask_past(PastQuery::Tree(query)) {
                Answer::File(FileAnswer::Past(PastAnswer::Tree(page))) => page,
                busy @ Answer::Busy => return Err(Box::new(busy)),
                // The directory does not exist yet, or not any more.
                _ => return Ok(()),
            };
            for (_, entry) in page.entries {
                if let Body::File { content, size } = entry.body
                    && content.is_tree()
                {
                    trees.push((content, size));
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    fn ask_past(&self, query: PastQuery) -> Answer {
        self.ask(Query::File(FileQuery::Past(query)))
    }
}
