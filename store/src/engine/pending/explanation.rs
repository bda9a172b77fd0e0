//! The one table that says what each reason to wait means: its message, its next step, and how `flush` and the verdict
//! treat it. `status`, `why`, `flush`, `wait` and the stall reports read only an [`Explanation`].
//!
//! A *flush* waits until the changes of this host are committed. The *verdict* is whether `status` calls the node
//! healthy. A *halt* stops an activity of the whole node, such as proposing while it is paused.

use std::borrow::Cow;

use pickbox_fs::AccountUnknown;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::why::{PendingWork, Reason, errno_words};
use rustix::io::Errno;

use crate::engine::clock::TICK_MS;
use crate::engine::gates::{Activity, Gates};
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::outbound::budget::Rate;
use crate::engine::pending::reason::{Blocker, Delay, Quarantined, Wait};
use crate::engine::sightings::left_out::LeftOut;
use crate::placed::LocalId;
use crate::sqlite::placing::DatabaseWait;

type Text = Cow<'static, str>;

/// What a person can do about a step that repeats without progress.
const REPORT_IT: &str = "save the file again or restart pickboxd, and report this as a bug";

/// The wait under `order=strict` has no limit. It raises no alarm, because a large file that is stalled does.
const STRICT_ORDER: &str = "is waiting for a large file that was saved earlier (rule order=strict)";

const BEING_EXAMINED: &str = "is waiting until a local entry has been examined";

/// Why something is pending, and what happens next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Explanation {
    /// The reason as the clients of released versions know it. Their set is fixed, so a new reason borrows the nearest
    /// code.
    pub(in crate::engine) code: Reason,
    /// The reason in words that follow a path and a colon.
    text: Text,
    /// Whether those words are about a halt of the node.
    is_halted: bool,
    pub(in crate::engine) next: NextStep,
    pub(in crate::engine) flush: FlushRule,
    pub(in crate::engine) health: HealthRule,
}

/// What ends a wait. Everything pending has one of the two, so that no report leaves a reader without an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) enum NextStep {
    /// The node takes or retries the next step within this many milliseconds.
    Within(u64),
    /// A person has to do this.
    Action(Text),
}

/// What a flush does about some work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum FlushRule {
    /// It waits until the work is done.
    Waits,
    /// It does not wait, since the program may keep the file open for ever. Its answer names the file as open for
    /// writing.
    NamesOpen,
    /// It does not wait. Either no change is missing from the log, or its answer names the cause: a hold or a path that
    /// is left out.
    Passes,
}

/// What the work means for the verdict of `status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum HealthRule {
    /// It is reported if it takes long.
    Prompt,
    /// It may take long, or its cause is reported by itself.
    Patient,
    /// It is reported at once.
    Alarm,
}

/// The state of the transfer of a large content.
#[derive(Debug)]
pub(in crate::engine) struct TransferState {
    /// In words that follow a path and a colon.
    pub(in crate::engine) text: String,
    /// Whether it only takes time.
    pub(in crate::engine) is_moving: bool,
}

/// What keeps a file from being read.
#[derive(Clone, Debug)]
pub(in crate::engine) enum Obstacle {
    Writer,
    LeftOut(LeftOut),
    /// The name of an account in its owner or ACL is not known.
    Account(AccountUnknown),
    /// It changes faster than it can be read. A snapshot is taken at this time at the latest.
    Changing {
        due_ms: u64,
    },
    /// It is an SQLite database that rests between two copies.
    Database,
    /// It is an SQLite database that could not be copied many times in a row.
    LockedDatabase,
}

