//! The node as the admin protocol sees it: requests go to the engine, the log and the watcher.

use crossbeam_channel::Sender;
use pickbox_admin::engine_request::{self, EngineRequest};
use pickbox_admin::limits::PIECE_BYTES_MAX;
use pickbox_admin::{Code, Node, Refusal, Reply, Request, Ticket};
use pickbox_raft::api::Command;
use pickbox_store::checksums::Checksums;
use pickbox_store::engine::CAT_PIECE_BYTES;
use pickbox_types::files::FileQuery;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Freshness, Query, Request as Asked};
use pickbox_types::services::ServiceOrder;

use crate::member_admin::{MemberOperation, MemberRequest};
use crate::status_report::{self, tell};

const _: () = assert!(CAT_PIECE_BYTES == 1 << PIECE_BYTES_MAX.ilog2());

/// What answers clients.
#[derive(Debug)]
pub(crate) struct DaemonNode {
    pub(crate) checksums: Checksums,
    pub(crate) engine: Sender<Asked>,
    pub(crate) member_requests: Sender<MemberRequest>,
    pub(crate) log: pickbox_raft::Handle,
    pub(crate) watch: pickbox_watch::Handle,
    pub(crate) name: String,
    /// When the daemon was started, in seconds since 1970.
    pub(crate) started: u64,
    pub(crate) facts: status_report::FixedFacts,
}

impl Node for DaemonNode {
    fn submit(&self, request: Request, ticket: Ticket) {
        match request {
            Request::Status => self.status(Query::Cluster, ticket),
            Request::Own => self.status(Query::Status, ticket),
            Request::Change(change) => self.change_members(MemberOperation::Change(change), ticket),
            Request::Transfer(to) => self.change_members(MemberOperation::Transfer(to), ticket),
            Request::Token(request) => self.change_members(MemberOperation::Token(request), ticket),
            Request::Mirror(request) => {
                self.change_members(MemberOperation::Mirror(request), ticket);
            }
            Request::RotateKey(absent) => {
                self.change_members(MemberOperation::RotateKey(absent), ticket);
            }
            request => match engine_request::of(request) {
                Some(EngineRequest { query, freshness, read }) => {
                    self.ask(query, freshness, ticket, read);
                }
                None => ticket.answer(Err(Refusal::new(
                    Code::Unsupported,
                    "this daemon does not support that request",
                ))),
            },
        }
    }
}

impl DaemonNode {
    /// The directories of the services, unless the engine takes too long.
    pub(crate) fn service_directories(&self) -> Option<Vec<RelPath>> {
        let answer = tell(|sender| {
            let reply = Box::new(move |answer| _ = sender.send(answer));
            let asked = Asked { query: Query::Services, freshness: Freshness::Local, reply };
            self.engine.try_send(asked).is_ok()
        });
        let Answer::Services(all) = answer? else { return None };
        let present = all.into_iter().filter(|it| it.record.order != ServiceOrder::Removed);
        Some(present.map(|it| it.record.directory).collect())
    }

    /// Asks the engine. If a node that is out of the cluster cannot do something, that is the reason.
    fn ask(
        &self,
        query: Query,
        freshness: Freshness,
        ticket: Ticket,
        read: impl FnOnce(Answer) -> Result<Reply, Refusal> + Send + 'static,
    ) {
        if let Some(code) = code_when_superseded(&query).filter(|_| self.log.is_superseded()) {
            return ticket.answer(Err(superseded(code)));
        }
        let (is_barrier, log) = (query.is_barrier(), self.log.clone());
        let reply = Box::new(move |answer| {
            let is_removed = || {
                let log = tell(|reply| log.send(Command::Status(reply)).is_ok());
                log.is_some_and(|log| log.is_removed)
            };
            ticket.answer(read(answer).map_err(|refusal| {
                if is_barrier && log.is_superseded() {
                    superseded(Code::Blocked)
                } else if is_barrier && is_removed() {
                    removed()
                } else {
                    refusal
                }
            }));
        });
        if let Err(error) =
            self.engine.try_send(self.checksums.translate(Asked { query, freshness, reply }))
        {
            let Asked { reply, .. } = error.into_inner();
            reply(Answer::Busy);
        }
    }

    fn change_members(&self, what: MemberOperation, ticket: Ticket) {
        if let Err(error) = self.member_requests.try_send(MemberRequest { what, ticket }) {
            error.into_inner().ticket.answer(Err(engine_request::busy()));
        }
    }

    fn status(&self, query: Query, ticket: Ticket) {
        let (log, watch) = (self.log.clone(), self.watch.clone());
        let (own, facts) = ((self.name.clone(), self.started), self.facts.clone());
        self.ask(query, Freshness::default(), ticket, move |answer| {
            let (store, others) = match answer {
                Answer::Status(store) => (store, None),
                Answer::Cluster(store, others) => (store, Some(others)),
                other => return Err(engine_request::refusal(other)),
            };
            status_report::of(own, facts, &store, others, (&log, &watch))
        });
    }
}

/// The code with which a node that a later epoch has stopped refuses a request at once. The engine would let it wait for
/// a leader.
fn code_when_superseded(query: &Query) -> Option<Code> {
    match query {
        // Its holder then stops now, and not only when the lock would expire.
        Query::File(FileQuery::Lock { renew: Some(_), .. }) => Some(Code::NoLock),
        Query::File(FileQuery::Lock { .. } | FileQuery::Once(_) | FileQuery::Transact(_))
        | Query::Put { .. }
        | Query::Remove { .. }
        | Query::Flush { .. }
        | Query::Wait { .. } => Some(Code::Blocked),
        _ => None,
    }
}

fn superseded(code: Code) -> Refusal {
    Refusal::new(
        code,
        "the cluster was re-created without this host, so it replicates nothing and grants no locks; see \
         `pickbox status` for how to go on",
    )
}

fn removed() -> Refusal {
    Refusal::new(
        Code::Blocked,
        "this host was removed from the cluster, so changes in its folder do not reach other hosts; \
         see `pickbox status` for how to rejoin",
    )
}
