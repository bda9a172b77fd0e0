//! The service that a command of `pickbox service` works on.

use pickbox_base::exit::CliError;
use pickbox_client::{LocatedService, Session, SharedFlags, find_service};
use pickbox_types::requests::Freshness;
use pickbox_types::services::ServiceRecord;

/// A service, and the node of its folder.
#[derive(Debug)]
pub(crate) struct FoundService {
    pub(super) session: Session,
    /// Its record when it was found.
    pub(super) record: ServiceRecord,
}

/// The service with this name, mount point or directory.
pub(super) fn find(shared: &SharedFlags, word: &str) -> Result<FoundService, CliError> {
    let LocatedService { session, record, .. } = find_service(shared, word, Freshness::Fresh)?;
    Ok(FoundService { session, record })
}
