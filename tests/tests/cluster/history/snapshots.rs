//! `pickbox snapshot`, and the past as programs read it.

use std::fs;

use pickbox_admin::files::client::{Client, TreeWalk};
use pickbox_admin::node::Freshness;
use pickbox_tests::cluster::Cluster;
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, Depth};
use pickbox_types::record::Body;

/// The paths of a snapshot, each with its content if it is a file.
fn files(cluster: &Cluster, node: usize, name: &str) -> Vec<(String, Vec<u8>)> {
    let mut client = Client::new(vec![cluster.daemon(node).admin_address().into()]);
    let moment = client.moment(&At::Snapshot(name.parse().unwrap()), Freshness::Fresh).unwrap();
    let (mut walk, mut files) =
        (TreeWalk::new(&RelPath::root(), moment.index, Depth::All), Vec::new());
    while let Some(page) = walk.next_page(&mut client).unwrap() {
        for (path, entry) in page {
            let mut bytes = Vec::new();
            if let Body::File { size, content } = entry.body {
                client.content(size, content, &mut bytes).unwrap();
            }
            files.push((path.to_string(), bytes));
        }
    }
    files
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_snapshot_is_the_same_after_a_restart_and_on_a_later_node() {
    let mut cluster = Cluster::start(2);
    let large: Vec<u8> = (0..700_000_u32).flat_map(u32::to_le_bytes).collect();
    fs::create_dir(cluster.path(0, "site")).unwrap();
    cluster.write(0, "site/index", "one");
    cluster.write(0, "site/large", &large);
    // No flush: the command must wait for these files itself.
    cluster.assert_prints(0, &["snapshot", "create", "first"], 0, &["@first"]);
    cluster.assert_prints(1, &["snapshot", "create", "first"], 1, &["exists already"]);
    cluster.assert_prints(1, &["snapshot", "create", "12"], 64, &["must not be a number"]);
    cluster.await_converged();
    fs::rename(cluster.path(1, "site"), cluster.path(1, "old")).unwrap();
    cluster.write(1, "old/index", "two");
    fs::remove_file(cluster.path(1, "old/large")).unwrap();
    cluster.assert_prints(1, &["flush"], 0, &[]);
    cluster.await_converged();

    cluster.terminate(0);
    cluster.restart(0);
    cluster.await_members();
    let late = cluster.add_node();
    cluster.await_agreement();
    let expected = [("site", Vec::new()), ("site/index", b"one".to_vec()), ("site/large", large)];
    let expected = expected.map(|(path, bytes)| (path.to_owned(), bytes));
    for node in [0, 1, late] {
        assert!(files(&cluster, node, "first") == expected, "node{}", node + 1);
    }
    cluster.assert_prints(late, &["snapshot", "schedule", "--hourly", "2"], 0, &["2 hourly"]);
    cluster.assert_prints(0, &["snapshot", "list"], 0, &["first", "hourly-"]);
    cluster.assert_prints(0, &["snapshot", "schedule", "--daily", "999"], 1, &["at most 1000"]);
    cluster.assert_prints(0, &["snapshot", "delete", "@first"], 0, &["deleted"]);
    cluster.assert_prints(1, &["snapshot", "delete", "first"], 1, &["no snapshot named first"]);
}
