//! The files of a hold or of a pinned cut, one page at a time.

use std::io::{self, BufRead};
use std::net::SocketAddr;

use pickbox_admin::path_text::{from_line, to_json};
use pickbox_base::exit::CliError;
use serde::Serialize;

use super::action::ToolLine;
use super::request::{Parameters, invalid};
use super::tool::ToolRun;

/// The most paths on a page.
const PAGE_PATHS: usize = 500;

/// A request for one page.
#[derive(Debug)]
pub struct HeldQuery {
    hold: String,
    /// Only the paths that contain this text in any case. It is in lower case.
    name: String,
    skip: usize,
}

/// Some of the paths, in the form that JSON has for paths.
#[derive(Debug, Serialize)]
pub(super) struct HeldPage {
    paths: Vec<String>,
    /// The number of paths on all pages.
    count: usize,
    page_size: usize,
}

impl HeldQuery {
    pub(super) fn parse(query: Parameters<'_>) -> Result<Self, CliError> {
        let hold: String = query.required("hold")?;
        if hold.starts_with('-') {
            return Err(invalid("hold"));
        }
        let name = query.optional::<String>("name")?.unwrap_or_default().to_lowercase();
        Ok(Self { hold, name, skip: query.optional("skip")?.unwrap_or_default() })
    }

    /// Runs `pickbox held --files`, which knows both the holds of all nodes and the pinned cuts.
    pub(super) fn fetch(&self, daemon: SocketAddr) -> Result<HeldPage, CliError> {
        let line = ToolLine { words: vec!["held".to_owned()], ..ToolLine::default() };
        let tool = ToolRun { daemon, line: &line, user: None };
        let (page, _) = tool.run(&["--files", &self.hold], |list| self.page_of(list))?.parsed()?;
        Ok(page)
    }

    fn page_of(&self, list: impl BufRead) -> io::Result<HeldPage> {
        let mut page = HeldPage { paths: Vec::new(), count: 0, page_size: PAGE_PATHS };
        for line in list.lines() {
            let path = to_json(&from_line(line?.as_bytes()).map_err(io::Error::other)?);
            if !path.to_lowercase().contains(&self.name) {
                continue;
            }
            if page.count >= self.skip && page.paths.len() < PAGE_PATHS {
                page.paths.push(path);
            }
            page.count += 1;
        }
        Ok(page)
    }
}
