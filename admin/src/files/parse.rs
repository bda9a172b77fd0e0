//! Parses request lines of the file API.

use std::ops::RangeInclusive;
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::{Expect, LOCK_TTL_MS};
use pickbox_types::name::RelPath;
use pickbox_types::once::{KEY_BYTES, KEY_TTL_MS};
use pickbox_types::requests::Freshness;

use super::words::Words;
use super::{FileCommand, Mode, TOKENS_MAX, Terms, parse_key, parse_mode, past, txn};
use crate::protocol::arguments::parse_number;
use crate::protocol::refusal::{Refusal, bad};

/// Parses the arguments of a request; `None` if `word` is not of this API.
pub(crate) fn parse(
    word: &[u8],
    rest: &[u8],
    freshness: Freshness,
) -> Option<Result<FileCommand, Refusal>> {
    match past::parse(word, rest) {
        Some(Ok(query)) if query.is_change() && freshness == Freshness::Local => return None,
        Some(query) => return Some(query.map(|query| FileCommand::Past { query, freshness })),
        None => {}
    }
    let parse = match word.to_ascii_uppercase().as_slice() {
        b"OPEN" => return Some(parse_open(rest, freshness)),
        b"STAT" => return Some(parse_stat(rest, freshness)),
        b"LIST" => return Some(parse_list(rest, freshness)),
        b"HISTORY" => return Some(parse_history(rest, freshness)),
        // Changes need a majority, and the version behind a handle is fixed: `LOCAL` makes no sense for either.
        _ if freshness == Freshness::Local => return None,
        b"TXN" => return Some(txn::parse(rest).map(FileCommand::Transact)),
        b"READ" | b"WRITE" => parse_piece,
        b"CLOSE" => parse_close,
        b"PUT" => parse_put,
        b"DELETE" | b"MKDIR" => parse_one,
        b"RENAME" => parse_rename,
        b"LOCK" => parse_lock,
        b"LOCKS" => parse_locks,
        b"UNLOCK" => parse_unlock,
        b"ONCE" => parse_once,
        b"WATCH" => parse_watch,
        _ => return None,
    };
    Some(parse(word, rest))
}

fn parse_open(rest: &[u8], freshness: Freshness) -> Result<FileCommand, Refusal> {
    const USAGE: &str = "usage: OPEN path r|w|rw|a [create] [exclusive]";
    let mut words = Words::of(rest)?;
    let path = words.path()?;
    let mode = match words.keyword().as_deref() {
        Some(b"r") => Mode::Read,
        Some(b"w") => Mode::Write,
        Some(b"rw") => Mode::Update,
        Some(b"a") => Mode::Append,
        _ => return Err(bad(USAGE)),
    };
    let (mut create, mut exclusive) = (false, false);
    while let Some(word) = words.keyword() {
        match word.as_slice() {
            b"create" if !create => create = true,
            b"exclusive" if !exclusive => exclusive = true,
            _ => return Err(bad(USAGE)),
        }
    }
    if mode == Mode::Read && (create || exclusive) {
        return Err(bad("create and exclusive need a mode that writes (w, rw or a)"));
    }
    if mode != Mode::Read && freshness == Freshness::Local {
        return Err(bad("LOCAL works only for reading: a change needs a majority of the hosts"));
    }
    Ok(FileCommand::Open { path, mode, create, exclusive, freshness })
}

fn parse_piece(word: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    let mut words = Words::of(rest)?;
    let (handle, offset, length) =
        (words.number("handle")?, words.number("offset")?, words.number("length")?);
    words.end("usage: READ handle offset length, or WRITE handle offset length")?;
    if offset.checked_add(length).is_none_or(|end| i64::try_from(end).is_err()) {
        return Err(bad("the offset or length exceeds the maximum file size"));
    }
    let is_read = word.eq_ignore_ascii_case(b"READ");
    Ok(if is_read {
        FileCommand::Read { handle, offset, length }
    } else {
        FileCommand::Write { handle, offset, length }
    })
}

