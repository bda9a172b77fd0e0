//! The kinds of problems that make a cluster need attention.

use serde::{Deserialize, Serialize};

/// Defines each kind with its word, so that the list of all kinds cannot miss one.
macro_rules! problem_kinds {
    ($($(#[$attribute:meta])* $kind:ident = $word:literal,)*) => {
        /// What is wrong. It is sent as its word, so versions that know different kinds understand each other.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(from = "String", into = "&str")]
        pub enum ProblemKind {
            $($(#[$attribute])* $kind,)*
        }

        impl ProblemKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// Its name in JSON, in metrics and for hooks.
            #[must_use]
            pub fn word(self) -> &'static str {
                match self {
                    $(Self::$kind => $word,)*
                }
            }
        }
    };
}

problem_kinds! {
    /// The node reaches no leader, or no majority of the voters.
    NoQuorum = "no-quorum",
    /// The node is offline, or does not answer.
    Unreachable = "unreachable",
    /// The node was removed, or other members refuse it.
    Excluded = "excluded",
    /// A clone of the node is running, and is refused.
    Cloned = "cloned",
    /// The node came back without its state, and does not vote yet.
    Rejoining = "rejoining",
    /// The node does not have the state of the cluster yet, so it cannot tell what its host lacks.
    Joining = "joining",
    /// The witness would not vote in time: its disk is slow, hangs or is full, or its link is slow.
    WitnessUnfit = "witness-unfit",
    /// The folder was removed, moved or unmounted.
    FolderMissing = "folder-missing",
    /// The state directory was moved, or other users can access it or the data of a service.
    StateAtRisk = "state-at-risk",
    /// The folder had other files when the node joined, or when it returned from before the history.
    ExistingFiles = "existing-files",
    /// The replicated log needs a later version.
    OldVersion = "old-version",
    /// The cluster has the format of an early release, and replicates nothing until its upgrade is finished.
    UpgradeUnfinished = "upgrade-unfinished",
    /// Replication is paused.
    Paused = "paused",
    /// The disk is nearly full.
    DiskLow = "disk-low",
    /// Replication is stopped because the disk is full.
    DiskFull = "disk-full",
    /// The node's file index differs from that of another node.
    DigestsDiffer = "digests-differ",
    /// Deletions or overwrites await a decision.
    Held = "held",
    /// Changes cannot be written to the folder.
    Blocked = "blocked",
    /// The work on some files makes no progress.
    Stuck = "stuck",
    /// A change or the start has taken unusually long.
    Late = "late",
    /// A SQLite database cannot be copied.
    StaleDatabase = "stale-database",
    /// A change of a SQLite database waits for a program that has it open.
    DatabaseInUse = "database-in-use",
    /// A program writes to a SQLite database that has lost a conflict.
    DivertedCommits = "diverted-commits",
    /// Corrupt files could not be repaired.
    Corrupt = "corrupt",
    /// An ACL is too long to be replicated.
    LongAcl = "long-acl",
    /// Files have an owner or an ACL entry whose account the node's host lacks.
    AccountMissing = "account-missing",
    /// Directories have no inotify watch.
    Unwatched = "unwatched",
    /// The node's clock differs from the others.
    Clock = "clock",
    /// The clocks differ, and no majority of them agrees.
    ClocksDiffer = "clocks-differ",
    /// A conflict has lost branches or tags of a git repository.
    LostRefs = "lost-refs",
    /// Snapshots are filling the disk.
    SnapshotsFillDisk = "snapshots-fill-disk",
    /// No reachable node has some contents of a snapshot.
    SnapshotIncomplete = "snapshot-incomplete",
    /// A new node is still fetching the old versions.
    HistoryFilling = "history-filling",
    /// Files stay ignored on the node, although their rule is gone.
    StillIgnored = "still-ignored",
    /// Changes below a directory of another writer were set aside on the node.
    SetAside = "set-aside",
    /// The node is the writer of a service whose directory it does not replicate.
    ServiceUnreplicated = "service-unreplicated",
    /// The writer of a directory is no member.
    WriterMissing = "writer-missing",
    /// No host runs a service of `pickbox own`.
    ServiceDown = "service-down",
    /// No other host could take a service over.
    NoStandby = "no-standby",
    /// A service has failed repeatedly.
    ServiceFailing = "service-failing",
    /// The node could not run a service that it stands by for.
    StandbyUnfit = "standby-unfit",
    /// The node is meant to have a service, and neither runs it nor stands by.
    ServiceMissing = "service-missing",
    /// A service was taken over without the node's last changes.
    ServiceDataLeft = "service-data-left",
    /// A service stops if either of two voters fails.
    ServiceTwoVoters = "service-two-voters",
    /// The node's copy of a service's data is far behind.
    ServiceLagging = "service-lagging",
    /// A service keeps writing to an open file, which its standbys get late.
    ServiceOpenFile = "service-open-file",
    /// The next cut of a service waits for room on the disks.
    CutNoRoom = "cut-no-room",
    /// A service is replicated file by file, because its cuts kept failing.
    CutsFailed = "cuts-failed",
    /// A process that is not paused with a service writes to its files.
    CutOutsider = "cut-outsider",
    /// The cut before a mass change of a service awaits a decision.
    CutPinned = "cut-pinned",
    /// The hook's file cannot be read, or the runner refuses it.
    HookInvalid = "hook-invalid",
    /// The hook's runner does not report.
    HookStopped = "hook-stopped",
    /// The node is meant to have the hook, and lacks it or has not run it since it was replaced.
    HookMissing = "hook-missing",
    /// The hook's latest run failed.
    HookFailed = "hook-failed",
    /// The hook triggers itself.
    HookLooping = "hook-looping",
    /// The link of `--copy-to` does not lead to the hook's copy.
    HookLinkBroken = "hook-link-broken",
    /// The mirror has no whole tree yet. Only its own status lists this.
    MirrorStarting = "mirror-starting",
    /// The mirror cannot follow the cluster.
    MirrorFailing = "mirror-failing",
    /// No node has served the mirror for a long time.
    MirrorOffline = "mirror-offline",
    /// A problem that only another version knows.
    #[default]
    Other = "other",
}

impl ProblemKind {
    /// Whether it is one problem of the whole cluster, whichever nodes report it.
    #[must_use]
    pub fn is_cluster_wide(self) -> bool {
        matches!(self, Self::ClocksDiffer | Self::LostRefs | Self::SnapshotIncomplete)
            || matches!(self, Self::WriterMissing | Self::ServiceDown | Self::NoStandby)
            || matches!(self, Self::ServiceFailing | Self::ServiceTwoVoters | Self::CutPinned)
    }
}

impl From<String> for ProblemKind {
    fn from(word: String) -> Self {
        Self::ALL.iter().copied().find(|kind| kind.word() == word).unwrap_or(Self::Other)
    }
}

impl From<ProblemKind> for &str {
    fn from(kind: ProblemKind) -> Self {
        kind.word()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_own_word_and_a_later_one_is_read() {
        let bytes = postcard::to_vec(&(ProblemKind::ALL, "of-a-later-version")).unwrap();
        let read: (Vec<ProblemKind>, ProblemKind) = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(read, (ProblemKind::ALL.to_vec(), ProblemKind::Other));
    }
}
