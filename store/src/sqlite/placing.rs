//! Carries out the [table of states](pickbox_types::sqlite::state) for a change from another host. Members and mirrors
//! both place databases through this.

use std::time::Duration;
use std::{fmt, io};

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, File, Found};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::sqlite::SideFile;
use pickbox_types::sqlite::state::{
    Arrival, DatabaseState, Hindrance, PlacingStep, Programs, SideContent, TakingStep,
};
use pickbox_types::stat::Stat;

use super::comparison::Comparison;
use super::exclusive::{Exclusive, NotWritten, await_moment};
use super::files::{DatabaseStamp, OpenDatabase, create_journal, is_empty};
use super::held::HeldDatabase;
use super::writing::LockedDatabase;

/// For so long, a moment without any connection is awaited. A new file disturbs no reader, and a write may.
const GRACE_MS: u64 = 300;
/// How long one attempt looks for such a moment.
const LINGER: Duration = Duration::from_millis(5);
/// The first and the longest time for which new readers are held up so that the present ones can finish.
const PATIENCE_MS: [u64; 2] = [50, 1_000];
/// After that has failed, readers are left alone for so many times as long.
const REST_FACTOR: u64 = 20;
/// How the name of a journal begins while it is written. A start removes files with such names from staging.
const JOURNAL: &str = "t.draft.journal";

/// Why a database cannot be changed now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseWait {
    /// It takes another moment.
    Moment,
    /// A version is being written into it.
    Writing,
    /// It has commits that the caller does not know.
    Edited,
    /// Its state does not allow it.
    Hindered(Hindrance),
    /// The file system refuses, in these words.
    Failed(String),
}

impl DatabaseWait {
    /// What a person can do about it.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Writing => "wait until that is done",
            Self::Moment | Self::Edited => "write to it on one host only",
            Self::Hindered(Hindrance::Transaction) => {
                "make the program end its transaction or close the database"
            }
            Self::Hindered(Hindrance::Connection) => "stop or restart the program",
            Self::Hindered(Hindrance::NotWritable) => {
                "stop or restart the program, or let Pickbox own the file and remove its other hard links"
            }
            Self::Hindered(Hindrance::HotJournal) => "run any query on it",
            Self::Failed(_) => "fix that error, or stop the program",
        }
    }
}

impl fmt::Display for DatabaseWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Writing => "is still being written",
            Self::Moment | Self::Edited => "is being compared with its new version",
            Self::Hindered(Hindrance::Transaction) => "has an open transaction",
            Self::Hindered(Hindrance::Connection) => {
                "has an open connection that could not follow the change safely"
            }
            Self::Hindered(Hindrance::NotWritable) => "is open, and Pickbox may not write to it",
            Self::Hindered(Hindrance::HotJournal) => "has the journal of an unfinished transaction",
            Self::Failed(error) => return write!(f, "is open, and cannot be written ({error})"),
        })
    }
}

impl From<NotWritten> for DatabaseWait {
    fn from(why: NotWritten) -> Self {
        match why {
            NotWritten::Busy => Self::Hindered(Hindrance::Transaction),
            NotWritten::Changed => Self::Moment,
            NotWritten::HotJournal => Self::Hindered(Hindrance::HotJournal),
            NotWritten::Failed(error) => error.into(),
        }
    }
}

impl From<io::Error> for DatabaseWait {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

/// A version that waits in staging.
#[derive(Clone, Copy, Debug)]
pub struct StagedVersion<'a> {
    /// The staging directory, on the mount of the database.
    pub staging: &'a Dir,
    /// Its name there.
    pub name: &'a Name,
    /// Its content.
    pub content: ContentId,
    /// The content that the database must have. Without one, anything is overwritten.
    pub replaces: Option<ContentId>,
}

/// One attempt to change a database.
#[derive(Clone, Copy, Debug)]
pub struct Attempt<'a> {
    /// The directory and the name of the database.
    pub at: (&'a Dir, &'a Name),
    /// Its files when the caller judged their content.
    pub stamp: DatabaseStamp,
    /// `None` if it is to leave its name.
    pub version: Option<StagedVersion<'a>>,
    /// The time in milliseconds, from any beginning.
    pub now_ms: u64,
    /// Whether the attempt may spend 5 ms on looking for a moment without connections.
    pub may_linger: bool,
}

