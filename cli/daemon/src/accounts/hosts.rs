//! Questions about host names, and their lines between the daemon and the process for accounts.
//!
//! A query is `host NAME`. Its reply is `host NAME is ADDRESS...` or `host NAME error TEXT`.

use pickbox_raft::names::HostAnswer;

/// The line of a query, without its newline. A host name has no blanks.
pub(super) fn query_line(name: &str) -> String {
    format!("host {name}")
}

pub(super) fn parse_query(line: &str) -> Option<&str> {
    line.strip_prefix("host ")
}

/// The line of a reply, without its newline.
pub(super) fn reply_line(name: &str, answer: &HostAnswer) -> String {
    match answer {
        Ok(all) => {
            let all: Vec<String> = all.iter().map(ToString::to_string).collect();
            format!("host {name} is {}", all.join(" "))
        }
        Err(why) => format!("host {name} error {}", why.replace('\n', " ")),
    }
}

pub(super) fn parse_reply(line: &str) -> Option<(&str, HostAnswer)> {
    let (name, result) = line.strip_prefix("host ")?.split_once(' ')?;
    let answer = match result.split_once(' ')? {
        ("is", all) => Ok(all.split(' ').filter_map(|word| word.parse().ok()).collect()),
        ("error", why) => Err(why.to_owned()),
        _ => return None,
    };
    Some((name, answer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_and_replies_are_read_as_they_were_written() {
        assert_eq!(parse_query(&query_line("web1")), Some("web1"));
        let both = ["192.0.2.1", "fd00::1"].map(|ip| ip.parse().unwrap()).to_vec();
        for answer in [Ok(both), Ok(Vec::new()), Err("Name or service not known".to_owned())] {
            assert_eq!(parse_reply(&reply_line("web1", &answer)), Some(("web1", answer)));
        }
    }
}
