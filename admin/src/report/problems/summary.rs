//! Each problem as one short line with its action, for pages that list many.

use pickbox_support::terminal::{escaped, shell_word};

use self::Remedy::{Here, Manual, There};
use super::{Problem, ProblemKind as Kind};
use crate::advice::{Adviser, Place};
use crate::report::node_report::NodeReport;
use crate::report::status::StatusReport;

/// The command of an action. None of them removes anything: such a choice needs the whole message.
enum Remedy {
    /// There is none.
    Manual,
    /// Any member can run it.
    Here(&'static str),
    /// It is for the host that has the problem.
    There(&'static str),
}

/// The summary, the action and the command.
#[rustfmt::skip]
fn wording(kind: Kind) -> (&'static str, &'static str, Remedy) {
    match kind {
        Kind::NoQuorum => ("No changes can be committed", "Bring enough hosts online for a majority", Manual),
        Kind::Unreachable => ("Offline or not answering", "Check the host and its daemon", Manual),
        Kind::Excluded => ("No longer accepted by the cluster", "Rejoin it with a new token, or stop its daemon", Manual),
        Kind::Cloned => ("A clone of it is running", "Stop the clone's daemon", Manual),
        Kind::Rejoining => ("Came back without its state", "Let it catch up, and check that it votes again", Here("pickbox member list")),
        Kind::Joining => ("Still loading the state of the cluster", "Let it catch up", Manual),
        Kind::WitnessUnfit => ("The witness would not vote in time", "Check its disk and its link, and stop no other host", Manual),
        Kind::FolderMissing => ("Its folder is missing", "Mount the folder or move it back", Manual),
        Kind::StateAtRisk => ("Its state directory or the data of a service is at risk", "See why on {host}", There("pickbox status")),
        Kind::ExistingFiles => ("Its folder had other files when it joined or returned", "Merge or discard those files", Manual),
        Kind::UpgradeUnfinished => ("The upgrade is not finished", "Upgrade all hosts, and finish the upgrade", Here("pickbox finish-upgrade")),
        Kind::OldVersion => ("Its version is too old", "Upgrade Pickbox on {host}", Manual),
        Kind::Paused => ("Replication is paused", "Resume it on {host}", There("pickbox resume")),
        Kind::DiskLow => ("Its disk is nearly full", "Free some space", Manual),
        Kind::DiskFull => ("Stopped by a full disk", "Free some space", Manual),
        Kind::DigestsDiffer => ("Its file index differs from another host's", "See what to do on {host}", There("pickbox status")),
        Kind::Held => ("Changes are held", "Review them, then approve or reject", Here("pickbox held")),
        Kind::Blocked => ("Changes cannot be written to its folder", "See the causes on {host}", There("pickbox status")),
        Kind::Stuck => ("Some files make no progress", "See which on {host}", There("pickbox status")),
        Kind::Late => ("Replication is delayed", "See what it waits for on {host}", There("pickbox status")),
        Kind::StaleDatabase => ("A database cannot be copied", "See which on {host}", There("pickbox status")),
        Kind::DatabaseInUse => ("A database in use has old data", "See which program to stop on {host}", There("pickbox status")),
        Kind::DivertedCommits => ("A program writes to a conflict copy", "See how to keep its commits on {host}", There("pickbox status")),
        Kind::Corrupt => ("Corrupt files are not repaired", "Check the disk, then scrub again on {host}", There("pickbox scrub")),
        Kind::LongAcl => ("An ACL is too long to be replicated", "See which to shorten on {host}", There("pickbox status")),
        Kind::AccountMissing => ("The user or group of some files is missing or renamed", "See which on {host}", There("pickbox status")),
        Kind::Unwatched => ("Some directories are not watched", "Raise the kernel's max_user_watches", Manual),
        Kind::Clock => ("Its clock is wrong", "Turn on time synchronization", Manual),
        Kind::ClocksDiffer => ("The clocks of the hosts differ", "Turn on time synchronization on all hosts", Manual),
        Kind::LostRefs => ("A conflict lost git branches or tags", "See how to recover them on {host}", There("pickbox status")),
        Kind::SnapshotsFillDisk => ("Snapshots are filling its disk", "Delete snapshots, or add space", Here("pickbox snapshot list")),
        Kind::SnapshotIncomplete => ("A snapshot is incomplete", "Start offline hosts, or delete the snapshot", Here("pickbox snapshot list")),
        Kind::HistoryFilling => ("Still fetching old versions", "Keep the other hosts online until it is done", Manual),
        Kind::StillIgnored => ("Files stay ignored without a rule", "See why, and release or keep them", Here("pickbox status")),
        Kind::SetAside => ("Its changes were set aside", "Recover what you need on that host, then accept the loss", Manual),
        Kind::ServiceUnreplicated => ("The data of its service is not replicated", "See why on {host}", There("pickbox status")),
        Kind::WriterMissing => ("The writer of {directory} is not in the cluster", "Choose another writer, or remove the rule", Here("pickbox rule list")),
        Kind::ServiceDown => ("Service {service} runs nowhere", "Check its hosts", Here("pickbox service list")),
        Kind::NoStandby => ("Service {service} has no standby", "Add the service on another host", Manual),
        Kind::ServiceFailing => ("Service {service} keeps failing", "See how it ended, and read its messages", Here("pickbox service list")),
        Kind::ServiceMissing => ("Service {service} is missing", "Start its supervisor on {host}, or apply the saved setup", Manual),
        Kind::StandbyUnfit => ("Cannot run service {service}", "Fix the cause on {host}", Manual),
        Kind::ServiceDataLeft => ("Service {service} moved without its last changes", "Check its data, then clear this", Here("pickbox service start {service}")),
        Kind::ServiceTwoVoters => ("Service {service} stops if either host fails", "Add a third host that votes", Manual),
        Kind::ServiceLagging => ("The data of service {service} is behind", "See what it waits for on {host}", There("pickbox status")),
        Kind::ServiceOpenFile => ("Service {service} keeps writing to open files", "Turn its cuts on", Manual),
        Kind::CutNoRoom => ("No room to replicate service {service}", "Free some space", Manual),
        Kind::CutsFailed => ("The cuts of service {service} keep failing", "See the cause and its remedy", Here("pickbox status")),
        Kind::CutOutsider => ("Another process writes to service {service}", "Make it part of the service", Manual),
        Kind::CutPinned => ("Service {service} changed many files", "Review them, then approve or reject", Here("pickbox held")),
        Kind::HookInvalid => ("Hook {hook} has an unusable file", "Correct or delete the file on {host}", Manual),
        Kind::HookMissing => ("Hook {hook} is missing", "Apply the saved setup on {host}, or add the hook there", Manual),
        Kind::HookStopped => ("Hook {hook} is stopped", "Check its runner on {host}", There("systemctl status pickbox-hooks")),
        Kind::HookFailed => ("Hook {hook} failed", "Read its log on {host}", There("pickbox hook log {hook}")),
        Kind::HookLooping => ("Hook {hook} triggers itself", "Read its log on {host}", There("pickbox hook log {hook}")),
        Kind::HookLinkBroken => ("Hook {hook} has a broken link", "Read its log on {host}", There("pickbox hook log {hook}")),
        Kind::MirrorStarting => ("The mirror is starting", "Wait until it has all files", Manual),
        Kind::MirrorFailing => ("The mirror cannot follow the cluster", "Read its log on {host}", Manual),
        Kind::MirrorOffline => ("The mirror is offline", "Start it, or revoke it", Manual),
        Kind::Other => ("Needs attention", "See the details", Here("pickbox status")),
    }
}

impl StatusReport {
    /// The report with the summary, the action and the command of each problem.
    pub(crate) fn summarized(mut self, adviser: &Adviser) -> Self {
        self.reasons = self.reasons.iter().map(|it| self.summarize(it, adviser)).collect();
        self
    }

    fn summarize(&self, problem: &Problem, adviser: &Adviser) -> Problem {
        let (summary, action, remedy) = match wording(problem.kind) {
            _ if problem.id().is_one_copy() => (
                "Only one copy is known to be current",
                "Stop no host until both copies are current",
                Manual,
            ),
            // It has no daemon, on which the usual commands could run.
            _ if !problem.is_mirror
                && problem.kind != Kind::WitnessUnfit
                && self.is_witness(&problem.node_id) =>
            {
                ("The witness does not work", "Check it on {host}, and stop no other host", Manual)
            }
            _ if problem.kind == Kind::LongAcl && problem.directory.is_some() => (
                "Service {service} has attributes that are not replicated",
                "See which, then remove them or accept their loss",
                Here("pickbox status"),
            ),
            _ if problem.text.starts_with(super::settings::BEGINNING) => (
                "The settings of service {service} differ",
                "See which, then make them equal",
                Here("pickbox service list"),
            ),
            // Only the writer's daemon knows this cause, and its alarms have no directory.
            _ if problem.kind == Kind::ServiceOpenFile && problem.directory.is_none() => (
                "Cuts override the rule open=skip",
                "Change the rule, or turn cuts off",
                Here("pickbox rule list"),
            ),
            _ if problem.kind == Kind::ServiceFailing && self.is_of_unknown_service(problem) => (
                "Service {service} was failing or at risk",
                "See what it lacked",
                Here("pickbox service list"),
            ),
            _ if problem.kind == Kind::ServiceFailing && !self.keeps_failing(problem) => (
                "Service {service} runs, but is at risk",
                "See what it lacks",
                Here("pickbox service list"),
            ),
            (summary, ..) if self.is_of_transient_hook(problem) => {
                (summary, "Read its output on {host}", Manual)
            }
            usual => usual,
        };
        let line = |template| self.fill(template, problem, |name| escaped(name).into_owned());
        let command = |template, place| {
            adviser.command(&self.fill(template, problem, |name| shell_word(name)), place)
        };
        let command = match remedy {
            Manual => None,
            Here(template) => Some(command(template, Place::Here)),
            There(template) => Some(command(template, Place::On(&problem.node_id))),
        };
        let summary = match self.outage_headline().filter(|_| problem.kind == Kind::NoQuorum) {
            Some(headline) => format!("{headline}. {summary}"),
            None => line(summary),
        };
        Problem { summary, action: line(action), command, ..problem.clone() }
    }

    fn is_of_unknown_service(&self, problem: &Problem) -> bool {
        let mut services =
            self.writers.iter().filter(|it| Some(&it.directory) == problem.directory.as_ref());
        services.any(|it| self.doubt_about(it).is_some())
    }

    fn keeps_failing(&self, problem: &Problem) -> bool {
        let mut services =
            self.writers.iter().filter(|it| Some(&it.directory) == problem.directory.as_ref());
        services.all(|it| it.state == Some(pickbox_types::services::ServiceState::Failing))
    }

    /// Whether it is a problem of `pickbox run`, which keeps no log.
    fn is_of_transient_hook(&self, problem: &Problem) -> bool {
        let nodes = self.nodes.iter().filter(|node| node.node_id == problem.node_id);
        nodes
            .flat_map(NodeReport::hooks)
            .any(|it| it.is_transient && Some(&it.name) == problem.hook.as_ref())
    }

    /// Puts the names of a problem into a template.
    fn fill(&self, template: &str, problem: &Problem, show: fn(&str) -> String) -> String {
        let directory = problem.directory.as_deref().unwrap_or_default();
        let service = self.writers.iter().find(|it| it.directory == directory);
        let filled = |word: &str| match word {
            "{host}" => show(&problem.node_id),
            "{host}," => show(&problem.node_id) + ",",
            "{hook}" => show(problem.hook.as_deref().unwrap_or_default()),
            "{directory}" => show(directory),
            "{service}" => service.map_or_else(|| show(directory), |it| show(&it.label())),
            _ => word.to_owned(),
        };
        template.split(' ').map(filled).collect::<Vec<_>>().join(" ")
    }
}
