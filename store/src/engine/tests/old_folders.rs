//! A folder that is older than the state of its node.

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Observation, Seen, Sighting};
use pickbox_types::requests::{Answer, Query, Scope};
use rustix::io::Errno;

use super::fleet::{Fleet, rel, share};
use super::tools::copy_tree;
use crate::engine::fatal::Fatal;
use crate::engine::ports::WatchRequest;
use crate::engine::{Event, FolderRule};

/// Longer than a tick of the clock that gives files their times.
const CLOCK_TICK: Duration = Duration::from_millis(20);

fn stamp(fleet: &Fleet) -> PathBuf {
    let mut entries = fs::read_dir(fleet.hosts[0].state()).unwrap().flatten();
    entries.find(|it| it.file_name().to_string_lossy().starts_with("stamp.")).unwrap().path()
}

/// A backup of the first host.
struct Backup {
    folder: PathBuf,
    stamp: PathBuf,
}

impl Backup {
    fn take(fleet: &Fleet) -> Self {
        let host = &fleet.hosts[0];
        let backup = Self { folder: host.state().with_file_name("backup"), stamp: stamp(fleet) };
        copy_tree(&host.path(""), &backup.folder);
        backup
    }

    /// Makes one, changes all files, and stops the host.
    fn outdated(fleet: &mut Fleet) -> Self {
        fleet.settle();
        for name in ["deleted", "edited", "renamed"] {
            fleet.hosts[0].write(name, name);
        }
        fleet.converge();
        let (backup, host) = (Self::take(fleet), &fleet.hosts[0]);
        fs::write(backup.folder.join("unknown"), "unknown").unwrap();
        fs::remove_file(host.path("deleted")).unwrap();
        fs::rename(host.path("renamed"), host.path("moved")).unwrap();
        host.write("edited", "new");
        host.write("upload", "upload");
        fleet.converge();
        fleet.stop(0);
        backup
    }

    fn restore_files(&self, fleet: &Fleet) {
        let host = &fleet.hosts[0];
        host.tree().keys().for_each(|path| fs::remove_file(host.path(path)).unwrap());
        for entry in fs::read_dir(&self.folder).unwrap().flatten() {
            fs::rename(entry.path(), host.path("").join(entry.file_name())).unwrap();
        }
    }

    fn restore_disk(&self, fleet: &Fleet) {
        self.restore_files(fleet);
        fs::rename(stamp(fleet), &self.stamp).unwrap();
    }
}

const CURRENT: &str = "new: edited moved unknown upload";
const ROLLED_BACK: &str = "edited: deleted edited renamed unknown";

fn outcome(fleet: &mut Fleet, rule: FolderRule) -> String {
    fleet.try_start(0, rule).unwrap();
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    let names: Vec<_> = fleet.hosts[0].tree().into_keys().collect();
    format!("{}: {}", fleet.hosts[0].read("edited"), names.join(" "))
}

#[test]
fn a_restored_disk_is_brought_up_to_date_also_after_a_kill() {
    let mut fleet = Fleet::new(2);
    Backup::outdated(&mut fleet).restore_disk(&fleet);
    fleet.start(0);
    fleet.kill(0);
    assert_eq!(outcome(&mut fleet, FolderRule::Marked), CURRENT);
}

/// Restores a snapshot that has the old names, and then one that also has the new names. Returns the names at the end.
fn names_after_two_restores(between: impl FnOnce(&Fleet)) -> Vec<String> {
    let mut fleet = Fleet::new(2);
    fleet.settle();
    fs::create_dir(fleet.hosts[0].path("old-directory")).unwrap();
    share(&mut fleet, 0, "old-file", "text");
    let backup = Backup::take(&fleet);
    let old = ["old-directory", "old-file"].map(|name| fleet.hosts[0].path(name));
    let new = ["new-directory", "new-file"].map(|name| fleet.hosts[0].path(name));
    let aside = ["old-directory", "old-file"].map(|name| backup.folder.join(name));
    let rename = |from: &[PathBuf], to: &[PathBuf]| {
        from.iter().zip(to).for_each(|(from, to)| fs::rename(from, to).unwrap());
    };
    rename(&old, &new);
    fleet.converge();
    fleet.stop(0);

    // The first adoption fetches the new names. The entries with the old names keep their inodes outside meanwhile.
    fs::remove_dir(&new[0]).unwrap();
    fs::remove_file(&new[1]).unwrap();
    fs::rename(stamp(&fleet), &backup.stamp).unwrap();
    sleep(CLOCK_TICK);
    fleet.start(0);
    sleep(CLOCK_TICK);
    fleet.settle();
    fleet.converge();
    fleet.stop(0);

    rename(&aside, &old);
    between(&fleet);
    fs::rename(stamp(&fleet), &backup.stamp).unwrap();
    sleep(CLOCK_TICK);
    fleet.start(0);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    fleet.hosts[1].tree().into_keys().collect()
}

