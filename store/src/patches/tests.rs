//! Stores on simulated disks.

use std::sync::Arc;
use std::time::Duration;

use pickbox_fs::simulated::FileSystem;
use pickbox_fs::{Dir, File};
use pickbox_types::block_tree::BLOCK_BYTES;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::Hasher;
use pickbox_types::name::Name;
use pickbox_types::thinning::HistorySize;
use proptest::prelude::*;

use super::*;
use crate::contents::chunks::tests::noise;

pub(crate) fn tree_id(bytes: &[u8]) -> ContentId {
    let mut hasher = Hasher::tree();
    hasher.update(bytes);
    hasher.finish().into_id()
}

fn file_with(dir: &Dir, name: &str, bytes: &[u8]) -> File {
    let file = dir.create_anew(&Name::new(name).unwrap()).unwrap();
    file.write_all_at(bytes, 0).unwrap();
    file
}

fn bytes_of(file: &File) -> Vec<u8> {
    file.read_up_to(file.stat().unwrap().size.try_into().unwrap()).unwrap()
}

/// Adds a version as a writer does, and leaves its patch as `name`.
pub(crate) fn write_patch(
    store: &PatchStore,
    (dir, name): (&Dir, &str),
    former: ContentId,
    bytes: &[u8],
) -> OpenVersion {
    let (tree, size) = (store.tree(former).unwrap(), bytes.len().try_into().unwrap());
    let (mut numbers, mut blocks) = (Vec::new(), Vec::new());
    each_block(&file_with(dir, "t.draft.live", bytes), size, |number, block| {
        if !tree.leaf(number).matches(block) {
            numbers.push(number);
            blocks.extend_from_slice(block);
        }
        Ok::<_, PatchError>(())
    })
    .unwrap();
    file_with(dir, name, &[]);
    let changed = ChangedBlocks { former: store.open_version(former).unwrap(), size, numbers };
    store
        .make(&changed, &file_with(dir, "t.draft.live", &blocks), dir, &Name::new(name).unwrap())
        .unwrap()
}

pub(crate) fn import(store: &PatchStore, dir: &Dir, bytes: &[u8]) -> ContentId {
    store
        .import(&file_with(dir, "t.draft.live", bytes), bytes.len().try_into().unwrap())
        .unwrap()
        .version
}

struct Host {
    fs: FileSystem,
    dir: Arc<Dir>,
    store: PatchStore,
}

impl Host {
    fn new() -> Self {
        let fs = FileSystem::new();
        fs.make_dir("history").unwrap();
        fs.write_back();
        Self::on(fs)
    }

    fn on(fs: FileSystem) -> Self {
        let dir = || fs.folder("history").unwrap().root().reopen().unwrap();
        Self { dir: Arc::new(dir()), store: PatchStore::open(dir()).unwrap(), fs }
    }

    /// Adds versions one after the other.
    fn write(&self, versions: &[Vec<u8>]) {
        import(&self.store, &self.dir, &versions[0]);
        for pair in versions.windows(2) {
            write_patch(&self.store, (&self.dir, "patch"), tree_id(&pair[0]), &pair[1]);
        }
    }

    fn read(&self, version: ContentId) -> Result<Vec<u8>, PatchError> {
        let file = file_with(&self.dir, "read", &[]);
        self.store.write_version(&self.dir, &file, None, version).map(|()| bytes_of(&file))
    }

    fn accept(&self, patch: &[u8], version: ContentId) -> Result<OpenVersion, PatchError> {
        file_with(&self.dir, "received", patch);
        self.store.accept(&self.dir, &Name::new("received").unwrap(), version)
    }

    fn patch_for(&self, summary: &Summary, version: ContentId) -> Vec<u8> {
        let file = file_with(&self.dir, "sent", &[]);
        self.store.write_patch(&self.dir, &file, summary, version).unwrap();
        bytes_of(&file)
    }

    fn thin(&self, need_of: impl Fn(ContentId) -> Need) {
        self.store.thin(HistorySize::ALL, |it| Ok::<_, ()>(need_of(it))).unwrap();
    }

    fn stored_files(&self) -> Vec<String> {
        let names = self.fs.folder("history/patches").unwrap().root().names().present().unwrap();
        names.iter().map(|it| format!("history/patches/{it}")).collect()
    }
}

