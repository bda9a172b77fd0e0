//! A node whose state cannot be trusted joins again: as a new member, over the same folder.
//!
//! The log may be wrong about such a node: its disk has changed or lost data, its state directory is a copy or
//! an old image, or the cluster was founded anew without it. So it no longer counts as its former member. It
//! asks the cluster for a new number, which replaces the former one in the same change. Then it sets its former
//! state aside and begins without any. Contents that it still has are found by their hash.
//!
//! A mark in the state directory says that this is in progress. It outlasts a crash at any step.
//!
//! The key of a node is enough for that, unless the node is a clone. A clone waits for `--rejoin`, and then asks with
//! a new key, which only a token admits.

use std::io::IoSlice;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use pickbox_base::exit::AnyError;
use pickbox_base::notify::Notifier;
use pickbox_base::settings::options::DaemonOptions;
use pickbox_fs::{Accounts, Folder};
use pickbox_raft::disk::{Disk, DiskError, DiskFile, RealDisk};
use pickbox_raft::identity::{Identity, IdentityError};
use pickbox_raft::join::{JoinError, JoinOptions, Joined, Seed, announce_clone, join, pause};
use pickbox_raft::keys::KeyRing;
use pickbox_raft::lost;
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::{ClusterId, NodeId};
use pickbox_raft_core::members::{Member, Members};
use pickbox_store::engine::{self, LeftServices, StateDir, open_index};
use pickbox_support::clock;
use serde::{Deserialize, Serialize};

use crate::joining::{self, KnownClusters};

/// What is wrong with the state of a clone.
pub(super) const IS_CLONE: &str = "this host is a clone of a member that was running beside it";
/// What follows from that, and what to do.
pub(super) const CLONE_ADVICE: &str = "Its folder is not replicated. To add this host, give it a node-id of its own, \
    and run `pickbox setup FOLDER --token-file FILE` with a token from a host of the cluster. Without a service, start it once \
    with --rejoin --token-file FILE (docs/reference/hosts.md#cloning-a-host)";
/// The file of the mark in the state directory.
pub const MARK: &str = "readmission";
const UNFINISHED: &str = "readmission.tmp";
/// The longest mark.
const MARK_BYTES_MAX: usize = 256 * 1024;
/// A node that rejoins by itself is a clone if the leader says this often that the member is connected. Each answer
/// takes seconds. The first may still be about this node's own former run.
const REFUSALS_OF_A_CLONE: usize = 2;
/// The longest wait for a service's lock from before a forced recovery. It is far above the time of any lock that is
/// meant for a takeover. A service with a longer one stops at its next renewal.
const LOCK_WAIT_MAX: Duration = Duration::from_mins(10);

/// The mark: a node joins again, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readmission {
    /// Its former number; zero if unknown.
    number: NodeId,
    /// Its cluster; zeros if unknown.
    cluster: ClusterId,
    /// What is wrong with its state, in words.
    pub why: String,
    /// Members to ask.
    seeds: Vec<Seed>,
    /// Its new membership. The node has not sent anything under that number yet, so it can be used as it is.
    joined: Option<Joined>,
    /// Whether it was refused beside the living member whose state it has.
    #[serde(default)]
    is_clone: bool,
}

/// The node has found out at its start that it is a clone, and has marked its state so.
#[derive(Debug)]
pub(super) struct MarkedAsClone;

impl std::fmt::Display for MarkedAsClone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(IS_CLONE)
    }
}

impl std::error::Error for MarkedAsClone {}

impl Readmission {
    pub(crate) fn new(identity: Option<&Identity>, why: String, members: &Members) -> Self {
        let number = identity.map_or_default(|identity| identity.node);
        let cluster = identity.map_or_default(|identity| identity.cluster);
        let others = members.peers().filter(|member| member.id != number);
        let seeds = others.filter_map(seed).collect();
        Self { number, cluster, why, seeds, joined: None, is_clone: false }
    }

    /// The same mark for a clone.
    pub(super) fn into_clone(self) -> Self {
        Self { why: IS_CLONE.to_owned(), is_clone: true, ..self }
    }

    /// Whether the node is a clone that no member has admitted yet.
    #[must_use]
    pub fn needs_token(&self) -> bool {
        self.is_clone && self.joined.is_none()
    }

