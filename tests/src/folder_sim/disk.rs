//! What is on a simulated disk.

use std::cell::RefCell;
use std::collections::BTreeMap;

use pickbox_fs::simulated::FileSystem;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::Hasher;
use pickbox_types::record::Body;
use pickbox_types::stat::Kind;

use super::services::attributes::UNREPLICATED;
use super::services::replicated_bytes;
use crate::attributes::in_words;

thread_local! {
    static HASHES: RefCell<BTreeMap<Vec<u8>, ContentId>> = const { RefCell::new(BTreeMap::new()) };
    /// The SHA-256 for the tree of each content that a judge has seen on a disk.
    static TREES: RefCell<BTreeMap<ContentId, ContentId>> = const { RefCell::new(BTreeMap::new()) };
}

/// Forgets the contents of earlier seeds.
pub(super) fn forget_hashes() {
    HASHES.take();
    TREES.take();
}

/// The id by which judges know a content: its SHA-256. The tree of bytes that no disk has had stays as it is, and so equals
/// nothing.
pub(super) fn plain(content: ContentId) -> ContentId {
    TREES.with_borrow(|trees| trees.get(&content).copied()).unwrap_or(content)
}

/// The same for a body.
pub(super) fn plain_body(body: &Body) -> Body {
    match *body {
        Body::File { size, content } => Body::File { size, content: plain(content) },
        _ => body.clone(),
    }
}

fn hash_anew(bytes: &[u8]) -> ContentId {
    let content = ContentId::of(bytes);
    // A file of any size has a tree if it has taken the place of a patched one.
    let mut tree = Hasher::tree();
    tree.update(bytes);
    TREES.with_borrow_mut(|trees| trees.insert(tree.finish().into_id(), content));
    content
}

/// The hash of some bytes. Each judgement reads whole disks, so hashes are remembered.
pub(super) fn hash(bytes: &[u8]) -> ContentId {
    const REMEMBERED_MAX: usize = 2_000;
    HASHES.with_borrow_mut(|known| {
        if known.len() > REMEMBERED_MAX {
            known.clear();
        }
        let found = known.get(bytes).copied();
        found.unwrap_or_else(|| *known.entry(bytes.to_vec()).or_insert(hash_anew(bytes)))
    })
}

/// What users attached to something, as far as it is replicated.
fn attached(fs: &FileSystem, path: &str) -> String {
    let all = fs.attributes(path).unwrap_or_default();
    all.iter()
        .filter(|(name, _)| name != UNREPLICATED)
        .map(|(name, value)| format!(" {}", in_words(name, value)))
        .collect::<Vec<_>>()
        .concat()
}

/// What a folder shows: path -> what stands there.
pub(super) fn tree(fs: &FileSystem, dir: &str, found: &mut BTreeMap<String, String>) {
    for name in fs.names(dir).unwrap_or_default() {
        let path = format!("{dir}/{name}");
        let Ok(stat) = fs.stat(&path) else { continue };
        let what = match stat.kind {
            Kind::Directory => {
                tree(fs, &path, found);
                format!("dir {:o}{}", stat.mode, attached(fs, &path))
            }
            Kind::Symlink => {
                let target = fs.read_link(&path).unwrap_or_default();
                format!("link {}", String::from_utf8_lossy(&target))
            }
            Kind::File => {
                let bytes = fs.read(&path).unwrap_or_default();
                let text = String::from_utf8_lossy(&bytes);
                let text: String = text.chars().take(40).collect();
                let attached = attached(fs, &path);
                let (size, content) = (bytes.len(), hash(&bytes));
                format!(
                    "file {:o} {:?} {text} ({size}, {content:.8}){attached}",
                    stat.mode, stat.mtime
                )
            }
            Kind::Special => "special".to_owned(),
        };
        found.insert(path, if stat.gid == 0 { what } else { format!("{what} group {}", stat.gid) });
    }
}

/// The files, directories and symlinks below a directory, by their paths from it.
pub(super) fn bodies(fs: &FileSystem, top: &str) -> BTreeMap<String, Body> {
    let (mut found, mut directories) = (BTreeMap::new(), vec![top.to_owned()]);
    while let Some(directory) = directories.pop() {
        for name in fs.names(&directory).unwrap_or_default() {
            let path = format!("{directory}/{name}");
            let Ok(stat) = fs.stat(&path) else { continue };
            let body = match stat.kind {
                Kind::Directory => {
                    directories.push(path.clone());
                    Body::Directory
                }
                Kind::Symlink => Body::Symlink { target: fs.read_link(&path).unwrap_or_default() },
                Kind::File => {
                    let Some(bytes) = replicated_bytes(fs, &path) else { continue };
                    Body::File { size: stat.size, content: hash(&bytes) }
                }
                Kind::Special => continue,
            };
            found.insert(path[top.len() + 1..].to_owned(), body);
        }
    }
    found
}
