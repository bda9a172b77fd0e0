//! The flag `--max-pause` of `pickbox own` and `pickbox service add`.

use std::ops::RangeInclusive;
use std::time::Duration;

use pickbox_host::text::duration;

const RANGE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_mins(1);

/// Parses its value.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let pause = duration::parse(text)?;
    if RANGE.contains(&pause) {
        return Ok(pause);
    }
    Err("expected between 1ms and 60s, such as 500ms. To turn pauses off, pass --no-cuts"
        .to_owned())
}
