//! A service of a release outlasts the upgrade with its behaviour, and that release's client reads each later state.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use pickbox_types::cuts::CutMode;
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::{Cluster, tool_program};

/// It runs each file `job` in the directory of the service.
const SERVICE: &str = r#"while sleep 0.05; do [ -e job ] && (cd "$0"; sh) <job && rm job; done"#;
/// The commands that read the state of the cluster.
const READING: [&str; 10] = [
    "status",
    "status --json",
    "snapshot list",
    "held --all",
    "rule list",
    "why app/turn",
    "log app",
    "ls -l app",
    "top --once",
    "service list",
];

/// The supervisors of the service in `app`, on the first two nodes.
#[derive(Debug)]
pub(super) struct Service {
    former: PathBuf,
    supervisors: Vec<Child>,
}

impl Service {
    /// Starts it with the client of a release; `None` if the cluster is too small for it.
    pub(super) fn start(cluster: &Cluster, former: &Path) -> Option<Self> {
        (cluster.count() >= 3).then(|| {
            let mut service =
                Self { former: former.with_file_name("pickbox"), supervisors: Vec::new() };
            fs::create_dir(cluster.path(0, "app")).expect("a directory");
            service.supervise(cluster, &service.former.clone());
            work(cluster, "echo former >turn");
            service
        })
    }

    fn supervise(&mut self, cluster: &Cluster, program: &Path) {
        self.stop();
        for node in 0..2 {
            let mut own = Command::new(program);
            own.args([
                "own",
                "--ttl",
                "10m",
                "--addr",
                &cluster.daemon(node).admin_address().to_string(),
            ]);
            own.args(["app", "--", "sh", "-c", SERVICE]).arg(cluster.path(node, "app"));
            self.supervisors.push(
                own.current_dir(cluster.root())
                    .stdin(Stdio::null())
                    .stderr(Stdio::null())
                    .spawn()
                    .expect("pickbox"),
            );
            cluster.await_that("the service and its standby", |cluster| {
                let writer = cluster.status(0).and_then(|mut it| it.writers.pop());
                writer.is_some_and(|it| {
                    it.is_running && it.writer == "node1" && it.standbys.len() == node
                })
            });
        }
    }

    /// The standby goes first, so that it does not take over.
    fn stop(&mut self) {
        while let Some(mut supervisor) = self.supervisors.pop() {
            let _ = kill_process(Pid::from_child(&supervisor), Signal::TERM);
            let _ = supervisor.wait();
        }
    }

    /// After `finish-upgrade`: leads the service through the states of this version, and then retires it.
    pub(super) fn check_upgraded(mut self, cluster: &mut Cluster) {
        // The default counts a deletion only if it is a large share of the folder, which the writers have filled.
        cluster.daemon_mut(0).entry.push("--hold-deletes=25,1".to_owned());
        cluster.terminate(0);
        cluster.restart(0);
        cluster.await_members();
        work(cluster, "echo upgraded >>turn");
        cluster.await_content("app/turn", "former\nupgraded\n");
        self.supervise(cluster, &tool_program());
        work(cluster, "mkdir many; for i in $(seq 500); do echo $i >many/$i; done");
        cluster.await_that("cuts", |cluster| cut_mode(cluster) == Some(CutMode::On));
        cluster.assert_prints(0, &["rule", "set", "/app", "open=skip"], 0, &[]);
        self.read(cluster, "open=skip");
        work(cluster, "rm -r many");
        self.read(cluster, "is pinned");
        cluster.assert_prints(0, &["approve", "--all"], 0, &[]);
        cluster.assert_prints(0, &["service", "stop", "app"], 0, &[]);
        self.read(cluster, "app");
        self.stop();
        cluster.assert_prints(0, &["rule", "unset", "/app"], 0, &[]);
    }

    /// The former client understands all answers, and its status has this text.
    fn read(&self, cluster: &Cluster, text: &str) {
        for line in READING {
            let mut client = Command::new(&self.former);
            client
                .args(line.split(' '))
                .args(["--addr", &cluster.daemon(0).admin_address().to_string()]);
            let output = client.current_dir(cluster.root()).output().expect("the former client");
            let printed = String::from_utf8_lossy(&output.stdout);
            let is_verdict = output.status.code() == Some(1)
                && ["status", "held", "top", "why"].iter().any(|it| line.starts_with(it));
            let is_understood = output.status.success() || is_verdict && output.stderr.is_empty();
            assert!(
                is_understood && (line != "status" || printed.contains(text)),
                "{line}: {output:?}"
            );
        }
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.stop();
    }
}

fn cut_mode(cluster: &Cluster) -> Option<CutMode> {
    cluster.status(0)?.writers.pop()?.cut_mode()
}

/// Has the service run a script, and flushes its writer.
fn work(cluster: &Cluster, script: &str) {
    let [draft, job] = ["draft", "job"].map(|name| cluster.root().join(name));
    fs::write(&draft, script).and_then(|()| fs::rename(draft, &job)).expect("a job");
    cluster.await_that(script, |_| !job.exists());
    cluster.assert_prints(0, &["flush"], 0, &[]);
}
