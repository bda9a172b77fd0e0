//! The steps of a setup, and how they are undone.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::files;
use pickbox_base::steps::{Procedure, Transcript};
use pickbox_base::text::output::say;
use pickbox_raft::token::Token;

use crate::host::{Account, Former, Host, ROOT};

/// The daemon's user, in the format of `sysusers.d(5)`.
const USER: &str = include_str!("../../../packaging/sysusers.d/pickbox.conf");
/// Longer files are shipped ones: they are not shown in full.
const LINES_SHOWN_MAX: usize = 10;
/// Its name.
const NAME: &str = "pickbox";
/// The user of witnesses, in the same format. Only a host that gets a witness needs it.
const WITNESS_USER: &str = r#"u pickbox-witness - "Pickbox witness" /nonexistent"#;

/// The owner of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServiceUser {
    Root,
    /// The user `pickbox`.
    Pickbox,
    /// The user `pickbox-witness`, whom the nodes of the host do not trust.
    Witness,
}

/// One step.
#[derive(Debug)]
pub(super) enum SetupStep {
    /// Create the user `pickbox`.
    MakeUser,
    /// Create the user `pickbox-witness`.
    MakeWitnessUser,
    /// Create a group without members.
    MakeGroup(String),
    Make {
        path: PathBuf,
        owner: ServiceUser,
        mode: u32,
    },
    /// Create the state directory, for the daemon only.
    MakeState {
        path: PathBuf,
        owner: ServiceUser,
    },
    /// Give an empty directory to the user `pickbox`.
    Give(PathBuf),
    /// Give a directory of the daemon to root, with all in it.
    GiveToRoot(PathBuf),
    /// Rename a directory of a stopped node, if it exists and that is possible. Otherwise the daemon moves its files.
    Move {
        from: PathBuf,
        to: PathBuf,
    },
    /// Write a file that everybody may read.
    Write {
        path: PathBuf,
        text: String,
    },
    /// Write the join token, for the daemon only.
    WriteToken {
        path: PathBuf,
        owner: ServiceUser,
        token: Token,
    },
    /// Stop a service, and wait for that.
    Stop {
        unit: String,
        was_active: bool,
    },
    /// Copy the state directory of a stopped node to a place that is not in use.
    CopyState {
        from: PathBuf,
        to: PathBuf,
    },
    /// Remove the original once the node uses the copy. This cannot be undone, so it must be the last step.
    RemoveState(PathBuf),
    /// Run `systemctl` with these arguments.
    Systemctl(Vec<String>),
}

impl SetupStep {
    /// `systemctl VERB UNIT`, without waiting: joining may take long.
    pub(super) fn systemctl(verb: &str, unit: &str) -> Self {
        let wait = if verb.ends_with("start") { Some("--no-block") } else { None };
        let unit = Some(unit).filter(|unit| !unit.is_empty());
        Self::Systemctl([Some(verb), wait, unit].into_iter().flatten().map(str::to_owned).collect())
    }
}

impl fmt::Display for ServiceUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Root => "root",
            Self::Pickbox => NAME,
            Self::Witness => "pickbox-witness",
        })
    }
}

impl fmt::Display for SetupStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MakeUser => write!(f, "create the user and group {NAME}"),
            Self::MakeWitnessUser => {
                write!(f, "create the user and group {}", ServiceUser::Witness)
            }
            Self::MakeGroup(name) => write!(f, "create the group {name}"),
            Self::Make { path, owner, mode } => {
                write!(
                    f,
                    "create the directory {} (owner {owner}, mode {mode:04o})",
                    path.display()
                )
            }
            Self::MakeState { path, owner } => {
                write!(f, "create the directory {} (owner {owner}, mode 0700)", path.display())
            }
            Self::Give(path) => {
                write!(f, "change the owner of the empty directory {} to {NAME}", path.display())
            }
            Self::GiveToRoot(path) => write!(f, "give {} to root", path.display()),
            Self::Move { from, to } => {
                write!(f, "move {} to {}, if it exists", from.display(), to.display())
            }
            Self::Write { path, text } => {
                write!(f, "write {}", path.display())?;
                let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
                let lines: Vec<&str> = lines.collect();
                if lines.len() > LINES_SHOWN_MAX {
                    return Ok(());
                }
                lines.iter().try_for_each(|line| write!(f, "\n    {line}"))
            }
            Self::WriteToken { path, owner, .. } => {
                write!(f, "write the join token to {} (owner {owner}, mode 0600)", path.display())
            }
            Self::Stop { unit, .. } => write!(f, "run systemctl stop {unit}"),
            Self::CopyState { from, to } => {
                write!(f, "copy the state from {} to {}", from.display(), to.display())
            }
            Self::RemoveState(path) => write!(f, "remove {}", path.display()),
            Self::Systemctl(words) => write!(f, "run systemctl {}", words.join(" ")),
        }
    }
}

