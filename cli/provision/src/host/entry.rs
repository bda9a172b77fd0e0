//! How each saved folder comes to this host.

use std::fs;
use std::path::{Path, PathBuf};

use pickbox_admin::StatusReport;
use pickbox_admin::client::Target;
use pickbox_base::exit::CliError;
use pickbox_base::settings::config::{SETTINGS_DIR, holds_state};
use pickbox_base::{Host, files};
use pickbox_client::ask::fetch_status;
use pickbox_client::preview::Preview;
use pickbox_raft::token::{Token, TokenKind};
use pickbox_setup::for_hosts::{FolderSettings, FolderSetup, HostFlags};
use pickbox_support::terminal::shell_path;

use super::file::SavedFolder;
use crate::installed_folder::InstalledFolder;

/// What this host has of a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    /// It has no state, though perhaps settings.
    Absent,
    /// Its daemon is stopped, has no leader, or is refused by the others.
    Idle,
    Serving,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Create,
    Join,
    Start,
    Keep,
}

impl Entry {
    /// `None` if the host cannot get the folder.
    fn decide(presence: Presence, has_token: bool, may_create: bool) -> Option<Self> {
        match presence {
            Presence::Serving => Some(Self::Keep),
            Presence::Idle => Some(Self::Start),
            Presence::Absent if has_token => Some(Self::Join),
            Presence::Absent => may_create.then_some(Self::Create),
        }
    }
}

/// A saved folder on this host.
#[derive(Debug)]
pub(super) struct FolderEntry<'a> {
    pub(super) saved: &'a SavedFolder,
    /// Its path, without symlinks.
    pub(super) top: PathBuf,
    pub(super) entry: Entry,
    pub(super) setup: FolderSetup<'a>,
    /// What joining does to the files that are there, as lines for people.
    pub(super) existing_files: String,
}

impl<'a> FolderEntry<'a> {
    /// Refuses a folder that could not be set up.
    pub(super) fn new(
        saved: &'a SavedFolder,
        token: Option<&'a Token>,
        bootstrap: bool,
        flags: &'a HostFlags,
    ) -> Result<Self, CliError> {
        let top = files::resolve(&saved.path).map_err(CliError::local("Cannot use it"))?;
        let installed = InstalledFolder::at(&saved.path);
        let status = installed.as_ref().and_then(|it| fetch_status(it.target()).ok());
        let presence = match (&installed, &status) {
            (Some(folder), _) if folder.is_mirror() != saved.mirror => {
                return Err(CliError::Cluster("Only one of this host and the saved one has it as a mirror. Delete it from the file.".to_owned()));
            }
            (_, Some(status))
                if token.is_some_and(|it| it.cluster.to_string() != status.cluster_id) =>
            {
                return Err(CliError::Cluster(
                    "It belongs to another cluster than its token. If that cluster is lost, stop the daemon, and move the \
                     folder and its state directory away.".to_owned()));
            }
            (_, Some(status)) if saved.mirror && status.reasons.is_empty() => Presence::Serving,
            (_, Some(status)) if status.leader_id.is_some() && !status.is_excluded() => {
                Presence::Serving
            }
            (Some(InstalledFolder::Member(node)), _) if !holds_state(&node.state_dir) => {
                Presence::Absent
            }
            (Some(_), _) => Presence::Idle,
            (None, _) => Presence::Absent,
        };
        let entry = Entry::decide(presence, token.is_some(), bootstrap && !saved.mirror)
            .ok_or_else(|| no_token(saved))?;
        let setup = FolderSetup {
            folder: &saved.path,
            name: installed.map_or_else(|| saved.name.clone(), |it| it.name()),
            is_mirror: saved.mirror,
            bootstrap: entry == Entry::Create,
            token,
            settings: if presence == Presence::Absent {
                saved.settings.clone()
            } else {
                FolderSettings::default()
            },
            flags,
        };
        if entry != Entry::Keep {
            setup.check()?;
        }
        let mut existing_files = String::new();
        if let (Entry::Join, Some(token)) = (entry, token) {
            if (token.kind() == TokenKind::Mirror) != saved.mirror {
                return Err(no_token(saved));
            }
            let preview = Preview::open(token)
                .map_err(|why| CliError::Cluster(format!("Its token does not work: {why}.")))?;
            existing_files = setup.existing_files(preview);
        }
        Ok(Self { saved, top, entry, setup, existing_files })
    }

    /// The file that exists from before this host creates the cluster until the restore is complete. Without it, a repeated
    /// command could not tell a cluster that still lacks its rules from one whose admin has removed them.
    fn restore_mark(&self) -> PathBuf {
        Path::new(SETTINGS_DIR)
            .join(format!("{}.restoring", self.setup.name.as_deref().unwrap_or("pickbox")))
    }

