//! The mount unit and the drop-in files that give a service its directory. None of them needs a program of Pickbox.

use std::path::{Path, PathBuf};

use pickbox_host::exit::CliError;
use pickbox_host::files;
use pickbox_host::systemd::{STANDBY_DROP_IN, systemctl};
use pickbox_setup::for_services::{command_word, quoted, run_program, write_file};

use super::data::{bind, is_same_directory};
use super::note::Note;
use super::remove_file;
use super::survey::is_mount_point;
use super::units::turn_off;

/// The directory of the admin's units.
pub(crate) const UNITS: &str = "/etc/systemd/system";
pub(crate) const DROP_IN: &str = "pickbox-data.conf";
const HEAD: &str =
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

/// The name that the unit for a mount point must have.
pub(crate) fn mount_unit(point: &Path) -> Result<String, CliError> {
    let name =
        run_program("systemd-escape", &["--path", "--suffix=mount", &point.to_string_lossy()])?;
    Ok(name.trim().to_owned())
}

fn drop_ins(unit: &str) -> PathBuf {
    Path::new(UNITS).join(format!("{unit}.d"))
}

/// A path as the whole value of a setting.
fn bare(path: &Path) -> String {
    path.to_string_lossy().replace('%', "%%")
}

impl Note {
    /// From now on, the service starts only on the directory in the folder.
    pub(crate) fn write_drop_in(&self) -> Result<(), CliError> {
        let mut text = HEAD.to_owned();
        // systemd forgets a disabled socket that no unit names, and the supervisor would not find it.
        text.extend(self.units.sockets.iter().flat_map(|socket| ["After=", socket, "\n"]));
        if let Some(point) = &self.mount {
            let check =
                self.unless_mounted(point, r#"{ echo "$$0 is not mounted at $$1"; exit 255; }"#);
            text.extend([
                "RequiresMountsFor=",
                &quoted(point),
                "\n[Service]\nExecCondition=+",
                &check,
                "\n",
            ]);
        }
        write_file(&drop_ins(&self.units.service()).join(DROP_IN), &text)
    }

    /// A command line that runs `script` unless the mount point shows the directory.
    fn unless_mounted(&self, point: &Path, script: &str) -> String {
        let (place, point) = (command_word(&self.place()), command_word(point));
        format!(r#"/bin/sh -c 'test "$$0" -ef "$$1" || {script}' {place} {point}"#)
    }

    /// Mounts the directory, now and at each boot.
    pub(crate) fn mount_at(&self, point: &Path) -> Result<(), CliError> {
        let unit = mount_unit(point)?;
        write_file(&Path::new(UNITS).join(&unit), &self.mount_text(point))?;
        // A mount keeps showing a directory that was replaced. The service then fails, and its supervisor restarts.
        let remount = self.unless_mounted(point, r#"systemctl restart "$$2""#);
        let word = command_word(Path::new(&unit));
        let text = format!(
            "{HEAD}Wants={unit}\nAfter={unit}\n[Service]\nExecStartPre=-{remount} {word}\n"
        );
        write_file(&drop_ins(&self.units.supervisor()).join(DROP_IN), &text)?;
        if !is_same_directory(&self.place(), point) {
            if is_mount_point(point) {
                systemctl(&["stop", &unit])?;
            }
            bind(&self.place(), point)?;
        }
        // With this, systemd also finds that the unit is mounted.
        systemctl(&["daemon-reload"]).map(drop)
    }

    fn mount_text(&self, point: &Path) -> String {
        let place = self.place();
        let mut text = format!("{HEAD}Description=Replicated data of {}\n", self.units.service());
        // Other hosts can put a symlink into the folder, and mount(8) would follow it.
        // RACE: one that arrives between this check and the mount is followed. The service refuses that mount, or else
        // its supervisor refuses the link. systemd checks the mount point in the same way, with the same race.
        for path in place.ancestors().take_while(|it| *it != self.folder) {
            text.extend(["AssertPathIsSymbolicLink=!", &bare(path), "\n"]);
        }
        let (place, point) = (bare(&place), bare(point));
        format!(
            "{text}AssertPathIsDirectory={place}\n[Mount]\nWhat={place}\nWhere={point}\nType=none\n\
             Options=bind,nofail\nLazyUnmount=yes\n"
        )
    }

    /// Removes the mount. The service cannot start until its drop-in file is gone too.
    pub(crate) fn unmount(&self) -> Result<(), CliError> {
        let Some(point) = &self.mount else { return Ok(()) };
        let unit = mount_unit(point)?;
        turn_off(&unit)?;
        remove_file(&Path::new(UNITS).join(unit))?;
        systemctl(&["daemon-reload"]).map(drop)
    }

    /// Deletes the drop-in files, also those of the supervisor's making.
    pub(crate) fn delete_drop_ins(&self) -> Result<(), CliError> {
        for unit in self.units.all().into_iter().chain([self.units.supervisor()]) {
            let directory = drop_ins(&unit);
            [DROP_IN, STANDBY_DROP_IN]
                .iter()
                .try_for_each(|it| remove_file(&directory.join(it)))?;
            // It stays if it has files of the admin.
            let _ = files::remove_directory(&directory);
        }
        systemctl(&["daemon-reload"]).map(drop)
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
