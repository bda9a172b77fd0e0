//! The path that `pickbox hook add` and `pickbox run` follow.

use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_client::{Access, Session, SharedFlags, mention_service};
use pickbox_hooks::Route;
use pickbox_types::name::RelPath;

/// Reads the word, and warns if it leads to nothing. Missing rights are reported here, and not as an endless wait.
pub(crate) fn followed_path(
    shared: &SharedFlags,
    session: &Session,
    word: &str,
    access: Access,
) -> Result<RelPath, CliError> {
    let (path, folder) = (session.path_with_links(word, access)?, session.folder());
    let mut node = session.client()?;
    let route = node.ask(|client| Route::present(client, &path, folder.as_deref()))?;
    let warning = match route.target() {
        None => {
            "leads out of the folder through a symlink, so only a change of that link starts a run"
        }
        Some(target) if node.kind_at(target, Freshness::Local)?.1.is_none() => "does not exist yet",
        Some(_) => return Ok(path),
    };
    say(format_args!("pickbox: warning: {} {warning}", session.name(&path)));
    mention_service(shared, session, word, &path);
    Ok(path)
}
