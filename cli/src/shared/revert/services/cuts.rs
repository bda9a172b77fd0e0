//! The moments of a directory that is replicated in cuts. The history keeps only some of them whole.

use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_base::text::{duration, time_text};
use pickbox_client::moment::AtArgument;
use pickbox_client::service_parts::{FolderServices, ServiceMatch, ServicePart};
use pickbox_client::{NodeClient, Session};
use pickbox_raft_core::ids::Index;
use pickbox_restore::ChangeReader;
use pickbox_restore::nearby::Towards;
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, ChangeQuery, ChangeScope, Moment};

use super::contents::ContentProbe;
use super::moments::MomentSearch;
use super::subject::{SubjectService, WriterPlace};

/// The services of a folder that use cuts.
pub(crate) struct CutServices(FolderServices);

impl CutServices {
    /// There are none if the node does not tell, as on a mirror. A moment then means only itself.
    pub(crate) fn of(session: &Session) -> Self {
        let mut all = session.services(Freshness::Local).unwrap_or_default();
        all.retain(|it| it.record.uses_cuts());
        Self(all)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().next().is_none()
    }

    /// The one that has this path as its directory, or as that of a `--data`.
    pub(crate) fn at(&self, path: &RelPath) -> Option<ServiceMatch<'_>> {
        self.0.at(path).filter(|it| it.part != ServicePart::Inside)
    }

    /// Whether cuts may be changing a path.
    pub(crate) fn are_changing(&self, path: &RelPath) -> bool {
        let mut records = self.0.iter().map(|it| &it.record);
        records.any(|it| it.cut_turn().is_some() && it.directory.overlaps(path))
    }

    /// The directories at, above or below a path whose cuts are taken on this node.
    pub(crate) fn written_on(&self, node: &str, path: &RelPath) -> Vec<&RelPath> {
        let records = self.0.iter().map(|it| &it.record);
        records
            .filter(|it| it.cut_turn().is_some_and(|turn| turn.node == node))
            .map(|it| &it.directory)
            .filter(|directory| directory.overlaps(path))
            .collect()
    }

    /// For a time and such a directory: finds the nearest earlier cut of which it can be read whole, and says which that
    /// is. In all other cases the moment stays.
    pub(crate) fn meant(
        &self,
        node: &mut NodeClient,
        path: &RelPath,
        at: &At,
        freshness: Freshness,
    ) -> Result<At, CliError> {
        let (Some(found), &At::Time(wall_ms)) = (self.at(path), at) else { return Ok(at.clone()) };
        let record = &found.service.record;
        let latest = match AtArgument(at.clone()).resolve(node, freshness) {
            // The kept cuts outlast the exact past, which a busy service shortens.
            Err(error) if error.code() == Some(Code::Compacted) => {
                let cuts = node.ask(|client| client.snapshots(Freshness::Local))?.cuts;
                cuts.iter().rfind(|it| it.changed_ms <= wall_ms).ok_or(error)?.index
            }
            moment => moment?.index,
        };
        // A search into the past does not depend on who runs the service.
        let service = &SubjectService {
            directory: path.clone(),
            record: Some(record.clone()),
            data: Vec::new(),
            part: None,
            writer: String::new(),
            place: WriterPlace::Here,
            is_active: false,
        };
        let now = AtArgument::NOW.resolve(node, Freshness::Local)?;
        let mut search = MomentSearch {
            node,
            service,
            now: now.index,
            probe: ContentProbe::default(),
            accepts_present: true,
        };
        let Some(cut) = search.nearest(latest, Towards::Earlier)? else { return Ok(at.clone()) };
        let moment = format!("{} (@{})", time_text::local(cut.wall_ms), cut.name);
        if !record.was_cut_at(cut.index)
            && !record.was_cut_at(unchanged_until(node, path, cut.index, now)?)
        {
            return Err(CliError::Cluster(format!(
                "The nearest moment up to that time whose files are all kept is {moment}. The service is not known to \
                 have had cuts then, so its files may not belong together. Choose another time, or pass --at @{} to \
                 accept that.",
                cut.name
            )));
        }
        say(format_args!(
            "pickbox: using the cut of {moment}, the nearest one up to that time that is kept whole."
        ));
        Ok(At::Index(cut.index))
    }
}

/// Says which writes of a service are lost if its directory returns to the moment that is `meant`. Those before the time that
/// the user has `asked` for are the ones that were to stay.
pub(crate) fn say_loss(
    node: &mut NodeClient,
    path: &RelPath,
    asked: &At,
    meant: &At,
) -> Result<(), CliError> {
    let moment = match AtArgument(meant.clone()).resolve(node, Freshness::Local) {
        Ok(moment) => moment,
        // The restore itself says what is wrong with it.
        Err(CliError::Refused { .. }) => return Ok(()),
        Err(error) => return Err(error),
    };
    let now = AtArgument::NOW.resolve(node, Freshness::Local)?;
    let length = |ms: u64| {
        duration::text(Duration::from_secs(ms.saturating_sub(moment.wall_ms).div_ceil(1_000)))
    };
    if unchanged_until(node, path, moment.index, now)? == now.index {
        return Ok(());
    }
    let unwanted = match *asked {
        At::Time(wall_ms) if has_changed_by(node, path, moment.index, wall_ms, now)? => {
            format!(" That includes up to {} before the time that you gave.", length(wall_ms))
        }
        _ => String::new(),
    };
    say(format_args!(
        "pickbox: the service would lose what it wrote after {}, which is up to {} of its work.{unwanted}",
        time_text::local(moment.wall_ms),
        length(now.wall_ms)
    ));
    Ok(())
}

/// Whether a path may have changed between an entry and a time.
fn has_changed_by(
    node: &mut NodeClient,
    path: &RelPath,
    index: Index,
    wall_ms: u64,
    now: Moment,
) -> Result<bool, CliError> {
    let Ok(then) = AtArgument(At::Time(wall_ms)).resolve(node, Freshness::Local) else {
        return Ok(true);
    };
    Ok(unchanged_until(node, path, index, now)? < then.index)
}

/// The last entry at which a path is known to have been as at `index`.
fn unchanged_until(
    node: &mut NodeClient,
    path: &RelPath,
    index: Index,
    now: Moment,
) -> Result<Index, CliError> {
    if index < now.exact_since {
        return Ok(index);
    }
    let query = ChangeQuery { path: path.clone(), since: Some(index), ..ChangeQuery::default() };
    let next = ChangeReader::new(query, ChangeScope::Files).read(&mut node.watched_past())?;
    Ok(next.map_or(now.index, |it| it.change.key.index.previous()))
}
