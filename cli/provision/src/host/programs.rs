//! The programs that read a folder or the copy of a hook, such as a web server.
//!
//! A new host has them with the settings of their packages. Those of nginx serve the source of every script that arrives in
//! `/var/www/html`, and no hook fails because of that. So the settings are compared with those of the saved host.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_base::Host;
use pickbox_base::files::resolve;
use pickbox_client::physical;
use pickbox_hooks::readers::files_naming;
use pickbox_support::terminal::shell_path;
use pickbox_types::content_id::ContentId;
use pickbox_types::services::is_service_name;
use serde::{Deserialize, Serialize};

use super::outside::can_be_copied;

/// In the place of a checksum: the admin accepts what the new host has there.
const ANY: &str = "any";
const SYMLINK: &str = "symlink";
const UNITS: &str = "/etc/systemd/system";
const CHECKSUM_DIGITS: usize = 8;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedProgram {
    pub(super) unit: String,
    /// Folders, and links of `--copy-to`.
    pub(super) reads: Vec<PathBuf>,
    /// The files that decide what it does with those, each with its checksum.
    #[serde(default)]
    pub(super) settings: BTreeMap<PathBuf, String>,
}

pub(super) fn is_running(unit: &str) -> bool {
    Host::real()
        .unit(unit, "Id,SubState")
        .is_ok_and(|it| it.get("Id") == unit && it.get("SubState") == "running")
}

/// The service that a file of systemd defines or changes.
fn defined_unit(file: &Path) -> Option<String> {
    let name = file.strip_prefix(UNITS).ok()?.iter().next()?.to_str()?;
    let unit = name.strip_suffix(".d").unwrap_or(name);
    unit.ends_with(".service").then(|| unit.to_owned())
}

/// The service that a file configures, by the convention that `NAME.service` has its settings in `/etc/NAME`.
fn configured_unit(file: &Path) -> Option<String> {
    let name = file.strip_prefix("/etc").ok()?.iter().next()?.to_str()?;
    can_be_copied(file).then(|| format!("{name}.service"))
}

fn settings_directory(unit: &str) -> PathBuf {
    Path::new("/etc").join(unit.trim_end_matches(".service"))
}

