//! Answers `pickbox why`: is this path replicated, and if not, why not?
//!
//! A report compares the log's version with the disk on every node, and lists all reasons for a difference. This node
//! gathers its own facts and asks the others for theirs. The report is sent when they have answered or a short time is
//! over.

use std::collections::BTreeMap;

use pickbox_fs::Found;
use pickbox_fs::lease::Lease;
use pickbox_types::cuts::CutMode;
use pickbox_types::history_rows::{HistoryFilter, Reason as Ended};
use pickbox_types::ignored::{IGNORE_FILE, RuleRef};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::requests::{Answer, Request};
use pickbox_types::stat;
use pickbox_types::why::{
    Agreed, Deleted, Disk, FileOnDisk, Kind, NodeFacts, REASONS_MAX, Reason, RuleLine,
    VersionSummary, WhyReport,
};

use crate::engine::clients::path_reports::{OTHERS_MS, PendingReport, WHYS_MAX};
use crate::engine::cluster::peer_requests::PeerRequest;
use crate::engine::disk::long_lists::long_list_advice;
use crate::engine::fatal::Fatal;
use crate::engine::gates::{Activity, Halt};
use crate::engine::pending::explanation::Explanation;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Why a work file is not replicated.
const WORK_FILE: &str = "it is a work file of dpkg or rpm. A line such as !*.dpkg-new in .pickboxignore replicates it. A name of rpm is \
     replicated anyway once it has lasted for a minute";

impl Engine {
    /// Accepts a request for a report about a path.
    pub(in crate::engine) fn why(&mut self, request: Request, path: &RelPath) -> Result<(), Fatal> {
        if self.clients.barriers.path_reports.len() >= WHYS_MAX {
            (request.reply)(Answer::Busy);
            return Ok(());
        }
        let here = self.facts_of(path)?;
        let agreed = self.agreed_at(path)?;
        // Rules may apply to directories only. What is on this disk decides, and else what the log has.
        let kind = match (&here.disk, &agreed) {
            (Disk::AsAgreed(file) | Disk::Other(file), _) => Some(file.kind),
            (_, agreed) => agreed.as_ref().map(|agreed| agreed.thing.kind),
        };
        let is_directory = kind == Some(Kind::Directory);
        let rules = self.index.rules().deciding(path.as_bytes(), is_directory);
        let mut report = WhyReport {
            rules: rules.into_iter().map(RuleLine::from).collect(),
            path: path.to_string(),
            node: self.name.clone(),
            agreed,
            deleted: self.deleted_at(path)?,
            here,
            others: Vec::new(),
            cut_by: self.cut_by(path),
        };
        let number = self.clients.barriers.path_reports.next_number();
        let mut missing = BTreeMap::new();
        for (at, peer) in self.peers().into_iter().enumerate() {
            report.others.push((self.member_name(peer), None));
            missing.insert(peer, at);
            self.ask_peer(peer, number, PeerRequest::Why { path: path.clone() })?;
        }
        let until_ms = self.clock.now_ms.saturating_add(OTHERS_MS);
        let pending = PendingReport { request, report, until_ms, missing };
        self.clients.barriers.path_reports.insert(number, pending);
        Ok(())
    }

    /// Sends the reports that wait for no other node any more.
    pub(in crate::engine) fn path_reports_pass(&mut self) {
        self.clients.barriers.path_reports.answer_complete(self.clock.now_ms);
    }

    /// The writer of the service that a path is in, if that host sends the service's directory in cuts and not file by
    /// file.
    fn cut_by(&self, path: &RelPath) -> Option<String> {
        let services = self.index.services().all();
        // `unsent` is the latest turn, unless its host has reported that the log has all its changes. No more cuts come
        // then.
        let turn = services.iter().find(|service| path.is_within(&service.directory))?.unsent()?;
        (turn.cuts == CutMode::On).then(|| turn.node.clone())
    }

    fn record_at(&self, path: &RelPath) -> Result<Option<(FileId, Record)>, Fatal> {
        let Some(id) = self.index.resolve(path)? else { return Ok(None) };
        Ok(self.index.record(id)?.map(|record| (id, record)))
    }

