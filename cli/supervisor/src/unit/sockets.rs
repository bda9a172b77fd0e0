//! Finds the socket units of a service.

use pickbox_base::Host;
use pickbox_base::exit::CliError;

use super::definition::Definition;
use super::gate::boot_drop_in;

/// The sockets that can start these units, also those that systemd has forgotten as neither enabled nor active.
pub(super) fn of(host: &Host<'_>, units: &[&Definition]) -> Result<Vec<String>, CliError> {
    let namesake = |unit: &Definition| format!("{}.socket", unit.stem());
    // This fails if the host has none.
    let files = host.systemctl(&["list-unit-files", "--no-legend", "--full", "*.socket"]);
    let files = files.unwrap_or_default();
    let mut names: Vec<_> = units.iter().map(|it| namesake(it)).collect();
    names.extend(files.split_whitespace().map(str::to_owned));
    names.retain(|it| it.strip_suffix(".socket").is_some_and(|it| !it.ends_with('@')));
    let mut found = Vec::new();
    for socket in host.units(&names, "Triggers,Accept,ActiveState,UnitFileState")? {
        let name = socket.get("Id");
        let is_used = socket.get("ActiveState") == "active"
            || socket.get("UnitFileState").starts_with("enabled")
            || units.iter().any(|it| it.id() == name || it.pulls_in(name))
            || host.has(&boot_drop_in(name));
        if let Some(unit) = units.iter().find(|it| namesake(it) == name)
            && socket.get("Accept") == "yes"
            && is_used
        {
            return Err(CliError::Usage(format!(
                "{} cannot fail over, because {name} has Accept=yes: each connection gets a unit of its own, which \
                 would go on after a move. Use a service that accepts its connections itself, and run `systemctl \
                 disable --now {name}`.",
                unit.id()
            )));
        }
        if socket.list("Triggers").iter().any(|it| units.iter().any(|unit| unit.id() == it)) {
            found.push(name.to_owned());
        }
    }
    Ok(found)
}
