//! Chooses the folder and the directory of a service.

use std::path::Path;

use pickbox_client::SharedFlags;
use pickbox_host::exit::CliError;
use pickbox_host::installed::service_place::SERVICES;
use pickbox_host::text::subject;
use pickbox_store::name::{Name, RelPath};
use pickbox_store::services::{ServiceOrder, ServiceRecord};

use crate::commands::service::local::data::has_entries;
use crate::commands::service::local::node::LocalNode;
use crate::commands::service::local::note::{Note, Stage};
use crate::commands::service::local::units::Units;

/// Where a service is, or will be.
#[derive(Debug)]
pub(super) struct Placement {
    pub(super) node: LocalNode,
    pub(super) note: Note,
    /// Its record, if a host has added it already.
    pub(super) record: Option<ServiceRecord>,
}

impl Placement {
    /// `data` is absolute, and has no symlinks.
    pub(super) fn find(name: &str, data: &Path, shared: &SharedFlags) -> Result<Self, CliError> {
        let nodes = LocalNode::chosen(shared)?;
        match Note::find(name)? {
            Some(note) if note.stage != Stage::Planned => Self::resume(note, data, nodes),
            Some(_) => Self::begin(name, data, nodes),
            None => Self::begin(name, data, nodes)?.unless_outdated(),
        }
    }

    /// After a removal without a majority, the cluster still has the service, but this host has the newer data.
    fn unless_outdated(self) -> Result<Self, CliError> {
        if let (Some(record), Some(data)) = (&self.record, &self.note.mount)
            && record.running().is_none()
            && has_entries(data)
            && record.hosts.contains_key(&self.node.status()?.node_id)
        {
            let (name, data) = (&self.note.units.name, data.display());
            return Err(CliError::Cluster(format!(
                "{name} was removed from this host without the cluster, so {data} may be newer than the cluster's data. \
                 To go on with it, first run `pickbox service remove {name} --force`. To use the cluster's, move it away."
            )));
        }
        Ok(self)
    }

    fn resume(known: Note, data: &Path, nodes: Vec<LocalNode>) -> Result<Self, CliError> {
        subject::set_folder(&known.folder);
        let name = &known.units.name;
        let has_data = |node: &LocalNode| match &known.mount {
            Some(point) => point == data,
            None => node.directory_at(data).as_ref() == Some(&known.directory),
        };
        let Some(node) = nodes.into_iter().find(|it| it.folder == known.folder && has_data(it))
        else {
            return Err(CliError::Usage(format!(
                "This host has {name} already, with --data {} in the folder {}. To change that, first run `pickbox \
                 service remove {name}`.",
                known.mount.clone().unwrap_or_else(|| known.place()).display(),
                known.folder.display()
            )));
        };
        let record = node.records()?.into_iter().find(|it| it.directory == known.directory);
        let is_gone = record.as_ref().map_or(known.mount.is_some(), |it| !is_present(it));
        if is_gone || matches!(known.stage, Stage::Returning | Stage::Parking | Stage::Leaving) {
            return Err(CliError::Cluster(format!(
                "The removal of {name} is not finished on this host. Run `pickbox service remove {name}`, and then \
                 this command again."
            )));
        }
        Ok(Self { node, note: known, record })
    }

    fn begin(name: &str, data: &Path, nodes: Vec<LocalNode>) -> Result<Self, CliError> {
        let node = choose_node(name, data, nodes)?;
        subject::set_folder(&node.folder);
        let (records, inside) = (node.records()?, node.directory_at(data));
        let mount = inside.is_none().then(|| data.to_owned());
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
        let (folder, units) = (node.folder.clone(), Units::find(name)?);
        Ok(Self {
            node,
            note: Note { stage: Stage::Planned, folder, directory, mount, units },
            record,
        })
    }
}

fn is_present(record: &ServiceRecord) -> bool {
    record.order != ServiceOrder::Removed
}

pub(super) fn named<'a>(records: &'a [ServiceRecord], name: &str) -> Option<&'a ServiceRecord> {
    records.iter().find(|it| it.name.as_deref() == Some(name) && is_present(it))
}

/// The folder that has the data or the service, or else the only one of `chosen`.
fn choose_node(name: &str, data: &Path, mut chosen: Vec<LocalNode>) -> Result<LocalNode, CliError> {
    let listed = |nodes: &[LocalNode]| {
        nodes.iter().map(|it| it.folder.to_string_lossy()).collect::<Vec<_>>().join(", ")
    };
    let mut having = LocalNode::all();
    having
        .retain(|it| it.directory_at(data).is_some() || named(&it.known_records(), name).is_some());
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
