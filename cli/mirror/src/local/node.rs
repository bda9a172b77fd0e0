//! Answers the requests that make sense on a mirror, from the tree that is in place.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use pickbox_admin::node::Scope;
use pickbox_admin::{Code, Node, Refusal, Reply, Request, Ticket};
use pickbox_checkout::ReplacedFiles;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal};
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, CONTENT_PIECE_BYTES, Depth, Moment, PastAnswer, PastQuery};
use pickbox_types::record::Body;

use super::parked::{Awaited, ParkedRequest};
use super::status::report;
use super::tree::PlacedTree;
use crate::shared::{BoardState, MirrorBoard};
use crate::state::is_in_place;

/// A watch gets a sign of life after this time.
const WATCH_QUIET: Duration = Duration::from_millis(FileQuery::CHANGES_MS / 2);

/// A mirror as the admin server sees it.
#[derive(Debug)]
pub(super) struct MirrorNode {
    pub(super) board: MirrorBoard,
    pub(super) folder: PathBuf,
    pub(super) state_dir: PathBuf,
}

impl Node for MirrorNode {
    fn submit(&self, request: Request, ticket: Ticket) {
        let (mut state, now) = (self.board.state(), clock::now());
        let (awaited, patience) = match request {
            Request::Wait { index: Some(index), scope: Scope::Here, timeout, .. } => {
                if !is_in_place(&self.folder) {
                    let text = "the directory of this mirror is missing; see `pickbox status`";
                    return ticket.answer(Err(Refusal::new(Code::Blocked, text)));
                }
                (Awaited::Tree(Index::new(index)), timeout)
            }
            Request::File(FileQuery::Changes { below, after: Some(after) }, _) => {
                (Awaited::Changes(below, after), WATCH_QUIET)
            }
            request => return ticket.answer(self.answer(&mut state, request, now)),
        };
        state.parked.push_back((ParkedRequest { awaited, deadline: now + patience }, ticket));
        state.answer_parked(now);
    }
}

impl MirrorNode {
    fn answer(
        &self,
        state: &mut BoardState,
        request: Request,
        now: Instant,
    ) -> Result<Reply, Refusal> {
        match request {
            Request::Status | Request::Own => {
                Ok(Reply::Status(Box::new(report(state, &self.folder, &self.state_dir, now))))
            }
            Request::SetHook(status) => {
                let full = || Refusal::new(Code::TooMany, "this mirror has too many hooks");
                state.hooks.set(*status, now).then_some(Reply::HookNoted).ok_or_else(full)
            }
            Request::ClearHook(name) => {
                state.hooks.clear(&name);
                Ok(Reply::HookNoted)
            }
            Request::File(query, _) => {
                let starting = || Refusal::new(Code::Starting, "the mirror has no whole tree yet");
                read((state.tree.as_mut().ok_or_else(starting)?, &state.replaced), query, now)
                    .map(Reply::File)
            }
            Request::Wait { .. } => Err(Refusal::new(
                Code::Unsupported,
                "a mirror can wait only for an index on its own host: pass the index, or run \
                 `pickbox wait --mirrors` on a host of the cluster",
            )),
            _ => Err(only_members()),
        }
    }
}

fn only_members() -> Refusal {
    let text = "this is a mirror, which only receives the present files: run this on a host of the cluster";
    Refusal::new(Code::Blocked, text)
}

/// A copy that meets this is tried again.
fn moved_on() -> Refusal {
    Refusal::new(Code::Busy, "the files of the mirror have changed meanwhile: try again")
}

fn read(
    (tree, replaced): (&mut PlacedTree, &ReplacedFiles),
    query: FileQuery,
    now: Instant,
) -> Result<FileAnswer, Refusal> {
    let at = tree.index();
    let moment = |index| Moment { index, wall_ms: 0, exact_since: index, exact_since_ms: 0 };
    Ok(match query {
        FileQuery::Stat(path) => FileAnswer::Entry { at, entry: tree.entry(&path) },
        FileQuery::List { path, .. } if !is_directory(tree, &path) => {
            FileAnswer::Not(FileRefusal::NotFound(path))
        }
        FileQuery::List { path, after } => {
            let page = tree.page(&path, Depth::One, after.map(|name| path.join(&name)).as_ref());
            let named = |path: &RelPath| Some((path.split()?.1, tree.entry(path)?));
            let entries = page.entries.iter().filter_map(|(path, _)| named(path)).collect();
            FileAnswer::Listing { at, entries, more: page.next.is_some() }
        }
        FileQuery::Past(PastQuery::Moment(At::Now)) => {
            FileAnswer::Past(PastAnswer::Moment(moment(at)))
        }
        // Whether a path is still as it was then is decided when it is listed.
        FileQuery::Past(PastQuery::Moment(At::Index(index))) if index <= at => {
            FileAnswer::Past(PastAnswer::Moment(moment(index)))
        }
        // A mirror has no trees, so a client that offers to take them asks again without.
        FileQuery::Past(PastQuery::WithTrees(_)) => {
            return Err(Refusal::new(Code::BadRequest, "a mirror has no trees"));
        }
        FileQuery::Past(PastQuery::Tree(query)) => {
            FileAnswer::Past(PastAnswer::Tree(tree.page_at(&query, now).ok_or_else(moved_on)?))
        }
        // Clients ask only for what they did not find in the directory.
        FileQuery::Past(PastQuery::Content { content, size, offset }) => {
            let file =
                tree.pins.file(content).or_else(|| replaced.get(content)).ok_or_else(moved_on)?;
            let rest = usize::try_from(size.saturating_sub(offset)).unwrap_or(usize::MAX);
            let mut bytes = vec![0; rest.min(CONTENT_PIECE_BYTES)];
            file.read_exact_at(&mut bytes, offset).map_err(|_| moved_on())?;
            FileAnswer::Bytes(bytes)
        }
        _ => return Err(only_members()),
    })
}

fn is_directory(tree: &PlacedTree, path: &RelPath) -> bool {
    path.is_root() || tree.entry(path).is_some_and(|entry| entry.body == Body::Directory)
}
