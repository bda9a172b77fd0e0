//! Reads the ignore files of the log, and keeps them in the index.
//!
//! The rules must be in force from the moment of a start, and a search of all records for them would be slow. So they
//! are stored in the index. An ignore file whose bytes are not on this node yet has *unknown* rules: everything below
//! it is left alone until they are fetched, since any file there may be a secret.

use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::ignored::{BadLine, IGNORE_BYTES_MAX, Rules, is_ignore_file};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId, Record};
use serde::{Deserialize, Serialize};

use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::whole_name;
use crate::engine::lifecycle::engine_tables::set_meta_of;
use crate::engine::ports::WatchRequest;
use crate::engine::sightings::ignoring::{RuleChange, RuleFile, Walk};
use crate::engine::state::Engine;

/// The row of the engine's own table with the rules that the log has, as of the index.
const IGNORE_ROW: &str = "ignore";
/// Bytes of ignore files in that row, which is written whole at each change. Further files have a [`text_row`] each.
const ROW_TEXT_BYTES_MAX: usize = 64 * 1024;

/// The name of the row with the bytes of one ignore file.
fn text_row(content: ContentId) -> String {
    format!("{IGNORE_ROW}.{content}")
}

/// An ignore file in the index: its identity, directory, content, size, and its bytes unless they are unknown or
/// have a row of their own.
#[derive(Debug, Serialize, Deserialize)]
struct StoredRules(FileId, FileId, ContentId, u64, Option<Vec<u8>>);

impl Engine {
    /// Loads the rules from the index, and the *pins*, which keep files ignored that have lost their rule. An index
    /// without rules, or a state that was just taken over from another node, has all its records searched once.
    pub(in crate::engine) fn load_rules(&mut self) -> Result<(), Fatal> {
        self.load_pins()?;
        self.load_rule_files()?;
        // The former run may have been killed between moving a directory and pinning its ignored files. The first walk
        // would send them.
        self.finish_interrupted_move()
    }

    fn stored_rules(&self) -> Result<Option<Vec<StoredRules>>, Fatal> {
        Ok(self.meta(IGNORE_ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok()))
    }

    fn load_rule_files(&mut self) -> Result<(), Fatal> {
        let Some(stored) = self.stored_rules()? else { return self.find_rules() };
        for StoredRules(id, dir, content, size, mut text) in stored {
            if text.is_none() {
                text = self.meta(&text_row(content))?;
                if text.is_some() {
                    self.sightings.ignoring.text_rows.insert(content);
                }
            }
            let rules = Arc::new(match text {
                // No line of such a file is in force, so its bytes are not needed.
                _ if size > IGNORE_BYTES_MAX => Rules::too_long(),
                Some(text) => Rules::parse(&text),
                None => Rules::unknown(),
            });
            self.sightings.ignoring.files.insert(id, RuleFile { dir, content, size, rules });
        }
        // The rules by path are made from `files` when they are next needed.
        self.sightings.ignoring.stale = true;
        Ok(())
    }

    /// Makes the next start search for the rules, unless they are stored again before. Call it before another node's
    /// state is installed. That is durable at once, and after a kill the new tree would have the former rules.
    pub(in crate::engine) fn drop_stored_rules(&mut self) -> Result<(), Fatal> {
        self.drop_meta(IGNORE_ROW)
    }

    /// Searches all records for ignore files, and pins or releases the files of the rules that are gone.
    pub(in crate::engine) fn find_rules(&mut self) -> Result<(), Fatal> {
        // `here` has the rules by the paths of this disk. It is brought up to date while `files` still has the former
        // ones, since it decides which files have lost their line and get a pin.
        self.refresh_rules()?;
        let before = self.sightings.ignoring.here.clone();
        let former = std::mem::take(&mut self.sightings.ignoring.files);
        // The index may be another one now.
        for content in std::mem::take(&mut self.sightings.ignoring.text_rows) {
            self.drop_meta(&text_row(content))?;
        }
        let mut after = None;
        loop {
            let page = self.index.records(after, 1024)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            for (id, record) in page.iter().filter(|(_, record)| is_ignore_file(&record.name)) {
                self.take_rules(*id, record, None)?;
            }
        }
        self.sightings.ignoring.stale = true;
        // Only an edit of an ignore file releases the files that it ignored. After a restore they stay pinned, since a
        // secret that has spread cannot be recalled. Another node's state does not say which of the two happened, so
        // a content that the history last had in an ignore file counts as a restore. That includes a real edit back to
        // an earlier text, whose files stay pinned until the admin decides.
        let mut edited = BTreeSet::new();
        for (id, file) in &self.sightings.ignoring.files {
            if !self.is_former_version(file.content)? {
                edited.insert(*id);
            }
        }
        self.rule_files_changed(former, &before, &edited)?;
        self.store_rules()
    }

