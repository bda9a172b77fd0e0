//! A disk comes back with less than its host had sent, or with more: after a power outage, or from an image.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::{PauseAnswer, PauseMessage, PauseStep};
use pickbox_types::files::FileQuery;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::RuleChange;
use pickbox_types::sqlite::example_database;

use super::durability::{cut_power, shift_journals};
use super::fleet::{Fleet, Way, rel, share};
use super::tools::copy_tree;

/// Longer than a tick of the clock that gives files their times.
const CLOCK_TICK: Duration = Duration::from_millis(20);

/// How often a test lets the hosts work while it waits for a job on another thread.
const ROUNDS_MAX: usize = 10_000;

fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + pickbox_support::clock::wall()
}

fn pair() -> Fleet {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("app")).unwrap();
    fleet.converge();
    fleet
}

/// The files below a directory, with their bytes.
fn files(top: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(top).into_iter().flatten().map(Result::unwrap) {
        if entry.file_type().unwrap().is_dir() {
            found.extend(files(&entry.path()));
        } else {
            found.insert(entry.path(), fs::read(entry.path()).unwrap());
        }
    }
    found
}

/// What became of the files of the first host.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    /// The contents in the folders, sorted by their names.
    shared: Vec<Vec<u8>>,
    set_aside: Vec<Vec<u8>>,
    has_problem: bool,
}

impl Outcome {
    fn of(fleet: &mut Fleet) -> Self {
        fleet.converge();
        fleet.assert_same();
        let shared = files(&fleet.hosts[1].path("")).into_values().collect();
        let mut sets = files(&fleet.hosts[0].state().join("discarded/writer"));
        sets.retain(|path, _| !path.ends_with("changes"));
        let has_problem = fleet.hosts[0].engine().set_aside_alarm().is_some();
        Self { shared, set_aside: sets.into_values().collect(), has_problem }
    }

    fn quiet(shared: &[impl AsRef<[u8]>]) -> Self {
        let shared = shared.iter().map(|bytes| bytes.as_ref().to_vec()).collect();
        Self { shared, set_aside: Vec::new(), has_problem: false }
    }

    fn setting_aside(self, bytes: impl AsRef<[u8]>) -> Self {
        Self { set_aside: vec![bytes.as_ref().to_vec()], has_problem: true, ..self }
    }
}

/// The state directory of the first host at a checkpoint, as the next boot would find it.
struct StateImage(PathBuf);

impl StateImage {
    fn take(fleet: &mut Fleet) -> Self {
        fleet.checkpoint(0);
        let engine = fleet.hosts[0].engine();
        engine.set_meta("mark", b"another boot").unwrap();
        engine.index.checkpoint().unwrap();
        let copy = fleet.hosts[0].state().with_file_name("image");
        copy_tree(&fleet.hosts[0].state(), &copy);
        Self(copy)
    }

    /// The host is put back to it. The test writes what the folder had.
    fn restore(self, fleet: &mut Fleet) {
        fleet.kill(0);
        fs::remove_dir_all(fleet.hosts[0].state()).unwrap();
        fs::rename(self.0, fleet.hosts[0].state()).unwrap();
    }

    /// An outage loses the journal since then, but nothing that was synced.
    fn lose_journal(self, fleet: &mut Fleet) {
        fs::copy(fleet.hosts[0].state().join("sent"), self.0.join("sent")).unwrap();
        self.restore(fleet);
    }
}

/// Whether the journal outlasts an outage, as it often does on a disk of its own.
#[derive(Clone, Copy, Debug)]
enum Journal {
    Kept,
    Lost,
}

/// The first host sends a version of `app/f`, and loses its power.
fn send_and_cut(mut fleet: Fleet, journal: Journal, sent: &[u8]) -> Fleet {
    let image = StateImage::take(&mut fleet);
    fs::write(fleet.hosts[0].path("app/f"), sent).unwrap();
    fleet.converge();
    match journal {
        Journal::Kept => cut_power(&mut fleet, 0),
        Journal::Lost => image.lose_journal(&mut fleet),
    }
    fleet
}

