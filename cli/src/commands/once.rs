//! `pickbox once`: runs a command on only one of the hosts that ask with the same key.
//!
//! A key cannot be given back. So a host asks for it only when its folder shows the cluster's files. A hold, a
//! database in use or a mount can keep all hosts from that for days, so such a host asks too, after the others.

mod writer;

use std::ffi::OsString;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::holds::HoldReport;
use pickbox_base::exit::CliError;
use pickbox_base::text::duration::seconds;
use pickbox_base::text::output::{is_watched, say};
use pickbox_client::ask::fetch_status;
use pickbox_client::barrier::{Barrier, TIMEOUT_MAX, TIMEOUT_MIN, is_about_files};
use pickbox_client::{NodeClient, Session, SharedFlags, StatusPoll, failed};
use pickbox_raft_core::ids::Index;
use pickbox_supervisor::run_job;
use pickbox_support::clock;
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;
use pickbox_types::once::{KEY_BYTES, KEY_TTL_MS};

use self::writer::WriterDirectory;
use crate::shared::holds::{held_files, own_holds};

/// How long the host with the key waits at least for the changes just before its claim. No other host can step in.
const LAST_CHANGES: Duration = Duration::from_mins(5);
/// How long a claim is repeated whose answer was lost.
const DOUBT: Duration = Duration::from_mins(1);
/// How much longer than `--timeout` a host with unsettled paths leaves the key to the others.
const HEAD_START: Duration = Duration::from_secs(2);
/// How much later than this host the writer may start the same line.
const CLOCK_SKEW: Duration = Duration::from_secs(10);
/// The variable that lists those paths, and the most bytes of single files in it.
const UNSETTLED: &str = "PICKBOX_UNSETTLED";
const UNSETTLED_BYTES_MAX: usize = 32 * 1024;
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Run a command on only one host. Put the same line into the crontab of every host: the first host that asks for
/// the key runs the command, and the others exit with 0.
#[doc = "\n\n"]
/// A host whose folder is missing or not up to date leaves the key to the others, and exits with 1. A host with a
/// hold, a waiting SQLite database or a mount that hides replicated files lets the others go first. If it does run the
/// command, `PICKBOX_UNSETTLED` lists those paths. A command that fails or is killed is not run again.
#[doc = "\n\n"]
/// In the directory of a service, only the writer runs the command, unless you pass --any-host. The other hosts exit
/// with 1 if it does not. In another directory with the rule writer, they only let the writer go first.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "once")]
pub(crate) struct OnceArguments {
    /// any text that names this run of the job, such as backup-2027-01-31
    #[argh(positional)]
    key: String,

    /// how long the key stays taken, at most 366d (default 1d)
    #[argh(option, long = "for", default = "86_400", arg_name = "duration", from_str_fn(seconds))]
    ttl: u64,

    /// how long to wait for this host's folder to be up to date, at most half of --for (default 10s)
    #[argh(option, default = "10", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
    /// never run the command on a host with a hold, a waiting SQLite database or such a mount; use it for backups
    #[argh(switch)]
    strict: bool,

    /// let any host run the command, even in the directory of a service; use it for jobs that only read there
    #[argh(switch)]
    any_host: bool,
}

/// Runs `command` if it gets the key. The command replaces this process, unless it becomes a part of a service.
pub(crate) fn run_once(
    arguments: &OnceArguments,
    shared: &SharedFlags,
    command: &[OsString],
) -> Result<ExitCode, CliError> {
    let OnceArguments { key, ttl, timeout, strict, any_host } = arguments;
    let shown = shell_word(key);
    let Some((program, words)) = command.split_first() else {
        let text = format!("The command to run is missing: pickbox once {shown} -- COMMAND...");
        return Err(CliError::Usage(text));
    };
    if !KEY_BYTES.contains(&key.len()) {
        let text = format!("The key must have 1 to {} bytes.", KEY_BYTES.end());
        return Err(CliError::Usage(text));
    }
    if !KEY_TTL_MS.contains(&ttl.saturating_mul(1_000)) {
        return Err(CliError::Usage("--for must be between 1s and 366d.".to_owned()));
    }
    // The key is any text, and never means a path or a service.
    let session = Session::open(shared, &[])?;
    let (mut node, ttl) = (session.client()?, Duration::from_secs(*ttl));
    // After a longer wait, the key of a host that ran the job meanwhile might be free again.
    let timeout = Duration::from_secs(*timeout).min(ttl / 2).min(TIMEOUT_MAX);
    let directory = if *any_host { None } else { WriterDirectory::around_here(&session)? };
    let patience = (timeout + HEAD_START + CLOCK_SKEW).min(ttl * 3 / 4);
    if let Some(directory) = &directory
        && !directory.await_key(&mut node, key, clock::now() + patience)?
    {
        return Ok(ExitCode::SUCCESS);
    }
    let (folder, began) = (JobFolder { session: &session, is_strict: *strict }, clock::now());
    folder.await_turn(began + timeout, began + (timeout + HEAD_START).min(ttl * 3 / 4)).inspect_err(|_| {
        say(format_args!(
            "pickbox: {shown} is left to the other hosts, because this folder is not known to be up to date."
        ));
    })?;
    let index = match claim(node, key, ttl) {
        Err(CliError::Refused { code: Code::Taken, text }) => {
            if is_watched() {
                say(format_args!("pickbox: {shown} is not run here: {text}."));
            }
            return Ok(ExitCode::SUCCESS);
        }
        other => other?,
    };
    let until = clock::now() + timeout.max(LAST_CHANGES);
    let hindered = folder.catch_up(Some(index), until).inspect_err(|_| {
        say(format_args!(
            "pickbox: this host took the key {shown}, but then its folder fell behind, so no host runs the \
             command. Run it by hand, or with another key."
        ));
    })?;
    let mut job = Command::new(program);
    job.args(words).env_remove(UNSETTLED);
    let unsettled = [hindered.unwrap_or_default(), folder.held_paths()].concat();
    if let Some(first) = unsettled.first() {
        say(format_args!(
            "pickbox: warning: no other host took {shown}, so it runs here, although a hold, a waiting database or a mount \
             makes this folder differ from the cluster at {first}. {UNSETTLED} lists all such paths; `pickbox status` shows \
             what to do."
        ));
        job.env(UNSETTLED, unsettled.join("\n"));
    }
    let is_of_service = directory.map_or(Ok(false), |it| it.confirm(key))?;
    let source = match is_of_service.then(|| run_job(&mut job)) {
        Some(Ok(code)) => return Ok(code.into()),
        Some(Err(error)) => error,
        None => job.exec(),
    };
    let doing = format!("The key is taken, but {} cannot be run", program.to_string_lossy());
    Err(CliError::Local { doing, source })
}

