//! What the service has written, and whether its next start may lack any of it.
//!
//! The ledger knows the disks, the log and the faults. It takes nothing from a supervisor as an excuse.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_supervisor::machine::Time;
use pickbox_types::content_id::ContentId;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::services::{HostTrouble, TurnEnd};

use super::cuts::STORE;
use super::cuts::database::DATABASE;
use super::network::Network;
use super::{TOP, directory};
use crate::folder_sim::disk::bodies;
use crate::folder_sim::judge::{SET_ASIDE, is_within};
use crate::folder_sim::people::contents;
use crate::folder_sim::replicated_log::content_of;
use crate::folder_sim::world::World;

const SAME_HOST: &str = "judged: a service finds all writes on the same host";
const OTHER_HOST: &str = "judged: a service finds all writes on another host";
const CRASHED: &str = "excused: a service lacks writes of a host that crashed";
const ABSENT: &str = "excused: a service lacks writes of a host that the majority lost";
const OVERDUE: &str = "excused: a service lacks writes that were awaited for 90 s";
const REPORTED: &str = "judged: a write that a takeover has lost is set aside, with a problem";
/// What a run counts of this.
pub(super) const KINDS: [&str; 6] = [SAME_HOST, OTHER_HOST, REPORTED, CRASHED, ABSENT, OVERDUE];

/// How long the standbys wait for a living writer, as the manual states it.
const PATIENCE: Duration = Duration::from_secs(90);

/// A pause of the host on which the service ran last.
#[derive(Default)]
pub(super) struct WriterPause {
    /// Whether it lasts, and the admin has not asked to go on without that host.
    pub(super) is_on: bool,
    /// Whether another host has taken over meanwhile, although the turn was not sent. Nothing excuses that.
    is_overtaken: bool,
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) last_number: u64,
    /// The directory as the service has left it.
    files: BTreeMap<String, ContentId>,
    /// The host on which it ran last, and until when.
    pub(super) host: usize,
    pub(super) ran_until: Time,
    /// Whether that host has lost its power since the start.
    has_crashed: bool,
    /// What the last power cut there has left in the directory of a service with cuts.
    at_power_cut: BTreeSet<ContentId>,
    /// Those contents that the log lacked when another host took over, each with its host.
    lost_writes: BTreeSet<(usize, ContentId)>,
    /// The directory in the log when the host was put back to an image.
    flushed: BTreeMap<String, ContentId>,
    /// The latest lock of the service before another host took over, and why that host need not have waited.
    lock: Option<Index>,
    excuse: Option<&'static str>,
    is_taken_over: bool,
    pub(super) pause: WriterPause,
    /// Whether the admin has given up committed writes. Only the judge of cuts checks the next start then.
    has_fallen_back: bool,
    /// The nodes that the record has called left behind, and those that it has to.
    reported: BTreeSet<String>,
    left_behind: BTreeSet<String>,
}

impl Ledger {
    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn note_write(&mut self, name: &str, bytes: &[u8]) {
        self.files.insert(name.to_owned(), ContentId::of(bytes));
    }

    pub(super) fn note_deletion(&mut self, name: &str) {
        self.files.remove(name);
    }

    pub(super) fn note_restore(&mut self, world: &World) {
        self.files = files_of(world, self.host);
    }

    pub(super) fn note_fall_back(&mut self) {
        self.has_fallen_back = true;
    }

    /// A recovery has cut the log. The service's last host was left out, and must keep all that the log now lacks.
    pub(super) fn note_recovery(&mut self, world: &World) {
        (self.has_fallen_back, self.has_crashed) = (true, true);
        self.note_lost(world, plain_contents(world, self.host));
    }

    pub(super) fn note_power_cut(&mut self, world: &World, at: usize) {
        if at == self.host {
            self.has_crashed = true;
        }
        if at == self.host && !self.is_taken_over && has_cuts(world) {
            self.at_power_cut = plain_contents(world, at);
        }
    }

