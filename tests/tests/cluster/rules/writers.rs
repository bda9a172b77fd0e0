//! The rule `writer`: only one node's changes count, and those of the others are kept aside.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use pickbox_tests::cluster::{Cluster, differences};
use pickbox_tests::needs::lacks;
use pickbox_tests::sqlite_transactions::SqliteShell;

use crate::guarantees::files::noise;

/// A cluster with some files in `apps/site`, whose writer is the first node.
fn site(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes);
    fs::create_dir_all(cluster.path(0, "apps/site/sub")).unwrap();
    for name in ["edited", "deleted", "renamed", "mode", "leaves", "sub/file"] {
        cluster.write(0, &format!("apps/site/{name}"), name);
    }
    cluster.write(0, "apps/site/large", noise(2, 200_000));
    cluster.assert_prints(0, &["flush"], 0, &[]);
    set_writer(&cluster, "node1");
    cluster
}

fn set_writer(cluster: &Cluster, node: &str) {
    cluster.assert_prints(0, &["rule", "set", "/apps/site", &format!("writer={node}")], 0, &[]);
    cluster.assert_prints(0, &["wait", "--all"], 0, &[]);
}

/// What a node has set aside at a path.
fn set_aside(cluster: &Cluster, node: usize, path: &str) -> Vec<Vec<u8>> {
    let sets = fs::read_dir(cluster.daemon(node).state.join("discarded/writer")).unwrap();
    sets.filter_map(|set| fs::read(set.unwrap().path().join("files").join(path)).ok()).collect()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn each_kind_of_change_on_another_host_is_taken_back_and_reported() {
    let mut cluster = site(2);
    let (before, large) = (cluster.await_converged(), noise(1, 3_000_000));
    for is_running in [true, false] {
        if !is_running {
            cluster.terminate(1);
        }
        let at = |name: &str| cluster.path(1, "apps/site").join(name);
        fs::write(at("edited"), "mine").unwrap();
        fs::write(at("large"), &large).unwrap();
        fs::create_dir(at("new")).unwrap();
        // A running daemon may take back either directory before anything is in it.
        let written =
            fs::create_dir(at("new/deep")).and_then(|()| fs::write(at("new/deep/large"), &large));
        let has_large = match written {
            Ok(()) => true,
            Err(error) if is_running && error.kind() == ErrorKind::NotFound => false,
            Err(error) => panic!("{error}"),
        };
        fs::remove_file(at("deleted")).unwrap();
        fs::rename(at("renamed"), at("other")).unwrap();
        fs::set_permissions(at("mode"), fs::Permissions::from_mode(0o777)).unwrap();
        symlink("/etc/passwd", at("link")).unwrap();
        fs::rename(at("sub"), at("moved")).unwrap();
        if !is_running {
            cluster.restart(1);
            cluster.await_members();
        }
        cluster.assert_prints(1, &["flush"], 1, &["not its writer", "discarded/writer"]);
        assert_eq!(differences(&before, &cluster.await_converged()), [""; 0]);
        assert_eq!(set_aside(&cluster, 1, "apps/site/edited"), [b"mine"]);
        assert!(set_aside(&cluster, 1, "apps/site/large").contains(&large));
        assert_eq!(set_aside(&cluster, 1, "apps/site/new/deep/large").contains(&large), has_large);
        cluster.await_that("a problem", |it| it.pickbox(0, &["status"]).0.contains("set aside"));
        fs::remove_dir_all(cluster.daemon(1).state.join("discarded/writer")).unwrap();
        cluster.await_that("no problem", |it| it.pickbox(0, &["status"]).1 == Some(0));
        // The first flush may have failed before the last change was seen.
        cluster.await_that("a flush", |it| it.pickbox(1, &["flush"]).1 == Some(0));
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn no_move_and_no_request_gets_around_the_writer() {
    let cluster = site(2);
    let before = cluster.await_converged();
    let path = |name: &str| cluster.path(1, name).display().to_string();
    for (from, to) in [("apps", "gone"), ("apps/site", "site"), ("apps/site/leaves", "left")] {
        fs::rename(path(from), path(to)).unwrap();
        cluster.assert_prints(1, &["flush"], 1, &["not its writer"]);
        assert_eq!(differences(&before, &cluster.await_converged()), [""; 0], "{from}");
    }
    let file = path("apps/site/edited");
    for words in [&["rm", &file][..], &["mv", &file, &path("out")], &["flush", &file]] {
        cluster.assert_prints(1, words, 1, &["node1"]);
    }
    assert!(cluster.forward_write(1, "apps/site/edited", b"no").starts_with("ERR"));
    assert_eq!(differences(&before, &cluster.await_converged()), [""; 0]);
    cluster.write(1, "apps/beside", "yes");
    cluster.await_content("apps/beside", "yes");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_link_gets_a_writer_only_if_its_target_has_the_same_one() {
    let cluster = site(2);
    fs::create_dir(cluster.path(0, "free")).unwrap();
    symlink("free", cluster.path(0, "open")).unwrap();
    symlink("apps/site/sub", cluster.path(0, "current")).unwrap();
    cluster.await_converged();
    for (pattern, writer, target) in [
        ("/open", "writer=node1", "/free,"),
        ("/open/data", "writer=node1", "/free/data,"),
        ("/current", "writer=node2", "/apps/site/sub,"),
    ] {
        cluster.assert_prints(0, &["rule", "set", pattern, writer], 64, &["is a symlink", target]);
    }
    cluster.assert_prints(0, &["rule", "set", "/current", "writer=node1"], 0, &[]);
    assert_eq!(cluster.status(0).unwrap().writers.len(), 2);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn two_servers_change_the_writer_by_hand() {
    let mut cluster = site(2);
    cluster.assert_prints(0, &["rule", "set", "/apps/site", "writer=nobody"], 1, &["no host"]);
    cluster.assert_prints(0, &["pause", "to keep a change unsent"], 0, &[]);
    cluster.write(0, "apps/site/edited", "unsent");
    cluster.assert_prints(1, &["rule", "set", "/apps/site", "writer=node2"], 0, &[]);
    cluster.write(1, "apps/site/edited", "new");
    cluster.assert_prints(1, &["flush"], 0, &[]);
    cluster.kill(0);
    cluster.restart(0);
    cluster.await_members();
    cluster.assert_prints(0, &["resume"], 0, &[]);
    cluster.await_content("apps/site/edited", "new");
    assert_eq!(set_aside(&cluster, 0, "apps/site/edited"), [b"unsent"]);
    assert_eq!(cluster.conflict_copies("apps/site"), [""; 0]);
    cluster.assert_prints(1, &["rule", "unset", "/apps/site", "writer"], 0, &[]);
    cluster.assert_prints(1, &["wait", "--all"], 0, &[]);
    cluster.write(0, "apps/site/edited", "again");
    cluster.await_content("apps/site/edited", "again");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_database_is_kept_whole_when_its_program_on_another_host_dies() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = site(2);
    for mode in ["wal", "delete"] {
        let path = format!("apps/site/{mode}.db");
        let open = |node| SqliteShell::open(&cluster.path(node, &path));
        open(0).run(&format!(
            "pragma journal_mode={mode}; create table t as select randomblob(99999) as v;"
        ));
        cluster.assert_prints(0, &["sync"], 0, &[]);
        let mut stray = open(1);
        stray.run(".timeout 20000\ninsert into t values('mine');");
        cluster.await_that("a problem", |it| it.pickbox(0, &["status"]).0.contains("set aside"));
        stray.run("insert into t values('more'); pragma cache_size=1; begin; update t set v = randomblob(999999);");
        stray.kill();
        let sets = cluster.daemon(1).state.join("discarded/writer");
        let kept = || {
            let files =
                fs::read_dir(&sets).unwrap().map(|it| it.unwrap().path().join("files").join(&path));
            files.filter(|it| it.exists()).max()
        };
        // The file in the folder has become another one.
        cluster.await_that("the kept file", |_| {
            kept().is_some_and(|it| it.metadata().unwrap().nlink() == 1)
        });
        cluster.await_content(&path, cluster.read(0, &path).unwrap());
        let rows = SqliteShell::open(&kept().unwrap())
            .run("pragma integrity_check; select v from t where rowid > 1;");
        assert_eq!(rows, "ok mine more");
        fs::remove_dir_all(sets).unwrap();
        cluster.await_that("no problem", |it| it.pickbox(0, &["status"]).1 == Some(0));
    }
}
