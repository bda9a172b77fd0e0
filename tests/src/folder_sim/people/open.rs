//! Programs that keep files open (traps T7 and T11): they write through descriptors and mappings, now
//! and much later, wherever the file has gone meanwhile.

use pickbox_types::content_id::ContentId;

use super::{HOT_US, Holding, OPEN_MAX, People, Presence, lock};

/// A file that is closed is taken at once, however long it was open.
const LONG_US: u64 = HOT_US + 10_000_000;
/// A file counts as open from its first writer on, if the next one comes within this time. Without events, the watcher
/// looks for writers every 2 s, unless it is behind.
const GAP_US: u64 = 3_000_000;
/// The draw for which a program appends to what it has open.
const APPEND: usize = 5;

impl People {
    pub(super) fn open(&mut self, path: &str) -> Option<&'static str> {
        if self.is_of_other_user(path) {
            return None;
        }
        if self.holding.len() >= OPEN_MAX {
            self.close(0);
        }
        let file = self.fs.open(path).ok()?;
        // It may have been made just now.
        if let Ok(bytes) = file.read() {
            lock(&self.written).finished.insert(ContentId::of(&bytes));
        }
        let (now_us, quiet_us) = (self.now_us, self.quiet_us);
        self.closed.retain(|(_, open_us)| quiet_us <= open_us.end + GAP_US);
        let present =
            self.holding.iter().filter_map(|it| Some((it.file.stat().ok()?, it.since_us)));
        let writers =
            present.chain(self.closed.iter().map(|(stat, open_us)| (*stat, open_us.start)));
        let earlier = writers.filter(|(stat, _)| file.stat().is_ok_and(|it| it.same_inode(stat)));
        let since_us = earlier.map(|(_, since_us)| since_us).min().unwrap_or(now_us);
        self.holding.push(Holding { file, area: self.area, since_us, wrote: false });
        Some("open")
    }

    pub(super) fn go_on(&mut self) -> Option<&'static str> {
        let (text, what) = (self.text(), self.random.below(6));
        self.work_on_open(&text, what)
    }

    pub(super) fn grow_open(&mut self) -> Option<&'static str> {
        let text = self.large_text();
        self.work_on_open(&text, APPEND).map(|_| "grow a large file that stays open")
    }

    /// A program begins a large file, and keeps it open.
    pub(in crate::folder_sim) fn begin_upload(&mut self) {
        if self.presence != Presence::AtWork || self.is_reader {
            return;
        }
        self.deeds += 1;
        self.enter_area();
        let path = format!("{}/upload", self.area.top());
        if self.open(&path).and_then(|_| self.grow_open()).is_some() {
            self.story
                .push(format!("host {} user: opens {path}, and grows an open file", self.host));
        }
    }

    fn work_on_open(&mut self, text: &[u8], what: usize) -> Option<&'static str> {
        if self.holding.is_empty() {
            return None;
        }
        let at = self.random.below(self.holding.len());
        let written = self.written.clone();
        let holding = self.holding.get_mut(at)?;
        let before = holding.file.read().ok()?;
        let (kind, done) = match what {
            0 => return self.close(at),
            1 | 2 if !before.is_empty() => ("store through a mapping", holding.file.store(text, 0)),
            3 => ("cut what is open", holding.file.truncate(before.len() / 2)),
            _ => ("write to what is open", holding.file.append(text)),
        };
        done.ok()?;
        let was_removed = holding.file.stat().is_ok_and(|stat| stat.nlink == 0);
        holding.wrote = true;
        let mut written = lock(&written);
        written.end(self.host, &before);
        if let Ok(bytes) = holding.file.read() {
            written.passed.insert(ContentId::of(&bytes), holding.since_us);
        }
        Some(if was_removed { "write to what was removed" } else { kind })
    }

    /// The programs that have files open end, most of them after a last write.
    pub(in crate::folder_sim) fn end_programs(&mut self) {
        self.deeds += 1;
        for _ in 0..2 * self.holding.len() {
            let text = self.text();
            self.work_on_open(&text, APPEND);
        }
        while self.close(0).is_some() {}
    }

    pub(super) fn close(&mut self, at: usize) -> Option<&'static str> {
        if at >= self.holding.len() {
            return None;
        }
        let holding = self.holding.swap_remove(at);
        self.closed.extend(holding.file.stat().map(|stat| (stat, holding.since_us..self.now_us)));
        if holding.wrote
            && let (Ok(bytes), Ok(stat)) = (holding.file.read(), holding.file.stat())
        {
            lock(&self.written).finished.insert(ContentId::of(&bytes));
            // Of a file that its user has deleted nothing is expected.
            if stat.nlink > 0 {
                self.finished(holding.area.top(), &bytes);
            }
        }
        let long = holding.wrote && self.now_us > holding.since_us + LONG_US;
        Some(if long { "close what was long open" } else { "close" })
    }
}
