//! Follows the symlinks in a path as the kernel does, but in the tree of any moment.

use crate::name::{Name, RelPath};

/// Linux gives up after so many links.
const LINKS_MAX: usize = 40;

/// Where a path leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Followed {
    /// The path without links on its way.
    pub path: RelPath,
    /// The first link that was followed.
    pub link: Option<RelPath>,
}

/// A link that leads out of the folder, or in a circle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrayLink(pub RelPath);

/// Follows the links on the way to a path, and with `follows_last` one at its end too. `target_at` reads the link at a
/// path, if one is there. `folder` gives the absolute path of the folder, for a target that is absolute.
///
/// # Errors
/// Those of `target_at`, and if a link leads out of the folder or in a circle.
pub fn follow<E: From<StrayLink>>(
    (path, follows_last): (&RelPath, bool),
    mut target_at: impl FnMut(&RelPath) -> Result<Option<Vec<u8>>, E>,
    folder: impl Fn() -> Option<Vec<u8>>,
) -> Result<Followed, E> {
    let mut rest = names(path.as_bytes());
    let (mut at, mut link, mut count) = (RelPath::root(), None::<RelPath>, 0);
    // How far a target has led above the top of the folder. It may come back by the same names.
    let mut above = Vec::new();
    let folder_names = || folder().map(|path| names(&path));
    while let Some(name) = rest.pop() {
        let stray = || StrayLink(link.clone().unwrap_or_default());
        if name == b".." && at.is_root() {
            let all = folder_names().ok_or_else(stray)?;
            above.extend(all.into_iter().nth(above.len()));
        } else if name == b".." {
            at = at.split().map_or_default(|(parent, _)| parent);
        } else if let Some(expected) = above.pop() {
            (name == expected).then_some(()).ok_or_else(stray)?;
        } else {
            let next = at.join(&Name::new(name).map_err(|_| stray())?);
            let target = if rest.is_empty() && !follows_last { None } else { target_at(&next)? };
            let Some(target) = target else {
                at = next;
                continue;
            };
            let first = link.get_or_insert(next).clone();
            count += 1;
            if target.starts_with(b"/") {
                (at, above) = (RelPath::root(), folder_names().ok_or(StrayLink(first.clone()))?);
            }
            if count > LINKS_MAX {
                return Err(StrayLink(first).into());
            }
            rest.extend(names(&target));
        }
    }
    if above.is_empty() {
        Ok(Followed { path: at, link })
    } else {
        Err(StrayLink(link.unwrap_or_default()).into())
    }
}

/// The names of a path, the last one first.
fn names(path: &[u8]) -> Vec<Vec<u8>> {
    let all = path.rsplit(|byte| *byte == b'/');
    all.filter(|name| !matches!(*name, b"" | b".")).map(<[u8]>::to_vec).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_where_the_kernel_would_go() {
        let links = [
            ("current", "releases/1"),
            ("releases/1/logs", "../../shared//logs/"),
            ("absolute", "/srv/www/current"),
            ("around", "../www/releases"),
            ("out", "/srv/other"),
            ("up", ".."),
            ("circle", "circle"),
        ];
        let lead = |path: &str, follows_last| {
            let target_at = |at: &RelPath| {
                let link = links.iter().find(|(link, _)| link.as_bytes() == at.as_bytes());
                Ok::<_, StrayLink>(link.map(|(_, target)| target.as_bytes().to_vec()))
            };
            let path = RelPath::new(path).unwrap();
            follow((&path, follows_last), target_at, || Some(b"/srv/www".to_vec()))
                .ok()
                .map(|it| it.path.to_string())
        };
        for (path, follows_last, wanted) in [
            ("current", false, Some("current")),
            ("current", true, Some("releases/1")),
            ("current/gone/f", false, Some("releases/1/gone/f")),
            ("current/logs", false, Some("releases/1/logs")),
            ("absolute/logs/a", false, Some("shared/logs/a")),
            ("around/2", false, Some("releases/2")),
            ("out", false, Some("out")),
            ("out/f", false, None),
            ("up", true, None),
            ("circle/f", false, None),
        ] {
            assert_eq!(lead(path, follows_last).as_deref(), wanted, "{path}");
        }
    }
}
