//! The configuration file of a daemon. Every flag of the command line can stand in it, under the same name.
//!
//! The settings of the file and of the environment become words of a command line, unless the same flag was given
//! there; a variable overrides the file. All words are then parsed and checked together, so there is one set of
//! names, rules and messages. The sources are remembered only to tell where a value comes from.

mod file;
mod in_force;
mod relative_paths;
mod variables;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FlagInfo, FlagInfoKind, FromArgs, Optionality};

use crate::exit::CliError;
use crate::settings::options::{DaemonArguments, DaemonOptions, not_host_port};
use crate::text::text_input;
use file::{ConfigError, Setting};
use relative_paths::{FoundNode, PathBase, Tilde};
use variables::variable_of;

pub use file::holds_state;
pub use variables::Variables;

/// Read if it exists and no other file is named.
pub(crate) const FILE_DEFAULT: &str = "/etc/pickbox/pickbox.toml";
/// The directory of the settings of services.
pub const SETTINGS_DIR: &str = "/etc/pickbox";
/// The working directory of a service of systemd.
const SERVICE_DIR: &str = "/";
/// The value of `--config` for no file.
const NO_FILE: &str = "none";
/// The file that is shipped, with an example of every setting.
const SHIPPED: &str = include_str!("../../../../packaging/pickbox.toml");

/// Flags for a single start: in a file they would hold for every one.
const ONCE: [&str; 4] = ["rejoin", "accept-folder", "merge", "discard-local"];
/// Flags about the configuration itself, flags that end the program, and other spellings of a setting.
const NO_SETTINGS: [&str; 5] = ["config", "check-config", "help", "version", "keep-owners"];
/// Settings that take a number of seconds, or a text with units.
const DURATIONS: [&str; 3] = ["scan-interval", "scrub-interval", "mirror-timeout"];
/// The first of each, also overrides the others in a weaker source.
const RIVALS: [(&str, &[&str]); 4] = [
    ("keep-owners", &["owners"]),
    ("bootstrap", &["join", "token-file"]),
    ("join", &["bootstrap"]),
    ("token-file", &["bootstrap"]),
];

/// A daemon's settings, from its command line and its file.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// The settings of the file that are in force, by name.
    from_file: BTreeMap<&'static str, Setting>,
    /// The settings of the environment that are in force, by name.
    from_variables: BTreeMap<&'static str, Setting>,
    /// What the user should know about variables that are ignored.
    variable_warnings: Vec<String>,
    /// The names of the flags on the command line.
    said: Vec<&'static str>,
    /// The name of the file; `None` if none was read.
    file: Option<String>,
    /// The words of the command line.
    command_line: Vec<String>,
    /// What the user should know about the relative paths of the file.
    path_warning: Option<String>,
}

impl Configuration {
    /// Combines these words with the file: that of `--config`, which is `named`, or the default one.
    ///
    /// # Errors
    /// With [`CliError::Usage`] about the file, and with [`CliError::Local`] if it cannot be read.
    pub fn read(words: &[String], named: Option<&str>) -> Result<Self, CliError> {
        Self::read_with(words, named, &Variables::default())
    }

    /// The same for a daemon that has these variables.
    ///
    /// # Errors
    /// As [`Self::read`], and with [`CliError::Usage`] about a variable.
    pub fn read_with(
        words: &[String],
        named: Option<&str>,
        variables: &Variables,
    ) -> Result<Self, CliError> {
        let (file, text) = match named.or(variables.config()?) {
            Some(NO_FILE) => (None, String::new()),
            Some(path) => (Some(path.to_owned()), file::read(Path::new(path))?),
            None => file::read_if_there(Path::new(FILE_DEFAULT))?
                .map_or((None, String::new()), |text| (Some(FILE_DEFAULT.to_owned()), text)),
        };
        Self::of_text_in(Path::new("."), (words, variables), file, &text)
    }

