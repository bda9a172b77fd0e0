//! Checks a mirror on its own host, and the mirrors of a cluster from a member.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_admin::StatusReport;
use pickbox_admin::client::{Address, Target};
use pickbox_base::installed::{installed_mirrors, installed_nodes};
use pickbox_base::settings::options::default_state_dir;
use pickbox_client::ask::fetch_status;
use pickbox_client::physical;
use pickbox_mirror::is_of_mirror;
use pickbox_support::terminal::shell_path;
use pickbox_types::mirror_status::MirrorStatus;

use super::{Check, DoctorArguments, disk, host};

/// A mirror on this host.
#[derive(Debug)]
pub(super) struct CheckedMirror {
    pub(super) folder: PathBuf,
    pub(super) state: PathBuf,
    /// The command that starts it.
    start: String,
    work: Option<PathBuf>,
}

impl CheckedMirror {
    /// The mirror that the flags name. Without any, the one around the working directory, or the first of a host that has
    /// no node.
    pub(super) fn find(arguments: &DoctorArguments) -> Option<Self> {
        let DoctorArguments { folder, data_dir, state_dir, config, addr, .. } = arguments;
        let named = folder.as_deref().map(Path::new).or(data_dir.as_deref());
        if config.is_some() || addr.is_some() {
            return None;
        }
        let place = physical(&std::path::absolute(named.unwrap_or(Path::new("."))).ok()?);
        let mut installed = installed_mirrors();
        let at = installed
            .iter()
            .position(|it| Some(&it.name) == folder.as_ref() || place.starts_with(&it.folder));
        let is_alone = named.is_none() && !installed.is_empty() && installed_nodes().is_empty();
        if let Some(at) = at.or(is_alone.then_some(0)) {
            let mirror = installed.swap_remove(at);
            let (state, start) = (
                mirror.socket().parent()?.to_owned(),
                format!("systemctl start {}", mirror.unit()),
            );
            return Some(Self { folder: mirror.folder, state, work: mirror.work_dir, start });
        }
        place.ancestors().find_map(|folder| {
            let state = state_dir
                .clone()
                .or_else(|| default_state_dir(folder).ok())
                .filter(|it| is_of_mirror(it))?;
            let start =
                format!("pickbox mirror {} --state-dir {}", shell_path(folder), shell_path(&state));
            Some(Self { folder: folder.to_owned(), state, work: None, start })
        })
    }

    pub(super) fn checks(&self) -> Vec<Check> {
        let mut checks = host::checks(Some(&self.folder));
        checks.extend(disk::checks(&self.folder, &self.state, self.work.as_deref()));
        if fs::metadata(&self.folder).is_ok_and(|top| top.mode() & 0o002 != 0) {
            let text = "every user can put files into the mirror's directory, which are served until it notices them";
            checks.push(Check::finding(
                "write access",
                text,
                format!("chmod o-w {}", shell_path(&self.folder)),
            ));
        }
        let socket = self.state.join("admin.sock");
        let status = format!("pickbox status --addr unix:{}", shell_path(&socket));
        match fetch_status(Target { address: Address::Unix(socket), token: None }) {
            Err(error) => checks.push(Check::finding(
                "mirror",
                format!("it does not answer: {error}"),
                &self.start,
            )),
            Ok(report) => {
                checks.extend(report.reasons.iter().map(|problem| {
                    let detail = problem.detail.as_ref().map_or_default(|it| format!(": {it}"));
                    Check::finding("mirror", format!("{}{detail}", problem.text), &status)
                }));
                checks.extend(report.notices.iter().map(|notice| Check::unknown("mirror", notice)));
                if report.reasons.is_empty() {
                    checks.push(Check::ok(
                        "mirror",
                        format!("{} follows its cluster", report.node_id),
                    ));
                }
            }
        }
        checks
    }
}

/// The mirrors of a member's cluster.
pub(super) fn of_cluster(report: &StatusReport) -> Vec<Check> {
    let check = |mirror: &MirrorStatus| {
        let why =
            mirror.problem.as_ref().or(mirror.hooks.as_ref().and_then(|it| it.failure.as_ref()));
        match (why, &mirror.served_by) {
            (Some(why), _) => {
                let fix = "pickbox doctor --folder DIRECTORY    # run this on the mirror's host";
                Some(Check::finding("mirror", format!("{}: {why}", mirror.name), fix))
            }
            (None, None) => Some(Check::unknown("mirror", format!("{} is offline", mirror.name))),
            (None, Some(_)) => None,
        }
    };
    report.mirrors.iter().filter_map(check).collect()
}
