//! The simulated folder over many seeds.
//!
//! `FOLDER_SEEDS` seeds (from `FOLDER_FIRST`) of `FOLDER_STEPS` steps each; or one `FOLDER_SEED`, told
//! step by step, and with `FOLDER_ROWS=1` row by row. With `FOLDER_MINUTES` it goes on with further seeds for so long,
//! also after a failure. The output counts how often each request, excuse and reason to wait was reached.
//! `FOLDER_WITH=PowerCuts,Images` passes over the seeds without all those features.
//! Only seeds from 1,000,000,000 on have a `Witness`.
//!
//! `FOLDER_PRINTS=1` prints a hash of all that happened in each seed, and its counts. A change that only moves code leaves
//! these lines as they are.

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pickbox_support::clock;
    use pickbox_tests::folder_sim::{
        FIRST_WITNESS_SEED, Failure, LocalFile, Options, Report, Tally, UserChange, WriterDisk,
        act_at_each_call, act_at_each_call_of_placing, has_feature, ignore_before_placing,
        kill_at_each_call, lose_state_at_each_call, recover_without_last_entry, run,
        run_recovery_trial, run_witness_trials,
    };
    use pickbox_types::record::Body;

    /// The seeds of a short run.
    const SEEDS: u64 = 16;
    /// A short run leaves this seed to `make sim`. It takes longer than all others together, and it fails: see "Seeds
    /// that fail" in `docs/internals/testing.md`.
    const LONG_SEED: u64 = 2;
    /// In so many seeds everything that can be drawn happens. The rarest kinds come about once in 70.
    const SEEDS_FOR_ALL: u64 = 1_000;
    /// A search of this length goes on until it has run [`SEEDS_FOR_ALL`], however slow the machine is.
    const FULL_SEARCH_MINUTES: u64 = 60;
    /// Of the seeds, one in so many is run twice.
    const TWICE_EVERY: u64 = 20;

    fn number(name: &str, usual: u64) -> u64 {
        std::env::var(name).ok().map_or(usual, |text| text.parse().expect("a number"))
    }

    fn check(seed: u64) -> Result<Report, Failure> {
        run(Options { seed, steps: number("FOLDER_STEPS", 400) })
    }

    /// Runs short seeds with this feature, until all of `wanted` has happened.
    fn check_until_drawn(feature: &str, wanted: &[&str]) {
        let mut tally = Tally::default();
        for seed in (0..SEEDS_FOR_ALL).filter(|seed| has_feature(*seed, feature)) {
            let report = run(Options { seed, steps: 10 });
            tally.add(
                &report.unwrap_or_else(|failure| panic!("{failure}, with FOLDER_STEPS=10")).tally,
            );
            if wanted.iter().all(|kind| tally.of(kind) > 0) {
                return;
            }
        }
        panic!("not all of {wanted:?} were drawn:\n{tally}");
    }

    /// Promises P1 to P5, P9, P11 and P12, in every mixture of users, requests, kills, power cuts and delays: see the
    /// module `folders`.
    #[test]
    fn no_seed_loses_or_tears_a_content_or_ends_unequal() {
        if let Ok(seed) = std::env::var("FOLDER_SEED") {
            let seed = seed.parse().expect("a number");
            let mut report = check(seed).unwrap_or_else(|failure| panic!("{failure}"));
            for line in std::mem::take(&mut report.story) {
                println!("{line}");
            }
            println!("{report:?}");
            return;
        }
        let (first, minutes) = (number("FOLDER_FIRST", 0), number("FOLDER_MINUTES", 0));
        let least = if minutes >= FULL_SEARCH_MINUTES { SEEDS_FOR_ALL } else { SEEDS };
        let seeds = number("FOLDER_SEEDS", least);
        let until = clock::now() + Duration::from_secs(60 * minutes);
        let (mut sum, mut failed, mut next) = (Report::default(), Vec::new(), first);
        while next < first + seeds || clock::now() < until {
            let seed = next;
            next += 1;
            if seed == LONG_SEED && seeds == SEEDS && minutes == 0 {
                continue;
            }
            let has_all = |names: String| names.split(',').all(|name| has_feature(seed, name));
            if !std::env::var("FOLDER_WITH").map_or(true, has_all) {
                continue;
            }
            let report = match check(seed) {
                Ok(report) => report,
                Err(failure) => {
                    println!(
                        "FOLDER_SEED={seed} fails: {:.400}",
                        failure.reason.replace('\n', " ")
                    );
                    failed.push(seed);
                    assert!(minutes > 0, "these seeds fail: {failed:?}");
                    continue;
                }
            };
            if std::env::var("FOLDER_PRINTS").is_ok() {
                let Report { hash, calls, deeds, entries, conflicts, .. } = &report;
                println!("print {seed}: {hash:016x} {calls} {deeds} {entries} {conflicts}");
            }
            if seed.is_multiple_of(TWICE_EVERY) {
                assert!(
                    check(seed).is_ok_and(|it| it == report),
                    "seed {seed} is not the same twice"
                );
            }
            sum.calls += report.calls;
            sum.deeds += report.deeds;
            sum.in_between += report.in_between;
            sum.entries += report.entries;
            sum.tally.add(&report.tally);
        }
        let Report { calls, deeds, entries, tally, .. } = &sum;
        println!(
            "{tally}seeds {first} to {}: {deeds} deeds, {entries} entries, {calls} calls",
            next - 1
        );
        assert_eq!(failed, [0; 0], "these seeds fail");
        assert_eq!(sum.tally.unlisted(), [""; 0]);
        assert!(sum.in_between > 0, "no user ever acted in the middle of a step");
        if next - first >= SEEDS_FOR_ALL && std::env::var("FOLDER_WITH").is_err() {
            let mut missing = sum.tally.never_drawn();
            missing.retain(|kind| first >= FIRST_WITNESS_SEED || !kind.starts_with("witness: "));
            assert_eq!(missing, [""; 0], "these were never drawn");
        } else {
            println!("the check of what was never drawn needs {SEEDS_FOR_ALL} unfiltered seeds");
        }
    }

    /// A service that cannot do its job answers again, and loses nothing: see `folder_sim/services/ailments.rs`.
    #[test]
    fn an_ailing_service_is_restarted_or_handed_over() {
        let wanted = [
            "service: it hangs",
            "service: a link goes down",
            "service: a disk stays full",
            "service: it hangs during maintenance",
        ];
        check_until_drawn("Care", &wanted);
    }

    /// No lock and no write of the old side outlasts a recovery unnoticed: see `folder_sim/services/old_side.rs`.
    #[test]
    fn a_recovery_ends_the_lock_of_a_service_and_keeps_its_lost_writes() {
        let wanted = [
            "judged: a writer is taken back after a recovery",
            "judged: a writer is recovered while its service runs",
        ];
        let (mut tally, first) = (Tally::default(), number("FOLDER_FIRST", 0));
        // `FOLDER_SEEDS` makes it go on after both were drawn.
        let least = first + number("FOLDER_SEEDS", 0);
        for seed in (first..least + SEEDS_FOR_ALL).filter(|seed| has_feature(*seed, "Cuts")) {
            let report = run_recovery_trial(seed);
            tally.add(
                &report.unwrap_or_else(|failure| panic!("{failure}, in its recovery alone")).tally,
            );
            if seed >= least && wanted.iter().all(|kind| tally.of(kind) > 0) {
                return;
            }
        }
        panic!("not all of {wanted:?} were drawn:\n{tally}");
    }

    /// The promise of cuts, in seeds that do little else: see `folder_sim/services/cuts`.
    #[test]
    fn takeovers_and_restores_give_states_that_the_writer_had() {
        let wanted = [
            "judged: a flush under cuts",
            "judged: that cut is not the last state",
            "judged: a restore gives a cut",
            "store: a queued write lands",
        ];
        check_until_drawn("Cuts", &wanted);
    }

    /// While the status is `OK`, any one of two servers and their witness can fail: see `folder_sim/witness/trial.rs` and
    /// `folder_sim/services/survival.rs`.
    #[test]
    fn beside_a_witness_any_one_machine_may_fail_while_the_status_is_ok() {
        let mut tally = Tally::default();
        let wanted = [
            "witness: a content is committed with one holder",
            "witness: a proposal has too few holders",
            "witness: a return is interrupted before the sync",
            "witness: judged: OK, and the server that was alone is lost",
            "witness: judged: the survivors lose their power too",
            "witness: judged: the surviving standby starts on a whole cut",
            "witness: judged: a service falls back to a whole cut",
        ];
        // The first of these is short, and draws it all.
        let seeds = FIRST_WITNESS_SEED + 213..FIRST_WITNESS_SEED + SEEDS_FOR_ALL;
        // The other features only make a seed take longer.
        let features = [("Witness", true), ("Cuts", true), ("Care", false), ("FewWatches", false)];
        let fits =
            |seed: &u64| features.iter().all(|(name, is_on)| has_feature(*seed, name) == *is_on);
        for seed in seeds.filter(fits) {
            tally.add(
                &run_witness_trials(seed)
                    .unwrap_or_else(|failure| panic!("{failure}, in its trials alone"))
                    .tally,
            );
            if wanted.iter().all(|kind| tally.of(kind) > 0) {
                return;
            }
        }
        panic!("not all of {wanted:?} were drawn:\n{tally}");
    }

    /// In seeds that do little else: see `folder_sim/spares.rs`.
    #[test]
    fn no_host_recycles_a_version_that_a_snapshot_has() {
        let has_spares = |seed: u64| {
            let report = run(Options { seed, steps: 10 });
            let report = report.unwrap_or_else(|failure| panic!("{failure}, with FOLDER_STEPS=10"));
            report.tally.of("judged: no snapshot has a spare") > 0
        };
        assert!((0..SEEDS_FOR_ALL).filter(|seed| has_feature(*seed, "Snapshots")).any(has_spares));
    }

    /// In this seed, cuts begin on a paused node that has unsent new files, and its daemon restarts before the first cut.
    #[test]
    fn the_first_cut_after_a_restart_has_the_files_that_were_never_sent() {
        let options = Options { seed: 271_000_159, steps: 10 };
        let report = run(options).unwrap_or_else(|failure| panic!("{failure}"));
        assert!(
            report.tally.of("cuts: they begin beside unsent files, and the daemon restarts") > 0,
            "the seed draws another story now"
        );
    }

    /// A limit of promise P2. The search counts it, and still fails for a loss that only one of the two faults explains.
    #[test]
    fn a_recovery_loses_a_file_only_together_with_a_restored_disk() {
        assert_eq!(recover_without_last_entry(WriterDisk::Kept), Ok(0));
        assert_eq!(recover_without_last_entry(WriterDisk::Restored), Ok(1));
        let loss = recover_without_last_entry(WriterDisk::Robbed).unwrap_err();
        assert!(loss.contains("is gone"), "{loss}");
    }

    /// A limit of promise P2: the other hosts keep no copy of a large file that they ignore.
    #[test]
    fn an_ignored_file_is_lost_only_together_with_a_restored_disk() {
        assert_eq!(ignore_before_placing(WriterDisk::Kept), Ok(0));
        assert_eq!(ignore_before_placing(WriterDisk::Restored), Ok(1));
    }

    /// A limit of promise P9: without its rows, a host cannot know every state between two commits.
    #[test]
    fn a_state_that_is_lost_within_an_exchange_adds_only_empty_directories() {
        let change: UserChange = |fs| fs.exchange("folder/a", "folder/d");
        let additions = lose_state_at_each_call(change).unwrap();
        assert!(additions.len() > 10, "{additions:?}");
        for (path, body) in additions.iter().flatten() {
            assert!(path.starts_with("a.conflict-") && *body == Body::Directory, "{additions:?}");
        }
    }

    /// Promise P2: the file that came out of the folder is looked at, also by the next run.
    #[test]
    fn a_crash_between_exchange_and_journal_loses_nothing() {
        for local in [LocalFile::Untouched, LocalFile::Edited] {
            let last_calls = kill_at_each_call(|fs| fs.write("folder/a", b"new"), local).unwrap();
            assert!(last_calls.contains(&"exchange folder/a".to_owned()), "{last_calls:?}");
        }
    }

    /// Promise P9: an inode that is back at its former name is no new directory with outdated attributes.
    #[test]
    fn directories_that_are_exchanged_again_at_any_call_stay_the_same_ones() {
        let prepare: UserChange = |fs| {
            ["folder/a", "folder/a/c", "folder/b"].iter().try_for_each(|path| {
                fs.make_dir(path)?;
                fs.set_attribute(path, "user.name", path.as_bytes())
            })
        };
        let first: UserChange = |fs| fs.exchange("folder/a", "folder/b");
        let second: UserChange = |fs| {
            fs.exchange("folder/a", "folder/b")?;
            fs.set_attribute("folder/a", "user.name", b"changed")
        };
        assert!(act_at_each_call([prepare, first, second]).unwrap() > 4);
    }

    /// A user who sees the new group or mode, and changes it at once, has the last word.
    #[test]
    fn a_change_of_attributes_at_any_call_of_placing_is_sent() {
        // The user marks `b`, so that the result shows whether he saw the new attributes.
        let group: [UserChange; 2] = [
            |fs| fs.set_group("folder/a", 11),
            |fs| match fs.stat("folder/a")?.gid {
                11 => fs.set_group("folder/a", 12).and(fs.set_mode("folder/b", 0o600)),
                _ => Ok(()),
            },
        ];
        let mode: [UserChange; 2] = [
            |fs| fs.set_mode("folder/a", 0o640),
            |fs| match fs.stat("folder/a")?.mode {
                0o640 => fs.set_mode("folder/a", 0o604).and(fs.set_mode("folder/b", 0o600)),
                _ => Ok(()),
            },
        ];
        for (changes, wanted) in [(group, (12, 0o644)), (mode, (0, 0o604))] {
            let mut ends = act_at_each_call_of_placing(changes).unwrap();
            ends.retain(|[_, mark]| mark.mode == 0o600);
            assert!(!ends.is_empty(), "no change came late enough");
            for [file, _] in ends {
                assert_eq!((file.gid, file.mode), wanted);
            }
        }
    }

    /// Promise P2: an edit wins over a deletion.
    #[test]
    fn a_crash_while_an_edited_file_is_deleted_loses_nothing() {
        let last_calls = kill_at_each_call(|fs| fs.unlink("folder/a"), LocalFile::Edited).unwrap();
        assert!(last_calls.iter().any(|call| call.starts_with("rename")), "{last_calls:?}");
    }

    /// Promise P9: a change that was placed in part is no edit of that node.
    #[test]
    fn a_crash_at_any_call_of_placing_proposes_nothing() {
        let changes: [(&str, UserChange); 6] = [
            ("attributes", |fs| {
                fs.set_attribute("folder/a", "user.note", b"new")?;
                fs.set_mode("folder/a", 0o600)?;
                fs.rename("folder/a", "folder/z")
            }),
            ("create", |fs| fs.write("folder/d/new", b"new")),
            ("delete", |fs| fs.unlink("folder/a")),
            ("link", |fs| fs.symlink("a", "folder/link")),
            ("move", |fs| fs.rename("folder/a", "folder/d/a")),
            ("swap", |fs| fs.exchange("folder/a", "folder/d")),
        ];
        for (name, change) in changes {
            let last_calls = kill_at_each_call(change, LocalFile::Untouched).expect(name);
            assert!(last_calls.iter().any(|call| call.starts_with("rename")), "{name}");
        }
    }
}
