//! What `cp -a` and `chattr` do, by system calls.
//!
//! These tests start no programs. A child has copies of all descriptors until it calls exec, so a file that a test in
//! another thread has closed would still be open for writing.

use std::fs::{self, File};
use std::path::Path;

use rustix::fs::{
    IFlags, XattrFlags, getxattr, ioctl_getflags, ioctl_setflags, listxattr, setxattr,
};

/// Copies a file or a tree with its modes, times and extended attributes.
pub(super) fn copy_tree(from: &Path, to: &Path) {
    let metadata = fs::symlink_metadata(from).unwrap();
    if metadata.is_dir() {
        fs::create_dir(to).unwrap();
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            copy_tree(&entry.path(), &to.join(entry.file_name()));
        }
    } else {
        fs::copy(from, to).unwrap();
    }
    let (mut names, mut value) = ([0; 4096], [0; 4096]);
    let listed = listxattr(from, &mut names).unwrap_or(0);
    for name in names[..listed].split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
        let length = getxattr(from, name, &mut value).unwrap();
        setxattr(to, name, &value[..length], XattrFlags::empty()).unwrap();
    }
    File::open(to).unwrap().set_modified(metadata.modified().unwrap()).unwrap();
    fs::set_permissions(to, metadata.permissions()).unwrap();
}

/// Makes a file or directory immutable, or lets it be changed again. False where that cannot be done.
pub(super) fn set_immutable(path: &Path, is_immutable: bool) -> bool {
    let Ok(file) = File::open(path) else { return false };
    let Ok(mut flags) = ioctl_getflags(&file) else { return false };
    flags.set(IFlags::IMMUTABLE, is_immutable);
    ioctl_setflags(&file, flags).is_ok()
}

/// Sets the modes of a tree again, as `chmod -R` and `chown -R` do. That moves only the change times.
pub(super) fn change_attributes(path: &Path) {
    let metadata = fs::symlink_metadata(path).unwrap();
    if metadata.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            change_attributes(&entry.unwrap().path());
        }
    }
    fs::set_permissions(path, metadata.permissions()).unwrap();
}

/// Waits for longer than a tick of the clock that gives files their times.
pub(super) fn let_the_clock_tick() {
    std::thread::sleep(std::time::Duration::from_millis(20));
}
