//! Decides whether a mount in the folder hides replicated files, and says what to do about one that does.
//!
//! A mount that hides files is a problem, and no flush or wait vouches for its path. A mount on a mere placeholder is not:
//! that is the usual way to give each host a volume of its own.

use pickbox_types::alarm::Alarm;
use pickbox_types::ignored::IGNORE_FILE;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::problem_kind::ProblemKind;

/// What the cluster has at the path of a mount point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Covered {
    /// Nothing, or something that an ignore rule leaves to each host.
    Nothing,
    /// A file with so many bytes.
    File { size: u64 },
    /// A symlink, whose name the mount point has taken on this host.
    Symlink,
    /// A directory, with some of the names in it that are not ignored. A sample is enough, since one name besides the
    /// ignore file decides.
    Directory(Vec<Name>),
}

impl Covered {
    /// Whether the programs of this host miss something that the programs of the other hosts see.
    pub(in crate::engine) fn is_hidden(&self) -> bool {
        match self {
            Self::Nothing => false,
            // An empty file serves as a mount point, as an empty directory does.
            Self::File { size } => *size > 0,
            // A symlink is never a placeholder: the programs of other hosts follow it.
            Self::Symlink => true,
            // A directory that has only its ignore file is there to hold what each host keeps for itself.
            Self::Directory(names) => {
                names.iter().any(|name| name.as_bytes() != IGNORE_FILE.as_bytes())
            }
        }
    }
}

/// The alarm of a host with such mounts. Any user may read an alarm, so it names no path.
pub(in crate::engine) fn alarm(host: &str) -> Alarm {
    let text = format!(
        "a mount in the folder of {host} hides replicated files: its programs do not see changes from other hosts \
         there, and what they write there is not replicated. `pickbox status` on {host} names the mount point. \
         {REMEDY}"
    );
    Alarm::new(ProblemKind::Blocked, text)
}

/// What is wrong with one mount point, in words that follow its path and a colon.
pub(in crate::engine) const CAUSE: &str = "a mount hides the replicated files there";

const REMEDY: &str = "Mount the volume elsewhere, and copy its new files into the folder; for more space, move the \
     whole folder to it. Or add the mount point to a .pickboxignore file, so that each host keeps its own files there";

/// The cause and the remedy for one mount point, for a client of any host.
pub(in crate::engine) fn refusal(point: &RelPath, host: &str) -> String {
    format!("{point} on {host}: {CAUSE}. {REMEDY}")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_mount_hides_nothing_only_on_a_placeholder(
            names in prop::collection::vec("[a-z]{1,3}", 0..3),
            has_ignore_file in any::<bool>(),
            size in 0..3_u64,
        ) {
            let ignore_file = has_ignore_file.then(|| IGNORE_FILE.to_owned());
            let all = names.iter().cloned().chain(ignore_file).map(Name::made).collect();
            prop_assert_eq!(Covered::Directory(all).is_hidden(), !names.is_empty());
            prop_assert_eq!(Covered::File { size }.is_hidden(), size > 0);
        }
    }
}
