//! Finds the replicated folders of this host, by a path in them or by their name.
//!
//! An installed folder is known from its settings. Any other is recognised by the state directory beside it or
//! by the mark on it. Other users can create both, so they count only if root, this user, or the owner of the
//! directory did.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_admin::advice::FolderId;
use pickbox_admin::client::{Address, Target};
use pickbox_admin::node::Scope;
use pickbox_admin::{Code, StatusReport, fits_socket};
use pickbox_base::exit::CliError;
use pickbox_base::installed;
use pickbox_base::installed::mark::{has_id, mark_of};
use pickbox_base::installed::mirrors::InstalledMirror;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::settings::options::default_state_dir;
use pickbox_fs::bind_sources;
use pickbox_raft::credentials::{self, Uid};
use pickbox_raft_core::ids::Index;
use pickbox_support::terminal::shell_path;
use pickbox_types::name::RelPath;

use crate::ask::{self, is_person};
use crate::path_word::{physical, shown};
use crate::running;

/// How long a daemon that may be the wanted one has for its answer.
const PROBE: Duration = Duration::from_secs(5);

/// A replicated folder on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LocalFolder {
    /// Its path, without symlinks.
    pub(super) path: PathBuf,
    /// The admin address of its node.
    pub(super) address: Address,
}

/// The folders of this host.
pub(super) struct Folders {
    installed: Vec<InstalledNode>,
    mirrors: Vec<InstalledMirror>,
}

impl Folders {
    pub(super) fn of_this_host() -> Self {
        Self { installed: installed::installed_nodes(), mirrors: installed::installed_mirrors() }
    }

    /// The folders and mirrors that `pickbox setup` has made.
    fn set_up(&self) -> impl Iterator<Item = LocalFolder> {
        let mirrors = self.mirrors.iter().map(LocalFolder::from);
        self.installed.iter().map(LocalFolder::from).chain(mirrors)
    }

    /// The folders that `pickbox setup` has made, without mirrors.
    pub(super) fn installed(&self) -> impl Iterator<Item = LocalFolder> {
        self.installed.iter().map(LocalFolder::from)
    }

    /// The mirror of a host that has nothing else.
    pub(super) fn only_mirror(&self) -> Option<LocalFolder> {
        let ([], [mirror]) = (self.installed.as_slice(), self.mirrors.as_slice()) else {
            return None;
        };
        Some(mirror.into())
    }

    /// The installed folders that `pickbox setup --undo` has not stopped.
    fn in_use(&self) -> impl Iterator<Item = LocalFolder> {
        self.installed.iter().filter(|node| !node.is_undone()).map(LocalFolder::from)
    }

    /// Whether a folder or mirror is set up besides the one at this address.
    pub(super) fn has_another(&self, address: &Address) -> bool {
        self.in_use().any(|folder| folder.address != *address)
            || self.mirrors.iter().any(|mirror| !mirror.is_undone())
    }

    /// Whether a daemon should run at this address. Only the settings of a host can rule that out.
    pub(super) fn expects_daemon_at(&self, address: &Address) -> bool {
        self.installed.is_empty() || self.in_use().any(|folder| folder.address == *address)
    }

    /// The folders other than the one at this address, without mirrors. A daemon that was started by hand counts only if
    /// it adds a cluster: the nodes of a test cluster all have the same folder.
    pub(super) fn besides(&self, default: &Address) -> Vec<LocalFolder> {
        let mut all: Vec<_> = self.in_use().collect();
        let mut by_hand = running::daemons();
        by_hand.retain(|address, _| {
            all.iter().all(|it| it.address != Address::Tcp(*address))
                && credentials::listener_at(*address).is_some_and(is_common)
        });
        let mut by_hand: Vec<_> =
            by_hand.into_iter().map(|(at, top)| (Address::Tcp(at), top)).collect();
        let default_top = by_hand.extract_if(.., |it| it.0 == *default).find_map(|it| it.1);
        if !by_hand.is_empty() {
            let mut clusters: BTreeSet<_> =
                all.iter().filter_map(|it| Some(mark_of(&it.path)?.0)).collect();
            clusters.extend(
                identify(default.clone(), default_top.as_deref()).map(|(cluster, _)| cluster),
            );
            for (cluster, folder) in
                by_hand.into_iter().filter_map(|(at, top)| identify(at, top.as_deref()))
            {
                if clusters.insert(cluster) {
                    all.extend(folder);
                }
            }
        }
        all.retain(|folder| folder.address != *default);
        all
    }

