//! Enables, starts and stops the units and containers of a service, and its supervisor.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::files::Directory;
use pickbox_base::systemd::UnitProperties;
use pickbox_supervisor::engines::Container;
use pickbox_supervisor::{Role, ServiceUnit, ServiceUnits, cover_boot, stop_within};
use serde::{Deserialize, Serialize};

use super::cannot;
use super::note::Note;
use super::unit_files::UNITS;
use crate::service::control::SETTLING;

/// How long the plain service may take to stop. The timeouts of its units usually come first.
const STOP_MAX: Duration = Duration::from_mins(30);

/// The units of a service, as they were before it was added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Units {
    pub(crate) name: String,
    /// The sockets and paths that were in use.
    pub(crate) sockets: BTreeSet<String>,
    /// The units that the plain service has enabled.
    enabled: BTreeSet<String>,
    /// The links to unit files in other directories, which version 0.5.0 removed for a moment.
    links: BTreeMap<PathBuf, PathBuf>,
    /// The other units that were active, and that systemd stops with the service.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) dependents: BTreeSet<String>,
}

const STATE: &str = "LoadState,UnitFileState,ActiveState";

fn is_active(state: &UnitProperties) -> bool {
    !["inactive", "failed"].contains(&state.get("ActiveState"))
}

fn is_enabled(state: &UnitProperties) -> bool {
    state.get("UnitFileState") == "enabled"
}

/// Whether the plain service would start it at a boot. Its parts follow it, and its timers run on every host.
fn starts_at_boot(service_unit: &ServiceUnit) -> bool {
    service_unit.is_used && matches!(service_unit.role, Role::Named | Role::Trigger)
}

/// Whether systemd can load a unit.
pub(crate) fn exists(host: &Host<'_>, unit: &str) -> Result<bool, CliError> {
    Ok(host.unit(unit, STATE)?.get("LoadState") == "loaded")
}

/// Disables and stops a unit of Pickbox, which need not exist.
pub(super) fn turn_off(host: &Host<'_>, unit: &str) -> Result<(), CliError> {
    let state = host.unit(unit, STATE)?;
    // A supervisor deletes its drop-in files if it is disabled when it ends.
    if is_enabled(&state) {
        host.systemctl(&["disable", unit])?;
    }
    if is_active(&state) {
        host.systemctl(&["stop", unit])?;
    }
    // This fails for a unit that systemd has forgotten already.
    let _ = host.systemctl(&["reset-failed", unit]);
    Ok(())
}

impl Units {
    pub(crate) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// What these have beyond the `former` ones.
    pub(crate) fn beyond(&self, former: &Self) -> Self {
        Self {
            sockets: &self.sockets - &former.sockets,
            enabled: &self.enabled - &former.enabled,
            ..self.clone()
        }
    }

    pub(crate) fn service(&self) -> String {
        format!("{}.service", self.name)
    }

    pub(crate) fn supervisor(&self) -> String {
        format!("pickbox-own@{}.service", self.name)
    }

    pub(crate) fn is_supervised(&self, host: &Host<'_>) -> bool {
        host.unit(&self.supervisor(), STATE).is_ok_and(|it| is_enabled(&it) || is_active(&it))
    }

    /// Whether the supervisor runs now, and after a reboot.
    pub(crate) fn is_supervisor_active(&self, host: &Host<'_>) -> bool {
        host.unit(&self.supervisor(), STATE).is_ok_and(|it| is_enabled(&it) && is_active(&it))
    }

    /// Starts the dependents again. Returns a warning for each that fails.
    pub(crate) fn start_dependents(&mut self, host: &Host<'_>) -> Vec<String> {
        let start = |unit: String| host.systemctl(&["start", "--", &unit]).err();
        let errors = std::mem::take(&mut self.dependents).into_iter().filter_map(start);
        errors.map(|it| it.to_string()).collect()
    }

    fn restore_links(&self, host: &Host<'_>) -> Result<(), CliError> {
        for (link, target) in self.links.iter().map(|(link, target)| (host.at(link), target)) {
            if link.symlink_metadata().is_err() {
                let made =
                    Directory::around(&link).and_then(|(units, name)| units.link(name, target));
                made.map_err(cannot("create", &link))?;
            }
        }
        Ok(())
    }
}

