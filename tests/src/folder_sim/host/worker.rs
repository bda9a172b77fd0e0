//! Stands in for the content worker: it ends offers and brings contents, each in one step.

use std::collections::VecDeque;

use pickbox_fs::{FolderError, NewFile, Properties};
use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_store::contents::history::HistoryObject;
use pickbox_store::contents::staging::staged_name;
use pickbox_store::contents::{
    ContentCommand, ContentEvent, CutCopy, FetchForm, OfferRequest, OfferedFile, Quorum, Reading,
    Ticket,
};
use pickbox_store::engine::Event;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::scrub::{ScrubKind, ScrubReport};
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use pickbox_types::xattr::Xattrs;

use super::Host;
use crate::folder_sim::people::lock;
use crate::folder_sim::services::recovered;

/// An offer that a majority has held, and that the engine has not ended.
#[derive(Debug)]
struct HeldOffer {
    request: OfferRequest,
    /// The report of that majority.
    report: ContentEvent,
    /// Whether the engine has asked for that report again.
    is_due: bool,
}

/// What the engine has asked of the worker.
#[derive(Debug, Default)]
pub(super) struct Worker {
    /// Whether offers follow a change of their majority. Without a witness, they reach all peers at once.
    regroups: bool,
    held: Vec<HeldOffer>,
    pub(super) offers: VecDeque<OfferRequest>,
    pub(super) wanted: VecDeque<(ContentId, FetchForm)>,
    scrub: Option<ScrubKind>,
    /// When the power cut was noticed whose old versions have to be read.
    cut: Option<Time>,
    /// The snapshot whose copies have to be read after that.
    copies: Option<Index>,
}

impl Worker {
    pub(super) fn new(regroups: bool) -> Self {
        Self { regroups, ..Self::default() }
    }

    /// Remembers an offer until the engine ends it, since it may need another majority.
    pub(super) fn note_held(&mut self, request: OfferRequest, report: &ContentEvent) {
        if self.regroups {
            self.held.push(HeldOffer { request, report: report.clone(), is_due: false });
        }
    }

    /// Holders that still suffice are reported again. Otherwise the file has to be read for further ones.
    fn regroup(&mut self, ticket: Ticket, peers: &[NodeId], quorum: &Quorum) {
        let held = self.held.iter_mut().map(|it| &mut it.request);
        for request in self.offers.iter_mut().chain(held).filter(|it| it.ticket == ticket) {
            request.peers = peers.to_vec();
            request.quorum = quorum.clone();
        }
        let Some(position) = self.held.iter().position(|it| it.request.ticket == ticket) else {
            return;
        };
        self.held[position].is_due = true;
        if let ContentEvent::Held { content, ref holders, .. } = self.held[position].report
            && !quorum.satisfied(|id| holders.contains(&id))
        {
            let mut request = self.held.remove(position).request;
            if let (OfferedFile::Draft(_), Some(own)) = (&request.file, staged_name(content)) {
                request.file = OfferedFile::Staged(own);
            }
            self.offers.push_back(request);
        }
    }

    pub(super) fn take(&mut self, command: ContentCommand) {
        match command {
            ContentCommand::Offer(offer) => self.offers.push_back(offer),
            ContentCommand::End { ticket, .. } => {
                self.offers.retain(|it| it.ticket != ticket);
                self.held.retain(|it| it.request.ticket != ticket);
            }
            ContentCommand::Regroup { ticket, peers, quorum } if self.regroups => {
                self.regroup(ticket, &peers, &quorum);
            }
            ContentCommand::Fetch { content, form, .. }
                if self.wanted.iter().all(|(wanted, _)| *wanted != content) =>
            {
                self.wanted.push_back((content, form));
            }
            ContentCommand::Release(content) => self.wanted.retain(|(it, _)| *it != content),
            ContentCommand::Scrub(kind) => self.scrub = Some(kind),
            ContentCommand::VerifyAfterOutage(noticed) => self.cut = Some(noticed),
            ContentCommand::VerifyCopies(snapshot) => self.copies = Some(snapshot),
            _ => {}
        }
    }

