//! The names of conflict copies.
//!
//! Programs choose files by name, so a copy must not get a name that makes them treat it wrongly. A web server sends
//! `config.php.conflict-web2-174` as text, with its passwords, and `include sites-enabled/*` loads every name without
//! a leading dot.

use std::fmt::Display;

use pickbox_types::name::{NAME_BYTES_MAX, Name, RelPath};
use pickbox_types::rules::{ConflictNames, RuleSet};

use super::level::Level;

/// The endings of scripts that web servers execute, in any case. A change of this list needs a new level.
const SCRIPT_ENDINGS: [&str; 24] = [
    "php", "php3", "php4", "php5", "php7", "php8", "pht", "phtml", "phar", "cgi", "fcgi", "pl",
    "py", "rb", "lua", "shtml", "asp", "aspx", "ashx", "asmx", "jsp", "jspx", "cfm", "cfc",
];

/// The most letters and digits that count as an ending.
const ENDING_BYTES_MAX: usize = 16;

/// How the conflict copies of one name are named.
#[derive(Debug)]
pub(crate) struct CopyNames<'a> {
    /// A dot, or nothing.
    lead: &'static [u8],
    name: &'a [u8],
    /// The ending to repeat, with its dot, or nothing.
    ending: &'a [u8],
}

impl<'a> CopyNames<'a> {
    /// For `name` in the directory `parent`, at this level and with these rules.
    pub(crate) fn new(
        (parent, name): (&RelPath, &'a Name),
        is_directory: bool,
        level: Level,
        rules: &RuleSet,
    ) -> Self {
        let plain = Self { lead: b"", name: name.as_bytes(), ending: b"" };
        let ending = ending_of(name.as_bytes());
        if level < Level::RULES {
            return plain;
        }
        match rules.policy(parent.join(name).as_bytes(), is_directory).conflicts {
            ConflictNames::Hidden if plain.name.starts_with(b".") => Self { ending, ..plain },
            ConflictNames::Hidden => Self { lead: b".", ending, ..plain },
            ConflictNames::Copy if is_script(ending) && !is_directory => Self { ending, ..plain },
            ConflictNames::Copy => plain,
        }
    }

    /// `NAME.conflict-NODE-INDEX`, with `-2` and so on from the second try on; `None` if that is no valid name. The
    /// mark follows the name, so that programs that load `*.conf` do not load the copy. A long name is shortened.
    pub(crate) fn name(
        &self,
        node: impl Display,
        index: impl Display,
        number: u32,
    ) -> Option<Name> {
        let Self { lead, name, ending } = *self;
        let again = if number > 1 { format!("-{number}") } else { String::new() };
        let mark = format!(".conflict-{node}-{index}{again}");
        let room = NAME_BYTES_MAX.saturating_sub(lead.len() + mark.len() + ending.len());
        Name::new([lead, cut(name, room), mark.as_bytes(), ending].concat()).ok()
    }
}

/// The last dot of a name with the letters and digits after it. A leading dot counts only before a script's ending.
fn ending_of(name: &[u8]) -> &[u8] {
    let letters = name.iter().rev().take_while(|byte| byte.is_ascii_alphanumeric()).count();
    let (stem, ending) = name.split_at(name.len().saturating_sub(letters + 1));
    let is_ending = ending.starts_with(b".") && (1..=ENDING_BYTES_MAX).contains(&letters);
    if is_ending && (!stem.is_empty() || is_script(ending)) { ending } else { b"" }
}

fn is_script(ending: &[u8]) -> bool {
    let letters = ending.strip_prefix(b".").unwrap_or_default();
    SCRIPT_ENDINGS.iter().any(|script| letters.eq_ignore_ascii_case(script.as_bytes()))
}

/// The first bytes of a name, at most `room`, cut between UTF-8 characters if possible.
fn cut(name: &[u8], room: usize) -> &[u8] {
    let Some((kept, [next, ..])) = name.split_at_checked(room) else { return name };
    let inside = |byte: u8| byte & 0b1100_0000 == 0b1000_0000;
    if !inside(*next) {
        return kept;
    }
    // A character has at most three bytes after its first; more are not UTF-8.
    let tail = kept.iter().rev().take_while(|byte| inside(**byte)).count();
    match kept.split_at_checked(kept.len().saturating_sub(tail + 1)) {
        Some((shorter, _)) if tail < 3 && !shorter.is_empty() => shorter,
        _ => kept,
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::pattern::Pattern;
    use pickbox_types::rules::{Assignment, RuleChange};
    use proptest::prelude::*;

    use super::*;

    /// The name of a copy, in a folder with the rule `/site conflicts=hidden`.
    fn copy_of(path: &str, is_directory: bool, level: Level, number: u32) -> String {
        let hidden = vec![Assignment::Conflicts(ConflictNames::Hidden)];
        let change = RuleChange::Set(Pattern::parse("/site").unwrap(), hidden);
        let rules = RuleSet::default().changed(&change).unwrap();
        let (parent, name) = RelPath::new(path).unwrap().split().unwrap();
        let names = CopyNames::new((&parent, &name), is_directory, level, &rules);
        String::from_utf8(names.name("web2", 174, number).unwrap().as_bytes().to_vec()).unwrap()
    }

    #[test]
    fn scripts_and_hidden_copies_repeat_their_ending() {
        for (path, copy) in [
            ("config.php", "config.php.conflict-web2-174.php"),
            ("INDEX.PHP", "INDEX.PHP.conflict-web2-174.PHP"),
            (".env.php", ".env.php.conflict-web2-174.php"),
            (".php", ".php.conflict-web2-174.php"),
            ("php", "php.conflict-web2-174"),
            ("shop.conf", "shop.conf.conflict-web2-174"),
            ("site/a/shop.conf", ".shop.conf.conflict-web2-174.conf"),
            ("site/config.php", ".config.php.conflict-web2-174.php"),
            ("site/default", ".default.conflict-web2-174"),
            ("site/.env", ".env.conflict-web2-174"),
            ("site/a.conflict-web1-7", ".a.conflict-web1-7.conflict-web2-174"),
        ] {
            assert_eq!(copy_of(path, false, Level::RULES, 1), copy);
        }
        assert_eq!(copy_of("a.php", false, Level::RULES, 2), "a.php.conflict-web2-174-2.php");
        assert_eq!(copy_of("a.php", true, Level::RULES, 1), "a.php.conflict-web2-174");
    }

    #[test]
    fn the_levels_of_former_releases_keep_their_names() {
        for level in [Level::FIRST, Level::LISTS] {
            assert_eq!(copy_of("site/config.php", false, level, 1), "config.php.conflict-web2-174");
        }
    }

    proptest! {
        #[test]
        fn no_name_is_too_long_to_keep_its_ending_and_its_mark(
            stem in "[a-zé€. -]{0,83}|[a-z]{240,251}",
            is_hidden: bool,
            number in 1u32..=64,
        ) {
            let directory = if is_hidden { "site" } else { "other" };
            let copy = copy_of(&format!("{directory}/{stem}.php"), false, Level::RULES, number);
            prop_assert_eq!(copy.rsplit('.').next(), Some("php"));
            prop_assert!(copy.contains(".conflict-web2-174") && (!is_hidden || copy.starts_with('.')));
        }
    }

    #[test]
    fn a_cut_name_ends_between_characters_where_it_can() {
        assert_eq!(cut(b"short", 10), b"short");
        assert_eq!(cut(b"plain", 3), b"pla");
        assert_eq!(cut("aé".as_bytes(), 2), b"a");
        assert_eq!(cut("aéb".as_bytes(), 3), "aé".as_bytes());
        assert_eq!(cut("a€€".as_bytes(), 6), "a€".as_bytes());
        assert_eq!(cut("a𝄞".as_bytes(), 4), b"a");
        assert_eq!(cut(&[0x80; 9], 4), [0x80; 4], "no UTF-8: cut where it is");
        assert_eq!(cut("é".as_bytes(), 1), &"é".as_bytes()[..1], "something must remain");
    }
}
