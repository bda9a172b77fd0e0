//! Finds the replicated folders of this host, by a path in them or by their name.
//!
//! An installed folder is known from its settings. Any other is recognised by the state directory beside it or
//! by the mark on it. Other users can create both, so they count only if root, this user, or the owner of the
//! directory did.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_admin::client::Address;
use pickbox_admin::node::Scope;
use pickbox_admin::{Code, StatusReport, fits_socket};
use pickbox_host::exit::CliError;
use pickbox_host::installed;
use pickbox_host::installed::mirrors::InstalledMirror;
use pickbox_host::installed::nodes::InstalledNode;
use pickbox_host::settings::options::default_state_dir;
use pickbox_raft::credentials::{self, Uid};
use pickbox_raft::terminal::shell_path;
use pickbox_store::files::Index;
use pickbox_store::folder::bind_sources;
use pickbox_store::name::RelPath;

use crate::ask::{self, is_person};
use crate::path_word::{physical, shown};
use crate::running;

/// The extended attribute on the top of a folder: `pickbox 1 CLUSTER NODE` (docs/format.md).
const MARK: &str = "user.pickbox";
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

    /// The mirror of a host that has nothing else.
    pub(super) fn only_mirror(&self) -> Option<LocalFolder> {
        let ([], [mirror]) = (self.installed.as_slice(), self.mirrors.as_slice()) else {
            return None;
        };
        Some(mirror.into())
    }

    /// How many folders have settings on this host.
    pub(super) fn installed_count(&self) -> usize {
        self.installed.len()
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
        let mut all: Vec<SocketAddr> = self.installed.iter().map(|node| node.admin).collect();
        all.extend(daemons(is_common).into_iter().map(|(address, _)| address));
        all.sort_unstable();
        all.dedup();
        let (mut possible, mut is_allowed) = (Vec::new(), false);
        for address in all.into_iter().filter(|address| Address::Tcp(*address) != *other) {
            match ask::with_client(address, |it| {
                it.wait(Some(Index::ZERO), Scope::Here, &RelPath::root(), Duration::from_secs(1))
            }) {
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

fn owner_of(directory: &Path) -> Option<Uid> {
    let found = fs::symlink_metadata(directory).ok().filter(fs::Metadata::is_dir)?;
    Some(Uid::from_raw(found.uid()))
}

/// Whether the node of this report may be the member with this number. A host can have several of one cluster.
fn has_number(report: &StatusReport, number: Option<u64>) -> bool {
    let mut own = report.members.iter().filter(|it| it.node_id == report.node_id).peekable();
    own.peek().is_none() || own.any(|member| Some(member.number) == number)
}

/// The cluster and the number of the member that the mark on a directory names.
fn mark_of(top: &Path) -> Option<(String, u64)> {
    let mut mark = [0_u8; 256];
    let length = rustix::fs::lgetxattr(top, MARK, &mut mark).ok()?;
    let text = str::from_utf8(mark.get(..length)?).ok()?;
    let mut words = text.strip_prefix("pickbox 1 ")?.split(' ');
    Some((words.next()?.to_owned(), words.next()?.parse().ok()?))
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
