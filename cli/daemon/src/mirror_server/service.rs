//! The thread `mirrors`, which keeps the gate's list up to date, and the thread `mirror` of each connection.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, after, bounded, never, select};
use pickbox_admin::engine_request;
use pickbox_admin::mirror::{ClusterOwners, Hello, NodeAddress};
use pickbox_base::threads::start_detached;
use pickbox_raft::api::Command;
use pickbox_raft::guest::{Enrolment, Guest, GuestDoor};
use pickbox_raft_core::ids::Epoch;
use pickbox_support::clock;
use pickbox_types::mirrors::{Mirror, MirrorChange, MirrorQuery, MirrorReport};
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Freshness};

use super::feed::{self, Feed};
use super::list::{MirrorList, wall_ms};
use super::register::{Register, Seat};
use crate::status_report::tell;

/// The shortest time between two questions to the majority on behalf of unknown hosts.
const CONFIRM_EVERY: Duration = Duration::from_millis(100);
/// The pause before the engine is asked for the list again, if it did not answer.
const FOLLOW_AGAIN: Duration = Duration::from_secs(1);
/// How often a node that serves mirrors checks that it is still a member.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A mirror that sends or takes nothing for so long loses its connection.
const SILENCE_MAX: Duration = Duration::from_mins(2);

/// What serves the mirrors of this node.
pub(crate) struct MirrorService {
    door: GuestDoor,
    register: Arc<Register>,
    list: MirrorList,
    log: pickbox_raft::Handle,
    epoch: Epoch,
    feed: Feed,
}

impl MirrorService {
    pub(crate) fn new(
        door: GuestDoor,
        list: MirrorList,
        log: pickbox_raft::Handle,
        (epoch, owners): (Epoch, ClusterOwners),
    ) -> Arc<Self> {
        let (register, feed) =
            (Arc::new(Register::new(door.clone())), Feed::new(list.0.clone(), owners));
        Arc::new(Self { door, register, list, log, epoch, feed })
    }

    /// Runs until the thread `gate` ends.
    pub(crate) fn run(self: Arc<Self>) {
        let (mut news, mut follow_again) = (self.follow(), never());
        let (mut doubts, mut rest, mut look) = (self.door.doubts.clone(), never(), None);
        loop {
            select! {
                recv(self.door.arrivals) -> guest => {
                    let Ok(guest) = guest else { return self.register.close_all() };
                    self.receive(guest);
                    look.get_or_insert_with(|| after(LOOK_EVERY));
                }
                recv(news) -> answered => if answered.is_ok() {
                    news = self.follow();
                } else {
                    (news, follow_again) = (never(), after(FOLLOW_AGAIN));
                },
                recv(follow_again) -> _ => news = self.follow(),
                recv(doubts) -> _ => {
                    self.confirm();
                    (doubts, rest) = (never(), after(CONFIRM_EVERY));
                }
                recv(rest) -> _ => doubts = self.door.doubts.clone(),
                recv(look.as_ref().unwrap_or(&never())) -> _ => {
                    // Such a node hears of no change and of no revocation.
                    if self.is_removed() || self.log.is_superseded() {
                        self.register.close_all();
                    }
                    look = self.register.has_connections().then(|| after(LOOK_EVERY));
                }
            }
        }
    }

    /// Asks for the next change of the list. The answer takes effect on the engine's thread, before that applies
    /// another entry. The channel signals it.
    fn follow(&self) -> Receiver<()> {
        let (register, (answered, news)): (_, (Sender<()>, _)) =
            (Arc::clone(&self.register), bounded(1));
        self.list.send(MirrorQuery::Follow(register.set()), Freshness::Local, move |answer| {
            if let Answer::Mirrors(index, set) = answer {
                register.update(index, set, None);
                let _ = answered.try_send(());
            }
        });
        news
    }

    /// Has a majority confirm the list.
    fn confirm(&self) {
        let (register, asked_at) = (Arc::clone(&self.register), clock::now());
        self.list.send(MirrorQuery::List, Freshness::Fresh, move |answer| {
            if let Answer::Mirrors(index, set) = answer {
                register.update(index, set, Some(asked_at));
            }
        });
    }

    fn log_status(&self) -> Option<pickbox_raft::api::Status> {
        tell(|reply| self.log.send(Command::Status(reply)).is_ok())
    }

