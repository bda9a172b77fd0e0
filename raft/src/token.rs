//! Join tokens: a line of text that lets one node join, or a stated number, within a limited time.
//!
//! The line has the address and key of a member, the cluster, and a secret of 128 bits. An Ed25519
//! key is derived from the secret. The log holds only its public half ([`JoinToken`]), so a
//! copy of the log is not enough to join.
//!
//! A token with several uses stands for as many tokens with one, whose secrets are derived from its own.
//!
//! The joining node signs a value that only this connection has (the TLS exporter, RFC 8446 section
//! 7.5), its own key's fingerprint and the cluster. So a proof that was overheard, or sent to the
//! wrong node, is useless on another connection or for another key.

use std::fmt;
use std::io;

use pickbox_raft_core::ids::{ClusterId, Fingerprint};
use pickbox_raft_core::members::JoinToken;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::identity::random_bytes;

/// The beginning of the line: name and version of the format.
const PREFIX: &str = "pickbox-join-1";
const MIRROR_PREFIX: &str = "pickbox-mirror-1";
const WITNESS_PREFIX: &str = "pickbox-witness-1";
/// Longest line; longer ones are refused.
pub const LINE_BYTES_MAX: usize = 512;
/// The most uses of one token: half of the keys that a cluster can list.
pub const USES_MAX: u8 = 32;
/// Longest address in it.
const ADDRESS_BYTES_MAX: usize = 256;
/// Labels that distinguish these hashes and signatures from all others.
const SEED_LABEL: &[u8] = b"pickbox join token seed 1";
const USE_LABEL: &[u8] = b"pickbox join token use 1";
const MIRROR_SEED_LABEL: &[u8] = b"pickbox mirror token seed 1";
const WITNESS_SEED_LABEL: &[u8] = b"pickbox witness token seed 1";
const PROOF_LABEL: &[u8] = b"pickbox join proof 1";

/// What a token admits. The same secret gives another key for each kind, so one cannot pass for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// A member of the cluster.
    Member,
    /// A mirror.
    Mirror,
    /// A witness.
    Witness,
}

impl TokenKind {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Member => PREFIX,
            Self::Mirror => MIRROR_PREFIX,
            Self::Witness => WITNESS_PREFIX,
        }
    }

    const fn seed_label(self) -> &'static [u8] {
        match self {
            Self::Member => SEED_LABEL,
            Self::Mirror => MIRROR_SEED_LABEL,
            Self::Witness => WITNESS_SEED_LABEL,
        }
    }
}

/// A token with its secret. Only [`Token::line`] shows the secret.
#[derive(Clone)]
pub struct Token {
    /// The address of the member that it names, `HOST:PORT`.
    pub address: String,
    /// The key of that member.
    pub key: Fingerprint,
    /// The cluster.
    pub cluster: ClusterId,
    kind: TokenKind,
    secret: Zeroizing<[u8; 16]>,
    /// How many nodes it admits.
    uses: u8,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("address", &self.address)
            .field("key", &self.key)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

impl Token {
    /// Creates a token for the member at `address`.
    ///
    /// # Errors
    /// When the kernel has no random bytes to give.
    pub fn generate(address: String, key: Fingerprint, cluster: ClusterId) -> io::Result<Self> {
        let secret = Zeroizing::new(random_bytes()?);
        Ok(Self { address, key, cluster, kind: TokenKind::Member, secret, uses: 1 })
    }

    /// Turns a new token into one for mirrors.
    #[must_use]
    pub fn for_mirrors(self) -> Self {
        Self { kind: TokenKind::Mirror, ..self }
    }

    /// Turns a new token into one for a witness.
    #[must_use]
    pub fn for_witness(self) -> Self {
        Self { kind: TokenKind::Witness, ..self }
    }

    /// What it admits.
    #[must_use]
    pub fn kind(&self) -> TokenKind {
        self.kind
    }

    /// The same token for this many nodes, from 1 to [`USES_MAX`].
    #[must_use]
    pub fn with_uses(self, uses: u8) -> Self {
        Self { uses: uses.clamp(1, USES_MAX), ..self }
    }

