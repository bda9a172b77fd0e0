//! Decides how the conflicts of one file are resolved, from what the user passed to `--take`.

use pickbox_admin::conflicts::{ConflictReport, SideReport};
use pickbox_admin::node::Take;

/// The value of `--take`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum VersionChoice {
    /// `ours`, `theirs` or `both`.
    Side(Take),
    /// The version with the latest modification time.
    Newer,
    /// The version that this node wrote.
    Node(String),
}

impl VersionChoice {
    pub(super) fn parse(text: &str) -> Self {
        match Take::parse(text) {
            Some(take) => Self::Side(take),
            None if text.eq_ignore_ascii_case("newer") => Self::Newer,
            None => Self::Node(text.to_owned()),
        }
    }

    /// The requests that resolve all conflicts of one file, in their order; or why there is no such choice.
    ///
    /// A copy that replaces the file comes last, so each request still finds the versions that were listed.
    pub(super) fn requests<'a>(
        &self,
        conflicts: &[&'a ConflictReport],
    ) -> Result<Vec<(&'a ConflictReport, Take)>, String> {
        let file = conflicts.iter().find_map(|conflict| conflict.winner.as_ref());
        let copies = conflicts.iter().map(|conflict| &conflict.loser).enumerate();
        // The file stands last, so it wins a tie.
        let versions =
            copies.map(|(at, side)| (Some(at), side)).chain(file.map(|side| (None, side)));
        let kept = match self {
            Self::Side(Take::Theirs) if conflicts.len() > 1 => {
                return Err(
                    "it has several conflict copies. Pass the copy that you want".to_owned()
                );
            }
            Self::Side(take) => return Ok(conflicts.iter().map(|it| (*it, *take)).collect()),
            Self::Newer if versions.clone().any(|(_, side)| modified(side).is_none()) => {
                return Err(
                    "one version is a directory, or the host is too old to report times".to_owned()
                );
            }
            Self::Newer => versions.max_by_key(|(_, side)| modified(side)),
            Self::Node(node) => versions
                .filter(|(_, side)| side.node_id == *node)
                .max_by_key(|(_, side)| side.index),
        };
        let (kept, _) = kept.ok_or("that host wrote none of its versions")?;
        let mut requests: Vec<_> = conflicts.iter().map(|it| (*it, Take::Ours)).collect();
        if let Some(at) = kept {
            let (conflict, _) = requests.remove(at);
            requests.push((conflict, Take::Theirs));
        }
        Ok(requests)
    }
}

fn modified(side: &SideReport) -> Option<(i64, u32)> {
    side.mtime.zip(side.mtime_ns)
}

#[cfg(test)]
mod tests {
    use pickbox_admin::conflicts::CopyPath;
    use pickbox_types::name::RelPath;
    use proptest::prelude::*;

    use super::*;

    /// The conflicts of a file whose versions have these nodes and times. The first version has the name.
    fn conflicts(versions: &[(u8, i64)]) -> Vec<ConflictReport> {
        let side = |index: usize| SideReport {
            index: u64::try_from(index).unwrap(),
            node_id: format!("web{}", versions[index].0),
            kind: "file".to_owned(),
            size: Some(1),
            sha256: None,
            mtime: Some(versions[index].1),
            mtime_ns: Some(0),
        };
        let conflict = |index| ConflictReport {
            path: RelPath::new("f").unwrap(),
            winner: Some(side(0)),
            copy: Some(CopyPath(RelPath::new(format!("f.{index}")).unwrap())),
            loser: side(index),
            since: 1,
            wall_ms: 0,
            differs: true,
        };
        (1..versions.len()).map(conflict).collect()
    }

    /// The version that has the name after the requests.
    fn kept(take: &str, conflicts: &[ConflictReport]) -> Result<SideReport, String> {
        let requests =
            VersionChoice::parse(take).requests(&conflicts.iter().collect::<Vec<_>>())?;
        let ((last, take), earlier) = requests.split_last().unwrap();
        assert!(requests.len() == conflicts.len() && earlier.iter().all(|it| it.1 == Take::Ours));
        Ok(if *take == Take::Theirs { last.loser.clone() } else { last.winner.clone().unwrap() })
    }

    proptest! {
        #[test]
        fn the_chosen_version_stays_and_all_others_go(
            versions in prop::collection::vec((0u8..4, 0i64..4), 2..6),
        ) {
            let all = conflicts(&versions);
            let newest = versions.iter().map(|it| it.1).max();
            let newer = kept("newer", &all).unwrap();
            prop_assert_eq!(newer.mtime, newest);
            prop_assert_eq!(newer.index == 0, Some(versions[0].1) == newest);
            let of_node = kept("web2", &all).map(|side| side.node_id).ok();
            prop_assert_eq!(of_node, versions.iter().any(|it| it.0 == 2).then(|| "web2".to_owned()));
            prop_assert_eq!(kept("theirs", &all).is_ok(), all.len() == 1);
        }
    }

    #[test]
    fn newer_is_refused_without_times() {
        let mut all = conflicts(&[(1, 5), (2, 6)]);
        all[0].loser.mtime = None;
        assert!(kept("newer", &all).unwrap_err().contains("directory"));
    }
}
