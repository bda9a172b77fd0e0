//! The daemon's log on standard error.

use std::borrow::Cow;

use log::{LevelFilter, Log, Metadata, Record};
use pickbox_raft::terminal::escaped;

/// Modules with the names that the log shows for them, on which users' filters depend. The first match counts.
const TARGETS: [(&str, &str); 6] = [
    ("pickbox_daemon::mirror_server", "pickbox_cli::daemon::mirrors"),
    ("pickbox_daemon", "pickbox_cli::daemon"),
    ("pickbox_host::notify", "pickbox_cli::daemon::notify"),
    ("pickbox_host::private_directory", "pickbox_cli::daemon::state_guard"),
    ("pickbox_host::threads", "pickbox_cli::daemon::threads"),
    ("pickbox_mirror", "pickbox_cli::commands::mirror"),
];

/// Starts logging at this level. Does nothing if the process has a logger already.
pub fn start(level: LevelFilter) {
    let logger = env_logger::Builder::new().filter_level(level).format_timestamp_millis().build();
    if log::set_boxed_logger(Box::new(Escaping(logger))).is_ok() {
        log::set_max_level(level);
    }
}

fn shown_target(target: &str) -> Cow<'_, str> {
    for (module, shown) in TARGETS {
        if let Some(rest) = target.strip_prefix(module) {
            return format!("{shown}{rest}").into();
        }
    }
    target.into()
}

/// Escapes every message, because messages repeat text from files, clients and other nodes. Such text can then
/// neither control the terminal that shows the log, nor forge a line of it.
struct Escaping<L>(L);

impl<L: Log> Log for Escaping<L> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.0.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        let message = record.args().to_string();
        self.0.log(
            &Record::builder()
                .metadata(record.metadata().clone())
                .target(&shown_target(record.target()))
                .args(format_args!("{}", escaped(&message)))
                .build(),
        );
    }

    fn flush(&self) {
        self.0.flush();
    }
}

#[cfg(test)]
mod tests {
    use crossbeam_channel::{Sender, unbounded};

    use super::*;

    struct Lines(Sender<String>);

    impl Log for Lines {
        fn enabled(&self, _: &Metadata<'_>) -> bool {
            true
        }

        fn log(&self, record: &Record<'_>) {
            let line = format!("{} {} {}", record.level(), record.target(), record.args());
            self.0.send(line).unwrap();
        }

        fn flush(&self) {}
    }

    #[test]
    fn the_log_names_modules_as_the_releases_do() {
        for (target, shown) in [
            ("pickbox_daemon", "pickbox_cli::daemon"),
            ("pickbox_daemon::mirror_server::service", "pickbox_cli::daemon::mirrors::service"),
            ("pickbox_mirror::uplink", "pickbox_cli::commands::mirror::uplink"),
            ("audit", "audit"),
        ] {
            assert_eq!(shown_target(target), shown);
        }
    }

    #[test]
    fn a_message_is_one_escaped_line_with_its_level_and_target() {
        let (sender, lines) = unbounded();
        Escaping(Lines(sender)).log(
            &Record::builder()
                .level(log::Level::Warn)
                .target("store")
                .args(format_args!("rule=\x1b[2J\nforged\u{202e}"))
                .build(),
        );
        assert_eq!(lines.try_recv().unwrap(), "WARN store rule=\\u{1b}[2J\\u{a}forged\\u{202e}");
    }
}
