//! Copies the tree of a moment into a [`TreeSink`].
//!
//! One thread lists the tree, a second one reads and verifies contents, and the caller's thread writes. They pass
//! on small batches through bounded channels, so memory does not grow with the tree.

use std::collections::BTreeMap;
use std::io::{self, Write};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use pickbox_admin::Code;
use pickbox_admin::files::client::FileError;
use pickbox_admin::node::Freshness;
use pickbox_admin::table::bytes_words;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::Progress;
use pickbox_client::local_copy::{LocalCopies, PIECE_BYTES, VerifiedFile};
use pickbox_client::{NodeClient, Session, failed};
use pickbox_fs::File;
use pickbox_restore::holes::{DataParts, HoleFinder};
use pickbox_restore::part::Part;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::past::PastEntry;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::time::Time;
use serde::Serialize;

use super::sink::TreeSink;
use crate::shared::history::view::PastView;

/// Batches that wait between two threads.
const BATCHES_AHEAD: usize = 2;
/// A batch ends when its files have this size.
const BATCH_BYTES: u64 = 1 << 20;

/// 2000-01-01, for the directories whose time is not known.
const DIRECTORY_TIME: Time = Time { secs: 946_684_800, nanos: 0 };

/// A tree at a moment, and its place in a copy.
#[derive(Debug)]
pub(crate) struct TreeCopy {
    /// The top of the tree.
    pub(crate) top: PastView,
    /// The path that the top gets in the copy.
    pub(crate) to: RelPath,
}

/// What was copied.
#[derive(Debug, Default, Serialize)]
pub(crate) struct CopyTally {
    pub(crate) files: u64,
    pub(crate) directories: u64,
    pub(crate) symlinks: u64,
    pub(crate) bytes: u64,
    /// The files that were left out because no node has their content.
    pub(crate) missing: u64,
}

/// Where the bytes of an entry come from.
enum Supply {
    /// All of them, verified. Only files have any.
    Ready(Vec<u8>),
    /// A large file in the folder on this host.
    Local(VerifiedFile),
    /// The daemon, piece by piece.
    Daemon,
    /// No node has them.
    Gone,
}

/// The files on this host that may have contents of the tree.
struct LocalFiles {
    busy: BTreeMap<ContentId, File>,
    folder: Option<LocalCopies>,
}

type ListedPage = Result<Vec<(RelPath, PastEntry)>, CliError>;
type SuppliedBatch = Result<Vec<(RelPath, SuppliedEntry, Supply)>, CliError>;

/// An entry, and the parts with data if it is a file with holes.
struct SuppliedEntry {
    body: Body,
    attributes: Attributes,
    parts: Option<DataParts>,
}

impl SuppliedEntry {
    /// Finds its bytes, and its parts if the sink `needs_holes`. `path` is its path in the folder.
    fn find_supply(
        &mut self,
        node: &mut NodeClient,
        local: &mut LocalFiles,
        path: &RelPath,
        needs_holes: bool,
    ) -> Result<Supply, CliError> {
        let Body::File { size: size @ 1.., content } = self.body else {
            return Ok(Supply::Ready(Vec::new()));
        };
        let mut holes = (needs_holes && HoleFinder::is_needed(size)).then(HoleFinder::default);
        let supply = find(node, local, (path, size, content), holes.as_mut())?;
        self.parts = holes.and_then(HoleFinder::finish);
        Ok(supply)
    }
}

/// Copies entries one at a time, for a tree that is no moment of the past.
pub(super) struct EntryCopier<'a> {
    node: NodeClient,
    local: LocalFiles,
    output: CopyOutput<'a>,
}

impl<'a> EntryCopier<'a> {
    /// The node of the session must be on this host.
    pub(super) fn new(session: &Session, sink: &'a mut dyn TreeSink) -> Result<Self, CliError> {
        let folder = session.folder().as_deref().and_then(LocalCopies::open);
        let progress = Progress::new("exporting".to_owned());
        Ok(Self {
            node: session.client()?,
            local: LocalFiles { busy: BTreeMap::new(), folder },
            output: CopyOutput { sink, tally: CopyTally::default(), progress },
        })
    }

    /// Adds an entry of the folder, whose content is a version of the cluster. Returns false if that is gone.
    pub(super) fn add(
        &mut self,
        path: &RelPath,
        to: &RelPath,
        body: Body,
        attributes: Attributes,
    ) -> Result<bool, CliError> {
        let mut entry = SuppliedEntry { body, attributes, parts: None };
        let needs_holes = self.output.sink.needs_holes();
        let supply = entry.find_supply(&mut self.node, &mut self.local, path, needs_holes)?;
        self.output.show_progress();
        self.output.add(&mut self.node, to, &entry, supply)
    }

