//! What `--merge` or `--discard-local` does to the files that a joining host has already.

use std::fmt::Write;
use std::path::Path;

use pickbox_base::text::output::{harmless, say};
use pickbox_client::preview::{Difference, Preview};
use pickbox_types::name::RelPath;
use serde::Serialize;

use crate::SetupArguments;
use crate::host::Host;

/// One path of this host that the cluster lacks, or has in another version.
#[derive(Debug, Serialize)]
struct ExistingFile {
    path: String,
    difference: Difference,
    /// Whose version is at the path afterwards: `cluster` or `host`.
    wins: &'static str,
}

/// All such paths; `None` if nothing was compared.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(super) struct ExistingFiles {
    all: Option<Vec<ExistingFile>>,
    #[serde(skip)]
    is_merged: bool,
}

impl ExistingFiles {
    /// Compares the directory with the cluster, if the command line decides about its files.
    pub(super) fn compare(
        host: &Host<'_>,
        arguments: &SetupArguments,
        directory: &Path,
        preview: Option<Result<Preview, String>>,
    ) -> Self {
        let is_merged = arguments.merge;
        let has_files = !host.names(&directory.to_string_lossy()).is_empty();
        let Some(preview) = preview.filter(|_| has_files && (is_merged || arguments.discard_local))
        else {
            return Self::default();
        };
        let found = match preview.and_then(|it| it.compare(&host.at(directory))) {
            Ok(found) => found,
            Err(why) => {
                if arguments.dry_run {
                    say(format_args!(
                        "Warning: the files were not compared with the cluster's: {why}."
                    ));
                }
                return Self::default();
            }
        };
        let file = |(path, difference): (RelPath, _)| {
            let stays = is_merged && difference == Difference::OnlyHere;
            ExistingFile {
                path: path.to_string(),
                difference,
                wins: if stays { "host" } else { "cluster" },
            }
        };
        Self { all: Some(found.into_iter().map(file).collect()), is_merged }
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.all.is_none()
    }

    /// The lists for people, each with at most so many paths.
    pub(super) fn text(&self, paths_max: usize) -> String {
        let Some(all) = &self.all else { return String::new() };
        if all.is_empty() {
            return "All files of this host equal those of the cluster.\n".to_owned();
        }
        let [differing, extra] = if self.is_merged {
            [
                "These differ. The cluster's version keeps the name, and this host's becomes a conflict copy",
                "Only this host has these. They are added to the cluster, unless an ignore rule covers them",
            ]
        } else {
            [
                "These differ. The cluster's version takes the name, and this host's is moved aside",
                "Only this host has these. They are moved aside, unless an ignore rule of the cluster covers them",
            ]
        };
        let mut text = String::new();
        for (difference, head) in [(Difference::Differs, differing), (Difference::OnlyHere, extra)]
        {
            let paths: Vec<_> = all.iter().filter(|it| it.difference == difference).collect();
            // Writing to a String cannot fail.
            if !paths.is_empty() {
                let _ = writeln!(text, "{head}:");
            }
            for file in paths.iter().take(paths_max) {
                let _ = writeln!(text, "  {}", harmless(&file.path));
            }
            if paths.len() > paths_max {
                let _ = writeln!(text, "  and {} more", paths.len() - paths_max);
            }
        }
        text
    }
}
