//! The harness: hosts, one log, and a network that does what it is told.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pickbox_fs::{Accounts, Folder, FolderError, NewFile, Properties};
use pickbox_raft::api::{Command, Delivery, Role, RoleChange};
use pickbox_raft_core::ids::{ClusterId, Incarnation, Index, NodeId, Serial, Term};
use pickbox_raft_core::log::{Content, Entry, Payload, Proposal};
use pickbox_raft_core::members::{Member, MemberRole, Members};
use pickbox_types::breaker::HoldRule;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::ignored::{Ignored, is_ignore_file};
use pickbox_types::level::Level;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::node_status::NodeStatus;
use pickbox_types::observation::{Flushed, Hint, Observation, Place, Seen, Sighting};
use pickbox_types::owner::OwnerRule;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::stat::{Kind, Stat};
use tempfile::TempDir;

use crate::contents::history::HistoryStore;
use crate::contents::{
    ContentCommand, ContentEvent, CutCopy, FetchForm, OfferRequest, OfferedFile,
};
use crate::engine::cluster::peer_codec::encode_node_status;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::whole_name;
use crate::engine::pending::explanation::FlushRule;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;
use crate::engine::{
    EngineOptions, Event, ExistingFilesPolicy, FolderRule, InvariantCheck, StateDir, open_index,
    set_aside,
};
use crate::syncer::SyncDone;

/// The level of a new cluster. Tests know a further one, which no release has.
pub(super) const LEVEL: Level = Level::SAFETY;

pub(super) struct Host {
    pub(super) id: NodeId,
    home: TempDir,
    engine: Option<Engine>,
    invariants: InvariantCheck,
    runs: u64,
    /// The next entry of the log that it gets.
    pub(super) next: usize,
    /// Looks asked for and not yet made.
    asks: Vec<WatchRequest>,
    /// What its watcher was told to leave alone.
    pub(super) ignored: Arc<Ignored>,
    /// Whether the log gives it nothing before it has taken over a state.
    needs_state: bool,
    /// Contents that its worker has not found yet.
    wanted: Vec<(ContentId, FetchForm)>,
    /// Proposed and not yet in the log.
    pub(super) proposed: Option<Arc<Proposal>>,
    pub(super) now_ms: u64,
    /// By which rule its next start goes.
    pub(super) owner_rule: OwnerRule,
    /// When its next start holds deletions.
    pub(super) hold_rule: HoldRule,
    /// What becomes of what it brings along.
    pub(super) existing_files: ExistingFilesPolicy,
    /// Its users and groups, if they are not those of this machine.
    pub(super) accounts: Option<Vec<(String, u32)>>,
    /// The newest rules that the program of its next start knows.
    pub(super) newest: Level,
}

/// As a daemon would have it.
fn default_rule() -> OwnerRule {
    if rustix::process::geteuid().is_root() { OwnerRule::Keep } else { OwnerRule::Own }
}

/// How a host that is admitted anew learns what the others have agreed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// Entry by entry.
    Log,
    /// The whole state at once.
    State,
}

/// What a walk reads of what it finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reads {
    All,
    Nothing,
}

pub(super) struct Fleet {
    pub(super) hosts: Vec<Host>,
    pub(super) log: Vec<Entry>,
    contents: HashMap<ContentId, Vec<u8>>,
    /// What engines said to their content workers: which host, what.
    pub(super) told: Vec<(usize, ContentCommand)>,
    /// What engines said to the log and nothing here acts upon.
    pub(super) commands: Vec<(usize, Command)>,
    /// Whether large files take their time to get to the others.
    pub(super) has_slow_offers: bool,
    /// Whether no content is found, for now.
    pub(super) loses_contents: bool,
    /// What engines say to each other, if that is not carried at once.
    pub(super) wire: Option<VecDeque<Letter>>,
    /// Nobody sends a content.
    hide_contents: bool,
}

/// A message between engines on its way.
#[derive(Clone, Debug)]
pub(super) struct Letter {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) bytes: Vec<u8>,
}

pub(super) fn rel(path: &str) -> RelPath {
    RelPath::new(path.as_bytes()).unwrap()
}

/// A user is about to end what is at a path: whatever it holds is not asked for any more.
pub(super) fn end(kept: &mut BTreeSet<ContentId>, path: &Path) {
    let Ok(meta) = path.symlink_metadata() else { return };
    if meta.is_dir() {
        for entry in std::fs::read_dir(path).unwrap() {
            end(kept, &entry.unwrap().path());
        }
    } else if meta.is_file() {
        kept.remove(&ContentId::of(&std::fs::read(path).unwrap()));
    }
}

