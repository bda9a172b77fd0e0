//! Runs `systemctl`, and reads the properties of units.

use crate::Host;
use crate::exit::CliError;

/// The name of the drop-in files that keep a service from starting on a standby.
pub const STANDBY_DROP_IN: &str = "pickbox-own.conf";
/// The start of the name of those that keep it off while it has no supervisor.
pub const OFF_SWITCH: &str = "pickbox-off-";

impl Host<'_> {
    /// Runs `systemctl` with these arguments, and returns its output.
    ///
    /// # Errors
    /// If it cannot be run, or fails.
    pub fn systemctl(&self, words: &[&str]) -> Result<String, CliError> {
        self.run("systemctl", words)
    }

    /// Reads the properties whose `names` are separated by commas. A unit that does not exist has them too.
    ///
    /// # Errors
    /// If systemd does not answer.
    pub fn unit(&self, unit: &str, names: &str) -> Result<UnitProperties, CliError> {
        self.systemctl(&["show", "--property", names, "--", unit]).map(UnitProperties)
    }

    /// The same for several units, in their order. Each has its `Id` too.
    ///
    /// # Errors
    /// If systemd does not answer.
    pub fn units(
        &self,
        units: &[impl AsRef<str>],
        names: &str,
    ) -> Result<Vec<UnitProperties>, CliError> {
        if units.is_empty() {
            return Ok(Vec::new());
        }
        let names = format!("Id,{names}");
        let mut words = vec!["show", "--property", &names, "--"];
        words.extend(units.iter().map(AsRef::as_ref));
        let text = self.systemctl(&words)?;
        Ok(text.split_terminator("\n\n").map(|it| UnitProperties(it.to_owned())).collect())
    }
}

/// The output of `systemctl show` for one unit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnitProperties(pub String);

impl UnitProperties {
    /// The value of a property. It is empty if the unit does not have the property.
    #[must_use]
    pub fn get(&self, name: &str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// The units that a property names, such as `Wants`. `systemctl` quotes those with a backslash.
    #[must_use]
    pub fn list(&self, name: &str) -> Vec<String> {
        self.get(name)
            .split_whitespace()
            .map(|it| it.trim_matches('"').replace(r"\\", r"\"))
            .collect()
    }

    /// The values of a property that has one line for each, such as `ExecStart`.
    pub fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    }
}
