//! Access lists that are too long for the log.
//!
//! The log gets a placeholder for them ([`Xattrs::with_lists`]), which makes the file private on the other hosts. The
//! host that has the lists keeps them over all new versions, and raises an alarm until they are shortened.
//!
//! [`Xattrs::with_lists`]: pickbox_types::xattr::Xattrs::with_lists

use pickbox_fs::{Dir, FolderError, Properties, with_group};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Body, Record};
use pickbox_types::xattr::XATTR_BYTES_MAX;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// Files that STATUS names.
const NAMED_MAX: usize = 8;

/// The properties for a new version of a file whose lists are too long for the log: `wanted`, with the lists that the
/// present file (`seen`) has on the disk. Otherwise the placeholder would replace the only copy of them. `None` for any
/// other file.
pub(in crate::engine) fn with_long_lists(
    dir: &Dir,
    name: &Name,
    seen: &Seen,
    record: &Record,
    wanted: &Properties,
) -> Result<Option<Properties>, FolderError> {
    // The lists of a file do not carry over to a directory that replaces it, nor the other way round: their rights
    // mean other things there, and only a directory can have a default list. A symlink has no lists.
    // `seen.body` is known, since nothing is placed over a file that is not read yet.
    let is_same_kind = matches!(
        (&seen.body, &record.body),
        (Some(Body::File { .. }), Body::File { .. }) | (Some(Body::Directory), Body::Directory)
    );
    // Any list that is not too long is in the log, and keeping the disk's would undo other hosts' changes of it. A long
    // one stays on purpose whatever `record` has, even another host's short list: this is its only copy.
    if !is_same_kind || !seen.xattrs.has_long_lists() {
        return Ok(None);
    }
    let (found, _) = dir.user_attributes(name, &seen.stat)?;
    // The log has no rights for the owning group of such a file, so it keeps those that it has here. With an access
    // list the mode shows the mask, and `kept.group` has the group's rights. `None` means that the mode has them.
    let group = found.kept.group.unwrap_or(seen.stat.mode >> 3);
    let mode = with_group(record.attributes.mode, group);
    Ok(Some(Properties { mode, lists: Some(found.lists), ..wanted.clone() }))
}

/// What a list that is too long means, and what to do about it.
pub(in crate::engine) fn long_list_advice() -> String {
    format!(
        "the ACL is longer than {XATTR_BYTES_MAX} bytes when written with names, so it is \
         not replicated, and only the owner has access on the other hosts; shorten it on the \
         host where it was set, for example by using groups"
    )
}

fn has_long_lists(row: &Placed) -> bool {
    row.seen.as_ref().is_some_and(|seen| seen.xattrs.has_long_lists())
}

impl Engine {
    /// Notes a row for the alarm if its lists are too long.
    pub(in crate::engine) fn note_long_lists(&mut self, id: LocalId, row: &Placed) {
        if has_long_lists(row) {
            self.disk.long_lists.insert(id);
        }
    }

    /// Takes a deleted row out of the alarm.
    pub(in crate::engine) fn forget_long_lists(&mut self, id: LocalId) {
        self.disk.long_lists.remove(&id);
    }

    /// Some files of this host whose lists are too long.
    pub(in crate::engine) fn long_list_paths(&mut self) -> Result<Vec<RelPath>, Fatal> {
        let mut paths = Vec::new();
        for id in self.disk.long_lists.clone() {
            match self.row(id)? {
                // An ignored file is not replicated at all, so its list is no reason for an alarm.
                Some(row) if has_long_lists(&row) && !self.is_ignored_row(id, &row)? => {
                    paths.push(self.shown_path(id)?);
                    if paths.len() == NAMED_MAX {
                        break;
                    }
                }
                // The lists were shortened, or the file is gone or ignored. Each comparison of the row with the log
                // notes it again if need be.
                _ => self.forget_long_lists(id),
            }
        }
        Ok(paths)
    }
}
