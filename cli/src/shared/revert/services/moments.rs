//! Searches for the moments to which all of a service's directory can be returned.
//!
//! The writer orders its changes so that no index has a row without its file. So a moment works if all its contents can
//! be read, unless an earlier restore was under way.

use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_client::NodeClient;
use pickbox_client::moment::AtArgument;
use pickbox_raft_core::ids::Index;
use pickbox_restore::nearby::{Towards, kept_versions};
use pickbox_restore::restore::LaterItems;
use pickbox_types::name::RelPath;
use pickbox_types::past::At;

use super::contents::ContentProbe;
use super::ignored::leave_out_ignored;
use super::subject::SubjectService;

/// How many versions each try of one direction skips. A full history has long gaps, so the strides grow.
const STRIDES: [usize; 12] = [0, 0, 0, 0, 0, 1, 3, 7, 15, 63, 255, 1_023];
/// The most snapshots that are tried in one direction.
const SNAPSHOTS_MAX: usize = 4;

/// A moment whose contents have all been read.
pub(super) struct WorkingMoment {
    /// Its index, or the name of its snapshot.
    pub(super) name: String,
    pub(super) index: Index,
    pub(super) wall_ms: u64,
}

impl WorkingMoment {
    fn at(index: Index, wall_ms: u64) -> Self {
        Self { name: index.to_string(), index, wall_ms }
    }
}

enum Trial {
    Works,
    Lacks(RelPath),
    /// A restore had begun after this index, and had not finished.
    Torn(Index),
    /// The directory or that of a `--data` did not exist, or it is not known, or was as it is now.
    Pointless,
}

pub(super) struct MomentSearch<'a> {
    pub(super) node: &'a mut NodeClient,
    pub(super) service: &'a SubjectService,
    pub(super) now: Index,
    pub(super) probe: ContentProbe,
    /// Whether a moment works at which the directory was as it is now.
    pub(super) accepts_present: bool,
}

impl MomentSearch<'_> {
    /// The moment itself if it works, and else the nearest before it and after it that were found.
    pub(super) fn around(mut self, at: Index) -> Result<Vec<WorkingMoment>, CliError> {
        let mut moments = Vec::from_iter(self.nearest(at, Towards::Earlier)?);
        moments.extend(self.nearest(at, Towards::Later)?);
        moments.dedup_by(|one, other| one.name == other.name);
        Ok(moments)
    }

    /// The same in one direction.
    pub(super) fn nearest(
        &mut self,
        at: Index,
        towards: Towards,
    ) -> Result<Option<WorkingMoment>, CliError> {
        let mut list = self.node.ask(|client| client.snapshots(Freshness::Local))?;
        let (found, distance) =
            (self.walk(at, towards)?, |index: Index| index.get().abs_diff(at.get()));
        let is_nearer = |index: Index| {
            (index > at) == (towards == Towards::Later)
                && found.is_none_or(|found| distance(index) < distance(found))
        };
        list.snapshots.sort_by_key(|it| distance(it.index));
        let snapshots = list.snapshots.iter().filter(|it| is_nearer(it.index)).take(SNAPSHOTS_MAX);
        let snapshots = snapshots.map(|it| WorkingMoment {
            name: it.name.to_string(),
            index: it.index,
            wall_ms: it.wall_ms,
        });
        let cuts = list.cuts.iter().filter(|it| is_nearer(it.index));
        let mut nearer: Vec<_> =
            snapshots.chain(cuts.map(|it| WorkingMoment::at(it.index, it.changed_ms))).collect();
        nearer.sort_by_key(|it| distance(it.index));
        for moment in nearer {
            if let Trial::Works = self.trial(moment.index)? {
                return Ok(Some(moment));
            }
        }
        let Some(index) = found else { return Ok(None) };
        let moment = AtArgument(At::Index(index)).resolve(self.node, Freshness::Local)?;
        Ok(Some(WorkingMoment::at(index, moment.wall_ms)))
    }

    /// Goes from one lost content to another version of its file, until nothing is lost.
    fn walk(&mut self, mut at: Index, towards: Towards) -> Result<Option<Index>, CliError> {
        let mut beginnings = Vec::new();
        for stride in STRIDES {
            match self.trial(at)? {
                Trial::Works if self.service.uses_cuts() => return Ok(Some(at)),
                Trial::Works => {
                    // The other files are closest to a version of a database when it has just arrived.
                    return Ok(Some(match beginnings.into_iter().filter(|it| *it <= at).max() {
                        Some(began) if matches!(self.trial(began)?, Trial::Works) => began,
                        _ => at,
                    }));
                }
                Trial::Lacks(path) => {
                    let mut spans =
                        kept_versions(&mut self.node.watched_past(), &path, at, towards)?;
                    // The moment must still work when the service has been stopped.
                    spans.retain(|it| !(it.is_fleeting && self.service.is_active));
                    let Some(span) = spans.get(stride.min(spans.len() / 2)) else { break };
                    beginnings.extend(span.began);
                    at = span.nearest;
                }
                Trial::Torn(began) if towards == Towards::Earlier => at = began,
                Trial::Torn(_) | Trial::Pointless => break,
            }
        }
        Ok(None)
    }

    fn trial(&mut self, at: Index) -> Result<Trial, CliError> {
        let Self { node, service, now, probe, accepts_present } = self;
        let (directory, torn_after) = (service.whole(*now), service.torn_after());
        for path in service.data.iter().chain([directory.path]) {
            match node.ask(|client| client.entry_at(path, at)) {
                Ok(entry) if entry.is_some() || path.is_root() => {}
                Err(error) if error.code() != Some(Code::Compacted) => return Err(error),
                _ => return Ok(Trial::Pointless),
            }
        }
        let job = directory.job_under_way(&mut node.watched_past(), at)?;
        if let Some(began) = torn_after.filter(|it| *it < at).or(job.map(|it| it.began)) {
            return Ok(Trial::Torn(began));
        }
        let mut plan = directory.plan(&mut node.watched_past(), at, LaterItems::Remove)?;
        leave_out_ignored(node, directory, &mut plan, at)?;
        let changes = directory.changes(&plan);
        if changes.is_empty() && torn_after.is_none() && !*accepts_present {
            return Ok(Trial::Pointless);
        }
        Ok(probe.first_lost(node, changes)?.map_or(Trial::Works, |it| Trial::Lacks(it.path)))
    }
}
