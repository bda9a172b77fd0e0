//! The index of git as git itself writes it (traps T9 and T20).

use std::fs;
use std::path::Path;
use std::process::Command;

use pickbox_tests::needs::lacks;
use pickbox_types::git_index::{checked_out, fingerprint};
use pickbox_types::name::Name;

fn git(directory: &Path, arguments: &[&str]) -> String {
    let output = Command::new("git")
        .current_dir(directory)
        .args(["-c", "user.name=t", "-c", "user.email=t@example.org"])
        .args(["-c", "splitIndex.maxPercentChange=100"])
        .args(arguments)
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .output()
        .unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Checks that the checked-out paths are those that git lists. Returns the fingerprint.
fn read_as_git_does(top: &Path) -> u64 {
    let sibling = |name: &Name| fs::read(top.join(format!(".git/{name}"))).ok();
    let bytes = fs::read(top.join(".git/index")).unwrap();
    let mut found = checked_out(&bytes, sibling, <[u8]>::to_vec).unwrap();
    found.sort();
    let own = git(top, &["ls-files", "-t", "-z"]);
    let own: Vec<_> = own.split('\0').filter_map(|line| line.strip_prefix("H ")).collect();
    assert_eq!(found, own.into_iter().map(str::as_bytes).collect::<Vec<_>>());
    fingerprint(&bytes, sibling).unwrap()
}

/// In each version, by each hash, whole and split. The fingerprint changes only with what is staged.
#[test]
fn an_index_of_git_is_read_as_git_reads_it() {
    if lacks(&["git"]) {
        return;
    }
    for format in ["sha1", "sha256"] {
        let top = tempfile::tempdir().unwrap();
        let top = top.path();
        git(top, &["init", "-q", &format!("--object-format={format}")]);
        let long = format!("long/{}/{}", "n".repeat(250), "m".repeat(250));
        let named = ["a", "b/c", "b/cd", "b/é", "zz/1", "zz/22", &long].map(str::to_owned);
        for path in named.into_iter().chain((0..200).map(|number| format!("many/{number}"))) {
            let path = top.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "first").unwrap();
        }
        git(top, &["add", "-A"]);
        let mut staged = read_as_git_does(top);
        for version in ["2", "3", "4"] {
            git(top, &["update-index", "--index-version", version]);
            assert_eq!(read_as_git_does(top), staged, "{format} {version}");
        }
        git(top, &["update-index", "--split-index"]);
        // Another inode, which `git status` caches.
        fs::write(top.join("new"), "first").unwrap();
        fs::rename(top.join("new"), top.join("zz/1")).unwrap();
        git(top, &["status"]);
        assert_eq!(read_as_git_does(top), staged, "{format}");

        fs::write(top.join("a"), "second").unwrap();
        fs::write(top.join("added"), "second").unwrap();
        for change in [
            &["add", "a"][..],
            &["add", "added"],
            &["rm", "-q", "-r", "--cached", "many"],
            &["update-index", "--chmod=+x", "zz/22"],
            &["update-index", "--skip-worktree", "b/c"],
        ] {
            git(top, change);
            let before = std::mem::replace(&mut staged, read_as_git_does(top));
            assert_ne!(staged, before, "{format} {change:?}");
        }
        git(top, &["update-index", "--no-split-index"]);
        assert_eq!(read_as_git_does(top), staged, "{format}");
    }
}
