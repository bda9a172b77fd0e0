//! The name of a folder that is the same on all hosts.

use std::fmt;

/// How many digits of a cluster's id name its folder, at least.
const DIGITS: usize = 8;

/// `CLUSTER` or `NODE@CLUSTER` as the value of `--folder`, where `CLUSTER` is the start of the cluster's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FolderId<'a> {
    /// The member or mirror that must have the folder.
    pub node: Option<&'a str>,
    cluster: &'a str,
}

impl<'a> FolderId<'a> {
    /// The short form for a cluster, if that is an id.
    #[must_use]
    pub fn new(node: Option<&'a str>, cluster_id: &'a str) -> Option<Self> {
        Some(Self { node, ..Self::parse(cluster_id.get(..DIGITS)?)? })
    }

    /// Reads a value of `--folder`, if it has this form.
    #[must_use]
    pub fn parse(word: &'a str) -> Option<Self> {
        let (node, cluster) =
            word.rsplit_once('@').map_or((None, word), |(node, id)| (Some(node), id));
        let is_id = cluster.len() >= DIGITS && cluster.bytes().all(|byte| byte.is_ascii_hexdigit());
        (is_id && !word.contains('/')).then_some(Self { node, cluster })
    }

    /// Whether it names the folder of this cluster.
    #[must_use]
    pub fn is_of(&self, cluster_id: &str) -> bool {
        cluster_id.starts_with(self.cluster)
    }
}

impl fmt::Display for FolderId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node.iter().try_for_each(|node| write!(f, "{node}@"))?;
        f.write_str(self.cluster)
    }
}
