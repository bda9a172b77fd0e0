//! The hooks that are defined on this host.
//!
//! A definition is a command that root runs. So it counts only if no other user and no daemon can have written it.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use pickbox_admin::client::{Address, Target};
use pickbox_base::exit::CliError;
use pickbox_base::files::{self, Directory, PRIVATE_DIRECTORY, PRIVATE_FILE, PUBLIC_DIRECTORY};
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_base::installed::undone::undone_folders;
use pickbox_base::installed::{installed_mirrors, installed_nodes};
use pickbox_client::{ask, physical};
use pickbox_support::terminal::shell_path;
use pickbox_types::hook_status::{HOOK_NAME_BYTES_MAX, is_hook_name};

use crate::definition::HookDefinition;
use crate::guards::{check_link, check_writers, refuse_within, replicated_folders};
use crate::hook::{Hook, HookHost, short_hash};
use crate::state_directory::HookStateDirectory;

const DEFINITIONS: &str = "/etc/pickbox/hooks";
/// Not below /var/lib/pickbox, which daemons may write.
const STATES: &str = "/var/lib/pickbox-hooks";
/// The variable that names another directory for both.
const VARIABLE: &str = "PICKBOX_HOOKS";
/// The directory for the hooks that cover all folders.
const ALL_FOLDERS: &str = "all-folders";

/// The files of one hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookFiles {
    /// The name of the hook.
    pub name: String,
    /// The file that defines it.
    pub definition: PathBuf,
    /// The directory with its progress.
    pub state: HookStateDirectory,
    /// The folder that this progress is about, if the file defines a hook for all folders.
    pub covered: Option<PathBuf>,
}

/// The directories with the hooks of this host.
#[derive(Debug)]
pub struct HookRegistry {
    definitions: PathBuf,
    states: PathBuf,
    /// Whether they are those of the service.
    pub is_system: bool,
}

impl HookRegistry {
    /// The registry, if this user may use it.
    ///
    /// # Errors
    /// If this user may not use it.
    pub fn open() -> Result<Self, CliError> {
        if let Some(top) = std::env::var_os(VARIABLE).filter(|top| !top.is_empty()) {
            let top = std::path::absolute(top)
                .map_err(CliError::local(format!("Cannot use {VARIABLE}")))?;
            return Ok(Self { states: top.join("state"), definitions: top, is_system: false });
        }
        if !rustix::process::geteuid().is_root() {
            return Err(CliError::Cluster(
                "Only root can manage the hooks of this host: run this command with sudo. `pickbox run` runs a \
                 command after changes as your own user."
                    .to_owned(),
            ));
        }
        Ok(Self { definitions: DEFINITIONS.into(), states: STATES.into(), is_system: true })
    }

    pub(super) fn directory(&self) -> &Path {
        &self.definitions
    }

    /// Whether the whole directory is gone. That is a loss, while deleting a file in it removes a hook on purpose.
    pub(super) fn is_lost(&self) -> bool {
        !self.definitions.exists()
    }

    /// The directory with the removals that a daemon has not heard of. No hook has a hidden name.
    pub(super) fn removals(&self) -> PathBuf {
        self.states.join(".removed")
    }

    /// Stands for the hooks that are unknown because the directory cannot be listed.
    pub(super) fn unlisted(&self) -> HookFiles {
        self.files(Path::new(""), ".unlisted")
    }

    /// The place for a new hook. Each folder has a directory, so that two folders can have hooks of the same name.
    #[must_use]
    pub fn files_for(&self, folder: Option<&Path>, name: &str) -> HookFiles {
        self.files(&folder.map_or(ALL_FOLDERS.into(), directory_name), name)
    }

    fn files(&self, group: &Path, name: &str) -> HookFiles {
        HookFiles {
            name: name.to_owned(),
            definition: self.definitions.join(group).join(format!("{name}.toml")),
            state: HookStateDirectory(self.states.join(group).join(name)),
            covered: None,
        }
    }

    /// All hooks as they run: one for all folders is listed once for each.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn all(&self) -> Result<Vec<HookFiles>, CliError> {
        Ok(self.stored()?.iter().flat_map(HookFiles::for_each_folder).collect())
    }

    /// The files `NAME.toml` in the directory and in its subdirectories, except hidden ones.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn stored(&self) -> Result<Vec<HookFiles>, CliError> {
        let list = || -> io::Result<Vec<HookFiles>> {
            let mut all = Vec::new();
            for group in [PathBuf::new()].into_iter().chain(names_in(&self.definitions)?) {
                let names = names_in(&self.definitions.join(&group))?;
                let names = names.iter().filter_map(|name| name.to_str()?.strip_suffix(".toml"));
                all.extend(
                    names
                        .filter(|name| !name.is_empty() && !name.starts_with('.'))
                        .map(|name| self.files(&group, name)),
                );
            }
            Ok(all)
        };
        list().map_err(CliError::local(format!("Cannot list {}", shell_path(&self.definitions))))
    }

    /// The valid files.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn definitions(&self) -> Result<Vec<(HookFiles, HookDefinition)>, CliError> {
        let all = self.stored()?.into_iter();
        Ok(all
            .filter_map(|files| files.read().ok().map(|definition| (files, definition)))
            .collect())
    }
}

