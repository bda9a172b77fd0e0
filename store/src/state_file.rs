//! Small files of the state directory that are replaced as a whole: a CRC-32, then a value in postcard's encoding.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::name::Name;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// What a new version of a file has to survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survives {
    /// The end of the process.
    Kill,
    /// The loss of what is not synced.
    Outage,
}

/// The bytes of a file with this value.
pub fn encode(value: &impl Serialize) -> Option<Vec<u8>> {
    let body = postcard::to_vec(value).ok()?;
    Some([crc32fast::hash(&body).to_le_bytes().as_slice(), &body].concat())
}

/// The value in such bytes; `None` if they are damaged.
#[must_use]
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (sum, body) = bytes.split_first_chunk()?;
    postcard::from_bytes(body).ok().filter(|_| u32::from_le_bytes(*sum) == crc32fast::hash(body))
}

/// The value in a file: the default if there is no such file, and `None` if it is damaged.
///
/// # Errors
/// If it is unknown whether the file exists.
pub fn load<T: DeserializeOwned + Default>(
    state: &Dir,
    name: &str,
) -> Result<Option<T>, FolderError> {
    Ok(read(state, name).known()?.unwrap_or_else(|| Some(T::default())))
}

/// The value in a file, which is `None` if its bytes are damaged or cannot be read.
pub fn read<T: DeserializeOwned>(state: &Dir, name: &str) -> Found<Option<T>> {
    Found::from(state.open_read(&Name::made(name.into()))).map(|file| {
        let size = usize::try_from(file.stat().ok()?.size).ok()?;
        decode(&file.read_up_to(size).ok()?)
    })
}

/// Replaces a file in one step.
///
/// # Errors
/// If it cannot be written or synced.
pub fn save(
    state: &Dir,
    name: &str,
    value: &impl Serialize,
    survives: Survives,
) -> Result<(), Box<dyn std::error::Error>> {
    let (new, name) = (Name::made(format!("{name}.new")), Name::made(name.into()));
    let file = state.create_anew(&new)?;
    file.write_all_at(&encode(value).ok_or("it cannot be encoded")?, 0)?;
    if survives == Survives::Outage {
        file.sync_data()?;
    }
    match state.rename_no_replace(&new, state, &name) {
        Err(FolderError::Exists(_)) => {
            state.exchange(&new, state, &name)?;
            state.unlink(&new)?;
        }
        other => other?,
    }
    if survives == Survives::Outage {
        state.sync()?;
    }
    Ok(())
}
