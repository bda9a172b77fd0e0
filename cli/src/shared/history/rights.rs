//! Owners, access lists and extended attributes as text.

use pickbox_restore::rights::list_text;
use pickbox_types::owner::{Account, Owner};
use pickbox_types::record::Attributes;
use serde::Serialize;

/// The attributes that `STAT` does not report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct RightsReport {
    /// `user:group`; null if no node has recorded an owner.
    pub(super) owner: Option<String>,
    /// The entries of the access list, separated by commas, as setfacl(1) takes them.
    pub(super) acl: Option<String>,
    /// The same for the default list of a directory.
    pub(super) default_acl: Option<String>,
    /// The extended attributes as `name=value`. Bytes that are not printable ASCII are escaped.
    pub(super) xattrs: Vec<String>,
}

impl RightsReport {
    pub(super) fn of(attributes: &Attributes) -> Self {
        let lists = attributes.xattrs.lists();
        let xattrs = attributes.xattrs.of_users();
        Self {
            owner: attributes.owner.as_ref().map(owner_text),
            acl: lists.access.map(|list| list_text(attributes.mode, &list)),
            default_acl: lists.default.map(|list| list_text(0, &list)),
            xattrs: xattrs
                .map(|it| {
                    format!("user.{}={}", it.name().escape_ascii(), it.value().escape_ascii())
                })
                .collect(),
        }
    }
}

/// `user:group` as chown(1) takes it: by name, or by number if there was no name.
fn owner_text(owner: &Owner) -> String {
    let text = |account: &Account| match account.name() {
        "" => account.id().to_string(),
        name => name.to_owned(),
    };
    format!("{}:{}", text(&owner.user), text(&owner.group))
}
