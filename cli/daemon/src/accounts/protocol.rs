//! The lines between the daemon and the process for accounts.
//!
//! A query is `user-name NUMBER`, `group-name NUMBER`, `user-number NAME` or `group-number NAME`. Replies come in any
//! order, so each repeats its query: `RESULT:QUERY`. The result is `is NUMBER NAME`, `none`, or `error NUMBER`
//! (errno(3)). The name of an account has no colon and no newline (passwd(5)).

use pickbox_fs::{AccountQuery, AccountReply};
use pickbox_types::owner::AccountKind::{Group, User};
use rustix::io::Errno;

/// The line of a query, without its newline.
pub(super) fn query_line(query: &AccountQuery) -> String {
    match query {
        AccountQuery::NameOf(User, id) => format!("user-name {id}"),
        AccountQuery::NameOf(Group, id) => format!("group-name {id}"),
        AccountQuery::IdOf(User, name) => format!("user-number {name}"),
        AccountQuery::IdOf(Group, name) => format!("group-number {name}"),
    }
}

pub(super) fn parse_query(line: &str) -> Option<AccountQuery> {
    Some(match line.split_once(' ')? {
        ("user-name", id) => AccountQuery::NameOf(User, id.parse().ok()?),
        ("group-name", id) => AccountQuery::NameOf(Group, id.parse().ok()?),
        ("user-number", name) => AccountQuery::IdOf(User, name.to_owned()),
        ("group-number", name) => AccountQuery::IdOf(Group, name.to_owned()),
        _ => return None,
    })
}

/// The line of a reply, without its newline. A name that the log could not hold is left out.
pub(super) fn reply_line(query: &AccountQuery, reply: &AccountReply) -> String {
    let result = match reply {
        Ok(Some((name, id))) if name.contains([':', '\n']) => format!("is {id} "),
        Ok(Some((name, id))) => format!("is {id} {name}"),
        Ok(None) => "none".to_owned(),
        Err(errno) => format!("error {}", errno.raw_os_error()),
    };
    format!("{result}:{}", query_line(query))
}

pub(super) fn parse_reply(line: &str) -> Option<(AccountQuery, AccountReply)> {
    let (result, query) = line.split_once(':')?;
    let reply = match result.split_once(' ') {
        None if result == "none" => Ok(None),
        Some(("is", account)) => {
            let (id, name) = account.split_once(' ')?;
            Ok(Some((name.to_owned(), id.parse().ok()?)))
        }
        Some(("error", number)) => {
            Err(Errno::from_io_error(&std::io::Error::from_raw_os_error(number.parse().ok()?))?)
        }
        _ => return None,
    };
    Some((parse_query(query)?, reply))
}

/// The lines of a stream, up to its end or its first error. A carriage return is part of its line.
pub(super) fn lines(stream: impl std::io::BufRead) -> impl Iterator<Item = String> {
    stream.split(b'\n').map_while(|line| String::from_utf8(line.ok()?).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_and_replies_are_read_as_they_were_written() {
        let name = "domain users\r".to_owned();
        for kind in [User, Group] {
            for query in [AccountQuery::NameOf(kind, 7), AccountQuery::IdOf(kind, name.clone())] {
                for reply in [Ok(Some((name.clone(), 7))), Ok(None), Err(Errno::CONNREFUSED)] {
                    let sent = reply_line(&query, &reply) + "\n";
                    let line = lines(sent.as_bytes()).next().unwrap();
                    assert_eq!(parse_reply(&line), Some((query.clone(), reply)));
                }
            }
        }
        for strange in ["", "user-name", "user-name x", "user-name -1", "password 0"] {
            assert_eq!(parse_query(strange), None, "{strange}");
        }
        assert_eq!(parse_reply("error 0:user-name 1"), None);
    }
}
