//! `examples/nginx` on three hosts under requests, while its configuration changes and runners and daemons are killed.
//! `make test-nginx` is the long form; `CHANGES` and `SEED` choose the run.
//!
//! Every tenth change is invalid, and so is the last. Pauses only spread the changes and kills over the steps of a
//! run: no assertion depends on their length, except that the last valid tree stands for the quiet time.

mod changes;
mod evidence;

use std::fs;
use std::sync::mpsc::channel;
use std::thread::{self, sleep};
use std::time::Duration;

use changes::Configuration;
use evidence::{Counts, LINK, has_rejected, judge, observe};
use pickbox_raft::disk::sim::Random;
use pickbox_support::clock;
use pickbox_tests::cluster::{Cluster, LOOK_AGAIN, env_number};
use pickbox_tests::needs::lacks;

use super::host::{KilledOnDrop, QUIET, WORKERS, WebHost};

const HOSTS: usize = 3;
const INVALID_EVERY: usize = 10;
const KILL_EVERY: usize = 3;
/// The next change waits at most this long for the hosts to activate a valid one.
const PACE_MAX: Duration = Duration::from_millis(1500);

/// Makes the changes and the kills.
struct Driver<'a> {
    cluster: &'a mut Cluster,
    hosts: &'a [WebHost],
    /// `None` while it is down.
    runners: Vec<Option<KilledOnDrop>>,
    random: Random,
    /// The configuration after the latest change, and after the latest valid one.
    latest: Configuration,
    valid: Configuration,
    deeds: Deeds,
}

/// What the driver did.
#[derive(Clone, Copy, Debug, Default)]
struct Deeds {
    invalid: usize,
    of_several_files: usize,
    killed_runners: usize,
    killed_daemons: usize,
}

impl Driver<'_> {
    fn below(&mut self, count: usize) -> usize {
        usize::try_from(self.random.below(u64::try_from(count).unwrap())).unwrap()
    }

    /// Sleeps for up to three quiet times.
    fn pause(&mut self) {
        sleep(QUIET * u32::try_from(self.below(300)).unwrap() / 100);
    }

    /// Waits until a node has the latest change, so that its own does not conflict with that.
    fn await_latest(&self, node: usize) {
        self.cluster.await_that("the latest change has arrived", |cluster| {
            Configuration::read(&cluster.path(node, "nginx")) == self.latest
                && cluster.ask(node, "WAIT").is_ok_and(|answer| answer.starts_with("OK"))
        });
    }

    /// Changes the files in a node's folder, in place or by renaming.
    fn write(&mut self, node: usize, next: &Configuration) {
        self.await_latest(node);
        let before = std::mem::replace(&mut self.latest, next.clone());
        let steps = before.steps_to(next);
        self.deeds.of_several_files += usize::from(steps.len() > 1);
        for (step, (path, text)) in steps.into_iter().enumerate() {
            // Often long enough for half of the change to be checked.
            if step > 0 && self.below(3) == 0 {
                self.pause();
            }
            let (path, new) =
                (self.cluster.path(node, "nginx").join(path), self.cluster.root().join("new"));
            match text {
                None => fs::remove_file(path),
                Some(text) if self.below(2) == 0 => fs::write(path, text),
                Some(text) => fs::write(&new, text).and_then(|()| fs::rename(&new, path)),
            }
            .unwrap();
        }
    }

    fn kill_runner(&mut self, node: usize) {
        self.deeds.killed_runners += 1;
        self.runners[node] = None;
    }

    fn kill_daemon(&mut self, node: usize) {
        self.deeds.killed_daemons += 1;
        self.cluster.kill(node);
    }

    fn restart_all(&mut self) {
        for (node, host) in self.hosts.iter().enumerate() {
            self.runners[node].get_or_insert_with(|| host.start_runner());
            if !self.cluster.daemon(node).is_running() {
                self.cluster.restart(node);
            }
        }
    }

    /// Kills the runner of a host, its daemon, or both. They stay down for up to three changes.
    fn kill(&mut self, turn: usize, writer: usize) {
        self.restart_all();
        self.pause();
        let node = self.below(HOSTS);
        if !turn.is_multiple_of(3) {
            self.kill_runner(node);
        }
        if turn % 3 != 1 {
            self.kill_daemon(node);
        }
        // The writer's daemon may not have sent the change yet.
        if node == writer || self.below(2) == 0 {
            self.restart_all();
        }
    }

    /// Gives the hosts that are up some time to activate the latest change.
    fn pace(&self) {
        let end = clock::now() + PACE_MAX;
        for node in self.cluster.running().into_iter().filter(|node| self.runners[*node].is_some())
        {
            while Configuration::read(&self.hosts[node].path(LINK)) != self.latest
                && clock::now() < end
            {
                sleep(LOOK_AGAIN);
            }
        }
    }

    fn change(&mut self, number: usize) {
        let running = self.cluster.running();
        let writer = running[self.below(running.len())];
        let is_valid = !number.is_multiple_of(INVALID_EVERY);
        if is_valid {
            self.valid = self.valid.changed(number, &mut self.random);
            self.write(writer, &self.valid.clone());
        } else {
            self.deeds.invalid += 1;
            let broken = self.valid.broken(number, &mut self.random);
            self.write(writer, &broken);
        }
        if number.is_multiple_of(KILL_EVERY) {
            self.kill(number / KILL_EVERY, writer);
        } else if self.below(2) == 0 {
            self.restart_all();
        }
        // Some changes come while the one before is being activated.
        match (is_valid, self.below(10)) {
            (_, 0) => self.pause(),
            (true, _) => self.pace(),
            (false, _) => sleep(QUIET * 3),
        }
    }

    /// A valid change and an invalid one, which the second host's runner and the third host's daemon both miss.
    fn finish(&mut self, last: usize) {
        self.restart_all();
        self.await_latest(0);
        self.kill_runner(1);
        self.kill_daemon(2);
        self.valid = self.valid.changed(last - 1, &mut self.random);
        self.write(0, &self.valid.clone());
        self.await_latest(1);
        sleep(QUIET * 3);
        self.deeds.invalid += 1;
        self.write(0, &self.valid.with_typo(last));
        self.await_latest(1);
        self.restart_all();
        for host in self.hosts {
            let what = format!("{} has the last valid tree", host.path(LINK).display());
            self.cluster.await_that(&what, |_| {
                has_rejected(host, &self.latest)
                    && Configuration::read(&host.path(LINK)) == self.valid
            });
            host.await_page(self.cluster, &self.valid.page());
            self.cluster
                .await_that("old workers end", |_| host.workers("run/nginx.pid") == WORKERS);
        }
    }
}

