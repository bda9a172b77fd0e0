//! Computes the new list of members from a change. Pure functions of the list in force and of the
//! nodes that the leader hears.

use alloc::string::String;
use alloc::vec::Vec;

use crate::event::{Aim, Change, ChangeRefusal, JoinAuthorization};
use crate::ids::{Fingerprint, Index, NodeId, TokenId};
use crate::limits::{DEPARTED_MAX, MEMBERS_MAX, NAME_BYTES_MAX, TOKENS_MAX};
use crate::members::{Departed, JoinToken, Member, MemberRole, Members};
use crate::witness::SERVERS_WITHOUT_WITNESS;

/// The result of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The complete new list. Equal to the list in force when there is nothing to do.
    pub members: Members,
    /// The changed member; a removed one as it was before. For a join token, the member that
    /// created it, or the first member if that one was removed.
    pub member: Member,
}

/// A node that asks to join, and the evidence that it has given.
#[derive(Clone, Copy, Debug)]
struct Joiner<'a> {
    name: &'a str,
    address: &'a str,
    key: Fingerprint,
    warrant: JoinAuthorization,
}

/// What a new member is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Server,
    Witness,
}

impl Kind {
    const fn of(id: NodeId) -> Self {
        if id.is_witness() { Self::Witness } else { Self::Server }
    }
}

impl Members {
    /// Applies `change` in the entry at `at`; `is_connected` says which nodes the leader hears. For
    /// the joint step see [`Members::on_the_way_to`].
    ///
    /// # Errors
    /// Why the change is impossible or unsafe.
    pub fn changed(
        &self,
        change: &Change,
        at: Index,
        is_connected: impl Fn(NodeId) -> bool,
    ) -> Result<Changed, ChangeRefusal> {
        match change {
            Change::Add { name, address, aim } => self.added(name, address, *aim),
            Change::Join { name, address, key, warrant } => {
                let joiner = Joiner { name, address, key: *key, warrant: *warrant };
                self.joined(joiner, at, is_connected)
            }
            Change::Remove(id) => self.removed(*id, at),
            Change::Replace { old, name, address } => {
                self.replaced(*old, name, address, is_connected)
            }
            Change::Promote(id) => self.promised(*id),
            Change::Demote(id) => self.altered(*id, |member| member.role = MemberRole::Learner),
            Change::Readdress { id, address } => {
                check(address)?;
                self.check_free(|other| other.id != *id && other.address == *address)?;
                self.altered(*id, |member| member.address.clone_from(address))
            }
            Change::Rekey { id, key } => {
                self.check_free(|other| other.id != *id && other.key == Some(*key))?;
                let mut changed = self.altered(*id, |member| member.key = Some(*key))?;
                changed.members.departed.retain(|departed| departed.key != *key);
                Ok(changed)
            }
            Change::IssueToken(token) => self.with_token(token),
            Change::RevokeToken(id) => self.without_token(*id),
        }
    }

    fn added(&self, name: &str, address: &str, aim: Aim) -> Result<Changed, ChangeRefusal> {
        let known = self.members.iter().find(|m| m.name == name && m.address == address);
        match (known, aim) {
            (Some(member), Aim::Voter) => self.promised(member.id),
            (Some(member), Aim::Learner) => {
                Ok(Changed { members: self.clone(), member: member.clone() })
            }
            (None, Aim::Voter) => self.grown(
                name,
                address,
                None,
                MemberRole::Staging { replaces: None },
                Kind::Server,
            ),
            (None, Aim::Learner) => {
                self.grown(name, address, None, MemberRole::Learner, Kind::Server)
            }
        }
    }

