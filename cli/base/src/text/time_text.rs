//! Times as people write and read them, by the clock of this host.

use std::time::Duration;

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::rfc2822;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

use crate::text::duration;

/// The accepted forms, for people.
const FORMS: &str = "expected a time such as '2026-12-20 14:30', 14:30, 'yesterday 10:00' or \
                     '2026-12-20 14:30 +01:00', or an age such as 90s, 30m, 2h or 3d; or @INDEX, or @SNAPSHOT";

/// A time in milliseconds since 1970 as text, to the second, in the time zone of this host.
#[must_use]
pub fn local(wall_ms: u64) -> String {
    format_in(wall_ms, &TimeZone::system(), "%F %T")
}

/// The same to the millisecond.
#[must_use]
pub fn local_exact(wall_ms: u64) -> String {
    format_in(wall_ms, &TimeZone::system(), "%F %T%.3f")
}

fn format_in(wall_ms: u64, zone: &TimeZone, format: &str) -> String {
    let Some(time) = timestamp(wall_ms) else { return "-".to_owned() };
    let time = time.to_zoned_datetime(zone.clone());
    // When the clocks go back an hour is repeated, and only the offset tells its two rounds apart.
    let is_repeated = zone.to_ambiguous_timestamp(time.datetime()).is_ambiguous();
    time.strftime(&format!("{format}{}", if is_repeated { "%:z" } else { "" })).to_string()
}

fn timestamp(wall_ms: u64) -> Option<Timestamp> {
    Timestamp::from_millisecond(i64::try_from(wall_ms).ok()?).ok()
}

/// Parses a time in the past, as milliseconds since 1970. A time that ends with whole seconds means the end of
/// that second, so that it includes the changes for which it was printed.
///
/// # Errors
/// With a phrase that says what is wrong.
pub fn parse(text: &str) -> Result<u64, String> {
    let now = u64::try_from(pickbox_support::clock::wall().as_millis()).ok().and_then(timestamp);
    before(text.trim(), &now.unwrap_or_default().to_zoned_datetime(TimeZone::system()))
}

fn before(text: &str, now: &ZonedDateTime) -> Result<u64, String> {
    let time = match age(text) {
        Some(age) => now.timestamp().checked_sub(age).ok(),
        None => as_other_programs_print(text)
            .or_else(|| on_the_clock(text, now))
            .or_else(|| on_the_clock(&as_logs_print(text, now)?, now)),
    };
    let time = time.ok_or(FORMS)?;
    if time > now.timestamp() {
        return Err(format!("that time is in the future: it is {} now", now.strftime("%F %T %Z")));
    }
    let rest_of_second = if ends_with_seconds(text) { 999 } else { 0 };
    u64::try_from(time.as_millisecond() + rest_of_second).map_err(|_| FORMS.to_owned())
}

/// Whether a time counts back from now, so that it means another moment each time.
#[must_use]
pub fn is_age(text: &str) -> bool {
    age(text.trim()).is_some()
}

/// An age, such as `2h` or `2 hours ago`.
fn age(text: &str) -> Option<Duration> {
    match text {
        "now" => Some(Duration::ZERO),
        "yesterday" => Some(Duration::from_hours(24)),
        _ => duration::with_units(text.strip_suffix(" ago").unwrap_or(text)),
    }
}

/// Rewrites a time that `date`, `journalctl` or a log of nginx prints, for [`on_the_clock`]. A day without a year is the
/// last such day.
fn as_logs_print(text: &str, now: &ZonedDateTime) -> Option<String> {
    const FORMATS: [&str; 10] = [
        "%a %b %e %T %Y",
        "%a %b %e %I:%M:%S %p %Y",
        "%a %e %b %T %Y",
        "%a %e %b %Y %T",
        "%a %e %b %Y %I:%M:%S %p",
        "%a %F %T%.f",
        "%d/%b/%Y:%T",
        "%Y/%m/%d %T",
        "%b %e %T%.f",
        "%b %e %R",
    ];
    let text = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let is_zone = |word: &&str| {
        word.starts_with(['+', '-'])
            || word.len() > 2 && word.bytes().all(|byte| byte.is_ascii_uppercase())
    };
    let (zone, rest): (Vec<_>, Vec<_>) = text.split_whitespace().partition(is_zone);
    let mut fields =
        FORMATS.iter().find_map(|format| BrokenDownTime::parse(format, rest.join(" ")).ok())?;
    if fields.year().is_none() {
        let is_ahead = (fields.month()?, fields.day()?) > (now.month(), now.day());
        fields.set_year(Some(now.year() - i16::from(is_ahead))).ok()?;
    }
    Some(format!("{} {}", fields.to_datetime().ok()?.strftime("%F %T%.f"), zone.join(" ")))
}

