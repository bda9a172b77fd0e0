//! What programs do all day, call by call.

use crate::attributes::AttributeChange;
use crate::raft_sim::Random;

/// Few enough names that all meet.
const NAMES: [&str; 9] = ["a", "b", "c", "d", "e", "d/a", "d/b", "b/a", "d/a/c"];
/// Two directories and one in each: any two can be exchanged, unless one is in the other.
const NESTED: [&str; 4] = ["p", "p/in", "q", "q/in"];
/// A file of at least so many bytes does not fit into the log.
const LARGE: usize = 40_000;

/// One call, by paths below a directory.
#[derive(Clone, Debug)]
pub enum Call {
    /// Opens, cuts, writes and closes a file.
    Write(String, Vec<u8>),
    /// Writes at the end of a file that is there.
    Append(String, Vec<u8>),
    /// Writes over the first bytes of one.
    Patch(String, Vec<u8>),
    /// Cuts one by its last byte.
    Truncate(String),
    /// As rename(2).
    Rename(String, String),
    /// As renameat2(2) with `RENAME_EXCHANGE`.
    Exchange(String, String),
    /// As link(2).
    Link(String, String),
    /// As unlink(2).
    Unlink(String),
    /// As `rm -r`.
    RemoveTree(String),
    /// As mkdir(2).
    MakeDir(String),
    /// As symlink(2): what it says, and where it is.
    Symlink(String, String),
    /// As chmod(2).
    Mode(String, u16),
    /// Sets or removes a user attribute or an access list; a symlink is not followed.
    Attribute(String, AttributeChange),
    /// Opens a file, which may be new, and appends these bytes several times before it closes it.
    Grow(String, Vec<u8>, usize),
}

impl Call {
    /// What it makes or writes.
    #[must_use]
    pub fn makes(&self) -> Option<&str> {
        match self {
            Self::Write(path, _)
            | Self::Append(path, _)
            | Self::Patch(path, _)
            | Self::Truncate(path)
            | Self::Grow(path, ..)
            | Self::MakeDir(path)
            | Self::Symlink(_, path) => Some(path),
            _ => None,
        }
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Write(path, bytes) => write!(f, "write {path} [{}]", bytes.len()),
            Self::Append(path, bytes) => write!(f, "append {path} [{}]", bytes.len()),
            Self::Patch(path, _) => write!(f, "patch {path}"),
            Self::Truncate(path) => write!(f, "truncate {path}"),
            Self::Rename(from, to) => write!(f, "mv {from} {to}"),
            Self::Exchange(one, other) => write!(f, "exchange {one} {other}"),
            Self::Link(from, to) => write!(f, "ln {from} {to}"),
            Self::Unlink(path) => write!(f, "rm {path}"),
            Self::RemoveTree(path) => write!(f, "rm -r {path}"),
            Self::MakeDir(path) => write!(f, "mkdir {path}"),
            Self::Symlink(target, path) => write!(f, "ln -s {target} {path}"),
            Self::Mode(path, mode) => write!(f, "chmod {mode:o} {path}"),
            Self::Attribute(path, change) => write!(f, "{change} {path}"),
            Self::Grow(path, bytes, times) => write!(f, "grow {path} [{times} x {}]", bytes.len()),
        }
    }
}

/// One who works alone, as his seed says.
#[derive(Debug)]
pub struct Habits(Random);

