//! Settings from environment variables: `PICKBOX_ADMIN_PORT=9001` is `--admin-port 9001`.

use std::collections::BTreeMap;
use std::ffi::OsString;

use argh::FlagInfo;

use super::file::Setting;
use super::{ONCE, SettingType, flags, name_of, parse_error, type_of};
use crate::exit::CliError;
use crate::text::suggest;

const PREFIX: &str = "PICKBOX_";
/// Names the settings file, as `--config` does.
const CONFIG: &str = "PICKBOX_CONFIG";
/// Variables with another meaning: those of hooks, of locks and of the service. No setting may have such a name.
pub(super) const OTHER_USES: [&str; 12] = [
    "PICKBOX_EVENTS",
    "PICKBOX_FLAGS",
    "PICKBOX_FOLDER",
    "PICKBOX_HOOK",
    "PICKBOX_HOOKS",
    "PICKBOX_INDEX",
    "PICKBOX_LOCK",
    "PICKBOX_NODE",
    "PICKBOX_PREVIOUS_VERDICT",
    "PICKBOX_ROLLBACK",
    "PICKBOX_TREE",
    "PICKBOX_VERDICT",
];

/// The variables of a process that may be settings.
#[derive(Clone, Debug, Default)]
pub struct Variables(BTreeMap<String, OsString>);

impl Variables {
    /// Reads the environment.
    #[must_use]
    pub fn of_this_process() -> Self {
        Self::of(std::env::vars_os())
    }

    /// An empty variable counts as not set, because that is what templates make of a missing value.
    pub fn of(all: impl IntoIterator<Item = (OsString, OsString)>) -> Self {
        let ours = |(name, value): (OsString, OsString)| {
            let name = name.into_string().ok().filter(|name| name.starts_with(PREFIX))?;
            // Kubernetes and Docker's links set PICKBOX_PORT=tcp://IP:PORT for a service called pickbox.
            let is_link = name == "PICKBOX_PORT" && value.as_encoded_bytes().starts_with(b"tcp://");
            (!value.is_empty() && !is_link).then_some((name, value))
        };
        Self(all.into_iter().filter_map(ours).collect())
    }

    /// The names of all variables that a daemon takes for settings.
    pub fn names() -> impl Iterator<Item = String> {
        flags().into_iter().map(|flag| variable_of(name_of(flag))).chain([CONFIG.to_owned()])
    }

    /// The settings file that the variables name.
    ///
    /// # Errors
    /// If the value is not valid.
    pub fn config(&self) -> Result<Option<&str>, CliError> {
        self.text(CONFIG)
    }

    /// The settings, each checked alone.
    pub(super) fn settings(&self) -> Result<Vec<Setting>, CliError> {
        let mut settings = Vec::new();
        for flag in flags() {
            let (name, variable) = (name_of(flag), variable_of(name_of(flag)));
            let Some(value) = self.text(&variable)? else { continue };
            if ONCE.contains(&name) {
                return Err(CliError::Usage(format!(
                    "{variable} is not allowed, because a variable would apply to every start. Pass --{name} \
                     on the command line for one start."
                )));
            }
            let checked =
                words(flag, value).and_then(|words| parse_error(&words).map_or(Ok(words), Err));
            let words = checked.map_err(|why| {
                CliError::Usage(format!(
                    "{variable} cannot be '{}' ({why}). `pickboxd --help` describes --{name}.",
                    value.escape_debug()
                ))
            })?;
            settings.push(Setting { name, line: 0, words });
        }
        Ok(settings)
    }

    /// A warning for each variable that looks like a misspelt setting. Others may belong to anybody.
    pub(super) fn slips(&self) -> Vec<String> {
        let known: Vec<String> = Self::names().collect();
        let slip = |name: &String| {
            let settings = known.iter().filter_map(|known| known.strip_prefix(PREFIX));
            let meant = suggest::similar(name.strip_prefix(PREFIX)?, settings)?;
            Some(format!(
                "{} is no setting, and is ignored: did you mean {PREFIX}{meant}?",
                name.escape_debug()
            ))
        };
        let is_unknown =
            |name: &&String| !known.contains(name) && !OTHER_USES.contains(&name.as_str());
        self.0.keys().filter(is_unknown).filter_map(slip).collect()
    }

    fn text(&self, name: &str) -> Result<Option<&str>, CliError> {
        let not_text =
            || CliError::Usage(format!("{name} is not valid UTF-8. Set it to plain text."));
        self.0.get(name).map(|value| value.to_str().ok_or_else(not_text)).transpose()
    }
}

/// The variable of a setting.
pub(super) fn variable_of(setting: &str) -> String {
    format!("{PREFIX}{}", setting.to_ascii_uppercase().replace('-', "_"))
}

/// A value as words of a command line, or what was expected instead.
fn words(flag: &FlagInfo<'_>, value: &str) -> Result<Vec<String>, String> {
    let long = || flag.long.to_owned();
    match type_of(flag) {
        SettingType::Switch => match value.to_ascii_lowercase().as_str() {
            "true" | "yes" | "1" => Ok(vec![long()]),
            "false" | "no" | "0" => Ok(Vec::new()),
            _ => Err("expected true or false".to_owned()),
        },
        SettingType::Value => Ok(vec![long(), value.to_owned()]),
        SettingType::List => {
            Ok(items(value)?.into_iter().flat_map(|item| [long(), item]).collect())
        }
    }
}

/// The items of a list: separated by commas, or an array as in the file, whose items may contain commas. A bracket
/// alone does not start an array, because IPv6 addresses and patterns begin with one too.
fn items(value: &str) -> Result<Vec<String>, String> {
    let inside = value.trim().strip_prefix('[').map(str::trim_start);
    if !inside.is_some_and(|inside| inside.starts_with(['"', '\'', ']'])) {
        let items = value.split(',').map(str::trim).filter(|item| !item.is_empty());
        return Ok(items.map(str::to_owned).collect());
    }
    let array = toml::de::DeValue::parse(value.trim()).ok();
    let items = array.as_ref().and_then(|array| array.get_ref().as_array());
    let texts = items.and_then(|items| {
        items.iter().map(|item| item.get_ref().as_str().map(str::to_owned)).collect()
    });
    texts.ok_or_else(|| r#"expected a list such as a,b or ["a", "b"]"#.to_owned())
}
