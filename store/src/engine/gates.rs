//! Which halt of the whole node stops which activity. Every decision whether the node may work is a look-up here, so
//! the work, the refusals and the reports cannot disagree. An `x` means "stopped"; `Halt::stops` gives the reasons.
//!
//! | halt             | propose | weigh | place | commit | write | read | barrier | flush | scrub | vouch |
//! |------------------|---------|-------|-------|--------|-------|------|---------|-------|-------|-------|
//! | `FolderGone`     | x       | x     | x     |        |       |      | x       | x     | x     | x     |
//! | `ExistingFiles`  | x       | x     | x     |        |       |      | x       | x     | x     | x     |
//! | `NoSpace`        | x       | x     | x     | x      | x     | x    | x       | x     | x     |       |
//! | `OnReserve`      |         |       | x     |        | x     |      | x       |       | x     |       |
//! | `OldVersion`     | x       | x     | x     | x      | x     | x    | x       | x     | x     |       |
//! | `OldFormat`      | x       | x     | x     |        | x     |      | x       | x     | x     | x     |
//! | `Outvoted`       | x       | x     | x     |        | x     | x    | x       | x     | x     | x     |
//! | `Paused`         | x       | x     | x     |        | x     |      |         |       | x     |       |
//! | `StateRefused`   |         |       |       | x      |       |      |         |       | x     |       |
//! | `Replaying`      | x       | x     | x     |        |       |      |         |       | x     | x     |
//! | `ComparingFiles` | x       | x     | x     |        |       |      |         |       | x     | x     |
//! | `Recovering`     | x       | x     | x     |        |       |      |         |       | x     | x     |
//! | `AdoptionScan`   |         | x     | x     |        |       |      |         |       | x     | x     |
//! | `Scanning`       |         | x     |       |        |       |      |         |       | x     |       |
//! | `FolderMode`     |         |       | x     |        |       |      |         |       |       |       |
//! | `NoLeader`       |         |       |       | x      |       |      |         |       |       |       |

use pickbox_types::problem_kind::ProblemKind;

/// A state of the whole node that stops some of its work. If several hold, reports name the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Halt {
    /// The folder was removed, moved or unmounted. Its missing files are no deletions.
    FolderGone,
    /// Files that were in the folder before the node joined or returned differ from the log, and an operator must decide.
    ExistingFiles,
    /// The disk is full.
    NoSpace,
    /// The disk is full, but this node is the writer of a service. It goes on sending with space that it reserved
    /// beforehand, or it would lose its lock with changes unsent.
    OnReserve,
    /// The log has an entry that only a later version understands.
    OldVersion,
    /// The cluster's level is too old for this program to replicate files.
    OldFormat,
    /// The agreed tree differs from the majority's, so a comparison with it proves nothing.
    Outvoted,
    /// A person paused the node.
    Paused,
    /// The node needs the whole state of another one, and could not take it over.
    StateRefused,
    /// The log is not applied up to the opening entry of this run.
    Replaying,
    /// It is not known yet whether there are [`Self::ExistingFiles`].
    ComparingFiles,
    /// The last run ended by a power outage, and the folder is not scanned. The rows may be older or newer than the disk.
    Recovering,
    /// The folder is new to this node and not scanned. Equal files in it need not be fetched.
    AdoptionScan,
    /// The first scan is not complete. A file that seems deleted may turn up elsewhere.
    Scanning,
    /// A new node waits to learn the permissions of the folder itself from an older member. The log does not have them.
    FolderMode,
    /// No leader is known.
    NoLeader,
}

/// Something that a node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// Propose changes of the folder.
    Propose,
    /// Decide whether deletions are too many.
    Weigh,
    /// Write changes of the log to the folder.
    Place,
    /// Learn that a proposal is committed. Reports use this to name the halt as the reason why a change waits.
    Commit,
    /// Accept a client's write.
    Write,
    /// Accept a read that needs a majority.
    Read,
    /// Let a client wait until the folder shows an entry (`pickbox wait`). If this is stopped, the client gets an error
    /// at once instead of a timeout.
    Barrier,
    /// Let a client wait until the local changes are in the log (`pickbox flush`), and take the cuts of services. If
    /// this is stopped, a flush fails at once.
    Flush,
    /// Begin a scrub or `fsck`, which check the folder's files against the log.
    Scrub,
    /// Tell clients and other nodes that the folder has all changes up to an entry.
    Vouch,
}

