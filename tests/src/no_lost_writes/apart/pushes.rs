//! A bare repository of git in the folder, to which somebody pushes on every node.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::{DIRECTORY, Program};
use crate::no_lost_writes::site::Site;

/// Runs git in a directory; what it said, and whether it is content.
fn git(directory: &Path, arguments: &[&str]) -> (bool, String) {
    let mut command = Command::new("git");
    let who = ["-c", "user.name=t", "-c", "user.email=t@example.invalid", "-c", "safe.directory=*"];
    command.arg("-C").arg(directory).args(who).args(["-c", "gc.auto=0"]).args(arguments);
    command.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_TERMINAL_PROMPT", "0");
    let Ok(output) = command.output() else { return (false, "no git".to_owned()) };
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&said).into_owned())
}

fn repository(folder: &Path) -> PathBuf {
    folder.join(DIRECTORY).join("site.git")
}

/// Commits and pushes, until the end is called. The first node makes the repository.
pub(super) fn push(mut program: Program<'_>) {
    let (shared, clones) = (repository(&program.folder), tempfile::tempdir().expect("a directory"));
    let (clone, mut count) = (clones.path().join("clone"), 0);
    if program.node == 0 {
        let _ = fs::create_dir_all(&shared);
        git(&shared, &["init", "--quiet", "--bare", "-b", "main"]);
        git(clones.path(), &["clone", "--quiet", &shared.to_string_lossy(), "first"]);
        let first = clones.path().join("first");
        git(&first, &["commit", "--quiet", "--allow-empty", "-m", "first"]);
        git(&first, &["push", "--quiet", "origin", "HEAD:main"]);
    }
    while !program.is_over() {
        program.pause(300, 3_000);
        if !clone.exists() {
            // As soon as there is something to clone.
            if !git(&shared, &["rev-parse", "--verify", "main"]).0
                || !git(clones.path(), &["clone", "--quiet", &shared.to_string_lossy(), "clone"]).0
            {
                let _ = fs::remove_dir_all(&clone);
                continue;
            }
        }
        count += 1;
        let text = format!("x {count} {}", ".".repeat(if count % 3 == 0 { 70_000 } else { 100 }));
        let _ = fs::write(clone.join(format!("n{}-{}", program.node, count % 20)), text);
        git(&clone, &["add", "."]);
        git(&clone, &["commit", "--quiet", "-m", "more"]);
        let is_pushed = git(&clone, &["pull", "--quiet", "--rebase", "origin", "main"]).0
            && git(&clone, &["push", "--quiet", "origin", "HEAD:main"]).0;
        if is_pushed {
            program.book.count("push");
        } else {
            // What another push took the place of is not there any more: begin again from what is.
            git(&clone, &["rebase", "--abort"]);
            git(&clone, &["fetch", "--quiet", "origin"]);
            git(&clone, &["reset", "--quiet", "--hard", "origin/main"]);
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}

/// Whether the repository is whole, and nothing of another program's is among its branches.
pub(super) fn judge(site: &Site) {
    let shared = repository(&site.folder);
    if !git(&shared, &["--version"]).0 || !shared.join("HEAD").exists() {
        return;
    }
    let (_, refs) = git(&shared, &["for-each-ref", "--format=%(refname)"]);
    let (is_whole, said) = git(&shared, &["fsck", "--connectivity-only", "--no-dangling"]);
    if refs.trim() != "refs/heads/main" || !is_whole {
        let node = site.node + 1;
        site.book.broken(format!("node{node}: {}: refs {refs:?}, {said:?}", shared.display()));
    }
}
