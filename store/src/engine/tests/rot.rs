//! Files whose bytes change on the disk while size and times do not.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::time::UNIX_EPOCH;

use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::observation::{Flushed, Hint, Observation, Seen, Sighting};
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::scrub::{ScrubKind, ScrubReport};

use super::fleet::{Fleet, rel, share};
use crate::contents::{ContentCommand, ContentEvent, FetchFailure, UNREADABLE};
use crate::engine::ports::{Event, WatchRequest};
use crate::locate::LocalFile;
use crate::placed::LocalId;

const RENAMED: Hint = Hint::MOVED_HERE.with(Hint::PAIRED);

/// Gives `f` on the second host other bytes, and its row the new times. Returns what the worker would report.
fn rot(fleet: &mut Fleet, text: &str) -> Event {
    let file = damage(fleet, text);
    Event::Content(ContentEvent::Rotten { file, found: ContentId::of(text.as_bytes()) })
}

fn damage(fleet: &mut Fleet, text: &str) -> Box<LocalFile> {
    fleet.hosts[1].write("f", text);
    let (engine, name) = (fleet.hosts[1].engine(), Name::new("f").unwrap());
    let (id, mut row) = engine.row_at(LocalId::ROOT, &name).unwrap().unwrap();
    let seen = row.seen.as_mut().unwrap();
    let properties = engine.properties(&seen.attributes()).unwrap();
    seen.stat = engine.disk.folder.root().set_properties_ours(&name, properties).unwrap();
    let file =
        LocalFile { row: id, path: rel("f"), stat: seen.stat, content: row.content().unwrap() };
    engine.set_row(id, Some(&row)).unwrap();
    Box::new(file)
}

/// Two hosts with an old file `f` that has this text, and a file `other`.
fn fleet_with(text: &str) -> Fleet {
    let mut fleet = Fleet::new(2);
    fleet.hosts[0].write("f", text);
    fs::File::open(fleet.hosts[0].path("f")).unwrap().set_modified(UNIX_EPOCH).unwrap();
    share(&mut fleet, 0, "other", "other");
    fleet
}

/// The watcher of the second host reports a path. Like the real one, it reads only what the hint calls for.
fn report(fleet: &mut Fleet, path: &str, hint: Hint) {
    let Some(Sighting::Saw(saw)) = fleet.see(1, &rel(path)) else { panic!("{path}") };
    let is_read = hint.wants_content() || hint.has(Hint::CREATED);
    let seen = saw.seen.stat().filter(|_| !is_read).map(|stat| Seen::StatOnly(*stat));
    let seen = seen.unwrap_or_else(|| saw.seen.clone());
    fleet.tell(1, Sighting::Saw(Observation { hint, seen, ..saw }));
}

/// Renames a file of the second host, and reports both names.
fn rename(fleet: &mut Fleet, from: &str, to: &str, hint: Hint) {
    wait_for_a_tick(fleet, from);
    fs::rename(fleet.hosts[1].path(from), fleet.hosts[1].path(to)).unwrap();
    report(fleet, to, hint);
    report(fleet, from, Hint::WENT.with(hint.only(Hint::PAIRED)));
}

/// Waits until the next change of a file of the second host gets another change time.
fn wait_for_a_tick(fleet: &Fleet, path: &str) {
    let ctime = |path: &Path| path.metadata().map(|it| (it.ctime(), it.ctime_nsec())).unwrap();
    let (probe, before) = (fleet.hosts[1].state().join("probe"), ctime(&fleet.hosts[1].path(path)));
    while fs::write(&probe, "x").is_ok() && ctime(&probe) <= before {}
    fs::remove_file(probe).unwrap();
}

/// Writes to a file of the second host as `rsync --inplace -t` does.
fn write_unnoticed(fleet: &Fleet, path: &Path, text: &str) {
    wait_for_a_tick(fleet, "other");
    fs::write(path, text).unwrap();
    fs::File::open(path).unwrap().set_modified(UNIX_EPOCH).unwrap();
}

