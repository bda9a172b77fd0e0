//! What a change of the members means for the hooks and services that the cluster remembers under each name.

use pickbox_raft_core::members::Members;

/// A change of the members.
#[derive(Clone, Copy, Debug)]
pub struct Turnover<'a> {
    /// The members until now. There are none before the first entry that lists them.
    pub before: &'a Members,
    /// The members from now on.
    pub after: &'a Members,
}

/// What becomes of the host with some name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostFate {
    /// It is the same member as before.
    Stays,
    /// A new member has the name. It may be a machine with nothing on it.
    Replaced,
    /// It is no member, but nobody has removed it: a forced recovery drops all hosts but one, and they usually return.
    Lost,
    /// The admin has removed it.
    Removed,
}

impl Turnover<'_> {
    /// What becomes of the host with this name.
    #[must_use]
    pub fn fate(&self, name: &str) -> HostFate {
        let number =
            |list: &Members| list.members.iter().find(|it| it.name == name).map(|it| it.id);
        match (number(self.before), number(self.after)) {
            (Some(former), Some(present)) if former == present => HostFate::Stays,
            (None, Some(_)) if self.before.members.is_empty() => HostFate::Stays,
            (_, Some(_)) => HostFate::Replaced,
            (Some(_), None) if self.before.epoch == self.after.epoch => HostFate::Removed,
            (_, None) => HostFate::Lost,
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Fingerprint;

    use super::*;

    #[test]
    fn only_a_removal_within_an_epoch_is_on_purpose() {
        let only =
            |name: &str| Members::bootstrap(name.into(), "host:1".into(), Fingerprint::default());
        let (first, other, mut second) = (only("a"), only("b"), only("a"));
        second.members[0].id = first.next_id;
        let recovered = Members { epoch: first.epoch.next(), ..only("b") };
        for (before, after, fate) in [
            (&Members::default(), &first, HostFate::Stays),
            (&first, &first, HostFate::Stays),
            (&first, &second, HostFate::Replaced),
            (&first, &other, HostFate::Removed),
            (&first, &recovered, HostFate::Lost),
            (&recovered, &recovered, HostFate::Lost),
            (&other, &second, HostFate::Replaced),
        ] {
            assert_eq!(Turnover { before, after }.fate("a"), fate);
        }
    }
}
