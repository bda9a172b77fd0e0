//! Looks for extended attributes that are not replicated, and that a version from another node would drop.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use pickbox_fs::{Dir, Folder};
use pickbox_support::terminal::shell_path;
use pickbox_types::ignored::{IGNORE_BYTES_MAX, IGNORE_FILE, Ignored, Rules, is_own};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::Kind;

use super::Check;

const WHAT: &str = "dropped attributes";
/// Most entries to examine, those near the top first. This takes a few seconds.
const ENTRIES_MAX: usize = 200_000;
/// Most attributes that the finding names.
const NAMED_MAX: usize = 5;
/// Where Samba's module `acl_xattr` keeps the permissions of Windows.
const SAMBA: &[u8] = b"security.NTACL";

/// Checks the files of a folder; `None` if it cannot be opened.
pub(super) fn check(folder: &Path) -> Option<Check> {
    Some(Survey::of(&Folder::open(folder).ok()?, ENTRIES_MAX).judge(folder))
}

/// The replicated entries of a folder that have such attributes.
#[derive(Debug, Default)]
struct Survey {
    /// For each attribute, the number of entries that have it, and the first of them.
    found: BTreeMap<Vec<u8>, (usize, RelPath)>,
    examined: usize,
    /// Whether entries were left out: they are too many, or cannot be read.
    is_partial: bool,
}

impl Survey {
    fn of(folder: &Folder, entries_max: usize) -> Self {
        let mut survey = Self::default();
        let mut waiting = VecDeque::from([(RelPath::root(), Arc::new(Ignored::default()))]);
        while let Some((path, above)) = waiting.pop_front() {
            let Ok((listing, dir)) = folder.dir(&path).and_then(|dir| Ok((dir.list()?, dir)))
            else {
                survey.is_partial = true;
                continue;
            };
            let ignored = with_rules_of(&dir, above);
            for entry in listing.map_while(Result::ok) {
                if survey.examined == entries_max {
                    return Self { is_partial: true, ..survey };
                }
                let Ok(stat) = dir.stat(&entry.name) else { continue };
                let (path, is_directory) = (path.join(&entry.name), stat.kind == Kind::Directory);
                // Mounts count as special.
                if stat.kind == Kind::Special
                    || is_own(&path)
                    || ignored.by(&path, is_directory).is_some()
                {
                    continue;
                }
                survey.examined += 1;
                for attribute in dir.dropped_attributes(&entry.name).unwrap_or_default() {
                    survey.found.entry(attribute).or_insert_with(|| (0, path.clone())).0 += 1;
                }
                if is_directory {
                    waiting.push_back((path, ignored.clone()));
                }
            }
        }
        survey
    }

    fn judge(&self, folder: &Path) -> Check {
        let mut found: Vec<_> = self.found.iter().collect();
        found.sort_by_key(|(_, (count, _))| std::cmp::Reverse(*count));
        let Some((_, (_, example))) = found.first() else {
            let scope =
                if self.is_partial { " that were checked; the folder has more" } else { "" };
            return Check::ok(WHAT, format!("none in {}{scope}", entries(self.examined)));
        };
        let named = found.iter().take(NAMED_MAX).map(|(name, (count, path))| {
            format!("{} ({}, such as {path})", name.escape_ascii(), entries(*count))
        });
        let mut list = named.collect::<Vec<_>>().join(", ");
        if found.len() > NAMED_MAX {
            list += ", and others";
        }
        let advice = if self.found.contains_key(SAMBA) {
            "Samba keeps Windows permissions in security.NTACL: use POSIX ACLs instead of the module \
             acl_xattr, or change these files on this host only"
        } else {
            "Change these files on this host only, set the attributes again after each change, or list \
             the files in .pickboxignore"
        };
        let text = format!(
            "these extended attributes are not replicated, and a file loses them when a new version \
             arrives from another host: {list}. {advice}"
        );
        let example = shell_path(folder.join(OsStr::from_bytes(example.as_bytes())));
        Check::finding(WHAT, text, format!("getfattr -h -d -m - {example}    # shows them"))
    }
}

/// The ignore rules for the entries of a directory: those from above, and its own.
fn with_rules_of(dir: &Dir, above: Arc<Ignored>) -> Arc<Ignored> {
    let read = dir.read_small(&Name::made(IGNORE_FILE.to_owned()), IGNORE_BYTES_MAX);
    let Ok((_, Some(text))) = read else { return above };
    let files = above.files().map(|(path, rules)| (path.clone(), rules.clone()));
    let files = files.chain([(dir.path().clone(), Rules::parse(&text))]);
    Arc::new(Ignored::new(files.map(|(path, rules)| (path, Arc::new(rules))).collect()))
}

fn entries(count: usize) -> String {
    if count == 1 {
        "1 file or directory".to_owned()
    } else {
        format!("{count} files and directories")
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rustix::fs::{XattrFlags, setxattr};

    use super::super::CheckResult;
    use super::*;

    #[test]
    fn attributes_that_an_arriving_version_drops_are_named() {
        let root = tempfile::tempdir().unwrap();
        let set = |path: &str, name: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "").unwrap();
            setxattr(&path, name, b"x", XattrFlags::empty())
        };
        set("kept", "user.note").unwrap();
        assert_eq!(check(root.path()).unwrap(), Check::ok(WHAT, "none in 1 file or directory"));
        if set("our share/a", "security.NTACL").is_err() {
            println!("skipped: only root may set security.* attributes");
            return;
        }
        set("our share/deep/b", "security.NTACL").unwrap();
        set("our share/deep/c", "trusted.mine").unwrap();
        set("our share/deep/local", "trusted.ignored").unwrap();
        set(".pickbox-state/own", "trusted.ignored").unwrap();
        fs::write(root.path().join("our share/.pickboxignore"), "local\n").unwrap();
        let Check { verdict, text, fix, .. } = check(root.path()).unwrap();
        assert_eq!(verdict, CheckResult::Finding);
        let list = "security.NTACL (2 files and directories, such as our share/a), \
                    trusted.mine (1 file or directory, such as our share/deep/c). Samba";
        assert!(text.contains(list), "{text}");
        let command = shlex::split(&fix.unwrap()).unwrap();
        assert_eq!(command.last().map(Path::new), Some(root.path().join("our share/a").as_path()));
        let first = Survey::of(&Folder::open(root.path()).unwrap(), 2).judge(root.path());
        assert!(first.text.ends_with("the folder has more"), "{first:?}");
    }
}
