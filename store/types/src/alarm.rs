//! A problem that a node finds itself, and reports to clients and other nodes.

use serde::{Deserialize, Serialize};

use crate::problem_kind::ProblemKind;

/// Words of the alarms of the versions up to 0.3.0, which are frozen. The first match counts.
const RELEASED_WORDS: &[(&str, ProblemKind)] = &[
    ("the folder was not empty", ProblemKind::ExistingFiles),
    ("the folder is missing", ProblemKind::FolderMissing),
    ("of the replicated log needs", ProblemKind::OldVersion),
    (" are held: ", ProblemKind::Held),
    (" stuck on ", ProblemKind::Stuck),
    ("have an ACL", ProblemKind::LongAcl),
    ("max_user_watches", ProblemKind::Unwatched),
    ("of a git repository were lost", ProblemKind::LostRefs),
    ("snapshots are filling", ProblemKind::SnapshotsFillDisk),
    (" incomplete: ", ProblemKind::SnapshotIncomplete),
];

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

    /// Decodes an alarm of a version that sends only the message. No other code may look into a message.
    pub(crate) fn of_released(text: &str) -> Self {
        // The reason of a pause can contain any words.
        if text.starts_with("paused ") {
            return Self::new(ProblemKind::Paused, text);
        }
        let known = RELEASED_WORDS.iter().find(|(words, _)| text.contains(words));
        let kind = known.map_or(ProblemKind::Other, |(_, kind)| *kind);
        let command = text.split_once("`pickbox approve ").filter(|_| kind == ProblemKind::Held);
        let hold = command.and_then(|(_, rest)| Some(rest.split_once('`')?.0.to_owned()));
        Self { hold, ..Self::new(kind, text) }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_of_a_released_version_gets_its_kind() {
        let held = "deletions are held: 9 files. Run `pickbox approve web1-7` to delete them";
        let paused = format!("paused 2 min ago on web1: {held}. Run `pickbox resume` on web1");
        for (text, kind, hold) in [
            (held, ProblemKind::Held, Some("web1-7")),
            (&paused, ProblemKind::Paused, None),
            ("paused-host came back without its state", ProblemKind::Other, None),
        ] {
            let alarm = Alarm::of_released(text);
            assert_eq!((alarm.kind, alarm.hold.as_deref()), (kind, hold), "{text}");
        }
    }
}
