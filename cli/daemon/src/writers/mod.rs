//! Lets users flush and wait who may write somewhere in the folder, and lets the accounts of services take the keys of
//! jobs (docs/internals/decisions/writers.md).
//!
//! The kernel cannot be asked on behalf of another user, so a thread looks at owners, modes and ACLs. It remembers
//! one place for each user, and checks it again for each request. Only a user without such a place causes a search.

mod job_keys;
mod permissions;
mod search;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use pickbox_admin::limits::SHARED_REQUESTS_MAX;
use pickbox_admin::{Code, GroupSource, Node, Refusal, Request, Ticket, engine_request};
use pickbox_base::threads::start_detached;
use pickbox_fs::Folder;
use pickbox_support::clock;
use pickbox_types::files::FileQuery;
use pickbox_types::name::RelPath;

use self::job_keys::{KeyBudget, key_of_account};
use self::permissions::LocalUser;
use self::search::{Applicant, Purpose, SearchStep, WriteSearch};
use crate::accounts::HostGroups;

/// The time between two requests that reach the node: all these users together get 500 a second.
const SPACING: Duration = Duration::from_millis(2);
/// How long the groups of a writer are remembered.
const GROUPS_KNOWN_FOR: Duration = Duration::from_secs(5);
/// After a search that found nothing, the next one for that user waits this many times as long as it took.
const REST_FACTOR: u32 = 9;
const REST_MAX: Duration = Duration::from_mins(1);
/// If more than this is left of that rest, the user is denied at once.
const REST_AWAITED_MAX: Duration = Duration::from_secs(2);
/// A request waits this long for a search even if its timeout is shorter.
const SEARCH_AWAITED_MIN: Duration = Duration::from_secs(5);
/// Searches at a time. Each holds two descriptors, and the paths of one level of directories.
const SEARCHES_MAX: usize = 8;
/// Beyond this number of users, those are forgotten for whom nothing is being done.
const USERS_MAX: usize = 256;

/// The node behind a [`WriterGate`].
pub(crate) trait GatedNode: Node + Send + Sync {
    /// The directories of its services. `None` while it starts or is very busy.
    fn service_directories(&self) -> Option<Vec<RelPath>>;
}

/// A node that also serves the users who may write in its folder.
pub(crate) struct WriterGate {
    node: Arc<dyn GatedNode>,
    requests: Sender<WriterRequest>,
}

impl WriterGate {
    /// Starts the thread, which ends when the gate is dropped.
    pub(crate) fn open(
        node: Arc<dyn GatedNode>,
        folder: Folder,
        groups: HostGroups,
    ) -> io::Result<Self> {
        let (requests, received) = bounded(SHARED_REQUESTS_MAX);
        let writers = Writers {
            node: Arc::clone(&node),
            folder,
            groups,
            services: Vec::new(),
            are_services_known: false,
            users: BTreeMap::new(),
            allowed: VecDeque::new(),
            pass_at: clock::now(),
        };
        // It may hang in the name service, and it changes nothing.
        start_detached("writers", move || writers.run(&received))?;
        Ok(Self { node, requests })
    }
}

impl Node for WriterGate {
    fn submit(&self, request: Request, ticket: Ticket) {
        self.node.submit(request, ticket);
    }

    fn submit_for_writer(&self, uid: u32, request: Request, ticket: Ticket) {
        let request = WriterRequest { uid, request, ticket, arrived: clock::now() };
        if let Err(error) = self.requests.try_send(request) {
            error.into_inner().ticket.answer(Err(engine_request::busy()));
        }
    }
}

/// A request that the user's groups do not allow.
struct WriterRequest {
    uid: u32,
    request: Request,
    ticket: Ticket,
    arrived: Instant,
}

impl WriterRequest {
    /// Its path and its timeout.
    fn terms(&self) -> (RelPath, Duration) {
        match &self.request {
            Request::Flush { below, timeout } | Request::Wait { below, timeout, .. } => {
                (below.clone(), *timeout)
            }
            _ => (RelPath::root(), Duration::ZERO),
        }
    }

    fn purpose(&self) -> Purpose {
        match self.request {
            Request::Flush { .. } | Request::Wait { .. } => Purpose::Barrier,
            _ => Purpose::Job,
        }
    }

