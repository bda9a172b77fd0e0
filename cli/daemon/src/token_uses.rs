//! A token with several uses is several one-use keys in the log. Their issuer, times and name tell that they belong
//! together: a node never gives two tokens the same.

use pickbox_raft_core::members::JoinToken;

/// Whether two keys are uses of one token.
pub(super) fn are_of_one_token(one: &JoinToken, other: &JoinToken) -> bool {
    let label = |key: &JoinToken| (key.issued_by, key.issued_at, key.expires_at);
    label(one) == label(other) && one.name == other.name
}

/// The new token, dated back as many seconds as it takes to differ from the listed ones. That time only decides when
/// expired keys are dropped.
pub(super) fn set_apart(mut new: JoinToken, listed: &[JoinToken]) -> JoinToken {
    while new.issued_at > 0 && listed.iter().any(|key| are_of_one_token(key, &new)) {
        new.issued_at -= 1;
    }
    new
}

/// The first key of each token, and the number of its keys.
pub(super) fn tokens(listed: &[JoinToken]) -> Vec<(&JoinToken, u8)> {
    let mut tokens: Vec<(&JoinToken, u8)> = Vec::new();
    for key in listed {
        match tokens.iter_mut().find(|(first, _)| are_of_one_token(first, key)) {
            Some((_, uses)) => *uses = uses.saturating_add(1),
            None => tokens.push((key, 1)),
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::NodeId;

    use super::*;

    #[test]
    fn tokens_of_the_same_second_stay_apart() {
        let mut listed = Vec::new();
        for uses in [3, 1, 1, 2] {
            let (issued_by, public_key) = (NodeId::new(1), [0; 32]);
            let new =
                JoinToken { public_key, name: None, issued_at: 100, expires_at: 200, issued_by };
            let new = set_apart(new, &listed);
            listed.extend(std::iter::repeat_n(new, uses));
        }
        let uses: Vec<u8> = tokens(&listed).into_iter().map(|(_, uses)| uses).collect();
        assert_eq!(uses, [3, 1, 1, 2]);
        assert!(listed.iter().all(|key| key.expires_at == 200));
    }
}
