//! Selects a node of this host. The first node has plain file names; each further one has a name of
//! its own, which is part of the names of its settings, its unit and its state.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::exit::CliError;
use crate::settings::config::SETTINGS_DIR;

/// The directory for the states.
pub const STATE_DIR: &str = "/var/lib/pickbox";
/// The name in the file names of the first node.
const FIRST: &str = "pickbox";
/// Names in [`STATE_DIR`] that belong to the first node.
const RESERVED: [&str; 3] = [FIRST, "state", "folder"];
const NAME_BYTES_MAX: usize = 64;

/// A node of this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instance(Option<String>);

impl Instance {
    /// The node that `--name` names, else the first.
    ///
    /// # Errors
    /// If the name is reserved or not valid.
    pub fn parse(name: Option<&str>) -> Result<Self, CliError> {
        let Some(name) = name else { return Ok(Self::default()) };
        if is_name(name) && !RESERVED.contains(&name) {
            return Ok(Self(Some(name.to_owned())));
        }
        Err(CliError::Usage(format!(
            "--name '{}' cannot be used. A name has only letters, digits, dashes and underscores, such as \
             www. These names are reserved: {}.",
            name.escape_debug(),
            RESERVED.join(", ")
        )))
    }

    /// The node whose settings have this name in [`SETTINGS_DIR`], if it is one.
    #[must_use]
    pub fn of_file(name: &str) -> Option<Self> {
        let name = name.strip_suffix(".toml")?;
        if name == FIRST { Some(Self::default()) } else { Self::parse(Some(name)).ok() }
    }

    /// The value of `--name`; `None` for the first node.
    pub(crate) fn given_name(&self) -> Option<&str> {
        self.0.as_deref()
    }

    fn name(&self) -> &str {
        self.0.as_deref().unwrap_or(FIRST)
    }

    /// Its settings file.
    #[must_use]
    pub fn settings(&self) -> PathBuf {
        Path::new(SETTINGS_DIR).join(format!("{}.toml", self.name()))
    }

    /// The file with the join token, until the node has joined.
    #[must_use]
    pub fn token(&self) -> PathBuf {
        Path::new(SETTINGS_DIR).join(format!("{}.token", self.name()))
    }

    /// The name of its service.
    #[must_use]
    pub fn unit(&self) -> String {
        match &self.0 {
            Some(name) => format!("pickboxd@{name}.service"),
            None => "pickboxd.service".to_owned(),
        }
    }

    /// The name of the unit file: all further nodes share one.
    #[must_use]
    pub fn unit_file(&self) -> &'static str {
        if self.is_first() { "pickboxd.service" } else { "pickboxd@.service" }
    }

    /// Whether it is the node without a name.
    #[must_use]
    pub fn is_first(&self) -> bool {
        self.0.is_none()
    }

    /// A drop-in file for the unit.
    #[must_use]
    pub fn drop_in(&self, name: &str) -> PathBuf {
        PathBuf::from(format!("/etc/systemd/system/{}.d/{name}", self.unit()))
    }

    /// A drop-in file for the unit that lasts until the next boot.
    #[must_use]
    pub fn drop_in_once(&self) -> PathBuf {
        PathBuf::from(format!("/run/systemd/system/{}.d/once.conf", self.unit()))
    }

    /// The name of its work directory.
    #[must_use]
    pub fn work_name(&self) -> String {
        self.0.as_ref().map_or(".pickbox-work".to_owned(), |name| format!(".pickbox-work-{name}"))
    }

    /// The default state directory.
    #[must_use]
    pub fn state(&self) -> PathBuf {
        let top = Path::new(STATE_DIR);
        self.0.as_ref().map_or(top.join("state"), |name| top.join(name).join("state"))
    }

    /// The flag that selects this node on a command line.
    pub fn flag(&self) -> String {
        self.0.as_ref().map_or_else(String::new, |name| format!(" --name {name}"))
    }
}

/// Whether systemd and a shell accept the name without quotes.
fn is_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_short = (1..=NAME_BYTES_MAX).contains(&name.len());
    is_short && !name.starts_with('-') && name.bytes().all(is_plain)
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.unit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_of_a_host_share_no_file() {
        let (first, www) = (Instance::default(), Instance::parse(Some("www")).unwrap());
        assert_eq!(first.settings(), Path::new("/etc/pickbox/pickbox.toml"));
        assert_eq!(www.settings(), Path::new("/etc/pickbox/www.toml"));
        assert_eq!(www.unit(), "pickboxd@www.service");
        assert_eq!(
            www.drop_in("a.conf"),
            Path::new("/etc/systemd/system/pickboxd@www.service.d/a.conf")
        );
        assert_eq!(Instance::of_file("pickbox.toml"), Some(first));
        assert_eq!(Instance::of_file("www.toml"), Some(www));
        assert_eq!(Instance::of_file("www.token"), None);
    }

    #[test]
    fn a_name_that_would_clash_is_refused() {
        for name in ["", "pickbox", "state", "folder", "a b", "a/b", "../a", "-a", "a.b", "a%i"] {
            assert!(Instance::parse(Some(name)).is_err(), "{name}");
        }
    }
}
