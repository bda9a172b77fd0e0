//! `pickbox host apply`.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::advice::Adviser;
use pickbox_base::exit::CliError;
use pickbox_base::steps::Transcript;
use pickbox_base::text::{duration, question};
use pickbox_base::{Host, files};
use pickbox_client::{folder_around, physical};
use pickbox_hooks::registry::HookRegistry;
use pickbox_raft::token::Token;
use pickbox_setup::for_hosts::{HostFlags, WitnessSetup};
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;

use super::archive::Archive;
use super::differences::{Differences, Scope};
use super::entry::{Entry, FolderEntry};
use super::file::HostSetup;
use super::plan;
use super::programs::{SavedProgram, is_running};
use super::rules::SavedRules;
use super::steps::{Application, Step};
use super::unpack::{BACKUPS, Unpacking};
use crate::folder_tokens::FolderTokens;
use crate::service::SavedService;

const TIMEOUT: Duration = Duration::from_hours(1);
const TIMEOUT_MAX: Duration = Duration::from_hours(24);
/// How long the reports of hooks and services may take to reach the status, and how often that is read.
const SETTLING: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(200);
const LOCK: &str = "/run/pickbox-apply.lock";
const OTHERS_WRITE: u32 = 0o002;

/// Apply a setup that `pickbox host save` has written. The command checks that this host has the programs, the
/// accounts and the files outside the folders that the setup needs. Then it prints its plan, and asks. It succeeds
/// only when the host can do its job, and is safe to repeat. The rules of a running cluster are never changed. With
/// only --archive, it makes the --settings of this host's services equal to those of the saved host.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "apply")]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(super) struct ApplySetup {
    /// the saved setup
    #[argh(positional)]
    file: Option<PathBuf>,
    /// make the --settings of the services equal to those in this archive of `pickbox host save`: further files are
    /// deleted, and the former ones are kept in /var/backups. With a saved setup, also unpack the other files that it lists
    #[argh(option, arg_name = "file")]
    archive: Option<PathBuf>,
    /// join with the tokens in this file (- for standard input), from `pickbox token create --all-folders`; can be repeated
    #[argh(option, arg_name = "file")]
    token_file: Vec<PathBuf>,
    /// after all hosts were lost: create a new cluster for each folder without a token, from the backup that you have unpacked
    /// in it, and restore its rules, snapshot schedule and services
    #[argh(switch)]
    bootstrap: bool,
    /// name of this host in the clusters (default: its host name)
    #[argh(option, arg_name = "name")]
    node_id: Option<String>,
    /// IP address or host name at which the other hosts reach this one (default: as for `pickbox setup`)
    #[argh(option, arg_name = "address")]
    host: Option<String>,
    /// if a folder is not empty, add its files to the cluster
    #[argh(switch)]
    merge: bool,
    /// if a folder is not empty, move aside the files that differ from the cluster's
    #[argh(switch)]
    discard_local: bool,
    /// how long to wait for the files of a folder, for the hooks, and for a service (default 1h, at most 24h)
    #[argh(option, default = "TIMEOUT", arg_name = "duration", from_str_fn(duration::parse))]
    timeout: Duration,
    /// run the checks and print the plan, without changing anything
    #[argh(switch)]
    dry_run: bool,
    /// do not ask
    #[argh(switch, short = 'y')]
    yes: bool,
    /// print JSON; needs --yes or --dry-run
    #[argh(switch)]
    json: bool,
}

