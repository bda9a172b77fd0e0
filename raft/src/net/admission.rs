//! Decides whether a node may join whose key is not a current member's. A pure decision.

use std::time::Duration;

use pickbox_raft_core::event::JoinAuthorization;
use pickbox_raft_core::ids::{ClusterId, Fingerprint};
use pickbox_raft_core::members::JoinToken;

use super::hello::HandshakeRefusal;
use super::join_request::JoinRequest;
use super::trust::Trust;
use crate::address::literal;
use crate::token;

/// A node that wants to join.
#[derive(Clone, Debug)]
pub(crate) struct Applicant<'a> {
    pub(crate) request: &'a JoinRequest,
    /// The key that it has proved.
    pub(crate) key: Fingerprint,
    /// Whether it runs on this host as the user of this process or as root.
    pub(crate) is_own: bool,
    /// A secret that only the two ends of its connection know.
    pub(crate) exporter: [u8; 32],
}

/// Returns what authorizes the applicant to join `cluster`, as far as this node knows. `time` is
/// since 1970. The leader checks again when it makes the change, because a token may have been used
/// meanwhile. A token that the applicant presents counts first, although it may not need one, so
/// that joining uses the token up.
///
/// # Errors
/// The refusal to send.
pub(crate) fn authorize(
    trust: &Trust,
    cluster: ClusterId,
    applicant: &Applicant<'_>,
    time: Duration,
) -> Result<JoinAuthorization, HandshakeRefusal> {
    let request = applicant.request;
    // A former member, or a node with a token, names its cluster.
    if request.cluster != ClusterId::default() && request.cluster != cluster {
        return Err(HandshakeRefusal::WrongCluster { ours: cluster });
    }
    let token = proved_token(trust, cluster, applicant, time);
    // A witness and a server must each get what they ask for. Otherwise the token of a witness would open the folder,
    // or a machine that is meant to be a witness would be sent all files.
    let token = token.filter(|token| token.is_for_witness() == request.is_witness);
    let listed = trust.member_with(applicant.key);
    if request.is_witness || listed.is_some_and(|member| member.id.is_witness()) {
        // The key of a witness is no warrant either: an admin decides whether one that lost its state may return.
        let token = token.map(|token| JoinAuthorization::Token(token.public_key));
        return token.ok_or(HandshakeRefusal::NotAdmitted);
    }
    let is_listed = listed.is_some_and(|member| member.name == request.name);
    // For another name, or for the name of a member with another key, a token admits nobody.
    let admits = |token: &&JoinToken| match token.name.as_deref() {
        Some(name) => name == request.name,
        None => is_listed || !trust.has_name(&request.name),
    };
    if let Some(token) = token.filter(admits) {
        return Ok(JoinAuthorization::Token(token.public_key));
    }
    if is_listed {
        return Ok(JoinAuthorization::Listed);
    }
    // A node with an address elsewhere has come through a forwarded port. A host name counts
    // as elsewhere, whatever a name server says.
    let is_here = literal(&request.address).is_some_and(|at| at.ip().to_canonical().is_loopback());
    if applicant.is_own && is_here {
        return Ok(JoinAuthorization::SameUser);
    }
    // The leader says why this token does not admit it.
    let token = token.map(|token| JoinAuthorization::Token(token.public_key));
    token.ok_or(HandshakeRefusal::NotAdmitted)
}

