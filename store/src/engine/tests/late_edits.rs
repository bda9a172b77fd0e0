//! Edits of files whose directories another node has deleted (P11).

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use super::fleet::{Fleet, Host, share};

fn make_directory(host: &Host, path: &str, mode: u32) {
    fs::create_dir(host.path(path)).unwrap();
    fs::set_permissions(host.path(path), fs::Permissions::from_mode(mode)).unwrap();
}

/// The second node writes to `site/private/run/log` after the first has deleted `site/private`, and then done something
/// else. Returns each path of the first node's folder, directories with their modes.
fn after_late_edit(size: usize, meanwhile: fn(&Host)) -> Vec<String> {
    let mut fleet = Fleet::new(2);
    for (path, mode) in [("site", 0o755), ("site/private", 0o710), ("site/private/run", 0o755)] {
        make_directory(&fleet.hosts[0], path, mode);
    }
    share(&mut fleet, 0, "site/private/run/log", &"x".repeat(size));
    let path = fleet.hosts[1].path("site/private/run/log");
    let mut log = fs::File::options().append(true).open(path).unwrap();
    fs::remove_dir_all(fleet.hosts[0].path("site/private")).unwrap();
    fleet.look(0);
    fleet.settle();
    assert!(!fleet.hosts[1].path("site/private").exists());
    meanwhile(&fleet.hosts[0]);
    fleet.converge();
    log.write_all(b"late").unwrap();
    drop(log);
    fleet.converge();
    fleet.assert_same();
    let host = &fleet.hosts[0];
    let describe = |path: String| match fs::metadata(host.path(&path)).unwrap() {
        found if found.is_dir() => format!("{path} {:o}", found.permissions().mode() & 0o777),
        _ => format!("{path} {}", host.read(&path).trim_start_matches('x')),
    };
    host.tree().into_keys().map(describe).collect()
}

#[test]
fn a_late_edit_returns_below_its_directories_with_their_modes() {
    for size in [10, 50_000] {
        let tree = after_late_edit(size, |_| {});
        assert_eq!(
            tree,
            ["site 755", "site/private 710", "site/private/run 755", "site/private/run/log late"]
        );
    }
}

#[test]
fn a_late_edit_follows_a_directory_above_that_was_renamed() {
    let tree = after_late_edit(10, |host| {
        fs::rename(host.path("site"), host.path("www")).unwrap();
    });
    assert_eq!(
        tree,
        ["www 755", "www/private 710", "www/private/run 755", "www/private/run/log late"]
    );
}

#[test]
fn a_late_edit_stays_out_of_a_public_directory_that_has_the_name_now() {
    let tree = after_late_edit(10, |host| make_directory(host, "site/private", 0o755));
    let own = tree[2].strip_suffix(" 710").unwrap();
    assert!(own.starts_with("site/private.conflict-node2-"), "{tree:?}");
    assert_eq!(tree[3..], [format!("{own}/run 755"), format!("{own}/run/log late")]);
}

#[test]
fn a_late_edit_is_kept_on_a_host_that_once_lost_its_power() {
    let mut fleet = Fleet::new(2);
    super::durability::cut_power(&mut fleet, 1);
    fleet.start(1);
    fleet.converge();
    share(&mut fleet, 0, "log", "first");
    let mut log = fs::File::options().append(true).open(fleet.hosts[1].path("log")).unwrap();
    fleet.hosts[0].write("log", "second");
    fleet.look(0);
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("log"), "second");
    log.write_all(b", late").unwrap();
    drop(log);
    fleet.converge();
    fleet.assert_same();
    let host = &fleet.hosts[0];
    let texts: Vec<_> = host.tree().into_keys().map(|path| host.read(&path)).collect();
    assert_eq!(texts, ["second", "first, late"]);
}
