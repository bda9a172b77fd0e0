//! What `status`, `fsck`, `why` and `wait` say about missing accounts and unfinished corrections.
//!
//! A *use* is one way in which files use an account of the log: as their owner with a certain number, or in their ACLs.
//! Its *verdict* is the result of the last look-up. A *correction* gives files the number that their account has now. A
//! *holder* is another account that has the files' number, perhaps the same one after a rename; only a person can tell.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::access_list::Principal;
use pickbox_types::alarm::Alarm;
use pickbox_types::name::RelPath;
use pickbox_types::owner::AccountKind;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::why::{PendingWork, Reason, errno_words};

use super::Owners;
use super::backlog::Delay;
use super::census::AccountUse;
use super::verdicts::Verdict;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Accounts, and files, that a report names.
const NAMED_MAX: usize = 6;
/// Uncorrected files that are compared with the path of a wait, which bounds the cost. With more, every path waits.
const CHECKED_MAX: usize = 256;
/// The time within which `why` says that a correction is tried.
const NEXT_STEP_MS: u64 = 1_000;

/// The name or number of an account, without the word "user" or "group".
fn bare(who: &Principal) -> String {
    match who {
        Principal::Name(name) => name.clone(),
        Principal::Number(id) => id.to_string(),
    }
}

/// What becomes of a use while its account is missing. `held` is the number that the files have on this disk. It is
/// root's if the log's number belongs to another account here.
fn effect(used: &AccountUse) -> String {
    match used {
        AccountUse::Owner { held: 0, .. } => "given to root".to_owned(),
        AccountUse::Owner { held, .. } => format!("kept as number {held}"),
        AccountUse::Listed { .. } => "with an ACL entry for it".to_owned(),
    }
}

/// Why another account has the files of a use, and how to settle that.
fn difference(used: &AccountUse, holder: &str) -> (String, String) {
    let (kind, who) = used.account();
    let flag = if kind == AccountKind::Group { "--group " } else { "" };
    let old = shell_word(bare(&who));
    let new = shell_word(holder);
    let (what, otherwise) = match used {
        AccountUse::Owner { .. } => ("files", "give them to the right account with chown"),
        AccountUse::Listed { .. } => ("ACL entries", "create the account, and it gets them back"),
    };
    (
        format!(
            "the {what} of the {kind} {} have the number of {}",
            bare(&who).escape_debug(),
            holder.escape_debug()
        ),
        format!(
            "if that is right, make the same change on all hosts, and run `pickbox rename-account {flag}{old} {new}`. Otherwise {otherwise}"
        ),
    )
}

impl Owners {
    /// Whether an account is missing although the setting `missing-account` does not excuse it.
    fn is_problem(&self, used: &AccountUse, verdict: &Verdict) -> bool {
        verdict.local.is_missing
            && !self.declared.iter().any(|declared| declared.covers(&used.account().1))
    }
}

impl Engine {
    /// The problems with accounts. Any user of the host may read them, so they name no file.
    pub(in crate::engine) fn account_alarms(&mut self) -> Vec<Alarm> {
        // This makes the look-ups that are due. Without it, the alarms could miss an account that has just come or
        // gone.
        self.review_accounts();
        let backlog = &self.disk.owners.backlog;
        let node = &self.name;
        let mut alarms = Vec::from_iter(self.missing_accounts_alarm());
        alarms.extend(self.changed_accounts_alarm());
        // A refused correction needs a person. Corrections that are merely under way (not tried yet, or to be repeated)
        // end by themselves, and are mentioned only if no other alarm about accounts keeps the status from looking
        // healthy.
        if backlog.uncorrected().any(|(_, delay)| matches!(delay, Delay::Failed(_))) {
            let text = format!(
                "the owners or ACLs of some files on {node} cannot be corrected: run `pickbox status` there; its \
                 `waiting` lines show the paths and what to do"
            );
            alarms.push(Alarm::new(ProblemKind::Stuck, text));
        } else if alarms.is_empty()
            && (backlog.has_untried() || backlog.uncorrected().next().is_some())
        {
            let text = format!(
                "the accounts of {node} have changed, and the owners and ACLs of its files are still being corrected"
            );
            alarms.push(Alarm::new(ProblemKind::AccountMissing, text));
        }
        alarms
    }

