//! Trap T19, fault 73: a node joins with a folder that is not empty.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use pickbox_fs::Folder;
use pickbox_types::observation::{Observation, Seen, Sighting};
use rustix::fs::{XattrFlags, setxattr};
use rustix::io::Errno;

use super::fleet::{Fleet, Way, rel, share};
use super::tools::{change_attributes, let_the_clock_tick};
use crate::engine::ExistingFilesPolicy;

/// Three nodes; node 3 has just been let in, over a folder of its own: one file as the cluster has
/// it, one that differs, one that is only there, one of each large.
fn fleet(rule: ExistingFilesPolicy) -> Fleet {
    let mut fleet = Fleet::new(3);
    let large = |letter: &str| letter.repeat(40_000);
    fleet.kill(2);
    std::fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    for (path, text) in [("same", "same"), ("d/differs", "the cluster's"), ("theirs", "theirs")] {
        fleet.hosts[0].write(path, text);
    }
    fleet.hosts[0].write("large-same", &large("s"));
    fleet.hosts[0].write("large-differs", &large("c"));
    fleet.look(0);
    fleet.settle();
    let folder = fleet.hosts[2].path("");
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::create_dir_all(folder.join("d")).unwrap();
    std::fs::create_dir_all(folder.join("only/here")).unwrap();
    for (path, text) in
        [("same", "same"), ("d/differs", "brought"), ("only/here/file", "brought too")]
    {
        fleet.hosts[2].write(path, text);
    }
    fleet.hosts[2].write("large-same", &large("s"));
    fleet.hosts[2].write("large-differs", &large("b"));
    std::fs::remove_dir_all(fleet.hosts[2].state()).unwrap();
    std::fs::create_dir(fleet.hosts[2].state()).unwrap();
    fleet.hosts[2].existing_files = rule;
    fleet.start(2);
    fleet.settle();
    fleet
}

/// Nothing is proposed until the existing files are compared. So that must not wait for a new file, and a new file must
/// not take the transfer slots in which existing ones are read.
#[test]
fn new_files_do_not_delay_the_comparison_of_existing_ones() {
    let mut fleet = Fleet::new(2);
    fleet.kill(1);
    share(&mut fleet, 0, "old", &"o".repeat(40_000));
    std::fs::remove_dir_all(fleet.hosts[1].state()).unwrap();
    std::fs::create_dir(fleet.hosts[1].state()).unwrap();
    fleet.hosts[1].write("old", &"o".repeat(40_000));
    (fleet.hosts[1].existing_files, fleet.has_slow_offers) = (ExistingFilesPolicy::Ask, true);
    fleet.start(1);
    fleet.settle();
    let engine = fleet.hosts[1].engine();
    assert!(engine.awaits_adoption_decision(), "the old file is being read");
    let_the_clock_tick();
    fleet.hosts[1].write("new", &"n".repeat(40_000));
    fleet.look(1);
    assert_eq!(fleet.hosts[1].engine().pending.tickets().count(), 1, "only the old file");
    fleet.finish_offers(1);
    assert!(!fleet.hosts[1].engine().awaits_adoption_decision());
    fleet.converge();
    fleet.assert_same();
}

#[test]
fn the_file_that_is_read_last_is_discarded_too() {
    let mut fleet = Fleet::new(2);
    fleet.kill(1);
    fleet.hosts[0].write("large", &"c".repeat(40_000));
    fleet.look(0);
    fleet.settle();
    for directory in [fleet.hosts[1].path(""), fleet.hosts[1].state()] {
        std::fs::remove_dir_all(&directory).unwrap();
        std::fs::create_dir(directory).unwrap();
    }
    fleet.hosts[1].write("large", &"b".repeat(40_000));
    (fleet.hosts[1].existing_files, fleet.has_slow_offers) = (ExistingFilesPolicy::Discard, true);
    fleet.start(1);
    fleet.settle();
    fleet.finish_offers(1);
    fleet.converge();
    assert_eq!(fleet.hosts[0].tree().len(), 1, "no conflict copy");
    assert!(fleet.hosts[1].state().join("discarded/large").exists());
}

