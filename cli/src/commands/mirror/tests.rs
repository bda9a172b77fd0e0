//! Whole passes on a real directory, with a node in memory.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use pickbox_admin::mirror::{Chunk, FeedRefusal, FilePart};
use pickbox_raft::core::ids::{ClusterId, Index};
use pickbox_store::content_id::ContentId;
use pickbox_store::name::RelPath;
use pickbox_store::past::Depth;
use pickbox_store::record::{Attributes, Body};
use proptest::prelude::*;

use super::copy::{MirroredDirectory, OtherFiles};
use super::failure::MirrorFailure;
use super::fetch::Supplier;
use super::ledger::TreePosition;
use super::plan::{FoundEntries, MirrorPlan};
use super::tree::{ListedPart, Suspects, WantedEntry};

/// Paths with their contents. `/` is a directory, and `@` begins a link.
type Sketch = BTreeMap<String, String>;

impl Supplier for Sketch {
    fn chunks(&mut self, _: &RelPath) -> Result<Vec<Chunk>, MirrorFailure> {
        panic!("small files have no chunks")
    }

    fn read(&mut self, parts: &[FilePart]) -> Result<Vec<Vec<u8>>, MirrorFailure> {
        let bytes =
            |part: &FilePart| self.get(&part.path.to_string()).cloned().map(String::into_bytes);
        parts
            .iter()
            .map(|it| bytes(it).ok_or(MirrorFailure::Refused(FeedRefusal::Unavailable)))
            .collect()
    }
}

fn sketch(entries: &[(&str, &str)]) -> Sketch {
    entries.iter().map(|&(path, text)| (path.to_owned(), text.to_owned())).collect()
}

fn sketches() -> impl Strategy<Value = Sketch> {
    let paths = ["a", "a.x", "a/a", "a/a/a", "a/b", "b", "b/a"];
    let texts = prop::sample::select(vec!["/", "/", "/", "1", "2", "", "@a", "@b"]);
    prop::collection::vec(prop::option::of(texts), paths.len()).prop_map(move |texts| {
        let mut tree = Sketch::new();
        for (path, text) in paths.into_iter().zip(texts) {
            let parent = path.rsplit_once('/').map(|(parent, _)| tree.get(parent));
            if parent.is_none_or(|parent| parent.is_some_and(|text| text == "/")) {
                tree.extend(text.map(|text| (path.to_owned(), text.to_owned())));
            }
        }
        tree
    })
}

fn read(top: &Path) -> Sketch {
    let (mut tree, mut waiting) = (Sketch::new(), vec![top.to_owned()]);
    while let Some(directory) = waiting.pop() {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            let text = match fs::read_link(&path) {
                Ok(target) => format!("@{}", target.display()),
                Err(_) if path.is_dir() => "/".to_owned(),
                Err(_) => String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned(),
            };
            waiting.extend((text == "/").then(|| path.clone()));
            tree.insert(path.strip_prefix(top).unwrap().display().to_string(), text);
        }
    }
    tree
}

struct Rig(tempfile::TempDir);

