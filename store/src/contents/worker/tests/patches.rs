//! Patches between workers, on real disks.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;

use super::rig::{Cluster, name};
use crate::contents::chunks::tests::noise;
use crate::contents::machine::STALL;
use crate::contents::{
    ContentCommand, ContentEvent, CutCopy, FetchForm, OfferedFile, Reading, Ticket,
};
use crate::patches::PatchStore;
use crate::patches::tests::{import, tree_id, write_patch};

const SIZE: usize = 2 << 20;
/// What a few blocks, a summary and the messages take.
const SMALL_BYTES: usize = 64 << 10;

fn store(cluster: &Cluster, id: u64) -> Arc<PatchStore> {
    cluster.nodes[&id].worker.parts.history.patches().clone()
}

/// A file of node 1, of which each node has the first version in its folder.
struct Table {
    cluster: Cluster,
    bytes: Vec<u8>,
    cuts: u64,
}

impl Table {
    fn new() -> Self {
        let (cluster, bytes) = (Cluster::new(3), noise(1, SIZE));
        for id in 1..=3 {
            cluster.write(id, "table", &bytes);
        }
        import(&store(&cluster, 1), cluster.open(1, "staging").root(), &bytes);
        Self { cluster, bytes, cuts: 0 }
    }

    /// Changes a block, and offers the patch. Returns the bytes that were sent.
    fn cut(&mut self) -> usize {
        let (former, before) = (tree_id(&self.bytes), self.cluster.net().bytes);
        self.cuts += 1;
        self.bytes[usize::try_from(self.cuts).unwrap() * 50_000] ^= 1;
        let (staging, copy) = (self.cluster.open(1, "staging"), format!("t.draft.{}", self.cuts));
        let opened =
            write_patch(&store(&self.cluster, 1), (staging.root(), &copy), former, &self.bytes);
        let expect = staging.root().stat(&name(&copy)).unwrap();
        let (path, copy) = (RelPath::new("table").unwrap(), Some(CutCopy::Staged(name(&copy))));
        self.cluster.reading = Reading::Patch(opened.version);
        self.cluster.offer_file(1, self.cuts, OfferedFile::Cut { path, copy }, expect, 3);
        let ticket = Ticket(self.cuts);
        let is_held = |it: &ContentEvent| matches!(it, ContentEvent::Held { ticket: of, .. } if *of == ticket);
        self.cluster.run_until(|it| it.nodes[&1].seen.iter().any(is_held));
        self.cluster.settle();
        self.cluster.command(1, ContentCommand::End { ticket, after: Index::new(self.cuts) });
        self.cluster.settle();
        self.cluster.net().bytes - before
    }

    /// Has a node fetch the present version. Returns the bytes that were sent.
    fn fetch(&mut self, id: u64, form: FetchForm) -> usize {
        let (content, before) = (tree_id(&self.bytes), self.cluster.net().bytes);
        let (path, size) = (RelPath::new("table").unwrap(), SIZE.try_into().unwrap());
        self.cluster.command(id, ContentCommand::PatchHint(content, path, None));
        self.cluster.command(id, ContentCommand::Fetch { content, size, from: vec![], form });
        let ends = [ContentEvent::Fetched(content), ContentEvent::Patchable(content)];
        self.cluster.run_until(|it| it.nodes[&id].seen.iter().any(|it| ends.contains(it)));
        self.cluster.net().bytes - before
    }

    /// Flips a bit in the patch to a version.
    fn rot(&self, id: u64, version: ContentId) {
        let all = fs::read_dir(self.cluster.path(id, "history").join("patches")).unwrap();
        let mut all = all.map(|it| it.unwrap());
        let patch = all
            .find(|it| it.file_name().to_str().unwrap().starts_with(&version.to_string()))
            .unwrap()
            .path();
        let mut bytes = fs::read(&patch).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(patch, bytes).unwrap();
    }
}

