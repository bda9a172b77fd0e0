//! What must outlive a power outage, a month, and the end of a run.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use pickbox_raft::api::{Delivery, Role, RoleChange};
use pickbox_raft_core::ids::{Incarnation, NodeId, Term};
use pickbox_raft_core::log::Content;
use pickbox_raft_core::members::{Member, MemberRole};
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::Hasher;
use pickbox_types::history_rows::{HISTORY_KEPT_MS, PRUNE_ROWS_MAX};
use pickbox_types::requests::{Answer, ChangeKind, Freshness, Piece, Query, Request, VersionLine};

use super::fleet::{Fleet, Host, rel, share};
use super::interactions::unreadable;
use crate::contents::{ContentCommand, ContentEvent, FetchForm, OfferRequest};
use crate::engine::clock::TICK_MS;
use crate::engine::cluster::retention_schedule::{PRUNE_EVERY_MS, PRUNE_MORE_MS};
use crate::engine::disk::folder_identity::Standing;
use crate::engine::ports::Availability;
use crate::engine::{CAT_PIECE_BYTES, Event};
use crate::syncer::{SyncDone, SyncJob};

/// What a checkpoint that begins now would sync.
fn files_of(job: Option<SyncJob>) -> Vec<String> {
    let Some(SyncJob::Files { paths, .. }) = job else { panic!("{job:?}") };
    let mut paths: Vec<_> = paths.iter().map(ToString::to_string).collect();
    paths.sort();
    paths
}

/// The log that a checkpoint lets go may be all that holds what a program wrote here.
#[test]
fn a_checkpoint_syncs_what_this_node_proposed_itself() {
    let mut fleet = Fleet::new(2);
    fleet.checkpoint(0);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/f", "small, so it is nowhere but in the log");
    let job = fleet.hosts[0].engine().begin_checkpoint().unwrap();
    assert_eq!(files_of(job), ["d", "d/f"]);
}

/// The journal has the rows of those files, so they are not placed again.
#[test]
fn a_checkpoint_syncs_what_a_killed_run_has_placed() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "only in the page cache");
    fleet.kill(1);
    fleet.start(1);
    fleet.settle();
    assert_eq!(fleet.hosts[1].engine().begin_checkpoint().unwrap(), Some(SyncJob::All));
}

/// Else a deleted file that a power outage brings back would be proposed as a new one.
#[test]
fn a_checkpoint_syncs_the_directory_that_lost_a_name() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/f", "one");
    fleet.checkpoint(0);
    fleet.checkpoint(1);
    fs::remove_file(fleet.hosts[0].path("d/f")).unwrap();
    fleet.look(0);
    fleet.settle();
    for at in 0..2 {
        let job = fleet.hosts[at].engine().begin_checkpoint().unwrap();
        assert_eq!(files_of(job), ["d"], "host {at}");
    }
}

#[test]
fn what_a_failed_sync_covered_is_synced_by_the_next() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    let engine = fleet.hosts[1].engine();
    assert_eq!(files_of(engine.begin_checkpoint().unwrap()), ["f"]);
    engine.synced(&SyncDone { failed: Some("f: Input/output error".into()) }).unwrap();
    assert_eq!(files_of(engine.begin_checkpoint().unwrap()), ["f"]);
    engine.synced(&SyncDone { failed: None }).unwrap();
    assert!(files_of(engine.begin_checkpoint().unwrap()).is_empty());
}

/// P2: bytes that only the log has, and that the disk does not take, keep the log.
#[test]
fn a_log_is_kept_for_bytes_that_cannot_be_put_aside() {
    let mut fleet = Fleet::new(2);
    fleet.hosts[1].engine().disk.standing = Standing::Gone;
    share(&mut fleet, 0, "f", "one");
    let engine = fleet.hosts[1].engine();
    engine.disk.space.refuses = true;
    assert_eq!(engine.begin_checkpoint().unwrap(), None);
    engine.checkpoint_tick().unwrap();
    assert!(engine.lifecycle.checkpoint.floor.index < engine.index.position().index);
    engine.disk.space.refuses = false;
    assert_eq!(engine.begin_checkpoint().unwrap(), Some(SyncJob::All));
    engine.synced(&SyncDone { failed: None }).unwrap();
    assert_eq!(engine.disk.staging.list().unwrap().count(), 1, "they are beside it");
}

/// P4: a node that is stopped with a full disk reads such bytes from the log again.
#[test]
fn a_stop_without_a_checkpoint_applies_the_last_entries_again() {
    let mut fleet = Fleet::new(2);
    fleet.hosts[1].engine().disk.standing = Standing::Gone;
    share(&mut fleet, 0, "f", "one");
    fleet.hosts[1].engine().disk.space.refuses = true;
    fleet.stop(1);
    fleet.lose_contents();
    fleet.start(1);
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("f"), "one");
}

/// P2: a file is only renamed before it stands here: its bytes are still needed, and are no old version.
#[test]
fn bytes_stay_with_a_file_that_is_renamed_before_it_is_placed() {
    let mut fleet = Fleet::new(2);
    fleet.hosts[1].engine().disk.standing = Standing::Gone;
    share(&mut fleet, 0, "f", "one");
    fs::rename(fleet.hosts[0].path("f"), fleet.hosts[0].path("g")).unwrap();
    fleet.look(0);
    fleet.settle();
    let engine = fleet.hosts[1].engine();
    assert_eq!(engine.index.resolve(&rel("f")).unwrap(), None);
    assert!(engine.inbound.incoming.first().is_some());
    assert!(!engine.disk.history.has(ContentId::of(b"one")));
}

/// Bytes that wait to be placed are in no file of the folder when their log is let go.
#[test]
fn stashed_bytes_are_synced_until_that_worked() {
    let mut fleet = Fleet::new(2);
    fleet.hosts[1].engine().disk.standing = Standing::Gone;
    share(&mut fleet, 0, "f", "one");
    let engine = fleet.hosts[1].engine();
    assert_eq!(engine.begin_checkpoint().unwrap(), Some(SyncJob::All));
    engine.synced(&SyncDone { failed: Some("Input/output error".into()) }).unwrap();
    assert_eq!(engine.begin_checkpoint().unwrap(), Some(SyncJob::All));
    engine.synced(&SyncDone { failed: None }).unwrap();
    assert!(files_of(engine.begin_checkpoint().unwrap()).is_empty());
}

