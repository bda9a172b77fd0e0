//! The trial of spares: a large file changes all the time, hosts recycle its interim versions, and snapshots are taken
//! meanwhile. No host may recycle a version that a snapshot has.

use pickbox_types::content_id::ContentId;
use pickbox_types::files::FileQuery;
use pickbox_types::interim::{SPARE_BYTES_MIN, TIMES_MAX};
use pickbox_types::past::PastQuery;
use pickbox_types::requests::Query;
use pickbox_types::snapshots::{SnapshotChange, SnapshotName};

use super::people::lock;
use super::replicated_log::{content_of, length_at};
use super::world::World;

pub(super) const KINDS: &[&str] = &[TRIAL, SPARE];
const TRIAL: &str = "trial: spares beside snapshots";
const SPARE: &str = "judged: no snapshot has a spare";
const BUSY_FILE: &str = "folder/busy-file";
/// Versions after the first ones of a series, which the history always keeps.
const INTERIM_VERSIONS: usize = 8;
/// Rounds of all daemons in which a version must reach every host.
const ROUNDS_MAX: usize = 400;
/// The most single steps before a host takes its spares.
const STEPS_MAX: usize = 20;

impl World {
    pub(super) fn recycle_beside_snapshots(&mut self) -> Result<(), String> {
        self.tell(format!("--- {TRIAL}"));
        self.settle(1)?;
        let writer = self.random.below(self.hosts.len());
        let mut versions = Vec::new();
        for number in 0..TIMES_MAX + INTERIM_VERSIONS {
            versions.push(self.spread_busy_version(writer)?);
            if number < TIMES_MAX {
                continue;
            }
            if number == TIMES_MAX || self.random.per_mille(250) {
                self.snapshot_version(number)?;
            }
            (0..self.random.below(STEPS_MAX)).try_for_each(|_| self.any_step(100_000))?;
            let at = self.random.below(self.hosts.len());
            self.judge_spares(at)?;
        }
        self.settle(2)?;
        (0..self.hosts.len()).try_for_each(|at| self.judge_spares(at))?;
        self.report.tally.note(TRIAL);
        for content in versions {
            if let Some(name) = self.snapshot_with(content)
                && self.find(content).is_none()
            {
                return Err(format!("no host has {content} of the snapshot {name}"));
            }
        }
        Ok(())
    }

    /// Overwrites the busy file, and lets the daemons work until all hosts have the new version.
    fn spread_busy_version(&mut self, writer: usize) -> Result<ContentId, String> {
        let mut bytes = lock(&self.written).unique_text(writer, true);
        bytes.extend(vec![b'.'; usize::try_from(SPARE_BYTES_MIN).unwrap_or(0)]);
        let content = self.user_writes_bytes(writer, BUSY_FILE, &bytes)?;
        for _ in 0..ROUNDS_MAX {
            (0..self.hosts.len()).try_for_each(|at| self.round(at, None).map(drop))?;
            self.pass(500_000);
            if self.hosts.iter().all(|host| host.fs.read(BUSY_FILE).is_ok_and(|it| it == bytes)) {
                return Ok(content);
            }
        }
        Err(format!("a version of {BUSY_FILE} does not reach all hosts"))
    }

    /// Asks for a snapshot, which races with the next version.
    fn snapshot_version(&mut self, number: usize) -> Result<(), String> {
        let name = format!("busy{number}").parse().map_err(|error| format!("{error:?}"))?;
        let create = SnapshotChange::Create { name, is_copied: false };
        let at = self.random.below(self.hosts.len());
        self.ask(at, Query::File(FileQuery::Past(PastQuery::ChangeSnapshots(create))))
    }

    /// A host takes its spares. They are judged at once, because it would fetch a lost version again from the others.
    fn judge_spares(&mut self, at: usize) -> Result<(), String> {
        for content in self.hosts[at].take_spares()? {
            self.tell(format!("host {at}: takes {content} as a spare"));
            self.report.tally.note(SPARE);
            if let Some(name) = self.snapshot_with(content) {
                return Err(format!("host {at} recycles {content}, which the snapshot {name} has"));
            }
        }
        Ok(())
    }

    /// A snapshot whose tree in the log has this content.
    fn snapshot_with(&self, content: ContentId) -> Option<SnapshotName> {
        let has_it = |index| {
            let mut entries = self.log.tree(length_at(index)).values();
            entries.any(|(_, body)| content_of(body) == Some(content))
        };
        let mut snapshots = self.log.state().snapshots().all().iter();
        snapshots.find(|it| has_it(it.index)).map(|it| it.name.clone())
    }
}
