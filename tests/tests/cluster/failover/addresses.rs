//! `--address`, on hosts of their own.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Stdio};
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, Host, hosts, tool_program};
use pickbox_tests::needs::lacks;
use rustix::process::{Pid, Signal, kill_process};

use super::services::{await_service, stop};
use crate::locks::finish;

const ADDRESSES: [&str; 2] = ["10.77.0.100/24", "fd77::100/64"];
/// It cannot start without its addresses, and tells each client the number of its node.
const SERVER: &str = "
import select, socket, sys
servers = [socket.create_server(('10.77.0.100', 80)), socket.create_server(('fd77::100', 80), family=socket.AF_INET6)]
while True:
    for server in select.select(servers, [], [])[0]:
        with server.accept()[0] as client: client.sendall(sys.argv[1].encode())
";

fn ip(host: &Host, words: &str) -> String {
    let output = host.command().arg("ip").args(words.split(' ')).output().unwrap();
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn own(cluster: &Cluster, node: usize, addresses: &[&str]) -> Child {
    let mut command = cluster.host(node).command();
    command.arg(tool_program()).args([
        "own",
        "--addr",
        &cluster.daemon(node).admin_address().to_string(),
    ]);
    command.arg(cluster.path(node, "app")).args(addresses.iter().flat_map(|it| ["--address", it]));
    command.args(["--", "python3", "-c", SERVER, &node.to_string()]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn holders(cluster: &Cluster) -> Vec<usize> {
    let has = |node: &usize| ip(cluster.host(*node), "-o address").contains("100/");
    (0..3).filter(has).collect()
}

/// Waits until a client gets this node at both addresses. No other host may have them then.
fn await_served(cluster: &Cluster, client: &Host, node: usize) {
    for address in ["10.77.0.100:80", "[fd77::100]:80"] {
        let address: SocketAddr = address.parse().unwrap();
        let ask = || {
            let stream = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
            stream.set_read_timeout(Some(Duration::from_secs(5)))?;
            std::io::read_to_string(stream)
        };
        cluster
            .await_that("an answer", |_| client.within(ask).is_ok_and(|it| it == node.to_string()));
    }
    assert_eq!(holders(cluster), [node]);
    let brief = format!("Service app is up on node{} at 10.77.0.100", node + 1);
    let is_brief = |line: &str| line.starts_with(&brief) && line.ends_with(" and fd77::100.");
    cluster.await_that(&brief, |it| it.pickbox(node, &["status"]).0.lines().any(is_brief));
}

fn start() -> Option<(Cluster, Host)> {
    if !hosts::are_wanted() || lacks(&["python3"]) {
        return None;
    }
    let mut cluster = Cluster::start_on_hosts(3);
    let visitor = cluster.add_host();
    for (number, host) in (1..).zip((0..3).map(|it| cluster.host(it)).chain([&visitor])) {
        ip(host, &format!("address add fd77::{number}/64 dev eth0 nodad"));
    }
    // Without an announcement, the visitor would never ask again who has an address.
    ip(
        &visitor,
        "ntable change name arp_cache dev eth0 base_reachable 3600000 delay_probe 3600000",
    );
    ip(
        &visitor,
        "ntable change name ndisc_cache dev eth0 base_reachable 3600000 delay_probe 3600000",
    );
    std::fs::create_dir(cluster.path(0, "app")).unwrap();
    Some((cluster, visitor))
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_addresses_follow_a_move_a_lost_link_and_a_dead_supervisor() {
    let Some((cluster, visitor)) = start() else { return };
    let first = own(&cluster, 0, &ADDRESSES);
    await_served(&cluster, &visitor, 0);
    let mut second = own(&cluster, 1, &ADDRESSES);
    await_service(&cluster, "node1", &["node2"]);
    for (to, source) in [("10.77.0.2", "src 10.77.0.1 "), ("fd77::101", "src fd77::1 ")] {
        assert!(ip(cluster.host(0), &format!("route get {to}")).contains(source));
    }
    ip(cluster.host(0), "address delete 10.77.0.100/32 dev eth0");
    await_served(&cluster, &visitor, 0);

    ip(cluster.host(0), "address delete fd77::1/64 dev eth0");
    await_served(&cluster, &visitor, 1);
    await_service(&cluster, "node2", &[]);
    ip(cluster.host(0), "address add fd77::1/64 dev eth0 nodad");
    await_served(&cluster, cluster.host(0), 1);
    await_service(&cluster, "node2", &["node1"]);

    kill_process(Pid::from_child(&second), Signal::KILL).unwrap();
    second.wait().unwrap();
    await_served(&cluster, &visitor, 0);
    stop(first);
    assert_eq!(holders(&cluster), [0; 0]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_address_in_use_is_refused_and_one_that_differs_is_a_problem() {
    let Some((cluster, visitor)) = start() else { return };
    for (address, code, why) in [
        ("10.77.0.1/24", 64, "own address"),
        ("10.77.0.4/24", 1, "is in use"),
        ("fd77::4/64", 1, "is in use"),
        ("10.78.0.100/24", 64, "no link"),
    ] {
        finish(own(&cluster, 0, &[address]), code, why);
    }
    let first = own(&cluster, 0, &ADDRESSES);
    await_served(&cluster, &visitor, 0);
    // The writer now answers from two cards. Only a third answer is a conflict.
    cluster.network().add_card(cluster.host(0));
    ip(cluster.host(0), "address add 192.168.77.1/24 dev eth1");
    ip(&visitor, "link set eth0 address 02:00:00:00:00:04");
    ip(&visitor, "address add 10.77.0.100/32 dev eth0");
    finish(own(&cluster, 1, &ADDRESSES[..1]), 1, "is in use: 02:00:00:00:00:04 answers");
    ip(&visitor, "address delete 10.77.0.100/32 dev eth0");
    let second = own(&cluster, 1, &ADDRESSES[..1]);
    cluster.await_problems(&[2], &["standby-unfit,member=node2,directory=app"]);
    stop(second);
    stop(first);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_address_that_clients_may_not_reach_is_taken_with_a_warning() {
    let Some((cluster, visitor)) = start() else { return };
    // Like WireGuard's, this link has a network but no ARP.
    ip(cluster.host(0), "link add wg0 up arp off type veth peer name far");
    ip(cluster.host(0), "link set far up");
    ip(cluster.host(0), "address add 10.88.0.1/24 dev wg0");
    let owner = own(&cluster, 0, &[ADDRESSES, ["10.88.0.100/24", "10.77.9.100/16"]].concat());
    await_served(&cluster, &visitor, 0);
    kill_process(Pid::from_child(&owner), Signal::TERM).unwrap();
    let log = String::from_utf8(owner.wait_with_output().unwrap().stderr).unwrap();
    let warnings: Vec<_> = log.lines().filter(|it| it.contains("warning: ")).collect();
    let [tunnel, prefix] = warnings[..] else { panic!("{log}") };
    assert!(tunnel.contains("10.88.0.100 cannot follow") && tunnel.contains("wg0"), "{log}");
    assert!(prefix.contains("10.77.9.100 is outside") && prefix.contains("10.77.0.1/24"), "{log}");
}