/// Versions of a file that is overwritten, zeroed, extended and cut short.
fn versions() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let change = (0..4_u8, 0..600_000_usize, 1..20_000_usize, any::<u64>());
    prop::collection::vec(change, 2..6).prop_map(|changes| {
        let mut all = vec![noise(1, 70_000)];
        for (kind, at, len, seed) in changes {
            let mut bytes = all[all.len() - 1].clone();
            let at = if kind < 2 { at % bytes.len() } else { at };
            bytes.resize(if kind == 3 { at + len } else { bytes.len().max(at + len) }, 0);
            match kind {
                1 => bytes[at..at + len].fill(0),
                3 => {}
                _ => bytes[at..at + len].copy_from_slice(&noise(seed, len)),
            }
            all.push(bytes);
        }
        all
    })
}

fn changed(bytes: &[u8], block: usize, seed: u64) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes[block * BLOCK_BYTES..][..BLOCK_BYTES].copy_from_slice(&noise(seed, BLOCK_BYTES));
    bytes
}

/// Four versions, each with another block changed.
fn series() -> Vec<Vec<u8>> {
    let next = |(block, bytes): &(usize, Vec<u8>)| {
        Some((block + 1, changed(bytes, *block, 7 + u64::try_from(*block).unwrap())))
    };
    std::iter::successors(Some((0, noise(1, 200_000))), next).take(4).map(|it| it.1).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_standby_follows_in_place_and_a_restart_finds_each_version(all in versions()) {
        let (writer, standby) = (Host::new(), Host::new());
        let live = file_with(&standby.dir, "file", &all[0]);
        let mut former = import(&writer.store, &writer.dir, &all[0]);
        prop_assert_eq!(import(&standby.store, &standby.dir, &all[0]), former);
        for bytes in &all[1..] {
            let version = write_patch(&writer.store, (&writer.dir, "patch"), former, bytes).version;
            prop_assert_eq!(version, tree_id(bytes));
            standby.accept(&writer.fs.read("history/patch").unwrap(), version).unwrap();
            standby.store.write_version(&standby.dir, &live, Some(former), version).unwrap();
            prop_assert!(bytes_of(&live) == *bytes);
            former = version;
        }
        let restarted = Host::on(standby.fs.clone());
        prop_assert!(all.iter().all(|it| restarted.read(tree_id(it)).as_ref() == Ok(it)));
    }

    #[test]
    fn a_host_gets_any_version_from_any_other(all in versions(), other in versions()) {
        let (peer, host, wanted) = (Host::new(), Host::new(), &all[all.len() - 1]);
        peer.write(&all);
        let basis = import(&host.store, &host.dir, &other[other.len() - 1]);
        let summary = host.store.summary(basis, tree_id(wanted), wanted.len().try_into().unwrap()).unwrap();
        host.accept(&peer.patch_for(&summary, tree_id(wanted)), tree_id(wanted)).unwrap();
        prop_assert!(host.read(tree_id(wanted)).as_ref() == Ok(wanted));
    }

    #[test]
    fn forgetting_any_versions_leaves_the_others(all in versions(), drawn: u8) {
        let host = Host::new();
        host.write(&all);
        let forgotten: Vec<_> = all.iter().enumerate().filter(|(at, _)| drawn >> at & 1 == 1).map(|(_, it)| tree_id(it)).collect();
        for version in &forgotten { host.store.forget(*version); }
        host.thin(|_| Need::Required);
        prop_assert!(!host.store.has_forgotten());
        let host = Host::on(host.fs.clone());
        for bytes in &all {
            let is_kept = !forgotten.contains(&tree_id(bytes));
            prop_assert!(host.read(tree_id(bytes)).ok().as_ref() == is_kept.then_some(bytes));
        }
    }

    #[test]
    fn a_damaged_patch_gives_no_wrong_byte_and_is_repaired_alone(which in 0..4_usize, at: usize, bit in 0..8_u8) {
        let (all, peer, host) = (series(), Host::new(), Host::new());
        peer.write(&all);
        host.write(&all);
        let path = host.stored_files().into_iter().find(|it| it.contains(&format!("/{}", tree_id(&all[which])))).unwrap();
        let mut patch = host.fs.read(&path).unwrap();
        // Half of the cases hit the header or the list of leaves. The nonce means nothing.
        let at = if at % 2 == 0 { at / 2 % 160 } else { at % patch.len() };
        prop_assume!(!(88..96).contains(&at));
        patch[at] ^= 1 << bit;
        host.fs.write(&path, &patch).unwrap();
        let host = Host::on(host.fs.clone());
        prop_assert!(all.iter().all(|it| host.read(tree_id(it)).ok().is_none_or(|read| read == *it)));
        for version in host.store.versions() { _ = host.store.check(version); }
        host.store.check_trees();
        let (version, basis) = (tree_id(&all[which]), which.checked_sub(1).map(|it| tree_id(&all[it])));
        prop_assert_eq!(host.store.damaged(), [(version, basis)]);
        host.accept(&peer.patch_for(&Summary { basis, sums: Vec::new() }, version), version).unwrap();
        prop_assert!(all.iter().all(|it| host.read(tree_id(it)).as_ref() == Ok(it)));
    }
}

