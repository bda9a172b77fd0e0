//! A cluster of workers, with a test in the place of the engines and the network.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, unbounded};
use pickbox_fs::Folder;
use pickbox_raft::bulk::{BulkError, BulkEvent};
use pickbox_raft_core::ids::{Incarnation, Index, NodeId};
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::interim::InterimVersion;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;
use tempfile::TempDir;

use crate::contents::chunk_index::ChunkIndex;
use crate::contents::history::HistoryStore;
use crate::contents::staging::recover;
use crate::contents::wire::Wire;
use crate::contents::worker::{ContentParts, ContentWorker, TurnResult};
use crate::contents::{
    ContentCommand, ContentEvent, FetchForm, OfferRequest, OfferedFile, Quorum, Reading, Ticket,
    WINDOW_PIECES,
};
use crate::index::IndexError;
use crate::locate::{Catalog, LocalFile};
use crate::placed::LocalId;

pub(super) const MIB: usize = 1 << 20;

/// Says which frames arrive for one that is sent.
type FrameFault = Box<dyn FnMut(Vec<u8>) -> Vec<Vec<u8>> + Send>;

#[derive(Default)]
pub(super) struct Net {
    pub(super) inboxes: BTreeMap<NodeId, Sender<BulkEvent>>,
    /// All bytes sent.
    pub(super) bytes: usize,
    pub(super) messages: usize,
    /// How often a thread for the connections would have been woken.
    pub(super) flushes: usize,
    pub(super) fault: Option<FrameFault>,
}

/// Sends to the inboxes of the running workers.
struct Channels {
    me: NodeId,
    net: Arc<Mutex<Net>>,
}

impl Wire for Channels {
    fn flush(&self) {
        self.net.lock().unwrap().flushes += 1;
    }

    fn room(&self, to: NodeId) -> Result<(), BulkError> {
        self.net.lock().unwrap().inboxes.get(&to).map(|_| ()).ok_or(BulkError::Unreachable)
    }

    fn send(&self, to: NodeId, bytes: Vec<u8>) -> Result<(), BulkError> {
        let mut net = self.net.lock().unwrap();
        let inbox = net.inboxes.get(&to).ok_or(BulkError::Unreachable)?.clone();
        let window = usize::try_from(WINDOW_PIECES).unwrap();
        assert!(inbox.len() < (window + 1) * 3 + 64, "memory: {} messages wait", inbox.len());
        net.bytes += bytes.len();
        net.messages += 1;
        let frames = match &mut net.fault {
            Some(fault) => fault(bytes),
            None => vec![bytes],
        };
        for bytes in frames {
            // In the future, so that it has waited no real time.
            let arrived = clock::now() + Duration::from_hours(1);
            inbox.send(BulkEvent::Message { from: self.me, bytes, arrived }).unwrap();
        }
        Ok(())
    }
}

/// What the catalogs of all nodes say without a look at the disk.
#[derive(Default)]
pub(super) struct Known {
    /// The contents that the rows of files name. Other files are hashed for each question.
    pub(super) contents: BTreeMap<PathBuf, ContentId>,
    pub(super) interim: BTreeMap<ContentId, InterimVersion>,
}

/// The files of a folder, as the index of an engine would have them.
struct FolderCatalog {
    folder: PathBuf,
    known: Arc<Mutex<Known>>,
}

impl Catalog for FolderCatalog {
    fn holders(&self, content: ContentId) -> Result<Vec<LocalFile>, IndexError> {
        Ok(self
            .next_files(&mut (0..1))?
            .into_iter()
            .filter(|file| file.content == content)
            .collect())
    }

    fn is_current(&self, content: ContentId) -> Result<bool, IndexError> {
        Ok(!self.holders(content)?.is_empty())
    }

    fn interim(&self, content: ContentId) -> Result<Option<InterimVersion>, IndexError> {
        Ok(self.known.lock().unwrap().interim.get(&content).cloned())
    }

