//! The directories that replication does not bring to a host: the top of a folder, and ignored ones such as a cache.

use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::{fmt, fs};

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::files::{Directory, PRIVATE_DIRECTORY};
use pickbox_hooks::management::find_program;
use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::ignored::{IGNORE_FILE, encoding};
use serde::{Deserialize, Serialize};

use crate::service::open_directory;

const MODE_BITS: u32 = 0o7777;
const SAMPLE_NAMES: usize = 5;
const ACL_ATTRIBUTES: [&str; 2] = ["system.posix_acl_access", "system.posix_acl_default"];

/// Permissions, written in octal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Mode(u32);

impl TryFrom<String> for Mode {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bits = u32::from_str_radix(&text, 8).ok().filter(|it| *it <= MODE_BITS);
        bits.map(Self).ok_or("expected an octal mode, such as \"0755\"")
    }
}

impl From<Mode> for String {
    fn from(mode: Mode) -> Self {
        format!("{:04o}", mode.0)
    }
}

/// Who may use a directory. An account is a name or a number.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Ownership {
    owner: String,
    group: String,
    mode: Mode,
    /// The entries as getfacl(1) prints them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    acl: Vec<String>,
}

/// A field of the entry that getent(1) has for a name or a number.
pub(super) fn account_field(database: &str, key: &str, field: usize) -> Option<String> {
    Host::real()
        .run("getent", &[database, "--", key])
        .ok()?
        .split(':')
        .nth(field)
        .map(str::to_owned)
}

pub(super) fn account_number(database: &str, name: &str) -> Result<u32, CliError> {
    let number = name.parse().ok().or_else(|| account_field(database, name, 2)?.parse().ok());
    let kind = if database == "group" { "group" } else { "user" };
    number.ok_or_else(|| {
        CliError::Cluster(format!("This host has no {kind} {}. Create it first.", shell_word(name)))
    })
}

fn require_acl_tools() -> Result<(), CliError> {
    let text =
        "A directory has an ACL, and the programs for that are missing. Install the package acl.";
    find_program(Path::new("setfacl")).map(drop).map_err(|_| CliError::Cluster(text.to_owned()))
}

impl Ownership {
    pub(super) fn of(path: &Path, is_numeric: bool) -> Result<Self, CliError> {
        let directory = open_directory(path)?;
        let found = directory
            .metadata()
            .map_err(CliError::local(format!("Cannot read {}", shell_path(path))))?;
        let name = |database, number: u32| {
            let number = number.to_string();
            if is_numeric { number } else { account_field(database, &number, 0).unwrap_or(number) }
        };
        let mut acl = Vec::new();
        if ACL_ATTRIBUTES
            .iter()
            .any(|name| rustix::fs::getxattr(directory.held(), *name, &mut [0_u8; 0]).is_ok())
        {
            require_acl_tools()?;
            let place = directory.held_for_programs();
            let mut words = vec!["--omit-header", "--no-effective", &place];
            words.extend(is_numeric.then_some("--numeric"));
            acl.extend(Host::real().run("getfacl", &words)?.split_whitespace().map(str::to_owned));
        }
        Ok(Self {
            owner: name("passwd", found.uid()),
            group: name("group", found.gid()),
            mode: Mode(found.mode() & MODE_BITS),
            acl,
        })
    }

    /// Refuses a host that lacks one of the accounts, except those that the setup creates.
    pub(super) fn check(&self, created: &[String]) -> Result<(), CliError> {
        let mut accounts = vec![("passwd", self.owner.as_str()), ("group", &self.group)];
        for entry in &self.acl {
            require_acl_tools()?;
            match entry.split(':').collect::<Vec<_>>().as_slice() {
                [.., "", _] => {}
                [.., kind, name, _] => {
                    accounts.push((if *kind == "user" { "passwd" } else { "group" }, name));
                }
                _ => {
                    return Err(CliError::Usage(format!(
                        "{} is not an entry of an ACL.",
                        shell_word(entry)
                    )));
                }
            }
        }
        accounts.retain(|(_, name)| !created.iter().any(|it| it == name));
        accounts
            .into_iter()
            .try_for_each(|(database, name)| account_number(database, name).map(drop))
    }

