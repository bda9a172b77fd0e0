//! What must hold after every pass. The engine's tests and the simulated folder check it; the daemon does not.
//!
//! The checks look for work that would be stuck or invisible: a difference between disk and log with nothing pending, a
//! wait that nothing will end, or reports (`status`, `why`, `flush`) that disagree about it.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::reconcile::{Decision, reconcile};
use pickbox_types::record::FileId;
use pickbox_types::why::Reason;

use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::gates::{Activity, Gates, Halt};
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::outbound::in_flight::Flight;
use crate::engine::pending::explanation::{Explanation, FlushRule, NextStep};
use crate::engine::pending::reason::{Blocker, Wait};
use crate::engine::reason_names;
use crate::engine::row_view::Actual;
use crate::engine::sightings::ignoring::exemption::Exemption;
use crate::engine::standstill::Standstill;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// With more pending items than this, the reports are not checked: that would take quadratic time. The search for
/// forgotten work reads only the first rows, up to this number.
const CHECKED_MAX: usize = 64;

/// Checks the records of pending work after each pass of one engine, and that `status`, `why` and `flush` agree about
/// each of them. It does not touch the disk. Most passes change little, so it remembers what it has checked.
#[derive(Debug, Default)]
pub struct InvariantCheck {
    inputs: Option<Inputs>,
    /// The items and lines of `status` that `why` has confirmed. Asking `why` again is skipped while a line stays the
    /// same.
    confirmed: Vec<(PendingItem, String)>,
    /// Whether the next step of a row needs a tick.
    needs_tick: bool,
    /// For how long nothing has changed.
    standstill: Standstill,
    /// The reasons to wait that began since [`Self::take_reasons`].
    reasons: Vec<&'static str>,
}

/// What the reports depend on. While none of it changes, they need not be checked again.
#[derive(Debug, PartialEq)]
struct Inputs {
    rows: Vec<(LocalId, Option<Wait>)>,
    files: Vec<(FileId, Option<WaitReason>)>,
    gates: Gates,
    /// A change without rows holds back the outbox like any other.
    is_in_flight: bool,
    applied: Index,
    row_changes: u64,
}

impl Inputs {
    /// The names of the reasons that `former` did not have.
    fn reasons_since(&self, former: Option<&Self>) -> Vec<&'static str> {
        let rows =
            self.rows.iter().filter(|row| former.is_none_or(|former| !former.rows.contains(row)));
        let files = self
            .files
            .iter()
            .filter(|file| former.is_none_or(|former| !former.files.contains(file)));
        let is_new =
            |halt: &Halt| former.is_none_or(|former| former.gates.halts().all(|old| old != *halt));
        rows.filter_map(|(_, wait)| wait.map(reason_names::of_row))
            .chain(files.map(|(_, why)| reason_names::of_file(why.as_ref())))
            .chain(self.gates.halts().filter(is_new).map(reason_names::of_halt))
            .collect()
    }
}

impl InvariantCheck {
    /// The name of a reason for each wait that began since the last call.
    pub fn take_reasons(&mut self) -> Vec<&'static str> {
        std::mem::take(&mut self.reasons)
    }

    /// Checks the engine after a pass.
    ///
    /// # Errors
    /// The invariant that is broken.
    pub fn after_turn(&mut self, engine: &Engine) -> Result<(), String> {
        let rows = engine.pending.ids().map(|id| (id, engine.pending.reason(id)));
        let files = engine
            .inbound
            .unplaced
            .all()
            .map(|(_, id)| (id, engine.inbound.stuck.get(id).cloned()));
        let inputs = Inputs {
            rows: rows.take(CHECKED_MAX + 1).collect(),
            files: files.take(CHECKED_MAX + 1).collect(),
            gates: engine.gates(),
            is_in_flight: engine.outbound.in_flight.is_some(),
            applied: engine.index.position().index,
            row_changes: engine.rows.change_count(),
        };
        if inputs.rows.len() + inputs.files.len() > CHECKED_MAX {
            return Ok(());
        }
        if self.inputs.as_ref() != Some(&inputs) {
            self.reasons.extend(inputs.reasons_since(self.inputs.as_ref()));
            self.inputs = Some(inputs);
            self.standstill = Standstill::default();
            engine.pending.check()?;
            let broken = self.broken_report(engine).map_err(|error| error.to_string())?;
            if let Some(broken) = broken.or_else(|| engine.broken_flight()) {
                return Err(broken);
            }
        }
        // An idle engine makes no ticks unless some part has a deadline.
        if self.needs_tick && engine.deadline().is_none() {
            return Err("nothing will wake the engine for the next step of a row".to_owned());
        }
        // Once nothing has changed for many ticks, this reports waits that form a circle, or wait for work that nobody
        // will do.
        self.standstill.check(engine)
    }

    /// Describes the first pending item about which the reports are wrong, if there is one.
    fn broken_report(&mut self, engine: &Engine) -> Result<Option<String>, Fatal> {
        let status = engine.waiting(usize::MAX)?;
        let confirmed = std::mem::take(&mut self.confirmed);
        self.needs_tick = false;
        for (item, why) in engine.pending_items(CHECKED_MAX) {
            let line = (item, engine.pending_line(item, &why)?);
            // `status` shows holds and refused changes elsewhere than in its list of waiting files.
            let has_own_place =
                matches!(why.code, Reason::Held(_) | Reason::HeldOverwrite(_) | Reason::Refused(_));
            let broken = if !has_own_place && !status.contains(&line.1) {
                Some("status does not list it")
            } else if !confirmed.contains(&line) && !engine.why_confirms(item, &why)? {
                Some("why says something else")
            } else if let PendingItem::Row(id) = item {
                self.needs_tick |= engine.needs_tick(id, &why);
                engine.broken_row(id, &why)?
            } else {
                None
            };
            if let Some(broken) = broken {
                return Ok(Some(format!("{line:?}: {broken}")));
            }
            self.confirmed.push(line);
        }
        Ok(None)
    }
}

