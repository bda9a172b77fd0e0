//! `TOKEN`: join tokens, each of which lets one node, or a stated number, become a member. See `pickbox_raft::token`.

use std::fmt;
use std::fmt::Write as _;
use std::time::Duration;

use pickbox_raft::token::USES_MAX;
use pickbox_types::name::RelPath;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::protocol::members::NodeName;
use crate::protocol::refusal::{Refusal, bad};
use crate::text::path_text::{self, hex_byte};

/// How long a join token is valid by default.
pub const LIFETIME_DEFAULT: Duration = Duration::from_hours(1);
/// Shorter ones would expire on the way to the new node.
pub const LIFETIME_MIN: Duration = Duration::from_mins(1);
/// Longer ones would be forgotten while they are still valid.
pub const LIFETIME_MAX: Duration = Duration::from_hours(24);

const _: () = assert!(
    LIFETIME_MIN.as_secs() <= LIFETIME_DEFAULT.as_secs()
        && LIFETIME_DEFAULT.as_secs() <= LIFETIME_MAX.as_secs()
);

/// The id of a token, shown as 16 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenId(pub [u8; 8]);

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A request about join tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenRequest {
    /// Create a token; answered when it is committed.
    Create {
        /// The only name that its node may have; `None`: any that is free.
        name: Option<NodeName>,
        /// From [`LIFETIME_MIN`] to [`LIFETIME_MAX`].
        lifetime: Duration,
        /// How many nodes it admits, from 1 to [`USES_MAX`]; 1 if it has a name, or is for a witness.
        uses: u8,
        /// Whether it admits a witness, and nothing else.
        is_witness: bool,
    },
    /// List the tokens.
    List,
    /// Revoke a token; answered when that is committed.
    Revoke(TokenId),
}

/// The secret line that lets a node join. It is sent to the client and shown nowhere else.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinLine(pub Zeroizing<String>);

impl fmt::Debug for JoinLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinLine")
    }
}

/// A valid join token, without its secret. The fields have the same names in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenReport {
    /// Its id, 16 hex digits.
    pub token_id: String,
    /// The only name that its node may have, if it was made for one.
    pub node_id: Option<String>,
    /// The member that made it.
    pub issued_by: String,
    /// For how many more seconds it is valid, by the clock of the node that was asked.
    pub seconds_left: u64,
    /// How many more hosts it admits.
    #[serde(default = "one_use")]
    pub uses_left: u32,
    /// What it admits, if it is a token for mirrors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<MirrorTerms>,
    /// Whether it admits a witness.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
}

/// The tokens of version 0.2.0 have one use.
const fn one_use() -> u32 {
    1
}

/// What a valid mirror token admits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorTerms {
    /// The directory that its mirrors receive; empty for the whole folder.
    #[serde(with = "path_text::json")]
    pub directory: RelPath,
}

impl fmt::Display for MirrorTerms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("mirrors of ")?;
        if self.directory.is_root() {
            f.write_str("the whole folder")
        } else {
            self.directory.fmt(f)
        }
    }
}

impl fmt::Display for TokenReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { token_id, node_id, issued_by, seconds_left, uses_left, mirror, witness } = self;
        let name = node_id.as_deref().unwrap_or("-");
        write!(
            f,
            "token.{token_id}: for {name} issued_by {issued_by} seconds_left {seconds_left}"
        )?;
        if *uses_left > 1 {
            write!(f, " uses_left {uses_left}")?;
        }
        if *witness {
            f.write_str(" admits a witness")?;
        }
        mirror.iter().try_for_each(|terms| write!(f, " admits {terms}"))
    }
}

/// All lines of `TOKEN LIST`.
pub(crate) fn list_text(tokens: &[TokenReport]) -> String {
    let mut text = format!("OK  {} join tokens\n", tokens.len());
    for token in tokens {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{token}");
    }
    text
}

/// Parses the arguments of `TOKEN CREATE`.
pub(crate) fn parse_create(words: &[&str]) -> Result<TokenRequest, Refusal> {
    let usage = || {
        bad(
            "usage: TOKEN CREATE [witness] [for NAME] [ttl DURATION] [uses N], for example TOKEN CREATE for \
             node4 ttl 30m",
        )
    };
    let (mut name, mut lifetime, mut uses) = (None, None, None);
    let after_witness =
        words.split_first().filter(|(first, _)| first.eq_ignore_ascii_case("witness"));
    let is_witness = after_witness.is_some();
    let (pairs, rest) = after_witness.map_or(words, |(_, rest)| rest).as_chunks::<2>();
    if !rest.is_empty() {
        return Err(usage());
    }
    for [word, value] in pairs {
        if word.eq_ignore_ascii_case("for") && name.is_none() {
            name = Some(parse_name(value)?);
        } else if word.eq_ignore_ascii_case("ttl") && lifetime.is_none() {
            lifetime = Some(parse_lifetime(value)?);
        } else if word.eq_ignore_ascii_case("uses") && uses.is_none() {
            let number = value.parse().ok().filter(|uses| (1..=USES_MAX).contains(uses));
            uses =
                Some(number.ok_or_else(|| bad(format!("uses: must be between 1 and {USES_MAX}")))?);
        } else {
            return Err(usage());
        }
    }
    let uses = uses.unwrap_or(1);
    if name.is_some() && uses > 1 {
        return Err(bad(
            "uses: a token for one name admits one host; leave out the name or the uses",
        ));
    }
    if is_witness && uses > 1 {
        return Err(bad("uses: a cluster has only one witness; leave out the uses"));
    }
    let lifetime = lifetime.unwrap_or(LIFETIME_DEFAULT);
    Ok(TokenRequest::Create { name, lifetime, uses, is_witness })
}

