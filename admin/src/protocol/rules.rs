//! The request `RULE`: lists and changes the rules by pattern.

use pickbox_raft_core::ids::Index;
use pickbox_support::terminal::escaped;
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::{PATTERNS_BYTES_MAX, RULES_MAX, RuleChange, RuleRefusal};
use pickbox_types::why::RuleLine;
use pickbox_types::writers::Fence;

use crate::protocol::arguments::split_word;
use crate::protocol::refusal::{Code, Refusal, bad};

/// The most keys in one request.
const ITEMS_MAX: usize = 16;

const USAGE: &str = "usage: RULE LIST [json], RULE SET|RESTORE key=value[,key=value] pattern, \
                     RULE UNSET key[,key]|all pattern, or RULE CLAIM token pattern";

/// Parses what follows `RULE`. The pattern comes last, so it needs no quotes.
pub(crate) fn parse_change(text: &[u8]) -> Result<RuleChange, Refusal> {
    let (verb, rest) = split_word(text);
    let (list, pattern) = split_word(rest);
    let (Ok(list), [_, ..]) = (str::from_utf8(list), pattern) else {
        return Err(bad(USAGE));
    };
    let pattern = || {
        let text = str::from_utf8(pattern)
            .map_err(|_| bad("the pattern is not UTF-8: use ? for other bytes"))?;
        Pattern::parse(text).map_err(|error| bad(format!("invalid pattern: {error}")))
    };
    match verb.to_ascii_uppercase().as_slice() {
        b"SET" => Ok(RuleChange::Set(pattern()?, parse_list(list)?)),
        b"RESTORE" => Ok(RuleChange::Restore(pattern()?, parse_list(list)?)),
        b"UNSET" if list.eq_ignore_ascii_case("all") => {
            Ok(RuleChange::Unset(pattern()?, Vec::new()))
        }
        b"UNSET" => Ok(RuleChange::Unset(pattern()?, parse_list(list)?)),
        b"CLAIM" => {
            Ok(RuleChange::Claim(pattern()?, Index::new(list.parse().map_err(|_| bad(USAGE))?)))
        }
        _ => Err(bad(USAGE)),
    }
}

fn parse_list<T: std::str::FromStr<Err = String>>(list: &str) -> Result<Vec<T>, Refusal> {
    let items: Vec<_> = list.splitn(ITEMS_MAX + 1, ',').collect();
    if items.len() > ITEMS_MAX {
        return Err(bad(format!("a request can name at most {ITEMS_MAX} keys")));
    }
    items.into_iter().map(|item| item.parse().map_err(bad)).collect()
}

/// The request line for a change.
#[must_use]
pub fn line(change: &RuleChange) -> String {
    let (verb, list): (_, Vec<_>) = match change {
        RuleChange::Set(_, assignments) => {
            ("SET", assignments.iter().map(ToString::to_string).collect())
        }
        RuleChange::Restore(_, assignments) => {
            ("RESTORE", assignments.iter().map(ToString::to_string).collect())
        }
        RuleChange::Claim(_, token) => ("CLAIM", vec![token.to_string()]),
        RuleChange::Unset(_, keys) if keys.is_empty() => ("UNSET", vec!["all".to_owned()]),
        RuleChange::Unset(_, keys) => {
            ("UNSET", keys.iter().map(|key| key.name().to_owned()).collect())
        }
    };
    format!("RULE {verb} {} {}", list.join(","), change.pattern().as_str())
}

/// The answer to `RULE LIST`.
pub(crate) fn list_text(rules: &[RuleLine]) -> String {
    let lines = rules
        .iter()
        .map(|RuleLine { pattern, key, value }| format!("{key}={value} {}\n", escaped(pattern)));
    [format!("OK {} rules\n", rules.len())].into_iter().chain(lines).collect()
}

/// Why this node cannot change a path.
pub(crate) fn fence_words(Fence { path, node }: &Fence) -> String {
    let place = if path.is_root() { "the folder".to_owned() } else { path.to_string() };
    format!(
        "only {node} may change {place}, so no change from this host counts there: make the change on {node}, or \
         choose another writer with `pickbox rule set PATTERN writer=NODE`"
    )
}

/// Why the rules were not changed.
pub(crate) fn refusal(reason: RuleRefusal) -> Refusal {
    match reason {
        RuleRefusal::NotSet => Refusal::new(
            Code::NotFound,
            "there is no such rule, so nothing was changed: write the pattern exactly as `pickbox rule list` shows it",
        ),
        RuleRefusal::TooMany => Refusal::new(
            Code::TooLarge,
            format!(
                "a folder can have at most {RULES_MAX} rules, with {PATTERNS_BYTES_MAX} bytes of patterns in all, so \
                 nothing was changed: remove some, or cover more with one pattern"
            ),
        ),
        RuleRefusal::NotOnePath => bad(
            "a writer needs the path of one directory, so nothing was changed: write it from the top of the folder and \
             without wildcards, such as /site, or write * for the whole folder",
        ),
        RuleRefusal::Overlaps => Refusal::new(
            Code::Conflict,
            "a directory above or below this one has a writer already, so nothing was changed: `pickbox rule list` \
             shows it, and `pickbox rule unset PATTERN writer` removes it",
        ),
        RuleRefusal::NoSuchNode => Refusal::new(
            Code::NotFound,
            "no host has the name of this writer, so nothing was changed: `pickbox member list` shows the names",
        ),
        RuleRefusal::Locked => Refusal::new(
            Code::Locked,
            "the writer cannot change while the directory is locked, so nothing was changed: stop its `pickbox own` \
             on all hosts, or wait for `pickbox lock` to end",
        ),
        RuleRefusal::NoLock => Refusal::new(
            Code::NoLock,
            "no lock on this directory has this token (it may have expired), so nothing was changed",
        ),
        RuleRefusal::Unreplicated(why) => Refusal::new(
            Code::Conflict,
            format!("this directory cannot fail over with its service, because {why}"),
        ),
        RuleRefusal::FormerDefaults => Refusal::new(
            Code::Unsupported,
            "a service cannot have the behaviour of an earlier release any more. To do without cuts, pass --no-cuts \
             to `pickbox service add` or `pickbox own`",
        ),
        RuleRefusal::ServiceStopped => Refusal::new(
            Code::Blocked,
            "the service is not to run now: `pickbox service list` shows its state",
        ),
        RuleRefusal::NeedsUpgrade => Refusal::new(
            Code::Blocked,
            "the cluster still uses the format of an earlier version, which does not have this rule: upgrade all hosts, then run \
             `pickbox finish-upgrade`",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_read_as_it_is_written() {
        for text in
            ["SET conflicts=hidden,order=strict my site/**", "UNSET all *", "UNSET open,order \\#a"]
        {
            assert_eq!(line(&parse_change(text.as_bytes()).unwrap()), format!("RULE {text}"));
        }
    }

    #[test]
    fn a_bad_change_is_refused_with_its_cause() {
        let many = format!("UNSET {}open a", "open,".repeat(ITEMS_MAX));
        for (text, cause) in [
            ("", "usage"),
            ("SET order=strict", "usage"),
            ("GET order a", "usage"),
            ("SET a order=strict", "KEY=VALUE"),
            ("SET order=fast a", "relaxed or strict"),
            ("UNSET colour a", "is not a key"),
            ("SET order=strict a[", "no closing ]"),
            (&many, "at most 16 keys"),
        ] {
            let refusal = parse_change(text.as_bytes()).unwrap_err().to_string();
            assert!(refusal.contains(cause), "{text}: {refusal}");
        }
    }
}
