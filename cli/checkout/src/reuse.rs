//! Finds the bytes that are on this host already: in the directory, or in staging since an interrupted pass.

use std::collections::{HashMap, HashSet};

use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;

use crate::attributes::RightsMark;
use crate::ledger::WrittenFiles;
use crate::relocate::Relocations;
use crate::tree::WantedTree;

/// Where a content can be copied from.
#[derive(Debug)]
pub(crate) enum LocalSource {
    Staged(Name),
    InPlace(RelPath),
}

/// The local files with some contents.
#[derive(Debug, Default)]
pub(crate) struct LocalFiles {
    pub(crate) copies: HashMap<ContentId, LocalSource>,
    /// The files that this pass removes. Each can become a new entry with the same attributes, without being copied.
    leaving: HashMap<(ContentId, RightsMark), Vec<RelPath>>,
}

impl LocalFiles {
    pub(crate) fn with(
        needed: &HashSet<ContentId>,
        (wanted, ledger): (&WantedTree, &WrittenFiles),
        relocations: &Relocations,
    ) -> Self {
        let mut files = Self::default();
        for (path, entry) in ledger.entries().iter().take_while(|_| !needed.is_empty()) {
            let Body::File { content, .. } = entry.body else { continue };
            if !needed.contains(&content) {
                continue;
            }
            files.copies.insert(content, LocalSource::InPlace(path.clone()));
            let is_leaving = !relocations.carries(path)
                && (relocations.covers(path)
                    || wanted.get(path).is_none_or(|it| it.body != entry.body));
            if let Some(mark) = entry.mark.filter(|_| is_leaving && entry.stat.nlink == 1) {
                files.leaving.entry((content, mark)).or_default().push(path.clone());
            }
        }
        files
    }

    pub(crate) fn take_leaving(&mut self, content: ContentId, mark: RightsMark) -> Option<RelPath> {
        self.leaving.get_mut(&(content, mark))?.pop()
    }
}

/// The name of a staged entry. That of a file which is being written has its content, so that a later pass can go on.
pub(crate) fn staged_name(number: u64, content: Option<ContentId>) -> Name {
    Name::made(content.map_or_else(|| number.to_string(), |content| format!("{number}.{content}")))
}

/// The number in such a name, and the text of its content if it has one.
pub(crate) fn parts_of(name: &Name) -> Option<(u64, &str)> {
    let text = str::from_utf8(name.as_bytes()).ok()?;
    let (number, content) = text.split_once('.').unwrap_or((text, ""));
    Some((number.parse().ok()?, content))
}
