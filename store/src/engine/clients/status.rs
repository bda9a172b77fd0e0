//! The store's part of `pickbox status`: figures, alarms and the changes that wait.
//!
//! Any user of the host may read the alarms, so they name no files. The paths go into the `waiting` lines.

use pickbox_raft_core::members::Members;
use pickbox_types::alarm::Alarm;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::status::BusyFile;
use pickbox_types::transfers::TransferLine;
use pickbox_types::why::Reason;
use pickbox_types::writers::WriterStatus;

use crate::contents::{TransferProgress, TransferSubject};
use crate::engine::clients::explain::CHECKED_MAX;
use crate::engine::deletions::held_deletions::alarm;
use crate::engine::disk::long_lists::long_list_advice;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Halt;
use crate::engine::mounts::covered;
use crate::engine::outbound::in_flight::Flight;
use crate::engine::pending::explanation::{Explanation, HealthRule};
use crate::engine::ports::{HoldLine, StoreStatus};
use crate::engine::state::Engine;

/// Waiting changes that STATUS names.
const NAMED_MAX: usize = 8;
/// Transfers that STATUS names.
const TRANSFERS_MAX: usize = 64;

impl Engine {
    /// Changes of this folder, and writes of clients, that are not in the log yet. Zero must mean that the log has
    /// everything but what awaits a person.
    fn undecided(&self) -> usize {
        let flights = self.outbound.in_flight.iter().flat_map(|in_flight| &in_flight.flights);
        // Rows with pending work, except those that are held, refused, or wait for an operator.
        self.pending.active_count()
            // Rows of holds that a person has decided, until the decision is carried out.
            + self.decided_count()
            + self.cuts.pending_count()
            // Work without a pending row: files sent as a copy and not compared again, restores after a rejection,
            // times of directories, and the removal of ignored files from the tree.
            + self.other_outgoing().count()
            // Rows that are in flight are counted above. `Api` is a client's write. `Forgotten` is an operation whose
            // outcome no row or client awaits, such as the time of a directory; the log lacks it all the same.
            + flights.filter(|flight| matches!(flight, Flight::Api(_) | Flight::Forgotten)).count()
            + self.outbound.api_writes.len()
            // Files that placing has moved out of the folder, and that have no row yet. They may hold edits.
            + self.inbound.rowless_count()
            // Before the first scan, or while the content of an ignore file is missing, there may be unknown changes.
            + usize::from(!self.has_scanned())
            + usize::from(self.misses_rules())
    }

    /// The rows about which a person has yet to decide.
    fn awaiting_person(&self) -> usize {
        // The rows of a decided hold stay held until the decision is carried out, but need no person any more. An
        // operator decides about the files that were in the folder before the node joined, and differ from the log.
        self.pending.held_count() - self.decided_count() + self.pending.awaiting_operator_count()
    }