/// A time with an offset, as RFC 3339, mail headers or `git log` write it.
fn as_other_programs_print(text: &str) -> Option<Timestamp> {
    let of_git = || Timestamp::strptime("%a %b %e %T %Y %z", text).ok();
    text.parse().ok().or_else(|| Some(rfc2822::parse(text).ok()?.timestamp())).or_else(of_git)
}

/// `[DAY] [TIME] [ZONE]`. A time without a day is today's or, if that is yet to come, yesterday's.
fn on_the_clock(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let (day, time, zone) = split(text);
    let now = now.with_time_zone(time_zone(zone, now)?);
    let at = |date: Date, time: Time| now.time_zone().to_timestamp(date.to_datetime(time)).ok();
    let time: Option<Time> = match time {
        "" => None,
        // `9:30` lacks the zero that the library requires.
        time if time.find(':') == Some(1) => Some(format!("0{time}").parse().ok()?),
        time => Some(time.parse().ok()?),
    };
    let (today, yesterday) = (now.date(), now.date().yesterday().ok()?);
    match day {
        "" => at(today, time?).filter(|it| *it <= now.timestamp()).or_else(|| at(yesterday, time?)),
        "today" => at(today, time.unwrap_or_default()),
        "yesterday" => at(yesterday, time.unwrap_or_default()),
        // The library would drop an offset or a zone here without a word.
        day if day.contains(['+', '['])
            || day.rsplit_once('T').is_some_and(|it| it.1.contains('-')) =>
        {
            None
        }
        day => {
            let written: DateTime = day.parse().ok()?;
            at(written.date(), time.unwrap_or(written.time()))
        }
    }
}

/// Splits a text into what stands before its time of day, that time, and what follows it.
fn split(text: &str) -> (&str, &str, &str) {
    let Some((head, tail)) = text.split_once(':') else {
        let (day, zone) = text.split_once(' ').unwrap_or((text, ""));
        return (day, "", zone.trim());
    };
    let day = head.trim_end_matches(|char: char| char.is_ascii_digit());
    let zone = tail.trim_start_matches(|char: char| char.is_ascii_digit() || ":.,".contains(char));
    let time = text.strip_prefix(day).and_then(|rest| rest.strip_suffix(zone)).unwrap_or_default();
    (day.trim_end_matches([' ', 'T', 't']), time, zone.trim())
}

/// An offset, the name of a zone, or the abbreviation that `date` prints on this host.
fn time_zone(text: &str, now: &ZonedDateTime) -> Option<TimeZone> {
    match text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text) {
        "" => Some(now.time_zone().clone()),
        "Z" | "z" | "UTC" | "GMT" => Some(TimeZone::UTC),
        name if name == now.strftime("%Z").to_string() => Some(TimeZone::fixed(now.offset())),
        name if let Some(offset) = offset_in_other_season(name, now) => {
            Some(TimeZone::fixed(offset))
        }
        // `UTC+2` is a POSIX rule, which counts westwards: hardly anybody would mean that.
        name if name.starts_with(['+', '-']) || name.contains('/') => {
            DateTimeParser::new().parse_time_zone(name).ok()
        }
        _ => None,
    }
}

/// The offset that had this abbreviation before the clocks of this host were last changed.
fn offset_in_other_season(name: &str, now: &ZonedDateTime) -> Option<Offset> {
    let mut changes = now.time_zone().preceding(now.timestamp()).take(2);
    changes.find(|change| change.abbreviation() == name).map(|change| change.offset())
}

