//! The file with the setup of a host (docs/internals/format.md). Admins read and edit it.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::text::text_input;
use pickbox_setup::for_hosts::{FolderSettings, SavedWitness};
use pickbox_support::terminal::shell_path;
use serde::{Deserialize, Serialize};

use super::directories::{LocalDirectory, Ownership};
use super::hooks::SavedHook;
use super::programs::SavedProgram;
use super::rules::SavedRules;
use crate::service::SavedService;

const FORMAT: u32 = 1;
/// Room for a hundred folders that each have as many rules as they can.
const BYTES_MAX: u64 = 16 * 1024 * 1024;
const HEAD: &str = "\
# The setup of a host, written by `pickbox host save`. You can edit it before you run `pickbox host apply`.
# It has no key or token. The outside files that it lists are not in it: pass their archive to --archive.
";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HostSetup {
    format: u32,
    #[serde(rename = "folder", default)]
    pub(super) folders: Vec<SavedFolder>,
    #[serde(rename = "hook", default, skip_serializing_if = "Vec::is_empty")]
    pub(super) hooks: Vec<SavedHook>,
    #[serde(rename = "program", default, skip_serializing_if = "Vec::is_empty")]
    pub(super) programs: Vec<SavedProgram>,
    #[serde(rename = "service", default, skip_serializing_if = "Vec::is_empty")]
    pub(super) services: Vec<SavedService>,
    #[serde(rename = "witness", default, skip_serializing_if = "Vec::is_empty")]
    pub(super) witnesses: Vec<SavedWitness>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct SavedFolder {
    pub(super) path: PathBuf,
    pub(super) name: Option<String>,
    /// The id of its cluster, which is no secret. It tells which token belongs to the folder.
    pub(super) cluster: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) mirror: bool,
    /// Some names at its top, by which a restore sees that the backup is unpacked there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) sample: Vec<String>,
    /// Ignored files that each host has for itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) local_files: Vec<PathBuf>,
    /// A mirror gets that from its cluster.
    pub(super) top: Option<Ownership>,
    #[serde(default)]
    pub(super) settings: FolderSettings,
    #[serde(default)]
    pub(super) cluster_wide: SavedRules,
    #[serde(rename = "local-directory", default, skip_serializing_if = "Vec::is_empty")]
    pub(super) local_directories: Vec<LocalDirectory>,
}

