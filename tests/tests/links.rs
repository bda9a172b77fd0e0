//! The links between the documents lead somewhere.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use pickbox_tests::sources::{ROOMS, files, read, root};

/// All pages of the repository.
fn pages() -> Vec<PathBuf> {
    let paths = files("").into_iter().map(|path| root().join(path));
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect()
}

/// What a heading is called in a link: GitHub's rule.
fn anchor(heading: &str) -> String {
    let kept = |c: &char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
    heading.trim().to_lowercase().chars().filter(kept).collect::<String>().replace(' ', "-")
}

/// The places within a page that links may name.
fn anchors(text: &str) -> BTreeSet<String> {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    let headings = headings.map(|line| anchor(line.trim_start_matches('#')));
    let named = text.split("<a id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    headings.chain(named.map(ToOwned::to_owned)).collect()
}

/// The targets of links to files: `](TARGET)`.
fn targets(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://") && !target.contains(char::is_whitespace))
}

/// The pages that a source names, such as `docs/reference/hosts.md#cloning-a-host`.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "/-_.#".contains(c);
    let words = text.split(move |c| !is_in_name(c)).map(|word| word.trim_end_matches('.'));
    let words = words.map(|word| word.trim_start_matches("/usr/share/doc/pickbox/"));
    words.filter(|word| word.starts_with("docs/") && word.contains(".md"))
}

/// Whether `target` is there, seen from the page `from`.
fn leads_somewhere(from: &Path, target: &str) -> bool {
    let (file, place) = target.split_once('#').unwrap_or((target, ""));
    let file = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };
    file.exists()
        && (place.is_empty() || anchors(&fs::read_to_string(&file).unwrap()).contains(place))
}

#[test]
fn every_link_between_pages_leads_somewhere() {
    let (mut dead, mut count) = (Vec::new(), 0);
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        for target in targets(&text) {
            count += 1;
            if !leads_somewhere(&page, target) {
                dead.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(dead.is_empty(), "{}", dead.join("\n"));
    assert!(count > 50, "{count} links: are these all pages?");
}

#[test]
fn every_page_that_a_program_or_a_package_names_is_there() {
    let top = root().join("README.md");
    let sources = ROOMS.iter().flat_map(|room| files(&format!("{room}/src")));
    let (mut dead, mut count) = (Vec::new(), 0);
    for source in sources.chain(files("packaging")).chain(files("examples")) {
        for page in named_pages(&read(&source)) {
            count += 1;
            if !leads_somewhere(&top, page) {
                dead.push(format!("{source}: {page}"));
            }
        }
    }
    assert!(dead.is_empty(), "{}", dead.join("\n"));
    assert!(count > 20, "{count} pages are named: are these all sources?");
}
