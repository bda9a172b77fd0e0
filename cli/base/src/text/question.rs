//! Questions that a person answers with yes or no.

use std::io::{self, BufRead, IsTerminal};

use super::output::{is_watched, say};
use crate::exit::CliError;

/// Whether a person sees a question and can answer it.
#[must_use]
pub fn can_ask() -> bool {
    is_watched() && io::stdin().is_terminal()
}

/// Asks, and reads one line of standard input. Anything but yes means no.
///
/// # Errors
/// If standard input cannot be read.
pub fn agrees(question: &str) -> Result<bool, CliError> {
    say(format_args!("{question} (y/N)"));
    let mut answer = String::new();
    let doing = CliError::local("Cannot read the answer from standard input");
    io::stdin().lock().read_line(&mut answer).map_err(doing)?;
    Ok(["y", "yes"].contains(&answer.trim().to_ascii_lowercase().as_str()))
}
