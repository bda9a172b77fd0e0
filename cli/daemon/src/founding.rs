//! The first start of a node that is told of its peers: it finds out whether their cluster exists.
//!
//! A first node whose disk was wiped looks like a new one. So it creates a cluster only when *every* peer has said that
//! it has no state either. Silence proves nothing: the silent host may have all the data. For this, a node without state
//! answers one question on its peer port while it waits (docs/internals/format.md).
//!
//! The answers are not authenticated, since there are no keys yet. They admit nobody: joining still takes a token.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, after, bounded};
use pickbox_base::exit::AnyError;
use pickbox_base::notify::Notifier;
use pickbox_base::settings::config::holds_state;
use pickbox_base::settings::options::{DaemonOptions, StartMode};
use pickbox_raft::join;
use pickbox_raft::keys::KeyRing;
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::{ClusterId, Fingerprint};
use pickbox_store::engine::ExistingFilesPolicy;
use pickbox_support::clock;

use crate::joining;

/// The question, and the beginnings of its two answers. A random name of the process follows them.
const QUESTION: &[u8; 16] = b"pickbox-state 1\n";
const WAITS: &str = "none waits ";
const FOUNDS: &str = "none founds ";
/// The longest answer.
const ANSWER_BYTES_MAX: u64 = 128;
/// Time limit for each step of asking.
const ASK_MAX: Duration = Duration::from_secs(2);
/// Time limit for each step of answering: shorter, so that one idle connection makes no asker give up.
const ANSWER_MAX: Duration = Duration::from_millis(500);
/// How often the port is checked for a question.
const LISTEN_EVERY: Duration = Duration::from_millis(20);
/// Pauses between rounds of questions.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How often a waiting node repeats why it waits.
const TELL_EVERY: Duration = Duration::from_secs(30);

/// What is at the address of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PeerAnswer {
    /// A member of this cluster.
    Member(ClusterId),
    /// A node without state that waits to join, or this very node.
    New,
    /// Another node without state that would create a cluster.
    Founder,
    /// No answer, and why.
    Silent(String),
}

/// What this node is set up to do.
#[derive(Clone, Debug)]
struct Intent {
    /// Whether it may create the cluster.
    founds: bool,
    /// The cluster of its join token, if it needs one; or why it has no token that it can use.
    token: Result<Option<ClusterId>, String>,
}

/// What a node without state does next.
#[derive(Clone, Debug, PartialEq, Eq)]
enum FoundingStep {
    Found,
    Join,
    /// Ask again, for this reason.
    Wait(String),
}

/// The options with which the node starts. Without state and with peers, it waits until it is known whether it creates
/// the cluster or joins it.
///
/// # Errors
/// When the peer port cannot be opened.
pub(super) fn settle(
    options: &DaemonOptions,
    notifier: &Notifier,
) -> Result<DaemonOptions, AnyError> {
    let mut settled = options.clone();
    let is_told = !options.peers.is_empty() && options.start_mode != StartMode::None;
    if !is_told || holds_state(&options.state_dir) {
        return Ok(settled);
    }
    let keys = KeyRing::ephemeral()?;
    let listener = super::opening::listen(options)?;
    listener.set_nonblocking(true)?;
    let founds = options.start_mode == StartMode::Bootstrap;
    let answer =
        format!("{}{}\n", if founds { FOUNDS } else { WAITS }, keys.current().fingerprint());
    let (asking, asked) = bounded::<()>(0);
    // The thread ends here, before the sandbox confines the only one that is left.
    let verdict = std::thread::scope(|scope| {
        std::thread::Builder::new()
            .spawn_scoped(scope, || answer_all(&listener, &answer, &asked))?;
        let verdict = await_verdict(options, &keys, notifier);
        drop(asking);
        io::Result::Ok(verdict)
    })?;
    if verdict == FoundingStep::Found {
        if options.existing_files == ExistingFilesPolicy::Discard {
            return Err("no peer has a cluster, so there are no files to use instead of this host's. Start \
                        without --discard-local to create the cluster"
                .into());
        }
    } else if founds {
        log::warn!(
            "event=cluster_exists note=\"no cluster is created; joining that of the peers, with a token from \
             `pickbox token create --node {}` if it was a member\"",
            options.node_id
        );
        settled.start_mode = StartMode::Join(None);
    }
    Ok(settled)
}

