//! The state of a node in a few figures, which it sends to other nodes on request.

use serde::{Deserialize, Serialize};

use crate::alarm::{self, Alarm};
use crate::forget::ForgetProgress;
use crate::history_status::{GAPS_MAX, HistoryStatus, SnapshotGap};
use crate::hook_status::{self, HookStatus};
use crate::level::Level;
use crate::mirror_contact::{self, MirrorContact};
use crate::mirror_status::{self, MirrorStatus};
use crate::problem_kind::ProblemKind;
use crate::service_lag::{self, ServiceProgress};
use crate::status::{HoldLine, StoreStatus};
use crate::transfers::TransferLine;
use crate::unreleased::{self, UnreleasedFiles};
use crate::why::cut_to;

/// Most alarms in one report. There is room for one of each kind, and for several holds.
const ALARMS_MAX: usize = 32;
/// Longest text in a report, in bytes.
const TEXT_BYTES_MAX: usize = 1024;
/// Most holds in one report, and most files named for each.
const HOLDS_MAX: usize = 8;
const HELD_NAMED_MAX: usize = 4;
/// Most transfers in one report, most senders named for each, and the longest name of one.
const TRANSFERS_MAX: usize = 8;
const SENDERS_MAX: usize = 8;
const SENDER_BYTES_MAX: usize = 64;

/// The state of one node, as it reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Version of the program.
    pub version: String,
    /// The Raft term.
    pub term: u64,
    /// Highest index known to be committed.
    pub commit_index: u64,
    /// The last log entry that is applied.
    pub applied_index: u64,
    /// The last log entry up to which the folder is complete.
    pub placed_index: u64,
    /// Number of files that are not yet proposed or placed.
    pub pending: u64,
    /// Of these, deletions that are held for a user to decide.
    pub held: u64,
    /// Of these, files that cannot be placed before somebody acts.
    pub blocked: u64,
    /// Of these, files that a program has open for writing.
    pub open: u64,
    /// Unresolved conflict copies, as far as the log is applied there.
    pub conflicts: u64,
    /// The digest over all current files at `applied_index`, in hexadecimal.
    pub root_digest: String,
    /// Free space on the disk.
    pub disk: Option<DiskSpace>,
    /// The state of the watcher.
    pub watcher: Watcher,
    /// The held deletions, grouped as they were deleted.
    pub holds: Vec<Hold>,
    /// One of the pending files and its reason; may contain a file name.
    pub waits: Option<String>,
    /// Work that has waited for long.
    pub late: Option<OverdueWork>,
    /// How long edits made there took to reach all folders.
    pub spread: ReplicationLatency,
    /// The messages of its alarms. Decisions use [`Self::alarms()`].
    pub alarms: Vec<String>,
    /// The levels in force and supported.
    #[serde(default)]
    pub rules: Rules,
    /// Its wall clock, in milliseconds since 1970; 0 if not reported.
    #[serde(default)]
    pub wall_ms: u64,
    /// Always true: its held deletions can be approved and rejected from other nodes.
    #[serde(default)]
    pub accepts_decisions: bool,
    /// The overwrites among [`Self::holds`].
    #[serde(default)]
    pub overwrites: Vec<HeldOverwrites>,
    /// How far it is with removing forgotten versions.
    #[serde(default)]
    pub forgetting: ForgetProgress,
    /// The room and the completeness of its history.
    #[serde(default)]
    pub history: Option<HistoryStatus>,
    /// The hooks on its host, by name.
    #[serde(default)]
    pub hooks: Vec<HookStatus>,
    /// The mirrors that have reported to it. A status report moves them to its own list.
    #[serde(default)]
    pub mirrors: Vec<MirrorStatus>,
    /// Some of the large files that it sends or receives.
    #[serde(default)]
    pub transfers: Vec<TransferLine>,
    /// Its alarms with their kinds.
    #[serde(default)]
    pub typed_alarms: Vec<Alarm>,
    /// Its latest contact with each mirror. A status report turns them into problems.
    #[serde(default)]
    pub mirror_contacts: Vec<MirrorContact>,
    /// [`MirrorContact::has_signed_off`] for each of them.
    #[serde(default)]
    pub mirror_sign_offs: Vec<bool>,
    /// The files that it ignores although their rule is gone.
    #[serde(default)]
    pub unreleased: Vec<UnreleasedFiles>,
    /// How far it is with the data of each service. A status report turns it into lags and
    /// problems.
    #[serde(default)]
    pub services: Vec<ServiceProgress>,
    /// The names of the [`Self::hooks`] that its host lacks, or has not run since it was replaced.
    #[serde(default)]
    pub missing_hooks: Vec<String>,
}

/// The levels that a node uses and supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// The level of the log, as far as it is applied there.
    pub level: Level,
    /// The newest level that its program knows.
    pub newest: Level,
}

