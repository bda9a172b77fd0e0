//! Carries patches between the hosts, and ends the background jobs on them at moments that the seed chooses. The stores and
//! the [exchange](super::patch_link) are real, so each of their calls can fail or be a daemon's last.
//!
//! Unlike other contents, a patched version is only where a host has stored it.

use std::sync::Arc;

use pickbox_raft_core::ids::NodeId;
use pickbox_store::contents::message::OfferId;
use pickbox_store::contents::{ContentEvent, Reading};
use pickbox_store::engine::Event;
use pickbox_store::patches::{PatchError, PatchStore};
use pickbox_types::content_id::ContentId;

use super::Host;
use super::patch_link::{Errand, OfferedPatch, PatchLink, Peers};
use crate::folder_sim::disk::plain;
use crate::folder_sim::world::World;

const ACCEPTED: &str = "patches: one is accepted";
const CAUGHT_UP: &str = "patches: a host catches up";
const WHOLE: &str = "patches: a version is written whole";
const JOB_WAITS: &str = "patches: a job takes its time";
const OVERTAKEN: &str = "patches: a job ends before an earlier one";
pub(in crate::folder_sim) const KINDS: &[&str] =
    &[ACCEPTED, CAUGHT_UP, WHOLE, JOB_WAITS, OVERTAKEN];

impl Host {
    /// Its patches, while its daemon lives.
    fn patches(&self) -> Option<Arc<PatchStore>> {
        let up = self.up.as_ref().filter(|up| up.life == self.fs.life())?;
        Some(up.history.patches().clone())
    }

    /// Its exchange, while its daemon lives.
    fn link(&mut self) -> Option<&mut PatchLink> {
        let life = self.fs.life();
        self.up.as_mut().filter(|up| up.life == life).map(|up| &mut up.patch_link)
    }

    /// No kill, power cut or full disk has left a damaged patch.
    pub(in crate::folder_sim) fn check_patches(&self) -> Result<(), String> {
        let Some(store) = self.patches() else { return Ok(()) };
        match store.versions().into_iter().find(|it| store.check(*it) == Err(PatchError::Damaged)) {
            Some(version) => Err(format!("host {} has a damaged patch to {version}", self.at)),
            None => Ok(()),
        }
    }

    /// The SHA-256 of each version that it has as patches.
    pub(in crate::folder_sim) fn patched_contents(&self) -> Vec<ContentId> {
        let Some(store) = self.patches() else { return Vec::new() };
        store.versions().into_iter().filter(|it| store.has(*it)).map(plain).collect()
    }
}

impl World {
    /// The other hosts that one can reach, by their positions.
    pub(in crate::folder_sim) fn reachable_from(&self, at: usize) -> Vec<usize> {
        let is_there = |host: &Host| !host.is_cut_off && host.patches().is_some();
        let others = self.hosts.iter().filter(|host| host.at != at && is_there(host));
        others.filter(|_| is_there(&self.hosts[at])).map(|host| host.at).collect()
    }

    /// Lets the exchange of a host take all steps that it can. Returns whether a version has come.
    fn advance_exchange(&mut self, at: usize) -> Result<bool, String> {
        let reachable = self.reachable_from(at).into_iter().map(|peer| &self.hosts[peer]);
        let peers: Peers = reachable.map(|host| (host.id, host.incarnation())).collect();
        let Some(link) = self.hosts[at].link() else { return Ok(false) };
        let come = link.advance(peers, self.now_us);
        let has_come = !come.is_empty();
        for (version, event) in come {
            if self.hosts[at].is_down() {
                break;
            }
            if matches!(event, ContentEvent::Fetched(_)) {
                self.report.tally.note(WHOLE);
            }
            if let Some(up) = &mut self.hosts[at].up {
                up.worker.wanted.retain(|(wanted, _)| *wanted != version);
            }
            self.hosts[at].give(self.now_us, Event::Content(event))?;
        }
        Ok(has_come)
    }

    /// May end one of the jobs that a host's engine or exchange has begun. Returns whether anything happened.
    pub(in crate::folder_sim) fn end_job(&mut self, at: usize) -> Result<bool, String> {
        let has_come = self.advance_exchange(at)?;
        if self.hosts[at].is_down() {
            return Ok(false);
        }
        let jobs = self.hosts[at].up.as_ref().map(|up| up.engine.deferred_jobs().clone());
        let Some(jobs) = jobs.filter(|jobs| jobs.count() > 0) else { return Ok(has_come) };
        if self.random.per_mille(250) {
            self.report.tally.note(JOB_WAITS);
            return Ok(has_come);
        }
        let positions: Vec<_> = (0..jobs.count()).collect();
        let position = self.random.pick(&positions).unwrap_or(0);
        if position > 0 {
            self.report.tally.note(OVERTAKEN);
        }
        jobs.run(position);
        // The watcher or the log may come before the engine has heard of the result.
        if !self.hosts[at].is_down() && self.random.per_mille(700) {
            self.hosts[at].turn(self.now_us)?;
        }
        Ok(true)
    }

