//! The supervisor pauses all of a service, only when it must, and never leaves it paused.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::process::Child;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use pickbox_base::threads::start_detached;
use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_types::cuts::{OpenInode, PauseMessage, PauseStep, WriteAccess};
use rustix::process::{Pid, Signal, kill_process};

use super::services::{own, stop};
use crate::locks::{await_file, finish, start};

/// Appends to the file `$1` until this script is removed. Only SIGKILL ends it sooner.
const TICKER: &str =
    r#"trap '' HUP TERM; exec >>"$1" 2>&-; while [ -e ticker ]; do echo; sleep 0.01; done"#;
/// Runs a command where it finds no cgroups.
const WITHOUT_CGROUPS: &str =
    r#"unshare -m sh -c 'mount -t tmpfs none /sys/fs/cgroup && exec "$@"' -"#;

/// A service whose pauses the test asks for, so that a fault can hit one. Its other requests reach the first node.
struct Puppet<'a> {
    cluster: &'a Cluster,
    owner: Child,
    steps: Receiver<(PauseStep, TcpStream)>,
    /// The connection of the last step.
    asking: Option<TcpStream>,
    /// The file of its ticker.
    ticks: String,
}

fn relay(
    client: &TcpStream,
    node: SocketAddr,
    steps: &Sender<(PauseStep, TcpStream)>,
) -> io::Result<()> {
    let mut node = TcpStream::connect(node)?;
    let (mut from, mut to) = (node.try_clone()?, client.try_clone()?);
    start_detached("answers", move || {
        _ = io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both));
    })?;
    for line in BufReader::new(client).lines().map_while(Result::ok) {
        match line.strip_prefix("SERVICE PAUSE ") {
            Some(json) => {
                _ = steps
                    .send((serde_json::from_str::<PauseMessage>(json)?.step, client.try_clone()?));
            }
            None => node.write_all((line + "\n").as_bytes())?,
        }
    }
    node.shutdown(Shutdown::Write)
}

