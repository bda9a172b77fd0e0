//! Questions about users and groups, and the services that answer them.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::{fmt, io};

use nix::unistd::{Gid, Group, Uid, User};
use rustix::io::Errno;

use pickbox_types::owner::AccountKind;

/// The files that `useradd` and its relatives change. The sandbox does not restrict `stat`.
const LOCAL_TABLES: [&str; 2] = ["/etc/passwd", "/etc/group"];

/// A look-up of one user or group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccountQuery {
    /// The name for this number.
    NameOf(AccountKind, u32),
    /// The number for this name.
    IdOf(AccountKind, String),
}

/// The result of a look-up: the name and number of the account, or `None` if there is no such
/// account. An error means that this is unknown.
pub type AccountReply = Result<Option<(String, u32)>, Errno>;

impl AccountQuery {
    /// Asks the system (`getpwnam_r(3)` and similar). This blocks for as long as a directory server
    /// takes.
    ///
    /// # Errors
    /// When the name service fails; "no such account" is no error.
    pub fn look_up(&self) -> AccountReply {
        let user = |found: Option<User>| found.map(|user| (user.name, user.uid.as_raw()));
        let group = |found: Option<Group>| found.map(|group| (group.name, group.gid.as_raw()));
        let found = match self {
            Self::NameOf(AccountKind::User, id) => User::from_uid(Uid::from_raw(*id)).map(user),
            Self::NameOf(AccountKind::Group, id) => Group::from_gid(Gid::from_raw(*id)).map(group),
            Self::IdOf(AccountKind::User, name) => User::from_name(name).map(user),
            Self::IdOf(AccountKind::Group, name) => Group::from_name(name).map(group),
        };
        found.map_err(|error| Errno::from_io_error(&io::Error::from(error)).unwrap_or(Errno::IO))
    }

    /// Whether it is about a user or a group.
    #[must_use]
    pub fn kind(&self) -> AccountKind {
        match self {
            Self::NameOf(kind, _) | Self::IdOf(kind, _) => *kind,
        }
    }
}

impl fmt::Display for AccountQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind();
        match self {
            Self::NameOf(_, id) => write!(f, "{kind} {id}"),
            Self::IdOf(_, name) => write!(f, "{kind} '{}'", name.escape_debug()),
        }
    }
}

/// How long to wait for a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// Not at all.
    None,
    /// As long as a healthy service takes. The service limits the sum of such waits.
    Brief,
}

/// A source for the accounts of this host. Each query gets at most one reply, in any order.
pub trait NameService: fmt::Debug + Send {
    /// Starts a look-up.
    fn ask(&mut self, query: &AccountQuery);

    /// The next reply, if there is one.
    fn reply(&mut self, patience: Patience) -> Option<(AccountQuery, AccountReply)>;

    /// A number that changes with the local tables of accounts; `None` if the accounts never change.
    fn version(&self) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        for table in LOCAL_TABLES {
            let stat = rustix::fs::stat(table).ok();
            stat.map(|it| (it.st_ino, it.st_size, it.st_ctime, it.st_ctime_nsec)).hash(&mut hasher);
        }
        Some(hasher.finish())
    }
}

/// The system's name service, called in the thread that asks. For programs that may block.
#[derive(Debug, Default)]
pub(crate) struct BlockingNameService(VecDeque<(AccountQuery, AccountReply)>);

impl NameService for BlockingNameService {
    fn ask(&mut self, query: &AccountQuery) {
        self.0.push_back((query.clone(), query.look_up()));
    }

    fn reply(&mut self, _: Patience) -> Option<(AccountQuery, AccountReply)> {
        self.0.pop_front()
    }
}
