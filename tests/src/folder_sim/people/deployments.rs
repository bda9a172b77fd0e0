//! How a new release takes the place of the old one: by a swap of directories, or by a switch of a link.

use pickbox_types::stat::Kind;

use super::{NAMES, People, Step};
use crate::folder_sim::features::Feature;

impl People {
    /// Makes a directory with a few files, of which one may be large.
    fn make_release(&mut self, path: &str) -> Option<()> {
        self.fs.make_dir(path).ok()?;
        for name in &NAMES[..2] {
            let text = if self.random.per_mille(250) { self.large_text() } else { self.text() };
            self.save_as(&format!("{path}/{name}"), &text);
        }
        self.story.push(format!("  a release at {path}"));
        Some(())
    }

    pub(super) fn swap_directory(&mut self) -> Option<&'static str> {
        if !self.features.has(Feature::Deployments) {
            return None;
        }
        let live = self.taken_by(Kind::Directory)?;
        let (new, old) = (format!("{live}.new"), format!("{live}.old"));
        self.make_release(&new)?;
        if self.random.per_mille(400) {
            self.fs.exchange(&live, &new).ok()?;
            self.now_or_later(vec![Step::Remove(new)]);
            return Some("swap a directory by an exchange");
        }
        self.now_or_later(vec![
            Step::Rename { from: live.clone(), to: old.clone() },
            Step::Rename { from: new, to: live },
            Step::Remove(old),
        ]);
        Some("swap a directory by renames")
    }

    pub(super) fn switch_link(&mut self) -> Option<&'static str> {
        if !self.features.has(Feature::Deployments) {
            return None;
        }
        let (top, target) = (self.area.top(), format!("r{}", self.random.below(6)));
        self.make_release(&format!("{top}/{target}"))?;
        let (link, next) = (format!("{top}/current"), format!("{top}/next"));
        let former = self.fs.read_link(&link).ok().and_then(|it| String::from_utf8(it).ok());
        let pruned = former.filter(|it| it.starts_with('r') && *it != target);
        let mut steps = if self.random.per_mille(500) {
            vec![Step::Link { target, at: next.clone() }, Step::Rename { from: next, to: link }]
        } else {
            vec![Step::Unlink(link.clone()), Step::Link { target, at: link }]
        };
        steps.extend(pruned.map(|former| Step::Remove(format!("{top}/{former}"))));
        self.now_or_later(steps);
        Some("switch a link")
    }
}
