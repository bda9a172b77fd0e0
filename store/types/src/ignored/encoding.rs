//! Turns the bytes of an ignore file into UTF-8 with LF or CRLF line ends, however an editor saved it.
//!
//! Text in a wrong encoding still parses, as rules that match nothing. So bytes that are in doubt are not decoded.

use std::borrow::Cow;

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The text of an ignore file; `None` if it is binary, damaged, or a mix of encodings. The result is borrowed if
/// it is the file as git reads it. Single lines of it may be invalid UTF-8.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<Cow<'_, [u8]>> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes)?,
        _ if bytes.contains(&0) => from_unmarked_utf16(bytes)?,
        _ if is_binary(bytes) => return None,
        _ => {
            let text = bytes.strip_prefix(BYTE_ORDER_MARK.as_bytes()).unwrap_or(bytes);
            return Some(with_plain_line_ends(text).map_or(Cow::Borrowed(text), Cow::Owned));
        }
    };
    // Files that were joined have a mark at the start of each part.
    let text = text.replace(BYTE_ORDER_MARK, "").into_bytes();
    Some(Cow::Owned(with_plain_line_ends(&text).unwrap_or(text)))
}

fn is_control(char: char) -> bool {
    char.is_ascii_control() && !char.is_ascii_whitespace()
}

/// Whether no line is text. A file in Latin-1 has no control characters, and only loses its lines with accents.
fn is_binary(bytes: &[u8]) -> bool {
    let mut lines = bytes.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    bytes.iter().any(|byte| is_control(char::from(*byte)))
        && lines.all(|line| str::from_utf8(line).is_err())
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    let text: String =
        char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()?;
    // As after `echo name >> file`.
    let ends_in_utf8 = bytes.ends_with(b"\n") && !text.ends_with('\n');
    (!ends_in_utf8 && !text.contains(is_control)).then_some(text)
}

/// No name has a zero byte, so those of a text are the empty halves of ASCII characters.
fn from_unmarked_utf16(bytes: &[u8]) -> Option<String> {
    let (pairs, _) = bytes.as_chunks::<2>();
    let has_utf8_line_end = |pair: &[u8; 2]| pair.contains(&b'\n') && !pair.contains(&0);
    if pairs.iter().any(has_utf8_line_end) {
        return None;
    }
    let ascii_count = |text: &String| text.bytes().filter(u8::is_ascii).count();
    let readings = [from_utf16(bytes, u16::from_le_bytes), from_utf16(bytes, u16::from_be_bytes)];
    let has_lines = |text: &String| text.contains(['\n', '\r']);
    let plausible = |text: &String| has_lines(text) || 2 * ascii_count(text) >= pairs.len();
    readings.into_iter().flatten().filter(plausible).max_by_key(ascii_count)
}

/// The text with LF in place of each line end that git does not know; `None` if it has none. macOS has files with the
/// name `Icon\r`, and the usual patterns for those stay: `Icon\r\r\n` and `Icon[\r]`.
fn with_plain_line_ends(text: &[u8]) -> Option<Vec<u8>> {
    let lines = || text.split_inclusive(|byte| *byte == b'\n');
    let ended = || lines().filter(|line| line.ends_with(b"\n"));
    let was_converted_twice = ended().count() > 1 && ended().all(|it| it.ends_with(b"\r\r\n"));
    let mut plain = Vec::with_capacity(text.len());
    for line in lines() {
        let has_lone_return =
            line.array_windows().any(|[first, next]| *first == b'\r' && !b"\r\n]".contains(next));
        if !has_lone_return && !was_converted_twice {
            plain.extend_from_slice(line);
            continue;
        }
        let mut rest = line;
        while let [byte, tail @ ..] = rest {
            match (byte, tail) {
                (b'\r', [b'\n'] | [b'\r', b'\n']) => {}
                (b'\r', [b']', ..]) => plain.push(b'\r'),
                (b'\r', _) => plain.push(b'\n'),
                _ => plain.push(*byte),
            }
            rest = tail;
        }
    }
    (plain != text).then_some(plain)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    fn lines_of(bytes: &[u8]) -> Option<Vec<String>> {
        Some(str::from_utf8(&decode(bytes)?).unwrap().lines().map(str::to_owned).collect())
    }

    proptest! {
        #[test]
        fn each_encoding_and_line_end_gives_the_same_lines(
            mut lines in prop::collection::vec("[a-z*/.#! éя日😀]{0,12}", 1..8),
            last in "[a-z.]{1,8}",
            end in prop::sample::select(&["\n", "\r\n", "\r", "\r\r\n"][..]),
            mark in prop::sample::select(&["", BYTE_ORDER_MARK][..]),
        ) {
            lines.push(last);
            let text = format!("{mark}{}{end}", lines.join(end));
            for bytes in [text.clone().into_bytes(), utf16(&text, u16::to_le_bytes), utf16(&text, u16::to_be_bytes)] {
                prop_assert_eq!(lines_of(&bytes), Some(lines.clone()), "{:?}", bytes);
            }
        }

        /// Half of the rules would be lost without a word.
        #[test]
        fn a_mix_of_encodings_is_not_decoded(
            narrow in "([a-z*/.]{1,9}\r?\n){1,3}",
            wide in "\u{feff}?([a-z*/.]{1,9}\r?\n){1,3}",
        ) {
            for wide in [utf16(&wide, u16::to_le_bytes), utf16(&wide, u16::to_be_bytes)] {
                for mix in [[narrow.as_bytes(), &wide].concat(), [&wide, narrow.as_bytes()].concat()] {
                    prop_assert_eq!(decode(&mix), None, "{:?}", mix);
                }
            }
        }

        #[test]
        fn no_text_has_a_zero_byte(bytes in prop::collection::vec(prop::sample::select(&b"\0\0\r\na]\xff\xfe\xd8"[..]), 0..24)) {
            prop_assert!(decode(&bytes).is_none_or(|text| !text.contains(&0)));
        }
    }

    #[test]
    fn what_git_reads_as_meant_is_unchanged() {
        let texts: [&[u8]; 6] =
            [b"", b"a\r\nb\r", b"Icon\r\r\n", b"Icon[\r]\nb", b"# caf\xe9\n", b"a\n\xff\x01\n"];
        for text in texts {
            assert!(matches!(decode(text), Some(Cow::Borrowed(same)) if same == text), "{text:?}");
        }
    }

    #[test]
    fn damaged_and_binary_files_are_not_decoded() {
        let files: [&[u8]; 7] = [
            b"\xff\xfea\0b",
            b"\xff\xfe\0\xd8a\0",
            b"\xff\xfe\0\0a\0\0\0",
            b"a.txt\0",
            b"a.txt\n\0\0",
            b"\0\0\0\0",
            b"\x1f\x8b\x08\xc3\n\xff\x02",
        ];
        for bytes in files {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }
}