    /// The part of the status that the store knows.
    pub(in crate::engine) fn store_status(&mut self) -> Result<StoreStatus, Fatal> {
        // Both lists are kept lazily, and might still name files that are settled and mounts that are gone.
        self.review_outdated()?;
        self.review_mounts()?;
        let mut waiting = self.waiting(NAMED_MAX)?;
        let ignoring = self.ignore_lines()?;
        let mut hook_statuses = self.hook_statuses();
        let missing_hooks = self.add_missing_hooks(&mut hook_statuses);
        let holds = self.holds()?;
        let services = self.service_progress()?;
        let mut alarms = self.alarms();
        let busiest = self.busiest_paths()?;
        let history_status = self.history_status()?;
        alarms.extend(self.history_alarms(&history_status));
        self.report_files(&mut alarms, &mut waiting)?;
        let unreleased = self.unreleased()?;
        if !unreleased.is_empty() {
            alarms.push(self.unreleased_alarm());
        }
        self.add_last_alarms(&mut alarms, &holds)?;
        let counts = self.index.counts();
        let history = self.disk.history.held();
        let notices = self.notices()?;
        // Counted among the unplaced and blocked files, so that a node that cannot follow the log never looks up to
        // date.
        let trouble = self.troubles().len();
        let wide = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        Ok(StoreStatus {
            applied: self.index.position().index,
            placed: self.placed_index(),
            digest: self.index.digest().to_string(),
            records: counts.records(),
            conflicts: counts.conflicts,
            undecided: wide(self.undecided()),
            stale_databases: wide(self.stale_databases()?),
            databases_awaiting_close: wide(self.databases.awaiting_close(self.clock.now_ms)),
            hindered: self.hindered()?,
            unreleased,
            unplaced: wide(self.inbound.unplaced.all().len() + trouble),
            blocked: wide(self.inbound.stuck.blocked().len() + trouble),
            waiting,
            recovered: self.lifecycle.recovered,
            left_out: wide(self.sightings.left_out.len()),
            ignoring,
            notices,
            held: wide(self.awaiting_person()),
            alarms,
            holds,
            busiest,
            // For clients, "live" means that the start is complete. That is later than `is_live`.
            live: self.has_scanned(),
            folder: self.folder_condition(),
            disk: self.disk(),
            late: self.late()?,
            counters: self.metrics.counters,
            spread: self.metrics.latency.spread,
            rules: self.rules(),
            wall_ms: self.wall_now_ms(),
            transfers: self.transfer_lines()?,
            transferred: self.contents.transfers.counts,
            history_versions: history.objects,
            history_bytes: history.bytes,
            forgetting: self.forget_progress(),
            history: history_status,
            rotten: self.scrubs.found(),
            scrub: self.scrub_report(),
            hooks: hook_statuses,
            missing_hooks,
            mirrors: self.mirror_statuses(),
            writers: self.writer_statuses(),
            service_details: self.index.services().details().clone(),
            services,
            mirror_contacts: self.clients.mirrors.contacts(self.clock.now_ms),
        })
    }

    /// Adds the alarms about ignore files, services, mounts and holds.
    fn add_last_alarms(
        &mut self,
        alarms: &mut Vec<Alarm>,
        holds: &[HoldLine],
    ) -> Result<(), Fatal> {
        // An ignore file cannot be decoded, so the new files below it are not sent.
        alarms.extend(self.undecodable_alarm());
        // Changes were undone here, because another host is the writer of their directory.
        alarms.extend(self.set_aside_alarm());
        // No reachable host has the last cut of a service.
        alarms.extend(self.stranded_alarms());
        // Cuts include open files in spite of a rule `open=skip`.
        alarms.extend(self.overridden_rule_alarm());
        // This host runs a service whose directory is not replicated, as when it is ignored.
        alarms.extend(self.unreplicated_alarm()?);
        if !self.mounts.hiding().is_empty() {
            alarms.push(covered::alarm(&self.name));
        }
        // Holds come last: there can be many, and a report to another node is cut short at its end.
        alarms.extend(holds.iter().map(hold_alarm));
        Ok(())
    }

    pub(in crate::engine) fn writer_statuses(&self) -> Vec<WriterStatus> {
        let index = &self.index;
        WriterStatus::all(index.rules(), index.locks(), index.services(), index.snapshots())
    }

    /// The large files under way, with names for their contents and nodes.
    fn transfer_lines(&self) -> Result<Vec<TransferLine>, Fatal> {
        let mut lines = Vec::new();
        for progress in self.contents.transfers.progress.iter().take(TRANSFERS_MAX) {
            let TransferProgress { subject, direction, peers, size, present, reused, rate } =
                progress.clone();
            let path = match subject {
                Some(TransferSubject::Path(path)) => Some(path),
                Some(TransferSubject::Content(content)) => {
                    let file = self.index.holders_of_content(content, 1)?.pop();
                    file.map_or(Ok(None), |file| self.index.path_of(file))?
                }
                None => None,
            };
            let nodes = peers.into_iter().map(|peer| self.member_name(peer)).collect();
            lines.push(TransferLine { path, direction, nodes, size, present, reused, rate });
        }
        Ok(lines)
    }