/// Gives a file of the stopped first host other bytes before the outage, and moves its time by some seconds.
fn leave(fleet: &Fleet, path: &str, bytes: &[u8], secs: i64) {
    let path = fleet.hosts[0].path(path);
    let time = path.metadata().map_or_else(|_| now(), |it| it.modified().unwrap());
    let by = Duration::from_secs(secs.unsigned_abs());
    sleep(CLOCK_TICK);
    fs::write(&path, bytes).unwrap();
    File::open(&path).unwrap().set_modified(if secs < 0 { time - by } else { time + by }).unwrap();
    shift_journals(&fleet.hosts[0], 60);
    sleep(CLOCK_TICK);
}

fn start(fleet: &mut Fleet) -> Outcome {
    fleet.start(0);
    fleet.settle();
    Outcome::of(fleet)
}

#[test]
fn a_power_cut_does_not_shorten_a_version_whatever_time_it_leaves() {
    for (journal, size, secs) in [
        (Journal::Kept, 100, -1),
        (Journal::Kept, 80_000, -1),
        (Journal::Kept, 80_000, 1),
        (Journal::Lost, 100, 1),
    ] {
        let whole = vec![7; size];
        let half = &whole[..size / 2];
        let mut fleet = send_and_cut(pair(), journal, &whole);
        leave(&fleet, "app/f", half, secs);
        assert_eq!(start(&mut fleet), Outcome::quiet(&[&whole]).setting_aside(half), "{journal:?}");
        let alarm = fleet.hosts[0].engine().set_aside_alarm().unwrap();
        assert!(alarm.text.contains("its disk came back"), "{}", alarm.text);
    }
}

#[test]
fn damage_that_a_killed_run_has_read_is_still_not_sent() {
    let mut fleet = send_and_cut(pair(), Journal::Kept, b"whole");
    leave(&fleet, "app/f", b"wh\0\0\0", 1);
    fleet.start(0);
    while fleet.deliver(0) {}
    let look = fleet.see(0, &rel("app/f")).unwrap();
    fleet.tell(0, look);
    fleet.kill(0);
    assert_eq!(start(&mut fleet), Outcome::quiet(&["whole"]).setting_aside("wh\0\0\0"));
}

#[test]
fn a_file_that_is_cut_short_under_its_own_time_is_restored_without_a_problem() {
    let mut fleet = send_and_cut(pair(), Journal::Kept, b"whole");
    leave(&fleet, "app/f", b"who", 0);
    assert_eq!(start(&mut fleet), Outcome::quiet(&["whole"]));
}

/// As after `reject`, which places old versions again without a sync.
#[test]
fn a_small_file_of_any_age_that_is_cut_short_under_its_own_time_is_restored() {
    for (secs, expected) in [(0, "whole"), (1, "who")] {
        let mut fleet = pair();
        share(&mut fleet, 1, "app/f", "whole");
        fleet.checkpoint(0);
        cut_power(&mut fleet, 0);
        leave(&fleet, "app/f", b"who", secs);
        assert_eq!(start(&mut fleet), Outcome::quiet(&[expected]));
    }
}

#[test]
fn what_was_appended_before_a_power_cut_is_sent() {
    for journal in [Journal::Kept, Journal::Lost] {
        let mut fleet = send_and_cut(pair(), journal, b"one ");
        leave(&fleet, "app/f", b"one two", 1);
        assert_eq!(start(&mut fleet), Outcome::quiet(&["one two"]), "{journal:?}");
    }
}

#[test]
fn an_unsent_save_that_the_former_run_had_seen_is_sent() {
    let mut fleet = pair();
    fleet.checkpoint(0);
    share(&mut fleet, 0, "app/f", "sent");
    fleet.hosts[0].write("app/f", "new");
    fleet.look(0);
    cut_power(&mut fleet, 0);
    shift_journals(&fleet.hosts[0], 60);
    assert_eq!(start(&mut fleet), Outcome::quiet(&["new"]));
}

#[test]
fn a_save_after_the_start_is_no_conflict_only_if_the_disk_came_back_with_the_version() {
    for journal in [Journal::Kept, Journal::Lost] {
        for (left, expected) in [("33", ["4"].as_slice()), ("3", &["33", "4"])] {
            let mut fleet = send_and_cut(pair(), journal, b"33");
            if left != "33" {
                fleet.hosts[0].write("app/f", left);
            }
            sleep(CLOCK_TICK);
            // The last sign of the former run comes after the damage.
            let journals = files(&fleet.hosts[0].state()).into_keys();
            for path in journals.filter(|path| path.to_string_lossy().contains("journal.")) {
                File::open(path).unwrap().set_modified(now()).unwrap();
            }
            sleep(CLOCK_TICK);
            fleet.start(0);
            sleep(CLOCK_TICK);
            fleet.hosts[0].write("app/f", "4");
            fleet.settle();
            let mut outcome = Outcome::of(&mut fleet);
            outcome.shared.sort();
            assert_eq!(outcome, Outcome::quiet(expected), "{journal:?}");
        }
    }
}

