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
    /// Those of all attributes that other nodes lack.
    unreplicated: Vec<Vec<u8>>,
}

/// The attributes of an inode as the disk has them.
#[derive(Debug)]
struct RawAttributes {
    found: UserAttributes,
    /// Its metadata just after they were read.
    now: Stat,
}

/// Attributes of files that had changed again when they were read. A file that grows all the time always has: its
/// attributes are known once they are the same before and after it was examined.
#[derive(Debug, Default)]
pub(super) struct EarlyReads(BTreeMap<u64, (Stat, ReplicatedAttributes)>);

impl EarlyReads {
    fn insert(&mut self, stat: Stat, attached: ReplicatedAttributes) {
        if self.0.len() >= EARLY_READS_MAX {
            self.0.pop_first();
        }
        self.0.insert(stat.ino, (stat, attached));
    }

    /// Whether the file had these attributes before it was examined too. Forgets the earlier read.
    fn confirm(&mut self, examined: &Stat, attached: &ReplicatedAttributes) -> bool {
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
/// An access list must not be combined with other bytes or another mode than its own. `is_known`: the attributes are
/// those that the file had before.
fn applies_to(examined: &Stat, now: &Stat, read: &ReplicatedAttributes, is_known: bool) -> bool {
    if read.group.is_none() && !read.xattrs.has_lists() {
        // The group bits may have been the mask of a list that was removed since.
        return examined.mode & !now.mode & GROUP_BITS == 0;
    }
    match now.kind {
        Kind::Directory => now.mode == examined.mode,
        _ => now.same_to_ctime(examined) || is_known,
    }
}

impl Engine {
    /// Reads the attributes of the inode `stat` at a name. `known` is what was last seen at that name.
    pub(in crate::engine) fn read_attributes(
        &mut self,
        (parent, name): (LocalId, &Name),
        stat: &Stat,
        known: Option<&Seen>,
    ) -> Result<ReadAttributes, AttributesUnknown> {
        if stat.kind == Kind::Symlink {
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

    /// The same in an open directory.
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
        self.note_service_attributes(dir, name, stat.kind, &read.unreplicated);
        Ok(read)
    }

    /// What the attributes on the disk mean for the log.
    fn interpret_attributes(
        &mut self,
        dir: &Dir,
        RawAttributes { mut found, now }: RawAttributes,
        stat: &Stat,
        known: Option<&Seen>,
    ) -> Result<ReadAttributes, AttributesUnknown> {
        // A file that was renamed brings its own past along: that of the name belongs to another file.
        let at_name = known.filter(|known| known.stat.same_inode(stat));
        let needs_past =
            found.is_denied || found.kept.group.is_some() || found.lists.default.is_some();
        let renamed =
            if needs_past && at_name.is_none() { self.seen_elsewhere(stat) } else { None };
        let own = renamed.as_ref().or(at_name);
        if found.is_denied
            && let Some(own) = own
        {
            found.kept.xattrs = own.xattrs.with_lists(&Lists::default()).0;
        }
        let known = own.or(known);
        let found = self.with_lists(found);
        let unreplicated = found.unreplicated();
        let group = self.group_rights(dir, stat, known, found.kept.group);
        let attached = ReplicatedAttributes { group, ..found.kept };
        let is_known = self.sightings.early_reads.confirm(stat, &attached)
            || known.is_some_and(|known| known.has(&attached));
        if !applies_to(stat, &now, &attached, is_known) {
            self.sightings.early_reads.insert(now, attached);
            return Err(AttributesUnknown::Changed);
        }
        let attached = if own.is_some() || known.is_some_and(|it| it.xattrs.has_lists()) {
            self.with_unknown(attached, stat, known)
        } else {
            self.with_inherited(attached, dir)
        };
        Ok(ReadAttributes {
            attached,
            is_denied: found.is_denied,
            left_out: found.left_out,
            unreplicated,
        })
    }

    /// As [`Self::read_attributes_or_retry`], for something that the watcher has seen. Its word is taken for a new file
    /// without attributes. A file with a row may have got some from the log since, within one tick of the clock.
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
        self.read_attributes_or_retry((parent, name), &seen.stat, known)
    }

    /// As [`Self::read_attributes`], for a row that is about to be updated. What could not be read is read again later.
    pub(in crate::engine) fn read_attributes_or_retry(
        &mut self,
        (parent, name): (LocalId, &Name),
        stat: &Stat,
        known: Option<&Seen>,
    ) -> Result<Option<ReadAttributes>, Fatal> {
        let read = match self.read_attributes((parent, name), stat, known) {
            Ok(read) => read,
            Err(AttributesUnknown::Changed) => {
                return self.ask_examine(parent, name).map(|()| None);
            }
            Err(AttributesUnknown::Failed(errno)) => {
                // The retry goes by path, which an exchange of directories above gives to another file.
                self.sightings.lookups.insert(parent, name, self.clock.now_ms);
                return self.retry_attributes_later(parent, name, errno).map(|()| None);
            }
        };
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
        at: (LocalId, &Name),
        stat: Stat,
        body: Option<Body>,
        before: &Seen,
    ) -> Result<Seen, Fatal> {
        Ok(match self.read_attributes_or_retry(at, &stat, Some(before))? {
            Some(read) => self.seen(stat, body, Some(before)).with(Some(read.attached)),
            None => Seen {
                body: body.filter(|body| before.body.as_ref() == Some(body)),
                ..before.clone()
            },
        })
    }

    pub(in crate::engine) fn retry_attributes_later(
        &mut self,
        parent: LocalId,
        name: &Name,
        errno: Errno,
    ) -> Result<(), Fatal> {
        let Some(path) = self.path_of_row(parent)?.map(|path| path.join(name)) else {
            return Ok(());
        };
        if !self.sightings.left_out.waits_for_list(&path) {
            self.sightings.left_out.insert(path, LeftOut::Attributes(errno));
        }
        self.sightings.left_out.schedule_retry(self.clock.now_ms);
        Ok(())
    }

    /// Has the files examined again whose attributes could not be read, if that is due.
    pub(super) fn retry_attributes(&mut self) {
        for path in self.sightings.left_out.take_retries(self.clock.now_ms) {
            self.ask_watch(WatchRequest::Examine(path));
        }
    }
}
