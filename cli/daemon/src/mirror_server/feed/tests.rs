//! The feed over a real socket, with a list of trees in place of the engine.

use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_admin::mirror::{
    CHANGED_PATHS_MAX, Changed, Client, Depth, Error, FeedRefusal, FilePart, ListQuery, OrderQuery,
    OrderedChange, Response, TopState, frame,
};
use pickbox_raft_core::ids::Index;
use pickbox_store::contents::list_chunks;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileRefusal};
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::mirrors::MirrorReport;
use pickbox_types::name::RelPath;
use pickbox_types::past::{
    ChangeOrder, ChangePage, NotedPage, PastAnswer, PastChange, PastEntry, PastRefusal, TreePage,
    TreeQuery,
};
use pickbox_types::pattern::Pattern;
use pickbox_types::record::{Attributes, Body, FileId};
use pickbox_types::requests::Answer;
use pickbox_types::rules::{Assignment, Rule, SendOrder};
use proptest::prelude::*;

use super::source::{FeedSource, Question};
use super::{Feed, Guest, border};

const ENROLLED: Index = Index::new(2);

#[derive(Debug, Default)]
struct Past {
    /// The tree of each index.
    trees: Vec<BTreeMap<RelPath, Body>>,
    changes: Vec<PastChange>,
    contents: BTreeMap<ContentId, Vec<u8>>,
    watches: Vec<Sender<Answer>>,
    asked: Vec<Question>,
}

#[derive(Clone, Debug, Default)]
struct Fake(Arc<Mutex<Past>>);

fn path(text: &str) -> RelPath {
    RelPath::new(text).unwrap()
}

fn entry(body: Body) -> PastEntry {
    let (id, attributes) = (FileId::ROOT, Attributes::default());
    PastEntry { id, parent: id, body, attributes, version: Index::ZERO, author: String::new() }
}

fn change(index: Index, from: Option<RelPath>, path: RelPath, body: &Body) -> PastChange {
    let after = Some(entry(body.clone()));
    let (key, before) = (HistoryKey { index, ordinal: 0 }, from.as_ref().and(after.clone()));
    PastChange { key, node: String::new(), wall_ms: 0, path, from, before, after, job: None }
}

impl Past {
    fn newest(&self) -> Index {
        Index::new(u64::try_from(self.trees.len()).unwrap() - 1)
    }

    /// Pages have one entry. Each is followed by an empty page, and both end at a name of another time.
    fn tree(&self, query: &TreeQuery) -> FileAnswer {
        let Some(tree) = self.trees.get(usize::try_from(query.index.get()).unwrap()) else {
            return FileAnswer::Not(FileRefusal::Past(PastRefusal::TooLate(self.newest())));
        };
        let after = query.after.as_ref().unwrap_or(&query.path);
        let former = |name: &RelPath| path(&format!("{name}!SECRET"));
        let found = tree.iter().find(|(it, _)| match query.depth {
            Depth::Zero => **it == query.path,
            _ => *it > after && it.is_within(&query.path),
        });
        let page = if query.after.as_ref().is_some_and(|after| tree.contains_key(after)) {
            TreePage { entries: Vec::new(), next: Some(former(after)) }
        } else {
            let entries = Vec::from_iter(found.map(|(it, body)| (it.clone(), entry(body.clone()))));
            TreePage { entries, next: found.map(|(it, _)| former(it)) }
        };
        FileAnswer::Past(PastAnswer::Tree(page))
    }
}

