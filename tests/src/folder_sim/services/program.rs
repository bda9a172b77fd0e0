//! The service, and the guard that ends it by a deadline.

use std::cell::Cell;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::rc::Rc;
use std::time::Duration;

use pickbox_fs::simulated::user::Open;
use pickbox_supervisor::machine::{Progress, Time};
use pickbox_types::content_id::ContentId;

use super::TOP;
use super::cuts::{CutJudge, Freezer, Workload};
use super::ledger::Ledger;
use crate::folder_sim::people::{Shared, lock};
use crate::folder_sim::world::World;

/// Statuses as `wait` reports them.
const SUCCESS: i32 = 0;
const FAILURE: i32 = 1 << 8;
const KILLED: i32 = 9;

/// The file that each write replaces, in a run without a journal.
const LATEST: &str = "latest";
/// The file that stays open in some runs.
const JOURNAL: &str = "journal";

/// A run of the service, as its supervisor and its guard see it.
#[derive(Default)]
pub(super) struct Job {
    /// The time between the guard's SIGTERM and its SIGKILL.
    grace: Duration,
    /// The time of that SIGKILL; `None` before the start.
    deadline: Cell<Option<Time>>,
    is_terminated: Cell<bool>,
    /// Whether it neither works nor obeys SIGTERM.
    is_hung: Cell<bool>,
    progress: Cell<Progress>,
    status: Cell<Option<ExitStatus>>,
    pub(super) freezer: Shared<Freezer>,
}

impl Job {
    pub(super) fn under_lock(ttl: Duration, freezer: Shared<Freezer>) -> Self {
        Self { grace: ttl / 10, freezer, ..Self::default() }
    }

    /// Returns whether there is enough time to start.
    pub(super) fn start(&self, now: Time, deadline: Time) -> bool {
        now + self.grace < deadline && self.move_deadline(now, deadline)
    }

    /// Returns whether the service may go on. A guard that has acted takes no more orders.
    pub(super) fn move_deadline(&self, now: Time, deadline: Time) -> bool {
        if !self.is_overdue(now) {
            self.deadline.set(Some(deadline));
        }
        !self.is_overdue(now)
    }

    fn is_overdue(&self, now: Time) -> bool {
        self.deadline.get().is_some_and(|deadline| now + self.grace >= deadline)
    }

    pub(super) fn terminate(&self) {
        self.is_terminated.set(true);
    }

    pub(super) fn is_terminated(&self) -> bool {
        self.is_terminated.get()
    }

    pub(super) fn set_maintenance(&self, is_in_maintenance: bool) {
        self.progress.set(Progress { is_in_maintenance, ..self.progress() });
    }

    pub(super) fn set_hung(&self, is_hung: bool) {
        self.is_hung.set(is_hung);
    }

    /// Whether it answers; `None` while it is paused.
    pub(super) fn answers(&self) -> Option<bool> {
        let is_well = self.is_running() && self.progress().has_started && !self.is_hung.get();
        (!lock(&self.freezer).is_frozen()).then_some(is_well)
    }

    /// Sends SIGTERM now, and SIGKILL after the grace.
    pub(super) fn end_soon(&self, now: Time) {
        self.deadline.set(self.deadline.get().map(|deadline| deadline.min(now + self.grace)));
    }

    pub(super) fn is_running(&self) -> bool {
        self.deadline.get().is_some() && self.status().is_none()
    }

    pub(super) fn status(&self) -> Option<ExitStatus> {
        self.status.get()
    }

    pub(super) fn progress(&self) -> Progress {
        self.progress.get()
    }

    fn exit(&self, status: i32) {
        self.status.set(Some(ExitStatus::from_raw(status)));
    }
}

/// The process of the service. It writes numbered files until it ends.
pub(super) struct Program {
    pub(super) at: usize,
    pub(super) job: Rc<Job>,
    pub(super) started: Time,
    write_at: Time,
    /// When it exits, once it has got SIGTERM.
    exit_at: Option<Time>,
    journal: Option<Open>,
    /// It takes the place of the journal in a seed with cuts.
    pub(super) workload: Option<Shared<Workload>>,
    /// Whether it has nothing to do until it is stopped.
    pub(super) is_idle: bool,
}

