//! Hooks whose paths lead through the link to the current release.

use crate::support::two_folders::TwoFolders;

const SITE: &str = r#"
release() { mkdir -p /srv/shared/releases/$1/config; echo $1 >/srv/shared/releases/$1/config/a; ln -sfn $2/$1 /srv/shared/current; pickbox sync --hooks; }
add() { pickbox hook add "$@" --quiet-time 50ms --copy-to /srv/copies/$1 -- true; }
export PICKBOX_HOOKS=/srv/hooks XDG_STATE_HOME=/srv/state
mount -t tmpfs none srv # hides the second path that /srv has in this shell
ln -s shared /srv/alias; ln -s alias/current /srv/site; mount --mkdir --bind /srv/shared /srv/bound
release 1 releases
pickbox hook serve >hooks.log 2>&1 &
"#;

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn a_hook_follows_the_next_release_however_its_path_was_written() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must(SITE);
    // 0.4.0 has stored this for the first line below.
    host.must("add absolute --on /srv/shared/releases/1/config");
    for line in [
        "add absolute --on /srv/shared/current/config",
        "add outside --on /srv/site/config/",
        "add bound --on /srv/bound/current/config",
        "add address --addr 127.0.0.1:9002 --on /srv/alias/current/config",
        "(cd /srv/site; add below --on config)",
        "(cd /srv/shared/current/config; add up --on ../config)",
    ] {
        host.says(line, 0, "each change of /srv/shared/current/config.");
    }
    host.must("add pinned --on /srv/shared/releases/1/config");
    host.must(r#"sed 's,^on = .*,on = "/srv/site/config",; s,copies/up,copies/file,' /srv/hooks/*/up.toml >/srv/new; mv /srv/new /srv/hooks/file.toml"#);
    host.must("pickbox run /srv/site/config --quiet-time 50ms --copy-to /srv/copies/run -- true >run.log 2>&1 &");
    host.must("await cat /srv/copies/{file,run}/a");
    for (number, directory) in [(2, "releases"), (3, "/srv/alias/releases")] {
        host.must(&format!("release {number} {directory}; await grep {number} /srv/copies/run/a"));
        assert_eq!(
            host.must(&format!("grep -L {number} /srv/copies/*/a; true")),
            "/srv/copies/pinned/a"
        );
    }
}
