//! Rules by pattern: settings for parts of the folder that are kept in the log, so that all nodes have the same.
//!
//! A rule gives one key a value for the paths that its pattern covers. If several rules with the same key cover a
//! path, the one that was set last decides.

use std::fmt;
use std::str::FromStr;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::level::Level;
use crate::name::{Name, RelPath};
use crate::pattern::Pattern;
use crate::writers::{Unreplicated, Writer};

/// The most rules that a folder can have.
pub const RULES_MAX: usize = 1_000;
/// The most bytes of all their patterns together: the rules are stored in one row, with the locks.
pub const PATTERNS_BYTES_MAX: usize = 32 * 1024;

/// The key `conflicts`: how conflict copies are named.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConflictNames {
    /// `NAME.conflict-NODE-INDEX`. Only scripts get their ending again.
    #[default]
    Copy,
    /// With a leading dot, and with the ending again.
    Hidden,
}

/// The key `ignored`: what happens to ignored files when their directory is deleted on another host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum IgnoredFiles {
    /// They stay, and so does the directory.
    #[default]
    Keep,
    /// They are deleted with the directory.
    Disposable,
}

/// The key `order`: how long a change waits for the large files that were written before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SendOrder {
    /// For a limited time.
    #[default]
    Relaxed,
    /// However long they take.
    Strict,
}

/// The key `open`: what happens to a file that a program keeps open for writing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpenFiles {
    /// Each node follows its own `--hot` setting.
    #[default]
    Default,
    /// It is replicated only after the program has closed it.
    Skip,
}

/// The key `hold`: whether deleting, overwriting or ignoring many files waits for approval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holding {
    /// Each node follows its own `--hold-deletes` and `--hold-overwrites`.
    #[default]
    Default,
    /// Changes of these files are neither held nor counted.
    Never,
}

/// The key `follow`: which ignored entries a directory gets from the one whose path it takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Following {
    /// Copies of the regular files, if it was renamed to that path.
    #[default]
    Files,
    /// None.
    None,
    /// All of them, also if it was made anew.
    All,
}

/// The key `unignore`: when an existing file that no line ignores any more is replicated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unignoring {
    /// After an edit that gave the ignore file new contents.
    #[default]
    Edit,
    /// Whatever became of the ignore file.
    Always,
    /// After no change of an ignore file.
    Never,
}

/// The key `defaults`, by which earlier releases kept a service at the behaviour that it was added with. Stored rules
/// still have it. Its only effect is that the log keeps no reports on attributes for such a service at level 12.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceDefaults {
    /// That of this version.
    #[default]
    Current,
    /// That of 0.4.0.
    Of040,
    /// That of 0.5.0.
    Of050,
    /// That of 0.6.0.
    Of060,
}

/// The key `attributes`: what follows if files of a service have extended attributes that are not replicated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnreplicatedAttributes {
    /// They are reported.
    #[default]
    Report,
    /// The admin accepts that a move drops them.
    Drop,
}

/// The values of all keys for one path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The key `conflicts`.
    pub conflicts: ConflictNames,
    /// The key `ignored`.
    pub ignored: IgnoredFiles,
    /// The key `order`.
    pub order: SendOrder,
    /// The key `open`.
    pub open: OpenFiles,
    /// The key `hold`.
    pub hold: Holding,
    /// The key `follow`.
    pub follow: Following,
    /// The key `unignore`.
    pub unignore: Unignoring,
    /// The key `defaults`.
    pub defaults: ServiceDefaults,
    /// The key `attributes`.
    pub attributes: UnreplicatedAttributes,
}

/// What a rule is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RuleKey {
    /// See [`ConflictNames`].
    Conflicts,
    /// See [`IgnoredFiles`].
    Ignored,
    /// See [`SendOrder`].
    Order,
    /// See [`OpenFiles`].
    Open,
    /// See [`Holding`].
    Hold,
    /// See [`Following`].
    Follow,
    /// See [`Unignoring`].
    Unignore,
    /// See [`Writer`].
    Writer,
    /// See [`ServiceDefaults`].
    Defaults,
    /// See [`UnreplicatedAttributes`].
    Attributes,
}

