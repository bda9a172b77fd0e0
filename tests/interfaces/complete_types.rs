//! Types of the file client with all their fields or variants. Programs write such literals and matches, so these types
//! cannot grow: docs/internals/decisions/interfaces.md says where something new goes instead.

use pickbox_admin::ClusterVerdict;
use pickbox_admin::Code;
use pickbox_admin::StatusReport;
use pickbox_admin::files::EntryAnswer;
use pickbox_admin::files::EntryReport;
use pickbox_admin::files::HistoryPage;
use pickbox_admin::files::Listing;
use pickbox_admin::files::LockReport;
use pickbox_admin::files::WatchedChange;
use pickbox_admin::files::client::FileError;
use pickbox_admin::files::past::SnapshotList;
use pickbox_admin::node_report::NodeReport;
use pickbox_admin::node_report::Reached;
use pickbox_admin::problems::Problem;
use pickbox_admin::problems::ProblemId;
use pickbox_admin::status::BusyPath;
use pickbox_admin::status::MemberReport;
use pickbox_admin::status::MemberRole;
use pickbox_admin::status::Role;
use pickbox_store::alarm::Alarm;
use pickbox_store::cuts::CutMode;
use pickbox_store::cuts::CutStatus;
use pickbox_store::cuts::CutTrouble;
use pickbox_store::cuts::PauseAnswer;
use pickbox_store::cuts::PauseStep;
use pickbox_store::files::Step;
use pickbox_store::hook_status::HookState;
use pickbox_store::hook_status::HookStatus;
use pickbox_store::mirror_status::MirrorStatus;
use pickbox_store::node_status::NodeStatus;
use pickbox_store::past::PastChange;
use pickbox_store::past::PastEntry;
use pickbox_store::problem_kind::ProblemKind;
use pickbox_store::services::HostTrouble;
use pickbox_store::services::ServiceOrder;
use pickbox_store::services::ServiceRecord;
use pickbox_store::services::ServiceState;
use pickbox_store::services::Turn;
use pickbox_store::services::TurnEnd;
use pickbox_store::snapshots::NamedSnapshot;
use pickbox_store::snapshots::SnapshotChange;
use pickbox_store::snapshots::SnapshotKind;
use pickbox_store::writers::WriterStatus;

all_fields! {
    Alarm { kind member hold text };
    BusyPath { path bytes_per_hour ignore_line };
    CutStatus { count pauses paused_us median_pause_us longest_pause_us trouble files };
    EntryAnswer { index entry };
    EntryReport { version kind size sha256 target mode mtime node_id };
    HistoryPage { index versions next back_to_ms };
    HookStatus { name trigger path state done_index active_index runs failures last_run_ms failure is_looping
        is_transient };
    Listing { index entries more };
    LockReport { path token ttl_ms };
    MemberReport { node_id number address key role replaces connected leads matched applied placed };
    MirrorStatus { name directory served_by heard_ms_ago placed_index behind problem hooks };
    NamedSnapshot { name index wall_ms changed_ms kind is_copied };
    NodeReport { node_id reached leads member behind heard_ms_ago vitals };
    NodeStatus { version term commit_index applied_index placed_index pending held blocked open conflicts root_digest
        disk watcher holds waits late spread alarms rules wall_ms accepts_decisions overwrites forgetting history hooks
        mirrors transfers typed_alarms mirror_contacts mirror_sign_offs unreleased services missing_hooks };
    PastChange { key node wall_ms path from before after job };
    PastEntry { id parent body attributes version author };
    Problem { node_id text detail kind is_mirror hook hold directory summary action command };
    ProblemId { kind member mirror hook hold directory };
    ServiceRecord { directory name order move_failure hosts turns failures_ms restarted without_readers cut_runs
        lost_hosts };
    SnapshotList { snapshots schedule cuts };
    StatusReport { verdict reasons node_id cluster_id version role is_removed is_changing leader_id term commit_index
        applied_index placed_index pending pending_parts waiting ignoring hindered busiest alarms notices upgrade
        conflicts root_digest members nodes is_live unservable counters histograms process data_dir state_dir transfers
        scrub history mirrors recoveries owners_by_number writers };
    Turn { node token began_ms phase crashes end ended_ms is_sent cuts least_ttl_ms };
    WatchedChange { index path entry from node_id };
    WriterStatus { directory writer is_service is_running standbys service state lag_ms unsent_ms cuts pinned_cuts };
}

all_variants! {
    ClusterVerdict { Ok Degraded NoQuorum };
    Code { BadRequest UnknownCommand Denied TooLong TooLarge HashMismatch Busy Idle NoSpace NoQuorum Unknown Ignored
        NotFound Changed Conflict Locked NoLock NotWriter NoHandle NotAFile Compacted Several Gone NotADirectory
        IsADirectory Taken Connected TooMany InProgress TooFew LastVoter NotAVoter TimedOut Partial Blocked Unreachable
        Starting Stopping Unsupported };
    CutMode { Off On Failed };
    CutTrouble { NoRoom TooSlow NoPause Unreadable BusyDatabase Outsider };
    FileError { Unreachable Refused Unknown Answer Damaged Local };
    HookState { Idle Pending Queued Running Stopped };
    HostTrouble { NoUnit NoProgram NoAccount NotReady FailedToStart LeftBehind Replaced };
    MemberRole { Voter Learner Staging };
    PauseAnswer { Run Pause NoTurn };
    PauseStep { Ready Unable Paused Resumed };
    ProblemKind { NoQuorum Unreachable Excluded Cloned Rejoining Joining FolderMissing StateAtRisk ExistingFiles
        WitnessUnfit OldVersion Paused DiskLow DiskFull DigestsDiffer Held Blocked Stuck Late StaleDatabase DatabaseInUse
        DivertedCommits Corrupt LongAcl AccountMissing Unwatched Clock ClocksDiffer LostRefs SnapshotsFillDisk
        SnapshotIncomplete HistoryFilling StillIgnored SetAside ServiceUnreplicated WriterMissing ServiceDown NoStandby
        ServiceFailing StandbyUnfit ServiceMissing ServiceDataLeft ServiceTwoVoters ServiceLagging ServiceOpenFile
        CutNoRoom CutsFailed CutOutsider CutPinned HookInvalid HookStopped HookMissing HookFailed HookLooping
        HookLinkBroken MirrorStarting MirrorFailing MirrorOffline Other Unstated };
    Reached { Yes Silent No };
    Role { Leader Follower Candidate Learner Mirror };
    ServiceOrder { Run Stop Move Adding Removed Restoring };
    ServiceState { Adding Starting Running Failing Moving Stopping Stopped Restoring Down Removed };
    SnapshotChange { Create Delete Schedule KeepCuts ReserveCut PinCut };
    SnapshotKind { Manual Hourly Daily Held };
    Step { Put MakeDirectory Remove Rename Attributes Expect Job DirectoryTime };
    TurnEnd { Moved Stopped Terminated Exited Failed FailedToStart Lost Released };
}
