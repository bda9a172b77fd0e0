//! Plays updates and wipes on a small model of a service, with cuts at any of their steps.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::brake::{BrakeRule, HistoryRoom};
use crate::breaker::{FolderSize, HoldRule};
use crate::record::FileId;
use crate::snapshots::SnapshotChange;

/// The files of a plugin or a database.
const FILES: usize = 60;
const RULE: HoldRule = HoldRule::Above { files: 10, percent: 10 };
const ONE_CUT: &[usize] = &[usize::MAX];
const SERVICE: ServiceKey = ServiceKey([0; 8]);

/// One system call, or the loop of a few. Directories are at the top, and have only files.
#[derive(Clone, Debug)]
enum Call {
    Write(&'static str, String, String),
    Delete(&'static str, String),
    Copy(&'static str, &'static str, String),
    MoveDirectory(&'static str, &'static str),
    RemoveDirectory(&'static str),
}

#[derive(Clone, Debug)]
struct File {
    inode: usize,
    text: String,
}

#[derive(Clone, Debug, Default)]
struct Disk {
    files: BTreeMap<RelPath, File>,
    directories: BTreeMap<&'static str, usize>,
}

#[derive(Default)]
struct Service {
    disk: Disk,
    /// The disk at the last cut, and the ids of its files.
    logged: Disk,
    ids: BTreeMap<RelPath, FileId>,
    inodes: usize,
    guard: CutGuard,
    kept: KeptCuts,
    last: u64,
    now_ms: u64,
    /// Whether contents are hashed only after their cut is weighed.
    are_files_large: bool,
    pins: Vec<MassChange>,
    /// The last entry that each of them includes.
    pinned: Vec<Index>,
}

fn rel(directory: &str, name: &str) -> RelPath {
    RelPath::new(format!("{directory}/{name}")).unwrap()
}

fn content(text: &str) -> FileContent {
    FileContent { size: 9, id: Some(ContentId::of(text.as_bytes())) }
}

impl Service {
    fn call(&mut self, call: Call) {
        self.inodes += 1;
        match call {
            Call::Write(directory, name, text) => {
                self.disk.directories.entry(directory).or_insert(self.inodes);
                self.disk.files.insert(rel(directory, &name), File { inode: self.inodes, text });
            }
            Call::Delete(directory, name) => _ = self.disk.files.remove(&rel(directory, &name)),
            Call::Copy(from, to, name) => {
                let text = self.disk.files[&rel(from, &name)].text.clone();
                self.call(Call::Write(to, name, text));
            }
            Call::MoveDirectory(from, to) => {
                let inode = self.disk.directories.remove(from).unwrap();
                self.disk.directories.insert(to, inode);
                let [from, to] = [from, to].map(|it| RelPath::new(it).unwrap());
                let files = std::mem::take(&mut self.disk.files).into_iter();
                let moved = files.map(|(it, file)| (it.rebased(&from, &to).unwrap_or(it), file));
                self.disk.files = moved.collect();
            }
            Call::RemoveDirectory(directory) => _ = self.disk.directories.remove(directory),
        }
    }

    fn terms(&self) -> GuardTerms {
        let last = Index::new(self.last);
        let files = self.logged.files.len().try_into().unwrap();
        let newest = FileId { index: last.next(), ..FileId::ROOT };
        GuardTerms {
            deletions: RULE,
            overwrites: BrakeRule::Off,
            room: HistoryRoom::default(),
            size: FolderSize { now_ms: self.now_ms, files, newest },
            last,
        }
    }

    /// The differences between the log and the disk, and the ids that the files have afterwards.
    fn changes(&self) -> (CutChanges, BTreeMap<RelPath, FileId>) {
        let logged_at: BTreeMap<_, _> =
            self.logged.files.iter().map(|(path, it)| (it.inode, path)).collect();
        let inodes: BTreeSet<_> = self.disk.files.values().map(|it| it.inode).collect();
        let is_gone =
            |path| self.logged.files.get(path).is_some_and(|it| !inodes.contains(&it.inode));
        let mut changes = CutChanges::default();
        let mut ids = BTreeMap::new();
        for (ordinal, (path, file)) in (0..).zip(&self.disk.files) {
            let overwrites = is_gone(path);
            let from = logged_at.get(&file.inode).copied();
            let new_id = FileId { index: Index::new(self.last + 1), ordinal, ..FileId::ROOT };
            let id = from.or(overwrites.then_some(path)).map_or(new_id, |it| self.ids[it]);
            ids.insert(path.clone(), id);
            let source = match from {
                Some(from) if from == path => continue,
                Some(from) => ArrivalSource::Moved { file: id, from: from.clone() },
                None if self.are_files_large => {
                    ArrivalSource::Written(FileContent { id: None, ..content(&file.text) })
                }
                None => ArrivalSource::Written(content(&file.text)),
            };
            changes.arrived.push(Arrival { path: path.clone(), source, overwrites });
        }
        for (path, file) in &self.ids {
            if is_gone(path) && !self.disk.files.contains_key(path) {
                changes.deleted.push(GoneFile {
                    file: *file,
                    path: path.clone(),
                    made: file.index,
                });
            }
        }
        for (name, inode) in &self.logged.directories {
            if self.disk.directories.get(name) != Some(inode) {
                changes.left_directories.push(RelPath::new(*name).unwrap());
            }
        }
        (changes, ids)
    }

    fn cut(&mut self) {
        self.now_ms += 500;
        let (changes, ids) = self.changes();
        let terms = self.terms();
        match self.guard.weigh(SERVICE, &changes, terms, &self.kept) {
            Some(SnapshotChange::PinCut(pin)) => self.pin(pin),
            Some(_) => self.kept.keep(tests::moment(self.last)),
            None => {}
        }
        self.last += 1;
        self.logged = self.disk.clone();
        self.ids = ids;
        let content_at = |path: &RelPath| Some(content(&self.logged.files.get(path)?.text));
        self.guard.committed(terms.last, terms.last.next(), content_at);
    }

    fn pin(&mut self, pin: MassChange) {
        self.pinned.push(pin.after.unwrap_or(Index::new(self.last)));
        self.pins.push(pin);
    }

    /// Makes the calls. `pace` has the numbers of calls that the cuts take in turn.
    fn play(&mut self, calls: Vec<Call>, pace: &[usize]) {
        let mut calls = calls.into_iter().peekable();
        for count in pace.iter().cycle() {
            calls.by_ref().take(*count).for_each(|call| self.call(call));
            self.cut();
            if calls.peek().is_none() {
                return;
            }
        }
    }

    /// Lets time pass until all is decided.
    fn rest(&mut self) {
        while let Some(due_ms) = self.guard.review_ms() {
            self.now_ms = due_ms;
            if let Some(pin) = self.guard.review(SERVICE, self.terms(), &self.kept) {
                self.pin(pin);
            }
        }
    }

    /// A service with files in `live`, which are either old or new.
    fn with_files(is_old: bool, are_files_large: bool) -> Self {
        let mut service = Self { are_files_large, ..Self::default() };
        service.play(write("live", 0), ONE_CUT);
        service.now_ms += if is_old { 2 * WINDOW_MS } else { 0 };
        service
    }
}

/// Each version renames a sixth of the files, and changes half of them.
fn names(version: usize) -> impl Iterator<Item = String> {
    (0..FILES).map(move |it| if it % 6 == 0 { format!("{it}-{version}") } else { it.to_string() })
}

fn write(directory: &'static str, version: usize) -> Vec<Call> {
    let text = |position: usize| format!("{position} {}", position % 2 * version);
    names(version).enumerate().map(|(at, name)| Call::Write(directory, name, text(at))).collect()
}

fn remove(directory: &'static str, version: usize) -> Vec<Call> {
    let files = names(version).map(|name| Call::Delete(directory, name));
    files.chain([Call::RemoveDirectory(directory)]).collect()
}

fn copy(from: &'static str, to: &'static str, version: usize) -> Vec<Call> {
    names(version).map(|name| Call::Copy(from, to, name)).collect()
}

/// The steps that replace the version before this one in `live`.
fn update_steps(version: usize, keeps_backup: bool, copies: bool) -> Vec<Vec<Call>> {
    let mut steps = vec![write("unpacked", version)];
    if keeps_backup {
        steps.push(vec![Call::MoveDirectory("live", "backup")]);
    } else {
        steps.push(remove("live", version - 1));
    }
    if copies {
        steps.extend([copy("unpacked", "live", version), remove("unpacked", version)]);
    } else {
        steps.push(vec![Call::MoveDirectory("unpacked", "live")]);
    }
    if keeps_backup {
        steps.push(remove("backup", version - 1));
    }
    steps
}

fn update(version: usize, keeps_backup: bool, copies: bool) -> Vec<Call> {
    update_steps(version, keeps_backup, copies).concat()
}

fn pace() -> impl Strategy<Value = Vec<usize>> {
    prop::collection::vec(prop_oneof![1..20_usize, 1..200_usize], 1..6)
}

proptest! {
    #[test]
    fn no_update_is_pinned_wherever_its_cuts_fall(
        updates in prop::collection::vec((any::<bool>(), any::<bool>(), pace()), 1..4),
        is_old: bool,
        are_files_large: bool,
    ) {
        let mut service = Service::with_files(is_old, are_files_large);
        for (version, (keeps_backup, copies, pace)) in (1..).zip(updates) {
            service.play(update(version, keeps_backup, copies), &pace);
        }
        service.rest();
        prop_assert_eq!(service.pins, []);
    }

    /// Whatever else the service has got before, and also if an update has just brought these files.
    #[test]
    fn a_wipe_is_pinned_with_or_without_new_files_of_the_same_names(
        before in 0..5,
        reinitialises: bool,
        is_old: bool,
        are_files_large: bool,
        paces in [pace(), pace(), pace()],
    ) {
        let mut service = Service::with_files(is_old, are_files_large);
        let (calls, version) = match before {
            0 => (Vec::new(), 0),
            1 => (write("sessions", 7), 0),
            2 => (copy("live", "backup", 0), 0),
            3 => (update(1, true, false), 1),
            _ => (update(1, false, true), 1),
        };
        service.play(calls, &paces[0]);
        // The breaker adds up slow deletions for certain only if their files are a minute old.
        service.now_ms += 60_000;
        service.play(remove("live", version), &paces[1]);
        if reinitialises {
            let empty = names(version).map(|name| Call::Write("live", name, "empty".to_owned()));
            service.play(empty.collect(), &paces[2]);
        }
        service.rest();
        prop_assert!(!service.pins.is_empty());
    }

    /// The deletions of the update must not make those of the wipe look usual, or the cut before it is not kept. Each
    /// step ends with a cut, so that the update has the look of a mass deletion.
    #[test]
    fn a_wipe_right_after_an_update_pins_the_cut_just_before_it(
        keeps_backup: bool,
        copies: bool,
        is_old: bool,
        are_files_large: bool,
        paces in [pace(), pace()],
    ) {
        let mut service = Service::with_files(is_old, are_files_large);
        for step in update_steps(1, keeps_backup, copies) {
            service.play(step, &paces[0]);
        }
        let whole = Index::new(service.last);
        service.play(remove("live", 1), &paces[1]);
        service.rest();
        prop_assert_eq!(service.pinned.first(), Some(&whole));
    }

    #[test]
    fn a_successor_makes_up_for_one_file_only(successors in 0..FILES / 2, pace in pace()) {
        let mut service = Service::with_files(true, false);
        let unpacked = write("unpacked", 1).into_iter().take(successors);
        let copied = copy("unpacked", "live", 1).into_iter().take(successors);
        service.play(unpacked.chain(remove("live", 0)).chain(copied).collect(), &pace);
        service.rest();
        prop_assert!(!service.pins.is_empty());
    }
}

#[test]
fn a_wipe_is_pinned_at_once_unless_new_files_may_replace_it_and_then_at_the_same_cut() {
    for has_new_files in [false, true] {
        let mut service = Service::with_files(true, false);
        service.play(if has_new_files { write("sessions", 1) } else { Vec::new() }, ONE_CUT);
        let whole = Index::new(service.last);
        service.play(remove("live", 0), ONE_CUT);
        assert_eq!(service.pins.is_empty(), has_new_files);
        service.rest();
        let pins: Vec<_> = service.pins.iter().map(|it| (it.after, it.files)).collect();
        assert_eq!(pins, [(has_new_files.then_some(whole), 60)]);
    }
}

#[test]
fn a_database_that_is_moved_away_and_initialised_afterwards_is_pinned_when_it_is_deleted() {
    let mut service = Service::with_files(true, false);
    service.play(vec![Call::MoveDirectory("live", "backup")], ONE_CUT);
    service.play(write("live", 1), ONE_CUT);
    service.play(remove("backup", 0), ONE_CUT);
    service.rest();
    assert_eq!(service.pins.len(), 1);
}
