//! Reads back command lines whose words [`shell_word`](pickbox_support::terminal::shell_word) has quoted.

/// The words of a line, with their quotes. Joined by spaces they are the line again.
pub(super) fn words(line: &str) -> Vec<&str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let separates = |char| {
        is_quoted ^= char == '\'' && !is_escaped;
        is_escaped = char == '\\' && !is_quoted;
        char == ' ' && !is_quoted
    };
    line.split(separates).collect()
}

/// The text that a shell reads from a word, if it is UTF-8.
pub(super) fn unquoted(word: &str) -> Option<String> {
    if let Some(rest) = word.strip_prefix('\'') {
        return Some(rest.strip_suffix('\'')?.replace("'\\''", "'"));
    }
    let Some(rest) = word.strip_prefix("$'") else { return Some(word.to_owned()) };
    let mut parts = rest.strip_suffix('\'')?.split('\\');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, plain) = part.split_at_checked(3)?;
        bytes.push(u8::from_str_radix(digits, 8).ok()?);
        bytes.extend(plain.bytes());
    }
    String::from_utf8(bytes).ok()
}
