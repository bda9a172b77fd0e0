//! The accounts of a service, which reach their data only through a mount.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::process::Child;

use pickbox_tests::cluster::{Cluster, SmallDisk};

use super::rights::{self, NOBODY, WEB};
use crate::failover::services::{await_service, stop};
use crate::locks::{finish, start};
use crate::mounts::bind;

/// The directory of the service. Only root may enter the one above it.
const SITE: &str = "private/site";

/// A service on the first node with a standby on the second. Its top is root's, and `uploads` belongs to `web`.
struct Site {
    mounts: Vec<SmallDisk>,
    supervisors: Vec<Child>,
    cluster: Cluster,
}

impl Site {
    fn start() -> Option<Self> {
        let flags: &[&str] = &["--owners=keep"];
        let cluster = rights::start(&[flags, flags, flags])?;
        let uploads = cluster.path(0, "private/site/uploads");
        fs::create_dir_all(&uploads).unwrap();
        fs::set_permissions(cluster.path(0, SITE), Permissions::from_mode(0o755)).unwrap();
        chown(uploads, Some(WEB), None).unwrap();
        cluster.assert_prints(0, &["sync"], 0, &[]);
        let mut site = Self { mounts: Vec::new(), supervisors: Vec::new(), cluster };
        for (node, standbys) in [(0, &[][..]), (1, &["node2"])] {
            let (cluster, point) = (&site.cluster, site.mount_point(node));
            fs::set_permissions(cluster.folder(node), Permissions::from_mode(0o755)).unwrap();
            fs::create_dir(&point).unwrap();
            site.mounts.push(bind(&cluster.path(node, SITE), &point));
            let own = format!(r#"exec "$P" own $A "$F/{SITE}" -- sleep 600"#);
            site.supervisors.push(start(cluster, node, &own));
            await_service(cluster, "node1", standbys);
        }
        Some(site)
    }

    fn mount_point(&self, node: usize) -> PathBuf {
        self.cluster.root().join(format!("www{node}"))
    }

    /// Starts `pickbox` as a user, in the mount of a node.
    fn pickbox(&self, node: usize, uid: u32, line: &str) -> Child {
        let program = self.cluster.root().join("pickbox");
        let script = format!(
            "cd www{node} && exec setpriv --reuid={uid} --regid={uid} --clear-groups {} {line}",
            program.display()
        );
        start(&self.cluster, node, &script)
    }

    fn end(mut self) {
        self.supervisors.drain(..).rev().for_each(stop);
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn an_account_runs_jobs_and_syncs_through_its_mount_and_gains_nothing_else() {
    let Some(site) = Site::start() else { return };
    let cluster = &site.cluster;

    let on_standby = site.pickbox(1, WEB, "once nightly --timeout 2m -- touch uploads/wrong");
    finish(site.pickbox(0, WEB, "once nightly -- sh -c 'echo done >uploads/report'"), 0, "");
    finish(on_standby, 0, "");
    let report = site.mount_point(0).join("uploads/report");
    for path in ["", ".", "uploads", &report.to_string_lossy()] {
        finish(site.pickbox(0, WEB, &format!("flush {path}")), 0, "");
        finish(site.pickbox(0, WEB, &format!("sync {path}")), 0, "");
    }
    assert_eq!(cluster.read(2, "private/site/uploads/report").unwrap(), b"done\n");
    assert!(!cluster.path(1, "private/site/uploads/wrong").exists());

    // The account's key is taken for the account, and for nobody else.
    assert_eq!(finish(site.pickbox(0, WEB, "once nightly -- echo again"), 0, ""), "");
    assert_eq!(finish(site.pickbox(0, 0, "once nightly -- echo root"), 0, ""), "root\n");

    for line in ["get /private/secret-key", "ls", "service stop private/site", "lock a -- true"] {
        let refused = site.pickbox(0, WEB, line).wait_with_output().unwrap();
        let message = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && message.contains("(denied)"), "{line}: {message}");
    }
    // Write permission outside the services gives no keys.
    fs::create_dir(cluster.path(0, "drop")).unwrap();
    chown(cluster.path(0, "drop"), Some(NOBODY), None).unwrap();
    finish(site.pickbox(0, NOBODY, "flush"), 0, "");
    let refused = site.pickbox(0, NOBODY, "once nightly -- echo wrong").wait_with_output().unwrap();
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.stdout.is_empty() && message.contains("own files in the data"), "{message}");

    // The job is a part of the service, although the account does not own the directory in which it starts.
    let job = site.pickbox(0, WEB, "once long -- sh -c 'echo begun >uploads/job; exec sleep 600'");
    cluster.await_content("private/site/uploads/job", "begun\n");
    site.end();
    finish(job, 143, "");
}