/// The folder in which the job would run.
struct JobFolder<'a> {
    session: &'a Session,
    is_strict: bool,
}

impl JobFolder<'_> {
    /// Waits until the folder has the cluster's files. If some are unsettled, it waits until `others_until` too.
    fn await_turn(&self, until: Instant, others_until: Instant) -> Result<(), CliError> {
        let target = self.session.target();
        loop {
            self.catch_up(None, until)?;
            // This lets the node judge the latest deletions. The job does not need them to be committed.
            let _ = Barrier::Flush.pass_within(target, &RelPath::root(), until, TIMEOUT_MIN);
            let report = StatusPoll::new(target, Some(until)).next_report()?;
            // A wait lets local changes pass, but these may be an accident that has emptied the folder.
            let has_hold = report.pending_parts.held > 0;
            if has_hold && self.is_strict {
                let text =
                    "deletions or overwrites on this host await approval: see `pickbox held`"
                        .to_owned();
                return Err(CliError::Refused { code: Code::Blocked, text });
            }
            // The first wait may have taken long. As little as possible must be left for after the claim.
            let is_settled = (report.hindered.is_none() || self.is_strict)
                && self.catch_up(None, until)?.is_none();
            let rest = others_until.saturating_duration_since(clock::now());
            if is_settled && !has_hold || rest.is_zero() {
                return Ok(());
            }
            std::thread::sleep(rest.min(TIMEOUT_MIN));
        }
    }

    /// Waits for the changes up to an index, or the latest. If holds, databases or mounts keep some out, it returns the
    /// paths of the databases and mounts.
    fn catch_up(
        &self,
        index: Option<Index>,
        until: Instant,
    ) -> Result<Option<Vec<String>>, CliError> {
        let (target, mut needed) = (self.session.target(), index.map(Index::get));
        let mut timeout = if self.is_strict { TIMEOUT_MAX } else { TIMEOUT_MIN };
        loop {
            let (code, text) =
                match Barrier::Wait(index).pass_within(target, &RelPath::root(), until, timeout) {
                    Err(CliError::Refused { code, text })
                        if is_about_files(code) && !self.is_strict =>
                    {
                        (code, text)
                    }
                    other => return other.map(|()| None),
                };
            let report = StatusPoll::new(target, Some(until)).next_report()?;
            let needed = *needed.get_or_insert(report.commit_index);
            let is_hopeless = code == Code::Blocked && report.hindered.is_none();
            match report.hindered {
                Some(it) if it.shown_index >= needed => return Ok(Some(it.databases)),
                _ if is_hopeless || until <= clock::now() => {
                    return Err(CliError::Refused { code, text });
                }
                _ => std::thread::sleep(PAUSE),
            }
            // Each wait includes the changes since the last one, so short ones might never end.
            timeout = timeout.saturating_mul(2);
        }
    }

    /// The files of this host's holds, or the directory that has them all if they are many.
    fn held_paths(&self) -> Vec<String> {
        // The account of a service may not list holds, so asking would put a refusal into the log for each of its jobs.
        let report = fetch_status(self.session.target());
        if report.is_ok_and(|report| report.pending_parts.held == 0) {
            return Vec::new();
        }
        let holds = own_holds(self.session).unwrap_or_default();
        let paths = |hold: &HoldReport| {
            let files: Vec<_> =
                held_files(self.session, hold).iter().map(ToString::to_string).collect();
            let bytes: usize = files.iter().map(|it| it.len() + 1).sum();
            match hold.directory() {
                _ if (1..UNSETTLED_BYTES_MAX / holds.len()).contains(&bytes) => files,
                top if top.is_root() => vec![".".to_owned()],
                directory => vec![directory.to_string()],
            }
        };
        holds.iter().flat_map(paths).collect()
    }
}

/// Asks for the key. If an answer is lost, it asks again with the same ticket until it knows who has the key.
fn claim(mut node: NodeClient, key: &str, ttl: Duration) -> Result<Index, CliError> {
    let ticket = RandomState::new().hash_one(std::process::id());
    let mut doubt_until = None;
    loop {
        let error = match node.client.once(key.as_bytes(), ttl, ticket) {
            Ok(index) => return Ok(index),
            Err(error) => error,
        };
        if error.has(Code::Taken) || doubt_until.is_none() && !error.is_unknown() {
            return Err(failed(&node.target, error));
        }
        if *doubt_until.get_or_insert_with(|| clock::now() + DOUBT) <= clock::now() {
            let text = format!(
                "The command was not run here, and it is unknown whether this host got the key: {error}. If it \
                 did, no host runs the command; run it by hand"
            );
            return Err(CliError::Refused { code: Code::NoQuorum, text });
        }
        std::thread::sleep(PAUSE);
    }
}
