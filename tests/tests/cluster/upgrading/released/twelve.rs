//! The cluster in `twelve` of the sample of 0.7.0, which has what level 12 has added.
//!
//! It has two servers and a witness. srv1 went on alone, so srv2 is behind. srv1 has a lost turn of the service `shop`,
//! which was restored since. `wiki` has returned to an earlier cut, and `mail` is in maintenance.

use std::fs::{self, File};

use pickbox_tests::cluster::hosts::{Network, are_wanted};
use pickbox_tests::needs::lacks;
use serde_json::{Value, json};

use super::{Sample, includes};

/// The ports and the log of a host have a number that is higher by this.
const OFFSET: u16 = 30;
const SRV1: u16 = OFFSET + 1;
const SRV2: u16 = OFFSET + 2;

#[test]
#[ignore = "make test-cluster"]
fn the_seventh_release_keeps_its_witness_lost_turns_and_saved_setup() {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    let mut network = Network::new();
    let mut sample = Sample::new(network.add_host(), "e22b72f.tar.xz");
    let manifest = sample.manifest()["twelve"].take();
    sample.renew_patches("twelve/.srv1.pickbox");
    start(&mut sample, 1);
    answers_alone(&sample, &manifest);
    start_witness(&mut sample);
    // The witness needs no token, and its vote is the majority.
    sample.await_that(|| sample.ask(SRV1, "STAT alone").is_some_and(|it| it.starts_with("OK")));
    start(&mut sample, 2);
    brings_the_other_server_up_to_date(&sample, &manifest);
    exports_what_it_has_kept(&sample, &manifest);
    sample.run("witness --state-dir /mnt/twelve/out --port 8038", 64);
    reads_the_saved_setup(&sample);
    sample.end();
    let _ = fs::remove_dir_all(&sample.root);
}

fn start(sample: &mut Sample, number: u16) {
    let mut daemon = sample.daemon(OFFSET + number, "twelve", &format!("srv{number}"));
    sample.daemons.push(daemon.spawn().unwrap());
    let is_up = |answer: String| answer.starts_with("OK");
    sample.await_that(|| sample.ask(OFFSET + number, "LOCAL STAT shop").is_some_and(is_up));
}

fn start_witness(sample: &mut Sample) {
    let log = File::create(sample.root.join(format!("log{}", OFFSET + 3))).unwrap();
    let mut witness = sample.tool("witness --state-dir /mnt/twelve/witness --port 8039");
    sample.daemons.push(witness.stderr(log.try_clone().unwrap()).stdout(log).spawn().unwrap());
}

/// Without a majority nothing changes or expires, so srv1 must answer as the release did.
fn answers_alone(sample: &Sample, manifest: &Value) {
    for (line, name) in [
        ("SERVICE LIST local", "services"),
        ("LOCAL SNAPSHOT LIST", "snapshots"),
        ("LOCAL RULE LIST json", "rules"),
    ] {
        let answer = sample.json(SRV1, line);
        assert!(includes(&answer, &manifest[name]), "{line}: {answer}");
    }
    assert_eq!(sample.json(SRV1, "STATUS json")["root_digest"], manifest["root_digest"]);
}

fn brings_the_other_server_up_to_date(sample: &Sample, manifest: &Value) {
    let healthy = json!({ "node_id": "small", "is_working": true, "one_copy": false });
    sample.await_that(|| includes(&sample.json(SRV1, "STATUS json")["witness"], &healthy));
    let members = sample.json(SRV2, "MEMBERS json");
    for member in manifest["members"].as_array().unwrap() {
        let wanted = json!([{
            "node_id": member[0], "number": member[1], "role": member[2], "key": member[3],
            "is_witness": member[4],
        }]);
        assert!(includes(&members, &wanted), "{members}");
    }
    let alone = json!({ "alone": manifest["alone"] });
    sample.await_that(|| sample.has_files("twelve/srv2", &alone));
    // Only the later cut of `wiki` had this file.
    sample.await_that(|| !sample.root.join("twelve/srv2/wiki/upload").exists());
}

fn exports_what_it_has_kept(sample: &Sample, manifest: &Value) {
    let lost = sample.json(SRV1, r#"SERVICE LOST {"directory":"shop","action":"list"}"#);
    assert!(includes(&lost, &manifest["lost_turns"]), "{lost}");
    for (moment, name) in [("", "shop"), (" --at @good", "good"), (" --lost", "lost")] {
        sample.run(&format!("export /mnt/twelve/srv1/shop{moment} --to /mnt/{name}"), 0);
        assert!(sample.has_files(name, &manifest[name]), "{name}");
    }
}

/// This host lacks the parts of the saved service, and the refusal names them.
fn reads_the_saved_setup(sample: &Sample) {
    let output = sample.tool("host apply twelve/packaged/host.toml --dry-run").output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("shop-worker"), "{output:?}");
}