impl ApplySetup {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.timeout > TIMEOUT_MAX {
            return Err(CliError::Usage(
                "--timeout can be at most 24h. If that is not enough, repeat the command."
                    .to_owned(),
            ));
        }
        let mut transcript =
            Transcript { is_json: self.json, dry_run: self.dry_run, ..Transcript::default() };
        match (&self.file, &self.archive) {
            (Some(file), _) => self.apply_setup(file, &mut transcript)?,
            (None, Some(archive)) => self.apply_settings(archive, &mut transcript)?,
            (None, None) => {
                return Err(CliError::Usage(
                    "Pass the saved setup, or --archive for only the settings of the services."
                        .to_owned(),
                ));
            }
        }
        transcript.finish()
    }

    fn apply_settings(&self, archive: &Path, transcript: &mut Transcript) -> Result<(), CliError> {
        let joins = !self.token_file.is_empty() || self.node_id.is_some() || self.host.is_some();
        if joins || self.bootstrap || self.merge || self.discard_local {
            return Err(CliError::Usage(
                "Without a saved setup, no folder is set up. Pass that file too, or only --archive.".to_owned(),
            ));
        }
        let _lock = lock()?;
        let services = SavedService::all()?;
        let scope = Scope::of(&services, None);
        if scope.trees.is_empty() {
            return Err(CliError::Cluster(
                "No service of this host has --settings, so nothing was changed. Add the service first, or pass the \
                 saved setup too."
                    .to_owned(),
            ));
        }
        if !self.unpack(archive, &scope, transcript)? {
            transcript.result("Nothing to change.".to_owned());
        } else if !self.dry_run {
            transcript.result(
                "The settings are equal to the saved ones. If a service runs on this host, reload its programs, or \
                 stop and start it."
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Shows how this host differs from the archive, and ends that. Returns whether it differed.
    fn unpack(
        &self,
        path: &Path,
        scope: &Scope,
        transcript: &mut Transcript,
    ) -> Result<bool, CliError> {
        let archive = Archive::read(path)?;
        let Differences { targets, lacking } = Differences::find(scope, &archive)?;
        if !lacking.is_empty() {
            let text = format!(
                "{} does not have these settings as a whole: {}. Save it with this version, on a host that has their \
                 service. Files of packages and of one machine are never packed.",
                shell_path(path),
                lacking.iter().map(shell_path).collect::<Vec<_>>().join(", ")
            );
            if self.file.is_none() && lacking.len() == scope.trees.len() {
                return Err(CliError::Cluster(format!("Nothing was changed. {text}")));
            }
            transcript.warn(text);
        }
        if targets.is_empty() {
            return Ok(false);
        }
        let plan = targets.iter().flat_map(|it| it.descriptions(&archive)).collect();
        let unpacking = Unpacking::new(&archive, targets)?;
        transcript.plan("Plan for the files of this host", plan);
        self.confirm(&scope.exceptions.replicated)?;
        if self.dry_run {
            return Ok(true);
        }
        let kept = unpacking.keep_former(Path::new(BACKUPS))?;
        let kept = kept.map(|it| format!("The former files are kept in {}.", shell_path(it)));
        unpacking.make_equal().map_err(|error| {
            let kept = kept.as_ref().map_or_default(|it| format!(" {it}"));
            CliError::Cluster(format!("{error}\nFix the cause, and repeat this command.{kept}"))
        })?;
        if let Some(kept) = kept {
            transcript.result(kept);
        }
        Ok(true)
    }

    fn apply_setup(&self, file: &Path, transcript: &mut Transcript) -> Result<(), CliError> {
        let (setup, tokens) = (HostSetup::read(file)?, FolderTokens::read(&self.token_file)?);
        let (_lock, registry) = (lock()?, HookRegistry::open()?);
        // A service whose adding was interrupted is in the file too.
        let scope = || Scope::of(&SavedService::all().unwrap_or_default(), Some(&setup));
        let unpack = |archive| self.unpack(archive, &scope(), transcript);
        let has_unpacked = self.archive.as_deref().map_or(Ok(false), unpack)?;
        if has_unpacked && self.dry_run {
            transcript.result(
                "The rest is checked and planned when these files are in place.".to_owned(),
            );
            return Ok(());
        } else if has_unpacked {
            // Units may be among them. A host without systemd has none.
            let _ = Host::real().systemctl(&["daemon-reload"]);
        }
        let flags = HostFlags {
            node_id: self.node_id.clone(),
            host: self.host.clone(),
            merge: self.merge,
            discard_local: self.discard_local,
        };
        let (folders, witnesses) = self.checked(&setup, &tokens, &flags).map_err(|obstacles| {
            CliError::Cluster(format!(
                "This host is not ready for the setup, so nothing{} was changed:\n  {}\nIf it should differ from the saved host, edit {}.",
                if has_unpacked { " but those files" } else { "" },
                obstacles.join("\n  "),
                shell_path(file)
            ))
        })?;
        // The witnesses come first: their tokens expire, and they wait for no files.
        let mut steps: Vec<_> = witnesses.iter().map(Step::Witness).collect();
        steps.extend(plan::steps(&setup, &folders, &registry, self.bootstrap)?);
        if steps.iter().any(Step::changes_host) {
            transcript.plan("Plan for this host", steps.iter().map(Step::description).collect());
            self.confirm(&setup.tops())?;
        } else if !has_unpacked {
            transcript.result("Nothing to change.".to_owned());
        }
        let mut application =
            Application { steps: &steps, registry: &registry, timeout: self.timeout };
        transcript.carry_out(&mut application, &steps)?;
        if !self.dry_run {
            folders.iter().try_for_each(|it| it.reach(None))?;
        }
        folders.iter().flat_map(differences).for_each(|it| transcript.warn(it));
        if !self.dry_run {
            await_health(&folders, &setup.programs, SETTLING.min(self.timeout))?;
            transcript.result(success(&setup).to_owned());
        }
        Ok(())
    }

    /// How each folder and each witness comes to this host, or else all that keeps the host from getting the setup.
    fn checked<'a>(
        &self,
        setup: &'a HostSetup,
        tokens: &'a FolderTokens,
        flags: &'a HostFlags,
    ) -> Result<(Vec<FolderEntry<'a>>, Vec<WitnessSetup>), Vec<String>> {
        let (mut folders, mut obstacles) = (Vec::<FolderEntry<'a>>::new(), Vec::new());
        for saved in &setup.folders {
            let (token, top) = (tokens.find(&saved.cluster, &saved.path), shell_path(&saved.path));
            let has_same = |other: &FolderEntry<'_>| {
                other.entry == Entry::Join
                    && other.setup.token.map(Token::public_key) == token.map(Token::public_key)
            };
            match FolderEntry::new(saved, token, self.bootstrap, flags) {
                Ok(folder) if folder.entry == Entry::Join && folders.iter().any(has_same) => {
                    obstacles.push(format!("{top}: It needs a token of its own. Write a space and this path after that token."));
                }
                Ok(folder) => folders.push(folder),
                Err(error) => obstacles.push(format!("{top}: {error}")),
            }
        }
        obstacles.extend(plan::obstacles(setup, &folders));
        let mut witnesses = Vec::new();
        for saved in &setup.witnesses {
            match saved.plan(tokens.for_witness(&saved.cluster), flags) {
                Ok(witness) => witnesses.push(witness),
                Err(error) => obstacles.push(format!("witness {}: {error}", saved.name)),
            }
        }
        if obstacles.is_empty() { Ok((folders, witnesses)) } else { Err(obstacles) }
    }

    /// Other hosts can change what is in the `replicated` directories.
    fn confirm(&self, replicated: &[PathBuf]) -> Result<(), CliError> {
        let is_shared = self.file.iter().chain(&self.archive).any(|file| {
            let file = physical(&std::path::absolute(file).unwrap_or_default());
            file.metadata().is_ok_and(|it| it.is_file() && it.mode() & OTHERS_WRITE != 0)
                || folder_around(&file).is_some()
                || replicated.iter().any(|top| file.starts_with(physical(top)))
        });
        let text = if self.dry_run || self.yes && !is_shared {
            return Ok(());
        } else if self.yes {
            "Nothing was changed: the file has commands for root, and other users or hosts can change it. Read it, and \
             apply a private copy."
        } else if self.json || !question::can_ask() || !pickbox_base::text::output::is_terminal() {
            "Nothing was changed. To apply the plan without a question, pass --yes."
        } else if question::agrees("Apply this plan?")? {
            return Ok(());
        } else {
            "Nothing was changed."
        };
        Err(CliError::Cluster(text.to_owned()))
    }
}

fn success(setup: &HostSetup) -> &'static str {
    if setup.folders.is_empty() {
        "This host has the saved witnesses, and each of them votes."
    } else {
        "This host has the saved folders, hooks and services, and no problem of its own."
    }
}

