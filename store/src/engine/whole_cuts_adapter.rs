//! Connects [`whole_cuts`](super::whole_cuts) with the engine: finds the services whose last cut no reachable host has,
//! raises their alarms, and proposes the return to an earlier cut when the admin asks for it.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use pickbox_support::terminal::shell_word;
use pickbox_types::alarm::Alarm;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::op::Op;
use pickbox_types::past::{ChangeOrder, ChangeQuery, ChangeScope};
use pickbox_types::record::{Body, FileId};
use pickbox_types::requests::{Answer, Request};
use pickbox_types::services::{
    ServiceAction, ServiceChange, ServiceRecord, ServiceRefusal, WholeCut,
};
use pickbox_types::writers::WriterStatus;

use super::clients::explain::PendingItem;
use super::fatal::Fatal;
use super::outbound::api_write::ApiWrite;
use super::state::Engine;
use super::whole_cuts::{CutSearch, Finding, former_content};

/// The pages of the past that one search reads. Each has some thousands of changes, and all other work waits meanwhile.
const PAGES_MAX: u64 = 32;
/// The pause before a search is repeated, for each page that it has read.
const AGAIN_MS: u64 = 3_000;

impl Engine {
    /// Finds the stranded services, and the cuts to which they could return.
    pub(super) fn follow_stranded_services(&mut self) -> Result<(), Fatal> {
        let mut former = std::mem::take(&mut self.stranded_services);
        let mut has_changed = false;
        for directory in self.stranded_directories()? {
            let finding = match former.remove(&directory) {
                Some(known) if self.clock.now_ms < known.again_ms => known,
                known => {
                    if known.is_none() {
                        log::warn!("event=last_cut_missing directory=\"{directory}\"");
                    }
                    has_changed = true;
                    self.newest_whole_cut(&directory)?
                }
            };
            self.stranded_services.insert(directory, finding);
        }
        if has_changed || !former.is_empty() {
            let contents = self.stranded_services.values().flat_map(|it| &it.contents);
            self.disk.history.keep_whole_cuts(contents.copied().collect());
        }
        Ok(())
    }

    /// The services with cuts that no host runs, and in which a file waits for a content that no reachable host has.
    fn stranded_directories(&self) -> Result<BTreeSet<RelPath>, Fatal> {
        let mut directories = BTreeSet::new();
        for content in self.unavailable_contents() {
            // A running service has its files, and its next cut may replace the content.
            let waiting = self.services_waiting_for(content)?.into_iter();
            let stranded = waiting.filter(|it| it.running().is_none());
            directories.extend(stranded.map(|it| it.directory.clone()));
        }
        Ok(directories)
    }

    /// The services with cuts in which a file waits for a content.
    pub(super) fn services_waiting_for(
        &self,
        content: ContentId,
    ) -> Result<Vec<&ServiceRecord>, Fatal> {
        let with_cuts = || self.index.services().all().iter().filter(|it| it.uses_cuts());
        let mut found = Vec::new();
        // This only saves looking up the paths.
        if with_cuts().next().is_none() {
            return Ok(found);
        }
        for id in self.inbound.stuck.waiting_for(content) {
            let Some(path) = self.index.path_of(id)? else { continue };
            found.extend(with_cuts().find(|it| path.is_within(&it.directory)));
        }
        Ok(found)
    }