/// Source: the simulated folder.
#[test]
fn a_snapshot_from_within_an_adoption_brings_back_no_former_names() {
    assert_eq!(names_after_two_restores(|_| ()), ["new-directory", "new-file"]);
}

#[test]
fn what_a_user_made_at_a_former_name_after_an_adoption_is_sent() {
    let names = names_after_two_restores(|fleet| {
        let host = &fleet.hosts[0];
        fs::remove_dir(host.path("old-directory")).unwrap();
        fs::create_dir(host.path("old-directory")).unwrap();
    });
    assert_eq!(names, ["new-directory", "new-file", "old-directory"]);
}

#[test]
fn a_file_that_is_read_only_after_a_checkpoint_is_adopted_too() {
    let mut fleet = Fleet::new(2);
    Backup::outdated(&mut fleet).restore_disk(&fleet);
    fleet.start(0);
    while fleet.deliver(0) {}
    let Some(Sighting::Saw(look)) = fleet.see(0, &rel("deleted")) else { panic!("no look") };
    fleet.sight(0, Sighting::WalkStarted(rel("")));
    fleet.sight(0, Sighting::Saw(Observation { seen: Seen::Unreadable(Errno::ACCESS), ..look }));
    for name in ["edited", "renamed", "unknown"] {
        let look = fleet.see(0, &rel(name)).unwrap();
        fleet.sight(0, look);
    }
    fleet.sight(0, Sighting::WalkDone { top: rel(""), complete: true });
    assert!(fleet.hosts[0].engine().has_adopted());
    fleet.checkpoint(0);
    fleet.converge();
    assert!(!fleet.hosts[1].path("deleted").exists());
    fleet.checkpoint(0);
    assert!(!fleet.hosts[0].engine().adopts_former());
}

#[test]
fn a_wait_does_not_end_while_a_deleted_file_is_still_unread() {
    let mut fleet = Fleet::new(2);
    fleet.settle();
    share(&mut fleet, 0, "deleted", "deleted");
    let backup = Backup::take(&fleet);
    fs::remove_file(fleet.hosts[0].path("deleted")).unwrap();
    fleet.converge();
    fleet.stop(0);
    backup.restore_disk(&fleet);
    fleet.start(0);
    fleet.commit(0);
    while fleet.deliver(0) {}
    let name = Name::new("deleted").unwrap();
    let top = fleet.hosts[0].engine().disk.folder.dir(&RelPath::root()).unwrap();
    let stat = top.stat(&name).unwrap();
    fleet.sight(0, Sighting::WalkStarted(rel("")));
    fleet.sight(0, Sighting::Saw(Observation::from_walk((&RelPath::root(), 0), &name, stat)));
    fleet.sight(0, Sighting::WalkDone { top: rel(""), complete: true });
    let index = Some(fleet.hosts[0].engine().index.position().index);
    let wait = Query::Wait { index, scope: Scope::Here, below: rel(""), timeout_ms: 600_000 };
    let answers = fleet.ask_only(0, wait);
    fleet.pass(0, 1);
    assert!(answers.try_recv().is_err(), "the file is still in the folder");
    fleet.converge();
    assert!(matches!(answers.try_recv(), Ok(Answer::Placed(_))));
    assert!(!fleet.hosts[0].path("deleted").exists());
}

#[test]
fn an_unknown_large_file_is_not_sent_before_the_check_for_writers() {
    let mut fleet = Fleet::new(2);
    let backup = Backup::outdated(&mut fleet);
    fs::write(backup.folder.join("half"), "half".repeat(20_000)).unwrap();
    backup.restore_disk(&fleet);
    fleet.start(0);
    fleet.commit(0);
    while fleet.deliver(0) {}
    let Some(Sighting::Saw(Observation { seen: Seen::Large(stat), .. })) =
        fleet.see(0, &rel("half"))
    else {
        panic!("no large file")
    };
    assert!(fleet.hosts[0].engine().precedes_adoption(&stat));
    let from_walk =
        Observation::from_walk((&RelPath::root(), 0), &Name::new("half").unwrap(), stat);
    fleet.tell(0, Sighting::Saw(from_walk));
    assert!(fleet.asked(0).contains(&WatchRequest::Examine(rel("half"))));
    assert!(!fleet.hosts[0].engine().offers_anything());
    fleet.converge();
    assert_eq!(fleet.hosts[1].read("half").len(), 80_000);
}

