//! Connects [`lost_turns`](super::lost_turns) with the engine.
//!
//! A turn is *lost* if another host takes over a service before the log has this host's last changes. This host then
//! *records* the service's directory as it left it, for `pickbox export --lost`. Afterwards its changed files are *set
//! aside* and replaced by the cluster's, which raises a problem until the admin decides.

use pickbox_fs::{FolderError, Found};
use pickbox_support::terminal::shell_word;
use pickbox_types::json_path;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::requests::Answer;
use pickbox_types::services::{LostAction, LostReport, LostRequest, LostTurn, ServiceRecord};
use pickbox_types::stat::{Kind, Stat};

use super::databases::side_files::side_files_of;
use super::disk::state_dir::DISCARDED;
use super::fatal::Fatal;
use super::lost_turns::{EntryFacts, EntryView, Keep, PLACE, TurnShelf};
use super::row_view::is_unchanged;
use super::state::Engine;

impl EntryView for Engine {
    /// After a power outage, a commit that was synced by `fdatasync` can be in any file, under its old times.
    fn keep(&self) -> Keep {
        if self.lifecycle.outage.is_some() { Keep::All } else { Keep::ChangedOrBusy }
    }

    fn facts(&mut self, path: &RelPath, stat: &Stat) -> Result<Option<EntryFacts>, Fatal> {
        let row = self.rows().at_path(path)?.map(|(_, row)| row);
        let seen = row.as_ref().and_then(|row| row.seen.as_ref());
        // `logged` lets the record name a content instead of keeping the file. If the file has changed since its row
        // was written, that would drop the very writes that the record is for.
        if let Some(seen) = seen.filter(|seen| is_unchanged(seen, stat)) {
            let base = row.as_ref().and_then(|row| row.base.as_ref());
            // The cluster has the content only if it is the row's base. A superseded base merely copies the disk, and
            // may never have been in the log.
            let logged = seen.body.clone().filter(|body| {
                base.is_some_and(|base| base.view.body == *body && !base.is_superseded())
            });
            // The version of a database includes the commits in the files beside it, so it is not this file's content.
            // The file itself has to be kept, or the export would pair those files with a database of another moment.
            let logged = if logged.is_some() && self.has_side_files(path) { None } else { logged };
            return Ok(Some(EntryFacts { attributes: seen.attributes(), logged }));
        }
        // The row is missing or out of date, so the attributes come from the disk. A symlink has none that are
        // replicated.
        let mut attached = None;
        if stat.kind != Kind::Symlink {
            // With `None`, the record lists the entry as unreadable and keeps no file for it, so the export can tell
            // that it is missing.
            let Ok((found, _)) = self.disk.folder.attributes_at(path) else { return Ok(None) };
            // The user attributes and ACLs, as far as they would fit into the log.
            attached = Some(self.with_lists(found).kept);
        }
        let attributes = self.seen(*stat, None, None).with(attached).attributes();
        Ok(Some(EntryFacts { attributes, logged: None }))
    }
}

impl Engine {
    /// Whether a file may have SQLite's journal or write-ahead log beside it. In doubt it has, so that it is kept.
    fn has_side_files(&self, path: &RelPath) -> bool {
        path.split().is_some_and(|(above, name)| {
            Found::from(self.disk.folder.dir(&above))
                .may_be(|dir| !side_files_of(dir, &name).is_empty())
        })
    }

