//! Handles requests about join tokens, and about this node's own key.

use std::time::{Duration, Instant};

use pickbox_admin::join_tokens::{JoinLine, TokenId as ShownId, TokenReport, TokenRequest};
use pickbox_admin::members::NodeName;
use pickbox_admin::node::AbsentMembers;
use pickbox_admin::{Code, Refusal, Reply};
use pickbox_raft::Handle;
use pickbox_raft::api::{Change, MemberStatus, Status};
use pickbox_raft::disk::{Disk, RealDisk};
use pickbox_raft::keys::{KeyError, KeyRing};
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::{Fingerprint, TokenId};
use pickbox_raft_core::limits::TOKENS_MAX;
use pickbox_raft_core::members::{JoinToken, Member};
use pickbox_support::clock;

use crate::member_admin::{CHANGE, await_status, change, name_of, status};
use crate::token_uses;

/// What is needed to make tokens and to change this node's key.
#[derive(Debug)]
pub(crate) struct KeyAdmin {
    pub(crate) log: Handle,
    pub(crate) keys: KeyRing,
    pub(crate) disk: RealDisk,
}

impl KeyAdmin {
    /// Makes, lists or revokes join tokens.
    pub(crate) fn tokens(&self, request: TokenRequest) -> Result<Reply, Refusal> {
        match request {
            TokenRequest::Create { name, lifetime, uses, is_witness } => {
                self.create(name.as_ref(), lifetime, uses, is_witness)
            }
            TokenRequest::List => status(&self.log).map(|status| Reply::Tokens(list(&status))),
            TokenRequest::Revoke(id) => self.revoke(id),
        }
    }

    /// Makes a join token that names this node. Its secret exists in this answer only.
    fn create(
        &self,
        name: Option<&NodeName>,
        lifetime: Duration,
        uses: u8,
        is_witness: bool,
    ) -> Result<Reply, Refusal> {
        let status = status(&self.log)?;
        let me = own_entry(&status)?;
        let key = self.keys.current().fingerprint();
        let token = Token::generate(me.address.clone(), key, status.cluster).map_err(|error| {
            Refusal::new(
                Code::Unsupported,
                format!("cannot get random bytes for the token: {error}"),
            )
        })?;
        let token = if is_witness { token.for_witness() } else { token };
        let now = clock::wall();
        let listed = JoinToken {
            public_key: token.public_key(),
            name: name.map(ToString::to_string),
            issued_at: now.as_secs(),
            expires_at: now.saturating_add(lifetime).as_secs(),
            issued_by: if is_witness { me.id.as_witness() } else { me.id },
        };
        let (token, listed) =
            (token.with_uses(uses), token_uses::set_apart(listed, &status.tokens));
        let valid = status.tokens.iter().filter(|key| key.expires_at > listed.issued_at).count();
        if uses > 1 && valid + usize::from(uses) > TOKENS_MAX {
            return Err(Refusal::new(
                Code::TooMany,
                format!(
                    "all join tokens together can have {TOKENS_MAX} uses, and they have {valid}; ask for fewer, \
                     or revoke one with `pickbox token revoke ID`"
                ),
            ));
        }
        let mut id = listed.id();
        // If this fails midway, nobody ever learns the secret of the keys that are listed.
        for single in token.single_uses() {
            let key = JoinToken { public_key: single.public_key(), ..listed.clone() };
            id = key.id();
            change(&self.log, Change::IssueToken(key))?;
        }
        // The leader has the token, but the new node asks this one first.
        await_status(&self.log, |status| status.tokens.iter().any(|token| token.id() == id));
        Ok(Reply::Token(JoinLine(token.line())))
    }

    /// Revokes all uses of a token. The named one goes last, so that an interrupted request can be repeated.
    fn revoke(&self, id: ShownId) -> Result<Reply, Refusal> {
        let (named, listed) = (TokenId(id.0), status(&self.log)?.tokens);
        let token = listed.iter().find(|key| key.id() == named);
        let is_other_use = |key: &&JoinToken| {
            key.id() != named && token.is_some_and(|token| token_uses::are_of_one_token(token, key))
        };
        let mut outcome = Ok(Reply::Revoked(id));
        let mut has_revoked = false;
        for key in listed.iter().filter(is_other_use).map(JoinToken::id).chain([named]) {
            match change(&self.log, Change::RevokeToken(key)) {
                Ok(_) => has_revoked = true,
                // A node has just joined with it.
                Err(refusal) if refusal.code == Code::NotFound => outcome = Err(refusal),
                Err(refusal) => return Err(refusal),
            }
        }
        if has_revoked { Ok(Reply::Revoked(id)) } else { outcome }
    }

