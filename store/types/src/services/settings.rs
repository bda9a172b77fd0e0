//! How the `--settings` of a service compare between its hosts. The log has that from level 12 on.
//!
//! Each supervisor reports a fingerprint of each tree, and never a content. Reports are only shown, and order the
//! standbys: no host reads or changes a file because of them.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use ring::pbkdf2;
use serde::{Deserialize, Serialize};

use super::ServiceRecord;

/// The most entries whose tags a host reports. With more, the differing files are not named.
pub const SETTINGS_TAGS_MAX: usize = 1_000;
/// The most files that a host names for each other host.
pub const SETTINGS_NAMES_MAX: usize = 5;
/// Each guess at a password in a tree costs so many rounds of PBKDF2.
const ROUNDS: NonZeroU32 = NonZeroU32::MIN.saturating_add(99_999);

/// Tells whether two trees are equal. It is slow to compute, because all else in a tree with a password may be known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fingerprint(pub u64);

impl Fingerprint {
    /// That of the tree at `path`, from a digest of all that is compared.
    #[must_use]
    pub fn of(path: &str, digest: &[u8]) -> Self {
        let mut bytes = [0; 8];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, path.as_bytes(), digest, &mut bytes);
        Self(u64::from_le_bytes(bytes))
    }
}

/// What the supervisor of a host has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingsFinding {
    /// Each path of `--settings`. It has no fingerprint if it cannot be read, or is too large.
    pub trees: BTreeMap<String, Option<Fingerprint>>,
    /// Whether the admin wants a difference to be a problem.
    pub must_match: bool,
    /// A hash of the paths of `--settings-except`.
    pub exceptions: u64,
    /// What leads to the names of the files. It is empty unless another host differs.
    pub hints: SettingsHints,
}

/// Lets hosts name the files in which they differ, without a list of all their files in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingsHints {
    /// A short hash of each entry. It leaves out a content that not every account of the host can read.
    pub tags: BTreeSet<u16>,
    /// For each other host, some entries whose tags it lacks.
    pub names: BTreeMap<String, BTreeSet<String>>,
}

impl SettingsFinding {
    /// The trees that both hosts have read, and that are not equal: the path, the own fingerprint and the other one.
    fn unequal<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a String, Fingerprint, Fingerprint)> {
        self.trees.iter().filter_map(|(path, own)| {
            let (own, theirs) = own.zip(*other.trees.get(path)?)?;
            (own != theirs).then_some((path, own, theirs))
        })
    }

    /// Whether a tree that both hosts have read is not equal.
    #[must_use]
    pub fn differs_from(&self, other: &Self) -> bool {
        self.unequal(other).next().is_some()
    }

    fn fingerprints(&self) -> impl Iterator<Item = Fingerprint> {
        self.trees.values().copied().flatten()
    }
}

/// What the log knows of the settings of one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct HostSettings {
    /// Its latest report.
    finding: SettingsFinding,
    /// The trees that it had before, as long as another host still has them.
    former: BTreeSet<Fingerprint>,
}

impl HostSettings {
    /// Whether it has had each tree in which the other host differs, and the other host none of its own. Then its
    /// settings are the other host's with changes. No clock is asked.
    fn is_newer_than(&self, other: &Self) -> bool {
        self.finding
            .unequal(&other.finding)
            .all(|(_, own, theirs)| self.former.contains(&theirs) && !other.former.contains(&own))
    }
}

/// Why the settings of a host do not count as equal to those of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DifferenceKind {
    /// It lacks changes that were made on the source.
    Older,
    /// It has changes that the source lacks.
    Newer,
    /// They were never equal, or both have changed.
    Unrelated,
    /// The two hosts leave out different files, so copying may not help.
    OtherExceptions,
    /// It cannot read them.
    Unreadable,
}

/// How the settings of a host differ from those of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsDifference<'a> {
    /// The host that differs.
    pub node: &'a str,
    /// The host whose settings count.
    pub source: &'a str,
    /// What is known of the cause.
    pub kind: DifferenceKind,
    /// The paths of `--settings` that differ.
    pub trees: Vec<&'a str>,
    /// Some of the files that differ. It may be empty.
    pub files: BTreeSet<&'a str>,
}