/// The node stops while the syncer is at work: the last checkpoint does not count on it.
#[test]
fn a_sync_under_way_is_no_sync_yet() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    let engine = fleet.hosts[1].engine();
    assert_eq!(files_of(engine.begin_checkpoint().unwrap()), ["f"]);
    assert_eq!(files_of(engine.begin_checkpoint().unwrap()), ["f"]);
}

/// A fleet in which host 1 placed a version after its last checkpoint; then its power was cut, and
/// half of the file did not make it to the disk.
fn cut_short() -> Fleet {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "the old version");
    fleet.checkpoint(1);
    share(&mut fleet, 0, "f", "the newer version");
    cut_power(&mut fleet, 1);
    tear(&fleet.hosts[1], "f", "the newer");
    fleet.start(1);
    fleet
}

#[test]
fn each_start_after_a_power_cut_has_the_old_versions_read_until_that_is_done() {
    let mut fleet = cut_short();
    let orders_after_restart = |fleet: &mut Fleet| {
        fleet.settle();
        fleet.converge();
        fleet.checkpoint(1);
        assert!(fleet.hosts[1].engine().lifecycle.outage.is_none());
        fleet.stop(1);
        fleet.told.clear();
        fleet.start(1);
        fleet.settle();
        fleet
            .told
            .iter()
            .filter(|(_, it)| matches!(it, ContentCommand::VerifyAfterOutage(_)))
            .count()
    };
    assert_eq!(orders_after_restart(&mut fleet), 1);
    fleet.give(1, Event::Content(ContentEvent::VerifiedAfterOutage));
    assert_eq!(orders_after_restart(&mut fleet), 0);
}

#[test]
fn an_incomplete_scan_does_not_vouch_for_what_a_power_cut_may_have_torn() {
    let mut fleet = cut_short();
    fleet.commit(1);
    while fleet.deliver(1) {}
    fleet
        .sight(1, pickbox_types::observation::Sighting::WalkDone { top: rel(""), complete: false });
    let engine = fleet.hosts[1].engine();
    let file = engine.index.resolve(&rel("f")).unwrap().unwrap();
    assert!(engine.has_scanned() && engine.lacks_since(file).is_some());
    fleet.look(1);
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("f"), "the newer version");
}

#[test]
fn a_failed_read_does_not_vouch_for_what_a_power_cut_may_have_torn() {
    let mut fleet = cut_short();
    fleet.commit(1);
    while fleet.deliver(1) {}
    unreadable(&mut fleet, 1, "f");
    fleet.sight(1, pickbox_types::observation::Sighting::WalkDone { top: rel(""), complete: true });
    let engine = fleet.hosts[1].engine();
    let file = engine.index.resolve(&rel("f")).unwrap().unwrap();
    assert!(engine.has_scanned() && engine.lacks_since(file).is_some());
    fleet.look(1);
    assert_recovered(fleet);
}

/// A fleet in which a power outage has undone the rename of `old` to `new` on host 1, which has not scanned yet.
fn rename_undone() -> Fleet {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("old")).unwrap();
    share(&mut fleet, 0, "old/f", "text");
    fleet.checkpoint(1);
    fs::rename(fleet.hosts[0].path("old"), fleet.hosts[0].path("new")).unwrap();
    fleet.look(0);
    fleet.settle();
    cut_power(&mut fleet, 1);
    fs::rename(fleet.hosts[1].path("new"), fleet.hosts[1].path("old")).unwrap();
    shift_journals(&fleet.hosts[1], 5);
    fleet.start(1);
    fleet.commit(1);
    while fleet.deliver(1) {}
    fleet
}

#[test]
fn a_rename_that_a_power_cut_undid_is_recognised_after_a_scan_that_failed() {
    use pickbox_types::observation::Sighting::{Listed, Unlisted, WalkDone, WalkStarted};
    for is_walking_again in [false, true] {
        let mut fleet = rename_undone();
        fleet.sight(1, Unlisted { dir: rel(""), errno: rustix::io::Errno::ACCESS });
        fleet.sight(1, WalkDone { top: rel(""), complete: false });
        if is_walking_again {
            let ino = fleet.hosts[1].engine().disk.folder.identity().ino;
            fleet.sight(1, WalkStarted(rel("")));
            fleet.sight(1, Listed { dir: rel(""), ino, names: rel("old").names().collect() });
        }
        let gone = fleet.see(1, &rel("new")).unwrap();
        fleet.tell(1, gone);
        fleet.look(1);
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].tree().into_keys().collect::<Vec<_>>(), ["new", "new/f"]);
    }
}

/// The run that misses the directory ends before its scan has found it.
#[test]
fn a_rename_that_a_power_cut_undid_is_recognised_by_a_later_run() {
    let mut fleet = rename_undone();
    let gone = fleet.see(1, &rel("new")).unwrap();
    fleet.tell(1, gone);
    fleet.kill(1);
    fleet.start(1);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].tree().into_keys().collect::<Vec<_>>(), ["new", "new/f"]);
}

/// Ends a host so that its next start finds another boot than the one that wrote last.
pub(super) fn cut_power(fleet: &mut Fleet, at: usize) {
    let engine = fleet.hosts[at].engine();
    engine.set_meta("mark", b"another boot").unwrap();
    engine.index.checkpoint().unwrap();
    fleet.kill(at);
}

/// Moves the last write of a stopped host's journals by some seconds. Changes that a test makes at once then lie before
/// or after the power outage.
pub(super) fn shift_journals(host: &Host, secs: i64) {
    for entry in fs::read_dir(host.state()).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().starts_with("journal.") {
            let written = entry.metadata().unwrap().modified().unwrap();
            let by = Duration::from_secs(secs.unsigned_abs());
            let shifted = if secs < 0 { written - by } else { written + by };
            File::open(entry.path()).unwrap().set_modified(shifted).unwrap();
        }
    }
}

