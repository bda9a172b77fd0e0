//! What the admin has named, and the layout that follows from it. The decisions are pure.

use std::path::{Path, PathBuf};

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::ServiceLayout;
use pickbox_supervisor::full_name;
use pickbox_types::services::ServiceParts;

use super::checks::data_directory;
use crate::service::local::unit_files::check_path;
use crate::service::local::{service_name, units};

/// The most units, containers, directories and settings of one service.
const PARTS_MAX: usize = 64;
/// The longest name of a directory.
const NAME_BYTES_MAX: usize = 255;

fn refuse<T>(text: String) -> Result<T, CliError> {
    Err(CliError::Usage(text))
}

/// The parts on a command line. All of its directories are in `data`, without symlinks.
#[derive(Clone, Debug, Default)]
pub(super) struct Request(pub(super) ServiceParts);

impl Request {
    /// Checks the words, and brings them into one form.
    pub(super) fn of(host: &Host<'_>, name: &str, given: &ServiceParts) -> Result<Self, CliError> {
        if given.data.is_empty() {
            return refuse(format!(
                "Pass the directory of the service, such as --data /var/lib/{name}."
            ));
        }
        if given.flags().count() > PARTS_MAX {
            return refuse(format!("A service can have at most {PARTS_MAX} parts. Split it."));
        }
        let mut parts = ServiceParts::default();
        for word in &given.units {
            let unit = full_name(word)?;
            match unit.rsplit_once('.') {
                Some((stem, "service" | "socket" | "target" | "timer" | "path")) => {
                    service_name(stem)?
                }
                _ => {
                    return refuse(format!(
                        "{unit} cannot be a part of a service. Pass a service, socket, timer, path or target."
                    ));
                }
            };
            parts.units.insert(host.unit(&unit, "Id")?.get("Id").to_owned());
        }
        for word in &given.containers {
            let is_plain = |it: char| it.is_ascii_alphanumeric() || "_.-".contains(it);
            if !word.starts_with(|it: char| it.is_ascii_alphanumeric())
                || !word.chars().all(is_plain)
            {
                return refuse(format!(
                    "'{}' is not the name of a container.",
                    word.escape_debug()
                ));
            }
            parts.containers.insert(word.clone());
        }
        let own = format!("{name}.service");
        if !(parts.units.is_empty() && parts.containers.is_empty()) && units::exists(host, &own)? {
            parts.units.insert(own);
        }
        for word in &given.data {
            parts.data.insert(data_directory(Path::new(word))?.to_string_lossy().into_owned());
        }
        for word in &given.settings {
            let path = std::path::absolute(word)
                .map_err(|_| CliError::Usage("--settings needs a path.".to_owned()))?;
            let path: PathBuf = path.components().collect();
            check_path(&path)?;
            if path.components().count() < 3 || path.iter().any(|it| it == "..") {
                return refuse(format!(
                    "--settings cannot be {word}. Pass what only this service uses, such as /etc/{name}."
                ));
            }
            parts.settings.insert(path.to_string_lossy().into_owned());
        }
        Self::check_data(&parts).map(|()| Self(parts))
    }

    fn check_data(parts: &ServiceParts) -> Result<(), CliError> {
        let mounts = ServiceLayout { mount: None, parts: parts.clone() }.mounts(Path::new(""));
        for (at, one) in mounts.iter().enumerate() {
            if mounts.len() > 1 && one.place.as_os_str().len() > NAME_BYTES_MAX {
                return refuse(format!(
                    "{} is longer than {NAME_BYTES_MAX} bytes. Use a shorter path.",
                    one.point.display()
                ));
            }
            for other in mounts.iter().skip(at + 1) {
                let (first, second) = (one.point.display(), other.point.display());
                if other.point.starts_with(&one.point) {
                    return refuse(format!(
                        "{second} is in {first}, which brings it along. Pass only {first}."
                    ));
                }
                if other.place == one.place {
                    return refuse(format!(
                        "{first} and {second} would get the same name in the folder. Rename one."
                    ));
                }
            }
        }
        Ok(())
    }