/// Hosts that record their checks and commands.
fn recording_hosts(cluster: &Cluster) -> Vec<WebHost> {
    let mut hosts = WebHost::all(cluster);
    for host in &mut hosts {
        let (programs, link) = (host.path("usr/local/bin"), host.path(LINK));
        let (programs, link) = (programs.display(), link.display());
        host.replace("--check '", "--check 'record check {} ");
        host.replace(
            "-- /usr/local/bin/",
            &format!("-- {programs}/record command {link} {programs}/"),
        );
    }
    hosts
}

/// Writes the first configuration, and waits until all hosts serve it.
fn begin(cluster: &Cluster, hosts: &[WebHost]) {
    fs::create_dir(cluster.path(0, "nginx/parts")).unwrap();
    for (path, text) in Configuration::default().steps_to(&Configuration::first()) {
        cluster.write(0, &format!("nginx/{path}"), text.unwrap());
    }
    for host in hosts {
        host.await_page(cluster, &Configuration::first().page());
        cluster.await_that("old workers end", |_| host.workers("run/nginx.pid") == WORKERS);
    }
}

/// Source: a bad change never goes live, and the service follows every good one.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn nginx_serves_only_checked_trees_while_runners_and_daemons_are_killed() {
    if lacks(&["nginx", "pgrep"]) {
        return;
    }
    let (changes, seed) = (env_number("CHANGES", 14).max(2), env_number("SEED", 1));
    let mut cluster = Cluster::start(HOSTS);
    let hosts = recording_hosts(&cluster);
    let (servers, runners) = super::nginx::install(&cluster, &hosts);
    begin(&cluster, &hosts);
    let mut driver = Driver {
        cluster: &mut cluster,
        hosts: &hosts,
        runners: runners.into_iter().map(Some).collect(),
        random: Random::new(u64::try_from(seed).unwrap()),
        latest: Configuration::first(),
        valid: Configuration::first(),
        deeds: Deeds::default(),
    };
    let observed: Vec<_> = thread::scope(|scope| {
        let start = |host| {
            let (running, end) = channel();
            (running, scope.spawn(move || observe(host, &end)))
        };
        let (running, observers): (Vec<_>, Vec<_>) = hosts.iter().map(start).unzip();
        (1..changes - 1).for_each(|number| driver.change(number));
        driver.finish(changes);
        drop(running);
        observers.into_iter().map(|observer| observer.join().unwrap()).collect()
    });
    let Driver { runners, valid, deeds, .. } = driver;
    drop((runners, servers));

    let mut counts = Counts::default();
    for (node, (host, observed)) in hosts.iter().zip(observed).enumerate() {
        judge(&cluster, node, host, observed, &mut counts);
        // As after a reboot, before Pickbox is up.
        let _nginx = host.start_nginx(&cluster);
        assert_eq!(host.get("/"), Ok(valid.page()));
    }
    println!(
        "seed {seed}: {changes} changes, {} invalid, {} of several files; {} runners and {} daemons killed",
        deeds.invalid, deeds.of_several_files, deeds.killed_runners, deeds.killed_daemons
    );
    println!(
        "on {HOSTS} hosts: {} checks passed and {} failed; {} commands, none overlapping",
        counts.passed_checks, counts.failed_checks, counts.commands
    );
    println!(
        "{} active trees, each checked on its host and equal to one of {} exports",
        counts.active_trees,
        counts.exports.len()
    );
    println!(
        "{} requests, none failed; they saw {} of the trees",
        counts.requests, counts.served_pages
    );
}
