//! The mirror's state directory: its lock, its key, and what it knows about its cluster.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use pickbox_admin::advice::Adviser;
use pickbox_admin::mirror::Hello;
use pickbox_base::exit::CliError;
use pickbox_base::files::{self, PRIVATE_FILE};
use pickbox_base::settings::secret_file::{self, from_stdin};
use pickbox_fs::Folder;
use pickbox_raft::guest::GuestKey;
use pickbox_raft::token::Token;
use pickbox_support::terminal::shell_path;
use pickbox_types::hook_status::HookStatus;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

const CLUSTER: &str = "mirror.json";
const HOOKS: &str = "hook-reports.json";
const KEY_DIRECTORY: &str = "key";
/// A file that only the state of a member has.
const MEMBER_IDENTITY: &str = "identity";
/// The mode of a directory that the mirror creates, until the cluster has one for it.
const PUBLIC: u32 = 0o755;

/// What a mirror remembers of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownCluster {
    /// The latest answer of a node. `None` while the key is not enrolled.
    pub(super) hello: Option<Hello>,
    /// The public key of the last token that the mirror had while it was enrolled. That token never enrols it again, so
    /// a revocation holds even if the token has uses left.
    pub(super) spent_token: Option<[u8; 32]>,
    /// Whether the latest node that said so maps owners by number.
    #[serde(default)]
    pub(super) owners_by_number: bool,
    /// The path of the mirror's directory without symlinks, at its latest start.
    #[serde(default)]
    pub(super) place: Option<String>,
}

/// The state directory, locked until this is dropped.
#[derive(Debug)]
pub(super) struct MirrorStateDirectory {
    path: PathBuf,
    _lock: File,
}

impl MirrorStateDirectory {
    pub(super) fn lock(path: &Path) -> Result<Self, CliError> {
        let shown = shell_path(path);
        let failed = || CliError::local(format!("Cannot use the state directory {shown}"));
        if path.join(MEMBER_IDENTITY).exists() {
            return Err(CliError::Usage(format!(
                "{shown} is the state of a member of a cluster, not of a mirror. Choose another directory for the \
                 mirror, or remove the member first and delete its state."
            )));
        }
        path.parent().map_or(Ok(()), create_public).map_err(failed())?;
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed())?;
        let lock = File::open(path).map_err(failed())?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(CliError::Cluster(format!(
                "Another mirror is running with the state directory {shown}. Stop it first."
            ))),
            Err(TryLockError::Error(error)) => Err(failed()(error)),
        }
    }

    pub(super) fn key(&self) -> Result<GuestKey, CliError> {
        GuestKey::load_or_create(&self.path.join(KEY_DIRECTORY))
            .map_err(CliError::local("Cannot use the mirror's key"))
    }

    /// Replaces a revoked key: a copy of it must not give access again.
    pub(super) fn new_key(&self) -> Result<GuestKey, CliError> {
        fs::remove_dir_all(self.path.join(KEY_DIRECTORY))
            .map_err(CliError::local("Cannot remove the revoked key"))?;
        self.key()
    }

    pub(super) fn store(&self, known: &KnownCluster) -> io::Result<()> {
        files::replace(&self.path.join(CLUSTER), &serde_json::to_vec(known)?, PRIVATE_FILE)
    }
}

/// Reads what the mirror with this state directory knows.
pub(super) fn load(state: &Path) -> Result<KnownCluster, CliError> {
    let path = state.join(CLUSTER);
    let shown = shell_path(&path);
    match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(KnownCluster::default()),
        Err(error) => Err(CliError::local(format!("Cannot read {shown}"))(error)),
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
            CliError::Usage(format!(
                "{shown} is damaged ({error}). Delete it, and start the mirror with a new token."
            ))
        }),
    }
}

/// Whether a mirror has enrolled with this state directory.
#[must_use]
pub fn is_of_mirror(state: &Path) -> bool {
    state.join(CLUSTER).exists()
}

/// The adviser for the mirror with this directory and state, without asking its process.
#[must_use]
pub fn mirror_adviser(folder: &Path, state: &Path) -> Adviser {
    let hello = load(state).ok().and_then(|known| known.hello);
    let cluster_id = hello.map_or_default(|it| it.cluster.to_string());
    Adviser { folder: Some(folder.to_owned()), cluster_id, ..Adviser::default() }
}

/// The name under which the mirror with this state directory has enrolled.
#[must_use]
pub fn enrolled_name(state: &Path) -> Option<String> {
    Some(load(state).ok()?.hello?.name)
}

/// Whether a mirror has ever started with this state directory.
pub(super) fn is_used(state: &Path) -> bool {
    state.join(KEY_DIRECTORY).exists()
}

/// Reads the stored reports of hooks. A damaged file must not keep the mirror from starting.
pub(super) fn load_hooks(state: &Path) -> Vec<HookStatus> {
    let read = fs::read(state.join(HOOKS)).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    read.unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            log::error!("event=hooks_damaged file={HOOKS} error=\"{error}\"");
        }
        Vec::new()
    })
}

pub(super) fn store_hooks(state: &Path, hooks: &[&HookStatus]) -> io::Result<()> {
    files::replace(&state.join(HOOKS), &serde_json::to_vec(hooks)?, PRIVATE_FILE)
}

/// Whether a directory is at this path, and no symlink to one.
pub(super) fn is_in_place(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.is_dir())
}

/// Reads the token. An enrolled mirror needs none, so its file may be gone.
pub(super) fn token(file: &Path, known: &KnownCluster) -> Result<Option<Token>, CliError> {
    let line = if file == Path::new("-") {
        from_stdin().map(secret_file::plain).map_err(|error| error.to_string())
    } else if known.hello.is_some() && !file.exists() {
        return Ok(None);
    } else {
        secret_file::read(file).map_err(|error| error.to_string())
    };
    let line = Zeroizing::new(line.map_err(CliError::Usage)?);
    str::from_utf8(&line).ok().and_then(Token::parse).map(Some).ok_or_else(|| {
        CliError::Usage(format!(
            "{} does not contain a complete token. Copy the whole line that `pickbox token create --mirror DIR` printed.",
            shell_path(file)
        ))
    })
}

/// An absolute path without symlinks, as far as it exists.
pub(super) fn resolved(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    match (fs::canonicalize(&path), path.parent().zip(path.file_name())) {
        (Err(error), Some((parent, name))) if error.kind() == ErrorKind::NotFound => {
            Ok(resolved(parent)?.join(name))
        }
        (real, _) => real,
    }
}

/// Opens a directory, and creates it if it is missing.
pub(super) fn open_directory(path: &Path) -> io::Result<Folder> {
    create_public(path)?;
    Folder::open(path).map_err(|error| error.errno().into())
}

/// Opens what is now at a path that had no symlinks. It follows none, or the mirror would empty the link's target.
pub(super) fn reopen_directory(path: &Path) -> io::Result<Folder> {
    let in_the_way = || io::Error::other("a symlink is in its place; remove the link");
    if resolved(path)? != path {
        return Err(in_the_way());
    }
    let folder = open_directory(path)?;
    // The link may have come after the check.
    let is_there = fs::symlink_metadata(path)?.ino() == folder.identity().ino;
    if is_there { Ok(folder) } else { Err(in_the_way()) }
}

/// Creates the missing directories of a path so that a web server can enter them, whatever the umask is.
fn create_public(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|path| !path.exists()).collect();
    missing.into_iter().rev().try_for_each(|path| match fs::create_dir(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        made => made.and_then(|()| fs::set_permissions(path, Permissions::from_mode(PUBLIC))),
    })
}