impl FeedSource for Fake {
    fn submit(&self, question: Question) -> Receiver<Answer> {
        let (mut past, (sender, answer)) = (self.0.lock().unwrap(), bounded(1));
        past.asked.push(question.clone());
        let index = past.newest();
        let reply = match question {
            Question::Watch(after) if after >= index => {
                past.watches.push(sender);
                return answer;
            }
            Question::Newest(_) | Question::Watch(_) => {
                FileAnswer::Changes { upto: index, changes: Vec::new() }
            }
            Question::Changes(query, _) => {
                let is_meant = |it: &&PastChange| {
                    Some(it.key.index) > query.since && it.key.index <= query.until.unwrap_or(index)
                };
                let mut changes: Vec<_> = past.changes.iter().filter(is_meant).cloned().collect();
                if query.order == ChangeOrder::NewestFirst {
                    changes.reverse();
                }
                let page = ChangePage { index, changes, ..ChangePage::default() };
                FileAnswer::Past(PastAnswer::NotedChanges(NotedPage { page, notes: Vec::new() }))
            }
            Question::SignOff(_) | Question::Rules => {
                let pattern = Pattern::parse("/sites/shop/repo").unwrap();
                let rule = Rule { pattern, assignment: Assignment::Order(SendOrder::Strict) };
                sender.send(Answer::Rules(vec![rule])).unwrap();
                return answer;
            }
            Question::IsForgotten(_) => FileAnswer::Past(PastAnswer::IsForgotten(false)),
            Question::Tree(query) => past.tree(&query),
            Question::Piece { content, offset, .. } => {
                let rest = &past.contents[&content][usize::try_from(offset).unwrap()..];
                FileAnswer::Bytes(rest[..rest.len().min(256 * 1024)].to_vec())
            }
        };
        sender.send(Answer::File(reply)).unwrap();
        answer
    }
}

impl Fake {
    /// A folder with the directory `sites/shop`, at the index of the enrolment.
    fn with_feed() -> (Self, Arc<Feed>) {
        let fake = Self::default();
        fake.0.lock().unwrap().trees.push(BTreeMap::new());
        fake.commit(None, "sites", &Body::Directory);
        fake.commit(None, "sites/shop", &Body::Directory);
        (fake.clone(), Arc::new(Feed::from_source(Box::new(fake))))
    }

    fn commit(&self, from: Option<&str>, to: &str, body: &Body) -> Index {
        let (mut past, from, to) = (self.0.lock().unwrap(), from.map(path), path(to));
        let moved =
            |it: RelPath| from.as_ref().and_then(|from| it.rebased(from, &to)).unwrap_or(it);
        let before = past.trees.last().unwrap().clone();
        let mut tree: BTreeMap<_, _> =
            before.into_iter().map(|(it, body)| (moved(it), body)).collect();
        tree.insert(to.clone(), body.clone());
        past.trees.push(tree);
        let index = past.newest();
        past.changes.push(change(index, from, to, body));
        past.watches.clear();
        index
    }

    fn put(&self, to: &str, bytes: &[u8]) -> Index {
        let content = ContentId::of(bytes);
        self.0.lock().unwrap().contents.insert(content, bytes.to_vec());
        self.commit(None, to, &Body::File { size: bytes.len().try_into().unwrap(), content })
    }

    fn count(&self, is_it: impl Fn(&Question) -> bool) -> usize {
        self.0.lock().unwrap().asked.iter().filter(|it| is_it(it)).count()
    }
}

fn connect(feed: &Arc<Feed>) -> Client<UnixStream> {
    let (feed, (mut theirs, ours)) = (feed.clone(), UnixStream::pair().unwrap());
    let serve = move || {
        let guest = Guest { directory: &path("sites/shop"), enrolled: ENROLLED };
        feed.serve(&mut theirs, guest, || None, drop)
    };
    std::thread::Builder::new().spawn(serve).unwrap();
    Client::new(ours)
}

fn next(client: &mut Client<UnixStream>, have: Option<Index>) -> (Index, Changed) {
    let step = client.next(have, &MirrorReport::default()).unwrap();
    (step.index, step.changed)
}

#[expect(clippy::needless_pass_by_value, reason = "takes the result of a call")]
fn refusal<T: std::fmt::Debug>(result: Result<T, Error>) -> FeedRefusal {
    let Err(Error::Refused(why)) = result else { panic!("{result:?}") };
    why
}

fn part(file: &str, offset: u64, len: u32) -> FilePart {
    FilePart { path: path(file), offset, len }
}

fn noise(len: usize) -> Vec<u8> {
    (0..len / 32).flat_map(|at| ContentId::of(&at.to_le_bytes()).0).collect()
}

