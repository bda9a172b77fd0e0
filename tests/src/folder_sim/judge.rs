//! What a success promises about the disks (P4, P11 and P12).
//!
//! Where no user of a host works, its folder is compared with the log's tree path by path. Elsewhere users may have
//! done anything to a file since it arrived. But contents are unique, so one that never arrived is noticed.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_store::engine::ports::{FolderCondition, StoreStatus};
use pickbox_types::content_id::ContentId;
use pickbox_types::record::Body;
use pickbox_types::requests::Partial;

use super::disk::bodies;
use super::host::Host;
use super::people::{Area, Presence, contents, lock};
use super::replicated_log::{content_of, length_at};
use super::world::World;

/// The successes that a run counts as judged.
pub(super) const KINDS: &[&str] = &[
    "judged: a flush",
    "judged: a wait",
    "judged: a wait for all",
    "judged: a status without pending work",
    "judged: a new host in service",
    "judged: a write",
    "judged: a read",
    "judged: a past tree",
    "judged: a lock",
    "judged: a key",
    "judged: a remembered hook",
    "judged: the sign-off of a mirror",
    "judged: a forgotten content",
];

/// Where a host keeps its changes to a directory of another writer.
pub(super) const SET_ASIDE: &str = "state/discarded/writer";

/// What a flush has to send: the folder when it was asked.
#[derive(Debug)]
pub(super) struct Unflushed {
    bodies: BTreeMap<String, Body>,
    /// The paths of the files that users had finished and closed.
    saved: BTreeMap<String, ContentId>,
    /// The deeds of its users so far.
    deeds: u64,
    lone_top: String,
}

/// Whether a path is at or below another one. The empty path is the folder.
pub(super) fn is_within(path: &str, top: &str) -> bool {
    top.is_empty() || path.strip_prefix(top).is_some_and(|it| it.is_empty() || it.starts_with('/'))
}

fn area_of(path: &str) -> Option<Area> {
    Area::of(&format!("folder/{path}"))
}

impl World {
    /// Whether the users of a host never change a path.
    fn is_left_alone(host: &Host, path: &str) -> bool {
        let is_own = path.starts_with(&format!("alone{}-", host.at));
        let is_shared = area_of(path).is_some() && !lock(&host.people).is_reader;
        !is_own && !is_shared
    }

    /// Fails unless the folder of a host shows so many entries of the log below a path.
    pub(super) fn check_shows(&self, at: usize, length: usize, below: &str) -> Result<(), String> {
        let host = &self.hosts[at];
        let presence = lock(&host.people).presence;
        if presence == Presence::FolderLost {
            return Err(format!("the folder of host {at} is missing"));
        }
        if length > host.next {
            return Err(format!("host {at} has only got {} entries", host.next));
        }
        let (tree, disk) = (self.log.tree(length), bodies(&host.fs, "folder"));
        let mut shown: Vec<_> = disk.values().filter_map(content_of).collect();
        // A later change may have moved it aside, or a user to a name that a new version took.
        contents(&host.fs, "state/quarantine", &mut shown);
        // Or a user has moved it into the directory of another writer, while its creation was on its way.
        contents(&host.fs, SET_ASIDE, &mut shown);
        let paths: BTreeSet<_> = tree.keys().chain(disk.keys()).collect();
        for path in paths.into_iter().filter(|path| is_within(path, below)) {
            let (agreed, actual) = (tree.get(path).map(|(_, body)| body), disk.get(path));
            if agreed == actual || !self.log.is_unchanged(path, length, host.next) {
                continue;
            }
            let may_be_stray = host.has_adopted && self.strays.concern(path);
            let is_wrong = if Self::is_left_alone(host, path) && !may_be_stray {
                true
            } else if path.starts_with(&format!("alone{at}-")) {
                false
            } else {
                let is_ended = |content| {
                    // A user has moved it over another file, which a newer version may have replaced.
                    let is_moved = self.log.bringers(content).len() > 1;
                    lock(&self.written).ended.contains(&(at, content))
                        || (is_moved || host.damaged.contains(&content))
                            && !Self::is_left_alone(host, path)
                };
                agreed.and_then(content_of).is_some_and(|it| !shown.contains(&it) && !is_ended(it))
            };
            if is_wrong && !host.may_differ(path, agreed, actual) {
                return Err(format!(
                    "{path} is {actual:?} on host {at}, and {agreed:?} in the log"
                ));
            }
        }
        Ok(())
    }