/// The changes that were made to a host.
#[derive(Debug, Default)]
pub(super) struct Changes {
    former: Vec<Former>,
    /// Arguments of `systemctl` that undo the commands.
    commands: Vec<Vec<String>>,
    /// A service that ran before.
    stopped: Option<String>,
}

impl Changes {
    /// Undoes all changes.
    pub(super) fn take_back(self, host: &Host<'_>) {
        let run = |words: &[String]| {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            // An error here means that the command had no effect that needs to be undone.
            let _ = host.systemctl(&words);
        };
        self.commands.iter().rev().for_each(|words| run(words));
        self.former.iter().rev().for_each(|former| host.restore(former));
        if !self.commands.is_empty() {
            run(&["daemon-reload".to_owned()]);
        }
        if let Some(unit) = self.stopped {
            run(&["start".to_owned(), "--no-block".to_owned(), unit]);
        }
    }

    fn add(&mut self, host: &Host<'_>, step: &SetupStep) -> Result<(), CliError> {
        match step {
            SetupStep::MakeUser => {
                let line = USER.lines().find(|line| line.starts_with('u')).unwrap_or_default();
                host.run("systemd-sysusers", &["--inline", line])?;
            }
            SetupStep::MakeWitnessUser => {
                host.run("systemd-sysusers", &["--inline", WITNESS_USER])?;
            }
            SetupStep::MakeGroup(name) => {
                host.run("systemd-sysusers", &["--inline", &format!("g {name} -")])?;
            }
            SetupStep::Make { path, owner, mode } => {
                self.make(host, path, (account(host, *owner)?, *mode))?;
            }
            SetupStep::MakeState { path, owner } => {
                let is_new = !host.has(path);
                self.make(host, path, (account(host, *owner)?, 0o700))?;
                if is_new {
                    self.former.push(Former::NoState(path.clone()));
                }
            }
            SetupStep::Give(path) => {
                let given = host.give(path, account(host, ServiceUser::Pickbox)?);
                let doing = format!("Cannot change the owner of {} to {NAME}", path.display());
                self.former.push(given.map_err(CliError::local(doing))?);
            }
            SetupStep::GiveToRoot(path) if host.has(path) => {
                let doing = format!("Cannot give {} to root", path.display());
                host.give_to_root(path, &mut self.former).map_err(CliError::local(doing))?;
            }
            SetupStep::GiveToRoot(_) => {}
            SetupStep::Move { from, to } => self.former.extend(host.rename(from, to)),
            SetupStep::Write { path, text } => self.write(host, path, (text, ROOT, 0o644))?,
            SetupStep::WriteToken { path, owner, token } => {
                let line = token.line();
                self.write(host, path, (&line, account(host, *owner)?, 0o600))?;
            }
            SetupStep::Stop { unit, was_active } => {
                self.stopped = was_active.then(|| unit.clone());
                host.systemctl(&["stop", unit])?;
            }
            SetupStep::CopyState { from, to } => self.copy_state(host, from, to)?,
            SetupStep::RemoveState(path) => {
                // The node runs on the copy now, so a failure must not take it back to the original.
                if let Err(error) = files::remove_tree(&host.at(path)) {
                    say(format_args!(
                        "Warning: cannot remove {}: {error}. The directory is no longer used: remove it by hand.",
                        path.display()
                    ));
                }
            }
            SetupStep::Systemctl(words) => {
                let plain: Vec<&str> = words.iter().map(String::as_str).collect();
                // Recorded first, since a command that fails may have had a part of its effect.
                self.commands.extend(opposite(words));
                host.systemctl(&plain)?;
            }
        }
        Ok(())
    }

