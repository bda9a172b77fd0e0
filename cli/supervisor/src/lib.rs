//! Supervision of the commands that `pickbox` runs for its user: their processes, and the locks that they hold.

mod command_group;
mod foreground;
pub mod guard;
mod held_lock;
mod lock_queue;
mod marker;
mod processes;
mod queue_place;
mod reaper;
mod signals;
mod terminal;
pub mod unit;

pub use self::held_lock::TOKENS;
pub use command_group::CommandGroup;
pub use foreground::{Leftovers, LockedEnd, grace_of, run_while_held};
pub use held_lock::{HeldLock, LockName};
pub use lock_queue::take_in_turn;
pub use reaper::Reaper;
pub use signals::{SignalInbox, start_without_signals};
