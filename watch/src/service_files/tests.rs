//! Open files in the directory of a service.

use std::fs::{self, File};
use std::io::Write;

use pickbox_types::sqlite::example_database;

use super::*;
use crate::tests::Rig;
use crate::{HotRules, WatchOptions};

fn serve(rig: &mut Rig) {
    let service =
        OwnService { directory: RelPath::new("app").unwrap(), began_ms: 1_000, has_cuts: false };
    rig.watcher.services.follow(vec![service], rig.now);
}

fn rig(policy: &str) -> Rig {
    let options = WatchOptions { hot: HotRules::parse([policy]).unwrap(), scan_every: None };
    let mut rig = Rig::with_options(options, |top| fs::create_dir(top.join("app")).unwrap());
    serve(&mut rig);
    rig
}

fn open(path: &std::path::Path, bytes: &[u8]) -> File {
    let mut file = File::create(path).unwrap();
    file.write_all(bytes).unwrap();
    file
}

/// The files that are kept open after some seconds, and the seconds for which a change is unreported then.
fn after(rig: &mut Rig, seconds: u64) -> (String, u64) {
    for _ in 0..seconds {
        rig.watcher.step_search(rig.now);
        rig.pass(1_000);
    }
    let files = rig.watcher.service_files(rig.now).remove(0);
    let names: Vec<_> = files.kept_open.iter().map(ToString::to_string).collect();
    (names.join(" "), files.unreported_ms / 1_000)
}

#[test]
fn a_written_file_counts_from_half_a_minute_until_it_is_closed_or_deleted() {
    for policy in ["*=snapshot", "*=skip"] {
        let mut rig = rig(policy);
        after(&mut rig, 1);
        let [index, _queue, _outside] =
            ["app/index", "app/queue", "log"].map(|path| open(&rig.at(path), b"x"));
        let _lock = open(&rig.at("app/lock"), b"");
        let _database = open(&rig.at("app/db"), &example_database(&[1]));
        let _wal = open(&rig.at("app/db-wal"), b"x");
        assert_eq!(after(&mut rig, 25).0, "");
        for _ in 0..20 {
            assert_eq!(after(&mut rig, 7).0, "app/index app/queue");
        }
        drop(index);
        assert_eq!(after(&mut rig, 1).0, "app/queue");
        fs::remove_file(rig.at("app/queue")).unwrap();
        assert_eq!(after(&mut rig, 1).0, "");
    }
}

#[test]
fn the_age_of_the_first_unreported_write_goes_to_the_store() {
    let mut rig = rig("lock=skip");
    let (mut file, _lock) = (open(&rig.at("app/f"), b"x"), open(&rig.at("app/lock"), b""));
    assert_eq!(after(&mut rig, 10).1, 10);
    file.write_all(b"y").unwrap();
    assert_eq!(after(&mut rig, 10).1, 20);
    assert_eq!(after(&mut rig, 20).1, 0, "a snapshot has both writes");
    file.write_all(b"z").unwrap();
    after(&mut rig, 5);
    drop(file);
    let delayed = Sighting::Delayed { path: RelPath::new("app/f").unwrap(), by_ms: 5_000 };
    assert_eq!(rig.pass(0).last(), Some(&delayed));
}

#[test]
fn a_write_without_an_event_is_found_if_it_was_in_this_turn() {
    let mut files = Vec::new();
    let mut rig = Rig::with(|top| {
        fs::create_dir_all(top.join("app/d")).unwrap();
        files.extend(["app/old", "app/d/index"].map(|path| open(&top.join(path), b"x")));
        files[0].set_modified(std::time::UNIX_EPOCH).unwrap();
        fs::write(top.join("app/closed"), "x").unwrap();
    });
    serve(&mut rig);
    let found = after(&mut rig, 31).0;
    // The search needs fanotify.
    assert!(
        found == "app/d/index" || found.is_empty() && pickbox_fs::writers::has_failed(),
        "{found}"
    );
}
