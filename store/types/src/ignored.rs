//! Ignore rules: the files named `.pickboxignore`, in the syntax of gitignore(5).
//!
//! A rule file may be in any directory and applies to everything below it. The last matching line
//! of a file counts, and a rule file further down counts before one further up. Everything below an
//! ignored directory is ignored, and no line can take that back. A rule file itself is ignored only
//! if its directory is.
//!
//! Pure: the rules come in as bytes. The caller decides which rule files count (those in the log)
//! and where their directories are.

pub mod encoding;
pub mod work_files;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::advice::inert;
use crate::content_id::INLINE_BYTES_MAX;
use crate::name::{Name, RelPath};
use crate::pattern::{Glob, PatternError};

/// The name of a rule file.
pub const IGNORE_FILE: &str = ".pickboxignore";
/// Most bytes of a rule file, since it has to travel inside the log entry that changes it. A longer
/// one is not replicated, and the previous rules stay in force.
pub const IGNORE_BYTES_MAX: u64 = INLINE_BYTES_MAX;
/// Most rule files in a folder; the log's later ones are not in force.
pub const IGNORE_FILES_MAX: usize = 1_024;
/// Most bytes of one line.
const LINE_BYTES_MAX: usize = 1_024;
/// Most bad lines that are reported for one file.
const BAD_LINES_MAX: usize = 16;

/// Names at the top of a folder that belong to this host: Pickbox's own files if the state
/// directory is on another file system, and what file systems keep there.
pub const OWN: &str = ".pickbox-state";
const LOST_AND_FOUND: &str = "lost+found";

/// Whether a path is one of these or below one. Such paths are never replicated.
#[must_use]
pub fn is_own(path: &RelPath) -> bool {
    let top = path.as_bytes().split(|byte| *byte == b'/').next().unwrap_or_default();
    top.starts_with(OWN.as_bytes()) || top == LOST_AND_FOUND.as_bytes()
}

/// Whether this is the name of a rule file.
#[must_use]
pub fn is_ignore_file(name: &Name) -> bool {
    name.as_bytes() == IGNORE_FILE.as_bytes()
}

/// The line that ignores only this path, for a rule file at the top of the folder. `None` if no
/// line can express it: invalid UTF-8 and control characters.
#[must_use]
pub fn line_for(path: &RelPath) -> Option<String> {
    let text = std::str::from_utf8(path.as_bytes()).ok()?;
    if text.is_empty() || text.contains(char::is_control) {
        return None;
    }
    let mut line = String::from("/");
    let ends_at = text.trim_end_matches(' ').len();
    for (at, char) in text.char_indices() {
        if matches!(char, '\\' | '*' | '?' | '[') || at >= ends_at {
            line.push('\\');
        }
        line.push(char);
    }
    Some(line)
}

/// The line that ignores a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleRef {
    /// The rule file.
    pub file: RelPath,
    /// The line number, from 1; 0 if the rules are not known yet, and everything below is left
    /// alone.
    pub line: u32,
    /// The text of the line.
    pub pattern: String,
}

impl RuleRef {
    /// In place of a line number: nobody knows whether there was such a line.
    const NO_LINE: u32 = u32::MAX;

    /// Stands for a rule that this host has no record of.
    #[must_use]
    pub fn lost() -> Self {
        Self::undecodable(RelPath::root())
    }

    /// Stands for the built-in rule about [`work_files`].
    #[must_use]
    pub fn of_work_files() -> Self {
        Self { file: RelPath::root(), line: 1, pattern: String::new() }
    }

    /// Stands for the rules of a file that cannot be decoded.
    fn undecodable(file: RelPath) -> Self {
        Self { file, line: Self::NO_LINE, pattern: String::new() }
    }

    /// Whether it stands for a rule that may never have existed.
    #[must_use]
    pub fn is_presumed(&self) -> bool {
        self.line == Self::NO_LINE
    }

    /// Whether it is a line of a file, and does not just stand for rules that are still being fetched.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.line != 0
    }
}

impl fmt::Display for RuleRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}, which is still being fetched", self.file),
            Self::NO_LINE if self.file.is_root() => {
                f.write_str("a rule that this host has no record of")
            }
            Self::NO_LINE => write!(f, "{}, which could not be decoded", self.file),
            _ if self.file.is_root() => {
                f.write_str("the built-in rule for the work files of dpkg and rpm")
            }
            line => write!(f, "{}:{line} '{}'", self.file, inert(&self.pattern)),
        }
    }
}

