//! Connects [`lost_turns`](super::lost_turns) with the engine.

use pickbox_fs::{FolderError, Found};
use pickbox_support::terminal::shell_word;
use pickbox_types::json_path;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::requests::Answer;
use pickbox_types::services::{LostAction, LostReport, LostRequest, LostTurn, ServiceRecord};
use pickbox_types::stat::{Kind, Stat};

use super::disk::state_dir::DISCARDED;
use super::fatal::Fatal;
use super::lost_turns::{EntryFacts, EntryView, PLACE, TurnShelf};
use super::row_view::is_unchanged;
use super::state::Engine;

impl EntryView for Engine {
    fn facts(&mut self, path: &RelPath, stat: &Stat) -> Result<Option<EntryFacts>, Fatal> {
        let row = self.rows().at_path(path)?.map(|(_, row)| row);
        let seen = row.as_ref().and_then(|it| it.seen.as_ref());
        if let Some(seen) = seen.filter(|it| is_unchanged(it, stat)) {
            let base = row.as_ref().and_then(|it| it.base.as_ref());
            let logged = seen.body.clone().filter(|body| {
                base.is_some_and(|base| base.view.body == *body && !base.is_superseded())
            });
            // The version of a database includes the commits in the files beside it.
            let logged = logged.filter(|_| !self.has_side_files(path));
            return Ok(Some(EntryFacts { attributes: seen.attributes(), logged }));
        }
        let mut attached = None;
        if stat.kind != Kind::Symlink {
            let Ok((found, _)) = self.disk.folder.attributes_at(path) else { return Ok(None) };
            attached = Some(self.with_lists(found).kept);
        }
        let attributes = self.seen(*stat, None, None).with(attached).attributes();
        Ok(Some(EntryFacts { attributes, logged: None }))
    }
}

impl Engine {
    fn has_side_files(&self, path: &RelPath) -> bool {
        path.split().is_some_and(|(above, name)| {
            Found::from(self.disk.folder.dir(&above))
                .may_be(|dir| !self.side_files_of(dir, &name).is_empty())
        })
    }

    /// Records the turns that this host has just lost. It has to be called before any of their files is put back.
    pub(super) fn follow_lost_turns(&mut self) -> Result<(), Fatal> {
        let node = self.writer_name().to_owned();
        let lost = self.lost_turns.follow(&node, self.index.services(), self.index.rules());
        // A folder that is new to this node is not the one in which the service ran.
        if self.lifecycle.adoption.is_some() {
            return Ok(());
        }
        for (directory, token) in lost {
            let opened = self.disk.state.child(DISCARDED).and_then(|it| TurnShelf::create(&it));
            let outcome = match opened.and_then(|it| Ok((it, self.disk.folder.reopen()?))) {
                Ok((records, folder)) => {
                    records.record(&folder, (&directory, token), self.wall_now_ms(), self)?
                }
                Err(error) => Err(error.into()),
            };
            match outcome {
                Ok(()) => log::info!("event=turn_recorded directory=\"{directory}\" turn={token}"),
                Err(error) => {
                    log::warn!(
                        "event=turn_not_recorded directory=\"{directory}\" error=\"{error}\""
                    );
                }
            }
            // This syncs the kept files, and keeps a restart from applying the takeover again.
            self.lifecycle.unsynced.insert_all();
            self.checkpoint_within(0);
        }
        Ok(())
    }

    fn turn_shelf(&self) -> Result<Option<TurnShelf>, FolderError> {
        let discarded = self.disk.state.work_dir()?.open_dir(&Name::made(DISCARDED.to_owned()));
        Found::from(discarded).and_then(|it| TurnShelf::open(&it)).known()
    }

    fn recorded_turns(&self) -> Result<Vec<LostTurn>, FolderError> {
        self.turn_shelf()?.map_or(Ok(Vec::new()), |it| it.turns())
    }

    /// Removes old records, unless a problem still asks the admin to decide. It needs no deadline: the locks of a service
    /// cause ticks all the time.
    pub(super) fn lost_turns_tick(&mut self) {
        if self.lost_turns.takes_search(self.clock.now_ms)
            && let Ok(Some(records)) = self.turn_shelf()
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
            turns.retain(|it| it.directory == request.directory);
            let set_aside = self.review_sets(request)?;
            if let (LostAction::Discard, Some(records)) = (request.action, self.turn_shelf()?) {
                turns.iter().try_for_each(|it| records.remove(it))?;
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
        let record = turns.iter().rev().find_map(|it| self.index.services().at(&it.directory));
        let service = shell_word(record.map(ServiceRecord::label)?);
        let node = &self.name;
        Some(format!(
            ". To get the data of {service} as it was before the takeover, with the lost writes, run \
             `pickbox export {service} --lost --to DIR` on {node}. To accept their loss, run \
             `pickbox approve {service} --lost` on {node}"
        ))
    }
}
