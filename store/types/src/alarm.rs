//! A problem that a node finds itself, and reports to clients and other nodes.

use serde::{Deserialize, Serialize};

use crate::problem_kind::ProblemKind;

/// One alarm of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// What is wrong.
    pub kind: ProblemKind,
    /// The member that has the problem, if that need not be the node that reports it.
    pub member: Option<String>,
    /// The id of the hold that it is about, or its [`Self::stranded_directory`].
    pub hold: Option<String>,
    /// The message for people. Any user of the host may read it, so it names no file.
    pub text: String,
}

impl Alarm {
    /// An alarm about the node that raises it.
    #[must_use]
    pub fn new(kind: ProblemKind, text: impl Into<String>) -> Self {
        Self { kind, member: None, hold: None, text: text.into() }
    }

    /// The alarm of a node that lacks the last cut of the service in a directory, and cannot get it.
    #[must_use]
    pub fn of_stranded_service(directory: String, text: String) -> Self {
        // A released type gets no further field, and no other alarm of this kind has a hold.
        Self { hold: Some(directory), ..Self::new(ProblemKind::ServiceDown, text) }
    }

    /// The directory of the service, if this is [such an alarm](Self::of_stranded_service).
    #[must_use]
    pub fn stranded_directory(&self) -> Option<&str> {
        self.hold.as_deref().filter(|_| self.kind == ProblemKind::ServiceDown)
    }

    /// All its strings, for limiting or escaping them.
    pub fn texts(&mut self) -> impl Iterator<Item = &mut String> {
        self.member.iter_mut().chain(&mut self.hold).chain([&mut self.text])
    }
}

/// The messages of these alarms.
#[must_use]
pub fn messages(alarms: &[Alarm]) -> Vec<String> {
    alarms.iter().map(|alarm| alarm.text.clone()).collect()
}
