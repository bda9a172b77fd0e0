//! The log's record of one file, directory or symlink.

use std::fmt;

use pickbox_raft_core::ids::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::access_list::{Lists, RIGHTS};
use crate::content_id::ContentId;
use crate::name::Name;
use crate::owner::Owner;
use crate::time::Time;
use crate::xattr::Xattrs;

/// The identity of a file over all its renames and versions. It is assigned when the entry that
/// creates the file is applied, and never reused.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct FileId {
    /// The cluster's epoch: raised by a forced recovery, so that indices cannot repeat.
    pub epoch: u32,
    /// The entry that created it.
    pub index: Index,
    /// Counts the files that this entry created.
    pub ordinal: u32,
}

impl FileId {
    /// The folder itself, which always exists.
    pub const ROOT: Self = Self { epoch: 0, index: Index::ZERO, ordinal: 0 };

    /// A number that sorts like the ids.
    #[must_use]
    pub fn to_number(self) -> u128 {
        u128::from_be_bytes(self.to_bytes())
    }

    /// The id that this number stands for.
    #[must_use]
    pub fn from_number(number: u128) -> Self {
        let low = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
        let short = |bits: u64| u32::try_from(bits & u64::from(u32::MAX)).unwrap_or_default();
        Self {
            epoch: short(low(number >> 96)),
            index: Index::new(low(number >> 32)),
            ordinal: short(low(number)),
        }
    }

    /// Sixteen bytes that sort like the ids.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        let wide = u128::from(self.epoch) << 96
            | u128::from(self.index.get()) << 32
            | u128::from(self.ordinal);
        wide.to_be_bytes()
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.epoch, self.index, self.ordinal)
    }
}

/// The kind and content of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// A regular file.
    File {
        /// Bytes.
        size: u64,
        /// SHA-256 of the whole file.
        content: ContentId,
    },
    /// A directory.
    Directory,
    /// A symbolic link; its target is stored as it is and never followed.
    Symlink {
        /// The target.
        #[serde(with = "crate::bytes")]
        target: Vec<u8>,
    },
}

impl Body {
    /// The kind as a word.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::File { .. } => "file",
            Self::Directory => "directory",
            Self::Symlink { .. } => "symlink",
        }
    }
}

/// Mode, time, owner and extended attributes. They are versioned apart from the content: the last
/// change in the log wins, without a conflict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    /// Permission bits, `0o7777`; set-id and sticky bits are masked on files.
    pub mode: u16,
    /// Time of last modification; for a directory zero if it is not known.
    pub mtime: Time,
    /// The owner. `None` in a record: no node that keeps owners has set one yet, and each daemon
    /// uses its own user. `None` in an operation: the record's owner stays.
    pub owner: Option<Owner>,
    /// Extended attributes of users; symlinks have none.
    pub xattrs: Xattrs,
}

impl Attributes {
    /// Whether mode, owner and ACLs are the same.
    #[must_use]
    pub fn has_rights_of(&self, other: &Self) -> bool {
        self.mode == other.mode
            && self.owner == other.owner
            && self.xattrs.lists() == other.xattrs.lists()
    }

    /// Whether these attributes may give a user access that `before` did not give.
    #[must_use]
    pub fn may_open(&self, before: &Self) -> bool {
        let has_lists = self.xattrs.has_lists() || before.xattrs.has_lists();
        self.mode & !before.mode & 0o077 != 0
            || self.owner != before.owner
            || has_lists && self.xattrs != before.xattrs
    }

    /// Whether a directory with these attributes lets no user see more of its entries than one with `other`.
    #[must_use]
    pub fn shows_no_more_than(&self, other: &Self) -> bool {
        let is_public = other.mode & 0o055 == 0o055 && other.xattrs.lists().access.is_none();
        let has_same_owner = self.owner == other.owner || other.owner.is_none();
        is_public
            || has_same_owner
                && self.mode & !other.mode & 0o055 == 0
                && self.xattrs.lists().access == other.xattrs.lists().access
    }

    /// The attributes of a directory that joins another one of the same name. Group and others get
    /// only the rights that both directories gave. If the access lists differ, both are dropped: the group
    /// gets no rights then, and others get no more than anybody whom a list named.
    #[must_use]
    pub fn joined_to(mut self, other: &Self) -> Self {
        let mut shared = 0o077;
        let lists = [self.xattrs.lists(), other.xattrs.lists()];
        if lists[0] != lists[1] {
            (self.xattrs, _) = self.xattrs.with_lists(&Lists::default());
            let named = lists.iter().filter_map(|lists| lists.access.as_ref());
            shared = named.fold(RIGHTS, |shared, list| {
                list.bounds(shared, |_, _| true) & list.mask.unwrap_or(RIGHTS)
            });
        }
        self.mode &= !0o077 | other.mode & shared;
        self
    }