/// The facts that other parts of the engine add to a reason.
pub(in crate::engine) trait Circumstances {
    /// Milliseconds of this run.
    fn now_ms(&self) -> u64;
    fn halts(&self) -> Gates;
    fn reason_of(&self, row: LocalId) -> Option<Wait>;
    fn name_of_hold(&self, number: u32) -> String;
    /// Whether a person has decided about a hold that still has rows.
    fn is_decided(&self, hold: u32) -> bool;
    /// Whether a held row is an overwrite.
    fn is_overwrite(&self, id: LocalId) -> bool;
    /// Whether a row is held because its change would make many files ignored. This tests the kind of its hold, not its
    /// name: the row may be a renamed directory.
    fn is_ignore_file(&self, id: LocalId) -> bool;
    fn obstacle(&self, id: LocalId) -> Option<Obstacle>;
    fn outgoing(&self, id: LocalId) -> TransferState;
    fn incoming_content(&self, content: ContentId) -> TransferState;
    /// Whether large files are moving, in one direction or the other.
    fn has_moving_transfers(&self) -> bool;
}

impl Explanation {
    /// Explains why a row of this disk waits.
    pub(in crate::engine) fn of_row(id: LocalId, wait: Wait, facts: &impl Circumstances) -> Self {
        let now_ms = facts.now_ms();
        let gates = facts.halts();
        match wait {
            // What the look finds has to be proposed. A pause or a missing folder stops that, for example.
            Wait::Look { at_ms } => {
                Self::of_look(facts.obstacle(id), at_ms, now_ms).needs(Activity::Propose, gates)
            }
            Wait::Missing { until_ms } => Self::new(
                Reason::MovedAway,
                "disappeared a moment ago; it may have been moved or deleted",
            )
            .within(until_ms.saturating_sub(now_ms)),
            Wait::Weighing => {
                let why = Self::new(Reason::Weighed, "deleted; awaits the mass-deletion check");
                // Deletions wait on purpose while more follow, which can take as long as other work may before it is
                // reported.
                Self { health: HealthRule::Patient, ..why }.needs(Activity::Weigh, gates)
            }
            // No person is needed any more, so a flush waits for the row. A large hold takes a while to carry out.
            Wait::Held(number) if facts.is_decided(number) => {
                let why = Self::new(Reason::Weighed, "its hold is decided; awaits its turn");
                Self { health: HealthRule::Patient, ..why }
            }
            // The three kinds of holds differ in what approving does. The last message, about deleting the file on all
            // hosts, would mislead for the other two. Those exclude each other, since a row has only one hold, so their
            // order does not matter.
            Wait::Held(number) if facts.is_ignore_file(id) => {
                Self::of_rules(facts.name_of_hold(number))
            }
            Wait::Held(number) if facts.is_overwrite(id) => {
                Self::of_overwrite(facts.name_of_hold(number))
            }
            Wait::Held(number) => {
                let hold = facts.name_of_hold(number);
                let action = format!(
                    "run `pickbox approve {hold}` to delete it on all hosts, or `pickbox \
                     reject {hold}` to restore it"
                );
                Self::new(Reason::Held(hold), "its deletion is held as part of a mass deletion")
                    .action(action)
                    .reported()
            }
            // `Commit` is stopped without a leader, for example, or while a full disk keeps the node from applying
            // entries. The change could not go on then, however the transfer does.
            Wait::Offered | Wait::Queued(Some(Blocker::Content)) => {
                let transfer = facts.outgoing(id);
                Self::of_transfer(Reason::Offered(transfer.text.clone()), transfer)
                    .needs(Activity::Commit, gates)
            }
            // If both activities are halted, the last `needs` gives the message: proposing comes first.
            Wait::Queued(blocker) => Self::of_queued(blocker, now_ms)
                .needs(Activity::Commit, gates)
                .needs(Activity::Propose, gates),
            Wait::InFlight => Self::new(Reason::Proposed, "sent to the cluster, not committed yet")
                .needs(Activity::Commit, gates),
            Wait::Refused => {
                let why = match facts.obstacle(id) {
                    Some(Obstacle::LeftOut(why)) => why.to_string(),
                    _ => "the cluster refused it".to_owned(),
                };
                Self::new(Reason::Refused(why.clone()), format!("not replicated: {why}"))
                    .action("fix that cause, or rename or remove the local file")
                    .reported()
            }
            Wait::AwaitsOperator => Self::new(
                Reason::NotProposed,
                "existed before the host joined or returned, and differs from the cluster's files",
            )
            .action("start pickboxd with --merge or --discard-local")
            .reported(),
            // The sweep cannot compare the file without the names of its accounts. The stored reason would hide that
            // the name service is the cause.
            Wait::Quarantined(_) if let Some(Obstacle::Account(unknown)) = facts.obstacle(id) => {
                Self::of_account(&unknown)
            }
            Wait::Quarantined(why) => Self::of_quarantined(why, now_ms, gates),
        }
    }

