//! Values about rows: their actual state, their place in the log.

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
    /// It is not on the disk.
    Gone,
    /// It is there; its content is not read yet, or the names of its accounts are unknown.
    Unread,
    Known(View),
}

impl Actual {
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
    if rule != OwnerRule::Keep {
        attributes.owner = None;
    }
    if *body == Body::Directory {
        // See `disk/directory_times.rs`.
        attributes.mtime = Time::default();
    }
    attributes
}

/// The row without its owners, if they are not replicated.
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
/// more read of the file.
pub(super) fn is_unchanged(seen: &Seen, stat: &Stat) -> bool {
    let same_rights =
        mode_and_time(&seen.stat) == mode_and_time(stat) && seen.stat.ids() == stat.ids();
    seen.stat.same_to_ctime(stat) && same_rights
}