/// If the folder's disk was mounted anew, a crash of the daemon looks like a power outage.
#[test]
fn a_shorter_save_after_a_crash_is_an_edit() {
    let mut fleet = send_and_cut(pair(), Journal::Kept, b"10");
    shift_journals(&fleet.hosts[0], -1);
    fleet.hosts[0].write("app/f", "9");
    assert_eq!(start(&mut fleet), Outcome::quiet(&["9"]));
}

#[test]
fn a_database_keeps_its_unsent_commits_unless_the_disk_is_older_than_its_version() {
    let [sent, other] = [[1, 2], [1, 3]].map(|pages| example_database(&pages));
    for journal in [Journal::Kept, Journal::Lost] {
        let mut fleet = send_and_cut(pair(), journal, &sent);
        leave(&fleet, "app/f", &other, -1);
        assert_eq!(start(&mut fleet), Outcome::quiet(&[&other]), "{journal:?}");
    }
    for way in [Way::Log, Way::State] {
        let mut fleet = pair();
        let image = StateImage::take(&mut fleet);
        fs::write(fleet.hosts[0].path("app/f"), &sent).unwrap();
        fleet.converge();
        image.restore(&mut fleet);
        leave(&fleet, "app/f", &other, -1);
        fleet.start(0);
        if way == Way::State {
            fleet.need_state(0, 1);
        }
        fleet.settle();
        assert_eq!(Outcome::of(&mut fleet), Outcome::quiet(&[&sent]).setting_aside(&other));
    }
}

#[test]
fn half_a_copy_of_a_database_does_not_replace_it() {
    let whole = example_database(&[1, 2, 3, 4]);
    let mut fleet = send_and_cut(pair(), Journal::Kept, &whole);
    leave(&fleet, "app/f", &whole[..1024], -1);
    assert_eq!(start(&mut fleet), Outcome::quiet(&[&whole]).setting_aside(&whole[..1024]));
}

/// Makes a host the writer of the service `app`, and returns the token of its turn.
fn claim(fleet: &mut Fleet, at: usize) -> Index {
    let token = fleet.locked(at, "app");
    let claim = RuleChange::Claim(Pattern::parse("/app").unwrap(), token);
    assert!(matches!(fleet.ask(at, Query::ChangeRules(claim)), Answer::Committed(_)));
    token
}

#[test]
fn a_service_without_cuts_keeps_its_unsent_writes_unless_its_host_was_put_back() {
    let service = || {
        let mut fleet = pair();
        claim(&mut fleet, 0);
        fleet
    };
    for journal in [Journal::Kept, Journal::Lost] {
        let mut fleet = send_and_cut(service(), journal, b"sent");
        leave(&fleet, "app/f", b"next", 1);
        assert_eq!(start(&mut fleet), Outcome::quiet(&["next"]), "{journal:?}");
    }
    let mut fleet = service();
    let image = StateImage::take(&mut fleet);
    share(&mut fleet, 0, "app/f", "sent");
    image.restore(&mut fleet);
    leave(&fleet, "app/f", b"past", 1);
    assert_eq!(start(&mut fleet), Outcome::quiet(&["sent"]).setting_aside("past"));
}

/// A service with cuts on the first host.
struct Site {
    fleet: Fleet,
    token: Index,
}

impl Site {
    fn new() -> Self {
        let mut fleet = pair();
        let token = claim(&mut fleet, 0);
        let mut site = Self { fleet, token };
        site.commit("first");
        assert!(site.fleet.hosts[0].engine().cuts.are_on());
        site
    }

