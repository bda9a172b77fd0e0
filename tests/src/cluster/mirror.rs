//! A mirror of a cluster: the process `pickbox mirror` and its directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, differences, read_whole_tree, tool_program};

/// One mirror. Its state is beside its directory.
#[derive(Debug)]
pub struct MirrorProcess {
    /// The mirror's directory.
    pub folder: PathBuf,
    /// Its state directory.
    pub state: PathBuf,
    /// The file with its token.
    pub token: PathBuf,
    /// A program, with its arguments, that starts it; empty for none.
    pub launcher: Vec<String>,
    name: String,
    /// The directory of the cluster's folder that it receives.
    source: String,
    log: PathBuf,
    child: Option<Child>,
}

impl MirrorProcess {
    /// A mirror of the directory `source` that has a token of the first node and is not started.
    #[must_use]
    pub fn new(cluster: &Cluster, name: &str, source: &str) -> Self {
        let host = cluster.root().join(name);
        fs::create_dir(&host).expect("a directory");
        let mirror = Self {
            folder: host.join("copy"),
            state: host.join(".copy.pickbox"),
            token: host.join("token"),
            launcher: Vec::new(),
            name: name.to_owned(),
            source: source.to_owned(),
            log: cluster.root().join(format!("{name}.log")),
            child: None,
        };
        mirror.new_token(cluster);
        mirror
    }

    /// Replaces its token.
    pub fn new_token(&self, cluster: &Cluster) {
        let _ = fs::remove_file(&self.token);
        let file = self.token.to_str().expect("UTF-8");
        cluster.assert_prints(
            0,
            &["token", "create", "--mirror", &self.source, "-o", file],
            0,
            &[],
        );
    }

    /// Starts it with these further flags, and with an empty log.
    pub fn start(&mut self, flags: &[&str]) {
        assert!(self.child.is_none(), "the mirror is running");
        let mut command = Command::new("env");
        command.args(&self.launcher).arg(tool_program()).arg("mirror").arg(&self.folder);
        command
            .args(["--node-id", &self.name, "--log-level", "debug", "--token-file"])
            .arg(&self.token);
        command.args(flags).stdin(Stdio::null()).stderr(File::create(&self.log).expect("a log"));
        self.child = Some(command.spawn().expect("pickbox"));
    }

    /// Waits until it has ended, and returns its exit code.
    pub fn await_exit(&mut self, cluster: &Cluster) -> Option<i32> {
        let child = self.child.as_mut().expect("a running mirror");
        cluster.await_that("the mirror ends", |_| child.try_wait().expect("a child").is_some());
        self.child.take()?.wait().expect("a child").code()
    }

    /// Sends it a signal, and returns its exit code.
    pub fn end(&mut self, signal: Signal) -> Option<i32> {
        let mut child = self.child.take()?;
        let _ = kill_process(Pid::from_child(&child), signal);
        child.wait().ok()?.code()
    }

    /// The id of its process, if it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// All that it has printed since its start.
    #[must_use]
    pub fn log_text(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The bytes of contents that it has fetched since its start.
    #[must_use]
    pub fn fetched_bytes(&self) -> u64 {
        let text = self.log_text();
        let lines = text.lines().filter(|line| line.contains("event=fetched"));
        lines.filter_map(|line| line.rsplit_once("bytes=")?.1.parse::<u64>().ok()).sum()
    }

    /// Waits until its directory is equal to this one, with owners and extended attributes.
    pub fn await_equal_to(&self, cluster: &Cluster, directory: &Path) {
        let expected = read_whole_tree(directory);
        cluster.await_that("the mirror is equal", |_| {
            self.folder.is_dir()
                && differences(&expected, &read_whole_tree(&self.folder)).is_empty()
        });
    }
}

impl Drop for MirrorProcess {
    fn drop(&mut self) {
        self.end(Signal::KILL);
        if std::thread::panicking() {
            let text = self.log_text();
            let lines: Vec<&str> = text.lines().collect();
            let end = lines.get(lines.len().saturating_sub(20)..).unwrap_or_default();
            eprintln!("{}:\n{}", self.log.display(), end.join("\n"));
        }
    }
}