    fn agreed_at(&self, path: &RelPath) -> Result<Option<Agreed>, Fatal> {
        let Some((id, record)) = self.record_at(path)? else { return Ok(None) };
        let made = record.made();
        // A record has no time of its commit. But if its version displaced a former one, the history has the time of
        // that entry.
        let former = self.index.newest_history(&HistoryFilter::File(id), 1)?;
        let wall_ms = former.first().filter(|row| row.key.index == made).map(|row| row.wall_ms);
        let version = record.version.counters();
        Ok(Some(Agreed {
            thing: version_summary(&record),
            author: self.author_name(record.author),
            changed: record.changed.get(),
            wall_ms,
            mtime: (record.body != Body::Directory).then_some(record.attributes.mtime.secs),
            version: version.map(|(node, index)| (self.author_name(node), index.get())).collect(),
        }))
    }

    /// The deletion that ended the last version at a path, if the log has nothing there now.
    fn deleted_at(&mut self, path: &RelPath) -> Result<Option<Deleted>, Fatal> {
        // A file that becomes ignored leaves the log's tree but stays on the disks. The history shows that as a
        // deletion by whichever node proposed it first, which would mislead here. If the disk certainly has nothing
        // there, the deletion is reported even under an ignore rule. The path is tried as a directory, so that rules
        // for directories match too.
        let is_ignored =
            self.disk.folder.look(path).may_exist() && self.ignored_here(path, true)?.is_some();
        if is_ignored || self.index.resolve(path)?.is_some() {
            return Ok(None);
        }
        let rows = self.index.newest_history(&HistoryFilter::Path(path), 1)?;
        // A version that ended in another way would name a deletion that nobody made.
        let last = rows.first().filter(|row| row.reason == Ended::Deleted);
        Ok(last.map(|row| Deleted {
            index: row.key.index.get(),
            author: self.author_name(row.displaced_by),
            wall_ms: row.wall_ms,
        }))
    }

    /// The facts about a path on this node.
    pub(in crate::engine) fn facts_of(&mut self, path: &RelPath) -> Result<NodeFacts, Fatal> {
        let record = self.record_at(path)?;
        let stat = self.disk.folder.look(path);
        let row = self.resolve_local(path)?.filter(|id| *id != LocalId::ROOT);
        let mut reasons = Vec::new();
        self.general_reasons(&mut reasons);
        self.left_out_reasons(path, &mut reasons);
        if self.is_side_file(path) {
            reasons.push(Reason::SideFile);
        }
        let is_directory = stat.is_surely(|stat| stat.kind == stat::Kind::Directory);
        self.ignore_reasons(path, is_directory, &mut reasons)?;
        let is_file = stat.is_surely(|stat| stat.kind == stat::Kind::File);
        // SQLite databases and their side files (journals) do not wait for their close, so being open explains nothing.
        // The daemon is confined, so the client looks up which programs have the file open; `hidden` says that `by` may
        // lack some. Only a regular file is opened for the test.
        if is_file && self.is_open(path) && !self.is_side_file(path) && !self.is_database(row)? {
            reasons.push(Reason::Open { by: Vec::new(), hidden: true });
        }
        let pending: Vec<_> = self
            .pending_at(path)?
            .into_iter()
            .map(Explanation::into_report)
            // An account of the file that this host lacks or has yet to correct. That is kept by account, and is no
            // pending work of the row.
            .chain(row.map_or(Ok(Vec::new()), |id| self.account_work(id))?)
            .take(REASONS_MAX)
            .collect();
        for work in &pending {
            if !reasons.contains(&work.reason) {
                reasons.push(work.reason.clone());
            }
        }
        // A missing leader matters only to a path with a change to commit. `is_unsettled`: the disk may have something
        // at this row that the log lacks.
        if row.is_some_and(|id| self.pending.is_unsettled(id)) && !self.knows_leader() {
            reasons.push(Reason::NoLeader);
        }
        match row {
            Some(id) if self.has_changed(id, &stat)? => {
                reasons.push(Reason::ChangedSince);
            }
            // The file has no row, and nothing above explains that: the watcher has not reported it. The root is
            // exempt, since its row was left out above. If the look has failed, there may be no file to report.
            None if stat.surely_exists() && !path.is_root() && reasons.is_empty() => {
                reasons.push(Reason::NotSeen);
            }
            _ => {}
        }
        if let Some((_, record)) = &record {
            self.conflict_reasons(record, &mut reasons)?;
        }
        reasons.truncate(REASONS_MAX);
        let disk = match stat {
            Found::Present(stat) => {
                let stands = stands(&stat, self.disk.folder.identity().dev);
                let as_agreed = self.matches_agreed(row, record.as_ref(), &stat)?;
                if as_agreed { Disk::AsAgreed(stands) } else { Disk::Other(stands) }
            }
            Found::Absent => Disk::Nothing,
            Found::Unknown(error) => Disk::Unreadable(error.errno().raw_os_error()),
        };
        Ok(NodeFacts {
            applied: self.index.position().index.get(),
            placed: self.placed_index().get(),
            version: record.map(|(_, record)| version_summary(&record)),
            disk,
            reasons,
            pending,
        })
    }