/// Deletions that are held together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The id for `pickbox approve` and `pickbox reject`.
    pub id: String,
    /// Since when, in milliseconds since 1970.
    pub since_ms: u64,
    /// Number of files and symlinks.
    pub files: u64,
    /// Number of directories.
    pub directories: u64,
    /// Some of the files.
    pub paths: Vec<String>,
}

/// The overwrites in a hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldOverwrites {
    /// The id of the hold.
    pub id: String,
    /// The number of its files that were overwritten or replaced.
    pub files: u64,
    /// The last entry before the overwrites that were replicated until the hold began; `None` if none were.
    pub undo_since: Option<u64>,
}

impl HeldOverwrites {
    /// The command that takes back what a node replicated before the hold. Names of nodes need no quotes.
    #[must_use]
    pub fn undo_command(&self, node: &str) -> Option<String> {
        self.undo_since.map(|index| format!("pickbox undo --node {node} --since @{index}"))
    }
}

/// Space on the file system of the state directory, which also has the folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// Bytes that an ordinary user may still write.
    pub free_bytes: u64,
    /// Bytes in all.
    pub total_bytes: u64,
}

/// Less free space than this is low on any disk.
const FEW_BYTES: u64 = 512 * 1024 * 1024;

impl DiskSpace {
    /// Whether it is nearly full: less than a twentieth is free, and less than 512 MiB.
    #[must_use]
    pub fn is_low(self) -> bool {
        self.free_bytes < FEW_BYTES.min(self.total_bytes / 20)
    }
}

/// Upper bounds of the buckets in [`ReplicationLatency`], in milliseconds.
pub const SPREAD_MS: [u64; 9] = [2, 5, 10, 20, 50, 100, 250, 1_000, 5_000];

/// How long edits took from being found in one folder until they were in all folders, as a
/// histogram. Only some edits are measured, and only while somebody asks for the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationLatency {
    /// Edits below each bound in [`SPREAD_MS`] and not below the one before; the last bucket has
    /// the rest.
    pub counts: [u64; SPREAD_MS.len() + 1],
}

/// The state of the watcher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Watcher {
    /// It sees every change at once.
    Ok,
    /// Some directories have no inotify watch; changes there are found by listing them.
    Degraded,
    /// The kernel's event queue overflowed, and the folder is being walked for lost changes.
    Overflowed,
    /// It did not answer in time.
    #[default]
    Silent,
}

/// Something that has waited longer than usual.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverdueWork {
    /// For at least this long, in milliseconds.
    pub for_ms: u64,
    /// The kind of work, without a file name.
    pub what: WorkKind,
    /// One of the files and what it waits for.
    pub detail: Option<String>,
}

/// Work that may be late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WorkKind {
    /// A change made on that node is not in the log yet.
    Proposing,
    /// A change in the log is not in that folder yet.
    Placing,
    /// The walk of the folder after the start is not finished.
    Scanning,
}

impl Hold {
    fn of(line: &HoldLine) -> Self {
        let HoldLine { id, since_ms, files, directories, paths, .. } = line;
        Self {
            id: id.clone(),
            since_ms: *since_ms,
            files: *files,
            directories: *directories,
            paths: paths.iter().take(HELD_NAMED_MAX).map(ToString::to_string).collect(),
        }
    }
}

impl NodeStatus {
    /// What the node lacks of the snapshot at an index, if it knows. The entry after that one creates the snapshot, and
    /// until then the node sees nothing to copy.
    #[must_use]
    pub fn gap_of(&self, index: u64) -> Option<SnapshotGap> {
        if self.applied_index <= index {
            return None;
        }
        self.history.as_ref()?.gap_of(index)
    }

