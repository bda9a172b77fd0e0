//! Gives up what the daemon does not need once it knows its paths and ports, so that an attacker who takes it
//! over gains little. It then sees the folder, its own state and the files behind the names of users and hosts.
//! It can open no other port, and is root for files only.
//!
//! | what | how | source |
//! |---|---|---|
//! | privileges | all capabilities but those of [`KEPT`], for good | capabilities(7) |
//! | programs that grant some | `no_new_privs` | prctl(2) `PR_SET_NO_NEW_PRIVS` |
//! | files and ports | Landlock | landlock(7) |
//! | memory | not dumpable, no core file | prctl(2) `PR_SET_DUMPABLE`, core(5) |
//!
//! Capabilities and Landlock belong to a thread, and the threads that it starts inherit them. So [`enter`] is
//! called before the first other thread starts. Everything outlasts the execve(2) by which a daemon restarts
//! itself, except that its memory may be dumped again: so it calls [`enter`] once more.

mod capabilities;
mod rules;

use std::path::PathBuf;
use std::{fmt, io};

use pickbox_base::settings::sandbox_mode::SandboxMode;
use rustix::fs::Mode;
use rustix::process::{
    DumpableBehavior, Gid, Resource, Rlimit, Uid, set_dumpable_behavior, setrlimit, umask,
};

use rules::Pins;

pub use capabilities::KEPT;
pub(crate) use capabilities::keep_over_exec;

/// What the daemon needs after its start. All paths are absolute and exist.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// The users' folder: everything is allowed but to run programs in it.
    pub folder: PathBuf,
    /// The state directory, likewise.
    pub state_dir: PathBuf,
    /// The work directory, likewise.
    pub work_dir: Option<PathBuf>,
    /// Other existing files that it writes.
    pub written: Vec<PathBuf>,
    /// Other files, and directories with all below them, that it may read later.
    pub read: Vec<PathBuf>,
    /// Directories in which it makes and removes unix sockets.
    pub sockets: Vec<PathBuf>,
    /// The TCP ports that it may listen on; it may connect to any.
    pub ports: Vec<u16>,
}

/// The error when the sandbox is required and incomplete.
#[derive(Debug)]
pub struct NotConfined {
    /// What is missing, a phrase each.
    pub missing: Vec<String>,
}

impl fmt::Display for NotConfined {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "--sandbox require cannot be met on this host: {}. The full sandbox needs Linux 6.7 or newer \
             with Landlock enabled (the kernel parameter lsm=). Pass --sandbox auto to run with what the \
             kernel supports.",
            self.missing.join("; ")
        )
    }
}

impl std::error::Error for NotConfined {}

/// The result of [`enter`]. It must be kept as long as the process lives.
#[derive(Debug)]
pub struct Confined {
    /// What the kernel lacks, a phrase each.
    pub missing: Vec<String>,
    /// Descriptors in /proc on which the rules depend.
    _pins: Option<Pins>,
}

/// Gives up everything that `policy` does not name. Open files stay open.
///
/// # Errors
/// When all of the sandbox is required and the kernel lacks some of it.
pub fn enter(policy: &Policy, mode: SandboxMode) -> Result<Confined, NotConfined> {
    // The daemon names the modes of its files. This is for files that a library makes.
    umask(Mode::RWXG | Mode::RWXO);
    if mode == SandboxMode::Off {
        log::warn!("event=sandbox_off");
        return Ok(Confined { missing: Vec::new(), _pins: None });
    }
    let mut missing = Vec::new();
    let mut lacks = |what: &str, why: &dyn fmt::Display| missing.push(format!("{what}: {why}"));
    if let Err(errno) = rustix::thread::set_no_new_privs(true) {
        lacks("no_new_privs could not be set", &errno);
    }
    if let Err(why) = capabilities::give_up(KEPT) {
        lacks("capabilities could not be dropped", &why);
    }
    if let Err(errno) = without_dumps() {
        lacks("core dumps could not be disabled", &errno);
    }
    let rules = rules::restrict(policy);
    missing.extend(rules.gaps);
    if mode == SandboxMode::Require && !missing.is_empty() {
        return Err(NotConfined { missing });
    }
    let capabilities = capabilities::held();
    if missing.is_empty() {
        log::info!("event=sandbox capabilities={capabilities:x}");
    } else {
        let missing = missing.join("; ");
        log::warn!("event=sandbox capabilities={capabilities:x} missing=\"{missing}\"");
    }
    Ok(Confined { missing, _pins: Some(rules.pins) })
}

/// Gives up all capabilities of this thread. Returns whether none is left.
#[must_use]
pub(crate) fn give_up_all_capabilities() -> bool {
    // Only the result counts: a step that fails may have had nothing to do.
    let _ = capabilities::give_up(rustix::thread::CapabilitySet::empty());
    capabilities::held() == 0
}

/// Makes this thread of root, and those that it starts, run as another user for good.
pub(crate) fn become_user(uid: u32, gid: u32) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
    rustix::thread::set_thread_groups(&[])?;
    rustix::thread::set_thread_res_gid(gid, gid, gid)?;
    Ok(rustix::thread::set_thread_res_uid(uid, uid, uid)?)
}

/// Keeps crashes, and debuggers of the same user, from taking keys out of the memory.
fn without_dumps() -> rustix::io::Result<()> {
    // The limit alone would not do: it has no effect where a program receives the dumps (core(5)).
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_words() {
        assert_eq!("auto".parse(), Ok(SandboxMode::Auto));
        assert_eq!("require".parse(), Ok(SandboxMode::Require));
        assert_eq!("off".parse(), Ok(SandboxMode::Off));
        assert!("on".parse::<SandboxMode>().unwrap_err().contains("require"));
    }

    #[test]
    fn a_refusal_says_what_is_missing_and_what_to_do() {
        let text = NotConfined { missing: vec!["a: b".into(), "c: d".into()] }.to_string();
        assert!(text.contains("a: b; c: d") && text.contains("--sandbox auto"), "{text}");
    }
}
