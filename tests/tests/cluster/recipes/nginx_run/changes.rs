//! A configuration of several files, and seeded changes to it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use pickbox_raft::disk::sim::Random;

/// Each sets a variable of its name. The site includes them all.
const PARTS: [&str; 3] = ["a", "b", "c"];
/// These two must change together: the site uses a variable that the other defines.
const SITE: &str = "sites/default.conf";
const MAP: &str = "sites/map.conf";
/// Comes and goes.
const EXTRA: &str = "sites/extra.conf";

/// The files beside `nginx.conf`. Each ends with the number of the change that wrote it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Configuration(BTreeMap<String, String>);

impl Configuration {
    /// A valid one.
    pub(super) fn first() -> Self {
        let mut first = Self::default();
        first.set_parts(&PARTS, 0);
        first.set_site(0);
        first.set_map(0);
        first
    }

    /// The one in a directory.
    pub(super) fn read(directory: &Path) -> Self {
        let paths = Self::first().0.into_keys().chain([EXTRA.to_owned()]);
        let read =
            |path: String| fs::read_to_string(directory.join(&path)).ok().map(|text| (path, text));
        Self(paths.filter_map(read).collect())
    }

    fn set(&mut self, path: &str, text: &str, number: usize) {
        self.0.insert(path.to_owned(), format!("{text}\n# {number}"));
    }

    fn set_parts(&mut self, names: &[&str], number: usize) {
        for name in names {
            self.set(&format!("parts/{name}"), &format!("set ${name} {number};"), number);
        }
    }

    fn set_site(&mut self, number: usize) {
        let site = format!(
            "server {{ include /proc/self/cwd/listen.conf; include parts/a; include parts/b; include parts/c;
               return 200 '$a $b $c {number} $map_{number}'; }}"
        );
        self.set(SITE, &site, number);
    }

    fn set_map(&mut self, number: usize) {
        self.set(MAP, &format!("map $host $map_{number} {{ default {number}; }}"), number);
    }

    /// What nginx answers with it.
    pub(super) fn page(&self) -> String {
        let number =
            |path| self.0.get(path).and_then(|text| text.rsplit(' ').next()).unwrap_or("none");
        ["parts/a", "parts/b", "parts/c", SITE, MAP].map(number).join(" ")
    }

    /// This valid one after a change that leaves it valid.
    pub(super) fn changed(&self, number: usize, random: &mut Random) -> Self {
        let mut next = self.clone();
        match random.below(6) {
            0 => next.set_parts(&PARTS, number),
            1 => {
                next.set_site(number);
                next.set_map(number);
            }
            2 => {
                next.set_parts(&["a"], number);
                if next.0.remove(EXTRA).is_none() {
                    next.set(EXTRA, "", number);
                }
            }
            _ => next.set_parts(&[PARTS[number % PARTS.len()]], number),
        }
        next
    }

    /// This valid one after a change that makes it invalid.
    pub(super) fn broken(&self, number: usize, random: &mut Random) -> Self {
        let mut next = self.clone();
        match random.below(4) {
            0 => next.set_site(number),
            1 => drop(next.0.remove("parts/b")),
            2 => {
                next.set_parts(&PARTS, number);
                return next.with_typo(number);
            }
            _ => return next.with_typo(number),
        }
        next
    }

    /// This one with a mistake in one file.
    pub(super) fn with_typo(&self, number: usize) -> Self {
        let mut next = self.clone();
        next.set("parts/c", &format!("sett $c {number};"), number);
        next
    }

    /// The files to write, or to delete for `None`, to get from this one to another.
    pub(super) fn steps_to<'a>(&'a self, next: &'a Self) -> Vec<(&'a str, Option<&'a str>)> {
        let written = next.0.iter().filter(|(path, text)| self.0.get(*path) != Some(*text));
        let deleted = self.0.keys().filter(|path| !next.0.contains_key(*path));
        let written = written.map(|(path, text)| (path.as_str(), Some(text.as_str())));
        written.chain(deleted.map(|path| (path.as_str(), None))).collect()
    }
}
