//! `pickbox lock` and `pickbox once`, as scripts, cron and people use them.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use pickbox_tests::cluster::{Cluster, OpenFile, env_number, tool_program};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::guarantees::files::noise;

/// A shell script for a node. `$F` is its folder, `$A` the flag with its address and `$P` the program. Files that the
/// test and the script share are in its working directory.
pub(crate) fn shell(cluster: &Cluster, node: usize, script: &str) -> Command {
    let mut command = Command::new("env");
    // The tests may have been started with signals ignored.
    command
        .args(["--default-signal", "sh", "-c", script])
        .current_dir(cluster.root())
        .process_group(0);
    command.env("A", format!("--addr={}", cluster.daemon(node).admin_address()));
    command.env("F", cluster.folder(node)).env("P", tool_program());
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

pub(crate) fn start(cluster: &Cluster, node: usize, script: &str) -> Child {
    shell(cluster, node, script).spawn().unwrap()
}

/// Waits for a script and checks its exit code and a part of its messages. Returns its output.
#[track_caller]
pub(crate) fn finish(script: Child, code: i32, message: &str) -> String {
    let Output { status, stdout, stderr } = script.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&stderr);
    assert!(status.code() == Some(code) && stderr.contains(message), "{status}: {stderr}");
    String::from_utf8(stdout).unwrap()
}

pub(crate) fn await_file(cluster: &Cluster, name: &str) {
    cluster.await_that(name, |cluster| cluster.root().join(name).exists());
}

/// The lock's path is only a name, and the file is too large to travel in the log.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn two_hosts_count_in_a_large_file_without_a_loss() {
    let rounds = env_number("PICKBOX_LOCK_ROUNDS", 5);
    let cluster = Cluster::start(3);
    let counter = |count: usize| [format!("{count}\n").into_bytes(), noise(1, 2_000_000)].concat();
    cluster.write(0, "counter", counter(0));
    cluster.assert_prints(0, &["flush"], 0, &[]);
    let script = format!(
        r#"for _ in $(seq {rounds}); do
             "$P" lock $A deploy -- sh -c 'cd "$F"; n=$(head -n 1 counter); sed -i "1s/.*/$((n + 1))/" counter' || exit
           done"#
    );
    for host in [0, 1].map(|node| start(&cluster, node, &script)) {
        finish(host, 0, "");
    }
    cluster.await_content("counter", counter(2 * rounds));
    assert_eq!(cluster.conflict_copies(""), Vec::<String>::new());
}