    /// A content that no host has keeps it from nothing: the status says whether a file needs it.
    pub(super) fn is_idle(&self) -> bool {
        self.offers.is_empty()
            && self.scrub.is_none()
            && self.cut.is_none()
            && self.copies.is_none()
    }
}

impl Host {
    /// The content worker reports the holders of an offer again; whether the engine had asked for that.
    pub(in crate::folder_sim) fn report_again(&mut self, now_us: u64) -> Result<bool, String> {
        let mut held = self.up.iter_mut().flat_map(|up| &mut up.worker.held);
        let Some(offer) = held.find(|it| it.is_due) else { return Ok(false) };
        offer.is_due = false;
        let report = offer.report.clone();
        self.give(now_us, Event::Content(report)).map(|()| true)
    }

    /// Puts the first offer in front for which this host and the `reachable` ones are a majority. Returns its holders.
    pub(in crate::folder_sim) fn choose_offer(
        &mut self,
        reachable: &[NodeId],
    ) -> Option<Vec<NodeId>> {
        let offers = &mut self.up.as_mut()?.worker.offers;
        let holders_of = |offer: &OfferRequest| -> Vec<_> {
            let peers = offer.peers.iter().copied().filter(|peer| reachable.contains(peer));
            peers.chain([self.id]).collect()
        };
        let position =
            offers.iter().position(|it| it.quorum.satisfied(|id| holders_of(it).contains(&id)))?;
        offers.rotate_left(position);
        offers.front().map(holders_of)
    }

    /// The content worker ends an offer: the bytes that it brought to these `holders`, or to all its peers.
    pub(in crate::folder_sim) fn offer(
        &mut self,
        now_us: u64,
        holders: Option<Vec<NodeId>>,
    ) -> Result<Option<Vec<u8>>, String> {
        let Some(offer) = self.up.as_mut().and_then(|up| up.worker.offers.pop_front()) else {
            return Ok(None);
        };
        let found = self.read_offered(&offer).ok();
        let Some((stat, Some(bytes))) = found.filter(|it| it.0.same_content_hint(&offer.expect))
        else {
            self.give(now_us, Event::Content(ContentEvent::Changed(offer.ticket)))?;
            return Ok(None);
        };
        let like = if let Reading::Like(id) = offer.reading { id } else { ContentId::of(b"") };
        let unchanged = offer.former_tree().filter(|it| it.alike(&bytes) == *it);
        let (content, size) = (unchanged.unwrap_or_else(|| like.alike(&bytes)), stat.size);
        if let (OfferedFile::Draft(name), Some(own)) = (&offer.file, staged_name(content)) {
            let (from, to) = (format!("state/staging/{name}"), format!("state/staging/{own}"));
            self.fs.rename(&from, &to).map_err(|errno| format!("{from}: {errno}"))?;
        }
        let holders =
            holders.unwrap_or_else(|| offer.peers.iter().copied().chain([self.id]).collect());
        let held = ContentEvent::Held { ticket: offer.ticket, content, size, stat, holders };
        if let Some(up) = &mut self.up {
            up.worker.note_held(offer, &held);
        }
        self.give(now_us, Event::Content(held))?;
        Ok(Some(bytes))
    }

    pub(super) fn read_offered(
        &self,
        offer: &OfferRequest,
    ) -> Result<(Stat, Option<Vec<u8>>), FolderError> {
        match &offer.file {
            OfferedFile::Live(path) | OfferedFile::Cut { path, copy: None } => {
                let (parent, name) =
                    path.split().ok_or_else(|| FolderError::Absent(path.clone()))?;
                let dir = self.open_folder()?.dir(&parent)?;
                // This node counts as a holder. The sync fails only if the daemon has died.
                let _ = dir.open_read(&name)?.sync_data();
                let (stat, bytes) = dir.read_small(&name, offer.expect.size)?;
                let has_log = matches!(offer.reading, Reading::Database { .. });
                Ok((stat, bytes.map(|it| if has_log { recovered(&self.fs) } else { it })))
            }
            OfferedFile::Cut { copy: Some(CutCopy::Memory(file)), .. } => {
                Ok((offer.expect, file.read_up_to(1 << 24).ok()))
            }
            OfferedFile::Draft(name)
            | OfferedFile::Staged(name)
            | OfferedFile::Cut { copy: Some(CutCopy::Staged(name)), .. } => {
                self.fs.folder("state/staging")?.root().read_small(name, offer.expect.size)
            }
        }
    }