    fn newest_whole_cut(&self, directory: &RelPath) -> Result<Finding, Fatal> {
        let (Some(record), Some(past)) = (self.index.services().at(directory), self.index.past())
        else {
            return Ok(Finding::default());
        };
        let mut search = CutSearch::new(record, self.files_without_contents(directory)?);
        let order = ChangeOrder::NewestFirst;
        let mut query = ChangeQuery { path: directory.clone(), order, ..ChangeQuery::default() };
        let mut found = None;
        let mut again_ms = self.clock.now_ms;
        'pages: for _ in 0..PAGES_MAX {
            again_ms += AGAIN_MS;
            let mut rows = Vec::new();
            query.after = self.index.search_changes((&query, ChangeScope::Files), |row| {
                rows.push(row);
                ControlFlow::Continue(())
            })?;
            for row in rows {
                let former = former_content(&row);
                let has_former = former.map_or(Ok(true), |it| self.has_version_of(row.file, it))?;
                if let ControlFlow::Break(index) = search.take_back(&row, has_former) {
                    found = index.map(|index| (index, row.head.wall_ms));
                    break 'pages;
                }
            }
            if query.after.is_none() {
                // The cut is older than the past, so its time is that at the latest.
                found = search.whole_moment().map(|index| (index, past.exact_since_ms));
                break;
            }
        }
        let chosen_at = self.index.position().index;
        let cut = found.map(|(index, wall_ms)| WholeCut { index, wall_ms, chosen_at });
        let contents = if cut.is_some() { search.into_contents() } else { BTreeSet::new() };
        Ok(Finding { cut, contents, again_ms })
    }

    /// The files in a directory whose current contents are not on this host. Only those that are not placed can be.
    fn files_without_contents(&self, directory: &RelPath) -> Result<BTreeSet<FileId>, Fatal> {
        let mut files = BTreeSet::new();
        for (_, id) in self.inbound.unplaced.all().chain(self.inbound.outdated.all()) {
            if let Some(record) = self.index.record(id)?
                && let Body::File { content, size: 1.. } = record.body
                && self.index.path_of(id)?.is_some_and(|path| path.is_within(directory))
                && !self.has_version_of(id, content)?
            {
                files.insert(id);
            }
        }
        Ok(files)
    }

    /// Whether this host has a content of a file. The folder may still have one that the log has replaced.
    fn has_version_of(&self, id: FileId, content: ContentId) -> Result<bool, Fatal> {
        if let Some(local) = self.row_of(id)?
            && self.row(local)?.and_then(|row| row.content()) == Some(content)
            && !self.scrubs.distrusts(local)
        {
            return Ok(true);
        }
        Ok(self.inbound.incoming.has(id, content) || self.has_bytes(content)?)
    }

    /// One alarm for each stranded service.
    pub(super) fn stranded_alarms(&self) -> impl Iterator<Item = Alarm> {
        self.stranded_services.iter().filter_map(|(directory, finding)| {
            let record = self.index.services().at(directory)?;
            let directory = WriterStatus::directory_text(directory);
            let text = format!(
                "no host runs the service in {directory}: {} lacks files of its last cut, and no reachable host has \
                 them. {}",
                self.name,
                self.stranded_advice(record, finding.cut)
            );
            Some(Alarm::of_stranded_service(directory, text))
        })
    }

    fn stranded_advice(&self, record: &ServiceRecord, cut: Option<WholeCut>) -> String {
        let node = &self.name;
        let name = shell_word(record.label());
        let absent: Vec<_> = self.absent_members().map(|it| self.member_name(it)).collect();
        let absent = absent.join(" and ");
        let Some(cut) = cut else {
            let host = if absent.is_empty() { "a host that has its data" } else { &absent };
            return format!(
                "{node} has no earlier cut whole either, so the service cannot start from its data. Bring back {host}, \
                 or remove the service and add it again from a backup"
            );
        };
        let age = age_words(self.wall_now_ms().saturating_sub(cut.wall_ms));
        let run = if absent.is_empty() {
            "Run".to_owned()
        } else {
            format!("Bring back {absent} to lose nothing, or run")
        };
        format!(
            "The newest cut that {node} has whole is {age} old (@{}). {run} `pickbox service start {name}` on \
             {node} to go on from that cut, without the later changes",
            cut.index
        )
    }

    /// Proposes to return a stranded service to the newest cut that this host has whole.
    pub(super) fn fall_back_request(
        &mut self,
        request: Request,
        directory: RelPath,
    ) -> Result<(), Fatal> {
        match self.cut_to_fall_back_to(&directory)? {
            Ok(cut) => {
                let action = ServiceAction::FallBack(Some(cut));
                let change = ServiceChange { directory, action };
                self.take_write(ApiWrite::new(request, Op::Service(change)));
            }
            Err(refusal) => (request.reply)(refusal),
        }
        Ok(())
    }

    fn cut_to_fall_back_to(&self, directory: &RelPath) -> Result<Result<WholeCut, Answer>, Fatal> {
        let outdated = Answer::ServiceRefused(ServiceRefusal::CutOutdated);
        // The contents may have arrived since the last tick, or a host that has them may have answered.
        let is_stranded = self.stranded_directories()?.contains(directory);
        let Some(shown) = self.stranded_services.get(directory).filter(|_| is_stranded) else {
            return Ok(Err(outdated));
        };
        let node = &self.name;
        let Some(cut) = self.newest_whole_cut(directory)?.cut else {
            return Ok(Err(Answer::Blocked(format!(
                "the service cannot start, because {node} has none of its cuts whole, and no reachable host has the \
                 last one: `pickbox status` shows what to do"
            ))));
        };
        // The admin has accepted the loss that the status showed, and no greater one.
        if shown.cut.is_some_and(|shown| cut.index < shown.index) {
            return Ok(Err(outdated));
        }
        // This host becomes the writer. A change of its disk that is not set aside yet would then be sent, and be mixed
        // into the cut.
        for id in self.pending.ids().filter(|id| self.pending.is_unsettled(*id)) {
            if self.paths_of_item(PendingItem::Row(id))?.iter().any(|it| it.is_within(directory)) {
                return Ok(Err(Answer::Blocked(format!(
                    "files of the service have changed on {node}, and are not set aside yet: try again when \
                     `pickbox status` there no longer lists them"
                ))));
            }
        }
        Ok(Ok(cut))
    }
}

fn age_words(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}
