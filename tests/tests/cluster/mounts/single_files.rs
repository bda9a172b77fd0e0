//! Mounts of single files, which stay with the old version when the file is replaced.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_types::content_id::ContentId;

use super::{Container, bind, site};
use crate::guarantees::files::noise;

const COPY_OF_PAGE: &str = "page.conflict-node2-N";

/// Replaces `site/page` from the first node.
fn replace_page(cluster: &Cluster, bytes: impl AsRef<[u8]>) {
    cluster.write(0, "site/page", bytes);
    cluster.assert_prints(0, &["sync"], 0, &[]);
}

/// The path of the only conflict copy in `site` on the first node.
fn only_copy(cluster: &Cluster) -> String {
    assert_eq!(cluster.conflict_copies("site"), [COPY_OF_PAGE]);
    let names = fs::read_dir(cluster.path(0, "site")).unwrap().map(|it| it.unwrap().file_name());
    let mut paths = names.map(|name| format!("site/{}", name.display()));
    paths.find(|path| path.contains(".conflict-")).unwrap()
}

/// Asserts that a successful `sync` has brought a save of the second node to the first.
#[track_caller]
fn assert_copy_has(cluster: &Cluster, bytes: &[u8]) {
    cluster.assert_prints(1, &["sync"], 0, &[]);
    assert!(cluster.read(0, &only_copy(cluster)).unwrap() == bytes);
}

/// Makes the daemon of the second node see its folder as `/etc/opt`, from its next start on.
fn show_folder_below_etc(cluster: &mut Cluster) {
    let script = r#"mount --bind "$0" /etc/opt || exit
        for word; do shift; [ "$word" = "$0" ] && word=/etc/opt; set -- "$@" "$word"; done
        exec "$@""#;
    let folder = cluster.folder(1).to_str().unwrap().to_owned();
    let words = ["unshare", "--mount", "--propagation=slave", "sh", "-c", script, &folder];
    cluster.daemon_mut(1).launcher = words.map(str::to_owned).to_vec();
}

