//! The request on the command line.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use pickbox_admin::mirror::ClusterOwners;
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::text::output::say;
use pickbox_base::text::text_input;
use pickbox_daemon::joining;
use pickbox_raft::token::Token;

use crate::host::Host;
use crate::{SetupArguments, settings};

/// How the node becomes a member of a cluster.
#[derive(Clone, Debug)]
pub(super) enum SetupMode {
    Found,
    Join(Token),
}

/// The owners that the command line names.
fn owners(arguments: &SetupArguments) -> Result<Option<ClusterOwners>, CliError> {
    match (arguments.keep_owners, arguments.owners.as_deref()) {
        (true, None) | (_, Some("keep")) => Ok(Some(ClusterOwners::Kept)),
        (true, Some(_)) => {
            Err(CliError::Usage("Pass either --keep-owners or --owners, not both.".to_owned()))
        }
        (false, None) => Ok(None),
        (false, Some("own")) => Ok(Some(ClusterOwners::Own)),
        (false, Some("numeric")) => Ok(Some(ClusterOwners::Numeric)),
        (false, Some(other)) => Err(CliError::Usage(format!(
            "--owners '{}' is not valid. Use keep, numeric or own.",
            other.escape_debug()
        ))),
    }
}

/// The requested node.
#[derive(Debug)]
pub(super) struct SetupRequest {
    pub(super) instance: Instance,
    /// An absolute path without symlinks.
    pub(super) folder: Option<PathBuf>,
    pub(super) entry: Option<SetupMode>,
    pub(super) host: Option<String>,
    pub(super) port: Option<u16>,
    pub(super) node_id: Option<String>,
    /// From the command line, or else from the cluster that a new node joins.
    pub(super) owners: Option<ClusterOwners>,
    /// An absolute path without symlinks.
    pub(super) state_dir: Option<PathBuf>,
    pub(super) dashboard_port: Option<u16>,
    /// Whether the node must join again, whatever its members say.
    pub(super) rejoin: bool,
    /// The daemon's flag for files that are in the folder before it joins.
    pub(super) existing_files: Option<&'static str>,
    /// Further settings for a new node, which have no flag.
    pub(super) further: toml::Table,
}

impl SetupRequest {
    /// The join token, if one was given.
    pub(super) fn token(&self) -> Option<&Token> {
        match &self.entry {
            Some(SetupMode::Join(token)) => Some(token),
            Some(SetupMode::Found) | None => None,
        }
    }

    pub(super) fn parse(host: &Host<'_>, arguments: &SetupArguments) -> Result<Self, CliError> {
        let instance = Instance::parse(arguments.name.as_deref())?;
        let existing_files = match (arguments.merge, arguments.discard_local) {
            (true, true) => {
                return Err(CliError::Usage(
                    "--merge cannot be combined with --discard-local. The first adds this host's files to \
                     the cluster, the second moves them aside.".to_owned(),
                ));
            }
            (true, false) => Some("--merge"),
            (false, true) => Some("--discard-local"),
            (false, false) => None,
        };
        let state_dir =
            arguments.state_dir.as_deref().map(|path| folder(host, path)).transpose()?;
        let folder = arguments.folder.as_deref().map(|path| folder(host, path)).transpose()?;
        Ok(Self {
            instance,
            folder,
            entry: entry(arguments.bootstrap, arguments.token_file.as_deref())?,
            host: arguments.host.clone(),
            port: arguments.port,
            node_id: arguments.node_id.clone(),
            owners: owners(arguments)?,
            state_dir,
            dashboard_port: arguments.dashboard_port,
            rejoin: arguments.rejoin,
            existing_files,
            further: toml::Table::new(),
        })
    }
}

/// The absolute path of a directory that the setup is going to use, with symlinks resolved.
pub(super) fn folder(host: &Host<'_>, path: &Path) -> Result<PathBuf, CliError> {
    let whole = absolute(path)?;
    host.resolve(&whole).map_err(CliError::local(format!("Cannot use {}", whole.display())))
}

/// The absolute path that an argument names.
pub(super) fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    let written = text_input::path(path).map_err(CliError::Usage)?;
    std::path::absolute(&written)
        .map_err(|_| CliError::Usage("The path of the folder is empty.".to_owned()))
}

fn entry(bootstrap: bool, token_file: Option<&Path>) -> Result<Option<SetupMode>, CliError> {
    match (bootstrap, token_file) {
        (true, Some(_)) => Err(CliError::Usage(
            "--bootstrap cannot be combined with --token-file. The first host creates the cluster with \
             --bootstrap; the others join it with a token."
                .to_owned(),
        )),
        (true, None) => Ok(Some(SetupMode::Found)),
        (false, None) => Ok(None),
        (false, Some(path)) => token(path).map(SetupMode::Join).map(Some),
    }
}

/// Reads the token of a member or of a mirror, with the rules of the daemon for its file.
fn token(path: &Path) -> Result<Token, CliError> {
    if path == Path::new("-") && io::stdin().is_terminal() {
        say("Paste the join token, then press Enter and Ctrl-D:");
    }
    let file = path.display().to_string();
    let options = settings::check(&[("port", 1.into()), ("token-file", file.into())])?;
    let token = options.token_file.as_deref().map(joining::read_any_token).transpose();
    let token = token.map_err(|error| match error.downcast::<CliError>() {
        Ok(error) => *error,
        Err(error) => CliError::Usage(format!("{error}.")),
    })?;
    token.ok_or_else(|| CliError::Usage("There is no join token.".to_owned()))
}
