//! A service is the same by its name, its mount points and its paths, and a `--data` is restored as a whole.

use std::fs;

use pickbox_tests::cluster::{Cluster, HookRunner};

use super::pinned::{fill, serve, work};
use super::restoring::{paste, refused};
use super::services::stop;
use crate::locks::{finish, start};

/// Mount points that no host has, as on one without the service.
const DATA: &str = "/srv/no-such/db";
const FILES: &str = "/srv/no-such/files";
/// Their directories in that of the service.
const DATA_DIRECTORY: &str = "srv-no-such-db";
const FILES_DIRECTORY: &str = "srv-no-such-files";

/// Enters the service in `app` as `pickbox service add shop` does.
fn define(cluster: &Cluster, data: &[&str]) {
    for action in [r#"{"add":"shop"}"#.to_owned(), format!(r#"{{"define":{{"data":{data:?}}}}}"#)] {
        let line = format!(r#"SERVICE CHANGE {{"directory":"app","action":{action}}}"#);
        assert!(cluster.ask(0, &line).unwrap().starts_with("OK"), "{line}");
    }
}

/// A service with cuts that no longer runs. Its snapshot `flat` is from before it had data directories. After the snapshot
/// `good`, it has changed `head` in each, and added a table to the first. The snapshot `bad` has that.
fn with_data(data: &[&str]) -> Cluster {
    let cluster = Cluster::start(3);
    let owner = serve(&cluster, 0);
    let both = format!("{DATA_DIRECTORY} {FILES_DIRECTORY}");
    let directories = if data.len() == 1 { DATA_DIRECTORY } else { &both };
    let heads =
        |text| format!("for i in {directories}; do mkdir -p $i; echo {text} >$i/head; done");
    for (snapshot, script) in [
        ("flat", "true".to_owned()),
        ("good", heads("old")),
        ("bad", format!("{}; touch {DATA_DIRECTORY}/table", heads("new"))),
    ] {
        work(&cluster, 0, &script);
        cluster.assert_prints(0, &["snapshot", "create", snapshot], 0, &[]);
    }
    stop(owner);
    define(&cluster, data);
    cluster
}

/// The `head` of a data directory, and whether it has the table.
fn state(cluster: &Cluster, directory: &str) -> (String, bool) {
    let directory = cluster.path(0, "app").join(directory);
    let head = fs::read_to_string(directory.join("head")).unwrap();
    (head.trim().to_owned(), directory.join("table").exists())
}

fn spoil(cluster: &Cluster) {
    cluster.assert_prints(0, &["restore", "shop", "--at", "@bad"], 0, &[]);
    assert_eq!(state(cluster, DATA_DIRECTORY), ("new".to_owned(), true));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_only_data_directory_is_a_whole_cut_by_each_name() {
    let cluster = with_data(&[DATA]);
    let inner = format!("app/{DATA_DIRECTORY}");
    for word in ["shop", "shop.service", DATA, "app", &inner] {
        let commands = refused(&cluster, 1, &["restore", word, "--at", "@good"], "only its writer");
        paste(&cluster, &commands[0]);
        assert_eq!(state(&cluster, DATA_DIRECTORY), ("old".to_owned(), false), "{word}");
        spoil(&cluster);
        cluster.assert_prints(0, &["restore", word, "--at", "@good"], 0, &["whole cut"]);
        assert_eq!(state(&cluster, DATA_DIRECTORY), ("old".to_owned(), false), "{word}");
        spoil(&cluster);
        cluster.assert_prints(2, &["service", "stop", word], 0, &["shop is stopped"]);
        cluster.assert_prints(2, &["diff", word, "--at", "@good"], 0, &["table"]);
        cluster.assert_prints(2, &["log", word], 0, &["table"]);
        let (text, code) = cluster.pickbox(0, &["sync", word]);
        assert!(code == Some(0) && !text.contains("warning"), "{text}");
    }
    let to = cluster.root().join("out");
    let export = ["export", DATA, "--at", "0s", "--to", to.to_str().unwrap()];
    cluster.assert_prints(2, &export, 0, &["using the cut of"]);
    assert!(to.join("table").exists());
    refused(&cluster, 0, &["restore", DATA, "--at", "@good", "--keep-later"], "several cuts");
    refused(&cluster, 0, &["restore", "shop", "--at", "@flat"], "only after that moment");
    let head = format!("{DATA}/head");
    cluster.assert_prints(2, &["service", "stop", &head], 1, &["inside of the service shop"]);
    cluster.assert_prints(0, &["restore", &head, "--at", "@good"], 0, &["added later stay"]);
    cluster.assert_prints(2, &["get", &head], 0, &["old"]);
    assert_eq!(state(&cluster, DATA_DIRECTORY), ("old".to_owned(), true));
}

/// No host can run the service, so the command fails after the restore.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_restore_of_a_service_leaves_out_the_directories_that_the_admin_names() {
    let cluster = with_data(&[DATA, FILES]);
    let restore = |flags: &[&str], code, expected: &[&str]| {
        let words = ["service", "restore", "shop", "--at", "@good", "--yes", "--timeout", "2s"];
        cluster.assert_prints(0, &[&words[..], flags].concat(), code, expected);
    };
    restore(&["--except", "/etc"], 64, &["Pass one of these"]);
    restore(&["--except", FILES, "--except", DATA], 64, &["all data"]);
    restore(&["--except", FILES], 1, &["(stays as it is)", "has not started yet"]);
    assert_eq!(state(&cluster, DATA_DIRECTORY), ("old".to_owned(), false));
    assert_eq!(state(&cluster, FILES_DIRECTORY).0, "new");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn one_of_several_data_directories_keeps_later_files_only_on_request() {
    let cluster = with_data(&[DATA, FILES]);
    let restore = ["restore", DATA, "--at", "@good"];
    let commands = refused(&cluster, 0, &restore, "added later would stay");
    assert_eq!(state(&cluster, DATA_DIRECTORY), ("new".to_owned(), true));
    assert_eq!(commands.len(), 3);
    for (command, (has_table, files)) in
        commands.iter().zip([(false, "old"), (false, "new"), (true, "new")])
    {
        spoil(&cluster);
        paste(&cluster, command);
        assert_eq!(state(&cluster, DATA_DIRECTORY), ("old".to_owned(), has_table), "{command}");
        assert_eq!(state(&cluster, FILES_DIRECTORY).0, files, "{command}");
    }
    // The later file is all that differs now.
    refused(&cluster, 0, &restore, "added later would stay");
    cluster.assert_prints(0, &[&restore[..], &["--exact", "--keep-later"]].concat(), 64, &[]);
    spoil(&cluster);
    cluster.assert_prints(0, &["restore", FILES, "--at", "@good"], 0, &["only a part"]);
    assert_eq!(state(&cluster, FILES_DIRECTORY).0, "old");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_path_wins_over_a_name_even_after_it_was_deleted() {
    let cluster = with_data(&[DATA]);
    cluster.assert_prints(0, &["stat", "shop"], 1, &[]);
    cluster.write(0, "shop", "page");
    cluster.assert_prints(0, &["snapshot", "create", "page"], 0, &[]);
    cluster.assert_prints(0, &["rm", "shop"], 0, &[]);
    cluster.assert_prints(0, &["restore", "shop", "--at", "@page"], 0, &["Restored 1 file"]);
    cluster.await_content("shop", "page");
    cluster.assert_prints(0, &["service", "stop", "shop"], 0, &["shop is stopped"]);
    cluster.assert_prints(0, &["ls", "shop.service"], 0, &[DATA_DIRECTORY]);
}

/// The first lines that `watch` prints, up to the one with `last`.
fn watched(cluster: &Cluster, word: &str, last: &str) -> String {
    let mut command = cluster.tool(0, &["watch", word, "--from", "0"]);
    let output = cluster.root().join("watched");
    let file = fs::File::create(&output).unwrap();
    let mut watch = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
    cluster.await_that(last, |_| fs::read_to_string(&output).unwrap().contains(last));
    watch.kill().unwrap();
    watch.wait().unwrap();
    fs::read_to_string(output).unwrap()
}

/// A local file for `put`.
fn draft(cluster: &Cluster) -> String {
    let file = cluster.root().join("page");
    fs::write(&file, "text").unwrap();
    file.to_str().unwrap().to_owned()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn commands_that_change_or_follow_a_path_take_a_mount_point() {
    let cluster = with_data(&[DATA]);
    let draft = draft(&cluster);
    let mounted = |name: &str| format!("{DATA}/{name}");
    let inner = |name: &str| format!("app/{DATA_DIRECTORY}/{name}");
    let head = mounted("head");
    for words in [&["rm", &head][..], &["put", &draft, &head], &["mv", &head, "taken"]] {
        cluster.assert_prints(1, words, 1, &["writer"]);
    }
    cluster.assert_prints(0, &["put", &draft, &mounted("")], 0, &[&inner("page")]);
    cluster.assert_prints(0, &["mkdir", &mounted("new")], 0, &[&inner("new")]);
    cluster.assert_prints(0, &["mv", &mounted("page"), &mounted("new/page")], 0, &[]);
    cluster.await_content(&inner("new/page"), "text");
    cluster.assert_prints(0, &["rm", &mounted("table")], 0, &["Deleted", &inner("table")]);
    cluster.assert_prints(0, &["resolve", &head, "--take", "newer"], 1, &[&inner("head")]);
    // With a folder in the place of an address, the words become absolute paths.
    let script = format!(r#""$P" put --folder "$F" page {DATA}/new/"#);
    finish(start(&cluster, 0, &script), 0, &inner("new/page"));
    cluster.assert_prints(0, &["token", "create", "--mirror", DATA], 0, &[DATA_DIRECTORY]);
    finish(
        start(&cluster, 0, &format!(r#"timeout 30 "$P" own $A {DATA} -- true"#)),
        1,
        "has a writer already",
    );
    for word in ["shop", DATA] {
        let undo = ["undo", "--since", "@bad", "--exclude", word, "--dry-run"];
        let (text, code) = cluster.pickbox(0, &undo);
        assert!(code == Some(0) && !text.contains("table"), "{text}");
    }
    assert!(!watched(&cluster, DATA, &inner("new/page")).contains("app/turns"));
    let hooks = HookRunner::new(&cluster, 0);
    let (text, code) = hooks.hook(&["add", "data", "--on", DATA, "--", "true"]);
    assert!(code == Some(0) && text.contains(DATA_DIRECTORY), "{text}");
    cluster.assert_prints(0, &["stat", "srv"], 1, &[]);

    // A folder that has the first component keeps the reading of 0.6.0, also for a missing file.
    cluster.assert_prints(0, &["mkdir", "/srv"], 0, &[]);
    cluster.assert_prints(0, &["rm", &head], 0, &["Nothing to delete", &inner("head")]);
    cluster.assert_prints(0, &["put", &draft, &head], 0, &[]);
    cluster.await_content(&head[1..], "text");
    assert_eq!(state(&cluster, DATA_DIRECTORY).0, "new");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_word_that_may_be_a_new_or_missing_path_never_means_a_service() {
    let cluster = with_data(&["/no-such"]);
    let draft = draft(&cluster);
    let hint = "For the service, pass ./app";
    for word in ["shop", "shop.service", "/no-such"] {
        cluster.assert_prints(0, &["rm", word], 0, &["Nothing to delete", hint]);
        cluster.assert_prints(0, &["mv", word, "taken"], 1, &[hint]);
        cluster.assert_prints(0, &["resolve", word, "--all", "--take", "ours"], 0, &[hint]);
    }
    cluster.assert_prints(0, &["token", "create", "--mirror", "shop"], 0, &["no directory", hint]);
    watched(&cluster, "shop", hint);
    let (text, code) =
        HookRunner::new(&cluster, 0).hook(&["add", "later", "--on", "shop", "--", "true"]);
    assert!(
        code == Some(0) && text.contains("does not exist yet") && text.contains(hint),
        "{text}"
    );
    cluster.assert_prints(0, &["put", &draft, "shop.service"], 0, &[]);
    cluster.assert_prints(0, &["mv", "shop.service", "/no-such"], 0, &[]);
    cluster.await_content("no-such", "text");
    finish(start(&cluster, 0, r#""$P" own $A shop -- true"#), 0, hint);
    assert_eq!(state(&cluster, DATA_DIRECTORY), ("new".to_owned(), true));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_lock_takes_a_mount_point_only_where_it_was_refused() {
    // The parent of this one exists.
    let refused = "/usr/no-such";
    let cluster = with_data(&[DATA, refused]);
    for (word, locked) in [("shop", "./shop"), (DATA, &DATA[1..]), (refused, "app/usr-no-such")] {
        let script = format!(r#""$P" lock $A {word} -- "$P" lock $A {locked} --wait 0s -- true"#);
        let output = start(&cluster, 0, &script).wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(text.contains("is locked by another client"), "{word}: {text}");
        assert_eq!(text.contains("For the service"), word == DATA, "{word}: {text}");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn reject_names_the_later_writes_before_it_discards_them() {
    let cluster = Cluster::start_with(3, &["--hold-deletes=25,1"]);
    let owner = serve(&cluster, 0);
    work(&cluster, 0, &format!("{}; echo first >rows", fill("many")));
    define(&cluster, &[]);
    work(&cluster, 0, "rm -r many");
    work(&cluster, 0, "echo second >>rows; echo text >post");
    cluster.assert_prints(0, &["status"], 1, &["discards everything"]);
    let later = ["app/rows (changed later)", "app/post (added later)"];
    cluster.assert_prints(1, &["reject", "shop"], 1, &later);
    assert!(cluster.path(0, "app/post").exists());
    stop(owner);
    cluster.assert_prints(0, &["reject", "shop"], 0, &[later[0], later[1], "no longer pinned"]);
    assert!(!cluster.path(0, "app/post").exists() && cluster.path(0, "app/many/10").exists());
}
