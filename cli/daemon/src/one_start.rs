//! Requests that hold for one start: `--rejoin` and `--accept-folder`, and the token that `pickbox setup` leaves for a
//! node that must join again.
//!
//! A service repeats its flags at every start until somebody edits a file. So the state directory records which flags
//! have been used, and a start without a flag clears its record. `--merge` and `--discard-local` need none: they only
//! answer a question that a node asks once.

use std::io::{ErrorKind, IoSlice};
use std::path::Path;

use pickbox_base::exit::{AnyError, CliError};
use pickbox_base::settings::options::{DaemonOptions, StartMode};
use pickbox_raft::disk::{Disk, DiskFile, RealDisk};
use pickbox_raft::identity::Identity;
use pickbox_raft::keys::KeyRing;
use pickbox_store::engine::FolderRule;
use serde::{Deserialize, Serialize};

use crate::joining;
use crate::readmission::remove;

/// The file in the state directory with a join token that the next start must use, as with `--rejoin`.
pub const REJOIN_TOKEN: &str = "rejoin.token";
const RECORD: &str = "used-flags";
const UNFINISHED: &str = "used-flags.tmp";
/// The longest record.
const RECORD_BYTES_MAX: usize = 1024;

/// The flags that have had their effect, and were given at every start since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UsedFlags {
    rejoin: bool,
    /// The public key of the join token that came with `--rejoin`.
    token: Option<[u8; 32]>,
    accept_folder: bool,
}

/// The join token of a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GivenToken {
    /// It has this public key.
    Read([u8; 32]),
    /// It is on standard input, so a person or a script gives it for this start.
    Typed,
    /// Its file does not exist.
    Deleted,
    /// There is none, or it cannot be used.
    None,
}

/// Why `--rejoin` is ignored on a node with a sound identity and key, if it is.
fn rejoin_objection(used: UsedFlags, token: GivenToken) -> Option<&'static str> {
    match token {
        GivenToken::Typed => None,
        GivenToken::Read(key) if used.token != Some(key) => None,
        _ if used.rejoin => Some("an earlier start has used it"),
        GivenToken::Deleted => Some("the file of --token-file does not exist"),
        GivenToken::Read(_) | GivenToken::None => None,
    }
}

/// The options with the token that `pickbox setup` has left, if there is one.
fn with_left_token(options: &DaemonOptions, disk: &RealDisk) -> Option<DaemonOptions> {
    disk.open(REJOIN_TOKEN).ok()?;
    Some(DaemonOptions {
        rejoin: true,
        start_mode: StartMode::Join(None),
        token_file: Some(options.state_dir.join(REJOIN_TOKEN)),
        ..options.clone()
    })
}

/// Removes the token that `pickbox setup` has left.
///
/// # Errors
/// If the state directory cannot be written.
pub fn drop_left_token(disk: &RealDisk) -> Result<(), AnyError> {
    remove(disk, REJOIN_TOKEN)?;
    Ok(disk.sync_dir("")?)
}

/// The options of this start, without the flags that have been used, and the record to store once it has succeeded.
pub(super) fn in_force(
    given: &DaemonOptions,
    disk: &RealDisk,
) -> Result<(DaemonOptions, UsedFlags), AnyError> {
    let mut options = with_left_token(given, disk).unwrap_or_else(|| given.clone());
    let accepts = options.folder_rule == FolderRule::Accept;
    let used = UsedFlags::load(disk);
    let used = UsedFlags {
        rejoin: used.rejoin && options.rejoin,
        token: used.token.filter(|_| options.rejoin),
        accept_folder: used.accept_folder && accepts,
    };
    used.store(disk)?;
    let mut next = UsedFlags { rejoin: options.rejoin, accept_folder: accepts, ..used };
    let is_member =
        matches!(Identity::load(disk), Ok(Some(_))) && matches!(KeyRing::load(disk), Ok(Some(_)));
    if options.rejoin {
        let token = given_token(&options);
        if let Some(why) = rejoin_objection(used, token).filter(|_| is_member) {
            ignored("--rejoin", why);
            (options.rejoin, next.rejoin) = (false, used.rejoin);
        } else if let GivenToken::Read(key) = token {
            next.token = Some(key);
        }
    }
    if given.rejoin && given.token_file != options.token_file {
        // The token of `pickbox setup` is gone after this start. Flags that were left in the service must stay used.
        next.token = match given_token(given) {
            GivenToken::Read(key) => Some(key),
            _ => next.token,
        };
    }
    if used.accept_folder && is_member {
        ignored("--accept-folder", "an earlier start has used it");
        options.folder_rule = FolderRule::Marked;
    }
    Ok((options, next))
}