/// The result of an attempt.
#[derive(Debug)]
pub enum Cleared {
    /// The caller renames or exchanges the file.
    Alone(HeldDatabase),
    /// Its log was written into it. Its content and time are as before, and this is its metadata now.
    Checkpointed(Stat),
    /// The caller has the version written into it.
    Locked(Box<LockedDatabase>),
}

/// The attempts to change one database, from the first until one succeeds.
#[derive(Debug)]
pub struct DatabasePlacer {
    since_ms: u64,
    comparison: Option<Comparison>,
    /// How long readers are held up next, and from when on.
    patience: (u64, u64),
}

impl DatabasePlacer {
    /// For a first attempt at this time.
    #[must_use]
    pub fn new(now_ms: u64) -> Self {
        Self { since_ms: now_ms, comparison: None, patience: (PATIENCE_MS[0], now_ms) }
    }

    /// How long it has waited.
    #[must_use]
    pub fn waited_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.since_ms)
    }

    /// Does the next step. `None` if the file is no database.
    ///
    /// # Errors
    /// Why it has to be tried again.
    pub fn attempt(&mut self, attempt: &Attempt<'_>) -> Result<Option<Cleared>, DatabaseWait> {
        let (dir, name) = attempt.at;
        // Without the next version, the database is only replaced when no program has it open.
        let next =
            attempt.version.and_then(|it| Some((it, it.staging.database(it.name).present()?)));
        let (next, header) = next.map(|(it, (file, header))| ((it, file), header)).unzip();
        let found = match (OpenDatabase::open(dir, name), header) {
            (Found::Absent, Some(header)) => OpenDatabase::open_empty(dir, name, header),
            (found, _) => found,
        };
        let Some(database) = found.known().map_err(NotWritten::from)? else { return Ok(None) };
        if attempt.may_linger {
            // The state says whether it came.
            let _ = await_moment(LINGER, || Ok(database.file.lease() != Lease::Busy));
        }
        let state = database.state(dir);
        if is_empty(&attempt.stamp.database) && state.side != SideContent::Nothing {
            return Err(discard_side_files(attempt, state));
        }
        // The best case comes first, because only a comparison tells which one it is.
        let mut step =
            state.placing(if next.is_some() { Arrival::Successor } else { Arrival::Departure });
        if let (PlacingStep::WriteInPlace, Some((version, next))) = (step, next) {
            let is_successor = self.compare(attempt, &database, (version, &next))?;
            step = state.placing(if is_successor {
                Arrival::Successor
            } else {
                Arrival::OtherVersion
            });
            if step == PlacingStep::WriteInPlace {
                return self
                    .prepare_write(attempt, &database, version, next)
                    .map(|it| Some(Cleared::Locked(Box::new(it))));
            }
        }
        match step {
            PlacingStep::Wait(hindrance) => Err(DatabaseWait::Hindered(hindrance)),
            PlacingStep::Consolidate if state.side == SideContent::HotJournal => {
                self.lock(attempt, &database)?.roll_back(dir)?;
                Err(DatabaseWait::Edited)
            }
            PlacingStep::Consolidate => self.checkpoint(attempt, &database).map(Some),
            PlacingStep::Rename | PlacingStep::WriteInPlace => {
                let held = HeldDatabase::new(dir, database)
                    .filter(|_| attempt.stamp.is_current(dir, name));
                held.map(|held| Some(Cleared::Alone(held))).ok_or(DatabaseWait::Moment)
            }
        }
    }

    /// Goes on with the comparison, and returns whether the version is a successor.
    fn compare(
        &mut self,
        &Attempt { at: (dir, _), stamp, now_ms, .. }: &Attempt<'_>,
        database: &OpenDatabase,
        (version, next): (StagedVersion<'_>, &File),
    ) -> Result<bool, DatabaseWait> {
        // A journal can restore only whole pages.
        if !stamp.database.size.is_multiple_of(database.header.page_bytes.into()) {
            return Err(DatabaseWait::Hindered(Hindrance::Connection));
        }
        if self.waited_ms(now_ms) < GRACE_MS && !is_empty(&stamp.database) || stamp.is_racy {
            return Err(DatabaseWait::Moment);
        }
        let known = self.comparison.take().filter(|it| it.is_about(&stamp, version.content));
        let comparison = known.map_or_else(
            || Comparison::new((dir, database), stamp, (version.content, version.replaces)),
            Ok,
        )?;
        let difference = self.comparison.insert(comparison).step((dir, database), next)?;
        let difference = difference.ok_or(DatabaseWait::Moment)?;
        if version.replaces.is_some_and(|content| content != difference.former) {
            self.comparison = None;
            return Err(DatabaseWait::Edited);
        }
        Ok(difference.is_successor)
    }

    /// Takes the locks. If readers are in the way, it holds up new ones from time to time, for longer each time.
    fn lock(
        &mut self,
        &Attempt { at: (dir, _), stamp, now_ms, .. }: &Attempt<'_>,
        database: &OpenDatabase,
    ) -> Result<Exclusive, NotWritten> {
        let at = (dir, database);
        let (patience_ms, from_ms) = self.patience;
        if now_ms < from_ms {
            return Exclusive::acquire(at, &stamp, Duration::ZERO);
        }
        self.patience = ((2 * patience_ms).min(PATIENCE_MS[1]), now_ms + REST_FACTOR * patience_ms);
        Exclusive::acquire(at, &stamp, Duration::from_millis(patience_ms))
    }

    fn checkpoint(
        &mut self,
        attempt: &Attempt<'_>,
        database: &OpenDatabase,
    ) -> Result<Cleared, DatabaseWait> {
        let mut exclusive = self.lock(attempt, database)?;
        exclusive.checkpoint(attempt.at.0)?;
        exclusive.finish()?;
        let (file, before) = (exclusive.file(), attempt.stamp.database);
        let stat = file.set_mtime(before.mtime).and_then(|()| file.stat());
        Ok(Cleared::Checkpointed(stat.map_err(io::Error::from)?))
    }

    fn prepare_write(
        &mut self,
        attempt: &Attempt<'_>,
        database: &OpenDatabase,
        version: StagedVersion<'_>,
        next: File,
    ) -> Result<LockedDatabase, DatabaseWait> {
        let (dir, name) = attempt.at;
        let spare = Name::made(format!("{JOURNAL}.{}", attempt.stamp.database.ino));
        let own = |dir: &Dir| dir.reopen().map_err(NotWritten::from);
        let (dir, staging) = (own(dir)?, own(version.staging)?);
        let exclusive = self.lock(attempt, database)?;
        let comparison = self.comparison.as_mut().ok_or(DatabaseWait::Moment)?;
        let difference =
            comparison.step((&dir, database), &next)?.cloned().ok_or(DatabaseWait::Moment)?;
        if exclusive.has_log_readers() && !difference.is_successor {
            return Err(DatabaseWait::Moment);
        }
        let journal = if exclusive.has_log_readers() {
            version.staging.create_anew(&spare).ok()
        } else {
            create_journal(version.staging, &spare, &dir, name)
        };
        let Some(journal) = journal else {
            let _ = staging.unlink(&spare);
            return Err(DatabaseWait::Hindered(Hindrance::NotWritable));
        };
        Ok(LockedDatabase {
            exclusive,
            dir,
            next,
            difference,
            journal,
            journal_name: spare,
            staging,
        })
    }
}

