//! The `--ttl` and the exit code of a command that runs under a lock.

use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_host::exit::CliError;
use pickbox_store::files::LOCK_TTL_MS;

/// The value of `--ttl`. The node would refuse a wrong one only when it is this client's turn.
pub(crate) fn checked_ttl(seconds: u64) -> Result<Duration, CliError> {
    if LOCK_TTL_MS.contains(&seconds.saturating_mul(1_000)) {
        return Ok(Duration::from_secs(seconds));
    }
    let text = "--ttl must be between 1s and 24h".to_owned();
    Err(CliError::Refused { code: Code::BadRequest, text })
}

/// The exit code as a shell tells it: 128 and the signal, if one ended the command.
pub(crate) fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1).into()
}
