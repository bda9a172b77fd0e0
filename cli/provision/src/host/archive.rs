//! The tar archive of the files outside the folders (docs/internals/format.md). Nothing is unpacked here.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::files::{self, Directory, PRIVATE_FILE};
use pickbox_supervisor::settings::{Body, Entry, Tree};
use pickbox_support::terminal::{escaped, shell_path};
use pickbox_types::content_id::ContentId;
use serde::{Deserialize, Serialize};
use tar::{Builder, EntryType, Header};

use super::directories::account_field;

pub(super) const OTHERS_ENTER: u32 = 0o001;
/// The keyword of pax that every tar ignores.
const MARK_KEYWORD: &str = "comment";

/// Says that an entry is the top of a whole tree. Only then may files be deleted because the archive lacks them.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Mark {
    /// The paths of `--settings` that lead to it.
    pickbox_settings: Vec<PathBuf>,
    /// How many entries the tree has. Tar does not notice an archive that is cut off between two.
    entries: usize,
}

/// Writes an archive that only root can read. All that is in the `settings` must be among the `files`.
pub(super) fn write(
    files: &[&Path],
    settings: &BTreeSet<&Path>,
    to: &Path,
) -> Result<(), CliError> {
    let mut entries = BTreeSet::new();
    for &file in files {
        // A secret may be private only through a directory above it.
        let is_private = |it: &&Path| it.metadata().is_ok_and(|it| it.mode() & OTHERS_ENTER == 0);
        entries.extend(
            file.ancestors().filter(|it| it.file_name().is_some()).filter(is_private).chain([file]),
        );
    }
    let mut marks = BTreeMap::new();
    for &top in settings {
        let Ok(root) = files::resolve(top) else { continue };
        let entries = entries.iter().filter(|it| it.starts_with(&root)).count();
        let mark = marks.entry(root).or_insert(Mark { pickbox_settings: Vec::new(), entries });
        mark.pickbox_settings.push(top.to_owned());
    }
    let mut archive = Builder::new(Vec::new());
    for path in entries {
        pack(&mut archive, path, marks.get(path))
            .map_err(CliError::local(format!("Cannot pack {}", shell_path(path))))?;
    }
    archive
        .into_inner()
        .and_then(|bytes| files::replace(to, &bytes, PRIVATE_FILE))
        .map_err(CliError::local(format!("Cannot write {}", shell_path(to))))
}

/// Adds a file, a symlink, or a directory without its contents.
fn pack(archive: &mut Builder<Vec<u8>>, path: &Path, mark: Option<&Mark>) -> io::Result<()> {
    let (parent, name) = Directory::around(path)?;
    let inode = parent.inode(name)?;
    let (found, mut header) = (inode.metadata()?, Header::new_gnu());
    header.set_metadata(&found);
    // The accounts may have other numbers on a new host. A name that is too long for the format is left out.
    let account = |database, number: u32| account_field(database, &number.to_string(), 0);
    let _ = header.set_username(&account("passwd", found.uid()).unwrap_or_default());
    let _ = header.set_groupname(&account("group", found.gid()).unwrap_or_default());
    let goes_up = path.components().any(|it| it == Component::ParentDir);
    let path = if goes_up { inode.path() } else { path };
    let path = path.strip_prefix("/").unwrap_or(path);
    if let Some(mark) = mark {
        archive.append_pax_extensions([(MARK_KEYWORD, serde_json::to_vec(mark)?.as_slice())])?;
    }
    if found.is_symlink() {
        return archive.append_link(&mut header, path, inode.target()?);
    }
    let bytes = if found.is_dir() { Vec::new() } else { inode.read()? };
    header.set_size(bytes.len().try_into().map_err(io::Error::other)?);
    archive.append_data(&mut header, path, bytes.as_slice())
}

