//! The files that package managers make beside those that they replace. Each host upgrades its packages by itself, so
//! these must not reach another one. Saved copies, such as `.dpkg-old` and `.rpmsave`, are not among them.

use crate::name::RelPath;

/// The digits of the transaction that rpm appends to a name, after a semicolon.
const RPM_DIGITS: usize = 8;

/// Whether dpkg or rpm gives a file this name while it unpacks a package.
#[must_use]
pub fn is_work_name(name: &[u8]) -> bool {
    let is_of_rpm = name.split_last_chunk::<RPM_DIGITS>().is_some_and(|(rest, digits)| {
        rest.len() > 1
            && rest.ends_with(b";")
            && digits.iter().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
    });
    is_of_rpm || name.ends_with(b".dpkg-new") || name.ends_with(b".dpkg-tmp")
}

/// The paths at or above `path` that end in such a name, the shortest first.
#[must_use]
pub fn work_paths(path: &RelPath) -> Vec<RelPath> {
    if !path.as_bytes().split(|byte| *byte == b'/').any(is_work_name) {
        return Vec::new();
    }
    let (mut at, mut all) = (RelPath::root(), Vec::new());
    for name in path.names() {
        at = at.join(&name);
        all.extend(is_work_name(name.as_bytes()).then(|| at.clone()));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_copies_are_no_work_files() {
        for name in ["a.php.dpkg-new", "lib.dpkg-tmp", "a.php;6779a1f0"] {
            assert!(is_work_name(name.as_bytes()), "{name}");
        }
        let saved =
            ["a.dpkg-old", "a.dpkg-dist", "a.dpkg-bak", "a.rpmsave", "a.rpmnew", "a.rpmorig"];
        for name in
            saved.into_iter().chain(["a;1", "a;6779A1F0", ";6779a1f0", "a;6779a1f0b", "dpkg-new"])
        {
            assert!(!is_work_name(name.as_bytes()), "{name}");
        }
        let path = |text: &str| RelPath::new(text.as_bytes()).unwrap();
        assert_eq!(work_paths(&path("a/b.dpkg-new/c")), [path("a/b.dpkg-new")]);
    }
}
