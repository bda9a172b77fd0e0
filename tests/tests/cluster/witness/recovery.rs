//! The server with the only current copy is lost.

use pickbox_tests::cluster::{Cluster, WITNESS};

use super::{admit_again, assert_ends, assert_not_elected, commit, recover};

const FORCE: &[&str] = &["--force-new-cluster"];

/// A stopped cluster but for the witness, in which the first server has gone on without the second.
fn with_second_server_behind() -> Cluster {
    let mut cluster = Cluster::start_with_witness();
    commit(&cluster, 0, "on both", "x");
    cluster.await_converged();
    cluster.await_ok();
    cluster.terminate(1);
    assert_ends(recover(&cluster.daemon(1).state, FORCE), 1, &["The majority is not lost"]);
    commit(&cluster, 0, "on one", "x");
    cluster.kill(0);
    cluster.await_witness("no leader");
    cluster
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_server_that_is_behind_is_not_elected_and_after_a_recovery_the_lost_one_is_not_either() {
    let mut cluster = with_second_server_behind();
    cluster.restart(1);
    assert_not_elected(&cluster, 1);
    cluster.terminate(1);
    let state = cluster.daemon(1).state.clone();
    assert_ends(recover(&state, &[]), 0, &["witness  3       witness", "went on without this one"]);
    assert_ends(recover(&state, &["--json"]), 0, &["\"witness\":true", "\"advice\":\"here\""]);
    cluster.kill_witness();
    assert_ends(recover(&state, FORCE), 1, &["nothing was changed", "--witness-lost"]);
    cluster.restart_witness();
    cluster.await_witness("no leader");

    // As if the command had crashed after the dismissal.
    let image = cluster.root().join("image");
    super::copy(&state, &image);
    assert_ends(recover(&image, FORCE), 0, &[]);
    cluster.await_witness("is out");
    cluster.kill_witness();
    cluster.restart_witness();
    cluster.await_witness("is out");
    assert_ends(recover(&state, FORCE), 0, &["token create --witness --node witness"]);

    let lost = recover(&cluster.daemon(0).state, &["--force-new-cluster", "--witness-lost"]);
    assert_ends(lost, 1, &["refuses to leave", "running, no leader"]);
    cluster.restart(0);
    assert_not_elected(&cluster, 0);
    cluster.kill(0);
    cluster.restart(1);
    commit(&cluster, 1, "after the recovery", "x");
    assert!(cluster.member(1, WITNESS).is_none() && cluster.read(1, "on both").is_some());
    cluster.terminate_witness();
    admit_again(&mut cluster, 1);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_server_recovers_without_a_witness_that_is_declared_lost() {
    let mut cluster = with_second_server_behind();
    cluster.kill_witness();
    let command = recover(&cluster.daemon(1).state, &["--force-new-cluster", "--witness-lost"]);
    assert_ends(command, 0, &["was not told of the recovery"]);
    cluster.restart(1);
    commit(&cluster, 1, "after the recovery", "x");
    // It learns only at this start that it is out.
    admit_again(&mut cluster, 1);
}
