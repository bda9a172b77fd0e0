//! The server's part of the file API: it carries out what the file session of each client decides.

use std::sync::Arc;
use std::time::Instant;

use mio::Token;
use pickbox_types::files::FileQuery;

use super::Admin;
use crate::files::{FileCommand, HANDLES_OF_ALL_MAX, Next};
use crate::protocol::answer;
use crate::protocol::node::{Freshness, Node, Request, Ticket};
use crate::protocol::refusal::{Code, Refusal};
use crate::server::connection::Connection;

impl Admin {
    /// Starts a request of the file API.
    pub(super) fn begin(
        &mut self,
        node: &dyn Node,
        token: Token,
        command: FileCommand,
        now: Instant,
    ) {
        let handles = self.connections.values().map(|client| client.files.handle_count());
        let handles: usize = handles.sum();
        let Some(connection) = self.connections.get_mut(&token) else { return };
        // Half of the handles are reserved for clients with full rights.
        let most = HANDLES_OF_ALL_MAX / if connection.visitor.caller.is_trusted() { 1 } else { 2 };
        let next = connection.files.begin(command, most.saturating_sub(handles));
        self.follow(node, token, next, now);
    }

    /// Carries out what a client's file session decided.
    pub(super) fn follow(&mut self, node: &dyn Node, token: Token, next: Next, now: Instant) {
        let Some(connection) = self.connections.get_mut(&token) else { return };
        self.active.insert(token);
        self.dropped.extend(connection.files.take_dropped());
        match next {
            Next::Send(bytes) => connection.send(&bytes, now),
            Next::End(reason) => connection.refuse(reason.code, &reason.text, now),
            Next::Receive(bytes) => connection.expect_bytes(bytes),
            Next::Ask { request, answer_bytes } => {
                if self.make_room(token, answer_bytes, now) {
                    self.submit(node, token, request, None, now);
                } else if let Some(connection) = self.connections.get_mut(&token) {
                    let text = "too many answers are waiting to be read by clients; try again";
                    connection.send(&answer::refusal(&Refusal::new(Code::Busy, text)), now);
                }
            }
        }
        if let Some(connection) = self.connections.get_mut(&token) {
            connection.charge(&mut self.held_bytes);
        }
    }

    /// Whether there is room for an answer of this size. If not, clients are closed that have not read their
    /// own answers for a while.
    fn make_room(&mut self, token: Token, bytes: usize, now: Instant) -> bool {
        while bytes > 0 && self.held_bytes + bytes > self.limits.held_bytes_max {
            let silent = |client: &Connection| now.saturating_duration_since(client.last_active);
            let slow = self.connections.iter().filter(|(other, client)| {
                **other != token
                    && !client.is_flushed()
                    && silent(client) >= self.limits.evict_after
            });
            let slowest = slow.max_by_key(|(_, client)| silent(client)).map(|(token, _)| *token);
            let Some(slowest) = slowest else { return false };
            self.close(slowest);
        }
        true
    }

    /// Asks the node to drop the drafts that clients left behind.
    pub(super) fn drop_drafts(&mut self, node: &dyn Node) {
        while self.in_flight.len() < self.limits.requests_max
            && let Some(draft) = self.dropped.pop()
        {
            // No client waits for the answer.
            let token = Token(self.next_token);
            self.next_token += 1;
            self.in_flight.insert(token, 0);
            let ticket = Ticket::new(token, self.answers.0.clone(), Arc::clone(&self.waker));
            node.submit(Request::File(FileQuery::DropDraft(draft), Freshness::Local), ticket);
        }
    }
}