    /// Reads the file as its service does, whatever the working directory of this program is.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn read_as_service(words: &[String], path: &Path) -> Result<Self, CliError> {
        let name = Some(path.display().to_string());
        Self::of_text_in(
            Path::new(SERVICE_DIR),
            (words, &Variables::default()),
            name,
            &file::read(path)?,
        )
    }

    fn of_text(words: &[String], file: Option<String>, text: &str) -> Result<Self, CliError> {
        Self::of_text_in(Path::new("."), (words, &Variables::default()), file, text)
    }

    /// `here` is the working directory of the daemon.
    fn of_text_in(
        here: &Path,
        (words, variables): (&[String], &Variables),
        file: Option<String>,
        text: &str,
    ) -> Result<Self, CliError> {
        let shown = file.as_deref().unwrap_or(NO_FILE);
        let settings = parse(&text_input::tidy(text))
            .map_err(|flaw| CliError::Usage(format!("{shown}:{}: {}", flaw.line, flaw.text)))?;
        let said = said(words);
        let from_variables = not_overridden(variables.settings()?, &said, &said);
        let named: Vec<&str> = from_variables.keys().chain(&said).copied().collect();
        // `PICKBOX_BOOTSTRAP=false` has no rivals.
        let is_on = |name: &&str| from_variables.get(name).is_none_or(|it| !it.words.is_empty());
        let active: Vec<&str> = named.iter().copied().filter(is_on).collect();
        let combined = Self {
            from_file: not_overridden(settings, &named, &active),
            from_variables,
            variable_warnings: variables.slips(),
            said,
            file,
            command_line: words.to_vec(),
            path_warning: None,
        };
        combined.resolve_paths(here)
    }

    /// All settings as one command line.
    fn words(&self) -> impl Iterator<Item = &str> {
        let settings = self.from_file.values().chain(self.from_variables.values());
        settings.flat_map(|setting| &setting.words).chain(&self.command_line).map(String::as_str)
    }

    fn arguments(&self, command: &[&str]) -> Result<DaemonArguments, CliError> {
        let words: Vec<&str> = self.words().collect();
        DaemonArguments::from_args(command, &words).map_err(|early| CliError::Usage(early.output))
    }

    /// Checks all settings together. `command` is the command that the words were given to.
    ///
    /// # Errors
    /// With [`CliError::Usage`], which names the line if a setting of the file is wrong.
    pub fn check(&self, command: &[&str]) -> Result<DaemonOptions, CliError> {
        let options = self.arguments(command).and_then(DaemonArguments::check);
        let options = options.and_then(|options| match options.start_mode.invalid_address() {
            // A node with state has always ignored `--join`, and must keep starting.
            Some(name) if options.rejoin || !holds_state(&options.state_dir) => {
                Err(not_host_port("--join", name))
            }
            _ => Ok(options),
        });
        options.map_err(|error| self.locate(error))
    }

    /// Settings that work for now, but should be changed.
    #[must_use]
    pub fn warnings(&self, options: &DaemonOptions) -> Vec<String> {
        let join = options.start_mode.invalid_address().map(|name| {
            let error = self.locate(not_host_port("--join", name));
            format!("{error} This host has already joined, so the daemon starts anyway.")
        });
        self.path_warning.iter().chain(&self.variable_warnings).cloned().chain(join).collect()
    }

    /// The settings of the file whose paths are not absolute, each with its path.
    fn relative(&self) -> impl Iterator<Item = (&Setting, &str)> {
        self.from_file.values().filter_map(|setting| Some((setting, setting.relative_path()?)))
    }

    /// Makes the relative paths of the file lead to the node's state: see [`relative_paths`].
    ///
    /// Without any state they are accepted only in the directory of the file. Elsewhere a new, empty node might
    /// start although the real one exists somewhere.
    fn resolve_paths(self, here: &Path) -> Result<Self, CliError> {
        let (Some(file), Some((first, _))) = (&self.file, self.relative().next()) else {
            return Ok(self);
        };
        let whole = std::path::absolute(file).unwrap_or_else(|_| file.into());
        let (here, beside) = (file::real(here), file::real(whole.parent().unwrap_or(&whole)));
        let is_installed = beside == file::real(Path::new(SETTINGS_DIR));
        let service = is_installed.then(|| PathBuf::from(SERVICE_DIR));
        let directories: Vec<PathBuf> =
            [Some(here.clone()), service, Some(beside.clone())].into_iter().flatten().collect();
        let bases = PathBase::all(&directories).into_iter();
        let found: Vec<FoundNode> = bases.filter_map(|base| self.node_at(base)).collect();
        let ambiguous = self.relative().find(|(_, path)| here != beside && !path.starts_with('~'));
        let Some((node, other)) = relative_paths::choose(&found) else {
            let Some((Setting { name, line, .. }, path)) = ambiguous else { return Ok(self) };
            return Err(CliError::Usage(format!(
                "{file}:{line}: {name} '{}' is a relative path, so its meaning depends on the working directory, \
                 and no existing node was found with it. Write an absolute path, such as {} or {}.",
                path.escape_debug(),
                here.join(path).display(),
                beside.join(path).display()
            )));
        };
        let is_usual = node.base.directory == here && node.base.tilde == Tilde::Home;
        let warning = (ambiguous.is_some() || other.is_some() || !is_usual).then(|| {
            let absolute = self.relative().map(|(setting, path)| {
                format!("{} = {}", setting.name, toml::Value::from(node.base.resolve(path)))
            });
            let other = other.map(|other| {
                format!(" They could also mean the node with the state {}, which is not used.", other.display())
            });
            format!(
                "{file}:{}: this file has relative paths. Using the node whose state is in {}.{} Write absolute \
                 paths: {}",
                first.line,
                node.state_dir.display(),
                other.unwrap_or_default(),
                absolute.collect::<Vec<_>>().join(", ")
            )
        });
        // The name of the working directory may not be UTF-8, so paths that start there stay relative.
        let stays = is_usual && here == file::real(Path::new("."));
        let resolved = if stays { self.clone() } else { self.with_base(&node.base) };
        Ok(Self { path_warning: warning, ..resolved })
    }

    /// The same settings, with the relative paths of the file starting at this base.
    fn with_base(&self, base: &PathBase) -> Self {
        let mut resolved = self.clone();
        for setting in resolved.from_file.values_mut() {
            if let Some(path) = setting.relative_path().map(|path| base.resolve(path)) {
                setting.words.splice(1.., [path]);
            }
        }
        resolved
    }

    /// The existing node that the settings describe if their relative paths start at this base.
    fn node_at(&self, base: PathBase) -> Option<FoundNode> {
        let arguments = self.with_base(&base).arguments(&["pickboxd"]).ok()?;
        let (folder, state_dir) = arguments.directories().ok()?;
        let paths = self
            .relative()
            .filter_map(|(_, path)| text_input::path(Path::new(&base.resolve(path))).ok());
        let existing =
            |path: PathBuf| path.ancestors().take(2).filter(|it| file::exists(it)).count();
        let existing_paths = paths.map(existing).sum();
        holds_state(&state_dir).then(|| FoundNode {
            base,
            state_dir: file::real(&state_dir),
            has_folder: file::exists(&folder),
            existing_paths,
        })
    }

    /// Whether the file, a variable or the command line sets this.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.from_file.contains_key(name)
            || self.from_variables.contains_key(name)
            || self.said.contains(&name)
    }

    /// The words that start a daemon with the same settings, whatever the file says by then.
    #[must_use]
    pub fn words_again(&self) -> Vec<String> {
        let mut words = vec!["--config".to_owned(), NO_FILE.to_owned()];
        let mut rest = self.words();
        while let Some(word) = rest.next() {
            if word == "--config" {
                rest.next();
            } else {
                words.push(word.to_owned());
            }
        }
        words
    }

    /// Adds the line to an error about a setting of the file, and names the setting as the file or the
    /// environment does.
    fn locate(&self, error: CliError) -> CliError {
        let CliError::Usage(text) = &error else { return error };
        let text = self.with_variables(text);
        let flags = text.split("--").skip(1).filter_map(|rest| {
            let end = rest.find(|char: char| !(char.is_ascii_lowercase() || char == '-'));
            self.from_file.get(end.map_or(rest, |end| rest.split_at(end).0))
        });
        let Some(setting) = flags.into_iter().next() else { return CliError::Usage(text) };
        let file = self.file.as_deref().unwrap_or(NO_FILE);
        let plain = |text: String, name: &&str| text.replace(&format!("--{name}"), name);
        let text = self.from_file.keys().fold(text.clone(), plain);
        CliError::Usage(format!("{file}:{}: {text}", setting.line))
    }

    /// The text, with the variable in place of each flag that a variable has set.
    fn with_variables(&self, text: &str) -> String {
        let mut parts = text.split("--");
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |text, part| {
            let end = part.find(|char: char| !(char.is_ascii_lowercase() || char == '-'));
            let (name, rest) = part.split_at(end.unwrap_or(part.len()));
            if self.from_variables.contains_key(name) {
                text + &variable_of(name) + rest
            } else {
                text + "--" + part
            }
        })
    }

    /// The settings in force as a configuration file, and where each value came from.
    #[must_use]
    pub fn report(&self, options: &DaemonOptions) -> String {
        in_force::report(options, |name| self.origin(name))
    }

    fn origin(&self, name: &str) -> String {
        match (self.from_file.get(name), &self.file) {
            (Some(setting), Some(file)) => format!("{file}:{}", setting.line),
            _ if self.from_variables.contains_key(name) => variable_of(name),
            _ if self.said.contains(&name) => format!("--{name}"),
            _ if name == "owners" && self.said.contains(&"keep-owners") => {
                "--keep-owners".to_owned()
            }
            _ => "default".to_owned(),
        }
    }
}

