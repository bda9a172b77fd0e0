//! Daemons as processes: started detached, found again by pid file, ended by signal.

use std::ffi::{OsStr, OsString};
use std::fs::{self, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_support::clock;
use pickbox_support::terminal::shell_word;
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::layout::LocalNode;
use crate::program::Program;

/// How long a daemon may take to end after SIGTERM.
const END_PATIENCE: Duration = Duration::from_secs(30);
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// The end of a log file that is read for its last lines.
const LOG_TAIL_BYTES: u64 = 64 * 1024;

/// A daemon that this command started or found running.
#[derive(Debug)]
pub(crate) struct Started(Option<Child>);

impl Started {
    /// It was running already.
    pub(crate) const fn before() -> Self {
        Self(None)
    }

    /// Whether it has ended in the meantime.
    pub(crate) fn has_ended(&mut self) -> bool {
        self.0.as_mut().is_some_and(|child| !matches!(child.try_wait(), Ok(None)))
    }
}

/// How a node without state starts; a node with state ignores it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LaunchMode {
    /// It founds a cluster.
    Found,
    /// It joins the cluster that has a member at this address.
    Join(SocketAddr),
}

/// Starts the node's daemon in the background.
pub(crate) fn spawn(node: &LocalNode, mode: LaunchMode) -> Result<Started, CliError> {
    let program = program(node)?;
    let log = open_log(&node.log_file).and_then(|log| Ok((log.try_clone()?, log)));
    let (out, err) =
        log.map_err(CliError::local(format!("Cannot write the log {}", node.log_file.display())))?;
    let mut command = Command::new(&program);
    command.args(arguments(&program, node, mode));
    // Such a variable would give all nodes the same value.
    for name in pickbox_base::settings::config::Variables::names() {
        command.env_remove(name);
    }
    // Its own process group, so that Ctrl-C in this terminal does not reach it.
    command.stdin(Stdio::null()).stdout(out).stderr(err).process_group(0);
    let child =
        command.spawn().map_err(CliError::local(format!("Cannot start {}", program.display())))?;
    write_pid(node, &child)?;
    Ok(Started(Some(child)))
}

/// The arguments of the node's daemon.
fn arguments(program: &Path, node: &LocalNode, mode: LaunchMode) -> Vec<OsString> {
    let mut words: Vec<OsString> =
        first_arguments(program, &node.binary_args).into_iter().map(Into::into).collect();
    let mut say = |flag: &str, value: &OsStr| words.extend([flag.into(), value.to_owned()]);
    if !node.binary_args.iter().any(|word| word == "--config") {
        // The configuration file of this host's own daemon does not apply to these nodes.
        say("--config", "none".as_ref());
    }
    say("--node-id", node.name.as_ref());
    say("--host", node.peer.ip().to_string().as_ref());
    let ports = [
        ("--port", Some(node.peer.port())),
        ("--admin-port", Some(node.admin.port())),
        ("--monitor-port", node.monitor),
        ("--dashboard-port", node.dashboard),
    ];
    for (flag, port) in ports {
        if let Some(port) = port {
            say(flag, port.to_string().as_ref());
        }
    }
    say("--data-dir", node.folder.as_ref());
    say("--state-dir", node.state.as_ref());
    match mode {
        LaunchMode::Found => words.push("--bootstrap".into()),
        LaunchMode::Join(member) => {
            let member = member.to_string();
            words.extend(["--merge", "--join", &member].map(Into::into));
        }
    }
    words
}

/// The shell command with which a removed node joins again.
pub(super) fn rejoin_command(node: &LocalNode, member: SocketAddr) -> String {
    let program = program(node).unwrap_or_else(|_| PathBuf::from("pickboxd"));
    let arguments = arguments(&program, node, LaunchMode::Join(member));
    let words = [program.into_os_string()].into_iter().chain(arguments);
    let words: Vec<String> = words.map(|word| shell_word(word.as_encoded_bytes())).collect();
    format!("{} --rejoin", words.join(" "))
}

