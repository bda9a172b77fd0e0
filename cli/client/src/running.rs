//! Finds daemons that were started by hand, by their command lines in `/proc`.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_base::settings::config::{Configuration, Variables};
use pickbox_base::text::words;
use pickbox_fs::processes;
use pickbox_raft::credentials::{self, Uid};

/// The flags of a daemon that decide its admin address.
const ADDRESS_FLAGS: [&str; 3] = ["--host", "--port", "--admin-port"];

/// The admin addresses of the daemons that run in this network namespace, as far as this user can tell. Each comes
/// with its folder, if the command line or the settings have that as an absolute path.
pub(super) fn daemons() -> BTreeMap<SocketAddr, Option<PathBuf>> {
    let network = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    let own = network(Path::new("/proc/self"));
    let daemon = |process: &Path| {
        let words = daemon_words(&fs::read(process.join("cmdline")).ok()?)?;
        let is_elsewhere = network(process).is_some_and(|other| Some(other) != own);
        let address = admin_address(&words, process).filter(|_| !is_elsewhere)?;
        // Any user can start a program with such a command line.
        let user = Uid::from_raw(fs::metadata(process).ok()?.uid());
        let is_listener = credentials::listener_at(address) == Some(user);
        Some((address, folder(&words, process).filter(|_| is_listener)))
    };
    let mut found: BTreeMap<SocketAddr, Vec<PathBuf>> = BTreeMap::new();
    for (address, folder) in processes::all().filter_map(|process| daemon(&process.path())) {
        found.entry(address).or_default().extend(folder);
    }
    // The network namespace of another user's process is hidden, so several may seem to have one address.
    let only = |mut folders: Vec<PathBuf>| folders.pop().filter(|_| folders.is_empty());
    found.into_iter().map(|(address, folders)| (address, only(folders))).collect()
}

/// The arguments in a command line, if it starts a daemon.
fn daemon_words(cmdline: &[u8]) -> Option<Vec<String>> {
    let mut all = cmdline.split(|byte| *byte == 0).map(OsStr::from_bytes);
    let program = Path::new(all.next()?).file_name()?;
    let words = words::split(all.map(OsStr::to_owned));
    let runs_node = program == "pickbox" && words.first().is_some_and(|word| word == "node");
    (program == "pickboxd" || runs_node).then_some(words)
}

fn value<'a>(words: &'a [String], flag: &str) -> Option<&'a String> {
    words.iter().skip_while(|word| *word != flag).nth(1)
}

/// The variables of a process, if this user may read them.
fn variables(process: &Path) -> Variables {
    let all = fs::read(process.join("environ")).unwrap_or_default();
    let pair = |entry: &[u8]| {
        let mut parts =
            entry.splitn(2, |byte| *byte == b'=').map(|part| OsStr::from_bytes(part).to_owned());
        parts.next().zip(parts.next())
    };
    Variables::of(all.split(|byte| *byte == 0).filter_map(pair))
}

/// The settings of a daemon by its directory in `/proc`, with its address flags and these further ones.
fn configuration(words: &[String], process: &Path, more: &[&str]) -> Option<Configuration> {
    let variables = variables(process);
    let named = value(words, "--config").map(String::as_str).or(variables.config().ok()?);
    let file = named.map(|file| match file {
        "none" => file.to_owned(),
        file => process.join("cwd").join(file).display().to_string(),
    });
    // The other settings must only pass the check, whoever runs this and wherever.
    let fixed = ["--node-id", "a", "--owners", "own", "--state-dir", "/b"];
    let given = ADDRESS_FLAGS.iter().filter_map(|flag| Some([*flag, value(words, flag)?.as_str()]));
    let all = given.flatten().chain(fixed).chain(more.iter().copied());
    Configuration::read_with(
        &all.map(str::to_owned).collect::<Vec<_>>(),
        file.as_deref(),
        &variables,
    )
    .ok()
}

fn admin_address(words: &[String], process: &Path) -> Option<SocketAddr> {
    let options =
        configuration(words, process, &["--data-dir", "/a"])?.check(&["pickboxd"]).ok()?;
    options.admin.addresses.into_iter().find(|address| address.ip().is_loopback())
}

fn folder(words: &[String], process: &Path) -> Option<PathBuf> {
    let in_file = || {
        let settings = configuration(words, process, &[]).filter(|it| it.has("data-dir"))?;
        Some(settings.check(&["pickboxd"]).ok()?.data_dir)
    };
    let named = value(words, "--data-dir").map(PathBuf::from).or_else(in_file);
    named.filter(|folder| folder.is_absolute() && folder.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_line_gives_the_admin_address() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("cwd")).unwrap();
        fs::write(directory.path().join("cwd/n.toml"), "port = 8005\nadmin-port = 7000\n").unwrap();
        let port = |line: &str| {
            let words = daemon_words(line.replace(' ', "\0").as_bytes())?;
            admin_address(&words, directory.path()).map(|address| address.port())
        };
        assert_eq!(port("/usr/bin/pickboxd --config none --port=8002 --bootstrap"), Some(9002));
        assert_eq!(port("./bin/pickbox node start --config n.toml"), Some(7000));
        assert_eq!(port("pickboxd --config n.toml --admin-port 7001"), Some(7001));
        assert_eq!(
            (port("pickbox cluster start --port 8001"), port("vim --port 8001")),
            (None, None)
        );
        fs::write(
            directory.path().join("environ"),
            "A=b\0PICKBOX_CONFIG=none\0PICKBOX_PORT=8003\0",
        )
        .unwrap();
        assert_eq!(port("pickboxd"), Some(9003));
    }
}