    /// Writes the rules into the index.
    pub(super) fn store_rules(&mut self) -> Result<(), Fatal> {
        let former = std::mem::take(&mut self.sightings.ignoring.text_rows);
        let mut stored = Vec::new();
        let mut text_rows = BTreeSet::new();
        let mut room = ROW_TEXT_BYTES_MAX;
        for (id, file) in &self.sightings.ignoring.files {
            let mut text = file.rules.text();
            // A text that does not fit into the main row gets a row of its own. That is named by its content, so it is
            // written only once, however many files share it and however often other rules change. `insert` is false if
            // another file of this call had the same text, and `former` has the rows that exist already.
            if let Some(text) = text.take_if(|text| text.len() > room)
                && text_rows.insert(file.content)
                && !former.contains(&file.content)
            {
                set_meta_of(&self.index, &text_row(file.content), text)?;
            }
            room -= text.map_or(0, <[u8]>::len);
            stored.push(StoredRules(
                *id,
                file.dir,
                file.content,
                file.size,
                text.map(<[u8]>::to_vec),
            ));
        }
        for content in former.difference(&text_rows) {
            self.drop_meta(&text_row(*content))?;
        }
        self.sightings.ignoring.text_rows = text_rows;
        let bytes = postcard::to_vec(&stored).map_err(|_| Fatal::Encode)?;
        // This only makes the next tick commit the index, also if no entry was applied. It causes no checkpoint.
        self.lifecycle.index_changed = true;
        self.set_meta(IGNORE_ROW, &bytes)
    }

    /// Parses an ignore file of the log. Its bytes are `inline` if the change carried them.
    pub(super) fn take_rules(
        &mut self,
        id: FileId,
        record: &Record,
        inline: Option<&[u8]>,
    ) -> Result<(), Fatal> {
        let Body::File { size, content } = record.body else { return Ok(()) };
        let rules = Arc::new(if size > IGNORE_BYTES_MAX {
            Rules::too_long()
        } else {
            // `names` checks the hash: wrong bytes would give this host other rules than the rest.
            let inline = inline.filter(|bytes| content.names(bytes)).map(<[u8]>::to_vec);
            let text = match inline {
                Some(text) => Some(text),
                None => self.find_rule_bytes(id, content)?,
            };
            text.map_or_else(Rules::unknown, |text| Rules::parse(&text))
        });
        for BadLine { line, why } in rules.bad() {
            log::warn!("event=bad_ignore_line file={id} line={line} error=\"{why}\"");
        }
        self.sightings
            .ignoring
            .files
            .insert(id, RuleFile { dir: record.parent, content, size, rules });
        Ok(())
    }

