//! The signals that ask a process to end.

use crossbeam_channel::{Receiver, bounded};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::exit::CliError;
use crate::threads::start_detached;

/// A channel that gets a message when the process is asked to end.
///
/// # Errors
/// If the handlers or their thread cannot be set up.
pub fn stop_signals() -> Result<Receiver<()>, CliError> {
    let failed = || CliError::local("Cannot handle signals");
    let mut signals = Signals::new([SIGTERM, SIGINT, SIGHUP]).map_err(failed())?;
    let (sender, receiver) = bounded(1);
    let pass_on = move || {
        for _ in signals.forever() {
            let _ = sender.try_send(());
        }
    };
    start_detached("signals", pass_on).map_err(failed())?;
    Ok(receiver)
}