/// An invalid line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadLine {
    /// The line number, from 1; 0 for the whole file.
    pub line: u32,
    /// What is wrong with it.
    pub why: String,
}

/// A line with a pattern.
#[derive(Clone, Debug)]
struct PatternLine {
    /// Where the pattern begins in the decoded text.
    start: u32,
    /// Whether it begins with `!`.
    is_negated: bool,
    glob: Glob,
}

/// What the rules of one file say about a path.
#[derive(Clone, Copy, Debug)]
enum Match {
    None,
    Ignore(u32),
    Whitelist,
}

/// How the lines of a file are found in its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Decoding {
    /// They begin at this offset, after any byte order mark.
    Plain(usize),
    /// They are in this text. Versions up to 0.5.0 do not find them.
    Converted(Vec<u8>),
    Failed,
}

/// The rules of one file.
#[derive(Clone)]
pub struct Rules {
    /// The content of the file; `None` while this node does not have it.
    text: Option<Vec<u8>>,
    decoding: Decoding,
    lines: Vec<PatternLine>,
    bad: Vec<BadLine>,
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.text.as_ref().map(|text| String::from_utf8_lossy(text));
        f.debug_struct("Rules").field("text", &text).field("bad", &self.bad).finish_non_exhaustive()
    }
}

impl PartialEq for Rules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Rules {}

impl Rules {
    /// Parses a rule file. Invalid lines are in [`Self::bad`]; the others are in force.
    #[must_use]
    pub fn parse(text: &[u8]) -> Self {
        let Some(decoded) = encoding::decode(text) else {
            let text = Some(text.to_vec());
            return Self { text, decoding: Decoding::Failed, ..Self::unknown() };
        };
        let (mut lines, mut bad, mut next) = (Vec::new(), Vec::new(), 0);
        for (line, number) in decoded.split(|byte| *byte == b'\n').zip(1u32..) {
            let start = next;
            next += line.len() + 1;
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            if let Err(why) = add_line(&mut lines, line, start) {
                bad.push(BadLine { line: number, why });
            } else if let Some(blank) = unusual_space(line) {
                // It counts as it is, as in git: every node must read it alike.
                let why = format!(
                    "it begins or ends with the invisible character U+{:04X}, which must \
                     then be in the file name too: delete that character",
                    u32::from(blank)
                );
                bad.push(BadLine { line: number, why });
            }
        }
        bad.truncate(BAD_LINES_MAX);
        bad.shrink_to_fit();
        lines.shrink_to_fit();
        let decoding = match decoded {
            Cow::Borrowed(plain) => Decoding::Plain(text.len() - plain.len()),
            Cow::Owned(converted) => Decoding::Converted(converted),
        };
        Self { text: Some(text.to_vec()), decoding, lines, bad }
    }

    /// The rules of a file whose bytes are not here yet: everything below it is left alone until
    /// then.
    #[must_use]
    pub fn unknown() -> Self {
        Self { text: None, decoding: Decoding::Plain(0), lines: Vec::new(), bad: Vec::new() }
    }

    /// The rules of a file that is too long: no line of it is in force.
    #[must_use]
    pub fn too_long() -> Self {
        let why = format!("longer than {IGNORE_BYTES_MAX} bytes");
        Self { bad: vec![BadLine { line: 0, why }], ..Self::parse(&[]) }
    }

    /// The content of the file, if it is known.
    #[must_use]
    pub fn text(&self) -> Option<&[u8]> {
        self.text.as_deref()
    }

    /// Its lines in UTF-8; `None` if the content is unknown or cannot be decoded.
    #[must_use]
    pub fn decoded(&self) -> Option<&[u8]> {
        match &self.decoding {
            Decoding::Plain(start) => self.text.as_ref()?.get(*start..),
            Decoding::Converted(text) => Some(text),
            Decoding::Failed => None,
        }
    }

    /// Whether the file cannot be decoded. It then has no lines, and the caller sends no new file below it.
    #[must_use]
    pub fn is_undecodable(&self) -> bool {
        self.decoding == Decoding::Failed
    }

    /// The invalid lines.
    #[must_use]
    pub fn bad(&self) -> &[BadLine] {
        &self.bad
    }

