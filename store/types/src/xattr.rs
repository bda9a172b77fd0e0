//! Extended attributes of users (`user.*`, xattr(7)) and access lists, as the log keeps them.
//!
//! They are versioned with mode, time and owner: the last change in the log wins, without a
//! conflict. Names are stored without `user.`, so no peer can name any other kind. The names of the
//! two access lists begin with a NUL, which no name on a disk can have.

use serde::{Deserialize, Serialize};

use crate::access_list::{AccessList, Lists, Principal, TOO_LONG};
use crate::level::Level;
use crate::owner::NAME_UNKNOWN;
use crate::record::Body;

/// The prefix of each name on a disk.
pub const XATTR_PREFIX: &[u8] = b"user.";
/// Most attributes of one file.
pub const XATTRS_MAX: usize = 32;
/// Most bytes of all names and values of one file: what one block of ext4 can hold.
pub const XATTR_BYTES_MAX: usize = 4096;
/// Longest name without its prefix (`XATTR_NAME_MAX`, xattr(7)).
const NAME_BYTES_MAX: usize = 255 - XATTR_PREFIX.len();
/// The attribute that marks the folder's root; each node has its own.
const MARK: &[u8] = b"pickbox";
/// Name of the access list of a file or directory.
const ACCESS: &[u8] = b"\0access";
/// Name of the default access list of a directory.
const DEFAULT: &[u8] = b"\0default";

/// One attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Xattr {
    /// Its name, without the prefix.
    #[serde(with = "crate::bytes")]
    name: Vec<u8>,
    /// Its value.
    #[serde(with = "crate::bytes")]
    value: Vec<u8>,
}

impl Xattr {
    /// Its name, without the prefix.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Its value.
    #[must_use]
    pub fn value(&self) -> &[u8] {
        &self.value
    }

    fn bytes(&self) -> usize {
        self.name.len() + self.value.len()
    }

    fn is_list(&self) -> bool {
        self.name.first() == Some(&0)
    }

    fn is_sound(&self) -> bool {
        let Some(list) = self.is_list().then(|| AccessList::decode(&self.value)) else {
            return is_kept(&self.name);
        };
        match self.name.as_slice() {
            ACCESS => {
                list.is_some_and(|list| list.is_extended() && list.mode & !list.masked_bits() == 0)
            }
            DEFAULT => list.is_some(),
            _ => false,
        }
    }
}

/// The attributes of one file: ordered by name, without duplicates, within [`XATTRS_MAX`] and
/// [`XATTR_BYTES_MAX`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<Xattr>")]
pub struct Xattrs(Vec<Xattr>);

impl TryFrom<Vec<Xattr>> for Xattrs {
    type Error = &'static str;
    fn try_from(all: Vec<Xattr>) -> Result<Self, Self::Error> {
        let bytes: usize = all.iter().map(Xattr::bytes).sum();
        if all.len() > XATTRS_MAX || bytes > XATTR_BYTES_MAX {
            return Err("too many attributes");
        }
        if !all.iter().all(Xattr::is_sound) {
            return Err("invalid attribute");
        }
        if !all.is_sorted_by(|left, right| left.name < right.name) {
            return Err("attributes are not ordered by name");
        }
        Ok(Self(all))
    }
}

/// Whether the log keeps a user's attribute with this name (without its prefix).
#[must_use]
pub fn is_kept(name: &[u8]) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(&0) && name != MARK
}

impl Xattrs {
    /// No attributes.
    pub const NONE: &'static Self = &Self(Vec::new());

    /// Adds an attribute whose name sorts after all others.
    ///
    /// # Errors
    /// With the name of the attribute, if it does not fit.
    pub fn push(&mut self, name: Vec<u8>, value: Vec<u8>) -> Result<(), Vec<u8>> {
        let new = Xattr { name, value };
        let bytes = self.bytes() + new.bytes();
        let is_behind = self.0.last().is_none_or(|last| last.name < new.name);
        if self.0.len() >= XATTRS_MAX || bytes > XATTR_BYTES_MAX || !is_behind || !new.is_sound() {
            return Err(new.name);
        }
        self.0.push(new);
        Ok(())
    }

