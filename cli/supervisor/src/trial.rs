//! Tries a duty of a supervisor once, so that `service add` can refuse it before it stops anything.
//!
//! A trial can be a process of its own. systemd then gives it the surroundings of the supervisor.

use std::ffi::OsString;
use std::process::ExitCode;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::show_json;
use rustix::thread::{CapabilitySet, capabilities};
use serde::{Deserialize, Serialize};

use crate::checker::run_check;

/// The first argument of the process. The trial follows as JSON.
const ARGUMENT: &str = "--try-duty";
/// An address that changes nothing: loopback answers for all of 127.0.0.0/8 anyway.
const HARMLESS_ADDRESS: &str = "127.255.255.254/32";

/// What is tried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trial {
    /// The command of `--check`. A failure is in words that follow "the check".
    Check(String),
    /// The rights that `--address` needs. A failure is a sentence.
    Address,
}

impl Trial {
    /// The arguments of `pickbox` with which it runs this trial. They have no `$`, which systemd would expand.
    #[must_use]
    pub fn arguments(&self) -> [String; 2] {
        let json = serde_json::to_string(self).unwrap_or_default();
        [ARGUMENT.to_owned(), json.replace('$', r"\u0024")]
    }

    /// The trial that this process was started as, if it was.
    #[must_use]
    pub fn asked_for(words: &[OsString]) -> Option<Self> {
        let [first, trial] = words else { return None };
        serde_json::from_slice(trial.as_encoded_bytes()).ok().filter(|_| first == ARGUMENT)
    }

    /// Runs it in this process, and returns its failure.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        match self {
            Self::Check(script) => run_check(script).err().map(|it| it.words()),
            Self::Address => try_address().err(),
        }
    }

    /// Runs it, and prints its failure as JSON, or `null`.
    ///
    /// # Errors
    /// If standard output cannot be written.
    pub fn serve(&self) -> Result<ExitCode, CliError> {
        show_json(&self.failure()).map(|()| ExitCode::SUCCESS)
    }
}

/// The capabilities alone prove nothing: root has all of them in a container that may not change the network.
fn try_address() -> Result<(), String> {
    let needed = CapabilitySet::NET_ADMIN | CapabilitySet::NET_RAW;
    if capabilities(None).is_ok_and(|it| !it.effective.contains(needed)) {
        return Err("it lacks CAP_NET_ADMIN or CAP_NET_RAW".to_owned());
    }
    let host = Host::real();
    let lifetime = ["valid_lft", "1", "preferred_lft", "0", "noprefixroute"];
    let set = [&["address", "replace", HARMLESS_ADDRESS, "dev", "lo"], &lifetime[..]].concat();
    host.run("ip", &set).map_err(|error| error.to_string())?;
    // Its lifetime may have ended already.
    let _ = host.run("ip", &["address", "delete", HARMLESS_ADDRESS, "dev", "lo"]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_check_reaches_its_trial_unchanged_and_has_nothing_to_expand(check in r#"([ '"\\$%{}aü`]|u0024){1,12}"#) {
            let trial = Trial::Check(check);
            let arguments = trial.arguments();
            prop_assert!(!arguments.concat().contains('$'));
            prop_assert_eq!(Trial::asked_for(&arguments.map(OsString::from)), Some(trial));
        }
    }
}
