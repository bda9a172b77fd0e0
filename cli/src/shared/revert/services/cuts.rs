//! The moments of a directory that is replicated in cuts. The history keeps only some of them whole.

use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_client::moment::AtArgument;
use pickbox_client::services::fetch_services;
use pickbox_client::{NodeClient, Session};
use pickbox_host::exit::CliError;
use pickbox_host::text::output::say;
use pickbox_host::text::time_text;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;
use pickbox_store::past::{At, ChangeQuery, ChangeScope, Moment};
use pickbox_store::services::ServiceRecord;
use pickbox_trees::ChangeReader;
use pickbox_trees::nearby::Towards;

use super::contents::ContentProbe;
use super::moments::MomentSearch;
use super::subject::{SubjectService, WriterPlace};

/// The services of a folder that use cuts.
pub(crate) struct CutServices(Vec<ServiceRecord>);

impl CutServices {
    /// There are none if the node does not tell, as on a mirror. A moment then means only itself.
    pub(crate) fn of(session: &Session) -> Self {
        let all = fetch_services(session.target(), Freshness::Local).unwrap_or_default();
        Self(all.into_iter().filter(ServiceRecord::uses_cuts).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The one that has this directory.
    pub(crate) fn at(&self, path: &RelPath) -> Option<&ServiceRecord> {
        self.0.iter().find(|it| it.directory == *path)
    }

    /// Whether cuts may be changing a path.
    pub(crate) fn are_changing(&self, path: &RelPath) -> bool {
        self.0.iter().any(|it| it.cut_turn().is_some() && it.directory.overlaps(path))
    }

    /// For a time and the directory of a service: finds the nearest earlier cut that can be read whole, and says which it
    /// is. In all other cases the moment stays.
    pub(crate) fn meant(
        &self,
        node: &mut NodeClient,
        path: &RelPath,
        at: &At,
        freshness: Freshness,
    ) -> Result<At, CliError> {
        let (Some(record), &At::Time(wall_ms)) = (self.at(path), at) else { return Ok(at.clone()) };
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
