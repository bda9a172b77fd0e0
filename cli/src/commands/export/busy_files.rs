//! Reads the busy files of a tree before all others. The nodes give up an [interim](pickbox_types::interim) version
//! within seconds, and an export may take hours to reach it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;

use pickbox_admin::node::Freshness;
use pickbox_checkout::GrowingFile;
use pickbox_client::NodeClient;
use pickbox_fs::{File, Folder, free_bytes};
use pickbox_types::content_id::ContentId;
use pickbox_types::interim::{BRIEF_MS, SPARE_BYTES_MIN};
use pickbox_types::name::Name;
use pickbox_types::past::{ChangeOrder, ChangeQuery};
use pickbox_types::record::Body;

use crate::shared::history::view::PastView;

/// Pages of changes that are searched, and files that are kept open.
const PAGES_MAX: usize = 32;
const FILES_MAX: usize = 256;

/// Temporary files without names, with the contents of the busy files. One that fails is left to its turn.
pub(super) fn copies(node: &mut NodeClient, top: &PastView) -> BTreeMap<ContentId, File> {
    let busy = busy_contents(node, top).into_iter().take(FILES_MAX);
    busy.filter_map(|(size, content)| Some((content, copy(node, size, content)?))).collect()
}

/// The contents that have just replaced a brief version. The smallest come first, since they change soonest.
fn busy_contents(node: &mut NodeClient, top: &PastView) -> BTreeSet<(u64, ContentId)> {
    let mut query = ChangeQuery {
        path: top.path.clone(),
        until: Some(top.moment.index),
        order: ChangeOrder::NewestFirst,
        ..ChangeQuery::default()
    };
    let (mut newest, mut busy) = (BTreeMap::new(), BTreeSet::new());
    for _ in 0..PAGES_MAX {
        let Ok(page) = node.client.changes(&query, Freshness::Local) else { break };
        for change in page.changes {
            if change.wall_ms.saturating_add(2 * BRIEF_MS) < top.moment.wall_ms {
                return busy;
            }
            let Some(id) = change.before.map(|it| it.id) else { continue };
            let body = change.after.map(|it| it.body);
            let current = newest.entry(id).or_insert_with(|| body.clone());
            if let Some(Body::File { size: size @ SPARE_BYTES_MIN.., content }) = *current
                && *current != body
            {
                busy.insert((size, content));
            }
        }
        query.after = page.next;
        if query.after.is_none() {
            break;
        }
    }
    busy
}

fn copy(node: &mut NodeClient, size: u64, content: ContentId) -> Option<File> {
    // Unlike /tmp, this one is never in memory.
    let path = std::env::var_os("TMPDIR").map_or_else(|| "/var/tmp".into(), PathBuf::from);
    let temporary = Folder::open(&path).ok()?;
    if free_bytes(temporary.root()).ok()? / 2 < size {
        return None;
    }
    let name = Name::made(format!("pickbox-export.{:x}", RandomState::new().hash_one(size)));
    let file = temporary.root().create_new(&name).ok()?;
    temporary.root().unlink(&name).ok()?;
    node.client.content(size, content, &mut GrowingFile::after(&file, 0, content).ok()?).ok()?;
    file.resize(size).ok().map(|()| file)
}