impl Note {
    /// Its units as they are now.
    pub(crate) fn service_units(&self, host: &Host<'_>) -> Result<ServiceUnits, CliError> {
        let own = self.units.service();
        let data = self.layout.paths(&self.place());
        let mut service_units = ServiceUnits::find(host, &own, &self.layout.units(&own), &data)?;
        for service_unit in &mut service_units.all {
            service_unit.is_used |= self.units.sockets.contains(&service_unit.unit);
        }
        Ok(service_units)
    }

    /// Those of its named containers that exist.
    pub(crate) fn containers(&self, host: &Host<'_>) -> Vec<Container> {
        self.layout.parts.containers.iter().filter_map(|it| Container::named(host, it)).collect()
    }

    /// Adds what is in use, enabled and active now to what the note remembers.
    pub(crate) fn remember_units(&mut self, host: &Host<'_>) -> Result<(), CliError> {
        let service_units = self.service_units(host)?;
        let triggers = service_units.units(|it| it.role == Role::Trigger && it.is_used);
        self.units.sockets.extend(triggers.into_iter().map(str::to_owned));
        let name = |it: UnitProperties| it.get("Id").to_owned();
        let states = host.units(&service_units.units(starts_at_boot), STATE)?;
        self.units.enabled.extend(states.into_iter().filter(is_enabled).map(name));
        let states = host.units(&Vec::from_iter(&service_units.dependents), STATE)?;
        let active = states.into_iter().filter(|it| it.get("ActiveState") == "active");
        self.units.dependents.extend(active.map(name));
        Ok(())
    }

    /// For a host that did not run the plain service: if that ends up here, it has to start at boot.
    pub(crate) fn expect_use(&mut self, host: &Host<'_>) -> Result<(), CliError> {
        let service_units = self.service_units(host)?;
        self.units
            .enabled
            .extend(service_units.units(starts_at_boot).into_iter().map(str::to_owned));
        Ok(())
    }

    /// Keeps the plain service from starting, at a boot or otherwise.
    pub(crate) fn keep_off(&self, host: &Host<'_>) -> Result<(), CliError> {
        let service_units = self.service_units(host)?;
        self.remove_boot_links(host, &service_units)?;
        self.write_off_switches(host, &service_units)?;
        host.systemctl(&["daemon-reload"]).map(drop)
    }

    /// `systemctl disable` would also remove aliases, the links of other units, and the timers of `Also=`.
    fn remove_boot_links(
        &self,
        host: &Host<'_>,
        service_units: &ServiceUnits,
    ) -> Result<(), CliError> {
        let is_of_target =
            |it: &String| it.ends_with(".target.wants") || it.ends_with(".target.requires");
        for target in host.names(UNITS).into_iter().filter(is_of_target) {
            for unit in service_units.units(starts_at_boot) {
                host.remove_file(&Path::new(UNITS).join(&target).join(unit))?;
            }
        }
        self.units.restore_links(host)
    }

    pub(crate) fn start_supervisor(&self, host: &Host<'_>) -> Result<(), CliError> {
        let (service_units, supervisor) = (self.service_units(host)?, self.units.supervisor());
        self.remove_boot_links(host, &service_units)?;
        cover_boot(host, &self.units.service(), &service_units)?;
        host.systemctl(&["enable", "--no-reload", &supervisor])?;
        self.delete_off_switches(host)?;
        host.systemctl(&["start", &supervisor]).map(drop)
    }

    /// The units stay off without it.
    pub(crate) fn stop_supervisor(&self, host: &Host<'_>) -> Result<(), CliError> {
        self.keep_off(host)?;
        turn_off(host, &self.units.supervisor())
    }

    /// Stops all units and named containers, and waits for that.
    pub(crate) fn stop(&self, host: &Host<'_>) -> Result<(), CliError> {
        let service_units = self.service_units(host)?;
        let timers = host.units(&service_units.units(|it| it.role == Role::Timer), STATE)?;
        stop_within(host, &service_units.stop_order(), STOP_MAX)?;
        for unit in service_units.stop_order() {
            // This fails for a unit that systemd has forgotten already.
            let _ = host.systemctl(&["reset-failed", "--", unit]);
        }
        // One with `PartOf=` has stopped too.
        for timer in timers.iter().filter(|it| is_active(it)) {
            host.systemctl(&["start", "--", timer.get("Id")])?;
        }
        self.containers(host).iter().try_for_each(|it| it.stop(host))
    }

