//! The one way to change a host: its files, and the programs that commands run on it. Tests replace both.

use std::fmt;
use std::io::ErrorKind;
use std::ops::Deref;
use std::path::Path;
use std::process::{Command, Stdio};

use pickbox_support::terminal::shell_word;

use crate::exit::CliError;
use crate::files::{self, Directory, PUBLIC_DIRECTORY};
use crate::installed::host_files::HostFiles;

/// Runs a program with these arguments. Returns its output, or the reason why it failed.
pub type Programs<'a> = dyn Fn(&str, &[&str]) -> Result<String, String> + 'a;

/// This host, or a directory that takes its place in tests.
pub struct Host<'a> {
    files: HostFiles,
    programs: &'a Programs<'a>,
}

impl Host<'static> {
    /// The host on which this program runs.
    #[must_use]
    pub fn real() -> Self {
        Self { files: HostFiles::real(), programs: &run_program }
    }
}

impl<'a> Host<'a> {
    /// A host whose root is this directory, and whose programs are this function.
    #[must_use]
    pub fn in_directory(root: &Path, programs: &'a Programs<'a>) -> Self {
        Self { files: HostFiles::in_directory(root), programs }
    }

    /// Runs a program, and returns its output.
    ///
    /// # Errors
    /// If it cannot be run, or fails.
    pub fn run(&self, program: &str, words: &[&str]) -> Result<String, CliError> {
        (self.programs)(program, words).map_err(|why| {
            let words: Vec<_> = words.iter().map(shell_word).collect();
            let why = why.trim().trim_end_matches('.');
            CliError::Cluster(format!("`{program} {}` failed: {why}.", words.join(" ")))
        })
    }

    /// Writes a file that everybody may read, durably and in one step, and creates the directories above it.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write_file(&self, path: &Path, text: &str) -> Result<(), CliError> {
        path.parent().map_or(Ok(()), |it| self.make_directories(it))?;
        let written = files::replace(&self.at(path), text.as_bytes(), 0o644);
        written.map_err(CliError::local(format!("Cannot write {}", path.display())))
    }

    /// Creates the missing directories of a path for all to enter, whatever the umask.
    ///
    /// # Errors
    /// If one cannot be created.
    pub fn make_directories(&self, path: &Path) -> Result<(), CliError> {
        let made = Directory::create_all(&self.at(path), PUBLIC_DIRECTORY);
        made.map(drop).map_err(CliError::local(format!("Cannot create {}", path.display())))
    }

    /// Removes a file or a symlink if it exists.
    ///
    /// # Errors
    /// If it cannot be removed.
    pub fn remove_file(&self, path: &Path) -> Result<(), CliError> {
        match files::remove_file(&self.at(path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other.map_err(CliError::local(format!("Cannot remove {}", path.display()))),
        }
    }
}

impl Deref for Host<'_> {
    type Target = HostFiles;

    fn deref(&self) -> &HostFiles {
        &self.files
    }
}

impl fmt::Debug for Host<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(f)
    }
}

/// A program of this host without arguments or input, for a caller that must not wait for it.
#[must_use]
pub fn program(name: &str) -> Command {
    let mut command = Command::new(name);
    // Newer versions of `systemctl` would report their exit status as that of the calling unit.
    command.env_remove("NOTIFY_SOCKET").stdin(Stdio::null());
    command
}

fn run_program(name: &str, words: &[&str]) -> Result<String, String> {
    let output = program(name).args(words).output().map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() {
        return Ok(text(&output.stdout));
    }
    let why = text(&output.stderr);
    Err(if why.trim().is_empty() { output.status.to_string() } else { why })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exit_status_tells_whether_a_program_has_failed() {
        let run =
            |script: &str| Host::real().run("sh", &["-c", script]).map_err(|it| it.to_string());
        assert_eq!(run("echo done; echo warning >&2").unwrap(), "done\n");
        assert!(run("echo no room >&2; exit 1").unwrap_err().ends_with("failed: no room."));
        assert!(run("exit 3").unwrap_err().ends_with("failed: exit status: 3."));
    }
}