impl RuleKey {
    /// All keys.
    pub const ALL: [Self; 10] = [
        Self::Conflicts,
        Self::Ignored,
        Self::Order,
        Self::Open,
        Self::Hold,
        Self::Follow,
        Self::Unignore,
        Self::Writer,
        Self::Defaults,
        Self::Attributes,
    ];

    /// The key as users write it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Conflicts => "conflicts",
            Self::Ignored => "ignored",
            Self::Order => "order",
            Self::Open => "open",
            Self::Hold => "hold",
            Self::Follow => "follow",
            Self::Unignore => "unignore",
            Self::Writer => "writer",
            Self::Defaults => "defaults",
            Self::Attributes => "attributes",
        }
    }

    /// The lowest level that has it.
    #[must_use]
    pub fn level(self) -> Level {
        match self {
            Self::Conflicts | Self::Ignored | Self::Order | Self::Open => Level::RULES,
            Self::Hold | Self::Follow | Self::Unignore | Self::Writer => Level::UNTRACK,
            Self::Defaults => Level::DEFAULTS,
            Self::Attributes => Level::UPKEEP,
        }
    }

    /// Its values, the default first. `writer` has no fixed ones.
    #[must_use]
    pub fn values(self) -> Vec<Assignment> {
        match self {
            Self::Conflicts => {
                [ConflictNames::Copy, ConflictNames::Hidden].map(Assignment::Conflicts).into()
            }
            Self::Ignored => {
                [IgnoredFiles::Keep, IgnoredFiles::Disposable].map(Assignment::Ignored).into()
            }
            Self::Order => [SendOrder::Relaxed, SendOrder::Strict].map(Assignment::Order).into(),
            Self::Open => [OpenFiles::Default, OpenFiles::Skip].map(Assignment::Open).into(),
            Self::Hold => [Holding::Default, Holding::Never].map(Assignment::Hold).into(),
            Self::Follow => {
                [Following::Files, Following::None, Following::All].map(Assignment::Follow).into()
            }
            Self::Unignore => [Unignoring::Edit, Unignoring::Always, Unignoring::Never]
                .map(Assignment::Unignore)
                .into(),
            Self::Writer => Vec::new(),
            Self::Defaults => [
                ServiceDefaults::Current,
                ServiceDefaults::Of040,
                ServiceDefaults::Of050,
                ServiceDefaults::Of060,
            ]
            .map(Assignment::Defaults)
            .into(),
            Self::Attributes => [UnreplicatedAttributes::Report, UnreplicatedAttributes::Drop]
                .map(Assignment::Attributes)
                .into(),
        }
    }
}

impl FromStr for RuleKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|key| key.name() == text).ok_or_else(|| {
            format!("{text:?} is not a key. The keys are {}", Self::ALL.map(Self::name).join(", "))
        })
    }
}

/// A key with a value, written `KEY=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Assignment {
    /// A value of `conflicts`.
    Conflicts(ConflictNames),
    /// A value of `ignored`.
    Ignored(IgnoredFiles),
    /// A value of `order`.
    Order(SendOrder),
    /// A value of `open`.
    Open(OpenFiles),
    /// A value of `hold`.
    Hold(Holding),
    /// A value of `follow`.
    Follow(Following),
    /// A value of `unignore`.
    Unignore(Unignoring),
    /// A value of `writer`.
    Writer(Writer),
    /// A value of `defaults`.
    Defaults(ServiceDefaults),
    /// A value of `attributes`.
    Attributes(UnreplicatedAttributes),
}

impl Assignment {
    /// Its key.
    #[must_use]
    pub fn key(&self) -> RuleKey {
        match self {
            Self::Conflicts(_) => RuleKey::Conflicts,
            Self::Ignored(_) => RuleKey::Ignored,
            Self::Order(_) => RuleKey::Order,
            Self::Open(_) => RuleKey::Open,
            Self::Hold(_) => RuleKey::Hold,
            Self::Follow(_) => RuleKey::Follow,
            Self::Unignore(_) => RuleKey::Unignore,
            Self::Writer(_) => RuleKey::Writer,
            Self::Defaults(_) => RuleKey::Defaults,
            Self::Attributes(_) => RuleKey::Attributes,
        }
    }