fn await_old_version(cluster: &Cluster, bytes: &[u8]) {
    let hash = ContentId::of(bytes).to_string();
    let object = cluster.daemon(1).state.join("history").join(&hash[..2]).join(&hash);
    cluster
        .await_that("the old version is back", |_| fs::read(&object).is_ok_and(|it| it == bytes));
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn the_saves_of_a_container_become_one_conflict_copy() {
    if lacks(&[ROOT, "unshare"]) {
        return;
    }
    for size in [100, 300_000] {
        let mut cluster = site(3);
        let old = noise(1, size);
        fs::set_permissions(cluster.path(0, "site/page"), fs::Permissions::from_mode(0o640))
            .unwrap();
        replace_page(&cluster, &old);
        let container = Container::with_file(&cluster, 1, "site/page");
        replace_page(&cluster, "second");
        replace_page(&cluster, "third");

        container.save(noise(2, size));
        assert_copy_has(&cluster, &noise(2, size));
        assert_eq!(cluster.status(0).unwrap().conflicts, 1);
        await_old_version(&cluster, &old);
        cluster.terminate(1);
        cluster.restart(1);
        cluster.await_members();
        container.save("again");
        assert_copy_has(&cluster, b"again");

        let copy = only_copy(&cluster);
        assert_eq!(cluster.path(0, &copy).metadata().unwrap().mode() & 0o777, 0o640);
        assert_eq!(cluster.read(1, "site/page").unwrap(), b"third");
        let notice = "a mount of site/page shows an old version";
        cluster.assert_prints(1, &["status"], 0, &[notice, &copy]);
        assert_eq!(cluster.fsck(), Vec::<String>::new());

        drop(container);
        fs::remove_file(cluster.path(0, &copy)).unwrap();
        cluster.await_gone(&copy);
        assert!(!cluster.pickbox(1, &["status"]).0.contains(notice));
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn the_overwritten_version_is_fetched_again_after_a_kill() {
    if lacks(&[ROOT, "unshare"]) {
        return;
    }
    let mut cluster = site(3);
    let old = noise(1, 300_000);
    replace_page(&cluster, &old);
    let container = Container::with_file(&cluster, 1, "site/page");
    replace_page(&cluster, "second");
    // No other host can send the old version before the kill.
    for node in [0, 2] {
        cluster.terminate(node);
    }
    container.save("saved");
    cluster.await_that("the save is back in the folder", |it| {
        let mut entries = fs::read_dir(it.path(1, "site")).unwrap().flatten();
        entries.any(|it| it.file_name().to_string_lossy().contains(".conflict-"))
    });
    cluster.kill(1);
    for node in 0..3 {
        cluster.restart(node);
    }
    await_old_version(&cluster, &old);
}

/// With a history that has no room, and with one that is on another mount and gets only copies.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_save_is_kept_although_the_history_lacks_the_old_version() {
    if lacks(&[ROOT, "unshare"]) {
        return;
    }
    for (is_below_etc, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut cluster = site(2);
        cluster.terminate(1);
        let former = if is_below_etc {
            show_folder_below_etc(&mut cluster);
            cluster.path(1, ".pickbox-state/former")
        } else {
            cluster.daemon_mut(1).entry.push("--history-size=1M".to_owned());
            cluster.daemon(1).state.join("history/former")
        };
        cluster.restart(1);
        cluster.await_members();
        replace_page(&cluster, noise(1, 1_500_000));
        let container = Container::with_file(&cluster, 1, "site/page");
        replace_page(&cluster, "second");
        cluster.await_that("the old version is kept for its mount", |_| {
            let mut entries = fs::read_dir(&former).into_iter().flatten().flatten();
            entries.any(|it| it.file_name().to_string_lossy().contains("-used-"))
        });
        for save in ["saved", "again", "a third time"] {
            if restarts {
                cluster.kill(1);
                cluster.restart(1);
                cluster.await_members();
            }
            container.save(save);
            assert_copy_has(&cluster, save.as_bytes());
        }
        cluster.assert_prints(1, &["status"], 0, &["a mount of site/page shows an old version"]);
    }
}

/// The history has one object for equal contents, so the hash alone does not say which file was saved.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_save_goes_to_its_own_file_although_others_had_the_same_bytes() {
    if lacks(&[ROOT, "unshare"]) {
        return;
    }
    for others_go_first in [true, false] {
        let cluster = site(2);
        let container = Container::with_file(&cluster, 1, "site/page");
        let replace_other = || {
            cluster.write(0, "uploads/1.jpg", "other");
            cluster.assert_prints(0, &["sync"], 0, &[]);
        };
        if others_go_first {
            replace_other();
        }
        replace_page(&cluster, "second");
        replace_other();
        container.save("other");
        assert_copy_has(&cluster, b"other");
        assert_eq!(cluster.conflict_copies("uploads"), Vec::<String>::new());
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_save_is_found_after_a_start_and_by_fsck_but_the_same_bytes_are_no_conflict() {
    if lacks(&[ROOT, "unshare"]) {
        return;
    }
    for keeps_own_time in [false, true] {
        let mut cluster = site(2);
        let container = Container::with_file(&cluster, 1, "site/page");
        replace_page(&cluster, "second");
        container.save("first");
        cluster.assert_prints(1, &["sync"], 0, &[]);
        assert_eq!(cluster.conflict_copies("site"), Vec::<String>::new());
        await_old_version(&cluster, b"first");

        cluster.terminate(1);
        container.save("saved");
        if keeps_own_time {
            // As after `cp -p`, the times do not show a write, and only reading the file does.
            let file = File::options().write(true).open(&container.file).unwrap();
            file.set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        cluster.restart(1);
        cluster.await_members();
        if keeps_own_time {
            cluster.assert_prints(1, &["fsck"], 0, &[]);
        }
        assert_copy_has(&cluster, b"saved");
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_mount_that_the_daemon_sees_is_named_before_any_save() {
    if lacks(&[ROOT]) {
        return;
    }
    let cluster = site(2);
    let point = cluster.root().join("mounted-page");
    fs::write(&point, "").unwrap();
    let line = "site/page: a mount of this single file still shows an old version";

    let mount = bind(&cluster.path(1, "site/page"), &point);
    let mode = point.metadata().unwrap().mode();
    replace_page(&cluster, "second");
    cluster.assert_prints(1, &["status"], 0, &[line]);
    assert_eq!(point.metadata().unwrap().mode(), mode, "its readers can go on");
    drop(mount);
    await_old_version(&cluster, b"first");
    assert!(!cluster.pickbox(1, &["status"]).0.contains(line));

    let _mount = bind(&cluster.path(1, "site/page"), &point);
    replace_page(&cluster, "third");
    for save in ["saved", "again"] {
        fs::write(&point, save).unwrap();
        assert_copy_has(&cluster, save.as_bytes());
    }
    cluster.assert_prints(1, &["status"], 0, &["a mount of site/page shows an old version"]);
}
