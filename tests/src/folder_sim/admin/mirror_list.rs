//! A mirror that enrols, reports, signs off and is revoked.

use pickbox_types::mirrors::{Mirror, MirrorChange, MirrorQuery, MirrorToken};
use pickbox_types::name::RelPath;
use pickbox_types::requests::Query;

use super::draws::Drawer;
use crate::folder_sim::world::World;

const NAME: &str = "edge";
const TOKEN: [u8; 32] = [1; 32];

impl Drawer<'_> {
    /// The next step towards a listed mirror, or something that one does.
    pub(super) fn mirrors(&mut self) -> Query {
        let (name, key) = (NAME.to_owned(), Mirror::default().key);
        let listed = self.world.log.state().mirrors();
        Query::Mirrors(if listed.named(NAME).is_some() {
            match self.world.random.below(10) {
                0 => MirrorQuery::Change(MirrorChange::Revoke(name)),
                1..=4 => MirrorQuery::Report(key, Some(Box::default()), None),
                _ => MirrorQuery::SignOff(name),
            }
        } else if listed.tokens(0).next().is_none() {
            MirrorQuery::Change(MirrorChange::IssueToken(MirrorToken {
                public_key: TOKEN,
                directory: RelPath::root(),
                name: None,
                uses: 1,
                expires_ms: u64::MAX,
                issued_by: self.world.hosts[self.at].id,
            }))
        } else {
            MirrorQuery::Change(MirrorChange::Enrol { token: TOKEN, name, key })
        })
    }
}

impl World {
    /// The node that serves a mirror knows whether its last word was a sign-off.
    pub(super) fn judge_mirrors(&mut self, at: usize, query: &MirrorQuery) -> Result<(), String> {
        if let MirrorQuery::Change(_) = query {
            let next = Drawer { world: self, at }.mirrors();
            self.admin.next.push_back((at, next));
            return Ok(());
        }
        self.expect_sign_off(at, matches!(query, MirrorQuery::SignOff(_)))
    }

    /// At rest, a sign-off reaches all nodes and survives their death. So does its end, on the node that serves the mirror.
    pub(in crate::folder_sim) fn sign_mirror_off(&mut self) -> Result<(), String> {
        let at = self.random.below(self.hosts.len());
        for _token_and_enrolment in 0..2 {
            let query = Drawer { world: self, at }.mirrors();
            self.ask(at, query)?;
            self.settle(1)?;
        }
        self.ask(at, Query::Mirrors(MirrorQuery::SignOff(NAME.to_owned())))?;
        self.settle(1)?;
        let killed = self.random.below(self.hosts.len());
        self.hosts[killed].kill();
        self.settle(1)?;
        (0..self.hosts.len()).try_for_each(|at| self.expect_sign_off(at, true))?;
        let report = MirrorQuery::Report(Mirror::default().key, Some(Box::default()), None);
        self.ask(at, Query::Mirrors(report))?;
        self.hosts[at].kill();
        self.settle(1)?;
        self.expect_sign_off(at, false)
    }

    fn expect_sign_off(&mut self, at: usize, has_signed_off: bool) -> Result<(), String> {
        let Some(status) = self.hosts[at].status_if_up(self.now_us)? else { return Ok(()) };
        if status.mirrors.is_empty() {
            return Ok(());
        }
        self.report.tally.note("judged: the sign-off of a mirror");
        match status.mirror_contacts.first() {
            Some(contact) if contact.has_signed_off == has_signed_off => Ok(()),
            other => Err(format!("host {at} knows the mirror as {other:?}")),
        }
    }
}
