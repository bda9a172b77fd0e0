//! The nodes that have settings on this host, for commands that concern all of them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use pickbox_admin::advice::FolderId;
use pickbox_admin::fits_socket;

use super::host_files::HostFiles;
use super::instance::Instance;
use super::mark;
use crate::exit::CliError;
use crate::settings::config::{Configuration, SETTINGS_DIR};
use crate::settings::options::{AdminSocket, DaemonOptions};

/// A node of this host, as its settings describe it. It may not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledNode {
    /// The name given to `pickbox setup --name`; `None` for the first folder of the host.
    pub name: Option<String>,
    /// The replicated folder.
    pub folder: PathBuf,
    /// Its state directory.
    pub state_dir: PathBuf,
    /// Its settings file.
    pub settings: PathBuf,
    /// Its admin address.
    pub admin: SocketAddr,
    /// The unix socket that its settings give it.
    pub socket: Option<PathBuf>,
    /// The name of its service.
    pub unit: String,
}

impl InstalledNode {
    /// Whether `word` is the node's name, the last component of its folder, or the path of its folder.
    #[must_use]
    pub fn is_called(&self, word: &str) -> bool {
        self.name.as_deref() == Some(word)
            || self.folder.file_name().is_some_and(|last| last == word)
            || self.folder == Path::new(word)
    }
}

/// The nodes whose settings this user can read, the first one of the host first.
#[must_use]
pub fn find(host: &HostFiles) -> Vec<InstalledNode> {
    let files = host.names(SETTINGS_DIR);
    let mut instances: Vec<Instance> =
        files.iter().filter_map(|name| Instance::of_file(name)).collect();
    instances.sort_by_key(|instance| !instance.is_first());
    instances.iter().filter_map(|instance| read(host, instance).ok()).collect()
}

/// Whether [`find`] misses a node because its settings cannot be read.
#[must_use]
pub fn has_unreadable(host: &HostFiles) -> bool {
    let files = host.names(SETTINGS_DIR);
    files.iter().filter_map(|name| Instance::of_file(name)).any(|it| read(host, &it).is_err())
}

/// The node that `--folder` names. Without that flag it is the one whose folder contains the working directory
/// `here`, or else the only one.
pub(super) fn choose(
    host: &HostFiles,
    word: Option<&str>,
    here: &Path,
) -> Result<Option<InstalledNode>, CliError> {
    let nodes = find(host);
    let containing = |place: &Path| {
        let place = host.without_links(place);
        nodes.iter().find(|node| place.starts_with(host.without_links(&node.folder)))
    };
    let Some(word) = word else {
        return Ok(containing(here).or(nodes.first().filter(|_| nodes.len() == 1)).cloned());
    };
    let mut called: Vec<&InstalledNode> =
        nodes.iter().filter(|node| node.is_called(word)).collect();
    if called.is_empty() && (word.contains('/') || [".", ".."].contains(&word)) {
        called.extend(containing(&here.join(word)));
    }
    if called.is_empty()
        && let Some(id) = FolderId::parse(word)
    {
        called.extend(nodes.iter().filter(|node| mark::has_id(&host.at(&node.folder), id)));
    }
    let listed = |nodes: &[&InstalledNode]| {
        nodes.iter().map(|node| node.folder.display().to_string()).collect::<Vec<_>>().join(", ")
    };
    match (called.as_slice(), Instance::parse(Some(word))) {
        ([node], _) => Ok(Some((*node).clone())),
        // The settings exist and are invalid: that is the error to report.
        ([], Ok(instance)) if host.has(&instance.settings()) => read(host, &instance).map(Some),
        ([], _) if nodes.is_empty() => Err(CliError::Usage(format!(
            "No folder '{word}' is set up on this host: {SETTINGS_DIR} has no valid settings that this user can read."
        ))),
        ([], _) => Err(CliError::Usage(format!(
            "No folder '{word}' is set up on this host. It has {}.",
            listed(&nodes.iter().collect::<Vec<_>>())
        ))),
        (several, _) => Err(CliError::Usage(format!(
            "Several folders are called '{word}': {}. Pass the path to --folder.",
            listed(several)
        ))),
    }
}

