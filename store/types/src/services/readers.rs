//! Whether a host may write the files of a service in place.
//!
//! That saves a copy of each changed file at each cut. But no call shows that a socket still holds pages of a file, as after
//! `sendfile`. So it takes the admin's word that nothing reads the files there.

use super::ServiceRecord;

/// What is known of the readers of a service's files on a host that is not its writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// A program there may read them.
    Possible,
    /// The admin has declared that there are none.
    DeclaredNone,
}

impl Readers {
    /// The readers on the host `node`.
    #[must_use]
    pub fn on(node: &str, service: &ServiceRecord) -> Self {
        let has_declared = |host: &String| service.without_readers.contains(host);
        if service.without_readers.contains(node) {
            Self::DeclaredNone
        } else if service.hosts.is_empty() || !service.hosts.keys().all(has_declared) {
            // This includes a host that has the service and has not declared it.
            Self::Possible
        } else {
            Self::DeclaredNone
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(hosts: &[&str], without_readers: &[&str]) -> ServiceRecord {
        ServiceRecord {
            hosts: hosts.iter().map(|host| ((*host).to_owned(), None)).collect(),
            without_readers: without_readers.iter().map(|host| (*host).to_owned()).collect(),
            ..ServiceRecord::default()
        }
    }

    #[test]
    fn a_host_without_the_service_follows_only_a_declaration_of_all_its_hosts() {
        let declared = service(&["a", "b"], &["a", "b"]);
        assert_eq!(Readers::on("c", &declared), Readers::DeclaredNone);
        assert_eq!(Readers::on("b", &declared), Readers::DeclaredNone);

        let mixed = service(&["a", "b"], &["a"]);
        assert_eq!(Readers::on("a", &mixed), Readers::DeclaredNone);
        assert_eq!(Readers::on("b", &mixed), Readers::Possible);
        assert_eq!(Readers::on("c", &mixed), Readers::Possible);
        assert_eq!(Readers::on("c", &service(&[], &[])), Readers::Possible);
    }
}
