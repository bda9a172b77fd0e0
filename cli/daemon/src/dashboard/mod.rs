//! The routes of the dashboard about all folders of this host (`docs/internals/decisions/dashboard.md`).
//!
//! Each request gets a thread, which is an ordinary client of the folder's daemon, even if that is this one. It
//! first asks that daemon for the rights of the visitor. Actions run the command-line client.

mod action;
mod contents;
mod daemons;
mod held;
mod perform;
mod request;
mod services;
mod shortlist;
mod tool;
mod walks;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use pickbox_admin::Code;
use pickbox_admin::advice::{Adviser, Route};
use pickbox_admin::http::{Answer, Exchange, JSON, Status, WORKER_PATH, Worker};
use pickbox_base::exit::CliError;
use pickbox_base::text::subject;
use pickbox_base::threads::start_detached;
use pickbox_client::ask::{ask_ok, fetch_status};
use pickbox_raft::credentials::{Uid, is_self_or_root};
use pickbox_support::terminal::shell_word;
use serde_json::json;

use self::daemons::HostDaemons;
use self::request::Parameters;
use self::walks::TotalsCache;

pub use self::daemons::Rights;
pub use self::request::FolderRequest;

/// Requests of one user at a time. A browser sends six.
const REQUESTS_OF_USER_MAX: usize = 16;
/// Requests of all users at a time. Root and the daemon's user get their share even then.
const REQUESTS_MAX: usize = 64;

/// The worker of the dashboard's port.
#[derive(Debug)]
pub(crate) struct Dashboard {
    daemons: HostDaemons,
    totals: TotalsCache,
    /// The user of each request in progress. An entry dies with the thread that holds it.
    visitors: Mutex<Vec<Weak<Option<Uid>>>>,
}

impl Dashboard {
    /// The worker of the daemon with this admin address, for this port. Call it before entering the sandbox.
    pub(crate) fn new(admin: SocketAddr, port: u16) -> Self {
        let daemons = HostDaemons::join(admin, port);
        Self { daemons, totals: TotalsCache::default(), visitors: Mutex::default() }
    }

    /// A place for one more request of this user, if there is room.
    fn admit(&self, user: Option<Uid>) -> Option<Arc<Option<Uid>>> {
        let mut all = self.visitors.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|place| place.strong_count() > 0);
        let own = all.iter().filter_map(Weak::upgrade).filter(|it| **it == user).count();
        let has_room = all.len() < REQUESTS_MAX || user.is_some_and(is_self_or_root);
        let place = (has_room && own < REQUESTS_OF_USER_MAX).then(|| Arc::new(user))?;
        all.push(Arc::downgrade(&place));
        Some(place)
    }

    fn respond(&self, exchange: &mut Exchange) -> Result<Answer, CliError> {
        exchange.allow_waiting().map_err(CliError::local("Cannot use the connection"))?;
        if exchange.get.path == WORKER_PATH {
            return Ok(Answer::json(Status::Ok, &self.daemons.list()));
        }
        let request = FolderRequest::parse(&exchange.get, exchange.method)?;
        let daemon = self.daemons.checked(Parameters(&exchange.get).optional("daemon")?)?;
        subject::set(move || Adviser {
            route: Route::Address(daemon.to_string()),
            ..Adviser::default()
        });
        let rights = Rights::of(exchange.user, daemon)?;
        if rights < request.needs() {
            return Ok(Answer::text(Status::Forbidden, request.needs().denial()));
        }
        let value = match request {
            FolderRequest::Status => {
                let status = fetch_status(daemon)?;
                let status = if rights == Rights::None { status.without_names() } else { status };
                let adviser = Adviser::of(&status);
                let status = status.advised(&adviser);
                let limit = Rights::of(Some(Uid::ROOT), daemon)?;
                json!({
                    "daemon": daemon,
                    "rights": rights,
                    "rights_max": limit,
                    "shell_path": status.data_dir.as_ref().map(shell_word),
                    "status": status.as_json(),
                    "services": services::briefs(daemon, &status, rights),
                })
            }
            FolderRequest::Query(line) => {
                let body = ask_ok(daemon, &line)?.into_bytes().into();
                return Ok(Answer { status: Status::Ok, media: JSON, body });
            }
            FolderRequest::Totals => json!(self.totals.of(daemon)?),
            FolderRequest::Services => services::list(daemon)?,
            FolderRequest::Search(query, name) => walks::search(daemon, query, &name)?,
            FolderRequest::Diff(sides) => contents::diff(daemon, sides)?,
            FolderRequest::Download(content) => {
                // The file is the answer: the exchange sends no second one.
                contents::download(daemon, content, exchange)?;
                json!(null)
            }
            FolderRequest::Compare(path, range) => perform::compare(daemon, &path, range)?,
            FolderRequest::Held(query) => json!(query.fetch(daemon)?),
            FolderRequest::Act(order) => perform::act(daemon, &order, exchange.user)?,
        };
        Ok(Answer::json(Status::Ok, &value))
    }
}

impl Worker for Dashboard {
    fn take(self: Arc<Self>, mut exchange: Exchange) {
        let Some(place) = self.admit(exchange.user) else {
            let text = "The dashboard is handling too many requests. Try again.";
            return exchange.answer(&Answer::text(Status::Unavailable, text));
        };
        let started = start_detached("dashboard", move || {
            let answer = self.respond(&mut exchange).unwrap_or_else(|error| failure(&error));
            exchange.answer(&answer);
            drop(place);
        });
        if let Err(error) = started {
            log::warn!("http=worker error=\"{error}\"");
        }
    }
}

fn failure(error: &CliError) -> Answer {
    match error {
        CliError::Usage(text) => Answer::text(Status::BadRequest, text),
        CliError::Cluster(text) => Answer::text(Status::Conflict, text),
        CliError::Refused { code, text } => {
            let is_absent = matches!(code, Code::NotFound | Code::Gone | Code::Compacted);
            Answer::text(
                if is_absent { Status::NotFound } else { Status::Unavailable },
                &subject::advised(text),
            )
        }
        _ => Answer::text(Status::Unavailable, &error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_requests_leaves_room_for_others() {
        let dashboard = Dashboard::new(([127, 0, 0, 1], 0).into(), 1);
        let flood = |uid| -> Vec<_> {
            (0..100).filter_map(|_| dashboard.admit(Some(Uid::from_raw(uid)))).collect()
        };
        let places = [70_001, 70_002, 70_003, 70_004, 70_005, 0].map(flood);
        assert_eq!(places.map(|it| it.len()), [16, 16, 16, 16, 0, 16]);
        assert_eq!(flood(70_005).len(), 16, "the places are free again");
    }
}