impl Program {
    pub(super) fn start(
        world: &mut World,
        at: usize,
        job: Rc<Job>,
        ledger: &mut Ledger,
        cuts: Option<&CutJudge>,
    ) -> Result<Self, String> {
        let mut journal = None;
        if cuts.is_none() && world.random.per_mille(300) {
            let path = format!("{TOP}/{JOURNAL}");
            ledger.note_write(JOURNAL, &world.user_writes(at, &path, false)?);
            journal = Some(world.hosts[at].fs.open(&path).map_err(|errno| errno.to_string())?);
        }
        Ok(Self {
            at,
            workload: cuts.map(|judge| Workload::start(world, at, job.freezer.clone(), judge)),
            is_idle: false,
            job,
            started: world.now(),
            write_at: world.within(2),
            exit_at: None,
            journal,
        })
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.exit_at.is_some()
    }

    pub(super) fn step(&mut self, world: &mut World, ledger: &mut Ledger) -> Result<(), String> {
        let now = world.now();
        self.workload.iter().for_each(|it| lock(it).run_disk(&mut world.report.tally));
        if self.job.deadline.get().is_some_and(|deadline| now >= deadline) {
            self.job.exit(KILLED);
        }
        if !self.job.is_running() || self.job.is_hung.get() || lock(&self.job.freezer).is_frozen() {
            return Ok(());
        }
        if !self.is_stopping() && (self.job.is_terminated.get() || self.job.is_overdue(now)) {
            let seconds = world.random.pick(&[0, 1, 4, 4, 20]).unwrap_or(0);
            self.exit_at = Some(world.within(seconds));
        }
        let exits = self.exit_at.is_some_and(|at| now >= at);
        if self.is_idle && !exits {
            return Ok(());
        }
        self.workload.iter().for_each(|it| lock(it).step(&mut world.report.tally));
        if exits || now >= self.write_at {
            let is_large = world.random.per_mille(if exits { 500 } else { 150 });
            self.write(world, ledger, is_large)?;
            self.job.progress.set(Progress { has_started: true, ..self.job.progress() });
            self.write_at = world.within(8);
        }
        if exits {
            self.job.exit(SUCCESS);
        }
        Ok(())
    }

    /// Makes a change to the directory, unless the service is paused.
    fn change<T>(&self, make: impl FnOnce() -> T) -> Option<T> {
        if lock(&self.job.freezer).is_frozen() {
            return None;
        }
        self.workload.iter().for_each(|it| lock(it).before_change());
        let result = make();
        self.workload.iter().for_each(|it| lock(it).after_change());
        Some(result)
    }

    pub(super) fn write(
        &self,
        world: &mut World,
        ledger: &mut Ledger,
        is_large: bool,
    ) -> Result<(), String> {
        self.change(|| self.write_next(world, ledger, is_large)).unwrap_or(Ok(()))
    }

    fn write_next(
        &self,
        world: &mut World,
        ledger: &mut Ledger,
        is_large: bool,
    ) -> Result<(), String> {
        let name = ledger.next_number().to_string();
        let text = world.user_writes(self.at, &format!("{TOP}/{name}"), is_large)?;
        ledger.note_write(&name, &text);
        // Even a write that a takeover leaves behind must stay on some disk.
        lock(&world.written).kept.insert(ContentId::of(&text), (self.at, name.clone()));
        if let Some(journal) = &self.journal {
            let text = journal.append(name.as_bytes()).and_then(|()| journal.read());
            let text = text.map_err(|errno| errno.to_string())?;
            lock(&world.written).finished.insert(ContentId::of(&text));
            ledger.note_write(JOURNAL, &text);
        } else {
            ledger.note_write(
                LATEST,
                &world.user_writes(self.at, &format!("{TOP}/{LATEST}"), false)?,
            );
        }
        Ok(())
    }

    /// Deletes all numbered files.
    pub(super) fn clean_up(&self, world: &World, ledger: &mut Ledger) {
        self.change(|| self.delete_numbered(world, ledger));
    }

    fn delete_numbered(&self, world: &World, ledger: &mut Ledger) {
        let host = &world.hosts[self.at];
        for name in host.fs.names(TOP).unwrap_or_default() {
            if name.parse::<u64>().is_ok() {
                let mut people = lock(&host.people);
                people.deeds += 1;
                people.delete(&format!("{TOP}/{name}"));
                ledger.note_deletion(&name);
            }
        }
    }

    pub(super) fn crash(&self) {
        self.job.exit(FAILURE);
    }

    /// It crashes, and its own unit restarts it at once.
    pub(super) fn crash_and_restart(&self) {
        let progress = self.job.progress();
        self.job.progress.set(Progress { crashes: progress.crashes + 1, ..progress });
    }
}
