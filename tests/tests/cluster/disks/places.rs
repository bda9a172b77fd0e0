//! Where a folder and its state may lie: on file systems of their own, or above others. Mounting needs root.

use std::fs;
use std::path::Path;
use std::process::Command;

use pickbox_tests::cluster::{Cluster, Signal, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks};

/// Edits of all kinds go both ways, with what was displaced in the history.
pub(crate) fn edits_arrive(cluster: &Cluster, node: usize) {
    let other = (node + 1) % cluster.count();
    let _ = fs::remove_dir_all(cluster.folder(node).join("e"));
    cluster.write(other, "small", "one");
    cluster.write(other, "large", vec![7; 200_000]);
    fs::create_dir_all(cluster.folder(node).join("d")).unwrap();
    cluster.write(node, "d/here", "two");
    cluster.await_converged();
    cluster.write(other, "small", "three");
    cluster.write(node, "large", vec![8; 200_000]);
    fs::rename(cluster.folder(other).join("d"), cluster.folder(other).join("e")).unwrap();
    cluster.await_converged();
    assert_eq!(cluster.read(node, "small").unwrap(), b"three");
    assert_eq!(cluster.read(node, "e/here").unwrap(), b"two");
    let status = cluster.status(node).unwrap();
    assert!(status.waiting.is_empty(), "{:?}", status.waiting);
}

/// The usual way to give a service its space. What the disk keeps at its top is its own.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_folder_may_be_a_mount_point() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(1);
    let node = cluster.prepare_node();
    let folder = cluster.folder(node).to_owned();
    let _disk = SmallDisk::mount(&folder, 192, &[]);
    // No rename reaches the state directory from here.
    cluster.write(node, "local", "mine");
    cluster.daemon_mut(node).entry.push("--discard-local".to_owned());
    cluster.restart(node);
    cluster.await_that("the file is moved aside", |cluster| {
        cluster.read(node, ".pickbox-state/discarded/local").is_some()
    });
    cluster.await_converged();
    assert_eq!(cluster.read(0, "local"), None);
    edits_arrive(&cluster, node);
    assert!(folder.join("lost+found").exists() && !cluster.folder(0).join("lost+found").exists());
    // Over a kill too.
    cluster.kill(node);
    cluster.write(0, "small", "four");
    cluster.restart(node);
    cluster.await_converged();
    assert_eq!(cluster.read(node, "small").unwrap(), b"four");
    cluster.daemon(node).signal(Signal::KILL);
}

/// No event reports the end of a mount inside the folder.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn files_that_a_mount_hid_are_replicated_when_it_is_gone() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(2);
    cluster.terminate(1);
    fs::create_dir(cluster.path(1, "mounted")).unwrap();
    cluster.write(1, "mounted/hidden", "text");
    let mount = SmallDisk::mounted(&cluster.path(1, "mounted"), "mount", &["-t", "tmpfs", "none"]);
    cluster.restart(1);
    let names_it = |cluster: &Cluster| {
        let status = cluster.status(1)?;
        Some(status.notices.iter().chain(&status.waiting).any(|line| line.starts_with("mounted: ")))
    };
    cluster.await_that("the mount is named", |cluster| names_it(cluster) == Some(true));
    drop(mount);
    cluster.await_content("mounted/hidden", "text");
    cluster.await_that("the mount is not named", |cluster| names_it(cluster) == Some(false));
}

/// What a former run had put beside the folder follows to where the folder is.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_state_directory_may_be_on_another_file_system() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(2);
    edits_arrive(&cluster, 1);
    let versions = cluster.ask(1, "LOCAL LOG small").unwrap();
    let disk = SmallDisk::mount(&cluster.root().join("elsewhere"), 192, &[]);
    cluster.terminate(1);
    let from = cluster.daemon(1).state.clone();
    let to = cluster.root().join("elsewhere").join("state");
    run("mv", &[&from, &to]);
    cluster.daemon_mut(1).state = to;
    cluster.restart(1);
    cluster.await_converged();
    assert_eq!(cluster.ask(1, "LOCAL LOG small").unwrap(), versions);
    edits_arrive(&cluster, 1);
    // And back: what is kept in the folder meanwhile comes along.
    let versions = cluster.ask(1, "LOCAL LOG small").unwrap();
    assert!(versions.contains("kept"), "{versions}");
    cluster.terminate(1);
    run("mv", &[&cluster.daemon(1).state, &from]);
    cluster.daemon_mut(1).state = from;
    cluster.restart(1);
    cluster.await_converged();
    assert_eq!(cluster.ask(1, "LOCAL LOG small").unwrap(), versions);
    cluster.kill(1);
    drop(disk);
}

/// A folder that comes with the image of a container is another directory once something is written to it.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_folder_may_come_from_below_an_overlay() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(1);
    let node = cluster.prepare_node();
    let (root, folder) = (cluster.root().to_owned(), cluster.folder(node).to_owned());
    let merged = root.join("merged");
    for directory in ["lower/f", "upper", "work", "merged"] {
        fs::create_dir_all(root.join(directory)).unwrap();
    }
    fs::write(root.join("lower/f/image"), "from below").unwrap();
    let layers = ["lowerdir=lower", "upperdir=upper", "workdir=work"]
        .map(|layer| layer.replace('=', &format!("={}/", root.display())))
        .join(",");
    run(
        "mount",
        &[
            Path::new("-t"),
            Path::new("overlay"),
            Path::new("o"),
            Path::new("-o"),
            Path::new(&layers),
            &merged,
        ],
    );
    cluster.daemon_mut(node).folder = merged.join("f");
    cluster.daemon_mut(node).entry.push("--merge".to_owned());
    cluster.restart(node);
    cluster.await_converged();
    assert_eq!(cluster.read(0, "image").unwrap(), b"from below");
    for _ in 0..2 {
        cluster.terminate(node);
        cluster.restart(node);
        edits_arrive(&cluster, node);
    }
    cluster.kill(node);
    cluster.daemon_mut(node).folder = folder;
    run("umount", &[Path::new("-l"), &merged]);
}

pub(crate) fn run(program: &str, arguments: &[&Path]) {
    let output = Command::new(program).args(arguments).output().unwrap();
    assert!(output.status.success(), "{program} {arguments:?}: {output:?}");
}
