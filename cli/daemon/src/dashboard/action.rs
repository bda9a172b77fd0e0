//! The actions of the page as command lines. The line that is shown and the one that runs have the same source.

use pickbox_base::exit::CliError;
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;
use pickbox_types::snapshots::SnapshotName;

use super::request::{Parameters, invalid};

/// An action that a visitor asks for.
#[derive(Debug)]
pub struct ActionOrder {
    /// The cluster that the page shows. A tunnel may lead to another host by now.
    pub(super) cluster: String,
    /// The fingerprint of the preview that the visitor confirmed; `None` asks for a preview.
    pub(super) confirmed: Option<String>,
    pub(super) line: ToolLine,
    pub(super) preview: PreviewSource,
}

/// Where the preview of an action comes from.
#[derive(Debug)]
pub(super) enum PreviewSource {
    /// The same command with `--dry-run`.
    DryRun,
    /// The hold with this id.
    Hold(String),
    /// The arguments say everything.
    Arguments,
}

/// A command line of `pickbox`, without the choice of the folder.
#[derive(Debug, Default)]
pub(super) struct ToolLine {
    /// The command and its flags.
    pub(super) words: Vec<String>,
    pub(super) path: Option<RelPath>,
    /// The paths of `--exclude`.
    pub(super) excluded: Vec<RelPath>,
    /// An operand that is no path.
    pub(super) operand: Option<String>,
}

impl ActionOrder {
    pub(super) fn parse(
        query: Parameters<'_>,
        confirmed: Option<String>,
    ) -> Result<Self, CliError> {
        let action: String = query.required("action")?;
        let mut line = ToolLine { words: vec![action.clone()], ..ToolLine::default() };
        let moment = |name| query.required::<u64>(name).map(|index| format!("@{index}"));
        let preview = match action.as_str() {
            "restore" => {
                line.path = Some(query.path("path")?);
                line.words.extend(["--at".to_owned(), moment("index")?]);
                line.copy_switch(query, "exact")?;
                PreviewSource::DryRun
            }
            "undo" => {
                line.path = Some(query.path("path")?).filter(|path| !path.is_root());
                line.copy_option(query, "node")?;
                line.words.extend(["--since".to_owned(), moment("since")?]);
                line.words.extend(["--until".to_owned(), moment("until")?]);
                let names = (0..).map(|number| format!("exclude{number}"));
                let given = names.take_while(|name| query.0.parameter(name).is_some());
                line.excluded = given.map(|name| query.path(&name)).collect::<Result<_, _>>()?;
                PreviewSource::DryRun
            }
            "resolve" => {
                line.path = Some(query.path("path")?);
                line.copy_option(query, "take")?;
                line.copy_option(query, "seen")?;
                PreviewSource::Arguments
            }
            "approve" | "reject" => {
                let id: String = query.required("hold")?;
                line.operand = Some(id.clone());
                PreviewSource::Hold(id)
            }
            "pause" | "resume" => {
                line.copy_switch(query, "all")?;
                line.operand = query.optional("why")?;
                PreviewSource::Arguments
            }
            "service" => {
                line.words.push("move".to_owned());
                line.path = Some(query.path("path")?);
                line.operand = Some(query.required("node")?);
                PreviewSource::Arguments
            }
            "snapshot" => {
                let name: String = query.optional("name")?.unwrap_or_default();
                name.parse::<SnapshotName>().map_err(|why| CliError::Usage(why.to_owned()))?;
                line.words.push("create".to_owned());
                line.operand = Some(name);
                PreviewSource::Arguments
            }
            _ => return Err(invalid("action")),
        };
        Ok(Self { cluster: query.required("cluster")?, confirmed, line, preview })
    }
}

impl ToolLine {
    fn copy_switch(&mut self, query: Parameters<'_>, name: &str) -> Result<(), CliError> {
        self.words.extend((query.optional(name)? == Some(true)).then(|| format!("--{name}")));
        Ok(())
    }

    fn copy_option(&mut self, query: Parameters<'_>, name: &str) -> Result<(), CliError> {
        match query.optional::<String>(name)? {
            Some(value) if value.starts_with('-') => return Err(invalid(name)),
            Some(value) => self.words.extend([format!("--{name}"), value]),
            None => {}
        }
        Ok(())
    }

    /// The arguments with further flags. The path starts with `top`.
    pub(super) fn arguments(&self, flags: &[&str], top: &str) -> Vec<String> {
        let mut all = self.words.clone();
        all.extend(flags.iter().map(ToString::to_string));
        for path in &self.excluded {
            all.extend(["--exclude".to_owned(), format!("{top}/{path}")]);
        }
        if let Some(path) = &self.path {
            let text = if path.is_root() { top.to_owned() } else { format!("{top}/{path}") };
            // An @ could be taken for the start of an index.
            all.push(text.replace('@', "\\x40"));
        }
        if let Some(operand) = &self.operand {
            // It must not be taken for a flag, and `pause` refuses a reason that looks like a command.
            let is_unclear =
                operand.starts_with('-') || self.words.iter().any(|word| word == "pause");
            all.extend(is_unclear.then(|| "--".to_owned()));
            all.push(operand.clone());
        }
        all
    }

    /// The command as a person types it on this host, in any directory.
    pub(super) fn for_shell(&self, folder: &str) -> String {
        let flags: &[&str] = if self.path.is_some() { &[] } else { &["--folder", folder] };
        let arguments = self.arguments(flags, &folder.replace('\\', "\\\\"));
        format!("pickbox {}", arguments.iter().map(shell_word).collect::<Vec<_>>().join(" "))
    }
}

#[cfg(test)]
mod tests {
    use pickbox_admin::http::Get;

    use super::*;

    #[test]
    fn no_parameter_becomes_a_flag() {
        for (query, wanted) in [
            ("restore&index=7&path=--exact@1", Some("restore --at @7 ./--exact\\x401")),
            ("pause&all=true&why=--addr=x", Some("pause --all -- --addr=x")),
            ("undo&since=1&until=2&node=--addr=x", None),
            (
                "undo&since=1&until=2&exclude0=-a&exclude1=b/c",
                Some("undo --since @1 --until @2 --exclude ./-a --exclude ./b/c"),
            ),
            ("member", None),
        ] {
            let get = Get { query: format!("cluster=c&action={query}"), ..Get::default() };
            let order = ActionOrder::parse(Parameters(&get), None).ok();
            assert_eq!(order.map(|it| it.line.arguments(&[], ".").join(" ")).as_deref(), wanted);
        }
    }
}
