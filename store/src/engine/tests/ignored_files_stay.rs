//! An ignored file stays on its host and in its place, whatever happens to the directories above it.

mod failed_listings;
mod failed_writes;
mod following;
mod leaving_the_tree;
mod lost_lines;
mod unknown_rules;

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixListener;

use pickbox_types::observation::{Hint, Observation, Sighting};
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::RuleChange;
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::fleet::{Fleet, rel, share};

const KEY: &str = "site/config/key";
const TOP_RULES: &str = ".pickboxignore";
const SITE_RULES: &str = "site/.pickboxignore";
/// Three ways to ignore [`KEY`]: by name, by path, and by a file that moves with the site.
const BY_NAME: (&str, &str) = (TOP_RULES, "key\n");
const BY_PATH: (&str, &str) = (TOP_RULES, "/site/config/key\n");
const NESTED: (&str, &str) = (SITE_RULES, "/config/key\n");

/// How the hosts learn of the steps that a user of the first one takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pace {
    StepByStep,
    /// Both daemons are killed after each step.
    Killed,
    WriterStopped,
    ReaderStopped,
}

const PACES: [Pace; 4] = [Pace::StepByStep, Pace::Killed, Pace::WriterStopped, Pace::ReaderStopped];

/// All ignored entries follow into a new directory.
fn pair() -> Fleet {
    let mut fleet = Fleet::new(2);
    set_rule(&mut fleet, "*", "follow=all");
    fleet
}

fn site(rules: (&str, &str)) -> Fleet {
    site_on(pair(), rules)
}

fn set_rule(fleet: &mut Fleet, pattern: &str, assignment: &str) {
    let rule = RuleChange::Set(Pattern::parse(pattern).unwrap(), vec![assignment.parse().unwrap()]);
    assert!(matches!(fleet.ask(0, Query::ChangeRules(rule)), Answer::Committed(_)));
}

/// Two hosts with a site, each with its own key.
fn site_on(mut fleet: Fleet, (file, rules): (&str, &str)) -> Fleet {
    run(&mut fleet, Pace::StepByStep, &["put site/config/shared"]);
    share(&mut fleet, 0, file, rules);
    give_keys(&mut fleet, KEY);
    fleet
}

fn give_keys(fleet: &mut Fleet, path: &str) {
    for (at, host) in fleet.hosts.iter().enumerate() {
        fs::create_dir_all(host.path(path).parent().unwrap()).unwrap();
        host.write(path, &format!("secret {at} {path}"));
    }
    fleet.converge();
}

/// Takes steps on the first host: `mv FROM TO`, `rm PATH` and `put PATH`.
fn run(fleet: &mut Fleet, pace: Pace, steps: &[&str]) {
    let stopped = [Pace::WriterStopped, Pace::ReaderStopped].iter().position(|it| *it == pace);
    if let Some(at) = stopped {
        fleet.stop(at);
    }
    for step in steps {
        let path = |path| fleet.hosts[0].path(path);
        match step.split(' ').collect::<Vec<_>>()[..] {
            ["mv", from, to] => fs::rename(path(from), path(to)).unwrap(),
            ["rm", it] if path(it).is_dir() => fs::remove_dir_all(path(it)).unwrap(),
            ["rm", it] => fs::remove_file(path(it)).unwrap(),
            ["put", it] => {
                fs::create_dir_all(path(it).parent().unwrap()).unwrap();
                fs::write(path(it), step).unwrap();
            }
            _ => panic!("{step}"),
        }
        fleet.converge();
        for at in (0..2).filter(|_| pace == Pace::Killed) {
            fleet.kill(at);
            fleet.start(at);
            fleet.converge();
        }
    }
    if let Some(at) = stopped {
        fleet.start(at);
    }
    fleet.converge();
}

/// The paths of the secrets on a host, after checking that all are its own and that nothing is pending.
fn secrets(fleet: &mut Fleet, at: usize) -> Vec<String> {
    let status = fleet.hosts[at].engine().store_status().unwrap();
    assert_eq!((status.undecided, status.unplaced), (0, 0), "{:?}", status.waiting);
    let found = fleet.hosts[at].tree().into_iter().filter(|(_, what)| what.contains("secret"));
    let own = |(path, what): (String, String)| {
        assert!(what.contains(&format!("secret {at}")), "host {at} has {path}: {what}");
        path
    };
    found.map(own).collect()
}