    /// Plays the supervisor for one message.
    fn tell(&mut self, step: PauseStep) -> PauseAnswer {
        let message = PauseMessage { directory: rel("app"), token: self.token, step };
        let answers = self.fleet.ask_only(0, Query::PauseService(message.into()));
        for _ in 0..ROUNDS_MAX {
            if let Ok(Answer::PauseService(answer)) = answers.try_recv() {
                return answer;
            }
            if !self.fleet.hosts[0].engine().cuts.are_on() {
                self.fleet.checkpoint(0);
            }
            self.fleet.commit(0);
            (0..2).for_each(|at| while self.fleet.deliver(at) {});
            self.fleet.answer_asks(0);
            self.fleet.answer_asks(1);
            // Other threads secure the files.
            sleep(Duration::from_millis(1));
            self.fleet.pass(0, 5);
        }
        panic!("the supervisor gets no answer");
    }

    /// The service writes its orders, and a cut brings them to the standby.
    fn commit(&mut self, orders: &str) {
        let ready = || PauseStep::Ready { open: Vec::new(), pause_max_ms: 60_000 };
        if !self.fleet.hosts[0].engine().cuts.are_on() {
            self.tell(ready());
        }
        self.fleet.hosts[0].write("app/orders", orders);
        self.fleet.look(0);
        let copy = self.fleet.hosts[1].path("app/orders");
        let mut step = ready();
        for _ in 0..ROUNDS_MAX {
            if fs::read(&copy).is_ok_and(|bytes| bytes == orders.as_bytes()) {
                return;
            }
            step = match (self.tell(step.clone()), step) {
                (PauseAnswer::Pause(number), _) => PauseStep::Paused { number, open: Vec::new() },
                (_, PauseStep::Paused { number, .. }) => {
                    PauseStep::Resumed { number, pause_us: 1, is_whole: true }
                }
                _ => ready(),
            };
        }
        panic!("no cut arrives");
    }

    /// The lock ends, as it does while its host is down.
    fn end_turn(&mut self, at: usize) {
        self.fleet.file(at, FileQuery::Unlock { path: rel("app"), token: self.token });
    }

    /// Starts the first host, which sends the rest of its turn.
    fn finish(mut self, way: Way) -> Outcome {
        self.fleet.start(0);
        if way == Way::State {
            self.fleet.need_state(0, 1);
        }
        self.fleet.settle();
        self.end_turn(0);
        for _ in 0..ROUNDS_MAX {
            if !self.fleet.hosts[0].engine().has_turn_to_finish() {
                return Outcome::of(&mut self.fleet);
            }
            sleep(Duration::from_millis(1));
            self.fleet.settle();
        }
        panic!("the turn is never sent: {}", self.fleet.hosts[0].engine().dump());
    }
}

#[test]
fn a_writer_that_is_put_back_to_an_image_gets_the_state_of_the_cluster() {
    for way in [Way::Log, Way::State] {
        let mut site = Site::new();
        let image = StateImage::take(&mut site.fleet);
        site.commit("flushed");
        image.restore(&mut site.fleet);
        leave(&site.fleet, "app/orders", b"first", -1);
        leave(&site.fleet, "app/segment", b"of the past", 0);
        let expected = Outcome::quiet(&["flushed"]).setting_aside("of the past");
        assert_eq!(site.finish(way), expected, "{way:?}");
    }
}

#[test]
fn a_writer_that_returns_from_a_power_cut_keeps_its_unsent_writes() {
    for way in [Way::Log, Way::State] {
        let mut site = Site::new();
        let image = StateImage::take(&mut site.fleet);
        site.commit("flushed");
        image.lose_journal(&mut site.fleet);
        leave(&site.fleet, "app/orders", b"unsent!", 0);
        assert_eq!(site.finish(way), Outcome::quiet(&["unsent!"]), "{way:?}");
    }
}

/// Writes into a file of the stopped first host as `fdatasync` does before an outage: no time shows it.
fn write_without_times(fleet: &mut Fleet, path: &str, bytes: &[u8]) {
    let id = fleet.hosts[0].engine().resolve_local(&rel(path)).unwrap().unwrap();
    leave(fleet, path, bytes, 0);
    // The change time cannot be set back, so the row gets the new one.
    let engine = fleet.hosts[0].engine();
    let stat = engine.disk.folder.look(&rel(path)).known().unwrap().unwrap();
    let mut row = engine.row(id).unwrap().unwrap();
    row.seen = row.seen.map(|seen| seen.with_stat(stat));
    engine.set_row(id, Some(&row)).unwrap();
    fleet.checkpoint(0);
    cut_power(fleet, 0);
    // The file has rested for days.
    shift_journals(&fleet.hosts[0], 3 * 24 * 3_600);
}

