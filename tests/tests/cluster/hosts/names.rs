//! Nodes that are known by host names, and clusters whose addresses all change.

use std::net::Ipv4Addr;
use std::time::Duration;

use pickbox_support::clock;
use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::name_server::NameServer;
use pickbox_tests::cluster::{Cluster, MirrorProcess, env_number, tool_program};

/// The time from the start of the daemons to a commit that `make test-names` allows.
const COMMIT_WITHIN: Duration = Duration::from_secs(10);

fn name(node: usize) -> String {
    format!("web{}.test", node + 1)
}

/// Three nodes that know each other by name only.
fn named_cluster() -> (Cluster, NameServer) {
    let mut cluster = Cluster::start_on_hosts(0);
    let server = NameServer::start(&cluster.add_host(), cluster.root());
    for node in 0..3 {
        cluster.prepare_node();
        server.set(&name(node), &[cluster.host(node).address]);
        let daemon = cluster.daemon_mut(node);
        (daemon.host_name, daemon.launcher) = (Some(name(node)), server.launcher());
        // The token has the name of the first node.
        daemon.entry.retain(|flag| !flag.starts_with("--join"));
        cluster.restart(node);
        cluster.await_members();
    }
    (cluster, server)
}

fn stop_all(cluster: &mut Cluster) {
    for node in cluster.running() {
        cluster.terminate(node);
    }
}

/// Gives each of these hosts the address of the one `by` places after it.
fn permute(cluster: &mut Cluster, nodes: &[usize], by: usize) {
    let mut addresses: Vec<Ipv4Addr> = nodes.iter().map(|it| cluster.host(*it).address).collect();
    addresses.rotate_left(by);
    for (node, address) in nodes.iter().zip(addresses) {
        cluster.daemon_mut(*node).host.as_mut().unwrap().move_to(address);
    }
}

fn publish(cluster: &Cluster, server: &NameServer) {
    for node in 0..cluster.count() {
        server.set(&name(node), &[cluster.host(node).address]);
    }
}

fn await_commit(cluster: &Cluster, node: usize, path: &str) {
    cluster.await_that("a write commits", |cluster| {
        cluster.forward_write(node, path, path.as_bytes()).starts_with("OK")
    });
}

fn await_listed(cluster: &Cluster, address: impl Fn(usize) -> String) {
    let wanted: Vec<String> = (0..cluster.count()).map(address).collect();
    cluster.await_that("all are listed and connected", |cluster| {
        (0..cluster.count()).all(|node| {
            cluster.status(node).is_some_and(|report| {
                let connected = report.members.iter().filter(|member| member.connected);
                let mut listed: Vec<_> = connected.map(|it| (&it.node_id, &it.address)).collect();
                listed.sort();
                listed.into_iter().map(|(_, address)| address).eq(&wanted)
            })
        })
    });
}

/// What the tool prints on a node's host.
fn tool(cluster: &Cluster, node: usize, words: &[&str]) -> String {
    let daemon = cluster.daemon(node);
    let mut command = cluster.host(node).command();
    command.args(&daemon.launcher).arg(tool_program()).args(words);
    let output = command.arg("--addr").arg(daemon.admin_address().to_string()).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// `make test-names` sets `ROUNDS`, and then the time counts too.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_cluster_with_names_forms_again_after_its_addresses_are_permuted() {
    if !are_wanted() {
        return;
    }
    let (mut cluster, server) = named_cluster();
    let (rounds, mut slowest) = (env_number("ROUNDS", 2), Duration::ZERO);
    for round in 0..rounds {
        stop_all(&mut cluster);
        permute(&mut cluster, &[0, 1, 2], 1 + usize::from(round % 3 == 2));
        publish(&cluster, &server);
        let (began, path) = (clock::now(), format!("round{round}"));
        (0..3).for_each(|node| cluster.restart(node));
        await_commit(&cluster, round % 3, &path);
        slowest = slowest.max(clock::now() - began);
        cluster.await_content(&path, &path);
    }
    println!("{rounds} rounds; the slowest took {slowest:.2?} from the start to a commit");
    assert!(std::env::var_os("ROUNDS").is_none() || slowest <= COMMIT_WITHIN);
    await_listed(&cluster, |node| format!("{}:8001", name(node)));
    // Large files have connections of their own.
    cluster.write(1, "large", vec![7; 1 << 20]);
    cluster.await_content("large", vec![7; 1 << 20]);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_hanging_name_server_causes_no_election_and_one_name_holds_up_no_other() {
    if !are_wanted() {
        return;
    }
    let (mut cluster, server) = named_cluster();
    let leader = cluster.leader();
    let (other, gone) = ((leader + 1) % 3, (leader + 2) % 3);
    let term = cluster.status(leader).unwrap().term;
    server.hang_on(&[0, 1, 2].map(name));
    cluster.kill(gone);
    // Both nodes ask for two kinds of addresses, and again when that has timed out.
    cluster.await_that("look-ups time out", |_| server.unanswered() >= 8);
    await_commit(&cluster, other, "while it hangs");
    assert_eq!([leader, other].map(|node| cluster.status(node).unwrap().term), [term; 2]);

    stop_all(&mut cluster);
    permute(&mut cluster, &[leader, other], 1);
    for node in [leader, other] {
        // Nothing listens at the first address.
        server.set(&name(node), &[server.address(), cluster.host(node).address]);
    }
    server.hang_on(&[name(gone)]);
    cluster.restart(leader);
    cluster.restart(other);
    await_commit(&cluster, other, "while one name hangs");
}

/// The sandbox of a root daemon knows only the file that was there at its start.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn names_are_found_after_resolv_conf_is_replaced() {
    if !are_wanted() {
        return;
    }
    let (mut cluster, server) = named_cluster();
    stop_all(&mut cluster);
    server.configure(Ipv4Addr::LOCALHOST);
    (0..3).for_each(|node| cluster.restart(node));
    cluster.await_that("each node says that look-ups fail", |cluster| {
        (0..3).all(|node| cluster.daemon(node).log_text().contains("cannot look up web"))
    });
    let said = tool(&cluster, 0, &["doctor"]);
    assert!(said.contains("getent hosts web1.test"), "{said}");
    server.configure(server.address());
    await_commit(&cluster, 0, "found");
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_name_that_leads_to_loopback_does_not_replace_a_token() {
    if !are_wanted() {
        return;
    }
    let mut cluster = Cluster::start_on_hosts(0);
    let server = NameServer::start(&cluster.add_host(), cluster.root());
    server.set("near.test", &[Ipv4Addr::LOCALHOST]);
    cluster.prepare_node();
    let daemon = cluster.daemon_mut(0);
    (daemon.host_name, daemon.launcher) = (Some("localhost".to_owned()), server.launcher());
    cluster.restart(0);
    cluster.await_members();
    let mut command = cluster.host(0).command();
    command.args(server.launcher()).args(["timeout", "60"]).arg(&cluster.daemon(0).program);
    command.args(["--config=none", "--node-id=node2", "--port=8002", "--dashboard-port=0"]);
    command.args(["--advertise=near.test:8002", "--join=near.test:8001", "--data-dir"]);
    let output = command.arg(cluster.root().join("node2")).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("no valid join token"), "{said}");
    assert_eq!(cluster.status(0).unwrap().members.len(), 1);
}

