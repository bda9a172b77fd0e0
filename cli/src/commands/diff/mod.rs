//! `pickbox diff`: the differences between two moments, as a list and as a patch.

mod changes;
mod patch;

use std::borrow::Cow;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::holds::ReportedPath;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{
    OutputReader, Palette, Progress, harmless, is_terminal, offer, say, show_json,
};
use pickbox_client::ask::freshness;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, NodeClient, SharedFlags, failed, open_service_or_path};
use pickbox_restore::part::Part;
use pickbox_support::terminal::escaped;
use pickbox_types::past::PastEntry;
use pickbox_types::record::Body;
use serde::Serialize;

use self::changes::{PathEntry, TreeChange, by_identity, by_path};
use self::patch::{PatchSection, sections};
use crate::shared::history::difference::{EntryAt, in_words};
use crate::shared::history::look::FullReport;
use crate::shared::history::view::PastView;

/// Larger files are only named, since both texts and their lines are held in memory.
const TEXT_BYTES_MAX: u64 = 8 << 20;

/// Show what changed between two moments. The output lists the changed names, modes, owners and links, followed by a
/// unified diff of the text files. With --json, it prints the list only, one line for each file.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "diff")]
pub(crate) struct DiffArguments {
    /// a file or directory in the folder, or a service (default: the working directory, or else the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// the moment to compare from: a time such as 10:00 or 2h, @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    at: AtArgument,

    /// the moment to compare to (default: now)
    #[argh(option, arg_name = "moment", default = "AtArgument::NOW")]
    to_at: AtArgument,

    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
}

pub(crate) fn diff(arguments: &DiffArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let freshness = freshness(arguments.local);
    let (session, word) =
        open_service_or_path(shared, arguments.path.as_deref(), Access::Read(freshness))?;
    let word = word.as_deref();
    let mut node = session.client()?;
    let then = arguments.at.resolve(&mut node, freshness)?;
    let moment = arguments.to_at.resolve(&mut node, freshness)?;
    let written = word
        .map(|word| session.written(word, Access::ReadAt(then.index, freshness)))
        .transpose()?;
    let [old, new] = [then, moment].map(|moment| match &written {
        Some(written) => PastView::of_written(&session, &mut node, written, moment),
        None => PastView::of_path(&mut node, session.here(), moment),
    });
    let (old, new) = (old?, new?);
    if !old.is_there() && !new.is_there() {
        let (name, from) = (session.name(&old.path), old.moment.index);
        let text = format!("{name} exists neither at index {from} nor at index {}", moment.index);
        return Err(CliError::Refused { code: Code::NotFound, text });
    }
    new.mention_link(&session);
    // If a link on the way was switched, two directories are compared, under the name that they had in turn.
    let is_switched = old.path != new.path;
    let part = (!is_switched)
        .then(|| Part::changed(&mut node.past(freshness), &old.path, [then.index, moment.index]));
    let part = part.transpose()?;
    let (mut progress, mut count) = (Progress::new("comparing".to_owned()), 0_u64);
    let mut old_entries = entries(&old, part.as_ref(), session.client()?);
    let counted = move || {
        count += 1;
        if count % 1000 == 0 {
            progress.tell_text(&format!("{count} files"));
        }
        old_entries()
    };
    let paths = by_path(counted, entries(&new, part.as_ref(), session.client()?))?;
    for change in by_identity(&paths) {
        if shared.json {
            show_json(&DiffLine::of(change))?;
        } else if offer(summary(change).as_bytes())? == OutputReader::Gone {
            return Ok(Exit::Ok);
        }
    }
    if shared.json { Ok(Exit::Ok) } else { show_patch(&mut node, &sections(&paths)) }
}

/// The entries of a part of a tree, one for each call. Without a part, all of them under the written path.
fn entries(
    view: &PastView,
    part: Option<&Part>,
    mut node: NodeClient,
) -> impl FnMut() -> Result<Option<PathEntry>, CliError> + use<> {
    let mut walk = part.unwrap_or(&Part::whole(&view.path)).walk(view.moment.index);
    let (renamed, mut page) =
        (part.is_none().then(|| (view.path.clone(), view.written.clone())), Vec::new().into_iter());
    move || {
        while page.len() == 0
            && let Some(next) = walk.next_page(&mut node.past(Freshness::Local))?
        {
            page = next.into_iter();
        }
        Ok(page.next().map(|(path, entry): PathEntry| {
            (renamed.as_ref().and_then(|(from, to)| path.rebased(from, to)).unwrap_or(path), entry)
        }))
    }
}

/// The word for a change, and its two sides.
fn parts(change: TreeChange<'_>) -> (&'static str, Option<EntryAt<'_>>, Option<EntryAt<'_>>) {
    match change {
        TreeChange::Added(now) => ("added", None, Some(now)),
        TreeChange::Removed(then) => ("removed", Some(then), None),
        TreeChange::Changed(then, now) => ("changed", Some(then), Some(now)),
        TreeChange::Renamed(then, now) => ("renamed", Some(then), Some(now)),
    }
}

/// A line of `--json`.
#[derive(Serialize)]
struct DiffLine {
    change: &'static str,
    /// The path at the second moment, or at the first if the file was removed.
    path: Option<ReportedPath>,
    /// The path at the first moment, if that was another one.
    from: Option<ReportedPath>,
    before: Option<FullReport>,
    after: Option<FullReport>,
}

