//! `pickbox hook copies`.

use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show_json, show_text};
use pickbox_client::{Session, SharedFlags};
use pickbox_hooks::readers::HookCopy;
use pickbox_hooks::registry::HookRegistry;

use super::manage::folder_of;

pub(super) fn copies(shared: &SharedFlags) -> Result<Exit, CliError> {
    let mut hooks = HookRegistry::open()?.stored()?;
    if shared.chooses_node() {
        let folder = folder_of(&Session::choose(shared, &[])?)?;
        hooks.retain(|files| files.names_folder(&folder));
    }
    let copies = HookCopy::of(&hooks);
    if shared.json {
        show_json(&copies)?;
    } else if copies.is_empty() {
        say("No hook has made a copy with --copy-to.");
    } else {
        show_text(&copies.iter().map(HookCopy::text).collect::<String>())?;
    }
    Ok(Exit::Ok)
}