/// Damages a file as a power outage does: it has other bytes, and no newer times.
pub(super) fn tear(host: &Host, path: &str, text: &str) {
    let modified = host.path(path).metadata().unwrap().modified().unwrap();
    host.write(path, text);
    File::open(host.path(path)).unwrap().set_modified(modified).unwrap();
    shift_journals(host, 5);
}

/// P2: all of these files are suspect, and a user changes them before the daemon is up.
#[test]
fn changes_between_a_reboot_and_the_start_are_edits() {
    for kills in 0..2 {
        let mut fleet = Fleet::new(2);
        fleet.checkpoint(1);
        fs::create_dir(fleet.hosts[0].path("d")).unwrap();
        for name in ["saved", "renamed", "closed", "deleted", "d/deleted", "emptied by the cut"] {
            share(&mut fleet, 0, name, name);
        }
        cut_power(&mut fleet, 1);
        let host = &fleet.hosts[1];
        tear(host, "emptied by the cut", "");
        shift_journals(host, -60);
        host.write("saved", "after the boot");
        host.write("created", "after the boot");
        fs::rename(host.path("renamed"), host.path("new name")).unwrap();
        fs::set_permissions(host.path("closed"), PermissionsExt::from_mode(0o600)).unwrap();
        fs::remove_file(host.path("deleted")).unwrap();
        fs::remove_dir_all(host.path("d")).unwrap();
        fleet.start(1);
        for _ in 0..kills {
            fleet.kill(1);
            fleet.start(1);
        }
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        let disk = &fleet.hosts[1].engine().disk;
        let is_ordered = disk.folder.root().is_ordered_with(&disk.state.dir().unwrap());
        let host = &fleet.hosts[0];
        assert_eq!([host.read("saved"), host.read("created")], ["after the boot"; 2]);
        assert_eq!(host.read("emptied by the cut"), "emptied by the cut");
        assert_eq!(host.read("new name"), "renamed");
        assert_eq!(host.path("closed").metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(host.tree().len(), if is_ordered { 5 } else { 8 }, "{:?}", host.tree());
    }
}

/// P2: the cut lost the row of the newest version, so it is unknown which version the user saw.
#[test]
fn a_file_saved_after_a_reboot_is_kept_even_without_its_row() {
    let mut fleet = Fleet::new(2);
    fleet.checkpoint(1);
    share(&mut fleet, 0, "f", "before the cut");
    let engine = fleet.hosts[1].engine();
    let local = engine.resolve_local(&rel("f")).unwrap().unwrap();
    engine.set_row(local, None).unwrap();
    engine.flush_journal().unwrap();
    cut_power(&mut fleet, 1);
    fleet.hosts[1].write("f", "after the boot");
    File::open(fleet.hosts[1].path("f")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    fleet.start(1);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    let host = &fleet.hosts[0];
    let mut texts: Vec<_> = host.tree().keys().map(|path| host.read(path)).collect();
    texts.sort();
    assert_eq!(texts, ["after the boot", "before the cut"]);
}

fn assert_recovered(mut fleet: Fleet) {
    fleet.settle();
    assert!(fleet.hosts[1].engine().store_status().unwrap().recovered > 0);
    fleet.converge();
    fleet.assert_same();
    for host in &fleet.hosts {
        assert_eq!(host.read("f"), "the newer version");
        assert_eq!(host.tree().len(), 1);
    }
}

/// Trap T25: after a power outage, what changed since the checkpoint is suspect: it is compared, put back
/// and never proposed.
#[test]
fn what_a_power_cut_shortened_is_no_edit() {
    assert_recovered(cut_short());
}

/// Trap T25: the same when another failure comes first.
#[test]
fn a_kill_after_the_start_that_noticed_a_power_cut_forgets_no_suspect() {
    let mut fleet = cut_short();
    fleet.kill(1);
    fleet.start(1);
    assert_recovered(fleet);
}

/// Trap T25: and when a checkpoint does.
#[test]
fn a_checkpoint_between_a_power_cut_and_the_scan_forgets_no_suspect() {
    let mut fleet = cut_short();
    while fleet.deliver(1) {}
    fleet.checkpoint(1);
    fleet.kill(1);
    fleet.start(1);
    assert_recovered(fleet);
}

/// Notes on every host that it ran on another boot, and keeps its index as of a checkpoint.
fn checkpoint_all(fleet: &mut Fleet) {
    for at in 0..fleet.hosts.len() {
        fleet.hosts[at].engine().set_meta("mark", b"another boot").unwrap();
        fleet.checkpoint(at);
        let state = fleet.hosts[at].state();
        fs::copy(state.join("index.redb"), state.join("index.kept")).unwrap();
    }
}

/// Cuts the power of all hosts: the index is as of the checkpoint (here it was closed in order,
/// which a cut does not do), the journal happened to reach the disk.
fn cut_all(fleet: &mut Fleet) {
    for at in 0..fleet.hosts.len() {
        fleet.kill(at);
        let state = fleet.hosts[at].state();
        fs::rename(state.join("index.kept"), state.join("index.redb")).unwrap();
    }
}

fn start_all(fleet: &mut Fleet) {
    (0..fleet.hosts.len()).for_each(|at| fleet.start(at));
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
}

/// Fault 23: the power of every node was cut. The rows survived in the journals, the bytes on no
/// disk: they are in the log, and are taken from there.
#[test]
fn bytes_that_no_disk_kept_are_taken_from_the_log() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "the old version");
    share(&mut fleet, 0, "kept", "the old one");
    checkpoint_all(&mut fleet);
    share(&mut fleet, 0, "f", "the newer version");
    share(&mut fleet, 0, "kept", "the newer one");
    cut_all(&mut fleet);
    for host in &fleet.hosts {
        tear(host, "f", "the newer");
    }
    start_all(&mut fleet);
    for host in &mut fleet.hosts {
        assert_eq!(host.read("f"), "the newer version");
        assert_eq!(host.read("kept"), "the newer one");
        assert_eq!(host.tree().len(), 2);
        assert!(
            host.engine().inbound.incoming.first().is_none(),
            "nothing is kept that is not needed"
        );
    }
}

