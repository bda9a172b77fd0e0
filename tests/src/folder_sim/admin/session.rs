//! A client that waits for each answer of one daemon, as a command does. The world goes on meanwhile.

use std::sync::mpsc::channel;

use pickbox_raft_core::ids::Index;
use pickbox_restore::batches::{Achieved, LARGE_BYTES_MAX, NotSent, TaskRefusal, carry_out};
use pickbox_restore::{Obstacle, PastSource, Task};
use pickbox_store::engine::Event;
use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal, Step, Transaction};
use pickbox_types::past::{
    At, ChangeQuery, ChangeScope, Moment, NotedPage, PastAnswer, PastQuery, TreePage, TreeQuery,
};
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::restoring::JobMark;

use super::in_short;
use crate::folder_sim::machinery::Part;
use crate::folder_sim::world::World;

/// Rounds of all daemons after which the client gives up.
const ROUNDS_MAX: usize = 12;

/// Why a command ends early.
#[derive(Debug)]
pub(super) enum Ended {
    /// The daemon refused, died or took too long. That is allowed.
    GaveUp,
    /// Something that must hold does not.
    Wrong(String),
}

impl From<String> for Ended {
    fn from(wrong: String) -> Self {
        Self::Wrong(wrong)
    }
}

impl From<Obstacle> for Ended {
    fn from(obstacle: Obstacle) -> Self {
        match obstacle {
            Obstacle::BeforePast(_) => Self::GaveUp,
            other => Self::Wrong(other.to_string()),
        }
    }
}

/// The connection of one command.
pub(super) struct Session<'a> {
    pub(super) world: &'a mut World,
    at: usize,
    /// Whether users and faults go on between its requests.
    is_disturbed: bool,
    /// The life of the daemon and the recoveries of the cluster when it began.
    began: (u64, u64),
}

impl<'a> Session<'a> {
    pub(super) fn new(world: &'a mut World, at: usize, is_disturbed: bool) -> Self {
        let began = (world.hosts[at].fs.life(), world.admin.recoveries);
        Self { world, at, is_disturbed, began }
    }

    fn is_broken(&mut self) -> bool {
        let host = &mut self.world.hosts[self.at];
        host.is_down() || (host.fs.life(), self.world.admin.recoveries) != self.began
    }

    pub(super) fn call(&mut self, query: FileQuery) -> Result<Answer, Ended> {
        if self.is_disturbed && self.world.random.per_mille(300) {
            self.world.step()?;
        }
        if self.is_broken() {
            return Err(Ended::GaveUp);
        }
        let (at, (send, receive)) = (self.at, channel());
        if let FileQuery::Transact(asked) = &query {
            self.world.tell(format!("host {at}: a job sends {:?}", asked.steps));
        }
        let reply = Box::new(move |answer| drop(send.send(answer)));
        let request = Request { query: Query::File(query), freshness: Freshness::Fresh, reply };
        self.world.hosts[at].give(self.world.now_us, Event::Request(request))?;
        let mut answer = receive.try_recv().ok();
        for round in 0..ROUNDS_MAX {
            if answer.is_some() || self.is_broken() {
                break;
            }
            // Most reads need no more than these.
            for part in [Part::Confirm, Part::Deliver].into_iter().filter(|_| round == 0) {
                while self.world.machinery(at, part)? {}
            }
            for other in (0..self.world.hosts.len()).filter(|_| round > 0) {
                self.world.round(other, None)?;
                self.world.pass(20_000);
            }
            answer = receive.try_recv().ok();
        }
        answer.filter(|_| !self.is_broken()).ok_or(Ended::GaveUp)
    }

    fn ask_past(&mut self, query: PastQuery) -> Result<PastAnswer, Ended> {
        match self.call(FileQuery::Past(query))? {
            Answer::File(FileAnswer::Past(answer)) => Ok(answer),
            _ => Err(Ended::GaveUp),
        }
    }

    pub(super) fn now(&mut self) -> Result<Moment, Ended> {
        match self.ask_past(PastQuery::Moment(At::Now))? {
            PastAnswer::Moment(moment) => Ok(moment),
            other => Err(unexpected(&other)),
        }
    }

    /// Carries out the tasks of a job.
    pub(super) fn send(&mut self, tasks: &[Task], mark: JobMark) -> Result<Achieved<Ended>, Ended> {
        let mut achieved = carry_out(tasks, LARGE_BYTES_MAX, |batch| {
            let mark = Step::Job(JobMark { is_last: batch.is_last, ..mark });
            let steps = [mark].into_iter().chain(batch.steps()).collect();
            let answer =
                self.call(FileQuery::Transact(Transaction { steps, ..Transaction::default() }));
            match answer.map_err(NotSent::Stopped)? {
                Answer::File(FileAnswer::Done(index)) => Ok(Index::get(index)),
                Answer::File(FileAnswer::Not(FileRefusal::Locked { .. })) => {
                    Err(NotSent::Refused(TaskRefusal::Locked))
                }
                Answer::Fenced(fence)
                | Answer::File(FileAnswer::Not(FileRefusal::Fenced(fence))) => {
                    Err(NotSent::Refused(TaskRefusal::Other(fence.node)))
                }
                Answer::File(FileAnswer::Not(_)) => Err(NotSent::Refused(TaskRefusal::Changed)),
                Answer::Ignored(_) => Err(NotSent::Refused(TaskRefusal::Ignored)),
                Answer::Unavailable(_) => Err(NotSent::Refused(TaskRefusal::Gone)),
                Answer::NoSpace => Err(NotSent::Refused(TaskRefusal::NoSpace)),
                _ => Err(NotSent::Stopped(Ended::GaveUp)),
            }
        });
        achieved.stopped.take().map_or(Ok(achieved), Err)
    }
}

fn unexpected(answer: &PastAnswer) -> Ended {
    Ended::Wrong(format!("the answer to another question: {}", in_short(answer)))
}

impl PastSource for Session<'_> {
    type Error = Ended;

    fn tree(&mut self, query: &TreeQuery) -> Result<TreePage, Ended> {
        match self.ask_past(PastQuery::Tree(query.clone()))? {
            PastAnswer::Tree(page) => Ok(page),
            other => Err(unexpected(&other)),
        }
    }

    fn changes(&mut self, query: &ChangeQuery, scope: ChangeScope) -> Result<NotedPage, Ended> {
        match self.ask_past(PastQuery::NotedChanges(query.clone(), scope))? {
            PastAnswer::NotedChanges(page) => Ok(page),
            other => Err(unexpected(&other)),
        }
    }
}
