//! Ignore files that come and go, and files that a fixed rule keeps on their host.

use pickbox_types::content_id::ContentId;
use pickbox_types::ignored::IGNORE_FILE;
use pickbox_types::stat::Kind;

use super::{Area, People, lock};
use crate::folder_sim::features::Feature;

/// The name that is ignored in all of [`Area::Secrets`].
pub(in crate::folder_sim) const SECRET: &str = ".env";
/// Rules that match only in [`Area::Common`] if they are at the top of the folder. They name backups, rotated logs and
/// the files of a burst.
const ANCHORED: [&str; 4] = ["/*~\n!/*~/\n", "/*.1\n!/*.1/\n", "/?/m*\n!/?/m*/\n", "/a\n!/a/\n"];
const OTHERS: [&str; 3] = ["m*\n!m*/\n", "c\n!c/\n", "*~\n!*~/\n"];

fn secret_rule() -> (String, String) {
    (format!("{}/{IGNORE_FILE}", Area::Secrets.top()), format!("{SECRET}\n"))
}

impl People {
    /// Writes rules. Those of different hosts and times may be equal, so no host has to keep them.
    pub(in crate::folder_sim) fn write_rules(&mut self, path: &str, rules: &str) -> Option<()> {
        self.end(path);
        self.searched = None;
        lock(&self.written).finished.insert(ContentId::of(rules.as_bytes()));
        self.story.push(format!("  {path}: {rules:?}"));
        self.fs.write(path, rules.as_bytes()).ok()
    }

    pub(super) fn write_ignore_file(&mut self) -> Option<&'static str> {
        if !self.features.has(Feature::IgnoreFiles) || self.area != Area::Common {
            return None;
        }
        let below = self.taken_by(Kind::Directory).filter(|_| self.random.per_mille(600));
        let path = format!("{}/{IGNORE_FILE}", below.as_deref().unwrap_or("folder"));
        let mut lines = ANCHORED.to_vec();
        lines.extend(OTHERS.iter().filter(|_| below.is_some()));
        let count = self.random.below(3);
        let rules: String = (0..count).filter_map(|_| self.random.pick(&lines)).collect();
        let spares_directories = self.random.per_mille(500);
        let is_kept = |line: &&str| spares_directories || !line.starts_with('!');
        let rules: String = rules.split_inclusive('\n').filter(is_kept).collect();
        if rules.is_empty() {
            self.story.push(format!("  {path}"));
            return self.delete(&path).map(|_| "delete an ignore file");
        }
        self.write_rules(&path, &rules).map(|()| "write an ignore file")
    }

    pub(super) fn write_secret_rule(&mut self) {
        let (path, rule) = secret_rule();
        // Into a new folder: it cannot fail.
        let _ = (self.fs.make_dir(Area::Secrets.top()), self.write_rules(&path, &rule));
    }

    pub(super) fn has_secret_rule(&self) -> bool {
        let (path, rule) = secret_rule();
        self.fs.read(&path).is_ok_and(|bytes| bytes == rule.as_bytes())
    }

    pub(super) fn write_secret(&mut self) -> Option<&'static str> {
        if self.area != Area::Secrets {
            return None;
        }
        let directory = self.taken_by(Kind::Directory);
        let path = format!("{}/{SECRET}", directory.as_deref().unwrap_or(self.area.top()));
        let text = self.text();
        lock(&self.written).secrets.insert(ContentId::of(&text), self.host);
        self.story.push(format!("  {path}"));
        let done = self.save_as(&path, &text);
        // No flush sends it.
        self.saved.remove(&ContentId::of(&text));
        done.then_some("write an ignored file")
    }

    /// Deletes the files below a directory whose names begin so; whether there was any.
    pub(in crate::folder_sim) fn delete_named(&mut self, dir: &str, begin: &str) -> bool {
        self.is_reader = false;
        let mut any = false;
        for name in self.fs.names(dir).unwrap_or_default() {
            let path = format!("{dir}/{name}");
            any |= match self.kind(&path) {
                Some(Kind::Directory) => self.delete_named(&path, begin),
                _ => name.starts_with(begin) && self.delete(&path).is_some(),
            };
        }
        any
    }
}
