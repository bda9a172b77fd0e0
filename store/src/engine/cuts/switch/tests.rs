//! The switch against a log that may refuse reports, under any circumstances.

use proptest::prelude::*;

use super::*;

prop_compose! {
    fn any_standing()(
        logged in prop::sample::select(vec![CutMode::Off, CutMode::On, CutMode::Failed]),
        can_pause in any::<Option<bool>>(),
        [is_cutting, has_had_cuts, has_turn_ended, is_whole, is_adopting] in any::<[bool; 5]>(),
    ) -> Standing {
        Standing {
            logged,
            is_cutting: is_cutting && logged == CutMode::On,
            can_pause,
            has_had_cuts,
            has_turn_ended,
            is_whole,
            is_adopting,
            checkpoints: 0,
            now_ms: 0,
        }
    }
}

/// Runs the switch for a minute, with a log that takes each report. Returns the modes that were reported.
fn settle(switch: &mut Switch, standing: &mut Standing) -> Vec<CutMode> {
    let mut reported = Vec::new();
    for _ in 0..60 {
        if let Some(SwitchOrder::Report(mode)) = switch.advance(standing, true) {
            (standing.logged, standing.is_cutting) = (mode, mode == CutMode::On);
            reported.push(mode);
        }
        (standing.now_ms, standing.checkpoints) =
            (standing.now_ms + 1_000, standing.checkpoints + 1);
    }
    reported
}

proptest! {
    /// Otherwise a disk that lacks files would delete them on all hosts.
    #[test]
    fn cuts_are_turned_on_only_after_a_durable_note_of_a_whole_disk(
        moments in prop::collection::vec((any_standing(), any::<[bool; 2]>(), 0..700_u64), 1..60),
    ) {
        let (mut switch, mut now_ms, mut checkpoints) = (Switch::default(), 0, 0);
        let (mut noted_at, mut is_reporting) = (None, false);
        for (standing, [has_checkpoint, is_answered], ms) in moments {
            (now_ms, checkpoints) = (now_ms + ms, checkpoints + u64::from(has_checkpoint));
            let standing = Standing { checkpoints, now_ms, ..standing };
            is_reporting &= !is_answered;
            let order = switch.advance(&standing, is_answered);
            prop_assert!(!is_reporting || order.is_none(), "one report at a time");
            match order {
                Some(SwitchOrder::NoteTurn) => {
                    prop_assert!(standing.is_whole);
                    noted_at = Some(checkpoints);
                }
                Some(SwitchOrder::Report(CutMode::On)) => {
                    prop_assert!(noted_at.take().is_some_and(|it| it < checkpoints));
                    prop_assert!(standing.is_whole && !standing.is_adopting);
                }
                _ => {}
            }
            is_reporting |= matches!(order, Some(SwitchOrder::Report(_)));
        }
    }

    #[test]
    fn the_switch_comes_to_rest(mut standing in any_standing()) {
        (standing.is_whole, standing.is_adopting) = (true, false);
        let mut switch = Switch::default();
        let reported = settle(&mut switch, &mut standing);
        prop_assert!(reported.len() <= 2, "{reported:?}");
        prop_assert!(!switch.is_under_way() && !switch.withholds_single_files(&standing));
        prop_assert_eq!(standing.is_cutting, standing.logged == CutMode::On);
    }

    /// Single files would mix the moments of a service that relies on cuts.
    #[test]
    fn a_service_that_has_had_cuts_keeps_them_when_it_cannot_be_paused(mut standing in any_standing()) {
        (standing.logged, standing.is_cutting) = (CutMode::On, true);
        standing.has_had_cuts = true;
        prop_assert_eq!(settle(&mut Switch::default(), &mut standing), []);
    }

    /// An adoption may itself wait for one of those files.
    #[test]
    fn single_files_wait_only_for_a_switch_that_can_end(mut standing in any_standing()) {
        let mut switch = Switch::default();
        if switch.withholds_single_files(&standing) {
            standing.is_whole |= standing.logged == CutMode::Failed;
            prop_assert_eq!(settle(&mut switch, &mut standing).first().copied(), Some(CutMode::On));
        }
    }

    #[test]
    fn a_fallback_lasts_for_its_time(mut standing in any_standing(), until_ms in 2_000..50_000_u64) {
        (standing.logged, standing.is_cutting, standing.is_whole) = (CutMode::On, true, true);
        standing.is_adopting = false;
        standing.has_had_cuts = true;
        let mut switch = Switch::default();
        switch.fall_back(until_ms, RelPath::root());
        prop_assert_eq!(settle(&mut switch, &mut standing), [CutMode::Failed, CutMode::On]);
    }
}
