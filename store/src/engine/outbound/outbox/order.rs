//! The order in which the changes of a directory tree go into the log.
//!
//! A user who works alone in a folder can rename, swap and nest at will, because each system call finds the names free
//! that it needs. The log gets only the result: things that moved, are new or are gone. [`draft_first`] finds an order
//! in which each change again finds what it needs:
//!
//! - The directory that a thing goes into exists.
//! - The name is free: the thing that had it has left.
//! - A directory does not move below itself: the directory between them has left it first.
//! - A directory that is deleted, or becomes a file, is empty.
//!
//! A change that depends on a thing with an unknown future waits, and no other change does. Changes can depend on each
//! other in a ring, when two names are swapped or a directory moves into its successor. Then one thing steps aside to a
//! temporary name, and moves to its own place at the end of the same change.
//!
//! A *thing* is a file, link or directory. This order only has to make one host's own changes apply. Where another
//! node's change is in the way, nothing waits: the log treats that as a conflict when it applies the change.

use pickbox_types::name::{DEPTH_MAX, Name};
use pickbox_types::reconcile::Part;

use crate::engine::fatal::Fatal;
use crate::engine::pending::reason::{Blocker, Delay};
use crate::placed::LocalId;

/// The change of a thing that the log needs, so that it has the thing as this disk does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PlannedChange {
    /// None, or none that is possible now.
    Stay,
    /// Not known yet, or not allowed yet.
    Waits(Blocker),
    /// The thing is gone. A new thing with its name may become its next version in the log.
    Delete {
        /// Its kind in the log.
        kind: TreeKind,
        /// Why its deletion may not go into the log now.
        blocker: Option<Blocker>,
    },
    /// The thing gets this place.
    Stand(Standing),
}

/// The place that a thing is to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Standing {
    /// The directory.
    pub(super) parent: LocalId,
    /// The name there.
    pub(super) name: Name,
    /// The kind on this disk.
    pub(super) kind: TreeKind,
    /// The thing in the log until then; `None` if it is new.
    pub(super) was: Option<LoggedState>,
}

/// A thing in the log before its change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LoggedState {
    /// The kind in the log.
    pub(super) kind: TreeKind,
    /// Whether its place changes.
    pub(super) place: Part,
}

/// The kind of a thing, as far as the order depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TreeKind {
    /// A directory.
    Directory,
    /// A file or a symbolic link.
    Leaf,
}

/// The reason why a thing comes before another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dependency {
    /// The other one goes into this directory.
    Directory,
    /// It has the other one's name.
    Name,
    /// It lies between the other one, a directory, and the place where that goes.
    Above,
    /// It lies in the other one, which must become empty.
    Below,
}

/// The result of the attempt to put a thing into a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drafted {
    /// The thing is in the change, or needs none.
    Taken,
    /// Not now, for this reason.
    Blocked(Blocker),
    /// The change is full.
    Full,
}

/// The tree of the log with the change so far, and the tree on the disk.
pub(super) trait Places {
    /// The change that a thing needs; [`PlannedChange::Stay`] if it is in the change already.
    fn planned_change(&mut self, id: LocalId) -> Result<PlannedChange, Fatal>;
    /// Whether the log has a directory, so that things can go into it.
    fn has_directory(&mut self, id: LocalId) -> Result<bool, Fatal>;
    /// The thing with a name in a directory of the log, if this disk has or had it too.
    fn at(&mut self, parent: LocalId, name: &Name) -> Result<Option<LocalId>, Fatal>;
    /// The directory of a thing in the log.
    fn above(&mut self, id: LocalId) -> Result<Option<LocalId>, Fatal>;
    /// The next thing in a directory of the log after the name `after`, which moves on.
    fn below(
        &mut self,
        directory: LocalId,
        after: &mut Option<Name>,
    ) -> Result<Option<LocalId>, Fatal>;
    /// Makes a new thing the next version of the one that is gone from its name.
    fn inherit(&mut self, successor: LocalId, gone: LocalId) -> Result<(), Fatal>;
    /// Puts a thing into the change. If another one needs its name, the rename may go alone, so that a content that is
    /// not ready does not hold that one up.
    fn put(&mut self, id: LocalId, dependency: Option<Dependency>) -> Result<Drafted, Fatal>;
    /// Gives a thing a temporary name until it is put into the change.
    fn step_aside(&mut self, id: LocalId) -> Result<Drafted, Fatal>;
    /// Takes back everything since the first thing stepped aside.
    fn take_back(&mut self);
}