fn is_in_log(fleet: &mut Fleet, path: &str) -> bool {
    fleet.hosts[0].engine().index.resolve(&rel(path)).unwrap().is_some()
}

fn top_names(fleet: &Fleet, at: usize) -> Vec<String> {
    fleet.hosts[at]
        .tree()
        .into_keys()
        .filter(|path| !path.contains(['/']) && path != TOP_RULES)
        .collect()
}

#[test]
fn a_rename_above_an_ignored_file_sends_it_nowhere() {
    for pace in PACES {
        let mut fleet = site(BY_PATH);
        for (steps, path) in [
            (&["mv site off"][..], "off/config/key"),
            (&["mv off site"], KEY),
            (&["mv site a", "mv a/config z"], "z/key"),
        ] {
            run(&mut fleet, pace, steps);
            for at in 0..2 {
                assert_eq!(secrets(&mut fleet, at), [path], "{pace:?} {steps:?}");
            }
            assert!(!is_in_log(&mut fleet, path), "{pace:?} {steps:?}");
        }
    }
}

/// The new site has no ignore file, and in the second case not even the directory of the key.
#[test]
fn an_ignored_file_stays_at_its_path_when_a_directory_above_is_replaced() {
    let swap = ["put new/config/shared", "mv site old", "mv new site", "rm old"];
    let bare = ["mv site old", "put site/index", "rm old"];
    let replace = ["put new/config/shared", "rm site", "mv new site"];
    let cases =
        [&swap[..], &bare, &replace].into_iter().flat_map(|it| PACES.map(|pace| (it, pace)));
    // Each case meets one kind of rule, and each kind meets all steps and all paces.
    for ((steps, pace), rules) in cases.zip([BY_NAME, BY_PATH, NESTED].into_iter().cycle()) {
        let mut fleet = site(rules);
        run(&mut fleet, pace, steps);
        assert_eq!(secrets(&mut fleet, 1), [KEY], "{steps:?} {pace:?} {rules:?}");
        // On the first host, the user has deleted the file unless the daemon saw both directories.
        let is_copied = steps != replace && pace != Pace::WriterStopped;
        let own = if is_copied { &[KEY][..] } else { &[] };
        assert_eq!(secrets(&mut fleet, 0), own, "{steps:?} {pace:?} {rules:?}");
        assert_eq!(top_names(&fleet, 1), ["site"], "{steps:?} {pace:?} {rules:?}");
        assert_eq!(fleet.hosts[0].path("site/config").exists(), steps != bare || is_copied);
    }
}

/// The old directory stays complete, so that going back to it loses nothing.
#[test]
fn the_host_that_replaces_a_directory_gets_copies_of_its_ignored_files() {
    for pace in PACES {
        let mut fleet = site((TOP_RULES, "/site/config/key\n/site/data/\n/site/big\n"));
        give_keys(&mut fleet, "site/data/deep/db");
        let host = &fleet.hosts[0];
        fs::set_permissions(host.path(KEY), fs::Permissions::from_mode(0o640)).unwrap();
        symlink("deep/db", host.path("site/data/link")).unwrap();
        fs::File::create(host.path("site/big")).unwrap().set_len(17 << 20).unwrap();
        run(&mut fleet, pace, &["put new/index", "mv site old", "mv new site"]);
        let both = ["old/config/key", "old/data/deep/db", KEY, "site/data/deep/db"];
        assert_eq!(secrets(&mut fleet, 0), both, "{pace:?}");
        assert_eq!(secrets(&mut fleet, 1), both[2..], "{pace:?}");
        let tree = fleet.hosts[0].tree();
        for path in ["config/key", "data", "data/link"] {
            assert_eq!(tree[&format!("site/{path}")], tree[&format!("old/{path}")], "{pace:?}");
        }
        assert!(!tree.contains_key("site/big"));
        fs::remove_file(fleet.hosts[0].path("old/big")).unwrap();
        run(&mut fleet, pace, &["rm site", "mv old site"]);
        assert_eq!([0, 1].map(|at| secrets(&mut fleet, at)), [&both[2..]; 2], "{pace:?}");
    }
}

