//! Whole passes on a real directory, with a node in memory.

mod name_service;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use pickbox_admin::mirror::{Chunk, FeedRefusal, FilePart, OrderedChange};
use pickbox_fs::simulated::FileSystem;
use pickbox_fs::{Accounts, Folder};
use pickbox_raft_core::ids::{ClusterId, Index};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::owner::{AccountMapping, Ids};
use pickbox_types::past::Depth;
use pickbox_types::record::{Attributes, Body};
use proptest::prelude::*;
use rustix::io::Errno;

use crate::{
    CopyFailure, Feed, HostRights, HostUser, KeptDirectory, ListedPart, OtherFiles, Suspects,
    TreePosition, WantedEntry,
};

/// Paths with their contents. `/` is a directory, and `@` begins a link.
type Sketch = BTreeMap<String, String>;

impl Feed for Sketch {
    fn strict(&mut self, paths: &[RelPath]) -> Result<Vec<bool>, CopyFailure> {
        Ok(paths.iter().map(|path| path.as_bytes() == b"index").collect())
    }

    fn chunks(&mut self, _: &RelPath) -> Result<Vec<Chunk>, CopyFailure> {
        panic!("small files have no chunks")
    }

    fn read(&mut self, parts: &[FilePart]) -> Result<Vec<Vec<u8>>, CopyFailure> {
        let bytes =
            |part: &FilePart| self.get(&part.path.to_string()).cloned().map(String::into_bytes);
        parts
            .iter()
            .map(|it| bytes(it).ok_or(CopyFailure::Refused(FeedRefusal::Unavailable)))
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

fn moves() -> impl Strategy<Value = Vec<OrderedChange>> {
    let path =
        || prop::sample::select(vec!["-", "", "a", "a", "a.x", "a/a", "a/b", "b", "b", "b/a"]);
    prop::collection::vec(
        (0..2_u64, path(), path()).prop_map(|(index, from, to)| moved(index, from, to)),
        0..5,
    )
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

    fn folder(&self, path: &str) -> (Folder, PathBuf) {
        fs::create_dir_all(self.at(path)).unwrap();
        (Folder::open(&self.at(path)).unwrap(), self.at(path))
    }

    fn open(&self) -> KeptDirectory {
        let rights = HostRights::new(
            Accounts::of_host(AccountMapping::ByName),
            HostUser::of_process(),
            false,
        );
        KeptDirectory::open(self.folder("top"), self.folder("state"), rights, OtherFiles::Refuse)
            .unwrap()
    }
}

/// A directory with this tree on a simulated disk.
fn simulated(tree: &Sketch) -> (FileSystem, KeptDirectory) {
    let fs = FileSystem::new();
    let [top, state] = ["top", "state"].map(|path| {
        fs.make_dir(path).unwrap();
        (fs.folder(path).unwrap(), PathBuf::from(path))
    });
    let rights = HostRights::new(Accounts::fake(&[]), HostUser(Ids { uid: 0, gid: 0 }), false);
    let mut directory = KeptDirectory::open(top, state, rights, OtherFiles::Refuse).unwrap();
    want(&mut directory, 1, tree);
    directory.pass(&mut tree.clone()).unwrap();
    (fs, directory)
}

/// The texts of some files at each moment of a pass, without repetitions. A missing one is `-`.
fn moments(fs: &FileSystem, paths: &'static [&str], pass: impl FnOnce()) -> Vec<String> {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let (disk, list) = (fs.clone(), Arc::clone(&seen));
    fs.set_hook(Some(Box::new(move |_| {
        let text = |path| {
            disk.read(&format!("top/{path}"))
                .map_or("-".to_owned(), |it| String::from_utf8(it).unwrap())
        };
        list.lock().unwrap().push(paths.iter().map(text).collect::<String>());
        Ok(())
    })));
    pass();
    fs.set_hook(None);
    let mut seen = seen.lock().unwrap().clone();
    seen.dedup();
    seen
}

fn rel(path: &str) -> RelPath {
    RelPath::new(path).unwrap()
}

/// A move of the entry `index`. `-` is outside.
fn moved(index: u64, from: &str, to: &str) -> OrderedChange {
    let [from, to] = [from, to].map(|path| (path != "-").then(|| rel(path)));
    OrderedChange::Move { index: Index::new(index), from, to }
}

fn position(epoch: u32, index: u64) -> TreePosition {
    TreePosition { cluster: ClusterId::default(), epoch, index: Index::new(index) }
}

fn want(directory: &mut KeptDirectory, index: u64, tree: &Sketch) {
    want_by(directory, position(1, index), tree, &[]);
}

fn want_by(
    directory: &mut KeptDirectory,
    position: TreePosition,
    tree: &Sketch,
    changes: &[OrderedChange],
) {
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
        position,
        vec![ListedPart { path: RelPath::root(), depth: Depth::All, entries }],
        changes,
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn a_pass_names_the_paths_that_differ(before in sketches(), mut after in sketches(), moves in moves()) {
        let (_fs, mut directory) = simulated(&before);
        let differing = before.keys().chain(after.keys()).filter(|it| before.get(*it) != after.get(*it));
        let differing: BTreeSet<_> = differing.map(|it| rel(it)).collect();
        want_by(&mut directory, position(1, 2), &after, &moves);
        prop_assert_eq!(directory.pass(&mut after).unwrap(), differing);
    }

    #[test]
    fn any_tree_leads_to_any_other_also_over_a_restart_and_whatever_moves_are_told(
        steps in prop::collection::vec((sketches(), any::<bool>(), moves()), 4),
    ) {
        let rig = Rig(tempfile::tempdir().unwrap());
        let mut directory = rig.open();
        for (mut tree, restarts, moves) in steps {
            if restarts {
                directory = rig.open();
            }
            want_by(&mut directory, position(1, 1), &tree, &moves);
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
    assert!(matches!(failure, Err(CopyFailure::Node(_))), "{failure:?}");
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
fn a_link_comes_after_all_that_it_leads_to_and_files_come_in_the_order_of_the_log() {
    let (fs, mut directory) = simulated(&sketch(&[("index", "0"), ("shared", "s")]));
    let mut tree = sketch(&[
        ("current", "@v2"),
        ("index", "1"),
        ("package", "p"),
        ("shared", "s"),
        ("v2", "/"),
        ("v2/f", "f"),
        ("v2/l", "@../shared"),
    ]);
    let order =
        ["current", "package", "index", "v2/l", "v2/f"].map(|path| OrderedChange::Edit(rel(path)));
    want_by(&mut directory, position(1, 2), &tree, &order);
    let placed = Arc::new(Mutex::new(Vec::new()));
    let list = Arc::clone(&placed);
    fs.set_hook(Some(Box::new(move |call| {
        list.lock().unwrap().extend(
            call.path.strip_prefix("top/").filter(|_| call.what == "rename").map(str::to_owned),
        );
        Ok(())
    })));
    let mut feed = tree.clone();
    directory.pass(&mut feed).unwrap();
    // The first rename only finds out whether the state is on the same mount.
    assert_eq!(placed.lock().unwrap()[1..], ["v2", "package", "v2/l", "v2/f", "current"]);
    tree.extend(sketch(&[("index", "2"), ("package", "q")]));
    want_by(&mut directory, position(1, 3), &tree, &order[1..3]);
    assert_eq!(
        moments(&fs, &["index", "package"], || drop(directory.pass(&mut tree).unwrap())),
        ["1p", "1q", "2q"]
    );
}

#[test]
fn only_strict_files_wait_for_one_that_cannot_be_placed() {
    let mut tree = sketch(&[("index", "1"), ("package", "p"), ("page", "a")]);
    let (fs, mut directory) = simulated(&tree);
    tree = sketch(&[("index", "2"), ("package", "q"), ("page", "b")]);
    let order = ["package", "index", "page"].map(|path| OrderedChange::Edit(rel(path)));
    want_by(&mut directory, position(1, 2), &tree, &order);
    let mut is_first = true;
    fs.set_hook(Some(Box::new(move |call| {
        let fails = call.what == "exchange" && std::mem::take(&mut is_first);
        if fails { Err(Errno::PERM) } else { Ok(()) }
    })));
    let shown = || ["top/package", "top/index", "top/page"].map(|it| fs.read(it).unwrap()).concat();
    assert!(directory.pass(&mut tree).is_err());
    assert_eq!(shown(), b"p1b");
    fs.set_hook(None);
    directory.pass(&mut tree).unwrap();
    assert_eq!(shown(), b"q2b");
}

#[test]
fn attributes_that_the_disk_cannot_store_are_reported() {
    for (text, is_refused) in [("text", false), ("text", true), ("/", false), ("/", true)] {
        let mut tree = sketch(&[("a", text)]);
        let (fs, mut directory) = simulated(&tree);
        let mut entries = directory.wanted().clone();
        let xattrs = &mut entries.get_mut(&rel("a")).unwrap().attributes.xattrs;
        xattrs.push(b"user.note".to_vec(), b"1".to_vec()).unwrap();
        let part = ListedPart { path: RelPath::root(), depth: Depth::All, entries };
        directory.want(position(1, 2), vec![part], &[]);
        fs.set_hook(Some(Box::new(move |call| {
            if is_refused && call.what == "setxattr" { Err(Errno::OPNOTSUPP) } else { Ok(()) }
        })));
        directory.pass(&mut tree).unwrap();
        assert_eq!(directory.rights().gaps().is_some_and(|it| it.contains("'a'")), is_refused);
    }
}

#[test]
fn a_release_takes_the_place_of_another_in_one_step() {
    let site = |name: &str, text: &str| {
        let paths = [name.to_owned(), format!("{name}/a"), format!("{name}/z")];
        paths.into_iter().zip(["/", text, text].map(str::to_owned)).collect::<Sketch>()
    };
    let sites = |all: &[(&str, &str)]| {
        all.iter().flat_map(|(name, text)| site(name, text)).collect::<Sketch>()
    };
    let rotation = [moved(2, "old", "older"), moved(3, "www", "old"), moved(4, "new", "www")];
    for (before, after, moves) in [
        (
            &[("new", "2")][..],
            &[("new", "1")][..],
            &[moved(2, "new", "www"), moved(2, "www", "new")][..],
        ),
        (&[("new", "2"), ("old", "0")], &[("old", "1"), ("older", "0")], &rotation),
        (&[("new", "3"), ("old", "0")], &[("old", "1"), ("older", "0")], &rotation),
        (&[], &[("old", "1")], &[moved(2, "www", "old"), moved(3, "-", "www")]),
        (&[], &[], &[moved(2, "www", "-"), moved(2, "-", "www")]),
        (&[], &[], &[moved(2, "www", "-")]),
    ] {
        let (fs, mut directory) = simulated(&sites(&[before, &[("www", "1")]].concat()));
        let mut tree = sites(&[after, &[("www", "2")]].concat());
        want_by(&mut directory, position(1, 4), &tree, moves);
        let seen = moments(&fs, &["www/a", "www/z"], || drop(directory.pass(&mut tree).unwrap()));
        assert_eq!(seen, ["11", "22"], "{moves:?}");
        assert_eq!(fs.names("top").unwrap().len(), after.len() + 1);
        for (name, text) in after {
            assert_eq!(fs.read(&format!("top/{name}/a")).unwrap(), text.as_bytes());
        }
    }
}

#[test]
fn a_link_that_is_switched_before_its_target_is_there_is_a_gap() {
    let (_, mut directory) = simulated(&sketch(&[("1", "/"), ("current", "@1")]));
    let mut tree = sketch(&[("1", "/"), ("current", "@2"), ("new", "@nowhere")]);
    want(&mut directory, 2, &tree);
    assert_eq!(directory.gaps().collect::<Vec<_>>(), [&rel("current")]);
    tree.insert("2".to_owned(), "/".to_owned());
    want(&mut directory, 3, &tree);
    assert_eq!(directory.gaps().count(), 0);
}

#[test]
fn a_renamed_file_or_directory_stays_the_same_one() {
    let rig = Rig(tempfile::tempdir().unwrap());
    let mut directory = rig.open();
    let mut first = sketch(&[("d", "/"), ("d/f", "1"), ("g", "2")]);
    want(&mut directory, 1, &first);
    directory.pass(&mut first).unwrap();
    let inodes =
        |paths: [&str; 3]| paths.map(|path| rig.at("top").join(path).metadata().unwrap().ino());
    let before = inodes(["d", "d/f", "g"]);
    let mut directory = rig.open();
    want_by(
        &mut directory,
        position(1, 2),
        &sketch(&[("e", "/"), ("e/f", "1"), ("h", "2")]),
        &[moved(2, "d", "e")],
    );
    directory.pass(&mut Sketch::new()).unwrap();
    assert_eq!(inodes(["e", "e/f", "h"]), before);
}

#[test]
fn a_renamed_directory_arrives_although_the_disk_has_lost_its_source() {
    for is_replaced in [false, true] {
        let (fs, mut directory) = simulated(&sketch(&[("d", "/"), ("d/f", "1")]));
        fs.rename("top/d", "aside").unwrap();
        if is_replaced {
            fs.make_dir("top/d").unwrap();
        }
        let mut tree = sketch(&[("e", "/"), ("e/f", "1")]);
        want_by(&mut directory, position(1, 2), &tree, &[moved(2, "d", "e")]);
        directory.pass(&mut tree).unwrap();
        assert_eq!(fs.read("top/e/f").unwrap(), b"1");
    }
}

#[test]
fn a_tree_that_fits_the_disk_gets_there_and_one_that_does_not_leaves_the_old_one() {
    let tree = |count, letter: &str| {
        (0..count)
            .map(|number| (format!("f{number}"), format!("{number}{}", letter.repeat(8_000))))
            .collect::<Sketch>()
    };
    let (fs, mut directory) = simulated(&tree(30, "a"));
    fs.set_capacity(400_000);
    let free = fs.free_bytes();
    want(&mut directory, 2, &tree(60, "b"));
    assert!(matches!(directory.pass(&mut tree(60, "b")), Err(CopyFailure::Full(_))));
    assert!(fs.free_bytes() + 20_000 > free && fs.read("top/f0").unwrap().ends_with(b"a"));
    assert!(
        matches!(directory.pass(&mut Sketch::new()), Err(CopyFailure::Full(_))),
        "it fetches nothing again"
    );
    want(&mut directory, 3, &tree(30, "c"));
    directory.pass(&mut tree(30, "c")).unwrap();
    assert!((0..30).all(|number| fs.read(&format!("top/f{number}")).unwrap().ends_with(b"c")));
}

#[test]
fn a_restart_keeps_what_was_fetched_and_a_recovery_what_the_cluster_has_lost() {
    let rig = Rig(tempfile::tempdir().unwrap());
    let (mut directory, tree) = (rig.open(), sketch(&[("a", "1"), ("b", "2")]));
    want(&mut directory, 1, &tree);
    assert!(directory.pass(&mut sketch(&[("a", "1")])).is_err());
    directory = rig.open();
    want(&mut directory, 1, &tree);
    directory.pass(&mut sketch(&[("b", "2")])).unwrap();
    let mut earlier = sketch(&[("a", "0")]);
    want_by(&mut directory, position(2, 1), &earlier, &[]);
    directory.pass(&mut earlier).unwrap();
    let kept: Vec<_> = read(&rig.at("state/recovered")).into_values().collect();
    assert_eq!(
        (read(&rig.at("top")), kept),
        (earlier, ["/", "1", "2"].map(str::to_owned).to_vec())
    );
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
fn a_content_that_no_node_has_is_named_and_holds_up_its_step_but_no_repair() {
    let rig = Rig(tempfile::tempdir().unwrap());
    let mut directory = rig.open();
    let mut first = sketch(&[("d", "/"), ("d/old", "1")]);
    want(&mut directory, 1, &first);
    directory.pass(&mut first).unwrap();
    fs::remove_dir_all(rig.at("top")).unwrap();
    directory.replace(rig.folder("top").0);
    let mut second = sketch(&[("a", "2"), ("b", "3"), ("d", "/"), ("d/old", "1")]);
    want(&mut directory, 2, &second);
    let failure = directory.pass(&mut sketch(&[("a", "2"), ("d/old", "1")]));
    assert!(matches!(failure, Err(CopyFailure::Lacks(path)) if path.as_bytes() == b"b"));
    assert_eq!(read(&rig.at("top")), first);
    directory.pass(&mut second).unwrap();
    assert_eq!(read(&rig.at("top")), second);
}