fn parse_close(_: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    let mut words = Words::of(rest)?;
    let handle = words.number("handle")?;
    let (terms, mode) = parse_terms_of_file(words)?;
    Ok(FileCommand::Close { handle, terms, mode })
}

fn parse_stat(rest: &[u8], freshness: Freshness) -> Result<FileCommand, Refusal> {
    let mut words = Words::of(rest)?;
    let path = words.path()?;
    words.end("usage: STAT path; put a path with spaces in double quotes")?;
    Ok(FileCommand::Stat { path, freshness })
}

fn parse_list(rest: &[u8], freshness: Freshness) -> Result<FileCommand, Refusal> {
    const USAGE: &str = "usage: LIST [path] [after NAME]; use . for the top of the folder";
    let mut words = Words::of(rest)?;
    let path = if rest.is_empty() { RelPath::root() } else { words.place()? };
    let after = match words.keyword().as_deref() {
        None => None,
        Some(b"after") => Some(words.name()?),
        Some(_) => return Err(bad(USAGE)),
    };
    words.end(USAGE)?;
    Ok(FileCommand::List { path, after, freshness })
}

fn parse_history(rest: &[u8], freshness: Freshness) -> Result<FileCommand, Refusal> {
    const USAGE: &str =
        "usage: HISTORY [path] [before KEY], where KEY is the \"next\" field of the previous page";
    let mut words = Words::of(rest)?;
    let below = if rest.is_empty() { RelPath::root() } else { words.place()? };
    let before = match words.keyword().as_deref() {
        None => None,
        Some(b"before") => {
            let key = words.next().and_then(|word| parse_key(std::str::from_utf8(&word).ok()?));
            Some(key.ok_or_else(|| bad(USAGE))?)
        }
        Some(_) => return Err(bad(USAGE)),
    };
    words.end(USAGE)?;
    Ok(FileCommand::History { below, before, freshness })
}

fn parse_put(_: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    let mut words = Words::of(rest)?;
    let (path, length) = (words.path()?, words.number("length")?);
    if i64::try_from(length).is_err() {
        return Err(bad("the offset or length exceeds the maximum file size"));
    }
    let (terms, mode) = parse_terms_of_file(words)?;
    Ok(FileCommand::Put { path, length, terms, mode })
}

fn parse_one(word: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    let mut words = Words::of(rest)?;
    let path = words.path()?;
    let terms = parse_terms(words)?;
    let is_delete = word.eq_ignore_ascii_case(b"DELETE");
    Ok(if is_delete {
        FileCommand::Delete { path, terms }
    } else {
        FileCommand::MakeDirectory { path, terms }
    })
}

fn parse_rename(_: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    let mut words = Words::of(rest)?;
    let (from, to) = (words.path()?, words.path()?);
    Ok(FileCommand::Rename { from, to, terms: parse_terms(words)? })
}

/// `if-version N|absent` and `token N`, in any order.
fn parse_terms(words: Words) -> Result<Terms, Refusal> {
    match parse_terms_of_file(words)? {
        (terms, None) => Ok(terms),
        (_, Some(_)) => Err(bad("mode is allowed only with PUT and CLOSE")),
    }
}

/// The same, and `mode OCTAL`.
fn parse_terms_of_file(mut words: Words) -> Result<(Terms, Option<u16>), Refusal> {
    let (mut terms, mut mode) = (Terms::default(), None);
    while let Some(word) = words.keyword() {
        match word.as_slice() {
            b"mode" if mode.is_none() => {
                let bits = words.keyword().and_then(|word| parse_mode(&word));
                mode =
                    Some(bits.ok_or_else(|| bad("mode: expected octal permissions such as 640"))?);
            }
            b"if-version" if terms.expect.is_none() => {
                terms.expect = Some(parse_expect(words.keyword().as_deref())?);
            }
            b"token" if terms.tokens.len() < TOKENS_MAX => terms.tokens.push(words.index("token")?),
            _ => {
                return Err(bad(
                    "the path may be followed only by if-version N, if-version absent or \
                     token N; put a path with spaces in double quotes",
                ));
            }
        }
    }
    Ok((terms, mode))
}