    /// Admits a node. With the key of a listed member it returns as that member. A node of the same
    /// user needs no token. A token admits one node; under the name of a member that has a key,
    /// only if the token was made for that name. Only a token for a witness admits one.
    fn joined(
        &self,
        joiner: Joiner<'_>,
        at: Index,
        is_connected: impl Fn(NodeId) -> bool,
    ) -> Result<Changed, ChangeRefusal> {
        let Joiner { name, address, key, warrant } = joiner;
        self.check_free(|other| other.name != name && other.key == Some(key))?;
        let former = self.members.iter().find(|member| member.name == name);
        let is_listed = former.is_some_and(|former| former.key == Some(key));
        let mut next = self.clone();
        let mut kind = Kind::Server;
        match warrant {
            JoinAuthorization::Listed if !is_listed => return Err(ChangeRefusal::NotListed),
            JoinAuthorization::Listed | JoinAuthorization::SameUser => {}
            JoinAuthorization::Token(public_key) => {
                let token = self.token(&public_key).ok_or(ChangeRefusal::NoSuchToken)?;
                let meant = token.name.as_deref();
                if let Some(other) = meant.filter(|meant| *meant != name) {
                    return Err(ChangeRefusal::TokenForOther(String::from(other)));
                }
                let takes_over = |former: &&Member| former.key.is_some() && !is_listed;
                if let Some(former) = former.filter(takes_over).filter(|_| meant.is_none()) {
                    return Err(ChangeRefusal::Taken(former.clone()));
                }
                next.tokens.retain(|token| token.public_key != public_key);
                kind = Kind::of(token.issued_by);
            }
        }
        let Some(former) = former else {
            return next.grown(
                name,
                address,
                Some(key),
                MemberRole::Staging { replaces: None },
                kind,
            );
        };
        // A witness must not come back as a server, which can read everything, nor take the place of one.
        if Kind::of(former.id) != kind {
            return Err(ChangeRefusal::Taken(former.clone()));
        }
        if is_connected(former.id) {
            return Err(ChangeRefusal::Connected(former.clone()));
        }
        let role = match former.role {
            MemberRole::Learner => MemberRole::Learner,
            MemberRole::Voter => MemberRole::Staging { replaces: Some(former.id) },
            MemberRole::Staging { replaces } => MemberRole::Staging { replaces },
        };
        next.without(former.id, at).grown(name, address, Some(key), role, kind)
    }

    /// Lists another node to replace `old`. It gets its key when it joins.
    fn replaced(
        &self,
        old: NodeId,
        name: &str,
        address: &str,
        is_connected: impl Fn(NodeId) -> bool,
    ) -> Result<Changed, ChangeRefusal> {
        let member = self.get(old).ok_or(ChangeRefusal::NoSuchMember(old))?;
        if member.name == name {
            return self.reserved(member, address, is_connected);
        }
        let role = MemberRole::Staging { replaces: Some(old) };
        let again = |m: &&Member| m.name == name && m.address == address && m.role == role;
        match self.members.iter().find(again) {
            Some(member) => Ok(Changed { members: self.clone(), member: member.clone() }),
            None => self.grown(name, address, None, role, Kind::Server),
        }
    }

    /// Reserves the place of a disconnected member for a node without state that joins under the
    /// same name, either with the same key or with a token for that name.
    fn reserved(
        &self,
        former: &Member,
        address: &str,
        is_connected: impl Fn(NodeId) -> bool,
    ) -> Result<Changed, ChangeRefusal> {
        if is_connected(former.id) {
            return Err(ChangeRefusal::Connected(former.clone()));
        }
        let role = match former.role {
            MemberRole::Voter => MemberRole::Staging { replaces: Some(former.id) },
            other => other,
        };
        let mut next = self.clone();
        next.members.retain(|member| member.id != former.id);
        next.grown(&former.name, address, former.key, role, Kind::of(former.id))
    }

    fn removed(&self, id: NodeId, at: Index) -> Result<Changed, ChangeRefusal> {
        let member = self.get(id).ok_or(ChangeRefusal::NoSuchMember(id))?.clone();
        self.without(id, at).with_a_voter(member)
    }

    /// Marks a learner to become a voter.
    fn promised(&self, id: NodeId) -> Result<Changed, ChangeRefusal> {
        let aim = |role| match role {
            MemberRole::Learner => MemberRole::Staging { replaces: None },
            other => other,
        };
        self.altered(id, |member| member.role = aim(member.role))
    }

    /// Adds a join token, and removes those that had expired when it was made.
    fn with_token(&self, token: &JoinToken) -> Result<Changed, ChangeRefusal> {
        token.name.as_deref().map_or(Ok(()), check)?;
        let mut members = self.clone();
        members.tokens.retain(|other| {
            other.expires_at > token.issued_at && other.public_key != token.public_key
        });
        if members.tokens.len() >= TOKENS_MAX {
            return Err(ChangeRefusal::TooManyTokens);
        }
        members.tokens.push(token.clone());
        members.about(token.issued_by.unmarked())
    }

    fn without_token(&self, id: TokenId) -> Result<Changed, ChangeRefusal> {
        let token = self.tokens.iter().find(|token| token.id() == id);
        let issued_by = token.ok_or(ChangeRefusal::NoSuchToken)?.issued_by;
        let mut members = self.clone();
        members.tokens.retain(|token| token.id() != id);
        members.about(issued_by.unmarked())
    }

    fn about(self, id: NodeId) -> Result<Changed, ChangeRefusal> {
        let member = self.get(id).or_else(|| self.members.first()).cloned();
        let member = member.ok_or(ChangeRefusal::NoSuchMember(id))?;
        Ok(Changed { members: self, member })
    }

