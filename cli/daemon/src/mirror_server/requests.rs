//! Handles the requests of clients about mirrors and their tokens.

use pickbox_admin::join_tokens::{JoinLine, MirrorTerms, TokenReport, TokenRequest};
use pickbox_admin::mirrors::{MirrorRequest, TokenTerms};
use pickbox_admin::{Code, Refusal, Reply, engine_request};
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::TokenId;
use pickbox_types::mirrors::{MirrorChange, MirrorRefusal, MirrorToken};
use pickbox_types::requests::Answer;

use super::list::{MirrorList, wall_ms};
use crate::member_admin::{name_of, status};
use crate::token_admin::{KeyAdmin, own_entry};
use crate::witness;

impl MirrorList {
    /// Makes a mirror token, or revokes a mirror.
    pub(crate) fn handle(&self, request: MirrorRequest, own: &KeyAdmin) -> Result<Reply, Refusal> {
        match request {
            MirrorRequest::Token(terms) => self.create_token(terms, own),
            MirrorRequest::Revoke(name) => {
                let index = self.change(MirrorChange::Revoke(name)).map_err(|why| refusal(*why))?;
                Ok(Reply::Committed { index: index.get() })
            }
        }
    }

    /// Handles a request about join tokens. Listing and revoking cover mirror tokens too.
    pub(crate) fn tokens(&self, request: TokenRequest, own: &KeyAdmin) -> Result<Reply, Refusal> {
        if let TokenRequest::Create { name, is_witness: true, .. } = &request {
            witness::tokens::check(name.as_ref(), &own.log, &self.0)?;
        }
        let revoked = if let TokenRequest::Revoke(id) = &request { Some(*id) } else { None };
        match (own.tokens(request), revoked) {
            (Ok(Reply::Tokens(of_members)), _) => {
                Ok(Reply::Tokens([of_members, self.token_reports(own)?].concat()))
            }
            (Err(unknown), Some(id)) if unknown.code == Code::NotFound => {
                match self.change(MirrorChange::RevokeToken(TokenId(id.0))).map_err(|why| *why) {
                    Ok(_) => Ok(Reply::Revoked(id)),
                    Err(Answer::MirrorRefused(
                        MirrorRefusal::NoToken | MirrorRefusal::NeedsUpgrade,
                    )) => Err(unknown),
                    Err(other) => Err(refusal(other)),
                }
            }
            (other, _) => other,
        }
    }

    /// Makes a token that names this node. Its secret exists in this answer only.
    fn create_token(&self, terms: TokenTerms, own: &KeyAdmin) -> Result<Reply, Refusal> {
        let status = status(&own.log)?;
        let (me, key) = (own_entry(&status)?, own.keys.current().fingerprint());
        let token = Token::generate(me.address.clone(), key, status.cluster).map_err(|error| {
            Refusal::new(
                Code::Unsupported,
                format!("cannot get random bytes for the token: {error}"),
            )
        })?;
        let token = token.for_mirrors();
        let lifetime_ms = u64::try_from(terms.lifetime.as_millis()).unwrap_or_default();
        let listed = MirrorToken {
            public_key: token.public_key(),
            directory: terms.directory,
            name: terms.name.map(|name| name.to_string()),
            uses: terms.uses,
            expires_ms: wall_ms().saturating_add(lifetime_ms),
            issued_by: me.id,
        };
        self.change(MirrorChange::IssueToken(listed)).map_err(|why| refusal(*why))?;
        Ok(Reply::Token(JoinLine(token.line())))
    }

    fn token_reports(&self, own: &KeyAdmin) -> Result<Vec<TokenReport>, Refusal> {
        let (_, set) = self.read().ok_or_else(engine_request::busy)?;
        let (members, now_ms) = (status(&own.log)?.members, wall_ms());
        let report = |token: &MirrorToken| TokenReport {
            token_id: token.id().to_string(),
            node_id: token.name.clone(),
            issued_by: name_of(token.issued_by, &members),
            seconds_left: (token.expires_ms - now_ms) / 1_000,
            uses_left: token.uses,
            mirror: Some(MirrorTerms { directory: token.directory.clone() }),
            witness: false,
        };
        Ok(set.tokens(now_ms).map(report).collect())
    }
}

fn refusal(answer: Answer) -> Refusal {
    match answer {
        Answer::Unknown => Refusal::new(
            Code::Unknown,
            "the majority did not confirm the change in time, and may still commit it: check with `pickbox \
             mirrors` and `pickbox token list`",
        ),
        Answer::Behind => Refusal::new(
            Code::Busy,
            "this host is still catching up, so nothing was changed: try again, or use another host",
        ),
        other => engine_request::refusal(other),
    }
}
