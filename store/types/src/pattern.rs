//! Path patterns in the syntax of gitignore(5), for the [rules](crate::rules) of a folder.
//!
//! A match decides how a log entry is applied, so all versions of Pickbox must match alike for ever. That is why this
//! module uses no library, and why a change of its results needs a new level. Like git, it compares bytes.
//!
//! Patterns are matched from their text, so the ignore files of a folder take little more memory than their bytes.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::name::RelPath;

/// The longest pattern, in bytes.
pub const PATTERN_BYTES_MAX: usize = 1_024;

/// A valid pattern. It covers the paths that it matches, and everything below them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern {
    text: String,
    glob: Glob,
}

/// How the text of a valid pattern is matched. Its owner keeps the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Glob {
    /// The length of the text without the slash and the spaces at its end.
    body_len: u16,
    /// Whether it starts at the top. Otherwise it is one name, at any depth.
    is_anchored: bool,
    only_directories: bool,
}

/// An element of a pattern for a sequence: of the bytes of a name, or of the names of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Wild<T> {
    /// Any number of items, or none.
    Many,
    /// One item that `T` accepts.
    One(T),
}

/// The bytes that may stand at one position.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ByteSet<'t> {
    Only(u8),
    Any,
    /// The class whose text begins here, after its `[`.
    Class(&'t [u8]),
}

/// What a `[` without a `]` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unclosed {
    Refused,
    /// The character itself, unlike in git. Released versions ignore such names, and an upgrade must not send them.
    Literal,
}

/// Why a text is not a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternError {
    /// It is empty, or only `/`.
    Empty,
    /// It has more than [`PATTERN_BYTES_MAX`] bytes.
    TooLong,
    /// It contains a control character.
    Control,
    /// It begins with `!`.
    Negated,
    /// It begins with `#`.
    Comment,
    /// It contains `//`, or the name `.` or `..`.
    NoSuchName,
    /// A `[` has no `]`.
    OpenClass,
    /// `[:name:]` has an unknown name.
    UnknownClass,
    /// It ends with a backslash.
    OpenEscape,
}

impl fmt::Display for PatternError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("it matches nothing. Use '*' for the whole folder"),
            Self::TooLong => write!(f, "it is longer than {PATTERN_BYTES_MAX} bytes"),
            Self::Control => f.write_str("it contains a control character. Use ? in its place"),
            Self::Negated => f.write_str(
                "it begins with !. To make an exception, set the other value for a narrower pattern \
                 afterwards. For a name that begins with !, write \\!",
            ),
            Self::Comment => f.write_str("it begins with #, which starts a comment. Write \\#"),
            Self::NoSuchName => f.write_str(
                "it contains //, . or .. as a name. A pattern starts at the top of the folder, as in /site/uploads",
            ),
            Self::OpenClass => f.write_str("a [ has no closing ]. For the character itself, write \\["),
            Self::UnknownClass => f.write_str("it has an unknown class. See glob(7) for [:digit:] and the others"),
            Self::OpenEscape => f.write_str("it ends with a backslash. For the character itself, write \\\\"),
        }
    }
}

impl std::error::Error for PatternError {}

impl Pattern {
    /// Parses a pattern. As in git, spaces at its end do not count unless a backslash precedes them.
    ///
    /// # Errors
    /// For what git would silently never match, and for comments and negations.
    pub fn parse(text: &str) -> Result<Self, PatternError> {
        let text = without_trailing_spaces(text);
        match text.as_bytes() {
            [] | [b'/'] => return Err(PatternError::Empty),
            [b'!', ..] => return Err(PatternError::Negated),
            [b'#', ..] => return Err(PatternError::Comment),
            all if all.len() > PATTERN_BYTES_MAX => return Err(PatternError::TooLong),
            all if all.iter().any(u8::is_ascii_control) => return Err(PatternError::Control),
            _ => {}
        }
        let glob = Glob::of(text, text.strip_suffix('/'), Unclosed::Refused)?;
        Ok(Self { text: text.to_owned(), glob })
    }

    /// The pattern as it was written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The pattern for just this path. `None` for the folder itself, and for names that a pattern cannot have.
    #[must_use]
    pub fn of_path(path: &RelPath) -> Option<Self> {
        // A request line is trimmed, so a space at the end is written as a class.
        let line = crate::ignored::line_for(path)?;
        let text = line.strip_suffix("\\ ").map_or(line.clone(), |rest| format!("{rest}[ ]"));
        Self::parse(&text).ok()
    }