    /// The server supplies the text.
    fn deny(self) {
        self.ticket.answer(Err(Refusal::new(Code::Denied, "")));
    }
}

/// A user who was found to have a right.
struct Grant {
    applicant: Applicant,
    /// The name of its account. Only jobs need it, and it is `None` if the name service has failed.
    login: Option<Vec<u8>>,
    /// The time until which its groups and the services are not looked up again.
    until: Instant,
}

/// What is known about one user and one right.
struct WriterState {
    grant: Option<Grant>,
    key_budget: KeyBudget,
    /// Where the user could last write.
    place: RelPath,
    search: Option<WriteSearch>,
    /// The time that the search has taken.
    work: Duration,
    rest_until: Instant,
    /// The requests that wait for a search.
    waiting: Vec<WriterRequest>,
}

/// The thread behind a [`WriterGate`].
struct Writers {
    node: Arc<dyn GatedNode>,
    folder: Folder,
    groups: HostGroups,
    /// The directories of the services, as the node has last reported them.
    services: Vec<RelPath>,
    /// Whether the node has answered the latest question about them.
    are_services_known: bool,
    users: BTreeMap<(u32, Purpose), WriterState>,
    /// Requests that wait only for [`SPACING`].
    allowed: VecDeque<(Request, Ticket)>,
    pass_at: Instant,
}

impl Writers {
    fn run(mut self, requests: &Receiver<WriterRequest>) {
        loop {
            let received = match self.due() {
                Some(at) => requests.recv_deadline(at),
                None => requests.recv().map_err(RecvTimeoutError::from),
            };
            match received {
                Ok(request) => self.accept(request),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.advance_searches();
            if clock::now() >= self.pass_at
                && let Some((request, ticket)) = self.allowed.pop_front()
            {
                self.node.submit(request, ticket);
                self.pass_at = clock::now() + SPACING;
            }
        }
    }

    /// When there is work without a new request. A search began after its rest, so it is always due.
    fn due(&self) -> Option<Instant> {
        let busy = self.users.values().filter(|state| state.is_busy());
        busy.map(|state| state.rest_until).chain(self.allowed.front().map(|_| self.pass_at)).min()
    }

    fn accept(&mut self, request: WriterRequest) {
        let now = clock::now();
        if self.users.len() >= USERS_MAX {
            self.users.retain(|_, state| state.is_busy() || !state.key_budget.is_full(now));
        }
        let state = self.users.entry((request.uid, request.purpose()));
        let state = state.or_insert_with(|| WriterState::new(now));
        match &state.grant {
            Some(grant)
                if now < grant.until && grant.applicant.has_place(&self.folder, &state.place) =>
            {
                self.allowed.extend(state.admit(&self.folder, request));
            }
            _ if state.rest_until > now + REST_AWAITED_MAX => request.deny(),
            _ => state.waiting.push(request),
        }
    }

    /// Gives each search one step, and answers the requests that waited for its end.
    fn advance_searches(&mut self) {
        let mut searches = self.users.values().filter(|state| state.search.is_some()).count();
        for ((uid, purpose), state) in self.users.iter_mut().filter(|(_, state)| state.is_busy()) {
            let began = clock::now();
            state.give_up_late(began);
            let result = match state.search.take() {
                Some(mut search) => (search.step(&self.folder), search),
                None if began < state.rest_until => continue,
                None => {
                    let reported = self.node.service_directories();
                    self.are_services_known = reported.is_some();
                    if let Some(directories) = reported {
                        self.services = directories;
                    }
                    let groups = [self.groups.groups_of(*uid), self.groups.of_processes(*uid)];
                    let applicant = Applicant {
                        user: LocalUser { uid: *uid, groups: groups.concat() },
                        purpose: *purpose,
                        services: self.services.clone(),
                    };
                    let step = match state.likely_place(&self.folder, &applicant) {
                        Some(place) => SearchStep::Found(place),
                        None if searches >= SEARCHES_MAX => {
                            state.refuse_waiting(&engine_request::busy());
                            continue;
                        }
                        None => SearchStep::Unfinished,
                    };
                    searches += usize::from(step == SearchStep::Unfinished);
                    (step, WriteSearch::new(&self.folder, applicant))
                }
            };
            let now = clock::now();
            state.work += now.saturating_duration_since(began);
            match result {
                (SearchStep::Unfinished, search) => state.search = Some(search),
                // The user's place may be in a service that was not searched.
                (SearchStep::Nowhere, _) if !self.are_services_known => {
                    state.work = Duration::ZERO;
                    state.refuse_waiting(&engine_request::busy());
                }
                (SearchStep::Nowhere, _) => {
                    state.rest_until =
                        now + REST_MAX.min(std::mem::take(&mut state.work) * REST_FACTOR);
                    state.waiting.drain(..).for_each(WriterRequest::deny);
                }
                (SearchStep::Found(place), search) => {
                    let applicant = search.applicant;
                    let login = match purpose {
                        Purpose::Barrier => None,
                        Purpose::Job => self.groups.login_of(*uid),
                    };
                    state.grant = Some(Grant { applicant, login, until: now + GROUPS_KNOWN_FOR });
                    state.place = place;
                    state.work = Duration::ZERO;
                    for request in std::mem::take(&mut state.waiting) {
                        self.allowed.extend(state.admit(&self.folder, request));
                    }
                }
            }
        }
    }
}

impl WriterState {
    fn new(now: Instant) -> Self {
        Self {
            grant: None,
            key_budget: KeyBudget::new(now),
            place: RelPath::root(),
            search: None,
            work: Duration::ZERO,
            rest_until: now,
            waiting: Vec::new(),
        }
    }

