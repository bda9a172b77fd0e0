//! The cgroups of a unit. Its property `ControlGroup` is empty while it has no process, and a pause cannot wait for
//! systemd to answer. So the paths are derived from the slices (systemd.slice(5)).

use std::path::{Path, PathBuf};

use super::definition::Definition;
use crate::pausing::Membership;

/// The cgroups of these units, as paths in their hierarchy.
pub(super) fn of_units<'a>(units: impl Iterator<Item = &'a Definition>) -> Vec<PathBuf> {
    // In a container, systemd may have only a branch of the hierarchy.
    let init = Membership::of(1);
    let top = init
        .managed()
        .find(|it| it.ends_with("init.scope"))
        .and_then(|it| it.parent())
        .unwrap_or(Path::new("/"));
    units.flat_map(|unit| paths(top, unit.slice(), unit.id())).collect()
}

/// There are two, because systemd puts `_` before a name that could be a file of the kernel, such as `memory.service`.
fn paths(top: &Path, slice: &str, unit: &str) -> Vec<PathBuf> {
    let Some(stem) = slice.strip_suffix(".slice") else { return Vec::new() };
    let mut path = top.to_owned();
    if stem != "-" {
        let parents = stem.match_indices('-').filter_map(|(at, _)| stem.get(..at));
        path.extend(parents.chain([stem]).map(|it| format!("{it}.slice")));
    }
    vec![path.join(unit), path.join(format!("_{unit}"))]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_dash_in_a_slice_is_a_level() {
        for (slice, path) in [
            ("system.slice", Some("/box/system.slice/a.service")),
            (r"system-b\x2dc.slice", Some(r"/box/system.slice/system-b\x2dc.slice/a.service")),
            ("-.slice", Some("/box/a.service")),
            ("", None),
        ] {
            assert_eq!(
                paths(Path::new("/box"), slice, "a.service").first(),
                path.map(PathBuf::from).as_ref()
            );
        }
    }
}
