//! Reports the refs that were lost with a version of `tables.list`.
//!
//! In a git repository with reftable, that list names the *tables* which hold the refs. If two hosts change refs at
//! once, one list loses the conflict.
//!
//! The tables of the losing list stay in the repository, where git ignores them. They have the lost updates, so the
//! report lasts until these are recovered or the tables are deleted.

use pickbox_support::terminal::shell_word;
use pickbox_types::alarm::Alarm;
use pickbox_types::name::RelPath;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::record::FileId;
use pickbox_types::reftable::{self, Recovery};

use super::reading::named;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Repositories in one report.
const REPOSITORIES_MAX: usize = 8;
/// Refs in the command for one repository. The next report has the rest.
const REFS_MAX: usize = 32;
/// Entries of a directory of tables that are looked at, in the order of their names. This bounds the work of a
/// `status`. Lost tables beyond it stay, but are not reported until earlier ones have gone.
const TABLES_MAX: usize = 1_024;

/// Any user of the host may read alarms, so this one names no repository.
const ALARM: &str = "branches or tags of a git repository were lost, because two hosts changed its refs at the same \
    time and it stores them in the reftable format. The commits still exist. The `waiting` lines of `pickbox status` \
    show the commands that recover them. Run them soon, since `git gc` deletes such commits after two weeks. To prevent this, write to such a \
    repository on one host at a time";

impl Engine {
    /// Adds an alarm if refs are lost, and a line for each repository that says how to recover them.
    pub(in crate::engine) fn report_lost_refs(
        &mut self,
        alarms: &mut Vec<Alarm>,
        waiting: &mut Vec<String>,
    ) -> Result<(), Fatal> {
        self.lost_lists.catch_up(&self.index)?;
        let mut lines = Vec::new();
        for list in self.lost_lists.lists() {
            if lines.len() < REPOSITORIES_MAX {
                lines.extend(self.lost_refs_line(list)?);
            }
        }
        if !lines.is_empty() {
            alarms.push(Alarm::new(ProblemKind::LostRefs, ALARM));
        }
        waiting.extend(lines);
        Ok(())
    }

    /// The advice for the repository of a list; `None` if it has nothing to recover, or cannot be read now.
    fn lost_refs_line(&self, list: FileId) -> Result<Option<String>, Fatal> {
        let Some(record) = self.index.record(list)? else { return Ok(None) };
        let Some(directory) = self.index.path_of(record.parent)? else { return Ok(None) };
        let Some(bytes) = self.read_of_git(&directory, &named(reftable::LIST)) else {
            return Ok(None);
        };
        let listed: Vec<_> = reftable::tables(&bytes).collect();
        let updates = |name: &_| reftable::updates(&self.read_of_git(&directory, name)?);
        let mut dropped = Vec::new();
        let mut tables = Vec::new();
        for (name, id) in self.index.children(record.parent, None, TABLES_MAX)? {
            // A table counts if the present list does not name it, and a lost list brought it. The updates of a listed
            // table are in force, and the advice to remove it would destroy refs. An unlisted one that no lost list
            // brought is new or was merged, and has lost nothing.
            if reftable::is_table(&name)
                && !listed.contains(&name)
                && let Some(table) = self.index.record(id)?
                // It finds a lost list that the table's author wrote no earlier than the table. `common` is the last
                // update index that this list shares with the winner.
                && let Some(common) = self.lost_lists.common_update(list, &table)
                // The advice cannot recover the refs of a table that cannot be read, so it must not remove that. A
                // later report has them, or that of another host.
                && let Some(all) = updates(&name)
            {
                // Up to `common`, a merged table only repeats what both lists had. Recovering that would set refs back.
                let later = all.into_iter().filter(|update| update.index > common);
                dropped.extend(later.map(|update| (common, update)));
                tables.push(directory.join(&name));
            }
        }
        if dropped.is_empty() {
            return Ok(None);
        }
        // The lost updates are compared with the present refs, which takes all listed tables. If one is missing, git
        // may be merging tables just now, and the next report has the answer.
        let Some(stack) = listed.iter().map(updates).collect::<Option<Vec<_>>>() else {
            return Ok(None);
        };
        let steps = reftable::recoveries(stack.concat(), dropped);
        let repository = directory.split().map_or_default(|(above, _)| above);
        // No step is left if the present refs already have the lost updates. The alarm then ends by itself.
        Ok((!steps.is_empty()).then(|| advice(&repository, &steps, &tables)))
    }
}

/// The line with the commands that recover the refs, and then remove the lost tables, which ends the report.
fn advice(repository: &RelPath, steps: &[Recovery], tables: &[RelPath]) -> String {
    let word = |path: &RelPath| shell_word([b"./", path.as_bytes()].concat());
    let command = |Recovery { name, id, old }: &Recovery| {
        let name = shell_word(name);
        let old = shell_word(old);
        format!("git --git-dir={} update-ref {name} {id} {old}", word(repository))
    };
    let mut commands: Vec<_> = steps.iter().take(REFS_MAX).map(command).collect();
    // The tables are the only record of the refs that this command leaves out, so they go only with the last one.
    if steps.len() <= REFS_MAX {
        let remove = |table| format!("pickbox rm {}", shell_word(format!("./{table}")));
        commands.extend(tables.iter().map(remove));
    }
    let what = if steps.len() == 1 { "update of a ref was" } else { "updates of refs were" };
    format!(
        "{repository}: {} {what} lost in a conflict. To recover, run this on one host, at the top of the \
         folder: `{}`",
        steps.len(),
        commands.join(" && ")
    )
}
