//! Quotes a shell command as one word, the way a person would.

use pickbox_support::terminal::{is_misleading, shell_word};

/// A word from which any POSIX shell reads the script. It keeps backticks, so it is not for a message that puts commands
/// between those.
pub(super) fn script_word(script: &str) -> String {
    if script.contains(is_misleading) || !script.contains(['\'', '`']) {
        shell_word(script)
    } else if script.contains(['"', '$', '`', '\\', '!']) {
        format!("'{}'", script.replace('\'', r"'\''"))
    } else {
        format!("\"{script}\"")
    }
}

#[cfg(test)]
mod tests {
    use pickbox_base::Host;

    use super::*;

    #[test]
    fn a_check_with_quotes_stays_readable_and_needs_no_bash() {
        for (script, word) in [
            ("mariadb-admin ping", "'mariadb-admin ping'"),
            ("mariadb -e 'SELECT 1'", r#""mariadb -e 'SELECT 1'""#),
            ("test `id -u` = '0'", r"'test `id -u` = '\''0'\'''"),
            ("grep 'a' $HOME", r"'grep '\''a'\'' $HOME'"),
        ] {
            assert_eq!(script_word(script), word);
            let read = Host::real().run("sh", &["-c", &format!("printf %s {word}")]).unwrap();
            assert_eq!(read, script);
        }
    }
}
