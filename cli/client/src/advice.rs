//! The commands that a session advises: they reach its node in the way that its user did.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::advice::{Adviser, Place, Route};
use pickbox_admin::client::Address;
use pickbox_admin::node::Freshness;
use pickbox_base::installed::mark::adviser_of;
use pickbox_base::text::subject;
use pickbox_support::terminal::shell_word;

use crate::ask::with_client;
use crate::folders::Folders;
use crate::{Access, Session, SharedFlags};

/// How long a message waits for the names of the cluster and its hosts.
const PATIENCE: Duration = Duration::from_secs(2);

impl Session {
    /// A command line that works on the same folder from any directory. `words` must be quoted for a shell.
    pub fn suggestion(&self, flags: &SharedFlags, words: &str) -> String {
        self.adviser_from(flags, None).command(&format!("pickbox {words}"), Place::Here)
    }

    /// A path of the command line as a word that means the same in any directory. One that cannot be read stays as it is.
    pub fn exact_word(&self, typed: &str) -> String {
        self.path(typed, Access::Read(Freshness::Local))
            .map_or_else(|_| shell_word(typed), |path| self.word(&path))
    }

    /// What completes the commands in messages about this folder, also those for other hosts.
    pub fn adviser(&self, flags: &SharedFlags) -> Adviser {
        self.adviser_from(flags, self.status().ok())
    }

    /// The same without asking the node.
    pub fn adviser_from(&self, flags: &SharedFlags, report: Option<&StatusReport>) -> Adviser {
        let (host, address) = (Folders::of_this_host(), &self.target().address);
        let folder = match self.folder_here() {
            None if flags.addr.is_none() => host.served_at(address),
            folder => folder.map(Path::to_owned),
        };
        let route = match (&flags.addr, address) {
            (Some(_), Address::Unix(socket)) => {
                Route::Address(Address::Unix(absolute(socket)).to_string())
            }
            (Some(typed), _) => Route::Address(typed.clone()),
            (None, _) if flags.folder.is_none() && host.has_only(address) => Route::Direct,
            (None, _) if folder.is_some() => Route::Folder,
            (None, _) => Route::Address(address.to_string()),
        };
        let known = report
            .map(Adviser::of)
            .or_else(|| folder.as_deref().map(adviser_of))
            .unwrap_or_default();
        Adviser {
            route,
            token_file: flags.token_file.as_deref().map(absolute),
            is_remote: !self.is_local(),
            folder: folder.or(known.folder),
            ..known
        }
    }

    /// Makes this folder the [`subject`] of the messages that follow.
    pub fn make_subject(&self, flags: &SharedFlags) {
        let (session, flags) = (self.clone(), flags.clone());
        subject::set(move || {
            let report = with_client(session.target(), |client| client.status(PATIENCE));
            session.adviser_from(&flags, report.ok().as_ref())
        });
    }
}

impl SharedFlags {
    /// Makes the folder that these flags name the [`subject`], for messages that come before a session.
    pub fn make_subject(&self) {
        if self.chooses_node() {
            let flags = self.clone();
            subject::set(move || {
                Session::find(&flags, &[]).map_or_default(|it| it.adviser_from(&flags, None))
            });
        }
    }
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
