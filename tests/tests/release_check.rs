//! The check of a release has every test, and resumes.

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::fs;
    use std::path::Path;
    use std::process::Command;

    use pickbox_tests::needs::lacks;
    use pickbox_tests::sources::{files, read, root};

    /// The targets that check nothing: they build, change or show something. Benchmarks are none either.
    const TOOLS: [&str; 16] = [
        "help",
        "help-all",
        "install",
        "setup",
        "security-install",
        "clean",
        "fmt",
        "lint-fix",
        "coverage",
        "pictures",
        "dist",
        "deb",
        "rpm",
        "image",
        "demo-programs",
        "release-check",
    ];
    /// Earlier names for combinations of other targets.
    const COMBINATIONS: [&str; 2] = ["check", "verify-all"];

    /// The fields of each line of the steps: job, name, and the arguments of the full and of the short form.
    fn steps() -> Vec<[String; 4]> {
        let text = read("tests/release-steps.txt");
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let fields =
            |line: &str| line.split('|').map(|it| it.trim().to_owned()).collect::<Vec<_>>();
        lines.map(|line| fields(line).try_into().expect(line)).collect()
    }

    /// The words that follow `make` in a line of a script.
    fn made_in(line: &str) -> Vec<String> {
        let words = line.split([' ', '\'']).skip_while(|it| !["make", "\t$(MAKE)"].contains(it));
        words.skip(1).map(str::to_owned).collect()
    }

    /// Each target of the Makefile, with the words that may name targets which it runs too.
    fn targets() -> BTreeMap<String, Vec<String>> {
        let mut all = BTreeMap::<String, Vec<String>>::new();
        let mut last = String::new();
        for line in read("Makefile").lines() {
            let is_name = |it: &str| it.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
            if let Some((name, rest)) = line.split_once(':').filter(|(name, _)| is_name(name)) {
                let needed = rest.split("##").next().unwrap().split_whitespace();
                name.clone_into(&mut last);
                all.insert(last.clone(), needed.map(str::to_owned).collect());
            } else if line == "\t.ci/run" {
                let script = read(".ci/run");
                let commands = script.lines().filter(|it| !it.trim_start().starts_with('#'));
                all.get_mut(&last).unwrap().extend(commands.flat_map(made_in));
            } else if line.starts_with('\t') {
                all.get_mut(&last).unwrap().extend(made_in(line));
            }
        }
        all
    }

    /// The targets among these words, and all that they run.
    fn reached_from<'a>(words: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
        let targets = targets();
        let mut reached = BTreeSet::new();
        let mut next: Vec<_> = words.map(str::to_owned).collect();
        while let Some(word) = next.pop() {
            if let Some(others) = targets.get(&word)
                && reached.insert(word)
            {
                next.extend(others.iter().cloned());
            }
        }
        reached
    }

    #[test]
    fn each_target_that_checks_something_is_in_both_forms() {
        let steps = steps();
        let full: Vec<_> = steps.iter().map(|[.., full, _]| full).collect();
        let short =
            steps.iter().map(|[.., full, short]| if short.is_empty() { full } else { short });
        for form in [full, short.collect()] {
            let reached = reached_from(form.iter().flat_map(|it| it.split(' ')));
            let mut missing: Vec<_> = targets().into_keys().collect();
            missing.retain(|it| {
                let is_check = !TOOLS.contains(&it.as_str()) && !it.starts_with("bench");
                is_check && !COMBINATIONS.contains(&it.as_str()) && !reached.contains(it)
            });
            assert_eq!(missing, [""; 0], "add these to tests/release-steps.txt");
        }
    }

    #[test]
    fn each_combined_check_contains_the_one_before() {
        assert!(reached_from(["ci"].into_iter()).contains("pre-commit"));
        assert!(steps().iter().any(|[.., full, short]| full == "ci" && short.is_empty()));
    }

    #[test]
    fn the_workflows_run_each_job_and_no_test_of_their_own() {
        let mut run = BTreeSet::new();
        for path in files(".github") {
            for line in read(&path).lines().filter(|it| !it.trim_start().starts_with('#')) {
                let made = reached_from(made_in(line).iter().map(String::as_str));
                assert!(made.iter().all(|it| TOOLS.contains(&it.as_str())), "{path}: {line}");
                let names = line.split_once("release-check ").or(line.split_once("job: ["));
                let names = names.into_iter().flat_map(|(_, rest)| rest.split([' ', ',', ']']));
                run.extend(names.map(str::to_owned));
            }
        }
        for [job, ..] in steps() {
            assert!(run.contains(&job), "no workflow has the job {job}");
        }
    }

    #[test]
    fn a_plain_make_shows_few_targets_and_all_are_there_on_request() {
        if lacks(&["make"]) {
            return;
        }
        let count = |target: &str| {
            let (code, text) = output(root().as_ref(), &["make", "--no-print-directory", target]);
            assert_eq!(code, 0, "{text}");
            text.lines().filter(|it| it.starts_with("  ")).count()
        };
        assert_eq!(count("help"), 15);
        assert_eq!(count("help-all"), targets().len());
    }

    /// The exit code and the standard output of a command.
    fn output(directory: &Path, words: &[&str]) -> (i32, String) {
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(directory).env_remove("CARGO_TARGET_DIR");
        let done = command.output().unwrap();
        (done.status.code().unwrap(), String::from_utf8(done.stdout).unwrap())
    }

    #[test]
    fn a_run_goes_on_after_a_failure_and_repeats_only_what_has_not_passed_on_this_commit() {
        if lacks(&["git", "make"]) {
            return;
        }
        let top = tempfile::tempdir().unwrap();
        let top = top.path();
        for directory in ["scripts", "tests", "target"] {
            fs::create_dir(top.join(directory)).unwrap();
        }
        for file in ["scripts/release-check", "scripts/no-skips", "tests/expected-skips.txt"] {
            fs::copy(root().join(file), top.join(file)).unwrap();
        }
        let makefile =
            "a b c:\n\t@printf $@ >>target/made; test ! -e target/$@.sh || . target/$@.sh\n";
        fs::write(top.join("Makefile"), makefile).unwrap();
        fs::write(top.join(".gitignore"), "target\n").unwrap();
        let steps = "push | first | a |\nlater | second | b |\nlater | third | c |\n";
        fs::write(top.join("tests/release-steps.txt"), steps).unwrap();
        let commit = || {
            let line = "git init -q && git add . && git -c user.name=a -c user.email=a@example.com \
                        commit -q --allow-empty -m next";
            assert_eq!(output(top, &["sh", "-c", line]).0, 0);
        };
        let check = |code, made: &str, results: [&str; 3]| {
            fs::write(top.join("target/made"), "").unwrap();
            let (found, text) = output(top, &["bash", "scripts/release-check"]);
            let rows = text.lines().skip_while(|it| !it.starts_with("STEP")).skip(1).take(3);
            let words: Vec<_> = rows.map(|it| it.split_whitespace().nth(2).unwrap()).collect();
            assert_eq!((found, words), (code, results.to_vec()), "{text}");
            assert_eq!(fs::read_to_string(top.join("target/made")).unwrap(), made);
        };
        commit();
        fs::write(top.join("target/a.sh"), "false").unwrap();
        fs::write(top.join("target/c.sh"), "echo 'skipped: no root'").unwrap();
        check(1, "abc", ["FAILED", "passed", "SKIPPED"]);
        for step in ["a", "c"] {
            fs::remove_file(top.join(format!("target/{step}.sh"))).unwrap();
        }
        check(0, "ac", ["passed"; 3]);
        check(0, "", ["passed"; 3]);
        commit();
        check(0, "abc", ["passed"; 3]);
        fs::write(top.join("uncommitted"), "").unwrap();
        check(1, "abc", ["passed"; 3]);
    }
}
