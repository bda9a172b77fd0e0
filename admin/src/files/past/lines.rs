//! The request lines about the past: parsing them, and writing them.

use std::fmt;

use pickbox_types::content_id::ContentId;
use pickbox_types::past::{At, ChangeOrder, ChangeQuery, ChangeScope, Depth, PastQuery, TreeQuery};
use pickbox_types::snapshots::{SnapshotChange, SnapshotName};

use crate::files::words::{self, Words};
use crate::files::{key_words, parse_key};
use crate::protocol::refusal::{Refusal, bad};

const DEPTHS: [(Depth, &str); 3] =
    [(Depth::Zero, "self"), (Depth::One, "entries"), (Depth::All, "all")];

const SCOPES: [(ChangeScope, &str); 3] =
    [(ChangeScope::Files, "notes"), (ChangeScope::WithTimes, "times"), (ChangeScope::Jobs, "jobs")];

/// Parses the arguments of a request; `None` if `word` is not about the past.
pub(in crate::files) fn parse(word: &[u8], rest: &[u8]) -> Option<Result<PastQuery, Refusal>> {
    let parse = match word.to_ascii_uppercase().as_slice() {
        b"MOMENT" => parse_moment,
        b"TREE" => parse_tree,
        b"CHANGES" => parse_changes,
        b"CONTENT" => parse_content,
        b"SNAPSHOT" => parse_snapshot,
        _ => return None,
    };
    Some(Words::of(rest).and_then(parse))
}

fn text(words: &mut Words, usage: &str) -> Result<String, Refusal> {
    let text = words.next().and_then(|word| String::from_utf8(word).ok());
    text.filter(|text| !text.is_empty()).ok_or_else(|| bad(usage))
}

fn snapshot_name(words: &mut Words, usage: &str) -> Result<SnapshotName, Refusal> {
    text(words, usage)?.try_into().map_err(bad)
}

fn parse_moment(mut words: Words) -> Result<PastQuery, Refusal> {
    const USAGE: &str = "usage: MOMENT [index N|time MILLISECONDS|snapshot NAME]";
    let at = match words.keyword().as_deref() {
        None => At::Now,
        Some(b"index") => At::Index(words.index("index")?),
        Some(b"time") => At::Time(words.number("time")?),
        Some(b"snapshot") => At::Snapshot(snapshot_name(&mut words, USAGE)?),
        Some(_) => return Err(bad(USAGE)),
    };
    words.end(USAGE).map(|()| PastQuery::Moment(at))
}

fn parse_tree(mut words: Words) -> Result<PastQuery, Refusal> {
    const USAGE: &str = "usage: TREE path INDEX self|entries|all [after PATH] [trees]; use . for the top of the folder";
    let (path, index) = (words.place()?, words.index("index")?);
    let depth = words.keyword().unwrap_or_default();
    let (depth, _) =
        DEPTHS.into_iter().find(|(_, word)| word.as_bytes() == depth).ok_or_else(|| bad(USAGE))?;
    let (mut after, mut takes_trees) = (None, false);
    while let Some(word) = words.keyword() {
        match word.as_slice() {
            b"after" if after.is_none() => after = Some(words.path()?),
            b"trees" => takes_trees = true,
            _ => return Err(bad(USAGE)),
        }
    }
    if after.as_ref().is_some_and(|after| !after.is_within(&path)) {
        return Err(bad("after: expected the \"next\" field of the previous page"));
    }
    Ok(with_trees(PastQuery::Tree(TreeQuery { path, index, depth, after }), takes_trees))
}

fn with_trees(query: PastQuery, takes_trees: bool) -> PastQuery {
    if takes_trees { PastQuery::WithTrees(Box::new(query)) } else { query }
}

