//! The daemon's end of the pipes to the process for accounts, which the engine and the checks of clients share.

use std::io::{self, BufReader, PipeReader, PipeWriter, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use pickbox_admin::GroupSource;
use pickbox_base::threads::start_detached;
use pickbox_fs::{AccountQuery, AccountReply};
use pickbox_raft::names::HostAnswer;

use super::groups::{self, GroupQuery};
use super::{hosts, protocol};

/// How long a look-up of groups is waited for.
const GROUPS_PATIENCE: Duration = Duration::from_secs(5);
/// While this many look-ups of groups hang, further ones fail at once. Each takes a thread of the process.
const GROUP_LOOKUPS_MAX: usize = 8;

/// What the threads report to the engine.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LookupMessage {
    Reply((AccountQuery, AccountReply)),
    ProcessEnded,
}

/// The pipes to the process.
#[derive(Debug)]
pub(super) struct Pipes {
    pub(super) queries: PipeWriter,
    pub(super) replies: PipeReader,
}

/// The lines of the queries about groups that have no reply yet, each with the place for its result.
type OpenQueries = Mutex<Vec<(String, Sender<Vec<u32>>)>>;

/// The same for host names.
type OpenHosts = Mutex<Vec<(String, Sender<HostAnswer>)>>;

/// The connection to the process.
#[derive(Debug)]
pub(super) struct AccountsConnection {
    queries: PipeWriter,
    /// `None` once a thread reads the replies. It starts with the first query, and so inside the sandbox.
    unread: Mutex<Option<(PipeReader, Sender<LookupMessage>)>>,
    open: Arc<OpenQueries>,
    open_hosts: Arc<OpenHosts>,
}

impl AccountsConnection {
    /// The replies about accounts go to `engine`.
    pub(super) fn new(pipes: Pipes, engine: Sender<LookupMessage>) -> Self {
        let unread = Mutex::new(Some((pipes.replies, engine)));
        Self { queries: pipes.queries, unread, open: Arc::default(), open_hosts: Arc::default() }
    }

    /// Sends a query. The pipe never fills up, because the look-ups in progress are limited.
    pub(super) fn send(&self, line: &str) -> io::Result<()> {
        let mut unread = locked(&self.unread);
        if let Some((replies, engine)) = unread.take() {
            let (open, hosts) = (Arc::clone(&self.open), Arc::clone(&self.open_hosts));
            start_detached("accounts", move || read_replies(replies, &engine, &open, &hosts))?;
        }
        // The lock keeps the lines of two threads apart.
        (&self.queries).write_all(format!("{line}\n").as_bytes())
    }

    /// The addresses of a host, however long that takes. `None` if the process has ended.
    pub(super) fn ask_host(&self, name: &str) -> Option<HostAnswer> {
        let (result, awaited) = bounded(1);
        locked(&self.open_hosts).push((name.to_owned(), result));
        if self.send(&hosts::query_line(name)).is_err() {
            locked(&self.open_hosts).clear();
        }
        awaited.recv().ok()
    }

    /// The groups; none if the name service hangs. `None` if the process has ended.
    fn ask(&self, query: &GroupQuery) -> Option<Vec<u32>> {
        let (line, (result, awaited)) = (query.line(), bounded(1));
        {
            let mut open = locked(&self.open);
            if open.len() >= GROUP_LOOKUPS_MAX {
                return Some(Vec::new());
            }
            open.push((line.clone(), result));
        }
        if self.send(&line).is_err() {
            locked(&self.open).clear();
        }
        match awaited.recv_timeout(GROUPS_PATIENCE) {
            Ok(groups) => Some(groups),
            Err(RecvTimeoutError::Timeout) => Some(Vec::new()),
            Err(RecvTimeoutError::Disconnected) => None,
        }
    }
}

fn read_replies(
    replies: PipeReader,
    engine: &Sender<LookupMessage>,
    open: &OpenQueries,
    open_hosts: &OpenHosts,
) {
    // A receiver is gone only when the daemon ends, or when it has given up waiting.
    for line in protocol::lines(BufReader::new(replies)) {
        if let Some((query, groups)) = groups::parse_reply(&line) {
            for (_, result) in locked(open).extract_if(.., |(sent, _)| sent == query) {
                let _ = result.send(groups.clone());
            }
        } else if let Some((name, answer)) = hosts::parse_reply(&line) {
            for (_, result) in locked(open_hosts).extract_if(.., |(sent, _)| sent == name) {
                let _ = result.send(answer.clone());
            }
        } else if let Some(reply) = protocol::parse_reply(&line) {
            let _ = engine.send(LookupMessage::Reply(reply));
        } else {
            break;
        }
    }
    locked(open).clear();
    locked(open_hosts).clear();
    let _ = engine.send(LookupMessage::ProcessEnded);
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The groups of this host: from the process for accounts if there is one, otherwise as the daemon sees them.
#[derive(Clone, Debug)]
pub(crate) struct HostGroups(pub(super) Option<Arc<AccountsConnection>>);

impl HostGroups {
    /// The groups that running processes of a user have. Most sandboxes hide them.
    pub(crate) fn of_processes(&self, uid: u32) -> Vec<u32> {
        self.look_up(&GroupQuery::OfProcesses(uid))
    }

    /// The name of a user, or its number if it has none. `None` if the name service fails or hangs.
    pub(crate) fn login_of(&self, uid: u32) -> Option<Vec<u8>> {
        let bytes = self.look_up(&GroupQuery::Login(uid)).into_iter();
        let login: Vec<u8> = bytes.filter_map(|byte| u8::try_from(byte).ok()).collect();
        (!login.is_empty()).then_some(login)
    }

    fn look_up(&self, query: &GroupQuery) -> Vec<u32> {
        self.0.as_ref().and_then(|process| process.ask(query)).unwrap_or_else(|| query.look_up())
    }
}

impl GroupSource for HostGroups {
    fn groups_of(&self, uid: u32) -> Vec<u32> {
        self.look_up(&GroupQuery::OfUser(uid))
    }

    fn number_of(&self, group: &str) -> Option<u32> {
        self.look_up(&GroupQuery::Named(group.to_owned())).pop()
    }
}