    /// Explains a row whose copy has just reached the log, and that is compared with its file before the pass ends.
    pub(in crate::engine) fn of_sent_copy() -> Self {
        Self::new(Reason::LookedAtAgain, "was sent as a copy, and may have changed since")
    }

    /// Explains a directory whose modification time the log lacks.
    pub(in crate::engine) fn of_directory_time(gates: Gates) -> Self {
        Self::new(Reason::NotProposed, "the directory's new modification time is being sent")
            .needs(Activity::Commit, gates)
            .needs(Activity::Propose, gates)
    }

    /// Explains a file that was deleted on all nodes before a hold began, which was then rejected.
    pub(in crate::engine) fn of_restore(gates: Gates) -> Self {
        Self::new(
            Reason::Placing,
            "its deletion was rejected; it is being restored from the history",
        )
        .needs(Activity::Commit, gates)
    }

    /// Explains why a file of the log is not in the folder, from the reason of the local change that is in its way.
    pub(in crate::engine) fn of_outdated(local: Self) -> Self {
        let text = format!("has a newer version, but a local change comes first ({})", local.text);
        Self { text: text.into(), ..local }
    }

    /// Whether only a person's decision or repair ends the wait. Work that a flush waits for, or names as open, does
    /// not count even if it suggests an action.
    ///
    /// Such work may end by itself: a program closes its file, or a retry succeeds. And `Passes` alone is not enough,
    /// since some of that work only takes time.
    pub(in crate::engine) fn awaits_decision(&self) -> bool {
        self.flush == FlushRule::Passes && matches!(self.next, NextStep::Action(_))
    }

    /// Explains the removal of ignored files from the tree.
    pub(in crate::engine) fn of_untracking(gates: Gates) -> Self {
        Self::new(
            Reason::NotProposed,
            "files that are ignored now are being removed from the cluster's tree",
        )
        .needs(Activity::Propose, gates)
    }

    fn of_rules(hold: String) -> Self {
        let action = format!(
            "run `pickbox approve {hold}` to replicate the change, or `pickbox reject {hold}` to take it back"
        );
        Self::new(
            Reason::HeldOverwrite(hold),
            "its change is held, because many replicated files would be ignored",
        )
        .action(action)
        .reported()
    }

    fn of_overwrite(hold: String) -> Self {
        let action = format!(
            "run `pickbox approve {hold}` to replicate it, or `pickbox reject {hold}` to restore the \
             cluster's version"
        );
        Self::new(Reason::HeldOverwrite(hold), "its overwrite is held as part of a mass overwrite")
            .action(action)
            .reported()
    }

