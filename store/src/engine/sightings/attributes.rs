//! Reads the user attributes and access lists of a file that was examined.
//!
//! The change time in a row says that its attributes are current: no walk reads them again while it stays the same. So
//! a new `stat` enters a row only together with attributes that were read from the same inode. If the read fails, the
//! row stays as it was and the read is repeated.

use std::collections::BTreeMap;

use pickbox_fs::{Dir, FolderError, ReplicatedAttributes, UserAttributes};
use pickbox_types::access_list::Lists;
use pickbox_types::name::Name;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};
use rustix::io::Errno;

use crate::engine::fatal::Fatal;
use crate::engine::ports::WatchRequest;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::sightings::observed_entry::ObservedEntry;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Seen};

/// The bits of a mode that are the mask if the file has an access list.
const GROUP_BITS: u16 = 0o070;
/// Most files in [`EarlyReads`].
const EARLY_READS_MAX: usize = 256;

/// Attributes that were read from the inode that was meant.
#[derive(Debug, Default)]
pub(in crate::engine) struct ReadAttributes {
    pub(in crate::engine) attached: ReplicatedAttributes,
    /// Whether the daemon may not read the user attributes: `attached` has those that were known before.
    pub(in crate::engine) is_denied: bool,
    /// The full names of attributes that do not fit into the log.
    left_out: Vec<Vec<u8>>,
    /// The names of all attributes that other hosts do not get. A service would lose them in a move.
    unreplicated: Vec<Vec<u8>>,
}

/// The attributes of an inode as the disk has them.
#[derive(Debug)]
struct RawAttributes {
    found: UserAttributes,
    /// Its metadata just after they were read.
    now: Stat,
}

/// Attributes of files that had changed again between the watcher's look and the read, by inode number.
///
/// That is always so for a file that grows all the time, which would never be replicated. So the read is kept: if the
/// read after the next look gives the same attributes, they also held at that look.
#[derive(Debug, Default)]
pub(super) struct EarlyReads(BTreeMap<u64, (Stat, ReplicatedAttributes)>);

impl EarlyReads {
    fn insert(&mut self, stat: Stat, attached: ReplicatedAttributes) {
        // A forgotten read only costs its file one more look.
        if self.0.len() >= EARLY_READS_MAX {
            self.0.pop_first();
        }
        self.0.insert(stat.ino, (stat, attached));
    }

    /// Whether the file had these attributes before it was examined too. Forgets the earlier read.
    fn confirm(&mut self, examined: &Stat, attached: &ReplicatedAttributes) -> bool {
        // The earlier read must be of this file, since inode numbers are reused. And it must be no later than the look:
        // only two equal reads with the look between them say what held at the look.
        self.0.remove(&examined.ino).is_some_and(|(stat, earlier)| {
            stat.same_inode(examined) && stat.ctime <= examined.ctime && earlier == *attached
        })
    }
}

/// Why the attributes of a file are unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum AttributesUnknown {
    /// The file or a directory above it was renamed, replaced or changed since it was examined.
    Changed,
    /// The file system returned this error.
    Failed(Errno),
}

impl From<FolderError> for AttributesUnknown {
    fn from(error: FolderError) -> Self {
        match error {
            FolderError::Absent(_) | FolderError::NotDirectory(_) | FolderError::Unstable(_) => {
                Self::Changed
            }
            other => Self::Failed(other.errno()),
        }
    }
}

/// Whether attributes that were read when a file had the metadata `now` also apply to the earlier state `examined`.
///
/// An access list must not be combined with other bytes or another mode than its own: other hosts could open the file
/// to users who never had access here. `is_known` says that an earlier read of the file gave the same attributes, or
/// that the row has them already. After an editor's save, that row is of the replaced inode. This proves nothing about
/// the look, but the list is then the one that the name had anyway.
fn applies_to(examined: &Stat, now: &Stat, read: &ReplicatedAttributes, is_known: bool) -> bool {
    // An access list shows in two ways: as the rights of the owning group, which the mode then lacks (`group`), and as
    // entries for other accounts.
    if read.group.is_none() && !read.xattrs.has_lists() {
        // There is no list now. But group bits that have gone since may have been the mask of a list that was removed.
        // Without that list, they would be rights of the owning group.
        return examined.mode & !now.mode & GROUP_BITS == 0;
    }
    match now.kind {
        // A directory has no bytes, and its change time moves with each new entry. So only its mode has to fit the
        // list.
        Kind::Directory => now.mode == examined.mode,
        // Either the file has not changed since the look, or the list is not new. Without the second case, a file with
        // a list that grows all the time would never be sent.
        _ => now.same_to_ctime(examined) || is_known,
    }
}

