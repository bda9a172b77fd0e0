//! A mirror's passes and the export's writer, on a disk of their own, with kills and a name service that fails.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use pickbox_admin::mirror::{Chunk, FilePart, OrderedChange};
use pickbox_checkout::{
    CopyFailure, Feed, HostRights, HostUser, KeptDirectory, ListedPart, OtherFiles, TreePosition,
    TreeWriter, WantedEntry, WantedTree, WriteError,
};
use pickbox_fs::simulated::FileSystem;
use pickbox_fs::{Accounts, FakeNameService, KeptNumbers, ServiceHealth};
use pickbox_raft_core::ids::{ClusterId, Index};
use pickbox_restore::ChangeReader;
use pickbox_restore::part::Part;
use pickbox_store::contents::list_chunks;
use pickbox_store::state_file;
use pickbox_types::access_list::Principal;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::owner::{AccountMapping, Ids};
use pickbox_types::past::{ChangeQuery, ChangeScope, Depth};
use pickbox_types::record::Body;
use pickbox_types::time::Time;
use rustix::io::Errno;

use super::session::{Ended, Session};
use crate::attributes::USERS;
use crate::folder_sim::disk::tree;
use crate::folder_sim::features::Feature;
use crate::folder_sim::world::World;

/// What a run counts.
pub(in crate::folder_sim) const KINDS: &[&str] = &[
    "judged: a mirror against an export",
    "a mirror is killed in its pass",
    "a mirror waits for its name service",
    "trial: a mirror against a member",
];

const USER: HostUser = HostUser(Ids { uid: 0, gid: 0 });
/// The name service is asked again after a minute.
const ANSWERS_LAST: Duration = Duration::from_secs(61);

/// A host that only receives.
#[derive(Debug)]
pub(super) struct MirrorHost {
    fs: FileSystem,
    names: FakeNameService,
    /// The accounts that it has now, and all numbers that each has had here.
    present: Vec<(&'static str, u32)>,
    had: BTreeSet<(&'static str, u32)>,
    mapping: AccountMapping,
    /// The directory of the folder that it receives.
    top: RelPath,
    /// What a kill takes away.
    process: Option<KeptDirectory>,
    /// Whether anything has happened that may make it set files aside.
    has_excuse: bool,
}

impl MirrorHost {
    fn accounts(&self) -> Accounts {
        Accounts::new(Box::new(self.names.clone()), self.mapping)
    }

    /// The files of a deleted account keep its number. An export has no past, so it is told the mirror's record of those.
    fn kept_numbers(&self) -> Result<KeptNumbers, String> {
        let state = self.fs.folder("state").map_err(|it| it.to_string())?;
        let record = state_file::load(state.root(), "mirror.accounts");
        let mut kept: KeptNumbers = record.map_err(|it| it.to_string())?.unwrap_or_default();
        kept.retain(|(_, who), _| match who {
            Principal::Name(name) => self.present.iter().all(|(other, _)| other != name),
            Principal::Number(_) => false,
        });
        let was_own = |who: &Principal, id: u32| {
            self.had.iter().any(|it| *who == Principal::Name(it.0.to_owned()) && id == it.1)
        };
        match kept.iter().find(|((_, who), id)| !was_own(who, **id)) {
            Some(wrong) => Err(format!("the mirror keeps a number that it never had: {wrong:?}")),
            None => Ok(kept),
        }
    }

    fn start(&mut self) -> Result<KeptDirectory, String> {
        let open = |path: &str| {
            // It exists from the second start on.
            let _ = self.fs.make_dir(path);
            self.fs
                .folder(path)
                .map(|folder| (folder, PathBuf::from(path)))
                .map_err(|error| error.to_string())
        };
        let rights = HostRights::new(self.accounts(), USER, true);
        KeptDirectory::open(open("mirror")?, open("state")?, rights, OtherFiles::MoveAside)
            .map(|it| it.with_spares(1))
            .map_err(|it| it.to_string())
    }

    /// Kills the process at one of its next calls.
    fn kill_after(&self, mut calls: usize) {
        let fs = self.fs.clone();
        self.fs.set_hook(Some(Box::new(move |_| {
            calls = calls.checked_sub(1).ok_or_else(|| {
                fs.kill();
                Errno::IO
            })?;
            Ok(())
        })));
    }

    /// All that a directory shows, with the owners.
    fn shown(&self, top: &str) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        tree(&self.fs, top, &mut found);
        let with_ids = |(path, what): (String, String)| {
            let ids = self.fs.stat(&path).map(|stat| stat.ids());
            (path[top.len()..].to_owned(), format!("{what} {ids:?}"))
        };
        found.into_iter().map(with_ids).collect()
    }
}

impl World {
    /// The mirror follows one host while all else goes on.
    pub(in crate::folder_sim) fn run_mirror(&mut self, at: usize) -> Result<(), String> {
        self.in_session(at, false, |session, top| {
            session.with_mirror(top, |session, host| session.follow(host, true).map(drop))
        })
    }

