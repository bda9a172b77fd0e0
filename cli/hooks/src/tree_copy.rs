//! Makes the copy of `--copy-to` for one index, by the pass that keeps a mirror.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;

use pickbox_admin::Code;
use pickbox_admin::files::client::{FileError, NoPast};
use pickbox_admin::mirror::{FeedRefusal, OrderedChange};
use pickbox_admin::node::Freshness;
use pickbox_admin::status::Role;
use pickbox_base::exit::CliError;
use pickbox_checkout::{
    AccountNumbers, CopyFailure, GrowingFile, HostRights, HostUser, KeptDirectory, ListedPart,
    OtherFiles, Supplier, TreePosition, WantedEntry, WantedFile, WantedTree, copy,
};
use pickbox_client::local_copy::LocalCopies;
use pickbox_client::{NodeClient, Session, failed};
use pickbox_fs::{Accounts, File};
use pickbox_raft_core::ids::{ClusterId, Index};
use pickbox_restore::ChangeReader;
use pickbox_restore::part::Part;
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, ChangeQuery, ChangeScope, Depth};
use pickbox_types::record::{Attributes, Body};

use crate::hook::Hook;
use crate::live_link::{LiveLink, TreeName};
use crate::route::Route;

/// The mode of a copy's top if the cluster has none for it.
const PUBLIC: u16 = 0o755;

/// A complete copy.
#[derive(Debug)]
pub(super) struct MadeCopy {
    pub(super) name: TreeName,
    /// The name of its only file, if the hook follows a file.
    pub(super) file: Option<OsString>,
    /// The accounts that it needs and this host lacks.
    pub(super) gaps: Option<String>,
    pub(super) accounts: AccountNumbers,
}

pub(super) fn make_copy(hook: &Hook, live: &LiveLink, index: u64) -> Result<MadeCopy, CliError> {
    let session = Session::at(hook.target.clone());
    let mut source = CopySource::open(hook, &session, Index::new(index))?;
    let is_first = live.active().is_none() && !live.has_spare();
    let gaps = source.update_spare(&session, live)?;
    let accounts = source.accounts.clone();
    let name = live.take_spare(source.index.get())?;
    // With this, the next run writes only what has changed. If it fails, that run makes its own.
    if is_first && source.update_spare(&session, live).is_err() {
        live.drop_spare()?;
    }
    Ok(MadeCopy { name, file: source.file, gaps, accounts })
}

/// The tree of a hook at one index, and its contents.
struct CopySource<'a> {
    hook: &'a Hook,
    node: NodeClient,
    index: Index,
    /// The directory of the folder that is the top of the copy.
    top: RelPath,
    entries: WantedTree,
    file: Option<OsString>,
    /// The file of the folder that is the only one of the copy.
    only: Option<RelPath>,
    folder: Option<LocalCopies>,
    /// Why the daemon has not sent a content.
    error: Option<CliError>,
    /// The numbers with which the latest copy was written.
    accounts: AccountNumbers,
}

impl<'a> CopySource<'a> {
    fn open(hook: &'a Hook, session: &Session, index: Index) -> Result<Self, CliError> {
        let (mut node, written) = (session.client()?, hook.job.path.clone().unwrap_or_default());
        let moment =
            node.ask(|client| match client.moment(&At::Index(index), Freshness::Local) {
                // Until its upgrade is finished, a cluster knows only the present.
                Err(error) if NoPast::of(error.code()) == Some(NoPast::NotRecorded) => {
                    client.moment(&At::Now, Freshness::Local)
                }
                other => other,
            })?;
        let route = Route::of((&written, hook.folder.as_deref()), |path| {
            let body = node.ask(|client| client.entry_at(path, moment.index))?.map(|it| it.body);
            Ok::<_, CliError>(if let Some(Body::Symlink { target }) = body {
                Some(target)
            } else {
                None
            })
        })?;
        let unchanged =
            |why| CliError::Cluster(format!("{written} {why}, so the link was not changed"));
        let top = route
            .target()
            .ok_or_else(|| unchanged("is behind a symlink that leads out of the folder"))?
            .clone();
        let mut entries = WantedTree::new();
        Part::whole(&top).walk(moment.index).visit(
            &mut node.past(Freshness::Local),
            |path, entry| {
                let entry = WantedEntry { body: entry.body, attributes: entry.attributes };
                entries.extend(path.rebased(&top, &RelPath::root()).map(|path| (path, entry)));
            },
        )?;
        let (root, mut file, mut only) = (RelPath::root(), None, None);
        if let Some(entry) = entries.get(&root).filter(|it| it.body != Body::Directory).cloned() {
            let name = written.names().next_back().ok_or_else(|| unchanged("is no directory"))?;
            (file, only) = (Some(OsStr::from_bytes(name.as_bytes()).to_owned()), Some(top.clone()));
            entries = WantedTree::from([(root.join(&name), entry)]);
        } else if entries.is_empty() && !top.is_root() {
            return Err(unchanged("does not exist in the folder"));
        }
        let folder =
            session.folder().filter(|_| session.is_local()).as_deref().and_then(LocalCopies::open);
        Ok(Self {
            hook,
            node,
            index: moment.index,
            top,
            entries,
            file,
            only,
            folder,
            error: None,
            accounts: AccountNumbers::default(),
        })
    }

