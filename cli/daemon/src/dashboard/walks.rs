//! Walks of a whole tree, one page at a time: its totals, and the search for a name.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use pickbox_admin::files::client::TreeWalk;
use pickbox_admin::files::past::StateReport;
use pickbox_admin::node::Freshness;
use pickbox_admin::path_text::to_json;
use pickbox_base::exit::CliError;
use pickbox_client::NodeClient;
use pickbox_client::ask::fetch_status;
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, Depth, TreeQuery};
use pickbox_types::record::Body;
use serde::Serialize;
use serde_json::{Value, json};

/// One request of a search ends after this many pages, or after the page with this many matches.
const SEARCH_PAGES_MAX: usize = 20;
const MATCHES_ENOUGH: usize = 200;
/// Totals are kept this many times as long as they took to count, so open pages cost a node 2 % of its time at most.
const KEPT_FOR_FACTOR: u32 = 50;

/// The entries whose names contain `name` in any case, in the form of `TREE`.
pub(super) fn search(daemon: SocketAddr, query: TreeQuery, name: &str) -> Result<Value, CliError> {
    let (mut node, mut walk) = (NodeClient::connect(&daemon.into())?, TreeWalk::from_query(query));
    let (wanted, mut entries, mut next) = (name.to_lowercase(), Vec::new(), None);
    let matches = |path: &RelPath| {
        let name = path.names().next_back();
        name.is_some_and(|it| {
            String::from_utf8_lossy(it.as_bytes()).to_lowercase().contains(&wanted)
        })
    };
    for _ in 0..SEARCH_PAGES_MAX {
        let page = node.ask(|client| walk.next_page(client))?.unwrap_or_default();
        next = page.last().map(|(path, _)| to_json(path));
        for (path, entry) in page.into_iter().filter(|(path, _)| matches(path)) {
            entries.push(json!({ "path": to_json(&path), "entry": StateReport::from(entry) }));
        }
        if next.is_none() || entries.len() >= MATCHES_ENOUGH {
            break;
        }
    }
    Ok(json!({ "entries": entries, "next": next }))
}

/// How much a folder holds. Symlinks count as files.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct FolderTotals {
    files: u64,
    directories: u64,
    bytes: u64,
}

#[derive(Debug)]
struct CountedTree {
    totals: FolderTotals,
    digest: String,
    kept_until: Instant,
}

/// The latest totals of each cluster.
#[derive(Debug, Default)]
pub(super) struct TotalsCache(Mutex<BTreeMap<String, Arc<Mutex<Option<CountedTree>>>>>);

impl TotalsCache {
    /// The totals of a daemon's folder; `None` while another request counts them.
    pub(super) fn of(&self, daemon: SocketAddr) -> Result<Option<FolderTotals>, CliError> {
        let status = fetch_status(daemon)?;
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = Arc::clone(all.entry(status.cluster_id).or_default());
        drop(all);
        let Ok(mut known) = slot.try_lock() else { return Ok(None) };
        let (digest, began) = (status.root_digest, clock::now());
        if known.as_ref().is_none_or(|it| it.digest != digest && it.kept_until <= began) {
            let totals = count(daemon)?;
            let kept_until =
                began + clock::now().saturating_duration_since(began) * KEPT_FOR_FACTOR;
            *known = Some(CountedTree { totals, digest, kept_until });
        }
        Ok(known.as_ref().map(|it| it.totals))
    }
}

fn count(daemon: SocketAddr) -> Result<FolderTotals, CliError> {
    let mut node = NodeClient::connect(&daemon.into())?;
    let now = node.ask(|client| client.moment(&At::Now, Freshness::Local))?.index;
    let mut walk = TreeWalk::new(&RelPath::root(), now, Depth::All);
    let mut totals = FolderTotals::default();
    while let Some(page) = node.ask(|client| walk.next_page(client))? {
        for (_, entry) in page {
            match entry.body {
                Body::Directory => totals.directories += 1,
                Body::Symlink { .. } => totals.files += 1,
                Body::File { size, .. } => {
                    totals.files += 1;
                    totals.bytes = totals.bytes.saturating_add(size);
                }
            }
        }
    }
    Ok(totals)
}