impl Halt {
    /// All halts, in the order in which they are reported.
    pub(super) const ALL: [Self; 16] = [
        Self::FolderGone,
        Self::ExistingFiles,
        Self::NoSpace,
        Self::OnReserve,
        Self::OldVersion,
        Self::OldFormat,
        Self::Outvoted,
        Self::Paused,
        Self::StateRefused,
        Self::Replaying,
        Self::ComparingFiles,
        Self::Recovering,
        Self::AdoptionScan,
        Self::Scanning,
        Self::FolderMode,
        Self::NoLeader,
    ];

    /// The activities that this halt stops.
    ///
    /// Whatever stops `Propose` also stops `Weigh`: a deletion that has passed that check is sent without another one.
    /// `Scrub` is stopped wherever the rows, the log or the disk are not fit to tell corruption from a change, or to
    /// repair it.
    fn stops(self) -> &'static [Activity] {
        use Activity::{Barrier, Commit, Flush, Place, Propose, Read, Scrub, Vouch, Weigh, Write};
        match self {
            // The directory is not the folder that the log describes, so nothing may go from one to the other. Only a
            // person ends this, so waiting clients fail at once. Clients' reads and writes go through the log instead.
            Self::FolderGone | Self::ExistingFiles => {
                &[Propose, Weigh, Place, Barrier, Flush, Scrub, Vouch]
            }
            // The node applies no more entries, so every request that needs one would wait without end, and it would
            // never learn the outcome of a proposal. A full disk has no room for placed files and their rows. An old
            // version stops placing with the rest, until a version that understands the next entry continues.
            // `Vouch` stays allowed, since what the node has placed so far is still true.
            Self::NoSpace | Self::OldVersion => {
                &[Propose, Weigh, Place, Commit, Write, Read, Barrier, Flush, Scrub]
            }
            // The reserve is only for sending the service's changes. Nothing is placed, so a `wait` for a new
            // entry could not succeed. A client's write would take from the reserve, for the log and for staging.
            // `Propose` and `Flush` stay allowed, since the service's changes and cuts leave through them.
            Self::OnReserve => &[Place, Write, Barrier, Scrub],
            // The folder is not compared with the log, as under `Replaying`, but only a person ends this. Reads need
            // only the log, and `finish-upgrade` begins with one.
            Self::OldFormat => &[Propose, Weigh, Place, Write, Barrier, Flush, Scrub, Vouch],
            // Acting on a wrong agreed tree could damage this folder, or spread the error to the others. And a read
            // that needs a majority promises the cluster's tree, which this node does not have.
            Self::Outvoted => &[Propose, Weigh, Place, Write, Read, Barrier, Flush, Scrub, Vouch],
            // Nothing goes from the folder into the log or back. `wait` and `flush` are not refused, so that a script
            // that waits goes on when the pause ends.
            // `Write` needs no folder, but a pause is to stop this host's changes, as during a restore. Through the
            // file API, its programs would go on changing the files of all other hosts.
            // `Vouch` stays allowed, since what the node has placed so far is still true.
            Self::Paused => &[Propose, Weigh, Place, Write, Scrub],
            // The node gets no further entries. Those that it has are valid, and may still be placed. It keeps
            // asking for a state, so this may end without a person, and clients wait instead of being refused.
            Self::StateRefused => &[Commit, Scrub],
            // It is not known yet which differences are edits: an old or damaged file could be sent, or an edit
            // replaced. These halts end by themselves, so clients wait instead of being refused.
            Self::Replaying | Self::ComparingFiles | Self::Recovering => {
                &[Propose, Weigh, Place, Scrub, Vouch]
            }
            // Placing would fetch files that the folder already has, and that the scan has yet to find. Nor can the
            // node vouch for the folder before it has seen what is in it. `Propose` stays allowed: each file that the
            // scan finds is matched with the log's versions before it is queued.
            Self::AdoptionScan => &[Weigh, Place, Scrub, Vouch],
            // Single changes can go both ways already. Only judgements about the whole folder need the end of the scan.
            // `Vouch` is about the log's changes: what the scan may still find are local edits, which can come at any
            // time.
            Self::Scanning => &[Weigh, Scrub],
            // Files that only the folder's own mode protects would be open to every user of this host.
            // `Vouch` stays allowed: the node vouches only for the entries before the first file that is not placed.
            // The wait has a time limit, so clients wait instead of being refused.
            Self::FolderMode => &[Place],
            // An election usually ends this soon, so nothing is refused here, and changes queue up meanwhile.
            Self::NoLeader => &[Commit],
        }
    }

    /// The cause, in words that follow "because".
    pub(super) fn cause(self) -> &'static str {
        match self {
            Self::FolderGone => "the folder is missing",
            Self::ExistingFiles => {
                "the folder had files that the cluster does not know when the host joined or returned"
            }
            Self::NoSpace | Self::OnReserve => "the disk is full",
            Self::OldVersion => "the cluster needs a newer version of Pickbox",
            Self::OldFormat => "the cluster still has the format of a release before 0.7.0",
            Self::Outvoted => "this host's file index differs from that of the majority",
            Self::Paused => "the host is paused",
            Self::StateRefused => "the host cannot load the cluster's state",
            Self::Replaying => "the daemon has just started and is catching up",
            Self::ComparingFiles | Self::AdoptionScan | Self::Scanning => {
                "the host has not compared its folder with the replicated log yet"
            }
            Self::Recovering => "the host is checking its folder after a power cut",
            Self::FolderMode => "the host is fetching the folder's permissions from another host",
            Self::NoLeader => "a majority of the hosts that vote cannot be reached",
        }
    }

    /// What a person has to do; `None` if the halt ends by itself.
    pub(super) fn action(self) -> Option<&'static str> {
        match self {
            Self::FolderGone => Some("move the folder back or mount it"),
            Self::ExistingFiles => Some("start pickboxd with --merge or --discard-local"),
            Self::NoSpace | Self::OnReserve => Some("free some space"),
            Self::OldVersion => Some("upgrade this host"),
            Self::OldFormat => Some("upgrade all hosts, and run `pickbox finish-upgrade`"),
            Self::Outvoted => Some("start pickboxd once with --rejoin"),
            Self::Paused => Some("run `pickbox resume`"),
            Self::StateRefused => Some("see `pickbox status`"),
            Self::NoLeader => {
                Some("if this lasts, check that the other hosts are running and reachable")
            }
            Self::Replaying
            | Self::ComparingFiles
            | Self::Recovering
            | Self::AdoptionScan
            | Self::Scanning
            | Self::FolderMode => None,
        }
    }

    /// The kind of this halt's alarm in `pickbox status`, if it raises one here.
    pub(super) fn alarm(self) -> Option<ProblemKind> {
        match self {
            Self::FolderGone => Some(ProblemKind::FolderMissing),
            Self::ExistingFiles => Some(ProblemKind::ExistingFiles),
            Self::NoSpace | Self::OnReserve => Some(ProblemKind::DiskFull),
            Self::OldVersion => Some(ProblemKind::OldVersion),
            Self::OldFormat => Some(ProblemKind::UpgradeUnfinished),
            Self::Paused => Some(ProblemKind::Paused),
            // `Outvoted` has the alarm about digests. `StateRefused` counts as a blocked change instead. The rest
            // normally end by themselves.
            _ => None,
        }
    }

    /// Whether `pickbox status` counts this halt as one blocked change. Otherwise a node that cannot follow the log
    /// could report 0 pending changes, and pass for up to date. [`Self::ExistingFiles`] needs no such count, since the
    /// differing files are pending themselves.
    pub(super) fn counts_as_blocked(self) -> bool {
        // Of the others, a pause and an upgrade are wanted and have their alarms, and the rest normally end by themselves.
        matches!(
            self,
            Self::FolderGone
                | Self::NoSpace
                | Self::OnReserve
                | Self::OldVersion
                | Self::Outvoted
                | Self::StateRefused
        )
    }
}

