//! Waits until this host may run a service, and makes it the writer of the directory.
//!
//! A standby that could take over holds a *ticket*, a lock from which the status knows of it. When the service is free,
//! the older tickets go first. So a service that fails here moves on, although this host comes back at once.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use pickbox_admin::client::Target;
use pickbox_admin::files::LockReport;
use pickbox_admin::files::client::Client;
use pickbox_admin::{Code, rules};
use pickbox_client::NodeClient;
use pickbox_client::ask::{ask_ok, fetch_status};
use pickbox_client::barrier::Barrier;
use pickbox_host::exit::CliError;
use pickbox_host::text::output::say;
use pickbox_raft::clock;
use pickbox_store::name::{Name, RelPath};
use pickbox_store::pattern::Pattern;
use pickbox_store::rules::RuleChange;
use pickbox_store::writers::{standby_node, standbys_path};
use pickbox_supervisor::{HeldLock, LockName, SignalInbox};

/// The pause between two looks at the locks.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The pause between two checks of the directory.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// A directory that takes longer to catch up is behind.
const CATCH_UP: Duration = Duration::from_secs(10);
/// How long a ticket outlasts its standby. Each renewal is an entry of the log.
const TICKET_TTL: Duration = Duration::from_mins(1);
/// The head start of each older ticket. Its standby may be dead.
const HEAD_START: Duration = Duration::from_millis(400);

/// This host, while it does not run the service.
pub(super) struct Standby<'a> {
    target: &'a Target,
    node: &'a str,
    path: RelPath,
    pattern: Pattern,
    ttl: Duration,
    ticket: Option<HeldLock>,
    check_at: Instant,
    /// Since when no lock has been in the way.
    free_since: Option<Instant>,
    /// The last message, which is not repeated.
    said: String,
}

impl<'a> Standby<'a> {
    pub(super) fn new(
        target: &'a Target,
        node: &'a str,
        (path, pattern): (RelPath, Pattern),
        ttl: Duration,
    ) -> Self {
        let (check_at, said) = (clock::now(), String::new());
        Self { target, node, path, pattern, ttl, ticket: None, check_at, free_since: None, said }
    }

    /// Returns the lock once this host is the writer, and its directory is the cluster's. `None` if a signal came first.
    /// Each check of the directory begins with `prepare`.
    pub(super) fn take_over(
        mut self,
        signals: &mut SignalInbox,
        prepare: &dyn Fn() -> Result<(), CliError>,
    ) -> Result<Option<HeldLock>, CliError> {
        let (mut client, mut pause) = (None, Duration::ZERO);
        while !signals.rest(pause) {
            pause = LOOK_EVERY;
            match self.step(&mut client, prepare) {
                Ok(None) => {}
                Ok(Some(lock)) => return Ok((!signals.rest(Duration::ZERO)).then_some(lock)),
                Err(error) if is_final(&error) => return Err(error),
                Err(error) => {
                    // A restart of the daemon is no reason to lose the place.
                    self.ticket.take_if(|_| !error.is_transient());
                    (client, self.check_at) = (None, clock::now());
                    pause = if error.is_transient() { LOOK_EVERY } else { CHECK_EVERY / 4 };
                    self.tell(format!("cannot take over {} now: {error}", self.path));
                }
            }
        }
        Ok(None)
    }

    fn step(
        &mut self,
        client: &mut Option<NodeClient>,
        prepare: &dyn Fn() -> Result<(), CliError>,
    ) -> Result<Option<HeldLock>, CliError> {
        let node = match client {
            Some(node) => node,
            None => client.insert(NodeClient::connect(self.target)?),
        };
        if self.check_at <= clock::now() {
            prepare()?;
            self.catch_up()?;
            self.hold_ticket()?;
            self.check_at = clock::now() + CHECK_EVERY;
        }
        let locks = node.ask(Client::locks)?;
        if locks.iter().any(|lock| lock.path.overlaps(&self.path)) {
            self.free_since = None;
            self.tell(format!("{} stands by for {}.", self.node, self.path));
            return Ok(None);
        }
        let ahead = u32::try_from(self.nodes_ahead(&locks)).unwrap_or(u32::MAX);
        let since = *self.free_since.get_or_insert_with(clock::now);
        if clock::now() < since + HEAD_START.saturating_mul(ahead) {
            return Ok(None);
        }
        let lock = HeldLock::try_take(self.target, &LockName::Path(self.path.clone()), self.ttl)?;
        lock.map(|lock| self.claim(lock)).transpose()
    }

    /// Makes the directory equal to the cluster's. Changes of this host are sent if it still is the writer, and are set
    /// aside otherwise. It fails on a host that is paused, full or behind.
    fn catch_up(&self) -> Result<(), CliError> {
        self.check_health()?;
        let until = clock::now() + CATCH_UP;
        // A flush tells what this node knows, so the node has to know the latest writer first.
        let _ = Barrier::Wait(None).pass_within(self.target, &self.path, until, Duration::ZERO);
        match Barrier::Flush.pass(self.target, &self.path, until) {
            Err(error) if error.code() != Some(Code::NotWriter) => return Err(error),
            _ => {}
        }
        Barrier::Wait(None).pass(self.target, &self.path, until)
    }

    /// Fails if this node could not send the changes of the service, although nothing may be waiting yet.
    fn check_health(&self) -> Result<(), CliError> {
        let problems = fetch_status(self.target)?.reasons;
        let grave = problems.into_iter().find(|problem| problem.bars_takeover_by(self.node));
        grave.map_or(Ok(()), |problem| Err(CliError::Cluster(problem.text)))
    }

    fn hold_ticket(&mut self) -> Result<(), CliError> {
        self.ticket.take_if(|ticket| ticket.safe_until() <= clock::now());
        if self.ticket.is_none() {
            let number = format!("{:016x}", RandomState::new().hash_one(std::process::id()));
            let path =
                standbys_path(&self.path).join_all([self.node.to_owned(), number].map(Name::made));
            self.ticket = HeldLock::try_take(self.target, &LockName::Path(path), TICKET_TTL)?;
        }
        Ok(())
    }

    /// The number of other hosts with an older ticket.
    fn nodes_ahead(&self, locks: &[LockReport]) -> usize {
        let (standbys, own) =
            (standbys_path(&self.path), self.ticket.as_ref().map(HeldLock::token));
        let older = locks.iter().filter(|lock| own.is_none_or(|own| lock.token < own));
        let nodes = older.filter_map(|lock| standby_node(&standbys, &lock.path));
        nodes.filter(|node| node != self.node).collect::<BTreeSet<_>>().len()
    }

    /// Makes this host the writer. Until the rule is set, the former one may still send changes.
    fn claim(&self, lock: HeldLock) -> Result<HeldLock, CliError> {
        self.catch_up()?;
        ask_ok(self.target, &rules::line(&RuleChange::Claim(self.pattern.clone(), lock.token())))?;
        Barrier::Wait(None).pass(self.target, &self.path, clock::now() + CATCH_UP)?;
        Ok(lock)
    }

    fn tell(&mut self, message: String) {
        if message != self.said {
            say(format_args!("pickbox: {message}"));
            self.said = message;
        }
    }
}

/// Whether waiting cannot help: the rights or the version are lacking, or another rule is in the way.
fn is_final(error: &CliError) -> bool {
    use Code::{BadRequest, Conflict, Denied, TooLarge, UnknownCommand};
    matches!(error.code(), Some(BadRequest | Conflict | Denied | TooLarge | UnknownCommand))
}