    fn is_removed(&self) -> bool {
        self.log_status().is_some_and(|status| status.is_removed)
    }

    fn receive(self: &Arc<Self>, guest: Guest) {
        let Some(seat) = self.register.seat(guest.key) else {
            return guest.put_off("the host has too many connections of mirrors".to_owned());
        };
        let service = Arc::clone(self);
        if let Err(error) = start_detached("mirror", move || service.admit(guest, &seat)) {
            log::warn!("event=mirror_without_thread error=\"{error}\"");
        }
    }

    fn admit(&self, mut guest: Guest, seat: &Seat) {
        if self.is_removed() {
            return guest.put_off("the host was removed from the cluster".to_owned());
        }
        if self.log.is_superseded() {
            return guest.put_off("the cluster was re-created without the host".to_owned());
        }
        let (key, peer) = (guest.key, guest.peer);
        if let Some(preview) = guest.enrolment.take_if(|it| it.is_preview()) {
            return self.preview(guest, &preview.token);
        }
        if let Some(Enrolment { token, name }) = guest.enrolment.take() {
            let change = MirrorChange::Enrol { token, name: name.clone(), key };
            match self.list.change(change).map_err(|why| *why) {
                Ok(_) => {
                    log::info!(target: "audit", "event=mirror_enrolled name={name} key={key} peer={peer}");
                }
                Err(Answer::MirrorRefused(why)) => return guest.refuse(why.to_string()),
                Err(other) => return guest.put_off(engine_request::refusal(other).text),
            }
            if let Some((index, set)) = self.list.read() {
                self.register.update(index, set, None);
            }
        }
        let Some(mirror) = seat.connect(guest.closer()) else {
            return guest.put_off("the list of mirrors has just changed".to_owned());
        };
        log::debug!("event=mirror_connected name={} peer={peer}", mirror.name);
        let ended = self.serve(guest, &mirror);
        if seat.is_current() {
            self.report(&mirror, None, None);
        }
        log::debug!("event=mirror_left name={} result=\"{ended:?}\"", mirror.name);
    }

    /// Shows the holder of a token the names in the directory that it would receive.
    fn preview(&self, guest: Guest, token: &[u8; 32]) {
        let mirrors = self.register.set();
        let of_mirror = mirrors.tokens(wall_ms()).find(|it| it.public_key == *token);
        let directory = of_mirror.map(|it| it.directory.clone()).or_else(|| {
            self.log_status()?.tokens.iter().any(|it| it.public_key == *token).then(RelPath::root)
        });
        let Some(directory) = directory else {
            return guest.refuse("the token has expired, is used up or was revoked".to_owned());
        };
        log::info!(target: "audit", "event=preview peer={}", guest.peer);
        let ended = guest.welcome().and_then(|mut stream| {
            stream.set_timeout(SILENCE_MAX)?;
            self.feed.preview(&mut stream, &directory)
        });
        log::debug!("event=preview_ended result=\"{ended:?}\"");
    }

    fn serve(&self, guest: Guest, mirror: &Mirror) -> std::io::Result<()> {
        let mut stream = guest.welcome()?;
        stream.set_timeout(SILENCE_MAX)?;
        self.feed.serve(
            &mut stream,
            feed::Guest { directory: &mirror.directory, enrolled: mirror.enrolled },
            || self.hello(mirror),
            |(report, run)| self.report(mirror, Some(report), run),
        )
    }

    fn report(&self, mirror: &Mirror, report: Option<MirrorReport>, run: Option<u64>) {
        let query = MirrorQuery::Report(mirror.key, report.map(Box::new), run);
        self.list.send(query, Freshness::Local, drop);
    }

    fn hello(&self, mirror: &Mirror) -> Option<Hello> {
        let status = self.log_status()?;
        let members = status.members.into_iter().map(|known| known.member);
        // A witness has no files to serve.
        let members = members.filter(|member| !member.id.is_witness());
        let nodes =
            members.filter_map(|it| Some(NodeAddress { key: it.key?, address: it.address }));
        Some(Hello {
            cluster: status.cluster,
            epoch: u32::try_from(self.epoch.get()).unwrap_or(u32::MAX),
            name: mirror.name.clone(),
            directory: mirror.directory.clone(),
            nodes: nodes.collect(),
        })
    }
}
