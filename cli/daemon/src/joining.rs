//! How a node joins: which cluster and which members it asks, and with which token and keys.

use std::path::Path;

use pickbox_base::exit::AnyError;
use pickbox_base::settings::config::holds_state;
use pickbox_base::settings::options::{DaemonOptions, StartMode};
use pickbox_base::settings::secret_file::{self, from_stdin};
use pickbox_fs::Folder;
use pickbox_raft::disk::Disk;
use pickbox_raft::join::Seed;
use pickbox_raft::keys::{KeyError, KeyRing};
use pickbox_raft::token::{Token, TokenKind};
use pickbox_raft_core::ids::ClusterId;
use pickbox_store::engine::{Fatal, FolderRule};
use pickbox_types::ignored::OWN;
use zeroize::Zeroizing;

/// The members that the command line names, and the join token.
pub(crate) fn seeds(options: &DaemonOptions) -> Result<(Vec<Seed>, Option<Token>), AnyError> {
    let token = token(options)?;
    Ok((seeds_with(options, token.as_ref()), token))
}

/// Reads the join token. Only a node that joins needs it, and its file may be gone afterwards.
pub(crate) fn token(options: &DaemonOptions) -> Result<Option<Token>, AnyError> {
    options.token_file.as_deref().map(read_token).transpose()
}

/// The members that the command line and this token name.
pub(crate) fn seeds_with(options: &DaemonOptions, token: Option<&Token>) -> Vec<Seed> {
    let StartMode::Join(address) = &options.start_mode else { return Vec::new() };
    let named = address.as_ref().map(|address| Seed { address: address.to_string(), key: None });
    let of_token = token.map(|token| {
        let (address, key) = (token.address.clone(), Some(token.key));
        Seed { address, key }
    });
    let mut seeds: Vec<Seed> = of_token.into_iter().chain(named).collect();
    // The address from the command line is asked first.
    seeds.reverse();
    if let [first, second] = &seeds[..]
        && first.address == second.address
    {
        seeds.remove(0);
    }
    seeds
}

/// The clusters that a node has to do with when it asks to join.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownClusters {
    /// The cluster of its join token.
    pub(crate) token: Option<ClusterId>,
    /// The cluster of its state.
    pub(crate) state: Option<ClusterId>,
    /// The cluster of its folder; see [`cluster_of_folder`].
    pub(crate) folder: Option<ClusterId>,
}

/// What keeps a node from joining the cluster that it asks for: it belongs to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClusterMismatch {
    /// By its state.
    State { former: ClusterId, wanted: ClusterId },
    /// By its folder.
    Folder { former: ClusterId, wanted: ClusterId },
}

/// The only cluster that may admit this node, or zeros for any.
///
/// The folder of another cluster is refused at the start (trap T20). So the node must not even ask to be admitted:
/// the cluster would keep a member that never runs. The state of another cluster is not set aside either, because its
/// quarantine may have the only copy of an edit.
///
/// # Errors
/// When the node belongs to another cluster.
pub(crate) fn cluster_to_join(
    options: &DaemonOptions,
    known: KnownClusters,
) -> Result<ClusterId, AnyError> {
    let (folder, state) = (options.data_dir.display(), options.state_dir.display());
    choose_cluster(known).map_err(|mismatch| {
        let text = match mismatch {
            ClusterMismatch::State { former, wanted } => format!(
                "the state at {state} belongs to cluster {former}, but the join token is for cluster \
                 {wanted}. Nothing was changed. To return to {former}, use a join token of that cluster. To \
                 join {wanted} with the files of this host, move {state} away, and also {folder}/{OWN} if \
                 it exists. Then start once with --accept-folder instead of --rejoin: the files are added \
                 to the cluster, and files that differ are kept as conflict copies"
            ),
            ClusterMismatch::Folder { former, wanted } => format!(
                "the folder {folder} belongs to cluster {former}, but this host is trying to join cluster \
                 {wanted}. Nothing was changed. To join with these files, start once with --accept-folder: \
                 they are added to the cluster, and files that differ are kept as conflict copies"
            ),
        };
        text.into()
    })
}