/// Settles, and answers what the second host asks its content worker to check.
fn settle_with_checks(fleet: &mut Fleet) {
    for _ in 0..3 {
        fleet.settle();
        for (at, told) in std::mem::take(&mut fleet.told) {
            let (1, ContentCommand::Check(file)) = (at, told) else { continue };
            let Ok(bytes) = fs::read(fleet.hosts[1].path(&file.path.to_string())) else { continue };
            let event = match ContentId::of(&bytes) {
                found if found == file.content => ContentEvent::Sound(file.row),
                found => ContentEvent::Rotten { file, found },
            };
            fleet.give(1, Event::Content(event));
        }
    }
    fleet.converge();
    fleet.assert_same();
}

/// Whether a file has this text on both hosts. Long texts are not printed.
fn all_have(fleet: &Fleet, path: &str, text: &str) -> bool {
    fleet.hosts.iter().all(|host| host.read(path) == text)
}

fn is_version(fleet: &mut Fleet, text: &str) -> bool {
    let size = u64::try_from(text.len()).unwrap();
    let body = Body::File { size, content: ContentId::of(text.as_bytes()) };
    fleet.hosts[0].engine().is_content_known(&body).unwrap()
}

#[test]
fn a_rotten_file_is_replaced_and_never_proposed() {
    for len in [9, 40_000] {
        let (sound, rotten) = ("s".repeat(len), "r".repeat(len));
        let mut fleet = fleet_with(&sound);
        let (entries, found) = (fleet.log_len(), rot(&mut fleet, &rotten));
        fleet.give(1, found);
        fleet.converge();
        assert!(fleet.hosts[1].read("f") == sound);
        assert_eq!(fleet.log_len(), entries);
        assert!(fleet.hosts[1].engine().disk.history.has(ContentId::of(rotten.as_bytes())));
    }
}

#[test]
fn without_a_sound_copy_the_file_stays_and_an_edit_ends_the_alarm() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "sound");
    fleet.loses_contents = true;
    assert_eq!(fleet.ask(1, Query::Scrub(ScrubKind::Fsck)), Answer::Scrubbing);
    let found = rot(&mut fleet, "round");
    fleet.give(1, found);
    let report = ScrubReport { kind: ScrubKind::Fsck, done: true, ..ScrubReport::default() };
    fleet.give(1, Event::Content(ContentEvent::Scrubbed(Box::new(report))));
    let state = |fleet: &mut Fleet| {
        let status = fleet.hosts[1].engine().store_status().unwrap();
        let report = status.scrub.unwrap();
        (report.done, report.problems.count, status.alarms.len())
    };
    assert_eq!(state(&mut fleet), (false, 0, 0));
    fleet.settle();
    let (content, reason) = (ContentId::of(b"sound"), FetchFailure::NobodyHasIt);
    fleet.give(1, Event::Content(ContentEvent::FetchFailed { content, reason }));
    assert_eq!(state(&mut fleet), (true, 1, 1));
    assert_eq!(fleet.hosts[1].read("f"), "round");
    share(&mut fleet, 1, "f", "written again");
    fleet.pass(1, 1_000);
    assert_eq!(state(&mut fleet), (true, 0, 0));
    assert_eq!(fleet.hosts[0].tree().len(), 1, "no conflict copy");
}

/// Trap T18: a write through a mapping, or a second one within a tick of the clock.
#[test]
fn other_bytes_are_an_edit_after_a_writer_until_the_file_was_found_sound() {
    for was_sound in [false, true] {
        let (mut fleet, first, other) = (Fleet::new(2), "s".repeat(40_000), "e".repeat(40_000));
        share(&mut fleet, 0, "f", &first);
        let Some(Sighting::Saw(seen)) = fleet.see(1, &rel("f")) else { panic!("it is there") };
        fleet.sight(1, Sighting::Saw(Observation { hint: Hint::WROTE, ..seen }));
        fleet.pass(1, 2_000);
        let checked = fleet.told.iter().find_map(|(_, told)| match told {
            ContentCommand::Check(file) => Some(file.row),
            _ => None,
        });
        if was_sound {
            fleet.give(1, Event::Content(ContentEvent::Sound(checked.unwrap())));
        }
        let found = rot(&mut fleet, &other);
        fleet.give(1, found);
        fleet.converge();
        assert!(fleet.hosts[0].read("f") == if was_sound { first } else { other });
    }
}

