//! Finds the containers of a running service, and notices when one dies.
//!
//! Podman runs a container below the unit that has started it. An engine with a daemon leaves no such trace, so its
//! container counts if it has the data as a writable volume and appears during the start. The admin can name any other.

use std::fs;
use std::time::Duration;

use pickbox_base::Host;
use rustix::process::RawPid;

use crate::engines::{self, Container};
use crate::pausing::{DataPlace, Extent, Membership};
use crate::processes::{ProcessId, ProcessStat};
use crate::stop_order::units_around;

/// How long an engine may take to note that a container has ended, and how often it is asked.
const NOTED_TRIES: usize = 10;
const NOTED_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
struct Watched {
    first: ProcessStat,
    /// `None` if no engine lists it.
    container: Option<Container>,
    is_named: bool,
}

/// The containers of one turn.
#[derive(Debug, Default)]
pub(super) struct Containers {
    watched: Vec<Watched>,
    /// Those that have ended during maintenance, and have not been started again.
    stopped: Vec<Watched>,
    /// How often an engine has started one again.
    pub(super) restarts: u32,
}

impl Containers {
    pub(super) fn is_empty(&self) -> bool {
        self.watched.is_empty()
    }

    pub(super) fn first_processes(&self) -> Vec<ProcessId> {
        self.watched.iter().map(|it| it.first.id()).collect()
    }

    pub(super) fn has_lost_one(&self) -> bool {
        self.watched.iter().any(|it| !it.first.id().is_alive())
    }

    /// Forgets those that have ended, as they do during a start or a reload.
    pub(super) fn forget_ended(&mut self) {
        self.watched.retain(|it| it.first.id().is_alive());
        // A unit may create others in their place.
        self.stopped.retain(|it| it.is_named);
    }

    /// Whether one has ended during maintenance, and has not been started again.
    pub(super) fn has_stopped_one(&self) -> bool {
        !self.stopped.is_empty()
    }

    /// Sets aside those that have ended, and watches those again that the admin has started or re-created.
    pub(super) fn follow_maintenance(&mut self, host: &Host<'_>) {
        self.stopped.extend(self.watched.extract_if(.., |it| !it.first.id().is_alive()));
        self.stopped.retain(|former| {
            let container =
                former.container.as_ref().and_then(|it| Container::named(host, it.name()));
            let running = container.as_ref().filter(|it| it.state.running);
            let Some(first) = running.and_then(|it| ProcessStat::of(it.state.pid)) else {
                return true;
            };
            self.watched.retain(|it| it.first.id() != first.id());
            self.watched.push(Watched { first, container, is_named: former.is_named });
            false
        });
    }

    /// Maintenance is over, so [`Self::death`] judges those that are still stopped.
    pub(super) fn expect_all(&mut self, host: &Host<'_>) {
        self.follow_maintenance(host);
        self.watched.append(&mut self.stopped);
    }

    /// Adds a container that the admin has named. Returns whether it runs.
    pub(super) fn add_named(&mut self, container: Container) -> bool {
        let first = ProcessStat::of(container.state.pid).filter(|_| container.state.running);
        self.watched.retain(|it| Some(it.first.id()) != first.map(|it| it.id()));
        self.watched.extend(first.map(|first| Watched {
            first,
            container: Some(container),
            is_named: true,
        }));
        first.is_some()
    }

    /// Adds the containers of the service that are younger than `age`. Only with `asks` does it wait for the engines.
    pub(super) fn discover(
        &mut self,
        host: &Host<'_>,
        (units, place): (&Extent, Option<&DataPlace>),
        age: Duration,
        asks: bool,
    ) {
        let namespace = |pid: RawPid| fs::read_link(format!("/proc/{pid}/ns/mnt")).ok();
        let is_first = |it: &ProcessStat| {
            it.age() <= age
                && namespace(it.pid).is_some_and(|own| Some(own) != namespace(it.parent))
        };
        let mut listed = None;
        for first in ProcessStat::all().into_iter().filter(is_first) {
            let known = self.watched.iter().position(|it| it.first.id() == first.id());
            let is_enclosed = |pid: RawPid| units.encloses(&Membership::of(pid));
            let has_volume = || place.is_some_and(|it| it.is_volume_of(first.pid));
            let is_descendant = is_enclosed(first.parent);
            // A sandboxed unit has a mount namespace too.
            let is_candidate = is_descendant
                || !is_enclosed(first.pid) && has_volume() && !has_other_owner(&first);
            if !is_candidate
                || known.and_then(|at| self.watched.get(at)?.container.as_ref()).is_some()
            {
                continue;
            }
            let container = asks.then(|| {
                let all = listed.get_or_insert_with(|| Container::running(host));
                all.iter().find(|it| it.state.pid == first.pid).cloned()
            });
            let container = container.flatten();
            if container.is_some() || has_volume() {
                self.watched.retain(|it| it.first.id() != first.id());
                self.watched.push(Watched { first, container, is_named: false });
            }
        }
    }

    /// Looks into the containers that have ended. Returns the name and the exit code of one whose end is a failure.
    pub(super) fn death(&mut self, host: &Host<'_>) -> Option<(String, u8)> {
        while let Some(at) = self.watched.iter().position(|it| !it.first.id().is_alive()) {
            let Watched { first, container, is_named } = self.watched.remove(at);
            let Some(container) = container else {
                return Some((format!("with the process {}", first.pid), 1));
            };
            let mut readings = (0..NOTED_TRIES).map(|_| {
                std::thread::sleep(NOTED_PAUSE);
                container.reread(host)
            });
            let state = readings
                .find(|it| it.is_none_or(|it| !it.running || it.pid != first.pid))
                .flatten();
            match state.map(|it| (ProcessStat::of(it.pid).filter(|_| it.running), it.exit_code)) {
                Some((Some(first), _)) => {
                    self.restarts += 1;
                    self.watched.push(Watched { first, container: Some(container), is_named });
                }
                // It has done its work, such as a migration.
                Some((None, 0)) if !is_named && !self.is_empty() => {}
                other => {
                    let code = other.and_then(|(_, code)| u8::try_from(code).ok());
                    return Some((container.name().to_owned(), code.unwrap_or(1)));
                }
            }
        }
        None
    }
}

/// Whether a process or its parent is in a service that is neither transient nor an engine, such as that of a backup.
fn has_other_owner(first: &ProcessStat) -> bool {
    let mut units = [first.pid, first.parent].into_iter().flat_map(units_around);
    units.any(|unit| {
        let is_transient = fs::exists(format!("/run/systemd/transient/{unit}")).unwrap_or(false);
        let is_service = unit.rsplit('.').next() == Some("service") && !unit.starts_with("user@");
        is_service
            && !is_transient
            && !engines::is_named_in(&unit)
            && !units_around(1).contains(&unit)
    })
}