#[test]
fn exchanged_directories_leave_their_ignored_files_at_their_paths() {
    for pace in [Pace::StepByStep, Pace::ReaderStopped] {
        let mut fleet = site(BY_NAME);
        run(&mut fleet, Pace::StepByStep, &["put next/config/shared"]);
        give_keys(&mut fleet, "next/config/key");
        run(&mut fleet, pace, &["mv site between", "mv next site", "mv between next"]);
        assert_eq!(secrets(&mut fleet, 1).len(), 2);
        for path in [KEY, "next/config/key"] {
            assert_eq!(fleet.hosts[1].read(path), format!("secret 1 {path}"), "{pace:?}");
        }
    }
}

/// Source: the simulated folder. The daemon finds the successor at the old path before it finds the directory itself.
#[test]
fn a_directory_is_not_judged_by_the_former_path_of_the_one_that_took_its_path() {
    let mut fleet = pair();
    run(&mut fleet, Pace::StepByStep, &["put x/page", "put y/page"]);
    share(&mut fleet, 0, TOP_RULES, "/x/*.log\n");
    let host = &fleet.hosts[0];
    fs::rename(host.path("y"), host.path("z")).unwrap();
    fs::rename(host.path("x"), host.path("y")).unwrap();
    host.write("z/new.log", "no rule has ever matched it");
    for path in ["y", "z"] {
        let look = fleet.see_moved(0, &rel(path)).unwrap();
        fleet.tell(0, look);
    }
    fleet.converge();
    assert!(is_in_log(&mut fleet, "z/new.log"));
}

/// `cp -a site new` makes copies that no rule matches. They are replicated, and then come to the ignored paths.
/// The same order. One subdirectory has left the directory by then.
#[test]
fn a_directory_is_not_judged_by_the_ignore_file_of_the_one_that_took_its_path() {
    for order in [["y", "w", "z"], ["y", "z", "w"]] {
        let mut fleet = pair();
        run(&mut fleet, Pace::StepByStep, &["put x/page", "put y/page", "put y/below/page"]);
        share(&mut fleet, 0, "x/.pickboxignore", "*.log\n");
        let host = &fleet.hosts[0];
        for (from, to) in [("y/below", "w"), ("y", "z"), ("x", "y")] {
            fs::rename(host.path(from), host.path(to)).unwrap();
        }
        let files = ["w/new.log", "z/new.log"];
        for path in files {
            host.write(path, "no rule has ever matched it");
        }
        for path in order {
            let look = fleet.see_moved(0, &rel(path)).unwrap();
            fleet.tell(0, look);
        }
        fleet.converge();
        assert_eq!(files.map(|path| is_in_log(&mut fleet, path)), [true; 2], "{order:?}");
    }
}

/// `cp -a site new` makes copies that no rule matches. They are replicated, and then come to the ignored paths.
#[test]
fn a_replicated_copy_does_not_take_the_place_of_an_ignored_file() {
    let mut fleet = site((TOP_RULES, "/site/config/key\n/site/data/\n"));
    give_keys(&mut fleet, "site/data/db");
    let steps = ["put new/config/key", "put new/data/db", "mv site old", "mv new site", "rm old"];
    run(&mut fleet, Pace::StepByStep, &steps);
    assert_eq!(secrets(&mut fleet, 1), [KEY, "site/data/db"]);
    assert_eq!(fleet.hosts[0].read(KEY), "put new/config/key");
    assert_eq!(top_names(&fleet, 1), ["site"]);
}

#[test]
fn a_file_that_was_replicated_before_its_rule_stays_too() {
    let mut fleet = pair();
    run(&mut fleet, Pace::StepByStep, &["put site/config/key"]);
    share(&mut fleet, 0, BY_PATH.0, BY_PATH.1);
    give_keys(&mut fleet, KEY);
    run(&mut fleet, Pace::StepByStep, &["mv site old"]);
    assert_eq!([0, 1].map(|at| secrets(&mut fleet, at)), [["old/config/key"]; 2]);
    run(&mut fleet, Pace::StepByStep, &["put site/index", "rm old"]);
    assert_eq!(secrets(&mut fleet, 1), [KEY]);
    assert_eq!(top_names(&fleet, 1), ["site"]);
}

#[test]
fn a_directory_that_is_made_much_later_replaces_nothing() {
    let mut fleet = site(BY_NAME);
    run(&mut fleet, Pace::StepByStep, &["mv site www"]);
    fleet.pass(1, 11 * 60 * 1_000);
    run(&mut fleet, Pace::StepByStep, &["put site/config/shared"]);
    assert_eq!(secrets(&mut fleet, 1), ["www/config/key"]);
}

