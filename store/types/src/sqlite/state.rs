//! The states that a database and its side files can have on a host, and what may be done in each.
//!
//! Three facts of SQLite decide (<https://sqlite.org/lockingv3.html>, <https://sqlite.org/wal.html>,
//! <https://sqlite.org/howtocorrupt.html>):
//!
//! - A connection finds the side files by name, but locks the inode that it has opened. If another file gets the name,
//!   it takes that file's journal or log for its own. So a file that is open for writing never loses its name.
//! - A hot journal or a log is a part of the database. Two files cannot be renamed in one step, so they become one first.
//! - An idle connection has no lock, except in WAL mode after its first query. Only the open file shows it.
//!
//! `docs/internals/decisions/sqlite.md` has the table.

/// What the side files add to the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SideContent {
    /// Nothing: they are absent, empty or outdated.
    Nothing,
    /// A write-ahead log, which may have commits.
    Log,
    /// A journal that has to be rolled back.
    HotJournal,
}

/// What the programs of the host are doing with a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Programs {
    /// None has it open for writing, or uses its log.
    Absent,
    /// Only read-only connections use its log.
    ReadOnly,
    /// It is in WAL mode and open for writing, but no connection has read anything with a lock.
    Unstarted,
    /// A connection that can write may have pages and the schema in its cache.
    Connected,
    /// A write transaction is open, but the file has none of its pages.
    InTransaction,
    /// A program has the exclusive lock of a database with a rollback journal.
    Overwriting,
}

/// A database on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseState {
    /// What its side files add.
    pub side: SideContent,
    /// What its programs are doing.
    pub programs: Programs,
    /// Whether Pickbox may write to the file: it has the right, and no other name shows the file.
    pub is_writable: bool,
}

/// How a version is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakingStep {
    /// Copy the file.
    CopyFile,
    /// Copy the file, and write the committed pages of the log over the copy.
    CopyWithLog,
    /// Roll the journal back first.
    RollBack,
    /// No version can be taken now.
    Wait,
}

/// What is to become of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It gets a version that its connections [notice](super::succession).
    Successor,
    /// It gets any other database as its content.
    OtherVersion,
    /// It is deleted or renamed, or becomes something else.
    Departure,
}

/// How an [`Arrival`] is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacingStep {
    /// The file leaves its name, with its side files.
    Rename,
    /// The journal is rolled back, or the log is written into the file. Then the state is judged again.
    Consolidate,
    /// The changed pages are written into the file, as one transaction.
    WriteInPlace,
    /// Nothing can be done now.
    Wait(Hindrance),
}

/// Why nothing can be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hindrance {
    /// A transaction is open.
    Transaction,
    /// A connection would not notice the change.
    Connection,
    /// The file would have to be written, and may not be.
    NotWritable,
    /// Its hot journal can be rolled back only by SQLite.
    HotJournal,
}

impl DatabaseState {
    /// How a version is taken in this state.
    #[must_use]
    pub fn taking(self) -> TakingStep {
        match (self.side, self.programs) {
            // A program that takes no locks may be in the middle of that transaction.
            (SideContent::HotJournal, Programs::Absent) if self.is_writable => TakingStep::RollBack,
            (SideContent::HotJournal, _) | (_, Programs::Overwriting) => TakingStep::Wait,
            (SideContent::Log, _) => TakingStep::CopyWithLog,
            (SideContent::Nothing, _) => TakingStep::CopyFile,
        }
    }

    /// How a change from another host is carried out in this state.
    #[must_use]
    pub fn placing(self, arrival: Arrival) -> PlacingStep {
        use {Arrival as A, Programs as P, SideContent as S};
        let writing =
            |step| if self.is_writable { step } else { PlacingStep::Wait(Hindrance::NotWritable) };
        match (self.programs, self.side, arrival) {
            (P::InTransaction | P::Overwriting, ..) => PlacingStep::Wait(Hindrance::Transaction),
            (P::Absent, S::HotJournal, _) if self.is_writable => PlacingStep::Consolidate,
            (_, S::HotJournal, _) => PlacingStep::Wait(Hindrance::HotJournal),
            (P::ReadOnly, _, A::Successor) if self.is_writable => PlacingStep::WriteInPlace,
            (P::Absent | P::ReadOnly, S::Nothing, _) => PlacingStep::Rename,
            // The log waits in quarantine during the exchange.
            (P::Absent, S::Log, _) if !self.is_writable => PlacingStep::Rename,
            (P::Absent | P::ReadOnly, S::Log, _) => writing(PlacingStep::Consolidate),
            (P::Unstarted, _, A::Successor | A::OtherVersion) | (P::Connected, _, A::Successor) => {
                writing(PlacingStep::WriteInPlace)
            }
            (P::Unstarted | P::Connected, ..) => PlacingStep::Wait(Hindrance::Connection),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ARRIVALS: [Arrival; 3] = [Arrival::Successor, Arrival::OtherVersion, Arrival::Departure];

    fn states() -> Vec<DatabaseState> {
        use Programs::{Absent, Connected, InTransaction, Overwriting, ReadOnly, Unstarted};
        let mut states = Vec::new();
        for programs in [Absent, ReadOnly, Unstarted, Connected, InTransaction, Overwriting] {
            for side in [SideContent::Nothing, SideContent::Log, SideContent::HotJournal] {
                states.extend([false, true].map(|is_writable| DatabaseState {
                    side,
                    programs,
                    is_writable,
                }));
            }
        }
        states
    }

    #[test]
    fn no_step_parts_a_file_from_its_writers_or_its_journal() {
        for (state, arrival) in
            states().into_iter().flat_map(|it| ARRIVALS.map(|arrival| (it, arrival)))
        {
            let can_write = !matches!(state.programs, Programs::Absent | Programs::ReadOnly);
            let is_hot = state.side == SideContent::HotJournal;
            let is_safe = match state.placing(arrival) {
                PlacingStep::Rename => !can_write && !is_hot,
                PlacingStep::Consolidate => {
                    state.is_writable && !can_write && state.side != SideContent::Nothing
                }
                PlacingStep::WriteInPlace => {
                    let is_noticed = arrival == Arrival::Successor
                        || (arrival, state.programs)
                            == (Arrival::OtherVersion, Programs::Unstarted);
                    state.is_writable && !is_hot && is_noticed
                }
                PlacingStep::Wait(_) => true,
            };
            assert!(is_safe, "{state:?} {arrival:?}");
        }
    }

    #[test]
    fn only_a_transaction_keeps_a_later_version_from_a_writable_database() {
        for state in
            states().into_iter().filter(|it| it.is_writable && it.side != SideContent::HotJournal)
        {
            let is_writing =
                matches!(state.programs, Programs::InTransaction | Programs::Overwriting);
            assert_eq!(
                matches!(state.placing(Arrival::Successor), PlacingStep::Wait(_)),
                is_writing,
                "{state:?}"
            );
        }
    }

    #[test]
    fn no_version_is_taken_of_a_half_written_file() {
        for state in states() {
            let is_torn =
                state.side == SideContent::HotJournal || state.programs == Programs::Overwriting;
            let copies = matches!(state.taking(), TakingStep::CopyFile | TakingStep::CopyWithLog);
            assert_eq!(copies, !is_torn, "{state:?}");
        }
    }
}
