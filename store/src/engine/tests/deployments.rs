//! What deployment tools do: swap directories, publish an index, prune releases, and empty caches behind a flag.

mod flags;
mod order;
mod swaps;
mod times;

use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::RuleChange;

use super::fleet::Fleet;

fn set_rule(fleet: &mut Fleet, pattern: &str, assignment: &str) {
    let change =
        RuleChange::Set(Pattern::parse(pattern).unwrap(), vec![assignment.parse().unwrap()]);
    let answer = fleet.ask(0, Query::ChangeRules(change));
    assert!(matches!(answer, Answer::Committed(_)), "{answer:?}");
}

fn mkdir(fleet: &Fleet, at: usize, path: &str) {
    std::fs::create_dir_all(fleet.hosts[at].path(path)).unwrap();
}

fn paths(fleet: &Fleet, at: usize) -> Vec<String> {
    fleet.hosts[at].tree().into_keys().collect()
}
