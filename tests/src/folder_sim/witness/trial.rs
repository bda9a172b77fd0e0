//! The trial of `OK`: one server goes on alone, and the other returns. At the first moment at which the status is `OK`,
//! any one machine is lost. The rest must have all that the log names, and commit.

use pickbox_types::content_id::ContentId;

use crate::folder_sim::disk::bodies;
use crate::folder_sim::features::Feature;
use crate::folder_sim::judge::is_within;
use crate::folder_sim::machinery::Part;
use crate::folder_sim::people::lock;
use crate::folder_sim::world::World;

const LOST_ALONE: &str = "witness: judged: OK, and the server that was alone is lost";
const LOST_RETURNED: &str = "witness: judged: OK, and the server that returned is lost";
const LOST_WITNESS: &str = "witness: judged: OK, and the witness is lost";
const OUTAGE: &str = "witness: judged: the survivors lose their power too";
const STATE: &str = "witness: a server returns by a state transfer";
const LACKS_ENTRIES: &str = "witness: a return is interrupted before all entries";
const LACKS_CONTENTS: &str = "witness: a return is interrupted before all contents";
const LACKS_SYNC: &str = "witness: a return is interrupted before the sync";
pub(super) const KINDS: [&str; 8] = [
    LOST_ALONE,
    LOST_RETURNED,
    LOST_WITNESS,
    OUTAGE,
    STATE,
    LACKS_ENTRIES,
    LACKS_CONTENTS,
    LACKS_SYNC,
];

/// The directory of the trial's files.
const TOP: &str = "witnessed";
const RETURNS: usize = 3;
/// Rounds of half a second in which the servers that run must reach a goal.
const ROUNDS_MAX: usize = 240;
/// Single steps in which a server must have returned.
const STEPS_MAX: usize = 20_000;

/// What a returning server waits for, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lack {
    Entries,
    Contents,
    Sync,
    Nothing,
}

impl World {
    pub(in crate::folder_sim) fn try_witness(&mut self) -> Result<(), String> {
        for round in 0..RETURNS {
            self.settle(1)?;
            if !self.has_witness() {
                return Ok(());
            }
            self.tell("--- trial: a server is away, and returns".to_owned());
            let away = self.random.below(2);
            self.go_on_without(away, round)?;
            self.let_return(away)?;
            self.lose_machine(away, round)?;
        }
        if self.features.has(Feature::Joining) && self.random.per_mille(300) {
            self.join()?;
        }
        self.come_to_rest()?;
        self.check_folders_at_rest()?;
        self.check_lone_writers()
    }

    /// The other server commits new files, and overwrites one that it has committed alone.
    fn go_on_without(&mut self, away: usize, round: usize) -> Result<(), String> {
        self.tell(format!("host {away}: goes away"));
        match self.random.below(3) {
            0 => self.hosts[away].kill(),
            1 => self.hosts[away].stop()?,
            _ => self.set_cut_off(away, true)?,
        }
        let at = 1 - away;
        for _ in 0..self.random.below(6) {
            let told = lock(&self.hosts[at].people).lone.act();
            self.tell(told);
        }
        self.commit_file(at, &format!("small-{round}"), false)?;
        for name in [&format!("large-{round}"), "again", "again"] {
            self.commit_file(at, name, true)?;
        }
        if self.random.per_mille(500) {
            // This one has one holder, and is proposed when two are needed again.
            self.user_writes(at, &format!("folder/{TOP}/late-{round}"), true)?;
            for _ in 0..8 {
                self.round(at, Some(Part::Commit))?;
                self.pass(300_000);
            }
        }
        Ok(())
    }

    /// A user writes a file, and the servers that run commit it.
    fn commit_file(&mut self, at: usize, name: &str, is_large: bool) -> Result<(), String> {
        let text = self.user_writes(at, &format!("folder/{TOP}/{name}"), is_large)?;
        if self.conditions.lacks_watches() {
            self.hosts[at].scan();
        }
        let content = ContentId::of(&text);
        self.work_until(&format!("{name} is committed"), |world| Ok(world.log.has_had(content)))
    }

    /// The daemons that run work. Those that are down stay so.
    fn work_until(
        &mut self,
        what: &str,
        holds: impl Fn(&mut Self) -> Result<bool, String>,
    ) -> Result<(), String> {
        for _ in 0..ROUNDS_MAX {
            (0..self.hosts.len()).try_for_each(|at| self.round(at, None).map(drop))?;
            if holds(self)? {
                return Ok(());
            }
            self.pass(500_000);
        }
        Err(format!("beside a witness, this does not happen: {what}"))
    }