fn parse_changes(mut words: Words) -> Result<PastQuery, Refusal> {
    const USAGE: &str = "usage: CHANGES path [node NAME] [since INDEX] [until INDEX] [newest-first] \
                         [after KEY] [notes|times|jobs] [trees]; use . for the top of the folder";
    let mut query = ChangeQuery { path: words.place()?, ..ChangeQuery::default() };
    let (mut scope, mut takes_trees) = (None, false);
    while let Some(word) = words.keyword() {
        match word.as_slice() {
            b"node" => query.node = Some(text(&mut words, USAGE)?),
            b"since" => query.since = Some(words.index("since")?),
            b"until" => query.until = Some(words.index("until")?),
            b"trees" => takes_trees = true,
            b"newest-first" => query.order = ChangeOrder::NewestFirst,
            b"after" => {
                query.after = Some(parse_key(&text(&mut words, USAGE)?).ok_or_else(|| bad(USAGE))?);
            }
            other => {
                let named = SCOPES.into_iter().find(|(_, word)| word.as_bytes() == other);
                scope = Some(named.ok_or_else(|| bad(USAGE))?.0);
            }
        }
    }
    let query = match scope {
        Some(scope) => PastQuery::NotedChanges(query, scope),
        None => PastQuery::Changes(query),
    };
    Ok(with_trees(query, takes_trees))
}

fn parse_content(mut words: Words) -> Result<PastQuery, Refusal> {
    const USAGE: &str = "usage: CONTENT sha256 size offset, or CONTENT sha256 forgotten";
    let content = ContentId::parse_hex(&text(&mut words, USAGE)?).ok_or_else(|| bad(USAGE))?;
    let size = text(&mut words, USAGE)?;
    if size.eq_ignore_ascii_case("forgotten") {
        return words.end(USAGE).map(|()| PastQuery::IsForgotten(content));
    }
    let (size, offset) = (Words::of(size.as_bytes())?.number("size")?, words.number("offset")?);
    words.end(USAGE).map(|()| PastQuery::Content { content, size, offset })
}

fn parse_snapshot(mut words: Words) -> Result<PastQuery, Refusal> {
    const USAGE: &str = "usage: SNAPSHOT LIST, SNAPSHOT FORGOTTEN, SNAPSHOT CREATE name [copy], SNAPSHOT DELETE name, \
                         SNAPSHOT KEEP-CUTS, or SNAPSHOT SCHEDULE [hourly N] [daily N]";
    let change = match words.keyword().as_deref() {
        Some(b"list") => return words.end(USAGE).map(|()| PastQuery::Snapshots),
        Some(b"forgotten") => return words.end(USAGE).map(|()| PastQuery::ForgottenInSnapshots),
        Some(b"create") => {
            let name = snapshot_name(&mut words, USAGE)?;
            match words.keyword().as_deref() {
                flag @ (None | Some(b"copy")) => {
                    SnapshotChange::Create { name, is_copied: flag.is_some() }
                }
                Some(_) => return Err(bad(USAGE)),
            }
        }
        Some(b"delete") => SnapshotChange::Delete(snapshot_name(&mut words, USAGE)?),
        Some(b"keep-cuts") => SnapshotChange::KeepCuts,
        Some(b"schedule") => {
            let (mut hourly, mut daily) = (None, None);
            while let Some(word) = words.keyword() {
                // A larger number is refused when it is applied, like any that exceeds the limit.
                let count = Some(u16::try_from(words.number("count")?).unwrap_or(u16::MAX));
                match word.as_slice() {
                    b"hourly" => hourly = count,
                    b"daily" => daily = count,
                    _ => return Err(bad(USAGE)),
                }
            }
            SnapshotChange::Schedule { hourly, daily }
        }
        _ => return Err(bad(USAGE)),
    };
    words.end(USAGE).map(|()| PastQuery::ChangeSnapshots(change))
}

/// The first word of a request.
pub(in crate::files) fn word(query: &PastQuery) -> &'static str {
    match query {
        PastQuery::WithTrees(query) => word(query),
        PastQuery::Moment(_) => "MOMENT",
        PastQuery::Tree(_) => "TREE",
        PastQuery::Changes(_) | PastQuery::NotedChanges(..) => "CHANGES",
        PastQuery::Content { .. } | PastQuery::IsForgotten(_) => "CONTENT",
        PastQuery::Snapshots | PastQuery::ChangeSnapshots(_) | PastQuery::ForgottenInSnapshots => {
            "SNAPSHOT"
        }
    }
}

