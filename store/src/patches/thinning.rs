//! Which versions of patched files a host keeps, and which patches it merges for that. It only plans, and does no I/O.
//!
//! A version is stored as a *patch*: the blocks in which it differs from its *former* one. So a version that goes
//! leaves its blocks to its successors. Their patches are written anew, from the nearest version that stays, which is a
//! *merge*. That costs their length, so a large patch stays until those after it are worth it. Otherwise the first
//! patch, which has the whole file, would be rewritten each time that one small version expires.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use pickbox_types::content_id::ContentId;
use pickbox_types::interim::PERIOD_MS;
use pickbox_types::thinning::HistorySize;

/// Every version is kept for so long after it ceased to be current, as room allows, so that any recent cut can be
/// restored.
const DENSE: Duration = Duration::from_hours(1);
/// Whatever the room, a version stays for so long after it was last needed. The committed index may not know yet that
/// the log has named it.
const GRACE: Duration = Duration::from_mins(2);
/// A merge may write so many times what the other patches in it take.
const MERGED_FACTOR_MAX: u64 = 2;

/// Why a version is kept, the strongest reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// It is current or on its way to the log, or a snapshot has it.
    Required,
    /// It belongs to one of the cuts that the history keeps. It stays as room allows.
    Cut,
    /// Nothing names it. It stays only while it is recent.
    None,
    /// A person has asked to forget it. It has to go, whatever the merge costs.
    Forgotten,
}

/// What the decision knows of a version.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) former: Option<ContentId>,
    /// The length of its patch.
    pub(super) bytes: u64,
    pub(super) need: Need,
    /// When it came, and when it was last needed.
    pub(super) added: Duration,
    pub(super) needed: Duration,
}

/// What is to be done, in this order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Each first version gets a patch from the second one, or from nothing.
    pub(super) merges: Vec<(ContentId, Option<ContentId>)>,
    /// Successors come before their former versions, so that no chain ever lacks a patch.
    pub(super) removals: Vec<ContentId>,
    /// About what the versions take that are kept only as room allows.
    pub(super) optional: HistorySize,
}

/// A version in a list in which each comes after its former one.
struct Entry {
    version: ContentId,
    is: Candidate,
    /// The position of its former version in the list.
    former: Option<usize>,
    /// When it ceased to be current, as far as is known.
    ended: Duration,
    /// About what its removal would free.
    cost: u64,
    stays: bool,
}

/// Decides for versions whose chains are whole.
pub(super) fn plan(
    versions: &BTreeMap<ContentId, Candidate>,
    now: Duration,
    room: HistorySize,
) -> Plan {
    let mut entries = in_order(versions);
    let optional = choose(&mut entries, now, room);
    // For each version, its successors that stay or lead to one that does.
    let mut heirs = vec![0_usize; entries.len()];
    for (at, entry) in entries.iter_mut().enumerate().rev() {
        let own = heirs.get(at).copied().unwrap_or(0);
        // Where the history forks, removing the version would copy its blocks into each branch, and take more room.
        entry.stays |= own > 1 && entry.is.need != Need::Forgotten;
        if let Some(count) = entry.former.and_then(|former| heirs.get_mut(former)) {
            *count += usize::from(entry.stays || own > 0);
        }
    }
    let survivors: Vec<_> =
        (0..entries.len()).filter(|at| entries.get(*at).is_some_and(|entry| entry.stays)).collect();
    let merges = survivors.into_iter().filter_map(|at| merge_into(&mut entries, at)).collect();
    let removals =
        entries.iter().rev().filter(|entry| !entry.stays).map(|entry| entry.version).collect();
    Plan { merges, removals, optional }
}

/// Lists the versions so that each comes after its former one.
fn in_order(versions: &BTreeMap<ContentId, Candidate>) -> Vec<Entry> {
    let mut successors = BTreeMap::<_, Vec<_>>::new();
    for (version, candidate) in versions {
        successors.entry(candidate.former).or_default().push((*version, *candidate));
    }
    let mut entries = Vec::new();
    let mut next: Vec<_> =
        successors.remove(&None).into_iter().flatten().map(|root| (root, None)).collect();
    while let Some(((version, is), former)) = next.pop() {
        let later = successors.remove(&Some(version)).unwrap_or_default();
        let ended = later.iter().map(|(_, next)| next.added).fold(is.needed, Duration::max);
        // A merge frees only the blocks that the successor has overwritten, which is the smaller patch at most.
        let cost = later.iter().map(|(_, next)| next.bytes).max().unwrap_or(is.bytes).min(is.bytes);
        next.extend(later.into_iter().map(|successor| (successor, Some(entries.len()))));
        entries.push(Entry { version, is, former, ended, cost, stays: false });
    }
    entries
}