/// The same with more of them than fit into memory: what turns out not to be needed leaves staging.
#[test]
fn bytes_kept_in_doubt_go_where_the_disk_has_them() {
    let mut fleet = Fleet::new(2);
    checkpoint_all(&mut fleet);
    let text = |number: u8| vec![number; 1024 * 1024];
    for number in 0..12 {
        let put = Query::Put { path: rel(&format!("f{number}")), data: text(number) };
        assert!(matches!(fleet.ask(0, put), Answer::Committed(_)));
    }
    cut_all(&mut fleet);
    for host in &fleet.hosts {
        tear(host, "f0", "cut");
        tear(host, "f11", "cut");
    }
    start_all(&mut fleet);
    for host in &mut fleet.hosts {
        for number in [0, 5, 11] {
            let found = fs::read(host.path(&format!("f{number}"))).unwrap();
            assert!(found == text(number), "f{number}");
        }
        assert_eq!(host.tree().len(), 12);
        assert!(host.engine().inbound.incoming.first().is_none());
        let staged: Vec<_> = fs::read_dir(host.state().join("staging")).unwrap().collect();
        assert!(staged.is_empty(), "{staged:?}");
    }
}

/// The row of a fresh file is in the journal only, which is not synced either.
#[test]
fn a_shortened_file_whose_row_was_lost_is_no_edit() {
    let mut fleet = Fleet::new(3);
    fleet.checkpoint(1);
    share(&mut fleet, 1, "f", "the newer version");
    let engine = fleet.hosts[1].engine();
    let file = engine.index.resolve(&rel("f")).unwrap().unwrap();
    let local = engine.row_of(file).unwrap().unwrap();
    engine.set_row(local, None).unwrap();
    engine.flush_journal().unwrap();
    cut_power(&mut fleet, 1);
    tear(&fleet.hosts[1], "f", "the newer");
    fleet.start(1);
    assert_recovered(fleet);
}

/// The rows of a whole new tree are lost, so no directory says which files of the log are in it.
#[test]
fn damage_in_a_directory_whose_row_was_lost_is_no_edit() {
    let mut fleet = Fleet::new(2);
    fleet.checkpoint(1);
    let source = &fleet.hosts[0];
    fs::create_dir_all(source.path("d/e")).unwrap();
    source.write("d/e/secret", "unchanged bytes");
    for (path, mode) in [("d/e", 0o700), ("d/e/secret", 0o600)] {
        fs::set_permissions(source.path(path), fs::Permissions::from_mode(mode)).unwrap();
    }
    std::os::unix::fs::symlink("first", source.path("d/link")).unwrap();
    share(&mut fleet, 0, "d/e/f", "the newer version");
    let first_link = fleet.hosts[1].state().join("first-link");
    fs::hard_link(fleet.hosts[1].path("d/link"), &first_link).unwrap();
    fs::remove_file(fleet.hosts[0].path("d/link")).unwrap();
    std::os::unix::fs::symlink("second", fleet.hosts[0].path("d/link")).unwrap();
    fleet.look(0);
    fleet.settle();
    let expected = fleet.hosts[0].tree();

    let engine = fleet.hosts[1].engine();
    for path in ["d/e/f", "d/e/secret", "d/e", "d/link", "d"] {
        let file = engine.index.resolve(&rel(path)).unwrap().unwrap();
        let local = engine.row_of(file).unwrap().unwrap();
        engine.set_row(local, None).unwrap();
    }
    engine.flush_journal().unwrap();
    cut_power(&mut fleet, 1);
    let damaged = &fleet.hosts[1];
    for path in ["d/e", "d/e/secret"] {
        fs::set_permissions(damaged.path(path), fs::Permissions::from_mode(0o755)).unwrap();
    }
    fs::rename(first_link, damaged.path("d/link")).unwrap();
    tear(damaged, "d/e/f", "");
    fleet.start(1);
    fleet.converge();
    for host in &fleet.hosts {
        assert_eq!(host.tree(), expected);
        let mode = |path| host.path(path).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode("d/e"), mode("d/e/secret")), (0o700, 0o600));
    }
    assert_eq!(fleet.hosts[1].engine().store_status().unwrap().recovered, 4, "all but `d`");
}

/// Trap T25: a link, or a directory, that was placed and did not make it to the disk was deleted by nobody.
/// It comes back also if another failure comes first.
#[test]
fn what_a_power_cut_took_away_is_no_deletion() {
    for kills in 0..2 {
        let mut fleet = Fleet::new(2);
        fleet.checkpoint(1);
        std::os::unix::fs::symlink("f", fleet.hosts[0].path("link")).unwrap();
        fs::create_dir(fleet.hosts[0].path("d")).unwrap();
        share(&mut fleet, 0, "f", "text");
        cut_power(&mut fleet, 1);
        fs::remove_file(fleet.hosts[1].path("link")).unwrap();
        fs::remove_dir(fleet.hosts[1].path("d")).unwrap();
        shift_journals(&fleet.hosts[1], 5);
        fleet.start(1);
        for _ in 0..kills {
            fleet.kill(1);
            fleet.start(1);
        }
        // What is compared before the walk comes there has not been looked at.
        while fleet.deliver(1) {}
        let engine = fleet.hosts[1].engine();
        for path in ["link", "d"] {
            let id = engine.resolve_local(&rel(path)).unwrap().unwrap();
            engine.settle(id).unwrap();
        }
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].tree().len(), 3, "after {kills} kills");
    }
}