/// What an archive holds. None of it is trusted to choose a place.
#[derive(Debug, Default)]
pub(super) struct Archive {
    /// By their absolute paths, which have no `..`.
    pub(super) entries: BTreeMap<PathBuf, Entry>,
    contents: BTreeMap<ContentId, Vec<u8>>,
    /// For each path of `--settings` that it has as a whole, the entry that this led to on the saved host.
    pub(super) roots: BTreeMap<PathBuf, PathBuf>,
}

impl Archive {
    pub(super) fn read(path: &Path) -> Result<Self, CliError> {
        let shown = shell_path(path);
        let file = File::open(path).map_err(CliError::local(format!("Cannot read {shown}")))?;
        Self::parse(BufReader::new(file)).map_err(|why| {
            CliError::Usage(format!(
                "{shown} is not a valid archive: {}. Copy it again, or write a new one with `pickbox host save --archive FILE`.",
                escaped(&why.to_string())
            ))
        })
    }

    pub(super) fn parse(input: impl Read) -> io::Result<Self> {
        let mut archive = Self::default();
        let mut counts = Vec::new();
        for packed in tar::Archive::new(input).entries()? {
            let mut packed = packed?;
            let path = absolute(&packed.path()?)?;
            if let Some(mark) = mark_of(&mut packed)? {
                archive
                    .roots
                    .extend(mark.pickbox_settings.into_iter().map(|it| (it, path.clone())));
                counts.push((path.clone(), mark.entries));
            }
            let entry = archive.take(&mut packed, &path)?;
            if archive.entries.insert(path.clone(), entry).is_some() {
                return Err(invalid(&path, "is in it twice"));
            }
        }
        for (root, count) in counts {
            if archive.entries.keys().filter(|it| it.starts_with(&root)).count() != count {
                return Err(invalid(&root, "does not have the files that were saved"));
            }
        }
        Ok(archive)
    }

    fn take(&mut self, packed: &mut tar::Entry<'_, impl Read>, path: &Path) -> io::Result<Entry> {
        let body = match packed.header().entry_type() {
            EntryType::Directory => Body::Directory,
            EntryType::Symlink => Body::Link(
                packed.link_name()?.ok_or_else(|| invalid(path, "has no target"))?.into(),
            ),
            EntryType::Regular => {
                let mut bytes = Vec::new();
                if u64::try_from(packed.read_to_end(&mut bytes)?) != Ok(packed.size()) {
                    return Err(invalid(path, "is cut off"));
                }
                let content = ContentId::of(&bytes);
                self.contents.insert(content, bytes);
                Body::File(content)
            }
            _ => return Err(invalid(path, "is no file, directory or symlink")),
        };
        let header = packed.header();
        let account = |name: Option<&str>, number: u64| {
            name.filter(|it| !it.is_empty()).map_or_else(|| number.to_string(), str::to_owned)
        };
        let owner = account(header.username().ok().flatten(), header.uid()?);
        let group = account(header.groupname().ok().flatten(), header.gid()?);
        Ok(Entry::new(body, header.mode()?, owner, group))
    }

    /// The entries at and below `root`, with `top` in its place in their paths.
    ///
    /// # Errors
    /// With the path of an entry that is not in a directory of the archive, as one behind a symlink is not.
    pub(super) fn tree(&self, root: &Path, top: &Path) -> Result<Tree, &Path> {
        let mut tree = Tree::default();
        for (path, entry) in &self.entries {
            let Ok(rest) = path.strip_prefix(root) else { continue };
            let parent = path.parent().and_then(|it| self.entries.get(it));
            if path != root && parent.is_none_or(|it| it.body != Body::Directory) {
                return Err(path);
            }
            tree.0.insert(top.iter().chain(rest).collect(), entry.clone());
        }
        Ok(tree)
    }

    /// The bytes of one of its files. Other entries have none.
    pub(super) fn bytes_of(&self, entry: &Entry) -> &[u8] {
        let Body::File(content) = &entry.body else { return &[] };
        self.contents.get(content).map_or(&[], Vec::as_slice)
    }
}

