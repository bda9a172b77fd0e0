//! Explains in sentences why a path is as it is: a pure function of the facts.

use pickbox_support::terminal::escaped;
use pickbox_types::why::{
    Agreed, Disk, FileOnDisk, Kind, NodeFacts, PendingWork, Program, Reason, RuleLine,
    VersionSummary, WhyReport, error_words,
};

use crate::advice::{Adviser, inert};

/// The sentences, a line each; each line ends with a newline.
#[must_use]
pub fn text(report: &WhyReport) -> String {
    advised_text(report, &Adviser::default())
}

/// The same, with the commands completed for a reader.
#[must_use]
pub fn advised_text(report: &WhyReport, adviser: &Adviser) -> String {
    let mut lines = vec![format!("{} on {}", report.path, report.node)];
    match (&report.agreed, &report.deleted) {
        (Some(agreed), _) => lines.extend(agreed_lines(agreed)),
        (None, Some(deleted)) => lines.push(format!(
            "The cluster has no such file: {} deleted it at index {}, {}.",
            deleted.author,
            deleted.index,
            date(deleted.wall_ms)
        )),
        (None, None) => {
            lines.push("The cluster has no such file, and no record of its deletion.".into());
        }
    }
    let has_cuts = |node: &str| report.cut_by.as_deref() == Some(node);
    lines.push(disk_line("In this folder", &report.here));
    lines.extend(
        reason_lines(&report.here, has_cuts(&report.node))
            .map(|line| adviser.message_about(Some(&report.node), &line)),
    );
    lines.extend(report.rules.iter().map(|RuleLine { pattern, key, value }| {
        format!("The rule {key}={value} applies to it, through the pattern {pattern}")
    }));
    for (name, facts) in &report.others {
        let Some(facts) = facts else {
            lines.push(format!("{name} is offline or does not answer."));
            continue;
        };
        lines.push(other_line(name, report.agreed.as_ref(), facts));
        lines.extend(
            reason_lines(facts, has_cuts(name))
                .map(|line| format!("{name}: {}", adviser.message_about(Some(name), &line))),
        );
    }
    // Ignore rules, names of programs and the texts of other nodes are not to be trusted.
    lines.iter().map(|line| escaped(line).into_owned() + "\n").collect()
}

fn agreed_lines(agreed: &Agreed) -> Vec<String> {
    let Agreed { thing, author, changed, wall_ms, mtime, version } = agreed;
    let when = wall_ms.map_or(String::new(), |wall_ms| format!(", {}", date(wall_ms)));
    let modified = mtime
        .and_then(|secs| u64::try_from(secs).ok())
        .map_or(String::new(), |secs| format!("; modified {}", date(secs.saturating_mul(1000))));
    let what = of_thing(thing);
    let mut lines = vec![format!(
        "The cluster has {what}: {author} wrote it at index {}{when}{modified}.",
        thing.index
    )];
    if *changed > thing.index {
        lines.push(format!("Its name, mode, owner or time was changed at index {changed}."));
    }
    let seen: Vec<String> = version.iter().map(|(node, at)| format!("{node} {at}")).collect();
    lines.push(format!(
        "It follows earlier writes to this file, the last of each host at these indexes: {}.",
        seen.join(", ")
    ));
    lines
}

fn kind(kind: Kind) -> &'static str {
    match kind {
        Kind::File => "a file",
        Kind::Directory => "a directory",
        Kind::Symlink => "a symlink",
        Kind::Special => "a pipe, socket or device",
        Kind::Mounted => "a mount point or subvolume",
    }
}

fn of_thing(thing: &VersionSummary) -> String {
    match &thing.sha256 {
        Some(sha256) => format!("a file of {} bytes, SHA-256 {sha256}", thing.size),
        None => kind(thing.kind).to_owned(),
    }
}

fn of_stands(stands: &FileOnDisk) -> String {
    match stands.kind {
        Kind::File => format!("a file of {} bytes", stands.size),
        other => kind(other).to_owned(),
    }
}

