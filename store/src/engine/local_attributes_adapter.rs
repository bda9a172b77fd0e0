//! Connects the search of [`local_attributes`](super::local_attributes) with the engine, and reports what it finds.
//!
//! Extended attributes outside `user.*` are not replicated, so a service loses them when it moves to another host. Its
//! writer searches for them, and sends the *finding* (their names and one path) to the log, where it outlives this
//! host. The rule `attributes=drop` accepts the loss for a path.

use crossbeam_channel::{Receiver, TryRecvError};
use pickbox_fs::{Dir, Found, UserAttributes};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::{Rule, RuleKey, UnreplicatedAttributes};
use pickbox_types::services::{AttributeFinding, ServiceAction, ServiceChange, ServiceOrder};
use pickbox_types::stat::{Kind, Stat};

use crate::agreed::Touched;
use crate::engine::clock::TICK_MS;
use crate::engine::fatal::Fatal;
use crate::engine::local_attributes::{AttributeView, Child, LocalAttributes, Look};
use crate::engine::state::Engine;

/// The pause after a report, which limits the entries that a busy service causes.
const REPORT_PAUSE_MS: u64 = 1_000;
/// The pause after a report that the log has refused, since it would most likely refuse the next one too.
const REFUSED_PAUSE_MS: u64 = 60_000;

/// A report on its way to the log.
#[derive(Debug)]
struct Sent {
    directory: RelPath,
    finding: Option<AttributeFinding>,
    answer: Receiver<Answer>,
}

/// The search, and its reports.
#[derive(Debug, Default)]
pub(super) struct ServiceAttributes {
    search: LocalAttributes,
    /// The rules with the key `attributes` that the search has gone by.
    rules: Vec<Rule>,
    sent: Option<Sent>,
    /// The earliest time of the next report.
    report_ms: u64,
}

impl ServiceAttributes {
    /// Whether this host is the writer of any service. The search that stays after a service has moved away does not
    /// count: it takes no more notes, since another writer makes the files now.
    pub(super) fn is_searching(&self) -> bool {
        self.search.is_searching()
    }
}

impl Engine {
    /// Takes up the services and the rules that the log has now.
    pub(super) fn follow_service_attributes(&mut self) {
        let own: Vec<_> = self.lags.own().iter().map(|(directory, _)| directory.clone()).collect();
        let is_live = self.is_live();
        let rules = self.index.rules();
        // The search of a service that has moved away stays while the service exists, as a record of what was dropped.
        // It begins no new walk, but finishes one that is under way. Each turn that a start replays begins such a walk.
        // So without `is_live`, a long-past turn would be searched again, in files that another writer has made.
        let stays =
            |directory: &RelPath| is_live && rules.writers().any(|(path, _)| path == *directory);
        self.service_attributes.search.follow(&own, stays);
        let of_key = rules.all().iter().filter(|rule| rule.assignment.key() == RuleKey::Attributes);
        let of_key: Vec<_> = of_key.cloned().collect();
        if of_key != self.service_attributes.rules {
            self.service_attributes.rules = of_key;
            self.service_attributes.search.rules_changed();
        }
    }

    fn may_drop_attributes(&self, path: &RelPath, kind: Kind) -> bool {
        let policy = self.index.rules().policy(path.as_bytes(), kind == Kind::Directory);
        policy.attributes == UnreplicatedAttributes::Drop
    }

    /// Passes on the unreplicated attributes that the engine has read of an entry. It does so even if there are none,
    /// since the entry may have had some.
    pub(super) fn note_service_attributes(
        &mut self,
        dir: &Dir,
        name: &Name,
        kind: Kind,
        unreplicated: &[Vec<u8>],
    ) {
        if self.service_attributes.search.is_searching() {
            let path = dir.path().join(name);
            // An attribute whose loss a rule accepts would raise a problem that the admin has already settled.
            // `is_empty` only saves the look at the rules.
            let counts = !unreplicated.is_empty() && !self.may_drop_attributes(&path, kind);
            let names = unreplicated.iter().map(Vec::as_slice).filter(|_| counts);
            self.service_attributes.search.read(&path, names);
        }
    }

