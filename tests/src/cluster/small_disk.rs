//! Small file systems that run out of room. Mounting them needs root.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate};

use super::Cluster;

/// The largest piece of room that is taken at once.
const PIECE: u64 = 64 << 20;
/// The smallest one.
const BLOCK: u64 = 4 << 10;

/// A file system of its own, until it is dropped.
#[derive(Debug)]
pub struct SmallDisk {
    at: PathBuf,
}

impl SmallDisk {
    /// Makes one of so many MiB and mounts it at `at`, which is made too. `habits` are for `mkfs.ext4`.
    ///
    /// # Panics
    /// When that is not possible, as for who is not root.
    #[must_use]
    pub fn mount(at: &Path, mebibytes: u64, habits: &[&str]) -> Self {
        Self::formatted(at, mebibytes, &[&["mkfs.ext4", "-q", "-F", "-m0"], habits].concat())
    }

    /// The same for another file system, which this command makes in an image.
    ///
    /// # Panics
    /// As [`Self::mount`].
    #[must_use]
    pub fn formatted(at: &Path, mebibytes: u64, command: &[&str]) -> Self {
        let image = at.with_extension("image");
        fs::create_dir(at).expect("a new directory");
        File::create(&image).and_then(|file| file.set_len(mebibytes << 20)).expect("an image");
        let image = image.to_string_lossy();
        let (program, habits) = command.split_first().expect("a command");
        run(program, &[habits, &[&image]].concat());
        Self::mounted(at, "mount", &["-o", "loop", &image])
    }

    /// What this command mounts at `at`, which is there.
    ///
    /// # Panics
    /// When it fails.
    #[must_use]
    pub fn mounted(at: &Path, program: &str, arguments: &[&str]) -> Self {
        run(program, &[arguments, &[&at.to_string_lossy()]].concat());
        Self { at: at.to_owned() }
    }

    /// Changes the first bytes of a file on the device, behind the back of the file system. It must be ext4 with blocks
    /// of 4 KiB.
    ///
    /// # Panics
    /// When the file has no block.
    pub fn rot(&self, file: &Path) {
        File::open(file).and_then(|file| file.sync_all()).expect("a file");
        // FIBMAP; perl is part of every Debian.
        let script = r#"open F, "<", $ARGV[0] or die $!; $b = pack("L", 0); ioctl(F, 1, $b) or die $!;
            open D, "+<", $ARGV[1] or die $!; seek D, 4096 * (unpack("L", $b) or die), 0; print D "rot""#;
        run(
            "perl",
            &[
                "-e",
                script,
                &file.to_string_lossy(),
                &self.at.with_extension("image").to_string_lossy(),
            ],
        );
    }

    /// Takes every byte that is left.
    ///
    /// # Panics
    /// When it is taken already.
    pub fn fill(&self) {
        let ballast = File::create_new(self.ballast()).expect("it is not full yet");
        let (mut length, mut piece) = (0, PIECE);
        while piece >= BLOCK {
            match fallocate(&ballast, FallocateFlags::empty(), length, piece) {
                Ok(()) => length += piece,
                Err(_) => piece /= 2,
            }
        }
    }

    /// Takes every inode that is left.
    ///
    /// # Panics
    /// When they are taken already.
    pub fn fill_inodes(&self) {
        let ballast = self.ballast();
        fs::create_dir(&ballast).expect("it is not full yet");
        for number in 0.. {
            if File::create_new(ballast.join(format!("{number}"))).is_err() {
                return;
            }
        }
    }

    /// Gives back what was taken.
    ///
    /// # Panics
    /// When nothing was.
    pub fn empty(&self) {
        let ballast = self.ballast();
        let done =
            if ballast.is_dir() { fs::remove_dir_all(ballast) } else { fs::remove_file(ballast) };
        done.expect("what was taken");
    }

    /// The number of its loop device, as `MAJOR:MINOR`.
    fn device(&self) -> String {
        let device = fs::metadata(&self.at).expect("a mount").dev();
        format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device))
    }

    /// Syncs it, and returns the bytes that its device has written so far.
    ///
    /// # Panics
    /// If it has no device.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        rustix::fs::syncfs(File::open(&self.at).expect("a mount")).expect("a disk");
        let counts = fs::read_to_string(format!("/sys/dev/block/{}/stat", self.device()));
        let sectors = counts.expect("a device").split_whitespace().nth(6).map(str::parse::<u64>);
        sectors.expect("a count").expect("a number") * 512
    }

    /// Has its device bypass the page cache of the image, as a disk would.
    #[must_use]
    pub fn direct(self) -> Self {
        let link = fs::read_link(format!("/sys/dev/block/{}", self.device())).unwrap_or_default();
        let device = Path::new("/dev").join(link.file_name().unwrap_or_default());
        run("losetup", &["--direct-io=on", &device.to_string_lossy()]);
        self
    }

    fn ballast(&self) -> PathBuf {
        self.at.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.at).output();
    }
}

impl Cluster {
    /// Ends a node and starts it again with its folder and its state on this disk.
    pub fn move_to(&mut self, number: usize, disk: &SmallDisk) {
        self.terminate(number);
        let daemon = self.daemon_mut(number);
        for path in [&mut daemon.folder, &mut daemon.state] {
            run("cp", &["-a", &path.to_string_lossy(), &disk.at.to_string_lossy()]);
            *path = disk.at.join(path.file_name().expect("a name"));
        }
        daemon.entry.push("--accept-folder".to_owned());
        self.restart(number);
    }
}

pub(super) fn run(program: &str, arguments: &[&str]) {
    let output = Command::new(program).args(arguments).output();
    let output = output.unwrap_or_else(|error| panic!("{program}: {error}; see `make setup`"));
    assert!(output.status.success(), "{program} {arguments:?}: {output:?}");
}