impl Engine {
    /// Reads the attributes of the inode `stat` at a name. `known` is what was last seen at that name.
    pub(in crate::engine) fn read_attributes(
        &mut self,
        parent: LocalId,
        name: &Name,
        stat: &Stat,
        known: Option<&Seen>,
    ) -> Result<ReadAttributes, AttributesUnknown> {
        if stat.kind == Kind::Symlink {
            // The log keeps no attributes of symlinks. A service's writer still reports those that a move would drop.
            // `is_searching` only saves opening the directory on other hosts.
            if self.service_attributes.is_searching()
                && let Ok(dir) = self.dir(parent)
            {
                self.note_symlink_attributes(&dir, name, stat);
            }
            return Ok(ReadAttributes::default());
        }
        let dir = self.dir(parent)?;
        self.read_attributes_in(&dir, name, stat, known)
    }

    /// Reads the attributes of the inode `stat` at a name in an open directory. `known` is what was last seen there.
    pub(in crate::engine) fn read_attributes_in(
        &mut self,
        dir: &Dir,
        name: &Name,
        stat: &Stat,
        known: Option<&Seen>,
    ) -> Result<ReadAttributes, AttributesUnknown> {
        if stat.kind == Kind::Symlink {
            self.note_symlink_attributes(dir, name, stat);
            return Ok(ReadAttributes::default());
        }
        let (found, now) = dir.user_attributes(name, stat)?;
        let read = self.interpret_attributes(dir, RawAttributes { found, now }, stat, known)?;
        // A service's writer warns of attributes that a move to another host would drop.
        self.note_service_attributes(dir, name, stat.kind, &read.unreplicated);
        Ok(read)
    }

    /// What the attributes on the disk mean for the log.
    fn interpret_attributes(
        &mut self,
        dir: &Dir,
        raw: RawAttributes,
        stat: &Stat,
        known: Option<&Seen>,
    ) -> Result<ReadAttributes, AttributesUnknown> {
        let RawAttributes { mut found, now } = raw;
        // A file that was renamed brings its own past along: that of the name belongs to another file.
        let at_name = known.filter(|known| known.stat.same_inode(stat));
        // Finding that past costs a lookup, so it is done only if the result depends on it: for attributes that may not
        // be read, and for access lists, whose entries are completed from the former ones. `kept.group` is set if the
        // file has an access list, and `lists.default` is the list that a directory passes on.
        let needs_past =
            found.is_denied || found.kept.group.is_some() || found.lists.default.is_some();
        let renamed =
            if needs_past && at_name.is_none() { self.seen_elsewhere(stat) } else { None };
        let own = renamed.as_ref().or(at_name);
        if found.is_denied
            && let Some(own) = own
        {
            // Attributes that may not be read are not removed. Access lists need no permission, so they are read anew.
            // Without the former ones, a denied read would delete the attributes on all other hosts. A new inode has no
            // former ones, and counts as having none until a read succeeds.
            found.kept.xattrs = own.xattrs.with_lists(&Lists::default()).0;
        }
        let known = own.or(known);
        // This puts the lists into the form of the log, with names for the numbers of accounts.
        let found = self.with_lists(found);
        let unreplicated = found.unreplicated();
        // If owners are not replicated, the file gets another group on the other hosts. Rights for a special group
        // would go to that one, so they are cut to those of everybody. `dir` tells which group is the usual one, and
        // `known` which rights the log has already.
        let group = self.group_rights(dir, stat, known, found.kept.group);
        let attached = ReplicatedAttributes { group, ..found.kept };
        let is_known = self.sightings.early_reads.confirm(stat, &attached)
            || known.is_some_and(|known| known.has(&attached));
        if !applies_to(stat, &now, &attached, is_known) {
            // The next look may confirm this read.
            self.sightings.early_reads.insert(now, attached);
            return Err(AttributesUnknown::Changed);
        }
        let attached = if own.is_some() || known.is_some_and(|known| known.xattrs.has_lists()) {
            // The log's lists may name accounts that this host lacks. Their absence on this disk is no edit. Sending it
            // would take those accounts' access away on the other hosts. A new inode at a name that had lists counts
            // too, since an editor saves by replacing the file. An inode with a past (`own`) comes here even if it had
            // no lists: it has not just inherited any, so its directory must not decide what its numbers mean.
            self.with_unknown(attached, stat, known)
        } else {
            // A new entry has its lists from its directory, so their numbers mean the same accounts as there.
            self.with_inherited(attached, dir)
        };
        Ok(ReadAttributes {
            attached,
            is_denied: found.is_denied,
            left_out: found.left_out,
            unreplicated,
        })
    }