    /// The tokens for one node each that it stands for. Only these are listed and proved.
    #[must_use]
    pub fn single_uses(&self) -> Vec<Self> {
        if self.uses == 1 {
            return vec![self.clone()];
        }
        let single = |number: u8| {
            let hasher = Sha256::new_with_prefix(USE_LABEL).chain_update(&self.secret[..]);
            let hash: Zeroizing<[u8; 32]> =
                Zeroizing::new(hasher.chain_update([number]).finalize().into());
            let mut single = Self { uses: 1, ..self.clone() };
            single.secret.iter_mut().zip(hash.iter()).for_each(|(byte, new)| *byte = *new);
            single
        };
        (0..self.uses).map(single).collect()
    }

    /// The line for the joining node.
    #[must_use]
    pub fn line(&self) -> Zeroizing<String> {
        let Self { address, key, cluster, kind, secret, uses } = self;
        let prefix = kind.prefix();
        let uses = if *uses == 1 { String::new() } else { format!("{uses}x") };
        Zeroizing::new(format!("{prefix}/{address}/{key}/{cluster}/{uses}{}", *hex(&secret[..])))
    }

    /// Parses such a line; surrounding spaces and line ends are ignored. `None` if it is invalid or
    /// incomplete.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        if line.len() > LINE_BYTES_MAX {
            return None;
        }
        let (prefix, rest) = line.trim().split_once('/')?;
        let kinds = [TokenKind::Member, TokenKind::Mirror, TokenKind::Witness];
        let kind = kinds.into_iter().find(|kind| kind.prefix() == prefix)?;
        let mut parts = rest.split('/');
        let address = parts.next().filter(|address| !address.is_empty())?.to_owned();
        let key = Fingerprint(unhex(parts.next()?)?);
        let cluster = ClusterId(unhex(parts.next()?)?);
        let (uses, secret) = split_uses(parts.next()?)?;
        let secret = Zeroizing::new(unhex(secret)?);
        let plain =
            address.len() <= ADDRESS_BYTES_MAX && address.bytes().all(|b| b.is_ascii_graphic());
        let is_whole = parts.next().is_none() && plain;
        is_whole.then_some(Self { address, key, cluster, kind, secret, uses })
    }

    /// The public key, as stored in the log.
    #[must_use]
    pub fn public_key(&self) -> [u8; 32] {
        let pair = self.pair();
        let public = pair.as_ref().map(|pair| pair.public_key().as_ref());
        public.and_then(|public| public.try_into().ok()).unwrap_or_default()
    }

    /// Proves, on the connection with this `exporter`, that the node with `key` has the secret.
    pub(crate) fn prove(&self, exporter: &[u8; 32], key: Fingerprint) -> [u8; 64] {
        let signed = self.pair().map(|pair| pair.sign(&statement(exporter, key, self.cluster)));
        signed.and_then(|signed| signed.as_ref().try_into().ok()).unwrap_or([0; 64])
    }

    fn pair(&self) -> Option<Ed25519KeyPair> {
        let mut hasher = Sha256::new();
        hasher.update(self.kind.seed_label());
        hasher.update(&self.secret[..]);
        let seed: Zeroizing<[u8; 32]> = Zeroizing::new(hasher.finalize().into());
        Ed25519KeyPair::from_seed_unchecked(&seed[..]).ok()
    }
}

/// Whether `proof` shows, on the connection with this `exporter`, that the node with `key` has the
/// secret of `token`.
pub(crate) fn proves(
    token: &JoinToken,
    proof: &[u8; 64],
    exporter: &[u8; 32],
    of: (Fingerprint, ClusterId),
) -> bool {
    is_proof(&token.public_key, proof, exporter, of)
}

/// [`proves`] for the token with this public key.
pub(crate) fn is_proof(
    public_key: &[u8; 32],
    proof: &[u8; 64],
    exporter: &[u8; 32],
    (key, cluster): (Fingerprint, ClusterId),
) -> bool {
    let public = UnparsedPublicKey::new(&ED25519, public_key);
    public.verify(&statement(exporter, key, cluster), proof).is_ok()
}

/// The number of uses in the last part of a line, and the secret after it.
fn split_uses(part: &str) -> Option<(u8, &str)> {
    let Some((digits, secret)) = part.split_once('x') else { return Some((1, part)) };
    (2..=USES_MAX).find(|uses| uses.to_string() == digits).map(|uses| (uses, secret))
}

fn statement(exporter: &[u8; 32], key: Fingerprint, cluster: ClusterId) -> Vec<u8> {
    [PROOF_LABEL, exporter, &key.0, &cluster.0].concat()
}