    /// The attributes of users, without access lists.
    pub fn of_users(&self) -> impl Iterator<Item = &Xattr> {
        self.0.iter().filter(|xattr| !xattr.is_list())
    }

    /// The attributes that a file of this kind can have: only directories have a default access
    /// list.
    #[must_use]
    pub fn of(&self, body: &Body) -> Self {
        match body {
            Body::Symlink { .. } => Self::default(),
            Body::File { .. } if self.get(DEFAULT).is_some() => {
                Self(self.0.iter().filter(|xattr| xattr.name != DEFAULT).cloned().collect())
            }
            Body::File { .. } | Body::Directory => self.clone(),
        }
    }

    /// Whether there are access lists among them.
    #[must_use]
    pub fn has_lists(&self) -> bool {
        self.0.first().is_some_and(Xattr::is_list)
    }

    /// The lowest level whose log can hold them.
    #[must_use]
    pub fn level(&self) -> Level {
        match self.get(ACCESS).and_then(AccessList::decode) {
            Some(list) if list.mode != 0 || !list.names_any() => Level::RULES,
            _ if self.has_lists() => Level::LISTS,
            _ => Level::FIRST,
        }
    }

    /// The access lists among them.
    #[must_use]
    pub fn lists(&self) -> Lists<Principal> {
        let list = |name| self.get(name).and_then(AccessList::decode);
        Lists { access: list(ACCESS), default: list(DEFAULT) }
    }

    /// The mode for a copy. It is private if the access lists were too long to be replicated, since they may have denied
    /// access.
    #[must_use]
    pub fn safe_mode(&self, mode: u16) -> u16 {
        if self.has_long_lists() { mode & !0o077 } else { mode }
    }

    /// Whether they have a placeholder for access lists that are too long for the log.
    #[must_use]
    pub fn has_long_lists(&self) -> bool {
        self.lists_contain(TOO_LONG)
    }

    /// Whether an access list has an account whose name is not known yet.
    #[must_use]
    pub fn lacks_names(&self) -> bool {
        self.lists_contain(NAME_UNKNOWN)
    }

    /// Searches the encoded lists, which is cheaper than decoding them.
    fn lists_contain(&self, name: &str) -> bool {
        let mut lists = self.0.iter().take_while(|xattr| xattr.is_list());
        lists.any(|list| list.value.windows(name.len()).any(|part| part == name.as_bytes()))
    }

    /// These attributes of users with these access lists. If the lists do not fit, a placeholder that
    /// makes the file private stands for them: a missing entry could be one that denies access.
    /// Attributes of users get the remaining room. Also returns the full names of all that did not fit.
    #[must_use]
    pub fn with_lists(&self, lists: &Lists<Principal>) -> (Self, Vec<Vec<u8>>) {
        let (all, mut left_out) = self.with_lists_that_fit(lists);
        if all.has_all_of(lists) {
            return (all, left_out);
        }
        left_out.retain(|name| !name.starts_with(XATTR_PREFIX));
        let unnamed = Principal::unnamed();
        let mut people = lists.access.iter().chain(&lists.default).flat_map(AccessList::people);
        let group = if people.any(|who| *who == unnamed) { NAME_UNKNOWN } else { TOO_LONG };
        let (all, users_left_out) = self.with_lists_that_fit(&lists.placeholder(group));
        left_out.extend(users_left_out);
        (all, left_out)
    }

    /// Whether each of these lists is among the attributes.
    fn has_all_of(&self, lists: &Lists<Principal>) -> bool {
        let has_access = lists.access.as_ref().is_some_and(AccessList::is_extended);
        (self.get(ACCESS).is_some(), self.get(DEFAULT).is_some())
            == (has_access, lists.default.is_some())
    }

