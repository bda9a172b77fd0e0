//! Supervises the commands and services that `pickbox` runs: their processes, and the locks that they hold.
//!
//! [`machine`] makes the decisions about a service, so a simulator can run them. [`supervise`] carries them out on a
//! real host. `pickbox lock` and the hook runner use the same parts: a [`HeldLock`] is renewed in the background, and the
//! [`guard`] of a [`CommandGroup`] ends its processes by a deadline.
//!
//! | module | job |
//! |---|---|
//! | `driver` | performs one action of the machine at a time, and reports the result |
//! | `unit` | finds the systemd units of a service, runs them, and keeps them from starting on a standby |
//! | `pausing` | pauses the service when the daemon asks for a cut; a further process ends the pause if this one cannot |
//! | `addresses` | keeps the service's addresses on the writer |
//! | `checker`, `lookout` | run its check, and try its disk |
//! | `settings` | reports fingerprints of its settings, on a standby too |
//! | `stop_order` | makes the daemon's `ExecStop=` wait for supervisors that are being stopped |

pub mod addresses;
mod background;
mod checker;
mod command_group;
mod driver;
pub mod engines;
mod fitness;
pub mod flags;
mod foreground;
pub mod guard;
mod held_lock;
mod inspector;
mod job;
mod lock_queue;
mod lookout;
pub mod machine;
mod marker;
mod outdated;
mod pausing;
mod processes;
mod queue_place;
mod readers;
mod reaper;
mod service;
pub mod settings;
mod signals;
pub mod stop_order;
mod terminal;
mod trial;
mod unit;

pub use command_group::CommandGroup;
pub use driver::{Duties, supervise};
pub use foreground::{LockedEnd, run_while_held};
pub use held_lock::TOKENS;
pub use held_lock::{HeldLock, LockName};
pub use job::{CallingJob, run_job};
pub use lock_queue::take_in_turn;
pub use outdated::outdated_supervisors;
pub use pausing::{CgroupEntry, CutOptions, resumer};
pub use reaper::Reaper;
pub use service::{Service, StopOptions};
pub use signals::start_without_signals;
pub use trial::Trial;
pub use unit::{
    Role, ServiceUnit, ServiceUnits, UnitKiller, UnitRunner, cover_boot, full_name,
    local_check_failure, local_part_failure, stop_within, uncover, units_naming,
};
