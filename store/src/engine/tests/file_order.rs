//! Directories whose files belong together.

use std::fs;

use pickbox_types::history_rows::HistoryFilter;

use super::fleet::{Fleet, rel, share};
use crate::engine::order::{ORDER_MS, WAIT_MS};

const PACK: &str = ".git/pack";

fn pack() -> String {
    "object ".repeat(10_000)
}

fn repository() -> Fleet {
    let mut fleet = Fleet::new(3);
    fs::create_dir(fleet.hosts[0].path(".git")).unwrap();
    share(&mut fleet, 0, ".git/loose", "an object that the pack will hold");
    share(&mut fleet, 0, ".git/ref", "before");
    fleet
}

/// What `git gc` and `git fetch` do: a large pack, then a ref, then loose objects away.
fn collect_garbage(fleet: &mut Fleet) {
    fleet.hosts[0].write(PACK, &pack());
    fleet.look(0);
    fleet.hosts[0].write(".git/ref", "after");
    fs::remove_file(fleet.hosts[0].path(".git/loose")).unwrap();
    fleet.hosts[0].write("elsewhere", "not of the repository");
    fleet.look(0);
}

/// Source: trap T9. Nothing of a repository overtakes a large file of it on its way to the log.
#[test]
fn a_ref_does_not_overtake_the_pack_that_it_needs() {
    let mut fleet = repository();
    fleet.has_slow_offers = true;
    collect_garbage(&mut fleet);
    fleet.settle();
    for at in [1, 2] {
        assert_eq!(fleet.hosts[at].read(".git/ref"), "before");
        assert!(fleet.hosts[at].path(".git/loose").exists());
        assert_eq!(fleet.hosts[at].read("elsewhere"), "not of the repository");
    }
    fleet.finish_offers(0);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read(".git/ref"), "after");
    assert_eq!(fleet.hosts[2].read(PACK), pack());
    assert!(!fleet.hosts[2].path(".git/loose").exists());
}

/// One that no majority can hold does not hold back the repository for ever.
#[test]
fn a_pack_that_cannot_be_had_is_not_waited_for_for_ever() {
    let mut fleet = repository();
    fleet.has_slow_offers = true;
    collect_garbage(&mut fleet);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read(".git/ref"), "before");
    fleet.pass(0, WAIT_MS);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read(".git/ref"), "after");
}

/// Source: trap T9. The same on a node that does not have the content yet.
#[test]
fn a_ref_is_not_placed_before_the_pack_that_it_needs() {
    let mut fleet = repository();
    fleet.loses_contents = true;
    collect_garbage(&mut fleet);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read(".git/ref"), "before");
    assert!(fleet.hosts[2].path(".git/loose").exists());
    assert_eq!(fleet.hosts[2].read("elsewhere"), "not of the repository");
    let waiting = fleet.hosts[2].engine().store_status().unwrap().waiting;
    let why = ".git/ref: is waiting for a large file that was saved earlier: .git/pack";
    assert!(waiting.iter().any(|line| line == why), "{waiting:?}");
    fleet.loses_contents = false;
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read(".git/ref"), "after");
}

/// git puts an object in place by a hard link. No event at that name tells when it removes the other one.
#[test]
fn an_object_that_loses_a_hard_link_stays_before_the_ref() {
    let mut fleet = repository();
    let temporary = fleet.hosts[0].path("../object");
    fleet.has_slow_offers = true;
    fleet.hosts[0].write(PACK, &pack());
    fleet.look(0);
    fs::write(&temporary, "commit").unwrap();
    fs::hard_link(&temporary, fleet.hosts[0].path(".git/object")).unwrap();
    fleet.look(0);
    fleet.hosts[0].write(".git/ref", "after");
    fleet.look(0);
    fs::remove_file(&temporary).unwrap();
    fleet.walk(0);
    fleet.finish_offers(0);
    // The watcher answers nothing meanwhile.
    for _ in 0..4 {
        fleet.commit(0);
        while fleet.deliver(0) || fleet.deliver(2) {}
    }
    assert_eq!(fleet.hosts[2].read(".git/ref"), "after");
    assert!(fleet.hosts[2].path(".git/object").exists());
}

#[test]
fn a_waiting_ref_that_changes_again_waits_for_the_objects_of_that_change() {
    let mut fleet = repository();
    fleet.loses_contents = true;
    collect_garbage(&mut fleet);
    fleet.settle();
    // The first one is sent at once, and the others together.
    for path in [".git/first", ".git/object", ".git/ref"] {
        fleet.hosts[0].write(path, "later");
        fleet.look(0);
    }
    fleet.settle();
    let engine = fleet.hosts[2].engine();
    let [repository, object, reference] = [".git", ".git/object", ".git/ref"]
        .map(|path| engine.index.resolve(&rel(path)).unwrap().unwrap());
    assert_eq!(engine.inbound.stuck.held_up_in(repository, reference), Some(object));
    fleet.loses_contents = false;
    fleet.converge();
    fleet.assert_same();
}