    /// Explains a row that the watcher has to read again. A file that keeps changing and a database in use are sent as
    /// copies at intervals, so their long waits are no problem.
    fn of_look(obstacle: Option<Obstacle>, at_ms: u64, now_ms: u64) -> Self {
        let code = Reason::LookedAtAgain;
        let in_ms = at_ms.saturating_sub(now_ms);
        match obstacle {
            None => Self::new(code, "is being read again").within(in_ms),
            Some(Obstacle::Writer) => Self::new(code, "is open for writing").within(in_ms).open(),
            Some(Obstacle::Account(unknown)) => Self::of_account(&unknown),
            Some(Obstacle::Changing { due_ms }) => {
                let waits = Self::new(
                    code,
                    "keeps changing, so a copy will be sent, which may be half-written",
                );
                Self { health: HealthRule::Patient, ..waits }.within(due_ms.saturating_sub(now_ms))
            }
            Some(Obstacle::Database) => {
                let waits =
                    Self::new(code, "is an SQLite database in use; a consistent copy will be sent");
                Self { health: HealthRule::Patient, ..waits }.within(in_ms)
            }
            Some(Obstacle::LockedDatabase) => {
                Self::new(code, "is an SQLite database that cannot be copied consistently now")
                    .action(
                        "switch it to WAL mode if it is written without a pause; end its long \
                         transaction or exclusive locking mode; if its program has crashed, \
                         run any query on it; or free space for a copy",
                    )
                    .open()
            }
            Some(Obstacle::LeftOut(why)) => Self::new(code, format!("not replicated: {why}"))
                .action("make it a regular file that the daemon can read, or remove it")
                .reported(),
        }
    }

    fn of_queued(blocker: Option<Blocker>, now_ms: u64) -> Self {
        let queued = |text: &'static str| Self::new(Reason::NotProposed, text);
        let Some(blocker) = blocker else { return queued("is queued to be sent") };
        match blocker {
            Blocker::RateLimit(Rate { burst, every_ms }) => {
                let seconds = every_ms / 1_000;
                let text = format!(
                    "changes constantly: after {burst} versions in a row it is limited to \
                     one version every {seconds} s"
                );
                Self::new(Reason::NotProposed, text).within(every_ms)
            }
            Blocker::Content => queued("is waiting until a majority of the hosts has its content"),
            Blocker::Corrupt => {
                queued("appears to be corrupt on this disk, and is waiting for an intact copy")
            }
            // This takes as long as the transfer, whose own row is reported if it stalls.
            Blocker::NewName(_) => Self {
                health: HealthRule::Patient,
                ..queued("was renamed, and is waiting until the file is sent under its new name")
            },
            // Unlike `StrictOrder`, the wait for an earlier large file has a time limit.
            Blocker::LargeFile(_) => {
                queued("is waiting for a large file that was saved earlier, or for a rename")
            }
            Blocker::Needs(_, Delay::StrictOrder) => Self {
                health: HealthRule::Patient,
                ..queued("depends on a change that is waiting for a large file (rule order=strict)")
            },
            Blocker::StrictOrder(_) => Self { health: HealthRule::Patient, ..queued(STRICT_ORDER) },
            // A database waits for the new files that it may name, and a deletion for the databases that may still name
            // its file.
            Blocker::Commits => queued(
                "is waiting so that the SQLite databases of its directory name no missing file on the other hosts",
            ),
            Blocker::Link(_) => {
                queued("deleted; waiting until the change to a symlink that points to it is sent")
            }
            Blocker::Deletions => queued("is waiting until earlier deletions inside it are sent"),
            Blocker::HeldDeletion => queued("depends on a deletion or overwrite that is held")
                .action("run `pickbox held`, then approve or reject the hold")
                .reported(),
            Blocker::Rules => {
                queued("is waiting until a change to the ignore rules that match it is committed")
            }
            Blocker::Cuts => queued("is waiting for the next cut of its service"),
            Blocker::Directory => queued("is waiting until its parent directory is sent"),
            Blocker::Merge(_) => {
                queued("is waiting to be merged with a directory that gets its name")
            }
            Blocker::Unsettled => queued("is waiting until it has been examined again"),
            Blocker::HistoryRoom => {
                queued("is waiting until the room for old versions has been measured")
            }
            Blocker::Needs(..) => queued("is waiting for another change that it depends on"),
            Blocker::Repeats { until_ms } => {
                queued("the same change was sent many times without effect")
                    .repeats(until_ms, now_ms)
            }
        }
    }