    /// The folder that contains this place, which is an absolute path.
    ///
    /// # Errors
    /// If it is in a folder whose daemon is not running: another folder must not be used in its place.
    pub(super) fn containing(&self, place: &Path) -> Result<Option<LocalFolder>, CliError> {
        if let Some(folder) = self.set_up().find(|folder| place.starts_with(&folder.path)) {
            return Ok(Some(folder));
        }
        // From the top down: whatever looks like a folder inside of one is only its content.
        let above: Vec<&Path> = place.ancestors().collect();
        above.into_iter().rev().find_map(|top| recognise(top).transpose()).transpose()
    }

    /// The path in a folder of a directory that is bind-mounted from there. Any other directory stays as it is.
    pub(super) fn unmounted(&self, directory: PathBuf) -> PathBuf {
        let is_in_folder = |place: &PathBuf| !matches!(self.containing(place), Ok(None));
        match bind_sources(&directory).into_iter().find(is_in_folder) {
            Some(source) if !is_in_folder(&directory) => source,
            _ => directory,
        }
    }

    /// The folder of the daemon at this address, which shows it only to users who may read.
    pub(super) fn served_at(&self, address: &Address) -> Option<PathBuf> {
        let Address::Tcp(address) = address else { return None };
        let installed = self.installed.iter().find(|node| node.admin == *address);
        let folder = installed.map(|node| node.folder.clone());
        folder.or_else(|| running::daemons().remove(address)?).map(|folder| physical(&folder))
    }

    /// The address of the only daemon besides `other` at which this user may flush and wait, if there is one.
    ///
    /// # Errors
    /// If there may be several. A daemon that does not answer may be one of them.
    pub(super) fn only_writable(&self, other: &Address) -> Result<Option<Address>, CliError> {
        let mut all: Vec<SocketAddr> =
            self.installed.iter().filter(|node| !node.is_undone()).map(|node| node.admin).collect();
        all.extend(daemons(is_common).into_iter().map(|(address, _)| address));
        all.sort_unstable();
        all.dedup();
        let (mut possible, mut is_allowed) = (Vec::new(), false);
        for address in all.into_iter().filter(|address| Address::Tcp(*address) != *other) {
            match try_wait(address) {
                Err(CliError::Refused { code: Code::Denied, .. }) => continue,
                Err(CliError::Unreachable { .. }) => {}
                _ => is_allowed = true,
            }
            possible.push(Address::Tcp(address));
        }
        if !is_allowed || possible.len() == 1 {
            return Ok(possible.pop().filter(|_| is_allowed));
        }
        let flag = |address: &Address| match self.served_at(address) {
            Some(folder) => format!("--folder {}", shell_path(&folder)),
            None => format!("--addr {address}"),
        };
        let flags: Vec<String> = possible.iter().map(flag).collect();
        Err(CliError::Usage(format!(
            "This host has several folders in which you may have written. Pass {}.",
            flags.join(" or ")
        )))
    }

    /// Whether every command on this host reaches this address, wherever it is run.
    pub(super) fn has_only(&self, address: &Address) -> bool {
        let is_default = *address == Address::Tcp(ask::default_address());
        (is_default || self.only_mirror().is_some())
            && self.set_up().all(|folder| folder.address == *address)
            && running::daemons().into_keys().all(|other| Address::Tcp(other) == *address)
    }

    /// The folders with this id. Without a node in it, that is the first of its cluster, and members come before mirrors.
    ///
    /// # Errors
    /// If this host has the folder under another node's name: the command is meant for another host.
    fn with_id(&self, id: FolderId<'_>) -> Result<Vec<LocalFolder>, CliError> {
        let installed = self.installed.iter().map(LocalFolder::from);
        let all =
            installed.chain(started_by_hand()).chain(self.mirrors.iter().map(LocalFolder::from));
        let (mut stopped, mut other) = (Vec::new(), None);
        for folder in all {
            let target = Target { address: folder.address.clone(), token: None };
            match ask::with_client(target, |client| client.status(PROBE)) {
                Ok(report) if !id.is_of(&report.cluster_id) => {}
                Ok(report) if id.node.is_none_or(|it| it == report.node_id) => {
                    return Ok(vec![folder]);
                }
                Ok(report) => other = Some(report.node_id),
                Err(_) if has_id(&folder.path, id) => stopped.push(folder),
                Err(_) => {}
            }
        }
        match (id.node, other) {
            (Some(node), Some(other)) if stopped.is_empty() => Err(CliError::Usage(format!(
                "'{id}' is the folder of {node}, but this host has that of {other}. Run this command on {node}."
            ))),
            _ => Ok(stopped),
        }
    }

