//! `pickbox rule`: lists, sets and removes the rules by pattern.

use std::path::Path;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::node::Freshness;
use pickbox_admin::rules;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show_json, show_text, table};
use pickbox_client::ask::{Output, ask_ok};
use pickbox_client::rules::fetch_rules;
use pickbox_client::{Access, Session, SharedFlags};
use pickbox_support::terminal::shell_word;
use pickbox_types::links::Followed;
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::{Assignment, RuleChange, RuleKey};
use serde::Serialize;

/// List, set or remove rules. A rule changes how Pickbox treats the paths that a pattern covers, on all hosts.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rule")]
pub(crate) struct RuleArguments {
    #[argh(subcommand)]
    action: RuleAction,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum RuleAction {
    List(ListRules),
    Set(SetRule),
    Unset(UnsetRule),
}

/// List the rules, the oldest first. If several rules with the same key cover a path, the last one decides.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct ListRules {}

/// Set a rule for the paths that a pattern covers.
#[doc = "\n\n"]
/// conflicts=hidden gives conflict copies a leading dot, so that programs do not load them.
#[doc = "\n\n"]
/// ignored=disposable lets ignored files be deleted with their directory.
#[doc = "\n\n"]
/// order=strict makes a change wait for the large files that were written before it.
#[doc = "\n\n"]
/// open=skip replicates a file only after its writer has closed it.
#[doc = "\n\n"]
/// hold=never lets mass deletions and overwrites pass without approval.
#[doc = "\n\n"]
/// follow=none and follow=all decide whether a directory that replaces another takes over none or all of its ignored
/// entries.
#[doc = "\n\n"]
/// unignore=always replicates a file once the ignore file no longer covers it, however that came about.
/// unignore=never keeps such a file on its host.
#[doc = "\n\n"]
/// writer=HOST lets only that host change a directory. Changes that other hosts make there are set aside.
#[doc = "\n\n"]
/// attributes=drop accepts that a move drops the extended attributes of a service that are not replicated.
#[doc = "\n\n"]
/// The defaults are conflicts=copy, ignored=keep, order=relaxed, open=default, hold=default, follow=files,
/// unignore=edit and attributes=report.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "set")]
struct SetRule {
    /// a pattern as in a .gitignore file at the top of the folder, such as /site, '*.conf' or 'cache/'; put it in
    /// quotes, so that the shell does not expand it
    #[argh(positional)]
    pattern: String,

    /// one or more keys with their values
    #[argh(positional, arg_name = "key=value")]
    assignments: Vec<String>,
}

/// Remove the rules that have a pattern.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "unset")]
struct UnsetRule {
    /// the pattern, as `pickbox rule list` shows it
    #[argh(positional)]
    pattern: String,