/// Keeps a second command away until the file is closed.
fn lock() -> Result<File, CliError> {
    let file = files::append(Path::new(LOCK));
    let file = file.map_err(CliError::local(format!("Cannot create {LOCK}")))?;
    file.try_lock().map_err(|_| {
        CliError::Cluster(
            "Another command is applying a setup. Wait until it has ended.".to_owned(),
        )
    })?;
    Ok(file)
}

/// What the file has and this command leaves to the admin.
fn differences(folder: &FolderEntry<'_>) -> Vec<String> {
    let (saved, top) = (folder.saved, shell_path(&folder.top));
    let mut found = Vec::new();
    let mut add = |title: String, items: Vec<String>| {
        found.extend((!items.is_empty()).then(|| format!("{title}: {}", items.join("; "))));
    };
    if matches!(folder.entry, Entry::Create | Entry::Join) {
        add(
            format!("these settings of {top} fit only the saved host, so set your own"),
            saved.settings.host_bound(),
        );
    }
    if let Ok(present) = folder.installed().and_then(|it| it.settings()) {
        add(format!("{top} keeps its settings, which lack these"), saved.settings.beyond(&present));
    }
    let files = saved.local_files.iter().map(|it| folder.top.join(it)).filter(|it| !it.exists());
    add(
        "the saved host had these ignored files, which each host needs for itself".to_owned(),
        files.map(shell_path).collect(),
    );
    if folder.restore_stage().is_none()
        && let Ok(present) =
            folder.status().and_then(|status| SavedRules::fetch(&folder.target()?, &status))
    {
        let (present, mut lacking) = (present.lines(), saved.cluster_wide.lines());
        lacking.retain(|it| !present.contains(it));
        add(
            format!("the cluster of {top} keeps its rules and its schedule, which lack these"),
            lacking,
        );
    }
    found
}

/// Fails if this host still has a problem, such as a hook that its predecessor had and the file lacks.
fn await_health(
    folders: &[FolderEntry<'_>],
    programs: &[SavedProgram],
    patience: Duration,
) -> Result<(), CliError> {
    let until = clock::now() + patience;
    loop {
        let mut problems = Vec::new();
        for folder in folders {
            let status = folder.status()?;
            let adviser = Adviser::of(&status);
            let status = status.advised(&adviser);
            let own = status
                .reasons
                .iter()
                .filter(|it| it.node_id == status.node_id && !it.kind.is_cluster_wide());
            problems.extend(own.map(|it| format!("{}: {}", shell_path(&folder.top), it.text)));
        }
        for SavedProgram { unit, .. } in programs.iter().filter(|it| !is_running(&it.unit)) {
            problems.push(format!("{unit} does not run: see `journalctl -u {unit}`"));
        }
        if problems.is_empty() {
            return Ok(());
        }
        if clock::now() >= until {
            return Err(CliError::Cluster(format!(
                "The setup is applied, but this host still has problems:\n  {}",
                problems.join("\n  ")
            )));
        }
        std::thread::sleep(LOOK);
    }
}