fn await_verdict(options: &DaemonOptions, keys: &KeyRing, notifier: &Notifier) -> FoundingStep {
    let own = options.peer_address.to_string();
    let (mut pause, mut told, mut again) = (PAUSE_MIN, String::new(), clock::now());
    let mut answers: Vec<(&str, PeerAnswer)> = Vec::new();
    loop {
        let intent = intent(options, keys);
        // A member logs each question as a refused connection, so nobody is asked while only the token is missing.
        let knows_cluster =
            answers.iter().any(|(_, answer)| matches!(answer, PeerAnswer::Member(_)));
        let is_due = intent.founds && (!knows_cluster || clock::now() >= again);
        if is_due || intent.token.is_ok() {
            let others = options
                .peers
                .iter()
                .map(pickbox_admin::members::PeerAddress::as_str)
                .filter(|peer| *peer != own);
            answers = others.map(|peer| (peer, ask(peer, keys))).collect();
        }
        let why = match decide(options.node_id.as_str(), &intent, &answers) {
            FoundingStep::Wait(why) => why,
            verdict => return verdict,
        };
        if why != told || clock::now() >= again {
            notifier.status(&why);
            log::warn!("event=waiting_for_peers why={why:?}");
            (told, again) = (why, clock::now() + TELL_EVERY);
        }
        // Nobody sends anything: it is the pause.
        let _ = after(pause).recv();
        pause = pause.saturating_mul(2).min(PAUSE_MAX);
    }
}

fn intent(options: &DaemonOptions, keys: &KeyRing) -> Intent {
    let founds = options.start_mode == StartMode::Bootstrap;
    let token = match options.token_file.as_deref() {
        None if founds => Err("Restart this daemon with --token-file FILE".to_owned()),
        // Standard input can be read only once: that is left to the join.
        Some(path) if path != Path::new("-") => match joining::token(options) {
            // The join would wait for that node for ever, and never read the file again.
            Ok(Some(token)) if !reaches_issuer(options, &token, keys) => Err(format!(
                "The token in {} cannot be used: the host that created it, at {}, is unreachable or has lost its \
                 state",
                path.display(),
                token.address
            )),
            Ok(token) => Ok(token.map(|token| token.cluster)),
            Err(error) => Err(pickbox_base::exit::with_causes(&*error)),
        },
        _ => Ok(None),
    };
    Intent { founds, token }
}

/// Whether the node that created the token answers where the join would ask it.
fn reaches_issuer(options: &DaemonOptions, token: &Token, keys: &KeyRing) -> bool {
    let named = match &options.start_mode {
        StartMode::Join(Some(address)) => Some(address.as_str()),
        _ => None,
    };
    let places = named.into_iter().chain([token.address.as_str()]);
    let mut addresses = places.filter_map(|place| place.to_socket_addrs().ok()).flatten();
    addresses.any(|address| join::is_issuer_at(address, token, keys))
}

fn decide(name: &str, intent: &Intent, answers: &[(&str, PeerAnswer)]) -> FoundingStep {
    let mut members = answers.iter().filter_map(|(peer, answer)| match answer {
        PeerAnswer::Member(cluster) => Some((peer, *cluster)),
        _ => None,
    });
    let obstacle = answers.iter().find_map(|(peer, answer)| match answer {
        PeerAnswer::Silent(why) => Some(format!(
            "{peer} does not say whether it has a cluster ({why}). Start pickboxd there, with --peer if it is \
             new; if that host is gone for good, remove it from --peer"
        )),
        PeerAnswer::Founder if intent.founds => {
            Some(format!("{peer} would create a cluster too. Set --bootstrap on one host only"))
        }
        _ => None,
    });
    let advice = format!(
        "Run `pickbox token create` on a host of the cluster (with --node {name} if this host was a member before), and save \
         the token in the token file"
    );
    match (members.clone().next(), &intent.token) {
        (None, _) if intent.founds => obstacle.map_or(FoundingStep::Found, FoundingStep::Wait),
        (None, Ok(_)) => {
            FoundingStep::Wait(obstacle.unwrap_or_else(|| "no peer has a cluster yet".to_owned()))
        }
        (None, Err(why)) => {
            FoundingStep::Wait(format!("this host needs a join token. {advice}. {why}"))
        }
        (Some((peer, cluster)), Err(why)) => FoundingStep::Wait(format!(
            "{peer} is a member of cluster {cluster}, so this host needs a join token. {advice}. {why}"
        )),
        (Some((peer, cluster)), Ok(Some(wanted))) if !members.any(|(_, it)| it == *wanted) => {
            FoundingStep::Wait(format!(
                "{peer} is a member of cluster {cluster}, but the join token is for {wanted}. {advice}"
            ))
        }
        (Some(_), Ok(_)) => FoundingStep::Join,
    }
}

