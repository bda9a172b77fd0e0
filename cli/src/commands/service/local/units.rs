//! Enables, starts and stops a service, its sockets and its supervisor.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use pickbox_host::exit::CliError;
use pickbox_host::files::Directory;
use pickbox_host::systemd::{UnitProperties, systemctl};
use pickbox_supervisor::{keep_sockets_in_use, sockets_in_use};
use serde::{Deserialize, Serialize};

use super::cannot;
use super::unit_files::UNITS;
use crate::commands::service::control::SETTLING;

/// The units of a service, as they were before it was added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Units {
    pub(crate) name: String,
    /// The sockets that were in use.
    pub(crate) sockets: BTreeSet<String>,
    /// The units that the plain service has enabled.
    enabled: BTreeSet<String>,
    /// The links to unit files in other directories, which `systemctl disable` removes too.
    links: BTreeMap<PathBuf, PathBuf>,
}

fn state(unit: &str) -> Result<UnitProperties, CliError> {
    UnitProperties::read(unit, "LoadState,UnitFileState,ActiveState")
}

fn is_active(state: &UnitProperties) -> bool {
    !["inactive", "failed"].contains(&state.get("ActiveState"))
}

fn is_enabled(state: &UnitProperties) -> bool {
    state.get("UnitFileState") == "enabled"
}

/// Whether systemd can load a unit.
pub(crate) fn exists(unit: &str) -> Result<bool, CliError> {
    Ok(state(unit)?.get("LoadState") == "loaded")
}

/// Disables and stops a unit, which need not exist.
pub(super) fn turn_off(unit: &str) -> Result<(), CliError> {
    let state = state(unit)?;
    // A supervisor deletes its drop-in files if it is disabled when it ends.
    if is_enabled(&state) {
        systemctl(&["disable", unit])?;
    }
    if is_active(&state) {
        systemctl(&["stop", unit])?;
    }
    // This fails for a unit that systemd has forgotten already.
    let _ = systemctl(&["reset-failed", unit]);
    Ok(())
}

impl Units {
    /// The units as they are now.
    pub(crate) fn find(name: &str) -> Result<Self, CliError> {
        let mut units = Self { name: name.to_owned(), ..Self::default() };
        units.sockets = sockets_in_use(&units.service())?;
        for unit in units.all() {
            let link = Path::new(UNITS).join(&unit);
            if is_enabled(&state(&unit)?) {
                units.links.extend(fs::read_link(&link).ok().map(|target| (link, target)));
                units.enabled.insert(unit);
            }
        }
        Ok(units)
    }

    /// For a host that did not run the plain service: if that ends up here, it has to start at boot.
    pub(crate) fn expect_use(&mut self) {
        self.enabled = self.all().into_iter().collect();
    }

    pub(crate) fn service(&self) -> String {
        format!("{}.service", self.name)
    }

    pub(crate) fn supervisor(&self) -> String {
        format!("pickbox-own@{}.service", self.name)
    }

    /// The sockets, and then the service: the order in which they start, and stop without being started again.
    pub(crate) fn all(&self) -> Vec<String> {
        self.sockets.iter().cloned().chain([self.service()]).collect()
    }

    pub(crate) fn is_supervised(&self) -> bool {
        state(&self.supervisor()).is_ok_and(|it| is_enabled(&it) || is_active(&it))
    }

    /// Whether the supervisor runs now, and after a reboot.
    pub(crate) fn is_supervisor_active(&self) -> bool {
        state(&self.supervisor()).is_ok_and(|it| is_enabled(&it) && is_active(&it))
    }

    pub(crate) fn start_supervisor(&self) -> Result<(), CliError> {
        keep_sockets_in_use(&self.service(), &self.sockets)?;
        systemctl(&["enable", "--now", &self.supervisor()]).map(drop)
    }

    pub(crate) fn stop_supervisor(&self) -> Result<(), CliError> {
        turn_off(&self.supervisor())
    }

    /// Keeps the plain service from starting at boot.
    pub(crate) fn disable(&self) -> Result<(), CliError> {
        for unit in self.all() {
            if is_enabled(&state(&unit)?) {
                systemctl(&["disable", "--no-reload", &unit])?;
            }
        }
        self.restore_links()?;
        systemctl(&["daemon-reload"]).map(drop)
    }

    fn restore_links(&self) -> Result<(), CliError> {
        let mut missing = self.links.iter().filter(|(link, _)| link.symlink_metadata().is_err());
        missing.try_for_each(|(link, target)| {
            let made = Directory::around(link).and_then(|(units, name)| units.link(name, target));
            made.map_err(cannot("create", link))
        })
    }

    /// Disables and stops the plain service.
    pub(crate) fn stop(&self) -> Result<(), CliError> {
        self.disable()?;
        self.all().iter().try_for_each(|unit| turn_off(unit))
    }

    /// Enables what was enabled, and starts the plain service.
    pub(crate) fn start(&self) -> Result<(), CliError> {
        self.restore_links()?;
        for unit in &self.enabled {
            // A generated unit cannot be enabled.
            if state(unit)?.get("UnitFileState") != "generated" {
                systemctl(&["enable", unit])?;
            }
        }
        let service = self.service();
        if !is_active(&state(&service)?) {
            self.all().iter().try_for_each(|unit| systemctl(&["start", unit]).map(drop))?;
        }
        std::thread::sleep(SETTLING);
        if state(&service)?.get("ActiveState") == "active" {
            return Ok(());
        }
        Err(CliError::Cluster(format!(
            "{service} does not keep running. See `journalctl -u {service}`."
        )))
    }

    /// The command with which an admin does the same.
    pub(crate) fn start_command(&self) -> String {
        format!("systemctl enable --now {}", self.all().join(" "))
    }
}
