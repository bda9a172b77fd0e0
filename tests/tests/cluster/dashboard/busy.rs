//! The latest changes and the timeline while some files change all the time.

use pickbox_tests::cluster::{Browser, Cluster, env_number};
use pickbox_tests::needs::lacks;
use serde_json::json;

use super::{HOLD, assert_unharmed, await_texts, cluster, confirm, open, press, put};

/// One version of two files on node1, and of a third on node2.
fn churn(cluster: &Cluster, round: usize) {
    put(cluster, 0, ["a.db", "b.db"], &round.to_string());
    put(cluster, 1, ["c.log"], &round.to_string());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_quiet_edit_is_seen_and_undone_behind_many_versions_of_other_files() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    // More than one page of changes.
    let rounds = env_number("VERSIONS", 250);
    put(&cluster, 0, ["page"], "good");
    churn(&cluster, 0);
    put(&cluster, 2, ["page"], "bad");
    (1..rounds).for_each(|round| churn(&cluster, round));
    cluster.await_converged();
    let browser = open(port);
    let await_versions = |count: usize| {
        browser.await_that(&format!(
            "document.body.innerText.replaceAll(',', '').match(/\\b{count} versions since/g)?.length === 3"
        ));
    };
    await_texts(&browser, "#changes td.name", &["c.log", "b.db", "a.db", "page"]);
    await_versions(rounds);
    churn(&cluster, rounds);
    await_versions(rounds + 1);

    press(&browser, "Timeline");
    await_texts(&browser, ".timeline .lines a", &["c.log", "b.db", "a.db", "page", "page"]);
    await_versions(rounds + 1);
    let _ = browser.run("document.querySelectorAll('.timeline button')[2].click()");
    browser.await_text("1 item will be restored");
    churn(&cluster, rounds + 1);
    confirm(&browser, "Undo");
    cluster.await_content("page", "good");
    cluster.await_content("a.db", (rounds + 1).to_string());
    assert_unharmed(&browser);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_undo_of_a_row_takes_back_its_versions() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    put(&cluster, 0, ["page"], "good");
    (0..8).for_each(|round| put(&cluster, 1, ["page"], &round.to_string()));
    cluster.await_converged();
    let browser = open(port);
    press(&browser, "Timeline");
    await_texts(&browser, ".timeline h2", &["node2 changed 1 item", "node1 changed 1 item"]);
    press(&browser, "Undo");
    browser.await_text("Undo 8 changes by node2");
    confirm(&browser, "Undo");
    cluster.await_content("page", "good");
}

/// Groups a history, whose entries are each a time in seconds, a host and paths.
const GROUPS_OF: &str = "
    const { ChangeGroups } = await import('/groups.js');
    const changesOf = (entries) => entries.flatMap(([seconds, node_id, ...paths], at) =>
        paths.map((path) => ({ index: at + 1, wall_ms: seconds * 1000, node_id, path }))).reverse();
    const groupsOf = (entries, foldsBusyFiles = true) => {
        const history = new ChangeGroups([], { foldsBusyFiles });
        changesOf(entries).forEach((change) => history.add(change));
        return history.groups({ hasOlder: false });
    };
    const times = (count, entry) => Array.from({ length: count }, (_, at) => entry(at));
";

/// The seeds of random histories in which a change has no row, or an undo would reach the last version of a file
/// that its group does not show.
const FAILING_SEEDS: &str = "
    return times(500, (at) => at + 1).filter((seed) => {
        const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
        let seconds = 0;
        const entries = times(60, () => [
            seconds += below(40) ? [0, 1, 4, 11][below(4)] : 4000,
            below(4) ? 'one' : 'two',
            ...new Set(times(1 + below(3), () => (below(6) ? `busy${below(3)}` : `quiet${below(20)}`))),
        ]);
        const [all, groups] = [changesOf(entries), groupsOf(entries)];
        const rowsOf = (group) => [...group.rows.values()];
        const isLast = (change) => all.find((it) => it.path === change.path) === change;
        const reachesFurther = (group) => all.some((it) => it.node_id === group.newest.node_id
            && group.oldest.index <= it.index && it.index <= group.newest.index
            && isLast(it) && !rowsOf(group).some((row) => row.newest.path === it.path));
        return groups.flatMap(rowsOf).reduce((sum, row) => sum + row.count, 0) !== all.length
            || groups.some(reachesFurther);
    });
";

fn with_groups(browser: &Browser, script: &str) -> serde_json::Value {
    browser.run(&format!("return (async () => {{ {GROUPS_OF} {script} }})()"))
}

/// Histories that would take hours on a cluster.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn busy_files_neither_split_nor_join_the_groups_of_other_changes() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (_cluster, port) = cluster(HOLD);
    let browser = open(port);
    for (history, wanted) in [
        ("times(900, (at) => [at * 60, 'one', 'db'])", "900-900 db*900"),
        ("times(900, (at) => [at, 'one', `db${at % 3}`])", "1-900 db2*300 db1*300 db0*300"),
        (
            "times(9000, (at) => [at, 'one', ...(at === 99 ? ['page'] : []), 'db'])",
            "101-9000 db*9000; 100-100 page*1",
        ),
        (
            "times(20, (at) => (at === 3 || at === 5 ? [at, 'two', `f${at}`] : [at, 'one', 'db']))",
            "1-20 db*18; 4-6 f5*1 f3*1",
        ),
        ("times(3, (at) => [at * 60, 'one', 'f'])", "3-3 f*1; 2-2 f*1; 1-1 f*1"),
        ("times(6, (at) => [at ? 86400 : 0, 'one', 'f'])", "2-6 f*5; 1-1 f*1"),
        ("times(6, (at) => [at < 3 ? 0 : 60, 'one', 'f']), false", "4-6 f*3; 1-3 f*3"),
    ] {
        let script = format!(
            "return groupsOf({history}).map((it) => [`${{it.oldest.index}}-${{it.newest.index}}`,
                ...[...it.rows.values()].map((row) => `${{row.newest.path}}*${{row.count}}`)].join(' ')).join('; ')"
        );
        assert_eq!(with_groups(&browser, &script), wanted, "{history}");
    }
    assert_eq!(with_groups(&browser, FAILING_SEEDS), json!([]));
}