/// `rm -r` may take the ignore file first, and the watcher reports a first deletion at once.
#[test]
fn an_ignore_file_that_goes_with_the_files_around_it_releases_nothing() {
    let mut fleet = site(NESTED);
    fs::remove_file(fleet.hosts[0].path(SITE_RULES)).unwrap();
    let Some(Sighting::Saw(gone)) = fleet.see(0, &rel(SITE_RULES)) else { panic!() };
    fleet.tell(0, Sighting::Saw(Observation { hint: Hint::WENT.with(Hint::LONE), ..gone }));
    run(&mut fleet, Pace::Killed, &["rm site/config"]);
    assert!(!is_in_log(&mut fleet, SITE_RULES));
    assert_eq!([0, 1].map(|at| secrets(&mut fleet, at).len()), [0, 1]);
    let lines = fleet.hosts[1].engine().store_status().unwrap().ignoring;
    assert!(lines.iter().any(|line| line.starts_with("site/config/key: stays on")), "{lines:?}");
}

#[test]
fn a_new_directory_with_other_rules_releases_nothing() {
    for rules in [None, Some("*.o\n")] {
        let mut fleet = site(NESTED);
        fs::remove_dir_all(fleet.hosts[0].path("site/config")).unwrap();
        // The old directory stays outside the folder, so that the new one has another inode number.
        fs::rename(fleet.hosts[0].path("site"), fleet.hosts[0].path("../old")).unwrap();
        fs::create_dir_all(fleet.hosts[0].path("site/config")).unwrap();
        fleet.hosts[0].write("site/config/shared", "new");
        if let Some(rules) = rules {
            fleet.hosts[0].write(SITE_RULES, rules);
        }
        fleet.converge();
        assert_eq!(fs::read_to_string(fleet.hosts[1].path(SITE_RULES)).ok().as_deref(), rules);
        assert_eq!([0, 1].map(|at| secrets(&mut fleet, at).len()), [0, 1], "{rules:?}");
    }
}

#[test]
fn a_deliberate_change_of_its_rule_or_a_move_of_the_file_releases_it() {
    for (rules, steps, path) in [
        (NESTED, &["put site/.pickboxignore"][..], KEY),
        (BY_PATH, &["mv site www", "put .pickboxignore"], "www/config/key"),
        (NESTED, &["mv site/config site/etc", "put site/.pickboxignore"], "site/etc/key"),
        (BY_PATH, &["mv site www", "mv www/config/key www/config/public"], "www/config/public"),
    ] {
        let mut fleet = site(rules);
        fs::remove_file(fleet.hosts[1].path(KEY)).unwrap();
        run(&mut fleet, Pace::Killed, steps);
        assert_eq!(fleet.hosts[1].read(path), format!("secret 0 {KEY}"), "{steps:?}");
        fleet.assert_same();
    }
}

#[test]
fn a_kill_right_after_the_rename_of_a_directory_releases_nothing() {
    let mut fleet = site(BY_PATH);
    fs::rename(fleet.hosts[0].path("site"), fleet.hosts[0].path("off")).unwrap();
    let moved = fleet.see_moved(0, &rel("off")).unwrap();
    fleet.tell(0, moved);
    fleet.pass(0, 100);
    fleet.commit(0);
    fleet.backlog(1);
    let engine = fleet.hosts[1].engine();
    let site = engine.index.resolve(&rel("off")).unwrap().unwrap();
    engine.place_file(site).unwrap();
    fleet.kill(1);
    assert!(!fleet.hosts[1].state().join("ignored").exists());
    fleet.start(1);
    fleet.converge();
    assert_eq!([0, 1].map(|at| secrets(&mut fleet, at)), [["off/config/key"]; 2]);
}

#[test]
fn a_state_without_the_ignore_file_releases_nothing() {
    let mut fleet = site(NESTED);
    fs::remove_dir_all(fleet.hosts[0].path("site")).unwrap();
    fleet.look(0);
    fleet.settle_others(1);
    fleet.need_state(1, 0);
    fleet.converge();
    assert_eq!([0, 1].map(|at| secrets(&mut fleet, at).len()), [0, 1]);
}

