//! Looks at the link of `--copy-to` as its service does. It takes no lock and creates nothing.

use std::fs;
use std::path::Path;

use crate::live_link::{TreeName, tree_of};
use crate::state_directory::HookMemory;

/// The search for a file ends after so many entries, since it is repeated every second.
const ENTRIES_MAX: usize = 4_096;

/// The copy that a service finds behind the link. `None` if the link or the copy is gone, if the link leads elsewhere,
/// or if the last good copy has lost all its files. Other changes of a copy may be the service's own.
pub(super) fn served_tree(link: &Path, memory: &HookMemory) -> Option<TreeName> {
    let tree = tree_of(link, &fs::read_link(link).ok()?).filter(|_| link.exists())?;
    let had_files = memory.good_tree_has_files && memory.good_tree.as_ref() == Some(&tree.0);
    (!had_files || may_have_files(link)).then_some(tree)
}

/// False if it is certain that there is no regular file at or below this path.
pub(super) fn may_have_files(top: &Path) -> bool {
    let (mut directories, mut seen) = (vec![top.to_owned()], 0);
    while let Some(directory) = directories.pop() {
        let Ok(entries) = fs::read_dir(directory) else { return true };
        for entry in entries.flatten() {
            seen += 1;
            match entry.file_type() {
                Ok(kind) if !kind.is_file() && seen < ENTRIES_MAX => {
                    directories.extend(kind.is_dir().then(|| entry.path()));
                }
                _ => return true,
            }
        }
    }
    false
}