/// Writes on a host, lets everybody see it.
pub(super) fn share(fleet: &mut Fleet, at: usize, path: &str, text: &str) {
    fleet.hosts[at].write(path, text);
    fleet.look(at);
    fleet.settle();
}

impl Host {
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.home.path().join("folder").join(path)
    }

    /// The state directory.
    pub(super) fn state(&self) -> PathBuf {
        self.home.path().join("state")
    }

    pub(super) fn write(&self, path: &str, text: &str) {
        std::fs::write(self.path(path), text).unwrap();
    }

    pub(super) fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.path(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
    }

    pub(super) fn engine(&mut self) -> &mut Engine {
        self.engine.as_mut().unwrap()
    }

    pub(super) fn is_up(&self) -> bool {
        self.engine.is_some()
    }

    /// What the folder shows: path -> kind, mode and content.
    pub(super) fn tree(&self) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        walk(&self.home.path().join("folder"), "", &mut found);
        found
    }
}

fn walk(dir: &Path, prefix: &str, found: &mut BTreeMap<String, String>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let entry = entry.unwrap();
        // Names that are no text must not look alike.
        let own = entry.file_name();
        let own =
            own.to_str().map_or_else(|| own.as_bytes().escape_ascii().to_string(), str::to_owned);
        let name = format!("{prefix}{own}");
        let meta = entry.path().symlink_metadata().unwrap();
        let mode = meta.permissions().mode() & 0o7777;
        let what = if meta.is_dir() {
            walk(&entry.path(), &format!("{name}/"), found);
            format!("dir {mode:o}")
        } else if meta.is_symlink() {
            format!("link {}", std::fs::read_link(entry.path()).unwrap().display())
        } else {
            let bytes = std::fs::read(entry.path()).unwrap();
            let mtime = (meta.mtime(), meta.mtime_nsec());
            let text = String::from_utf8_lossy(&bytes);
            // Contents begin with what tells them apart.
            format!("file {mode:o} {mtime:?} {:.40} ({})", text, bytes.len())
        };
        found.insert(name, what);
    }
}

impl Fleet {
    /// One host, and a log that has not named any member.
    pub(super) fn unnamed() -> Self {
        Self::start_with(1, None, LEVEL)
    }

    pub(super) fn new(count: u64) -> Self {
        Self::of(count, LEVEL)
    }

    /// Hosts whose programs know these rules from the start.
    pub(super) fn of(count: u64, newest: Level) -> Self {
        Self::start_with(count, Some(Self::voters(count)), newest)
    }

    /// Hosts that have never run, and a log that names them.
    pub(super) fn stopped(count: u64) -> Self {
        Self::make(count, Some(Self::voters(count)), LEVEL)
    }

    fn voters(count: u64) -> Members {
        let members = (1..=count)
            .map(|id| Member {
                id: NodeId::new(id),
                name: format!("node{id}"),
                address: format!("127.0.0.1:{}", 8000 + id),
                role: MemberRole::Voter,
                key: None,
            })
            .collect();
        let next_id = NodeId::new(count + 1);
        Members { members, next_id, ..Members::default() }
    }

    fn start_with(count: u64, members: Option<Members>, newest: Level) -> Self {
        let mut fleet = Self::make(count, members, newest);
        for host in 0..fleet.hosts.len() {
            fleet.start(host);
        }
        fleet.settle();
        fleet
    }

    fn make(count: u64, members: Option<Members>, newest: Level) -> Self {
        let (hosts, log) = (Vec::new(), Vec::new());
        let mut fleet = Self {
            hosts,
            log,
            contents: HashMap::new(),
            told: Vec::new(),
            commands: Vec::new(),
            has_slow_offers: false,
            loses_contents: false,
            wire: None,
            hide_contents: false,
        };
        if let Some(members) = members {
            fleet.append(Content::Members(members));
        }
        for id in 1..=count {
            let home = TempDir::new().unwrap();
            std::fs::create_dir(home.path().join("folder")).unwrap();
            std::fs::create_dir(home.path().join("state")).unwrap();
            let (id, asks) = (NodeId::new(id), Vec::new());
            fleet.hosts.push(Host {
                id,
                home,
                engine: None,
                invariants: InvariantCheck::default(),
                runs: 0,
                next: 0,
                asks,
                ignored: Arc::default(),
                needs_state: false,
                wanted: Vec::new(),
                proposed: None,
                now_ms: 0,
                owner_rule: default_rule(),
                hold_rule: HoldRule::default(),
                existing_files: ExistingFilesPolicy::Merge,
                accounts: None,
                newest,
            });
        }
        fleet
    }

