//! Durations as people write them: `90`, `1.5s`, `250ms`, `1h30m`, `2d`, `2 hours`.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// Parses a duration. A number without a unit is seconds, and a day has 24 hours.
///
/// # Errors
/// With a phrase that shows the accepted forms.
pub fn parse(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    if let Ok(seconds) = text.parse() {
        return Ok(Duration::from_secs(seconds));
    }
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    with_units(&format!("{text}{}", if is_number { "s" } else { "" })).ok_or_else(|| {
        "expected a duration such as 90s, 15m, 1h30m or 2d (a number alone is seconds)".to_owned()
    })
}

/// Parses a duration as whole seconds, rounded up.
///
/// # Errors
/// As [`parse`].
pub fn seconds(text: &str) -> Result<u64, String> {
    parse(text).map(|it| it.as_secs().saturating_add(u64::from(it.subsec_nanos() > 0)))
}

/// A duration in whole seconds, as [`parse`] reads it: `1h 2m 3s`.
#[must_use]
pub fn text(duration: Duration) -> String {
    format!("{:#}", SignedDuration::from_secs(duration.as_secs().try_into().unwrap_or(i64::MAX)))
}

/// Parses a duration that has units and no sign.
pub(super) fn with_units(text: &str) -> Option<Duration> {
    // The library also reads `10:30:00` and signs, which people mean as a time of day or a mistake.
    if text.contains(':') || !text.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    let span: Span = text.parse().ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_units_or_is_seconds() {
        for (text, ms) in [
            ("0", 0),
            ("90", 90_000),
            ("1.5", 1_500),
            ("1.5s", 1_500),
            ("250ms", 250),
            ("1m", 60_000),
            ("1h30m", 5_400_000),
            ("2 hours", 7_200_000),
            ("2d", 172_800_000),
            ("1w", 604_800_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "s", "-1", "-1s", "1x", "10:30:00", "1 month", "2h ago", "1h30"] {
            assert!(parse(text).is_err(), "{text}");
        }
        assert_eq!((seconds("250ms"), seconds("2m")), (Ok(1), Ok(120)));
    }
}
