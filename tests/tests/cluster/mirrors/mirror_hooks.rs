//! Commands and hooks on the host of a mirror. Source of the claims: docs/reference/mirrors.md.

use std::fs;

use pickbox_tests::cluster::{Cluster, HookRunner, MirrorProcess, Signal};

fn started() -> (Cluster, MirrorProcess, HookRunner) {
    let cluster = Cluster::start(1);
    fs::create_dir_all(cluster.path(0, "site/app/empty")).unwrap();
    cluster.write(0, "site/app/conf", "good 0");
    cluster.write(0, "site/app/large", "large ".repeat(100_000));
    cluster.await_flushed();
    let mut mirror = MirrorProcess::new(&cluster, "edge", "site");
    mirror.start(&[]);
    let runner = HookRunner::of_mirror(&mirror);
    cluster.await_that("the mirror is well", |_| on(&mirror, &runner, &["status"]).1 == Some(0));
    (cluster, mirror, runner)
}

/// Runs `pickbox` in the mirror's directory.
fn on(mirror: &MirrorProcess, runner: &HookRunner, words: &[&str]) -> (String, Option<i32>) {
    let Ok(output) = runner.command().current_dir(&mirror.folder).args(words).output() else {
        return (String::new(), None);
    };
    (String::from_utf8([output.stdout, output.stderr].concat()).unwrap(), output.status.code())
}

/// Changes the configuration, and waits for the hooks of the mirror.
fn deploy(cluster: &Cluster, content: &str) -> (String, Option<i32>) {
    assert!(cluster.forward_write(0, "site/app/conf", content.as_bytes()).starts_with("OK"));
    cluster.pickbox(0, &["wait", "--all", "--mirrors", "--hooks", "--timeout=2m"])
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hook_on_a_mirror_keeps_a_bad_change_from_going_live() {
    let (cluster, mut mirror, mut runner) = started();
    let (link, record) = (cluster.root().join("live"), cluster.root().join("record"));
    let check = "if grep -q bad {}/conf; then echo it says bad >&2; exit 1; fi";
    let flags = ["app", "--on", "app", "--quiet-time", "50ms", "--check", check];
    let command = ["--", "sh", "-c", r#"cat >>"$0""#, record.to_str().unwrap()];
    let (said, code) =
        runner.hook(&[&["add"], &flags[..], &["--one-at-a-time"], &command].concat());
    assert!(code == Some(64) && said.contains("a mirror cannot"), "{said}");
    runner.add(&[&flags[..], &["--copy-to", link.to_str().unwrap()], &command].concat());
    runner.start();
    let live = || fs::read_to_string(link.join("conf")).unwrap_or_default();
    let runs = || fs::read_to_string(&record).unwrap_or_default();
    cluster.await_that("the first run", |_| runs() == "app\n");

    let (said, code) = deploy(&cluster, "good 1");
    assert_eq!(
        (code, live(), runs()),
        (Some(0), "good 1".into(), "app\napp/conf\n".into()),
        "{said}"
    );
    assert_eq!(fs::metadata(link.join("large")).unwrap().len(), 600_000);
    assert!(link.join("empty").is_dir());

    let (said, code) = deploy(&cluster, "bad");
    assert!(code == Some(1) && said.contains("it says bad"), "{said}");
    let (said, code) = on(&mirror, &runner, &["status"]);
    assert!(code == Some(1) && said.contains("hook app failed its check"), "{said}");
    assert_eq!(live(), "good 1");

    mirror.end(Signal::KILL);
    assert!(cluster.forward_write(0, "site/app/conf", b"good 2").starts_with("OK"));
    mirror.start(&[]);
    cluster.await_that("the missed change is live", |_| live() == "good 2");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_mirror_shows_its_files_and_refuses_changes() {
    let (cluster, mirror, runner) = started();
    let (said, _) = on(&mirror, &runner, &["status"]);
    assert!(
        said.starts_with("OK  mirror edge  index ") && said.contains("receives site"),
        "{said}"
    );
    let (said, code) = on(&mirror, &runner, &["ls", "app"]);
    assert!(code == Some(0) && said.contains("conf") && said.contains("empty"), "{said}");
    for change in [&["rm", "app/conf"][..], &["mkdir", "new"], &["pause"], &["flush"]] {
        let (said, code) = on(&mirror, &runner, change);
        assert!(code == Some(1) && said.to_lowercase().contains("this is a mirror"), "{said}");
    }

    let answer = cluster.forward_write(0, "site/app/conf", b"next");
    let index = answer.split_whitespace().last().unwrap();
    assert_eq!(on(&mirror, &runner, &["wait", index, "--hooks", "--timeout=2m"]).1, Some(0));
    let export = cluster.root().join("export");
    let (said, code) = on(&mirror, &runner, &["export", ".", "--to", export.to_str().unwrap()]);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(fs::read_to_string(export.join("app/conf")).unwrap(), "next");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_copy_on_a_mirror_is_made_beside_a_file_that_never_rests() {
    let (cluster, _mirror, mut runner) = started();
    for number in 0..3_000 {
        cluster.write(0, &format!("site/app/{number}"), number.to_string());
    }
    let link = cluster.root().join("live");
    let delays = ["--quiet-time=200ms", "--max-delay=200ms"];
    runner.add(
        &[
            &["app", "--on", "app", "--copy-to", link.to_str().unwrap()],
            &delays[..],
            &["--", "true"],
        ]
        .concat(),
    );
    cluster.write(0, "site/app/conf", "good 1");
    cluster.assert_prints(0, &["flush"], 0, &[]);
    runner.start();
    let mut visits = 0;
    cluster.await_that("the edit is live", |cluster| {
        visits += 1;
        assert!(
            cluster
                .forward_write(0, "site/app/visits", visits.to_string().as_bytes())
                .starts_with("OK")
        );
        fs::read(link.join("conf")).is_ok_and(|text| text == b"good 1")
    });
}
