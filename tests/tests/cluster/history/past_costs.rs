//! The work of a restore follows the change, not the size of the folder.

use pickbox_admin::files::client::Client;
use pickbox_admin::node::Freshness;
use pickbox_restore::restore::{LaterItems, Restore};
use pickbox_restore::{Obstacle, PastSource};
use pickbox_tests::cluster::Cluster;
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, ChangeQuery, ChangeScope, NotedPage, TreePage, TreeQuery};

use crate::support::scripts::change;

/// Counts the entries and changes that a node lists.
struct Counting {
    client: Client,
    listed: usize,
}

impl PastSource for Counting {
    type Error = Obstacle;

    fn tree(&mut self, query: &TreeQuery) -> Result<TreePage, Obstacle> {
        let page = self.client.tree(query).unwrap();
        self.listed += page.entries.len();
        Ok(page)
    }

    fn changes(&mut self, query: &ChangeQuery, scope: ChangeScope) -> Result<NotedPage, Obstacle> {
        let page = self.client.noted_changes(query, scope, Freshness::Fresh).unwrap();
        self.listed += page.notes.len();
        Ok(page)
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_restore_of_one_change_reads_no_more_in_a_larger_folder() {
    let cluster = Cluster::start(1);
    let listed = [300, 3_000].map(|count| {
        change(&cluster, 0, &format!("mkdir -p d; for n in {{1..{count}}}; do echo 1 >d/$n; done"));
        let mut client = Client::new(vec![cluster.daemon(0).admin_address().into()]);
        let at = client.moment(&At::Now, Freshness::Fresh).unwrap().index;
        change(&cluster, 0, "echo 2 >../new; mv ../new d/7");
        let now = client.moment(&At::Now, Freshness::Fresh).unwrap().index;
        let (path, mut node) = (&RelPath::root(), Counting { client, listed: 0 });
        let restore = Restore { path, at, later: LaterItems::Remove, lists_unchanged: false };
        let plan = restore.plan(&mut node, now).unwrap().unwrap();
        let changed = plan.tasks.iter().flat_map(|task| &task.changes);
        assert_eq!(changed.map(|it| it.path.to_string()).collect::<Vec<_>>(), ["d/7"]);
        node.listed
    });
    assert!(listed.iter().all(|count| *count < 20), "{listed:?}");
}
