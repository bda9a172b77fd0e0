//! Parses the configuration file: TOML, but only keys with plain values at the top level.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use argh::FlagInfo;
use toml::de::{DeTable, DeValue};

use super::relative_paths::is_relative;
use super::{DURATIONS, SettingType, example, name_of, type_of};
use crate::exit::CliError;
use crate::text::{suggest, text_input};

/// A longer file is no configuration.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// A setting of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Setting {
    /// The name of the flag, without its dashes.
    pub(super) name: &'static str,
    /// Its line, from 1; 0 for a variable.
    pub(super) line: usize,
    /// The same setting as words of a command line.
    pub(super) words: Vec<String>,
}

impl Setting {
    /// Its value, if that is a path which is not absolute.
    pub(super) fn relative_path(&self) -> Option<&str> {
        self.words.get(1).map(String::as_str).filter(|value| is_relative(self.name, value))
    }
}

/// An error in a file, and its line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConfigError {
    pub(super) line: usize,
    pub(super) text: String,
}

/// Reads a file that must exist.
pub(super) fn read(path: &Path) -> Result<String, CliError> {
    read_text(path)
        .map_err(CliError::local(format!("Cannot read the settings file {}", path.display())))
}

/// Reads a file if it exists.
pub(super) fn read_if_there(path: &Path) -> Result<Option<String>, CliError> {
    match read_text(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(CliError::local(format!(
            "Cannot read the settings file {} (pass --config none to run without it)",
            path.display()
        ))),
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    let length = fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if u64::try_from(length).is_ok_and(|length| length <= FILE_BYTES_MAX) {
        text_input::decode(&bytes).map_err(io::Error::other)
    } else {
        Err(io::Error::other("it is larger than 1 MiB"))
    }
}

/// The absolute path without symlinks, or the path itself if it does not exist.
pub(super) fn real(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
}

/// Whether something has this path.
pub(super) fn exists(path: &Path) -> bool {
    path.exists()
}

/// Whether a directory holds the state of a node. A directory that this user may not enter is assumed to.
#[must_use]
pub fn holds_state(state_dir: &Path) -> bool {
    let may_exist = |name: &&str| state_dir.join(name).try_exists().unwrap_or(true);
    state_dir.is_dir() && ["identity", "readmission"].iter().any(may_exist)
}

/// The settings of a file in the order of their lines, or the first error.
pub(super) fn parse(
    text: &str,
    flags: &[&'static FlagInfo<'static>],
    is_once: impl Fn(&str) -> bool,
) -> Result<Vec<Setting>, ConfigError> {
    let line_of = |at: usize| text.bytes().take(at).filter(|&byte| byte == b'\n').count() + 1;
    let table = DeTable::parse(text).map_err(|error| ConfigError {
        line: line_of(error.span().map_or(0, |span| span.start)),
        text: format!("invalid TOML: {}.", error.message().trim()),
    })?;
    let mut entries: Vec<_> = table.get_ref().iter().collect();
    entries.sort_by_key(|(key, _)| key.span().start);
    let read = |(key, value): (&toml::Spanned<_>, &toml::Spanned<DeValue<'_>>)| {
        let line = line_of(key.span().start);
        let key: &str = AsRef::as_ref(key.get_ref());
        let flag = flags.iter().find(|flag| name_of(flag) == key);
        let named = flag.ok_or_else(|| {
            unknown(key, flags.iter().copied().map(name_of).filter(|name| !is_once(name)))
        });
        let words = named.and_then(|flag| {
            let name = name_of(flag);
            if is_once(name) {
                return Err(format!(
                    "{name} is not allowed in a settings file, where it would apply to every start. Pass \
                     --{name} on the command line for one start."
                ));
            }
            words(flag, value.get_ref()).map(|words| (name, words))
        });
        match words {
            Ok((name, words)) => Ok(Setting { name, line, words }),
            Err(text) => Err(ConfigError { line, text }),
        }
    };
    entries.into_iter().map(read).collect()
}

fn unknown<'a>(key: &str, known: impl Iterator<Item = &'a str> + Clone) -> String {
    if key == "keep-owners" {
        return "there is no setting 'keep-owners': write owners = \"keep\".".to_owned();
    }
    format!("there is no setting '{}': {}", key.escape_debug(), suggest::hint(key, known))
}

/// A value as words of a command line.
fn words(flag: &'static FlagInfo<'static>, value: &DeValue<'_>) -> Result<Vec<String>, String> {
    let (name, long) = (name_of(flag), flag.long.to_owned());
    let shown = example(name);
    // The example shows whether the value is a number.
    let is_number = shown.ends_with(|char: char| char.is_ascii_digit());
    let is_duration = DURATIONS.contains(&name);
    let words = match (type_of(flag), value) {
        (SettingType::Switch, DeValue::Boolean(true)) => Some(vec![long]),
        (SettingType::Switch, DeValue::Boolean(false)) => Some(Vec::new()),
        (SettingType::Value, DeValue::String(text)) if !is_number => {
            Some(vec![long, text.to_string()])
        }
        (SettingType::Value, DeValue::Integer(number)) if is_number || is_duration => {
            Some(vec![long, number.to_string()])
        }
        (SettingType::List, DeValue::Array(items)) => items
            .iter()
            .map(|item| item.get_ref().as_str().map(|text| [long.clone(), text.to_owned()]))
            .collect::<Option<Vec<_>>>()
            .map(|pairs| pairs.into_iter().flatten().collect()),
        _ => None,
    };
    words.ok_or_else(|| {
        format!("{name} cannot be a value of type {}. Example: {shown}", value.type_str())
    })
}
