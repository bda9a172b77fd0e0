//! `examples/cron`.

use std::fs;
use std::process::Child;

use pickbox_tests::cluster::Cluster;

use super::host::WebHost;

/// Starts the job as cron would on that day; see crontab(5).
fn start_job(host: &WebHost, day: &str) -> Child {
    let crontab = fs::read_to_string(host.path("etc/cron.d/shared-backup")).unwrap();
    let programs = crontab.lines().find_map(|line| line.strip_prefix("PATH=")).unwrap();
    let line = crontab.strip_suffix('\n').expect("cron needs the last newline").lines().next_back();
    // Five fields for the time and one for the user come first. A `%` without a backslash ends the command.
    let command = line.unwrap().splitn(7, ' ').last().unwrap().replace("\\%", "\0");
    let command = command.split('%').next().unwrap().replace('\0', "%");
    host.command("sh")
        .args(["-c", &command])
        .env("PATH", programs)
        .env("TODAY", day)
        .spawn()
        .unwrap()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_job_runs_on_one_host_each_day_also_when_one_is_down() {
    let mut cluster = Cluster::start(3);
    let hosts = WebHost::all(&cluster);
    cluster.write(0, "report", "figures");
    cluster.await_flushed();
    for host in &hosts {
        host.follow("cron", "On each host");
    }
    let run_on = |nodes: Vec<usize>, day: &str| {
        let jobs: Vec<_> = nodes.iter().map(|node| start_job(&hosts[*node], day)).collect();
        for mut job in jobs {
            assert!(job.wait().unwrap().success());
        }
        let archive = format!("/var/backups/shared/{day}.tar");
        let report = |node: &usize| hosts[*node].try_run(&format!("tar -xOf {archive} report"));
        let ran: Vec<_> =
            nodes.into_iter().filter(|node| report(node).as_deref() == Ok("figures")).collect();
        assert_eq!(ran.len(), 1, "{day}: {ran:?}");
        ran[0]
    };
    let first = run_on(cluster.running(), "2030-01-01");
    cluster.kill(first);
    let _ = cluster.leader();
    run_on(cluster.running(), "2030-01-02");

    hosts[first].follow("cron", "Removing it");
    hosts[first].assert_no_recipe();
    assert!(hosts[first].path("var/backups/shared/2030-01-01.tar").exists());
}
