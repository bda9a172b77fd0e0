//! The differences of two trees in the patch format of git (git-diff(1)), which patch(1) reads too.

use std::collections::{HashMap, HashSet};
use std::fmt::Write;

use pickbox_base::text::unified_diff::hunks;
use pickbox_support::terminal::is_misleading;
use pickbox_types::name::RelPath;
use pickbox_types::past::PastEntry;
use pickbox_types::record::{Body, FileId};

use super::changes::PathDifference;
use crate::shared::history::difference::EntryAt;

/// The part of a patch about one file or symlink. It has at least one side.
#[derive(Clone, Copy, Debug)]
pub(super) struct PatchSection<'a> {
    pub(super) before: Option<EntryAt<'a>>,
    pub(super) after: Option<EntryAt<'a>>,
}

/// The sections for these paths. A file counts as renamed only from a path that is free now to one that was free,
/// so the sections do not depend on each other.
pub(super) fn sections(paths: &[PathDifference]) -> Vec<PatchSection<'_>> {
    let is_file = |entry: &PastEntry| matches!(entry.body, Body::File { .. });
    let vacated: HashMap<FileId, EntryAt<'_>> = paths
        .iter()
        .filter(|it| it.after.is_none())
        .filter_map(|it| {
            it.before.as_ref().filter(|it| is_file(it)).map(|entry| (entry.id, (&it.path, entry)))
        })
        .collect();
    let is_moved = |it: &&PastEntry| is_file(it) && vacated.contains_key(&it.id);
    let arrived = paths.iter().filter(|it| it.before.is_none()).filter_map(|it| it.after.as_ref());
    let moved: HashSet<FileId> = arrived.filter(is_moved).map(|it| it.id).collect();
    let mut all = Vec::new();
    for PathDifference { path, before, after } in paths {
        let [before, after] = [before, after]
            .map(|side| side.as_ref().filter(|it| it.body != Body::Directory).map(|it| (path, it)));
        match (before, after) {
            (Some((_, old)), None) if moved.contains(&old.id) => {}
            (None, Some((_, new))) if moved.contains(&new.id) => {
                all.push(PatchSection { before: vacated.get(&new.id).copied(), after });
            }
            (Some((_, old)), Some((_, new))) if old.body == new.body && mode(old) == mode(new) => {}
            (Some((_, old)), Some((_, new))) if is_file(old) && is_file(new) => {
                all.push(PatchSection { before, after });
            }
            _ => {
                all.extend(before.map(|_| PatchSection { before, after: None }));
                all.extend(after.map(|_| PatchSection { before: None, after }));
            }
        }
    }
    all
}

fn mode(entry: &PastEntry) -> String {
    match entry.body {
        Body::Symlink { .. } => "120000".to_owned(),
        _ => format!("100{:03o}", entry.attributes.mode & 0o777),
    }
}

impl PatchSection<'_> {
    /// The path now, or the last one.
    pub(super) fn path(&self) -> RelPath {
        self.after.or(self.before).map_or_default(|(path, _)| path.clone())
    }

    /// Whether the two sides have different bytes.
    pub(super) fn changes_content(&self) -> bool {
        self.before.map(|(_, it)| &it.body) != self.after.map(|(_, it)| &it.body)
    }

    /// The section without the content: only a rename or a change of mode, if there is one.
    pub(super) fn without_text(&self) -> String {
        match self.before.zip(self.after) {
            Some((old, new)) if old.0 != new.0 || mode(old.1) != mode(new.1) => self.header(),
            _ => String::new(),
        }
    }

    /// The whole section, for these texts. That of a missing side is empty.
    pub(super) fn with_text(&self, old: &str, new: &str) -> String {
        let header = self.header();
        if old == new {
            // Only git's hash of the empty file tells patch(1) that one is created or deleted.
            let (old, new) =
                if self.before.is_none() { ("0000000", "e69de29") } else { ("e69de29", "0000000") };
            return format!("{header}index {old}..{new}\n");
        }
        let [from, to] = [("a/", self.before), ("b/", self.after)].map(|(prefix, side)| {
            side.map_or("/dev/null".to_owned(), |(path, _)| quoted(prefix, path))
        });
        format!("{header}--- {from}\n+++ {to}\n{}", hunks(old, new))
    }

    fn header(&self) -> String {
        let to = self.path();
        let from = self.before.map_or(&to, |(path, _)| path);
        let modes = match [self.before, self.after].map(|side| side.map(|(_, entry)| mode(entry))) {
            [None, Some(new)] => format!("new file mode {new}\n"),
            [Some(old), None] => format!("deleted file mode {old}\n"),
            [Some(old), Some(new)] if old != new => format!("old mode {old}\nnew mode {new}\n"),
            _ => String::new(),
        };
        let rename = if *from == to {
            String::new()
        } else {
            format!("rename from {}\nrename to {}\n", quoted("", from), quoted("", &to))
        };
        format!("diff --git {} {}\n{modes}{rename}", quoted("a/", from), quoted("b/", &to))
    }
}

/// A path as it is, or as a string of C if it has a space or anything else that could be misread.
fn quoted(prefix: &str, path: &RelPath) -> String {
    let is_special = |char: char| is_misleading(char) || " \"\\".contains(char);
    match std::str::from_utf8(path.as_bytes()) {
        Ok(text) if !text.contains(is_special) => format!("{prefix}{text}"),
        _ => {
            let mut text = format!("\"{prefix}");
            for &byte in path.as_bytes() {
                if matches!(byte, b' '..=b'~') && !b"\"\\".contains(&byte) {
                    text.push(char::from(byte));
                } else {
                    // Writing to a String cannot fail.
                    let _ = write!(text, "\\{byte:03o}");
                }
            }
            text + "\""
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_add_lines_to_a_patch() {
        let of = |bytes: &[u8]| quoted("a/", &RelPath::new(bytes).unwrap());
        assert_eq!(of("d/café".as_bytes()), "a/d/café");
        assert_eq!(of(b"x y\n\"\xe9"), "\"a/x y\\012\\042\\351\"");
    }
}
