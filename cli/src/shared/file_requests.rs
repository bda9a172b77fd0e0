//! The conditions of a request about files, and the report of its result.
//!
//! A command under `pickbox lock` finds the token of the lock in its environment ([`TOKENS`]), and sends it with each change.

use pickbox_admin::files::Terms;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{self, say};
use pickbox_client::{Session, SharedFlags};
use pickbox_raft_core::ids::Index;
use pickbox_supervisor::TOKENS;
use pickbox_types::files::{Expect, Step};
use serde::Serialize;

/// The conditions from `--if-version`, and the locks of the environment.
pub(crate) fn terms(if_version: Option<&str>) -> Result<Terms, CliError> {
    let expect = match if_version {
        None => None,
        Some("absent") => Some(Expect::Absent),
        Some(text) => {
            let version = text.parse().map_err(|_| {
                CliError::Usage(format!(
                    "--if-version '{}' is not valid. Pass a version as `pickbox stat PATH` shows it, or the word absent.",
                    text.escape_debug()
                ))
            })?;
            Some(Expect::Version(Index::new(version)))
        }
    };
    Ok(Terms { expect, tokens: tokens() })
}

pub(crate) fn tokens() -> Vec<Index> {
    let text = std::env::var(TOKENS).unwrap_or_default();
    text.split_ascii_whitespace().filter_map(|token| token.parse().ok().map(Index::new)).collect()
}

/// The output of `--json` for a change.
#[derive(Serialize)]
struct ChangeOutput {
    index: u64,
    /// The folder on the host of the node, if the node names it.
    folder: Option<String>,
}

/// Reports a change. Each line names a file in full, so that a change in the wrong place is noticed. They go
/// to standard error, since scripts expect no output.
pub(crate) fn changed(
    session: &Session,
    shared: &SharedFlags,
    index: Index,
    lines: &[String],
) -> Result<Exit, CliError> {
    if shared.json {
        let folder = session.folder().map(|folder| folder.display().to_string());
        return show_json(&ChangeOutput { index: index.get(), folder });
    }
    for line in lines {
        say(format_args!("{line} (index {index})"));
    }
    Ok(Exit::Ok)
}

pub(crate) fn show_json(value: &impl Serialize) -> Result<Exit, CliError> {
    output::show_json(value).map(|()| Exit::Ok)
}

/// What a step did.
pub(crate) fn in_words(session: &Session, step: &Step) -> String {
    let name = session.name(step.target());
    match step {
        Step::Put { .. } => format!("Wrote {name}"),
        Step::MakeDirectory(_) => format!("Created the directory {name}"),
        Step::Remove(_) => format!("Deleted {name}"),
        Step::Rename(from, _) => format!("Renamed {} to {name}", session.name(from)),
        Step::Attributes(..) => format!("Set the attributes of {name}"),
        Step::DirectoryTime(..) => format!("Set the time of {name}"),
        Step::Expect(..) | Step::Job(_) => format!("Checked {name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_a_version_or_absent() {
        assert_eq!(terms(Some("absent")).unwrap().expect, Some(Expect::Absent));
        assert!(terms(Some("-1")).is_err());
    }
}
