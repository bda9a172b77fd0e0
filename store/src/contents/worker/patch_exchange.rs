//! Gets versions into the store of [patches](crate::patches), and out of it for peers and for the engine.
//!
//! The patch of an offer is accepted as soon as its former version is here. For any version that is lacking, the host
//! *catches up*: it tells a peer what it has of the file, and fetches the patch that the peer makes from that. A round of
//! this is never given up for a later version, since the next round then has less to bring.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pickbox_fs::{Dir, File, Folder, FolderError};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};

use super::patch_inquiry::{Inquiry, InquiryStep};
use super::patch_jobs::{JobDone, Length, PatchJobs};
use crate::background::DeferredJobs;
use crate::contents::file_hash::hash_file;
use crate::contents::live_file::LiveFile;
use crate::contents::machine::{Done, Machine, PullFailure, PullKey};
use crate::contents::message::Message;
use crate::contents::staging::staged_name;
use crate::contents::{ContentCommand, ContentEvent, FetchForm};
use crate::patches::{Header, OpenVersion, PatchError, PatchStore, Scratch, Summary};

/// A patch for a peer is kept for so long after its last use.
const MADE_KEPT: Duration = Duration::from_mins(1);
/// With so many long jobs waiting, peers have to ask elsewhere.
const WAITING_MAX: usize = 256;
/// The paths whose newest version is remembered.
const PATHS_MAX: usize = 4_096;

/// What the exchange has to know of the protocol that moves the bytes.
pub trait PatchTransfers {
    /// The path of the offer that is being pulled. `None` once the pull has ended.
    fn pulled_path(&self, key: PullKey) -> Option<&RelPath>;
    /// The form in which a content is wanted, while it is being looked for on this host.
    fn local_form(&self, content: ContentId) -> Option<FetchForm>;
    /// Whether a content counts as being in staging.
    fn is_staged(&self, content: ContentId) -> bool;
}

impl PatchTransfers for Machine {
    fn pulled_path(&self, key: PullKey) -> Option<&RelPath> {
        Self::pulled_path(self, key)
    }

    fn local_form(&self, content: ContentId) -> Option<FetchForm> {
        Self::local_form(self, content)
    }

    fn is_staged(&self, content: ContentId) -> bool {
        Self::is_staged(self, content)
    }
}

/// What the worker has to do for the exchange.
#[derive(Debug)]
pub enum PatchEffect {
    /// Give this result to the protocol.
    Done(Done),
    /// Give this command to the protocol.
    Command(ContentCommand),
    /// Tell the engine.
    Notify(ContentEvent),
    /// Send a message, with the bytes that follow it.
    Send(NodeId, Message, Vec<u8>),
    /// The store cannot get this version, so look for a whole file.
    LookElsewhere(ContentId, u64),
    /// The disk lacks room for about so many bytes.
    MakeRoom(u64),
}

/// The patch of a peer's offer.
#[derive(Debug)]
struct Arrival {
    version: ContentId,
    /// Once it is whole.
    whole: Option<WholePatch>,
}

#[derive(Debug)]
struct WholePatch {
    header: Header,
    /// Its own hash and size.
    content: (ContentId, u64),
    /// `None` while it is being accepted.
    file: Option<Scratch>,
}

/// A version that the engine wants.
#[derive(Debug)]
struct Wish {
    size: u64,
    is_being_written: bool,
}

#[derive(Debug)]
struct CatchUp {
    path: Option<RelPath>,
    size: u64,
    /// Keeps the basis.
    opened: Option<OpenVersion>,
    summary: Summary,
    inquiry: Inquiry,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// A job is under way.
    Working,
    /// The peers are being asked for a patch.
    Asking,
    /// This patch.
    Fetching(ContentId),
}

/// What is known of the file for which a version is wanted.
#[derive(Clone, Debug, Default)]
struct Hint {
    path: Option<RelPath>,
    basis: Option<ContentId>,
    /// The peer whose offer builds on the wanted version.
    source: Option<NodeId>,
}

/// See the module.
#[derive(Debug)]
pub struct PatchExchange {
    store: Arc<PatchStore>,
    folder: Arc<Folder>,
    staging: Arc<Dir>,
    pub(super) jobs: PatchJobs,
    arrivals: BTreeMap<PullKey, Arrival>,
    /// The versions for which this host has answered `Have`, by the hash of their patches.
    confirmed: BTreeMap<ContentId, OpenVersion>,
    wishes: BTreeMap<ContentId, Wish>,
    hints: BTreeMap<ContentId, Hint>,
    newest: BTreeMap<RelPath, ContentId>,
    catch_ups: BTreeMap<ContentId, CatchUp>,
    /// The patches for peers, with the time of their last use.
    made: BTreeMap<ContentId, (File, Duration)>,
    /// Whether all patches are being read, and what the last such check has found.
    pub(super) is_checking: bool,
    pub(super) checked_bytes: u64,
    pub(super) found_damaged: Vec<ContentId>,
    effects: Vec<PatchEffect>,
}

