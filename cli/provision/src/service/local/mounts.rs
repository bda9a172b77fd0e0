//! Mounts a directory of the folder where a service expects it, and gives the service a plain directory back.

use std::io::{self, ErrorKind};
use std::path::Path;

use pickbox_base::exit::CliError;
use pickbox_base::files::Inode;
use pickbox_base::installed::service_layout::DataMount;
use pickbox_base::{Host, files};
use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::cannot;
use super::data::{self, Staging};
use super::note::Note;
use super::survey::is_mount_point;
use super::unit_files::{HEAD, UNITS};
use super::units::turn_off;

/// The attribute with the security label (selinux(8)).
const LABEL: &str = "security.selinux";
const LABEL_BYTES_MAX: usize = 1_024;
/// The most passes over a tree that its writer keeps changing.
const PASSES_MAX: usize = 10;

/// A path as the whole value of a setting.
fn bare(path: &Path) -> String {
    path.to_string_lossy().replace('%', "%%")
}

impl Note {
    /// Mounts a directory, now and at each boot.
    pub(crate) fn mount(&self, host: &Host<'_>, mount: &DataMount) -> Result<(), CliError> {
        let unit = mount.unit(host)?;
        host.write_file(&Path::new(UNITS).join(&unit), &self.mount_text(mount))?;
        if !mount.is_in_place() {
            if is_mount_point(&mount.point) {
                host.systemctl(&["stop", "--", &unit])?;
            }
            data::bind(host, &mount.place, &mount.point)?;
        }
        // With this, systemd also finds that the unit is mounted.
        host.systemctl(&["daemon-reload"]).map(drop)
    }

    fn mount_text(&self, DataMount { place, point }: &DataMount) -> String {
        let mut text = format!("{HEAD}Description=Replicated data of {}\n", self.units.service());
        // Other hosts can put a symlink into the folder, and mount(8) would follow it.
        // RACE: one that arrives between this check and the mount is followed. The supervisor refuses that mount or that
        // link. systemd checks the mount point in the same way, with the same race.
        for path in place.ancestors().take_while(|it| *it != self.folder) {
            text.extend(["AssertPathIsSymbolicLink=!", &bare(path), "\n"]);
        }
        let (place, point) = (bare(place), bare(point));
        format!(
            "{text}AssertPathIsDirectory={place}\n[Mount]\nWhat={place}\nWhere={point}\nType=none\n\
             Options=bind,nofail\nLazyUnmount=yes\n"
        )
    }
}

/// Copies the directory beside its mount point.
pub(crate) fn copy_out(mount: &DataMount) -> Result<(), CliError> {
    data::require_unused(&mount.point)?;
    let staging = Staging::beside(&mount.point);
    staging.fill(&mount.place).or_else(|error| staging.discard().and(Err(error)))
}

/// Removes a mount. If it `takes_copy`, the one that [`copy_out`] has made gets its place.
pub(crate) fn dismantle(
    host: &Host<'_>,
    mount: &DataMount,
    takes_copy: bool,
) -> Result<(), CliError> {
    let (unit, point, staging) = (mount.unit(host)?, &mount.point, Staging::beside(&mount.point));
    turn_off(host, &unit)?;
    host.remove_file(&Path::new(UNITS).join(unit))?;
    host.systemctl(&["daemon-reload"])?;
    if !takes_copy {
        // This removes only an empty mount point.
        let _ = files::remove_directory(point);
    } else if staging.has_copy() {
        data::set_aside(point)?;
        staging.publish(point)?;
    }
    staging.discard()
}

fn label_at(path: &Path) -> Option<Vec<u8>> {
    let mut label = vec![0; LABEL_BYTES_MAX];
    let length = getxattr(path, LABEL, label.as_mut_slice()).ok()?;
    label.truncate(length);
    Some(label)
}