    /// Creates the top of a folder if it is missing, and takes away the permissions that it is not to have. That must
    /// happen before the first file arrives, when its owner may not exist yet.
    pub(super) fn prepare(&self, path: &Path) -> Result<(), CliError> {
        Host::real().make_directories(path)?;
        let directory = open_directory(path)?;
        let narrowed =
            directory.metadata().and_then(|it| directory.set_mode(it.mode() & self.mode.0));
        narrowed.map_err(CliError::local(format!("Cannot change {}", shell_path(path))))
    }

    pub(super) fn give(&self, directory: &Directory) -> Result<(), CliError> {
        let (uid, gid) =
            (account_number("passwd", &self.owner)?, account_number("group", &self.group)?);
        let failed = || CliError::local(format!("Cannot change {}", shell_path(directory.path())));
        directory.set_owner(uid, Some(gid)).map_err(failed())?;
        for name in ACL_ATTRIBUTES {
            // Most directories have none.
            let _ = rustix::fs::removexattr(directory.held(), name);
        }
        if !self.acl.is_empty() {
            Host::real()
                .run("setfacl", &["--set", &self.acl.join(","), &directory.held_for_programs()])?;
        }
        directory.set_mode(self.mode.0).map_err(failed())
    }
}

impl fmt::Display for Ownership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "owner {}:{}, mode {:04o}",
            shell_word(&self.owner),
            shell_word(&self.group),
            self.mode.0
        )?;
        if self.acl.is_empty() {
            Ok(())
        } else {
            write!(f, ", ACL {}", shell_word(self.acl.join(",")))
        }
    }
}

/// An ignored directory, which a new host gets without its contents.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LocalDirectory {
    /// From the top of the folder.
    pub(super) path: PathBuf,
    pub(super) rights: Ownership,
}

impl LocalDirectory {
    pub(super) fn validate(&self) -> Result<(), String> {
        if is_below_top(&self.path) {
            Ok(())
        } else {
            Err(format!("{} is not a path from the top of the folder", shell_path(&self.path)))
        }
    }

    /// Creates it, unless the folder has changed so that this would add something to the cluster.
    pub(super) fn create(&self, top: &Path) -> Result<(), CliError> {
        let place = top.join(&self.path);
        let (Some(Ok(parent)), Some(name)) =
            (place.parent().map(open_directory), place.file_name())
        else {
            return Ok(());
        };
        if parent.inode(name).is_ok() || !ignored_by_name(top).contains(&self.path) {
            return Ok(());
        }
        let made = parent.make(name, PRIVATE_DIRECTORY);
        match made.map_err(CliError::local(format!("Cannot create {}", shell_path(&place))))? {
            (directory, true) => self.rights.give(&directory),
            (_, false) => Ok(()),
        }
    }
}

fn is_below_top(path: &Path) -> bool {
    path.file_name().is_some() && path.components().all(|it| matches!(it, Component::Normal(_)))
}

/// The paths that the ignore file at the top of a folder spells out. A wildcard stands for what programs create themselves.
pub(super) fn ignored_by_name(top: &Path) -> Vec<PathBuf> {
    let bytes = Directory::open(top).and_then(|it| it.inode(IGNORE_FILE)?.read());
    let bytes = bytes.unwrap_or_default();
    let text = encoding::decode(&bytes).unwrap_or_default();
    let lines = text
        .split(|byte| *byte == b'\n')
        .filter_map(|line| str::from_utf8(line).ok())
        .filter(|line| !line.starts_with(['#', '!']) && !line.contains(['*', '?', '[', '\\']));
    let mut paths: Vec<_> = lines
        .map(|line| PathBuf::from(line.trim_end().trim_matches('/')))
        .filter(|it| is_below_top(it))
        .collect();
    paths.sort();
    paths.dedup();
    paths
}

/// The first names at the top of a folder, without those that a backup is likely to lack.
pub(super) fn sample_of(top: &Path) -> Vec<String> {
    let ignored = ignored_by_name(top);
    let entries = fs::read_dir(top).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.filter_map(|it| it.file_name().into_string().ok()).collect();
    names.retain(|it| !it.starts_with('.') && it != "lost+found" && !ignored.contains(&it.into()));
    names.sort();
    names.truncate(SAMPLE_NAMES);
    names
}