#[test]
fn an_accepted_old_copy_is_brought_up_to_date() {
    let mut fleet = Fleet::new(2);
    let backup = Backup::outdated(&mut fleet);
    fs::remove_dir_all(fleet.hosts[0].path("")).unwrap();
    fs::rename(backup.folder, fleet.hosts[0].path("")).unwrap();
    assert_eq!(outcome(&mut fleet, FolderRule::Accept), CURRENT);
}

/// Source: the simulated folder. The cluster has the path of the directory, so only its entries can stay ignored.
#[test]
fn the_entries_of_an_ignored_directory_in_an_old_copy_stay_on_its_host_and_are_reported() {
    let mut fleet = Fleet::new(2);
    fleet.settle();
    share(&mut fleet, 0, ".pickboxignore", "/cache");
    let (folder, copy) = (fleet.hosts[0].path(""), fleet.hosts[0].state().with_file_name("copy"));
    copy_tree(&folder, &copy);
    fs::create_dir_all(copy.join("cache/own")).unwrap();
    share(&mut fleet, 1, ".pickboxignore", "# nothing");
    share(&mut fleet, 1, "cache", "a file now");
    fleet.stop(0);
    fs::remove_dir_all(&folder).unwrap();
    fs::rename(copy, folder).unwrap();
    fleet.try_start(0, FolderRule::Accept).unwrap();
    fleet.settle();
    fleet.converge();
    let own = |at: usize| fleet.hosts[at].tree().into_keys().find(|it| it.ends_with("/own"));
    assert_eq!(own(1), None);
    let line = format!("{}: stays on this host", own(0).unwrap());
    let lines = fleet.hosts[0].engine().store_status().unwrap().ignoring;
    assert!(lines.iter().any(|it| it.starts_with(&line)), "{lines:?}");
}

#[test]
fn what_the_ignore_files_of_an_old_copy_cover_stays_on_its_host() {
    let mut fleet = Fleet::new(2);
    fleet.settle();
    fs::create_dir_all(fleet.hosts[0].path("release/config")).unwrap();
    fleet.hosts[0].write(".pickboxignore", "/key\n/page");
    fleet.hosts[0].write("release/.pickboxignore", ".env");
    fleet.converge();
    let (folder, copy) = (fleet.hosts[0].path(""), fleet.hosts[0].state().with_file_name("copy"));
    copy_tree(&folder, &copy);
    for path in ["key", "page", "release/config/.env"] {
        fs::write(copy.join(path), path).unwrap();
    }
    fs::remove_dir_all(fleet.hosts[1].path("release")).unwrap();
    fleet.hosts[1].write(".pickboxignore", "# nothing");
    for text in ["page", "new page"] {
        fleet.hosts[1].write("page", text);
        fleet.converge();
    }
    let before = fleet.hosts[1].tree();
    fleet.stop(0);
    fs::remove_dir_all(&folder).unwrap();
    fs::rename(copy, folder).unwrap();
    fleet.try_start(0, FolderRule::Accept).unwrap();
    fleet.settle();
    fleet.converge();
    assert_eq!(fleet.hosts[1].tree(), before);
    let texts = ["key", "page", "release/config/.env"].map(|path| fleet.hosts[0].read(path));
    assert_eq!(texts, ["key", "new page", "release/config/.env"]);
}

#[test]
fn a_rollback_inside_the_folder_is_replicated() {
    let mut fleet = Fleet::new(2);
    let backup = Backup::outdated(&mut fleet);
    backup.restore_files(&fleet);
    let present = stamp(&fleet);
    fs::write(backup.stamp, "").unwrap();
    fs::remove_file(present).unwrap();
    assert_eq!(outcome(&mut fleet, FolderRule::Marked), ROLLED_BACK);
}

#[test]
fn the_only_member_goes_on_with_its_restored_disk() {
    let mut fleet = Fleet::new(1);
    Backup::outdated(&mut fleet).restore_disk(&fleet);
    assert_eq!(outcome(&mut fleet, FolderRule::Marked), ROLLED_BACK);
}

#[test]
fn a_disk_that_goes_back_during_a_run_is_not_scanned() {
    let mut fleet = Fleet::new(2);
    let backup = Backup::outdated(&mut fleet);
    fleet.start(0);
    fleet.settle();
    backup.restore_disk(&fleet);
    let scan = fleet.hosts[0].engine().event(Event::Sighting(Sighting::WalkStarted(rel(""))));
    assert!(matches!(scan, Err(Fatal::FolderWentBack)), "{scan:?}");
    fleet.kill(0);
    assert_eq!(outcome(&mut fleet, FolderRule::Marked), CURRENT);
}