    fn of_quarantined(why: Quarantined, now_ms: u64, gates: Gates) -> Self {
        // A flush passes only what has no edit so far. One that a program may still make is later than the flush.
        let passing = |code, text: Text| Self { flush: FlushRule::Passes, ..Self::new(code, text) };
        let failed = |errno: Errno, what: &str| {
            // Both name the same directory. The code for clients has only kept the older placeholder.
            let code = Reason::Blocked("STATE-DIR/quarantine".to_owned(), errno.raw_os_error());
            let text = format!("its previous version in WORK-DIR/quarantine {what}");
            Self { health: HealthRule::Alarm, ..Self::new(code, text) }.action(errno_words(errno))
        };
        match why {
            Quarantined::Unexamined => {
                Self::new(Reason::LookedAtAgain, "its previous version is being checked")
            }
            Quarantined::ForName { is_unread } => {
                // An unread file may have an edit that the log lacks.
                let flush = if is_unread { FlushRule::Waits } else { FlushRule::Passes };
                let text = "is moved aside until its new name is free";
                Self { flush, ..Self::new(Reason::Placing, text) }.needs(Activity::Place, gates)
            }
            Quarantined::Writer => Self::new(
                Reason::FormerOpen,
                "a program still has its previous version open for writing",
            )
            .action(
                "make the program close or reopen the file; its writes will become a \
                 conflict copy. If it is a log, give each host its own file",
            )
            .open(),
            Quarantined::Mounted => passing(
                Reason::FormerOpen,
                "a mount of this single file still shows an old version".into(),
            )
            .action(
                "mount its directory instead; a save through this mount becomes a conflict copy",
            )
            .reported(),
            // The old version has no new commits, so a flush passes. But the program reads outdated data, so unlike
            // `Mounted` this is left to be reported if it lasts.
            Quarantined::Reader => passing(
                Reason::FormerOpen,
                "a connection to this SQLite database still has its previous version".into(),
            )
            .action("make the program close the database and open it again"),
            // The program believes that these rows are stored, while they are outside the folder. That is reported at
            // once.
            Quarantined::Commits => {
                let text = "a program commits to the previous version of this SQLite database, in WORK-DIR/quarantine, \
                     and no other host has these rows";
                let action = "stop the program; they then become a conflict copy, which `pickbox resolve PATH --take theirs` keeps";
                Self {
                    health: HealthRule::Alarm,
                    ..Self::new(Reason::FormerOpen, text).action(action).open()
                }
            }
            // No writer is known, and waiting out the time would delay each flush after such a file is replaced.
            Quarantined::PossibleWriter { until_ms } => {
                let text = "was replaced; the old file is watched for a while, in case another \
                     user's program still writes to it";
                passing(Reason::LookedAtAgain, text.into())
                    .within(until_ms.saturating_sub(now_ms))
                    .reported()
            }
            // It may have an edit that the log lacks, so a flush waits.
            Quarantined::Failed(errno) => failed(errno, "cannot be read or moved"),
            // It has no edit, so the log lacks nothing.
            Quarantined::NotKept(errno) => {
                Self { flush: FlushRule::Passes, ..failed(errno, "cannot be moved to the history") }
            }
            Quarantined::Returning(Some(errno)) => {
                failed(errno, "was edited, and cannot be moved back into the folder")
            }
            Quarantined::Returning(None) => Self::new(
                Reason::Placing,
                "its previous version was edited, and is being moved back",
            )
            .needs(Activity::Place, gates),
        }
    }