    /// Puts something into the log.
    pub(super) fn append(&mut self, content: Content) {
        let index = Index::new(u64::try_from(self.log.len()).unwrap() + 1);
        self.log.push(Entry { index, term: Term::new(1), content });
    }

    /// Starts an engine over what its host has on disk, as after a stop or a kill.
    pub(super) fn start(&mut self, at: usize) {
        self.try_start(at, FolderRule::Marked).unwrap();
    }

    /// As [`Self::start`], by a rule for the folder.
    pub(super) fn try_start(&mut self, at: usize, rule: FolderRule) -> Result<(), Fatal> {
        let host = &mut self.hosts[at];
        host.runs += 1;
        let incarnation = Incarnation::new(host.id.get() * 1000 + host.runs);
        let state = StateDir::open(host.home.path().join("state")).unwrap();
        let (index, position) = open_index(&state).unwrap();
        host.next = usize::try_from(position.applied.index.get()).unwrap();
        let folder = Folder::open(&host.home.path().join("folder")).unwrap();
        let name = format!("node{}", at + 1);
        let history = HistoryStore::open(state.child("history").unwrap()).unwrap();
        let history = Arc::new(history);
        let me = host.id;
        let (cluster, folder_rule) = (ClusterId([7; 16]), rule);
        let options = EngineOptions {
            me,
            name: name.clone(),
            incarnation,
            folder,
            state,
            history,
            cluster,
            folder_rule,
            holds: host.hold_rule,
            brake: pickbox_types::brake::BrakeRule::default(),
            existing_files: host.existing_files,
            owners: host.owner_rule,
            accounts: Accounts::of_host(pickbox_types::owner::AccountMapping::ByName),
            missing_accounts: Vec::new(),
            newest: host.newest,
        };
        let mut engine = Engine::open(options, index)?;
        engine.lifecycle.first_look.wait();
        if let Some(accounts) = &host.accounts {
            let accounts: Vec<_> = accounts.iter().map(|(name, id)| (name.as_str(), *id)).collect();
            engine.disk.owners.accounts = Accounts::fake(&accounts);
        }
        host.engine = Some(engine);
        host.invariants = InvariantCheck::default();
        host.asks.clear();
        host.ignored = Arc::default();
        host.wanted.clear();
        host.needs_state = false;
        host.proposed = None;
        let (origin, serial) = (host.id, Serial::new(1));
        let payload = Payload::Open { name };
        let open = Proposal { origin, incarnation, serial, holders: None, payload };
        self.append(Content::Proposal(open));
        self.leader(at, Some(NodeId::new(1)));
        Ok(())
    }

    /// Admits a host anew over the same folder, as a member with another number: what it had in
    /// its state directory is set aside.
    pub(super) fn readmit(&mut self, at: usize, way: Way) {
        self.kill(at);
        let home = self.hosts[at].home.path().join("state");
        set_aside(&StateDir::open(home).unwrap()).unwrap();
        let named = |entry: &Entry| match &entry.content {
            Content::Members(members) => Some(members.clone()),
            _ => None,
        };
        let mut members = self.log.iter().rev().find_map(named).unwrap();
        let former = self.hosts[at].id;
        let id = members.next_id;
        members.next_id = NodeId::new(id.get() + 1);
        for member in members.members.iter_mut().filter(|member| member.id == former) {
            member.id = id;
        }
        members.members.sort_by_key(|member| member.id);
        self.hosts[at].id = id;
        self.append(Content::Members(members));
        self.start(at);
        let giver = (0..self.hosts.len()).find(|giver| *giver != at && self.hosts[*giver].is_up());
        if let (Way::State, Some(giver)) = (way, giver) {
            self.need_state(at, giver);
        }
    }

    /// How many entries the log has.
    pub(super) fn log_len(&self) -> usize {
        self.log.len()
    }

    /// Tells an engine something of the watcher.
    pub(super) fn sight(&mut self, at: usize, sighting: Sighting) {
        self.give(at, Event::Sighting(sighting));
    }

    /// Ends an engine as a kill does: nothing is said or written any more. The database would bring all that was
    /// committed to its file when it is closed, so that gets back what it held before.
    pub(super) fn kill(&mut self, at: usize) {
        let index = self.hosts[at].state().join("index.redb");
        let held = std::fs::read(&index).unwrap();
        self.hosts[at].engine = None;
        std::fs::write(&index, held).unwrap();
    }

