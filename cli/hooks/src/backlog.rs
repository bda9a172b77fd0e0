//! The changes that a hook has not handled yet, and the decision when it runs. Time is an argument here.

use std::time::{Duration, Instant};

use pickbox_types::name::RelPath;

use crate::changed_paths::ChangedPaths;
use crate::hook::{HookJob, backoff};
use crate::route::Route;

/// After so many runs in a row during which this host changed the hook's path, the hook pauses before each run. Another
/// program goes on writing meanwhile, and so ends the pause. The command cannot.
const ECHOES_BEFORE_PAUSE: u64 = 3;
/// After so many, the changes have stopped in two pauses and come back with the next runs: the hook triggers itself.
const ECHOES_MAX: u64 = ECHOES_BEFORE_PAUSE + 2;
/// The longest pause between the short runs of such a hook. Other changes wait that long too.
const ECHO_PAUSE_MAX: Duration = Duration::from_mins(1);
/// The changes that a command made have arrived this long after its end.
const ECHO_TIME: Duration = Duration::from_secs(2);

/// A place in the replicated log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogPlace {
    pub(super) cluster_id: String,
    /// The forced recoveries of that cluster, after which indices are used again.
    pub(super) recoveries: u64,
    pub(super) index: u64,
}

impl LogPlace {
    /// Whether both indices are of the same log.
    pub(super) fn is_comparable(&self, other: &Self) -> bool {
        (&self.cluster_id, self.recoveries) == (&other.cluster_id, other.recoveries)
    }
}

/// The work of one run.
#[derive(Debug)]
pub(super) struct HookBatch {
    pub(super) paths: ChangedPaths,
    /// Where the hook's path led when the run began.
    pub(super) route: Route,
    /// It has all changes up to here.
    pub(super) upto: LogPlace,
    /// The index of the last of them.
    pub(super) last_change: u64,
    /// The number that `pickbox hook run` gave its request, if it asked for this run.
    pub(super) request: Option<u64>,
    /// The index of the last change that was made on this host.
    pub(super) own_change: Option<u64>,
    /// When the first of them arrived.
    began: Instant,
}

/// Changes that no run has begun with.
#[derive(Clone, Copy, Debug)]
struct Burst {
    first: Instant,
    last: Instant,
}

/// What a run wrote below its own path.
#[derive(Clone, Copy, Debug)]
struct Echo {
    /// The changes of this host up to this index were made before the command ended.
    upto: u64,
    ended: Instant,
    /// Twice the time from one run to the next. A program that wrote during each run writes within it.
    pause_min: Duration,
}

/// The pending work of one hook.
#[derive(Debug)]
pub(super) struct Backlog {
    quiet_time: Duration,
    max_delay: Duration,
    paths: ChangedPaths,
    route: Route,
    upto: LogPlace,
    last_change: u64,
    own_change: Option<u64>,
    /// Whether the daemon is sending changes. Without it, a pause says nothing about the end of a burst.
    is_following: bool,
    burst: Option<Burst>,
    retry_at: Option<Instant>,
    request: Option<u64>,
    echo: Option<Echo>,
    echoes: u64,
    /// When the latest run began.
    run_began: Option<Instant>,
}

impl Backlog {
    /// The backlog of a hook that has never run.
    pub(super) fn new(job: &HookJob) -> Self {
        Self {
            quiet_time: job.quiet_time(),
            max_delay: job.max_delay(),
            paths: ChangedPaths::new(job.path.clone().unwrap_or_default()),
            route: Route::direct(&job.path.clone().unwrap_or_default()),
            last_change: 0,
            upto: LogPlace::default(),
            own_change: None,
            is_following: false,
            burst: None,
            retry_at: None,
            request: None,
            echo: None,
            echoes: 0,
            run_began: None,
        }
    }

    /// Goes on after an earlier runner, which handled all changes up to this place.
    pub(super) fn resume(&mut self, done: LogPlace) {
        (self.last_change, self.upto) = (done.index, done);
    }

