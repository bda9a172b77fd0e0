//! Finds the processes of a service: those of its command, its cgroups, its containers and its jobs, and their
//! descendants.
//!
//! A pause also takes in any other container that can write to the data, but nothing ends such a one. A census lists all
//! processes of the host, but examines only the young ones and those of the service, so it is quick enough for a pause.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use pickbox_fs::processes::{self, Process};
use pickbox_support::clock;
use rustix::process::{RawPid, Signal, getpid};

use super::data_place::DataPlace;
use super::freezer::{Freezer, FreezerState, Hierarchies, Membership};
use crate::processes::{KILLED_MAX, PAUSE, ProcessId, ProcessStat, Title};
use crate::unit::Roster;

/// A process may take this long after its start to enter its container or its unit.
const YOUTH: Duration = Duration::from_secs(10);
/// Older ones are examined this often.
const REVIEW_EVERY: Duration = Duration::from_secs(30);

/// Where the processes of a running service are.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extent {
    /// The cgroups that belong to it, as paths in their hierarchy.
    pub(crate) cgroups: Vec<PathBuf>,
    /// The first processes of its containers.
    pub(crate) containers: Vec<ProcessId>,
    /// The file in which the runner of its units keeps both up to date.
    pub(crate) roster: Option<PathBuf>,
    /// The guard of its command, which leads the command's process group.
    pub(crate) guard: Option<RawPid>,
    /// The reaper of its command. It would pass SIGCONT on, so it is not stopped.
    pub(crate) reaper: Option<RawPid>,
    /// Its command, if that has no reaper.
    pub(crate) command: Option<RawPid>,
    /// Whether it has `--kill`, which says that parts of it run elsewhere.
    pub(crate) has_containers: bool,
    /// The script that thaws it if systemd kills all processes of the supervisor.
    pub(crate) thaw_script: Option<PathBuf>,
}

impl Extent {
    /// The same with what the roster has now.
    pub(crate) fn current(mut self) -> Self {
        if let Some(roster) = self.roster.as_deref().and_then(Roster::read) {
            self.cgroups = [roster.cgroups, roster.guests].concat();
            self.containers = roster.containers;
        }
        self
    }

    /// The living processes that belong to the service, and so may be ended.
    pub(crate) fn own_processes(&self, place: Option<&DataPlace>) -> Vec<ProcessStat> {
        let examine = |key: Process| {
            let stat = ProcessStat::of(key.pid.cast_signed())?;
            let cgroups = if self.cgroups.is_empty() {
                Membership::default()
            } else {
                Membership::of(key.pid)
            };
            let is_job =
                stat.title == Title::Job && place.is_some_and(|it| it.admits_job(stat.pid));
            Some(Examined { key, stat, cgroups, is_contained: false, is_job })
        };
        let own = extract_service(&mut processes::all().filter_map(examine).collect(), self);
        own.into_iter().filter(|it| self.can_write(it)).map(|it| it.stat).collect()
    }

    /// Ends the processes of the service that are not `spared`: with SIGKILL if `is_patient` no longer holds, and
    /// before that with SIGTERM. Returns whether all have ended.
    pub(crate) fn end_processes(
        &self,
        place: Option<&DataPlace>,
        is_patient: impl Fn(Duration) -> bool,
        spared: impl Fn(&ProcessStat) -> bool,
    ) -> bool {
        let (start, mut extent, mut killed_at) = (clock::now(), self.clone(), None);
        let mut is_first = true;
        loop {
            let mut left = extent.own_processes(place);
            left.retain(|it| !spared(it));
            let now = clock::now();
            if left.is_empty() || killed_at.is_some_and(|at| now >= at + KILLED_MAX) {
                return left.is_empty();
            }
            // A descendant is found only as long as its parent lives.
            extent.containers = left.iter().map(ProcessStat::id).collect();
            let signals: &[Signal] = if !is_patient(now.duration_since(start)) {
                killed_at.get_or_insert(now);
                &[Signal::KILL]
            } else if std::mem::take(&mut is_first) {
                &[Signal::TERM, Signal::CONT]
            } else {
                &[]
            };
            for process in &left {
                for signal in signals {
                    process.signal(*signal);
                }
            }
            std::thread::sleep(PAUSE * 5);
        }
    }

