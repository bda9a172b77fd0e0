//! Mirrors: hosts that only receive one directory of the folder, and are no members.
//!
//! The list of mirrors and of their tokens is agreed state. What a mirror reports is not: the node that serves it
//! keeps that in memory.

use std::fmt;
use std::sync::Arc;

use pickbox_raft_core::ids::{Fingerprint, Index, NodeId, TokenId};
use pickbox_support::host_name::is_host_name;
use serde::{Deserialize, Serialize};

use crate::hook_status::{self, HookStatus};
use crate::name::RelPath;
use crate::why::cut_to;

/// Most mirrors of a folder.
pub const MIRRORS_MAX: usize = 1_024;
/// Most mirror tokens that are valid at one time.
pub const MIRROR_TOKENS_MAX: usize = 256;
/// Longest path of a mirror's directory.
pub const DIRECTORY_BYTES_MAX: usize = 512;
/// Most bytes of the whole encoded list. It is part of the state row, which must fit into a page.
pub const MIRRORS_BYTES_MAX: usize = 160 * 1024;
/// Upper bound for the encoding of a mirror or token without its name and directory.
const FIXED_BYTES: usize = 72;
/// Longest text of a mirror's problem.
const PROBLEM_BYTES_MAX: usize = 512;

/// A mirror in the agreed list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// Its name, by the rules for the names of nodes.
    pub name: String,
    /// The key that it must prove.
    pub key: Fingerprint,
    /// The directory that it receives; the root for the whole folder.
    pub directory: RelPath,
    /// The token that admitted it.
    pub token: TokenId,
    /// The entry that admitted it.
    pub enrolled: Index,
}

/// What a mirror says about itself. Nothing verifies it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorReport {
    /// Its directory holds the tree of this index; zero before the first one.
    pub placed_index: Index,
    /// What keeps it from following, if anything does.
    pub problem: Option<String>,
    /// Its hooks.
    pub hooks: Vec<HookStatus>,
}

impl MirrorReport {
    /// The report with a limited size, and without characters that control a terminal in its problem.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        if let Some(problem) = &mut self.problem {
            cut_to(problem, PROBLEM_BYTES_MAX);
            *problem = problem.replace(char::is_control, " ");
        }
        hook_status::bound(&mut self.hooks);
        self
    }
}

/// A token that admits mirrors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorToken {
    /// The public half of the key that its secret gives.
    pub public_key: [u8; 32],
    /// The directory that its mirrors receive.
    pub directory: RelPath,
    /// The only name that it admits, if any.
    pub name: Option<String>,
    /// The number of mirrors that it can still admit; never zero.
    pub uses: u32,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: u64,
    /// The node that made it.
    pub issued_by: NodeId,
}

impl MirrorToken {
    /// Its identifier.
    #[must_use]
    pub fn id(&self) -> TokenId {
        TokenId::of(&self.public_key)
    }

    fn is_sound(&self) -> bool {
        self.uses > 0
            && is_directory(&self.directory)
            && self.name.as_deref().is_none_or(is_host_name)
    }
}

fn is_directory(path: &RelPath) -> bool {
    path.checked().is_ok_and(|bytes| bytes.len() <= DIRECTORY_BYTES_MAX)
}

/// A change of the mirrors or their tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorChange {
    /// Adds a token.
    IssueToken(MirrorToken),
    /// Removes a token. The mirrors that it has admitted stay.
    RevokeToken(TokenId),
    /// Adds a mirror, and counts one use of its token. Does nothing if the key is listed.
    Enrol {
        /// The public key of the token.
        token: [u8; 32],
        /// See [`Mirror::name`].
        name: String,
        /// See [`Mirror::key`].
        key: Fingerprint,
    },
    /// Removes the mirror with this name, and the token that admitted it: the host may still have that.
    Revoke(String),
}

/// A request about mirrors to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorQuery {
    /// The list.
    List,
    /// The list, as soon as it differs from this one. Only the newest such request is kept.
    Follow(Arc<MirrorSet>),
    /// Change the list.
    Change(MirrorChange),
    /// Keep the report of the mirror with this key; `None`: its connection has ended. The number is that of its run.
    Report(Fingerprint, Option<Box<MirrorReport>>, Option<u64>),
    /// The mirror with this name has ended a run with `--once`.
    SignOff(String),
}

/// Why the mirrors were not changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorRefusal {
    /// There is no mirror of this name.
    Unknown(String),
    /// There is one already.
    Taken(String),
    /// The token admits only this name.
    OtherName(String),
    /// The token is not valid.
    NoToken,
    /// The cluster is at a level without mirrors.
    NeedsUpgrade,
    /// There would be more than [`MIRRORS_MAX`], or [`MIRRORS_BYTES_MAX`].
    TooMany,
    /// There would be more than [`MIRROR_TOKENS_MAX`].
    TooManyTokens,
    /// A name or directory is not valid.
    Invalid,
}

