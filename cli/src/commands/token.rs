//! `pickbox token`: makes, lists and revokes join tokens, which let nodes of other hosts join.

use std::net::SocketAddr;
use std::path::PathBuf;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::client::Target;
use pickbox_admin::join_tokens::{MirrorTerms, TokenReport};
use pickbox_admin::mirrors::path_words;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::settings::secret_file::NewFile;
use pickbox_base::text::duration::seconds;
use pickbox_base::text::output::{say, show, show_json, table};
use pickbox_client::ask::{self, Output};
use pickbox_client::{Access, Session, SharedFlags, mention_service, mounted_path};
use pickbox_raft::token::Token;
use serde::Serialize;
use zeroize::Zeroizing;

use crate::shared::request_word::one_word;
use pickbox_provision::folder_tokens;

/// Create, list or revoke the tokens with which new hosts join. A token admits a host to the cluster, or makes it a
/// mirror or a witness.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "token")]
pub(crate) struct TokenArguments {
    #[argh(subcommand)]
    action: Action,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Action {
    Create(Create),
    List(List),
    Revoke(Revoke),
}

/// Create a token with which one host can join. Keep it secret. On the new host, pass it to `pickbox setup FOLDER
/// --token-file FILE`, or to pickboxd.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "create")]
struct Create {
    /// accept only a host with this name (--node-id); required if the new host takes over the name of an existing
    /// one
    #[argh(option, arg_name = "name")]
    node: Option<String>,

    /// how long the token is valid, from 1m to 24h (default 1h)
    #[argh(option, arg_name = "duration", from_str_fn(seconds))]
    ttl: Option<u64>,

    /// admit a mirror, which only receives this directory of the folder (/ for all of it)
    #[argh(option, arg_name = "dir")]
    mirror: Option<String>,

    /// admit a witness, which gives a cluster of two hosts its third vote and stores none of the folder
    #[argh(switch)]
    witness: bool,

    /// how often the token can be used: for at most 32 hosts, or 1024 mirrors (default 1)
    #[argh(option, arg_name = "n")]
    uses: Option<u32>,
    /// create a token for each folder of this host, for `pickbox host apply`
    #[argh(switch)]
    all_folders: bool,

    /// write the token to this new file, which only you can read, instead of printing it
    #[argh(option, short = 'o', arg_name = "file")]
    output: Option<PathBuf>,
}

/// List the tokens that can still be used. Their secrets are not shown.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct List {}

/// Revoke a token, so that no host can join with it.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "revoke")]
struct Revoke {
    /// the ID of the token, as `pickbox token list` shows it
    #[argh(positional)]
    id: String,
}

pub(crate) fn run(arguments: &TokenArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    if let Action::Create(it) = &arguments.action
        && it.witness
        && (it.all_folders || it.mirror.is_some() || it.uses.is_some_and(|uses| uses != 1))
    {
        return Err(CliError::Usage(
            "--witness cannot be combined with --mirror, --uses or --all-folders: each folder has one witness, with \
             a token of its own."
                .to_owned(),
        ));
    }
    if let Action::Create(it) = &arguments.action
        && it.all_folders
    {
        return create_for_all(it, shared);
    }
    let directory =
        if let Action::Create(it) = &arguments.action { it.mirror.as_deref() } else { None };
    // A bare word may name a future directory, and must not give a mirror the data of a service.
    let directory = directory.map(|word| mounted_path(shared, word, Access::Name)).transpose()?;
    let directory = directory.as_deref();
    let session = Session::open(shared, directory.as_slice())?;
    match &arguments.action {
        Action::Create(arguments) => {
            let terms = directory.map(|word| mirror_terms(word, shared, &session)).transpose()?;
            create(arguments, terms, &session, shared.output())
        }
        Action::List(_) => list(session.target(), shared.output()),
        Action::Revoke(Revoke { id }) => revoke(id, &session, shared.output()),
    }
}

/// A new token, for programs. It is missing if it went into a file.
#[derive(Serialize)]
struct Created<'a> {
    token: Option<&'a str>,
}

impl Create {
    /// The request for one token.
    fn line(&self, terms: Option<&MirrorTerms>) -> Result<String, CliError> {
        let Self { node, ttl, uses, .. } = self;
        let uses = &uses.map(|uses| uses.to_string());
        let ttl = &ttl.map(|seconds| format!("{seconds}s"));
        let mut line = if terms.is_some() { "MIRROR TOKEN" } else { "TOKEN CREATE" }.to_owned();
        if self.witness {
            line.push_str(" witness");
        }
        for (word, value) in [("for", node), ("ttl", ttl), ("uses", uses)] {
            if let Some(value) = value {
                line.extend([" ", word, " ", one_word(value)?]);
            }
        }
        line.extend(terms.map(|terms| path_words(&terms.directory)));
        Ok(line)
    }

    /// Prints what `make` returns, or writes it to the file.
    fn deliver(
        &self,
        form: Output,
        make: impl FnOnce() -> Result<Zeroizing<String>, CliError>,
    ) -> Result<Zeroizing<String>, CliError> {
        // The file comes before the token: a token that cannot be saved would have to be revoked.
        let file = self.output.as_deref().map(NewFile::create).transpose()?;
        let token = match make() {
            Ok(token) => token,
            Err(error) => {
                if let Some(file) = file {
                    file.discard();
                }
                return Err(error);
            }
        };
        let printed = file.is_none().then_some(token.as_str());
        file.map(|file| file.write(&token)).transpose()?;
        match form {
            Output::Json => show_json(&Created { token: printed.map(str::trim_end) })?,
            Output::People => show(printed.unwrap_or_default().as_bytes())?,
        }
        Ok(token)
    }
}