/// A release is copied, a page is written, the link turned: the others see it in this order.
fn deploy(fleet: &mut Fleet) {
    fs::create_dir(fleet.hosts[0].path("r1")).unwrap();
    fleet.hosts[0].write("r1/big", &pack());
    fleet.look(0);
    fleet.hosts[0].write("page", "new");
    fs::remove_file(fleet.hosts[0].path("current")).unwrap();
    std::os::unix::fs::symlink("r1", fleet.hosts[0].path("current")).unwrap();
    fleet.look(0);
}

fn released() -> Fleet {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "page", "old");
    std::os::unix::fs::symlink("r0", fleet.hosts[0].path("current")).unwrap();
    fleet.look(0);
    fleet.settle();
    fleet
}

fn shown(fleet: &Fleet) -> (String, String) {
    let link = fs::read_link(fleet.hosts[2].path("current")).unwrap();
    (fleet.hosts[2].read("page"), link.to_string_lossy().into_owned())
}

fn both(page: &str, link: &str) -> (String, String) {
    (page.to_owned(), link.to_owned())
}

/// A large file that takes a moment to get to a majority is not overtaken.
#[test]
fn what_was_saved_first_reaches_the_log_first() {
    let mut fleet = released();
    deploy(&mut fleet);
    fleet.settle();
    let index = &fleet.hosts[2].engine().index;
    let changed = ["r1/big", "page", "current"].map(|path| {
        let file = index.resolve(&rel(path)).unwrap().unwrap();
        index.record(file).unwrap().unwrap().changed
    });
    assert!(changed.is_sorted(), "{changed:?}");
    assert_eq!(shown(&fleet), both("new", "r1"));
}

/// A rename waits a moment for a successor at its old name. A link to its new name must not overtake it meanwhile.
#[test]
fn a_link_comes_after_the_rename_of_its_target() {
    for target in ["r1", "r1/public"] {
        let mut fleet = released();
        fs::create_dir_all(fleet.hosts[0].path("next/public")).unwrap();
        share(&mut fleet, 0, "next/public/page", "new");
        fs::rename(fleet.hosts[0].path("next"), fleet.hosts[0].path("r1")).unwrap();
        fleet.look(0);
        let at = |path| fleet.hosts[0].path(path);
        std::os::unix::fs::symlink(target, at("link")).unwrap();
        fs::rename(at("link"), at("current")).unwrap();
        fleet.look(0);
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        let index = &fleet.hosts[2].engine().index;
        let [directory, link] = ["r1", "current"].map(|path| {
            index.record(index.resolve(&rel(path)).unwrap().unwrap()).unwrap().unwrap()
        });
        assert!(directory.named <= link.changed, "{directory:?} {link:?}");
    }
}

/// Lets the first host send what it can in some seconds, while its watcher answers no request.
fn commit_without_answers(fleet: &mut Fleet) {
    for _ in 0..4 {
        fleet.pass(0, ORDER_MS);
        fleet.commit(0);
        while fleet.deliver(0) {}
    }
}

/// Source: a request to a mirror failed on a busy machine, whose engine was behind its watcher.
#[test]
fn a_link_comes_after_a_release_that_was_renamed_before_its_sightings_were_taken_in() {
    let paths = ["next", "next/pages", "next/index", "next/pages/about"];
    let cases = (0..paths.len()).flat_map(|taken_in| [(taken_in, false), (taken_in, true)]);
    for (taken_in, leaves_unread) in cases {
        let mut fleet = released();
        fs::create_dir_all(fleet.hosts[0].path("next/pages")).unwrap();
        fleet.hosts[0].write("next/index", "new");
        fleet.hosts[0].write("next/pages/about", "new");
        let mut looks = paths.map(|path| fleet.see(0, &rel(path)).unwrap()).into_iter();
        looks.by_ref().take(taken_in).for_each(|look| fleet.tell(0, look));
        commit_without_answers(&mut fleet);

        let at = |path| fleet.hosts[0].path(path);
        fs::rename(at("next"), at("r1")).unwrap();
        std::os::unix::fs::symlink("r1", at("link")).unwrap();
        fs::rename(at("link"), at("current")).unwrap();
        let later = [
            fleet.see_moved(0, &rel("r1")),
            fleet.see(0, &rel("next")),
            fleet.see_moved(0, &rel("current")),
        ];
        looks.chain(later.map(Option::unwrap)).for_each(|look| fleet.tell(0, look));
        commit_without_answers(&mut fleet);
        if leaves_unread {
            // A real walk only finds the files. The watcher reads each when the engine has asked for it.
            fleet.walk(0);
            commit_without_answers(&mut fleet);
        }

        fleet.settle();
        fleet.pass(0, ORDER_MS);
        fleet.settle();
        assert_eq!(shown(&fleet), both("old", "r1"), "{taken_in} were taken in");
        let index = &fleet.hosts[2].engine().index;
        let [first, second, link] = ["r1/index", "r1/pages/about", "current"].map(|path| {
            index.record(index.resolve(&rel(path)).unwrap().unwrap()).unwrap().unwrap().changed
        });
        assert!(
            first.max(second) <= link,
            "{taken_in} {leaves_unread}: {first:?} {second:?} {link:?}"
        );
    }
}

