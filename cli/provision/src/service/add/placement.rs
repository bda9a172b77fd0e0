//! Chooses the folder and the directory of a service.

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_place::SERVICES;
use pickbox_base::text::subject;
use pickbox_client::SharedFlags;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::services::{ServiceOrder, ServiceRecord};

use super::request::Request;
use crate::service::local::data::has_entries;
use crate::service::local::node::LocalNode;
use crate::service::local::note::{Note, Stage};

/// Where a service is, or will be.
#[derive(Debug)]
pub(super) struct Placement {
    pub(super) node: LocalNode,
    /// Its note, with the layout that it is to get.
    pub(super) note: Note,
    /// The note that this host has, if its layout is another one.
    pub(super) known: Option<Note>,
    /// Its record, if a host has added it already.
    pub(super) record: Option<ServiceRecord>,
}

impl Placement {
    pub(super) fn find(
        name: &str,
        request: &Request,
        shared: &SharedFlags,
    ) -> Result<Self, CliError> {
        let nodes = LocalNode::chosen(shared)?;
        match Note::find(name)? {
            Some(note) if note.stage != Stage::Planned => Self::resume(note, request, nodes),
            Some(_) => Self::begin(name, request, nodes),
            None => Self::begin(name, request, nodes)?.unless_outdated(),
        }
    }

    /// After a removal without a majority, the cluster still has the service, but this host has the newer data.
    fn unless_outdated(self) -> Result<Self, CliError> {
        if let Some(record) = self.record.as_ref().filter(|it| it.running().is_none())
            && let Some(mount) = self.note.mounts().iter().find(|it| has_entries(&it.point))
            && record.hosts.contains_key(&self.node.status()?.node_id)
        {
            let (name, data) = (&self.note.units.name, mount.point.display());
            return Err(CliError::Cluster(format!(
                "{name} was removed from this host without the cluster, so {data} may be newer than the cluster's data. \
                 To go on with it, first run `pickbox service remove {name} --force`. To use the cluster's, move it away."
            )));
        }
        Ok(self)
    }

    fn resume(known: Note, request: &Request, nodes: Vec<LocalNode>) -> Result<Self, CliError> {
        subject::set_folder(&known.folder);
        let name = &known.units.name;
        let differs = || {
            let data: Vec<_> =
                known.data().iter().map(|it| format!("--data {}", it.display())).collect();
            CliError::Usage(format!(
                "This host has {name} already, with {} in the folder {}. To add a directory, pass that too. To change \
                 it, first run `pickbox service remove {name}`.",
                data.join(" "),
                known.folder.display()
            ))
        };
        let node = nodes.into_iter().find(|it| it.folder == known.folder).ok_or_else(differs)?;
        let record = node.records()?.into_iter().find(|it| it.directory == known.directory);
        let has_mounts = !known.mounts().is_empty();
        let inside = request.only_directory().and_then(|it| node.directory_at(it));
        let is_in_folder = !has_mounts && inside.as_ref() == Some(&known.directory);
        let parts = node.parts(&known.directory)?;
        let recorded = record.as_ref().map(|_| &parts);
        let layout =
            request.layout(&known.units.service(), Some(&known.layout), recorded, is_in_folder);
        let layout = layout.ok_or_else(differs)?;
        let is_gone = record.as_ref().map_or(has_mounts, |it| !is_present(it));
        if is_gone || matches!(known.stage, Stage::Returning | Stage::Parking | Stage::Leaving) {
            return Err(CliError::Cluster(format!(
                "The removal of {name} is not finished on this host. Run `pickbox service remove {name}`, and then \
                 this command again."
            )));
        }
        let wanted = Note { layout, ..known.clone() };
        Ok(Self { node, known: (wanted != known).then_some(known), note: wanted, record })
    }

    fn begin(name: &str, request: &Request, nodes: Vec<LocalNode>) -> Result<Self, CliError> {
        let node = choose_node(name, request, nodes)?;
        subject::set_folder(&node.folder);
        let inside = request.only_directory().and_then(|it| node.directory_at(it));
        let (records, is_in_folder) = (node.records()?, inside.is_some());
        let directory = match (named(&records, name), inside) {
            (Some(record), Some(inside)) if inside != record.directory => {
                return Err(CliError::Usage(format!(
                    "{name} has its data in {}, but --data leads to {}. Pass the same directory on each host.",
                    node.place_of(&record.directory).display(),
                    node.place_of(&inside).display()
                )));
            }
            (_, Some(inside)) => inside,
            (Some(record), None) => record.directory.clone(),
            (None, None) => unused_directory(name, &node, &records),
        };
        let record = records.into_iter().find(|it| it.directory == directory && is_present(it));
        // The first host may not have recorded its parts yet.
        let is_settled = |it: &&ServiceRecord| !matches!(it.order, ServiceOrder::Adding(_));
        let parts = node.parts(&directory)?;
        let recorded = record.as_ref().filter(is_settled).map(|_| &parts);
        let layout = request.layout(&format!("{name}.service"), None, recorded, is_in_folder);
        let place = (node.folder.clone(), directory);
        let wanted = Note::new(&Host::real(), name, place, layout.unwrap_or_default())?;
        Ok(Self { node, note: wanted, known: None, record })
    }
}

fn is_present(record: &ServiceRecord) -> bool {
    record.order != ServiceOrder::Removed
}

pub(super) fn named<'a>(records: &'a [ServiceRecord], name: &str) -> Option<&'a ServiceRecord> {
    records.iter().find(|it| it.name.as_deref() == Some(name) && is_present(it))
}

/// The folder that has the data or the service, or else the only one of `chosen`.
fn choose_node(
    name: &str,
    request: &Request,
    mut chosen: Vec<LocalNode>,
) -> Result<LocalNode, CliError> {
    let listed = |nodes: &[LocalNode]| {
        nodes.iter().map(|it| it.folder.to_string_lossy()).collect::<Vec<_>>().join(", ")
    };
    let mut having = LocalNode::all();
    let has_data =
        |node: &LocalNode| request.0.data.iter().any(|it| node.directory_at(it.as_ref()).is_some());
    having.retain(|it| has_data(it) || named(&it.known_records(), name).is_some());
    chosen.retain(|it| having.iter().all(|other| other.folder == it.folder));
    Err(CliError::Usage(match chosen.as_slice() {
        [node] => return Ok(node.clone()),
        [] if having.is_empty() => "This host has no replicated folder. Create or join one with `pickbox setup --keep-owners`.".to_owned(),
        [] => format!(
            "{name} or its data is already in {}, and a service can be in only one folder. Check --folder and --data.",
            listed(&having)
        ),
        several => format!("This host has several folders: {}. Pass --folder to choose the one for {name}.", listed(several)),
    }))
}

/// The directory for a service that is added for the first time.
pub(super) fn usual_directory(name: &str) -> RelPath {
    RelPath::root().join_all([SERVICES, name].map(|it| Name::made(it.to_owned())))
}

/// The directory of a removed service is not used again: its data is stale, and other hosts may still have it mounted.
fn unused_directory(name: &str, node: &LocalNode, records: &[ServiceRecord]) -> RelPath {
    let numbered = (2..u32::MAX).map(|number| usual_directory(&format!("{name}-{number}")));
    let is_unused = |path: &RelPath| {
        node.place_of(path).symlink_metadata().is_err()
            && records.iter().all(|it| it.directory != *path)
    };
    [usual_directory(name)].into_iter().chain(numbered).find(is_unused).unwrap_or_default()
}