#[test]
fn a_preview_lists_one_tree_and_gives_nothing_else() {
    let (fake, feed) = Fake::with_feed();
    fake.commit(None, "sites/shop", &Body::Directory);
    let index = fake.put("sites/shop/f", b"text");
    let begin = || {
        let ((near, mut far), feed) = (UnixStream::pair().unwrap(), Arc::clone(&feed));
        let serve = move || feed.preview(&mut far, &path("sites/shop"));
        std::thread::Builder::new().spawn(serve).unwrap();
        let mut client = Client::new(near);
        let (shown, _) = client.preview().unwrap();
        (client, shown)
    };
    let (mut client, shown) = begin();
    assert_eq!(shown, index);
    assert_eq!(client.list_all(&path("f"), index, Depth::Zero).unwrap().len(), 1);
    let later = fake.put("sites/shop/g", b"SECRET");
    assert_eq!(refusal(client.list_all(&path("g"), later, Depth::Zero)), FeedRefusal::Invalid);
    let (mut client, shown) = begin();
    let part = FilePart { path: path("f"), offset: 0, len: 4 };
    assert_eq!(refusal(client.read(shown, &[part])), FeedRefusal::Invalid);
}

#[test]
fn rules_apply_by_the_path_in_the_folder() {
    let (_fake, feed) = Fake::with_feed();
    let paths: Vec<_> =
        (0..40_000).map(|at| path(&format!("{}/{at}", ["repo", "other"][at % 2]))).collect();
    assert_eq!(connect(&feed).strict(&paths).unwrap(), [true, false].repeat(20_000));
}

#[test]
fn moves_and_the_fate_of_the_directory_are_told_without_a_name_from_outside() {
    let (fake, feed) = Fake::with_feed();
    let (mut client, directory) = (connect(&feed), &Body::Directory);
    fake.commit(None, "SECRET", directory);
    let arrived = fake.commit(Some("SECRET"), "sites/shop/a", directory);
    fake.put("sites/other", b"SECRET");
    fake.put("sites/shop/a/f", b"text");
    let left = fake.commit(Some("sites"), "SECRET", directory);
    let query = OrderQuery { since: ENROLLED, until: left, after: None };
    assert_eq!(
        client.changes(query).unwrap().changes,
        [
            OrderedChange::Move { index: arrived, from: None, to: Some(path("a")) },
            OrderedChange::Edit(path("a/f")),
            OrderedChange::Move { index: left, from: Some(RelPath::root()), to: None },
        ]
    );
    assert_eq!(
        refusal(client.changes(OrderQuery { since: Index::new(1), ..query })),
        FeedRefusal::TooEarly
    );
    let linked = fake.commit(None, "sites", &Body::Symlink { target: b"SECRET".to_vec() });
    let states = [arrived, left, linked].map(|index| client.top(index).unwrap());
    assert_eq!(states, [TopState::Here, TopState::Renamed, TopState::Replaced]);
}

#[test]
fn a_move_across_the_border_is_a_creation_or_a_deletion() {
    let (fake, feed) = Fake::with_feed();
    let client = &mut connect(&feed);
    assert_eq!(next(client, None), (ENROLLED, Changed::Everything));
    let outside = fake.commit(None, "sites/shopSECRET", &Body::Directory);
    assert_eq!(next(client, Some(ENROLLED)), (outside, Changed::Paths(Vec::new())));
    let only = Changed::Paths(vec![(path("a"), Depth::All)]);
    let moved_in = fake.commit(Some("sites/shopSECRET"), "sites/shop/a", &Body::Directory);
    assert_eq!(next(client, Some(outside)), (moved_in, only.clone()));
    let moved_out = fake.commit(Some("sites/shop/a"), "SECRET", &Body::Directory);
    assert_eq!(next(client, Some(moved_in)), (moved_out, only));
    let renamed = fake.commit(Some("sites"), "SECRET/sites", &Body::Directory);
    assert_eq!(next(client, Some(moved_out)), (renamed, Changed::Everything));
    assert_eq!(client.list_all(&RelPath::root(), renamed, Depth::All).unwrap(), []);
}

