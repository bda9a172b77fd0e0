//! How a change is encoded in a log entry.

use std::borrow::Cow;

use pickbox_types::op::{CHANGE_BYTES_MAX, Change, OPS_MAX};

use super::level::{self, Edition, Level, Version};
use crate::compression::{compress, inflate};

/// The first byte of a payload at the first level.
pub const PAYLOAD_FORMAT: u8 = 4;
/// The first byte at later levels. The program version that can apply the change follows, in three bytes.
pub const VERSIONED_FORMAT: u8 = 5;
/// As [`VERSIONED_FORMAT`], with the length of the change after the version, and the change compressed.
pub const COMPRESSED_FORMAT: u8 = 6;

/// The format and the version.
const VERSIONED_HEAD_BYTES: usize = 4;
/// Shorter payloads are not compressed: most single edits would wait longer for it than it saves.
const COMPRESSED_BYTES_MIN: usize = 16 * 1024;

/// No format has a higher number: bytes that begin so are not a change, for any version.
const FORMAT_MAX: u8 = 0x7f;

/// The change is too large for one entry: split it in two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLarge;

impl std::fmt::Display for TooLarge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a change exceeds the size limit of a log entry")
    }
}

impl std::error::Error for TooLarge {}

/// The bytes of a change that is proposed at this level.
///
/// # Errors
/// Over [`CHANGE_BYTES_MAX`] or [`OPS_MAX`].
pub fn encode(change: &Change, level: Level) -> Result<Vec<u8>, TooLarge> {
    let asked = change.ops.iter().map(pickbox_types::op::Op::level).max().unwrap_or_default();
    let mut bytes = match level::edition(level.max(asked)) {
        Some(Edition {
            payload: VERSIONED_FORMAT, since: Version(major, minor, patch), ..
        }) => {
            vec![VERSIONED_FORMAT, *major, *minor, *patch]
        }
        _ => vec![PAYLOAD_FORMAT],
    };
    // A buffer that grows would copy the contents several times.
    bytes.reserve_exact(postcard::serialized_size(change).map_err(|_| TooLarge)?);
    crate::encoding::append(change, &mut bytes).map_err(|_| TooLarge)?;
    if bytes.len() > CHANGE_BYTES_MAX || change.ops.len() > OPS_MAX {
        return Err(TooLarge);
    }
    Ok(compressed(&bytes).unwrap_or(bytes))
}

/// The compressed form of a payload, if its level has one and it pays.
fn compressed(bytes: &[u8]) -> Option<Vec<u8>> {
    let [VERSIONED_FORMAT, major, minor, patch, body @ ..] = bytes else { return None };
    if body.len() < COMPRESSED_BYTES_MIN {
        return None;
    }
    let len = u32::try_from(body.len()).ok()?.to_le_bytes();
    Some([[COMPRESSED_FORMAT, *major, *minor, *patch].as_slice(), &len, &compress(body)?].concat())
}

/// The declared length and the compressed bytes, of what follows the version. `None` for more than a change may have.
fn declared(body: &[u8]) -> Option<(usize, &[u8])> {
    let (len, packed) = body.split_first_chunk()?;
    let len = usize::try_from(u32::from_le_bytes(*len)).ok()?;
    (len <= CHANGE_BYTES_MAX - VERSIONED_HEAD_BYTES).then_some((len, packed))
}

/// About how long a payload is without compression.
#[must_use]
pub fn inflated_len(bytes: &[u8]) -> usize {
    let [COMPRESSED_FORMAT, _, _, _, body @ ..] = bytes else { return bytes.len() };
    declared(body).map_or(bytes.len(), |(len, _)| len)
}

/// The program version that a payload needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needed(Option<Version>);

impl std::fmt::Display for Needed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(version) => write!(f, "Pickbox {version} or later"),
            None => f.write_str("a later version of Pickbox"),
        }
    }
}

/// The version that can apply these bytes, if a program whose newest level is `newest` cannot.
#[must_use]
pub fn needed(bytes: &[u8], newest: Level) -> Option<Needed> {
    let [format @ VERSIONED_FORMAT..=FORMAT_MAX, rest @ ..] = bytes else { return None };
    let version = match rest {
        [major, minor, patch, ..] => Some(Version(*major, *minor, *patch)),
        _ => None,
    };
    let known = level::edition(newest).map(|edition| edition.since);
    let is_known = *format <= COMPRESSED_FORMAT && version.is_some() && version <= known;
    (!is_known).then_some(Needed(version))
}

