//! `pickbox host save` and `apply`, as far as they work without systemd. `make test-replace` has the rest.

use pickbox_tests::needs::lacks;

use crate::support::two_folders::TwoFolders;

const RULES: &str = "pickbox rule list --folder html; pickbox snapshot schedule --folder html";
const APPLY: &str = "pickbox host apply host.toml --timeout 20";

fn start() -> Option<TwoFolders> {
    let mut host = TwoFolders::start()?;
    host.must("mount -t tmpfs none /run; export PICKBOX_HOOKS=$PWD/hooks");
    Some(host)
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn hooks_and_directories_come_back_and_the_rules_stay() {
    if lacks(&["setfacl"]) {
        return;
    }
    let Some(mut host) = start() else { return };
    host.must("pickbox hook serve 2>hooks.log &");
    for line in [
        "echo /cache/ >/srv/html/.pickboxignore; install -d -m 770 -o nobody /srv/html/cache",
        "chown nobody /srv/html; chmod 2750 /srv/html; setfacl -m d:u:nobody:rwx /srv/html",
        "echo 1 | tee /srv/shared/{site,tls}; echo hunter2 >/srv/secret; pickbox sync",
        "pickbox rule set --folder html /a conflicts=hidden",
        "pickbox hook add tls --on /srv/shared/tls --copy-to /srv/tls -- grep -q . /srv/secret; pickbox sync --hooks",
        "pickbox hook add site --on /srv/shared/site --check 'test -e /srv/tls' -- sh -c 'echo ran >>/srv/ran'",
        "pickbox sync --hooks; pickbox host save -o host.toml --archive files.tar",
    ] {
        host.must(line);
    }
    assert!(!host.must("cat host.toml").contains("hunter2"));
    assert_eq!(host.must("tar -tf files.tar; stat -c %a files.tar"), "srv/secret\n600");
    host.says(APPLY, 0, "Nothing to change");

    let rights = "getfacl -p /srv/html /srv/html/cache";
    let before = host.must(rights);
    host.must(
        "pickbox hook remove site; pickbox hook remove tls; rm -r /srv/{tls,secret,ran,html/cache}",
    );
    host.must("chown root /srv/html; setfacl -b /srv/html; pickbox rule set --folder html /a conflicts=copy");
    let rules = host.must(RULES);
    host.says(&format!("{APPLY} --yes"), 1, "hook tls: /srv/secret is missing");
    host.must("touch /srv/secret");
    host.says(APPLY, 1, "--check 'test -e /srv/tls'");
    host.says(
        "cp host.toml /srv/html; pickbox host apply /srv/html/host.toml --yes",
        1,
        "private copy",
    );
    assert_eq!(host.must("find hooks -name '*.toml'"), "");
    host.says(&format!("{APPLY} --yes"), 1, "These hooks fail on this host:\n  the hook tls");
    host.must("tar -xf files.tar -C /");
    host.says(&format!("{APPLY} --yes --bootstrap"), 0, "which lack these: conflicts=hidden /a");
    host.says("cat /srv/ran", 0, "ran");
    assert_eq!([host.must(rights), host.must(RULES)], [before, rules]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_interrupted_restore_ends_with_all_rules_and_all_files() {
    let Some(mut host) = start() else { return };
    for line in [
        "by_hand peer 8003 --join 127.0.0.1:8001; peer=$!",
        "mkdir /srv/html/site; echo 1 >/srv/html/site/page; pickbox sync /srv/html",
        "pickbox rule set --folder html '/a b' open=skip; pickbox rule set --folder html /site writer=web2",
        "pickbox rule set --folder html '*' open=default; pickbox snapshot schedule --folder html --daily 3",
        "pickbox export /srv/html >backup.tar",
    ] {
        host.must(line);
    }
    let rules = host.must(RULES);
    host.says("pickbox host save -o host.toml", 0, "/srv/peer is left out");
    host.must("until [[ $(pickbox member list --folder html | grep -c ' voter') = 2 ]]; do sleep 0.1; done");
    host.must("kill $peer; wait $peer; until pickbox status --folder html; [[ $? = 2 ]]; do sleep 0.1; done");
    host.says("pickbox host save -o host.toml", 0, "has no majority");
    host.must("stop pickbox");
    host.says("pickbox host save -o host.toml", 3, "nothing was saved");
    // As `apply --bootstrap` leaves a host if it is killed when the daemon has started.
    host.must("rm -r /srv/{html,.html.pickbox}; mkdir /srv/html; tar -xf backup.tar -C /srv/html");
    host.must("echo rules >/etc/pickbox/pickbox.restoring; start pickbox html");
    host.must(&format!("{APPLY} --yes --bootstrap"));
    assert_eq!(host.must(RULES), rules);
    assert_eq!(host.must("pickbox get /srv/html/site/page"), "1");
    host.says("pickbox status --folder html --json", 1, "writer-missing");
    host.must(&format!("pickbox rule unset --folder html /site; {APPLY} --yes --bootstrap"));
    assert!(!host.must(RULES).contains("writer"));
}
