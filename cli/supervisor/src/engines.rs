//! Asks Podman and Docker about containers. Both take the same commands, and answer with the same fields.

use std::path::{Path, PathBuf};

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use serde::Deserialize;

/// The programs, each with a file that exists once it has had a container in this boot.
const ENGINES: [(&str, &str); 2] = [("podman", "/run/libpod"), ("docker", "/run/docker.pid")];

/// A container, as `container inspect` describes it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Container {
    #[serde(skip)]
    engine: String,
    id: String,
    name: String,
    pub(crate) state: ContainerState,
    mounts: Option<Vec<Volume>>,
    host_config: HostConfig,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ContainerState {
    pub(crate) running: bool,
    pub(crate) pid: i32,
    pub(crate) exit_code: i32,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Volume {
    source: PathBuf,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HostConfig {
    restart_policy: RestartPolicy,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RestartPolicy {
    name: String,
}

impl Container {
    /// The container with this name, in whichever engine has it.
    #[must_use]
    pub fn named(host: &Host<'_>, name: &str) -> Option<Self> {
        ENGINES.iter().find_map(|(engine, _)| inspect(host, engine, &[name]).pop())
    }

    /// All running containers. This does not wake an engine that is not in use.
    #[must_use]
    pub fn running(host: &Host<'_>) -> Vec<Self> {
        let of_engine = |(engine, _): &(&str, &str)| {
            let ids = host.run(engine, &["ps", "--quiet"]).unwrap_or_default();
            inspect(host, engine, &ids.split_whitespace().collect::<Vec<_>>())
        };
        ENGINES.iter().filter(|(_, sign)| host.has(Path::new(sign))).flat_map(of_engine).collect()
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// Whether it has this directory or a part of it as a volume.
    #[must_use]
    pub fn mounts(&self, directory: &Path) -> bool {
        self.mounts.iter().flatten().any(|it| it.source.starts_with(directory))
    }

    /// If its engine would start it at a boot, a sentence that says how to change that.
    #[must_use]
    pub fn restart_remedy(&self, host: &Host<'_>) -> Option<String> {
        if !["always", "unless-stopped"].contains(&&*self.host_config.restart_policy.name) {
            return None;
        }
        let engine = &self.engine;
        // Podman has this flag since 5.1.
        let help = host.run(engine, &["update", "--help"]).unwrap_or_default();
        Some(if help.contains("--restart") {
            format!("Run `{engine} update --restart no {}`.", self.name())
        } else {
            format!(
                "Create it again without --restart: this version of {engine} cannot change that."
            )
        })
    }

    /// Its state now. `None` if it was removed.
    pub(crate) fn reread(&self, host: &Host<'_>) -> Option<ContainerState> {
        inspect(host, &self.engine, &[&self.id]).pop().map(|it| it.state)
    }

    /// Starts it, unless it runs.
    ///
    /// # Errors
    /// If its engine fails.
    pub fn start(&self, host: &Host<'_>) -> Result<(), CliError> {
        if self.state.running {
            Ok(())
        } else {
            host.run(&self.engine, &["start", &self.id]).map(drop)
        }
    }

    /// Stops it, if it runs.
    ///
    /// # Errors
    /// If its engine fails.
    pub fn stop(&self, host: &Host<'_>) -> Result<(), CliError> {
        if self.state.running {
            host.run(&self.engine, &["stop", &self.id]).map(drop)
        } else {
            Ok(())
        }
    }
}

fn inspect(host: &Host<'_>, engine: &str, names: &[&str]) -> Vec<Container> {
    if names.is_empty() {
        return Vec::new();
    }
    let text = host.run(engine, &[&["container", "inspect", "--"], names].concat());
    let found: Vec<Container> = serde_json::from_str(&text.unwrap_or_default()).unwrap_or_default();
    found.into_iter().map(|it| Container { engine: engine.to_owned(), ..it }).collect()
}

/// Whether a text, such as a command line or a list of units, names an engine.
pub(crate) fn is_named_in(text: &str) -> bool {
    let mut words = text.split(|it: char| !it.is_ascii_alphanumeric());
    words.any(|word| word == "containerd" || ENGINES.iter().any(|(engine, _)| word == *engine))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_found_in_the_engine_that_has_it() {
        let docker = r#"[{"Id":"1","Name":"/db","State":{"Running":true,"Pid":7},"Mounts":[{"Source":"/srv/db/a"}],
            "HostConfig":{"RestartPolicy":{"Name":"always"}}}]"#;
        let programs = |program: &str, words: &[&str]| match (program, words) {
            ("docker", ["update", "--help"]) => Ok("  --restart string".to_owned()),
            ("docker", _) => Ok(docker.to_owned()),
            _ => Err(String::new()),
        };
        let host = Host::in_directory(Path::new("/"), &programs);
        let found = Container::named(&host, "db").unwrap();
        assert_eq!(found.restart_remedy(&host).unwrap(), "Run `docker update --restart no db`.");
        assert!(found.mounts(Path::new("/srv/db")) && !found.mounts(Path::new("/srv/d")));
    }

    /// Debian 12 has Podman 4.3.
    #[test]
    fn a_flag_that_the_engine_lacks_is_not_advised() {
        let podman = r#"[{"Name":"db","HostConfig":{"RestartPolicy":{"Name":"always"}}}]"#;
        let programs = |_: &str, words: &[&str]| {
            Ok(if words == ["update", "--help"] { "  --cpus float" } else { podman }.to_owned())
        };
        let host = Host::in_directory(Path::new("/"), &programs);
        let remedy = Container::named(&host, "db").unwrap().restart_remedy(&host).unwrap();
        assert!(remedy.starts_with("Create it again without --restart"), "{remedy}");
    }
}
