//! Carries out the steps of a command that changes this host, and tells the admin about them.

use serde::Serialize;

use crate::exit::CliError;
use crate::text::output::{harmless, say, show_json, show_text};

/// A change of a host, made of steps.
pub trait Procedure {
    /// One of its steps.
    type Step;

    /// Performs a step.
    ///
    /// # Errors
    /// If it fails. It may have had a part of its effect.
    fn perform(&mut self, step: &Self::Step, transcript: &mut Transcript) -> Result<(), CliError>;

    /// Takes back what can be taken back after a step has failed. Returns the error, with the state of the host.
    fn recover(
        &mut self,
        failed: &Self::Step,
        error: CliError,
        transcript: &mut Transcript,
    ) -> CliError;
}

/// What a command plans, warns of and has achieved. People read each part at once, and programs get all of it at the end.
#[derive(Debug, Default, Serialize)]
pub struct Transcript {
    /// Whether it is for a program.
    #[serde(skip)]
    pub is_json: bool,
    /// Whether the steps are only shown.
    pub dry_run: bool,
    /// The plan.
    pub steps: Vec<String>,
    /// The warnings.
    pub warnings: Vec<String>,
    /// The results.
    pub results: Vec<String>,
}

impl Transcript {
    /// Performs the steps in their order, up to the first that fails. A dry run performs none.
    ///
    /// # Errors
    /// With what [`Procedure::recover`] returns.
    pub fn carry_out<P: Procedure>(
        &mut self,
        procedure: &mut P,
        steps: &[P::Step],
    ) -> Result<(), CliError> {
        if self.dry_run {
            return Ok(());
        }
        steps.iter().try_for_each(|step| {
            procedure.perform(step, self).map_err(|error| procedure.recover(step, error, self))
        })
    }

    /// Shows a plan.
    pub fn plan(&mut self, title: &str, steps: Vec<String>) {
        self.print(&format!("{title}:"));
        for step in steps {
            self.print(&format!("  {step}"));
            self.steps.push(step);
        }
    }

    /// Shows a warning.
    pub fn warn(&mut self, text: String) {
        say(format_args!("Warning: {text}"));
        self.warnings.push(text);
    }

    /// Shows a result.
    pub fn result(&mut self, text: String) {
        self.print(&text);
        self.results.push(text);
    }

    /// Prints all of it, if it is for a program.
    ///
    /// # Errors
    /// If standard output cannot be written.
    pub fn finish(&self) -> Result<(), CliError> {
        if self.is_json { show_json(self) } else { Ok(()) }
    }

    fn print(&self, line: &str) {
        if !self.is_json {
            // A lost terminal must not leave the service stopped.
            let _ = show_text(&format!("{}\n", harmless(line)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Notes what it is asked to do. The step `copy` fails.
    #[derive(Default)]
    struct Recorder(Vec<String>);

    impl Procedure for Recorder {
        type Step = &'static str;

        fn perform(&mut self, step: &Self::Step, _: &mut Transcript) -> Result<(), CliError> {
            self.0.push((*step).to_owned());
            if *step == "copy" { Err(CliError::Cluster("No room.".to_owned())) } else { Ok(()) }
        }

        fn recover(
            &mut self,
            failed: &Self::Step,
            error: CliError,
            _: &mut Transcript,
        ) -> CliError {
            self.0.push(format!("recover from {failed}"));
            error
        }
    }

    #[test]
    fn no_step_follows_one_that_has_failed() {
        let mut recorder = Recorder::default();
        let outcome = Transcript::default().carry_out(&mut recorder, &["stop", "copy", "delete"]);
        assert!(outcome.is_err());
        assert_eq!(recorder.0, ["stop", "copy", "recover from copy"]);
    }

    #[test]
    fn a_dry_run_performs_no_step() {
        let mut recorder = Recorder::default();
        let mut transcript = Transcript { dry_run: true, ..Transcript::default() };
        transcript.carry_out(&mut recorder, &["stop", "delete"]).unwrap();
        assert!(recorder.0.is_empty());
    }
}
