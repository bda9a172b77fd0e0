//! What a hook does, and when.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use pickbox_admin::client::Target;
use pickbox_base::exit::CliError;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;

const QUIET_TIME: Duration = Duration::from_secs(1);
/// An election or the restart of a daemon is over sooner, and needs nobody's attention.
const STATUS_QUIET_TIME: Duration = Duration::from_secs(5);
/// A short outage of the network is over sooner, and so is the catching up after it.
const SHARED_QUIET_TIME: Duration = Duration::from_mins(1);
const MAX_DELAY: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_mins(5);
/// The limit of all three settings.
const DURATION_MAX: Duration = Duration::from_hours(7 * 24);
const RETRY_MAX: Duration = Duration::from_mins(5);

/// A hook that is ready to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    /// Its name in the status.
    pub name: String,
    /// The daemon of its folder.
    pub target: Target,
    /// The top of the folder, if that is on this host.
    pub folder: Option<PathBuf>,
    /// What it does.
    pub job: HookJob,
    /// The process that runs it.
    pub host: HookHost,
}

/// The process that runs a hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookHost {
    /// `pickbox hook serve`. Commands run in `/`, and their output goes to the hook's log.
    Service,
    /// `pickbox run`. Commands get its working directory and its output.
    Foreground,
}

/// The settings of a hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookJob {
    /// The path that it follows; `None` if it follows the status of the cluster.
    pub path: Option<RelPath>,
    /// The program and its arguments.
    pub command: Vec<OsString>,
    /// A line for `sh -c`.
    pub check: Option<String>,
    /// An absolute path.
    pub copy_to: Option<PathBuf>,
    /// Whether the hosts take turns.
    pub is_one_at_a_time: bool,
    /// Whether one host sends each alert for all.
    pub is_once_per_cluster: bool,
    /// Whether the paths on standard input end in a zero byte.
    pub is_null_separated: bool,
    /// The value of `--quiet-time`.
    pub quiet_time: Option<Duration>,
    /// The value of `--max-delay`.
    pub max_delay: Option<Duration>,
    /// The value of `--timeout`.
    pub timeout: Option<Duration>,
}

impl HookJob {
    /// How long nothing must change before a run.
    pub(super) fn quiet_time(&self) -> Duration {
        self.quiet_time.unwrap_or(match self.path {
            Some(_) => QUIET_TIME,
            None if self.is_once_per_cluster => SHARED_QUIET_TIME,
            None => STATUS_QUIET_TIME,
        })
    }

    /// How long changes that never pause can put off a run.
    pub(super) fn max_delay(&self) -> Duration {
        self.max_delay.unwrap_or_else(|| MAX_DELAY.max(self.quiet_time() * 2))
    }

    /// How long the check and the command may each take.
    pub(super) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT)
    }

    /// Refuses settings that make no sense together.
    ///
    /// # Errors
    /// With a message that names the flags.
    pub fn validate(&self) -> Result<(), CliError> {
        let is_too_long = [self.quiet_time, self.max_delay, self.timeout]
            .into_iter()
            .flatten()
            .any(|duration| duration > DURATION_MAX);
        let needs_path = self.check.is_some()
            || self.copy_to.is_some()
            || self.max_delay.is_some()
            || self.is_one_at_a_time
            || self.is_null_separated;
        let mistake = if self.command.first().is_none_or(|program| program.is_empty()) {
            "The command to run is missing. Put it at the end, after --."
        } else if self.path.is_none() && needs_path {
            "--check, --copy-to, --max-delay, --null and --one-at-a-time need --on PATH, not --on-status."
        } else if self.path.is_some() && self.is_once_per_cluster {
            "--once-per-cluster needs --on-status. To run a job on one host after a change, use `pickbox once` in the command."
        } else if self.check.as_ref().is_some_and(|check| check.trim().is_empty()) {
            "--check is empty, so every tree would pass. Pass a command, or leave the flag out."
        } else if self
            .copy_to
            .as_ref()
            .is_some_and(|it| it.is_relative() || it.file_name().is_none())
        {
            "--copy-to needs the absolute path of the link to create, such as /etc/nginx/live."
        } else if is_too_long {
            "--quiet-time, --max-delay and --timeout can be at most 7 days."
        } else if self.timeout().is_zero() {
            "--timeout must be longer than zero."
        } else if self.max_delay() < self.quiet_time() {
            "--max-delay must be at least as long as --quiet-time."
        } else {
            return Ok(());
        };
        Err(CliError::Usage(mistake.to_owned()))
    }

    /// A hash of what the hook does. After that has changed, earlier runs do not count.
    pub fn fingerprint(&self) -> String {
        let path = self.path.as_ref().map(RelPath::as_bytes);
        let check = self.check.as_ref().map(String::as_bytes);
        let link = self.copy_to.as_ref().map(|link| link.as_os_str().as_encoded_bytes());
        let settings = [path, check, link].map(Option::unwrap_or_default);
        short_hash(settings.into_iter().chain(self.command.iter().map(|it| it.as_encoded_bytes())))
    }
}

/// Twelve hex digits that stand for a list of words.
pub fn short_hash<'a>(words: impl IntoIterator<Item = &'a [u8]>) -> String {
    let joined = words.into_iter().collect::<Vec<_>>().join(&0);
    ContentId::of(&joined).to_string().chars().take(12).collect()
}

/// The pause after so many failures in a row: 1, 2, 4 ... seconds.
pub(super) fn backoff(failures: u64) -> Duration {
    Duration::from_secs(1 << failures.saturating_sub(1).min(16)).min(RETRY_MAX)
}

#[cfg(test)]
impl HookJob {
    /// A job with all defaults.
    pub(super) fn example(path: &str) -> Self {
        Self {
            path: Some(RelPath::new(path).unwrap()),
            command: vec!["true".into()],
            check: None,
            copy_to: None,
            is_one_at_a_time: false,
            is_once_per_cluster: false,
            is_null_separated: false,
            quiet_time: None,
            max_delay: None,
            timeout: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_make_no_sense_are_refused() {
        let job = || HookJob::example("site");
        let minute = Some(Duration::from_mins(1));
        HookJob { quiet_time: minute, ..job() }.validate().unwrap();
        for (job, words) in [
            (HookJob { command: Vec::new(), ..job() }, "after --"),
            (HookJob { path: None, is_one_at_a_time: true, ..job() }, "need --on PATH"),
            (HookJob { is_once_per_cluster: true, ..job() }, "needs --on-status"),
            (HookJob { check: Some(" ".into()), ..job() }, "is empty"),
            (HookJob { copy_to: Some("/".into()), ..job() }, "link to create"),
            (HookJob { quiet_time: Some(Duration::MAX), ..job() }, "7 days"),
            (HookJob { timeout: Some(Duration::ZERO), ..job() }, "than zero"),
            (HookJob { quiet_time: minute, max_delay: Some(QUIET_TIME), ..job() }, "at least"),
        ] {
            let text = job.validate().unwrap_err().to_string();
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn pauses_double_up_to_five_minutes() {
        assert_eq!(
            [1, 2, 3, 9, 10, u64::MAX].map(|n| backoff(n).as_secs()),
            [1, 2, 4, 256, 300, 300]
        );
    }
}
