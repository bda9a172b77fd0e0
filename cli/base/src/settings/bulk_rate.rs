//! `--bulk-rate`: a limit for large files, by time of day, in the notation of rclone's `--bwlimit`.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::Time;
use jiff::tz::TimeZone;
use pickbox_store::contents::worker::RateLimit;
use pickbox_support::clock;

/// The lowest limit, in bytes a second. Below it, peers would take a transfer for stalled.
const RATE_BYTES_MIN: u64 = 32 * 1024;

/// Limits in bytes a second, each from its time of day on. The last one holds over midnight.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BulkRate {
    text: String,
    periods: Vec<(Time, Option<NonZeroU64>)>,
    /// This host's zone, if the time matters. It is read once, with the settings.
    zone: Option<TimeZone>,
}

impl BulkRate {
    fn at(&self, time: Time) -> Option<NonZeroU64> {
        let begun = self.periods.iter().rfind(|(start, _)| *start <= time);
        begun.or(self.periods.last())?.1
    }

    /// The limit by this host's clock.
    pub fn limit(&self) -> RateLimit {
        let rates = self.clone();
        let now = || Timestamp::default().checked_add(clock::wall()).unwrap_or_default();
        Box::new(move || {
            rates.at(rates.zone.as_ref().map_or(Time::MIN, |zone| zone.to_datetime(now()).time()))
        })
    }
}

impl fmt::Display for BulkRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.periods.is_empty() { "off" } else { &self.text })
    }
}

impl FromStr for BulkRate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let advised = |why| {
            format!(
                "{why}. Use a rate (512K, 10M, 20Mbit, off) or a schedule (\"08:00,2M 19:00,off\")"
            )
        };
        let mut periods = if text.contains(':') {
            text.split_whitespace().map(period).collect::<Result<Vec<_>, _>>().map_err(advised)?
        } else {
            vec![(Time::MIN, rate(text.trim()).map_err(advised)?)]
        };
        periods.sort_unstable();
        if !periods.is_sorted_by(|earlier, later| earlier.0 < later.0) {
            return Err(advised("a time of day is given twice".to_owned()));
        }
        let zone = (periods.len() > 1).then(TimeZone::system);
        Ok(Self { zone, text: text.split_whitespace().collect::<Vec<_>>().join(" "), periods })
    }
}

fn period(word: &str) -> Result<(Time, Option<NonZeroU64>), String> {
    let (time, limit) = word.split_once(',').ok_or_else(|| format!("'{word}' is not TIME,RATE"))?;
    let start = Time::strptime("%H:%M", time)
        .map_err(|_| format!("'{time}' is not a time from 00:00 to 23:59"))?;
    Ok((start, rate(limit)?))
}

/// A decimal number such as `1.5` times a unit.
pub(super) fn scaled(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let scale = 10_u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    Some(format!("{whole}{fraction}").parse::<u64>().ok()?.checked_mul(unit)? / scale)
}

/// Bytes a second. `K`, `M` and `G` alone are binary, as in rsync and rclone.
fn rate(word: &str) -> Result<Option<NonZeroU64>, String> {
    if word.eq_ignore_ascii_case("off") || word == "0" {
        return Ok(None);
    }
    let (number, unit) =
        word.split_at(word.find(|char| !matches!(char, '0'..='9' | '.')).unwrap_or(word.len()));
    let unit = unit.trim_start().trim_end_matches("/s");
    let unit_bytes: u64 = match unit.to_ascii_lowercase().as_str() {
        "" if word.is_empty() => return Err("a rate is missing".to_owned()),
        "" => return Err(format!("'{word}' has no unit")),
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        // A small b may mean bits, a large one bytes.
        _ if unit.ends_with('b') || unit.ends_with("Bps") => {
            return Err(format!("'{word}' may mean bits or bytes"));
        }
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "kbit" | "kbps" => 125,
        "mbit" | "mbps" => 125_000,
        "gbit" | "gbps" => 125_000_000,
        _ => return Err(format!("'{word}' is not a rate")),
    };
    match scaled(number, unit_bytes) {
        Some(bytes @ RATE_BYTES_MIN..) => Ok(NonZeroU64::new(bytes)),
        Some(_) => Err(format!("'{word}' is below {}K, the lowest limit", RATE_BYTES_MIN >> 10)),
        None => Err(format!("'{word}' is not a rate")),
    }
}

#[cfg(test)]
mod tests {
    use jiff::civil::time;

    use super::*;

    fn at(text: &str, hour: i8, minute: i8) -> u64 {
        let rate: BulkRate = text.parse().unwrap();
        assert_eq!(rate.to_string().parse().as_ref(), Ok(&rate));
        rate.at(time(hour, minute, 0, 0)).map_or(0, NonZeroU64::get)
    }

    #[test]
    fn rates_are_read_as_other_tools_write_them() {
        for (text, bytes) in [
            ("512k", 512 << 10),
            ("1.5M", 3 << 19),
            (" 2 MiB/s", 2 << 20),
            ("2MB", 2_000_000),
            ("20Mbit", 2_500_000),
            ("1Gbps", 125_000_000),
            ("OFF", 0),
            ("0", 0),
        ] {
            assert_eq!(at(text, 12, 0), bytes, "{text}");
        }
    }

    #[test]
    fn the_last_period_holds_over_midnight() {
        let mib = |(hour, minute)| at("19:30,off  8:00,1M 23:00,4M", hour, minute) >> 20;
        assert_eq!(
            [(0, 0), (7, 59), (8, 0), (19, 29), (19, 30), (23, 0)].map(mib),
            [4, 4, 1, 1, 0, 4]
        );
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, cause) in [
            ("", "a rate is missing"),
            ("500", "no unit"),
            ("2Mb", "bits or bytes"),
            ("fast", "not a rate"),
            ("-1M", "not a rate"),
            ("1,5M", "not a rate"),
            ("1.2.3M", "not a rate"),
            ("99999999999G", "not a rate"),
            ("1K", "below 32K"),
            ("24:00,1M", "not a time"),
            ("08:00 1M", "TIME,RATE"),
            ("8:00,1M 08:00,2M", "twice"),
        ] {
            let error = text.parse::<BulkRate>().unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
