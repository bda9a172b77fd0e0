//! The thread that follows the path of a hook, and adds its changes to the backlog.

use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::files::client::{ChangeWalk, Client, FileError, NoPast};
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_client::ask::fetch_status;
use pickbox_client::failed;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use pickbox_types::past::ChangeQuery;
use pickbox_types::record::Body;

use crate::backlog::{Backlog, LogPlace};
use crate::hook::Hook;
use crate::inbox::HookInbox;
use crate::route::Route;

/// The pause before the daemon is asked again.
const RECONNECT: Duration = Duration::from_millis(250);

/// One path of a change, as far as a route cares.
struct Touch<'a> {
    index: u64,
    path: &'a RelPath,
    /// Whether a directory is there that was not moved.
    is_same_directory: bool,
    /// Whether this host made it.
    is_own: bool,
}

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
        let mut client = Client::new(vec![self.hook.target.clone()]).taking_trees();
        // Each new connection must begin here, since the daemon may now belong to another cluster.
        client.patience = Duration::ZERO;
        client
    }

    fn follow(&self, last_error: &mut String) -> Result<(), CliError> {
        let status = fetch_status(&self.hook.target)?;
        let failed = |error| failed(&self.hook.target, error);
        let now = LogPlace {
            cluster_id: status.cluster_id,
            recoveries: status.recoveries,
            index: status.applied_index,
        };
        self.find_route().map_err(failed)?;
        let known = self.inbox.with_backlog(|backlog| backlog.upto().clone());
        if !self.catch_up(&known, &now).map_err(failed)? {
            self.inbox.with_backlog(|backlog| backlog.add_everything(now.clone(), clock::now()));
        }
        loop {
            let from = self.inbox.with_backlog(|backlog| backlog.upto().index);
            match self.watch(from, &status.node_id, last_error) {
                Err(error) if error.has(Code::Compacted) => {}
                Ok(()) if self.inbox.stop_order().is_none() => continue,
                other => return other.map_err(failed),
            }
            // The changes came faster than they were read, or the node took over the state of another one.
            let known = self.inbox.with_backlog(|backlog| backlog.upto().clone());
            let now = LogPlace {
                index: self.applied(Freshness::Local).map_err(failed)?,
                ..known.clone()
            };
            self.find_route().map_err(failed)?;
            if now.index <= known.index
                || !self.add_from_past(known.index, now.index).map_err(failed)?
            {
                self.inbox.with_backlog(|backlog| backlog.add_everything(now, clock::now()));
            }
        }
    }

    /// Finds out where the path leads now, and returns whether that is new.
    ///
    /// That way may be later than the changes that are read. But the first place at which two ways part is on both, so the
    /// change that made the difference is seen.
    fn find_route(&self) -> Result<bool, FileError> {
        let route = Route::present(&mut self.client(), self.below, self.hook.folder.as_deref())?;
        Ok(self.inbox.with_backlog(|backlog| backlog.set_route(route)))
    }

    fn route(&self) -> Route {
        self.inbox.with_backlog(|backlog| backlog.route().clone())
    }

    /// Adds the changes that concern the hook.
    fn add(&self, touches: &[Touch<'_>]) -> Result<(), FileError> {
        let (route, now) = (self.route(), clock::now());
        let on_way = touches.iter().rfind(|touch| route.passes(touch.path));
        let turn = on_way
            .map(|touch| self.find_route().map(|is_new| is_new.then_some(touch.index)))
            .transpose()?
            .flatten();
        self.inbox.with_backlog(|backlog| {
            for touch in touches {
                let Some(path) = route.as_written(touch.path, touch.is_same_directory) else {
                    continue;
                };
                backlog.add(&path, touch.index, now);
                if touch.is_own {
                    backlog.note_own(touch.index);
                }
            }
            if let Some(index) = turn {
                backlog.add(self.below, index, now);
            }
        });
        Ok(())
    }

    fn applied(&self, freshness: Freshness) -> Result<u64, FileError> {
        Ok(self.client().list(&RelPath::root(), None, freshness)?.index)
    }

    /// Adds the changes that were made while nobody followed. Returns false if the known place is of no use.
    fn catch_up(&self, known: &LogPlace, now: &LogPlace) -> Result<bool, FileError> {
        if !known.is_comparable(now) || known.index == 0 {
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
        let (mut client, path) = (self.client(), self.route().scope());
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
            let touches = page.changes.iter().flat_map(|change| {
                let is_same_directory = change.from.is_none()
                    && change.after.as_ref().is_some_and(|it| it.body == Body::Directory);
                let index = change.key.index.get();
                change.from.iter().chain([&change.path]).map(move |path| Touch {
                    index,
                    path,
                    is_same_directory,
                    is_own: false,
                })
            });
            self.add(&touches.collect::<Vec<_>>())?;
            if page.next.is_none() {
                self.inbox.with_backlog(|backlog| backlog.advance(until));
            }
        }
    }

    /// Adds the changes as they come, until the hook is stopped or its path leads elsewhere.
    fn watch(&self, from: u64, own_name: &str, last_error: &mut String) -> Result<(), FileError> {
        let scope = self.route().scope();
        let mut watch = self.client().watch(scope.clone(), Some(Index::new(from)));
        let mut is_connected = false;
        while self.inbox.stop_order().is_none() && self.route().scope() == scope {
            let changes = watch.next_changes()?;
            let touches = changes.iter().flat_map(|change| {
                let is_same_directory = change.from.is_none()
                    && change.entry.as_ref().is_some_and(|it| it.kind == "directory");
                let (index, is_own) = (change.index, change.node_id == own_name);
                let paths = change.from.iter().map(|from| &from.0).chain([&change.path]);
                paths.map(move |path| Touch { index, path, is_same_directory, is_own })
            });
            self.add(&touches.collect::<Vec<_>>())?;
            self.inbox.with_backlog(|backlog| {
                backlog.advance(watch.upto().map_or(0, Index::get));
                if !is_connected {
                    backlog.connect(clock::now());
                }
            });
            is_connected = true;
            last_error.clear();
        }
        Ok(())
    }
}
