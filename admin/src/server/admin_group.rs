//! The admin group, whose users have the same rights as the node's own user, and the reader group.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::unistd::{Group, User, getgrouplist};
use pickbox_raft::credentials::{Uid, is_self_or_root};
use pickbox_support::clock;

use crate::server::authority::Caller;
use crate::server::denial::GroupNames;

/// A membership is remembered this many times as long as it took to look up. So a change in `/etc/group` applies
/// almost at once, and a server on the network is not asked for each connection.
const KNOWN_FOR_FACTOR: u32 = 100;
/// The bounds of that time.
const KNOWN_FOR_MIN: Duration = Duration::from_millis(1);
const KNOWN_FOR_MAX: Duration = Duration::from_secs(30);
/// How many users are remembered.
const KNOWN_MAX: usize = 256;

/// Looks up groups. A call may block for as long as the name service takes.
pub trait GroupSource: fmt::Debug + Send + Sync {
    /// The primary and the supplementary groups of a user; none if that cannot be found out.
    fn groups_of(&self, uid: u32) -> Vec<u32>;

    /// The number of a group; `None` if there is none of that name.
    fn number_of(&self, group: &str) -> Option<u32>;
}

/// The groups as this process sees them (`getgrouplist(3)`).
#[derive(Clone, Copy, Debug)]
pub struct SystemGroups;

impl GroupSource for SystemGroups {
    fn groups_of(&self, uid: u32) -> Vec<u32> {
        let found = || {
            let user = User::from_uid(uid.into()).ok()??;
            getgrouplist(&CString::new(user.name).ok()?, user.gid).ok()
        };
        found().unwrap_or_default().into_iter().map(u32::from).collect()
    }

    fn number_of(&self, group: &str) -> Option<u32> {
        group_number(group)
    }
}

/// Knows which users have full rights, and which may read.
#[derive(Debug)]
pub(crate) struct AdminGroup {
    names: GroupNames,
    source: Arc<dyn GroupSource>,
    /// Each user, with the time until which that is not looked up again.
    known: BTreeMap<u32, (Instant, Caller)>,
}

impl AdminGroup {
    /// Takes the groups. Without them, or if they do not exist, only root and the node's own user have rights.
    pub(crate) fn new(names: GroupNames, source: Arc<dyn GroupSource>) -> Self {
        Self { names, source, known: BTreeMap::new() }
    }

    /// The names of the groups.
    pub(crate) fn names(&self) -> &GroupNames {
        &self.names
    }

    /// Identifies a user of this host.
    pub(crate) fn caller(&mut self, uid: Uid, now: Instant) -> Caller {
        if is_self_or_root(uid) {
            return Caller::Own(uid);
        }
        if let Some((_, known)) = self.known.get(&uid.as_raw()).filter(|(until, _)| now < *until) {
            return *known;
        }
        let began = clock::now();
        let caller = self.look_up(uid);
        let took = clock::now().saturating_duration_since(began);
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        let known_for = took.saturating_mul(KNOWN_FOR_FACTOR).clamp(KNOWN_FOR_MIN, KNOWN_FOR_MAX);
        self.known.insert(uid.as_raw(), (now + known_for, caller));
        caller
    }

    fn look_up(&self, uid: Uid) -> Caller {
        let own = self.source.groups_of(uid.as_raw());
        let is_in = |group: Option<&str>| {
            let group = group.filter(|_| !own.is_empty());
            group.and_then(|name| self.source.number_of(name)).is_some_and(|gid| own.contains(&gid))
        };
        if is_in(self.names.admin.as_deref()) {
            Caller::Member(uid)
        } else if is_in(self.names.reader.as_deref()) {
            Caller::Reader(uid)
        } else {
            Caller::Stranger(uid)
        }
    }
}

/// The number of a group; `None` if there is none of that name.
pub(crate) fn group_number(name: &str) -> Option<u32> {
    Group::from_name(name).ok()?.map(|group| group.gid.as_raw())
}

