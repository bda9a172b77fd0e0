//! Changes of the folder's rules (`pickbox rule`), and their effect on this node. A rule gives the paths of a pattern a
//! setting, such as the one host that may write them. Rules are agreed state, so they change by entries of the log.

use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Query, Request};
use pickbox_types::rules::{RuleChange, RuleRefusal};

use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;

impl Engine {
    /// Lists the rules, or proposes a change of them.
    pub(in crate::engine) fn rules_request(&mut self, request: Request) -> Result<(), Fatal> {
        match request.query.clone() {
            Query::ChangeRules(change) => match self.local_rule_refusal(&change)? {
                Some(refusal) => (request.reply)(Answer::RuleRefused(refusal)),
                None => self.take_write(ApiWrite::new(request, Op::Rule(change))),
            },
            _ => (request.reply)(Answer::Rules(self.index.rules().all().to_vec())),
        }
        Ok(())
    }

    /// Why this node does not propose a change. The log checks everything else.
    fn local_rule_refusal(&mut self, change: &RuleChange) -> Result<Option<RuleRefusal>, Fatal> {
        if self.index.level() < change.level() {
            // The entry would stop every member that runs a former version.
            return Ok(Some(RuleRefusal::NeedsUpgrade));
        }
        if change.sets_former_defaults() {
            return Ok(Some(RuleRefusal::FormerDefaults));
        }
        // A claim makes this very host the writer of a directory. If it ignores the directory or has a mount there, the
        // others would get nothing to take over with. Other changes may name any host, whose disk this node cannot
        // check.
        let RuleChange::Claim(pattern, _) = change else { return Ok(None) };
        // A pattern with wildcards names no single directory to check.
        let Some(directory) = pattern.path() else { return Ok(None) };
        Ok(self.why_unreplicated(&directory)?.map(RuleRefusal::Unreplicated))
    }

    /// Sends the rules to the watcher, which needs two keys. `open` says when a file that is open for writing is
    /// reported. `writer` marks the directories of services. There the watcher keeps looks and deletions in order, to
    /// tell which files existed when a database was copied, and so must be sent with that copy.
    pub(in crate::engine) fn tell_watcher_rules(&mut self) {
        self.out.push_back(Outgoing::Watch(WatchRequest::Rules(self.index.rules().clone())));
    }

    /// Brings all parts in line with the rules. Called at the start, after a state was taken over, and after each entry
    /// that changed the rules.
    pub(in crate::engine) fn rules_changed(&mut self) -> Result<(), Fatal> {
        log::debug!("event=rules_in_force count={}", self.index.rules().all().len());
        self.tell_watcher_rules();
        // If a directory has got another writer, this host's unsent and held changes in it are taken back, since the
        // log would refuse them. The steps below then compare the rows that they release by the new writers.
        self.writers_changed()?;
        // Changes that await approval go on if `hold=never` covers them now.
        self.release_exempt()?;
        // Files that stayed on this host after their ignore rule was removed are sent if `unignore=always` covers them
        // now.
        self.release_pins_by_rule()?;
        // Deleted directories that stayed only for the ignored files in them can go if `ignored=disposable` covers
        // those files now.
        self.try_all_kept()
    }
}
