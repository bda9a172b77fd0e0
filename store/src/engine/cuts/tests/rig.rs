//! The cuts of the service `app`, with a simulated folder, an index, and no engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pickbox_fs::simulated::FileSystem;
use pickbox_fs::{Dir, Folder, Found};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::cuts::marks::{CutMark, Suspicion};
use pickbox_types::cuts::{CutMode, PauseAnswer, PauseMessage, PauseStep};
use pickbox_types::files;
use pickbox_types::ignored::Ignored;
use pickbox_types::kept_cuts::GuardTerms;
use pickbox_types::level::Level;
use pickbox_types::locks::LockOp;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Question, WatchRequest};
use pickbox_types::op::{Op, Outcome};
use pickbox_types::owner::OwnerRule;
use pickbox_types::pattern::Pattern;
use pickbox_types::reconcile::Base;
use pickbox_types::record::{Body, FileId};
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::rules::RuleChange;
use pickbox_types::stat::Stat;
use pickbox_types::xattr::Xattrs;

use crate::agreed::world::{World, rel};
use crate::contents::Quorum;
use crate::engine::cuts::{Condition, CutEffect, CutEvent, CutView, Cuts, noted_turns};
use crate::engine::fatal::Fatal;
use crate::engine::rows::journal_file::JournalFile;
use crate::engine::rows::{RowReader, Rows};
use crate::engine::sightings::left_out::AllLeftOut;
use crate::index::IndexDb;
use crate::patches::PatchStore;
use crate::placed::{LocalId, Placed, Seen};
use crate::securing::Obstacle;

pub(super) const TOKEN: files::Index = files::Index::new(3);

/// The contents of the files in `app`, by name.
pub(super) type State = BTreeMap<String, ContentId>;

/// What the cuts read.
pub(super) struct Host {
    pub(super) world: World,
    pub(super) checkpoints: u64,
    pub(super) has_all_files: bool,
    rows: Rows,
    pub(super) folder: Folder,
    staging: Folder,
    patches: Arc<PatchStore>,
    now_ms: u64,
    left_out: AllLeftOut,
    open: BTreeSet<RelPath>,
}

/// The cuts, and what their effects have left for the test to do.
pub(super) struct Rig {
    pub(super) cuts: Cuts,
    pub(super) host: Host,
    pub(super) fs: FileSystem,
    /// The answer that the supervisor has not read yet.
    pub(super) answer: Option<PauseAnswer>,
    pub(super) failures: Vec<String>,
    /// The paths whose rows were handed back to the replication of single files.
    pub(super) handed_back: Option<BTreeSet<RelPath>>,
    pub(super) requests: Vec<Request>,
    question: Option<u64>,
    unreported: Vec<RelPath>,
}

impl Rig {
    /// This host has the turn, and cuts are off.
    pub(super) fn new() -> Self {
        let (fs, mut world) = (FileSystem::new(), World::new());
        for path in ["state", "staging", "folder", "folder/app"] {
            fs.make_dir(path).unwrap();
        }
        world.change(1, vec![Op::Raise(Level::SERVICES)]);
        let take = Op::Lock(LockOp::Take { path: rel("app"), ttl_ms: 10_000 });
        assert_eq!(world.outcome(1, take), Outcome::Locked { token: TOKEN });
        let claim = RuleChange::Claim(Pattern::of_path(&rel("app")).unwrap(), TOKEN);
        world.change(1, vec![Op::Rule(claim)]);
        let journal = JournalFile::open(fs.folder("state").unwrap().root()).unwrap().0;
        let host = Host {
            world,
            checkpoints: 0,
            has_all_files: true,
            rows: Rows::new(journal, OwnerRule::Own),
            folder: fs.folder("folder").unwrap(),
            staging: fs.folder("staging").unwrap(),
            patches: Arc::new(
                PatchStore::open(fs.folder("state").unwrap().root().reopen().unwrap()).unwrap(),
            ),
            now_ms: 0,
            left_out: AllLeftOut::default(),
            open: BTreeSet::new(),
        };
        let mut rig = Self {
            cuts: Cuts::default(),
            host,
            fs,
            answer: None,
            failures: Vec::new(),
            handed_back: None,
            requests: Vec::new(),
            question: None,
            unreported: vec![rel("app")],
        };
        rig.step(CutEvent::ServicesChanged);
        rig
    }

