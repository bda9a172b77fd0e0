//! Brings records of the log and rows of this disk into the form in which `reconcile` compares them.
//!
//! Whatever this node does not replicate is blanked on both sides. Otherwise it would show as a difference for ever,
//! and the file would be proposed or placed again and again.

use pickbox_types::owner::OwnerRule;
use pickbox_types::reconcile::{Agreed, Place, View};
use pickbox_types::record::{Attributes, Body, Record};
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

use crate::placed::{Placed, Seen, mode_and_time};

/// The actual state of a row's file or directory: the third picture.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is never stored, and nearly always `Known`")]
pub(super) enum Actual {
    /// The file is not on the disk.
    Gone,
    /// The file exists, but cannot be compared yet: its content is not read, or the names of its accounts are unknown.
    /// This must not be taken for [`Self::Gone`], which would send a deletion.
    Unread,
    /// The file exists, with this content, these attributes and this place.
    Known(View),
}

impl Actual {
    /// The file's state if it is known. Callers to whom the difference matters have to check for [`Self::Unread`]
    /// first.
    pub(super) fn known(self) -> Option<View> {
        match self {
            Self::Known(view) => Some(view),
            Self::Gone | Self::Unread => None,
        }
    }
}

/// The place of a record in the agreed tree.
pub(super) fn place_in_log(record: &Record) -> Place {
    Place { parent: Some(record.parent), name: record.name.clone() }
}

/// The agreed version of a record, without the owner if owners are not replicated: the first picture.
pub(super) fn agreed_version(record: &Record, rule: OwnerRule) -> Agreed {
    let attributes = agreed_attributes(record.attributes.clone(), &record.body, rule);
    Agreed {
        view: View { body: record.body.clone(), attributes, place: place_in_log(record) },
        version: record.version.clone(),
    }
}

/// The attributes of the log, as far as this disk has to show them.
pub(super) fn agreed_attributes(
    mut attributes: Attributes,
    body: &Body,
    rule: OwnerRule,
) -> Attributes {
    // This node does not set owners, for example because it lacks the right to, so the log's owner is no difference.
    // The only other rule is `Own`, for which `without_owner` blanks the row.
    if rule != OwnerRule::Keep {
        attributes.owner = None;
    }
    if *body == Body::Directory {
        // Placing a file changes the time of its directory, so that time cannot be compared like other attributes. It
        // is replicated separately, by `disk/directory_times.rs`.
        attributes.mtime = Time::default();
    }
    attributes
}

/// Removes the owner from both pictures of a row if this node does not replicate owners, to match
/// [`agreed_attributes`].
pub(super) fn without_owner(mut row: Placed, rule: OwnerRule) -> Placed {
    if rule == OwnerRule::Own {
        if let Some(seen) = &mut row.seen {
            seen.owner = None;
        }
        if let Some(base) = &mut row.base {
            base.view.attributes.owner = None;
        }
    }
    row
}

/// Whether a file has the inode, size, times, mode and owner that were seen before. The change time is compared too,
/// because a program may rewrite a file and restore its modification time. A rename also changes it, which costs one
/// more read of the file. The change time is coarse, so mode and owner are compared for a `chmod` or `chown` within the
/// same tick.
pub(super) fn is_unchanged(seen: &Seen, stat: &Stat) -> bool {
    let same_rights =
        mode_and_time(&seen.stat) == mode_and_time(stat) && seen.stat.ids() == stat.ids();
    seen.stat.same_to_ctime(stat) && same_rights
}
