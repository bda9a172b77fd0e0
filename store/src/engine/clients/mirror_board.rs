//! The latest report of each mirror that this node has served, and how long each has been away.
//!
//! The time of absence survives a restart of this node, which would otherwise hide a dead mirror. A mirror that runs
//! only now and then (`--once`) *signs off*, so that its absence raises no alarm. Each process of a mirror draws a
//! number for its *run*: two runs that report side by side reveal two hosts with one key. Times are milliseconds since
//! this daemon started.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::hook_status::HookStatus;
use pickbox_types::mirror_contact::{self, MirrorContact, MirrorRun, RUNS_MAX};
use pickbox_types::mirror_status::{self, MirrorHooks, MirrorStatus};
use pickbox_types::mirrors::{Mirror, MirrorReport, MirrorSet};
use pickbox_types::name::RelPath;
use serde::{Deserialize, Serialize};

use crate::engine::clients::recent_changes::RecentChanges;

/// A change of the contacts is stored after this time, so that many mirrors that come or go cause one write.
const SAVE_AFTER_MS: u64 = 1_000;

/// The entry that admitted a mirror, and its name. With the entry, a new mirror does not inherit the record of a
/// removed one of the same name.
type MirrorId = (Index, String);
pub(super) type SignOffs = BTreeSet<MirrorId>;

/// The latest report of a mirror.
#[derive(Debug)]
struct Heard {
    placed: Index,
    problem: Option<String>,
    /// Whether the report before had a problem too. A mirror that has just changed to this node still reports the loss
    /// of the former one.
    had_problem: bool,
    hooks: Option<MirrorHooks>,
    failing_hooks: Vec<HookStatus>,
    is_connected: bool,
}

/// When one process of a mirror has reported.
#[derive(Clone, Copy, Debug)]
struct KnownRun {
    id: u64,
    first_ms: u64,
    /// When the process was certainly still running: at the report before the latest. The latest may have waited in a
    /// socket while this node stood still, and would make the run seem to overlap with its successor.
    certain_ms: u64,
    latest_ms: u64,
}

#[derive(Debug, Default)]
struct KnownMirror {
    /// Its latest runs, the one that has reported last at the end.
    runs: Vec<KnownRun>,
    /// Its latest report since this daemon started.
    heard: Option<Heard>,
    /// Whether it has ever reported to this node, also before a restart.
    has_reported: bool,
    /// When it last reported, or else when this node learned of it. Zero if that was before this daemon started.
    at_ms: u64,
    /// How long before this daemon's start that was.
    earlier_ms: u64,
}

impl KnownMirror {
    fn ms_ago(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.at_ms).saturating_add(self.earlier_ms)
    }

    fn is_connected(&self) -> bool {
        self.heard.as_ref().is_some_and(|heard| heard.is_connected)
    }
}

/// What is stored about a mirror, so that a restart does not hide its absence.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredContact {
    id: MirrorId,
    has_reported: bool,
    /// Since when it is away, in milliseconds since 1970; `None` while it is connected.
    away_since_ms: Option<u64>,
}

/// The listed mirrors.
#[derive(Debug, Default)]
pub(super) struct MirrorBoard {
    known: BTreeMap<MirrorId, KnownMirror>,
    /// Those that have signed off, and have not reported to this node since.
    signed_off: SignOffs,
    save_at_ms: Option<u64>,
}

fn id_of(mirror: &Mirror) -> MirrorId {
    (mirror.enrolled, mirror.name.clone())
}

/// The last entry at which a directory is still as it was at `index`. A mirror hears of other entries only now and
/// then, so without this it would seem to fall behind whenever another directory changes.
pub(super) fn advanced(path: &RelPath, index: u64, changes: &RecentChanges, applied: Index) -> u64 {
    // Zero means that nothing was done yet. Below the floor the changes are forgotten, so any entry may have been one.
    // In both cases a higher index would claim changes that the mirror may lack.
    if index == 0 || index < changes.floor.get() {
        return index;
    }
    let next = changes.next_change(path, Index::new(index));
    // A mirror that another node has served may be ahead of this one, and must not be shown as going back.
    next.map_or(index.max(applied.get()), |next| next.get() - 1)
}

