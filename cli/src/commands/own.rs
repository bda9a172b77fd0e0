//! `pickbox own`: runs a service on one host at a time, with its directory.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::process::ExitCode;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::node::Freshness;
use pickbox_admin::{Code, rules};
use pickbox_base::exit::CliError;
use pickbox_base::text::duration::seconds;
use pickbox_base::text::output::say;
use pickbox_client::ask::ask_ok;
use pickbox_client::{Access, Session, SharedFlags, mention_service, mounted_file};
use pickbox_raft_core::ids::Index;
use pickbox_supervisor::addresses::{AddressClaim, ServiceAddress, link_warnings};
use pickbox_supervisor::flags::{check_command, checked_ttl, max_pause};
use pickbox_supervisor::machine::{Assignment, Outcome};
use pickbox_supervisor::{CutOptions, Duties, Service, StopOptions, supervise};
use pickbox_support::terminal::shell_word;
use pickbox_types::cuts::limit::PauseLimit;
use pickbox_types::name::RelPath;
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::RuleChange;
use pickbox_types::services::HostCondition;
use pickbox_types::writers::WriterStatus;

use crate::shared::locked_command::exit_code;
use crate::shared::witness::short_ttl_words;

/// The range of `--stop-timeout`, in seconds.
const STOP_TIMEOUT_S: RangeInclusive<u64> = 1..=86_400;
/// The pause before `pickbox-own@` looks for its daemon again.
const DAEMON_PAUSE: Duration = Duration::from_millis(250);

/// Run a command as a service on one host at a time. For a systemd service, `pickbox service add` sets this up for
/// you.
#[doc = "\n\n"]
/// Start this on each host: one runs the command, and the others wait to take over. Only that host may change the
/// directory of the service. When the command ends, its changes are sent and another host takes over.
#[doc = "\n\n"]
/// Replication is asynchronous, so after a crash the next host lacks the last changes; they are set aside on the
/// former host. The service is paused briefly when it has changed files, so that the next host finds the directory
/// as `kill -9` would have left it.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "own")]
pub(crate) struct OwnArguments {
    /// the directory in the folder that has the data of the service
    #[argh(positional)]
    path: String,

    /// an IPv4 or IPv6 address that moves with the service, such as 10.0.0.100/24; can be repeated
    #[argh(option, arg_name = "address")]
    address: Vec<ServiceAddress>,

    /// a shell command that succeeds while the service answers, such as 'mariadb-admin ping'. If it keeps failing, the
    /// service is restarted, and then moved
    #[argh(option, arg_name = "command", from_str_fn(check_command))]
    check: Option<String>,

    /// how long the other hosts wait for this one if it fails (default 10s)
    #[argh(option, default = "10", arg_name = "duration", from_str_fn(seconds))]
    ttl: u64,

    /// how long the service may take to stop before it is killed (default 90s; a unit gets its own stop timeout)
    #[argh(option, arg_name = "duration", from_str_fn(seconds))]
    stop_timeout: Option<u64>,

    /// a shell command that immediately stops whatever the service has started outside its own processes. A
    /// container needs one, such as 'docker rm -f wiki'. It runs whenever the command ends, also if this process is
    /// killed
    #[argh(option, arg_name = "command")]
    kill: Option<String>,

    /// start and stop this systemd unit instead of a command
    #[argh(option, arg_name = "name")]
    unit: Option<String>,

    /// never pause the service, and send its files one by one. If the service keeps files other than SQLite
    /// databases open, it may then fail to start on the next host after a crash
    #[argh(switch)]
    no_cuts: bool,

    /// how long the service may be paused for a cut, a consistent copy of its changed files (default 1s, and up to 10s
    /// if cuts keep failing). A pause also ends before --ttl is over
    #[argh(option, arg_name = "duration", from_str_fn(max_pause))]
    max_pause: Option<Duration>,

    /// declare that no program reads the directory on this host while it stands by, so that large files can be updated
    /// with fewer writes
    #[argh(switch)]
    no_readers: bool,
}

impl OwnArguments {
    fn service(&self, words: &[OsString]) -> Result<Service, CliError> {
        if self.stop_timeout.is_some_and(|it| !STOP_TIMEOUT_S.contains(&it)) {
            return Err(CliError::Usage("--stop-timeout must be between 1s and 24h.".to_owned()));
        }
        let stop = StopOptions {
            kill: self.kill.clone(),
            timeout: self.stop_timeout.map(Duration::from_secs),
        };
        match (&self.unit, words) {
            (None, [program, arguments @ ..]) => Ok(Service::of_command(program, arguments, stop)),
            (Some(unit), []) => Service::of_unit(unit, stop),
            _ => Err(CliError::Usage(format!(
                "Pass either a command or a unit: pickbox own {0} -- COMMAND..., or pickbox own {0} --unit NAME",
                shell_word(&self.path)
            ))),
        }
    }

    /// Refuses the addresses and the check if this host cannot have them.
    fn setup(&self, session: &Session, directory: &RelPath) -> Result<HostCondition, CliError> {
        let addresses = self.address.iter().map(|it| it.ip).collect();
        let setup = HostCondition { addresses, has_check: self.check.is_some(), ailment: None };
        let claim =
            AddressClaim { target: session.target(), node: &session.status()?.node_id, directory };
        claim.check(&self.address, Duration::from_secs(self.ttl))?;
        for warning in link_warnings(&self.address) {
            say(format_args!("pickbox: warning: {warning}"));
        }
        Ok(setup)
    }

