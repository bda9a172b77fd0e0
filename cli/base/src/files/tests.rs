//! The module on a real file system. The tests that need files of other accounts do that part only as root.

use std::fs::{self, File, FileTimes};
use std::io::Write;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{CWD, FileType, Mode, XattrFlags, getxattr, mknodat, setxattr};

use super::*;

const ACCOUNT: u32 = 4001;

struct Site {
    _directory: tempfile::TempDir,
    top: PathBuf,
}

impl Site {
    /// `closed/secret` is this user's. `user` and `user/release` are an account's, if this is root.
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let site = Self { top: directory.path().canonicalize().unwrap(), _directory: directory };
        for path in ["closed", "user/release"] {
            fs::create_dir_all(site.at(path)).unwrap();
        }
        fs::write(site.at("closed/secret"), "secret").unwrap();
        site.give("user");
        site.give("user/release");
        site
    }

    fn at(&self, path: &str) -> PathBuf {
        self.top.join(path)
    }

    fn open(&self, path: &str) -> Directory {
        Directory::open(&self.at(path)).unwrap()
    }

    fn give(&self, path: &str) {
        if is_root() {
            lchown(self.at(path), Some(ACCOUNT), Some(ACCOUNT)).unwrap();
        }
    }

    /// Makes a link as the account.
    fn plant(&self, path: &str, target: &str) {
        symlink(target, self.at(path)).unwrap();
        self.give(path);
    }

    fn assert_untouched(&self) {
        assert_eq!(self.open("closed").names().unwrap(), ["secret"]);
        assert_eq!(fs::read(self.at("closed/secret")).unwrap(), b"secret");
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

#[test]
fn the_links_of_a_deploy_and_of_root_are_followed() {
    let site = Site::new();
    site.plant("user/current", "release");
    symlink(site.at("user/current"), site.at("site")).unwrap();
    symlink("closed", site.at("own")).unwrap();
    assert_eq!(resolve(&site.at("site/new/x")).unwrap(), site.at("user/release/new/x"));
    assert_eq!(resolve(&site.at("site/../../own")).unwrap(), site.at("closed"));
    Directory::create_all(&site.at("site/a/b"), 0o751).unwrap();
    replace(&site.at("site/a/b/file"), b"new", 0o644).unwrap();
    let mode = |path| site.at(path).metadata().unwrap().mode() & 0o777;
    assert_eq!([mode("user/release/a"), mode("user/release/a/b/file")], [0o751, 0o644]);
    assert!(Directory::open_exact(&site.at("site/a")).is_err());
    symlink("circle", site.at("circle")).unwrap();
    assert!(Directory::create_all(&site.at("circle/x"), 0o700).is_err());
}

#[test]
fn only_root_refuses_a_link_to_what_its_account_does_not_own() {
    let site = Site::new();
    site.plant("user/out", "../closed");
    site.plant("user/chain", "out/../user/release");
    symlink("user/out", site.at("through")).unwrap();
    // Root has made this one, but the account can give it any name.
    symlink("../closed", site.at("user/moved")).unwrap();
    for link in ["user/out", "user/chain", "through", "user/moved"] {
        let path = site.at(link).join("secret");
        assert_eq!(resolve(&path).is_err(), is_root(), "{link}");
        if is_root() {
            let text = replace(&path, b"x", 0o600).unwrap_err().to_string();
            assert!(text.contains("does not follow the symlink"), "{text}");
            assert!(remove_file(&path).is_err() && append(&path).is_err());
            assert!(Directory::create_all(&path.with_file_name("new"), 0o700).is_err());
        }
    }
    site.plant("user/dangling", "../closed/new");
    assert_eq!(resolve(&site.at("user/dangling")).is_err(), is_root());
    assert!(Directory::create_all(&site.at("user/dangling"), 0o700).is_err());
    site.assert_untouched();
}

#[test]
fn a_link_in_the_place_of_an_entry_is_never_followed() {
    let site = Site::new();
    let user = site.open("user");
    site.plant("user/file", "../closed/secret");
    site.plant("user/directory", "../closed");
    assert!(user.create("file", 0o600).is_err() && user.append("file").is_err());
    assert!(user.inode("file").unwrap().read().is_err());
    assert!(user.make("directory", 0o777).is_err() && user.inode("directory/secret").is_err());
    let mut visited = 0;
    user.visit_all(&mut |_| {
        visited += 1;
        Ok(())
    })
    .unwrap();
    assert_eq!(visited, 4);
    replace(&site.at("user/file"), b"new", 0o600).unwrap();
    assert_eq!(user.inode("file").unwrap().read().unwrap(), b"new");
    remove_tree(&site.at("user")).unwrap();
    assert!(!site.at("user").exists());
    site.assert_untouched();
}

#[test]
fn an_unfinished_replacement_leaves_the_former_file_and_nothing_else() {
    let site = Site::new();
    let mut new = Replacement::begin(&site.at("closed/secret"), 0o600).unwrap();
    new.write_all(b"half").unwrap();
    drop(new);
    site.assert_untouched();
    replace(&site.at(&"n".repeat(255)), b"", 0o600).unwrap();
}

#[test]
fn an_open_file_is_reached_through_proc() {
    let (reader, _writer) = std::io::pipe().unwrap();
    let path = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&reader));
    assert!(Inode::open(Path::new(&path)).unwrap().metadata().unwrap().file_type().is_fifo());
}

