//! One alert for all folders of a host.

use crate::support::two_folders::TwoFolders;

/// Starts a runner. `alert FLAG...` adds a hook that appends each subject to /srv/alerts.
pub(super) const ALERT: &str = r"
alert() { pickbox hook add page --on-status --quiet-time 100ms $* -- sh -c 'head -n 1 >>/srv/alerts'; }
is_listed() { pickbox hook list --folder $1 | grep '^page .* idle'; }
export PICKBOX_HOOKS=/srv/hooks
touch /srv/alerts
pickbox hook serve >hooks.log 2>&1 &
";

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn an_alert_for_all_folders_names_each_one_also_a_later_one() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must(ALERT);
    host.says("alert", 0, "does not cover the other folders");
    host.says("alert --all-folders --folder html", 64, "cannot be combined");
    host.says("alert --all-folders", 1, "--replace");
    host.says("alert --all-folders --replace", 0, "/srv/html, /srv/shared or");
    host.says("alert --all-folders", 0, "exists already");
    host.says("alert --folder html --replace", 1, "covers all folders");
    host.says("pickbox hook remove page --folder html", 64, "covers all folders");
    assert_eq!(host.must("pickbox hook run page 2>/dev/null").lines().count(), 2);
    assert!(!host.says("pickbox hook log page --folder shared", 0, "/srv/shared").contains("html"));

    host.must("hold shared; await grep '/srv/shared on web1: .*new hold' /srv/alerts");
    host.must("folder mail mail 8003; await is_listed mail; pickbox hook run page");
    // The runner has seen the mistake in the settings when it passes a request on.
    host.must("echo mistake >>/etc/pickbox/mail.toml; pickbox hook run page --folder html; : >/srv/alerts");
    host.must("stop mail; await grep '/srv/mail on web1: UNREACHABLE' /srv/alerts");

    host.must("rm /etc/pickbox/mail.toml; pickbox hook remove page");
    for folder in ["html", "shared"] {
        host.says(&format!("pickbox hook list --folder {folder}"), 0, "There are no hooks");
    }
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn a_restored_hook_is_missed_only_in_its_own_folders() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must("mkdir -p /etc/pickbox/hooks; cd /etc/pickbox/hooks");
    host.must(
        r#"printf '%s\n' 'folder = "/srv/shared"' 'on = "."' 'command = ["true"]' >one.toml"#,
    );
    host.must(
        r#"printf '%s\n' 'on-status = true' 'all-folders = true' 'command = ["true"]' >all.toml"#,
    );
    host.must("cd /; pickboxd --announce-hooks");
    // This user cannot read the hooks, so the daemons must know them by now.
    host.must("stopped() { as_user pickbox status --folder $1 | grep \"hook $2 is stopped\"; }");
    host.must("await stopped shared one; await stopped shared all; await stopped html all");
    assert!(!host.says("pickbox status --folder html", 1, "hook all").contains("hook one"));
}