fn create_for_all(arguments: &Create, shared: &SharedFlags) -> Result<Exit, CliError> {
    if shared.chooses_node() || arguments.mirror.is_some() {
        return Err(CliError::Usage(
            "--all-folders cannot be combined with --folder, --addr or --mirror.".to_owned(),
        ));
    }
    let line = arguments.line(None)?;
    arguments.deliver(shared.output(), || folder_tokens::create(&line))?;
    Ok(Exit::Ok)
}

fn create(
    arguments: &Create,
    terms: Option<MirrorTerms>,
    session: &Session,
    form: Output,
) -> Result<Exit, CliError> {
    let line = arguments.line(terms.as_ref())?;
    let make = || Ok(Zeroizing::new(ask::ask_ok(session.target(), &line)? + "\n"));
    let token = arguments.deliver(form, make)?;
    if let Some(terms) = terms {
        say(format_args!(
            "pickbox: the token admits {terms}. On each host, run `pickbox setup DIR --token-file FILE`, or `pickbox mirror` without systemd."
        ));
        // Mirrors may be set up before their first release, so this is no error.
        let found =
            session.client().and_then(|mut it| it.kind_at(&terms.directory, Freshness::Local));
        if found.is_ok_and(|(_, kind)| kind.as_deref() != Some("directory")) {
            say(format_args!(
                "pickbox: the folder has no directory '{}'. Its mirrors are empty until it exists.",
                terms.directory
            ));
        }
    }
    if arguments.witness {
        say(
            "pickbox: the token admits a witness. On that machine, run `pickbox setup --witness --token-file FILE`, \
             or `pickbox witness` without systemd.",
        );
    }
    if let Some(address) = Token::parse(&token).and_then(|token| this_host(&token.address)) {
        say(format_args!(
            "pickbox: the token names {address}, which only this host can reach. To let other hosts join, \
             restart this daemon with --host ADDRESS, and create another token."
        ));
    }
    Ok(Exit::Ok)
}

/// What a mirror token is to admit. An empty word, as from an unset variable, must not grant the whole folder.
fn mirror_terms(
    dir: &str,
    shared: &SharedFlags,
    session: &Session,
) -> Result<MirrorTerms, CliError> {
    if dir.is_empty() {
        let text = "The directory after --mirror is empty. For the whole folder, pass --mirror /.";
        return Err(CliError::Usage(text.to_owned()));
    }
    let directory = session.path(dir, Access::Name)?;
    mention_service(shared, session, dir, &directory);
    Ok(MirrorTerms { directory })
}

/// The address, if no other host can reach it.
fn this_host(address: &str) -> Option<SocketAddr> {
    address.parse().ok().filter(|address: &SocketAddr| address.ip().is_loopback())
}

fn list(target: &Target, output: Output) -> Result<Exit, CliError> {
    let answer = ask::ask(target, "TOKEN LIST json")?;
    let tokens: Vec<TokenReport> = ask::parse(&answer)?;
    match output {
        Output::Json => show(format!("{answer}\n").as_bytes())?,
        Output::People => show(token_table(&tokens).as_bytes())?,
    }
    Ok(Exit::Ok)
}

fn token_table(tokens: &[TokenReport]) -> String {
    let mut rows =
        vec![["TOKEN", "FOR", "MADE BY", "TIME LEFT", "USES LEFT"].map(str::to_owned).to_vec()];
    for token in tokens {
        let TokenReport { token_id, node_id, issued_by, seconds_left, uses_left, .. } = token;
        let whom = match (node_id, &token.mirror) {
            (Some(name), _) if token.witness => format!("{name}, a witness"),
            (None, _) if token.witness => "a witness".to_owned(),
            (Some(name), Some(terms)) => format!("{name}, {terms}"),
            (None, Some(terms)) => terms.to_string(),
            (name, None) => name.clone().unwrap_or_else(|| "any name".to_owned()),
        };
        rows.push(vec![
            token_id.clone(),
            whom,
            issued_by.clone(),
            format!("{} min {} s", seconds_left / 60, seconds_left % 60),
            uses_left.to_string(),
        ]);
    }
    table(&rows)
}

/// The revoked token, for programs.
#[derive(Serialize)]
struct Revoked<'a> {
    revoked: &'a str,
}

fn revoke(id: &str, session: &Session, output: Output) -> Result<Exit, CliError> {
    ask::ask_ok(session.target(), &format!("TOKEN REVOKE {}", one_word(id)?))?;
    match output {
        Output::Json => show_json(&Revoked { revoked: id })?,
        Output::People => {
            show(format!("Revoked the token {id} for {}.\n", session.folder_name()).as_bytes())?;
        }
    }
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_this_host_is_told() {
        assert!(this_host("127.0.0.1:8001").is_some() && this_host("[::1]:8001").is_some());
        assert!(this_host("10.0.0.1:8001").is_none() && this_host("host:8001").is_none());
    }

    #[test]
    fn tokens_are_listed_for_people() {
        let token = |id: &str, node_id: Option<&str>| TokenReport {
            mirror: None,
            witness: false,
            token_id: id.to_owned(),
            node_id: node_id.map(str::to_owned),
            issued_by: "node1".to_owned(),
            seconds_left: 61,
            uses_left: 2,
        };
        let text = token_table(&[token("0011223344556677", None), token("ff", Some("node4"))]);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[1], "0011223344556677  any name  node1    1 min 1 s  2");
        assert!(lines[2].starts_with("ff                node4     node1"), "{text}");
    }
}
