//! What renamed directories cost. As in `tests`, the test moves the clock.

use std::fs;

use pickbox_types::name::RelPath;

use crate::tests::Rig;

#[test]
fn a_directory_that_was_renamed_before_it_was_entered_is_looked_for_once_more() {
    let mut rig = Rig::new();
    fs::create_dir(rig.at("old")).unwrap();
    rig.write("old/f", "text");
    rig.watcher.drain(rig.now).unwrap();
    fs::rename(rig.at("old"), rig.at("new")).unwrap();
    rig.watcher.step_fresh(100, rig.now);
    assert!(!rig.watcher.is_walked(), "a flush must wait for the event of the rename");
    assert!(rig.looks(1).iter().any(|look| look.path.to_string() == "new/f"));
    assert!(rig.watcher.is_walked());
}

#[test]
fn a_walk_follows_its_directory_and_leaves_the_others_alone() {
    for requested in ["a", "a/below"] {
        let mut rig = Rig::with(|folder| {
            for directory in ["a/below", "b", "other"] {
                fs::create_dir_all(folder.join(directory)).unwrap();
                fs::write(folder.join(directory).join("f"), "text").unwrap();
            }
        });
        fs::rename(rig.at("a"), rig.at("b/a")).unwrap();
        fs::rename(rig.at("b"), rig.at("c")).unwrap();
        rig.pass(1_000);
        rig.watcher.walks.request(RelPath::new(requested).unwrap());
        rig.now += std::time::Duration::from_mins(1);
        let paths = rig.looks(1_000).into_iter().map(|look| look.path.to_string());
        assert_eq!(paths.filter(|path| path.ends_with("/f")).collect::<Vec<_>>(), ["c/a/below/f"]);
    }
}

#[test]
fn a_directory_that_is_renamed_at_any_step_of_a_walk_is_listed() {
    for steps in 0..8 {
        let mut rig = Rig::with(|folder| {
            fs::create_dir_all(folder.join("a/b/c")).unwrap();
            fs::write(folder.join("a/b/c/f"), "text").unwrap();
        });
        rig.pass(1_000);
        rig.watcher.walks.request(RelPath::new("a").unwrap());
        rig.watcher.step_walk(steps, rig.now);
        fs::rename(rig.at("a/b"), rig.at("b")).unwrap();
        let looks = rig.looks(1_000);
        assert!(looks.iter().any(|look| look.path.to_string() == "b/c/f"), "after {steps} steps");
    }
}
