//! Mirrors: hosts that only receive one directory of the folder, and are no members.
//!
//! The list of mirrors and of their tokens is agreed state. What a mirror reports is not: the node that serves it
//! keeps that in memory.

use std::fmt;

use pickbox_raft::core::ids::{Fingerprint, Index, NodeId, TokenId};
use pickbox_raft::identity::check_name;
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
            && self.name.as_deref().is_none_or(|name| check_name(name).is_ok())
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
                 mirrors revoke {name}` on a member and create a new token"
            ),
            Self::OtherName(name) => {
                write!(f, "the token admits only a mirror named {name}: pass --node-id {name}")
            }
            Self::NoToken => f.write_str(
                "the mirror token has expired, is used up or was revoked: `pickbox token list` shows the valid ones",
            ),
            Self::NeedsUpgrade => f.write_str(
                "the cluster still uses the format of an earlier version, which has no mirrors: upgrade all nodes, \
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
        check_name(name).map_err(|_| MirrorRefusal::Invalid)?;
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
            |mirror: &Mirror| check_name(&mirror.name).is_ok() && is_directory(&mirror.directory);
        self.fits()
            && self.tokens.len() <= MIRROR_TOKENS_MAX
            && self.mirrors.is_sorted_by(|a, b| a.name < b.name)
            && self.mirrors.iter().all(is_sound)
            && self.tokens.iter().all(MirrorToken::is_sound)
    }
}
