//! Restores and undos against a model of the folder.

use pickbox_types::files::{Source, Step};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Attributes, Body, FileId};
use proptest::prelude::*;

use crate::batches::{Achieved, LARGE_BYTES_MAX, NotSent, TaskRefusal, carry_out};
use crate::former_tree::{LaterItems, former_tree};
use crate::ledger::Maker;
use crate::model::{Files, FolderModel, directory, file, picture, put, rel, visible};
use crate::picture::{Picture, parking_path};
use crate::plan::Task;
use crate::planner::plan;

const TOP: RelPath = RelPath::root();

fn other() -> Maker {
    Maker::Other { node: "web1".to_owned(), wall_ms: 0 }
}

/// Runs commands such as `mkdir d; put d/f text; mv d e; chmod e 700; rm e/f`. Those after `other` are other work.
fn run(folder: &mut FolderModel, script: &str) {
    for line in script.split("; ") {
        let (line, maker) =
            line.strip_prefix("other ").map_or((line, Maker::Selected), |it| (it, other()));
        let step = match line.split(' ').collect::<Vec<_>>()[..] {
            ["mkdir", path] => put(rel(path), directory()),
            ["put", path, text] => {
                let mut data = file(text);
                if let Some((_, there)) = folder.files.get(&rel(path)) {
                    data.attributes = there.attributes.clone();
                }
                put(rel(path), data)
            }
            ["mv", from, to] => Step::Rename(rel(from), rel(to)),
            ["rm", path] => Step::Remove(rel(path)),
            ["chmod", path, mode] => chmod(rel(path), u16::from_str_radix(mode, 8).unwrap()),
            _ => panic!("{line}"),
        };
        assert!(folder.commit(&[step], &maker), "{line}");
    }
}

fn chmod(path: RelPath, mode: u16) -> Step {
    Step::Attributes(path, Attributes { mode, ..Attributes::default() })
}

/// A folder after both scripts, and its files between them.
fn folder(setup: &str, mistake: &str) -> (FolderModel, Files) {
    let mut folder = FolderModel::default();
    run(&mut folder, setup);
    let then = folder.begin();
    run(&mut folder, mistake);
    (folder, then)
}

fn assert_is(folder: &FolderModel, script: &str) {
    let mut wanted = FolderModel::default();
    run(&mut wanted, script);
    assert_eq!(visible(&folder.files, &TOP), visible(&wanted.files, &TOP));
}

fn restore_tasks(
    folder: &FolderModel,
    then: &Files,
    top: &RelPath,
    later: LaterItems,
) -> Vec<Task> {
    let former = if top.is_root() || then.contains_key(top) {
        picture(then, top)
    } else {
        Picture::default()
    };
    let mut present = picture(&folder.files, top);
    if let Some(parked) = parking_path(top) {
        for (key, item) in picture(&folder.files, &parked).iter() {
            present.insert(key, item.clone());
        }
    }
    let tree = former_tree((&former, &present), top, later, 9);
    plan(present, &tree.wanted, &Picture::default())
}

fn undo_tasks(folder: &FolderModel, top: &RelPath) -> Vec<Task> {
    let tree = folder.undone(top);
    plan(tree.present, &tree.wanted, &Picture::default())
}

fn apply(folder: &mut FolderModel, tasks: &[Task]) {
    for task in tasks {
        assert!(folder.commit(&task.steps, &Maker::ThisCommand), "{task:?} on {:?}", folder.files);
    }
}

/// Runs a command until it is killed after some tasks, then again to its end; a third run has nothing to do.
fn with_kill(folder: &mut FolderModel, kill: usize, command: impl Fn(&FolderModel) -> Vec<Task>) {
    let first = command(folder);
    apply(folder, &first[..kill.min(first.len())]);
    let second = command(folder);
    apply(folder, &second);
    let third = command(folder);
    assert!(third.is_empty(), "{third:?}");
    assert!(folder.files.keys().all(|path| !path.to_string().contains("pickbox-moving")));
}

