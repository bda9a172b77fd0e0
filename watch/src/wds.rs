//! Maps the kernel's watch descriptors to nodes.
//!
//! The kernel assigns descriptors in a circle. After 2^31 of them it may reuse one while events of
//! the old watch are still unread (inotify(7), BUGS): everything up to its `IN_IGNORED` belongs to
//! the old watch (trap T27).

use foldhash::HashMap;

use crate::tree::DirId;

/// The state of a descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slot {
    /// Its events belong to this node.
    Live(DirId),
    /// The watch was removed by us or by the kernel; its `IN_IGNORED` will follow.
    Removed,
    /// Reused: events are dropped until `IN_IGNORED`, and then belong to this node.
    Reused(DirId),
}

/// All descriptors in use.
#[derive(Debug, Default)]
pub(crate) struct WatchDescriptors {
    slots: HashMap<i32, Slot>,
}

impl WatchDescriptors {
    /// The node that events of this descriptor belong to.
    pub(crate) fn owner(&self, wd: i32) -> Option<DirId> {
        match self.slots.get(&wd) {
            Some(Slot::Live(id)) => Some(*id),
            _ => None,
        }
    }

    /// Records the descriptor that the kernel returned for a watch on the directory of `id`, which
    /// had none.
    pub(crate) fn add(&mut self, wd: i32, id: DirId) {
        let slot = match self.slots.get(&wd) {
            None => Slot::Live(id),
            Some(Slot::Live(old)) if *old == id => Slot::Live(id),
            Some(Slot::Live(_) | Slot::Removed | Slot::Reused(_)) => Slot::Reused(id),
        };
        self.slots.insert(wd, slot);
    }

    /// Records that we removed the watch.
    pub(crate) fn remove(&mut self, wd: i32) {
        self.slots.insert(wd, Slot::Removed);
    }

    /// Records that `IN_IGNORED` was read. Returns the node that just lost its watch.
    pub(crate) fn ignored(&mut self, wd: i32) -> Option<DirId> {
        match self.slots.remove(&wd) {
            Some(Slot::Live(id)) => Some(id),
            Some(Slot::Reused(id)) => {
                self.slots.insert(wd, Slot::Live(id));
                None
            }
            _ => None,
        }
    }

    /// Stops waiting for any `IN_IGNORED`, since an overflow may have lost them.
    pub(crate) fn overflowed(&mut self) {
        self.slots.retain(|_, slot| *slot != Slot::Removed);
        for slot in self.slots.values_mut() {
            if let Slot::Reused(id) = *slot {
                *slot = Slot::Live(id);
            }
        }
    }

    /// Number of watches that the kernel holds for us.
    pub(crate) fn count(&self) -> usize {
        self.slots.len()
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::observation::Place;

    use super::*;
    use crate::tree::Tree;

    /// trap T27: events of the old watch are not taken for events of the new directory.
    #[test]
    fn a_reused_descriptor_waits_for_the_end_of_its_former_life() {
        let mut tree = Tree::default();
        let (old, new) = (tree.add_root(Place::Folder), tree.add_root(Place::Folder));
        let mut wds = WatchDescriptors::default();
        wds.add(7, old);
        assert_eq!(wds.owner(7), Some(old));
        wds.remove(7);
        assert_eq!(wds.owner(7), None, "late events of a removed watch are dropped");
        wds.add(7, new);
        assert_eq!(wds.owner(7), None, "these are still the former directory's");
        assert_eq!(wds.ignored(7), None);
        assert_eq!(wds.owner(7), Some(new));
        assert_eq!(wds.ignored(7), Some(new));
        assert_eq!(wds.count(), 0);
    }

    /// trap T1: a lost `IN_IGNORED` does not block the events of a directory for ever.
    #[test]
    fn after_an_overflow_nobody_waits() {
        let mut tree = Tree::default();
        let id = tree.add_root(Place::Folder);
        let mut wds = WatchDescriptors::default();
        wds.remove(7);
        wds.add(7, id);
        wds.overflowed();
        assert_eq!(wds.owner(7), Some(id));
    }
}