    /// Explains why a file of the log is not in the folder. Without a reason it waits for its turn.
    pub(in crate::engine) fn of_file(why: Option<&WaitReason>, facts: &impl Circumstances) -> Self {
        let explanation = match why {
            None | Some(WaitReason::Retry) => {
                Self::new(Reason::Placing, "is queued to be written to the folder")
            }
            Some(WaitReason::Content(content)) => {
                let transfer = facts.incoming_content(*content);
                Self::of_transfer(Reason::Content(transfer.text.clone()), transfer)
            }
            Some(WaitReason::Account(unknown)) => Self::of_account(unknown),
            Some(WaitReason::Row(row)) => Self::of_row_in_the_way(facts.reason_of(*row)),
            Some(WaitReason::Look(..)) => Self::new(Reason::EditFirst, BEING_EXAMINED),
            // That version is still in staging, because the disk has refused the move.
            Some(WaitReason::Stranded) => Self::new(
                Reason::EditFirst,
                "is waiting until its previous version can be moved to WORK-DIR/quarantine",
            ),
            // `Later` only keeps the order of the log, while `BehindLargeFile` leads to the large file, as a symlink
            // does. For a user the cause is the same.
            Some(WaitReason::Later(_) | WaitReason::BehindLargeFile(_)) => {
                let text = "is waiting for a large file that was saved earlier".to_owned();
                let is_moving = facts.has_moving_transfers();
                Self::of_transfer(Reason::BehindLargeFile, TransferState { text, is_moving })
            }
            Some(WaitReason::StrictOrder(_)) => Self {
                health: HealthRule::Patient,
                ..Self::new(Reason::BehindLargeFile, STRICT_ORDER)
            },
            Some(WaitReason::NameVacated) => Self::new(
                Reason::Placing,
                "is waiting a moment, because a directory with this name was just renamed here",
            ),
            Some(WaitReason::GitLock) => {
                Self::new(Reason::EditFirst, "is waiting for a git command that is rewriting it")
            }
            Some(WaitReason::DatabaseInUse(why, user)) => Self::of_database(why, user.as_deref()),
            Some(WaitReason::Patching) => Self::new(Reason::Placing, "is being patched"),
            Some(WaitReason::RemovalsFirst) => Self::new(
                Reason::Placing,
                "is waiting until the files that were deleted from it are removed",
            ),
            Some(WaitReason::DirectoryFirst) => Self::new(
                Reason::Placing,
                "is being moved into one of its own subdirectories, which has to move out first",
            ),
            // The log has this version, so a flush misses nothing, and the error may last until a person acts.
            Some(WaitReason::Blocked(error)) => {
                let code = Reason::Blocked(error.path().to_string(), error.errno().raw_os_error());
                Self::new(
                    code,
                    format!(
                        "cannot be written to the folder because of an error at {}",
                        error.path()
                    ),
                )
                .action(errno_words(error.errno()))
                .reported()
            }
            Some(WaitReason::Repeats { until_ms }) => {
                Self::new(Reason::Placing, "was written to the folder many times without effect")
                    .repeats(*until_ms, facts.now_ms())
            }
        };
        explanation.needs(Activity::Place, facts.halts())
    }

    /// Explains a file of the log that waits for a local row, from the reason of that row.
    fn of_row_in_the_way(wait: Option<Wait>) -> Self {
        let text = match wait {
            None | Some(Wait::Quarantined(_)) => "is waiting for a move or removal in the folder",
            Some(Wait::Look { .. } | Wait::Missing { .. }) => BEING_EXAMINED,
            Some(_) => "is waiting until a local change has been sent",
        };
        Self::new(Reason::EditFirst, text)
    }

    /// Explains a new version of an SQLite database that cannot be placed yet. A long wait has its own alarm, so only
    /// one that should last a moment is reported here if it takes long. While the node itself is writing, no person has
    /// to act.
    fn of_database(why: &DatabaseWait, user: Option<&str>) -> Self {
        let user = user.map_or_default(|user| format!("; {user} is using it"));
        let text = format!("was changed on another host, but the SQLite database here {why}{user}");
        if *why == DatabaseWait::Moment {
            return Self::new(Reason::Placing, text);
        }
        // The daemon's own write into the open database takes as long as the disk needs.
        if *why == DatabaseWait::Writing {
            return Self { health: HealthRule::Patient, ..Self::new(Reason::Placing, text) };
        }
        Self { health: HealthRule::Patient, ..Self::new(Reason::EditFirst, text) }
            .action(why.remedy())
    }

