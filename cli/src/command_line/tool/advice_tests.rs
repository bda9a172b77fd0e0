//! Every command that a message in the sources advises, against the real command line.

use std::fs;
use std::path::Path;

use pickbox_admin::advice::{Adviser, Place, Route, needs_folder, split_at_command};

use crate::command_line::arguments::described;
use crate::command_line::commands;
use crate::command_line::description::Command;
use crate::command_line::scan::{find_command, scan};

/// Sources with tests or with general help, which is about no folder.
const WITHOUT_ADVICE: &[&str] =
    &["tests", "tests.rs", "command_line", "manual.rs", "completions.rs"];
/// Messages use these as the names of processes and events.
const NAMES: &[&str] =
    &["own", "run", "lock", "once", "forget", "service", "service add", "service remove"];
/// The reader has to supply all arguments of these.
const OUTLINES: &[&str] = &["put", "cat", "cat --as-of", "hook add"];
/// The files with commands that have neither backticks nor a flag, and why that is right.
const UNMARKED: &[(&str, &str)] = &[
    ("advice/mod.rs", "the adviser's own tables"),
    ("manual/markdown.rs", "a page of the manual, which advises nothing"),
    ("problems/summary.rs", "completed there"),
    ("git/lost_refs.rs", "put into backticks later"),
    ("types/src/node_status.rs", "put into backticks later"),
    ("types/src/services/attributes.rs", "put into backticks later"),
    ("types/src/unreleased.rs", "put into backticks later"),
];

/// Each file with its code, without comments and tests, and with each string on one line.
fn sources(path: &Path, all: &mut Vec<(String, String)>) {
    let name = path.display().to_string();
    if WITHOUT_ADVICE.iter().any(|end| name.ends_with(end)) {
        return;
    }
    for entry in fs::read_dir(path).into_iter().flatten() {
        sources(&entry.unwrap().path(), all);
    }
    if path.extension().is_some_and(|it| it == "rs") {
        let text = fs::read_to_string(path).unwrap();
        let lines = text.lines().map(str::trim).take_while(|line| !line.ends_with("mod tests {"));
        let code: Vec<_> = lines.filter(|line| !line.starts_with("//")).collect();
        all.push((name, code.join("\n").replace("\\\n", "")));
    }
}

/// Fails with all that `faults` finds in the files.
fn check_sources(faults: impl Fn(&str, &str) -> Vec<String>) {
    let mut all = Vec::new();
    for part in ["admin", "cli", "raft", "store", "watch"] {
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(part), &mut all);
    }
    assert!(all.iter().filter(|(_, code)| needs_folder(code)).count() > 50);
    let mut found = Vec::new();
    for (name, code) in &all {
        found.extend(faults(name, code).iter().map(|fault| format!("{name}: {fault}")));
    }
    assert!(found.is_empty(), "see docs/internals/decisions/advice.md:\n{}", found.join("\n"));
}

/// The words after `pickbox`. A placeholder at the end of a word stands for flags, and is left out.
fn words(line: &str) -> Vec<String> {
    let word = |word: &str| match word.split_once('{') {
        Some((start, _)) if !start.is_empty() => start.to_owned(),
        _ => word.to_owned(),
    };
    line.split(' ').skip(1).take_while(|word| *word != ">").map(word).collect()
}

fn takes_folder(all: &[Command], words: &[String]) -> bool {
    let command = find_command(all, described(all, "pickbox").unwrap(), words).command;
    command.flag("--folder").is_some()
}

fn fault(all: &[Command], written: &str, completed: &str) -> Option<String> {
    let (rest, words) = (written.strip_prefix("pickbox ")?, words(completed));
    if rest.contains('{')
        && words.iter().take(2).any(|it| ["{command}", "{verb}"].contains(&it.as_str()))
    {
        return None;
    }
    if !takes_folder(all, &words) || NAMES.contains(&rest) {
        return (written != completed).then(|| format!("`{completed}` must get no flag"));
    }
    if !["--folder", "--addr", "--all-folders", "--help"]
        .iter()
        .any(|flag| completed.contains(flag))
    {
        return Some(format!("`{completed}` names no folder"));
    }
    let error = scan(all, described(all, "pickbox").unwrap(), &words).err()?;
    (!OUTLINES.contains(&rest.trim_end_matches("{}"))).then(|| format!("`{completed}`: {error}"))
}

#[test]
fn each_command_in_backticks_gets_its_folder_and_is_accepted_with_it() {
    let all = commands();
    let local =
        Adviser { folder: Some("/srv/a".into()), cluster_id: "0".repeat(32), ..Adviser::default() };
    let by_address = Adviser { route: Route::Address("a:1".to_owned()), ..local.clone() };
    let readers = [(&local, Place::Here), (&by_address, Place::Here), (&local, Place::On("web2"))];
    check_sources(|_, code| {
        let mut faults = Vec::new();
        for mut line in code.lines() {
            while let Some([_, written, after]) = split_at_command(line) {
                let mut completed = readers.iter().map(|(it, place)| it.command(written, *place));
                faults.extend(completed.find_map(|it| fault(&all, written, &it)));
                line = after;
            }
        }
        faults
    });
}

#[test]
fn a_command_without_backticks_names_its_folder_itself() {
    let all = commands();
    check_sources(|name, code| {
        if UNMARKED.iter().any(|(file, _)| name.ends_with(file)) {
            return Vec::new();
        }
        let starts =
            code.match_indices("pickbox ").filter(|(at, _)| code[..*at].ends_with([' ', '"']));
        let lines = starts.filter_map(|(at, _)| code[at..].split(['"', '\\', '\n']).next());
        // `service add` and `remove` find the folder by the unit. A line with COMMAND shows the syntax.
        let marks = [
            "--folder",
            "--addr",
            "--all-folders",
            "{flag",
            "service add",
            "service remove",
            "COMMAND",
            "--unit NAME",
        ];
        let is_bare = |line: &&str| {
            takes_folder(&all, &words(line)) && !marks.iter().any(|it| line.contains(it))
        };
        lines.filter(is_bare).map(str::to_owned).collect()
    });
}

/// Standard output carries data, so nothing is completed there unasked.
#[test]
fn advice_on_standard_output_is_completed_first() {
    check_sources(|_, code| {
        let calls = ["show(", "show_text("].into_iter().flat_map(|call| code.split(call).skip(1));
        let statements = calls.filter_map(|rest| rest.split(";\n").next()?.split("\n}").next());
        statements
            .filter(|it| needs_folder(it) && !it.contains("advise"))
            .map(str::to_owned)
            .collect()
    });
}
