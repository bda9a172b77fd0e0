//! The status of the store.

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::alarm::Alarm;
use crate::counters::Counters;
use crate::forget::ForgetProgress;
use crate::history_status::HistoryStatus;
use crate::hook_status::HookStatus;
use crate::mirror_contact::MirrorContact;
use crate::mirror_status::MirrorStatus;
use crate::name::RelPath;
use crate::node_status::{DiskSpace, HeldOverwrites, OverdueWork, ReplicationLatency, Rules};
use crate::scrub::ScrubReport;
use crate::transfers::{TransferCounts, TransferLine};
use crate::unreleased::UnreleasedFiles;

/// A file that causes much traffic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BusyFile {
    /// Its path.
    pub path: RelPath,
    /// A lower bound of the bytes that were replicated for it in the last hour.
    pub bytes: u64,
    /// Whether it is an SQLite database or a file of a service. No advice may then suggest ignoring it.
    pub may_be_database: bool,
}

/// Deletions and overwrites that are held together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldLine {
    /// Its id in the whole cluster: `NODE-NUMBER`.
    pub id: String,
    /// The name of the node that holds it.
    pub node: String,
    /// When the hold began, in milliseconds since 1970.
    pub since_ms: u64,
    /// Number of deleted or overwritten files and symlinks.
    pub files: u64,
    /// Number of deleted directories.
    pub directories: u64,
    /// Some of the files. The first two have only those directories in common that all files have.
    pub paths: Vec<RelPath>,
    /// The overwrites among them.
    pub overwrites: Option<HeldOverwrites>,
    /// Whether the histories have no room for the old versions.
    pub lacks_room: bool,
    /// Whether it holds an ignore file, which would take too many files out of the tree.
    pub is_of_rules: bool,
}

/// Whether a folder is a copy of the cluster's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FolderCondition {
    /// It has had all files at some time.
    #[default]
    Filled,
    /// It has not had all files since the node joined, or since another folder was accepted.
    Incomplete,
    /// It was removed, moved or unmounted.
    Missing,
}

/// The store's part of STATUS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreStatus {
    /// The last log entry that is applied.
    pub applied: Index,
    /// The last log entry up to which the folder is complete.
    pub placed: Index,
    /// The root digest at `applied`, in hexadecimal.
    pub digest: String,
    /// Number of files, directories and symlinks in the log.
    pub records: u64,
    /// Number of unresolved conflict copies among them.
    pub conflicts: u64,
    /// Number of changes of this folder that are not in the log yet.
    pub undecided: u64,
    /// Number of changes of the log that are not in this folder yet.
    pub unplaced: u64,
    /// Number of SQLite databases in this folder that lack a change of the log.
    pub stale_databases: u64,
    /// Those of them that wait until a connection is closed.
    pub databases_awaiting_close: u64,
    /// Number of these that cannot be placed before somebody acts.
    pub blocked: u64,
    /// Some files that wait or are left out, each with its path and reason.
    pub waiting: Vec<String>,
    /// Number of files that were restored after a power cut.
    pub recovered: u64,
    /// Number of entries that are not replicated (devices, sockets, unreadable files).
    pub left_out: u64,
    /// Notes on the rules of `.pickboxignore`: invalid lines, and directories that the log has deleted
    /// but that stay here because they hold ignored files.
    pub ignoring: Vec<String>,
    /// Advice about files that are used in a way that replicates badly, a sentence each.
    pub notices: Vec<String>,
    /// Number of deletions that are held for a user to decide.
    pub held: u64,
    /// The held deletions, grouped as they were deleted.
    pub holds: Vec<HoldLine>,
    /// Problems that need attention.
    pub alarms: Vec<Alarm>,
    /// The paths with the most replicated bytes in the last hour.
    pub busiest: Vec<BusyFile>,
    /// Whether the start is complete: the log is applied, and the folder was scanned once.
    pub live: bool,
    /// Whether the folder is a copy of the cluster's files, if perhaps an outdated one.
    pub folder: FolderCondition,
    /// Space on the disk, if that is limited.
    pub disk: Option<DiskSpace>,
    /// Work that has waited for long.
    pub late: Option<OverdueWork>,
    /// Counters since the start.
    pub counters: Counters,
    /// How long edits made here took to reach all folders.
    pub spread: ReplicationLatency,
    /// The levels in force and supported.
    pub rules: Rules,
    /// Its wall clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// Large files on their way to or from this node.
    pub transfers: Vec<TransferLine>,
    /// Their bytes since the start.
    pub transferred: TransferCounts,
    /// The number of old versions whose bytes are on this disk.
    pub history_versions: u64,
    /// The space that they take.
    pub history_bytes: u64,
    /// How far it is with removing forgotten versions.
    pub forgetting: ForgetProgress,
    /// The room and the completeness of the history.
    pub history: HistoryStatus,
    /// Rotten files found since the start.
    pub rotten: u64,
    /// The last scrub that was ordered in this run.
    pub scrub: Option<ScrubReport>,
    /// The hooks on this host, by name.
    pub hooks: Vec<HookStatus>,
    /// The names of those that the host lacks, or has not run since it was replaced.
    pub missing_hooks: Vec<String>,
    /// All listed mirrors, by name, with what this node has heard of them.
    pub mirrors: Vec<MirrorStatus>,
    /// Its latest contact with each of them.
    pub mirror_contacts: Vec<MirrorContact>,
    /// The files that are ignored although their rule is gone.
    pub unreleased: Vec<UnreleasedFiles>,
    /// How far the folder is, if holds or databases keep it behind.
    pub hindered: Option<Hindered>,
    /// The directories that have a writer.
    pub writers: Vec<crate::writers::WriterStatus>,
    /// The details of the services that have any, by directory.
    pub service_details: std::collections::BTreeMap<RelPath, crate::services::ServiceDetails>,
    /// How far it is with the data of each service.
    pub services: Vec<crate::service_lag::ServiceProgress>,
}

/// A folder that lacks changes because of a hold, because programs use its databases, or because mounts hide files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hindered {
    /// It shows all other changes up to this entry.
    pub shown_index: u64,
    /// The paths of those databases and mounts, as text.
    pub databases: Vec<String>,
}
