//! The names that a host or a mirror can have in a cluster.

/// The most bytes in such a name.
pub const NAME_BYTES_MAX: usize = 64;

/// Whether the name has a valid length, and only ASCII letters, digits, dots, underscores and hyphens.
#[must_use]
pub fn is_host_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}