    fn with_lists_that_fit(&self, lists: &Lists<Principal>) -> (Self, Vec<Vec<u8>>) {
        let access = lists.access.as_ref().filter(|list| list.is_extended());
        let lists = [(ACCESS, access), (DEFAULT, lists.default.as_ref())];
        let lists = lists.into_iter().filter_map(|(name, list)| Some((name, list?.encode())));
        let users = self.of_users().map(|xattr| (xattr.name(), xattr.value.clone()));
        let (mut all, mut left_out) = (Self::default(), Vec::new());
        for (name, value) in lists.chain(users) {
            if let Err(name) = all.push(name.to_vec(), value) {
                left_out.push(match name.strip_prefix(b"\0") {
                    Some(list) => [b"system.posix_acl_", list].concat(),
                    None => [XATTR_PREFIX, &name].concat(),
                });
            }
        }
        (all, left_out)
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All attributes, by name.
    pub fn iter(&self) -> impl Iterator<Item = &Xattr> {
        self.0.iter()
    }

    /// The value of the attribute with this name.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        let at = self.0.binary_search_by(|xattr| xattr.name.as_slice().cmp(name)).ok()?;
        self.0.get(at).map(Xattr::value)
    }

    /// The attributes that `other` has with the same value.
    #[must_use]
    pub fn also_in(&self, other: &Self) -> Self {
        let is_in = |xattr: &&Xattr| other.get(&xattr.name) == Some(xattr.value());
        Self(self.0.iter().filter(is_in).cloned().collect())
    }

