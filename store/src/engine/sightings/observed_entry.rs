//! What the watcher saw at a name.

use pickbox_fs::ReplicatedAttributes;
use pickbox_types::content_id::ContentId;
use pickbox_types::observation::Hint;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};

use crate::placed::{Placed, Seen};

/// A file, symlink or directory as the watcher saw it.
#[derive(Debug)]
pub(super) struct ObservedEntry {
    pub(super) stat: Stat,
    /// The content, when it was read.
    pub(super) body: Option<Body>,
    /// The bytes of a small file, with their hash.
    pub(super) data: Option<(ContentId, Vec<u8>)>,
    /// User attributes and access lists; `None` if they are as they were at the last look.
    pub(super) attached: Option<ReplicatedAttributes>,
    /// Whether the watcher has found that it has no attributes, so that the engine need not read them.
    pub(super) is_bare: bool,
}

impl ObservedEntry {
    pub(super) fn new(stat: Stat, body: Option<Body>, data: Option<(ContentId, Vec<u8>)>) -> Self {
        Self { stat, body, data, attached: None, is_bare: false }
    }

    /// An entry whose content was not read. A directory has no content to read, so its body is known all the same.
    pub(super) fn unread(stat: Stat) -> Self {
        let body = (stat.kind == Kind::Directory).then_some(Body::Directory);
        Self::new(stat, body, None)
    }

    /// Whether it seems to have the content that was seen before at another name, so that it keeps that hash without a
    /// read. Mode and owner say nothing about the content, and are taken from the new look. The change time is not
    /// compared, because a rename sets it. So a write that restored the modification time is not ruled out, and
    /// `inode_arrived` has the file checked afterwards.
    pub(super) fn is_only_renamed(&self, before: &Seen) -> bool {
        let old = &before.stat;
        let new = &self.stat;
        // Another file can have the same size and time, as after `cp -p`. `same_inode` compares the kind too, so the
        // test of `kind` adds nothing.
        old.same_inode(new) && (old.kind, old.size, old.mtime) == (new.kind, new.size, new.mtime)
    }
}

/// Whether a row was a directory when it was seen last.
pub(super) fn was_directory(row: &Placed) -> bool {
    row.seen.as_ref().is_some_and(|seen| seen.stat.kind == Kind::Directory)
}

/// Whether the file that had a name was deleted, and not only renamed. A renamed one may still be found elsewhere. So
/// the row of a renamed directory has to wait with its contents, while that of a deleted one can be reused for the next
/// entry at the name.
pub(super) fn was_deleted(row: &Placed, hint: Hint) -> bool {
    // The name disappeared (`WENT`), and not by a rename within the folder (`PAIRED`). A rename whose other half was
    // not seen counts as a deletion too. If that directory turns up, it is listed anew.
    let has_left_folder = hint.has(Hint::WENT) && !hint.has(Hint::PAIRED);
    // A row without `seen` is known to have lost its file before this look.
    row.seen.is_none() || has_left_folder
}