/// The change in these bytes; `None` if they are not valid or over a limit.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<Change> {
    if bytes.len() > CHANGE_BYTES_MAX {
        return None;
    }
    let (version, body) = match bytes {
        [PAYLOAD_FORMAT, body @ ..] => (None, Cow::Borrowed(body)),
        [VERSIONED_FORMAT, major, minor, patch, body @ ..] => {
            (Some(Version(*major, *minor, *patch)), Cow::Borrowed(body))
        }
        [COMPRESSED_FORMAT, major, minor, patch, body @ ..] => {
            let (len, packed) = declared(body)?;
            let mut body = vec![0; len];
            inflate(packed, &mut body).then_some(())?;
            (Some(Version(*major, *minor, *patch)), Cow::Owned(body))
        }
        _ => return None,
    };
    let (change, rest) = postcard::take_from_bytes::<Change>(&body).ok()?;
    // An operation that the stated version does not have is invalid for it, and so for all later versions.
    let has = |level: Level| {
        level == Level::FIRST
            || level::edition(level).is_some_and(|edition| Some(edition.since) <= version)
    };
    let is_whole = rest.is_empty() && change.ops.len() <= OPS_MAX;
    (is_whole && change.ops.iter().all(|op| has(op.level()))).then_some(change)
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::{Index, NodeId};
    use pickbox_types::files::{Check, Expect, Step, Transaction};
    use pickbox_types::name::{Name, RelPath};
    use pickbox_types::op::{Keep, Location, Op, Parent};
    use pickbox_types::owner::{Account, Owner};
    use pickbox_types::record::{Attributes, FileId, VersionVector};
    use pickbox_types::xattr::Xattrs;

    use super::*;
    use crate::agreed::world::{at, attributes, create, file, rel, remove, transact};
    use crate::contents::chunks::tests::noise;

    /// docs/internals/format.md: these bytes are in logs; they may never mean anything else.
    #[test]
    fn the_bytes_of_a_change_are_fixed_for_ever() {
        let id = FileId { epoch: 0, index: Index::new(300), ordinal: 1 };
        let base = VersionVector::default().bumped(NodeId::new(2), Index::new(5));
        let below = Location { parent: Parent::Op(3), ..at(id, "d/f") };
        let account = |name: &str, id| Account::new(name.to_owned(), id).unwrap();
        let owner = Some(Owner { user: account("al", 1000), group: account("", 7) });
        let mut xattrs = Xattrs::default();
        xattrs.push(b"x".to_vec(), b"1".to_vec()).unwrap();
        xattrs.push(b"y".to_vec(), Vec::new()).unwrap();
        let alices = Attributes { owner, xattrs, ..attributes(0o644) };
        let ops = vec![
            Op::Create { at: below, new: file("hi") },
            Op::Attributes { id, attributes: attributes(0o644), keep: Keep::MODE },
            Op::Attributes { id, attributes: alices, keep: Keep::NOTHING },
            Op::Move { id, to: at(id, "d/f") },
            Op::Delete { id, base },
            remove("d"),
            Op::PruneHistory { before_wall_ms: 1 },
        ];
        let change = Change { wall_ms: 1, ops };
        let bytes = encode(&change, Level::FIRST).unwrap();
        let content = "8f434346648f6b96df89dda901c5176b10a6d83961dd3c1ac88b59b2dc327aa4";
        let create = format!("00 0103 0166 03642f66 00 02 {content} a403 0e 08 00 00 01026869");
        let others = "02 00ac0201 a403 0e 08 00 00 01  02 00ac0201 a403 0e 08 01 02616ce807 0007 02 01780131 017900 00  03 00ac0201 0000ac0201 0166 03642f66";
        let rest = "04 00ac0201 010205  05 00 01 02 0164 00  06 01";
        let whole = format!("04 01 07 {create} {others} {rest}").replace(' ', "");
        let (pairs, _) = whole.as_bytes().as_chunks::<2>();
        let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
        assert_eq!(bytes, pairs.iter().map(|pair| byte(pair)).collect::<Vec<u8>>());
        assert_eq!(decode(&bytes), Some(change));
    }

    fn of_one_file(text: &str) -> Change {
        Change { wall_ms: 1, ops: vec![create("f", file(text))] }
    }

    #[test]
    fn long_changes_are_compressed_from_the_second_level_on() {
        let long = of_one_file(&"text ".repeat(4_000));
        let mut noisy = long.clone();
        let Op::Create { new, .. } = &mut noisy.ops[0] else { panic!("it creates") };
        new.inline = Some(noise(1, 20_000));
        for (change, level, format) in [
            (&long, Level::FIRST, PAYLOAD_FORMAT),
            (&long, Level::LISTS, COMPRESSED_FORMAT),
            (&noisy, Level::LISTS, VERSIONED_FORMAT),
            (&of_one_file(&"text ".repeat(1_000)), Level::LISTS, VERSIONED_FORMAT),
        ] {
            let bytes = encode(change, level).unwrap();
            assert_eq!((bytes[0], bytes.len() < 200), (format, format == COMPRESSED_FORMAT));
            assert_eq!((decode(&bytes).as_ref(), needed(&bytes, level)), (Some(change), None));
            assert!(inflated_len(&bytes).abs_diff(encode(change, Level::FIRST).unwrap().len()) < 4);
        }
    }

    /// docs/internals/format.md. The frame is written by hand, after RFC 8878: its header, and one raw block.
    #[test]
    fn a_compressed_change_must_have_its_declared_length() {
        let frame = [0x28, 0xb5, 0x2f, 0xfd, 0x20, 4, 0x21, 0, 0, 1, 1, 6, 1];
        let declaring = |len: u32| [&[6, 0, 2, 0][..], &len.to_le_bytes(), &frame].concat();
        let ops = vec![Op::PruneHistory { before_wall_ms: 1 }];
        assert_eq!(decode(&declaring(4)), Some(Change { wall_ms: 1, ops }));
        for len in [0, 3, 5, u32::MAX] {
            assert_eq!(decode(&declaring(len)), None, "{len}");
        }
        assert!(needed(&declaring(4), Level::FIRST).is_some());
    }

    #[test]
    fn compression_lets_no_change_exceed_the_limit() {
        let change = of_one_file(&"x".repeat(CHANGE_BYTES_MAX));
        assert_eq!(encode(&change, Level::LISTS), Err(TooLarge));
        let mut bytes = vec![VERSIONED_FORMAT, 0, 2, 0];
        postcard::to_extend(&change, &mut bytes).unwrap();
        assert_eq!(decode(&compressed(&bytes).unwrap()), None);
    }

    /// The bytes that stand where a name or path should; the first of each are good ones.
    fn suspicious() -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
        let long = |length: usize| vec![b'x'; length];
        let deep = [long(250), long(250)].join(&b'/').repeat(9);
        let names: [&[u8]; 10] =
            [b"ok", b"", b".", b"..", b"a/b", b"/a", b"a/", b"../a", b"a\0", b"\0"];
        let paths: [&[u8]; 11] = [
            b"a/ok",
            b"..",
            b"../a",
            b"/etc/passwd",
            b"a/../../b",
            b"a/./b",
            b"a//b",
            b"a/",
            b"/",
            b"a/b\0c",
            b"a/..",
        ];
        let own = |all: &[&[u8]]| all.iter().map(|bytes| bytes.to_vec()).collect::<Vec<_>>();
        let names = [own(&names), vec![long(256), long(5000)]].concat();
        let paths = [own(&paths), vec![[&b"a/"[..], &long(256)].concat(), deep]].concat();
        (names, paths)
    }

    /// Fault 84 (`GlusterFS` CVE-2018-10923, rsync CVE-2024-12086): a name or path that leads out is
    /// refused where it is decoded, in whichever operation it stands, and the whole change with it.
    #[test]
    fn names_and_paths_that_lead_out_are_refused_when_decoded() {
        let id = FileId { epoch: 0, index: Index::new(300), ordinal: 1 };
        let (names, paths) = suspicious();
        let by_name = |name: &[u8]| Location { name: Name::forged(name), ..at(id, "d/f") };
        let by_path = |path: &[u8]| Location { path: RelPath::forged(path), ..at(id, "d/f") };
        let with_at = |at: Location| {
            let (base, keep) = (VersionVector::default(), Keep::NOTHING);
            [
                Op::Create { at: at.clone(), new: file("hi") },
                Op::Replace { id, base, at: at.clone(), new: file("hi"), keep },
                Op::Move { id, to: at },
            ]
        };
        let with_path = |path: &[u8]| {
            let path = || RelPath::forged(path);
            let check = Check { path: path(), expect: Expect::Absent };
            let checked = Transaction { checks: vec![check], ..Transaction::default() };
            let steps = [
                Step::Put { path: path(), content: file("hi") },
                Step::MakeDirectory(path()),
                Step::Remove(path()),
                Step::Rename(path(), rel("d")),
                Step::Rename(rel("d"), path()),
            ];
            steps.map(|step| transact(vec![step])).into_iter().chain([Op::Transact(checked)])
        };
        let mut ops = Vec::new();
        for (number, name) in names.iter().enumerate() {
            ops.extend(with_at(by_name(name)).map(|op| (number == 0, op)));
        }
        for (number, path) in paths.iter().enumerate() {
            ops.extend(with_at(by_path(path)).map(|op| (number == 0, op)));
            ops.extend(with_path(path).map(|op| (number == 0, op)));
        }
        for (is_good, op) in ops {
            let good = Op::PruneHistory { before_wall_ms: 1 };
            let change = Change { wall_ms: 1, ops: vec![good, op.clone()] };
            let bytes = encode(&change, Level::FIRST).unwrap();
            assert_eq!(decode(&bytes).is_some(), is_good, "{op:?}");
        }
    }
}