/// First to addresses that nobody had, then to each other's. Only the first node's is told to the others.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_cluster_forms_again_by_corrected_settings() {
    if !are_wanted() {
        return;
    }
    let mut cluster = Cluster::start_on_hosts(3);
    let start = |cluster: &mut Cluster, node: usize| {
        if node > 0 {
            let join = format!("--join={}", cluster.daemon(0).peer_address());
            cluster.daemon_mut(node).entry = vec![join];
        }
        cluster.restart(node);
    };
    let await_formed = |cluster: &Cluster, path: &str| {
        await_commit(cluster, 2, path);
        await_listed(cluster, |node| cluster.daemon(node).peer_address().to_string());
        cluster.await_content(path, path);
    };
    stop_all(&mut cluster);
    for (node, last) in (0..3).zip(101..) {
        cluster.daemon_mut(node).host.as_mut().unwrap().move_to(Ipv4Addr::new(10, 77, 0, last));
    }
    start(&mut cluster, 0);
    cluster.await_that("status says what to set", |cluster| {
        tool(cluster, 0, &["status"]).contains("set join")
    });
    (1..3).for_each(|node| start(&mut cluster, node));
    await_formed(&cluster, "moved");

    stop_all(&mut cluster);
    permute(&mut cluster, &[0, 1, 2], 1);
    (0..3).for_each(|node| start(&mut cluster, node));
    await_formed(&cluster, "permuted");
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_mirror_changes_its_node_while_the_name_server_hangs_and_follows_new_addresses() {
    if !are_wanted() {
        return;
    }
    let (mut cluster, server) = named_cluster();
    let mut mirror = cluster.host(0).within(|| MirrorProcess::new(&cluster, "edge", "/"));
    let enter = cluster.host(2).command();
    let words = std::iter::once(enter.get_program()).chain(enter.get_args());
    mirror.launcher = words.map(|it| it.display().to_string()).chain(server.launcher()).collect();
    mirror.start(&[]);
    let await_mirrored = |cluster: &Cluster, path: &str| {
        await_commit(cluster, 1, path);
        cluster.await_that("the mirror has it", |_| mirror.folder.join(path).exists());
    };
    await_mirrored(&cluster, "first");
    await_mirrored(&cluster, "second");
    server.hang_on(&[0, 1, 2].map(name));
    // The first node made the token, so it is the one that is connected.
    cluster.kill(0);
    await_mirrored(&cluster, "while it hangs");

    stop_all(&mut cluster);
    for (node, last) in (0..3).zip(101..) {
        cluster.daemon_mut(node).host.as_mut().unwrap().move_to(Ipv4Addr::new(10, 77, 0, last));
    }
    publish(&cluster, &server);
    server.hang_on(&[]);
    (0..3).for_each(|node| cluster.restart(node));
    await_mirrored(&cluster, "moved");
}
