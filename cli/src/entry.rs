//! The entry point of both programs.

use std::process::ExitCode;

use crate::command_line::{daemon, tool};
use crate::program::Program;

/// Runs the program that the first argument names, or `default` if it names neither.
///
/// The first argument decides, not the path of the executable: the daemon restarts itself as `/proc/self/exe`,
/// and passes that argument on.
pub fn main(default: Program) -> ExitCode {
    let mut words = std::env::args_os();
    match words.next().and_then(|name| Program::named(&name)).unwrap_or(default) {
        Program::Client => tool::main(words),
        Program::Daemon => daemon::main(words),
    }
}
