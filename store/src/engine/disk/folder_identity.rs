//! Checks at the start that the folder is the one that the rows describe.
//!
//! A file that is missing from the folder counts as deleted by a user, so an empty mount point would delete every file
//! on all nodes. Therefore the root directory has a mark, an extended attribute with cluster and node, and the index
//! stores the inode of the root. Both are checked at each start. The device number is not: it changes over reboots.
//!
//! Another folder is refused, unless the operator accepts it with `--accept-folder`. An older state of the same folder
//! (a restored snapshot, which [`super::stamp`] notices) needs no flag. Both are adopted as a former folder of this
//! node: the rows are dropped, versions that the cluster knows are brought up to date, and missing files are placed
//! again, never deleted.

use pickbox_fs::Folder;
use pickbox_raft_core::ids::{ClusterId, NodeId};
use pickbox_raft_core::members::Members;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use crate::engine::disk::stamp;
use crate::engine::disk::state_dir::StateDir;
use crate::engine::fatal::{Fatal, FolderMismatch};
use crate::engine::lifecycle::adoption::{self, Claim, ExistingFilesPolicy};
use crate::engine::lifecycle::engine_tables::{meta_of, set_meta_of};
use crate::engine::outbound::wall_clock::wall_time;
use crate::index::IndexDb;
use crate::placed::{LocalId, Tables};

/// The row of the engine's table that holds the identity of the root.
const ROOT_ROW: &str = "root";

/// Which folders the node accepts at a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderRule {
    /// The folder of the last run; at the first start, any.
    Marked,
    /// Any: `--accept-folder`.
    Accept,
}

/// Options of the command line about the folder.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct FolderOptions {
    pub(in crate::engine) folder: FolderRule,
    pub(in crate::engine) existing_files: ExistingFilesPolicy,
}

/// The identity of the root directory, as stored in the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RootIdentity {
    ino: u64,
    /// Zero if the file system has no birth times.
    btime: Time,
    /// Whether the file system took the mark.
    marked: bool,
}

impl RootIdentity {
    /// Whether this is the same directory. Inode numbers are used again, so the birth time counts too where both have
    /// one.
    fn is(&self, stat: &Stat) -> bool {
        // Zero means that no birth time was reported, when the identity was stored or now. That does not show another
        // directory. Compared with a real time, it would make the node refuse its own folder.
        let none = Time::default();
        let born = self.btime == stat.btime || self.btime == none || stat.btime == none;
        self.ino == stat.ino && born
    }
}

/// The mark on a root directory.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RootMark {
    None,
    Ours,
    /// The mark of another member number, met by a new index: most likely this node, before it was admitted anew.
    Former(u64),
    /// The mark of another cluster or member, with its text.
    Other(String),
}

/// How the folder relates to the rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Standing {
    /// The rows describe it.
    Known,
    /// This is the first run on it.
    First,
    /// It went back in time, or is another folder that the operator has accepted: the rows were dropped.
    Anew,
    /// It disappeared during this run.
    Gone,
}

/// Compares the root directory with what the index has stored of it (`known`, which is `None` at the first start).
fn judge(known: Option<RootIdentity>, mark: &RootMark, stat: &Stat) -> Result<(), FolderMismatch> {
    match (known, mark) {
        // The folder belongs to another node.
        (_, RootMark::Other(text)) => Err(FolderMismatch::Foreign(text.clone())),
        // A copy keeps the mark, but may lack files, and has none of the inodes that the rows name.
        (Some(known), RootMark::Ours) if !known.is(stat) => Err(FolderMismatch::Copied),
        // This may be an empty mount point. A folder that could never take the mark is recognised by its inode alone.
        // `marked` catches another file system whose top has the same inode number and no birth time. `is` catches
        // another directory where there never was a mark. In both, the missing files would be sent as deletions.
        (Some(known), RootMark::None) if known.marked || !known.is(stat) => {
            Err(FolderMismatch::Unmarked)
        }
        _ => Ok(()),
    }
}

/// The node that opens the folder.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct FolderOwner {
    pub(in crate::engine) cluster: ClusterId,
    pub(in crate::engine) node: NodeId,
    /// Whether a former state of this node was set aside.
    pub(in crate::engine) former: bool,
}

