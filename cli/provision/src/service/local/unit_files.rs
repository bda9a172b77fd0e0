//! The drop-in files of a service. None of them needs a program of Pickbox.

use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::systemd::OFF_SWITCH;
use pickbox_base::{Host, files};
use pickbox_setup::for_services::quoted;
use pickbox_supervisor::{Role, ServiceUnit, ServiceUnits, uncover};
use pickbox_support::terminal::shell_word;

use super::note::Note;

/// The directory of the admin's units.
pub(crate) const UNITS: &str = "/etc/systemd/system";
pub(crate) const DROP_IN: &str = "pickbox-data.conf";
pub(super) const HEAD: &str =
    "# Written by `pickbox service add`, and deleted by `pickbox service remove`.\n[Unit]\n";

/// Refuses a path that would not stay one value in these files. Another host may have chosen it.
pub(crate) fn check_path(path: &Path) -> Result<(), CliError> {
    let is_special = |it: char| it.is_control() || "\\\"".contains(it);
    let is_plain = |name: &str| !name.contains(is_special) && name.trim_end() == name;
    if path.iter().all(|name| name.to_str().is_some_and(is_plain)) {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "'{}' cannot be written into a unit. Use names in UTF-8 without a backslash, a double quote, a control \
         character or a space at the end.",
        path.to_string_lossy().escape_debug()
    )))
}

fn drop_ins(unit: &str) -> PathBuf {
    Path::new(UNITS).join(format!("{unit}.d"))
}

fn delete(host: &Host<'_>, directory: &Path, name: &str) -> Result<(), CliError> {
    host.remove_file(&directory.join(name))?;
    // It stays if it has other files.
    let _ = files::remove_directory(&host.at(directory));
    Ok(())
}

/// The unit whose link from a target lets the plain service run.
fn main_unit(service_units: &ServiceUnits) -> Option<&str> {
    service_units.units(|it| it.role == Role::Named).pop()
}

impl Note {
    /// From now on, the units and the supervisor start only with the mounts.
    pub(crate) fn write_drop_ins(&self, host: &Host<'_>) -> Result<(), CliError> {
        let (mut text, mut of_supervisor) = (HEAD.to_owned(), HEAD.to_owned());
        for mount in self.mounts() {
            text.extend(["RequiresMountsFor=", &quoted(&mount.point), "\n"]);
            let unit = mount.unit(host)?;
            of_supervisor.extend(["Wants=", &unit, "\nAfter=", &unit, "\n"]);
        }
        let service_units = self.service_units(host)?;
        for service_unit in
            service_units.all.iter().filter(|it| it.is_gated() && it.role != Role::Trigger)
        {
            let mut text = text.clone();
            // systemd forgets a disabled trigger that no unit names, and the supervisor would not find it.
            for trigger in
                service_unit.triggers().iter().filter(|it| self.units.sockets.contains(*it))
            {
                text.extend(["After=", trigger, "\n"]);
            }
            host.write_file(&drop_ins(&service_unit.unit).join(DROP_IN), &text)?;
        }
        host.write_file(&drop_ins(&self.units.supervisor()).join(DROP_IN), &of_supervisor)
    }

    /// Deletes those drop-in files, and the ones of the supervisor's making.
    pub(crate) fn delete_drop_ins(&self, host: &Host<'_>) -> Result<(), CliError> {
        let (service_units, supervisor) = (self.service_units(host)?, self.units.supervisor());
        for unit in service_units.units(ServiceUnit::is_gated).into_iter().chain([&*supervisor]) {
            delete(host, &drop_ins(unit), DROP_IN)?;
        }
        uncover(host, &self.units.service())?;
        host.systemctl(&["daemon-reload"]).map(drop)
    }

    /// The drop-in file that keeps a unit off while no supervisor does: other units and packages would start it.
    fn off_switch(&self) -> String {
        format!("{OFF_SWITCH}{}.conf", self.units.name)
    }

    /// All of those files, for a shell.
    pub(super) fn off_switch_pattern(&self) -> String {
        format!("{UNITS}/*.d/{}", shell_word(self.off_switch()))
    }

    pub(super) fn write_off_switches(
        &self,
        host: &Host<'_>,
        service_units: &ServiceUnits,
    ) -> Result<(), CliError> {
        let main = main_unit(service_units).map_or_else(|| self.units.service(), str::to_owned);
        let text = format!(
            "# Written by `pickbox service`: this host lacks the current data of {}. To run it here all the same, enable\n\
             # {main}, or delete {}\n[Unit]\nConditionPathExistsGlob={UNITS}/*.target.wants/{main}\n",
            self.units.name,
            self.off_switch_pattern()
        );
        let mut gated = service_units.units(ServiceUnit::is_gated).into_iter();
        gated.try_for_each(|unit| host.write_file(&drop_ins(unit).join(self.off_switch()), &text))
    }

    /// Whether `systemctl enable` makes the link that the off switches look for.
    pub(super) fn is_switched_by_enabling(host: &Host<'_>, service_units: &ServiceUnits) -> bool {
        let state = main_unit(service_units).and_then(|it| host.unit(it, "UnitFileState").ok());
        state.is_some_and(|it| ["enabled", "disabled", "linked"].contains(&it.get("UnitFileState")))
    }

    pub(crate) fn delete_off_switches(&self, host: &Host<'_>) -> Result<(), CliError> {
        for directory in host.names(UNITS).iter().map(|it| Path::new(UNITS).join(it)) {
            if host.has(&directory.join(self.off_switch())) {
                delete(host, &directory, &self.off_switch())?;
            }
        }
        host.systemctl(&["daemon-reload"]).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_cannot_add_a_line_to_a_unit() {
        assert!(check_path(Path::new("/srv/it's 100% $x/ü@1")).is_ok());
        for path in ["/srv/a\nExecStart=x", "/srv/a\\", "/srv/a\" b", "/srv/a /b", "/srv/a\r"] {
            assert!(check_path(Path::new(path)).is_err(), "{path}");
        }
    }
}
