//! Trap T9: git on two hosts at once. The files are laid out as git does it, so no version of git is needed.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use pickbox_types::git_index::index_of;
use pickbox_types::reftable::table_of;
use pickbox_types::requests::{Answer, Query};

use super::backups::{Apart, ORDERS};
use super::fleet::{Fleet, share};

/// As git writes a file: under its lock, which is then renamed.
fn rewrite(fleet: &Fleet, at: usize, path: &str, bytes: impl AsRef<[u8]>) {
    let lock = fleet.hosts[at].path(&format!("{path}.lock"));
    fs::write(&lock, bytes).unwrap();
    fs::rename(lock, fleet.hosts[at].path(path)).unwrap();
}

fn repository() -> Fleet {
    let mut fleet = Fleet::new(3);
    fs::create_dir_all(fleet.hosts[0].path(".git/reftable")).unwrap();
    share(&mut fleet, 0, ".git/HEAD", "ref: refs/heads/main\n");
    fleet
}

/// An index that stages so many files. `cached` is among the times of the first.
fn index(files: usize, cached: u8) -> Vec<u8> {
    let paths: Vec<String> = (0..files).map(|number| number.to_string()).collect();
    let mut bytes = index_of(&paths.iter().map(String::as_str).collect::<Vec<_>>());
    bytes[12] = cached;
    bytes
}

fn with_index(files: usize) -> Fleet {
    let mut fleet = repository();
    rewrite(&fleet, 0, ".git/index", index(files, 0));
    fleet.converge();
    fleet
}

fn index_at(fleet: &Fleet, at: usize) -> Vec<u8> {
    fs::read(fleet.hosts[at].path(".git/index")).unwrap()
}

fn conflict_count(fleet: &mut Fleet) -> usize {
    let Answer::Conflicts(page) = fleet.ask(2, Query::Conflicts(None)) else { panic!() };
    page.conflicts.len()
}

#[test]
fn a_refreshed_index_never_wins_against_one_that_stages_something() {
    for (first, way) in ORDERS {
        // The second is over 32 KiB.
        for files in [1, 600] {
            let mut fleet = with_index(files);
            fleet.apart(first, way, |fleet, at| {
                rewrite(fleet, at, ".git/index", index(files + at, 1));
            });
            assert!(index_at(&fleet, 2) == index(files + 1, 1), "{first} {way:?} {files}");
            assert_eq!(conflict_count(&mut fleet), 0);
        }
    }
}

/// So the index and the branch of one host win together.
#[test]
fn of_two_indexes_that_stage_something_the_first_wins() {
    let mut fleet = with_index(1);
    fleet.apart(1, Apart::Racing, |fleet, at| rewrite(fleet, at, ".git/index", index(2 + at, 0)));
    assert_eq!((index_at(&fleet, 2), conflict_count(&mut fleet)), (index(3, 0), 1));
}

#[test]
fn an_index_is_not_replaced_while_git_rewrites_it() {
    let mut fleet = with_index(1);
    fs::write(fleet.hosts[0].path(".git/index.lock"), index(1, 1)).unwrap();
    rewrite(&fleet, 1, ".git/index", index(2, 0));
    fleet.look(1);
    fleet.commit(1);
    while fleet.deliver(0) {}
    fs::rename(fleet.hosts[0].path(".git/index.lock"), fleet.hosts[0].path(".git/index")).unwrap();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(index_at(&fleet, 0), index(2, 0));
}

#[test]
fn the_winner_in_a_repository_keeps_its_time() {
    let mut fleet = repository();
    let time = |at: usize| SystemTime::UNIX_EPOCH + Duration::from_secs([7, 9][at]);
    fleet.apart(0, Apart::Racing, |fleet, at| {
        fleet.hosts[at].write(".git/HEAD", &at.to_string());
        File::open(fleet.hosts[at].path(".git/HEAD")).unwrap().set_modified(time(at)).unwrap();
    });
    let head = fs::metadata(fleet.hosts[2].path(".git/HEAD")).unwrap();
    assert_eq!(head.modified().unwrap(), time(0));
}

const FIRST_TABLE: &str = "0x01-0x01-first.ref";

fn table_path(name: &str) -> String {
    format!(".git/reftable/{name}")
}

/// Writes a table and a list that ends with it, then deletes the tables that were merged into it.
fn push(fleet: &Fleet, at: usize, (kept, merged): (&[&str], &[&str]), name: &str, table: &[u8]) {
    fs::write(fleet.hosts[at].path(&table_path(name)), table).unwrap();
    rewrite(fleet, at, &table_path("tables.list"), [kept, &[name, ""]].concat().join("\n"));
    for name in merged {
        fs::remove_file(fleet.hosts[at].path(&table_path(name))).unwrap();
    }
}

