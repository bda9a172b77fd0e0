//! What a scrub finds.

use std::fs;
use std::time::Duration;

use pickbox_types::content_id::ContentId;
use pickbox_types::scrub::{ScrubKind, ScrubReport};

use super::rig::{Cluster, MIB};
use crate::contents::chunks::tests::{noise, split};
use crate::contents::worker::scrubber::Scrubber;
use crate::contents::{ContentCommand, ContentEvent};

fn check(cluster: &mut Cluster, kind: ScrubKind) -> ScrubReport {
    cluster.command(1, ContentCommand::Scrub(kind));
    cluster.settle();
    match cluster.nodes[&1].seen.last() {
        Some(ContentEvent::Scrubbed(report)) if report.done => *report.clone(),
        other => panic!("{other:?}"),
    }
}

fn rotten(cluster: &Cluster) -> Vec<String> {
    let paths = cluster.nodes[&1].seen.iter().filter_map(|event| match event {
        ContentEvent::Rotten { file, .. } => Some(file.path.to_string()),
        _ => None,
    });
    let mut paths: Vec<_> = paths.collect();
    paths.sort();
    paths
}

#[test]
fn a_scrub_finds_rot_but_leaves_files_with_a_writer_alone() {
    let mut cluster = Cluster::new(1);
    for (file, len) in
        [("empty", 0), ("sound", MIB), ("small", 9), ("large", 2 * MIB), ("mapped", 99)]
    {
        cluster.write(1, file, &noise(1, len));
    }
    for file in ["small", "large", "mapped"] {
        cluster.rot(1, file, 5);
    }
    let _writer =
        fs::File::options().write(true).open(cluster.path(1, "folder").join("mapped")).unwrap();
    let report = check(&mut cluster, ScrubKind::Scrub);
    assert_eq!(rotten(&cluster), ["large", "small"]);
    assert_eq!((report.files, report.skipped), (5, 1));
}

#[test]
fn the_scrub_in_the_background_keeps_its_pace() {
    let mut cluster = Cluster::new(1);
    cluster.write(1, "f", &noise(1, 9 * MIB));
    cluster.rot(1, "f", 5);
    cluster.nodes.get_mut(&1).unwrap().worker.scrubber =
        Scrubber::new(Some(Duration::from_hours(1)));
    cluster.run_until(|cluster| !rotten(cluster).is_empty());
    assert!(cluster.nodes[&1].worker.now() > Duration::from_secs(603));
}

#[test]
fn fsck_mends_the_index_and_names_orphans() {
    let (mut cluster, data) = (Cluster::new(1), noise(1, MIB));
    cluster.write(1, "f", &data);
    cluster
        .nodes
        .get_mut(&1)
        .unwrap()
        .worker
        .add_to_index(ContentId::of(&data), split(&data[1..], MIB));
    fs::create_dir(cluster.path(1, "history").join("ab")).unwrap();
    let whole = format!("c.{}", ContentId::of(b"x"));
    let orphans = [("staging", "t.9"), ("staging", &whole), ("history", "ab/junk")];
    let orphans = orphans.map(|(place, name)| cluster.path(1, place).join(name));
    for orphan in &orphans {
        fs::write(orphan, &data).unwrap();
    }
    let counts = |report: ScrubReport| (report.repaired.count, report.problems.count);
    assert_eq!(counts(check(&mut cluster, ScrubKind::Fsck)), (1, 3));
    for orphan in &orphans {
        fs::remove_file(orphan).unwrap();
    }
    assert_eq!(counts(check(&mut cluster, ScrubKind::Fsck)), (0, 0));
}