    /// Adds a file that is not empty. `read` gives its next bytes from an offset on.
    pub(super) fn add_by_pieces(
        &mut self,
        to: &RelPath,
        body: Body,
        attributes: Attributes,
        mut read: impl FnMut(u64) -> Result<Vec<u8>, CliError>,
    ) -> Result<(), CliError> {
        let entry = SuppliedEntry { body, attributes, parts: None };
        let mut done = 0;
        while matches!(entry.body, Body::File { size, .. } if done < size) {
            let piece = read(done)?;
            self.output.piece(to, &entry, &mut done, &piece)?;
        }
        self.output.tally.files += 1;
        self.output.sink.end()
    }

    /// Counts an entry that is left out, and clears the line of progress for a message.
    pub(super) fn count_missing(&mut self) {
        self.output.count_missing();
    }

    pub(super) fn finish(self) -> Result<CopyTally, CliError> {
        self.output.sink.finish()?;
        Ok(self.output.tally)
    }
}

impl TreeCopy {
    /// Copies the tree. `missing` gets the path of each file whose content is gone; the copy goes on without it.
    pub(crate) fn run(
        &self,
        session: &Session,
        sink: &mut dyn TreeSink,
        missing: &mut dyn FnMut(&RelPath),
    ) -> Result<CopyTally, CliError> {
        let (lister, mut reader, node) = (session.client()?, session.client()?, session.client()?);
        let busy = super::busy_files::copies(&mut reader, &self.top);
        let folder = session.folder().filter(|_| session.is_local());
        let (progress, needs_holes) = (Progress::new("exporting".to_owned()), sink.needs_holes());
        let mut output = CopyOutput { sink, tally: CopyTally::default(), progress };
        std::thread::scope(|scope| {
            let ((page_out, pages), (batch_out, batches)) =
                (bounded(BATCHES_AHEAD), bounded(BATCHES_AHEAD));
            scope.spawn(move || self.list(lister, &page_out));
            scope.spawn(move || {
                let folder = folder.as_deref().and_then(LocalCopies::open);
                supply(reader, LocalFiles { busy, folder }, needs_holes, &pages, &batch_out);
            });
            self.write(node, &batches, &mut output, missing)
        })?;
        // A thread that panicked has ended the scope before this, so the tree is complete.
        output.sink.finish()?;
        Ok(output.tally)
    }

    fn list(&self, mut node: NodeClient, pages: &Sender<ListedPage>) {
        let mut walk = Part::whole(&self.top.path).walk(self.top.moment.index);
        while let Some(page) = walk.next_page(&mut node.past(Freshness::Local)).transpose() {
            let is_last = page.is_err();
            if pages.send(page).is_err() || is_last {
                return;
            }
        }
    }

    fn write(
        &self,
        mut node: NodeClient,
        batches: &Receiver<SuppliedBatch>,
        output: &mut CopyOutput<'_>,
        missing: &mut dyn FnMut(&RelPath),
    ) -> Result<(), CliError> {
        loop {
            let batch = match batches.recv_timeout(Progress::INTERVAL) {
                Ok(batch) => batch?,
                Err(RecvTimeoutError::Timeout) => Vec::new(),
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            };
            for (path, entry, supply) in batch {
                let moved = (self.top.path != self.to).then_some(&path);
                let moved = moved.and_then(|path| path.rebased(&self.top.path, &self.to));
                if !output.add(&mut node, moved.as_ref().unwrap_or(&path), &entry, supply)? {
                    output.count_missing();
                    missing(&path);
                }
            }
            output.show_progress();
        }
    }
}

/// Finds the bytes for each entry, until the pages end or nobody takes the batches.
fn supply(
    mut node: NodeClient,
    mut local: LocalFiles,
    needs_holes: bool,
    pages: &Receiver<ListedPage>,
    batches: &Sender<SuppliedBatch>,
) {
    let mut work = || -> Result<(), CliError> {
        for page in pages {
            let (mut batch, mut bytes) = (Vec::new(), 0_u64);
            let mut entries = page?.into_iter().peekable();
            while let Some((path, mut entry)) = entries.next() {
                if let Body::File { size, .. } = entry.body {
                    bytes = bytes.saturating_add(size);
                }
                if entry.body == Body::Directory && entry.attributes.mtime == Time::default() {
                    entry.attributes.mtime = DIRECTORY_TIME;
                }
                let PastEntry { body, attributes, .. } = entry;
                let mut entry = SuppliedEntry { body, attributes, parts: None };
                let supply = entry.find_supply(&mut node, &mut local, &path, needs_holes)?;
                batch.push((path, entry, supply));
                if bytes >= BATCH_BYTES || entries.peek().is_none() {
                    if batches.send(Ok(std::mem::take(&mut batch))).is_err() {
                        return Ok(());
                    }
                    bytes = 0;
                }
            }
        }
        Ok(())
    };
    if let Err(error) = work() {
        // If nobody takes it, the writer has an error of its own.
        let _ = batches.send(Err(error));
    }
}