fn choose_cluster(known: KnownClusters) -> Result<ClusterId, ClusterMismatch> {
    let KnownClusters { token, state, folder } = known;
    let Some(wanted) = token.or(state).or(folder) else { return Ok(ClusterId::default()) };
    if let Some(former) = state.filter(|state| *state != wanted) {
        return Err(ClusterMismatch::State { former, wanted });
    }
    if let Some(former) = folder.filter(|folder| *folder != wanted) {
        return Err(ClusterMismatch::Folder { former, wanted });
    }
    Ok(wanted)
}

/// The cluster that the mark on the folder names. `None` without a mark, or if the operator accepts any folder.
///
/// # Errors
/// When the mark names no cluster: the node would not start with such a folder.
pub(crate) fn cluster_of_folder(
    options: &DaemonOptions,
    folder: &Folder,
) -> Result<Option<ClusterId>, AnyError> {
    let mark = mark_of(folder)?.filter(|_| options.folder_rule == FolderRule::Marked);
    let Some(mark) = mark else { return Ok(None) };
    let cluster = cluster_of_mark(&mark).ok_or_else(|| {
        format!(
            "the folder {} is refused: it is marked as belonging to another node ({}). Nothing was changed. \
             To join with these files, start once with --accept-folder",
            options.data_dir.display(),
            mark.escape_debug()
        )
    })?;
    Ok(Some(cluster))
}

/// The mark on a folder, if it has one.
///
/// # Errors
/// When the mark cannot be read.
pub fn mark_of(folder: &Folder) -> Result<Option<String>, Fatal> {
    folder.root().mark().map_err(|error| Fatal::MarkUnreadable(error.errno()))
}

/// Reads the cluster in the mark of a folder, `pickbox 1 CLUSTER NODE` (see docs/internals/format.md).
#[must_use]
pub fn cluster_of_mark(mark: &str) -> Option<ClusterId> {
    let (digits, _) = mark.strip_prefix("pickbox 1 ")?.split_once(' ')?;
    let cluster = ClusterId(u128::from_str_radix(digits, 16).ok()?.to_be_bytes());
    // Only the exact text counts, as at the start.
    (cluster.to_string() == digits).then_some(cluster)
}

/// Refuses the token of a witness before a node that would use it has made its directories. Standard input can be read
/// only once, so a token there is refused when it is needed.
pub(crate) fn refuse_witness_token(options: &DaemonOptions) -> Result<(), AnyError> {
    let is_needed = options.rejoin || !holds_state(&options.state_dir);
    let path = options.token_file.as_deref().filter(|path| is_needed && *path != Path::new("-"));
    match path {
        Some(path) if read_any_token(path).is_ok_and(|it| it.kind() == TokenKind::Witness) => {
            Err(of_witness(path))
        }
        _ => Ok(()),
    }
}

fn of_witness(path: &Path) -> AnyError {
    format!(
        "{} contains a token for a witness, which cannot get the folder. Pass it to `pickbox setup --witness \
         --token-file FILE`, or create a token without --witness",
        path.display()
    )
    .into()
}

/// Reads the token of a member.
fn read_token(path: &Path) -> Result<Token, AnyError> {
    let token = read_any_token(path)?;
    if token.kind() == TokenKind::Witness {
        return Err(of_witness(path));
    }
    if token.kind() == TokenKind::Mirror {
        let path = path.display();
        return Err(format!(
            "{path} contains a token for a mirror, which cannot join as a member. Pass it to `pickbox mirror DIR \
             --token-file FILE`, or create a token without --mirror"
        )
        .into());
    }
    Ok(token)
}