/// Whether a time is given to the second, without a fraction.
#[must_use]
pub fn ends_with_seconds(text: &str) -> bool {
    let (_, time, _) = split(text);
    // In a log of nginx, a colon follows the year too.
    time.matches(':').count() >= 2 && !time.contains(['.', ','])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// 15:00 in Berlin, where the clocks went back on 25 October 2026.
    fn now() -> ZonedDateTime {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        "2026-12-20T14:00:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(zone)
    }

    /// Source: `TZ=Europe/Berlin date -d TEXT +%s`.
    #[test]
    fn a_time_is_read_in_its_zone_or_that_of_this_host() {
        let (noon, hour) = (1_797_764_400_000, 3_600_000);
        for (text, wanted) in [
            ("2026-12-20 12:00", noon),
            ("2026-12-20T12:00", noon),
            ("20261220T1200", noon),
            ("2026-12-20 12:00:07", noon + 7_999),
            ("2026-12-20 12:00:07.250", noon + 7_250),
            ("2026-12-20 15:00:00", noon + 3 * hour + 999),
            ("2026-12-20T11:00:00Z", noon + 999),
            ("2026-12-20 11:00:00Z", noon + 999),
            ("2026-12-20 11:00 UTC", noon),
            ("2026-12-20 12:00 CET", noon),
            ("2026-12-20 11:00:00 +0000", noon + 999),
            ("2026-12-20 06:00 -05:00", noon),
            ("Sun, 20 Dec 2026 11:00:00 GMT", noon + 999),
            ("Sun Dec 20 13:00:00 2026 +0200", noon + 999),
            ("Sun Dec 20 12:00:00 CET 2026", noon + 999),
            ("Sun Dec 20 12:00:00 PM CET 2026", noon + 999),
            ("Sun 20 Dec 2026 11:00:00 AM UTC", noon + 999),
            ("Sun 20 Dec 08:00:00 -03 2026", noon + 999),
            ("Sun Dec  6 12:00:00 CET 2026", noon - 14 * 24 * hour + 999),
            ("Sat Oct 24 13:00:00 CEST 2026", noon - 57 * 24 * hour + 999),
            ("Dec 20 12:00:00", noon + 999),
            ("Dec 20 12:00:00.250000", noon + 250),
            ("Dec 21 12:00", noon - 364 * 24 * hour),
            ("Sun 2026-12-20 12:00:00 CET", noon + 999),
            ("[20/Dec/2026:13:00:00 +0200]", noon + 999),
            ("20/Dec/2026:11:00:00 +0000", noon + 999),
            ("2026/12/20 12:00:00", noon + 999),
            ("12:00", noon),
            ("9:00", noon - 3 * hour),
            ("20:00+09:00", noon),
            ("16:00", noon - 20 * hour),
            ("today 12:00", noon),
            ("yesterday 10:00", noon - 26 * hour),
            ("yesterday 10:00 UTC", noon - 25 * hour),
            ("yesterday", noon - 21 * hour),
            ("2026-12-20", noon - 12 * hour),
            ("3h", noon),
            ("2h60m", noon),
            ("3 hours ago", noon),
            ("1d", noon - 21 * hour),
        ] {
            assert_eq!(before(text, &now()), Ok(wanted), "{text}");
        }
        if TimeZone::get("Asia/Tokyo").is_ok() {
            for text in ["2026-12-20T20:00[Asia/Tokyo]", "2026-12-20 20:00 Asia/Tokyo"] {
                assert_eq!(before(text, &now()), Ok(noon), "{text}");
            }
        }
    }

    #[test]
    fn nothing_of_a_text_is_ignored() {
        for text in [
            "",
            "h",
            "-2h",
            "2x",
            "12",
            "25:00",
            "2026-13-01",
            "10:00 pm",
            "10:00 UTC+2",
            "10:00 Mars/Olympus",
            "2026-12-20[Asia/Tokyo]",
            "last week 10:00",
            "Mon Dec 20 12:00:00 CET 2026",
            "Sun Dec 20 12:00:00 JST 2026",
        ] {
            assert_eq!(before(text, &now()), Err(FORMS.to_owned()), "{text}");
        }
        for text in ["2026-12-21", "today 15:01"] {
            assert!(before(text, &now()).unwrap_err().contains("future"), "{text}");
        }
    }

    proptest! {
        /// The six hours around the change of the clocks.
        #[test]
        fn a_printed_time_includes_its_change(ms in 1_792_879_200_000..1_792_900_800_000_u64) {
            let back = |format| before(&format_in(ms, now().time_zone(), format), &now());
            prop_assert_eq!(back("%F %T"), Ok(ms / 1000 * 1000 + 999));
            prop_assert_eq!(back("%F %T%.3f"), Ok(ms));
        }

        #[test]
        fn no_text_means_a_later_second_than_now(text in "(yesterday|[-+:. TZhd\\[\\]é]|[0-9]{1,4}){0,12}") {
            if let Ok(ms) = before(&text, &now()) {
                prop_assert!(ms < 1_797_775_201_000);
            }
        }
    }
}
