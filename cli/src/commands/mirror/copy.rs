//! The mirror's directory, and the one pass that makes it equal to the wanted tree: survey, plan, stage, place.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use pickbox_raft::terminal::shell_path;
use pickbox_store::folder::{Folder, Whereabouts};
use pickbox_store::ignored::OWN;
use pickbox_store::lease::ignore_sigio;
use pickbox_store::name::{Name, RelPath};
use pickbox_store::past::Depth;
use pickbox_store::record::Body;

use super::attributes::HostAccounts;
use super::databases::WaitingDatabases;
use super::failure::MirrorFailure;
use super::fetch::Supplier;
use super::ledger::{TreePosition, WrittenFiles};
use super::place::MirrorPlacer;
use super::plan::{FoundEntries, MirrorPlan};
use super::stage::{ReadyEntries, Stager};
use super::state::{open_directory, reopen_directory};
use super::survey::survey;
use super::tree::{ListedPart, Suspects, WantedTree, merge};
use super::work_area::{OWNER_READS, Shelf, WorkArea};
use crate::exit::CliError;

/// What happens to other files in a directory that the mirror has not written to before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OtherFiles {
    Refuse,
    MoveAside,
}

#[derive(Debug)]
pub(super) struct MirroredDirectory {
    path: PathBuf,
    folder: Folder,
    state_path: PathBuf,
    state: Folder,
    other_files: OtherFiles,
    wanted: WantedTree,
    /// The paths at which it differs from the last complete tree of this process.
    arriving: BTreeSet<RelPath>,
    ledger: WrittenFiles,
    suspects: Suspects,
    ready: ReadyEntries,
    accounts: HostAccounts,
    databases: WaitingDatabases,
    aside_sizes: BTreeMap<Name, u64>,
    /// Held while entries are renamed, so that the process does not end between two trees.
    placing: Arc<Mutex<()>>,
}

impl MirroredDirectory {
    pub(super) fn open(
        path: PathBuf,
        state_path: PathBuf,
        other_files: OtherFiles,
    ) -> Result<Self, CliError> {
        let cannot = |path| CliError::local(format!("Cannot use {}", shell_path(path)));
        // A database is leased while it is exchanged.
        ignore_sigio().map_err(cannot(&path))?;
        let mut suspects = Suspects::default();
        suspects.mark(RelPath::root(), Depth::All);
        Ok(Self {
            folder: open_directory(&path).map_err(cannot(&path))?,
            state: open_directory(&state_path).map_err(cannot(&state_path))?,
            ledger: WrittenFiles::load(&state_path).map_err(cannot(&state_path))?,
            path,
            state_path,
            other_files,
            wanted: WantedTree::new(),
            arriving: BTreeSet::new(),
            suspects,
            ready: ReadyEntries::default(),
            accounts: HostAccounts::default(),
            databases: WaitingDatabases::new(),
            aside_sizes: BTreeMap::new(),
            placing: Arc::default(),
        })
    }

    pub(super) fn folder(&self) -> &Folder {
        &self.folder
    }

    pub(super) fn wanted(&self) -> &WantedTree {
        &self.wanted
    }

    pub(super) fn placing(&self) -> Arc<Mutex<()>> {
        Arc::clone(&self.placing)
    }

    /// The newest tree of which something may be in the directory.
    pub(super) fn position(&self) -> Option<TreePosition> {
        self.ledger.position()
    }

    /// Whether the mirror has completed a tree in this very directory.
    pub(super) fn is_taken_over(&self) -> bool {
        let top = self.ledger.entries().get(&RelPath::root());
        top.is_some_and(|top| top.stat.same_inode(self.folder.identity()))
    }

    /// Moves the wanted tree to a new position.
    pub(super) fn want(&mut self, position: TreePosition, parts: Vec<ListedPart>) {
        let is_whole = parts.iter().any(|part| part.path.is_root() && part.depth == Depth::All);
        let changed = merge(&mut self.wanted, parts);
        if is_whole || !changed.is_empty() {
            self.ledger.advance(position);
        }
        for path in &changed {
            self.ledger.unsettle(path);
            self.suspects.mark(path.clone(), Depth::Zero);
        }
        self.arriving.extend(changed);
    }

    pub(super) fn suspect(&mut self, mut marks: Suspects) {
        while let Some((path, depth)) = marks.pop() {
            self.suspects.mark(path, depth);
        }
    }