    /// The attributes of an entry that the watcher has seen. `None` if they are unknown; the look is then repeated.
    ///
    /// If the watcher found no attributes on a new file, that is believed, which saves several system calls a file. It
    /// is not believed for a name or inode with a row: the engine may have set some from the log since, within one tick
    /// of the clock.
    pub(super) fn attributes_of(
        &mut self,
        parent: LocalId,
        name: &Name,
        seen: &ObservedEntry,
        known: Option<&Seen>,
    ) -> Result<Option<ReadAttributes>, Fatal> {
        if seen.is_bare
            && known.is_none()
            && self.tables()?.of_inode(seen.stat.ino)?.is_none()
            && let Ok(dir) = self.dir(parent)
        {
            let none = RawAttributes { found: UserAttributes::default(), now: seen.stat };
            if let Ok(read) = self.interpret_attributes(&dir, none, &seen.stat, None) {
                return Ok(Some(read));
            }
        }
        self.read_attributes_or_retry(parent, name, &seen.stat, known)
    }

    /// Reads the attributes for a row that is about to be updated. `None` if they are unknown: the row must then stay
    /// as it is, and another look is arranged.
    pub(in crate::engine) fn read_attributes_or_retry(
        &mut self,
        parent: LocalId,
        name: &Name,
        stat: &Stat,
        known: Option<&Seen>,
    ) -> Result<Option<ReadAttributes>, Fatal> {
        let read = match self.read_attributes(parent, name, stat, known) {
            Ok(read) => read,
            Err(AttributesUnknown::Changed) => {
                return self.ask_examine(parent, name).map(|()| None);
            }
            Err(AttributesUnknown::Failed(errno)) => {
                // The retry goes by path, which an exchange of directories above gives to another file. A pending
                // lookup is asked for again at the new path.
                self.sightings.lookups.insert(parent, name, self.clock.now_ms);
                return self.retry_attributes_later(parent, name, errno).map(|()| None);
            }
        };
        // The rest of the change can be sent, but the user attributes are still owed.
        if read.is_denied {
            self.retry_attributes_later(parent, name, Errno::ACCESS)?;
        }
        if let Some(first) = read.left_out.first()
            && let Some(path) = self.path_of_row(parent)?
        {
            let path = path.join(name);
            let count = read.left_out.len();
            let name = first.escape_ascii();
            log::warn!("event=attributes_left_out path=\"{path}\" count={count} first={name}");
        }
        Ok(Some(read))
    }

    /// What a row says of its file after the engine itself found it with this `stat`. A user may have changed its
    /// attributes meanwhile, which only the change time would show. If they cannot be read, the former `stat` stays.
    pub(in crate::engine) fn seen_again(
        &mut self,
        parent: LocalId,
        name: &Name,
        stat: Stat,
        body: Option<Body>,
        before: &Seen,
    ) -> Result<Seen, Fatal> {
        Ok(match self.read_attributes_or_retry(parent, name, &stat, Some(before))? {
            Some(read) => self.seen(stat, body, Some(before)).with(Some(read.attached)),
            // A new body does not belong to the former `stat`, so the file counts as unread.
            None => Seen {
                body: body.filter(|body| before.body.as_ref() == Some(body)),
                ..before.clone()
            },
        })
    }

    /// Reports a path as left out because of its attributes, and schedules another read.
    pub(in crate::engine) fn retry_attributes_later(
        &mut self,
        parent: LocalId,
        name: &Name,
        errno: Errno,
    ) -> Result<(), Fatal> {
        // In quarantine there is no path to report or to ask for. A failed read is also noted as a pending lookup,
        // which is asked for again when the directory returns.
        let Some(path) = self.path_of_row(parent)?.map(|path| path.join(name)) else {
            return Ok(());
        };
        // A failed listing must stay on record until a listing succeeds. The next look would clear this reason.
        if !self.sightings.left_out.waits_for_list(&path) {
            self.sightings.left_out.insert(path, LeftOut::Attributes(errno));
        }
        self.sightings.left_out.schedule_retry(self.clock.now_ms);
        Ok(())
    }

    /// Asks the watcher to examine the files again whose attributes could not be read, if that is due.
    pub(super) fn retry_attributes(&mut self) {
        for path in self.sightings.left_out.take_retries(self.clock.now_ms) {
            self.ask_watch(WatchRequest::Examine(path));
        }
    }
}