    /// Its directory, if it has only one.
    pub(super) fn only_directory(&self) -> Option<&Path> {
        self.0.data.first().filter(|_| self.0.data.len() == 1).map(Path::new)
    }

    /// The layout of the service with the unit `own` after this command. `known` is its layout on this host, and
    /// `recorded` are its parts in the cluster. `None` if it names other directories than this host has.
    ///
    /// One plain directory is the directory of the service itself, as in version 0.5.0. Otherwise each gets its own in
    /// that, so that a later one is added beside them.
    pub(super) fn layout(
        &self,
        own: &str,
        known: Option<&ServiceLayout>,
        recorded: Option<&ServiceParts>,
        is_in_folder: bool,
    ) -> Option<ServiceLayout> {
        let mut parts = self.0.clone();
        if let Some(ServiceLayout { mount, parts: former }) = known {
            let mut data = former.data.clone();
            data.extend(mount.iter().map(|it| it.to_string_lossy().into_owned()));
            let is_comparable = data.is_subset(&parts.data) || parts.data.is_subset(&data);
            if data.is_empty() != is_in_folder || !is_comparable {
                return None;
            }
            parts.data.extend(data);
            parts.containers.extend(former.containers.iter().cloned());
            parts.settings.extend(former.settings.iter().cloned());
            let was_implied = former.units.is_empty() && former.containers.is_empty();
            if was_implied && !(parts.units.is_empty() && parts.containers.is_empty()) {
                parts.units.insert(own.to_owned());
            }
            parts.units.extend(former.units.iter().cloned());
        }
        let is_divided = parts.data.len() > 1
            || known.is_some_and(|it| !it.parts.data.is_empty())
            || recorded
                .map_or(known.is_none() && parts.flags().count() > 1, |it| !it.data.is_empty());
        if parts.containers.is_empty() && parts.units.iter().all(|it| it == own) {
            parts.units.clear();
        }
        if is_divided && !is_in_folder {
            return Some(ServiceLayout { mount: None, parts });
        }
        let mount = std::mem::take(&mut parts.data).pop_first().filter(|_| !is_in_folder);
        Some(ServiceLayout { mount: mount.map(PathBuf::from), parts })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    fn request() -> impl Strategy<Value = Request> {
        let sets = (
            btree_set("[ab]\\.service", 0..3),
            btree_set("[cd]", 0..2),
            btree_set("/[xyz]", 1..3),
            btree_set("/e/[fg]", 0..2),
        );
        sets.prop_map(|(units, containers, data, settings)| {
            Request(ServiceParts { units, containers, data, settings })
        })
    }

    proptest! {
        #[test]
        fn a_repeated_line_changes_nothing_and_an_extension_drops_nothing(first in request(), second in request()) {
            let (own, top) = ("a.service", Path::new("/top"));
            let before = first.layout(own, None, None, false).unwrap();
            // This is the same host, and then a further one.
            for known in [Some(&before), None] {
                prop_assert_eq!(first.layout(own, known, Some(&before.parts), false), Some(before.clone()));
            }
            let Some(after) = second.layout(own, Some(&before), Some(&before.parts), false) else { return Ok(()) };
            prop_assert!(before.units(own).iter().all(|it| after.units(own).contains(it)));
            let mounts = after.mounts(top);
            for old in before.mounts(top) {
                let is_flat = old.place == top;
                prop_assert!(mounts.iter().any(|it| *it == old || is_flat && mounts.len() > 1 && it.point == old.point));
            }
            prop_assert!(mounts.iter().all(|it| mounts.iter().filter(|other| other.place.starts_with(&it.place)).count() == 1));
        }
    }

    #[test]
    fn directories_that_nest_or_would_share_a_name_are_refused() {
        for (data, is_fine) in
            [(["/a/b", "/a/bc"], true), (["/a/b", "/a/b/c"], false), (["/a/b", "/a-b"], false)]
        {
            let parts =
                ServiceParts { data: data.map(str::to_owned).into(), ..ServiceParts::default() };
            assert_eq!(Request::check_data(&parts).is_ok(), is_fine, "{data:?}");
        }
    }
}
