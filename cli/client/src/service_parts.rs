//! The services of a folder, and which of them a name, a mount point or a path means. The decisions are pure.

use std::path::{Path, PathBuf};

use pickbox_base::installed::service_layout::ServiceLayout;
use pickbox_types::name::RelPath;
use pickbox_types::services::{ListedService, ServiceRecord};

use crate::path_word::{as_path, below};

/// What a path is to its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServicePart {
    /// The directory of the service.
    Whole,
    /// The directory in it that has its only `--data`.
    OnlyData,
    /// The directory of one of its several `--data`.
    OneOfSeveral,
    /// Something further down.
    Inside,
}

impl ServicePart {
    /// Whether the path has all of the service's data.
    #[must_use]
    pub fn is_all(self) -> bool {
        matches!(self, Self::Whole | Self::OnlyData)
    }
}

/// A service, and where its data is.
#[derive(Clone, Debug)]
pub struct KnownService {
    /// What the cluster knows of it.
    pub record: ServiceRecord,
    /// Each mount point, with the directory of the folder that it shows.
    mounts: Vec<(PathBuf, RelPath)>,
}

impl KnownService {
    /// `mount` is the mount point of its whole directory. The cluster does not record that one.
    pub(super) fn new(listed: ListedService, mount: Option<PathBuf>) -> Self {
        let ListedService { record, details, .. } = listed;
        // A standby still has the former mount while the service is being extended.
        let mount = mount.filter(|_| details.parts.data.is_empty());
        let top = Path::new("/");
        let mounts = ServiceLayout { mount, parts: details.parts }
            .mounts(&top.join(as_path(&record.directory)))
            .into_iter()
            .filter_map(|it| Some((it.point, below(top, &it.place)?)))
            .collect();
        Self { record, mounts }
    }

    /// The directories of its `--data`. There are none if its own directory has the data.
    pub fn data_directories(&self) -> impl Iterator<Item = &RelPath> {
        self.mounts.iter().map(|(_, path)| path).filter(|it| **it != self.record.directory)
    }

    /// The mount point of each `--data`, with its directory in the folder.
    pub fn data_mounts(&self) -> impl Iterator<Item = &(PathBuf, RelPath)> {
        self.mounts.iter()
    }

    /// What a path is to it; `None` if the path is outside.
    #[must_use]
    pub fn part(&self, path: &RelPath) -> Option<ServicePart> {
        if *path == self.record.directory {
            Some(ServicePart::Whole)
        } else if self.data_directories().all(|it| it != path) {
            path.is_within(&self.record.directory).then_some(ServicePart::Inside)
        } else if self.data_directories().count() == 1 {
            Some(ServicePart::OnlyData)
        } else {
            Some(ServicePart::OneOfSeveral)
        }
    }

    /// The path in the folder that its mounts show at a place of the host.
    fn shown_at(&self, place: &Path) -> Option<RelPath> {
        let (point, directory) = self.mounts.iter().find(|(point, _)| place.starts_with(point))?;
        Some(directory.clone().join_all(below(point, place)?.names()))
    }
}

/// The ways in which one word can mean a service.
#[derive(Clone, Debug, Default)]
pub struct ServiceWord<'a> {
    /// As a path in the folder.
    pub path: Option<RelPath>,
    /// As absolute paths of the host, which may be in a mount point.
    pub places: Vec<PathBuf>,
    /// As a name.
    pub name: Option<&'a str>,
}

/// The service that a word means.
#[derive(Clone, Debug)]
pub struct ServiceMatch<'a> {
    /// The service.
    pub service: &'a KnownService,
    /// The path in the folder.
    pub path: RelPath,
    /// What that path is to the service.
    pub part: ServicePart,
}

/// The services of one folder, the oldest first.
#[derive(Clone, Debug, Default)]
pub struct FolderServices(pub(super) Vec<KnownService>);

impl FolderServices {
    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &KnownService> {
        self.0.iter()
    }

