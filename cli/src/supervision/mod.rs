//! Supervision of the commands that `pickbox` runs for its user: their processes, and the locks that they hold.

mod command_group;
mod foreground;
pub(crate) mod guard;
mod held_lock;
mod lock_queue;
mod marker;
mod processes;
mod queue_place;
mod reaper;
mod signals;
mod terminal;

pub(crate) use self::held_lock::TOKENS;
pub(crate) use command_group::CommandGroup;
pub(crate) use foreground::{Leftovers, LockedEnd, grace_of, run_while_held};
pub(crate) use held_lock::{HeldLock, LockName};
pub(crate) use lock_queue::take_in_turn;
pub(crate) use reaper::Reaper;
pub(crate) use signals::{SignalInbox, start_without_signals};
