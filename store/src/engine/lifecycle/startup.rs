//! The start of an engine: recovers what the last run did, and finds what changed meanwhile.
//!
//! The index is as of the last checkpoint. The journal brings the rows up to the moment of the stop, and a kill does
//! not damage it. Before an entry of the folder is placed, moved or changed, the journal gets an *intent*: the row as
//! it will be. If it ends with one, the inode in the folder tells whether that change was made.
//!
//! Disk and log are not compared before the log is applied up to the opening entry of this run. Then each proposal of
//! the former run is either committed or never will be.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use pickbox_fs::Found;
use pickbox_raft::api::Command;
use pickbox_raft_core::ids::{Index, Serial};
use pickbox_raft_core::log::{Payload, Proposal};
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;

use crate::background::{Bell, DeferredJobs};
use crate::engine::clients::Clients;
use crate::engine::clock::Clock;
use crate::engine::cluster::{ClusterState, Metrics};
use crate::engine::cuts::{CutEvent, Cuts, noted_turns};
use crate::engine::databases::Databases;
use crate::engine::deletions::Deletions;
use crate::engine::disk::folder_identity::{self, Checked, FolderOptions, FolderOwner, Standing};
use crate::engine::disk::owners::Owners;
use crate::engine::disk::{Directories, DiskState};
use crate::engine::fatal::Fatal;
use crate::engine::forgetting::Forgetting;
use crate::engine::git::LostLists;
use crate::engine::inbound::Inbound;
use crate::engine::keeping::{Keeping, backfill};
use crate::engine::lifecycle::adoption::{self, ExistingFilesPolicy};
use crate::engine::lifecycle::folder_age::AgeNotes;
use crate::engine::lifecycle::lost::{has_used_state, was_set_aside};
use crate::engine::lifecycle::options::EngineOptions;
use crate::engine::lifecycle::{Lifecycle, Start, StartPhase, filling};
use crate::engine::mounts::Mounts;
use crate::engine::mounts::saves::Saves;
use crate::engine::order::Order;
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::outbound::{Contents, Outbound};
use crate::engine::past::ending::EndingSnapshots;
use crate::engine::pending::Pending;
use crate::engine::ports::Outgoing;
use crate::engine::rows::Rows;
use crate::engine::rows::journal_file::JournalFile;
use crate::engine::scrub::Scrubs;
use crate::engine::sightings::Sightings;
use crate::engine::sightings::ignoring::Lost;
use crate::engine::state::Engine;
use crate::engine::writers::Writers;
use crate::index::IndexDb;
use crate::placed::journal::{Replay, replay};
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Opens an engine and recovers the rows of the last run.
    ///
    /// # Errors
    /// When the index or the state directory fails, or the folder is another one.
    pub fn open(options: EngineOptions, index: IndexDb) -> Result<Self, Fatal> {
        let EngineOptions { cluster, me, state, .. } = &options;
        // `former`: this node was admitted anew, and its old index was moved to `lost`.
        let owner = FolderOwner { cluster: *cluster, node: *me, former: was_set_aside(state)? };
        let rules =
            FolderOptions { folder: options.folder_rule, existing_files: options.existing_files };
        let Checked { standing, mark, former_member } =
            folder_identity::check(&index, &options.folder, state, owner, rules)?;
        // This is the first run on the folder, or it is not the one that the rows describe (`Anew`: restored or
        // replaced). It must not be served before it has all files, and the old versions have to be fetched.
        if matches!(standing, Standing::First | Standing::Anew) {
            filling::note(&index)?;
            backfill::note(&index)?;
        }
        let (journal, mut former) = JournalFile::open(&state.dir()?)?;
        if standing == Standing::Anew {
            // These journals describe the former folder. No later start may find them beside the new rows.
            former.clear();
            journal.remove_older(&state.dir()?)?;
            state.dir()?.sync()?;
        }
        // A new node takes the mode of the folder itself from the others, if that is stricter. Otherwise users could
        // read files here that they cannot reach on the other hosts. A folder that was this node's before, founds the
        // cluster, or is merged with it, has the mode that its admin gave it. A stricter one could lock its users out.
        // A folder that has only the mark of a former member counts as new: it may be a copy of another host's.
        let is_new = standing == Standing::First
            && !owner.former
            && !owner.is_founder()
            && options.existing_files != ExistingFilesPolicy::Merge;
        let mut engine = Self::new(options, index, standing, mark, journal)?;
        if is_new {
            engine.await_folder_mode()?;
        }
        if standing == Standing::Anew {
            engine.forget_former_disk()?;
        }
        // Only now may the mark go: it can be all that said that the folder went back.
        engine.load_sent_mark(standing)?;
        // A node that lost its state has lost its *pins*, which keep files on this host after their ignore rule is
        // gone. Such files must not be sent as new ones. With `--discard-local`, a person has decided about the files
        // that the log does not have. The pins are in the state directory, so only a new index (`First`) can mean that
        // they are lost. `adopts_former` holds if the old state was set aside, or the folder has a former member's
        // mark.
        if standing == Standing::First
            && engine.adopts_former()
            && !engine.discards_existing_files()
        {
            // If the state directory was in use, it still has the pins, and only the rows are lost: just the files that
            // a known rule may have covered are withheld. Otherwise any file may have had a pin, unless the mark
            // (`StateOf`) turns out to be another host's, whose folder was copied.
            let has_state = has_used_state(&engine.disk.state)?;
            let without_state = former_member.map_or(Lost::Pins, Lost::StateOf);
            engine.note_pin_loss(if has_state { Lost::Rows } else { without_state })?;
        }
        engine.recover_rows(&former)
    }

    /// Drops what the index says about the disk of the last run. The history may have gone back with the folder.
    fn forget_former_disk(&mut self) -> Result<(), Fatal> {
        // The stored mount and floor are of the former disk. By them, this start would detect an outage, and could take
        // the differences of this folder for damage.
        self.forget_outages()?;
        // The notes vouch that this disk has the data of a service's turn, which a restored disk may lack.
        noted_turns::forget(&self.index)?;
        // Contents that an admin had erased may be back, and old versions may be missing.
        self.repeat_forgetting()?;
        self.begin_backfill(Index::ZERO)?;
        // The stamp on the disk showed that the folder went back. Once this start has advanced it, only the index says
        // that the folder is to be adopted.
        Ok(self.index.checkpoint()?)
    }

    fn new(
        options: EngineOptions,
        index: IndexDb,
        standing: Standing,
        mark: Option<String>,
        journal: JournalFile,
    ) -> Result<Self, Fatal> {
        let lifecycle = Self::first_lifecycle(&options, &index)?;
        let EngineOptions { me, name, incarnation, folder, state, history, .. } = options;
        let mounts = Mounts::new(&folder, Saves::load(state.dir()?)?);
        let directories = Directories { folder, state, history };
        let is_simulated = directories.folder.is_simulated();
        let owners = Owners::new(options.owners, options.accounts, options.missing_accounts);
        Ok(Self {
            me,
            name,
            incarnation,
            out: VecDeque::new(),
            clock: Clock::default(),
            rows: Rows::new(journal, options.owners),
            pending: Pending::default(),
            disk: DiskState::new(directories, standing, mark, owners, &index)?,
            outbound: Outbound::default(),
            deletions: Deletions::new(options.holds, options.brake, is_simulated),
            lost_lists: LostLists::default(),
            sightings: Sightings::default(),
            cluster: ClusterState::new(options.newest),
            clients: Clients::new(incarnation),
            inbound: Inbound::default(),
            contents: Contents::default(),
            keeping: Keeping::default(),
            ending: EndingSnapshots::default(),
            lifecycle,
            databases: Databases::default(),
            writers: Writers::load(&index)?,
            lags: crate::engine::lag::Lags::default(),
            lost_turns: crate::engine::lost_turns::LostTurns::default(),
            stranded_services: crate::engine::whole_cuts::StrandedServices::new(),
            takeover_bars: crate::engine::takeover_bar_adapter::TakeoverBars::default(),
            service_attributes: crate::engine::local_attributes_adapter::ServiceAttributes::default(
            ),
            cuts: Cuts::default(),
            mounts,
            bell: Bell::default(),
            deferred_jobs: DeferredJobs::default(),
            scrubs: Scrubs::default(),
            forgetting: Forgetting::default(),
            order: Order::default(),
            metrics: Metrics::default(),
            index,
        })
    }

    /// The lifecycle at a start, with the adoption that this run begins or continues.
    fn first_lifecycle(options: &EngineOptions, index: &IndexDb) -> Result<Lifecycle, Fatal> {
        let EngineOptions { folder, state, .. } = options;
        let age_notes = AgeNotes::new(options.cluster);
        // No age is noted during an adoption, so each of its runs reads the one that the folder came with.
        let age = age_notes.read(folder.root(), &state.dir()?, !has_used_state(state)?)?;
        Ok(Lifecycle {
            adoption: adoption::under_way(index, age)?,
            start: Start { flag: options.existing_files, time: wall_time(folder) },
            age_notes,
            ..Lifecycle::default()
        })
    }

    /// Replays the journals of the last run, loads the state of each part, and makes the result durable.
    fn recover_rows(mut self, former: &[Vec<u8>]) -> Result<Self, Fatal> {
        self.detect_outage()?;
        self.lifecycle.kept_log.checkpointed(self.lifecycle.checkpoint.floor.index);
        let mut before = BTreeMap::new();
        let mut noted = Vec::new();
        // Attributes and owners that the last run may have set only in part. They must not pass for a user's change.
        self.load_half_set()?;
        self.load_stand_ins()?;
        for bytes in former {
            let replayed = replay(bytes);
            // The end of a journal may be torn by a kill or a power outage.
            if replayed.valid_bytes < bytes.len() {
                log::warn!(
                    "event=journal_cut valid_bytes={} bytes={}",
                    replayed.valid_bytes,
                    bytes.len()
                );
            }
            if let Some(flight) = &replayed.flight {
                self.outbound.former.clone_from(flight);
            }
            noted.extend(replayed.rows.keys().copied());
            self.replay_rows(replayed, &mut before)?;
        }
        // This needs the replayed rows: they show which of those files the last run has looked at since.
        self.drop_outdated_half_set()?;
        if let Some(note) = &self.outbound.former {
            // The last run had a proposal in flight. If it was committed, its entry is among those that are applied
            // next, so its rows must not be proposed again meanwhile.
            for row in note.rows.iter().flatten() {
                self.pending.send(row.id);
            }
            // The former journals are removed below, so the new one has to have the note.
            self.rows.note_flight(self.outbound.former.clone());
            self.flush_journal()?;
            // `flush_journal` tolerates a full disk. But without the note, a further start would not know the proposal.
            if !self.is_journal_written() {
                return Err(Fatal::Journal(std::io::ErrorKind::StorageFull.into()));
            }
        }
        self.rows.resume(&self.index)?;
        self.load_folder_mode()?;
        self.load_filling()?;
        // The index has entries, but the directory of old versions had to be made anew.
        // On a new node it is made anew too, and nothing was lost.
        if self.disk.state.has_new_history() && self.index.position().index.get() > 0 {
            log::warn!(
                "event=history_lost action=\"fetching the old versions from the other hosts\""
            );
            self.begin_backfill(Index::ZERO)?;
        } else {
            self.load_backfill()?;
        }
        // Each part reads what it has stored.
        self.load_first_files()?;
        self.load_pause()?;
        self.load_hold_number()?;
        // The deletions that were committed before their hold began, which an admin can still take back.
        self.load_escaped()?;
        self.load_overwrites()?;
        self.load_forgetting()?;
        self.load_directory_times()?;
        self.load_rules()?;
        // The edits that another host's rename has taken away from their paths.
        self.load_carried()?;
        self.rules_changed()?;
        self.snapshots_changed();
        self.load_changes()?;
        self.load_hooks()?;
        self.load_mirror_contacts()?;
        // Whether a majority had found this node's state to be wrong.
        self.load_verdict()?;
        self.recover_staging(&before)?;
        self.recover_quarantine()?;
        self.recover_kept_wals()?;
        // The last run may have made a read-only directory writable to place a file in it.
        self.close_left_open(&noted)?;
        // Files that changed just before the last stop may hide a write under the same times, so the first scan reads
        // them again. The time of that stop comes from the former journals, and has to be stored before they are
        // removed below.
        self.begin_racy()?;
        self.load_rotten()?;
        // By the stamp, a later start notices a disk snapshot from before this one.
        self.advance_stamp()?;
        self.index.checkpoint()?;
        // Only now does the index have all that the former journals had.
        let state = self.disk.state.dir()?;
        self.rows.remove_older_journals(&state)?;
        Ok(self)
    }

    /// Writes the rows of one journal, and completes its last intent if the folder shows it. `before` gets the row that
    /// the intent replaced: the file that came out of the folder is compared with that.
    fn replay_rows(
        &mut self,
        replayed: Replay,
        before: &mut BTreeMap<FileId, Placed>,
    ) -> Result<(), Fatal> {
        self.tables()?.put_all(&replayed.rows)?;
        let Some((id, row)) = replayed.intent else { return Ok(()) };
        if let (Some(old), Some(base)) = (self.row(id)?, &row.base)
            && (old.parent, &old.name, &old.seen) == (row.parent, &row.name, &row.seen)
        {
            // With the same place (`parent`, `name`) it was no move, and with the same `seen` no exchange. So the
            // intent was to set attributes, and the inode cannot tell whether that was done. Those that the disk shows
            // go into the base, or they would be sent as a user's. `None` means that it shows none or cannot be read;
            // the next look then sorts that out.
            if let Some(row) = self.with_attributes_set(id, &old, &base.view.attributes) {
                self.tables()?.put(id, Some(&row))?;
            }
            return Ok(());
        }
        let Some(row) = self.exposed(row) else { return Ok(()) };
        // A moved directory has to be searched for ignored files, and the last run may not have got to that. A rule for
        // their former path no longer matches, so they would be sent.
        self.note_interrupted_move(id, &row)?;
        if let (Some(old), Some(base)) = (self.row(id)?, &row.base) {
            before.insert(base.id, old);
        }
        self.tables()?.put(id, Some(&row))?;
        Ok(())
    }

    /// The row of an intent, if its file was placed.
    fn exposed(&mut self, mut row: Placed) -> Option<Placed> {
        // Only defensive: every intent has the inode that is to be at its name, and nothing else could prove it.
        let seen = row.seen.clone()?;
        // A failed look drops the intent too. The row stays as it was, and if the file was placed after all, the scan
        // finds it like any change.
        let Found::Present(stat) = self.look_for(&row) else { return None };
        // The placing gave the file a new change time. The row takes it only if the file is as it was placed: otherwise
        // it would hide what a user has changed since.
        let read = self.read_attributes(row.parent, &row.name, &stat, Some(&seen));
        // Size and modification time show a write. A change of extended attributes moves only the change time, so they
        // are compared themselves.
        if stat.same_content_hint(&seen.stat)
            && read.is_ok_and(|read| read.attached.xattrs == seen.xattrs)
        {
            row.seen = Some(seen.with_stat(stat));
        }
        Some(row)
    }

    /// Proposes the opening entry of this run. It also ends the former run: no proposal of it is committed later.
    pub(in crate::engine) fn ask_to_open(&mut self) {
        let proposal = Proposal {
            origin: self.me,
            incarnation: self.incarnation,
            serial: Serial::new(1),
            holders: None,
            payload: Payload::Open { name: self.name.clone() },
        };
        self.out.push_back(Outgoing::Log(Command::Propose(Arc::new(proposal))));
    }

    /// The opening entry of this run is applied, and the level is high enough: from now on disk and log are compared.
    pub(in crate::engine) fn go_live(&mut self) -> Result<(), Fatal> {
        // Contents that the start found in staging go to the history unless a file needs them, which is known only now.
        self.retire_found()?;
        self.lifecycle.phase = StartPhase::Scanning;
        // The cluster may just have come from a level at which ignored files stayed in its tree.
        self.search_for_ignored(FileId::ROOT);
        // A power outage loses the rows of the files that were placed or sent just before it.
        if self.lifecycle.outage.is_some() {
            self.ask_after_long_absence()?;
        }
        if let Some(former) = self.outbound.former.take() {
            // No entry had the proposal of the former run, but a state that was taken over from another node may
            // include it. Without their new bases, the next edits of its rows would conflict with this node's own
            // versions.
            if !self.link_unseen(&former)?.is_empty() {
                // The log shows no sign of some of them, but it may have forgotten that they were committed.
                self.ask_after_long_absence()?;
            }
            former.rows.iter().flatten().for_each(|row| self.pending.land(row.id));
            self.note_flight(None);
        }
        self.begin_sent_mark();
        self.step_cuts(CutEvent::ServicesChanged)?;
        self.check_versions_after_outage();
        self.begin_scan_after_outage()?;
        // Before the first file is compared: the log may have removed the rules that kept files of an adopted folder on
        // this host.
        self.keep_former_rules(LocalId::ROOT)?;
        // The replay may have brought the lines that ignored files in a directory that the last run was moving.
        self.finish_interrupted_move()?;
        self.search_after_pin_loss()?;
        // The watcher walks the folder at its start. Its sightings waited until now.
        self.compare_all()
    }

    /// The watcher has walked the directory `top`. The first walk of the whole folder ends the start.
    pub(in crate::engine) fn walk_done(
        &mut self,
        top: &RelPath,
        complete: bool,
    ) -> Result<(), Fatal> {
        self.writers.lost.note_walk(top);
        // A walk of one directory says nothing about the rest. `is_live` is only defensive: no sighting is read while
        // the log is being replayed.
        if !top.is_root() || !self.is_live() {
            return Ok(());
        }
        // The start ends all the same, or one unreadable directory would stop the node for good. A power outage stays
        // open for such a directory, and its files are judged when they are found.
        if !complete {
            log::warn!("event=scan_incomplete");
        }
        // After a power outage, the rows have waited for the first walk of the folder to be judged. The change of the
        // phase ends `is_recovering`, so a later walk does not judge them again.
        let was_recovering = self.is_recovering();
        self.lifecycle.phase = StartPhase::Live;
        if was_recovering { self.judge_after_outage() } else { Ok(()) }
    }
}
