//! The placed picture: the disk as this node last saw it, and how much of it the log knows.
//!
//! Each file, directory and symlink on the disk gets a row when it is first seen, whether the log knows it or not. The
//! row has a number of its own ([`LocalId`]). The rows form their own tree: a path from the watcher is looked up as the
//! disk has it, and a moved directory changes one row. The [`Base`] of a row is the last state that disk and log had in
//! common; without a base, the log does not know the file yet.
//!
//! Device numbers are not stored, since they change over reboots.

pub mod journal;
mod row_state;
pub(crate) mod schema;
pub(crate) mod stored;
mod tables;

use serde::{Deserialize, Serialize};

pub use self::row_state::RowState;
pub use tables::{ReadTables, Tables};

use pickbox_fs::{ReplicatedAttributes, with_group};
use pickbox_types::access_list::RIGHTS;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::owner::Owner;
use pickbox_types::reconcile::Base;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use pickbox_types::xattr::Xattrs;

/// The number of a file, directory or symlink on this disk. It means nothing to other nodes.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LocalId(u64);

impl LocalId {
    /// The folder itself.
    pub const ROOT: Self = Self(0);
    /// The directory outside the folder for displaced files. They wait there until their last writer closes them, until
    /// they are proposed, or until their new name is free.
    pub const QUARANTINE: Self = Self(1);
    /// The first number for a thing in the folder.
    pub const FIRST: Self = Self(16);

    /// The number itself.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// From the number.
    #[must_use]
    pub const fn new(value: u64) -> Self {
        Self(value)
    }
}

/// What this node last saw of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// The result of `statx`.
    pub stat: Stat,
    /// The body; `None` for a file that was not read since it changed.
    pub body: Option<Body>,
    /// The owner, as the log writes it. After placing, that is the owner in the log, whatever user and group ids it got
    /// on this host. Once those ids change, it is the owner by the names of this host. `None` if owners are not
    /// replicated, or if the log had no owner and the file belongs to the daemon.
    pub owner: Option<Owner>,
    /// Extended attributes and access lists set by users, as far as the log can hold them.
    pub xattrs: Xattrs,
    /// Attributes that this disk could not store when the file was placed, if any.
    pub unsupported: Option<Box<UnsupportedAttributes>>,
}

/// Attributes from the log that a disk could not store, such as a mode on FAT, extended attributes on NFS, or a time
/// finer than its resolution. While the disk still shows what it made of them, they count as unchanged and are not
/// proposed back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnsupportedAttributes {
    /// The attributes to be set.
    wanted: Attributes,
    /// The attributes that the disk showed then. If an access list gives rights to the owning group, the bits above the
    /// mode hold these rights ([`list_bits`]).
    made: Attributes,
}

/// All bits of a mode.
const MODE_BITS: u16 = 0o7777;

/// The bits above a mode which note that an access list gives these rights to the owning group.
fn list_bits(group: Option<u16>) -> u16 {
    group.map_or(0, |rights| (0o10 | rights & 0o7) << 12)
}

impl Seen {
    /// The same file with a later `stat`. It keeps the numbers that its owner stands for, so that the next look shows
    /// if a user has changed them.
    #[must_use]
    pub fn with_stat(self, stat: Stat) -> Self {
        Self { stat: Stat { uid: self.stat.uid, gid: self.stat.gid, ..stat }, ..self }
    }

    /// The attributes as the log keeps them: files have no set-id or sticky bits, directories no time (it is replicated
    /// separately), symlinks no mode. What the disk could not store counts as stored while the disk still shows what it
    /// made of it.
    #[must_use]
    pub fn attributes(&self) -> Attributes {
        let shown = self.shown();
        let Some(UnsupportedAttributes { wanted, made }) = self.unsupported.as_deref() else {
            return shown;
        };
        Attributes {
            mode: if shown.mode == made.mode & MODE_BITS { wanted.mode } else { shown.mode },
            mtime: if shown.mtime == made.mtime { wanted.mtime } else { shown.mtime },
            owner: shown.owner,
            // Compared one by one: a change of one attribute does not remove another that does not fit.
            xattrs: wanted.xattrs.with_changes(&made.xattrs, &shown.xattrs),
        }
    }

