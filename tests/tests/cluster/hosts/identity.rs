//! Who a node is, wherever it is: its key.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use pickbox_tests::cluster::hosts::{Host, are_wanted};
use pickbox_tests::cluster::{Cluster, Daemon, Place};

fn has_alarm(cluster: &Cluster, node: usize, words: &str) -> bool {
    let alarms = cluster.status(node).map_or_default(|report| report.alarms);
    alarms.iter().any(|alarm| alarm.contains(words))
}

/// fault 20: a host gets another address; its node is known by its key and found there.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_node_is_known_at_another_address() {
    if !are_wanted() {
        return;
    }
    let mut cluster = Cluster::start_on_hosts(3);
    cluster.write(0, "before", "before");
    cluster.await_converged();
    for (moving, last) in [(cluster.leader(), 101), ((cluster.leader() + 1) % 3, 102)] {
        let number = cluster.member(moving, &cluster.daemon(moving).name).unwrap().number;
        cluster.terminate(moving);
        let host = cluster.daemon_mut(moving).host.as_mut().unwrap();
        host.move_to(Ipv4Addr::new(10, 77, 0, last));
        let (name, address) = {
            let daemon = cluster.daemon(moving);
            (daemon.name.clone(), daemon.peer_address().to_string())
        };
        cluster.restart(moving);
        cluster.await_that("all list the new address and reach it", |cluster| {
            (0..3).all(|node| {
                cluster.member(node, &name).is_some_and(|member| {
                    member.address == address && member.connected && member.number == number
                })
            })
        });
        let path = format!("from {name}");
        cluster.write(moving, &path, "moved");
        cluster.await_content(&path, "moved");
    }
    cluster.await_converged();
}

/// Who is connected with this host over TCP, as the host sees it (`proc_net_tcp(5)`: addresses in
/// hexadecimal, least byte first; 01 is ESTABLISHED).
fn connections_with(host: &Host, with: Ipv4Addr) -> usize {
    // Of the thread, which is on that host; /proc/net would be that of the process.
    let table = host.within(|| fs::read_to_string("/proc/thread-self/net/tcp").unwrap());
    let with = format!("{:08X}:", u32::from_le_bytes(with.octets()));
    let is_open = |line: &&str| {
        let mut words = line.split_whitespace().skip(2);
        words.next().is_some_and(|remote| remote.starts_with(&with)) && words.next() == Some("01")
    };
    table.lines().filter(is_open).count()
}

/// faults 70 and 82: a removed node is cut off at once, though it runs and would go on talking; it
/// says that it was removed, also after a restart, and nothing of it gets to the others or of them
/// to it.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_removed_node_is_cut_off_and_stays_out() {
    if !are_wanted() {
        return;
    }
    let mut cluster = Cluster::start_on_hosts(3);
    cluster.write(0, "before", "before");
    cluster.await_converged();
    let gone = (cluster.leader() + 1) % 3;
    let (asked, others) = (cluster.leader(), [(gone + 1) % 3, (gone + 2) % 3]);
    let (name, address) = (cluster.daemon(gone).name.clone(), cluster.host(gone).address);
    assert!(others.iter().all(|&node| connections_with(cluster.host(node), address) > 0));
    let answer = cluster.ask(asked, &format!("REMOVE {name}")).unwrap();
    assert!(answer.starts_with("OK"), "{answer}");
    cluster.await_that("its connections are cut", |cluster| {
        others.iter().all(|&node| connections_with(cluster.host(node), address) == 0)
    });
    let says_so = |cluster: &Cluster| {
        let removed = cluster.status(gone).is_some_and(|report| report.is_removed);
        removed && has_alarm(cluster, gone, "was removed")
    };
    cluster.await_that("it says that it was removed", says_so);
    cluster.terminate(gone);
    // Not even with the flags that once let it in.
    cluster.restart(gone);
    cluster.await_that("it says so after a restart too", says_so);
    cluster.write(gone, "of the removed", "x");
    cluster.write(asked, "of a member", "y");
    cluster.await_that("the others go on", |cluster| {
        others.iter().all(|&node| cluster.read(node, "of a member").is_some())
    });
    assert!(cluster.read(gone, "of a member").is_none(), "it hears nothing");
    assert!(others.iter().all(|&node| cluster.read(node, "of the removed").is_none()));
    assert!(others.iter().all(|&node| cluster.status(node).unwrap().members.len() == 2));
}

/// fault 66: a node of another cluster, at the address of a member, is not taken for it by anybody.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_node_of_another_cluster_is_no_member() {
    if !are_wanted() {
        return;
    }
    let mut cluster = Cluster::start_on_hosts(3);
    cluster.write(0, "ours", "ours");
    let tree = cluster.await_converged();
    let away = (cluster.leader() + 1) % 3;
    let (name, host) = (cluster.daemon(away).name.clone(), cluster.host(away).clone());
    cluster.terminate(away);
    // It has the host, the address and even the name.
    let place = Place::new();
    let mut theirs = Daemon::new(&place, away, 8001, 9001);
    theirs.host = Some(host.clone());
    theirs.entry = vec!["--bootstrap".to_owned()];
    theirs.start();
    cluster.await_that("it runs", |_| {
        let answer = theirs.door().ask("STATUS", Duration::from_secs(5));
        answer.is_ok_and(|answer| !answer.starts_with("ERROR starting"))
    });
    fs::write(theirs.folder.join("theirs"), "theirs").unwrap();
    cluster.await_that("it was tried and refused", |cluster| {
        let log = cluster.daemon(cluster.leader()).log_text();
        log.contains("key") && log.contains(&host.address.to_string())
    });
    assert!(!cluster.member(cluster.leader(), &name).unwrap().connected, "that is not {name}");
    let status = theirs.door().ask("MEMBERS", Duration::from_secs(5)).unwrap();
    assert!(status.starts_with("OK  1 member"), "{status}");
    assert!(theirs.folder.join("theirs").exists() && !theirs.folder.join("ours").exists());
    assert_eq!(cluster.await_converged(), tree, "nothing of theirs came in");
    theirs.signal(pickbox_tests::cluster::Signal::TERM);
    theirs.await_exit();
    cluster.restart(away);
    cluster.await_members();
    assert_eq!(cluster.await_converged(), tree);
    fs::remove_dir_all(place.root).unwrap();
}
