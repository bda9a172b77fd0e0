//! What each answer must be true to. A refusal promises nothing about a disk, so only successes are judged.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileQuery, Source, Step, Transaction};
use pickbox_types::name::RelPath;
use pickbox_types::past::{PastAnswer, PastQuery, TreePage};
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Partial, Piece, Query, Scope};

use super::draws::Drawer;
use super::{HeldLock, OpenRequest};
use crate::folder_sim::disk::{bodies, plain, plain_body};
use crate::folder_sim::judge::is_within;
use crate::folder_sim::people::{Presence, lock};
use crate::folder_sim::replicated_log::{content_of, length_at};
use crate::folder_sim::world::World;

fn require(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise()) }
}

impl World {
    /// Gives up the expectations that a request may end, whatever its answer will be.
    pub(super) fn expect_effects(&mut self, query: &Query) {
        match query {
            Query::SetPause(_, None) => {
                self.hosts.iter().for_each(|host| lock(&host.between).is_paused = false);
            }
            Query::Reject(_) => {
                self.hosts.iter().for_each(|host| lock(&host.people).lone.begin_elsewhere());
            }
            Query::File(FileQuery::Unlock { token, .. }) => {
                self.admin.locks.retain(|lock| lock.token != *token);
            }
            // A renewal may shorten the lock.
            Query::File(FileQuery::Lock { renew: Some(token), ttl_ms, .. }) => {
                for lock in self.admin.locks.iter_mut().filter(|lock| lock.token == *token) {
                    lock.until_us = lock.until_us.min(self.now_us + ttl_ms * 1_000);
                }
            }
            _ => {}
        }
    }

    pub(super) fn judge_answer(
        &mut self,
        open: &OpenRequest,
        answer: &Answer,
    ) -> Result<(), String> {
        let at = open.at;
        match (&open.query, answer) {
            (Query::Flush { below, .. }, Answer::Flushed(index)) => {
                self.judge_flush(open, below, &Partial { index: *index, ..Partial::default() })
            }
            (Query::Flush { below, .. }, Answer::Partial(partial)) => {
                self.judge_flush(open, below, partial)
            }
            (Query::Wait { index, scope, below, .. }, Answer::Placed(placed)) => {
                let least = index.map_or(open.length, length_at);
                require(length_at(*placed) >= least, || format!("{least} entries were wanted"))?;
                self.judge_wait(
                    open,
                    *scope,
                    length_at(*placed),
                    &String::from_utf8_lossy(below.as_bytes()),
                )
            }
            (Query::Status, Answer::Status(status)) => {
                // The turn after the answer may have brought new work.
                let now = self.hosts[at].status_if_up(self.now_us)?;
                self.admin.holds.extend(status.holds.iter().map(|hold| hold.id.clone()));
                now.map_or(Ok(()), |status| self.judge_status(at, &status))
            }
            (Query::Held, Answer::Held(holds)) => {
                self.admin.holds.extend(holds.iter().map(|hold| hold.id.clone()));
                Ok(())
            }
            (Query::SetPause(Scope::Here, Some(_)), Answer::PauseChanged(_)) => {
                // An order for all that was given earlier, by another clock, may still arrive.
                lock(&self.hosts[at].between).is_paused = !self.admin.has_resumed_all;
                Ok(())
            }
            (Query::SetPause(Scope::All, None), _) => {
                self.admin.has_resumed_all = true;
                Ok(())
            }
            (Query::Put { path, data }, Answer::Committed(index)) => {
                self.judge_write(open, *index, Some((path, data)))
            }
            (Query::Remove { .. } | Query::Resolve { .. }, Answer::Committed(index)) => {
                self.judge_write(open, *index, None)
            }
            (Query::Cat { path, index, .. }, Answer::Piece(piece)) => {
                self.judge_cat((&path.to_string(), *index), piece)
            }
            (
                Query::File(FileQuery::Past(PastQuery::Content { content, .. })),
                Answer::Piece(piece),
            ) => self.judge_piece(piece, Some(*content)),
            (Query::Version { .. }, Answer::Piece(piece)) => self.judge_piece(piece, piece.content),
            (Query::Forget(path, _), Answer::Forgotten(report)) => {
                if let Some(index) = report.index {
                    self.note_forgotten(
                        &path.to_string(),
                        open.length,
                        length_at(Index::new(index)),
                    );
                }
                Ok(())
            }
            (Query::Mirrors(query), Answer::Mirrors(..) | Answer::Committed(_)) => {
                self.judge_mirrors(at, query)
            }
            (Query::File(query), Answer::File(answer)) => self.judge_file(open, query, answer),
            _ => Ok(()),
        }
    }