#[test]
fn a_peer_that_does_not_know_the_basis_sends_only_the_blocks_that_differ() {
    let (all, peer, host) = (series(), Host::new(), Host::new());
    peer.write(&all);
    let (basis, wanted) =
        (import(&host.store, &host.dir, &changed(&all[1], 30, 99)), tree_id(&all[3]));
    let patch = peer.patch_for(&host.store.summary(basis, wanted, 200_000).unwrap(), wanted);
    assert_eq!(reread_patch(&patch), Ok(3));
}

#[test]
fn a_patch_is_refused_without_its_former_version_or_for_another_one() {
    let (all, writer, standby) = (series(), Host::new(), Host::new());
    writer.write(&all[..2]);
    let (patch, version) = (writer.fs.read("history/patch").unwrap(), tree_id(&all[1]));
    assert_eq!(standby.accept(&patch, version).err(), Some(PatchError::Lacking));
    standby.write(&all[..1]);
    assert_eq!(standby.accept(&patch, tree_id(&all[2])).err(), Some(PatchError::Damaged));
    assert!(standby.accept(&patch, version).is_ok());
}

#[test]
fn a_forgotten_block_is_in_no_file() {
    let (all, host) = (series(), Host::new());
    let secret = changed(&all[0], 9, 77);
    host.write(&[secret.clone(), all[0].clone(), all[1].clone()]);
    let has_secret = || {
        let block = &secret[9 * BLOCK_BYTES..][..64];
        host.stored_files()
            .iter()
            .any(|it| host.fs.read(it).unwrap().windows(64).any(|it| it == block))
    };
    assert!(has_secret() && host.store.forget(tree_id(&secret)));
    host.thin(|_| Need::Required);
    assert!(!has_secret());
}

#[test]
fn old_versions_go_unless_they_are_held() {
    let (all, host) = (series(), Host::new());
    host.write(&all);
    let opened = host.store.open_version(tree_id(&all[1]));
    host.fs.pass(Duration::from_hours(2));
    host.thin(|it| if it == tree_id(&all[3]) { Need::Required } else { Need::None });
    // The first patch is far too large to be merged for so little.
    assert_eq!(
        all.iter().map(|it| host.store.has(tree_id(it))).collect::<Vec<_>>(),
        [true, true, false, true]
    );
    drop(opened);
    host.fs.pass(Duration::from_hours(2));
    host.thin(|_| Need::None);
    assert_eq!(host.stored_files(), [""; 0]);
}

#[test]
fn a_version_stays_if_its_successor_could_not_be_merged() {
    let (all, host) = (series(), Host::new());
    host.write(&all);
    host.fs.pass(Duration::from_hours(2));
    host.fs.set_capacity(0);
    host.thin(|it| if it == tree_id(&all[3]) { Need::Required } else { Need::None });
    host.fs.set_capacity(1 << 40);
    assert!(host.read(tree_id(&all[3])).unwrap() == all[3]);
}

#[test]
fn only_blocks_of_the_given_versions_are_a_mixture() {
    let (all, host) = (series(), Host::new());
    host.write(&all);
    let ids: Vec<_> = all.iter().map(|it| tree_id(it)).collect();
    let is_mixture = |bytes: &[u8], later| {
        host.store.is_mixture(&file_with(&host.dir, "file", bytes), ids[0], later).unwrap()
    };
    let half = [&all[0][..BLOCK_BYTES], &all[2][BLOCK_BYTES..]].concat();
    assert!(is_mixture(&half, &ids[1..3]) && is_mixture(&all[0], &[]));
    assert!(!is_mixture(&half, &ids[1..2]) && !is_mixture(&half[..150_000], &ids[1..]));
    assert!(!is_mixture(&changed(&half, 20, 5), &ids[1..]));
    assert!(!is_mixture(&[&half[..199_999], &[!half[199_999]]].concat(), &ids[1..]));
}