    /// Whether a person paused the node.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.alarms().iter().any(|alarm| alarm.kind == ProblemKind::Paused)
    }

    /// Its alarms.
    #[must_use]
    pub fn alarms(&self) -> Vec<Alarm> {
        self.typed_alarms.clone()
    }

    /// The status with these alarms in place of its own.
    #[must_use]
    pub fn with_alarms(self, alarms: Vec<Alarm>) -> Self {
        Self { alarms: alarm::messages(&alarms), typed_alarms: alarms, ..self }
    }

    /// The part that the store knows. The log and the watcher fill in the rest.
    #[must_use]
    pub fn of(store: &StoreStatus) -> Self {
        let mut hooks = store.hooks.clone();
        hook_status::bound(&mut hooks);
        let heard = store.mirrors.iter().filter(|mirror| mirror.heard_ms_ago.is_some());
        let mirrors = heard.map(|it| MirrorStatus { directory: None, ..it.clone() }).collect();
        Self {
            applied_index: store.applied.get(),
            placed_index: store.placed.get(),
            held: store.held,
            blocked: store.blocked,
            conflicts: store.conflicts,
            root_digest: store.digest.clone(),
            disk: store.disk,
            holds: store.holds.iter().take(HOLDS_MAX).map(Hold::of).collect(),
            waits: store.waiting.first().cloned(),
            late: store.late.clone(),
            spread: store.spread,
            rules: store.rules,
            wall_ms: store.wall_ms,
            accepts_decisions: true,
            forgetting: store.forgetting.clone(),
            overwrites: store
                .holds
                .iter()
                .take(HOLDS_MAX)
                .filter_map(|it| it.overwrites.clone())
                .collect(),
            history: Some(store.history.clone()),
            hooks,
            mirrors,
            transfers: bounded_transfers(&store.transfers),
            mirror_contacts: store.mirror_contacts.clone(),
            mirror_sign_offs: store.mirror_contacts.iter().map(|it| it.has_signed_off).collect(),
            unreleased: store.unreleased.clone(),
            services: store.services.clone(),
            missing_hooks: store.missing_hooks.clone(),
            ..Self::default()
        }
        .with_alarms(store.alarms.clone())
    }

    /// Limits the size of what another node reported.
    pub fn bound(&mut self) {
        self.alarms.truncate(ALARMS_MAX);
        self.typed_alarms.truncate(ALARMS_MAX);
        mirror_contact::bound(&mut self.mirror_contacts);
        self.mirror_sign_offs.truncate(self.mirror_contacts.len());
        self.unreleased.truncate(unreleased::GROUPS_MAX);
        service_lag::bound(&mut self.services);
        self.transfers = bounded_transfers(&self.transfers);
        hook_status::bound(&mut self.hooks);
        self.missing_hooks.retain(|name| hook_status::is_hook_name(name));
        self.missing_hooks.truncate(hook_status::HOOKS_MAX);
        mirror_status::bound(&mut self.mirrors);
        if let Some(history) = &mut self.history {
            history.gaps.truncate(GAPS_MAX);
        }
        let detail = self.late.as_mut().and_then(|late| late.detail.as_mut());
        let detail = detail.into_iter().chain(&mut self.waits).chain(&mut self.forgetting.waits);
        self.holds.truncate(HOLDS_MAX);
        self.overwrites.truncate(HOLDS_MAX);
        self.overwrites.iter_mut().for_each(|held| cut_to(&mut held.id, TEXT_BYTES_MAX));
        for Hold { id, paths, .. } in &mut self.holds {
            paths.truncate(HELD_NAMED_MAX);
            paths.iter_mut().chain([id]).for_each(|text| cut_to(text, TEXT_BYTES_MAX));
        }
        let texts = [&mut self.version, &mut self.root_digest].into_iter().chain(detail);
        let texts = texts.chain(self.typed_alarms.iter_mut().flat_map(Alarm::texts));
        texts.chain(&mut self.alarms).for_each(|text| cut_to(text, TEXT_BYTES_MAX));
    }
}

/// As much of these transfers as a report has room for.
fn bounded_transfers(all: &[TransferLine]) -> Vec<TransferLine> {
    let mut some: Vec<_> = all.iter().take(TRANSFERS_MAX).cloned().collect();
    for TransferLine { path, nodes, .. } in &mut some {
        path.take_if(|path| path.as_bytes().len() > TEXT_BYTES_MAX);
        nodes.truncate(SENDERS_MAX);
        for name in nodes {
            cut_to(name, SENDER_BYTES_MAX);
        }
    }
    some
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_low_by_its_size_and_not_before() {
        let disk = |free_bytes, total_bytes| DiskSpace { free_bytes, total_bytes };
        let gib = 1 << 30;
        assert!(disk(511 << 20, 1000 * gib).is_low());
        assert!(!disk(513 << 20, 1000 * gib).is_low(), "there is still room to act");
        assert!(!disk(60 << 20, gib).is_low(), "a small disk is no full one");
        assert!(disk(50 << 20, gib).is_low());
    }

    /// fault 62: a report from a peer is limited in size, whatever it contains.
    #[test]
    fn what_another_says_is_cut() {
        let long = "ä".repeat(TEXT_BYTES_MAX);
        let late = OverdueWork { for_ms: 1, what: WorkKind::Placing, detail: Some(long.clone()) };
        let mut vitals = NodeStatus {
            version: long.clone(),
            root_digest: long.clone(),
            late: Some(late),
            waits: Some(long.clone()),
            alarms: vec![long.clone(); 100],
            typed_alarms: vec![Alarm::new(ProblemKind::Other, &long); 100],
            ..NodeStatus::default()
        };
        let (id, paths) = (long.clone(), vec![long; 100]);
        vitals.holds = vec![Hold { id, since_ms: 0, files: 1, directories: 0, paths }; 100];
        vitals.bound();
        let bytes = postcard::to_vec(&vitals).unwrap().len();
        assert!(
            bytes < (2 * ALARMS_MAX + HOLDS_MAX * (HELD_NAMED_MAX + 1) + 5) * (TEXT_BYTES_MAX + 32),
            "{bytes}"
        );
    }
}
