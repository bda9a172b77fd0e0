//! `pickbox own`: runs a service on one host at a time, with its directory.
//!
//! The lock decides who runs the service, and the rule `writer` whose changes count. The rule outlives the lock. So a host
//! that crashed keeps its unsent changes unless another one has taken over, and then they never go live.

mod standby;

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_client::ask::fetch_status;
use pickbox_client::barrier::Barrier;
use pickbox_client::{Access, Session, SharedFlags};
use pickbox_host::exit::CliError;
use pickbox_host::text::duration::seconds;
use pickbox_host::text::output::say;
use pickbox_raft::clock;
use pickbox_raft::terminal::shell_word;
use pickbox_store::pattern::Pattern;
use pickbox_supervisor::{
    HeldLock, Leftovers, LockedEnd, Reaper, SignalInbox, TOKENS, grace_of, run_while_held, unit,
};

use self::standby::Standby;
use crate::shared::locked_command::{checked_ttl, exit_code};

/// How long the last changes may take. The lock is renewed meanwhile.
const LAST_FLUSH: Duration = Duration::from_mins(2);

/// Run a service on one host at a time, with its directory. Start this on each host: one runs the command, and the others
/// wait to take over. Only the changes of that host count below the directory. Replication is asynchronous, so a takeover
/// after a crash lacks the last changes; they are set aside on the former host. When the command ends, its changes are
/// sent and another host takes over.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "own")]
pub(crate) struct OwnArguments {
    /// the directory in the folder that has the data of the service
    #[argh(positional)]
    path: String,

    /// how long the other hosts wait for this one if it fails (default 10s)
    #[argh(option, default = "10", arg_name = "duration", from_str_fn(seconds))]
    ttl: u64,

    /// a shell command that ends at once what the command has started elsewhere. A container needs one, such as
    /// 'docker rm -f wiki'. It runs whenever the command ends, also if this process is killed
    #[argh(option, arg_name = "command")]
    kill: Option<String>,

    /// start and stop this systemd unit instead of a command
    #[argh(option, arg_name = "name")]
    unit: Option<String>,
}

impl OwnArguments {
    /// The command of the service, and the shell command that ends its other parts.
    fn commands(&self, words: &[OsString]) -> Result<(Command, Option<String>), CliError> {
        match (&self.unit, words) {
            (None, [program, arguments @ ..]) if self.kill.is_none() => {
                let grace = grace_of(Duration::from_secs(self.ttl));
                Ok((Reaper { grace, program, arguments }.command(), None))
            }
            // A container engine detaches helpers that other containers share, so only `--kill` knows what to end.
            (None, [program, words @ ..]) => {
                let mut command = Command::new(program);
                command.args(words);
                Ok((command, self.kill.clone()))
            }
            (Some(unit), []) => {
                let kill = [Some(unit::kill_script(unit)), self.kill.clone()].into_iter().flatten();
                Ok((unit::command(unit), Some(kill.collect::<Vec<_>>().join("\n"))))
            }
            _ => Err(CliError::Usage(format!(
                "Pass either a command or a unit: pickbox own {0} -- COMMAND..., or pickbox own {0} --unit NAME",
                shell_word(&self.path)
            ))),
        }
    }
}

/// Waits for this host's turn, and runs the service. Returns its exit code, or 0 if this process was told to stop.
pub(crate) fn run_owned(
    arguments: &OwnArguments,
    shared: &SharedFlags,
    words: &[OsString],
) -> Result<ExitCode, CliError> {
    let ((mut command, kill), ttl) = (arguments.commands(words)?, checked_ttl(arguments.ttl)?);
    let session = Session::open(shared, &[&arguments.path])?;
    let path = session.path(&arguments.path, Access::Name)?;
    session.refuse_stray(&arguments.path, &path)?;
    let pattern = Pattern::of_path(&path).ok_or_else(|| {
        CliError::Usage(
            "A service needs a directory of its own inside the folder, with a name in UTF-8 and without control \
             characters. It cannot have the whole folder."
                .to_owned(),
        )
    })?;
    let status = fetch_status(session.target())?;
    if status.two_voters_words().is_some() {
        return Err(CliError::Cluster(
            "The command was not run, because the cluster has two voters. Both are needed for a majority, so the \
             service would stop when either host fails. Add a third node, which need not run the service. Or choose \
             the host by hand: pickbox rule set /DIRECTORY writer=NODE"
                .to_owned(),
        ));
    }
    let mut signals = SignalInbox::open().map_err(CliError::local("Cannot receive signals"))?;
    let standby = Standby::new(session.target(), &status.node_id, (path.clone(), pattern), ttl);
    let keep_stopped = || arguments.unit.as_deref().map_or(Ok(()), unit::keep_stopped);
    keep_stopped()?;
    let Some(lock) = standby.take_over(&mut signals, &keep_stopped)? else {
        return Ok(ExitCode::SUCCESS);
    };
    say(format_args!(
        "pickbox: {} is the writer of {path} now, and starts the service.",
        status.node_id
    ));
    command.env(TOKENS, lock.token().to_string());
    let end =
        run_while_held(&mut command, (&lock, ttl), &mut signals, Leftovers::End(kill.as_deref()));
    let name = words.first().map_or(command.get_program(), OsString::as_os_str).display();
    let LockedEnd::Exited(ended) = end.map_err(CliError::local(format!("Cannot run {name}")))?
    else {
        return Err(lost(lock, ttl));
    };
    Barrier::Flush.pass(session.target(), &path, clock::now() + LAST_FLUSH).inspect_err(|_| {
        say(format_args!(
            "pickbox: the service has ended, but not all of its changes in {path} were sent. If another host takes \
             over, they are set aside on this one."
        ));
    })?;
    // Containers, shells and Java report the signal that ended them as an exit code.
    let signal = ended.signal().or(ended.code().map(|code| code - 128));
    let was_stopped = signals.has_seen_fatal() && matches!(signal, Some(1 | 2 | 15));
    Ok(if was_stopped { ExitCode::SUCCESS } else { exit_code(ended) })
}

/// The error for a lock that was not renewed in time.
fn lost(lock: HeldLock, ttl: Duration) -> CliError {
    let why = lock.trouble();
    // A release would only wait for the same daemon.
    lock.keep();
    CliError::Cluster(format!(
        "The service was stopped, because its lock could not be renewed within {} s: {}. Another host may take over. \
         Start this command again to stand by.",
        ttl.as_secs(),
        why.as_deref().unwrap_or("the daemon did not answer, or this process was suspended")
    ))
}
