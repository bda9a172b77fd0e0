//! Writes a tree as a tar archive in the pax format (pax(1p)).
//!
//! The archive depends on nothing but the entries that it is given, so every node writes the same bytes.

use std::io::{self, Write};

use pickbox_store::name::RelPath;
use pickbox_store::owner::Account;
use pickbox_store::record::{Attributes, Body};
use pickbox_store::time::Time;
use pickbox_store::xattr::XATTR_PREFIX;
use tar::{EntryType, Header};

use super::sink::TreeSink;
use crate::commands::past::rights::{list_text, safe_mode};
use crate::exit::CliError;

/// Headers and contents fill whole blocks.
const BLOCK_BYTES: usize = 512;
/// The largest size or time that a header holds in octal digits.
const LONG_FIELD_MAX: u64 = 0o77_777_777_777;
/// The largest number of a user or group that a header holds in octal digits.
const ID_FIELD_MAX: u64 = 0o7_777_777;
const NANOS_PER_SECOND: u32 = 1_000_000_000;

/// A tar archive that is being written. Without [`TreeSink::finish`] it has no end marker.
pub(super) struct Archive<W> {
    out: W,
    /// The bytes in the last block of the current file.
    in_block: usize,
}

impl<W: Write> Archive<W> {
    pub(super) fn new(out: W) -> Self {
        Self { out, in_block: 0 }
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        self.in_block = (self.in_block + bytes.len()) % BLOCK_BYTES;
        self.out.write_all(bytes).map_err(cannot_write)
    }

    fn fill_block(&mut self) -> Result<(), CliError> {
        let zeros = [0; BLOCK_BYTES];
        self.put(zeros.get(..(BLOCK_BYTES - self.in_block) % BLOCK_BYTES).unwrap_or_default())
    }
}

impl<W: Write> TreeSink for Archive<W> {
    fn begin(
        &mut self,
        path: &RelPath,
        body: &Body,
        attributes: &Attributes,
    ) -> Result<(), CliError> {
        let (header, records) = describe(path, body, attributes);
        if !records.0.is_empty() {
            let mut extended = Header::new_ustar();
            fill(&mut extended.as_old_mut().name, b"PaxHeader");
            extended.set_entry_type(EntryType::XHeader);
            extended.set_mode(0o600);
            extended.set_uid(0);
            extended.set_gid(0);
            extended.set_size(u64::try_from(records.0.len()).unwrap_or(u64::MAX));
            extended.set_cksum();
            self.put(extended.as_bytes())?;
            self.put(&records.0)?;
            self.fill_block()?;
        }
        self.put(header.as_bytes())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        self.put(bytes)
    }

    fn end(&mut self) -> Result<(), CliError> {
        self.fill_block()
    }

    fn finish(&mut self) -> Result<(), CliError> {
        self.put(&[0; 2 * BLOCK_BYTES])?;
        self.out.flush().map_err(cannot_write)
    }
}

fn cannot_write(error: io::Error) -> CliError {
    CliError::local("Cannot write the archive")(error)
}

/// The records of an extended header. The crate `tar` takes only keys in UTF-8, which the name of an extended
/// attribute need not be.
#[derive(Default)]
struct PaxRecords(Vec<u8>);

impl PaxRecords {
    /// Adds `LENGTH KEY=VALUE\n`, where the length includes its own digits.
    fn add(&mut self, key: &[u8], value: &[u8]) {
        let rest = key.len() + value.len() + 3;
        let digits = |number: usize| usize::try_from(number.ilog10()).unwrap_or(0) + 1;
        let length = (rest + digits(rest + digits(rest))).to_string();
        for part in [length.as_bytes(), b" ", key, b"=", value, b"\n"] {
            self.0.extend_from_slice(part);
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
            self.add(b"SCHILY.acl.access", list_text(safe_mode(attributes), list).as_bytes());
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

/// The header of an entry, and the records for what it cannot hold.
fn describe(path: &RelPath, body: &Body, attributes: &Attributes) -> (Header, PaxRecords) {
    let (mut header, mut records) = (Header::new_ustar(), PaxRecords::default());
    let (kind, size, target, slash): (_, _, &[u8], &[u8]) = match body {
        Body::File { size, .. } => (EntryType::Regular, *size, b"", b""),
        Body::Directory => (EntryType::Directory, 0, b"", b"/"),
        Body::Symlink { target } => (EntryType::Symlink, 0, target, b""),
    };
    header.set_entry_type(kind);
    records.text(b"path", &mut header.as_old_mut().name, &[path.as_bytes(), slash].concat());
    records.text(b"linkpath", &mut header.as_old_mut().linkname, target);
    // With an access list, the group bits are not its mask but the rights of the owning group. So the group
    // gains nothing if the list is not extracted.
    header.set_mode(if kind == EntryType::Symlink { 0o777 } else { safe_mode(attributes).into() });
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
    use pickbox_store::content_id::ContentId;
    use pickbox_store::owner::Owner;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The lengths around 10, 100 and 1000 are those at which the length gains a digit.
        #[test]
        fn a_record_begins_with_its_own_length(length in prop_oneof![0..12_usize, 85..100_usize, 985..1000_usize]) {
            let mut records = PaxRecords::default();
            records.add(b"k", &vec![b'v'; length]);
            let start = format!("{} k=", records.0.len());
            prop_assert!(records.0.starts_with(start.as_bytes()));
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
        let (header, records) = describe(&path, &body, &attributes);
        let wanted = format!(
            "110 path={path}\n19 size=8589934592\n22 mtime=-1.250000000\n15 uid=3000000\n42 uname={name}\n"
        );
        assert_eq!(String::from_utf8(records.0).unwrap(), wanted);
        assert_eq!((header.groupname().unwrap(), header.gid().unwrap()), (Some("staff"), 50));
    }
}