    /// Whether these rules still ignore everything that `former` ignores: lines were only added,
    /// and none of them takes anything back.
    #[must_use]
    pub fn only_adds_to(&self, former: &Self) -> bool {
        let (Some(new), Some(old)) = (self.decoded(), former.decoded()) else { return false };
        let Some(added) = new.strip_prefix(old) else { return false };
        let whole = old.is_empty() || old.ends_with(b"\n") || added.starts_with(b"\n");
        (whole || added.is_empty())
            && !added.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"!"))
    }

    /// The result of the last matching line for a path relative to the file's directory, with the
    /// line number.
    fn of(&self, below: &[&[u8]], is_dir: bool) -> Match {
        if self.text.is_none() {
            return Match::Ignore(0);
        }
        let text = self.decoded().unwrap_or_default();
        for line in self.lines.iter().rev() {
            let start = usize::try_from(line.start).unwrap_or(usize::MAX);
            if let Some((before, pattern)) = text.split_at_checked(start)
                && line.glob.names_exactly(pattern, below, is_dir)
            {
                let number = u32::try_from(before.split(|byte| *byte == b'\n').count());
                return if line.is_negated {
                    Match::Whitelist
                } else {
                    Match::Ignore(number.unwrap_or(u32::MAX))
                };
            }
        }
        Match::None
    }

    /// Whether a line ignores this name in some subdirectory, and so stops doing that if the subdirectory moves.
    #[must_use]
    pub fn names_in_subdirectory(&self, name: &Name, is_dir: bool) -> bool {
        let text = self.decoded().unwrap_or_default();
        self.lines.iter().filter(|line| !line.is_negated).any(|line| {
            let pattern = usize::try_from(line.start).ok().and_then(|start| text.get(start..));
            pattern.is_some_and(|it| line.glob.names_in_subdirectory(it, name.as_bytes(), is_dir))
        })
    }

    /// The text of a line.
    fn line(&self, number: u32) -> Option<String> {
        let at = usize::try_from(number).ok()?.checked_sub(1)?;
        let line = self.decoded()?.split(|byte| *byte == b'\n').nth(at)?;
        Some(String::from_utf8_lossy(line).trim_end().to_owned())
    }
}

/// A character at the start or end of the line that looks like a space but is not one.
fn unusual_space(line: &[u8]) -> Option<char> {
    let text = std::str::from_utf8(line).ok()?.trim_matches([' ', '\t']);
    let ends = [text.chars().next(), text.chars().next_back()];
    ends.into_iter().flatten().find(|char| char.is_whitespace() && !char.is_ascii())
}

fn add_line(lines: &mut Vec<PatternLine>, line: &[u8], start: usize) -> Result<(), String> {
    if line.len() > LINE_BYTES_MAX {
        return Err(format!("longer than {LINE_BYTES_MAX} bytes"));
    }
    let text = std::str::from_utf8(line).map_err(|_| "not UTF-8".to_owned())?;
    if text.starts_with('#') {
        return Ok(());
    }
    let is_negated = text.starts_with('!');
    match Glob::parse(text.strip_prefix('!').unwrap_or(text)) {
        Ok(glob) => {
            let start = u32::try_from(start + usize::from(is_negated)).unwrap_or(u32::MAX);
            lines.push(PatternLine { start, is_negated, glob });
        }
        // An empty line, or one that git accepts and that no path can match.
        Err(PatternError::NoSuchName) => {}
        Err(error) => return Err(error.to_string()),
    }
    Ok(())
}

/// The names of a path below a directory.
fn names_below<'a>(dir: &RelPath, path: &'a RelPath) -> Vec<&'a [u8]> {
    let start = if dir.is_root() { 0 } else { dir.as_bytes().len() + 1 };
    path.as_bytes().get(start..).unwrap_or_default().split(|byte| *byte == b'/').collect()
}

/// All rules of a folder, by the directory that they apply to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ignored {
    files: BTreeMap<RelPath, Arc<Rules>>,
    /// Paths that stay ignored on this host although their rule no longer matches them.
    pins: BTreeMap<RelPath, RuleRef>,
}

impl Ignored {
    /// Takes the rules of each directory.
    #[must_use]
    pub fn new(files: BTreeMap<RelPath, Arc<Rules>>) -> Self {
        Self { files, pins: BTreeMap::new() }
    }

    /// The same rules, with further paths that are ignored. Each has the rule that once matched it.
    #[must_use]
    pub fn with_pins(&self, pins: BTreeMap<RelPath, RuleRef>) -> Self {
        Self { files: self.files.clone(), pins }
    }

    /// The same, with other rules in one directory.
    #[must_use]
    pub fn with_file(&self, directory: RelPath, rules: Arc<Rules>) -> Self {
        let mut changed = self.clone();
        changed.files.insert(directory, rules);
        changed
    }

