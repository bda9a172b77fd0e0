//! Where the directory of a service is on its file system. That is the same in every container, unlike its path.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_fs::{MountLine, bind_sources};
use pickbox_types::name::RelPath;
use rustix::fs::{AtFlags, CWD, Statx, StatxFlags, statx};
use rustix::process::{RawPid, geteuid};

/// The directory of a service, which need not exist yet. No mount lies between it and the top of the folder.
#[derive(Clone, Debug)]
pub(crate) struct DataPlace {
    /// Its path on this host.
    path: PathBuf,
    site: Site,
    /// The device in the status of files. On Btrfs, the tables in `/proc` show another one.
    device: (u32, u32),
    /// Its mount if that is an overlay, whose files can show the devices of its layers.
    overlay: Option<u64>,
}

/// A path from the top of a file system.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Site {
    /// As `major:minor`. It is empty if the mount is hidden, as by a chroot.
    device: Vec<u8>,
    path: PathBuf,
}

impl Site {
    /// That of a path in this mount.
    fn of(path: &Path, mount: Option<&MountLine>) -> Self {
        match mount.and_then(|mount| Some((mount, path.strip_prefix(&mount.point).ok()?))) {
            Some((mount, rest)) => {
                Self { device: mount.device.clone(), path: mount.root.join(rest) }
            }
            None => Self { device: Vec::new(), path: path.to_owned() },
        }
    }

    fn contains(&self, device: &[u8], path: &Path) -> bool {
        self.device == device && path.starts_with(&self.path)
    }

    /// The sites on which this one or its parts are mounted, and whether for writing. A mount on the directory itself
    /// is left out: a sandbox makes one only to keep the access that every process has.
    fn mounts_in(&self, table: &[MountLine]) -> impl Iterator<Item = (Self, bool)> {
        let mounts = table.iter().filter(|it| self.contains(&it.device, &it.root));
        let sites = mounts.map(|mount| {
            (
                Self::of(&mount.point, table.iter().find(|it| it.id == mount.parent)),
                mount.is_writable,
            )
        });
        sites.filter(|(site, _)| !self.contains(&site.device, &site.path))
    }

    /// Whether a mount table has it as a writable volume. Sandboxes and mounts of `/` inherit the mounts of the host,
    /// such as that of `service add`, so those do not count.
    fn is_volume_in(&self, table: &[MountLine], host: impl Fn() -> Vec<MountLine>) -> bool {
        self.mounts_in(table).any(|(site, is_writable)| {
            is_writable && self.mounts_in(&host()).all(|(other, _)| other != site)
        })
    }
}

impl DataPlace {
    /// `None` if this process does not see the folder.
    pub(crate) fn find(folder: &Path, directory: &RelPath) -> Option<Self> {
        let top = folder.canonicalize().ok()?;
        let path = top.join(String::from_utf8_lossy(directory.as_bytes()).as_ref());
        let status = statx(CWD, &top, AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
        let table = MountLine::table_of("self");
        // Linux names the mount since 5.8.
        let around = table.iter().filter(|it| top.starts_with(&it.point));
        let mount =
            around.max_by_key(|it| (it.id == status.stx_mnt_id, it.point.as_os_str().len()));
        Some(Self {
            site: Site::of(&path, mount),
            path,
            device: (status.stx_dev_major, status.stx_dev_minor),
            overlay: mount.filter(|it| it.kind == b"overlay").map(|it| it.id),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether a process stands in the directory, and belongs to root or to an owner of the data. A job of any other
    /// user could make the pauses fail.
    pub(super) fn admits_job(&self, pid: RawPid) -> bool {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let (Ok(here), Ok(user)) = (process.join("cwd").read_link(), process.metadata()) else {
            return false;
        };
        let Some(inside) = self.inside(&here) else { return false };
        let mut around = inside.ancestors().take_while(|it| it.starts_with(&self.path));
        [0, geteuid().as_raw()].contains(&user.uid())
            || around.any(|it| it.metadata().is_ok_and(|it| it.uid() == user.uid()))
    }

    /// Whether the working directory of a process is in the directory. `None` if this process may not look.
    pub(crate) fn has_as_directory(&self, pid: RawPid) -> Option<bool> {
        let here = std::fs::read_link(format!("/proc/{pid}/cwd")).ok()?;
        Some(self.inside(&here).is_some())
    }

    /// The path in the directory of a place that is in it, or in a mount of it.
    fn inside(&self, place: &Path) -> Option<PathBuf> {
        let mut names = bind_sources(place).into_iter().chain([place.to_owned()]);
        names.find(|it| it.starts_with(&self.path))
    }

    /// Whether the directory or a part of it was mounted for this process to write to.
    pub(crate) fn is_volume_of(&self, pid: RawPid) -> bool {
        let host = || ["self", "1"].into_iter().flat_map(MountLine::table_of).collect();
        self.site.is_volume_in(&MountLine::table_of(pid), host)
    }

    /// Whether a file is on the same file system.
    pub(super) fn may_have_file(&self, file: &Statx) -> bool {
        (file.stx_dev_major, file.stx_dev_minor) == self.device
            || self.overlay == Some(file.stx_mnt_id)
    }

    /// The same for a mapping with this device.
    pub(super) fn may_have_mapping(&self, major: u32, minor: u32) -> bool {
        (major, minor) == self.device
            || self.overlay.is_some()
            || format!("{major}:{minor}").as_bytes() == self.site.device
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(lines: &str) -> Vec<MountLine> {
        lines.split("; ").map(|it| MountLine::parse(it.as_bytes()).unwrap()).collect()
    }

    #[test]
    fn only_a_writable_mount_of_its_own_makes_a_container_part_of_the_service() {
        let host =
            || table("1 0 8:1 / / rw; 2 1 8:2 /@srv /srv rw; 3 1 8:2 /@srv/app /var/lib/app rw");
        let site = Site::of(Path::new("/srv/app"), host().get(1));
        for (lines, is_volume) in [
            ("5 4 0:50 / / rw; 6 5 8:2 /@srv/app /var/lib/app rw,relatime", true),
            ("5 4 0:50 / / rw; 6 5 8:2 /@srv/app/db /data rw", true),
            ("5 4 8:1 / / rw; 6 5 8:2 /@srv/app /mnt rw", true),
            ("5 4 0:50 / / rw; 6 5 8:2 /@srv/app /data ro", false),
            ("5 4 0:50 / / rw; 6 5 8:2 /@srv /data rw", false),
            ("5 4 0:50 / / rw; 6 5 8:2 /@srv/apple /data rw", false),
            ("5 4 0:50 / / rw; 6 5 8:3 /@srv/app /data rw", false),
            // These are units with `PrivateTmp=` and `ReadWritePaths=`, and a container that sees the whole host.
            ("5 4 8:1 / / rw; 6 5 8:2 /@srv/app /var/lib/app rw", false),
            ("5 4 8:2 /@srv /srv ro; 6 5 8:2 /@srv/app /srv/app rw", false),
            ("5 4 8:1 / /host rw; 6 5 8:2 /@srv/app /host/var/lib/app rw", false),
        ] {
            assert_eq!(site.is_volume_in(&table(lines), host), is_volume, "{lines}");
        }
    }
}
