//! The mirrors in a status report.

use pickbox_types::mirror_status::MirrorStatus;

use crate::advice::{Adviser, Place};
use crate::report::status::StatusReport;
use crate::text::table::{Side, table};

/// Most rows in the summary of a cluster.
const SUMMARY_ROWS_MAX: usize = 20;

/// The state of a mirror in one word.
#[must_use]
pub fn mirror_state(mirror: &MirrorStatus) -> &'static str {
    match mirror.behind {
        _ if mirror.served_by.is_none() => "offline",
        _ if mirror.is_failing() => "failing",
        None => "copying",
        Some(0) => "current",
        Some(_) => "behind",
    }
}

/// The table of these mirrors, and a line for each of their problems.
#[must_use]
pub fn mirror_table<'a>(mirrors: impl IntoIterator<Item = &'a MirrorStatus>) -> String {
    let head = ["MIRROR", "STATE", "SERVED BY", "BEHIND", "PLACED", "DIRECTORY"];
    let (mut rows, mut notes) = (vec![head.map(str::to_owned).to_vec()], Vec::new());
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    for mirror in mirrors {
        let directory = mirror.directory.as_ref();
        rows.push(vec![
            mirror.name.clone(),
            mirror_state(mirror).to_owned(),
            or_dash(mirror.served_by.clone()),
            or_dash(mirror.behind.map(|behind| behind.to_string())),
            or_dash(mirror.behind.map(|_| mirror.placed_index.to_string())),
            or_dash(directory.map(|it| if it.is_root() { ".".to_owned() } else { it.to_string() })),
        ]);
        let texts = mirror.problem.iter().chain(mirror.hooks.iter().flat_map(|it| &it.failure));
        notes.extend(texts.map(|text| format!("mirror {}: {text}\n", mirror.name)));
    }
    table(&rows, &[Side::Left, Side::Left, Side::Left, Side::Right, Side::Right]) + &notes.concat()
}

impl StatusReport {
    /// The table of the mirrors; `None` if there are none. Of many, those that are not current come first.
    #[must_use]
    pub fn mirrors_text(&self, adviser: &Adviser) -> Option<String> {
        if self.mirrors.is_empty() || self.is_excluded() {
            return None;
        }
        let (count, mut shown) = (self.mirrors.len(), Vec::from_iter(&self.mirrors));
        if count <= SUMMARY_ROWS_MAX {
            return Some(mirror_table(shown));
        }
        let is_current = |mirror: &&MirrorStatus| mirror_state(mirror) == "current";
        let current = self.mirrors.iter().filter(is_current).count();
        shown.sort_by_key(is_current);
        let rows = mirror_table(shown.into_iter().take(SUMMARY_ROWS_MAX));
        Some(format!(
            "{rows}{current} of {count} mirrors are current; `pickbox mirrors{}` lists all\n",
            adviser.flags(Place::Here)
        ))
    }
}