#[test]
fn a_writer_that_returns_from_a_power_cut_sends_a_write_to_a_file_that_had_rested() {
    for size in [5, 80_000] {
        let (first, later) = (vec![1; size], vec![2; size]);
        let mut site = Site::new();
        fs::write(site.fleet.hosts[0].path("app/rested"), &first).unwrap();
        site.commit("next");
        write_without_times(&mut site.fleet, "app/rested", &later);
        assert_eq!(site.finish(Way::Log), Outcome::quiet(&[b"next".as_slice(), &later]));

        let mut without_cuts = pair();
        claim(&mut without_cuts, 0);
        fs::write(without_cuts.hosts[0].path("app/rested"), &first).unwrap();
        without_cuts.converge();
        write_without_times(&mut without_cuts, "app/rested", &later);
        assert_eq!(start(&mut without_cuts), Outcome::quiet(&[&later]));
    }
}

/// Such a release sends cuts without marking them.
#[test]
fn the_mark_does_not_count_after_a_run_of_an_older_release() {
    let mut site = Site::new();
    site.fleet.checkpoint(0);
    site.fleet.hosts[0].engine().set_meta("stamp-with-sent-mark", b"of an earlier run").unwrap();
    site.fleet.hosts[0].engine().index.checkpoint().unwrap();
    let path = site.fleet.hosts[0].state().join("sent");
    let mark = fs::read(&path).unwrap();
    site.commit("flushed");
    site.fleet.kill(0);
    fs::write(path, mark).unwrap();
    site.fleet.hosts[0].write("app/orders", "unsent");
    assert_eq!(site.finish(Way::Log), Outcome::quiet(&["unsent"]));
}

#[test]
fn a_writer_that_is_admitted_anew_adds_nothing_to_its_service() {
    let mut site = Site::new();
    site.commit("flushed");
    site.fleet.kill(0);
    let large = "of the past".repeat(4_000);
    leave(&site.fleet, "app/segment", large.as_bytes(), 0);
    site.fleet.readmit(0, Way::Log);
    site.fleet.settle();
    assert_eq!(Outcome::of(&mut site.fleet), Outcome::quiet(&["flushed"]).setting_aside(large));
}

/// The first host loses its power, and the second takes over.
fn take_over(mut site: Site) -> Fleet {
    site.fleet.checkpoint(0);
    cut_power(&mut site.fleet, 0);
    site.end_turn(1);
    claim(&mut site.fleet, 1);
    site.fleet
}

/// `fdatasync` stores no times.
#[test]
fn a_lost_commit_under_the_time_of_the_last_cut_raises_the_problem() {
    for next in ["first", "other"] {
        let mut fleet = take_over(Site::new());
        if next != "first" {
            share(&mut fleet, 1, "app/orders", next);
        }
        leave(&fleet, "app/orders", b"later", 0);
        assert_eq!(start(&mut fleet), Outcome::quiet(&[next]).setting_aside("later"));
    }
}

#[test]
fn the_record_of_a_lost_turn_has_a_commit_in_a_file_that_had_rested_for_days() {
    let mut site = Site::new();
    leave(&site.fleet, "app/rested", b"first", -3 * 24 * 3_600);
    site.commit("next");
    let mut fleet = take_over(site);
    leave(&fleet, "app/rested", b"later", 0);
    assert_eq!(start(&mut fleet), Outcome::quiet(&["next", "first"]).setting_aside("later"));
    let record = files(&fleet.hosts[0].state().join("discarded/turns"));
    assert!(record.values().any(|bytes| bytes == b"later"), "{:?}", record.keys());
}

#[test]
fn a_lost_deletion_raises_the_problem_and_a_later_one_on_the_standby_does_not() {
    for is_lost in [true, false] {
        let mut fleet = take_over(Site::new());
        if !is_lost {
            assert_eq!(start(&mut fleet), Outcome::quiet(&["first"]));
            (0..2).for_each(|_| fleet.checkpoint(0));
            fleet.stop(0);
        }
        fs::remove_file(fleet.hosts[0].path("app/orders")).unwrap();
        assert_eq!(
            start(&mut fleet),
            Outcome { has_problem: is_lost, ..Outcome::quiet(&["first"]) }
        );
    }
}