/// The label of this host's own data, or else the one that its policy has for that path.
pub(crate) fn local_label(host: &Host<'_>, point: &Path) -> Option<Vec<u8>> {
    label_at(point).or_else(|| {
        let named =
            host.run("matchpathcon", &["-n", "-m", "dir", &point.to_string_lossy()]).ok()?;
        named.contains(':').then(|| named.trim().into())
    })
}

/// Gives a tree a label. Labels are not replicated, and what arrives later inherits that of its directory.
pub(crate) fn relabel(place: &Path, label: &[u8]) -> Result<(), CliError> {
    let top = data::open_directory(place)?;
    let is_same = |other: Vec<u8>| {
        other.strip_suffix(b"\0").unwrap_or(&other) == label.strip_suffix(b"\0").unwrap_or(label)
    };
    for _ in 0..PASSES_MAX {
        let mut has_changed = false;
        let pass = top.visit_all(&mut |inode: &Inode| {
            if !label_at(&inode.held()).is_some_and(is_same) {
                setxattr(inode.held(), LABEL, label, XattrFlags::empty())
                    .map_err(io::Error::from)?;
                has_changed = true;
            }
            Ok(())
        });
        match pass {
            Ok(()) if !has_changed => return Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(cannot("label", place)(error));
            }
            _ => {}
        }
    }
    Err(CliError::Cluster(format!(
        "{} changes too fast to be labelled. Stop the service for a moment.",
        place.display()
    )))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::{Command, Stdio};

    use super::*;

    /// A directory of the folder and a mount point, each with a file `db`. Nothing is mounted.
    fn mount_in(top: &Path) -> DataMount {
        let top = top.canonicalize().unwrap();
        let mount = DataMount { place: top.join("place"), point: top.join("point") };
        for (directory, text) in [(&mount.place, "replicated"), (&mount.point, "local")] {
            fs::create_dir(directory).unwrap();
            fs::write(directory.join("db"), text).unwrap();
        }
        mount
    }

    fn text_in(directory: &Path) -> String {
        fs::read_to_string(directory.join("db")).unwrap()
    }

    /// Dismantles it on a host whose mount unit has stopped.
    fn dismantle_in(top: &Path, mount: &DataMount, takes_copy: bool) {
        let programs = |program: &str, _: &[&str]| match program {
            "systemd-escape" => Ok("point.mount".to_owned()),
            _ => Ok("ActiveState=inactive".to_owned()),
        };
        dismantle(&Host::in_directory(top, &programs), mount, takes_copy).unwrap();
    }

    /// A mount that has outlasted its unit still shows the replicated data there.
    #[test]
    fn a_host_that_leaves_a_service_deletes_no_file_at_the_mount_point() {
        let top = tempfile::tempdir().unwrap();
        let mount = mount_in(top.path());
        dismantle_in(top.path(), &mount, false);
        assert_eq!(text_in(&mount.point), "local");
    }

    #[test]
    fn the_plain_service_gets_the_replicated_data_and_former_files_are_kept_aside() {
        let top = tempfile::tempdir().unwrap();
        let mount = mount_in(top.path());
        copy_out(&mount).unwrap();
        // An interrupted removal repeats this step.
        for _ in 0..2 {
            dismantle_in(top.path(), &mount, true);
            assert_eq!(text_in(&mount.point), "replicated");
            let asides: Vec<_> = data::asides(&mount.point).iter().map(|it| text_in(it)).collect();
            assert_eq!(asides, ["local"]);
        }
    }

    #[test]
    fn data_is_not_copied_while_a_program_writes_to_it() {
        let top = tempfile::tempdir().unwrap();
        let mount = mount_in(top.path());
        let file = fs::File::create(mount.point.join("log")).unwrap();
        let mut writer = Command::new("cat").stdin(Stdio::piped()).stdout(file).spawn().unwrap();
        let outcome = copy_out(&mount);
        // This closes its input, so it ends.
        writer.wait().unwrap();
        assert!(outcome.unwrap_err().to_string().contains("open for writing"));
        assert!(!Staging::beside(&mount.point).has_copy());
    }
}
