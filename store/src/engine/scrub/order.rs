//! Scrubs that an admin orders, and what `fsck` checks of the engine's own state.
//!
//! In a *scrub* the content worker reads the files, to find those that the disk has corrupted (*rotten* files). `fsck`
//! is a scrub that also checks the index, staging and quarantine, and then compares the folder with the log. The report
//! joins the worker's findings and the engine's.

use pickbox_types::moment_scope::is_marker;
use pickbox_types::requests::Answer;
use pickbox_types::scrub::{Findings, ScrubKind, ScrubReport};

use super::Scrubs;
use super::folder_check::FolderCheck;
use crate::contents::ContentCommand;
use crate::engine::clients::explain::PendingItem;
use crate::engine::databases::late_writes::parse_kept_wal;
use crate::engine::disk::state_dir::names_in;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::staged::content_of_whole;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::index::recompute;
use crate::placed::LocalId;

impl Engine {
    /// Begins a scrub, unless one is running that checks as much.
    pub(in crate::engine) fn order_scrub(&mut self, kind: ScrubKind) -> Result<Answer, Fatal> {
        if let Some(why) = self.why_no_scrub() {
            return Ok(Answer::Blocked(why));
        }
        // The comparison is the last part of an `fsck`, which checks the most. The worker's report is done by then.
        let is_comparing = self.scrubs.folder_check.is_some();
        let is_running =
            self.scrubs.ordered.as_ref().is_some_and(|report| !report.done && report.kind >= kind);
        // A second order joins the first, since beginning again would drop the findings that its client waits for. A
        // running scrub that checks less is replaced, or an `fsck` would report success without its checks.
        if !is_comparing && !is_running {
            // The worker reads committed rows.
            self.index.commit()?;
            self.scrubs.ordered = Some(ScrubReport { kind, ..ScrubReport::default() });
            self.scrubs.repaired = Findings::default();
            self.scrubs.problems = Findings::default();
            self.scrubs.skipped = 0;
            self.out.push_back(Outgoing::Content(ContentCommand::Scrub(kind)));
        }
        Ok(Answer::Scrubbing)
    }

    /// Why the folder cannot be checked now.
    pub(super) fn why_no_scrub(&self) -> Option<String> {
        self.gates().check(Activity::Scrub).err().map(|halt| self.halt_line(halt))
    }

    /// The worker tells how far it is.
    pub(in crate::engine) fn scrubbed(&mut self, mut report: ScrubReport) -> Result<(), Fatal> {
        // The report is of a scrub that a more thorough one has replaced.
        if self.scrubs.ordered.as_ref().is_none_or(|ordered| ordered.kind != report.kind) {
            return Ok(());
        }
        if report.done && report.kind == ScrubKind::Fsck {
            self.check_references(&mut report.problems)?;
            self.check_orphans(&mut report)?;
            self.scrubs.folder_check = Some(FolderCheck::new(self.clock.now_ms));
        }
        self.scrubs.ordered = Some(report);
        Ok(())
    }

    /// The last ordered scrub. It is done once the folder is compared, and each rotten file is repaired or its content
    /// could not be fetched.
    pub(in crate::engine) fn scrub_report(&self) -> Option<ScrubReport> {
        let mut report = self.scrubs.ordered.clone()?;
        report.repaired.merge(self.scrubs.repaired.clone());
        report.problems.merge(self.scrubs.problems.clone());
        let failed = self.beyond_repair().map(|sentence| report.problems.add(sentence)).count();
        // The worker's reading and the comparison of the folder both skip a file that is changing, so the sum would
        // count it twice.
        report.skipped = report.skipped.max(self.scrubs.skipped);
        let Scrubs { rotten, suspects, versions, folder_check, .. } = &self.scrubs;
        // `failed` counts only rotten files, each at most once. So the numbers are equal when all of those are given up
        // for now, and no suspect or damaged old version is left to decide or to fetch.
        report.done &=
            failed == rotten.len() + suspects.len() + versions.len() && folder_check.is_none();
        Some(report)
    }

    /// Checks that the records of the index add up to its stored digest and counts, and reports the files whose
    /// contents cannot be fetched.
    fn check_references(&self, problems: &mut Findings) -> Result<(), Fatal> {
        let sums = recompute(&self.index)?;
        let counts = self.index.counts();
        // Each record has one name, each file one entry in the table of contents, and each conflict one copy.
        let stored =
            (self.index.digest(), counts, counts.records(), counts.files, counts.conflicts);
        if (sums.digest, sums.counts, sums.names, sums.contents, sums.copies) != stored {
            problems.add(
                "the records in the index do not match its digest: restart pickboxd once \
                 with --rejoin"
                    .to_owned(),
            );
        }
        for content in self.contents.transfers.missing().collect::<Vec<_>>() {
            for id in self.inbound.stuck.waiting_for(content) {
                let path = self.path_of_item(PendingItem::File(id))?;
                problems.add(format!("{path}: {}", self.contents.transfers.why_missing(content)));
            }
        }
        Ok(())
    }

    /// Reports the entries of staging and quarantine that nothing accounts for. Between two passes, staging should have
    /// only the worker's files, and each file in quarantine should have a row.
    fn check_orphans(&self, report: &mut ScrubReport) -> Result<(), Fatal> {
        for name in names_in(&self.disk.staging)? {
            // Temporary files and complete contents.
            let is_the_workers =
                name.as_bytes().starts_with(b"t.") || content_of_whole(&name).is_some();
            // A write into a database may be reading the file, and a *stranded* one waits for another try to move it to
            // quarantine.
            // The report would invite the admin to remove a file that is in use, or has an edit.
            if !is_the_workers
                && !self.inbound.database_writes.reads(&name)
                && !self.inbound.stranded.contains_key(&name)
            {
                report.add_orphan("staging", &name);
            }
        }
        for name in names_in(&self.disk.quarantine)? {
            // An *unclaimed* file is known, and gets its row when it can be examined. Write-ahead logs of replaced
            // databases, and markers, never have rows. A write to a marker shows the watcher, among its events, the
            // moment at which a database was copied.
            if self.row_at(LocalId::QUARANTINE, &name)?.is_none()
                && !self.inbound.unclaimed.contains(&name)
                && parse_kept_wal(&name).is_none()
                && !is_marker(&name)
            {
                report.add_orphan("quarantine", &name);
            }
        }
        Ok(())
    }
}
