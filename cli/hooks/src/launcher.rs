//! Runs the check or the command of a hook within its time limit, and keeps the end of its output.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, PipeReader, Read, Seek, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded};
use pickbox_base::text::output::pass_on;
use pickbox_base::threads::start_detached;
use pickbox_supervisor::{CommandGroup, HeldLock};
use pickbox_support::clock;
use rustix::fs::{MemfdFlags, memfd_create};

use crate::hook::{Hook, HookHost};
use crate::inbox::HookInbox;

/// How much of the output is kept.
const OUTPUT_BYTES: usize = 4096;
/// How much of it goes into the text of a failure.
const QUOTED_BYTES: usize = 600;
/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(3);
/// How often the limits of a running command are looked at.
const LOOK: Duration = Duration::from_millis(100);
/// How long the rest of the output is awaited. A process that was left in the background may keep the pipe open.
const DRAIN: Duration = Duration::from_millis(250);

/// How a command ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CommandEnd {
    Succeeded,
    /// The words that follow "the command", such as "exited with code 1".
    Failed(String),
    /// The runner ended it because it is stopping.
    Interrupted,
}

/// A command that has ended.
#[derive(Debug)]
pub(super) struct FinishedCommand {
    pub(super) end: CommandEnd,
    pub(super) output: String,
}

impl FinishedCommand {
    /// The end of the output in one line, after a colon; empty if there is none.
    pub(super) fn quote(&self) -> String {
        let lines: Vec<_> =
            self.output.lines().map(str::trim).filter(|it| !it.is_empty()).collect();
        let all = lines.join("; ");
        let start = all.ceil_char_boundary(all.len().saturating_sub(QUOTED_BYTES));
        match all.get(start..).unwrap_or_default() {
            "" => String::new(),
            end => format!(": {}{end}", if start > 0 { "..." } else { "" }),
        }
    }
}

/// Starts the processes of one hook, one after the other.
#[derive(Debug)]
pub(super) struct HookLauncher<'a> {
    pub(super) hook: &'a Hook,
    pub(super) inbox: &'a HookInbox,
    /// The file by which the next runner finds a command that outlived this one.
    pub(super) marker: Option<PathBuf>,
}

impl HookLauncher<'_> {
    /// The hook's command.
    pub(super) fn command(&self) -> Command {
        let mut words = self.hook.job.command.iter();
        let mut command = self.prepared(words.next().map_or(OsStr::new(""), |it| it));
        command.args(words);
        command
    }

    /// A check of the tree at this path.
    pub(super) fn check(&self, line: &str, tree: &Path) -> Command {
        let mut command = self.prepared(OsStr::new("/bin/sh"));
        command.arg("-c").arg(with_tree_variable(line)).env("PICKBOX_TREE", tree);
        command
    }

    fn prepared(&self, program: &OsStr) -> Command {
        let mut command = Command::new(program);
        command.env("PICKBOX_HOOK", &self.hook.name);
        command.envs(self.hook.folder.iter().map(|folder| ("PICKBOX_FOLDER", folder)));
        if self.hook.host == HookHost::Service {
            // In the folder, a program such as make or python would load code that any member can write.
            command.current_dir("/");
        }
        command
    }

    /// Runs a command. With `turn`, it is ended before that lock can expire.
    pub(super) fn run(
        &self,
        command: Command,
        input: &[u8],
        turn: Option<&HeldLock>,
    ) -> FinishedCommand {
        let program = command.get_program().to_string_lossy().into_owned();
        self.try_run(command, input, turn).unwrap_or_else(|error| FinishedCommand {
            end: CommandEnd::Failed(format!("could not be started ({program}: {error})")),
            output: String::new(),
        })
    }

    fn try_run(
        &self,
        mut command: Command,
        input: &[u8],
        turn: Option<&HeldLock>,
    ) -> io::Result<FinishedCommand> {
        // A file, unlike a pipe, never blocks the runner, whether the command reads it or not.
        let mut paths = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
        paths.write_all(input)?;
        paths.rewind()?;
        let (reader, writer) = io::pipe()?;
        if self.hook.host == HookHost::Service {
            command.stdout(writer.try_clone()?);
        }
        let mut group = CommandGroup::new(self.marker.as_deref())?;
        let tail = OutputTail::start(reader, self.hook.host)?;
        group.spawn(command.stdin(paths).stderr(writer))?;
        // This closes the runner's end of the pipe.
        drop(command);
        let end = self.supervise(&mut group, turn)?;
        Ok(FinishedCommand { end, output: tail.finish() })
    }

    fn supervise(
        &self,
        group: &mut CommandGroup,
        turn: Option<&HeldLock>,
    ) -> io::Result<CommandEnd> {
        let timeout = self.hook.job.timeout();
        let (timed_out, mut told) = (clock::now() + timeout, None);
        let end = loop {
            let safe_until = turn.map(HeldLock::safe_until);
            let kill_at = safe_until.into_iter().fold(timed_out + GRACE, Ord::min);
            if told.replace(kill_at) != Some(kill_at) {
                group.set_deadline(kill_at);
            }
            if let Some(status) = group.wait(LOOK)? {
                if !status.success() {
                    // Its children must not work beside the next try.
                    group.end(GRACE);
                }
                return Ok(end_of(status));
            }
            let now = clock::now();
            if self.inbox.stop_order().is_some_and(|order| now >= order.deadline) {
                break CommandEnd::Interrupted;
            } else if now >= timed_out {
                break CommandEnd::Failed(format!(
                    "took longer than {timeout:?} (--timeout) and was ended"
                ));
            } else if turn.is_some_and(|turn| now + GRACE >= turn.safe_until()) {
                let text = "was ended because this host could not renew its turn with the cluster";
                break CommandEnd::Failed(text.to_owned());
            }
        };
        group.end(GRACE);
        Ok(end)
    }
}

