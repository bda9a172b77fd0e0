//! What the commands of `pickbox service` say of hosts whose `--settings` differ.

use pickbox_admin::problems::{difference_words, trees_words};
use pickbox_support::terminal::{escaped, shell_word};
use pickbox_types::services::SettingsDifference;

use super::lookup::FoundService;

/// Where a host differs. The daemon tells the files only to clients with full rights.
pub(super) fn files_words(difference: &SettingsDifference<'_>) -> String {
    let mut text = format!("{} differs {}", difference.node, trees_words(difference));
    let files: Vec<_> = difference.files.iter().map(shell_word).collect();
    if !files.is_empty() {
        text = format!("{text}, such as in {}", files.join(", "));
    }
    escaped(&text).into_owned()
}

impl FoundService {
    /// A warning, if the settings of a host are known to differ.
    pub(super) fn settings_warning(&self, node: &str) -> Option<String> {
        let reports = self.details().ok()?.settings;
        let difference = reports.difference_on(node)?;
        let words = difference_words(&self.record.directory.to_string(), &difference);
        Some(format!("{}. {}.", escaped(&words), files_words(&difference)))
    }
}