impl Engine {
    /// Checks that work is pending for each row that differs from the log. Tests that write rows by hand break this
    /// for a moment. Returns the paths that are exempt because the engine takes them for ignored.
    ///
    /// # Errors
    /// A row without such work.
    pub fn check_nothing_is_forgotten(&self) -> Result<Vec<RelPath>, String> {
        let mut ignored = Vec::new();
        let forgotten =
            self.row_with_forgotten_work(&mut ignored).map_err(|error| error.to_string())?;
        forgotten.map_or(Ok(ignored), Err)
    }

    /// Describes the first row that needs work while none is pending. Paths that are exempt as ignored are added to
    /// `ignored`.
    fn row_with_forgotten_work(&self, ignored: &mut Vec<RelPath>) -> Result<Option<String>, Fatal> {
        // Until the first scan has ended, rows may be left to it without being pending.
        if !self.has_scanned() {
            return Ok(None);
        }
        for (id, _) in self.tables()?.page(None, CHECKED_MAX)? {
            let Some(row) = self.row(id)? else { continue };
            // If a directory above has left its place and is not marked as missing (awaited at a new place, and else
            // deleted), nothing will decide about this row. A row without `seen` is known to be gone, so it needs no
            // such decision.
            if let Some(lost) = self.abandoned_by(&row)?
                && row.seen.is_some()
            {
                return Ok(Some(format!("{id:?} is on the disk, but {lost:?} above it is gone")));
            }
            let Some(decision) = self.forgotten_work(id, &row)? else { continue };
            match self.exemption_of(id, &row)? {
                Some(Exemption::Ignored(path)) => ignored.push(path),
                // It is not known yet whether the row is ignored: the rules for its path are still being fetched or
                // renewed.
                Some(Exemption::RulesPending) => {}
                None => {
                    let path = self.shown_path(id)?;
                    return Ok(Some(format!(
                        "{id:?} ({path}) needs {decision}, and nothing is pending"
                    )));
                }
            }
        }
        Ok(None)
    }

    /// Checks that the rows that are marked as in flight are exactly those of the proposal in flight, or of the one
    /// that the former run left undecided. Any other row would wait for an outcome that never comes. The rows of a
    /// refused proposal do not count: they are compared anew at once, although it may yet commit.
    fn broken_flight(&self) -> Option<String> {
        let flights = self.outbound.in_flight.iter().flat_map(|in_flight| &in_flight.flights);
        let rows = flights.filter_map(|flight| match flight {
            // `Name` proposes only the rename of a row, whose content follows later.
            Flight::Row(row) | Flight::Name(row) => Some(row),
            // A client's write, or an operation whose outcome no row awaits, such as housekeeping or a part of a cut.
            Flight::Api(_) | Flight::Forgotten => None,
        });
        let former = self.outbound.former.iter().flat_map(|note| note.rows.iter().flatten());
        let proposed: BTreeSet<_> = rows.chain(former).map(|row| row.id).collect();
        let in_flight: BTreeSet<_> = self.pending.in_flight().collect();
        (proposed != in_flight)
            .then(|| format!("{proposed:?} are proposed, but {in_flight:?} are in flight"))
    }

    /// Whether `why` gives this explanation at the path under which `status` lists an item.
    fn why_confirms(&self, item: PendingItem, why: &Explanation) -> Result<bool, Fatal> {
        let path = self.path_of_item(item)?;
        // A file that the log has deleted may have no path any more, or one that leads to another file.
        let is_deleted =
            matches!(item, PendingItem::File(id) if self.index.resolve(&path)? != Some(id));
        // `why` adds the path that the work waits for, so `with_object` has to add it here too.
        Ok(is_deleted || self.pending_at(&path)?.contains(&self.with_object(item, why.clone())?))
    }

