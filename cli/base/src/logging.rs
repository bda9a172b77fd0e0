//! The daemon's log on standard error.

mod repeats;

use std::borrow::Cow;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use log::{Level, LevelFilter, Log, Metadata, Record};
use pickbox_admin::advice::needs_folder;
use pickbox_support::clock;
use pickbox_support::terminal::escaped;

use self::repeats::Repeats;
use crate::installed::mark::adviser_of;
use crate::text::subject;

/// Modules with the names that the log shows for them, on which users' filters depend. The first match counts.
const TARGETS: [(&str, &str); 7] = [
    ("pickbox_daemon::mirror_server", "pickbox_cli::daemon::mirrors"),
    ("pickbox_daemon", "pickbox_cli::daemon"),
    ("pickbox_base::notify", "pickbox_cli::daemon::notify"),
    ("pickbox_base::private_directory", "pickbox_cli::daemon::state_guard"),
    ("pickbox_base::threads", "pickbox_cli::daemon::threads"),
    ("pickbox_mirror", "pickbox_cli::commands::mirror"),
    ("pickbox_checkout", "pickbox_copies"),
];

/// Starts logging at this level for the process of a folder, which becomes the [`subject`] of its other messages too.
/// A process that has a logger already keeps it.
pub fn start(level: LevelFilter, folder: &Path) {
    subject::set_folder(folder);
    let logger = env_logger::Builder::new().filter_level(level).format_timestamp_millis().build();
    if log::set_boxed_logger(Box::new(Escaping {
        logger,
        folder: folder.to_owned(),
        repeats: Mutex::default(),
    }))
    .is_ok()
    {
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
struct Escaping<L> {
    logger: L,
    /// The folder for the commands that warnings and errors advise. Other lines are records, and stay as they are.
    folder: PathBuf,
    /// The recent warnings and errors. The audit trail is never thinned.
    repeats: Mutex<Repeats>,
}

impl<L: Log> Log for Escaping<L> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.logger.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        let mut message = record.args().to_string();
        if record.level() <= Level::Warn && record.target() != "audit" {
            let mut repeats = self.repeats.lock().unwrap_or_else(PoisonError::into_inner);
            match repeats.admit(&message, clock::now()) {
                None => return,
                Some(0) => {}
                Some(count) => message = format!("{message} held_back={count}"),
            }
        }
        if record.level() <= Level::Warn && needs_folder(&message) {
            message = adviser_of(&self.folder).message(&message);
        }
        self.logger.log(
            &Record::builder()
                .metadata(record.metadata().clone())
                .target(&shown_target(record.target()))
                .args(format_args!("{}", escaped(&message)))
                .build(),
        );
    }

    fn flush(&self) {
        self.logger.flush();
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
            ("pickbox_checkout::directory", "pickbox_copies::directory"),
            ("pickbox_mirror::uplink", "pickbox_cli::commands::mirror::uplink"),
            ("audit", "audit"),
        ] {
            assert_eq!(shown_target(target), shown);
        }
    }

    #[test]
    fn a_message_is_one_escaped_line_with_its_level_and_target() {
        let (sender, lines) = unbounded();
        Escaping { logger: Lines(sender), folder: "/srv".into(), repeats: Mutex::default() }.log(
            &Record::builder()
                .level(Level::Warn)
                .target("store")
                .args(format_args!("rule=\x1b[2J\nforged\u{202e}"))
                .build(),
        );
        assert_eq!(lines.try_recv().unwrap(), "WARN store rule=\\u{1b}[2J\\u{a}forged\\u{202e}");
    }
}
