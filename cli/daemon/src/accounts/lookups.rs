//! The name service as the engine sees it: look-ups run in other threads, or in the process for accounts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_base::threads::start_detached;
use pickbox_fs::{AccountQuery, AccountReply, LOOKUPS_MAX, NameService, Patience};
use pickbox_support::clock;
use rustix::io::Errno;

use super::connection::{AccountsConnection, HostGroups, LookupMessage, Pipes};
use super::protocol;

/// How long the engine may wait for replies in each [`PERIOD`], in total. A healthy service answers well within it, so
/// files keep their order.
const PATIENCE: Duration = Duration::from_millis(50);
const PERIOD: Duration = Duration::from_secs(1);

pub(super) type Reply = (AccountQuery, AccountReply);

/// Looks up an account in a thread of its own, which passes the result to `done`.
pub(super) fn look_up_in_thread(
    query: &AccountQuery,
    done: impl Fn(Reply) + Clone + Send + 'static,
) {
    let (asked, when_done) = (query.clone(), done.clone());
    let started = start_detached("account", move || {
        let reply = asked.look_up();
        when_done((asked, reply));
    });
    if started.is_err() {
        done((query.clone(), Err(Errno::AGAIN)));
    }
}

/// Look-ups in the background.
#[derive(Debug)]
pub(super) struct BackgroundLookups {
    process: Option<Arc<AccountsConnection>>,
    /// Queries that the process has not replied to.
    sent: Vec<AccountQuery>,
    replies: (Sender<LookupMessage>, Receiver<LookupMessage>),
    period_began: Instant,
    waited: Duration,
}

impl BackgroundLookups {
    /// Uses the process behind these pipes, or else threads of the daemon.
    pub(super) fn new(pipes: Option<Pipes>) -> Self {
        let replies = bounded(LOOKUPS_MAX + 1);
        Self {
            process: pipes.map(|pipes| Arc::new(AccountsConnection::new(pipes, replies.0.clone()))),
            sent: Vec::new(),
            replies,
            period_began: clock::now(),
            waited: Duration::ZERO,
        }
    }

    /// The groups of users, from the same source.
    pub(super) fn groups(&self) -> HostGroups {
        HostGroups(self.process.clone())
    }

    /// The process has ended: the daemon does its look-ups itself, as far as the sandbox allows.
    fn lose_process(&mut self) {
        if self.process.take().is_some() {
            log::warn!(
                "event=accounts_of_the_start error=\"the helper process pickboxd-accounts has exited; \
                 restart the daemon\""
            );
        }
    }

    fn receive(&mut self, patience: Patience) -> Option<LookupMessage> {
        if patience == Patience::None {
            return self.replies.1.try_recv().ok();
        }
        let now = clock::now();
        if now >= self.period_began + PERIOD {
            (self.period_began, self.waited) = (now, Duration::ZERO);
        }
        let received = self.replies.1.recv_timeout(PATIENCE.saturating_sub(self.waited));
        self.waited += clock::now().saturating_duration_since(now);
        received.ok()
    }
}

impl NameService for BackgroundLookups {
    fn ask(&mut self, query: &AccountQuery) {
        let line = protocol::query_line(query);
        if self.process.as_ref().is_some_and(|process| process.send(&line).is_err()) {
            self.lose_process();
        }
        if self.process.is_some() {
            self.sent.push(query.clone());
            return;
        }
        let sender = self.replies.0.clone();
        look_up_in_thread(query, move |reply| {
            // The receiver is gone only when the daemon ends.
            let _ = sender.send(LookupMessage::Reply(reply));
        });
    }

    fn reply(&mut self, patience: Patience) -> Option<Reply> {
        let LookupMessage::Reply((query, reply)) = self.receive(patience)? else {
            self.lose_process();
            for query in std::mem::take(&mut self.sent) {
                self.ask(&query);
            }
            return self.reply(patience);
        };
        if let Some(at) = self.sent.iter().position(|sent| *sent == query) {
            self.sent.swap_remove(at);
        }
        Some((query, reply))
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::owner::AccountKind;

    use super::*;

    #[test]
    fn the_queries_of_a_process_that_ended_are_repeated_in_the_daemon() {
        let query = AccountQuery::NameOf(AccountKind::User, 0);
        let mut lookups = BackgroundLookups::new(None);
        lookups.sent.push(query.clone());
        lookups.replies.0.send(LookupMessage::ProcessEnded).unwrap();
        let reply = lookups.reply(Patience::None).map(LookupMessage::Reply);
        let reply = reply.unwrap_or_else(|| lookups.replies.1.recv().unwrap());
        assert_eq!(reply, LookupMessage::Reply((query, Ok(Some(("root".to_owned(), 0))))));
    }

    #[test]
    fn a_silent_service_uses_up_the_patience() {
        let mut lookups = BackgroundLookups::new(None);
        assert_eq!(lookups.reply(Patience::Brief), None);
        assert!(lookups.waited >= PATIENCE);
    }
}
