//! Carries out what the state machine of cuts asks for. Each variant of [`CutEffect`] says why it is needed.
//!
//! The larger part is the change between two ways to replicate a directory. With cuts, a path that may have changed
//! only gets a *mark* for the next cut, and rows are written when the log has that cut. Without them, each row is
//! compared and sent singly. No change may get lost between the two, and none may conflict with its own earlier
//! version.

use std::collections::BTreeSet;

use pickbox_fs::Found;
use pickbox_types::cuts::marks::{CutMark, Suspicion};
use pickbox_types::name::RelPath;
use pickbox_types::reconcile::Base;
use pickbox_types::record::Body;
use pickbox_types::requests::Answer;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use crate::contents::{ContentCommand, OfferRequest, OfferedFile, Reading};
use crate::engine::cuts::{CutEffect, CutView, SealedCut, noted_turns};
use crate::engine::fatal::Fatal;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;
use crate::placed::{Placed, Seen};

impl Engine {
    pub(in crate::engine) fn carry_out_for_cuts(&mut self, effect: CutEffect) -> Result<(), Fatal> {
        match effect {
            CutEffect::Watch(ask) => self.ask_watch(ask),
            CutEffect::Answer(request, answer) => (request.reply)(Answer::PauseService(answer)),
            CutEffect::Request(request) => self.request(request)?,
            CutEffect::StartJob(work) => {
                let ring = self.bell.ringer();
                self.in_background(move || {
                    (work.0)();
                    // This wakes the engine. The service may be paused until it takes the result.
                    ring();
                });
            }
            // Removing large copies would hold up the engine, which has to renew locks.
            CutEffect::Discard(litter) => drop(self.in_background(|| drop(litter))),
            // Old versions give way, or the copies of the next attempt would not fit on the disk either.
            CutEffect::MakeRoom(bytes) => self.disk.history.make_room(bytes),
            // The peers' room for old versions decides whether a later cut counts as a mass overwrite.
            CutEffect::AskForRoom => self.ask_for_room_ahead()?,
            CutEffect::LogFailure(directory, why) => {
                // Attempts can fail many times a second.
                if self.may_log() {
                    log::info!("event=cut_failed directory=\"{directory}\" reason={why}");
                }
            }
            // The note proves that this disk had all files. Without it, a restart could not go on with the cuts.
            CutEffect::NoteTurn(token) => noted_turns::add(&self.index, token)?,
            // That note and the placed files must be durable before cuts are turned on. Otherwise a power outage could
            // lose a file, and the next cut would delete it on all hosts. There is no delay, since the start of the
            // service waits.
            CutEffect::Checkpoint => self.checkpoint_within(0),
            CutEffect::Began(directory) => self.hand_over_to_cuts(&directory)?,
            CutEffect::Ended { directory, uneven } => self.take_back(&directory, uneven)?,
            // The file is read again. A write may have landed under unchanged times, and would never be sent.
            CutEffect::TakeAsEdit(id) => self.take_as_edit(id)?,
            CutEffect::Surveyed(path) => {
                // The survey finds out anew whether the path can be replicated, and a cut takes open files too.
                self.sightings.left_out.remove(&path);
                self.sightings.open_for_writing.remove(&path);
            }
            CutEffect::LeaveOut(path, why) => _ = self.sightings.left_out.insert(path, why),
            CutEffect::Send(cut) => self.offer_cut(cut),
            CutEffect::EndOffer(ticket) => self.end_ticket(ticket),
            // The cut is given up here, but the log may still commit it, and the peers must then have its files.
            CutEffect::KeepOffers(tickets) => self.contents.undecided_offers.extend(tickets),
            CutEffect::Committed { directory, since_ms } => {
                self.lags.cut_is_committed(&directory, since_ms, self.lag_moment());
            }
            // The committed cut has deleted these files, so their rows stand for nothing any more.
            CutEffect::DropRows(id) => self.drop_rows_from(id)?,
            // The deletion came from this disk. Placing it could remove what the service has made there since.
            CutEffect::CancelPlacing(file) => self.inbound.unplaced.remove(file),
            CutEffect::WriteRow(path, seen) => {
                // A row needs the row of its directory. Without that, the next cut looks again at the path and at all
                // below it (`TREE`).
                if !self.base_row_on_log(&path, Some(*seen))? {
                    self.mark_for_cut(path, CutMark::TREE);
                }
            }
        }
        Ok(())
    }

