//! Writes a tree as a tar archive in the pax format (pax(1p)).
//!
//! The archive depends on nothing but the entries that it is given, so every node writes the same bytes.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::ops::Range;

use pickbox_types::name::RelPath;
use pickbox_types::owner::Account;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::time::Time;
use pickbox_types::xattr::XATTR_PREFIX;
use tar::{EntryType, Header};

use crate::holes::DataParts;
use crate::rights::list_text;

/// Headers and contents fill whole blocks.
const BLOCK_BYTES: usize = 512;
/// The largest size or time that a header holds in octal digits.
const LONG_FIELD_MAX: u64 = 0o77_777_777_777;
/// The largest number of a user or group that a header holds in octal digits.
const ID_FIELD_MAX: u64 = 0o7_777_777;
/// The name in the header of a sparse file.
const SPARSE_NAME: &[u8] = b"GNUSparseFile.0/file";
const NANOS_PER_SECOND: u32 = 1_000_000_000;

/// A tar archive that is being written. Without [`Archive::finish`] it has no end marker.
#[derive(Debug)]
pub struct Archive<W> {
    out: W,
    /// The bytes in the last block of the current file.
    in_block: usize,
    /// How many bytes of that file were given.
    offset: u64,
    /// Its parts that are still to be stored.
    parts: VecDeque<Range<u64>>,
}

impl<W: Write> Archive<W> {
    /// An empty archive.
    pub fn new(out: W) -> Self {
        Self { out, in_block: 0, offset: 0, parts: VecDeque::new() }
    }

    /// Begins an entry. Of a file with `parts`, only those are stored, in the sparse format 1.0 of GNU tar.
    ///
    /// # Errors
    /// Those of the writer, like all other methods.
    pub fn begin(
        &mut self,
        path: &RelPath,
        (body, attributes): (&Body, &Attributes),
        parts: Option<&DataParts>,
    ) -> io::Result<()> {
        let size = if let Body::File { size, .. } = body { *size } else { 0 };
        self.offset = 0;
        self.parts = parts.map_or_else(
            || std::iter::once(0..size).collect(),
            |it| it.0.iter().cloned().collect(),
        );
        let map = parts.map(|parts| sparse_map(parts, size));
        let data = self.parts.iter().map(|part| part.end - part.start).sum::<u64>();
        let sparse_bytes = map.as_ref().map(|map| data + wide(map.len()));
        let (header, records) = describe(path, (body, attributes), sparse_bytes);
        if !records.bytes.is_empty() {
            self.put_extension(
                Header::new_ustar(),
                (EntryType::XHeader, b"PaxHeader"),
                &records.bytes,
            )?;
        }
        for (kind, name) in records.long_names {
            self.put_extension(
                Header::new_gnu(),
                (kind, b"././@LongLink"),
                &[&name[..], b"\0"].concat(),
            )?;
        }
        self.put(header.as_bytes())?;
        self.put(&map.unwrap_or_default())
    }

