//! Runs this program as `pickbox`. The process inherits the sandbox, and the memory for a large restore is its own.

use std::io::{self, BufReader, Read};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::{ChildStdout, Command, Stdio};

use crossbeam_channel::bounded;
use pickbox_base::exit::CliError;
use pickbox_base::threads::start_detached;
use pickbox_raft::credentials::Uid;

use super::action::ToolLine;

/// How much is kept of the text that a command prints.
const TEXT_BYTES_MAX: u64 = 32 * 1024;

/// A command for one daemon.
pub(super) struct ToolRun<'a> {
    pub(super) daemon: SocketAddr,
    pub(super) line: &'a ToolLine,
    /// The visitor, whom a pause names.
    pub(super) user: Option<Uid>,
}

/// The end of a command.
pub(super) struct ToolResult<T> {
    pub(super) output: T,
    /// Its standard error.
    pub(super) messages: String,
    pub(super) is_success: bool,
}

impl ToolRun<'_> {
    /// Runs the command with further flags. `read` takes its standard output.
    pub(super) fn run<T>(
        &self,
        flags: &[&str],
        read: impl FnOnce(BufReader<ChildStdout>) -> T,
    ) -> Result<ToolResult<T>, CliError> {
        let address = self.daemon.to_string();
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0("pickbox")
            .args(self.line.arguments(&[flags, &["--addr", &address]].concat(), "."));
        let user =
            self.user.map(|user| ("USER", format!("uid {} in the dashboard", user.as_raw())));
        command.env_clear().envs(user).stdin(Stdio::null()).stdout(Stdio::piped());
        collect(command, read).map_err(CliError::local("Cannot run pickbox"))
    }
}

fn collect<T>(
    mut command: Command,
    read: impl FnOnce(BufReader<ChildStdout>) -> T,
) -> io::Result<ToolResult<T>> {
    let ((errors, errors_input), (sender, messages)) = (io::pipe()?, bounded(1));
    start_detached("dashboard-tool", move || drop(sender.send(beginning(errors))))?;
    let mut child = command.stderr(errors_input).spawn()?;
    // It still holds the input of the pipe, which would never end.
    drop(command);
    let output = child.stdout.take().map(BufReader::new).map(read);
    let is_success = child.wait()?.success();
    let messages = messages.recv().unwrap_or_default().replace("pickbox: ", "");
    Ok(ToolResult { output: output.ok_or(io::ErrorKind::BrokenPipe)?, messages, is_success })
}

/// Reads a text to its end, and returns its beginning.
pub(super) fn beginning(mut input: impl Read) -> String {
    let mut bytes = Vec::new();
    // An error only shortens the text: the exit code says whether the command succeeded.
    let _ = input.by_ref().take(TEXT_BYTES_MAX).read_to_end(&mut bytes);
    let _ = io::copy(&mut input, &mut io::sink());
    String::from_utf8_lossy(&bytes).trim_end().to_owned()
}

impl<T, E: std::error::Error> ToolResult<Result<T, E>> {
    /// The parsed output and the messages of a command that has succeeded.
    pub(super) fn parsed(self) -> Result<(T, String), CliError> {
        if !self.is_success {
            return Err(CliError::Cluster(self.messages));
        }
        Ok((self.output.map_err(|error| CliError::Answer(error.to_string()))?, self.messages))
    }
}