fn parse_expect(word: Option<&[u8]>) -> Result<Expect, Refusal> {
    let index = |word| parse_number(word).map(|index| Expect::Version(Index::new(index)));
    match word {
        Some(b"absent") => Ok(Expect::Absent),
        word => word.and_then(index).ok_or_else(|| {
            bad("if-version: expected a version number (see STAT) or the word absent")
        }),
    }
}

fn parse_lock(_: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    const USAGE: &str = "usage: LOCK path TTL [renew TOKEN], where TTL is a duration such as 30s, 5m or 2h, \
         at most 24h";
    let mut words = Words::of(rest)?;
    let path = words.path()?;
    let ttl =
        words.next().and_then(|word| parse_ttl(&word, &LOCK_TTL_MS)).ok_or_else(|| bad(USAGE))?;
    let renew = match words.keyword().as_deref() {
        None => None,
        Some(b"renew") => Some(words.index("token")?),
        Some(_) => return Err(bad(USAGE)),
    };
    words.end(USAGE)?;
    Ok(FileCommand::Lock { path, ttl, renew })
}

fn parse_locks(_: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    Words::of(rest)?.end("LOCKS takes no arguments")?;
    Ok(FileCommand::Locks)
}

/// Parses a number of seconds, or a number with `s`, `m` or `h`.
fn parse_ttl(word: &[u8], range_ms: &RangeInclusive<u64>) -> Option<Duration> {
    let (digits, unit) = match word.split_last()? {
        (b's', digits) => (digits, 1),
        (b'm', digits) => (digits, 60),
        (b'h', digits) => (digits, 60 * 60),
        _ => (word, 1),
    };
    let ttl = Duration::from_secs(parse_number(digits)?.checked_mul(unit)?);
    let ms = u64::try_from(ttl.as_millis()).ok()?;
    range_ms.contains(&ms).then_some(ttl)
}

fn parse_unlock(_: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    let mut words = Words::of(rest)?;
    let (path, token) = (words.path()?, words.index("token")?);
    words.end("usage: UNLOCK path TOKEN")?;
    Ok(FileCommand::Unlock { path, token })
}

fn parse_once(_: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    const USAGE: &str = "usage: ONCE key [TTL TICKET], where the key has 1 to 1024 bytes, TTL is a duration such \
         as 30s, 5m or 24h, at most 366 days, and TICKET is a random number";
    let mut words = Words::of(rest)?;
    let key = words.next().filter(|key| KEY_BYTES.contains(&key.len()));
    let Some(ttl) = words.next() else {
        let key = key.ok_or_else(|| bad(USAGE))?;
        return Ok(FileCommand::Once { key, ttl: Duration::ZERO, ticket: 0 });
    };
    let ttl = parse_ttl(&ttl, &KEY_TTL_MS);
    let ticket = words.next().and_then(|word| parse_number(&word));
    words.end(USAGE)?;
    match (key, ttl, ticket) {
        (Some(key), Some(ttl), Some(ticket)) => Ok(FileCommand::Once { key, ttl, ticket }),
        _ => Err(bad(USAGE)),
    }
}

fn parse_watch(_: &[u8], rest: &[u8]) -> Result<FileCommand, Refusal> {
    const USAGE: &str = "usage: WATCH [path] [from INDEX]; use . for the top of the folder";
    let mut words = Words::of(rest)?;
    let below = if rest.is_empty() { RelPath::root() } else { words.place()? };
    let after = match words.keyword().as_deref() {
        None => None,
        Some(b"from") => Some(words.index("from")?),
        Some(_) => return Err(bad(USAGE)),
    };
    words.end(USAGE)?;
    Ok(FileCommand::Watch { below, after })
}
