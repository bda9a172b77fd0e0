//! The owner of a file, in a form that means the same on every node.
//!
//! Each host assigns its own numbers to users and groups; people mean names. The log therefore
//! keeps both, as they were on the host of the change. A node looks them up when it places the file
//! (`pickbox_fs::Accounts`), never when it compares or applies.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::access_list::Principal;
use crate::short_bytes::ShortBytes;

/// Longest name of a user or group in bytes (`LOGIN_NAME_MAX`, limits.h).
pub const ACCOUNT_NAME_BYTES_MAX: usize = 256;
/// Most bytes of an owner, encoded: two names with their lengths, two numbers.
pub const OWNER_BYTES_MAX: usize = 2 * (ACCOUNT_NAME_BYTES_MAX + 2 + 5);
/// The number by which `chown(2)` leaves an owner unchanged: it belongs to no account.
const NO_ID: u32 = u32::MAX;

/// The placeholder for a name that the name service has not told yet. Only rows of this host have
/// it, never the log.
pub const NAME_UNKNOWN: &str = "(pickbox, name unknown)";

/// One user or one group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "RawAccount")]
pub struct Account {
    /// UTF-8; empty if the host of the change had no name for the number.
    name: ShortBytes,
    id: u32,
}

#[derive(Deserialize)]
struct RawAccount {
    name: ShortBytes,
    id: u32,
}

impl TryFrom<RawAccount> for Account {
    type Error = &'static str;
    fn try_from(raw: RawAccount) -> Result<Self, Self::Error> {
        Self::checked(raw.name, raw.id).ok_or("invalid user or group")
    }
}

impl Account {
    /// Checks a name and a number. `None` if the name is longer than [`ACCOUNT_NAME_BYTES_MAX`] or
    /// has characters that `passwd(5)` cannot hold, or if the number belongs to no account.
    #[must_use]
    pub fn new(name: String, id: u32) -> Option<Self> {
        Self::checked(name.into_bytes().as_slice().into(), id)
    }

    fn checked(name: ShortBytes, id: u32) -> Option<Self> {
        let bad = |byte: &u8| matches!(byte, 0 | b'\n' | b':');
        let sound = id != NO_ID
            && name.len() <= ACCOUNT_NAME_BYTES_MAX
            && !name.iter().any(bad)
            && (name.is_ascii() || str::from_utf8(&name).is_ok());
        sound.then_some(Self { name, id })
    }

    /// The name; empty if the host of the change had none.
    #[must_use]
    pub fn name(&self) -> &str {
        str::from_utf8(&self.name).unwrap_or_default()
    }

    /// Whether its name is [`NAME_UNKNOWN`].
    #[must_use]
    pub fn is_unnamed(&self) -> bool {
        *self.name == *NAME_UNKNOWN.as_bytes()
    }

    /// Its name, or its number if it has none.
    #[must_use]
    pub fn principal(&self) -> Principal {
        match self.name() {
            "" => Principal::Number(self.id),
            name => Principal::Name(name.to_owned()),
        }
    }

    /// The number on the host of the change.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.id
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}({})", self.name().escape_debug(), self.id)
    }
}

/// Whether an account is a user or a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AccountKind {
    /// A user.
    User,
    /// A group.
    Group,
}

impl AccountKind {
    /// Both kinds.
    pub const ALL: [Self; 2] = [Self::User, Self::Group];
}

impl fmt::Display for AccountKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::User { "user" } else { "group" })
    }
}

/// The user and the group of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// The user.
    pub user: Account,
    /// The group.
    pub group: Account,
}

impl Owner {
    /// An owner with these numbers, whose names are [`NAME_UNKNOWN`].
    #[must_use]
    pub fn unnamed(ids: Ids) -> Option<Self> {
        let account = |id| Account::new(NAME_UNKNOWN.to_owned(), id);
        Some(Self { user: account(ids.uid)?, group: account(ids.gid)? })
    }

    /// Whether one of its names is [`NAME_UNKNOWN`].
    #[must_use]
    pub fn is_unnamed(&self) -> bool {
        self.user.is_unnamed() || self.group.is_unnamed()
    }

    /// Its user or its group.
    #[must_use]
    pub fn get(&self, kind: AccountKind) -> &Account {
        if kind == AccountKind::User { &self.user } else { &self.group }
    }

    /// Replaces its user or its group.
    pub fn set(&mut self, kind: AccountKind, account: Account) {
        match kind {
            AccountKind::User => self.user = account,
            AccountKind::Group => self.group = account,
        }
    }

