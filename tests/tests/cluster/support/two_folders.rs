//! A shell on a host with the default folder `/srv/html` and the further `/srv/shared`.

use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Network, Shell, daemon_program, tool_program};
use tempfile::TempDir;

/// `hold` removes its files in one step: the first deletion of a slow `rm -r` would be sent alone.
const FUNCTIONS: &str = r#"
await() { until "$@" >/dev/null 2>&1; do sleep 0.1; done; }
start() { pickboxd --config /etc/pickbox/$1.toml 2>>$1.log & echo $! >$1.pid; await pickbox flush --folder /srv/$2; }
stop() { kill $(<$1.pid); wait $(<$1.pid); }
folder() {
    mkdir /srv/$2
    printf '%s\n' "node-id = 'web1'" "port = $3" "data-dir = '/srv/$2'" 'dashboard-port = 0' 'bootstrap = true' >/etc/pickbox/$1.toml
    start $1 $2
}
by_hand() { pickboxd --config none --node-id web2 --data-dir /srv/$1 --port $2 --dashboard-port 0 "${@:3}" 2>$1.log & await pickbox flush --folder /srv/$1; }
hold() {
    mkdir /srv/$1/d; for i in {1..150}; do echo $i >/srv/$1/d/$i; done; pickbox flush /srv/$1
    mv /srv/$1/d $(mktemp -dp /srv); while pickbox held --folder $1; do sleep 0.1; done
}
conflict() {
    pickbox pause --folder /srv/$1-peer test
    echo a >/srv/$1/$2; echo b >/srv/$1-peer/$2; pickbox flush /srv/$1
    pickbox resume --folder /srv/$1-peer; pickbox sync /srv/$1-peer
}
as_user() { (cd /; setpriv --reuid 65534 --regid 65534 --clear-groups "$@"); }
"#;

pub(crate) struct TwoFolders {
    shell: Shell,
    _network: Network,
    _home: TempDir,
}

impl TwoFolders {
    /// `None` if the tests run without hosts of their own.
    pub(crate) fn start() -> Option<Self> {
        let (mut network, home) = (are_wanted().then(Network::new)?, tempfile::tempdir().unwrap());
        let mut shell = Shell::on(&network.add_host(), home.path());
        // Another user must reach the programs.
        shell.must("umask 022; mkdir /srv/bin; chmod 755 /srv /etc/pickbox; PATH=/srv/bin:$PATH");
        for (program, name) in [(tool_program(), "pickbox"), (daemon_program(), "pickboxd")] {
            shell.must(&format!(
                "touch /srv/bin/{name}; mount --bind '{}' /srv/bin/{name}",
                program.display()
            ));
        }
        shell.must(FUNCTIONS);
        shell.must("folder pickbox html 8001; folder shared shared 8002");
        Some(Self { shell, _network: network, _home: home })
    }

    pub(crate) fn must(&mut self, command: &str) -> String {
        self.shell.must(command).trim().to_owned()
    }

    /// Checks the exit code of a command and a part of its output, and returns all of that.
    #[track_caller]
    pub(crate) fn says(&mut self, command: &str, code: i32, part: &str) -> String {
        let (found, printed) = self.shell.run(command);
        assert!(found == code && printed.contains(part), "{command}: exit code {found}\n{printed}");
        printed
    }
}