/// What the log knows of the settings of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingsReports {
    /// The host whose settings count. That is the writer, unless it has taken over without the former writer's settings.
    source: Option<String>,
    /// The hosts that have reported.
    hosts: BTreeMap<String, HostSettings>,
}

impl SettingsReports {
    /// The latest report of each host.
    pub fn findings(&self) -> impl Iterator<Item = (&String, &SettingsFinding)> {
        self.hosts.iter().map(|(node, it)| (node, &it.finding))
    }

    /// The latest report of a host.
    #[must_use]
    pub fn finding_on(&self, node: &str) -> Option<&SettingsFinding> {
        self.hosts.get(node).map(|it| &it.finding)
    }

    /// Whether the admin has asked on any host that a difference is a problem.
    #[must_use]
    pub fn must_match(&self) -> bool {
        self.hosts.values().any(|it| it.finding.must_match)
    }

    /// One for each host that differs from the source.
    pub fn differences(&self) -> impl Iterator<Item = SettingsDifference<'_>> {
        self.hosts.keys().filter_map(|node| self.difference_on(node))
    }

    /// How a host differs from the source, if it is known to.
    #[must_use]
    pub fn difference_on(&self, node: &str) -> Option<SettingsDifference<'_>> {
        let (node, own) = self.hosts.get_key_value(node)?;
        let (source, wanted) = self.hosts.get_key_value(self.source.as_ref()?)?;
        let unread = own.finding.trees.iter().filter(|(_, it)| it.is_none());
        let mut trees: Vec<_> = unread.map(|(path, _)| path.as_str()).collect();
        let kind = if !trees.is_empty() {
            DifferenceKind::Unreadable
        } else if own.finding.exceptions != wanted.finding.exceptions {
            DifferenceKind::OtherExceptions
        } else if wanted.is_newer_than(own) {
            DifferenceKind::Older
        } else if own.is_newer_than(wanted) {
            DifferenceKind::Newer
        } else {
            DifferenceKind::Unrelated
        };
        if trees.is_empty() {
            trees.extend(own.finding.unequal(&wanted.finding).map(|(path, ..)| path.as_str()));
        }
        let names = [own.finding.hints.names.get(source), wanted.finding.hints.names.get(node)];
        let files = names.into_iter().flatten().flatten().map(String::as_str).collect();
        (!trees.is_empty()).then_some(SettingsDifference { node, source, kind, trees, files })
    }

    /// Takes up what a host has found.
    pub fn report(&mut self, node: &str, finding: SettingsFinding) {
        let host = self.hosts.entry(node.to_owned()).or_default();
        host.former.extend(host.finding.fingerprints());
        host.former.retain(|former| finding.fingerprints().all(|it| it != *former));
        host.finding = finding;
    }

    /// Drops the hosts that no longer have the service, and chooses the source.
    pub fn follow(&mut self, record: &ServiceRecord) {
        self.forget(|node| !record.hosts.contains_key(node));
        let present: BTreeSet<_> =
            self.hosts.values().flat_map(|it| it.finding.fingerprints()).collect();
        for host in self.hosts.values_mut() {
            host.former.retain(|it| present.contains(it));
        }
        let writer = record.turns.last().and_then(|it| self.hosts.get_key_value(&it.node));
        let source = self.source.as_ref().and_then(|it| self.hosts.get(it));
        // A takeover alone must not make the former writer's changes the wrong ones. Equal settings count as newer.
        if let Some((node, writer)) = writer
            && source.is_none_or(|it| writer.is_newer_than(it))
        {
            self.source = Some(node.clone());
        }
    }

    /// Drops the reports of the hosts for which `is_gone` holds.
    pub(super) fn forget(&mut self, is_gone: impl Fn(&str) -> bool) {
        self.hosts.retain(|node, _| !is_gone(node));
        self.source.take_if(|it| is_gone(it));
    }

    /// Makes room in the log. The differences stay known, without the names of their files.
    pub(super) fn drop_hints(&mut self) {
        self.hosts.values_mut().for_each(|it| it.finding.hints = SettingsHints::default());
    }
}

/// Puts a field into JSON, and gives it no bytes in a stored type that cannot grow.
pub(super) mod only_in_json {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(in crate::services) fn serialize<T: Serialize, S: Serializer>(
        value: &T,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() { value.serialize(out) } else { out.serialize_unit() }
    }