    /// Size in bytes of the parts with variable length, rounded up.
    pub fn bytes(&self) -> usize {
        // Two lengths of at most two bytes for each.
        let xattrs = self.xattrs.bytes() + 4 * self.xattrs.iter().count();
        self.owner.as_ref().map_or(0, Owner::bytes) + xattrs
    }
}

/// Most nodes in one version vector. Beyond that the oldest counter is dropped. Versions are only
/// accepted if they are equal, so all that can suffer is the explanation of an old conflict.
pub const VECTOR_NODES_MAX: usize = 64;

/// The changes that a content includes: for each node the index of its last one. Counters are
/// commit indices, so they never repeat, even if a node lost its state (Parker et al. 1983).
///
/// Ordered by node, at most [`VECTOR_NODES_MAX`] nodes.
///
/// A version may also have a *mark*: a number that its author gave to describe the content
/// ([`crate::op::Note`]). So each edit brings the mark of its base along. It is stored as the counter
/// of node 0, which no member has.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Vec<(NodeId, Index)>")]
pub struct VersionVector(Vec<(NodeId, Index)>);

impl TryFrom<Vec<(NodeId, Index)>> for VersionVector {
    type Error = &'static str;
    fn try_from(counters: Vec<(NodeId, Index)>) -> Result<Self, Self::Error> {
        if counters.len() > VECTOR_NODES_MAX {
            return Err("a version vector names too many nodes");
        }
        if !counters.is_sorted_by(|(left, _), (right, _)| left < right) {
            return Err("a version vector is not ordered by node");
        }
        Ok(Self(counters))
    }
}

/// The place of the mark among the counters.
const MARK: NodeId = NodeId::new(0);

impl VersionVector {
    /// The mark, if this version has one.
    #[must_use]
    pub fn mark(&self) -> Option<u64> {
        self.0.first().filter(|(node, _)| *node == MARK).map(|(_, mark)| mark.get())
    }

    /// This version with another mark, or with none.
    #[must_use]
    pub fn marked(mut self, mark: Option<u64>) -> Self {
        self.0.retain(|(node, _)| *node != MARK);
        if let Some(mark) = mark {
            self.forget_oldest(VECTOR_NODES_MAX - 1);
            self.0.insert(0, (MARK, Index::new(mark)));
        }
        self
    }

    fn forget_oldest(&mut self, nodes_max: usize) {
        while self.0.len() > nodes_max {
            let oldest = self.0.iter().map(|(_, index)| *index).min();
            let at = self.0.iter().position(|(_, index)| Some(*index) == oldest);
            at.map(|at| self.0.remove(at));
        }
    }

    /// The index of the last change by `node`.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Index {
        self.0.iter().find(|(id, _)| *id == node).map_or(Index::ZERO, |(_, index)| *index)
    }

    /// Each node with the index of its last change, in order of nodes.
    pub fn counters(&self) -> impl Iterator<Item = (NodeId, Index)> + '_ {
        self.0.iter().copied().filter(|(node, _)| *node != MARK)
    }

    /// This version after a change by `node` at `index`. It has no mark.
    #[must_use]
    pub fn bumped(&self, node: NodeId, index: Index) -> Self {
        let Self(mut counters) = self.clone().marked(None);
        match counters.binary_search_by_key(&node, |(id, _)| *id) {
            Ok(at) => counters.iter_mut().skip(at).take(1).for_each(|slot| slot.1 = index),
            Err(at) => counters.insert(at, (node, index)),
        }
        let mut bumped = Self(counters);
        bumped.forget_oldest(VECTOR_NODES_MAX);
        bumped
    }

    /// Whether this version includes all changes of `other`.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        other.counters().all(|(node, index)| self.get(node) >= index)
    }

    /// The changes of both versions together.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Self {
        other
            .counters()
            .filter(|(node, index)| self.get(*node) < *index)
            .fold(self.clone(), |all, (node, index)| all.bumped(node, index))
    }
}

/// A series of edits that lost a conflict and continues in a conflict copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LosingLine {
    /// Its current version.
    pub version: VersionVector,
    /// The conflict copy.
    pub copy: FileId,
    /// The log entry that decided the conflict.
    pub since: Index,
    /// The wall clock of the losing node at that time, in milliseconds since 1970: for people.
    pub wall_ms: u64,
}