    /// The attributes as the disk shows them.
    fn shown(&self) -> Attributes {
        let (mode, mtime) = mode_and_time(&self.stat);
        Attributes { mode, mtime, owner: self.owner.clone(), xattrs: self.xattrs.clone() }
    }

    /// Adds the extended attributes and access lists, if they were read.
    #[must_use]
    pub fn with(mut self, attached: Option<ReplicatedAttributes>) -> Self {
        let Some(ReplicatedAttributes { xattrs, group }) = attached else { return self };
        let had_list = self.xattrs.has_lists() && self.xattrs.lists().access.is_some();
        if had_list
            && group.is_none()
            && let Some(noted) = &mut self.unsupported
        {
            // The group bits that were noted are the mask of a list that is gone.
            noted.made.mode |= list_bits(Some(0));
        }
        if let Some(noted) = &mut self.unsupported
            && xattrs.has_lists()
            && noted.made.xattrs != xattrs
            && noted.wanted.xattrs.lists() == xattrs.lists()
        {
            // No entry is left out any more, so from now on the lack of one is an edit.
            noted.made.xattrs = noted.made.xattrs.with_lists(&xattrs.lists()).0;
        }
        self.xattrs = xattrs;
        self.with_group(group)
    }

    /// Adds the rights that an access list gives to the owning group. The group bits of the mode are the mask of the
    /// list then, and do not go into the log.
    fn with_group(mut self, group: Option<u16>) -> Self {
        let (shown, bits) = (self.shown(), list_bits(group));
        let noted = self.unsupported.as_ref().map_or(0, |it| it.made.mode);
        if noted & !MODE_BITS == bits && (bits == 0 || noted & MODE_BITS == shown.mode) {
            return self;
        }
        // The rights of others may be reduced on this host only, for a group of the list that it lacks.
        let unreduced = shown.mode & !RIGHTS | self.attributes().mode & RIGHTS;
        let agreed = group.map_or(shown.mode, |rights| with_group(unreduced, rights));
        let wanted = Attributes { mode: agreed, ..self.attributes() };
        let made = Attributes { mode: shown.mode | bits, ..shown };
        self.unsupported =
            (made != wanted).then(|| Box::new(UnsupportedAttributes { wanted, made }));
        self
    }

    /// Whether these extended attributes and access lists were there when they were last read.
    #[must_use]
    pub fn has(&self, attached: &ReplicatedAttributes) -> bool {
        let noted = self.unsupported.as_ref().map_or(0, |it| it.made.mode & !MODE_BITS);
        self.xattrs == attached.xattrs && noted == list_bits(attached.group)
    }

    /// Notes the attributes with which the file was just placed, since the disk may not have stored all of them. Of the
    /// extended attributes, only those in `held` count as placed.
    #[must_use]
    pub fn placed_with(mut self, wanted: &Attributes, held: &Xattrs) -> Self {
        let shown = self.shown();
        // Any others were set by a user meanwhile.
        let xattrs = held.also_in(&shown.xattrs);
        let made = Attributes { xattrs, ..shown };
        let wanted = Attributes { owner: made.owner.clone(), ..wanted.clone() };
        self.unsupported =
            (made != wanted).then(|| Box::new(UnsupportedAttributes { wanted, made }));
        self
    }

    /// Whether the owner or an access list has a placeholder for a name that the name service has not told yet.
    #[must_use]
    pub fn lacks_names(&self) -> bool {
        self.lacks_owner_names() || self.xattrs.lacks_names()
    }

    /// As [`Self::lacks_names`], for the owner only.
    #[must_use]
    pub fn lacks_owner_names(&self) -> bool {
        self.owner.as_ref().is_some_and(Owner::is_unnamed)
    }

