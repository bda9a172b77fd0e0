//! Keeps a lasting fault from filling the log with one warning.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// So many equal lines pass within [`PERIOD`].
const BURST: u64 = 5;
const PERIOD: Duration = Duration::from_mins(1);
/// Further kinds of lines are not limited.
const KINDS_MAX: usize = 256;

/// The recent lines: for each kind, the start of its period and its number since then.
#[derive(Debug, Default)]
pub(super) struct Repeats(HashMap<String, (Instant, u64)>);

impl Repeats {
    /// `None` if the line is left out. Otherwise the number of those like it that were left out before it.
    pub(super) fn admit(&mut self, line: &str, now: Instant) -> Option<u64> {
        let kind = kind_of(line);
        if self.0.len() >= KINDS_MAX && !self.0.contains_key(&kind) {
            self.0.retain(|_, (since, count)| now < *since + PERIOD && *count > 1);
            if self.0.len() >= KINDS_MAX {
                return Some(0);
            }
        }
        let (since, count) = self.0.entry(kind).or_insert((now, 0));
        if now >= *since + PERIOD {
            *since = now;
            return Some(std::mem::replace(count, 1).saturating_sub(BURST));
        }
        *count += 1;
        (*count <= BURST).then_some(0)
    }
}

/// Lines are alike if one error causes the same event, whatever that is about. Others, such as the record of each file
/// that was set aside, must be equal.
fn kind_of(line: &str) -> String {
    match (line.split_once(' '), line.rsplit_once(" error=")) {
        (Some((event, _)), Some((_, error))) => format!("{event} {error}"),
        _ => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;

    use super::*;

    #[test]
    fn a_flood_is_five_lines_a_minute_and_hides_no_other_line() {
        let (mut repeats, start, mut passed) = (Repeats::default(), clock::now(), Vec::new());
        for number in 0..=1_800 {
            let now = start + PERIOD * number / 1_800;
            passed.extend(
                repeats
                    .admit(&format!("event=history_failed content={number} error=\"full\""), now),
            );
            assert_eq!(repeats.admit(&format!("event=set_aside path={number}"), now), Some(0));
        }
        assert_eq!(passed, [0, 0, 0, 0, 0, 1_795]);
        assert!(repeats.0.len() <= KINDS_MAX);
    }
}
