//! The unit of systemd, looked at by `systemd-analyze`.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use pickbox_tests::needs::lacks;

/// The exposure, out of 10, that the unit may have at most; what is left is told at its end.
/// systemd counts the two calls of fanotify as privileged, although they need no privilege since Linux 5.13.
const EXPOSURE_MAX: f64 = 1.6;

fn packaging(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("packaging").join(name)
}

fn analyze(arguments: &[&str], file: &Path) -> Output {
    Command::new("systemd-analyze").args(arguments).arg(file).output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// fault 92: what the service manager takes from the daemon before it starts.
#[test]
fn the_unit_leaves_little() {
    if lacks(&["systemd-analyze"]) {
        return;
    }
    let arguments = ["security", "--offline=true", "--no-pager"];
    for unit in ["pickboxd.service", "pickbox-witness@.service"] {
        let output = analyze(&arguments, &packaging(unit));
        let words = text(&output.stdout);
        let exposure = words.split("Overall exposure level for ").nth(1);
        let exposure = exposure.and_then(|rest| rest.split(' ').nth(1)).unwrap_or_else(|| {
            panic!("systemd-analyze says: {words} {}", text(&output.stderr));
        });
        assert!(exposure.parse::<f64>().unwrap() <= EXPOSURE_MAX, "{words}");
    }
}

/// A setting that is misspelt is none: systemd goes on without it.
#[test]
fn the_unit_says_nothing_that_systemd_does_not_know() {
    if lacks(&["systemd-analyze"]) {
        return;
    }
    for unit in [
        "pickboxd.service",
        "pickbox-hooks.service",
        "pickbox-hook-check.service",
        "pickbox-hook-check.timer",
        "pickbox-own@.service",
        "pickbox-witness@.service",
    ] {
        let output = analyze(&["verify"], &packaging(unit));
        let told = text(&output.stderr);
        // It looks whether the program is there too, which it is not on the machine that builds it.
        let is_missing =
            |line: &str| line.contains("/usr/bin/pickbox") && line.contains("is not executable");
        let complaints: Vec<&str> =
            told.lines().filter(|line| line.contains(unit) && !is_missing(line)).collect();
        assert_eq!(complaints, [""; 0]);
    }
}