    /// All changes up to here have been added.
    pub(super) fn upto(&self) -> &LogPlace {
        &self.upto
    }

    pub(super) fn route(&self) -> &Route {
        &self.route
    }

    /// Returns whether the route is another one than before.
    pub(super) fn set_route(&mut self, route: Route) -> bool {
        std::mem::replace(&mut self.route, route) != self.route
    }

    pub(super) fn advance(&mut self, index: u64) {
        self.upto.index = self.upto.index.max(index);
    }

    /// Adds a change of another host, or one whose origin does not matter.
    pub(super) fn add(&mut self, path: &RelPath, index: u64, now: Instant) {
        self.paths.add(path);
        self.last_change = self.last_change.max(index);
        self.extend_burst(now);
    }

    /// Notes that this host made the change with this index.
    pub(super) fn note_own(&mut self, index: u64) {
        self.own_change = Some(index);
    }

    /// Starts over at this place, since the changes before it are unknown.
    pub(super) fn add_everything(&mut self, upto: LogPlace, now: Instant) {
        self.paths.add_everything();
        (self.last_change, self.upto) = (upto.index, upto);
        self.extend_burst(now);
    }

    /// Asks for a run with all paths, since the result of the former runs is lost.
    pub(super) fn repeat(&mut self, now: Instant) {
        self.paths.add_everything();
        self.extend_burst(now);
    }

    fn extend_burst(&mut self, now: Instant) {
        self.burst.get_or_insert(Burst { first: now, last: now }).last = now;
    }

    /// The daemon sends changes from now on. A burst that its absence cut short gets the time to go on.
    pub(super) fn connect(&mut self, now: Instant) {
        self.is_following = true;
        if self.burst.is_some() {
            self.burst = Some(Burst { first: now, last: now });
        }
    }

    pub(super) fn disconnect(&mut self) {
        self.is_following = false;
    }

    /// Asks for a run at once.
    pub(super) fn request(&mut self, number: u64, now: Instant) {
        self.paths.add_everything();
        self.request = Some(number);
        self.retry_at = Some(now);
    }

    /// Takes the request, for a hook that follows no path.
    pub(super) fn take_request(&mut self) -> Option<u64> {
        self.request.take()
    }

    /// Asks for a run at this time, unless a change comes first.
    pub(super) fn retry_at(&mut self, time: Instant) {
        self.retry_at = Some(self.retry_at.map_or(time, |earlier| earlier.min(time)));
    }

    /// Whether there are changes or a request that no run has begun with.
    pub(super) fn has_news(&self) -> bool {
        self.burst.is_some() || self.request.is_some()
    }

    /// Whether a run is to come.
    pub(super) fn is_pending(&self) -> bool {
        self.burst.is_some() || self.retry_at.is_some()
    }

    /// When the next run is due.
    pub(super) fn due(&self) -> Option<Instant> {
        let due = match self.burst {
            Some(Burst { first, last }) => (last + self.quiet_time).min(first + self.max_delay),
            None => self.retry_at?,
        };
        let is_suspect =
            self.echoes + 1 >= ECHOES_BEFORE_PAUSE && self.is_echo() && self.request.is_none();
        let pause =
            backoff((self.echoes + 1).saturating_sub(ECHOES_BEFORE_PAUSE)).min(ECHO_PAUSE_MAX);
        let slowed =
            self.echo.filter(|_| is_suspect).map(|echo| echo.ended + pause.max(echo.pause_min));
        // A run copies the tree at `upto`. Before that has reached a change, the run would use it up and not show it.
        let is_whole = self.last_change <= self.upto.index;
        (self.is_following && is_whole).then(|| due.max(slowed.unwrap_or(due)))
    }

