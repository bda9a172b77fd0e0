//! Large files on their way to or from a node, in `STATUS`.

use std::fmt;

use pickbox_types::transfers::{Direction, TransferLine};
use serde::{Deserialize, Serialize};

use crate::text::path_text;
use crate::text::table::{Side, bytes_words, table};

/// One file on its way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferReport {
    /// The file. None for old versions, writes through the file API, and clients that may not read.
    pub path: Option<String>,
    /// Whether it comes to this node or leaves it.
    pub direction: Direction,
    /// The nodes that send it, or the one that receives it.
    pub nodes: Vec<String>,
    /// Its size.
    pub size: u64,
    /// The bytes that the receiver has.
    pub done_bytes: u64,
    /// Those of them that it found on its own disk.
    pub reused_bytes: u64,
    /// How fast `done_bytes` grows.
    pub bytes_per_second: u64,
    /// The time that the rest takes at this rate. None while it stands still.
    pub seconds_left: Option<u64>,
}

impl From<&TransferLine> for TransferReport {
    fn from(line: &TransferLine) -> Self {
        let TransferLine { path, direction, nodes, size, present, reused, rate } = line.clone();
        Self {
            path: path.as_ref().map(path_text::to_json),
            direction,
            nodes,
            size,
            done_bytes: present,
            reused_bytes: reused,
            bytes_per_second: rate,
            seconds_left: (rate > 0).then(|| size.saturating_sub(present).div_ceil(rate)),
        }
    }
}

impl TransferReport {
    /// File, nodes, bytes done, size, bytes reused, rate and time left, for people.
    fn cells(&self) -> [String; 7] {
        let path = self.path.as_deref().and_then(|path| path_text::from_json(path).ok());
        let way = if self.direction == Direction::In { "from" } else { "to" };
        [
            path.map_or("(no name)".to_owned(), |path| path.to_string()),
            format!("{way} {}", self.nodes.join(", ")),
            bytes_words(self.done_bytes),
            bytes_words(self.size),
            bytes_words(self.reused_bytes),
            format!("{}/s", bytes_words(self.bytes_per_second)),
            match self.seconds_left {
                Some(seconds @ ..120) => format!("{seconds} s"),
                Some(seconds @ ..7_200) => format!("{} min", seconds / 60),
                Some(seconds @ ..3_600_000) => format!("{} h", seconds / 3_600),
                _ => "?".to_owned(),
            },
        ]
    }
}

impl fmt::Display for TransferReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [path, nodes, done, size, _, rate, left] = self.cells();
        write!(f, "{path}: {done} of {size} {nodes}, {rate}, {left} left")
    }
}

/// The transfers as a table.
#[must_use]
pub fn transfers_table(transfers: &[TransferReport]) -> String {
    let head = ["FILE", "NODE", "DONE", "SIZE", "REUSED", "RATE", "LEFT"].map(str::to_owned);
    let rows = [head].into_iter().chain(transfers.iter().map(TransferReport::cells));
    let sides = [[Side::Left; 2].as_slice(), &[Side::Right; 5]].concat();
    table(&rows.map(Vec::from).collect::<Vec<_>>(), &sides)
}

#[cfg(test)]
mod tests {
    use pickbox_types::name::RelPath;

    use super::*;

    #[test]
    fn a_transfer_is_one_harmless_line() {
        let line = TransferLine {
            path: RelPath::new("a\n\x1b[2Jb").ok(),
            direction: Direction::In,
            nodes: vec!["n1".to_owned(), "n2".to_owned()],
            size: 900,
            present: 100,
            reused: 0,
            rate: 2,
        };
        let text = TransferReport::from(&line).to_string();
        assert!(text.ends_with("b: 100 B of 900 B from n1, n2, 2 B/s, 6 min left"), "{text}");
        assert!(!text.contains(char::is_control), "{text}");
        assert_eq!(TransferReport::from(&TransferLine { rate: 0, ..line }).seconds_left, None);
    }
}
