//! Printed commands, pasted into a shell that stands somewhere else (`docs/reference/command-line.md#commands-in-messages`).

use serde_json::Value;

use crate::support::two_folders::TwoFolders;

/// A second node of the folder `shared`, with a path that needs quotes.
const PEER: &str = r#"peer="/srv/o'neil \$x"
pickboxd --config none --node-id web2 --data-dir "$peer" --port 8003 --dashboard-port 0 --join 127.0.0.1:8002 2>peer.log &
await pickbox flush --folder "$peer""#;

/// The first command with this start, in backticks or on a line of its own.
#[track_caller]
fn advised(printed: &str, start: &str) -> String {
    let found = printed.split(['`', '\n']).map(str::trim).find(|it| it.starts_with(start));
    found.unwrap_or_else(|| panic!("no `{start}` in:\n{printed}")).to_owned()
}

/// Runs a command outside all folders, in the other folder, and in a subdirectory of its own.
#[track_caller]
fn paste(host: &mut TwoFolders, command: &str, code: i32, part: &str) {
    host.must("mkdir -p /srv/shared/sub");
    for directory in ["/", "/srv/html", "/srv/shared/sub"] {
        host.says(&format!("(cd {directory}; {command})"), code, part);
    }
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn advice_on_a_hold_reaches_its_folder_however_that_was_chosen() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must("hold shared");
    host.must("export PICKBOX_HOOKS=/srv/hooks; pickbox hook serve >hooks.log 2>&1 &");
    host.must("await pickbox hook add mail --on-status --folder shared -- sh -c 'cat >/srv/new; mv /srv/new /srv/mail'");
    for asking in [
        "pickbox status",
        "pickbox held",
        "cd /srv/shared; pickbox status",
        "pickbox status --json --folder shared",
        "pickbox top --once --folder shared",
        "pickbox doctor --folder shared",
        "pickbox held --addr 127.0.0.1:9002",
        "cd /srv; pickbox status --addr unix:.shared.pickbox/admin.sock",
        "as_user pickbox status --folder shared",
        "exec 3<>/dev/tcp/127.0.0.1/9002; echo STATUS >&3; head -2 <&3",
        "await test -e /srv/mail; cat /srv/mail",
    ] {
        let printed = host.must(&format!("({asking}); true"));
        paste(&mut host, &advised(&printed, "pickbox held --files"), 0, "d/150");
    }
    let printed = host.says("pickbox approve web1-9 --folder shared", 1, "no hold");
    paste(&mut host, &advised(&printed, "pickbox held"), 1, "web1-1");

    // Both holds have the same id. The default folder needs its flag too.
    host.must("hold html");
    let reject = advised(&host.must("pickbox why /srv/shared/d/1"), "pickbox reject");
    let approve = advised(&host.must("pickbox why d/1"), "pickbox approve");
    host.says(&format!("(cd /srv/shared; {approve})"), 0, "Folder: /srv/html");
    host.says(&format!("(cd /srv/html; {reject})"), 0, "Folder: /srv/shared");
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn advice_for_another_node_finds_its_folder_at_any_path() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must(PEER);
    let own = host.must("pickbox pause --folder \"$peer\" 'until `pickbox resume --all`'");
    host.must("await sh -c 'pickbox status --folder shared | grep paused'");
    let printed = host.says("pickbox status --addr 127.0.0.1:9002", 1, "pickbox resume --all`");
    let report: Value =
        serde_json::from_str(&host.says("pickbox status --folder shared --json", 1, "{")).unwrap();
    let problem =
        report["reasons"].as_array().unwrap().iter().find(|it| it["kind"] == "paused").unwrap();
    assert_eq!(
        [&problem["summary"], &problem["action"]],
        ["Replication is paused", "Resume it on web2"]
    );
    let resume = advised(&printed, "pickbox resume");
    assert_eq!(problem["command"], resume);
    paste(&mut host, &resume, 0, "web2 resumed");
    paste(&mut host, &advised(&own, "pickbox resume"), 0, "web2 resumed");

    host.must("kill $!; wait $!");
    host.says(&resume, 64, "Run this command on web2.");
    // The id also names a folder whose daemon is stopped.
    let id = report["cluster_id"].as_str().unwrap();
    host.says(&format!("stop shared; pickbox status --folder {id}"), 3, "pickboxd@shared");
    host.says(&format!("pickbox doctor --folder {id}; true"), 0, "Checking the folder /srv/shared");
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn advice_with_a_path_means_that_path_and_a_name_is_no_advice() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must(r#"name="it's \`pickbox ls\` @1"; mkdir -p /srv/{html,shared,shared/sub}/"$name""#);
    host.must("echo content >\"/srv/shared/$name/wanted\"; pickbox sync");
    for flags in ["--folder shared", "--addr 127.0.0.1:9002"] {
        let printed = host.says(
            &format!("pickbox get \"$name\" {flags}"),
            1,
            "pickbox ls` @1 is a directory",
        );
        paste(&mut host, &advised(&printed, "pickbox ls"), 0, "wanted");
    }
    let printed =
        host.says("(cd \"/srv/shared/$name\"; pickbox cat wanted)", 1, "version is missing");
    paste(&mut host, &advised(&printed, "pickbox get"), 0, "content");
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn advice_on_a_hook_leads_to_its_log_and_its_output_is_no_advice() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must("export PICKBOX_HOOKS=/srv/hooks; pickbox hook serve >hooks.log 2>&1 &");
    host.must("await pickbox hook add load --on /srv/html -- true");
    host.must(r"pickbox hook add load --on /srv/shared -- sh -c 'echo try \`pickbox ls\`; false'");
    for asking in ["pickbox sync --hooks", "pickbox status"] {
        let printed = host.says(asking, 1, "pickbox ls`");
        paste(&mut host, &advised(&printed, "pickbox hook log"), 0, "try `pickbox ls`");
    }

    host.must("stop shared; rm /etc/pickbox/shared.toml");
    host.says("pickbox pause test", 0, "until `pickbox resume`.");
}
