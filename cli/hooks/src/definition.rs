//! The file that defines a hook.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use pickbox_admin::path_text;
use pickbox_base::exit::CliError;
use pickbox_base::text::duration;
use pickbox_client::{keeping_links, physical};
use pickbox_types::name::RelPath;
use serde::{Deserialize, Deserializer, Serialize};

use crate::hook::HookJob;

const HEAD: &str =
    "# A hook, as `pickbox hook add` writes it. The runner notices when this file changes.\n";

/// A hook as it is stored. The keys are the flags of `pickbox hook add`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub struct HookDefinition {
    /// The top of the folder. The file of a hook for all folders has none.
    pub folder: Option<PathBuf>,
    /// Whether it runs for each folder and mirror that is set up on the host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_folders: bool,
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
    once_per_cluster: bool,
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
    /// The definition of a job in a folder, or in all folders.
    ///
    /// # Errors
    /// If the command is not UTF-8.
    pub fn new(
        folder: Option<PathBuf>,
        addr: Option<String>,
        job: &HookJob,
    ) -> Result<Self, CliError> {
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
            all_folders: folder.is_none(),
            folder,
            addr,
            on: job.path.as_ref().map(path_word),
            on_status: job.path.is_none(),
            command,
            check: job.check.clone(),
            copy_to: job.copy_to.clone(),
            one_at_a_time: job.is_one_at_a_time,
            once_per_cluster: job.is_once_per_cluster,
            null: job.is_null_separated,
            quiet_time: text(job.quiet_time),
            max_delay: text(job.max_delay),
            timeout: text(job.timeout),
        })
    }

    /// Reads a file. The error says what is wrong in it.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let definition: Self = toml::from_str(text).map_err(|error| mistake(text, &error))?;
        if definition.all_folders && (definition.folder.is_some() || definition.addr.is_some()) {
            return Err("`all-folders` cannot be combined with `folder` or `addr`".to_owned());
        }
        definition.job().map(|_| definition)
    }

    /// The top of the folder, without symlinks.
    #[must_use]
    pub fn top(&self) -> Option<PathBuf> {
        self.folder.as_deref().map(physical)
    }

    /// Whether there is a folder that both hooks run for.
    #[must_use]
    pub fn shares_folder(&self, other: &Self) -> bool {
        self.top().zip(other.top()).is_none_or(|(own, other)| own == other)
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
        let path = match (self.on.as_deref(), self.on_status, &self.folder) {
            (_, _, None) if !self.all_folders => return Err("missing field `folder`".to_owned()),
            (_, _, Some(folder)) if folder.is_relative() => {
                return Err("folder: expected an absolute path".to_owned());
            }
            (None, true, _) => None,
            (Some(text), false, Some(folder)) => {
                Some(path_in(folder, text).map_err(|why| format!("on: {why}"))?)
            }
            (_, false, None) => return Err("`all-folders` needs `on-status = true`".to_owned()),
            _ => return Err("it needs either `on` or `on-status = true`".to_owned()),
        };
        let duration = |key: &str, text: &Option<String>| {
            text.as_deref().map(duration::parse).transpose().map_err(|why| format!("{key}: {why}"))
        };
        let job = HookJob {
            path,
            command: self.command.iter().map(Into::into).collect(),
            check: self.check.clone(),
            copy_to: self.copy_to.as_ref().map(|link| link.components().collect()),
            is_one_at_a_time: self.one_at_a_time,
            is_once_per_cluster: self.once_per_cluster,
            is_null_separated: self.null,
            quiet_time: duration("quiet-time", &self.quiet_time)?,
            max_delay: duration("max-delay", &self.max_delay)?,
            timeout: duration("timeout", &self.timeout)?,
        };
        job.validate().map_err(|error| error.to_string())?;
        Ok(job)
    }
}

/// Reads a path from the top of the folder, or an absolute one that leads into it.
fn path_in(folder: &Path, text: &str) -> Result<RelPath, String> {
    let decoded = |path: &Path| {
        let plain: PathBuf = path.components().filter(|part| *part != Component::CurDir).collect();
        path_text::from_line(plain.as_os_str().as_bytes()).map_err(|error| error.to_string())
    };
    let (path, top) = (Path::new(text.trim_end_matches('/')), physical(folder));
    let Ok(from_top) = path.strip_prefix("/") else { return decoded(path) };
    if let Ok(within) = path.strip_prefix(folder).or_else(|_| path.strip_prefix(&top)) {
        return decoded(within);
    }
    // As on the command line, a slash may stand for the top of the folder.
    let from_top = decoded(from_top)?;
    let names = Path::new(OsStr::from_bytes(from_top.as_bytes()));
    if names.iter().nth(1).is_none() {
        return Ok(from_top);
    }
    match keeping_links(&top, &Path::new("/").join(names)) {
        Some(within) => Ok(within),
        None if names.iter().take(1).all(|first| folder.join(first).is_dir()) => Ok(from_top),
        None => Err(format!("{text} is not in the folder")),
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
#[must_use]
pub fn mistake(text: &str, error: &toml::de::Error) -> String {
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
    fn a_hook_covers_all_folders_only_if_its_file_says_so() {
        let read = |lines: &str| HookDefinition::parse(&format!("command = ['true']\n{lines}"));
        let job = HookJob { path: None, ..HookJob::example("") };
        let wanted = HookDefinition::new(None, None, &job).unwrap();
        assert_eq!(read("on-status = true\nall-folders = true"), Ok(wanted));
        for (lines, words) in [
            ("on-status = true", "missing field `folder`"),
            ("on = 'site'\nall-folders = true", "needs `on-status = true`"),
            ("on-status = true\nall-folders = true\nfolder = '/srv'", "cannot be combined"),
            ("on-status = true\nall-folders = true\naddr = 'unix:/a'", "cannot be combined"),
        ] {
            let error = read(lines).unwrap_err();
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
            let text = HookDefinition::new(Some("/srv".into()), None, &job).unwrap().to_text().unwrap();
            prop_assert_eq!(HookDefinition::parse(&text).unwrap().job(), Ok(job));
        }
    }
}
