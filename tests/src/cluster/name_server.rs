//! A name server for hosts of the tests (RFC 1035): IPv4 addresses over UDP, and silence on request.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use super::Host;

/// The length of a message's header.
const HEADER_BYTES: usize = 12;

#[derive(Debug, Default)]
struct Zone {
    addresses: BTreeMap<String, Vec<Ipv4Addr>>,
    silent: BTreeSet<String>,
    unanswered: usize,
}

/// It serves until it is dropped.
#[derive(Debug)]
pub struct NameServer {
    address: Ipv4Addr,
    zone: Arc<Mutex<Zone>>,
    etc: PathBuf,
}

impl NameServer {
    /// Starts it on this host, and makes an `/etc` below `root` that names it.
    #[must_use]
    pub fn start(host: &Host, root: &Path) -> Self {
        let socket = host.within(|| UdpSocket::bind((host.address, 53)).expect("its port"));
        socket.set_read_timeout(Some(super::LOOK_AGAIN)).expect("a socket");
        let server = Self { address: host.address, zone: Arc::default(), etc: root.join("etc") };
        let zone = Arc::downgrade(&server.zone);
        let serve = move || {
            let mut query = [0; 512];
            while let Some(zone) = zone.upgrade() {
                let Ok((length, from)) = socket.recv_from(&mut query) else { continue };
                if let Some(reply) = zone.lock().expect("no panic").reply(&query[..length]) {
                    // The asker may have moved meanwhile.
                    let _ = socket.send_to(&reply, from);
                }
            }
        };
        std::thread::Builder::new().name("name-server".to_owned()).spawn(serve).expect("a thread");
        fs::create_dir(&server.etc).expect("a directory");
        for file in ["passwd", "group"] {
            fs::copy(Path::new("/etc").join(file), server.etc.join(file)).expect("a copy");
        }
        fs::write(server.etc.join("nsswitch.conf"), "hosts: dns\n").expect("a file");
        server.configure(server.address);
        server
    }

    /// Where it answers.
    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// What starts a program with that `/etc`; its process id stays that of the program.
    #[must_use]
    pub fn launcher(&self) -> Vec<String> {
        let (script, etc) = (r#"mount --bind "$0" /etc && exec "$@""#, self.etc.to_string_lossy());
        ["unshare", "--mount", "sh", "-c", script, &etc].map(str::to_owned).to_vec()
    }

    /// Replaces `resolv.conf` by renaming, as a DHCP client does, with one that names this server.
    pub fn configure(&self, server: Ipv4Addr) {
        let (new, text) =
            (self.etc.join("new"), format!("nameserver {server}\noptions timeout:3\n"));
        fs::write(&new, text).expect("a file");
        fs::rename(new, self.etc.join("resolv.conf")).expect("a file");
    }

    /// Gives a name these addresses.
    pub fn set(&self, name: &str, addresses: &[Ipv4Addr]) {
        self.zone().addresses.insert(name.to_owned(), addresses.to_vec());
    }

    /// Answers no questions about these names, and all about the others.
    pub fn hang_on(&self, names: &[String]) {
        self.zone().silent = names.iter().cloned().collect();
    }

    /// How many questions it has left without an answer.
    #[must_use]
    pub fn unanswered(&self) -> usize {
        self.zone().unanswered
    }

    fn zone(&self) -> MutexGuard<'_, Zone> {
        self.zone.lock().expect("no panic")
    }
}

impl Zone {
    fn reply(&mut self, query: &[u8]) -> Option<Vec<u8>> {
        let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
        while let length @ 1.. = usize::from(*query.get(at)?) {
            labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?));
            at += length + 1;
        }
        let (name, question) = (labels.join("."), query.get(HEADER_BYTES..at + 5)?);
        if self.silent.contains(&name) {
            self.unanswered += 1;
            return None;
        }
        let known = self.addresses.get(&name);
        let is_for_ipv4 = question.ends_with(&[0, 1, 0, 1]);
        let addresses = known.filter(|_| is_for_ipv4).cloned().unwrap_or_default();
        // An answer with authority; code 3 says that the name does not exist.
        let flags = [0x85, if known.is_some() { 0x80 } else { 0x83 }];
        let counts = [0, 1, 0, u8::try_from(addresses.len()).ok()?, 0, 0, 0, 0];
        let mut reply = [&query[..2], &flags, &counts, question].concat();
        for address in addresses {
            // The name of the question, type A, class IN, no time to live, four bytes.
            reply.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
            reply.extend(address.octets());
        }
        Some(reply)
    }
}
