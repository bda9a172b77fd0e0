//! What the help says about the commands besides their own texts: their groups and their examples.

use crate::command_line::description::Command;

/// The commands that `pickbox --help` begins with. The first sentence of each must fit on its line.
pub(crate) const EVERYDAY: [&str; 20] = [
    "setup",
    "status",
    "sync",
    "doctor",
    "log",
    "diff",
    "restore",
    "undo",
    "snapshot",
    "export",
    "held",
    "approve",
    "reject",
    "conflicts",
    "resolve",
    "hook",
    "service",
    "token",
    "member",
    "host",
];

/// The other commands, of which `pickbox --help` has only the names.
pub(crate) const GROUPS: [(&str, &[&str]); 10] = [
    ("Progress", &["top", "why", "transfers", "watch", "flush", "wait"]),
    ("History", &["cat", "find-content", "forget"]),
    ("Files", &["ls", "stat", "get", "put", "mkdir", "mv", "rm", "txn", "rule"]),
    ("Programs", &["run", "once", "lock", "own"]),
    ("Mirrors", &["mirror", "mirrors"]),
    ("Witness", &["witness"]),
    ("Maintenance", &["pause", "resume", "scrub", "fsck", "finish-upgrade", "recover"]),
    ("Accounts", &["rename-account"]),
    ("Testing", &["cluster", "script", "node"]),
    ("Shell", &["completions", "manual"]),
];

/// The commands that do not work on a running node's folder, and so lack the shared flags.
const WITHOUT_NODE: [&str; 11] = [
    "setup",
    "host",
    "mirror",
    "witness",
    "doctor",
    "recover",
    "cluster",
    "script",
    "node",
    "completions",
    "manual",
];

