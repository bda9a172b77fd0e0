//! The file that defines a hook.

use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use pickbox_admin::path_text;
use pickbox_client::physical;
use pickbox_host::exit::CliError;
use pickbox_host::text::duration;
use pickbox_store::name::RelPath;
use serde::{Deserialize, Deserializer, Serialize};

use crate::hook::HookJob;

const HEAD: &str =
    "# A hook, as `pickbox hook add` writes it. The runner notices when this file changes.\n";

/// A hook as it is stored. The keys are the flags of `pickbox hook add`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct HookDefinition {
    /// The top of the folder.
    pub folder: PathBuf,
    /// The admin address of its daemon, if the folder has no settings in /etc/pickbox.
    pub(super) addr: Option<String>,
    /// The path from the top of the folder, with the escapes of the protocol.
    on: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    on_status: bool,
    command: Vec<String>,
    check: Option<String>,
    copy_to: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    one_at_a_time: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    null: bool,
    #[serde(default, deserialize_with = "duration_text")]
    quiet_time: Option<String>,
    #[serde(default, deserialize_with = "duration_text")]
    max_delay: Option<String>,
    #[serde(default, deserialize_with = "duration_text")]
    timeout: Option<String>,
}

impl HookDefinition {
    /// The definition of a job in a folder.
    ///
    /// # Errors
    /// If the command is not UTF-8.
    pub fn new(folder: PathBuf, addr: Option<String>, job: &HookJob) -> Result<Self, CliError> {
        let command = job.command.iter().map(|word| word.to_str().map(str::to_owned));
        let command = command.collect::<Option<_>>().ok_or_else(|| {
            CliError::Usage(
                "The command of a hook must be valid UTF-8. Put it into a script.".to_owned(),
            )
        })?;
        let text = |duration: Option<Duration>| {
            duration.map(|it| match it.subsec_millis() {
                0 => format!("{}s", it.as_secs()),
                _ => format!("{}ms", it.as_millis()),
            })
        };
        Ok(Self {
            folder,
            addr,
            on: job.path.as_ref().map(path_word),
            on_status: job.path.is_none(),
            command,
            check: job.check.clone(),
            copy_to: job.copy_to.clone(),
            one_at_a_time: job.is_one_at_a_time,
            null: job.is_null_separated,
            quiet_time: text(job.quiet_time),
            max_delay: text(job.max_delay),
            timeout: text(job.timeout),
        })
    }

    /// Reads a file. The error says what is wrong in it.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let definition: Self = toml::from_str(text).map_err(|error| mistake(text, &error))?;
        definition.job().map(|_| definition)
    }

    pub(super) fn to_text(&self) -> Result<String, CliError> {
        let text = toml::to_string(self).map_err(|error| {
            CliError::Usage(format!("The hook cannot be stored: {error}. Choose another path."))
        })?;
        Ok(format!("{HEAD}{text}"))
    }

    /// The job that it defines.
    ///
    /// # Errors
    /// With the reason, if a setting is not valid.
    pub fn job(&self) -> Result<HookJob, String> {
        let path = match (self.on.as_deref(), self.on_status) {
            (None, true) => None,
            (Some(text), false) => Some(self.path_of(text).map_err(|why| format!("on: {why}"))?),
            _ => return Err("it needs either `on` or `on-status = true`".to_owned()),
        };
        if self.folder.is_relative() {
            return Err("folder: expected an absolute path".to_owned());
        }
        let duration = |key: &str, text: &Option<String>| {
            text.as_deref().map(duration::parse).transpose().map_err(|why| format!("{key}: {why}"))
        };
        let job = HookJob {
            path,
            command: self.command.iter().map(Into::into).collect(),
            check: self.check.clone(),
            copy_to: self.copy_to.as_ref().map(|link| link.components().collect()),
            is_one_at_a_time: self.one_at_a_time,
            is_null_separated: self.null,
            quiet_time: duration("quiet-time", &self.quiet_time)?,
            max_delay: duration("max-delay", &self.max_delay)?,
            timeout: duration("timeout", &self.timeout)?,
        };
        job.validate().map_err(|error| error.to_string())?;
        Ok(job)
    }

    /// Reads a path from the top of the folder, or an absolute one in it.
    fn path_of(&self, text: &str) -> Result<RelPath, String> {
        let mut path = Path::new(text.trim_end_matches('/'));
        if path.is_absolute() {
            let within = path
                .strip_prefix(&self.folder)
                .or_else(|_| path.strip_prefix(physical(&self.folder)));
            // As on the command line, a slash may stand for the top of the folder.
            let from_top = path.strip_prefix("/").unwrap_or(path);
            let is_from_top = from_top.iter().nth(1).is_none()
                || from_top.iter().take(1).all(|top| self.folder.join(top).is_dir());
            path = within
                .or_else(|error| is_from_top.then_some(from_top).ok_or(error))
                .map_err(|_| format!("{text} is not in the folder"))?;
        }
        let plain: PathBuf = path.components().filter(|part| *part != Component::CurDir).collect();
        path_text::from_line(plain.as_os_str().as_bytes()).map_err(|error| error.to_string())
    }
}