/// `cp -a` of another node's folder copies its mark, so it counts as a former folder.
#[test]
fn the_flag_discards_from_a_former_folder_too_but_not_at_a_readmission() {
    for is_readmitted in [false, true] {
        let mut fleet = Fleet::new(3);
        share(&mut fleet, 0, "shared", "text");
        fleet.kill(2);
        fleet.hosts[2].write("local", "only here");
        fleet.hosts[2].existing_files = ExistingFilesPolicy::Discard;
        if is_readmitted {
            fleet.readmit(2, Way::Log);
        } else {
            let mark = fleet.hosts[0].engine().disk.folder.root().mark().unwrap().unwrap();
            Folder::open(&fleet.hosts[2].path("")).unwrap().root().set_mark(&mark).unwrap();
            std::fs::remove_dir_all(fleet.hosts[2].state()).unwrap();
            std::fs::create_dir(fleet.hosts[2].state()).unwrap();
            fleet.start(2);
        }
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].path("local").exists(), is_readmitted);
        assert_eq!(fleet.hosts[2].state().join("discarded/local").exists(), !is_readmitted);
    }
}

/// Trap T19, fault 73: without a word nothing is changed here, nothing proposed, and STATUS says
/// what there is to decide. That outlives a kill.
#[test]
fn what_differs_waits_for_a_word() {
    let mut fleet = fleet(ExistingFilesPolicy::Ask);
    for round in 0..2 {
        let before = fleet.hosts[0].tree();
        let status = fleet.hosts[2].engine().store_status().unwrap();
        let alarm = &status.alarms.first().unwrap_or_else(|| panic!("{round}: {status:?}")).text;
        assert!(alarm.contains("3 files") && alarm.contains("--merge"), "{alarm}");
        assert!(alarm.contains("--discard-local"), "{alarm}");
        assert!(status.waiting.iter().any(|line| line.contains("d/differs")), "{status:?}");
        assert_eq!(status.held, 3);
        let tree = fleet.hosts[2].tree();
        assert!(!tree.contains_key("theirs"), "nothing is placed: {tree:?}");
        assert_eq!(fleet.hosts[2].read("d/differs"), "brought");
        std::fs::write(fleet.hosts[0].path("later"), format!("{round}")).unwrap();
        fleet.look(0);
        fleet.hosts[2].write("same", "edited while it waits");
        fleet.look(2);
        fleet.settle();
        assert_eq!(fleet.hosts[0].tree().len(), before.len() + 1 - round, "nothing is proposed");
        assert_eq!(fleet.hosts[1].read("same"), "same");
        fleet.checkpoint(2);
        fleet.hosts[2].write("same", "same");
        fleet.look(2);
        fleet.kill(2);
        fleet.start(2);
        fleet.settle();
    }
    fleet.kill(2);
    fleet.hosts[2].existing_files = ExistingFilesPolicy::Merge;
    fleet.start(2);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("only/here/file"), "brought too");
}

/// Trap T19, fault 73.
#[test]
fn merged_folders_keep_both() {
    let mut fleet = fleet(ExistingFilesPolicy::Merge);
    fleet.converge();
    fleet.assert_same();
    let tree = fleet.hosts[1].tree();
    assert_eq!(fleet.hosts[1].read("d/differs"), "the cluster's");
    let copy = |name: &str| {
        let found = tree.keys().find(|path| path.starts_with(&format!("{name}.conflict-node3-")));
        fleet.hosts[1].read(found.unwrap_or_else(|| panic!("{tree:?}")))
    };
    assert_eq!(copy("d/differs"), "brought");
    assert_eq!(copy("large-differs").len(), 40_000);
    assert_eq!(fleet.hosts[1].read("only/here/file"), "brought too");
    assert_eq!(fleet.hosts[2].read("theirs"), "theirs");
}

/// Trap T19, fault 73: nothing of it is deleted: it lies beside the folder.
#[test]
fn what_is_discarded_is_moved_aside() {
    let mut fleet = fleet(ExistingFilesPolicy::Discard);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("d/differs"), "the cluster's");
    assert!(!fleet.hosts[0].tree().contains_key("only"));
    let discarded = fleet.hosts[2].state().join("discarded");
    let read = |path: &str| std::fs::read_to_string(discarded.join(path)).unwrap();
    assert_eq!(read("d/differs"), "brought");
    assert_eq!(read("only/here/file"), "brought too");
    assert_eq!(read("large-differs").len(), 40_000);
    fleet.hosts[2].write("new", "an edit like any other");
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("new"), "an edit like any other");
}

