//! The thread that follows the path of a hook, and adds its changes to the backlog.

use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::files::client::{ChangeWalk, Client, FileError, NoPast};
use pickbox_admin::node::Freshness;
use pickbox_raft::clock;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;
use pickbox_store::past::ChangeQuery;

use super::backlog::{Backlog, LogPlace};
use super::hook::Hook;
use super::inbox::HookInbox;
use crate::client::ask::fetch_status;
use crate::client::failed;
use crate::exit::CliError;
use crate::text::output::say;

/// The pause before the daemon is asked again.
const RECONNECT: Duration = Duration::from_millis(250);

/// Follows one path through restarts of the daemon.
pub(super) struct PathFollower<'a> {
    pub(super) hook: &'a Hook,
    pub(super) below: &'a RelPath,
    pub(super) inbox: &'a HookInbox,
}

impl PathFollower<'_> {
    /// Works until the hook is stopped.
    pub(super) fn run(&self) {
        let mut last_error = String::new();
        while let Err(error) = self.follow(&mut last_error) {
            self.inbox.with_backlog(Backlog::disconnect);
            let text = error.to_string();
            if text != last_error {
                say(format_args!("hook {}: waiting for the daemon: {text}", self.hook.name));
                last_error = text;
            }
            if !self.inbox.rest(RECONNECT) {
                return;
            }
        }
    }

    fn client(&self) -> Client {
        let mut client = Client::new(vec![self.hook.target.clone()]);
        // Each new connection must begin here, since the daemon may now belong to another cluster.
        client.patience = Duration::ZERO;
        client
    }

    fn follow(&self, last_error: &mut String) -> Result<(), CliError> {
        let status = fetch_status(&self.hook.target)?;
        let failed = |error| failed(&self.hook.target, error);
        let now = LogPlace { cluster_id: status.cluster_id, index: status.applied_index };
        let known = self.inbox.with_backlog(|backlog| backlog.upto().clone());
        if !self.catch_up(&known, &now).map_err(failed)? {
            self.inbox.with_backlog(|backlog| backlog.add_everything(now.clone(), clock::now()));
        }
        loop {
            let from = self.inbox.with_backlog(|backlog| backlog.upto().index);
            match self.watch(from, &status.node_id, last_error) {
                Err(error) if error.has(Code::Compacted) => {}
                other => return other.map_err(failed),
            }
            // The changes came faster than they were read, or the node took over the state of another one.
            let known = self.inbox.with_backlog(|backlog| backlog.upto().clone());
            let now = LogPlace {
                index: self.applied(Freshness::Local).map_err(failed)?,
                ..known.clone()
            };
            if now.index <= known.index
                || !self.add_from_past(known.index, now.index).map_err(failed)?
            {
                self.inbox.with_backlog(|backlog| backlog.add_everything(now, clock::now()));
            }
        }
    }

    fn applied(&self, freshness: Freshness) -> Result<u64, FileError> {
        Ok(self.client().list(&RelPath::root(), None, freshness)?.index)
    }

    /// Adds the changes that were made while nobody followed. Returns false if the known place is of no use.
    fn catch_up(&self, known: &LogPlace, now: &LogPlace) -> Result<bool, FileError> {
        if known.cluster_id != now.cluster_id || known.index == 0 {
            return Ok(false);
        }
        if now.index < known.index {
            // A node that has just started is behind. A cluster that was restored from a backup stays behind.
            return Ok(self.applied(Freshness::Fresh)? >= known.index);
        }
        // Where the exact past does not reach, `WATCH` still may.
        self.add_from_past(known.index, now.index).map(|_| true)
    }

    /// Adds the changes between two indices from the exact past. Returns false if that does not have them.
    fn add_from_past(&self, since: u64, until: u64) -> Result<bool, FileError> {
        let (mut client, path) = (self.client(), self.below.clone());
        let (since, upto) = (Index::new(since), Index::new(until));
        let query =
            ChangeQuery { path, since: Some(since), until: Some(upto), ..ChangeQuery::default() };
        let mut walk = ChangeWalk::new(query, Freshness::Local);
        loop {
            let page = match walk.next_page(&mut client) {
                Ok(None) => return Ok(true),
                Ok(Some(page)) if page.exact_since <= since => page,
                Err(error) if NoPast::of(error.code()).is_none() => return Err(error),
                _ => return Ok(false),
            };
            self.inbox.with_backlog(|backlog| {
                for change in &page.changes {
                    for path in change.from.iter().chain([&change.path]) {
                        backlog.add(path, change.key.index.get(), clock::now());
                    }
                }
                if page.next.is_none() {
                    backlog.advance(until);
                }
            });
        }
    }

    fn watch(&self, from: u64, own_name: &str, last_error: &mut String) -> Result<(), FileError> {
        let mut watch = self.client().watch(self.below.clone(), Some(Index::new(from)));
        let mut is_connected = false;
        while self.inbox.stop_order().is_none() {
            let changes = watch.next_changes()?;
            let now = clock::now();
            self.inbox.with_backlog(|backlog| {
                for change in &changes {
                    for path in change.from.iter().map(|from| &from.0).chain([&change.path]) {
                        backlog.add(path, change.index, now);
                    }
                    if change.node_id == own_name {
                        backlog.note_own(change.index);
                    }
                }
                backlog.advance(watch.upto().map_or(0, Index::get));
                if !is_connected {
                    backlog.connect(now);
                }
            });
            is_connected = true;
            last_error.clear();
        }
        Ok(())
    }
}