    /// Whether the disk stored all attributes with which the file was placed.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.unsupported.is_none()
    }
}

/// Mode and time as they are compared with the log. The time of a directory is replicated separately.
#[must_use]
pub fn mode_and_time(stat: &Stat) -> (u16, Time) {
    match stat.kind {
        Kind::Directory => (stat.masked_mode(), Time::default()),
        Kind::Symlink => (0o777, stat.mtime),
        Kind::File | Kind::Special => (stat.masked_mode(), stat.mtime),
    }
}

/// The row of one file, directory or symlink on this disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    /// The directory that holds it on this disk.
    pub parent: LocalId,
    /// Its name there.
    pub name: Name,
    /// What was last seen; `None` after the file vanished, until that is settled.
    pub seen: Option<Seen>,
    /// The last state that disk and log had in common.
    pub base: Option<Base>,
    /// For a vanished or overwritten file: the decision about a mass of such changes, if it must survive a restart.
    pub hold: Option<HoldState>,
}

/// The decision about a vanished file, by the breaker for mass deletions or by a user (trap T20).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HoldState {
    /// Too many others vanished with it: a user decides.
    Held(HoldNote),
    /// A user approved the deletion: it is proposed, however many others vanish with it.
    Approved,
    /// The file was overwritten or replaced, and the histories have no room for one more old version: a user decides.
    /// From level 8 on.
    Overwrite(HoldNote),
    /// A user approved that.
    OverwriteApproved,
    /// With this content an ignore file, or with the path that has this hash a directory, would take too many files out
    /// of the tree: a user decides. From level 9 on.
    Rules(HoldNote, ContentId),
}

/// The hold to which a vanished file belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldNote {
    /// The number of the hold on this node, from 1. That of a decided hold is not used again.
    pub number: u32,
    /// When the hold began, by the wall clock in milliseconds since 1970; for people.
    pub since_ms: u64,
}

impl Placed {
    /// Drops the hold unless a file of the log vanished, or this one overwrites or replaces one.
    #[must_use]
    pub fn without_idle_hold(mut self) -> Self {
        let is_overwrite = matches!(
            self.hold,
            Some(HoldState::Overwrite(_) | HoldState::OverwriteApproved | HoldState::Rules(..))
        );
        let can_be_held = if self.seen.is_some() { is_overwrite } else { self.base.is_some() };
        if !can_be_held {
            self.hold = None;
        }
        self
    }

    /// Whether its file was last seen as a directory.
    #[must_use]
    pub fn is_seen_directory(&self) -> bool {
        self.seen.as_ref().is_some_and(|seen| seen.stat.kind == Kind::Directory)
    }

    /// Whether this is a former version in quarantine: it came out of the folder and does not wait to go back.
    #[must_use]
    pub fn is_displaced(&self) -> bool {
        self.state() == RowState::Displaced
    }

