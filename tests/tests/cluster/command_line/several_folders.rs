//! Commands that run outside every folder, on a host with the default folder `/srv/html` and the further `/srv/shared`.

use serde_json::Value;

use crate::support::two_folders::TwoFolders;

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn sync_vouches_for_all_folders_and_prints_the_index_of_the_default_one() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must("mkdir /srv/shared/nginx /srv/html/blog; echo good >/srv/shared/nginx/conf");
    host.says("pickbox sync --mirrors", 0, "/srv/shared: Every host and mirror");
    host.must("pickbox mkdir /srv/shared/a; pickbox mkdir /srv/shared/b");
    for command in ["sync", "sync --json", "flush", "held --json"] {
        let bare = host.must(&format!("pickbox {command} 2>/dev/null"));
        assert_eq!(bare, host.must(&format!("pickbox {command} --folder html")));
    }

    host.must("export PICKBOX_HOOKS=/srv/hooks; pickbox hook serve >hooks.log 2>&1 &");
    host.must("await pickbox hook add nginx --on /srv/shared/nginx --check 'grep -q good {}/conf' -- pickbox sync --hooks");
    host.must("await pickbox sync --hooks; echo bad >/srv/shared/nginx/conf");
    for words in ["", "--json", "nginx", "/nginx/conf"] {
        let said = host.says(
            &format!("pickbox sync --hooks {words}"),
            1,
            "/srv/shared: The hooks did not",
        );
        assert!(!said.contains("Every host") && !said.contains("\"index\""), "{said}");
    }
    host.says("(cd /srv; pickbox sync --hooks shared/nginx)", 1, "/srv/shared: The hooks");
    host.must("pickbox sync --hooks blog && pickbox sync --hooks /srv/html");
    host.must("(cd /srv/html; pickbox sync --hooks) && PICKBOX_FOLDER=html pickbox sync --hooks");

    host.says("as_user pickbox sync --hooks", 1, "(denied)");
    host.says("chown 65534 /srv/html/blog; as_user pickbox sync --hooks", 0, "Every host");
    host.says(
        "chown 65534 /srv/shared/nginx; as_user pickbox sync --hooks",
        1,
        "/srv/shared: The hooks",
    );
    host.says("chown 0 /srv/html/blog; as_user pickbox sync --json", 0, "is about /srv/shared");
    assert!(!host.says("as_user pickbox flush", 0, "using /srv/shared").contains("html"));
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn only_a_further_folder_may_be_stopped() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must("mkdir /srv/shared/nginx; stop shared");
    for command in ["pickbox sync", "pickbox held --all"] {
        host.says(command, 0, "warning: /srv/shared is left out");
    }
    host.says("pickbox sync nginx", 3, "for the replicated folder /srv/shared");
    host.must("start shared shared; stop pickbox");
    for command in ["sync", "held", "approve web1-1", "rule list"] {
        host.says(&format!("pickbox {command}"), 3, "/srv/html");
    }

    // The mark of `pickbox setup --undo`.
    host.must("touch /etc/pickbox/pickboxd.service.undone");
    for command in ["pickbox sync --json", "pickbox held"] {
        assert!(!host.says(command, 0, "/srv/shared").contains("html"));
    }
    host.must("by_hand mail 8003 --bootstrap");
    assert!(!host.says("pickbox sync", 0, "/srv/mail: Every host").contains("index"));
    for command in ["pickbox sync --json", "pickbox approve --all"] {
        host.says(command, 64, "--folder /srv/shared or --folder /srv/mail");
    }
    host.says("kill $!; wait $!; stop shared; pickbox sync", 3, "/srv/shared");
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn a_decision_goes_to_the_only_folder_that_has_its_hold() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must("hold shared");
    assert!(!host.says("pickbox held", 1, "web1-1").contains("No deletions"));
    host.says("pickbox status", 1, "150 files and 1 directory were");
    host.says("pickbox held --files web1-1", 0, "d/150");
    host.says("pickbox approve --all", 1, "leaves out /srv/shared");
    host.says("chown 65534 /srv/shared; as_user pickbox held", 1, "/srv/shared has held changes");

    host.must("hold html");
    for words in ["approve web1-1", "reject 1", "held --files web1-1"] {
        host.says(&format!("pickbox {words}"), 64, "--folder /srv/html or --folder /srv/shared");
    }
    let holds: Vec<Value> =
        serde_json::from_str(&host.says("pickbox held --json", 1, "web1-1")).unwrap();
    assert_eq!(
        holds.iter().map(|it| &it["folder"]).collect::<Vec<_>>(),
        ["/srv/html", "/srv/shared"]
    );
    host.says("pickbox approve --all", 0, "Folder: /srv/html");
    host.says("pickbox reject web1-1", 0, "Folder: /srv/shared");
    host.must("await test -e /srv/shared/d/150; pickbox held && test ! -e /srv/html/d");
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn resolve_goes_to_the_only_folder_that_has_the_conflict() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must("by_hand html-peer 8003 --join 127.0.0.1:8001; by_hand shared-peer 8004 --join 127.0.0.1:8002");
    host.must("conflict html f; conflict shared f");
    // The peers add no cluster, so they are no further folders.
    host.says(
        "pickbox resolve f --take ours",
        64,
        "Pass --folder /srv/html or --folder /srv/shared.",
    );
    host.says("pickbox resolve --all --take ours", 0, "leaves out /srv/shared");
    host.says("pickbox resolve f --take ours", 0, "/srv/shared/f: resolved");
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn other_commands_name_the_default_folder_on_standard_error() {
    let Some(mut host) = TwoFolders::start() else { return };
    for words in
        ["rule set /a hold=never", "conflicts --json", "status --json", "wait", "hook list"]
    {
        host.says(&format!("pickbox {words} >/dev/null"), 0, "using /srv/html.");
        assert!(!host.must(&format!("pickbox {words} --folder html")).contains("using"));
    }
    host.says("PICKBOX_FOLDER=shared pickbox mkdir a", 0, "/srv/shared/a");
    host.says("PICKBOX_FOLDER=shared PICKBOX_HOOK=h pickbox mkdir b", 0, "/srv/html/b");
    host.says("PICKBOX_FOLDER=shraed pickbox mkdir c", 64, "PICKBOX_FOLDER");
    host.must("pickbox sync");
    host.says("(cd /srv/shared/a; pickbox export . >/dev/null)", 0, "For /srv/shared/a, pass");
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn sync_and_flush_warn_only_of_a_path_that_never_existed() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must("cd /srv/shared; mkdir empty old; touch gone moved old/f; pickbox flush");
    host.must("rm -r empty gone; mv moved here; mv old new; cd /");
    for command in ["sync", "sync --folder shared", "flush --addr 127.0.0.1:9002"] {
        for path in ["empty", "gone", "moved", "here", "old", "old/f", "new/f", "."] {
            let said = host.must(&format!("pickbox {command} {path}"));
            assert!(!said.contains("warning"), "{command} {path}: {said}");
        }
        for path in ["typo", "old/typo", "new/typo", "here/typo"] {
            let warning = format!("warning: /srv/shared/{path} does not exist");
            host.says(&format!("pickbox {command} {path} >/dev/null"), 0, &warning);
        }
    }
}
