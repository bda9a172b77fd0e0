//! The form of the pages that users read. `tests/system/manual` runs their examples, and `links.rs` follows their links.

use pickbox_tests::sources::{files, read};

/// The most words that may stand before the first example of a page of the reference.
const INTRODUCTION_WORDS_MAX: usize = 120;
/// The targets of the Makefile that users run. All others belong in `docs/internals`.
const USERS_TARGETS: [&str; 9] =
    ["build", "deb", "demo", "dist", "image", "install", "rpm", "stop", "test"];

/// A page without its comments, which only the tests read.
fn visible(page: &str) -> String {
    let text = read(page);
    let mut parts = text.split("<!--");
    let first = parts.next().unwrap_or_default();
    let others = parts.filter_map(|part| Some(part.split_once("-->")?.1));
    [first].into_iter().chain(others).collect()
}

#[test]
fn each_page_of_the_reference_begins_with_a_transcript() {
    let pages = files("docs/reference");
    assert!(pages.len() > 30, "{pages:?}");
    let begins_so = |page: &str| {
        visible(page).split_once("```console\n").is_some_and(|(introduction, _)| {
            introduction.split_whitespace().count() <= INTRODUCTION_WORDS_MAX
        })
    };
    let late: Vec<_> = pages.iter().filter(|page| !begins_so(page)).collect();
    assert!(late.is_empty(), "these do not begin with a command and its output: {late:?}");
}

#[test]
fn the_index_lists_each_page_of_the_reference() {
    let index = read("docs/README.md");
    for page in files("docs/reference") {
        let link = format!("]({})", page.trim_start_matches("docs/"));
        assert!(index.contains(&link), "docs/README.md lacks {page}");
    }
}

#[test]
fn users_are_told_only_of_their_own_make_targets() {
    let mut pages = [files("docs/guide"), files("docs/reference")].concat();
    pages.push("docs/troubleshooting.md".to_owned());
    let mut named = Vec::new();
    for page in pages {
        for command in visible(&page).split("`make ").skip(1) {
            let target = command.split([' ', '`']).next().unwrap_or_default();
            if !USERS_TARGETS.contains(&target) {
                named.push(format!("{page}: make {target}"));
            }
        }
    }
    assert!(named.is_empty(), "{}", named.join("\n"));
}