/// Trap T19: an equal folder, and an empty one, need no word; edits made later are edits.
#[test]
fn an_equal_folder_needs_no_word() {
    let mut fleet = Fleet::new(3);
    fleet.kill(2);
    for host in [0, 2] {
        fleet.hosts[host].write("same", "same");
        std::fs::create_dir(fleet.hosts[host].path("lost+found")).unwrap();
    }
    fleet.hosts[0].write("theirs", "theirs");
    fleet.look(0);
    fleet.settle();
    std::fs::remove_dir_all(fleet.hosts[2].state()).unwrap();
    std::fs::create_dir(fleet.hosts[2].state()).unwrap();
    fleet.hosts[2].existing_files = ExistingFilesPolicy::Ask;
    fleet.start(2);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read("theirs"), "theirs");
    fleet.hosts[2].write("new", "new");
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("new"), "new");
}

/// Trap T19: a node that is admitted anew over its own folder is asked nothing.
#[test]
fn a_node_that_comes_back_is_not_asked() {
    for way in [Way::Log, Way::State] {
        let mut fleet = Fleet::new(3);
        fleet.hosts[2].existing_files = ExistingFilesPolicy::Ask;
        fleet.hosts[0].write("f", "one");
        fleet.look(0);
        fleet.settle();
        fleet.hosts[2].write("f", "edited while it was lost");
        fleet.readmit(2, way);
        fleet.converge();
        fleet.assert_same();
        assert!(fleet.hosts[0].tree().len() == 2, "{way:?}: a conflict copy, as ever");
    }
}

/// Trap T19: a node that joined with an empty folder and was killed soon after finds its adoption
/// under way still. What a user did in between was not brought along.
#[test]
fn a_node_that_is_killed_soon_after_it_joined_is_not_asked() {
    let mut fleet = Fleet::new(3);
    fleet.kill(2);
    for path in ["deleted", "edited", "renamed"] {
        fleet.hosts[0].write(path, path);
    }
    fleet.look(0);
    fleet.settle();
    let folder = fleet.hosts[2].path("");
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::create_dir(&folder).unwrap();
    std::fs::remove_dir_all(fleet.hosts[2].state()).unwrap();
    std::fs::create_dir(fleet.hosts[2].state()).unwrap();
    fleet.hosts[2].existing_files = ExistingFilesPolicy::Ask;
    fleet.start(2);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read("edited"), "edited");
    fleet.kill(2);
    fleet.hosts[2].write("edited", "while it was down");
    fleet.hosts[2].write("new", "made while it was down");
    std::fs::rename(folder.join("renamed"), folder.join("renamed to")).unwrap();
    std::fs::remove_file(folder.join("deleted")).unwrap();
    fleet.start(2);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    let names: Vec<_> = fleet.hosts[0].tree().into_keys().collect();
    assert_eq!(names, ["edited", "new", "renamed to"]);
    assert_eq!(fleet.hosts[0].read("edited"), "while it was down");
}

/// A directory waits in quarantine for its name, with a change in it that nobody has read, and the
/// daemon is killed before it knows that its adoption is over: the next run does not wait for a look
/// at what only placing brings back.
#[test]
fn what_waits_outside_the_folder_does_not_hold_up_an_adoption() {
    let mut fleet = Fleet::new(2);
    std::fs::create_dir(fleet.hosts[1].path("d")).unwrap();
    share(&mut fleet, 1, "d/f", "one");
    fleet.kill(1);
    std::fs::remove_dir_all(fleet.hosts[1].state()).unwrap();
    std::fs::create_dir(fleet.hosts[1].state()).unwrap();
    fleet.hosts[1].existing_files = ExistingFilesPolicy::Ask;
    fleet.start(1);
    fleet.settle();
    let engine = fleet.hosts[1].engine();
    assert!(!engine.awaits_adoption_decision() && engine.lifecycle.adoption.is_some());
    let id = engine.resolve_local(&rel("d")).unwrap().unwrap();
    let below = engine.resolve_local(&rel("d/f")).unwrap().unwrap();
    let row = engine.row(id).unwrap().unwrap();
    let kept = engine.quarantine_name(id, &row);
    engine.set_aside(id, row, kept.clone()).unwrap();
    let mut row = engine.row(below).unwrap().unwrap();
    row.seen.as_mut().unwrap().body = None;
    engine.set_row(below, Some(&row)).unwrap();
    let away = fleet.hosts[1].state().join(format!("quarantine/{kept}"));
    std::fs::rename(fleet.hosts[1].path("d"), &away).unwrap();
    std::fs::write(away.join("f"), "two").unwrap();
    fleet.hosts[1].engine().flush_journal().unwrap();
    fleet.kill(1);
    fleet.start(1);
    fleet.hosts[1].engine().settle(below).unwrap();
    fleet.hosts[1].write("e", "another");
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("d/f"), "two");
}