    /// The alarm for missing accounts whose numbers no other account has.
    fn missing_accounts_alarm(&self) -> Option<Alarm> {
        let owners = &self.disk.owners;
        let mut missing: BTreeMap<_, BTreeMap<String, u64>> = BTreeMap::new();
        let problems =
            owners.verdicts.all().filter(|(used, verdict)| owners.is_problem(used, verdict));
        // Those with a holder are in the other alarm: after a rename, creating the account would be the wrong advice.
        for (used, _) in problems.filter(|(_, verdict)| verdict.holder.is_none()) {
            let (kind, who) = used.account();
            // The census has the number of rows for each use. Verdicts exist only once there is one, so the `?` is only
            // defensive.
            *missing.entry((who, kind)).or_default().entry(effect(used)).or_default() +=
                owners.census.as_ref()?.count(used);
        }
        if missing.is_empty() {
            return None;
        }
        let mut parts = Vec::new();
        for ((who, kind), effects) in missing.iter().take(NAMED_MAX) {
            let words = |(effect, count): (&String, &u64)| {
                format!("{count} {} {effect}", if *count == 1 { "file" } else { "files" })
            };
            let effects: Vec<_> = effects.iter().map(words).collect();
            parts.push(format!("no {} ({})", who.lacked(*kind), effects.join(", ")));
        }
        if missing.len() > NAMED_MAX {
            parts.push(format!("and lacks {} more", missing.len() - NAMED_MAX));
        }
        let advice =
            self.account_advice(&missing.keys().take(NAMED_MAX).map(|(who, _)| who).collect());
        Some(Alarm::new(
            ProblemKind::AccountMissing,
            format!("{} has {}: {advice}", self.name, parts.join(", ")),
        ))
    }

    /// The alarm for missing accounts whose numbers another account has, which needs other advice.
    fn changed_accounts_alarm(&self) -> Option<Alarm> {
        let owners = &self.disk.owners;
        let mut parts = BTreeMap::new();
        for (used, verdict) in
            owners.verdicts.all().filter(|(used, verdict)| owners.is_problem(used, verdict))
        {
            if let Some(holder) = &verdict.holder {
                parts.entry(used.account()).or_insert_with(|| difference(used, holder));
            }
        }
        let parts =
            parts.values().take(NAMED_MAX).map(|(what, advice)| format!("{what}: {advice}"));
        let parts = parts.reduce(|all, next| format!("{all}; {next}"))?;
        Some(Alarm::new(
            ProblemKind::AccountMissing,
            format!("the accounts of {} have changed, so {parts}", self.name),
        ))
    }

    /// What to do about missing accounts. One that is only a number cannot be created.
    fn account_advice(&self, missing: &BTreeSet<&Principal>) -> String {
        let cure = if missing.iter().any(|who| matches!(who, Principal::Name(_))) {
            "create the account there, and it gets its files"
        } else {
            "give the files to an account with a name, or use --owners numeric for containers"
        };
        let flags: Vec<_> = missing
            .iter()
            .map(|who| format!("--missing-account {}", shell_word(bare(who))))
            .collect();
        format!(
            "{cure}. If it is meant to be missing, add it to the setting missing-account: run `pickbox setup {} {}` on {}, \
             or pass that flag to pickboxd",
            self.disk.folder.path().map_or("FOLDER".to_owned(), shell_path),
            flags.join(" "),
            self.name
        )
    }