/// The halts that hold at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Gates([bool; Halt::ALL.len()]);

impl Gates {
    /// Asks of each halt whether it holds.
    pub(super) fn new(holds: impl FnMut(Halt) -> bool) -> Self {
        Self(Halt::ALL.map(holds))
    }

    /// Whether an activity may go on; if not, the first halt that stops it.
    pub(super) fn check(self, activity: Activity) -> Result<(), Halt> {
        self.stopping(activity).next().map_or(Ok(()), Err)
    }

    /// The halts that hold, and stop an activity.
    pub(super) fn stopping(self, activity: Activity) -> impl Iterator<Item = Halt> {
        self.halts().filter(move |halt| halt.stops().contains(&activity))
    }

    /// The halts that hold, in the order in which they are reported.
    pub(super) fn halts(self) -> impl Iterator<Item = Halt> {
        Halt::ALL.into_iter().zip(self.0).filter_map(|(halt, holds)| holds.then_some(halt))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTIVITIES: [Activity; 10] = [
        Activity::Propose,
        Activity::Weigh,
        Activity::Place,
        Activity::Commit,
        Activity::Write,
        Activity::Read,
        Activity::Barrier,
        Activity::Flush,
        Activity::Scrub,
        Activity::Vouch,
    ];

    fn only(halts: &[Halt]) -> Gates {
        Gates::new(|halt| halts.contains(&halt))
    }

    #[test]
    fn the_table_at_the_top_of_this_file_is_the_code() {
        let rows = include_str!("gates.rs").lines().filter(|line| line.starts_with("//! | `"));
        let documented: Vec<Vec<String>> = rows
            .map(|row| row.split('|').skip(1).take(11).map(|cell| cell.trim().to_owned()).collect())
            .collect();
        let row = |halt: Halt| {
            let stopped = ACTIVITIES.map(|activity| only(&[halt]).check(activity).is_err());
            let marks = stopped.map(|stopped| if stopped { "x" } else { "" }.to_owned());
            [format!("`{halt:?}`")].into_iter().chain(marks).collect::<Vec<_>>()
        };
        assert_eq!(documented, Halt::ALL.map(row));
    }

    #[test]
    fn without_a_halt_everything_goes_on() {
        assert!(ACTIVITIES.iter().all(|activity| only(&[]).check(*activity).is_ok()));
    }

    #[test]
    fn the_first_halt_that_stops_an_activity_is_named() {
        let gates = only(&[Halt::Scanning, Halt::Paused, Halt::NoLeader]);
        assert_eq!(gates.check(Activity::Weigh), Err(Halt::Paused));
        assert_eq!(gates.check(Activity::Commit), Err(Halt::NoLeader));
        assert_eq!(gates.check(Activity::Barrier), Ok(()));
    }

    /// Otherwise a node could wait for a person while `status` says OK. Without a leader the verdict is NO-QUORUM.
    #[test]
    fn a_halt_that_needs_a_person_shows_in_status() {
        for halt in Halt::ALL.into_iter().filter(|halt| *halt != Halt::NoLeader) {
            let is_shown = halt.alarm().is_some() || halt.counts_as_blocked();
            assert_eq!(halt.action().is_some(), is_shown, "{halt:?}");
        }
    }

    /// A deletion that passed the check goes out without another one, so the check needs a trustworthy comparison too.
    #[test]
    fn deletions_are_not_weighed_while_nothing_may_be_proposed() {
        for gates in Halt::ALL.map(|halt| only(&[halt])) {
            assert!(
                gates.check(Activity::Propose).is_ok() || gates.check(Activity::Weigh).is_err()
            );
        }
    }
}
