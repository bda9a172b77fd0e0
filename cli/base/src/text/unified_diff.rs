//! The differences of two texts, line by line.

use std::fmt::Write;
use std::time::Duration;

use pickbox_support::clock;
use similar::{Algorithm, DiffOp, DiffTag, capture_diff_slices_deadline, group_diff_ops};

/// Unchanged lines around a change.
const CONTEXT_LINES: usize = 3;
/// How long the shortest difference of one file is searched for. After that it is longer than necessary.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// The unified diff of two texts. Only a newline ends a line, as for patch(1); the library's own splitting would
/// end one at a carriage return too.
pub fn hunks(old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let deadline = Some(clock::now() + SEARCH_TIME);
    let steps = capture_diff_slices_deadline(Algorithm::Myers, &old, &new, deadline);
    let mut text = String::new();
    for hunk in group_diff_ops(steps, CONTEXT_LINES) {
        let (from, to) = (span(&hunk, DiffOp::old_range), span(&hunk, DiffOp::new_range));
        // Writing to a String cannot fail.
        let _ = writeln!(text, "@@ -{from} +{to} @@");
        for (tag, old_lines, new_lines) in hunk.iter().map(DiffOp::as_tag_tuple) {
            let (old_lines, new_lines) = (old.get(old_lines), new.get(new_lines));
            let parts = match tag {
                DiffTag::Equal => [(' ', old_lines), (' ', None)],
                _ => [('-', old_lines), ('+', new_lines)],
            };
            for (sign, lines) in parts {
                for line in lines.unwrap_or_default() {
                    let end =
                        if line.ends_with('\n') { "" } else { "\n\\ No newline at end of file\n" };
                    let _ = write!(text, "{sign}{line}{end}");
                }
            }
        }
    }
    text
}

/// `START,COUNT` of the lines of one side of a hunk.
fn span(hunk: &[DiffOp], side: fn(&DiffOp) -> std::ops::Range<usize>) -> String {
    let ranges = || hunk.iter().map(side).filter(|range| !range.is_empty());
    // A hunk has context, so a side without lines is an empty file.
    let start = ranges().next().map_or(0, |range| range.start + 1);
    format!("{start},{}", ranges().map(|range| range.len()).sum::<usize>())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Applies hunks exactly where they say, and checks their counts.
    fn apply(old: &str, hunks: &str) -> String {
        let (old, mut new, mut at) = (old.split_inclusive('\n').collect::<Vec<_>>(), Vec::new(), 0);
        for hunk in hunks.split("@@ -").skip(1) {
            let (head, body) = hunk.split_once(" @@\n").unwrap();
            let head: Vec<usize> = head.split([',', ' ']).map(|it| it.parse().unwrap()).collect();
            let (old_start, new_start) = (head[0].saturating_sub(1), head[2].saturating_sub(1));
            new.extend(old[at..old_start].iter().map(ToString::to_string));
            at = old_start;
            assert_eq!(new.len(), new_start);
            for line in
                body.replace("\n\\ No newline at end of file\n", "$\n").split_inclusive('\n')
            {
                let text = line[1..].replace("$\n", "");
                if !line.starts_with('+') {
                    assert_eq!(old[at], text);
                    at += 1;
                }
                if !line.starts_with('-') {
                    new.push(text);
                }
            }
            assert_eq!((at - old_start, new.len() - new_start), (head[1], head[3]));
        }
        new.concat() + &old[at..].concat()
    }

    proptest! {
        #[test]
        fn hunks_turn_the_old_text_into_the_new_one(
            parts in prop::collection::vec(("[ab\r\n\n]{0,6}", "[ab\n]{0,6}", "([ab]\n){0,10}"), 0..4),
        ) {
            let old: String = parts.iter().flat_map(|(old, _, same)| [old.as_str(), same]).collect();
            let new: String = parts.iter().flat_map(|(_, new, same)| [new.as_str(), same]).collect();
            prop_assert_eq!(apply(&old, &hunks(&old, &new)), new);
        }
    }
}