    /// Offers the files of a cut to the peers. Its steps are proposed when a majority holds them all.
    fn offer_cut(&mut self, cut: SealedCut) {
        let peers = self.peers();
        let quorum = self.quorum();
        self.cuts.sending.begin(cut, |path, file| {
            let ticket = self.contents.new_ticket();
            self.out.push_back(Outgoing::Content(ContentCommand::Offer(OfferRequest {
                ticket,
                file: OfferedFile::Cut { path, copy: file.copy.clone() },
                expect: file.stat,
                reading: file
                    .patched
                    .map_or(Reading::InPlace, |(version, _)| Reading::Patch(version)),
                basis: file.basis,
                peers: peers.clone(),
                quorum: quorum.clone(),
            })));
            ticket
        });
    }

    /// Makes marks of all work that is pending in a directory whose cuts have begun. Its events have come already, so
    /// the first cut would otherwise miss those changes.
    fn hand_over_to_cuts(&mut self, directory: &RelPath) -> Result<(), Fatal> {
        // From now on the watcher only marks paths here, instead of reading files whose bytes no cut would use.
        self.tell_watcher_services();
        // A flush that waits for single files has to wait for a cut now.
        self.clients.barriers.flushes.begin_again_at(directory);
        for id in self.unsent_rows() {
            if let Some((row, path)) = self.row(id)?.zip(self.path_of_row(id)?)
                // This is true only in a directory with cuts. It ends the row's own work, so that the file is not sent
                // singly.
                && self.divert_row(id, &row)?
            {
                // The row may have the file's present times, although the log lacks its bytes. `Written` makes the cut
                // read the file whatever its times are.
                self.mark_for_cut(path, Suspicion::Written);
            }
        }
        // Files that could not be replicated or are still open may have no row. Marks outside of cuts have no effect.
        let left_out = self.sightings.left_out.iter().map(|(path, _)| path);
        for path in left_out.chain(&self.sightings.open_for_writing).cloned().collect::<Vec<_>>() {
            self.mark_for_cut(path, CutMark::TREE);
        }
        Ok(())
    }

    /// Replicates a directory file by file again. A walk finds what has changed since the last cut.
    ///
    /// The walk compares the disk with the rows. At the `uneven` paths the rows differ from the log, which it would not
    /// notice. That is so where a change was still unsent when cuts began, or where the log may have a cut whose rows
    /// were never written.
    fn take_back(&mut self, directory: &RelPath, uneven: BTreeSet<RelPath>) -> Result<(), Fatal> {
        // This comes before the walk, so that the watcher reads files here again instead of only marking paths.
        self.tell_watcher_services();
        self.ask_watch(WatchRequest::Rescan(directory.clone()));
        // A flush that waited for a cut has to wait for the single files now, or it would succeed without them.
        self.clients.barriers.flushes.begin_again_at(directory);
        // Only while this host is the writer is its disk newer than the log. Otherwise the log may have the versions of
        // the next writer, and this disk's files are no edits of those. The usual comparison then decides.
        if self.writers.is_own(directory) {
            uneven.iter().try_for_each(|path| self.take_as_edit_of_log(path))?;
        }
        // After a rename, the row at a path and the row of the log's file there are different ones.
        for path in uneven {
            let file = self.index.resolve(&path)?;
            let rows =
                [self.resolve_local(&path)?, file.map_or(Ok(None), |file| self.row_of(file))?];
            rows.into_iter().flatten().try_for_each(|id| self.settle(id))?;
            // Nothing was placed while cuts were on, and no entry will ask for that again. This only queues the file:
            // placing compares it first, and waits for a local change.
            if let Some(file) = file {
                self.inbound.unplaced.insert(file);
            }
        }
        Ok(())
    }