    pub(super) fn step(&mut self, event: CutEvent<'_>) {
        let mut agenda = self.cuts.step(event, &mut self.host).unwrap();
        while let Some(effect) = self.cuts.next_effect(&mut agenda, &mut self.host).unwrap() {
            self.carry_out(effect);
        }
    }

    fn carry_out(&mut self, effect: CutEffect) {
        let index = &self.host.world.index;
        match effect {
            CutEffect::Watch(WatchRequest::FlushService(Question::Cut(number), _)) => {
                self.question = Some(number);
            }
            CutEffect::Answer(_, answer) => assert_eq!(self.answer.replace(answer), None),
            CutEffect::Request(request) => self.requests.push(request),
            CutEffect::StartJob(work) => (work.0)(),
            CutEffect::LogFailure(_, why) => self.failures.push(why),
            CutEffect::NoteTurn(token) => noted_turns::add(index, token).unwrap(),
            CutEffect::Ended { uneven, .. } => self.handed_back = Some(uneven),
            CutEffect::Send(cut) => {
                self.cuts.sending.begin(cut, |path, _| panic!("{path} is large"));
            }
            CutEffect::DropRows(id) => drop(self.host.rows.put(index, id, None).unwrap()),
            CutEffect::WriteRow(path, seen) => self.host.write_row(&path, *seen),
            _ => {}
        }
    }

    /// Lets time pass.
    pub(super) fn pass(&mut self, ms: u64) {
        self.fs.pass(Duration::from_millis(ms));
        self.host.now_ms += ms;
        self.step(CutEvent::Pass);
    }

    /// The supervisor sends a message.
    pub(super) fn say(&mut self, step: PauseStep) {
        let report = PauseMessage { directory: rel("app"), token: TOKEN, step }.into();
        let request =
            Request { query: Query::Status, freshness: Freshness::Local, reply: Box::new(drop) };
        self.step(CutEvent::Supervisor(request, &report));
    }

    /// The service writes a file, or deletes it. The watcher reports that only when it is asked.
    pub(super) fn change(&mut self, name: &str, bytes: Option<&[u8]>) {
        self.fs.pass(Duration::from_millis(20));
        let path = format!("folder/app/{name}");
        match bytes {
            Some(bytes) => self.fs.write(&path, bytes).unwrap(),
            None => drop(self.fs.unlink(&path)),
        }
        self.doubt(name);
    }

    /// The watcher is going to report a name, whether it has changed or not.
    pub(super) fn doubt(&mut self, name: &str) {
        self.unreported.push(rel(&format!("app/{name}")));
    }

    /// The watcher reports all changes, and answers its question if it has one.
    pub(super) fn watch(&mut self) {
        if self.cuts.are_on() {
            for path in self.unreported.drain(..) {
                let mark =
                    if path == rel("app") { CutMark::TREE } else { Suspicion::Written.into() };
                self.cuts.mark(path, mark, self.host.now_ms);
            }
        }
        if let Some(number) = self.question.take() {
            self.step(CutEvent::Marked(number));
        }
    }

    /// The log applies the requests, and the next part of a cut.
    pub(super) fn commit(&mut self) {
        for request in std::mem::take(&mut self.requests) {
            let Query::ChangeService(change) = request.query else { panic!("{request:?}") };
            self.host.world.change(1, vec![Op::Service(change)]);
            (request.reply)(Answer::Busy);
            self.step(CutEvent::ServicesChanged);
        }
        if let Some(entry) = self.cuts.sending.next_entry(&self.host.quorum()) {
            let bytes = postcard::to_vec(&entry.ops).unwrap();
            assert!(postcard::from_bytes::<Vec<Op>>(&bytes).is_ok(), "no node could decode it");
            let outcomes = self.host.world.outcomes(1, entry.ops.clone());
            let Op::Cut(part) = &entry.ops[0] else { panic!("{entry:?}") };
            self.step(CutEvent::PartApplied(part, &outcomes[0]));
        }
    }

    pub(super) fn logged_mode(&self) -> CutMode {
        self.host.world.index.services().at(&rel("app")).unwrap().unsent().unwrap().cuts
    }

