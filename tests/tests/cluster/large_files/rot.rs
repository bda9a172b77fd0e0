//! Rot on real disks: wrong bytes on ext4, and read errors on Btrfs.

use std::fs::{self, File, FileTimes};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use pickbox_tests::cluster::{Cluster, SmallDisk, tool_program};
use pickbox_tests::needs::{ROOT, lacks, skip};
use pickbox_types::content_id::ContentId;
use rustix::fs::{Advice, fadvise};

use crate::guarantees::files::noise;

/// The node with the damaged disk.
const DAMAGED: usize = 2;
/// Sizes of a file that travels in the log, and of one that is read in several pieces.
const SIZES: [usize; 2] = [9_000, 300_000];

/// A cluster with files named `WORD-SIZE`, whose first bytes are their names.
fn cluster_with(format: &[&str], words: &[&str]) -> (Cluster, SmallDisk) {
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::formatted(&cluster.root().join("small"), 400, format);
    cluster.move_to(DAMAGED, &disk);
    for (path, bytes) in files(words) {
        // Complete and with an old time, so that the log has one version of it.
        let draft = cluster.root().join("draft");
        fs::write(&draft, bytes).unwrap();
        File::open(&draft).unwrap().set_times(FileTimes::new().set_modified(UNIX_EPOCH)).unwrap();
        fs::rename(draft, cluster.path(0, &path)).unwrap();
    }
    await_rest(&cluster);
    (cluster, disk)
}

fn files(words: &[&str]) -> Vec<(String, Vec<u8>)> {
    let file = |word, size| {
        let path = format!("{word}-{size}");
        let seed = ContentId::of(path.as_bytes()).0.first_chunk().copied().unwrap();
        let bytes = [path.as_bytes(), &noise(u64::from_le_bytes(seed), size)].concat();
        (path, bytes)
    };
    words.iter().flat_map(|word| SIZES.map(|size| file(word, size))).collect()
}

/// Twice, since the first flush of a node may come before the last file is placed there.
fn await_rest(cluster: &Cluster) {
    cluster.await_flushed();
    cluster.await_converged();
    cluster.await_flushed();
}

pub(crate) fn drop_from_cache(path: &Path) {
    let file = File::open(path).unwrap();
    file.sync_all().unwrap();
    fadvise(&file, 0, None, Advice::DontNeed).unwrap();
}

/// Changes the first block of a file in the image of Btrfs, so that its checksum is wrong. The log and deleted files
/// have the same bytes, so each candidate is tried.
fn make_unreadable(cluster: &Cluster, path: &Path, bytes: &[u8]) {
    drop_from_cache(path);
    let image = cluster.root().join("small.image");
    let image = File::options().read(true).write(true).open(image).unwrap();
    let mut start = [0; 32];
    for at in (0..image.metadata().unwrap().len()).step_by(4_096) {
        image.read_exact_at(&mut start, at).unwrap();
        if bytes.starts_with(&start) {
            image.write_all_at(b"?", at).unwrap();
            drop_from_cache(path);
            if fs::read(path).is_err() {
                return;
            }
            image.write_all_at(&start[..1], at).unwrap();
        }
    }
    panic!("{} can still be read", path.display());
}

/// The output of `pickbox get` on the damaged node, if it succeeds.
fn get(cluster: &Cluster, path: &str) -> Option<Vec<u8>> {
    let address = cluster.daemon(DAMAGED).admin_address().to_string();
    let output = Command::new(tool_program()).args(["get", path, "--addr", &address]).output();
    Some(output.unwrap()).filter(|output| output.status.success()).map(|output| output.stdout)
}

