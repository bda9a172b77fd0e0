//! Keeps the cluster's report on this host's settings true, on the writer and on a standby. A thread does that, because
//! it waits for the disk and the node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use pickbox_admin::Code;
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::ServiceLayout;
use pickbox_base::text::output::say;
use pickbox_client::services::{change_service, fetch_listed};
use pickbox_support::clock;
use pickbox_support::terminal::{escaped, shell_word};
use pickbox_types::content_id::ContentId;
use pickbox_types::requests::Freshness;
use pickbox_types::services::{
    Fingerprint, SETTINGS_NAMES_MAX, SETTINGS_TAGS_MAX, ServiceAction, SettingsFinding,
    SettingsHints, SettingsReports,
};

use super::tree::{TreeReader, is_reachable_by_all};
use super::{Comparison, Exceptions};
use crate::background::Directory;
use crate::signals::start_without_signals;

/// The pause between two looks, for each [`READING`] that a look takes.
const EVERY: Duration = Duration::from_secs(2);
const READING: Duration = Duration::from_millis(250);
/// The pause after a refusal, as until an upgrade is finished, and the longest one.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The longest name of a file in a report. A longer one is cut.
const NAME_BYTES_MAX: usize = 200;

/// The looks of one supervisor. They end when this is dropped.
#[derive(Debug)]
pub(crate) struct SettingsWatch {
    _alive: Sender<()>,
}

impl SettingsWatch {
    /// `name` is that of the service's note, and `node` that of this host.
    pub(crate) fn start(directory: Directory, name: &str, node: &str) -> Result<Self, CliError> {
        let (name, node) = (name.to_owned(), node.to_owned());
        let mut watch = Watch { directory, name, node, trees: BTreeMap::new() };
        let (alive, ended) = bounded(0);
        start_without_signals("settings", move || {
            let mut pause = Duration::ZERO;
            while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                pause = watch.look();
            }
        })?;
        Ok(Self { _alive: alive })
    }
}

struct Watch {
    directory: Directory,
    name: String,
    node: String,
    trees: BTreeMap<String, WatchedTree>,
}

/// One path of `--settings`, as it was last read.
#[derive(Default)]
struct WatchedTree {
    reader: TreeReader,
    digest: Option<ContentId>,
    fingerprint: Option<Fingerprint>,
    tags: Vec<(PathBuf, u16)>,
    /// The last error, which is not printed again.
    error: String,
}

impl WatchedTree {
    fn read(&mut self, path: &str, exceptions: &Exceptions) {
        match self.reader.read(Path::new(path), exceptions) {
            Ok(tree) => {
                let digest = tree.digest();
                if self.digest.replace(digest) != Some(digest) {
                    self.fingerprint = Some(Fingerprint::of(path, &digest.0));
                    let tags = tree.tags(is_reachable_by_all(Path::new(path)));
                    self.tags = tags.map(|(path, tag)| (path.clone(), tag)).collect();
                }
                self.error.clear();
            }
            Err(error) => {
                let error = error.to_string();
                if error != self.error {
                    let path = shell_word(path);
                    say(format_args!("pickbox: cannot compare the settings {path}: {error}"));
                }
                *self = Self { error, ..Self::default() };
            }
        }
    }
}

impl Watch {
    /// Returns the pause before the next look.
    fn look(&mut self) -> Duration {
        let began = clock::now();
        let Some(finding) = self.finding() else { return EVERY };
        let slowness = clock::now().duration_since(began).div_duration_f64(READING);
        match self.report(finding) {
            Err(error)
                if matches!(
                    error.code(),
                    Some(Code::Blocked | Code::BadRequest | Code::TooLarge)
                ) =>
            {
                PAUSE_MAX
            }
            _ => EVERY.mul_f64(slowness.max(1.0)).min(PAUSE_MAX),
        }
    }

    /// What this host has, still without hints. `None` if the service has never had settings.
    fn finding(&mut self) -> Option<SettingsFinding> {
        let host = Host::real();
        let paths = ServiceLayout::read(&host, &self.name).parts.settings;
        if paths.is_empty() && self.trees.is_empty() {
            return None;
        }
        let comparison = Comparison::read(&host, &self.name);
        let exceptions = Exceptions::of(&host, &comparison);
        self.trees.retain(|path, _| paths.contains(path));
        for path in paths {
            self.trees.entry(path.clone()).or_default().read(&path, &exceptions);
        }
        let excepted = comparison.except.iter().flat_map(|it| [it, "\n"]).collect::<String>();
        Some(SettingsFinding {
            trees: self.trees.iter().map(|(path, it)| (path.clone(), it.fingerprint)).collect(),
            must_match: comparison.must_match,
            exceptions: twox_hash::XxHash3_64::oneshot(excepted.as_bytes()),
            hints: SettingsHints::default(),
        })
    }

    fn report(&self, plain: SettingsFinding) -> Result<(), CliError> {
        let Directory { target, path } = &self.directory;
        let mut all = fetch_listed(target, Freshness::Local)?.into_iter();
        // The log would drop the report of any other host.
        let Some(service) =
            all.find(|it| it.record.directory == *path && it.record.hosts.contains_key(&self.node))
        else {
            return Ok(());
        };
        let reports = &service.details.settings;
        let send = |finding: SettingsFinding| {
            if reports.finding_on(&self.node) == Some(&finding) {
                return Ok(());
            }
            change_service(target, path, ServiceAction::Settings(Box::new(finding)))
        };
        match send(SettingsFinding { hints: self.hints(&plain, reports), ..plain.clone() }) {
            // The difference matters more than the names of its files.
            Err(error) if error.code() == Some(Code::TooLarge) => send(plain).and(Err(error)),
            other => other,
        }
    }

    fn hints(&self, own: &SettingsFinding, reports: &SettingsReports) -> SettingsHints {
        let tags = || self.trees.values().flat_map(|it| &it.tags);
        let mut others = reports.findings().collect::<Vec<_>>();
        others.retain(|(node, it)| **node != self.node && own.differs_from(it));
        if others.is_empty() || tags().count() > SETTINGS_TAGS_MAX {
            return SettingsHints::default();
        }
        others.retain(|(_, it)| !it.hints.tags.is_empty());
        let names_for = |other: &SettingsFinding| -> BTreeSet<String> {
            let shared = self.trees.iter().filter(|(path, _)| other.trees.contains_key(*path));
            let lacking =
                shared.flat_map(|(_, it)| &it.tags).filter(|it| !other.hints.tags.contains(&it.1));
            lacking.take(SETTINGS_NAMES_MAX).map(|(path, _)| name_of(path)).collect()
        };
        SettingsHints {
            tags: tags().map(|(_, tag)| *tag).collect(),
            names: others.into_iter().map(|(node, it)| (node.clone(), names_for(it))).collect(),
        }
    }
}

fn name_of(path: &Path) -> String {
    let mut name = escaped(&path.to_string_lossy()).into_owned();
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}