    /// Notes what a flush that is asked for now has to send.
    pub(super) fn unflushed(&self, at: usize) -> Unflushed {
        let (fs, people) = (&self.hosts[at].fs, lock(&self.hosts[at].people));
        let folder = people.folder_path();
        let bodies = bodies(fs, folder);
        let files =
            bodies.iter().filter_map(|(path, body)| Some((path.clone(), content_of(body)?)));
        // An earlier flush may have reported these, though the folder still has them.
        let mut set_aside = Vec::new();
        contents(fs, SET_ASIDE, &mut set_aside);
        let saved = files.filter(|(path, content)| {
            people.saved.contains(content)
                && !set_aside.contains(content)
                && !fs.is_open(&format!("{folder}/{path}"))
        });
        let (saved, deeds) = (saved.collect(), people.deeds);
        Unflushed { bodies, saved, deeds, lone_top: people.lone.top() }
    }

    /// Fails unless the log has what a flush had to send, except for what its answer names.
    pub(super) fn check_flushed(
        &self,
        (at, below): (usize, &str),
        before: &Unflushed,
        answer: &Partial,
    ) -> Result<(), String> {
        let (host, length) = (&self.hosts[at], length_at(answer.index));
        let named = [&answer.open, &answer.held, &answer.unreadable];
        let is_whole = named.iter().all(|sample| sample.count == 0);
        let is_still = lock(&host.people).deeds == before.deeds;
        // Files may have left the paths that the request or the answer name.
        if !(is_still || is_whole && below.is_empty())
            || named.iter().any(|sample| sample.count > sample.paths.len())
        {
            return Ok(());
        }
        let excused: Vec<_> =
            named.iter().flat_map(|it| &it.paths).map(ToString::to_string).collect();
        for (path, content) in before.saved.iter().filter(|(path, _)| is_within(path, below)) {
            let is_sent = self.log.bringers(*content).first().is_some_and(|first| *first <= length);
            let is_ended = lock(&self.written).ended.contains(&(at, *content));
            // What depends on a held deletion waits with it.
            let is_excused = answer.held.count > 0 || excused.iter().any(|it| is_within(path, it));
            if !(is_sent || is_ended || is_excused || host.may_withhold(*content)) {
                return Err(format!("{path} ({content}) is not in the log"));
            }
        }
        if is_whole && is_still {
            self.check_lone_flushed(at, below, before, length)
        } else {
            Ok(())
        }
    }

    /// After a flush, the log has the directory of the host's lone writer exactly.
    fn check_lone_flushed(
        &self,
        at: usize,
        below: &str,
        before: &Unflushed,
        length: usize,
    ) -> Result<(), String> {
        let people = lock(&self.hosts[at].people);
        if !people.lone.is_exact() || people.lone.top() != before.lone_top {
            return Ok(());
        }
        let (tree, top) = (self.log.tree(length), before.lone_top.trim_start_matches("folder/"));
        let paths = tree.keys().chain(before.bodies.keys());
        for path in paths.filter(|path| is_within(path, top) && is_within(path, below)) {
            let (agreed, actual) = (tree.get(path).map(|(_, body)| body), before.bodies.get(path));
            if agreed != actual {
                return Err(format!("{path} was {actual:?}, and is {agreed:?} in the log"));
            }
        }
        Ok(())
    }

