//! `pickbox get` and `pickbox put`: contents of any size, in pieces.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::files::client::{Client, FileError, Opened};
use pickbox_store::agreed::level::Version;
use pickbox_store::name::RelPath;
use serde::Serialize;

use super::{changed, local, show_json, terms};
use crate::client::ask::freshness;
use crate::client::moment::AtArgument;
use crate::client::{Access, NodeClient, Session, SharedFlags, failed, is_older};
use crate::commands::past::PastFile;
use crate::exit::{CliError, Exit};
use crate::text::output::{Progress, StandardOutput};
use pickbox_admin::node::Freshness;
use pickbox_raft::terminal::shell_word;

/// Print the content of a file as the cluster has it. The output is complete only if the exit code is 0.
/// --json needs -o, and prints the version, size and SHA-256.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "get")]
pub(crate) struct GetArguments {
    /// a path in the folder: absolute, or relative to the working directory or to the top of the folder
    #[argh(positional)]
    path: String,

    /// print it as it was at this moment: a time such as 10:00 or 2h, @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    at: Option<AtArgument>,

    /// write to this local file, which is replaced only once the content is complete
    #[argh(option, short = 'o', arg_name = "file")]
    output: Option<PathBuf>,

    /// use this node's own state, which may be out of date; works even if most nodes are offline
    #[argh(switch)]
    local: bool,
}

/// Write a file on all hosts. The command returns when a majority of the nodes has stored it.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "put")]
pub(crate) struct PutArguments {
    /// the local file to read (default or -: standard input), then the path in the folder to write
    #[argh(positional, arg_name = "[file] path")]
    words: Vec<String>,

    /// write only if the file still has this version, as `pickbox stat` shows it; pass absent to write only a new file
    #[argh(option, arg_name = "version")]
    if_version: Option<String>,

    /// permissions of a new file, such as 640 (default: those that cp would give it)
    #[argh(option, from_str_fn(mode_of))]
    mode: Option<u16>,
}

/// The output of `get --json`.
#[derive(Serialize)]
struct Got {
    version: u64,
    size: u64,
    sha256: Option<String>,
    index: u64,
}

pub(crate) fn get(arguments: &GetArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let GetArguments { output, local, at, .. } = arguments;
    if shared.json && output.is_none() {
        return Err(CliError::Usage(
            "--json needs -o FILE, since the content would go to standard output too.".into(),
        ));
    }
    let session = Session::open(shared, &[&arguments.path])?;
    let (word, freshness, mut node) = (&arguments.path, freshness(*local), session.client()?);
    let past = at.as_ref().map(|at| PastFile::find(&session, &mut node, word, at, freshness));
    let past = past.transpose()?;
    let path = match &past {
        Some(file) => file.path.clone(),
        None => session.path(word, Access::Read(freshness))?,
    };
    let mut fetch = |out: &mut dyn io::Write| {
        let mut progress = Progress::new(path.to_string());
        let mut told = |bytes, size| progress.tell(bytes, Some(size));
        match &past {
            Some(file) => file.get(&mut node, out, &mut told),
            None => node.client.get(&path, freshness, out, &mut told),
        }
    };
    let got = match output {
        None => match fetch(&mut StandardOutput) {
            // Nobody reads the output any more.
            Err(FileError::Local(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                return Ok(Exit::Ok);
            }
            other => other.map_err(|error| failed(session.target(), error))?,
        },
        Some(file) => {
            let mut target = local::Target::create(file)?;
            let got = fetch(&mut target).map_err(|error| failed(session.target(), error))?;
            target.finish()?;
            got
        }
    };
    let Opened { version, size, index, sha256, .. } = got;
    if shared.json {
        let sha256 = sha256.map(|sha256| sha256.to_string());
        return show_json(&Got { version: version.get(), size, sha256, index: index.get() });
    }
    Ok(Exit::Ok)
}

pub(crate) fn put(arguments: &PutArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let (file, word) = match arguments.words.as_slice() {
        // What the user types would become the content, and an end of input at once an empty file.
        [word] if io::stdin().is_terminal() => {
            let word = shell_word(word);
            return Err(CliError::Usage(format!(
                "The file to read is missing: pickbox put FILE {word}. To type the content, run `pickbox put - {word}`."
            )));
        }
        [word] => (None, word),
        [file, word] => (Some(Path::new(file)), word),
        _ => {
            return Err(CliError::Usage(
                "Run `pickbox put FILE PATH`, or `pickbox put PATH` to read standard input.".into(),
            ));
        }
    };
    let session = Session::open(shared, &[word])?;
    let mut written = session.written(word, Access::Change)?;
    if word.ends_with('/') || written.path.is_root() {
        written.path = inside(&written.path, file)?;
    }
    let path = session.follow(&written, Access::Change)?.path;
    let terms = terms(arguments.if_version.as_deref())?;
    let local::Input { mut content, size, mode } = local::open(file)?;
    let mut node = session.client()?;
    let takes_no_mode = is_older(&session.status()?.version, Version(0, 2, 0));
    let mode = match (arguments.mode.unwrap_or(mode), takes_no_mode) {
        (mode, false) => Some(mode),
        (mode, true) => {
            check_without_mode(&mut node, &path, mode, arguments.mode.is_some())?;
            None
        }
    };
    let mut progress = Progress::new(path.to_string());
    let mut told = |bytes| progress.tell(bytes, size);
    let index =
        node.ask(|client: &mut Client| client.put_as(&path, mode, terms, &mut content, &mut told))?;
    changed(&session, shared, index, &[format!("Wrote {}", session.name(&path))])
}

/// A node of 0.1.0 takes no mode, and gives every new file 644. That must not publish a private file, or
/// override `--mode`.
fn check_without_mode(
    node: &mut NodeClient,
    path: &RelPath,
    mode: u16,
    is_chosen: bool,
) -> Result<(), CliError> {
    let is_harmless = if is_chosen { mode == 0o644 } else { mode & 0o044 == 0o044 };
    if is_harmless || node.kind_at(path, Freshness::Fresh)?.1.is_some() {
        return Ok(());
    }
    Err(CliError::Cluster(format!(
        "The daemon runs version 0.1.0, which would give the file mode 644 instead of {mode:03o}. Upgrade \
         pickboxd, or pass --mode 644 if everybody may read the file."
    )))
}

fn mode_of(text: &str) -> Result<u16, String> {
    let mode = u16::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
    mode.ok_or_else(|| "expected permissions in octal, such as 640".to_owned())
}

/// The path of a file in a directory, under its own name.
fn inside(directory: &RelPath, file: Option<&Path>) -> Result<RelPath, CliError> {
    let name = file.and_then(Path::file_name).and_then(|name| name.to_str());
    let name = name.and_then(|name| pickbox_store::name::Name::new(name).ok());
    name.map(|name| directory.join(&name)).ok_or_else(|| {
        CliError::Usage(
            "The path is a directory, and the input has no name. Pass the complete path of the file.".into(),
        )
    })
}