impl<'a> Puppet<'a> {
    /// Starts a command with a detached ticker, in a directory of its own.
    fn start(cluster: &'a Cluster, launcher: &str, flags: &str) -> Self {
        let (listener, (sender, steps)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
        let (address, node) = (listener.local_addr().unwrap(), cluster.daemon(0).admin_address());
        let accept = move || {
            for client in listener.incoming().flatten() {
                let sender = sender.clone();
                start_detached("requests", move || _ = relay(&client, node, &sender)).unwrap();
            }
        };
        start_detached("relay", accept).unwrap();
        let directory = address.port().to_string();
        let ticks = format!("{directory}/ticks");
        fs::create_dir(cluster.path(0, &directory)).unwrap();
        cluster.write(0, &ticks, "");
        fs::write(cluster.root().join("ticker"), TICKER).unwrap();
        let script = format!(
            r#"exec {launcher} "$P" own --addr {address} "$F/{directory}" --ttl 5m {flags} -- \
               sh -c 'trap "" HUP; setsid sh ticker "$F/{ticks}" & wait'"#
        );
        let mut puppet =
            Self { cluster, owner: start(cluster, 0, &script), steps, asking: None, ticks };
        assert!(matches!(puppet.next(), PauseStep::Ready { open, .. } if open.is_empty()));
        puppet.answer(r#""run""#);
        puppet.await_tick();
        puppet
    }

    fn next(&mut self) -> PauseStep {
        let (step, asking) = self.steps.recv_timeout(Duration::from_mins(1)).unwrap();
        self.asking = Some(asking);
        step
    }

    fn answer(&mut self, json: &str) {
        self.asking.take().unwrap().write_all(format!("OK {json}\n").as_bytes()).unwrap();
    }

    /// Asks for pauses until the supervisor reports one, which lasts until the next answer.
    fn pause(&mut self) -> Vec<OpenInode> {
        for _ in 0..60 {
            match self.next() {
                PauseStep::Paused { open, .. } => return open,
                PauseStep::Ready { .. } => self.answer(r#"{"pause":1}"#),
                _ => self.answer(r#""run""#),
            }
        }
        panic!("the service was never paused");
    }

    fn was_whole(&mut self) -> bool {
        let PauseStep::Resumed { is_whole, .. } = self.next() else {
            panic!("the pause has not ended")
        };
        self.answer(r#""run""#);
        is_whole
    }

    fn file(&self) -> fs::Metadata {
        self.cluster.path(0, &self.ticks).metadata().unwrap()
    }

    fn await_tick(&self) {
        let before = self.file().len();
        self.cluster.await_that("a running service", |_| self.file().len() > before);
    }

    fn assert_whole_pause(&mut self) {
        let open = self.pause();
        let before = self.file();
        assert!(open.contains(&OpenInode { ino: before.ino(), access: WriteAccess::Appends }));
        std::thread::sleep(Duration::from_millis(200));
        assert_eq!(self.file().len(), before.len());
        self.answer(r#""run""#);
        assert!(self.was_whole());
        self.await_tick();
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.owner), signal).unwrap();
    }

    /// Ends the service, and returns the messages of its supervisor.
    fn end(self) -> String {
        fs::remove_file(self.cluster.root().join("ticker")).unwrap();
        String::from_utf8(self.owner.wait_with_output().unwrap().stderr).unwrap()
    }
}

/// The first uses the freezer if this host offers one.
fn launchers() -> &'static [&'static str] {
    if lacks(&[ROOT]) { &[""] } else { &["", WITHOUT_CGROUPS] }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_pause_stops_a_detached_process_and_ends_when_its_supervisor_and_guard_are_killed() {
    if lacks(&["pgrep"]) {
        return;
    }
    let cluster = Cluster::start(3);
    for launcher in launchers() {
        let mut puppet = Puppet::start(&cluster, launcher, "--max-pause 1m");
        puppet.assert_whole_pause();
        puppet.pause();
        let kill = format!("kill -9 $(pgrep -P {0} -f ^pickbox-guard) {0}", puppet.owner.id());
        finish(start(&cluster, 0, &kill), 0, "");
        puppet.await_tick();
        let said = puppet.end();
        assert_eq!(said.matches("is paused with").count(), 1, "{said}");
        assert!(launcher.is_empty() || said.contains("with SIGSTOP"), "{said}");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_pause_ends_and_does_not_count_if_the_daemon_or_the_supervisor_falls_silent() {
    let cluster = Cluster::start(3);
    for launcher in launchers() {
        let mut puppet = Puppet::start(&cluster, launcher, "--max-pause 500ms");
        puppet.pause();
        assert!(!puppet.was_whole());
        puppet.await_tick();
        puppet.pause();
        puppet.signal(Signal::STOP);
        puppet.await_tick();
        puppet.answer(r#""run""#);
        puppet.signal(Signal::CONT);
        assert!(!puppet.was_whole());
        puppet.end();
    }
}

/// As under Docker, the container is no descendant of the command.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn cuts_are_off_until_the_container_is_found_by_its_mount() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let mut puppet = Puppet::start(&cluster, "", "--max-pause 1m --kill true");
    while puppet.next() != PauseStep::Unable {
        puppet.answer(r#"{"pause":1}"#);
        assert!(!puppet.was_whole());
    }
    puppet.answer(r#""run""#);
    let script = format!(
        r#">volume; exec unshare -m sh -c 'mount --bind "$F/{}" volume && >mounted && exec sh ticker volume'"#,
        puppet.ticks
    );
    let container = start(&cluster, 0, &script);
    await_file(&cluster, "mounted");
    puppet.assert_whole_pause();
    let said = puppet.end();
    assert!(
        said.contains("no container on this host") && said.contains("its containers are paused"),
        "{said}"
    );
    finish(container, 0, "");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_idle_service_is_not_paused_and_the_flags_reach_the_cluster() {
    let cluster = Cluster::start(3);
    let cuts = || cluster.status(0).unwrap().writers.remove(0).cuts;
    let await_record = |part: &str| {
        cluster.await_that(part, |it| it.ask(0, "SERVICE LIST").unwrap().contains(part));
    };
    let service = r#"exec 3>>"$F/app/log"; echo line >&3; exec sleep 600"#;
    let owner = own(&cluster, 0, "--no-readers", service);
    cluster.await_content("app/log", "line\n");
    await_record(r#""without_readers":["node1"]"#);
    cluster.await_that("three seconds without a pause", |_| {
        let before = cuts().map_or(0, |it| it.pauses);
        std::thread::sleep(Duration::from_secs(3));
        before > 0 && cuts().is_some_and(|it| it.pauses == before)
    });
    stop(owner);
    let owner = own(&cluster, 0, "--no-cuts", "exec sleep 600");
    cluster.await_content("app/turns", "0\n0\n");
    await_record(r#""without_readers":[]"#);
    assert_eq!(cuts(), None);
    stop(owner);
    finish(own(&cluster, 0, "--max-pause 0", "true"), 64, "--no-cuts");
}