/// Reads the token of a member, a mirror or a witness; `-` is standard input.
///
/// # Errors
/// If it cannot be read, or is not a token.
pub fn read_any_token(path: &Path) -> Result<Token, AnyError> {
    let line = if path == Path::new("-") {
        secret_file::plain(from_stdin()?)
    } else {
        secret_file::read(path)?
    };
    let line = Zeroizing::new(line);
    str::from_utf8(&line).ok().and_then(Token::parse).ok_or_else(|| {
        format!(
            "{} does not contain a complete join token. Copy the whole line that `pickbox token create` \
             printed",
            path.display()
        )
        .into()
    })
}

/// The keys of this node. A node with state must have them already: with new ones no member would know it.
pub(crate) fn keys<D: Disk>(
    disk: &D,
    has_state: bool,
    is_rejoining: bool,
) -> Result<KeyRing, KeyError> {
    if has_state && !is_rejoining {
        return KeyRing::load(disk)?.ok_or(KeyError::Missing);
    }
    KeyRing::load_or_create(disk)
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use pickbox_raft::disk::sim::SimDisk;
    use pickbox_raft_core::ids::Fingerprint;

    use super::*;

    /// A token is read whole, from a file with or without a line end; what is none is said.
    #[test]
    fn a_token_is_read_from_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        let (key, cluster) = (Fingerprint([1; 32]), ClusterId([2; 16]));
        let token = Token::generate("127.0.0.1:8001".into(), key, cluster).unwrap();
        std::fs::write(&path, format!("{}\n", *token.line())).unwrap();
        assert!(
            read_token(&path).unwrap_err().to_string().contains("chmod 600"),
            "others can read it"
        );
        std::fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        assert_eq!(read_token(&path).unwrap().public_key(), token.public_key());
        std::fs::write(&path, &token.line()[..90]).unwrap();
        assert!(read_token(&path).unwrap_err().to_string().contains("token create"));
        std::fs::write(&path, "x".repeat(100_000)).unwrap();
        assert!(read_token(&path).is_err());
        let missing = read_token(&directory.path().join("none")).unwrap_err().to_string();
        assert!(missing.contains("Cannot read"), "{missing}");
    }

    /// fault 66: a node asks one cluster only, and none if its state or its folder is of another one.
    #[test]
    fn a_node_of_another_cluster_does_not_ask_to_join() {
        let (former, wanted) = (ClusterId([1; 16]), ClusterId([2; 16]));
        let (x, y) = (Some(former), Some(wanted));
        let by_state = Err(ClusterMismatch::State { former, wanted });
        let by_folder = Err(ClusterMismatch::Folder { former, wanted });
        for (token, state, folder, expected) in [
            (None, None, None, Ok(ClusterId::default())),
            (y, None, None, Ok(wanted)),
            (None, None, x, Ok(former)),
            (None, x, x, Ok(former)),
            (x, x, x, Ok(former)),
            (y, x, x, by_state),
            (y, x, None, by_state),
            (y, None, x, by_folder),
            (None, y, x, by_folder),
        ] {
            let known = KnownClusters { token, state, folder };
            assert_eq!(choose_cluster(known), expected, "{known:?}");
        }
    }

    #[test]
    fn the_mark_of_a_folder_names_its_cluster() {
        let cluster = ClusterId([0x0a; 16]);
        assert_eq!(cluster_of_mark(&format!("pickbox 1 {cluster} 3")), Some(cluster));
        for other in ["", "pickbox 1 ", "pickbox 1 0a 3", "pickbox 2 x 3"] {
            assert_eq!(cluster_of_mark(other), None, "{other}");
        }
        assert_eq!(cluster_of_mark(&format!("pickbox 1 {cluster}")), None);
        assert_eq!(cluster_of_mark(&format!("pickbox 1 {} 3", "0A".repeat(16))), None);
    }

    /// fault 69: a node that has state and no key is told so; one that joins anew gets one.
    #[test]
    fn a_key_is_never_made_for_a_node_that_has_state() {
        let disk = SimDisk::new();
        assert!(matches!(keys(&disk, true, false), Err(KeyError::Missing)));
        let made = keys(&disk, true, true).unwrap().current().fingerprint();
        assert_eq!(keys(&disk, true, false).unwrap().current().fingerprint(), made);
    }
}
