//! The problems of a service's cuts.

use pickbox_types::cuts::{CutMode, CutTrouble, STALE_CUT_MS};
use pickbox_types::kept_cuts::PinnedCut;
use pickbox_types::service_lag::PROMISED_LAG_MS;
use pickbox_types::services::ServiceRecord;
use pickbox_types::writers::WriterStatus;

use super::{Problem, ProblemKind};
use crate::report::service_words::mass_change_words;

/// A process outside the service can keep its cuts from succeeding. From this lag on, its problem says how old they are.
const LATE_MS: u64 = 10_000;

/// The file system of a writer, as far as the remedy for long pauses depends on it.
#[derive(Clone, Copy, Debug)]
pub(in crate::report) enum WriterDisk {
    /// Such as XFS and Btrfs.
    WithReflinks,
    /// Such as ext4, or one that is not known.
    Plain,
}

impl WriterDisk {
    /// It follows a sentence that says that the changed files take too long.
    fn remedy(self) -> &'static str {
        match self {
            Self::WithReflinks => {
                ", and too fragmented to be cloned: add caches and text logs to .pickboxignore, or use the database's own \
                 replication. Defragmenting the files helps only until they have had many scattered writes again"
            }
            Self::Plain => {
                ": give the host enough memory to cache them, add caches and text logs to .pickboxignore, or use the \
                 database's own replication"
            }
        }
    }
}

/// All of them, still without their directory.
pub(in crate::report) fn of_cuts(
    status: &WriterStatus,
    disk: WriterDisk,
) -> impl Iterator<Item = Problem> {
    of_writer(status, disk)
        .into_iter()
        .chain(status.pinned_cuts.iter().map(|it| of_pin(status, it)))
}

/// The problem of a service that has outgrown its cuts.
pub(in crate::report) fn of_size(status: &WriterStatus, disk: WriterDisk) -> Option<Problem> {
    let cuts = status.cuts.as_ref().filter(|cuts| cuts.has_outgrown())?;
    let text = format!(
        "the service in {} has outgrown its cuts, so a crash of {} can lose more than {} s of writes. Its changed files \
         are too large for short pauses{}",
        status.directory,
        status.writer,
        PROMISED_LAG_MS / 1_000,
        disk.remedy()
    );
    let problem = Problem::new(ProblemKind::ServiceLagging, &status.writer, text);
    Some(problem.with_detail(Some(cuts.files.join(", "))))
}

fn of_writer(status: &WriterStatus, disk: WriterDisk) -> Option<Problem> {
    let WriterStatus { directory, writer, cuts, .. } = status;
    let (kind, text) = match (status.cut_mode()?, cuts.as_ref().and_then(|it| it.trouble)) {
        (CutMode::Failed, trouble) => {
            let text = format!(
                "the service in {directory} is replicated file by file for as long as it overwrites only its SQLite \
                 database. Its cuts kept failing{}",
                cause_and_remedy(trouble, disk)
            );
            (ProblemKind::CutsFailed, text)
        }
        (
            CutMode::On,
            trouble @ Some(
                CutTrouble::TooSlow
                | CutTrouble::NoPause
                | CutTrouble::Unreadable
                | CutTrouble::BusyDatabase,
            ),
        ) => {
            let text = format!(
                "the service in {directory} is not being replicated: {}. Its cuts keep failing{}",
                age_words(status),
                cause_and_remedy(trouble, disk)
            );
            (ProblemKind::CutsFailed, text)
        }
        (CutMode::On, Some(CutTrouble::NoRoom)) => {
            let text = format!(
                "the changes of the service in {directory} are not replicated, because {writer} or too many other \
                 hosts have no room for its next cut: free or add disk space for a copy of the changed files"
            );
            (ProblemKind::CutNoRoom, text)
        }
        (CutMode::On, Some(CutTrouble::Outsider)) => {
            let text = format!(
                "a process outside the service in {directory} writes to its files. It is not paused for cuts. SQLite \
                 databases stay whole and keep their files, but a takeover can find other files half-written: run it as a \
                 part of the service, or pass --no-cuts to `pickbox own` if the service has only SQLite databases and \
                 uploads"
            );
            let is_late = status.unsent_ms.is_some_and(|ms| ms >= LATE_MS);
            (
                ProblemKind::CutOutsider,
                if is_late { format!("{text}; {}", age_words(status)) } else { text },
            )
        }
        _ => return None,
    };
    let files = cuts.as_ref().map(|it| it.files.join(", ")).filter(|it| !it.is_empty());
    Some(Problem::new(kind, writer, text).with_detail(files))
}

/// What a takeover would find.
fn age_words(status: &WriterStatus) -> String {
    let seconds = status.unsent_ms.unwrap_or(0) / 1_000;
    let takeover = if status.service.as_ref().and_then(ServiceRecord::awaited_turn).is_some() {
        "so no standby takes over by itself".to_owned()
    } else {
        format!("and a takeover starts on it until it is {} s old", STALE_CUT_MS / 1_000)
    };
    format!("its last cut is {seconds} s old, {takeover}")
}

fn cause_and_remedy(trouble: Option<CutTrouble>, disk: WriterDisk) -> String {
    let words = match trouble {
        Some(CutTrouble::TooSlow) => {
            return format!(
                ", because the changed files cannot be copied within the longest pause. If the service can bear longer \
                 pauses, raise --max-pause. Otherwise the files are too large{}",
                disk.remedy()
            );
        }
        Some(CutTrouble::NoPause) => {
            ", because it could not be paused in time: read the messages of `pickbox own` on that host, and raise \
             --max-pause if the host or its disk is slow"
        }
        Some(CutTrouble::Unreadable) => {
            ", because some files cannot be read or replicated: fix what `pickbox why PATH` reports for them"
        }
        Some(CutTrouble::BusyDatabase) => {
            ", because an SQLite database was always in a transaction that cannot be rolled back in a copy: set its \
             journal_mode to WAL or DELETE"
        }
        Some(CutTrouble::Outsider) => {
            ", because a process outside the service changes its files during the pauses: run that as a part of the \
             service, or pass --no-cuts to `pickbox own` if the service has only SQLite databases and uploads"
        }
        Some(CutTrouble::NoRoom) | None => ": find the cause in the daemon's log on that host",
    };
    words.to_owned()
}

fn of_pin(status: &WriterStatus, pin: &PinnedCut) -> Problem {
    let id = pin.id.to_string();
    let text = format!(
        "the service in {} has {}. That is replicated, and the cut before it is pinned: run `pickbox approve {id}` to \
         accept it, or `pickbox reject {id}` to return the whole directory to that cut, which discards everything that \
         the service has written since",
        status.directory,
        mass_change_words(pin)
    );
    Problem { hold: Some(id), ..Problem::new(ProblemKind::CutPinned, &status.writer, text) }
}