impl FolderOwner {
    /// Whether this node has created the cluster. Numbers are not given out again.
    pub(in crate::engine) fn is_founder(&self) -> bool {
        self.node == Members::FOUNDER
    }

    /// The mark on its folder.
    fn mark(&self) -> String {
        format!("pickbox 1 {} {}", self.cluster, self.node)
    }

    /// If the index is new and the mark is of another member of this cluster, the folder counts as this node's own,
    /// from before it got a new number. Should it belong to another member, its files are in the same log.
    fn classify(&self, text: String, is_new: bool) -> RootMark {
        let member = text.strip_prefix(&format!("pickbox 1 {} ", self.cluster));
        if text == self.mark() {
            RootMark::Ours
        } else if is_new && let Some(number) = member {
            // An index that is not new has rows of this node's own folder. With them, the files that another member's
            // folder lacks would be sent as deletions, so that one is refused as `Other`.
            RootMark::Former(number.parse().unwrap_or_default())
        } else {
            RootMark::Other(text)
        }
    }
}

/// The result of [`check`].
#[derive(Debug)]
pub(in crate::engine) struct Checked {
    pub(in crate::engine) standing: Standing,
    /// The mark, if the file system keeps it.
    pub(in crate::engine) mark: Option<String>,
    /// The number of the member whose mark a new index has found on the folder.
    pub(in crate::engine) former_member: Option<u64>,
}

/// Checks that the folder belongs to this node, marks it and stores its identity. A refused folder and its rows stay as
/// they are.
///
/// # Errors
/// [`Fatal::FolderMismatch`] if it is another folder and the rule does not accept that; [`Fatal::MarkUnreadable`] if
/// that is unknown; when the index fails.
pub(in crate::engine) fn check(
    index: &IndexDb,
    folder: &Folder,
    state: &StateDir,
    owner: FolderOwner,
    options: FolderOptions,
) -> Result<Checked, Fatal> {
    let ours = owner.mark();
    let stat = folder.identity();
    let row = meta_of(index, ROOT_ROW)?;
    // Only this function writes the row, so it is expected to decode. One that does not counts as a first start.
    let known: Option<RootIdentity> = row.and_then(|bytes| postcard::from_bytes(&bytes).ok());
    let found = folder.root().mark().map_err(|error| Fatal::MarkUnreadable(error.errno()))?;
    let is_marked = found.as_ref() == Some(&ours);
    let mark = found.map_or(RootMark::None, |text| owner.classify(text, known.is_none()));
    let standing = match (judge(known, &mark, stat), options.folder) {
        // A new index has no rows and no stamp that the folder could be older than.
        (Ok(()), _) if known.is_none() => Standing::First,
        // The index is newer than the folder's file system. A snapshot that takes both back passes, unless the last run
        // has found a later cut of this node in the log.
        (Ok(()), _) if stamp::has_gone_back(index, state)? => {
            log::warn!(
                "event=folder_went_back action=\"the folder is brought up to date from the other hosts\""
            );
            Standing::Anew
        }
        (Ok(()), _) => Standing::Known,
        (Err(strange), FolderRule::Marked) => return Err(Fatal::FolderMismatch(strange)),
        (Err(strange), FolderRule::Accept) => {
            log::warn!("event=folder_accepted reason=\"{strange}\"");
            Standing::Anew
        }
    };
    let former_member = if let RootMark::Former(number) = mark { Some(number) } else { None };
    // An adoption decides about files that the rows do not describe. In a former folder of this node, old versions are
    // brought up to date; other existing files follow the operator's policy.
    match standing {
        // Two signs show that the log has filled this folder before: the state that was set aside, or the mark if the
        // state is lost. Taken for a user's files, its old versions would count as edits.
        // The flag of a node that is admitted anew by itself may be left from its first join.
        Standing::First if owner.former => {
            adoption::note_return(index, options.existing_files, wall_time(folder))?;
        }
        // With a new state directory, the flag is the operator's present choice.
        Standing::First if former_member.is_some() => {
            adoption::note(index, Claim::Former, options.existing_files, wall_time(folder))?;
        }
        Standing::First => {
            // The folder of the founder becomes that of the cluster.
            let rule = if owner.is_founder() {
                ExistingFilesPolicy::Merge
            } else {
                options.existing_files
            };
            adoption::note(index, Claim::ExistingFiles, rule, wall_time(folder))?;
        }
        Standing::Anew => {
            // With the old rows, each file that this folder lacks would be deleted on all hosts.
            forget_placed(index)?;
            if known.is_some() {
                // The folder may be a copy or an older state of this node's own. Only as a former folder are its old
                // versions brought up to date, and not sent as edits.
                adoption::note_return(index, options.existing_files, wall_time(folder))?;
            } else {
                // Only the mark of another cluster leads here, so this log has placed none of these files.
                let rule = ExistingFilesPolicy::Merge;
                adoption::note(index, Claim::ExistingFiles, rule, wall_time(folder))?;
            }
        }
        // An adoption of an earlier run may still await the operator's choice, which this start may bring. `Gone`
        // cannot occur at a start.
        Standing::Known | Standing::Gone => adoption::decide(index, options.existing_files)?,
    }
    // `marked` must be false where the file system keeps no mark, or `judge` would refuse the folder at the next start.
    let marked = is_marked || is_marked_now(folder, &ours);
    // On an overlay file system, setting the mark copies the directory up and changes its inode.
    let stat = if is_marked { *stat } else { folder.root().stat_self()? };
    let now = RootIdentity { ino: stat.ino, btime: stat.btime, marked };
    if known != Some(now) {
        let bytes = postcard::to_vec(&now).map_err(|_| Fatal::Encode)?;
        set_meta_of(index, ROOT_ROW, &bytes)?;
    }
    Ok(Checked { standing, mark: marked.then_some(ours), former_member })
}

