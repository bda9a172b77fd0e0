//! An ext4 whose power can be cut, so that it loses whatever was not synced. It needs root.
//!
//! The file system is a file, mounted by a loop device, and cut off by `FS_IOC_SHUTDOWN` without flushing its journal.
//! The kernel's boot id, by which a daemon tells another boot, is replaced in the daemons' mount namespace.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::Place;
use super::small_disk::run;

/// The disk of a host, until it is dropped.
#[derive(Debug)]
pub struct PowerDisk {
    root: PathBuf,
    boots: u32,
}

impl PowerDisk {
    /// Makes one and mounts it.
    #[must_use]
    pub fn boot() -> Self {
        let root = tempfile::Builder::new().prefix("pickbox-power-").tempdir();
        let mut disk = Self { root: root.expect("a directory").keep(), boots: 0 };
        fs::create_dir(disk.path("disk")).expect("a directory");
        fs::File::create(disk.path("image")).and_then(|it| it.set_len(1 << 30)).expect("an image");
        run("mkfs.ext4", &["-q", "-F", &disk.path("image")]);
        disk.power_on();
        disk
    }

    fn path(&self, name: &str) -> String {
        self.root.join(name).to_string_lossy().into_owned()
    }

    /// Mounts the disk and makes a new boot id.
    fn power_on(&mut self) {
        self.boots += 1;
        let id = format!("{:08x}-0000-4000-8000-000000000000\n", self.boots);
        fs::write(self.path("boot_id"), id).expect("a file");
        run("mount", &["-o", "loop", &self.path("image"), &self.path("disk")]);
    }

    /// From here on nothing reaches the disk.
    pub fn cut_power(&self) {
        // FS_IOC_SHUTDOWN with FS_SHUTDOWN_FLAGS_NOLOGFLUSH; perl is part of every Debian.
        let script = r#"open F, "<", $ARGV[0] or die $!; $x = pack("L", 2); ioctl(F, 0x8004587d, $x) or die $!"#;
        run("perl", &["-e", script, &self.path("disk")]);
    }

    /// Mounts it again after a cut. The programs that used it must have ended.
    pub fn boot_again(&mut self) {
        run("umount", &["--lazy", &self.path("disk")]);
        // The mount namespace of another daemon may keep the dead file system, and mount(8) would take its loop device
        // again for the same file.
        run("cp", &["--sparse=always", &self.path("image"), &self.path("copy")]);
        fs::rename(self.path("copy"), self.path("image")).expect("a copy");
        self.power_on();
    }

    /// Takes a snapshot of the mounted disk.
    pub fn take_snapshot(&self) {
        run("fsfreeze", &["--freeze", &self.path("disk")]);
        run("cp", &["--sparse=always", &self.path("image"), &self.path("snapshot")]);
        run("fsfreeze", &["--unfreeze", &self.path("disk")]);
    }

    /// Mounts the snapshot in place of the disk. The programs that used it must have ended.
    pub fn restore_snapshot(&mut self) {
        fs::rename(self.path("snapshot"), self.path("image")).expect("a snapshot");
        self.boot_again();
    }

    /// The place for daemons on it.
    #[must_use]
    pub fn place(&self) -> Place {
        let script = "mount --bind \"$0\" /proc/sys/kernel/random/boot_id && exec \"$@\"";
        let words = ["unshare", "-m", "sh", "-c", script, &self.path("boot_id")].map(str::to_owned);
        Place { root: self.path("disk").into(), logs: self.root.clone(), launcher: words.into() }
    }
}

impl Drop for PowerDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.path("disk")).output();
        if !std::thread::panicking() {
            let _ = fs::remove_dir_all(&self.root);
        }
    }
}
