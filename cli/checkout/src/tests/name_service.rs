//! Passes while the name service fails.

use std::path::PathBuf;
use std::time::Duration;

use pickbox_fs::simulated::FileSystem;
use pickbox_fs::{Accounts, FakeNameService, ServiceHealth};
use pickbox_types::name::RelPath;
use pickbox_types::owner::{Account, Ids, Owner};
use pickbox_types::past::Depth;
use rustix::io::Errno;

use super::{Sketch, position, rel, sketch, want};
use crate::{CopyFailure, HostRights, HostUser, KeptDirectory, ListedPart, OtherFiles};

/// Longer than an answer is cached.
const PAUSE: Duration = Duration::from_secs(61);
const BEFORE: [(&str, u32); 3] = [("root", 0), ("app", 100), ("other", 101)];
const SWAPPED: [(&str, u32); 3] = [("root", 0), ("app", 101), ("other", 100)];

/// A mirror in which the file `owned` has the group `app`.
struct Mirror {
    fs: FileSystem,
    names: FakeNameService,
    directory: KeptDirectory,
    tree: Sketch,
    index: u64,
}

impl Mirror {
    fn with(files: &[(&str, &str)]) -> Self {
        let fs = FileSystem::new();
        let open = |path: &str| {
            fs.make_dir(path).unwrap();
            (fs.folder(path).unwrap(), PathBuf::from(path))
        };
        let names = FakeNameService::new(&BEFORE);
        let accounts = Accounts::with_service(Box::new(names.clone()));
        let rights = HostRights::new(accounts, HostUser(Ids { uid: 0, gid: 0 }), true);
        let directory =
            KeptDirectory::open(open("top"), open("state"), rights, OtherFiles::Refuse).unwrap();
        let mut mirror = Self { fs, names, directory, tree: Sketch::new(), index: 0 };
        mirror.want(files);
        mirror.pass().unwrap();
        mirror
    }

    fn want(&mut self, files: &[(&str, &str)]) {
        self.tree = sketch(files);
        self.index += 1;
        want(&mut self.directory, self.index, &self.tree);
        let mut entries = self.directory.wanted().clone();
        if let Some(entry) = entries.get_mut(&rel("owned")) {
            let user = Account::new("root".to_owned(), 0).unwrap();
            let group = Account::new("app".to_owned(), 100).unwrap();
            entry.attributes.owner = Some(Owner { user, group });
        }
        let part = ListedPart { path: RelPath::root(), depth: Depth::All, entries };
        self.directory.want(position(1, self.index), vec![part], &[]);
    }

    fn pass(&mut self) -> Result<(), CopyFailure> {
        self.fs.pass(PAUSE);
        self.directory.pass(&mut self.tree).map(drop)
    }

    fn renumber_in_outage(&self) {
        self.names.set_accounts(&SWAPPED);
        self.names.set_health(ServiceHealth::Failing);
    }

    fn group(&self) -> Result<u32, Errno> {
        self.fs.stat("top/owned").map(|stat| stat.gid)
    }
}

#[test]
fn a_pass_fails_until_renumbered_accounts_are_known() {
    let mut mirror = Mirror::with(&[("owned", "1")]);
    mirror.renumber_in_outage();
    for _ in 0..2 {
        let failure = mirror.pass().unwrap_err().to_string();
        assert!(failure.contains("group 'app'"), "{failure}");
    }
    mirror.names.set_health(ServiceHealth::Up);
    mirror.pass().unwrap();
    assert_eq!(mirror.group(), Ok(101));
}

#[test]
fn a_file_that_was_staged_before_the_renumbering_waits() {
    let mut mirror = Mirror::with(&[("plain", "1")]);
    mirror.want(&[("plain", "1"), ("owned", "2")]);
    mirror.fs.set_hook(Some(Box::new(|call| {
        if call.what.starts_with("rename") && call.path.contains("owned") {
            Err(Errno::PERM)
        } else {
            Ok(())
        }
    })));
    mirror.pass().unwrap_err();
    mirror.fs.set_hook(None);
    mirror.renumber_in_outage();
    let passed = mirror.pass();
    assert_eq!(mirror.group(), Err(Errno::NOENT), "100 is the number of 'other' now");
    passed.unwrap_err();
    mirror.names.set_health(ServiceHealth::Up);
    mirror.pass().unwrap();
    assert_eq!(mirror.group(), Ok(101));
}

#[test]
fn deletions_do_not_wait_for_a_doubtful_account() {
    let mut mirror = Mirror::with(&[("owned", "1"), ("plain", "2")]);
    mirror.renumber_in_outage();
    mirror.want(&[("owned", "1")]);
    mirror.pass().unwrap_err();
    assert!(mirror.fs.stat("top/plain").is_err());
    // The doubt ends with the last file of the account.
    mirror.want(&[]);
    mirror.pass().unwrap();
}

#[test]
fn an_outage_alone_does_not_stop_a_mirror() {
    let mut mirror = Mirror::with(&[("owned", "1")]);
    mirror.names.set_health(ServiceHealth::Failing);
    mirror.want(&[("owned", "1"), ("plain", "2")]);
    mirror.pass().unwrap();
    assert_eq!(mirror.group(), Ok(100));
}