/// The number of a user; `None` if there is none of that name.
#[must_use]
pub fn user_number(name: &str) -> Option<Uid> {
    User::from_name(name).ok()?.map(|user| Uid::from_raw(user.uid.as_raw()))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// Nobody's number on any system that this runs on.
    const STRANGER: u32 = 3_999_999_999;

    fn own() -> Uid {
        rustix::process::geteuid()
    }

    fn is_member(uid: u32, group: &str) -> bool {
        SystemGroups.number_of(group).is_some_and(|gid| SystemGroups.groups_of(uid).contains(&gid))
    }

    /// Counts the look-ups of users. Each user is in the group of the same number, and in the next one.
    #[derive(Debug, Default)]
    struct Counting(AtomicUsize);

    impl GroupSource for Counting {
        fn groups_of(&self, uid: u32) -> Vec<u32> {
            self.0.fetch_add(1, Ordering::Relaxed);
            vec![uid, uid + 1]
        }

        fn number_of(&self, group: &str) -> Option<u32> {
            group.parse().ok()
        }
    }

    #[test]
    fn a_user_gets_the_rights_of_the_better_group() {
        let [admin, reader] = [STRANGER + 1, STRANGER].map(|gid| Some(gid.to_string()));
        let mut groups =
            AdminGroup::new(GroupNames { admin, reader }, Arc::new(Counting::default()));
        let [both, reader, none] = [STRANGER, STRANGER - 1, STRANGER - 2].map(Uid::from_raw);
        assert_eq!(
            [both, reader, none].map(|uid| groups.caller(uid, clock::now())),
            [Caller::Member(both), Caller::Reader(reader), Caller::Stranger(none)]
        );
    }

    #[test]
    fn oneself_and_root_are_trusted_without_a_group() {
        for admin in [None, Some("no-such-group-here".to_owned())] {
            let names = GroupNames { admin, reader: None };
            let mut admin_group = AdminGroup::new(names, Arc::new(SystemGroups));
            let now = clock::now();
            assert_eq!(admin_group.caller(own(), now), Caller::Own(own()));
            assert_eq!(admin_group.caller(Uid::ROOT, now), Caller::Own(Uid::ROOT));
            let stranger = Uid::from_raw(STRANGER);
            assert_eq!(admin_group.caller(stranger, now), Caller::Stranger(stranger));
        }
    }

    /// Source: the `passwd(5)` of every system: each user has a primary group.
    #[test]
    fn a_user_is_in_its_primary_group() {
        let Some(daemon) = User::from_name("daemon").unwrap() else {
            println!("skipped: no user daemon here");
            return;
        };
        let group = Group::from_gid(daemon.gid).unwrap().unwrap().name;
        assert!(is_member(daemon.uid.as_raw(), &group));
        assert!(!is_member(daemon.uid.as_raw(), "no-such-group-here"));
        assert!(!is_member(STRANGER, &group));
    }

    /// Source: `group(5)`: the fourth field names those who are in it besides.
    #[test]
    fn a_user_is_in_its_further_groups() {
        let text = std::fs::read_to_string("/etc/group").unwrap();
        let listed = text.lines().find_map(|line| {
            let mut fields = line.split(':');
            let group = fields.next()?.to_owned();
            let user = User::from_name(fields.nth(2)?.split(',').next()?).unwrap()?;
            Some((group, user))
        });
        let Some((group, user)) = listed else {
            println!("skipped: no group here has a further user");
            return;
        };
        assert!(is_member(user.uid.as_raw(), &group));
    }

    #[test]
    fn the_user_database_is_asked_once_in_a_while() {
        let source = Arc::new(Counting::default());
        let asked = || source.0.load(Ordering::Relaxed);
        let names = GroupNames { admin: Some(STRANGER.to_string()), reader: None };
        let mut admin_group = AdminGroup::new(names, source.clone());
        let (now, stranger) = (clock::now(), Uid::from_raw(STRANGER));
        for _ in 0..10 {
            assert_eq!(admin_group.caller(stranger, now), Caller::Member(stranger));
        }
        assert_eq!(asked(), 1);
        admin_group.caller(stranger, now + KNOWN_FOR_MAX);
        assert_eq!(asked(), 2);
        admin_group.caller(own(), now);
        assert_eq!(asked(), 2, "oneself needs no group");
        for uid in 0..2 * u32::try_from(KNOWN_MAX).unwrap() {
            admin_group.caller(Uid::from_raw(1_000_000 + uid), now);
        }
        assert!(admin_group.known.len() <= KNOWN_MAX);
    }
}
