//! Deployments with real daemons: the watcher's events decide what the engine's own tests have to assume.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use pickbox_tests::cluster::Cluster;
use pickbox_types::directory_time::stands_for;
use pickbox_types::time::Time;

/// Stops a thread when the test ends, also if it fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn settle(cluster: &Cluster) {
    cluster.assert_prints(0, &["flush"], 0, &[]);
    cluster.assert_prints(0, &["wait", "--all"], 0, &[]);
}

fn mtime(path: &Path) -> Option<Time> {
    let metadata = path.metadata().ok()?;
    Some(Time { secs: metadata.mtime(), nanos: metadata.mtime_nsec().try_into().ok()? })
}

/// The second rename comes only when the other host has filled the gap.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_swapped_directory_keeps_its_name_against_mkdir_in_a_loop() {
    let cluster = Cluster::start(3);
    let is_over = AtomicBool::new(false);
    let cache = cluster.path(1, "site/cache");
    let rename = |from, to| fs::rename(cluster.path(0, from), cluster.path(0, to)).unwrap();
    for release in ["site", "new"] {
        fs::create_dir(cluster.path(0, release)).unwrap();
        cluster.write(0, &format!("{release}/index"), release);
    }
    settle(&cluster);
    rename("site", "old");
    cluster.await_content("old/index", "site");
    cluster.assert_prints(0, &["pause"], 0, &[]);
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_over);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let _ = fs::create_dir_all(&cache);
                std::thread::sleep(Duration::from_millis(1));
            }
        });
        cluster.await_that("the gap is filled", |cluster| cluster.path(2, "site/cache").exists());
        rename("new", "site");
        cluster.assert_prints(0, &["resume"], 0, &[]);
        cluster.await_content("site/index", "new");
    });
    cluster.await_converged();
    assert!(cluster.path(0, "site/cache").is_dir());
    assert_eq!(fs::read_dir(cluster.folder(0)).unwrap().count(), 2, "only site and old");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn releases_have_the_same_times_on_a_host_that_joins() {
    let mut cluster = Cluster::start(2);
    let releases = ["1", "2", "3"];
    for release in releases {
        fs::create_dir(cluster.path(0, release)).unwrap();
        cluster.write(0, &format!("{release}/app.js"), release.repeat(50_000));
    }
    settle(&cluster);
    let long_ago = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
    File::open(cluster.path(0, "3")).unwrap().set_modified(long_ago).unwrap();
    cluster.write(0, "1/app.js", "edited in place");
    let times =
        |cluster: &Cluster, node| releases.map(|release| mtime(&cluster.path(node, release)));
    let expected = times(&cluster, 0).map(Option::unwrap);
    // A host that creates a directory within the clock tick of the original has shown that time without the file. It
    // then moves the time on by a step.
    let are_expected = |times: [Option<Time>; 3]| {
        let mut pairs = times.into_iter().zip(expected);
        pairs.all(|(shown, agreed)| shown.is_some_and(|shown| stands_for(shown, agreed)))
    };
    settle(&cluster);
    let shown = times(&cluster, 1);
    assert!(are_expected(shown), "`flush` and `wait` cover the times: {shown:?}, {expected:?}");
    let late = cluster.add_node();
    cluster.await_that("the new host has the times", |cluster| are_expected(times(cluster, late)));
    assert_eq!(times(&cluster, 0), expected.map(Some));
}