    /// The paths of [`Self::with_pins`].
    #[must_use]
    pub fn pins(&self) -> &BTreeMap<RelPath, RuleRef> {
        &self.pins
    }

    /// Whether there are no rules at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.pins.is_empty()
    }

    /// The rule files: the directory of each, and its rules.
    pub fn files(&self) -> impl Iterator<Item = (&RelPath, &Rules)> {
        self.files.iter().map(|(dir, rules)| (dir, rules.as_ref()))
    }

    /// The rule that ignores a path or a directory above it; `None`: the path is replicated.
    #[must_use]
    pub fn by(&self, path: &RelPath, is_dir: bool) -> Option<RuleRef> {
        if self.is_empty() {
            return None;
        }
        let mut above = vec![RelPath::root()];
        let mut names = path.names().peekable();
        while let Some(name) = names.next() {
            let at = above.last().map_or_default(|dir| dir.join(&name));
            let is_last = names.peek().is_none();
            if is_last && is_ignore_file(&name) {
                return None;
            }
            let rule = self.rule_of(&above, &at, is_dir || !is_last);
            let rule = rule.or_else(|| self.pins.get(&at).cloned());
            if rule.is_some() {
                return rule;
            }
            above.push(at);
        }
        None
    }

    /// As [`Self::by`], but `None` if the path is only passed over because the rules are not known yet.
    #[must_use]
    pub fn certainly_by(&self, path: &RelPath, is_dir: bool) -> Option<RuleRef> {
        self.by(path, is_dir).filter(RuleRef::is_known)
    }

    /// The file that cannot be decoded, and so may be meant to ignore a path.
    #[must_use]
    pub fn undecodable_above(&self, path: &RelPath) -> Option<RuleRef> {
        let (dir, _) = self
            .files()
            .find(|(dir, rules)| rules.is_undecodable() && path != *dir && path.is_within(dir))?;
        Some(RuleRef::undecodable(dir.join(&Name::made(IGNORE_FILE.to_owned()))))
    }

    /// Whether versions up to 0.5.0 may not see a rule, because of the encoding or the line ends of its file.
    #[must_use]
    pub fn is_converted(&self, rule: &RuleRef) -> bool {
        let rules = rule.file.split().and_then(|(dir, _)| self.files.get(&dir));
        rules.is_some_and(|rules| matches!(rules.decoding, Decoding::Converted(_)))
    }

    /// Whether a line with `!` names a path, in a way that does not fit every name: `!*/` says nothing about this one.
    #[must_use]
    pub fn includes(&self, path: &RelPath, is_dir: bool) -> bool {
        let Some((parent, _)) = path.split() else { return false };
        let is_named = |at: &RelPath| {
            let mut above = self.files().filter(|(dir, _)| parent.is_within(dir));
            above.any(|(dir, rules)| {
                matches!(rules.of(&names_below(dir, at), is_dir), Match::Whitelist)
            })
        };
        is_named(path) && !is_named(&parent.join(&Name::made("\u{1}".to_owned())))
    }

    /// The rule that ignores an entry whose parent directories `above` are not ignored.
    fn rule_of(&self, above: &[RelPath], at: &RelPath, is_dir: bool) -> Option<RuleRef> {
        for dir in above.iter().rev() {
            let Some(rules) = self.files.get(dir) else { continue };
            match rules.of(&names_below(dir, at), is_dir) {
                Match::None => {}
                // Taken back: as if no line had matched, and nothing further up is asked.
                Match::Whitelist => return None,
                Match::Ignore(line) => {
                    let file = dir.join(&Name::made(IGNORE_FILE.to_owned()));
                    let pattern = rules.line(line).unwrap_or_default();
                    return Some(RuleRef { file, line, pattern });
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rel(path: &str) -> RelPath {
        RelPath::new(path.as_bytes()).unwrap()
    }

    fn ignored(files: &[(&str, &str)]) -> Ignored {
        let rules = |text: &str| Arc::new(Rules::parse(text.as_bytes()));
        Ignored::new(files.iter().map(|(dir, text)| (rel(dir), rules(text))).collect())
    }

    fn by(ignored: &Ignored, path: &str) -> Option<String> {
        let is_dir = path.ends_with('/');
        ignored.by(&rel(path.trim_end_matches('/')), is_dir).map(|rule| rule.to_string())
    }

    /// The rules of gitignore(5), one by one.
    #[test]
    fn lines_mean_what_gitignore_says() {
        let all = ignored(&[(
            "",
            "# a comment\n\n*.o\n!keep.o\nbuild/\n/top\ndoc/*.txt\na/**/z\n\\#x\n\\!y\nsp\\ \ntrail   \n{b}",
        )]);
        let table = [
            ("x.o", Some(".pickboxignore:3 '*.o'")),
            ("d/x.o", Some(".pickboxignore:3 '*.o'")),
            ("keep.o", None),
            ("build/", Some(".pickboxignore:5 'build/'")),
            ("build", None),
            ("d/build/x/y", Some(".pickboxignore:5 'build/'")),
            ("top", Some(".pickboxignore:6 '/top'")),
            ("d/top", None),
            ("doc/a.txt", Some(".pickboxignore:7 'doc/*.txt'")),
            ("doc/d/a.txt", None),
            ("e/doc/a.txt", None),
            ("a/z", Some(".pickboxignore:8 'a/**/z'")),
            ("a/b/c/z", Some(".pickboxignore:8 'a/**/z'")),
            ("#x", Some(".pickboxignore:9 '\\#x'")),
            ("!y", Some(".pickboxignore:10 '\\!y'")),
            ("trail", Some(".pickboxignore:12 'trail'")),
            ("{b}", Some(".pickboxignore:13 '{b}'")),
            ("b", None),
            ("c", None),
        ];
        for (path, rule) in table {
            assert_eq!(by(&all, path).as_deref(), rule, "{path}");
        }
    }

    /// Source: `git ls-files --exclude-standard` of git 2.47.
    #[test]
    fn unusual_patterns_mean_what_they_mean_to_git() {
        for (line, hit, miss) in [
            ("[\\]]x", "]x", "\\]x"),
            ("[a\\-c]x", "-x", "bx"),
            ("[\\!a]x", "!x", "\\x"),
            ("***/c", "a/b/c", "a/bc"),
            ("[]{]x", "{x", "\\x"),
            ("[[:digit:]{]x", "7x", "dx"),
            ("Icon\r\r", "Icon\r", "Icon"),
            ("!\n/\n./a\nb", "b", "a"),
            ("x[a", "x[a", "xa"),
            ("secret\\/", "secret/a", "secret"),
        ] {
            let all = ignored(&[("", line)]);
            assert_eq!((by(&all, hit).is_some(), by(&all, miss)), (true, None), "{line}");
        }
    }

    #[test]
    fn a_file_further_down_counts_before_one_further_up() {
        let all = ignored(&[("", "*.log\n/d/x\n"), ("d", "!a.log\n*.tmp\n"), ("d/e", "*.log")]);
        assert_eq!(by(&all, "d/a.log"), None);
        assert_eq!(by(&all, "d/b.log").unwrap(), ".pickboxignore:1 '*.log'");
        assert_eq!(by(&all, "d/e/a.log").unwrap(), "d/e/.pickboxignore:1 '*.log'");
        assert_eq!(by(&all, "d/y.tmp").unwrap(), "d/.pickboxignore:2 '*.tmp'");
        assert_eq!(by(&all, "y.tmp"), None);
        assert_eq!(by(&all, "d/x/y").unwrap(), ".pickboxignore:2 '/d/x'");
    }

    #[test]
    fn below_an_ignored_directory_nothing_is_taken_back() {
        let all = ignored(&[("", "out/\n!out/keep\n"), ("out", "!*\n")]);
        assert_eq!(by(&all, "out/keep").unwrap(), ".pickboxignore:1 'out/'");
    }

    #[test]
    fn a_file_of_rules_is_ignored_only_with_its_directory() {
        let all = ignored(&[("", "*\n!d/\nout/\n")]);
        assert_eq!(by(&all, ".pickboxignore"), None);
        assert_eq!(by(&all, "d/.pickboxignore"), None);
        assert_eq!(by(&all, "out/.pickboxignore").unwrap(), ".pickboxignore:3 'out/'");
        assert_eq!(by(&all, "x").unwrap(), ".pickboxignore:1 '*'");
    }

    #[test]
    fn bad_lines_are_told_by_number_and_the_rest_counts() {
        let long = "x".repeat(LINE_BYTES_MAX + 1);
        let text =
            [b"*.o\n\xff\xfe\n[[:nope:]]\n".as_slice(), long.as_bytes(), b"\n*.tmp"].concat();
        let rules = Rules::parse(&text);
        let numbers: Vec<_> = rules.bad().iter().map(|bad| bad.line).collect();
        assert_eq!(numbers, [2, 3, 4]);
        let all = Ignored::new([(RelPath::root(), Arc::new(rules))].into());
        assert_eq!(by(&all, "a.tmp").unwrap(), ".pickboxignore:5 '*.tmp'");
        assert_eq!(by(&all, "a.o").unwrap(), ".pickboxignore:1 '*.o'");
    }

    /// Source: files as Notepad and web pages save them. Lines that are not read as intended are
    /// reported.
    #[test]
    fn what_an_editor_adds_is_read_or_named() {
        let marked = Rules::parse("\u{feff}*.o\r\n*.a".as_bytes());
        assert_eq!(marked.bad(), []);
        let all = Ignored::new([(RelPath::root(), Arc::new(marked))].into());
        assert!(by(&all, "x.o").is_some() && by(&all, "x.a").is_some());
        let utf16: Vec<u8> = "*.o\n*.a\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for text in [&utf16[..], b"# objects\r*.a\r"] {
            let all = Ignored::new([(RelPath::root(), Arc::new(Rules::parse(text)))].into());
            assert_eq!(by(&all, "x.a").unwrap(), ".pickboxignore:2 '*.a'");
        }
        let blank = Rules::parse("*.o\n*.a\u{a0}\n".as_bytes());
        assert!(blank.bad().len() == 1 && blank.bad()[0].line == 2, "{:?}", blank.bad());
        assert!(blank.bad()[0].why.contains("U+00A0"));
        assert_eq!(Rules::parse(b"Icon\r\r\nIcon[\r]\n").bad(), []);
    }

    #[test]
    fn while_rules_are_unknown_all_below_but_their_file_is_left_alone() {
        let all = Ignored::new([(rel("d"), Arc::new(Rules::unknown()))].into());
        assert_eq!(by(&all, "d"), None);
        assert_eq!(by(&all, "d/.pickboxignore"), None);
        let rule = all.by(&rel("d/x"), false).unwrap();
        assert_eq!((rule.line, rule.file), (0, rel("d/.pickboxignore")));
    }

    #[test]
    fn adding_lines_is_told_from_taking_back() {
        let rules = |text: &str| Rules::parse(text.as_bytes());
        assert!(rules("*.o\n*.a\n").only_adds_to(&rules("*.o\n")));
        assert!(rules("*.o\n").only_adds_to(&rules("")));
        assert!(!rules("*.o\n!a.o\n").only_adds_to(&rules("*.o\n")));
        assert!(!rules("*.o2\n").only_adds_to(&rules("*.o")));
        assert!(!rules("*.a\n").only_adds_to(&rules("*.o\n")));
        assert!(!rules("*.o\n").only_adds_to(&Rules::unknown()));
    }

    /// Bytes that are not UTF-8 are names like any others.
    #[test]
    fn names_are_bytes() {
        let all = ignored(&[("", "*.o")]);
        assert!(all.by(&RelPath::new(b"\xff\xfe.o".to_vec()).unwrap(), false).is_some());
    }

    /// The suggested line ignores its path and nothing else.
    #[test]
    fn the_line_for_a_path_ignores_just_that() {
        let paths = ["a", "d/a b", "d/*", "[x]", "a?", "b\\c", "#a", "!a", "{x,y}", "end  ", "ab"];
        for path in paths {
            let line = line_for(&rel(path)).unwrap();
            let all = ignored(&[("", &line)]);
            for other in paths {
                let hit = all.by(&rel(other), false).is_some();
                assert_eq!(hit, other == path, "{line} and {other}");
            }
            assert!(all.by(&rel(&format!("z/{path}")), false).is_none());
        }
        assert_eq!(line_for(&RelPath::new(b"\xff".to_vec()).unwrap()), None);
        assert_eq!(line_for(&rel("a\nb")), None);
    }

    /// A file of the largest size can be used, even with thousands of expensive lines.
    #[test]
    fn a_full_file_of_dear_patterns_compiles() {
        let lines: Vec<_> = (0..1_200).map(|n| format!("a*b{n}/**/c?[d-f]*{n}")).collect();
        let text = lines.join("\n");
        assert!(text.len() < usize::try_from(IGNORE_BYTES_MAX).unwrap());
        let rules = Rules::parse(text.as_bytes());
        assert_eq!(rules.bad(), []);
        let all = Ignored::new([(RelPath::root(), Arc::new(rules))].into());
        assert!(all.by(&rel("axxb7/y/cxd7"), false).is_some());
    }
}
