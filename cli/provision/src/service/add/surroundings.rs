//! Names the parts of a service for its plan, and the other units and containers that use its data.

use std::collections::BTreeSet;
use std::path::PathBuf;

use pickbox_base::Host;
use pickbox_fs::processes;
use pickbox_supervisor::engines::Container;
use pickbox_supervisor::{Role, ServiceUnit, ServiceUnits, units_naming};

use crate::service::local::note::Note;

pub(in crate::service) fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let names: Vec<_> = names.into_iter().map(|it| it.as_ref().to_owned()).collect();
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => names.concat(),
    }
}

/// The units that end with a turn, and the named containers.
pub(in crate::service) fn stopped_parts(note: &Note, service_units: &ServiceUnits) -> String {
    let units = service_units
        .units(|it| it.is_stopped() && it.role != Role::Job)
        .into_iter()
        .map(str::to_owned);
    listed(units.chain(note.layout.parts.containers.iter().map(|it| format!("the container {it}"))))
}

/// The lines of the plan that are about other things than the steps.
pub(super) fn plan(host: &Host<'_>, note: &Note, service_units: &ServiceUnits) -> Vec<String> {
    let (mut lines, name) = (Vec::new(), &note.units.name);
    let mut add = |names: Vec<String>, line: &dyn Fn(String) -> String| {
        lines.extend((!names.is_empty()).then(|| line(listed(names))));
    };
    let with_role = |role: Role| {
        service_units
            .units(|it: &ServiceUnit| it.role == role)
            .into_iter()
            .map(Into::into)
            .collect()
    };
    add(with_role(Role::PulledIn), &|units| {
        format!(
            "run {units} only where {name} runs, which starts it for its data. To move {name} if that ends, pass --unit"
        )
    });
    add(with_role(Role::Job), &|jobs| {
        format!("run {jobs} only where {name} runs, as a part of it")
    });
    add(with_role(Role::Guest), &|jobs| {
        format!("run {jobs} only where {name} runs, but never kill that")
    });
    add(note.units.dependents.iter().cloned().collect(), &|units| {
        format!("start {units} again, which systemd stops with {name}")
    });
    add(note.layout.parts.settings.iter().cloned().collect(), &|paths| {
        format!("let no host stand by that lacks {paths}, and report a host that differs there")
    });
    let data = note.layout.paths(&note.place());
    add(other_units(host, service_units, &data), &|units| {
        format!(
            "leave {units} running on any host: it uses the data, but is no part of {name} unless you pass --unit"
        )
    });
    let mut containers = Container::running(host);
    containers.retain(|it| {
        data.iter().any(|data| it.mounts(data)) && !note.layout.parts.containers.contains(it.name())
    });
    add(containers.iter().map(|it| it.name().to_owned()).collect(), &|names| {
        format!(
            "count the container {names} as a part if a unit above starts it, and otherwise never kill it"
        )
    });
    lines
}

/// The services outside the `service units` that name one of these directories, or have something in it open.
fn other_units(host: &Host<'_>, service_units: &ServiceUnits, data: &[PathBuf]) -> Vec<String> {
    let users = processes::all()
        .filter(|it| it.pid != std::process::id() && data.iter().any(|data| it.uses(data)));
    let mut found: BTreeSet<_> = users.filter_map(processes::Process::unit).collect();
    // The pattern finds only loaded units, and those that a stopped service would start are not.
    let units: Vec<_> =
        service_units.neighbours.iter().map(String::as_str).chain(["*.service"]).collect();
    found.extend(units_naming(host, &units, data).unwrap_or_default());
    found.retain(|unit| {
        !unit.starts_with("pickbox") && service_units.all.iter().all(|it| it.unit != *unit)
    });
    found.into_iter().collect()
}

/// The warnings about other services of Pickbox that depend on this one, or that it depends on.
pub(super) fn separate_services(name: &str, service_units: &ServiceUnits) -> Vec<String> {
    let needed = service_units.requires.iter().map(|other| (name, other.as_str()));
    let pairs = needed.chain(service_units.required_by.iter().map(|other| (other.as_str(), name)));
    let warning = |(user, server)| {
        format!(
            "{user} requires or wants {server}, but they are separate services, and can end up on different hosts. Unless \
             {user} reaches {server} over the network, remove {server}, and add its unit and its data to {user} with \
             --unit and --data."
        )
    };
    pairs.map(warning).collect()
}
