//! Tests of the measurements, without an engine.

use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::CutStatus;
use pickbox_types::service_lag::ServiceProgress;
use proptest::prelude::*;

use super::*;
use crate::agreed::Touched;
use crate::agreed::world::rel;
use crate::engine::fatal::Fatal;

const ROW: LocalId = LocalId::new(20);

/// A host on which all rows and files are in the service `app`.
#[derive(Default)]
struct Host {
    now: Moment,
    carrier: Option<Carrier>,
    /// The files that the folder lacks, with the entry of their newest version.
    lacking: BTreeMap<FileId, u64>,
    uncut_since_ms: Option<u64>,
    sends_patches: bool,
}

impl LagView for Host {
    fn now(&self) -> Moment {
        self.now
    }

    fn carrier_of(&self, _: LocalId) -> Result<Option<Carrier>, Fatal> {
        Ok(self.carrier)
    }

    fn paths_of_row(&self, _: LocalId) -> Result<Vec<RelPath>, Fatal> {
        Ok(vec![rel("app/file")])
    }

    fn lacks(&self, file: FileId) -> bool {
        self.lacking.contains_key(&file)
    }

    fn lacking_count(&self) -> usize {
        self.lacking.len()
    }

    fn knows_all_lacking(&self) -> bool {
        true
    }

    fn visit_lacking(&self, visit: &mut dyn FnMut(FileId, &[RelPath], u64)) -> Result<(), Fatal> {
        self.lacking.iter().for_each(|(id, index)| visit(*id, &[rel("app/file")], *index));
        Ok(())
    }

    fn uncut_since_ms(&self, _: &RelPath) -> Option<u64> {
        self.uncut_since_ms
    }

    fn cut_status(&self, _: &RelPath) -> Option<CutStatus> {
        None
    }

    fn sends_patches(&self, _: &RelPath) -> bool {
        self.sends_patches
    }

    fn report_of_writer(&self, _: &RelPath) -> Option<&ServiceProgress> {
        None
    }
}

fn file(number: u64) -> FileId {
    FileId { epoch: 0, index: Index::new(number), ordinal: 0 }
}

fn following(host: &Host, is_own: bool) -> Lags {
    let mut lags = Lags::default();
    let service = Service { directory: rel("app"), own_since_ms: is_own.then_some(0) };
    assert_eq!(lags.follow(vec![service], host.now), is_own);
    lags
}

fn report(lags: &mut Lags, host: &Host) -> ServiceProgress {
    lags.review_lacking(host).unwrap();
    lags.report(host).remove(0)
}

#[test]
fn a_commit_leaves_the_changes_since_its_version_was_read() {
    let mut host = Host::default();
    let mut lags = following(&host, true);
    for (ms, carrier) in [(1_000, Carrier::NothingYet), (3_000, Carrier::Proposal)] {
        (host.now.ms, host.carrier) = (ms, Some(carrier));
        lags.review_unsent(ROW, &host).unwrap();
    }
    host.now = Moment { index: 7, ms: 4_000 };
    assert_eq!(report(&mut lags, &host).lag_ms, 3_000);
    lags.version_is_committed(ROW, host.now);
    assert_eq!(report(&mut lags, &host).lag_ms, 1_000);
    host.carrier = None;
    lags.review_unsent(ROW, &host).unwrap();
    assert_eq!(report(&mut lags, &host).lag_ms, 0);
}

#[test]
fn the_writer_is_as_far_behind_as_its_oldest_row_or_mark() {
    let now = Moment { index: 1, ms: 9_000 };
    let mut host = Host { now, carrier: Some(Carrier::NothingYet), ..Host::default() };
    let mut lags = following(&host, true);
    lags.change_was_delayed(ROW, 2_000, &host).unwrap();
    assert_eq!(report(&mut lags, &host).lag_ms, 2_000);
    host.uncut_since_ms = Some(4_000);
    assert_eq!(report(&mut lags, &host).lag_ms, 5_000);
}

#[test]
fn only_a_writer_with_patches_is_held_to_the_promised_loss() {
    for (sends_patches, ms, is_lagging) in
        [(true, 14_999, false), (true, 15_000, true), (false, 59_999, false)]
    {
        let now = Moment { index: 1, ms };
        let host = Host { now, uncut_since_ms: Some(0), sends_patches, ..Host::default() };
        assert_eq!(report(&mut following(&host, true), &host).is_lagging, is_lagging);
    }
}

#[test]
fn a_folder_has_all_files_only_once_the_earlier_ones_are_known_and_placed() {
    let now = Moment { index: 9, ms: 0 };
    let mut host = Host { now, lacking: [(file(30), 5)].into(), ..Host::default() };
    let mut lags = following(&host, false);
    assert!(!lags.has_all_files_of(&rel("app")));
    assert_eq!(report(&mut lags, &host).shown_index, 4);
    assert!(!lags.has_all_files_of(&rel("app")));
    host.lacking.clear();
    assert_eq!(report(&mut lags, &host).shown_index, 9);
    assert!(lags.has_all_files_of(&rel("app")));
}

proptest! {
    /// Each second, a file is changed by an entry, or placed.
    #[test]
    fn a_standby_is_as_far_behind_as_the_oldest_change_that_it_lacks(
        steps in prop::collection::vec((30..34_u64, any::<bool>()), 1..60),
    ) {
        let (mut host, mut oldest) = (Host::default(), BTreeMap::new());
        let mut lags = following(&host, false);
        for (number, is_placed) in steps {
            let id = file(number);
            report(&mut lags, &host);
            host.now.ms += 1_000;
            if is_placed {
                host.lacking.remove(&id);
                oldest.remove(&id);
            } else {
                host.now.index += 1;
                let (path, since) = (Some(rel("app/file")), Index::new(0));
                let touch = Touched { id, path, from: None, since, op: 0, before: None, after: None };
                lags.note_changes(&[touch], &host);
                host.lacking.insert(id, host.now.index);
                oldest.entry(id).or_insert((host.now.index, host.now.ms));
            }
            let (index, ms) = oldest.values().min().copied().unwrap_or((host.now.index + 1, host.now.ms));
            let progress = report(&mut lags, &host);
            prop_assert_eq!((progress.shown_index, progress.lag_ms), (index - 1, host.now.ms - ms));
        }
    }
}