/// Trap T25: a checkpoint speaks for what stood in the folder then, not for what it still waited for.
#[test]
fn what_was_placed_after_a_checkpoint_is_in_doubt_whatever_entry_it_is_of() {
    let mut fleet = Fleet::new(3);
    let text = "newer".repeat(10_000);
    fleet.loses_contents = true;
    share(&mut fleet, 0, "f", &text);
    assert!(!fleet.hosts[1].path("f").exists());
    fleet.checkpoint(1);
    fleet.loses_contents = false;
    for _ in 0..3 {
        fleet.pass(1, 60_000);
        fleet.settle();
    }
    assert_eq!(fleet.hosts[1].read("f"), text);
    cut_power(&mut fleet, 1);
    tear(&fleet.hosts[1], "f", "newer");
    fleet.start(1);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("f"), text);
}

/// What came into the log after a cut was not there when that happened: edits of it are edits, though
/// the rest is still in doubt.
#[test]
fn what_is_new_after_a_power_cut_is_not_in_doubt() {
    let mut fleet = cut_short();
    while fleet.deliver(1) {}
    for name in ["edited", "emptied", "removed"] {
        share(&mut fleet, 0, name, "new");
    }
    fleet.kill(1);
    fleet.hosts[1].write("edited", "edited while down");
    // These two look like the damage of a power outage.
    fleet.hosts[1].write("emptied", "");
    fs::remove_file(fleet.hosts[1].path("removed")).unwrap();
    fleet.start(1);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("edited"), "edited while down");
    assert_eq!(fleet.hosts[0].read("emptied"), "");
    assert!(!fleet.hosts[0].path("removed").exists());
}

/// An edit made while the daemon is down, long after a cut, is an edit.
#[test]
fn a_settled_power_cut_is_over() {
    let mut fleet = cut_short();
    fleet.settle();
    fleet.converge();
    assert!(fleet.hosts[1].engine().is_outage_settled().unwrap());
    fleet.checkpoint(1);
    fleet.kill(1);
    fleet.hosts[1].write("f", "edited while down");
    fleet.start(1);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("f"), "edited while down");
}

/// A file that cannot be read stays in doubt for ever; the others must not stay with it.
#[test]
fn a_suspect_that_stays_keeps_no_other_file_in_doubt() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "the old version");
    share(&mut fleet, 0, "g", "unreadable");
    fleet.checkpoint(1);
    share(&mut fleet, 0, "f", "the newer version");
    cut_power(&mut fleet, 1);
    fleet.start(1);
    fleet.settle();
    let engine = fleet.hosts[1].engine();
    let stays = engine.index.resolve(&rel("g")).unwrap().unwrap();
    engine.lifecycle.suspects.insert(stays);
    fleet.checkpoint(1);
    assert!(fleet.hosts[1].engine().open_outage().unwrap().is_some());
    fleet.kill(1);
    fleet.hosts[1].write("f", "edited while down");
    fleet.start(1);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("f"), "edited while down");
}

fn versions(fleet: &mut Fleet, at: usize, path: &str) -> Vec<VersionLine> {
    let Answer::Versions(lines) = fleet.ask(at, Query::Log(rel(path))) else { panic!() };
    lines
}

pub(super) fn lead(fleet: &mut Fleet, at: usize) {
    let change =
        RoleChange { role: Role::Leader, term: Term::new(1), leader: Some(NodeId::new(1)) };
    fleet.give(at, Event::Log(Delivery::Role(change)));
}

/// Has a host look for what is to be forgotten, with the clocks of these hosts so far ahead.
pub(super) fn forget(fleet: &mut Fleet, at: usize, ahead: [u64; 3]) {
    for (host, ahead_ms) in fleet.hosts.iter_mut().zip(ahead) {
        host.engine().clock.ahead = i64::try_from(ahead_ms).unwrap();
    }
    fleet.pass(at, PRUNE_EVERY_MS);
    fleet.hosts[at].engine().cluster.retention.next_ms = 0;
    fleet.settle();
    fleet.pass(at, TICK_MS);
    fleet.settle();
}

/// The time rides in the entry; nobody looks at its own clock while applying.
#[test]
fn the_leader_has_versions_forgotten_after_thirty_days() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "one");
    share(&mut fleet, 1, "f", "two!");
    lead(&mut fleet, 2);
    let month = HISTORY_KEPT_MS;
    for (at, ahead_ms, count) in [(2, month - 60_000, 2), (1, month + 1, 2), (2, month + 1, 1)] {
        forget(&mut fleet, at, [ahead_ms; 3]);
        for host in 0..3 {
            assert_eq!(versions(&mut fleet, host, "f").len(), count, "host {host}");
        }
    }
    fleet.assert_same();
}

/// The leader's clock is 40 days ahead: it has nothing forgotten, and whoever looks hears of it.
#[test]
fn a_leader_with_a_wrong_clock_forgets_nothing() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "one");
    share(&mut fleet, 1, "f", "two!");
    lead(&mut fleet, 2);
    let ahead_ms = HISTORY_KEPT_MS / 3 * 4;
    forget(&mut fleet, 2, [0, 0, ahead_ms]);
    for host in 0..3 {
        assert_eq!(versions(&mut fleet, host, "f").len(), 2, "host {host}");
        let Answer::Cluster(status, _) = fleet.ask(host, Query::Cluster) else { panic!() };
        let alarm = "the clock of node3 is 40 days ahead: correct it";
        assert!(
            status.alarms.iter().any(|told| told.text.starts_with(alarm)),
            "{:?}",
            status.alarms
        );
    }
}

/// A list that grows by thousands a second is pruned as fast, the oldest first.
#[test]
fn more_than_one_entry_forgets_go_at_once() {
    let mut fleet = Fleet::new(1);
    lead(&mut fleet, 0);
    for round in 0..3 {
        for number in 0..PRUNE_ROWS_MAX {
            fleet.hosts[0].write(&format!("{number}"), &format!("{round}"));
        }
        fleet.look(0);
        fleet.settle();
    }
    let engine = fleet.hosts[0].engine();
    assert_eq!(usize::try_from(engine.index.history_rows()), Ok(2 * PRUNE_ROWS_MAX));
    engine.clock.ahead = i64::try_from(HISTORY_KEPT_MS + 60_000).unwrap();
    engine.cluster.retention.next_ms = 0;
    for _ in 0..5 {
        fleet.pass(0, PRUNE_MORE_MS);
        fleet.settle();
    }
    assert_eq!(fleet.hosts[0].engine().index.history_rows(), 0);
}

