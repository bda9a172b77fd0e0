//! Reading the past: `ls`, `stat` and `get` with `--at`, `diff`, `export` and `log`.

use std::fs;
use std::path::Path;

use pickbox_tests::cluster::{Cluster, differences, read_tree, read_whole_tree};
use pickbox_tests::lone_writer::{Recording, record};
use pickbox_tests::needs::lacks;
use serde_json::Value;

use crate::guarantees::files::noise;
use crate::support::scripts::{change, run, script};

#[track_caller]
fn assert_same(one: &Path, other: &Path) {
    let found = differences(&read_whole_tree(one), &read_whole_tree(other));
    assert!(found.is_empty(), "{}", found.join("\n"));
}

/// The short form of `make recorder`.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn every_node_exports_what_a_plain_directory_held() {
    let failures = record(Recording { seed: 43, operations: 150, indices: 12 });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn ls_stat_and_get_print_what_they_printed_then() {
    let cluster = Cluster::start(3);
    let at =
        change(&cluster, 0, "mkdir -p site/d; echo old >site/f; chmod 640 site/f; ln -s f site/l");
    let commands = ["ls site", "ls -l site", "get site/f", "stat site/f"];
    let then = commands.map(|command| run(&cluster, 1, &format!("pickbox {command}")));
    change(&cluster, 0, "echo newer >site/f; chmod 666 site/f; rm site/l; mv site moved");
    for (command, then) in commands.iter().zip(then) {
        let now = run(&cluster, 2, &format!("pickbox {command} --at {at}"));
        let own = |text: &str| {
            let lines =
                text.lines().filter(|it| !it.starts_with("index: ") && !it.starts_with("owner: "));
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(own(&now), own(&then), "{command}");
    }
    let listed = run(&cluster, 2, &format!("pickbox ls site --json --at {at}"));
    let listed: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!((&listed["entries"][1]["mode"], &listed["more"]), (&"0640".into(), &false.into()));
    for command in ["ls", "stat", "get", "export"] {
        cluster.assert_prints(2, &[command, "moved", "--at", &at], 1, &["does not exist at index"]);
    }
    cluster.assert_prints(2, &["get", "site", "--at", &at], 1, &["is a directory"]);
}

/// Both `git apply` and `patch` turn a copy of the old tree into the new one.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_diff_lists_every_change_and_applies_as_a_patch() {
    if lacks(&["git", "patch"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let before = r"mkdir -p site/blog; cd site; seq 30 >edited; seq 9 >blog/post; echo 1 >blog/kept; echo x >'two words'
        echo 1 >run; echo gone >gone; : >empty; ln -s edited link; echo a >log; printf 'a\r\nb' >$'caf\xe9'";
    let from = change(&cluster, 0, before);
    let after = r"cd site; sed -i 's/^7$/seven/' edited; mv blog news; echo 10 >>news/post; mv 'two words' 'a b'
        chmod 755 run; rm gone empty; : >nothing; ln -sfn run link; mv log log.1; echo b >log; printf 'a\r\nc' >$'caf\xe9'";
    let to = change(&cluster, 1, after);
    change(&cluster, 1, r"printf '\0' >site/image; printf '\xff' >site/latin");
    let diff = run(&cluster, 2, &format!("pickbox diff site --at {from} --to-at {to} | tee diff"));
    for line in [
        "renamed  site/blog/ -> site/news/\n",
        "changed  site/run: mode 0644 -> 0755\n",
        "changed  site/link: target edited -> run\n",
        "removed  site/gone\n",
        "added    site/nothing\n",
        "\n-7\n+seven\n",
    ] {
        assert!(diff.contains(line), "{line} is not in:\n{diff}");
    }
    let contents = |path: &Path| {
        let tree = read_tree(path).into_iter();
        tree.map(|(path, entry)| (path, entry.kind, entry.mode)).collect::<Vec<_>>()
    };
    run(&cluster, 2, &format!("pickbox export . --at {to} --to new"));
    for (copy, apply) in [("git", "git apply"), ("patch", "patch -p1 --batch")] {
        let export = format!("pickbox export . --at {from} --to {copy}");
        run(
            &cluster,
            2,
            &format!("{export}; cd {copy}; GIT_CEILING_DIRECTORIES=$OLDPWD {apply} <../diff"),
        );
        assert_eq!(
            contents(&cluster.root().join(copy)),
            contents(&cluster.root().join("new")),
            "{diff}"
        );
    }
    let named = ["Binary file site/image differs", "site/latin differs, but is not UTF-8"];
    cluster.assert_prints(2, &["diff", "site", "--at", &to], 0, &named);
    assert_eq!(run(&cluster, 2, &format!("pickbox diff . --at {to} --to-at {to}")), "");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_export_has_unusual_files_whole() {
    let cluster = Cluster::start(2);
    fs::create_dir(cluster.path(0, "site")).unwrap();
    cluster.write(0, "site/large", noise(3, 700_000));
    cluster.write(0, "site/replaced", noise(4, 600_000));
    let unusual = r"cd site; long=$(printf 'n%.0s' {1..200}); mkdir -p $long/$long; echo x >$long/$long/$'caf\xe9\n'
        ln -s $long/$long link; truncate -s 1M holes; echo x >old; touch -d '1969-12-31 12:00:00.25' old
        echo x >attached; mkdir shared; chmod 2775 shared; echo secret >secret; chmod 600 secret";
    change(&cluster, 0, unusual);
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(cluster.path(0, "site/attached"), "user.a=b%c", b"\0\n\xff", flags)
        .unwrap();
    let at = change(&cluster, 0, "cp -a site ../then");
    // The folder has other bytes of the same size and time, and a pipe, where the export looks first.
    let later = "cd site; tr a b <replaced >new; touch -r replaced new; mv new replaced; rm secret; mkfifo secret";
    change(&cluster, 0, later);
    let export = format!("pickbox export site --at {at}");
    run(&cluster, 0, &format!("{export} >0.tar; {export} --to copy; tar --xattrs -xpf 0.tar"));
    run(&cluster, 1, &format!("{export} | cmp - 0.tar"));
    for copy in ["copy", "site"] {
        assert_same(&cluster.root().join("then"), &cluster.root().join(copy));
    }
    let copy = cluster.root().join("copy").display().to_string();
    cluster.assert_prints(0, &["export", "site", "--to", &copy], 1, &["is not empty"]);
    let at_terminal = run(
        &cluster,
        0,
        r#"script -qc '"$TOOL" export site --addr "$ADDRESS"' /dev/null </dev/null"#,
    );
    assert!(at_terminal.contains("not written to a terminal"), "{at_terminal}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn holes_and_odd_names_come_out_of_an_archive_whoever_unpacks_it() {
    if lacks(&["bsdtar"]) {
        return;
    }
    let cluster = Cluster::start(1);
    let files = r"long=$(printf 'directory/%.0s' {1..11}); mkdir -p $long; echo x >$long$'caf\xe9'
        for name in image bär $'b\xe4r' $long/image; do echo a >$name; truncate -s 20M $name; echo z >>$name; done
        truncate -s 20M empty";
    change(&cluster, 0, files);
    run(&cluster, 0, "pickbox export . >all.tar");
    let folder = cluster.folder(0).display();
    for tool in ["tar -xf ../all.tar", "bsdtar -xf ../all.tar"] {
        let unpack = format!("rm -rf out; mkdir out; cd out; LC_ALL=C.UTF-8 {tool}");
        let used = run(&cluster, 0, &format!("{unpack}; diff -r . {folder}; du -sm . | cut -f1"));
        assert!(used.trim().parse::<u32>().unwrap() < 5, "{tool}: {used} MiB");
    }
}

/// The only node has no copy of a large file that was overwritten in place.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn contents_that_are_gone_are_named_and_the_rest_is_exported() {
    let cluster = Cluster::start(1);
    cluster.write(0, "large", noise(5, 400_000));
    let at = change(&cluster, 0, "seq 20000 >medium; echo kept >small");
    change(&cluster, 0, "echo 1 >large; echo 2 >medium");
    for (command, rest) in [
        ("export . >x.tar", "tar -tf x.tar"),
        ("export . --to x", "ls x"),
        ("diff .", "echo small"),
    ] {
        let output = script(&cluster, 0, cluster.root(), &format!("pickbox {command} --at {at}"));
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{command}: {said}");
        assert!(
            said.contains("gone: large\n") && said.contains("gone: medium\n"),
            "{command}: {said}"
        );
        assert_eq!(run(&cluster, 0, rest), "small\n");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_log_names_the_host_of_every_kind_of_change() {
    let cluster = Cluster::start(3);
    let begun = change(&cluster, 0, "mkdir blog; echo 1 >blog/a; echo 1 >other");
    change(&cluster, 1, "echo 2 >blog/a");
    let renamed = change(&cluster, 2, "mv blog moved");
    change(&cluster, 2, "chmod 666 moved/a");
    change(&cluster, 1, "rm other");
    let log = |words: &str| {
        let lines: Vec<Value> =
            serde_json::from_str(&run(&cluster, 0, &format!("pickbox log --json {words}")))
                .unwrap();
        let line = |line: &Value| {
            ["node_id", "change", "path"].map(|key| line[key].as_str().unwrap()).join(" ")
        };
        lines.iter().map(line).collect::<Vec<_>>()
    };
    let of_node3 = ["node3 mode moved/a", "node3 rename moved"];
    assert_eq!(log(". --node node3 --since 2h"), of_node3);
    assert_eq!(log("moved/a")[..3], [of_node3[0], "node2 write moved/a", "node1 write moved/a"]);
    assert_eq!(
        log(&format!("moved --since {begun} --until {renamed}")),
        [of_node3[1], "node2 write blog/a"]
    );
    assert_eq!(log("--node node2"), ["node2 delete other", "node2 write blog/a"]);
    assert_eq!(log(&format!("blog --since {renamed}")), [""; 0]);
    cluster.assert_prints(
        0,
        &["log", "moved", "--since", "1h"],
        0,
        &["from blog", "mode 0644 -> 0666"],
    );
    cluster.assert_prints(0, &["log", "--node", "node9"], 1, &["no host is called"]);
    cluster.assert_prints(0, &["log", "moved/never"], 1, &["is not in the history"]);
    let table = run(&cluster, 0, "pickbox log moved/a");
    assert_eq!(table.matches(" current ").count(), 1, "{table}");
    for (node, content) in [("node1", "1\n"), ("node2", "2\n")] {
        let line = table.lines().find(|line| line.contains(node)).unwrap();
        let time = line.split_whitespace().skip(5).take(2).collect::<Vec<_>>().join(" ");
        assert_eq!(
            run(&cluster, 0, &format!("pickbox get blog/a --at '{time}'")),
            content,
            "{table}"
        );
    }
}
