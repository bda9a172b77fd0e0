//! Files that stay ignored although their rule is gone, until the admin releases or keeps them.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_support::terminal::shell_word;
use serde::{Deserialize, Serialize};

use crate::ignored::RuleRef;
use crate::json_path;
use crate::name::RelPath;
use crate::pattern::Pattern;
use crate::rules::{Assignment, RuleSet, Unignoring};

/// Lost rules that one node reports.
pub const GROUPS_MAX: usize = 8;
/// Files that are named for each.
const NAMED_MAX: usize = 3;
/// Bytes of the paths that say where they are.
const WITHIN_BYTES_MAX: usize = 2_048;

/// The files on one host that one lost rule ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreleasedFiles {
    /// Some of them, as text.
    pub paths: Vec<String>,
    /// Their number.
    pub count: u64,
    /// Their paths, or those of directories above them if they are many, [as text](json_path). None stands for the
    /// whole folder. The last group of a report also covers the files of further rules.
    pub within: Vec<String>,
    /// Patterns for `unignore=always`: that of the lost rule, or else one for each named file.
    pub release: Vec<String>,
    /// The same for `unignore=never`. There are none if the cluster has other files at these paths.
    pub keep: Vec<String>,
}

/// An entry that a host ignores without a rule.
#[derive(Clone, Debug)]
pub struct PinnedEntry {
    /// Where it is.
    pub path: RelPath,
    /// Whether it is a directory.
    pub is_directory: bool,
}

impl PinnedEntry {
    fn is_covered_by(&self, pattern: &Pattern) -> bool {
        let names: Vec<_> = self.path.as_bytes().split(|byte| *byte == b'/').collect();
        pattern.covers(&names, self.is_directory)
    }
}

/// All such entries of one host.
#[derive(Debug, Default)]
pub struct PinnedEntries {
    /// Those that await a decision, by the pattern of their lost rule.
    undecided: BTreeMap<String, Vec<PinnedEntry>>,
    in_the_way: Vec<PinnedEntry>,
    others: Vec<PinnedEntry>,
}

impl PinnedEntries {
    /// Adds one that has lost this rule, and awaits a decision.
    pub fn add_undecided(&mut self, rule: &RuleRef, entry: PinnedEntry) {
        // An empty text is no pattern, so each file is named by itself.
        let lost = if rule.is_presumed() { String::new() } else { from_the_top(rule) };
        self.undecided.entry(lost).or_default().push(entry);
    }

    /// Adds one that awaits a decision although the cluster has its path, so that no rule can keep it.
    pub fn add_in_the_way(&mut self, entry: PinnedEntry) {
        self.in_the_way.push(entry);
    }

    /// Adds one that is no problem, and that no advice may release.
    pub fn add_other(&mut self, entry: PinnedEntry) {
        self.others.push(entry);
    }

    /// Describes those that await a decision, in at most [`GROUPS_MAX`] groups.
    #[must_use]
    pub fn report(&self, rules: &RuleSet) -> Vec<UnreleasedFiles> {
        let mut groups = Vec::new();
        if !self.in_the_way.is_empty() {
            let group = self.group("", &self.in_the_way, rules);
            groups.push(UnreleasedFiles { keep: Vec::new(), ..group });
        }
        let room = GROUPS_MAX - groups.len();
        let first = self.undecided.iter().take(room);
        groups.extend(first.map(|(lost, entries)| self.group(lost, entries, rules)));
        if let Some(last) = groups.get_mut(GROUPS_MAX - 1) {
            last.within = covering(&self.undecided.values().skip(room - 1).flatten());
        }
        groups
    }

    fn group(&self, lost: &str, entries: &[PinnedEntry], rules: &RuleSet) -> UnreleasedFiles {
        let named = || entries.iter().take(NAMED_MAX).map(|it| &it.path);
        let shared = Pattern::parse(lost)
            .ok()
            .filter(|pattern| entries.iter().all(|it| it.is_covered_by(pattern)));
        // The newest rule wins, so a wide one would also release what the admin has kept on any host.
        let is_harmless = |pattern: &Pattern| {
            !rules.has(&Assignment::Unignore(Unignoring::Never))
                && !self.others.iter().any(|it| it.is_covered_by(pattern))
        };
        let patterns =
            |is_shared| if is_shared { vec![lost.to_owned()] } else { named().map(only).collect() };
        UnreleasedFiles {
            paths: named().map(ToString::to_string).collect(),
            count: u64::try_from(entries.len()).unwrap_or(u64::MAX),
            within: covering(&entries.iter()),
            release: patterns(
                entries.len() > NAMED_MAX && shared.as_ref().is_some_and(is_harmless),
            ),
            keep: patterns(entries.len() > 1 && shared.is_some()),
        }
    }
}

impl UnreleasedFiles {
    /// Whether some of them may be at, below or above a path.
    #[must_use]
    pub fn concerns(&self, path: &RelPath) -> bool {
        let decoded = |text: &String| RelPath::new(json_path::decode(text)?).ok();
        self.within.is_empty()
            || self.within.iter().any(|it| decoded(it).is_none_or(|it| it.overlaps(path)))
    }