fn failure(error: PatchError) -> PullFailure {
    if error.is_no_space() { PullFailure::NoSpace } else { PullFailure::Disk }
}

impl PatchExchange {
    /// An exchange with nothing under way.
    #[must_use]
    pub fn new(store: Arc<PatchStore>, folder: Arc<Folder>, staging: Arc<Dir>) -> Self {
        Self {
            store,
            folder,
            staging,
            jobs: PatchJobs::default(),
            arrivals: BTreeMap::new(),
            confirmed: BTreeMap::new(),
            wishes: BTreeMap::new(),
            hints: BTreeMap::new(),
            newest: BTreeMap::new(),
            catch_ups: BTreeMap::new(),
            made: BTreeMap::new(),
            is_checking: false,
            checked_bytes: 0,
            found_damaged: Vec::new(),
            effects: Vec::new(),
        }
    }

    /// Leaves its jobs to a simulation, in place of threads.
    pub fn defer_jobs(&mut self, jobs: DeferredJobs) {
        self.jobs.deferred = Some(jobs);
    }

    /// Takes all steps that are possible now. `peers` are the connected ones.
    pub fn advance(
        &mut self,
        transfers: &impl PatchTransfers,
        peers: &[NodeId],
        now: Duration,
    ) -> Vec<PatchEffect> {
        self.arrivals.retain(|key, _| transfers.pulled_path(*key).is_some());
        self.wishes
            .retain(|version, it| it.is_being_written || transfers.local_form(*version).is_some());
        while let Some(done) = self.jobs.next_result() {
            self.take_result(done, transfers, now);
        }
        for key in self.arrivals.keys().copied().collect::<Vec<_>>() {
            self.advance_arrival(key, transfers);
        }
        for version in self.wishes.keys().copied().collect::<Vec<_>>() {
            self.advance_wish(version, transfers);
        }
        for version in self.catch_ups.keys().copied().collect::<Vec<_>>() {
            self.advance_catch_up(version, peers, now);
        }
        std::mem::take(&mut self.effects)
    }

    /// When [`Self::advance`] has to be called, even if nothing happens.
    pub(super) fn deadline(&self) -> Option<Duration> {
        let asking = self.catch_ups.values().filter(|round| round.stage == Stage::Asking);
        asking.filter_map(|round| round.inquiry.deadline()).min()
    }

    /// Lets go of what is no longer needed, and begins the repair of damaged patches.
    pub fn keep_up(&mut self, transfers: &impl PatchTransfers, now: Duration) {
        self.confirmed.retain(|patch, _| transfers.is_staged(*patch));
        self.hints.retain(|version, _| self.wishes.contains_key(version));
        self.made.retain(|_, (_, used)| now < *used + MADE_KEPT);
        if self.catch_ups.is_empty() {
            self.repair();
        }
    }

    fn repair(&mut self) {
        for (version, basis) in self.store.damaged() {
            self.catch_up(version, 0, Hint { basis, ..Hint::default() });
        }
    }

    /// Reads all patches, unless that is under way.
    pub(super) fn check(&mut self) {
        let (store, versions) = (self.store.clone(), self.store.versions());
        if !self.is_checking && !versions.is_empty() {
            self.is_checking = true;
            self.jobs.add(Length::Long, move || {
                let bytes = versions.into_iter().filter_map(|it| store.check(it).ok()).sum();
                store.check_trees();
                JobDone::Checked(bytes)
            });
        }
    }

    /// The engine wants a version for the file at this path, which has the content `basis` here.
    pub fn hint(&mut self, version: ContentId, path: RelPath, basis: Option<ContentId>) {
        self.hints.insert(version, Hint { path: Some(path), basis, source: None });
    }

    /// The engine wants a version that is named by a tree.
    pub fn wish(&mut self, version: ContentId, size: u64) {
        self.wishes.entry(version).or_insert(Wish { size, is_being_written: false });
    }

