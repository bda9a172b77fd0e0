//! Encodes the requests and responses between the engines of two nodes for callers outside the engine: the fuzzer,
//! tests of the format, and the loop that completes a node's status.

use pickbox_raft_core::ids::Index;
use pickbox_types::alarm::Alarm;
use pickbox_types::content_id::ContentId;
use pickbox_types::hook_status::HookStatus;
use pickbox_types::mirror_contact::MirrorContact;
use pickbox_types::name::RelPath;
use pickbox_types::node_status::{NodeStatus, OverdueWork, WorkKind};
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::HeldFiles;
use pickbox_types::why::{
    Disk, FileOnDisk, Kind, NodeFacts, PendingWork, Program, Reason, VersionSummary,
};

use crate::engine::cluster::pause_order::Order;
use crate::engine::cluster::peer_requests::{
    FlushOutcome, PeerRequest, PeerResponse, QUESTIONS_VERSION,
};
use crate::engine::peer_message::PeerMessage;

/// Reads the bytes of a request or response and encodes the result again, for the fuzzer. `None` if the bytes are
/// neither.
#[must_use]
pub fn reread(bytes: &[u8]) -> Option<Vec<u8>> {
    let message = match PeerMessage::read(bytes).ok()? {
        PeerMessage::Tell { version, number, told } => {
            // As a node does with each response that it receives.
            PeerMessage::Tell { version, number, told: told.bounded() }
        }
        message @ PeerMessage::Ask { .. } => message,
        _ => return None,
    };
    postcard::to_vec(&message).ok()
}

/// Examples of all requests and responses, as nodes send them.
#[must_use]
pub fn examples() -> Vec<Vec<u8>> {
    let version = QUESTIONS_VERSION;
    let number = 7;
    let index = Index::new(300);
    let path = RelPath::new("docs/a").unwrap_or_default();
    let reasons = vec![
        Reason::NotSeen,
        Reason::Blocked("docs".to_owned(), 1),
        Reason::Open { by: vec![Program { pid: 7, name: "vim".to_owned() }], hidden: true },
        Reason::Copies(vec!["a.conflict-node2-9".to_owned()]),
    ];
    let stands = FileOnDisk { kind: Kind::File, size: 3, mtime: -1, ino: 5, dev: 6 };
    let thing =
        VersionSummary { index: 3, kind: Kind::File, size: 3, sha256: Some("ab".repeat(32)) };
    let facts = NodeFacts {
        applied: 9,
        placed: 8,
        version: Some(thing),
        disk: Disk::AsAgreed(stands),
        reasons,
        pending: vec![PendingWork {
            reason: Reason::NotProposed,
            text: "waits".to_owned(),
            next_step_ms: Some(100),
            action: None,
        }],
    };
    let vitals = example_status(&path);
    let contents = vec![ContentId::of(b"a"), ContentId::of(b"b")];
    let asks = [
        PeerRequest::Placed { index, below: path.clone() },
        PeerRequest::Why { path },
        PeerRequest::NodeStatus,
        PeerRequest::Contents { contents: contents.clone() },
        PeerRequest::Order(Order {
            at_ms: 5,
            node: "node1".to_owned(),
            why: Some("look".to_owned()),
        }),
        PeerRequest::FolderMode,
        PeerRequest::MirrorSignsOff { name: "edge".to_owned() },
        PeerRequest::Approve { hold: "node2-1".to_owned() },
        PeerRequest::Reject { hold: "node2-1".to_owned() },
        PeerRequest::HeldFiles { hold: "node2-1".to_owned(), skip: 300 },
        PeerRequest::Flush { timeout_ms: 5_000 },
    ];
    let tells = [
        PeerResponse::Placed { index },
        PeerResponse::Waits { why: "a on node2: its content is on its way".to_owned() },
        PeerResponse::Blocked { why: "a on node2: immutable".to_owned() },
        PeerResponse::Why(Box::new(facts)),
        PeerResponse::Unknown,
        PeerResponse::NodeStatus(Box::new(vitals), 7),
        PeerResponse::Lacks { contents },
        PeerResponse::Ordered { at_ms: 5 },
        PeerResponse::FolderMode { mode: 0o750 },
        PeerResponse::Decided { count: 300 },
        PeerResponse::OverwritesDecided { count: 300 },
        PeerResponse::NoHold { why: "node2 has no hold node2-1".to_owned() },
        PeerResponse::HeldFiles(HeldFiles { paths: vec![RelPath::root()], more: true }),
        PeerResponse::Flush(FlushOutcome::Done(index)),
        PeerResponse::Flush(FlushOutcome::Partial(Box::default())),
    ];
    let ends = "old".parse().map(|name| PeerRequest::SnapshotEnds { name, before: index });
    let asks = asks.into_iter().chain(ends);
    let asks: Vec<_> =
        asks.map(|question| PeerMessage::Ask { version, number, question }).collect();
    let tells = tells.map(|told| PeerMessage::Tell { version, number, told });
    asks.iter().chain(&tells).filter_map(|message| postcard::to_vec(message).ok()).collect()
}

/// A status with the optional and nested parts filled in.
fn example_status(path: &RelPath) -> NodeStatus {
    let late =
        OverdueWork { for_ms: 12_000, what: WorkKind::Placing, detail: Some(path.to_string()) };
    let hook = HookStatus { name: "a".to_owned(), ..HookStatus::default() };
    let contact = MirrorContact { failing_hooks: vec![hook.clone()], ..MirrorContact::default() };
    let hooks = vec![HookStatus { path: Some(path.clone()), ..hook }];
    NodeStatus { late: Some(late), hooks, mirror_contacts: vec![contact], ..NodeStatus::default() }
        .with_alarms(vec![Alarm::new(ProblemKind::Stuck, "look")])
}

/// The response with the status of this node. `path_hash` is a hash of the folder's path, by which the asker counts the
/// hosts that have the folder elsewhere. `bounded` cuts the lists and texts, so that the response fits into a message.
#[must_use]
pub fn encode_node_status(number: u64, vitals: NodeStatus, path_hash: u64) -> Vec<u8> {
    let told = PeerResponse::NodeStatus(Box::new(vitals), path_hash).bounded();
    let message = PeerMessage::Tell { version: QUESTIONS_VERSION, number, told };
    // Encoding plain values does not fail; the receiver would drop an empty message.
    postcard::to_vec(&message).unwrap_or_default()
}