/// The examples of all commands. `tests/tests/cluster/command_line/examples.txt` needs a step for each.
const EXAMPLES: &[&str] = &[
    "pickbox setup /srv/shared --bootstrap",
    "pickbox setup /srv/shared --token-file token",
    "pickbox status",
    "pickbox top --interval 5s",
    "pickbox why /srv/shared/www/index.html",
    "pickbox transfers",
    "pickbox sync",
    "pickbox sync --hooks --mirrors /srv/shared/www",
    "pickbox flush /srv/shared/www",
    "pickbox wait --all --timeout 2m",
    "pickbox log /srv/shared/www --node web2 --since 2h",
    "pickbox diff /srv/shared/www --at @morning",
    "pickbox export /srv/shared > shared.tar",
    "pickbox export /srv/shared/www --at @morning --to www-morning",
    "pickbox cat /srv/shared/www/index.html@31 > index.html",
    "pickbox restore /srv/shared/www/index.html",
    "pickbox restore /srv/shared/www --at @morning --exact --dry-run",
    "pickbox undo --node web2 --since @morning --dry-run",
    "pickbox snapshot create morning",
    "pickbox snapshot list",
    "pickbox snapshot delete morning",
    "pickbox snapshot schedule --hourly 24 --daily 14",
    "pickbox find-content \"$(sha256sum < logo.png | cut -c1-64)\"",
    "pickbox forget /srv/shared/www/.env --dry-run",
    "pickbox watch /srv/shared/www/uploads",
    "pickbox conflicts",
    "pickbox resolve /srv/shared/www/index.html --take theirs",
    "pickbox held",
    "pickbox held --files web3-1",
    "pickbox approve web3-1",
    "pickbox reject web2-1",
    "pickbox ls -l /srv/shared/www",
    "pickbox stat /srv/shared/www/index.html",
    "pickbox get /srv/shared/www/index.html -o index.html",
    "pickbox put draft.html /srv/shared/www/draft.html",
    "pickbox mkdir /srv/shared/www/blog/2027",
    "pickbox mv /srv/shared/www/draft.html /srv/shared/www/index.html",
    "pickbox rm /srv/shared/www/old.html",
    "echo '{\"do\":[{\"op\":\"rename\",\"path\":\"www/a\",\"to\":\"www/b\"}]}' | pickbox txn",
    "pickbox lock --wait 1m /srv/shared/www -- ./deploy.sh",
    "pickbox service add notes --data /var/lib/notes",
    "pickbox service list",
    "pickbox service move notes web2",
    "pickbox service stop notes",
    "pickbox service start notes",
    "pickbox service maintain notes --for 30m",
    "pickbox service maintain notes --end",
    "pickbox service restore notes --at @before-import --yes",
    "pickbox service remove notes",
    "pickbox service withdraw --dry-run",
    "pickbox own /srv/shared/notes -- /usr/local/bin/notes",
    "pickbox once \"backup-$(date +%F)\" -- ./backup.sh",
    "pickbox run /srv/shared/www -- systemctl reload nginx",
    "pickbox hook add nginx --on /srv/shared/nginx -- systemctl reload nginx",
    "pickbox hook add site --on /srv/shared/www --copy-to /srv/live --check 'test -s {}/index.html' -- systemctl reload nginx",
    "pickbox hook list",
    "pickbox hook copies",
    "pickbox hook remove nginx",
    "pickbox hook run nginx",
    "pickbox hook log nginx",
    "pickbox hook serve",
    "pickbox mirror /srv/www --token-file mirror-token --node-id edge1",
    "pickbox witness --state-dir witness --host 10.0.0.4 --port 8004 --node-id small --token-file witness-token",
    "pickbox doctor",
    "pickbox doctor --data-dir /srv/shared",
    "pickbox host save -o host.toml --archive files.tar",
    "pickbox host apply host.toml --token-file tokens",
    "pickbox rule set /nginx conflicts=hidden",
    "pickbox rule list",
    "pickbox rule unset /nginx conflicts",
    "pickbox member list",
    "pickbox member add web4 10.0.0.4:8001",
    "pickbox member remove web3",
    "pickbox member replace web3 --node-id web4 --node-addr 10.0.0.4:8001",
    "pickbox member promote web3 --wait",
    "pickbox member demote web3",
    "pickbox member move web3 10.0.0.33:8001",
    "pickbox member transfer web2",
    "pickbox member rotate-key",
    "pickbox token create --ttl 30m -o token",
    "pickbox token create --mirror /srv/shared/www --uses 10 -o mirror-token",
    "pickbox token create --all-folders -o tokens",
    "pickbox token create --witness -o witness-token",
    "pickbox token list",
    "pickbox token revoke 5f1c9a7be2d04c18",
    "pickbox mirrors list",
    "pickbox mirrors revoke edge1",
    "pickbox pause --all 'replacing the disk of web2'",
    "pickbox resume --all",
    "pickbox scrub",
    "pickbox fsck",
    "pickbox rename-account deploy www-data",
    "pickbox finish-upgrade",
    "pickbox recover --folder /srv/shared",
    "pickbox cluster start -n 3",
    "pickbox cluster stop",
    "pickbox cluster restart",
    "pickbox cluster status",
    "pickbox cluster logs",
    "pickbox cluster clean --stop --yes",
    "pickbox cluster add -n 1",
    "pickbox cluster join --leader 127.0.0.1:8001 --node-id node4 --node-addr 127.0.0.1:8004",
    "pickbox script demo-3-nodes",
    "pickbox script cleanup --yes",
    "pickbox node start --node-id node1 --port 8001 --bootstrap",
    "pickbox node multi --node-id node2 --port 8002 --join 127.0.0.1:8001",
    "pickbox completions bash > pickbox.bash",
    "pickbox manual pickbox.1 | man -l -",
    "pickboxd --node-id web1 --host 10.0.0.1 --port 8001 --data-dir /srv/shared --bootstrap",
    "pickboxd --node-id web2 --host 10.0.0.2 --port 8001 --data-dir /srv/shared --token-file token",
];

/// The examples of a command. One with subcommands has only the first of theirs.
pub(crate) fn examples(command: &Command) -> Vec<&'static str> {
    let is_about = |example: &&str| {
        let first = example.find("pickbox").and_then(|at| example.get(at..)).unwrap_or_default();
        first
            .strip_prefix(&command.path)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    let count = if command.has_commands { 1 } else { usize::MAX };
    EXAMPLES.iter().copied().filter(is_about).take(count).collect()
}

/// Whether a command takes another command after `--`.
pub(super) fn runs_command(path: &str) -> bool {
    ["pickbox lock", "pickbox own", "pickbox once", "pickbox run", "pickbox hook add"]
        .contains(&path)
}

/// Whether a command takes one of the shared flags.
pub(super) fn takes_shared(path: &str, flag: &str) -> bool {
    let Some(word) = path.split(' ').nth(1) else { return false };
    // The standard output of these belongs to the command that they run.
    let has_no_output = ["lock", "own", "once", "run"].contains(&word) && flag == "--json";
    !WITHOUT_NODE.contains(&word) && !has_no_output && path != "pickbox hook serve"
}
