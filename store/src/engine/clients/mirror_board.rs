//! The latest report of each mirror that this node has served. Times are milliseconds of this run.

use std::collections::BTreeMap;

use pickbox_raft::core::ids::Index as LogIndex;

use crate::engine::clients::recent_changes::RecentChanges;
use crate::mirror_status::{self, MirrorHooks, MirrorStatus};
use crate::mirrors::{Mirror, MirrorReport, MirrorSet};
use crate::name::RelPath;

#[derive(Debug)]
struct Heard {
    placed: LogIndex,
    problem: Option<String>,
    hooks: Option<MirrorHooks>,
    at_ms: u64,
    is_connected: bool,
}

/// The reports, by the entry that admitted each mirror and its name.
#[derive(Debug, Default)]
pub(super) struct MirrorBoard {
    heard: BTreeMap<(LogIndex, String), Heard>,
}

fn id_of(mirror: &Mirror) -> (LogIndex, String) {
    (mirror.enrolled, mirror.name.clone())
}

/// The last entry at which a directory is still as it was at `index`. A mirror hears of other entries only now and
/// then.
fn advanced(path: &RelPath, index: u64, changes: &RecentChanges, applied: LogIndex) -> u64 {
    if index == 0 || index < changes.floor.get() {
        return index;
    }
    let next = changes.next_change(path, LogIndex::new(index));
    next.map_or(index.max(applied.get()), |next| next.get() - 1)
}

impl MirrorBoard {
    /// Takes a report; `None` says that the connection has ended.
    pub(super) fn note(&mut self, mirror: &Mirror, report: Option<MirrorReport>, now_ms: u64) {
        if let Some(MirrorReport { placed_index: placed, problem, hooks }) = report {
            let hooks = MirrorHooks::of(&hooks);
            let heard = Heard { placed, problem, hooks, at_ms: now_ms, is_connected: true };
            self.heard.insert(id_of(mirror), heard);
        } else if let Some(heard) = self.heard.get_mut(&id_of(mirror)) {
            heard.is_connected = false;
        }
    }

    /// Forgets the mirrors that were revoked.
    pub(super) fn keep(&mut self, set: &MirrorSet) {
        self.heard.retain(|(enrolled, name), _| {
            set.named(name).is_some_and(|mirror| mirror.enrolled == *enrolled)
        });
    }

    /// All listed mirrors, as the node `me` knows them.
    pub(super) fn statuses(
        &self,
        set: &MirrorSet,
        (changes, applied): (&RecentChanges, LogIndex),
        (me, now_ms): (&str, u64),
    ) -> Vec<MirrorStatus> {
        // Most mirrors of a directory are at the same index.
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
            if let Some(heard) = self.heard.get(&id_of(mirror)) {
                status.served_by = heard.is_connected.then(|| me.to_owned());
                status.heard_ms_ago = Some(now_ms.saturating_sub(heard.at_ms));
                status.placed_index = advance(heard.placed.get());
                status.problem.clone_from(&heard.problem);
                status.hooks = heard.hooks.clone().map(|hooks| MirrorHooks {
                    done_index: advance(hooks.done_index),
                    failed_index: advance(hooks.failed_index),
                    ..hooks
                });
            }
            all.push(status);
        }
        mirror_status::bound(&mut all);
        all
    }
}
