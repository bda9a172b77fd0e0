//! Questions about the groups and names of clients, and their lines between the daemon and the process for accounts.
//!
//! A query is `groups user NUMBER`, `groups processes NUMBER`, `groups name NAME` or `groups login NUMBER`. Its reply
//! is `groups NUMBER...:QUERY`.

use std::os::unix::fs::MetadataExt;

use pickbox_admin::{GroupSource, SystemGroups};
use pickbox_fs::{AccountQuery, processes};
use pickbox_types::owner::AccountKind;

/// A look-up whose result is a list of numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum GroupQuery {
    /// The groups of this user in the user database.
    OfUser(u32),
    /// The groups that running processes of this user have, as far as `/proc` shows them.
    OfProcesses(u32),
    /// The group of this name.
    Named(String),
    /// The bytes of this user's name, or of its number in decimal if it has no name. There are none if that is unknown.
    Login(u32),
}

impl GroupQuery {
    /// Asks the system. This blocks for as long as a directory server takes.
    pub(super) fn look_up(&self) -> Vec<u32> {
        match self {
            Self::OfUser(uid) => SystemGroups.groups_of(*uid),
            Self::OfProcesses(uid) => groups_of_processes(*uid),
            Self::Named(name) => SystemGroups.number_of(name).into_iter().collect(),
            Self::Login(uid) => {
                let login = match AccountQuery::NameOf(AccountKind::User, *uid).look_up() {
                    Ok(Some((name, _))) => name,
                    Ok(None) => uid.to_string(),
                    Err(_) => String::new(),
                };
                login.bytes().map(u32::from).collect()
            }
        }
    }

    /// Its line, without the newline. No group has a newline in its name.
    pub(super) fn line(&self) -> String {
        match self {
            Self::OfUser(uid) => format!("groups user {uid}"),
            Self::OfProcesses(uid) => format!("groups processes {uid}"),
            Self::Named(name) => format!("groups name {}", name.replace('\n', ":")),
            Self::Login(uid) => format!("groups login {uid}"),
        }
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        Some(match line.strip_prefix("groups ")?.split_once(' ')? {
            ("user", uid) => Self::OfUser(uid.parse().ok()?),
            ("processes", uid) => Self::OfProcesses(uid.parse().ok()?),
            ("name", name) => Self::Named(name.to_owned()),
            ("login", uid) => Self::Login(uid.parse().ok()?),
            _ => return None,
        })
    }

    /// The line of its reply, without the newline.
    pub(super) fn reply_line(&self, groups: &[u32]) -> String {
        let groups: Vec<String> = groups.iter().map(u32::to_string).collect();
        format!("groups {}:{}", groups.join(" "), self.line())
    }
}

/// The line of the query that this reply answers, and the result.
pub(super) fn parse_reply(line: &str) -> Option<(&str, Vec<u32>)> {
    let (groups, query) = line.strip_prefix("groups ")?.split_once(':')?;
    Some((query, numbers(groups).collect()))
}

fn numbers(text: &str) -> impl Iterator<Item = u32> {
    text.split_ascii_whitespace().filter_map(|word| word.parse().ok())
}

/// The directory of a process belongs to its effective user (`proc_pid(5)`).
fn groups_of_processes(uid: u32) -> Vec<u32> {
    let own =
        processes::all().filter(|it| it.path().metadata().is_ok_and(|found| found.uid() == uid));
    let mut groups = Vec::new();
    for status in own.map(|process| process.text("status")) {
        for line in status.lines() {
            let listed = line.strip_prefix("Gid:").or_else(|| line.strip_prefix("Groups:"));
            groups.extend(numbers(listed.unwrap_or_default()));
        }
    }
    groups.sort_unstable();
    groups.dedup();
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_and_replies_are_read_as_they_were_written() {
        let named = GroupQuery::Named("domain users: all".to_owned());
        for query in
            [GroupQuery::OfUser(33), GroupQuery::OfProcesses(0), GroupQuery::Login(7), named]
        {
            let line = query.line();
            assert_eq!(GroupQuery::parse(&line), Some(query.clone()));
            for groups in [Vec::new(), vec![33, u32::MAX]] {
                let reply = query.reply_line(&groups);
                assert_eq!(parse_reply(&reply), Some((line.as_str(), groups)));
            }
        }
        assert_eq!(parse_reply("none:user-name 7"), None);
    }

    #[test]
    fn the_group_of_this_process_is_seen() {
        let groups = GroupQuery::OfProcesses(rustix::process::geteuid().as_raw()).look_up();
        assert!(groups.contains(&rustix::process::getegid().as_raw()), "{groups:?}");
    }
}