fn hex(bytes: &[u8]) -> Zeroizing<String> {
    use fmt::Write as _;
    let mut text = Zeroizing::new(String::with_capacity(2 * bytes.len()));
    for byte in bytes {
        // Writing to memory does not fail.
        let _ = write!(text, "{byte:02x}");
    }
    text
}

/// Reads exactly `2 * N` lower-case hex digits.
fn unhex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digit = |byte: &u8| match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    };
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    if !rest.is_empty() || pairs.len() != N {
        return None;
    }
    let mut bytes = [0; N];
    for (byte, [high, low]) in bytes.iter_mut().zip(pairs) {
        *byte = digit(high)? << 4 | digit(low)?;
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::NodeId;

    use super::*;

    fn token() -> Token {
        let (key, cluster) = (Fingerprint([3; 32]), ClusterId([4; 16]));
        Token::generate("[::1]:8001".into(), key, cluster).unwrap()
    }

    fn listed(token: &Token) -> JoinToken {
        JoinToken {
            public_key: token.public_key(),
            name: None,
            issued_at: 0,
            expires_at: 1,
            issued_by: NodeId::new(1),
        }
    }

    /// A line is parsed as it was written. One that was cut or changed is invalid or proves
    /// nothing.
    #[test]
    fn a_line_is_read_whole_or_not_at_all() {
        let token = token();
        let line = token.line();
        let read = Token::parse(&format!("  {}\r\n", *line)).unwrap();
        assert_eq!(*read.line(), *line);
        assert_eq!(read.public_key(), token.public_key());
        for cut in 0..line.len() {
            assert!(Token::parse(&line[..cut]).is_none(), "cut at {cut}");
        }
        for wrong in ["", "x", "pickbox-join-2/a/b/c/d", &format!("{}/", *line), &"x".repeat(9999)]
        {
            assert!(Token::parse(wrong).is_none(), "{wrong}");
        }
        assert!(Token::parse(&line.to_uppercase()).is_none());
    }

    /// Each use has a key of its own, and a line with a higher number gains no listed one.
    #[test]
    fn a_token_stands_for_as_many_keys_as_it_has_uses() {
        let keys = |token: &Token| -> Vec<_> {
            token.single_uses().iter().map(Token::public_key).collect()
        };
        let one = token();
        assert_eq!(keys(&one), [one.public_key()]);
        let three = one.with_uses(3);
        let (line, listed) = (three.line(), keys(&three));
        assert_eq!(keys(&Token::parse(&line).unwrap()), listed);
        let more = keys(&Token::parse(&line.replace("/3x", "/32x")).unwrap());
        assert_eq!(more.iter().collect::<std::collections::BTreeSet<_>>().len(), 32);
        assert_eq!(more.iter().filter(|key| listed.contains(key)).count(), 3);
        assert!((0..line.len()).all(|cut| Token::parse(&line[..cut]).is_none()));
        for wrong in ["/x", "/0x", "/1x", "/03x", "/+3x", "/33x", "/3x3x"] {
            assert!(Token::parse(&line.replace("/3x", wrong)).is_none(), "{wrong}");
        }
    }

    /// fault 83, 93: a proof is valid only for one token, connection, key and cluster.
    #[test]
    fn a_proof_is_of_no_use_elsewhere() {
        let (token, other, exporter, key) = (token(), token(), [7; 32], Fingerprint([9; 32]));
        let (proof, known) = (token.prove(&exporter, key), listed(&token));
        assert!(proves(&known, &proof, &exporter, (key, token.cluster)));
        assert!(!proves(&listed(&other), &proof, &exporter, (key, token.cluster)));
        assert!(!proves(&known, &proof, &[8; 32], (key, token.cluster)));
        assert!(!proves(&known, &proof, &exporter, (Fingerprint([8; 32]), token.cluster)));
        assert!(!proves(&known, &proof, &exporter, (key, ClusterId([5; 16]))));
        for place in 0..proof.len() {
            let mut forged = proof;
            forged[place] ^= 1;
            assert!(!proves(&known, &forged, &exporter, (key, token.cluster)));
        }
    }

    /// fault 90: the log text of a token does not contain its secret.
    #[test]
    fn a_secret_is_not_shown() {
        let token = token();
        let line = token.line();
        let secret = line.rsplit('/').next().unwrap();
        assert!(!format!("{token:?} {:?}", listed(&token)).contains(secret));
        assert!(!hex(&token.public_key()).contains(secret));
    }
}