impl MirrorBoard {
    /// The board when the daemon starts.
    pub(super) fn of(stored: Vec<StoredContact>, signed_off: SignOffs, wall_ms: u64) -> Self {
        let known = |StoredContact { id, has_reported, away_since_ms }| {
            let earlier_ms = away_since_ms.map_or(0, |since_ms| wall_ms.saturating_sub(since_ms));
            (id, KnownMirror { has_reported, earlier_ms, ..KnownMirror::default() })
        };
        // The mirrors that were connected are away from now on. That is stored, or each restart would begin the count
        // anew.
        let save_at_ms =
            stored.iter().any(|contact| contact.away_since_ms.is_none()).then_some(SAVE_AFTER_MS);
        Self { known: stored.into_iter().map(known).collect(), signed_off, save_at_ms }
    }

    /// Takes a report; `None` says that the connection has ended.
    pub(super) fn note(&mut self, mirror: &Mirror, report: Option<MirrorReport>, now_ms: u64) {
        let known = self.known.entry(id_of(mirror)).or_default();
        // Only a report ends a sign-off. A mirror closes its connection after signing off, and that must not undo the
        // sign-off.
        let is_back = report.is_some() && self.signed_off.remove(&id_of(mirror));
        if is_back {
            // Stored at once: a sign-off that outlived a restart would excuse a later failure of the mirror for ever.
            self.save_at_ms = Some(now_ms);
        } else if known.is_connected() != report.is_some() {
            // Only coming and going change what is stored, so the regular reports cause no writes.
            self.save_at_ms.get_or_insert(now_ms + SAVE_AFTER_MS);
        }
        if let Some(MirrorReport { placed_index: placed, problem, hooks }) = report {
            let heard = Some(Heard {
                placed,
                problem,
                had_problem: known.heard.as_ref().is_some_and(|former| former.problem.is_some()),
                hooks: MirrorHooks::of(&hooks),
                failing_hooks: hooks.into_iter().filter(HookStatus::is_failing).collect(),
                is_connected: true,
            });
            let runs = std::mem::take(&mut known.runs);
            *known = KnownMirror { runs, heard, has_reported: true, at_ms: now_ms, earlier_ms: 0 };
        } else if let Some(heard) = &mut known.heard {
            heard.is_connected = false;
        }
    }

    /// Notes that the absence of a mirror is intended.
    pub(super) fn sign_off(&mut self, mirror: &Mirror, now_ms: u64) {
        self.signed_off.insert(id_of(mirror));
        // Stored at once: the mirror exits and does not repeat it, so a restart would otherwise raise a false alarm.
        self.save_at_ms = Some(now_ms);
    }

    pub(super) fn sign_offs(&self) -> &SignOffs {
        &self.signed_off
    }

    /// Notes that this process of a mirror has reported.
    pub(super) fn note_run(&mut self, mirror: &Mirror, id: u64, now_ms: u64) {
        let runs = &mut self.known.entry(id_of(mirror)).or_default().runs;
        let known = runs.iter().position(|run| run.id == id).map(|at| runs.remove(at));
        let (first_ms, certain_ms) =
            known.map_or((now_ms, now_ms), |run| (run.first_ms, run.latest_ms));
        runs.push(KnownRun { id, first_ms, certain_ms, latest_ms: now_ms });
        runs.drain(..runs.len().saturating_sub(RUNS_MAX));
    }