    fn of_account(unknown: &AccountUnknown) -> Self {
        Self::new(Reason::Content(unknown.to_string()), unknown.to_string())
            .within(unknown.retry_ms())
    }

    /// Explains a transfer. One that moves may take any time, and only one that does not is reported.
    fn of_transfer(code: Reason, transfer: TransferState) -> Self {
        let health = if transfer.is_moving { HealthRule::Patient } else { HealthRule::Prompt };
        Self { health, ..Self::new(code, transfer.text) }
    }

    /// Ordinary work: it is tried at each tick, a flush waits for it, and it is reported if it takes long.
    fn new(code: Reason, text: impl Into<Text>) -> Self {
        let next = NextStep::Within(TICK_MS);
        let flush = FlushRule::Waits;
        Self { code, text: text.into(), is_halted: false, next, flush, health: HealthRule::Prompt }
    }

    fn within(self, ms: u64) -> Self {
        // Work that is due is done at the next tick, so no shorter time can be promised.
        Self { next: NextStep::Within(ms.max(TICK_MS)), ..self }
    }

    fn action(self, action: impl Into<Text>) -> Self {
        Self { next: NextStep::Action(action.into()), ..self }
    }

    /// Marks work that a flush does not wait for, and that the verdict does not report as a stall. Usually its cause
    /// has its own place in the reports, such as a hold. The watch for a possible writer needs none, since it ends by
    /// time.
    fn reported(self) -> Self {
        Self { flush: FlushRule::Passes, health: HealthRule::Patient, ..self }
    }

    /// Marks work that only the program with the open file can end.
    fn open(self) -> Self {
        Self { flush: FlushRule::NamesOpen, health: HealthRule::Patient, ..self }
    }

    /// Marks a step that was repeated without progress. That is a bug, and raises an alarm at once.
    fn repeats(self, until_ms: u64, now_ms: u64) -> Self {
        let seconds = until_ms.saturating_sub(now_ms).div_ceil(1_000);
        let text = format!("{}; the next attempt is in {seconds} s", self.text).into();
        Self { text, health: HealthRule::Alarm, ..self }.action(REPORT_IT)
    }

    /// Notes that the next step belongs to an activity. If a halt stops that, the halt becomes the reason.
    fn needs(self, activity: Activity, gates: Gates) -> Self {
        let Err(halt) = gates.check(activity) else { return self };
        if self.awaits_decision() {
            // It would wait for a person without the halt too. Naming the halt would hide what that person has to do.
            return self;
        }
        let next = halt
            .action()
            .map_or(NextStep::Within(TICK_MS), |action| NextStep::Action(action.into()));
        Self {
            text: format!("is waiting because {}", halt.cause()).into(),
            is_halted: true,
            next,
            ..self
        }
    }

    /// Adds the path of what is waited for. A halt or an action for a person says more.
    ///
    /// The path would be appended to the cause of the halt, or stand between the reason and its action, and seem to be
    /// what these are about.
    pub(in crate::engine) fn naming(self, awaited: &RelPath) -> Self {
        if self.is_halted || matches!(self.next, NextStep::Action(_)) {
            return self;
        }
        Self { text: format!("{}: {awaited}", self.text).into(), ..self }
    }

    /// The reason and, if there is one, the action, as they follow a path and a colon.
    pub(in crate::engine) fn words(&self) -> String {
        match &self.next {
            NextStep::Within(_) => self.text.to_string(),
            NextStep::Action(action) => format!("{}: {action}", self.text),
        }
    }

    /// The form for `why`.
    pub(in crate::engine) fn into_report(self) -> PendingWork {
        let (next_step_ms, action) = match self.next {
            NextStep::Within(ms) => (Some(ms), None),
            NextStep::Action(action) => (None, Some(action.into_owned())),
        };
        PendingWork { reason: self.code, text: self.text.into_owned(), next_step_ms, action }
    }
}
