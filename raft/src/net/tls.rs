//! TLS between nodes: only version 1.3, with raw public keys on both sides (RFC 8446, RFC 7250),
//! without certificates and without resumption.
//!
//! A resumed session proves no key, so a removed member could return by it. Therefore the acceptor
//! issues no tickets and stores no sessions, and the dialer requests none.
//!
//! The dialer knows which key it expects, and names it in the server name, since a node has two
//! keys while its key is being changed. The acceptor accepts any key here. The thread that knows
//! the members decides afterwards what its owner may do (`acceptor`).

use std::io;
use std::sync::Arc;

use pickbox_raft_core::ids::Fingerprint;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct,
    DistinguishedName, Error, InvalidMessage, PeerIncompatible, ServerConfig, SignatureScheme,
};

use super::protocol::Protocol;
use crate::keys::{KeyRing, NodeKey, fingerprint};

/// The protocol name of joining nodes.
pub(crate) const JOIN: &[u8] = b"pickbox-join/1";
/// The protocol name of mirrors.
pub(crate) const MIRROR: &[u8] = b"pickbox-mirror/1";

/// The protocols that members offer each other (RFC 7301), the newest first.
pub(crate) fn of_members() -> Vec<Vec<u8>> {
    Protocol::SUPPORTED.map(Protocol::name).to_vec()
}

/// The protocols that a joining node offers.
pub(crate) fn of_joiners() -> Vec<Vec<u8>> {
    vec![JOIN.to_vec()]
}

#[expect(
    deprecated,
    reason = "it is so for lacking a post-quantum key exchange, which no released version has either"
)]
fn provider() -> Arc<CryptoProvider> {
    use rustls::crypto::ring;
    Arc::new(CryptoProvider {
        cipher_suites: vec![
            ring::cipher_suite::TLS13_AES_128_GCM_SHA256,
            ring::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
        ],
        kx_groups: vec![ring::kx_group::X25519],
        ..ring::default_provider()
    })
}

/// The configuration of accepted connections.
///
/// # Errors
/// None with the provider above.
pub(crate) fn acceptor(keys: &KeyRing) -> Result<Arc<ServerConfig>, Error> {
    let provider = provider();
    let verifier = AnyKey(provider.signature_verification_algorithms);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::new(WantedKey(keys.clone())));
    // rustls chooses the first of these that the dialer also has, whatever the dialer's order.
    config.alpn_protocols = [of_members(), of_joiners(), vec![MIRROR.to_vec()]].concat();
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.max_early_data_size = 0;
    Ok(Arc::new(config))
}

/// The keys that a dialer accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pin {
    /// One of these; preferably the first.
    OneOf(Vec<Fingerprint>),
    /// Any key: the caller identifies the peer in another way.
    Any,
}

/// Creates the TLS side of a connection to be dialed with the key `mine` and the protocols `alpn`.
///
/// # Errors
/// None with the provider above.
pub(crate) fn dialer(
    mine: &NodeKey,
    pin: Pin,
    alpn: Vec<Vec<u8>>,
) -> Result<ClientConnection, Error> {
    let name = match &pin {
        Pin::OneOf(keys) => server_name(keys.first().copied().unwrap_or_default()),
        Pin::Any => server_name(Fingerprint::default()),
    };
    ClientConnection::new(Arc::new(configuration(mine, pin, alpn)?), name?)
}

/// The configuration of dialed connections.
///
/// # Errors
/// None with the provider above.
pub(crate) fn configuration(
    mine: &NodeKey,
    pin: Pin,
    alpn: Vec<Vec<u8>>,
) -> Result<ClientConfig, Error> {
    let provider = provider();
    let algorithms = provider.signature_verification_algorithms;
    let mine = AlwaysResolvesClientRawPublicKeys::new(mine.certified());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinnedKey { pin, algorithms }))
        .with_client_cert_resolver(Arc::new(mine));
    config.alpn_protocols = alpn;
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// A fingerprint as a server name: two labels of 32 hex digits, since a label has at most 63 bytes.
fn server_name(key: Fingerprint) -> Result<ServerName<'static>, Error> {
    let digits = key.to_string();
    let (first, second) = digits.split_at(32);
    let name = ServerName::try_from(format!("{first}.{second}.key"));
    name.map_err(|_| Error::General("a fingerprint is a name".to_owned()))
}

fn wanted(name: &str) -> Option<Fingerprint> {
    let digits: String = name.strip_suffix(".key")?.split('.').collect();
    let (pairs, []) = digits.as_bytes().as_chunks::<2>() else { return None };
    let byte = |pair: &[u8; 2]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    let bytes: Option<Vec<u8>> = pairs.iter().map(byte).collect();
    bytes?.try_into().ok().map(Fingerprint)
}

/// The key that the other side has proved.
pub(crate) fn shown(certificates: Option<&[CertificateDer<'_>]>) -> Option<Fingerprint> {
    certificates?.first().map(|key| fingerprint(key))
}

/// Whether the other side does not use TLS at all.
pub(crate) fn is_foreign(error: &io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    matches!(inner, Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)))
}

/// Why a connection failed, for people.
pub(crate) fn in_words(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match inner {
        None => error.to_string(),
        Some(Error::InvalidCertificate(_)) => {
            "the remote side presented an unexpected key".to_owned()
        }
        Some(Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            "the remote side uses another version of the protocol".to_owned()
        }
        Some(Error::AlertReceived(AlertDescription::AccessDenied)) => {
            "the remote side expects another key than this host has".to_owned()
        }
        Some(error) => format!("TLS handshake failed: {error}"),
    }
}

fn verify_signature(
    message: &[u8],
    key: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let key = SubjectPublicKeyInfoDer::from(key.as_ref());
    verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
}

/// Never called, because TLS 1.2 is disabled.
fn no_tls12() -> Result<HandshakeSignatureValid, Error> {
    Err(PeerIncompatible::Tls12NotOffered.into())
}

/// Chooses the acceptor's key: the one that the dialer expects, if this node has it.
#[derive(Debug)]
struct WantedKey(KeyRing);

impl ResolvesServerCert for WantedKey {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.wanted(hello.server_name().and_then(wanted)).certified())
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }
}

/// Accepts any key that the peer has proved.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

impl ClientCertVerifier for AnyKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        no_tls12()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(message, key, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

/// Accepts only the expected keys.
#[derive(Debug)]
struct PinnedKey {
    pin: Pin,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedKey {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match &self.pin {
            Pin::OneOf(keys) if !keys.contains(&fingerprint(key)) => {
                Err(CertificateError::ApplicationVerificationFailure.into())
            }
            Pin::OneOf(_) | Pin::Any => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        no_tls12()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(message, key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