    fn copy_state(&mut self, host: &Host<'_>, from: &Path, to: &Path) -> Result<(), CliError> {
        let (source, target) = (from.to_string_lossy(), to.to_string_lossy());
        if !host.names(&target).is_empty() {
            return Err(CliError::Usage(format!(
                "The state cannot move to {target}, because that directory is not empty. Move it away if no \
                 node uses it, and run this command again."
            )));
        }
        self.make(host, to, (ROOT, 0o700))?;
        let failed = || CliError::local(format!("Cannot copy {source} to {target}"));
        let copy = host.open(to).map_err(failed())?;
        let copied = host.open(from).and_then(|state| state.copy_to(&copy));
        // What was in it before the copy began is not ours to remove.
        if !copied.as_ref().is_err_and(|it| it.kind() == ErrorKind::DirectoryNotEmpty) {
            self.former.push(Former::Copy(copy));
        }
        copied.map_err(failed())
    }

    fn make(&mut self, host: &Host<'_>, path: &Path, how: (Account, u32)) -> Result<(), CliError> {
        let made = host.make(path, how);
        self.former
            .extend(made.map_err(CliError::local(format!("Cannot create {}", path.display())))?);
        Ok(())
    }

    fn write(
        &mut self,
        host: &Host<'_>,
        path: &Path,
        (text, owner, mode): (&str, Account, u32),
    ) -> Result<(), CliError> {
        if let Some(parent) = path.parent() {
            self.make(host, parent, (ROOT, 0o755))?;
        }
        let written = host.write(path, text.as_bytes(), (owner, mode));
        let doing = format!("Cannot write {}", path.display());
        self.former.push(written.map_err(CliError::local(doing))?);
        Ok(())
    }
}

/// Carries out all steps. If one fails, the earlier ones are undone.
pub(super) fn carry_out(host: &Host<'_>, steps: &[SetupStep]) -> Result<Changes, CliError> {
    let mut setup = Setup { host, changes: Changes::default() };
    Transcript::default().carry_out(&mut setup, steps)?;
    Ok(setup.changes)
}

struct Setup<'a> {
    host: &'a Host<'a>,
    changes: Changes,
}

impl Procedure for Setup<'_> {
    type Step = SetupStep;

    fn perform(&mut self, step: &SetupStep, _: &mut Transcript) -> Result<(), CliError> {
        self.changes.add(self.host, step)
    }

    fn recover(&mut self, _: &SetupStep, error: CliError, _: &mut Transcript) -> CliError {
        std::mem::take(&mut self.changes).take_back(self.host);
        CliError::Cluster(format!("{error} Nothing was set up."))
    }
}

fn opposite(words: &[String]) -> Option<Vec<String>> {
    let verb = match words.first()?.as_str() {
        "enable" => "disable",
        "start" | "restart" => "stop",
        _ => return None,
    };
    Some(vec![verb.to_owned(), words.last()?.clone()])
}

/// The user `pickbox`, if there is one.
pub(super) fn user(host: &Host<'_>) -> Option<Account> {
    user_named(host, ServiceUser::Pickbox)
}

/// The account of a service, if the host has it.
pub(super) fn user_named(host: &Host<'_>, owner: ServiceUser) -> Option<Account> {
    let line = host.run("getent", &["passwd", &owner.to_string()]).ok()?;
    let mut numbers = line.trim().split(':').skip(2).map(|field| field.parse().ok());
    Some(Account { uid: numbers.next()??, gid: numbers.next()?? })
}

fn account(host: &Host<'_>, owner: ServiceUser) -> Result<Account, CliError> {
    match owner {
        ServiceUser::Root => Ok(ROOT),
        ServiceUser::Pickbox | ServiceUser::Witness => user_named(host, owner).ok_or_else(|| {
            CliError::Cluster(format!(
                "The user {owner} does not exist. Create it: useradd --system --user-group {owner}"
            ))
        }),
    }
}