    /// Judges what a status says about the folder: that it shows an index, and that nothing is pending.
    pub(super) fn judge_status(&mut self, at: usize, status: &StoreStatus) -> Result<(), String> {
        let host = &self.hosts[at];
        let pending = status.undecided + status.unplaced + status.held + status.left_out;
        // The watcher checks the path of the folder from time to time.
        let is_here = lock(&host.people).presence != Presence::FolderLost;
        if !status.live || pending > 0 || !is_here || !host.has_seen_all() {
            return Ok(());
        }
        let judged = if status.placed == status.applied {
            self.check_shows(at, length_at(status.applied), "")
                .and_then(|()| self.check_is_sent(at))
        } else {
            Err(format!("it has placed {} of {}", status.placed, status.applied))
        };
        self.report.tally.note("judged: a status without pending work");
        judged.map_err(|wrong| format!("host {at} has nothing pending, but {wrong}"))
    }

    /// Fails unless the log has all that the users of a host have saved.
    fn check_is_sent(&self, at: usize) -> Result<(), String> {
        // Without a watch, a change is not noticed before the next walk.
        if self.conditions.lacks_watches() || lock(&self.hosts[at].people).folder_moves > 0 {
            return Ok(());
        }
        let index = super::replicated_log::index_at(self.hosts[at].next);
        self.check_flushed((at, ""), &self.unflushed(at), &Partial { index, ..Partial::default() })
    }

    /// A new host goes into service (`/serving`) only with all that the cluster had when it joined.
    pub(super) fn judge_filling(&mut self, at: usize) -> Result<(), String> {
        let Some(length) = self.hosts[at].joined_at else { return Ok(()) };
        let status = self.hosts[at].status_if_up(self.now_us)?;
        if status.is_none_or(|status| status.folder != FolderCondition::Filled) {
            return Ok(());
        }
        self.tell(format!("host {at}: is in service"));
        self.report.tally.note("judged: a new host in service");
        self.hosts[at].joined_at = None;
        let mut people = lock(&self.hosts[at].people);
        let was_reader = std::mem::replace(&mut people.is_reader, true);
        drop(people);
        let judged = self.check_shows(at, length, "");
        let mut people = lock(&self.hosts[at].people);
        (people.is_reader, people.presence) = (was_reader, Presence::AtWork);
        judged.map_err(|wrong| format!("host {at} is in service, but {wrong}"))
    }

    /// Fails if the log has a private content outside the private directory.
    pub(super) fn check_areas(&self) -> Result<(), String> {
        let written = lock(&self.written);
        let is_private = |body| content_of(body).is_some_and(|it| written.private.contains(&it));
        let mut files = self.log.newest_tree().iter();
        match files
            .find(|(path, (_, body))| is_private(body) && area_of(path) != Some(Area::Private))
        {
            Some((path, _)) => Err(format!("a private file has turned up at {path}")),
            None => Ok(()),
        }
    }

    /// Fails if an ignored content has reached another host.
    pub(super) fn check_secrets(&self) -> Result<(), String> {
        for host in &self.hosts {
            let mut found = Vec::new();
            contents(&host.fs, "", &mut found);
            let written = lock(&self.written);
            let is_foreign =
                |it: &&ContentId| written.secrets.get(it).is_some_and(|by| *by != host.at);
            if let Some(content) = found.iter().find(is_foreign) {
                return Err(format!("host {} has the ignored {content}", host.at));
            }
        }
        Ok(())
    }

    /// At rest each folder shows the log's tree, and the private directory has its restrictions.
    pub(super) fn check_folders_at_rest(&self) -> Result<(), String> {
        let tree = self.log.newest_tree();
        let agreed: BTreeMap<_, _> =
            tree.iter().map(|(path, it)| (path.clone(), it.1.clone())).collect();
        for host in &self.hosts {
            let disk = bodies(&host.fs, "folder");
            if let Some(path) =
                agreed.keys().chain(disk.keys()).find(|it| agreed.get(*it) != disk.get(*it))
            {
                return Err(format!("at rest, {path} on host {} is not as in the log", host.at));
            }
            let tops =
                disk.keys().filter(|it| !it.contains('/') && area_of(it) == Some(Area::Private));
            for top in tops {
                let mode = host.fs.stat(&format!("folder/{top}")).map_or(0, |stat| stat.mode);
                if mode != Area::PRIVATE_MODE {
                    return Err(format!("{top} has the mode {mode:o} on host {}", host.at));
                }
            }
        }
        Ok(())
    }
}
