//! Finds the newest cut of a service that this host has whole.
//!
//! The log is small, and arrives before the contents that it names. If the hosts with those contents fail in between,
//! the service is *stranded*: no host can run it on its last cut. Falling back file by file would mix moments. So it
//! waits for those hosts, until the admin lets it return to an earlier cut (`agreed/fall_back.rs`).
//!
//! `whole_cuts_adapter` connects this with the engine.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeNote, ChangeRow};
use pickbox_types::record::{Body, FileId};
use pickbox_types::services::{ServiceRecord, WholeCut, stays_inside};

/// The stranded services, by directory.
pub(super) type StrandedServices = BTreeMap<RelPath, Finding>;

/// The result of a search.
#[derive(Debug, Default)]
pub(super) struct Finding {
    /// The newest whole cut, if there is one.
    pub(super) cut: Option<WholeCut>,
    /// Its contents that later cuts have replaced. The history keeps them for as long as the admin takes to decide.
    pub(super) contents: BTreeSet<ContentId>,
    /// When the search is repeated, in milliseconds of this run.
    pub(super) again_ms: u64,
}

/// Goes back through the changes of a directory, the newest first, until this host lacks nothing.
#[derive(Debug)]
pub(super) struct CutSearch<'a> {
    record: &'a ServiceRecord,
    /// The files whose contents, at the moment that is reached, are not on this host.
    lacking: BTreeSet<FileId>,
    /// The contents that the changed files have at that moment.
    contents: BTreeMap<FileId, ContentId>,
    /// The files that are ignored now. They do not return.
    untracked: BTreeSet<FileId>,
    /// The entry of the last change that was taken back.
    entry: Option<Index>,
    /// When the restore began that made this change, if one did.
    job: Option<Index>,
}

impl<'a> CutSearch<'a> {
    /// `lacking` has the files whose current contents are not on this host.
    pub(super) fn new(record: &'a ServiceRecord, lacking: BTreeSet<FileId>) -> Self {
        let contents = BTreeMap::new();
        Self { record, lacking, contents, untracked: BTreeSet::new(), entry: None, job: None }
    }

    /// Takes the next change back, unless the moment after it is the answer. `has_former` says whether this host has
    /// the content that it has replaced. It breaks with the index of the cut, or with `None` if there is none.
    pub(super) fn take_back(
        &mut self,
        row: &ChangeRow,
        has_former: bool,
    ) -> ControlFlow<Option<Index>> {
        // This comes first, so that the new and still empty directory of a service does not count as a cut. A host that
        // has none of its data would otherwise offer to start it from scratch.
        if !stays_inside(row, &self.record.directory) {
            return ControlFlow::Break(None);
        }
        let job = row.job.map(|it| it.began);
        // Within an entry, or between two entries of one restore, the directory mixes moments.
        let is_between = self.entry == Some(row.head.key.index) || job.is_some() && job == self.job;
        if !is_between && let Some(index) = self.whole_moment() {
            return ControlFlow::Break(Some(index));
        }
        self.entry = Some(row.head.key.index);
        self.job = job;
        if row.more.note == Some(ChangeNote::Untracked) {
            self.untracked.insert(row.file);
        }
        self.lacking.remove(&row.file);
        self.contents.remove(&row.file);
        if let Some(content) = former_content(row).filter(|_| !self.untracked.contains(&row.file)) {
            self.contents.insert(row.file, content);
            self.lacking.extend((!has_former).then_some(row.file));
        }
        ControlFlow::Continue(())
    }

    /// The moment just before the last change that was taken back, if it was a cut and this host has all of it.
    pub(super) fn whole_moment(&self) -> Option<Index> {
        let index = Index::new(self.entry?.get().checked_sub(1)?);
        // While its files were sent one by one, the directory was in states that the service never had.
        (self.lacking.is_empty() && self.record.was_cut_at(index)).then_some(index)
    }

    /// The contents that the changed files have at the moment that is reached.
    pub(super) fn into_contents(self) -> BTreeSet<ContentId> {
        self.contents.into_values().collect()
    }
}

/// The content that a change has ended. Directories, symlinks and empty files need no bytes.
pub(super) fn former_content(row: &ChangeRow) -> Option<ContentId> {
    match row.before.as_ref()?.body {
        Body::File { content, size: 1.. } => Some(content),
        _ => None,
    }
}
