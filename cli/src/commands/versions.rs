//! `pickbox cat` and `find-content`: the versions of files.

use argh::{ArgsInfo, FromArgs};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::node::{VersionReport, VersionState};
use pickbox_admin::path_text::last_argument;
use pickbox_store::contents::hasher::Hasher;
use pickbox_store::files::Index;
use serde::Deserialize;

use crate::client::ask::{Output, ask_ok, freshness, parse, read_prefix};
use crate::client::{Access, Session, SharedFlags};
use crate::commands::files::Times;
use crate::exit::{CliError, Exit};
use crate::text::output::{say, show, show_json, table};
use crate::text::time_text;
use pickbox_raft::terminal::shell_word;
use std::collections::HashSet;

/// How often a piece is requested while its content is being fetched: ten minutes in all.
const PIECE_TRIES: u32 = 20;
/// The columns of a list of versions.
pub(crate) const VERSION_HEAD: [&str; 7] =
    ["VERSION", "CHANGE", "NODE", "SIZE", "STATE", "TIME", "SHA256"];

/// Print an earlier version of a file. The output is complete only if the exit code is 0. With --json, it prints
/// pieces as lines with the fields size, sha256, offset and data (base64).
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cat")]
pub(crate) struct CatArguments {
    /// the file and its version, written PATH@INDEX as `pickbox log` shows it
    #[argh(positional)]
    version: String,

    /// print the file as it was just after the change with this index; pass the path without @INDEX
    #[argh(option, arg_name = "index")]
    as_of: Option<u64>,

    /// use this node's own state, which may be out of date; works even if most nodes are offline
    #[argh(switch)]
    local: bool,
}

/// Find the files and versions that have a given SHA-256.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "find-content")]
pub(crate) struct FindArguments {
    /// the hash, as sha256sum prints it
    #[argh(positional)]
    sha256: String,

    /// use this node's own state, which may be out of date; works even if most nodes are offline
    #[argh(switch)]
    local: bool,
}

pub(crate) fn find(arguments: &FindArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let line = format!(
        "{}FIND {}",
        read_prefix(freshness(arguments.local)),
        last_argument(&arguments.sha256)
    );
    let answer = ask_ok(Session::open(shared, &[])?.target(), &line)?;
    show_versions(&parse::<Vec<VersionReport>>(&answer)?, shared.output())
}

fn show_versions(versions: &[VersionReport], output: Output) -> Result<Exit, CliError> {
    match output {
        Output::Json => show_json(&versions)?,
        Output::People => show(version_table(versions).as_bytes())?,
    }
    if versions.last().is_some_and(|oldest| oldest.has_older) {
        say_older(versions.len());
    }
    Ok(if versions.is_empty() { Exit::Failed } else { Exit::Ok })
}

/// Says that a list of so many versions is not complete.
pub(crate) fn say_older(count: usize) {
    say(format_args!("pickbox: there are older versions too; only the newest {count} are listed."));
}

fn version_table(versions: &[VersionReport]) -> String {
    let mut rows = vec![VERSION_HEAD.map(str::to_owned).to_vec()];
    let times = shown_times(versions);
    rows.extend(versions.iter().zip(times).map(|(version, time)| version_row(version, time)));
    table(&rows)
}

/// The cells under [`VERSION_HEAD`].
pub(crate) fn version_row(version: &VersionReport, time: String) -> Vec<String> {
    let state = match version.state {
        VersionState::Current => "current",
        VersionState::Kept => "kept",
        // A deletion is a line of its own, and has no bytes.
        VersionState::Gone if version.change == "delete" => "-",
        VersionState::Gone => "not here",
    };
    vec![
        format!("{}@{}", version.path, version.index),
        version.change.clone(),
        version.node_id.clone(),
        version.size.map_or("-".to_owned(), |size| size.to_string()),
        state.to_owned(),
        time,
        version.sha256.clone().unwrap_or_else(|| "-".to_owned()),
    ]
}