    /// Reads the attributes of a symlink that was examined. It has none that the log could have, so nothing else reads
    /// them. After a failed read, the finding stays as it is.
    pub(super) fn note_symlink_attributes(&mut self, dir: &Dir, name: &Name, stat: &Stat) {
        if self.service_attributes.search.is_searching()
            && let Ok((found, _)) = dir.user_attributes(name, stat)
        {
            self.note_service_attributes(dir, name, stat.kind, &found.unreplicated());
        }
    }

    /// Notes the changes of the entry that is being applied.
    pub(super) fn note_changes_for_attributes(&mut self, touched: &[Touched]) {
        let search = &mut self.service_attributes.search;
        if !search.is_searching() {
            return;
        }
        for touch in touched {
            // The paths that the finding names as examples are then read again, since one may be gone.
            touch.path.iter().chain(&touch.from).for_each(|path| search.changed(path));
            // A rename is no reason for the engine to read attributes, least of all below a directory, so the new path
            // is walked. Only a cut has read all that it renames.
            // `from` is set only for a rename. In a service with cuts (`covers`), the walk would just repeat those
            // reads.
            if let (Some(_), Some(path)) = (&touch.from, &touch.path)
                && !self.cuts.covers(path)
            {
                search.moved_to(path);
            }
        }
    }

    /// Goes on with the search, and tells the log what it lacks.
    pub(super) fn service_attributes_tick(&mut self) -> Result<(), Fatal> {
        if !self.may_search_attributes() {
            return Ok(());
        }
        let now_ms = self.clock.now_ms;
        // Nothing that the view answers depends on the search, so it does not miss that meanwhile.
        let mut search = std::mem::take(&mut self.service_attributes.search);
        let result = search.tick(self, now_ms);
        self.service_attributes.search = search;
        result?;
        self.take_attribute_answer();
        // One report at a time, with a pause between them, so that a busy service does not flood the log.
        if self.service_attributes.sent.is_none()
            && self.service_attributes.report_ms <= now_ms
            && let Some((directory, finding)) = self.attribute_news()
        {
            let action = ServiceAction::Attributes(finding.clone().map(Box::new));
            let change = ServiceChange { directory: directory.clone(), action };
            let answer = self.ask_as_client(Query::ChangeService(change))?;
            self.service_attributes.sent = Some(Sent { directory, finding, answer });
        }
        Ok(())
    }

    /// The time when the next tick is needed.
    pub(super) fn service_attributes_deadline(&self) -> Option<u64> {
        let ServiceAttributes { search, sent, report_ms, .. } = &self.service_attributes;
        let now_ms = self.clock.now_ms;
        let report = (sent.is_some() || self.attribute_news().is_some()).then_some(*report_ms);
        let due_ms = search.deadline(now_ms).into_iter().chain(report).min()?;
        // Work that is due waits for the next tick, so that a walk does not keep the engine spinning.
        self.may_search_attributes().then_some(due_ms.max(now_ms + TICK_MS))
    }

    /// Whether the search may go on. The walk needs the rows of the first scan, and must not lengthen the pause of a
    /// service for a cut.
    fn may_search_attributes(&self) -> bool {
        // `has_scanned` implies `is_live`. An earlier walk would miss the files that have no rows yet, count as
        // complete, and take their attributes out of the log's finding.
        self.is_live() && self.has_scanned() && !self.cuts.is_pausing()
    }

    /// Takes the answer to the last report. One that was not committed stays news, and is sent again after the pause.
    fn take_attribute_answer(&mut self) {
        let state = &mut self.service_attributes;
        let Some(sent) = state.sent.take() else { return };
        let pause_ms = match sent.answer.try_recv() {
            Err(TryRecvError::Empty) => {
                state.sent = Some(sent);
                return;
            }
            Ok(Answer::Committed(_)) => {
                state.search.reported(&sent.directory, sent.finding);
                REPORT_PAUSE_MS
            }
            Ok(Answer::ServiceRefused(_)) => REFUSED_PAUSE_MS,
            _ => REPORT_PAUSE_MS,
        };
        state.report_ms = self.clock.now_ms + pause_ms;
    }

