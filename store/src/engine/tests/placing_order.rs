//! The order of placing, over three pictures that have nothing to do with each other: a tree that all
//! had, what the log made of it since, and what users made of the folder meanwhile without anybody
//! telling. The technique is the planner check that Dropbox described for its sync engine ("Testing
//! sync at Dropbox", 2020), which shrinks what fails.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;

use pickbox_types::content_id::ContentId;
use proptest::prelude::*;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::fleet::{Fleet, end};

/// One thing that a user does at one path or two.
#[derive(Clone, Copy, Debug)]
enum Deed {
    Write,
    Directory,
    Link,
    Delete,
    Rename,
    Exchange,
}

type Step = (Deed, String, String);

/// What all have before anything else: enough for most steps to meet something.
const SEED: [&str; 8] = ["a/a/a", "a/a/b", "a/b/c", "a/c", "b/a/a", "b/b", "b/c/a", "c"];

fn a_path() -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(vec!["a", "b", "c"]), 1..4)
        .prop_map(|names| names.join("/"))
}

fn steps(most: usize) -> impl Strategy<Value = Vec<Step>> {
    let deed = prop_oneof![
        3 => Just(Deed::Write),
        1 => Just(Deed::Directory),
        1 => Just(Deed::Link),
        1 => Just(Deed::Delete),
        5 => Just(Deed::Rename),
        5 => Just(Deed::Exchange),
    ];
    prop::collection::vec((deed, a_path(), a_path()), 0..most)
}

/// Contents that somebody wrote and nobody destroyed.
#[derive(Default)]
struct Kept {
    contents: BTreeSet<ContentId>,
    written: u64,
}

impl Kept {
    /// Does what can be done of the steps.
    fn act(&mut self, fleet: &Fleet, at: usize, steps: &[Step]) {
        for (deed, one, two) in steps {
            let (from, to) = (fleet.hosts[at].path(one), fleet.hosts[at].path(two));
            match deed {
                Deed::Write if !from.is_symlink() && !from.is_dir() => {
                    self.written += 1;
                    // Every fifth is brought to the others before its change.
                    let large = if self.written.is_multiple_of(5) { 40_000 } else { 1 };
                    let text = format!("text {} {}", self.written, "x".repeat(large));
                    end(&mut self.contents, &from);
                    if fs::write(&from, &text).is_ok() {
                        self.contents.insert(ContentId::of(text.as_bytes()));
                    }
                }
                Deed::Directory => drop(fs::create_dir_all(&from)),
                Deed::Link => drop(symlink(two, &from)),
                Deed::Delete if from.is_dir() && !from.is_symlink() => {
                    end(&mut self.contents, &from);
                    fs::remove_dir_all(&from).unwrap();
                }
                Deed::Delete => {
                    end(&mut self.contents, &from);
                    let _ = fs::remove_file(&from);
                }
                Deed::Rename if from != to && !to.is_dir() && from.symlink_metadata().is_ok() => {
                    end(&mut self.contents, &to);
                    let _ = fs::rename(&from, &to);
                }
                Deed::Rename if from != to => drop(fs::rename(&from, &to)),
                Deed::Exchange => {
                    let _ = renameat_with(CWD, &from, CWD, &to, RenameFlags::EXCHANGE);
                }
                Deed::Write | Deed::Rename => {}
            }
        }
    }

    fn assert_found(&self, fleet: &Fleet) {
        for content in &self.contents {
            assert!(fleet.find_bytes(*content).is_some(), "a content is gone: {content}");
        }
    }
}

/// Two hosts that have the same tree, and what was written into it.
fn equal(first: &[Step]) -> (Fleet, Kept) {
    let (mut fleet, mut kept) = (Fleet::new(2), Kept::default());
    for path in SEED {
        fs::create_dir_all(fleet.hosts[0].path(path).parent().unwrap()).unwrap();
        kept.act(&fleet, 0, &[(Deed::Write, path.to_owned(), String::new())]);
    }
    kept.act(&fleet, 0, first);
    fleet.converge();
    fleet.assert_same();
    (fleet, kept)
}

/// Brings what a host's user did into the log, without the other hearing of it.
fn commit_alone(fleet: &mut Fleet, at: usize) {
    for _ in 0..4 {
        fleet.look(at);
        fleet.settle_others(1 - at);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: std::env::var("PROPTEST_CASES").ok().and_then(|it| it.parse().ok()).unwrap_or(48),
        max_shrink_iters: 400,
        ..ProptestConfig::default()
    })]

    /// Nobody touches the folder: what the log made of the tree is placed without one word to the log, each
    /// thing once, in whatever order its names have to become free.
    #[test]
    fn placing_comes_to_an_end_and_proposes_nothing(first in steps(8), then in steps(12)) {
        let (mut fleet, mut kept) = equal(&first);
        kept.act(&fleet, 0, &then);
        commit_alone(&mut fleet, 0);
        let (entries, before) = (fleet.log_len(), fleet.hosts[1].engine().inbound.placed_count);
        fleet.settle();
        prop_assert_eq!(fleet.hosts[0].tree(), fleet.hosts[1].tree());
        prop_assert_eq!(fleet.log_len(), entries, "the folder was nobody's but ours");
        let (placed, things) =
            (fleet.hosts[1].engine().inbound.placed_count - before, fleet.hosts[1].tree().len());
        prop_assert!(placed <= u64::try_from(things).unwrap(), "{placed} of {things}");
        fleet.converge();
        fleet.assert_same();
        kept.assert_found(&fleet);
    }

    /// Users changed the folder behind everybody's back: all is equal in the end, and nothing is lost.
    #[test]
    fn placing_into_a_folder_that_changed_unseen_loses_nothing(
        first in steps(8),
        then in steps(12),
        meanwhile in steps(12),
    ) {
        let (mut fleet, mut kept) = equal(&first);
        kept.act(&fleet, 0, &then);
        commit_alone(&mut fleet, 0);
        kept.act(&fleet, 1, &meanwhile);
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        kept.assert_found(&fleet);
    }
}
