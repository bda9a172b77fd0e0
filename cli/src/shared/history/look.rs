//! `pickbox ls`, `stat` and `get` with `--at`. They print what they print for the present, and add owners, access
//! lists and extended attributes.

use std::io::Write;

use pickbox_admin::Code;
use pickbox_admin::files::client::{FileError, Opened, TreeWalk};
use pickbox_admin::files::{EntryReport, NamedEntry};
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_client::moment::AtArgument;
use pickbox_client::{NodeClient, Session};
use pickbox_raft_core::ids::Index;
use pickbox_support::terminal::escaped;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::Entry;
use pickbox_types::hasher::Hasher;
use pickbox_types::name::RelPath;
use pickbox_types::past::{Depth, PastEntry};
use pickbox_types::record::Body;
use serde::Serialize;

use super::rights::RightsReport;
use super::view::PastView;

/// An entry with the fields of `STAT`, and its rights.
#[derive(Debug, Serialize)]
pub(crate) struct FullReport {
    #[serde(flatten)]
    pub(crate) entry: EntryReport,
    #[serde(flatten)]
    rights: RightsReport,
}

impl FullReport {
    pub(crate) fn of(entry: &PastEntry) -> Self {
        Self { entry: entry_report(entry), rights: RightsReport::of(&entry.attributes) }
    }

    /// The lines that `pickbox stat` prints about the rights.
    pub(crate) fn rights_lines(&self) -> String {
        let RightsReport { owner, acl, default_acl, xattrs } = &self.rights;
        let single = [("owner", owner), ("acl", acl), ("default_acl", default_acl)];
        let single = single.into_iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let all = single.chain(xattrs.iter().map(|xattr| ("xattr", xattr)));
        all.map(|(key, value)| [key, ": ", &escaped(value), "\n"].concat()).collect()
    }
}

/// The fields of `STAT`.
pub(crate) fn entry_report(entry: &PastEntry) -> EntryReport {
    let PastEntry { body, attributes, version, author, .. } = entry;
    let mtime = (*body != Body::Directory).then_some(attributes.mtime);
    let (body, author) = (body.clone(), author.clone());
    Entry { version: *version, body, mode: attributes.mode, mtime, author }.into()
}

/// A page of a directory, with the fields of `LIST`.
#[derive(Debug, Serialize)]
pub(crate) struct PastListing {
    index: Index,
    entries: Vec<ListedAt>,
    more: bool,
}

#[derive(Debug, Serialize)]
struct ListedAt {
    #[serde(flatten)]
    named: NamedEntry,
    #[serde(flatten)]
    rights: RightsReport,
}

impl PastListing {
    pub(crate) fn entries(&self) -> Vec<&NamedEntry> {
        self.entries.iter().map(|it| &it.named).collect()
    }
}

/// Lists a directory, and gives `show` at least one page.
pub(crate) fn list_at(
    session: &Session,
    word: &str,
    at: &AtArgument,
    freshness: Freshness,
    mut show: impl FnMut(&PastListing) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let mut node = session.client()?;
    let view = PastView::of_word(session, &mut node, &format!("{word}/"), at, freshness)?;
    if !view.is_there() {
        return Err(view.not_found(session));
    }
    let mut walk = TreeWalk::new(&view.path, view.moment.index, Depth::One);
    let mut page = PastListing { index: view.moment.index, entries: Vec::new(), more: true };
    while let Some(entries) = node.ask(|client| walk.next_page(client))? {
        if !page.entries.is_empty() {
            show(&page)?;
        }
        let listed = |(path, entry): (RelPath, PastEntry)| {
            let name = RelPath::root().join(&path.split()?.1);
            let FullReport { entry, rights } = FullReport::of(&entry);
            Some(ListedAt { named: NamedEntry { name, entry }, rights })
        };
        page.entries = entries.into_iter().filter_map(listed).collect();
    }
    show(&PastListing { more: false, ..page })
}

/// What was at a path, with the fields of `STAT`.
#[derive(Debug, Serialize)]
pub(crate) struct StatAt {
    #[serde(skip)]
    pub(crate) path: RelPath,
    pub(crate) index: Index,
    pub(crate) entry: Option<FullReport>,
}

pub(crate) fn stat_at(
    session: &Session,
    word: &str,
    at: &AtArgument,
    freshness: Freshness,
) -> Result<StatAt, CliError> {
    let PastView { path, moment, entry, .. } =
        PastView::of_word(session, &mut session.client()?, word, at, freshness)?;
    if path.is_root() {
        let text =
            "The top of the folder has no entry of its own. `pickbox ls ./ --at TIME` lists it.";
        return Err(CliError::Cluster(text.to_owned()));
    }
    Ok(StatAt { path, index: moment.index, entry: entry.as_ref().map(FullReport::of) })
}

/// A regular file at a moment.
pub(crate) struct PastFile {
    pub(crate) path: RelPath,
    index: Index,
    version: Index,
    size: u64,
    content: ContentId,
}

impl PastFile {
    pub(crate) fn find(
        session: &Session,
        node: &mut NodeClient,
        word: &str,
        at: &AtArgument,
        freshness: Freshness,
    ) -> Result<Self, CliError> {
        let view = PastView::of_word(session, node, word, at, freshness)?;
        let (code, kind, command) = match view.entry {
            Some(PastEntry { body: Body::File { size, content }, version, .. }) => {
                return Ok(Self {
                    path: view.path,
                    index: view.moment.index,
                    version,
                    size,
                    content,
                });
            }
            _ if view.is_directory() => (Code::IsADirectory, "directory", "export"),
            Some(_) => (Code::NotAFile, "symlink", "stat"),
            None => return Err(view.not_found(session)),
        };
        let (name, index) = (session.name(&view.path), view.moment.index);
        let text = format!(
            "{name} is a {kind} at index {index}: use `pickbox {command} {} --at @{index}`",
            session.word(&view.path)
        );
        Err(CliError::Refused { code, text })
    }

    /// Writes the verified content. `told` is called with the number of bytes received and their total.
    pub(crate) fn get(
        &self,
        node: &mut NodeClient,
        out: &mut dyn Write,
        told: &mut dyn FnMut(u64, u64),
    ) -> Result<Opened, FileError> {
        let Self { index, version, size, content, .. } = *self;
        let hasher = content.is_tree().then(Hasher::default);
        let mut counted =
            CountedWriter { out, bytes: 0, told: &mut |bytes| told(bytes, size), hasher };
        node.client.content(size, content, &mut counted)?;
        let sha256 = Some(counted.hasher.map_or(content, |hasher| hasher.finish().into_id()));
        Ok(Opened { handle: 0, size, version, index, sha256 })
    }
}

/// Reports how many bytes were written.
struct CountedWriter<'a> {
    out: &'a mut dyn Write,
    bytes: u64,
    told: &'a mut dyn FnMut(u64),
    /// If the id of the content is not its SHA-256.
    hasher: Option<Hasher>,
}

impl Write for CountedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.bytes += u64::try_from(count).unwrap_or(0);
        self.hasher.iter_mut().for_each(|it| it.update(bytes.get(..count).unwrap_or_default()));
        (self.told)(self.bytes);
        Ok(count)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.out.flush()
    }
}
