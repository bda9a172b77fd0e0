//! Users who may only flush and wait, users who may only read, and rights for one folder.

use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::{Command, Stdio};

use pickbox_tests::cluster::{Cluster, tool_program};
use pickbox_tests::needs::{ROOT, lacks};

/// The user `web`, in the group `uploads`.
pub(super) const WEB: u32 = 4001;
/// The user `watcher`, and the user `admin`.
pub(crate) const WATCHER: u32 = 4002;
pub(crate) const ADMIN: u32 = 4003;
pub(super) const NOBODY: u32 = 65534;
const UPLOADS: u32 = 5001;

/// Replaces /etc/group of the daemons as `usermod` does: by a rename.
pub(crate) fn set_groups(cluster: &Cluster, text: &str) {
    let etc = cluster.root().join("etc");
    fs::write(etc.join("group+"), format!("root:x:0:\nuploads:x:{UPLOADS}:web\n{text}")).unwrap();
    fs::rename(etc.join("group+"), etc.join("group")).unwrap();
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// A cluster with these users, with a node for each list of flags. `None` unless this is root.
pub(crate) fn start(flags: &[&[&str]]) -> Option<Cluster> {
    if lacks(&[ROOT]) {
        return None;
    }
    let mut cluster = Cluster::start(0);
    let (etc, tool) = (cluster.root().join("etc"), cluster.root().join("pickbox"));
    set_mode(cluster.root(), 0o755);
    // Other users must be able to run it, wherever it was built.
    if fs::hard_link(tool_program(), &tool).is_err() {
        assert!(Command::new("cp").arg(tool_program()).arg(&tool).status().unwrap().success());
    }
    fs::create_dir(&etc).unwrap();
    fs::write(etc.join("nsswitch.conf"), "passwd: files\ngroup: files\n").unwrap();
    let users = [("root", 0), ("web", WEB), ("watcher", WATCHER), ("admin", ADMIN)];
    let users = users.map(|(name, id)| format!("{name}:x:{id}:{id}::/:/bin/sh\n"));
    fs::write(etc.join("passwd"), users.concat()).unwrap();
    set_groups(&cluster, "");
    let script = format!("mount --bind '{}' /etc && exec \"$@\"", etc.display());
    for flags in flags {
        let node = cluster.prepare_node();
        let daemon = cluster.daemon_mut(node);
        daemon.launcher =
            ["unshare", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned).into();
        daemon.entry.extend(flags.iter().map(ToString::to_string));
        cluster.restart(node);
        cluster.await_that("it serves", |it| it.status(node).is_some_and(|report| report.is_live));
    }
    cluster.await_members();
    set_mode(cluster.folder(0), 0o755);
    fs::create_dir(cluster.path(0, "private")).unwrap();
    set_mode(&cluster.path(0, "private"), 0o700);
    cluster.write(0, "private/secret-key", "key");
    Some(cluster)
}

/// The command line tool of a user in a node's folder. The process has the groups of `groups`, a flag of setpriv.
fn tool(cluster: &Cluster, node: usize, (uid, groups): (u32, &str), line: &str) -> Command {
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={uid}"), format!("--regid={uid}"), groups.to_owned()]);
    command.arg(cluster.root().join("pickbox")).args(line.split(' '));
    command.current_dir(cluster.folder(node)).stdin(Stdio::null());
    command
}

/// The output of a command if it succeeds, otherwise its message.
fn result(mut command: Command) -> Result<String, String> {
    let output = command.output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

pub(crate) fn run(cluster: &Cluster, node: usize, uid: u32, line: &str) -> Result<String, String> {
    result(tool(cluster, node, (uid, "--clear-groups"), line))
}

/// The status as the user `web` gets it. It is printed with any exit code, and that depends on the other nodes.
fn status_for_web(cluster: &Cluster, node: usize) -> String {
    let output = tool(cluster, node, (WEB, "--clear-groups"), "status --json").output().unwrap();
    assert!(!output.stdout.is_empty(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn is_denied(result: &Result<String, String>) -> bool {
    result.as_ref().is_err_and(|text| text.contains("(denied)"))
}

/// The same rule as the kernel's decides, at once after each change of the permissions.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_user_who_may_write_somewhere_may_flush_and_wait() {
    if lacks(&["setfacl"]) {
        return;
    }
    let Some(cluster) = start(&[&[]]) else { return };
    let uploads = cluster.path(0, "site/uploads");
    fs::create_dir_all(&uploads).unwrap();
    set_mode(&cluster.path(0, "site"), 0o755);
    let acl = |entry: &str| {
        let mut command = Command::new("setfacl");
        command.args(entry.split(' ')).arg(&uploads);
        result(command).unwrap();
    };
    for (owner, group, mode, entry, may) in [
        (0, 0, 0o755, "-b", false),
        (WEB, 0, 0o700, "-b", true),
        (0, UPLOADS, 0o755, "-b", false),
        (0, WEB, 0o770, "-b", true),
        (0, UPLOADS, 0o770, "-b", true),
        (0, 0, 0o750, "-m u:4001:rwx,m::r-x", false),
        (0, 0, 0o750, "-m u:4001:rwx", true),
        (0, 0, 0o750, "-m g:5001:rwx", true),
    ] {
        acl("-b");
        chown(&uploads, Some(owner), Some(group)).unwrap();
        set_mode(&uploads, mode);
        acl(entry);
        let case = format!("{owner}:{group} {mode:o} {entry}");
        if may {
            // After a denial on a slow machine, the daemon may rest before it searches again.
            cluster.await_that(&case, |it| run(it, 0, WEB, "flush").is_ok());
            run(&cluster, 0, WEB, "wait --all --hooks site/uploads").unwrap();
        } else {
            assert!(is_denied(&run(&cluster, 0, WEB, "flush")), "{case}");
        }
    }
    let denial = run(&cluster, 0, NOBODY, "wait").unwrap_err();
    assert!(denial.contains("may write somewhere in this folder"), "{denial}");
    assert!(cluster.daemon(0).log_text().contains("event=denied command=WAIT uid=65534"));
    assert!(is_denied(&run(&cluster, 0, WEB, "get private/secret-key")));
    // A service may have a group that no database lists.
    let service = (4999, "--groups=5001");
    result(tool(&cluster, 0, service, "flush")).unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_writer_reaches_its_own_node_and_learns_no_names() {
    let Some(mut cluster) = start(&[&[], &[], &[]]) else { return };
    fs::create_dir(cluster.path(0, "uploads")).unwrap();
    chown(cluster.path(0, "uploads"), Some(WEB), None).unwrap();
    cluster.ask(0, "FLUSH").unwrap();
    cluster.await_converged();
    for node in 0..3 {
        set_mode(cluster.folder(node), 0o755);
        let status = status_for_web(&cluster, node);
        let name = &cluster.daemon(node).name;
        assert!(status.contains(&format!("\"node_id\":\"{name}\",\"cluster_id\"")), "{status}");
    }
    cluster.write(1, "uploads/new", "2");
    cluster.await_that("it may flush", |it| run(it, 1, WEB, "flush").is_ok());
    run(&cluster, 1, WEB, "wait --all").unwrap();
    assert_eq!(cluster.read(2, "uploads/new").unwrap(), b"2");

    let mut open = File::create(cluster.path(1, "private/secret-log")).unwrap();
    open.write_all(b"open").unwrap();
    assert!(cluster.ask(1, "FLUSH").unwrap().contains("open: private/secret-log"));
    // A right guess and a wrong one get the same answer, but for the index.
    let told = ["flush", "flush private/secret-log", "flush private/other"].map(|line| {
        run(&cluster, 1, WEB, line).unwrap_err().replace(|char: char| char.is_ascii_digit(), "")
    });
    assert!(told[0].contains(" open, ") && told[0].contains("(partial)"), "{told:?}");
    assert!(told.iter().all(|text| *text == told[0] && !text.contains("secret")), "{told:?}");
    run(&cluster, 1, WEB, "flush uploads").unwrap();
    let status = status_for_web(&cluster, 1);
    assert!(!status.contains("secret"), "{status}");
    drop(open);

    cluster.kill(2);
    cluster.await_that("the node is named", |it| {
        run(it, 1, WEB, "wait --all").is_err_and(|text| text.contains("node3"))
    });
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn groups_give_rights_at_their_own_daemon_without_a_restart() {
    let flags: &[&str] = &["--reader-group=www-read", "--admin-group=www"];
    let Some(cluster) = start(&[flags, &[]]) else { return };
    cluster.await_converged();
    set_mode(cluster.folder(1), 0o755);
    let denial = run(&cluster, 0, WATCHER, "ls").unwrap_err();
    assert!(denial.contains("`usermod -aG www-read USER`"), "{denial}");
    set_groups(&cluster, "www-read:x:5002:watcher\nwww:x:5003:admin\n");
    cluster.await_that("it may read", |it| run(it, 0, WATCHER, "ls").is_ok());
    assert_eq!(run(&cluster, 0, WATCHER, "get private/secret-key").unwrap(), "key");
    assert!(run(&cluster, 0, WATCHER, "export private").unwrap().contains("secret-key"));
    for line in ["flush", "wait --all", "log", "conflicts", "held", "why private", "snapshot list"]
    {
        run(&cluster, 0, WATCHER, line).unwrap();
    }
    for line in ["rm private/secret-key", "member remove node2", "pause", "lock a -- true"] {
        let result = run(&cluster, 0, WATCHER, line);
        assert!(is_denied(&result), "{line}: {result:?}");
    }
    let watch = tool(&cluster, 0, (WATCHER, "--clear-groups"), "watch --from 0");
    assert!(has_line(watch, "secret-key"));
    assert!(has_line(tool(&cluster, 0, (WATCHER, "--clear-groups"), "run . -- echo ran"), "ran"));
    run(&cluster, 0, ADMIN, "mkdir new").unwrap();
    for user in [WATCHER, ADMIN] {
        assert!(is_denied(&run(&cluster, 1, user, "ls")), "the other daemon names neither group");
    }
}

/// Whether a command that does not end by itself prints a line with this text.
fn has_line(mut command: Command, text: &str) -> bool {
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let is_found = lines.any(|line| line.unwrap().contains(text));
    child.kill().unwrap();
    child.wait().unwrap();
    is_found
}