/// Nothing is proposed when nothing is old, or the list was looked through a moment ago.
#[test]
fn an_idle_leader_proposes_nothing() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "f", "one");
    share(&mut fleet, 0, "f", "two!");
    lead(&mut fleet, 0);
    fleet.settle();
    let engine = fleet.hosts[0].engine();
    let index = engine.index.position().index;
    let wall_ms = engine.wall_now_ms();
    engine.retention_tick(wall_ms + 2 * HISTORY_KEPT_MS).unwrap();
    assert_eq!(engine.cluster.retention.before_ms, None, "looked a moment ago");
    fleet.pass(0, PRUNE_EVERY_MS);
    fleet.settle();
    assert_eq!(fleet.hosts[0].engine().index.position().index, index);
}

/// Reads one piece of what a path held at an entry.
fn cat(fleet: &mut Fleet, at: usize, line: &VersionLine, offset: u64) -> Piece {
    let query = Query::Cat { path: line.path.clone(), index: line.index, offset };
    match fleet.ask(at, query) {
        Answer::Piece(piece) => piece,
        other => panic!("{other:?}"),
    }
}

/// Reads a version as `pickbox cat` does.
fn cat_all(fleet: &mut Fleet, at: usize, line: &VersionLine) -> ContentId {
    let (mut hasher, mut offset) = (Hasher::default(), 0);
    loop {
        let piece = cat(fleet, at, line, offset);
        assert_eq!((piece.content, piece.offset), (line.content, offset));
        let len = u64::try_from(piece.data.len()).unwrap();
        assert!(len <= CAT_PIECE_BYTES);
        hasher.update(&piece.data);
        offset += len;
        if offset >= piece.size {
            return hasher.finish().into_id();
        }
    }
}

/// A version of any size is read back, from the folder and from history, by pieces.
#[test]
fn a_large_old_version_is_read_back_by_pieces() {
    let mut fleet = Fleet::new(2);
    let old = "old ".repeat(10 * 1024 * 1024);
    share(&mut fleet, 0, "big", &old);
    share(&mut fleet, 1, "big", &"new ".repeat(100_000));
    for at in 0..2 {
        let lines = versions(&mut fleet, at, "big");
        assert_eq!(lines.len(), 2);
        assert_eq!(lines[1].size, 40 * 1024 * 1024);
        for line in &lines {
            assert_eq!(Some(cat_all(&mut fleet, at, line)), line.content);
        }
    }
}

/// The copy that was fetched for a reader lies nowhere but in its open file.
#[test]
fn a_version_that_was_fetched_is_read_to_its_end() {
    let mut fleet = Fleet::new(2);
    let old = "old ".repeat(200_000);
    share(&mut fleet, 0, "big", &old);
    share(&mut fleet, 1, "big", "small");
    let content = ContentId::of(old.as_bytes());
    fleet.hosts[1].engine().disk.history.drop_object(content).unwrap();
    let line = versions(&mut fleet, 1, "big").remove(1);
    let first = cat(&mut fleet, 1, &line, 0);
    assert_eq!(first.content, Some(content));
    // The worker was told that it may go.
    let staged = crate::engine::inbound::staged::whole_name(content);
    fleet.hosts[1].engine().disk.staging.unlink(&staged).unwrap();
    fleet.hosts[0].engine().disk.history.drop_object(content).unwrap();
    fleet.told.clear();
    assert_eq!(cat_all(&mut fleet, 1, &line), content);
    assert!(fleet.told.is_empty(), "nothing is fetched twice: {:?}", fleet.told);
    fleet.pass(1, 61_000);
    assert!(
        !fleet.hosts[1].engine().clients.content_reads.is_active(),
        "closed after a minute of silence"
    );
}

/// What fits into one piece is verified before it is shown; more is verified beside the reading.
#[test]
fn rotten_versions_are_not_shown_or_at_least_looked_into() {
    let mut fleet = Fleet::new(3);
    let large = "large ".repeat(100_000);
    share(&mut fleet, 0, "small", "small");
    share(&mut fleet, 0, "large", &large);
    for path in ["small", "large"] {
        share(&mut fleet, 0, path, "other");
        let line = versions(&mut fleet, 1, path).remove(1);
        let content = line.content.unwrap();
        let hex = content.to_string();
        let object = fleet.hosts[1].state().join("history").join(&hex[..2]).join(&hex);
        let mut bytes = fs::read(&object).unwrap();
        bytes[0] ^= 1;
        fs::write(&object, bytes).unwrap();
        let piece = cat_quietly(&mut fleet, 1, &line);
        assert_eq!(piece.1, [content], "the worker is to verify it");
        let whole = piece.0.size <= CAT_PIECE_BYTES;
        assert_eq!(whole, ContentId::of(&piece.0.data) == content);
    }
}

/// As [`cat`], with what the worker was asked to verify meanwhile.
fn cat_quietly(fleet: &mut Fleet, at: usize, line: &VersionLine) -> (Piece, Vec<ContentId>) {
    fleet.told.clear();
    let piece = cat(fleet, at, line, 0);
    let verified = fleet.told.iter().filter_map(|(_, told)| match told {
        ContentCommand::Verify(content) => Some(*content),
        _ => None,
    });
    (piece, verified.collect())
}

