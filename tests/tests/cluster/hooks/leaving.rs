//! What `setup --undo` and `hook remove` leave behind. tests/system/leaving does this with systemd and the package.

use super::all_folders::ALERT;
use crate::support::two_folders::TwoFolders;

/// `undo FLAG...` undoes the setup of /srv/shared, with a stand-in for systemd.
const UNDO: &str = r#"
cat >/srv/bin/systemctl <<'END'
#!/bin/sh
case $1 in
  show) printf 'LoadState=loaded\nActiveState=active\n' ;;
  disable) kill $(cat shared.pid) ;;
esac
END
chmod +x /srv/bin/systemctl
undo() { unshare -m sh -ec "mount -t tmpfs none /run; mkdir -p /run/systemd/system; exec pickbox setup /srv/shared --undo $*"; }
"#;

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn an_undone_folder_names_the_readers_of_its_copies_and_raises_no_alert() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must(&[ALERT, UNDO].concat());
    host.must("alert --all-folders; mkdir /srv/{html,shared}/site /srv/app; echo 1 >/srv/shared/site/a; pickbox sync");
    host.must("for f in html shared; do pickbox hook add $f --on /srv/$f/site --copy-to /srv/$f-live -- true; done; pickbox sync --hooks");
    host.must("ln -s ../shared-live /srv/app/root; echo 'root /srv/app/root;' >/srv/app/conf; mkfifo /srv/app/pipe");
    host.must(
        "mount --mkdir --bind /srv/shared-live /srv/mounted; sleep 600 </srv/shared-live/a &",
    );
    let readers = ["(sleep)", "mount /srv/mounted", "symlink /srv/app/root", "file /srv/app/conf"];
    for command in ["pickbox hook copies --folder shared", "undo --dry-run", "undo"] {
        let said = host.says(command, 0, "/srv/shared-live");
        assert!(readers.iter().all(|it| said.contains(it)), "{said}");
        assert!(!said.contains("html") && !said.contains("/srv/hooks"), "{said}");
    }

    // A worker holds the lock of its state for as long as it runs.
    host.must("wait $(<shared.pid); for state in /srv/hooks/state/{shared-*/shared,all-folders/page/shared-*}; do flock $state true; done");
    host.says("pickbox status", 0, "its setup was undone");
    host.says("pickbox hook list", 0, "its setup was undone");
    assert_eq!(host.must("cat /srv/alerts"), "");
    host.says("pickbox hook remove html", 0, "No process or setting that reads it");

    host.must("umount /srv/mounted; start shared shared; echo 2 >/srv/shared/site/a; await grep 2 /srv/shared-live/a; await is_listed shared");

    host.must("undo; wait $(<shared.pid)");
    let said = host.says(
        "pickbox hook remove shared && pickbox hook remove page",
        0,
        "file /srv/app/conf",
    );
    assert!(!said.contains("warning"), "{said}");
    host.must("start shared shared; while pickbox hook list --folder shared | grep web1; do sleep 0.1; done");
}

#[test]
#[ignore = "needs built daemons: make test-hosts"]
fn the_advice_of_an_undo_fits_the_members_that_are_left() {
    let Some(mut host) = TwoFolders::start() else { return };
    host.must(UNDO);
    host.must("by_hand peer 8003 --join 127.0.0.1:8002; pickbox member promote web2 --wait --folder shared");
    host.must("pickbox pause --folder shared; echo last >/srv/shared/upload");
    host.says("undo", 1, "pickbox member remove web1 --force");
    host.must("pickbox resume --folder shared");
    host.says("undo", 0, "Replication has stopped on web2");
    host.must(
        "wait $(<shared.pid); start shared shared; pickbox member remove web2 --folder shared",
    );
    host.says(
        "pickbox member remove web1 --folder shared",
        1,
        "`pickbox setup /srv/shared --undo` on web1",
    );
    assert!(!host.says("undo", 0, "web1 was the last member").contains("member remove"));
}
