//! Keeps the standbys from taking a service over while its writer has changes that it cannot send.
//!
//! The standbys cannot ask a dead host how much they would lose. So the writer says it in advance, in the record of the
//! service: that is the *bar*. It goes up when the writer is paused or its last cut is stale, and comes down when a flush
//! has succeeded. The log keeps it through crashes and restarts of any host.

use pickbox_types::requests::Answer;

/// How the cuts of a service fare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CutHealth {
    /// They succeed, or are off.
    Working,
    /// They keep failing, but a takeover would lose only recent changes.
    Failing,
    /// They keep failing, and the last one is too old for a takeover.
    Stale,
}

/// How far the last turn of a service has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TurnStage {
    /// The service runs.
    Running,
    /// It has ended with changes that the log may lack, and should run somewhere.
    Vacant,
    /// The same, but the admin has stopped the service.
    Stopped,
    /// The log has all its changes.
    Sent,
}

/// What the record of a service says about this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostMark {
    Clear,
    Barred,
    /// Its supervisor has reported a trouble, which takes the place of a bar.
    OtherTrouble,
}

/// The facts about a service whose last turn is this host's.
#[derive(Clone, Copy, Debug)]
pub(super) struct TurnSight {
    pub(super) stage: TurnStage,
    pub(super) mark: HostMark,
    /// Whether a person has paused this host.
    pub(super) is_paused: bool,
    pub(super) cuts: CutHealth,
}

impl TurnSight {
    /// Whether the changes of the service stay on this host.
    fn is_stuck(self) -> bool {
        self.stage != TurnStage::Sent && (self.is_paused || self.cuts == CutHealth::Stale)
    }

    /// Whether the bar is up, or may have to go up.
    pub(super) fn needs_attention(self) -> bool {
        self.mark == HostMark::Barred || self.is_stuck()
    }
}

/// A request of the daemon to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BarRequest {
    Raise,
    /// Flush the directory of the service.
    Flush,
    Lower,
}

/// The pause after a request that has failed.
const AGAIN_MS: u64 = 1_000;

/// The bar of one turn.
#[derive(Debug, Default)]
pub(super) struct TakeoverBar {
    /// The request that awaits its answer.
    asked: Option<BarRequest>,
    next_ms: u64,
    flush: FlushProof,
    consent: Consent,
}

/// Whether a flush shows that the log has the changes for which the bar went up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FlushProof {
    #[default]
    Missing,
    /// A flush has begun since the changes were last stuck.
    Begun,
    Complete,
}

/// Whether the admin has given up the unsent changes with `pickbox service start`. That command only clears the mark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Consent {
    /// The standbys are not waiting at the bar, so a start is not about these changes.
    #[default]
    NotAsked,
    Asked,
    Given,
}

impl TakeoverBar {
    /// Takes up the facts, and returns the request to make now. Its answer goes to [`Self::take_answer`].
    pub(super) fn step(&mut self, sight: TurnSight, now_ms: u64) -> Option<BarRequest> {
        self.follow(sight);
        if self.asked.is_some() || now_ms < self.next_ms {
            return None;
        }
        self.asked = self.request(sight);
        match self.asked {
            Some(BarRequest::Flush) => self.flush = FlushProof::Begun,
            Some(BarRequest::Lower) => self.consent = Consent::NotAsked,
            Some(BarRequest::Raise) | None => {}
        }
        self.asked
    }

    fn follow(&mut self, sight: TurnSight) {
        // A flush from before a further pause says nothing about the writes during that one.
        if sight.is_stuck() {
            self.flush = FlushProof::Missing;
        }
        self.consent = match (sight.stage, sight.mark, self.consent) {
            // The mark is about to be clear without a word of the admin.
            _ if self.asked == Some(BarRequest::Lower) => Consent::NotAsked,
            (TurnStage::Vacant, HostMark::Barred, _) if sight.is_stuck() => Consent::Asked,
            (TurnStage::Vacant, HostMark::Clear, Consent::Asked) => Consent::Given,
            (TurnStage::Vacant, _, consent) => consent,
            _ => Consent::NotAsked,
        };
    }

    fn request(&self, sight: TurnSight) -> Option<BarRequest> {
        if sight.mark != HostMark::Barred {
            // Raised again, the bar would undo the admin's order before any standby could follow it.
            let is_due = sight.is_stuck() && self.consent != Consent::Given;
            return is_due.then_some(BarRequest::Raise);
        }
        match self.flush {
            _ if sight.stage == TurnStage::Sent => Some(BarRequest::Lower),
            // A flush could not succeed, and would only cause further pauses of the service.
            _ if sight.is_stuck() || sight.cuts == CutHealth::Failing => None,
            FlushProof::Complete => Some(BarRequest::Lower),
            // The end of the pause is not enough: all that was written during it is still only here. The same goes
            // for a bar from before a restart.
            FlushProof::Missing | FlushProof::Begun => Some(BarRequest::Flush),
        }
    }