/// A walk may report a file again while it waits in the outbox.
#[test]
fn a_second_look_at_a_file_does_not_let_a_link_overtake_it() {
    let mut fleet = released();
    let tell = |fleet: &mut Fleet, path| {
        let look = fleet.see(0, &rel(path)).unwrap();
        fleet.tell(0, look);
    };
    for path in ["in-flight", "page"] {
        fleet.hosts[0].write(path, "text");
        tell(&mut fleet, path);
    }
    std::os::unix::fs::symlink("page", fleet.hosts[0].path("link")).unwrap();
    tell(&mut fleet, "link");
    tell(&mut fleet, "page");
    fleet.converge();
    let index = &fleet.hosts[2].engine().index;
    let [page, link] = ["page", "link"].map(|path| index.resolve(&rel(path)).unwrap().unwrap());
    assert!(page < link, "{page:?} {link:?}");
}

/// What was saved after a large file waits for it a second, a link to it longer.
#[test]
fn a_link_waits_longer_than_a_page() {
    let mut fleet = released();
    fleet.has_slow_offers = true;
    deploy(&mut fleet);
    fleet.pass(0, 1);
    let engine = fleet.hosts[0].engine();
    let page = engine.resolve_local(&rel("page")).unwrap().unwrap();
    assert!(engine.pending.is_queued(page) && !engine.pending.is_in_flight(page), "it waits");
    fleet.pass(0, ORDER_MS);
    fleet.settle();
    assert_eq!(shown(&fleet), both("new", "r0"));
    fleet.finish_offers(0);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(shown(&fleet), both("new", "r1"));
}

/// The same on a node that does not have the content yet.
#[test]
fn what_was_saved_first_is_placed_first() {
    let mut fleet = released();
    fleet.loses_contents = true;
    deploy(&mut fleet);
    fleet.pass(2, ORDER_MS);
    fleet.settle();
    assert_eq!(shown(&fleet), both("new", "r0"));
    fleet.loses_contents = false;
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(shown(&fleet), both("new", "r1"));
}

/// A link to what nobody can have is shown in the end.
#[test]
fn a_link_does_not_wait_for_ever() {
    let mut fleet = released();
    fleet.has_slow_offers = true;
    deploy(&mut fleet);
    fleet.settle();
    fleet.pass(0, WAIT_MS);
    fleet.settle();
    assert_eq!(shown(&fleet), both("new", "r1"));
}

/// A directory with a large file that is on its way is renamed: it does not move before that is there.
#[test]
fn a_directory_moves_after_what_is_in_it() {
    let mut fleet = released();
    fs::create_dir(fleet.hosts[0].path("new")).unwrap();
    share(&mut fleet, 0, "new/page", "text");
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("new/big", &pack());
    fleet.look(0);
    fs::rename(fleet.hosts[0].path("new"), fleet.hosts[0].path("app")).unwrap();
    fleet.look(0);
    fleet.pass(0, ORDER_MS);
    fleet.settle();
    assert!(!fleet.hosts[2].path("app").exists());
    fleet.finish_offers(0);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("app/big"), pack());
}

/// The old release goes once the link is turned, there and here: it leads somewhere at any moment.
#[test]
fn what_a_link_leads_to_is_deleted_after_it_is_turned() {
    for is_slow_out in [true, false] {
        let mut fleet = released();
        fs::create_dir(fleet.hosts[0].path("r0")).unwrap();
        share(&mut fleet, 0, "r0/page", "old");
        (fleet.has_slow_offers, fleet.loses_contents) = (is_slow_out, !is_slow_out);
        deploy(&mut fleet);
        fs::remove_dir_all(fleet.hosts[0].path("r0")).unwrap();
        fleet.look(0);
        fleet.settle();
        fleet.pass(2, ORDER_MS);
        fleet.pass(0, ORDER_MS);
        fleet.settle();
        assert_eq!(
            (shown(&fleet).1, fleet.hosts[2].read("current/page")),
            ("r0".into(), "old".into())
        );
        if is_slow_out {
            fleet.finish_offers(0);
        }
        fleet.loses_contents = false;
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        assert_eq!(shown(&fleet).1, "r1");
        assert!(!fleet.hosts[2].path("r0").exists());
    }
}

