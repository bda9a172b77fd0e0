//! Keeps the files that leave a tree because they became ignored. Each member keeps its own, and a mirror's may be the
//! configuration of its site.

use std::collections::HashSet;

use pickbox_admin::mirror::UntrackedFile;
use pickbox_fs::{Dir, Folder, FolderError};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;

use crate::failure::CopyFailure;
use crate::fetch::GrowingFile;
use crate::ledger::WrittenFiles;
use crate::survey::read_pieces;
use crate::tree::WantedTree;
use crate::work_area::WorkArea;

/// The written entries that are about to go for that reason. One may have been moved, renamed or edited first, so its
/// name or its content is enough.
pub(crate) fn leaving(
    untracked: &[UntrackedFile],
    ledger: &WrittenFiles,
    wanted: &WantedTree,
) -> Vec<RelPath> {
    let names: HashSet<_> = untracked.iter().filter_map(|it| Some(it.path.split()?.1)).collect();
    let contents: HashSet<_> = untracked.iter().filter_map(|it| it.content).collect();
    let is_meant = |path: &RelPath, body: &Body| match body {
        Body::Directory => false,
        Body::File { content, size: 1.. } if contents.contains(content) => true,
        _ => path.split().is_some_and(|(_, name)| names.contains(&name)),
    };
    let all = ledger.entries().iter().filter(|(path, _)| !wanted.contains_key(path));
    all.filter(|(path, it)| is_meant(path, &it.body)).map(|(path, _)| path.clone()).collect()
}

/// Gives an entry a second name or a copy on the shelf. It leaves the directory in its turn, like any other.
pub(crate) fn keep(
    folder: &Folder,
    path: &RelPath,
    area: &mut WorkArea,
) -> Result<(), CopyFailure> {
    let Some((parent, name)) = path.split() else { return Ok(()) };
    let from = match folder.dir(&parent).and_then(|dir| dir.stat(&name).map(|_| dir)) {
        Err(FolderError::Absent(_) | FolderError::NotDirectory(_)) => return Ok(()),
        opened => opened?,
    };
    area.shelve(path, |into| from.link(&name, into, &name).or_else(|_| copy(&from, &name, into)))
}

fn copy(from: &Dir, name: &Name, into: &Dir) -> Result<(), CopyFailure> {
    if let Ok((_, target)) = from.read_link(name) {
        return Ok(into.symlink(name, &target)?);
    }
    let (source, size) = (from.open_read(name)?, from.stat(name)?.size);
    let target = into.create_new(name)?;
    let mut growing = GrowingFile::after(&target, 0, ContentId::of(&[]))?;
    let written = read_pieces(&source, size, |piece| growing.push(piece));
    Ok(written.and_then(|()| Ok(target.resize(size)?)).inspect_err(|_| drop(into.unlink(name)))?)
}