impl Rig {
    fn at(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn open(&self) -> MirroredDirectory {
        MirroredDirectory::open(self.at("top"), self.at("state"), OtherFiles::Refuse).unwrap()
    }
}

fn position(epoch: u32, index: u64) -> TreePosition {
    TreePosition { cluster: ClusterId::default(), epoch, index: Index::new(index) }
}

fn want(directory: &mut MirroredDirectory, index: u64, tree: &Sketch) {
    let entry = |(path, text): (&String, &String)| {
        let size = u64::try_from(text.len()).unwrap();
        let body = match text.strip_prefix('@') {
            Some(target) => Body::Symlink { target: target.into() },
            None if text == "/" => Body::Directory,
            None => Body::File { size, content: ContentId::of(text.as_bytes()) },
        };
        let attributes = Attributes { mode: 0o755, ..Attributes::default() };
        (RelPath::new(path.as_str()).unwrap(), WantedEntry { body, attributes })
    };
    let entries = tree.iter().map(entry).collect();
    directory.want(
        position(1, index),
        vec![ListedPart { path: RelPath::root(), depth: Depth::All, entries }],
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn any_tree_leads_to_any_other_also_over_a_restart(
        steps in prop::collection::vec((sketches(), any::<bool>()), 4),
    ) {
        let rig = Rig(tempfile::tempdir().unwrap());
        let mut directory = rig.open();
        for (mut tree, restarts) in steps {
            if restarts {
                directory = rig.open();
            }
            want(&mut directory, 1, &tree);
            directory.pass(&mut tree).unwrap();
            prop_assert_eq!(read(&rig.at("top")), tree);
            prop_assert!(!rig.at("state/aside").exists());
        }
    }

    #[test]
    fn any_local_tree_is_undone_and_none_of_its_files_is_lost(mut tree in sketches(), local in sketches()) {
        let rig = Rig(tempfile::tempdir().unwrap());
        let mut directory = rig.open();
        want(&mut directory, 1, &tree);
        directory.pass(&mut tree).unwrap();
        for path in tree.keys().rev().map(|path| rig.at("top").join(path)) {
            fs::remove_file(&path).or_else(|_| fs::remove_dir(&path)).unwrap();
        }
        let mut written = 0;
        for (path, text) in &local {
            let path = rig.at("top").join(path);
            match text.strip_prefix('@') {
                Some(target) => symlink(target, path).unwrap(),
                None if text == "/" => fs::create_dir(path).unwrap(),
                None => written += fs::write(path, "local").map(|()| 1).unwrap(),
            }
        }
        let mut all = Suspects::default();
        all.mark(RelPath::root(), Depth::All);
        directory.suspect(all);
        directory.pass(&mut tree).unwrap();
        prop_assert_eq!(read(&rig.at("top")), tree);
        prop_assert_eq!(read(&rig.at("state")).values().filter(|text| *text == "local").count(), written);
    }
}

#[test]
fn nothing_of_a_step_is_written_if_one_content_is_wrong() {
    let rig = Rig(tempfile::tempdir().unwrap());
    let mut directory = rig.open();
    let mut first = sketch(&[("a", "1"), ("gone", "2"), ("link", "@a")]);
    want(&mut directory, 1, &first);
    directory.pass(&mut first).unwrap();
    let second = sketch(&[("a", "3"), ("b", "4"), ("link", "@b")]);
    want(&mut directory, 2, &second);
    let failure = directory.pass(&mut sketch(&[("a", "3"), ("b", "5")]));
    assert!(matches!(failure, Err(MirrorFailure::Node(_))), "{failure:?}");
    assert_eq!(read(&rig.at("top")), first);
    // The content that was right is not fetched again.
    directory.pass(&mut sketch(&[("b", "4")])).unwrap();
    assert_eq!(read(&rig.at("top")), second);
    let stored = rig.open().position().unwrap();
    let is_refused = [(1, 1), (1, 2), (0, 9), (2, 1)]
        .map(|(epoch, index)| position(epoch, index).is_before(stored));
    assert_eq!(is_refused, [true, false, true, false]);
}

#[test]
fn the_oldest_local_changes_are_deleted_beyond_the_bound() {
    let rig = Rig(tempfile::tempdir().unwrap());
    let mut directory = rig.open();
    directory.pass(&mut Sketch::new()).unwrap();
    for set in 1000..2000 {
        fs::create_dir_all(rig.at(&format!("state/aside/{set}"))).unwrap();
    }
    fs::write(rig.at("top/stranger"), "local").unwrap();
    rig.open().pass(&mut Sketch::new()).unwrap();
    assert_eq!(fs::read_dir(rig.at("state/aside")).unwrap().count(), 1000);
    assert!(!rig.at("state/aside/1000").exists());
}

#[test]
fn the_links_in_a_release_come_before_the_link_to_it() {
    let rig = Rig(tempfile::tempdir().unwrap());
    let mut directory = rig.open();
    want(&mut directory, 1, &sketch(&[("current", "@v2"), ("v2", "/"), ("v2/uploads", "@../u")]));
    let findings: FoundEntries =
        directory.wanted().keys().map(|path| (path.clone(), None)).collect();
    let links = MirrorPlan::of(directory.wanted(), &findings, 0).links;
    assert_eq!(links, ["v2/uploads", "current"].map(|path| RelPath::new(path).unwrap()));
}

#[test]
fn a_reserved_name_protects_no_local_file() {
    let rig = Rig(tempfile::tempdir().unwrap());
    rig.open().pass(&mut Sketch::new()).unwrap();
    fs::write(rig.at("top/.pickbox-mirror"), "local").unwrap();
    fs::create_dir(rig.at("top/lost+found")).unwrap();
    let mut directory = rig.open();
    directory.pass(&mut Sketch::new()).unwrap();
    fs::create_dir(rig.at("top/.pickbox-state")).unwrap();
    directory.pass(&mut Sketch::new()).unwrap();
    assert_eq!(read(&rig.at("top")), sketch(&[("lost+found", "/")]));
}

#[test]
fn a_link_in_the_place_of_the_directory_is_not_followed() {
    let rig = Rig(tempfile::tempdir().unwrap());
    let mut directory = rig.open();
    fs::create_dir(rig.at("other")).unwrap();
    fs::remove_dir(rig.at("top")).unwrap();
    symlink("other", rig.at("top")).unwrap();
    assert!(matches!(directory.reopen_if_replaced(), Err(MirrorFailure::Host(_))));
}

#[test]
fn a_content_that_no_node_has_is_named_and_holds_up_its_step_but_no_repair() {
    let rig = Rig(tempfile::tempdir().unwrap());
    let mut directory = rig.open();
    let mut first = sketch(&[("d", "/"), ("d/old", "1")]);
    want(&mut directory, 1, &first);
    directory.pass(&mut first).unwrap();
    fs::remove_dir_all(rig.at("top")).unwrap();
    assert!(directory.reopen_if_replaced().unwrap());
    let mut second = sketch(&[("a", "2"), ("b", "3"), ("d", "/"), ("d/old", "1")]);
    want(&mut directory, 2, &second);
    let failure = directory.pass(&mut sketch(&[("a", "2"), ("d/old", "1")]));
    assert!(matches!(failure, Err(MirrorFailure::Lacks(path)) if path.as_bytes() == b"b"));
    assert_eq!(read(&rig.at("top")), first);
    directory.pass(&mut second).unwrap();
    assert_eq!(read(&rig.at("top")), second);
}
