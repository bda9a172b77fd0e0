//! A few deeds on a few paths, by the users of two hosts at once. Among all paths of a folder such pairs are rare.

use pickbox_store::folder::Kind;

use super::{Area, People};

/// The most deeds of one user in a contest.
const DEEDS_MAX: usize = 4;

/// What is contested.
#[derive(Debug)]
pub(in crate::folders) struct Contested {
    area: Area,
    directory: String,
    file: String,
    /// A path that is probably free.
    free: String,
}

fn name_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl People {
    pub(in crate::folders) fn draw_contested(&mut self) -> Contested {
        self.area = Area::Common;
        if self.begins_shared_deed() {
            self.enter_area();
            if self.area == Area::Common {
                // The other areas show whether a file strays.
                self.enter_area();
            }
            if self.taken_by(Kind::File).is_none() || self.random.per_mille(300) {
                let top = format!("{}/t{}", self.area.top(), self.random.below(10));
                self.make_tree(&top);
            }
        }
        let file = self.taken_by(Kind::File).unwrap_or_else(|| self.path());
        let around = file.rsplit_once('/').map(|(parent, _)| parent.to_owned());
        let around = around.filter(|it| it != self.area.top() && self.random.per_mille(400));
        let directory =
            around.or_else(|| self.taken_by(Kind::Directory)).unwrap_or_else(|| self.path());
        let free = format!("{}/n{}", self.area.top(), self.random.below(10));
        Contested { area: self.area, directory, file, free }
    }

    pub(in crate::folders) fn contest(&mut self, contested: &Contested) {
        let Contested { area, directory, file, free } = contested;
        if !self.begins_shared_deed() || *area == Area::Secrets && !self.has_secret_rule() {
            return;
        }
        self.area = *area;
        self.tally.note("contest a few paths");
        let into = |directory: &str, path: &str| format!("{directory}/{}", name_of(path));
        for _ in 0..2 + self.random.below(DEEDS_MAX - 1) {
            let (verb, one, two) = match self.random.below(18) {
                0 | 1 => ("mv", directory, free.clone()),
                2 => ("mv", free, directory.clone()),
                3 | 13 => ("mv", file, into(free, file)),
                4 => ("mv", file, into(directory, file)),
                5 => ("mv", directory, into(free, directory)),
                6 => ("mv", file, free.clone()),
                7 | 8 => ("mkdir", free, String::new()),
                9 => ("mkdir", directory, String::new()),
                10 => ("append", file, String::new()),
                11 => ("save", file, String::new()),
                12 | 14 | 15 => ("open", file, String::new()),
                _ => ("rm", directory, String::new()),
            };
            let done = match verb {
                "mv" => self.move_with_parent(one, &two),
                "mkdir" => self.fs.make_dir(one).is_ok(),
                "append" => self.append(one),
                "save" => self.save(one),
                "open" => self.open(one).is_some(),
                _ => self.delete(one).is_some(),
            };
            if done {
                self.story.push(format!("host {} user: {verb} {one} {two}", self.host));
            }
        }
    }

    /// Renames, after `mkdir` of the new parent if that is missing.
    fn move_with_parent(&mut self, from: &str, to: &str) -> bool {
        let parent = to.rsplit_once('/').map(|(parent, _)| parent);
        if let Some(parent) =
            parent.filter(|it| *it != self.area.top() && self.kind(from).is_some())
            && self.fs.make_dir(parent).is_ok()
        {
            self.story.push(format!("host {} user: mkdir {parent}", self.host));
        }
        self.rename_over(from, to)
    }
}
