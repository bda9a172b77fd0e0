//! Skipped tests are listed with what they need (`scripts/list-skips`), and fail in CI (`scripts/no-skips`).

#[cfg(test)]
mod tests {
    use std::process::Command;

    use pickbox_tests::needs::{lacks, skip};
    use pickbox_tests::sources::{files, read, root};

    #[test]
    #[ignore = "the other tests of this file run it"]
    fn sample_without_programs() {
        println!("chatter");
        assert!(lacks(&["nano", "chromedriver", "chromium"]));
    }

    #[test]
    #[ignore = "the other tests of this file run it"]
    fn sample_without_hosts() {
        assert!(!pickbox_tests::cluster::hosts::are_wanted());
    }

    #[test]
    #[ignore = "the other tests of this file run it"]
    fn sample_that_fails() {
        skip("this kernel does not know XFS");
        assert!(std::env::var_os("SAMPLE_FAILS").is_none(), "as planned");
    }

    /// Runs the samples with an empty `PATH` under these scripts. Returns the exit code and the output.
    fn run(scripts: &[&str], variables: &[&str], filter: &str) -> (Option<i32>, String) {
        let mut command = Command::new("env");
        command.args(["-u", "RUST_TEST_NOCAPTURE", "-u", "HOSTS", "-u", "TARGET"]);
        command.args(scripts.iter().map(|name| root().join("scripts").join(name)));
        command.args(["env", "PATH=/nonexistent"]).args(variables);
        command.arg(std::env::current_exe().unwrap()).args(["--ignored", filter]);
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    }

    #[test]
    fn a_run_ends_with_its_skips_and_keeps_its_exit_code() {
        for (variables, code) in [(&[][..], 0), (&["SAMPLE_FAILS=1"], 101)] {
            let (found, output) = run(&["list-skips"], variables, "sample_");
            assert_eq!(found, Some(code), "{output}");
            let (tests, list) = output.split_once("These tests were skipped").expect(&output);
            assert!(tests.contains("test result: ") && !tests.contains("chatter"), "{tests}");
            assert_eq!(tests.contains("as planned"), code != 0, "{tests}");
            for part in [
                "  chromedriver is not installed\n      tests::sample_without_programs\n",
                "  nano is not installed\n      tests::sample_without_programs\n",
                "as root\n      tests::sample_without_hosts\n",
                "XFS\n      tests::sample_that_fails\n",
                "--no-install-recommends chromium chromium-driver nano\n",
                "make test-cluster HOSTS=netns\n",
            ] {
                assert!(list.contains(part), "{part:?} is not in {list}");
            }
        }
    }

    #[test]
    fn a_run_without_skips_has_no_list() {
        let (code, output) = run(&["list-skips"], &[], "no_such_test");
        assert!(code == Some(0) && !output.contains("skipped"), "{output}");
    }

    /// A test that does not run must not pass unnoticed in continuous integration.
    #[test]
    fn only_expected_skips_pass() {
        let code = |variables, filter| run(&["no-skips", "list-skips"], variables, filter).0;
        assert_eq!(code(&[], "no_such_test"), Some(0));
        assert_eq!(code(&[], "sample_that_fails"), Some(0));
        assert_eq!(code(&[], "sample_without_programs"), Some(1));
        assert_eq!(code(&[], "sample_without_hosts"), Some(1));
        assert_eq!(code(&["SAMPLE_FAILS=1"], "sample_that_fails"), Some(101));
    }

    #[test]
    fn setup_installs_every_program_that_a_test_asks_for() {
        let mut programs = Vec::new();
        let sources = ["tests/src", "tests/tests"].into_iter().flat_map(files);
        for text in sources.filter(|path| path.contains(".rs")).map(|path| read(&path)) {
            for call in text.split(concat!("lacks", "(&[")).skip(1) {
                let (list, _) = call.split_once(']').unwrap();
                programs.extend(list.split('"').skip(1).step_by(2).map(str::to_owned));
            }
        }
        assert!(programs.len() > 50, "the calls are not found");
        let mut setup = Command::new(root().join("scripts/setup"));
        let output = setup.arg("--packages").args(programs).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
