//! The plan and the result of a removal, in words.

use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::DataMount;
use pickbox_supervisor::ServiceUnits;
use pickbox_types::services::ServiceOrder;

use super::course::{Contact, Course, Sight};
use crate::service::add::surroundings::{listed, stopped_parts};
use crate::service::local::data::asides;
use crate::service::local::note::{Note, Stage};
use crate::service::local::settings::{self, Reach};

impl Sight {
    /// A sentence on where the service is.
    pub(super) fn whereabouts(&self, name: &str) -> String {
        let runs = self.record.as_ref().is_some_and(|it| it.running().is_some());
        match (&self.writer, self.contact) {
            _ if self.order() == Some(&ServiceOrder::Removed) => {
                format!("{name} is a plain service on the host that ran it last.")
            }
            (Some(writer), Contact::Majority) if runs => format!("{name} runs on {writer}."),
            (Some(writer), Contact::Majority) => {
                format!("The newest data of {name} is on {writer}.")
            }
            (Some(writer), _) => format!("As far as this host knows, {name} ran last on {writer}."),
            (None, Contact::Majority) => format!("The cluster has no service {name}."),
            (None, _) => format!(
                "`journalctl -u pickbox-own@{name}` on each host shows where {name} ran last."
            ),
        }
    }
}

pub(super) fn refusal(note: &Note, sight: &Sight) -> CliError {
    let name = &note.units.name;
    let whereabouts = sight.whereabouts(name);
    let why = match (sight.contact, sight.order()) {
        (Contact::Majority, Some(_)) | (_, Some(ServiceOrder::Removed)) => {
            return CliError::Cluster(format!(
                "{whereabouts} --force would start a second one. Leave it out to take the service off this host."
            ));
        }
        (Contact::Majority, None) => "the cluster has no record of it",
        (Contact::Alone, _) => "the daemon is not running or reaches no majority",
        (Contact::Excluded, _) => "this host is no longer a member",
    };
    CliError::Cluster(format!(
        "{name} was not removed: {why}, so another host may run it. {whereabouts}\n\
         To go on without the cluster, choose the host with the newest data.\n  \
         First, on each other host: systemctl disable --now pickbox-own@{name}\n  \
         Then, on the chosen host:  pickbox service remove {name} --force"
    ))
}

pub(super) fn plan(note: &Note, service_units: &ServiceUnits, course: Course) -> Vec<String> {
    if course == Course::Forget {
        return vec!["take this host out of the cluster's list".to_owned()];
    }
    let (units, mut steps) = (stopped_parts(note, service_units), Vec::new());
    if matches!(course, Course::TakeBack | Course::Seize | Course::Park) {
        steps.push(format!("stop {units}"));
        let copy =
            |it: DataMount| format!("copy {} back to {}", it.place.display(), it.point.display());
        steps.extend(note.mounts().into_iter().map(copy));
    }
    if matches!(course, Course::TakeBack | Course::Resume) {
        steps.push("take the service out of the cluster, so that no standby starts it".to_owned());
    }
    steps.push(format!(
        "disable {}, and delete its settings and drop-in files",
        note.units.supervisor()
    ));
    if course != Course::Leave {
        let addresses = Reach::of(&settings::read(&note.units.name)).addresses.into_iter();
        steps.extend(
            addresses.map(|it| {
                format!("give up {}, so clients must use this host's own address", it.ip)
            }),
        );
    }
    steps.extend(
        note.mounts().iter().map(|it| format!("remove the mount at {}", it.point.display())),
    );
    steps.push(match course {
        Course::Leave | Course::Park => {
            format!("leave {units} disabled, and let no other unit start that")
        }
        _ => format!("restore and start {units}"),
    });
    let dependents = &note.units.dependents;
    steps.extend((!dependents.is_empty()).then(|| format!("keep {} running", listed(dependents))));
    steps
}

/// `start` is the command that starts the plain service.
pub(super) fn results(note: &Note, sight: &Sight, start: &str) -> Vec<String> {
    let (name, place) = (&note.units.name, note.place());
    let data = listed(note.data().iter().map(|it| it.to_string_lossy()));
    let whereabouts = sight.whereabouts(name);
    let mut lines = vec![match note.stage {
        Stage::Planned => return vec![format!("{name} is unchanged on this host.")],
        Stage::Returning => {
            format!("{name} runs as a plain service on this host, with its data in {data}.")
        }
        Stage::Parking => format!(
            "{name} is NOT started here, because another host may run it. This host's copy of its data is in {data}. \
             {whereabouts} If that is this host, and no other one runs it or stands by, run: {start}"
        ),
        _ => format!(
            "This host no longer stands by for {name}, and its unit stays disabled. {whereabouts}"
        ),
    }];
    if note.stage == Stage::Returning {
        let hosts = sight.record.iter().flat_map(|it| it.hosts.keys());
        let others: Vec<_> = hosts.filter(|it| **it != sight.me).map(String::as_str).collect();
        if !others.is_empty() {
            lines.push(format!(
                "To clean up, run this on {}: pickbox service remove {name}",
                others.join(" and ")
            ));
        }
        if !note.mounts().is_empty() && place.exists() {
            lines.push(format!(
                "The copy in {} is no longer used. You can delete it.",
                place.display()
            ));
        }
    } else if note.stage == Stage::Leaving {
        lines.push(format!("This host's copy of the data stays in {}.", place.display()));
    }
    let kept = note.mounts().into_iter().filter_map(|it| asides(&it.point).pop());
    lines.extend(kept.map(|it| {
        format!("The data from before `pickbox service add` is still in {}.", it.display())
    }));
    lines
}