/// What was done, when, by whom, and where the bytes are now.
#[test]
fn the_log_of_a_path_tells_writes_deletions_and_where_the_bytes_are() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "one");
    share(&mut fleet, 1, "f", "two!");
    fs::remove_file(fleet.hosts[2].path("f")).unwrap();
    fleet.look(2);
    fleet.settle();
    share(&mut fleet, 0, "f", "three");
    let lines = versions(&mut fleet, 2, "f");
    let told = |line: &VersionLine| (line.made, line.author.clone(), line.bytes, line.size);
    let expected = [
        (ChangeKind::Write, "node1".to_owned(), Availability::Current, 5),
        (ChangeKind::Delete, "node3".to_owned(), Availability::Gone, 0),
        (ChangeKind::Write, "node2".to_owned(), Availability::Kept, 4),
        (ChangeKind::Write, "node1".to_owned(), Availability::Kept, 3),
    ];
    assert_eq!(
        lines.iter().map(told).collect::<Vec<_>>(),
        expected,
        "node3 has a copy from the log"
    );
    assert_eq!(versions(&mut fleet, 0, "f")[2].bytes, Availability::Kept);
    assert!(lines.is_sorted_by_key(|line| std::cmp::Reverse(line.index)));
    let meta = std::fs::metadata(fleet.hosts[0].path("f")).unwrap();
    let mtime = std::os::unix::fs::MetadataExt::mtime(&meta);
    assert_eq!(lines[0].mtime.unwrap().secs, mtime);
    assert_eq!(lines[1].mtime, None);
    for (line, text) in [(0, "three"), (2, "two!"), (3, "one")] {
        assert_eq!(cat(&mut fleet, 0, &lines[line], 0).data, text.as_bytes());
    }
    let (path, index) = (rel("f"), lines[1].index);
    assert_eq!(fleet.ask(0, Query::Cat { path, index, offset: 0 }), Answer::NotFound);
}

#[test]
fn a_conflict_copy_is_told_by_its_word() {
    let mut fleet = Fleet::new(2);
    fs::create_dir_all(fleet.hosts[0].path(".git")).unwrap();
    for path in ["f", ".git/f"] {
        share(&mut fleet, 0, path, "base");
    }
    for at in 0..2 {
        for path in ["f", ".git/f"] {
            fleet.hosts[at].write(path, &format!("by host {at}"));
        }
        fleet.look(at);
    }
    fleet.settle();
    let copy = fleet.hosts[0].tree().into_keys().find(|name| name.contains("conflict")).unwrap();
    assert_eq!(versions(&mut fleet, 0, &copy)[0].made, ChangeKind::Conflict);
    // Below .git the loser has no path of its own: it is read at the entry that lost.
    let lines = versions(&mut fleet, 0, ".git/f");
    let lost = lines.iter().find(|line| line.made == ChangeKind::Conflict).unwrap().clone();
    let query = Query::Version { path: lost.path, index: lost.index, offset: 0 };
    assert!(matches!(fleet.ask(0, query), Answer::Piece(piece) if piece.data == b"by host 1"));
}

/// A founder writes before the log has named its members.
#[test]
fn authors_have_names_before_the_members_do() {
    let mut fleet = Fleet::unnamed();
    share(&mut fleet, 0, "f", "one");
    assert_eq!(versions(&mut fleet, 0, "f")[0].author, "node1");
}

/// With more versions than are listed, the newest are.
#[test]
fn the_newest_versions_are_listed() {
    let mut fleet = Fleet::new(1);
    for round in 0..1010 {
        let data = format!("{round}").into_bytes();
        let query = Query::Put { path: rel("f"), data };
        fleet.give(
            0,
            Event::Request(Request { query, freshness: Freshness::Fresh, reply: Box::new(|_| ()) }),
        );
        fleet.commit(0);
        fleet.deliver(0);
    }
    let lines = versions(&mut fleet, 0, "f");
    assert_eq!(lines.len(), 1000);
    assert_eq!(lines[1].content, Some(ContentId::of(b"1008")));
}

/// Places a content in the staging of a host, as an offer of a peer does.
fn stage(fleet: &mut Fleet, at: usize, text: &str) -> std::path::PathBuf {
    let name = format!("c.{}", ContentId::of(text.as_bytes()));
    let path = fleet.hosts[at].state().join("staging").join(name);
    fs::write(&path, text).unwrap();
    path
}

/// A content that the log knows of must not go with the offer that brought it.
#[test]
fn a_closed_run_takes_its_offers_along_but_not_what_it_committed() {
    let mut fleet = Fleet::new(3);
    let (committed, offered) = ("committed ".repeat(10_000), "offered ".repeat(10_000));
    let content = ContentId::of(committed.as_bytes());
    let size = u64::try_from(committed.len()).unwrap();
    fleet.hosts[2].engine().disk.standing = Standing::Gone;
    share(&mut fleet, 0, "big", &committed);
    stage(&mut fleet, 2, &committed);
    stage(&mut fleet, 2, &offered);
    fleet.told.clear();
    fleet.kill(0);
    fleet.start(0);
    fleet.settle();
    let close =
        ContentCommand::Close { origin: NodeId::new(1), incarnation: Incarnation::new(1001) };
    let told = |at: usize| {
        let said = fleet.told.iter().filter(|(host, _)| *host == at);
        said.map(|(_, command)| command.clone()).collect::<Vec<_>>()
    };
    assert_eq!(told(1), std::slice::from_ref(&close));
    let claim = ContentCommand::Fetch { content, size, from: Vec::new(), form: FetchForm::Staged };
    assert_eq!(told(2), [claim, close]);
}

/// A large version that another one overtook on its way here is history, and its place in staging
/// is free.
#[test]
fn a_version_that_never_stood_here_leaves_staging() {
    let mut fleet = Fleet::new(3);
    let old = "old ".repeat(10_000);
    let content = ContentId::of(old.as_bytes());
    fleet.hosts[2].engine().disk.standing = Standing::Gone;
    share(&mut fleet, 0, "big", &old);
    let staged = stage(&mut fleet, 2, &old);
    fleet.told.clear();
    share(&mut fleet, 0, "big", "new");
    assert!(!staged.exists());
    assert!(fleet.hosts[2].engine().disk.history.has(content));
    assert!(fleet.told.contains(&(2, ContentCommand::Adopted { content, author: NodeId::new(1) })));
}

