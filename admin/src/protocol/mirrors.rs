//! The request `MIRROR`: makes tokens for mirrors, and revokes mirrors. `STATUS` lists them.

use std::fmt;
use std::time::Duration;

use pickbox_types::mirrors::{MIRRORS_MAX, MirrorRefusal};
use pickbox_types::name::RelPath;

use crate::protocol::arguments::{parse_number, parse_path, split_word};
use crate::protocol::join_tokens::{LIFETIME_DEFAULT, parse_lifetime, parse_name};
use crate::protocol::members::NodeName;
use crate::protocol::refusal::{Code, Refusal, bad};

const USAGE: &str =
    "usage: MIRROR TOKEN [for NAME] [ttl DURATION] [uses N] [path PATH], or MIRROR REVOKE name";

/// A request about mirrors; answered when its change is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorRequest {
    /// Create a token.
    Token(TokenTerms),
    /// Remove the mirror with this name.
    Revoke(String),
}

/// What a mirror token admits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenTerms {
    /// The directory that its mirrors receive.
    pub directory: RelPath,
    /// The only name that it admits; `None`: any that is free.
    pub name: Option<NodeName>,
    /// How long it is valid.
    pub lifetime: Duration,
    /// How many mirrors it admits.
    pub uses: u32,
}

/// The end of a `MIRROR TOKEN` line that names a directory; empty for the whole folder.
#[must_use]
pub fn path_words(directory: &RelPath) -> String {
    let path = directory.to_string().replace(' ', "\\x20");
    if directory.is_root() { String::new() } else { format!(" path {path}") }
}

/// The request line.
impl fmt::Display for MirrorRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revoke(name) => write!(f, "MIRROR REVOKE {name}"),
            Self::Token(TokenTerms { directory, name, lifetime, uses }) => {
                let name = name.as_ref().map_or_default(|name| format!(" for {name}"));
                let (seconds, path) = (lifetime.as_secs(), path_words(directory));
                write!(f, "MIRROR TOKEN{name} ttl {seconds}s uses {uses}{path}")
            }
        }
    }
}

/// Parses what follows `MIRROR`.
pub(crate) fn parse(text: &[u8]) -> Result<MirrorRequest, Refusal> {
    let (verb, rest) = split_word(text);
    match verb.to_ascii_uppercase().as_slice() {
        b"TOKEN" => parse_terms(rest).map(MirrorRequest::Token),
        b"REVOKE" => {
            let name = str::from_utf8(rest).ok();
            let name = name
                .filter(|name| !name.is_empty() && name.bytes().all(|it| it.is_ascii_graphic()));
            let why = "expected the name of a mirror, as `pickbox mirrors` shows it";
            name.map(|name| MirrorRequest::Revoke(name.to_owned())).ok_or_else(|| bad(why))
        }
        _ => Err(bad(USAGE)),
    }
}

fn parse_terms(mut rest: &[u8]) -> Result<TokenTerms, Refusal> {
    let (mut directory, mut name, mut lifetime, mut uses) = (RelPath::root(), None, None, None);
    while !rest.is_empty() {
        let (word, behind) = split_word(rest);
        let (value, next) = split_word(behind);
        let text = str::from_utf8(value).unwrap_or_default();
        rest = next;
        match word.to_ascii_lowercase().as_slice() {
            b"for" if name.is_none() => name = Some(parse_name(text)?),
            b"ttl" if lifetime.is_none() => lifetime = Some(parse_lifetime(text)?),
            b"uses" if uses.is_none() => uses = Some(parse_uses(value)?),
            b"path" => (directory, rest) = (parse_path(behind)?, &[]),
            _ => return Err(bad(USAGE)),
        }
    }
    let (lifetime, uses) = (lifetime.unwrap_or(LIFETIME_DEFAULT), uses.unwrap_or(1));
    if name.is_some() && uses > 1 {
        return Err(bad(
            "a token for one name can be used only once: leave out the name or the number of uses",
        ));
    }
    Ok(TokenTerms { directory, name, lifetime, uses })
}

fn parse_uses(text: &[u8]) -> Result<u32, Refusal> {
    let is_allowed =
        |uses: &u32| usize::try_from(*uses).is_ok_and(|it| (1..=MIRRORS_MAX).contains(&it));
    let uses = parse_number(text).and_then(|uses| u32::try_from(uses).ok()).filter(is_allowed);
    uses.ok_or_else(|| bad(format!("uses: expected a number from 1 to {MIRRORS_MAX}")))
}

/// Why the mirrors were not changed.
pub(crate) fn refusal(reason: &MirrorRefusal) -> Refusal {
    let code = match reason {
        MirrorRefusal::Unknown(_) | MirrorRefusal::NoToken => Code::NotFound,
        MirrorRefusal::Taken(_) | MirrorRefusal::OtherName(_) => Code::Taken,
        MirrorRefusal::TooMany | MirrorRefusal::TooManyTokens => Code::TooMany,
        MirrorRefusal::NeedsUpgrade => Code::Blocked,
        MirrorRefusal::Invalid => return bad(reason.to_string()),
    };
    Refusal::new(code, reason.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_read_as_it_is_written_or_refused() {
        for line in [
            "MIRROR TOKEN ttl 3600s uses 1",
            "MIRROR TOKEN for edge ttl 60s uses 1 path uses\\x20up/ttl",
            "MIRROR TOKEN ttl 60s uses 1024 path a",
            "MIRROR REVOKE edge-1",
        ] {
            assert_eq!(parse(&line.as_bytes()[7..]).unwrap().to_string(), line);
        }
        let tokens = ["uses 0", "uses 1025", "uses", "for a uses 2", "path", "path ../a", "a"];
        for words in tokens.map(|it| format!("TOKEN {it}")).iter().map(String::as_str) {
            assert!(parse(words.as_bytes()).is_err(), "{words}");
        }
        assert!(parse(b"REVOKE a b").is_err() && parse(b"REVOKE").is_err() && parse(b"").is_err());
    }
}