    /// The path, if it covers only one and what is below. `*` stands for the folder itself.
    #[must_use]
    pub fn path(&self) -> Option<RelPath> {
        if self.text == "*" {
            return Some(RelPath::root());
        }
        let body = self.text.get(..self.glob.body_len.into()).filter(|_| self.glob.is_anchored)?;
        let (mut chars, mut path) = (body.strip_prefix('/').unwrap_or(body).chars(), String::new());
        while let Some(next) = chars.next() {
            path.push(match next {
                '\\' => chars.next()?,
                '[' => chars.by_ref().take(2).eq([' ', ']']).then_some(' ')?,
                '*' | '?' => return None,
                plain => plain,
            });
        }
        RelPath::new(path).ok()
    }

    /// Whether it matches a path, given by its names from the top of the folder, or a directory above the path.
    #[must_use]
    pub fn covers(&self, names: &[&[u8]], is_directory: bool) -> bool {
        let names = match names {
            [directories @ .., _] if self.glob.only_directories && !is_directory => directories,
            all => all,
        };
        let pattern = self.glob.names(self.text.as_bytes()).chain([Wild::Many]);
        matches(pattern, names, |pattern, name| matches_name(pattern, name))
    }
}

impl Glob {
    /// Checks a line of an ignore file after its `!`. It may begin with any character, and contain any.
    pub(crate) fn parse(text: &str) -> Result<Self, PatternError> {
        // Unlike git, released versions read `name\/` as `name/`.
        let escaped = text.strip_suffix("\\/").filter(|name| !name.ends_with('\\'));
        let text = without_trailing_spaces(text);
        Self::of(text, escaped.or(text.strip_suffix('/')), Unclosed::Literal)
    }

    /// `directory` is the text without its last slash, if it ends with one.
    fn of(text: &str, directory: Option<&str>, unclosed: Unclosed) -> Result<Self, PatternError> {
        let body = directory.unwrap_or(text);
        let (mut rest, mut has_impossible_name) =
            (Some(body.strip_prefix('/').unwrap_or(body).as_bytes()), false);
        while let Some(names) = rest {
            let (name, tail) = split_name(names, unclosed)?;
            let is_dots = elements(name).all(|wild| wild == Wild::One(ByteSet::Only(b'.')));
            has_impossible_name |= is_dots && elements(name).count() <= 2;
            rest = tail;
        }
        if has_impossible_name {
            return Err(PatternError::NoSuchName);
        }
        let body_len = u16::try_from(body.len()).map_err(|_| PatternError::TooLong)?;
        Ok(Self {
            body_len,
            is_anchored: body.contains('/'),
            only_directories: directory.is_some(),
        })
    }

    /// Whether it matches the path itself. `text` begins with the text that was parsed.
    pub(crate) fn names_exactly(self, text: &[u8], names: &[&[u8]], is_directory: bool) -> bool {
        (is_directory || !self.only_directories)
            && match names {
                [.., name] if !self.is_anchored => matches_name(self.body(text), name),
                _ => matches(self.names(text), names, |pattern, name| matches_name(pattern, name)),
            }
    }

    /// Whether it spells out a directory, and matches this name there.
    pub(crate) fn names_in_subdirectory(
        self,
        text: &[u8],
        name: &[u8],
        is_directory: bool,
    ) -> bool {
        let mut own = self.names(text).filter_map(|it| match it {
            Wild::One(pattern) => Some(pattern),
            Wild::Many => None,
        });
        (is_directory || !self.only_directories)
            && own.next().is_some()
            && own.last().is_some_and(|pattern| matches_name(pattern, name))
    }

    fn body(self, text: &[u8]) -> &[u8] {
        let body = text.get(..self.body_len.into()).unwrap_or_default();
        body.strip_prefix(b"/").unwrap_or(body)
    }

    /// The patterns for the names of a path, from the top.
    fn names(self, text: &[u8]) -> impl Iterator<Item = Wild<&[u8]>> + Clone {
        let mut rest = Some(self.body(text));
        let own = std::iter::from_fn(move || {
            let (name, tail) = split_name(rest?, Unclosed::Literal).ok()?;
            let is_globstar = name.len() > 1 && name.iter().all(|byte| *byte == b'*');
            // `dir/**` matches what is inside the directory, not the directory.
            rest = tail.or(is_globstar.then_some(b"*"));
            Some(if is_globstar { Wild::Many } else { Wild::One(name) })
        });
        (!self.is_anchored).then_some(Wild::Many).into_iter().chain(own)
    }
}

impl TryFrom<String> for Pattern {
    type Error = PatternError;

    fn try_from(text: String) -> Result<Self, PatternError> {
        Self::parse(&text)
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.text
    }
}

