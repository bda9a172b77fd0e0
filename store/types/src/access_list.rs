//! Access lists (acl(5)): rights of more users and groups than the mode covers.
//!
//! The log stores users and groups by name, as it does for owners, since each host assigns its own
//! numbers. The lists are stored among the extended attributes of a file, under names that no user
//! can set ([`crate::xattr::Xattrs`]). A user or group that a host does not know gets no rights
//! there.

use serde::{Deserialize, Serialize};

use crate::owner::{Account, AccountKind, NAME_UNKNOWN};

/// The group that the log names in place of access lists that are too long for it. No host has it.
pub(crate) const TOO_LONG: &str = "(pickbox, ACL too long)";

/// A user or group in the form that hosts agree on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Principal {
    /// A user or group of this name.
    Name(String),
    /// The number of a user or group that has no name on the host of the change.
    Number(u32),
}

impl Principal {
    /// The placeholder for accounts whose names are not known yet; see [`NAME_UNKNOWN`].
    #[must_use]
    pub fn unnamed() -> Self {
        Self::Name(NAME_UNKNOWN.to_owned())
    }

    /// Whether it stands for no account, but for an unknown name or a list that is too long.
    #[must_use]
    pub fn is_placeholder(&self) -> bool {
        matches!(self, Self::Name(name) if name == NAME_UNKNOWN || name == TOO_LONG)
    }

    /// What a host lacks that cannot translate it, in words that follow "no".
    #[must_use]
    pub fn lacked(&self, kind: AccountKind) -> String {
        match self {
            Self::Name(name) => format!("{kind} {}", name.escape_debug()),
            Self::Number(id) => format!("free {kind} number {id}"),
        }
    }

    fn is_sound(&self) -> bool {
        match self {
            Self::Name(name) => !name.is_empty() && Account::new(name.clone(), 0).is_some(),
            Self::Number(id) => Account::new(String::new(), *id).is_some(),
        }
    }
}

/// Read, write and execute, a bit each.
pub const RIGHTS: u16 = 0o7;

/// One access list; users and groups are names ([`Principal`]) or numbers of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessList<P> {
    /// In a default list, the rights of owner, owning group and others. The list of a file itself
    /// has only those rights of the owning group that the mask hides, in their place in a mode; the
    /// file's mode has the rest.
    pub mode: u16,
    /// The most that the owning group and all named users and groups may do.
    pub mask: Option<u16>,
    /// Users with their rights, ordered, without duplicates.
    pub users: Vec<(P, u16)>,
    /// Groups with their rights, in the same way.
    pub groups: Vec<(P, u16)>,
}

impl<P> Default for AccessList<P> {
    fn default() -> Self {
        Self { mode: 0, mask: None, users: Vec::new(), groups: Vec::new() }
    }
}

impl<P: Ord> AccessList<P> {
    /// Translates the list to other names or numbers. Entries without a translation are left out.
    /// If two become the same, it gets only the rights that both had.
    pub fn called<Q: Ord>(
        &self,
        mut call: impl FnMut(AccountKind, &P) -> Option<Q>,
    ) -> AccessList<Q> {
        let mut of = |kind, people: &[(P, u16)]| {
            let known = people.iter().filter_map(|(who, rights)| Some((call(kind, who)?, *rights)));
            let mut known: Vec<_> = known.collect();
            known.sort();
            known.dedup_by(|next, kept| {
                let is_same = next.0 == kept.0;
                if is_same {
                    kept.1 &= next.1;
                }
                is_same
            });
            known
        };
        let (users, groups) =
            (of(AccountKind::User, &self.users), of(AccountKind::Group, &self.groups));
        AccessList { mode: self.mode, mask: self.mask, users, groups }
    }

    /// Adds the entries of another list that `is_meant` selects and that are missing in this one.
    pub fn add(&mut self, other: &Self, mut is_meant: impl FnMut(AccountKind, &P) -> bool)
    where
        P: Clone,
    {
        for (kind, people, others) in [
            (AccountKind::User, &mut self.users, &other.users),
            (AccountKind::Group, &mut self.groups, &other.groups),
        ] {
            for (who, rights) in others {
                if let Err(at) = people.binary_search_by(|(there, _)| there.cmp(who))
                    && is_meant(kind, who)
                {
                    people.insert(at, (who.clone(), *rights));
                }
            }
        }
    }

    /// Limits the rights of others by those of each listed user or group for which `is_other`
    /// holds.
    #[must_use]
    pub fn bounds(&self, rights: u16, mut is_other: impl FnMut(AccountKind, &P) -> bool) -> u16 {
        let users = self.users.iter().map(|(who, rights)| (AccountKind::User, who, rights));
        let groups = self.groups.iter().map(|(who, rights)| (AccountKind::Group, who, rights));
        let others = users.chain(groups).filter(|(kind, who, _)| is_other(*kind, who));
        others.fold(rights, |left, (_, _, rights)| left & rights)
    }

    /// The users or the groups that it names, with their rights.
    #[must_use]
    pub fn entries(&self, kind: AccountKind) -> &[(P, u16)] {
        if kind == AccountKind::User { &self.users } else { &self.groups }
    }

    /// The users and groups that it names.
    pub(crate) fn people(&self) -> impl Iterator<Item = &P> {
        self.users.iter().chain(&self.groups).map(|(who, _)| who)
    }

    /// Whether the list names any user or group.
    #[must_use]
    pub fn names_any(&self) -> bool {
        !self.users.is_empty() || !self.groups.is_empty()
    }

    /// Whether the list of a file says more than a mode can: then it has a mask (acl(5)).
    #[must_use]
    pub fn is_extended(&self) -> bool {
        self.mask.is_some()
    }