    /// The folder that `--folder` names.
    pub(super) fn named(&self, name: &str, directory: &Path) -> Result<LocalFolder, CliError> {
        let installed = self.installed.iter().filter(|node| node.is_called(name));
        let mut found: Vec<LocalFolder> = installed.map(LocalFolder::from).collect();
        found.extend(self.mirrors.iter().filter(|it| it.name == name).map(LocalFolder::from));
        let is_path = name.contains('/') || [".", ".."].contains(&name);
        if found.is_empty() && is_path {
            found.extend(self.containing(&physical(&directory.join(name)))?);
        } else if found.is_empty() {
            found.extend(started_by_hand().into_iter().filter(|it| it.path.ends_with(name)));
        }
        if found.is_empty()
            && let Some(id) = FolderId::parse(name)
        {
            found = self.with_id(id)?;
        }
        match found.as_slice() {
            [one] => Ok(one.clone()),
            [] => {
                let mut all: Vec<_> = self.set_up().collect();
                all.extend(started_by_hand());
                let known = match listed(&all).as_str() {
                    "" => "This user can see none: `pickbox setup` creates one".to_owned(),
                    list => format!("It has {list}"),
                };
                Err(CliError::Usage(format!(
                    "This host has no replicated folder '{name}'. {known}."
                )))
            }
            several => Err(CliError::Usage(format!(
                "Several folders are called '{name}': {}. Pass the path to --folder.",
                listed(several)
            ))),
        }
    }
}

impl From<&InstalledNode> for LocalFolder {
    fn from(node: &InstalledNode) -> Self {
        Self { path: physical(&node.folder), address: Address::Tcp(node.admin) }
    }
}

impl From<&InstalledMirror> for LocalFolder {
    fn from(mirror: &InstalledMirror) -> Self {
        Self { path: mirror.folder.clone(), address: Address::Unix(mirror.socket()) }
    }
}

fn listed(folders: &[LocalFolder]) -> String {
    let mut paths: Vec<String> = folders.iter().map(|folder| shown(&folder.path)).collect();
    paths.sort();
    paths.dedup();
    paths.join(", ")
}

/// The top of the replicated folder or mirror that this absolute path lies below, if that one is set up or running.
#[must_use]
pub fn folder_around(place: &Path) -> Option<PathBuf> {
    Some(Folders::of_this_host().containing(place.parent()?).ok()??.path)
}

/// The daemon of the folder or mirror that has this absolute path, if that one is set up or running.
#[must_use]
pub fn daemon_of(place: &Path) -> Option<Address> {
    Some(Folders::of_this_host().containing(place).ok()??.address)
}

/// The daemons that run on this host and name their folders to this user.
#[must_use]
pub fn running_daemons() -> Vec<Address> {
    started_by_hand().into_iter().map(|folder| folder.address).collect()
}

/// The folder whose top is this directory, if it is one.
fn recognise(top: &Path) -> Result<Option<LocalFolder>, CliError> {
    let Some(owner) = owner_of(top) else { return Ok(None) };
    let is_trusted = |uid: Uid| uid == owner || credentials::is_self_or_root(uid);
    let state = default_state_dir(top).ok().filter(|state| owner_of(state).is_some_and(is_trusted));
    let (cluster, node) = mark_of(top).unzip();
    if state.is_none() && cluster.is_none() {
        return Ok(None);
    }
    let folder = |address| Ok(Some(LocalFolder { path: top.to_owned(), address }));
    let socket = state.as_ref().map(|state| state.join("admin.sock"));
    if let Some(socket) = socket.filter(|socket| fits_socket(socket) && socket.exists()) {
        return folder(Address::Unix(socket));
    }
    let daemons = daemons(|uid| is_trusted(uid) || !is_person(uid));
    if let Some((address, _)) = daemons.iter().find(|it| folder_of(&it.1).as_deref() == Some(top)) {
        return folder(Address::Tcp(*address));
    }
    let mut of_cluster = daemons.iter().filter(|it| Some(&it.1.cluster_id) == cluster.as_ref());
    // A daemon names its folder only to users who may read, and only since 0.2.0.
    let is_marked = |report: &StatusReport| report.data_dir.is_none() && has_number(report, node);
    if let Some((address, _)) = of_cluster.clone().find(|it| is_marked(&it.1)) {
        return folder(Address::Tcp(*address));
    }
    // `cp -a` copies the mark, but a copy of a folder is an ordinary directory.
    if state.is_none() && of_cluster.next().is_some() {
        return Ok(None);
    }
    Err(CliError::NotServed(shown(top)))
}