fn ignored(flag: &str, why: &str) {
    log::warn!(
        "event=flag_ignored flag={flag} reason=\"{why}\" note=\"the flag is for one start; to use it again, \
         start once without it first\""
    );
}

fn given_token(options: &DaemonOptions) -> GivenToken {
    if options.token_file.as_deref() == Some(Path::new("-")) {
        return GivenToken::Typed;
    }
    match joining::token(options) {
        Ok(token) => token.map_or(GivenToken::None, |token| GivenToken::Read(token.public_key())),
        Err(error) => match error.downcast_ref() {
            Some(CliError::Local { source, .. }) if source.kind() == ErrorKind::NotFound => {
                GivenToken::Deleted
            }
            _ => GivenToken::None,
        },
    }
}

impl UsedFlags {
    /// A damaged record counts as empty: the flags then apply once more.
    fn load<D: Disk>(disk: &D) -> Self {
        let mut bytes = [0; RECORD_BYTES_MAX];
        let length = disk.open(RECORD).and_then(|file| file.read_at(&mut bytes, 0));
        let bytes = length.ok().and_then(|length| bytes.get(..length));
        bytes.and_then(|bytes| serde_json::from_slice(bytes).ok()).unwrap_or_default()
    }

    /// Stores the record durably, if it has changed.
    pub(super) fn store<D: Disk>(self, disk: &D) -> Result<(), AnyError> {
        if self == Self::load(disk) {
            return Ok(());
        }
        if self == Self::default() {
            remove(disk, RECORD)?;
        } else {
            remove(disk, UNFINISHED)?;
            let file = disk.create(UNFINISHED)?;
            file.write_at(&[IoSlice::new(&serde_json::to_vec(&self)?)], 0)?;
            file.sync_data()?;
            disk.rename(UNFINISHED, RECORD)?;
        }
        Ok(disk.sync_dir("")?)
    }

    /// Records that the node has its identity. The folder has not been accepted yet at this point.
    pub(super) fn store_joined<D: Disk>(self, disk: &D) -> Result<(), AnyError> {
        Self { accept_folder: Self::load(disk).accept_folder, ..self }.store(disk)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft::disk::sim::{Keep, SimDisk};

    use super::*;

    #[test]
    fn a_used_rejoin_applies_again_only_with_a_new_token() {
        let fresh = UsedFlags::default();
        let used = UsedFlags { rejoin: true, token: Some([1; 32]), ..fresh };
        for (token, at_first, again) in [
            (GivenToken::None, true, false),
            (GivenToken::Read([1; 32]), true, false),
            (GivenToken::Read([2; 32]), true, true),
            (GivenToken::Typed, true, true),
            (GivenToken::Deleted, false, false),
        ] {
            let applies = |record| rejoin_objection(record, token).is_none();
            assert_eq!((applies(fresh), applies(used)), (at_first, again), "{token:?}");
        }
    }

    #[test]
    fn the_record_outlasts_a_power_cut() {
        let disk = SimDisk::new();
        let all = UsedFlags { rejoin: true, token: Some([255; 32]), accept_folder: true };
        all.store_joined(&disk).unwrap();
        assert_eq!(UsedFlags::load(&disk), UsedFlags { accept_folder: false, ..all });
        for record in [all, UsedFlags::default()] {
            record.store(&disk).unwrap();
            disk.restart(Keep::Nothing);
            assert_eq!(UsedFlags::load(&disk), record);
        }
    }
}
