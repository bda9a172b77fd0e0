//! `pickbox conflicts`: lists conflicts.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::conflicts::{ConflictList, ConflictReport, CopyPath, SideReport};
use pickbox_admin::json;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show, table};
use pickbox_client::ask::{Output, ask_ok, freshness, parse, read_prefix};
use pickbox_client::{Session, SharedFlags};

/// Most pages to ask for: more conflicts than anybody reads.
const PAGES_MAX: usize = 10_000;

/// List the files that two hosts changed at the same time. In such a conflict, one version keeps the name (FILE),
/// and the other becomes a conflict copy (COPY). `pickbox resolve` chooses between them.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "conflicts")]
pub(crate) struct ConflictsArguments {
    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
}

pub(crate) fn list_conflicts(
    arguments: &ConflictsArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    let all = fetch_conflicts(&session, freshness(arguments.local))?;
    match shared.output() {
        Output::Json => {
            let text = json::line(&all).map_err(|error| CliError::Answer(error.to_string()))?;
            show(format!("{text}\n").as_bytes())?;
        }
        Output::People => show(conflict_table(&all).as_bytes())?,
    }
    Ok(Exit::Ok)
}

/// All pages of the list of conflicts.
pub(crate) fn fetch_conflicts(
    session: &Session,
    freshness: Freshness,
) -> Result<Vec<ConflictReport>, CliError> {
    let (mut all, mut behind) = (Vec::new(), String::new());
    for _ in 0..PAGES_MAX {
        let answer =
            ask_ok(session.target(), &format!("{}CONFLICTS{behind}", read_prefix(freshness)))?;
        let page: ConflictList = parse(&answer)?;
        all.extend(page.conflicts);
        let Some(next) = page.next else { break };
        behind = format!(" after {next}");
    }
    Ok(all)
}

fn conflict_table(conflicts: &[ConflictReport]) -> String {
    if conflicts.is_empty() {
        return "no conflicts\n".to_owned();
    }
    let head = ["FILE", "NODE", "SIZE", "COPY", "LOST BY", "SIZE", "WHEN", "STATE"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for conflict in conflicts {
        let (file, node, size) = match &conflict.winner {
            Some(side) => {
                (format!("{}@{}", conflict.path, side.index), side.node_id.clone(), weight(side))
            }
            None => (format!("{} (gone)", conflict.path), "-".to_owned(), "-".to_owned()),
        };
        let loser = &conflict.loser;
        let (copy, state) = match &conflict.copy {
            Some(CopyPath(copy)) if conflict.differs => (copy.to_string(), "differ"),
            Some(CopyPath(copy)) => (copy.to_string(), "equal now"),
            None => (conflict.path.to_string(), "in history"),
        };
        rows.push(vec![
            file,
            node,
            size,
            format!("{copy}@{}", loser.index),
            loser.node_id.clone(),
            weight(loser),
            date(conflict.wall_ms),
            state.to_owned(),
        ]);
    }
    table(&rows)
}

/// A time in milliseconds since 1970 as text, in UTC.
fn date(wall_ms: u64) -> String {
    let time =
        i64::try_from(wall_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| "-".to_owned(), |time| time.strftime("%Y-%m-%d %H:%M:%SZ").to_string())
}

fn weight(side: &SideReport) -> String {
    side.size.map_or_else(|| side.kind.clone(), |size| size.to_string())
}

#[cfg(test)]
mod tests {
    use pickbox_types::name::RelPath;

    use super::*;

    fn a_conflict(copy: Option<&str>, differs: bool) -> ConflictReport {
        let side = |index, node: &str| SideReport {
            index,
            node_id: node.to_owned(),
            kind: "file".to_owned(),
            size: Some(index * 10),
            sha256: None,
            mtime: None,
            mtime_ns: None,
        };
        let path = |text: &str| RelPath::new(text.as_bytes()).unwrap();
        ConflictReport {
            path: path("a b"),
            winner: Some(side(4, "node1")),
            copy: copy.map(|copy| CopyPath(path(copy))),
            loser: side(7, "node2"),
            since: 7,
            wall_ms: 1_700_000_000_000,
            differs,
        }
    }

    #[test]
    fn conflicts_are_a_table() {
        assert_eq!(conflict_table(&[]), "no conflicts\n");
        let all = [a_conflict(Some("a b.conflict-node2-7"), true), a_conflict(None, true)];
        let text = conflict_table(&all);
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[1].contains("a b@4") && lines[1].contains("a b.conflict-node2-7@7"),
            "{text}"
        );
        assert!(
            lines[1].contains("2023-11-14 22:13:20Z") && lines[1].ends_with("differ"),
            "{text}"
        );
        assert!(lines[2].ends_with("in history"), "{text}");
    }

    /// What is shown is what nc shows, and it comes back as it was.
    #[test]
    fn a_list_survives_its_json() {
        let conflicts = vec![a_conflict(Some("x"), false), a_conflict(None, true)];
        let list = ConflictList { open: 1, conflicts, next: Some("h.1.2".to_owned()) };
        let json = serde_json::to_string(&list).unwrap();
        assert_eq!(serde_json::from_str::<ConflictList>(&json).unwrap(), list);
    }
}