    fn judge_file(
        &mut self,
        open: &OpenRequest,
        query: &FileQuery,
        answer: &FileAnswer,
    ) -> Result<(), String> {
        match (query, answer) {
            (FileQuery::Transact(Transaction { steps, .. }), FileAnswer::Done(index)) => {
                let put = steps.iter().find_map(|step| match step {
                    Step::Put { path, content: Source::Bytes(bytes) } => Some((path, bytes)),
                    _ => None,
                });
                self.judge_write(open, *index, put)
            }
            (FileQuery::Stat(path), FileAnswer::Entry { at, entry }) if !path.is_root() => {
                let path = path.to_string();
                let found = entry.iter().map(|entry| (path.clone(), &entry.body)).collect();
                self.judge_read(open, *at, &found, |other| other == path)
            }
            (FileQuery::List { path, .. }, FileAnswer::Listing { at, entries, .. }) => {
                let found =
                    entries.iter().map(|(name, it)| (path.join(name).to_string(), &it.body));
                let top = String::from_utf8_lossy(path.as_bytes()).into_owned();
                let is_entry = |other: &str| other.rsplit_once('/').map_or("", |it| it.0) == top;
                self.judge_read(open, *at, &found.collect(), is_entry)
            }
            (FileQuery::Draft { .. }, FileAnswer::Draft(draft)) if self.random.per_mille(500) => {
                self.admin.drafts.push((open.at, *draft));
                Ok(())
            }
            (FileQuery::Draft { .. }, FileAnswer::Draft(draft)) => {
                self.go_on(open.at, |it| it.fill_draft(*draft))
            }
            (FileQuery::WriteDraft { draft, .. }, FileAnswer::Written(_)) => {
                self.go_on(open.at, |it| it.put_draft(*draft))
            }
            (FileQuery::Lock { path, ttl_ms, renew: None }, FileAnswer::Locked { token }) => {
                let until_us = open.asked_us + ttl_ms * 1_000;
                self.judge_lock(HeldLock { path: path.clone(), token: *token, until_us })?;
                self.go_on(open.at, |it| it.wait_for(Some(*token)))
            }
            (FileQuery::Locks, FileAnswer::Locks(listed)) => {
                let mut held =
                    self.admin.locks.iter().filter(|it| {
                        it.until_us > self.now_us && length_at(it.token) <= open.length
                    });
                held.try_for_each(|it| {
                    require(listed.get(it.token).is_some(), || format!("{it:?} is still held"))
                })
            }
            (FileQuery::Once(claim), FileAnswer::Done(_)) => {
                self.report.tally.note("judged: a key");
                let former = self.admin.keys.insert(claim.key.0, claim.ticket);
                require(former.is_none(), || "the key was taken twice".to_owned())
            }
            (
                FileQuery::Past(PastQuery::Moment(_)),
                FileAnswer::Past(PastAnswer::Moment(moment)),
            ) => self.go_on(open.at, |_| Drawer::tree_at(moment.index)),
            (FileQuery::Past(PastQuery::Tree(asked)), FileAnswer::Past(PastAnswer::Tree(page))) => {
                self.judge_past_tree(length_at(asked.index), page)
            }
            _ => Ok(()),
        }
    }

