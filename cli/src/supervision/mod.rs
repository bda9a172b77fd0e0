//! Supervision of the commands that `pickbox` runs for its user: their processes, and the locks that they hold.

mod command_group;
pub(crate) mod guard;
mod held_lock;
mod marker;
mod processes;

pub(crate) use command_group::CommandGroup;
pub(crate) use held_lock::{HeldLock, LockName};