/// The cluster of a daemon, and its folder if this user may know that. The mark on its `top` saves asking it.
fn identify(address: Address, top: Option<&Path>) -> Option<(String, Option<LocalFolder>)> {
    let top = top.map(physical);
    let (cluster, top) = if let Some((cluster, _)) = top.as_deref().and_then(mark_of) {
        (cluster, top)
    } else {
        let target = Target { address: address.clone(), token: None };
        let report = ask::with_client(target, |client| client.status(PROBE)).ok()?;
        let top = folder_of(&report).or(top);
        (report.cluster_id, top)
    };
    Some((cluster, top.map(|path| LocalFolder { path, address })))
}

/// Asks for a wait that is over at once. It is denied unless this user may read the folder, or write somewhere in it.
pub(super) fn try_wait(target: impl Into<Target>) -> Result<Index, CliError> {
    ask::with_client(target, |it| {
        it.wait(Some(Index::ZERO), Scope::Here, &RelPath::root(), Duration::from_secs(1))
    })
}

fn owner_of(directory: &Path) -> Option<Uid> {
    let found = fs::symlink_metadata(directory).ok().filter(fs::Metadata::is_dir)?;
    Some(Uid::from_raw(found.uid()))
}

/// Whether the node of this report may be the member with this number. A host can have several of one cluster.
fn has_number(report: &StatusReport, number: Option<u64>) -> bool {
    let mut own = report.members.iter().filter(|it| it.node_id == report.node_id).peekable();
    own.peek().is_none() || own.any(|member| Some(member.number) == number)
}

/// Whether a daemon of this user serves the whole host, or the user of this program.
fn is_common(uid: Uid) -> bool {
    credentials::is_self_or_root(uid) || !is_person(uid)
}

/// The folders of the running daemons, as far as they name them to this user.
fn started_by_hand() -> Vec<LocalFolder> {
    let daemons = daemons(is_common);
    let folder = |(address, report): (SocketAddr, StatusReport)| {
        Some(LocalFolder { path: folder_of(&report)?, address: Address::Tcp(address) })
    };
    daemons.into_iter().filter_map(folder).collect()
}

/// The running daemons of trusted users, each with its status.
fn daemons(is_trusted: impl Fn(Uid) -> bool) -> Vec<(SocketAddr, StatusReport)> {
    let running = running::daemons();
    let mut addresses: Vec<SocketAddr> = running.keys().copied().collect();
    let default = ask::default_address();
    if !addresses.contains(&default) {
        addresses.insert(0, default);
    }
    addresses.retain(|address| credentials::listener_at(*address).is_none_or(&is_trusted));
    let with_status = |address: SocketAddr| {
        let mut report = ask::with_client(address, |client| client.status(PROBE)).ok()?;
        let started_with = || running.get(&address)?.as_ref()?.to_str().map(str::to_owned);
        report.data_dir = report.data_dir.or_else(started_with);
        Some((address, report))
    };
    addresses.into_iter().filter_map(with_status).collect()
}

fn folder_of(report: &StatusReport) -> Option<PathBuf> {
    report.data_dir.as_deref().map(|folder| physical(Path::new(folder)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    /// A folder with a state directory beside it, and the socket in that.
    fn served(top: &Path) -> (UnixListener, LocalFolder) {
        let socket = default_state_dir(top).unwrap().join("admin.sock");
        fs::create_dir_all(top).unwrap();
        fs::create_dir_all(socket.parent().unwrap()).unwrap();
        let listener = UnixListener::bind(&socket).unwrap();
        (listener, LocalFolder { path: top.to_owned(), address: Address::Unix(socket) })
    }

    #[test]
    fn the_outermost_folder_contains_a_path() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        let (_www, www) = served(&root.join("www"));
        let _content = served(&root.join("www/blog"));
        let folders = Folders { installed: Vec::new(), mirrors: Vec::new() };
        for place in ["www", "www/blog/deleted/file"] {
            assert_eq!(folders.containing(&root.join(place)).unwrap().as_ref(), Some(&www));
        }
        assert_eq!(folders.containing(&root.join("www2/file")).unwrap(), None);
        assert_eq!(folders.named("../www", &root.join("www")).unwrap(), www);
    }
}