    /// Adds the mirrors that the agreed list has as of the entry `applied`, and forgets the removed ones.
    pub(super) fn keep(&mut self, set: &MirrorSet, applied: Index, now_ms: u64) {
        self.known.retain(|(enrolled, name), _| {
            // After a restart the log is replayed, and a stored mirror may be admitted by an entry that is yet to come.
            // Forgetting it would lose the time of its absence. Any other must be listed under the same entry, or it is
            // a removed mirror whose name was used again.
            *enrolled > applied
                || set.named(name).is_some_and(|mirror| mirror.enrolled == *enrolled)
        });
        self.signed_off.retain(|id| self.known.contains_key(id));
        for mirror in set.all() {
            self.known.entry(id_of(mirror)).or_insert_with(|| {
                self.save_at_ms.get_or_insert(now_ms + SAVE_AFTER_MS);
                KnownMirror { at_ms: now_ms, ..KnownMirror::default() }
            });
        }
    }

    /// When [`Self::take_unsaved`] has to be called.
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.save_at_ms
    }

    /// The contacts to store.
    pub(super) fn take_unsaved(&mut self, now_ms: u64, wall_ms: u64) -> Vec<StoredContact> {
        self.save_at_ms = None;
        let stored = |(id, known): (&MirrorId, &KnownMirror)| StoredContact {
            id: id.clone(),
            has_reported: known.has_reported,
            // A mirror that has signed off is leaving, even if its connection has not ended yet. If it were stored as
            // connected, a restart would count its absence only from then.
            away_since_ms: (!known.is_connected() || self.signed_off.contains(id))
                .then(|| wall_ms.saturating_sub(known.ms_ago(now_ms))),
        };
        self.known.iter().map(stored).collect()
    }

    /// The latest contact with each mirror.
    pub(super) fn contacts(&self, now_ms: u64) -> Vec<MirrorContact> {
        let run = |run: &KnownRun| MirrorRun {
            id: run.id,
            first_ms_ago: now_ms.saturating_sub(run.first_ms),
            last_ms_ago: now_ms.saturating_sub(run.certain_ms),
        };
        let contact = |(id @ (_, name), known): (&MirrorId, &KnownMirror)| MirrorContact {
            has_signed_off: self.signed_off.contains(id),
            name: name.clone(),
            runs: known.runs.iter().map(run).collect(),
            has_reported: known.has_reported,
            ms_ago: known.ms_ago(now_ms),
            failing_hooks: known
                .heard
                .iter()
                .flat_map(|heard| heard.failing_hooks.clone())
                .collect(),
        };
        let mut all = self.known.iter().map(contact).collect();
        // Shortens texts and lists of hooks, so that the status fits into a message. Every listed mirror stays.
        mirror_contact::bound(&mut all);
        all
    }

    /// All listed mirrors, as the node `me` knows them.
    pub(super) fn statuses(
        &self,
        set: &MirrorSet,
        changes: &RecentChanges,
        applied: Index,
        me: &str,
        now_ms: u64,
    ) -> Vec<MirrorStatus> {
        // Most mirrors of a directory are at the same index, so each search of the changes is done once.
        let mut known = BTreeMap::new();
        let mut all = Vec::with_capacity(set.all().len());
        for mirror in set.all() {
            let path = &mirror.directory;
            let mut advance = |index| {
                *known
                    .entry((path, index))
                    .or_insert_with(|| advanced(path, index, changes, applied))
            };
            let mut status = MirrorStatus::unheard(mirror);
            if let Some(contact) = self.known.get(&id_of(mirror))
                && let Some(heard) = &contact.heard
            {
                status.served_by = heard.is_connected.then(|| me.to_owned());
                status.heard_ms_ago = Some(contact.ms_ago(now_ms));
                status.placed_index = advance(heard.placed.get());
                // A problem in only one report may be the loss of the node that served the mirror before.
                status.problem = if heard.had_problem { heard.problem.clone() } else { None };
                status.hooks = heard.hooks.clone().map(|hooks| MirrorHooks {
                    done_index: advance(hooks.done_index),
                    // A wait for a later entry must fail for this hook too, instead of running into its timeout.
                    failed_index: advance(hooks.failed_index),
                    ..hooks
                });
            }
            all.push(status);
        }
        // Shortens the texts, so that the status fits into a message.
        mirror_status::bound(&mut all);
        all
    }
}
