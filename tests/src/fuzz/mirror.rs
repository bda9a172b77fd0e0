//! The mirror protocol: what a node reads from a mirror, and what a mirror reads from a node.

use pickbox_admin::mirror::{
    Changed, Chunk, Depth, FeedRefusal, FeedRequest, FilePart, Hello, ListQuery, ListedEntry,
    NodeAddress, OrderPage, OrderQuery, OrderedChange, Page, READ_BYTES_MAX, READ_PARTS_MAX,
    Response, Step, TopState, UntrackedFile, UntrackedPage, frame,
};
use pickbox_raft_core::ids::{ClusterId, Fingerprint, Index};
use pickbox_types::content_id::ContentId;
use pickbox_types::hook_status::HookStatus;
use pickbox_types::mirrors::MirrorReport;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Attributes, Body};

use super::world::is_path;

/// Takes the bytes as a stream, and as one message behind its right length.
pub(super) fn take(bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes();
    for stream in [bytes, &[&length, bytes].concat()] {
        let (mut requests, mut responses) = (stream, stream);
        while let Ok(request) = frame::read_request(&mut requests) {
            check_request(request);
        }
        while let Ok(response) = frame::read_response(&mut responses) {
            check_response(&response);
        }
    }
}

fn check_path(path: &RelPath) {
    assert!(is_path(path.as_bytes()), "{path:?} could leave a directory");
}

fn check_request(request: FeedRequest) {
    let mut again = Vec::new();
    frame::write_request(&mut again, &request).expect("it is no longer than it was");
    assert_eq!(frame::read_request(&mut again.as_slice()).ok().as_ref(), Some(&request));
    match request {
        FeedRequest::Hello
        | FeedRequest::Introduce { .. }
        | FeedRequest::Top(_)
        | FeedRequest::Preview
        | FeedRequest::IsForgotten { .. }
        | FeedRequest::SignOff
        | FeedRequest::Untracked(_)
        | FeedRequest::Confirm => {}
        FeedRequest::Strict(paths) => paths.iter().for_each(check_path),
        FeedRequest::Changes(query) => assert!(query.since <= query.until),
        FeedRequest::Next { report, .. } => {
            let kept = postcard::to_vec(&report.bounded()).expect("a report");
            assert!(kept.len() <= frame::REQUEST_BYTES_MAX / 2, "a node keeps little of a report");
        }
        FeedRequest::List(query) => {
            query.after.iter().chain([&query.path]).for_each(check_path);
            assert!(query.after.is_none_or(|after| after.is_within(&query.path)));
        }
        FeedRequest::Chunks { path, .. } => check_path(&path),
        FeedRequest::Read { parts, .. } => {
            let bytes: u64 = parts.iter().map(|part| u64::from(part.len)).sum();
            assert!(parts.len() <= READ_PARTS_MAX && bytes <= READ_BYTES_MAX.into());
            parts.iter().map(|part| &part.path).for_each(check_path);
        }
    }
}

fn check_response(response: &Response) {
    let mut again = Vec::new();
    frame::write_response(&mut again, response).expect("it is no longer than it was");
    assert_eq!(frame::read_response(&mut again.as_slice()).ok().as_ref(), Some(response));
    match response {
        Response::Step(Step { changed: Changed::Paths(paths), .. }) => {
            paths.iter().map(|(path, _)| path).for_each(check_path);
        }
        Response::Page(page) => {
            page.entries.iter().map(|entry| &entry.path).chain(&page.next).for_each(check_path);
        }
        Response::Changes(page) => {
            for change in &page.changes {
                match change {
                    OrderedChange::Edit(path) => check_path(path),
                    OrderedChange::Move { from, to, .. } => {
                        from.iter().chain(to).for_each(check_path);
                    }
                }
            }
        }
        _ => {}
    }
}

/// One message of each kind, and the requests as a stream.
pub(super) fn examples() -> Vec<Vec<u8>> {
    let (index, path) = (Index::new(300), RelPath::new("a/b").expect("a path"));
    let hook = HookStatus { name: "web".into(), path: Some(path.clone()), ..HookStatus::default() };
    let report =
        MirrorReport { problem: Some("full".into()), hooks: vec![hook], ..MirrorReport::default() };
    let after = Some(path.clone());
    let requests = [
        FeedRequest::Hello,
        FeedRequest::Introduce { run: 7 },
        FeedRequest::Changes(OrderQuery { since: index, until: index, after: None }),
        FeedRequest::Top(index),
        FeedRequest::Confirm,
        FeedRequest::IsForgotten { path: path.clone(), index },
        FeedRequest::SignOff,
        FeedRequest::Untracked(OrderQuery { since: index, until: index, after: None }),
        FeedRequest::Preview,
        FeedRequest::Strict(vec![path.clone(); 2]),
        FeedRequest::Next { have: Some(index), report },
        FeedRequest::List(ListQuery { path: RelPath::root(), index, depth: Depth::All, after }),
        FeedRequest::Chunks { path: path.clone(), index, from: 2 },
        FeedRequest::Read {
            index,
            parts: vec![FilePart { path: path.clone(), offset: 9, len: 70_000 }; 3],
        },
    ];
    let file = Body::File { size: 1, content: ContentId::of(b"x") };
    let entries = [file, Body::Directory, Body::Symlink { target: b"../c".to_vec() }]
        .map(|body| ListedEntry { path: path.clone(), body, attributes: Attributes::default() });
    let nodes = vec![NodeAddress { address: "node1:8001".into(), key: Fingerprint([7; 32]) }];
    let (cluster, directory) = (ClusterId([1; 16]), path.clone());
    let changes = vec![
        OrderedChange::Edit(path.clone()),
        OrderedChange::Move { index, from: None, to: Some(path.clone()) },
    ];
    let responses = [
        Response::Introduction { owners_by_number: true },
        Response::Changes(OrderPage { changes, next: None }),
        Response::Top(TopState::Renamed),
        Response::Confirmed,
        Response::IsForgotten(true),
        Response::Untracked(UntrackedPage {
            files: vec![UntrackedFile { path: RelPath::root(), content: None }],
            next: None,
        }),
        Response::Preview { index, owners: pickbox_admin::mirror::ClusterOwners::Kept },
        Response::Strict(vec![true, false]),
        Response::Hello(Hello { cluster, epoch: 1, name: "edge".into(), directory, nodes }),
        Response::Step(Step { index, changed: Changed::Paths(vec![(path.clone(), Depth::Zero)]) }),
        Response::Page(Page { entries: entries.into(), next: Some(path) }),
        Response::Chunks(vec![Chunk { len: 40_000, id: [3; 8] }]),
        Response::Bytes(b"bytes".to_vec()),
        Response::Working,
        Response::Refused(FeedRefusal::Busy),
    ];
    let mut stream = Vec::new();
    for request in &requests {
        frame::write_request(&mut stream, request).expect("a request");
    }
    let requests = requests.iter().map(postcard::to_vec);
    let messages = requests.chain(responses.iter().map(postcard::to_vec));
    messages.map(|bytes| bytes.expect("a message")).chain([stream]).collect()
}