impl Habits {
    /// His habits.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Random::new(seed))
    }

    /// A number below another one.
    pub fn below(&mut self, bound: usize) -> usize {
        self.0.below(bound)
    }

    fn path(&mut self) -> String {
        self.0.pick(&NAMES).unwrap_or("a").to_owned()
    }

    /// Bytes: mostly such as nobody wrote before, and now and then those that many files have.
    pub fn text(&mut self) -> Vec<u8> {
        if self.0.per_mille(20) {
            return vec![b'x'; LARGE];
        }
        let size = if self.0.per_mille(150) { LARGE + self.0.below(999) } else { 0 };
        format!("{} {}", self.0.next(), "x".repeat(size)).into_bytes()
    }

    /// The next thing that he does.
    pub fn draw(&mut self) -> Vec<Call> {
        let (one, two, text) = (self.path(), self.path(), self.text());
        match self.0.below(39) {
            0..=4 => vec![Call::Write(one, text)],
            5 | 6 => vec![Call::Append(one, text)],
            7 => vec![Call::Patch(one, text.into_iter().take(4).collect())],
            8 => vec![Call::Truncate(one)],
            9..=11 => vec![Call::Rename(one, two)],
            12 => vec![Call::Unlink(one)],
            13 => vec![Call::RemoveTree(one)],
            14 | 15 => vec![Call::MakeDir(one)],
            16 => vec![Call::Symlink(two, one)],
            17 => vec![Call::Mode(one, self.0.pick(&[0o700, 0o755, 0o600]).unwrap_or(0o700))],
            18 => vec![Call::Exchange(one, two)],
            19 => vec![Call::Link(one, two)],
            30 | 31 => vec![Call::Attribute(one, AttributeChange::of_user(&mut self.0))],
            32 | 33 => vec![Call::Attribute(one, AttributeChange::of_list(&mut self.0))],
            // Attributes change just before the path does.
            34 => {
                vec![Call::Attribute("d/a".into(), self.attribute()), Call::Rename("d".into(), two)]
            }
            35 => vec![Call::Grow(one, self.piece(), 2 + self.0.below(4))],
            // A log that is opened for each line.
            36 => (0..4).map(|_| Call::Grow(one.clone(), self.piece(), 1)).collect(),
            37 | 38 => self.shuffle(),
            shape => habit(shape, one, &two, text),
        }
    }

    /// A call that has the same result however often it is made, so that it can be made on all nodes at once.
    pub fn draw_for_all(&mut self) -> Call {
        let one = self.0.pick(&["a", "d", "d/a"]).unwrap_or("a").to_owned();
        match self.0.below(7) {
            0 | 1 => Call::Rename(one, "c".into()),
            2 => Call::Mode(one, 0o700),
            3 => Call::MakeDir("e".into()),
            4 => Call::RemoveTree(one),
            5 => Call::Attribute(one, self.attribute()),
            _ => Call::Write(self.0.pick(&["a", "c"]).unwrap_or("a").to_owned(), self.text()),
        }
    }

    fn attribute(&mut self) -> AttributeChange {
        if self.0.per_mille(500) {
            AttributeChange::of_user(&mut self.0)
        } else {
            AttributeChange::of_list(&mut self.0)
        }
    }

    /// What a growing file gets at a time: a few of them do not fit into the log.
    fn piece(&mut self) -> Vec<u8> {
        let size = self.0.pick(&[50, 12_000, 20_000]).unwrap_or_default();
        format!("{} {}", self.0.next(), "x".repeat(size)).into_bytes()
    }

    /// Nested directories get attributes and change places.
    fn shuffle(&mut self) -> Vec<Call> {
        let mut calls: Vec<_> =
            NESTED.iter().map(|path| Call::MakeDir((*path).to_owned())).collect();
        for _ in 0..8 {
            let [one, other] = [(); 2].map(|()| self.0.pick(&NESTED).unwrap_or("p").to_owned());
            let is_exchange = self.0.per_mille(500);
            calls.push(if is_exchange {
                Call::Exchange(one, other)
            } else {
                Call::Attribute(one, self.attribute())
            });
        }
        calls
    }
}

/// What takes several calls.
fn habit(shape: usize, one: String, two: &str, text: Vec<u8>) -> Vec<Call> {
    use Call::{Append, MakeDir, RemoveTree, Rename, Unlink, Write};
    let beside = |mark: &str| format!("{one}{mark}");
    let rename = |from: &str, to: &str| Rename(from.to_owned(), to.to_owned());
    match shape {
        // Saved beside, then renamed over it.
        20 => vec![Write(beside(".new"), text), rename(&beside(".new"), &one)],
        // A log is rotated.
        21 | 22 => vec![
            Append(one.clone(), b"last line".to_vec()),
            rename(&one, &beside(".1")),
            Write(one, text),
        ],
        // A backup stays, or goes.
        23 => vec![rename(&one, &beside("~")), Write(one, text)],
        24 => vec![rename(&one, &beside("~")), Write(one.clone(), text), Unlink(beside("~"))],
        // Into its successor, and out of it.
        25 | 26 => vec![rename(&one, "nest"), MakeDir(one.clone()), rename("nest", &beside("/in"))],
        27 => vec![rename(&beside("/in"), "out"), rename(&one, "old"), rename("out", &one)],
        // Two names are swapped by way of a third.
        28 => vec![rename(&one, "swap"), rename(two, &one), rename("swap", two)],
        // A release is put in place of the former one.
        _ => vec![
            MakeDir("release".into()),
            Write("release/a".into(), text),
            rename(&one, "former"),
            rename("release", &one),
            RemoveTree("former".into()),
        ],
    }
}