    /// The lowest level that has its key and its value.
    #[must_use]
    pub fn level(&self) -> Level {
        match self {
            Self::Defaults(ServiceDefaults::Of060) => Level::UPKEEP,
            _ => self.key().level(),
        }
    }

    /// Its value as users write it.
    #[must_use]
    pub fn value(&self) -> &str {
        match self {
            Self::Conflicts(ConflictNames::Copy) => "copy",
            Self::Conflicts(ConflictNames::Hidden) => "hidden",
            Self::Ignored(IgnoredFiles::Keep) => "keep",
            Self::Ignored(IgnoredFiles::Disposable) => "disposable",
            Self::Order(SendOrder::Relaxed) => "relaxed",
            Self::Order(SendOrder::Strict) => "strict",
            Self::Open(OpenFiles::Default) | Self::Hold(Holding::Default) => "default",
            Self::Open(OpenFiles::Skip) => "skip",
            Self::Hold(Holding::Never) | Self::Unignore(Unignoring::Never) => "never",
            Self::Follow(Following::Files) => "files",
            Self::Follow(Following::None) => "none",
            Self::Follow(Following::All) => "all",
            Self::Unignore(Unignoring::Edit) => "edit",
            Self::Unignore(Unignoring::Always) => "always",
            Self::Writer(writer) => &writer.node,
            Self::Defaults(ServiceDefaults::Current) => "current",
            Self::Defaults(ServiceDefaults::Of040) => "0.4",
            Self::Defaults(ServiceDefaults::Of050) => "0.5",
            Self::Defaults(ServiceDefaults::Of060) => "0.6",
            Self::Attributes(UnreplicatedAttributes::Report) => "report",
            Self::Attributes(UnreplicatedAttributes::Drop) => "drop",
        }
    }
}

impl fmt::Display for Assignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key().name(), self.value())
    }
}

impl FromStr for Assignment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((key, value)) = text.split_once('=') else {
            return Err(format!("{text:?} is not of the form KEY=VALUE, such as conflicts=hidden"));
        };
        let values = match key.parse()? {
            RuleKey::Writer => return Writer::parse(value).map(Self::Writer),
            key => key.values(),
        };
        values.iter().find(|it| it.value() == value).cloned().ok_or_else(|| {
            let names: Vec<_> = values.iter().map(Self::value).collect();
            format!("{key} must be {}, not {value:?}", names.join(" or "))
        })
    }
}

/// The value of one key for the paths that a pattern covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The paths.
    pub pattern: Pattern,
    /// The key and its value.
    pub assignment: Assignment,
}

/// A change of the rules that have one pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RuleChange {
    /// Sets these keys. The rules become the last ones, also if they existed.
    Set(Pattern, Vec<Assignment>),
    /// Removes the rules with these keys, or with any key if none is given.
    Unset(Pattern, Vec<RuleKey>),
    /// Makes the node that proposes this the writer, if the lock with this token is held on that path.
    Claim(Pattern, Index),
    /// Like `Set`, but a writer need not be a member: a cluster that is restored from a backup begins with one host.
    Restore(Pattern, Vec<Assignment>),
}

impl RuleChange {
    /// Whether it asks for the behaviour of an earlier release, which no service can have.
    #[must_use]
    pub fn sets_former_defaults(&self) -> bool {
        let is_former = |assignment: &Assignment| matches!(assignment, Assignment::Defaults(value) if *value != ServiceDefaults::Current);
        matches!(self, Self::Set(_, assignments) if assignments.iter().any(is_former))
    }

    /// The pattern.
    #[must_use]
    pub fn pattern(&self) -> &Pattern {
        let (Self::Set(pattern, _)
        | Self::Unset(pattern, _)
        | Self::Claim(pattern, _)
        | Self::Restore(pattern, _)) = self;
        pattern
    }