impl fmt::Display for MirrorRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(name) => {
                write!(f, "there is no mirror named {name}: `pickbox mirrors` lists all")
            }
            Self::Taken(name) => write!(
                f,
                "a mirror named {name} exists already: choose another name with --node-id, or run `pickbox \
                 mirrors revoke {name}` on a host of the cluster and create a new token"
            ),
            Self::OtherName(name) => {
                write!(f, "the token admits only a mirror named {name}: pass --node-id {name}")
            }
            Self::NoToken => f.write_str(
                "the mirror token has expired, is used up or was revoked: `pickbox token list` shows the valid ones",
            ),
            Self::NeedsUpgrade => f.write_str(
                "the cluster still uses the format of an earlier version, which has no mirrors: upgrade all hosts, \
                 then run `pickbox finish-upgrade`",
            ),
            Self::TooMany => write!(
                f,
                "a folder can have at most {MIRRORS_MAX} mirrors, and fewer if their names and directories are very \
                 long: remove one with `pickbox mirrors revoke NAME`"
            ),
            Self::TooManyTokens => write!(
                f,
                "at most {MIRROR_TOKENS_MAX} mirror tokens can be valid at one time: revoke some, or create one \
                 for several mirrors with --uses"
            ),
            Self::Invalid => write!(
                f,
                "a mirror's name must have 1 to 64 letters, digits, dots, dashes or underscores, and the path of \
                 its directory at most {DIRECTORY_BYTES_MAX} bytes"
            ),
        }
    }
}

/// All mirrors of a folder, and the tokens that admit more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorSet {
    /// Ordered by name.
    mirrors: Vec<Mirror>,
    /// The oldest first. Expired ones stay until the next change.
    tokens: Vec<MirrorToken>,
}

impl MirrorSet {
    /// The mirrors, ordered by name.
    #[must_use]
    pub fn all(&self) -> &[Mirror] {
        &self.mirrors
    }

