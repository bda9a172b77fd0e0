//! What a seed turns on. Each takes a random subset (swarm testing; Groce et al. 2012): with everything at once, one
//! feature keeps the states from arising in which another one fails.

use std::collections::BTreeSet;

use crate::raft_sim::Random;

/// Something that happens in some seeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    /// `flush` and `wait`.
    Barriers,
    /// Requests that only report.
    Reports,
    /// Writes and reads that bypass the folder.
    FileApi,
    /// Locks, and the keys of `once`.
    Locks,
    Pause,
    /// Small limits for deletions, with `approve` and `reject`.
    Holds,
    /// Rules by pattern.
    Rules,
    Snapshots,
    Forget,
    /// `resolve`.
    Conflicts,
    /// A host with an empty folder joins.
    Joining,
    /// A host loses its state, and is admitted anew.
    Rejoining,
    /// The cluster is re-created from one host, and the others are admitted anew.
    Recovery,
    /// A host takes over the whole state of another one.
    StateTransfer,
    /// The folder of a host is missing for a while.
    LostFolder,
    /// Users write and delete ignore files.
    IgnoreFiles,
    /// Users keep ignored files in a directory with a fixed rule.
    Secrets,
    /// Users also work below a directory that only its owner can enter.
    Private,
    /// Users swap directories and switch links.
    Deployments,
    /// Users of two hosts change the same few paths before either hears of the other.
    Contests,
    /// The run has few other steps, and many such contests, each between hosts at rest.
    Duels,
    /// One host has no users in the shared directories, so its folder can be judged path by path.
    Reader,
    /// Restores, undos, exports and a mirror, by the libraries that the command line uses.
    Jobs,
    /// The disk of a host is full for a while.
    FullDisk,
    /// The hosts replicate owners, and users change groups.
    Owners,
    /// The hosts gain and lose accounts, with numbers of their own.
    Accounts,
    /// Directories get a writer, which changes.
    Writers,
    /// Supervisors run a service at the end, under faults of its own.
    Services,
    /// They pause it for cuts.
    Cuts,
    /// It has an address and a check, and falls ill.
    Care,
    /// The supervisors declare that nothing reads the directory on a standby.
    NoReaders,
    /// The service has an SQLite database and an ignored file.
    Database,
    /// Runners report hooks, and the admin removes them.
    Hooks,
    /// A host is cut off or down for minutes, and its users go on.
    Outages,
    /// The folder of a host goes back to a snapshot, or is replaced by a copy of one.
    OldDisks,
    /// A whole host is put back to an image, also while it runs the service.
    Images,
    /// The index and the journals are on another disk than the folder, and power cuts leave files half written.
    SeparateDisks,
    /// The service syncs its writes in place without their times.
    UntimedWrites,
    /// Daemons are stopped and killed.
    Kills,
    /// The same, and hosts lose their power.
    PowerCuts,
    /// System calls fail.
    Refusals,
    /// Messages between engines are lost.
    LostMessages,
    /// Inotify watches only some directories.
    FewWatches,
    /// The cluster begins with two servers and a witness.
    Witness,
}

/// Each feature that is no fault, and in how many of a thousand seeds it is on.
const CHANCES: [(Feature, u64); 21] = [
    (Feature::Barriers, 700),
    (Feature::Reports, 400),
    (Feature::FileApi, 300),
    (Feature::Locks, 250),
    (Feature::Pause, 250),
    (Feature::Holds, 250),
    (Feature::Rules, 300),
    (Feature::Snapshots, 250),
    (Feature::Forget, 200),
    (Feature::Conflicts, 250),
    (Feature::Joining, 300),
    (Feature::IgnoreFiles, 200),
    (Feature::Secrets, 200),
    (Feature::Private, 400),
    (Feature::Deployments, 300),
    (Feature::Contests, 500),
    (Feature::Reader, 300),
    (Feature::Duels, 200),
    (Feature::Jobs, 250),
    (Feature::Owners, 300),
    (Feature::Writers, 200),
];

/// The same for faults, in the seeds that may have many.
const FAULTS: [(Feature, u64); 12] = [
    (Feature::Outages, 600),
    (Feature::OldDisks, 250),
    (Feature::Kills, 600),
    (Feature::PowerCuts, 200),
    (Feature::Refusals, 330),
    (Feature::LostMessages, 330),
    (Feature::FewWatches, 250),
    (Feature::Rejoining, 200),
    (Feature::Recovery, 100),
    (Feature::StateTransfer, 200),
    (Feature::LostFolder, 200),
    (Feature::FullDisk, 150),
];

/// Of a thousand seeds, so many keep only [`FEW_FAULTS`] kinds of their faults, as in a real cluster. Each further one
/// brings its excuses.
const ORDINARY: u64 = 700;
const FEW_FAULTS: usize = 2;