    /// The hash of the content on the disk, if known.
    #[must_use]
    pub fn content(&self) -> Option<ContentId> {
        match self.seen.as_ref()?.body.as_ref()? {
            Body::File { content, .. } => Some(*content),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(mode: u16, mtime: i64, note: &[u8]) -> Seen {
        let mut xattrs = Xattrs::default();
        if !note.is_empty() {
            xattrs.push(b"note".to_vec(), note.to_vec()).unwrap();
        }
        let time = Time { secs: mtime, nanos: 0 };
        let stat = Stat {
            kind: Kind::Directory,
            ino: 1,
            btime: Time::default(),
            size: 0,
            mtime: time,
            ctime: time,
            mode,
            nlink: 1,
            uid: 0,
            gid: 0,
            dev: 0,
        };
        Seen { stat, body: Some(Body::Directory), owner: None, xattrs, unsupported: None }
    }

    fn file(mode: u16, mtime: i64, note: &[u8]) -> Seen {
        let directory = seen(mode, mtime, note);
        Seen { stat: Stat { kind: Kind::File, ..directory.stat }, ..directory }
    }

    /// Trap T14: attributes that a disk cannot store are noted and not proposed back. Changes of a user are proposed.
    #[test]
    fn what_a_disk_made_of_attributes_counts_as_what_was_wanted() {
        let wanted = file(0o640, 7, b"mine").attributes();
        let made = file(0o755, 6, b"").placed_with(&wanted, &wanted.xattrs);
        assert!(!made.is_whole());
        assert_eq!(made.attributes(), wanted);
        let looked_at = |mode, mtime, note| Seen {
            unsupported: made.unsupported.clone(),
            ..file(mode, mtime, note)
        };
        assert_eq!(looked_at(0o755, 6, b"").attributes(), wanted, "however often it is looked at");
        let touched = Attributes { mtime: Time { secs: 9, nanos: 0 }, ..wanted.clone() };
        assert_eq!(looked_at(0o755, 9, b"").attributes(), touched, "the time alone");
        let moded = Attributes { mode: 0o700, ..wanted.clone() };
        assert_eq!(looked_at(0o700, 6, b"").attributes(), moded, "the mode alone");
        let whole = file(0o640, 7, b"mine").placed_with(&wanted, &wanted.xattrs);
        assert!(whole.is_whole() && whole.attributes() == wanted);
    }

    /// Access for one user must not become access for the group: with an access list, the group bits of a mode are its
    /// mask.
    #[test]
    fn an_access_list_changes_no_mode() {
        let list =
            |rights| Some(ReplicatedAttributes { xattrs: Xattrs::default(), group: Some(rights) });
        let none = Some(ReplicatedAttributes::default());
        let agreed = file(0o600, 7, b"").attributes();
        let listed = file(0o640, 7, b"").with(list(0));
        assert_eq!(listed.attributes(), agreed);
        assert!(listed.has(&list(0).unwrap()) && !listed.has(&list(4).unwrap()));
        let looked_at = |mode, attached| {
            let seen = Seen { unsupported: listed.unsupported.clone(), ..file(mode, 7, b"") };
            seen.with(attached).attributes().mode
        };
        assert_eq!(looked_at(0o640, list(0)), 0o600, "however often");
        assert_eq!(looked_at(0o660, list(0)), 0o600, "one more user");
        assert_eq!(looked_at(0o640, list(4)), 0o640, "the group itself");
        assert_eq!(looked_at(0o640, none), 0o640, "no list any more");
        assert_eq!(looked_at(0o604, None), 0o604, "a new mode that was not looked into yet");
        assert!(
            Seen { unsupported: listed.unsupported, ..file(0o600, 7, b"") }
                .with(Some(ReplicatedAttributes::default()))
                .is_whole()
        );
    }

    /// Trap T14: changing one attribute does not remove another that the disk cannot store.
    #[test]
    fn an_attribute_that_does_not_fit_outlives_the_change_of_another() {
        let mut wanted = file(0o644, 7, b"mine").attributes();
        wanted.xattrs.push(b"too-long".to_vec(), b"value".to_vec()).unwrap();
        let made = file(0o644, 7, b"mine").placed_with(&wanted, &wanted.xattrs);
        let edited = Seen { unsupported: made.unsupported, ..file(0o644, 7, b"other") };
        let xattrs = edited.attributes().xattrs;
        assert_eq!(
            (xattrs.get(b"note"), xattrs.get(b"too-long")),
            (Some(&b"other"[..]), Some(&b"value"[..]))
        );
    }

    /// Trap T14: as above for a directory, whose time is never compared.
    #[test]
    fn a_mode_that_a_disk_cannot_hold_is_not_proposed_for_a_directory() {
        let wanted = seen(0o2770, 0, b"").attributes();
        let made = seen(0o755, 12, b"").placed_with(&wanted, &wanted.xattrs);
        assert_eq!(made.attributes(), wanted);
        let later = Seen { unsupported: made.unsupported, ..seen(0o755, 99, b"") };
        assert_eq!(later.attributes(), wanted, "a child was placed since");
    }
}
