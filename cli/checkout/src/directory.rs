//! A kept directory, and the one pass that makes it equal to the wanted tree: survey, plan, stage, place.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use pickbox_admin::mirror::{OrderedChange, UntrackedFile};
use pickbox_admin::table::bytes_words;
use pickbox_fs::{Dir, Folder, FolderError, Space};
use pickbox_types::ignored::OWN;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::Depth;
use pickbox_types::record::Body;

use crate::attributes::HostRights;
use crate::course::Course;
use crate::databases::WaitingDatabases;
use crate::failure::CopyFailure;
use crate::fetch::Supplier;
use crate::ledger::{TreePosition, WrittenFiles};
use crate::place::{Placer, Wholes, forget_staged_trees};
use crate::plan::{FoundEntries, PassPlan};
use crate::relocate::Relocations;
use crate::replaced::ReplacedFiles;
use crate::room::{Room, bytes_of};
use crate::sequence::{Arriving, sequence, target};
use crate::spares::{SPARES, Spares};
use crate::stage::{ReadyEntries, Stager};
use crate::survey::Surveyor;
use crate::tree::{ListedPart, Suspects, WantedTree, merge, upwards, within};
use crate::untracked;
use crate::work_area::{INSIDE, OWNER_READS, Shelf, WorkArea, is_apart};

/// The file of the state directory that exists until the first tree after a forced recovery is in place.
const RECOVERING: &str = "recovering";

/// What happens to the files in a directory that did not come from the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherFiles {
    /// A directory that has some before its first pass is refused. Later ones are moved aside.
    Refuse,
    /// They are moved aside.
    MoveAside,
    /// They are deleted.
    Delete,
}

/// What a round of a pass is about to do.
struct Work<'a> {
    plan: &'a PassPlan,
    findings: &'a FoundEntries,
    relocations: &'a Relocations,
    sequence: &'a [(Arriving, &'a RelPath)],
}

/// Whether a pass needs another round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    Last,
    Again,
}

/// A directory that is kept equal to a tree of the cluster.
#[derive(Debug)]
pub struct KeptDirectory {
    /// The paths are only for messages.
    path: PathBuf,
    folder: Folder,
    state_path: PathBuf,
    state: Folder,
    /// Where unfinished files and local changes are, if not in the state directory.
    work: Option<(Folder, PathBuf)>,
    /// The directory above, and the name there, while the directory itself may be exchanged.
    top: Option<(Dir, Name)>,
    is_apart: bool,
    other_files: OtherFiles,
    wanted: WantedTree,
    course: Course,
    /// The paths at which it differs from the last complete tree of this process.
    arriving: BTreeSet<RelPath>,
    ledger: WrittenFiles,
    suspects: Suspects,
    ready: ReadyEntries,
    rights: HostRights,
    databases: WaitingDatabases,
    replaced: ReplacedFiles,
    spares: Spares,
    /// The files that the next pass keeps before it removes them.
    untracked: Vec<UntrackedFile>,
    aside_sizes: BTreeMap<Name, u64>,
    is_recovering: bool,
    /// The room with which the wanted tree did not fit.
    shortage: Option<Room>,
    /// Held while entries are renamed, so that the process does not end between two trees.
    placing: Arc<Mutex<()>>,
}