    /// The last host of the service is put back to an image, which destroys its later writes. The log had `former` when
    /// the image was taken.
    pub(super) fn note_image(&mut self, world: &World, former: &BTreeMap<String, ContentId>) {
        self.has_crashed = true;
        self.forget_lost_writes(self.host);
        self.flushed = logged_files(world);
        if !has_cuts(world) {
            // Files are sent one by one. So an edit on the image that never left is still later than the log's version.
            let on_image = files_of(world, self.host);
            self.flushed.retain(|name, content| {
                former.get(name) != Some(content) || on_image.get(name) == Some(content)
            });
        }
    }

    /// What a host had set aside may have gone with its disk.
    pub(super) fn forget_lost_writes(&mut self, at: usize) {
        self.lost_writes.retain(|(host, _)| *host != at);
    }

    /// Whether the log has a numbered file after this one.
    pub(super) fn has_sent_after(&self, world: &World, number: u64) -> bool {
        let is_later = |name: &str| name.parse().is_ok_and(|it: u64| it > number);
        self.files.iter().any(|(name, content)| is_later(name) && world.log.has_had(*content))
    }

    /// At rest, each write that outlasted a power cut and was lost in a takeover is kept, and a problem says so.
    pub(super) fn check_lost_writes(&self, world: &mut World) -> Result<(), String> {
        for (at, content) in &self.lost_writes {
            let mut kept = Vec::new();
            contents(&world.hosts[*at].fs, SET_ASIDE, &mut kept);
            let alarms = world.hosts[*at].status(world.now_us)?.alarms;
            if !kept.contains(content) || alarms.iter().all(|it| it.kind != ProblemKind::SetAside) {
                return Err(format!("a takeover lost {content}, and host {at} does not say so"));
            }
            world.report.tally.note(REPORTED);
        }
        Ok(())
    }

    /// Looks at the log after an entry. A takeover is judged by the moment at which its lock was granted.
    pub(super) fn note_entry(&mut self, world: &World, network: &Network) {
        let (state, directory) = (world.log.state(), directory());
        let troubles = world.service_record().into_iter().flat_map(|it| &it.hosts);
        let left = troubles.filter(|(_, trouble)| **trouble == Some(HostTrouble::LeftBehind));
        // On the last writer, that is the bar against a takeover.
        let writer = world.service_record().and_then(|it| Some(&it.awaited_turn()?.node));
        self.reported.extend(left.map(|(node, _)| node).filter(|it| Some(*it) != writer).cloned());
        if self.is_taken_over {
            return;
        }
        if let Some((token, _)) = state.locks().iter().find(|(_, it)| it.path == directory)
            && self.lock.replace(token) != Some(token)
        {
            self.excuse = self.excuse_for_takeover(world, network);
        }
        let node = world.hosts[self.host].name();
        self.is_taken_over =
            state.rules().writers().any(|(path, it)| path == directory && it.node != node);
        if self.is_taken_over && std::mem::take(&mut self.pause.is_on) {
            let turns = world.service_record().into_iter().flat_map(|it| &it.turns);
            self.pause.is_overtaken = turns.rev().nth(1).is_some_and(|turn| !turn.is_sent);
        }
        let mut turns = world.service_record().into_iter().flat_map(|it| &it.turns);
        if self.is_taken_over && turns.rfind(|it| it.node == node).is_some_and(|it| !it.is_sent) {
            self.note_lost(world, self.at_power_cut.clone());
        }
    }

    /// Of these contents of the service's last host, those that the log lacks must be set aside there.
    fn note_lost(&mut self, world: &World, left: BTreeSet<ContentId>) {
        let lost = left.into_iter().filter(|it| !is_empty(*it) && !world.log.has_had(*it));
        self.lost_writes.extend(lost.map(|content| (self.host, content)));
    }

