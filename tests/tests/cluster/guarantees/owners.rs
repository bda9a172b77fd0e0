//! Whose files are: hosts that give their users other numbers, and daemons that are not root.

use std::fmt::Write;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown, symlink};
use std::path::Path;
use std::process::{Command, Stdio};

use pickbox_tests::cluster::{Cluster, tool_program};
use pickbox_tests::needs::{ROOT, lacks};
use rustix::fs::XattrFlags;

/// Somebody with no rights (nobody, on most systems).
const NOBODY: u32 = 65534;

/// What starts a daemon on a host with these users and groups beside those of the system: in a mount
/// namespace of its own, with other tables.
pub(super) fn with_accounts(root: &Path, host: &str, accounts: &[(&str, u32)]) -> Vec<String> {
    let mut mounts = String::new();
    for (table, rest) in [("passwd", "::/:/bin/false"), ("group", "")] {
        let mut text = fs::read_to_string(Path::new("/etc").join(table)).unwrap();
        for (name, id) in accounts {
            let line = if table == "passwd" {
                format!("{name}:x:{id}:{id}{rest}\n")
            } else {
                format!("{name}:x:{id}:{rest}\n")
            };
            text.push_str(&line);
        }
        let file = root.join(format!("{host}.{table}"));
        fs::write(&file, text).unwrap();
        write!(mounts, "mount --bind '{}' /etc/{table} && ", file.display()).unwrap();
    }
    let script = format!("{mounts}exec \"$@\"");
    ["unshare", "-m", "sh", "-c", &script, "sh"].map(str::to_owned).to_vec()
}

/// A cluster of three whose first two hosts call alice 31500 and 32500; the second has a bob with
/// the first one's number.
pub(super) fn cluster() -> Cluster {
    cluster_with(&[])
}

fn cluster_with(flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::start(1);
    cluster.terminate(0);
    let hosts: [&[(&str, u32)]; 3] = [
        &[("alice", 31500), ("crew", 31600)],
        &[("alice", 32500), ("crew", 32600), ("bob", 31500)],
        &[],
    ];
    for (number, accounts) in hosts.into_iter().enumerate() {
        let number = if number == 0 { 0 } else { cluster.prepare_node() };
        let launcher = with_accounts(cluster.root(), &format!("host{number}"), accounts);
        cluster.daemon_mut(number).launcher = launcher;
        cluster.daemon_mut(number).entry.extend(flags.iter().map(ToString::to_string));
        cluster.daemon_mut(number).start();
        cluster.await_that("it serves", |cluster| cluster.status(number).is_some());
    }
    cluster.await_members();
    cluster
}

pub(super) fn owner(cluster: &Cluster, node: usize, path: &str) -> Option<(u32, u32)> {
    let meta = cluster.path(node, path).symlink_metadata().ok()?;
    Some((meta.uid(), meta.gid()))
}

pub(super) fn await_owners(cluster: &Cluster, path: &str, wanted: [(u32, u32); 3]) {
    cluster.await_that(&format!("{path} belongs to {wanted:?}"), |cluster| {
        (0..).zip(wanted).all(|(node, wanted)| owner(cluster, node, path) == Some(wanted))
    });
}

/// Source: the security design: owners by name, then by number; a chown is seen and replicated.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn owners_follow_by_name_and_else_by_number() {
    if lacks(&[ROOT]) {
        return;
    }
    let cluster = cluster();
    fs::create_dir(cluster.path(0, "d")).unwrap();
    cluster.write(0, "d/f", "one");
    symlink("f", cluster.path(0, "d/l")).unwrap();
    fs::set_permissions(cluster.path(0, "d"), fs::Permissions::from_mode(0o2750)).unwrap();
    for path in ["d", "d/f", "d/l"] {
        lchown(cluster.path(0, path), Some(31500), Some(31600)).unwrap();
    }
    for path in ["d", "d/f", "d/l"] {
        await_owners(&cluster, path, [(31500, 31600), (32500, 32600), (31500, 31600)]);
    }
    cluster.await_converged();
    for node in 0..3 {
        let mode = cluster.path(node, "d").metadata().unwrap().mode() & 0o7777;
        assert_eq!(mode, 0o2750, "node{}", node + 1);
    }
    // Nothing but another owner, on another host: bob is nobody's name elsewhere, and his number is alice's on the first.
    chown(cluster.path(1, "d/f"), Some(31500), None).unwrap();
    await_owners(&cluster, "d/f", [(0, 31600), (31500, 32600), (31500, 32600)]);
    chown(cluster.path(2, "d/f"), Some(4444), Some(4444)).unwrap();
    await_owners(&cluster, "d/f", [(4444, 4444); 3]);
    cluster.await_converged();
    let before = cluster.status(0).unwrap().commit_index;
    cluster.write(2, "other", "something else");
    cluster.await_content("other", "something else");
    cluster.await_converged();
    let after = cluster.status(0).unwrap().commit_index;
    assert!(after - before < 8, "owners go back and forth: {} entries", after - before);
}

