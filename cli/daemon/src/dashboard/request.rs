//! Parses the requests below `/api/folders/`, and names the rights that each needs.

use std::str::FromStr;

use pickbox_admin::http::head::Method;
use pickbox_admin::http::{Get, WORKER_PATH};
use pickbox_admin::{Code, dashboard, path_text};
use pickbox_base::exit::CliError;
use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::past::{Depth, TreeQuery};

use super::action::ActionOrder;
use super::contents::SizedContent;
use super::daemons::Rights;
use super::held::HeldQuery;

/// A request about one folder.
#[derive(Debug)]
pub enum FolderRequest {
    /// Its status, and the visitor's rights.
    Status,
    /// The number and size of its files.
    Totals,
    /// Its services, with their takeovers.
    Services,
    /// A line of the admin protocol that only reads.
    Query(String),
    /// The entries of a tree whose names contain a text.
    Search(TreeQuery, String),
    /// The differences of two contents. A missing one counts as empty.
    Diff([Option<SizedContent>; 2]),
    /// A content as a file to save.
    Download(SizedContent),
    /// The paths at or below this one that differ between two indices.
    Compare(RelPath, [u64; 2]),
    /// A page of the files of a hold.
    Held(HeldQuery),
    /// An action, or its preview.
    Act(ActionOrder),
}

impl FolderRequest {
    /// Parses the path and the query of a request.
    ///
    /// # Errors
    /// If the route is unknown for this method, or a parameter is missing or invalid.
    pub fn parse(get: &Get, method: Method) -> Result<Self, CliError> {
        let query = Parameters(get);
        let route = get.path.strip_prefix(WORKER_PATH).unwrap_or_default();
        Ok(match (route, method == Method::Post) {
            ("/status", false) => Self::Status,
            ("/totals", false) => Self::Totals,
            ("/services", false) => Self::Services,
            ("/query", false) => {
                // The node's own state can be read without a majority.
                let line = format!("LOCAL {}", query.required::<String>("request")?.trim());
                let line = Some(line).filter(|line| dashboard::is_query(line));
                Self::Query(line.ok_or_else(|| invalid("request"))?)
            }
            ("/search", false) => {
                let (path, index) = (query.path("path")?, Index::new(query.required("index")?));
                let after = Some(query.path("after")?).filter(|after| !after.is_root());
                Self::Search(
                    TreeQuery { path, index, depth: Depth::All, after },
                    query.required("name")?,
                )
            }
            ("/diff", false) => Self::Diff([query.optional("old")?, query.optional("new")?]),
            ("/download", false) => Self::Download(query.required("content")?),
            ("/compare", false) => Self::Compare(
                query.path("path")?,
                [query.required("since")?, query.required("until")?],
            ),
            ("/held", false) => Self::Held(HeldQuery::parse(query)?),
            ("/preview", true) => Self::Act(ActionOrder::parse(query, None)?),
            ("/act", true) => Self::Act(ActionOrder::parse(query, Some(query.required("plan")?))?),
            _ => {
                let text =
                    "There is no such route. Actions need POST, and all else GET.".to_owned();
                return Err(CliError::Refused { code: Code::NotFound, text });
            }
        })
    }

    /// The least rights that allow it.
    #[must_use]
    pub fn needs(&self) -> Rights {
        match self {
            Self::Status => Rights::None,
            Self::Totals
            | Self::Services
            | Self::Query(_)
            | Self::Search(..)
            | Self::Diff(_)
            | Self::Download(_)
            | Self::Compare(..)
            | Self::Held(_) => Rights::Read,
            Self::Act(_) => Rights::Full,
        }
    }
}

/// The query of a request.
#[derive(Clone, Copy)]
pub(super) struct Parameters<'a>(pub(super) &'a Get);

impl Parameters<'_> {
    /// A value that may be missing or empty. Control characters are never valid.
    pub(super) fn optional<T: FromStr>(self, name: &str) -> Result<Option<T>, CliError> {
        let parse = |bytes: Vec<u8>| {
            let text = String::from_utf8(bytes).ok().filter(|it| !it.contains(char::is_control));
            text.and_then(|text| text.parse().ok()).ok_or_else(|| invalid(name))
        };
        self.0.parameter(name).filter(|bytes| !bytes.is_empty()).map(parse).transpose()
    }

    pub(super) fn required<T: FromStr>(self, name: &str) -> Result<T, CliError> {
        self.optional(name)?.ok_or_else(|| invalid(name))
    }

    /// A path with the escapes of the protocol. Without one it is the top of the folder.
    pub(super) fn path(self, name: &str) -> Result<RelPath, CliError> {
        path_text::from_line(&self.0.parameter(name).unwrap_or_default()).map_err(|_| invalid(name))
    }
}

pub(super) fn invalid(name: &str) -> CliError {
    CliError::Usage(format!("The parameter '{name}' is missing or invalid."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_get_request_changes_nothing() {
        for (route, query, is_accepted) in [
            ("query", "request=SNAPSHOT LIST", true),
            ("query", "request=TREE . 7 entries", true),
            ("query", "request=SNAPSHOT CREATE a", false),
            ("query", "request=DELETE a", false),
            ("query", "request=LOG a%0ADELETE a", false),
            ("query", "request=OPEN a r", false),
            ("compare", "path=../a&since=1&until=2", false),
            ("held", "hold=web1-1&skip=500&name=a", true),
            ("held", "hold=--addr", false),
            ("held", "hold=web1-1&skip=-1", false),
            ("act", "action=pause&cluster=c&plan=0", false),
        ] {
            let (path, query) = (format!("{WORKER_PATH}/{route}"), query.to_owned());
            let get = Get { path, query, ..Get::default() };
            assert_eq!(FolderRequest::parse(&get, Method::Get).is_ok(), is_accepted, "{get:?}");
        }
    }
}
