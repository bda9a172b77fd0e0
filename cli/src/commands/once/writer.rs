//! Leaves a job to the writer of the directory in which it starts. On any other host, its changes would be set aside.
//!
//! Only the writer runs the job of a service. The writer of a plain directory merely goes first: it is often a host that
//! deploys a site and has no such job, while the hosts that serve the site back it up.

use std::path::Path;
use std::time::{Duration, Instant};

use pickbox_admin::Code;
use pickbox_base::exit::CliError;
use pickbox_client::ask::fetch_status;
use pickbox_client::{NodeClient, Session, failed, physical};
use pickbox_fs::bind_sources;
use pickbox_support::clock;
use pickbox_support::terminal::shell_word;
use pickbox_types::services::ServiceState;
use pickbox_types::writers::WriterStatus;

/// The pause between two looks at the key. The shortest key lasts longer.
const PAUSE: Duration = Duration::from_millis(400);

/// The directory with a writer that contains the working directory.
pub(super) struct WriterDirectory<'a> {
    session: &'a Session,
    directory: String,
}

impl<'a> WriterDirectory<'a> {
    pub(super) fn around_here(session: &'a Session) -> Result<Option<Self>, CliError> {
        let (Ok(here), Some(folder)) = (std::env::current_dir(), session.folder()) else {
            return Ok(None);
        };
        let (folder, places) = (physical(&folder), [bind_sources(&here), vec![here]].concat());
        let Some(inside) = places.iter().find_map(|it| it.strip_prefix(&folder).ok()) else {
            return Ok(None);
        };
        let contains = |it: &&WriterStatus| {
            it.directory == "." || inside.starts_with(Path::new(&it.directory))
        };
        let found = session.status()?.writers.iter().find(contains).filter(|_| session.is_local());
        Ok(found.map(|it| Self { session, directory: it.directory.clone() }))
    }

    /// The directory as it is now, and whether a job may run here. Between two turns, none may.
    fn look(&self) -> Result<(WriterStatus, bool), CliError> {
        let status = fetch_status(self.session.target())?;
        let found = status.writers.iter().find(|it| it.directory == self.directory);
        // The key needs a majority anyway, and an election must not cost the job.
        let found = found.map(|it| status.as_recorded(it));
        let Some(it) = found else { return Ok((WriterStatus::default(), true)) };
        let is_settled = match it.state {
            Some(ServiceState::Starting | ServiceState::Moving | ServiceState::Stopping) => false,
            Some(ServiceState::Stopped) | None => true,
            Some(_) => it.is_running,
        };
        let is_mine = it.writer == status.node_id && is_settled;
        Ok((it, is_mine))
    }

    /// Returns true when this host may ask for the key, and false when another one has it.
    pub(super) fn await_key(
        &self,
        node: &mut NodeClient,
        key: &str,
        until: Instant,
    ) -> Result<bool, CliError> {
        loop {
            let (WriterStatus { writer, directory, is_service, .. }, is_mine) = self.look()?;
            if is_mine {
                return Ok(true);
            }
            match node.client.once(key.as_bytes(), Duration::ZERO, 0) {
                Err(error) if error.has(Code::Taken) => return Ok(false),
                // The key is free.
                Err(error) if error.has(Code::NotFound) => {}
                Err(error) => return Err(failed(&node.target, error)),
                Ok(_) => {}
            }
            if clock::now() < until {
                std::thread::sleep(PAUSE);
            } else if is_service {
                return Err(CliError::Cluster(format!(
                    "{} was not run: only {writer} may change {directory}, and it has not started the job. Check \
                     that it has this line too, and that its service runs. If the job only reads, pass --any-host.",
                    shell_word(key)
                )));
            } else {
                return Ok(true);
            }
        }
    }

    /// Checks that this host, which has the key now, still is the writer of a service. Returns whether that runs.
    pub(super) fn confirm(&self, key: &str) -> Result<bool, CliError> {
        match self.look()? {
            (status, _) if !status.is_service => Ok(false),
            (status, true) => Ok(status.is_running),
            (WriterStatus { directory, .. }, false) => Err(CliError::Cluster(format!(
                "This host took the key {}, but then the service in {directory} moved or stopped, so no host runs the \
                 command. Run it by hand, or with another key.",
                shell_word(key)
            ))),
        }
    }
}
