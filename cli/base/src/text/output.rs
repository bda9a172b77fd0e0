//! The only place that writes to standard output and standard error.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use pickbox_admin::json::{self, is_misleading};
use pickbox_support::clock;
use rustix::termios::tcgetwinsize;
use serde::Serialize;

use crate::exit::CliError;
use crate::text::subject::advised;

/// Writes what was asked for to standard output.
///
/// # Errors
/// When standard output cannot be written. A closed pipe (`| head`) is no error: nobody reads any more.
pub fn show(bytes: &[u8]) -> Result<(), CliError> {
    offer(bytes).map(|_| ())
}

/// Writes text for people to standard output. What would steer a terminal is escaped, since daemons of older
/// versions pass on text from users as it is.
///
/// # Errors
/// If standard output cannot be written.
pub fn show_text(text: &str) -> Result<(), CliError> {
    show(harmless(text).as_bytes())
}

/// Writes a value to standard output as one line of JSON.
///
/// # Errors
/// If standard output cannot be written.
pub fn show_json(value: &impl Serialize) -> Result<(), CliError> {
    let text = json::line(value).map_err(|error| CliError::Answer(error.to_string()))?;
    show(format!("{text}\n").as_bytes())
}

/// Whether somebody reads standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputReader {
    /// It still reads.
    There,
    /// It has closed the pipe.
    Gone,
}

/// Like [`show`], for output that would never end.
///
/// # Errors
/// If standard output cannot be written.
pub fn offer(bytes: &[u8]) -> Result<OutputReader, CliError> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => Ok(OutputReader::There),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(OutputReader::Gone),
        Err(error) => Err(CliError::local("Cannot write to standard output")(error)),
    }
}

/// Colours, if a person sees them.
#[derive(Clone, Copy, Debug)]
pub enum Palette {
    /// Without colours.
    Plain,
    /// With the colours of a terminal.
    Coloured,
}

impl Palette {
    /// For standard output: plain in a file or a pipe, and when `NO_COLOR` is set (no-color.org).
    #[must_use]
    pub fn of_output() -> Self {
        let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let is_dumb = std::env::var_os("TERM").is_none_or(|terminal| terminal == "dumb");
        if io::stdout().is_terminal() && !is_set("NO_COLOR") && !is_dumb {
            Self::Coloured
        } else {
            Self::Plain
        }
    }

    /// Text in green.
    #[must_use]
    pub fn good(self, text: &str) -> String {
        self.paint("32", text)
    }

    /// Text in yellow.
    #[must_use]
    pub fn warning(self, text: &str) -> String {
        self.paint("33", text)
    }

    /// Text in bold red.
    #[must_use]
    pub fn bad(self, text: &str) -> String {
        self.paint("1;31", text)
    }

    fn paint(self, code: &str, text: &str) -> String {
        match self {
            Self::Plain => text.to_owned(),
            Self::Coloured => format!("\x1b[{code}m{text}\x1b[0m"),
        }
    }
}

/// Rows and columns of the terminal, if standard output is one.
#[must_use]
pub fn window() -> Option<(usize, usize)> {
    let size = tcgetwinsize(io::stdout()).ok()?;
    Some((size.ws_row.into(), size.ws_col.into()))
}

/// Writes a message to standard error, and ignores errors. It may repeat input or names of files, so what would
/// steer a terminal is escaped. The commands that it advises get their folder.
pub fn say(line: impl fmt::Display) {
    let _ = writeln!(io::stderr(), "{}", harmless(&advised(&line.to_string())));
}

/// Writes what another program printed to standard error, unchanged, and ignores errors.
pub fn pass_on(bytes: &[u8]) {
    let _ = io::stderr().write_all(bytes);
}

/// Whether a person sees the messages at a terminal.
#[must_use]
pub fn is_watched() -> bool {
    io::stderr().is_terminal()
}

/// Whether standard output is a terminal.
#[must_use]
pub fn is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// Escapes the characters that would steer a terminal.
#[must_use]
pub fn harmless(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for char in text.chars() {
        if char != '\n' && is_misleading(char) {
            shown.extend(char.escape_unicode());
        } else {
            shown.push(char);
        }
    }
    shown
}

/// Standard output for content in pieces. A closed pipe is an error here.
#[derive(Debug)]
pub struct StandardOutput;

impl Write for StandardOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::stdout().lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().lock().flush()
    }
}

/// Shows the progress of something long: one line on standard error that is rewritten, if that is a terminal.
#[derive(Debug)]
pub struct Progress {
    what: String,
    /// When to show it next; none if there is no terminal.
    due: Option<Instant>,
    is_shown: bool,
}

impl Progress {
    /// Time between two updates. What ends sooner shows nothing.
    pub const INTERVAL: Duration = Duration::from_millis(500);

    /// A line that appears after a while, and only on a terminal.
    #[must_use]
    pub fn new(what: String) -> Self {
        let due = is_watched().then(|| clock::now() + Self::INTERVAL);
        Self { what, due, is_shown: false }
    }

    /// Whether there is a terminal to show it.
    #[must_use]
    pub fn is_seen(&self) -> bool {
        self.due.is_some()
    }

    /// Reports how many bytes are done.
    pub fn tell(&mut self, bytes: u64, of: Option<u64>) {
        let mib = |bytes: u64| bytes >> 20;
        let part = of.filter(|size| *size > 0).map_or(String::new(), |size| {
            let percent = bytes.saturating_mul(100) / size;
            format!(" of {} MiB, {percent} %", mib(size))
        });
        self.tell_text(&format!("{} MiB{part}", mib(bytes)));
    }

    /// Shows a line. It loses its start if it is too long: a line that wraps cannot be rewritten.
    pub fn tell_text(&mut self, text: &str) {
        let now = clock::now();
        if self.due.is_none_or(|due| now < due) {
            return;
        }
        self.due = Some(now + Self::INTERVAL);
        self.is_shown = true;
        let line = harmless(&format!("{}: {text}", self.what));
        let room = tcgetwinsize(io::stderr()).ok().and_then(|size| size.ws_col.checked_sub(1));
        let excess = line.chars().count().saturating_sub(room.map_or(usize::MAX, usize::from));
        let _ = write!(io::stderr(), "\r{}\x1b[K", line.chars().skip(excess).collect::<String>());
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_shown {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

/// Lays rows out in columns, two spaces between them, the first row being the head.
#[must_use]
pub fn table(rows: &[Vec<String>]) -> String {
    pickbox_admin::table::table(rows, &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_repeated_steers_no_terminal() {
        assert_eq!(harmless("no '\x1b[31m'\nb\u{202e}c é"), "no '\\u{1b}[31m'\nb\\u{202e}c é");
    }
}
