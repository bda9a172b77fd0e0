//! `pickbox get`: reads a file of any size, in pieces.

use std::io;
use std::path::PathBuf;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::files::client::{FileError, Opened};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::files::Output;
use pickbox_base::text::output::{Progress, StandardOutput};
use pickbox_client::ask::freshness;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, Session, SharedFlags, failed, mounted_file};
use pickbox_support::terminal::shell_path;
use serde::Serialize;

use crate::shared::file_requests::show_json;
use crate::shared::history::look::PastFile;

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

    /// write to this local file, which is replaced only once the content is complete; a symlink is followed
    #[argh(option, short = 'o', arg_name = "file")]
    output: Option<PathBuf>,

    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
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
    let freshness = freshness(*local);
    let word = &mounted_file(shared, &arguments.path, freshness)?;
    let session = Session::open(shared, &[word])?;
    let mut node = session.client()?;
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
            let cannot_write = || CliError::local(format!("Cannot write {}", shell_path(file)));
            let mut target = Output::open(file).map_err(cannot_write())?;
            let got = fetch(&mut target).map_err(|error| failed(session.target(), error))?;
            target.finish().map_err(cannot_write())?;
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