    /// Whether the disk has the log's version at a path. The file is not read: its row must belong to that record, must
    /// have seen that content, and the file must look unchanged since.
    fn matches_agreed(
        &self,
        row: Option<LocalId>,
        record: Option<&(FileId, Record)>,
        stat: &stat::Stat,
    ) -> Result<bool, Fatal> {
        let Some((id, record)) = record else { return Ok(false) };
        // Only defensive: the root has no record, so it has returned above.
        if *id == FileId::ROOT {
            return Ok(true);
        }
        let Some(local) = row else { return Ok(false) };
        let Some(row) = self.row(local)? else { return Ok(false) };
        // Equal bytes are not enough. A user may have renamed an equal file over this one, and the report would call
        // the path agreed while that rename is unsent.
        let base = row.base.is_some_and(|base| base.id == *id);
        let seen = row.seen.is_some_and(|seen| {
            // The size and time of a directory change with its entries, so only its inode counts.
            let same = seen.stat.same_inode(stat)
                && (stat.kind == stat::Kind::Directory || seen.stat.same_content_hint(stat));
            same && seen.body.as_ref() == Some(&record.body)
        });
        Ok(base && seen)
    }

    /// Names the rule by which this node ignores a path, if there is one.
    fn ignore_reasons(
        &mut self,
        path: &RelPath,
        is_directory: bool,
        reasons: &mut Vec<Reason>,
    ) -> Result<(), Fatal> {
        let rule = self.ignored_here(path, is_directory)?;
        // This rule is built in, so there is no file and line to name.
        if rule == Some(RuleRef::of_work_files()) {
            reasons.push(Reason::Refused(WORK_FILE.to_owned()));
        } else if let Some(rule) = rule {
            let file =
                if rule.file.is_root() { IGNORE_FILE.to_owned() } else { rule.file.to_string() };
            // A presumed rule has no line: its ignore file cannot be decoded, or this host has no record of the rule
            // that kept the path ignored.
            let line = if rule.is_presumed() { 0 } else { rule.line.into() };
            reasons.push(Reason::Ignored { file, line, pattern: rule.pattern });
            // No rule matches any more, but the path stays ignored until a person releases it: it may be a secret.
            if self.is_only_pinned(path, is_directory) {
                reasons.push(Reason::StaysIgnored);
            }
        }
        Ok(())
    }

    /// Adds the reasons that concern the whole node.
    fn general_reasons(&self, reasons: &mut Vec<Reason>) {
        if !self.has_scanned() {
            reasons.push(Reason::Starting);
        }
        // Only a halt that needs a person is named. Those that end by themselves belong to the start. `check` gives the
        // first halt that stops placing, and those that need a person come first, so none is hidden.
        if let Some(halt) =
            self.gates().check(Activity::Place).err().filter(|halt: &Halt| halt.action().is_some())
        {
            reasons.push(Reason::Standstill(self.halt_line(halt)));
        }
    }