/// Renames the files `over-*` over others, and links the files `link-*`.
fn rename_and_link(cluster: &Cluster) {
    let at = |word: &str, size: usize| cluster.path(DAMAGED, &format!("{word}-{size}"));
    for size in SIZES {
        fs::rename(at("over", size), at("target", size)).unwrap();
        fs::hard_link(at("link", size), at("second", size)).unwrap();
        fs::set_permissions(at("second", size), PermissionsExt::from_mode(0o640)).unwrap();
    }
    for (path, bytes) in files(&["over"]) {
        cluster.await_content(&path.replace("over", "target"), bytes);
    }
    for (path, bytes) in files(&["link"]) {
        cluster.await_content(&path.replace("link", "second"), &bytes);
        cluster.await_content(&path, &bytes);
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn rot_spreads_through_no_rename_link_or_read() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let format = ["mkfs.ext4", "-q", "-F", "-b4096"];
    let (cluster, disk) = cluster_with(&format, &["over", "target", "link", "read"]);
    for (path, _) in files(&["over", "link", "read"]) {
        disk.rot(&cluster.path(DAMAGED, &path));
        drop_from_cache(&cluster.path(DAMAGED, &path));
    }
    rename_and_link(&cluster);
    for (path, bytes) in files(&["read"]) {
        let got = get(&cluster, &path).or_else(|| get(&cluster, &path));
        assert!(got.is_some_and(|got| got == bytes), "{path}");
        cluster.await_content(&path, bytes);
    }
    await_rest(&cluster);
    assert_eq!(cluster.counter_sum("rotten"), 6);
    assert_eq!(cluster.fsck(), Vec::<String>::new());
}

/// Backup tools such as rsnapshot link all files, which changes their change times and raises no event.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn rot_spreads_through_no_link_from_outside() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let (mut cluster, disk) = cluster_with(&["mkfs.ext4", "-q", "-F", "-b4096"], &["photo"]);
    // A start reads the files again that changed in the last 15 s before the stop.
    std::thread::sleep(Duration::from_secs(17));
    cluster.terminate(DAMAGED);
    for (path, _) in files(&["photo"]) {
        let file = cluster.path(DAMAGED, &path);
        disk.rot(&file);
        drop_from_cache(&file);
        fs::hard_link(&file, cluster.folder(DAMAGED).with_file_name(path)).unwrap();
    }
    cluster.restart(DAMAGED);
    cluster.await_members();
    cluster.await_flushed();
    cluster.assert_prints(DAMAGED, &["scrub"], 0, &[]);
    for (path, bytes) in files(&["photo"]) {
        cluster.await_content(&path, bytes);
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn an_unreadable_file_is_repaired_whoever_finds_it() {
    if lacks(&[ROOT, "mkfs.btrfs"]) {
        return;
    }
    if !fs::read_to_string("/proc/filesystems").unwrap().contains("btrfs") {
        return skip("this kernel does not know Btrfs");
    }
    let words = ["over", "link", "read", "scrub", "target", "old"];
    let (cluster, _disk) = cluster_with(&["mkfs.btrfs", "-q"], &words);
    for (path, _) in files(&["old"]) {
        fs::remove_file(cluster.path(0, &path)).unwrap();
    }
    await_rest(&cluster);
    let object = |bytes: &[u8]| {
        let hash = ContentId::of(bytes).to_string();
        cluster.daemon(DAMAGED).state.join("history").join(&hash[..2]).join(hash)
    };
    for (_, bytes) in files(&["old"]) {
        make_unreadable(&cluster, &object(&bytes), &bytes);
    }
    for (path, bytes) in files(&words[..4]) {
        make_unreadable(&cluster, &cluster.path(DAMAGED, &path), &bytes);
    }
    rename_and_link(&cluster);
    for (path, bytes) in files(&["read"]) {
        assert!(get(&cluster, &path).is_some_and(|got| got == bytes), "{path}");
        cluster.await_content(&path, bytes);
    }
    cluster.await_flushed();
    let (text, code) = cluster.pickbox(DAMAGED, &["scrub"]);
    assert!(code == Some(0) && text.contains("4 repaired"), "{text}");
    for (path, bytes) in files(&["scrub"]) {
        cluster.await_content(&path, bytes);
    }
    for (path, bytes) in files(&["old"]) {
        assert!(fs::read(object(&bytes)).is_ok_and(|found| found == bytes), "{path}");
    }
    await_rest(&cluster);
    assert_eq!(cluster.fsck(), Vec::<String>::new());
}
