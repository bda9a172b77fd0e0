//! The requests of a supervisor. The engine answers them, and the admin server's own code turns answers into errors.

use std::io;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

use pickbox_admin::engine_request::{self, EngineRequest};
use pickbox_admin::files::LockReport;
use pickbox_admin::files::client::Client;
use pickbox_admin::{Code, Refusal, Reply, Request};
use pickbox_base::exit::CliError;
use pickbox_client::barrier::{Barrier, PAUSE, TIMEOUT_MAX, TIMEOUT_MIN};
use pickbox_supervisor::machine::{MemberReading, Time};
use pickbox_types::files::{FileAnswer, FileQuery};
use pickbox_types::node_status::NodeStatus;
use pickbox_types::requests::{self, Answer, Freshness, PeerReport, Query, Scope};
use pickbox_types::services::{ListedService, ServiceAction, ServiceChange, ServiceRecord};

use super::directory;
use super::system::{Peer, System};

/// How long the daemon may take for an answer, beyond the timeout of the request.
const PATIENCE: Duration = Duration::from_secs(35);

fn unreachable(kind: io::ErrorKind) -> CliError {
    CliError::Unreachable { address: "its socket".to_owned(), source: kind.into() }
}

fn refused(Refusal { code, text }: Refusal) -> CliError {
    CliError::Refused { code, text }
}

pub(super) fn unexpected(answer: &dyn std::fmt::Debug) -> CliError {
    CliError::Answer(format!("{answer:?}"))
}

impl System {
    pub(super) fn connect(&self) -> Result<(), CliError> {
        if self.has_daemon.get() {
            Ok(())
        } else {
            Err(unreachable(io::ErrorKind::ConnectionRefused))
        }
    }

    pub(super) fn send(&self, query: Query, freshness: Freshness) -> Receiver<Answer> {
        let (sender, receiver) = channel();
        let reply = Box::new(move |answer| drop(sender.send(answer)));
        self.requests.borrow_mut().push(requests::Request { query, freshness, reply });
        receiver
    }

    pub(super) async fn ask_engine(
        &self,
        query: Query,
        freshness: Freshness,
    ) -> Result<Answer, CliError> {
        self.connect()?;
        let timeout = match query {
            Query::Flush { timeout_ms, .. } | Query::Wait { timeout_ms, .. } => {
                Duration::from_millis(timeout_ms)
            }
            _ => Duration::ZERO,
        };
        let receiver = self.send(query, freshness);
        let mut answer = Err(TryRecvError::Empty);
        let has_ended = || {
            answer = receiver.try_recv();
            answer != Err(TryRecvError::Empty)
        };
        self.wait(timeout + PATIENCE, has_ended).await;
        answer.map_err(|_| refused(Refusal::new(Code::Unknown, "the daemon did not answer")))
    }

    pub(super) async fn ask(&self, request: Request) -> Result<Reply, CliError> {
        let EngineRequest { query, freshness, read } =
            engine_request::of(request).ok_or_else(|| unreachable(io::ErrorKind::Unsupported))?;
        read(self.ask_engine(query, freshness).await?).map_err(refused)
    }

    pub(super) async fn ask_files(&self, query: FileQuery) -> Result<FileAnswer, CliError> {
        match self.ask(Request::File(query, Freshness::Fresh)).await? {
            Reply::File(answer) => Ok(answer),
            other => Err(unexpected(&other)),
        }
    }

    /// Repeats a request that had no effect, as the file client does.
    pub(super) async fn ask_patiently(&self, query: FileQuery) -> Result<FileAnswer, CliError> {
        let until = self.now() + Client::new(Vec::new()).patience;
        let may_repeat = |error: &CliError| {
            error.is_transient()
                && (error.code() != Some(Code::Unknown) || query == FileQuery::Locks)
        };
        loop {
            match self.ask_files(query.clone()).await {
                Err(error) if may_repeat(&error) && self.now() < until => self.sleep(PAUSE).await,
                answer => return answer,
            }
        }
    }