    fn next_files(&self, rows: &mut Range<u64>) -> Result<Vec<LocalFile>, IndexError> {
        let folder = Folder::open(&self.folder).unwrap();
        let names =
            rows.flat_map(|_| folder.root().list().unwrap()).map(|entry| entry.unwrap().name);
        let file = |name: Name| {
            let path = self.folder.join(name.to_string());
            let known = self.known.lock().unwrap().contents.get(&path).copied();
            let content = known.unwrap_or_else(|| ContentId::of(&fs::read(path).unwrap()));
            let stat = folder.root().stat(&name).unwrap();
            LocalFile { row: LocalId::default(), path: RelPath::root().join(&name), stat, content }
        };
        Ok(names.map(file).collect())
    }

    fn rows_end(&self) -> Result<u64, IndexError> {
        Ok(1)
    }

    fn next_versions(&self, _: Option<HistoryKey>) -> Result<Vec<(HistoryKey, Body)>, IndexError> {
        Ok(Vec::new())
    }
}

pub(super) struct Node {
    pub(super) worker: ContentWorker,
    commands: Sender<ContentCommand>,
    events: Receiver<ContentEvent>,
    pub(super) seen: Vec<ContentEvent>,
}

pub(super) struct Cluster {
    dir: TempDir,
    pub(super) nodes: BTreeMap<u64, Node>,
    net: Arc<Mutex<Net>>,
    known: Arc<Mutex<Known>>,
    /// How offered files are read.
    pub(super) reading: Reading,
    /// The basis of offers, in place of the file that another node has.
    pub(super) basis: Option<ContentId>,
    tickets: u64,
    runs: u64,
}

pub(super) fn node(id: u64) -> NodeId {
    NodeId::new(id)
}

pub(super) fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// Test data in which no two pieces are equal.
pub(super) fn bytes(seed: u64, len: usize) -> Vec<u8> {
    let blocks = (0_u64..).map(|block| {
        let mut bytes = [u8::try_from(block % 251).unwrap(); 1024];
        bytes[..8].copy_from_slice(&block.to_le_bytes());
        bytes[8..16].copy_from_slice(&seed.to_le_bytes());
        bytes
    });
    let mut all = Vec::with_capacity(len + 1024);
    blocks.take(len / 1024 + 1).for_each(|block| all.extend_from_slice(&block));
    all.truncate(len);
    all
}

impl Cluster {
    pub(super) fn new(nodes: u64) -> Self {
        let mut cluster = Self {
            dir: tempfile::tempdir().unwrap(),
            nodes: BTreeMap::new(),
            net: Arc::default(),
            known: Arc::default(),
            basis: None,
            reading: Reading::InPlace,
            tickets: 100,
            runs: 0,
        };
        (1..=nodes).for_each(|id| cluster.start(id));
        cluster
    }

    pub(super) fn path(&self, id: u64, place: &str) -> PathBuf {
        self.dir.path().join(format!("{place}{id}"))
    }

    pub(super) fn open(&self, id: u64, place: &str) -> Folder {
        let path = self.path(id, place);
        fs::create_dir_all(&path).unwrap();
        Folder::open(&path).unwrap()
    }

    pub(super) fn start(&mut self, id: u64) {
        self.runs += 1;
        let staging = self.open(id, "staging").dir(&RelPath::root()).unwrap();
        let recovered = recover(&staging).unwrap();
        let history = self.open(id, "history").dir(&RelPath::root()).unwrap();
        let folder = Arc::new(self.open(id, "folder"));
        let (inbox, messages) = unbounded();
        let (commands, command_end) = unbounded();
        let (event_end, events) = unbounded();
        let place = self.path(id, "folder");
        let engine = crossbeam_channel::bounded(1).0;
        let worker = ContentWorker::new(ContentParts {
            engine,
            node: node(id),
            incarnation: Incarnation::new(self.runs),
            folder: Arc::clone(&folder),
            watched: Arc::new(staging.reopen().unwrap()),
            staging: Arc::new(staging),
            recovered,
            history: Arc::new(HistoryStore::open(history).unwrap().unlimited()),
            catalog: Box::new(FolderCatalog { folder: place, known: Arc::clone(&self.known) }),
            chunks: ChunkIndex::new(self.open(id, "state").dir(&RelPath::root()).unwrap()),
            rate_limit: Box::new(|| None),
            scrub_interval: None,
            wire: Box::new(Channels { me: node(id), net: Arc::clone(&self.net) }),
            messages,
            commands: command_end,
            events: event_end,
        });
        let others: Vec<u64> = self.nodes.keys().copied().collect();
        for other in others {
            inbox.send(BulkEvent::Up(node(other))).unwrap();
            self.net().inboxes[&node(other)].send(BulkEvent::Up(node(id))).unwrap();
        }
        self.net().inboxes.insert(node(id), inbox);
        self.nodes.insert(id, Node { worker, commands, events, seen: Vec::new() });
    }

