//! `pickbox mirror`, with real daemons. Source of the claims: docs/reference/mirrors.md.

mod mirror_admission;
mod mirror_border;
mod mirror_hooks;
mod mirror_releases;

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use pickbox_tests::cluster::{
    Cluster, MirrorProcess, PATIENCE, Signal, differences, read_tree, read_whole_tree,
};
use pickbox_types::content_id::ContentId;
use rustix::fs::XattrFlags;

fn write(top: &Path, path: &str, content: impl AsRef<[u8]>) {
    let path = top.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// A cluster with the directory `site`, and a mirror of it that is not started.
fn with_site(count: usize) -> (Cluster, MirrorProcess) {
    let cluster = Cluster::start(count);
    for path in ["site/index", "site/a/one", "site/a/b/two", "site/a.txt", "other/in/three"] {
        write(cluster.folder(0), path, path);
    }
    write(cluster.folder(0), "site/empty", "");
    symlink("a", cluster.path(0, "site/current")).unwrap();
    cluster.assert_prints(0, &["flush"], 0, &[]);
    let mirror = MirrorProcess::new(&cluster, "edge", "site");
    (cluster, mirror)
}

/// Waits until the mirror says that it has all changes of this node.
fn await_mirror(cluster: &Cluster, node: usize, mirror: &MirrorProcess) {
    cluster
        .await_that("the mirror has a tree", |_| mirror.log_text().contains("event=tree_written"));
    cluster.assert_prints(node, &["flush"], 0, &[]);
    cluster.assert_prints(node, &["wait", "--mirrors", "--timeout", "2m"], 0, &[]);
}

#[track_caller]
fn assert_equals_export(cluster: &Cluster, node: usize, mirror: &MirrorProcess) {
    await_mirror(cluster, node, mirror);
    let export = cluster.root().join("export");
    cluster.assert_prints(node, &["export", "site", "--to", export.to_str().unwrap()], 0, &[]);
    assert_eq!(differences(&read_whole_tree(&export), &read_whole_tree(&mirror.folder)), [""; 0]);
    fs::remove_dir_all(export).unwrap();
}

/// The files in the sets below a directory, as `path=content`.
fn shelved(shelf: &Path) -> Vec<String> {
    let paths = read_tree(shelf).into_keys().map(|path| String::from_utf8(path).unwrap());
    let read = |path: String| {
        let content = fs::read_to_string(shelf.join(&path)).ok()?;
        Some(format!("{}={content}", path.split_once('/')?.1))
    };
    let mut files: Vec<String> = paths.filter_map(read).collect();
    files.sort();
    files
}

#[test]
#[ignore = "real daemons"]
fn a_mirror_equals_export_after_changes_and_moves_across_its_border() {
    let (cluster, mut mirror) = with_site(1);
    mirror.start(&[]);
    assert_equals_export(&cluster, 0, &mirror);
    let at = |path| cluster.path(0, path);
    fs::rename(at("other/in"), at("site/came")).unwrap();
    fs::rename(at("site/a/b"), at("other/went")).unwrap();
    cluster.write(0, "site/index", "second");
    chmod(&at("site/a.txt"), 0o640);
    chmod(&at("site/a"), 0o2750);
    let _ = rustix::fs::setxattr(at("site/a/one"), "user.note", b"x", XattrFlags::empty());
    let _ = chown(at("site/a/one"), Some(4242), Some(4242));
    assert_equals_export(&cluster, 0, &mirror);
    // Each kind gives way to another one.
    fs::remove_dir_all(at("site/a")).unwrap();
    symlink("came", at("site/a")).unwrap();
    fs::remove_file(at("site/current")).unwrap();
    fs::remove_file(at("site/index")).unwrap();
    write(cluster.folder(0), "site/current/new", "new");
    write(cluster.folder(0), "site/index/new", "new");
    assert_equals_export(&cluster, 0, &mirror);
    fs::rename(at("site"), at("former")).unwrap();
    fs::rename(at("other"), at("site")).unwrap();
    assert_equals_export(&cluster, 0, &mirror);
    assert!(!mirror.log_text().contains("moved_aside"), "its own files are no local changes");
}

#[test]
#[ignore = "real daemons"]
fn a_mirror_fetches_only_the_chunks_that_it_lacks() {
    let (cluster, mut mirror) = with_site(1);
    let noise = |count: u32| ContentId::of(&count.to_le_bytes()).0;
    let mut bytes: Vec<u8> = (0..1 << 17).flat_map(noise).collect();
    cluster.write(0, "site/large", &bytes);
    cluster.write(0, "site/twin", &bytes);
    cluster.assert_prints(0, &["flush"], 0, &[]);
    mirror.start(&[]);
    assert_equals_export(&cluster, 0, &mirror);
    let first = mirror.fetched_bytes();
    assert!((4 << 20..(4 << 20) + 100).contains(&first), "{first}");
    bytes.splice(2_000_000..2_000_000, *b"inserted");
    write(cluster.root(), "edited", &bytes);
    fs::rename(cluster.root().join("edited"), cluster.path(0, "site/large")).unwrap();
    assert_equals_export(&cluster, 0, &mirror);
    let second = mirror.fetched_bytes();
    assert!((1..=512 << 10).contains(&(second - first)), "{}", second - first);
    cluster.assert_prints(0, &["mv", "site/large", "site/a/moved"], 0, &[]);
    assert_equals_export(&cluster, 0, &mirror);
    assert_eq!(mirror.fetched_bytes(), second);
    // The next release has the file at another path, with a hole that no local file has.
    bytes.resize(12 << 20, 0);
    write(cluster.root(), "release/moved2", &bytes);
    fs::rename(cluster.root().join("release"), cluster.path(0, "site/release")).unwrap();
    assert_equals_export(&cluster, 0, &mirror);
    let third = mirror.fetched_bytes() - second;
    assert!((1..=1 << 20).contains(&third), "{third}");
}

#[test]
#[ignore = "real daemons"]
fn local_changes_are_moved_aside_and_undone_and_rm_rf_heals() {
    let (cluster, mut mirror) = with_site(1);
    mirror.start(&[]);
    await_mirror(&cluster, 0, &mirror);
    let (site, top) = (cluster.path(0, "site"), mirror.folder.clone());
    let (before, outside) = (read_whole_tree(&site), cluster.root().join("outside"));
    // Renames are single steps, so the mirror cannot see half of a change.
    for (path, moved) in [("index", "index"), ("new/file", "new")] {
        write(&outside, path, "local");
        fs::rename(outside.join(moved), top.join(moved)).unwrap();
    }
    chmod(&top.join("a.txt"), 0o4777);
    chmod(&top.join("a"), 0o700);
    fs::remove_file(top.join("current")).unwrap();
    mirror.await_equal_to(&cluster, &site);
    assert_eq!(shelved(&mirror.state.join("aside")), ["index=local", "new/file=local"]);
    fs::write(top.join("a/one"), "SITE/A/ONE").unwrap();
    mirror.await_equal_to(&cluster, &site);
    symlink(&outside, outside.join("link")).unwrap();
    let (cwd, exchange) = (rustix::fs::CWD, rustix::fs::RenameFlags::EXCHANGE);
    rustix::fs::renameat_with(cwd, outside.join("link"), cwd, top.join("a"), exchange).unwrap();
    mirror.await_equal_to(&cluster, &site);
    assert!(!outside.join("one").exists(), "nothing is written through a link");
    // The mirror may be writing again before the deletion has ended.
    let _ = fs::remove_dir_all(top.join("a"));
    mirror.await_equal_to(&cluster, &site);
    for _ in 0..2 {
        let _ = fs::remove_dir_all(&top);
        mirror.await_equal_to(&cluster, &site);
    }
    write(&top, "late", "the new directory is watched");
    mirror.await_equal_to(&cluster, &site);
    assert_eq!(read_whole_tree(&site), before);
}

#[test]
#[ignore = "real daemons"]
fn a_mirror_goes_on_with_another_node_and_keeps_its_files_without_any() {
    let (mut cluster, mut mirror) = with_site(3);
    mirror.start(&[]);
    assert_equals_export(&cluster, 0, &mirror);
    // The first node made the token, so it is the one that is connected.
    cluster.kill(0);
    let _ = cluster.leader();
    cluster.write(1, "site/index", "without the first node");
    assert_equals_export(&cluster, 1, &mirror);
    cluster.kill(1);
    cluster.kill(2);
    let before = read_whole_tree(&mirror.folder);
    write(&mirror.folder, "stranger", "");
    cluster.await_that("the stranger is gone", |_| !mirror.folder.join("stranger").exists());
    assert_eq!(mirror.end(Signal::TERM), Some(0));
    fs::remove_file(&mirror.token).unwrap();
    mirror.start(&[]);
    cluster.await_that("no node answers", |_| mirror.log_text().contains("cannot connect"));
    assert_eq!(read_whole_tree(&mirror.folder), before);
    cluster.restart(1);
    cluster.restart(2);
    let _ = cluster.leader();
    cluster.write(2, "site/index", "back");
    assert_equals_export(&cluster, 2, &mirror);
}

#[test]
#[ignore = "real daemons"]
fn a_revoked_mirror_ends_keeps_its_files_and_takes_a_new_token() {
    let (cluster, mut mirror) = with_site(1);
    mirror.start(&[]);
    await_mirror(&cluster, 0, &mirror);
    let key = || fs::read(cluster.root().join("edge/.copy.pickbox/key/node.key")).unwrap();
    let revoked_key = key();
    cluster.assert_prints(0, &["mirrors", "revoke", "edge"], 0, &[]);
    assert_eq!(mirror.await_exit(&cluster), Some(64));
    cluster.write(0, "site/index", "later");
    mirror.start(&[]);
    assert_eq!(mirror.await_exit(&cluster), Some(64));
    assert_eq!(fs::read(mirror.folder.join("index")).unwrap(), b"site/index");
    mirror.new_token(&cluster);
    mirror.start(&[]);
    assert_equals_export(&cluster, 0, &mirror);
    assert_ne!(key(), revoked_key);
}

#[test]
#[ignore = "real daemons"]
fn after_a_kill_a_mirror_tells_its_former_files_from_local_changes() {
    let (cluster, mut mirror) = with_site(1);
    let address = cluster.root().join("notify");
    let manager = UnixDatagram::bind(&address).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    mirror.launcher = vec![format!("NOTIFY_SOCKET={}", address.display())];
    mirror.start(&[]);
    let mut message = [0; 512];
    while !message.starts_with(b"READY=1") {
        manager.recv(&mut message).unwrap();
    }
    assert!(mirror.folder.join("a/b/two").exists());
    let mut second = MirrorProcess::new(&cluster, "second", "site");
    second.start(&["--state-dir", mirror.state.to_str().unwrap()]);
    assert_eq!(second.await_exit(&cluster), Some(1));
    assert!(second.log_text().contains("Another mirror is running"));
    mirror.end(Signal::KILL);
    fs::remove_dir_all(cluster.path(0, "site/a/b")).unwrap();
    cluster.write(0, "site/index", "12345");
    cluster.assert_prints(0, &["flush"], 0, &[]);
    write(&mirror.folder, "a/b/local", "local");
    mirror.start(&[]);
    assert_equals_export(&cluster, 0, &mirror);
    assert_eq!(shelved(&mirror.state.join("aside")), ["a/b/local=local"]);
    assert_eq!(mirror.fetched_bytes(), 5);
}

#[test]
#[ignore = "real daemons"]
fn the_first_start_keeps_equal_files_and_refuses_others() {
    let (cluster, mut mirror) = with_site(1);
    write(&mirror.folder, "a/one", "site/a/one");
    write(&mirror.folder, "index", "mine");
    let before = read_whole_tree(&mirror.folder);
    mirror.start(&["--once"]);
    assert_eq!(mirror.await_exit(&cluster), Some(64));
    assert!(mirror.log_text().contains("--discard-local"));
    assert_eq!(read_whole_tree(&mirror.folder), before);
    mirror.start(&["--once", "--discard-local"]);
    assert_eq!(mirror.await_exit(&cluster), Some(0));
    assert_equals_export(&cluster, 0, &mirror);
    assert_eq!(shelved(&mirror.state.join("original")), ["index=mine"]);
    let fetched = ["site/index", "site/a/b/two", "site/a.txt"].concat();
    assert_eq!(mirror.fetched_bytes(), u64::try_from(fetched.len()).unwrap());
}

#[test]
#[ignore = "real daemons"]
fn a_mirror_needs_neither_root_nor_its_state_on_the_same_mount() {
    let (cluster, mut mirror) = with_site(1);
    let apart = tempfile::tempdir_in("/dev/shm").unwrap();
    if rustix::process::geteuid().is_root() {
        chmod(cluster.root(), 0o755);
        for path in [mirror.folder.parent().unwrap(), &mirror.token, apart.path()] {
            chown(path, Some(4242), Some(4242)).unwrap();
        }
        let launcher = ["setpriv", "--reuid=4242", "--regid=4242", "--clear-groups"];
        mirror.launcher = launcher.map(str::to_owned).into();
    }
    mirror.start(&["--state-dir", apart.path().to_str().unwrap()]);
    let (site, locked) = (cluster.path(0, "site"), cluster.path(0, "site/a/b"));
    let await_equal = || {
        await_mirror(&cluster, 0, &mirror);
        cluster.await_that("the mirror is equal", |_| {
            let mut tree = read_tree(&mirror.folder);
            tree.retain(|path, _| !path.starts_with(b".pickbox-mirror"));
            tree == read_tree(&site)
        });
    };
    chmod(&locked, 0o555);
    await_equal();
    cluster.write(0, "site/a/b/two", "in a read-only directory");
    write(&mirror.folder, "stranger", "");
    await_equal();
    assert_eq!(shelved(&mirror.folder.join(".pickbox-mirror/aside")), ["stranger="]);
    cluster.assert_prints(0, &["mv", "site/a", "other/a"], 0, &[]);
    await_equal();
    chmod(&cluster.path(0, "other/a/b"), 0o755);
}

#[test]
#[ignore = "real daemons"]
fn the_survivor_of_two_nodes_repairs_a_mirror_and_the_outage_is_logged_once() {
    let (mut cluster, mut mirror) = with_site(2);
    mirror.start(&[]);
    await_mirror(&cluster, 0, &mirror);
    cluster.kill(1);
    cluster.await_that("the node is cut off", |_| mirror.log_text().contains("cut off"));
    for path in ["index", "a.txt", "a/one"] {
        fs::remove_file(mirror.folder.join(path)).unwrap();
        mirror.await_equal_to(&cluster, &cluster.path(0, "site"));
    }
    assert_eq!(mirror.log_text().matches("cut off").count(), 1);
}

#[test]
#[ignore = "real daemons"]
fn a_needless_token_is_reported_and_one_of_another_cluster_moves_the_mirror() {
    let (first, mut mirror) = with_site(1);
    let second = Cluster::start(1);
    write(second.folder(0), "site/index", "second");
    second.assert_prints(0, &["flush"], 0, &[]);
    for (cluster, is_needed) in [(&first, true), (&first, false), (&second, true), (&first, true)] {
        mirror.new_token(cluster);
        mirror.start(&["--once"]);
        assert_eq!(mirror.await_exit(cluster), Some(0));
        assert_eq!(read_tree(&mirror.folder), read_tree(&cluster.path(0, "site")));
        assert_eq!(mirror.log_text().contains("token_not_needed"), !is_needed);
    }
}

#[test]
#[ignore = "real daemons"]
fn a_mirror_inside_a_replicated_folder_is_refused() {
    let (cluster, mut mirror) = with_site(1);
    mirror.folder = cluster.path(0, "other/copy");
    mirror.start(&["--once"]);
    assert_eq!(mirror.await_exit(&cluster), Some(64));
    assert!(mirror.log_text().contains("already replicates"));
    assert!(!cluster.path(0, "other/.copy.pickbox").exists());
}

#[test]
#[ignore = "real daemons"]
fn a_token_for_a_missing_directory_comes_with_a_warning() {
    let (cluster, _) = with_site(1);
    for path in ["typo", "site/index"] {
        cluster.assert_prints(0, &["token", "create", "--mirror", path], 0, &["has no directory"]);
    }
}

/// The node that writes the file has to fetch each version back, and the next one arrives during that fetch.
#[test]
#[ignore = "real daemons"]
fn a_mirror_follows_beside_a_file_that_keeps_changing() {
    let (cluster, mut mirror) = with_site(3);
    mirror.start(&[]);
    await_mirror(&cluster, 0, &mirror);
    let mut version = 0;
    for round in 0..20 {
        let name = format!("round{round}");
        cluster.write(0, &format!("site/{name}"), "");
        cluster.await_that("the mirror goes on", |_| {
            version += 1;
            fs::write(cluster.path(0, "site/busy"), format!("{version:10}").repeat(10_000))
                .unwrap();
            mirror.folder.join(&name).exists()
        });
    }
    assert_equals_export(&cluster, 0, &mirror);
}
