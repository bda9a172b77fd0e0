//! The rules `hold=never` that would let the next changes pass that are like those of a hold.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_store::ignored::line_for;
use pickbox_store::name::RelPath;

/// A hold that needs more rules than this is no routine.
const PATTERNS_MAX: usize = 4;

/// Patterns that cover these files and their successors; none if that would take most of the folder. A directory that
/// `is_gone` is one of a series, like a release, so the pattern is for the one above it.
pub(super) fn patterns(files: &[RelPath], is_gone: impl Fn(&RelPath) -> bool) -> Vec<String> {
    let (mut by_top, mut patterns) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
    for file in files {
        let Some((directory, _)) = file.split() else { continue };
        let top = directory.names().next();
        match top {
            Some(top) => by_top.entry(top).or_default().push(directory),
            None => patterns.extend(line_for(file).as_deref().map(with_any_numbers)),
        }
    }
    if by_top.len() + patterns.len() > PATTERNS_MAX {
        return Vec::new();
    }
    for directories in by_top.values() {
        let mut common = RelPath::common_to(directories);
        while let Some((above, _)) = common.split()
            && !above.is_root()
            && is_gone(&common)
        {
            common = above;
        }
        let line = line_for(&common);
        patterns.extend(line.map(|it| if is_gone(&common) { with_any_numbers(&it) } else { it }));
    }
    patterns.into_iter().collect()
}

/// At the top of the folder no directory sets a series apart: `/db-2027-01-31.sql` becomes `/db-[0-9]*.sql`.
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
            ("app/releases/gone1/lib/a app/releases/gone1/lib/b", "/app/releases"),
            ("cache/a/x cache/b/x dumps/1.sql", "/cache /dumps"),
            ("db-2027-01-30.sql db-2027-01-31.sql", "/db-[0-9]*.sql"),
            ("gone7/a", "/gone[0-9]*"),
            ("a/x b/x c/x d/x e", ""),
        ] {
            let files: Vec<_> = files.split(' ').map(|it| RelPath::new(it).unwrap()).collect();
            assert_eq!(patterns(&files, |it| it.to_string().contains("gone")).join(" "), expected);
        }
    }
}
