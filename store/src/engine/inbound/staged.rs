//! Files in staging, the directory beside the folder where new versions are made, and their names there.
//!
//! An exchange leaves the old file of the folder under the staged name. So after a kill, a file in staging may be an
//! unplaced version, an old one, or a user's edit. The names carry the file's id and the start of the expected hash, by
//! which the next start tells these apart.

use pickbox_fs::Dir;
use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::record::{FileId, Record};
use pickbox_types::stat::Stat;

use crate::placed::Placed;

/// A file, symlink or directory in staging, about to be moved into the folder.
#[derive(Debug)]
pub(in crate::engine) struct Staged {
    pub(super) name: Name,
    pub(super) stat: Stat,
    /// The content, if the file was taken from the content worker. If placing fails, it is given back instead of
    /// removed, so that it is not fetched again.
    pub(super) taken: Option<ContentId>,
    /// The handle of a directory, by which it gets its final mode after the rename.
    pub(super) directory: Option<Dir>,
    /// Whether it has user attributes or access lists that the log did not give it, inherited from the file that it
    /// replaces, so that they have to be read for its row.
    pub(super) has_users_attributes: bool,
    /// Whether it has inherited an owner that a user has set, and that the watcher has not reported yet. Its row has to
    /// show that owner, so that the change is sent.
    pub(super) has_users_owner: bool,
}

impl Staged {
    pub(super) fn new(name: Name, stat: Stat) -> Self {
        Self {
            name,
            stat,
            taken: None,
            directory: None,
            has_users_attributes: false,
            has_users_owner: false,
        }
    }
}

/// The name under which the content worker puts a complete content in staging.
pub(in crate::engine) fn whole_name(content: ContentId) -> Name {
    Name::made(format!("c.{content}"))
}

/// The content of a file that the content worker put in staging under this name.
pub(in crate::engine) fn content_of_whole(name: &Name) -> Option<ContentId> {
    ContentId::parse_hex(std::str::from_utf8(name.as_bytes()).ok()?.strip_prefix("c.")?)
}

/// The name in staging of a new version: file, version, and the hash of the content or link target that it should have.
/// The version only keeps the names of two versions apart. A start reads just the file and the hash.
pub(in crate::engine) fn staged_file_name(
    id: FileId,
    record: &Record,
    content: Option<ContentId>,
) -> Name {
    let hash: String = content.map_or_else(String::new, |content| content.to_string());
    // `recover_staged` compares exactly 16 digits. With another number, it could take an unplaced version for an edit.
    // The dash stands in where there is no content, and matches no hash.
    let short = hash.get(..16).unwrap_or("-");
    Name::made(format!("{id}.{}.{short}", record.changed))
}

/// The name in staging of a file that was taken out of the folder. The case without a base is only defensive: placing
/// removes only files that have one.
pub(super) fn displaced_name(row: &Placed) -> Name {
    let hash = row.content().map_or_else(String::new, |content| content.to_string());
    let short = hash.get(..16).unwrap_or("-");
    match &row.base {
        Some(base) => Name::made(format!("{}.out.{short}", base.id)),
        None => Name::made(format!("out.{short}")),
    }
}

/// The file that a name in staging is about.
pub(in crate::engine) fn file_of_staged(name: &Name) -> Option<FileId> {
    parse_file_id(str::from_utf8(name.as_bytes()).ok()?.split('.'))
}

/// The file whose epoch, index and ordinal come first in these parts of a name.
pub(super) fn parse_file_id<'a>(mut parts: impl Iterator<Item = &'a str>) -> Option<FileId> {
    Some(FileId {
        epoch: parts.next()?.parse().ok()?,
        index: Index::new(parts.next()?.parse().ok()?),
        ordinal: parts.next()?.parse().ok()?,
    })
}