/// Finds a content, and gives all its bytes to `holes`. A large one from the daemon must be read twice for that.
fn find(
    node: &mut NodeClient,
    local: &mut LocalFiles,
    (path, size, content): (&RelPath, u64, ContentId),
    mut holes: Option<&mut HoleFinder>,
) -> Result<Supply, CliError> {
    let (busy, copies) = (local.busy.remove(&content), local.folder.as_mut());
    let fetched = if size > PIECE_BYTES || busy.is_some() {
        if let Some(file) = busy.or_else(|| copies?.file(path))
            && let Some(file) = VerifiedFile::new(file, size, content, holes.as_deref_mut())
        {
            return Ok(Supply::Local(file));
        }
        let Some(holes) = holes else { return Ok(Supply::Daemon) };
        *holes = HoleFinder::default();
        node.client.content(size, content, holes).map(|()| Supply::Daemon)
    } else {
        let mut bytes =
            copies.and_then(|copies| copies.read(path, size, content)).unwrap_or_default();
        let read =
            if bytes.is_empty() { node.client.content(size, content, &mut bytes) } else { Ok(()) };
        if let Some(holes) = holes {
            holes.update(&bytes);
        }
        read.map(|()| Supply::Ready(bytes))
    };
    match fetched {
        Err(error) if error.has(Code::Gone) => Ok(Supply::Gone),
        fetched => fetched.map_err(|error| failed(&node.target, error)),
    }
}

/// The sink, and what it has received.
struct CopyOutput<'a> {
    sink: &'a mut dyn TreeSink,
    tally: CopyTally,
    progress: Progress,
}

impl CopyOutput<'_> {
    /// Adds an entry. Returns false if it was left out because its content is gone.
    fn add(
        &mut self,
        node: &mut NodeClient,
        path: &RelPath,
        entry: &SuppliedEntry,
        supply: Supply,
    ) -> Result<bool, CliError> {
        let mut done = 0;
        match supply {
            Supply::Gone => return Ok(false),
            Supply::Ready(bytes) => {
                self.begin(path, entry)?;
                self.sink.write(&bytes)?;
                done = wide(bytes.len());
                self.tally.bytes += done;
            }
            Supply::Local(file) => file.copy(|piece| self.piece(path, entry, &mut done, piece))?,
            Supply::Daemon => {}
        }
        if let Body::File { size, content } = entry.body
            && done < size
        {
            let mut rest = Remainder { output: self, path, entry, done, skip: done, error: None };
            let fetched = node.client.content(size, content, &mut rest);
            match (fetched, rest.error) {
                (_, Some(error)) => return Err(error),
                (Err(error), _) if error.has(Code::Gone) && rest.done == 0 => return Ok(false),
                (Err(FileError::Refused { code, text }), _) => {
                    let text = format!("{path}: {text}");
                    return Err(failed(&node.target, FileError::Refused { code, text }));
                }
                (fetched, _) => fetched.map_err(|error| failed(&node.target, error))?,
            }
        }
        self.sink.end()?;
        *match entry.body {
            Body::File { .. } => &mut self.tally.files,
            Body::Directory => &mut self.tally.directories,
            Body::Symlink { .. } => &mut self.tally.symlinks,
        } += 1;
        Ok(true)
    }

    fn begin(
        &mut self,
        path: &RelPath,
        SuppliedEntry { body, attributes, parts }: &SuppliedEntry,
    ) -> Result<(), CliError> {
        self.sink.begin(path, body, attributes, parts.as_ref())
    }

    /// Writes a piece of a large file after `done` bytes. The file begins only with its first piece, so one whose
    /// content is gone leaves no trace.
    fn piece(
        &mut self,
        path: &RelPath,
        entry: &SuppliedEntry,
        done: &mut u64,
        piece: &[u8],
    ) -> Result<(), CliError> {
        if *done == 0 {
            self.begin(path, entry)?;
        }
        self.sink.write(piece)?;
        *done += wide(piece.len());
        self.tally.bytes += wide(piece.len());
        self.show_progress();
        Ok(())
    }

    fn count_missing(&mut self) {
        self.tally.missing += 1;
        // This clears the line of progress.
        self.progress = Progress::new("exporting".to_owned());
    }

    fn show_progress(&mut self) {
        if self.progress.is_seen() {
            let CopyTally { files, bytes, .. } = self.tally;
            self.progress.tell_text(&format!("{files} files, {}", bytes_words(bytes)));
        }
    }
}

/// Takes a whole content from the daemon, and writes the part that the local file did not provide.
struct Remainder<'a, 'b> {
    output: &'a mut CopyOutput<'b>,
    path: &'a RelPath,
    entry: &'a SuppliedEntry,
    done: u64,
    skip: u64,
    /// The error of the sink.
    error: Option<CliError>,
}

impl Write for Remainder<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let skipped = usize::try_from(self.skip).unwrap_or(usize::MAX).min(bytes.len());
        self.skip -= wide(skipped);
        if let Some(piece) = bytes.get(skipped..).filter(|piece| !piece.is_empty())
            && let Err(error) = self.output.piece(self.path, self.entry, &mut self.done, piece)
        {
            self.error = Some(error);
            return Err(io::ErrorKind::Other.into());
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn wide(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}