fn checksum(file: &Path) -> Option<String> {
    if file.is_symlink() {
        return Some(SYMLINK.to_owned());
    }
    let bytes = file.is_file().then(|| fs::read(file))?.ok()?;
    Some(ContentId::of(&bytes).to_string().chars().take(CHECKSUM_DIGITS).collect())
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Hidden ones are left out: they have the copies of hooks.
fn subdirectories(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let is_hidden =
        |path: &Path| path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
    entries(directory).filter(move |it| it.is_dir() && !it.is_symlink() && !is_hidden(it))
}

/// The settings of a unit on this host: those of the files `naming` one of the `places` that Pickbox brings, and the symlinks
/// that enable a site or a module, with their targets.
fn settings_of(unit: &str, naming: &[PathBuf], places: &[PathBuf]) -> BTreeSet<PathBuf> {
    let top = settings_directory(unit);
    let mut files: BTreeSet<_> = naming.iter().filter(|it| it.starts_with(&top)).cloned().collect();
    let below = subdirectories(&top).flat_map(|it| entries(&it));
    files.extend(below.filter(|it| it.is_symlink() && physical(it).starts_with(&top)));
    files.extend(files.clone().iter().filter_map(|it| resolve(it).ok()));
    // A web root may be a symlink into a folder.
    let texts: Vec<_> = files
        .iter()
        .filter(|it| it.is_file())
        .filter_map(|it| fs::read_to_string(it).ok())
        .collect();
    let is_named = |link: &Path| texts.iter().any(|text| text.contains(&*link.to_string_lossy()));
    files.extend(naming.iter().filter(|it| it.is_symlink() && is_named(it)).cloned());
    let is_brought = |file: &Path| {
        places.iter().any(|it| file.starts_with(it) || file.starts_with(physical(it)))
    };
    files.retain(|it| can_be_copied(it) && !is_brought(it) && (it.is_symlink() || it.is_file()));
    files
}

impl SavedProgram {
    /// The running programs of this host that read one of these folders or copies.
    pub(super) fn all(tops: &[PathBuf], links: &[PathBuf]) -> Vec<Self> {
        let places = [tops, links].concat();
        let (mut reads, mut naming) = (BTreeMap::<String, BTreeSet<PathBuf>>::new(), Vec::new());
        for place in &places {
            let files = files_naming(std::slice::from_ref(place));
            let mut units: Vec<_> =
                files.iter().chain([place]).filter_map(|it| configured_unit(it)).collect();
            // A unit that names a folder may write there, and then must not run on two hosts.
            if links.contains(place) {
                units.extend(files.iter().filter_map(|it| defined_unit(it)));
            }
            for unit in units {
                reads.entry(unit).or_default().insert(place.clone());
            }
            naming.extend(files);
        }
        reads.retain(|unit, _| is_service_name(unit) && is_running(unit));
        let mut all = Vec::new();
        for (unit, reads) in reads {
            let files = settings_of(&unit, &naming, &places).into_iter();
            let settings =
                files.filter_map(|file| checksum(&file).map(|sum| (file, sum))).collect();
            all.push(Self { unit, reads: reads.into_iter().collect(), settings });
        }
        all
    }

    pub(super) fn validate(&self, places: &[PathBuf]) -> Result<(), String> {
        if !is_service_name(&self.unit) || !self.unit.ends_with(".service") {
            return Err("expected a unit such as nginx.service".to_owned());
        }
        match self.reads.iter().find(|it| !places.contains(it)) {
            Some(place) => Err(format!(
                "it reads {}, which no folder or hook in the file brings",
                place.display()
            )),
            None => Ok(()),
        }
    }

    /// Whether all that it reads exists.
    pub(super) fn has_files(&self) -> bool {
        self.reads.iter().all(|it| it.exists())
    }

    /// Whether it runs, and was started with the unit files that it has now.
    pub(super) fn runs_as_defined(&self) -> bool {
        let files = entries(&Path::new(UNITS).join(format!("{}.d", self.unit)));
        is_running(&self.unit)
            && !self.is_older_than(files.chain([Path::new(UNITS).join(&self.unit)]))
    }

    /// Whether settings were changed or removed since its start. Nothing tells whether it has reloaded them.
    pub(super) fn has_new_settings(&self) -> bool {
        self.is_older_than(
            subdirectories(&settings_directory(&self.unit)).chain(self.settings.keys().cloned()),
        )
    }

    fn is_older_than(&self, mut files: impl Iterator<Item = PathBuf>) -> bool {
        let changed =
            |path: &Path| path.symlink_metadata().ok().map(|it| (it.ctime(), it.ctime_nsec()));
        // systemd creates this link at each start. Without it, every file counts as newer.
        let start = changed(Path::new(&format!("/run/systemd/units/invocation:{}", self.unit)));
        files.any(|file| changed(&file) > start)
    }

    /// Why it would not treat these folders and copies as it did on the saved host.
    pub(super) fn obstacles(&self, places: &[PathBuf]) -> Vec<String> {
        if !Host::real()
            .unit(&self.unit, "LoadState")
            .is_ok_and(|it| it.get("LoadState") == "loaded")
        {
            return vec!["It is not installed. Install it first.".to_owned()];
        }
        let mut found = Vec::new();
        for (file, saved) in &self.settings {
            let shown = shell_path(file);
            if saved == ANY || checksum(file).as_ref() == Some(saved) {
                continue;
            }
            found.push(if file.symlink_metadata().is_err() {
                format!("{shown} is missing. Copy it from the saved host.")
            } else if saved == SYMLINK {
                format!("{shown} is a symlink on the saved host. Move it away, and copy that symlink.")
            } else {
                format!("{shown} differs. Copy it from the saved host, or accept it with \"{ANY}\" as its checksum.")
            });
        }
        let mut further = settings_of(&self.unit, &files_naming(places), places);
        further.retain(|it| !self.settings.contains_key(it));
        // Disabling a site takes only its symlink.
        let targets: Vec<_> = further
            .iter()
            .filter(|it| it.is_symlink() && it.exists())
            .map(|it| physical(it))
            .collect();
        found.extend(further.iter().filter(|it| !targets.contains(it)).map(|file| format!(
            "{} is not used on the saved host, and could serve the wrong files. Remove it, or list it with \"{ANY}\" as its checksum.",
            shell_path(file)
        )));
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_belong_to_the_unit_of_their_directory_but_the_login_is_left_alone() {
        let files = ["/etc/nginx/conf.d/a.conf", "/etc/ssh/sshd_config", "/opt/nginx/a.conf"];
        assert_eq!(
            files.map(|it| configured_unit(Path::new(it))),
            [Some("nginx.service".to_owned()), None, None]
        );
    }
}