#[test]
fn a_file_or_symlink_in_the_place_of_the_directory_is_outside() {
    let (fake, feed) = Fake::with_feed();
    let client = &mut connect(&feed);
    let link = fake.commit(None, "sites/shop", &Body::Symlink { target: b"SECRET".to_vec() });
    for index in [link, fake.put("sites/shop", b"SECRET")] {
        assert_eq!(client.list_all(&RelPath::root(), index, Depth::All).unwrap(), []);
        assert_eq!(refusal(client.read(index, &[part("", 0, 1)])), FeedRefusal::NotFound);
        assert_eq!(refusal(client.chunks(&RelPath::root(), index)), FeedRefusal::NotFound);
    }
}

#[test]
fn only_trees_from_the_enrolment_to_the_newest_entry_are_served() {
    let (_, feed) = Fake::with_feed();
    let (client, top) = (&mut connect(&feed), RelPath::root());
    let (early, late) = (Index::new(1), ENROLLED.next());
    assert_eq!(next(client, Some(early)), (ENROLLED, Changed::Everything));
    assert_eq!(refusal(client.list_all(&top, early, Depth::All)), FeedRefusal::TooEarly);
    assert_eq!(refusal(client.chunks(&path("a"), early)), FeedRefusal::TooEarly);
    assert_eq!(refusal(client.read(early, &[part("a", 0, 1)])), FeedRefusal::TooEarly);
    assert_eq!(refusal(client.list_all(&top, late, Depth::All)), FeedRefusal::Behind);
    assert_eq!(refusal(client.next(Some(late), &MirrorReport::default())), FeedRefusal::Behind);
}

#[test]
fn the_cursor_of_a_listing_is_always_one_of_its_entries() {
    let (fake, feed) = Fake::with_feed();
    let [.., index] = ["sites/shop/a", "sites/shop/b", "sites/z"].map(|file| fake.put(file, b"x"));
    let client = &mut connect(&feed);
    let mut query = ListQuery { path: RelPath::root(), index, depth: Depth::All, after: None };
    for cursor in [Some(path("a")), Some(path("b")), None] {
        query.after = client.list(&query).unwrap().next;
        assert_eq!(query.after, cursor);
    }
    let all = client.list_all(&RelPath::root(), index, Depth::All).unwrap();
    assert_eq!(all.into_iter().map(|it| it.path).collect::<Vec<_>>(), ["", "a", "b"].map(path));
}

#[test]
fn many_mirrors_cost_the_engine_as_many_reads_as_one() {
    let (fake, feed) = Fake::with_feed();
    let bytes = noise(600_000);
    fake.put("sites/shop/large", &bytes);
    let index = fake.put("sites/shop/small", b"hello");
    let (chunks, _) = list_chunks(bytes.as_slice(), 600_000).unwrap();
    let mirror = || {
        let mut client = connect(&feed);
        let listed = client.chunks(&path("large"), index).unwrap();
        assert!(
            listed.iter().map(|it| (it.len, it.id)).eq(chunks.iter().map(|it| (it.len, it.id)))
        );
        let parts =
            [part("large", 7, 299_993), part("small", 0, 5), part("large", 300_000, 300_000)];
        let read = client.read(index, &parts).unwrap();
        assert!(read == [&bytes[7..300_000], b"hello".as_slice(), &bytes[300_000..]]);
        assert_eq!(
            refusal(client.read(index, &[part("small", u64::MAX, 2)])),
            FeedRefusal::NotFound
        );
    };
    std::thread::scope(|scope| (0..8).for_each(|_| drop(scope.spawn(mirror))));
    assert_eq!(fake.count(|it| matches!(it, Question::Tree(_))), 2);
    // The three pieces of the large file are read for its outline and for their bytes.
    assert_eq!(fake.count(|it| matches!(it, Question::Piece { .. })), 3 + 3 + 1);
}