    /// Takes up a message if it is about patches.
    pub fn take_message(&mut self, from: NodeId, message: &Message, payload: &[u8]) {
        match *message {
            Message::Patch { id, version } => {
                let key = PullKey::Offer { origin: from, id };
                self.arrivals.entry(key).or_insert(Arrival { version, whole: None });
            }
            Message::GetPatch { basis, version } => {
                self.make(from, Summary { basis, sums: payload.to_vec() }, version);
            }
            Message::PatchIs { version, patch } => {
                let Some(catch_up) = self.catch_ups.get_mut(&version) else { return };
                if catch_up.stage != Stage::Asking {
                    // Another peer was quicker. If its patch fails, this one is asked again.
                    return catch_up.inquiry.withdraw(from);
                }
                if !catch_up.inquiry.answered(from) {
                    return;
                }
                if let Some((content, _)) = patch {
                    catch_up.stage = Stage::Fetching(content);
                }
                let form = FetchForm::Staged;
                let fetch = patch.map(|(content, size)| ContentCommand::Fetch {
                    content,
                    size,
                    from: vec![from],
                    form,
                });
                self.effects.extend(fetch.map(PatchEffect::Command));
            }
            _ => {}
        }
    }

    /// Requests to a peer may be lost.
    pub fn reconnected(&mut self, peer: NodeId) {
        for catch_up in self.catch_ups.values_mut() {
            catch_up.inquiry.withdraw(peer);
        }
    }

    /// The path for whose file a patch is being fetched.
    pub(super) fn path_of(&self, patch: ContentId) -> Option<&RelPath> {
        self.catch_ups.values().find(|it| it.stage == Stage::Fetching(patch))?.path.as_ref()
    }

    /// Takes an event for the engine if it is about a patch that this host has asked for. Returns whether it is.
    pub fn take_event(&mut self, event: &ContentEvent) -> bool {
        let (ContentEvent::Fetched(patch) | ContentEvent::FetchFailed { content: patch, .. }) =
            *event
        else {
            return false;
        };
        let mut all = self.catch_ups.iter_mut();
        let Some((&version, catch_up)) = all.find(|(_, it)| it.stage == Stage::Fetching(patch))
        else {
            return false;
        };
        let (store, file) = (self.store.clone(), self.store.scratch(&self.staging));
        let is_here = matches!(event, ContentEvent::Fetched(_))
            && staged_name(patch)
                .is_some_and(|it| file.dir.rename_no_replace(&it, &file.dir, &file.name).is_ok());
        catch_up.stage = if is_here { Stage::Working } else { Stage::Asking };
        if is_here {
            self.jobs.add(Length::Long, move || {
                JobDone::CaughtUp(version, store.accept(&file.dir, &file.name, version))
            });
        }
        self.effects.push(PatchEffect::Command(ContentCommand::Release(patch)));
        true
    }

    /// Whether a pull is of a patch.
    pub(super) fn expects(&self, key: PullKey) -> bool {
        self.arrivals.contains_key(&key)
    }

    /// Such a pull has all bytes, in this file of staging.
    pub fn arrived(&mut self, key: PullKey, name: &Name, content: (ContentId, u64)) -> Done {
        let file = self.store.scratch(&self.staging);
        let header = self
            .staging
            .rename_no_replace(name, &file.dir, &file.name)
            .and_then(|()| file.dir.open_read(&file.name));
        let header = header.map_err(PatchError::from).and_then(|it| Header::read(&it));
        let (Ok(header), Some(arrival)) = (header, self.arrivals.get_mut(&key)) else {
            drop(self.staging.unlink(name));
            return Done::PullFailed { pull: key, reason: PullFailure::Disk };
        };
        arrival.whole = Some(WholePatch { header, content, file: Some(file) });
        Done::Arrived(key)
    }

    /// A patch that was made for a peer.
    #[must_use]
    pub fn open_made(&self, patch: ContentId) -> Option<File> {
        self.made.get(&patch)?.0.duplicate().ok()
    }

    /// A peer reads such a patch.
    pub(super) fn use_made(&mut self, patch: ContentId, now: Duration) {
        self.made.entry(patch).and_modify(|it| it.1 = now);
    }

    fn make(&mut self, peer: NodeId, summary: Summary, version: ContentId) {
        let Some(opened) =
            self.store.open_version(version).filter(|_| self.jobs.waiting_long() < WAITING_MAX)
        else {
            return self.effects.push(PatchEffect::Send(
                peer,
                Message::PatchIs { version, patch: None },
                Vec::new(),
            ));
        };
        let (store, scratch) = (self.store.clone(), self.store.scratch(&self.staging));
        let make = move || {
            let file = scratch.create()?;
            store.write_patch(&scratch.dir, &file, &summary, opened.version)?;
            let (hash, size) = hash_file(&file)?;
            Ok((file, hash.into_id(), size))
        };
        self.jobs.add(Length::Long, move || JobDone::Made(peer, version, make()));
    }