/// Undoes a mistake, and returns what is listed as left alone.
fn undo(folder: &mut FolderModel, top: &str) -> String {
    let left = folder.undone(&rel(top)).left;
    with_kill(folder, 1, |folder| undo_tasks(folder, &rel(top)));
    left.iter()
        .map(|left| format!("{} {:?}", left.path, left.reason))
        .collect::<Vec<_>>()
        .join(", ")
}

fn writes(tasks: &[Task]) -> usize {
    tasks
        .iter()
        .flat_map(|task| &task.steps)
        .filter(|step| matches!(step, Step::Put { .. }))
        .count()
}

#[test]
fn a_renamed_directory_is_renamed_back() {
    let setup = "mkdir d; mkdir d/a; put d/a/f 1; put d/x 2; put d/y 3";
    let (mut folder, then) =
        folder(setup, "mv d/a d/b; put d/b/new 4; mv d/x d/t; mv d/y d/x; mv d/t d/y");
    let tasks = restore_tasks(&folder, &then, &rel("d"), LaterItems::Keep);
    assert_eq!((tasks.len(), writes(&tasks)), (2, 0), "the exchange of two names is atomic");
    apply(&mut folder, &tasks);
    assert_is(&folder, &format!("{setup}; put d/a/new 4"));
}

#[test]
fn a_later_item_of_another_kind_is_moved_aside() {
    let (mut folder, then) =
        folder("put f 1; mkdir d", "rm f; mkdir f; put f/new 2; rm d; put d 3");
    with_kill(&mut folder, 1, |folder| restore_tasks(folder, &then, &TOP, LaterItems::Keep));
    let aside = "mkdir f.before-restore-9; put f.before-restore-9/new 2; put d.before-restore-9 3";
    assert_is(&folder, &format!("put f 1; mkdir d; {aside}"));
}

#[test]
fn a_directory_is_opened_after_its_later_files_are_gone() {
    let (folder, then) = folder("mkdir d", "chmod d 700; put d/secret 1");
    let tasks = restore_tasks(&folder, &then, &TOP, LaterItems::Remove);
    let paths: Vec<String> = tasks.iter().map(|task| task.changes[0].path.to_string()).collect();
    assert_eq!(paths, ["d/secret", "d"]);
}

#[test]
fn an_undo_leaves_later_work_alone_and_lists_it() {
    let (mut folder, _) = folder(
        "put edited 1; put moved 1; put mode 1; put deleted 1; put taken 1; put between 1",
        "put edited 2; other put edited 3; put moved 2; other mv moved there; chmod mode 777; other put mode 3; \
         put deleted 2; other rm deleted; rm taken; other put taken 3; mkdir new; put new/mine 2; \
         other put new/theirs 3; put between 2; other put between 3; put between 4",
    );
    assert_eq!(
        undo(&mut folder, ""),
        "between Changed, deleted Deleted, edited Changed, new/theirs InDirectory, taken NameTaken"
    );
    assert_is(
        &folder,
        "put edited 3; put there 1; put mode 3; put taken 3; mkdir new; put new/theirs 3; put between 3",
    );
}

#[test]
fn an_undo_of_a_path_follows_what_left_it() {
    let setup = "mkdir site; mkdir site/sub; put site/sub/f 1; put site/index 1";
    let swap = "mkdir new; put new/index 2; mv site old; mv new site; put elsewhere 2";
    for rest in ["", "; rm old/sub/f; rm old/sub; rm old/index; rm old"] {
        let (mut folder, _) = folder(setup, &format!("{swap}{rest}; other put site/upload 3"));
        assert_eq!(undo(&mut folder, "site"), "site/upload InDirectory");
        assert_is(&folder, &format!("{setup}; put site/upload 3; put elsewhere 2"));
    }
}

