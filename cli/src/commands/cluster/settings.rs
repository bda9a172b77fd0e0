//! Settings of a local cluster: from flags, from a file, or from the record of an earlier start.
//!
//! The file has lines in the syntax of a shell, `NODE_COUNT=5`, but nothing in it is executed or
//! expanded.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::{fs, io};

use pickbox_base::exit::CliError;
use pickbox_base::text::{suggest, text_input};
use serde::{Deserialize, Serialize};

/// Each key of a file with an example.
const KEYS: [(&str, &str); 9] = [
    ("NODE_COUNT", "5"),
    ("BASE_PORT", "8001"),
    ("ADMIN_BASE_PORT", "9001"),
    ("MONITOR_BASE_PORT", "6001"),
    ("DASHBOARD_PORT", "8080"),
    ("HOST", "127.0.0.1"),
    ("DATA_DIR", "data"),
    ("BINARY", "./bin/pickbox"),
    ("BINARY_ARGS", "\"node multi\""),
];

/// The settings; `None` where none is given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Settings {
    /// Number of nodes.
    pub(crate) nodes: Option<u16>,
    /// Peer port of node1; the other nodes have the next ones. The same holds for the next two.
    pub(crate) port: Option<u16>,
    pub(crate) admin_port: Option<u16>,
    /// 0 for no port.
    pub(crate) monitor_port: Option<u16>,
    /// One port for all nodes: the first node that gets it serves the dashboard. 0 for none.
    pub(crate) dashboard_port: Option<u16>,
    /// The address on which peers connect.
    pub(crate) host: Option<IpAddr>,
    /// The program of the daemon: an absolute path, or a name in the search path.
    pub(crate) binary: Option<PathBuf>,
    /// Its first arguments, before the flags.
    pub(crate) binary_args: Option<Vec<String>>,
    /// The root directory.
    #[serde(skip)]
    pub(crate) data_dir: Option<PathBuf>,
}

impl Settings {
    /// These settings, with missing ones from `others`.
    pub(crate) fn or(self, others: Self) -> Self {
        Self {
            nodes: self.nodes.or(others.nodes),
            port: self.port.or(others.port),
            admin_port: self.admin_port.or(others.admin_port),
            monitor_port: self.monitor_port.or(others.monitor_port),
            dashboard_port: self.dashboard_port.or(others.dashboard_port),
            host: self.host.or(others.host),
            binary: self.binary.or(others.binary),
            binary_args: self.binary_args.or(others.binary_args),
            data_dir: self.data_dir.or(others.data_dir),
        }
    }

    /// Reads a file.
    ///
    /// # Errors
    /// With [`CliError::Usage`], which names the line and what is wrong there.
    pub(crate) fn read(path: &Path) -> Result<Self, CliError> {
        let shown = path.display();
        let text = fs::read(path)
            .and_then(|bytes| text_input::decode(&bytes).map_err(io::Error::other))
            .map_err(CliError::local(format!("Cannot read the configuration {shown}")))?;
        Self::parse(&text).map_err(|(line, why)| CliError::Usage(format!("{shown}:{line}: {why}")))
    }

    /// Parses the text of a file. Returns the number of the first wrong line and the reason if it
    /// is invalid.
    pub(crate) fn parse(text: &str) -> Result<Self, (usize, String)> {
        let mut settings = Self::default();
        for (line, number) in text_input::tidy(text).lines().zip(1..) {
            settings.take(line).map_err(|why| (number, why))?;
        }
        Ok(settings)
    }

    fn take(&mut self, line: &str) -> Result<(), String> {
        if line.trim_start().starts_with('#') {
            return Ok(());
        }
        if line.contains(['$', '`']) {
            return Err(
                "variables and commands are not expanded in this file. Write the value itself."
                    .to_owned(),
            );
        }
        let line = line.trim();
        if line.is_empty() {
            return Ok(());
        }
        // As in a shell, `export` may precede the key, and a value with spaces needs quotes.
        let line = line.strip_prefix("export ").unwrap_or(line);
        let named = line.split_once('=').map(|(key, value)| (key.trim(), value));
        let is_key = |key: &str| !key.contains(char::is_whitespace);
        let (key, value) = named
            .filter(|(key, _)| is_key(key))
            .ok_or("this is not KEY=VALUE, such as NODE_COUNT=5.")?;
        let words = shlex::split(value).ok_or("a quote is not closed.")?;
        let value = match words.as_slice() {
            [] => "",
            [word] => word.as_str(),
            _ => return Err("a value with spaces needs quotes, as in KEY=\"a b\".".to_owned()),
        };
        self.set(key, value).ok_or_else(|| {
            let shown = value.escape_debug();
            let example = KEYS.iter().find(|(known, _)| *known == key);
            if let Some((_, example)) = example {
                return format!("{key} cannot be '{shown}'. For example {key}={example}.");
            }
            let hint = suggest::hint(key, KEYS.map(|(known, _)| known));
            format!("there is no setting '{}': {hint}", key.escape_debug())
        })
    }

