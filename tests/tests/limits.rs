//! The limits in docs/reference/guarantees.md and docs/internals/limits.md are those of the code. Fast: read from the
//! checkout.

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    /// The first cell of a row, with the constants or fields whose values the row names.
    const LIMITS: [(&str, &[(&str, &str)]); 49] = [
        (
            "file name, path below the folder",
            &[
                ("store/types/src/name.rs", "NAME_BYTES_MAX"),
                ("store/types/src/name.rs", "PATH_BYTES_MAX"),
            ],
        ),
        (
            "file content in the log",
            &[
                ("store/types/src/content_id.rs", "INLINE_BYTES_MAX"),
                ("store/src/contents/mod.rs", "PIECE_BYTES"),
            ],
        ),
        (
            "one change",
            &[("store/types/src/op.rs", "CHANGE_BYTES_MAX"), ("store/types/src/op.rs", "OPS_MAX")],
        ),
        ("edits waiting to be sent", &[("store/src/engine/run.rs", "OUTBOX_MAX")]),
        (
            "services that `pickbox service add` puts into one folder",
            &[("store/types/src/services.rs", "SERVICES_MAX")],
        ),
        (
            "names and paths of the hooks that a cluster remembers",
            &[("store/types/src/hook_roster.rs", "ROSTER_BYTES_MAX")],
        ),
        ("conflict copies of one file", &[("store/src/agreed/conflict.rs", "LOSING_LINES_MAX")]),
        (
            "alternating edits of one file by several nodes",
            &[("store/src/engine/outbound/traffic/pace.rs", "burst")],
        ),
        ("nodes in one version's record", &[("store/types/src/record.rs", "VECTOR_NODES_MAX")]),
        ("`.pickboxignore`: line", &[("store/types/src/ignored.rs", "LINE_BYTES_MAX")]),
        ("`.pickboxignore`: files", &[("store/types/src/ignored.rs", "IGNORE_FILES_MAX")]),
        (
            "deletions in 10 minutes (`--hold-deletes`)",
            &[("store/types/src/breaker.rs", "files"), ("store/types/src/breaker.rs", "percent")],
        ),
        ("file open for writing", &[("watch/src/dirty.rs", "DEFER_MAX")]),
        (
            "deletion waits for the end of its series",
            &[
                ("store/types/src/series.rs", "PAUSE_MS"),
                ("store/types/src/series.rs", "WAIT_MS_MAX"),
                ("store/src/engine/deletions/weigh.rs", "GIT_MS_MAX"),
            ],
        ),
        ("temporary names (`.swp`, `index.lock`)", &[("watch/src/dirty.rs", "TRANSIENT_WAIT")]),
        (
            "new entry in a directory's place waits for the directory to turn up elsewhere",
            &[("store/src/engine/deletions/mod.rs", "MISSING_MS")],
        ),
        ("directories without an inotify watch", &[("watch/src/walk.rs", "SWEEP_EVERY")]),
        (
            "unreadable files and directories",
            &[
                ("watch/src/unreadable.rs", "UNREADABLE_MAX"),
                ("watch/src/unreadable.rs", "RETRY_EVERY"),
            ],
        ),
        (
            "files with several hard links",
            &[("watch/src/linked.rs", "LINKED_MAX"), ("watch/src/linked.rs", "LINKED_EVERY")],
        ),
        ("changed names in memory", &[("watch/src/dirty.rs", "MARKS_MAX")]),
        ("requests to the watcher", &[("watch/src/run.rs", "ASKS_MAX")]),
        ("members", &[("raft/core/src/limits.rs", "MEMBERS_MAX")]),
        ("node name", &[("store/support/src/host_name.rs", "NAME_BYTES_MAX")]),
        (
            "large files being sent, received",
            &[
                ("store/src/contents/mod.rs", "OFFERS_ACTIVE_MAX"),
                ("store/src/contents/mod.rs", "PULLS_ACTIVE_MAX"),
            ],
        ),
        (
            "free space that large files leave on each disk",
            &[("store/src/contents/staging.rs", "LEFT_BYTES")],
        ),
        ("contents still to fetch", &[("store/src/contents/mod.rs", "FETCHES_MAX")]),
        ("content in flight between two nodes", &[("raft/src/bulk.rs", "QUEUE_BYTES_MAX")]),
        (
            "nodes that take the whole state from one node",
            &[("store/src/engine/lifecycle/catchup/sender.rs", "SERVED_MAX")],
        ),
        (
            "state pages of 512 KiB from one node",
            &[
                ("store/src/engine/lifecycle/catchup/sender.rs", "PAGES_PER_TICK_MAX"),
                ("store/src/engine/clock.rs", "TICK_MS"),
            ],
        ),
        (
            "log kept for such a transfer",
            &[
                ("store/src/engine/lifecycle/catchup/sender.rs", "HELD_LOG_BYTES_MAX"),
                ("store/src/engine/lifecycle/catchup/sender.rs", "SNAPSHOT_IDLE_MS"),
            ],
        ),
        ("`FORWARD`: one write", &[("admin/src/server/limits.rs", "FORWARD_DATA_BYTES_MAX")]),
        (
            "`FORWARD`: all waiting writes",
            &[("store/src/engine/outbound/api_queue.rs", "API_WAITING_BYTES_MAX")],
        ),
        (
            "`FORWARD` without a leader",
            &[
                ("store/src/engine/cluster/leader_state.rs", "REFUSED_AFTER_MS"),
                ("store/src/engine/cluster/leader_state.rs", "UNKNOWN_AFTER_MS"),
            ],
        ),
        (
            "request line",
            &[
                ("admin/src/server/limits.rs", "LINE_BYTES_MAX"),
                ("admin/src/server/limits.rs", "line"),
            ],
        ),
        (
            "waiting `FLUSH` requests, `WAIT` requests",
            &[
                ("store/src/engine/clients/flush_waits.rs", "FLUSHES_MAX"),
                ("store/src/engine/clients/placement_waits.rs", "WAITS_MAX"),
            ],
        ),
        (
            "their timeout",
            &[
                ("admin/src/protocol/command.rs", "BARRIER_TIMEOUT"),
                ("admin/src/protocol/command.rs", "BARRIER_TIMEOUT_MAX"),
            ],
        ),
        (
            "reads that wait for a majority",
            &[
                ("store/src/engine/clients/read_queue.rs", "READS_MAX"),
                ("store/src/engine/clients/read_queue.rs", "READ_MS"),
            ],
        ),
        (
            "connections, requests",
            &[
                ("admin/src/server/limits.rs", "connections_max"),
                ("admin/src/server/limits.rs", "requests_max"),
            ],
        ),
        (
            "remote connections before `AUTH`",
            &[
                ("admin/src/server/limits.rs", "REMOTE_MAX"),
                ("admin/src/server/limits.rs", "REMOTE_OF_ADDRESS_MAX"),
                ("admin/src/server/limits.rs", "greeting"),
            ],
        ),
        ("silent client", &[("admin/src/server/limits.rs", "idle")]),
        ("wait for an answer", &[("admin/src/server/limits.rs", "request")]),
        (
            "answers not yet read by clients",
            &[
                ("admin/src/server/limits.rs", "held_bytes_max"),
                ("admin/src/server/limits.rs", "evict_after"),
            ],
        ),
        (
            "open files of one connection, of all",
            &[
                ("admin/src/files/mod.rs", "HANDLES_MAX"),
                ("admin/src/files/mod.rs", "HANDLES_OF_ALL_MAX"),
            ],
        ),
        (
            "files open for `pickbox cat`",
            &[
                ("store/src/engine/clients/content_reads.rs", "FINISHED_MAX"),
                ("store/src/engine/clients/content_reads.rs", "OPEN_MS"),
            ],
        ),
        (
            "one restore",
            &[
                ("store/src/engine/clients/pending_restores.rs", "VERSIONS_BACK_MAX"),
                ("store/types/src/restoring.rs", "VERSIONS_AHEAD_MAX"),
                ("admin/src/protocol/node.rs", "VERSIONS_BACK"),
            ],
        ),
        (
            "free space beside the state directory",
            &[
                ("store/src/engine/disk/space.rs", "bytes"),
                ("store/src/engine/disk/space.rs", "files"),
            ],
        ),
        (
            "log kept for a member that is offline",
            &[("store/src/engine/lifecycle/catchup/sender.rs", "HELD_LOG_BYTES_MAX")],
        ),
        (
            "log between checkpoints",
            &[
                ("store/src/engine/lifecycle/checkpoint_state.rs", "CHECKPOINT_LOG_BYTES"),
                ("store/src/engine/lifecycle/checkpoint_state.rs", "CHECKPOINT_AGE_MS"),
            ],
        ),
        (
            "list of old versions",
            &[
                ("store/types/src/history_rows.rs", "HISTORY_KEPT_MS"),
                ("store/types/src/history_rows.rs", "HISTORY_ROWS_MAX"),
            ],
        ),
    ];

    fn read(path: &str) -> String {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a parent");
        fs::read_to_string(root.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    /// What a constant or a field is first set to; times in milliseconds.
    fn value(source: &str, name: &str) -> Option<u64> {
        let key = format!("{name}: ");
        source.lines().find_map(|line| {
            let (before, rest) = line.split_once(&key)?;
            if before.ends_with(|sign: char| sign.is_alphanumeric() || sign == '_') {
                return None;
            }
            let rest = rest.split_once(" = ").map_or(rest, |(_, value)| value);
            number(rest.split([';', ',', '}']).next()?.trim())
        })
    }

    /// Sums of products, shifts and durations.
    fn number(text: &str) -> Option<u64> {
        if let Some(call) = text.strip_prefix("Duration::from_") {
            let (unit, count) = call.strip_suffix(')')?.split_once('(')?;
            let units = [("millis", 1), ("secs", 1_000), ("mins", 60_000), ("hours", 3_600_000)];
            let (_, ms) = units.into_iter().find(|(name, _)| *name == unit)?;
            return Some(number(count)? * ms);
        }
        if let Some((one, bits)) = text.split_once(" << ") {
            return Some(number(one)? << number(bits)?);
        }
        let factor = |text: &str| text.trim().replace('_', "").parse::<u64>().ok();
        let product = |text: &str| text.split('*').map(factor).product::<Option<u64>>();
        text.split('+').map(product).sum()
    }

    /// As people write it: 1,024.
    fn grouped(number: u64) -> String {
        let digits = number.to_string();
        let comma = |at: usize| at > 0 && (digits.len() - at).is_multiple_of(3);
        let signs = digits.chars().enumerate();
        signs.flat_map(|(at, digit)| comma(at).then_some(',').into_iter().chain([digit])).collect()
    }

    /// The ways to write a value: of a size or a time in each unit in which it has no fraction but a half.
    fn written(name: &str, value: u64) -> Vec<String> {
        let name = name.to_lowercase();
        let units: &[(u64, &str)] = if name.contains("bytes") {
            &[(1, " bytes"), (1 << 10, " KiB"), (1 << 20, " MiB")]
        } else {
            &[(1, " ms"), (1_000, " s"), (3_600_000, " h"), (86_400_000, " days")]
        };
        let mut ways = vec![grouped(value)];
        for (size, unit) in units {
            if value.is_multiple_of(*size) {
                ways.push(grouped(value / size) + unit);
            } else if (2 * value).is_multiple_of(*size) {
                ways.push(format!("{}.5{unit}", grouped(value / size)));
            }
        }
        ways
    }

    /// Whether a text has a number that is not part of a longer one.
    fn names(text: &str, number: &str) -> bool {
        text.match_indices(number).any(|(at, _)| {
            let before = text[..at].chars().next_back();
            let mut after = text[at + number.len()..].chars();
            let next = after.next();
            let is_longer = next.is_some_and(char::is_alphanumeric)
                || next.is_some_and(|sign| matches!(sign, ',' | '.'))
                    && after.next().is_some_and(|sign| sign.is_ascii_digit());
            !is_longer && !before.is_some_and(|sign| sign.is_ascii_digit() || ",.".contains(sign))
        })
    }

    #[test]
    fn the_limits_of_the_manual_are_those_of_the_code() {
        let manual = read("docs/reference/guarantees.md");
        let (_, tables) = manual.split_once("\n## Limits\n").expect("the limits");
        let tables = tables.to_owned() + &read("docs/internals/limits.md");
        let mut wrong = Vec::new();
        for (first, sources) in LIMITS {
            let Some(row) = tables
                .lines()
                .find_map(|line| line.strip_prefix("| ")?.strip_prefix(first)?.strip_prefix(" |"))
            else {
                wrong.push(format!("no row '{first}'"));
                continue;
            };
            for (path, name) in sources {
                let value = value(&read(path), name);
                let value = value.unwrap_or_else(|| panic!("{path}: what is {name}?"));
                if !written(name, value).iter().any(|number| names(row, number)) {
                    wrong.push(format!("{first}: {name} is {value}, not{row}"));
                }
            }
        }
        assert!(
            wrong.is_empty(),
            "docs/reference/guarantees.md or docs/internals/limits.md:\n{}",
            wrong.join("\n")
        );
    }

    #[test]
    fn values_are_read_as_they_are_written() {
        let source = "a_b: 1,\nconst OF_A: u8 = 2;\nconst A: usize = 1024 * 1_024 + 8;\n\
                      x: Room { b: 1 << 20, c: Duration::from_mins(2) }\nd: 5 * E,";
        let read = ["A", "b", "c", "d"].map(|name| value(source, name));
        assert_eq!(read, [Some(1_048_584), Some(1 << 20), Some(120_000), None]);
        assert!(written("LINE_BYTES", 3 << 19).contains(&"1.5 MiB".to_owned()));
        assert_eq!(grouped(1_234_567), "1,234,567");
        assert!(names(" 64, 4,096 |", "64") && names(" 64, 4,096 |", "4,096"));
        assert!(!names(" 64, 4,096 |", "4") && !names(" 64, 4,096 |", "096"));
    }
}