    /// Names the path, or a directory above it, that is not replicated.
    fn left_out_reasons(&self, path: &RelPath, reasons: &mut Vec<Reason>) {
        let mut at = path.clone();
        loop {
            if let Some(why) = self.sightings.left_out.get(&at) {
                let shown = at.to_string();
                reasons.push(match why {
                    LeftOut::Special => Reason::Special(shown),
                    // Both are a mount point or subvolume. They differ only in how that was found: by a `stat`, or by a
                    // failed open.
                    LeftOut::Beyond | LeftOut::Mounted => Reason::Mounted(shown),
                    LeftOut::Unreadable(errno)
                    | LeftOut::Attributes(errno)
                    | LeftOut::Unlisted(errno) => Reason::Unreadable(shown, errno.raw_os_error()),
                    LeftOut::TooLong => Reason::TooLong(shown),
                    LeftOut::LongRules
                    | LeftOut::UndecodableRules
                    | LeftOut::Corrupt
                    | LeftOut::Refused(_) => Reason::Refused(why.to_string()),
                });
            }
            let Some((parent, _)) = at.split() else { return };
            at = parent;
        }
    }

    /// Whether the disk has something else than the watcher last reported for a row.
    fn has_changed(&self, id: LocalId, stat: &Found) -> Result<bool, Fatal> {
        Ok(match (self.seen_stat(id)?, stat) {
            // The size and time of a directory change with its entries, so only its inode counts.
            (Some(seen), Found::Present(stat)) if stat.kind == stat::Kind::Directory => {
                !seen.same_inode(stat)
            }
            (Some(seen), Found::Present(stat)) => !seen.same_content_hint(stat),
            (None, Found::Absent) => false,
            // The file has appeared or gone, or the look has failed, so that nothing shows it to be unchanged.
            _ => true,
        })
    }

    /// Whether a program has a file open for writing, as far as the kernel tells.
    fn is_open(&self, path: &RelPath) -> bool {
        let Some((parent, name)) = path.split() else { return false };
        let file = self.disk.folder.dir(&parent).and_then(|dir| dir.open_read(&name));
        let writers = file.ok().and_then(|file| file.writers());
        match writers {
            Some(lease) => lease == Lease::Busy,
            // The kernel cannot be asked, so the watcher's last report has to do.
            None => self.sightings.open_for_writing.contains(path),
        }
    }

    /// Adds the reasons that are in the record itself: an ACL that is too long, and conflicts.
    fn conflict_reasons(&self, record: &Record, reasons: &mut Vec<Reason>) -> Result<(), Fatal> {
        if record.attributes.xattrs.has_long_lists() {
            reasons.push(Reason::Refused(long_list_advice()));
        }
        if let Some(of) = record.conflict_of {
            let path = self.index.path_of(of)?;
            reasons.push(Reason::CopyOf(path.map_or_else(String::new, |path| path.to_string())));
        }
        let mut copies = Vec::new();
        for line in &record.losing {
            copies.extend(self.index.path_of(line.copy)?.map(|path| path.to_string()));
        }
        if !copies.is_empty() {
            reasons.push(Reason::Copies(copies));
        }

        Ok(())
    }
}

/// A version as reports show it.
fn version_summary(record: &Record) -> VersionSummary {
    let index = record.made().get();
    match &record.body {
        Body::File { size, content } => {
            VersionSummary { index, kind: Kind::File, size: *size, sha256: content.sha256() }
        }
        Body::Directory => VersionSummary { index, kind: Kind::Directory, size: 0, sha256: None },
        Body::Symlink { target } => {
            let size = u64::try_from(target.len()).unwrap_or(u64::MAX);
            VersionSummary { index, kind: Kind::Symlink, size, sha256: None }
        }
    }
}

/// The directory entry as reports show it.
fn stands(stat: &stat::Stat, dev: u64) -> FileOnDisk {
    let kind = match stat.kind {
        stat::Kind::File => Kind::File,
        stat::Kind::Directory => Kind::Directory,
        stat::Kind::Symlink => Kind::Symlink,
        // `dev` is the folder's device, so this entry is on another file system.
        stat::Kind::Special if stat.dev != dev => Kind::Mounted,
        stat::Kind::Special => Kind::Special,
    };
    FileOnDisk { kind, size: stat.size, mtime: stat.mtime.secs, ino: stat.ino, dev: stat.dev }
}