    /// Makes the file at a path count as an edit of the log's version. That version came from this disk, although the
    /// row does not say so. Without it as the base, the file would conflict with its own former version.
    fn take_as_edit_of_log(&mut self, path: &RelPath) -> Result<(), Fatal> {
        let mut seen = self.rows().at_path(path)?.and_then(|(_, row)| row.seen);
        // A row that has seen the file keeps what it saw.
        if seen.is_none() {
            seen = self.first_look_at(path)?;
        }
        // The row's hash may be outdated, so the file is read again.
        if let Some(seen) = &mut seen {
            seen.body = None;
        }
        // If its directory has no row, nothing is written, and the file is left to the walk.
        self.base_row_on_log(path, seen).map(drop)
    }

    /// What the new row at a path has seen. `None` makes the log's file there count as deleted on this disk.
    fn first_look_at(&mut self, path: &RelPath) -> Result<Option<Seen>, Fatal> {
        let stat = match self.disk.folder.look(path) {
            Found::Absent => None,
            // Sockets, devices and the like are never replicated, so they count as no file.
            Found::Present(stat) if stat.kind == Kind::Special => None,
            // With a wrong change time, the walk finds the file changed and reads its attributes.
            Found::Present(stat) => Some(Stat { ctime: Time::default(), ..stat }),
            // A failed look must not delete the file on the other hosts. So the row assumes an unread file of the kind
            // that the log has, which is neither sent nor replaced until a look succeeds. Writing no row is no way out:
            // a file that has changed since the last cut would then conflict with that cut's version.
            Found::Unknown(_) => {
                let agreed =
                    self.index.resolve(path)?.map_or(Ok(None), |file| self.agreed(file))?;
                agreed.map(|agreed| unseen_stat(&agreed.view.body))
            }
        };
        Ok(stat.map(|stat| self.seen(stat, None, None)))
    }

    /// Writes the row at a path with the log's version as its base, so that any difference between `seen` and the log
    /// is an edit. Returns false if its directory has no row.
    fn base_row_on_log(&mut self, path: &RelPath, seen: Option<Seen>) -> Result<bool, Fatal> {
        let Some((above, name)) = path.split() else { return Ok(true) };
        let Some(parent) = self.resolve_local(&above)? else { return Ok(false) };
        let id = self.row_at(parent, &name)?.map_or_else(|| self.rows.new_id(), |(id, _)| id);
        let mut base = None;
        if let Some(file) = self.index.resolve(path)?
            && let Some(agreed) = self.agreed(file)?
        {
            // A file of the log is the base of one row only. After a rename, the row at its former path still has it.
            // That row would then propose to delete the file, or to rename it back.
            if let Some(other) = self.row_of(file)?.filter(|other| *other != id)
                && let Some(row) = self.row(other)?
            {
                self.set_row(other, Some(&Placed { base: None, ..row }))?;
            }
            // What this disk has counts, so the file is not replaced as one that a power outage may have damaged.
            self.lifecycle.suspects.remove(&file);
            base = Some(Base { id: file, view: agreed.view, version: agreed.version });
        }
        // Pending work, such as a queued change or an offer, was about the row's former state.
        self.forget_local(id);
        // `forget_local` leaves the timer of a *missing* file running, one that may still turn up under another name.
        // The row would go on waiting for that, although `seen` now says whether its file is there.
        self.pending.end_missing(id);
        // A hold or an approval was about a change from the former base. Kept, it would hold the row's next change, or
        // let it pass the check for mass deletions.
        let row = Placed { parent, name, seen, base, hold: None };
        // If this is a directory with ignore files in or below it, their rules have to apply at its new path.
        self.rules_moved(&row);
        // An ACL that is too long for the log would otherwise raise no alarm.
        self.note_long_lists(id, &row);
        // If neither the disk nor the log has the path, the row goes.
        self.set_row(id, (row.seen.is_some() || row.base.is_some()).then_some(&row))?;
        Ok(true)
    }
}

/// Metadata for a file that could not be looked at. No real file has inode 0, so any sighting differs from it.
fn unseen_stat(body: &Body) -> Stat {
    let kind = match body {
        Body::File { .. } => Kind::File,
        Body::Directory => Kind::Directory,
        Body::Symlink { .. } => Kind::Symlink,
    };
    let never = Time::default();
    Stat {
        kind,
        ino: 0,
        btime: never,
        size: 0,
        mtime: never,
        ctime: never,
        mode: 0,
        nlink: 1,
        uid: 0,
        gid: 0,
        dev: 0,
    }
}
