//! Runs `pickbox` against a node, and makes conflicts as two hosts would.

use std::process::{Command, Stdio};

use super::{Cluster, Host, tool_program};

impl Cluster {
    /// `pickbox` with these words, on the host of a node and against that node.
    #[must_use]
    pub fn tool(&self, number: usize, words: &[&str]) -> Command {
        let daemon = self.daemon(number);
        let mut command = daemon.host.as_ref().map_or_else(|| Command::new("env"), Host::command);
        command.arg(tool_program()).args(words).stdin(Stdio::null());
        command.args(["--addr", &daemon.admin_address().to_string()]);
        command
    }

    /// The sorted identities of the problems that a node reports; `None` if it does not answer.
    #[must_use]
    pub fn problems(&self, number: usize) -> Option<Vec<String>> {
        let reasons = self.status(number)?.reasons;
        let mut ids: Vec<_> = reasons.iter().map(|problem| problem.id().to_string()).collect();
        ids.sort();
        Some(ids)
    }

    /// Waits until each of these nodes reports exactly these [problems](Self::problems).
    pub fn await_problems(&self, nodes: &[usize], ids: &[&str]) {
        self.await_that(&format!("the problems are {ids:?}"), |cluster| {
            nodes.iter().all(|&node| cluster.problems(node).is_some_and(|found| found == ids))
        });
    }

    /// Runs `pickbox` against a node. Returns all that it prints, and its exit code.
    ///
    /// # Panics
    /// If the program cannot be started.
    #[must_use]
    pub fn pickbox(&self, number: usize, words: &[&str]) -> (String, Option<i32>) {
        let output = self.tool(number, words).output().expect("pickbox");
        (
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            output.status.code(),
        )
    }

    /// Runs `pickbox` against a node.
    ///
    /// # Panics
    /// Unless it ends with this exit code and prints each of these texts.
    #[track_caller]
    pub fn assert_prints(&self, number: usize, words: &[&str], code: i32, expected: &[&str]) {
        let (text, found) = self.pickbox(number, words);
        assert_eq!(found, Some(code), "pickbox {words:?}: {text}");
        for part in expected {
            assert!(text.contains(part), "{part:?} is not in: {text}");
        }
    }

    /// Lets the first two nodes change these files without seeing each other's change. The first node's versions keep
    /// the names. `edit` gets the node and the path.
    ///
    /// # Panics
    /// If a command fails.
    pub fn make_conflicts(&self, paths: &[&str], edit: impl Fn(usize, &str)) {
        self.await_converged();
        self.assert_prints(1, &["pause", "for a conflict"], 0, &[]);
        for node in [0, 1] {
            for path in paths {
                edit(node, path);
            }
        }
        self.assert_prints(0, &["flush"], 0, &[]);
        self.assert_prints(1, &["resume"], 0, &[]);
        self.assert_prints(1, &["flush"], 0, &[]);
        self.await_converged();
    }

    /// The names of the conflict copies in a directory of the first node, with `N` in place of their index.
    ///
    /// # Panics
    /// If the directory cannot be read.
    #[must_use]
    pub fn conflict_copies(&self, directory: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.path(0, directory)).expect("a directory");
        let names = entries
            .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned());
        let without_index = |name: String| {
            let (before, after) = name.split_once(".conflict-node2-")?;
            let after = after.trim_start_matches(|char: char| char.is_ascii_digit());
            Some(format!("{before}.conflict-node2-N{after}"))
        };
        let mut copies: Vec<_> = names.filter_map(without_index).collect();
        copies.sort();
        copies
    }
}