    /// Plans the request that follows an answer.
    #[expect(clippy::unnecessary_wraps, reason = "it ends the arms of a match of judgements")]
    fn go_on(
        &mut self,
        at: usize,
        draw: impl FnOnce(&mut Drawer<'_>) -> Query,
    ) -> Result<(), String> {
        let query = draw(&mut Drawer { world: self, at });
        self.admin.next.push_back((at, query));
        Ok(())
    }

    /// Waits for an entry on any host, so that the disks show whether it did what was answered.
    fn wait_somewhere(&mut self, index: Index) -> Result<(), String> {
        let at = self.random.below(self.hosts.len());
        self.go_on(at, |it| it.wait_for(Some(index)))
    }

    fn judge_flush(
        &mut self,
        open: &OpenRequest,
        below: &RelPath,
        answer: &Partial,
    ) -> Result<(), String> {
        let Some(before) = &open.unflushed else { return Ok(()) };
        let is_lost = lock(&self.hosts[open.at].people).presence == Presence::FolderLost;
        if self.mishaps_of(open.at) == open.hosts[open.at] {
            require(!is_lost, || "the folder is missing".to_owned())?;
        }
        self.check_flushed((open.at, &String::from_utf8_lossy(below.as_bytes())), before, answer)?;
        self.report.tally.note("judged: a flush");
        self.wait_somewhere(answer.index)
    }

    fn judge_wait(
        &mut self,
        open: &OpenRequest,
        scope: Scope,
        length: usize,
        below: &str,
    ) -> Result<(), String> {
        if scope == Scope::Here {
            self.report.tally.note("judged: a wait");
            return self.check_shows(open.at, length, below);
        }
        self.report.tally.note("judged: a wait for all");
        // A host may have confirmed before something happened to it. A new member may be unknown to the one that asks.
        let is_same = |at: &usize| self.mishaps_of(*at) == open.hosts[*at];
        let is_known = |at: &usize| open.peers.contains(&self.hosts[*at].id);
        let mut hosts = (0..open.hosts.len()).filter(is_same).filter(is_known);
        hosts.try_for_each(|at| self.check_shows(at, length, below))
    }

    fn judge_write(
        &mut self,
        open: &OpenRequest,
        index: Index,
        put: Option<(&RelPath, &Vec<u8>)>,
    ) -> Result<(), String> {
        let length = length_at(index);
        require((open.length + 1..=self.log.len()).contains(&length), || {
            "that entry was not committed after the request".to_owned()
        })?;
        if let Some((_, bytes)) = put {
            let is_brought = self.log.bringers(ContentId::of(bytes)).contains(&length);
            require(is_brought, || "that entry does not have the content".to_owned())?;
        }
        self.report.tally.note("judged: a write");
        self.wait_somewhere(index)
    }

    /// A fresh read gives the paths that it is about as the log had them, not before the request.
    fn judge_read(
        &mut self,
        open: &OpenRequest,
        at: Index,
        found: &BTreeMap<String, &Body>,
        is_meant: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        require(length_at(at) >= open.length, || format!("the log had {} entries", open.length))?;
        self.report.tally.note("judged: a read");
        let tree = self.log.tree(length_at(at)).iter().filter(|(path, _)| is_meant(path));
        let agreed: BTreeMap<_, _> =
            tree.map(|(path, (_, body))| (path.clone(), body.clone())).collect();
        let found: BTreeMap<_, _> =
            found.iter().map(|(path, body)| (path.clone(), plain_body(body))).collect();
        require(found == agreed, || format!("the log has {agreed:?}"))
    }

    fn judge_cat(&mut self, (path, index): (&str, Index), piece: &Piece) -> Result<(), String> {
        let then = self.log.tree(length_at(index));
        let content = then.get(path).and_then(|(_, body)| content_of(body));
        self.judge_piece(piece, content)
    }

    fn judge_piece(&mut self, piece: &Piece, content: Option<ContentId>) -> Result<(), String> {
        self.report.tally.note("judged: a read");
        let is_whole = u64::try_from(piece.data.len()) == Ok(piece.size);
        let is_right = !is_whole || content.is_none_or(|it| it == ContentId::of(&piece.data));
        require(piece.content.map(plain) == content && is_right, || {
            format!("the log has {content:?}")
        })
    }

    fn judge_past_tree(&mut self, length: usize, page: &TreePage) -> Result<(), String> {
        self.report.tally.note("judged: a past tree");
        let entries = page.entries.iter().filter(|(path, _)| !path.is_root());
        let found: BTreeMap<_, _> =
            entries.map(|(path, it)| (path.to_string(), (it.id, plain_body(&it.body)))).collect();
        let tree = self.log.tree(length);
        let mut paths: Vec<_> = found.keys().collect();
        if page.next.is_none() {
            paths.extend(tree.keys());
        }
        match paths.into_iter().find(|path| found.get(*path) != tree.get(*path)) {
            Some(path) => Err(format!("the log had {:?} at {path}", tree.get(path))),
            None => Ok(()),
        }
    }

    fn judge_lock(&mut self, new: HeldLock) -> Result<(), String> {
        self.report.tally.note("judged: a lock");
        self.admin.locks.retain(|held| held.until_us > self.now_us);
        let is_held = new.until_us > self.now_us;
        let other = self.admin.locks.iter().find(|held| held.path.overlaps(&new.path) && is_held);
        require(other.is_none(), || format!("{other:?} is still held"))?;
        self.admin.locks.push(new);
        Ok(())
    }

    /// Notes the contents that were at or below a path before a request to forget it, and had been replaced by then.
    fn note_forgotten(&mut self, top: &str, asked: usize, length: usize) {
        let contents_at = |length, top: &str| -> BTreeSet<_> {
            let files = self.log.tree(length).iter().filter(|(path, _)| is_within(path, top));
            files.filter_map(|(_, (_, body))| content_of(body)).collect()
        };
        let mut old: BTreeSet<_> = (0..asked).flat_map(|length| contents_at(length, top)).collect();
        for present in (asked..=length).map(|length| contents_at(length, "")) {
            old.retain(|content| !present.contains(content));
        }
        self.admin.forgotten.extend(old.into_iter().map(|content| (content, length)));
    }

    /// At rest no disk has a file with a forgotten content, unless a host has sent that again.
    pub(in crate::folder_sim) fn check_forgotten(&mut self) -> Result<(), String> {
        for host in &self.hosts {
            let found = [bodies(&host.fs, "folder"), bodies(&host.fs, "state")];
            for (content, length) in &self.admin.forgotten {
                let copy =
                    found.iter().flatten().find(|(_, body)| content_of(body) == Some(*content));
                let is_back = self.log.bringers(*content).last().is_some_and(|last| last > length);
                require(is_back || *content == ContentId::of(b"") || copy.is_none(), || {
                    format!("host {} has {copy:?}, which was forgotten at {length}", host.at)
                })?;
                self.report.tally.note("judged: a forgotten content");
            }
        }
        Ok(())
    }
}
