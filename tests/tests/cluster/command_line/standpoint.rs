//! A host with two folders: commands act on the folder, and in the directory, where the user stands.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use pickbox_tests::cluster::{Cluster, tool_program};

/// The exit code, standard output and standard error of a command that runs in a directory.
fn at(directory: &Path, words: &[&str]) -> (i32, String, String) {
    let mut tool = Command::new(tool_program());
    let output = tool.current_dir(directory).args(words).stdin(Stdio::null()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// All output of a command that must succeed.
fn ok(directory: &Path, words: &[&str]) -> String {
    let (code, output, errors) = at(directory, words);
    assert_eq!(code, 0, "{words:?} in {}: {errors}", directory.display());
    output + &errors
}

fn settle(cluster: &Cluster) {
    ok(cluster.folder(0), &["flush"]);
    ok(cluster.folder(0), &["wait", "--all"]);
}

/// A folder with two versions of `index.html`, `blog/index.html` and `blog/post`.
fn site(name: &str) -> Cluster {
    let cluster = Cluster::start(2);
    fs::create_dir(cluster.path(0, "blog")).unwrap();
    for version in 1..=2 {
        for path in ["index.html", "blog/index.html", "blog/post"] {
            cluster.write(0, path, format!("{name} {path} {version}"));
        }
        settle(&cluster);
    }
    cluster
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn commands_act_on_the_folder_and_the_directory_where_they_run() {
    let (shared, www) = (site("shared"), site("www"));
    let before = shared.await_converged();
    let (top, blog) = (www.folder(0), &www.path(0, "blog"));
    let (top_page, blog_page) = (www.path(0, "index.html"), www.path(0, "blog/index.html"));
    let outside = tempfile::tempdir().unwrap();
    let outside = outside.path();

    // The working directory, an absolute path, a symlink and --folder each choose the folder.
    assert_eq!(ok(shared.folder(0), &["get", "index.html"]), "shared index.html 2");
    assert_eq!(ok(top, &["get", "index.html"]), "www index.html 2");
    assert_eq!(ok(shared.folder(0), &["get", text(&blog_page)]), "www blog/index.html 2");
    symlink(top, outside.join("link")).unwrap();
    assert_eq!(ok(outside, &["get", text(&outside.join("link/index.html"))]), "www index.html 2");
    assert_eq!(ok(outside, &["--folder", text(top), "get", "blog/post"]), "www blog/post 2");
    assert_eq!(at(outside, &["status", "--folder", "no-such-folder"]).0, 64);
    assert_eq!(at(top, &["mv", text(&top_page), text(&shared.path(0, "x"))]).0, 64);
    assert_eq!(at(top, &["rm", text(&outside.join("link2"))]).0, 64);

    // In a subdirectory the reading that exists is taken. With --addr, paths start at the top.
    assert_eq!(ok(blog, &["get", "post"]), "www blog/post 2");
    assert_eq!(ok(blog, &["get", "blog/post"]), "www blog/post 2");
    assert_eq!(ok(blog, &["get", "../index.html"]), "www index.html 2");
    let address = www.daemon(0).admin_address().to_string();
    assert_eq!(at(blog, &["get", "post", "--addr", &address]).0, 1);
    assert_eq!(ok(blog, &["get", "index.html", "--addr", &address]), "www index.html 2");

    // Where both exist, a reader takes the top and says so, and a change is refused.
    let (code, output, note) = at(blog, &["get", "index.html"]);
    assert_eq!((code, output.as_str()), (0, "www index.html 2"));
    assert!(note.contains(text(&blog_page)), "{note}");
    for words in [["restore", "index.html"], ["rm", "index.html"], ["put", "index.html"]] {
        let (code, _, error) = at(blog, &words);
        assert!(
            code == 64 && error.contains(text(&top_page)) && error.contains(text(&blog_page)),
            "{error}"
        );
    }
    assert_eq!(at(blog, &["restore", "."]).0, 64);
    assert_eq!(at(blog, &["mv", "post", "index.html"]).0, 64);

    // Every change names its files. A new name starts at the top, unless a file from here moves to it.
    assert!(ok(blog, &["put", "help"]).contains(text(&www.path(0, "help"))));
    assert!(ok(blog, &["mv", "post", "old"]).contains(text(&www.path(0, "blog/old"))));
    assert!(ok(blog, &["rm", "old"]).contains(text(&www.path(0, "blog/old"))));
    settle(&www);
    // Now the name is only in the history.
    assert!(ok(blog, &["restore", "old"]).contains(text(&www.path(0, "blog/old"))));
    assert!(ok(top, &["restore", "index.html"]).contains(text(&top_page)));
    settle(&www);
    assert_eq!(www.read(1, "blog/old").unwrap(), b"www blog/post 2");
    assert_eq!(www.read(1, "index.html").unwrap(), b"www index.html 1");
    assert_eq!(www.read(1, "blog/index.html").unwrap(), b"www blog/index.html 2");
    assert_eq!(shared.await_converged(), before);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_folder_whose_daemon_is_stopped_is_not_replaced_by_another() {
    let mut www = site("www");
    www.terminate(0);
    let (code, _, error) = at(&www.path(0, "blog"), &["rm", "post"]);
    assert!(code == 3 && !error.contains("127.0.0.1:9001"), "{error}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn each_time_that_the_log_shows_means_its_version() {
    let www = site("www");
    let top = www.folder(0);
    for version in 3..=5 {
        www.write(0, "index.html", version.to_string());
        settle(&www);
    }
    let log = ok(top, &["log", "index.html"]);
    let older: Vec<Vec<&str>> =
        log.lines().skip(2).map(|it| it.split_whitespace().collect()).collect();
    assert_eq!(older.len(), 4, "{log}");
    for row in older {
        let time = row[row.len() - 3..row.len() - 1].join(" ");
        let plan = ok(top, &["restore", "index.html", "--at", &time, "--dry-run", "--json"]);
        let (_, index) = row[0].split_once('@').unwrap();
        assert!(plan.contains(&format!("\"version\":{index},")), "{time}: {plan}\n{log}");
    }
}
