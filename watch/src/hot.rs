//! The rules for files that stay open for writing, by name pattern (trap T7).

use std::fmt;
use std::sync::Arc;

use pickbox_types::name::RelPath;
use pickbox_types::pattern::{Pattern, PatternError};
use pickbox_types::rules::{OpenFiles, RuleSet};

/// What to do with a file that a program keeps open for writing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HotPolicy {
    /// Read it after half a minute even though it is open, and again whenever it has changed.
    #[default]
    Snapshot,
    /// Do not read it before it is closed, and never copy it while it changes.
    Skip,
}

/// An invalid rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadHotRule {
    rule: String,
    why: String,
}

impl fmt::Display for BadHotRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{}': {}", self.rule.escape_debug(), self.why)
    }
}

impl std::error::Error for BadHotRule {}

/// Patterns as in gitignore(5), each with a policy. The last pattern that matches a path or a
/// directory above it decides.
#[derive(Clone, Debug, Default)]
pub struct HotRules {
    /// The rules as they were given.
    text: Vec<String>,
    rules: Vec<(Vec<Pattern>, HotPolicy)>,
    /// The rules of the cluster. Their `open=skip` applies whatever the patterns of this node say.
    shared: Arc<RuleSet>,
}

impl PartialEq for HotRules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for HotRules {}

impl HotRules {
    /// Reads rules of the form `PATTERN=snapshot` or `PATTERN=skip`.
    ///
    /// # Errors
    /// With the first invalid rule.
    pub fn parse<'t>(rules: impl IntoIterator<Item = &'t str>) -> Result<Self, BadHotRule> {
        let mut text = Vec::new();
        let rules = rules.into_iter().map(|rule| {
            text.push(rule.to_owned());
            let bad = |why: String| BadHotRule { rule: rule.to_owned(), why };
            let form = || bad("expected PATTERN=snapshot or PATTERN=skip".to_owned());
            let (pattern, policy) = rule.rsplit_once('=').ok_or_else(form)?;
            let policy = match policy {
                "snapshot" => HotPolicy::Snapshot,
                "skip" => HotPolicy::Skip,
                _ => return Err(form()),
            };
            if pattern.is_empty() || pattern.starts_with(['#', '!']) {
                return Err(bad(
                    "the pattern must not be empty, a comment or a negation".to_owned()
                ));
            }
            let alternatives = expand(pattern).map_err(|why| bad(why.to_owned()))?;
            let patterns = alternatives.iter().filter_map(|text| lenient(text).transpose());
            Ok((
                patterns.collect::<Result<_, _>>().map_err(|error| bad(error.to_string()))?,
                policy,
            ))
        });
        let rules = rules.collect::<Result<_, _>>()?;
        Ok(Self { text, rules, shared: Arc::default() })
    }

    /// The rules as they were given.
    #[must_use]
    pub fn text(&self) -> &[String] {
        &self.text
    }

    /// Takes the rules that the cluster has now.
    pub(crate) fn follow(&mut self, rules: Arc<RuleSet>) {
        self.shared = rules;
    }

    /// The rules of the cluster.
    pub(crate) fn shared(&self) -> &RuleSet {
        &self.shared
    }

    /// The policy for the file at this path.
    #[must_use]
    pub fn policy(&self, path: &RelPath) -> HotPolicy {
        if self.shared.policy(path.as_bytes(), false).open == OpenFiles::Skip {
            return HotPolicy::Skip;
        }
        let names: Vec<_> = path.as_bytes().split(|byte| *byte == b'/').collect();
        let matches =
            |rule: &&(Vec<Pattern>, HotPolicy)| rule.0.iter().any(|it| it.covers(&names, false));
        self.rules.iter().rev().find(matches).map_or(HotPolicy::default(), |(_, policy)| *policy)
    }
}

/// The patterns that one with `{a,b}` stands for.
fn expand(pattern: &str) -> Result<Vec<String>, &'static str> {
    const PATTERNS_MAX: usize = 1_024;
    // Each open brace has the beginnings before it, and its alternatives so far.
    let (mut texts, mut open) = (vec![String::new()], Vec::<(Vec<String>, Vec<String>)>::new());
    let (mut is_escaped, mut is_class) = (false, false);
    for char in pattern.chars() {
        let is_plain = !is_escaped && !is_class;
        match (char, open.last_mut()) {
            ('{', _) if is_plain => open.push((texts.clone(), Vec::new())),
            (',', Some((before, done))) if is_plain => {
                done.extend(std::mem::replace(&mut texts, before.clone()));
            }
            ('}', _) if is_plain => texts.extend(open.pop().ok_or("a } has no {")?.1),
            _ => texts.iter_mut().for_each(|text| text.push(char)),
        }
        if texts.len() + open.iter().map(|(_, done)| done.len()).sum::<usize>() > PATTERNS_MAX {
            return Err("it has too many alternatives. Use several rules");
        }
        is_class = !is_escaped && char == '[' || is_class && char != ']';
        is_escaped = !is_escaped && char == '\\';
    }
    if open.is_empty() { Ok(texts) } else { Err("a { has no }") }
}

/// Parses a pattern; `None` if it matches nothing. That is no error here, because it would keep a daemon from starting.
fn lenient(text: &str) -> Result<Option<Pattern>, PatternError> {
    match Pattern::parse(text) {
        Err(PatternError::OpenClass) => Ok(Pattern::parse(&text.replace('[', "\\[")).ok()),
        Err(error @ PatternError::OpenEscape) => Err(error),
        other => Ok(other.ok()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: trap T7.
    #[test]
    fn the_last_rule_that_matches_decides() {
        let rules = ["*.db=skip", "/logs/=skip", "logs/keep.db=snapshot", "a=b=skip"];
        let rules = HotRules::parse(rules).unwrap();
        let policy = |path: &str| rules.policy(&RelPath::new(path).unwrap());
        assert_eq!(policy("x.db"), HotPolicy::Skip);
        assert_eq!(policy("deep/down/x.db"), HotPolicy::Skip);
        assert_eq!(policy("logs/today"), HotPolicy::Skip, "below a directory that matches");
        assert_eq!(policy("other/logs/today"), HotPolicy::Snapshot);
        assert_eq!(policy("logs/keep.db"), HotPolicy::Snapshot);
        assert_eq!(policy("a=b"), HotPolicy::Skip, "the last sign parts them");
        assert_eq!(policy("x"), HotPolicy::Snapshot);
        assert_eq!(HotRules::default().policy(&RelPath::new("x.db").unwrap()), HotPolicy::Snapshot);
    }

    #[test]
    fn braces_stand_for_their_alternatives() {
        let rules = ["*.{db,sql{,ite}}=skip", "a\\{b=skip", "[{]c=skip", "d[=skip", "./e=skip"];
        let rules = HotRules::parse(rules).unwrap();
        let is_skipped = |path: &str| rules.policy(&RelPath::new(path).unwrap()) == HotPolicy::Skip;
        assert_eq!(["x.db", "x.sql", "x.sqlite", "a{b", "{c", "d["].map(is_skipped), [true; 6]);
        assert_eq!(["x.ite", "x.{db", "e"].map(is_skipped), [false; 3]);
        assert!(["{a=skip", "a}=skip"].iter().all(|rule| HotRules::parse([*rule]).is_err()));
    }

    #[test]
    fn a_bad_rule_is_told_with_its_reason() {
        for (rule, word) in [("*.db", "snapshot"), ("*.db=never", "skip"), ("=skip", "empty")] {
            let told = HotRules::parse([rule]).unwrap_err().to_string();
            assert!(told.contains(rule) && told.contains(word), "{told}");
        }
    }
}
