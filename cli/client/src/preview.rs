//! What a host can learn of a cluster with a token alone, which is not used up by that.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use pickbox_admin::mirror::{Client, ClusterOwners};
use pickbox_base::exit::AnyError;
use pickbox_raft::guest::{DialError, GuestStream, dial_for_preview};
use pickbox_raft::token::{Token, TokenKind};
use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::ContentCheck;
use pickbox_types::ignored::is_own;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::Depth;
use pickbox_types::record::Body;
use serde::Serialize;

/// How long the node may be silent.
const PATIENCE: Duration = Duration::from_secs(30);

/// A connection to the node that a token names.
#[derive(Debug)]
pub struct Preview {
    client: Client<GuestStream>,
    index: Index,
    /// How that node treats owners.
    pub owners: ClusterOwners,
}

/// How a path of this host relates to the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Difference {
    /// The cluster has something else at the path.
    Differs,
    /// The cluster has nothing there. What is in such a directory is not listed.
    OnlyHere,
}

/// The paths that differ, in order.
pub type Differences = BTreeMap<RelPath, Difference>;

impl Preview {
    /// # Errors
    /// A part of a sentence that says why there is none.
    pub fn open(token: &Token) -> Result<Self, String> {
        if token.kind() == TokenKind::Witness {
            return Err("the token is for a witness, which cannot see the folder; pass it to `pickbox setup \
                        --witness`, or create a token without --witness"
                .to_owned());
        }
        // The cluster lists each use of a member's token by itself, and the last one goes last.
        let uses = if token.kind() == TokenKind::Member {
            token.single_uses()
        } else {
            vec![token.clone()]
        };
        let mut why = String::new();
        for token in uses.iter().rev() {
            match dial_for_preview(token) {
                Ok(stream) => return Self::begin(stream).map_err(|error| error.to_string()),
                Err(DialError::Refused(_)) => {
                    "the token has expired or is used up".clone_into(&mut why);
                }
                Err(error) => return Err(format!("cannot reach {}: {error}", token.address)),
            }
        }
        Err(why)
    }

    fn begin(stream: GuestStream) -> Result<Self, AnyError> {
        stream.set_timeout(PATIENCE)?;
        let mut client = Client::new(stream);
        let (index, owners) = client.preview()?;
        Ok(Self { client, index, owners })
    }

    /// Compares a directory of this host with the one that the token admits to.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn compare(mut self, directory: &Path) -> Result<Differences, String> {
        let listed = self.client.list_all(&RelPath::root(), self.index, Depth::All);
        let listed = listed.map_err(|error| error.to_string())?.into_iter();
        let tree = listed.map(|entry| (entry.path, entry.body)).collect();
        differences(directory, &tree)
            .map_err(|error| format!("cannot read all of {}: {error}", directory.display()))
    }
}

fn differences(top: &Path, tree: &BTreeMap<RelPath, Body>) -> io::Result<Differences> {
    let (mut found, mut waiting) = (Differences::new(), vec![(top.to_owned(), RelPath::root())]);
    while let Some((place, directory)) = waiting.pop() {
        for entry in fs::read_dir(place)? {
            let entry = entry?;
            let Ok(name) = Name::new(entry.file_name().as_bytes()) else { continue };
            let (path, kind) = (directory.join(&name), entry.file_type()?);
            if is_own(&path) || !(kind.is_dir() || kind.is_file() || kind.is_symlink()) {
                continue;
            }
            match tree.get(&path) {
                None => drop(found.insert(path, Difference::OnlyHere)),
                Some(Body::Directory) if kind.is_dir() => waiting.push((entry.path(), path)),
                Some(body) if is_same(&entry, body)? => {}
                Some(_) => drop(found.insert(path, Difference::Differs)),
            }
        }
    }
    Ok(found)
}

fn is_same(entry: &fs::DirEntry, body: &Body) -> io::Result<bool> {
    let found = entry.metadata()?;
    Ok(match body {
        Body::File { content, size } => {
            found.is_file() && found.len() == *size && has_content(&entry.path(), *content)?
        }
        Body::Symlink { target } => {
            found.is_symlink() && fs::read_link(entry.path())?.as_os_str().as_bytes() == target
        }
        Body::Directory => false,
    })
}

fn has_content(path: &Path, content: ContentId) -> io::Result<bool> {
    let mut file = fs::File::open(path)?;
    let mut check = ContentCheck::new(content);
    let mut buffer = vec![0; 1 << 16];
    loop {
        let length = file.read(&mut buffer)?;
        match buffer.get(..length) {
            None | Some([]) => return Ok(check.finish().is_ok()),
            Some(piece) => check.update(piece),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_this_host_has_in_another_way_is_listed() {
        let top = tempfile::tempdir().unwrap();
        for directory in ["both", "mine/deep", "kind", "lost+found"] {
            fs::create_dir_all(top.path().join(directory)).unwrap();
        }
        for (path, text) in [("both/same", "1"), ("both/other", "2"), ("both/new", "")] {
            fs::write(top.path().join(path), text).unwrap();
        }
        std::os::unix::fs::symlink("both", top.path().join("link")).unwrap();
        let file = Body::File { content: ContentId::of(b"1"), size: 1 };
        let files = ["both/same", "both/other", "kind", "theirs"].map(|path| (path, file.clone()));
        let others =
            [("both", Body::Directory), ("link", Body::Symlink { target: b"both".into() })];
        let all = files.into_iter().chain(others);
        let tree = all.map(|(path, body)| (RelPath::new(path).unwrap(), body)).collect();
        let found = differences(top.path(), &tree).unwrap();
        let found: Vec<_> = found.iter().map(|(path, how)| format!("{path} {how:?}")).collect();
        assert_eq!(
            found,
            ["both/new OnlyHere", "both/other Differs", "kind Differs", "mine OnlyHere"]
        );
    }
}
