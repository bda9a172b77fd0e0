//! Pauses: during an incident, a restore or an upgrade of the host, nothing goes from the folder into the log or back.
//!
//! The folder stays usable, and the log goes on. An *order* to pause survives restarts, until a person resumes. The
//! node that receives an order for all nodes repeats it to each member until that one answers, so members that are away
//! get it later. Of two orders the later one counts, so a repeated old one undoes nothing. Members of version 0.1.0 do
//! not understand it.

use std::collections::BTreeSet;

use pickbox_fs::{FolderError, NewFile, Properties};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::advice::inert;
use pickbox_types::name::Name;
use pickbox_types::requests::{Answer, Request, Scope};
use pickbox_types::why::cut;
use pickbox_types::xattr::Xattrs;

use crate::engine::cluster::pause_order::{Order, Pause};
use crate::engine::cluster::pause_refusal::pause_refusal;
use crate::engine::cluster::peer_requests::PeerRequest;
use crate::engine::disk::state_dir::files_called;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Files in the state directory that store orders; the time of the order follows in the name, and the latest counts.
/// A row of the index could be lost, since it is durable only from the next checkpoint on.
const PREFIX: &str = "pause.";
/// Upper bound for the size of such a file. A start would pass over a larger one, so the texts of an order are `cut`.
const ORDER_BYTES_MAX: u64 = 64 * 1024;
/// Interval at which the order is repeated to members that have not answered.
const TELL_MS: u64 = 3_000;

impl Engine {
    /// Reads the order that a former run stored.
    pub(in crate::engine) fn load_pause(&mut self) -> Result<(), Fatal> {
        let root = self.disk.state.dir()?;
        for name in files_called(&root, PREFIX)? {
            let bytes = root.read_small(&name, ORDER_BYTES_MAX)?.1.unwrap_or_default();
            // An incomplete file is from an order that was never confirmed.
            let Ok((order, is_for_all)) = postcard::from_bytes::<(Order, bool)>(&bytes) else {
                continue;
            };
            // Two files with the same time have the same order, and a crash came just as its distribution had ended.
            // Either may count: at worst, the order is sent to all once more.
            if order.at_ms > self.cluster.pause.order.at_ms {
                // Who has answered is not stored, so an order for all is sent to all again.
                self.cluster.pause =
                    Pause { order, told: is_for_all.then(BTreeSet::new), next_ms: 0 };
            }
        }
        Ok(())
    }

