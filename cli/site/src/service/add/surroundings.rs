//! Names the parts of a service for its plan, and the other units and containers that use its data.

use std::collections::BTreeSet;
use std::path::PathBuf;

use pickbox_host::Host;
use pickbox_store::folder::processes;
use pickbox_supervisor::engines::Container;
use pickbox_supervisor::{Member, Members, Role};

use crate::service::local::note::Note;

/// The properties in which a unit can name a path that it uses.
const PATHS: &str = "ExecStart,ExecStartPre,WorkingDirectory,Environment,ReadWritePaths,ReadOnlyPaths,BindPaths,\
                     BindReadOnlyPaths,RequiresMountsFor";

pub(in crate::service) fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let names: Vec<_> = names.into_iter().map(|it| it.as_ref().to_owned()).collect();
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => names.concat(),
    }
}

/// The units that end with a turn, and the named containers.
pub(in crate::service) fn stopped_parts(note: &Note, members: &Members) -> String {
    let units =
        members.units(|it| it.is_stopped() && it.role != Role::Job).into_iter().map(str::to_owned);
    listed(units.chain(note.layout.parts.containers.iter().map(|it| format!("the container {it}"))))
}

/// The lines of the plan that are about other things than the steps.
pub(super) fn plan(host: &Host<'_>, note: &Note, members: &Members) -> Vec<String> {
    let (mut lines, name) = (Vec::new(), &note.units.name);
    let mut add = |names: Vec<String>, line: &dyn Fn(String) -> String| {
        lines.extend((!names.is_empty()).then(|| line(listed(names))));
    };
    let with_role = |role: Role| {
        members.units(|it: &Member| it.role == role).into_iter().map(Into::into).collect()
    };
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
    let data = [note.data(), vec![note.place()]].concat();
    add(other_units(host, members, &data), &|units| {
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

/// The services outside the `members` that name one of these directories, or have something in it open.
fn other_units(host: &Host<'_>, members: &Members, data: &[PathBuf]) -> Vec<String> {
    let users = processes::all()
        .filter(|it| it.pid != std::process::id() && data.iter().any(|data| it.uses(data)));
    let mut found: BTreeSet<_> = users.filter_map(processes::Process::unit).collect();
    for unit in host.units(&["*.service"], PATHS).unwrap_or_default() {
        if data.iter().any(|it| names_path(&unit.0, &it.to_string_lossy())) {
            found.insert(unit.get("Id").to_owned());
        }
    }
    found.retain(|unit| {
        !unit.starts_with("pickbox") && members.all.iter().all(|it| it.unit != *unit)
    });
    found.into_iter().collect()
}

/// Whether a text has this path, or one below it.
fn names_path(text: &str, path: &str) -> bool {
    let continues = |it: char| it.is_alphanumeric() || "-_.".contains(it);
    text.match_indices(path).any(|(at, _)| {
        let (before, after) =
            (text.get(..at).unwrap_or_default(), text.get(at + path.len()..).unwrap_or_default());
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(continues)
    })
}

/// The warnings about other services of Pickbox that depend on this one, or that it depends on.
pub(super) fn separate_services(name: &str, members: &Members) -> Vec<String> {
    let needed = members.requires.iter().map(|other| (name, other.as_str()));
    let pairs = needed.chain(members.required_by.iter().map(|other| (other.as_str(), name)));
    let warning = |(user, server)| {
        format!(
            "{user} requires {server}, but they are separate services, and can end up on different hosts. Unless \
             {user} reaches {server} over the network, remove {server}, and add its unit and its data to {user} with \
             --unit and --data."
        )
    };
    pairs.map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_named_only_as_a_whole() {
        let names = |text| names_path(text, "/var/lib/db");
        assert!(names("argv[]=tar c /var/lib/db/a ;") && names("BindPaths=-/var/lib/db:/mnt"));
        assert!(!names("/var/lib/dbus /opt/var/lib/db /var/lib/db.old"));
    }
}
