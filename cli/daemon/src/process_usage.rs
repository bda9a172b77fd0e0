//! The resources that the daemon uses: `/proc/self/stat` (`proc_pid_stat(5)`).

use std::fs;

use pickbox_admin::status::ProcessReport;
use rustix::param::{clock_ticks_per_second, page_size};

/// The current use. If it cannot be read, all is zero but the time of the start.
pub(crate) fn report(started: u64) -> ProcessReport {
    let found = fs::read_to_string("/proc/self/stat").ok().and_then(|text| parse(&text));
    ProcessReport { started, ..found.unwrap_or_default() }
}

fn parse(text: &str) -> Option<ProcessReport> {
    // The second field is a name in brackets, which may contain anything.
    let (_, fields) = text.rsplit_once(')')?;
    let fields: Vec<&str> = fields.split_ascii_whitespace().collect();
    let field = |number: usize| fields.get(number.checked_sub(3)?)?.parse::<u64>().ok();
    let page_bytes = u64::try_from(page_size()).ok()?;
    Some(ProcessReport {
        started: 0,
        memory_bytes: field(24)?.checked_mul(page_bytes)?,
        threads: field(20)?,
        cpu_ms: (field(14)? + field(15)?).checked_mul(1000)? / clock_ticks_per_second().max(1),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_takes_something() {
        let report = report(7);
        assert_eq!(report.started, 7);
        assert!(report.threads >= 1 && report.memory_bytes > 100_000, "{report:?}");
        let text = "1 (a) b) S 1 1 1 0 -1 0 0 0 0 0 250 50 0 0 20 0 13 0 5 1000 42 0";
        let report = parse(text).unwrap();
        assert_eq!((report.threads, report.cpu_ms), (13, 300_000 / clock_ticks_per_second()));
    }
}
