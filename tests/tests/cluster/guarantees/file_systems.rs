//! What becomes of a folder on each file system: the rows of the table in `docs/reference/guarantees.md`.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use pickbox_tests::cluster::{Cluster, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks, skip};
use rustix::fs::{XattrFlags, lgetxattr, lsetxattr};

use crate::disks::places::edits_arrive;

/// Where the table is.
const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/guarantees.md");
/// An access list with the right to read for user 4242, as the kernel takes it (acl(5)).
const READER: [u8; 44] = {
    let mut list = [0xff; 44];
    let entries = [(1, 6), (2, 4), (4, 4), (16, 4), (32, 0)];
    (list[0], list[1], list[2], list[3]) = (2, 0, 0, 0);
    let mut at = 0;
    while at < entries.len() {
        let (tag, rights) = entries[at];
        (list[4 + 8 * at], list[5 + 8 * at], list[6 + 8 * at], list[7 + 8 * at]) =
            (tag, 0, rights, 0);
        at += 1;
    }
    (list[16], list[17], list[18], list[19]) = (0x92, 0x10, 0, 0);
    list
};

/// Mounts a file system, and says where the folder is on it.
type Mount = fn(&Path) -> (SmallDisk, PathBuf);

/// By name, what the kernel calls it, the program that it needs, and how it is mounted.
const FILE_SYSTEMS: [(&str, &str, &str, Mount); 6] = [
    ("ext4", "ext4", "mkfs.ext4", |at| whole(SmallDisk::mount(at, 192, &[]), at)),
    ("XFS", "xfs", "mkfs.xfs", |at| whole(SmallDisk::formatted(at, 400, &["mkfs.xfs", "-q"]), at)),
    ("a subvolume of Btrfs", "btrfs", "mkfs.btrfs", |at| {
        let disk = SmallDisk::formatted(at, 400, &["mkfs.btrfs", "-q"]);
        let folder = at.join("subvolume");
        crate::disks::places::run("btrfs", &[Path::new("subvolume"), Path::new("create"), &folder]);
        (disk, folder)
    }),
    ("tmpfs", "tmpfs", "mount", |at| {
        fs::create_dir(at).unwrap();
        whole(SmallDisk::mounted(at, "mount", &["-t", "tmpfs", "none"]), at)
    }),
    ("overlay", "overlay", "mount", |at| {
        let layer = |name: &str| {
            let layer = at.with_extension(name);
            fs::create_dir(&layer).unwrap();
            layer.display().to_string()
        };
        let layers = [
            ("lowerdir", layer("lower")),
            ("upperdir", layer("upper")),
            ("workdir", layer("work")),
        ];
        let layers = layers.map(|(word, path)| format!("{word}={path}")).join(",");
        fs::create_dir(at).unwrap();
        whole(SmallDisk::mounted(at, "mount", &["-t", "overlay", "-o", &layers, "none"]), at)
    }),
    ("FUSE (bindfs)", "fuse", "bindfs", |at| {
        let below = at.with_extension("below");
        fs::create_dir(&below).unwrap();
        fs::create_dir(at).unwrap();
        whole(SmallDisk::mounted(at, "bindfs", &[&below.display().to_string()]), at)
    }),
];

fn whole(disk: SmallDisk, at: &Path) -> (SmallDisk, PathBuf) {
    (disk, at.to_owned())
}

/// Edits go both ways on each, and the manual says what else is kept.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn each_file_system_does_what_the_manual_says() {
    if lacks(&[ROOT]) {
        return;
    }
    let known = fs::read_to_string("/proc/filesystems").unwrap();
    let manual = fs::read_to_string(MANUAL).unwrap();
    let mut missing = Vec::new();
    for (name, kernels, program, mount) in FILE_SYSTEMS {
        let is_known = known.split_whitespace().any(|word| word == kernels);
        if !is_known || kernels == "fuse" && !Path::new("/dev/fuse").exists() {
            skip(&format!("this kernel does not know {name}"));
            continue;
        }
        if lacks(&[program]) {
            continue;
        }
        let row = row_of(name, mount);
        if !manual.contains(&row) {
            missing.push(row);
        }
    }
    assert!(missing.is_empty(), "docs/reference/guarantees.md lacks\n{}", missing.join("\n"));
}

fn row_of(name: &str, mount: Mount) -> String {
    let mut cluster = Cluster::start(1);
    let node = cluster.prepare_node();
    let (disk, folder) = mount(&cluster.root().join("disk"));
    cluster.daemon_mut(node).folder = folder;
    cluster.restart(node);
    cluster.await_converged();
    edits_arrive(&cluster, node);
    let kept = what_is_kept(&cluster, node);
    let log = fs::read_to_string(&cluster.daemon(node).log).unwrap();
    let steps = if log.contains("event=stepwise_renames") { "in steps" } else { "at once" };
    cluster.kill(node);
    drop(disk);
    format!("| {name} | {steps} | {} |", kept.join(", "))
}

/// What of a file arrives besides its bytes.
fn what_is_kept(cluster: &Cluster, node: usize) -> Vec<&'static str> {
    let here = cluster.folder(0).join("kept");
    fs::write(&here, "bytes").unwrap();
    chown(&here, Some(4243), Some(4244)).unwrap();
    fs::set_permissions(&here, Permissions::from_mode(0o640)).unwrap();
    let attributes = [("user.note", b"mine".as_slice()), ("system.posix_acl_access", &READER)];
    for (name, value) in attributes {
        lsetxattr(&here, name, value, XattrFlags::empty()).unwrap();
    }
    cluster.write(0, "last", "");
    cluster.await_converged();
    let there = cluster.folder(node).join("kept");
    let of = |path: &Path| fs::metadata(path).unwrap();
    let (one, other) = (of(&here), of(&there));
    let is_same =
        |name: &str| value(&here, name).is_some() && value(&here, name) == value(&there, name);
    let all = [
        ("modes", one.mode() == other.mode()),
        ("times", one.modified().unwrap() == other.modified().unwrap()),
        ("owners", (one.uid(), one.gid()) == (other.uid(), other.gid())),
        ("attributes", is_same("user.note")),
        ("access lists", is_same("system.posix_acl_access")),
    ];
    all.into_iter().filter_map(|(word, is_kept)| is_kept.then_some(word)).collect()
}

fn value(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = vec![0; 256];
    let length = lgetxattr(path, OsStr::new(name), &mut value[..]).ok()?;
    value.truncate(length);
    Some(value)
}
