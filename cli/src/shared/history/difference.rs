//! How two states of one file differ.

use pickbox_types::name::RelPath;
use pickbox_types::past::PastEntry;
use pickbox_types::record::Body;

use super::rights::RightsReport;

/// An entry and its path.
pub(crate) type EntryAt<'a> = (&'a RelPath, &'a PastEntry);

/// Whether the file itself was moved, and not only a directory above it.
pub(crate) fn is_renamed(then: EntryAt<'_>, now: EntryAt<'_>) -> bool {
    then.0 != now.0
        && (then.1.parent != now.1.parent
            || then.0.names().next_back() != now.0.names().next_back())
}

/// The differences of two entries in words, such as `mode 0600 -> 0666`.
pub(crate) fn in_words(before: &PastEntry, after: &PastEntry) -> Vec<String> {
    let mut all = Vec::new();
    match (&before.body, &after.body) {
        (old, new) if old == new => {}
        (Body::File { size: old, .. }, Body::File { size: new, .. }) => {
            all.push(format!("content ({old} -> {new} bytes)"));
        }
        (Body::Symlink { target: old }, Body::Symlink { target: new }) => {
            all.push(format!("target {} -> {}", old.escape_ascii(), new.escape_ascii()));
        }
        (old, new) => all.push(format!("kind {} -> {}", old.kind(), new.kind())),
    }
    let facts = |entry: &PastEntry| {
        let RightsReport { owner, acl, default_acl, xattrs } = RightsReport::of(&entry.attributes);
        let xattrs = Some(xattrs.join(",")).filter(|text| !text.is_empty());
        [Some(format!("{:04o}", entry.attributes.mode)), owner, acl, default_acl, xattrs]
    };
    let labels = ["mode", "owner", "ACL", "default ACL", "attributes"];
    for ((label, old), new) in labels.into_iter().zip(facts(before)).zip(facts(after)) {
        if old != new {
            let [old, new] = [old, new].map(|text| text.unwrap_or_else(|| "none".to_owned()));
            all.push(format!("{label} {old} -> {new}"));
        }
    }
    if let (true, Some(old), Some(new)) =
        (all.is_empty(), &before.attributes.owner, &after.attributes.owner)
        && old != new
    {
        all.push(format!("owner {old} -> {new}"));
    }
    all
}