    fn is_busy(&self) -> bool {
        self.search.is_some() || !self.waiting.is_empty()
    }

    /// The last place, the path of a request or the directory of a service, if it gives the user the right. This saves
    /// the search.
    fn likely_place(&self, folder: &Folder, applicant: &Applicant) -> Option<RelPath> {
        let asked = self.waiting.first().map(|it| applicant.visible(folder, &it.terms().0));
        let mut places = [&self.place].into_iter().chain(&asked).chain(&applicant.services);
        places.find(|place| applicant.has_place(folder, place)).cloned()
    }

    /// A request of a user who has the right, as the node gets it. `None` if it was refused all the same.
    fn admit(&mut self, folder: &Folder, asked: WriterRequest) -> Option<(Request, Ticket)> {
        let WriterRequest { mut request, ticket, arrived, .. } = asked;
        match self.narrow(folder, &mut request, arrived) {
            Ok(()) => Some((request, ticket)),
            Err(refusal) => {
                ticket.answer(Err(refusal));
                None
            }
        }
    }

    /// Confines a request to what the user may know and change.
    fn narrow(
        &mut self,
        folder: &Folder,
        request: &mut Request,
        arrived: Instant,
    ) -> Result<(), Refusal> {
        let now = clock::now();
        match (request, &self.grant) {
            (
                Request::Flush { below, timeout } | Request::Wait { below, timeout, .. },
                Some(grant),
            ) => {
                *below = grant.applicant.visible(folder, below);
                let waited = now.saturating_duration_since(arrived);
                *timeout = timeout.saturating_sub(Duration::from_secs(waited.as_secs()));
                Ok(())
            }
            (Request::File(FileQuery::Once(claim), _), Some(grant)) => {
                let text = "the name of your account cannot be looked up: try again in a moment";
                let login = grant.login.as_ref().ok_or_else(|| Refusal::new(Code::Busy, text))?;
                claim.key = key_of_account(login, claim.key);
                self.key_budget.spend(claim, now)
            }
            _ => Err(Refusal::new(Code::Denied, "")),
        }
    }

    /// Ends the requests whose time is over. The search goes on, for the next try.
    fn give_up_late(&mut self, now: Instant) {
        let is_late = |request: &mut WriterRequest| {
            now > request.arrived + request.terms().1.max(SEARCH_AWAITED_MIN)
        };
        for request in self.waiting.extract_if(.., is_late) {
            let text = "the host is still looking for a place in the folder where you may write: try \
                        again in a moment";
            request.ticket.answer(Err(Refusal::new(Code::Busy, text)));
        }
    }

    fn refuse_waiting(&mut self, refusal: &Refusal) {
        for request in self.waiting.drain(..) {
            request.ticket.answer(Err(refusal.clone()));
        }
    }
}