/// The operator has said that these files are not to reach the cluster.
#[test]
fn a_file_that_cannot_be_discarded_is_not_sent() {
    for (size, restarts) in [(1, false), (40_000, false), (1, true)] {
        let mut fleet = Fleet::new(2);
        fleet.kill(1);
        std::fs::create_dir(fleet.hosts[0].path("d")).unwrap();
        share(&mut fleet, 0, "d/theirs", "theirs");
        std::fs::create_dir(fleet.hosts[1].path("d")).unwrap();
        fleet.hosts[1].write("d/local", &"l".repeat(size));
        std::fs::remove_dir_all(fleet.hosts[1].state()).unwrap();
        // A file has the name of the directory that would take it.
        let obstacle = fleet.hosts[1].state().join("discarded/d");
        std::fs::create_dir_all(obstacle.parent().unwrap()).unwrap();
        std::fs::write(&obstacle, "").unwrap();
        let_the_clock_tick();
        fleet.hosts[1].existing_files = ExistingFilesPolicy::Discard;
        fleet.start(1);
        fleet.converge();
        fleet.checkpoint(1);
        fleet.converge();
        assert!(!fleet.hosts[0].path("d/local").exists(), "{size} bytes were sent");
        let status = fleet.hosts[1].engine().store_status().unwrap();
        assert!(status.alarms[0].text.contains("could not be moved"), "{status:?}");
        assert!(status.waiting.iter().any(|line| line.contains("d/local")), "{status:?}");

        if restarts {
            fleet.stop(1);
            std::fs::remove_file(&obstacle).unwrap();
            // `chattr -i`, the remedy for an immutable file, has the same effect on its times.
            change_attributes(&fleet.hosts[1].path("d/local"));
            fleet.start(1);
        } else {
            std::fs::remove_file(fleet.hosts[1].path("d/local")).unwrap();
        }
        fleet.converge();
        fleet.assert_same();
        assert!(!fleet.hosts[0].path("d/local").exists());
        assert_eq!(obstacle.join("local").exists(), restarts);
    }
}

/// What an admin or a tool does to a file without writing to it.
const NO_WRITES: [fn(&Path); 5] = [
    |path| std::fs::set_permissions(path, PermissionsExt::from_mode(0o600)).unwrap(),
    |path| {
        // Not every file system has attributes.
        let _ = setxattr(path, "user.note", b"seen", XattrFlags::empty());
    },
    |path| std::fs::hard_link(path, path.with_extension("link")).unwrap(),
    |path| std::fs::rename(path, path.with_extension("old")).unwrap(),
    |path| {
        let later = path.metadata().unwrap().modified().unwrap() + Duration::from_mins(1);
        std::fs::File::open(path).unwrap().set_modified(later).unwrap();
    },
];
const BROUGHT: [&str; 3] = ["d/differs", "only/here/file", "large-differs"];

/// Restarts node 3 with `--discard-local`, and returns what the cluster has in the end.
fn names_after_discarding(fleet: &mut Fleet) -> Vec<String> {
    fleet.hosts[2].existing_files = ExistingFilesPolicy::Discard;
    fleet.start(2);
    while fleet.deliver(2) {}
    fleet.walk(2);
    fleet.converge();
    fleet.assert_same();
    let files = fleet.hosts[0].tree().into_iter().filter(|(_, what)| what.starts_with("file"));
    files.map(|(name, _)| name).collect()
}

const THE_CLUSTERS: [&str; 5] = ["d/differs", "large-differs", "large-same", "same", "theirs"];

