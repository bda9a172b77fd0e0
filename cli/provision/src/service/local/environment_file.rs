//! Reads and changes a file as systemd's `EnvironmentFile=` reads it (systemd.exec(5)).

use std::ops::Range;

/// systemd ends a line at either of these.
const LINE_ENDS: [char; 2] = ['\n', '\r'];
const BLANKS: [char; 2] = [' ', '\t'];

/// One `KEY=value`.
struct Assignment<'a> {
    key: &'a str,
    value: String,
    /// Its bytes in the file, without the end of its last line.
    span: Range<usize>,
}

/// A position in a file.
struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
}

/// What a file consists of, apart from whitespace.
enum Item<'a> {
    Assignment(Assignment<'a>),
    /// Its bytes in the file, without the end of its line.
    Comment(Range<usize>),
    /// A line without `=`.
    Ignored,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, rest: text }
    }

    fn offset(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    fn take(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let first = chars.next()?;
        self.rest = chars.as_str();
        Some(first)
    }

    fn take_if(&mut self, wanted: char) -> bool {
        self.rest.starts_with(wanted) && self.take().is_some()
    }

    /// Goes on to the first of these characters, or to the end of the file.
    fn take_until(&mut self, ends: &[char]) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(ends).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn item(&mut self) -> Option<Item<'a>> {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
        let start = self.offset();
        if matches!(self.take()?, '#' | ';') {
            self.take_until(&LINE_ENDS);
            return Some(Item::Comment(start..self.offset()));
        }
        self.take_until(&['=', '\n', '\r']);
        let key = self.text[start..self.offset()].trim_end_matches(BLANKS);
        if !self.take_if('=') {
            return Some(Item::Ignored);
        }
        let value = self.value();
        Some(Item::Assignment(Assignment { key, value, span: start..self.offset() }))
    }

    /// Any number of quoted parts, and then one without quotes. A quote that is not closed ends with the file.
    fn value(&mut self) -> String {
        let mut value = String::new();
        loop {
            self.rest = self.rest.trim_start_matches(BLANKS);
            if self.take_if('\'') {
                value.push_str(self.take_until(&['\'']));
                self.take();
            } else if self.take_if('"') {
                value.push_str(&self.double_quoted());
            } else {
                return value + &self.unquoted();
            }
        }
    }

    fn double_quoted(&mut self) -> String {
        let mut part = String::new();
        loop {
            part.push_str(self.take_until(&['"', '\\']));
            if self.take() != Some('\\') {
                return part;
            }
            match self.take() {
                None | Some('\n') => {}
                Some(escaped @ ('"' | '\\' | '`' | '$')) => part.push(escaped),
                Some(other) => part.extend(['\\', other]),
            }
        }
    }

    /// Quotes are ordinary characters here.
    fn unquoted(&mut self) -> String {
        let mut part = String::new();
        loop {
            let plain = self.take_until(&['\\', '\n', '\r']);
            if !self.take_if('\\') {
                return part + plain.trim_end_matches(BLANKS);
            }
            part.push_str(plain);
            part.extend(self.take().filter(|it| !LINE_ENDS.contains(it)));
        }
    }
}

fn assignments<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = Assignment<'a>> {
    let mut reader = Reader::new(text);
    std::iter::from_fn(move || reader.item()).filter_map(move |item| match item {
        Item::Assignment(found) if found.key == key => Some(found),
        _ => None,
    })
}

/// The value of a variable. Its last assignment counts.
pub(super) fn value(text: &str, key: &str) -> Option<String> {
    assignments(text, key).last().map(|it| it.value)
}

/// The value that a text after `=` stands for. `None` if the text goes on after that value.
pub(super) fn decoded(written: &str) -> Option<String> {
    let mut reader = Reader::new(written);
    let value = reader.value();
    reader.rest.is_empty().then_some(value)
}

/// The text after `=` that stands for a value. It has quotes only if it needs them.
pub(super) fn encoded(value: &str) -> String {
    let escaped = value.replace('\\', r"\\");
    if decoded(&escaped).as_deref() == Some(value) {
        escaped
    } else {
        format!("\"{}\"", escaped.replace('"', "\\\""))
    }
}