fn disk_line(place: &str, facts: &NodeFacts) -> String {
    match &facts.disk {
        Disk::Nothing => format!("{place} it does not exist."),
        Disk::AsAgreed(_) => format!("{place} it is up to date."),
        Disk::Other(stands) => {
            format!(
                "{place} it is {}, which differs from the cluster's version.",
                of_stands(stands)
            )
        }
        Disk::Unreadable(number) => {
            format!("{place} it cannot be checked: {}.", error_words(*number))
        }
    }
}

fn other_line(name: &str, agreed: Option<&Agreed>, facts: &NodeFacts) -> String {
    let here = agreed.map(|agreed| &agreed.thing);
    let line = disk_line(&format!("In the folder of {name}"), facts);
    match &facts.version {
        version if version.as_ref() == here => line,
        Some(version) => format!(
            "{line} That host has applied changes up to index {}, so it should have {} from index {}.",
            facts.applied,
            of_thing(version),
            version.index
        ),
        None => {
            format!(
                "{line} That host has applied changes up to index {}, so it should have no file at \
                 this path.",
                facts.applied
            )
        }
    }
}

fn programs(by: &[Program], hidden: bool) -> String {
    let mut names: Vec<String> = by
        .iter()
        .map(|program| format!("{} (pid {})", inert(&program.name), program.pid))
        .collect();
    if names.is_empty() && hidden {
        return "a process that the daemon is not allowed to see (to identify it, run `pickbox \
             why PATH` on that host as root or as the user of the process)"
            .to_owned();
    }
    if hidden {
        names.push("possibly other processes that the daemon is not allowed to see".to_owned());
    }
    names.join(", ")
}

/// A line for each reason. Pending work has the words of STATUS, unless the node is too old to send them.
/// `has_cuts` says whether the node sends the path in cuts.
fn reason_lines(facts: &NodeFacts, has_cuts: bool) -> impl Iterator<Item = String> {
    let is_explained = |one: &&Reason| facts.pending.iter().any(|work| work.reason == **one);
    let others = facts.reasons.iter().filter(move |one| !is_explained(one));
    let line = move |one: &Reason| match one {
        Reason::Open { by, hidden } if has_cuts => format!(
            "It is open for writing by {}. Its changes are replicated with each cut of its service, even while it \
             is open.",
            programs(by, *hidden)
        ),
        other => reason(other),
    };
    facts.pending.iter().map(pending_line).chain(others.map(line))
}

fn pending_line(work: &PendingWork) -> String {
    let text = &work.text;
    match (&work.action, work.next_step_ms.unwrap_or_default().div_ceil(1_000)) {
        (Some(action), _) => format!("Pending: {text}. What to do: {action}."),
        (None, seconds) => format!("Pending: {text}. Next step within {seconds} s."),
    }
}

fn held_deletion(id: &str) -> String {
    format!(
        "Its deletion is held as part of a mass deletion. Run `pickbox approve {id}` to delete it on all \
         hosts, or `pickbox reject {id}` to restore it."
    )
}

fn held_overwrite(id: &str) -> String {
    format!(
        "It was overwritten or replaced, and is held as part of a mass overwrite. Run `pickbox approve {id}` to \
         replicate the change, or `pickbox reject {id}` to restore the cluster's version."
    )
}

const STAYS_IGNORED: &str = "That rule was lost, or a directory above was moved, but it stays ignored on this \
    host. `pickbox status` says how to replicate it.";
const UNKNOWN_RULE: &str = "It is not replicated, because this host does not know whether";