    fn lack_of(&mut self, at: usize) -> Result<Lack, String> {
        Ok(if self.is_redundant()? {
            Lack::Nothing
        } else if self.hosts[at].next < self.witness.unshared {
            Lack::Entries
        } else if self.hosts[at].wants().is_empty() {
            Lack::Sync
        } else {
            Lack::Contents
        })
    }

    /// Takes single steps until a returning server has got so far. Returns what it lacks then.
    fn return_until(&mut self, at: usize, goal: Lack) -> Result<Lack, String> {
        for _ in 0..STEPS_MAX {
            if self.hosts[at].is_down() {
                self.start(at)?;
            }
            let lack = self.lack_of(at)?;
            if lack >= goal {
                return Ok(lack);
            }
            self.any_step(50_000)?;
        }
        Err(format!("the status does not become OK: host {at} lacks {:?}", self.lack_of(at)?))
    }

    /// Ends at the first step after which the status is `OK`.
    fn let_return(&mut self, at: usize) -> Result<(), String> {
        self.set_cut_off(at, false)?;
        self.return_until(at, Lack::Entries)?;
        if self.random.per_mille(250) {
            self.report.tally.note(STATE);
            self.need_state(at)?;
        }
        for _ in 0..self.random.below(3) {
            let goals = [Lack::Entries, Lack::Contents, Lack::Sync];
            let goal = self.random.pick(&goals).unwrap_or(Lack::Sync);
            self.return_until(at, goal)?;
            (0..self.random.below(30)).try_for_each(|_| self.any_step(50_000))?;
            let kind = match self.lack_of(at)? {
                Lack::Entries => LACKS_ENTRIES,
                Lack::Contents => LACKS_CONTENTS,
                Lack::Sync => LACKS_SYNC,
                Lack::Nothing => break,
            };
            self.report.tally.note(kind);
            let victim = if self.random.per_mille(750) { at } else { 1 - at };
            self.tell(format!("host {victim}: killed: {kind}"));
            self.hosts[victim].kill();
            if self.random.per_mille(600) {
                self.cut_power(victim);
            }
            self.start(victim)?;
            if self.random.per_mille(300) {
                lock(&self.hosts[at].between).dies_in = Some(self.random.between(0, 200));
            }
        }
        self.return_until(at, Lack::Nothing)?;
        lock(&self.hosts[at].between).dies_in = None;
        Ok(())
    }

    /// The lost machine has no part in anything until the others are judged. Then it is replaced, or comes back.
    fn lose_machine(&mut self, returned: usize, round: usize) -> Result<(), String> {
        let (lost, kind) = match self.random.below(6) {
            0 => (None, LOST_WITNESS),
            1 => (Some(returned), LOST_RETURNED),
            _ => (Some(1 - returned), LOST_ALONE),
        };
        self.tell(format!("--- {kind}"));
        let length = self.log.len();
        match lost {
            Some(at) => self.hosts[at].kill(),
            None => self.witness.down_until_us = u64::MAX,
        }
        let survivors: Vec<_> = (0..2).filter(|at| Some(*at) != lost).collect();
        if self.random.per_mille(700) {
            self.report.tally.note(OUTAGE);
            for at in &survivors {
                self.hosts[*at].kill();
                self.cut_power(*at);
            }
            survivors.iter().try_for_each(|at| self.start(*at))?;
        }
        for at in survivors {
            self.check_survivor(at, length)?;
            self.commit_file(at, &format!("after-{round}-{at}"), true)?;
        }
        self.report.tally.note(kind);
        match lost {
            Some(at) if self.random.per_mille(300) && self.may_readmit(at)? => self.readmit(at),
            Some(_) => Ok(()),
            None => self.replace_witness(),
        }
    }

    /// A survivor comes to show the whole log, and has the trial's files as they were after so many entries.
    fn check_survivor(&mut self, at: usize, length: usize) -> Result<(), String> {
        self.work_until(&format!("host {at} has all that the log names"), |world| {
            let status = world.hosts[at].status(world.now_us)?;
            world.judge_status(at, &status)?;
            let is_current = status.live && world.hosts[at].next == world.log.len();
            Ok(is_current && status.undecided + status.unplaced == 0)
        })?;
        let disk = bodies(&self.hosts[at].fs, "folder");
        let mut files = self.log.tree(length).iter().filter(|(path, _)| is_within(path, TOP));
        match files.find(|(path, (_, body))| disk.get(*path) != Some(body)) {
            Some((path, _)) => Err(format!("the status was OK, but host {at} has lost {path}")),
            None => Ok(()),
        }
    }
}
