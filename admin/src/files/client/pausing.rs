//! The request of a supervisor that pauses its service for cuts.

use std::time::Duration;

use pickbox_types::cuts::open::PauseReport;
use pickbox_types::cuts::{PauseAnswer, PauseMessage};

use super::{ANSWER, Client, FileError, parse, refused};
use crate::protocol::services::pause_line;

impl Client {
    /// Sends a message once, and waits for `patience`. After an error the connection is closed, so that a late answer
    /// is not taken for that of the next message.
    ///
    /// # Errors
    /// See [`Client::stat`].
    pub fn pause_service(
        &mut self,
        message: &PauseMessage,
        patience: Duration,
    ) -> Result<PauseAnswer, FileError> {
        self.report_pause(&message.clone().into(), patience)
    }

    /// The same for a message that also says how the open files are written.
    ///
    /// # Errors
    /// As [`Client::pause_service`].
    pub fn report_pause(
        &mut self,
        report: &PauseReport,
        patience: Duration,
    ) -> Result<PauseAnswer, FileError> {
        let mut wire = self.wire.take().map_or_else(|| self.open_wire(), Ok)?;
        let request = pause_line(report) + "\n";
        let sent = wire.set_patience(patience).and_then(|()| wire.send(request.as_bytes()));
        let line = sent.and_then(|()| wire.line()).map_err(FileError::Unknown)?;
        let answer = parse(line.strip_prefix("OK ").ok_or_else(|| refused(&line))?)?;
        self.wire = wire.set_patience(ANSWER).is_ok().then_some(wire);
        Ok(answer)
    }
}