    /// The bits of a mode that are rights of the owning group and that the mask hides.
    #[must_use]
    pub fn masked_bits(&self) -> u16 {
        self.mask.map_or(0, |mask| (!mask & RIGHTS) << 3)
    }

    /// The list of a file as [`Level::LISTS`](crate::level::Level::LISTS) has it: without the
    /// rights of the owning group that the mask hides, and only if it names somebody.
    #[must_use]
    pub fn as_of_first_level(self) -> Option<Self> {
        self.names_any().then_some(Self { mode: 0, ..self })
    }
}

impl AccessList<Principal> {
    /// The bytes in the log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).unwrap_or_default()
    }

    /// The list in these bytes, if it is valid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (list, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        let are_possible = |people: &[(Principal, u16)]| {
            people.is_sorted_by(|(left, _), (right, _)| left < right)
                && people.iter().all(|(who, rights)| who.is_sound() && *rights <= RIGHTS)
        };
        let is_bound = list.mask.map_or(!list.names_any(), |mask| mask <= RIGHTS);
        let sound = rest.is_empty()
            && list.mode <= 0o777
            && is_bound
            && are_possible(&list.users)
            && are_possible(&list.groups);
        sound.then_some(list)
    }
}

/// The access lists of one file or directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lists<P> {
    /// Its own access list.
    pub access: Option<AccessList<P>>,
    /// The default list of a directory, for everything that is created in it.
    pub default: Option<AccessList<P>>,
}

impl<P> Default for Lists<P> {
    fn default() -> Self {
        Self { access: None, default: None }
    }
}

impl<P: Ord> Lists<P> {
    /// The users and groups that either list names.
    pub fn named(&self) -> impl Iterator<Item = (AccountKind, &P)> {
        AccountKind::ALL.into_iter().flat_map(|kind| {
            let lists = self.access.iter().chain(&self.default);
            lists.flat_map(move |list| list.entries(kind)).map(move |(who, _)| (kind, who))
        })
    }

    /// As [`AccessList::called`]. An access list that loses all its users and groups is dropped.
    pub fn called<Q: Ord>(&self, mut call: impl FnMut(AccountKind, &P) -> Option<Q>) -> Lists<Q> {
        let access = self.access.as_ref().and_then(|list| {
            Some(list.called(&mut call)).filter(|called| called.names_any() == list.names_any())
        });
        let default = self.default.as_ref().map(|list| list.called(&mut call));
        Lists { access, default }
    }
}

impl Lists<Principal> {
    /// Short lists in place of these, which give rights to nobody but the owner. They deny all rights
    /// to a group of this name. Since no host has that group, each host closes the mode instead,
    /// also with version 0.2.0.
    #[must_use]
    pub(crate) fn placeholder(&self, group: &str) -> Self {
        let groups = vec![(Principal::Name(group.to_owned()), 0)];
        let access = AccessList { mode: 0, mask: Some(0), users: Vec::new(), groups };
        let default = self.default.as_ref();
        let default = default.map(|list| AccessList { mode: list.mode & 0o700, ..access.clone() });
        Self { access: Some(access), default }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn name(name: &str) -> Principal {
        Principal::Name(name.to_owned())
    }

    /// Source: fault 84: what a peer says is checked where it is decoded.
    #[test]
    fn a_list_that_cannot_be_is_none() {
        let good = AccessList {
            mode: 0,
            mask: Some(4),
            users: vec![(name("alice"), 4), (name("bob"), 7), (Principal::Number(7), 0)],
            groups: vec![(name("staff"), 5)],
        };
        assert_eq!(AccessList::decode(&good.encode()), Some(good.clone()));
        for bad in [
            AccessList { mask: None, ..good.clone() },
            AccessList { mask: Some(8), ..good.clone() },
            AccessList { mode: 0o1000, ..good.clone() },
            AccessList { users: vec![(name("b"), 4), (name("a"), 4)], ..good.clone() },
            AccessList { users: vec![(name("a"), 4), (name("a"), 4)], ..good.clone() },
            AccessList { groups: vec![(name(""), 4)], ..good.clone() },
            AccessList { groups: vec![(name("a:b"), 4)], ..good.clone() },
            AccessList { groups: vec![(Principal::Number(u32::MAX), 4)], ..good.clone() },
            AccessList { groups: vec![(name("a"), 8)], ..good.clone() },
        ] {
            assert_eq!(AccessList::decode(&bad.encode()), None, "{bad:?}");
        }
        assert_eq!(AccessList::decode(&[good.encode(), vec![0]].concat()), None, "more behind it");
    }

    proptest! {
        /// Unknown users and groups get nothing, and nobody gets a right by being taken for
        /// another.
        #[test]
        fn nobody_gains_by_another_name(
            users in prop::collection::btree_map(0u32..12, 0u16..8, 0..8),
            calls in prop::collection::vec(prop::option::of(0u32..6), 12),
        ) {
            let users: Vec<_> = users.into_iter().collect();
            let list = AccessList { mode: 0, mask: Some(7), users: users.clone(), groups: Vec::new() };
            let call = |who: u32| calls.get(usize::try_from(who).unwrap()).copied().flatten();
            let called = list.called(|_, who| call(*who));
            prop_assert!(called.users.is_sorted_by(|left, right| left.0 < right.0));
            for (who, rights) in called.users {
                let meant: Vec<_> = users.iter().filter(|(user, _)| call(*user) == Some(who)).collect();
                prop_assert!(!meant.is_empty());
                prop_assert!(meant.iter().all(|(_, had)| had & rights == rights));
            }
        }
    }
}
