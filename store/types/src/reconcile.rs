//! The three-way comparison: what to do about one file, directory or symlink, given what the log
//! says (agreed), what this node last had in common with the log (base), and what is on the disk
//! (actual).
//!
//! Pure: no I/O, no clock, no memory. Every possible change goes through [`reconcile`]: an inotify
//! event, a start-up scan, a committed entry, the echo of our own write. An echo compares equal and
//! ends there, so no event has to be suppressed.
//!
//! Content, attributes and place are compared separately, since each can change without the others:
//!
//! | agreed against base | actual against base | then                                          |
//! |---------------------|---------------------|-----------------------------------------------|
//! | same                | same                | nothing                                       |
//! | same                | changed             | propose it, on that base                      |
//! | changed             | same                | place it                                      |
//! | changed             | changed, equal now  | adopt: both say the same                      |
//! | changed             | changed, different  | propose it on the old base: the log decides   |
//! | gone                | same                | remove it                                     |
//! | gone                | changed             | make it anew: an edit beats a delete          |
//! | same                | gone                | propose the deletion                          |
//! | changed             | gone                | place it: an edit beats a delete              |

use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::record::{Attributes, Body, FileId, VersionVector};

/// Where a file is: its directory, as the log knows it, and its name there. The directory is `None`
/// while the log does not know it yet, or when the file lies outside the folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The directory.
    pub parent: Option<FileId>,
    /// The name.
    pub name: Name,
}

/// One picture of a file, directory or symlink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Its kind and content.
    pub body: Body,
    /// Mode, time and owner.
    pub attributes: Attributes,
    /// Its directory and name.
    pub place: Place,
}

/// The current state of a file in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Agreed {
    /// The picture.
    pub view: View,
    /// The version of its content.
    pub version: VersionVector,
}

/// The last state that this disk and the log had in common.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// The file.
    pub id: FileId,
    /// The picture.
    pub view: View,
    /// The version of its content.
    pub version: VersionVector,
}

impl Base {
    /// The base of a file that is no version of the log and no edit either: the log's version replaces it.
    #[must_use]
    pub fn superseded(id: FileId, view: View) -> Self {
        Self { id, view, version: VersionVector::default() }
    }

    /// Whether it is [such a base](Self::superseded). Each version of the log has a counter.
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        self.version.counters().next().is_none()
    }
}

/// The next step for a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// All three agree.
    Nothing,
    /// The disk holds what the log says: record it as the new base.
    Adopt,
    /// The log does not know the file: propose to create it.
    Create,
    /// The disk is ahead: propose these parts.
    Propose(Parts),
    /// The file vanished from the disk: propose its deletion.
    Delete,
    /// The log is ahead: write these parts to the disk.
    Place(Parts),
    /// The log has deleted the file: remove it from the disk.
    Remove,
    /// Neither the log nor the disk has the file: drop the base.
    Forget,
}

/// The parts of a file that a decision is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    /// Kind and content.
    pub content: Part,
    /// Mode, time and owner.
    pub attributes: Part,
    /// Directory and name.
    pub place: Part,
}

/// Whether a part is affected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Part {
    /// It stays as it is.
    #[default]
    Keep,
    /// It changes.
    Change,
}

/// How one part differs between the three pictures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shift {
    None,
    Here,
    There,
    Equal,
    Both,
}

impl Shift {
    fn of<T: PartialEq>(agreed: &T, base: &T, actual: &T) -> Self {
        match (agreed == base, actual == base) {
            (true, true) => Self::None,
            (true, false) => Self::Here,
            (false, true) => Self::There,
            (false, false) if agreed == actual => Self::Equal,
            (false, false) => Self::Both,
        }
    }

    /// A change made here is proposed also when there was another one: the log decides.
    fn is_proposed(self) -> bool {
        matches!(self, Self::Here | Self::Both)
    }
}

fn parts(shifts: [Shift; 3], takes_part: fn(Shift) -> bool) -> Option<Parts> {
    let [content, attributes, place] =
        shifts.map(|shift| if takes_part(shift) { Part::Change } else { Part::Keep });
    let found = Parts { content, attributes, place };
    (found != Parts::default()).then_some(found)
}