    /// Ends an engine without its last words, when only its database had time to close.
    pub(super) fn close(&mut self, at: usize) {
        self.hosts[at].engine = None;
    }

    /// Ends an engine in order.
    pub(super) fn stop(&mut self, at: usize) {
        self.hosts[at].engine.take().unwrap().stop().unwrap();
        // An abandoned index stays locked, since this process goes on. A copy is not.
        let [index, copy] = ["index.redb", "copy"].map(|name| self.hosts[at].state().join(name));
        std::fs::copy(&index, &copy).unwrap();
        std::fs::rename(copy, index).unwrap();
    }

    /// Makes a checkpoint now.
    pub(super) fn checkpoint(&mut self, at: usize) {
        let engine = self.hosts[at].engine();
        let job = engine.begin_checkpoint().unwrap().unwrap();
        crate::syncer::sync(&engine.disk.folder, &job).unwrap();
        engine.synced(&SyncDone { failed: None }).unwrap();
        self.drain(at);
    }

    /// Takes in what an engine said.
    fn drain(&mut self, at: usize) {
        if !self.hosts[at].engine().is_journal_written() {
            return;
        }
        let out: Vec<_> = self.hosts[at].engine().take_outgoing().collect();
        for outgoing in out {
            match outgoing {
                Outgoing::Log(Command::Propose(proposal)) => {
                    self.hosts[at].proposed = Some(proposal);
                }
                // A watcher remembers names, not how often it was asked for them.
                Outgoing::Watch(ask) if self.hosts[at].asks.contains(&ask) => {}
                Outgoing::Watch(ask) => self.hosts[at].asks.push(ask),
                Outgoing::Content(command) => self.content(at, command),
                Outgoing::Peer(to, bytes) => self.post(at, to, bytes),
                Outgoing::Log(Command::StateInstalled { at: reached, members, runs }) => {
                    self.hosts[at].next = usize::try_from(reached.index.get()).unwrap();
                    self.hosts[at].needs_state = false;
                    self.commands
                        .push((at, Command::StateInstalled { at: reached, members, runs }));
                }
                Outgoing::Log(command) => self.commands.push((at, command)),
                Outgoing::Sync(_) => {}
                Outgoing::NodeStatus { to, number, store } => {
                    self.post(at, to, encode_node_status(number, NodeStatus::of(&store), 0));
                }
            }
        }
    }

    fn post(&mut self, from: usize, to: NodeId, bytes: Vec<u8>) {
        let found = self.hosts.iter().position(|host| host.id == to);
        let Some(to) = found.filter(|at| self.hosts[*at].is_up()) else {
            return self.hosts[from].engine().peer_unreachable(to);
        };
        let letter = Letter { from, to, bytes };
        match &mut self.wire {
            Some(wire) => wire.push_back(letter),
            None => self.carry(letter),
        }
    }

    /// Hands a message to whom it is for.
    pub(super) fn carry(&mut self, letter: Letter) {
        let from = self.hosts[letter.from].id;
        self.give(letter.to, Event::Peer(from, letter.bytes));
    }

    /// Tells a host that the log of `leader` begins behind where `leader` is now.
    pub(super) fn need_state(&mut self, at: usize, leader: usize) {
        while self.deliver(leader) {}
        let (from, at_least) =
            (self.hosts[leader].id, self.hosts[leader].engine().index.position());
        self.hosts[at].needs_state = true;
        self.give(at, Event::Log(Delivery::NeedState { from, at_least }));
    }

    pub(super) fn give(&mut self, at: usize, event: Event) {
        if !self.hosts[at].is_up() {
            return;
        }
        match self.hosts[at].engine().event(event) {
            // The daemon starts over.
            Err(Fatal::FolderWentBack) => {
                self.kill(at);
                self.start(at);
            }
            other => other.unwrap(),
        }
        self.make_pass(at);
    }

    fn make_pass(&mut self, at: usize) {
        if self.hosts[at].is_up() {
            let now = self.hosts[at].now_ms;
            self.hosts[at].engine().set_time(now);
            self.hosts[at].engine().pass().unwrap();
            let Host { engine, invariants, .. } = &mut self.hosts[at];
            if let Err(broken) = invariants.after_turn(engine.as_ref().unwrap()) {
                panic!("node{}: {broken}\n{}", at + 1, self.hosts[at].engine().dump());
            }
            self.drain(at);
        }
    }