/// The settings that a stronger source leaves in force. It sets those that are `named`, and turns on the `active`.
fn not_overridden(
    settings: Vec<Setting>,
    named: &[&str],
    active: &[&str],
) -> BTreeMap<&'static str, Setting> {
    let is_overridden = |name: &str| {
        named.contains(&name)
            || RIVALS.iter().any(|(one, rivals)| active.contains(one) && rivals.contains(&name))
    };
    let left = settings.into_iter().filter(|setting| !is_overridden(setting.name));
    left.map(|setting| (setting.name, setting)).collect()
}

/// Parses a configuration. Returns the settings, or the first error.
fn parse(text: &str) -> Result<Vec<Setting>, ConfigError> {
    let settings = file::parse(text, &flags(), |name| ONCE.contains(&name))?;
    for setting in &settings {
        check_alone(setting)?;
    }
    Ok(settings)
}

/// Checks the name and the value of each setting in a text, but not how they go together.
///
/// # Errors
/// With the first mistake.
pub fn check_values(text: &str) -> Result<(), String> {
    parse(text).map(drop).map_err(|flaw| flaw.text)
}

/// What `--port 1 --check-config` prints for a file with this text, or the error message: for fuzzing.
///
/// # Errors
/// With the error message.
pub fn probe(text: &str) -> Result<String, CliError> {
    let words = ["--port", "1"].map(str::to_owned);
    let configuration = Configuration::of_text(&words, Some("config".to_owned()), text)?;
    configuration.check(&["pickboxd"]).map(|options| configuration.report(&options))
}

