//! Looks up host names in the background, and remembers the answers.
//!
//! No function here waits for a name server. Each look-up has a thread of its own, so one that
//! hangs delays no other. An answer only says where to dial: the key decides who is there. So the
//! last addresses of a name stay in use while its look-ups fail.
//!
//! There is one table for the process, as there is one name service.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use pickbox_support::clock;

use crate::address;

/// The shortest time between the answer for a name and its next look-up.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// Names that are remembered, and so look-ups at a time: more than a cluster has members.
const NAMES_MAX: usize = 64;
/// Addresses of one name that are used.
const ADDRESSES_MAX: usize = 8;

/// The addresses of a host name, or why there are none.
pub type HostAnswer = Result<Vec<IpAddr>, String>;

type NameSource = Arc<dyn Fn(&str) -> HostAnswer + Send + Sync>;

static SOURCE: OnceLock<NameSource> = OnceLock::new();
static NAMES: LazyLock<Names> = LazyLock::new(|| {
    Names::new(Arc::new(|name| SOURCE.get().map_or_else(|| ask_system(name), |ask| ask(name))))
});

/// What is known about an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostLookup {
    /// Where to dial; at least one.
    Found(Vec<SocketAddr>),
    /// The first look-up has not ended.
    Pending,
    /// No look-up has succeeded yet. Has the reason.
    Failed(String),
}

/// Makes this process look up names by `source`, which may block. Only the first call counts.
pub fn set_source(source: impl Fn(&str) -> HostAnswer + Send + Sync + 'static) {
    SOURCE.get_or_init(|| Arc::new(source));
}

/// Asks the name service of this host (getaddrinfo(3)). This blocks for as long as that takes.
///
/// # Errors
/// When the name has no address, or no name server answers.
pub fn ask_system(name: &str) -> HostAnswer {
    let found = (name, 0).to_socket_addrs().map_err(|error| {
        error.to_string().trim_start_matches("failed to lookup address information: ").to_owned()
    })?;
    Ok(found.map(|at| at.ip()).take(ADDRESSES_MAX).collect())
}

/// What is known about `HOST:PORT` now. A name is looked up again for later calls.
#[must_use]
pub fn look_up(address: &str) -> HostLookup {
    NAMES.look_up(address, clock::now())
}

/// Whether `HOST:PORT` is at this IP address, as far as is known. Starts no look-up.
pub(crate) fn is_at(address: &str, ip: IpAddr) -> bool {
    let is_same = |at: &SocketAddr| at.ip().to_canonical() == ip.to_canonical();
    matches!(NAMES.known(address), HostLookup::Found(all) if all.iter().any(is_same))
}

#[derive(Debug, Default)]
struct NameEntry {
    /// The last addresses, or else the last error.
    answer: Option<HostAnswer>,
    /// When the last look-up ended; `None` while one runs.
    ended: Option<Instant>,
}

#[derive(Clone)]
struct Names {
    source: NameSource,
    table: Arc<Mutex<BTreeMap<String, NameEntry>>>,
}

impl Names {
    fn new(source: NameSource) -> Self {
        Self { source, table: Arc::default() }
    }

    fn table(&self) -> MutexGuard<'_, BTreeMap<String, NameEntry>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn look_up(&self, address: &str, now: Instant) -> HostLookup {
        if let Some((name, _)) = address::named(address).filter(|(name, _)| self.claim(name, now)) {
            let (names, asked) = (self.clone(), name.to_owned());
            let ask = move || names.record(&asked, (names.source)(&asked));
            if let Err(error) = std::thread::Builder::new().name("look-up".to_owned()).spawn(ask) {
                self.record(name, Err(error.to_string()));
            }
        }
        self.known(address)
    }

    fn known(&self, address: &str) -> HostLookup {
        if let Some(at) = address::literal(address) {
            return HostLookup::Found(vec![at]);
        }
        let Some((name, port)) = address::named(address) else {
            return HostLookup::Failed("not an address of the form HOST:PORT".to_owned());
        };
        match self.table().get(name).and_then(|entry| entry.answer.as_ref()) {
            Some(Ok(all)) => HostLookup::Found(all.iter().map(|ip| (*ip, port).into()).collect()),
            Some(Err(why)) => HostLookup::Failed(format!("cannot look up {name}: {why}")),
            None => HostLookup::Pending,
        }
    }

    /// Whether a look-up is due. If so, the caller has to start it.
    fn claim(&self, name: &str, now: Instant) -> bool {
        let mut table = self.table();
        if let Some(entry) = table.get_mut(name) {
            return entry.ended.take_if(|ended| *ended + ASK_INTERVAL <= now).is_some();
        }
        if table.len() >= NAMES_MAX {
            let idle = table.iter().filter_map(|(name, entry)| Some((entry.ended?, name)));
            let Some(oldest) = idle.min().map(|(_, name)| name.clone()) else { return false };
            table.remove(&oldest);
        }
        table.insert(name.to_owned(), NameEntry::default());
        true
    }

    fn record(&self, name: &str, answer: HostAnswer) {
        let answer = answer.and_then(|mut all| {
            all.retain(|ip| !ip.is_unspecified());
            if all.is_empty() { Err("it has no address".to_owned()) } else { Ok(all) }
        });
        let mut table = self.table();
        let Some(entry) = table.get_mut(name) else { return };
        entry.ended = Some(clock::now());
        if answer.is_ok() || !matches!(entry.answer, Some(Ok(_))) {
            entry.answer = Some(answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use crossbeam_channel::{Sender, unbounded};

    use super::*;

    /// Names whose look-ups wait for an answer from the test; that of `hangs` gets none.
    fn names() -> (Names, Sender<HostAnswer>) {
        let (answers, awaited) = unbounded();
        let source = move |name: &str| {
            if name == "hangs" {
                loop {
                    std::thread::park();
                }
            }
            awaited.recv().unwrap_or(Err(String::new()))
        };
        (Names::new(Arc::new(source)), answers)
    }

    fn answered(names: &Names, answers: &Sender<HostAnswer>, answer: HostAnswer) -> HostLookup {
        names.look_up("web:1", clock::now() + ASK_INTERVAL);
        answers.send(answer).unwrap();
        while names.table()["web"].ended.is_none() {
            std::thread::yield_now();
        }
        names.known("web:1")
    }

    #[test]
    fn a_name_follows_its_answers_while_another_hangs_and_outlasts_errors() {
        let (names, answers) = names();
        assert_eq!(names.look_up("hangs:1", clock::now()), HostLookup::Pending);
        let failed = answered(&names, &answers, Err("unknown".into()));
        assert_eq!(failed, HostLookup::Failed("cannot look up web: unknown".into()));
        for last in [1, 2] {
            let ip = IpAddr::from([192, 0, 2, last]);
            let found = HostLookup::Found(vec![(ip, 1).into()]);
            assert_eq!(answered(&names, &answers, Ok(vec![ip])), found);
            assert_eq!(answered(&names, &answers, Err("no server".into())), found);
        }
        assert!(!names.claim("hangs", clock::now() + 100 * ASK_INTERVAL), "one at a time");
    }

    #[test]
    fn the_table_is_bounded() {
        let (names, _answers) = names();
        let now = clock::now();
        assert!((0..NAMES_MAX).all(|number| names.claim(&format!("a{number}"), now)));
        assert!(!names.claim("b", now), "all of them still run");
        names.record("a0", Err(String::new()));
        assert!(names.claim("b", now));
        assert_eq!(names.table().len(), NAMES_MAX);
    }
}