    /// Gives this node a new key. Each step is durable before the next one, and a step that was taken is not
    /// repeated. So a second request continues where the first one stopped.
    pub(crate) fn rotate(&self, absent: AbsentMembers) -> Result<Reply, Refusal> {
        let status = status(&self.log)?;
        let me = own_entry(&status)?.id;
        if let (AbsentMembers::Refuse, Some(missing)) = (absent, unreached(&status)) {
            return Err(not_reached(missing));
        }
        let next = self.keys.prepare_next(&self.disk).map_err(|error| no_key(&error))?;
        let key = next.fingerprint();
        change(&self.log, Change::Rekey { id: me, key })?;
        if !self.await_in_force(key, clock::now() + CHANGE) {
            return Err(Refusal::new(
                Code::Unknown,
                "the cluster accepted the new key, but this host has not received the confirmation yet; it \
                 switches to the key automatically when it does. `pickbox member list` shows the current key",
            ));
        }
        self.keys.settle(&self.disk).map_err(|error| not_settled(&error))?;
        Ok(Reply::KeyChanged(key.to_string()))
    }

    /// Waits until the log of this node has put the key in force.
    fn await_in_force(&self, key: Fingerprint, end: Instant) -> bool {
        let news = self.keys.news();
        while self.keys.current().fingerprint() != key {
            let left = end.saturating_duration_since(clock::now());
            if news.recv_timeout(left).is_err() {
                break;
            }
        }
        self.keys.current().fingerprint() == key
    }

    /// Writes the key that the log has put in force to the state directory. If that fails, both keys stay
    /// there, and the next start or change does it.
    pub(crate) fn settle(&self) {
        settle(&self.keys, &self.disk);
    }
}

fn settle<D: Disk>(keys: &KeyRing, disk: &D) {
    let key = keys.current().fingerprint();
    match keys.settle(disk) {
        Ok(()) => log::info!("event=key_in_force key={key}"),
        Err(error) => log::error!("event=key_not_settled key={key} error=\"{error}\""),
    }
}

pub(crate) fn own_entry(status: &Status) -> Result<&Member, Refusal> {
    let own = status.members.iter().find(|known| known.member.id == status.node);
    own.map(|known| &known.member).ok_or_else(|| {
        Refusal::new(
            Code::NotFound,
            "this host is not a member of the cluster; send the request to one that is (`pickbox member list` lists them)",
        )
    })
}

/// A member that was connected once, and cannot be reached now.
fn unreached(status: &Status) -> Option<&Member> {
    let is_away = |known: &&MemberStatus| !known.connected && known.member.key.is_some();
    status.members.iter().find(is_away).map(|known| &known.member)
}

fn not_reached(Member { name, address, .. }: &Member) -> Refusal {
    let text = format!(
        "{name} at {address} cannot be reached, so nothing was changed. If all other hosts changed their \
         keys while it is offline, it could not connect again. Start {name} or remove it first. If the key \
         was stolen, do not wait: `pickbox member rotate-key --anyway`"
    );
    Refusal::new(Code::TooFew, text)
}

fn no_key(error: &KeyError) -> Refusal {
    let code = match error {
        KeyError::Disk(error) if error.is_full() => Code::NoSpace,
        _ => Code::Unsupported,
    };
    Refusal::new(code, format!("a new key cannot be stored: {error}; nothing was changed"))
}

fn not_settled(error: &KeyError) -> Refusal {
    let text = format!(
        "the new key is in use, but the file node.key still contains the old one: {error}. Free some disk \
         space, and do not remove node.key.next: the next start moves it into place"
    );
    Refusal::new(Code::Unknown, text)
}

/// The join tokens that are still valid.
fn list(status: &Status) -> Vec<TokenReport> {
    let now = clock::wall().as_secs();
    let report = |(token, uses_left): (&JoinToken, u8)| {
        let seconds_left = token.expires_at.checked_sub(now).filter(|left| *left > 0)?;
        Some(TokenReport {
            token_id: token.id().to_string(),
            node_id: token.name.clone(),
            issued_by: name_of(token.issued_by.unmarked(), &status.members),
            seconds_left,
            uses_left: uses_left.into(),
            mirror: None,
            witness: token.is_for_witness(),
        })
    };
    token_uses::tokens(&status.tokens).into_iter().filter_map(report).collect()
}