#[test]
fn only_a_write_releases_a_file_that_waits() {
    for (number, change) in NO_WRITES.into_iter().enumerate() {
        for is_running in [true, false] {
            let mut fleet = fleet(ExistingFilesPolicy::Ask);
            if !is_running {
                fleet.stop(2);
            }
            let_the_clock_tick();
            for path in BROUGHT {
                change(&fleet.hosts[2].path(path));
            }
            if is_running {
                fleet.converge();
                assert!(fleet.hosts[2].engine().store_status().unwrap().held >= 3, "{number}");
                fleet.kill(2);
            }
            assert_eq!(names_after_discarding(&mut fleet), THE_CLUSTERS, "{number} {is_running}");
        }
    }
}

#[test]
fn a_file_that_is_written_while_it_waits_is_not_discarded() {
    for is_running in [true, false] {
        let mut fleet = fleet(ExistingFilesPolicy::Ask);
        if !is_running {
            fleet.stop(2);
        }
        let_the_clock_tick();
        // It keeps its inode and its size.
        fleet.hosts[2].write("only/here/file", "saved since");
        fleet.hosts[2].write("only/here/new", "made since");
        if is_running {
            fleet.converge();
            fleet.stop(2);
        }
        let names = names_after_discarding(&mut fleet);
        assert_eq!(names.len(), THE_CLUSTERS.len() + 2, "{names:?}");
        assert_eq!(fleet.hosts[0].read("only/here/file"), "saved since");
    }
}

#[test]
fn a_file_of_the_cluster_is_not_discarded_with_the_directory_that_it_was_moved_to() {
    let mut fleet = fleet(ExistingFilesPolicy::Ask);
    fleet.stop(2);
    std::fs::rename(fleet.hosts[2].path("same"), fleet.hosts[2].path("only/here/same")).unwrap();
    let names = names_after_discarding(&mut fleet);
    assert_eq!(names, ["d/differs", "large-differs", "large-same", "only/here/same", "theirs"]);
}

/// Node 2 has joined with the file `dump`, and has not walked its folder yet.
fn before_the_walk(rule: ExistingFilesPolicy) -> Fleet {
    let mut fleet = Fleet::new(2);
    fleet.kill(1);
    share(&mut fleet, 0, "same", "same");
    std::fs::remove_dir_all(fleet.hosts[1].state()).unwrap();
    std::fs::create_dir(fleet.hosts[1].state()).unwrap();
    fleet.hosts[1].write("same", "same");
    fleet.hosts[1].write("dump", "outdated");
    let_the_clock_tick();
    fleet.hosts[1].existing_files = rule;
    fleet.start(1);
    while fleet.deliver(1) {}
    let_the_clock_tick();
    fleet
}

#[test]
fn a_change_before_the_first_look_releases_no_file() {
    for change in NO_WRITES {
        let mut fleet = before_the_walk(ExistingFilesPolicy::Discard);
        change(&fleet.hosts[1].path("dump"));
        change_attributes(&fleet.hosts[1].path("same"));
        fleet.walk(1);
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].tree().into_keys().collect::<Vec<_>>(), ["same"]);
        assert!(!fleet.hosts[1].state().join("discarded/same").exists());
    }
}

#[test]
fn making_a_file_readable_does_not_release_it() {
    for rule in [ExistingFilesPolicy::Ask, ExistingFilesPolicy::Discard] {
        let mut fleet = before_the_walk(rule);
        let Some(Sighting::Saw(look)) = fleet.see(1, &rel("dump")) else { panic!("no look") };
        let same = fleet.see(1, &rel("same")).unwrap();
        fleet.sight(1, Sighting::WalkStarted(rel("")));
        fleet
            .sight(1, Sighting::Saw(Observation { seen: Seen::Unreadable(Errno::ACCESS), ..look }));
        fleet.sight(1, same);
        fleet.sight(1, Sighting::WalkDone { top: rel(""), complete: true });
        fleet.checkpoint(1);
        let status = fleet.hosts[1].engine().store_status().unwrap();
        assert!(status.alarms[0].text.contains("1 files"), "{status:?}");
        assert!(status.waiting.iter().any(|line| line.contains("dump")), "{status:?}");
        change_attributes(&fleet.hosts[1].path("dump"));
        fleet.converge();
        assert!(!fleet.hosts[0].path("dump").exists());
        let is_discarded = fleet.hosts[1].state().join("discarded/dump").exists();
        assert_eq!(is_discarded, rule == ExistingFilesPolicy::Discard);
        assert_eq!(fleet.hosts[1].engine().awaits_adoption_decision(), !is_discarded);
    }
}