/// Sets the mark, and returns whether the file system has taken it.
fn is_marked_now(folder: &Folder, mark: &str) -> bool {
    // The index records durably that there is a mark, so the mark itself must survive a power outage.
    match folder.root().set_mark(mark).and_then(|()| folder.root().sync()) {
        Ok(()) => true,
        Err(error) => {
            // Inode and birth time identify the folder without it.
            log::info!("event=folder_unmarked error=\"{error}\"");
            false
        }
    }
}

/// Drops every row of the folder. Rows in quarantine stay, because the quarantine lies beside the folder.
fn forget_placed(index: &IndexDb) -> Result<(), Fatal> {
    let mut tables = Tables::of(index)?;
    // A nameless row is that of a file whose name another row has taken. It cannot be reached from the root.
    let mut found = tables.nameless(usize::MAX)?;
    let mut stack = found.clone();
    stack.push(LocalId::ROOT);
    while let Some(directory) = stack.pop() {
        let mut after = None;
        loop {
            let page = tables.children(directory, after.as_ref(), 1024)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(last.clone());
            stack.extend(page.iter().map(|(_, child)| *child));
            found.extend(page.into_iter().map(|(_, child)| child));
        }
    }
    // Entries go before their directories. That is only tidy: the table does not check it.
    for id in found.into_iter().rev() {
        tables.put(id, None)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mark_and_inode_decide_together() {
        let dir = tempfile::TempDir::new().unwrap();
        let stat = *Folder::open(dir.path()).unwrap().identity();
        let same = RootIdentity { ino: stat.ino, btime: stat.btime, marked: true };
        let unmarked = RootIdentity { marked: false, ..same };
        let other = RootIdentity { ino: stat.ino + 1, ..same };
        let reborn = RootIdentity { btime: Time { secs: 1, nanos: 0 }, ..same };
        let foreign = RootMark::Other("x".into());
        for (known, mark, expected) in [
            (None, RootMark::None, Ok(())),
            (None, RootMark::Former(2), Ok(())),
            (None, foreign.clone(), Err(FolderMismatch::Foreign("x".into()))),
            (Some(same), RootMark::Ours, Ok(())),
            (Some(same), foreign, Err(FolderMismatch::Foreign("x".into()))),
            (Some(same), RootMark::None, Err(FolderMismatch::Unmarked)),
            (Some(unmarked), RootMark::None, Ok(())),
            (Some(unmarked), RootMark::Ours, Ok(())),
            (Some(other), RootMark::Ours, Err(FolderMismatch::Copied)),
            (Some(other), RootMark::None, Err(FolderMismatch::Unmarked)),
            (Some(reborn), RootMark::Ours, Err(FolderMismatch::Copied)),
        ] {
            assert_eq!(judge(known, &mark, &stat), expected, "{known:?} {mark:?}");
        }
    }
}