    /// Enables what was enabled, and starts the plain service. Its off switches must be gone.
    pub(crate) fn start(&self, host: &Host<'_>) -> Result<(), CliError> {
        self.units.restore_links(host)?;
        for unit in host.units(&Vec::from_iter(&self.units.enabled), STATE)? {
            // A generated unit cannot be enabled.
            if unit.get("UnitFileState") != "generated" {
                host.systemctl(&["enable", unit.get("Id")])?;
            }
        }
        let service_units = self.service_units(host)?;
        let is_started =
            |it: &ServiceUnit| it.is_used && (it.role != Role::Part || it.is_enabled());
        let states = host.units(&service_units.units(is_started), STATE)?;
        // systemd refuses to start the socket of a service that runs.
        let runs = states.iter().any(|it| is_active(it) && it.get("Id").ends_with(".service"));
        let is_due = |it: &&UnitProperties| !(runs && it.get("Id").ends_with(".socket"));
        for unit in states.iter().filter(is_due) {
            host.systemctl(&["start", "--", unit.get("Id")])?;
        }
        self.containers(host).iter().try_for_each(|it| it.start(host))?;
        std::thread::sleep(SETTLING);
        let states = host.units(&service_units.units(ServiceUnit::keeps_running), STATE)?;
        let ended =
            states.iter().find(|it| it.get("ActiveState") != "active").map(|it| it.get("Id"));
        ended.map_or(Ok(()), |unit| {
            Err(CliError::Cluster(format!(
                "{unit} does not keep running. See `journalctl -u {unit}`."
            )))
        })
    }

    /// The command with which an admin does the same.
    pub(crate) fn start_command(&self, host: &Host<'_>) -> String {
        let service_units = self.service_units(host).unwrap_or_default();
        let units = service_units.units(starts_at_boot);
        let lift = format!("rm {} && systemctl daemon-reload", self.off_switch_pattern());
        let start =
            (!units.is_empty()).then(|| format!("systemctl enable --now {}", units.join(" ")));
        match start {
            Some(start) if Self::is_switched_by_enabling(host, &service_units) => start,
            Some(start) => format!("{lift} && {start}"),
            None => "start its containers".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use pickbox_base::installed::service_layout::ServiceLayout;
    use pickbox_types::name::RelPath;

    use super::*;

    #[test]
    fn a_service_that_is_kept_off_keeps_its_alias_and_the_links_of_other_units() {
        let root = tempfile::tempdir().unwrap();
        let programs = |_: &str, words: &[&str]| {
            let show = |unit: &&str| {
                match *unit {
                "db.service" => "Id=db.service\nLoadState=loaded\nUnitFileState=enabled\nRequiredBy=web.service\n".to_owned(),
                unit => format!("Id={unit}\nActiveState=active\n"),
            }
            };
            Ok(words
                .iter()
                .skip_while(|it| **it != "--")
                .skip(1)
                .map(show)
                .collect::<Vec<_>>()
                .join("\n"))
        };
        let host = Host::in_directory(root.path(), &programs);
        let links =
            ["multi-user.target.wants/db.service", "web.service.wants/db.service", "sql.service"]
                .map(|it| host.at(&Path::new(UNITS).join(it)));
        for link in &links {
            std::fs::create_dir_all(link.parent().unwrap()).unwrap();
            symlink("/lib/systemd/system/db.service", link).unwrap();
        }
        let place = ("/srv/a".into(), RelPath::new("db").unwrap());
        let note = Note::new(&host, "db", place, ServiceLayout::default()).unwrap();
        note.keep_off(&host).unwrap();
        assert_eq!(links.map(|it| it.is_symlink()), [false, true, true]);
        assert_eq!(Vec::from_iter(&note.units.enabled), ["db.service"]);
        assert_eq!(Vec::from_iter(&note.units.dependents), ["web.service"]);
        let switches = || host.names(&format!("{UNITS}/db.service.d"));
        assert_eq!(switches(), ["pickbox-off-db.conf"]);
        note.start_supervisor(&host).unwrap();
        assert_eq!(switches(), ["pickbox-own.conf"]);
    }
}
