//! Reports the SQLite databases whose programs need a person's attention.
//!
//! | problem | cause |
//! |---|---|
//! | `StaleDatabase` | no copy of a database could be made or sent, so the other hosts have old data |
//! | `DivertedCommits` | it has lost a conflict but keeps its name here while it is open, so new commits go to a conflict copy |
//! | `DatabaseInUse` | a change of the log waits for its programs, so this host has old data |
//!
//! Any user of the host may read alarms, so they name no files. The names go into the lines about waiting files.

use std::collections::BTreeSet;

use pickbox_support::terminal::shell_word;
use pickbox_types::alarm::Alarm;
use pickbox_types::name::RelPath;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::sqlite::state::Programs;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;
use crate::sqlite::files::user_of;

/// The most files or processes that a report names.
const NAMED_MAX: usize = 10;

fn databases(count: usize) -> String {
    format!("{count} SQLite {}", if count == 1 { "database" } else { "databases" })
}

/// The words for the processes that are known.
fn used_by<'a>(users: impl Iterator<Item = &'a String>) -> String {
    let users: Vec<_> =
        users.map(String::as_str).collect::<BTreeSet<_>>().into_iter().take(NAMED_MAX).collect();
    if users.is_empty() { "a program".to_owned() } else { users.join(", ") }
}

impl Engine {
    /// Adds the alarms about databases, and their lines.
    pub(in crate::engine) fn report_databases(
        &mut self,
        alarms: &mut Vec<Alarm>,
        waiting: &mut Vec<String>,
    ) -> Result<(), Fatal> {
        // Both are the problem `StaleDatabase`, which is raised once. The second is about a service's database, whose
        // rows may hold the paths of other files, such as uploads. If one of those was deleted before it was sent, the
        // copy is given up, or a standby would get a row without its file. Its line is added in any case.
        alarms.extend(self.uncopied_alarm().or(self.report_spoiled_copies(waiting)?));
        let losers = self.losers_in_use()?;
        if !losers.is_empty() {
            let text = format!(
                "{} on {} lost a conflict and {} still writes there, so new commits go to a conflict copy; \
                 `pickbox status` there says where they are and how to keep them",
                databases(losers.len()),
                self.name,
                used_by(losers.iter().filter_map(|loser| loser.user.as_ref()))
            );
            alarms.push(Alarm::new(ProblemKind::DivertedCommits, text));
        }
        waiting.splice(0..0, losers.iter().take(NAMED_MAX).map(Loser::line));
        let now_ms = self.clock.now_ms;
        // A short wait for a transaction is normal, so only an overdue one is reported. The rename of a loser waits for
        // its programs too, but that has its own alarm with other advice.
        let is_loser = |id: &LocalId| losers.iter().any(|loser| loser.id == *id);
        let overdue = self
            .databases
            .waiting
            .iter()
            .filter(|(id, change)| change.is_overdue(now_ms) && !is_loser(id));
        if let count @ 1.. = overdue.clone().count() {
            let text = format!(
                "{} on {} cannot be updated while in use by {}, so this host has old data; `pickbox status` there \
                 names the files and the processes",
                databases(count),
                self.name,
                used_by(overdue.filter_map(|(_, change)| change.user()))
            );
            alarms.push(Alarm::new(ProblemKind::DatabaseInUse, text));
        }
        Ok(())
    }

    /// The number of databases in use whose file lacks a change of the log.
    pub(in crate::engine) fn stale_databases(&self) -> Result<usize, Fatal> {
        let mut count = 0;
        for id in self.databases.in_use() {
            // `is_awaited`: a change waits for its programs. That may be the move of a directory above it, which
            // `lacks_since` misses if the database's own record is unchanged. A change that has not been tried for a
            // while (`is_over`) does not count: a later entry may have made it unnecessary.
            let is_awaited = self
                .databases
                .waiting
                .get(&id)
                .is_some_and(|change| !change.is_over(self.clock.now_ms));
            // `lacks_since` finds the changes that are still queued, or wait for something other than a program.
            count += usize::from(
                is_awaited
                    || self.file_of(id)?.is_some_and(|file| self.lacks_since(file).is_some()),
            );
        }
        Ok(count)
    }

    /// A sentence for each database of which a read-only connection keeps an old version. A [fence](super::fences)
    /// is such a replaced file, which this node keeps locked.
    pub(in crate::engine) fn database_notices(&self) -> impl Iterator<Item = String> + '_ {
        self.databases.fences.stale().into_iter().take(NAMED_MAX).map(|path| {
            format!(
                "{path}: a program has an old version of this SQLite database open for reading only, and does not \
                 see newer commits. Make it connect again, or use `PRAGMA query_only` instead of mode=ro"
            )
        })
    }

    /// The alarm about databases of which no copy has succeeded for too long.
    fn uncopied_alarm(&self) -> Option<Alarm> {
        let overdue = self.databases.overdue(self.clock.now_ms);
        // Failures are remembered until a copy succeeds. They do not matter if the row has nothing to send any more.
        let count = overdue.filter(|id| self.pending.reason(*id).is_some()).count();
        let text = format!(
            "{} on {} could not be copied for over 30 s, so other hosts have old data; `pickbox status` there names \
             the files. If a program commits without a pause, switch to WAL mode with `PRAGMA journal_mode=WAL`",
            databases(count),
            self.name
        );
        (count > 0).then(|| Alarm::new(ProblemKind::StaleDatabase, text))
    }

    /// The databases that the log has made conflict copies, and that keep their names here because they are open.
    fn losers_in_use(&mut self) -> Result<Vec<Loser>, Fatal> {
        let mut losers = Vec::new();
        // A row that is neither copied nor awaited (`in_use`) has shown no sign of a program, and is not opened for
        // this check.
        for id in self.databases.in_use() {
            // Without `conflict_of`, a user's rename on another host would be reported as a lost conflict.
            if let Some(file) = self.file_of(id)?
                && self.index.record(file)?.is_some_and(|record| record.conflict_of.is_some())
                && let Some((path, copy)) = self.path_of_row(id)?.zip(self.index.path_of(file)?)
                && let Some(row) = self.row(id)?
                // Once it has the name of the copy here too, users can see where its commits go.
                && path != copy
                // If it cannot be opened, nothing shows a writer, and the advice to stop one could be false. An overdue
                // wait of its rename is then reported as `DatabaseInUse`.
                && let Some((dir, database)) = self.open_database(&row).present()
                // Without a connection that can write, no commits are diverted.
                && !matches!(database.state(&dir).programs, Programs::Absent | Programs::ReadOnly)
            {
                losers.push(Loser { id, path, copy, user: user_of(&dir, &database.name) });
            }
        }
        Ok(losers)
    }
}

/// A database that has lost a conflict while a program was using it.
#[derive(Debug)]
struct Loser {
    id: LocalId,
    path: RelPath,
    /// Its path on the other hosts.
    copy: RelPath,
    user: Option<String>,
}

impl Loser {
    /// The advice says `--take theirs` because that means the conflict copy, which has the rows of this host.
    fn line(&self) -> String {
        let Self { path, copy, user, .. } = self;
        format!(
            "{path}: another host's version has won a conflict. The rows of this host, and all that {} commits \
             from now on, are replicated as {copy}. To keep them, stop the program, run `pickbox flush` and \
             `pickbox resolve {} --take theirs` at the top of the folder, and start it again",
            used_by(user.iter()),
            shell_word(format!("./{path}"))
        )
    }
}
