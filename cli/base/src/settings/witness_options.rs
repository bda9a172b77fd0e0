//! The command line of a witness, and the options that it becomes after all checks.

use std::net::SocketAddr;
use std::path::PathBuf;

use argh::{ArgsInfo, FromArgs};
use log::LevelFilter;
use pickbox_admin::members::{NodeName, PeerAddress};

use crate::exit::CliError;
use crate::settings::options::{absolute, advertised, no_port, parse_host, parse_node_id};

/// Give a cluster of two hosts its third vote, so that either can fail. A witness stores no name and no content of
/// the folder, and needs no root. It runs in the foreground; `pickbox setup --witness` makes it a service.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "witness")]
pub struct WitnessArguments {
    /// the directory for the witness's key and votes; each witness needs its own. Never restore it from a backup
    #[argh(option, arg_name = "dir")]
    state_dir: PathBuf,

    /// TCP port on which to listen for the other hosts, such as 8001
    #[argh(option)]
    port: u16,

    /// IP address or host name at which the other hosts reach this one. With a name, the witness listens on all
    /// addresses of the host (default 127.0.0.1)
    #[argh(option, default = "String::from(\"127.0.0.1\")")]
    host: String,

    /// HOST:PORT at which the other hosts reach this one, if that differs from --host and --port, for example behind
    /// NAT
    #[argh(option)]
    advertise: Option<String>,

    /// the name under which the cluster lists the witness (default: the name that it has, or the host name)
    #[argh(option, arg_name = "name")]
    node_id: Option<String>,

    /// a file with a token from `pickbox token create --witness`, or - for standard input. It is needed for the first
    /// start, and after the witness has lost its place in the cluster
    #[argh(option, arg_name = "file")]
    token_file: Option<PathBuf>,

    /// error, warn, info or debug (default info)
    #[argh(option, arg_name = "level", default = "LevelFilter::Info")]
    log_level: LevelFilter,
}

/// The options of a witness, checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessOptions {
    /// The state directory, an absolute path.
    pub state_dir: PathBuf,
    /// Its name, if one was given.
    pub node_id: Option<NodeName>,
    /// Where the servers reach it.
    pub peer_address: PeerAddress,
    /// The value of `--host`, if it is a host name. The witness then listens on all addresses.
    pub host_name: Option<String>,
    /// Where it listens.
    pub listen_address: SocketAddr,
    /// The file with the join token; `-` for standard input.
    pub token_file: Option<PathBuf>,
    /// The log level.
    pub log_level: LevelFilter,
}

impl WitnessArguments {
    /// Checks everything that can be checked without touching the host.
    ///
    /// # Errors
    /// With [`CliError::Usage`], whose text is a sentence.
    pub fn check(&self) -> Result<WitnessOptions, CliError> {
        if self.port == 0 {
            return Err(no_port());
        }
        let (host, host_name) = parse_host(&self.host)?;
        let listen = SocketAddr::new(host, self.port);
        Ok(WitnessOptions {
            state_dir: absolute("--state-dir", &self.state_dir)?,
            node_id: self.node_id.as_deref().map(|it| parse_node_id(Some(it))).transpose()?,
            peer_address: advertised(listen, host_name.as_deref(), self.advertise.as_deref())?,
            host_name,
            listen_address: listen,
            token_file: self.token_file.clone(),
            log_level: self.log_level,
        })
    }
}
