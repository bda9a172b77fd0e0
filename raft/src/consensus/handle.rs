//! The state machine's access to the consensus thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering, fence};

use crossbeam_channel::{Receiver, Sender, bounded};

use crate::api::Command;
use crate::net::Waker;

/// Capacity of the command channel. The consensus thread never blocks, so a full channel delays the
/// sender only for a moment.
const COMMANDS_MAX: usize = 1024;
/// Reports that may wait for the next turn of the consensus thread.
const UNHURRIED_MAX: usize = 16;

/// The log has stopped and takes no more commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Closed;

impl std::fmt::Display for Closed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the replicated log has stopped")
    }
}

impl std::error::Error for Closed {}

/// Sends [`Command`]s to the log. Clones send to the same log.
#[derive(Clone, Debug)]
pub struct Handle {
    commands: Sender<Command>,
    waker: Waker,
    /// Whether committed entries wait for [`Command::Progress`]; set before the thread sleeps.
    pub(crate) awaits_progress: Arc<AtomicBool>,
    /// See [`Handle::is_superseded`].
    pub(crate) superseded: Arc<AtomicBool>,
}

impl Handle {
    pub(crate) fn new(waker: Waker) -> (Self, Receiver<Command>) {
        let (commands, inbox) = bounded(COMMANDS_MAX);
        let handle =
            Self { commands, waker, awaits_progress: Arc::default(), superseded: Arc::default() };
        (handle, inbox)
    }

    /// Whether the cluster was re-created without this node, which therefore commits nothing.
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        self.superseded.load(Ordering::Acquire)
    }

    /// Sends a command and wakes the consensus thread if it sleeps. Reports about applied entries
    /// usually wait for its next turn, a heartbeat at most: they are not used before.
    ///
    /// # Errors
    /// When the log has stopped.
    pub fn send(&self, command: Command) -> Result<(), Closed> {
        let is_report = matches!(command, Command::Progress { .. } | Command::Settled(_));
        self.commands.send(command).map_err(|_| Closed)?;
        // As in `Waker`: the thread sees the command, or we see its flag.
        fence(Ordering::SeqCst);
        if !is_report
            || self.awaits_progress.load(Ordering::SeqCst)
            || self.commands.len() > UNHURRIED_MAX
        {
            self.waker.wake();
        }
        Ok(())
    }

    /// Like [`Handle::send`], but never waits. Returns whether there was room.
    #[must_use]
    pub fn try_send(&self, command: Command) -> bool {
        let has_room = self.commands.try_send(command).is_ok();
        if has_room {
            self.waker.wake();
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use mio::{Poll, Token};

    use super::*;

    #[test]
    fn a_report_wakes_the_thread_only_if_it_is_awaited() {
        let mut poll = Poll::new().unwrap();
        let (handle, _commands) = Handle::new(Waker::new(poll.registry(), Token(0)).unwrap());
        let mut wakes = |command| {
            let mut events = mio::Events::with_capacity(1);
            handle.waker.may_sleep();
            handle.send(command).unwrap();
            poll.poll(&mut events, Some(std::time::Duration::ZERO)).unwrap();
            !events.is_empty()
        };
        let applied = pickbox_raft_core::ids::Index::ZERO;
        assert!(!wakes(Command::Progress { applied, placed: applied }));
        assert!(wakes(Command::Shutdown));
        handle.awaits_progress.store(true, Ordering::SeqCst);
        assert!(wakes(Command::Progress { applied, placed: applied }));
    }
}