    fn altered(
        &self,
        id: NodeId,
        alter: impl FnOnce(&mut Member),
    ) -> Result<Changed, ChangeRefusal> {
        let mut members = self.clone();
        let found = members.members.iter_mut().find(|member| member.id == id);
        let member = found.ok_or(ChangeRefusal::NoSuchMember(id))?;
        alter(member);
        let member = member.clone();
        members.with_a_voter(member)
    }

    fn grown(
        &self,
        name: &str,
        address: &str,
        key: Option<Fingerprint>,
        role: MemberRole,
        kind: Kind,
    ) -> Result<Changed, ChangeRefusal> {
        check(name)?;
        check(address)?;
        self.check_free(|other| other.name == name || other.address == address)?;
        if self.members.len() >= MEMBERS_MAX {
            return Err(ChangeRefusal::TooMany);
        }
        let id = match kind {
            Kind::Server => self.next_id,
            Kind::Witness => self.number_for_witness()?,
        };
        let mut members = self.clone();
        let (name, address) = (String::from(name), String::from(address));
        let member = Member { id, name, address, role, key };
        members.members.push(member.clone());
        members.members.sort_by_key(|member| member.id);
        members.next_id = self.next_id.next();
        members.departed.retain(|departed| Some(departed.key) != key);
        members.with_a_voter(member)
    }

    /// The number of a new witness, if the cluster has a use for one.
    fn number_for_witness(&self) -> Result<NodeId, ChangeRefusal> {
        // Two witnesses could be a majority without any server.
        self.check_free(|other| other.id.is_witness())?;
        if self.voting_servers().count() >= SERVERS_WITHOUT_WITNESS {
            return Err(ChangeRefusal::TooMany);
        }
        Ok(self.next_id.as_witness())
    }

    /// Returns these members without one, which the entry at `at` removes.
    pub(crate) fn without(&self, id: NodeId, at: Index) -> Self {
        let mut members = self.clone();
        members.members.retain(|member| member.id != id);
        if let Some(key) = self.get(id).and_then(|member| member.key) {
            let excess = (members.departed.len() + 1).saturating_sub(DEPARTED_MAX);
            members.departed.drain(..excess);
            members.departed.push(Departed { id, key, at });
        }
        members
    }

    fn with_a_voter(self, member: Member) -> Result<Changed, ChangeRefusal> {
        let has_voter = self.voting_servers().next().is_some();
        if has_voter {
            Ok(Changed { members: self, member })
        } else {
            Err(ChangeRefusal::LastVoter)
        }
    }

    fn check_free(&self, is_taken: impl Fn(&Member) -> bool) -> Result<(), ChangeRefusal> {
        let taken = self.members.iter().find(|member| is_taken(member));
        taken.map_or(Ok(()), |member| Err(ChangeRefusal::Taken(member.clone())))
    }

    /// Makes a learner that has caught up a voter, and removes the member that it replaces.
    pub(crate) fn promoted(&self, id: NodeId, at: Index) -> Option<Self> {
        let Some(MemberRole::Staging { replaces }) = self.get(id).map(|member| member.role) else {
            return None;
        };
        let mut members = replaces.map_or_else(|| self.clone(), |old| self.without(old, at));
        let member = members.members.iter_mut().find(|member| member.id == id)?;
        member.role = MemberRole::Voter;
        Some(members)
    }

    /// The next list to append on the way to `target`. If the voters differ, it has both sets of
    /// voters (thesis, 4.3); otherwise it is `target`.
    ///
    /// # Panics
    /// When either list is joint: one change has to end before the next one begins.
    #[must_use]
    pub fn on_the_way_to(&self, target: Self) -> Self {
        assert!(!self.is_joint() && !target.is_joint(), "one change at a time");
        if self.voters().eq(target.voters()) {
            return target;
        }
        let leaves = |member: &&Member| member.role.is_voter() && target.get(member.id).is_none();
        let leaving = self.members.iter().filter(leaves).cloned().collect();
        Self { outgoing_voters: self.voters().collect(), leaving, ..target }
    }

    /// These members after the joint change.
    pub(crate) fn settled(&self) -> Self {
        Self { outgoing_voters: Vec::new(), leaving: Vec::new(), ..self.clone() }
    }
}

fn check(text: &str) -> Result<(), ChangeRefusal> {
    let fits = !text.is_empty() && text.len() <= NAME_BYTES_MAX;
    if fits { Ok(()) } else { Err(ChangeRefusal::Invalid) }
}