    fn duties(&self, session: &Session) -> Duties {
        let fixed_ms = self.max_pause.map(|it| it.as_millis().try_into().unwrap_or(u64::MAX));
        let cuts = CutOptions {
            pause_limit: (!self.no_cuts).then(|| PauseLimit::new(fixed_ms)),
            has_no_readers: self.no_readers,
            folder: session.folder(),
        };
        Duties { cuts, addresses: self.address.clone(), check: self.check.clone() }
    }

    /// Finds the node and the directory.
    fn locate(&self, shared: &SharedFlags) -> Result<(Session, RelPath), CliError> {
        // A bare word may name a new directory. As a name, it would run this command on the data of another service.
        let word = &mounted_file(shared, &self.path, Freshness::Fresh)?;
        let session = Session::open(shared, &[word])?;
        let path = session.path(word, Access::Name)?;
        session.refuse_unknown(word, &path)?;
        session.status()?;
        Ok((session, path))
    }

    /// The same for `pickbox-own@`, which starts beside the daemon at a boot.
    fn await_daemon(&self, shared: &SharedFlags) -> Result<(Session, RelPath), CliError> {
        let mut said = String::new();
        loop {
            match self.locate(shared) {
                Err(error) if error.is_transient() => {
                    if said != error.to_string() {
                        said = error.to_string();
                        say(format_args!("pickbox: waiting for the daemon: {said}"));
                    }
                    std::thread::sleep(DAEMON_PAUSE);
                }
                other => return other,
            }
        }
    }
}

/// Fails if the log would refuse the directory, because one above or below it has a writer.
fn refuse_overlap(writers: &[WriterStatus], path: &RelPath) -> Result<(), CliError> {
    let own = format!("{path}/");
    let overlaps = |it: &&WriterStatus| {
        let other = format!("{}/", it.directory);
        other != own && (other == "./" || own.starts_with(&other) || other.starts_with(&own))
    };
    let Some(other) = writers.iter().find(overlaps) else { return Ok(()) };
    Err(CliError::Refused {
        code: Code::Conflict,
        text: format!(
            "{path} overlaps with {}, which has a writer already: give the service a directory of its own",
            other.directory
        ),
    })
}

/// Fails if a new service would stop when another host fails.
fn refuse_fragile(session: &Session, ttl: Duration) -> Result<(), CliError> {
    let status = session.status()?;
    if status.two_voters_words().is_some() && status.witness().is_none() {
        return Err(CliError::Cluster(
            "The command was not run, because the cluster has two voting hosts. Both are needed for a majority, so the \
             service would stop when either host fails. Add a third host, which need not run the service, or a \
             witness with `pickbox token create --witness`. Or choose the host by hand with `pickbox rule set \
             /DIRECTORY writer=NODE`."
                .to_owned(),
        ));
    }
    match short_ttl_words(session.target(), ttl) {
        Some(words) => Err(CliError::Usage(format!("The command was not run: {words}."))),
        None => Ok(()),
    }
}

/// Fails if the node would refuse the directory. A claim without a lock gets the node's checks, and changes nothing.
fn try_claim(session: &Session, pattern: &Pattern) -> Result<(), CliError> {
    match ask_ok(session.target(), &rules::line(&RuleChange::Claim(pattern.clone(), Index::ZERO))) {
        Err(error) if matches!(error.code(), Some(Code::Conflict | Code::Denied)) => Err(error),
        _ => Ok(()),
    }
}

/// Waits for this host's turn, and runs the service. Returns its exit code, or 0 if this process was told to stop.
pub(crate) fn run_owned(
    arguments: &OwnArguments,
    shared: &SharedFlags,
    words: &[OsString],
) -> Result<ExitCode, CliError> {
    let (service, ttl) = (arguments.service(words)?, checked_ttl(arguments.ttl)?);
    let (session, path) = if service.has_packaged_supervisor() {
        arguments.await_daemon(shared)?
    } else {
        arguments.locate(shared)?
    };
    let pattern = Pattern::of_path(&path).ok_or_else(|| {
        CliError::Usage(
            "A service needs a directory of its own inside the folder, with a name in UTF-8 and without control \
             characters. It cannot have the whole folder."
                .to_owned(),
        )
    })?;
    let status = session.status()?;
    let exists = status.writers.iter().any(|it| it.is_service && it.directory == path.to_string());
    if !exists {
        mention_service(shared, &session, &arguments.path, &path);
        refuse_fragile(&session, ttl)?;
    } else if let Some(words) = short_ttl_words(session.target(), ttl) {
        // The witness may have come later, and a refusal would keep the service down.
        say(format_args!("pickbox: warning: {words}."));
    }
    if arguments.unit.is_some() && !exists {
        // The unit may still be a plain service, and the supervisor begins by stopping it.
        refuse_overlap(&status.writers, &path)?;
        try_claim(&session, &pattern)?;
    }
    let stop_timeout = service.stop_timeout();
    let setup = arguments.setup(&session, &path)?;
    let (node, name) = (status.node_id.clone(), service.name());
    let assignment = Assignment { node, path, ttl, name, stop_timeout, setup };
    let duties = arguments.duties(&session);
    Ok(match supervise(session.target(), &assignment, &pattern, service, &duties)? {
        Outcome::Stopped => ExitCode::SUCCESS,
        Outcome::Exited(status) => exit_code(status),
    })
}
