//! Splits a line into words, and writes paths as one word.
//!
//! Words are separated by white space. Text between two `"` belongs to one word, with its white space. The
//! escapes of [`path_text`](crate::text::path_text) work inside and outside of quotes. The folder itself is `.`,
//! which is no valid name.

use pickbox_raft_core::ids::Index;
use pickbox_types::name::{Name, RelPath};

use crate::protocol::arguments::parse_number;
use crate::protocol::refusal::{Refusal, bad};
use crate::text::path_text::unescape;

/// Most words of a line: no request needs that many.
const WORDS_MAX: usize = 48;

/// The words of a line that were not taken yet.
#[derive(Debug)]
pub(super) struct Words(std::vec::IntoIter<Vec<u8>>);

impl Words {
    /// Splits a line.
    pub(super) fn of(line: &[u8]) -> Result<Self, Refusal> {
        let (mut words, mut word, mut is_quoted) = (Vec::new(), None::<Vec<u8>>, false);
        let mut rest = line;
        while let Some((&first, after)) = rest.split_first() {
            rest = after;
            match first {
                b'"' => {
                    word.get_or_insert_default();
                    is_quoted = !is_quoted;
                }
                b'\\' => {
                    let (byte, after) = unescape(after).ok_or_else(|| {
                        bad("invalid escape sequence: write a backslash as two backslashes")
                    })?;
                    word.get_or_insert_default().push(byte);
                    rest = after;
                }
                space if space.is_ascii_whitespace() && !is_quoted => words.extend(word.take()),
                plain => word.get_or_insert_default().push(plain),
            }
            if words.len() > WORDS_MAX {
                return Err(bad("too many arguments: put a path with spaces in double quotes"));
            }
        }
        if is_quoted {
            return Err(bad("a closing \" is missing; write a double quote in a name as \\\""));
        }
        words.extend(word);
        Ok(Self(words.into_iter()))
    }

    /// The next word, if there is one.
    pub(super) fn next(&mut self) -> Option<Vec<u8>> {
        self.0.next()
    }

    /// The next word, in lower case.
    pub(super) fn keyword(&mut self) -> Option<Vec<u8>> {
        self.next().map(|word| word.to_ascii_lowercase())
    }

    /// The next word as a path, which may be the folder itself.
    pub(super) fn place(&mut self) -> Result<RelPath, Refusal> {
        match self.next().as_deref() {
            None | Some(b"") => Err(bad("a path is required")),
            Some(b".") => Ok(RelPath::root()),
            Some(word) => RelPath::new(word).map_err(|error| bad(format!("path: {error}"))),
        }
    }

    /// The next word as a path below the folder.
    pub(super) fn path(&mut self) -> Result<RelPath, Refusal> {
        let path = self.place()?;
        if path.is_root() {
            Err(bad("path: this command does not accept the top of the folder"))
        } else {
            Ok(path)
        }
    }

    /// The next word as the name of a directory entry.
    pub(super) fn name(&mut self) -> Result<Name, Refusal> {
        let word = self.next().unwrap_or_default();
        Name::new(word).map_err(|error| bad(format!("name: {error}")))
    }

    /// The next word as a number.
    pub(super) fn number(&mut self, what: &str) -> Result<u64, Refusal> {
        let word = self.next().unwrap_or_default();
        parse_number(&word).ok_or_else(|| bad(format!("{what}: expected a number")))
    }

    /// The next word as the index of an entry.
    pub(super) fn index(&mut self, what: &str) -> Result<Index, Refusal> {
        self.number(what).map(Index::new)
    }

    /// Checks that no words are left.
    pub(super) fn end(mut self, usage: &str) -> Result<(), Refusal> {
        if self.next().is_some() { Err(bad(usage)) } else { Ok(()) }
    }
}

/// A path as one word.
pub(super) fn word(path: &RelPath) -> String {
    if path.is_root() { ".".to_owned() } else { escaped(path) }
}

/// A name as one word.
pub(super) fn name_word(name: &Name) -> String {
    escaped(name)
}

/// Any bytes as one word.
pub(super) fn text_word(text: &[u8]) -> String {
    let escape = |byte: &u8| match *byte {
        plain if plain.is_ascii_alphanumeric() => char::from(plain).to_string(),
        other => format!("\\x{other:02x}"),
    };
    text.iter().map(escape).collect()
}

fn escaped(shown: &impl ToString) -> String {
    shown.to_string().replace(' ', "\\x20")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn split(line: &str) -> Vec<String> {
        let mut words = Words::of(line.as_bytes()).unwrap();
        std::iter::from_fn(|| words.next()).map(|word| String::from_utf8(word).unwrap()).collect()
    }

    #[test]
    fn a_word_may_hold_spaces() {
        assert_eq!(split(r#" "a b"  c"#), ["a b", "c"]);
        assert_eq!(split(r#"a\x20b "x \"y\" z""#), ["a b", "x \"y\" z"]);
        assert_eq!(split(r#"dir/"my file".txt '"#), ["dir/my file.txt", "'"]);
        assert_eq!(split(r#""" a"#), ["", "a"]);
        for line in ["\"a", "a\\", "\\q", &"a ".repeat(60)] {
            assert!(Words::of(line.as_bytes()).is_err(), "{line}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(512))]

        /// Source: names are any bytes but a slash and zero.
        #[test]
        fn every_path_is_one_word(bytes in prop::collection::vec(any::<u8>(), 1..40), tail in "[a-z]{1,4}") {
            if let Ok(path) = RelPath::new(bytes.clone()) {
                let line = format!("{} {tail}", word(&path));
                let mut words = Words::of(line.as_bytes()).unwrap();
                prop_assert_eq!(words.place().unwrap(), path);
                prop_assert_eq!(words.next().unwrap(), tail.as_bytes());
                prop_assert!(words.next().is_none());
                // As a person writes it: between quotes, with a backslash before what is special.
                let quoted: Vec<u8> = bytes.iter().flat_map(|&byte| match byte {
                    b'"' | b'\\' => vec![b'\\', byte],
                    _ => vec![byte],
                }).collect();
                let line = [b"\"", quoted.as_slice(), b"\""].concat();
                prop_assert_eq!(Words::of(&line).unwrap().next().unwrap(), bytes);
            }
        }

        #[test]
        fn every_text_is_one_word(bytes in prop::collection::vec(any::<u8>(), 1..40)) {
            let mut words = Words::of(text_word(&bytes).as_bytes()).unwrap();
            prop_assert_eq!((words.next(), words.next()), (Some(bytes), None));
        }

        #[test]
        fn no_bytes_upset_the_words(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(mut words) = Words::of(&bytes) {
                let length: usize = std::iter::from_fn(|| words.next()).map(|word| word.len()).sum();
                prop_assert!(length <= bytes.len());
            }
        }
    }
}