/// Of a thousand seeds, so many have a service.
const SERVICES: u64 = 100;
/// Of a thousand services, so many have cuts.
const CUTS: u64 = 650;
/// Of a thousand seeds with cuts, so many have standbys that are patched in place.
const NO_READERS: u64 = 700;
/// And so many a database.
const DATABASE: u64 = 500;
/// And so many an address and a check.
const CARE: u64 = 600;

/// Of a thousand seeds, so many have hooks.
const HOOKS: u64 = 200;

/// Of a thousand seeds, so many have each of these.
const DISKS: [(Feature, u64); 3] =
    [(Feature::Images, 300), (Feature::SeparateDisks, 400), (Feature::UntimedWrites, 600)];

/// Of a thousand seeds with owners, so many change their accounts.
const ACCOUNTS: u64 = 500;

/// No lower seed has a witness, so those keep their stories. The search of new seeds begins above it.
pub const FIRST_WITNESS_SEED: u64 = 1_000_000_000;
/// Of a thousand seeds from there on, so many have a witness.
const WITNESS: u64 = 200;
/// Of a thousand seeds with a witness, so many have a service.
const SERVICES_BESIDE_WITNESS: u64 = 500;
/// And so many have recoveries, beyond those that draw them as a fault.
const RECOVERY_BESIDE_WITNESS: u64 = 150;

/// The features of one seed.
#[derive(Clone, Debug, Default)]
pub(super) struct Features(BTreeSet<Feature>);

impl Features {
    /// For a story that needs the judges of one feature.
    pub(super) fn only(feature: Feature) -> Self {
        Self([feature].into())
    }

    pub(super) fn draw(&mut self, random: &mut Random) {
        let [features, mut faults] = [CHANCES.as_slice(), &FAULTS].map(|all| {
            let on = all.iter().filter(|(_, chance)| random.per_mille(*chance));
            on.map(|(feature, _)| *feature).collect::<Vec<_>>()
        });
        if random.per_mille(ORDINARY) {
            while faults.len() > FEW_FAULTS {
                faults.swap_remove(random.below(faults.len()));
            }
        }
        self.0.extend(features.into_iter().chain(faults));
    }

    /// Draws [`Feature::Services`] from numbers of its own, so a seed runs the same up to that trial with and without it.
    pub(super) fn draw_services(&mut self, seed: u64) {
        let chance = if self.has(Feature::Witness) { SERVICES_BESIDE_WITNESS } else { SERVICES };
        let mut random = Random::new(seed ^ 0x5e71_1ce5);
        if random.per_mille(chance) {
            self.0.insert(Feature::Services);
            if random.per_mille(CUTS) {
                self.0.insert(Feature::Cuts);
            }
            if random.per_mille(CARE) {
                self.0.insert(Feature::Care);
            }
            if self.has(Feature::Cuts) && random.per_mille(NO_READERS) {
                self.0.insert(Feature::NoReaders);
            }
            if self.has(Feature::Cuts) && random.per_mille(DATABASE) {
                self.0.insert(Feature::Database);
            }
        }
    }

    /// Draws [`Feature::Hooks`] from numbers of its own, so it changes nothing in the seeds without it.
    pub(super) fn draw_hooks(&mut self, seed: u64) {
        if Random::new(seed ^ 0x0004_00c5).per_mille(HOOKS) {
            self.0.insert(Feature::Hooks);
        }
    }

    /// Draws [`DISKS`] likewise.
    pub(super) fn draw_disks(&mut self, seed: u64) {
        let mut random = Random::new(seed ^ 0x00d1_5c50);
        let on = DISKS.into_iter().filter(|(_, chance)| random.per_mille(*chance));
        self.0.extend(on.map(|(feature, _)| feature));
    }

    /// Draws [`Feature::Witness`] likewise.
    pub(super) fn draw_witness(&mut self, seed: u64) {
        let mut random = Random::new(seed ^ 0x0317_7e55);
        if seed >= FIRST_WITNESS_SEED && random.per_mille(WITNESS) {
            self.0.insert(Feature::Witness);
            if random.per_mille(RECOVERY_BESIDE_WITNESS) {
                self.0.insert(Feature::Recovery);
            }
        }
    }

    /// Draws [`Feature::Accounts`] likewise.
    pub(super) fn draw_accounts(&mut self, seed: u64) {
        if self.has(Feature::Owners) && Random::new(seed ^ 0xacc0_0175).per_mille(ACCOUNTS) {
            self.0.insert(Feature::Accounts);
        }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }

    pub(super) fn has_named(&self, name: &str) -> bool {
        self.0.iter().any(|feature| format!("{feature:?}") == name)
    }

    /// Whether a daemon can tell from its host's uptime that a power cut was a reboot.
    pub(super) fn has_reboots(&self) -> bool {
        self.has(Feature::Images) || self.has(Feature::SeparateDisks)
    }

    pub(super) fn has_ignore_rules(&self) -> bool {
        self.has(Feature::IgnoreFiles) || self.has(Feature::Secrets)
    }
}
