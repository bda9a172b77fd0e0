//! Keeps text from users apart from the commands that messages advise (`docs/internals/decisions/advice.md`).

/// The programs whose commands get the folder when a message has them in backticks.
const PROGRAMS: [&str; 2] = ["pickbox", "git --git-dir"];

/// A backtick that starts no command. In a path, Pickbox reads it back as a backtick.
pub(crate) const INERT_BACKTICK: &str = "\\x60";

/// Whether a text begins like an advised command.
#[must_use]
pub fn starts_command(text: &str) -> bool {
    text.strip_prefix('`').is_some_and(|rest| PROGRAMS.iter().any(|it| rest.starts_with(it)))
}

/// Text from a user or another program, for use in a message: no part of it looks like an advised command. Names and
/// paths are displayed like that anyway.
#[must_use]
pub fn inert(text: &str) -> String {
    PROGRAMS.iter().fold(text.to_owned(), |text, program| {
        text.replace(&format!("`{program}"), &format!("{INERT_BACKTICK}{program}"))
    })
}