    /// Records the turns that this host has just lost. It has to be called before any of their files is put back.
    pub(super) fn follow_lost_turns(&mut self) -> Result<(), Fatal> {
        // Rules and turns know this node by its name in the list of members.
        let node = self.writer_name().to_owned();
        let lost = self.lost_turns.follow(&node, self.index.services(), self.index.rules());
        // A folder is *adopted* if this node has no rows for it: it is new, was restored, or the node has lost its
        // state. Even if the service once ran in it, nothing shows that it is as the service left it. So it gets no
        // record, which could offer other files as the service's lost writes.
        if self.lifecycle.adoption.is_some() {
            return Ok(());
        }
        for (directory, token) in lost {
            let opened = self
                .disk
                .state
                .child(DISCARDED)
                .and_then(|discarded| TurnShelf::create(&discarded));
            match opened.and_then(|shelf| Ok((shelf, self.disk.folder.reopen()?))) {
                Ok((records, folder)) => {
                    records.record_and_log(&folder, &directory, token, self.wall_now_ms(), self)?;
                }
                // That costs only the record. The changed files are still set aside one by one.
                Err(error) => {
                    log::warn!(
                        "event=turn_not_recorded directory=\"{directory}\" error=\"{error}\""
                    );
                }
            }
            self.compare_lost_turn(&directory)?;
            // The checkpoint syncs the kept files. It also keeps a restart from applying the takeover again, when the
            // directory is no longer as the service left it.
            self.lifecycle.unsynced.insert_all();
            self.checkpoint_within(0);
        }
        Ok(())
    }

    fn turn_shelf(&self) -> Result<Option<TurnShelf>, FolderError> {
        let discarded = self.disk.state.work_dir()?.open_dir(&Name::made(DISCARDED.to_owned()));
        Found::from(discarded).and_then(|discarded| TurnShelf::open(&discarded)).known()
    }

    fn recorded_turns(&self) -> Result<Vec<LostTurn>, FolderError> {
        self.turn_shelf()?.map_or(Ok(Vec::new()), |shelf| shelf.turns())
    }

    /// Removes old records, unless a problem still asks the admin to decide. It needs no deadline: the locks of a service
    /// cause ticks all the time.
    pub(super) fn lost_turns_tick(&mut self) {
        // `takes_search` holds once an hour, since the rest reads the disk.
        if self.lost_turns.takes_search(self.clock.now_ms)
            && let Ok(Some(records)) = self.turn_shelf()
            // That alarm lasts until the admin has dealt with the files that were set aside. It advises `export
            // --lost`, which would fail without the record.
            && self.set_aside_alarm().is_none()
            && let Err(error) = records.expire(self.wall_now_ms())
        {
            log::warn!("event=turns_not_expired error=\"{error}\"");
        }
    }

    /// Lists or discards what only this host has of a service.
    pub(super) fn answer_about_lost(&self, request: &LostRequest) -> Answer {
        let report = || {
            let mut turns = self.recorded_turns()?;
            turns.retain(|turn| turn.directory == request.directory);
            // This counts the changes that were set aside, and on `Discard` also deletes their files.
            let set_aside = self.review_sets(request)?;
            // A record may be the only copy of the lost writes, so a mere listing must leave it.
            if let (LostAction::Discard, Some(records)) = (request.action, self.turn_shelf()?) {
                turns.iter().try_for_each(|turn| records.remove(turn))?;
            }
            let place = self.disk.state.path_of(DISCARDED).join(PLACE);
            let place = json_path::encode(place.as_os_str().as_encoded_bytes());
            Ok(LostReport { place, turns, set_aside })
        };
        report().map_or_else(
            |error: FolderError| {
                let place = self.disk.state.path_of(DISCARDED);
                Answer::Blocked(format!("cannot read or change {}: {error}", place.display()))
            },
            Answer::Lost,
        )
    }

    /// The commands for the service whose turn was recorded last, as sentences that follow another one.
    pub(super) fn lost_turn_advice(&self) -> Option<String> {
        let turns = self.recorded_turns().ok()?;
        let record = turns.iter().rev().find_map(|turn| self.index.services().at(&turn.directory));
        let service = shell_word(record.map(ServiceRecord::label)?);
        let node = &self.name;
        Some(format!(
            ". To get the data of {service} as it was before the takeover, with the lost writes, run \
             `pickbox export {service} --lost --to DIR` on {node}. To accept their loss, run \
             `pickbox approve {service} --lost` on {node}"
        ))
    }
}