/// The log is readable for its owner only, since it contains file names.
fn open_log(path: &Path) -> io::Result<fs::File> {
    let log = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    log.set_permissions(Permissions::from_mode(0o600))?;
    Ok(log)
}

/// Reports a port that is in use, before any node is created or started.
pub(super) fn check_ports(node: &LocalNode) -> Result<(), CliError> {
    for (what, address) in [("peer port", node.peer), ("admin port", node.admin)] {
        let Err(error) = TcpListener::bind(address) else { continue };
        let why = if error.kind() == ErrorKind::AddrInUse {
            "another cluster or program is using it. To run a second cluster, give it its own ports and \
             directory with -p PORT --data-dir DIR"
                .to_owned()
        } else {
            error.to_string()
        };
        return Err(CliError::Cluster(format!(
            "{} cannot listen on its {what} {address}: {why}. Nothing was started.",
            node.name
        )));
    }
    Ok(())
}

/// The program that runs the node: the configured one, else the `pickboxd` beside this program, else this program.
fn program(node: &LocalNode) -> Result<PathBuf, CliError> {
    if let Some(program) = &node.binary {
        return Ok(program.clone());
    }
    let own =
        std::env::current_exe().map_err(CliError::local("Cannot find this program's own file"))?;
    let beside = own.with_file_name("pickboxd");
    Ok(if beside.exists() { beside } else { own })
}

/// The configured arguments, with `node start` in front for `pickbox` and without it for `pickboxd`.
fn first_arguments<'a>(program: &Path, configured: &'a [String]) -> Vec<&'a str> {
    let words: Vec<&str> = configured.iter().map(String::as_str).collect();
    match (Program::named(program.as_os_str()), words.as_slice()) {
        (Some(Program::Daemon), ["node", "start" | "multi", flags @ ..]) => flags.to_vec(),
        (Some(Program::Client), flags) if !flags.starts_with(&["node"]) => {
            [&["node", "start"], flags].concat()
        }
        _ => words,
    }
}

fn write_pid(node: &LocalNode, child: &Child) -> Result<(), CliError> {
    let doing = CliError::local(format!("Cannot write {}", node.pid_file.display()));
    let pid = child.id();
    let text = stat(&pid.to_string()).map(|stat| format!("{pid} {}\n", stat.started));
    // The daemon may have ended already: then no pid file is needed.
    text.map_or(Ok(()), |text| fs::write(&node.pid_file, text)).map_err(doing)
}

/// The pid of the node's daemon if it is still the process that was started. The number in an old
/// file may belong to another process by now.
pub(crate) fn running(node: &LocalNode) -> Result<Option<i32>, CliError> {
    let text = match fs::read_to_string(&node.pid_file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => {
            other.map_err(CliError::local(format!("Cannot read {}", node.pid_file.display())))?
        }
    };
    let Some((pid, started)) = text.trim().split_once(' ') else { return Ok(None) };
    let ours = stat(pid).is_some_and(|stat| stat.started == started && !stat.is_dead());
    Ok(if ours && runs_node(pid, &node.name) { pid.parse().ok() } else { None })
}

/// Fields of `/proc/PID/stat` (`proc_pid_stat(5)`).
struct Stat {
    state: String,
    /// Clock ticks from boot to the start of the process. Together with the pid it identifies the
    /// process.
    started: String,
}

impl Stat {
    fn is_dead(&self) -> bool {
        ["Z", "X"].contains(&self.state.as_str())
    }
}

fn stat(pid: &str) -> Option<Stat> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The command name, in brackets, may contain anything, so the fields are counted from its end.
    let (_, fields) = text.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace();
    let state = fields.next()?.to_owned();
    // Field 3 is the state, field 22 the start time.
    let started = fields.nth(22 - 3 - 1)?.to_owned();
    Some(Stat { state, started })
}

