//! What a supervisor gets from its host: a clock, threads, signals, and the socket of the daemon.
//!
//! A thread is a future that is polled in a fixed order. So the simulated driver blocks where the real one does, and a
//! seed still decides everything.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use pickbox_raft_core::ids::NodeId;
use pickbox_supervisor::machine::{DefectKind, Time};
use pickbox_types::requests::Request;

use super::cuts::{Freezer, PauseFault};
use super::program::Job;
use crate::folder_sim::people::Shared;

pub(super) type Thread = Pin<Box<dyn Future<Output = ()>>>;

/// Another member, as the daemon's network layer knows it.
pub(super) struct Peer {
    pub(super) id: NodeId,
    pub(super) name: String,
    pub(super) is_connected: bool,
    pub(super) is_full: bool,
}

/// What the threads of one supervisor share with the world.
#[derive(Default)]
pub(super) struct System {
    pub(super) now: Cell<Time>,
    pub(super) is_terminated: Cell<bool>,
    pub(super) has_exited: Cell<bool>,
    pub(super) has_daemon: Cell<bool>,
    pub(super) peers: RefCell<Vec<Peer>>,
    /// The requests that the daemon has not got yet.
    pub(super) requests: RefCell<Vec<Request>>,
    /// The threads that have not run yet.
    pub(super) spawned: RefCell<Vec<Thread>>,
    /// The service, if it was just started.
    pub(super) started: Cell<Option<Rc<Job>>>,
    /// Whether the supervisor pauses its service for cuts.
    pub(super) has_cuts: bool,
    /// Whether it runs with `--no-readers`.
    pub(super) has_no_readers: bool,
    pub(super) freezer: Shared<Freezer>,
    pub(super) pause_fault: Cell<Option<PauseFault>>,
    pub(super) defect: Cell<Option<DefectKind>>,
    /// Whether the check fails on this host, whatever the service does.
    pub(super) is_sick: Cell<bool>,
    /// When the kernel removes the address. This outlives the supervisor.
    pub(super) address_until: Rc<Cell<Time>>,
    pub(super) said: RefCell<Vec<String>>,
}

impl System {
    pub(super) fn now(&self) -> Time {
        self.now.get()
    }

    pub(super) fn say(&self, line: String) {
        self.said.borrow_mut().push(line);
    }

    pub(super) fn spawn(&self, thread: impl Future<Output = ()> + 'static) {
        self.spawned.borrow_mut().push(Box::pin(thread));
    }

    /// Blocks until something holds, but no longer than `patience`.
    pub(super) async fn wait(&self, patience: Duration, mut holds: impl FnMut() -> bool) {
        let until = self.now().saturating_add(patience);
        poll_fn(|_| if holds() || self.now() >= until { Poll::Ready(()) } else { Poll::Pending })
            .await;
    }

    pub(super) async fn sleep(&self, pause: Duration) {
        self.wait(pause, || false).await;
    }
}
