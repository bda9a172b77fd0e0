//! JSON that is safe to show in a terminal: names of files are arbitrary, and some characters change how all
//! text after them looks.

use std::fmt::Write;

pub use pickbox_support::terminal::is_misleading;
use serde::Serialize;

/// The value in one line. Control characters and those that change the direction of writing are escaped as
/// `\uNNNN`. A program that parses the line gets the same text.
///
/// # Errors
/// When the value cannot be JSON.
pub fn line(value: &impl Serialize) -> serde_json::Result<String> {
    serde_json::to_string(value).map(escape)
}

fn escape(text: String) -> String {
    if !text.contains(is_misleading) {
        return text;
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for char in text.chars() {
        if is_misleading(char) {
            // JSON has none of them outside of strings. Writing to a String cannot fail.
            let _ = write!(escaped, "\\u{:04x}", u32::from(char));
        } else {
            escaped.push(char);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: names such as `invoice<U+202E>fdp.exe`, which reads as `invoiceexe.pdf`.
    #[test]
    fn what_would_mislead_is_escaped_and_comes_back() {
        let name = "a\u{202e}fdp.exe caf\u{e9} \u{9b}2J";
        let text = line(&name).unwrap();
        assert_eq!(text, "\"a\\u202efdp.exe caf\u{e9} \\u009b2J\"");
        assert_eq!(serde_json::from_str::<String>(&text).unwrap(), name);
        assert_eq!(line(&["plain"]).unwrap(), "[\"plain\"]");
    }
}