    /// Bytes of names and values.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.iter().map(Xattr::bytes).sum()
    }

    /// These attributes with the changes from `base` to `actual`; if that is too much, `actual`
    /// alone.
    #[must_use]
    pub fn with_changes(&self, base: &Self, actual: &Self) -> Self {
        let all = [self, actual].into_iter().flat_map(Self::iter);
        let mut names: Vec<&[u8]> = all.map(Xattr::name).collect();
        names.sort_unstable();
        names.dedup();
        let mut merged = Self::default();
        for name in names {
            let is_changed = base.get(name) != actual.get(name);
            let value = if is_changed { actual.get(name) } else { self.get(name) };
            if let Some(value) = value
                && merged.push(name.to_vec(), value.to_vec()).is_err()
            {
                return actual.clone();
            }
        }
        merged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(all: &[(&str, &str)]) -> Xattrs {
        let mut set = Xattrs::default();
        for (name, value) in all {
            set.push(name.as_bytes().to_vec(), value.as_bytes().to_vec()).unwrap();
        }
        set
    }

    /// Source: most files have no attributes, and each row stores this field.
    #[test]
    fn none_costs_one_byte() {
        assert_eq!(postcard::to_vec(&Xattrs::default()).unwrap(), [0]);
    }

    /// Source: fault 84: what a peer says is checked where it is decoded.
    #[test]
    fn attributes_that_cannot_be_are_refused_when_decoded() {
        let decoded = |all: &[(Vec<u8>, Vec<u8>)]| {
            let bytes = postcard::to_vec(all).unwrap();
            postcard::from_bytes::<Xattrs>(&bytes).is_ok()
        };
        let one = |name: &[u8], bytes| (name.to_vec(), vec![7; bytes]);
        assert!(decoded(&[one(b"a", 0), one(b"b", 4000)]) && decoded(&[one(&[b'x'; 250], 1)]));
        assert!(!decoded(&[one(b"b", 1), one(b"a", 1)]), "the order");
        assert!(!decoded(&[one(b"a", 1), one(b"a", 1)]), "twice");
        assert!(!decoded(&[one(b"", 1)]) && !decoded(&[one(b"a\0b", 1)]));
        assert!(!decoded(&[one(&[b'x'; 251], 1)]) && !decoded(&[one(b"pickbox", 1)]));
        assert!(!decoded(&[one(b"a", 4096)]), "too long");
        let many: Vec<_> = (0..33_u8).map(|number| one(&[b'0' + number], 1)).collect();
        assert!(decoded(&many[..32]) && !decoded(&many));
    }

    /// Source: fault 84. No attribute of a user can be taken for an access list.
    #[test]
    fn access_lists_are_attributes_that_no_user_can_set() {
        let named = AccessList { mask: Some(4), ..AccessList::default() };
        let named = AccessList { users: vec![(Principal::Name("alice".to_owned()), 4)], ..named };
        let open = AccessList { mode: 0o750, ..AccessList::default() };
        let lists = Lists { access: Some(named), default: Some(open) };
        let (all, left_out) = set(&[("a", "1")]).with_lists(&lists);
        assert!(left_out.is_empty());
        let decoded: Xattrs = postcard::from_bytes(&postcard::to_vec(&all).unwrap()).unwrap();
        assert_eq!((decoded.lists(), decoded.of_users().count()), (lists.clone(), 1));
        assert_eq!(all.with_lists(&Lists::default()).0, set(&[("a", "1")]));
        let encoded = |name: &str, list: &AccessList<Principal>| {
            let bytes = postcard::to_vec(&[(name.as_bytes(), list.encode())][..]).unwrap();
            postcard::from_bytes::<Xattrs>(&bytes).is_ok()
        };
        let (named, open) = (lists.access.clone().unwrap(), lists.default.clone().unwrap());
        assert!(encoded("\0access", &named) && encoded("\0default", &open));
        assert!(!encoded("\0access", &open), "it has no mask");
        assert!(!encoded("\0other", &named) && !is_kept(b"\0access"));
        let long = "x".repeat(4080);
        let (_, left_out) = set(&[("a", &long)]).with_lists(&lists);
        assert_eq!(left_out, [b"user.a"]);
    }

    /// Source: 0.2.0 refuses a list that names nobody, and one with a mode.
    #[test]
    fn masked_rights_and_lone_masks_need_their_level() {
        let level = |mode, users: &[(Principal, u16)]| {
            let list =
                AccessList { mode, mask: Some(4), users: users.to_vec(), groups: Vec::new() };
            let bytes = postcard::to_vec(&[(ACCESS, list.encode())][..]).unwrap();
            postcard::from_bytes::<Xattrs>(&bytes).ok().map(|all| all.level())
        };
        let named = [(Principal::Number(7), 6)];
        assert_eq!(level(0, &named), Some(Level::LISTS));
        assert_eq!([level(0o030, &named), level(0, &[])], [Some(Level::RULES); 2]);
        for mode in [0o040, 0o400, 0o002] {
            assert_eq!(level(mode, &named), None, "the mask does not hide {mode:o}");
        }
        assert_eq!(set(&[("a", "1")]).level(), Level::FIRST);
    }

    /// Source: acl(5): a named entry may give less than everybody has.
    #[test]
    fn lists_that_do_not_fit_are_replaced_by_a_placeholder() {
        let list = |users: u32, mode| {
            let users = (0..users).map(|id| (Principal::Name(format!("{id:040}")), 0)).collect();
            Some(AccessList { mode, mask: Some(7), users, groups: Vec::new() })
        };
        let fitted = |access, default| set(&[("a", "1")]).with_lists(&Lists { access, default }).0;
        assert!(!fitted(list(60, 0), None).has_long_lists());
        let long = [
            fitted(list(100, 0), None),
            fitted(None, list(100, 0o755)),
            fitted(list(60, 0), list(60, 0o755)),
        ];
        for all in long {
            assert!(all.has_long_lists() && !all.lacks_names() && all.get(b"a").is_some());
            let Lists { access, default } = all.lists();
            assert_eq!(access.unwrap().bounds(7, |_, _| true), 0);
            assert!(default.is_none_or(|list| (list.mode, list.mask) == (0o700, Some(0))));
        }
        let mut unnamed = list(100, 0).unwrap();
        unnamed.groups.push((Principal::unnamed(), 4));
        let all = fitted(Some(unnamed), None);
        assert!(all.lacks_names() && !all.has_long_lists(), "its length is not known yet");
    }

    #[test]
    fn changes_of_different_attributes_are_put_together() {
        let base = set(&[("a", "1"), ("b", "1"), ("c", "1")]);
        let agreed = set(&[("a", "2"), ("c", "1"), ("d", "2")]);
        let actual = set(&[("a", "1"), ("b", "1"), ("e", "3")]);
        assert_eq!(agreed.with_changes(&base, &actual), set(&[("a", "2"), ("d", "2"), ("e", "3")]));
        let long = "x".repeat(3000);
        let (left, right) = (set(&[("a", &long)]), set(&[("b", &long)]));
        assert_eq!(left.with_changes(&Xattrs::default(), &right), right, "both are too much");
    }
}