/// All that the log says of one file, directory or symlink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The directory that holds it.
    pub parent: FileId,
    /// Its name there.
    pub name: Name,
    /// Its kind and content.
    pub body: Body,
    /// Mode, time and owner.
    pub attributes: Attributes,
    /// The version of its content.
    pub version: VersionVector,
    /// The node that last changed the content.
    pub author: NodeId,
    /// The log entry that last changed anything in this record.
    pub changed: Index,
    /// The log entry that gave it this name in this directory.
    pub named: Index,
    /// Series of edits that lost against it.
    pub losing: Vec<LosingLine>,
    /// The original of this conflict copy; `None` once the copy is renamed or edited by name.
    pub conflict_of: Option<FileId>,
}

impl Record {
    /// The log entry that made its content, or the directory.
    #[must_use]
    pub fn made(&self) -> Index {
        self.version.get(self.author)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access_list::{AccessList, Principal};

    #[test]
    fn vectors_tell_successor_from_concurrent() {
        let (a, b) = (NodeId::new(1), NodeId::new(2));
        let base = VersionVector::default().bumped(a, Index::new(3));
        let left = base.bumped(a, Index::new(5));
        let right = base.bumped(b, Index::new(6));
        assert!(left.covers(&base) && right.covers(&base));
        assert!(!left.covers(&right) && !right.covers(&left));
        let both = left.joined(&right);
        assert!(both.covers(&left) && both.covers(&right));
    }

    /// Where the lists of two directories differ, nobody may do more afterwards than either directory allowed.
    #[test]
    fn who_was_shut_out_by_a_list_stays_out_when_directories_join() {
        let with = |rights: &[u16], mask| {
            let users = rights.iter().enumerate();
            let users =
                users.map(|(n, rights)| (Principal::Name(format!("u{n}")), *rights)).collect();
            let access = AccessList { mask: Some(mask), users, ..AccessList::default() };
            let lists = Lists { access: Some(access), default: None };
            let (xattrs, _) = Xattrs::default().with_lists(&lists);
            Attributes { mode: 0o755, xattrs, ..Attributes::default() }
        };
        let open = Attributes { mode: 0o755, ..Attributes::default() };
        for (list, others) in [
            (with(&[0], 0o7), 0),
            (with(&[0o7, 0o4], 0o7), 0o4),
            (with(&[0o7], 0o1), 0o1),
            (with(&[0o7], 0o7), 0o5),
        ] {
            for joined in [list.clone().joined_to(&open), open.clone().joined_to(&list)] {
                assert_eq!(joined.mode, 0o700 | others);
                assert_eq!(joined.xattrs.lists(), Lists::default());
            }
            assert_eq!(list.clone().joined_to(&list), list, "equal lists stay");
        }
    }

    #[test]
    fn a_vector_drops_the_oldest_node_beyond_its_bound() {
        let nodes = u64::try_from(VECTOR_NODES_MAX).unwrap() + 1;
        let all = (1..=nodes).rev().fold(VersionVector::default(), |vector, node| {
            vector.bumped(NodeId::new(node), Index::new(1000 - node))
        });
        assert_eq!(all.0.len(), VECTOR_NODES_MAX);
        assert_eq!(all.get(NodeId::new(nodes)), Index::ZERO, "it was the first to change it");
        assert_eq!(all.get(NodeId::new(1)), Index::new(999));
    }

    #[test]
    fn a_mark_is_no_counter_and_ends_with_the_next_change() {
        let nodes = 1..=u64::try_from(VECTOR_NODES_MAX).unwrap();
        let plain = nodes.fold(VersionVector::default(), |vector, node| {
            vector.bumped(NodeId::new(node), Index::new(node))
        });
        let marked = plain.clone().marked(Some(u64::MAX));
        assert_eq!((marked.mark(), marked.0.len()), (Some(u64::MAX), VECTOR_NODES_MAX));
        assert!(plain.covers(&marked) && plain.joined(&marked) == plain);
        assert_eq!(marked.bumped(NodeId::new(1), Index::new(99)).mark(), None);
    }

    #[test]
    fn ids_sort_as_numbers_and_come_back() {
        let id = |epoch, index, ordinal| FileId { epoch, index: Index::new(index), ordinal };
        let ids = [FileId::ROOT, id(0, 1, 0), id(0, 1, u32::MAX), id(0, u64::MAX, 0), id(1, 0, 9)];
        assert!(ids.is_sorted() && ids.is_sorted_by_key(|id| id.to_number()));
        for id in ids {
            assert_eq!(FileId::from_number(id.to_number()), id);
        }
    }
}
