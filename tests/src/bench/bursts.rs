//! Many small files that are copied in on one node, on a quiet cluster and on one that is in use.
//!
//! Times and floors are those of [`super::copies`]. An edit lasts from before a file of 1 KiB is written until all nodes
//! have it.

use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use pickbox_support::clock;

use super::copies::{release_space, tree};
use super::figures::{Row, Sample};
use super::work::{FILE_BYTES, new_file, write_burst};
use crate::cluster::Cluster;

/// The time from the beginning of one edit to that of the next.
const EDIT_EVERY: Duration = Duration::from_secs(1);

/// What a user does on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Editor {
    None,
    /// One edit just before the copy.
    Before,
    /// That, and one each second during it.
    EverySecond,
}

impl Editor {
    /// Edits on `node` while `copy` runs. Returns how long the edits during the copy have taken.
    pub(super) fn accompany(
        self,
        cluster: &Cluster,
        node: usize,
        copy: impl FnOnce(),
    ) -> Vec<Duration> {
        let mut due = clock::now();
        if self != Self::None {
            new_file(cluster, node, "edit");
        }
        if self != Self::EverySecond {
            copy();
            return Vec::new();
        }
        let (copying, ended) = channel::<()>();
        let edit = move || {
            let mut edits = Vec::new();
            loop {
                due += EDIT_EVERY;
                let pause = due.saturating_duration_since(clock::now());
                if ended.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                    return edits;
                }
                edits.push(new_file(cluster, node, &format!("edit{}", edits.len())));
            }
        };
        std::thread::scope(|scope| {
            let editor = scope.spawn(edit);
            copy();
            drop(copying);
            editor.join().expect("the edits")
        })
    }

    /// The figures of the edits during a copy, if there were any.
    pub(super) fn rows(what: &str, edits: Vec<Duration>) -> Vec<Row> {
        let count = edits.len();
        if count == 0 {
            return Vec::new();
        }
        let edits = Sample::new(edits);
        let row = |(name, percent)| {
            let ms = edits.percentile(percent).as_secs_f64() * 1e3;
            Row::plain(&format!("{what}: {name}"), format!("{ms:.1} ms of {count}"), "-")
        };
        [("median edit", 50), ("slowest edit", 100)].map(row).into()
    }
}

/// Measures bursts of `count` files in `directory`.
#[must_use]
pub fn bursts(
    directory: &Path,
    count: usize,
    rounds: usize,
    mut say: impl FnMut(&str),
) -> Vec<Row> {
    let mut rows = Vec::new();
    for (editor, circumstances) in [
        (Editor::None, "quiet cluster"),
        (Editor::Before, "after an edit elsewhere"),
        (Editor::EverySecond, "beside an edit a second"),
    ] {
        let what = format!("{count} files of 4 KiB, {circumstances}");
        say(&what);
        let root = directory.join(format!("bursts-{editor:?}"));
        write_burst(&root.join("source"), count, FILE_BYTES);
        rows.extend(tree(&what, &root, rounds, "<= 1.5 x floor", editor));
        release_space(&root.join("source"));
    }
    rows
}
