//! `pickbox put`: writes a file of any size, in pieces.

use std::io::{self, IsTerminal};
use std::path::Path;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::files::client::Client;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::Progress;
use pickbox_client::{Access, Session, SharedFlags, mounted_path};
use pickbox_types::name::RelPath;

use crate::shared::file_requests::{changed, terms};
use crate::shared::local_files;

/// Write a file on all hosts. The command returns when a majority of the hosts has stored it.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "put")]
pub(crate) struct PutArguments {
    /// the local file to read (standard input if it is - or left out), then the path in the folder to write
    #[argh(positional, arg_name = "[file] path")]
    words: Vec<String>,

    /// write only if the file still has this version, as `pickbox stat` shows it; pass absent to write only a new file
    #[argh(option, arg_name = "version")]
    if_version: Option<String>,

    /// permissions of a new file, such as 640 (default: those that cp would give it)
    #[argh(option, from_str_fn(mode_of))]
    mode: Option<u16>,
}

pub(crate) fn put(arguments: &PutArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let (file, word) = match arguments.words.as_slice() {
        // What the user types would become the content, and an end of input at once an empty file.
        [word] if io::stdin().is_terminal() => {
            let word = Session::choose(shared, &[word])?.exact_word(word);
            return Err(CliError::Usage(format!(
                "The file to read is missing: `pickbox put FILE {word}`. To type the content, run `pickbox put - {word}`."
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
    // A bare word names the new file, even if a service has that name.
    let word = &mounted_path(shared, word, Access::Change)?;
    let session = Session::open(shared, &[word])?;
    let mut written = session.written(word, Access::Change)?;
    if word.ends_with('/') || written.path.is_root() {
        written.path = inside(&written.path, file)?;
    }
    let path = session.follow(&written, Access::Change)?.path;
    let terms = terms(arguments.if_version.as_deref())?;
    let local_files::Input { mut content, size, mode } = local_files::open(file)?;
    let mut node = session.client()?;
    let mode = Some(arguments.mode.unwrap_or(mode));
    let mut progress = Progress::new(path.to_string());
    let mut told = |bytes| progress.tell(bytes, size);
    let index =
        node.ask(|client: &mut Client| client.put_as(&path, mode, terms, &mut content, &mut told))?;
    changed(&session, shared, index, &[format!("Wrote {}", session.name(&path))])
}

fn mode_of(text: &str) -> Result<u16, String> {
    let mode = u16::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
    mode.ok_or_else(|| "expected permissions in octal, such as 640".to_owned())
}

/// The path of a file in a directory, under its own name.
fn inside(directory: &RelPath, file: Option<&Path>) -> Result<RelPath, CliError> {
    let name = file.and_then(Path::file_name).and_then(|name| name.to_str());
    let name = name.and_then(|name| pickbox_types::name::Name::new(name).ok());
    name.map(|name| directory.join(&name)).ok_or_else(|| {
        CliError::Usage(
            "The path is a directory, and the input has no name. Pass the complete path of the file.".into(),
        )
    })
}
