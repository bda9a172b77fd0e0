//! How a command ends: exit codes, and errors as sentences.

use std::error::Error;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::{fmt, io};

use pickbox_admin::Code;
use pickbox_restore::Obstacle;
use pickbox_types::links::StrayLink;

use crate::settings::options::ADMIN_PORT_ABOVE;

/// The exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Done, or all is well.
    Ok,
    /// Failed, or degraded.
    Failed,
    /// No leader or no majority.
    NoQuorum,
    /// The daemon cannot be reached.
    Unreachable,
    /// The command line is wrong.
    Usage,
}

impl Exit {
    /// The number.
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Failed => 1,
            Self::NoQuorum => 2,
            Self::Unreachable => 3,
            Self::Usage => 64,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.number())
    }
}

/// An error that is only reported: no caller decides by its kind.
pub type AnyError = Box<dyn Error>;

/// An error and what caused it, in one line.
pub fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(source) = cause {
        let words = source.to_string();
        if !text.contains(&words) {
            text.push_str(": ");
            text.push_str(&words);
        }
        cause = source.source();
    }
    text
}

/// Why a command failed. The message says what failed, why, and what to do.
#[derive(Debug)]
pub enum CliError {
    /// The command line is wrong.
    Usage(String),
    /// The daemon at this address does not answer.
    Unreachable {
        /// `HOST:PORT`.
        address: String,
        /// The error of the system.
        source: io::Error,
    },
    /// The command is about this folder, and no daemon was found for it.
    NotServed(String),
    /// The daemon answered `ERROR code: text`.
    Refused {
        /// The code, for programs.
        code: Code,
        /// The explanation, for people.
        text: String,
    },
    /// The answer of the daemon cannot be parsed.
    Answer(String),
    /// The content that came is damaged.
    Damaged(String),
    /// Something on this host failed.
    Local {
        /// What was being done, such as "cannot write the file X".
        doing: String,
        /// The error of the system.
        source: io::Error,
    },
    /// The cluster is not in the state that the command needs.
    Cluster(String),
}

impl CliError {
    /// The exit code for this error.
    #[must_use]
    pub fn exit(&self) -> Exit {
        match self {
            Self::Usage(_) => Exit::Usage,
            Self::Unreachable { .. } | Self::NotServed(_) => Exit::Unreachable,
            Self::Refused { code: Code::NoQuorum, .. } => Exit::NoQuorum,
            _ => Exit::Failed,
        }
    }

    /// The code of a refusal.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        if let Self::Refused { code, .. } = self { Some(*code) } else { None }
    }

    /// Whether a restart of the daemon, an election or a peak of load explains it. A change may have been made anyway.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        use Code::{Busy, Idle, NoQuorum, Starting, Stopping, Unknown};
        self.exit() == Exit::Unreachable
            || matches!(self.code(), Some(Starting | Stopping | Busy | Idle | NoQuorum | Unknown))
    }

    /// For `map_err`: an error of this host while it was doing something.
    pub fn local(doing: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        |source| Self::Local { doing: doing.into(), source }
    }
}

impl From<StrayLink> for CliError {
    fn from(StrayLink(path): StrayLink) -> Self {
        Obstacle::StrayLink(path).into()
    }
}

impl From<Obstacle> for CliError {
    fn from(obstacle: Obstacle) -> Self {
        let code = match obstacle {
            Obstacle::BeforePast(_) => Code::Compacted,
            Obstacle::PathTooLong(_) => Code::TooLong,
            Obstacle::StrayLink(_) => Code::NotADirectory,
        };
        Self::Refused { code, text: obstacle.to_string() }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage(text) | Self::Cluster(text) => f.write_str(text),
            Self::Unreachable { address, source } if is_other_port(source) => {
                write!(
                    f,
                    "{address} answers, but it is not the admin port of a daemon, or that daemon has just stopped. If \
                     it is a daemon's peer port, the admin port is by default 1000 higher"
                )?;
                match above(address) {
                    _ if is_remote(address) => write!(f, ". {ON_LOOPBACK}"),
                    Some(admin) => write!(f, ": --addr {admin}."),
                    None => f.write_str("."),
                }
            }
            Self::Unreachable { address, source } if is_remote(address) => {
                write!(f, "no daemon answers at {address} ({source}). {ON_LOOPBACK}")
            }
            Self::Unreachable { address, source } => {
                write!(f, "no daemon answers at {address} ({source}). Is pickboxd running?")
            }
            Self::NotServed(folder) => write!(
                f,
                "no daemon answers for the replicated folder {folder}. Is pickboxd running? To ask another \
                 host, pass --folder NAME or --addr HOST:PORT."
            ),
            Self::Refused { code, text } => refusal(f, *code, text),
            Self::Answer(text) => write!(
                f,
                "Cannot understand the answer: {text}. Is this the admin port of a pickboxd?"
            ),
            Self::Damaged(text) => write!(
                f,
                "The output is damaged: {text}. Do not use it. Ask another host (--addr), or run \
                 `pickbox scrub` and try again."
            ),
            Self::Local { doing, source } => write!(f, "{doing}: {source}."),
        }
    }
}

/// The node's text says what happened and what to do. The code is for people who search, and for scripts.
fn refusal(f: &mut fmt::Formatter<'_>, code: Code, text: &str) -> fmt::Result {
    match code {
        Code::Starting => write!(f, "The daemon is still starting: {text}."),
        Code::TimedOut => write!(f, "Timed out: {text} ({code})."),
        Code::UnknownCommand => write!(
            f,
            "The daemon runs an older version, which lacks this feature ({code}). Upgrade and restart \
             pickboxd."
        ),
        _ => write!(f, "{text} ({code})."),
    }
}

const ON_LOOPBACK: &str = "The admin port listens only on loopback unless pickboxd has --admin-host. Run this \
                           command on that host, without --addr.";

fn is_remote(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| !address.ip().is_loopback())
}

/// Whether the other end speaks another protocol: it hangs up on a line, or does not answer with text.
fn is_other_port(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData)
}

/// The default admin port for this port for peers.
fn above(address: &str) -> Option<SocketAddr> {
    let mut address: SocketAddr = address.parse().ok()?;
    address.set_port(address.port().checked_add(ADMIN_PORT_ABOVE)?);
    Some(address)
}

impl Error for CliError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Unreachable { source, .. } | Self::Local { source, .. } => Some(source),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// People mix up the ports of a node: who asks at the one for peers is told which was meant.
    #[test]
    fn another_port_is_told_from_a_daemon_that_is_not_there() {
        let said = |kind: io::ErrorKind| {
            let address = "127.0.0.1:8001".to_owned();
            CliError::Unreachable { address, source: kind.into() }.to_string()
        };
        assert!(said(io::ErrorKind::UnexpectedEof).ends_with("--addr 127.0.0.1:9001."));
        assert!(said(io::ErrorKind::ConnectionRefused).contains("Is pickboxd running?"));
    }
}
