//! The refusals of `FLUSH`, `WAIT` and `ONCE` for users who may not see the names of files.
//!
//! The node's texts name files, and some come from other nodes of any version. So a text is replaced, unless it is
//! known to name none.

use crate::protocol::members::NodeName;
use crate::protocol::refusal::{Code, Refusal};

const MORE: &str = "`pickbox status` shows the state of each host; file names are shown only to users with \
     read-only or full rights";
const ONLY_OWN: &str = "To leave out the files of others, pass the path of yours";

/// The same refusal without anything that may name a file.
pub(crate) fn without_names(refusal: Refusal) -> Refusal {
    let text = match refusal.code {
        Code::Busy | Code::NoQuorum | Code::Starting => return refusal,
        Code::Unreachable if is_node(&refusal.text) => return refusal,
        Code::Unreachable => format!("a host cannot be reached. {MORE}"),
        Code::Partial => format!(
            "{}. Close the files that you have written, and try again. {ONLY_OWN}. {MORE}",
            counts(&refusal.text).unwrap_or("some files were not committed")
        ),
        Code::TimedOut => format!(
            "the changes have not arrived yet, because a host is slow or paused. Try again with a \
             longer timeout. {ONLY_OWN}. {MORE}"
        ),
        Code::Blocked => format!(
            "a host cannot replicate some changes until an administrator fixes the cause. \
             {ONLY_OWN}. {MORE}"
        ),
        Code::Stopping => "the daemon is stopping: try again when it has restarted".to_owned(),
        _ => format!("the request failed. {MORE}"),
    };
    Refusal::new(refusal.code, text)
}

/// Whether the text only says which node cannot be reached.
fn is_node(text: &str) -> bool {
    NodeName::parse(text.strip_suffix(" does not answer").unwrap_or(text)).is_some()
}

/// The beginning of the answer to a partial flush, which has only numbers.
fn counts(text: &str) -> Option<&str> {
    const WORDS: &str = " open,  held,  unreadable; those files were not committed, but everything \
         else is committed at index ";
    let end = text.match_indices("; ").nth(1).map_or(text.len(), |(at, _)| at);
    let head = text.get(..end)?;
    head.chars().filter(|char| !char.is_ascii_digit()).eq(WORDS.chars()).then_some(head)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_of_the_node_is_passed_on() {
        use Code::{Blocked, NotFound, Partial, Stopping, TimedOut, Unknown, Unreachable};
        for code in [Blocked, NotFound, Partial, Stopping, TimedOut, Unknown, Unreachable] {
            for text in ["secret on node2: it is open", "1 open; secret; open: a", "a/secret"] {
                let told = without_names(Refusal::new(code, text));
                assert!(told.code == code && !told.text.contains("secret"), "{told}");
            }
        }
    }

    #[test]
    fn numbers_and_the_names_of_nodes_are_kept() {
        let head = "1 open, 20 held, 0 unreadable; those files were not committed, but everything \
                    else is committed at index 7";
        let told = without_names(Refusal::new(Code::Partial, format!("{head}; open: secret; a")));
        assert!(told.text.starts_with(head) && !told.text.contains("secret"), "{told}");
        for text in ["web2", "web2 does not answer"] {
            assert_eq!(without_names(Refusal::new(Code::Unreachable, text)).text, text);
        }
    }
}
