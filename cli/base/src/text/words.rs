//! The arguments of a program as words of text.

use std::ffi::OsString;
use std::fmt::Write;
use std::os::unix::ffi::OsStrExt;

/// Converts the arguments to text, and splits each `--flag=value` before a `--` in two. Bytes that are not
/// UTF-8 become `\xNN`, as in paths.
pub fn split(arguments: impl Iterator<Item = OsString>) -> Vec<String> {
    let mut words = Vec::new();
    let mut all_flags_seen = false;
    for argument in arguments {
        let word = to_text(&argument);
        all_flags_seen |= word == "--";
        match word.split_once('=') {
            Some((flag, value)) if !all_flags_seen && is_long_flag(flag) => {
                words.push(flag.to_owned());
                words.push(value.to_owned());
            }
            _ => words.push(word),
        }
    }
    words
}

fn to_text(argument: &OsString) -> String {
    let mut text = String::new();
    for chunk in argument.as_bytes().utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            // Writing to a String cannot fail.
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

fn is_long_flag(word: &str) -> bool {
    word.strip_prefix("--").is_some_and(|name| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::ffi::OsStringExt;

    fn split_words(words: &[&str]) -> Vec<String> {
        split(words.iter().map(OsString::from))
    }

    #[test]
    fn a_flag_and_its_value_may_be_one_word() {
        assert_eq!(split_words(&["--port=1", "-p", "2"]), ["--port", "1", "-p", "2"]);
        assert_eq!(split_words(&["--data-dir=a=b", "x=y"]), ["--data-dir", "a=b", "x=y"]);
        assert_eq!(split_words(&["--", "--a=b"]), ["--", "--a=b"]);
    }

    #[test]
    fn bytes_that_are_no_text_are_escaped() {
        let word = OsString::from_vec(b"caf\xe9".to_vec());
        assert_eq!(split([word].into_iter()), ["caf\\xe9"]);
    }
}
