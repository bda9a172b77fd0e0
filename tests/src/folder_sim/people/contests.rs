//! A few deeds on a few paths, by the users of two hosts at once. Among all paths of a folder such pairs are rare.

use pickbox_types::stat::Kind;

use super::{Area, People};

/// What a user does with the contested paths.
#[derive(Clone, Copy, Debug)]
enum Deed {
    RenameDirectory,
    ReplaceDirectory,
    NestDirectory,
    MakeFree,
    MakeDirectory,
    RemoveDirectory,
    MoveIntoFree,
    MoveIntoDirectory,
    RenameFile,
    Append,
    Save,
    Open,
}

const ON_FILE: [Deed; 4] = [Deed::MoveIntoFree, Deed::Append, Deed::Save, Deed::Open];
const ON_DIRECTORY: [Deed; 2] = [Deed::RenameDirectory, Deed::RemoveDirectory];
const OTHERS: [Deed; 6] = [
    Deed::ReplaceDirectory,
    Deed::NestDirectory,
    Deed::MakeFree,
    Deed::MakeDirectory,
    Deed::MoveIntoDirectory,
    Deed::RenameFile,
];

/// What is contested.
#[derive(Debug)]
pub(in crate::folder_sim) struct Contested {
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
    pub(in crate::folder_sim) fn draw_contested(&mut self) -> Contested {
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

    pub(in crate::folder_sim) fn contest(&mut self, contested: &Contested) {
        let Contested { area, directory, file, free } = contested;
        if !self.begins_shared_deed() || *area == Area::Secrets && !self.has_secret_rule() {
            return;
        }
        self.area = *area;
        self.tally.note("contest a few paths");
        let into = |directory: &str, path: &str| format!("{directory}/{}", name_of(path));
        // One of each list at most: after a deed on a path, the next one would mostly fail.
        let mut deeds = [
            self.random.pick(&ON_FILE),
            self.random.pick(&ON_DIRECTORY).filter(|_| self.random.per_mille(600)),
            self.random.pick(&OTHERS).filter(|_| self.random.per_mille(400)),
        ];
        deeds.rotate_left(self.random.below(3));
        for deed in deeds.into_iter().flatten() {
            let (verb, one, two) = match deed {
                Deed::RenameDirectory => ("mv", directory, free.clone()),
                Deed::ReplaceDirectory => ("mv", free, directory.clone()),
                Deed::NestDirectory => ("mv", directory, into(free, directory)),
                Deed::MakeFree => ("mkdir", free, String::new()),
                Deed::MakeDirectory => ("mkdir", directory, String::new()),
                Deed::RemoveDirectory => ("rm", directory, String::new()),
                Deed::MoveIntoFree => ("mv", file, into(free, file)),
                Deed::MoveIntoDirectory => ("mv", file, into(directory, file)),
                Deed::RenameFile => ("mv", file, free.clone()),
                Deed::Append => ("append", file, String::new()),
                Deed::Save => ("save", file, String::new()),
                Deed::Open => ("open", file, String::new()),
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
