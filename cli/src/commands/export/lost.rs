//! `export --lost`: copies the directory of a service as this host left it at a takeover, from the daemon's
//! [record](pickbox_store::lost_turns).

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::files::Directory;
use pickbox_base::text::output::say;
use pickbox_base::text::time_text;
use pickbox_client::Session;
use pickbox_client::local_copy::PIECE_BYTES;
use pickbox_fs::{Accounts, File, Folder};
use pickbox_store::lost_turns::{ENTRIES_FILE, KeptFile, LostEntry, kept_name, turn_name};
use pickbox_store::state_file;
use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::content_id::ContentId;
use pickbox_types::json_path;
use pickbox_types::name::RelPath;
use pickbox_types::owner::Ids;
use pickbox_types::past::At;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::services::{LostAction, LostTurn, ServiceRecord};

use super::copier::{CopyTally, EntryCopier};
use super::sink::TreeSink;
use crate::shared::lost_writes::ask_about_lost;

/// The record of one turn, and its place in a copy.
pub(super) struct LostCopy {
    pub(super) turn: LostTurn,
    record: Folder,
    entries: Vec<LostEntry>,
    /// The path that the service's directory gets in the copy.
    to: RelPath,
}

impl LostCopy {
    /// Opens the latest record of a service, or the one that `at` names.
    pub(super) fn open(
        session: &Session,
        service: &ServiceRecord,
        at: &At,
        to: RelPath,
    ) -> Result<Self, CliError> {
        if !session.is_local() {
            let text =
                "--lost reads files of the former writer, so run it on that host, without --addr.";
            return Err(CliError::Usage(text.to_owned()));
        }
        let report = ask_about_lost(session, &service.directory, LostAction::List)?;
        let turn = choose(session, service, &report.turns, at)?.clone();
        let place = json_path::decode(&report.place)
            .ok_or_else(|| CliError::Answer(report.place.clone()))?;
        let place =
            PathBuf::from(OsString::from_vec(place)).join(turn_name(turn.token).to_string());
        let record = Directory::open(&place).and_then(|it| it.folder()).map_err(|error| {
            CliError::Cluster(format!(
                "Cannot read {}: {error}. Run this as root on the former writer.",
                shell_path(&place)
            ))
        })?;
        let entries = read_entries(&record, &place)?;
        Ok(Self { turn, record, entries, to })
    }

    /// Copies the directory. `missing` gets each path that cannot be had; the copy goes on without it.
    pub(super) fn run(
        &self,
        session: &Session,
        sink: &mut dyn TreeSink,
        missing: &mut dyn FnMut(&RelPath),
    ) -> Result<CopyTally, CliError> {
        let mut accounts = Accounts::of_host(session.status()?.account_mapping());
        let mut copier = EntryCopier::new(session, sink)?;
        for (position, entry) in self.entries.iter().enumerate() {
            let damaged = || CliError::Damaged(format!("the record lists {}", entry.path));
            let to = entry.path.rebased(&self.turn.directory, &self.to).ok_or_else(damaged)?;
            let owner =
                accounts.describe(Ids { uid: entry.uid, gid: entry.gid }).map_err(|it| {
                    CliError::Cluster(format!("Cannot look up {} on this host.", it.query))
                })?;
            let attributes = Attributes { owner, ..entry.attributes.clone() };
            let kept = entry.kept.and_then(|it| Some((self.intact_file(position, it)?, it)));
            let is_copied = match (kept, &entry.body) {
                (Some((file, kept)), _) => {
                    copy_kept(&mut copier, &to, attributes, &file, kept)?;
                    true
                }
                (None, Some(body)) => copier.add(&entry.path, &to, body.clone(), attributes)?,
                (None, None) => false,
            };
            if !is_copied {
                copier.count_missing();
                missing(&entry.path);
            }
        }
        copier.finish()
    }

    /// The kept file of an entry, unless it was removed or overwritten.
    fn intact_file(&self, position: usize, kept: KeptFile) -> Option<File> {
        self.record.root().open_read(&kept_name(position)).ok().filter(|it| is_intact(it, kept))
    }
}

fn is_intact(file: &File, kept: KeptFile) -> bool {
    file.stat().is_ok_and(|it| it.size == kept.size && it.mtime == kept.mtime)
}

fn read_entries(record: &Folder, place: &Path) -> Result<Vec<LostEntry>, CliError> {
    state_file::read(record.root(), ENTRIES_FILE).present().flatten().ok_or_else(|| {
        CliError::Cluster(format!(
            "That state cannot be had any more: its list in {} is missing, unreadable or damaged.",
            shell_path(place)
        ))
    })
}

fn copy_kept(
    copier: &mut EntryCopier<'_>,
    to: &RelPath,
    attributes: Attributes,
    file: &File,
    kept: KeptFile,
) -> Result<(), CliError> {
    // No hash of these bytes is known, and a sink needs only their number.
    let body = Body::File { size: kept.size, content: ContentId::of(&[]) };
    copier.add_by_pieces(to, body, attributes, |offset| {
        let mut piece = vec![0; usize::try_from(PIECE_BYTES.min(kept.size - offset)).unwrap_or(0)];
        file.read_exact_at(&mut piece, offset)
            .map_err(CliError::local(format!("Cannot read the kept file of {to}")))?;
        if is_intact(file, kept) {
            return Ok(piece);
        }
        Err(CliError::Cluster(format!("{to} was overwritten during the export. Export again.")))
    })
}

/// The turn that the user means. Others are mentioned, since the wanted writes may be in one of them.
fn choose<'a>(
    session: &Session,
    service: &ServiceRecord,
    turns: &'a [LostTurn],
    at: &At,
) -> Result<&'a LostTurn, CliError> {
    let name = shell_word(service.label());
    let host = &session.status()?.node_id;
    let Some(latest) = turns.last() else {
        return Err(CliError::Cluster(format!(
            "{host} has no data of {name} from before a takeover. Run this on the former writer, which \
             `pickbox service list` shows. If that is {host}, the state cannot be had any more: the loss was accepted, \
             or the state has expired or was not recorded."
        )));
    };
    let line = |it: &LostTurn| {
        format!("\n  --at @{} (last changed at {})", it.token, time_text::local(it.changed_ms))
    };
    let list = turns.iter().map(line).collect::<Vec<_>>().concat();
    match at {
        At::Now if turns.len() == 1 => Ok(latest),
        At::Now => {
            say(format_args!(
                "pickbox: {host} has lost {name} several times, and the last of these states is exported:{list}"
            ));
            Ok(latest)
        }
        _ => turns.iter().find(|it| *at == At::Index(it.token)).ok_or_else(|| {
            CliError::Usage(format!("With --lost, --at has to name one of these states:{list}"))
        }),
    }
}