/// Source: a container writes as a number that the hosts call differently, or not at all.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn numeric_owners_and_access_lists_keep_their_numbers() {
    const ACCESS: &str = "system.posix_acl_access";
    if lacks(&[ROOT]) {
        return;
    }
    let cluster = cluster_with(&["--owners=numeric"]);
    // u::rw, u:31500:r, g::-, m::r, o::-
    let entries =
        [(1, 6, u32::MAX), (2, 4, 31500), (4, 0, u32::MAX), (16, 4, u32::MAX), (32, 0, u32::MAX)];
    let entries = entries.map(|(tag, rights, id)| [[tag, 0, rights, 0], id.to_le_bytes()].concat());
    let list = [vec![2, 0, 0, 0], entries.concat()].concat();
    cluster.write(0, "f", "one");
    chown(cluster.path(0, "f"), Some(31500), Some(31600)).unwrap();
    rustix::fs::setxattr(cluster.path(0, "f"), ACCESS, &list, XattrFlags::empty()).unwrap();
    let await_list = || {
        cluster.await_that("the list names 31500 everywhere", |cluster| {
            (0..3).all(|node| {
                let mut bytes = [0; 64];
                let count = rustix::fs::getxattr(cluster.path(node, "f"), ACCESS, &mut bytes);
                count.is_ok_and(|count| bytes[..count] == list)
            })
        });
    };
    await_list();
    await_owners(&cluster, "f", [(31500, 31600); 3]);
    cluster.await_converged();
    // From the host that has no names for them.
    cluster.write(2, "f", "two");
    cluster.await_content("f", "two");
    chown(cluster.path(2, "f"), Some(32500), None).unwrap();
    await_owners(&cluster, "f", [(32500, 31600); 3]);
    await_list();
}

/// Fault 91: a private file of a user is private and his from its first moment on another host.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_private_file_is_never_seen_as_anything_else() {
    if lacks(&[ROOT]) {
        return;
    }
    let cluster = cluster();
    let aside = cluster.root().join("aside");
    fs::create_dir(&aside).unwrap();
    for round in 0..60 {
        // Replaced by another version as soon as it is there.
        let name = format!("private {}", round / 2);
        let size = if round % 3 == 0 { 200_000 } else { 200 };
        fs::write(aside.join(&name), vec![b'0' + u8::try_from(round % 10).unwrap(); size]).unwrap();
        chown(aside.join(&name), Some(31500), Some(31600)).unwrap();
        fs::set_permissions(aside.join(&name), fs::Permissions::from_mode(0o600)).unwrap();
        fs::rename(aside.join(&name), cluster.path(0, &name)).unwrap();
        let here = cluster.path(0, &name).metadata().unwrap();
        let mut looks = 0_u64;
        loop {
            let look = || cluster.path(1, &name).symlink_metadata();
            let Ok(meta) = look() else { continue };
            // lstat(2) finds the inode first and reads it then. In between, the former version may move into the
            // history, where it belongs to the daemon. It never returns to its name.
            if !look().is_ok_and(|again| again.ino() == meta.ino()) {
                continue;
            }
            looks += 1;
            let facts = (meta.uid(), meta.gid(), meta.mode() & 0o7777);
            assert_eq!(facts, (32500, 32600, 0o600), "{name}, look {looks}");
            if (meta.mtime(), meta.mtime_nsec()) == (here.mtime(), here.mtime_nsec()) {
                break;
            }
        }
    }
    cluster.await_converged();
}