    fn content(&mut self, at: usize, command: ContentCommand) {
        self.told.push((at, command.clone()));
        match command {
            ContentCommand::Offer(_) if self.has_slow_offers => {}
            ContentCommand::Offer(OfferRequest { file: OfferedFile::Draft(name), .. })
                if !self.hosts[at].state().join("staging").join(name.to_string()).exists() =>
            {
                panic!("{name} is offered and not there")
            }
            ContentCommand::Offer(offer) => {
                let engine = self.hosts[at].engine();
                let read = match &offer.file {
                    OfferedFile::Live(path) | OfferedFile::Cut { path, copy: None } => {
                        let (parent, name) = path.split().unwrap();
                        let dir = engine.disk.folder.dir(&parent);
                        dir.and_then(|dir| dir.read_small(&name, offer.expect.size))
                    }
                    OfferedFile::Cut { copy: Some(CutCopy::Memory(file)), .. } => {
                        Ok((file.stat().unwrap(), file.read_up_to(1 << 24).ok()))
                    }
                    OfferedFile::Draft(name)
                    | OfferedFile::Staged(name)
                    | OfferedFile::Cut { copy: Some(CutCopy::Staged(name)), .. } => {
                        engine.disk.staging.read_small(name, offer.expect.size)
                    }
                };
                let same = |stat: &Stat| stat.same_to_ctime(&offer.expect);
                let Some(bytes) = read.ok().filter(|(stat, _)| same(stat)).and_then(|read| read.1)
                else {
                    return self.give(at, Event::Content(ContentEvent::Changed(offer.ticket)));
                };
                let (content, size) = (ContentId::of(&bytes), offer.expect.size);
                self.contents.insert(content, bytes);
                if let OfferedFile::Draft(name) = &offer.file {
                    let staging = &self.hosts[at].engine().disk.staging;
                    match staging.rename_no_replace(name, staging, &whole_name(content)) {
                        Err(FolderError::Exists(_)) => staging.unlink(name).unwrap(),
                        other => other.unwrap(),
                    }
                }
                let mut holders = offer.peers;
                holders.push(self.hosts[at].id);
                let (ticket, stat) = (offer.ticket, offer.expect);
                let held = ContentEvent::Held { ticket, content, size, stat, holders };
                self.give(at, Event::Content(held));
            }
            ContentCommand::Fetch { content, form, .. } => self.fetch(at, content, form),
            ContentCommand::VerifyCopies(index) => {
                self.give(at, Event::Content(ContentEvent::VerifiedCopies(index)));
            }
            _ => {}
        }
    }

    /// Brings what a host has on offer to the others.
    pub(super) fn finish_offers(&mut self, at: usize) {
        self.has_slow_offers = false;
        let offered = |(host, command): &(usize, ContentCommand)| match command {
            ContentCommand::Offer(offer) if *host == at => Some(offer.clone()),
            _ => None,
        };
        for offer in self.told.iter().filter_map(offered).collect::<Vec<_>>() {
            self.content(at, ContentCommand::Offer(offer));
        }
    }

    /// Brings a content to a host that wants it; the worker tries on while nobody has it.
    fn fetch(&mut self, at: usize, content: ContentId, form: FetchForm) {
        let bytes = match self.contents.get(&content) {
            Some(bytes) => Some(bytes.clone()),
            None if self.hide_contents => None,
            None => self.find_bytes(content),
        };
        let Some(bytes) = bytes.filter(|_| !self.loses_contents) else {
            return self.hosts[at].wanted.push((content, form));
        };
        if form == FetchForm::StagedOrBytes
            && u64::try_from(bytes.len()).unwrap() <= INLINE_BYTES_MAX
        {
            return self.give(at, Event::Content(ContentEvent::Bytes(content, bytes)));
        }
        let new = NewFile {
            bytes: &bytes,
            properties: Properties::OURS,
            xattrs: pickbox_types::xattr::Xattrs::NONE,
        };
        match self.hosts[at].engine().disk.staging.write_new(&whole_name(content), new) {
            Ok(_) | Err(FolderError::Exists(_)) => {}
            Err(error) => panic!("{error}"),
        }
        self.give(at, Event::Content(ContentEvent::Fetched(content)));
    }

    /// Forgets the contents that were offered.
    pub(super) fn lose_contents(&mut self) {
        self.contents.clear();
        self.hide_contents = true;
    }