    /// Keeps a clone out of the cluster and in the members' reports, until `cancelled` is true.
    pub(super) fn stay_out(
        &self,
        options: &DaemonOptions,
        keys: &KeyRing,
        notifier: &Notifier,
        cancelled: &AtomicBool,
    ) {
        log::error!("event=cloned text=\"{IS_CLONE}. {CLONE_ADVICE}\"");
        // Otherwise the boot of the host would wait for this service for ever.
        notifier.ready(IS_CLONE);
        let notice = JoinOptions {
            seeds: self.seeds.clone(),
            cluster: self.cluster,
            keys: keys.clone(),
            token: None,
            name: options.node_id.as_str().to_owned(),
            address: options.peer_address.to_string(),
        };
        announce_clone(&notice, cancelled, || notifier.alive());
    }

    /// Whether there are other members to ask.
    pub(crate) fn knows_others(&self) -> bool {
        !self.seeds.is_empty()
    }

    /// Writes the mark durably.
    pub(crate) fn mark<D: Disk>(&self, disk: &D) -> Result<(), AnyError> {
        remove(disk, UNFINISHED)?;
        let file = disk.create(UNFINISHED)?;
        file.write_at(&[IoSlice::new(&serde_json::to_vec(self)?)], 0)?;
        file.sync_data()?;
        disk.rename(UNFINISHED, MARK)?;
        Ok(disk.sync_dir("")?)
    }

    /// Reads the mark, if there is one.
    ///
    /// # Errors
    /// If the mark cannot be read.
    pub fn load<D: Disk>(disk: &D) -> Result<Option<Self>, AnyError> {
        let file = match disk.open(MARK) {
            Err(error) if error.is_not_found() => return Ok(None),
            file => file?,
        };
        let mut bytes = vec![0; MARK_BYTES_MAX];
        let length = file.read_at(&mut bytes, 0)?;
        let mark = serde_json::from_slice(bytes.get(..length).unwrap_or_default());
        mark.map(Some).map_err(|error| format!("the file {MARK:?} is damaged: {error}").into())
    }

    /// Removes the mark: the node has its new identity.
    ///
    /// # Errors
    /// If the state directory cannot be written.
    pub fn unmark<D: Disk>(disk: &D) -> Result<(), AnyError> {
        remove(disk, MARK)?;
        Ok(disk.sync_dir("")?)
    }
}

