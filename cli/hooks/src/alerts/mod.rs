//! Hooks with `--on-status`.
//!
//! The runner takes a `view` of the cluster every few seconds, and reduces it to a `summary`, which has every problem
//! of the status. By default each host reports each change of that (`per_host`). With `--once-per-cluster` the hosts report between them (`shared`): each
//! weighs the `facts`, and its `voice` decides when one is due. Both send the same `message`.

mod facts;
mod message;
mod per_host;
mod shared;
mod summary;
#[cfg(test)]
mod tests;
mod view;
mod voice;

use std::time::Duration;

pub(crate) use self::summary::StatusSummary;
pub(crate) use self::voice::Reported;
use crate::journal::HookJournal;
use crate::launcher::HookLauncher;

/// The shortest and the longest pause between two looks at the cluster.
const LOOK_MIN: Duration = Duration::from_millis(100);
const LOOK_MAX: Duration = Duration::from_secs(2);

/// Runs the command for each piece of news, until the order to stop.
pub(crate) fn send(launcher: &HookLauncher<'_>, journal: &mut HookJournal<'_>) {
    if launcher.hook.job.is_once_per_cluster {
        shared::send(launcher, journal);
    } else {
        per_host::send(launcher, journal);
    }
}
