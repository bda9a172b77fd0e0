//! A model checker over the real core: all orders of events within small bounds.
//!
//! Three nodes, few terms, few entries, one crash, one change of members. The network is the set of
//! all messages ever sent: each may arrive any number of times, in any order, or never. A node's
//! disk syncs when it likes; a crash takes away what it had not. Time is one microsecond long: a
//! timeout may fire at any moment, and a lease may have run out before a vote arrives, or not.
//!
//! In some worlds the third node is a witness. There a leader also sends heartbeats, loses a connection, or waits.
//! From each state, each machine in turn is taken away, and the others go on without further faults.
//!
//! Two states are the same when [`Core::digest`] and what is written down here agree. `make model
//! STATES=5000000` looks at so many; a plain test run at a few.

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::HashMap;
    use std::hash::{DefaultHasher, Hash, Hasher};
    use std::sync::Arc;
    use std::time::Duration;

    use pickbox_raft_core::event::{Change, ChangeId, Fatal, LogOp, RoleName};
    use pickbox_raft_core::ids::{Incarnation, Index, IoSeq, LogPosition, NodeId, Serial, Term};
    use pickbox_raft_core::log::{Content, Entry, HardState, Payload, Proposal};
    use pickbox_raft_core::members::{Member, MemberRole, Members};
    use pickbox_raft_core::message::{Ballot, Body, Message};
    use pickbox_raft_core::time::Time;
    use pickbox_raft_core::{Config, Core, CoreEvent, Output, PreVote, Redundancy, Restored};
    use stateright::{Checker, HasDiscoveries, Model, Property};

    const NODES: usize = 3;
    /// The place of the witness among the nodes, if there is one.
    const WITNESS: usize = 2;
    /// How long a leader waits for a server, and between two batches for its witness.
    const PATIENCE_US: u64 = 2;
    const BATCH_US: u64 = 120;
    /// Each server gets three turns to be elected and to commit. One may only teach it the newest term.
    const TURNS: usize = 6;
    /// So many exchanges of messages end any turn.
    const EXCHANGES_MAX: usize = 100;

    /// How far the world goes.
    #[derive(Clone, Copy, Debug)]
    struct Bounds {
        term_max: u64,
        entries_max: u64,
        crashes: u8,
        proposals: u8,
        /// This node may be taken out, once.
        removes: Option<u64>,
        pre_vote: PreVote,
        disk: Disk,
        start: Start,
        third: Third,
        /// How often a leader may lose a connection, or wait.
        mishaps: u8,
        image: Image,
    }

    /// What the third node is.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Third {
        Server,
        Witness,
    }

    /// Whether the witness may be restored, once, from an image that has only the first entry.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Image {
        Never,
        /// Yes, and it first hears a leader to which it has confirmed more.
        BesideLeader,
        /// Yes, at any time.
        Unnoticed,
    }

    /// What comes of a state if nothing more goes wrong.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Outcome {
        /// A leader commits something new.
        Commits,
        /// No leader does.
        Waits,
        /// A promise of Raft is broken.
        Breaks,
    }

    /// When what is written is durable.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Disk {
        /// At once.
        AtOnce,
        /// At any time later.
        Later,
    }

    /// Where it begins.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Start {
        /// Nobody has done anything.
        Fresh,
        /// Node 1 has just been elected, and no other node has its first entry.
        Elected,
        /// Node 1 leads, its first entry is committed everywhere, and nothing is on its way.
        Led,
        /// As `Led`. Then node 1 has lost its connection to node 2, and has appended a proposal.
        Alone,
        /// As `Led`. Then node 1 has appended the last list of its change of members, and a proposal.
        Changing,
    }

    /// What is wrong.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    enum Wrong {
        /// Two leaders in one term.
        Election,
        /// Two logs differ before an entry that they share.
        Matching,
        /// A leader lacks what was committed before its term.
        Completeness,
        /// What was committed is another thing now.
        Committed,
        /// A node stops, or its invariants do not hold.
        Broken,
        /// A proposal is sent to the witness.
        Disclosed,
        /// The witness campaigns.
        Campaign,
    }

    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    enum Action {
        Timeout(usize),
        Deliver(usize),
        /// As `Deliver`, after the receiver's lease.
        DeliverLate(usize),
        Sync(usize),
        Crash(usize),
        Propose(usize),
        Remove(usize),
        /// A leader's heartbeat reaches this peer, and the answer comes back.
        Beat {
            leader: usize,
            peer: usize,
        },
        /// A leader's connection to the other server breaks.
        Disconnect(usize),
        /// A leader hears nothing until its patience ends.
        Wait(usize),
        /// A leader's next batch for the witness is due.
        Batch(usize),
        /// The witness starts from its old image, while this node leads.
        Restore(usize),
    }

    /// One node: its core, its disk, and what is on its way there.
    #[derive(Clone, Debug)]
    struct Host {
        core: Core,
        now: u64,
        hard_state: HardState,
        entries: Vec<Arc<Entry>>,
        unsynced: Vec<LogOp>,
        io: IoSeq,
        /// The log as the core has it.
        log: Vec<Arc<Entry>>,
        digest: u64,
    }

    #[derive(Debug)]
    struct Sent {
        message: Message,
        digest: u64,
    }

    #[derive(Clone, Debug)]
    struct State {
        hosts: [Arc<Host>; NODES],
        /// Ordered by digest.
        sent: Vec<Arc<Sent>>,
        leaders: Vec<(Term, NodeId)>,
        /// Of each committed entry its term, and in which term it was committed first.
        committed: Vec<(Term, Term)>,
        changed: bool,
        crashes: u8,
        proposals: u8,
        removes: bool,
        mishaps: u8,
        is_restored: bool,
        wrong: Option<Wrong>,
    }

    impl Hash for State {
        fn hash<H: Hasher>(&self, hasher: &mut H) {
            for host in &self.hosts {
                host.digest.hash(hasher);
            }
            for sent in &self.sent {
                sent.digest.hash(hasher);
            }
            (&self.leaders, &self.committed, self.changed).hash(hasher);
            (self.crashes, self.proposals, self.removes, self.wrong).hash(hasher);
            (self.mishaps, self.is_restored).hash(hasher);
        }
    }

    impl PartialEq for State {
        fn eq(&self, other: &Self) -> bool {
            let digest = |state: &Self| {
                let mut hasher = DefaultHasher::new();
                state.hash(&mut hasher);
                hasher.finish()
            };
            digest(self) == digest(other)
        }
    }

    fn id_of(node: usize, third: Third) -> NodeId {
        let id = NodeId::new(u64::try_from(node).unwrap() + 1);
        if node == WITNESS && third == Third::Witness { id.as_witness() } else { id }
    }

    fn node_of(id: NodeId) -> usize {
        usize::try_from(id.unmarked().get()).unwrap() - 1
    }

    fn members(third: Third) -> Members {
        let member = |node| Member {
            id: id_of(node, third),
            name: format!("node{}", node + 1),
            address: format!("host:{}", node + 1),
            role: MemberRole::Voter,
            key: None,
        };
        let members = (0..NODES).map(member).collect();
        Members { members, next_id: NodeId::new(4), ..Members::default() }
    }

    /// A microsecond of patience leaves nothing to draw; no disk is too slow. Heartbeats are never due, or
    /// beside a witness always, so that they take no time.
    fn config(node: usize, bounds: &Bounds) -> Config {
        let heartbeat_interval = match bounds.third {
            Third::Server => Duration::from_hours(1),
            Third::Witness => Duration::ZERO,
        };
        Config {
            pre_vote: bounds.pre_vote,
            election_timeout: Duration::from_micros(1),
            heartbeat_interval,
            disk_stall_timeout: Duration::from_hours(1_000),
            ..Config::new(id_of(node, bounds.third), 1)
        }
    }

    /// Writes operations into a log.
    fn write(log: &mut Vec<Arc<Entry>>, hard_state: &mut HardState, op: &LogOp) {
        match op {
            LogOp::HardState(state) => *hard_state = *state,
            LogOp::Append(entries) => log.extend(entries.iter().cloned()),
            LogOp::Truncate { from } => log.truncate(usize::try_from(from.get()).unwrap() - 1),
            LogOp::Reset { .. } | LogOp::Compact { .. } => panic!("nobody needs that here"),
        }
    }

    impl Host {
        fn start(
            node: usize,
            bounds: &Bounds,
            hard_state: HardState,
            entries: Vec<Arc<Entry>>,
        ) -> Self {
            let mut restored = Restored::default();
            let first = LogOp::Reset { at: LogPosition::default(), members: members(bounds.third) };
            let found = [first, LogOp::HardState(hard_state), LogOp::Append(entries.clone())];
            for op in &found {
                restored.replay(op).expect("a log of ours");
            }
            let core = Core::new(config(node, bounds), restored, Index::ZERO, Time::from_micros(0));
            let log = entries.clone();
            let unsynced = Vec::new();
            let io = IoSeq::ZERO;
            Self { core, now: 0, hard_state, entries, unsynced, io, log, digest: 0 }.digested()
        }

        fn digested(mut self) -> Self {
            let mut hasher = DefaultHasher::new();
            self.core.digest(&mut hasher);
            (self.hard_state, &self.entries, self.unsynced.len()).hash(&mut hasher);
            for op in &self.unsynced {
                match op {
                    LogOp::HardState(state) => (1, state).hash(&mut hasher),
                    LogOp::Append(entries) => (2, entries).hash(&mut hasher),
                    LogOp::Truncate { from } => (3, from).hash(&mut hasher),
                    LogOp::Reset { .. } | LogOp::Compact { .. } => {}
                }
            }
            self.digest = hasher.finish();
            self
        }

        fn last(&self) -> u64 {
            self.core.last().index.get()
        }
    }

    impl State {
        /// Lets a node take an event; `None` when that changes nothing.
        fn step(&self, node: usize, late: u64, event: CoreEvent) -> Option<Self> {
            let mut host = Host::clone(&self.hosts[node]);
            host.now += late;
            let mut out = Output::default();
            let before = host.core.commit();
            host.core.step(Time::from_micros(host.now), event, &mut out);
            // Only a cluster with a witness decides by what is placed.
            if let Some(entry) = out.committed.last().filter(|_| self.has_witness()) {
                let applied = CoreEvent::Applied { applied: entry.index, placed: entry.index };
                host.core.step(Time::from_micros(host.now), applied, &mut out);
            }
            let mut hard_state = host.hard_state;
            for op in &out.log_ops {
                write(&mut host.log, &mut hard_state, op);
            }
            if !out.log_ops.is_empty() {
                host.io = out.io;
                host.unsynced.append(&mut out.log_ops);
            }
            let host = host.digested();
            let is_same = host.digest == self.hosts[node].digest;
            let mut next = self.clone();
            let news = out.messages.into_iter().filter(|message| next.send(message)).count();
            if is_same && news == 0 {
                return None;
            }
            let is_witness = host.core.id().is_witness();
            let is_found_out =
                is_witness && self.is_restored && matches!(out.fatal, Some(Fatal::LogLost { .. }));
            if (out.fatal.is_some() && !is_found_out) || host.core.check_invariants().is_err() {
                next.wrong = Some(Wrong::Broken);
            }
            if is_witness && !matches!(host.core.role(), RoleName::Follower | RoleName::Learner) {
                next.wrong = Some(Wrong::Campaign);
            }
            next.hosts[node] = Arc::new(host);
            if out.roles.iter().any(|change| change.role == RoleName::Leader) {
                next.lead(node);
            }
            if next.hosts[node].core.commit() != before {
                next.commit(node);
            }
            next.match_logs(node);
            Some(next)
        }

        /// Says whether the message is new.
        fn send(&mut self, message: &Message) -> bool {
            if message.to.is_witness() && has_proposal(&message.body) {
                self.wrong = Some(Wrong::Disclosed);
            }
            let mut hasher = DefaultHasher::new();
            message.hash(&mut hasher);
            let digest = hasher.finish();
            match self.sent.binary_search_by_key(&digest, |sent| sent.digest) {
                Ok(_) => false,
                Err(place) => {
                    let sent = Sent { message: message.clone(), digest };
                    self.sent.insert(place, Arc::new(sent));
                    true
                }
            }
        }

        fn lead(&mut self, node: usize) {
            let host = &self.hosts[node];
            let (id, term) = (host.core.id(), host.core.term());
            if self.leaders.iter().any(|(led, by)| *led == term && *by != id) {
                self.wrong = Some(Wrong::Election);
            }
            let lacks =
                |place: usize, entry: Term| host.log.get(place).is_none_or(|own| own.term != entry);
            let mut former = self.committed.iter().enumerate().filter(|(_, (_, by))| *by < term);
            if former.any(|(place, (entry, _))| lacks(place, *entry)) {
                self.wrong = Some(Wrong::Completeness);
            }
            self.leaders.push((term, id));
            self.leaders.sort_unstable();
            self.leaders.dedup();
        }

        fn commit(&mut self, node: usize) {
            let host = &self.hosts[node];
            let count = usize::try_from(host.core.commit().get()).unwrap();
            for (place, entry) in host.log.iter().take(count).enumerate() {
                match self.committed.get(place) {
                    Some((known, _)) if *known != entry.term => {
                        self.wrong = Some(Wrong::Committed);
                    }
                    Some(_) => {}
                    None => self.committed.push((entry.term, host.core.term())),
                }
                let settled = |members: &Members| members.members.len() < NODES;
                self.changed |= matches!(&entry.content, Content::Members(m) if settled(m));
            }
        }

        /// If an entry of two logs has the same index and term, all before it are the same. A witness has
        /// only the term of a proposal.
        fn match_logs(&mut self, node: usize) {
            let own = &self.hosts[node].log;
            for other in &self.hosts {
                let both = own.iter().zip(&other.log);
                let shared = both.clone().rposition(|(a, b)| a.term == b.term);
                let mut shared = both.take(shared.map_or(0, |place| place + 1));
                let is_blank =
                    [&self.hosts[node], other].iter().any(|host| host.core.id().is_witness());
                if shared.any(|(a, b)| if is_blank { !is_same_but_blank(a, b) } else { a != b }) {
                    self.wrong = Some(Wrong::Matching);
                }
            }
        }

        fn crash(&self, node: usize, bounds: &Bounds) -> Self {
            let host = &self.hosts[node];
            let mut next = self.clone();
            let host = Host::start(node, bounds, host.hard_state, host.entries.clone());
            next.hosts[node] = Arc::new(host);
            next.crashes += 1;
            next
        }

        fn all_synced(mut self) -> Self {
            while let Some(node) = self.hosts.iter().position(|host| !host.unsynced.is_empty()) {
                self = self.sync(node).unwrap_or(self);
            }
            self
        }

        fn sync(&self, node: usize) -> Option<Self> {
            let mut host = Host::clone(&self.hosts[node]);
            for op in std::mem::take(&mut host.unsynced) {
                write(&mut host.entries, &mut host.hard_state, &op);
            }
            let io = host.io;
            let mut next = self.clone();
            next.hosts[node] = Arc::new(host.digested());
            let woken = next.step(node, 0, CoreEvent::Durable(io));
            woken.or(Some(next))
        }
    }

    /// What only worlds with a witness do.
    impl State {
        fn has_witness(&self) -> bool {
            self.hosts[WITNESS].core.id().is_witness()
        }

        fn after(self, node: usize, late: u64, event: CoreEvent) -> Self {
            self.step(node, late, event).unwrap_or(self)
        }

        /// Takes all heartbeats and their answers out of the network.
        fn take_beats(&mut self) -> Vec<Arc<Sent>> {
            let is_beat = |sent: &mut Arc<Sent>| {
                matches!(sent.message.body, Body::Heartbeat { .. } | Body::HeartbeatReply { .. })
            };
            self.sent.extract_if(.., is_beat).collect()
        }

        fn beat(self, leader: usize, peer: usize) -> Self {
            let mut next = self.after(leader, 0, CoreEvent::Tick);
            for node in [peer, leader] {
                for sent in next.take_beats().iter().filter(|sent| receiver(&sent.message) == node)
                {
                    next = next.after(node, 0, CoreEvent::Message(sent.message.clone()));
                }
            }
            next
        }

        /// Each message arrives once, until node 1 is as wanted. Then only appends stay on their way.
        fn until(mut self, is_wanted: impl Fn(&Core) -> bool) -> Self {
            while !is_wanted(&self.hosts[0].core) {
                let message = self.sent.remove(0).message.clone();
                self = self.after(receiver(&message), 0, CoreEvent::Message(message)).all_synced();
            }
            self.sent.retain(|sent| matches!(sent.message.body, Body::Append { .. }));
            self
        }

        fn mishap(&self, node: usize, late: u64, event: CoreEvent) -> Option<Self> {
            let mut next = self.step(node, late, event)?;
            next.take_beats();
            next.mishaps += 1;
            Some(next)
        }

        fn restore_witness(&self, bounds: &Bounds) -> Self {
            let voted_for = Some(self.hosts[0].core.id());
            let hard_state = HardState { term: Term::new(1), voted_for };
            let entries = self.hosts[WITNESS].entries[..1].to_vec();
            let mut next = Self { is_restored: true, ..self.clone() };
            next.hosts[WITNESS] = Arc::new(Host::start(WITNESS, bounds, hard_state, entries));
            next
        }

        /// Whether the leader of the newest term that had one says that any machine could fail.
        fn is_redundant(&self) -> bool {
            self.leaders.last().is_some_and(|(_, id)| {
                self.hosts[node_of(*id)].core.redundancy() == Some(Redundancy::Full)
            })
        }

        /// What comes of this state if all messages on their way are lost, and the machine `gone` too.
        fn outcome(&self, gone: Option<usize>) -> Outcome {
            thread_local! {
                /// Many states differ only in their messages, or in the machine that is gone.
                static KNOWN: RefCell<HashMap<u64, Outcome>> = RefCell::default();
            }
            let mut hasher = DefaultHasher::new();
            for node in rest(gone) {
                self.hosts[node].digest.hash(&mut hasher);
            }
            (&self.leaders, &self.committed, self.is_restored).hash(&mut hasher);
            let go_on = || Self { sent: Vec::new(), wrong: None, ..self.clone() }.go_on(gone);
            KNOWN.with_borrow_mut(|known| *known.entry(hasher.finish()).or_insert_with(go_on))
        }

        fn go_on(mut self, gone: Option<usize>) -> Outcome {
            if let Some(id) = gone.map(|gone| self.hosts[gone].core.id()) {
                for node in rest(gone) {
                    self = self.after(node, 0, CoreEvent::Unreachable(id));
                }
            }
            self = self.exchange(gone);
            for server in (0..WITNESS).cycle().take(TURNS).filter(|node| Some(*node) != gone) {
                let host = &self.hosts[server];
                let late = host.core.deadline().as_micros().saturating_sub(host.now);
                self = self.after(server, late, CoreEvent::Tick).exchange(gone);
                let before = self.hosts[server].last();
                self = self
                    .after(server, 0, CoreEvent::Propose(proposal(server, u8::MAX)))
                    .exchange(gone);
                if self.wrong.is_some() {
                    return Outcome::Breaks;
                }
                if self.hosts[server].core.commit().get() > before {
                    return Outcome::Commits;
                }
            }
            Outcome::Waits
        }

        /// The disks sync and each message arrives once, until all is quiet. Leases end before a vote arrives.
        fn exchange(mut self, gone: Option<usize>) -> Self {
            for _ in 0..EXCHANGES_MAX {
                for node in rest(gone) {
                    while !self.hosts[node].unsynced.is_empty() {
                        self = self.sync(node).unwrap_or(self);
                    }
                }
                let sent = std::mem::take(&mut self.sent);
                if sent.is_empty() {
                    return self;
                }
                for Sent { message, .. } in sent.iter().map(Arc::as_ref) {
                    let node = receiver(message);
                    let follows = self.hosts[node].core.role() == RoleName::Follower;
                    let late = u64::from(follows && matches!(message.body, Body::Vote { .. }));
                    if Some(node) != gone {
                        self = self.after(node, late, CoreEvent::Message(message.clone()));
                    }
                }
            }
            Self { wrong: Some(Wrong::Broken), ..self }
        }
    }

    fn rest(gone: Option<usize>) -> impl Iterator<Item = usize> {
        (0..NODES).filter(move |node| Some(*node) != gone)
    }

    fn has_proposal(body: &Body) -> bool {
        let Body::Append { entries, .. } = body else { return matches!(body, Body::Propose(_)) };
        entries.iter().any(|entry| matches!(entry.content, Content::Proposal(_)))
    }

    fn is_same_but_blank(one: &Entry, other: &Entry) -> bool {
        let is_list = |entry: &Entry| matches!(entry.content, Content::Members(_));
        if is_list(one) || is_list(other) {
            one == other
        } else {
            one.position() == other.position()
        }
    }

    fn proposal(node: usize, serial: u8) -> Arc<Proposal> {
        Arc::new(Proposal {
            origin: NodeId::new(u64::try_from(node).unwrap() + 1),
            incarnation: Incarnation::new(1),
            serial: Serial::new(u64::from(serial) + 1),
            holders: None,
            payload: Payload::Data(Vec::new()),
        })
    }

    fn receiver(message: &Message) -> usize {
        node_of(message.to)
    }

    impl Bounds {
        /// Node 1 campaigns, and all that is said arrives.
        fn led(&self, fresh: &State) -> State {
            let mut state = self.act(fresh, Action::Timeout(0)).expect("it campaigns").all_synced();
            loop {
                let places = 0..state.sent.len();
                let mut nexts = places.filter_map(|place| self.act(&state, Action::Deliver(place)));
                match nexts.next() {
                    Some(next) => state = next.all_synced(),
                    None => break,
                }
            }
            if state.has_witness() {
                state = state.beat(0, 1).beat(0, WITNESS);
                assert!(state.is_redundant(), "all three have everything");
            }
            State { sent: Vec::new(), ..state }
        }

        fn elected(&self, fresh: &State) -> State {
            let state = self.act(fresh, Action::Timeout(0)).expect("it campaigns").all_synced();
            state.until(|first| first.role() == RoleName::Leader)
        }

        fn alone(&self, led: &State) -> State {
            let state = self.next_state(led, Action::Disconnect(0)).expect("it leads");
            self.next_state(&state, Action::Propose(0)).expect("it leads")
        }

        fn changing(&self, led: &State) -> State {
            let state = self.act(led, Action::Remove(0)).expect("it leads").all_synced();
            let state = state.until(|first| !first.members().is_joint());
            self.next_state(&state, Action::Propose(0)).expect("it leads")
        }

        /// What else can happen to a leader beside a witness.
        fn actions_beside_witness(&self, state: &State, leader: usize, actions: &mut Vec<Action>) {
            actions.extend(rest(Some(leader)).map(|peer| Action::Beat { leader, peer }));
            if state.mishaps < self.mishaps {
                actions
                    .extend([Action::Disconnect, Action::Wait, Action::Batch].map(|to| to(leader)));
            }
            let witness = state.hosts[leader].core.peer(id_of(WITNESS, self.third));
            let forgets = witness.is_some_and(|witness| witness.matched.get() > 1);
            if self.image != Image::Never && forgets && !state.is_restored {
                actions.push(Action::Restore(leader));
            }
        }

        fn properties_of_witness(&self) -> Vec<Property<Self>> {
            let mut properties = vec![
                Property::always("no proposal reaches the witness", |_, s: &State| {
                    s.wrong != Some(Wrong::Disclosed)
                }),
                Property::always("the witness never campaigns", |_, s: &State| {
                    s.wrong != Some(Wrong::Campaign)
                }),
                Property::always(NO_LOSS, |_, s: &State| {
                    (0..WITNESS).all(|server| s.outcome(Some(server)) != Outcome::Breaks)
                }),
            ];
            // A witness that has lost entries is a failed machine already.
            if self.image != Image::Never {
                return properties;
            }
            properties.push(Property::always(
                "if redundant, any machine can fail",
                |_, s: &State| {
                    !s.is_redundant()
                        || (0..NODES).all(|node| s.outcome(Some(node)) == Outcome::Commits)
                },
            ));
            properties.push(if self.removes.is_some() {
                Property::always("all machines together commit", |_, s: &State| {
                    s.outcome(None) == Outcome::Commits
                })
            } else {
                Property::always(
                    "a lone server is elected after a power cut",
                    |bounds, s: &State| {
                        s.leaders.last().map(|(_, id)| node_of(*id)).is_none_or(|leader| {
                            s.crash(leader, bounds).outcome(Some(1 - leader)) == Outcome::Commits
                        })
                    },
                )
            });
            properties
        }

        fn act(&self, state: &State, action: Action) -> Option<State> {
            match action {
                Action::Timeout(node) => {
                    let host = &state.hosts[node];
                    let late = host.core.deadline().as_micros().saturating_sub(host.now);
                    state.step(node, late, CoreEvent::Tick)
                }
                Action::Deliver(place) | Action::DeliverLate(place) => {
                    let late = u64::from(matches!(action, Action::DeliverLate(_)));
                    let message = &state.sent[place].message;
                    state.step(receiver(message), late, CoreEvent::Message(message.clone()))
                }
                Action::Sync(node) => state.sync(node),
                Action::Crash(node) => Some(state.crash(node, self)),
                Action::Propose(node) => {
                    let proposal = proposal(node, state.proposals);
                    let mut next = state.step(node, 0, CoreEvent::Propose(proposal))?;
                    next.proposals += 1;
                    Some(next)
                }
                Action::Remove(node) => {
                    let change =
                        Change::Remove(id_of(node_of(NodeId::new(self.removes?)), self.third));
                    let request = ChangeId(1);
                    let mut next =
                        state.step(node, 0, CoreEvent::ChangeMembers { request, change })?;
                    // A refusal leaves no trace in the log; then it may be asked for again.
                    next.removes = next.hosts[node].last() > state.hosts[node].last();
                    Some(next)
                }
                Action::Beat { leader, peer } => Some(state.clone().beat(leader, peer)),
                Action::Disconnect(node) => {
                    state.mishap(node, 0, CoreEvent::Unreachable(id_of(1 - node, self.third)))
                }
                // A tick would show the leader that it was suspended, and it would forgive the silence.
                Action::Wait(node) => {
                    state.mishap(node, PATIENCE_US, CoreEvent::RoundTrip(Duration::ZERO))
                }
                Action::Batch(node) => state.mishap(node, BATCH_US, CoreEvent::Tick),
                Action::Restore(_) if self.image == Image::Unnoticed => {
                    Some(state.restore_witness(self))
                }
                // A leader that steps down instead sends no heartbeat.
                Action::Restore(leader) => Some(state.restore_witness(self).beat(leader, WITNESS))
                    .filter(|next| next.hosts[leader].core.role() == RoleName::Leader),
            }
        }
    }

    impl Model for Bounds {
        type State = State;
        type Action = Action;

        fn init_states(&self) -> Vec<State> {
            let host = |node| Host::start(node, self, HardState::default(), Vec::new());
            let fresh = State {
                hosts: [0, 1, 2].map(|node| Arc::new(host(node))),
                sent: Vec::new(),
                leaders: Vec::new(),
                committed: Vec::new(),
                changed: false,
                crashes: 0,
                proposals: 0,
                removes: false,
                mishaps: 0,
                is_restored: false,
                wrong: None,
            };
            match self.start {
                Start::Fresh => vec![fresh],
                Start::Elected => vec![self.elected(&fresh)],
                Start::Led => vec![self.led(&fresh)],
                Start::Alone => vec![self.alone(&self.led(&fresh))],
                Start::Changing => vec![self.changing(&self.led(&fresh))],
            }
        }

        fn actions(&self, state: &State, actions: &mut Vec<Action>) {
            for (node, host) in state.hosts.iter().enumerate() {
                let leads = host.core.role() == RoleName::Leader;
                if !leads && host.core.term().get() < self.term_max {
                    actions.push(Action::Timeout(node));
                }
                if !host.unsynced.is_empty() {
                    actions.push(Action::Sync(node));
                }
                if state.crashes < self.crashes {
                    actions.push(Action::Crash(node));
                }
                if leads && state.proposals < self.proposals && host.last() < self.entries_max {
                    actions.push(Action::Propose(node));
                }
                if leads && self.removes.is_some() && !state.removes {
                    actions.push(Action::Remove(node));
                }
                if leads && state.has_witness() {
                    self.actions_beside_witness(state, node, actions);
                }
            }
            for (place, sent) in state.sent.iter().enumerate() {
                actions.push(Action::Deliver(place));
                let is_vote = matches!(
                    sent.message.body,
                    Body::Vote { ballot: Ballot::Pre | Ballot::Real, .. }
                );
                let host = &state.hosts[receiver(&sent.message)];
                if is_vote && host.core.leader().is_some() {
                    actions.push(Action::DeliverLate(place));
                }
            }
        }

        fn next_state(&self, state: &State, action: Action) -> Option<State> {
            let next = self.act(state, action);
            if self.disk == Disk::AtOnce { next.map(State::all_synced) } else { next }
        }

        fn within_boundary(&self, state: &State) -> bool {
            let fits = |host: &Arc<Host>| {
                host.core.term().get() <= self.term_max && host.last() <= self.entries_max
            };
            state.hosts.iter().all(fits)
        }

        fn properties(&self) -> Vec<Property<Self>> {
            let mut properties = vec![
                Property::always("election safety", |_, s: &State| {
                    s.wrong != Some(Wrong::Election)
                }),
                Property::always("log matching", |_, s: &State| s.wrong != Some(Wrong::Matching)),
                Property::always("leader completeness", |_, s: &State| {
                    s.wrong != Some(Wrong::Completeness)
                }),
                Property::always("committed is never lost", |_, s: &State| {
                    s.wrong != Some(Wrong::Committed)
                }),
                Property::always("no node stops", |_, s: &State| s.wrong != Some(Wrong::Broken)),
                Property::sometimes("something is committed", |_, s: &State| {
                    !s.committed.is_empty()
                }),
            ];
            if self.removes.is_some() {
                let changed = |_: &Self, s: &State| s.changed;
                properties.push(Property::sometimes("a member goes", changed));
            }
            if self.third == Third::Witness {
                properties.extend(self.properties_of_witness());
            }
            properties
        }
    }

    /// How many states to look at, of each world.
    fn states(usual: usize) -> usize {
        std::env::var("MODEL_STATES").ok().map_or(usual, |text| text.parse().expect("a number"))
    }

    fn look_at(name: &str, bounds: Bounds, states: usize) {
        let threads = std::thread::available_parallelism().map_or(2, usize::from);
        let checker = bounds.checker().threads(threads).target_state_count(states);
        let checker = checker.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let whole = if checker.state_count() < states { " in all" } else { "" };
        println!(
            "{name}: {} states{whole}, {} of them different, to a depth of {}",
            checker.state_count(),
            checker.unique_state_count(),
            checker.max_depth()
        );
        for (property, path) in checker.discoveries() {
            let kind = bounds.properties().into_iter().find(|p| p.name == property);
            let is_bad =
                kind.is_some_and(|p| matches!(p.expectation, stateright::Expectation::Always));
            let actions: Vec<_> = path.into_actions();
            assert!(!is_bad, "{name}: {property} does not hold after {actions:?}");
            println!("{name}: {property} after {} steps", actions.len());
        }
    }

    const USUAL: Bounds = Bounds {
        term_max: 3,
        entries_max: 4,
        crashes: 1,
        proposals: 1,
        removes: None,
        pre_vote: PreVote::On,
        disk: Disk::Later,
        start: Start::Led,
        third: Third::Server,
        mishaps: 0,
        image: Image::Never,
    };

    const WITNESSED: Bounds = Bounds { third: Third::Witness, mishaps: 2, ..USUAL };
    const ALONE: Bounds = Bounds { start: Start::Alone, ..WITNESSED };
    const NO_LOSS: &str = "no commit is lost with a server";

    #[test]
    fn elections_hold_in_every_order() {
        let fresh = Bounds { start: Start::Fresh, proposals: 0, ..USUAL };
        let small = Bounds {
            disk: Disk::AtOnce,
            crashes: 0,
            term_max: 2,
            entries_max: 2,
            pre_vote: PreVote::Off,
            ..fresh
        };
        look_at("two elections, disks at once", small, states(10_000));
        let at_once = Bounds { disk: Disk::AtOnce, crashes: 0, term_max: 2, ..fresh };
        look_at("a first election, disks at once", at_once, states(10_000));
        let crash = Bounds { pre_vote: PreVote::Off, ..fresh };
        look_at("first elections, a crash", crash, states(10_000));
    }

    #[test]
    fn commits_hold_in_every_order() {
        look_at("elections and a proposal, a crash", USUAL, states(10_000));
        let at_once = Bounds { disk: Disk::AtOnce, crashes: 0, pre_vote: PreVote::Off, ..USUAL };
        look_at("elections and a proposal, disks at once", at_once, states(10_000));
    }

    #[test]
    fn a_change_of_members_holds_in_every_order() {
        let removes = Bounds { removes: Some(3), proposals: 0, ..USUAL };
        let at_once = Bounds { disk: Disk::AtOnce, pre_vote: PreVote::Off, term_max: 2, ..removes };
        look_at("another member goes, disks at once", at_once, states(10_000));
        let itself = Bounds { removes: Some(1), ..removes };
        look_at("the leader goes, a crash", itself, states(10_000));
    }

    #[test]
    fn two_servers_and_a_witness_hold_in_every_order() {
        let fresh =
            Bounds { start: Start::Fresh, pre_vote: PreVote::Off, disk: Disk::AtOnce, ..WITNESSED };
        look_at("a witness, first elections", fresh, states(10_000));
        let elected =
            Bounds { start: Start::Elected, crashes: 0, mishaps: 0, proposals: 0, ..fresh };
        look_at("a witness, a new leader", elected, states(10_000));
        look_at("a witness, a proposal, a crash", WITNESSED, states(10_000));
    }

    #[test]
    fn a_server_that_is_alone_with_its_witness_holds_in_every_order() {
        look_at("alone, a crash", ALONE, states(10_000));
        look_at("alone, disks at once", Bounds { disk: Disk::AtOnce, ..ALONE }, states(10_000));
    }

    #[test]
    fn a_change_of_members_beside_a_witness_holds_in_every_order() {
        let at_once = Bounds { disk: Disk::AtOnce, ..WITNESSED };
        let leader = Bounds {
            removes: Some(1),
            start: Start::Changing,
            mishaps: 0,
            crashes: 0,
            term_max: 1,
            ..at_once
        };
        look_at("the leader leaves a server and the witness", leader, states(10_000));
        let other = Bounds { removes: Some(2), ..at_once };
        look_at("the other server goes", other, states(10_000));
        look_at("the witness goes", Bounds { removes: Some(3), ..at_once }, states(10_000));
    }

    const RESTORED: Bounds =
        Bounds { image: Image::BesideLeader, disk: Disk::AtOnce, crashes: 0, mishaps: 1, ..ALONE };

    #[test]
    fn a_witness_from_an_old_image_does_not_vote_once_the_leader_has_seen_it() {
        look_at("an old image of the witness", RESTORED, states(10_000));
    }

    /// The limit that docs/internals/decisions/witness.md states. It also shows that the judge can fail.
    #[test]
    fn an_old_image_that_no_leader_has_seen_can_lose_commits() {
        let checker = Bounds { image: Image::Unnoticed, ..RESTORED }.checker();
        let checker = checker.target_max_depth(5).spawn_bfs().join();
        assert!(checker.discovery(NO_LOSS).is_some());
    }
}