    pub(super) fn on_disk(&self) -> State {
        let read = |name: String| {
            let bytes = self.fs.read(&format!("folder/app/{name}")).unwrap();
            (name, ContentId::of(&bytes))
        };
        self.fs.names("folder/app").unwrap().into_iter().map(read).collect()
    }

    pub(super) fn in_log(&self) -> State {
        let records = self.host.world.index.records(None, usize::MAX).unwrap();
        let files = records.into_iter().filter_map(|(_, record)| match record.body {
            Body::File { content, .. } => Some((record.name.to_string(), content)),
            _ => None,
        });
        files.collect()
    }
}

impl Host {
    fn write_row(&mut self, path: &RelPath, seen: Seen) {
        let (index, (above, name)) = (&self.world.index, path.split().unwrap());
        let parent = self.rows().resolve(&above).unwrap().unwrap();
        let base = index.resolve(path).unwrap().map(|id| {
            let agreed = self.rows().agreed_of(&self.world.record(id));
            Base { id, view: agreed.view, version: agreed.version }
        });
        let id = self.rows().resolve(path).unwrap().unwrap_or_else(|| self.rows.new_id());
        let row = Placed { parent, name, seen: Some(seen), base, hold: None };
        self.rows.put(index, id, Some(&row)).unwrap();
    }
}

impl CutView for Host {
    fn me(&self) -> NodeId {
        NodeId::new(1)
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn wall_ms(&self) -> u64 {
        self.now_ms
    }

    fn meets(&self, condition: Condition<'_>) -> bool {
        match condition {
            Condition::Live | Condition::MaySend | Condition::Writes(_) => true,
            Condition::HasAllOf(_) => self.has_all_files,
            _ => false,
        }
    }

    fn checkpoints(&self) -> u64 {
        self.checkpoints
    }

    fn quorum(&self) -> Quorum {
        Quorum::of(vec![vec![self.me()]])
    }

    fn guard_terms(&self) -> GuardTerms {
        GuardTerms {
            deletions: pickbox_types::breaker::HoldRule::Off,
            overwrites: pickbox_types::brake::BrakeRule::Off,
            room: pickbox_types::brake::HistoryRoom::default(),
            size: pickbox_types::breaker::FolderSize {
                now_ms: self.now_ms,
                files: 0,
                newest: FileId::ROOT,
            },
            last: self.world.index.position().index,
        }
    }

    fn index(&self) -> &IndexDb {
        &self.world.index
    }

    fn rows(&self) -> RowReader<'_> {
        self.rows.reader(&self.world.index)
    }

    fn unsent_rows(&self) -> Vec<LocalId> {
        Vec::new()
    }

    fn left_out(&self) -> &AllLeftOut {
        &self.left_out
    }

    fn open_for_writing(&self) -> &BTreeSet<RelPath> {
        &self.open
    }

    fn folder(&self) -> &Folder {
        &self.folder
    }

    fn patches(&self) -> &Arc<PatchStore> {
        &self.patches
    }

    fn staging(&self) -> &Dir {
        self.staging.root()
    }

    fn look(&mut self, parent: LocalId, name: &Name) -> Found {
        self.folder.look(&self.rows().path(parent).unwrap().unwrap().join(name))
    }

    fn may_be_database(&mut self, _: LocalId) -> Result<bool, Fatal> {
        Ok(false)
    }

    fn read_entry(
        &mut self,
        _: &Dir,
        _: &Name,
        stat: &Stat,
        body: Option<Body>,
        _: Option<&Seen>,
    ) -> Result<Result<Seen, Obstacle>, Fatal> {
        Ok(Ok(Seen {
            stat: *stat,
            body,
            owner: None,
            xattrs: Xattrs::default(),
            unsupported: None,
        }))
    }

    fn is_ignored(&mut self, path: &RelPath, _: bool) -> Result<bool, Fatal> {
        Ok(*path == rel("app/secret"))
    }

    fn rules_to_come(&self) -> Result<Ignored, Fatal> {
        Ok(Ignored::default())
    }

    fn has_undecodable_rules(&mut self, _: &RelPath, _: &Ignored) -> Result<bool, Fatal> {
        Ok(false)
    }
}
