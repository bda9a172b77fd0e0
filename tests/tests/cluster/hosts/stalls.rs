//! A member that answers, but gets no entries.

use pickbox_tests::cluster::Cluster;
use pickbox_tests::cluster::hosts::are_wanted;

/// Waits until a node reports that a member is late, with these words.
fn await_late(cluster: &Cluster, asked: usize, member: usize, words: &str) {
    let id = format!("late,member={}", cluster.daemon(member).name);
    cluster.await_that(words, |cluster| {
        let problems = cluster.status(asked).map_or_default(|report| report.reasons);
        problems.iter().any(|it| it.id().to_string() == id && it.text.contains(words))
    });
}

/// Small packets pass, so the member answers requests for its status, and does not know that it is behind.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_member_that_gets_no_entries_is_reported_with_the_cause() {
    if !are_wanted() {
        return;
    }
    let cluster = Cluster::start_on_hosts(3);
    cluster.await_converged();
    let leader = cluster.leader();
    let (other, stalled) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.network().drop_large_packets(cluster.host(stalled));
    // It fits into an entry, and stays larger than a packet when it is compressed.
    let upload: Vec<u8> = (0..5000_u32).flat_map(|it| it.wrapping_pow(7).to_le_bytes()).collect();
    cluster.write(other, "upload", &upload);
    for asked in [leader, other, stalled] {
        await_late(&cluster, asked, stalled, "MTU");
    }
    cluster.network().cut_between(cluster.host(leader), cluster.host(stalled));
    await_late(&cluster, other, stalled, "the leader cannot connect");
    cluster.network().heal();
    cluster.await_content("upload", &upload);
    cluster.await_problems(&[0, 1, 2], &[]);
}