#[test]
fn one_change_wakes_all_mirrors() {
    let (fake, feed) = Fake::with_feed();
    let mut clients = [(); 8].map(|()| connect(&feed));
    for client in &mut clients {
        next(client, None);
    }
    std::thread::scope(|scope| {
        let waiting = clients.each_mut().map(|client| scope.spawn(|| next(client, Some(ENROLLED))));
        let expected =
            (fake.put("sites/shop/a", b"x"), Changed::Paths(vec![(path("a"), Depth::Zero)]));
        for mirror in waiting {
            assert_eq!(mirror.join().unwrap(), expected);
        }
    });
    assert!(fake.count(|it| matches!(it, Question::Watch(_))) <= 1);
}

#[test]
fn bytes_that_are_not_the_content_are_never_sent() {
    let bytes = noise(600_000);
    for has_outline in [false, true] {
        let (fake, feed) = Fake::with_feed();
        let (index, client) = (fake.put("sites/shop/a", &bytes), &mut connect(&feed));
        if has_outline {
            client.chunks(&path("a"), index).unwrap();
        }
        let mut past = fake.0.lock().unwrap();
        past.contents.get_mut(&ContentId::of(&bytes)).unwrap()[..6].copy_from_slice(b"SECRET");
        drop(past);
        assert_eq!(refusal(client.read(index, &[part("a", 0, 6)])), FeedRefusal::Unavailable);
    }
}

#[test]
fn anything_but_a_request_ends_the_connection() {
    let (fake, feed) = Fake::with_feed();
    let outside = b"\0\0\0\x09\x03\x05../ab\x02\0";
    for bytes in [b"PUT ".as_slice(), b"\0\0\0\x01\x05", b"\0\0\0\x02\0\0", outside] {
        let mut client = connect(&feed);
        client.stream().write_all(bytes).unwrap();
        let response = frame::read_response(client.stream()).unwrap();
        assert_eq!(response, Response::Refused(FeedRefusal::Invalid));
        assert!(frame::read_response(client.stream()).is_err());
    }
    assert_eq!(fake.count(|_| true), 0);
}

fn any_path(names: &'static str) -> impl Strategy<Value = RelPath> {
    prop::collection::vec(names, 0..4).prop_map(|names| path(&names.join("/")))
}

fn covers((top, depth): &(RelPath, Depth), path: &RelPath) -> bool {
    top == path || *depth == Depth::All && path.is_within(top)
}

proptest! {
    /// Some names begin with others, so that a comparison of bytes would be wrong.
    #[test]
    fn a_mirror_hears_of_all_inside_and_of_nothing_outside(
        directory in any_path("a|ab"), from in any_path("a|ab"), to in any_path("a|ab"), probe in any_path("a|ab"),
    ) {
        let moved = change(ENROLLED, Some(from.clone()), to.clone(), &Body::Directory);
        let seen = pickbox_restore::part::places(moved).filter_map(|(path, depth)| border::seen(&directory, &path, depth));
        let seen: Vec<_> = seen.collect();
        let real = border::in_folder(&directory, &probe).unwrap();
        prop_assert!(real.is_within(&directory));
        prop_assert_eq!(seen.iter().any(|it| covers(it, &probe)), real.is_within(&from) || real.is_within(&to));
        for (path, _) in seen.iter().filter(|(path, _)| !path.is_root()) {
            prop_assert!([&from, &to].contains(&&border::in_folder(&directory, path).unwrap()));
        }
        let shown = border::shown(&directory, &to, &entry(Body::Directory));
        let shown = shown.and_then(|it| border::in_folder(&directory, &it.path));
        prop_assert_eq!(shown, to.is_within(&directory).then_some(to));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_summary_is_short_and_covers_every_place(paths in prop::collection::vec(any_path("[a-p]"), 0..900)) {
        let depth = |path: &RelPath| if path.as_bytes().ends_with(b"a") { Depth::All } else { Depth::Zero };
        let places = paths.iter().map(|path| (path.clone(), depth(path))).collect();
        let Changed::Paths(summary) = border::summary(places) else { panic!("too coarse") };
        prop_assert!(summary.len() <= CHANGED_PATHS_MAX);
        for path in paths {
            let mut covering = summary.iter().filter(|it| covers(it, &path));
            prop_assert!(covering.next().is_some_and(|it| it.1 >= depth(&path)) && covering.next().is_none());
        }
    }
}