fn matches_name(pattern: &[u8], name: &[u8]) -> bool {
    matches(elements(pattern), name, |set, byte| match set {
        ByteSet::Only(only) => only == byte,
        ByteSet::Any => true,
        ByteSet::Class(text) => class(text, *byte).is_ok_and(|(has, _)| has),
    })
}

/// Matches a whole sequence. After a mismatch only the latest `Many` takes one more item: whatever an earlier one
/// could take, the latest can take too. So the time is at most the product of the two lengths.
fn matches<T, I, P>(mut pattern: P, mut items: &[I], accepts: impl Fn(&T, &I) -> bool) -> bool
where
    P: Iterator<Item = Wild<T>> + Clone,
{
    let mut retry: Option<(P, &[I])> = None;
    loop {
        match (pattern.next(), items) {
            (None, []) => return true,
            (Some(Wild::Many), _) => retry = Some((pattern.clone(), items)),
            (Some(Wild::One(one)), [item, left @ ..]) if accepts(&one, item) => items = left,
            _ => {
                let Some((rest, [_, left @ ..])) = retry else { return false };
                (pattern, items) = (rest.clone(), left);
                retry = Some((rest, left));
            }
        }
    }
}

fn without_trailing_spaces(text: &str) -> &str {
    let trimmed = text.trim_end_matches(' ');
    let backslashes = trimmed.bytes().rev().take_while(|byte| *byte == b'\\').count();
    text.get(..trimmed.len() + backslashes % 2).unwrap_or(text)
}

/// The pattern of the first name, and what follows its slash if it has one.
fn split_name(text: &[u8], unclosed: Unclosed) -> Result<(&[u8], Option<&[u8]>), PatternError> {
    let mut rest = text;
    loop {
        match rest {
            [] => return Ok((text, None)),
            [b'/', tail @ ..] | [b'\\', b'/', tail @ ..] => {
                return Ok((text.get(..text.len() - rest.len()).unwrap_or_default(), Some(tail)));
            }
            _ => rest = element(rest, unclosed)?.1,
        }
    }
}

/// The elements of the valid pattern of one name.
fn elements(mut rest: &[u8]) -> impl Iterator<Item = Wild<ByteSet<'_>>> + Clone {
    std::iter::from_fn(move || {
        let (wild, tail) = element(rest, Unclosed::Literal).ok()?;
        rest = tail;
        Some(wild)
    })
}

/// The first element of a text, and what follows it.
#[inline]
fn element(text: &[u8], unclosed: Unclosed) -> Result<(Wild<ByteSet<'_>>, &[u8]), PatternError> {
    Ok(match text {
        [] => return Err(PatternError::Empty),
        [b'*', tail @ ..] => (Wild::Many, tail),
        [b'?', tail @ ..] => (Wild::One(ByteSet::Any), tail),
        [b'[', inside @ ..] => match class(inside, 0) {
            Err(PatternError::OpenClass) if unclosed == Unclosed::Literal => {
                (Wild::One(ByteSet::Only(b'[')), inside)
            }
            class => (Wild::One(ByteSet::Class(inside)), class?.1),
        },
        [b'\\'] => return Err(PatternError::OpenEscape),
        [b'\\', byte, tail @ ..] | [byte, tail @ ..] => (Wild::One(ByteSet::Only(*byte)), tail),
    })
}

/// Reads what follows a `[`. Returns whether the class has this byte, and what follows its `]`.
fn class(text: &[u8], byte: u8) -> Result<(bool, &[u8]), PatternError> {
    if !text.contains(&b']') {
        return Err(PatternError::OpenClass);
    }
    let (is_negated, body) = match text {
        [b'!' | b'^', body @ ..] => (true, body),
        body => (false, body),
    };
    let (mut rest, mut is_listed) = (body, false);
    loop {
        if let Some((name, tail)) = class_name(rest) {
            is_listed |= named_class(name).ok_or(PatternError::UnknownClass)?(&byte);
            rest = tail;
            continue;
        }
        // A `]` at the start is a member.
        if let Some(tail) = rest.strip_prefix(b"]").filter(|_| rest.len() < body.len()) {
            return Ok((is_listed != is_negated, tail));
        }
        let (first, tail) = class_byte(rest)?;
        let (last, tail) = match tail {
            [b'-', end @ ..] if !end.starts_with(b"]") => class_byte(end)?,
            _ => (first, tail),
        };
        is_listed |= byte == first || (first..=last).contains(&byte);
        rest = tail;
    }
}

fn class_byte(text: &[u8]) -> Result<(u8, &[u8]), PatternError> {
    match text {
        [] | [b'\\'] => Err(PatternError::OpenClass),
        [b'\\', byte, tail @ ..] | [byte, tail @ ..] => Ok((*byte, tail)),
    }
}

