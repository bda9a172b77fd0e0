//! Checks `--settings-must-match` and `--settings-except`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_supervisor::settings::Comparison;
use pickbox_support::terminal::shell_word;

use super::Addition;

/// The most exceptions of one service.
const EXCEPTIONS_MAX: usize = 256;

/// The comparison of a service with these `settings`, with each exception in one form.
pub(super) fn checked(
    given: &Comparison,
    settings: &BTreeSet<String>,
) -> Result<Comparison, CliError> {
    if settings.is_empty() && !given.is_default() {
        return Err(CliError::Usage(
            "--settings-must-match and --settings-except need --settings.".to_owned(),
        ));
    }
    if given.except.len() > EXCEPTIONS_MAX {
        return Err(CliError::Usage(format!(
            "A service can have at most {EXCEPTIONS_MAX} of --settings-except. Pass their directories."
        )));
    }
    let exception = |word: &String| {
        let path: PathBuf = Path::new(word).components().collect();
        let why = if word.contains(['*', '?']) || word.contains(char::is_control) {
            "it takes no pattern. Repeat the flag for each file or directory"
        } else if path.iter().any(|it| it == "..")
            || !settings.iter().any(|it| path.starts_with(it))
        {
            "it is in none of the --settings. Pass its absolute path"
        } else {
            return Ok(path.to_string_lossy().into_owned());
        };
        Err(CliError::Usage(format!("--settings-except cannot be {}: {why}.", shell_word(word))))
    };
    let except = given.except.iter().map(exception).collect::<Result<_, _>>()?;
    Ok(Comparison { must_match: given.must_match, except })
}

impl Addition {
    /// Adds to what this host's note says of the comparison.
    pub(super) fn compare_with(&mut self, given: &Comparison) -> Result<(), CliError> {
        let all = self.note.comparison.with(given);
        self.note.comparison = checked(&all, &self.note.layout.parts.settings)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_is_a_plain_path_in_the_settings() {
        let except = |word: &str| {
            let given = Comparison { must_match: false, except: [word.to_owned()].into() };
            checked(&given, &["/etc/db".to_owned()].into()).ok()?.except.pop_first()
        };
        assert_eq!(except("/etc//db/./own/").as_deref(), Some("/etc/db/own"));
        for word in ["", "own", "/etc/dbx", "/etc", "/etc/db/../x", "/etc/db/*.cnf"] {
            assert_eq!(except(word), None, "{word}");
        }
    }
}