/// What nobody needs any more is not fetched for ever.
#[test]
fn a_version_that_was_overtaken_is_not_waited_for() {
    let mut fleet = Fleet::new(3);
    let old = "old ".repeat(10_000);
    let content = ContentId::of(old.as_bytes());
    share(&mut fleet, 0, "big", &old);
    let engine = fleet.hosts[2].engine();
    let file = engine.index.resolve(&rel("big")).unwrap().unwrap();
    let local = engine.row_of(file).unwrap().unwrap();
    let mut row = engine.row(local).unwrap().unwrap();
    row.seen.as_mut().unwrap().body = None;
    engine.set_row(local, Some(&row)).unwrap();
    engine.contents.transfers.fetching.insert(content);
    share(&mut fleet, 0, "big", "new");
    assert!(fleet.told.contains(&(2, ContentCommand::Release(content))));
    assert!(fleet.hosts[2].engine().contents.transfers.fetching.is_empty());
}

/// Without it an offer would wait for a majority that it was never made to.
#[test]
fn offers_are_told_when_the_members_change() {
    let mut fleet = Fleet::new(1);
    fleet.hosts[0].write("big", &"large ".repeat(10_000));
    fleet.look(0);
    let offered = fleet.told.iter().find_map(|(_, told)| match told {
        ContentCommand::Offer(OfferRequest { ticket, .. }) => Some(*ticket),
        _ => None,
    });
    let ticket = offered.unwrap();
    let mut members = fleet.hosts[0].engine().index.members().clone();
    let (id, role) = (NodeId::new(2), MemberRole::Voter);
    let (name, address) = ("node2".to_owned(), "127.0.0.1:8002".to_owned());
    members.members.push(Member { id, name, address, role, key: None });
    fleet.append(Content::Members(members));
    fleet.deliver(0);
    let quorum = fleet.hosts[0].engine().quorum();
    let regroup = ContentCommand::Regroup { ticket, peers: vec![id], quorum };
    assert!(fleet.told.contains(&(0, regroup)), "{:?}", fleet.told);
}

/// Trap T25: the disk of a node went back to before a deletion. What it brought back is nobody's new file; what was
/// written there since is one.
#[test]
fn what_a_power_cut_brings_back_stays_deleted() {
    for written in [false, true] {
        let mut fleet = Fleet::new(2);
        share(&mut fleet, 0, "f", "text");
        fleet.checkpoint(1);
        let former = std::fs::metadata(fleet.hosts[1].path("f")).unwrap().modified().unwrap();
        fs::remove_file(fleet.hosts[0].path("f")).unwrap();
        fleet.look(0);
        fleet.pass(0, 1_000);
        fleet.settle();
        assert!(!fleet.hosts[1].path("f").exists());
        cut_power(&mut fleet, 1);
        fleet.hosts[1].write("f", "text");
        if !written {
            let file = std::fs::File::options().write(true).open(fleet.hosts[1].path("f"));
            file.unwrap().set_modified(former).unwrap();
        }
        shift_journals(&fleet.hosts[1], 5);
        fleet.start(1);
        fleet.converge();
        assert_eq!(fleet.hosts[0].path("f").exists(), written);
    }
}

#[test]
fn a_former_version_that_a_power_cut_left_in_staging_is_no_edit() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "old");
    share(&mut fleet, 0, "f", "new");
    fleet.checkpoint(1);
    let file = fleet.hosts[1].engine().index.resolve(&rel("f")).unwrap().unwrap();
    cut_power(&mut fleet, 1);
    let left = fleet.hosts[1].state().join(format!("staging/{file}.out.-"));
    fs::write(&left, "old").unwrap();
    File::open(left).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    fleet.start(1);
    fleet.converge();
    assert_eq!(fleet.hosts[0].tree().len(), 1);
    assert_eq!(fleet.hosts[0].read("f"), "new");
    fleet.assert_same();
}

#[test]
fn a_write_through_another_hard_link_does_not_reach_the_history() {
    let (mut fleet, old) = (Fleet::new(2), "old".repeat(20_000));
    share(&mut fleet, 0, "f", &old);
    let link = fleet.hosts[1].path("../link");
    fs::hard_link(fleet.hosts[1].path("f"), &link).unwrap();
    fleet.converge();
    share(&mut fleet, 0, "f", "new");
    fs::write(link, "written in place").unwrap();
    let kept = fleet.hosts[1].engine().disk.history.open_object(ContentId::of(old.as_bytes()));
    assert!(kept.unwrap().read_up_to(2 * old.len()).unwrap() == old.as_bytes());
}

/// The log has the same bytes with the same time under the temporary name, but only since the cut.
#[test]
fn a_save_by_a_rename_after_a_power_cut_is_an_edit() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "file", "old");
    cut_power(&mut fleet, 1);
    shift_journals(&fleet.hosts[1], 5);
    fleet.start(1);
    fleet.hosts[1].write("temporary", "new");
    let temporary = fleet.see(1, &rel("temporary")).unwrap();
    fleet.tell(1, temporary);
    for _ in 0..3 {
        fleet.commit(1);
        while fleet.deliver(1) {}
    }
    assert!(
        fleet.hosts[1].engine().index.resolve(&rel("temporary")).unwrap().is_none(),
        "nothing is sent before the scan"
    );
    fs::rename(fleet.hosts[1].path("temporary"), fleet.hosts[1].path("file")).unwrap();
    fleet.converge();
    assert_eq!(fleet.hosts[0].read("file"), "new");
}

#[test]
fn without_a_majority_of_clocks_each_host_tells_the_whole_spread() {
    let mut fleet = Fleet::new(3);
    for (host, hours) in fleet.hosts.iter_mut().zip([0, 1, -1]) {
        host.engine().clock.ahead = hours * 3_600_000;
    }
    for host in 0..3 {
        let Answer::Cluster(status, _) = fleet.ask(host, Query::Cluster) else { panic!() };
        let alarm = "the clocks of the hosts are 2 hours apart";
        let alarms = status.alarms;
        assert!(alarms.iter().any(|told| told.text.starts_with(alarm)), "{host}: {alarms:?}");
    }
}
