//! `pickbox lock`: runs a command while it holds a lock, like `flock(1)` but for the whole cluster.

mod bystanders;
mod handover;

use std::ffi::OsString;
use std::process::{Command, ExitCode};
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_base::exit::CliError;
use pickbox_base::text::duration::seconds;
use pickbox_base::text::output::{is_watched, say};
use pickbox_client::barrier::Barrier;
use pickbox_client::{Access, Session, SharedFlags, mention_service, mounted_lock};
use pickbox_supervisor::flags::checked_ttl;
use pickbox_supervisor::{HeldLock, LockedEnd, TOKENS, run_while_held, take_in_turn};
use pickbox_support::clock;
use pickbox_support::terminal::shell_word;
use pickbox_types::locks::granted_at;
use pickbox_types::name::RelPath;

use self::bystanders::Bystanders;
use self::handover::Handover;
use crate::shared::locked_command::exit_code;
use crate::shared::witness::short_ttl_words;

/// Run a command while holding a cluster-wide lock on a path. The command sees the last holder's changes in the
/// folder, and its own changes are sent before the lock is released. If one of these two steps fails for the path,
/// the exit code is not 0. The command is killed if the lock cannot be renewed.
#[doc = "\n\n"]
/// While the lock is held, other clients cannot take it, or change anything at or below the path with pickbox.
/// Programs that write to the folder directly are not stopped. The command finds the token of the lock in
/// `PICKBOX_LOCK`.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "lock")]
pub(crate) struct LockArguments {
    /// the path in the folder to lock; it need not exist
    #[argh(positional)]
    path: String,

    /// how long the lock lasts if this host fails; it is renewed while the command runs. This is also the longest
    /// wait for the folder before and after the command (default 30s)
    #[argh(option, default = "30", arg_name = "duration", from_str_fn(seconds))]
    ttl: u64,

    /// give up after this long if another client holds the lock (default: wait without limit)
    #[argh(option, short = 'w', arg_name = "duration", from_str_fn(seconds))]
    wait: Option<u64>,
}

/// The error if there are no words after `--`.
fn without_command(arguments: &LockArguments) -> CliError {
    let path = shell_word(&arguments.path);
    CliError::Usage(format!("The command to run is missing: pickbox lock {path} -- COMMAND..."))
}

/// Runs `command` under the lock. Returns its exit code, as a shell does.
pub(crate) fn run_locked(
    arguments: &LockArguments,
    shared: &SharedFlags,
    command: &[OsString],
) -> Result<ExitCode, CliError> {
    let (program, words) = command.split_first().ok_or_else(|| without_command(arguments))?;
    // A bare word never means a service: hosts of all versions must take the same lock for it.
    let word = &mounted_lock(shared, &arguments.path)?;
    let session = Session::open(shared, &[word])?;
    let path = session.path(word, Access::Name)?;
    // A cron job may well name its lock after a service. But a host with the mount locks another path for a mount point.
    if is_watched() || word.starts_with('/') {
        mention_service(shared, &session, word, &path);
    }
    let ttl = checked_ttl(arguments.ttl)?;
    if let Some(words) = short_ttl_words(session.target(), ttl) {
        say(format_args!("pickbox: warning: {words}."));
    }
    let until = arguments.wait.and_then(|wait| clock::now().checked_add(Duration::from_secs(wait)));
    let Some(lock) = take_in_turn(&mut session.client()?, &path, ttl, until)? else {
        let text = format!(
            "{path} is locked by another client, so the command was not run. Try again later, or pass a longer --wait"
        );
        return Err(CliError::Refused { code: Code::Locked, text });
    };
    let turn = LockTurn { session, path, ttl, lock };
    turn.wait()?;
    let bystanders = Bystanders::below(&turn.session, &turn.path);
    let held = std::env::var(TOKENS).unwrap_or_default();
    let tokens = format!("{held} {}", turn.lock.token());
    let mut command = Command::new(program);
    command.args(words).env(TOKENS, tokens.trim());
    let end = run_while_held(&mut command, &turn.lock, ttl);
    let status = match end.map_err(CliError::local(format!("Cannot run {}", program.display())))? {
        LockedEnd::Exited(status) => status,
        LockedEnd::Killed => {
            return Err(turn.lost("The command was killed before the lock could expire"));
        }
        LockedEnd::NotStarted => return Err(turn.lost("The command was not run")),
    };
    match turn.flush(bystanders) {
        Err(error) if status.success() => return Err(error),
        Err(error) => say(format_args!("pickbox: {error}")),
        Ok(()) => {}
    }
    Ok(exit_code(status))
}

/// The time for which this process holds the lock. Dropping it releases the lock.
struct LockTurn {
    session: Session,
    path: RelPath,
    ttl: Duration,
    lock: HeldLock,
}

impl LockTurn {
    /// Waits for the last holder's changes. They were committed before the entry that granted this lock.
    fn wait(&self) -> Result<(), CliError> {
        let step = Barrier::Wait(Some(granted_at(self.lock.token())));
        let trouble = self.hand_over(step, None).inspect_err(|_| {
            say("pickbox: the command was not run, because this host's folder is not up to date.");
        })?;
        if let Some(trouble) = trouble {
            say(format_args!("pickbox: warning: some files are not up to date here: {trouble}"));
        }
        Ok(())
    }

    /// Sends the command's changes to the cluster.
    fn flush(&self, bystanders: Option<Bystanders>) -> Result<(), CliError> {
        let trouble = self.hand_over(Barrier::Flush, bystanders).inspect_err(|_| {
            say(format_args!(
                "pickbox: the command has ended, but the next holder of the lock may not see its changes of {}. \
                 `pickbox status` shows what to do.", self.path));
        })?;
        if let Some(trouble) = trouble {
            say(format_args!(
                "pickbox: warning: some changes are not on the other hosts yet: {trouble}"
            ));
        }
        if self.lock.safe_until() <= clock::now() {
            return Err(
                self.lost("The command has ended, but the next holder may have missed its changes")
            );
        }
        Ok(())
    }

    fn hand_over(
        &self,
        step: Barrier,
        bystanders: Option<Bystanders>,
    ) -> Result<Option<String>, CliError> {
        let (target, until) = (self.session.target().clone(), clock::now() + self.ttl);
        Handover { target, step, locked: self.path.clone(), until, bystanders }.run()
    }

    /// The error for a lock that was not renewed in time.
    fn lost(&self, consequence: &str) -> CliError {
        let why = self.lock.trouble().unwrap_or_else(|| {
            "the daemon did not answer, or this process was suspended".to_owned()
        });
        CliError::Cluster(format!(
            "The lock of {} could not be renewed within {} s: {why}. {consequence}. Check `pickbox status`; a \
             longer --ttl survives longer outages.",
            self.path,
            self.ttl.as_secs()
        ))
    }
}