/// Each process of the first command ignores SIGTERM and holds a local `flock`, which the next command must get.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_command_is_gone_before_its_lock_expires_whatever_hangs() {
    let cluster = Cluster::start(3);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let hold = |node, name: &str| loop {
        let mut holder = start(
            &cluster,
            node,
            &format!(
                r#"exec "$P" lock $A --ttl 2 {name} -- flock {name} sh -c \
                     'trap "" TERM; timeout 600 sh -c "trap \"\" TERM; touch {name}.runs; sleep 600" & sleep 600'"#
            ),
        );
        let runs = || cluster.root().join(format!("{name}.runs")).exists();
        cluster.await_that("the command", |_| runs() || holder.try_wait().unwrap().is_some());
        // On a busy machine, so short a lock can be lost before the command starts.
        if runs() {
            return holder;
        }
        holder.wait().unwrap();
    };
    let frozen = hold(follower, "frozen");
    cluster.daemon(follower).freeze();
    let stopped = hold(leader, "stopped");
    kill_process(Pid::from_child(&stopped), Signal::STOP).unwrap();
    let mut killed = hold(leader, "killed");
    killed.kill().unwrap();
    killed.wait().unwrap();
    let next = |name| format!(r#""$P" lock $A {name} -- flock -n {name} true"#);
    for next in ["frozen", "stopped", "killed"].map(|name| start(&cluster, leader, &next(name))) {
        finish(next, 0, "");
    }
    kill_process(Pid::from_child(&stopped), Signal::CONT).unwrap();
    for holder in [frozen, stopped] {
        finish(holder, 1, "The command was killed");
    }
    cluster.daemon(follower).signal(Signal::CONT);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_command_outlives_a_restart_of_its_daemon_and_an_election() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let script = r#""$P" lock $A --ttl 5m a -- sh -c \
                      'touch runs; until [ -e go ]; do sleep 0.02; done; echo new > "$F/f"; touch ends'"#;
    let holder = start(&cluster, leader, script);
    await_file(&cluster, "runs");
    cluster.kill(leader);
    let other = cluster.leader();
    finish(start(&cluster, other, r#""$P" lock $A --wait 0 a -- true"#), 1, "(locked)");
    let next = start(&cluster, other, r#""$P" lock $A a -- cat "$F/f""#);
    fs::write(cluster.root().join("go"), "").unwrap();
    await_file(&cluster, "ends");
    cluster.restart(leader);
    finish(holder, 0, "");
    assert_eq!(finish(next, 0, ""), "new\n");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn scripts_keep_their_streams_signals_and_exit_codes() {
    let cluster = Cluster::start(1);
    let run = |script: &str, code, message| finish(start(&cluster, 0, script), code, message);
    let nested = r#"echo in | "$P" lock $A a -- "$P" lock $A b -- sh -c 'cat; echo $PICKBOX_LOCK | wc -w; exit 7'"#;
    assert_eq!(run(nested, 7, ""), "in\n2\n");
    run(r#""$P" lock $A a -- sh -c 'kill -USR1 0'"#, 128 + Signal::USR1.as_raw(), "");
    run(r#""$P" lock $A a -- ./missing"#, 1, "Cannot run ./missing");
    let masks = "grep -E '^Sig(Blk|Ign)' /proc/self/status";
    assert_eq!(
        run(&format!(r#"nohup "$P" lock $A a -- {masks}"#), 0, ""),
        run(&format!("nohup env {masks}"), 0, "")
    );
    let background = r#""$P" lock $A a -- sh -c '(until [ -e go ]; do sleep 0.02; done; echo alive) &'
                        touch go"#;
    assert_eq!(run(background, 0, ""), "alive\n");
    for (name, signal) in [("TERM", Signal::TERM), ("HUP", Signal::HUP), ("USR2", Signal::USR2)] {
        let script = format!(
            r#"exec "$P" lock $A --wait 0 a -- sh -c 'trap "exit 9" {name}; touch {name}; while :; do sleep 0.02; done'"#
        );
        let holder = start(&cluster, 0, &script);
        await_file(&cluster, name);
        let send = if signal == Signal::HUP { kill_process_group } else { kill_process };
        send(Pid::from_child(&holder), signal).unwrap();
        finish(holder, 9, "");
    }
    fs::create_dir(cluster.path(0, "logs")).unwrap();
    let _open = OpenFile::create(&cluster.path(0, "logs/open"));
    cluster
        .await_that("the open file", |it| it.status(0).is_some_and(|it| it.pending_parts.open > 0));
    run(
        r#""$P" lock $A --wait 0 a -- true"#,
        0,
        "warning: some changes are not on the other hosts",
    );
    run(r#""$P" lock $A logs -- true"#, 0, "logs/open");
    run(r#""$P" lock $A logs/open -- true"#, 1, "logs/open");
    run(r#"mkdir "$F/b"; "$P" lock $A b -- sh -c 'echo hello > "$F/b/output"'"#, 0, "");
}

/// The first ticket is never used, and the waiter with the second one is killed.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn waiters_write_only_their_tickets_and_keep_their_order_across_a_restart() {
    let mut cluster = Cluster::start(1);
    let lock = |path: &str| -> u64 {
        cluster
            .ask(0, &format!("LOCK {path} 1h"))
            .unwrap()
            .replace("OK token ", "")
            .parse()
            .unwrap()
    };
    let token = lock("a");
    // The queue is named by the XXH3 of "queue a".
    let first = lock(".pickbox-state/locks/1faff26a58732c99/waiter");
    let script = |name| format!(r#"exec "$P" lock $A a -- sh -c 'echo {name} >> order'"#);
    let count = |it: &Cluster| it.ask(0, "LOCKS").unwrap().matches("token").count();
    let [mut killed, second, third] = [1, 2, 3].map(|number| {
        let waiter = start(&cluster, 0, &script(number));
        cluster.await_that("its ticket", |it| count(it) == 2 + number);
        waiter
    });
    killed.kill().unwrap();
    killed.wait().unwrap();
    finish(start(&cluster, 0, r#""$P" lock $A --wait 1 a -- true"#), 1, "(locked)");
    // Four tickets, one release, and a margin for the node's own entries.
    assert!(lock("b") <= first + 10);
    cluster.terminate(0);
    cluster.restart(0);
    let _ = cluster.leader();
    cluster.ask(0, &format!("UNLOCK a {token}")).unwrap();
    for waiter in [second, third, start(&cluster, 0, &script(4))] {
        finish(waiter, 0, "");
    }
    assert_eq!(fs::read_to_string(cluster.root().join("order")).unwrap(), "2\n3\n4\n");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_host_without_the_files_fails_and_leaves_the_job_to_another() {
    let cluster = Cluster::start_with(2, &["--hold-deletes=5,10"]);
    let run =
        |node, script: &str, code, message| finish(start(&cluster, node, script), code, message);
    run(0, r#"mkdir "$F/spool"; cd "$F/spool"; touch $(seq 30); "$P" flush $A"#, 0, "");
    let job = r#""$P" once $A --timeout 1 backup -- echo ran"#;
    let leaves_the_job = || assert_eq!(run(1, job, 1, "left to the other hosts"), "");

    run(1, r#""$P" lock $A spool -- sh -c 'rm "$F"/spool/*'"#, 1, "held: spool/");
    assert_eq!(run(1, &job.replace("once", "once --strict"), 1, "left to the other hosts"), "");
    run(1, r#""$P" reject $A node2-1 && "$P" pause $A"#, 0, "");
    run(0, r#"echo new | "$P" put $A new"#, 0, "");
    leaves_the_job();
    run(1, r#""$P" resume $A && "$P" wait $A && mv "$F" lost && mkdir "$F""#, 0, "");
    leaves_the_job();
    assert_eq!(run(1, r#""$P" lock $A spool -- echo ran"#, 1, "was not run"), "");
    assert_eq!(run(0, r#""$P" once $A backup -- cat "$F/new""#, 0, ""), "new\n");
}

/// An interactive shell under `script`, which gives it a terminal.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_command_at_a_terminal_can_be_read_from_suspended_and_interrupted() {
    let cluster = Cluster::start(1);
    let mut command = shell(&cluster, 0, "SHELL=/bin/sh exec script -qfc 'exec sh -i' screen");
    let mut terminal = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut keys = terminal.stdin.take().unwrap();
    let mut enter = |text: &str, file: &str, content: &str| {
        keys.write_all(text.as_bytes()).unwrap();
        let shows = |text: Vec<u8>| String::from_utf8_lossy(&text).contains(content);
        cluster.await_that(content, |it| fs::read(it.root().join(file)).is_ok_and(shows));
    };
    enter("\"$P\" lock $A --ttl 5m a -- sh -c 'echo ready > 1; exec cat >> 1'\n", "1", "ready");
    enter("first\n", "1", "first");
    enter("\x1a", "screen", "Stopped");
    enter("echo prompt > 2; fg\n", "2", "prompt");
    enter("second\n", "1", "second");
    enter("\x04echo code $? > 3\n", "3", "code 0");
    // The command reads the terminal first, and then the program that gets its output.
    let pipeline = "\"$P\" lock $A a -- sh -c 'read x; echo $x; until [ -s 4 ]; do sleep 0.02; done' | \
                    (read x; read y < /dev/tty; echo $x $y > 4); echo code $? > 5\none\ntwo\n";
    enter(pipeline, "4", "one two");
    enter("", "5", "code 0");
    enter("\"$P\" lock $A a -- sh -c 'echo ready > 6; exec sleep 600'\n", "6", "ready");
    enter("\x03", "screen", "^C");
    enter(
        "echo code $? > 7; \"$P\" lock $A --wait 0 a -- sh -c 'echo free >> 7'\n",
        "7",
        "code 130\nfree",
    );
    keys.write_all(b"exit 0\n").unwrap();
    finish(terminal, 0, "");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_key_runs_one_command_also_across_restarts_and_then_ends() {
    let mut cluster = Cluster::start(3);
    let job = r#"echo in | "$P" once $A 'a "key"/é' -- sh -c 'cat; exit 7'"#;
    let hosts = [0, 1, 2].map(|node| start(&cluster, node, job));
    let mut ends = hosts.map(|host| host.wait_with_output().unwrap()).map(|output| {
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    });
    ends.sort();
    let silent = (Some(0), String::new());
    assert_eq!(ends, [silent.clone(), silent, (Some(7), "in\n".to_owned())]);
    let short = r#""$P" once $A --for 1s short -- echo ran"#;
    assert_eq!(finish(start(&cluster, 0, short), 0, ""), "ran\n");
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.restart(node));
    let leader = cluster.leader();
    assert_eq!(finish(start(&cluster, leader, job), 0, ""), "");
    cluster
        .await_that("the end of the key", |it| finish(start(it, leader, short), 0, "") == "ran\n");
}

/// Runs a job through a relay. `change` gets each request, its answer and the number of claims so far, and returns the
/// answer to pass on, or nothing to drop the connection. Returns the ended job and its number of claims.
fn relayed_job(
    cluster: &Cluster,
    change: fn(&str, String, usize) -> Option<String>,
) -> (Child, usize) {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    relay.set_nonblocking(true).unwrap();
    let script = format!(r#""$P" once --addr {} key -- echo ran"#, relay.local_addr().unwrap());
    let mut job = start(cluster, 0, &script);
    let (claims, address) = (AtomicUsize::new(0), cluster.daemon(0).admin_address());
    let serve = &|client: TcpStream| {
        let node = TcpStream::connect(address).unwrap();
        let mut answers = BufReader::new(&node).lines();
        for line in BufReader::new(&client).lines().map_while(Result::ok) {
            (&node).write_all(format!("{line}\n").as_bytes()).unwrap();
            let answer = answers.next().unwrap().unwrap();
            claims.fetch_add(usize::from(line.starts_with("ONCE ")), Ordering::SeqCst);
            let Some(answer) = change(&line, answer, claims.load(Ordering::SeqCst)) else { break };
            (&client).write_all(format!("{answer}\n").as_bytes()).unwrap();
        }
    };
    std::thread::scope(|scope| {
        cluster.await_that("the end of the job", |_| {
            if let Ok((client, _)) = relay.accept() {
                scope.spawn(move || serve(client));
            }
            job.try_wait().unwrap().is_some()
        });
    });
    (job, claims.into_inner())
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_claim_whose_answer_is_lost_runs_the_command_once() {
    let (job, claims) = relayed_job(&Cluster::start(1), |line, answer, claims| {
        (claims != 1 || !line.starts_with("ONCE ")).then_some(answer)
    });
    assert_eq!((finish(job, 0, "").as_str(), claims), ("ran\n", 2));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_folder_that_fails_after_the_claim_runs_no_command() {
    let (job, _) = relayed_job(&Cluster::start(1), |line, answer, claims| {
        let fails = claims > 0 && line.starts_with("WAIT ");
        Some(if fails { "ERROR blocked: the folder is missing".to_owned() } else { answer })
    });
    assert_eq!(finish(job, 1, "no host runs the command"), "");
}
