//! Compares the version that a daemon reports with a release.

use pickbox_types::level::Version;

/// Whether a reported version is older than a release. One that cannot be read is not, since no release reports one.
#[must_use]
pub fn is_older(reported: &str, release: Version) -> bool {
    let mut numbers = reported.split(['.', '-', '+']).map(|number| number.parse().ok());
    let mut version = || Some(Version(numbers.next()??, numbers.next()??, numbers.next()??));
    version().is_some_and(|version| version < release)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        let reported = ["0.1.0", "0.2.9+debian", "0.3.0", "0.10.0", "1.0.0", "0.2", ""];
        let older: Vec<_> =
            reported.into_iter().filter(|it| is_older(it, Version(0, 3, 0))).collect();
        assert_eq!(older, ["0.1.0", "0.2.9+debian"]);
    }
}
