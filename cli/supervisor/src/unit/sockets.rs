//! Finds the socket units of a service.

use std::collections::BTreeSet;

use pickbox_host::exit::CliError;
use pickbox_host::systemd::{UnitProperties, systemctl};

use super::definition::Definition;
use super::gate::{boot_drop_in, cover_boot};

const PROPERTIES: &str = "--property=Id,Triggers,Accept,ActiveState,UnitFileState";

/// The sockets that can start a service.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    /// None of them may listen on a standby.
    pub(super) all: BTreeSet<String>,
    /// Those that the writer starts. Packages also ship sockets that are off, and whose ports must stay closed.
    pub(super) used: BTreeSet<String>,
}

/// The sockets that the writer would start with a unit.
///
/// # Errors
/// If systemd does not answer, or a socket cannot fail over.
pub fn sockets_in_use(unit: &str) -> Result<BTreeSet<String>, CliError> {
    let mut sockets = Sockets::default();
    sockets.find(unit, &Definition::read(unit)?)?;
    Ok(sockets.used)
}

/// Makes the unit's supervisor start these sockets, although they are disabled.
///
/// # Errors
/// If their drop-in files cannot be written.
pub fn keep_sockets_in_use(unit: &str, sockets: &BTreeSet<String>) -> Result<(), CliError> {
    cover_boot(unit, sockets)
        .map_err(CliError::local("Cannot write a drop-in file in /etc/systemd/system"))
}

impl Sockets {
    /// Looks for them again. One that was in use stays so, although a standby has stopped it.
    pub(super) fn find(&mut self, unit: &str, definition: &Definition) -> Result<(), CliError> {
        let namesake = format!("{}.socket", unit.rsplit_once('.').map_or(unit, |(stem, _)| stem));
        // systemd forgets a socket that is neither enabled nor active. This fails if the host has none.
        let files = systemctl(&["list-unit-files", "--no-legend", "--full", "*.socket"])
            .unwrap_or_default();
        let triggers = definition.triggers();
        let names = files.split_whitespace().chain(triggers.iter().map(String::as_str));
        let mut words = vec!["show", PROPERTIES, "--", &namesake];
        words.extend(
            names.filter(|it| it.strip_suffix(".socket").is_some_and(|it| !it.ends_with('@'))),
        );
        let mut found = Self::default();
        for socket in systemctl(&words)?.split("\n\n").map(|it| UnitProperties(it.to_owned())) {
            let name = socket.get("Id");
            let is_used = self.used.contains(name)
                || socket.get("ActiveState") == "active"
                || socket.get("UnitFileState").starts_with("enabled")
                || definition.pulls_in(name)
                || boot_drop_in(name).exists();
            if name == namesake && socket.get("Accept") == "yes" && (is_used || name == unit) {
                return Err(CliError::Usage(format!(
                    "{unit} cannot fail over, because {name} has Accept=yes: each connection gets a unit of its own, \
                     which would go on after a move. Use a service that accepts its connections itself, and run \
                     `systemctl disable --now {name}`."
                )));
            }
            if socket.list("Triggers").iter().any(|it| it == definition.id()) {
                found.all.insert(name.to_owned());
                found.used.extend(is_used.then(|| name.to_owned()));
            }
        }
        *self = found;
        Ok(())
    }
}
