//! An edit and a rename in a large tree, on a mirror and with lsyncd.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use pickbox_support::clock;

use super::figures::{Row, Sample};
use super::work::{await_soon, write_burst};
use crate::cluster::{Cluster, MirrorProcess};

const FILE_BYTES: usize = 4096;
const RUNS: usize = 5;
/// Each tool has finished a change after this time.
const REST: Duration = Duration::from_secs(3);

/// A process `lsyncd` that keeps a local copy, until it is dropped.
struct Lsyncd(Child);

impl Drop for Lsyncd {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// The medians with `file_count` files in the renamed directory.
pub(super) fn beside_lsyncd(directory: &Path, file_count: usize) -> Vec<Row> {
    let cluster = super::start(directory, "lsyncd", 1);
    let [built, source, target] =
        ["built", "source", "target"].map(|name| cluster.root().join(name));
    for top in [&built, &source] {
        fs::create_dir_all(top.join("0")).expect("a directory");
        write_burst(&top.join("0"), file_count, FILE_BYTES);
    }
    fs::create_dir(&target).expect("a directory");
    fs::rename(built, cluster.path(0, "site")).expect("a site");
    cluster.assert_prints(0, &["flush", "--timeout=5m"], 0, &[]);
    let mut mirror = MirrorProcess::new(&cluster, "edge", "site");
    mirror.start(&[]);
    let mut lsyncd = Command::new("lsyncd");
    lsyncd.args(["-nodaemon", "-delay", "0", "-rsync"]).args([&source, &target]);
    let _lsyncd = Lsyncd(lsyncd.stdout(Stdio::null()).spawn().expect("lsyncd"));
    let pairs = [[cluster.path(0, "site"), mirror.folder.clone()], [source, target]];
    let [ours, theirs] = pairs.map(|pair| measure(&cluster, &pair));
    let what = |change| {
        format!(
            "{change} among {file_count} files, until the copy has it (floor: lsyncd, local, no delay)"
        )
    };
    vec![
        Row::times(&what("an edit"), ours[0], theirs[0], "-"),
        Row::times(&what("a renamed directory"), ours[1], theirs[1], "-"),
    ]
}

fn measure(cluster: &Cluster, [source, copy]: &[PathBuf; 2]) -> [Duration; 2] {
    fn count(top: &Path) -> usize {
        let entries = fs::read_dir(top).into_iter().flatten().flatten();
        entries
            .map(
                |it| {
                    if it.file_type().is_ok_and(|kind| kind.is_dir()) {
                        count(&it.path())
                    } else {
                        1
                    }
                },
            )
            .sum()
    }
    let file_count = count(source);
    cluster.await_that("the first copy is made", |_| count(copy) == file_count);
    let timed = |change: &dyn Fn(), is_there: &dyn Fn() -> bool| {
        sleep(REST);
        let begun = clock::now();
        change();
        await_soon(cluster, begun, "a change does not arrive", is_there);
        begun.elapsed()
    };
    let run = |number: usize| {
        let [former, next] = [number, number + 1].map(|it| it.to_string());
        let has_text = || fs::read(copy.join("page")).is_ok_and(|it| it == next.as_bytes());
        let edit = timed(&|| fs::write(source.join("page"), &next).expect("an edit"), &has_text);
        let is_renamed = || !copy.join(&former).exists() && count(&copy.join(&next)) == file_count;
        (
            edit,
            timed(
                &|| fs::rename(source.join(&former), source.join(&next)).expect("a rename"),
                &is_renamed,
            ),
        )
    };
    let (edits, renames) = (0..RUNS).map(run).unzip();
    [edits, renames].map(|times| Sample::new(times).percentile(50))
}