    /// A service whose finding belongs in the log and is not there.
    fn attribute_news(&self) -> Option<(RelPath, Option<AttributeFinding>)> {
        let logged = |directory: &RelPath| {
            let details = self.index.services().details().get(directory)?;
            details.attributes.present.as_ref().map(|present| &present.finding)
        };
        let mut news = self.service_attributes.search.news(logged);
        let (directory, finding) =
            news.find(|(directory, _)| self.logs_attributes_of(directory))?;
        Some((directory.clone(), finding))
    }

    /// Whether the finding of a service belongs in the log, where it is a problem. It does not if the service is
    /// removed or accepts the loss by a rule, nor if the log keeps no reports for it until the upgrade is finished.
    fn logs_attributes_of(&self, directory: &RelPath) -> bool {
        self.index.rules().reports_attributes(directory, self.index.level())
            && self
                .index
                .services()
                .at(directory)
                .is_some_and(|service| service.order != ServiceOrder::Removed)
    }

    /// The findings that do not go into the log, although no rule accepts the loss: their services are removed,
    /// or await the end of an upgrade.
    pub(super) fn attribute_notices(&self) -> impl Iterator<Item = String> {
        let findings = self.service_attributes.search.findings();
        let unreported = findings.filter(|(directory, _)| {
            // A finding in the log is shown as a problem already, and one that a rule accepts needs no mention.
            !self.logs_attributes_of(directory)
                && !self.index.rules().drops_all_attributes(directory)
        });
        unreported.map(|(directory, AttributeFinding { names, example })| {
            let effect = if self.writers.is_own(directory) {
                "a move or takeover drops them"
            } else {
                "it has moved from this host without them"
            };
            format!(
                "the service in {directory} has extended attributes that are not replicated, so {effect}: {} (such \
                 as on {example})",
                names.join(", ")
            )
        })
    }
}

impl AttributeView for Engine {
    fn children(&self, directory: &RelPath, after: Option<&Name>) -> Result<Vec<Child>, Fatal> {
        let Some(id) = self.resolve_local(directory)? else { return Ok(Vec::new()) };
        let page = self.next_children(id, &mut after.cloned())?.unwrap_or_default();
        let child = |(name, id)| Ok(Child { name, is_directory: self.is_directory(id)? });
        page.into_iter().map(child).collect()
    }

    fn look_at(&mut self, path: &RelPath) -> Result<Look, Fatal> {
        let (found, stat): (UserAttributes, _) = match self.disk.folder.attributes_at(path).into() {
            Found::Present(both) => both,
            // A path is gone only when the log agrees. Until then it may have been renamed, and the finding would
            // flicker.
            Found::Absent if self.index.resolve(path)?.is_none() => {
                return Ok(Look::Known(Vec::new()));
            }
            Found::Absent | Found::Unknown(_) => return Ok(Look::Unknown),
        };
        // An ACL takes room in the log from the `user.*` attributes, and those that do not fit are not replicated either.
        // If `kept` is empty, there are none that it could push out. An ACL that does not fit is then not named.
        let found = if found.kept.xattrs.is_empty() { found } else { self.with_lists(found) };
        let mut names = found.unreplicated();
        // A rule accepts the loss, or the file is ignored and does not move at all.
        // In both cases the admin would be warned of a loss that needs no action. `is_empty` only saves the two checks.
        if !names.is_empty()
            && (self.may_drop_attributes(path, stat.kind)
                || self.ignored_here(path, stat.kind == Kind::Directory)?.is_some())
        {
            names.clear();
        }
        Ok(Look::Known(names))
    }
}
