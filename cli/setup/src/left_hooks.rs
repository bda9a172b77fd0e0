//! The hooks of a folder or mirror whose setup is undone.

use std::path::Path;

use pickbox_base::text::output::say;
use pickbox_hooks::readers::HookCopy;
use pickbox_hooks::registry::HookRegistry;
use pickbox_support::terminal::shell_word;
use serde::Serialize;

/// The hooks that stop running, and the copies that they leave.
#[derive(Debug, Default, Serialize)]
pub(super) struct LeftHooks {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stopped_hooks: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    frozen_copies: Vec<HookCopy>,
}

impl LeftHooks {
    pub(super) fn of(folder: &Path) -> Self {
        let mut hooks = HookRegistry::open().and_then(|it| it.stored()).unwrap_or_else(|error| {
            say(format_args!("Warning: the hooks and their copies are not listed. {error}"));
            Vec::new()
        });
        hooks.retain(|files| files.names_folder(folder));
        let frozen_copies = HookCopy::of(&hooks);
        Self { stopped_hooks: hooks.into_iter().map(|files| files.name).collect(), frozen_copies }
    }

    pub(super) fn text(&self) -> String {
        if self.stopped_hooks.is_empty() {
            return String::new();
        }
        let names: Vec<_> = self.stopped_hooks.iter().map(shell_word).collect();
        let mut text = format!(
            "These hooks do not run until the folder is set up again: {}.\n",
            names.join(", ")
        );
        text.extend(self.frozen_copies.iter().map(HookCopy::frozen_text));
        text
    }
}
