//! The rule `writer` in the log: no operation of another node changes anything in the directory.
//!
//! An operation names files by id, and can reach others through conflicts and parents that are made again. So it is
//! applied first, and taken back if its effects cross a fence.

use std::sync::Arc;

use pickbox_types::files::FileRefusal;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId};
use pickbox_types::rules::{Assignment, RuleChange, RuleRefusal, RuleSet};
use pickbox_types::writers::{Fence, Fences, Reach, Writer};

use super::{Namespace, Stop, Touched};
use crate::index::IndexError;

impl Namespace<'_, '_> {
    /// The name of the origin as a writer.
    pub(super) fn origin_node(&self) -> String {
        let origin = self.state.members.members.iter().find(|it| it.id == self.context.origin);
        origin.map_or(&self.context.origin_name, |it| &it.name).clone()
    }

    /// Takes up the rules in force.
    pub(super) fn set_fences(&mut self) {
        if !self.state.rules.is_empty() || !self.fences.all().is_empty() {
            self.fences = Fences::against(&self.origin_node(), &self.state.rules);
        }
    }

    /// Takes a step, unless it changes a directory of another writer.
    pub(super) fn fenced<T>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, Stop>,
    ) -> Result<T, Stop> {
        if self.fences.all().is_empty() {
            return step(self);
        }
        let (touched, displaced) = (self.effects.touched.len(), self.effects.displaced.len());
        let (waiting, timed) = (self.waiting.len(), self.given_times.len());
        self.sealed = touched;
        let done = step(self)?;
        let Some(fence) = self.first_crossed(touched, timed)? else { return Ok(done) };
        self.waiting.truncate(waiting);
        self.given_times.truncate(timed);
        self.undo(touched, displaced)?;
        Err(Stop::Not(FileRefusal::Fenced(fence)))
    }

    /// The fence that the effects and the times from these positions on cross.
    fn first_crossed(&self, touched: usize, timed: usize) -> Result<Option<Fence>, IndexError> {
        for touch in self.effects.touched.iter().skip(touched) {
            if let Some(fence) = self.crossed_by(touch)? {
                return Ok(Some(fence));
            }
        }
        let mut timed = self.given_times.iter().skip(timed);
        timed.find_map(|(id, _)| self.fence_around(*id).transpose()).transpose()
    }

    fn crossed_by(&self, touch: &Touched) -> Result<Option<Fence>, IndexError> {
        let records = || touch.before.iter().chain(&touch.after);
        let is_moved = touch.from.is_some() && records().any(|it| it.body == Body::Directory);
        let reach = if is_moved { Reach::Tree } else { Reach::Entry };
        let mut paths = touch.path.iter().chain(&touch.from);
        if let Some(fence) = paths.find_map(|path| self.fences.crossed_at(path, reach)) {
            return Ok(Some(fence.clone()));
        }
        // An effect lacks the paths that are too long.
        records().find_map(|it| self.fence_around(it.parent).transpose()).transpose()
    }

    /// The fence of the directory that is this one or has it below.
    pub(super) fn fence_around(&self, directory: FileId) -> Result<Option<Fence>, IndexError> {
        let (mut names, mut at) = (Vec::new(), directory);
        while !self.fences.all().is_empty() && at != FileId::ROOT {
            let Some(record) = self.record(at)? else { return Ok(None) };
            at = record.parent;
            names.push(record.name);
        }
        let path = RelPath::root().join_all(names.iter().rev());
        Ok(self.fences.crossed_at(&path, Reach::Entry).cloned())
    }

    pub(super) fn change_rules(&mut self, change: &RuleChange) -> Result<(), RuleRefusal> {
        if self.context.level < change.level() {
            return Err(RuleRefusal::NeedsUpgrade);
        }
        let rules = if let RuleChange::Claim(pattern, token) = change {
            let locked = self.locks().usable(*token).map(|lock| lock.path.clone());
            let locked = locked
                .filter(|it| Some(it) == pattern.path().as_ref())
                .ok_or(RuleRefusal::NoLock)?;
            if self.state.services.at(&locked).is_some_and(|it| it.order.bar().is_some()) {
                return Err(RuleRefusal::ServiceStopped);
            }
            let writer =
                Assignment::Writer(Writer { node: self.origin_node(), lock: Some(*token) });
            self.rules().changed(&RuleChange::Set(pattern.clone(), vec![writer]))?
        } else {
            let rules = self.rules().changed(change)?;
            self.check_writers(change, &rules)?;
            rules
        };
        self.state.rules = Arc::new(rules);
        self.set_fences();
        self.services_follow_rules();
        Ok(())
    }

    /// Refuses rules that take a locked directory from its writer, or name a writer that does not exist.
    fn check_writers(&self, change: &RuleChange, rules: &RuleSet) -> Result<(), RuleRefusal> {
        let [old, new] = [self.rules(), rules].map(|it| it.writers().collect::<Vec<_>>());
        let mut added = new.iter().filter(|it| !old.contains(it));
        let mut changed = old.iter().filter(|it| !new.contains(it)).chain(added.clone());
        if changed.any(|(path, _)| self.locks().is_free(path, &[]).is_err()) {
            return Err(RuleRefusal::Locked);
        }
        let are_known = matches!(change, RuleChange::Restore(..))
            || added.all(|(_, writer)| self.is_member(&writer.node));
        are_known.then_some(()).ok_or(RuleRefusal::NoSuchNode)
    }

    /// Whether a member other than a witness has this name. Until the log names members, any node counts.
    pub(super) fn is_member(&self, node: &str) -> bool {
        let members = &self.state.members;
        members.members.is_empty() || members.servers().any(|member| member.name == node)
    }
}