/// A queued write lands after the times have changed, and only the close tells of it.
#[test]
fn a_flush_reads_a_large_file_that_a_writer_has_closed_under_the_same_times() {
    let (mut fleet, late) = (fleet_with(&"s".repeat(40_000)), "e".repeat(40_000));
    damage(&mut fleet, &late);
    report(&mut fleet, "f", Hint::WROTE);
    let answer = fleet.ask(1, Query::Flush { below: rel(""), timeout_ms: 5_000 });
    assert!(matches!(answer, Answer::Flushed(_)), "{answer:?}");
    assert!(is_version(&mut fleet, &late));
}

#[test]
fn a_chmod_does_not_spread_rot_that_is_known() {
    for len in [9, 40_000] {
        let sound = "s".repeat(len);
        let mut fleet = fleet_with(&sound);
        fleet.loses_contents = true;
        let found = rot(&mut fleet, &"r".repeat(len));
        fleet.give(1, found);
        fleet.settle();
        fs::set_permissions(fleet.hosts[1].path("f"), Permissions::from_mode(0o700)).unwrap();
        fleet.look(1);
        fleet.settle();
        fleet.loses_contents = false;
        fleet.converge();
        assert!(fleet.hosts[1].read("f") == sound);
        assert_eq!(
            fleet.hosts[0].path("f").metadata().unwrap().permissions().mode() & 0o777,
            0o700
        );
    }
}

/// Without the event of the `chmod` alone, a program may have written the file and restored its time.
#[test]
fn a_chmod_does_not_spread_rot_that_no_scrub_has_found() {
    for (len, keeps_mode) in [(9, false), (9, true), (40_000, false), (40_000, true)] {
        for (hint, spreads) in
            [(Hint::ATTRIBUTES, false), (Hint::ATTRIBUTES.with(Hint::INCOMPLETE), true)]
        {
            let (sound, rotten) = ("s".repeat(len), "r".repeat(len));
            let mut fleet = fleet_with(&sound);
            rot(&mut fleet, &rotten);
            let path = fleet.hosts[1].path("f");
            let before = path.metadata().unwrap();
            let mode = if keeps_mode { before.mode() & 0o777 } else { 0o700 };
            let ctime = |metadata: &fs::Metadata| (metadata.ctime(), metadata.ctime_nsec());
            while ctime(&path.metadata().unwrap()) == ctime(&before) {
                fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            }
            let Some(Sighting::Saw(saw)) = fleet.see(1, &rel("f")) else { panic!("it is there") };
            let seen = Seen::StatOnly(*saw.seen.stat().unwrap());
            fleet.sight(1, Sighting::Saw(Observation { hint, seen, ..saw }));
            fleet.settle();
            assert_eq!(fleet.hosts[0].path("f").metadata().unwrap().mode() & 0o777, mode);
            assert!(fleet.hosts[0].read("f") == if spreads { rotten } else { sound }, "{hint:?}");
        }
    }
}

#[test]
fn rot_does_not_beat_a_deletion_or_an_edit_elsewhere() {
    for is_deleted in [true, false] {
        let mut fleet = Fleet::new(2);
        share(&mut fleet, 0, "f", "sound");
        fleet.converge();
        // So that the two times of the file differ, with any clock.
        let file = fs::File::open(fleet.hosts[0].path("f")).unwrap();
        file.set_modified(UNIX_EPOCH).unwrap();
        fleet.look(0);
        fleet.settle();
        rot(&mut fleet, "round");
        if is_deleted {
            fs::remove_file(fleet.hosts[0].path("f")).unwrap();
        } else {
            fleet.hosts[0].write("f", "the next version");
        }
        fleet.look(0);
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].tree().len(), usize::from(!is_deleted));
        assert!(fleet.hosts[1].engine().disk.history.has(ContentId::of(b"round")));
    }
}