    /// Takes the answer to the last request. Whether the bar has moved shows in the log.
    pub(super) fn take_answer(&mut self, answer: &Answer, now_ms: u64) {
        self.asked = None;
        let has_flushed = match answer {
            Answer::Committed(_) => return,
            Answer::Flushed(_) => true,
            // A service without cuts may keep a file open for ever. A takeover lacks that file without a pause too.
            Answer::Partial(partial) => !partial.lacks_cut,
            _ => false,
        };
        if has_flushed && self.flush == FlushProof::Begun {
            self.flush = FlushProof::Complete;
        } else {
            self.next_ms = now_ms + AGAIN_MS;
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;
    use pickbox_types::requests::Partial;
    use proptest::prelude::*;

    use super::*;

    const PAUSED: TurnSight = TurnSight {
        stage: TurnStage::Running,
        mark: HostMark::Barred,
        is_paused: true,
        cuts: CutHealth::Working,
    };
    const RESUMED: TurnSight = TurnSight { is_paused: false, ..PAUSED };

    #[test]
    fn a_start_lowers_the_bar_for_good_only_if_the_standbys_were_waiting_at_it() {
        let after_start = |before, after| {
            let mut bar = TakeoverBar::default();
            assert_eq!(bar.step(TurnSight { stage: before, ..PAUSED }, 0), None);
            bar.step(TurnSight { stage: after, mark: HostMark::Clear, ..PAUSED }, 0)
        };
        assert_eq!(after_start(TurnStage::Vacant, TurnStage::Vacant), None);
        assert_eq!(after_start(TurnStage::Running, TurnStage::Running), Some(BarRequest::Raise));
        assert_eq!(after_start(TurnStage::Stopped, TurnStage::Vacant), Some(BarRequest::Raise));
    }

    #[test]
    fn a_report_of_the_supervisor_is_no_consent() {
        let mut bar = TakeoverBar::default();
        let vacant = TurnSight { stage: TurnStage::Vacant, ..PAUSED };
        bar.step(vacant, 0);
        let replaced = TurnSight { mark: HostMark::OtherTrouble, ..vacant };
        assert_eq!(bar.step(replaced, 0), Some(BarRequest::Raise));
    }

    #[test]
    fn an_open_file_does_not_keep_the_bar_up_but_a_failed_cut_does() {
        let after_flush = |lacks_cut| {
            let mut bar = TakeoverBar::default();
            assert_eq!(bar.step(RESUMED, 0), Some(BarRequest::Flush));
            let partial = Partial { lacks_cut, ..Partial::default() };
            bar.take_answer(&Answer::Partial(Box::new(partial)), 0);
            bar.step(RESUMED, AGAIN_MS)
        };
        assert_eq!(after_flush(false), Some(BarRequest::Lower));
        assert_eq!(after_flush(true), Some(BarRequest::Flush));
    }

    proptest! {
        /// The host pauses, resumes and restarts, its cuts fail, and its requests are late or fail.
        #[test]
        fn the_bar_is_lowered_only_when_the_stuck_changes_are_sent(events in prop::collection::vec(0..9_u8, 0..60)) {
            let mut sight = TurnSight { mark: HostMark::Clear, ..RESUMED };
            let (mut bar, mut asked) = (TakeoverBar::default(), None);
            // The number of writes that were stuck: in all, before the present flush, and in the log.
            let (mut stuck, mut covered, mut sent) = (0, 0, 0);
            // At the end, all requests succeed.
            for (second, event) in (0..).zip(events.into_iter().chain([8; 6])) {
                let now_ms = second * AGAIN_MS;
                match event {
                    0 => sight.is_paused = !sight.is_paused,
                    1 => sight.cuts = CutHealth::Stale,
                    2 => sight.cuts = CutHealth::Working,
                    3 => (bar, asked) = (TakeoverBar::default(), None),
                    4 if asked.take().is_some() => bar.take_answer(&Answer::NoQuorum, now_ms),
                    4 | 5 => {}
                    _ => match asked.take() {
                        Some(BarRequest::Flush) => {
                            sent = covered;
                            bar.take_answer(&Answer::Flushed(Index::new(1)), now_ms);
                        }
                        Some(request) => {
                            sight.mark = if request == BarRequest::Raise { HostMark::Barred } else { HostMark::Clear };
                            bar.take_answer(&Answer::Committed(Index::new(1)), now_ms);
                        }
                        None => {}
                    },
                }
                stuck += u32::from(sight.is_stuck());
                let request = bar.step(sight, now_ms);
                match request {
                    Some(BarRequest::Flush) => covered = stuck,
                    Some(BarRequest::Lower) => prop_assert_eq!(sent, stuck),
                    Some(BarRequest::Raise) | None => {}
                }
                asked = asked.or(request);
            }
            prop_assert_eq!(sight.mark == HostMark::Barred, sight.is_stuck());
        }
    }
}