/// The time of each version, the newest first, as `pickbox restore --at` understands it. A version that was
/// replaced within its second gets milliseconds, since that second alone means the newer one.
pub(crate) fn shown_times(versions: &[VersionReport]) -> Vec<String> {
    let (times, mut seconds) = (Times::of(versions), HashSet::new());
    let shown = |version: &VersionReport| {
        if version.wall_ms.is_none() && version.mtime.is_none() {
            return "-".to_owned();
        }
        let ms = times.made_ms(version);
        let is_newest = seconds.insert((version.path.clone(), ms / 1000));
        if is_newest { time_text::local(ms) } else { time_text::local_exact(ms) }
    };
    versions.iter().map(shown).collect()
}

/// A part of a version, as the daemon sends it.
#[derive(Deserialize)]
struct VersionPiece {
    size: u64,
    sha256: Option<String>,
    offset: u64,
    data: String,
}

pub(crate) fn cat(arguments: &CatArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let named = arguments.version.rsplit_once('@');
    let named = named.and_then(|(word, index)| Some((word, index.parse::<u64>().ok()?)));
    let (meaning, (word, index)) = match (arguments.as_of, named) {
        (Some(index), _) => ("+as-of ", (arguments.version.as_str(), index)),
        (None, Some(named)) => ("", named),
        (None, None) => {
            let word = shell_word(&arguments.version);
            return Err(CliError::Cluster(format!(
                "The version is missing: pass PATH@INDEX, as `pickbox log {word}` shows it. `pickbox get {word}` \
                 prints the current content."
            )));
        }
    };
    let freshness = freshness(arguments.local);
    let session = Session::open(shared, &[word])?;
    let written = session.written(word, Access::Read(freshness))?;
    let path = session.follow(&written, Access::ReadAt(Index::new(index), freshness))?.path;
    let version = last_argument(&format!("{path}@{index}"));
    let (target, prefix) = (session.target(), read_prefix(freshness));
    let mut offset: u64 = 0;
    let mut hasher = Hasher::default();
    loop {
        let answer = ask_for_piece(target, &format!("{prefix}CAT {meaning}+{offset} {version}"))?;
        let piece: VersionPiece = parse(&answer)?;
        let data =
            STANDARD.decode(&piece.data).map_err(|error| CliError::Answer(error.to_string()))?;
        if piece.offset != offset {
            return Err(CliError::Answer(format!(
                "a piece from {} instead of {offset}",
                piece.offset
            )));
        }
        match shared.output() {
            Output::Json => show(format!("{answer}\n").as_bytes())?,
            Output::People => show(&data)?,
        }
        hasher.update(&data);
        offset = u64::try_from(data.len()).map_or(u64::MAX, |length| offset.saturating_add(length));
        if offset >= piece.size {
            return verified(hasher, piece.sha256.as_deref());
        }
        if data.is_empty() {
            return Err(CliError::Answer(format!(
                "it ends after {offset} of {} bytes",
                piece.size
            )));
        }
    }
}

/// Asks for a piece. It may have to wait until its content is fetched from another node, which goes on after a
/// request has timed out.
fn ask_for_piece(target: &Target, line: &str) -> Result<String, CliError> {
    let mut answer = ask_ok(target, line);
    for _ in 1..PIECE_TRIES {
        match &answer {
            Err(CliError::Refused { code: Code::Unknown, .. }) => {}
            _ => break,
        }
        answer = ask_ok(target, line);
    }
    answer
}

/// Verifies a whole version: only at its end is it known whether the output was right.
fn verified(hasher: Hasher, sha256: Option<&str>) -> Result<Exit, CliError> {
    let actual = hasher.finish().to_string();
    match sha256 {
        Some(expected) if expected != actual => Err(CliError::Damaged(format!(
            "the version has the SHA-256 {expected}, but the received bytes have {actual}"
        ))),
        _ => Ok(Exit::Ok),
    }
}