    /// The bytes of an ignore file, from wherever this node has them.
    fn find_rule_bytes(
        &mut self,
        id: FileId,
        content: ContentId,
    ) -> Result<Option<Vec<u8>>, Fatal> {
        // The bytes of an empty file are known without a search. Its rules must not count as unknown, which would stop
        // all below it.
        if content == ContentId::of(&[]) {
            return Ok(Some(Vec::new()));
        }
        let known = self.sightings.ignoring.files.values().find(|file| file.content == content);
        if let Some(text) = known.and_then(|file| file.rules.text()) {
            return Ok(Some(text.to_vec()));
        }
        // A file that becomes an ignore file by a rename has its bytes in no entry. They may wait to be placed, be in
        // staging, in the folder or in the history. Bytes from the disk may have changed, so their hash is checked.
        if let Some(bytes) = self.inbound.incoming.get(id, content) {
            return Ok(Some(bytes.into_owned()));
        }
        let is_it = |bytes: &Vec<u8>| content.names(bytes);
        // `INLINE_BYTES_MAX` equals the size limit of an ignore file, so it cuts off none whose rules are in force.
        let whole = whole_name(content);
        let staged =
            self.disk.staging.read_small(&whole, INLINE_BYTES_MAX).ok().and_then(|read| read.1);
        if let Some(bytes) = staged.filter(is_it) {
            return Ok(Some(bytes));
        }
        if let Some(local) = self.row_of(id)?
            && let Some(row) = self.row(local)?
            && let Ok(dir) = self.dir(row.parent)
            && let Some(bytes) =
                dir.read_small(&row.name, INLINE_BYTES_MAX).ok().and_then(|read| read.1)
            && is_it(&bytes)
        {
            return Ok(Some(bytes));
        }
        Ok(self.kept_rule_bytes(content))
    }

    /// The bytes of an ignore file, if the history has them.
    pub(super) fn kept_rule_bytes(&self, content: ContentId) -> Option<Vec<u8>> {
        let history = &self.disk.history;
        let bytes_max = usize::try_from(INLINE_BYTES_MAX).ok()?;
        let object = history.open_object(content).and_then(|file| file.read_up_to(bytes_max).ok());
        object.or_else(|| history.read_packed(content)).filter(|bytes| content.names(bytes))
    }

    /// Tries again to send the rules to the watcher, and to get the contents of ignore files that are not here.
    pub(in crate::engine) fn rules_tick(&mut self) -> Result<(), Fatal> {
        self.pins_tick()?;
        // The watcher was too busy to take the rules.
        if std::mem::take(&mut self.sightings.ignoring.is_unsent) {
            self.send_rules_to_watcher();
            // It may have walked with the former rules meanwhile.
            self.ask_watch(WatchRequest::Rescan(RelPath::root()));
        }
        if !self.misses_rules() {
            return Ok(());
        }
        // Only unknown rules have no text. A file over the size limit has an empty one.
        let unknown: Vec<_> = self
            .sightings
            .ignoring
            .files
            .iter()
            .filter(|(_, file)| file.rules.text().is_none())
            .map(|(id, _)| *id)
            .collect();
        for id in unknown {
            let Some(record) = self.index.record(id)? else { continue };
            let Body::File { content, size } = record.body else { continue };
            if let Some(bytes) = self.find_rule_bytes(id, content)? {
                let before = self.sightings.ignoring.former();
                self.take_rules(id, &record, Some(&bytes))?;
                self.sightings.ignoring.stale = true;
                self.store_rules()?;
                self.refresh_rules()?;
                self.unknown_rules_end();
                // If the stored pins were lost, the folder is searched for old files that may have had one. That waits
                // for the rules. It must come before the review, which sends files.
                self.search_after_pin_loss()?;
                // The unknown rules ignored everything below them, so with the real ones some files may be replicated
                // again.
                self.review(record.parent, RuleChange::TakesBack, &before)?;
                // A line that is known now may make a pin needless.
                self.check_pins_soon();
            } else {
                self.fetch(content, size, &record);
            }
        }
        Ok(())
    }

    /// Prepares the review of the files that were passed over below unknown rules.
    pub(super) fn unknown_rules_end(&mut self) {
        // Their changes may be from any entry, so no `wait` may succeed until they are placed.
        self.inbound.unplaced.begin(Index::ZERO);
        // This host is joining with existing files. That must not end before a walk has found these too, or they would
        // be sent as new edits without being judged like the rest.
        if self.lifecycle.adoption.is_some() {
            self.sightings.ignoring.walk = Walk::Asked;
            self.ask_watch(WatchRequest::Rescan(RelPath::root()));
        }
    }

    /// Whether rules are in force whose content is not here yet.
    pub(in crate::engine) fn misses_rules(&self) -> bool {
        self.sightings.ignoring.has_unknown()
    }
}