#[test]
fn the_first_patch_begins_from_the_file_that_a_peer_has() {
    let mut table = Table::new();
    for _ in 0..3 {
        assert!(table.cut() < SMALL_BYTES);
        assert!((2..=3).all(|id| store(&table.cluster, id).has(tree_id(&table.bytes))));
    }
    assert_eq!(table.fetch(2, FetchForm::StagedOrPatches), 0);
    assert_eq!(table.fetch(3, FetchForm::Staged), 0);
    assert!(table.cluster.staged(3, tree_id(&table.bytes)) == Some(table.bytes));
}

#[test]
fn a_host_that_was_away_fetches_only_the_blocks_that_differ() {
    let mut table = Table::new();
    table.cluster.kill(3);
    for _ in 0..5 {
        table.cut();
    }
    // What it wrote before a takeover, no other host knows.
    let mut own = table.bytes.clone();
    own[SIZE - 1] ^= 1;
    table.cluster.write(3, "table", &own);
    table.cluster.kill(1);
    table.cluster.start(3);
    assert!(table.fetch(3, FetchForm::Staged) < SMALL_BYTES);
    assert!(table.cluster.staged(3, tree_id(&table.bytes)) == Some(table.bytes));
}

#[test]
fn a_peer_that_hangs_does_not_hold_up_the_catching_up() {
    let mut table = Table::new();
    table.cluster.kill(3);
    table.cut();
    table.cluster.start(3);
    // It keeps its connection and its inbox, and takes no more turns.
    let _frozen = table.cluster.nodes.remove(&1);
    let content = tree_id(&table.bytes);
    let size = SIZE.try_into().unwrap();
    let form = FetchForm::StagedOrPatches;
    table.cluster.command(3, ContentCommand::Fetch { content, size, from: vec![], form });
    let began = table.cluster.nodes[&3].worker.test_time;
    table.cluster.run_until(|cluster| store(cluster, 3).has(content));
    let waited = table.cluster.nodes[&3].worker.test_time.saturating_sub(began);
    assert!(waited < 3 * STALL, "{waited:?} on the clock of the test");
}

#[test]
fn a_damaged_patch_is_replaced_when_it_is_read() {
    let mut table = Table::new();
    table.cut();
    let damaged = tree_id(&table.bytes);
    table.cut();
    table.rot(2, damaged);
    table.fetch(2, FetchForm::Staged);
    assert!(table.cluster.staged(2, tree_id(&table.bytes)).as_ref() == Some(&table.bytes));
    table.cluster.pass(Duration::from_mins(2));
    assert!(store(&table.cluster, 2).has(damaged));
    assert!(store(&table.cluster, 2).check(damaged).is_ok());
}

#[test]
fn a_patch_that_is_changed_on_its_way_is_not_stored() {
    let mut table = Table::new();
    table.cut();
    let mut left = 2;
    table.cluster.net().fault = Some(Box::new(move |mut frame| {
        if frame.len() > 2_000 && left > 0 {
            left -= 1;
            *frame.last_mut().unwrap() ^= 1;
        }
        vec![frame]
    }));
    table.cut();
    table.fetch(2, FetchForm::Staged);
    assert!(table.cluster.staged(2, tree_id(&table.bytes)) == Some(table.bytes));
}

#[test]
fn a_file_that_is_only_read_again_keeps_the_name_of_its_tree() {
    let Table { mut cluster, mut bytes, .. } = Table::new();
    cluster.basis = Some(tree_id(&bytes));
    for (ticket, is_edited) in [(1, false), (2, true)] {
        bytes[7] ^= u8::from(is_edited);
        let expect = cluster.write(1, "table", &bytes);
        cluster.offer(1, ticket, "table", expect, 3);
        let wanted = if is_edited { ContentId::of(&bytes) } else { tree_id(&bytes) };
        let is_held = |it: &ContentEvent| matches!(it, ContentEvent::Held { content, .. } if *content == wanted);
        cluster.run_until(|it| it.nodes[&1].seen.iter().any(is_held));
        cluster
            .command(1, ContentCommand::End { ticket: Ticket(ticket), after: Index::new(ticket) });
    }
}
