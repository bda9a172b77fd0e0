//! `--history-size`: the disk space for old versions.

use std::fmt;
use std::str::FromStr;

use crate::settings::bulk_rate::scaled;

/// A size as the admin wrote it, with its bytes. The default is a share of the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistorySize(Option<(String, u64)>);

impl HistorySize {
    /// The bytes, if a size is set.
    pub fn bytes(&self) -> Option<u64> {
        self.0.as_ref().map(|(_, bytes)| *bytes)
    }
}

impl fmt::Display for HistorySize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_ref().map_or("auto", |(text, _)| text))
    }
}

impl FromStr for HistorySize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("auto") {
            return Ok(Self(None));
        }
        let unit = text.trim_start_matches(|char| matches!(char, '0'..='9' | '.'));
        let unit_bytes = match unit.trim_start().to_ascii_lowercase().as_str() {
            "m" | "mi" | "mib" => Some(1 << 20),
            "g" | "gi" | "gib" => Some(1 << 30),
            "t" | "ti" | "tib" => Some(1 << 40),
            "mb" => Some(1_000_000),
            "gb" => Some(1_000_000_000),
            "tb" => Some(1_000_000_000_000),
            _ => None,
        };
        let number = text.strip_suffix(unit).unwrap_or_default();
        match unit_bytes.and_then(|unit| scaled(number, unit)) {
            Some(bytes @ 1..) => Ok(Self(Some((text.to_owned(), bytes)))),
            _ => Err(format!(
                "'{text}' is not a size. Use a number above 0 with M, G or T, such as 20G, or auto"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_needs_a_unit_and_must_not_be_zero() {
        let bytes = |text: &str| text.parse::<HistorySize>().map(|size| size.bytes());
        assert_eq!(bytes("auto"), Ok(None));
        assert_eq!(bytes("1.5G"), Ok(Some(3 << 29)));
        assert_eq!(bytes(" 20 MB "), Ok(Some(20_000_000)));
        for text in ["", "20", "0G", "G", "1.2.3G", "-1G", "10%", "99999999999T"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }
}