impl DiffLine {
    fn of(change: TreeChange<'_>) -> Self {
        let (change, then, now) = parts(change);
        let from = then.filter(|then| now.is_some_and(|now| now.0 != then.0));
        let [path, from] = [now.or(then), from].map(|it| Some(ReportedPath(it?.0.clone())));
        let [before, after] = [then, now].map(|it| Some(FullReport::of(it?.1)));
        Self { change, path, from, before, after }
    }
}

/// A line of the list. It begins with a word at which neither patch(1) nor git sees the start of a patch.
fn summary(change: TreeChange<'_>) -> String {
    let named = |(path, entry): EntryAt<'_>| {
        format!("{path}{}", if entry.body == Body::Directory { "/" } else { "" })
    };
    let (name, details) = match change {
        TreeChange::Added(it) | TreeChange::Removed(it) => match &it.1.body {
            Body::Symlink { target } => {
                (named(it), vec![format!("symlink to {}", target.escape_ascii())])
            }
            _ => (named(it), Vec::new()),
        },
        TreeChange::Changed(then, now) => (named(now), in_words(then.1, now.1)),
        TreeChange::Renamed(then, now) => {
            (format!("{} -> {}", named(then), named(now)), in_words(then.1, now.1))
        }
    };
    let (colon, details) = (if details.is_empty() { "" } else { ": " }, details.join("; "));
    format!("{:7}  {name}{colon}{}\n", parts(change).0, escaped(&details))
}

/// Why the content of a file is not shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unshown {
    Binary,
    NotUtf8,
    Large,
    Gone,
}

fn show_patch(node: &mut NodeClient, sections: &[PatchSection<'_>]) -> Result<Exit, CliError> {
    // A person has seen renames and modes in the list.
    let palette = is_terminal().then(Palette::of_output);
    let header = |section: &PatchSection<'_>| {
        palette.map_or_else(|| section.without_text(), |_| String::new())
    };
    let mut gone_count = 0;
    for section in sections {
        let text = if section.changes_content() {
            let path = section.path();
            match texts(node, section)? {
                Ok([old, new]) => section.with_text(&old, &new),
                Err(Unshown::Binary) => format!("{}Binary file {path} differs\n", header(section)),
                Err(Unshown::NotUtf8) => {
                    format!("{}File {path} differs, but is not UTF-8 text\n", header(section))
                }
                Err(Unshown::Large) => {
                    let mib = TEXT_BYTES_MAX >> 20;
                    format!("{}File {path} differs, but is over {mib} MiB\n", header(section))
                }
                Err(Unshown::Gone) => {
                    say(format_args!("pickbox: content is gone: {path}"));
                    gone_count += 1;
                    header(section)
                }
            }
        } else {
            header(section)
        };
        let text = palette.map_or(Cow::from(&text), |palette| for_terminal(&text, palette).into());
        if offer(text.as_bytes())? == OutputReader::Gone {
            break;
        }
    }
    if gone_count == 0 {
        return Ok(Exit::Ok);
    }
    let text = format!(
        "the diff is incomplete: no host that is online has both contents of the files listed above \
         ({gone_count} in all)"
    );
    Err(CliError::Refused { code: Code::Gone, text })
}

/// The texts of both sides of a section.
fn texts(
    node: &mut NodeClient,
    section: &PatchSection<'_>,
) -> Result<Result<[String; 2], Unshown>, CliError> {
    let sides = [section.before, section.after].map(|side| side.map(|(_, entry)| entry));
    let is_large =
        |it: &&PastEntry| matches!(it.body, Body::File { size, .. } if size > TEXT_BYTES_MAX);
    if sides.iter().flatten().any(is_large) {
        return Ok(Err(Unshown::Large));
    }
    let mut texts = [String::new(), String::new()];
    for (text, entry) in texts.iter_mut().zip(sides) {
        let mut bytes = Vec::new();
        match entry.map(|entry| &entry.body) {
            Some(Body::File { size, content }) => {
                match node.client.content(*size, *content, &mut bytes) {
                    Err(error) if error.has(Code::Gone) => return Ok(Err(Unshown::Gone)),
                    other => other.map_err(|error| failed(&node.target, error))?,
                }
            }
            Some(Body::Symlink { target }) => bytes.clone_from(target),
            Some(Body::Directory) | None => {}
        }
        if bytes.contains(&0) {
            return Ok(Err(Unshown::Binary));
        }
        let Ok(valid) = String::from_utf8(bytes) else { return Ok(Err(Unshown::NotUtf8)) };
        *text = valid;
    }
    Ok(Ok(texts))
}

/// A part of a patch in colours, with everything but tabs escaped that would steer a terminal.
fn for_terminal(text: &str, palette: Palette) -> String {
    let line = |line: &str| {
        let line = line.split('\t').map(harmless).collect::<Vec<_>>().join("\t");
        let painted = match line.as_bytes().first() {
            Some(b'+') => palette.good(&line),
            Some(b'-') => palette.bad(&line),
            _ => line,
        };
        painted + "\n"
    };
    text.split_terminator('\n').map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_file_steers_no_terminal() {
        let shown = for_terminal("+\tred \x1b[31m\r\n \u{202e}\n", Palette::Plain);
        assert_eq!(shown, "+\tred \\u{1b}[31m\\u{d}\n \\u{202e}\n");
    }
}