    pub(super) fn restore_stage(&self) -> Option<RestoreStage> {
        match (self.entry, fs::read_to_string(self.restore_mark())) {
            (Entry::Create, _) => Some(RestoreStage::Rules),
            (Entry::Join, _) | (_, Err(_)) => None,
            _ if self.saved.mirror
                || self.status().is_ok_and(|it| it.cluster_id == self.saved.cluster) =>
            {
                None
            }
            (_, Ok(text)) => [RestoreStage::Rules, RestoreStage::Services]
                .into_iter()
                .find(|it| it.line() == text),
        }
    }

    pub(super) fn reach(&self, stage: Option<RestoreStage>) -> Result<(), CliError> {
        let mark = self.restore_mark();
        match stage {
            Some(stage) => Host::real().write_file(&mark, stage.line()),
            None if self.saved.mirror || !mark.exists() => Ok(()),
            None => files::remove_file(&mark)
                .map_err(CliError::local(format!("Cannot remove {}", shell_path(&mark)))),
        }
    }

    /// Whether a cluster would be created without the files of the backup.
    pub(super) fn lacks_backup(&self) -> bool {
        let sample = &self.saved.sample;
        let missing =
            sample.iter().filter(|it| self.top.join(it).symlink_metadata().is_err()).count();
        // A backup is older or newer than the file, and a package may have put a default page there.
        self.entry == Entry::Create && missing > sample.len() / 2
    }

    /// Sets it up, or starts it.
    pub(super) fn enter(&self) -> Result<(), CliError> {
        self.reach(self.restore_stage())?;
        if let (Entry::Create | Entry::Join, Some(ownership)) = (self.entry, &self.saved.top) {
            ownership.prepare(&self.top)?;
        }
        let outcome = self.setup.carry_out();
        if InstalledFolder::at(&self.top).is_none() {
            self.reach(None)?;
        }
        match outcome {
            // The advice of the daemon is for one folder, and the next would fail in the same way.
            Err(error) if self.entry == Entry::Join && !self.saved.mirror => {
                Err(CliError::Cluster(format!(
                    "{error}\nIf it needs another token, create those of all folders at once, with --all-folders in the place of --folder."
                )))
            }
            other => other,
        }
    }

    pub(super) fn installed(&self) -> Result<InstalledFolder, CliError> {
        InstalledFolder::at(&self.top).ok_or_else(|| CliError::NotServed(shell_path(&self.top)))
    }

    pub(super) fn target(&self) -> Result<Target, CliError> {
        Ok(self.installed()?.target())
    }

    pub(super) fn status(&self) -> Result<StatusReport, CliError> {
        fetch_status(self.target()?)
    }
}

/// What a cluster that this host has created is still to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestoreStage {
    Rules,
    Services,
}

impl RestoreStage {
    fn line(self) -> &'static str {
        match self {
            Self::Rules => "rules\n",
            Self::Services => "services\n",
        }
    }
}

fn no_token(saved: &SavedFolder) -> CliError {
    let text = if saved.mirror {
        "It needs one token for a mirror. Create that on a host of the cluster with --mirror, write a space and this path after it, and \
         pass it with --token-file."
    } else {
        "It needs one join token. Run `pickbox token create --all-folders` on a host of the cluster, and pass the result with \
         --token-file. If all hosts are lost, pass --bootstrap."
    };
    CliError::Usage(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_created_only_on_request_and_where_there_is_none() {
        let mut creating = Vec::new();
        for presence in [Presence::Absent, Presence::Idle, Presence::Serving] {
            for (has_token, may_create) in
                [(false, false), (false, true), (true, false), (true, true)]
            {
                if Entry::decide(presence, has_token, may_create) == Some(Entry::Create) {
                    creating.push((presence, has_token, may_create));
                }
            }
        }
        assert_eq!(creating, [(Presence::Absent, false, true)]);
    }

    #[test]
    fn a_cluster_is_not_created_from_a_folder_that_lacks_most_of_its_backup() {
        let text = "path = '/srv/site'\ncluster = '00'\nsample = ['index.html', 'media', 'themes']";
        let saved: SavedFolder = toml::from_str(text).unwrap();
        let top = tempfile::tempdir().unwrap();
        let flags = HostFlags::default();
        let is_refused = |entry: Entry| {
            let setup = FolderSetup {
                folder: &saved.path,
                name: None,
                is_mirror: false,
                bootstrap: entry == Entry::Create,
                token: None,
                settings: FolderSettings::default(),
                flags: &flags,
            };
            let top = top.path().to_owned();
            FolderEntry { saved: &saved, top, entry, setup, existing_files: String::new() }
                .lacks_backup()
        };
        assert!(is_refused(Entry::Create));
        assert!(!is_refused(Entry::Join), "the cluster has the files");
        fs::write(top.path().join("index.html"), "").unwrap();
        assert!(is_refused(Entry::Create), "a default page is no backup");
        fs::create_dir(top.path().join("media")).unwrap();
        assert!(!is_refused(Entry::Create), "a backup may be older than the saved setup");
    }
}
