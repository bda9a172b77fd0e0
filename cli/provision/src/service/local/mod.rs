//! A service as it is installed on this host: its units, its data, and the note of how far a command has come.

pub(super) mod data;
mod environment_file;
pub(super) mod mounts;
pub(super) mod node;
pub(super) mod note;
mod own_options;
mod script_word;
pub(super) mod settings;
pub(super) mod survey;
pub(super) mod unit_files;
pub(super) mod units;

use std::fs::File;
use std::io;
use std::path::Path;

use pickbox_base::exit::CliError;
use pickbox_base::files;
use pickbox_types::services::is_service_name;

/// The name of a service, from a word that may end with `.service`.
pub(super) fn service_name(word: &str) -> Result<&str, CliError> {
    let name = word.strip_suffix(".service").unwrap_or(word);
    let why = if !is_service_name(name) || name.starts_with('@') {
        "it is not the name of a systemd service, such as gitea"
    } else if name.ends_with('@') {
        "it is a template. Pass one of its instances, such as wiki@main"
    } else if name.contains('\\') {
        "systemd cannot read the settings of a name with a backslash. Give the unit a plain name"
    } else if ["pickboxd", "pickbox-own", "pickbox-hooks", "pickbox-mirror", "pickbox-witness"]
        .contains(&name.split('@').next().unwrap_or(name))
    {
        "it is a part of Pickbox"
    } else {
        return Ok(name);
    };
    Err(CliError::Usage(format!("'{}' cannot be used: {why}.", word.escape_debug())))
}

/// Refuses a user or a host that cannot control units.
pub(super) fn require_systemd() -> Result<(), CliError> {
    let text = if !rustix::process::geteuid().is_root() {
        "This command works on units and their data, so it must run as root: use sudo."
    } else if !Path::new("/run/systemd/system").exists() {
        "systemd is not running on this host. With another service manager, use `pickbox own`."
    } else {
        return Ok(());
    };
    Err(CliError::Usage(text.to_owned()))
}

/// Keeps other commands away from a service of this host until the file is closed.
pub(super) fn lock(name: &str) -> Result<File, CliError> {
    let path = Path::new("/run").join(format!("pickbox-service-{name}.lock"));
    let file = files::append(&path).map_err(cannot("create", &path))?;
    file.try_lock().map_err(|_| {
        CliError::Cluster(format!(
            "Another command is adding or removing {name} on this host. Wait until it has ended."
        ))
    })?;
    Ok(file)
}

/// For `map_err`: something could not be done with a path.
pub(super) fn cannot<E: Into<io::Error>>(verb: &str, path: &Path) -> impl FnOnce(E) -> CliError {
    move |error| CliError::local(format!("Cannot {verb} {}", path.display()))(error.into())
}
