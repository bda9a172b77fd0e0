//! Hooks: commands that run after a path has changed, or when the cluster needs attention.
//!
//! The runner is a client of the daemon, in a process of its own. `pickbox hook serve` (`serve`) runs the hooks that
//! root has defined on this host (`registry`), and `pickbox run` runs a single one.
//!
//! For each hook, a `follower` adds the changes of its path to a `backlog`, which decides when a run is due. The
//! `worker` then makes an `attempt`: it waits for the folder, copies the tree (`live_link`), checks it, takes its
//! `turn` and runs the command (`launcher`). The `journal` stores the result and reports it to the daemon.
//! A hook that cannot be started is reported as `invalid`, and one without a runner as `unstarted`. A hook that
//! follows the status sends `alerts`.

mod alerts;
mod attempt;
mod backlog;
mod changed_paths;
pub mod definition;
mod follower;
pub mod guards;
pub mod hook;
pub mod inbox;
mod invalid;
pub mod journal;
mod launcher;
mod link_health;
pub mod live_link;
pub mod management;
pub mod readers;
pub mod recipients;
pub mod registry;
pub mod removals;
mod reporter;
mod route;
pub mod serve;
mod settled;
pub mod state_directory;
mod tree_copy;
mod turn;
pub mod unstarted;
mod worker;

pub use self::route::Route;
