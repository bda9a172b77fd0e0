//! The rules `hold=never` that would let the next changes pass that are like those of a hold.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::ignored::line_for;
use pickbox_types::name::RelPath;

/// A hold that needs more rules than this is no routine.
const PATTERNS_MAX: usize = 4;
/// The shortest name that may be the hash of a commit.
const HASH_DIGITS_MIN: usize = 7;

/// Patterns that cover these files and their successors, and little else; none if that would take most of the folder. A
/// directory that `is_gone` may be one of a series, like a release.
pub(crate) fn patterns(files: &[RelPath], is_gone: impl Fn(&RelPath) -> bool) -> Vec<String> {
    let (mut directories, mut patterns) = (BTreeSet::new(), BTreeSet::new());
    for file in files {
        match file.split() {
            Some((directory, _)) if !directory.is_root() => drop(directories.insert(directory)),
            _ => patterns.extend(line_for(file).as_deref().map(with_any_numbers)),
        }
    }
    let tops = branches(directories, 0);
    if tops.len() + patterns.len() > PATTERNS_MAX {
        return Vec::new();
    }
    for directory in tops.into_iter().flat_map(few_above) {
        let upwards = std::iter::successors(Some(directory.clone()), |it| Some(it.split()?.0));
        patterns.extend(match upwards.take_while(|it| !it.is_root() && is_gone(it)).last() {
            Some(gone) => series_of(&gone),
            None => line_for(&directory),
        });
    }
    patterns.into_iter().collect()
}

/// Groups directories by their name at a depth.
fn branches(directories: BTreeSet<RelPath>, depth: usize) -> Vec<BTreeSet<RelPath>> {
    let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
    for directory in directories {
        let name = directory.names().nth(depth);
        groups.entry(name).or_default().insert(directory);
    }
    groups.into_values().collect()
}

/// At most [`PATTERNS_MAX`] directories, as deep as possible, that all of these are at or below.
fn few_above(directories: BTreeSet<RelPath>) -> Vec<RelPath> {
    let common = RelPath::common_to(&directories);
    if directories.contains(&common) {
        return vec![common];
    }
    let branches = branches(directories, common.names().count());
    if branches.len() > PATTERNS_MAX {
        return vec![common];
    }
    let whole = branches.iter().map(RelPath::common_to).collect();
    let deeper: Vec<_> = branches.into_iter().flat_map(few_above).collect();
    if deeper.len() <= PATTERNS_MAX { deeper } else { whole }
}

/// The pattern for a directory, and for its neighbours with another number or hash.
fn series_of(path: &RelPath) -> Option<String> {
    let line = line_for(path)?;
    let (above, name) = line.rsplit_once('/')?;
    let is_digit = |it: char| it.is_ascii_digit();
    let Some((before, _)) = name.split_once(is_digit) else { return Some(line) };
    let stem = before.trim_end_matches(char::is_alphabetic);
    let word: String =
        name.strip_prefix(stem)?.chars().take_while(char::is_ascii_hexdigit).collect();
    Some(if word.len() >= HASH_DIGITS_MIN && !word.chars().all(is_digit) {
        format!("{above}/{stem}{}*", "[0-9a-f]".repeat(HASH_DIGITS_MIN))
    } else {
        format!("{above}/{before}[0-9]*")
    })
}

/// `db-2027-01-31.sql` becomes `db-[0-9]*.sql`.
fn with_any_numbers(line: &str) -> String {
    let is_digit = |it: char| it.is_ascii_digit();
    match line.split_once(is_digit).zip(line.rsplit_once(is_digit)) {
        Some(((before, _), (_, after))) => format!("{before}[0-9]*{after}"),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_patterns_cover_the_next_files_of_a_series() {
        for (files, expected) in [
            ("var/sessions/a var/sessions/b", "/var/sessions"),
            ("app/releases/gone1/lib/a app/releases/gone1/lib/b", "/app/releases/gone[0-9]*"),
            ("c/1/x c/2/x c/3/x c/4/x c/5/x dumps/1.sql", "/c /dumps"),
            ("site/c/1/x site/c/2/x site/c/3/x site/c/4/x site/tmp/x", "/site/c /site/tmp"),
            ("site/gone/a/x site/gone/b/x", "/site/gone"),
            ("db-2027-01-30.sql db-2027-01-31.sql", "/db-[0-9]*.sql"),
            ("r/gone-20270101-ab3f/a", "/r/gone-[0-9]*"),
            ("r/gone-ab3f09c/a", &format!("/r/gone-{}*", "[0-9a-f]".repeat(7))),
            ("gone7/a", "/gone[0-9]*"),
            ("a/x b/x c/x d/x e", ""),
        ] {
            let files: Vec<_> = files.split(' ').map(|it| RelPath::new(it).unwrap()).collect();
            assert_eq!(patterns(&files, |it| it.to_string().contains("gone")).join(" "), expected);
        }
    }
}