    /// Encoded size in bytes, rounded up.
    #[must_use]
    pub fn bytes(&self) -> usize {
        OWNER_BYTES_MAX - 2 * ACCOUNT_NAME_BYTES_MAX + self.user.name.len() + self.group.name.len()
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.user, self.group)
    }
}

/// User and group as numbers of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ids {
    /// The user.
    pub uid: u32,
    /// The group.
    pub gid: u32,
}

impl Ids {
    /// The user or the group.
    #[must_use]
    pub fn get(self, kind: AccountKind) -> u32 {
        if kind == AccountKind::User { self.uid } else { self.gid }
    }

    /// Replaces the user or the group.
    pub fn set(&mut self, kind: AccountKind, id: u32) {
        match kind {
            AccountKind::User => self.uid = id,
            AccountKind::Group => self.gid = id,
        }
    }
}

/// A value of the setting `missing-account`: a user and a group that this host is not meant to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingAccount(String);

impl MissingAccount {
    /// Whether it is this name or number, or `*`.
    #[must_use]
    pub fn covers(&self, who: &Principal) -> bool {
        self.0 == "*"
            || match who {
                Principal::Name(name) => self.0 == *name,
                Principal::Number(id) => self.0.parse() == Ok(*id),
            }
    }
}

impl std::str::FromStr for MissingAccount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_name = !text.is_empty()
            && !text.contains([',', '*'])
            && Account::new(text.to_owned(), 0).is_some();
        if is_name || text == "*" {
            return Ok(Self(text.to_owned()));
        }
        Err("expected the name of one user or group, a number that has no name, or * for all"
            .to_owned())
    }
}

impl fmt::Display for MissingAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// How a node treats owners.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OwnerRule {
    /// Owners are replicated and set with the other attributes. Needs the right to change owners.
    Keep,
    /// New files belong to the daemon's user, existing ones keep their owner. Owners are neither
    /// compared nor proposed, so those in the log stay as they are.
    #[default]
    Own,
}

/// How a node finds the user or group on its host that the log means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AccountMapping {
    /// By name, and else by a number that no account has.
    #[default]
    ByName,
    /// By number, whatever each host calls it: for the files of containers.
    ByNumber,
}

impl AccountMapping {
    /// The mapping of a node that says whether it goes by number.
    #[must_use]
    pub fn of(is_by_number: bool) -> Self {
        if is_by_number { Self::ByNumber } else { Self::ByName }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: fault 84: what a peer says is checked where it is decoded.
    #[test]
    fn accounts_that_cannot_be_are_refused_when_decoded() {
        let decoded = |name: &str, id: u32| {
            let bytes = postcard::to_vec(&(name, id)).unwrap();
            postcard::from_bytes::<Account>(&bytes).is_ok()
        };
        assert!(decoded("alice", 1000) && decoded("", 0) && decoded(&"x".repeat(256), 7));
        for (name, id) in [("a\0b", 1), ("a\nb", 1), ("root:", 1), ("a", u32::MAX)] {
            assert!(!decoded(name, id), "{name:?} {id}");
        }
        assert!(!decoded(&"x".repeat(257), 1), "a name that is too long");
        assert!(decoded("jürgen", 1));
        assert!(postcard::from_bytes::<Account>(&[1, 0xfc, 1]).is_err(), "a name is UTF-8");
        let bytes = [&[2, 0xff, 0xfe][..], &[1]].concat();
        assert!(postcard::from_bytes::<Account>(&bytes).is_err(), "no text");
    }

    #[test]
    fn a_missing_account_is_one_name_one_number_or_all() {
        let people = [Principal::Name("notes".into()), Principal::Number(997)];
        for (text, covered) in [
            ("notes", [true, false]),
            ("997", [false, true]),
            ("*", [true; 2]),
            ("note", [false; 2]),
        ] {
            let declared: MissingAccount = text.parse().unwrap();
            assert_eq!(people.each_ref().map(|who| declared.covers(who)), covered, "{text}");
        }
        for text in ["", "a,b", "a:b", "www*", "a\nb"] {
            assert!(text.parse::<MissingAccount>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn the_longest_owner_fits_its_bound() {
        let account = || Account::new("x".repeat(256), u32::MAX - 1).unwrap();
        let owner = Owner { user: account(), group: account() };
        assert_eq!(postcard::to_vec(&owner).unwrap().len(), OWNER_BYTES_MAX);
        assert_eq!(owner.bytes(), OWNER_BYTES_MAX);
    }
}