    /// Takes the work for a run, if one is due.
    pub(super) fn begin(&mut self, now: Instant) -> Option<HookBatch> {
        if !self.is_pending() && self.echo.is_none_or(|echo| now >= echo.ended + ECHO_TIME) {
            self.echoes = 0;
        }
        self.due().filter(|due| *due <= now)?;
        self.echoes = if self.is_echo() { self.echoes + 1 } else { 0 };
        (self.retry_at, self.echo, self.run_began) = (None, None, Some(now));
        Some(HookBatch {
            paths: self.paths.take(),
            route: self.route.clone(),
            upto: self.upto.clone(),
            last_change: self.last_change,
            request: self.request.take(),
            own_change: self.own_change.take(),
            began: self.burst.take().map_or(now, |burst| burst.first),
        })
    }

    /// Whether a run that has not started its steps should wait for the end of the changes that came meanwhile.
    pub(super) fn supersedes(&self, batch: &HookBatch, now: Instant) -> bool {
        self.burst.is_some() && now < batch.began + self.max_delay
    }

    /// Takes back the work of a run that was given up. It is due after the quiet time.
    pub(super) fn postpone(&mut self, batch: &HookBatch, now: Instant) {
        self.paths.add_all(&batch.paths);
        self.request = self.request.or(batch.request);
        self.own_change = self.own_change.or(batch.own_change);
        self.burst.get_or_insert(Burst { first: now, last: now }).first = batch.began;
    }

    /// Takes back the work of a run that failed.
    pub(super) fn fail(&mut self, batch: &HookBatch, retry_at: Instant) {
        self.paths.add_all(&batch.paths);
        self.retry_at(retry_at);
    }

    /// The command has just ended, and what this host changed until then is committed up to this index.
    pub(super) fn expect_echo(&mut self, upto: u64, now: Instant) {
        let took = now.saturating_duration_since(self.run_began.unwrap_or(now));
        self.echo = Some(Echo { upto, ended: now, pause_min: (took + self.quiet_time) * 2 });
    }

    /// Whether this host has changed the path, and only while the command ran.
    fn is_echo(&self) -> bool {
        self.own_change.zip(self.echo).is_some_and(|(index, echo)| index <= echo.upto)
    }

