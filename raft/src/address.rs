//! The address of a node, `HOST:PORT`: which texts are one, and what they mean without a name server.

use std::net::SocketAddr;

use pickbox_raft_core::limits;

/// Longest host name, and longest part between its dots (RFC 1035, section 2.3.4).
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Parses `IP:PORT` or `localhost:PORT`. Any other name gives `None`, so nothing that is decided by
/// this function depends on a name server.
#[must_use]
pub fn literal(address: &str) -> Option<SocketAddr> {
    match address.strip_prefix("localhost:") {
        Some(port) => Some(SocketAddr::from(([127, 0, 0, 1], port.parse().ok()?))),
        None => address.parse().ok(),
    }
}

/// The host name and port of an address that has to be looked up.
#[must_use]
pub fn named(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse().ok().filter(|number| *number != 0 && !port.starts_with('+'))?;
    (is_host_name(host) && literal(address).is_none()).then_some((host, port))
}

/// Whether the list of members can hold this address, and other nodes can dial it.
#[must_use]
pub fn is_valid(address: &str) -> bool {
    address.len() <= limits::NAME_BYTES_MAX
        && literal(address).map_or_else(|| named(address).is_some(), |at| !at.ip().is_unspecified())
}

/// Whether this is a host name. Underscores are allowed, because the names of containers have them.
/// The last part is not a number: `10.0.1` is a mistyped IP address.
#[must_use]
pub fn is_host_name(text: &str) -> bool {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && !label.starts_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_number = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    name.len() <= NAME_BYTES_MAX
        && name.split('.').all(is_label)
        && !name.rsplit('.').next().is_some_and(is_number)
}

/// The same address with a zero before its port: another text, at which the same node answers.
pub(crate) fn respelled(address: &str) -> Option<String> {
    address.rsplit_once(':').map(|(host, port)| format!("{host}:0{port}"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_and_ip_addresses_are_valid_and_typing_errors_are_not() {
        for good in ["web1:1", "a.example.:8001", "my_db-1:2", "10.0.0.1:1", "[::1]:1", "1a:1"] {
            assert!(is_valid(good), "{good}");
        }
        let long = format!("{}:1", "a".repeat(LABEL_BYTES_MAX + 1));
        let names = ["web1", "web1:0", "web1:+1", ":1", "a..b:1", "-a:1", "a b:1", "a\n:1", &long];
        for bad in names.into_iter().chain(["10.0.1:1", "300.0.0.1:1", "0.0.0.0:1", "fd00::1:1"]) {
            assert!(!is_valid(bad), "{bad}");
        }
    }

    proptest! {
        /// Admission without a token goes by `literal`.
        #[test]
        fn no_address_is_both_a_name_and_literal(text in "(localhost|[a-c0-9.]{1,9}|127\\.0\\.0\\.1):[0-9]{1,3}") {
            prop_assert!(literal(&text).is_none() || named(&text).is_none());
            let other = respelled(&text).unwrap();
            prop_assert_eq!((literal(&other), named(&other)), (literal(&text), named(&text)));
        }
    }
}