/// Deletes the journal and the log beside an empty file, as its next connection would. The database that is to come would
/// take them for its own. Returns why that database has to be tried again.
fn discard_side_files(
    &Attempt { at: (dir, name), stamp, .. }: &Attempt<'_>,
    state: DatabaseState,
) -> DatabaseWait {
    if state.programs != Programs::Absent {
        return DatabaseWait::Hindered(Hindrance::Connection);
    }
    let kind = if state.side == SideContent::Log { SideFile::Wal } else { SideFile::Journal };
    match kind.name_beside(name).filter(|_| stamp.is_current(dir, name)).map(|it| dir.unlink(&it)) {
        Some(Err(error)) => NotWritten::from(error).into(),
        _ => DatabaseWait::Moment,
    }
}

/// Rolls back the journal that a dead program has left, if the table allows that. Returns whether it did.
pub(crate) fn recover(dir: &Dir, database: &OpenDatabase) -> bool {
    let stamp = DatabaseStamp::of(dir, &database.name).present();
    let stamp = stamp.filter(|_| database.state(dir).taking() == TakingStep::RollBack);
    stamp.is_some_and(|stamp| {
        let exclusive = Exclusive::acquire((dir, database), &stamp, Duration::ZERO);
        exclusive.and_then(|it| it.roll_back(dir)).is_ok()
    })
}