    /// Advice that does not affect the verdict.
    fn notices(&mut self) -> Result<Vec<String>, Fatal> {
        Ok(self
            .save_notices()?
            .into_iter()
            .chain(self.appender_notices()?)
            .chain(self.database_notices())
            .chain(self.roster_notice())
            .chain(self.attribute_notices())
            .chain(self.contents.transfers.notices(self.clock.now_ms))
            .collect())
    }

    /// Problems that a person has to solve.
    fn alarms(&self) -> Vec<Alarm> {
        // A halt that normally ends by itself, such as those of a start, has no alarm.
        let of_halt = |halt: Halt| Some(Alarm::new(halt.alarm()?, self.halt_line(halt)));
        let others = [
            (ProblemKind::DigestsDiffer, self.digest_trouble()),
            (ProblemKind::Joining, self.joining_alarm()),
            (ProblemKind::Stuck, self.progress_alarm()),
            (ProblemKind::Corrupt, self.rot_alarm()),
        ];
        let others = others.into_iter().filter_map(|(kind, text)| Some(Alarm::new(kind, text?)));
        self.gates().halts().filter_map(of_halt).chain(others).collect()
    }

    /// Adds the alarms whose files are named among the waiting ones.
    fn report_files(
        &mut self,
        alarms: &mut Vec<Alarm>,
        waiting: &mut Vec<String>,
    ) -> Result<(), Fatal> {
        self.report_long_lists(alarms, waiting)?;
        alarms.extend(self.account_alarms());
        // Files whose owners could not be corrected yet.
        waiting.extend(self.uncorrected_lines()?);
        // Updates of git refs that have lost a conflict.
        self.report_lost_refs(alarms, waiting)?;
        self.report_databases(alarms, waiting)
    }

    fn report_long_lists(
        &mut self,
        alarms: &mut Vec<Alarm>,
        waiting: &mut Vec<String>,
    ) -> Result<(), Fatal> {
        // Any user of the host may read alarms, so the names go with the waiting files.
        let long_lists = self.long_list_paths()?;
        if !long_lists.is_empty() {
            let text = format!(
                "some files on {} have an ACL that cannot be replicated; `pickbox status` \
                 there lists them in its `waiting` lines. For each of them, {}",
                self.name,
                long_list_advice()
            );
            alarms.push(Alarm::new(ProblemKind::LongAcl, text));
        }
        waiting.extend(
            long_lists.iter().map(|path| format!("{path}: its ACL is too long to be replicated")),
        );
        Ok(())
    }

    /// The files that cause the most traffic. Reports advise ignoring such a file, but must not do so for a database or
    /// a file of a service, whose data would then not be replicated.
    fn busiest_paths(&mut self) -> Result<Vec<BusyFile>, Fatal> {
        let mut all = Vec::new();
        for (path, bytes) in self.outbound.traffic.busiest.top(self.clock.now_ms) {
            // A writer rule with a lock is that of a service. Any of its files may belong to a database, whereas
            // `is_database` recognises only SQLite.
            let is_of_service = self
                .index
                .rules()
                .writers()
                .any(|(directory, writer)| writer.lock.is_some() && path.is_within(&directory));
            let may_be_database = is_of_service || self.is_database(self.resolve_local(&path)?)?;
            all.push(BusyFile { path, bytes, may_be_database });
        }
        Ok(all)
    }

    fn unreleased_alarm(&self) -> Alarm {
        let text = format!(
            "files on {} are not replicated although their ignore rule is gone or unknown, because they may be secrets: \
             release or keep them with the rule `unignore`",
            self.name
        );
        Alarm::new(ProblemKind::StillIgnored, text)
    }

    /// The alarm of a node that has not applied its own admission yet. It knows nothing of the hooks and services of
    /// the host that it replaces, so it would wrongly seem to lack nothing.
    fn joining_alarm(&self) -> Option<String> {
        // A founder needs no admission, so it gets no alarm even before it has applied any entry. For others, the entry
        // that gave out their id has raised `next_id` above it. `is_live` is only defensive: a live node has applied
        // the log up to the first entry of this run, which follows its admission.
        let is_admitted =
            self.is_live() || self.me == Members::FOUNDER || self.index.members().next_id > self.me;
        (!is_admitted).then(|| {
            format!("{} is still loading the state of the cluster: no action is needed", self.name)
        })
    }