fn read(host: &HostFiles, instance: &Instance) -> Result<InstalledNode, CliError> {
    // `owners = "keep"` is only valid for root. The daemon may run as root while this command does not.
    let words = ["--owners", "own"].map(str::to_owned);
    let configuration = Configuration::read_as_service(&words, &host.at(&instance.settings()))?;
    let options = configuration.check(&["pickbox", "status"])?;
    let admin = admin(&options)?;
    let socket = options.admin.socket.as_ref().map(AdminSocket::path);
    // A daemon goes without the default socket if its path is too long.
    let socket = socket.filter(|path| fits_socket(path)).map(Path::to_owned);
    Ok(InstalledNode {
        name: instance.given_name().map(str::to_owned),
        folder: options.data_dir,
        state_dir: options.state_dir,
        settings: instance.settings(),
        admin,
        socket,
        unit: instance.unit(),
    })
}

/// The admin address of the node.
///
/// # Errors
/// If it has no admin port.
pub fn admin(node: &DaemonOptions) -> Result<SocketAddr, CliError> {
    let admin = node.admin.local_address();
    admin.ok_or_else(|| CliError::Cluster("The daemon has no admin port.".to_owned()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_node_is_chosen_by_its_name_its_path_or_the_working_directory() {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::in_directory(root.path());
        for directory in ["etc/pickbox", "srv/shared", "mnt/site/blog"] {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        std::os::unix::fs::symlink("../mnt/site", root.path().join("srv/site")).unwrap();
        let install = |name: &str, folder: &str| {
            let text = format!("node-id = 'a'\nport = 1\ndata-dir = {folder}");
            fs::write(root.path().join(format!("etc/pickbox/{name}.toml")), text).unwrap();
        };
        let chosen = |word, here: &str| match choose(&host, word, Path::new(here)) {
            Ok(node) => node.map_or_default(|node| node.folder.display().to_string()),
            Err(error) => error.to_string(),
        };
        install("www", "'/srv/site'");
        assert_eq!(chosen(None, "/"), "/srv/site", "the only one");
        install("pickbox", "'/srv/shared'");
        install("broken", "");
        for (word, here, expected) in [
            (None, "/srv", ""),
            (None, "/mnt/site/blog", "/srv/site"),
            (Some("www"), "/srv/shared", "/srv/site"),
            (Some("shared"), "/mnt/site", "/srv/shared"),
            (Some("../site"), "/srv/shared", "/srv/site"),
        ] {
            assert_eq!(chosen(word, here), expected, "{word:?} in {here}");
        }
        assert!(chosen(Some("blog"), "/mnt/site").ends_with("It has /srv/shared, /srv/site."));
        assert!(chosen(Some("broken"), "/").contains("broken.toml:3: invalid TOML"));
        install("other", "'/mnt/shared'");
        assert!(chosen(Some("shared"), "/").starts_with("Several folders"));
    }

    #[test]
    fn nodes_are_known_by_their_settings() {
        let root = tempfile::tempdir().unwrap();
        let settings = root.path().join("etc/pickbox");
        let host = HostFiles::in_directory(root.path());
        assert!(find(&host).is_empty(), "there is no directory");
        fs::create_dir_all(&settings).unwrap();
        for (name, text) in [
            (
                "mail.toml",
                "node-id = \"a\"\nport = 8002\ndata-dir = \"/srv/post\"\nowners = \"keep\"\n",
            ),
            ("pickbox.toml", "node-id = \"a\"\nport = 8001\ndata-dir = \"/srv/shared\"\n"),
            ("www.token", "secret"),
            ("www.toml", "port ="),
        ] {
            fs::write(settings.join(name), text).unwrap();
        }
        let [first, mail] = find(&host).try_into().unwrap();
        assert_eq!((first.name, first.unit.as_str()), (None, "pickboxd.service"));
        let expected = InstalledNode {
            name: Some("mail".to_owned()),
            folder: "/srv/post".into(),
            state_dir: "/srv/.post.pickbox".into(),
            settings: "/etc/pickbox/mail.toml".into(),
            admin: ([127, 0, 0, 1], 9002).into(),
            socket: Some("/srv/.post.pickbox/admin.sock".into()),
            unit: "pickboxd@mail.service".to_owned(),
        };
        assert_eq!(mail, expected);
        for word in ["mail", "post", "/srv/post", "/srv/post/"] {
            assert!(mail.is_called(word), "{word}");
        }
        for word in ["", "srv", "/srv", "/srv/mail", "/srv/post/new", "shared"] {
            assert!(!mail.is_called(word), "{word}");
        }
    }
}