/// The file with one assignment of this value, in place of the last one. Comments and other variables stay.
pub(super) fn with_value(text: &str, key: &str, new: &str) -> String {
    let line = format!("{key}={}", encoded(new));
    let mut former: Vec<_> = assignments(text, key).collect();
    let Some(last) = former.pop() else { return with_line(text, &line) };
    if last.value == new {
        return text.to_owned();
    }
    let mut text = text.to_owned();
    text.replace_range(last.span, &line);
    for Assignment { span, .. } in former.into_iter().rev() {
        let line_end = usize::from(text[span.end..].starts_with('\n'));
        text.replace_range(span.start..span.end + line_end, "");
    }
    text
}

/// Adds a line at the end. If an open quote or a backslash would swallow it there, it goes to the start.
fn with_line(text: &str, line: &str) -> String {
    let gap = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
    let before = format!("{text}{gap}");
    let is_closed = value(&format!("{before}END=here"), "END").is_some_and(|it| it == "here");
    if is_closed && !before.ends_with("\\\n") {
        format!("{before}{line}\n")
    } else {
        format!("{line}\n{text}")
    }
}

/// Before version 254, systemd continued a comment that ends with a backslash on the next line. This marks such lines
/// as comments, so that every version reads the result as those versions read `text`.
pub(super) fn with_continued_comments(text: &str) -> String {
    let mut marked = String::new();
    let mut copied = 0;
    let mut reader = Reader::new(text);
    while let Some(item) = reader.item() {
        let Item::Comment(span) = item else { continue };
        let mut line = &text[span];
        while line.chars().rev().take_while(|it| *it == '\\').count() % 2 == 1 {
            reader.take();
            let start = reader.offset();
            line = reader.take_until(&LINE_ENDS);
            if !line.is_empty() && !line.trim_start_matches(BLANKS).starts_with(['#', ';']) {
                marked.extend([&text[copied..start], "# "]);
                copied = start;
            }
        }
    }
    marked + &text[copied..]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FILES: &str = r#"(A=|B=|[ \t\n\n\r'"\\#;=$aü]){0,24}"#;

    /// systemd 252 gives these values.
    #[test]
    fn a_value_is_read_by_the_rules_of_systemd() {
        for (text, expected) in [
            ("A=one \\\n  two\nB=x", Some("one   two")),
            (" A \t= one 'two'  \r\n", Some("one 'two'")),
            ("A='one\\\n\"two'\n", Some("one\\\n\"two")),
            ("A=\"one\\\n\\\"\\$\\\\\\n\"", Some("one\"$\\\\n")),
            ("A='one' \"two\" three 'four'", Some("onetwothree 'four'")),
            ("A=one\\\\two\\three\\ ", Some("one\\twothree ")),
            ("A=one # two", Some("one # two")),
            ("A=one\nA=two\n#A=three\n;A=four", Some("two")),
            ("A=one\\\r\ntwo", Some("one")),
            ("A='one\nB=two\n", Some("one\nB=two\n")),
            ("A=\nB=one", Some("")),
            ("B='\nA=one\n'", None),
            ("B=one\\\nA=two", None),
            ("export A=one\nA\nAA=two", None),
        ] {
            assert_eq!(value(text, "A").as_deref(), expected, "{text:?}");
        }
    }

    #[test]
    fn an_older_systemd_continues_a_comment() {
        let text = "A=one\n# was: \\\nA=two \\\n three\nB=x\n";
        assert_eq!(value(text, "A").unwrap(), "two  three");
        assert_eq!(with_continued_comments(text), "A=one\n# was: \\\n# A=two \\\n#  three\nB=x\n");
        for same in ["#A=one \\\n# two\nA=three", "# \\\\\nA=one", "# \\\n\nA=one", "A='# \\\nx'"] {
            assert_eq!(with_continued_comments(same), same);
        }
    }

    proptest! {
        #[test]
        fn a_change_sets_its_variable_and_no_other(text in FILES, new in FILES, is_older: bool) {
            let read = |text: &str| if is_older { with_continued_comments(text) } else { text.to_owned() };
            let before = read(&text);
            let after = read(&with_value(&before, "A", &new));
            prop_assert_eq!(value(&after, "A"), Some(new), "{:?}", after);
            prop_assert_eq!(value(&after, "B"), value(&before, "B"), "{:?}", after);
        }
    }
}
