//! Finds the node that `pickbox doctor` checks.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use pickbox_admin::StatusReport;
use pickbox_base::exit::CliError;
use pickbox_base::installed;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::settings::config::{Configuration, Variables, holds_state};
use pickbox_client::ask::ADDRESS_DEFAULT;
use pickbox_support::terminal::shell_word;

use super::DoctorArguments;
use crate::host::Host;
use crate::host_state::system_paths;
use crate::places;

/// The files and addresses of a node, which may not exist yet.
#[derive(Debug)]
pub(super) struct CheckedNode {
    /// The folder and the state directory; `None` if nothing names a folder.
    pub(super) directories: Option<(PathBuf, PathBuf)>,
    pub(super) work_dir: Option<PathBuf>,
    /// What an installed node should change; see [`crate::advice`].
    pub(super) advice: Vec<(&'static str, String, String)>,
    /// The admin address of its daemon.
    pub(super) addr: String,
    /// Where the other nodes reach it.
    pub(super) peer_address: String,
    /// The ports that it needs, each with its purpose.
    pub(super) ports: Vec<(&'static str, SocketAddr)>,
    /// The name of its service, if it has one.
    pub(super) unit: String,
    /// Settings that should be changed.
    pub(super) warnings: Vec<String>,
    /// Who has which rights according to its settings; empty if it has none.
    pub(super) rights: Vec<String>,
}

impl CheckedNode {
    /// Takes the flags, then the settings. Without either it is the first node of a local cluster, if that exists.
    pub(super) fn find(arguments: &DoctorArguments) -> Result<Self, CliError> {
        let DoctorArguments { folder, data_dir, state_dir, config, addr, .. } = arguments;
        let has_flags =
            data_dir.is_some() || state_dir.is_some() || config.is_some() || addr.is_some();
        let installed = match folder {
            None if has_flags => None,
            _ => installed::chosen_node(folder.as_deref())?,
        };
        Self::of(arguments, installed.filter(|_| config.is_none()))
    }

    fn of(arguments: &DoctorArguments, installed: Option<InstalledNode>) -> Result<Self, CliError> {
        let read = |words: &[String]| match &installed {
            Some(node) => Configuration::read_as_service(words, &node.settings),
            None => Configuration::read_with(
                words,
                arguments.config.as_deref(),
                &Variables::of_this_process(),
            ),
        };
        // `owners = "keep"` is only valid for root. The daemon may run as root while this command does not.
        let mut words = ["--owners", "own"].map(str::to_owned).to_vec();
        for (flag, path) in
            [("--data-dir", &arguments.data_dir), ("--state-dir", &arguments.state_dir)]
        {
            words
                .extend(path.iter().flat_map(|path| [flag.to_owned(), path.display().to_string()]));
        }
        let configuration = read(&words)?;
        let is_named = ["port", "data-dir", "state-dir"].iter().any(|it| configuration.has(it));
        let has_settings = configuration.has("port");
        if !has_settings {
            // Nothing is configured: these are the first values of `pickbox cluster start`.
            words.extend(["--port", "8001"].map(str::to_owned));
            if !configuration.has("node-id") {
                words.extend(["--node-id", "node1"].map(str::to_owned));
            }
        }
        let configuration = read(&words)?;
        let mut options = configuration.check(&["pickbox"])?;
        // Only root can run `setup`. Other users start the daemon by hand, with its state beside the folder.
        if arguments.data_dir.is_some()
            && rustix::process::geteuid().is_root()
            && !has_settings
            && !["state-dir", "work-dir"].iter().any(|it| configuration.has(it))
            && !holds_state(&options.state_dir)
        {
            (options.state_dir, options.work_dir) = places_of_setup(&options.data_dir);
        }
        let admin = options.admin.local_address();
        let addr = arguments.addr.clone().or(admin.map(|address| address.to_string()));
        let ports = [("port for peers", Some(options.listen_address)), ("admin port", admin)];
        let is_node = is_named || holds_state(&options.state_dir);
        let dashboard = options.dashboard.map(|port| port.number);
        Ok(Self {
            advice: installed.as_ref().map_or_default(|it| crate::advice(it, dashboard)),
            work_dir: options.work_dir.clone(),
            peer_address: options.peer_address.to_string(),
            warnings: configuration.warnings(&options),
            rights: if has_settings { crate::rights_sentences(&options.admin) } else { Vec::new() },
            directories: is_node.then_some((options.data_dir, options.state_dir)),
            addr: addr.unwrap_or_else(|| ADDRESS_DEFAULT.to_owned()),
            ports: ports.into_iter().filter_map(|(what, port)| Some((what, port?))).collect(),
            unit: installed.map_or_else(|| "pickboxd".to_owned(), |node| node.unit),
        })
    }

    /// Takes the directories from a running daemon, which knows best.
    pub(super) fn take_directories(&mut self, report: &StatusReport) {
        if let (Some(folder), Some(state)) = (&report.data_dir, &report.state_dir) {
            self.directories = Some((folder.into(), state.into()));
        }
    }

    /// The command that shows the status of this node, from any directory.
    pub(super) fn status_command(&self) -> String {
        format!("pickbox status --addr {}", shell_word(&self.addr))
    }
}

/// The state directory and the work directory that `pickbox setup` gives the first folder of a host.
fn places_of_setup(folder: &Path) -> (PathBuf, Option<PathBuf>) {
    let (host, instance) = (Host::real(), Instance::default());
    let folder =
        host.without_links(&std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned()));
    let (system, mount, state) = (system_paths(&host), host.mount_of(&folder), instance.state());
    let work = places::work_dir(&system, (&folder, &mount), &state, &instance.work_name());
    (state, work)
}

#[cfg(test)]
mod tests {
    use argh::FromArgs;

