//! A name or an address as a word of a request.

use pickbox_base::exit::CliError;

/// Checks an argument that must be one word of a request.
pub(crate) fn one_word(text: &str) -> Result<&str, CliError> {
    let is_word = !text.is_empty() && !text.contains(char::is_whitespace);
    is_word.then_some(text).ok_or_else(|| {
        let shown = text.escape_debug();
        CliError::Usage(format!(
            "'{shown}' is not valid: names and addresses cannot be empty or contain spaces."
        ))
    })
}