#[test]
fn an_unseen_edit_that_keeps_size_and_time_beats_a_deletion() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "first");
    let path = fleet.hosts[1].path("f");
    let before = path.metadata().unwrap();
    let ctime = |metadata: &fs::Metadata| (metadata.ctime(), metadata.ctime_nsec());
    while ctime(&path.metadata().unwrap()) == ctime(&before) {
        fleet.hosts[1].write("f", "other");
    }
    fs::File::open(&path).unwrap().set_modified(before.modified().unwrap()).unwrap();
    fs::remove_file(fleet.hosts[0].path("f")).unwrap();
    fleet.look(0);
    fleet.settle();
    fleet.converge();
    assert_eq!(fleet.hosts[0].read("f"), "other");
}

#[test]
fn a_rename_makes_a_version_of_other_bytes_only_if_a_write_is_possible() {
    let unwatched = [RENAMED.with(Hint::WROTE), RENAMED.with(Hint::INCOMPLETE), Hint::SCANNED];
    for (len, to) in [(9, "other"), (9, "new"), (40_000, "other"), (40_000, "new")] {
        for hint in [RENAMED].into_iter().chain(unwatched) {
            let (sound, other) = ("s".repeat(len), "r".repeat(len));
            let mut fleet = fleet_with(&sound);
            rot(&mut fleet, &other);
            rename(&mut fleet, "f", to, hint);
            if (to, hint) == ("new", RENAMED) {
                // Nothing reads it until the next scrub.
                fleet.settle();
                assert!(fleet.hosts[0].read(to) == sound && !is_version(&mut fleet, &other));
                continue;
            }
            settle_with_checks(&mut fleet);
            let case = format!("{len} {to} {hint:?}");
            assert!(all_have(&fleet, to, if hint == RENAMED { &sound } else { &other }), "{case}");
            assert_eq!(is_version(&mut fleet, &other), hint != RENAMED, "{case}");
        }
    }
}

/// The watcher may see the times after a write before it has read the event of that write.
#[test]
fn a_write_right_after_a_rename_is_an_edit_although_its_event_comes_late() {
    for len in [9, 40_000] {
        let (mut fleet, edit) = (fleet_with(&"s".repeat(len)), "e".repeat(len));
        fs::rename(fleet.hosts[1].path("f"), fleet.hosts[1].path("other")).unwrap();
        write_unnoticed(&fleet, &fleet.hosts[1].path("other"), &edit);
        report(&mut fleet, "other", RENAMED);
        for _ in 0..5 {
            fleet.pass(1, 1_000);
        }
        report(&mut fleet, "other", Hint::WROTE);
        settle_with_checks(&mut fleet);
        assert!(all_have(&fleet, "other", &edit), "{len}");
    }
}

/// The history of the other nodes may have no room for the sound copy.
#[test]
fn the_old_name_of_a_large_file_stays_until_the_new_one_has_its_content() {
    let sound = "s".repeat(40_000);
    let mut fleet = fleet_with(&sound);
    fleet.has_slow_offers = true;
    rename(&mut fleet, "f", "other", RENAMED);
    fleet.settle();
    assert!(fleet.hosts[0].read("f") == sound);
    fleet.finish_offers(1);
    settle_with_checks(&mut fleet);
    assert!(all_have(&fleet, "other", &sound) && !fleet.hosts[0].path("f").exists());
}

/// After `mv f x; mv x other` the watcher examines `f` first.
#[test]
fn rot_does_not_spread_when_the_old_name_is_reported_first() {
    for len in [9, 40_000] {
        let (sound, rotten) = ("s".repeat(len), "r".repeat(len));
        let mut fleet = fleet_with(&sound);
        rot(&mut fleet, &rotten);
        fs::rename(fleet.hosts[1].path("f"), fleet.hosts[1].path("other")).unwrap();
        report(&mut fleet, "f", Hint::WENT.with(Hint::PAIRED));
        report(&mut fleet, "other", RENAMED);
        settle_with_checks(&mut fleet);
        assert!(all_have(&fleet, "other", &sound) && !is_version(&mut fleet, &rotten), "{len}");
    }
}