    /// If the next offer of a host is a patch: whether it has got further. Some peers miss it, as far as a majority remains.
    pub(in crate::folder_sim) fn offer_patch(&mut self, at: usize) -> Result<Option<bool>, String> {
        let writer = &self.hosts[at];
        let Some(offer) = writer.up.as_ref().and_then(|up| up.worker.offers.front().cloned())
        else {
            return Ok(None);
        };
        let Reading::Patch(version) = offer.reading else { return Ok(None) };
        let (Ok((stat, Some(bytes))), Some(place)) =
            (writer.read_offered(&offer), offer.file.path())
        else {
            return Ok(None);
        };
        let id = OfferId { incarnation: writer.incarnation(), ticket: offer.ticket };
        let patch = OfferedPatch { origin: writer.id, id, path: place.clone(), version, bytes };

        let mut holders: Vec<NodeId> = vec![writer.id];
        let mut lacking = Vec::new();
        for peer in self.reachable_from(at) {
            let host = &mut self.hosts[peer];
            let (node, has_room) = (host.id, !host.is_full());
            match host.link().filter(|_| offer.peers.contains(&node)) {
                Some(link) if link.has_stored(patch.key()) => holders.push(node),
                // A full disk gets one attempt, or the hosts would never come to rest.
                Some(link) if link.wants(patch.key(), if has_room { self.now_us } else { 0 }) => {
                    lacking.push(peer);
                }
                _ => {}
            }
        }
        let is_held = offer.quorum.satisfied(|id| holders.contains(&id));
        if !is_held {
            let mut receivers = lacking.clone();
            if lacking.len() > 1 && self.random.per_mille(300) {
                receivers = self.random.pick(&lacking).into_iter().collect();
            }
            for peer in &receivers {
                if let Some(link) = self.hosts[*peer].link() {
                    link.receive(&patch, self.now_us);
                }
            }
            if let Some(up) = &mut self.hosts[at].up {
                up.worker.offers.rotate_left(1);
            }
            return Ok(Some(!receivers.is_empty()));
        }
        let Some(up) = &mut self.hosts[at].up else { return Ok(Some(false)) };
        up.worker.offers.pop_front();
        self.report.tally.note(ACCEPTED);
        let content = ContentId::of(&patch.bytes);
        let held =
            ContentEvent::Held { ticket: offer.ticket, content, size: stat.size, stat, holders };
        up.worker.note_held(offer, &held);
        self.offered.insert(plain(version));
        self.hosts[at].give(self.now_us, Event::Content(held)).map(|()| Some(true))
    }

    /// Does one errand of a host's exchange, or repeats a fetch that can succeed now. Returns whether there was one.
    pub(in crate::folder_sim) fn fetch_patched(&mut self, at: usize) -> Result<bool, String> {
        let has_repeated = self.repeat_wishes(at);
        let has_come = self.advance_exchange(at)?;
        let Some((node, errand)) = self.hosts[at].link().and_then(PatchLink::next_errand) else {
            return Ok(has_repeated || has_come);
        };
        let from = self.hosts[at].id;
        let is_reachable = self.reachable_from(at).iter().any(|peer| self.hosts[*peer].id == node);
        let peer = self.hosts.iter_mut().find(|host| host.id == node).and_then(Host::link);
        match errand {
            Errand::Send(message, payload) => match peer {
                Some(peer) if is_reachable => peer.take_message(from, &message, &payload),
                Some(peer) => peer.lose(from),
                None => {}
            },
            Errand::Fetch(patch) => {
                let bytes = peer.filter(|_| is_reachable).and_then(|peer| peer.made(patch));
                if bytes.is_some() {
                    self.report.tally.note(CAUGHT_UP);
                }
                if let Some(link) = self.hosts[at].link() {
                    link.fetched(patch, bytes.as_deref());
                }
            }
        }
        if !is_reachable && let Some(link) = self.hosts[at].link() {
            link.lose(node);
        }
        Ok(true)
    }

    /// A daemon repeats a failed fetch for ever. Here that is left out while it must fail, so that the hosts come to rest.
    fn repeat_wishes(&mut self, at: usize) -> bool {
        let sources = self.reachable_from(at).into_iter().chain([at]);
        let stores: Vec<_> = sources.filter_map(|host| self.hosts[host].patches()).collect();
        let has_room = !self.hosts[at].is_full();
        let Some(link) = self.hosts[at].link().filter(|_| has_room) else { return false };
        let mut due = link.due_wishes(self.now_us);
        due.retain(|version| stores.iter().any(|store| store.has(*version)));
        for version in &due {
            link.wish_again(*version);
        }
        !due.is_empty()
    }

    /// The bytes of a version that no host has as patches, if some file has them.
    pub(in crate::folder_sim) fn find_unpatched(&self, version: ContentId) -> Option<Vec<u8>> {
        let is_patched = self.hosts.iter().filter_map(Host::patches).any(|it| it.has(version));
        if is_patched { None } else { self.find(plain(version)) }
    }
}
