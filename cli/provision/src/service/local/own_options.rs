//! The flags of `pickbox own` in the variable `OPTIONS`, split into words as systemd splits `$OPTIONS` in a command line.

use std::fmt;

const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];
/// The flags whose value is any text, and may look like another flag.
const TEXT_FLAGS: [&str; 2] = ["--check", "--kill"];

/// One argument.
#[derive(Clone, Debug)]
struct Word {
    /// As it is in the variable, with its quotes.
    written: String,
    /// As the program gets it.
    meant: String,
}

impl Word {
    fn new(meant: &str) -> Self {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-./:".contains(it);
        let written = if !meant.is_empty() && meant.chars().all(is_plain) {
            meant.to_owned()
        } else {
            format!("'{}'", meant.replace('\\', r"\\").replace('\'', r#"'"'"'"#))
        };
        Self { written, meant: meant.to_owned() }
    }

    /// The word at the start of a text. Unlike in a shell, a backslash also escapes between single quotes.
    fn first_of(text: &str) -> Self {
        let mut word = Self { written: String::new(), meant: String::new() };
        let mut quote = None;
        let mut chars = text.chars();
        while let Some(char) = chars.next() {
            if quote.is_none() && WHITESPACE.contains(&char) {
                break;
            }
            word.written.push(char);
            match char {
                '\\' => {
                    let escaped = chars.next();
                    word.written.extend(escaped);
                    word.meant.extend(escaped);
                }
                '\'' | '"' if quote.is_none() => quote = Some(char),
                _ if quote == Some(char) => quote = None,
                _ => word.meant.push(char),
            }
        }
        word
    }

    /// systemd ends a word with the text, even in a quote or after a backslash. Such a one would swallow a further word.
    fn closed(self) -> Self {
        let followed = Self::first_of(&format!("{} x", self.written));
        if followed.written == self.written { self } else { Self::new(&self.meant) }
    }
}

/// Where a flag is among the words.
struct Occurrence {
    words: std::ops::Range<usize>,
    value: Option<String>,
}

/// The words of `OPTIONS`. They keep the admin's quoting, and are equal if the program gets the same arguments.
#[derive(Clone, Debug)]
pub(super) struct OwnOptions(Vec<Word>);

impl OwnOptions {
    pub(super) fn split(value: &str) -> Self {
        let mut words = Vec::new();
        let mut rest = value.trim_start_matches(WHITESPACE);
        while !rest.is_empty() {
            let word = Word::first_of(rest);
            rest = rest[word.written.len()..].trim_start_matches(WHITESPACE);
            words.push(word.closed());
        }
        Self(words)
    }

    fn arguments(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|it| it.meant.as_str())
    }

    /// Each `FLAG VALUE` and `FLAG=VALUE`.
    fn occurrences(&self, flag: &str) -> Vec<Occurrence> {
        let mut found = Vec::new();
        let mut arguments = self.arguments().enumerate();
        while let Some((at, argument)) = arguments.next() {
            if argument == flag {
                let value = arguments.next().map(|(_, it)| it.to_owned());
                found.push(Occurrence { words: at..self.0.len().min(at + 2), value });
            } else if let Some(value) =
                argument.strip_prefix(flag).and_then(|it| it.strip_prefix('='))
            {
                found.push(Occurrence { words: at..at + 1, value: Some(value.to_owned()) });
            } else if TEXT_FLAGS.contains(&argument) {
                arguments.next();
            }
        }
        found
    }

    pub(super) fn values(&self, flag: &str) -> Vec<String> {
        self.occurrences(flag).into_iter().filter_map(|it| it.value).collect()
    }

    /// Gives a flag exactly these values, at the place of its first one.
    pub(super) fn set(&mut self, flag: &str, values: &[String]) {
        let mut place = self.0.len();
        for former in self.occurrences(flag).into_iter().rev() {
            place = former.words.start;
            self.0.drain(former.words);
        }
        self.0.splice(place..place, values.iter().flat_map(|it| [Word::new(flag), Word::new(it)]));
    }

    /// Adds a flag without a value, unless it is there.
    pub(super) fn switch_on(&mut self, switch: &str) {
        if self.occurrences(switch).is_empty() {
            self.0.push(Word::new(switch));
        }
    }
}

impl PartialEq for OwnOptions {
    fn eq(&self, other: &Self) -> bool {
        self.arguments().eq(other.arguments())
    }
}

impl fmt::Display for OwnOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(|it| it.written.as_str()).collect::<Vec<_>>().join(" "))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// systemd 252 gives these arguments.
    #[test]
    fn words_are_split_by_the_rules_of_systemd() {
        for (value, expected) in [
            (" a\t b\n", &["a", "b"][..]),
            (r#"a'b c'"d 'e" '' f\ g"#, &["ab cd 'e", "", "f g"]),
            (r#"'a\'b\\' "\n""#, &[r"a'b\", "n"]),
            ("a 'b c", &["a", "b c"]),
            ("a\\", &["a"]),
        ] {
            assert_eq!(OwnOptions::split(value).arguments().collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn the_text_of_a_command_is_no_flag() {
        let options = OwnOptions::split(r#"--kill '--ttl=1s' "--ttl" 2s --ttl=3s"#);
        assert_eq!(options.values("--ttl"), ["2s", "3s"]);
    }

    proptest! {
        #[test]
        fn a_further_flag_leaves_the_words_as_they_are(value in r#"[ \n'"\\aü]{0,12}"#, check in r#"[ '"\\$aü]{0,8}"#) {
            let before = OwnOptions::split(&value);
            let mut after = before.clone();
            after.set("--check", std::slice::from_ref(&check));
            let read = OwnOptions::split(&after.to_string());
            prop_assert!(read.arguments().eq(before.arguments().chain(["--check", &check])), "{}", after);
        }
    }
}