    /// The lowest level that has all its keys and values.
    #[must_use]
    pub fn level(&self) -> Level {
        let highest = match self {
            Self::Set(_, assignments) => assignments.iter().map(Assignment::level).max(),
            Self::Unset(_, keys) => keys.iter().map(|key| key.level()).max(),
            Self::Claim(..) => Some(RuleKey::Writer.level()),
            // Level 10 has applied the key `defaults` here, so only later levels count.
            Self::Restore(_, assignments) => {
                let levels = assignments.iter().map(Assignment::level);
                levels.filter(|it| *it > Level::DEFAULTS).max().or(Some(Level::SERVICES))
            }
        };
        highest.unwrap_or(Level::RULES)
    }
}

/// Why the rules were not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleRefusal {
    /// There is no rule to remove.
    NotSet,
    /// The rules would exceed [`RULES_MAX`] or [`PATTERNS_BYTES_MAX`].
    TooMany,
    /// The cluster is at a level that has no rules, or lacks one of the keys.
    NeedsUpgrade,
    /// The pattern of a writer is not the path of one directory.
    NotOnePath,
    /// A directory above or below has a writer.
    Overlaps,
    /// No member has the name of the writer.
    NoSuchNode,
    /// The writer would change while a client has locked its directory.
    Locked,
    /// The lock of a claim is not held.
    NoLock,
    /// The node that claims a directory does not replicate it.
    Unreplicated(Unreplicated),
    /// The service of a claim is not to run.
    ServiceStopped,
    /// The behaviour of an earlier release is asked for.
    FormerDefaults,
}

/// All rules of a folder, in the order in which they were set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleSet(Vec<Rule>);

impl From<Vec<Rule>> for RuleSet {
    fn from(rules: Vec<Rule>) -> Self {
        Self(rules)
    }
}

impl RuleSet {
    /// Whether there are no rules.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any rule has this value.
    #[must_use]
    pub fn has(&self, assignment: &Assignment) -> bool {
        self.0.iter().any(|rule| rule.assignment == *assignment)
    }

    /// The directories that have a writer. No two overlap.
    pub fn writers(&self) -> impl Iterator<Item = (RelPath, &Writer)> {
        self.0.iter().filter_map(|rule| match &rule.assignment {
            Assignment::Writer(writer) => Some((rule.pattern.path()?, writer)),
            _ => None,
        })
    }

    /// The rules, the oldest first.
    #[must_use]
    pub fn all(&self) -> &[Rule] {
        &self.0
    }

    /// Whether the rules are within their limits.
    #[must_use]
    pub fn fits(&self) -> bool {
        let bytes: usize = self.0.iter().map(|rule| rule.pattern.as_str().len()).sum();
        self.0.len() <= RULES_MAX && bytes <= PATTERNS_BYTES_MAX
    }

    /// The rules after a change.
    ///
    /// # Errors
    /// If there is nothing to remove, or no room for more, or a writer cannot have that pattern. Only the log can decide
    /// a claim.
    pub fn changed(&self, change: &RuleChange) -> Result<Self, RuleRefusal> {
        let mut after = self.clone();
        match change {
            RuleChange::Set(pattern, assignments) | RuleChange::Restore(pattern, assignments) => {
                for assignment in assignments.iter().cloned() {
                    if assignment.key() == RuleKey::Writer {
                        after.free_for_writer(pattern)?;
                    }
                    after.remove(pattern, &[assignment.key()]);
                    after.0.push(Rule { pattern: pattern.clone(), assignment });
                }
                after.fits().then_some(after).ok_or(RuleRefusal::TooMany)
            }
            RuleChange::Unset(pattern, keys) => {
                after.remove(pattern, if keys.is_empty() { &RuleKey::ALL } else { keys });
                (after.0.len() < self.0.len()).then_some(after).ok_or(RuleRefusal::NotSet)
            }
            RuleChange::Claim(..) => Err(RuleRefusal::NoLock),
        }
    }