    /// The bytes of a content wherever a host has them: folder, history, staging, quarantine.
    pub(super) fn find_bytes(&self, content: ContentId) -> Option<Vec<u8>> {
        fn search(dir: &Path, content: ContentId) -> Option<Vec<u8>> {
            // A racer may take away what was listed.
            for entry in std::fs::read_dir(dir).ok()?.flatten() {
                let path = entry.path();
                let Ok(meta) = path.symlink_metadata() else { continue };
                if meta.is_dir() {
                    if let Some(found) = search(&path, content) {
                        return Some(found);
                    }
                } else if meta.is_file() && entry.file_name() != "index.redb" {
                    let Ok(bytes) = std::fs::read(&path) else { continue };
                    if ContentId::of(&bytes) == content {
                        return Some(bytes);
                    }
                }
            }
            None
        }
        self.hosts.iter().find_map(|host| search(host.home.path(), content))
    }

    /// Moves the proposal of a host into the log.
    pub(super) fn commit(&mut self, at: usize) {
        if let Some(proposal) = self.hosts[at].proposed.take() {
            self.append(Content::Proposal((*proposal).clone()));
        }
    }

    /// Moves the proposal of a host into the log with a payload that nobody can read.
    pub(super) fn garble(&mut self, at: usize) {
        let Some(proposal) = self.hosts[at].proposed.take() else { return };
        let payload = Payload::Data(vec![0xff; 20]);
        self.append(Content::Proposal(Proposal { payload, ..(*proposal).clone() }));
    }

    /// Gives a host the next entry; false when it has all.
    pub(super) fn deliver(&mut self, at: usize) -> bool {
        let host = &mut self.hosts[at];
        let Some(entry) = self.log.get(host.next).cloned() else { return false };
        if host.needs_state || host.engine.as_mut().is_none_or(Engine::is_short_of_space) {
            return false;
        }
        host.next += 1;
        self.give(at, Event::Log(Delivery::Entries(vec![entry])));
        true
    }

    /// Applies all that a host has not got of the log, and tells in which order it would be placed.
    pub(super) fn backlog(&mut self, at: usize) -> Vec<RelPath> {
        let host = &mut self.hosts[at];
        let entries = self.log[host.next..].to_vec();
        host.next = self.log.len();
        let engine = host.engine();
        for entry in &entries {
            engine.apply_entry(entry).unwrap();
        }
        let ids = engine.inbound.unplaced.first(usize::MAX);
        ids.into_iter().map(|id| engine.index.path_of(id).unwrap().unwrap_or_default()).collect()
    }

    /// Has the watcher of a host walk its folder.
    pub(super) fn look(&mut self, at: usize) {
        self.rescan(at, &RelPath::root());
    }

    /// As [`Self::look`], in the way of a walk at the start: nothing is read before it is asked for.
    pub(super) fn walk(&mut self, at: usize) {
        self.walk_below(at, &RelPath::root(), Reads::Nothing);
    }

    /// What an engine asked of its watcher and has no answer to yet.
    pub(super) fn asked(&self, at: usize) -> &[WatchRequest] {
        &self.hosts[at].asks
    }

    /// What an engine asked of its watcher did not get there.
    pub(super) fn forget_ask(&mut self, at: usize, ask: &WatchRequest) {
        self.hosts[at].asks.retain(|other| other != ask);
    }

    fn rescan(&mut self, at: usize, top: &RelPath) {
        self.walk_below(at, top, Reads::All);
    }

    fn walk_below(&mut self, at: usize, top: &RelPath, reads: Reads) {
        let mut stack = vec![top.clone()];
        if self.is_looking(at) {
            self.give(at, Event::Sighting(Sighting::WalkStarted(top.clone())));
            if !top.is_root() {
                self.examine(at, top);
            }
        }
        while let Some(path) = stack.pop() {
            if !self.is_looking(at) {
                return;
            }
            let Ok(dir) = self.hosts[at].engine().disk.folder.dir(&path) else { continue };
            let ino = dir.stat_self().unwrap().ino;
            let mut names: Vec<Name> = dir.list().unwrap().map(|e| e.unwrap().name).collect();
            names.sort();
            // Rules first, as a watcher tells them.
            names.sort_by_key(|name| !is_ignore_file(name));
            let mut looks = Vec::new();
            for name in &names {
                match dir.stat(name) {
                    Ok(stat) if stat.kind != Kind::Directory && reads == Reads::Nothing => {
                        looks.push((name.clone(), stat));
                        continue;
                    }
                    Ok(stat)
                        if stat.kind == Kind::Directory
                            && self.hosts[at].ignored.by(&path.join(name), true).is_none() =>
                    {
                        stack.push(path.join(name));
                    }
                    _ => {}
                }
                self.examine(at, &path.join(name));
            }
            if !looks.is_empty() {
                let dir = path.clone();
                self.give(at, Event::Sighting(Sighting::Looked { dir, ino, looks }));
            }
            self.give(at, Event::Sighting(Sighting::Listed { dir: path, ino, names }));
        }
        let done = Sighting::WalkDone { top: top.clone(), complete: true };
        self.give(at, Event::Sighting(done));
        self.calm(at);
    }