fn end_of(status: ExitStatus) -> CommandEnd {
    match (status.code(), status.signal()) {
        (Some(0), _) => CommandEnd::Succeeded,
        (Some(code), _) => CommandEnd::Failed(format!("exited with code {code}")),
        (None, signal) => {
            CommandEnd::Failed(format!("was killed by signal {}", signal.unwrap_or(0)))
        }
    }
}

/// Replaces each `{}` in a shell command by the variable `PICKBOX_TREE`, quoted as its place requires. The shell
/// thus never parses the path itself.
fn with_tree_variable(line: &str) -> String {
    let (mut result, mut quote) = (String::new(), None);
    let mut chars = line.chars().peekable();
    while let Some(char) = chars.next() {
        if char == '{' && chars.next_if_eq(&'}').is_some() {
            result.push_str(match quote {
                None => "\"${PICKBOX_TREE}\"",
                Some('"') => "${PICKBOX_TREE}",
                Some(_) => "'\"${PICKBOX_TREE}\"'",
            });
            continue;
        }
        result.push(char);
        match (char, quote) {
            ('\\', None | Some('"')) => result.extend(chars.next()),
            ('"' | '\'', None) => quote = Some(char),
            _ if quote == Some(char) => quote = None,
            _ => {}
        }
    }
    result
}

/// The end of what a command prints, which a thread reads until the pipe is closed.
struct OutputTail {
    bytes: Arc<Mutex<VecDeque<u8>>>,
    closed: Receiver<()>,
}

impl OutputTail {
    fn start(mut pipe: PipeReader, host: HookHost) -> io::Result<Self> {
        let bytes = Arc::new(Mutex::new(VecDeque::new()));
        let (shared, (open, closed)) = (Arc::clone(&bytes), bounded(0));
        start_detached("hook-output", move || {
            let mut buffer = [0; OUTPUT_BYTES];
            while let Ok(count @ 1..) = pipe.read(&mut buffer) {
                let piece = buffer.get(..count).unwrap_or_default();
                if host == HookHost::Foreground {
                    pass_on(piece);
                }
                let mut bytes = shared.lock().unwrap_or_else(PoisonError::into_inner);
                let excess = (bytes.len() + count).saturating_sub(OUTPUT_BYTES);
                bytes.drain(..excess);
                bytes.extend(piece);
            }
            drop(open);
        })?;
        Ok(Self { bytes, closed })
    }

    fn finish(self) -> String {
        let _ = self.closed.recv_timeout(DRAIN);
        let mut bytes = self.bytes.lock().unwrap_or_else(PoisonError::into_inner);
        String::from_utf8_lossy(bytes.make_contiguous()).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shell_never_parses_the_path_of_the_tree() {
        let tree = "/a b/$(exit 1)'\"*";
        let line = r#"printf '%s\n' {}/x "in {}" 'in {}' \{} "\"{}" \'{}"#;
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(with_tree_variable(line)).env("PICKBOX_TREE", tree);
        let printed = String::from_utf8(shell.output().unwrap().stdout).unwrap();
        assert_eq!(printed, "T/x\nin T\nin T\n{}\n\"T\n'T\n".replace('T', tree));
    }

    #[test]
    fn a_failure_quotes_the_end_of_the_output_in_one_line() {
        let quote = |output: String| FinishedCommand { end: CommandEnd::Succeeded, output }.quote();
        assert_eq!([quote("\n".into()), quote("a\n\n b\n".into())], ["", ": a; b"]);
        let long = quote(format!("{}\nthe end.", "é".repeat(2_000)));
        assert!(long.starts_with(": ...é") && long.ends_with("; the end.") && long.len() < 700);
    }
}