/// One sentence or two.
fn reason(reason: &Reason) -> String {
    match reason {
        Reason::Starting => "The daemon is starting and has not scanned its folder yet.".to_owned(),
        Reason::Standstill(why) => format!("Replication is stopped: {why}."),
        Reason::NoLeader => {
            "A majority of the voting hosts cannot be reached. The change will be committed when \
             they are back."
                .into()
        }
        Reason::NotSeen => "It is not replicated: the daemon has not detected it yet.".to_owned(),
        Reason::ChangedSince => "It has changed since the daemon last read it.".to_owned(),
        Reason::LookedAtAgain => "It is being read again.".to_owned(),
        Reason::MovedAway => "It was moved or deleted a moment ago.".to_owned(),
        Reason::NotProposed => "A local change is queued to be sent.".to_owned(),
        Reason::Proposed => "A local change was sent and is not committed yet.".to_owned(),
        Reason::Offered(how) => format!("A large local change is being sent: {how}."),
        Reason::Open { by, hidden } => format!(
            "It is open for writing by {}. It will be replicated when it is closed, or as a \
             snapshot after 30 s unless it has the rule `open=skip`.",
            programs(by, *hidden)
        ),
        Reason::FormerOpen => {
            "A program still has the previous version open. Anything it writes will become a \
             conflict copy."
                .to_owned()
        }
        Reason::Weighed => "It was deleted, and awaits the mass-deletion check.".to_owned(),
        Reason::Held(id) => held_deletion(id),
        Reason::HeldOverwrite(id) => held_overwrite(id),
        Reason::Ignored { file, line: 0, .. } => format!("{UNKNOWN_RULE} {file} ignores it."),
        Reason::Ignored { file, line, pattern } => {
            format!("It is ignored because of line {line} of {file} ({}).", inert(pattern))
        }
        Reason::StaysIgnored => STAYS_IGNORED.to_owned(),
        Reason::Special(path) => {
            format!("{path} is a pipe, socket or device, and those are not replicated.")
        }
        Reason::Mounted(path) => {
            format!("{path} is a mount point or subvolume, and those are not replicated.")
        }
        Reason::Unreadable(path, number) => {
            format!("{path} cannot be read: {}.", error_words(*number))
        }
        Reason::TooLong(path) => {
            format!("{path} is not replicated: its path exceeds 4,095 bytes.")
        }
        Reason::Refused(why) => format!("The cluster refused the change: {why}."),
        Reason::SideFile => "It belongs to an SQLite database and stays on this host. Versions of \
             the database include all that is committed."
            .to_owned(),
        Reason::Placing => "The cluster's version is about to be written to the folder.".to_owned(),
        Reason::EditFirst => "It is waiting until a local change to it has been sent.".to_owned(),
        Reason::BehindLargeFile => "It is waiting for an earlier large file.".to_owned(),
        Reason::Blocked(path, number) => {
            format!(
                "It cannot be written to the folder because of an error at {path}: {}.",
                error_words(*number)
            )
        }
        Reason::Content(why) => format!("It is waiting: {why}."),
        Reason::CopyOf(path) => format!(
            "It is a conflict copy of {path}. Choose a version with `pickbox resolve PATH --take SIDE`, or \
             merge the two by hand and delete the copy."
        ),
        Reason::Copies(paths) => {
            format!(
                "It has conflict copies: {}. Choose a version with `pickbox resolve PATH --take SIDE`.",
                paths.join(", ")
            )
        }
    }
}