    /// Makes the spare copy equal to the tree. Returns the accounts that it lacks.
    fn update_spare(
        &mut self,
        session: &Session,
        live: &LiveLink,
    ) -> Result<Option<String>, CliError> {
        let was_there = live.has_spare();
        let mut result = self.pass(session, live)?;
        // A service may still use a part of a former copy, such as a database.
        if was_there && matches!(result, Err(CopyFailure::Host(_))) {
            live.drop_spare()?;
            result = self.pass(session, live)?;
        }
        result.map_err(|failure| match (self.error.take(), &failure) {
            (Some(error), _) => error,
            (None, CopyFailure::Lacks(_)) => {
                CliError::Refused { code: Code::Gone, text: failure.to_string() }
            }
            (None, _) => CliError::Cluster(format!("Cannot write the copy: {failure}")),
        })
    }

    fn pass(
        &mut self,
        session: &Session,
        live: &LiveLink,
    ) -> Result<Result<Option<String>, CopyFailure>, CliError> {
        let (status, [folder, state]) = (session.status()?, live.open_spare()?);
        let rights = HostRights::new(
            Accounts::of_host(status.account_mapping()),
            HostUser::of_process(),
            true,
        );
        let mut directory = match KeptDirectory::open(folder, state, rights, OtherFiles::Delete) {
            Ok(directory) => directory,
            Err(failure) => return Ok(Err(failure)),
        };
        let since = directory
            .position()
            .map(|it| it.index)
            .filter(|since| *since < self.index && status.role != Role::Mirror);
        let changes = since.map_or_default(|since| self.changes(since));
        let position = TreePosition { cluster: ClusterId::default(), epoch: 0, index: self.index };
        let (root, mut entries) = (RelPath::root(), self.entries.clone());
        let model = self
            .hook
            .folder
            .as_deref()
            .filter(|_| self.top.is_root())
            .and_then(|it| fs::metadata(it).ok());
        let mode =
            model.as_ref().and_then(|it| u16::try_from(it.mode() & 0o3777).ok()).unwrap_or(PUBLIC);
        let attributes = Attributes { mode, ..Attributes::default() };
        entries.entry(root.clone()).or_insert(WantedEntry { body: Body::Directory, attributes });
        directory.want(
            position,
            vec![ListedPart { path: root, depth: Depth::All, entries }],
            &changes,
        );
        let passed = directory.pass(self).map(|_| directory.rights().gaps());
        self.accounts = directory.rights().numbers();
        // The log has no owner for the top of the folder.
        if let Some(model) = model.filter(|_| passed.is_ok()) {
            live.give_spare_to(model.uid(), model.gid())?;
        }
        Ok(passed)
    }

    /// The changes since the tree that the spare copy has. Without them, a renamed directory is moved file by file.
    fn changes(&mut self, since: Index) -> Vec<OrderedChange> {
        let query = ChangeQuery {
            path: self.top.clone(),
            since: Some(since),
            until: Some(self.index),
            ..ChangeQuery::default()
        };
        let (mut reader, mut all) = (ChangeReader::new(query, ChangeScope::Files), Vec::new());
        while let Ok(Some(noted)) = reader.read(&mut self.node.past(Freshness::Local)) {
            let changes = OrderedChange::within(&self.top, &noted.change).into_iter();
            // Nobody reads the copy yet, so only renames within it matter.
            all.extend(
                changes.filter(|it| {
                    matches!(it, OrderedChange::Move { from: Some(_), to: Some(_), .. })
                }),
            );
        }
        all
    }

    fn path_in_folder(&self, path: &RelPath) -> RelPath {
        self.only.clone().unwrap_or_else(|| self.top.clone().join_all(path.names()))
    }

    fn fetch(
        &mut self,
        WantedFile { size, content, .. }: WantedFile<'_>,
        out: &mut dyn std::io::Write,
    ) -> Result<(), CopyFailure> {
        self.node.client.content(size, content, out).map_err(|error| match error {
            FileError::Local(error) => error.into(),
            error if error.has(Code::Gone) => CopyFailure::Refused(FeedRefusal::Unavailable),
            error => {
                CopyFailure::Node(self.error.insert(failed(&self.node.target, error)).to_string())
            }
        })
    }
}

impl Supplier for CopySource<'_> {
    /// Nobody reads the copy before it is complete.
    fn strict(&mut self, paths: &[RelPath]) -> Result<Vec<bool>, CopyFailure> {
        Ok(vec![false; paths.len()])
    }

    fn write(
        &mut self,
        wanted: WantedFile<'_>,
        _: Option<&File>,
        to: &File,
    ) -> Result<bool, CopyFailure> {
        let path = self.path_in_folder(wanted.path);
        if self
            .folder
            .as_mut()
            .and_then(|it| it.file(&path))
            .is_some_and(|from| copy(&from, to, wanted))
        {
            return Ok(true);
        }
        let mut growing = GrowingFile::after(to, 0, wanted.content)?;
        self.fetch(wanted, &mut growing)?;
        Ok(growing.is(wanted.content)?)
    }

    fn read_small(&mut self, files: &[WantedFile<'_>]) -> Result<Vec<Vec<u8>>, CopyFailure> {
        let mut read = |wanted: &WantedFile<'_>| {
            let path = self.path_in_folder(wanted.path);
            if let Some(bytes) =
                self.folder.as_mut().and_then(|it| it.read(&path, wanted.size, wanted.content))
            {
                return Ok(bytes);
            }
            let mut bytes = Vec::new();
            self.fetch(*wanted, &mut bytes).map(|()| bytes)
        };
        files.iter().map(&mut read).collect()
    }
}