    /// Removes the writer of the directory that a pattern names.
    fn free_for_writer(&mut self, pattern: &Pattern) -> Result<(), RuleRefusal> {
        let path = pattern.path().ok_or(RuleRefusal::NotOnePath)?;
        self.0.retain(|rule| {
            rule.assignment.key() != RuleKey::Writer || rule.pattern.path().as_ref() != Some(&path)
        });
        let is_free = self.writers().all(|(other, _)| !other.overlaps(&path));
        is_free.then_some(()).ok_or(RuleRefusal::Overlaps)
    }

    /// The rules with `* follow=all` added, which is how [`Level::RULES`] treats ignored entries. `None` if there is no
    /// room for it.
    #[must_use]
    pub fn following_all(&self) -> Option<Self> {
        let all = vec![Assignment::Follow(Following::All)];
        self.changed(&RuleChange::Set(Pattern::parse("*").ok()?, all)).ok()
    }

    /// Whether the admin accepts that any file of the service in this directory loses its attributes.
    #[must_use]
    pub fn drops_all_attributes(&self, directory: &RelPath) -> bool {
        let names: Vec<_> = directory.names().collect();
        let names: Vec<_> = names.iter().map(Name::as_bytes).collect();
        let may_decide = |rule: &&Rule| match rule.assignment {
            Assignment::Attributes(UnreplicatedAttributes::Drop) => {
                rule.pattern.covers(&names, true)
            }
            // A later exception may be about a part of the service.
            Assignment::Attributes(UnreplicatedAttributes::Report) => {
                rule.pattern.path().is_none_or(|it| it.overlaps(directory))
            }
            _ => false,
        };
        let last = self.0.iter().rfind(may_decide);
        last.is_some_and(|it| it.assignment == Assignment::Attributes(UnreplicatedAttributes::Drop))
    }

    /// Whether attributes that a move would drop can be a problem of the service in this directory.
    #[must_use]
    pub fn reports_attributes(&self, directory: &RelPath, level: Level) -> bool {
        let is_current =
            self.policy(directory.as_bytes(), true).defaults == ServiceDefaults::Current;
        let keeps_reports = level >= Level::SAFETY || (level == Level::UPKEEP && is_current);
        keeps_reports && !self.drops_all_attributes(directory)
    }

    fn remove(&mut self, pattern: &Pattern, keys: &[RuleKey]) {
        self.0.retain(|rule| {
            rule.pattern.as_str() != pattern.as_str() || !keys.contains(&rule.assignment.key())
        });
    }

    /// The rules that decide for a path from the top of the folder: at most one for each key.
    #[must_use]
    pub fn deciding(&self, path: &[u8], is_directory: bool) -> Vec<&Rule> {
        if self.is_empty() {
            return Vec::new();
        }
        let names: Vec<_> = path.split(|byte| *byte == b'/').filter(|it| !it.is_empty()).collect();
        let last_with = |key| {
            let mut rules = self.0.iter().filter(|rule| rule.assignment.key() == key);
            rules.rfind(|rule| rule.pattern.covers(&names, is_directory))
        };
        RuleKey::ALL.into_iter().filter_map(last_with).collect()
    }