/// Source: P10. What a walk finds after a start it finds in no order; the link is turned in the log before what it led to is
/// deleted there.
#[test]
fn a_link_that_was_turned_while_the_daemon_was_down_is_turned_first() {
    let mut fleet = released();
    fs::create_dir(fleet.hosts[0].path("r0")).unwrap();
    share(&mut fleet, 0, "r0/page", "old");
    fleet.stop(0);
    fs::create_dir(fleet.hosts[0].path("r1")).unwrap();
    fleet.hosts[0].write("r1/page", "new");
    fs::remove_file(fleet.hosts[0].path("current")).unwrap();
    std::os::unix::fs::symlink("r1", fleet.hosts[0].path("current")).unwrap();
    fs::remove_dir_all(fleet.hosts[0].path("r0")).unwrap();
    fleet.start(0);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("current/page"), "new");
    let index = &fleet.hosts[2].engine().index;
    let changed = |path| {
        let id = index.resolve(&rel(path)).unwrap().unwrap();
        index.record(id).unwrap().unwrap().changed
    };
    let gone = index.history(&HistoryFilter::Path(&rel("r0/page")), None, 1).unwrap()[0].key.index;
    assert!(changed("r1/page") <= changed("current") && changed("current") <= gone);
}

/// The removal of `gone` waits for the rename, and has its entries looked at again at every tick.
#[test]
fn a_directory_that_is_renamed_into_a_deleted_one_waits_only_a_moment_for_a_swap() {
    let mut fleet = Fleet::new(2);
    for directory in ["old", "gone"] {
        fs::create_dir(fleet.hosts[0].path(directory)).unwrap();
    }
    share(&mut fleet, 0, "old/f", "text");
    fs::remove_dir(fleet.hosts[1].path("gone")).unwrap();
    fleet.look(1);
    fleet.settle_others(0);
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("large", &pack());
    fleet.look(0);
    fleet.answer_asks(0);
    fleet.pass(0, 2 * ORDER_MS);
    fs::rename(fleet.hosts[0].path("old"), fleet.hosts[0].path("gone/new")).unwrap();
    fleet.look(0);
    let mut ticks = 0;
    while fleet.hosts[0].engine().index.resolve(&rel("gone/new")).unwrap().is_none()
        && ticks < 2_500
    {
        fleet.commit(0);
        while fleet.deliver(0) {}
        fleet.answer_asks(0);
        fleet.pass(0, 100);
        ticks += 1;
    }
    assert!((4..20).contains(&ticks), "{ticks} ticks");
}

/// The rename waits for the large file, that file for the new rules, and the rules for the rename.
#[test]
fn an_ignore_file_does_not_wait_for_a_large_file_that_waits_for_it() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("site")).unwrap();
    share(&mut fleet, 0, "site/page", "text");
    fleet.has_slow_offers = true;
    fs::rename(fleet.hosts[0].path("site"), fleet.hosts[0].path("former")).unwrap();
    fs::create_dir_all(fleet.hosts[0].path("site/cache")).unwrap();
    fleet.hosts[0].write("site/cache/large", &pack());
    fleet.look(0);
    fleet.answer_asks(0);
    fs::rename(fleet.hosts[0].path("former"), fleet.hosts[0].path("site/former")).unwrap();
    fleet.hosts[0].write("site/.pickboxignore", "cache\n");
    fleet.look(0);
    fleet.finish_offers(0);
    fleet.settle();
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("site/.pickboxignore"), "cache\n");
    assert_eq!(fleet.hosts[1].read("site/former/page"), "text");
    assert!(!fleet.hosts[1].path("site/cache").exists());
}

/// The rules need their directory, and that needs the name of the one that they match.
#[test]
fn a_directory_moves_into_a_successor_whose_rules_match_it() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("site")).unwrap();
    share(&mut fleet, 0, "site/page", "former");
    fs::rename(fleet.hosts[0].path("site"), fleet.hosts[0].path("old")).unwrap();
    fs::create_dir(fleet.hosts[0].path("site")).unwrap();
    fs::rename(fleet.hosts[0].path("old"), fleet.hosts[0].path("site/old")).unwrap();
    fleet.hosts[0].write("site/.pickboxignore", "old\n");
    fleet.hosts[0].write("site/page", "new");
    fleet.look(0);
    fleet.settle();
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("site/.pickboxignore"), "old\n");
    assert_eq!(fleet.hosts[1].read("site/page"), "new");
    assert_eq!(fleet.hosts[0].read("site/old/page"), "former");
}
