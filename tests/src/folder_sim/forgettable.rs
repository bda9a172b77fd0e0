//! The contents that a committed `forget` may remove, by the rules of `docs/reference/history.md` and the log alone.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::ContentId;
use pickbox_types::op::Op;
use pickbox_types::record::FileId;

use super::judge::is_within;
use super::replicated_log::{ReplicatedLog, content_of};

/// The old versions of the files that a path stands for, as of the last entry. A content that any file has now stays.
pub(super) fn forgettable(log: &ReplicatedLog, top: &str) -> BTreeSet<ContentId> {
    let mut contents = BTreeSet::new();
    // No tree shows a version that was replaced within its own entry.
    for change in log.changes_in(0..log.len()) {
        let brought = change.ops.iter().flat_map(Op::brings);
        let below = brought.filter(|(path, _)| is_within(&path.to_string(), top));
        contents.extend(below.filter_map(|(_, new)| content_of(&new.body)));
    }
    let files = files_of(log, top);
    let versions = log.past_records().iter().filter(|(id, _)| files.contains(id));
    contents.extend(versions.filter_map(|(_, record)| content_of(&record.body)));
    for present in log.newest_tree().values().filter_map(|(_, body)| content_of(body)) {
        contents.remove(&present);
    }
    contents
}

/// The files that were ever at a path or in a directory that it stands for, and their conflict copies.
fn files_of(log: &ReplicatedLog, top: &str) -> BTreeSet<FileId> {
    let records = log.past_records();
    let mut files = BTreeSet::from([FileId::ROOT]);
    for name in top.split_terminator('/') {
        let named = records.iter().filter(|(_, record)| {
            files.contains(&record.parent) && is_name_or_copy(record.name.as_bytes(), name)
        });
        files = named.map(|(id, _)| *id).collect();
    }
    let mut dependants = BTreeMap::<FileId, Vec<FileId>>::new();
    for (id, record) in records {
        for on in record.conflict_of.into_iter().chain([record.parent]) {
            dependants.entry(on).or_default().push(*id);
        }
    }
    let mut waiting: Vec<_> = files.iter().copied().collect();
    while let Some(id) = waiting.pop() {
        files.insert(id);
        waiting.extend(dependants.remove(&id).unwrap_or_default());
    }
    files
}

/// Whether a name is `original`, or that of a plain or hidden conflict copy of it.
fn is_name_or_copy(name: &[u8], original: &str) -> bool {
    let is_copy = |dot: &str| name.starts_with(format!("{dot}{original}.conflict-").as_bytes());
    name == original.as_bytes() || is_copy("") || is_copy(".")
}
