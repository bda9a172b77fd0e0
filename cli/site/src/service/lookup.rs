//! Finds a service by its name or its directory, in whichever folder of this host it is.

use pickbox_client::services::fetch_services;
use pickbox_client::{Access, Session, SharedFlags};
use pickbox_host::exit::CliError;
use pickbox_host::installed::installed_nodes;
use pickbox_raft::terminal::shell_word;
use pickbox_store::requests::Freshness;
use pickbox_store::services::ServiceRecord;

/// A service, and the node of its folder.
#[derive(Debug)]
pub(crate) struct FoundService {
    pub(super) session: Session,
    /// Its record when it was found.
    pub(super) record: ServiceRecord,
}

/// The folder that the flags choose, or else all that this host has installed.
pub(super) fn folders(shared: &SharedFlags) -> Result<Vec<Session>, CliError> {
    let installed = if shared.chooses_node() { Vec::new() } else { installed_nodes() };
    if installed.is_empty() {
        return Ok(vec![Session::choose(shared, &[])?]);
    }
    Ok(installed.into_iter().map(|node| Session::at(node.admin.into())).collect())
}

/// The service with this name or directory.
pub(super) fn find(shared: &SharedFlags, word: &str) -> Result<FoundService, CliError> {
    let (sessions, wanted) = if word.starts_with(['/', '.']) {
        let session = Session::choose(shared, &[word])?;
        let path = session.path(word, Access::Name)?;
        (vec![session], path.to_string())
    } else {
        (folders(shared)?, word.trim_end_matches('/').to_owned())
    };
    let name = word.strip_suffix(".service").unwrap_or(word);
    let (mut found, mut failure) = (Vec::new(), None);
    for session in sessions {
        match fetch_services(session.target(), Freshness::Fresh) {
            Ok(all) => {
                // An older record of the same name is that of a removed service.
                let named = all.iter().rfind(|it| it.name.as_deref() == Some(name));
                match named.or_else(|| all.iter().find(|it| it.directory.to_string() == wanted)) {
                    Some(record) => found.push(FoundService { session, record: record.clone() }),
                    None => {
                        failure = failure.or_else(|| {
                            lacks_records(&session).inspect(|_| session.make_subject(shared))
                        });
                    }
                }
            }
            Err(error) => {
                session.make_subject(shared);
                failure = Some(error);
            }
        }
    }
    let word = shell_word(word);
    if found.len() > 1 {
        let folders: Vec<_> = found.iter().map(|it| it.session.folder_name()).collect();
        return Err(CliError::Usage(format!(
            "Several folders have a service {word}: {}. Pass --folder to choose one.",
            folders.join(", ")
        )));
    }
    found.pop().inspect(|it| it.session.make_subject(shared)).ok_or_else(|| {
        failure.unwrap_or(CliError::Cluster(format!(
            "There is no service {word}. `pickbox service list` shows the names."
        )))
    })
}

/// The error for a folder that has services, but is too old to keep records of them.
fn lacks_records(session: &Session) -> Option<CliError> {
    let writers = &session.status().ok()?.writers;
    writers.iter().any(|it| it.is_service && it.service.is_none()).then(|| {
        CliError::Cluster(format!(
            "The services of {} take no orders until the upgrade is finished. Upgrade all hosts, then run `pickbox \
             finish-upgrade`.",
            session.folder_name()
        ))
    })
}