    fn examine(&mut self, at: usize, path: &RelPath) {
        if let Some(look) = self.see(at, path) {
            self.tell(at, look);
        }
    }

    /// As [`Self::examine`], because the engine asked for it.
    fn examine_asked(&mut self, at: usize, path: &RelPath) {
        if let Some(Sighting::Saw(seen)) = self.see(at, path) {
            self.tell(at, Sighting::Saw(Observation { hint: Hint::ASKED, ..seen }));
        }
    }

    /// What the watcher of a host sees at a path now, not told yet.
    pub(super) fn see(&mut self, at: usize, path: &RelPath) -> Option<Sighting> {
        let (parent, name) = path.split()?;
        let engine = self.hosts[at].engine();
        let dir = engine.disk.folder.dir(&parent);
        let dir_ino = dir.as_ref().map_or(0, |dir| dir.stat_self().unwrap().ino);
        let seen = match dir {
            Err(_) => Seen::ParentGone,
            Ok(dir) => match dir.stat(&name) {
                Err(_) => Seen::Gone,
                Ok(stat) => match stat.kind {
                    Kind::Directory => Seen::Directory(stat),
                    Kind::Symlink => {
                        // Another kind of thing by now: a watcher looks again, with the next event.
                        let (stat, target) = dir.read_link(&name).ok()?;
                        Seen::Symlink { stat, target }
                    }
                    Kind::Special => Seen::Special(stat),
                    Kind::File if stat.size > INLINE_BYTES_MAX => Seen::Large(stat),
                    Kind::File => {
                        let (stat, data) = dir.read_small(&name, INLINE_BYTES_MAX).ok()?;
                        let data = data?;
                        let is_bare = dir.open_read(&name).ok()?.is_bare();
                        Seen::Small { stat, content: ContentId::of(&data), data, is_bare }
                    }
                },
            },
        };
        let (place, path, hint) = (Place::Folder, path.clone(), Hint::SCANNED);
        Some(Sighting::Saw(Observation { place, path, dir_ino, seen, hint }))
    }

    /// As [`Self::see`], of what was just moved there.
    pub(super) fn see_moved(&mut self, at: usize, path: &RelPath) -> Option<Sighting> {
        let sighting = self.see(at, path)?;
        let Sighting::Saw(seen) = sighting else { return Some(sighting) };
        Some(Sighting::Saw(Observation { hint: Hint::MOVED_HERE, ..seen }))
    }

    /// Tells a host what its watcher saw some time ago.
    pub(super) fn tell(&mut self, at: usize, look: Sighting) {
        self.give(at, Event::Sighting(look));
        self.calm(at);
    }

    /// The watcher of a host has told everything.
    pub(super) fn calm(&mut self, at: usize) {
        self.give(at, Event::Sighting(Sighting::DeletionsComplete));
    }

    /// Whether an engine takes sightings.
    fn is_looking(&mut self, at: usize) -> bool {
        let Some(engine) = self.hosts[at].engine.as_mut() else { return false };
        engine.is_live() && !engine.is_short_of_space()
    }

    /// Makes the looks that a host's engine asked for.
    pub(super) fn answer_asks(&mut self, at: usize) -> bool {
        if !self.is_looking(at) {
            return false;
        }
        let asks = std::mem::take(&mut self.hosts[at].asks);
        let any = !asks.is_empty();
        for ask in asks {
            match ask {
                WatchRequest::Examine(path) => self.examine_asked(at, &path),
                WatchRequest::Rescan(path) => self.rescan(at, &path),
                WatchRequest::Flush(id) | WatchRequest::FlushService(id, _) => {
                    self.look(at);
                    let (open_count, open) = (0, Vec::new());
                    let flushed = Flushed { id, open_count, open };
                    self.give(at, Event::Sighting(Sighting::Flushed(flushed)));
                }
                WatchRequest::Ignore(ignored) => self.hosts[at].ignored = ignored,
                WatchRequest::Rules(_)
                | WatchRequest::Focus(_)
                | WatchRequest::ReportOpenDatabases
                | WatchRequest::Services(_) => {}
            }
        }
        any
    }

    /// Lets time pass on a host.
    pub(super) fn pass(&mut self, at: usize, ms: u64) {
        self.hosts[at].now_ms += ms;
        self.make_pass(at);
    }