    /// Names them, and the commands that decide about them.
    #[must_use]
    pub fn sentence(&self, node: &str) -> String {
        let more = match self.count.saturating_sub(self.paths.len().try_into().unwrap_or(0)) {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let command = |patterns: &[String], value| {
            let all = patterns
                .iter()
                .map(|it| format!("pickbox rule set {} unignore={value}", shell_word(it)));
            all.collect::<Vec<_>>().join(" && ")
        };
        let which = match self.release.len() {
            _ if more.is_empty() => "that",
            1 => "all that the rule ignored, on every host",
            _ => "the named files",
        };
        let otherwise = if self.keep.is_empty() {
            "To get the cluster's version instead, move it out of the folder".to_owned()
        } else {
            format!("To keep it ignored, run `{}`", command(&self.keep, "never"))
        };
        format!(
            "{}{more}: stays on {node} and is not replicated, although its ignore rule is gone or unknown. To \
             replicate {which}, run `{}`. {otherwise}",
            self.paths.join(", "),
            command(&self.release, "always"),
        )
    }
}

/// The pattern for one path. It has `?` for each byte that a pattern cannot contain.
fn only(path: &RelPath) -> String {
    let mut pattern = String::from("/");
    for chunk in path.as_bytes().utf8_chunks() {
        for char in chunk.valid().chars() {
            match char {
                '\\' | '*' | '?' | '[' | ' ' => pattern.extend(['\\', char]),
                _ if char.is_control() => pattern.push_str(&"?".repeat(char.len_utf8())),
                _ => pattern.push(char),
            }
        }
        pattern.push_str(&"?".repeat(chunk.invalid().len()));
    }
    pattern
}

/// The pattern that means from the top of the folder what a rule meant in its directory. It never looks like a flag.
fn from_the_top(rule: &RuleRef) -> String {
    let directory = only(&rule.file.split().map_or_default(|(directory, _)| directory));
    let directory = directory.trim_end_matches('/');
    if rule.pattern.trim_end_matches('/').contains('/') {
        format!("{directory}/{}", rule.pattern.trim_start_matches('/'))
    } else {
        format!("{directory}/**/{}", rule.pattern)
    }
}

/// The paths of these entries, cut to the greatest depth at which they fit into a report.
fn covering<'a>(entries: &(impl Iterator<Item = &'a PinnedEntry> + Clone)) -> Vec<String> {
    let deepest = entries.clone().map(|it| it.path.names().count()).max().unwrap_or_default();
    let cut_to = |depth| {
        let (mut cut, mut bytes) = (BTreeSet::new(), 0);
        for PinnedEntry { path, .. } in entries.clone() {
            let text =
                json_path::encode(RelPath::root().join_all(path.names().take(depth)).as_bytes());
            let length = text.len() + 1;
            bytes += if cut.insert(text) { length } else { 0 };
            if bytes > WITHIN_BYTES_MAX {
                return None;
            }
        }
        Some(Vec::from_iter(cut))
    };
    (1..=deepest).map_while(cut_to).last().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rules::Rule;

    fn rule(file: &str, pattern: &str) -> RuleRef {
        RuleRef { file: RelPath::new(file).unwrap(), line: 1, pattern: pattern.to_owned() }
    }

    fn file(path: &str) -> PinnedEntry {
        PinnedEntry { path: RelPath::new(path).unwrap(), is_directory: false }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_report_covers_each_file_and_no_other_top_directory(
            files in prop::collection::vec(("[a-f](/[a-z]{1,40}){0,3}", "[a-m]"), 1..200),
        ) {
            let mut pinned = PinnedEntries::default();
            for (path, pattern) in &files {
                pinned.add_undecided(&rule("rules", pattern), file(path));
            }
            let report = pinned.report(&RuleSet::default());
            let is_named = |path: &str| report.iter().any(|it| it.concerns(&file(path).path));
            prop_assert!(files.iter().all(|(path, _)| is_named(path)) && !is_named("other"));
            prop_assert!(report.iter().all(|it| it.within.concat().len() <= WITHIN_BYTES_MAX));
        }

        #[test]
        fn any_name_has_a_pattern(name in prop::collection::vec(1..=255_u8, 1..40)) {
            let Ok(path) = RelPath::new(name) else { return Ok(()) };
            let pattern = Pattern::parse(&only(&path)).unwrap();
            let entry = PinnedEntry { path, is_directory: false };
            prop_assert!(entry.is_covered_by(&pattern), "{pattern:?}");
        }
    }

    #[test]
    fn the_advice_releases_nothing_that_is_kept() {
        let (mut pinned, none) = (PinnedEntries::default(), RuleSet::default());
        let release = |pinned: &PinnedEntries, rules| pinned.report(rules)[0].release.join(" ");
        let named = "/a/.env /b/.env /c/.env";
        for path in ["a/.env", "b/.env", "c/.env"] {
            pinned.add_undecided(&rule("rules", ".env"), file(path));
        }
        assert_eq!(release(&pinned, &none), named);
        pinned.add_undecided(&rule("rules", ".env"), file("d/.env"));
        assert_eq!(release(&pinned, &none), "/**/.env");
        let (pattern, assignment) =
            (Pattern::parse("/prod").unwrap(), Assignment::Unignore(Unignoring::Never));
        let never = RuleSet::from(vec![Rule { pattern, assignment }]);
        assert_eq!(release(&pinned, &never), named);
        pinned.add_other(file("deleted/.env"));
        assert_eq!(release(&pinned, &none), named);
    }

    #[test]
    fn the_pattern_means_from_the_top_what_the_rule_meant_in_its_directory() {
        for (file, pattern, expected) in [
            (".pickboxignore", "-*.log", "/**/-*.log"),
            ("a*/.pickboxignore", "cache/", r"/a\*/**/cache/"),
            ("a\n/.pickboxignore", "/.env", "/a?/.env"),
            ("a/.pickboxignore", "var/log", "/a/var/log"),
        ] {
            assert_eq!(from_the_top(&rule(file, pattern)), expected);
        }
    }
}