    fn is_arriving(&self, version: ContentId) -> bool {
        self.arrivals.values().any(|it| it.version == version)
    }

    fn advance_arrival(&mut self, key: PullKey, transfers: &impl PatchTransfers) {
        let Some(Arrival { version, whole: Some(WholePatch { header, file, .. }) }) =
            self.arrivals.get_mut(&key)
        else {
            return;
        };
        let (version, header, store) = (*version, *header, self.store.clone());
        let lacking = header.former.filter(|it| !store.has(*it) && !store.has(version));
        match lacking {
            None => {
                let Some(file) = file.take() else { return };
                self.jobs.add(Length::Short, move || {
                    JobDone::Accepted(key, store.accept(&file.dir, &file.name, version))
                });
            }
            // It is on its way, unless the two wait for each other: a file can return to its former bytes.
            Some(former) if self.arrivals.range(..key).any(|(_, it)| it.version == former) => {}
            Some(former) => {
                let source = match key {
                    PullKey::Offer { origin, .. } => Some(origin),
                    PullKey::Content(_) | PullKey::Own(_) => None,
                };
                let hint = Hint { path: transfers.pulled_path(key).cloned(), basis: None, source };
                self.catch_up(former, header.size, hint);
            }
        }
    }

    fn advance_wish(&mut self, version: ContentId, transfers: &impl PatchTransfers) {
        let (opened, is_arriving) = (self.store.open_version(version), self.is_arriving(version));
        let Some(wish) = self.wishes.get_mut(&version).filter(|it| !it.is_being_written) else {
            return;
        };
        match opened {
            Some(_) if transfers.local_form(version) == Some(FetchForm::StagedOrPatches) => {
                self.wishes.remove(&version);
                self.effects.push(PatchEffect::Done(Done::Passed(version)));
                self.effects.push(PatchEffect::Notify(ContentEvent::Patchable(version)));
            }
            Some(opened) => {
                wish.is_being_written = true;
                let (store, scratch) = (self.store.clone(), self.store.scratch(&self.staging));
                let write = move || {
                    store.write_version(&scratch.dir, &scratch.create()?, None, opened.version)?;
                    Ok(scratch)
                };
                self.jobs.add(Length::Long, move || JobDone::Written(version, write()));
            }
            None if is_arriving => {}
            None => {
                let (size, hint) = (wish.size, self.hints.get(&version).cloned());
                self.catch_up(version, size, hint.unwrap_or_default());
            }
        }
    }

    /// Begins to catch up with a version of about this size, unless a round for its file is under way.
    fn catch_up(&mut self, version: ContentId, size: u64, hint: Hint) {
        let Hint { path, basis, source } = hint;
        let is_in_the_way = |round: &CatchUp| {
            // A round that the source could not serve may be waiting for a peer that hangs.
            let is_stuck = round.stage == Stage::Asking
                && source.is_some_and(|peer| round.inquiry.is_done_with(peer));
            path.is_some() && round.path == path && !is_stuck
        };
        if self.catch_ups.contains_key(&version) || self.catch_ups.values().any(is_in_the_way) {
            return;
        }
        let newest = path.as_ref().and_then(|it| self.newest.get(it)).copied();
        let known = newest.into_iter().chain(basis).find_map(|it| self.store.open_version(it));
        let (store, folder, own) = (self.store.clone(), self.folder.clone(), path.clone());
        let import = move |store: &PatchStore| {
            let live = LiveFile::open_any(&folder, &own?).ok()?;
            store.import(live.file(), live.size()).ok()
        };
        self.jobs.add(Length::Long, move || {
            let opened = known.or_else(|| import(&store));
            let summary =
                opened.as_ref().and_then(|it| store.summary(it.version, version, size).ok());
            JobDone::Summed(version, opened, summary.unwrap_or_default())
        });
        let summary = Summary::default();
        let inquiry = Inquiry::new(size, source);
        self.catch_ups.insert(
            version,
            CatchUp { path, size, opened: None, summary, inquiry, stage: Stage::Working },
        );
    }

    fn advance_catch_up(&mut self, version: ContentId, peers: &[NodeId], now: Duration) {
        let Some(catch_up) = self.catch_ups.get_mut(&version) else { return };
        if catch_up.stage != Stage::Asking {
            return;
        }
        if self.store.has(version) {
            return self.end_catch_up(version, Ok(()));
        }
        let peer = match catch_up.inquiry.next_step(peers, now) {
            InquiryStep::Ask(peer) => peer,
            InquiryStep::Wait => return,
            InquiryStep::GiveUp => return self.end_catch_up(version, Err(PatchError::Lacking)),
        };
        let Summary { basis, sums } = catch_up.summary.clone();
        self.effects.push(PatchEffect::Send(peer, Message::GetPatch { basis, version }, sums));
    }

