//! What the programs do when a flag is left out. The defaults of `pickbox cluster` are in `entry_points.rs`.
//!
//! - `setting NAME -> VALUE`: as `pickboxd --port 8001 --node-id n --check-config` reports it.
//! - `COMMAND | VERB -> REST`: the request that the client sends.
//! - `mode of COMMAND -> MODE`: of the file `made` that it creates under the umask 027. `{source}` has the mode 0771.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use pickbox_tests::cluster::{Cluster, daemon_program};

use super::asking::Asked;

/// What is true today of these names.
pub(super) fn facts(names: &BTreeSet<&str>, cluster: &Cluster) -> BTreeSet<String> {
    let fact = |name: &&str| {
        let value = match (name.strip_prefix("setting "), name.strip_prefix("mode of ")) {
            (Some(key), _) => setting(key),
            (_, Some(command)) => mode(command, cluster),
            _ => request(name, cluster),
        };
        format!("{name} -> {value}")
    };
    names.iter().map(fact).collect()
}

fn setting(key: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let mut daemon = Command::new(daemon_program());
    daemon.args(["--config=none", "--port=8001", "--node-id=n", "--check-config"]);
    let report =
        String::from_utf8(daemon.current_dir(&directory).output().unwrap().stdout).unwrap();
    let line = report.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "));
    let value = line.and_then(|line| line.rsplit_once(" # ")).map_or("", |(value, _)| value.trim());
    value.replace(directory.path().canonicalize().unwrap().to_str().unwrap(), ".")
}

fn mode(command: &str, cluster: &Cluster) -> String {
    let source = cluster.root().join("source");
    fs::write(&source, "source").unwrap();
    fs::set_permissions(&source, Permissions::from_mode(0o771)).unwrap();
    let asked = Asked::new(cluster).with("{source}", &source.display());
    let client = asked.command(command);
    let mut shell = Command::new("sh");
    shell
        .args(["-c", "umask 027; exec \"$@\"", "sh"])
        .arg(client.get_program())
        .args(client.get_args());
    let output = shell.stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    let mode = asked.json("STAT made")[0]["entry"]["mode"].as_str().unwrap().to_owned();
    assert_eq!(asked.outline("pickbox rm --addr {node} made"), "0");
    mode
}

/// Runs the command through a relay to the first node, and returns the rest of its request with the verb.
fn request(name: &str, cluster: &Cluster) -> String {
    let (command, verb) = name.split_once(" | ").expect("a command and a verb");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, node) = (listener.local_addr().unwrap(), cluster.daemon(0).admin_address());
    let mut client = Asked::new(cluster).with("{relay}", &address).command(command);
    let (sent, is_over) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for stream in listener.incoming().take_while(|_| !is_over.load(Ordering::Acquire)) {
                scope.spawn(|| relay(&stream?, node, &sent));
            }
        });
        let ended = client.output();
        is_over.store(true, Ordering::Release);
        TcpStream::connect(address).unwrap();
        ended.unwrap();
    });
    let sent = sent.into_inner().unwrap();
    sent.iter()
        .find_map(|line| line.strip_prefix(verb)?.strip_prefix(' '))
        .unwrap_or("not sent")
        .trim()
        .to_owned()
}

fn relay(client: &TcpStream, node: SocketAddr, sent: &Mutex<Vec<String>>) -> io::Result<()> {
    let node = TcpStream::connect(node)?;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            io::copy(&mut &node, &mut &*client).and_then(|_| client.shutdown(Shutdown::Write))
        });
        for line in BufReader::new(client).lines().map_while(Result::ok) {
            sent.lock().unwrap().push(line.clone());
            (&node).write_all(format!("{line}\n").as_bytes())?;
        }
        node.shutdown(Shutdown::Write)
    })
}