/// Every setting with its description and an example, for the manual.
pub fn settings() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    let known = flags().into_iter().filter(|flag| !ONCE.contains(&name_of(flag)));
    known.map(|flag| (name_of(flag), flag.description, example(name_of(flag))))
}

/// Checks whether a value can be parsed. Combinations are checked later.
fn check_alone(setting: &Setting) -> Result<(), ConfigError> {
    parse_error(&setting.words).map_or(Ok(()), Err).map_err(|why| {
        let value = setting.words.get(1).map(|value| value.escape_debug().to_string());
        let (name, value) = (setting.name, value.unwrap_or_default());
        let text = format!("{name} cannot be '{value}' ({why}). Example: {}", example(name));
        ConfigError { line: setting.line, text }
    })
}

/// Why the words of one setting cannot be parsed.
fn parse_error(words: &[String]) -> Option<String> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let early = DaemonArguments::from_args(&["pickboxd"], &words).err()?;
    // The message of argh begins with the flag.
    Some(early.output.trim().rsplit("': ").next().unwrap_or_default().to_owned())
}

/// The flags that can stand in a file.
fn flags() -> Vec<&'static FlagInfo<'static>> {
    let all = DaemonArguments::get_args_info().flags.iter();
    all.filter(|flag| !NO_SETTINGS.contains(&name_of(flag))).collect()
}

fn name_of(flag: &'static FlagInfo<'static>) -> &'static str {
    flag.long.trim_start_matches('-')
}

/// The type of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SettingType {
    Switch,
    Value,
    List,
}

fn type_of(flag: &FlagInfo<'_>) -> SettingType {
    match (&flag.kind, &flag.optionality) {
        (FlagInfoKind::Switch, _) => SettingType::Switch,
        (_, Optionality::Repeating) => SettingType::List,
        _ => SettingType::Value,
    }
}

/// The line of the shipped file for this setting.
fn example(name: &str) -> &'static str {
    let lines = SHIPPED.lines().map(|line| line.trim_start_matches('#'));
    let is_it = |line: &&str| line.split_once(" = ").is_some_and(|(key, _)| key == name);
    lines.into_iter().find(is_it).unwrap_or_default()
}

/// The names of the flags among these words, which are known to be valid.
fn said(words: &[String]) -> Vec<&'static str> {
    let all = DaemonArguments::get_args_info().flags;
    let mut said = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let Some(flag) = all.iter().find(|flag| flag.long == word) else { continue };
        said.push(name_of(flag));
        if flag.kind != FlagInfoKind::Switch {
            words.next();
        }
    }
    said
}

#[cfg(test)]
mod tests;