#[test]
fn an_undo_knows_the_files_that_a_restore_made_again() {
    let (mut folder, _) = folder("put f 1", "put f 2; other rm f; mkdir d; put d/evil 2");
    let mut made = folder.files.clone();
    made.insert(rel("f"), (FileId { ordinal: 1, ..FileId::ROOT }, file("2")));
    undo(&mut folder, "");
    assert_eq!(folder.files, Files::new());
    for task in restore_tasks(&folder, &made, &TOP, LaterItems::Keep) {
        assert!(folder.commit(&task.steps, &other()));
    }
    assert_eq!(undo(&mut folder, ""), "");
    assert_is(&folder, "put f 1");
}

/// Sends tasks to a folder in which no node has the content `gone`. Also returns the number of requests.
fn send_all(folder: &mut FolderModel, tasks: &[Task]) -> (Achieved<()>, u64) {
    let mut requests = 0;
    let is_gone = |step: &Step| matches!(step, Step::Put { content: Source::Past(data), .. } if data.body == file("gone").body);
    let achieved = carry_out(tasks, LARGE_BYTES_MAX, |batch| {
        requests += 1;
        let steps: Vec<_> = batch.steps().collect();
        Err(NotSent::Refused(match steps.iter().any(is_gone) {
            false if folder.commit(&steps, &Maker::ThisCommand) => return Ok(requests),
            false => TaskRefusal::Changed,
            true => TaskRefusal::Gone,
        }))
    });
    (achieved, requests)
}

#[test]
fn what_cannot_come_back_stops_nothing_else_and_removes_nothing() {
    let (mut folder, then) = folder(
        "put a gone; put b 1; put busy 1; put c gone; put z 1",
        "rm a; mkdir a; put a/new 2; put b 2; put busy 2; put c 2; rm z; put later 2",
    );
    let tasks = restore_tasks(&folder, &then, &TOP, LaterItems::Remove);
    run(&mut folder, "other put busy 3");
    let (achieved, _) = send_all(&mut folder, &tasks);
    assert_is(&folder, "mkdir a; put a/new 2; put b 1; put busy 3; put c 2; put z 1; put later 2");
    let missing: Vec<String> = achieved.missing.iter().map(|(it, _)| it.path.to_string()).collect();
    assert_eq!(missing, ["a", "busy", "c", "a/new", "a", "later"]);
}

#[test]
fn the_number_of_requests_is_linear_even_if_all_fail() {
    let script =
        |text| (0..300).map(|it| format!("put {it} {text}")).collect::<Vec<_>>().join("; ");
    for (text, most) in [("1", 1), ("gone", 310)] {
        let (mut folder, _) = folder(&script(text), &script("2"));
        let tasks = undo_tasks(&folder, &TOP);
        let (achieved, requests) = send_all(&mut folder, &tasks);
        assert_eq!(achieved.done.len() + achieved.missing.len(), 300);
        assert!(requests <= most, "{requests}");
    }
}

fn any_path() -> impl Strategy<Value = RelPath> {
    "[abc](/[ab]){0,1}(/a){0,1}".prop_map(|path| rel(&path))
}

/// Steps on so few names that they meet often. Those that are not possible are left out.
fn any_steps(most: usize) -> impl Strategy<Value = Vec<(Step, bool)>> {
    let step = prop_oneof![
        3 => (any_path(), "[0-9]{3}").prop_map(|(path, text)| put(path, file(&text))),
        4 => any_path().prop_map(|path| put(path, directory())),
        6 => (any_path(), any_path()).prop_map(|(from, to)| Step::Rename(from, to)),
        3 => any_path().prop_map(Step::Remove),
        1 => (any_path(), 0o700..0o777_u16).prop_map(|(path, mode)| chmod(path, mode)),
    ];
    prop::collection::vec((step, prop::bool::weighted(0.3)), 0..most)
}