/// Asks at the addresses of a peer until one answers.
fn ask(peer: &str, keys: &KeyRing) -> PeerAnswer {
    let mut why = "the name has no address".to_owned();
    let addresses = match peer.to_socket_addrs() {
        Ok(addresses) => addresses,
        Err(error) => return PeerAnswer::Silent(error.to_string()),
    };
    for address in addresses {
        match join::cluster_at(address, keys) {
            Ok(cluster) => return PeerAnswer::Member(cluster),
            Err(reason) => why = reason,
        }
        let line = ask_new(address).unwrap_or_default();
        if let Some(answer) = parse_answer(&line, keys.current().fingerprint()) {
            return answer;
        }
    }
    PeerAnswer::Silent(why)
}

fn ask_new(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, ASK_MAX)?;
    stream.set_read_timeout(Some(ASK_MAX))?;
    stream.set_write_timeout(Some(ASK_MAX))?;
    stream.write_all(QUESTION)?;
    let mut line = String::new();
    stream.take(ANSWER_BYTES_MAX).read_to_string(&mut line)?;
    Ok(line)
}

fn parse_answer(line: &str, own: Fingerprint) -> Option<PeerAnswer> {
    let line = line.strip_suffix('\n')?;
    match line.strip_prefix(FOUNDS) {
        Some(name) if name == own.to_string() => Some(PeerAnswer::New),
        Some(_) => Some(PeerAnswer::Founder),
        None => line.starts_with(WAITS).then_some(PeerAnswer::New),
    }
}

/// Answers every question until the other end of `asked` is dropped.
fn answer_all(listener: &TcpListener, answer: &str, asked: &Receiver<()>) {
    let mut pause = Duration::ZERO;
    while asked.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        // An asker that gets no answer asks again.
        let answered = listener.accept().map(|(stream, _)| answer_one(stream, answer));
        pause = if answered.is_ok() { Duration::ZERO } else { LISTEN_EVERY };
    }
}

/// Anything but the question gets no answer: members take that for a node that is down.
fn answer_one(mut stream: TcpStream, answer: &str) -> io::Result<()> {
    stream.set_read_timeout(Some(ANSWER_MAX))?;
    stream.set_write_timeout(Some(ANSWER_MAX))?;
    let mut question = [0; QUESTION.len()];
    stream.read_exact(&mut question)?;
    if question == *QUESTION {
        stream.write_all(answer.as_bytes())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: ClusterId = ClusterId([1; 16]);
    const OTHER: ClusterId = ClusterId([2; 16]);

    /// Every combination of three answers, with every intent.
    #[test]
    fn a_cluster_is_created_only_if_every_peer_is_new() {
        let silent = PeerAnswer::Silent(String::new());
        let all = [
            PeerAnswer::Member(OURS),
            PeerAnswer::Member(OTHER),
            PeerAnswer::New,
            PeerAnswer::Founder,
            silent,
        ];
        for number in 0..125 {
            let answers =
                [number % 5, number / 5 % 5, number / 25].map(|at| ("peer", all[at].clone()));
            let has = |wanted: PeerAnswer| answers.iter().any(|(_, answer)| *answer == wanted);
            for founds in [false, true] {
                for token in [Ok(None), Ok(Some(OURS)), Err(String::new())] {
                    let verdict = decide("a", &Intent { founds, token: token.clone() }, &answers);
                    let are_new = answers.iter().all(|(_, answer)| *answer == PeerAnswer::New);
                    assert_eq!(verdict == FoundingStep::Found, founds && are_new, "{answers:?}");
                    let may_join = token.is_ok_and(|token| {
                        has(PeerAnswer::Member(OURS))
                            || (token.is_none() && has(PeerAnswer::Member(OTHER)))
                    });
                    assert_eq!(verdict == FoundingStep::Join, may_join, "{answers:?}");
                }
            }
        }
    }

    #[test]
    fn only_a_whole_answer_counts_and_a_node_knows_its_own() {
        let (own, other) = (Fingerprint([1; 32]), Fingerprint([2; 32]));
        assert_eq!(parse_answer(&format!("{FOUNDS}{own}\n"), own), Some(PeerAnswer::New));
        assert_eq!(parse_answer(&format!("{FOUNDS}{other}\n"), own), Some(PeerAnswer::Founder));
        assert_eq!(parse_answer(&format!("{WAITS}{other}\n"), own), Some(PeerAnswer::New));
        for wrong in ["", "\n", WAITS, "pickbox-state 1\n", "ERROR unknown command\n"] {
            assert_eq!(parse_answer(wrong, own), None, "{wrong}");
        }
    }
}
