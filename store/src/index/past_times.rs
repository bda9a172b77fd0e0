//! Finds the entry that a time means.
//!
//! Each entry has the time of its origin's clock. If clocks differed, an entry from after the time can come before one
//! from before it. The clock of the node that is asked then decides, since the user read the time on that host. Between
//! the clocks of two other hosts nothing can decide.

use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::past::{PastExtent, PastRefusal};
use redb::ReadableTable;

use super::IndexDb;
use super::change_rows::{self, BY_TIME, end_of, row_key, time_prefix};
use super::error::IndexError;
use super::past::LOOKED_MAX;

/// The node that is asked about a time.
#[derive(Clone, Copy, Debug)]
pub struct OwnClock<'a> {
    /// Its name.
    pub node: &'a str,
    /// Its time. An entry with a later one is from a clock that was ahead.
    pub now_ms: u64,
}

impl IndexDb {
    /// The last entry up to a time.
    pub(super) fn index_at(
        &self,
        past: &PastExtent,
        wall_ms: u64,
        clock: OwnClock<'_>,
    ) -> Result<Result<Index, PastRefusal>, IndexError> {
        let Some(last) =
            self.last_up_to(wall_ms, None)?.filter(|key| key.index >= past.exact_since())
        else {
            let refusal = PastRefusal::TooEarly(past.exact_since(), past.exact_since_ms);
            return Ok(if wall_ms >= past.exact_since_ms {
                Ok(past.exact_since())
            } else {
                Err(refusal)
            });
        };
        let head =
            |key| Ok::<_, IndexError>(change_rows::referenced(&self.agreed()?.changes, key)?.head);
        let (mut first_later, mut first_own, last_head) = (None, None, head(last)?);
        // A time that `pickbox log` prints means that very entry.
        if last_head.wall_ms < wall_ms {
            for key in self.overtaken(wall_ms, clock.now_ms, last)? {
                let earlier = |other: Option<HistoryKey>| Some(other.map_or(key, |it| it.min(key)));
                if key.index > past.exact_since() {
                    first_later = earlier(first_later);
                    first_own =
                        if head(key)?.node == clock.node { earlier(first_own) } else { first_own };
                }
            }
        }
        let before = |key| {
            let found = self.last_up_to(wall_ms, Some(key))?;
            Ok::<_, IndexError>(found.map_or_default(|it| it.index).max(past.exact_since()))
        };
        Ok(match (first_later, first_own, last_head.node == clock.node) {
            (None, ..) | (_, None, true) => Ok(last.index),
            (_, Some(own), false) => Ok(before(own)?),
            (Some(later), ..) => Err(PastRefusal::ClocksDiffer(before(later)?, last.index)),
        })
    }

    /// The first row of the entry with the latest time that is not after `wall_ms`, among those before `end`.
    fn last_up_to(
        &self,
        wall_ms: u64,
        end: Option<HistoryKey>,
    ) -> Result<Option<HistoryKey>, IndexError> {
        let last = end_of(&time_prefix(wall_ms));
        let keys = self.agreed()?.change_keys.range(BY_TIME..last.as_slice())?;
        for key in keys.rev() {
            let key = row_key(key?.0.value())?;
            if end.is_none_or(|end| key < end) {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// The entries before `last` whose times are after `wall_ms`. They are among the next in time.
    fn overtaken(
        &self,
        wall_ms: u64,
        now_ms: u64,
        last: HistoryKey,
    ) -> Result<Vec<HistoryKey>, IndexError> {
        let [start, end] = [wall_ms, now_ms.max(wall_ms)].map(|ms| end_of(&time_prefix(ms)));
        let keys = self.agreed()?.change_keys.range(start.as_slice()..end.as_slice())?;
        let mut found = Vec::new();
        for key in keys.take(LOOKED_MAX) {
            found.extend(Some(row_key(key?.0.value())?).filter(|key| *key < last));
        }
        Ok(found)
    }
}