    /// Opens the directory again if it was deleted or replaced, and returns whether it was.
    pub(super) fn reopen_if_replaced(&mut self) -> Result<bool, MirrorFailure> {
        if self.state.whereabouts() != Whereabouts::Here {
            return Err(MirrorFailure::Final(CliError::Cluster(format!(
                "The state directory {} is gone, and the mirror's key with it. Put it back, or start the mirror \
                 with a new token.",
                shell_path(&self.state_path)
            ))));
        }
        if self.folder.whereabouts() == Whereabouts::Here {
            return Ok(false);
        }
        if self.is_taken_over() {
            self.other_files = OtherFiles::MoveAside;
        }
        self.folder = reopen_directory(&self.path).map_err(|error| {
            MirrorFailure::Host(format!("cannot create {} again: {error}", shell_path(&self.path)))
        })?;
        log::warn!("event=directory_replaced path=\"{}\"", self.path.display());
        self.suspects.mark(RelPath::root(), Depth::All);
        Ok(true)
    }

    /// Makes the suspect paths equal to the wanted tree. After a failure they stay suspect. Returns the paths that the
    /// cluster has changed since the last complete tree.
    pub(super) fn pass(
        &mut self,
        supplier: &mut dyn Supplier,
    ) -> Result<BTreeSet<RelPath>, MirrorFailure> {
        // No event tells of the top's own attributes, or of the name that a member keeps for itself.
        self.suspects.mark(RelPath::root().join(&Name::made(OWN.to_owned())), Depth::Zero);
        self.suspects.mark(RelPath::root(), Depth::Zero);
        let (top, user) = (self.folder.root().stat_self()?, rustix::process::geteuid());
        if !user.is_root() && top.uid == user.as_raw() && top.mode & OWNER_READS != OWNER_READS {
            self.folder.root().set_own_mode(top.mode | OWNER_READS)?;
        }
        let findings = survey(&self.folder, &self.wanted, &mut self.ledger, self.suspects.clone())?;
        let plan = MirrorPlan::of(&self.wanted, &findings, user.as_raw());
        if plan != MirrorPlan::default() {
            self.carry_out(&plan, &findings, supplier)?;
        }
        if !self.is_taken_over() {
            self.ledger.note(&RelPath::root(), &Body::Directory, self.folder.root().stat_self()?);
        }
        self.ledger.save()?;
        self.suspects = Suspects::default();
        self.databases.clear();
        Ok(std::mem::take(&mut self.arriving))
    }

    fn carry_out(
        &mut self,
        plan: &MirrorPlan,
        findings: &FoundEntries,
        supplier: &mut dyn Supplier,
    ) -> Result<(), MirrorFailure> {
        let destination = if self.is_taken_over() { Shelf::Changed } else { Shelf::Original };
        if (destination, self.other_files) == (Shelf::Original, OtherFiles::Refuse)
            && let Some(first) = plan.local_changes(findings).next()
        {
            return Err(MirrorFailure::Final(CliError::Usage(format!(
                "{} contains files that differ from the cluster's, such as '{first}', so nothing was changed. \
                 Choose an empty directory, or pass --discard-local to move such files aside.",
                shell_path(&self.path)
            ))));
        }
        let Self { folder, wanted, ledger, ready, accounts, databases, arriving, .. } = self;
        let mut area =
            WorkArea::open((folder, &self.path), (&self.state, &self.state_path), destination)?;
        let mut stager = Stager {
            folder,
            staging: &area.staging,
            ready,
            accounts,
            supplier,
            arriving,
            lacking: None,
        };
        let prepared = stager.prepare(plan, wanted, ledger).and_then(|()| {
            let mut due = plan.created().filter(|path| !stager.must_wait(path)).peekable();
            if due.peek().is_some() || stager.lacking.is_none() {
                for (path, entry) in due.filter_map(|path| wanted.get_key_value(path)) {
                    ledger.intend(path, &entry.body);
                }
                ledger.sync()?;
            }
            Ok(stager.lacking.take())
        });
        let placing = self.placing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut placer = MirrorPlacer {
            folder,
            area: &mut area,
            wanted,
            findings,
            ledger,
            ready,
            accounts,
            databases,
        };
        let outcome = match prepared {
            Ok(None) => placer.carry_out(plan),
            // A site that is being taken over stays whole until its replacement is here.
            Err(failure) if destination == Shelf::Original => Err(failure),
            Ok(Some(lacking)) => {
                let evicted = if destination == Shelf::Original {
                    Ok(())
                } else {
                    placer.evict_strangers(plan)
                };
                evicted
                    .and(placer.put_staged(plan.repairs(arriving)))
                    .and(Err(MirrorFailure::Lacks(lacking)))
            }
            Err(failure) => placer.evict_strangers(plan).and(Err(failure)),
        };
        let saved = ledger.save();
        drop(placing);
        if let Err(error) = area.prune(&mut self.aside_sizes) {
            log::warn!("event=aside_not_pruned error=\"{error}\"");
        }
        outcome.and(saved.map_err(MirrorFailure::from))
    }
}