#[test]
fn new_links_spread_no_rot_and_all_names_are_repaired() {
    for (len, links) in [(9, &["g"][..]), (9, &["g", "h"]), (40_000, &["g"]), (40_000, &["g", "h"])]
    {
        let (sound, rotten) = ("s".repeat(len), "r".repeat(len));
        let mut fleet = fleet_with(&sound);
        rot(&mut fleet, &rotten);
        wait_for_a_tick(&fleet, "f");
        for link in links {
            fs::hard_link(fleet.hosts[1].path("f"), fleet.hosts[1].path(link)).unwrap();
        }
        for link in links {
            report(&mut fleet, link, Hint::CREATED);
        }
        settle_with_checks(&mut fleet);
        assert!(!is_version(&mut fleet, &rotten), "{len} {links:?}");
        for path in links.iter().chain(&["f"]) {
            assert!(all_have(&fleet, path, &sound), "{len} {path} of {links:?}");
        }
    }
}

#[test]
fn a_link_and_the_deletion_of_the_first_name_spread_no_rot() {
    let (sound, rotten) = ("s".repeat(40_000), "r".repeat(40_000));
    let mut fleet = fleet_with(&sound);
    rot(&mut fleet, &rotten);
    fleet.has_slow_offers = true;
    fs::hard_link(fleet.hosts[1].path("f"), fleet.hosts[1].path("g")).unwrap();
    report(&mut fleet, "g", Hint::CREATED);
    wait_for_a_tick(&fleet, "g");
    fs::remove_file(fleet.hosts[1].path("f")).unwrap();
    report(&mut fleet, "f", Hint::WENT);
    report(&mut fleet, "g", Hint::LINKED);
    fleet.finish_offers(1);
    settle_with_checks(&mut fleet);
    assert!(all_have(&fleet, "g", &sound) && !is_version(&mut fleet, &rotten));
}

/// A walk may report that the old name is missing before it reports the new one.
#[test]
fn an_unwatched_rename_of_a_directory_spreads_no_rot() {
    for len in [9, 40_000] {
        let (sound, rotten) = ("s".repeat(len), "r".repeat(len));
        let mut fleet = fleet_with(&sound);
        rot(&mut fleet, &rotten);
        fs::create_dir(fleet.hosts[1].path("d")).unwrap();
        let directory = fleet.see(1, &rel("d")).unwrap();
        fleet.tell(1, directory);
        rename(&mut fleet, "f", "d/f", RENAMED);
        fleet.settle();
        fs::rename(fleet.hosts[1].path("d"), fleet.hosts[1].path("e")).unwrap();
        for path in ["d", "e", "e/f"] {
            let look = fleet.see(1, &rel(path)).unwrap();
            fleet.sight(1, look);
        }
        fleet.converge();
        assert!(fleet.hosts[0].read("e/f") == sound && !is_version(&mut fleet, &rotten), "{len}");
    }
}

/// Trap T16: a write through a name outside the folder raises no event.
#[test]
fn a_write_through_another_name_is_an_edit_despite_a_rename_or_a_link() {
    for (len, is_linked) in [(9, false), (9, true), (40_000, false), (40_000, true)] {
        let (mut fleet, edit) = (fleet_with(&"s".repeat(len)), "e".repeat(len));
        let outside = fleet.hosts[1].path("../outside");
        wait_for_a_tick(&fleet, "f");
        fs::hard_link(fleet.hosts[1].path("f"), &outside).unwrap();
        fleet.converge();
        write_unnoticed(&fleet, &outside, &edit);
        if is_linked {
            fs::hard_link(fleet.hosts[1].path("f"), fleet.hosts[1].path("g")).unwrap();
            report(&mut fleet, "g", Hint::CREATED);
        } else {
            rename(&mut fleet, "f", "g", RENAMED);
        }
        settle_with_checks(&mut fleet);
        assert!(all_have(&fleet, "g", &edit), "{len} {is_linked}");
    }
}