fn date(wall_ms: u64) -> String {
    let time = i64::try_from(wall_ms).ok();
    let time = time.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map_or_else(
        || "at an unknown time".to_owned(),
        |time| time.strftime("%Y-%m-%d %H:%M:%SZ").to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(disk: Disk, reasons: Vec<Reason>) -> NodeFacts {
        NodeFacts {
            applied: 9,
            placed: 9,
            version: Some(thing()),
            disk,
            reasons,
            pending: Vec::new(),
        }
    }

    fn thing() -> VersionSummary {
        VersionSummary { index: 7, kind: Kind::File, size: 3, sha256: Some("ab".repeat(32)) }
    }

    fn stands() -> FileOnDisk {
        FileOnDisk { kind: Kind::File, size: 5, mtime: 0, ino: 1, dev: 2 }
    }

    fn report() -> WhyReport {
        WhyReport {
            path: "docs/a".to_owned(),
            node: "node1".to_owned(),
            agreed: Some(Agreed {
                thing: thing(),
                author: "node2".to_owned(),
                changed: 8,
                wall_ms: Some(1_700_000_000_000),
                mtime: Some(1_600_000_000),
                version: vec![("node1".to_owned(), 3), ("node2".to_owned(), 7)],
            }),
            deleted: None,
            here: facts(Disk::AsAgreed(stands()), Vec::new()),
            others: vec![("node2".to_owned(), None)],
            rules: Vec::new(),
            cut_by: None,
        }
    }

    /// A story of one path, as people read it.
    #[test]
    fn facts_become_sentences() {
        let mut report = report();
        let hash = "ab".repeat(32);
        assert_eq!(
            text(&report),
            format!(
                "docs/a on node1\n\
                 The cluster has a file of 3 bytes, SHA-256 {hash}: node2 wrote it at index 7, 2023-11-14 \
                 22:13:20Z; modified 2020-09-13 12:26:40Z.\n\
                 Its name, mode, owner or time was changed at index 8.\n\
                 It follows earlier writes to this file, the last of each host at these indexes: node1 3, node2 7.\n\
                 In this folder it is up to date.\n\
                 node2 is offline or does not answer.\n"
            )
        );
        report.here = facts(Disk::Other(stands()), vec![Reason::NotProposed, Reason::NoLeader]);
        let mut other = facts(Disk::Nothing, vec![Reason::Blocked("docs".to_owned(), 1)]);
        other.version = None;
        report.others = vec![("node2".to_owned(), Some(other))];
        let text = text(&report);
        assert!(text.contains("In this folder it is a file of 5 bytes, which differs"), "{text}");
        assert!(text.contains("\nA majority of the voting hosts cannot be reached"), "{text}");
        assert!(text.contains("up to index 9, so it should have no file at this path.\nnode2: It cannot be written to the folder because of an error at docs: it is immutable"), "{text}");
    }

    #[test]
    fn ignore_rules_and_names_of_programs_are_escaped() {
        let raw = || "a\x1b[2J\u{202e}\nb".to_owned();
        let ignored =
            Reason::Ignored { file: ".pickboxignore".to_owned(), line: 1, pattern: raw() };
        let open = Reason::Open { by: vec![Program { pid: 77, name: raw() }], hidden: false };
        let mut report = report();
        report.others = vec![(raw(), Some(facts(Disk::Nothing, vec![Reason::Standstill(raw())])))];
        report.here = facts(Disk::Nothing, vec![ignored, open]);
        let text = text(&report);
        assert_eq!(text.matches("a\\u{1b}[2J\\u{202e}\\u{a}b").count(), 5, "{text}");
        assert!(!text.contains(['\x1b', '\u{202e}']), "{text}");
    }

    #[test]
    fn who_has_it_open_is_named_as_far_as_it_is_known() {
        let open = |by: Vec<Program>, hidden| reason(&Reason::Open { by, hidden });
        let vim = || vec![Program { pid: 77, name: "vim".to_owned() }];
        assert!(open(vim(), false).contains("by vim (pid 77)."));
        assert!(open(vim(), true).contains("by vim (pid 77), possibly other"));
        assert!(
            open(Vec::new(), true).contains("by a process that the daemon is not allowed to see")
        );
    }

    #[test]
    fn a_deletion_is_told_with_who_and_when() {
        let mut report = report();
        report.agreed = None;
        let (index, author) = (12, "node3".to_owned());
        report.deleted =
            Some(pickbox_types::why::Deleted { index, author, wall_ms: 1_700_000_000_000 });
        let text = text(&report);
        assert!(text.contains("node3 deleted it at index 12, 2023-11-14 22:13:20Z."), "{text}");
    }
}
