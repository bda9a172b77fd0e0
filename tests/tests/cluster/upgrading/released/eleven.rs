//! The cluster in `eleven` of the samples since 0.6.0, which has what level 11 has added.
//!
//! The service `shop` has patches. db1 ran it until db2 took it over, and db2 was killed. db3 and a mirror have missed its
//! last cuts. Other services have parts, an address, a check or former defaults. Each host has hooks for alerts.

use std::fs;
use std::process::Stdio;

use pickbox_tests::cluster::hosts::{Network, are_wanted};
use pickbox_tests::needs::lacks;
use pickbox_types::content_id::ContentId;
use serde_json::Value;

use super::{Sample, includes};

/// The ports and the log of a host have a number that is higher by this.
const OFFSET: u16 = 20;
const DB1: u16 = OFFSET + 1;

/// The words that the hooks of a sample write to their mailboxes.
struct AlertWords {
    takeover: &'static str,
    problem: &'static str,
}

#[test]
#[ignore = "make test-cluster"]
fn the_sixth_release_keeps_its_patches_parts_alerts_and_saved_setup() {
    opens(
        "c873e46.tar.xz",
        &AlertWords { takeover: "took over the service shop", problem: "shop" },
    );
}

#[test]
#[ignore = "make test-cluster"]
fn the_seventh_release_keeps_its_patches_parts_alerts_and_saved_setup() {
    opens("e22b72f.tar.xz", &AlertWords { takeover: "takeover", problem: "problem" });
}

fn opens(archive: &str, words: &AlertWords) {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    let mut network = Network::new();
    let mut sample = Sample::new(network.add_host(), archive);
    let manifest = sample.manifest()["eleven"].take();
    sample.renew_patches("eleven/.db1.pickbox");
    start(&mut sample, 1);
    answers_alone(&sample, &manifest);
    start(&mut sample, 3);
    let is_old = sample.is_old(DB1);
    if is_old {
        start(&mut sample, 2);
        sample.finish_upgrade(DB1);
    }
    brings_others_up_to_date(&sample, &manifest);
    if !is_old {
        start(&mut sample, 2);
    }
    alerts_go_on(&mut sample, words);
    reads_the_saved_setup(&sample);
    sample.end();
    let _ = fs::remove_dir_all(&sample.root);
}

fn start(sample: &mut Sample, number: u16) {
    let mut daemon = sample.daemon(OFFSET + number, "eleven", &format!("db{number}"));
    sample.daemons.push(daemon.spawn().unwrap());
    let is_up = |answer: String| answer.starts_with("OK");
    sample.await_that(|| sample.ask(OFFSET + number, "LOCAL STAT shop").is_some_and(is_up));
}

/// The names and SHA-256 of the files in a cut of the manifest.
fn files_of(cut: &Value) -> impl Iterator<Item = (&String, &Value)> {
    cut["tree"].as_object().unwrap().iter().map(|(name, entry)| (name, &entry[6]))
}

fn has_cut(sample: &Sample, directory: &str, cut: &Value) -> bool {
    files_of(cut).all(|(name, sha256)| {
        let bytes = fs::read(sample.root.join(directory).join(name));
        bytes.is_ok_and(|it| *sha256 == ContentId::of(&it).to_string())
    })
}

/// Without a majority nothing changes or expires, so db1 must answer as the release did.
fn answers_alone(sample: &Sample, manifest: &Value) {
    for (line, name) in [
        ("SERVICE LIST local", "services"),
        ("HOOK ALERTS", "board"),
        ("LOCAL SNAPSHOT LIST", "snapshots"),
    ] {
        let answer = sample.json(DB1, line);
        assert!(includes(&answer, &manifest[name]), "{line}: {answer}");
    }
    let cuts = manifest["cuts"].as_array().unwrap();
    assert_eq!(cuts.len(), 8);
    for cut in cuts {
        for (name, sha256) in files_of(cut) {
            let line = format!("LOCAL TREE shop/{name} {} self", cut["index"]);
            let entry = |line: &str| sample.json(DB1, line)["entries"][0]["entry"].take();
            assert_eq!(entry(&format!("{line} trees"))["tree"], cut["trees"][name], "{line}");
            // The daemon computes this from the bytes that the patches give.
            assert_eq!(entry(&line)["sha256"], *sha256, "{line}");
        }
    }
}

fn brings_others_up_to_date(sample: &Sample, manifest: &Value) {
    let cuts = manifest["cuts"].as_array().unwrap();
    let last = cuts.last().unwrap();
    assert!(!has_cut(sample, "eleven/edge", last));
    sample.await_that(|| has_cut(sample, "eleven/db3/shop", last));
    let rules = sample.json(DB1, "RULE LIST json");
    assert!(includes(&rules, &manifest["rules"]), "{rules}");

    sample.run("mirror /mnt/eleven/edge --once", 0);
    assert!(has_cut(sample, "eleven/edge", last));
    sample.run("export shop --at @patched --to patched --addr 127.0.0.1:9023", 0);
    let snapshot = usize::try_from(manifest["snapshot"].as_u64().unwrap()).unwrap();
    assert!(has_cut(sample, "patched", &cuts[snapshot]));
    sample.run(&format!("cat shop/keys@{} --addr 127.0.0.1:9021", manifest["forgotten"]), 1);
}

/// No supervisor runs, which is a new problem. The takeover has been reported already.
fn alerts_go_on(sample: &mut Sample, words: &AlertWords) {
    let mailboxes = ["eleven/mails", "eleven/each"].map(|name| sample.root.join(name));
    for mailbox in &mailboxes {
        assert!(fs::read_to_string(mailbox).unwrap().contains(words.takeover));
        fs::write(mailbox, "").unwrap();
    }
    for number in 1..=3 {
        let mut runner = sample.tool("hook serve");
        runner.env("PICKBOX_HOOKS", format!("/mnt/eleven/hooks{number}")).stderr(Stdio::null());
        sample.daemons.push(runner.spawn().unwrap());
    }
    for mailbox in &mailboxes {
        let mails = || fs::read_to_string(mailbox).unwrap();
        sample.await_that(|| mails().contains(words.problem));
        assert!(!mails().contains(words.takeover), "{}", mails());
    }
}

/// This host lacks the parts of the saved service, and the refusal names them.
fn reads_the_saved_setup(sample: &Sample) {
    let output = sample.tool("host apply eleven/packaged/host.toml --dry-run").output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    for part in ["shop-worker.service", "shop-clean.timer", "/etc/shop/conf"] {
        assert!(said.contains(part), "{part}: {said}");
    }
}