/// The name of the directory for the hooks of a folder.
fn directory_name(folder: &Path) -> PathBuf {
    let last = folder.file_name().unwrap_or_default().to_string_lossy();
    let plain: String = last.chars().filter(char::is_ascii_alphanumeric).take(32).collect();
    format!("{plain}-{}", short_hash([folder.as_os_str().as_encoded_bytes()])).into()
}

/// The names in a directory, in order. What is missing or is no directory has none.
fn names_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    let mut names =
        entries.map(|entry| Ok(entry?.file_name().into())).collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

impl HookFiles {
    /// The hooks that a stored file stands for: itself, or one for each of the [`covered_folders`].
    #[must_use]
    pub fn for_each_folder(&self) -> Vec<Self> {
        if self.read().is_ok_and(|it| it.folder.is_none()) {
            covered_folders().into_iter().map(|folder| self.covering(folder)).collect()
        } else {
            vec![self.clone()]
        }
    }

    /// The part of a hook for all folders that runs for this one.
    fn covering(&self, folder: PathBuf) -> Self {
        let state = HookStateDirectory(self.state.0.join(directory_name(&folder)));
        Self { state, covered: Some(folder), ..self.clone() }
    }

    /// Whether the definition is there.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.definition.exists()
    }

    /// The content of the definition.
    pub(super) fn bytes(&self) -> io::Result<Vec<u8>> {
        // Opening a pipe would stop the runner.
        if !fs::metadata(&self.definition)?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        fs::read(&self.definition)
    }

    /// Reads the definition.
    ///
    /// # Errors
    /// If it cannot be read, or is not valid.
    pub fn read(&self) -> Result<HookDefinition, CliError> {
        let shown = shell_path(&self.definition);
        let invalid = |why: &str| {
            CliError::Cluster(format!("{shown} is not a valid hook: {}", why.trim_end()))
        };
        if !is_hook_name(&self.name) {
            return Err(invalid(&format!(
                "rename it, since a name has up to {HOOK_NAME_BYTES_MAX} letters, digits, dashes and underscores"
            )));
        }
        let bytes = self.bytes().map_err(CliError::local(format!("Cannot read {shown}")))?;
        let text = str::from_utf8(&bytes).map_err(|_| invalid("it must be saved as UTF-8"))?;
        let mut definition = HookDefinition::parse(text).map_err(|why| invalid(&why))?;
        definition.folder = definition.folder.or_else(|| self.covered.clone());
        Ok(definition)
    }

    /// Replaces the definition.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, definition: &HookDefinition) -> Result<(), CliError> {
        let text = definition.to_text()?;
        let write = || -> io::Result<()> {
            // A new /etc/pickbox must not be private, since daemons read their settings there.
            if let Some(top) =
                Path::new(DEFINITIONS).parent().filter(|_| self.definition.starts_with(DEFINITIONS))
            {
                Directory::create_all(top, PUBLIC_DIRECTORY)?;
            }
            Directory::create_all(&self.definition.with_file_name(""), PRIVATE_DIRECTORY)?;
            files::replace(&self.definition, text.as_bytes(), PRIVATE_FILE)
        };
        write().map_err(CliError::local(format!("Cannot write {}", shell_path(&self.definition))))
    }

    /// Removes the definition.
    ///
    /// # Errors
    /// If the file cannot be removed.
    pub fn delete(&self) -> Result<(), CliError> {
        files::remove_file(&self.definition)
            .map_err(CliError::local(format!("Cannot remove {}", shell_path(&self.definition))))
    }

    /// The hooks that would run if this definition were stored here: one for each of its folders.
    ///
    /// # Errors
    /// As for [`Self::hook`].
    pub fn hooks(&self, definition: &HookDefinition) -> Result<Vec<(Self, Hook)>, CliError> {
        if definition.folder.is_some() {
            return Ok(vec![(self.clone(), self.hook(definition)?)]);
        }
        let for_folder = |folder: PathBuf| {
            let mut definition = definition.clone();
            definition.folder = Some(folder.clone());
            let files = self.covering(folder);
            files.hook(&definition).map(|hook| (files, hook))
        };
        covered_folders().into_iter().map(for_folder).collect()
    }

    /// The hook with this definition, if it is safe to run.
    ///
    /// # Errors
    /// If the definition is invalid or unsafe, or its daemon is unknown.
    pub fn hook(&self, definition: &HookDefinition) -> Result<Hook, CliError> {
        let job = definition.job().map_err(CliError::Usage)?;
        let (folder, installed) = (definition.top(), installed_nodes());
        let folders = replicated_folders(folder.as_deref(), &installed);
        for place in [&self.definition, &self.state.0] {
            refuse_within(&folders, place, "Hooks are never taken from a replicated folder")?;
            check_writers(place)?;
        }
        if let Some(program) = job.command.first().map(Path::new).filter(|it| it.is_absolute()) {
            let why = "Every host could change this program, and so run anything on this host. Copy it to a \
                       directory such as /usr/local/bin";
            refuse_within(&folders, program, why)?;
        }
        job.copy_to.as_deref().map_or(Ok(()), |link| check_link(&folders, link))?;
        let target = target_of(definition, &installed)?;
        Ok(Hook { name: self.name.clone(), target, folder, job, host: HookHost::Service })
    }
}

