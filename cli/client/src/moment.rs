//! A moment on the command line: a time, `@INDEX` or `@SNAPSHOT`.

use std::fmt;
use std::str::FromStr;

use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_base::text::time_text;
use pickbox_raft_core::ids::Index;
use pickbox_types::past::{At, Moment};

use crate::NodeClient;

/// The value of a flag such as `--at`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AtArgument(pub At);

impl FromStr for AtArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Some(name) = text.strip_prefix('@') else {
            return time_text::parse(text).map(|ms| Self(At::Time(ms)));
        };
        Ok(Self(match name.parse() {
            Ok(index) => At::Index(Index::new(index)),
            Err(_) => At::Snapshot(name.parse()?),
        }))
    }
}

/// The moment as it can be typed again.
impl fmt::Display for AtArgument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            At::Now => f.write_str("now"),
            At::Index(index) => write!(f, "@{index}"),
            At::Time(wall_ms) => f.write_str(&time_text::local_exact(*wall_ms)),
            At::Snapshot(name) => write!(f, "@{name}"),
        }
    }
}

impl AtArgument {
    /// The present.
    pub const NOW: Self = Self(At::Now);

    /// Asks a node for the index of the moment. The code of a refusal is `compacted` for a moment before the exact past,
    /// and `blocked` or `unknown-command` if the cluster or the node has no exact past.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn resolve(&self, node: &mut NodeClient, freshness: Freshness) -> Result<Moment, CliError> {
        let moment = node.read(freshness, |client, how| client.moment(&self.0, how))?;
        if matches!(self.0, At::Now | At::Time(_)) && node.is_behind()? {
            let Moment { index, wall_ms, .. } =
                node.ask(|client| client.moment(&At::Now, Freshness::Local))?;
            if !matches!(self.0, At::Time(ms) if ms <= wall_ms) {
                let text = format!(
                    "the disk of this host is full, and it lacks the changes after index {index}: pass --local for \
                     what it has, or ask another host with --addr"
                );
                return Err(CliError::Refused { code: Code::NoSpace, text });
            }
        }
        Ok(moment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_at_sign_begins_an_index_or_a_snapshot() {
        for text in ["@12", "@before-upgrade", "@2026-12-27"] {
            assert_eq!(text.parse::<AtArgument>().unwrap().to_string(), text);
        }
        assert_eq!("@12".parse(), Ok(AtArgument(At::Index(Index::new(12)))));
        assert!(matches!("2h".parse(), Ok(AtArgument(At::Time(_)))));
        assert!("before-upgrade".parse::<AtArgument>().unwrap_err().ends_with("@SNAPSHOT"));
        assert!("@".parse::<AtArgument>().is_err());
    }
}
