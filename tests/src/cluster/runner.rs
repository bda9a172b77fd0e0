//! The hook runner of one node, with a directory of its own for definitions and state.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, Host, MirrorProcess, tool_program};

/// The hooks of one node, and the process `pickbox hook serve` that runs them.
#[derive(Debug)]
pub struct HookRunner {
    /// A program, with its arguments, that starts it; empty for none.
    pub launcher: Vec<String>,
    directory: PathBuf,
    address: String,
    log: PathBuf,
    host: Option<Host>,
    child: Option<Child>,
}

impl HookRunner {
    /// A runner that has no hooks and is not started.
    #[must_use]
    pub fn new(cluster: &Cluster, node: usize) -> Self {
        let daemon = cluster.daemon(node);
        Self {
            directory: cluster.root().join(format!("hooks-{}", daemon.name)),
            address: daemon.admin_address().to_string(),
            log: daemon.log.with_extension("hooks.log"),
            host: daemon.host.clone(),
            launcher: Vec::new(),
            child: None,
        }
    }

    /// The same for a mirror.
    #[must_use]
    pub fn of_mirror(mirror: &MirrorProcess) -> Self {
        Self {
            directory: mirror.folder.with_file_name("hooks"),
            address: format!("unix:{}", mirror.state.join("admin.sock").display()),
            log: mirror.folder.with_file_name("hooks.log"),
            host: None,
            launcher: Vec::new(),
            child: None,
        }
    }

    /// The value of `PICKBOX_HOOKS`.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The value of `--addr` for its node.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// `pickbox` without arguments, for the hooks of this node.
    #[must_use]
    pub fn command(&self) -> Command {
        let mut command = self.host.as_ref().map_or_else(|| Command::new("env"), Host::command);
        command
            .args(&self.launcher)
            .arg(tool_program())
            .env("PICKBOX_HOOKS", &self.directory)
            .stdin(Stdio::null());
        command
    }

    /// Runs `pickbox hook` with these words. Returns all that it printed, and its exit code.
    ///
    /// # Panics
    /// If it cannot be started.
    #[must_use]
    pub fn hook(&self, words: &[&str]) -> (String, Option<i32>) {
        let mut command = self.command();
        let output =
            command.args(["hook", "--addr", &self.address]).args(words).output().expect("pickbox");
        (
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            output.status.code(),
        )
    }

    /// Runs `pickbox hook add` with these words.
    ///
    /// # Panics
    /// If that fails.
    #[track_caller]
    pub fn add(&self, words: &[&str]) {
        let (text, code) = self.hook(&[&["add"], words].concat());
        assert_eq!(code, Some(0), "hook add {words:?}: {text}");
    }

    /// Starts the runner.
    ///
    /// # Panics
    /// If it runs already, or cannot be started.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "the runner is running");
        let log = File::options().append(true).create(true).open(&self.log).expect("a log");
        self.child =
            Some(self.command().args(["hook", "serve"]).stderr(log).spawn().expect("pickbox"));
    }

    /// The id of its process, if it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Kills the runner with SIGKILL.
    pub fn kill(&mut self) {
        self.end(Signal::KILL);
    }

    /// Stops the runner with SIGTERM, and waits for its end.
    pub fn stop(&mut self) {
        self.end(Signal::TERM);
    }

    fn end(&mut self, signal: Signal) {
        if let Some(mut child) = self.child.take() {
            let _ = kill_process(Pid::from_child(&child), signal);
            let _ = child.wait();
        }
    }
}

impl Drop for HookRunner {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let text = std::fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let end = lines.get(lines.len().saturating_sub(20)..).unwrap_or_default();
            eprintln!("{}:\n{}", self.log.display(), end.join("\n"));
        }
    }
}