    pub(super) fn kill(&mut self, id: u64) {
        self.nodes.remove(&id);
        self.net().inboxes.remove(&node(id));
        for inbox in self.net().inboxes.values() {
            inbox.send(BulkEvent::Down(node(id))).unwrap();
        }
    }

    /// Runs each worker for so many turns, or until all are idle. Returns whether they still work.
    pub(super) fn turns(&mut self, most: usize) -> bool {
        for _ in 0..most {
            let mut worked = false;
            for node in self.nodes.values_mut() {
                worked |= node.worker.turn() == TurnResult::Worked;
                node.seen.extend(
                    node.events
                        .try_iter()
                        .filter(|event| !matches!(event, ContentEvent::Transfers(..))),
                );
            }
            let has_mail = |id: &u64| !self.net().inboxes[&node(*id)].is_empty();
            if !worked && !self.nodes.keys().any(has_mail) {
                return false;
            }
        }
        true
    }

    pub(super) fn settle(&mut self) {
        self.turns(usize::MAX);
    }

    pub(super) fn net(&self) -> MutexGuard<'_, Net> {
        self.net.lock().unwrap()
    }

    pub(super) fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap()
    }

    /// Moves the clocks of all workers on.
    pub(super) fn pass(&mut self, time: Duration) {
        self.nodes.values_mut().for_each(|node| node.worker.test_time += time);
        self.settle();
    }

    /// Runs the workers turn by turn. While all are idle, the time jumps to the next deadline.
    pub(super) fn run_until(&mut self, is_so: impl Fn(&Self) -> bool) {
        for _ in 0..20_000 {
            if is_so(self) {
                return;
            }
            if !self.turns(1) {
                let waits = self
                    .nodes
                    .values()
                    .map(|node| node.worker.deadline().saturating_sub(node.worker.now()));
                let wait = waits.min().unwrap();
                self.nodes.values_mut().for_each(|node| node.worker.test_time += wait);
            }
        }
        panic!("it does not happen");
    }

    pub(super) fn run_until_staged(&mut self, id: u64, bytes: &[u8]) {
        let content = ContentId::of(bytes);
        self.run_until(|cluster| cluster.staged(id, content).is_some());
    }

    pub(super) fn write_and_offer(&mut self, id: u64, file: &str, bytes: &[u8]) -> Ticket {
        self.tickets += 1;
        let stat = self.write(id, file, bytes);
        self.offer(id, self.tickets, file, stat, self.nodes.len().try_into().unwrap());
        Ticket(self.tickets)
    }

    /// Brings a file into all folders, as the engines would. Returns the bytes that were sent.
    pub(super) fn share(&mut self, id: u64, file: &str, bytes: &[u8]) -> usize {
        let (content, before) = (ContentId::of(bytes), self.net().bytes);
        let others: Vec<u64> = self.nodes.keys().copied().filter(|other| *other != id).collect();
        let is_everywhere = |cluster: &Self| {
            others.iter().all(|id| cluster.nodes[id].worker.machine.is_staged(content))
        };
        for _attempt in 0..9 {
            let ticket = self.write_and_offer(id, file, bytes);
            self.run_until(|it| {
                let has_failed = it.nodes[&id].seen.contains(&ContentEvent::Changed(ticket));
                has_failed || is_everywhere(it)
            });
            self.settle();
            self.command(id, ContentCommand::End { ticket, after: Index::ZERO });
            if is_everywhere(self) {
                break;
            }
        }
        for other in others {
            self.assert_staged(other, bytes);
            let staged = self.path(other, "staging").join(format!("c.{content}"));
            fs::rename(staged, self.path(other, "folder").join(file)).unwrap();
            self.command(other, ContentCommand::Adopted { content, author: node(id) });
        }
        self.settle();
        self.net().bytes - before
    }

    #[track_caller]
    pub(super) fn assert_staged(&self, id: u64, bytes: &[u8]) {
        assert!(self.staged(id, ContentId::of(bytes)).as_deref() == Some(bytes), "on {id}");
    }

    pub(super) fn move_to_history(&self, id: u64, file: &str) {
        let content = ContentId::of(&fs::read(self.path(id, "folder").join(file)).unwrap());
        let parts = &self.nodes[&id].worker.parts;
        parts.history.keep(parts.folder.root(), &name(file), content).unwrap();
    }

    /// Flips a bit of a file without the catalog noticing.
    pub(super) fn rot(&self, id: u64, file: &str, at: usize) {
        let path = self.path(id, "folder").join(file);
        let mut bytes = fs::read(&path).unwrap();
        self.known().contents.insert(path, ContentId::of(&bytes));
        bytes[at] ^= 1;
        self.write(id, file, &bytes);
    }

    pub(super) fn command(&self, id: u64, command: ContentCommand) {
        self.nodes[&id].commands.send(command).unwrap();
    }

    pub(super) fn write(&self, id: u64, file: &str, bytes: &[u8]) -> Stat {
        fs::write(self.path(id, "folder").join(file), bytes).unwrap();
        let (directory, name) = RelPath::new(file).unwrap().split().unwrap();
        self.open(id, "folder").dir(&directory).unwrap().stat(&name).unwrap()
    }

    pub(super) fn offer(&self, id: u64, ticket: u64, file: &str, expect: Stat, nodes: u64) {
        self.offer_file(id, ticket, OfferedFile::Live(RelPath::new(file).unwrap()), expect, nodes);
    }

    pub(super) fn offer_file(
        &self,
        id: u64,
        ticket: u64,
        file: OfferedFile,
        expect: Stat,
        nodes: u64,
    ) {
        // The other nodes still have the former version.
        let former = match &file {
            OfferedFile::Live(path) | OfferedFile::Cut { path, .. } => {
                fs::read(self.path(id % nodes + 1, "folder").join(path.to_string())).ok()
            }
            OfferedFile::Draft(_) | OfferedFile::Staged(_) => None,
        };
        let peers = (1..=nodes).filter(|peer| *peer != id).map(node).collect();
        self.command(
            id,
            ContentCommand::Offer(OfferRequest {
                ticket: Ticket(ticket),
                file,
                expect,
                reading: self.reading,
                basis: self.basis.or_else(|| former.map(|bytes| ContentId::of(&bytes))),
                peers,
                quorum: Quorum::of(vec![(1..=nodes).map(node).collect()]),
            }),
        );
    }

    pub(super) fn staged(&self, id: u64, content: ContentId) -> Option<Vec<u8>> {
        fs::read(self.path(id, "staging").join(format!("c.{content}"))).ok()
    }

    pub(super) fn staging_names(&self, id: u64) -> Vec<String> {
        let entries = fs::read_dir(self.path(id, "staging")).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    pub(super) fn held(&self, id: u64) -> Option<(ContentId, Vec<NodeId>)> {
        self.nodes[&id].seen.iter().rev().find_map(|event| match event {
            ContentEvent::Held { content, holders, .. } => Some((*content, holders.clone())),
            _ => None,
        })
    }

    pub(super) fn fetch(&self, id: u64, bytes: &[u8]) {
        let size = u64::try_from(bytes.len()).unwrap();
        let content = ContentId::of(bytes);
        self.command(
            id,
            ContentCommand::Fetch { content, size, from: vec![], form: FetchForm::Staged },
        );
    }
}
