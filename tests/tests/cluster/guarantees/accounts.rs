//! Accounts that are created after their files have arrived: `docs/reference/settings.md`.

use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use pickbox_support::terminal::shell_word;
use pickbox_tests::cluster::{Cluster, HookRunner, MirrorProcess};
use pickbox_tests::needs::{ROOT, lacks};

use super::owners::{await_owners, cluster, owner, with_accounts};
use crate::failover::pinned::{serve, work};
use crate::failover::services::stop;
use crate::locks::{finish, start};
use crate::support::scripts::change;

/// Alice's number on the first host.
const ALICE: u32 = 31500;

/// A cluster whose third host lacks the owner of `app`. `None` without root.
fn with_files() -> Option<Cluster> {
    if lacks(&[ROOT]) {
        return None;
    }
    let cluster = cluster();
    change(&cluster, 0, &format!("mkdir app; echo one >app/f; chown -R {ALICE} app; pickbox sync"));
    Some(cluster)
}

fn add_user(cluster: &Cluster, host: &str, name: &str, id: u32) {
    let table =
        fs::File::options().append(true).open(cluster.root().join(format!("{host}.passwd")));
    table.unwrap().write_all(format!("{name}:x:{id}:0::/:/bin/false\n").as_bytes()).unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_missing_account_is_a_problem_until_it_is_declared_and_gets_its_database() {
    if lacks(&["python3"]) {
        return;
    }
    let Some(mut cluster) = with_files() else { return };
    let problem = "node3 has no user alice";
    cluster.assert_prints(0, &["status"], 1, &[problem, "--missing-account alice"]);
    cluster.assert_prints(2, &["fsck"], 1, &[problem]);
    cluster.assert_prints(0, &["why", "app/f"], 0, &[problem]);
    cluster.terminate(2);
    cluster.daemon_mut(2).entry.extend(["--missing-account", "alice"].map(str::to_owned));
    cluster.daemon_mut(2).start();
    cluster.await_members();
    // The program ends without closing the database, so its side files stay.
    let program = "import os, sqlite3; db = sqlite3.connect('app/db'); \
                   db.executescript('pragma journal_mode=wal; create table t(x)'); os._exit(0)";
    change(&cluster, 0, &format!("touch app/db; chown {ALICE} app/db; pickbox sync"));
    change(&cluster, 2, &format!("python3 -c \"{program}\"; pickbox sync"));
    cluster.assert_prints(2, &["fsck"], 0, &[]);
    for (name, id, wanted) in [("bob", ALICE, 0), ("alice", 33500, 33500)] {
        add_user(&cluster, "host2", name, id);
        await_owners(&cluster, "app/db", [(ALICE, 0), (32500, 0), (wanted, 0)]);
        for path in ["app/db-wal", "app/db-shm"] {
            assert_eq!(owner(&cluster, 2, path), Some((wanted, 0)), "{path}");
        }
    }
    change(&cluster, 2, "pickbox sync");
    assert_eq!(owner(&cluster, 0, "app/db"), Some((ALICE, 0)));
}

/// The tables are mounted, so they are changed in place.
fn rename_user(cluster: &Cluster, host: &str, old: &str, new: &str) {
    let path = cluster.root().join(format!("{host}.passwd"));
    let text =
        fs::read_to_string(&path).unwrap().replace(&format!("\n{old}:"), &format!("\n{new}:"));
    fs::File::options().write(true).open(path).unwrap().write_all(text.as_bytes()).unwrap();
}

/// Runs `rename-account` with the accounts of the first host.
fn rename_account(cluster: &Cluster, code: i32, said: &str) {
    let launcher = cluster.daemon(0).launcher.iter().map(shell_word).collect::<Vec<_>>().join(" ");
    finish(
        start(cluster, 0, &format!(r#"{launcher} "$P" rename-account $A alice carol >&2"#)),
        code,
        said,
    );
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_renamed_account_keeps_its_files_everywhere_until_the_cluster_has_its_new_name() {
    let Some(cluster) = with_files() else { return };
    // The third host stands for one on which 0.5.0 has given the files to root.
    add_user(&cluster, "host2", "carol", 33500);
    add_user(&cluster, "host2", "bob", ALICE);
    let mut mirror = MirrorProcess::new(&cluster, "edge", "app");
    mirror.launcher = with_accounts(cluster.root(), "edge", &[("alice", 34500)]);
    mirror.start(&[]);
    let mirrored = || mirror.folder.join("f").metadata().map(|it| (it.uid(), it.len())).ok();
    cluster.await_that("the mirror", |_| mirrored() == Some((34500, 4)));
    rename_account(&cluster, 64, "no user carol");
    for host in ["host0", "host1", "edge"] {
        rename_user(&cluster, host, "alice", "carol");
    }
    cluster.await_that("the advice", |it| {
        it.pickbox(0, &["status"]).0.contains("rename-account alice carol")
    });
    change(&cluster, 0, "echo two >>app/f; pickbox sync --mirrors");
    await_owners(&cluster, "app/f", [(ALICE, 0), (32500, 0), (0, 0)]);
    assert_eq!(mirrored(), Some((34500, 8)));
    let service = serve(&cluster, 0);
    work(&cluster, 0, "true");
    rename_account(&cluster, 1, "Stop its service");
    stop(service);
    rename_account(&cluster, 0, "in 2 entries");
    await_owners(&cluster, "app/f", [(ALICE, 0), (32500, 0), (33500, 0)]);
    change(&cluster, 0, "pickbox rule unset /app writer; pickbox sync --mirrors");
    cluster.await_problems(&[0, 1, 2], &[]);
    assert_eq!(mirrored(), Some((34500, 8)));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn cuts_carry_neither_a_correction_nor_the_number_of_a_missing_account() {
    let Some(cluster) = with_files() else { return };
    let service = serve(&cluster, 2);
    work(
        &cluster,
        2,
        &format!("chmod 777 .; setpriv --reuid {ALICE} sh -c 'mkdir new; echo >new/f'"),
    );
    for (name, id, wanted) in [("bob", ALICE, 0), ("alice", 33500, 33500)] {
        add_user(&cluster, "host2", name, id);
        work(&cluster, 2, "echo more >>f");
        change(&cluster, 2, "pickbox sync; pickbox sync");
        for path in ["app", "app/f", "app/new/f"] {
            let found = [0, 1, 2].map(|node| owner(&cluster, node, path).unwrap().0);
            assert_eq!(found, [ALICE, 32500, wanted], "{path}");
        }
    }
    stop(service);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_mirror_and_a_hooks_copy_follow_the_accounts_of_their_host() {
    let Some(cluster) = with_files() else { return };
    let (mut mirror, mut runner) =
        (MirrorProcess::new(&cluster, "edge", "app"), HookRunner::new(&cluster, 2));
    mirror.launcher = with_accounts(cluster.root(), "edge", &[]);
    runner.launcher.clone_from(&mirror.launcher);
    mirror.start(&[]);
    runner.start();
    let live = cluster.root().join("live");
    runner.add(&[
        "copy",
        "--on",
        "app",
        "--copy-to",
        live.to_str().unwrap(),
        "--quiet-time=50ms",
        "--",
        "true",
    ]);
    for (name, id, wanted) in [("carol", 30000, ALICE), ("bob", ALICE, 0), ("alice", 33500, 33500)]
    {
        add_user(&cluster, "edge", name, id);
        let is_right = |top: &Path| {
            [".", "f"].iter().all(|it| top.join(it).metadata().is_ok_and(|it| it.uid() == wanted))
        };
        cluster.await_that(&format!("copies of {wanted}"), |_| {
            is_right(&mirror.folder) && is_right(&live)
        });
    }
    assert!(mirror.log_text().contains("event=account_missing account=\"user alice\""));
}
