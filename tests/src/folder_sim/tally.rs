//! What was drawn how often: a world in which something never happens tests nothing of it.

use std::collections::BTreeMap;
use std::fmt;

use pickbox_store::engine::reasons_to_wait;

use super::{admin, ignore_excuses, judge, losses, membership, people, trials};

/// What befalls hosts, beside what users do there.
pub(super) const FAULTS: &[&str] = &[
    "a call refused",
    "a queue overflowed",
    "a read of attributes fails",
    "a look fails",
    "a listing fails",
    "an end at some call",
    "an equal content is brought",
    "a kill",
    "a message is delivered",
    "a message is lost",
    "a power cut",
    "old versions are read after a power cut",
    "a stop",
    "cut off from the log",
    "a full disk",
    "nothing happens for seconds",
    "set aside: a large file",
    "set aside: a small file",
    "the kernel writes back",
];

/// Everything that is drawn, judged or excused.
pub fn kinds() -> impl Iterator<Item = &'static str> {
    let lists = [
        people::KINDS,
        &people::KINDS_FOR_ALL,
        FAULTS,
        &membership::KINDS,
        &super::conditions::KINDS,
        super::accounts::KINDS,
        super::outages::KINDS,
        super::old_disks::KINDS,
        super::images::KINDS,
        super::power_cuts::KINDS,
        super::adoption::KINDS,
        judge::KINDS,
        ignore_excuses::KINDS,
        losses::KINDS,
        trials::KINDS,
        super::spares::KINDS,
        super::host::patches::KINDS,
        super::admin::JOB_KINDS,
        super::admin::MIRROR_KINDS,
    ];
    lists
        .into_iter()
        .flatten()
        .copied()
        .chain(super::services::kinds())
        .chain(super::witness::kinds())
        .chain(admin::drawn_requests())
}

/// How often each kind of thing happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally(BTreeMap<&'static str, u64>);

impl Tally {
    /// It happened once.
    pub(super) fn note(&mut self, kind: &'static str) {
        self.note_times(kind, 1);
    }

    pub(super) fn note_times(&mut self, kind: &'static str, times: u64) {
        *self.0.entry(kind).or_default() += times;
    }

    /// Takes in what another one counted.
    pub fn add(&mut self, other: &Self) {
        for (kind, times) in &other.0 {
            *self.0.entry(kind).or_default() += times;
        }
    }

    /// How often it happened.
    #[must_use]
    pub fn of(&self, kind: &str) -> u64 {
        self.0.get(kind).copied().unwrap_or(0)
    }

    /// The kinds that never happened. An excuse need not be used.
    #[must_use]
    pub fn never_drawn(&self) -> Vec<&'static str> {
        kinds().filter(|kind| self.of(kind) == 0 && !kind.starts_with("excused: ")).collect()
    }

    /// What was counted although it is none of [`kinds`], and no reason to wait.
    #[must_use]
    pub fn unlisted(&self) -> Vec<&'static str> {
        let is_listed = |kind| kinds().chain(reasons_to_wait()).any(|known| known == kind);
        self.0.keys().copied().filter(|kind| !is_listed(*kind)).collect()
    }
}

/// A line for each kind and each reason to wait, also for those that were never reached.
impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for kind in kinds().chain(reasons_to_wait()) {
            writeln!(f, "{:>10}  {kind}", self.of(kind))?;
        }
        admin::undrawn_requests()
            .try_for_each(|(request, why)| writeln!(f, "{:>10}  {request}: {why}", "not drawn"))
    }
}