    fn set(&mut self, key: &str, value: &str) -> Option<()> {
        match key {
            "NODE_COUNT" => self.nodes = Some(value.parse().ok()?),
            "BASE_PORT" => self.port = Some(value.parse().ok()?),
            "ADMIN_BASE_PORT" => self.admin_port = Some(value.parse().ok()?),
            "MONITOR_BASE_PORT" => self.monitor_port = Some(value.parse().ok()?),
            "DASHBOARD_PORT" => self.dashboard_port = Some(value.parse().ok()?),
            "HOST" => self.host = Some(host(value)?),
            "DATA_DIR" if !value.is_empty() => self.data_dir = Some(value.into()),
            "BINARY" if !value.is_empty() => self.binary = Some(program(value)?),
            "BINARY_ARGS" => self.binary_args = Some(shlex::split(value)?),
            _ => return None,
        }
        Some(())
    }
}

/// Requires one address of this machine: peers cannot connect to a wildcard address.
fn host(text: &str) -> Option<IpAddr> {
    if text.eq_ignore_ascii_case("localhost") {
        return Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    bare.parse().ok().filter(|address: &IpAddr| !address.is_unspecified())
}

/// A name without a slash is looked for in the search path, as a shell does.
fn program(text: &str) -> Option<PathBuf> {
    let path = text_input::path(Path::new(text)).ok()?;
    if text.contains('/') { std::path::absolute(path).ok() } else { Some(path) }
}

/// Parses the settings file of a local cluster, for the fuzzer.
///
/// # Errors
/// With the number of the wrong line, and a message.
pub fn probe_cluster(text: &str) -> Result<String, (usize, String)> {
    Settings::parse(text).map(|settings| format!("{settings:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_a_shell_would() {
        let text = "# five\nNODE_COUNT=5 # yes\n\nBASE_PORT='8101'\nHOST=localhost\nDATA_DIR=\"my data\"\n\
                    BINARY=pickbox\nBINARY_ARGS=\"node multi --hot '*.db=skip'\"\n";
        let settings = Settings::parse(text).unwrap();
        assert_eq!((settings.nodes, settings.port), (Some(5), Some(8101)));
        assert_eq!(settings.host, Some("127.0.0.1".parse().unwrap()));
        assert_eq!(settings.data_dir.as_deref(), Some(Path::new("my data")));
        assert_eq!(settings.binary.as_deref(), Some(Path::new("pickbox")));
        assert_eq!(settings.binary_args.unwrap(), ["node", "multi", "--hot", "*.db=skip"]);
    }

    /// Source: what people and editors write. `export` and blanks around the sign mean the same to whoever writes them.
    #[test]
    fn a_line_may_be_written_in_any_way() {
        for line in [
            "NODE_COUNT=2",
            "NODE_COUNT = 2",
            "export NODE_COUNT=2",
            "  NODE_COUNT=2\t # two",
            "NODE_COUNT=\"2\"\r\n",
            "NODE_COUNT\u{a0}=\u{a0}'2'",
        ] {
            assert_eq!(Settings::parse(line).unwrap().nodes, Some(2), "{line:?}");
        }
    }

    #[test]
    fn what_is_wrong_is_told_with_its_line() {
        for (text, line, told) in [
            ("NODE_COUNT=x", 1, "NODE_COUNT cannot be 'x'. For example NODE_COUNT=5."),
            ("\nNODES_COUNT=5", 2, "there is no setting 'NODES_COUNT': did you mean NODE_COUNT?"),
            ("X=1", 1, "expected one of NODE_COUNT, BASE_PORT"),
            ("BASE_PORT=70000", 1, "BASE_PORT cannot be '70000'"),
            ("HOST=0.0.0.0", 1, "HOST cannot be"),
            ("DATA_DIR=$(touch x)", 1, "are not expanded"),
            ("DATA_DIR=`touch x`", 1, "are not expanded"),
            ("BINARY_ARGS=a b", 1, "needs quotes"),
            ("BINARY_ARGS=\"a", 1, "a quote is not closed"),
            ("BINARY_ARGS=\"a '\"", 1, "BINARY_ARGS cannot be"),
            ("echo", 1, "this is not KEY=VALUE"),
        ] {
            let (number, why) = Settings::parse(text).unwrap_err();
            assert_eq!(number, line, "{text}");
            assert!(why.contains(told), "{text}: {why}");
        }
    }

    #[test]
    fn the_host_may_be_localhost_or_ipv6() {
        for (text, address) in
            [("LocalHost", "127.0.0.1"), ("::1", "::1"), ("[fd77::1]", "fd77::1")]
        {
            assert_eq!(
                Settings::parse(&format!("HOST={text}")).unwrap().host,
                address.parse().ok()
            );
        }
        assert_eq!(host("[::]"), None);
    }

    /// The files that are shipped, each with all keys.
    #[test]
    fn the_examples_can_be_used() {
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/cluster-configs");
        for (nodes, name) in [
            (5, "nodes"),
            (7, "nodes"),
            (10, "nodes"),
            (5, "node-cluster"),
            (7, "node-cluster"),
            (10, "node-high-ports"),
        ] {
            let path = examples.join(format!("{nodes}-{name}.conf"));
            assert_eq!(Settings::read(&path).unwrap().nodes, Some(nodes));
            let text = fs::read_to_string(&path).unwrap();
            for (key, _) in KEYS {
                assert!(text.contains(&format!("{key}=")), "{path:?} does not show {key}");
            }
        }
    }
}
