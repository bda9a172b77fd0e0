//! Compares the `--settings` of a service between its hosts (docs/internals/decisions/settings.md).
//!
//! `tree` reads one path as a whole, also for `pickbox host apply`. `watch` tells the cluster what this host has. Only
//! this host's note chooses what is read.

mod tree;
mod watch;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use pickbox_base::Host;
use pickbox_base::installed::installed_nodes;
use pickbox_base::installed::service_layout::{NOTES, ServiceLayout, note_path};
use pickbox_support::terminal::shell_word;
use serde::{Deserialize, Serialize};

pub use self::tree::{BYTES_MAX, Body, ENTRIES_MAX, Entry, Tree, TreeReader, is_reachable_by_all};
pub(crate) use self::watch::SettingsWatch;

/// What follows the name of a directory in that of the place where `pickbox service add` keeps its former files.
pub const ASIDE_SUFFIX: &str = ".before-pickbox";

/// What the admin has said of the comparison. The note of a service and a saved setup have it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Comparison {
    /// Whether a difference is a problem.
    pub must_match: bool,
    /// The files and directories that are meant to differ.
    pub except: BTreeSet<String>,
}

impl Comparison {
    /// That of the service with this name on this host.
    #[must_use]
    pub fn read(host: &Host<'_>, name: &str) -> Self {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Note {
            comparison: Comparison,
        }
        let text = host.text(&note_path(name).to_string_lossy());
        serde_json::from_str::<Note>(&text).unwrap_or_default().comparison
    }

    /// Whether the admin has said nothing.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The same with all that `other` says.
    #[must_use]
    pub fn with(&self, other: &Self) -> Self {
        Self {
            must_match: self.must_match || other.must_match,
            except: &self.except | &other.except,
        }
    }

    /// What is left of it if the service has only these `settings`.
    #[must_use]
    pub fn within(&self, settings: &BTreeSet<String>) -> Self {
        let is_inside = |path: &&String| settings.iter().any(|it| Path::new(path).starts_with(it));
        Self {
            must_match: self.must_match && !settings.is_empty(),
            except: self.except.iter().filter(is_inside).cloned().collect(),
        }
    }

    /// The flags of `pickbox service add`, each after a space.
    #[must_use]
    pub fn flags(&self) -> String {
        let must_match = self.must_match.then(|| " --settings-must-match".to_owned());
        let except = self.except.iter().map(|it| format!(" --settings-except {}", shell_word(it)));
        must_match.into_iter().chain(except).collect()
    }
}

/// The paths within settings that are neither compared nor made equal.
#[derive(Clone, Debug, Default)]
pub struct Exceptions {
    /// The files and directories that are meant to differ.
    pub named: Vec<PathBuf>,
    /// The folders and the data of services, which Pickbox replicates.
    pub replicated: Vec<PathBuf>,
}

impl Exceptions {
    /// Those that the admin has named, and all that this host replicates.
    #[must_use]
    pub fn of(host: &Host<'_>, comparison: &Comparison) -> Self {
        let mut replicated: Vec<_> = installed_nodes().into_iter().map(|it| it.folder).collect();
        for name in host.names(NOTES).iter().filter_map(|it| it.strip_suffix(".json")) {
            let mounts = ServiceLayout::read(host, name).mounts(Path::new(""));
            replicated.extend(mounts.into_iter().map(|it| it.point));
        }
        Self { named: comparison.except.iter().map(PathBuf::from).collect(), replicated }
    }

    fn all(&self) -> impl Iterator<Item = &PathBuf> {
        self.named.iter().chain(&self.replicated)
    }

    /// Whether a path is one of them, or is in one.
    #[must_use]
    pub fn covers(&self, path: &Path) -> bool {
        let is_aside = |data: &PathBuf| {
            let rest = path.as_os_str().as_encoded_bytes();
            let rest = rest.strip_prefix(data.as_os_str().as_encoded_bytes());
            rest.is_some_and(|it| it.starts_with(ASIDE_SUFFIX.as_bytes()))
        };
        self.all().any(|it| path.starts_with(it)) || self.replicated.iter().any(is_aside)
    }

    /// Whether one of them is in a directory.
    #[must_use]
    pub fn is_any_in(&self, directory: &Path) -> bool {
        self.all().any(|it| it.starts_with(directory))
    }

    /// The same for a path of `--settings` that leads to `place`: each is known by its name below `top` too.
    #[must_use]
    pub fn seen_from(&self, top: &Path, place: &Path) -> Self {
        let with_other_names = |paths: &[PathBuf]| {
            let other = |it: &PathBuf| match it.strip_prefix(place) {
                Ok(rest) => Some(top.join(rest)),
                Err(_) => place.starts_with(it).then(|| top.to_owned()),
            };
            paths.iter().cloned().chain(paths.iter().filter_map(other)).collect()
        };
        Self {
            named: with_other_names(&self.named),
            replicated: with_other_names(&self.replicated),
        }
    }
}
