//! "Did you mean ...?" for a word that is not known.

/// Two words look alike if they differ by this many letters at most.
const DISTANCE_MAX: usize = 3;

/// The known word that is most like this one, if one is like it.
pub fn similar<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let plain = |text: &str| text.to_ascii_lowercase().replace('_', "-");
    let word = plain(word);
    // A short word is like many others.
    let most = DISTANCE_MAX.min(word.trim_start_matches('-').chars().count() / 3);
    let distances = known.into_iter().map(|one| (strsim::osa_distance(&word, &plain(one)), one));
    distances.filter(|(distance, _)| *distance <= most).min().map(|(_, one)| one)
}

/// The end of a sentence about an unknown word: a question if a known word is like it, otherwise a list of all
/// of them.
pub fn hint<'a>(word: &str, known: impl IntoIterator<Item = &'a str> + Clone) -> String {
    match similar(word, known.clone()) {
        Some(one) => format!("did you mean {one}?"),
        None => format!("expected one of {}.", known.into_iter().collect::<Vec<_>>().join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_is_understood() {
        let known = ["port", "admin-port", "host", "data-dir"];
        for (word, meant) in
            [("prot", "port"), ("data_dir", "data-dir"), ("DATA_DIR", "data-dir"), ("hots", "host")]
        {
            assert_eq!(similar(word, known), Some(meant), "{word}");
        }
        for word in ["", "x", "colour"] {
            assert_eq!(similar(word, known), None, "{word}");
        }
        assert_eq!(similar("--node", ["--addr", "--local"]), None);
        assert_eq!(hint("x", ["a", "b"]), "expected one of a, b.");
    }
}
