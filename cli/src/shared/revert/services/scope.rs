//! What `pickbox service restore` adds to a restore: it stops the service by itself, and can leave directories out.

use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;

/// One `--data` of a service.
pub(crate) struct DataDirectory {
    /// Its mount point, as a word for the shell.
    pub(crate) word: String,
    /// Its path in the folder.
    pub(crate) path: RelPath,
}

/// The service of such a restore.
pub(crate) struct ServiceScope {
    /// A word for the shell that means it.
    pub(crate) name: String,
    /// The directories that return to the moment. There are none if its own directory has the data.
    pub(crate) restored: Vec<DataDirectory>,
    /// Those that stay as they are.
    pub(crate) except: Vec<DataDirectory>,
}

impl ServiceScope {
    /// The command for a moment, without its program.
    pub(crate) fn command(&self, moment: &str) -> String {
        let mut words = vec![format!("service restore {} --at {}", self.name, shell_word(moment))];
        words.extend(self.except.iter().map(|it| format!("--except {}", it.word)));
        words.join(" ")
    }
}