    /// The content worker ends a scrub; whether there was one. No content rots here, so it reads nothing.
    pub(in crate::folder_sim) fn end_scrub(&mut self, now_us: u64) -> Result<bool, String> {
        let Some(kind) = self.up.as_mut().and_then(|up| up.worker.scrub.take()) else {
            return Ok(false);
        };
        let read = ScrubReport { kind, done: true, ..ScrubReport::default() };
        self.give(now_us, Event::Content(ContentEvent::Scrubbed(Box::new(read))))?;
        Ok(true)
    }

    /// The content worker reads the old versions that a power cut may have damaged; whether it had to.
    pub(in crate::folder_sim) fn verify_after_cut(&mut self, now_us: u64) -> Result<bool, String> {
        let Some(up) = &mut self.up else { return Ok(false) };
        let Some(noticed) = up.worker.cut else {
            // Nothing else damages a copy here.
            let Some(snapshot) = up.worker.copies.take() else { return Ok(false) };
            return self
                .give(now_us, Event::Content(ContentEvent::VerifiedCopies(snapshot)))
                .map(|()| true);
        };
        // After a refused call, the next step begins again.
        let Ok(at_risk) = up.history.at_risk_in_cut(noticed) else { return Ok(true) };
        let (mut events, mut is_complete) = (Vec::new(), true);
        for content in at_risk {
            match up.history.open_verified(content) {
                Ok(HistoryObject::Intact(_)) => {}
                Ok(HistoryObject::Corrupt) => events.push(ContentEvent::Corrupt(content)),
                Ok(HistoryObject::Absent) | Err(_) => is_complete = false,
            }
        }
        if is_complete {
            up.worker.cut = None;
            lock(&self.between).tally.note("old versions are read after a power cut");
            events.push(ContentEvent::VerifiedAfterOutage);
        }
        events.into_iter().try_for_each(|event| self.give(now_us, Event::Content(event)))?;
        Ok(true)
    }

    /// The contents that it wants, the oldest wish first.
    pub(in crate::folder_sim) fn wants(&self) -> Vec<ContentId> {
        self.up.iter().flat_map(|up| &up.worker.wanted).map(|(content, _)| *content).collect()
    }

    /// A content arrives.
    pub(in crate::folder_sim) fn fetched(
        &mut self,
        now_us: u64,
        content: ContentId,
        bytes: &[u8],
    ) -> Result<(), String> {
        if let Some(up) = &mut self.up {
            let takes_bytes = up.worker.wanted.contains(&(content, FetchForm::StagedOrBytes));
            up.worker.wanted.retain(|(wanted, _)| *wanted != content);
            up.patch_link.command(&ContentCommand::Release(content));
            if takes_bytes && u64::try_from(bytes.len()).is_ok_and(|len| len <= INLINE_BYTES_MAX) {
                let event = ContentEvent::Bytes(content, bytes.to_vec());
                return self.give(now_us, Event::Content(event));
            }
        }
        let Some(name) = staged_name(content) else { return Ok(()) };
        let new = NewFile { bytes, properties: Properties::OURS, xattrs: Xattrs::NONE };
        let staging = self.fs.folder("state/staging");
        match staging.and_then(|staging| staging.root().write_new(&name, new)) {
            Ok(_) | Err(FolderError::Exists(_)) => {}
            Err(error) if self.up.as_ref().is_none_or(|up| up.life == self.fs.life()) => {
                return Err(format!("staging: {error}"));
            }
            Err(_) => {}
        }
        self.give(now_us, Event::Content(ContentEvent::Fetched(content)))
    }
}