/// Decides what to do. `base` is `None` for a file that this disk and the log never had in common;
/// then `agreed` is `None` too, since nothing says that the two are the same file.
#[must_use]
#[expect(clippy::match_same_arms, reason = "a table, row by row")]
pub fn reconcile(agreed: Option<&Agreed>, base: Option<&Base>, actual: Option<&View>) -> Decision {
    match (agreed, base, actual) {
        (None, None, None) => Decision::Forget,
        (None, None, Some(_)) => Decision::Create,
        (Some(_), None, _) => Decision::Place(Parts {
            content: Part::Change,
            attributes: Part::Change,
            place: Part::Change,
        }),
        (None, Some(_), None) => Decision::Forget,
        (None, Some(base), Some(actual)) if actual.body == base.view.body => Decision::Remove,
        (None, Some(_), Some(_)) => Decision::Create,
        (Some(agreed), Some(base), None) if agreed.version == base.version => Decision::Delete,
        (Some(_), Some(_), None) => Decision::Place(Parts {
            content: Part::Change,
            attributes: Part::Change,
            place: Part::Change,
        }),
        (Some(agreed), Some(base), Some(actual)) => compare(agreed, base, actual),
    }
}

fn compare(agreed: &Agreed, base: &Base, actual: &View) -> Decision {
    let shifts = [
        Shift::of(&agreed.view.body, &base.view.body, &actual.body),
        Shift::of(&agreed.view.attributes, &base.view.attributes, &actual.attributes),
        Shift::of(&agreed.view.place, &base.view.place, &actual.place),
    ];
    if let Some(parts) = parts(shifts, Shift::is_proposed) {
        // A proposal goes first: its result in the log is what is placed afterwards.
        return Decision::Propose(parts);
    }
    if let Some(parts) = parts(shifts, |shift| shift == Shift::There) {
        return Decision::Place(parts);
    }
    let common = shifts.iter().all(|shift| *shift == Shift::None) && agreed.version == base.version;
    if common { Decision::Nothing } else { Decision::Adopt }
}

/// Moves the base forward in each part that changed on the disk and in the log alike, while other parts still differ.
/// Otherwise a later change of that part in the log, back to what the base says, would be taken for an edit of the disk
/// and undone. Returns whether the base changed.
pub fn adopt_equal_parts(agreed: &Agreed, base: &mut Base, actual: &View) -> bool {
    fn adopt<T: Clone + PartialEq>(agreed: &T, base: &mut T, actual: &T) -> bool {
        let is_equal = Shift::of(agreed, base, actual) == Shift::Equal;
        if is_equal {
            base.clone_from(agreed);
        }
        is_equal
    }
    let has_content = adopt(&agreed.view.body, &mut base.view.body, &actual.body);
    if has_content {
        base.version = agreed.version.clone();
    }
    let has_place = adopt(&agreed.view.place, &mut base.view.place, &actual.place);
    let (agreed, base, actual) =
        (&agreed.view.attributes, &mut base.view.attributes, &actual.attributes);
    let attributes = [
        adopt(&agreed.mode, &mut base.mode, &actual.mode),
        adopt(&agreed.mtime, &mut base.mtime, &actual.mtime),
        adopt(&agreed.owner, &mut base.owner, &actual.owner),
        adopt(&agreed.xattrs, &mut base.xattrs, &actual.xattrs),
    ];
    has_content || has_place || attributes.contains(&true)
}