    pub(in crate::services) fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        if from.is_human_readable() { T::deserialize(from) } else { Ok(T::default()) }
    }
}

#[cfg(test)]
mod tests {
    use super::DifferenceKind::{Newer, Older, OtherExceptions, Unreadable, Unrelated};
    use super::*;
    use crate::services::{ServiceDetails, Turn};

    /// Three hosts with one tree.
    #[derive(Default)]
    struct Hosts {
        record: ServiceRecord,
        reports: SettingsReports,
    }

    fn finding(tree: Option<u64>) -> SettingsFinding {
        let trees = [("/etc/a".to_owned(), tree.map(Fingerprint))].into();
        SettingsFinding { trees, ..SettingsFinding::default() }
    }

    impl Hosts {
        fn with(trees: [u64; 3]) -> Self {
            let mut hosts = Self::default();
            hosts.record.hosts = ["a", "b", "c"].map(|it| (it.to_owned(), None)).into();
            hosts.run_on("a");
            for (node, tree) in ["a", "b", "c"].into_iter().zip(trees).rev() {
                hosts.set(node, tree);
            }
            hosts
        }

        fn report(&mut self, node: &str, finding: SettingsFinding) {
            self.reports.report(node, finding);
            self.reports.follow(&self.record);
        }

        fn set(&mut self, node: &str, tree: u64) {
            self.report(node, finding(Some(tree)));
        }

        fn run_on(&mut self, node: &str) {
            self.record.turns.push(Turn { node: node.to_owned(), ..Turn::default() });
            self.reports.follow(&self.record);
        }

        fn differences(&self) -> Vec<(&str, DifferenceKind, &str)> {
            self.reports.differences().map(|it| (it.node, it.kind, it.source)).collect()
        }
    }

    #[test]
    fn a_takeover_does_not_make_the_change_of_the_former_writer_the_wrong_one() {
        let mut hosts = Hosts::with([0, 0, 0]);
        assert_eq!(hosts.differences(), []);
        hosts.set("a", 1);
        hosts.set("a", 2);
        hosts.run_on("b");
        assert_eq!(hosts.differences(), [("b", Older, "a"), ("c", Older, "a")]);
        // An editor's temporary file comes and goes.
        hosts.set("b", 3);
        assert_eq!(hosts.differences(), [("b", Unrelated, "a"), ("c", Older, "a")]);
        hosts.set("b", 0);
        assert_eq!(hosts.differences(), [("b", Older, "a"), ("c", Older, "a")]);
        hosts.set("b", 2);
        assert_eq!(hosts.differences(), [("c", Older, "b")]);
    }

    #[test]
    fn a_change_on_a_standby_counts_once_the_service_has_run_there() {
        let mut hosts = Hosts::with([0, 0, 0]);
        hosts.set("b", 1);
        assert_eq!(hosts.differences(), [("b", Newer, "a")]);
        hosts.run_on("b");
        assert_eq!(hosts.differences(), [("a", Older, "b"), ("c", Older, "b")]);
        hosts.record.hosts.remove("b");
        hosts.run_on("c");
        assert_eq!(hosts.differences(), []);
    }

    #[test]
    fn no_host_is_called_newer_without_a_proof() {
        let mut hosts = Hosts::with([0, 1, 0]);
        hosts.run_on("b");
        assert_eq!(hosts.differences(), [("b", Unrelated, "a")]);
        hosts.report("b", SettingsFinding { exceptions: 1, ..finding(Some(2)) });
        hosts.report("c", finding(None));
        assert_eq!(hosts.differences(), [("b", OtherExceptions, "a"), ("c", Unreadable, "a")]);
    }

    #[test]
    fn the_reports_take_no_room_in_the_stored_details_of_level_11() {
        let details =
            ServiceDetails { settings: Hosts::with([0, 1, 0]).reports, ..Default::default() };
        let stored = postcard::to_vec(&details).unwrap();
        // Four sets of parts, the notices, the conditions and the turns.
        assert_eq!(stored, [0; 7]);
        assert_eq!(postcard::from_bytes(&stored), Ok(ServiceDetails::default()));
    }
}