/// The applicant's token, if the token is valid and the applicant has its secret.
fn proved_token<'a>(
    trust: &'a Trust,
    cluster: ClusterId,
    applicant: &Applicant<'_>,
    time: Duration,
) -> Option<&'a JoinToken> {
    let Applicant { request, key, exporter, .. } = applicant;
    let token = trust.token(&request.token)?;
    let is_over = time.as_secs() >= token.expires_at;
    let is_proved = token::proves(token, &request.proof, exporter, (*key, cluster));
    (is_proved && !is_over).then_some(token)
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::NodeId;
    use pickbox_raft_core::members::Members;

    use super::*;
    use crate::net::probe::everywhere;
    use crate::token::Token;

    const CLUSTER: ClusterId = ClusterId([1; 16]);
    const KEY: Fingerprint = Fingerprint([2; 32]);

    /// The members of a cluster with one member, `node1`, and this token.
    fn trust(token: &Token) -> Trust {
        let mut members =
            Members::bootstrap("node1".into(), "10.0.0.1:1".into(), Fingerprint([9; 32]));
        members.tokens.push(JoinToken {
            public_key: token.public_key(),
            name: None,
            issued_at: 1_000,
            expires_at: 4_600,
            issued_by: NodeId::new(1),
        });
        everywhere(&members)
    }

    fn request(token: Option<&Token>, exporter: &[u8; 32]) -> JoinRequest {
        JoinRequest {
            cluster: token.map_or_default(|token| token.cluster),
            token: token.map_or([0; 32], Token::public_key),
            proof: token.map_or([0; 64], |token| token.prove(exporter, KEY)),
            name: "node4".into(),
            address: "10.0.0.4:1".into(),
            is_witness: false,
        }
    }

    fn token() -> Token {
        Token::generate("10.0.0.1:1".into(), Fingerprint([9; 32]), CLUSTER).unwrap()
    }

    /// faults 66, 81, 83, 93: all cases in which a node may join, and those in which it may not.
    #[test]
    fn who_may_join_and_who_may_not() {
        let (known, other, exporter) = (token(), token(), [5; 32]);
        let trust = trust(&known);
        let good = request(Some(&known), &exporter);
        let at = |seconds| Duration::from_secs(seconds);
        let decide = |request: &JoinRequest, key, is_own, time| {
            let applicant = Applicant { request, key, is_own, exporter };
            authorize(&trust, CLUSTER, &applicant, time)
        };
        let by_token = Ok(JoinAuthorization::Token(known.public_key()));
        let refused = Err(HandshakeRefusal::NotAdmitted);
        assert_eq!(decide(&good, KEY, false, at(4_599)), by_token);
        assert_eq!(decide(&good, KEY, false, at(4_600)), refused, "it is over");
        let stolen = Fingerprint([3; 32]);
        assert_eq!(decide(&good, stolen, false, at(0)), refused, "the proof is for another key");
        let replayed = request(Some(&known), &[6; 32]);
        assert_eq!(decide(&replayed, KEY, false, at(0)), refused, "of another connection");
        assert_eq!(decide(&request(Some(&other), &exporter), KEY, false, at(0)), refused);
        assert_eq!(decide(&request(None, &exporter), KEY, false, at(0)), refused);
        let here = JoinRequest { address: "127.0.0.1:4".into(), ..request(None, &exporter) };
        assert_eq!(decide(&here, KEY, true, at(0)), Ok(JoinAuthorization::SameUser));
        assert_eq!(
            decide(&request(None, &exporter), KEY, true, at(0)),
            refused,
            "a forwarded port"
        );
        assert_eq!(decide(&here, KEY, false, at(0)), refused, "another user");
        let elsewhere = JoinRequest { cluster: ClusterId([8; 16]), ..good.clone() };
        let wrong = Err(HandshakeRefusal::WrongCluster { ours: CLUSTER });
        assert_eq!(decide(&elsewhere, KEY, true, at(0)), wrong);
        let member = Fingerprint([9; 32]);
        let again = JoinRequest { name: "node1".into(), ..request(None, &exporter) };
        assert_eq!(decide(&again, member, false, at(0)), Ok(JoinAuthorization::Listed));
        assert_eq!(
            decide(&request(None, &exporter), member, false, at(0)),
            refused,
            "another name"
        );
        assert_eq!(decide(&again, KEY, false, at(0)), refused, "a name without its key");
    }

    #[test]
    fn a_token_admits_only_the_kind_of_member_that_it_was_made_for() {
        let exporter = [5; 32];
        for is_for_witness in [false, true] {
            let known = token();
            let mut members = trust(&known).newest().members.clone();
            if is_for_witness {
                members.tokens[0].issued_by = NodeId::new(1).as_witness();
            }
            for is_witness in [false, true] {
                let request = JoinRequest { is_witness, ..request(Some(&known), &exporter) };
                let applicant = Applicant { request: &request, key: KEY, is_own: false, exporter };
                let found = authorize(&everywhere(&members), CLUSTER, &applicant, Duration::ZERO);
                assert_eq!(found.is_ok(), is_witness == is_for_witness);
            }
        }
    }

    /// fault 93: a node that needs no token uses up the one that it presents, if it has the secret.
    #[test]
    fn a_token_counts_even_if_it_is_not_needed() {
        let (known, exporter) = (token(), [5; 32]);
        let trust = trust(&known);
        let decide = |request: &JoinRequest, key, is_own, seconds| {
            let applicant = Applicant { request, key, is_own, exporter };
            authorize(&trust, CLUSTER, &applicant, Duration::from_secs(seconds))
        };
        let here =
            JoinRequest { address: "127.0.0.1:4".into(), ..request(Some(&known), &exporter) };
        let public_key = known.public_key();
        let with_token = Ok(JoinAuthorization::Token(public_key));
        assert_eq!(decide(&here, KEY, true, 0), with_token);
        let same_user = Ok(JoinAuthorization::SameUser);
        assert_eq!(decide(&here, KEY, true, 4_600), same_user, "the token is over");
        let unproved = JoinRequest { proof: [0; 64], ..here.clone() };
        assert_eq!(decide(&unproved, KEY, true, 0), same_user, "a public key is no secret");
        let member = Fingerprint([9; 32]);
        let proof = known.prove(&exporter, member);
        let again = JoinRequest { name: "node1".into(), proof, ..here.clone() };
        assert_eq!(decide(&again, member, false, 0), with_token);
        // Under the name of a member that has another key, a token for any name admits nobody.
        let lost = JoinRequest { name: "node1".into(), ..here.clone() };
        assert_eq!(decide(&lost, KEY, true, 0), same_user);
    }
}