/// The daemon of a hook. Its socket is preferred: while the daemon is stopped, any user could listen on its TCP port.
///
/// # Errors
/// If the definition leads to no daemon.
pub fn target_of(
    definition: &HookDefinition,
    installed: &[InstalledNode],
) -> Result<Target, CliError> {
    if let Some(addr) = &definition.addr {
        return ask::target(addr, None);
    }
    let folder = definition.top().ok_or_else(no_folder)?;
    let found = set_up_daemons(installed).into_iter().find(|(top, _)| *top == folder);
    found.map(|(_, target)| target).ok_or_else(|| {
        CliError::Cluster(format!(
            "The folder {} is not set up on this host. Run `pickbox setup`, or remove the hook.",
            shell_path(&folder)
        ))
    })
}

/// The folders that a hook for all folders runs for: the folders and mirrors that are set up and not undone.
#[must_use]
pub fn covered_folders() -> Vec<PathBuf> {
    let undone = undone_folders();
    let all = set_up_daemons(&installed_nodes()).into_iter().map(|(top, _)| top);
    all.filter(|top| !undone.contains(top)).collect()
}

/// The error for a hook for all folders on a host that has none.
#[must_use]
pub fn no_folder() -> CliError {
    CliError::Usage(
        "--all-folders covers the folders that are set up on this host, and there are none. Run `pickbox setup` \
         first. For a daemon that you start yourself, add the hook with --folder PATH instead."
            .to_owned(),
    )
}

/// The folders and mirrors that are set up on this host, each with its daemon.
#[must_use]
pub fn set_up_daemons(installed: &[InstalledNode]) -> Vec<(PathBuf, Target)> {
    let nodes = installed.iter().map(|node| {
        (
            physical(&node.folder),
            node.socket.clone().map_or(Address::Tcp(node.admin), Address::Unix),
        )
    });
    let mirrors =
        installed_mirrors().into_iter().map(|it| (it.folder.clone(), Address::Unix(it.socket())));
    nodes.chain(mirrors).map(|(top, address)| (top, Target { address, token: None })).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::super::hook::HookJob;
    use super::*;

    #[test]
    fn a_hook_that_others_could_change_is_refused() {
        let temporary = tempfile::tempdir().unwrap();
        let top = temporary.path().canonicalize().unwrap();
        let folder = top.join("www");
        fs::create_dir(&folder).unwrap();
        symlink(&folder, top.join("alias")).unwrap();
        symlink("/bin/true", folder.join("link")).unwrap();
        let refusal = |place: &str, job: &HookJob| {
            let registry = HookRegistry {
                definitions: top.join(place),
                states: top.join("state"),
                is_system: false,
            };
            let definition =
                HookDefinition::new(Some(folder.clone()), Some("unix:/a".into()), job).unwrap();
            let files = registry.files_for(Some(&folder), "a");
            files.write(&definition).unwrap();
            assert_eq!(registry.definitions().unwrap(), [(files.clone(), definition.clone())]);
            files.hook(&definition).err().map_or_default(|error| error.to_string())
        };
        let job = HookJob::example("site");
        fs::set_permissions(&top, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(refusal("hooks", &job), "");
        assert!(refusal("alias/hooks", &job).contains("never taken from a replicated folder"));
        let command = vec![folder.join("link").into()];
        assert!(refusal("hooks", &HookJob { command, ..job.clone() }).contains("Every host"));
        let copy_to = Some(top.join("alias/live"));
        assert!(
            refusal("hooks", &HookJob { copy_to, ..job.clone() }).contains("outside of the folder")
        );
        fs::set_permissions(top.join("hooks"), fs::Permissions::from_mode(0o775)).unwrap();
        assert!(refusal("hooks", &job).contains("Other users can write"));
    }
}