    /// Stores an order durably. `is_for_all` says that this node still has to distribute it. Returns false if the
    /// disk has no space for it; the former order then stays.
    fn store_order(&self, order: &Order, is_for_all: bool) -> Result<bool, Fatal> {
        let bytes = postcard::to_vec(&(order, is_for_all)).map_err(|_| Fatal::Encode)?;
        let root = self.disk.state.dir()?;
        let mut former = files_called(&root, PREFIX)?;
        let name = Name::made(format!("{PREFIX}{}.{}", order.at_ms, u8::from(is_for_all)));
        // A file with this name is from an attempt that a crash has interrupted, and a power cut may have left it
        // empty. `write_new` would fail on it. No order is lost with it: it was either never confirmed, or has its twin
        // with `is_for_all` beside it.
        if former.contains(&name) {
            root.unlink(&name)?;
            former.retain(|other| *other != name);
        }
        let file = NewFile { bytes: &bytes, properties: Properties::OURS, xattrs: Xattrs::NONE };
        match root.write_new(&name, file) {
            Ok(_) => {}
            // A node with a full disk still votes, so its end could cost the cluster its majority.
            Err(FolderError::NoSpace(_)) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        root.sync_file_system()?;
        // Only now, so that a crash always leaves an order.
        former.iter().try_for_each(|name| root.unlink(name))?;
        Ok(true)
    }

    /// A person pauses or resumes this node, or all.
    pub(in crate::engine) fn order_request(
        &mut self,
        request: Request,
        scope: Scope,
        why: Option<String>,
    ) -> Result<(), Fatal> {
        // On a host that is paused already, the order changes only the reason.
        let pauses_alone = scope == Scope::Here && why.is_some() && !self.cluster.pause.is_on();
        if pauses_alone && pause_refusal(self.writer_name(), &self.writer_statuses()).is_some() {
            // The refusal names a standby. One that was just paused or has died still holds its ticket.
            return self.request_cluster_status(request);
        }
        (request.reply)(self.order(scope, why)?);
        Ok(())
    }

    /// Answers an order to pause this node that was about to be refused, now that the other nodes have reported.
    pub(super) fn reconsider_pause(&mut self, why: Option<String>) -> Result<Answer, Fatal> {
        let is_fit = |peer: &NodeId| {
            self.cluster.peer_statuses.current(*peer).is_some_and(|it| !it.is_paused())
        };
        let fit: Vec<_> =
            self.peers().into_iter().filter(is_fit).map(|peer| self.member_name(peer)).collect();
        let mut writers = self.writer_statuses();
        for status in &mut writers {
            status.standbys.retain(|node| fit.contains(node));
        }
        match pause_refusal(self.writer_name(), &writers) {
            Some(refusal) => Ok(Answer::Blocked(refusal)),
            // The service has left meanwhile.
            None => self.order(Scope::Here, why),
        }
    }

    /// Carries out the order of a person. The answer has the former pause, if there was one.
    fn order(&mut self, scope: Scope, why: Option<String>) -> Result<Answer, Fatal> {
        let why = why.map(|mut why| {
            cut(&mut why);
            why
        });
        // Always later than the former order, even if the clock was set back.
        let at_ms = self.wall_now_ms().max(self.cluster.pause.order.at_ms.saturating_add(1));
        let node = self.name.clone();
        let Order { node: former, why: reason, .. } = &self.cluster.pause.order;
        let before = reason.clone().map(|reason| (former.clone(), reason));
        let told = (scope == Scope::All).then(BTreeSet::new);
        if !self.take_order(Order { at_ms, node, why }, told)? {
            return Ok(Answer::NoSpace);
        }
        self.pause_tick()?;
        Ok(Answer::PauseChanged(before))
    }

    /// Puts an order into effect. `told` is `Some` if this node has to distribute it. The distribution of
    /// a former order ends, so members that have not answered do not get that one from this node. Returns false, and
    /// changes nothing, if the disk has no space for the order: a restart would undo it unnoticed.
    fn take_order(&mut self, order: Order, told: Option<BTreeSet<NodeId>>) -> Result<bool, Fatal> {
        if !self.store_order(&order, told.is_some())? {
            if self.may_log() {
                log::warn!("event=order_not_stored by={} reason=NoSpace", order.node);
            }
            return Ok(false);
        }
        match &order.why {
            Some(why) => {
                log::warn!("event=paused by={} why=\"{}\"", order.node, why.escape_debug());
            }
            None => log::warn!("event=resumed by={}", order.node),
        }
        self.cluster.pause = Pause { order, told, next_ms: 0 };
        Ok(true)
    }

    /// Takes an order that another node distributes, unless this node has the same or a later one. Returns false
    /// if the disk has no space for it.
    pub(in crate::engine) fn ordered(&mut self, order: &Order) -> Result<bool, Fatal> {
        // Orders are repeated. An earlier time is an outdated order: an old pause would stop this node again after it
        // has resumed. An equal time is taken for a repetition, which need not be stored and logged again. If two nodes
        // give different orders the same time, each node keeps the one that it got first.
        if order.at_ms > self.cluster.pause.order.at_ms {
            let mut order = order.clone();
            cut(&mut order.node);
            order.why.iter_mut().for_each(cut);
            return self.take_order(order, None);
        }
        Ok(true)
    }

    /// Repeats the order to the members that do not know it.
    pub(in crate::engine) fn pause_tick(&mut self) -> Result<(), Fatal> {
        let Some(told) = &self.cluster.pause.told else { return Ok(()) };
        if self.clock.now_ms < self.cluster.pause.next_ms {
            return Ok(());
        }
        let silent: Vec<_> = self.peers().into_iter().filter(|peer| !told.contains(peer)).collect();
        self.cluster.pause.next_ms = self.clock.now_ms + TELL_MS;
        // While a member has not answered, an order to resume is repeated too, or that member would stay paused.
        if silent.is_empty() && !self.cluster.pause.is_on() {
            // All members have resumed, and later ones join without a pause. An order to pause is kept up instead,
            // since a member that joins has to get it too. On a full disk, the next repetition tries again.
            if self.store_order(&self.cluster.pause.order, false)? {
                self.cluster.pause.told = None;
            }
        }
        // The request needs no number: the answer names the order by its time, and `Pause::known_by` adds to `told`.
        for peer in silent {
            self.ask_peer(peer, 0, PeerRequest::Order(self.cluster.pause.order.clone()))?;
        }
        Ok(())
    }

    /// The line of STATUS about a pause: its origin, time and reason, and the number of waiting changes.
    pub(in crate::engine) fn pause_trouble(&self) -> Option<String> {
        let Order { at_ms, node, why } = &self.cluster.pause.order;
        let why = inert(why.as_ref()?);
        let minutes = self.wall_now_ms().saturating_sub(*at_ms) / 60_000;
        let since = match minutes {
            0 => "less than a minute ago".to_owned(),
            1..120 => format!("{minutes} min ago"),
            _ => format!("{} h ago", minutes / 60),
        };
        let here = self.pending.active_count();
        let there = self.inbound.unplaced.all().len();
        // Versions up to 0.3.0 recognise a paused node by the first word.
        Some(format!(
            "paused {since} on {node}: {why}. Replication is stopped; {here} local changes \
             and {there} changes from other hosts are waiting. Run `pickbox resume` on {} to \
             resume that host, or `pickbox resume --all` to resume all hosts",
            self.name
        ))
    }
}