/// The part that every version can read.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl HostSetup {
    pub(super) fn new(folders: Vec<SavedFolder>) -> Self {
        Self {
            format: FORMAT,
            folders,
            hooks: Vec::new(),
            programs: Vec::new(),
            services: Vec::new(),
            witnesses: Vec::new(),
        }
    }

    pub(super) fn read(path: &Path) -> Result<Self, CliError> {
        let (mut bytes, shown) = (Vec::new(), shell_path(path));
        let failed = || CliError::local(format!("Cannot read {shown}"));
        let mut file = File::open(path).map_err(failed())?.take(BYTES_MAX);
        file.read_to_end(&mut bytes).map_err(failed())?;
        let setup = if file.limit() == 0 {
            Err("it is larger than 16 MiB".to_owned())
        } else {
            Self::parse(&bytes)
        };
        setup.map_err(|why| CliError::Usage(format!(
            "{shown} is not a valid setup: {}. Correct it, or write a new one with `pickbox host save`.",
            why.trim_end_matches(['.', '\n'])
        )))
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = text_input::decode(bytes)?.replace("\r\n", "\n");
        // Tidying works line by line, so it could change a command that has several.
        let text = if text.parse::<toml::Table>().is_ok() { text } else { text_input::tidy(&text) };
        let mistake = |error| pickbox_hooks::definition::mistake(&text, &error);
        let Versioned { format } = toml::from_str(&text).map_err(mistake)?;
        if format != FORMAT {
            return Err(format!(
                "it has format {format}, and this version of Pickbox reads only format {FORMAT}"
            ));
        }
        let setup: Self = toml::from_str(&text).map_err(mistake)?;
        setup.validate()?;
        Ok(setup)
    }

    pub(super) fn to_text(&self) -> Result<String, CliError> {
        let text = self
            .validate()
            .and_then(|()| toml::to_string_pretty(self).map_err(|it| it.to_string()));
        Ok(HEAD.to_owned()
            + &text
                .map_err(|why| CliError::Cluster(format!("The setup cannot be saved: {why}.")))?)
    }

    pub(super) fn tops(&self) -> Vec<PathBuf> {
        self.folders.iter().map(|it| it.path.clone()).collect()
    }

    /// The links of `--copy-to`.
    pub(super) fn links(&self) -> Vec<PathBuf> {
        self.hooks.iter().filter_map(SavedHook::link).collect()
    }

    /// The folders and the links.
    pub(super) fn places(&self) -> Vec<PathBuf> {
        [self.tops(), self.links()].concat()
    }

    /// All files that the hooks, programs and services need.
    pub(super) fn outside_files(&self) -> BTreeSet<&Path> {
        let of_hooks = self.hooks.iter().flat_map(|it| it.needs.iter().chain(&it.readers));
        of_hooks
            .chain(self.programs.iter().flat_map(|it| it.settings.keys()))
            .chain(self.services.iter().flat_map(|it| &it.needs))
            .map(PathBuf::as_path)
            .collect()
    }

    fn validate_witnesses(&self) -> Result<(), String> {
        for (at, witness) in self.witnesses.iter().enumerate() {
            let SavedWitness { name, cluster, port } = witness;
            Instance::parse(Some(name)).map_err(|why| format!("witness {name}: {why}"))?;
            let clashes =
                |it: &&SavedWitness| it.name == *name || it.cluster == *cluster || it.port == *port;
            if let Some(other) = self.witnesses.iter().take(at).find(clashes) {
                return Err(format!(
                    "the witnesses {} and {name} have the same name, cluster or port",
                    other.name
                ));
            }
        }
        Ok(())
    }

    fn validate(&self) -> Result<(), String> {
        if self.folders.is_empty() && self.witnesses.is_empty() {
            return Err("it has no folder".to_owned());
        }
        self.validate_witnesses()?;
        for (at, folder) in self.folders.iter().enumerate() {
            let top = folder.path.display();
            folder.validate().map_err(|why| format!("folder {top}: {why}"))?;
            if let Some(other) = self.folders.iter().take(at).find(|it| it.clashes_with(folder)) {
                return Err(format!(
                    "the folders {} and {top} overlap, or have the same name",
                    other.path.display()
                ));
            }
        }
        let tops = self.tops();
        let is_listed = |folder: Option<&PathBuf>| match folder {
            Some(top) if !tops.contains(top) => {
                Err(format!("its folder {} is not in the file", top.display()))
            }
            _ => Ok(()),
        };
        for (at, hook) in self.hooks.iter().enumerate() {
            let checked = hook.validate().and(is_listed(hook.definition.folder.as_ref()));
            checked.map_err(|why| format!("hook {}: {why}", hook.name))?;
            if self
                .hooks
                .iter()
                .take(at)
                .any(|it| it.name == hook.name && it.definition.shares_folder(&hook.definition))
            {
                return Err(format!("the hook {} is defined twice for one folder", hook.name));
            }
        }
        let places = self.places();
        for program in &self.programs {
            program.validate(&places).map_err(|why| format!("program {}: {why}", program.unit))?;
        }
        for service in &self.services {
            let checked = service
                .validate()
                .map_err(|it| it.to_string())
                .and(is_listed(Some(&service.folder)));
            checked.map_err(|why| format!("service {}: {why}", service.name))?;
        }
        Ok(())
    }
}

impl SavedFolder {
    fn validate(&self) -> Result<(), String> {
        if self.path.is_relative() {
            return Err("expected an absolute path".to_owned());
        }
        if !self.mirror {
            Instance::parse(self.name.as_deref()).map_err(|it| it.to_string())?;
        }
        self.local_directories.iter().try_for_each(LocalDirectory::validate)?;
        self.cluster_wide.validate()?;
        self.settings.validate()
    }

