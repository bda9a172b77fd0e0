//! `-o FILE` leaves a symlink in place. Links in the test's directory stand for those in /dev.

use std::fs;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;

use pickbox_tests::cluster::Cluster;

use crate::locks::{finish, shell, start};

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn output_goes_through_a_link_or_is_refused() {
    let cluster = Cluster::start(1);
    cluster.write(0, "page", "b");
    cluster.assert_prints(0, &["flush"], 0, &[]);
    let links = [
        ("stdout", "/proc/self/fd/1"),
        ("fd", "/proc/self/fd"),
        ("link", "out"),
        ("lost", "nowhere"),
    ];
    for (name, target) in links {
        symlink(target, cluster.root().join(name)).unwrap();
    }
    let get = r#""$P" get $A page -o"#;
    for (script, wanted) in [
        (format!("{{ printf a; {get} stdout; printf c; }} >out"), "abc"),
        (format!("printf a >out; {get} stdout >>out"), "ab"),
        (format!("printf a >out; {get} fd/7 7>>out"), "ab"),
        (format!("{get} stdout | cat >out"), "b"),
        (format!("printf old >out; {get} link"), "b"),
    ] {
        finish(start(&cluster, 0, &script), 0, "");
        assert_eq!(fs::read_to_string(cluster.root().join("out")).unwrap(), wanted, "{script}");
    }
    let (mut ours, theirs) = UnixStream::pair().unwrap();
    let child = shell(&cluster, 0, &format!("{get} stdout")).stdout(OwnedFd::from(theirs)).spawn();
    finish(child.unwrap(), 0, "");
    let mut got = [0];
    ours.read_exact(&mut got).unwrap();
    assert_eq!(&got, b"b");
    for (script, code, why) in [
        (format!("{get} lost"), 1, "does not exist"),
        (r#""$P" token create $A -o stdout >out"#.to_owned(), 1, "leave -o out"),
        (r#""$P" host save -o link"#.to_owned(), 64, "not a regular file"),
    ] {
        finish(start(&cluster, 0, &script), code, why);
    }
    assert!(links.iter().all(|(name, _)| cluster.root().join(name).is_symlink()));
}
