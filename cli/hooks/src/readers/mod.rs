//! Finds what reads the copy of a hook, for the time when nothing updates that copy any more. A service goes on with
//! such a copy without any error, so the admin has to be told.

mod names;
mod processes;
mod settings;

use std::path::{Path, PathBuf};

use pickbox_base::installed::installed_nodes;
use pickbox_client::physical;
use pickbox_support::terminal::shell_path;
use serde::Serialize;

use self::names::CopyNames;
use self::processes::{MountSource, ReadingProcess};
use self::settings::HostSettings;
use crate::definition::salvage;
use crate::guards::replicated_folders;
use crate::live_link::is_trees_name;
use crate::registry::HookFiles;

/// The most readers of one kind that the text names.
const SHOWN_MAX: usize = 20;

/// The copy of a hook, and what refers to it on this host.
#[derive(Debug, Serialize)]
pub struct HookCopy {
    hook: String,
    link: String,
    processes: Vec<ReadingProcess>,
    /// The mount points that show it.
    mounts: Vec<String>,
    /// The symlinks that lead into it.
    symlinks: Vec<String>,
    /// The units, settings and scripts that name it, or one of those symlinks.
    files: Vec<String>,
    /// False if the search for the last two has ended at its limit.
    is_complete: bool,
}

impl HookFiles {
    /// The link of `--copy-to`, even if the definition has a mistake by now.
    #[must_use]
    pub fn link(&self) -> Option<PathBuf> {
        self.path_at("copy-to")
    }

    /// Whether the definition names this folder, likewise.
    #[must_use]
    pub fn names_folder(&self, folder: &Path) -> bool {
        self.path_at("folder").is_some_and(|it| physical(&it) == physical(folder))
    }

    fn path_at(&self, key: &str) -> Option<PathBuf> {
        let path = PathBuf::from(salvage(&String::from_utf8_lossy(&self.bytes().ok()?), key)?);
        path.is_absolute().then(|| path.components().collect())
    }
}

impl HookCopy {
    /// The copies that these hooks have made.
    pub fn of<'a>(hooks: impl IntoIterator<Item = &'a HookFiles>) -> Vec<Self> {
        let with_copy =
            |files: &'a HookFiles| Some((files, files.link().filter(|it| it.is_symlink())?));
        let (hooks, links): (Vec<_>, Vec<_>) = hooks.into_iter().filter_map(with_copy).unzip();
        let settings = HostSettings::around(&links);
        let copies = hooks.iter().zip(&links);
        copies.map(|(files, link)| Self::find(&files.name, link, &settings)).collect()
    }

    fn find(hook: &str, link: &Path, settings: &HostSettings) -> Self {
        let names = CopyNames::new(link, settings.symlinks());
        let texts = |paths: &[PathBuf]| paths.iter().map(|it| it.display().to_string()).collect();
        let mounts = MountSource::of(&names).map_or_default(|it| it.points("self"));
        Self {
            hook: hook.to_owned(),
            link: link.display().to_string(),
            processes: processes::reading(&names, &mounts),
            mounts: texts(&mounts),
            symlinks: texts(names.symlinks()),
            files: texts(&settings.naming(&names)),
            is_complete: settings.is_complete(),
        }
    }

    /// The copy and its readers, for people.
    #[must_use]
    pub fn text(&self) -> String {
        format!(
            "{} is the copy of the hook {}. {}",
            shell_path(&self.link),
            self.hook,
            self.readers_text()
        )
    }

    /// The same for a hook that stops running.
    #[must_use]
    pub fn frozen_text(&self) -> String {
        format!(
            "{}, the copy of the hook {}, stays but gets no more changes. {}",
            shell_path(&self.link),
            self.hook,
            self.readers_text()
        )
    }

    fn readers_text(&self) -> String {
        let named = |kind: &str, paths: &[String]| {
            paths.iter().map(|it| format!("{kind} {}", shell_path(it))).collect()
        };
        let kinds: [Vec<String>; 4] = [
            self.processes.iter().map(ToString::to_string).collect(),
            named("mount", &self.mounts),
            named("symlink", &self.symlinks),
            named("file", &self.files),
        ];
        let is_unused = kinds.iter().all(Vec::is_empty);
        let head = if is_unused {
            "No process or setting that reads it was found."
        } else {
            "These still read or name it:"
        };
        let mut lines = vec![head.to_owned()];
        for readers in kinds {
            let more = readers.len().saturating_sub(SHOWN_MAX);
            lines.extend(readers.into_iter().take(SHOWN_MAX));
            lines.extend((more > 0).then(|| format!("and {more} more")));
        }
        if !self.is_complete {
            lines.push("(There were too many files to search all of them.)".to_owned());
        }
        lines.join("\n  ") + "\n"
    }
}

/// The symlinks and files that refer to these links of `--copy-to`, as far as Pickbox does not bring them to a host.
#[must_use]
pub fn files_naming(links: &[PathBuf]) -> Vec<PathBuf> {
    let (settings, folders) =
        (HostSettings::around(links), replicated_folders(None, &installed_nodes()));
    let mut all = Vec::new();
    for link in links {
        let names = CopyNames::new(link, settings.symlinks());
        all.extend(settings.naming(&names));
        all.extend_from_slice(names.symlinks());
    }
    all.retain(|path| {
        let directory = physical(path.parent().unwrap_or(path));
        !directory.iter().any(is_trees_name) && !folders.iter().any(|it| directory.starts_with(it))
    });
    all.sort();
    all.dedup();
    all
}