    fn excuse_for_takeover(&self, world: &World, network: &Network) -> Option<&'static str> {
        if world.service_record()?.turns.last()?.end == Some(TurnEnd::Moved) {
            None
        } else if network.went_on_without(self.host, world.now()) {
            Some(ABSENT)
        } else {
            (world.now() >= self.ran_until + PATIENCE).then_some(OVERDUE)
        }
    }

    /// Why the next start may lack writes.
    pub(super) fn excuse(&self) -> Option<&'static str> {
        match self.excuse {
            _ if self.has_crashed => Some(CRASHED),
            excuse if self.is_taken_over => excuse,
            _ => None,
        }
    }

    /// Compares the directory on which the service starts with the one that it has left.
    pub(super) fn judge_start(&mut self, world: &mut World, at: usize) -> Result<(), String> {
        if self.pause.is_overtaken {
            return Err(format!("host {at} has overtaken the paused host {} unasked", self.host));
        }
        let found = files_of(world, at);
        if std::mem::take(&mut self.has_fallen_back) {
            self.files.clone_from(&found);
        }
        self.at_power_cut.clear();
        let flushed = std::mem::take(&mut self.flushed);
        if let Some((name, _)) = flushed.iter().find(|(name, it)| found.get(*name) != Some(it)) {
            return Err(format!("after an image, the service does not find the log's {name}"));
        }
        let excuse = self.excuse();
        let mut kind = if at == self.host { SAME_HOST } else { OTHER_HOST };
        for name in self.files.keys().chain(found.keys()) {
            let (wanted, actual) = (self.files.get(name), found.get(name));
            let is_committed = |it: &ContentId| !is_empty(*it) && world.log.has_had(*it);
            match excuse {
                _ if wanted == actual => {}
                Some(excuse) if !wanted.is_some_and(is_committed) => kind = excuse,
                _ => {
                    return Err(format!(
                        "the service left {name} as {wanted:?} on host {}, and finds {actual:?} on host {at}",
                        self.host
                    ));
                }
            }
        }
        if kind == OVERDUE {
            self.left_behind.insert(world.hosts[self.host].name());
        }
        world.report.tally.note(kind);
        (self.files, self.host, self.excuse) = (found, at, None);
        (self.has_crashed, self.is_taken_over) = (false, false);
        Ok(())
    }

    /// The record has named each host whose writes were given up since the last call.
    pub(super) fn check_reports(&mut self) -> Result<(), String> {
        let reported = std::mem::take(&mut self.reported);
        match std::mem::take(&mut self.left_behind).difference(&reported).next() {
            Some(node) => Err(format!("the writes of {node} were given up without a report")),
            None => Ok(()),
        }
    }
}

/// The files of the store move between names, so only the judge of cuts follows them.
fn files_of(world: &World, at: usize) -> BTreeMap<String, ContentId> {
    let found =
        bodies(&world.hosts[at].fs, TOP).into_iter().filter(|(name, _)| !is_within(name, STORE));
    found.filter_map(|(name, body)| Some((name, content_of(&body)?))).collect()
}

/// The same in the log.
pub(super) fn logged_files(world: &World) -> BTreeMap<String, ContentId> {
    let prefix = format!("{}/", directory());
    let logged = world.log.newest_tree().iter().filter_map(|(path, (_, body))| {
        Some((path.strip_prefix(&prefix)?.to_owned(), content_of(body)?))
    });
    logged.filter(|(name, _)| !is_within(name, STORE)).collect()
}

/// Without the database: that is set aside as its files, which differ from what a connection finds.
fn plain_contents(world: &World, at: usize) -> BTreeSet<ContentId> {
    let plain = bodies(&world.hosts[at].fs, TOP).into_iter().filter(|(name, _)| name != DATABASE);
    plain.filter_map(|(_, body)| content_of(&body)).collect()
}

fn has_cuts(world: &World) -> bool {
    world.service_record().is_some_and(|record| record.cut_turn().is_some())
}

/// A power cut leaves many empty files. All other contents are unique.
fn is_empty(content: ContentId) -> bool {
    content == ContentId::of(b"")
}
