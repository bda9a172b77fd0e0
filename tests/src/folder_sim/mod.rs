//! The simulated folder: whole stores and watchers, from one number.
//!
//! Each node has the real engine of `store` (with its index, journal, staging, quarantine and history)
//! and the real watcher, over a file system in memory
//! ([`FileSystem`](pickbox_fs::simulated::FileSystem)) with its own clock and inotify. The log
//! is one list that every node gets in order. One seed decides everything: what users do between any
//! two calls of the daemon, which step of which machinery comes next, when a node is killed or loses its
//! power, at which call. The same seed gives the same run.
//!
//! Engines exchange their messages, and an administrator sends them requests (`admin`). Each seed turns on a random
//! subset of the `features`. Answers are judged against the simulated disks and the trees that the log gives
//! (`judge`), never against what an engine knows.
//!
//! During the run no content may be committed that no program ever finished writing, or that is ignored, and no file
//! leaves its area of the folder. At rest all folders show the log's tree, nothing is pending, and every content that a
//! user wrote and closed is in some folder, or in the log and a history, unless it was forgotten or a user who had it
//! before him overwrote or deleted it. On each host one works in a directory where nobody else does: it is everywhere
//! as a plain one to which the same was done.
//!
//! Some seeds end with a service that fails over between their hosts (`services`). Some have two servers and a `witness`.

mod accounts;
mod admin;
mod adoption;
mod between;
mod conditions;
mod copied_snapshot;
mod disk;
mod features;
mod forgettable;
mod host;
mod ignore_excuses;
mod ignored_paths;
mod images;
mod judge;
mod kills;
mod limits;
mod lone;
mod losses;
mod machinery;
mod membership;
mod old_disks;
mod outages;
mod people;
mod power_cuts;
mod races;
mod receiver_cuts;
mod replicated_log;
mod rest;
mod said;
mod services;
mod spares;
mod tally;
mod trials;
mod witness;
mod world;

use std::fmt;

pub use features::FIRST_WITNESS_SEED;
pub use kills::{LocalFile, UserChange, kill_at_each_call, lose_state_at_each_call};
pub use limits::{WriterDisk, ignore_before_placing, recover_without_last_entry};
pub use races::{act_at_each_call, act_at_each_call_of_placing};
pub use tally::{Tally, kinds};

/// What a run is told.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Decides everything else.
    pub seed: u64,
    /// Steps with users and faults, before the nodes must come to rest.
    pub steps: u64,
}

/// What a run came to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Of all that happened, in order.
    pub hash: u64,
    /// Calls of daemons on their file systems.
    pub calls: u64,
    /// What users did.
    pub deeds: u64,
    /// Of that, in the middle of a step of a daemon.
    pub in_between: u64,
    /// Entries of the log.
    pub entries: u64,
    /// What happened how often, by kind.
    pub tally: Tally,
    /// Conflict copies at the end.
    pub conflicts: u64,
    /// What happened, if the run failed or was asked for.
    pub story: Vec<String>,
}

/// A run that went wrong.
#[derive(Debug)]
pub struct Failure {
    /// Say it again with this.
    pub seed: u64,
    /// What does not hold.
    pub reason: String,
    /// The steps.
    pub story: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.story {
            writeln!(f, "{line}")?;
        }
        write!(f, "FOLDER_SEED={} fails: {}", self.seed, self.reason)
    }
}

impl std::error::Error for Failure {}

/// Runs one seed.
///
/// # Errors
/// When something that must hold does not.
pub fn run(options: Options) -> Result<Report, Failure> {
    world::World::live(options.seed, |world| world.run(options.steps))
}

/// Runs only the trials of a witness, in a seed that has one and a service.
///
/// # Errors
/// When something that must hold does not.
pub fn run_witness_trials(seed: u64) -> Result<Report, Failure> {
    world::World::live(seed, |world| {
        world.try_witness()?;
        world.run_service_beside_witness()
    })
}

/// Runs only the trial of a forced recovery, in a seed that has a service with cuts.
///
/// # Errors
/// When something that must hold does not.
pub fn run_recovery_trial(seed: u64) -> Result<Report, Failure> {
    world::World::live(seed, world::World::run_service_over_recovery)
}

/// Whether a seed turns on the feature with this name, such as `PowerCuts`. One that fails at once counts too.
#[must_use]
pub fn has_feature(seed: u64, name: &str) -> bool {
    world::World::new(seed).map_or(true, |world| world.features.has_named(name))
}
