//! The witness of two servers: a member that votes and has no state machine.
//!
//! It is [opened](crate::open()) like any node, with a [token for a witness](crate::token::TokenKind::Witness), and
//! needs only the threads `consensus`, `log-writer` and `gate`. Its log applies and drops its blank entries by itself,
//! and delivers only roles and its end. `pickbox_raft_core` decides what it gets, and `consensus/witnessing.rs` what
//! the servers take from it.

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_raft_core::members::{Departed, Member, MemberRole, Members};

use crate::disk::{Disk, DiskResult, RealDisk};
use crate::net::Vouched;
use crate::roster;

/// The length of the segments of its log. Blank entries are small, and so may its disk be.
pub(crate) const SEGMENT_BYTES: u32 = 1024 * 1024;

/// Whether the disk of a witness lacks the room for the next two segments. Its writes do not show that, since they go
/// into a segment that it has already.
#[must_use]
pub fn is_disk_full(disk: &RealDisk) -> bool {
    disk.free_bytes().is_some_and(|free| free < 2 * u64::from(SEGMENT_BYTES))
}

/// Whether the witness with this state directory was dismissed by a server that founded the cluster anew.
///
/// # Errors
/// When the disk failed.
pub fn is_dismissed<D: Disk>(disk: &D) -> DiskResult<bool> {
    Ok(roster::load(disk)?.is_some_and(|stored| stored.at == Index::MAX))
}

/// The members that a witness trusts after the server `by` has dismissed it: only that one, so that it can ask again.
/// No entry is later than this list, so the log never replaces it. `None` if `by` is no server.
pub(crate) fn after_dismissal(members: &Members, by: NodeId) -> Option<Vouched> {
    let survivor = members.get(by).filter(|member| !member.id.is_witness())?;
    if members.peers().count() == 1 {
        // A repetition. The other servers must still learn that they are out, not that they are unknown.
        return Some(Vouched { at: Index::MAX, members: members.clone() });
    }
    let others = members.peers().filter(|member| member.id != by);
    let departed = others
        .filter_map(|member| Some(Departed { id: member.id, key: member.key?, at: Index::ZERO }));
    let members = Members {
        members: vec![Member { role: MemberRole::Voter, ..survivor.clone() }],
        next_id: members.next_id,
        epoch: members.epoch,
        departed: departed.collect(),
        ..Members::default()
    };
    Some(Vouched { at: Index::MAX, members })
}