    /// the keys to remove (default: all keys of this pattern)
    #[argh(positional, arg_name = "key")]
    keys: Vec<String>,
}

pub(crate) fn run(arguments: &RuleArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let change = match &arguments.action {
        RuleAction::List(_) => return list(shared),
        RuleAction::Set(it) => RuleChange::Set(pattern(&it.pattern)?, assignments(it)?),
        RuleAction::Unset(it) => RuleChange::Unset(pattern(&it.pattern)?, keys(&it.keys)?),
    };
    let session = Session::open(shared, &[])?;
    if let (RuleChange::Set(pattern, _), Some(folder)) = (&change, session.folder()) {
        check_relative(pattern.as_str(), &folder)?;
    }
    if let RuleChange::Set(pattern, assignments) = &change {
        check_writer(&session, pattern, assignments)?;
    }
    let answer = ask_ok(session.target(), &rules::line(&change))?;
    let index = answer.strip_prefix("index ").and_then(|index| index.parse().ok());
    let index = index.ok_or_else(|| CliError::Answer(answer.chars().take(80).collect()))?;
    match shared.output() {
        Output::Json => show_json(&RuleChanged { index })?,
        Output::People => show_text(&format!("{}: {}\n", session.folder_name(), done(&change)))?,
    }
    Ok(Exit::Ok)
}

/// The result of a change, for programs.
#[derive(Serialize)]
struct RuleChanged {
    index: u64,
}

fn done(change: &RuleChange) -> String {
    let pattern = shell_word(change.pattern().as_str());
    match change {
        RuleChange::Set(_, all) | RuleChange::Restore(_, all) => {
            let all: Vec<_> = all.iter().map(ToString::to_string).collect();
            format!("set {} for {pattern} on all hosts", all.join(" and "))
        }
        RuleChange::Claim(..) => format!("made this host the writer of {pattern}"),
        RuleChange::Unset(_, keys) if keys.is_empty() => format!("removed the rules for {pattern}"),
        RuleChange::Unset(_, keys) => {
            let keys: Vec<_> = keys.iter().map(|key| key.name()).collect();
            format!("removed {} from the rules for {pattern}", keys.join(" and "))
        }
    }
}

fn pattern(text: &str) -> Result<Pattern, CliError> {
    // A request line is trimmed, so a space at either end is written as a class.
    let text = text.strip_prefix(' ').map_or_else(|| text.to_owned(), |rest| format!("[ ]{rest}"));
    let text = text
        .trim_end_matches(' ')
        .strip_suffix('\\')
        .filter(|_| text.ends_with(' '))
        .map_or_else(|| text.clone(), |rest| format!("{rest}[ ]"));
    Pattern::parse(&text).map_err(|error| {
        CliError::Usage(format!("Invalid pattern {}: {error}.", shell_word(&text)))
    })
}

fn assignments(arguments: &SetRule) -> Result<Vec<Assignment>, CliError> {
    match arguments.assignments.as_slice() {
        [] => Err(CliError::Usage(
            "Pass a pattern and then a key with its value, as in `pickbox rule set /site conflicts=hidden`.".to_owned(),
        )),
        [first, .., last] if !first.contains('=') && last.contains('=') => Err(CliError::Usage(
            "A rule takes one pattern, but there are several. If the shell has expanded a *, put the pattern in \
             quotes."
                .to_owned(),
        )),
        all => all.iter().map(|text| text.parse().map_err(invalid)).collect(),
    }
}

/// The keys to remove. `KEY=VALUE`, as it was set, means its key.
fn keys(words: &[String]) -> Result<Vec<RuleKey>, CliError> {
    let keys = words.iter().map(|word| word.split_once('=').map_or(word.as_str(), |(key, _)| key));
    keys.map(|key| key.parse().map_err(invalid)).collect()
}

fn invalid(mut cause: String) -> CliError {
    cause.insert_str(0, "Invalid rule: ");
    CliError::Usage(cause + ".")
}

/// Refuses a pattern that begins with the folder's own path. It would be taken for a path inside the folder, and
/// match nothing.
fn check_relative(pattern: &str, folder: &Path) -> Result<(), CliError> {
    let Ok(rest) = Path::new(pattern).strip_prefix(folder) else { return Ok(()) };
    if folder.strip_prefix("/").is_ok_and(|inner| folder.join(inner).exists()) {
        return Ok(());
    }
    let meant =
        if rest.as_os_str().is_empty() { "*".to_owned() } else { format!("/{}", rest.display()) };
    Err(CliError::Usage(format!(
        "A pattern starts at the top of the folder, because the folder can have another path on each host. Write {} \
         instead of {}.",
        shell_word(&meant),
        shell_word(pattern)
    )))
}

/// Refuses a writer for a path whose files are elsewhere, where other hosts could still change them. Rules follow no
/// links.
fn check_writer(
    session: &Session,
    pattern: &Pattern,
    assignments: &[Assignment],
) -> Result<(), CliError> {
    let writer = assignments.iter().rev().find_map(|it| match it {
        Assignment::Writer(writer) => Some(&writer.node),
        _ => None,
    });
    let (Some(node), Some(path)) = (writer, pattern.path()) else { return Ok(()) };
    let Followed { path: target, link: Some(link) } =
        session.follow_all(&path, Access::Read(Freshness::Fresh))?
    else {
        return Ok(());
    };
    let is_covered = fetch_rules(session.target())?
        .iter()
        .filter(|rule| rule.key == RuleKey::Writer.name() && rule.value == *node)
        .filter_map(|rule| Pattern::parse(&rule.pattern).ok()?.path())
        .any(|directory| target.is_within(&directory));
    is_covered.then_some(()).ok_or_else(|| {
        CliError::Usage(format!(
            "Nothing was changed, because {link} is a symlink, and other hosts could still change the files behind \
             it. First set writer={node} for /{target}, or for a directory above that."
        ))
    })
}

fn list(shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    let rules = fetch_rules(session.target())?;
    match shared.output() {
        Output::Json => show_json(&rules)?,
        Output::People if rules.is_empty() => show_text("no rules\n")?,
        Output::People => {
            let head = ["PATTERN", "KEY", "VALUE"].map(str::to_owned).to_vec();
            let rows = rules.into_iter().map(|rule| vec![rule.pattern, rule.key, rule.value]);
            show_text(&table(&[head].into_iter().chain(rows).collect::<Vec<_>>()))?;
        }
    }
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_at_the_ends_of_a_pattern_survive_the_request_line() {
        for (written, sent) in [(" a", "[ ]a"), ("a\\ ", "a[ ]"), ("a  ", "a"), ("a b", "a b")] {
            assert_eq!(pattern(written).unwrap().as_str(), sent);
        }
    }

    #[test]
    fn a_pattern_that_the_shell_expanded_is_recognised() {
        let assignments = ["b.conf", "conflicts=hidden"].map(str::to_owned).to_vec();
        let error = super::assignments(&SetRule { pattern: "a.conf".to_owned(), assignments });
        assert!(error.unwrap_err().to_string().contains("put the pattern in quotes"));
    }

    #[test]
    fn an_absolute_path_is_refused_with_the_pattern_that_was_meant() {
        let check =
            |pattern| check_relative(pattern, Path::new("/srv/www")).map_err(|it| it.to_string());
        assert!(check("/srv/www/blog").unwrap_err().contains("Write /blog instead"));
        assert!(check("/srv/www").unwrap_err().contains("Write '*' instead"));
        assert_eq!((check("/srv/www2"), check("srv/www")), (Ok(()), Ok(())));
    }
}
