//! Text from users and files, made safe to print: escaped for a terminal, or quoted for a shell.

use std::borrow::Cow;
use std::fmt::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Whether a character changes how others look: control characters, which terminals obey, and those that change
/// the direction of writing (Unicode Standard Annex 9, 2).
#[must_use]
pub fn is_misleading(char: char) -> bool {
    char.is_control()
        || matches!(
            char,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// The text as one line, with each [misleading](is_misleading) character written like `\u{1b}`. That includes
/// the newline. Escaping twice gives the same result as escaping once.
#[must_use]
pub fn escaped(text: &str) -> Cow<'_, str> {
    if !text.contains(is_misleading) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for char in text.chars() {
        if is_misleading(char) {
            shown.extend(char.escape_unicode());
        } else {
            shown.push(char);
        }
    }
    Cow::Owned(shown)
}

/// Quotes one word of a suggested command, so that a shell reads exactly these bytes.
///
/// The result is safe to print. Misleading characters and bytes that are not UTF-8 need the form `$'\033'`,
/// which bash, zsh, ksh and POSIX.1-2024 shells understand. So does the backtick, because messages put commands
/// between backticks.
#[must_use]
pub fn shell_word(word: impl AsRef<[u8]>) -> String {
    let word = word.as_ref();
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "_-./:@%+,".contains(char);
    let needs_escape = |char: char| is_misleading(char) || char == '`';
    match std::str::from_utf8(word) {
        Ok(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        Ok(text) if !text.contains(needs_escape) => format!("'{}'", text.replace('\'', "'\\''")),
        _ => {
            let mut quoted = "$'".to_owned();
            for &byte in word {
                if matches!(byte, b' '..=b'~') && !b"'\\`!".contains(&byte) {
                    quoted.push(char::from(byte));
                } else {
                    // Octal, because shells disagree on where `\xNN` ends. Writing to a String cannot fail.
                    let _ = write!(quoted, "\\{byte:03o}");
                }
            }
            quoted + "'"
        }
    }
}

/// Quotes a path like [`shell_word`]. A leading dash gets `./` before it, so that no program takes the path for
/// an option.
#[must_use]
pub fn shell_path(path: impl AsRef<Path>) -> String {
    let bytes = path.as_ref().as_os_str().as_bytes();
    if bytes.starts_with(b"-") { shell_word([b"./", bytes].concat()) } else { shell_word(bytes) }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::process::Command;

    use super::*;

    #[test]
    fn misleading_characters_are_escaped_once() {
        let once = escaped("a\x1b[2J\n\u{9b}\u{202e} é\\");
        assert_eq!(once, "a\\u{1b}[2J\\u{a}\\u{9b}\\u{202e} é\\");
        assert_eq!(escaped(&once), once);
    }

    #[test]
    fn words_are_quoted_only_where_needed() {
        assert_eq!(shell_path("/srv/www/index.html"), "/srv/www/index.html");
        assert_eq!(shell_path("o'neil café"), "'o'\\''neil café'");
        assert_eq!(shell_path("-rf"), "./-rf");
        assert_eq!(shell_path(OsStr::from_bytes(b"caf\xe91")), "$'caf\\3511'");
    }

    /// Every byte alone and between others, read by the real shell.
    #[test]
    fn bash_reads_back_every_quoted_word() {
        let mut words: Vec<Vec<u8>> = (1..=u8::MAX)
            .flat_map(|byte| [vec![byte], vec![b'a', byte, b'7'], vec![0xff, byte, b'\'']])
            .collect();
        words.extend(["", "$HOME", "a\u{202e}b", "{a,b}", "~root", "日本 語"].map(Vec::from));
        let line = words.iter().map(shell_word).collect::<Vec<_>>().join(" ");
        assert!(!line.contains(is_misleading) && !line.contains('`'));
        let script = format!("printf '%s\\0' {line}");
        let printed = Command::new("bash").args(["-c", &script]).output().unwrap().stdout;
        assert_eq!(printed, [words.join(&0), vec![0]].concat());
    }
}
