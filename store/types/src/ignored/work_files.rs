//! The files that package managers make beside those that they replace. Each host upgrades its packages by itself, so
//! these must not reach another one. Saved copies, such as `.dpkg-old` and `.rpmsave`, are not among them.

use crate::name::RelPath;

/// The digits of the transaction that rpm appends to a name, after a semicolon.
const RPM_DIGITS: usize = 8;

/// Those digits. All work files of one installation have the same ones.
pub type RpmDigits = [u8; RPM_DIGITS];

/// The digits at the end of a name or path, if it ends as the work files of rpm do.
#[must_use]
pub fn rpm_digits(path: &[u8]) -> Option<RpmDigits> {
    let name = path.rsplit(|byte| *byte == b'/').next()?;
    let (rest, digits) = name.split_last_chunk()?;
    let is_hex = digits.iter().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    (rest.len() > 1 && rest.ends_with(b";") && is_hex).then_some(*digits)
}

/// Whether dpkg or rpm gives a file this name while it unpacks a package.
#[must_use]
pub fn is_work_name(name: &[u8]) -> bool {
    rpm_digits(name).is_some() || name.ends_with(b".dpkg-new") || name.ends_with(b".dpkg-tmp")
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
