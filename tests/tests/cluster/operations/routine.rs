//! Routine work needs nobody: jobs, locks and mirrors go on beside holds, open files and databases in use.

use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;

use pickbox_tests::cluster::{Cluster, MirrorProcess, Signal};
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_tests::sqlite_transactions::SqliteShell;

use crate::locks::{finish, start};

#[track_caller]
fn run(cluster: &Cluster, node: usize, script: &str) -> String {
    finish(start(cluster, node, &format!("set -e; {script}")), 0, "")
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_mirror_that_ran_once_is_not_missed() {
    let mut cluster = Cluster::start_with(2, &["--mirror-timeout=1s"]);
    cluster.write(0, "page", "one");
    let mut mirrors = ["cron", "edge"].map(|name| MirrorProcess::new(&cluster, name, "."));
    for mirror in &mut mirrors {
        mirror.start(&["--once"]);
        assert_eq!(mirror.await_exit(&cluster), Some(0));
    }
    let before = cluster.status(0).unwrap().commit_index;
    cluster.write(0, "page", "two");
    mirrors[1].start(&[]);
    mirrors[1].await_equal_to(&cluster, cluster.folder(0));
    cluster.await_that("the new run has reported", |it| {
        it.status(0).is_some_and(|it| it.mirrors.iter().any(|it| it.placed_index > before))
    });
    mirrors[1].end(Signal::KILL);
    for node in 0..2 {
        cluster.await_problems(&[0, 1], &["mirror-offline,mirror=edge"]);
        cluster.terminate(node);
        cluster.restart(node);
    }
    cluster.await_problems(&[0, 1], &["mirror-offline,mirror=edge"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_mirror_keeps_what_became_ignored_and_nothing_else() {
    let cluster = Cluster::start(1);
    let mut mirror = MirrorProcess::new(&cluster, "edge", ".");
    for script in [
        "mkdir site; echo secret >site/config.php; echo page >site/page; echo key >site/key",
        "rm site/page; $P sync $A; printf 'config.php\\n/www/key\\n' >.pickboxignore",
        "mv site www",
    ] {
        run(&cluster, 0, &format!("cd $F; {script}; $P sync $A"));
        mirror.start(&["--once"]);
        assert_eq!(mirror.await_exit(&cluster), Some(0));
    }
    let shelf = mirror.state.join("ignored");
    assert_eq!(run(&cluster, 0, &format!("cat {}/*/site/*", shelf.display())), "secret\nkey\n");
    assert_eq!(fs::metadata(shelf).unwrap().mode() & 0o077, 0);
    assert_eq!(fs::read_dir(mirror.folder.join("www")).unwrap().count(), 0);
    cluster.assert_prints(0, &["forget", "site/config.php"], 0, &["the mirror edge", "ignored/"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn files_whose_rule_was_removed_are_a_problem_until_the_admin_decides() {
    let cluster = Cluster::start(2);
    run(
        &cluster,
        0,
        "cd $F; mkdir app other; echo '*.tmp' >app/.pickboxignore; $P sync $A
        printf 'data/\\n.env\\n' >>app/.pickboxignore; $P sync $A",
    );
    run(&cluster, 1, "cd $F/app; mkdir data; echo rows >data/table; echo secret >.env; $P sync $A");
    cluster.write(0, "app/.pickboxignore", "*.tmp\n");
    let decisions = ["rule set /shop/data unignore=always", "rule set /shop/.env unignore=never"];
    cluster.assert_prints(0, &["sync"], 1, &["app/data: stays on node2", "app/.env"]);
    cluster.assert_prints(0, &["sync", "other"], 0, &[]);
    run(&cluster, 0, "mv $F/app $F/shop");
    cluster.assert_prints(0, &["sync"], 1, &["shop/data: stays on node2", "shop/.env"]);
    for decision in decisions {
        cluster.await_problems(&[0, 1], &["still-ignored,member=node2"]);
        cluster.assert_prints(0, &["status"], 1, &[decision]);
        run(&cluster, 0, &format!("$P {decision} $A"));
    }
    cluster.await_content("shop/data/table", "rows\n");
    run(&cluster, 1, "$P sync $A");
    cluster.await_problems(&[0, 1], &[]);
    assert_eq!(cluster.read(0, "shop/.env"), None);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_remains_of_a_release_keep_its_time_and_are_no_problem() {
    let cluster = Cluster::start(2);
    run(
        &cluster,
        0,
        "mkdir -p $F/1/var; cd $F/1; echo cache >.pickboxignore; touch page var/a; $P sync $A",
    );
    let times = "stat -c %y $F/1 $F/1/var";
    let before = run(&cluster, 1, &format!("touch $F/1/var/cache; {times}"));
    run(&cluster, 0, "rm -r $F/1; $P sync $A");
    assert_eq!(run(&cluster, 1, times), before);
    cluster.await_problems(&[0, 1], &[]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_time_that_arrives_before_the_deletions_does_not_make_the_remains_the_newest() {
    let cluster = Cluster::start(2);
    run(
        &cluster,
        1,
        "cd $F; echo cache >.pickboxignore; mkdir 1; $P sync $A; touch 1/page 1/cache; $P sync $A",
    );
    run(&cluster, 0, "cd $F; mkdir 2; touch -d '1 minute' 2; touch -d '2 minutes' 1; $P sync $A");
    assert_eq!(run(&cluster, 1, "ls -t $F"), "1\n2\n");
    run(&cluster, 0, "rm -r $F/1; $P sync $A");
    assert_eq!(run(&cluster, 1, "ls -t $F"), "2\n1\n");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_copied_snapshot_does_not_rely_on_a_damaged_copy() {
    let cluster = Cluster::start(1);
    let script = format!(
        "cd $F; seq 99999 >f; $P snapshot create $A --copy first
        object=$(find {}/history -name $(sha256sum <f | cut -c -64)); chmod u+w $object
        echo damage | dd of=$object conv=notrunc status=none
        $P snapshot create $A --copy second; echo lost >f; $P sync $A
        $P get $A f --at @second | cksum",
        cluster.daemon(0).state.display()
    );
    assert!(run(&cluster, 0, &script).ends_with(&run(&cluster, 0, "seq 99999 | cksum")));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_export_from_a_mirror_has_a_database_that_is_written_in_place_meanwhile() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(1);
    let mut mirror = MirrorProcess::new(&cluster, "edge", "/");
    mirror.start(&[]);
    let create = "pragma journal_mode=wal; create table t as select 1 x, randomblob(400000)";
    run(
        &cluster,
        0,
        &format!("cd $F; seq 999999 >a; sqlite3 z.db '{create}'; $P sync $A --mirrors"),
    );
    let mut reader = SqliteShell::open(&mirror.folder.join("z.db"));
    assert_eq!(reader.run("select x from t;"), "1");
    // After the header of the first file, the full pipe holds the export up.
    let script = format!(
        "cd $F; sum=$(cksum <{0}/z.db); $P export {0} | {{
            dd bs=512 count=1 status=none
            for x in 2 3; do sqlite3 z.db \"update t set x = $x\"; $P sync $A --mirrors >&2; done; cat
        }} | tar -xO --wildcards '*z.db' | cksum | grep -x \"$sum\"",
        mirror.folder.display()
    );
    run(&cluster, 0, &script);
    assert_eq!(reader.run("select x from t;"), "3");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_database_that_waits_for_a_connection_stops_only_its_own_locks() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(2);
    run(
        &cluster,
        0,
        "mkdir $F/db; sqlite3 $F/db/app.db 'create table t(x); insert into t values (1)'; $P sync $A",
    );
    let mut idle = SqliteShell::open(&cluster.path(1, "db/app.db"));
    assert_eq!(idle.run("select x from t;"), "1");
    run(
        &cluster,
        0,
        "cd $F/db; sqlite3 new.db 'create table u(y)'; $P sync $A; mv new.db app.db; $P flush $A",
    );
    finish(start(&cluster, 1, "$P lock $A site -- true"), 0, "warning");
    finish(start(&cluster, 1, "$P lock $A --ttl 2 db -- true"), 1, "was not run");
    finish(
        start(&cluster, 1, "$P once $A --timeout 1 --strict job -- true"),
        1,
        "left to the other hosts",
    );
    let job = start(&cluster, 1, "$P once $A --timeout 1 job -- printenv PICKBOX_UNSETTLED");
    assert_eq!(finish(job, 0, "warning"), "db/app.db\n");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_host_with_a_hold_runs_a_job_only_if_no_other_does() {
    let cluster = Cluster::start(2);
    run(
        &cluster,
        0,
        "cd $F; mkdir -p spool/1; seq 700 | split -l 1 -a 3 - spool/1/; $P sync $A; rm -r spool/1",
    );
    cluster.await_that("the hold", |it| {
        it.pickbox(0, &["held"]).0.contains("rule set '/spool/[0-9]*' hold=never")
    });
    let first = start(&cluster, 0, "$P once $A --timeout 6 one -- echo held");
    assert_eq!(run(&cluster, 1, "sleep 1; $P once $A one -- echo sound"), "sound\n");
    assert_eq!(finish(first, 0, ""), "");
    finish(start(&cluster, 0, "$P once $A --strict two -- true"), 1, "await approval");
    let alone = start(&cluster, 0, "$P once $A --timeout 1 two -- printenv PICKBOX_UNSETTLED");
    assert!(finish(alone, 0, "warning").starts_with("spool/1/"));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_lock_only_warns_of_the_open_file_of_another_program() {
    let cluster = Cluster::start(1);
    fs::create_dir(cluster.path(0, "site")).unwrap();
    let mut server = crate::locks::shell(&cluster, 0, "exec cat >>$F/site/log");
    let mut server = server.stdin(std::process::Stdio::piped()).spawn().unwrap();
    for (number, (command, code)) in [
        ("site -- sh -c 'cat $F/site/log >$F/site/page'", 0),
        ("site/log -- true", 1),
        ("site -- true >>$F/site/log", 1),
        ("site -- sh -c 'echo deployed >>$F/site/log'", 1),
        ("site -- sh -c 'exec >>$F/site/log 2>&1; tail -f --pid $PPID /dev/null &'", 1),
    ]
    .into_iter()
    .enumerate()
    {
        writeln!(server.stdin.as_mut().unwrap(), "{number}").unwrap();
        cluster.await_that("the line", |it| {
            it.read(0, "site/log").is_some_and(|it| it.ends_with(format!("{number}\n").as_bytes()))
        });
        finish(start(&cluster, 0, &format!("$P lock $A {command}")), code, "open: site/log");
    }
    finish(server, 0, "");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_pushed_ref_never_arrives_before_its_objects() {
    if lacks(&["git"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let commit =
        "git -C work -c user.name=t -c user.email=t@example.org commit -q --allow-empty -m next";
    let push = format!("{commit}; git -C work push -q $F/s.git HEAD:refs/heads/main");
    run(
        &cluster,
        0,
        &format!("git init -q --bare -b main $F/s.git; git init -q work; {push}; $P sync $A"),
    );
    let reader = start(
        &cluster,
        2,
        "until [ -e pushed ]; do git -C $F/s.git rev-list --objects --all >/dev/null || exit; done",
    );
    run(
        &cluster,
        0,
        &format!(
            "trap 'touch pushed' EXIT; for n in $(seq 20); do head -c 100K /dev/urandom >work/file; git -C work add .; {push}; done; $P sync $A"
        ),
    );
    finish(reader, 0, "");
}

/// One sync of the database takes longer than SQLite retries by itself.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_slow_write_into_a_database_fails_no_query_and_stops_no_other_file() {
    if lacks(&[ROOT, "sqlite3", "strace"]) {
        return;
    }
    let cluster = Cluster::start(2);
    run(&cluster, 0, "sqlite3 $F/db 'pragma journal_mode=wal; create table t(x)'; $P sync $A");
    let mut reader = SqliteShell::open(&cluster.path(1, "db"));
    assert_eq!(reader.run(".timeout 60000\nselect count(*) from t;"), "0");
    let pid = cluster.daemon(1).pid().unwrap();
    let script = format!(
        "exec strace -f -p {pid} -o trace -P $F/db -e fdatasync -e inject=fdatasync:delay_exit=12s:when=1 2>attached"
    );
    let mut strace = start(&cluster, 1, &script);
    cluster.await_that("strace", |it| {
        fs::read(it.root().join("attached")).is_ok_and(|it| !it.is_empty())
    });
    run(&cluster, 0, "sqlite3 $F/db 'insert into t values (1)'");
    let is_writing = |it: &Cluster| it.pickbox(1, &["status"]).0.contains("is still being written");
    cluster.await_that("the write", is_writing);
    std::thread::scope(|scope| {
        let query = scope.spawn(|| reader.run("select count(*) from t;"));
        cluster.write(0, "other", "arrives");
        cluster.await_content("other", "arrives");
        assert!(is_writing(&cluster));
        assert_eq!(query.join().unwrap(), "1");
    });
    strace.kill().and_then(|()| strace.wait()).unwrap();
    cluster.await_flushed();
    assert!(!cluster.pickbox(0, &["log", "db"]).0.contains("node2"));
}