    fn clashes_with(&self, other: &Self) -> bool {
        self.path.starts_with(&other.path)
            || other.path.starts_with(&self.path)
            || self.mirror == other.mirror && self.name == other.name
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SAMPLE: &str = r#"format = 1
[[folder]]
path = "/srv/my site"
cluster = "00"
top = { owner = "www-data", group = "33", mode = "2775" }
settings = { port = 8001, hot = ["*.db=skip"] }
cluster-wide = { rules = ["conflicts=hidden /a b", "writer=web2 /site"], daily-snapshots = 7 }
local-directory = [{ path = "cache", rights = { owner = "a", group = "a", mode = "700" } }]
[[hook]]
name = "nginx"
definition = { folder = "/srv/my site", on = "nginx", command = ["/bin/sh", "-c", "a\n\u201cb\u201d"] }
[[program]]
unit = "nginx.service"
reads = ["/srv/my site"]
settings = { "/etc/nginx/a.conf" = "any" }
[[service]]
name = "notes"
folder = "/srv/my site"
directory = "services/notes"
"#;

    #[test]
    fn a_file_reads_the_same_however_it_was_saved() {
        let setup = HostSetup::parse(SAMPLE.as_bytes()).unwrap();
        let text = setup.to_text().unwrap();
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let wide = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let pasted = SAMPLE.replace("= \"notes\"", "=\u{a0}\u{201c}notes\u{201d}");
        for bytes in [text.into_bytes(), windows.into_bytes(), wide, pasted.into_bytes()] {
            assert_eq!(HostSetup::parse(&bytes).unwrap(), setup);
        }
    }

    #[test]
    fn the_setup_of_a_witness_needs_no_folder() {
        let witness = "[[witness]]\nname = 'a'\ncluster = '00'\nport = 8001\n";
        let parse = |rest: &str| HostSetup::parse(format!("format = 1\n{rest}").as_bytes());
        let setup = parse(witness).unwrap();
        assert_eq!(HostSetup::parse(setup.to_text().unwrap().as_bytes()).unwrap(), setup);
        assert!(parse("").unwrap_err().contains("no folder"));
        assert!(parse(&witness.repeat(2)).unwrap_err().contains("the same name"));
        assert!(parse(&witness.replace("'a'", "'../a'")).unwrap_err().contains("letters"));
    }

    #[test]
    fn a_mistake_is_named() {
        for (right, wrong, said) in [
            ("format = 1", "format = 2\nnew = 1", "format 2"),
            ("[[hook]]", "[[hooks]]", "line 9: unknown field `hooks`"),
            ("2775", "2778", "line 5: expected an octal mode"),
            ("port =", "prot =", "no setting 'prot'"),
            ("port = 8001", "bootstrap = true", "chosen for each host"),
            ("=hidden", "=hiden", "copy or hidden"),
            ("/site\"", "/s*\"", "writer=web2 /s*"),
            ("\"cache", "\"../cache", "from the top"),
            ("name = \"nginx", "name = \"../nginx", "letters"),
            ("path = \"/srv/my", "path = \"/srv/our", "is not in the file"),
            ("nginx.service", "nginx", "expected a unit"),
            ("reads = [", "reads = [\"/a\", ", "it reads /a"),
            ("services/notes", "../notes", "directory is not valid"),
        ] {
            let error = HostSetup::parse(SAMPLE.replace(right, wrong).as_bytes()).unwrap_err();
            assert!(error.contains(said), "{wrong}: {error}");
        }
    }

    proptest! {
        #[test]
        fn a_damaged_file_is_refused_or_can_be_saved_again(at in 0..SAMPLE.len(), cut in 0_usize..4, new in "[ -~\n]{0,3}") {
            let mut bytes = SAMPLE.as_bytes().to_vec();
            bytes.splice(at..SAMPLE.len().min(at + cut), new.bytes());
            if let Ok(setup) = HostSetup::parse(&bytes) {
                prop_assert_eq!(HostSetup::parse(setup.to_text().unwrap().as_bytes()).unwrap(), setup);
            }
        }
    }
}
