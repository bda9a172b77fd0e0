//! What a command that changes this host plans, warns of and has achieved.

use pickbox_host::exit::CliError;
use pickbox_host::text::output::{harmless, say, show_json, show_text};
use serde::Serialize;

/// People read each part at once, and programs get all of it at the end.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Transcript {
    #[serde(skip)]
    pub(super) is_json: bool,
    pub(super) dry_run: bool,
    pub(super) steps: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) results: Vec<String>,
}

impl Transcript {
    pub(super) fn plan(&mut self, title: &str, steps: Vec<String>) {
        self.print(&format!("{title}:"));
        for step in steps {
            self.print(&format!("  {step}"));
            self.steps.push(step);
        }
    }

    pub(super) fn warn(&mut self, text: String) {
        say(format_args!("Warning: {text}"));
        self.warnings.push(text);
    }

    pub(super) fn result(&mut self, text: String) {
        self.print(&text);
        self.results.push(text);
    }

    pub(super) fn finish(&self) -> Result<(), CliError> {
        if self.is_json { show_json(self) } else { Ok(()) }
    }

    fn print(&self, line: &str) {
        if !self.is_json {
            // A lost terminal must not leave the service stopped.
            let _ = show_text(&format!("{}\n", harmless(line)));
        }
    }
}