    use super::*;

    fn checked(line: &str, installed: Option<InstalledNode>) -> CheckedNode {
        let words: Vec<&str> = line.split_whitespace().collect();
        CheckedNode::of(&DoctorArguments::from_args(&["doctor"], &words).unwrap(), installed)
            .unwrap()
    }

    #[test]
    fn without_settings_no_folder_is_made_up() {
        assert_eq!(checked("--config none", None).directories, None);
    }

    #[test]
    fn a_folder_has_the_state_directory_of_setup_unless_it_has_state_beside_it() {
        let root = tempfile::tempdir().unwrap();
        let line = format!("--config none --data-dir {}/a", root.path().display());
        let state = || checked(&line, None).directories.unwrap().1;
        if rustix::process::geteuid().is_root() {
            assert_eq!(state(), Path::new("/var/lib/pickbox/state"));
        } else {
            assert!(state().ends_with(".a.pickbox"));
        }
        std::fs::create_dir(root.path().join(".a.pickbox")).unwrap();
        std::fs::write(root.path().join(".a.pickbox/identity"), "").unwrap();
        assert!(state().ends_with(".a.pickbox"));
    }

    #[test]
    fn the_settings_of_the_chosen_folder_are_used_and_flags_override_them() {
        let root = tempfile::tempdir().unwrap();
        let settings = root.path().join("www.toml");
        std::fs::write(&settings, "port = 8002\ndata-dir = '/srv/www'\nowners = 'keep'").unwrap();
        let www = InstalledNode {
            name: Some("www".to_owned()),
            folder: "/srv/www".into(),
            state_dir: "/var/lib/pickbox/www/state".into(),
            settings,
            admin: ([127, 0, 0, 1], 9001).into(),
            socket: None,
            unit: "pickboxd@www.service".to_owned(),
        };
        let node = checked("", Some(www.clone()));
        assert_eq!(node.directories.unwrap().0, PathBuf::from("/srv/www"));
        assert_eq!([node.addr, node.unit], ["127.0.0.1:9002", "pickboxd@www.service"]);
        let node = checked("--data-dir /mnt/x --addr 127.0.0.1:7", Some(www));
        assert_eq!(node.directories.unwrap().0, PathBuf::from("/mnt/x"));
        assert_eq!(node.addr, "127.0.0.1:7");
    }
}
