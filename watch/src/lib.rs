//! The watcher: reports which paths of the folder may have changed, by inotify and by walks.
//!
//! It does not decide what a change means; the store does. The watcher examines a path and sends
//! what it found as a [`Sighting`](pickbox_types::observation::Sighting).
//!
//! # Central ideas
//!
//! - **State, not history.** A sighting says what is at a path, not what happened there. Examining a path
//!   once too often is harmless, so every doubt is settled by examining it again. Echoes of our own
//!   writes need no suppression, rename cookies are only hints, and a queue overflow costs one walk.
//! - **Marks.** An event only *marks* a name. The mark waits until the path is worth examining, for
//!   example until its writer has closed the file.
//! - **Watch first, then list.** A new directory gets its watch before it is listed, so no file is missed.
//!
//! # The way of an edit
//!
//! ```text
//! kernel queue --drain--> events --> marks --due--> examine --> outbox --> store
//!                            |          ^
//!                            v          |
//!                     new directories, walks (watch first, then list)
//! ```
//!
//! One thread runs [`Watch::run`]. It empties the kernel's queue before anything else, so the queue
//! overflows only when a burst is faster than plain reading.
//!
//! # Where to begin
//!
//! Read `run.rs` (the thread), `events.rs` (the meaning of an event), `dirty.rs` (the marks and
//! their times) and `sightings.rs`. `enter.rs` and `walk.rs` list directories.

mod barriers;
#[cfg(test)]
mod chaos;
mod closes;
mod copy_moment;
mod cuts;
mod databases;
#[cfg(test)]
mod deletion_tests;
mod dirty;
mod enter;
mod events;
mod examine;
#[cfg(test)]
mod forks;
mod hot;
mod ignore;
mod lane;
mod limits;
mod linked;
mod lone_deletion;
mod moves;
mod notices;
mod old_paths;
#[cfg(test)]
mod order_tests;
mod reach;
mod recheck;
#[cfg(test)]
mod rename_tests;
mod repositories;
mod run;
mod service_files;
mod services;
mod sightings;
#[cfg(any(test, feature = "simulated"))]
pub mod simulated;
mod source;
#[cfg(test)]
mod sweep_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod thread_tests;
mod transient;
mod tree;
mod unreadable;
mod walk;
mod watcher;
mod wds;

pub use closes::CloseWatch;
pub use hot::{BadHotRule, HotPolicy, HotRules};
pub use limits::{Setting, WatchBudget, budget, instances_max};
pub use run::{Ask, Handle, NotTaken, Watch};
pub use service_files::ServiceFiles;
pub use watcher::{Counts, OpenFile, WatchError, WatchOptions};