/// The name in `[:name:]` at the start of the text, and what follows it.
fn class_name(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let inside = text.strip_prefix(b"[:")?;
    let (name, tail) = inside.split_at(inside.iter().position(|byte| *byte == b']')?);
    Some((name.strip_suffix(b":")?, tail.strip_prefix(b"]")?))
}

fn named_class(name: &[u8]) -> Option<fn(&u8) -> bool> {
    Some(match name {
        b"alnum" => u8::is_ascii_alphanumeric,
        b"alpha" => u8::is_ascii_alphabetic,
        b"blank" => |byte| matches!(byte, b' ' | b'\t'),
        b"cntrl" => u8::is_ascii_control,
        b"digit" => u8::is_ascii_digit,
        b"graph" => u8::is_ascii_graphic,
        b"lower" => u8::is_ascii_lowercase,
        b"print" => |byte| matches!(byte, b' '..=b'~'),
        b"punct" => u8::is_ascii_punctuation,
        b"space" => |byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'),
        b"upper" => u8::is_ascii_uppercase,
        b"xdigit" => u8::is_ascii_hexdigit,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path that ends with a slash is a directory.
    fn covers(pattern: &str, path: &str) -> bool {
        let names: Vec<_> = path.split_terminator('/').map(str::as_bytes).collect();
        Pattern::parse(pattern).unwrap().covers(&names, path.ends_with('/'))
    }

    #[test]
    fn a_pattern_covers_what_it_matches_and_all_below() {
        for (pattern, covered, others) in [
            ("*", "a .b c/d e/", ""),
            ("**", "a c/d", ""),
            ("*.conf", "a.conf x/.conf x.conf/y", "a.conf.bak conf"),
            ("/site", "site site/ site/a/b", "x/site sites"),
            ("a/b", "a/b a/b/c", "x/a/b a/bc a"),
            ("cache/", "cache/ x/cache/ x/cache/f", "cache x/cache"),
            ("repo/**", "repo/a repo/a/b", "repo repo/ x/repo/a"),
            ("repo/**/", "repo/a/ repo/a/b", "repo/ repo/a"),
            ("a/**/b", "a/b a/x/y/b a/b/b/c", "a/xb b"),
            ("***/c", "c x/y/c", "xc"),
            ("a**b", "ab axb", "a/b"),
            ("/*/up?", "x/up1", "up1 x/y/up1 x/up"),
            ("[!a-c]x", "dx -x", "ax cx x"),
            (r"[\]{]x[[:digit:]-]", "]x1 {x-", "ax1 ]xa"),
            ("[]a]", "] a", "b"),
            (r"\#{a,b}\*", "#{a,b}*", "#a* #{a,b}x"),
            ("a  ", "a", "ab"),
        ] {
            for path in covered.split_whitespace() {
                assert!(covers(pattern, path), "{pattern} covers {path}");
            }
            for path in others.split_whitespace() {
                assert!(!covers(pattern, path), "{pattern} does not cover {path}");
            }
        }
        assert!(covers(r"a\  ", "a ") && !covers(r"a\  ", "a") && !covers("*", ""));
    }

    #[test]
    fn what_could_never_match_is_refused() {
        let long = "a".repeat(PATTERN_BYTES_MAX + 1);
        for (text, error) in [
            ("", PatternError::Empty),
            ("/", PatternError::Empty),
            (&long, PatternError::TooLong),
            ("a\r", PatternError::Control),
            ("!a", PatternError::Negated),
            ("#a", PatternError::Comment),
            ("./a", PatternError::NoSuchName),
            ("a//b", PatternError::NoSuchName),
            ("a/..", PatternError::NoSuchName),
            ("x[a", PatternError::OpenClass),
            ("[]", PatternError::OpenClass),
            ("[[:nope:]]", PatternError::UnknownClass),
            ("a\\", PatternError::OpenEscape),
        ] {
            assert_eq!(Pattern::parse(text), Err(error), "{text}");
        }
    }

    #[test]
    fn many_stars_take_no_more_steps_than_the_product_of_the_lengths() {
        let pattern: Vec<_> = (0..40).flat_map(|_| [Wild::Many, Wild::One(b'a')]).collect();
        let pattern = [pattern, vec![Wild::One(b'b')]].concat();
        let steps = std::cell::Cell::new(0);
        let accepts = |wanted: &u8, byte: &u8| {
            steps.set(steps.get() + 1);
            wanted == byte
        };
        assert!(!matches(pattern.iter().cloned(), &[b'a'; 255], accepts));
        assert!(steps.get() <= pattern.len() * 255, "{} steps", steps.get());
    }
}