impl KeptDirectory {
    /// Takes a directory and its private state directory, each with its path.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn open(
        (folder, path): (Folder, PathBuf),
        (state, state_path): (Folder, PathBuf),
        rights: HostRights,
        other_files: OtherFiles,
    ) -> Result<Self, CopyFailure> {
        let mut suspects = Suspects::default();
        suspects.mark(RelPath::root(), Depth::All);
        let mut ledger = WrittenFiles::load(state.root())?;
        forget_staged_trees(&mut ledger, folder.identity());
        let inside = folder.root().open_dir(&Name::made(INSIDE.to_owned())).ok();
        for top in inside.iter().filter(|_| is_apart(&folder, &state)).chain([state.root()]) {
            // Usually there are none.
            let _ = rights.user().remove_tree(top, &Name::made(SPARES.to_owned()));
        }
        Ok(Self {
            ledger,
            is_apart: is_apart(&folder, &state),
            is_recovering: state.root().stat(&Name::made(RECOVERING.to_owned())).is_ok(),
            path,
            folder,
            state_path,
            state,
            work: None,
            top: None,
            other_files,
            wanted: WantedTree::new(),
            course: Course::default(),
            arriving: BTreeSet::new(),
            suspects,
            ready: ReadyEntries::default(),
            rights,
            databases: WaitingDatabases::new(),
            replaced: ReplacedFiles::default(),
            spares: Spares::default(),
            untracked: Vec::new(),
            aside_sizes: BTreeMap::new(),
            shortage: None,
            placing: Arc::default(),
        })
    }

    /// The directory. A pass may have exchanged it with another one.
    #[must_use]
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// The state directory.
    #[must_use]
    pub fn state(&self) -> &Folder {
        &self.state
    }

    /// The tree that it is to have.
    #[must_use]
    pub fn wanted(&self) -> &WantedTree {
        &self.wanted
    }

    /// The way in which it translates access rights.
    #[must_use]
    pub fn rights(&self) -> &HostRights {
        &self.rights
    }

    /// The lock that is held while entries are renamed.
    #[must_use]
    pub fn placing(&self) -> Arc<Mutex<()>> {
        Arc::clone(&self.placing)
    }

    /// The files that the latest pass has replaced or deleted.
    #[must_use]
    pub fn replaced(&self) -> &ReplacedFiles {
        &self.replaced
    }

    /// These files leave the tree because they are ignored, so they are kept in the state directory.
    pub fn keep_aside(&mut self, untracked: Vec<UntrackedFile>) {
        self.untracked.extend(untracked);
    }

    /// The usual work area will not do, since it may be inside the directory.
    fn keep_untracked(&mut self) -> Result<(), CopyFailure> {
        if self.untracked.is_empty() {
            return Ok(());
        }
        let state = (&self.state, self.state_path.as_path());
        let mut area = WorkArea::open(state, state, (self.rights.user(), Shelf::Ignored))?;
        let paths = untracked::leaving(&self.untracked, &self.ledger, &self.wanted);
        let kept = paths.iter().try_for_each(|path| untracked::keep(&self.folder, path, &mut area));
        // The next attempt begins a set of its own.
        kept.inspect_err(|_| drop(area.drop_set()))?;
        self.state.root().sync_file_system()?;
        self.untracked.clear();
        Ok(())
    }

    /// Keeps replaced files of at least this size as spares. The caller removes them in time, by [`Self::spares`].
    #[must_use]
    pub fn with_spares(self, bytes_min: u64) -> Self {
        Self { spares: Spares::from_size(bytes_min), ..self }
    }

    /// The replaced files that later versions will be made from.
    pub fn spares(&mut self) -> &mut Spares {
        &mut self.spares
    }

    /// The newest tree of which something may be in the directory.
    #[must_use]
    pub fn position(&self) -> Option<TreePosition> {
        self.ledger.position()
    }

    /// Whether a tree was completed in this very directory.
    #[must_use]
    pub fn is_taken_over(&self) -> bool {
        let top = self.ledger.entries().get(&RelPath::root());
        top.is_some_and(|top| top.stat.same_inode(self.folder.identity()))
    }

    /// Whether any entry has come from the cluster.
    #[must_use]
    pub fn has_entries(&self) -> bool {
        self.ledger.entries().keys().any(|path| !path.is_root())
    }

    /// The names at which readers would find nothing any more: those that renamed directories leave free, and switched links
    /// whose targets have not come yet.
    pub fn gaps(&self) -> impl Iterator<Item = &RelPath> {
        let dangles = |path: &&RelPath| {
            let target = self.wanted.get(path).and_then(|entry| target(path, &entry.body));
            target.is_some_and(|target| {
                let nearest = upwards(&target).find_map(|it| self.wanted.get_key_value(&it));
                nearest
                    .is_none_or(|(found, entry)| *found != target && entry.body == Body::Directory)
            }) && self.ledger.entries().contains_key(path)
        };
        self.course.gaps(&self.wanted).chain(self.arriving.iter().filter(dangles))
    }

    /// Whether another directory has taken the place of the top in the cluster.
    #[must_use]
    pub fn awaits_new_top(&self) -> bool {
        self.course.arrivals().contains_key(&RelPath::root())
    }

    /// Whether a directory has been renamed to this path in the cluster.
    #[must_use]
    pub fn awaits_move_to(&self, path: &RelPath) -> bool {
        self.course.has_arrival(path)
    }

    /// Lets the next pass exchange the directory itself, which has this name in `parent`.
    pub fn offer_top(&mut self, parent: Dir, name: Name) {
        self.top = Some((parent, name));
    }

    /// Moves the wanted tree to a new position. `changes` lead there from [`Self::position`], as far as they are known.
    pub fn want(
        &mut self,
        position: TreePosition,
        parts: Vec<ListedPart>,
        changes: &[OrderedChange],
    ) {
        let is_whole = parts.iter().any(|part| part.path.is_root() && part.depth == Depth::All);
        let differing = merge(&mut self.wanted, parts);
        if self
            .position()
            .is_some_and(|it| it.cluster == position.cluster && it.epoch < position.epoch)
        {
            self.disown_lost_files();
        }
        if is_whole || !differing.is_empty() {
            self.ledger.advance(position);
        }
        if self.is_taken_over() {
            self.course.add(changes);
        }
        for path in &differing {
            self.suspects.mark(path.clone(), Depth::Zero);
        }
        self.rights.note_accounts(&self.wanted, differing.iter());
        self.arriving.extend(differing);
    }

    /// After a forced recovery, this may be the last copy of some files. They count as local ones, and so are kept.
    fn disown_lost_files(&mut self) {
        let content =
            |body: &Body| if let Body::File { content, .. } = body { Some(*content) } else { None };
        let kept: HashSet<_> =
            self.wanted.values().filter_map(|entry| content(&entry.body)).collect();
        let lost = self
            .ledger
            .entries()
            .iter()
            .filter(|(_, it)| content(&it.body).is_some_and(|it| !kept.contains(&it)));
        for path in lost.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.ledger.forget(&path);
        }
        (self.is_recovering, self.course) = (true, Course::default());
        self.suspects.mark(RelPath::root(), Depth::All);
    }

    /// Has the next pass compare these paths too.
    pub fn suspect(&mut self, mut marks: Suspects) {
        while let Some((path, depth)) = marks.pop() {
            self.suspects.mark(path, depth);
        }
    }

    /// Translates access rights in another way, also for the entries that are in place.
    pub fn set_rights(&mut self, rights: HostRights) {
        (self.rights, self.ready) = (rights, ReadyEntries::default());
        self.rights.note_accounts(&self.wanted, self.wanted.keys());
        self.suspects.mark(RelPath::root(), Depth::All);
    }

    /// Keeps unfinished files and local changes in this directory from now on, if it is on the right mount.
    pub fn set_work(&mut self, work: Option<(Folder, PathBuf)>) {
        self.work = work.filter(|(work, _)| !is_apart(&self.folder, work));
        self.is_apart = self.work.is_none() && is_apart(&self.folder, &self.state);
    }

    /// Goes on with another directory, since somebody has deleted or replaced the former one.
    pub fn replace(&mut self, folder: Folder) {
        if self.is_taken_over() {
            self.other_files = OtherFiles::MoveAside;
        }
        (self.is_apart, self.folder) = (is_apart(&folder, &self.state), folder);
        self.course.forget_moves();
        self.suspects.mark(RelPath::root(), Depth::All);
    }

    /// Makes the suspect paths equal to the wanted tree. Returns the paths that the cluster has changed since the last
    /// complete tree.
    ///
    /// # Errors
    /// If the directory is not equal to the tree. The paths then stay suspect. Also if the accounts of this host may have
    /// other numbers, and the name service does not say.
    pub fn pass(&mut self, supplier: &mut dyn Supplier) -> Result<BTreeSet<RelPath>, CopyFailure> {
        self.replaced.clear();
        if self.rights.review(&self.wanted, self.state.root(), &self.ledger) {
            self.ready = ReadyEntries::default();
            self.suspects.mark(RelPath::root(), Depth::All);
        }
        let recovering = Name::made(RECOVERING.to_owned());
        if self.is_recovering && self.state.root().stat(&recovering).is_err() {
            self.state.root().create_new(&recovering)?;
            self.state.root().sync()?;
        }
        self.keep_untracked()?;
        while self.round(supplier)? == Round::Again {}
        if !self.is_taken_over() {
            self.ledger.note(&RelPath::root(), &Body::Directory, self.folder.root().stat_self()?);
        }
        self.ledger.save()?;
        if std::mem::take(&mut self.is_recovering) {
            self.state.root().unlink(&recovering)?;
        }
        (self.suspects, self.course, self.shortage) =
            (Suspects::default(), Course::default(), None);
        self.databases.clear();
        self.spares.complete(self.ledger.position());
        if self.is_apart
            && self.wanted.contains_key(&RelPath::root().join(&Name::made(INSIDE.to_owned())))
        {
            return Err(CopyFailure::Host(format!(
                "the cluster has an entry {INSIDE}, but that name is needed for unfinished files here. Rename the \
                 entry, or keep the state directory on the same mount as the directory"
            )));
        }
        // This comes last, so that changes which need no look-up, such as deletions, do not wait for the name service.
        self.rights.require_answers()?;
        Ok(std::mem::take(&mut self.arriving))
    }

    fn round(&mut self, supplier: &mut dyn Supplier) -> Result<Round, CopyFailure> {
        // No event tells of the top's own attributes, or of the name that a member keeps for itself.
        self.suspects.mark(RelPath::root().join(&Name::made(OWN.to_owned())), Depth::Zero);
        forget_staged_trees(&mut self.ledger, self.folder.identity());
        let (user, top) = (self.rights.user(), self.top.take().filter(|_| !self.is_apart));
        user.grant_own(self.folder.root(), OWNER_READS)?;
        let Self { folder, wanted, ledger, rights, course, is_apart, .. } = self;
        let is_on_disk = |path: &RelPath| {
            let stat =
                path.split().and_then(|(above, name)| folder.dir(&above).ok()?.stat(&name).ok());
            stat.zip(ledger.entries().get(path)).is_some_and(|(now, it)| it.stat.same_inode(&now))
        };
        let relocations =
            Relocations::of(course, (wanted, ledger, rights), top.is_some(), is_on_disk);
        for path in relocations.places() {
            self.suspects.mark(path.clone(), Depth::All);
        }
        let mut surveyor = Surveyor { folder, wanted, ledger, rights, is_apart: *is_apart };
        let findings = &surveyor.survey(self.suspects.clone(), &relocations)?;
        let plan = &PassPlan::of(wanted, findings, user.0.uid);
        if *plan == PassPlan::default() && relocations.is_empty() {
            return Ok(Round::Last);
        }
        let destination = match (self.is_taken_over(), self.is_recovering) {
            (false, _) => Shelf::Original,
            (true, true) => Shelf::Recovered,
            (true, false) => Shelf::Changed,
        };
        if (destination, self.other_files) == (Shelf::Original, OtherFiles::Refuse)
            && let Some(first) = plan.local_changes(findings).next()
        {
            return Err(CopyFailure::Occupied(first.clone()));
        }
        let sequence = &sequence((plan, findings), (&self.course, &relocations), &self.wanted);
        let work = Work { plan, findings, relocations: &relocations, sequence };
        let mut area = WorkArea::open(
            (&self.folder, &self.path),
            self.work.as_ref().map_or((&self.state, &self.state_path), |(work, path)| (work, path)),
            (user, destination),
        )?;
        let prepared = self.stage(&work, &area, supplier);
        let outcome = self.place(&work, (&mut area, top.as_ref()), prepared, supplier);
        let pruned = if self.other_files == OtherFiles::Delete {
            area.drop_changes()
        } else {
            area.prune(&mut self.aside_sizes)
        };
        if let Err(error) = pruned {
            log::warn!("event=aside_not_pruned error=\"{error}\"");
        }
        outcome
    }

    /// Prepares the new entries.
    fn stage(
        &mut self,
        work: &Work<'_>,
        area: &WorkArea,
        supplier: &mut dyn Supplier,
    ) -> Result<Staged, CopyFailure> {
        if let Some(before) = self.shortage {
            let room = self.room(area)?;
            if !room.is_better_than(before) {
                return Err(too_large(room));
            }
        }
        let Self { folder, wanted, ledger, ready, rights, arriving, spares, .. } = self;
        let single = work
            .sequence
            .iter()
            .filter(|(kind, _)| *kind != Arriving::Whole)
            .map(|(_, path)| *path);
        let single: Vec<&RelPath> = work.plan.directories.iter().chain(single).collect();
        let built =
            work.relocations.built().flat_map(|top| within(wanted, top)).map(|(path, _)| path);
        let paths: Vec<&RelPath> = single.iter().copied().chain(built).collect();
        let staging = &area.staging;
        let mut stager =
            Stager { folder, staging, ready, rights, supplier, arriving, spares, lacking: None };
        let extent = match stager.prepare(&paths, (wanted, ledger), work.relocations) {
            Ok(()) => stager.lacking.clone().map_or(Staged::All, Staged::Lacking),
            Err(CopyFailure::Full(text)) => stager.sync().map(|()| Staged::Tight(text))?,
            Err(failure) => return Err(failure),
        };
        let mut due = single.into_iter().filter(|path| !stager.must_wait(path)).peekable();
        if matches!(extent, Staged::All)
            || matches!(extent, Staged::Lacking(_)) && due.peek().is_some()
        {
            for (path, entry) in due.filter_map(|path| wanted.get_key_value(path)) {
                ledger.intend(path, &entry.body);
            }
            match ledger.sync() {
                Err(CopyFailure::Full(text)) => return Ok(Staged::Tight(text)),
                synced => synced?,
            }
        }
        Ok(extent)
    }

    fn room(&self, area: &WorkArea) -> Result<Room, FolderError> {
        let in_place = self.ledger.entries().values().map(|entry| &entry.body);
        let staged =
            self.ready.by_path.values().filter(|it| !it.is_linked).map(|it| &it.entry.body);
        Ok(Room {
            needed_bytes: bytes_of(self.wanted.values().map(|entry| &entry.body)),
            possible_bytes: bytes_of(in_place.chain(staged))
                .saturating_add(Space::of(&area.staging)?.bytes_left()),
        })
    }

    fn place(
        &mut self,
        Work { plan, findings, relocations, sequence }: &Work<'_>,
        (area, top): (&mut WorkArea, Option<&(Dir, Name)>),
        mut prepared: Result<Staged, CopyFailure>,
        supplier: &mut dyn Supplier,
    ) -> Result<Round, CopyFailure> {
        if matches!(prepared, Ok(Staged::Tight(_))) {
            if self.spares.clear() {
                return Ok(Round::Again);
            }
            let room = self.room(area)?;
            if !room.fits() {
                // The old tree stays whole, and the disk does not stay full.
                (self.shortage, self.ready) = (Some(room), ReadyEntries::default());
                area.empty_staging()?;
                prepared = Err(too_large(room));
            } else if !relocations.is_empty() {
                self.course.forget_moves();
                return Ok(Round::Again);
            }
        }
        let is_first = !self.is_taken_over();
        let Self { folder, wanted, ledger, ready, rights, databases, replaced, arriving, .. } =
            self;
        let placing = self.placing.lock().unwrap_or_else(PoisonError::into_inner);
        let (wholes, linked) = (Wholes::new(top), Vec::new());
        let mut placer = Placer {
            folder,
            area,
            wanted,
            findings,
            ledger,
            ready,
            rights,
            databases,
            replaced,
            spares: &mut self.spares,
            wholes,
            linked,
        };
        let outcome = match prepared {
            Ok(Staged::All) => placer
                .carry_out(plan, sequence, relocations, supplier)
                .map(|()| if relocations.is_empty() { Round::Last } else { Round::Again }),
            // A site that is being taken over stays whole until its replacement is here.
            Err(failure) if is_first => Err(failure),
            Ok(Staged::Tight(text)) if is_first => Err(CopyFailure::Full(text)),
            Ok(Staged::Tight(text)) => {
                log::warn!(
                    "event=no_room_for_both effect=\"old files are removed before all new ones are here\""
                );
                placer.make_room(plan, sequence).and_then(|has_made| {
                    has_made.then_some(Round::Again).ok_or(CopyFailure::Full(text))
                })
            }
            Ok(Staged::Lacking(path)) => {
                let evicted = if is_first { Ok(()) } else { placer.evict_strangers(plan) };
                evicted
                    .and(placer.put_staged(plan.repairs(arriving)))
                    .and(Err(CopyFailure::Lacks(path)))
            }
            Err(failure) => placer.evict_strangers(plan).and(Err(failure)),
        };
        let Wholes { has_begun, new_top, .. } = placer.wholes;
        if has_begun {
            self.course.forget_moves();
        }
        if let Some(root) = new_top {
            self.folder = self.folder.successor(root)?;
        }
        let saved = self.ledger.save();
        drop(placing);
        // A full disk may have no room for the ledger until the next round has made some.
        outcome
            .and_then(|round| if round == Round::Again { Ok(round) } else { saved.map(|()| round) })
    }
}

/// How much of a round is staged.
enum Staged {
    All,
    /// No node has the content of this file.
    Lacking(RelPath),
    /// The disk is full; this is the error.
    Tight(String),
}

fn too_large(room: Room) -> CopyFailure {
    CopyFailure::Full(format!(
        "the new tree takes {}, and the disk has room for {} of files: free some space, or enlarge the disk",
        bytes_words(room.needed_bytes),
        bytes_words(room.possible_bytes)
    ))
}
