//! What the help says about the commands besides their own texts: their groups, and an example for each.

/// The commands of `pickbox` as `pickbox --help` lists them.
pub(super) const GROUPS: [(&str, &[&str]); 8] = [
    ("Check the cluster", &["status", "top", "why", "transfers", "sync", "flush", "wait"]),
    (
        "Look at the history and undo changes",
        &[
            "log",
            "diff",
            "export",
            "cat",
            "restore",
            "undo",
            "snapshot",
            "find-content",
            "forget",
            "watch",
        ],
    ),
    ("Run commands and services", &["run", "hook", "service", "own"]),
    ("Decide conflicts and held changes", &["conflicts", "resolve", "held", "approve", "reject"]),
    (
        "Read and write files through the cluster",
        &["ls", "stat", "get", "put", "mkdir", "mv", "rm", "txn", "lock", "once"],
    ),
    (
        "Set up and maintain hosts",
        &[
            "setup",
            "host",
            "mirror",
            "doctor",
            "rule",
            "member",
            "mirrors",
            "token",
            "pause",
            "resume",
            "scrub",
            "fsck",
            "finish-upgrade",
            "recover",
        ],
    ),
    ("Try Pickbox on one machine", &["cluster", "script", "node"]),
    ("Shell completion and manual pages", &["completions", "manual"]),
];

/// The commands that do not work on a running node's folder, and so lack the shared flags.
const WITHOUT_NODE: [&str; 10] = [
    "setup",
    "host",
    "mirror",
    "doctor",
    "recover",
    "cluster",
    "script",
    "node",
    "completions",
    "manual",
];

/// An example for each command. It contains the command's words.
const EXAMPLES: &[&str] = &[
    "pickbox status --folder www",
    "pickbox top --interval 5s",
    "pickbox why /srv/www/index.html",
    "pickbox transfers",
    "pickbox sync",
    "pickbox sync --hooks --mirrors nginx",
    "pickbox flush",
    "pickbox flush nginx",
    "pickbox wait --all --timeout 2m",
    "pickbox wait --all --hooks nginx",
    "pickbox wait --all --mirrors",
    "pickbox log /srv/www --node web2 --since 2h",
    "pickbox diff /srv/www/blog --at @before-upgrade",
    "pickbox export /srv/www/blog --at 10:00 > blog.tar",
    "pickbox cat index.html@31 > /tmp/index.html",
    "pickbox restore /srv/www/blog --at 'yesterday 10:00' --dry-run",
    "pickbox undo --node web2 --since 14:00 --dry-run",
    "pickbox snapshot create before-upgrade",
    "pickbox snapshot list",
    "pickbox snapshot delete before-upgrade",
    "pickbox snapshot schedule --hourly 24 --daily 14",
    "pickbox find-content \"$(sha256sum < logo.png | cut -c1-64)\"",
    "pickbox forget /srv/www/.env --dry-run",
    "pickbox watch /srv/www/uploads",
    "pickbox conflicts --folder www",
    "pickbox resolve /srv/www/index.html --take theirs",
    "pickbox held --folder www",
    "pickbox approve web3-1",
    "pickbox reject web3-1",
    "pickbox ls -l /srv/www/blog",
    "pickbox stat /srv/www/index.html",
    "pickbox get /srv/www/index.html -o /tmp/index.html",
    "pickbox put /tmp/index.html /srv/www/index.html",
    "pickbox mkdir /srv/www/blog/2027",
    "pickbox mv /srv/www/draft.html /srv/www/index.html",
    "pickbox rm /srv/www/old.html",
    "echo '{\"do\":[{\"op\":\"rename\",\"path\":\"a\",\"to\":\"b\"}]}' | pickbox txn",
    "pickbox lock --wait 1m deploy -- ./deploy.sh",
    "pickbox service add gitea --data /var/lib/gitea",
    "pickbox service list",
    "pickbox service move gitea web2",
    "pickbox service stop gitea",
    "pickbox service start gitea",
    "pickbox service remove gitea",
    "pickbox service withdraw --dry-run",
    "pickbox own apps/wiki -- /usr/bin/wiki",
    "pickbox once \"backup-$(date +%F)\" -- ./backup",
    "pickbox run site -- systemctl reload php-fpm",
    "pickbox hook add nginx --on nginx --copy-to /etc/nginx/live --check 'nginx -t -c {}/nginx.conf' -- systemctl reload nginx",
    "pickbox hook list",
    "pickbox hook copies",
    "pickbox hook remove nginx",
    "pickbox hook run nginx",
    "pickbox hook log nginx",
    "pickbox hook serve",
    "pickbox setup /srv/www",
    "pickbox mirror /var/www/shop --token-file token",
    "pickbox doctor",
    "pickbox host save -o host.toml --archive files.tar",
    "pickbox host apply host.toml --token-file tokens",
    "pickbox rule set /sites-enabled conflicts=hidden",
    "pickbox rule list",
    "pickbox rule unset /sites-enabled conflicts",
    "pickbox member list",
    "pickbox member add web4 10.0.0.4:8001",
    "pickbox member remove web3",
    "pickbox member replace web3 --node-id web4 --node-addr 10.0.0.4:8001",
    "pickbox member promote web4 --wait",
    "pickbox member demote web4",
    "pickbox member move web2 10.0.0.22:8001",
    "pickbox member transfer web2",
    "pickbox member rotate-key",
    "pickbox token create --ttl 30m -o join.token",
    "pickbox token create --mirror sites/shop --uses 10 -o token",
    "pickbox mirrors",
    "pickbox mirrors list",
    "pickbox mirrors revoke edge1",
    "pickbox token list",
    "pickbox token revoke 5f1c9a7be2d04c18",
    "pickbox pause --all 'replacing the disk of web2'",
    "pickbox resume --all",
    "pickbox scrub --folder www",
    "pickbox fsck --folder www",
    "pickbox finish-upgrade",
    "pickbox recover --folder www",
    "pickbox cluster start -n 5",
    "pickbox cluster stop",
    "pickbox cluster restart",
    "pickbox cluster status",
    "pickbox cluster logs",
    "pickbox cluster clean --yes",
    "pickbox cluster add -n 2",
    "pickbox cluster join --leader 127.0.0.1:8001 --node-id node4 --node-addr 127.0.0.1:8004",
    "pickbox script demo-3-nodes",
    "pickbox script cleanup --yes",
    "pickbox node start --node-id node1 --port 8001 --bootstrap",
    "pickbox node multi --node-id node2 --port 8002 --join 127.0.0.1:8001",
    "pickbox completions bash > /etc/bash_completion.d/pickbox",
    "pickbox manual pickbox.1 | man -l -",
    "pickboxd --node-id web1 --host 10.0.0.1 --port 8001 --data-dir /srv/www --bootstrap",
];

/// The example of a command. One with subcommands has that of the first of them.
pub(crate) fn example(path: &str) -> Option<&'static str> {
    let is_about = |example: &&str| {
        let first = example.find("pickbox").and_then(|at| example.get(at..)).unwrap_or_default();
        first.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    EXAMPLES.iter().copied().find(is_about)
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