    fn uncorrected_line(&self, id: LocalId, delay: Delay) -> Result<String, Fatal> {
        let why = match delay {
            Delay::Failed(errno) => format!("cannot be corrected: {}", errno_words(errno)),
            // The file is being changed, a look-up is open, or only the row lags behind. The daemon tries again itself.
            Delay::Busy | Delay::Unseen(_) => "is not corrected yet".to_owned(),
        };
        Ok(format!("{}: its owner or ACL {why}", self.shown_path(id)?))
    }

    /// The `waiting` lines of STATUS about files whose correction has to be repeated. Unlike alarms, those lines are
    /// not for every user of the host, so they may name files.
    pub(in crate::engine) fn uncorrected_lines(&self) -> Result<Vec<String>, Fatal> {
        let rows = self.disk.owners.backlog.uncorrected().take(NAMED_MAX);
        rows.map(|(id, delay)| self.uncorrected_line(id, delay)).collect()
    }

    /// Why programs cannot rely on the owners at, above and below a path yet. A missing account is no such reason,
    /// since it may never come.
    pub(in crate::engine) fn awaited_correction(
        &self,
        path: &RelPath,
    ) -> Result<Option<String>, Fatal> {
        let Owners { backlog, verdicts, .. } = &self.disk.owners;
        let node = &self.name;
        // Look-ups after a change of accounts are still open, and may show that owners are wrong. A service that
        // started now could be locked out of its files. This delay ends after a moment even without an answer.
        if verdicts.delays_waits(self.clock.now_ms) {
            return Ok(Some(format!("{node} is looking up the accounts of its files")));
        }
        // Until the search is over, it is unknown which files are wrong, so every path waits.
        if backlog.has_untried() {
            let halt = self.gates().check(Activity::Place).err();
            let cause = halt.map_or_default(|halt| format!(", because {}", halt.cause()));
            return Ok(Some(format!(
                "{node} has not corrected the owners of its files yet{cause}"
            )));
        }
        for (count, (id, delay)) in backlog.uncorrected().enumerate() {
            // A file whose correction has to be repeated delays only the paths that it concerns. But a path through a
            // symlink can mean any file, and beyond the limit the rest is not compared.
            // Letting such a wait pass would start a program on files that it may not be allowed to open.
            if count == CHECKED_MAX
                || self.shown_path(id)?.overlaps(path)
                || self.has_symlink(path)?
            {
                return Ok(Some(format!("on {node}, {}", self.uncorrected_line(id, delay)?)));
            }
        }
        Ok(None)
    }

    /// What `why` says about the accounts of a row.
    pub(in crate::engine) fn account_work(&self, id: LocalId) -> Result<Vec<PendingWork>, Fatal> {
        let owners = &self.disk.owners;
        let mut work = Vec::new();
        for used in self.row(id)?.iter().flat_map(|row| owners.uses(row)) {
            let (kind, who) = used.account();
            let (text, action) = match owners.verdicts.get(&used) {
                // The files have another number than they should. The daemon corrects that itself, so a person gets no
                // advice yet.
                Some(verdict) if verdict.is_wrong => (
                    format!("it is not corrected yet for the {kind} {}", bare(&who).escape_debug()),
                    None,
                ),
                Some(verdict @ Verdict { holder: Some(holder), .. })
                    if owners.is_problem(&used, verdict) =>
                {
                    let (what, advice) = difference(&used, holder);
                    (format!("on {}, {what}", self.name), Some(advice))
                }
                Some(verdict) if owners.is_problem(&used, verdict) => (
                    format!("{} has no {} (a file {})", self.name, who.lacked(kind), effect(&used)),
                    Some(self.account_advice(&BTreeSet::from([&who]))),
                ),
                _ => continue,
            };
            // Pending work has either an action for a person or the time of its next step.
            let next_step_ms = action.is_none().then_some(NEXT_STEP_MS);
            work.push(PendingWork {
                reason: Reason::Content(text.clone()),
                text,
                next_step_ms,
                action,
            });
        }
        Ok(work)
    }
}
