//! A patch, as a peer sent it or a bad disk left it.

use pickbox_fs::simulated::FileSystem;
use pickbox_store::patches::{PatchStore, Summary, reread_patch};
use pickbox_types::name::Name;

/// Each block takes an entry of so many bytes.
const ENTRY_BYTES: usize = 52;

pub(super) fn read(bytes: &[u8]) {
    assert!(reread_patch(bytes).unwrap_or(0) * ENTRY_BYTES <= bytes.len());
}

pub(super) fn examples() -> Vec<Vec<u8>> {
    let contents = [b"short".to_vec(), (0..9_000_u32).flat_map(u32::to_le_bytes).collect()];
    contents.iter().filter_map(|bytes| patch_to(bytes)).collect()
}

fn patch_to(bytes: &[u8]) -> Option<Vec<u8>> {
    let fs = FileSystem::new();
    fs.make_dir("history").ok()?;
    let dir = fs.folder("history").ok()?.root().reopen().ok()?;
    let store = PatchStore::open(dir.reopen().ok()?).ok()?;
    let [file, patch] = ["file", "patch"].map(|name| dir.create_anew(&Name::made(name.to_owned())));
    let (file, patch) = (file.ok()?, patch.ok()?);
    file.write_all_at(bytes, 0).ok()?;
    let hold = store.import(&file, bytes.len().try_into().ok()?).ok()?;
    store.write_patch(&dir, &patch, &Summary::default(), hold.version).ok()?;
    patch.read_up_to(1 << 20).ok()
}
