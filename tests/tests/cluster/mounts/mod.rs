//! Mounts in the folder, and of its single files: `docs/reference/mounts.md`.

mod drawn;
mod hiding;
mod single_files;

use std::fs;
use std::io::Read;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use pickbox_tests::cluster::{Cluster, SmallDisk};

/// Mounts an empty file system on a directory, until the result is dropped.
fn volume_on(directory: &Path) -> SmallDisk {
    SmallDisk::mounted(directory, "mount", &["-t", "tmpfs", "none"])
}

/// Mounts a file or directory on another one, until the result is dropped.
pub(crate) fn bind(source: &Path, point: &Path) -> SmallDisk {
    SmallDisk::mounted(point, "mount", &["--bind", source.to_str().unwrap()])
}

/// A process with a mount namespace of its own, in which one file is mounted. The daemon cannot see that mount.
struct Container {
    process: Child,
    /// A path to the mounted file, as that process sees it.
    file: PathBuf,
}

impl Container {
    fn with_file(cluster: &Cluster, node: usize, path: &str) -> Self {
        let script = r#"mount --bind "$1" "$2" && echo && read -r line"#;
        let point = tempfile::NamedTempFile::new_in(cluster.root()).unwrap().keep().unwrap().1;
        let source = cluster.path(node, path);
        let mut command = Command::new("unshare");
        // As a slave, it does not keep the disks of other tests mounted.
        command.args(["--mount", "--propagation=slave", "sh", "-c", script, "sh"]);
        command.arg(source).arg(&point);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        process.stdout.take().unwrap().read_exact(&mut [0]).expect("the file is mounted");
        let file = PathBuf::from(format!("/proc/{}/root{}", process.id(), point.display()));
        Self { process, file }
    }

    /// Overwrites the file in place, which is the only way to save through such a mount.
    fn save(&self, bytes: impl AsRef<[u8]>) {
        fs::write(&self.file, bytes).unwrap();
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A cluster whose folders have `uploads/1.jpg`, `site/page`, and the symlinks `current` and `media` to those directories.
fn site(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes);
    for (directory, link) in [("uploads", "media"), ("site", "current")] {
        fs::create_dir(cluster.path(0, directory)).unwrap();
        symlink(directory, cluster.path(0, link)).unwrap();
    }
    cluster.write(0, "uploads/1.jpg", "first");
    cluster.write(0, "site/page", "first");
    cluster.await_flushed();
    cluster
}