    /// The alarm about work that makes no progress. Any user of the host may read alarms, so it names no file.
    fn progress_alarm(&self) -> Option<String> {
        let count = self
            .items_outside_holds(CHECKED_MAX)
            .filter(|(_, why)| why.health == HealthRule::Alarm)
            .count();
        let files = if count == 1 { "file is" } else { "files are" };
        (count > 0).then(|| {
            format!(
                "{count} {files} stuck on {}: run `pickbox status` there; its `waiting` \
                 lines show the paths and what to do",
                self.name
            )
        })
    }

    /// Problems of the whole node that count as one blocked change each.
    fn troubles(&self) -> Vec<String> {
        let gates = self.gates();
        // A pause does not count, since it is wanted and has its alarm. Nor do the halts that end by themselves, or
        // `ExistingFiles`, whose files are pending themselves.
        let halts = gates.halts().filter(|halt| halt.counts_as_blocked());
        let mut lines: Vec<_> = halts.map(|halt| self.halt_line(halt)).collect();
        if !gates.halts().any(|halt| halt == Halt::Outvoted) {
            // A differing digest stops nothing here unless this node is outvoted, so no halt names it. It counts all
            // the same: the hosts disagree about the tree, and the line says where to look. If the node is outvoted,
            // the halt has the same line.
            lines.extend(self.digest_trouble());
        }
        lines
    }

    /// Names up to `limit` changes that wait, after the problems that stop them. Those that need a person come first.
    pub(in crate::engine) fn waiting(&self, limit: usize) -> Result<Vec<String>, Fatal> {
        let mut lines = self.troubles();
        let hiding = self.mounts.hiding();
        lines.extend(hiding.iter().take(limit).map(|point| format!("{point}: {}", covered::CAUSE)));
        // Corrupt files whose repair is not under way: no host has a sound copy, or the file is in use.
        lines.extend(self.beyond_repair().take(limit));
        let is_alarm = |why: &Explanation| why.health == HealthRule::Alarm;
        // Alarms are searched for much further than other work, so that a long queue does not hide them.
        let alarms = self.items_outside_holds(CHECKED_MAX).filter(|(_, why)| is_alarm(why));
        // Nothing is to be named twice. Alarms are listed above, and refused paths below, among those that are left
        // out. A hold has its own line, but `items_outside_holds` omits only the rows that have no other work. A held
        // row that also awaits a look, for example, still comes here as `Held` or `HeldOverwrite`. The rows of a
        // decided hold have the code `Weighed`, and are listed as ordinary work.
        let others = self.items_outside_holds(limit).filter(|(_, why)| {
            !is_alarm(why)
                && !matches!(
                    why.code,
                    Reason::Held(_) | Reason::HeldOverwrite(_) | Reason::Refused(_)
                )
        });
        let mut items: Vec<_> = alarms.take(limit).chain(others).collect();
        // A long queue of arriving files must not hide what waits in the other direction. `others` has up to `limit`
        // items of each direction, and the arriving ones come first.
        items.sort_by_key(|(_, why)| why.code == Reason::Placing && !is_alarm(why));
        for (item, why) in items.into_iter().take(limit) {
            lines.push(self.pending_line(item, &why)?);
        }
        // Mounts that hide files were named above.
        let left =
            self.sightings.left_out.iter().filter(|(path, _)| !hiding.contains(path)).take(limit);
        lines.extend(left.map(|(path, why)| format!("{path}: not replicated: {why}")));
        lines.truncate(limit);
        Ok(lines)
    }
}

fn hold_alarm(hold: &HoldLine) -> Alarm {
    Alarm { hold: Some(hold.id.clone()), ..Alarm::new(ProblemKind::Held, alarm(hold)) }
}
