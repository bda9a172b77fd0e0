//! Three hosts with disks of their own, each with a daemon and with `pickbox own` for the gallery. The third may be
//! a witness instead.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use pickbox_admin::ClusterVerdict;
use pickbox_support::clock;
use rustix::process::{Pid, Signal, kill_process};

use super::Setting;
use super::gallery::{self, DATABASE};
use super::ledger::Ledger;
use crate::cluster::{Cluster, LOOK_AGAIN, PATIENCE, PowerDisk};
use crate::sqlite_transactions::SqliteShell;

const HOSTS: usize = 3;
const ALL: [usize; HOSTS] = [0, 1, 2];
/// The host of the witness, if there is one.
pub(super) const WITNESS_HOST: usize = 2;
pub(super) const DIRECTORY: &str = "gallery";

#[derive(Debug)]
pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) disks: [PowerDisk; HOSTS],
    pub(super) ledger: Ledger,
    /// The hosts that have the folder.
    pub(super) servers: &'static [usize],
    owners: [Option<Child>; HOSTS],
    setting: Setting,
}

impl Site {
    pub(super) fn start(setting: Setting) -> Self {
        let disks: [_; HOSTS] = std::array::from_fn(|_| PowerDisk::boot());
        let servers: &[usize] = if setting.has_witness { &ALL[..WITNESS_HOST] } else { &ALL };
        let mut cluster = Cluster::start_on_hosts_in(servers.iter().map(|it| disks[*it].place()));
        if setting.has_witness {
            cluster.add_witness_in(&disks[WITNESS_HOST].place());
        }
        cluster.assert_prints(0, &["rule", "set", DIRECTORY, "hold=never"], 0, &[]);
        let ledger = Ledger::new(cluster.root().join("events"));
        Self { cluster, disks, ledger, servers, owners: Default::default(), setting }
    }

    pub(super) fn directory(&self, host: usize) -> PathBuf {
        self.cluster.path(host, DIRECTORY)
    }

    /// Starts `pickbox own`, unless it runs.
    pub(super) fn stand_by(&mut self, host: usize) {
        if self.owners[host].as_mut().is_some_and(|it| it.try_wait().expect("a child").is_none()) {
            return;
        }
        let Setting { program, ttl_s, journal_mode, .. } = &self.setting;
        let (root, directory) = (self.cluster.root(), self.directory(host));
        let log =
            File::options().append(true).create(true).open(root.join(format!("own{host}.log")));
        let words = ["own", &directory.to_string_lossy(), "--ttl", &ttl_s.to_string()];
        let mut command = self.cluster.tool(host, &words);
        command.arg("--").arg(program).args(["gallery", &host.to_string(), journal_mode]);
        command.arg(&directory).arg(root.join("events")).stderr(log.expect("a log"));
        self.owners[host] = Some(command.spawn().expect("pickbox"));
    }

    /// Stops `pickbox own`, and returns whether it has reported success.
    pub(super) fn retire(&mut self, host: usize) -> bool {
        let Some(mut owner) = self.owners[host].take() else { return false };
        if owner.try_wait().expect("a child").is_none() {
            kill_process(Pid::from_child(&owner), Signal::TERM).expect("a child");
        }
        owner.wait().expect("a child").success()
    }

    /// Ends all programs of a host without warning.
    pub(super) fn crash(&mut self, host: usize) {
        self.cluster.machine_host(host).crash();
        self.cluster.end_machine(host, Signal::KILL);
        self.retire(host);
    }

    /// Waits for something. Meanwhile it restarts `pickbox own` on these hosts, as a service manager would.
    pub(super) fn await_with(
        &mut self,
        hosts: &[usize],
        what: &str,
        is_so: impl Fn(&Self) -> bool,
    ) {
        let end = clock::now() + PATIENCE;
        loop {
            self.ledger.follow();
            if is_so(self) {
                return;
            }
            assert!(clock::now() < end, "it is not so that {what}\n{}", self.cluster.describe());
            for host in hosts {
                self.stand_by(*host);
            }
            std::thread::sleep(LOOK_AGAIN * 5);
        }
    }

    /// Whether a host shows the service as running, with all other servers as standbys.
    pub(super) fn is_ready(&self, host: usize) -> bool {
        let writers = self.cluster.status(host).map_or_default(|it| it.writers);
        writers
            .first()
            .is_some_and(|it| it.is_running && it.standbys.len() == self.servers.len() - 1)
    }

    /// Whether the third host is a witness.
    pub(super) fn has_witness(&self) -> bool {
        self.setting.has_witness
    }

    /// Waits until the server of the gallery says `OK`. Beside a witness, only then may any one machine fail.
    pub(super) fn await_ok(&mut self) {
        self.await_with(self.servers, "the status is OK", |it| {
            let status = it.ledger.starts().last().and_then(|start| it.cluster.status(start.host));
            status.is_some_and(|status| status.verdict == ClusterVerdict::Ok)
        });
    }

    /// The pictures that a host has set aside with their uploads.
    pub(super) fn recover(&self, host: usize) -> Vec<String> {
        let sets = fs::read_dir(self.cluster.daemon(host).state.join("discarded/writer"));
        let sets: Vec<_> = sets.into_iter().flatten().map(|it| it.expect("a set").path()).collect();
        let mut places: Vec<_> = sets.iter().map(|it| it.join("files").join(DIRECTORY)).collect();
        let mut rows: Vec<_> = places.iter().flat_map(|it| rows_of_copy(it)).collect();
        // An upload may have been sent before its row.
        places.push(self.directory(host));
        rows.retain(|name| places.iter().any(|place| gallery::has_upload(place, name)));
        rows
    }

    /// Deletes what a host has set aside, as its admin would.
    pub(super) fn clear(&self, host: usize) {
        let _ = fs::remove_dir_all(self.cluster.daemon(host).state.join("discarded/writer"));
    }
}

/// The rows of the database in a directory, read from a copy.
fn rows_of_copy(directory: &Path) -> Vec<String> {
    if !directory.join(DATABASE).exists() {
        return Vec::new();
    }
    let copy = tempfile::tempdir().expect("a directory");
    let script = format!(r#"cp "$0"/{DATABASE}* "$1""#);
    let copied = Command::new("sh").args(["-c", &script]).arg(directory).arg(copy.path()).status();
    assert!(copied.expect("sh").success());
    gallery::rows(&mut SqliteShell::open(&copy.path().join(DATABASE))).into_iter().collect()
}

impl Drop for Site {
    fn drop(&mut self) {
        for host in 0..HOSTS {
            if let Some(mut owner) = self.owners[host].take() {
                // Its guard ends the gallery.
                let _ = owner.kill();
                let _ = owner.wait();
            }
        }
    }
}