/// Read-only trees arrive, change and go: the mode binds a daemon that is not root.
fn change_what_is_closed(cluster: &Cluster) {
    for text in ["one", "two, which is longer"] {
        cluster.write(1, "closed at once/f", text);
        cluster.await_content("closed at once/f", text);
    }
    fs::rename(cluster.path(1, "closed at once/f"), cluster.path(1, "out")).unwrap();
    cluster.await_content("out", "two, which is longer");
    cluster.await_converged();
}

/// Source: the security design: an unprivileged node neither proposes owners that it was forced to
/// choose nor undoes those of others.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_daemon_that_is_not_root_leaves_owners_alone() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = Cluster::start(2);
    fs::set_permissions(cluster.root(), fs::Permissions::from_mode(0o755)).unwrap();
    let theirs = cluster.prepare_node();
    let home = cluster.root().join("theirs");
    fs::create_dir(&home).unwrap();
    chown(&home, Some(NOBODY), Some(NOBODY)).unwrap();
    // Another user needs a token to join.
    let mut tool = Command::new(tool_program());
    let address = cluster.daemon(0).admin_address().to_string();
    let line = tool.args(["token", "create", "--addr", &address]).output().unwrap();
    assert!(line.status.success(), "{line:?}");
    let token = home.join("token");
    fs::write(&token, line.stdout).unwrap();
    fs::set_permissions(&token, fs::Permissions::from_mode(0o600)).unwrap();
    chown(&token, Some(NOBODY), Some(NOBODY)).unwrap();
    let id = NOBODY.to_string();
    let become_user = ["setpriv", "--reuid", &id, "--regid", &id, "--clear-groups"];
    let daemon = cluster.daemon_mut(theirs);
    daemon.launcher = become_user.map(str::to_owned).to_vec();
    daemon.folder = home.join("folder");
    daemon.state = home.join("state");
    daemon.entry.push(format!("--token-file={}", token.display()));
    let mut command = daemon.command();
    command.arg("--owners=keep").stdin(Stdio::null());
    daemon.start();
    cluster.await_members();
    cluster.write(1, "f", "one");
    chown(cluster.path(1, "f"), Some(4444), Some(4444)).unwrap();
    await_owners(&cluster, "f", [(4444, 4444), (4444, 4444), (NOBODY, NOBODY)]);
    cluster.write(theirs, "f", "two, from there");
    cluster.await_content("f", "two, from there");
    fs::set_permissions(cluster.path(theirs, "f"), fs::Permissions::from_mode(0o640)).unwrap();
    let await_mode = |path: &str, mode: u32| {
        let has_it = |node| {
            let meta = cluster.path(node, path).metadata();
            meta.is_ok_and(|meta| meta.mode() & 0o7777 == mode)
        };
        cluster.await_that(&format!("{path} has mode {mode:o}"), |_| (0..3).all(has_it));
    };
    await_mode("f", 0o640);
    cluster.await_converged();
    await_owners(&cluster, "f", [(4444, 4444), (4444, 4444), (NOBODY, NOBODY)]);
    // A directory gets its name by a rename, which asks for the right to write to it.
    fs::create_dir_all(cluster.path(1, "closed/below")).unwrap();
    fs::set_permissions(cluster.path(1, "closed/below"), fs::Permissions::from_mode(0o555))
        .unwrap();
    await_mode("closed/below", 0o555);
    fs::create_dir(cluster.root().join("closed")).unwrap();
    fs::set_permissions(cluster.root().join("closed"), fs::Permissions::from_mode(0o555)).unwrap();
    fs::rename(cluster.root().join("closed"), cluster.path(1, "closed at once")).unwrap();
    await_mode("closed at once", 0o555);
    change_what_is_closed(&cluster);
    await_mode("closed at once", 0o555);
    cluster.await_converged();
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(64), "{output:?}");
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(words.contains("--owners keep needs root"), "{words}");
}
