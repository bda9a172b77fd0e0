//! The tables of the chunk index.
//!
//! Each list has a number, higher for later ones. A long list is written and removed page by page. It counts only while
//! [`NUMBERS`] names it, which is written last and removed first.

use std::ops::Bound;

use pickbox_types::content_id::ContentId;
use redb::{Error, ReadableTable, Table, TableDefinition, WriteTransaction};

use crate::contents::chunks::{
    Chunk, ChunkId, PAGE_CHUNKS_MAX, PageSummary, decode_page, encode_page, page_at,
};

/// A chunk, and the number of a list that has it.
pub(crate) type PlaceKey = [u8; 16];

/// The content of each list, whole or not.
const CONTENTS: TableDefinition<'_, u64, [u8; 32]> = TableDefinition::new("contents");
/// The whole list of each content.
const NUMBERS: TableDefinition<'_, [u8; 32], u64> = TableDefinition::new("numbers");
/// The pages by list and offset.
const PAGES: TableDefinition<'_, (u64, u64), &[u8]> = TableDefinition::new("pages");
/// The offset of a chunk in a list.
const PLACES: TableDefinition<'_, &PlaceKey, u64> = TableDefinition::new("places");

/// Contents that are tried for one chunk.
const PLACES_MAX: usize = 8;

/// A list in the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexedList {
    pub(crate) number: u64,
    pub(crate) content: ContentId,
    pub(crate) is_whole: bool,
}

/// The open tables.
pub(crate) struct ChunkTables<'t> {
    contents: Table<'t, u64, [u8; 32]>,
    numbers: Table<'t, [u8; 32], u64>,
    pages: Table<'t, (u64, u64), &'static [u8]>,
    places: Table<'t, &'static PlaceKey, u64>,
}

fn place_key(id: ChunkId, number: u64) -> PlaceKey {
    let mut bytes = id.into_iter().chain(number.to_be_bytes());
    std::array::from_fn(|_| bytes.next().unwrap_or_default())
}

fn number_in(key: &PlaceKey) -> u64 {
    key.last_chunk().copied().map_or(0, u64::from_be_bytes)
}

fn decoded(offset: u64, page: &[u8]) -> Result<Vec<Chunk>, Error> {
    decode_page(offset, page).ok_or_else(|| Error::Corrupted("invalid page of chunks".to_owned()))
}

impl<'t> ChunkTables<'t> {
    pub(super) fn open(txn: &'t WriteTransaction) -> Result<Self, Error> {
        Ok(Self {
            contents: txn.open_table(CONTENTS)?,
            numbers: txn.open_table(NUMBERS)?,
            pages: txn.open_table(PAGES)?,
            places: txn.open_table(PLACES)?,
        })
    }

    /// The number of a content's whole list.
    pub(crate) fn number(&self, content: ContentId) -> Result<Option<u64>, Error> {
        Ok(self.numbers.get(content.0)?.map(|number| number.value()))
    }

    /// The chunks of a content from `offset` to the end of their page.
    pub(super) fn page(
        &self,
        content: ContentId,
        offset: u64,
    ) -> Result<Option<Vec<Chunk>>, Error> {
        let Some(number) = self.number(content)? else { return Ok(None) };
        let Some(row) = self.pages.range((number, 0)..=(number, offset))?.next_back() else {
            return Ok(None);
        };
        let (key, page) = row?;
        Ok(Some(page_at(&decoded(key.value().1, page.value())?, offset).to_vec()))
    }

    /// Contents that have a chunk, with its offset in each; the newest first.
    pub(crate) fn places(&self, id: ChunkId) -> Result<Vec<(ContentId, u64)>, Error> {
        let mut places = Vec::new();
        let (first, last) = (place_key(id, 0), place_key(id, u64::MAX));
        for row in self.places.range(&first..=&last)?.rev().take(PLACES_MAX) {
            let (key, offset) = row?;
            let content = self.contents.get(number_in(key.value()))?;
            places.extend(content.map(|content| (ContentId(content.value()), offset.value())));
        }
        Ok(places)
    }

    /// The chunks after this one in the newest list that has it, to the end of their page.
    pub(crate) fn successors(&self, id: ChunkId) -> Result<Vec<Chunk>, Error> {
        let Some(&(content, offset)) = self.places(id)?.first() else { return Ok(Vec::new()) };
        Ok(self.page(content, offset)?.into_iter().flatten().skip(1).collect())
    }

