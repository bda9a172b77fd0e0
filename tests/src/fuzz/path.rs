//! Names and paths, however they come: as bytes, in a line, in JSON, in an entry, as the rules of an ignore file.

use std::sync::Arc;

use pickbox_admin::path_text::{from_json, from_line, to_json};
use pickbox_types::ignored::{Ignored, Rules};
use pickbox_types::name::{Name, RelPath};

use super::world::{is_name, is_path};

/// Takes bytes for each of them.
pub(super) fn take(bytes: &[u8]) {
    assert_eq!(Name::new(bytes).is_ok(), is_name(bytes), "a name is what POSIX says");
    let path = RelPath::new(bytes);
    assert_eq!(path.is_ok(), is_path(bytes), "a path is names");
    path.iter().for_each(check);
    from_line(bytes).iter().for_each(check);
    if let Ok(text) = str::from_utf8(bytes) {
        from_json(text).iter().for_each(check);
    }
    if let Ok((name, rest)) = postcard::take_from_bytes::<Name>(bytes) {
        assert!(is_name(name.as_bytes()) && rest.len() < bytes.len(), "{name:?}");
        assert_eq!(again(&name), Some(name));
    }
    if let Ok((path, _)) = postcard::take_from_bytes::<RelPath>(bytes) {
        check(&path);
    }
    check_rules(bytes);
}

/// Any bytes are rules or are undecodable, and a text means in UTF-16 what it means in UTF-8.
fn check_rules(bytes: &[u8]) {
    let Ok(path) = RelPath::new("a/b") else { return };
    let judge = |rules: Rules| Ignored::new([(RelPath::root(), Arc::new(rules))].into());
    let rules = Rules::parse(bytes);
    assert_eq!(rules.is_undecodable(), rules.decoded().is_none());
    let all = judge(rules);
    let rule = all.by(&path, false);
    assert!(rule.is_none() || all.undecodable_above(&path).is_none(), "{rule:?}");
    let is_plain = |char: char| char != '\u{feff}' && (!char.is_control() || "\r\n".contains(char));
    if let Some(text) = str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_plain)) {
        let marked = format!("\u{feff}{text}");
        let wide: Vec<_> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let wide = Rules::parse(&wide);
        // A last byte that is a line feed may be the end of a line in UTF-8.
        assert!(wide.is_undecodable() || judge(wide).by(&path, false) == rule, "in UTF-16");
    }
}

fn again<T: serde::Serialize + serde::de::DeserializeOwned>(value: &T) -> Option<T> {
    postcard::from_bytes(&postcard::to_vec(value).ok()?).ok()
}

/// A path is one in every form, and made of its names.
fn check(path: &RelPath) {
    assert!(is_path(path.as_bytes()), "{path:?}");
    assert_eq!(from_line(path.to_string().as_bytes()).as_ref(), Ok(path), "in a line");
    assert_eq!(from_json(&to_json(path)).as_ref(), Ok(path), "in JSON");
    assert_eq!(again(path).as_ref(), Some(path), "in an entry");
    let line = path.to_string();
    // Nor marks that turn the direction of what follows.
    let is_shown = |char: char| {
        !char.is_control()
            && !matches!(char, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    assert!(line.chars().all(is_shown), "{line:?} can be shown");
    let names: Vec<Vec<u8>> = path.names().map(Vec::from).collect();
    assert_eq!(names.join(&b'/'), path.as_bytes(), "it is its names");
    if let Some((above, name)) = path.split() {
        assert!(path.is_within(&above) && !above.is_within(path), "it lies below");
        assert_eq!(above.join(&name), *path, "it is an entry of its directory");
    }
}

/// Paths, and what looks like some.
pub(super) fn examples() -> Vec<Vec<u8>> {
    let long = [b'x'; 255];
    let deep = b"d/".repeat(2047);
    let texts: [&[u8]; 21] = [
        b"\xff\xfeb\0\r\0\n\0",
        b"\0a\0/\0\n",
        b"# c\r*\r!a\r",
        b"",
        b"a",
        b"a/b/c",
        b"/a",
        b"a//b",
        b"a/",
        b".",
        b"a/../b",
        b"..a/.b",
        b"a\0b",
        b"caf\xe9\\",
        "caf\u{e9}/\u{1f600}".as_bytes(),
        br"a\x2fb\n\t\r\\\'",
        b"caf\x00e9",
        &long,
        b"\x03a/b",
        b" a \n",
        b"a\\x2e\\x2e/\\x00",
    ];
    let whole =
        [[&deep[..], b"x"].concat(), [&deep[..], b"xy"].concat(), [&long[..], b"x"].concat()];
    texts.iter().map(|text| text.to_vec()).chain(whole).collect()
}