    /// Everything that can happen happens, until nothing does.
    pub(super) fn settle(&mut self) {
        for round in 0..200 {
            let mut any = false;
            for at in 0..self.hosts.len() {
                any |= self.hosts[at].proposed.is_some();
                self.commit(at);
                while self.deliver(at) {
                    any = true;
                }
                if self.hosts[at].is_up()
                    && self.hosts[at].engine().is_live()
                    && (!self.hosts[at].engine().has_scanned() || round % 50 == 49)
                {
                    // Whatever a user did, its event comes in the end.
                    self.look(at);
                }
                any |= self.answer_asks(at);
                let wanted = std::mem::take(&mut self.hosts[at].wanted);
                let up = self.hosts[at].is_up();
                for (content, form) in wanted.into_iter().filter(|_| up) {
                    self.fetch(at, content, form);
                }
                // A daemon does not sleep between the steps of a read.
                while self.hosts[at].is_up()
                    && (self.hosts[at].engine().has_readers_to_serve()
                        || self.hosts[at].engine().has_drafts_to_fill())
                {
                    self.pass(at, 1);
                    any = true;
                }
                self.pass(at, 1_000);
            }
            if !any && round > 3 {
                return;
            }
        }
        for host in &mut self.hosts {
            let known = host.engine().dump();
            println!("node{}: {known}", host.id);
        }
        panic!("does not settle");
    }

    /// As [`Self::settle`], but one host hears nothing: what it proposed commits behind its back.
    pub(super) fn settle_others(&mut self, deaf: usize) {
        self.commit(deaf);
        for _ in 0..20 {
            for at in (0..self.hosts.len()).filter(|at| *at != deaf) {
                self.commit(at);
                while self.deliver(at) {}
                self.answer_asks(at);
                self.pass(at, 1_000);
            }
        }
    }

    /// Looks at every folder and settles, until the folders do not change any more.
    pub(super) fn converge(&mut self) {
        for _ in 0..10 {
            let before: Vec<_> = self.hosts.iter().map(Host::tree).collect();
            for at in 0..self.hosts.len() {
                if self.hosts[at].is_up() {
                    self.look(at);
                }
            }
            self.settle();
            let after: Vec<_> = self.hosts.iter().map(Host::tree).collect();
            if before == after {
                return;
            }
        }
        panic!("the folders go on changing");
    }

    /// All folders equal, all digests equal, nothing pending.
    pub(super) fn assert_same(&mut self) {
        let first = self.hosts[0].tree();
        let status = self.hosts[0].engine().store_status().unwrap();
        for host in &mut self.hosts {
            if host.tree() != first {
                let rows = host.engine().dump();
                assert_eq!(host.tree(), first, "node{} differs from node1; rows {rows}", host.id);
            }
            let own = host.engine().store_status().unwrap();
            assert_eq!(own.digest, status.digest);
            if own.undecided + own.unplaced > 0 {
                let known = host.engine().dump();
                panic!("node{} has something to do: {known}", host.id);
            }
            let engine = host.engine();
            assert_eq!(engine.check_nothing_is_forgotten().err(), None);
            let waited_for =
                engine.pending.ids().find(|id| engine.flush_rule(*id) == FlushRule::Waits);
            assert_eq!(waited_for, None, "a flush waits for ever");
        }
        assert_eq!(usize::try_from(status.records).unwrap(), first.len(), "{first:?}");
    }

    /// Tells an engine who leads.
    pub(super) fn leader(&mut self, at: usize, leader: Option<NodeId>) {
        let change = RoleChange { role: Role::Follower, term: Term::new(1), leader };
        self.give(at, Event::Log(Delivery::Role(change)));
    }

    /// Asks an engine, and lets nothing else happen.
    pub(super) fn ask_only(
        &mut self,
        at: usize,
        query: Query,
    ) -> std::sync::mpsc::Receiver<Answer> {
        let (send, receive) = std::sync::mpsc::channel();
        let reply = Box::new(move |answer| send.send(answer).unwrap());
        let freshness = Freshness::Local;
        self.give(at, Event::Request(Request { query, freshness, reply }));
        receive
    }

    /// Asks an engine and runs the fleet until it answers.
    pub(super) fn ask(&mut self, at: usize, query: Query) -> Answer {
        let receive = self.ask_only(at, query);
        self.settle();
        receive.try_recv().expect("an answer")
    }
}

impl Engine {
    /// Whether a large file is on its way to others.
    pub(super) fn offers_anything(&self) -> bool {
        self.pending.has_offers()
    }
}