/// Whether the process was started for this node: `--node-id NAME` is among its arguments.
fn runs_node(pid: &str, name: &str) -> bool {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let words: Vec<&[u8]> = line.split(|&byte| byte == 0).collect();
    words.windows(2).any(|pair| pair == [&b"--node-id"[..], name.as_bytes()])
        || words.contains(&format!("--node-id={name}").as_bytes())
}

/// The pid of a daemon that was started by hand for this node: the process behind its admin socket. A
/// service is left out, since its name comes from a file and not from its arguments.
fn foreign_pid(node: &LocalNode) -> Option<i32> {
    let socket = UnixStream::connect(node.admin_socket()).ok()?;
    let pid = socket_peercred(socket).ok()?.pid.as_raw_nonzero().get();
    runs_node(&pid.to_string(), &node.name).then_some(pid)
}

/// Whether any daemon holds the lock of the node's state directory.
pub(crate) fn is_in_use(node: &LocalNode) -> bool {
    let is_locked =
        |state: fs::File| matches!(state.try_lock_shared(), Err(TryLockError::WouldBlock));
    fs::File::open(&node.state).is_ok_and(is_locked)
}

/// Sends SIGTERM if the node runs and `pickbox cluster` started it. Returns whether it did.
pub(crate) fn terminate(node: &LocalNode) -> Result<bool, CliError> {
    send_sigterm(node, || running(node))
}

/// Like [`terminate`], for a node that was started by hand. Returns its pid.
pub(crate) fn terminate_foreign(node: &LocalNode) -> Result<Option<i32>, CliError> {
    let pid = foreign_pid(node);
    Ok(if send_sigterm(node, || Ok(foreign_pid(node)))? { pid } else { None })
}

fn send_sigterm(
    node: &LocalNode,
    find: impl Fn() -> Result<Option<i32>, CliError>,
) -> Result<bool, CliError> {
    let Some(number) = find()? else { return Ok(false) };
    let doing = || CliError::local(format!("Cannot stop {} (pid {number})", node.name));
    let Some(pid) = Pid::from_raw(number) else { return Ok(false) };
    let handle = match pidfd_open(pid, PidfdFlags::empty()) {
        Err(rustix::io::Errno::SRCH) => return Ok(false),
        other => other.map_err(|error| doing()(error.into()))?,
    };
    // The pidfd refers to this process for good: if it is still the node's, the signal cannot reach
    // another one.
    if find()? != Some(number) {
        return Ok(false);
    }
    match pidfd_send_signal(handle, Signal::TERM) {
        Err(rustix::io::Errno::SRCH) => Ok(false),
        other => other.map(|()| true).map_err(|error| doing()(error.into())),
    }
}

/// Waits until the node has ended.
pub(crate) fn await_end(node: &LocalNode) -> Result<(), CliError> {
    await_end_of(node, None)
}

/// The same with the pid of a daemon that has no pid file. It may still write after it has released the lock.
pub(crate) fn await_end_of(node: &LocalNode, foreign: Option<i32>) -> Result<(), CliError> {
    let is_ending = || foreign.is_some_and(|pid| runs_node(&pid.to_string(), &node.name));
    let end = clock::now() + END_PATIENCE;
    while running(node)?.is_some() || is_in_use(node) || is_ending() {
        if clock::now() > end {
            let kill = running(node)?.map(|pid| {
                let log = node.log_file.display();
                format!(" Its log is {log}. `kill -9 {pid}` stops it without losing data.")
            });
            return Err(CliError::Cluster(format!(
                "{} did not stop within {} seconds of SIGTERM.{}",
                node.name,
                END_PATIENCE.as_secs(),
                kill.unwrap_or_default()
            )));
        }
        std::thread::sleep(LOOK_AGAIN);
    }
    Ok(())
}

/// The last lines of the node's log, each with its newline.
pub(crate) fn last_log_lines(node: &LocalNode, count: usize) -> Vec<String> {
    let text = read_tail(&node.log_file).unwrap_or_default();
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let start = lines.len().saturating_sub(count);
    lines.into_iter().skip(start).map(str::to_owned).collect()
}