    /// The mirror with this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Mirror> {
        self.mirrors.get(self.position(name).ok()?)
    }

    /// The mirror with this key.
    #[must_use]
    pub fn with_key(&self, key: Fingerprint) -> Option<&Mirror> {
        self.mirrors.iter().find(|mirror| mirror.key == key)
    }

    /// The tokens that are valid at this time.
    pub fn tokens(&self, wall_ms: u64) -> impl Iterator<Item = &MirrorToken> {
        self.tokens.iter().filter(move |token| wall_ms < token.expires_ms)
    }

    /// The set after a change by the entry with this index and time.
    ///
    /// # Errors
    /// When the change is not possible.
    pub fn changed(
        &self,
        change: &MirrorChange,
        (index, wall_ms): (Index, u64),
    ) -> Result<Self, MirrorRefusal> {
        let tokens = self.tokens(wall_ms).cloned().collect();
        let mut set = Self { mirrors: self.mirrors.clone(), tokens };
        match change {
            MirrorChange::IssueToken(token) if !token.is_sound() => {
                return Err(MirrorRefusal::Invalid);
            }
            MirrorChange::IssueToken(_) if set.tokens.len() >= MIRROR_TOKENS_MAX => {
                return Err(MirrorRefusal::TooManyTokens);
            }
            MirrorChange::IssueToken(token) => {
                set.tokens.retain(|other| other.id() != token.id());
                set.tokens.push(token.clone());
            }
            MirrorChange::RevokeToken(id) => {
                let at = set.tokens.iter().position(|token| token.id() == *id);
                set.tokens.remove(at.ok_or(MirrorRefusal::NoToken)?);
            }
            MirrorChange::Enrol { key, .. } if self.with_key(*key).is_some() => {}
            MirrorChange::Enrol { token, name, key } => set.enrol(token, name, *key, index)?,
            MirrorChange::Revoke(name) => {
                let at = set.position(name).map_err(|_| MirrorRefusal::Unknown(name.clone()))?;
                let revoked = set.mirrors.remove(at);
                set.tokens.retain(|token| token.id() != revoked.token);
            }
        }
        if set.fits() { Ok(set) } else { Err(MirrorRefusal::TooMany) }
    }

    fn fits(&self) -> bool {
        let mirrors = self.mirrors.iter().map(|it| (it.name.len(), &it.directory));
        let tokens =
            self.tokens.iter().map(|it| (it.name.as_ref().map_or(0, String::len), &it.directory));
        let bytes = |(name, path): (usize, &RelPath)| FIXED_BYTES + name + path.as_bytes().len();
        self.mirrors.len() <= MIRRORS_MAX
            && mirrors.chain(tokens).map(bytes).sum::<usize>() <= MIRRORS_BYTES_MAX
    }

    fn position(&self, name: &str) -> Result<usize, usize> {
        self.mirrors.binary_search_by(|mirror| mirror.name.as_str().cmp(name))
    }

    fn enrol(
        &mut self,
        token: &[u8; 32],
        name: &str,
        key: Fingerprint,
        enrolled: Index,
    ) -> Result<(), MirrorRefusal> {
        if !is_host_name(name) {
            return Err(MirrorRefusal::Invalid);
        }
        let place = self.position(name);
        let token = self.tokens.iter_mut().find(|known| known.public_key == *token);
        let token = token.ok_or(MirrorRefusal::NoToken)?;
        if let Some(only) = token.name.as_ref().filter(|only| *only != name) {
            return Err(MirrorRefusal::OtherName(only.clone()));
        }
        let Err(at) = place else { return Err(MirrorRefusal::Taken(name.to_owned())) };
        token.uses = token.uses.saturating_sub(1);
        let (name, directory) = (name.to_owned(), token.directory.clone());
        self.mirrors.insert(at, Mirror { name, key, directory, token: token.id(), enrolled });
        self.tokens.retain(|token| token.uses > 0);
        Ok(())
    }

    /// Whether a log can have produced the set.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let is_sound =
            |mirror: &Mirror| is_host_name(&mirror.name) && is_directory(&mirror.directory);
        self.fits()
            && self.tokens.len() <= MIRROR_TOKENS_MAX
            && self.mirrors.is_sorted_by(|a, b| a.name < b.name)
            && self.mirrors.iter().all(is_sound)
            && self.tokens.iter().all(MirrorToken::is_sound)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: (Index, u64) = (Index::MAX, 0);

    fn issue(token: u8, directory: &str, name: Option<&str>, uses: u32) -> MirrorChange {
        MirrorChange::IssueToken(MirrorToken {
            public_key: [token; 32],
            directory: RelPath::new(directory).unwrap(),
            name: name.map(str::to_owned),
            uses,
            expires_ms: 100,
            issued_by: NodeId::new(1),
        })
    }

    fn enrol(token: u8, name: &str, key: usize) -> MirrorChange {
        let mut bytes = [0; 32];
        bytes[..size_of::<usize>()].copy_from_slice(&key.to_le_bytes());
        MirrorChange::Enrol { token: [token; 32], name: name.to_owned(), key: Fingerprint(bytes) }
    }

    fn after(changes: &[MirrorChange]) -> MirrorSet {
        changes.iter().fold(MirrorSet::default(), |set, change| set.changed(change, NOW).unwrap())
    }

    #[test]
    fn a_token_admits_its_number_of_keys_in_its_time_under_free_names() {
        let set = after(&[issue(1, "a", None, 2), enrol(1, "x", 1), enrol(1, "again", 1)]);
        assert_eq!(set.changed(&enrol(1, "x", 2), NOW), Err(MirrorRefusal::Taken("x".into())));
        assert_eq!(set.changed(&enrol(1, "a b", 2), NOW), Err(MirrorRefusal::Invalid));
        assert_eq!(set.changed(&enrol(1, "y", 2), (NOW.0, 100)), Err(MirrorRefusal::NoToken));
        let set = set.changed(&enrol(1, "y", 2), NOW).unwrap();
        assert_eq!(set.changed(&enrol(1, "z", 3), NOW), Err(MirrorRefusal::NoToken));
        let named = after(&[issue(1, "a", Some("x"), 1)]).changed(&enrol(1, "y", 1), NOW);
        assert_eq!(named, Err(MirrorRefusal::OtherName("x".into())));
    }

    #[test]
    fn a_listed_key_keeps_its_directory_and_a_revoked_one_loses_its_token() {
        let set = after(&[issue(1, "a", None, 9), issue(2, "", None, 1), enrol(1, "x", 1)]);
        assert_eq!(set.changed(&enrol(2, "x", 1), NOW).as_ref(), Ok(&set));
        let set = set.changed(&MirrorChange::Revoke("x".into()), NOW).unwrap();
        assert_eq!(set.changed(&enrol(1, "x", 1), NOW), Err(MirrorRefusal::NoToken));
        assert_eq!((set.all().len(), set.tokens(0).count()), (0, 1));
    }

    #[test]
    fn a_full_list_stays_within_its_bytes() {
        for (length, is_complete) in [(20, true), (250, false)] {
            let mut set = after(&[issue(1, &"d".repeat(length), None, u32::MAX)]);
            for count in 0..=MIRRORS_MAX {
                let Ok(more) = set.changed(&enrol(1, &format!("{count:064}"), count), NOW) else {
                    break;
                };
                set = more;
            }
            assert_eq!(set.all().len() == MIRRORS_MAX, is_complete);
            assert!(postcard::to_vec(&set).unwrap().len() <= MIRRORS_BYTES_MAX);
        }
    }

    proptest! {
        #[test]
        fn every_change_keeps_the_set_sound(
            steps in prop::collection::vec((0..4_u8, 0..3_u8, 0..4_usize, "[ab ]{0,2}"), 0..30),
        ) {
            let mut set = MirrorSet::default();
            for (kind, token, key, name) in steps {
                let change = match kind {
                    0 => issue(token, "a", None, u32::from(token)),
                    1 => MirrorChange::RevokeToken(TokenId([token; 8])),
                    2 => enrol(token, &name, key),
                    _ => MirrorChange::Revoke(name),
                };
                set = set.changed(&change, NOW).unwrap_or(set);
                prop_assert!(set.is_sound());
                prop_assert!(set.all().iter().all(|it| set.with_key(it.key) == Some(it)));
            }
        }
    }
}
