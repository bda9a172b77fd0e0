//! Decides which symlinks root follows.

/// Whose a file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Root,
    Account(u32),
}

/// A symlink, and what it has led to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) owner: Owner,
    /// Whether an account can rename the entries of its directory.
    pub(super) is_movable: bool,
    /// `None` if it leads nowhere.
    pub(super) target: Option<Owner>,
    /// Whether the target is outside the link's directory.
    pub(super) leads_out: bool,
}

impl Link {
    /// Why root must not follow it.
    pub(super) fn objection(self) -> Option<String> {
        match self.owner {
            Owner::Account(_) if self.target == Some(self.owner) => None,
            Owner::Account(uid) => {
                Some(format!("it belongs to user {uid}, and its target does not"))
            }
            // The account cannot make such a link, but it can give one that root has made another name.
            Owner::Root
                if self.is_movable && self.leads_out && self.target == Some(Owner::Root) =>
            {
                Some("its target is root's, and other users can rename the link".to_owned())
            }
            Owner::Root => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_an_account_controls_gives_it_nothing_of_root() {
        let owners = [Owner::Root, Owner::Account(1), Owner::Account(2)];
        for (owner, target) in owners.iter().flat_map(|it| owners.map(|other| (*it, other))) {
            for (is_movable, leads_out) in
                [(false, false), (false, true), (true, false), (true, true)]
            {
                let link = Link { owner, is_movable, target: Some(target), leads_out };
                let is_followed = link.objection().is_none();
                if owner != Owner::Root {
                    assert_eq!(is_followed, owner == target, "{link:?}");
                    assert!(Link { target: None, ..link }.objection().is_some());
                } else if target == Owner::Root {
                    assert_eq!(is_followed, !(is_movable && leads_out), "{link:?}");
                } else {
                    assert!(is_followed, "{link:?}");
                }
            }
        }
    }
}
