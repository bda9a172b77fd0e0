//! The records of the services in the log. They follow the locks and the rules, and carry orders and reports.

use std::sync::Arc;

use pickbox_types::cuts::CutMode;
use pickbox_types::op::Outcome;
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::{Assignment, Rule, RuleChange, RuleKey, RuleRefusal, ServiceDefaults};
use pickbox_types::services::{
    ServiceAction, ServiceChange, ServiceEntry, ServiceOrder, ServiceRecord, ServiceRefusal,
    TurnEnd, TurnReport,
};
use pickbox_types::writers::Writer;

use super::level::Level;
use super::namespace::Namespace;

impl Namespace<'_, '_> {
    /// The rules or the level have changed.
    pub(super) fn services_follow_rules(&mut self) {
        if self.state.level >= Level::SERVICES {
            self.state.services.follow_rules(
                &self.state.rules,
                self.state.level,
                self.context.wall_ms,
            );
            self.services_follow_locks(TurnEnd::Released);
        }
    }

    /// The level has risen from `former`. Gives each service the rule that keeps the behaviour which it has had, as far
    /// as there is room for it.
    pub(super) fn keep_service_defaults(&mut self, former: Level) {
        // The rule has no effect from this level on.
        if self.state.level >= Level::SAFETY {
            return;
        }
        let mut rules = self.rules().clone();
        for rule in self.rules().all() {
            if let Some(kept) = self.defaults_to_keep(rule, former) {
                let change =
                    RuleChange::Set(rule.pattern.clone(), vec![Assignment::Defaults(kept)]);
                rules = rules.changed(&change).unwrap_or(rules);
            }
        }
        if rules != *self.rules() {
            self.state.rules = Arc::new(rules);
        }
    }

    /// The value of `defaults` that a raise from `former` sets, if `rule` names the writer of a service.
    fn defaults_to_keep(&self, rule: &Rule, former: Level) -> Option<ServiceDefaults> {
        let Assignment::Writer(writer) = &rule.assignment else { return None };
        let directory = rule.pattern.path();
        let record = directory.as_ref().and_then(|it| self.state.services.at(it));
        let passes = |level| former < level && level <= self.state.level;
        if passes(Level::DEFAULTS) && record.is_some_and(ServiceRecord::has_reports) {
            return Some(ServiceDefaults::Of050);
        }
        if passes(Level::DEFAULTS) && writer.lock.is_some() {
            return Some(ServiceDefaults::Of040);
        }
        // A service with older defaults keeps those.
        let defaults = self.rules().policy(directory?.as_bytes(), true).defaults;
        let is_service = record.is_some() || writer.lock.is_some();
        (passes(Level::UPKEEP) && is_service && defaults == ServiceDefaults::Current)
            .then_some(ServiceDefaults::Of060)
    }

    /// The locks have changed. A turn whose lock is gone ends as `end`.
    pub(super) fn services_follow_locks(&mut self, end: TurnEnd) {
        let (node, index, wall_ms) =
            (&self.context.origin_name, self.context.index, self.context.wall_ms);
        self.state.services.follow_locks(
            &self.state.locks,
            end,
            ServiceEntry { node, index, wall_ms },
        );
    }

    /// The outcome is one of the rules if they have changed too, so that every node takes them up.
    pub(super) fn change_service(&mut self, change: &ServiceChange) -> Outcome {
        let former = self.state.services.clone();
        self.try_service_change(change).unwrap_or_else(|refusal| {
            self.state.services = former;
            Outcome::Service(Err(refusal))
        })
    }

    fn try_service_change(&mut self, change: &ServiceChange) -> Result<Outcome, ServiceRefusal> {
        if self.context.level < change.action.level() {
            return Err(ServiceRefusal::NeedsUpgrade);
        }
        if matches!(&change.action, ServiceAction::Move(to) if !self.is_member(to)) {
            return Err(ServiceRefusal::NoSuchNode);
        }
        let record = self.state.services.at(&change.directory);
        let existed = record.is_some_and(|it| it.order != ServiceOrder::Removed);
        let (node, index, wall_ms) = (self.origin_node(), self.context.index, self.context.wall_ms);
        self.state.services.apply(change, ServiceEntry { node: &node, index, wall_ms })?;
        let no_path = ServiceRefusal::Rule(RuleRefusal::NotOnePath);
        let rule = match change.action {
            ServiceAction::Add(_) if !existed => {
                let writer = Assignment::Writer(Writer { node, lock: None });
                RuleChange::Set(Pattern::of_path(&change.directory).ok_or(no_path)?, vec![writer])
            }
            ServiceAction::Remove if existed => {
                let mut writers =
                    self.rules().all().iter().filter(|it| it.assignment.key() == RuleKey::Writer);
                let rule = writers.find(|it| it.pattern.path().as_ref() == Some(&change.directory));
                // A later service in this directory is a new one.
                let keys = [RuleKey::Writer, RuleKey::Defaults, RuleKey::Attributes].into_iter();
                let keys = keys.filter(|key| key.level() <= self.context.level).collect();
                RuleChange::Unset(rule.ok_or(no_path)?.pattern.clone(), keys)
            }
            ServiceAction::Attributes(ref finding) => {
                let rules = &self.state.rules;
                self.state.services.report_attributes(
                    &change.directory,
                    &node,
                    finding.as_deref(),
                    rules,
                    self.state.level,
                )?;
                return Ok(Outcome::Service(Ok(())));
            }
            // From here on the tree may mix moments, so a restore must still find the last cut.
            ServiceAction::Report(_, TurnReport::Cuts(CutMode::Off | CutMode::Failed)) => {
                self.keep_cut();
                return Ok(Outcome::Service(Ok(())));
            }
            _ => return Ok(Outcome::Service(Ok(()))),
        };
        self.change_rules(&rule).map_err(ServiceRefusal::Rule)?;
        Ok(Outcome::Rules(Ok(())))
    }
}