#[test]
fn a_copy_takes_nothing_from_behind_a_swapped_directory() {
    let site = Site::new();
    fs::write(site.at("user/release/own"), "own").unwrap();
    site.plant("user/release/link", "../../closed");
    let source = site.open("user/release");
    fs::rename(site.at("user/release"), site.at("user/away")).unwrap();
    site.plant("user/release", "../closed");
    let (copy, _) = site.open("").make("copy", 0o700).unwrap();
    source.copy_to(&copy).unwrap();
    assert_eq!(copy.names().unwrap(), ["link", "own"]);
    assert_eq!(copy.target_of("link"), Some("../../closed".into()));
}

/// An ACL in the kernel's format that lets one further user read.
fn acl() -> Vec<u8> {
    let entries = [(1_u16, 6_u16), (2, 4), (4, 0), (0x10, 4), (0x20, 0)];
    let entries = entries.iter().flat_map(|(tag, rights)| {
        [&tag.to_le_bytes()[..], &rights.to_le_bytes(), &ACCOUNT.to_le_bytes()].concat()
    });
    2_u32.to_le_bytes().into_iter().chain(entries).collect()
}

#[test]
fn a_copy_keeps_what_cp_keeps() {
    const NAMES: [&str; 3] = ["user.note", "system.posix_acl_access", "system.posix_acl_default"];
    let site = Site::new();
    let sparse = File::create(site.at("user/release/sparse")).unwrap();
    sparse.write_all_at(b"middle", 4 << 20).unwrap();
    sparse.set_len(8 << 20).unwrap();
    fs::hard_link(site.at("user/release/sparse"), site.at("user/twin")).unwrap();
    fs::write(site.at("user/program"), "text").unwrap();
    site.give("user/program");
    fs::set_permissions(site.at("user/program"), PermissionsExt::from_mode(0o4750)).unwrap();
    site.plant("user/link", "nowhere");
    mknodat(CWD, site.at("user/pipe"), FileType::Fifo, Mode::RUSR, 0).unwrap();
    // On a file system without attributes, the copy must have none either.
    let set = |path, name, value: &[u8]| setxattr(site.at(path), name, value, XattrFlags::empty());
    let _ = (set("user/twin", NAMES[0], b"x"), set("user/twin", NAMES[1], &acl()));
    let _ = (set("user/release", NAMES[2], &acl()), set("", NAMES[2], &acl()));
    sparse.set_times(FileTimes::new().set_modified(UNIX_EPOCH + Duration::new(7, 8))).unwrap();

    site.open("user").copy_to(&site.open("").make("copy", 0o700).unwrap().0).unwrap();

    for path in ["", "release", "release/sparse", "twin", "program", "link", "pipe"] {
        let [source, copy] = ["user", "copy"].map(|top| {
            let path = site.at(top).join(path);
            let it = path.symlink_metadata().unwrap();
            let attributes = NAMES.map(|name| {
                let mut value = [0; 100];
                getxattr(&path, name, &mut value).map(|count| value[..count].to_vec()).ok()
            });
            let content = it.is_file().then(|| fs::read(&path).unwrap());
            (
                (it.mode(), it.uid(), it.gid(), it.nlink(), it.modified().unwrap(), attributes),
                content,
            )
        });
        assert_eq!(source.0, copy.0, "{path}");
        assert!(source.1 == copy.1, "{path}");
    }
    let blocks = |path| site.at(path).metadata().unwrap().blocks();
    assert!(blocks("copy/twin") <= blocks("user/twin") + 64);
}