/// Parses the arguments of `TOKEN REVOKE`.
pub(crate) fn parse_revoke(words: &[&str]) -> Result<TokenRequest, Refusal> {
    let id = match words {
        [id] => parse_id(id),
        _ => None,
    };
    let usage = "expected a token id of 16 hex digits, as `pickbox token list` shows it";
    id.map(TokenRequest::Revoke).ok_or_else(|| bad(usage))
}

fn parse_id(text: &str) -> Option<TokenId> {
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    let bytes: Option<Vec<u8>> = pairs.iter().map(|pair| hex_byte(pair)).collect();
    let id = bytes?.try_into().ok()?;
    rest.is_empty().then_some(TokenId(id))
}

pub(crate) fn parse_name(text: &str) -> Result<NodeName, Refusal> {
    NodeName::parse(text).ok_or_else(|| {
        bad("for: a node name has 1-64 letters, digits, dots, underscores or dashes, and \
             must not start with a dot or dash")
    })
}

pub(crate) fn parse_lifetime(text: &str) -> Result<Duration, Refusal> {
    let shape =
        || bad("ttl: expected a number followed by s, m or h, such as 90s, 30m or 2h; at most 24h");
    let (digits, unit) = text.split_at_checked(text.len().saturating_sub(1)).ok_or_else(shape)?;
    let unit = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 60 * 60,
        _ => return Err(shape()),
    };
    let is_number = !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit());
    if !is_number {
        return Err(shape());
    }
    let seconds = digits.parse::<u64>().ok().and_then(|number| number.checked_mul(unit));
    let lifetime = seconds.map(Duration::from_secs);
    lifetime
        .filter(|lifetime| (LIFETIME_MIN..=LIFETIME_MAX).contains(lifetime))
        .ok_or_else(|| bad("ttl: must be between 1m and 24h"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::refusal::Code;

    fn create(words: &str) -> Result<(Option<String>, u64), Refusal> {
        let words: Vec<&str> = words.split_ascii_whitespace().collect();
        match parse_create(&words)? {
            TokenRequest::Create { name, lifetime, .. } => {
                Ok((name.map(|name| name.to_string()), lifetime.as_secs()))
            }
            other => panic!("{other:?}"),
        }
    }

    /// Source: fault 93: a token has an end, and not a far one.
    #[test]
    fn a_token_ends_within_a_day() {
        let node4 = || Some("node4".to_owned());
        assert_eq!(create(""), Ok((None, 3600)));
        assert_eq!(create("for node4"), Ok((node4(), 3600)));
        assert_eq!(create("witness for node4"), Ok((node4(), 3600)));
        assert_eq!(create("ttl 60s"), Ok((None, 60)));
        assert_eq!(create("TTL 1440m FOR node4"), Ok((node4(), 24 * 3600)));
        for wrong in [
            "for",
            "node4",
            "ttl",
            "ttl 60",
            "ttl h",
            "ttl -1h",
            "ttl +1h",
            "ttl 59s",
            "ttl 0h",
            "ttl 25h",
            "ttl 1441m",
            "ttl 1\u{e9}",
            "ttl 99999999999999999999h",
            "ttl 18446744073709551615h",
            "ttl 1h ttl 1h",
            "for a for b",
            "uses 0",
            "witness uses 2",
            "witness witness",
            "uses 33",
            "uses 2 uses 2",
            "uses 2 for a",
            "for ../a",
            "for node4 1h",
        ] {
            assert_eq!(create(wrong).unwrap_err().code, Code::BadRequest, "{wrong}");
        }
    }

    #[test]
    fn a_token_is_named_as_it_is_listed() {
        let id = TokenId([0, 0x1f, 2, 3, 4, 5, 6, 0xff]);
        assert_eq!(parse_revoke(&[&id.to_string()]), Ok(TokenRequest::Revoke(id)));
        for wrong in ["", "00", "001f0203040506f", "001f0203040506ff00", "001f0203040506fg"] {
            assert!(parse_revoke(&[wrong]).is_err(), "{wrong}");
        }
        assert!(parse_revoke(&[]).is_err());
    }

    #[test]
    fn tokens_are_listed_a_line_each() {
        let report = TokenReport {
            mirror: None,
            witness: false,
            token_id: "001f0203040506ff".to_owned(),
            node_id: None,
            issued_by: "node1".to_owned(),
            seconds_left: 59,
            uses_left: 1,
        };
        assert_eq!(
            list_text(&[report]),
            "OK  1 join tokens\ntoken.001f0203040506ff: for - issued_by node1 seconds_left 59\n"
        );
    }

    /// fault 90: what is logged of an answer has no secret in it.
    #[test]
    fn a_line_is_not_shown() {
        let line = JoinLine(Zeroizing::new("the secret".to_owned()));
        assert!(!format!("{line:?}").contains("secret"));
    }
}