    /// At rest, the mirror has what a member has.
    pub(in crate::folder_sim) fn compare_mirror(&mut self) -> Result<(), String> {
        self.in_session(0, false, |session, top| {
            session.with_mirror(top, |session, host| {
                if !session.follow(host, false)? {
                    return Ok(());
                }
                let (mut mirror, mut member) = (BTreeMap::new(), BTreeMap::new());
                let top = if host.top.is_root() {
                    "folder".to_owned()
                } else {
                    format!("folder/{}", host.top)
                };
                tree(&host.fs, "mirror", &mut mirror);
                tree(&session.world.hosts[0].fs, &top, &mut member);
                for (path, what) in mirror {
                    let there = member.get(&path.replacen("mirror", &top, 1));
                    if there != Some(&what) {
                        return Err(format!("{path} is {what}, and on the member {there:?}").into());
                    }
                }
                session.world.report.tally.note("trial: a mirror against a member");
                Ok(())
            })
        })
    }
}

impl Session<'_> {
    fn with_mirror(
        &mut self,
        top: &RelPath,
        work: impl FnOnce(&mut Self, &mut MirrorHost) -> Result<(), Ended>,
    ) -> Result<(), Ended> {
        let random = &mut self.world.random;
        let mut host = self.world.admin.mirror.take().unwrap_or_else(|| MirrorHost {
            fs: FileSystem::new(),
            names: FakeNameService::fixed(&USERS),
            present: USERS.to_vec(),
            had: BTreeSet::new(),
            mapping: AccountMapping::of(random.per_mille(300)),
            top: RelPath::root().join_all(top.names().take(usize::from(random.per_mille(300)))),
            process: None,
            has_excuse: false,
        });
        if self.world.features.has(Feature::Accounts) {
            host.present.clone_from(&self.world.hosts[0].accounts);
            host.had.extend(&host.present);
            host.names.set_accounts(&host.present);
            host.mapping = AccountMapping::ByName;
        }
        let result = work(self, &mut host);
        // The hook holds the file system.
        host.fs.set_hook(None);
        self.world.admin.mirror = Some(host);
        result
    }

    /// The tree of a directory.
    fn listed(&mut self, top: &RelPath, index: Index) -> Result<WantedTree, Ended> {
        let mut entries = WantedTree::new();
        Part::whole(top).walk(index).visit(self, |path, entry| {
            let (body, attributes) = (entry.body, entry.attributes);
            let path = path
                .rebased(top, &RelPath::root())
                .filter(|it| !it.is_root() || body == Body::Directory);
            entries.extend(path.map(|path| (path, WantedEntry { body, attributes })));
        })?;
        Ok(entries)
    }

    fn order(
        &mut self,
        top: &RelPath,
        [since, until]: [Index; 2],
    ) -> Result<Vec<OrderedChange>, Ended> {
        let query = ChangeQuery {
            path: top.clone(),
            since: Some(since),
            until: Some(until),
            ..ChangeQuery::default()
        };
        let (mut reader, mut changes) = (ChangeReader::new(query, ChangeScope::Files), Vec::new());
        while let Some(noted) = reader.read(self)? {
            changes.extend(OrderedChange::within(top, &noted.change));
        }
        Ok(changes)
    }

    /// One step of the mirror. Returns whether it has the newest tree then.
    fn follow(&mut self, host: &mut MirrorHost, has_faults: bool) -> Result<bool, Ended> {
        let (index, epoch) =
            (self.now()?.index, u32::try_from(self.world.admin.recoveries).unwrap_or(0));
        let (position, entries) = (
            TreePosition { cluster: ClusterId([7; 16]), epoch, index },
            self.listed(&host.top, index)?,
        );
        host.fs.pass(ANSWERS_LAST);
        let mut process = host.process.take().map_or_else(|| host.start(), Ok)?;
        let from = process.position().filter(|it| it.epoch == epoch && it.index < index);
        let changes = from.map(|from| self.order(&host.top, [from.index, index]));
        let changes = changes.transpose()?.unwrap_or_default();
        self.world.tell(format!("the mirror of '{}' goes to {index} by {changes:?}", host.top));
        process.want(
            position,
            vec![ListedPart { path: RelPath::root(), depth: Depth::All, entries: entries.clone() }],
            &changes,
        );
        if process.awaits_new_top() && self.world.random.per_mille(700) {
            let above = host
                .fs
                .folder(".")
                .and_then(|it| it.root().reopen())
                .map_err(|it| it.to_string())?;
            process.offer_top(above, Name::made("mirror".to_owned()));
        }
        let (random, life) = (&mut self.world.random, host.fs.life());
        let has_no_names = has_faults && random.per_mille(200);
        host.names.set_health(if has_no_names {
            ServiceHealth::Failing
        } else {
            ServiceHealth::Up
        });
        if has_faults && random.per_mille(400) {
            host.kill_after(random.below(400));
        }
        let mut feed = SessionFeed { session: self, entries: &entries, ended: None };
        let (passed, ended) = (process.pass(&mut feed), feed.ended);
        host.fs.set_hook(None);
        host.has_excuse |= epoch > 0 || host.fs.life() != life;
        if host.fs.life() != life {
            if self.world.random.per_mille(300) {
                host.fs.cut_power(&mut |bound| {
                    u64::try_from(self.world.random.below(usize::try_from(bound).unwrap_or(1)))
                        .unwrap_or(0)
                });
            }
            self.world.report.tally.note("a mirror is killed in its pass");
            return Ok(false);
        }
        host.process = Some(process);
        match (passed, ended) {
            (_, Some(ended)) => return Err(ended),
            (Err(CopyFailure::Host(_)), _) if has_no_names => {
                self.world.report.tally.note("a mirror waits for its name service");
            }
            (Err(failure), _) => {
                return Err(format!("the pass of the mirror fails: {failure}").into());
            }
            (Ok(_), _) => return self.judge(host, &entries).map(|()| true),
        }
        Ok(false)
    }