#[test]
fn a_change_of_a_rotten_file_waits_for_a_sound_copy_and_no_flush_waits_with_it() {
    for len in [9, 40_000] {
        let sound = "s".repeat(len);
        let (mut fleet, content) = (fleet_with(&sound), ContentId::of(sound.as_bytes()));
        rot(&mut fleet, &"r".repeat(len));
        fleet.loses_contents = true;
        rename(&mut fleet, "f", "other", RENAMED);
        fleet.settle();
        let reason = FetchFailure::NobodyReachable;
        fleet.give(1, Event::Content(ContentEvent::FetchFailed { content, reason }));
        let answer = fleet.ask(1, Query::Flush { below: rel(""), timeout_ms: 60_000 });
        let Answer::Partial(partial) = answer else { panic!("{answer:?}") };
        assert_eq!(partial.unreadable.paths, [rel("other")]);
        assert_eq!(fleet.hosts[0].read("other"), "other");
        fleet.loses_contents = false;
        settle_with_checks(&mut fleet);
        assert!(all_have(&fleet, "other", &sound), "{len}");
    }
}

#[test]
fn known_rot_stays_rot_through_a_touch_and_a_rename_while_the_node_is_stopped() {
    for len in [9, 40_000] {
        let (sound, rotten) = ("s".repeat(len), "r".repeat(len));
        let mut fleet = fleet_with(&sound);
        fleet.loses_contents = true;
        let found = rot(&mut fleet, &rotten);
        fleet.give(1, found);
        fleet.settle();
        fleet.hosts[1].engine().save_doubts().unwrap();
        fleet.stop(1);
        fs::rename(fleet.hosts[1].path("f"), fleet.hosts[1].path("other")).unwrap();
        let file = fs::File::open(fleet.hosts[1].path("other")).unwrap();
        file.set_modified(UNIX_EPOCH + std::time::Duration::from_secs(9)).unwrap();
        fleet.loses_contents = false;
        fleet.start(1);
        settle_with_checks(&mut fleet);
        assert!(all_have(&fleet, "other", &sound) && !is_version(&mut fleet, &rotten), "{len}");
    }
}

#[test]
fn a_restart_right_after_a_rename_spreads_no_rot() {
    let (sound, rotten) = ("s".repeat(40_000), "r".repeat(40_000));
    let mut fleet = fleet_with(&sound);
    rot(&mut fleet, &rotten);
    rename(&mut fleet, "f", "new", RENAMED);
    fleet.settle();
    fleet.hosts[1].engine().save_doubts().unwrap();
    fleet.stop(1);
    fleet.start(1);
    fleet.settle();
    assert!(!is_version(&mut fleet, &rotten));
}

#[test]
fn an_unreadable_file_is_replaced_unless_it_may_have_been_written() {
    for (len, had_writer) in [(9, false), (40_000, false), (40_000, true)] {
        let (sound, lost) = ("s".repeat(len), "r".repeat(len));
        let mut fleet = fleet_with(&sound);
        let file = damage(&mut fleet, &lost);
        if had_writer {
            report(&mut fleet, "f", Hint::WROTE);
        }
        fleet.give(1, Event::Content(ContentEvent::Rotten { file, found: UNREADABLE }));
        fleet.pass(1, 1_000);
        let Some(WatchRequest::Flush(id)) = fleet.asked(1).first().cloned() else {
            assert!(had_writer);
            continue;
        };
        // The walk of this harness would read the file.
        fleet.forget_ask(1, &WatchRequest::Flush(id));
        fleet.sight(1, Sighting::Flushed(Flushed::without_open_files(id)));
        fleet.converge();
        fleet.assert_same();
        assert!(!had_writer && all_have(&fleet, "f", &sound));
        assert!(!fleet.hosts[1].engine().disk.history.has(UNREADABLE));
    }
}

