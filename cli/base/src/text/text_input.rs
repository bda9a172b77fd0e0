//! Text that people write in files, as editors of all systems save it: with a byte-order mark, in UTF-16, with
//! other line ends, or with blanks and quotes that only look like those of a keyboard.

use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

/// Decodes a file: UTF-8, or UTF-16 in either byte order.
///
/// # Errors
/// With what is wrong and what to do, as the end of a sentence.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes)?,
        // Text has no zero bytes: these are the empty halves of letters in UTF-16.
        [_, 0, ..] => from_utf16(bytes, u16::from_le_bytes)?,
        [0, _, ..] => from_utf16(bytes, u16::from_be_bytes)?,
        _ => str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
            let before = bytes.get(..error.valid_up_to()).unwrap_or_default();
            let line = String::from_utf8_lossy(before).matches('\n').count() + 1;
            format!("line {line} is not UTF-8: save the file as UTF-8")
        })?,
    };
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    // The text may be a secret.
    let units: Zeroizing<Vec<u16>> = Zeroizing::new(pairs.iter().copied().map(unit).collect());
    let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
    text.ok_or_else(|| "it is damaged UTF-16: save the file as UTF-8".to_owned())
}

/// The text as it was meant: `\n` ends each line, and outside of quotes every blank is a space and every quote
/// one of a keyboard. Text between quotes stays as it is.
pub fn tidy(text: &str) -> String {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    text.split_inclusive('\n').map(tidy_line).collect()
}

fn tidy_line(line: &str) -> String {
    let mut open = None;
    let tidy = |char: char| match (open, char) {
        (Some(end), _) if char == end => {
            open = None;
            Some(plain_quote(char))
        }
        // The rest of the line is a comment.
        (None, '#') => {
            open = Some('\n');
            Some(char)
        }
        (None, '"' | '\'' | '\u{201c}' | '\u{201d}' | '\u{201e}' | '\u{2018}') => {
            open = Some(end_of(char));
            Some(plain_quote(char))
        }
        (None, '\u{feff}' | '\u{200b}') => None,
        (None, _) if char.is_whitespace() && !['\n', '\t'].contains(&char) => Some(' '),
        _ => Some(char),
    };
    line.chars().filter_map(tidy).collect()
}

/// The quote that closes what this one opens.
fn end_of(quote: char) -> char {
    match quote {
        '\u{201c}' | '\u{201d}' => '\u{201d}',
        '\u{201e}' => '\u{201c}',
        '\u{2018}' => '\u{2019}',
        plain => plain,
    }
}

fn plain_quote(char: char) -> char {
    match char {
        '\u{201c}' | '\u{201d}' | '\u{201e}' => '"',
        '\u{2018}' | '\u{2019}' => '\'',
        other => other,
    }
}

/// A path from a place where no shell expands it: `~` is the home directory there too.
///
/// # Errors
/// With a sentence, if that directory is not known.
pub fn path(written: &Path) -> Result<PathBuf, String> {
    path_from(written, std::env::var_os("HOME").map(PathBuf::from))
}

fn path_from(written: &Path, home: Option<PathBuf>) -> Result<PathBuf, String> {
    let mut parts = written.components();
    let first = parts.next().map(|first| first.as_os_str().to_string_lossy().into_owned());
    if !first.as_ref().is_some_and(|first| first.starts_with('~')) {
        return Ok(written.to_owned());
    }
    let home = home.filter(|home| first.as_deref() == Some("~") && home.is_absolute());
    let below = parts.as_path();
    let whole = |home: PathBuf| if below == Path::new("") { home } else { home.join(below) };
    home.map(whole).ok_or_else(|| {
        format!(
            "'{}' begins with ~, and whose home directory that is is not known here: write the whole path, \
             such as /srv/shared. A directory that is really called so is ./{0}.",
            written.display().to_string().escape_debug()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    /// Source: what Notepad, Excel and PowerShell's `>` write.
    #[test]
    fn every_encoding_with_a_mark_is_read() {
        let text = "port = 8001 # é\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
        }
        assert!(decode(b"a\nb\ncaf\xe9").unwrap_err().starts_with("line 3 is not UTF-8"));
        assert!(decode(b"\xff\xfea\0b").unwrap_err().contains("UTF-16"));
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn blanks_and_quotes_are_those_of_a_keyboard() {
        for (written, meant) in [
            ("a\u{a0}=\u{a0}1\r\nb = 2\r", "a = 1\nb = 2\n"),
            ("a = \u{201c}x y\u{201d}", "a = \"x y\""),
            ("a = \u{2018}x\u{2019} \u{3000}", "a = 'x'  "),
            ("a = \"x\u{a0}y \u{201c}z\u{201d}\"", "a = \"x\u{a0}y \u{201c}z\u{201d}\""),
            ("# don\u{2019}t\u{a0}care\nb\u{a0}= 1", "# don\u{2019}t\u{a0}care\nb = 1"),
        ] {
            assert_eq!(tidy(written), meant);
        }
    }

    #[test]
    fn a_tilde_is_the_home_directory() {
        let at =
            |written: &str, home: Option<&str>| path_from(Path::new(written), home.map(Into::into));
        assert_eq!(at("~", Some("/users/me")).unwrap(), Path::new("/users/me"));
        assert_eq!(at("~/a/b", Some("/users/me")).unwrap(), Path::new("/users/me/a/b"));
        for plain in ["/a/~", "a/~/b", "./~", "-", "data"] {
            assert_eq!(at(plain, None).unwrap(), Path::new(plain));
        }
        for (written, home) in [("~/a", None), ("~you/a", Some("/users/me")), ("~/a", Some(""))] {
            assert!(at(written, home).unwrap_err().contains("write the whole path"), "{written}");
        }
    }
}