/// A thing on the way into the change, as a step of a depth-first search.
#[derive(Debug)]
struct Visit {
    id: LocalId,
    dependency: Option<Dependency>,
    /// The last name below it that was checked, so that each is checked once.
    looked: Option<Name>,
}

/// What a thing needs before it can go into the change.
enum Need {
    /// It can go in now.
    Nothing,
    /// It depends on something that cannot go into this change.
    Wait(Blocker),
    /// This other thing has to go in first.
    First(LocalId, Dependency),
}

/// Puts a thing into the change, after everything that it needs.
pub(super) fn draft_first(places: &mut impl Places, id: LocalId) -> Result<Drafted, Fatal> {
    // Each thing on this stack waits for the one after it.
    let mut visits = vec![Visit { id, dependency: None, looked: None }];
    // The things that have a temporary name, and still have to get their own.
    let mut aside = Vec::new();
    let mut has_ring = false;
    loop {
        let Some(visit) = visits.last_mut() else {
            // The places of the things that stepped aside are free now. With `Name`, each leaves its temporary name
            // even if its content is not ready.
            let Some(id) = aside.pop() else { return Ok(Drafted::Taken) };
            visits.push(Visit { id, dependency: Some(Dependency::Name), looked: None });
            continue;
        };
        let visited = visit.id;
        let drafted = match need(places, visit)? {
            Need::Nothing => {
                let drafted = places.put(visit.id, visit.dependency)?;
                visits.pop();
                drafted
            }
            Need::Wait(blocker) => Drafted::Blocked(blocker),
            Need::First(id, dependency) => {
                let Some(at) = visits.iter().position(|visit| visit.id == id) else {
                    visits.push(Visit { id, dependency: Some(dependency), looked: None });
                    continue;
                };
                // A ring: the needed thing is itself waiting on the stack. Each ring has a thing that only needs to
                // give up its name, which is the needed one or one after it. That thing steps aside, and the search
                // goes on with the one that wanted its name.
                let named = |visit: &Visit| visit.dependency == Some(Dependency::Name);
                let at = match dependency {
                    Dependency::Name => Some(at),
                    _ => visits.iter().skip(at + 1).position(named).map(|behind| at + 1 + behind),
                };
                match at.and_then(|at| Some((at, visits.get(at)?.id))) {
                    Some((at, id)) => {
                        visits.truncate(at);
                        aside.push(id);
                        has_ring = true;
                        places.step_aside(id)?
                    }
                    // Only defensive: no ring is without such a thing.
                    None => Drafted::Blocked(Blocker::Needs(id, Delay::Other)),
                }
            }
        };
        if drafted != Drafted::Taken {
            if has_ring {
                // Half a ring would leave a thing under its temporary name.
                places.take_back();
            }
            return Ok(match drafted {
                // The reason is that of another thing, so the caller is told which one its thing waits for. A hold, or
                // a wait that names a thing already, is passed on as it is.
                Drafted::Blocked(blocker) if visited != id => {
                    Drafted::Blocked(blocker.behind(visited))
                }
                _ => drafted,
            });
        }
    }
}