/// Marks the versions that are kept, and returns the space of the optional ones. The oldest go first, in all files
/// alike, so that the cuts which remain are whole. Recent versions get half of the room, and what the kept cuts leave.
fn choose(entries: &mut [Entry], now: Duration, room: HistorySize) -> HistorySize {
    // The limit for recent versions moves in steps, so that a whole period is merged at once. Otherwise the same growing
    // patch would be rewritten for each version that expires.
    let period = PERIOD_MS / 1_000;
    let dense_since = Duration::from_secs(now.saturating_sub(DENSE).as_secs() / period * period);
    let mut of_cuts = Vec::new();
    let mut recent = Vec::new();
    for entry in entries {
        match entry.is.need {
            Need::Required => entry.stays = true,
            Need::Forgotten => {}
            _ if entry.is.needed + GRACE > now => entry.stays = true,
            Need::Cut => of_cuts.push(entry),
            Need::None if entry.ended >= dense_since => recent.push(entry),
            Need::None => {}
        }
    }
    let half = HistorySize { objects: room.objects / 2, bytes: room.bytes / 2 };
    let wanted = of_cuts.iter().fold(HistorySize::default(), |sum, entry| sum.plus(size_of(entry)));
    let taken = keep_newest(recent, room.minus(wanted.at_most(half)));
    taken.plus(keep_newest(of_cuts, room.minus(taken)))
}

/// The room that a version counts for, in whole blocks of the disk.
fn size_of(entry: &Entry) -> HistorySize {
    HistorySize::one(entry.cost.next_multiple_of(4096))
}

/// Keeps the newest entries that fit, and returns their room. It stops at the first that does not fit: an older, smaller
/// version would belong to a cut that is incomplete anyway.
fn keep_newest(mut entries: Vec<&mut Entry>, room: HistorySize) -> HistorySize {
    entries.sort_by_key(|entry| Reverse(entry.ended));
    let mut taken = HistorySize::default();
    for entry in entries {
        if !taken.plus(size_of(entry)).is_within(room) {
            break;
        }
        entry.stays = true;
        taken = taken.plus(size_of(entry));
    }
    taken
}

