//! `pickbox cat`: prints a version of a file.

use argh::{ArgsInfo, FromArgs};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pickbox_admin::path_text::last_argument;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::show;
use pickbox_client::ask::{Output, freshness, parse, read_prefix};
use pickbox_client::{Access, Session, SharedFlags, mounted_file};
use pickbox_raft_core::ids::Index;
use pickbox_types::hasher::Hasher;

use crate::shared::history::pieces::{VersionPiece, ask_patiently};

/// Print an earlier version of a file. The output is complete only if the exit code is 0. With --json, it prints the
/// file in pieces, one on each line, with the fields size, sha256, offset and data (base64).
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cat")]
pub(crate) struct CatArguments {
    /// the file and its version, written PATH@INDEX as `pickbox log` shows it
    #[argh(positional)]
    version: String,

    /// print the file as it was just after the change with this index; pass the path without @INDEX
    #[argh(option, arg_name = "index")]
    as_of: Option<u64>,

    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
}

pub(crate) fn cat(arguments: &CatArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let named = arguments.version.rsplit_once('@');
    let named = named.and_then(|(word, index)| Some((word, index.parse::<u64>().ok()?)));
    let (meaning, (word, index)) = match (arguments.as_of, named) {
        (Some(index), _) => ("+as-of ", (arguments.version.as_str(), index)),
        (None, Some(named)) => ("", named),
        (None, None) => {
            let word =
                Session::choose(shared, &[&arguments.version])?.exact_word(&arguments.version);
            return Err(CliError::Cluster(format!(
                "The version is missing: pass PATH@INDEX, as `pickbox log {word}` shows it. `pickbox get {word}` \
                 prints the current content."
            )));
        }
    };
    let freshness = freshness(arguments.local);
    let word = &mounted_file(shared, word, freshness)?;
    let session = Session::open(shared, &[word])?;
    let written = session.written(word, Access::Read(freshness))?;
    let path = session.follow(&written, Access::ReadAt(Index::new(index), freshness))?.path;
    let version = last_argument(&format!("{path}@{index}"));
    let (target, prefix) = (session.target(), read_prefix(freshness));
    let mut offset: u64 = 0;
    let mut hasher = Hasher::default();
    loop {
        let answer = ask_patiently(target, &format!("{prefix}CAT {meaning}+{offset} {version}"))?;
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
