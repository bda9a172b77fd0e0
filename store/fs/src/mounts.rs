//! The mount points inside a folder. Mounting raises no inotify event, so only the kernel's table is up to date.

use std::os::unix::ffi::OsStrExt;

use pickbox_types::name::RelPath;
use rustix::io::Errno;

use crate::Folder;

impl Folder {
    /// The mount points below the top. The list is empty if this process cannot read its mount table.
    #[must_use]
    pub fn mount_points(&self) -> Vec<RelPath> {
        let Some(top) = self.at.as_ref().and_then(|path| path.canonicalize().ok()) else {
            return Vec::new();
        };
        let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
        let lines = table.split(|byte| *byte == b'\n');
        let listed = lines.filter_map(|line| mount_point(line, top.as_os_str().as_bytes()));
        // The table also has mounts that a later one hides.
        listed.filter(|path| self.dir(path).is_err_and(|it| it.errno() == Errno::XDEV)).collect()
    }
}

/// The fifth field of a line, from `top` on. It has octal escapes (`proc_pid_mountinfo(5)`).
fn mount_point(line: &[u8], top: &[u8]) -> Option<RelPath> {
    let mut pieces = line.split(|byte| *byte == b' ').nth(4)?.split(|byte| *byte == b'\\');
    let mut path = pieces.next()?.to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(3)?;
        path.push(u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok()?);
        path.extend(rest);
    }
    RelPath::new(path.strip_prefix(top)?.strip_prefix(b"/")?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mount_below_the_top_has_a_path() {
        let line = br"36 35 98:0 /data /srv/my\040site/a\134b/c rw - ext4 /dev/sda1 rw";
        assert_eq!(mount_point(line, b"/srv/my site"), Some(RelPath::new(r"a\b/c").unwrap()));
        for top in [&b"/srv/my"[..], b"/data", br"/srv/my site/a\b/c"] {
            assert_eq!(mount_point(line, top), None);
        }
    }
}
