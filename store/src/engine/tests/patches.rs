//! Patched versions on a standby. The test takes the place of the content workers.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use pickbox_types::name::Name;

use super::fleet::{Fleet, rel};
use super::needed_files::report;
use super::writers::app;
use crate::contents::{ContentCommand, ContentEvent};
use crate::engine::Event;
use crate::patches::OpenVersion;
use crate::patches::tests::tree_id;

const STANDBY: usize = 1;

/// The writer saves `app/f`, and the log names that version by its tree.
fn commit_version(fleet: &mut Fleet, text: &str) {
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("app/f", text);
    report(fleet, "app/f");
    fleet.pass(0, 10_000);
    let offer = fleet.told.iter().rev().find_map(|(_, command)| match command {
        ContentCommand::Offer(offer) => Some(offer.clone()),
        _ => None,
    });
    let offer = offer.expect("an offer");
    let held = ContentEvent::Held {
        ticket: offer.ticket,
        content: tree_id(text.as_bytes()),
        size: offer.expect.size,
        stat: offer.expect,
        holders: fleet.hosts.iter().map(|host| host.id).collect(),
    };
    fleet.give(0, Event::Content(held));
    fleet.commit(0);
    while fleet.deliver(0) {}
}

/// Adds a version to the patches of the standby.
fn store_version(fleet: &mut Fleet, text: &str) -> OpenVersion {
    let disk = &fleet.hosts[STANDBY].engine().disk;
    let file = disk.staging.create_anew(&Name::new("t.draft.version").unwrap()).unwrap();
    file.write_all_at(text.as_bytes(), 0).unwrap();
    disk.history.patches().import(&file, text.len().try_into().unwrap()).unwrap()
}

/// Lets the standby place the last version. Returns the inode of its file.
fn place(fleet: &mut Fleet, text: &str) -> u64 {
    while fleet.deliver(STANDBY) {}
    let path = fleet.hosts[STANDBY].path("app/f");
    let is_placed = |fleet: &mut Fleet| {
        let engine = fleet.hosts[STANDBY].engine();
        engine.placed_index() == engine.index.position().index
    };
    for _ in 0..10_000 {
        if is_placed(fleet) {
            break;
        }
        fleet.give(STANDBY, Event::Content(ContentEvent::Patchable(tree_id(text.as_bytes()))));
        std::thread::sleep(Duration::from_millis(5));
    }
    assert!(fs::read_to_string(&path).unwrap() == text, "the version was not placed");
    fs::metadata(path).unwrap().ino()
}

/// Another thread stores a patch, so it may arrive between any two looks of the engine.
#[test]
fn a_version_is_written_in_place_whenever_its_patch_arrives() {
    let mut fleet = app("first");
    fleet.hosts[STANDBY].engine().order.services.assume_no_readers(rel("app"));
    let first = "a".repeat(40_000);
    commit_version(&mut fleet, &first);
    let mut stored = vec![store_version(&mut fleet, &first)];
    let inode = place(&mut fleet, &first);

    for looks in 0..8 {
        let text = format!("{first}{}", "b".repeat(looks + 1));
        commit_version(&mut fleet, &text);
        stored.push(store_version(&mut fleet, &text));
        let patches = fleet.hosts[STANDBY].engine().disk.history.patches();
        patches.hide_for(looks, tree_id(text.as_bytes()));
        assert_eq!(place(&mut fleet, &text), inode, "it arrived after {looks} looks");
    }
}
