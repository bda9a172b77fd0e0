//! Keeps the cluster's record of `--no-readers` true for this host.

use std::time::Duration;

use pickbox_types::services::{ServiceAction, ServiceOrder, ServiceRecord};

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
    ///
    /// It does not wait until this host is among the service's hosts. A host that joins them without its declaration makes
    /// every host without the service copy whole files at each cut, until the declaration follows.
    pub(crate) fn correction(
        &mut self,
        record: &ServiceRecord,
        node: &str,
        now: Time,
    ) -> Option<ServiceAction> {
        let is_wrong = record.order != ServiceOrder::Removed
            && record.without_readers.contains(node) != self.has_no_readers;
        if !is_wrong || now < self.quiet_until {
            return None;
        }
        self.quiet_until = now + AGAIN;
        Some(ServiceAction::NoReaders(self.has_no_readers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_declares_before_it_is_among_the_hosts_but_not_for_a_removed_service() {
        let report = |record| ReaderDeclaration::new(true).correction(record, "b", Time::ZERO);
        let running = ServiceRecord::default();
        let removed = ServiceRecord { order: ServiceOrder::Removed, ..ServiceRecord::default() };
        let declared =
            ServiceRecord { without_readers: ["b".to_owned()].into(), ..ServiceRecord::default() };
        assert_eq!(report(&running), Some(ServiceAction::NoReaders(true)));
        assert_eq!(report(&removed), None);
        assert_eq!(report(&declared), None);
    }
}
