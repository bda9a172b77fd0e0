//! The one list of problems. The verdict, `--on-status`, the metrics, the alert rules and the dashboard read it.
//!
//! Each problem has a [`ProblemId`] that stays the same for as long as its cause lasts, whatever its message says and
//! whichever node is asked.

mod attributes;
mod cuts;
mod hooks;
mod members;
mod mirrors;
mod services;
mod settings;
mod stranded;
mod summary;

use std::fmt;

pub use pickbox_types::problem_kind::ProblemKind;
use serde::{Deserialize, Serialize};

pub(super) use self::cuts::{WriterDisk, of_cuts, of_size};
pub use self::hooks::{of_hook, of_hooks};
pub(super) use self::members::of_members;
pub use self::mirrors::of_mirrors;
pub use self::services::of_supervisors;
pub(super) use self::services::{is_explained, of_absent_host, of_service};
pub use self::settings::{difference_words, trees_words};
pub(super) use self::stranded::explain_stranded;

/// Something that needs attention.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// The member or mirror that has the problem; for one of the whole cluster, a member that reports it.
    pub node_id: String,
    /// What is wrong and what to do, without names of files.
    pub text: String,
    /// One of the files and what is wrong with it, or an error. None for clients that may not read.
    pub detail: Option<String>,
    /// What is wrong, for programs.
    pub kind: ProblemKind,
    /// Whether `node_id` names a mirror.
    pub is_mirror: bool,
    /// The name of the hook that it is about.
    pub hook: Option<String>,
    /// The id of the hold that it is about.
    pub hold: Option<String>,
    /// The directory with a writer that it is about.
    pub directory: Option<String>,
    /// What is wrong in a few words, without the host.
    pub summary: String,
    /// What to do in a few words. It names the host if `command` is for a certain one.
    pub action: String,
    /// The command line for that, if there is one.
    pub command: Option<String>,
}

impl Problem {
    /// A problem of a member.
    #[must_use]
    pub fn new(kind: ProblemKind, node_id: &str, text: impl Into<String>) -> Self {
        Self { kind, node_id: node_id.to_owned(), text: text.into(), ..Self::default() }
    }

    /// The same problem on the mirror of that name.
    #[must_use]
    pub fn on_mirror(self) -> Self {
        Self { is_mirror: true, ..self }
    }

    /// The same problem with words that may name files.
    #[must_use]
    pub fn with_detail(self, detail: Option<String>) -> Self {
        Self { detail, ..self }
    }

    /// Its identity.
    #[must_use]
    pub fn id(&self) -> ProblemId {
        let host = (!self.kind.is_cluster_wide()).then(|| self.node_id.clone());
        let (member, mirror) = if self.is_mirror { (None, host) } else { (host, None) };
        ProblemId {
            kind: self.kind,
            member,
            mirror,
            hook: self.hook.clone(),
            hold: self.hold.clone(),
            directory: self.directory.clone(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.node_id, self.text)?;
        self.detail.iter().try_for_each(|detail| write!(f, " ({detail})"))
    }
}

/// What tells one problem from another. It has no counts, times or sentences.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProblemId {
    /// What is wrong.
    pub kind: ProblemKind,
    /// On which member.
    pub member: Option<String>,
    /// On which mirror.
    pub mirror: Option<String>,
    /// With which hook.
    pub hook: Option<String>,
    /// With which hold.
    pub hold: Option<String>,
    /// With which directory that has a writer.
    pub directory: Option<String>,
}

impl ProblemId {
    /// The names and values of the fields that it has in addition to its kind.
    pub fn labels(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let Self { kind: _, member, mirror, hook, hold, directory } = self;
        let all = [
            ("member", member),
            ("mirror", mirror),
            ("hook", hook),
            ("hold", hold),
            ("directory", directory),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)))
    }

    /// Whether this problem keeps a report from showing if the other one still exists.
    #[must_use]
    pub fn hides(&self, other: &Self) -> bool {
        let is_same_host = (&self.member, &self.mirror) == (&other.member, &other.mirror);
        match self.kind {
            ProblemKind::Unreachable | ProblemKind::MirrorOffline => is_same_host,
            ProblemKind::HookStopped => is_same_host && self.hook == other.hook,
            _ => false,
        }
    }
}

/// One word, such as `hook-failed,member=web1,hook=nginx`.
impl fmt::Display for ProblemId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.word())?;
        self.labels().try_for_each(|(name, value)| write!(f, ",{name}={value}"))
    }
}