    /// The page of a summary, if a list has its chunks in a row. They may lie on two pages there.
    pub(crate) fn expand(&self, summary: &PageSummary) -> Result<Option<Vec<Chunk>>, Error> {
        for (content, offset) in self.places(summary.first)? {
            let mut chunks = self.page(content, offset)?.unwrap_or_default();
            if let Some(last) = chunks.last().filter(|_| chunks.len() < summary.count.into()) {
                chunks.extend(self.page(content, last.end())?.unwrap_or_default());
            }
            chunks.truncate(summary.count.into());
            if let Some(page) = summary.expand(&chunks) {
                return Ok(Some(page));
            }
        }
        Ok(None)
    }

    /// Up to `limit` lists before the one with this number, the newest first.
    pub(crate) fn lists_before(
        &self,
        number: u64,
        limit: usize,
    ) -> Result<Vec<IndexedList>, Error> {
        let mut lists = Vec::new();
        for row in self.contents.range(..number)?.rev().take(limit) {
            let (number, content) = row?;
            let (number, content) = (number.value(), ContentId(content.value()));
            lists.push(IndexedList {
                number,
                content,
                is_whole: self.number(content)? == Some(number),
            });
        }
        Ok(lists)
    }

    /// Whether a list has exactly these chunks, and each of them can be found.
    pub(crate) fn has_chunks(&self, number: u64, chunks: &[Chunk]) -> Result<bool, Error> {
        let mut stored = self.pages.range((number, 0)..=(number, u64::MAX))?;
        for page in chunks.chunks(PAGE_CHUNKS_MAX) {
            if stored
                .next()
                .transpose()?
                .is_none_or(|(_, bytes)| bytes.value() != encode_page(page))
            {
                return Ok(false);
            }
            for chunk in page {
                let offset = self.places.get(&place_key(chunk.id, number))?;
                let there = offset.and_then(|offset| page_at(chunks, offset.value()).first());
                if there.is_none_or(|there| there.id != chunk.id) {
                    return Ok(false);
                }
            }
        }
        Ok(stored.next().is_none())
    }

    /// Looks at `limit` places after this one: how many belong to no list, and the last one.
    pub(crate) fn orphans(
        &self,
        after: Option<PlaceKey>,
        limit: usize,
    ) -> Result<(u64, Option<PlaceKey>), Error> {
        let (mut orphans, mut last) = (0, None);
        let start = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        for row in self.places.range((start, Bound::Unbounded))?.take(limit) {
            let key = *row?.0.value();
            orphans += u64::from(self.contents.get(number_in(&key))?.is_none());
            last = Some(key);
        }
        Ok((orphans, last))
    }

    /// Begins a list, and returns its number.
    pub(super) fn begin_list(&mut self, content: ContentId) -> Result<u64, Error> {
        let number =
            self.contents.last()?.map_or(0, |(number, _)| number.value().saturating_add(1));
        self.contents.insert(number, content.0)?;
        Ok(number)
    }

    pub(super) fn add_page(&mut self, number: u64, chunks: &[Chunk]) -> Result<(), Error> {
        let offset = chunks.first().map_or(0, |chunk| chunk.offset);
        self.pages.insert((number, offset), encode_page(chunks).as_slice())?;
        for chunk in chunks {
            self.places.insert(&place_key(chunk.id, number), chunk.offset)?;
        }
        Ok(())
    }

    pub(super) fn end_list(&mut self, number: u64, content: ContentId) -> Result<(), Error> {
        self.numbers.insert(content.0, number)?;
        Ok(())
    }

    /// Removes one page of a list. Returns whether nothing is left of it.
    pub(super) fn remove_page(&mut self, number: u64) -> Result<bool, Error> {
        let Some(content) = self.contents.get(number)?.map(|it| it.value()) else {
            return Ok(true);
        };
        if self.number(ContentId(content))? == Some(number) {
            self.numbers.remove(content)?;
        }
        let first = self.pages.range((number, 0)..=(number, u64::MAX))?.next().transpose()?;
        let first = first.map(|(key, page)| (key.value(), decoded(key.value().1, page.value())));
        let Some((key, chunks)) = first else {
            self.contents.remove(number)?;
            return Ok(true);
        };
        for chunk in chunks? {
            self.places.remove(&place_key(chunk.id, number))?;
        }
        self.pages.remove(key)?;
        Ok(false)
    }
}
