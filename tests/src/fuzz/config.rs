//! Configuration files: of a daemon, of a local cluster.

use pickbox_base::settings::config::probe;
use pickbox_cli::probe_cluster;

/// A file is refused with a line and a sentence, or what is in force can be written into a file that says
/// the same.
pub(super) fn take(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    // Some editors end lines by a carriage return alone.
    let lines = text.split(['\n', '\r']).count();
    if let Err((line, why)) = probe_cluster(text) {
        assert!((1..=lines).contains(&line) && !why.is_empty(), "{line}: {why}");
    }
    match probe(text) {
        Ok(report) => {
            let again = probe(&report).unwrap_or_else(|error| unreachable!("{error}\n{report}"));
            assert_eq!(values(&report), values(&again));
        }
        Err(error) => {
            let sentence = error.to_string();
            let line = sentence.strip_prefix("config:").and_then(|rest| rest.split(':').next());
            let line = line.and_then(|line| line.parse::<usize>().ok());
            assert!(line.is_some_and(|line| (1..=lines).contains(&line)), "{sentence}");
        }
    }
}

/// The settings of a report without where they came from.
fn values(report: &str) -> Vec<&str> {
    let lines = report.lines().map(|line| line.rsplit_once(" # ").map_or(line, |(value, _)| value));
    lines.map(str::trim_end).collect()
}

pub(super) fn examples() -> Vec<Vec<u8>> {
    let shipped = include_str!("../../../packaging/pickbox.toml");
    let settings = shipped.lines().map(|line| line.trim_start_matches('#'));
    let settings: Vec<&str> = settings.filter(|line| line.contains(" = ")).collect();
    let all = settings.iter().filter(|line| !line.starts_with("bootstrap"));
    let all = all.copied().collect::<Vec<_>>().join("\n");
    let each = settings.iter().map(|line| line.as_bytes().to_vec());
    let cluster = include_str!("../../../examples/cluster-configs/5-node-cluster.conf");
    each.chain([shipped.into(), all.into_bytes(), cluster.into()]).collect()
}