fn with_tables() -> Fleet {
    let mut fleet = repository();
    push(&fleet, 0, (&[], &[]), FIRST_TABLE, &table_of(1, &[("refs/heads/main", 1, 1)]));
    fleet.converge();
    fleet
}

/// The loser merges all tables, as `git gc` does. The winner moves `main`, of which the loser has the old value.
#[test]
fn a_lost_list_destroys_no_table_and_its_refs_can_be_recovered() {
    for way in [Apart::Racing, Apart::Down] {
        let mut fleet = with_tables();
        fleet.apart(0, way, |fleet, at| {
            if at == 0 {
                let table = table_of(2, &[("refs/heads/main", 2, 2)]);
                return push(fleet, 0, (&[FIRST_TABLE], &[]), "0x02-0x02-won.ref", &table);
            }
            let table = table_of(1, &[("refs/heads/main", 1, 1), ("refs/heads/topic", 2, 0x33)]);
            push(fleet, 1, (&[], &[FIRST_TABLE]), "0x01-0x02-lost.ref", &table);
        });
        // As a git command does that was running when the list changed.
        fs::remove_file(fleet.hosts[1].path(&table_path("0x01-0x02-lost.ref"))).unwrap();
        fleet.converge();
        fleet.stop(2);
        fleet.start(2);
        fleet.settle();
        let command = format!(
            "`git --git-dir=./.git update-ref refs/heads/topic {} '' && pickbox rm ./{}`",
            "33".repeat(20),
            table_path("0x01-0x02-lost.ref")
        );
        for host in &mut fleet.hosts {
            assert!(host.path(&table_path(FIRST_TABLE)).exists(), "{way:?}");
            let status = host.engine().store_status().unwrap();
            assert!(status.alarms[0].text.contains("reftable"), "{status:?}");
            assert!(status.waiting.concat().ends_with(&command), "{:?}", status.waiting);
        }
        let table = table_of(3, &[("refs/heads/topic", 3, 0x33)]);
        push(&fleet, 2, (&[FIRST_TABLE, "0x02-0x02-won.ref"], &[]), "0x03-0x03-back.ref", &table);
        fleet.converge();
        assert_eq!(fleet.hosts[1].engine().store_status().unwrap().alarms, []);
    }
}

#[test]
fn tables_that_a_lone_writer_deletes_are_gone_everywhere() {
    let mut fleet = with_tables();
    // More than a mass deletion, as from a push of many refs.
    let many: Vec<_> = (0..110).map(|number| format!("0x02-0x02-{number}.ref")).collect();
    for name in &many {
        fleet.hosts[1].write(&table_path(name), name);
    }
    fleet.converge();
    let merged: Vec<_> = many.iter().map(String::as_str).chain([FIRST_TABLE]).collect();
    let table = table_of(1, &[("refs/heads/main", 2, 2)]);
    push(&fleet, 1, (&[], &merged), "0x01-0x02-merged.ref", &table);
    fleet.converge();
    fleet.assert_same();
    assert!(!fleet.hosts[0].path(&table_path(FIRST_TABLE)).exists());
    fs::remove_dir_all(fleet.hosts[2].path(".git")).unwrap();
    fleet.converge();
    fleet.assert_same();
    assert!(fleet.hosts[0].tree().is_empty());
}

#[test]
fn a_lost_table_that_cannot_be_read_is_not_named_for_removal() {
    const READABLE: &str = "0x02-0x02-lost.ref";
    let mut fleet = with_tables();
    fleet.apart(0, Apart::Down, |fleet, at| {
        if at == 0 {
            let table = table_of(2, &[("refs/heads/main", 2, 2)]);
            return push(fleet, 0, (&[FIRST_TABLE], &[]), "0x02-0x02-won.ref", &table);
        }
        let table = table_of(2, &[("refs/heads/topic", 2, 0x33)]);
        push(fleet, 1, (&[FIRST_TABLE], &[]), READABLE, &table);
        push(fleet, 1, (&[FIRST_TABLE, READABLE], &[]), "0x03-0x03-lost.ref", b"a later format");
    });
    fleet.converge();
    let advice = fleet.hosts[2].engine().store_status().unwrap().waiting.concat();
    let end = format!("'' && pickbox rm ./{}`", table_path(READABLE));
    assert!(advice.ends_with(&end), "{advice}");
}
