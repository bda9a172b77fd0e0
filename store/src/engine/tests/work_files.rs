//! The work files of package managers stay on their host.

use std::fs;

use super::fleet::{Fleet, share};

fn names(fleet: &Fleet, at: usize) -> Vec<String> {
    fleet.hosts[at].tree().into_keys().collect()
}

#[test]
fn only_the_result_of_an_upgrade_and_its_saved_copies_are_sent() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "old");
    let host = &fleet.hosts[0];
    fs::create_dir(host.path("d.dpkg-new")).unwrap();
    for path in ["f.dpkg-new", "f;0123abcd", "f.dpkg-old", "f.rpmsave", "d.dpkg-new/g"] {
        host.write(path, "new");
    }
    fs::hard_link(host.path("f"), host.path("f.dpkg-tmp")).unwrap();
    fleet.converge();
    assert_eq!(names(&fleet, 1), ["f", "f.dpkg-old", "f.rpmsave"]);
    for name in ["f", "d"] {
        fs::rename(fleet.hosts[0].path(&format!("{name}.dpkg-new")), fleet.hosts[0].path(name))
            .unwrap();
    }
    fleet.converge();
    assert_eq!(names(&fleet, 1), ["d", "d/g", "f", "f.dpkg-old", "f.rpmsave"]);
    assert_eq!(fleet.hosts[1].read("f"), "new");
}

#[test]
fn a_line_that_names_them_has_them_sent_and_those_of_the_cluster_stay_replicated() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, ".pickboxignore", "!*\n");
    share(&mut fleet, 0, "a.dpkg-new", "one");
    assert_eq!(names(&fleet, 1), [".pickboxignore"]);
    share(&mut fleet, 0, ".pickboxignore", "!*.dpkg-new\n");
    fleet.converge();
    assert_eq!(fleet.hosts[1].read("a.dpkg-new"), "one");
    share(&mut fleet, 0, ".pickboxignore", "# nothing\n");
    share(&mut fleet, 1, "a.dpkg-new", "two");
    assert_eq!(fleet.hosts[0].read("a.dpkg-new"), "two");
    fs::remove_file(fleet.hosts[0].path("a.dpkg-new")).unwrap();
    fleet.converge();
    assert_eq!(names(&fleet, 1), [".pickboxignore"]);
}

#[test]
fn a_deleted_directory_stays_only_as_long_as_its_work_files() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/f", "old");
    share(&mut fleet, 1, "d/f.dpkg-tmp", "old");
    fs::remove_dir_all(fleet.hosts[0].path("d")).unwrap();
    fleet.converge();
    assert_eq!([names(&fleet, 0), names(&fleet, 1)], [&[][..], &["d", "d/f.dpkg-tmp"]]);
    fs::remove_file(fleet.hosts[1].path("d/f.dpkg-tmp")).unwrap();
    fleet.converge();
    assert!(names(&fleet, 1).is_empty());
}

#[test]
fn a_name_of_rpm_is_sent_once_it_has_outlasted_any_installation() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.converge();
    fs::create_dir(fleet.hosts[0].path("sales;20270104")).unwrap();
    for path in ["d/report;20270104", "sales;20270104/g", "a;6779a1f0", "f.dpkg-new"] {
        fleet.hosts[0].write(path, "new");
    }
    fleet.converge();
    fs::rename(fleet.hosts[0].path("d"), fleet.hosts[0].path("e")).unwrap();
    fleet.converge();
    fleet.pass(0, 25_000);
    share(&mut fleet, 0, "b;6779a1f0", "the installation goes on");
    assert_eq!(names(&fleet, 1), ["e"]);

    fleet.pass(0, 35_000);
    fleet.settle();
    let lasting = ["e", "e/report;20270104", "sales;20270104", "sales;20270104/g"];
    assert_eq!(names(&fleet, 1), lasting);

    fs::rename(fleet.hosts[0].path("a;6779a1f0"), fleet.hosts[0].path("a")).unwrap();
    fs::remove_file(fleet.hosts[0].path("b;6779a1f0")).unwrap();
    fleet.converge();
    fleet.pass(0, 60_000);
    share(&mut fleet, 1, "e/report;20270104", "changed");
    assert_eq!(names(&fleet, 1), [&["a"], &lasting[..]].concat());
    assert_eq!(fleet.hosts[0].read("e/report;20270104"), "changed");
}