/// The attributes to propose: for each field and each extended attribute the value on the disk if
/// it changed there, else the log's. An unchanged owner is `None`, which keeps the record's.
#[must_use]
pub fn merged_attributes(agreed: &Attributes, base: &Attributes, actual: Attributes) -> Attributes {
    Attributes {
        mode: if actual.mode == base.mode { agreed.mode } else { actual.mode },
        mtime: if actual.mtime == base.mtime { agreed.mtime } else { actual.mtime },
        owner: actual.owner.filter(|owner| base.owner.as_ref() != Some(owner)),
        xattrs: agreed.xattrs.with_changes(&base.xattrs, &actual.xattrs),
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::{Index, NodeId};
    use proptest::prelude::*;

    use super::*;
    use crate::content_id::ContentId;

    /// Small enough to try every combination: 3 contents, 2 modes, 3 places.
    fn view(content: u8, mode: u8, place: u8) -> View {
        View {
            body: Body::File { size: 1, content: ContentId::of(&[content]) },
            attributes: Attributes { mode: u16::from(mode), ..Attributes::default() },
            place: Place {
                parent: Some(FileId::ROOT),
                name: Name::new(vec![b'a' + place]).unwrap(),
            },
        }
    }

    fn views() -> Vec<View> {
        let mut all = Vec::new();
        for content in 0..3 {
            for mode in 0..2 {
                for place in 0..3 {
                    all.push(view(content, mode, place));
                }
            }
        }
        all
    }

    fn version(n: u64) -> VersionVector {
        VersionVector::default().bumped(NodeId::new(1), Index::new(n))
    }

    /// Carries out a decision in a model where the log accepts every proposal.
    fn act(
        decision: &Decision,
        agreed: &mut Option<Agreed>,
        base: &mut Option<Base>,
        actual: &mut Option<View>,
        kept: &mut Vec<View>,
        clock: u64,
    ) {
        let link = |agreed: &Agreed| {
            Some(Base {
                id: FileId::ROOT,
                view: agreed.view.clone(),
                version: agreed.version.clone(),
            })
        };
        match decision {
            Decision::Nothing => {}
            Decision::Forget => *base = None,
            Decision::Adopt => *base = agreed.as_ref().and_then(link),
            Decision::Remove => {
                kept.extend(actual.take());
                *base = None;
            }
            Decision::Delete => {
                kept.extend(agreed.take().map(|agreed| agreed.view));
                *base = None;
            }
            Decision::Place(_) => {
                kept.extend(actual.take());
                *actual = agreed.as_ref().map(|agreed| agreed.view.clone());
                *base = agreed.as_ref().and_then(link);
            }
            Decision::Create => {
                *agreed = actual.clone().map(|view| Agreed { view, version: version(clock) });
                *base = agreed.as_ref().and_then(link);
            }
            Decision::Propose(parts) => {
                let (Some(a), Some(b), Some(now)) = (&mut *agreed, &*base, &*actual) else {
                    panic!("a proposal of parts needs all three pictures");
                };
                if parts.content == Part::Change {
                    if a.version != b.version && a.view.body != b.view.body {
                        // The log makes a conflict copy of the content on this disk.
                        kept.push(now.clone());
                        *actual = None;
                        *base = None;
                        let placed = Decision::Place(Parts::default());
                        return act(&placed, agreed, base, actual, kept, clock);
                    }
                    // The replaced content goes to history.
                    kept.push(a.view.clone());
                    a.view.body = now.body.clone();
                    a.version = version(clock);
                }
                let (agreed, common) = (&a.view.attributes, &b.view.attributes);
                a.view.attributes = merged_attributes(agreed, common, now.attributes.clone());
                if parts.place == Part::Change {
                    a.view.place = now.place.clone();
                }
                let mut linked = b.clone();
                linked.view.attributes = now.attributes.clone();
                linked.view.place = now.place.clone();
                linked.view.body = now.body.clone();
                linked.version = a.version.clone();
                *base = Some(linked);
            }
        }
    }

    /// Every combination of three pictures settles within four steps, and no content is lost: all
    /// three pictures have it, or it was kept.
    #[test]
    fn every_triple_settles_and_keeps_every_content() {
        let mut options: Vec<Option<View>> = views().into_iter().map(Some).collect();
        options.push(None);
        for a in &options {
            for b in &options {
                for s in &options {
                    let base =
                        b.clone().map(|view| Base { id: FileId::ROOT, view, version: version(1) });
                    if base.is_none() && a.is_some() {
                        continue;
                    }
                    let newer = match (a, b) {
                        (Some(a), Some(b)) => u64::from(a.body != b.body) + 1,
                        _ => 2,
                    };
                    let agreed = a.clone().map(|view| Agreed { view, version: version(newer) });
                    settle(agreed, base, s.clone());
                }
            }
        }
    }

    fn settle(mut agreed: Option<Agreed>, mut base: Option<Base>, mut actual: Option<View>) {
        let before = (agreed.clone(), base.clone(), actual.clone());
        let mut kept = Vec::new();
        let mut done = false;
        for clock in 10..14 {
            let decision = reconcile(agreed.as_ref(), base.as_ref(), actual.as_ref());
            if decision == Decision::Nothing || (decision == Decision::Forget && base.is_none()) {
                done = true;
                break;
            }
            act(&decision, &mut agreed, &mut base, &mut actual, &mut kept, clock);
        }
        assert!(done, "did not settle: {before:?}");
        assert_eq!(agreed.as_ref().map(|agreed| &agreed.view), actual.as_ref(), "{before:?}");
        for view in before.0.iter().map(|agreed| &agreed.view).chain(before.2.iter()) {
            let safe = actual.iter().chain(&kept).any(|other| other.body == view.body);
            assert!(safe, "a content is gone: {before:?}");
        }
    }

    proptest! {
        /// If neither side changed since they last agreed, there is nothing to do, whatever they
        /// hold.
        #[test]
        fn an_echo_ends_here(content in 0u8..3, mode in 0u8..2, place in 0u8..3) {
            let view = view(content, mode, place);
            let agreed = Agreed { view: view.clone(), version: version(1) };
            let base = Base { id: FileId::ROOT, view: view.clone(), version: version(1) };
            prop_assert_eq!(
                reconcile(Some(&agreed), Some(&base), Some(&view)),
                Decision::Nothing
            );
        }
    }

    /// The table at the top of this module, row by row.
    #[test]
    fn each_row_of_the_table_decides_as_it_says() {
        let all = Parts { content: Part::Change, attributes: Part::Change, place: Part::Change };
        let content = Parts { content: Part::Change, ..Parts::default() };
        let agreed =
            |content: u8, at: u64| Some(Agreed { view: view(content, 0, 0), version: version(at) });
        let seen = |content: u8| Some(view(content, 0, 0));
        let base = Base { id: FileId::ROOT, view: view(0, 0, 0), version: version(1) };
        let rows = [
            (agreed(0, 1), seen(0), Decision::Nothing),
            (agreed(0, 1), seen(1), Decision::Propose(content)),
            (agreed(1, 2), seen(0), Decision::Place(content)),
            (agreed(1, 2), seen(1), Decision::Adopt),
            (agreed(1, 2), seen(2), Decision::Propose(content)),
            (None, seen(0), Decision::Remove),
            (None, seen(1), Decision::Create),
            (agreed(0, 1), None, Decision::Delete),
            (agreed(1, 2), None, Decision::Place(all)),
            (None, None, Decision::Forget),
        ];
        for (agreed, actual, expected) in rows {
            let decision = reconcile(agreed.as_ref(), Some(&base), actual.as_ref());
            assert_eq!(decision, expected, "{agreed:?} {actual:?}");
        }
        assert_eq!(reconcile(None, None, seen(0).as_ref()), Decision::Create);
        assert_eq!(reconcile(agreed(0, 1).as_ref(), None, None), Decision::Place(all));
    }

    /// Trap T14: a change of the mode here and of the content elsewhere is no conflict.
    #[test]
    fn a_mode_here_and_a_content_there_both_survive() {
        let base = Base { id: FileId::ROOT, view: view(0, 0, 0), version: version(1) };
        let agreed = Agreed { view: view(1, 0, 0), version: version(2) };
        let decision = reconcile(Some(&agreed), Some(&base), Some(&view(0, 1, 0)));
        let Decision::Propose(parts) = decision else { panic!("{decision:?}") };
        assert_eq!((parts.content, parts.attributes), (Part::Keep, Part::Change));
    }
}
