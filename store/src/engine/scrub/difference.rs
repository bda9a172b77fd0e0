//! How an entry of the folder differs from its record in the log, in the words that `fsck` prints.

use std::fmt;

use pickbox_types::record::{Attributes, Body};
use pickbox_types::xattr::Xattrs;

/// One way in which the disk differs from the log at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Difference {
    /// Only the log has the path.
    Missing,
    /// Only the disk has it.
    Extra,
    /// A file, directory or symlink is where the log has another of the three.
    Kind {
        disk: &'static str,
        log: &'static str,
    },
    Content,
    LinkTarget,
    Mode {
        disk: u16,
        log: u16,
    },
    ModificationTime,
    Owner,
    /// The POSIX ACLs.
    AccessList,
    /// The extended attributes named `user.*`.
    UserAttributes,
    /// The disk returned this error, so nothing is known.
    Unreadable(rustix::io::Errno),
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("missing on this disk"),
            Self::Extra => f.write_str("not in the replicated log"),
            Self::Kind { disk, log } => write!(f, "a {disk} instead of a {log}"),
            Self::Content => f.write_str("different content"),
            Self::LinkTarget => f.write_str("different link target"),
            Self::Mode { disk, log } => write!(f, "mode {disk:04o} instead of {log:04o}"),
            Self::ModificationTime => f.write_str("different modification time"),
            Self::Owner => f.write_str("different owner or group"),
            Self::AccessList => f.write_str("different ACL"),
            Self::UserAttributes => f.write_str("different user.* attributes"),
            Self::Unreadable(errno) => write!(f, "cannot be read: {errno}"),
        }
    }
}

fn kind_name(body: &Body) -> &'static str {
    match body {
        Body::File { .. } => "file",
        Body::Directory => "directory",
        Body::Symlink { .. } => "symlink",
    }
}

/// All differences between an entry of the disk (`body`, `disk`) and its record (`agreed`, `log`). The caller has
/// evened out what is not compared: times of directories, modes of symlinks, and owners where they are not replicated.
/// If the kinds differ, nothing else is worth comparing.
pub(super) fn differences(
    body: &Body,
    disk: &Attributes,
    agreed: &Body,
    log: &Attributes,
) -> Vec<Difference> {
    if kind_name(body) != kind_name(agreed) {
        return vec![Difference::Kind { disk: kind_name(body), log: kind_name(agreed) }];
    }
    // No `..`: a new attribute must be compared too.
    let Attributes { mode, mtime, owner, xattrs } = disk;
    let is_link = matches!(body, Body::Symlink { .. });
    let of_users = |xattrs: &Xattrs| xattrs.of_users().cloned().collect::<Vec<_>>();
    let all = [
        (body != agreed, if is_link { Difference::LinkTarget } else { Difference::Content }),
        (*mode != log.mode, Difference::Mode { disk: *mode, log: log.mode }),
        (*mtime != log.mtime, Difference::ModificationTime),
        (*owner != log.owner, Difference::Owner),
        (xattrs.lists() != log.xattrs.lists(), Difference::AccessList),
        (of_users(xattrs) != of_users(&log.xattrs), Difference::UserAttributes),
    ];
    all.into_iter().filter_map(|(differs, difference)| differs.then_some(difference)).collect()
}