/// The next need of a thing, by the four rules at the top of this file.
fn need(places: &mut impl Places, visit: &mut Visit) -> Result<Need, Fatal> {
    let id = visit.id;
    let Standing { parent, name, kind, was } = match places.planned_change(id)? {
        PlannedChange::Waits(blocker) | PlannedChange::Delete { blocker: Some(blocker), .. } => {
            return Ok(Need::Wait(blocker));
        }
        PlannedChange::Stay | PlannedChange::Delete { kind: TreeKind::Leaf, .. } => {
            return Ok(Need::Nothing);
        }
        PlannedChange::Delete { kind: TreeKind::Directory, .. } => return empty(places, visit),
        PlannedChange::Stand(standing) => standing,
    };
    if !places.has_directory(parent)? {
        return Ok(match places.planned_change(parent)? {
            PlannedChange::Stand(_) => Need::First(parent, Dependency::Directory),
            // The directory awaits a person's approval. The thing gets that reason too, so that it is not reported as
            // about to be sent.
            PlannedChange::Waits(Blocker::HeldDeletion) => Need::Wait(Blocker::HeldDeletion),
            _ => Need::Wait(Blocker::Directory),
        });
    }
    // The name has to be free, unless the thing has it already. Otherwise the log would make a conflict of one user's
    // own changes. `Stay` below also covers a thing whose change will never be sent, such as an ignored one: no wait
    // would free its name. `there != id` is only defensive: a thing that the log has at this name does not count as
    // moving, even if another node has put it there.
    let moves = was.is_none_or(|was| was.place == Part::Change);
    if moves && let Some(there) = places.at(parent, &name)?.filter(|there| *there != id) {
        match places.planned_change(there)? {
            // Another node put it there, so the log decides.
            PlannedChange::Stay => {}
            // A new thing at the name of a deleted one becomes its next version, because editors save that way. Not so
            // a file or link in place of a directory, which has to be emptied and deleted first. Nor a thing that the
            // log has already (`was`): it has its own identity, and moves. The deletion's blocker does not matter here,
            // since no deletion is sent. So a held deletion becomes an overwrite, and is judged by the guard for those.
            PlannedChange::Delete { kind: gone, .. }
                if was.is_none() && (kind == TreeKind::Directory || gone == TreeKind::Leaf) =>
            {
                places.inherit(id, there)?;
                // It is in the log now, so its needs are different.
                return need(places, visit);
            }
            PlannedChange::Waits(blocker)
            | PlannedChange::Delete { blocker: Some(blocker), .. } => {
                return Ok(Need::Wait(blocker.behind(there)));
            }
            PlannedChange::Delete { .. } | PlannedChange::Stand(_) => {
                return Ok(Need::First(there, Dependency::Name));
            }
        }
    }
    // The other two rules are about things that are directories in the log.
    if was.is_none_or(|was| was.kind == TreeKind::Leaf) {
        return Ok(Need::Nothing);
    }
    if moves {
        let first = way_out(places, id, parent)?;
        if !matches!(first, Need::Nothing) {
            return Ok(first);
        }
    }
    if kind == TreeKind::Directory { Ok(Need::Nothing) } else { empty(places, visit) }
}

/// The thing that must leave a directory before the directory is deleted or becomes a file.
fn empty(places: &mut impl Places, visit: &mut Visit) -> Result<Need, Fatal> {
    let mut before = visit.looked.clone();
    while let Some(below) = places.below(visit.id, &mut visit.looked)? {
        match places.planned_change(below)? {
            // It is in the change already, or another node put it there.
            PlannedChange::Stay => {}
            PlannedChange::Waits(blocker)
            | PlannedChange::Delete { blocker: Some(blocker), .. } => {
                return Ok(Need::Wait(blocker.behind(below)));
            }
            PlannedChange::Delete { .. } | PlannedChange::Stand(_) => {
                // If it only steps aside, it has to be checked again.
                visit.looked = before;
                return Ok(Need::First(below, Dependency::Below));
            }
        }
        before.clone_from(&visit.looked);
    }
    Ok(Need::Nothing)
}

/// The thing that must leave the directory `id` before that can go into `parent`. After `mv a/b b; mv a b/a`, the log
/// still has `b` below `a`, and would refuse to move `a` below itself.
fn way_out(places: &mut impl Places, id: LocalId, parent: LocalId) -> Result<Need, Fatal> {
    // The walk goes up from `parent` in the log. It remembers the first directory that moves away, and why one with an
    // unknown future waits. Both matter only if it meets `id`. One directory that leaves breaks the chain from `id`
    // down to `parent`, whatever the others do. The need is asked for again afterwards.
    let mut first = None;
    let mut waits = None;
    let mut at = Some(parent);
    for _ in 0..DEPTH_MAX {
        let Some(here) = at.filter(|here| *here != LocalId::ROOT) else { return Ok(Need::Nothing) };
        if here == id {
            return Ok(match (first, waits) {
                (Some(first), _) => Need::First(first, Dependency::Above),
                (None, Some(blocker)) => Need::Wait(blocker),
                // Another node put it there, so the log decides.
                (None, None) => Need::Nothing,
            });
        }
        match places.planned_change(here)? {
            PlannedChange::Stand(Standing {
                was: Some(LoggedState { place: Part::Change, .. }),
                ..
            }) => {
                first = first.or(Some(here));
            }
            PlannedChange::Waits(blocker) => waits = Some(blocker.behind(here)),
            _ => {}
        }
        at = places.above(here)?;
    }
    // The walk did not reach the top within the greatest depth of a path, so no order is known to be safe.
    Ok(Need::Wait(Blocker::Unsettled))
}

#[cfg(test)]
mod tests;