/// Removes a file, if it exists.
pub(super) fn remove<D: Disk>(disk: &D, path: &str) -> Result<(), DiskError> {
    match disk.remove(path) {
        Err(error) if !error.is_not_found() => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The identity of this node, if it has state. A damaged one is an error, unless it is about to be left behind:
/// then it counts as none.
pub(crate) fn identity(options: &DaemonOptions, disk: &RealDisk) -> Result<Found, AnyError> {
    match Identity::load(disk) {
        Ok(None) => Ok(Found::Nothing),
        Ok(Some(identity)) => Ok(Found::Identity(identity)),
        Err(IdentityError::Corrupt(_)) if options.rejoin || Readmission::load(disk)?.is_some() => {
            Ok(Found::Damaged)
        }
        Err(error) => Err(error.into()),
    }
}

/// The identity in a state directory.
#[derive(Debug)]
pub(crate) enum Found {
    /// There is none.
    Nothing,
    /// It cannot be read.
    Damaged,
    /// It is this one.
    Identity(Identity),
}

impl Found {
    pub(crate) fn into_identity(self) -> Option<Identity> {
        match self {
            Self::Identity(identity) => Some(identity),
            Self::Nothing | Self::Damaged => None,
        }
    }
}

/// The readmission in progress in this state directory, if there is one. `--rejoin` begins it.
pub(crate) fn under_way(
    options: &DaemonOptions,
    disk: &RealDisk,
) -> Result<Option<Readmission>, AnyError> {
    match (Readmission::load(disk)?, identity(options, disk)?) {
        (Some(mark), Found::Identity(identity)) if identity.node != mark.number => {
            // It has its new identity: only the mark was left.
            Readmission::unmark(disk)?;
            Ok(None)
        }
        (Some(mark), _) => Ok(Some(mark)),
        (None, Found::Nothing) => Ok(None),
        (None, found) if options.rejoin => {
            // There is no mark yet: the request can be withdrawn until a member has granted it.
            let (identity, why) = (found.into_identity(), "requested with --rejoin".to_owned());
            Ok(Some(Readmission::new(identity.as_ref(), why, &Members::default())))
        }
        (None, _) => Ok(None),
    }
}

/// Joins as a new member. It waits for the cluster as long as it takes.
pub(crate) fn take_part_anew(
    options: &DaemonOptions,
    disk: &RealDisk,
    (state, folder): (&StateDir, &Folder),
    mut readmission: Readmission,
    (keys, cancelled): (&KeyRing, &AtomicBool),
    accounts: &mut Accounts,
) -> Result<Joined, AnyError> {
    let began = clock::now();
    let Readmission { number, why, .. } = &readmission;
    log::error!("event=readmission name={} number={number} why=\"{why}\"", options.node_id);
    let joined = match readmission.joined.clone() {
        Some(joined) => joined,
        None => ask(options, disk, (state, folder), &readmission, (keys, cancelled))?,
    };
    readmission.joined = Some(joined.clone());
    readmission.mark(disk)?;
    if let Some(former) = identity(options, disk)?.into_identity()
        && former.epoch != joined.epoch
    {
        let recorded = record_services((state, folder), &former.name, accounts, |lock| {
            pause(lock.saturating_sub(clock::now().duration_since(began)), cancelled)
        });
        match recorded {
            Err(error) if error.is::<JoinError>() => return Err(error),
            // A damaged index is a reason to join again, so it must not prevent that. The files that differ are still
            // set aside one by one.
            Err(error) => log::warn!("event=turns_not_recorded error=\"{error}\""),
            Ok(()) => {}
        }
    }
    engine::set_aside(state)?;
    lost::set_aside(disk)?;
    let Readmission { number, .. } = readmission;
    log::warn!("event=readmitted name={} number={} former={number}", options.node_id, joined.node);
    Ok(joined)
}

/// Keeps the services' directories for `export --lost`, when a host returns after a forced recovery. `outlast` waits until
/// a lock of that length has ended, and with it a service that still ran here. Its later writes would reach the cluster
/// as single files.
fn record_services(
    (state, folder): (&StateDir, &Folder),
    name: &str,
    accounts: &mut Accounts,
    outlast: impl FnOnce(Duration) -> Result<(), JoinError>,
) -> Result<(), AnyError> {
    let Some(services) = LeftServices::open(state)? else { return Ok(()) };
    outlast(services.may_run_for(name).min(LOCK_WAIT_MAX))?;
    Ok(services.record(state, folder, accounts)?)
}

fn ask(
    options: &DaemonOptions,
    disk: &RealDisk,
    (state, folder): (&StateDir, &Folder),
    readmission: &Readmission,
    (keys, cancelled): (&KeyRing, &AtomicBool),
) -> Result<Joined, AnyError> {
    let why = &readmission.why;
    let (seeds, token) = seeds(options, state, readmission)?;
    let known = KnownClusters {
        token: token.as_ref().map(|token| token.cluster),
        state: Some(readmission.cluster).filter(|cluster| *cluster != ClusterId::default()),
        folder: joining::cluster_of_folder(options, folder)?,
    };
    let cluster = joining::cluster_to_join(options, known)?;
    if seeds.is_empty() {
        return Err(format!(
            "the state of this host cannot be trusted ({why}), and it knows no other host through which \
             it could rejoin. Nothing was changed. If other hosts are running, start it with --join \
             HOST:PORT. Otherwise see 'Lost majority' in docs/reference/operations.md"
        )
        .into());
    }
    let asked = JoinOptions {
        seeds,
        cluster,
        keys: keys.clone(),
        token,
        name: options.node_id.as_str().to_owned(),
        address: options.peer_address.to_string(),
    };
    for _ in 0..REFUSALS_OF_A_CLONE {
        match join(&asked, cancelled) {
            Err(error) if error.is_name_connected() && !options.rejoin => {
                log::warn!("event=readmission_refused reason=\"{error}\"");
            }
            answer => return Ok(answer?),
        }
    }
    Readmission { seeds: asked.seeds, ..readmission.clone() }.into_clone().mark(disk)?;
    Err(MarkedAsClone.into())
}

/// The members to ask, with their keys as far as known, and the join token.
fn seeds(
    options: &DaemonOptions,
    state: &StateDir,
    readmission: &Readmission,
) -> Result<(Vec<Seed>, Option<Token>), AnyError> {
    let mut known = readmission.seeds.clone();
    // If the log has lost the members, the index still has them, as of its last checkpoint.
    if known.is_empty()
        && let Ok((_, position)) = open_index(state)
    {
        let others = position.members.peers().filter(|member| member.id != readmission.number);
        known = others.filter_map(seed).collect();
    }
    let token = match joining::token(options) {
        // The token is not required: its file may be gone since the first start, and the node's key may do.
        Err(error) if !options.rejoin => {
            log::warn!("event=no_join_token error=\"{error}\"");
            None
        }
        token => token?,
    };
    let mut seeds = joining::seeds_with(options, token.as_ref());
    for seed in &mut seeds {
        let same = known.iter().find(|known| known.address == seed.address);
        seed.key = seed.key.or(same.and_then(|known| known.key));
    }
    known.retain(|known| seeds.iter().all(|seed| seed.address != known.address));
    seeds.append(&mut known);
    Ok((seeds, token))
}

/// A member as one to ask; `None` if it has never connected.
fn seed(member: &Member) -> Option<Seed> {
    member.key.map(|key| Seed { address: member.address.clone(), key: Some(key) })
}

#[cfg(test)]
mod tests {
    use pickbox_raft::disk::sim::{Fault, Keep, SimDisk};
    use pickbox_raft_core::ids::{Epoch, Fingerprint};

    use super::*;

    fn readmission() -> Readmission {
        let identity = Identity {
            cluster: ClusterId([4; 16]),
            epoch: Epoch::ZERO,
            node: NodeId::new(3),
            name: "node3".to_owned(),
        };
        let members =
            Members::bootstrap("node1".into(), "127.0.0.1:8001".into(), Fingerprint([1; 32]));
        Readmission::new(Some(&identity), "a bit turned".into(), &members)
    }

    /// The mark says what it said, until it is taken away.
    #[test]
    fn a_mark_is_read_back() {
        let disk = SimDisk::new();
        assert_eq!(Readmission::load(&disk).unwrap(), None);
        let left = readmission();
        assert!(left.knows_others() && left.seeds[0].address == "127.0.0.1:8001");
        left.mark(&disk).unwrap();
        disk.restart(Keep::Nothing);
        assert_eq!(Readmission::load(&disk).unwrap(), Some(left));
        Readmission::unmark(&disk).unwrap();
        Readmission::unmark(&disk).unwrap();
        disk.restart(Keep::Nothing);
        assert_eq!(Readmission::load(&disk).unwrap(), None);
    }

    /// 0.4.0 wrote no `is_clone`.
    #[test]
    fn only_the_mark_of_a_clone_asks_for_a_token() {
        let mut released = serde_json::to_value(readmission()).unwrap();
        released.as_object_mut().unwrap().remove("is_clone").unwrap();
        assert!(!serde_json::from_value::<Readmission>(released).unwrap().needs_token());
        let disk = SimDisk::new();
        readmission().into_clone().mark(&disk).unwrap();
        disk.restart(Keep::Nothing);
        assert!(Readmission::load(&disk).unwrap().unwrap().needs_token());
    }

    /// A power cut while it is left leaves all of it or nothing.
    #[test]
    fn a_mark_is_there_or_not() {
        for operation in 0..6 {
            for seed in 0..20 {
                let disk = SimDisk::new();
                disk.fail_at(operation, Fault::PowerOff);
                let done = readmission().mark(&disk).is_ok();
                disk.clear_faults();
                disk.restart(Keep::Any(seed));
                let found = Readmission::load(&disk).unwrap();
                assert!(found.is_none_or(|found| found == readmission()));
                assert!(!done || Readmission::load(&disk).unwrap().is_some());
            }
        }
    }
}
