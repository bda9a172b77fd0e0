//! `--sandbox`: whether the daemon may run without its sandbox.

use std::fmt;

/// How much of the sandbox is required.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SandboxMode {
    /// As much as the kernel has. One line in the log names what it lacks.
    #[default]
    Auto,
    /// All of it, or the daemon does not start: Linux 6.7 or newer, with Landlock.
    Require,
    /// Nothing: for debuggers.
    Off,
}

impl fmt::Display for SandboxMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Auto => "auto",
            Self::Require => "require",
            Self::Off => "off",
        })
    }
}

impl std::str::FromStr for SandboxMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "auto" => Ok(Self::Auto),
            "require" => Ok(Self::Require),
            "off" => Ok(Self::Off),
            _ => Err(format!("'{}' is not one of auto, require and off", text.escape_debug())),
        }
    }
}
