//! What programs ask for by path: looks and transactions.

use pickbox_raft::api::{Delivery, ProposalError as Refused};
use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{
    Check, DraftId, Entry, Expect, FileAnswer, FileQuery, FileRefusal, LISTING_MAX, Source, Step,
    TRANSACTION_BYTES_MAX, Transaction,
};
use pickbox_types::name::Name;
use pickbox_types::op::Refusal;
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Freshness, Query, Request};

use super::fleet::{Fleet, rel, share};
use crate::contents::message::OfferRefusal;
use crate::contents::staging::LEFT_BYTES;
use crate::contents::{ContentCommand, ContentEvent};
use crate::engine::Event;
use crate::engine::clients::draft_files::{DRAFT_IDLE_MS, DRAFTS_MAX};

pub(super) fn write(path: &str, text: &str) -> Step {
    Step::Put { path: rel(path), content: Source::Bytes(text.as_bytes().to_vec()) }
}

pub(super) fn transact(steps: Vec<Step>) -> FileQuery {
    FileQuery::Transact(Transaction { steps, ..Transaction::default() })
}

impl Fleet {
    pub(super) fn file(&mut self, at: usize, query: FileQuery) -> FileAnswer {
        match self.ask(at, Query::File(query)) {
            Answer::File(answer) => answer,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn done(&mut self, at: usize, query: FileQuery) -> Index {
        match self.file(at, query) {
            FileAnswer::Done(index) => index,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn stat(&mut self, at: usize, path: &str) -> Option<Entry> {
        match self.file(at, FileQuery::Stat(rel(path))) {
            FileAnswer::Entry { entry, .. } => entry,
            other => panic!("{other:?}"),
        }
    }
}

/// A write is seen at once on any node, with the version that its answer named.
#[test]
fn what_was_written_is_what_every_node_shows() {
    let mut fleet = Fleet::new(3);
    let steps = vec![write("d/f", "one"), Step::MakeDirectory(rel("e"))];
    let index = fleet.done(2, transact(steps));
    for at in 0..3 {
        let entry = fleet.stat(at, "d/f").unwrap();
        assert_eq!((entry.version, entry.mode, entry.author.as_str()), (index, 0o644, "node3"));
        assert!(matches!(entry.body, Body::File { size: 3, .. }) && entry.mtime.is_some());
        assert_eq!(fleet.stat(at, "d/none"), None);
        assert_eq!(fleet.stat(at, "").unwrap().body, Body::Directory);
    }
    share(&mut fleet, 0, "d/f", "by hand");
    let entry = fleet.stat(1, "d/f").unwrap();
    assert!(entry.version > index && entry.author == "node1");
    fleet.converge();
    assert_eq!(fleet.hosts[1].read("d/f"), "by hand");
    assert!(fleet.hosts[1].path("e").is_dir());
}

/// Refusals name the path, and nothing is changed.
#[test]
fn a_refusal_names_the_path_and_leaves_all_as_it_is() {
    let mut fleet = Fleet::new(2);
    let index = fleet.done(0, transact(vec![write("f", "one")]));
    let steps = vec![write("g", "two"), write("f/x", "three")];
    let cannot = FileRefusal::Cannot(rel("f/x"), Refusal::NotADirectory);
    assert_eq!(fleet.file(1, transact(steps)), FileAnswer::Not(cannot));
    let checks = vec![Check { path: rel("f"), expect: Expect::Absent }];
    let steps = vec![write("g", "two")];
    let asked = Transaction { checks, steps, ..Transaction::default() };
    let conflict = FileRefusal::Conflict { path: rel("f"), now: Some(index) };
    assert_eq!(fleet.file(1, FileQuery::Transact(asked)), FileAnswer::Not(conflict));
    share(&mut fleet, 0, ".pickboxignore", "*.o\n");
    for step in [write("a.o", ""), Step::Rename(rel("f"), rel("f.o"))] {
        let asked = transact(vec![write("g", "two"), step]);
        assert!(matches!(fleet.ask(1, Query::File(asked)), Answer::Ignored(_)));
    }
    fleet.converge();
    let names: Vec<_> = fleet.hosts[1].tree().into_keys().collect();
    assert_eq!(names, [".pickboxignore", "f"]);
}

/// Who is told that its write is entry N may say N for what it wrote: no other write of that path is in that
/// entry, however many come at once. Source: `make linearize`, which read another's content by such a version.
#[test]
fn writes_of_one_path_are_entries_of_their_own() {
    let mut fleet = Fleet::new(3);
    let put = |path: &str, text: String| Query::File(transact(vec![write(path, &text)]));
    let asked: Vec<_> = (0..6)
        .map(|round| {
            (round, fleet.ask_only(1, put(["f", "g"][round % 2], format!("round {round}"))))
        })
        .collect();
    fleet.settle();
    let mut entries = std::collections::BTreeSet::new();
    for (round, answer) in asked {
        let Ok(Answer::File(FileAnswer::Done(index))) = answer.try_recv() else { panic!() };
        let path = ["f", "g"][round % 2];
        assert!(entries.insert((path, index)), "{path} was written twice by {index}");
        let Answer::Piece(piece) = fleet.ask(2, Query::Cat { path: rel(path), index, offset: 0 })
        else {
            panic!()
        };
        assert_eq!(piece.data, format!("round {round}").as_bytes());
    }
    let all: std::collections::BTreeSet<_> = entries.iter().map(|(_, index)| index).collect();
    assert!(all.len() < entries.len(), "writes of different paths still share entries");
}

/// Renames over what is there, and contents that came and went within one entry.
#[test]
fn every_folder_follows_a_transaction() {
    let mut fleet = Fleet::new(3);
    fleet.done(0, transact(vec![write("old/f", "old"), write("new/f", "new")]));
    let steps = vec![
        write("tmp", "first"),
        write("tmp", "second"),
        Step::Rename(rel("old"), rel("older")),
        Step::Rename(rel("new"), rel("old")),
        Step::Rename(rel("tmp"), rel("older/f")),
    ];
    let index = fleet.done(1, transact(steps));
    fleet.converge();
    fleet.assert_same();
    for host in &fleet.hosts {
        let tree = host.tree();
        assert_eq!(tree.keys().collect::<Vec<_>>(), ["old", "old/f", "older", "older/f"]);
        assert_eq!((host.read("old/f"), host.read("older/f")), ("new".into(), "second".into()));
    }
    let cat = Query::Find(pickbox_types::content_id::ContentId::of(b"first"));
    let Answer::Versions(lines) = fleet.ask(2, cat) else { panic!() };
    assert_eq!(lines[0].index, index);
    let bytes = lines[0].bytes;
    assert_eq!(
        bytes,
        crate::engine::ports::Availability::Kept,
        "also what was there for no moment"
    );
}

/// A transaction carries at most 1 MiB, and a file of just that fits.
#[test]
fn a_transaction_is_as_large_as_an_entry() {
    let mut fleet = Fleet::new(1);
    let whole = "x".repeat(TRANSACTION_BYTES_MAX);
    fleet.done(0, transact(vec![write("whole", &whole)]));
    let too_much = FileAnswer::Not(FileRefusal::TooMuch);
    assert_eq!(fleet.file(0, transact(vec![write("a", &whole), write("b", &whole)])), too_much);
}

#[test]
fn a_directory_is_listed_page_by_page() {
    let mut fleet = Fleet::new(1);
    let names: Vec<String> = (0..LISTING_MAX + 2).map(|n| format!("d/{n:04}")).collect();
    for some in names.chunks(300) {
        fleet.done(0, transact(some.iter().map(|name| write(name, "")).collect()));
    }
    let list = |path: &str, after: Option<&str>| FileQuery::List {
        path: rel(path),
        after: after.map(|name| Name::new(name.as_bytes()).unwrap()),
    };
    let FileAnswer::Listing { entries, more: true, .. } = fleet.file(0, list("d", None)) else {
        panic!()
    };
    assert_eq!(entries.len(), LISTING_MAX);
    let rest = fleet.file(0, list("d", Some("0999")));
    let FileAnswer::Listing { entries, more: false, .. } = rest else { panic!() };
    assert_eq!(
        entries.iter().map(|(name, _)| name.to_string()).collect::<Vec<_>>(),
        ["1000", "1001"]
    );
    assert_eq!(Some(&entries[1].1), fleet.stat(0, "d/1001").as_ref());
    let FileAnswer::Listing { entries, .. } = fleet.file(0, list("", None)) else { panic!() };
    assert_eq!(entries.len(), 1);
    let none = FileAnswer::Not(FileRefusal::NotFound(rel("none")));
    assert_eq!(fleet.file(0, list("none", None)), none);
    let file = FileRefusal::Cannot(rel("d/0000"), Refusal::NotADirectory);
    assert_eq!(fleet.file(0, list("d/0000", None)), FileAnswer::Not(file));
}

/// A stale look is answered without a majority, with the entry that it is as of.
#[test]
fn a_stale_look_says_as_of_when_it_is() {
    let mut fleet = Fleet::new(2);
    let index = fleet.done(0, transact(vec![write("f", "one")]));
    fleet.leader(1, None);
    let FileAnswer::Entry { at, entry: Some(entry) } = fleet.file(1, FileQuery::Stat(rel("f")))
    else {
        panic!()
    };
    assert_eq!((at, entry.version), (index, index));
}

fn draft(fleet: &mut Fleet, at: usize, from: Option<(&str, Index)>) -> DraftId {
    let from = from.map(|(path, index)| (rel(path), index));
    match fleet.file(at, FileQuery::Draft { from, announced_bytes: 0 }) {
        FileAnswer::Draft(draft) => draft,
        other => panic!("{other:?}"),
    }
}

fn put_draft(path: &str, draft: DraftId) -> FileQuery {
    transact(vec![Step::Put { path: rel(path), content: Source::Draft(draft) }])
}

fn put_into(draft: DraftId, offset: Option<u64>, text: &str) -> FileQuery {
    FileQuery::WriteDraft { draft, offset, data: text.as_bytes().to_vec() }
}

fn is_empty(fleet: &Fleet, at: usize) -> bool {
    std::fs::read_dir(fleet.hosts[at].state().join("staging")).unwrap().next().is_none()
}

/// All writes of a handle become one change, and a client sees what it wrote.
#[test]
fn a_draft_is_nothing_until_a_transaction_takes_it() {
    let mut fleet = Fleet::new(2);
    let id = draft(&mut fleet, 0, None);
    let before = fleet.log_len();
    assert_eq!(fleet.file(0, put_into(id, None, "hello")), FileAnswer::Written(5));
    assert_eq!(fleet.file(0, put_into(id, Some(7), "world")), FileAnswer::Written(12));
    assert_eq!(fleet.file(0, put_into(id, Some(0), "J")), FileAnswer::Written(12));
    assert_eq!(fleet.file(0, put_into(id, None, "!")), FileAnswer::Written(13));
    let read = |offset, length| FileQuery::ReadDraft { draft: id, offset, length };
    assert_eq!(fleet.file(0, read(0, 7)), FileAnswer::Bytes(b"Jello\0\0".to_vec()));
    assert_eq!(fleet.file(0, read(10, 99)), FileAnswer::Bytes(b"ld!".to_vec()));
    assert_eq!(fleet.file(0, read(99, 99)), FileAnswer::Bytes(Vec::new()));
    assert_eq!(fleet.log_len(), before, "the log knows nothing of it");
    fleet.done(0, put_draft("d/f", id));
    fleet.converge();
    assert_eq!(fleet.hosts[1].read("d/f"), "Jello\0\0world!");
    let gone = FileAnswer::Not(FileRefusal::NoDraft);
    assert_eq!(fleet.file(0, put_draft("g", id)), gone);
    assert_eq!(fleet.file(0, put_into(id, None, "x")), gone);
    assert!(is_empty(&fleet, 0));
}

/// OPEN fixes the version; what is written meanwhile changes nothing of it.
#[test]
fn a_draft_begins_with_the_version_that_is_named() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", &"old ".repeat(100_000));
    let seen = fleet.stat(1, "f").unwrap().version;
    let first = draft(&mut fleet, 1, Some(("f", seen)));
    share(&mut fleet, 0, "f", "new");
    // By now it is in the history only.
    let second = draft(&mut fleet, 1, Some(("f", seen)));
    for (name, id) in [("a", first), ("b", second)] {
        assert_eq!(fleet.file(1, put_into(id, None, name)), FileAnswer::Written(400_001));
        fleet.done(1, put_draft(name, id));
        fleet.converge();
        assert_eq!(fleet.hosts[0].read(name), "old ".repeat(100_000) + name);
    }
    let from = |path: &str| FileQuery::Draft {
        from: Some((rel(path), Index::new(99))),
        announced_bytes: 0,
    };
    std::os::unix::fs::symlink("f", fleet.hosts[0].path("l")).unwrap();
    fleet.hosts[0].write("d.txt", "");
    fleet.walk(0);
    fleet.converge();
    let none = FileAnswer::Not(FileRefusal::NotFound(rel("none")));
    assert_eq!(fleet.file(1, from("none")), none);
    let link = FileAnswer::Not(FileRefusal::Cannot(rel("l"), Refusal::NotAFile));
    assert_eq!(fleet.file(1, from("l")), link);
    let empty = draft(&mut fleet, 1, Some(("d.txt", Index::new(99))));
    assert_eq!(fleet.file(1, FileQuery::DropDraft(empty)), FileAnswer::Done(Index::ZERO));
    assert!(is_empty(&fleet, 1));
}

/// A client does not have to send a terabyte to learn that it does not fit.
#[test]
fn a_draft_is_refused_at_once_if_its_announced_size_does_not_fit() {
    let mut fleet = Fleet::new(1);
    let begin = |announced_bytes| Query::File(FileQuery::Draft { from: None, announced_bytes });
    for bytes in [1 << 60, u64::MAX] {
        assert_eq!(fleet.ask(0, begin(bytes)), Answer::NoSpace);
    }
    assert!(matches!(fleet.ask(0, begin(100_000)), Answer::File(FileAnswer::Draft(_))));
}

/// Bounds: number, age, room on the disk.
#[test]
fn drafts_are_few_and_do_not_last() {
    let mut fleet = Fleet::new(1);
    let begin = || FileQuery::Draft { from: None, announced_bytes: 0 };
    let answers = (0..DRAFTS_MAX).map(|_| fleet.ask_only(0, Query::File(begin())).try_recv());
    let all: Vec<DraftId> = answers
        .map(|answer| match answer {
            Ok(Answer::File(FileAnswer::Draft(draft))) => draft,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(fleet.file(0, begin()), FileAnswer::Not(FileRefusal::TooMuch));
    fleet.pass(0, DRAFT_IDLE_MS / 2);
    assert_eq!(fleet.file(0, put_into(all[7], None, "x")), FileAnswer::Written(1));
    fleet.pass(0, DRAFT_IDLE_MS / 2);
    assert_eq!(fleet.file(0, put_into(all[8], None, "x")), FileAnswer::Not(FileRefusal::NoDraft));
    assert_eq!(fleet.file(0, put_into(all[7], None, "x")), FileAnswer::Written(2));
    let far = put_into(all[7], Some(u64::MAX - 3), "far out");
    assert_eq!(
        fleet.ask(0, Query::File(far)),
        Answer::NoSpace,
        "a hole is counted as if it were full"
    );
    fleet.hosts[0].engine().disk.space.told = Some(LEFT_BYTES);
    let more = put_into(all[7], None, "x");
    assert_eq!(fleet.ask(0, Query::File(more)), Answer::NoSpace);
}

/// A draft with so many pieces of this text.
fn large_draft(fleet: &mut Fleet, at: usize, text: &str, count: usize) -> DraftId {
    let id = draft(fleet, at, None);
    for _ in 0..count {
        let written = fleet.file(at, put_into(id, None, &text.repeat(1 << 18)));
        assert!(matches!(written, FileAnswer::Written(_)));
    }
    id
}

/// The content is on a majority before the entry is proposed, and placed on the origin like on any
/// other node.
#[test]
fn a_large_draft_goes_ahead_of_its_entry() {
    let mut fleet = Fleet::new(3);
    fleet.has_slow_offers = true;
    let large = large_draft(&mut fleet, 0, "big!", 2);
    let small = draft(&mut fleet, 0, None);
    fleet.file(0, put_into(small, None, "small"));
    let puts = [("d/large", large), ("d/small", small)];
    let steps = puts.map(|(path, id)| Step::Put { path: rel(path), content: Source::Draft(id) });
    let before = fleet.log_len();
    let answer = fleet.ask_only(0, Query::File(transact(steps.to_vec())));
    fleet.settle();
    assert!(answer.try_recv().is_err() && fleet.log_len() == before, "nobody else has it");
    fleet.finish_offers(0);
    fleet.settle();
    let Ok(Answer::File(FileAnswer::Done(index))) = answer.try_recv() else { panic!() };
    fleet.converge();
    fleet.assert_same();
    for host in &fleet.hosts {
        assert!(host.read("d/large") == "big!".repeat(2 << 18) && host.read("d/small") == "small");
    }
    assert_eq!(fleet.stat(2, "d/large").unwrap().version, index);
}

/// The log did not take the proposal, perhaps since the members are others by now: the contents are
/// asked after, and it goes out again.
#[test]
fn a_large_draft_goes_ahead_again() {
    let mut fleet = Fleet::new(3);
    let id = large_draft(&mut fleet, 0, "big!", 2);
    let answer = fleet.ask_only(0, Query::File(put_draft("f", id)));
    let serial = fleet.hosts[0].proposed.take().unwrap().serial;
    fleet.told.clear();
    let reason = Refused::NeedHolders;
    fleet.give(0, Event::Log(Delivery::Refused { serial, reason }));
    assert_eq!(fleet.hosts[0].proposed, None);
    let Some((0, ContentCommand::Regroup { ticket, peers, .. })) = fleet.told.pop() else {
        panic!()
    };
    let (content, size) = (ContentId::of("big!".repeat(2 << 18).as_bytes()), 2 << 20);
    let holders = [peers, vec![NodeId::new(1)]].concat();
    let stat = fleet.hosts[0].engine().disk.staging.stat_self().unwrap();
    let held = ContentEvent::Held { ticket, content, size, stat, holders };
    fleet.give(0, Event::Content(held));
    fleet.settle();
    assert!(matches!(answer.try_recv(), Ok(Answer::File(FileAnswer::Done(_)))));
    fleet.converge();
    fleet.assert_same();
}

/// Two of them in one proposal, one that is refused where it is applied, and one whose others have no
/// room.
#[test]
fn large_drafts_end_with_their_transactions() {
    let mut fleet = Fleet::new(3);
    let drafts = ["one ", "two ", "thr "].map(|text| large_draft(&mut fleet, 1, text, 2));
    fleet.done(0, transact(vec![write("f", "in the way")]));
    let paths = ["a", "b", "f/x"];
    let asked = std::iter::zip(paths, drafts).map(|(path, id)| Query::File(put_draft(path, id)));
    let answers: Vec<_> = asked.map(|query| fleet.ask_only(1, query)).collect();
    fleet.settle();
    for answer in &answers[..2] {
        assert!(matches!(answer.try_recv(), Ok(Answer::File(FileAnswer::Done(_)))));
    }
    let cannot = FileRefusal::Cannot(rel("f/x"), Refusal::NotADirectory);
    assert_eq!(answers[2].try_recv(), Ok(Answer::File(FileAnswer::Not(cannot))));
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("b"), "two ".repeat(2 << 18));

    fleet.has_slow_offers = true;
    let id = large_draft(&mut fleet, 1, "four", 2);
    let answer = fleet.ask_only(1, Query::File(put_draft("c", id)));
    let Some((_, ContentCommand::Offer(offer))) = fleet.told.last().cloned() else { panic!() };
    for peer in offer.peers {
        assert!(answer.try_recv().is_err());
        let (ticket, reason) = (offer.ticket, OfferRefusal::NoSpace);
        fleet.give(1, Event::Content(ContentEvent::Refused { ticket, peer, reason }));
    }
    assert!(matches!(answer.try_recv(), Ok(Answer::Unavailable(_))));
    let Some((1, ContentCommand::End { ticket, .. })) = fleet.told.last() else { panic!() };
    assert_eq!(*ticket, offer.ticket);
}

/// Each version fits, but not all of them. A full disk would halt the node, and with it the drafts that take the space.
#[test]
fn drafts_that_are_filled_together_do_not_fill_the_disk() {
    const MIB: u64 = 1 << 20;
    let mut fleet = Fleet::new(1);
    let id = large_draft(&mut fleet, 0, "four", 8);
    let index = fleet.done(0, put_draft("large", id));
    fleet.converge();
    let staging = fleet.hosts[0].state().join("staging");
    let free_bytes = || {
        let files = std::fs::read_dir(&staging).unwrap().map(Result::unwrap);
        let drafts = files.filter(|file| file.file_name().to_string_lossy().contains("draft"));
        let taken: u64 = drafts.map(|file| file.metadata().unwrap().len()).sum();
        (LEFT_BYTES + 20 * MIB).saturating_sub(taken)
    };
    fleet.hosts[0].engine().disk.space.told = Some(free_bytes());
    let (send, answers) = std::sync::mpsc::channel();
    for _ in 0..10 {
        let send = send.clone();
        let reply = Box::new(move |answer| send.send(answer).unwrap());
        let from = Some((rel("large"), index));
        let query = Query::File(FileQuery::Draft { from, announced_bytes: 0 });
        let request = Request { query, freshness: Freshness::Local, reply };
        fleet.hosts[0].engine().event(Event::Request(request)).unwrap();
    }
    for _ in 0..1_000 {
        fleet.hosts[0].engine().disk.space.told = Some(free_bytes());
        fleet.pass(0, 1);
    }
    assert_eq!(fleet.hosts[0].engine().metrics.counters.space_shortages, 0);
    let answers: Vec<_> = answers.try_iter().collect();
    assert_eq!(answers.len(), 10);
    assert!(answers.contains(&Answer::NoSpace), "{answers:?}");
    assert!(answers.iter().any(|answer| matches!(answer, Answer::File(FileAnswer::Draft(_)))));
}