    pub(super) async fn locks(&self) -> Result<Vec<LockReport>, CliError> {
        let answer = self.ask_patiently(FileQuery::Locks).await?;
        let FileAnswer::Locks(locks) = &answer else { return Err(unexpected(&answer)) };
        let reports = locks.iter().map(|(token, it)| LockReport {
            path: it.path.clone(),
            token,
            ttl_ms: it.ttl_ms,
        });
        Ok(reports.collect())
    }

    pub(super) async fn record(&self) -> Result<Option<ServiceRecord>, CliError> {
        Ok(self.listed().await?.map(|it| it.record))
    }

    pub(super) async fn listed(&self) -> Result<Option<ListedService>, CliError> {
        match self.ask(Request::Services(Freshness::Local)).await? {
            Reply::Services(all) => {
                Ok(all.into_iter().find(|it| it.record.directory == directory()))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// The standbys, without those that the status would drop.
    pub(super) async fn standbys(&self) -> Result<Vec<String>, CliError> {
        let answer = self.ask_engine(Query::Status, Freshness::Local).await?;
        let Answer::Status(status) = answer else { return Err(unexpected(&answer)) };
        let is_healthy = |node: &String| {
            self.peers.borrow().iter().any(|it| it.name == *node && it.is_connected && !it.is_full)
        };
        Ok(status.writers.into_iter().flat_map(|it| it.standbys).filter(is_healthy).collect())
    }

    pub(super) async fn report(&self, action: ServiceAction) -> Result<(), CliError> {
        self.ask(Request::ChangeService(ServiceChange { directory: directory(), action }))
            .await
            .map(drop)
    }

    /// As [`Barrier::pass`].
    pub(super) async fn pass(&self, barrier: Barrier, until: Time) -> Result<(), CliError> {
        self.pass_within(barrier, until, TIMEOUT_MAX).await
    }

    /// As [`Barrier::pass_within`].
    pub(super) async fn pass_within(
        &self,
        barrier: Barrier,
        until: Time,
        timeout: Duration,
    ) -> Result<(), CliError> {
        loop {
            let timeout = until.saturating_sub(self.now()).min(timeout).max(TIMEOUT_MIN);
            let below = directory();
            let request = match barrier {
                Barrier::Wait(_) => {
                    Request::Wait { index: None, scope: Scope::Here, below, timeout }
                }
                Barrier::Flush => Request::Flush { below, timeout },
            };
            match self.ask(request).await {
                Err(error) if error.is_transient() && self.now() < until => self.sleep(PAUSE).await,
                answer => return answer.map(drop),
            }
        }
    }

    /// The status of this node, and what it has heard from the others.
    pub(super) async fn status(&self) -> Result<(NodeStatus, Vec<PeerReport>), CliError> {
        match self.ask_engine(Query::Cluster, Freshness::Fresh).await? {
            Answer::Cluster(own, others) => Ok((NodeStatus::of(&own), others)),
            other => Err(refused(engine_request::refusal(other))),
        }
    }

    /// All members, as the node with this name sees them.
    pub(super) async fn survey(&self, node: &str) -> Result<Vec<MemberReading>, CliError> {
        let (_, reports) = self.status().await?;
        let member = |node: &str, silent_for| MemberReading {
            node: node.to_owned(),
            is_voter: true,
            silent_for,
        };
        let silence = |peer: &Peer| match reports.iter().find(|it| it.id == peer.id) {
            _ if !peer.is_connected => None,
            Some(PeerReport { silent: true, vitals, .. }) => {
                vitals.as_ref().map(|(ms, _)| Duration::from_millis(*ms))
            }
            _ => Some(Duration::ZERO),
        };
        let peers = self.peers.borrow();
        let others = peers.iter().map(|peer| member(&peer.name, silence(peer)));
        Ok(others.chain([member(node, Some(Duration::ZERO))]).collect())
    }
}
