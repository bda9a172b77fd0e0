//! The error of one folder in a command that goes on with the others.

use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::say;
use pickbox_client::{Session, SharedFlags};

/// Prints the error under the name of its folder, and returns its exit code.
pub(crate) fn report(session: &Session, shared: &SharedFlags, error: &CliError) -> Exit {
    session.make_subject(shared);
    say(format_args!("pickbox: {}: {error}", session.folder_name()));
    error.exit()
}