fn read_tail(path: &PathBuf) -> io::Result<String> {
    use std::io::{Read, Seek, SeekFrom};
    let mut file = fs::File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(LOG_TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(root: &std::path::Path) -> LocalNode {
        LocalNode {
            name: "node1".to_owned(),
            peer: "127.0.0.1:1".parse().unwrap(),
            admin: "127.0.0.1:2".parse().unwrap(),
            monitor: None,
            dashboard: None,
            binary: None,
            binary_args: Vec::new(),
            folder: root.join("node1"),
            state: root.join(".node1.pickbox"),
            pid_file: root.join("node1.pid"),
            log_file: root.join("node1.log"),
        }
    }

    #[test]
    fn a_proposed_command_is_whole_and_safe_for_a_shell() {
        let mut node = node(std::path::Path::new("/srv/our files"));
        node.binary = Some("/bin/pickboxd".into());
        let command = rejoin_command(&node, "127.0.0.1:8001".parse().unwrap());
        let must = "/bin/pickboxd --config none --node-id node1 --host 127.0.0.1 --port 1 --admin-port 2 \
                    --data-dir '/srv/our files/node1' --state-dir '/srv/our files/.node1.pickbox' --merge \
                    --join 127.0.0.1:8001 --rejoin";
        assert_eq!(command, must);
    }

    #[test]
    fn either_name_of_the_program_runs_a_node() {
        for (program, configured, passed) in [
            ("bin/pickbox", "node multi", "node multi"),
            ("bin/pickbox", "--sandbox off", "node start --sandbox off"),
            ("bin/pickboxd", "node multi --sandbox off", "--sandbox off"),
            ("strace", "-f pickboxd", "-f pickboxd"),
        ] {
            let configured: Vec<String> = configured.split(' ').map(str::to_owned).collect();
            assert_eq!(first_arguments(Path::new(program), &configured).join(" "), passed);
        }
    }

    /// A pid is reused sooner or later; killing by a stale file must not hit a stranger.
    #[test]
    fn a_pid_file_that_names_another_process_is_not_believed() {
        let root = tempfile::tempdir().unwrap();
        let node = node(root.path());
        assert_eq!(running(&node).unwrap(), None);
        let own = std::process::id();
        let started = stat(&own.to_string()).unwrap().started;
        for text in
            [format!("{own} {started}\n"), format!("{own} 1\n"), "x".to_owned(), String::new()]
        {
            fs::write(&node.pid_file, text).unwrap();
            assert_eq!(running(&node).unwrap(), None);
            assert!(!terminate(&node).unwrap());
        }
    }

    /// A log names files; one of a former version is closed too.
    #[test]
    fn a_log_is_for_its_owner_alone() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("node1.log");
        fs::write(&path, "a\n").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        open_log(&path).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read(&path).unwrap(), b"a\n");
    }

    /// Source: a second cluster beside the first, which would have half started.
    #[test]
    fn a_port_that_is_taken_is_named_before_anything_starts() {
        let root = tempfile::tempdir().unwrap();
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut node = node(root.path());
        (node.peer, node.admin) = ("127.0.0.1:0".parse().unwrap(), taken.local_addr().unwrap());
        let why = check_ports(&node).unwrap_err().to_string();
        assert!(why.contains("node1 cannot listen on its admin port"), "{why}");
        drop(taken);
        check_ports(&node).unwrap();
    }

    #[test]
    fn the_last_lines_of_a_log_are_shown() {
        let root = tempfile::tempdir().unwrap();
        let node = node(root.path());
        assert!(last_log_lines(&node, 2).is_empty());
        fs::write(&node.log_file, "a\nb\nc\n").unwrap();
        assert_eq!(last_log_lines(&node, 2), ["b\n", "c\n"]);
    }
}
