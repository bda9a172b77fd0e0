//! What each right grants, and the answer to a client that lacks one.

use pickbox_support::terminal::shell_word;

use crate::protocol::refusal::{Code, Refusal};
use crate::server::authority::{Caller, Need};

/// The admin group of every folder whose settings name no other.
pub const DEFAULT_ADMIN_GROUP: &str = "pickbox";
/// What the members of a reader group can do.
pub const READER_GRANT: &str =
    "read every file in this folder and its history, whatever its mode, but change nothing";
/// What the members of an admin group can do.
const ADMIN_GRANT: &str =
    "read and change every file in this folder, whatever its mode, and remove hosts";
/// The same for [`DEFAULT_ADMIN_GROUP`].
const HOST_WIDE_GRANT: &str = "read and change every file, including root's private keys, and \
     remove hosts, in every folder of this host that uses this default group";

/// What the members of this admin group can do: the words after "can".
#[must_use]
pub fn admin_grant(group: &str) -> &'static str {
    if group == DEFAULT_ADMIN_GROUP { HOST_WIDE_GRANT } else { ADMIN_GRANT }
}

/// The groups that the settings name. They need not exist.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupNames {
    pub(crate) admin: Option<String>,
    pub(crate) reader: Option<String>,
}

/// The answer to a client without the right `need`: who has it, who asked, and how to get the least right that
/// would do. `what` is the command, or another word for what is refused.
pub(crate) fn denial(what: &str, need: Need, caller: Caller, groups: &GroupNames) -> Refusal {
    let text = match caller {
        Caller::Gone => {
            "the client closed the connection before its user could be identified: keep the \
             connection open until the answer arrives (with nc, do not pass -q 0)"
                .to_owned()
        }
        Caller::Unidentified => format!(
            "{what} is allowed only for certain users, and this system cannot identify the user \
             of a TCP connection: use the unix socket (pickbox --addr unix:STATE-DIR/admin.sock)"
        ),
        Caller::Remote => {
            "authentication required: pass --token-file FILE to pickbox, or send AUTH and \
             the token as the first line"
                .to_owned()
        }
        _ if need == Need::Barrier => format!(
            "{what} is allowed only for users who may write somewhere in this folder, or who have \
             read-only or full rights; you are uid {caller}. Write permission on one directory or \
             file of the folder is enough, as its owner, through a group or by an ACL. If you \
             meant another folder, pass --folder to pickbox"
        ),
        _ => {
            let reader = groups.reader.as_deref().filter(|_| need == Need::Read);
            let advice =
                if need == Need::Read { reader_advice(groups) } else { admin_advice(groups) };
            let people = people(groups.admin.as_deref(), reader);
            let accounts = if need == Need::Job {
                ", and for users who own files in the data of a service"
            } else {
                ""
            };
            format!("{what} is allowed only for {people}{accounts}; you are uid {caller}. {advice}")
        }
    };
    Refusal::new(Code::Denied, text)
}

fn people(admin: Option<&str>, reader: Option<&str>) -> String {
    let own = format!("the user that runs this daemon (uid {})", rustix::process::geteuid());
    match (admin, reader) {
        (None, None) => format!("{own} and root"),
        (Some(group), None) | (None, Some(group)) => format!("{own}, root and the group {group}"),
        (Some(admin), Some(reader)) => format!("{own}, root and the groups {admin} and {reader}"),
    }
}

fn reader_advice(groups: &GroupNames) -> String {
    let how = how_to_grant("reader-group", groups.reader.as_deref());
    let too_much = groups.admin.iter().map(|group| {
        format!(". The group {group} grants more: its members can {}", admin_grant(group))
    });
    let enough = format!("The read-only right is enough: it lets a user {READER_GRANT}. {how}");
    too_much.fold(enough, |text, more| text + &more)
}

fn admin_advice(groups: &GroupNames) -> String {
    let admin = groups.admin.as_deref();
    let own_group = admin.filter(|group| *group != DEFAULT_ADMIN_GROUP);
    let how = how_to_grant("admin-group", own_group);
    let advice = format!("Use sudo, or ask for full rights: they let a user {ADMIN_GRANT}. {how}");
    if admin == own_group {
        return advice;
    }
    format!("{advice}. Members of the group {DEFAULT_ADMIN_GROUP} can {HOST_WIDE_GRANT}")
}

/// How root gives a user the right behind this setting, which names `group`.
fn how_to_grant(setting: &str, group: Option<&str>) -> String {
    match group.map(shell_word) {
        Some(group) => format!(
            "Root grants that with `usermod -aG {group} USER`, for each folder whose settings name \
             this group"
        ),
        None => format!(
            "Root grants that for this folder only with `pickbox setup FOLDER --{setting} \
             NEW-GROUP` (or {setting} in the daemon's settings), then `usermod -aG NEW-GROUP USER`"
        ),
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft::credentials::Uid;

    use super::*;

    fn text(need: Need, admin: &str, reader: Option<&str>) -> String {
        let groups =
            GroupNames { admin: Some(admin.to_owned()), reader: reader.map(str::to_owned) };
        denial("X", need, Caller::Stranger(Uid::from_raw(65534)), &groups).to_string()
    }

    #[test]
    fn a_denial_names_the_least_right_and_how_to_get_it() {
        for (need, admin, reader, advice) in [
            (Need::Barrier, "pickbox", Some("r"), "Write permission on one directory or file"),
            (Need::Read, "pickbox", None, "only with `pickbox setup FOLDER --reader-group "),
            (Need::Read, "pickbox", Some("web r"), "`usermod -aG 'web r' USER`"),
            (Need::Trust, "pickbox", Some("r"), "only with `pickbox setup FOLDER --admin-group "),
            (Need::Trust, "web", Some("r"), "`usermod -aG web USER`"),
        ] {
            let text = text(need, admin, reader);
            assert!(text.starts_with("denied: X is allowed only for "), "{text}");
            assert!(text.contains("you are uid 65534") && text.contains(advice), "{text}");
            assert_eq!(text.contains("whatever its mode"), need != Need::Barrier, "{text}");
        }
    }

    #[test]
    fn the_host_wide_group_is_never_advised_and_never_named_without_what_it_grants() {
        for need in [Need::Barrier, Need::Read, Need::Trust] {
            let text = text(need, "pickbox", None);
            assert!(!text.contains("-aG pickbox"), "{text}");
            assert_eq!(text.contains("group pickbox"), text.contains(HOST_WIDE_GRANT), "{text}");
        }
    }

    #[test]
    fn a_client_whose_user_is_unknown_is_told_why() {
        let text = |caller| denial("X", Need::Trust, caller, &GroupNames::default()).to_string();
        assert!(text(Caller::Gone).starts_with("denied: the client closed"));
        assert!(text(Caller::Unidentified).contains("unix:"));
        assert!(text(Caller::Remote).contains("AUTH"));
    }
}