    /// Compares the mirror with an export of its tree. One that succeeds must be right, also without a name service.
    fn judge(&mut self, host: &MirrorHost, entries: &WantedTree) -> Result<(), Ended> {
        let mut export = self.export_to(host, entries);
        if matches!(export, Ok(Err(WriteError::Account(_)))) {
            host.names.set_health(ServiceHealth::Up);
            export = self.export_to(host, entries);
        }
        export?.map_err(|error| format!("the export fails: {error:?}"))?;
        let [mirror, export] = ["mirror", "export"].map(|top| host.shown(top));
        if let Some(path) =
            mirror.keys().chain(export.keys()).find(|it| mirror.get(*it) != export.get(*it))
        {
            return Err(format!(
                "{path} is {:?} on the mirror, and {:?} in the export",
                mirror.get(path),
                export.get(path)
            )
            .into());
        }
        for (path, entry) in entries
            .iter()
            .filter(|(path, it)| !path.is_root() && it.attributes.mtime != Time::default())
        {
            if host.fs.stat(&format!("mirror/{path}")).map(|it| it.mtime)
                != Ok(entry.attributes.mtime)
            {
                return Err(format!("{path} has another time on the mirror").into());
            }
        }
        if !host.has_excuse && host.fs.stat("state/aside").is_ok() {
            return Err(format!(
                "the mirror has set its own files aside: {:?}",
                host.shown("state/aside")
            )
            .into());
        }
        self.world.report.tally.note("judged: a mirror against an export");
        Ok(())
    }

    fn export_to(
        &mut self,
        host: &MirrorHost,
        entries: &WantedTree,
    ) -> Result<Result<(), WriteError>, Ended> {
        let above = host.fs.folder(".").map_err(|it| it.to_string())?;
        // There is none the first time.
        let _ = USER.remove_tree(above.root(), &Name::made("export".to_owned()));
        host.fs.make_dir("export").map_err(|it| it.to_string())?;
        let mut walk = Vec::new();
        for (path, entry) in entries {
            walk.push((path, entry, self.bytes_of(entry)?));
        }
        walk.sort_by(|(one, ..), (other, ..)| one.names().cmp(other.names()));
        let mut accounts = host.accounts();
        accounts.keep(host.kept_numbers()?);
        let write = || {
            let mut writer = TreeWriter::new(host.fs.folder("export")?, accounts, USER)?;
            for (path, entry, bytes) in walk {
                writer.begin(path, &entry.body, &entry.attributes)?;
                writer.write(&bytes).and_then(|()| writer.end())?;
            }
            writer.finish()
        };
        Ok(write())
    }

    fn bytes_of(&mut self, entry: &WantedEntry) -> Result<Vec<u8>, Ended> {
        if let Body::File { content, size } = entry.body {
            self.content(content, size)
        } else {
            Ok(Vec::new())
        }
    }
}

/// The contents of one tree, from the daemon of a session.
struct SessionFeed<'a, 'b> {
    session: &'a mut Session<'b>,
    entries: &'a WantedTree,
    ended: Option<Ended>,
}

impl SessionFeed<'_, '_> {
    fn bytes(&mut self, path: &RelPath) -> Result<Vec<u8>, CopyFailure> {
        self.session.bytes_of(&self.entries[path]).map_err(|ended| {
            self.ended = Some(ended);
            CopyFailure::Node("no answer".to_owned())
        })
    }
}

impl Feed for SessionFeed<'_, '_> {
    fn strict(&mut self, paths: &[RelPath]) -> Result<Vec<bool>, CopyFailure> {
        Ok(vec![false; paths.len()])
    }

    fn chunks(&mut self, path: &RelPath) -> Result<Vec<Chunk>, CopyFailure> {
        let bytes = self.bytes(path)?;
        let (chunks, _) = list_chunks(bytes.as_slice(), u64::try_from(bytes.len()).unwrap_or(0))?;
        Ok(chunks.iter().map(|it| Chunk { len: it.len, id: it.id }).collect())
    }

    fn read(&mut self, parts: &[FilePart]) -> Result<Vec<Vec<u8>>, CopyFailure> {
        let part = |part: &FilePart| {
            let [offset, len] =
                [part.offset, part.len.into()].map(|it| usize::try_from(it).unwrap_or(0));
            Ok(self.bytes(&part.path)?[offset..offset + len].to_vec())
        };
        parts.iter().map(part).collect()
    }
}