    /// Keeps only some of them.
    pub fn retain(&mut self, is_kept: impl FnMut(&KnownService) -> bool) {
        self.0.retain(is_kept);
    }

    /// Takes a word to a service and its part. A path wins over a mount point, and both win over a name. A path that is
    /// only inside of a service comes last, since it need not exist.
    #[must_use]
    pub fn meant(&self, word: &ServiceWord<'_>) -> Option<ServiceMatch<'_>> {
        let mut matches = Vec::new();
        // An older record is that of a removed service.
        let services = || self.0.iter().rev();
        let mut add = |service, path: Option<RelPath>| {
            let Some(path) = path else { return };
            if let Some(part) = KnownService::part(service, &path) {
                matches.push(ServiceMatch { service, path, part });
            }
        };
        for service in services() {
            add(service, word.path.clone());
        }
        for service in services() {
            add(service, word.places.iter().find_map(|it| service.shown_at(it)));
        }
        for service in services().filter(|it| it.record.name.is_some()) {
            let is_named = service.record.name.as_deref() == word.name;
            add(service, is_named.then(|| service.record.directory.clone()));
        }
        matches.into_iter().min_by_key(|it| it.part == ServicePart::Inside)
    }

    /// The same for a path in the folder.
    #[must_use]
    pub fn at(&self, path: &RelPath) -> Option<ServiceMatch<'_>> {
        self.meant(&ServiceWord { path: Some(path.clone()), ..ServiceWord::default() })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn path(text: &str) -> RelPath {
        RelPath::new(text).unwrap()
    }

    fn service(name: &str, directory: &str, data: &[String], mount: Option<&str>) -> KnownService {
        let mut listed = ListedService::default();
        listed.record.name = Some(name.to_owned());
        listed.record.directory = path(directory);
        listed.details.parts.data = data.iter().cloned().collect();
        KnownService::new(listed, mount.map(PathBuf::from))
    }

    fn at_place(place: impl Into<PathBuf>) -> ServiceWord<'static> {
        ServiceWord { places: vec![place.into()], ..ServiceWord::default() }
    }

    #[test]
    fn a_directory_of_a_service_wins_over_the_name_of_another() {
        let all = FolderServices(vec![
            service("shop", "db", &[], None),
            service("db", "services/db", &[], Some("/var/lib/db")),
        ]);
        let directory = |word: &ServiceWord<'_>| all.meant(word).map(|it| it.path.to_string());
        let bare = |text| ServiceWord { path: Some(path(text)), name: Some(text), places: vec![] };
        assert_eq!(directory(&bare("db")).unwrap(), "db");
        assert_eq!(directory(&bare("shop")).unwrap(), "db");
        assert_eq!(directory(&ServiceWord { path: None, ..bare("db") }).unwrap(), "services/db");
        assert_eq!(directory(&at_place("/var/lib/db")).unwrap(), "services/db");
        assert_eq!(directory(&at_place("/var/lib/db2")), None);
        assert_eq!(directory(&bare("services")), None);
    }

    proptest! {
        #[test]
        fn a_mount_point_and_its_directory_are_the_same_part(
            data in prop::collection::btree_set("/[ab]/[cd]", 1..4),
            rest in "(/[ef]){0,2}",
        ) {
            let data = Vec::from_iter(data);
            let all = FolderServices(vec![service("db", "services/db", &data, Some("/former"))]);
            let wanted = match (rest.is_empty(), data.len()) {
                (false, _) => ServicePart::Inside,
                (true, 1) => ServicePart::OnlyData,
                (true, _) => ServicePart::OneOfSeveral,
            };
            for point in &data {
                let mounted = all.meant(&at_place(format!("{point}{rest}"))).unwrap();
                let name = point[1..].replace('/', "-");
                prop_assert_eq!(&mounted.path, &path(&format!("services/db/{name}{rest}")));
                prop_assert_eq!(mounted.part, wanted);
                prop_assert_eq!(all.at(&mounted.path).unwrap().part, wanted);
            }
            prop_assert!(all.meant(&at_place("/former")).is_none());
        }
    }
}
