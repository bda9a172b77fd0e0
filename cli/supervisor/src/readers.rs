//! Keeps the cluster's record of `--no-readers` true for this host.

use std::time::Duration;

use pickbox_store::services::{ServiceAction, ServiceRecord};

use crate::machine::Time;

/// The time before a report is repeated.
const AGAIN: Duration = Duration::from_secs(2);

/// Whether the admin has declared that nothing reads the directory on this host while it stands by.
#[derive(Debug)]
pub(crate) struct ReaderDeclaration {
    has_no_readers: bool,
    quiet_until: Time,
}

impl ReaderDeclaration {
    pub(crate) fn new(has_no_readers: bool) -> Self {
        Self { has_no_readers, quiet_until: Time::ZERO }
    }

    /// The report that is due, by a record that was just read.
    pub(crate) fn correction(
        &mut self,
        record: &ServiceRecord,
        node: &str,
        now: Time,
    ) -> Option<ServiceAction> {
        let is_wrong = record.hosts.contains_key(node)
            && record.without_readers.contains(node) != self.has_no_readers;
        if !is_wrong || now < self.quiet_until {
            return None;
        }
        self.quiet_until = now + AGAIN;
        Some(ServiceAction::NoReaders(self.has_no_readers))
    }
}