#[test]
fn a_damaged_old_version_is_fetched_again() {
    let mut fleet = fleet_with("first");
    share(&mut fleet, 0, "f", "second");
    let content = ContentId::of(b"first");
    let name = content.to_string();
    let object = fleet.hosts[1].state().join("history").join(&name[..2]).join(&name);
    fs::remove_file(&object).unwrap();
    fs::write(&object, "xxxxx").unwrap();
    fs::write(fleet.hosts[0].path("../spare"), "first").unwrap();
    fleet.give(1, Event::Content(ContentEvent::Unreadable(content)));
    fleet.settle();
    assert_eq!(fs::read_to_string(object).unwrap(), "first");
}

#[test]
fn an_old_version_that_cannot_be_stored_again_is_a_problem_of_the_scrub() {
    let mut fleet = fleet_with("first");
    share(&mut fleet, 0, "f", "second");
    let content = ContentId::of(b"first");
    let directory = fleet.hosts[1].state().join("history").join(&content.to_string()[..2]);
    fs::remove_dir_all(&directory).unwrap();
    fs::write(&directory, "in the way").unwrap();
    fs::write(fleet.hosts[0].path("../spare"), "first").unwrap();
    assert_eq!(fleet.ask(1, Query::Scrub(ScrubKind::Fsck)), Answer::Scrubbing);
    fleet.give(1, Event::Content(ContentEvent::Unreadable(content)));
    fleet.settle();
    let report = fleet.hosts[1].engine().store_status().unwrap().scrub.unwrap();
    assert_eq!((report.repaired.count, report.problems.count), (0, 1), "{report:#?}");
}

#[test]
fn each_read_of_a_rotten_file_gets_sound_bytes_and_the_file_is_repaired() {
    let sound = "s".repeat(600_000);
    let mut fleet = fleet_with(&sound);
    rot(&mut fleet, &format!("r{}", &sound[1..]));
    let Answer::Versions(lines) = fleet.ask(1, Query::Log(rel("f"))) else { panic!() };
    let mut read = || {
        let mut bytes = Vec::new();
        while bytes.len() < sound.len() {
            let offset = u64::try_from(bytes.len()).unwrap();
            let cat = Query::Cat { path: rel("f"), index: lines[0].index, offset };
            let Answer::Piece(piece) = fleet.ask(1, cat) else { panic!() };
            bytes.extend(piece.data);
        }
        bytes == sound.as_bytes()
    };
    assert_eq!([read(), read()], [true, true]);
    settle_with_checks(&mut fleet);
    assert!(all_have(&fleet, "f", &sound));
}

/// A save through a mount has overwritten the version, and no other host delivers it at first.
#[test]
fn an_overwritten_old_version_is_asked_for_at_each_start_until_it_is_back() {
    let mut fleet = Fleet::new(2);
    let old = "old".repeat(20_000);
    let content = ContentId::of(old.as_bytes());
    share(&mut fleet, 0, "f", &old);
    share(&mut fleet, 0, "f", "new");
    let restart = |fleet: &mut Fleet| {
        fleet.stop(1);
        fleet.told.clear();
        fleet.start(1);
        fleet.settle();
        fleet.told.iter().any(|(at, command)| {
            *at == 1 && matches!(command, ContentCommand::Fetch { content: asked, .. } if *asked == content)
        })
    };
    let engine = fleet.hosts[1].engine();
    engine.mounts.saves.note_overwritten(content);
    engine.disk.history.drop_object(content).unwrap();
    fleet.loses_contents = true;
    assert_eq!([restart(&mut fleet), restart(&mut fleet)], [true, true]);
    fleet.loses_contents = false;
    fleet.settle();
    assert!(fleet.hosts[1].engine().disk.history.has(content));
    assert!(!restart(&mut fleet));
    // That start has ended the note, so a version that is trimmed later stays away.
    fleet.hosts[1].engine().disk.history.drop_object(content).unwrap();
    assert!(!restart(&mut fleet));
}
