//! The node's side: who is let in, and how a connection gets from the thread `gate` to its owner.
//!
//! A refusal is final, so a node that is merely behind must not give one. An unknown guest therefore waits until the
//! owner has confirmed the list with the cluster, at a time after the guest's request.

use std::collections::BTreeSet;
use std::io::{self, IoSlice, Write as _};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_raft_core::ids::{ClusterId, Fingerprint};

use super::answer::Admission;
use super::stream::{Closer, GuestStream, SharedSocket};
use crate::net::Waker;
use crate::net::join_request::JoinRequest;
use crate::net::stream::Stream;
use crate::token;

/// Number of guests that may wait for the owner of the door.
const ARRIVALS_MAX: usize = 64;

/// The guests that a node lets in.
#[derive(Clone, Debug, Default)]
pub struct GuestList {
    /// Their keys.
    pub keys: BTreeSet<Fingerprint>,
    /// The public keys of the valid tokens.
    pub tokens: BTreeSet<[u8; 32]>,
    /// The list includes all that the cluster had committed at this time.
    pub confirmed: Option<Instant>,
}

/// A token that a guest has proved, and the name that it asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enrolment {
    /// The public key of the token.
    pub token: [u8; 32],
    /// The name. It is not checked yet.
    pub name: String,
}

impl Enrolment {
    /// Whether the guest only wants a preview. Its token may then be that of a member.
    #[must_use]
    pub fn is_preview(&self) -> bool {
        self.name.is_empty()
    }
}

/// A connection that has sent its request.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) key: Fingerprint,
    /// The token whose secret it has, whether or not that is listed.
    pub(crate) proved: Option<Enrolment>,
    pub(crate) asked_at: Instant,
}

/// What becomes of a [`Caller`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Pass(Option<Enrolment>),
    /// The list may be out of date.
    Wait,
    Refuse(&'static str),
}

impl Caller {
    pub(crate) fn new(
        request: JoinRequest,
        exporter: &[u8; 32],
        (key, cluster): (Fingerprint, ClusterId),
        asked_at: Instant,
    ) -> Self {
        let JoinRequest { token, proof, name, .. } = request;
        let is_proved =
            token != [0; 32] && token::is_proof(&token, &proof, exporter, (key, cluster));
        Self { key, proved: is_proved.then_some(Enrolment { token, name }), asked_at }
    }

    pub(super) fn decide(&self, list: &GuestList) -> Decision {
        if list.keys.contains(&self.key) {
            return Decision::Pass(None);
        }
        match &self.proved {
            Some(proved) if list.tokens.contains(&proved.token) => {
                Decision::Pass(Some(proved.clone()))
            }
            _ if list.confirmed.is_none_or(|at| at <= self.asked_at) => Decision::Wait,
            Some(_) => Decision::Refuse(
                "the mirror token has expired, is used up or was revoked: create a new one on a host of the cluster with \
                 `pickbox token create --mirror DIR`",
            ),
            None => Decision::Refuse(
                "the cluster does not list this mirror, so it was revoked or never admitted: create a token on a \
                 host of the cluster with `pickbox token create --mirror DIR`, and pass it with --token-file",
            ),
        }
    }
}

/// A guest that has proved a listed key or token, and waits for the answer.
#[derive(Debug)]
pub struct Guest {
    /// Its key.
    pub key: Fingerprint,
    /// Its address.
    pub peer: SocketAddr,
    /// Set if its key is not listed yet.
    pub enrolment: Option<Enrolment>,
    stream: GuestStream,
}

impl Guest {
    /// A handle that ends its connection.
    #[must_use]
    pub fn closer(&self) -> Closer {
        self.stream.closer()
    }

    /// Lets it in.
    ///
    /// # Errors
    /// When the connection is lost.
    pub fn welcome(mut self) -> io::Result<GuestStream> {
        self.stream.write_all(&Admission::Welcome.encode())?;
        Ok(self.stream)
    }

    /// Tells it that no node will let it in.
    pub fn refuse(self, reason: String) {
        self.part(&Admission::Refused(reason));
    }

    /// Tells it to try another node, or again later.
    pub fn put_off(self, reason: String) {
        self.part(&Admission::Later(reason));
    }

    fn part(mut self, answer: &Admission) {
        // Without the answer it tries again.
        let _ = self.stream.write_all(&answer.encode());
    }
}

type SharedList = Arc<Mutex<Arc<GuestList>>>;

/// The owner's end. Until it sets a list, no guest is let in.
#[derive(Clone, Debug)]
pub struct GuestDoor {
    /// The guests that may come in. The channel ends with the thread `gate`.
    pub arrivals: Receiver<Guest>,
    /// Signals that an unknown guest waits for a confirmed list.
    pub doubts: Receiver<()>,
    list: SharedList,
    gate: Waker,
}

impl GuestDoor {
    /// Replaces the list.
    pub fn set_list(&self, list: GuestList) {
        *self.list.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(list);
        self.gate.wake();
    }
}

/// The end of the thread `gate`.
#[derive(Debug)]
pub(crate) struct Reception {
    pub(crate) door: GuestDoor,
    arrivals: Sender<Guest>,
    doubts: Sender<()>,
    /// The list by which the waiting guests were judged.
    list: Arc<GuestList>,
}

impl Reception {
    pub(crate) fn new(gate: Waker) -> Self {
        let ((arrivals, arrived), (doubts, doubted)) = (bounded(ARRIVALS_MAX), bounded(1));
        let list = Arc::<GuestList>::default();
        let shared = Arc::new(Mutex::new(Arc::clone(&list)));
        let door = GuestDoor { arrivals: arrived, doubts: doubted, list: shared, gate };
        Self { door, arrivals, doubts, list }
    }

    /// Takes the owner's newest list. Returns whether it is another one than before.
    pub(crate) fn refresh(&mut self) -> bool {
        let newest = Arc::clone(&self.door.list.lock().unwrap_or_else(PoisonError::into_inner));
        !Arc::ptr_eq(&std::mem::replace(&mut self.list, newest), &self.list)
    }

    pub(crate) fn decide(&self, caller: &Caller) -> Decision {
        let decision = caller.decide(&self.list);
        if decision == Decision::Wait {
            // If the channel is full, the owner has a signal already.
            let _ = self.doubts.try_send(());
        }
        decision
    }

    /// Hands a connection to the owner. If too many wait there, it is closed, and the guest tries again.
    pub(crate) fn pass(
        &self,
        stream: Stream,
        (key, peer): (Fingerprint, SocketAddr),
        enrolment: Option<Enrolment>,
    ) {
        let secured = stream.map_socket(|socket| SharedSocket::new(socket.into()));
        if let Ok(stream) = GuestStream::new(secured) {
            let _ = self.arrivals.try_send(Guest { key, peer, enrolment, stream });
        }
    }

    /// Sends a final refusal, without waiting.
    pub(crate) fn refuse(stream: &mut Stream, reason: &str) {
        let _ = stream.write_vectored(&[IoSlice::new(&Admission::Refused(reason.into()).encode())]);
    }

    /// Tells a guest that has waited in vain to try again.
    pub(crate) fn put_off(stream: &mut Stream) {
        let reason =
            "the host does not know this mirror, and cannot confirm that with the cluster now";
        let _ = stream.write_vectored(&[IoSlice::new(&Admission::Later(reason.into()).encode())]);
    }
}
