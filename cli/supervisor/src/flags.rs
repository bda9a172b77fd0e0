//! The values of `--ttl`, `--max-pause` and `--check`.

use std::ops::RangeInclusive;
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_base::exit::CliError;
use pickbox_base::text::duration;
use pickbox_types::files::LOCK_TTL_MS;

const RANGE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_mins(1);

/// Parses its value.
///
/// # Errors
/// If it is out of range.
pub fn max_pause(text: &str) -> Result<Duration, String> {
    let pause = duration::parse(text)?;
    if RANGE.contains(&pause) {
        return Ok(pause);
    }
    Err("expected between 1ms and 60s, such as 500ms. To turn pauses off, pass --no-cuts"
        .to_owned())
}

/// The value of `--ttl`. The node would refuse a wrong one only when it is this client's turn.
///
/// # Errors
/// If it is out of range.
pub fn checked_ttl(seconds: u64) -> Result<Duration, CliError> {
    if LOCK_TTL_MS.contains(&seconds.saturating_mul(1_000)) {
        return Ok(Duration::from_secs(seconds));
    }
    let text = "--ttl must be between 1s and 24h".to_owned();
    Err(CliError::Refused { code: Code::BadRequest, text })
}

/// Parses the value of `--check`.
///
/// # Errors
/// If it is empty, or has several lines.
pub fn check_command(text: &str) -> Result<String, String> {
    if text.trim().is_empty() || text.contains(char::is_control) {
        return Err("expected a shell command on one line, such as 'mariadb-admin ping'. Put a longer one into a script".to_owned());
    }
    Ok(text.to_owned())
}