    fn end_catch_up(&mut self, version: ContentId, result: Result<(), PatchError>) {
        let Some(CatchUp { path, size, .. }) = self.catch_ups.remove(&version) else { return };
        let Err(error) = result else { return self.note_newest(path, version) };
        log::debug!("event=no_patch version={version} error=\"{error}\"");
        self.effects.extend(error.is_no_space().then_some(PatchEffect::MakeRoom(size)));
        let waits =
            |it: &Arrival| it.whole.as_ref().is_some_and(|it| it.header.former == Some(version));
        for (pull, _) in self.arrivals.extract_if(.., |_, it| waits(it)) {
            self.effects.push(PatchEffect::Done(Done::PullFailed { pull, reason: failure(error) }));
        }
        if let Some(Wish { size, .. }) = self.wishes.remove(&version) {
            self.effects.push(PatchEffect::LookElsewhere(version, size));
        }
    }

    fn note_newest(&mut self, path: Option<RelPath>, version: ContentId) {
        if self.newest.len() >= PATHS_MAX {
            self.newest.clear();
        }
        self.newest.extend(path.map(|path| (path, version)));
    }

    fn take_result(&mut self, done: JobDone, transfers: &impl PatchTransfers, now: Duration) {
        match done {
            JobDone::Accepted(pull, result) => {
                let Some(WholePatch { content: (content, size), .. }) =
                    self.arrivals.remove(&pull).and_then(|it| it.whole)
                else {
                    return;
                };
                let done = match result {
                    Ok(opened) => {
                        self.note_newest(transfers.pulled_path(pull).cloned(), opened.version);
                        self.confirmed.insert(content, opened);
                        Done::Stored { pull, content, size }
                    }
                    Err(error) => Done::PullFailed { pull, reason: failure(error) },
                };
                self.effects.push(PatchEffect::Done(done));
            }
            JobDone::Summed(version, opened, summary) => {
                if let Some(catch_up) = self.catch_ups.get_mut(&version) {
                    (catch_up.opened, catch_up.summary, catch_up.stage) =
                        (opened, summary, Stage::Asking);
                }
            }
            JobDone::CaughtUp(version, Err(PatchError::Damaged)) => {
                self.catch_ups.entry(version).and_modify(|it| it.stage = Stage::Asking);
            }
            JobDone::CaughtUp(version, result) => {
                let is_sound = result.is_ok();
                self.end_catch_up(version, result.map(drop));
                // The next patch of its chain may be damaged too.
                if is_sound && self.catch_ups.is_empty() {
                    self.repair();
                }
            }
            JobDone::Made(peer, version, result) => {
                let patch = result.ok().map(|(file, content, size)| {
                    self.made.insert(content, (file, now));
                    (content, size)
                });
                self.effects.push(PatchEffect::Send(
                    peer,
                    Message::PatchIs { version, patch },
                    Vec::new(),
                ));
            }
            JobDone::Written(version, result) => self.written(version, result, transfers),
            JobDone::Checked(bytes) => {
                (self.is_checking, self.checked_bytes) = (false, bytes);
                self.found_damaged = self.store.damaged().into_iter().map(|(it, _)| it).collect();
                self.repair();
            }
        }
    }

    /// Gives a version that was written as a whole file its name in staging.
    fn written(
        &mut self,
        version: ContentId,
        result: Result<Scratch, PatchError>,
        transfers: &impl PatchTransfers,
    ) {
        let wish = self.wishes.remove(&version).filter(|_| transfers.local_form(version).is_some());
        let (Some(Wish { size, .. }), Some(name)) = (wish, staged_name(version)) else { return };
        let named = result.and_then(|file| {
            match file.dir.rename_no_replace(&file.name, &file.dir, &name) {
                Ok(()) | Err(FolderError::Exists(_)) => Ok(()),
                Err(error) => Err(error.into()),
            }
        });
        let pull = PullKey::Content(version);
        match named {
            Ok(()) => {
                self.effects.push(PatchEffect::Done(Done::Stored { pull, content: version, size }));
            }
            // The store has noted the damage, so a peer is asked next.
            Err(PatchError::Damaged | PatchError::Lacking) => self.wish(version, size),
            Err(error) => {
                self.effects.extend(error.is_no_space().then_some(PatchEffect::MakeRoom(size)));
                self.effects
                    .push(PatchEffect::Done(Done::PullFailed { pull, reason: failure(error) }));
            }
        }
    }
}