    /// Whether the hook keeps triggering itself.
    pub(super) fn is_looping(&self) -> bool {
        self.echoes >= ECHOES_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use pickbox_support::clock;
    use proptest::prelude::*;

    use super::*;

    /// A backlog with a clock that moves in steps of 100 ms.
    struct Timeline {
        backlog: Backlog,
        now: Instant,
        index: u64,
    }

    impl Timeline {
        fn new() -> Self {
            let mut backlog = Backlog::new(&HookJob::example(""));
            backlog.connect(clock::now());
            Self { backlog, now: clock::now(), index: 0 }
        }

        fn change(&mut self) -> RelPath {
            self.index += 1;
            let path = RelPath::new(self.index.to_string()).unwrap();
            self.backlog.add(&path, self.index, self.now);
            self.backlog.advance(self.index);
            path
        }

        fn change_here(&mut self) {
            self.change();
            self.backlog.note_own(self.index);
        }

        fn step(&mut self) -> Option<HookBatch> {
            self.now += Duration::from_millis(100);
            self.backlog.begin(self.now)
        }

        /// The runs during so many steps, each of which begins with `before`.
        fn runs(&mut self, steps: usize, before: impl Fn(&mut Self)) -> usize {
            let ran = |_: &usize| {
                before(self);
                self.step().is_some()
            };
            (0..steps).filter(ran).count()
        }
    }

    #[test]
    fn a_burst_is_one_run_and_endless_changes_get_one_each_max_delay() {
        let mut timeline = Timeline::new();
        assert_eq!(timeline.runs(200, |it| drop(it.change())), 0);
        assert_eq!(timeline.runs(1_000, |_| ()), 1);
        assert_eq!(timeline.runs(950, |it| drop(it.change())), 3);
    }

    #[test]
    fn no_run_begins_between_a_change_and_the_index_that_includes_it() {
        let mut timeline = Timeline::new();
        timeline.backlog.add(&RelPath::root(), 7, timeline.now);
        assert_eq!(timeline.runs(1_000, |_| ()), 0);
        timeline.backlog.advance(7);
        assert_eq!(timeline.step().unwrap().upto.index, 7);
    }

    #[test]
    fn a_daemon_that_is_gone_does_not_end_a_burst() {
        let mut timeline = Timeline::new();
        timeline.change();
        timeline.backlog.disconnect();
        assert_eq!(timeline.runs(1_000, |_| ()), 0);
        timeline.backlog.connect(timeline.now);
        assert_eq!((timeline.runs(9, |_| ()), timeline.runs(1, |_| ())), (0, 1));
    }

    #[test]
    fn a_hook_that_triggers_itself_is_noticed_and_slowed_until_it_stops() {
        let mut timeline = Timeline::new();
        timeline.change_here();
        let mut runs = 0;
        for _ in 0..6_000 {
            if timeline.step().is_some() {
                runs += 1;
                timeline.change_here();
                timeline.backlog.expect_echo(timeline.index, timeline.now);
            }
        }
        assert!(timeline.backlog.is_looping() && runs < 25, "{runs} runs in ten minutes");
        assert_eq!(timeline.runs(1_000, |_| ()), 1);
        assert!(!timeline.backlog.is_looping());
    }

    #[test]
    fn a_writer_that_follows_each_run_is_no_loop() {
        let mut timeline = Timeline::new();
        for _ in 0..20 {
            timeline.change_here();
            assert_eq!(timeline.runs(10, |_| ()), 1);
            timeline.backlog.expect_echo(timeline.index, timeline.now);
            assert!(!timeline.backlog.is_looping());
        }
    }

    #[test]
    fn a_program_that_writes_during_every_run_is_no_loop_and_gets_its_runs() {
        for period in [11, 15, 19, 28] {
            let (mut timeline, mut ends, mut runs) = (Timeline::new(), None, 0);
            for step in 0..3_000 {
                if step % period == 0 {
                    timeline.change_here();
                }
                if ends == Some(step) {
                    timeline.backlog.expect_echo(timeline.index, timeline.now);
                    ends = None;
                }
                if ends.is_some() {
                    timeline.now += Duration::from_millis(100);
                } else if timeline.step().is_some() {
                    (ends, runs) = (Some(step + 20), runs + 1);
                }
                assert!(!timeline.backlog.is_looping(), "every {period} steps");
            }
            assert!(runs > 60, "{runs} runs with a write every {period} steps");
        }
    }

    proptest! {
        /// Whatever fails or is given up in between, each changed path reaches a run that succeeds.
        #[test]
        fn no_change_is_lost(events in prop::collection::vec(0_u8..8, 0..300)) {
            let mut timeline = Timeline::new();
            let (mut open, mut running) = (BTreeSet::new(), None::<HookBatch>);
            let ending = [7].into_iter().chain([[3; 15], [4; 15]].concat().repeat(3));
            for event in events.into_iter().chain(ending) {
                let now = timeline.now;
                match (event, running.take()) {
                    (4, Some(batch)) => open.retain(|path| !batch.paths.listed().contains(&path)),
                    (5, Some(batch)) => timeline.backlog.fail(&batch, now + backoff(1)),
                    (6, Some(batch)) => timeline.backlog.postpone(&batch, now),
                    (2 | 3, None) => running = (0..4).find_map(|_| timeline.step()),
                    (_, batch) => running = batch,
                }
                match event {
                    0 => drop(open.insert(timeline.change())),
                    1 => timeline.backlog.disconnect(),
                    7 => timeline.backlog.connect(now),
                    _ => {}
                }
            }
            prop_assert!(open.is_empty() && !timeline.backlog.is_pending(), "{open:?}");
        }
    }
}