/// Writes what follows the first word.
pub(in crate::files) fn arguments(query: &PastQuery, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match query {
        PastQuery::WithTrees(query) => arguments(query, f).and_then(|()| f.write_str(" trees")),
        PastQuery::Moment(At::Now) => Ok(()),
        PastQuery::Moment(At::Index(index)) => write!(f, " index {index}"),
        PastQuery::Moment(At::Time(wall_ms)) => write!(f, " time {wall_ms}"),
        PastQuery::Moment(At::Snapshot(name)) => write!(f, " snapshot {name}"),
        PastQuery::Tree(TreeQuery { path, index, depth, after }) => {
            let depth = DEPTHS.iter().find(|(it, _)| it == depth).map_or("", |(_, word)| word);
            write!(f, " {} {index} {depth}", words::word(path))?;
            option(f, "after", after.as_ref().map(words::word))
        }
        PastQuery::Changes(query) => change_arguments(query, f),
        PastQuery::NotedChanges(query, scope) => {
            change_arguments(query, f)?;
            SCOPES
                .iter()
                .filter(|(it, _)| it == scope)
                .try_for_each(|(_, word)| write!(f, " {word}"))
        }
        PastQuery::IsForgotten(content) => write!(f, " {content} forgotten"),
        PastQuery::ForgottenInSnapshots => f.write_str(" FORGOTTEN"),
        PastQuery::Content { content, size, offset } => write!(f, " {content} {size} {offset}"),
        PastQuery::Snapshots => f.write_str(" LIST"),
        PastQuery::ChangeSnapshots(SnapshotChange::Create { name, is_copied }) => {
            write!(f, " CREATE {name}{}", if *is_copied { " copy" } else { "" })
        }
        PastQuery::ChangeSnapshots(SnapshotChange::KeepCuts) => f.write_str(" KEEP-CUTS"),
        // No node takes these two from a client.
        PastQuery::ChangeSnapshots(SnapshotChange::ReserveCut) => f.write_str(" RESERVE-CUT"),
        PastQuery::ChangeSnapshots(SnapshotChange::PinCut(_)) => f.write_str(" PIN-CUT"),
        PastQuery::ChangeSnapshots(SnapshotChange::Delete(name)) => write!(f, " DELETE {name}"),
        PastQuery::ChangeSnapshots(SnapshotChange::Schedule { hourly, daily }) => {
            f.write_str(" SCHEDULE")?;
            option(f, "hourly", *hourly)?;
            option(f, "daily", *daily)
        }
    }
}

fn change_arguments(query: &ChangeQuery, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let ChangeQuery { path, node, since, until, order, after } = query;
    write!(f, " {}", words::word(path))?;
    let escaped = |node: &String| node.as_bytes().escape_ascii().to_string();
    option(f, "node", node.as_ref().map(|node| escaped(node).replace(' ', "\\x20")))?;
    option(f, "since", *since)?;
    option(f, "until", *until)?;
    f.write_str(if *order == ChangeOrder::NewestFirst { " newest-first" } else { "" })?;
    option(f, "after", after.map(key_words))
}

fn option(f: &mut fmt::Formatter<'_>, word: &str, value: Option<impl fmt::Display>) -> fmt::Result {
    value.map_or(Ok(()), |value| write!(f, " {word} {value}"))
}

#[cfg(test)]
mod tests {
    use pickbox_types::requests::Freshness;

    use crate::files::parse;

    fn again(line: &str) -> Option<String> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let parsed = parse(word.as_bytes(), rest.as_bytes(), Freshness::Fresh)?;
        parsed.ok().map(|command| command.to_string())
    }

    #[test]
    fn requests_are_written_as_they_are_read() {
        let content = format!("CONTENT {} 9 0", "ab".repeat(32));
        for line in [
            "MOMENT",
            "MOMENT index 7",
            "MOMENT time 1700000000000",
            "MOMENT snapshot before-upgrade",
            "TREE . 7 all",
            "TREE . 7 all after b trees",
            "CHANGES . notes trees",
            r"TREE a\x20b 7 entries after a\x20b/c",
            r"CHANGES a node web\x202 since 1 until 9 newest-first after 5.2",
            "CHANGES . since 1 times",
            &content,
            &content.replace("9 0", "forgotten"),
            "SNAPSHOT FORGOTTEN",
            "SNAPSHOT LIST",
            "SNAPSHOT CREATE a copy",
            "SNAPSHOT DELETE a",
            "SNAPSHOT SCHEDULE hourly 24 daily 0",
        ] {
            assert_eq!(again(line).as_deref(), Some(line));
        }
        for line in ["MOMENT 7", "TREE a 7", "TREE a 7 all after b", "SNAPSHOT CREATE 12"] {
            assert_eq!(again(line), None, "{line}");
        }
    }
}