    /// Adds the next bytes of the file that was begun, its holes included.
    #[expect(clippy::missing_errors_doc, reason = "see `begin`")]
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (start, end) = (self.offset, self.offset + wide(bytes.len()));
        self.offset = end;
        while let Some(part) = self.parts.front().filter(|part| part.start < end).cloned() {
            let [from, to] = [part.start.max(start), part.end.min(end)]
                .map(|at| usize::try_from(at - start).unwrap_or(0));
            self.put(bytes.get(from..to).unwrap_or_default())?;
            if self.parts.pop_front_if(|part| part.end <= end).is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Ends the entry.
    #[expect(clippy::missing_errors_doc, reason = "see `begin`")]
    pub fn end(&mut self) -> io::Result<()> {
        let zeros = [0; BLOCK_BYTES];
        self.put(zeros.get(..(BLOCK_BYTES - self.in_block) % BLOCK_BYTES).unwrap_or_default())
    }

    /// Ends the archive.
    #[expect(clippy::missing_errors_doc, reason = "see `begin`")]
    pub fn finish(&mut self) -> io::Result<()> {
        self.put(&[0; 2 * BLOCK_BYTES])?;
        self.out.flush()
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.in_block = (self.in_block + bytes.len()) % BLOCK_BYTES;
        self.out.write_all(bytes)
    }

    /// Writes an entry that describes the next one.
    fn put_extension(
        &mut self,
        mut header: Header,
        (kind, name): (EntryType, &[u8]),
        bytes: &[u8],
    ) -> io::Result<()> {
        fill(&mut header.as_old_mut().name, name);
        header.set_entry_type(kind);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(wide(bytes.len()));
        header.set_cksum();
        self.put(header.as_bytes())?;
        self.put(bytes)?;
        self.end()
    }
}

fn wide(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

/// The blocks that list the parts of a sparse file: their number, then each offset and length, on a line each.
fn sparse_map(parts: &DataParts, size: u64) -> Vec<u8> {
    // An empty part at the end gives the file its size.
    let last = parts.0.last().is_none_or(|last| last.end < size).then_some(size..size);
    let parts: Vec<_> = parts.0.iter().cloned().chain(last).collect();
    let numbers = parts.iter().flat_map(|part| [part.start, part.end - part.start]);
    let lines = [wide(parts.len())].into_iter().chain(numbers).map(|number| format!("{number}\n"));
    let mut map: Vec<u8> = lines.flat_map(String::into_bytes).collect();
    map.resize(map.len().next_multiple_of(BLOCK_BYTES), 0);
    map
}

/// The records of an extended header. The crate `tar` takes only keys in UTF-8, which the name of an extended
/// attribute need not be.
#[derive(Default)]
struct PaxRecords {
    bytes: Vec<u8>,
    /// The paths that go into the entries of GNU tar for long names instead.
    long_names: Vec<(EntryType, Vec<u8>)>,
}

impl PaxRecords {
    /// Adds `LENGTH KEY=VALUE\n`, where the length includes its own digits.
    fn add(&mut self, key: &[u8], value: &[u8]) {
        let rest = key.len() + value.len() + 3;
        let digits = |number: usize| usize::try_from(number.ilog10()).unwrap_or(0) + 1;
        let length = (rest + digits(rest + digits(rest))).to_string();
        for part in [length.as_bytes(), b" ", key, b"=", value, b"\n"] {
            self.bytes.extend_from_slice(part);
        }
    }

    /// Puts text into a field of the header, and into a record if it does not fit with a zero byte after it.
    fn text(&mut self, key: &[u8], field: &mut [u8], text: &[u8]) {
        if text.len() < field.len() {
            fill(field, text);
        } else {
            self.add(key, text);
            fill(field, text.get(..field.len() - 1).unwrap_or_default());
        }
    }

    /// The same for a path. A record must be UTF-8, and bsdtar fails if its locale cannot show it. A long name is bytes.
    fn path(&mut self, (key, kind): (&[u8], EntryType), field: &mut [u8], path: &[u8]) {
        if path.is_ascii() || path.len() < field.len() {
            self.text(key, field, path);
        } else {
            self.long_names.push((kind, path.to_vec()));
            fill(field, path);
        }
    }

    /// Adds a record for a number that is too large for its field.
    fn number(&mut self, key: &[u8], number: u64, field_max: u64) {
        if number > field_max {
            self.add(key, number.to_string().as_bytes());
        }
    }

    /// Adds the access lists and extended attributes, under the keys of star and GNU tar.
    fn attributes(&mut self, attributes: &Attributes) {
        let lists = attributes.xattrs.lists();
        if let Some(list) = &lists.access {
            self.add(
                b"SCHILY.acl.access",
                list_text(attributes.xattrs.safe_mode(attributes.mode), list).as_bytes(),
            );
        }
        if let Some(list) = &lists.default {
            self.add(b"SCHILY.acl.default", list_text(0, list).as_bytes());
        }
        for xattr in attributes.xattrs.of_users() {
            let mut key = [b"SCHILY.xattr.", XATTR_PREFIX].concat();
            for &byte in xattr.name() {
                match byte {
                    b'%' => key.extend(b"%25"),
                    b'=' => key.extend(b"%3D"),
                    _ => key.push(byte),
                }
            }
            self.add(&key, xattr.value());
        }
    }
}

fn fill(field: &mut [u8], text: &[u8]) {
    for (to, from) in field.iter_mut().zip(text) {
        *to = *from;
    }
}

/// The header of an entry, and the records for what it cannot hold. `sparse_bytes` is what is stored of a sparse file.
fn describe(
    path: &RelPath,
    (body, attributes): (&Body, &Attributes),
    sparse_bytes: Option<u64>,
) -> (Header, PaxRecords) {
    let (mut header, mut records) = (Header::new_ustar(), PaxRecords::default());
    let (kind, size, target, slash): (_, _, &[u8], &[u8]) = match body {
        Body::File { size, .. } => (EntryType::Regular, *size, b"", b""),
        Body::Directory => (EntryType::Directory, 0, b"", b"/"),
        Body::Symlink { target } => (EntryType::Symlink, 0, target, b""),
    };
    header.set_entry_type(kind);
    let mut name = [path.as_bytes(), slash].concat();
    if sparse_bytes.is_some() {
        records.add(b"GNU.sparse.major", b"1");
        records.add(b"GNU.sparse.minor", b"0");
        records.add(b"GNU.sparse.realsize", size.to_string().as_bytes());
        // A program that does not know the format must not take the stored bytes for the file.
        if name.is_ascii() {
            records.add(b"GNU.sparse.name", &std::mem::replace(&mut name, SPARSE_NAME.to_vec()));
        }
    }
    let size = sparse_bytes.unwrap_or(size);
    records.path((b"path", EntryType::GNULongName), &mut header.as_old_mut().name, &name);
    records.path((b"linkpath", EntryType::GNULongLink), &mut header.as_old_mut().linkname, target);
    // With an access list, the group bits are not its mask but the rights of the owning group. So the group
    // gains nothing if the list is not extracted.
    header.set_mode(if kind == EntryType::Symlink {
        0o777
    } else {
        attributes.xattrs.safe_mode(attributes.mode).into()
    });
    header.set_size(size);
    records.number(b"size", size, LONG_FIELD_MAX);
    let secs = u64::try_from(attributes.mtime.secs).ok().filter(|secs| *secs <= LONG_FIELD_MAX);
    header.set_mtime(secs.unwrap_or(0));
    if secs.is_none() || attributes.mtime.nanos != 0 {
        records.add(b"mtime", decimal(attributes.mtime).as_bytes());
    }
    let owner = attributes.owner.as_ref();
    let (user, group) = (owner.map(|it| &it.user), owner.map(|it| &it.group));
    let [uid, gid] = [user, group].map(|account| u64::from(account.map_or(0, Account::id)));
    header.set_uid(uid);
    header.set_gid(gid);
    records.number(b"uid", uid, ID_FIELD_MAX);
    records.number(b"gid", gid, ID_FIELD_MAX);
    if let Some(fields) = header.as_ustar_mut() {
        records.text(b"uname", &mut fields.uname, user.map_or("", Account::name).as_bytes());
        records.text(b"gname", &mut fields.gname, group.map_or("", Account::name).as_bytes());
    }
    records.attributes(attributes);
    header.set_cksum();
    (header, records)
}

/// A time as a decimal number of seconds. Before 1970 the fraction counts backwards too.
fn decimal(Time { secs, nanos }: Time) -> String {
    if secs < 0 && nanos > 0 {
        format!("-{}.{:09}", (secs + 1).unsigned_abs(), NANOS_PER_SECOND.saturating_sub(nanos))
    } else {
        format!("{secs}.{nanos:09}")
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::content_id::ContentId;
    use pickbox_types::owner::Owner;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The lengths around 10, 100 and 1000 are those at which the length gains a digit.
        #[test]
        fn a_record_begins_with_its_own_length(length in prop_oneof![0..12_usize, 85..100_usize, 985..1000_usize]) {
            let mut records = PaxRecords::default();
            records.add(b"k", &vec![b'v'; length]);
            let start = format!("{} k=", records.bytes.len());
            prop_assert!(records.bytes.starts_with(start.as_bytes()));
        }
    }

    #[test]
    fn what_a_header_cannot_hold_is_in_records() {
        let (path, name) = (RelPath::new("n".repeat(100)).unwrap(), "u".repeat(32));
        let user = Account::new(name.clone(), 3_000_000).unwrap();
        let owner = Some(Owner { user, group: Account::new("staff".to_owned(), 50).unwrap() });
        let mtime = Time { secs: -2, nanos: 750_000_000 };
        let attributes = Attributes { mode: 0o640, mtime, owner, ..Attributes::default() };
        let body = Body::File { size: 1 << 33, content: ContentId::of(b"") };
        let (header, records) = describe(&path, (&body, &attributes), None);
        let wanted = format!(
            "110 path={path}\n19 size=8589934592\n22 mtime=-1.250000000\n15 uid=3000000\n42 uname={name}\n"
        );
        assert_eq!(String::from_utf8(records.bytes).unwrap(), wanted);
        assert_eq!((header.groupname().unwrap(), header.gid().unwrap()), (Some("staff"), 50));
    }
}