    /// The processes that only stand for others write nothing.
    fn can_write(&self, process: &Examined) -> bool {
        ![self.guard, self.reaper].contains(&Some(process.stat.pid))
            && !process.is_job
            && process.stat.living_thread().is_some()
    }

    /// Whether a process is in one of its cgroups.
    pub(crate) fn encloses(&self, cgroups: &Membership) -> bool {
        cgroups.managed().any(|it| self.cgroup_around(it).is_some())
    }

    fn includes(&self, process: &Examined) -> bool {
        process.is_contained
            || process.is_job
            || self.containers.contains(&process.stat.id())
            || self.guard == Some(process.stat.group)
            || self.command.or(self.reaper) == Some(process.stat.pid)
            || self.encloses(&process.cgroups)
    }

    fn cgroup_around(&self, cgroup: &Path) -> Option<&PathBuf> {
        self.cgroups.iter().find(|it| cgroup.starts_with(it))
    }
}

/// A process of the service.
#[derive(Clone, Debug)]
pub(super) struct ServiceProcess {
    pub(super) stat: ProcessStat,
    pub(super) is_contained: bool,
    /// The freezer that pauses it, unless it needs a signal.
    pub(super) freezer: Option<Freezer>,
}

impl ServiceProcess {
    /// The line of a shell script that ends its pause.
    pub(super) fn thaw_command(&self) -> String {
        self.freezer
            .as_ref()
            .map_or_else(|| format!("kill -CONT {}\n", self.stat.pid), Freezer::thaw_command)
    }
}

#[derive(Debug)]
struct Examined {
    key: Process,
    stat: ProcessStat,
    cgroups: Membership,
    is_contained: bool,
    /// Whether it is the parent of a job.
    is_job: bool,
}

/// What is known of the processes of this host.
#[derive(Debug)]
pub(super) struct Census {
    pub(super) place: DataPlace,
    hierarchies: Hierarchies,
    /// The processes that are neither young nor part of the service.
    strangers: BTreeSet<Process>,
    /// The young ones that were not part of it before the pause.
    bystanders: BTreeSet<Process>,
    contained: BTreeSet<Process>,
    /// The containers of the service when the strangers were judged.
    containers: Vec<ProcessId>,
    reviewed_at: Instant,
}

impl Census {
    pub(super) fn new(place: DataPlace) -> Self {
        Self {
            place,
            hierarchies: Hierarchies::read(),
            strangers: BTreeSet::new(),
            bystanders: BTreeSet::new(),
            contained: BTreeSet::new(),
            containers: Vec::new(),
            reviewed_at: clock::now(),
        }
    }

    /// Now and then, makes the next census examine all processes. Call it outside a pause.
    pub(super) fn review(&mut self) {
        if clock::now() >= self.reviewed_at + REVIEW_EVERY {
            *self = Self::new(self.place.clone());
        }
    }

    /// The living processes of the service.
    pub(super) fn take(&mut self, extent: &Extent) -> io::Result<Vec<ServiceProcess>> {
        self.bystanders.clear();
        let (own, others) = self.divide(extent)?;
        for other in &others {
            let may_join = other.stat.age() < YOUTH || other.stat.title == Title::Tool;
            let set = if may_join { &mut self.bystanders } else { &mut self.strangers };
            set.insert(other.key);
        }
        Ok(self.with_freezers(&own, extent))
    }

    /// The same during a pause, which must be short. It passes over what the last full census has excluded.
    pub(super) fn update(&mut self, extent: &Extent) -> io::Result<Vec<ServiceProcess>> {
        let (own, _) = self.divide(extent)?;
        Ok(self.with_freezers(&own, extent))
    }

    /// After a pause: whether none of those has joined the service.
    pub(super) fn was_complete(&mut self, extent: &Extent) -> bool {
        let passed_over = std::mem::take(&mut self.bystanders);
        self.divide(extent)
            .is_ok_and(|(own, _)| own.iter().all(|it| !passed_over.contains(&it.key)))
    }

    /// The processes of the service, and the others that were examined.
    fn divide(&mut self, extent: &Extent) -> io::Result<(Vec<Examined>, Vec<Examined>)> {
        let mut listed = BTreeSet::from_iter(processes::list()?);
        if self.containers != extent.containers {
            self.containers.clone_from(&extent.containers);
            self.strangers.clear();
        }
        self.strangers.retain(|it| listed.contains(it));
        listed.retain(|it| !self.bystanders.contains(it));
        let mut others = self.examine(&listed);
        let mut own = extract_service(&mut others, extent);
        self.contained = own.iter().filter(|it| it.is_contained).map(|it| it.key).collect();
        own.retain(|it| extent.can_write(it));
        Ok((own, others))
    }

