//! One voter and one learner, which the admin promotes when the voter is lost.

use std::fs;
use std::process::{Child, Command, Stdio};

use pickbox_admin::status::MemberRole;
use pickbox_tests::cluster::{Cluster, hosts, tool_program};

use crate::failover::pinned::work;
use crate::failover::services::{await_service, stop};

/// Notes its start in `turns`, and runs each file `job`, as [`work`] expects.
const SERVICE: &str = r#"mkdir -p "$F/app"; echo "$0" >>"$F/app/turns"
    while sleep 0.05; do [ -e job ] && (cd "$F/app"; sh) <job && rm job; done"#;
const FIRST: &str = "echo 1 >control; for i in index data; do head -c 2M /dev/urandom >$i; done";
const SECOND: &str = "echo 2 | dd of=index conv=notrunc status=none; echo 2 >control; touch new";
/// The change of `data` takes minutes on the narrow link. The others may arrive.
const THIRD: &str = "echo 3 >control; head -c 16M /dev/urandom >data; rm new
    echo 3 | dd of=index conv=notrunc status=none";

fn own(cluster: &Cluster, node: usize) -> Child {
    let mut command = cluster.host(node).command();
    let address = cluster.daemon(node).admin_address().to_string();
    command.arg(tool_program()).args(["own", "--addr", &address]).arg(cluster.path(node, "app"));
    command.args(["--ttl", "10", "--max-pause", "3s", "--no-readers"]);
    command.args(["--", "sh", "-c", SERVICE, &node.to_string()]);
    command.current_dir(cluster.root()).env("F", cluster.folder(node));
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// The files of the service on a node.
fn files(cluster: &Cluster, node: usize) -> [Option<Vec<u8>>; 4] {
    ["control", "index", "data", "new"].map(|name| cluster.read(node, &format!("app/{name}")))
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_learner_that_lacks_the_last_cut_is_promoted_and_goes_on_from_the_one_before() {
    if !hosts::are_wanted() {
        return;
    }
    let mut cluster = Cluster::start_on_hosts(2);
    cluster.assert_prints(0, &["member", "demote", "node2"], 0, &[]);
    let mut first = own(&cluster, 0);
    work(&cluster, 0, FIRST);
    let standby = own(&cluster, 1);
    await_service(&cluster, "node1", &["node2"]);
    work(&cluster, 0, SECOND);
    cluster.assert_prints(1, &["wait"], 0, &[]);
    let whole = files(&cluster, 0);
    stop(standby);
    cluster.terminate(1);

    // The voter commits alone. The learner gets the log, but only some of the contents.
    work(&cluster, 0, THIRD);
    let committed = cluster.status(0).unwrap().commit_index;
    cluster.host(0).narrow(1);
    cluster.daemon_mut(1).start();
    cluster.await_that("the learner has the log", |it| {
        it.status(1).is_some_and(|it| it.applied_index >= committed)
    });
    cluster.host(0).crash();
    cluster.daemon_mut(0).await_exit();
    first.wait().unwrap();
    cluster.terminate(1);
    let mut recover = Command::new(tool_program());
    recover.args(["recover", "--force-new-cluster", "--state-dir"]).arg(&cluster.daemon(1).state);
    let output = recover.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster.restart(1);

    cluster.await_that("the problem names a cut", |it| {
        it.pickbox(1, &["status"]).0.contains("The newest cut that node2 has whole is")
    });
    let second = own(&cluster, 1);
    cluster.await_problems(&[1], &["service-down,directory=app"]);
    assert_eq!(cluster.member(1, "node2").unwrap().role, MemberRole::Voter);
    assert_eq!(fs::read(cluster.path(1, "app/turns")).unwrap(), b"0\n");
    cluster.assert_prints(1, &["service", "start", "app"], 0, &["app runs on node2"]);
    assert!(files(&cluster, 1) == whole, "the service has started on another state");
    work(&cluster, 1, "echo 4 >control");
    cluster.await_problems(&[1], &["no-standby,directory=app"]);
    stop(second);
}
