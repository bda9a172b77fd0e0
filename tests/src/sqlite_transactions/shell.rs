//! Connections of the program `sqlite3`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

const END_OF_ANSWER: &str = "end-of-answer";

/// A connection of the program `sqlite3` that stays open until it is dropped.
#[derive(Debug)]
pub struct SqliteShell {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl SqliteShell {
    /// Starts the program.
    #[must_use]
    pub fn open(database: &Path) -> Self {
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec sqlite3 -batch "$0" 2>&1"#]).arg(database);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("sh");
        Self { output: BufReader::new(child.stdout.take().expect("a pipe")), child }
    }

    /// Starts it with the query of a URI, such as `mode=ro`, and waits until it has opened the file.
    #[must_use]
    pub fn open_with(database: &Path, query: &str) -> Self {
        let mut shell = Self::open(Path::new(&format!("file:{}?{query}", database.display())));
        shell.run(".timeout 20000");
        shell
    }

    /// The number of its process.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Runs statements, and returns their output and errors with a space between the lines.
    pub fn run(&mut self, statements: &str) -> String {
        let input = self.child.stdin.as_mut().expect("a pipe");
        writeln!(input, "{statements}\n.print {END_OF_ANSWER}").expect("sqlite3 runs");
        let lines = (&mut self.output).lines().map_while(Result::ok);
        lines.take_while(|line| line != END_OF_ANSWER).collect::<Vec<_>>().join(" ")
    }

    /// Ends the program without warning.
    pub fn kill(mut self) {
        self.child.kill().expect("sqlite3 runs");
    }
}

impl Drop for SqliteShell {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.child.wait();
    }
}
