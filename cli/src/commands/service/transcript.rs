//! What a command that changes this host plans, warns of and has achieved.

use pickbox_host::exit::CliError;
use pickbox_host::text::output::{harmless, say, show_json, show_text};
use serde::Serialize;

/// People read each part at once, and programs get all of it at the end.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Transcript {
    #[serde(skip)]
    pub(crate) is_json: bool,
    pub(crate) dry_run: bool,
    pub(crate) steps: Vec<String>,
    pub(crate) warnings: Vec<String>,
    pub(crate) results: Vec<String>,
}

impl Transcript {
    pub(crate) fn plan(&mut self, title: &str, steps: Vec<String>) {
        self.print(&format!("{title}:"));
        for step in steps {
            self.print(&format!("  {step}"));
            self.steps.push(step);
        }
    }

    pub(crate) fn warn(&mut self, text: String) {
        say(format_args!("Warning: {text}"));
        self.warnings.push(text);
    }

    pub(crate) fn result(&mut self, text: String) {
        self.print(&text);
        self.results.push(text);
    }

    pub(crate) fn finish(&self) -> Result<(), CliError> {
        if self.is_json { show_json(self) } else { Ok(()) }
    }

    fn print(&self, line: &str) {
        if !self.is_json {
            // A lost terminal must not leave the service stopped.
            let _ = show_text(&format!("{}\n", harmless(line)));
        }
    }
}