/// Plans the merge by which the version at `at` takes over the blocks of those before it that go. Returns that version
/// and its new former one. Versions whose merge is not worth its cost yet are marked to stay.
fn merge_into(entries: &mut [Entry], at: usize) -> Option<(ContentId, Option<ContentId>)> {
    let survivor = entries.get(at)?;
    let version = survivor.version;
    let own_bytes = survivor.is.bytes;
    let before = std::iter::successors(survivor.former, |at| entries.get(*at)?.former);
    // The versions directly before it that are to go, the oldest last.
    let mut run: Vec<_> =
        before.take_while(|at| entries.get(*at).is_some_and(|entry| !entry.stays)).collect();
    let members = || run.iter().filter_map(|at| entries.get(*at));
    // Forgotten bytes have to go at any cost.
    let is_forced = members().any(|entry| entry.is.need == Need::Forgotten);
    let mut bytes = own_bytes + members().map(|entry| entry.is.bytes).sum::<u64>();
    let outweighs =
        |part: u64, all: u64| !is_forced && part > MERGED_FACTOR_MAX.saturating_mul(all - part);
    // A merge does not pay if it mainly rewrites one large patch, the oldest or the survivor's own. Then the oldest
    // stays, and the shorter run is tried. If none is left, there is no merge.
    while let Some(oldest) = entries.get_mut(*run.last()?) {
        if !outweighs(oldest.is.bytes, bytes) && !outweighs(own_bytes, bytes) {
            let onto = oldest.is.former;
            return Some((version, onto));
        }
        oldest.stays = true;
        bytes -= oldest.is.bytes;
        run.pop();
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ROOT_BYTES: u64 = 200 << 20;
    const PATCH_BYTES: u64 = 100 << 10;

    fn id(number: usize) -> ContentId {
        ContentId::of(&number.to_le_bytes())
    }

    /// Carries a plan out, as if no two patches had the same block. Returns the bytes that are written.
    fn carry_out(versions: &mut BTreeMap<ContentId, Candidate>, plan: &Plan) -> u64 {
        let mut written = 0;
        for (version, onto) in &plan.merges {
            let chain = std::iter::successors(Some(*version), |it| versions[it].former);
            let bytes = chain
                .take_while(|it| Some(*it) != *onto)
                .map(|it| versions[&it].bytes)
                .sum::<u64>()
                .min(ROOT_BYTES);
            versions.insert(*version, Candidate { former: *onto, bytes, ..versions[version] });
            written += bytes;
        }
        for version in &plan.removals {
            assert!(versions.values().all(|it| it.former != Some(*version)));
            versions.remove(version);
        }
        written
    }

    /// Six hours with a cut in each ten seconds. Returns what is left, and the bytes of the merges.
    fn hours_with(room: HistorySize) -> (BTreeMap<ContentId, Candidate>, u64) {
        let (mut versions, mut written) = (BTreeMap::new(), 0);
        for number in 0..6 * 360_usize {
            let now = Duration::from_secs(10 * u64::try_from(number).unwrap());
            let former = number.checked_sub(1).map(id);
            let bytes = former.map_or(ROOT_BYTES, |_| PATCH_BYTES);
            versions.insert(
                id(number),
                Candidate { former, bytes, need: Need::Required, added: now, needed: now },
            );
            if let Some(it) = former.and_then(|it| versions.get_mut(&it)) {
                it.need = if number % 60 == 0 { Need::Cut } else { Need::None };
            }
            if number % 6 == 0 {
                let plan = plan(&versions, now, room);
                written += carry_out(&mut versions, &plan);
            }
        }
        (versions, written)
    }

    #[test]
    fn the_last_hour_has_every_cut_and_each_byte_is_merged_once() {
        let (versions, written) = hours_with(HistorySize::ALL);
        assert!(
            (5 * 360..6 * 360)
                .chain((59..5 * 360).step_by(60))
                .all(|it| versions.contains_key(&id(it)))
        );
        assert!(versions.len() <= 420 + 36, "{}", versions.len());
        assert!(written <= 5 * 360 * PATCH_BYTES, "{written}");
    }

    #[test]
    fn without_room_the_chain_stays_short_and_its_start_is_rarely_written() {
        let (versions, written) = hours_with(HistorySize::default());
        assert!(versions.len() <= 30, "{}", versions.len());
        assert!(versions.values().map(|it| it.bytes).sum::<u64>() <= ROOT_BYTES * 8 / 5);
        assert!(written <= 10 * 6 * 360 * PATCH_BYTES, "{written}");
    }

    proptest! {
        #[test]
        fn what_is_required_stays_whole_and_what_is_forgotten_goes(
            drawn in prop::collection::vec((0..4_usize, 1..1_000_000_u64, 0..4_usize, 0..9_000_u64), 1..40),
            bytes in 0..9_000_000_u64,
        ) {
            let needs = [Need::Required, Need::Cut, Need::None, Need::Forgotten];
            let candidate = |(number, (back, bytes, need, secs)): (usize, (usize, u64, usize, u64))| {
                let (former, added) = (number.checked_sub(back + 1).map(id), Duration::from_secs(secs));
                (id(number), Candidate { former, bytes, need: needs[need], added, needed: added })
            };
            let before: BTreeMap<_, _> = drawn.into_iter().enumerate().map(candidate).collect();
            let (mut after, room) = (before.clone(), HistorySize { bytes, ..HistorySize::ALL });
            let plan = plan(&before, Duration::from_mins(150), room);
            carry_out(&mut after, &plan);
            prop_assert!(plan.optional.is_within(room));
            for (version, candidate) in before {
                prop_assert!(candidate.need != Need::Required || after.contains_key(&version));
                prop_assert!(candidate.need != Need::Forgotten || !after.contains_key(&version));
            }
        }
    }
}