#[test]
fn disposable_files_go_with_their_directory_and_others_keep_it() {
    let mut fleet = site((TOP_RULES, "key\n__pycache__/\n"));
    run(&mut fleet, Pace::StepByStep, &["put early/a.py", "put late/a.py"]);
    for directory in ["early", "late", "site"] {
        fs::create_dir_all(fleet.hosts[1].path(&format!("{directory}/__pycache__/deep"))).unwrap();
        fleet.hosts[1].write(&format!("{directory}/__pycache__/deep/a.pyc"), "compiled");
    }
    run(&mut fleet, Pace::StepByStep, &["rm early"]);
    assert_eq!(top_names(&fleet, 1), ["early", "late", "site"]);
    set_rule(&mut fleet, "__pycache__/", "ignored=disposable");
    run(&mut fleet, Pace::StepByStep, &["mv late ~ate", "put late/b.py", "rm ~ate", "rm site"]);
    let left: Vec<_> = fleet.hosts[1].tree().into_keys().collect();
    assert_eq!(left, [TOP_RULES, "late", "late/b.py", "site", "site/config", KEY]);
}

#[test]
fn a_dead_socket_blocks_nothing_and_a_bound_one_stays() {
    let mut fleet = pair();
    run(&mut fleet, Pace::StepByStep, &["put dead/tmp/a", "put kind/a", "put bound/a"]);
    for path in ["dead/tmp/socket", "kind/socket", "name"] {
        mknodat(CWD, fleet.hosts[1].path(path), FileType::Socket, Mode::RWXU, 0).unwrap();
    }
    let _server = UnixListener::bind(fleet.hosts[1].path("bound/socket")).unwrap();
    for path in ["dead", "kind", "bound"] {
        fs::remove_dir_all(fleet.hosts[0].path(path)).unwrap();
    }
    fleet.hosts[0].write("kind", "a file");
    share(&mut fleet, 0, "name", "a file");
    fleet.settle();
    assert_eq!(["kind", "name"].map(|path| fleet.hosts[1].read(path)), ["a file"; 2]);
    assert!(!fleet.hosts[1].path("dead").exists() && fleet.hosts[1].path("bound/socket").exists());
    assert_eq!(fleet.hosts[1].engine().store_status().unwrap().blocked, 1);
}

/// Each of the two directories is the closed one once, since one exchange moves the entries of both.
#[test]
fn an_exchanged_file_is_closed_if_a_closed_directory_protected_it() {
    let modes = ["site", "next"].map(|closed| {
        let mut fleet = site_on(Fleet::new(2), BY_NAME);
        run(&mut fleet, Pace::StepByStep, &["put next/config/shared"]);
        give_keys(&mut fleet, "next/config/key");
        let set_mode = |path, mode| fs::set_permissions(path, PermissionsExt::from_mode(mode));
        for top in ["site", "next"] {
            set_rule(&mut fleet, &format!("/{top}"), "follow=all");
            set_mode(fleet.hosts[0].path(top), if top == closed { 0o700 } else { 0o755 }).unwrap();
            set_mode(fleet.hosts[1].path(&format!("{top}/config/key")), 0o644).unwrap();
        }
        fleet.converge();
        let exchange = ["mv site between", "mv next site", "mv between next"];
        run(&mut fleet, Pace::ReaderStopped, &exchange);
        [KEY, "next/config/key"].map(|path| {
            assert_eq!(fleet.hosts[1].read(path), format!("secret 1 {path}"));
            fleet.hosts[1].path(path).metadata().unwrap().permissions().mode() & 0o777
        })
    });
    assert_eq!(modes, [[0o600, 0o644], [0o644, 0o600]]);
}

/// The watcher reports the subdirectory last, as a walk may.
#[test]
fn a_subdirectory_is_judged_by_its_first_path_after_many_moves_of_its_parent() {
    let mut fleet = site_on(Fleet::new(2), BY_PATH);
    let mut parent = "site".to_owned();
    for number in 0..12 {
        let host = &fleet.hosts[0];
        let next = format!("site{number}");
        fs::rename(host.path(&parent), host.path(&next)).unwrap();
        if number == 0 {
            fs::rename(host.path("site0/config"), host.path("z")).unwrap();
        }
        let moved = fleet.see_moved(0, &rel(&next)).unwrap();
        fleet.tell(0, moved);
        parent = next;
    }
    let moved = fleet.see_moved(0, &rel("z")).unwrap();
    fleet.tell(0, moved);
    fleet.converge();
    assert!(!is_in_log(&mut fleet, "z/key"));
    assert_eq!([0, 1].map(|at| secrets(&mut fleet, at)), [["z/key"]; 2]);
}