    /// What is wrong with a pending row, or with what a flush does about it.
    fn broken_row(&self, id: LocalId, why: &Explanation) -> Result<Option<&'static str>, Fatal> {
        let needs_person = matches!(why.next, NextStep::Action(_));
        let awaits_content = self.pending.reason(id) == Some(Wait::Queued(Some(Blocker::Content)));
        // The top of the folder has no row, and a row may be deleted while its change is in flight.
        let needs_row = id != LocalId::ROOT && !self.pending.is_in_flight(id);
        if needs_row && self.tables()?.shared(id)?.is_none() {
            return Ok(Some("it has no row"));
        }
        // Rows that form a cycle have no path. The test for the top is redundant, since that has no row.
        if let Some(row) = self.tables()?.shared(id)?
            && id != LocalId::ROOT
            && self.rows().is_within(row.parent, id)?
        {
            return Ok(Some("it is below itself"));
        }
        // A flush promises that the log has all local changes. It may leave one out only if that needs a person, such
        // as a held deletion, which its answer then names. `is_unsettled` leaves out a row that is only in quarantine,
        // which is not known to have a change.
        if self.pending.is_unsettled(id)
            && !needs_person
            && self.flush_rule(id) == FlushRule::Passes
        {
            return Ok(Some("a flush passes it, and no person is asked to act"));
        }
        // Only an offer brings a content to a majority, so without one the row would wait for ever.
        if awaits_content && !self.pending.is_offered(id) {
            return Ok(Some("it waits for a transfer that does not exist"));
        }
        Ok(None)
    }

    /// Whether only a tick can bring the next step of a row: it is promised within some time, and no event is on its
    /// way.
    fn needs_tick(&self, id: LocalId, why: &Explanation) -> bool {
        let awaits_event = match self.pending.reason(id) {
            // The log or the content worker will send an event.
            Some(Wait::InFlight | Wait::Offered | Wait::Queued(Some(Blocker::Content))) => true,
            // The outbox goes on when the proposal in flight has its outcome, or when the halt ends. Whatever ends a
            // halt has to wake the engine itself; that is not checked here.
            Some(Wait::Queued(_)) => {
                self.outbound.in_flight.is_some() || !self.may(Activity::Propose)
            }
            _ => false,
        };
        !awaits_event && matches!(why.next, NextStep::Within(_))
    }

    /// The step that a row needs although no work is pending for it or its file.
    fn forgotten_work(&self, id: LocalId, row: &Placed) -> Result<Option<String>, Fatal> {
        let is_unplaced =
            row.base.as_ref().is_some_and(|base| self.inbound.unplaced.since_of(base.id).is_some());
        // Only pending work takes a file out of quarantine, so none of the exemptions below applies to it.
        // A file that is queued to be placed leaves by that, so it needs no reason of its own.
        if row.parent == LocalId::QUARANTINE && !is_unplaced && self.pending.reason(id).is_none() {
            return Ok(Some("to leave quarantine".to_owned()));
        }
        // Two kinds of rows are compared later without being pending. Those of a service are compared by its next cut.
        // And when the row of a directory gets another file of the log as its base, or loses it, the rows below have
        // moved in the log's terms; they are compared before the next proposal. This check does not work out which rows
        // those are, so any such directory in `renamed` exempts all.
        let is_exempt = !self.sightings.renamed.is_empty()
            || self.path_of_row(id)?.is_some_and(|path| self.cuts.may_find_changes(&path));
        // The first scan may have failed to reach the row, and `status` then lists a path as left out. Again, any such
        // path exempts all rows. A row without a path is below a directory in quarantine, which is listed when it
        // returns.
        let is_unreached = !self.sightings.left_out.is_empty() || self.path_of_row(id)?.is_none();
        // A file that is queued to be placed, or a row with a reason to wait, is not forgotten.
        if is_exempt || is_unreached || is_unplaced || self.pending.reason(id).is_some() {
            return Ok(None);
        }
        let actual = match self.actual(row)? {
            Actual::Unread => return Ok(Some("to be read".to_owned())),
            other => other.known(),
        };
        let agreed = row.base.as_ref().map_or(Ok(None), |base| self.agreed(base.id))?;
        Ok(match reconcile(agreed.as_ref(), row.base.as_ref(), actual.as_ref()) {
            // `Forget` means that the file is gone on both sides, so there is nothing to send or place.
            Decision::Nothing | Decision::Forget => None,
            decision => Some(format!("{decision:?}")),
        })
    }
}