fn invalid(path: &Path, what: &str) -> io::Error {
    io::Error::other(format!("{} {what}", shell_path(path)))
}

fn absolute(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|it| it == Component::ParentDir) {
        return Err(invalid(path, "has `..` in its path"));
    }
    Ok(Path::new("/").join(path).components().collect())
}

fn mark_of(packed: &mut tar::Entry<'_, impl Read>) -> io::Result<Option<Mark>> {
    let mut fields = packed.pax_extensions()?.into_iter().flatten().flatten();
    let comment = fields.find(|it| it.key() == Ok(MARK_KEYWORD));
    Ok(comment.and_then(|it| serde_json::from_slice(it.value_bytes()).ok()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The top of a tree with a file and a symlink, and the bytes of its archive.
    fn saved() -> (PathBuf, Vec<u8>) {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().canonicalize().unwrap();
        let [file, link, to] = ["file", "link", "files.tar"].map(|name| top.join(name));
        Directory::open(&top).unwrap().set_mode(0o700).unwrap();
        std::fs::write(&file, "text").unwrap();
        std::os::unix::fs::symlink("file", &link).unwrap();
        write(&[&file, &link], &[top.as_path()].into(), &to).unwrap();
        (top, std::fs::read(to).unwrap())
    }

    #[test]
    fn the_archive_has_links_as_links_and_the_directory_that_keeps_a_file_private() {
        let (top, bytes) = saved();
        let archive = Archive::parse(bytes.as_slice()).unwrap();
        let tree = archive.tree(&archive.roots[&top], Path::new("/a")).unwrap();
        let found: Vec<_> = tree.0.into_iter().map(|(path, it)| (path, it.body)).collect();
        let wanted = [
            ("/a".into(), Body::Directory),
            ("/a/file".into(), Body::File(ContentId::of(b"text"))),
            ("/a/link".into(), Body::Link("file".into())),
        ];
        assert_eq!(found, wanted);
    }

    #[test]
    fn an_archive_that_is_cut_off_never_gives_a_part_of_a_tree() {
        let (top, bytes) = saved();
        let mut whole = 0;
        for length in 0..=bytes.len() {
            let Ok(archive) = Archive::parse(&bytes[..length]) else { continue };
            if let Some(root) = archive.roots.get(&top) {
                assert_eq!(archive.tree(root, &top).unwrap().0.len(), 3, "{length}");
                whole += 1;
            }
        }
        assert!(whole > 0);
    }

    proptest! {
        #[test]
        fn a_tree_has_only_entries_that_are_reached_through_its_own_directories(
            entries in prop::collection::vec(("/?(a|\\.\\.|b)(/(a|b|\\.|\\.\\.)){0,3}", 0..4_usize), 0..6),
        ) {
            let mut packed = Builder::new(Vec::new());
            for (name, kind) in [("a".to_owned(), 0)].into_iter().chain(entries) {
                let mut header = Header::new_gnu();
                header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
                header.set_entry_type([EntryType::Directory, EntryType::Regular, EntryType::Symlink, EntryType::Link][kind]);
                header.set_link_name("/b").unwrap();
                header.set_size(0);
                header.set_mode(0);
                header.set_uid(0);
                header.set_gid(0);
                header.set_cksum();
                packed.append(&header, io::empty()).unwrap();
            }
            let Ok(archive) = Archive::parse(packed.into_inner().unwrap().as_slice()) else { return Ok(()) };
            let Ok(Tree(tree)) = archive.tree(Path::new("/a"), Path::new("/top")) else { return Ok(()) };
            for path in tree.keys().skip(1) {
                prop_assert!(path.starts_with("/top") && path.file_name().is_some());
                prop_assert_eq!(&tree[path.parent().unwrap()].body, &Body::Directory);
            }
        }
    }
}
