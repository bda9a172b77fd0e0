//! Debian packages and rpms whose files are in the folder.

use std::fs;

use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::lacks;

use crate::locks::{finish, start};

/// More than the guard for mass deletions lets pass.
const FILES: usize = 120;

/// Installs the first version on one host, the second on all at once, and the third on one again. `build` and `install`
/// have the version in `$V`, and the first finds the files in `files$V`.
fn upgrade(build: &str, install: &str) {
    let cluster = Cluster::start(3);
    for (version, hosts) in [(1, 0..1), (2, 0..3), (3, 1..2)] {
        let files = format!(
            "mkdir -p files$V/site; for i in $(seq {FILES}); do echo $V $i >files$V/site/$i; done"
        );
        finish(start(&cluster, 0, &format!("V={version}; {files}; {build}")), 0, "");
        let script = |node| format!("V={version} N={node} PATH=$PATH:/usr/sbin:/sbin; {install}");
        let running: Vec<_> = hosts.map(|node| start(&cluster, node, &script(node))).collect();
        for child in running {
            finish(child, 0, "");
        }
        (0..3).for_each(|node| cluster.assert_prints(node, &["sync"], 0, &[]));
        for node in 0..3 {
            let entries = fs::read_dir(cluster.path(node, "site")).unwrap();
            let texts: Vec<_> =
                entries.map(|it| fs::read_to_string(it.unwrap().path()).unwrap()).collect();
            let new = texts.iter().filter(|it| it.starts_with(&format!("{version} "))).count();
            assert_eq!((new, texts.len()), (FILES, FILES), "{}", cluster.describe());
        }
    }
    let (history, _) = cluster.pickbox(0, &["log", "site"]);
    assert!(!history.contains(".dpkg-") && !history.contains(';'), "{history}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn dpkg_upgrades_a_package_on_one_host_or_on_all_at_once() {
    if lacks(&["dpkg"]) {
        return;
    }
    upgrade(
        r"mkdir -m 755 files$V/DEBIAN
          printf 'Package: site\nVersion: %s\nArchitecture: all\nMaintainer: none <none@example.org>\nDescription: a site\n' $V >files$V/DEBIAN/control
          dpkg-deb -Znone -b files$V $V.deb",
        r#"mkdir -p db$N/info db$N/updates; touch db$N/status
           dpkg --force-not-root --log=/dev/null --instdir="$F" --admindir="$PWD/db$N" -i $V.deb"#,
    );
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn rpm_upgrades_a_package_on_one_host_or_on_all_at_once() {
    if lacks(&["rpmbuild"]) {
        return;
    }
    upgrade(
        r#"printf '%s\n' Name:site Version:$V Release:1 Summary:site License:MIT BuildArch:noarch Prefix:/site AutoReqProv:no \
             %description site %install "cp -r $PWD/files$V/site %{buildroot}" %files /site >site.spec
           rpmbuild --quiet -bb --define "_topdir $PWD/top" --define "_tmppath $PWD" site.spec"#,
        r#"rpm --dbpath "$PWD/db$N" --nodeps --prefix "$F/site" -U top/RPMS/noarch/site-$V-1.noarch.rpm"#,
    );
}