    fn with_freezers(&self, own: &[Examined], extent: &Extent) -> Vec<ServiceProcess> {
        let mut chosen = BTreeMap::new();
        let mut found = Vec::new();
        for process in own {
            let freezer = chosen.entry((&process.cgroups.unified, &process.cgroups.freezer_v1));
            let freezer = freezer.or_insert_with(|| self.freezer_of(process, extent)).clone();
            found.push(ServiceProcess {
                stat: process.stat,
                is_contained: process.is_contained,
                freezer,
            });
        }
        found
    }

    fn examine(&self, listed: &BTreeSet<Process>) -> Vec<Examined> {
        let mut namespaces: BTreeMap<_, _> =
            fs::read_link("/proc/self/ns/mnt").into_iter().map(|it| (it, false)).collect();
        let mut has_volume = |pid| match fs::read_link(format!("/proc/{pid}/ns/mnt")) {
            Ok(namespace) => {
                *namespaces.entry(namespace).or_insert_with(|| self.place.is_volume_of(pid))
            }
            // The mounts of other users' processes can still be read.
            Err(_) => self.place.is_volume_of(pid),
        };
        let examine = |key: &Process| {
            let pid = key.pid.cast_signed();
            let is_contained = self.contained.contains(key) || (has_volume(pid) && !is_daemon(pid));
            let (cgroups, stat) = (Membership::of(pid), ProcessStat::of(pid)?);
            let is_job = stat.title == Title::Job && self.place.admits_job(pid);
            Some(Examined { key: *key, stat, cgroups, is_contained, is_job })
        };
        let mut examined: Vec<_> = listed.difference(&self.strangers).filter_map(examine).collect();
        let known: BTreeSet<_> = examined
            .iter()
            .map(|it| &it.key)
            .chain(&self.strangers)
            .map(|it| it.pid.cast_signed())
            .collect();
        // A parent that has ended meanwhile has left its children to a reaper.
        for orphan in examined.iter_mut().filter(|it| !known.contains(&it.stat.parent)) {
            orphan.stat = ProcessStat::of(orphan.stat.pid).unwrap_or(orphan.stat);
        }
        examined
    }

    /// A container's own cgroup is not frozen, because its runtime would refuse `start` and `exec` meanwhile. It counts
    /// only if somebody else has frozen it, which keeps its processes from stopping.
    fn freezer_of(&self, process: &Examined, extent: &Extent) -> Option<Freezer> {
        let Membership { unified, freezer_v1, .. } = &process.cgroups;
        let own =
            unified.as_ref().and_then(|it| self.hierarchies.freezer(extent.cgroup_around(it)?));
        let frozen = || {
            let v2 = unified.as_ref().and_then(|it| self.hierarchies.freezer(it));
            let v1 = freezer_v1.as_ref().and_then(|it| self.hierarchies.freezer_v1(it));
            v2.into_iter().chain(v1).find(|it| it.state() == FreezerState::Frozen)
        };
        own.or_else(frozen).filter(|it| !it.processes().contains(&getpid().as_raw_pid()))
    }
}

/// Takes the processes of the service out of a list. The supervisor is never one of them.
fn extract_service(all: &mut Vec<Examined>, extent: &Extent) -> Vec<Examined> {
    let supervisor = getpid().as_raw_pid();
    all.retain(|it| it.stat.pid != supervisor);
    let mut generation: Vec<_> = all.extract_if(.., |it| extent.includes(it)).collect();
    let mut found = Vec::new();
    while !generation.is_empty() {
        let parents: BTreeSet<_> = generation.iter().map(|it| it.stat.pid).collect();
        found.append(&mut generation);
        generation.extend(all.extract_if(.., |it| parents.contains(&it.stat.parent)));
    }
    found
}

/// The daemon has to work during a pause, even if it has the mounts of a container.
fn is_daemon(pid: RawPid) -> bool {
    fs::read(format!("/proc/{pid}/comm")).is_ok_and(|it| it == b"pickboxd\n")
}