/// A duration may be written as a number of seconds, as on the command line. It is parsed with the rest of the job.
fn duration_text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(Some(match toml::Value::deserialize(from)? {
        toml::Value::String(text) => text,
        other => other.to_string(),
    }))
}

/// The error in one line. It does not quote the line, which may have a password: other hosts show the error too.
fn mistake(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().filter(|span| span.end > 0).and_then(|span| text.get(..span.start));
    let line = before.map(|before| format!("line {}: ", before.matches('\n').count() + 1));
    line.unwrap_or_default() + error.message()
}

/// The string that a file gives to a key, whatever is wrong in its other lines.
pub(super) fn salvage(text: &str, key: &str) -> Option<String> {
    text.lines()
        .find_map(|line| Some(line.parse::<toml::Table>().ok()?.get(key)?.as_str()?.to_owned()))
}

/// A path as users write it.
#[must_use]
pub fn path_word(path: &RelPath) -> String {
    if path.is_root() { ".".to_owned() } else { path.to_string() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SMALLEST: &str = "folder = '/srv/www'\non = 'site/'\ncommand = ['true']\n";

    #[test]
    fn a_file_from_any_editor_is_read_and_a_mistake_is_named() {
        for text in [SMALLEST.to_owned(), format!("\u{feff}{}", SMALLEST.replace('\n', "\r\n"))] {
            assert_eq!(HookDefinition::parse(&text).unwrap().job(), Ok(HookJob::example("site")));
        }
        for (line, words) in [
            ("chek = 'x'", "line 4: unknown field `chek`"),
            ("timeout = -1", "timeout: expected a duration"),
            ("on-status = true", "either"),
            ("timeout = 'soon'", "timeout: expected a duration"),
            ("copy-to = 'live'", "absolute path"),
        ] {
            let error = HookDefinition::parse(&format!("{SMALLEST}{line}")).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn values_may_be_written_as_on_the_command_line() {
        let (timeout, quiet_time) =
            (Some(Duration::from_mins(1)), Some(Duration::from_millis(500)));
        let wanted = HookJob { quiet_time, timeout, ..HookJob::example("site") };
        let read = |on| {
            let text = SMALLEST.replace("site/", on) + "timeout = 60\nquiet-time = 0.5";
            HookDefinition::parse(&text)?.job()
        };
        for on in ["./site", "/site", "/srv/www/site/", "site/."] {
            assert_eq!(read(on), Ok(wanted.clone()), "{on}");
        }
        for on in ["/srv/www2/site", "/srv/www/../site", "../site"] {
            assert!(read(on).unwrap_err().starts_with("on: "), "{on}");
        }
    }

    proptest! {
        #[test]
        fn the_folder_is_found_among_any_other_lines(before in ".*", after in "(?s).*") {
            let text = format!("{before}\n{SMALLEST}{after}");
            let _ = HookDefinition::parse(&text);
            prop_assert_eq!(salvage(&text, "folder"), Some("/srv/www".to_owned()));
        }

        #[test]
        fn a_job_is_read_as_it_was_written(
            path in prop::collection::vec(1_u8.., 0..12),
            word in ".+",
            quiet_ms in 0_u64..100_000,
        ) {
            let job = HookJob {
                path: RelPath::new(path).ok(),
                command: vec![word.into()],
                quiet_time: Some(Duration::from_millis(quiet_ms)),
                ..HookJob::example("")
            };
            let text = HookDefinition::new("/srv".into(), None, &job).unwrap().to_text().unwrap();
            prop_assert_eq!(HookDefinition::parse(&text).unwrap().job(), Ok(job));
        }
    }
}