fn lived(setup: &[(Step, bool)], later: &[(Step, bool)], others: &Maker) -> (FolderModel, Files) {
    let mut folder = FolderModel::default();
    for (step, _) in setup {
        folder.commit(std::slice::from_ref(step), &Maker::Selected);
    }
    let then = folder.begin();
    for (step, is_other) in later {
        folder
            .commit(std::slice::from_ref(step), if *is_other { others } else { &Maker::Selected });
    }
    (folder, then)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn an_exact_restore_gives_the_former_tree(
        setup in any_steps(40), later in any_steps(40), top in "|a|a/b", kill in 0..8_usize,
    ) {
        let ((mut folder, then), top) = (lived(&setup, &later, &other()), rel(&top));
        let is_apart = |path: &RelPath| !path.is_within(&top) && !top.is_within(path);
        let apart: Files = folder.files.clone().into_iter().filter(|(path, _)| is_apart(path)).collect();
        with_kill(&mut folder, kill, |folder| restore_tasks(folder, &then, &top, LaterItems::Remove));
        prop_assert_eq!(visible(&folder.files, &top), visible(&then, &top));
        prop_assert!(apart.iter().all(|(path, file)| folder.files.get(path) == Some(file)));
    }

    #[test]
    fn a_restore_brings_everything_back_and_removes_nothing(
        setup in any_steps(40), later in any_steps(40), top in "|a|a/b", kill in 0..8_usize,
    ) {
        let ((mut folder, then), top) = (lived(&setup, &later, &other()), rel(&top));
        let ids: Vec<_> = folder.files.values().map(|(id, _)| *id).collect();
        with_kill(&mut folder, kill, |folder| restore_tasks(folder, &then, &top, LaterItems::Keep));
        let now = visible(&folder.files, &top);
        prop_assert!(visible(&then, &top).iter().all(|(path, data)| now.get(path) == Some(data)));
        prop_assert!(ids.iter().all(|id| folder.files.values().any(|(now, _)| now == id)));
    }

    #[test]
    fn an_undo_of_all_changes_gives_the_former_tree(
        setup in any_steps(40), later in any_steps(40), kill in 0..8_usize,
    ) {
        let (mut folder, then) = lived(&setup, &later, &Maker::Selected);
        prop_assert_eq!(folder.undone(&TOP).left, []);
        with_kill(&mut folder, kill, |folder| undo_tasks(folder, &TOP));
        prop_assert_eq!(visible(&folder.files, &TOP), visible(&then, &TOP));
    }

    #[test]
    fn an_undo_keeps_the_bytes_that_others_wrote(
        setup in any_steps(40), later in any_steps(60), top in "|a", kill in 0..8_usize,
    ) {
        let ((mut folder, _), top) = (lived(&setup, &later, &other()), rel(&top));
        let wrote = |body: &Body, by: bool| later.iter().any(|(step, is_other)| {
            *is_other == by && matches!(step, Step::Put { content: Source::Past(data), .. } if data.body == *body)
        });
        let is_theirs = |body: &Body| *body != Body::Directory && wrote(body, true) && !wrote(body, false);
        let mut theirs: Vec<_> = folder.files.values().map(|(id, data)| (*id, data.body.clone())).collect();
        theirs.retain(|(_, body)| is_theirs(body));
        with_kill(&mut folder, kill, |folder| undo_tasks(folder, &top));
        for (id, body) in theirs {
            prop_assert!(folder.files.values().any(|(now, data)| *now == id && data.body == body));
        }
    }
}

#[test]
fn a_name_that_another_run_has_left_is_not_used_for_parking() {
    let left = parking_path(&rel("c")).unwrap();
    let (mut folder, then) =
        folder("mkdir c; put c/a 1", &format!("rm c/a; rm c; put c 2; put {left} 3"));
    let (top, beside) = (rel("c/a"), picture(&folder.files, &left));
    let present = picture(&folder.files, &rel("c"));
    let tree = former_tree((&picture(&then, &top), &present), &top, LaterItems::Keep, 9);
    apply(&mut folder, &plan(present, &tree.wanted, &beside));
    assert!(folder.files.contains_key(&top) && folder.files.contains_key(&left));
}