    /// The values of all keys for a path from the top of the folder.
    #[must_use]
    pub fn policy(&self, path: &[u8], is_directory: bool) -> Policy {
        let mut policy = Policy::default();
        for rule in self.deciding(path, is_directory) {
            match rule.assignment {
                Assignment::Conflicts(value) => policy.conflicts = value,
                Assignment::Ignored(value) => policy.ignored = value,
                Assignment::Order(value) => policy.order = value,
                Assignment::Open(value) => policy.open = value,
                Assignment::Hold(value) => policy.hold = value,
                Assignment::Follow(value) => policy.follow = value,
                Assignment::Unignore(value) => policy.unignore = value,
                Assignment::Defaults(value) => policy.defaults = value,
                Assignment::Attributes(value) => policy.attributes = value,
                // It comes later, so no rule `order` can undo this.
                Assignment::Writer(_) => policy.order = SendOrder::Strict,
            }
        }
        policy
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn set(pattern: &str, assignment: &str) -> RuleChange {
        RuleChange::Set(Pattern::parse(pattern).unwrap(), vec![assignment.parse().unwrap()])
    }

    fn unset(pattern: &str, keys: &[RuleKey]) -> RuleChange {
        RuleChange::Unset(Pattern::parse(pattern).unwrap(), keys.to_vec())
    }

    fn after(changes: &[RuleChange]) -> RuleSet {
        changes.iter().fold(RuleSet::default(), |rules, change| rules.changed(change).unwrap())
    }

    #[test]
    fn each_key_is_decided_by_its_last_rule() {
        let rules = after(&[
            set("/site", "conflicts=hidden"),
            set("/site", "order=strict"),
            set("uploads/", "conflicts=copy"),
        ]);
        let strict = Policy { order: SendOrder::Strict, ..Policy::default() };
        let hidden = Policy { conflicts: ConflictNames::Hidden, ..strict };
        assert_eq!(rules.policy(b"site/a", false), hidden);
        assert_eq!(rules.policy(b"site/uploads/a", false), strict);
        assert_eq!(rules.policy(b"other", false), Policy::default());
        let rules = rules.changed(&set("/site", "conflicts=hidden")).unwrap();
        assert_eq!((rules.all().len(), rules.policy(b"site/uploads/a", false)), (3, hidden));
    }

    #[test]
    fn unset_removes_the_named_keys_or_all() {
        let rules =
            after(&[set("a", "open=skip"), set("a", "order=strict"), set("b", "open=skip")]);
        let left = |change| rules.changed(&change).map(|rules| rules.all().len());
        assert_eq!(left(unset("a", &[RuleKey::Open])), Ok(2));
        assert_eq!(left(unset("a", &[])), Ok(1));
        assert_eq!(left(unset("b", &[RuleKey::Order])), Err(RuleRefusal::NotSet));
    }

    #[test]
    fn rules_beyond_a_limit_are_refused() {
        let rule = |text: String| Rule {
            pattern: Pattern::parse(&text).unwrap(),
            assignment: Assignment::Open(OpenFiles::Skip),
        };
        let many = RuleSet((0..RULES_MAX).map(|number| rule(number.to_string())).collect());
        let long = RuleSet((0..32).map(|number| rule(format!("{number:01024}"))).collect());
        assert!(many.changed(&set("7", "open=default")).is_ok());
        for full in [many, long] {
            assert_eq!(full.changed(&set("x", "open=skip")), Err(RuleRefusal::TooMany));
        }
    }

    #[test]
    fn assignments_are_read_as_they_are_printed() {
        for assignment in RuleKey::ALL.into_iter().flat_map(RuleKey::values) {
            assert_eq!(assignment.to_string().parse(), Ok(assignment));
        }
        let error = |text: &str| text.parse::<Assignment>().unwrap_err();
        assert_eq!(error("order=fast"), "order must be relaxed or strict, not \"fast\"");
        assert!(error("conflict=hidden").contains("conflicts, ignored, order, open"));
        assert!(error("hidden").contains("KEY=VALUE"));
    }

    proptest! {
        /// Whatever was set before, a new rule decides its key for the paths that it covers, and changes nothing else.
        #[test]
        fn a_new_rule_decides_only_its_key_and_its_paths(
            all in prop::collection::vec(("/?[ab*](/[ab*])?/?", 0usize..4, 0usize..2), 1..8),
            names in prop::collection::vec("[ab]", 1..4),
        ) {
            let (path, mut rules) = (names.join("/"), RuleSet::default());
            let names: Vec<_> = names.iter().map(String::as_bytes).collect();
            let mut expected = [const { None }; 4];
            for (pattern, key, value) in all {
                let (pattern, assignment) = (Pattern::parse(&pattern).unwrap(), RuleKey::ALL[key].values()[value].clone());
                if pattern.covers(&names, false) {
                    expected[key] = Some(assignment.clone());
                }
                rules = rules.changed(&RuleChange::Set(pattern, vec![assignment])).unwrap();
                let found = rules.deciding(path.as_bytes(), false).into_iter().map(|rule| &rule.assignment);
                prop_assert!(found.eq(expected.iter().flatten()));
            }
        }
    }
}
