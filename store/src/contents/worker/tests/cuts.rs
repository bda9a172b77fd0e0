//! The files of cuts on real disks.

use std::fs;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;

use super::rig::{Cluster, bytes, name};
use crate::contents::{ContentCommand, CutCopy, OfferedFile, Ticket};

#[test]
fn a_copy_of_any_size_reaches_the_peer_and_the_history_of_a_writer_that_counts() {
    let mut cluster = Cluster::new(2);
    for (ticket, size) in (1..).zip([1, 5_000, 32_768, 300_000]) {
        let (data, copy) = (bytes(ticket, size), format!("t.draft.{ticket}"));
        fs::write(cluster.path(1, "staging").join(&copy), &data).unwrap();
        let expect = cluster.open(1, "staging").root().stat(&name(&copy)).unwrap();
        let file = OfferedFile::Cut {
            path: RelPath::new("f").unwrap(),
            copy: Some(CutCopy::Staged(name(&copy))),
        };
        cluster.offer_file(1, ticket, file, expect, 2);
        cluster.settle();
        cluster.assert_staged(2, &data);
        cluster.command(1, ContentCommand::End { ticket: Ticket(ticket), after: Index::new(1) });
        cluster.settle();
        let hash = ContentId::of(&data).to_string();
        assert!(fs::read(cluster.path(1, "history").join(&hash[..2]).join(&hash)).unwrap() == data);
    }
    assert_eq!(cluster.staging_names(1).len(), 4, "the copies belong to the engine");
}
